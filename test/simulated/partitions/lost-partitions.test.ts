// Partitions whose replicas were all on brokers of --gone start empty, and nothing else is given up.

import { describe, expect, it } from 'vitest'
import { createDrillApprover, createGrantApprover } from '../../../src/engine/approval.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { formatPartition } from '../../../src/model/partitions.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { multiBrokerRunbook } from '../../helpers/runbooks.ts'
import { useCommandLine } from '../command-line.ts'
import { getDisasters } from '../disasters.ts'
import { composeGoneRun } from '../gone-brokers.ts'
import { composeRun, openSimulation } from '../harness.ts'
import { describeKillsAtChanges } from '../kill-and-resume.ts'
import { protectedRunbook, saveState } from '../saved-states.ts'
import type { Simulation } from '../simulation.ts'
import { openStaggeredOutage } from '../staggered-outage.ts'
import { transcribeDryRun, transcribeRun } from '../transcript.ts'

type Mode = 'zookeeper' | 'kraft'

const RECORD = { key: null, value: Buffer.from('paid') }
const SINGLE = { name: 'single', partitions: 2, assignments: [[1], [3]], configs: { 'min.insync.replicas': '1' } }
const OFFSETS = { ...SINGLE, name: '__consumer_offsets' }
const PAIRS = {
  name: 'pairs',
  partitions: 2,
  assignments: [
    [3, 4],
    [2, 4],
  ],
  configs: { 'min.insync.replicas': '2' },
}

/** Brokers 3 and 4 lose their disks. Every partition had one record. */
const openLostBrokers = async (mode: Mode, topics = [SINGLE, PAIRS], wait = 30_000): Promise<Simulation> => {
  const simulation = openSimulation({ mode, brokers: 4, topics })
  for (const { topic, index } of simulation.world.partitions())
    await simulation.write.kafka.append({ topic: topic.name, partition: index }, [RECORD], NO_ABORT)
  for (const broker of [3, 4]) await simulation.faults.inject('wipe-broker', { broker }, NO_ABORT)
  await simulation.clock.sleep(wait)
  return simulation
}

const GIVEN = { scenario: multiBrokerRunbook, gone: [3, 4], approver: createDrillApprover(true) }

const compose = (simulation: Simulation, given: Parameters<typeof composeRun>[1] = {}) =>
  composeRun(simulation, { ...GIVEN, ...given }).deps

/** Each partition with its brokers, and the number of its records or why it does not work. */
const describePartitions = ({ world }: Simulation) =>
  world.partitions().map(({ topic, index, replicas, leader, moving }) => {
    const records = leader < 0 ? 'offline' : world.log(leader, topic.name, index).records.length
    return `${topic.name}-${index} [${replicas.toSorted()}] ${moving === null ? records : 'moving'}`
  })

/** Runs a recovery that ends between the reassignment and the election. */
const runUntilElection = (simulation: Simulation) => {
  const kafka = { ...simulation.write.kafka, electLeaders: () => Promise.reject(new Error('cut off')) }
  return executeRun(compose(simulation, { write: { ...simulation.write, kafka } }))
}

/** Returns write ports that cancel no reassignment, like KRaft for a partition without an ISR. */
const refuseCancellations = ({ write }: Simulation): Simulation['write'] => ({
  ...write,
  kafka: {
    ...write.kafka,
    reassign: async (requests, signal) =>
      requests.some(({ replicas }) => replicas === null)
        ? new Map(requests.map((each) => [formatPartition(each), 'INVALID_REPLICA_ASSIGNMENT']))
        : write.kafka.reassign(requests, signal),
  },
})

const RECOVERED = ['single-0 [1] 1', 'single-1 [2] 0', 'pairs-0 [1,2] 0', 'pairs-1 [1,2] 1']

describe.each(['zookeeper', 'kraft'] as const)('lost partitions in %s', (mode) => {
  it('start empty after one question, which the dry run shows too', async () => {
    const simulation = await openLostBrokers(mode)
    const dryRun = await transcribeDryRun(compose(simulation))
    expect(describePartitions(simulation)).toContain('single-1 [3] offline')
    const { lines, result } = await transcribeRun(compose(simulation))

    for (const screen of [dryRun.lines, lines])
      expect(screen.join(' ').replaceAll(/\s+/g, ' ')).toContain('All records of 2 partitions in 2 topics will be lost')
    expect(lines.join(' ')).toContain('Type "accept an unknown loss"')
    expect(result, result.why).toMatchObject({
      exit: 'breached',
      rpoRecords: null,
      lossAccepted: ['pairs-0', 'single-1'],
    })
    expect(result.why).toContain('pairs-0, single-1 started empty, so any earlier record is gone')
    expect(result.why).not.toContain('stale replica')
    expect(describePartitions(simulation)).toEqual(RECOVERED)
  })

  it('start empty if the run begins while the lost brokers still count as their leaders', async () => {
    const simulation = await openLostBrokers(mode, [SINGLE, PAIRS], 0)
    const result = await executeRun(compose(simulation))
    expect(describePartitions(simulation), result.why).toEqual(RECOVERED)
  })

  it('start empty in a resume after a run that has ended between the reassignment and the election', async () => {
    const simulation = await openLostBrokers(mode)
    const first = await runUntilElection(simulation)
    expect(describePartitions(simulation)).toContain('single-1 [2,3] moving')
    const result = await executeRun(compose(simulation), first.run)
    expect(describePartitions(simulation), result.why).toEqual(RECOVERED)
    expect(result.exit).toBe('breached')
  })

  it('start empty, with the same question, in a new run after one that has ended before the election', async () => {
    const simulation = await openLostBrokers(mode)
    await runUntilElection(simulation)
    const { lines, result } = await transcribeRun(compose(simulation))
    expect(lines.join(' ')).toContain('All records of 2 partitions in 2 topics will be lost')
    expect(describePartitions(simulation), result.why).toEqual(RECOVERED)
  })

  it('get a leader and end a reassignment that the operator has begun', async () => {
    const simulation = await openLostBrokers(mode, [SINGLE])
    await simulation.write.kafka.reassign([{ topic: 'single', partition: 1, replicas: [2] }], NO_ABORT)
    const result = await executeRun(compose(simulation))
    expect(describePartitions(simulation), result.why).toEqual(RECOVERED.slice(0, 2))
  })
})

describe.each([
  ['zookeeper', 'during the run'],
  ['kraft', 'during the run'],
  ['kraft', 'before the resume'],
] as const)('after the reassignment in %s, and %s,', (mode, when) => {
  /** Broker 4 and then broker 3 lose sight of their disks. One disk comes back before kdr has elected a leader. */
  const runWithReturn = async (node: string, starts: boolean) => {
    const simulation = openSimulation({
      mode,
      brokers: 4,
      topics: [{ ...SINGLE, partitions: 1, assignments: [[3, 4]] }],
    })
    const { write, clock } = simulation
    const disasters = getDisasters(simulation)
    await write.kafka.append({ topic: 'single', partition: 0 }, [RECORD], NO_ABORT)
    for (const each of ['kafka4', 'kafka3']) {
      disasters.unmount(each)
      await clock.sleep(30_000)
    }
    const bringBack = async () => {
      disasters.mount(node)
      if (starts) disasters.revive(node)
      await clock.sleep(60_000)
    }
    if (when === 'before the resume') {
      const { run } = await runUntilElection(simulation)
      await bringBack()
      return { simulation, result: await executeRun(compose(simulation), run) }
    }
    let returned: Promise<void> | undefined
    const reassign: typeof write.kafka.reassign = async (...request) => {
      const refused = await write.kafka.reassign(...request)
      returned ??= bringBack()
      await returned
      return refused
    }
    const deps = compose(simulation, { write: { ...write, kafka: { ...write.kafka, reassign } } })
    return { simulation, result: await executeRun(deps) }
  }

  it('the last leader returns, and kdr does not claim that its records are lost', async () => {
    const { simulation, result } = await runWithReturn('kafka3', true)
    expect(describePartitions(simulation), result.why).toEqual(['single-0 [1,2] 1'])
    expect(result.why).toContain('kdr has begun to start single-0 empty, and has not seen that happen')
    expect(result.why).not.toContain('accepted this loss')
  })

  it('a follower returns, and the advised run elects it', async () => {
    const { simulation, result } = await runWithReturn('kafka4', true)
    expect(result.hint, result.why).toMatch(/kdr recover multi-broker --gone 3$/)
    await executeRun(compose(simulation, { gone: [3] }))
    expect(describePartitions(simulation)).toEqual([expect.stringMatching(/^single-0 \[.,4\] 1$/)])
  })

  it.runIf(mode === 'kraft')('a follower returns, and kdr names a way if KRaft refuses to cancel', async () => {
    const { simulation } = await runWithReturn('kafka4', true)
    const write = refuseCancellations(simulation)
    const refused = await executeRun(compose(simulation, { gone: [3], write }))
    expect(refused.hint).toContain('--execute --additional')
    const advised = JSON.parse(/\{"version".*\]\}/.exec(refused.hint ?? '')?.[0] ?? '')
    await write.kafka.reassign(advised.partitions, NO_ABORT)
    const result = await executeRun(compose(simulation, { gone: [3], write }))
    expect(describePartitions(simulation), result.why).toEqual(['single-0 [1,2,4] 1'])
  })

  it("a follower's disk returns, and no run elects an empty replica", async () => {
    const { simulation, result } = await runWithReturn('kafka4', false)
    for (const { why } of [result, await executeRun(compose(simulation))])
      expect(why).toContain('kdr sees data on the disk of broker 4')
    expect(simulation.world.partitions().map(({ leader }) => leader)).toEqual([-1])
  })
})

it('replaces a reassignment of a lost partition that keeps a replica on a lost broker', async () => {
  const simulation = await openLostBrokers('kraft', [{ ...PAIRS, partitions: 1, assignments: [[3, 4]] }])
  await simulation.write.kafka.reassign([{ topic: 'pairs', partition: 0, replicas: [3, 2] }], NO_ABORT)
  const result = await executeRun(compose(simulation, { write: refuseCancellations(simulation) }))
  expect(describePartitions(simulation), result.why).toEqual(['pairs-0 [1,2] 0'])
})

it('keeps the replication factor, on different racks', async () => {
  const racks = ['a', 'a', 'b', 'b', 'b']
  const simulation = openSimulation({
    mode: 'kraft',
    brokers: 5,
    racks,
    topics: [{ ...PAIRS, partitions: 1, assignments: [[3, 4]] }],
  })
  for (const broker of [3, 4]) await simulation.faults.inject('wipe-broker', { broker }, NO_ABORT)
  await simulation.clock.sleep(30_000)
  const result = await executeRun(compose(simulation))
  expect(describePartitions(simulation), result.why).toEqual(['pairs-0 [1,5] 0'])
})

it('moves the other replicas if the loss is declined, and then starts only the partitions of --accept-loss', async () => {
  const simulation = await openLostBrokers('kraft')
  const declined = await executeRun(compose(simulation, { approver: createDrillApprover(false) }))
  const untouched = ['single-1 [3] offline', 'pairs-0 [3,4] offline', 'pairs-1 [1,2] 1']
  expect(describePartitions(simulation).slice(1), declined.why).toEqual(untouched)

  const grants = { allow: ['change', 'lose-data'], confirm: 'simulated', acceptLoss: ['single-1'] } as const
  const approver = createGrantApprover(grants, 'simulated')
  const result = await executeRun(compose(simulation, { approver }), declined.run)
  expect(result.lossAccepted, result.why).toEqual(['single-1'])
  expect(describePartitions(simulation).slice(1)).toEqual(untouched.with(0, 'single-1 [2] 0'))
})

it.each([
  ['_schemas', {}, 'kdr schemas export FILE'],
  ['__transaction_state', {}, 'stop all transactional producers'],
  ['archive', { 'remote.storage.enable': 'true' }, 'remote segments'],
])('only advises for %s, and ends the reassignment of an operator who follows that', async (name, configs, advice) => {
  const topic = { name, partitions: 1, assignments: [[3]], configs: { ...SINGLE.configs, ...configs } }
  const simulation = await openLostBrokers('kraft', [SINGLE, topic])
  const stopped = await executeRun(compose(simulation))
  expect(stopped).toMatchObject({ exit: 'stopped', hint: expect.stringContaining(advice) })
  expect(stopped.hint).not.toMatch(/delete the topic/)
  expect(describePartitions(simulation).slice(1)).toEqual([
    expect.stringMatching(/^single-1 \[.\] 0$/),
    `${name}-0 [3] offline`,
  ])

  await simulation.write.kafka.reassign([{ topic: name, partition: 0, replicas: [1] }], NO_ABORT)
  await simulation.write.kafka.electLeaders('unclean', [{ topic: name, partition: 0 }], NO_ABORT)
  const resumed = await executeRun(compose(simulation), stopped.run)
  expect(resumed, resumed.why).toMatchObject({ exit: 'breached', rpoRecords: null })
  expect(describePartitions(simulation)[2]).toBe(`${name}-0 [1] 0`)
})

it('takes the lost groups and the least loss from a saved state', async () => {
  const simulation = openSimulation({ mode: 'kraft', topics: [SINGLE, OFFSETS] })
  await simulation.write.kafka.append({ topic: 'single', partition: 1 }, [RECORD, RECORD], NO_ABORT)
  const position = { topic: 'single', partition: 0, offset: 0n, leaderEpoch: -1, metadata: null }
  // Group a is stored in partition 1, and group b in partition 0.
  for (const group of ['a', 'b']) await simulation.write.restore.commitOffsets(group, [position], NO_ABORT)
  await saveState(simulation)
  await simulation.faults.inject('wipe-broker', { broker: 3 }, NO_ABORT)
  await simulation.clock.sleep(30_000)
  const { lines } = await transcribeRun(compose(simulation, { scenario: protectedRunbook, gone: [3] }))
  const screen = lines.join(' ').replaceAll(/\s+/g, ' ')
  expect(screen).toContain('will be lost: at least 2 records')
  expect(screen).toContain('__consumer_offsets:1 stored lose their offsets (a)')
  expect(screen).toContain('Loss: at least 2 records')
})

it('reassigns nothing if the broker returns during the question', async () => {
  const simulation = await openLostBrokers('zookeeper', [SINGLE])
  const result = await executeRun(composeGoneRun(simulation, [3], { at: 'start-empty', returns: 3 }).deps)
  expect(
    result.gates.map(({ effect }) => effect),
    result.why,
  ).toContain('lose-data')
  expect(simulation.world.effects.filter(({ what }) => what === 'reassign')).toEqual([])
})

it('gives up no partition whose disk it sees', async () => {
  const simulation = openSimulation({ mode: 'kraft', topics: [SINGLE] })
  await simulation.faults.inject('kill-broker', { broker: 3 }, NO_ABORT)
  await simulation.clock.sleep(30_000)
  const result = await executeRun(compose(simulation, { gone: [3] }))
  expect(result.why).toContain('kdr sees data on the disk of broker 3')
  expect(describePartitions(simulation)[1]).toBe('single-1 [3] offline')
})

it('names a way to the best election if KRaft refuses the order with an unregistered broker', async () => {
  const { simulation, last } = await openStaggeredOutage('kraft')
  simulation.state.unregistered.add(3)
  const refused = await executeRun(compose(simulation, { gone: [3] }))
  expect(refused.hint, refused.why).toContain('unregistered, as broker 3 may be')

  const advised = JSON.parse(/\{"version".*\]\}/.exec(refused.hint ?? '')?.[0] ?? '')
  expect((await simulation.write.kafka.reassign(advised.partitions, NO_ABORT)).size).toBe(0)
  const result = await executeRun(compose(simulation, { gone: [3] }))
  expect(describePartitions(simulation), result.why).toEqual([0, 1, 2].map((at) => `events-${at} [1,2] 2`))
  expect(simulation.world.lost().map(({ value }) => `${value}`)).toEqual([last, last, last])
})

describeKillsAtChanges([
  {
    name: 'a lost partition starts empty',
    given: GIVEN,
    broken: () => openLostBrokers('kraft', [SINGLE]),
    outcome: 'unverified',
    same: describePartitions,
    invariants: ({ world }) => (world.lost().length <= 1 ? [] : ['a sound partition has lost its record']),
  },
])

const openCommandLine = useCommandLine()

it('names the last backup with the records and the affected groups, and no prune deletes that backup', async () => {
  const { deploy, kdr, store } = openCommandLine()
  const { write, faults, ports } = deploy({ mode: 'kraft', topics: [SINGLE, OFFSETS] })
  const append = (partition: number, count: number) =>
    write.kafka.append({ topic: 'single', partition }, Array(count).fill(RECORD), NO_ABORT)
  for (const partition of [0, 1]) await append(partition, 3)
  const position = { topic: 'single', partition: 1, offset: 3n, leaderEpoch: -1, metadata: null }
  for (const group of ['a', 'b']) await write.restore.commitOffsets(group, [position], NO_ABORT)
  const backup = /full_backup_\w+/.exec((await kdr('backup create')).text)?.[0]
  await faults.inject('wipe-broker', { broker: 3 }, NO_ABORT)
  await ports.clock.sleep(30_000)
  // This backup lacks the lost partition.
  expect((await kdr('backup create --full')).code).toBe(20)

  const grants = '--non-interactive --allow change,lose-data,delete --confirm prod'
  const recovered = await kdr(
    `recover multi-broker --gone 3 ${grants} --accept-loss single:1 --accept-loss __consumer_offsets:1`,
  )
  expect(recovered.code, recovered.text).toBe(9)
  expect(recovered.text).toContain('at least 3 records')
  expect(recovered.text).toContain(`kdr backup restore ${backup} all --topic single`)
  expect(recovered.text).toContain('single-1 ended at offset 0 and the group is at 3')
  expect(recovered.text).toContain('kdr recover offsets --group')

  await append(1, 5)
  for (const _ of [1, 2]) {
    expect((await kdr('backup create --full')).code).toBe(0)
    const pruned = await kdr(`backup prune --keep-full 1 --non-interactive --allow delete --confirm ${store}`)
    expect(pruned.code, pruned.text).toBe(0)
  }
  expect((await kdr('backup list')).text).toContain(backup)
})

it('reports no cut if the disk returns after a run that has stopped at the question', async () => {
  const { deploy, kdr } = openCommandLine()
  const cluster = deploy({ mode: 'kraft', topics: [SINGLE, { name: '__consumer_offsets', partitions: 1 }] })
  const at = { topic: 'single', partition: 1 }
  await cluster.write.kafka.append(at, Array(3).fill(RECORD), NO_ABORT)
  await cluster.write.restore.commitOffsets('a', [{ ...at, offset: 3n, leaderEpoch: -1, metadata: null }], NO_ABORT)
  await kdr('backup create')
  const disasters = getDisasters(cluster)
  disasters.unmount('kafka3')
  await cluster.ports.clock.sleep(30_000)
  const grants = '--non-interactive --allow restart,change,stop --confirm prod'
  expect((await kdr(`recover multi-broker --gone 3 ${grants}`)).code).toBe(4)

  disasters.mount('kafka3')
  const { text } = await kdr(`recover ${grants}`)
  expect(text).toContain('RECOVERED')
  expect(text).not.toMatch(/ended at offset|--after-loss|at least 3 records/)
})
