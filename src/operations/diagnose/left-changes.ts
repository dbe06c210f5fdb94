// Finds what the unfinished and the abandoned runs of a cluster have left changed, for the diagnosis and the handover.

import { readAbandonAttempt } from '../../engine/abandonment.ts'
import { MAX_INCIDENT_IDLE_MS } from '../../engine/incident.ts'
import { findMarkedChanges, markUnchecked } from '../../engine/left-changes/check.ts'
import { describeLeftChanges } from '../../engine/left-changes/describe.ts'
import { readTemporaryChanges } from '../../engine/left-changes/journal.ts'
import { observeLeftChanges } from '../../engine/left-changes/observe.ts'
import { isRunFinal } from '../../engine/run-state.ts'
import { type DescribedChange, outlastsRun, type TemporaryChange } from '../../model/left-changes.ts'
import { isSameCluster } from '../../model/node.ts'
import { isPairRunKind } from '../../model/pair/pair.ts'
import type { Survey, SurveyAspect } from '../../model/survey.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { acceptsResume, listRecentRuns, type RunSummary } from '../../report/history.ts'
import type { SurveyTaker } from '../../survey/observe.ts'
import { createPairObserver } from '../../survey/pair/observe-pair.ts'
import { type Millis, parseInstant } from '../../units.ts'
import type { DiagnosisPorts } from '../ports.ts'
import type { World } from '../world.ts'

/** Reads the temporary changes of these runs, which are ordered newest first. A finished run leaves few. */
const readChangesOfRuns = (runs: readonly RunSummary[]) => {
  const byId = new Map(runs.map((summary) => [summary.run, summary]))
  const holdsFor = (run: string | null, test: (summary: RunSummary) => boolean) => {
    const summary = byId.get(run ?? '')
    return summary !== undefined && test(summary)
  }
  const all = readTemporaryChanges(...runs.map(({ lines }) => lines).reverse())
  return {
    changes: all.filter(
      (each) => outlastsRun(each) || holdsFor(each.run, ({ finished }) => finished === null || !isRunFinal(finished)),
    ),
    findFolder: (run: string) => byId.get(run)?.path ?? run,
    isAbandoned: (run: string) => !holdsFor(run, acceptsResume),
    hasEndedBefore: (run: string | null, time: number) =>
      holdsFor(run, ({ lines }) => parseInstant(lines.at(-1)?.at ?? '') < time),
  }
}

/** Lists what the journals say that a run has left, for a cluster that kdr cannot read. */
export const listUncheckedChanges = (store: RunStore, summary: RunSummary): readonly DescribedChange[] => {
  const subject = readAbandonAttempt(summary.lines)?.options.run ?? summary.run
  const recent = [...listRecentRuns(store)].filter(({ started }) => started?.identity === summary.started?.identity)
  const { changes, ...ofRuns } = readChangesOfRuns(
    recent.some(({ run }) => run === summary.run) ? recent : [...recent, summary],
  )
  const unchecked = markUnchecked(
    changes.filter(({ run }) => run === subject),
    'kdr cannot read the cluster',
  )
  return describeLeftChanges(unchecked, { ...ofRuns, survey: null, commands: null })
}

/** Surveys both clusters of a pair, as the move itself does. */
const createMoveObserver =
  (ports: DiagnosisPorts, move: NonNullable<TemporaryChange['move']>): SurveyTaker =>
  async (...request) => {
    const pair = await ports.openPair(move.pair, 'read')
    const { primary, standby } = pair.ports
    const [from, to] = move.kind === 'failback' ? [standby, primary] : [primary, standby]
    const [source, target] = [from, to].map(({ alias }) => pair.worlds[alias]) as [World, World]
    const observe = createPairObserver({
      ports: pair.ports,
      from: from.alias,
      isPlanned: move.kind !== 'failover',
      observeSource: source.observe,
      observeTarget: target.observe,
      applications: source.settings.rebuild?.applications.map(({ name }) => name) ?? [],
      listTopics: () => [],
      timeout: target.surveyTimeout,
    })
    return observe(...request).finally(pair.close)
  }

interface LeftChangeRequest {
  readonly store: RunStore
  readonly survey: Survey
  /** The aspects of `survey`. */
  readonly fresh: readonly SurveyAspect[]
  /** The time for what that survey lacks. */
  readonly timeout: Millis
  readonly signal: AbortSignal
  /** A run that still works. Its changes are left out, because no one should undo them. */
  readonly workingRun?: string | undefined
}

export const findLeftChanges = async (
  ports: DiagnosisPorts,
  world: World,
  { store, workingRun, ...request }: LeftChangeRequest,
): Promise<readonly DescribedChange[]> => {
  const { survey } = request
  const pair = await ports.findPair(world.name)
  const runs = [...listRecentRuns(store)].filter(
    ({ started, copyOf }) =>
      started !== null &&
      copyOf === null &&
      (isSameCluster(survey.target, started.identity) ||
        (isPairRunKind(started.scenario) && started.cluster === pair?.name)),
  )
  const { changes, hasEndedBefore, ...ofRuns } = readChangesOfRuns(runs)

  // A node that is down after kdr has seen the cluster healthy has failed again.
  const healthyAt = await ports.readHealthyAt(survey.target)
  const current = changes.filter(
    ({ kind, run, move }) =>
      run !== workingRun && (kind !== 'stopped-nodes' || move !== undefined || !hasEndedBefore(run, healthyAt ?? 0)),
  )
  const sources = { ...request, ...ofRuns, ports: world.ports, observe: world.observe }
  const observed = await Promise.all(
    Array.from(Map.groupBy(current, ({ move }) => move?.kind).values(), (group) => {
      const move = group[0]?.move
      return observeLeftChanges(
        group,
        move ? { ...sources, survey: null, observe: createMoveObserver(ports, move) } : sources,
      )
    }),
  )

  // In an outage little can be checked. Runs that ended long ago must not fill the screen then.
  const longAgo = survey.takenAt - MAX_INCIDENT_IDLE_MS
  const left = observed
    .flat()
    .filter(({ state, run }) => state === 'present' || run === runs[0]?.run || !hasEndedBefore(run, longAgo))
  return [
    ...left,
    ...describeLeftChanges(findMarkedChanges(survey, left), { survey, commands: world.ports.platform.commands }),
  ]
}
