// A sample of the disturbed calls. test/long/disturbed-calls.test.ts plays all of them.

import { expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import type { TaskResolution } from '../../../src/engine/task.ts'
import { act, decide, nothingUnless, type Task } from '../../../src/engine/task.ts'
import { KdrError } from '../../../src/errors.ts'
import { explainUnread } from '../../../src/model/facts.ts'
import type { ReadWorld } from '../../../src/ports/world.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { type DisturbedCall, FIVE_SCENARIOS, planDisturbances, SEED } from '../disturbed-calls.ts'
import { composeRun, openSimulation } from '../harness.ts'

/** A call is rare if at most this many tasks make it. */
const RARE_TASKS = 2
const disturbedNames = new Set<string>()

/** Chooses one disturbance for each rare call of each task, and for each common call one in all scenarios. */
const sampleCalls = (cases: readonly DisturbedCall[]): readonly DisturbedCall[] =>
  [...Map.groupBy(cases, ({ index }) => index).values()].flatMap((ways, at) => {
    const call = ways[(at + SEED) % ways.length]!
    const isChosen = call.tasks <= RARE_TASKS || !disturbedNames.has(call.name)
    disturbedNames.add(call.name)
    return isChosen ? call : []
  })

it.each(FIVE_SCENARIOS)('%s ends as usual if one call is disturbed', async (id) => {
  const { cases, usualEnding, listDifferences } = await planDisturbances(id, SEED)
  expect(usualEnding).toMatch(/^ok/)
  expect(await listDifferences(sampleCalls(cases))).toEqual([])
})

it('gives up neither the fence nor a user after a missed answer', async () => {
  const { cases, listDifferences } = await planDisturbances('complete-loss', SEED)
  const names = ['fence-clients restore.createAcls', 'fence-clients backup.acls', 'restore-users restore.setScramUser']
  const chosen = cases.filter(({ task, name, how }) => how === 'fails' && names.includes(`${task} ${name}`))
  expect(chosen).toHaveLength(names.length)
  expect(await listDifferences(chosen)).toEqual([])
})

const refuse = () => {
  throw new KdrError('pods is forbidden', { code: 'forbidden' })
}

const failLogin = () => {
  throw new KdrError('aws ended with exit code 255', { code: 'login-failed' })
}

it.each([
  ['5 min for a silent platform', () => true, undefined, minutes(5)],
  ['as long as --stall-timeout says', () => true, minutes(20), minutes(20)],
  ['not at all after a refused permission', refuse, undefined, 0],
  ['30 s for a login program that fails', failLogin, undefined, seconds(30)],
])('waits %s', async (_, disturb, stallTimeout, expected) => {
  const simulation = openSimulation()
  await simulation.faults.inject('kill-broker', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  simulation.state.hooks.hangs = (call) => call === 'platform.members' && disturb()
  const start = simulation.clock.now()
  expect((await executeRun(composeRun(simulation, { stallTimeout }).deps)).exit).toBe('unknown')
  expect(simulation.clock.now() - start).toBeGreaterThanOrEqual(expected)
  expect(simulation.clock.now() - start).toBeLessThan(expected + seconds(25))
})

const silent = () => Promise.reject(new KdrError('the connection was reset', { code: 'broker-unreachable' }))
const TASK = {
  id: 'task',
  title: 'Task',
  why: 'A test.',
  budget: { expected: seconds(1) },
  preview: () => 'task',
}

const runUnattended = (step: Task, simulation = openSimulation()) => {
  const { deps } = composeRun(simulation)
  return executeRun({
    ...deps,
    scenario: { ...deps.scenario, steps: () => [step] },
    approver: { ...deps.approver, missingFlags: () => [] },
  })
}

it('repeats the dry run before an unattended run while a read gets no answer', async () => {
  const simulation = openSimulation()
  const silentUntil = simulation.clock.now() + seconds(60)
  const read = decide<string>({
    ...TASK,
    resolve: async (world) => {
      await world.survey()
      return world.clock.now() < silentUntil ? silent() : { target: 'read' }
    },
    summary: (target) => target,
  })
  await runUnattended(read.step, simulation)
  expect(read.valueOrNull()).toBe('read')
})

it('does not repeat a change whose outcome is unknown, even if a read missed its answer too', async () => {
  const simulation = openSimulation()
  let sent = 0
  simulation.state.hooks.hangs = (call) => {
    if (call === 'platform.start') throw new KdrError(`no answer to start ${++sent}`, { code: 'outcome-unknown' })
    return false
  }
  const change = act<null>({
    ...TASK,
    effect: 'change',
    guards: [],
    resolve: async () => ({ target: null }),
    act: async (world, _, signal) => {
      const { hangs } = simulation.state.hooks
      simulation.state.hooks.hangs = () => true
      await world.platform.members(world.clock.deadline(seconds(1))).catch(() => null)
      simulation.state.hooks.hangs = hangs
      await world.change.platform.start({ name: 'kafka-1', uid: null }, signal)
    },
    expect: (now) => now,
    done: () => ({ state: 'not-started', detail: 'nothing shows yet' }),
  })
  await runUnattended(change, simulation)
  expect(sent).toBe(1)
})

/** Runs two tasks with this `resolve`. After the run's first survey, `call` is silent for a time. */
const resolveInSilence = async (
  call: string,
  silence: number,
  resolve: (world: ReadWorld) => Promise<TaskResolution<boolean>>,
  simulation = openSimulation(),
) => {
  const { clock, state } = simulation
  const start = clock.now()
  const beginSilence = async (world: ReadWorld) => {
    await world.survey()
    state.hooks.hangs = (name) => name === call && clock.now() < start + silence
    return { target: true }
  }
  const tasks = [beginSilence, resolve, resolve].map((each, at) =>
    decide<boolean>({ ...TASK, id: `task-${at}`, resolve: each, summary: String }),
  )
  const { deps } = composeRun(simulation)
  await executeRun({ ...deps, scenario: { ...deps.scenario, steps: () => tasks.map(({ step }) => step) } })
  return { isRead: tasks[1]?.valueOrNull() === true, minutes: Math.floor((clock.now() - start) / minutes(1)) }
}

const wantNodes = async (world: ReadWorld) => ({
  target: (await world.survey(['members'], ({ members }) => [members])).members.known,
})

const skipWithoutNodes = async (world: ReadWorld) => {
  const now = await world.survey()
  return now.members.known ? { target: true } : nothingUnless(explainUnread(now, 'members'), '')
}

it.each([
  ['a fact that a task can do without', wantNodes],
  ['a task that the run can do without', skipWithoutNodes],
])('asks again for %s, but waits in vain only once', async (_, resolve) => {
  expect(await resolveInSilence('platform.members', minutes(2), resolve)).toEqual({ isRead: true, minutes: 2 })
  expect(await resolveInSilence('platform.members', minutes(60), resolve)).toEqual({ isRead: false, minutes: 5 })
})

it('waits only once for a fact that a task first wants, and then needs', async () => {
  const needNodes = async (world: ReadWorld) =>
    (await wantNodes(world)).target ? { target: true } : { unknown: 'the nodes are unread' }
  expect((await resolveInSilence('platform.members', minutes(60), needNodes)).minutes).toBe(5)
})

it.each([
  ['again and again while it gets further', (attempt: number) => attempt, 5],
  ['only for 5 min while it starts over', () => 1, 3],
])('repeats a long task %s', async (_, toCount, expected) => {
  let attempts = 0
  const read = async ({ clock, reportProgress }: ReadWorld) => {
    if (attempts === 5) return { target: true }
    attempts += 1
    reportProgress({ detail: 'reading', measure: { done: toCount(attempts), total: 9, unit: 'logs' } })
    await clock.sleep(minutes(4))
    return silent()
  }
  await resolveInSilence('', 0, read)
  expect(attempts).toBe(expected)
})

it('does not hold an optional task up for a server that has never answered', async () => {
  const simulation = openSimulation()
  simulation.state.hooks.hangs = (call) => call === 'platform.members'
  expect((await resolveInSilence('platform.members', minutes(60), skipWithoutNodes, simulation)).minutes).toBe(0)
})

it('repeats a read from a live broker while another broker is down', async () => {
  const simulation = openSimulation()
  await simulation.faults.inject('kill-broker', {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  const read = async ({ kafka, clock }: ReadWorld) => {
    await kafka.endOfEpoch([], clock.deadline(seconds(5)))
    return { target: true }
  }
  expect(await resolveInSilence('kafka.endOfEpoch', minutes(2), read, simulation)).toEqual({ isRead: true, minutes: 2 })
})
