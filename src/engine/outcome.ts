// Defines how a task fails, and how such a failure ends a run. One exception type, `RunHalt`, carries the outcome of an
// early end, so that every way out is journalled and mapped to an exit code in one place. A hint is the advice on what
// the operator should do next.
import { type ExitName, errorHint, errorText, hasCode, KdrError } from '../errors.ts'
import { type Message, spellCommands } from '../model/advice.ts'
import type { CommandSelection } from '../model/kdr-command.ts'
import { buildVerdict, type RunVerdict, SIGNAL_EXITS } from '../model/verdict.ts'
import type { RunContext } from './context.ts'
import type { BadOutcome, JournalEntry } from './events.ts'
import type { FailurePrompt } from './interaction.ts'
import { isWriteTask, type Task, type TaskResolution } from './task.ts'

/** Thrown to end a run early, with its outcome, exit code and hint. */
export class RunHalt extends Error {
  readonly outcome: BadOutcome
  readonly exit: ExitName
  readonly hint: Message | null
  readonly verdict: RunVerdict

  constructor(
    why: string,
    outcome: BadOutcome,
    exit: ExitName,
    hint: Message | null = null,
    verdict: Partial<RunVerdict> = {},
  ) {
    super(why)
    this.outcome = outcome
    this.exit = exit
    this.hint = hint
    this.verdict = buildVerdict({ detail: why, ...verdict })
  }
}

/** A task that failed. The operator or a policy decides what to do next. */
export class TaskFailure extends Error {
  readonly kind: Extract<JournalEntry, { readonly type: 'step.failed' }>['kind']
  readonly hint: Message | null
  /** The exit code of the underlying error if it has a specific one, as a corrupt archive does. Otherwise null. */
  readonly exit: ExitName | null
  readonly isSecondFailure: boolean = false
  readonly repair: Message | null = null
  /** For a guard's refusal that can be forced: the flag, and what it would risk. */
  readonly forceOffer: string | null = null

  constructor(kind: TaskFailure['kind'], why: string, hint: Message | null = null, exit: ExitName | null = null) {
    super(why)
    this.kind = kind
    this.hint = hint
    this.exit = exit
  }
}

/**
 * Thrown when something else has failed than what this run recovers. The operator is not asked, as no retry can help.
 */
export class SecondFailure extends TaskFailure {
  override readonly isSecondFailure = true

  constructor(why: string) {
    super('blocked', why)
  }
}

/**
 * Thrown when a person has to repair something. kdr advises `repair` only if the diagnosis names no command that does
 * it.
 */
export class RepairNeeded extends TaskFailure {
  override readonly repair: Message

  constructor(why: string, repair: Message) {
    super('failed', why)
    this.repair = repair
  }
}

/** The failure of a run whose first task has found nothing broken. */
class NothingToRecover extends TaskFailure {}

/** Converts the answer `blocked` or `unknown` of a task's `resolve` into a failure. */
export const toResolutionFailure = (
  resolution: Extract<TaskResolution<unknown>, { blocked: Message } | { unknown: Message }>,
  selection: CommandSelection | undefined,
): TaskFailure => {
  const why = spellCommands('unknown' in resolution ? resolution.unknown : resolution.blocked, selection)
  if ('unknown' in resolution) return new TaskFailure('unknown', why, resolution.hint)
  if (resolution.nothingToRecover) return new NothingToRecover('blocked', why, resolution.hint)
  return resolution.secondFailure ? new SecondFailure(why) : new TaskFailure('blocked', why, resolution.hint)
}

/** Builds a failure that keeps the hint and the exit code of the error behind it. */
export const wrapTaskError = (kind: TaskFailure['kind'], why: string, error: unknown): TaskFailure =>
  new TaskFailure(kind, why, errorHint(error), error instanceof KdrError && error.exit !== 'failed' ? error.exit : null)

/** The exit codes which promise that kdr has changed nothing. */
export const NOTHING_CHANGED_EXITS: ReadonlySet<ExitName> = new Set([
  'usage',
  'declined',
  'approvalMissing',
  'refused',
  'locked',
  ...Object.values(SIGNAL_EXITS),
])

/** Converts a task's failure into the ending of the run. `changed` says whether the cluster may have been changed. */
export const toRunHalt = (failure: TaskFailure, changed: boolean): RunHalt => {
  const { message, hint } = failure
  if (failure.kind === 'unknown') return new RunHalt(message, 'unknown', 'unknown', hint)
  if (failure instanceof NothingToRecover && !changed)
    return new RunHalt(message, 'refused', 'refused', hint, { cause: 'nothing-to-recover' })
  if (failure.kind === 'blocked' || failure.kind === 'refused')
    return changed ? new RunHalt(message, 'stopped', 'stopped', hint) : new RunHalt(message, 'refused', 'refused', hint)
  // The exit code of a task's error may mean that nothing was changed. After earlier changes this is not true of the
  // run.
  if (changed && failure.exit !== null && NOTHING_CHANGED_EXITS.has(failure.exit))
    return new RunHalt(message, 'stopped', 'stopped', hint)
  return new RunHalt(message, 'failed', failure.exit ?? 'failed', hint)
}

/** The errors of the operator's input and of a backup. No change of the cluster ends them. */
const INPUT_EXITS: ReadonlySet<ExitName | null> = new Set(['usage', 'corrupt', 'wrongKey', 'noSuchStore'])

export const isFinalRefusal = ({ kind, exit }: TaskFailure): boolean => kind === 'blocked' || INPUT_EXITS.has(exit)

/**
 * Lists the operator's choices after a failed task. `look` checks the cluster again, and `retry` repeats the action. No
 * choice bypasses a safety check, and there is no retry while the state is unknown.
 */
export const listFailureChoices = (step: Task, failure: TaskFailure): FailurePrompt['choices'] => {
  if (failure.kind === 'blocked' || failure.kind === 'refused' || failure.kind === 'unknown') return ['look', 'stop']
  // Later tasks read the result of this task, so it cannot be skipped.
  if (step.onDecided !== undefined) return ['look', 'stop']
  return isWriteTask(step) ? ['retry', 'look', 'skip', 'stop'] : ['look', 'skip', 'stop']
}

/** Builds the ending of a run that the operator has stopped after a failed task. */
export const buildOperatorHalt = (context: RunContext, failure: TaskFailure): RunHalt =>
  context.changed
    ? new RunHalt(`stopped by the operator: ${failure.message}`, 'stopped', 'stopped', failure.hint, {
        detail: failure.message,
      })
    : toRunHalt(failure, false)

/** Ends the run after an interrupt. The engine calls this between changes. Only tasks with an `undo` are undone. */
export const throwIfInterrupted = (context: RunContext): void => {
  if (context.deps.interrupt.signal.aborted) throw buildInterruptHalt(context)
}

export const buildInterruptHalt = (context: RunContext): RunHalt => {
  const { reason } = context.deps.interrupt.signal
  // Another kdr has taken over the cluster, and will check what this one has begun.
  if (reason instanceof KdrError && reason.code === 'lock-lost')
    return context.hasActed
      ? new RunHalt(reason.message, 'stopped', 'stopped', reason.hint)
      : new RunHalt(reason.message, 'refused', 'locked', reason.hint)
  const cause = context.deps.interrupt.cause() ?? 'SIGINT'
  return new RunHalt(
    `stopped by ${cause}${context.changed ? ' part-way' : ' before anything changed'}`,
    'stopped',
    context.changed ? 'stopped' : SIGNAL_EXITS[cause],
    null,
    { cause, detail: null },
  )
}

/**
 * Converts any error of a task into a `TaskFailure`. Rethrows the errors that end the run in any case. With
 * `hasOpenIntent`, the task has begun a change, so the result is unknown.
 */
export const toTaskFailure = (error: unknown, hasOpenIntent: boolean, selection?: CommandSelection): TaskFailure => {
  if (error instanceof TaskFailure) return error
  if (isFatalRunError(error)) throw error
  return wrapTaskError(hasOpenIntent ? 'unknown' : 'failed', spellCommands(errorText(error), selection), error)
}

/**
 * Adds a failed login to the message of a failure. Without a token or ticket kdr can read no broker, but most tasks say
 * only what they could not read.
 */
export const withLoginFailure = (failure: TaskFailure, login: KdrError | null = null): TaskFailure => {
  const { kind, message, hint, exit } = failure
  if (login === null || kind === 'blocked' || kind === 'refused') return failure
  const why = message.includes(login.message) ? message : `${message}; kdr cannot log in: ${login.message}`
  return new TaskFailure(kind, why, login.hint ?? hint, exit)
}

/** Tells whether an error ends the run at once, without offering the operator a retry. */
export const isFatalRunError = (error: unknown): boolean =>
  error instanceof RunHalt || hasCode(error, 'approval-missing', 'journal-failed', 'lock-lost')
