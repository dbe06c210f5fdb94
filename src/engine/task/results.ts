// Defines what the functions of a task return: its target, the refusals of its guards, its preview and its progress.
import { pick } from '../../collections.ts'
import type { Message } from '../../model/advice.ts'
import type { GuardId } from '../../model/guards.ts'
import type { LogEnds } from '../../model/loss.ts'
import type { Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { Millis } from '../../units.ts'
import type { Effect } from './effects.ts'

/**
 * Marks a result as bad news, although the run continues. The screen shows it with `!`, but it soon scrolls away. So
 * every warning says who deals with it:
 * - `toDo`: a person. The ending of the run has this text and the result under `To do`.
 * - `followed-up`: the run. It repairs the problem or checks it again, and its ending reports what is left.
 * - `notice`: no one has to act.
 */
export type TaskWarning = ({ readonly toDo: string } & Pick<FollowUp, 'kind'>) | 'followed-up' | 'notice'

/** Returns the work that a result with this warning leaves for a person. */
export const listWarningFollowUps = (warning: TaskWarning | false | undefined, result: string): readonly FollowUp[] =>
  typeof warning === 'object'
    ? [{ text: `${warning.toDo} (${result})`, command: null, ...pick(warning, ['kind']) }]
    : []

/** The answer of a task's `resolve`: its target, or the reason why it has none. */
export type TaskResolution<T> =
  | { readonly target: T }
  /** Nothing to do, with the reason. With `warning`, there may be work that kdr cannot do. */
  | { readonly nothing: Message; readonly warning?: TaskWarning | false }
  /** The run must not continue: the reason, and what to do instead. */
  | {
      readonly blocked: Message
      readonly hint?: Message
      /** Something else has failed than what this run recovers. */
      readonly secondFailure?: true
      readonly nothingToRecover?: true
    }
  /** A fact is unread. The engine asks again while it may still come. */
  | {
      readonly unknown: Message
      readonly hint?: Message
      /** The fact was refused or is not offered, so waiting cannot help. */
      readonly isFinal?: boolean
      /** If the fact does not come, the run goes on without this task. See `nothingUnless`. */
      readonly mayContinue?: true
      /** With `mayContinue`: what a person has to do then, if no later check covers the task. */
      readonly toDo?: string
    }

export interface GuardRefusal {
  readonly guard: GuardId
  readonly because: string
  /** All partitions (`orders-3`) or nodes that it protects. */
  readonly protects: readonly string[]
  /** Set if the guard refuses only for lack of information. That may change soon, as after an election. */
  readonly lacksData?: true
  /**
   * Says what `--force=<guard>` would mean: the task's class of risk, and the partitions that may lose records. It is
   * null if the guard cannot be forced.
   */
  readonly force: { readonly as: Effect; readonly partitions: readonly string[] } | null
  /** What to do instead. */
  readonly instead?: Message
}

/**
 * A guard is a pure check that can refuse a task right before it acts. `check` is a function property, so that
 * TypeScript rejects a guard for another kind of target. Build one with `defineGuard`.
 */
export interface Guard<T> {
  readonly name: GuardId
  /** Returns all refusals. The task acts only if there is none, or if the operator has forced each one. */
  readonly check: (now: Survey, target: T) => readonly GuardRefusal[]
}

/** What one partition may lose, if the question itself only sums up by topic. */
interface PartitionLossDetail {
  readonly partition: string
  /** The most acknowledged records that it can lose, or null if there is no limit. */
  readonly maxRecords: number | null
  readonly text: string
}

export interface PossibleLosses {
  /** One plain sentence about what will be lost. The question begins with it. */
  readonly headline: string
  /** All partitions, for example `orders-3`. */
  readonly partitions: readonly string[]
  /** Set if `partitions` are all partitions of the backup, so that `--accept-loss all` covers them. */
  readonly allPartitions?: true
  /** What each partition or topic may lose, one a line. */
  readonly statement: readonly Message[]
  /** The screen shows these only with `-v`, or after the answer `?`. */
  readonly details?: readonly PartitionLossDetail[]
  /** The words to type. For a number of records, `askForRecordLoss` gives them together with `maxRecords`. */
  readonly challenge: string
  readonly maxRecords?: number
  /** Set if these logs lose their last records, whose offsets Kafka then gives to new records. */
  readonly logEnds?: LogEnds
}

/** What a loss means for the consumer groups. */
export interface LossWarning {
  readonly text: string
  /** `complete`: kdr could read every group. */
  readonly groups: { readonly affected: readonly string[]; readonly complete: boolean }
  /**
   * The work that the operator must do for the groups. It is printed if the run accepts the loss and then ends early.
   */
  readonly followUps: readonly FollowUp<Message>[]
}

/**
 * Says what a task is about to do. A task writes it with `Message` values, which may contain kdr commands. The engine
 * turns those into strings before it shows the preview.
 */
export interface TaskPreview<Text = string> {
  /** One imperative sentence that names the target. */
  readonly sentence: Text
  /** What will be different afterwards, one a line. */
  readonly changes: readonly Text[]
  /** The equivalent kubectl, docker, kafka or shell commands. */
  readonly commands: readonly Text[]
  /** `changes` has only the usual outcome of such a change, and no risk. See `PreviewText`. */
  readonly routine?: true
}

/** The words of a preview, as a task writes them. */
export interface PreviewText extends Pick<TaskPreview<Message>, 'sentence'> {
  /**
   * What every change of this kind does. It is listed before `changes`. If there are no `changes`, the screen shows it
   * only on request.
   */
  readonly outcome?: Message | readonly Message[]
  readonly changes?: readonly Message[]
}

export interface TaskProgress {
  readonly state: 'not-started' | 'under-way' | 'done' | 'unknown'
  /** What is still missing, or what kdr saw, for the waiting operator. */
  readonly detail: Message
  /** With the state `done`: the result as one line that the screen shows without the task's title. */
  readonly brief?: Message
  /** With `done`: the result is the expected one, so only `-v` shows it. */
  readonly routine?: boolean
  /** With `done`: the result is bad news, although the run continues. */
  readonly warning?: TaskWarning | false
  /** The progress, if it can be counted. The engine estimates the remaining time from it. */
  readonly measure?: { readonly done: number; readonly total: number; readonly unit: string }
  /** A finer count of what is left, for example records to copy, if `measure` does not change for hours. */
  readonly left?: number
  /** The time left, if the task knows it. */
  readonly remaining?: Millis
  /** If nothing can be counted: a text that says how far the work is. Only one that is new counts as progress. */
  readonly activity?: string
  /** Set if waiting longer cannot help: the task fails at once with this reason. */
  readonly fatalReason?: Message
  /** With `fatalReason`: what a person has to do. The run advises it unless another recovery does that. */
  readonly repair?: Message | undefined
  /** With `fatalReason`: something has failed that the run is not about. The run then ends without a question. */
  readonly secondFailure?: true
}
