// Finds the open run of a cluster for `kdr diagnose`.
//
// This file also decides what an open run means for the next command: follow the run, resume it, or take over its lock.
// The diagnosis must never advise a command that the lock would refuse.

import { compact } from '../../collections.ts'
import { MAX_INCIDENT_IDLE_MS } from '../../engine/incident.ts'
import type { JournalLine } from '../../engine/journal.ts'
import { checkLeftChanges } from '../../engine/left-changes/check.ts'
import { readTemporaryChanges } from '../../engine/left-changes/journal.ts'
import { MISSING_OBJECTS_SCENARIO } from '../../judgement/starts/missing-objects.ts'
import { advise, advisesCommand, formatKdrCommand, joinAdvice, type Message } from '../../model/advice.ts'
import { listLeftItems } from '../../model/left-changes.ts'
import { isSameCluster, type TargetIdentity } from '../../model/node.ts'
import { nameRunScenario } from '../../model/quorum-names.ts'
import type { Recovery } from '../../model/recovery.ts'
import { type Diagnosis, needsServerRepair, type Survey } from '../../model/survey.ts'
import type { RunLock, RunStore } from '../../ports/run-store.ts'
import { isResumable, listRecentRuns, type RunSummary, readRunSummary } from '../../report/history.ts'
import {
  findActorOfJournalLine,
  getRunKind,
  hasObjectives,
  hasVerifiedRecovery,
  isLineType,
} from '../../report/journal-summary.ts'
import { DIAGNOSED_SCENARIOS } from '../../scenarios/index.ts'
import type { RecoveryOptions } from '../../scenarios/shared/scenario.ts'
import { formatDuration, type Instant, parseInstant } from '../../units.ts'
import { advisesServerRepair, findWaitingRestore, needsRunningServers } from '../waiting-restore.ts'

/** The state of the cluster's lock: its holder, null if it is free, or `unreadable` if kdr could not tell. */
export type LockReading = Awaited<ReturnType<RunLock['inspect']>> | 'unreadable'

export interface OpenRun {
  readonly id: string
  /** The state is `unknown` if kdr cannot see whether the run's process still works. */
  readonly state: 'running' | 'crashed' | 'stopped' | 'unknown'
  /** Who works or last worked on it, as `user@host`. */
  readonly by: string
  readonly hasLock: boolean
  /** The summary of its journal, or null if only the lock names the run. */
  readonly summary: RunSummary | null
  /** Whether the run may have left a StatefulSet deleted. */
  readonly hasDeletedSet: boolean
  /** Set for a restore under which a node has failed: it has ended for that reason, or a recovery has run since. */
  readonly hadOutage?: boolean
}

const computeIdleTime = ({ lines }: RunSummary, now: Instant): number => now - parseInstant(lines.at(-1)?.at ?? '')

const findScenarioOfRun = ({ started }: RunSummary) => DIAGNOSED_SCENARIOS.find(({ id }) => id === started?.scenario)

/**
 * Whether the run restores records: it rebuilds the cluster, or has no scenario, as a plain restore. The cluster may
 * then look healthy although the run has not done its work.
 */
const isRestoring = (summary: RunSummary): boolean => {
  const scenario = findScenarioOfRun(summary)
  return scenario === undefined || scenario.rebuilds === true
}

const isAbandoning = ({ started }: RunSummary): boolean => started !== null && getRunKind(started) === 'abandon'

/** Finds the latest recovery of this cluster. It skips a run that changed nothing and cannot be resumed. */
const findLatestRecovery = (
  store: RunStore,
  target: TargetIdentity,
  matches: (summary: RunSummary) => boolean = () => true,
): RunSummary | null => {
  for (const summary of listRecentRuns(store)) {
    const { started, finished } = summary
    if (started === null || !isSameCluster(target, started.identity)) continue
    if (!hasObjectives(getRunKind(started)) && !(isAbandoning(summary) && isResumable(summary))) continue
    if (!matches(summary)) continue
    if (isResumable(summary) || finished?.outcome === 'recovered' || summary.replayed?.changed === true) return summary
  }
  return null
}

/** Returns the latest restore of this cluster if it can be resumed. Its age and later repairs do not matter. */
export const findResumableRestore = (store: RunStore, target: TargetIdentity): RunSummary | null => {
  const summary = findLatestRecovery(store, target, isRestoring)
  return summary !== null && isResumable(summary) ? summary : null
}

/** Whether runs on this cluster have named each of these brokers with `--gone`. */
export const wereGivenUp = (store: RunStore, target: TargetIdentity, brokers: readonly number[]): boolean => {
  const listGone = ({ started }: RunSummary) => (started?.options as Partial<RecoveryOptions> | null)?.gone ?? []
  return brokers.every((id) => findLatestRecovery(store, target, (run) => listGone(run).includes(id)) !== null)
}

/**
 * Whether a resume is still worth advising. An old run is not, unless it is a restore that the cluster shows as
 * unfinished.
 */
const isStillOpen = (summary: RunSummary, now: Instant, showsRestore: boolean): boolean =>
  isResumable(summary) &&
  ((showsRestore && isRestoring(summary)) || computeIdleTime(summary, now) <= MAX_INCIDENT_IDLE_MS)

const hasDeletedSet = (survey: Survey, summary: RunSummary | null): boolean =>
  listLeftItems(checkLeftChanges(readTemporaryChanges(summary?.lines ?? []), survey), 'deleted-sets').length > 0

/**
 * Returns the run that has the lock, or else the latest recovery or restore of this cluster if it can be resumed.
 * `showsRestore` is true if the diagnosis has found an unfinished restore. The run of that restore is then preferred to
 * any later run. So is a run of any age that has left a StatefulSet deleted.
 */
export const findOpenRun = (
  store: RunStore,
  lock: LockReading,
  survey: Survey,
  now: Instant,
  showsRestore = false,
): OpenRun | null => {
  if (lock !== null && lock !== 'unreadable') {
    const { run, user, host } = lock.holder
    const state = { true: 'running', false: 'crashed', unknown: 'unknown' } as const
    const summary = store.list().includes(run) ? readRunSummary(store, run) : null
    return {
      id: run,
      state: state[`${lock.alive}`],
      by: `${user}@${host}`,
      hasLock: true,
      summary,
      hasDeletedSet: hasDeletedSet(survey, summary),
    }
  }

  const { target } = survey
  const newest = findLatestRecovery(store, target)
  // A recovery of servers does not finish the restore under which they have failed.
  const waiting = newest === null || isResumable(newest) ? null : findWaitingRestore(store, survey)
  const latest = (showsRestore ? findResumableRestore(store, target) : null) ?? waiting ?? newest
  const hasChanged = ({ replayed, finished }: RunSummary) =>
    replayed?.changed === true || finished?.outcome === 'recovered'
  const lastChange = latest === null || hasChanged(latest) ? latest : findLatestRecovery(store, target, hasChanged)
  const isDeleted = hasDeletedSet(survey, lastChange)
  const summary = isDeleted ? lastChange : latest
  const last = summary?.lines.at(-1)
  if (summary === null || last === undefined || (!isDeleted && !isStillOpen(summary, now, showsRestore))) return null

  // A journal without an end shows a crash only if the lock is known to be free. Also, an incomplete copy of a
  // colleague's journal may just lack the end.
  const stateWithoutEnd = lock === null && summary.shared?.copy?.complete !== false ? 'crashed' : 'unknown'
  const state = summary.finished === null ? stateWithoutEnd : 'stopped'
  // A restore that has worked again after the repair was stopped for another reason, maybe on purpose.
  const isRepairedSince =
    newest !== null &&
    newest.run !== summary.run &&
    hasVerifiedRecovery(newest.finished) &&
    computeIdleTime(newest, now) <= computeIdleTime(summary, now)
  const hadOutage = needsRunningServers(summary) && (isRepairedSince || advisesServerRepair(summary))
  return {
    id: summary.run,
    state,
    hadOutage,
    by: findActorOfJournalLine(summary.lines, last),
    hasLock: false,
    summary,
    hasDeletedSet: isDeleted,
  }
}

// The functions below decide whether to advise a resume.

/**
 * Whether a resume may end differently: after a crash or an interruption, or if the run itself advised it. A step that
 * has failed would fail again, until its cause is repaired.
 */
const canEndDifferently = ({ finished, lines }: RunSummary): boolean =>
  finished === null ||
  advisesCommand(finished.advice, 'runs', 'resume') ||
  lines.findLast(isLineType('step.failed', 'step.intent', 'step.settled', 'step.skipped', 'run.resumed'))?.type !==
    'step.failed'

/** Returns the broker that the steps of a run were about, or undefined if they name none. */
const findBrokerOfRun = (lines: readonly JournalLine[]): unknown =>
  lines
    .filter(isLineType('step.intent', 'step.settled'))
    .map(({ target }) => (target as { readonly broker?: unknown } | null)?.broker)
    .find((broker) => typeof broker === 'number')

/**
 * Whether resuming the run would repair what is broken now. The scenarios are ordered from the largest failure to the
 * smallest. A half-recovered cluster looks like a smaller failure, so the run also covers the scenarios after its own.
 */
const repairsDiagnosis = (summary: RunSummary, diagnosis: Diagnosis): boolean => {
  const { verdict, brokers, recovery, unfinishedRestore } = diagnosis
  const scenario = findScenarioOfRun(summary)
  if ((needsRunningServers(summary) || isAbandoning(summary)) && needsServerRepair(diagnosis)) return false
  if (verdict === 'healthy' || scenario?.rebuilds === true || isAbandoning(summary)) return true
  // A run without a scenario, such as `kdr backup restore`, helps only if the cluster shows an unfinished restore.
  if (scenario === undefined) return unfinishedRestore !== undefined

  // The recovery of one broker does not repair another broker.
  if ('broker' in scenario.flags && brokers.length > 0) {
    const broker = findBrokerOfRun(summary.lines)
    if (broker !== undefined && !brokers.includes(Number(broker))) return false
  }

  // Lagging replicas (`at-risk`) have no command of their own. Treat them as the scenario `partitions`.
  const advised = DIAGNOSED_SCENARIOS.find(
    ({ id }) => id === (recovery?.scenario ?? (verdict === 'at-risk' ? 'partitions' : null)),
  )
  // The Schema Registry and missing objects are outside that order, because no recovery of brokers repairs them.
  if (advised === undefined || advised.verdict === 'schema-registry' || advised.id === MISSING_OBJECTS_SCENARIO)
    return advised === scenario
  // The recovery of the quorum makes room only before it starts the quorum, and leaves other full disks as they are.
  if (advised.id === 'disk-full' && scenario.verdict === 'zookeeper') return false
  return DIAGNOSED_SCENARIOS.indexOf(advised) >= DIAGNOSED_SCENARIOS.indexOf(scenario)
}

/**
 * Whether a failed recovery still has to verify the cluster and count its loss, because it or an earlier run has
 * changed something. A resume does that once the cluster is healthy. Returns false if the same step has already failed
 * twice.
 */
const awaitsVerification = (summary: RunSummary): boolean => {
  const { lines, replayed, started } = summary
  const failures = lines.filter(isLineType('step.failed')).map(({ key }) => key)
  const hasChanged = replayed?.changed === true || (started?.earlierRuns ?? []).length > 0
  const isVerified = lines.filter(isLineType('step.settled')).some(({ proves }) => proves === 'recovery')
  const hasFailedTwice = failures.filter((key) => key === failures.at(-1)).length > 1
  return !isRestoring(summary) && hasChanged && !isVerified && !hasFailedTwice
}

/**
 * The advice of a diagnosis, with the open run taken into account. `next` has the words of the kdr command to run. If
 * it is empty, `instead` says what to do by hand.
 */
export interface RunAdvice extends Pick<Diagnosis, 'next' | 'instead' | 'doNot'> {
  readonly run: OpenRun
  /** What `next` does, or null if it changes nothing. */
  readonly action: Recovery | 'resume' | null
  /** A description of the run: who runs it, since when, and how it ended. */
  readonly text: Message
}

const describeRun = ({ id, state, by, summary }: OpenRun, now: Instant): string => {
  const subject = `${summary?.started ? nameRunScenario(summary.started) : id} by ${by}`
  const formatAge = (at: string): string => formatDuration(Math.round((now - parseInstant(at)) / 1000) * 1000)
  const [first, last] = [summary?.lines[0], summary?.lines.at(-1)]
  if (state === 'running') {
    const lastEvent = summary?.lines.findLast(isLineType('gate.asked', 'gate.answered', 'run.resumed', 'run.finished'))
    const since = first === undefined ? '' : `, begun ${formatAge(first.at)} ago`
    return `${subject} is under way${since}${lastEvent?.type === 'gate.asked' ? ', and waits for an answer' : ''}`
  }
  if (state === 'unknown') return `${subject} has not ended; kdr cannot see from here whether it still works`
  const ago = last === undefined ? '' : ` ${formatAge(last.at)} ago`
  const why = summary?.finished?.why
  if (why !== undefined) return `${subject} ended${ago}: ${why}`
  return `${subject} has crashed${ago === '' ? '' : `; it last wrote${ago}`}`
}

const NO_SECOND_RECOVERY_WARNING = 'do not start another recovery or repair by hand while this run works'

/** Adapts the advice of a diagnosis to the open run. Returns null if the run does not matter for this diagnosis. */
export const adviseWithRun = (diagnosis: Diagnosis, run: OpenRun, now: Instant): RunAdvice | null => {
  const { id, state, by, hasLock, summary } = run
  const { recovery, next, instead, doNot } = diagnosis
  const base = { run, action: null, next: [], instead, doNot, text: describeRun(run, now) }
  const takeOver = hasLock ? ['--take-over', id] : []
  if (state === 'running') {
    const warned = { ...base, doNot: [NO_SECOND_RECOVERY_WARNING, ...doNot] }
    return summary === null
      ? { ...warned, instead: `wait until that run has ended, or ask ${by}` }
      : { ...warned, next: ['runs', 'show', id, '--follow'], instead: null }
  }

  const resumable =
    summary !== null && isStillOpen(summary, now, diagnosis.unfinishedRestore !== undefined) ? summary : null
  const resume = ['runs', 'resume', id]
  const wouldRepair = resumable !== null && repairsDiagnosis(resumable, diagnosis)
  const shouldResume =
    run.hasDeletedSet ||
    (wouldRepair &&
      (run.hadOutage === true ||
        canEndDifferently(resumable) ||
        (diagnosis.verdict === 'healthy' && awaitsVerification(resumable))))

  // The run may still be working, so advise no command before the operator has asked its owner.
  if (state === 'unknown') {
    const command = shouldResume ? resume : next
    const otherwise =
      command.length === 0 ? '' : advise`. If it does not: ${formatKdrCommand([...command, ...takeOver])}`
    return { ...base, instead: advise`ask ${by} whether that run still works${otherwise}` }
  }

  if (shouldResume) return { ...base, action: 'resume', next: resume, instead: null }
  // The restore must still be finished, but a resume would fail again at the same step.
  if (wouldRepair && isRestoring(resumable))
    return { ...base, instead: advise`repair what ended that run, then: ${formatKdrCommand(resume)}` }
  if (diagnosis.verdict === 'healthy' && !hasLock) return null

  // Mention a later resume if the run is an unfinished restore, or if the diagnosis has no other recovery to offer.
  const isForLater =
    resumable !== null && (isRestoring(resumable) || (recovery === null && canEndDifferently(resumable)))
  const remarks = compact([
    hasLock && `It still has the lock${recovery === null ? `: a recovery needs --take-over ${id}` : ''}`,
    isForLater && advise`To continue it later: ${formatKdrCommand(resume)}`,
  ])

  return {
    ...base,
    action: recovery,
    text: joinAdvice([base.text, ...remarks], '. '),
    next: recovery === null ? next : [...next, ...takeOver],
  }
}
