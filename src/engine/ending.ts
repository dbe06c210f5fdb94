// How a run ended: what it proved, what was lost compared with the objectives, and whether there is something to resume.
import { type Exit, KdrError } from '../errors.ts'
import { claim, type Evidence } from '../model/evidence.ts'
import type { Known } from '../model/known.ts'
import { formatDuration, type Millis } from '../units.ts'
import type { Context } from './context.ts'
import type { Outcome } from './events.ts'
import { Halt, interruptedHalt } from './halt.ts'

interface End {
  readonly outcome: Outcome
  readonly exit: Exit
  readonly why: string
  readonly hint: string | null
}

interface Ending extends End {
  /** What the outcome `recovered` rests on; null for any other. */
  readonly examined: Evidence | null
  readonly rtoSeconds: number | null
  readonly rpoRecords: number | null
  readonly rpoSeconds: number | null
  readonly lossAccepted: readonly string[]
}

export const endingOf = async (context: Context, body: () => Promise<void>): Promise<Ending> => {
  const end = await body().then(
    () => proved(context),
    (thrown: unknown) => endingOfThrown(context, context.deps.interrupt.signal.aborted && !(thrown instanceof Halt) ? interruptedHalt(context) : thrown),
  )
  // An earlier proof covers only a part: a run that ends before the last proof has no RTO.
  const isTimed = context.clockStopped || end.outcome === 'recovered'
  const rtoSeconds = context.recoveredAt === null || !isTimed ? null : (context.recoveredAt - context.past.startedAt) / 1000
  const told = <T>(loss: Known<T> | null): T | null => (loss?.known === true && context.unproven === null ? loss.value : null)
  const window = told(context.lostWindow)
  const exit = end.outcome === 'recovered' && (isLate(context, rtoSeconds) || losesTooMuch(context)) ? 'breached' : end.exit
  return {
    ...end,
    exit,
    examined: end.outcome === 'recovered' ? context.examined : null,
    rtoSeconds,
    rpoRecords: told(context.lost),
    rpoSeconds: window === null ? null : window / 1000,
    lossAccepted: [...context.lossAccepted],
  }
}

const isLate = ({ deps: { scenario } }: Context, rtoSeconds: number | null): boolean => rtoSeconds !== null && rtoSeconds * 1000 > scenario.objectives.rto

/** The lost period, if the objective is a period and a step reported it: records written after a backup cannot be counted. */
const windowOf = ({ deps: { scenario }, lostWindow }: Context): { readonly lost: Known<Millis>; readonly target: Millis } | null => {
  const { rpoWindow } = scenario.objectives
  return rpoWindow === undefined || lostWindow === null ? null : { lost: lostWindow, target: rpoWindow }
}

/** A loss within the objective counts as met only if the operator accepted it at a gate. */
const losesTooMuch = (context: Context): boolean => {
  const { deps, lost, lossAccepted } = context
  const window = windowOf(context)
  if (window?.lost.known === true && window.lost.value > 0) return window.lost.value > window.target || lossAccepted.size === 0
  return lost?.known === true && lost.value > deps.scenario.objectives.rpoRecords
}

/** Why kdr cannot tell whether records were lost; null: it can. */
const unseenLoss = (context: Context): string | null => {
  const { unproven, lost } = context
  const told = windowOf(context)?.lost ?? lost
  return unproven ?? (told?.known === false ? told.why : null)
}

/** The lost period, for the final sentence of the run. */
const lossWords = (context: Context): string => {
  const window = windowOf(context)
  if (window?.lost.known !== true || window.lost.value === 0) return ''
  return `; the records of ${formatDuration(window.lost.value)} are lost${context.lossAccepted.size === 0 ? '; no one accepted this loss' : ', as accepted'}`
}

/** Every step has run or had nothing to do. */
const proved = (context: Context): End => {
  const { skipped, recoveredAt, examined, leftOut } = context
  if (skipped.size > 0) {
    const words = [...skipped].map(([key, reason]) => `${key} (${reason})`).join('; ')
    return { outcome: 'unverified', exit: 'failed', why: `the recovery is not verified: skipped ${words}`, hint: null }
  }
  if (recoveredAt === null) return { outcome: 'unverified', exit: 'failed', why: 'no step proved the recovery', hint: null }
  if (examined === null) return { outcome: 'unverified', exit: 'failed', why: 'the verification found nothing to examine', hint: null }
  // The cluster works, and another check could not tell more. An objective that is not shown to be met counts as missed, and there is nothing to resume.
  const unseen = unseenLoss(context)
  if (unseen !== null) return { outcome: 'unverified', exit: 'breached', why: `kdr cannot tell whether records were lost: ${unseen}`, hint: null }
  const verified = `recovered and verified${lossWords(context)}`
  const outcome = claim('recovered', examined)
  if (leftOut.length === 0) return { outcome, exit: 'ok', why: verified, hint: null }
  const later = leftOut.flatMap(({ commands }) => commands.slice(0, 1))
  const why = `${verified}; left out: ${leftOut.map(({ sentence }) => sentence).join('; ')}`
  return { outcome, exit: 'ok', why, hint: later.length === 0 ? null : `to do it later: ${later.join('; ')}` }
}

const endingOfThrown = (context: Context, thrown: unknown): End => {
  if (thrown instanceof Halt) return { outcome: thrown.outcome, exit: thrown.exit, why: thrown.message, hint: thrown.hint }
  if (!(thrown instanceof KdrError)) throw thrown
  const { message: why, hint = null } = thrown
  if (thrown.code === 'approval-missing')
    return context.changed ? { outcome: 'stopped', exit: 'stopped', why, hint } : { outcome: 'refused', exit: 'approvalMissing', why, hint }
  if (thrown.code === 'journal-failed' || thrown.code === 'lock-lost') {
    if (context.open.size > 0) return { outcome: 'unknown', exit: 'unknown', why, hint }
    return context.changed ? { outcome: 'stopped', exit: 'stopped', why, hint } : { outcome: 'failed', exit: 'failed', why, hint }
  }
  return { outcome: 'failed', exit: thrown.exit, why, hint }
}
