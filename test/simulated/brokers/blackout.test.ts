// A power cut of the whole cluster, after which each broker has the longest log of other partitions.
import { describe, expect, it } from 'vitest'
import { updateStatefulSet } from '../../../src/adapters/simulated/lifecycle.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import type { PlatformWriter } from '../../../src/ports/platform.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook, quorumRunbook } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, makeGrantApprover, openSimulation } from '../harness.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const BROKERS = [1, 2, 3]
const PARTITIONS = [0, 1, 2]
const WHOLE = PARTITIONS.map(() => [10, 10, 10])

const withRecords = async (options: Partial<SimulationOptions>): Promise<Simulation> => {
  const topics = [{ name: 'orders', partitions: 3, configs: { 'min.insync.replicas': '2' } }]
  const simulation = openSimulation({ ...options, topics })
  const records = Array.from({ length: 10 }, (_, at) => ({ key: null, value: Buffer.from(`${at}`) }))
  for (const partition of PARTITIONS)
    await simulation.write.kafka.append({ topic: 'orders', partition }, records, NO_ABORT)
  await simulation.clock.sleep(seconds(1))
  return simulation
}

const halveLog = (simulation: Simulation, broker: number, partition: number): void =>
  getDisasters(simulation).damageFolder(
    simulation.state.broker(broker)?.name ?? '',
    { topic: 'orders', partition },
    'shortened',
  )

/** Only broker N + 1 keeps all of partition N. */
const cutCrosswise = (simulation: Simulation, cut = halveLog): Simulation => {
  for (const partition of PARTITIONS)
    for (const broker of BROKERS) if (broker !== partition + 1) cut(simulation, broker, partition)
  return simulation
}

const afterPowerCut = async (options: Partial<SimulationOptions>, nodes?: readonly string[]) => {
  const simulation = await withRecords(options)
  getDisasters(simulation).cutPower(nodes)
  return cutCrosswise(simulation)
}

/** No disk proves that the elected replicas were in sync. */
const ACCEPTS_LOSS = { approver: createDrillApprover(true) }

const listEnds = ({ world }: Simulation) =>
  PARTITIONS.map((partition) => BROKERS.map((broker) => world.log(broker, 'orders', partition).end))

type RunOptions = Parameters<typeof composeRun>[1] & { copy?: PlatformWriter['copyReplicas']; resume?: string }

const recover = async (simulation: Simulation, { copy, resume, ...given }: RunOptions = {}) => {
  const { deps, events } = composeRun(simulation, {
    scenario: quorumRunbook,
    pace: { poll: seconds(2), heartbeat: seconds(60) },
    approver: makeGrantApprover('simulated', 'restart', 'change', 'stop', 'delete'),
    ...given,
  })
  const platform = { ...deps.write.platform, ...(copy && { copyReplicas: copy }) }
  const result = await executeRun({ ...deps, write: { ...deps.write, platform } }, resume)
  const gates = events.flatMap((event) => (event.type === 'gate.asked' ? [{ step: event.step, ...event.gate }] : []))
  return { result, gates, copies: gates.filter(({ step }) => step.startsWith('copy-')) }
}

const expectHealed = (simulation: Simulation, why: string): void => {
  expect(listEnds(simulation), why).toEqual(WHOLE)
  expect(
    simulation.world.partitions().filter(({ isr, replicas }) => isr.length < replicas.length),
    why,
  ).toEqual([])
  expect(simulation.world.lost()).toEqual([])
}

describe.each([
  ['ZooKeeper', { mode: 'zookeeper' }, 1],
  ['KRaft controllers', { mode: 'kraft' }, 0],
  ['combined brokers and controllers', { mode: 'kraft', combined: 3 }, 1],
] as const)(
  'the recovery from a power cut that truncated different logs on each broker, with %s',
  (_, options, questions) => {
    it('brings every record back in one run, and asks at most once for approval to copy replicas', async () => {
      const simulation = await afterPowerCut(options)
      const { result, gates, copies } = await recover(simulation, ACCEPTS_LOSS)
      expectHealed(simulation, result.why)
      expect(copies).toHaveLength(questions)
      const lossSteps = gates.flatMap(({ effect, step }) => (effect === 'lose-data' ? step : []))
      expect(new Set(lossSteps)).toEqual(new Set(questions === 0 ? ['elect-furthest'] : []))
    })

    it('asks once, before the first broker starts, to accept the loss of records that no disk has', async () => {
      const simulation = await afterPowerCut(options)
      halveLog(simulation, 1, 0)
      halveLog(simulation, 2, 1)
      const first = await recover(simulation)
      expect(first.result.why).toContain('--allow lose-data')
      expect(BROKERS.map((id) => simulation.state.broker(id)?.state)).toEqual(Array(3).fill('stopped'))
      const { gates } = await recover(simulation, { approver: createDrillApprover(true), resume: first.result.run })
      expect(gates.filter(({ effect }) => effect === 'lose-data')).toMatchObject([
        { challenge: 'lose 10 records', maxRecords: 10 },
      ])
      expect(listEnds(simulation)).toEqual([[5, 5, 5], [5, 5, 5], WHOLE[2]])
    })
  },
)

it('brings every record back without copying a replica if Kafka has eligible leader replicas (ELR)', async () => {
  const simulation = await withRecords({ mode: 'kraft' })
  for (const name of ['kafka3', 'kafka2', 'kafka1']) {
    getDisasters(simulation).cutPower([name])
    await simulation.clock.sleep(seconds(15))
  }
  const { result, copies } = await recover(cutCrosswise(simulation), { scenario: multiBrokerRunbook, ...ACCEPTS_LOSS })
  expectHealed(simulation, result.why)
  expect(copies).toEqual([])
})

it('brings back every record of a StatefulSet that was scaled to 0 with truncated logs', async () => {
  const simulation = await withRecords({ mode: 'zookeeper', set: true })
  await simulation.faults.inject('scale-to-zero', { broker: 2 }, NO_ABORT)
  const { result } = await recover(cutCrosswise(simulation), { scenario: multiBrokerRunbook, ...ACCEPTS_LOSS })
  expectHealed(simulation, result.why)
})

describe('the recovery from a power cut on Kubernetes with ZooKeeper', () => {
  it.each([0, 3])('brings back every record if ZooKeeper is scaled to 0 and the brokers to %i', async (replicas) => {
    const simulation = await withRecords({ mode: 'zookeeper', set: true })
    const { state, clock } = simulation
    getDisasters(simulation).cutPower()
    for (const set of state.statefulSets) updateStatefulSet(state, set, { replicas: 0 })
    await clock.sleep(seconds(60))
    cutCrosswise(simulation)
    for (const set of state.statefulSets) if (set.role === 'broker') updateStatefulSet(state, set, { replicas })
    await clock.sleep(seconds(60))
    const { result } = await recover(simulation)
    expectHealed(simulation, result.why)
  })
})

it.each([{ combined: 3 }, {}])(
  'first stops a broker that has restarted by itself and is waiting for its quorum: %j',
  async (options) => {
    const simulation = await afterPowerCut({ mode: 'kraft', ...options })
    getDisasters(simulation).revive('kafka1')
    await simulation.clock.sleep(seconds(10))
    const { result, gates } = await recover(simulation, ACCEPTS_LOSS)
    expectHealed(simulation, result.why)
    expect(gates[0]).toMatchObject({ step: 'hold-brokers', effect: 'stop' })
  },
)

describe.each(['zookeeper', 'kraft'] as const)(
  'the recovery of truncated logs without any sign of a power cut, with %s',
  (mode) => {
    it('keeps the longest log of each partition', async () => {
      const simulation = await withRecords({ mode })
      getDisasters(simulation).cutPower()
      cutCrosswise(
        simulation,
        ({ world }, broker, partition) => void world.log(broker, 'orders', partition).records.pop(),
      )
      const { platform } = simulation.ports
      const replicas: typeof platform.replicas = async (name, signal) =>
        (await platform.replicas(name, signal)).map((each) => ({ ...each, machineSince: null, highWatermark: 0 }))
      const { result } = await recover(simulation, {
        ports: { ...simulation.ports, platform: { ...platform, replicas } },
      })
      expectHealed(simulation, result.why)
    })
  },
)

describe('a recovery in which copying a replica between brokers fails', () => {
  const failToCopy = () => Promise.reject(new KdrError('no space left', { code: 'data-unreachable' }))

  it('stops and names the cause, and on resume copies only the partition folders that are still missing', async () => {
    const simulation = await afterPowerCut({ mode: 'zookeeper' })
    const { copyReplicas } = simulation.write.platform
    const first = await recover(simulation, {
      copy: (request, signal) => (request.from.name === 'kafka2' ? copyReplicas(request, signal) : failToCopy()),
    })
    expect(first.result.why).toContain('The copy failed: no space left')
    expect(first.result.hint).toContain('copy the folder orders-2 from broker 3 to broker 1')
    expect(first.result.hint).not.toContain('kdr recover')
    const { result, copies } = await recover(simulation, { resume: first.result.run })
    expect(copies.map(({ text }) => text[0])).toEqual([expect.stringContaining('copy 1 partition folder')])
    expectHealed(simulation, result.why)
  })

  it('continues with --force, and counts the lost records', async () => {
    const simulation = await afterPowerCut({ mode: 'zookeeper' })
    const { result } = await recover(simulation, {
      copy: failToCopy,
      force: ['UNCLEAN'],
      approver: createDrillApprover(true),
    })
    expect(result, result.why).toMatchObject({ exit: 'breached', lossAccepted: ['orders-1', 'orders-2'] })
  })

  it('copies the next longest log if the longest one turns out to be damaged', async () => {
    const simulation = await afterPowerCut({ mode: 'zookeeper' })
    const { platform } = simulation.ports
    // Broker 3 seems to have the most of orders-1, which is whole on broker 2.
    const replicas: typeof platform.replicas = async (name, signal) =>
      (await platform.replicas(name, signal)).map((each) =>
        name === 'kafka3' && each.partition === 1 ? { ...each, end: 11 } : each,
      )
    const failure = { name: 'orders-1', why: 'damaged', diverged: false, sourceEndsWith: { end: 5, epoch: 0, crc: 0 } }
    // Broker 1 then needs as few copies as broker 3, and starts first.
    simulation.world.log(1, 'orders', 2).follow(simulation.world.log(3, 'orders', 2), 0)
    const { result, copies } = await recover(simulation, {
      ports: { ...simulation.ports, platform: { ...platform, replicas } },
      copy: async (request, signal) =>
        request.from.name === 'kafka3'
          ? { kept: [], failures: [failure] }
          : simulation.write.platform.copyReplicas(request, signal),
    })
    expectHealed(simulation, result.why)
    expect(copies).toHaveLength(2)
  })

  it('does not overwrite logs that differ within one leader epoch', async () => {
    const simulation = await afterPowerCut({ mode: 'zookeeper' })
    const { records } = simulation.world.log(1, 'orders', 1)
    records.push(...records.splice(-1).map((record) => ({ ...record, value: Buffer.from('other') })))
    const { result } = await recover(simulation)
    expect(result.why).toContain('the logs differ at offset 4, in the same leader epoch')
    expect(result.hint).toContain('no replica has every record')
    expect(listEnds(simulation)[1]).toEqual([5, 10, 5])
  })
})
