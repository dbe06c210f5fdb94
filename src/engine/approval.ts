// Turns a target into a permission: guards, preview, gate, then all of it again with fresh facts. An approval is valid only for the facts
// that it was given for.

import type { Survey } from '../model/survey.ts'
import { type Millis, seconds } from '../units.ts'
import { sameTarget } from './codec.ts'
import type { Context } from './context.ts'
import type { Gate } from './events.ts'
import { effectOf, gateFor } from './gate.ts'
import { type Guarding, refusalHint, refusalWords, runGuards } from './guarding.ts'
import { Halt, Trouble } from './halt.ts'
import { lossesOf } from './loss.ts'
import { type Act, isDestructive, type Preview, type Refusal, type Step } from './step.ts'

/** How often a target may change between approval and act. After that the run stops asking. */
const MAX_CHANGES = 3

export interface Approved {
  readonly target: unknown
  readonly preview: Preview
  readonly effect: Act<unknown>['effect']
}

/** `resolveAgain` resolves the target again; undefined: there is nothing left to do. Throws Trouble for a refusal, Halt for a No. */
export const approve = async (
  context: Context,
  step: Act<unknown> & Step,
  key: string,
  first: unknown,
  resolveAgain: () => Promise<{ readonly value: unknown } | undefined>,
): Promise<Approved | undefined> => {
  let target = first
  for (let round = 0; round < MAX_CHANGES; round += 1) {
    const forced = await guard(context, step, key, target)
    const preview = step.preview(target, context.deps.ports.platform.commands)
    const effect = effectOf(step, target, forced) as Approved['effect']
    context.journal.show({ type: 'step.preview', step: step.id, key, preview, effect, projected: false })
    const gate = gateFor({ step, target, preview, forced, cluster: context.cluster })
    // There was no question, so no time has passed: the guards used a current survey.
    if (gate === null) return { target, preview, effect }
    if (!(await pass(context, step, key, gate))) return leaveOut(context, step, key, preview)
    const fresh = await resolveAgain()
    if (fresh === undefined) return undefined
    if (sameTarget(fresh.value, target)) {
      const again = await guard(context, step, key, target)
      // The operator typed an answer to this exact statement. Other losses need another gate.
      if (sameTarget(gateFor({ step, target, preview, forced: again, cluster: context.cluster }), gate)) return { target, preview, effect }
    }
    context.journal.record({ type: 'note', text: `${step.title}: the facts changed during the approval; checking again` })
    target = fresh.value
  }
  throw new Trouble('unknown', `${step.title}: the target changed ${MAX_CHANGES} times during the approval`)
}

/** How long a guard may lack information. This is longer than a controller failover, including ZooKeeper's session time-out (18 s). */
export const SIGHT: Millis = seconds(30)

/** Runs the guards on fresh surveys while one of them only lacks information. Returns the forced refusals. */
const guard = async (context: Context, step: Act<unknown>, key: string, target: unknown): Promise<readonly Refusal[]> => {
  const { clock } = context.deps.ports
  const end = clock.monotonic() + SIGHT
  // Without guards, only the identity of the target matters. A quick survey keeps the last one while the platform is silent: that is
  // not enough to destroy anything.
  const quick = step.guards.length === 0 && !isDestructive(effectOf(step, target, []))
  for (let looks = 0; ; looks += 1) {
    const now = await context.world.survey(quick ? [] : undefined)
    const unseen = pinned(context, now)
    const guarding = runGuards(step, now, target, context.deps.force)
    // A refusal for missing information may disappear with the next survey, and then needs no force.
    const blind = guarding.refused?.blind === true || guarding.forced.some((each) => each.blind === true)
    if (unseen === null && !blind) return told(context, step, key, guarding)
    if (clock.monotonic() >= end) {
      if (unseen !== null) throw unseen
      return told(context, step, key, guarding)
    }
    const why = unseen?.message ?? (guarding.refused === null ? 'the forced guards lack information' : refusalWords(guarding.refused))
    if (looks === 0) context.journal.record({ type: 'note', text: `${step.title}: ${why}; trying again for up to ${SIGHT / 1000} s` })
    await clock.sleep(context.deps.pace.poll, context.deps.interrupt.signal)
  }
}

/** The plan is for one target. Another kubectl context or a recreated namespace is another target. Returns a Trouble if the target could not be read. */
const pinned = ({ past }: Context, { target }: Survey): Trouble | null => {
  if (target.identity === past.identity) return null
  if (target.identity === '') return new Trouble('unknown', `kdr cannot tell whether this is still the target of the run, ${past.identity}`)
  throw new Trouble(
    'refused',
    `this run belongs to ${past.identity}, but the target is now ${target.identity}`,
    'switch back to the old target, or start a new run for the new one',
  )
}

const told = (context: Context, step: Act<unknown>, key: string, { refused, forced }: Guarding): readonly Refusal[] => {
  for (const { guard: name, because, protects } of refused === null ? forced : [...forced, refused]) {
    context.journal.record({ type: 'guard.refused', step: step.id, key, guard: name, because, protects, forced: name !== refused?.guard })
  }
  if (refused !== null) throw new Trouble('refused', refusalWords(refused), refusalHint(refused))
  return forced
}

/** The end of the run names what was left out, and how to do it later. */
const leaveOut = (context: Context, step: Step, key: string, preview: Preview): undefined => {
  context.journal.record({ type: 'step.nothing', step: step.id, key, why: 'declined and left out: the recovery does not need it' })
  context.leftOut.push(preview)
}

/** False: declined, and the run can continue without this step. */
const pass = async (context: Context, step: Act<unknown> & Step, key: string, gate: Gate): Promise<boolean> => {
  const { journal, deps } = context
  context.gates.push(gate)
  journal.record({ type: 'gate.asked', step: step.id, key, gate })
  const { approved, by, answer } = await deps.approver.ask(gate, deps.interrupt.signal)
  journal.record({ type: 'gate.answered', step: step.id, key, approved, by, answer })
  deps.interrupt.signal.throwIfAborted()
  if (approved) {
    for (const name of lossesOf(gate)) context.lossAccepted.add(name)
    return true
  }
  if (step.optional === true) return false
  if (context.changed) throw new Halt(`declined: ${step.title}; earlier steps have changed the cluster`, 'stopped', 'stopped')
  throw new Halt(`declined: ${step.title}`, 'declined', 'declined')
}
