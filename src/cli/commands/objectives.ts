// kdr objectives: prints the RTO and the RPO for each kind of recovery and for failovers.
// Beside them it shows what past recoveries and drills have achieved, including those that colleagues have shared.

import { compact } from '../../collections.ts'
import { findClusterSection } from '../../config/load.ts'
import { resolveObjectives } from '../../config/objectives.ts'
import { toRpoTargets } from '../../engine/task.ts'
import type { ExitName } from '../../errors.ts'
import {
  type AchievedObjectives,
  computeAchievedObjectives,
  type RunStatistic,
  STATISTIC_FIGURES,
} from '../../judgement/run-statistics.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import { withObjectives } from '../../model/objectives.ts'
import { PAIR_RUN_KINDS, type PairSettings } from '../../model/pair/pair.ts'
import { nameRunScenario } from '../../model/quorum-names.ts'
import { listRunSummaries, type RunSummary, toPastRuns } from '../../report/history.ts'
import { outlinePairRunbook } from '../../scenarios/failover/runbook.ts'
import { ALL_SCENARIOS } from '../../scenarios/index.ts'
import { plural } from '../../units.ts'
import { STORE_FLAG } from '../flags.ts'
import { defineCommand, type Invocation } from '../invocation.ts'
import { formatDurationSeconds } from '../output/run-messages.ts'
import { formatTable, formatThousands, printLines } from '../output/text.ts'
import { openRunHistory } from '../run/team-history.ts'
import { findConfiguredClusterName, loadCommandConfig } from '../wiring/cluster-names.ts'
import { listPairs } from '../wiring/pair.ts'

export const spec = defineCommand({
  flags: STORE_FLAG,
  examples: ['kdr objectives', 'kdr objectives --cluster prod --output json'],
})

interface ObjectiveRow {
  readonly scenario: string
  readonly title: string
  readonly rtoTargetSeconds: number
  /** A scenario limits its loss either in records or in seconds. The other field is null. */
  readonly rpoTargetRecords: number | null
  readonly rpoTargetSeconds: number | null
  readonly runs: AchievedObjectives
  readonly drills: AchievedObjectives
}

const formatRunCount = ({ runs, recovered }: AchievedObjectives, noun: string): string =>
  runs === recovered ? plural(runs, noun) : `${recovered} of ${plural(runs, noun)}`

/** `sign` stands before a figure that is only a bound. */
const formatFigures = (
  statistic: RunStatistic | null,
  format: (value: number) => string,
  sign = '',
): readonly string[] =>
  STATISTIC_FIGURES.map((name) =>
    statistic === null ? '-' : `${statistic.bounds?.includes(name) ? sign : ''}${format(statistic[name])}`,
  )

interface ObjectiveColumns {
  readonly target: string
  readonly figures: (achieved: AchievedObjectives) => readonly string[]
  readonly secondLine?: (achieved: AchievedObjectives) => readonly string[] | null
}

const formatObjectiveTable = (
  rows: readonly ObjectiveRow[],
  getColumns: (row: ObjectiveRow) => ObjectiveColumns,
): readonly string[] =>
  formatTable([
    ['SCENARIO', 'TARGET', 'IN', 'LAST', 'MEDIAN', 'WORST'],
    ...rows.flatMap((row) => {
      const columns = getColumns(row)
      const listLines = (achieved: AchievedObjectives, noun: string) =>
        achieved.runs === 0
          ? []
          : compact([[formatRunCount(achieved, noun), ...columns.figures(achieved)], columns.secondLine?.(achieved)])
      const lines = [...listLines(row.runs, 'run'), ...listLines(row.drills, 'drill')]
      return (lines.length === 0 ? [['no run yet']] : lines).map((line, at) =>
        at === 0 ? [row.scenario, columns.target, ...line] : ['', '', ...line],
      )
    }),
  ])

const getRtoColumns = ({ rtoTargetSeconds }: ObjectiveRow): ObjectiveColumns => ({
  target: formatDurationSeconds(rtoTargetSeconds),
  figures: ({ incidentSeconds }) => formatFigures(incidentSeconds, formatDurationSeconds, '≥'),
  secondLine: ({ rtoSeconds }) => rtoSeconds && ['run alone', ...formatFigures(rtoSeconds, formatDurationSeconds)],
})

/** Returns the columns for the loss. Its target is either a number of records or a period of time. */
const getRpoColumns = ({ rpoTargetRecords, rpoTargetSeconds }: ObjectiveRow): ObjectiveColumns =>
  rpoTargetSeconds === null
    ? {
        target: formatThousands(rpoTargetRecords ?? 0),
        figures: ({ rpoRecords }) => formatFigures(rpoRecords, formatThousands),
      }
    : {
        target: formatDurationSeconds(rpoTargetSeconds),
        figures: ({ rpoSeconds, rpoRecords }) =>
          rpoSeconds === null
            ? formatFigures(rpoRecords, (count) => plural(count, 'record'))
            : formatFigures(rpoSeconds, formatDurationSeconds, '≤'),
      }

const noteUnverifiedRuns = (): readonly Message[] => [
  '',
  'Only verified recoveries have figures, and incomplete ones their known loss.',
  advise`The other runs may have taken longer or lost more: ${kdr('runs', 'list')} shows them.`,
]

export const formatObjectives = (rows: readonly ObjectiveRow[]): readonly Message[] => [
  'Recovery time; its target is the RTO',
  ...formatObjectiveTable(rows, getRtoColumns),
  ...(rows.some(({ runs, drills }) => runs.recovered + drills.recovered > 0)
    ? ['The time counts from the failure. With ≥, the incident lasted at least so long.']
    : []),
  '',
  'Records lost, as a number or as a period; their target is the RPO',
  ...formatObjectiveTable(rows, getRpoColumns),
  ...(rows.some(({ runs, drills }) => runs.recovered < runs.runs || drills.recovered < drills.runs)
    ? noteUnverifiedRuns()
    : []),
]

/** Lists the kinds of failover and failback, each with the strictest targets among these pairs of clusters. */
const listPairRunbooks = (pairs: readonly PairSettings[]) => {
  const findLowest = (key: 'rto' | 'rpo') => Math.min(...pairs.map(({ objectives }) => objectives[key]))
  const objectives = pairs.length === 0 ? undefined : { rto: findLowest('rto'), rpo: findLowest('rpo') }
  return PAIR_RUN_KINDS.map((kind) => outlinePairRunbook(kind, objectives).runbook)
}

/** This command opens no cluster. `quorum` is right for both kinds, so only a run on ZooKeeper keeps the other word. */
const nameQuorumRow = (rows: readonly ObjectiveRow[], runs: readonly RunSummary[]): readonly ObjectiveRow[] =>
  runs.some(({ started }) => started !== null && nameRunScenario(started) === 'zookeeper')
    ? rows
    : rows.map((row) => (row.scenario === 'zookeeper' ? { ...row, scenario: 'quorum' } : row))

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { globals, terminal } = invocation
  const all = listRunSummaries((await openRunHistory(invocation)).store)
  const { cluster } = globals

  // The run of a failover or failback records the name of the pair as its cluster.
  const pairs = (await listPairs(invocation)).filter(
    (pair) => cluster === undefined || [pair.name, pair.primary.cluster, pair.standby.cluster].includes(cluster),
  )
  const names = [cluster, ...pairs.map(({ name }) => name)]
  const runs = all.filter(({ started }) => cluster === undefined || names.includes(started?.cluster))
  const past = runs.flatMap(toPastRuns)
  const config = loadCommandConfig(invocation)
  const configured = resolveObjectives(
    findClusterSection(config, findConfiguredClusterName(invocation, config))?.objectives,
  )
  const rows = [...ALL_SCENARIOS.map((each) => withObjectives(each, configured)), ...listPairRunbooks(pairs)].map(
    ({ id, title, objectives }): ObjectiveRow => ({
      scenario: id,
      title,
      rtoTargetSeconds: objectives.rto / 1000,
      ...toRpoTargets(objectives),
      runs: computeAchievedObjectives(past, id, false),
      drills: computeAchievedObjectives(past, id, true),
    }),
  )
  if (terminal.format === 'json') terminal.json({ schema: 'kdr/objectives/1', scenarios: rows })
  else printLines(terminal, formatObjectives(nameQuorumRow(rows, runs)))
  return 'ok'
}
