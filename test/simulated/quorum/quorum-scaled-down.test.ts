// A quorum whose StatefulSet is scaled to 0, so that no pod shows which of its disks still have the metadata.
import { describe, expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { emptySimDisk } from '../../../src/adapters/simulated/disks.ts'
import { updateStatefulSet } from '../../../src/adapters/simulated/lifecycle.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { minutes } from '../../../src/units.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'
import { copyZooKeeperData } from '../zookeeper-copies.ts'

const scale = async ({ state, clock }: Simulation, name: string, replicas: number) => {
  for (const set of state.statefulSets) if (set.name === name) updateStatefulSet(state, set, { replicas })
  await clock.sleep(minutes(2))
}

const loseDisks = async (simulation: Simulation, set: string, ordinals: readonly number[], how = 'emptied') => {
  await scale(simulation, set, 0)
  for (const ordinal of ordinals) {
    const node = getSimNode(simulation.state, `${set}-${ordinal}`)
    emptySimDisk(simulation.state, node)
    node.claimed = how === 'emptied'
  }
  return simulation
}

const loseServers = (ordinals: readonly number[], how?: string) =>
  loseDisks(openSimulation({ set: true }), 'zookeeper', ordinals, how)

const recover = async (simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}) => {
  const approver = makeGrantApprover('simulated', 'restart', 'change', 'stop', 'delete')
  const { deps, events } = composeRun(simulation, { scenario: quorumRunbook, approver, ...given })
  const result = await executeRun(deps)
  const starts = simulation.world.effects.flatMap(({ by, what, target }) =>
    by === 'kdr' && what === 'start' ? Number(target.at(-1)) : [],
  )
  return { result, starts, settled: events.flatMap((event) => (event.type === 'step.settled' ? event.step : [])) }
}

const expectRepaired = (simulation: Simulation) => {
  for (const set of simulation.state.statefulSets) expect(set).toMatchObject({ first: 0, replicas: 3 })
  expect(listViolations(simulation)).toEqual([])
}

describe.each(['emptied', 'deleted'])('ZooKeeper at 0 with %s volume claims', (how) => {
  it.each([
    { lost: [0], order: [1, 2, 0] },
    { lost: [1], order: [2, 0] },
    { lost: [2], order: [0, 1, 2] },
    { lost: [0, 1], order: [2, 1, 0] },
    { lost: [0, 2], order: [1, 0, 2] },
    { lost: [1, 2], order: [0, 1, 2] },
  ])('starts the servers $order after the loss of $lost', async ({ lost, order }) => {
    const simulation = await loseServers(lost, how)
    const { result, starts, settled } = await recover(simulation)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(starts).toEqual(order)
    expect(settled.includes('copy-survivor')).toBe(lost.length === 2)
    expectRepaired(simulation)
  })
})

describe('ZooKeeper at 0', () => {
  it('is scaled up from ordinal 0 if every disk has its data, even if kdr may create no pod', async () => {
    const simulation = await loseServers([])
    const inspect = () => Promise.reject(new KdrError('kdr may not create pods', { code: 'forbidden' }))
    const write = { ...simulation.write, platform: { ...simulation.write.platform, inspect } }
    expect(await recover(simulation, { write })).toMatchObject({ result: { outcome: 'recovered' }, starts: [0, 1, 2] })
  })

  it('is not said to have its data by a dry run, which mounts no disk', async () => {
    const { deps, events } = composeRun(await loseServers([0, 1]), { scenario: quorumRunbook })
    expect(await rehearse(deps)).toMatchObject({ exit: 'ok' })
    const decided = events.find((event) => event.type === 'step.settled' && event.step === 'confirm-quorum-case')
    expect(decided).toMatchObject({ detail: expect.stringContaining('could not be read yet') })
  })

  it.each([3, 0])(
    'needs a snapshot if every disk is empty, and restores it with %i brokers running',
    async (brokers) => {
      const simulation = openSimulation({ set: true })
      await scale(simulation, 'kafka', brokers)
      const snapshot = await copyZooKeeperData(simulation)
      await loseDisks(simulation, 'zookeeper', [0, 1, 2])
      expect(await recover(simulation)).toMatchObject({
        result: { why: expect.stringContaining('no node has its data') },
        starts: [],
      })
      const next = simulation.reboot()
      const { result } = await recover(next, { snapshot })
      expect(result.outcome, result.why).toBe('recovered')
      expectRepaired(next)
    },
  )

  it('says how to continue if an empty server already runs below the survivor', async () => {
    const simulation = await loseServers([0, 1])
    await scale(simulation, 'zookeeper', 1)
    const refused = await recover(simulation)
    expect(refused.starts).toEqual([])
    expect(refused.result.hint).toContain('scale statefulset zookeeper --replicas=0')

    await scale(simulation, 'zookeeper', 0)
    const { result } = await recover(simulation.reboot())
    expect(result.outcome, result.why).toBe('recovered')
  })

  it('starts no empty server if the survivor cannot be copied once it runs', async () => {
    const simulation = await loseServers([0, 1])
    const archiveDataDirs = () => Promise.reject(new KdrError('no tar', { code: 'data-unreachable' }))
    const ports = { ...simulation.ports, platform: { ...simulation.ports.platform, archiveDataDirs } }
    expect(await recover(simulation, { ports })).toMatchObject({
      result: { why: expect.stringContaining('could not be copied: no tar') },
      starts: [2],
    })
  })
})

describe('KRaft controllers at 0', () => {
  /** The controllers are pods whose image formats an empty disk. */
  const loseController = async (ordinal: number) => {
    const simulation = openSimulation({ mode: 'kraft', set: true })
    const { state } = simulation
    const controllers = state.nodesWithRole('controller')
    for (const [at, node] of controllers.entries()) Object.assign(node, { name: `controller-${at}` })
    state.statefulSets = state.statefulSets.flatMap((set) => [set, { ...set, name: 'controller', role: 'controller' }])
    await loseDisks(simulation, 'controller', [ordinal])
    for (const node of controllers) node.formatted = true
    return simulation
  }

  it.each([
    { lost: 0, order: [1, 2, 0] },
    { lost: 2, order: [0, 1, 2] },
  ])('start as $order after the loss of disk $lost', async ({ lost, order }) => {
    const simulation = await loseController(lost)
    const { result, starts } = await recover(simulation)
    expect(result.outcome, result.why).toBe('recovered')
    expect(starts).toEqual(order)
    expectRepaired(simulation)
  })

  it('are rebuilt if the empty one lies between the two that have the log', async () => {
    const simulation = await loseController(1)
    const { result, settled } = await recover(simulation, { approver: createDrillApprover(true) })
    expect(result.outcome, result.why).toBe('recovered')
    expect(settled).toContain('install-metadata-log')
    expectRepaired(simulation)
  })
})

describe('controllers at 0, of which one has lost its volume claim', () => {
  const loseController = async (ordinal: number) => {
    const simulation = openSimulation({ mode: 'kraft', set: true })
    const { state } = simulation
    for (const [at, node] of state.ensemble.nodes.entries()) Object.assign(node, { name: `ctl-${at}` })
    const set = { ...state.statefulSets[0], name: 'ctl', role: 'controller' }
    Object.assign(state, { statefulSets: [...state.statefulSets, set] })
    await scale(simulation, 'kafka', 0)
    return loseDisks(simulation, 'ctl', [ordinal], 'deleted')
  }

  it.each([0, 1, 2])('pass a dry run without a loss, if that is number %i', async (ordinal) => {
    const { deps, events } = composeRun(await loseController(ordinal), { scenario: quorumRunbook })
    const rehearsed = await rehearse(deps)
    expect(rehearsed, rehearsed.why).toMatchObject({ exit: 'ok' })
    expect(JSON.stringify(events)).not.toContain('lose-data')
  })

  it('give the log to the one in the middle, and need no approval of a loss for that', async () => {
    const simulation = await loseController(1)
    const { result, settled } = await recover(simulation)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(settled).toContain('install-metadata-log')
    expectRepaired(simulation)
  })
})
