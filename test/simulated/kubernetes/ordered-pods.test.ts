// An OrderedReady StatefulSet whose own order is safe, and a recreation that is cut off half-way.
import { describe, expect, it } from 'vitest'
import { updateStatefulSet } from '../../../src/adapters/simulated/lifecycle.ts'
import { resolveClusterAddresses } from '../../../src/cli/wiring/cluster-addresses.ts'
import { KdrError } from '../../../src/errors.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { adviseWithRun, findOpenRun } from '../../../src/operations/diagnose/open-run.ts'
import type { ChosenCluster } from '../../../src/operations/world.ts'
import type { WorkloadWriter } from '../../../src/ports/platform.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { hours, minutes } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'
import { recoverBrokers } from '../slow-starts.ts'

const getSet = ({ state }: Simulation) => state.statefulSets.find(({ role }) => role === 'broker')!

const listChanges = ({ world }: Simulation): string =>
  world.effects
    .filter(({ by, what }) => by === 'kdr' && ['start', 'recreate'].includes(what))
    .map(({ what, target }) => (what === 'start' ? target : what))
    .join(' ')

/** Kubernetes stops the highest ordinal first. */
const openScaledDown = async (mode: 'zookeeper' | 'kraft') => {
  const simulation = openSimulation({ mode, set: true })
  for (const replicas of [2, 1, 0]) {
    updateStatefulSet(simulation.state, getSet(simulation), { replicas })
    await simulation.clock.sleep(minutes(1))
  }
  return simulation
}

describe.each(['zookeeper', 'kraft'] as const)('a StatefulSet that was scaled down in order, with %s', (mode) => {
  it('is scaled up one pod at a time, without an approval to delete', async () => {
    const simulation = await openScaledDown(mode)
    const approver = makeGrantApprover('simulated', 'restart', 'change')
    const { result, events } = await recoverBrokers(simulation, { approver })
    expect(result.outcome, result.why).toBe('recovered')
    expect(listChanges(simulation)).toBe('kafka-0 kafka-1 kafka-2')
    expect(JSON.stringify(events)).toMatch(/start in turn.*--parallel-pods/)
    expect(listViolations(simulation)).toEqual([])
  })

  it('is recreated for speed if the operator asks', async () => {
    const simulation = await openScaledDown(mode)
    const { result, events } = await recoverBrokers(simulation, { options: { parallelPods: true } })
    expect(result.outcome, result.why).toBe('recovered')
    expect(listChanges(simulation)).toBe('recreate kafka-0 kafka-1 kafka-2 recreate')
    expect(JSON.stringify(events)).toContain('brokers 2, 3 together')
  })

  it('is recreated once a crashing pod blocks the next', async () => {
    const simulation = await openScaledDown(mode)
    getDisasters(simulation).spoil('kafka-1', true)
    const { result } = await recoverBrokers(simulation)
    expect(result.why).toContain('not back yet: broker 2')
    expect(listChanges(simulation)).toMatch(/^kafka-0 kafka-1 recreate kafka-2/)
  })
})

it.each([
  [1, 'kafka-0 kafka-1 kafka-2'],
  [60, 'kafka-0 recreate kafka-1 kafka-2 recreate'],
])('with a first pod that is ready after %i min, kdr changes: %s', async (delay, changes) => {
  const simulation = await openScaledDown('kraft')
  const { ports, clock } = simulation
  const readyAt = clock.now() + minutes(delay)
  const members: typeof ports.platform.members = async (signal) =>
    (await ports.platform.members(signal)).map((node) =>
      node.name === 'kafka-0' && simulation.state.isUp(1) && clock.now() < readyAt
        ? { ...node, isUnready: true }
        : node,
    )
  const { result } = await recoverBrokers({
    ...simulation,
    ports: { ...ports, platform: { ...ports.platform, members } },
  })
  expect(result.outcome, result.why).toBe('recovered')
  expect(listChanges(simulation)).toBe(changes)
})

it('starts no pod before minReadySeconds of the lower one are over, however long, and keeps the StatefulSet', async () => {
  const simulation = await openScaledDown('kraft')
  const { ports, clock, state } = simulation
  const availableAt = clock.now() + minutes(20)
  const startedEarly = new Set<string>()
  const members: typeof ports.platform.members = async (signal) => {
    const minReadyLeft = availableAt - clock.now()
    if (minReadyLeft > 0 && getSet(simulation).replicas > 1) startedEarly.add('kafka-1')
    return (await ports.platform.members(signal)).map((node) =>
      node.name === 'kafka-0' && state.isUp(1) && minReadyLeft > 0 ? { ...node, minReadyLeft } : node,
    )
  }
  const { result } = await recoverBrokers({
    ...simulation,
    ports: { ...ports, platform: { ...ports.platform, members } },
  })
  expect(result.outcome, result.why).toBe('recovered')
  expect([listChanges(simulation), ...startedEarly]).toEqual(['kafka-0 kafka-1 kafka-2'])
})

describe.each(['Parallel', 'OrderedReady'])('a recreation as %s that is cut off after the deletion', (policy) => {
  const manifest = '{"name":"kafka"}'
  const cutOff = async () => {
    const simulation = await openScaledDown('kraft')
    const { write } = simulation
    const workloads = write.platform.workloads!
    let file: unknown
    const recreate: WorkloadWriter['recreate'] = async (workload, change, save, signal) => {
      if (change.podManagementPolicy !== policy) return workloads.recreate(workload, change, save, signal)
      file = await save(manifest)
      getSet(simulation).isDeleted = true
      throw new KdrError('the API server is away', { code: 'workload-lost' })
    }
    const { result } = await recoverBrokers(simulation, {
      options: { parallelPods: true },
      write: { ...write, platform: { ...write.platform, workloads: { ...workloads, recreate } } },
    })
    const path = `${simulation.store.find(result.run).path}/${file}`
    return { simulation: simulation.reboot(), result, path }
  }

  it('is named by the ending and by a later diagnosis, and a resume creates the StatefulSet', async () => {
    const { simulation, result, path } = await cutOff()
    expect(result.why).toContain('StatefulSet kafka may be DELETED')
    expect(result.why).toContain(path)
    expect(result.hint).toContain(`kdr runs resume ${result.run}`)

    const survey = await composeRun(simulation).deps.observe(STANDARD_ASPECTS, null, NO_ABORT)
    const later = simulation.clock.now() + hours(1000)
    const advice = adviseWithRun(diagnoseCluster(survey), findOpenRun(simulation.store, null, survey, later)!, later)
    expect(spellCommands(advice?.text)).toContain('StatefulSet kafka may be DELETED')
    expect(advice?.next).toEqual(['runs', 'resume', result.run])

    const resumed = (await recoverBrokers(simulation, { resume: result.run })).result
    expect(resumed.outcome, resumed.why).toBe('recovered')
    expect(getSet(simulation)).toMatchObject({ isDeleted: false, ordered: true, replicas: 3 })
  })

  it('lets kdr open the cluster although no broker has an address', async () => {
    const { simulation } = await cutOff()
    const settings = {
      bootstrap: [],
      zookeeper: [],
      platform: { kind: 'kubernetes', namespace: 'kafka', selectors: {} },
    }
    const chosen = { name: 'prod', kind: 'found', settings } as unknown as ChosenCluster
    const open = ({ store }: Simulation) =>
      resolveClusterAddresses(
        { ...chosen, deployment: [], readSavedWorkloads: async () => [], openLocalRuns: async () => store },
        { ...simulation.ports.platform, members: async () => [] },
        minutes(5),
        NO_ABORT,
      )
    expect(await open(simulation)).toMatchObject({ endpoints: [] })
    await expect(open(openSimulation())).rejects.toMatchObject({ code: 'no-bootstrap' })
  })

  it('stops a resume on a machine that lacks the manifest', async () => {
    const { simulation, result } = await cutOff()
    const { ports } = simulation
    const files = {
      ...ports.files,
      read: () => Promise.reject(new KdrError('no such file', { code: 'file-unreadable' })),
    }
    const otherMachine = { ...simulation, ports: { ...ports, files } }
    expect((await recoverBrokers(otherMachine, { resume: result.run })).result).toMatchObject({
      why: expect.stringContaining('cannot be read on this machine'),
      hint: expect.stringContaining('create it from your own manifest'),
    })
  })
})
