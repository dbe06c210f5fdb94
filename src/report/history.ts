// Reads earlier runs from their journals, and chooses the run that a command is about if the user names none. A damaged
// journal is reported as unreadable, and kdr never guesses from it.

import { adviseOnSupersededRun, findSupersedingRun } from '../backup/restore/past-restores.ts'
import { readHealthyAt } from '../backup/runs/incident-ends.ts'
import { type Abandonment, adviseAfterAbandonment, findAbandonment, readRunLines } from '../engine/abandonment.ts'
import { findIncidentEnd, type IncidentEnd, type IncidentRun, listJoinedRuns } from '../engine/incident.ts'
import { measureIncident } from '../engine/incident-time.ts'
import { type JournalLine, tryReadJournal } from '../engine/journal.ts'
import { isRunFinal, type RunState, replayJournal } from '../engine/run-state.ts'
import { isHarmlessEffect } from '../engine/task.ts'
import { EXIT_CODES, usageError } from '../errors.ts'
import type { RunMeasurements } from '../judgement/run-statistics.ts'
import { advise, kdr, kdrNext, type Message, spellCommands, toAdviceRecord } from '../model/advice.ts'
import { toSharedIdentity } from '../model/node.ts'
import { nameRunScenario } from '../model/quorum-names.ts'
import {
  ABANDON_RUNBOOK_ID,
  isRoutineRun,
  isRunOfScenario,
  PRUNE_RUNBOOK_ID,
  VERIFY_RUNBOOK_ID,
} from '../model/run-id.ts'
import { isIncomplete } from '../model/verdict.ts'
import type { RunStore, SharedRunInfo } from '../ports/run-store.ts'
import { hours, parseInstant } from '../units.ts'
import {
  findDrillFailure,
  getRunKind,
  hasObjectives,
  hasVerifiedRecovery,
  type JournalLineOf,
} from './journal-summary.ts'
import { hasKeptVolumesFor } from './kept-volumes.ts'

export interface RunSummary {
  readonly run: string
  readonly path: string
  readonly started: JournalLineOf<'run.started'> | null
  readonly finished: JournalLineOf<'run.finished'> | null
  /** `unfinished` covers running and crashed runs: only the lock knows which. */
  readonly state: 'finished' | 'unfinished' | 'unreadable'
  readonly lines: readonly JournalLine[]
  /** Whether a crash has left the last line of the journal incomplete. */
  readonly torn: boolean
  /** Why the journal cannot be read or its hash chain is broken, or null. */
  readonly broken: string | null
  /**
   * Set if the folder is a copy under another name: the id of the run that wrote this journal. kdr treats a copy as
   * unreadable.
   */
  readonly copyOf: string | null
  /** The state of the run as kdr rebuilds it from the journal, or null if the journal is unreadable. */
  readonly replayed: RunState | null
  /** How the run is shared. Omitted if kdr knows of no backup store that has it. */
  readonly shared?: SharedRunInfo
  /** Set if the run was given up. */
  readonly abandoned?: Abandonment
  /** The id of the later restore that has taken the place of this unfinished one. */
  readonly supersededBy?: string
  /** Set for an unfinished repair whose incident is over. */
  readonly closed?: IncidentEnd
}

const isRunStartedLine = (line: JournalLine | undefined): line is JournalLineOf<'run.started'> =>
  line?.type === 'run.started'

const withHint = <End>(end: End, hint: Message) => ({ ...end, hint: spellCommands(hint), advice: toAdviceRecord(hint) })

/** Returns the end of the run since it was last resumed, or null. An earlier end does not count. */
const findEndSinceResume = (
  lines: readonly JournalLine[],
  started: JournalLineOf<'run.started'> | null,
  insteadOfResume: Message | null,
): RunSummary['finished'] => {
  const end = lines.findLast(
    (line): line is JournalLineOf<'run.finished'> | JournalLineOf<'run.resumed'> =>
      line.type === 'run.finished' || line.type === 'run.resumed',
  )
  if (end?.type !== 'run.finished') return null
  // The commands of the left changes would resume or abandon the run. The diagnosis has the present list.
  const { left: _, followUps, ...rest } = end.verdict
  const verdict = { ...rest, ...(followUps && { followUps: followUps.filter(({ kind }) => kind !== 'lift-fence') }) }
  if (insteadOfResume !== null) return { ...withHint(end, insteadOfResume), verdict }
  // A simulated cluster ends with its drill, so the run's own hint cannot be followed.
  if (started?.platform !== 'simulated' || end.hint === null) return end
  return withHint(end, kdr('drill', nameRunScenario(started), '--simulated'))
}

/** Measures the incident of a run whose release stored no such time. */
const addMissingIncidentTime = (
  store: RunStore,
  run: IncidentRun,
  end: RunSummary['finished'],
): RunSummary['finished'] => {
  if (end === null || end.verdict.incidentTime || !hasVerifiedRecovery(end)) return end
  const otherRuns = listJoinedRuns(run).map((id) => readRunLines(store, id))
  const isOver = end.verdict.incident?.over !== false
  const incidentTime = measureIncident(run.lines, otherRuns, { seconds: end.rtoSeconds ?? 0, running: [], isOver })
  return incidentTime ? { ...end, verdict: { ...end.verdict, incidentTime } } : end
}

/** Replaces the advice of a repair whose incident is over. Its nodes run again, but its other changes may remain. */
const closeRunEnd = (end: NonNullable<RunSummary['finished']>): RunSummary['finished'] => {
  const { left: all = [], ...verdict } = end.verdict
  const left = all.filter(({ kind }) => kind !== 'stopped-nodes')
  return { ...withHint(end, kdr('diagnose')), verdict: { ...verdict, ...(left.length > 0 && { left }) } }
}

/** Reads the journal of a run, and summarises it. Throws `run-not-found`. */
export const readRunSummary = (store: RunStore, run: string): RunSummary => {
  const folder = store.find(run)
  const { lines, torn, broken } = tryReadJournal(folder)
  const started = isRunStartedLine(lines[0]) ? lines[0] : null
  // Only a run that could be resumed needs the search through the other runs.
  const end = findEndSinceResume(lines, started, null)
  const mayBeOpen = started !== null && getRunKind(started) !== 'verification' && (end === null || !isRunFinal(end))
  const abandoned = mayBeOpen ? findAbandonment(store, run) : null
  const hasChanged = lines.some((line) => line.type === 'step.intent' && !isHarmlessEffect(line.effect))
  const supersededBy = mayBeOpen && hasChanged && abandoned === null ? findSupersedingRun(store, started, run) : null
  const instead = (abandoned && adviseAfterAbandonment(abandoned)) ?? (supersededBy && adviseOnSupersededRun(run))
  const closed =
    mayBeOpen && instead === null && broken === null
      ? findIncidentEnd({ runs: store, healthyAt: readHealthyAt(store, started) }, { run, lines })
      : null
  const advised = instead === null ? end : findEndSinceResume(lines, started, instead)
  const finished = closed && end ? closeRunEnd(end) : addMissingIncidentTime(store, { run, lines }, advised)
  const copyOf = started === null || started.run === run ? null : started.run
  const isUnreadable = broken !== null || started === null || copyOf !== null
  const progress = finished === null && instead === null && closed === null ? 'unfinished' : 'finished'
  const state = isUnreadable ? 'unreadable' : progress
  return {
    run,
    path: folder.path,
    started,
    finished,
    state,
    lines,
    torn,
    broken,
    copyOf,
    replayed: state === 'unreadable' ? null : replayJournal(lines),
    ...(abandoned && { abandoned }),
    ...(supersededBy && { supersededBy }),
    ...(closed && { closed }),
    ...(folder.shared && { shared: folder.shared }),
  }
}

/** Says why kdr takes nothing from this journal, or returns null if the journal is good. */
export const describeUnreadableRun = ({ state, broken, copyOf }: RunSummary): string | null => {
  if (state !== 'unreadable') return null
  if (broken !== null) return broken
  return copyOf === null ? 'its journal does not begin with a run' : `it holds the journal of run ${copyOf}`
}

/**
 * Returns the id of the run that the user means: the one with this id, or the only one whose id begins or ends with the
 * text. (`kdr runs list` prints the ends of ids.) Throws `run-ambiguous` if several match.
 */
export const resolveRunId = (store: RunStore, text: string): string => {
  const all = store.list()
  const matches =
    text === '' || all.includes(text) ? [] : all.filter((run) => run.startsWith(text) || run.endsWith(text))
  if (matches.length < 2) return matches[0] ?? text
  const examples = `${matches.slice(0, 5).join(', ')}${matches.length > 5 ? ' …' : ''}`
  throw usageError(`${matches.length} runs match ${text}: ${examples}`, 'write more of the id', 'run-ambiguous')
}

/** How many of the newest journals kdr searches for the runs on a cluster. */
const MAX_RECENT_RUNS = 30

/** Reads the runs, newest first. Of the routine ones, it reads only the recent verifications and the latest prune. */
export const listRunSummaries = (store: RunStore): readonly RunSummary[] => {
  const all = store.list()
  const listNewest = (scenario: string, count: number) =>
    all.filter((run) => isRunOfScenario(run, scenario)).slice(0, count)
  const routine = new Set([...listNewest(VERIFY_RUNBOOK_ID, MAX_RECENT_RUNS), ...listNewest(PRUNE_RUNBOOK_ID, 1)])
  return all.filter((run) => !isRoutineRun(run) || routine.has(run)).map((run) => readRunSummary(store, run))
}

const listEarlierRuns = (summary: RunSummary): readonly string[] => [
  ...listJoinedRuns(summary),
  ...(summary.finished?.verdict.incident?.earlierRuns ?? []),
]

/**
 * Returns the journals of the other runs of this run's incident: those that it has joined, those that joined it,
 * and the one that kept its volumes.
 */
export const listOtherJournals = (own: RunSummary, all: readonly RunSummary[]): readonly RunSummary['lines'][] => {
  const joined = listEarlierRuns(own)
  const others = all.filter((other) => other.run !== own.run && other.copyOf === null)
  const linked = others.filter((other) => joined.includes(other.run) || listEarlierRuns(other).includes(own.run))
  const keeping = others.filter(({ lines }) => [own, ...linked].some((run) => hasKeptVolumesFor(lines, run.lines)))
  return [...linked, ...keeping].map(({ lines }) => lines)
}

/** Reads the newest runs one by one, without the routine ones. */
export function* listRecentRuns(store: RunStore): Generator<RunSummary> {
  const runs = store.list().filter((run) => !isRoutineRun(run))
  for (const run of runs.slice(0, MAX_RECENT_RUNS)) yield readRunSummary(store, run)
}

/** Reads the runs whose id names one of these scenarios, newest first. It opens no other journal. */
export const listRunsOf = (store: RunStore, ...scenarios: readonly string[]): readonly RunSummary[] =>
  store.list().flatMap((run) => (scenarios.some((id) => isRunOfScenario(run, id)) ? [readRunSummary(store, run)] : []))

/** Tells whether the run ended with a verified recovery, and no drill has found otherwise. */
export const hasRunRecovered = ({ state, finished, lines }: RunSummary): boolean =>
  state === 'finished' && finished?.outcome === 'recovered' && findDrillFailure(lines) === null

/** Lists the times in seconds of recent verified recoveries of this scenario on this target, newest first. */
export const listPastRtoSeconds = (store: RunStore, scenario: string, identity: string): readonly number[] =>
  store
    .list()
    .filter((run) => isRunOfScenario(run, scenario))
    .slice(0, MAX_RECENT_RUNS)
    .map((run) => readRunSummary(store, run))
    .filter(hasRunRecovered)
    .flatMap(({ started, finished }) =>
      started?.scenario === scenario && started.identity === identity ? (finished?.rtoSeconds ?? []) : [],
    )

/**
 * Tells whether a resume can continue the run. Three kinds of runs are never resumed: one on a backup store, such as a
 * prune, is planned again instead; a verification must be new to show the current state; and a simulated cluster ends
 * with its drill.
 */
export const acceptsResume = ({
  state,
  started,
  replayed,
  finished,
  abandoned,
  supersededBy,
  closed,
}: RunSummary): boolean =>
  (abandoned ?? supersededBy ?? closed) !== undefined ||
  (started !== null &&
    (started.platform === 'store' || started.platform === 'simulated' || getRunKind(started) === 'verification'))
    ? false
    : state === 'unfinished' ||
      (replayed !== null &&
        finished !== null &&
        !isRunFinal(finished) &&
        (replayed.changed || finished.outcome !== 'refused'))

/** Tells whether the run waits for a resume: it has not finished, or it ended early after a change. */
export const isResumable = (summary: RunSummary): boolean =>
  acceptsResume(summary) && (summary.finished === null || summary.replayed?.changed === true)

/**
 * Finds the latest run that can be resumed, on `cluster` if that is given. A run that was started with all the
 * `flagValues` is preferred, because a colleague may have another name for the same cluster. Throws
 * `no-unfinished-run`.
 */
export const findLatestResumableRun = (
  store: RunStore,
  cluster?: string,
  flagValues: readonly string[] = [],
): RunSummary => {
  const runs = listReportableRuns(store, cluster)
  // A run that has changed nothing counts only while it is the latest. A refused abandon does not hide its run.
  const latest = runs.filter(
    ({ run, finished }) => !isRunOfScenario(run, ABANDON_RUNBOOK_ID) || finished?.outcome !== 'refused',
  )
  const open = [...runs.filter(isResumable), ...latest.slice(0, 1).filter(acceptsResume)]
  const found = open.find(({ started }) => flagValues.every((each) => started?.clusterFlags?.includes(each))) ?? open[0]
  if (found !== undefined) return found
  const where = cluster === undefined ? '' : ` on ${cluster}`
  throw usageError(`there is no unfinished run${where}`, kdr('runs', 'list'), 'no-unfinished-run')
}

/** The outcomes of runs that count in statistics. A declined or refused run did not try to recover anything. */
const ATTEMPTED_OUTCOMES: ReadonlySet<string> = new Set(['recovered', 'unverified', 'stopped', 'failed', 'unknown'])

/**
 * Returns the figures of a run as a list of one, to compare it with others. The list is empty if the run does not
 * count. A simulated run never counts, because it proves nothing about real clusters.
 */
export const toPastRuns = (summary: RunSummary): readonly RunMeasurements[] => {
  const { started, finished, state } = summary
  if (
    state !== 'finished' ||
    started === null ||
    started.platform === 'simulated' ||
    finished === null ||
    !ATTEMPTED_OUTCOMES.has(finished.outcome)
  )
    return []
  const { rtoSeconds, rpoRecords, rpoSeconds = null } = finished
  return [
    {
      scenario: started.scenario,
      drill: started.mode === 'drill',
      recovered: hasRunRecovered(summary) && !isIncomplete(finished.verdict),
      ...(isIncomplete(finished.verdict) && { incomplete: true }),
      incidentTime: finished.verdict.incidentTime,
      isLossUpperBound: finished.verdict.isLossUpperBound,
      rtoSeconds,
      rpoRecords,
      rpoSeconds,
    },
  ]
}

/** Tells whether a run recovered a real incident. Drills do not, nor runs that found a healthy or locked cluster. */
const isIncidentRun = ({ started, finished }: RunSummary): boolean =>
  started !== null &&
  getRunKind(started) === 'recovery' &&
  started.mode !== 'drill' &&
  finished?.exitCode !== EXIT_CODES.locked.code &&
  finished?.verdict.cause !== 'nothing-to-recover'

/** Tells whether a run only repeated the command of a recent recovery, and was refused because the work is done. */
const isRefusedRepeat = ({ started, finished }: RunSummary, earlier: readonly RunSummary[]): boolean =>
  started !== null &&
  finished?.exitCode === EXIT_CODES.refused.code &&
  earlier.some(
    (run) =>
      isIncidentRun(run) &&
      hasRunRecovered(run) &&
      isSameTargetOf(run.started, started) &&
      run.started?.scenario === started.scenario &&
      parseInstant(started.at) - parseInstant(run.finished?.at ?? '') < hours(24),
  )

/** Lists the runs, newest first and without copies. A journal without a beginning counts for any `cluster`. */
const listReportableRuns = (store: RunStore, cluster: string | undefined): readonly RunSummary[] =>
  listRunSummaries(store).filter(
    ({ copyOf, started }) => copyOf === null && (cluster === undefined || (started?.cluster ?? cluster) === cluster),
  )

/** Chooses the run as `chooseRunToReport` describes. A journal without a beginning counts as a real recovery. */
const findLatestIncident = (runs: readonly RunSummary[], cluster: string | undefined): RunSummary => {
  const found =
    runs.find((run, at) => run.started === null || (isIncidentRun(run) && !isRefusedRepeat(run, runs.slice(at + 1)))) ??
    runs.find(({ started }) => started !== null && hasObjectives(getRunKind(started))) ??
    runs[0]
  // The resume of an older run may have ended the incident.
  if (found !== undefined) return runs.find(({ run }) => run === found.closed?.by && run < found.run) ?? found
  if (cluster !== undefined) throw usageError(`there is no run on ${cluster}`, kdr('runs', 'list'), 'run-not-found')
  throw usageError(
    'there are no runs yet',
    advise`${kdrNext('drill', 'single-broker')} makes one, on a disposable cluster`,
    'run-not-found',
  )
}

/**
 * Chooses the run to report on. That is the named run, or else the latest real recovery, even if other runs followed.
 * Without one, it is the latest drill or restore, and then the latest run of any kind. Throws `run-not-found`.
 */
export const chooseRunToReport = (store: RunStore, named: string | undefined, cluster?: string): RunSummary =>
  named === undefined
    ? findLatestIncident(listReportableRuns(store, cluster), cluster)
    : readRunSummary(store, resolveRunId(store, named))

const isSameTargetOf = (one: RunSummary['started'], other: RunSummary['started']): boolean =>
  one !== null && other !== null && toSharedIdentity(one) === toSharedIdentity(other)

/**
 * Chooses a run like `chooseRunToReport`, but prefers an open run, unless that is a drill or its cluster has been
 * recovered since.
 */
export const chooseRunToHandOver = (store: RunStore, named: string | undefined, cluster?: string): RunSummary => {
  if (named !== undefined) return chooseRunToReport(store, named)
  const runs = listReportableRuns(store, cluster)
  const isOutdated = ({ started }: RunSummary, at: number): boolean =>
    runs
      .slice(0, at)
      .some((later) => isIncidentRun(later) && hasRunRecovered(later) && isSameTargetOf(later.started, started))
  const hasIncident = runs.some(isIncidentRun)
  return (
    runs.find(
      (run, at) => isResumable(run) && !isOutdated(run, at) && !(hasIncident && run.started?.mode === 'drill'),
    ) ?? findLatestIncident(runs, cluster)
  )
}

/** Whether the run was started or resumed on another machine. */
export const isFromColleague = ({ shared, lines }: RunSummary): boolean =>
  Boolean(shared?.copy) || lines.some((line) => line.type === 'run.resumed' && line.copy !== undefined)
