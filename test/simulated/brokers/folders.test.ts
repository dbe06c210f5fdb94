// A volume that is there does not prove that a replica is: recoveries after the folder of one partition was removed,
// cut or replaced. Unless a test says otherwise, a saved state shows all replicas in sync before the outage.
import { describe, expect, it } from 'vitest'
import type { FolderDamage } from '../../../src/adapters/simulated/state.ts'
import { createDrillApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { singleBrokerScenario } from '../../../src/scenarios/single-broker/index.ts'
import { zookeeperScenario } from '../../../src/scenarios/zookeeper/index.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook as runbookWithoutStates } from '../../helpers/runbooks.ts'
import { getDisasters } from '../disasters.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { loadProtectedRunbook, protectedRunbook as multiBrokerRunbook, saveState } from '../saved-states.ts'
import type { Simulation, SimulationOptions } from '../simulation.ts'

const singleBrokerRunbook = await loadProtectedRunbook(singleBrokerScenario)
const quorumRunbook = await loadProtectedRunbook(zookeeperScenario)
const ACCEPTS_LOSS = { approver: createDrillApprover(true) }

const AT = { topic: 'orders', partition: 0 }
const PACE = { poll: seconds(2), heartbeat: seconds(60) }

const write = async (simulation: Simulation, count: number): Promise<void> => {
  const records = Array.from({ length: count }, (_, at) => ({ key: null, value: Buffer.from(`${at}`) }))
  await simulation.write.kafka.append(AT, records, NO_ABORT)
}

const withRecords = async (
  options: Partial<SimulationOptions>,
  minIsr = 2,
  replicas = [1, 2, 3],
): Promise<Simulation> => {
  const simulation = openSimulation({
    ...options,
    topics: [
      { name: 'orders', partitions: 1, assignments: [replicas], configs: { 'min.insync.replicas': `${minIsr}` } },
    ],
  })
  await write(simulation, 10)
  await saveState(simulation)
  return simulation
}

const kill = async (simulation: Simulation, ...brokers: readonly number[]): Promise<void> => {
  for (const broker of brokers) {
    await simulation.faults.inject('kill-broker', { broker }, NO_ABORT)
    await simulation.clock.sleep(seconds(15))
  }
}

const run = async (simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}) => {
  const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook, pace: PACE, ...given })
  const result = await executeRun(deps)
  const gates = events.flatMap((event) => (event.type === 'gate.asked' ? [`${event.step} ${event.gate.effect}`] : []))
  return { result, gates, events }
}

const copies = ({ world }: Simulation): readonly number[] =>
  [1, 2, 3].map((broker) => world.log(broker, AT.topic, AT.partition).end)

describe.each(['zookeeper', 'kraft'] as const)(
  'recovery of the last in-sync broker of a partition, with %s',
  (mode) => {
    const damaged = async (kind: FolderDamage, minIsr = 2): Promise<Simulation> => {
      const simulation = await withRecords({ mode }, minIsr)
      await kill(simulation, 3, 2, 1)
      getDisasters(simulation).damageFolder('kafka1', AT, kind)
      return simulation
    }

    it('starts that broker without asking to accept a loss if its disk is intact, and reads each disk only once', async () => {
      const simulation = await withRecords({ mode })
      await kill(simulation, 3, 2, 1)
      const listed: string[] = []
      const { platform } = simulation.ports
      const replicas: typeof platform.replicas = (member, signal) => {
        listed.push(member)
        return platform.replicas(member, signal)
      }
      const { result, gates } = await run(simulation, {
        ports: { ...simulation.ports, platform: { ...platform, replicas } },
      })
      expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      expect(gates.filter((gate) => !gate.startsWith('elect-preferred'))).toEqual(Array(3).fill('start-broker restart'))
      expect(listed.sort()).toEqual(['kafka1', 'kafka2', 'kafka3'])
    })

    it.each<FolderDamage>(mode === 'kraft' ? ['missing', 'shortened', 'foreign'] : ['missing', 'shortened'])(
      'elects another broker, without asking to accept a loss, if the partition folder of the last in-sync broker is %s',
      async (kind) => {
        const simulation = await damaged(kind)
        const { result, gates } = await run(simulation)
        expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
        expect(gates).toContain('elect-whole change')
        expect(copies(simulation)).toEqual([10, 10, 10])
        expect(simulation.world.partitions()[0]?.replicas).toEqual([1, 2, 3])
      },
    )

    it('asks to accept an unknown loss if no saved state proves that the other replicas were in sync', async () => {
      const simulation = await damaged('missing')
      const declined = await run(simulation, { scenario: runbookWithoutStates })
      expect(declined.events.findLast(({ type }) => type === 'gate.asked')).toMatchObject({
        step: 'elect-furthest',
        gate: { effect: 'lose-data', challenge: 'accept an unknown loss' },
      })
      expect(simulation.world.partitions()[0]?.leader).toBe(-1)
      const { result } = await run(simulation, { scenario: runbookWithoutStates, ...ACCEPTS_LOSS })
      expect(result).toMatchObject({ exit: 'breached', rpoRecords: null, lossAccepted: ['orders-0'] })
      expect(copies(simulation)).toEqual([10, 10, 10])
    })

    it('asks to accept the loss of records that only a saved state still shows', async () => {
      const simulation = await withRecords({ mode }, 1)
      await kill(simulation, 3, 2)
      await write(simulation, 4)
      await saveState(simulation)
      await kill(simulation, 1)
      // The disk has no trace of the records: its checkpoint is gone too.
      const { platform } = simulation.ports
      const replicas: typeof platform.replicas = async (member, signal) =>
        member === 'kafka1' ? [] : platform.replicas(member, signal)
      getDisasters(simulation).damageFolder('kafka1', AT, 'missing')
      const { events } = await run(simulation, { ports: { ...simulation.ports, platform: { ...platform, replicas } } })
      expect(events.findLast(({ type }) => type === 'gate.asked')).toMatchObject({
        step: 'elect-furthest',
        gate: { effect: 'lose-data', challenge: 'lose 4 records', maxRecords: 4 },
      })
      expect(simulation.world.partitions()[0]?.leader).toBe(-1)
    })

    it("keeps the records of the other replicas, but reports the loss as unknown, if that broker's partition folder is missing and min ISR is 1", async () => {
      const simulation = await damaged('missing', 1)
      const { result, events } = await run(simulation, ACCEPTS_LOSS)
      expect(events.find((event) => event.type === 'step.settled' && event.step === 'verify-recovery')).toMatchObject({
        brief: expect.stringMatching(/^\d+ checks passed, loss in doubt/),
      })
      expect(result).toMatchObject({
        outcome: 'unverified',
        rpoRecords: null,
        why: expect.stringContaining('only on a replica that lost them'),
      })
      expect(copies(simulation)).toEqual([10, 10, 10])
    })

    it('asks the operator to accept the loss of the records that only this broker had, and gives their number', async () => {
      const simulation = await withRecords({ mode }, 1)
      await kill(simulation, 3, 2)
      await write(simulation, 4)
      await kill(simulation, 1)
      getDisasters(simulation).damageFolder('kafka1', AT, 'missing')
      const declined = await run(simulation)
      expect(declined.gates.at(-1)).toBe('elect-furthest lose-data')
      expect(copies(simulation)).toEqual([0, 10, 10])
      const resumed = await executeRun(
        composeRun(simulation, { scenario: multiBrokerRunbook, pace: PACE, approver: createDrillApprover(true) }).deps,
        declined.result.run,
      )
      expect(resumed).toMatchObject({
        exit: 'breached',
        lossAccepted: ['orders-0'],
        why: expect.stringContaining('at least 4 acknowledged records are lost'),
      })
      expect(copies(simulation)).toEqual([10, 10, 10])
    })

    it("keeps every record in a single-broker recovery if that broker's partition folder is missing and the other brokers already run", async () => {
      const simulation = await damaged('missing')
      for (const name of ['kafka2', 'kafka3']) getDisasters(simulation).revive(name)
      await simulation.clock.sleep(seconds(30))
      const { result } = await run(simulation, { scenario: singleBrokerRunbook })
      expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      expect(copies(simulation)).toEqual([10, 10, 10])
    })

    it("keeps every record if that broker's partition folder is missing after a power cut that has also stopped the quorum", async () => {
      const simulation = await damaged('missing')
      getDisasters(simulation).cutPower()
      const { result } = await run(simulation, { scenario: quorumRunbook })
      expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
      expect(copies(simulation)).toEqual([10, 10, 10])
    })

    it('starts no other replica while that broker already leads with an empty log, and advises stopping it to keep the records', async () => {
      const simulation = await damaged('missing', 1)
      getDisasters(simulation).revive('kafka1')
      await simulation.clock.sleep(seconds(30))
      const { result } = await run(simulation)
      expect(result).toMatchObject({
        why: expect.stringContaining('the leader, broker 1, lacks 10 records'),
        hint: expect.stringContaining('stop broker 1'),
      })
      expect(copies(simulation)).toEqual([0, 10, 10])
      await kill(simulation, 1)
      await run(simulation, ACCEPTS_LOSS)
      expect(copies(simulation)).toEqual([10, 10, 10])
    })

    it('uses leader epochs to count the records that are lost after --force, although new records have filled the log again', async () => {
      const simulation = await damaged('missing', 1)
      getDisasters(simulation).revive('kafka1')
      await simulation.clock.sleep(seconds(30))
      await write(simulation, 25)
      const { result } = await run(simulation, { approver: createDrillApprover(true), force: ['UNCLEAN'] })
      expect(result, result.why).toMatchObject({ exit: 'breached', rpoRecords: 10 })
      expect(copies(simulation)).toEqual([25, 25, 25])
    })
  },
)

it('a recovery on ZooKeeper stops at a partition folder that has another topic id, and resumes once the folder is moved away', async () => {
  const simulation = await withRecords({ mode: 'zookeeper' })
  await kill(simulation, 3, 2, 1)
  getDisasters(simulation).damageFolder('kafka1', AT, 'foreign')
  const { result } = await run(simulation)
  expect(result).toMatchObject({ exit: 'stopped', why: expect.stringContaining('has the id of another topic') })
  getDisasters(simulation).damageFolder('kafka1', AT, 'missing')
  const resumed = await executeRun(
    composeRun(simulation, { scenario: multiBrokerRunbook, pace: PACE }).deps,
    result.run,
  )
  expect(resumed, resumed.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
})

it('reports no loss if a missing partition folder is put back before the resume', async () => {
  const simulation = await withRecords({ mode: 'zookeeper' }, 1, [1])
  await kill(simulation, 1)
  const records = [...simulation.world.log(1, AT.topic, AT.partition).records]
  getDisasters(simulation).damageFolder('kafka1', AT, 'missing')
  await simulation.faults.inject('kill-broker', { broker: 2 }, NO_ABORT)
  const { result } = await run(simulation)
  expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('had 10 records') })
  const log = simulation.world.log(1, AT.topic, AT.partition)
  log.records.push(...records)
  log.damage = null
  const resumed = await executeRun(
    composeRun(simulation, { scenario: multiBrokerRunbook, pace: PACE }).deps,
    result.run,
  )
  expect(resumed, resumed.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
})

it('does not start the only replica of a partition without its folder, unless the loss is accepted', async () => {
  const simulation = await withRecords({ mode: 'zookeeper' }, 1, [1])
  await kill(simulation, 1)
  getDisasters(simulation).damageFolder('kafka1', AT, 'missing')
  expect((await run(simulation, { scenario: singleBrokerRunbook })).result).toMatchObject({
    exit: 'refused',
    why: expect.stringContaining('had 10 records'),
  })
  const { result } = await run(simulation, {
    scenario: singleBrokerRunbook,
    approver: createDrillApprover(true),
    force: ['UNCLEAN'],
  })
  expect(result).toMatchObject({
    exit: 'breached',
    why: expect.stringContaining('at least 10 acknowledged records are lost'),
  })
})

it.each([1, 2, 3])('starts combined node %i last if its partition folder is missing', async (broker) => {
  const simulation = await withRecords({ mode: 'kraft', combined: 3 }, 2, [
    broker,
    ...[1, 2, 3].filter((id) => id !== broker),
  ])
  getDisasters(simulation).cutPower()
  getDisasters(simulation).damageFolder(`kafka${broker}`, AT, 'missing')
  const { result } = await run(simulation, { scenario: quorumRunbook })
  expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  expect(simulation.world.effects.filter(({ by, what }) => by === 'kdr' && what === 'start').at(-1)?.target).toBe(
    `kafka${broker}`,
  )
  expect(copies(simulation)).toEqual([10, 10, 10])
})

it.each([1, 2, 3])(
  'brings back every record of a StatefulSet that is scaled to 0 if broker %i, the last in sync, has lost a partition folder',
  async (broker) => {
    const simulation = await withRecords({ mode: 'zookeeper', set: true })
    await simulation.faults.inject('scale-to-zero', { broker }, NO_ABORT)
    getDisasters(simulation).damageFolder(`kafka-${broker - 1}`, AT, 'missing')
    const { result } = await run(simulation)
    expect(result, result.why).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
    expect(copies(simulation)).toEqual([10, 10, 10])
  },
)

describe('the only replica of a partition, whose broker started once and died again before an election', () => {
  const recoverAfterFailedStart = async (damaged: boolean) => {
    const simulation = await withRecords({ mode: 'kraft' }, 1, [1])
    await kill(simulation, 1)
    if (damaged) getDisasters(simulation).damageFolder('kafka1', AT, 'missing')
    simulation.state.loadLogs(1)
    return (await run(simulation, { scenario: singleBrokerRunbook })).result
  }

  it('is reported with an unknown loss if that start recreated its missing folder', async () => {
    expect(await recoverAfterFailedStart(true)).toMatchObject({
      outcome: 'unverified',
      rpoRecords: null,
      why: expect.stringContaining('orders-0 may have been only on a replica that lost them'),
    })
  })

  it('is reported with no loss if its folder was intact', async () => {
    expect(await recoverAfterFailedStart(false)).toMatchObject({ outcome: 'recovered', rpoRecords: 0 })
  })
})

describe('the recovery of combined nodes without a quorum, where the last in-sync broker has a partition folder with another topic id', () => {
  const withForeignFolder = async (assignments: number[][], brokers = 3) => {
    const topics = [
      { name: 'orders', partitions: assignments.length, assignments, configs: { 'min.insync.replicas': '1' } },
    ]
    const simulation = openSimulation({ mode: 'kraft', combined: 3, topics, brokers })
    await write(simulation, 10)
    await kill(simulation, ...(assignments[0] ?? []).filter((broker) => broker !== 1))
    getDisasters(simulation).cutPower()
    getDisasters(simulation).damageFolder('kafka1', AT, 'foreign')
    return simulation
  }

  const expectRecordsKept = (simulation: Simulation, expected: readonly number[]): void => {
    expect(simulation.world.elections.filter(({ missing }) => missing > 0)).toEqual([])
    expect(copies(simulation)).toEqual(expected)
  }

  it('tells which topic id is right from the other partitions of the topic, and keeps the records', async () => {
    const simulation = await withForeignFolder([
      [1, 2],
      [2, 3],
    ])
    await run(simulation, { scenario: quorumRunbook })
    expectRecordsKept(simulation, [10, 10, 0])
  })

  it('keeps the records although the broker whose disk shows the right topic id does not answer at first', async () => {
    const simulation = await withForeignFolder(
      [
        [1, 3, 4],
        [1, 2, 4],
      ],
      4,
    )
    const { platform } = simulation.ports
    const slow = new Set(['kafka3'])
    const replicas: typeof platform.replicas = (member, signal) =>
      slow.delete(member) ? Promise.reject(new Error('no answer')) : platform.replicas(member, signal)
    const ports = { ...simulation.ports, platform: { ...platform, replicas } }
    await run(simulation, { scenario: quorumRunbook, ports })
    expectRecordsKept(simulation, [10, 0, 10])
  })

  it('starts neither replica if it cannot tell which topic id is right, and keeps the records once the wrong folder is moved away', async () => {
    const simulation = await withForeignFolder([[1, 2]])
    const { result } = await run(simulation, { scenario: quorumRunbook })
    expect(result.why).toContain('kdr cannot tell which is right')
    getDisasters(simulation).damageFolder('kafka1', AT, 'missing')
    await run(simulation, { scenario: quorumRunbook, ...ACCEPTS_LOSS })
    expectRecordsKept(simulation, [10, 10, 0])
  })
})
