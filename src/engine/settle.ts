// Waits until a step has worked, and writes its result into the journal.
import { type Aspect, QUICKER, type Survey } from '../model/survey.ts'
import type { Millis } from '../units.ts'
import { judgeProof, passOn } from './changed-steps.ts'
import { encode } from './codec.ts'
import type { Context } from './context.ts'
import { Trouble } from './halt.ts'
import { deadlineOf } from './slack.ts'
import { isAct, type Progress, type Step } from './step.ts'
import { showProgress } from './telling.ts'
import { waitUntil } from './wait.ts'

/** Reads only what the step waits for; null if that is everything. */
const glanceOf = ({ survey }: Context['world'], { aspects, awaitsIsr }: Step): (() => Promise<Survey>) | null => {
  const slow = aspects.includes('partitions') && awaitsIsr !== true
  if (slow || !aspects.some((aspect) => QUICKER[aspect] !== undefined)) return null
  const wanted = aspects.filter((aspect) => !DETAILS.has(aspect)).map((aspect) => QUICKER[aspect] ?? aspect)
  return () => survey(wanted)
}

/** They explain why a broker is not back yet. */
const DETAILS: ReadonlySet<Aspect> = new Set(['log-dirs', 'lagging'])

/** `since`: the time of a look's resolution or of an act's intent. */
export const settle = async (context: Context, step: Step, key: string, target: unknown, since: Millis): Promise<void> => {
  const { journal, deps, world } = context
  const { clock } = deps.ports
  const deadline = Math.max(deadlineOf(context, step), step.takes?.(target) ?? 0)
  const show = (progress: Progress, elapsed: Millis, remaining: Millis | null, limit: Millis) =>
    showProgress((entry) => journal.show(entry), step, key, progress, elapsed, remaining, limit)
  const result = await waitUntil({
    clock,
    deadline,
    ...deps.pace,
    show,
    signal: deps.interrupt.signal,
    look: () => world.survey(step.aspects),
    glance: glanceOf(world, step),
    done: (now) => step.done(now, target),
  })
  if (result.result !== 'done') throw new Trouble(result.result, `${step.title}: ${result.why}`)
  const loss = step.loss?.(result.survey, target)
  if (loss !== undefined) context.lost = loss
  const window = step.lossWindow?.(result.survey, target)
  if (window !== undefined) context.lostWindow = window
  passOn(context, step, key, target)
  context.skipped.delete(key)
  const seconds = (clock.monotonic() - since) / 1000
  journal.record({
    type: 'step.settled',
    step: step.id,
    key,
    title: step.title,
    effect: step.effect,
    // Only what a resume reads is stored: the targets of acts, and decisions.
    target: isAct(step) || step.decided !== undefined ? encode(target) : null,
    detail: result.detail,
    seconds,
    proves: step.proves ?? null,
    ...(window === undefined ? {} : { lossSeconds: window.known ? window.value / 1000 : null }),
  })
  context.open.delete(key)
  if (step.proves !== 'recovery') return
  context.recoveredAt = context.proved.get(step.id) ?? clock.now()
  context.examined = step.examined?.(result.survey, target) ?? null
  context.proved.delete(step.id)
  context.clockStopped = context.lastProof === null || step.id === context.lastProof
  judgeProof(context)
}
