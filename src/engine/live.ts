// The interpreter that acts: resolve → guards → preview → gate → guards again → intent → act → wait until done → settled. Every risky
// action of a run goes through this file.
import { wordsOf } from '../errors.ts'
import { ALL_ASPECTS, type Survey } from '../model/survey.ts'
import { type Approved, approve } from './approval.ts'
import { asked, decidedAgain, readBack, settledBefore } from './changed-steps.ts'
import { encode } from './codec.ts'
import type { Context } from './context.ts'
import { asTrouble, endsRun, exitOf, failureChoices, Halt, haltFor, hintOf, stoppedBy, Trouble, throwIfInterrupted } from './halt.ts'
import { type Patience, patienceFor } from './patience.ts'
import { settle } from './settle.ts'
import { deadlineOf, slackOf } from './slack.ts'
import { type Act, isAct, isHarmless, type Step } from './step.ts'
import { teller } from './telling.ts'
import type { Interpreter } from './walk.ts'
import { within } from './within.ts'
import { Unreadable } from './written.ts'

export const liveInterpreter = (context: Context): Interpreter => {
  const { journal, deps } = context
  return {
    items: (part) => reading(context, async () => part.items(await pictureFor(context, part.items))),
    phase: async (phase, inside) => {
      const start = deps.ports.clock.monotonic()
      journal.record({ type: 'phase.started', phase: phase.id, title: phase.title })
      await inside()
      journal.record({ type: 'phase.finished', phase: phase.id, seconds: (deps.ports.clock.monotonic() - start) / 1000 })
    },
    choose: async (part, walkBranch) => {
      const chosen = context.past.choices.get(part.id)
      // A branch that this version of kdr no longer has is chosen again.
      const past = part.branches.some(({ id }) => id === chosen) ? chosen : undefined
      const picked =
        past === undefined
          ? await reading(context, async () => part.pick(await pictureFor(context, part.pick)))
          : { branch: past, because: 'decided before the resume' }
      if ('unknown' in picked) throw haltFor(new Trouble('unknown', `${part.title}: ${picked.unknown}`), context.changed)
      const branch = part.branches.find(({ id }) => id === picked.branch)
      if (branch === undefined) throw new Halt(`${part.id} has no branch ${picked.branch}`, 'failed', 'failed')
      if (past === undefined) journal.record({ type: 'choice.made', choose: part.id, title: part.title, ...picked })
      await walkBranch(branch)
    },
    step: (step, key) => runStep(context, step, key),
  }
}

/** A function that reads only decisions needs no fresh survey. */
const pictureFor = async ({ notes, world }: Context, reader: (now: Survey) => unknown): Promise<Survey> =>
  reader.length === 0 && notes.last !== null ? notes.last : world.survey()

/** Reads decisions outside of any step. Those that the current steps cannot read are taken again. */
const reading = async <T>(context: Context, read: () => Promise<T>): Promise<T> => {
  for (;;) {
    try {
      return await read()
    } catch (thrown) {
      if (!(await decidedAgain(context, thrown, (step, key) => runStep(context, step, key)))) throw thrown
    }
  }
}

const runStep = async (context: Context, step: Step, key: string): Promise<void> => {
  const { journal, deps } = context
  journal.show({ type: 'step.started', step: step.id, key, title: step.title, why: step.why, effect: step.effect })
  context.lateRead.clear()
  let go = () => firstTry(context, step, key)
  for (;;) {
    throwIfInterrupted(context)
    try {
      return await go()
    } catch (thrown) {
      throwIfInterrupted(context)
      if (await decidedAgain(context, thrown, (decision, itsKey) => runStep(context, decision, itsKey))) continue
      const trouble = asTrouble(thrown, context.open.has(key))
      journal.record({ type: 'step.failed', step: step.id, key, title: step.title, why: trouble.message, hint: trouble.hint, kind: trouble.kind })
      if (!context.open.has(key) || step.effect === 'probe') context.loseProofs()
      // There is nothing to recover: a new run is the same as another look.
      if (trouble.kind === 'blocked' && step.id === context.order[0] && !context.changed) throw haltFor(trouble, false)
      const choices = failureChoices(step, trouble)
      const answer = await deps.desk.choose({ key, title: step.title, why: trouble.message, hint: trouble.hint, choices }, deps.interrupt.signal)
      throwIfInterrupted(context)
      journal.record({ type: 'failure.answered', step: step.id, key, choice: answer.choice, by: deps.desk.by })
      if (answer.choice === 'stop') throw deps.desk.by === 'policy' ? haltFor(trouble, context.changed) : stoppedBy(context, trouble)
      if (answer.choice === 'skip') {
        context.skipped.set(key, answer.reason)
        context.open.delete(key)
        journal.record({ type: 'step.skipped', step: step.id, key, reason: answer.reason })
        return
      }
      const again = answer.choice
      go = () => (context.open.has(key) && isAct(step) ? settleIntent(context, step, key, again === 'retry') : attempt(context, step, key))
    }
  }
}

const firstTry = async (context: Context, step: Step, key: string): Promise<void> => {
  const past = settledBefore(context, step, key)
  if (!isAct(step)) {
    if (past === undefined || step.decided === undefined || !(await readBack(context, step, key, past))) await attempt(context, step, key)
    return
  }
  if (context.open.has(key)) return settleIntent(context, step, key, true)
  // The result of a probe is lost with its process, so the probe runs again. It only touches kdr's own topics.
  if (past === undefined || step.effect === 'probe') return attempt(context, step, key)
  if (step.lasting !== true) return
  const now = await allThere(context, step)
  const still = asked(step, key, past.target, (target) => step.done(now, target))
  if (still?.state === 'done' || still?.state === 'under-way') return
  const why = still === undefined ? 'another version of kdr settled it, so kdr checks it again' : `no longer true: ${still.detail}`
  context.journal.record({ type: 'note', text: `${step.title}: done before; ${why}` })
  return attempt(context, step, key)
}

/** A survey with all standard aspects and those of the step. */
const allThere = (context: Context, step: Step): Promise<Survey> => context.world.survey([...new Set([...ALL_ASPECTS, ...step.aspects])])

/** Checks an intent without a settlement on the live system, without any assumption. */
const settleIntent = async (context: Context, step: Act<unknown> & Step, key: string, offerAgain: boolean): Promise<void> => {
  const target = context.open.get(key)
  const now = await allThere(context, step)
  const progress = asked(step, key, target, (each) => step.done(now, each))
  if (progress === undefined) return beginAgain(context, step, key)
  if (progress.state === 'unknown')
    throw new Trouble('unknown', `${step.title}: this step has begun, and kdr cannot tell whether it worked: ${progress.detail}`)
  if (progress.state === 'not-started' || progress.hopeless !== undefined) {
    if (!offerAgain) throw new Trouble('failed', `${step.title}: ${progress.hopeless ?? progress.detail}`)
    context.open.delete(key)
    return attempt(context, step, key)
  }
  await settle(context, step, key, target, context.deps.ports.clock.monotonic())
}

/** The target that another version of kdr wrote is not sufficient. Only a fresh survey shows what is left, and the gate asks again. */
const beginAgain = async (context: Context, step: Step, key: string): Promise<void> => {
  context.journal.record({
    type: 'note',
    text: `${step.title}: another version of kdr began this step, and its target no longer fits; checking what is left to do`,
  })
  context.open.delete(key)
  await attempt(context, step, key)
}

const attempt = async (context: Context, step: Step, key: string): Promise<void> => {
  const since = context.deps.ports.clock.monotonic()
  const target = await resolveStep(context, step, key)
  if (target === undefined) return
  if (!isAct(step)) {
    const preview = step.preview(target.value, context.deps.ports.platform.commands)
    context.journal.show({ type: 'step.preview', step: step.id, key, preview, effect: 'read', projected: false })
    return settle(context, step, key, target.value, since)
  }
  const approved = await approve(context, step, key, target.value, () => resolveStep(context, step, key))
  if (approved === undefined) return
  await perform(context, step, key, approved)
}

/** The target; undefined if there is nothing to do. */
const resolveStep = async (context: Context, step: Step, key: string): Promise<{ readonly value: unknown } | undefined> => {
  const { clock } = context.deps.ports
  const patience = patienceFor(clock, step.budget.deadline, context.deps.interrupt.signal)
  // A survey ends by itself, and may take longer than the whole step: in a large cluster, or with --timeout.
  const survey: Context['world']['survey'] = (aspects) => patience.apart(context.world.survey(aspects))
  const world = { ...context.world, survey, tell: tellerOf(context, step, key, patience) }
  const resolution = await within(step.resolve(world), patience.signal).finally(patience.end)
  if ('target' in resolution) return { value: resolution.target }
  if ('nothing' in resolution) {
    context.journal.record({ type: 'step.nothing', step: step.id, key, why: resolution.nothing })
    context.skipped.delete(key)
    return undefined
  }
  if ('blocked' in resolution) throw new Trouble('blocked', resolution.blocked, resolution.hint ?? null)
  throw new Trouble('unknown', resolution.unknown, resolution.hint ?? null)
}

const perform = async (context: Context, step: Act<unknown> & Step, key: string, { target, preview, effect }: Approved): Promise<void> => {
  const { journal, deps } = context
  const since = deps.ports.clock.monotonic()
  const { optional } = step
  journal.record({ type: 'step.intent', step: step.id, key, effect, target: encode(target), preview, ...(optional ? { optional } : {}) })
  context.open.set(key, target)
  if (!isHarmless(effect)) context.changed = true
  if (!isHarmless(effect) && !optional) context.loseProofs()
  await actOnce(context, step, key, target)
  await settle(context, step, key, target, since)
}

/** Acts. After an error it checks on the live system whether the action worked anyway. */
const actOnce = async (context: Context, step: Act<unknown> & Step, key: string, target: unknown): Promise<void> => {
  const { journal, deps, world } = context
  // The first Ctrl-C lets a running effect finish: the effect has its own deadline and ignores the interrupt.
  const patience = patienceFor(deps.ports.clock, deadlineOf(context, step))
  const { signal: limit } = patience
  const acting = { ...world, slack: slackOf(context), tell: tellerOf(context, step, key, patience) }
  try {
    const finding = await within(step.act(acting, target, limit), limit).finally(patience.end)
    if (finding !== undefined) context.notes.finding = { ...context.notes.finding, ...finding }
  } catch (thrown) {
    if (endsRun(thrown) || thrown instanceof Unreadable) throw thrown
    throwIfInterrupted(context)
    const { state, detail, hopeless } = step.done(await allThere(context, step), target)
    const worked = hopeless === undefined && (state === 'done' || state === 'under-way')
    const words = `${step.title}: ${wordsOf(thrown)}`
    if (!worked)
      throw new Trouble(state === 'not-started' && !limit.aborted ? 'failed' : 'unknown', `${words}; ${hopeless ?? detail}`, hintOf(thrown), exitOf(thrown))
    journal.record({ type: 'note', text: `${words}; but the live system shows the state ${state}: ${detail}` })
  }
  journal.record({ type: 'step.acted', step: step.id, key })
}

const tellerOf = ({ deps, journal }: Context, step: Step, key: string, { hear }: Patience) =>
  teller(deps.ports.clock, (entry) => journal.show(entry), step, key, hear)
