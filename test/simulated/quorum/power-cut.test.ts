// Quorum and brokers are dead at the same time, with every disk intact: one command brings back both, for every kind of
// node.
import { describe, expect, it } from 'vitest'
import { executeRun } from '../../../src/engine/runner.ts'
import { STANDARD_ASPECTS } from '../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../src/scenarios/shared/diagnose.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, listViolations, makeGrantApprover, openSimulation } from '../harness.ts'
import type { SimulationOptions } from '../simulation.ts'

const cut = (options: Partial<SimulationOptions>, names: readonly string[]) => {
  const simulation = openSimulation(options)
  getDisasters(simulation).cutPower(names)
  return simulation
}

const KEEPERS = { zookeeper: ['zk1', 'zk2', 'zk3'], kraft: ['ctl1', 'ctl2', 'ctl3'] } as const
const BROKERS = ['kafka1', 'kafka2', 'kafka3']

describe.each([
  ['ZooKeeper and every broker', { mode: 'zookeeper' }, [...KEEPERS.zookeeper, ...BROKERS]],
  ['ZooKeeper and one broker', { mode: 'zookeeper' }, [...KEEPERS.zookeeper, 'kafka2']],
  ['the controllers and every broker', { mode: 'kraft' }, [...KEEPERS.kraft, ...BROKERS]],
  ['the controllers and two brokers', { mode: 'kraft' }, [...KEEPERS.kraft, 'kafka1', 'kafka3']],
  ['two of three combined nodes', { mode: 'kraft', combined: 3 }, ['kafka2', 'kafka3']],
  ['three of three combined nodes', { mode: 'kraft', combined: 3 }, BROKERS],
  ['the only node', { mode: 'kraft', combined: 1, brokers: 1 }, ['kafka1']],
] as const)('a power cut that stopped %s', (_, options, names) => {
  it('is diagnosed as a lost quorum, and one recovery brings back every node and record', async () => {
    const simulation = cut(options, names)
    const { deps } = composeRun(simulation, { scenario: quorumRunbook })
    expect(diagnoseCluster(await deps.observe(STANDARD_ASPECTS, null, NO_ABORT))).toMatchObject({
      verdict: 'zookeeper',
      next: ['recover', 'zookeeper', '--if-needed', '--cluster', 'simulated'],
    })
    expect(await executeRun(deps)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(diagnoseCluster(await deps.observe(STANDARD_ASPECTS, null, NO_ABORT))).toMatchObject({ verdict: 'healthy' })
    expect(listViolations(simulation)).toEqual([])
  })
})

it('reports no loss after a power cut if the last known leader of a partition has the most records', async () => {
  const simulation = openSimulation({
    mode: 'kraft',
    topics: [{ name: 'orders', partitions: 1, assignments: [[1, 2, 3]], configs: { 'min.insync.replicas': '2' } }],
  })
  getDisasters(simulation).cutPower(BROKERS)
  await simulation.clock.sleep(30_000)
  for (const partition of simulation.world.partitions())
    Object.assign(partition, { leader: -1, isr: [], elr: [], lastKnownElr: [2] })
  getDisasters(simulation).cutPower(KEEPERS.kraft)
  expect(await executeRun(composeRun(simulation, { scenario: quorumRunbook }).deps)).toMatchObject({
    outcome: 'recovered',
    rpoRecords: 0,
  })
})

it('kdr treats one dead combined node of three as a single-broker failure, and a quorum recovery refuses and advises the single-broker recovery', async () => {
  const simulation = cut({ mode: 'kraft', combined: 3 }, ['kafka2'])
  await simulation.clock.sleep(30_000)
  const { deps } = composeRun(simulation, { scenario: quorumRunbook })
  expect(diagnoseCluster(await deps.observe(STANDARD_ASPECTS, null, NO_ABORT))).toMatchObject({
    verdict: 'single-broker',
    next: ['recover', 'single-broker', '--broker', '2', '--if-needed', '--cluster', 'simulated'],
  })
  expect(await executeRun(deps)).toMatchObject({
    exit: 'refused',
    hint: 'kdr recover single-broker --broker 2 --if-needed --cluster simulated',
  })
})

it.each(['zookeeper', 'kraft'] as const)(
  'recovers the quorum unattended although a replica is assigned to a broker that no longer exists, with %s',
  async (mode) => {
    const simulation = cut(
      {
        mode,
        topics: [{ name: 'old', partitions: 1, assignments: [[1, 9, 2]], configs: { 'min.insync.replicas': '1' } }],
      },
      KEEPERS[mode],
    )
    const result = await executeRun(
      composeRun(simulation, { scenario: quorumRunbook, approver: makeGrantApprover('simulated', 'restart') }).deps,
    )
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  },
)

it('recovers the stopped controllers and the only broker, which hangs', async () => {
  const simulation = cut(
    { mode: 'kraft', brokers: 1, topics: [{ name: 'solo', partitions: 1, replicationFactor: 1 }] },
    KEEPERS.kraft,
  )
  await simulation.faults.inject('hang-broker', {}, NO_ABORT)
  const result = await executeRun(composeRun(simulation, { scenario: quorumRunbook }).deps)
  expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
})
