// Rebuilds the state of a run from its journal, so that a resume can continue it.
//
// Before a task changes something, it journals its intent. When it has seen the change work, it journals its result,
// and is then called settled. A task's key is its id, followed by the item if the task is inside a loop. A proof is a
// task that verifies the recovery.

import { pick } from '../collections.ts'
import { EXIT_CODES } from '../errors.ts'
import type { OpenedAlert } from '../model/escalation.ts'
import { type PlatformLocation, readRunLocation } from '../model/location.ts'
import type { RecoveryObjectives } from '../model/objectives.ts'
import { isOwnStepKey } from '../model/own-steps.ts'
import type { Opening, TaskFindings } from '../model/verdict.ts'
import { type Instant, parseInstant } from '../units.ts'
import { BUILD_VERSION } from '../version.ts'
import { AcceptedLosses, changesCluster } from './accepted-loss.ts'
import type { Gate, RunStarted } from './events.ts'
import type { JournalLine } from './journal.ts'
import { decodeJournalValue } from './journal-values.ts'
import { type Effect, isHarmlessEffect, type TaskPreview } from './task.ts'

export interface PastTask {
  /**
   * The status `intent` means that the task has announced its change, and it is not known whether the change happened.
   */
  readonly status: 'intent' | 'settled' | 'nothing' | 'skipped' | 'failed'
  readonly target: unknown
  readonly effect: Effect
  /** For an intent: a description of the planned action, for a kdr that no longer has the task. */
  readonly preview?: TaskPreview
  /** The value that the task's action has returned, such as a number of written records. */
  readonly receipt?: unknown
  /**
   * The numbers of the first and the latest journal line that settled the task. The other fields come from the latest.
   */
  readonly settledAt?: { readonly first: number; readonly last: number }
}

export interface RunState
  extends Pick<RunStarted, 'run' | 'scenario' | 'identity' | 'cluster' | 'options' | 'planDigest' | 'ownSteps'> {
  /** The targets with which the run began. An older kdr did not journal the period of an RPO. */
  readonly objectives: Partial<RecoveryObjectives>
  readonly location?: PlatformLocation | undefined
  /** The id of the Kafka cluster that the run has seen first, or null if the journal has none. */
  readonly clusterId: string | null
  /** The words of the command that began the run, if the journal has them. */
  readonly command?: readonly string[] | undefined
  readonly startedAt: number
  readonly steps: ReadonlyMap<string, PastTask>
  /** Keys of the tasks that were ever done, or had nothing to do. */
  readonly passed: ReadonlySet<string>
  /** The findings of every task that was ever done, by key. */
  readonly findings: ReadonlyMap<string, TaskFindings>
  readonly opened: readonly Opening[]
  readonly isResumed: boolean
  /**
   * True if another version of kdr has begun or resumed the run. Any journalled value may then have that version's
   * shape, because later tasks copy from earlier ones.
   */
  readonly hasOtherVersion: boolean
  /** The ids of the tasks at which the run was blocked and then ended, so that the operator has seen their reason. */
  readonly stoppedAt: ReadonlySet<string>
  /** The id of the branch that the run has taken, by the id of each choice. */
  readonly choices: ReadonlyMap<string, string>
  /** True if the run may have changed the cluster. */
  readonly changed: boolean
  readonly hasChangedCluster: boolean
  /** The number of the journal line of the first possible change, or null if there is none. */
  readonly changedAt: number | null
  /**
   * The number of the journal line at which the run was last resumed from an incomplete copy of its journal, or null if
   * it never was. Changes before that line may be missing from the journal.
   */
  readonly gapAt: number | null
  /** The reason for each skipped task that has not run since, by key. With such a task, the run is not verified. */
  readonly skipped: ReadonlyMap<string, string>
  /** Partitions whose loss was accepted at a question, for example `orders-3`, or `all`. */
  readonly lossAccepted: ReadonlySet<string>
  /**
   * The length of the period whose records are lost, from the last task that reported one. It is null if that task did
   * not know the length, and undefined if no task has reported one.
   */
  readonly lossSeconds: number | null | undefined
  /** The percentages of the RTO whose passing was already reported. */
  readonly rtoMarks: ReadonlySet<number>
  /**
   * When each task first proved the recovery; empty if a check has failed since then, or the cluster had to be repaired
   * again.
   */
  readonly proved: ReadonlyMap<string, Instant>
  /** The alerts that the run may have opened, oldest first. */
  readonly alerts: readonly OpenedAlert[]
  readonly finished: { readonly outcome: string; readonly exitCode: number } | null
  /** The last failure of a task, also after a resume; null: there was none. */
  readonly lastFailure: { readonly key: string; readonly kind: string } | null
}

const createRunStateDraft = () => ({
  steps: new Map<string, PastTask>(),
  choices: new Map<string, string>(),
  skipped: new Map<string, string>(),
  clusterId: null as RunState['clusterId'],
  changed: false,
  hasChangedCluster: false,
  changedAt: null as RunState['changedAt'],
  gapAt: null as RunState['gapAt'],
  acceptedLosses: new AcceptedLosses(),
  lossSeconds: undefined as RunState['lossSeconds'],
  /** The last gate that kdr has opened. */
  asked: null as Gate | null,
  /** The task that has blocked the current process. */
  blockedAt: null as string | null,
  stoppedAt: new Set<string>(),
  rtoMarks: new Set<number>(),
  proved: new Map<string, Instant>(),
  /** Proofs from before the last resume that kdr has not repeated yet. */
  unrepeated: new Set<string>(),
  finished: null as RunState['finished'],
  lastFailure: null as RunState['lastFailure'],
})
type RunStateDraft = ReturnType<typeof createRunStateDraft>

/**
 * Tells whether a run has nothing left to resume, not even one of the team's own steps. A run that has only missed an
 * objective is final, because a resume cannot change that.
 */
export const isRunFinal = ({ outcome, exitCode }: { readonly outcome: string; readonly exitCode: number }): boolean =>
  outcome === 'recovered'
    ? exitCode !== EXIT_CODES.stopped.code
    : outcome === 'abandoned' ||
      (outcome === 'unverified' &&
        (exitCode === EXIT_CODES.breached.code || exitCode === EXIT_CODES.backupIncomplete.code))

/** When each topic and group of a restore opened to its clients. */
export const listOpenings = (lines: readonly JournalLine[]): readonly Opening[] =>
  lines.flatMap((line) => (line.type === 'step.settled' && line.opened ? [{ at: line.at, ...line.opened }] : []))

/** Replays a journal into the state of its run. Returns null if the first line does not start a run. */
export const replayJournal = (lines: readonly JournalLine[]): RunState | null => {
  const [first] = lines
  if (first?.type !== 'run.started') return null
  const draft = createRunStateDraft()
  for (const line of lines) applyJournalLine(draft, line)
  const { run, scenario, identity, cluster, options, planDigest, ownSteps = [] } = first
  const { acceptedLosses } = draft
  const settled = lines.filter((line) => line.type === 'step.settled')
  return {
    run,
    scenario,
    identity,
    location: readRunLocation(first),
    command: first.command,
    cluster,
    options,
    planDigest,
    ownSteps,
    objectives: {
      rto: first.rtoTargetSeconds * 1000,
      rpoRecords: first.rpoTargetRecords ?? 0,
      ...(first.rpoTargetSeconds != null && { rpoWindow: first.rpoTargetSeconds * 1000 }),
    },
    startedAt: parseInstant(first.at),
    alerts: listOpenedAlerts(lines, run),
    opened: listOpenings(lines),
    lossAccepted: acceptedLosses.partitions,
    isResumed: lines.some(({ type }) => type === 'run.resumed'),
    hasOtherVersion: lines.some(
      (line) => (line.type === 'run.started' || line.type === 'run.resumed') && line.kdrVersion !== BUILD_VERSION,
    ),
    passed: new Set([...settled, ...lines.filter((line) => line.type === 'step.nothing')].map(({ key }) => key)),
    findings: new Map(
      settled.map((line) => [
        line.key,
        pick(line, ['shortfalls', 'coverage', 'isLossUpperBound', 'deletion', 'followUps']),
      ]),
    ),
    ...draft,
  }
}

/**
 * Lists the alerts that the run may have opened. A message counts from its first attempt, because it may have arrived
 * without an answer. An older kdr used one key for the whole run.
 */
export const listOpenedAlerts = (lines: readonly JournalLine[], run: string): readonly OpenedAlert[] => {
  const alerts = lines.flatMap((line) =>
    line.type === 'page.begun' && line.cause !== 'over' ? [{ key: line.alert ?? `kdr-${run}`, role: line.role }] : [],
  )
  return [...new Map(alerts.map((alert) => [`${alert.key} ${alert.role}`, alert])).values()]
}

/** Discards the proofs that a resume has not repeated, as `RunContext.invalidateProofs` does during the run. */
const invalidateProofs = ({ proved, unrepeated }: RunStateDraft): void => {
  for (const step of unrepeated) proved.delete(step)
}

const applyJournalLine = (draft: RunStateDraft, line: JournalLine): void => {
  const previous = 'key' in line ? draft.steps.get(line.key) : undefined
  switch (line.type) {
    case 'choice.made':
      draft.choices.set(line.choose, line.branch)
      return
    case 'gate.asked':
      draft.asked = line.gate
      return
    case 'gate.answered':
      if (line.approved && draft.asked !== null) draft.acceptedLosses.noteApproval(line.key, draft.asked)
      return
    case 'step.intent':
      draft.acceptedLosses.noteIntent(line.key)
      if (!isHarmlessEffect(line.effect)) {
        draft.changed = true
        draft.hasChangedCluster ||= changesCluster(line)
        draft.changedAt ??= line.seq
        if (line.optional !== true) invalidateProofs(draft)
      }
      draft.steps.set(line.key, {
        status: 'intent',
        target: decodeJournalValue(line.target),
        effect: line.effect,
        preview: line.preview,
      })
      return
    case 'step.acted':
      if (previous !== undefined) draft.steps.set(line.key, { ...previous, receipt: decodeJournalValue(line.receipt) })
      return
    case 'step.settled':
      draft.skipped.delete(line.key)
      if (line.lossSeconds !== undefined) draft.lossSeconds = line.lossSeconds
      draft.unrepeated.delete(line.step)
      if (line.proves === 'recovery' && !draft.proved.has(line.step)) draft.proved.set(line.step, parseInstant(line.at))
      draft.steps.set(line.key, {
        status: 'settled',
        target: decodeJournalValue(line.target),
        effect: line.effect,
        receipt: previous?.receipt,
        settledAt: { first: previous?.settledAt?.first ?? line.seq, last: line.seq },
      })
      return
    case 'step.nothing':
      draft.skipped.delete(line.key)
      draft.steps.set(line.key, { status: 'nothing', target: null, effect: 'read' })
      return
    case 'step.skipped':
      draft.skipped.set(line.key, line.reason)
      draft.steps.set(line.key, { status: 'skipped', target: null, effect: 'read' })
      return
    case 'step.failed':
      if (isOwnStepKey(line.key)) {
        // The failure of a team's own step says nothing about the cluster. Its exit code or HTTP status is a definite
        // result, so the intent stays open only if the result is unknown.
        if (line.kind !== 'unknown') draft.steps.set(line.key, { status: 'failed', target: null, effect: 'read' })
        return
      }
      draft.blockedAt = line.kind === 'blocked' ? line.step : null
      draft.lastFailure = { key: line.key, kind: line.kind }
      // A probe is a test on kdr's own topics. If it fails, the cluster is no longer recovered.
      if (previous?.effect === 'probe') invalidateProofs(draft)
      // A failed act stays an open intent: only the live system can show whether it happened.
      if (previous?.status === 'intent') return
      // A decision that could not be taken again keeps its earlier value.
      draft.steps.set(line.key, {
        ...previous,
        status: 'failed',
        target: previous?.effect === 'read' ? previous.target : null,
        effect: 'read',
      })
      draft.proved.clear()
      return
    case 'cluster.sampled':
      // A later id is that of a cluster which has replaced the run's own.
      draft.clusterId ??= line.clusterId ?? null
      return
    case 'rto.used':
      draft.rtoMarks.add(line.percent)
      return
    case 'run.finished':
      if (draft.blockedAt !== null) draft.stoppedAt.add(draft.blockedAt)
      draft.finished = { outcome: line.outcome, exitCode: line.exitCode }
      return
    case 'run.resumed':
      draft.finished = null
      draft.blockedAt = null
      if (line.copy === 'incomplete') draft.gapAt = line.seq
      draft.unrepeated = new Set(draft.proved.keys())
      return
    default:
  }
}
