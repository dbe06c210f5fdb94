// Collects and formats the report of a failover or a failback.
import { compact } from '../../collections.ts'
import type { EventSink } from '../../engine/events.ts'
import type { RunResult } from '../../engine/interaction.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import { getPair, getPairRecord, judgeWriteAccess, type WriteAccess } from '../../judgement/pair.ts'
import type { Spelt } from '../../model/advice.ts'
import type { OwnStep } from '../../model/own-steps.ts'
import type { Survey } from '../../model/survey.ts'
import { mayHaveMoved } from '../../operations/move/prepare.ts'
import { listRereadLines } from '../../steps/pair/plan.ts'
import { PAIR_REPORT_TASK_ID, type PairReport } from '../../steps/pair/switch.ts'
import { plural } from '../../units.ts'
import { type AdviceLayout, formatLabelledValues } from '../output/text.ts'

interface PairWrites {
  /** The active cluster according to kdr's topic `__kdr_pair`, or null if that topic could not be read. */
  readonly active: string | null
  readonly clusters: Readonly<Record<string, WriteAccess>>
  /** Whether applications may be able to write to both clusters. */
  readonly both: boolean
}

/** Finds out from a survey which of the two clusters applications can write to. */
export const judgePairWrites = (survey: Survey): PairWrites => {
  const { from, to, record } = getPair(survey)
  const [source, target] = [judgeWriteAccess(survey, 'source'), judgeWriteAccess(survey, 'target')]
  const active = getPairRecord(survey).active === to.alias ? to : from
  return {
    active: record.known ? active.cluster : null,
    clusters: { [from.cluster]: source, [to.cluster]: target },
    both: [source, target].every((access) => access === 'open' || access === 'unknown'),
  }
}

const ACCESS_TEXTS: Readonly<Record<WriteAccess, string>> = {
  open: 'is open',
  fenced: 'is fenced',
  down: 'is down',
  unknown: 'cannot be seen',
}

const listWritesRows = ({ active, clusters, both }: PairWrites): readonly (readonly [string, string])[] => {
  const states = Object.entries(clusters).map(([cluster, access]) => `${cluster} ${ACCESS_TEXTS[access]}`)
  return [
    ['active', active ?? 'not known'],
    ['writes', `${states.join(', ')}${both ? ': BOTH CLUSTERS MAY TAKE WRITES from a client that reaches them' : ''}`],
  ]
}

const listPairReportRows = ({ groups, stranded, open }: Spelt<PairReport>): readonly (readonly [string, string])[] =>
  compact<readonly [string, string]>([
    stranded !== null && [
      'stranded',
      stranded.archive === null
        ? 'none'
        : `${stranded.exact ? '' : 'at most '}${plural(stranded.records, 'record')}, ${stranded.replayed} replayed; ` +
          `saved as ${stranded.archive}`,
    ],
    ...listRereadLines(groups.map(({ name, ...rest }) => ({ ...rest, group: name, bookmarkAge: null }))).map(
      (line) => ['groups', line] as const,
    ),
    ...open.map((line) => ['open', line] as const),
  ])

/**
 * Collects the report of a move. It says where applications can write, even if the run has failed. An "open" item is
 * something that the operator still has to do or to know.
 */
export const createPairReporter = (layout: AdviceLayout = { columns: 120 }) => {
  let report: Spelt<PairReport> | null = null
  let writes: PairWrites | null = null
  const sink: EventSink = (event) => {
    if (event.type === 'step.settled' && event.step === PAIR_REPORT_TASK_ID)
      report = decodeJournalValue(event.target) as Spelt<PairReport> | null
  }

  const setSurvey = (survey: Survey | null): void => {
    writes = survey?.pair === undefined ? null : judgePairWrites(survey)
  }

  return {
    sink,
    report: () => report,
    setSurvey,
    end: (result: RunResult, ownSteps: readonly OwnStep[]): void => {
      // kdr cannot redirect the clients itself. That takes a step of the team, and one that is `withheld` has not run.
      const text = `no step of yours redirects the clients: point them to ${report?.to}`
      if (!ownSteps.some(({ anchor, withheld }) => anchor === 'redirect' && !withheld))
        report &&= { ...report, open: [text, ...report.open] }
      if (mayHaveMoved(result)) setSurvey(result.survey)
    },
    json: (run: Readonly<Record<string, unknown>>) => ({ ...run, pair: report, writes }),
    lines: (): readonly string[] => {
      const rows = [
        ...(writes === null ? [] : listWritesRows(writes)),
        ...(report === null ? [] : listPairReportRows(report)),
      ]
      return rows.length === 0 ? [] : ['', ...formatLabelledValues(rows, layout)]
    },
  }
}
