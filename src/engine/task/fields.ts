// Defines the fields of tasks, grouped by purpose, and the task as the engine reads it. kinds.ts says which groups each
// kind of task has. `T` is the type of the task's target.

import type { Message } from '../../model/advice.ts'
import type { Evidence } from '../../model/evidence.ts'
import type { Known } from '../../model/known.ts'
import type { LossFinding } from '../../model/loss.ts'
import type { ClusterNode } from '../../model/node.ts'
import type { OwnStep } from '../../model/own-steps.ts'
import type { ProbeResults, Survey, SurveyAspect } from '../../model/survey.ts'
import type { Coverage, Deletion, FollowUp, OpenedNames, Shortfall } from '../../model/verdict.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import type { ReadWorld, WriteWorld } from '../../ports/world.ts'
import type { Millis } from '../../units.ts'
import type { Effect } from './effects.ts'
import type { Guard, PossibleLosses, TaskPreview, TaskProgress, TaskResolution } from './results.ts'

/** The reads that a task could not make, although the run has gone on. See engine/failed-reads.ts. */
export interface FailedReads {
  readonly count: () => number
  /** Reads again. For a probe, this only announces that the engine is about to repeat the task itself. */
  readonly retry: (world: ReadWorld) => Promise<void>
}

/** What every task has. */
export interface TaskBasics<T> {
  /** Stable and never reused: the journal and a resume identify the task by it. */
  readonly id: string
  readonly title: string
  readonly why: string
  /** Finds the task's target, or says why there is none. It must read changeable state only from `world.survey()`. */
  readonly resolve: (world: ReadWorld) => Promise<TaskResolution<T>>
  readonly budget: {
    readonly expected: Millis
    /** Set this only for work that may show no progress for longer than the default stall timeout. */
    readonly deadline?: Millis
    /** The deadline is meant for a small cluster, and grows for a large one. See timeouts.ts. */
    readonly scalesWithCluster?: true
    /** A fixed limit of the wait for `done`, if the result must show within a known time, as a session's expiry. */
    readonly settleTimeout?: Millis
  }
  /** Set if the task reads something that no survey reads again, such as a disk. */
  readonly failedReads?: FailedReads
  /** The task may begin with the survey that the task before it has just taken. See engine/shared-survey.ts. */
  readonly sharesSurvey?: boolean
  /**
   * For a task in a loop that cannot go ahead, and has begun no change. If the answer is `isPostponed`, the run goes on
   * with the next item, and the loop must list this task again. Otherwise the task fails. kdr adds `detail` to the reason.
   */
  readonly postpone?: (now: Survey) => { readonly isPostponed: boolean; readonly detail: string | null }
  /** Tells whether a task that reads has found nothing that the operator must know. Only `-v` then shows it. */
  readonly isRoutine?: (target: T) => boolean
  /**
   * Tells whether this is the check or the wait that its numbered step is about. If all results of that step are
   * routine, the screen then says that it has `passed`, and otherwise that it was `not needed`.
   */
  readonly isMainCheck?: () => boolean
  /**
   * Gives the result as one line that the screen shows without the task's title. The line must name every risk that the
   * detailed result names. `true` means that the detailed result is already such a line. Without this field, and with
   * `-v`, the screen shows the title and the detailed result.
   */
  readonly brief?: true | ((target: T) => Message | undefined)
}

/** What a task reads, what it announces, and what it expects. The builders in builders.ts supply defaults for these. */
export interface TaskOutlook<T> {
  readonly aspects: readonly SurveyAspect[]
  readonly preview: (target: T, commands: PlatformCommands, now?: Survey | null) => TaskPreview<Message>
  /** Returns the survey as it should look after the task. A dry run continues with it. Must be pure. */
  readonly expect: (now: Survey, target: T) => Survey
}

/** What a survey shows of a node that a task waits for. */
export interface NodeOutlook {
  /** Why its last process has ended. It is null for a running node that has not been crashing. */
  readonly exit: {
    readonly because: string
    /** The cause lies elsewhere, and may pass: an old ZooKeeper session, or a missing quorum or Kafka. */
    readonly isExcused: boolean
    /** The node did not reach the quorum. If there is one now, there may have been none then. */
    readonly hasMissedQuorum: boolean
  } | null
  /** Why the platform cannot create or start it without a repair, or why it is of no use although it runs. */
  readonly obstacle: Message | null
  /** What a person has to change. */
  readonly repair: Message | null
}

export interface AwaitedNodes<T> {
  readonly list: (target: T, now: Survey) => readonly string[]
  readonly judge: (now: Survey, node: ClusterNode) => NodeOutlook
  /** Amends the progress with which the wait fails if a node cannot come, for example to go on without that node. */
  readonly onDeadEnd?: ((failed: TaskProgress, node: string, now: Survey) => TaskProgress) | undefined
}

/** How a task waits for its result. */
export interface TaskWait<T> {
  /**
   * Judges on a survey how far the task is. The engine calls it until the task is done or its deadline passes, which
   * counts from the last measured progress. The target still describes the state before the task. Must be pure.
   */
  readonly done: (now: Survey, target: T) => TaskProgress
  /** Updates the target with each survey of the wait, for a condition that must hold in all of them. Must be pure. */
  readonly track?: (now: Survey, target: T) => T
  /** How long this target may take, if its own settings allow more than the budget's deadline. */
  readonly minTimeout?: (target: T) => Millis
  /**
   * The task waits only for leaders, and for replicas to be in sync. Most surveys of the wait then skip the healthy
   * partitions.
   */
  readonly awaitsIsr?: true
  /**
   * What the task waits for: a started broker to rejoin, the replicas of the broker that the run recovers, the Schema
   * Registry, the canary, or every node. A watch reads this to choose which failures end the wait.
   */
  readonly waitsFor?: 'rejoin' | 'own-replicas' | 'registry' | 'canary' | 'every-node' | undefined
  /** The nodes that must come up for the wait to succeed. Build this with `awaitNodes`. See engine/awaited-nodes.ts. */
  readonly awaits?: AwaitedNodes<T>
}

/** What a finished task reports to the run. */
export interface TaskReports<T> {
  /** Lists what the run does not bring back. A shortfall that was not accepted makes the run incomplete. */
  readonly shortfalls?: (now: Survey, target: T) => readonly Shortfall[]
  /** Says how much the task has checked, if that was only a sample. */
  readonly coverage?: (now: Survey, target: T) => (Omit<Coverage, 'what'> & { readonly what: Message }) | undefined
  /** Lists work that is left for the operator. The end of the run prints it. */
  readonly followUps?: (target: T) => readonly FollowUp<Message>[]
  /** What clients may use once this task is done. The journal keeps it, and `world.listOpened` has all of it. */
  readonly opens?: (target: T) => OpenedNames
  /**
   * Set if clients may write once this task is done or had nothing to do. From then on, a resume no longer checks or
   * repeats this write task. With `earlier-steps`, that also applies to the write tasks before it.
   */
  readonly closes?: 'itself' | 'earlier-steps'
  /**
   * Returns the acknowledged records that are known to be lost once this task is done, or undefined if it measured
   * none.
   */
  readonly loss?: (now: Survey, target: T) => LossFinding | undefined
  /**
   * The length of the lost period for an RPO in time, as far as it is known once this task is done. The last task that
   * reports one counts.
   */
  readonly lossWindow?: (now: Survey, target: T) => Known<Millis> | undefined
  /** Whether nothing proves the end of that period, so that it may be much shorter. */
  readonly isLossUpperBound?: (target: T) => boolean
  /** Reports that topics were deleted. The incident begins then, and its loss needs no one's acceptance. */
  readonly deletion?: (target: T) => Deletion | undefined
}

/** The fields that only a verification has. */
export interface TaskProof<T> {
  /**
   * Says what the task verifies. The recovery time is measured until the last task with `recovery` is done. Tasks with
   * `stability` come after that, and check that the cluster stays healthy. A dry run evaluates neither.
   */
  readonly proves?: 'recovery' | 'stability'
  /**
   * Returns the evidence that the verification has examined in its last survey. If it returns null, nothing was
   * examined, and the run is not verified.
   */
  readonly examined?: (now: Survey, target: T) => Evidence | null
}

/** The fields that only a decision has. */
export interface TaskDecision<T> {
  /**
   * Called with the target after the decision, and on resume with the journalled one: this is how `decide` passes it
   * on. `isRestored`: an earlier process of the run took the decision.
   */
  readonly onDecided?: (target: T, isRestored?: boolean) => void
  /** Resets the decision, because the current tasks cannot read the journalled value. */
  readonly resetDecision?: () => void
  /**
   * Converts a decision of an older kdr that lacks newer fields. Without this function such a decision is taken again.
   */
  readonly migrate?: (journalled: Readonly<Record<string, unknown>>) => unknown
  /**
   * Whether the decision has put work off for a cause that may be gone by now. A resume restores such a decision, and
   * then takes it again, so `resolve` can read the earlier value. Never set this for a baseline.
   */
  readonly isProvisional?: (target: T) => boolean
}

/** A task of any kind, as the engine reads it. */
interface TaskDefinition<T>
  extends TaskBasics<T>,
    TaskOutlook<T>,
    TaskWait<T>,
    TaskReports<T>,
    TaskProof<T>,
    TaskDecision<T> {}

/** A task that reads or waits. It has no way to write. */
interface ReadTask<T> extends TaskDefinition<T> {
  readonly effect: 'read'
}

/** The world in which a task acts. `extraTimeout` says how much longer than usual to wait for brokers. */
export type ActWorld = WriteWorld & { readonly extraTimeout?: Millis }

/** Holds the value that a task's `act` has returned, so that later tasks can read it. It is undefined until then. */
export interface Receipt<T> {
  value: T | undefined
}

export const createReceipt = <T>(): Receipt<T> => ({ value: undefined })

/** Work that must come before the first change of a run. Every task that may make that change has it. */
export interface Precaution {
  /** Called when the task with this id has a target. */
  readonly check: (world: ReadWorld, step: string) => Promise<void>
  /** What the question of that task must also say, by the result of `check`. */
  readonly listWarnings: (step: string) => readonly string[]
  /** Called after the intent of each such task, before its act. */
  readonly run: (world: WriteWorld, signal: AbortSignal) => Promise<void>
}

/** The effect of a task that changes something, and what must happen before it. */
export interface TaskEffect<T> {
  readonly effect: Exclude<Effect, 'read'>
  /** Returns a riskier effect than `effect`, if this particular target calls for one. */
  readonly raiseEffect?: (target: T) => Effect
  readonly guards: readonly Guard<T>[]
  /** Set if a guard waits for an event that takes longer than `SETTLE_TIMEOUT_MS`, such as a session's expiry. */
  readonly guardTimeout?: Millis
  /**
   * The effect must last: a resumed run checks whether it still does, and otherwise offers the task again. With
   * `even-if-closed`, it checks even after clients may have written (see `closes`).
   */
  readonly recheckOnResume?: true | 'even-if-closed'
  readonly precaution?: Precaution | undefined
  /**
   * If true, the approved target is kept even if the task finds a different one after the question, as long as it has
   * any work left. This is for work that running clients can reduce at any time, where kdr would otherwise keep asking.
   */
  readonly keepsTarget?: boolean
  /** The recovery works without this task: if the operator declines it, the run continues. */
  readonly optional?: true
  /**
   * Only the operator can approve the task, by typing its `challenge`. No grant does, nor does a drill. Without that
   * answer, the run goes on without the task.
   */
  readonly needsOperator?: true
  /**
   * Possible losses: the gate states them, `--accept-loss` names each partition, and the operator types their number.
   * Such a task is `lose-data`.
   */
  readonly losses?: (target: T) => PossibleLosses | undefined
  /** For a change of many partitions, which can be made in parts. */
  readonly inParts?: {
    /** Returns the target without these partitions. The engine calls this if `--accept-loss` names only the others. */
    readonly postpone: (target: T, partitions: readonly string[]) => T
    /** Whether the target leaves work for later. The task then begins again once this part is done. */
    readonly hasRest: (target: T) => boolean
  }
  /** The text to type at a `stop` or `delete` gate, from the live target. */
  readonly challenge?: (target: T) => string
  /** Whether a task with the effect `stop` only prevents a start of this target. A yes then replaces the challenge. */
  readonly stopsNothing?: (target: T) => boolean
  /**
   * Returns an extra flag that a run without a terminal needs for this task, because `--allow` and `--confirm` do not
   * cover what the operator would have to type.
   */
  readonly requires?: (target: T) => { readonly unfenced: string } | { readonly broker?: number }
}

/** The fields of a task that changes nodes, or their Kubernetes operator. */
export interface NodeEffect<T> {
  /** Takes the effect back if the run ends early. It runs without a question, so the preview must announce it. */
  readonly undo?: Task
  /** Risks that the question adds to the preview. They come from the survey, and so are no part of the target. */
  readonly warnings?: (now: Survey, target: T) => readonly Message[]
  /** The node that the task starts. The intent has its name, and the engine first waits for stale DNS answers. */
  readonly startsNode?: (target: T) => string
  /** The nodes of a task that starts several at once. The engine waits in the same way. */
  readonly startsTogether?: (target: T) => readonly string[]
  /**
   * The name of a quorum node that must run before the run starts any broker. If the task fails, the journal names it.
   */
  readonly requiredNode?: string
}

/** The fields of a task whose approval confirms a fact. */
export interface TaskConfirmation<T> {
  /**
   * Tells whether the approval also confirms a fact that only a person can know. Approval flags then count only at a
   * resume, because those of the first command were typed before the question arose. Without this approval, the run
   * continues with the next task.
   */
  readonly needsConfirmation?: (target: T) => boolean
  /**
   * With `needsConfirmation`: the id of the later task that stops the run and asks for the confirmation. A resume counts
   * only if the run has ended there before.
   */
  readonly confirmationRequestedBy?: string
}

/** A task that changes something, as the engine reads it. */
export interface WriteTask<T> extends TaskDefinition<T>, TaskEffect<T>, NodeEffect<T>, TaskConfirmation<T> {
  /** Set by `perform`: what `act` has returned. The engine journals it, and puts it back at a resume. */
  readonly receipt?: Receipt<unknown>
  /** Set if the team has added this step in its configuration. own-steps/runner.ts then runs it. */
  readonly own?: OwnStep
  /** Runs at most once for each intent. Resolves when the request is sent; `done` tells when it has worked. */
  readonly act: (world: ActWorld, target: T, signal: AbortSignal) => Promise<ProbeResults | undefined>
}

declare const erased: unique symbol

/** A task without the type of its target, which was checked where the task was written. */
export type Task = (ReadTask<unknown> | WriteTask<unknown>) & { readonly [erased]: true; readonly kind: 'step' }

/** A task whose target later tasks read. It is journalled with the decision and read back on resume. */
export interface Decision<T> {
  readonly step: Task
  /** Throws if there is no decision yet. */
  readonly value: () => T
  /** Returns the value, or null if there is no decision yet. For code that only lists tasks. */
  readonly valueOrNull: () => T | null
}

/** Tells whether a task can change something, and therefore needs guards, approval and a journalled intent. */
export const isWriteTask = (step: Task): step is Extract<Task, WriteTask<unknown>> =>
  step.effect !== 'read' || 'own' in step
