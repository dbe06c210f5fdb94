// Defines what the author of a task writes, for each kind of task. builders.ts has the function that makes each kind,
// and fields.ts explains the fields.
//
// `T` is the type of the task's target.

import type { Message } from '../../model/advice.ts'
import type { OwnStep } from '../../model/own-steps.ts'
import type { ProbeResults, Survey } from '../../model/survey.ts'
import type { Coverage } from '../../model/verdict.ts'
import type { PlatformCommands } from '../../ports/platform.ts'
import type {
  ActWorld,
  NodeEffect,
  Receipt,
  TaskBasics,
  TaskConfirmation,
  TaskDecision,
  TaskEffect,
  TaskOutlook,
  TaskProof,
  TaskReports,
  TaskWait,
} from './fields.ts'
import type { PreviewText, TaskPreview, TaskWarning } from './results.ts'

/**
 * Returns the preview, which says what the task is about to do. It may be just a sentence, or also list changes and
 * commands. `now` is the last survey, if there is one. It may only choose the tool in a command.
 */
export type PreviewSpec<T> = (
  target: T,
  commands: PlatformCommands,
  now: Survey | null,
) => Message | (PreviewText & Partial<Pick<TaskPreview<Message>, 'commands'>>)

/**
 * The fields of every kind. By default, a task asks for no extra parts of the survey, and expects to change nothing.
 */
interface SpecBasics<T> extends TaskBasics<T>, Partial<Pick<TaskOutlook<T>, 'aspects' | 'expect'>> {}

/** For `act`: a change that a survey can show. Its effect, its guards and its expected survey have no default. */
export interface WriteTaskSpec<T> extends SpecBasics<T>, TaskEffect<T>, NodeEffect<T>, TaskWait<T>, TaskReports<T> {
  readonly preview: PreviewSpec<T>
  readonly expect: TaskOutlook<T>['expect']
  readonly receipt?: Receipt<unknown>
  readonly act: (world: ActWorld, target: T, signal: AbortSignal) => Promise<ProbeResults | undefined> | Promise<void>
}

/** For `inspect`: a task that only reads, and is done as soon as its `resolve` has found the target. */
export interface InspectSpec<T> extends SpecBasics<T>, TaskReports<T> {
  /** Describes the task's result. This is also the default preview. */
  readonly summary: (target: T) => Message
  /** Returns false unless the summary is bad news. */
  readonly warning?: (target: T) => TaskWarning | false
  readonly preview?: PreviewSpec<T>
  readonly done?: never
}

/** For `waitFor`: a task that takes surveys until `done` says so. */
export interface WaitSpec<T> extends SpecBasics<T>, TaskWait<T> {
  readonly preview: PreviewSpec<T>
  readonly summary?: never
}

export type ReadTaskSpec<T> = InspectSpec<T> | (WaitSpec<T> & TaskReports<T>)

/** For `decide`: a task that reads or waits, and whose target later tasks read. */
export type DecideSpec<T> = ReadTaskSpec<T> & Pick<TaskDecision<T>, 'migrate' | 'isProvisional'>

/** For `verify`: a task that proves the result of the run. The proof of a recovery must say what it has examined. */
export type VerifySpec<T> = ReadTaskSpec<T> &
  ({ readonly proves: 'stability' } | ({ readonly proves: 'recovery' } & Required<Pick<TaskProof<T>, 'examined'>>))

/** For `ownStep`: a team's own step. The engine's runner for own steps does it, and no survey shows its result. */
export interface OwnStepSpec extends TaskBasics<null>, Pick<TaskEffect<null>, 'optional'> {
  readonly own: OwnStep
  readonly preview: PreviewSpec<null>
}

/** For `perform`: a change whose result no survey shows. */
export interface PerformSpec<T, Result>
  extends SpecBasics<T>,
    TaskEffect<T>,
    TaskConfirmation<T>,
    Pick<NodeEffect<T>, 'undo'>,
    Omit<TaskReports<T>, 'coverage'> {
  readonly preview: PreviewSpec<T>
  /** Does the work, and returns plain data about it, which is called the receipt. The journal keeps the receipt. */
  readonly act: (world: ActWorld, target: T, signal: AbortSignal) => Promise<Result>
  /** Receives the receipt, if later tasks need to read it. */
  readonly receipt?: Receipt<Result>
  readonly summary: (receipt: Result, target: T) => string
  /** Returns false unless the summary is bad news. */
  readonly warning?: (receipt: Result, target: T) => TaskWarning | false
  readonly coverage?: (receipt: Result) => Coverage
}
