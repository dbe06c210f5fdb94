// How a run ends: what it proved, what was lost compared with the objectives, and whether there is something to resume.
// One exception type, `RunHalt`, carries the outcome of an early end, so that every way out is journalled and mapped
// to an exit code in one place.
import { type ExitName, errorMessage, hasCode, KdrError } from '../errors.ts'
import { claimGoodNews, type Evidence } from '../model/evidence.ts'
import type { Known } from '../model/known.ts'
import { formatDuration, type Millis } from '../units.ts'
import type { RunContext } from './context.ts'
import type { BadOutcome, JournalEntry } from './events.ts'
import type { FailurePrompt, RunResult } from './interaction.ts'
import { isWriteStep, type Step, type StepResolution } from './step.ts'

export class RunHalt extends Error {
  readonly outcome: BadOutcome
  readonly exit: ExitName
  readonly hint: string | null

  constructor(why: string, outcome: BadOutcome, exit: ExitName, hint: string | null = null) {
    super(why)
    this.outcome = outcome
    this.exit = exit
    this.hint = hint
  }
}

/** A step that failed. The operator or a policy decides what to do next. */
export class StepFailure extends Error {
  readonly kind: Extract<JournalEntry, { readonly type: 'step.failed' }>['kind']
  readonly hint: string | null
  /** The exit code of the error behind it, if that has its own: a corrupt archive is more than a failure. */
  readonly exit: ExitName | null
  readonly isSecondFailure: boolean = false

  constructor(kind: StepFailure['kind'], why: string, hint: string | null = null, exit: ExitName | null = null) {
    super(why)
    this.kind = kind
    this.hint = hint
    this.exit = exit
  }
}

/** What the run is not about has failed. No answer of the operator could let the step succeed. */
export class SecondFailure extends StepFailure {
  override readonly isSecondFailure = true

  constructor(why: string) {
    super('blocked', why)
  }
}

export const toResolutionFailure = (
  resolution: Extract<StepResolution<unknown>, { blocked: string } | { unknown: string }>,
): StepFailure => {
  if ('unknown' in resolution) return new StepFailure('unknown', resolution.unknown, resolution.hint)
  return resolution.secondFailure
    ? new SecondFailure(resolution.blocked)
    : new StepFailure('blocked', resolution.blocked, resolution.hint)
}

/** A failure with the hint and the exit code of the error behind it. */
export const wrapStepError = (kind: StepFailure['kind'], why: string, error: unknown): StepFailure =>
  error instanceof KdrError
    ? new StepFailure(kind, why, error.hint, error.exit === 'failed' ? null : error.exit)
    : new StepFailure(kind, why)

const NOTHING_CHANGED_EXITS: ReadonlySet<ExitName> = new Set([
  'usage',
  'declined',
  'approvalMissing',
  'refused',
  'locked',
])

/** How this failure ends a run. `changed`: the run may have changed the target. */
export const toRunHalt = (failure: StepFailure, changed: boolean): RunHalt => {
  const { message, hint } = failure
  if (failure.kind === 'unknown') return new RunHalt(message, 'unknown', 'unknown', hint)
  if (failure.kind === 'blocked' || failure.kind === 'refused')
    return changed ? new RunHalt(message, 'stopped', 'stopped', hint) : new RunHalt(message, 'refused', 'refused', hint)
  // The exit code of a step's error may mean that nothing was changed. After earlier changes this is not true of the
  // run.
  if (changed && failure.exit !== null && NOTHING_CHANGED_EXITS.has(failure.exit))
    return new RunHalt(message, 'stopped', 'stopped', hint)
  return new RunHalt(message, 'failed', failure.exit ?? 'failed', hint)
}

/** The choices after a failed step: never a way around a guard, and no retry while its state is unknown. */
export const listFailureChoices = (step: Step, failure: StepFailure): FailurePrompt['choices'] => {
  if (failure.kind === 'blocked' || failure.kind === 'refused' || failure.kind === 'unknown') return ['look', 'stop']
  // Later steps need this decision, so it cannot be skipped.
  if (step.onDecided !== undefined) return ['look', 'stop']
  return isWriteStep(step) ? ['retry', 'look', 'skip', 'stop'] : ['look', 'skip', 'stop']
}

export const buildOperatorHalt = (context: RunContext, failure: StepFailure): RunHalt =>
  context.changed
    ? new RunHalt(`stopped by the operator: ${failure.message}`, 'stopped', 'stopped', failure.hint)
    : toRunHalt(failure, false)

/** An interrupt ends the run between effects. Only steps with an `undo` are undone. */
export const throwIfInterrupted = (context: RunContext): void => {
  if (context.deps.interrupt.signal.aborted) throw buildInterruptHalt(context)
}

const buildInterruptHalt = (context: RunContext): RunHalt => {
  const { reason } = context.deps.interrupt.signal
  // Another kdr has the cluster, and checks what this one has begun.
  if (reason instanceof KdrError && reason.code === 'lock-lost')
    return context.hasActed
      ? new RunHalt(reason.message, 'stopped', 'stopped', reason.hint)
      : new RunHalt(reason.message, 'refused', 'locked', reason.hint)
  const cause = context.deps.interrupt.cause() ?? 'SIGINT'
  const before = cause === 'SIGTERM' ? 'terminated' : 'interrupted'
  return new RunHalt(
    `stopped by ${cause}${context.changed ? ' part-way' : ' before anything changed'}`,
    'stopped',
    context.changed ? 'stopped' : before,
  )
}

/** Errors that end the run in any case pass through. */
export const toStepFailure = (error: unknown, hasOpenIntent: boolean): StepFailure => {
  if (error instanceof StepFailure) return error
  if (isFatalRunError(error)) throw error
  return wrapStepError(hasOpenIntent ? 'unknown' : 'failed', errorMessage(error), error)
}

/** Without a token or ticket, no broker can be read. Most steps only say what they could not read. */
export const withLoginFailure = (failure: StepFailure, login: KdrError | null = null): StepFailure => {
  const { kind, message, hint, exit } = failure
  if (login === null || kind === 'blocked' || kind === 'refused') return failure
  const why = message.includes(login.message) ? message : `${message}; kdr cannot log in: ${login.message}`
  return new StepFailure(kind, why, login.hint ?? hint, exit)
}

export const isFatalRunError = (error: unknown): boolean =>
  error instanceof RunHalt || hasCode(error, 'approval-missing', 'journal-failed', 'lock-lost')

export type RunEnd = Pick<RunResult, 'outcome' | 'exit' | 'why' | 'hint'>

interface MeasuredRunEnd extends RunEnd, Pick<RunResult, 'rtoSeconds' | 'rpoRecords' | 'rpoSeconds' | 'lossAccepted'> {
  /** What the outcome `recovered` rests on; null for any other. */
  readonly examined: Evidence | null
}

export const runToEnd = async (context: RunContext, body: () => Promise<void>): Promise<MeasuredRunEnd> => {
  const end = await body().then(
    () => judgeCompletedRun(context),
    (error: unknown) =>
      judgeFailedRun(
        context,
        context.deps.interrupt.signal.aborted && !(error instanceof RunHalt) ? buildInterruptHalt(context) : error,
      ),
  )
  // An earlier proof covers only a part: a run that ends before the last proof has no RTO.
  const isTimed = context.clockStopped || end.outcome === 'recovered'
  const rtoSeconds =
    context.recoveredAt === null || !isTimed ? null : (context.recoveredAt - context.past.startedAt) / 1000
  const provenValue = <T>(loss: Known<T> | null): T | null =>
    loss?.known === true && context.unprovenReason === null ? loss.value : null
  const window = provenValue(context.lostWindow)
  const exit =
    end.outcome === 'recovered' && (missesRto(context, rtoSeconds) || missesRpo(context)) ? 'breached' : end.exit
  return {
    ...end,
    exit,
    examined: end.outcome === 'recovered' ? context.examined : null,
    rtoSeconds,
    rpoRecords: provenValue(context.lost),
    rpoSeconds: window === null ? null : window / 1000,
    lossAccepted: [...context.lossAccepted],
  }
}

const missesRto = ({ deps: { scenario } }: RunContext, rtoSeconds: number | null): boolean =>
  rtoSeconds !== null && rtoSeconds * 1000 > scenario.objectives.rto

/**
 * The lost period, if the objective is a period and a step reported it: records written after a backup cannot be
 * counted.
 */
const getLossWindow = ({
  deps: { scenario },
  lostWindow,
}: RunContext): { readonly lost: Known<Millis>; readonly target: Millis } | null => {
  const { rpoWindow } = scenario.objectives
  return rpoWindow === undefined || lostWindow === null ? null : { lost: lostWindow, target: rpoWindow }
}

/** A loss within the objective counts as met only if the operator accepted it at a gate. */
const missesRpo = (context: RunContext): boolean => {
  const { deps, lost, lossAccepted } = context
  const window = getLossWindow(context)
  if (window?.lost.known === true && window.lost.value > 0)
    return window.lost.value > window.target || lossAccepted.size === 0
  return lost?.known === true && lost.value > deps.scenario.objectives.rpoRecords
}

/** Why kdr cannot tell whether records were lost; null: it can. */
const explainUnknownLoss = (context: RunContext): string | null => {
  const { unprovenReason, lost } = context
  const loss = getLossWindow(context)?.lost ?? lost
  return unprovenReason ?? (loss?.known === false ? loss.why : null)
}

/** The lost period, for the final sentence of the run. */
const describeLossWindow = (context: RunContext): string => {
  const window = getLossWindow(context)
  if (window?.lost.known !== true || window.lost.value === 0) return ''
  const acceptance = context.lossAccepted.size === 0 ? '; no one accepted this loss' : ', as accepted'
  return `; the records of ${formatDuration(window.lost.value)} are lost${acceptance}`
}

/** Every step has run or had nothing to do. */
const judgeCompletedRun = (context: RunContext): RunEnd => {
  const { skipped, recoveredAt, examined, declinedSteps } = context
  const unverified = (why: string, exit: ExitName = 'failed'): RunEnd => ({
    outcome: 'unverified',
    exit,
    why,
    hint: null,
  })
  if (skipped.size > 0)
    return unverified(
      `the recovery is not verified: skipped ${[...skipped].map(([key, reason]) => `${key} (${reason})`).join('; ')}`,
    )
  if (recoveredAt === null) return unverified('no step proved the recovery')
  if (examined === null) return unverified('the verification found nothing to examine')
  // The cluster works, and another check could not tell more. An objective that is not shown to be met counts as
  // missed, and there is nothing to resume.
  const unknownLoss = explainUnknownLoss(context)
  if (unknownLoss !== null) return unverified(`kdr cannot tell whether records were lost: ${unknownLoss}`, 'breached')
  const verified = `recovered and verified${describeLossWindow(context)}`
  const outcome = claimGoodNews('recovered', examined)
  if (declinedSteps.length === 0) return { outcome, exit: 'ok', why: verified, hint: null }
  const later = declinedSteps.flatMap(({ commands }) => commands.slice(0, 1))
  const why = `${verified}; left out: ${declinedSteps.map(({ sentence }) => sentence).join('; ')}`
  return { outcome, exit: 'ok', why, hint: later.length === 0 ? null : `to do it later: ${later.join('; ')}` }
}

const judgeFailedRun = (context: RunContext, error: unknown): RunEnd => {
  if (error instanceof RunHalt)
    return { outcome: error.outcome, exit: error.exit, why: error.message, hint: error.hint }
  if (!(error instanceof KdrError)) throw error
  const { message: why, hint = null } = error
  if (error.code === 'approval-missing')
    return context.changed
      ? { outcome: 'stopped', exit: 'stopped', why, hint }
      : { outcome: 'refused', exit: 'approvalMissing', why, hint }
  if (error.code === 'journal-failed' || error.code === 'lock-lost') {
    if (context.open.size > 0) return { outcome: 'unknown', exit: 'unknown', why, hint }
    return context.changed
      ? { outcome: 'stopped', exit: 'stopped', why, hint }
      : { outcome: 'failed', exit: 'failed', why, hint }
  }
  return { outcome: 'failed', exit: error.exit, why, hint }
}
