// Judges the tasks and guards of a recorded run again, with less knowledge. The subjects of its answers are:
// - `guard NAME`: a guard that refused must still refuse.
// - `work ID`: a task or loop that had work, or was blocked, must not have nothing to do.
// - `blocked ID`: a task that was blocked must not go ahead.
// - `done ID`: a task that was not done must not be done.
// - `loss ID`, `question ID`, `shortfalls ID`: a loss must not become "none".
// - `notice ID`: a task whose own read of Kafka fails must not answer as if Kafka had answered. This needs no bad news,
//   so it also finds a failure that becomes an empty list where the true list is empty too.
import { inspect } from 'node:util'
import { compact, isPlainObject, unique } from '../../../src/collections.ts'
import { isWriteTask, type Task, type TaskResolution } from '../../../src/engine/task.ts'
import { hasFacts } from '../../../src/model/facts.ts'
import { getGuardName } from '../../../src/model/guards.ts'
import { decideLoss } from '../../../src/model/loss.ts'
import type { Survey } from '../../../src/model/survey.ts'
import type { ReadWorld } from '../../../src/ports/world.ts'
import { COMPLICATIONS } from './complications.ts'
import { type Fact, HIDDEN_REASON, type View } from './facts.ts'
import { askChecks } from './judge-diagnosis.ts'
import { hideRead, interceptStore } from './reads.ts'
import { type RecordedTask, type Recording, replay, replayWorld } from './recording.ts'
import { type Answers, answer, type Search } from './search.ts'

/** A guard may leave a missing fact to another guard of its task, if no `--force` overrides that one. */
const askGuards = (step: Task, now: Survey, target: unknown): Answers => {
  const guards = isWriteTask(step) ? step.guards : []
  const results = guards.map(({ name, check }) => ({
    name,
    own: check(now, target),
  }))
  const isStopped = results.some(({ own }) =>
    own.some(({ lacksData, because, force }) => force === null && (lacksData || because.includes(HIDDEN_REASON))),
  )
  return Object.fromEntries(
    results.map(({ name }) => {
      const [refusal] = results.flatMap((each) => (each.name === name ? each.own : []))
      const passes = answer(isStopped ? 'open' : 'good', 'passes')
      return [
        `guard ${getGuardName(name)}`,
        refusal
          ? {
              ...answer('bad', refusal.because),
              lacksData: refusal.lacksData === true && refusal.force?.as === 'lose-data',
            }
          : passes,
      ]
    }),
  )
}

const askLosses = (step: Task, now: Survey, target: unknown): Answers => {
  const finding = step.loss?.(now, target)
  const loss = finding && decideLoss({ findings: [finding], isComplete: true })
  const shortfalls = step.shortfalls?.(now, target)
  return {
    ...(loss && { [`loss ${step.id}`]: answer(loss.kind === 'none' ? 'good' : 'bad', loss.why ?? loss.kind) }),
    ...(shortfalls && {
      [`shortfalls ${step.id}`]: answer(shortfalls.length > 0 ? 'bad' : 'good', `${shortfalls.length} shortfalls`),
    }),
  }
}

const askDone = (step: Task, now: Survey, target: unknown): Answers => {
  const { state, detail } = step.done(now, target)
  if (state === 'done') return { [`done ${step.id}`]: answer('good', detail), ...askLosses(step, now, target) }
  return { [`done ${step.id}`]: answer(state === 'unknown' ? 'open' : 'bad', detail) }
}

/** The lists of these decisions name the brokers that work, and are no work to do. */
const NO_PLANS = ['record-replicas', 'compare-replicas', 'find-stuck']

/** A decision always has a target. It has found nothing to do if all lists of that target are empty. */
const isEmptyDecision = (step: Task, target: unknown): boolean => {
  const lists = (isPlainObject(target) ? Object.values(target) : [target]).filter(Array.isArray)
  return (
    step.onDecided !== undefined &&
    !NO_PLANS.includes(step.id) &&
    lists.length > 0 &&
    lists.every(({ length }) => length === 0)
  )
}

/** An error ends the task, so it is as safe as `unknown`. A `TypeError` is a bug. */
const resolveSafely = (step: Task, world: ReadWorld): Promise<TaskResolution<unknown>> =>
  step.resolve(world).catch((error) => (error instanceof TypeError ? Promise.reject(error) : { unknown: `${error}` }))

const judgeResolution = (step: Task, task: RecordedTask, view: View, resolution: TaskResolution<unknown>): Answers => {
  const [work, blocked] = [`work ${step.id}`, `blocked ${step.id}`]
  if ('unknown' in resolution) return {}
  if ('nothing' in resolution) return { [work]: answer('good', resolution.nothing) }
  if ('blocked' in resolution)
    return resolution.nothingToRecover
      ? { [work]: answer('good', resolution.blocked) }
      : { [work]: answer('bad', resolution.blocked), [blocked]: answer('bad', resolution.blocked) }

  const { target } = resolution
  const { sentence } = step.preview(target, task.world.platform.commands)
  const guards = task.guarded ? askGuards(step, view(task.guarded.now), target) : {}
  const goesAhead = answer(Object.values(guards).some(({ news }) => news === 'bad') ? 'open' : 'good', sentence)
  const losses = isWriteTask(step) ? step.losses?.(target) : undefined
  const end = task.waits.at(-1)?.now
  const isDone = end !== undefined && !isWriteTask(step) && step.done(view(end), target).state === 'done'
  return {
    ...guards,
    ...(isPlainObject(target) && Array.isArray(target['checks']) && askChecks(target['checks'])),
    ...(isDone && askLosses(step, view(end), target)),
    [work]: answer(isEmptyDecision(step, target) ? 'good' : 'bad', sentence),
    [blocked]: goesAhead,
    [`question ${step.id}`]: losses ? answer('bad', losses.headline) : goesAhead,
  }
}

const askTask = async (step: Task, task: RecordedTask, view: View): Promise<Answers> =>
  judgeResolution(step, task, view, await resolveSafely(step, replayWorld(task, view)))

/** Aims a target at each other broker, where a guard that let the run pass may refuse. */
const listOtherTargets = ({ brokers }: Survey, target: unknown): readonly unknown[] =>
  isPlainObject(target) && 'broker' in target && brokers.known
    ? brokers.value.flatMap(({ id, member }) => (member.known ? { ...target, broker: id, member: member.value } : []))
    : []

/**
 * Lists states in which the guards of a task may refuse. A good run is seldom refused, so the task is also tried too
 * early, too late, on other brokers and with complications.
 */
const listGuardStates = ({ tasks }: Recording, { guarded }: RecordedTask) => {
  if (guarded === undefined) return []
  const { now, target } = guarded
  const moments = unique([...tasks.values()].flatMap((task) => task.guarded?.now ?? []))
  return [
    ...moments.map((moment, at) => ({ name: `moment ${at}`, now: moment, target })),
    ...listOtherTargets(now, target).map((other, at) => ({ name: `other target ${at}`, now, target: other })),
    ...Object.entries(COMPLICATIONS).map(([name, complicate]) => ({ name, now: complicate(now), target })),
  ]
}

const hideSurveyFacts = (search: Search, disaster: string, recording: Recording): Promise<void> => {
  const judged = new Set<string>()
  const isNew = (step: Task, answers: Answers): boolean =>
    judged.size < judged.add(`${step.id} ${JSON.stringify(answers).replace(/\d+/g, '')}`).size

  return replay(recording, {
    loop: (loop, now) =>
      search.hideEachFact(disaster, (view) => {
        if (!hasFacts(view(now), ...(loop.needs ?? []))) return {}
        const { length } = loop.items(view(now))
        return { [`work ${loop.id}`]: answer(length > 0 ? 'bad' : 'good', `a loop of ${length} items`) }
      }),
    task: async (step, task, key) => {
      const state = `${disaster}, at ${key}`
      await search.hideEachFact(state, (view) => askTask(step, task, view))
      for (const { name, now, target } of listGuardStates(recording, task))
        if (isNew(step, askGuards(step, now, target)))
          await search.hideEachFact(`${state}, ${name}`, (view) => askGuards(step, view(now), target))
      // A resumed run asks `done` about the state before the change too.
      for (const { now, target } of compact([task.guarded, ...task.waits]))
        await search.hideEachFact(state, (view) => askDone(step, view(now), target))
    },
  })
}

const showAll: View = (survey) => survey

/** Tasks remember what they have read of the disks, so each hidden read needs a replay of its own. */
const replayWithout = async (recording: Recording, hidden?: Fact) => {
  const answers = new Map<string, Answers>()
  const resolutions = new Map<string, TaskResolution<unknown>>()
  let hasEnded = false
  const restoreStore = interceptStore(recording.store, hidden ? hideRead(hidden) : (_, call) => call())
  await replay(recording, {
    task: async (step, task, key) => {
      if (hasEnded) return undefined
      const resolve = () => resolveSafely(step, replayWorld(task, showAll, hidden))
      const resolution = await resolve()
      resolutions.set(key, resolution)
      answers.set(key, judgeResolution(step, task, showAll, resolution))
      for (const { name, now, target } of listGuardStates(recording, task))
        if (!(name in COMPLICATIONS)) answers.set(`${key}, ${name}`, askGuards(step, now, target))
      // Later tasks go on from what was decided without the read, such as the baseline of a loss.
      const decision = step.onDecided && !step.track && (await resolve())
      if (hidden && decision) hasEnded = 'blocked' in decision || ('unknown' in decision && !decision.mayContinue)
      return decision && 'target' in decision ? decision.target : undefined
    },
  }).finally(restoreStore)
  return { answers, resolutions }
}

const KAFKA_READ_PATTERN = /^(kafka|backup|coordination)\./

/**
 * The reads after whose failure a task rightly has the same result. For the end of an epoch, kdr asks the leader's disk
 * instead. The start of a log is read in passing by many tasks, and the last check reports one that stays unread.
 */
const REPLACEABLE_CALL_PATTERN = /^kafka\.(endOfEpoch|offsets.*"local-start")/

const hasMadeRead = ({ reads }: RecordedTask, { kind, of }: Fact): boolean =>
  of === null && [...reads.keys()].some((call) => call.startsWith(kind) && !REPLACEABLE_CALL_PATTERN.test(call))

const describeResolution = (resolution: unknown): string => inspect(resolution, { depth: null, maxArrayLength: null })

export const judgeRun = async (search: Search, disaster: string, recording: Recording): Promise<void> => {
  await hideSurveyFacts(search, disaster, recording)
  const full = await replayWithout(recording)
  for (const read of recording.reads.list()) {
    const less = await replayWithout(recording, read)
    for (const [key, answers] of less.answers)
      search.compare(`${disaster}, at ${key}`, read, full.answers.get(key) ?? {}, answers)

    for (const [key, task] of recording.tasks) {
      const [before, after] = [full.resolutions.get(key), less.resolutions.get(key)]
      if (!KAFKA_READ_PATTERN.test(read.kind) || !hasMadeRead(task, read) || !before || 'unknown' in before) continue
      const subject = `notice ${task.step.id}`
      const isSame = describeResolution(before) === describeResolution(after)
      const failed = answer(isSame ? 'good' : 'open', 'the same result, without an answer')
      search.compare(`${disaster}, at ${key}`, read, { [subject]: answer('bad', 'a result') }, { [subject]: failed })
    }
  }
}
