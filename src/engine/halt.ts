// How a run ends before its last step. A single exception type has the outcome, so that every way out is journalled and mapped to an exit
// code in one place.
import { type Exit, KdrError, wordsOf } from '../errors.ts'
import type { Context } from './context.ts'
import type { BadOutcome } from './events.ts'
import type { Failure } from './interaction.ts'
import { isAct, type Step } from './step.ts'

export class Halt extends Error {
  readonly outcome: BadOutcome
  readonly exit: Exit
  readonly hint: string | null

  constructor(why: string, outcome: BadOutcome, exit: Exit, hint: string | null = null) {
    super(why)
    this.outcome = outcome
    this.exit = exit
    this.hint = hint
  }
}

/** A step that failed. The operator or a policy decides what to do next. */
export class Trouble extends Error {
  readonly kind: 'blocked' | 'refused' | 'unknown' | 'failed' | 'deadline'
  readonly hint: string | null
  /** The exit code of the error behind it, if that has its own: a corrupt archive is more than a failure. */
  readonly exit: Exit | null

  constructor(kind: Trouble['kind'], why: string, hint: string | null = null, exit: Exit | null = null) {
    super(why)
    this.kind = kind
    this.hint = hint
    this.exit = exit
  }
}

const UNTOUCHED: ReadonlySet<Exit> = new Set(['usage', 'declined', 'approvalMissing', 'refused', 'locked'])

/** How this trouble ends a run. `changed`: the run may have changed the target. */
export const haltFor = (trouble: Trouble, changed: boolean): Halt => {
  const { message, hint } = trouble
  if (trouble.kind === 'unknown') return new Halt(message, 'unknown', 'unknown', hint)
  if (trouble.kind === 'blocked' || trouble.kind === 'refused') {
    if (changed)
      return new Halt(message, 'stopped', 'stopped', hint ?? 'the cluster has changed since the run began: run kdr diagnose, repair what it shows, then resume')
    return new Halt(message, 'refused', 'refused', hint)
  }
  // The exit code of a step's error may mean that nothing was changed. After earlier changes this is not true of the run.
  if (changed && trouble.exit !== null && UNTOUCHED.has(trouble.exit)) return new Halt(message, 'stopped', 'stopped', hint)
  return new Halt(message, 'failed', trouble.exit ?? 'failed', hint)
}

/** The choices after a failed step: never a way around a guard, and no retry while its state is unknown. */
export const failureChoices = (step: Step, trouble: Trouble): Failure['choices'] => {
  if (trouble.kind === 'blocked' || trouble.kind === 'refused' || trouble.kind === 'unknown') return ['look', 'stop']
  // Later steps need this decision, so it cannot be skipped.
  if (step.decided !== undefined) return ['look', 'stop']
  return isAct(step) ? ['retry', 'look', 'skip', 'stop'] : ['look', 'skip', 'stop']
}

export const stoppedBy = (context: Context, trouble: Trouble): Halt =>
  context.changed ? new Halt(`stopped by the operator: ${trouble.message}`, 'stopped', 'stopped', trouble.hint) : haltFor(trouble, false)

/** An interrupt ends the run between effects. Nothing is undone. */
export const throwIfInterrupted = (context: Context): void => {
  if (context.deps.interrupt.signal.aborted) throw interruptedHalt(context)
}

export const interruptedHalt = (context: Context): Halt => {
  const cause = context.deps.interrupt.cause() ?? 'SIGINT'
  const before = cause === 'SIGTERM' ? 'terminated' : 'interrupted'
  return new Halt(`stopped by ${cause}${context.changed ? ' part-way' : ' before anything changed'}`, 'stopped', context.changed ? 'stopped' : before)
}

/** Errors that end the run in any case pass through. */
export const asTrouble = (thrown: unknown, open: boolean): Trouble => {
  if (thrown instanceof Trouble) return thrown
  if (endsRun(thrown)) throw thrown
  return new Trouble(open ? 'unknown' : 'failed', wordsOf(thrown), hintOf(thrown), exitOf(thrown))
}

const ENDING: ReadonlySet<unknown> = new Set(['approval-missing', 'journal-failed', 'lock-lost'])

export const endsRun = (thrown: unknown): boolean => thrown instanceof Halt || (thrown instanceof KdrError && ENDING.has(thrown.code))

export const exitOf = (thrown: unknown): Exit | null => (thrown instanceof KdrError && thrown.exit !== 'failed' ? thrown.exit : null)

export const hintOf = (thrown: unknown): string | null => (thrown instanceof KdrError ? (thrown.hint ?? null) : null)
