// What kdr sees of Kafka while brokers are missing. No call may fail or wait because of a dead or hung broker,
// and leaders are elected by Kafka's rules.
import { beforeAll, describe, expect, it } from 'vitest'
import { formatPartition, getLastKnownIsr, type PartitionRow, type PartitionTable } from '../../src/model/partitions.ts'
import type { TopicPartition } from '../../src/ports/kafka.ts'
import { makeKeyedRecord, readAllValues, waitForKdrTopicsDeleted } from './kafka.contract.ts'
import { hasLastKnownIsr } from './last-known-isr.ts'
import {
  BROKER_IDS,
  type ClusterSubject,
  captureErrorCode,
  eventually,
  hasFullIsr,
  healCluster,
  newDeadline,
  readBrokerNode,
  readMetadata,
  readPartitionRow,
  requireKnown,
  startBrokerNode,
  stopClusterNode,
  waitForHealthy,
  waitForUnregistered,
} from './subject.ts'

export const describeDegradedKafkaContract = (name: string, setUp: () => Promise<ClusterSubject>): void => {
  describe(`${name}: Kafka with brokers down`, () => {
    let subject: ClusterSubject
    beforeAll(async () => {
      subject = await setUp()
      await healCluster(subject)
    })
    testDeadBroker(() => subject)
    testHungBroker(() => subject)
    testLeaderlessPartition(() => subject)
    testAllBrokersDown(() => subject)
    testStaleReplica(() => subject)
  })
}

/** Returns the row once the broker is listed as leader and answers as one: other brokers may know before it does. */
const waitForLeader = (subject: ClusterSubject, broker: number, at: TopicPartition) =>
  eventually(subject, `broker ${broker} leads ${formatPartition(at)}`, async () => {
    const row = await readPartitionRow(subject, at.topic, at.partition)
    const [answer] = await subject.ports.kafka.endOfEpoch([{ ...at, epoch: row.leaderEpoch }], newDeadline(subject))
    return row.leader === broker && answer?.endOffset.known === true && row
  })

const testDeadBroker = (get: () => ClusterSubject): void => {
  const all = { topic: '__kdr_all', partition: 0 }

  it('moves leadership off a dead broker once its session expires', async () => {
    const { probe } = get().write
    await probe.createTopic(
      all.topic,
      [
        [1, 2, 3],
        [2, 3, 1],
      ],
      { 'min.insync.replicas': '2' },
      newDeadline(get()),
    )
    for (const text of ['a', 'b', 'c']) await probe.produce(all, [makeKeyedRecord(text)], newDeadline(get()))
    const before = await readPartitionRow(get(), all.topic)
    await get().faults.inject('kill-broker', { broker: 1 }, newDeadline(get()))
    const pings = await get().ports.kafka.ping(get().endpoints, newDeadline(get()))
    expect(pings.map((ping) => ping.answer)).toEqual(['refused', 'ready', 'ready'])

    await waitForUnregistered(get(), 1)
    const after = await eventually(get(), 'the ISR has shrunk', async () => {
      const row = await readPartitionRow(get(), all.topic)
      // A broker that knows of the death but not yet of the election shows no leader.
      return !row.isr.includes(1) && row.leader >= 0 && row
    })
    expect([after.leader, [...after.isr].sort()]).toEqual([2, [2, 3]])
    expect(after.leaderEpoch).toBeGreaterThan(before.leaderEpoch)
  })

  it("acknowledges writes at min ISR, and reports the dead broker's replica as unknown", async () => {
    expect(await get().write.probe.produce(all, [makeKeyedRecord('d')], newDeadline(get()))).toBe(3n)
    const { kafka } = get().ports
    const [dead] = await kafka.offsets({ kind: 'local-end', broker: 1 }, [all], newDeadline(get()))
    const [alive] = await kafka.offsets({ kind: 'local-end', broker: 3 }, [all], newDeadline(get()))
    expect([dead?.offset.known, alive && requireKnown(alive.offset)]).toEqual([false, 4n])
    const dirs = await kafka.logDirs(BROKER_IDS, newDeadline(get()))
    expect(BROKER_IDS.map((id) => dirs.get(id)?.known)).toEqual([false, true, true])
    expect(await kafka.reassigning(newDeadline(get()))).toEqual([])
  })

  it('does not elect a preferred replica that is out of sync', async () => {
    const refused = await get().write.kafka.electLeaders('preferred', [all], newDeadline(get()))
    expect([...refused.values()]).toEqual(['PREFERRED_LEADER_NOT_AVAILABLE'])
  })

  it('keeps the current leader after the preferred broker returns, until a preferred leader election', async () => {
    const { leaderEpoch } = await readPartitionRow(get(), all.topic)
    await startBrokerNode(get(), 1)
    await waitForHealthy(get())
    expect((await readPartitionRow(get(), all.topic)).leader).toBe(2)
    expect(await get().write.kafka.electLeaders('preferred', [all], newDeadline(get()))).toEqual(new Map())
    const elected = await waitForLeader(get(), 1, all)
    expect(elected.leaderEpoch).toBeGreaterThan(leaderEpoch)
    const [boundary] = await get().ports.kafka.endOfEpoch([{ ...all, epoch: leaderEpoch }], newDeadline(get()))
    expect(boundary && requireKnown(boundary.endOffset)).toBe(4n)
    expect(await readAllValues(get(), all)).toEqual(['a', 'b', 'c', 'd'])
  })
}

const testHungBroker = (get: () => ClusterSubject): void => {
  it('is not blocked by a broker that accepts connections but never responds', async () => {
    await get().faults.inject('hang-broker', { broker: 2 }, newDeadline(get()))
    const { clock, kafka } = get().ports
    const start = clock.monotonic()
    const pings = await kafka.ping(get().endpoints, newDeadline(get()))
    expect(pings.map((ping) => ping.answer)).toEqual(['ready', 'silent', 'ready'])
    expect((await readMetadata(get())).partitions.topics.map((topic) => topic.name)).toContain('__kdr_all')
    expect(clock.monotonic() - start).toBeLessThan(10_000)
    await waitForUnregistered(get(), 2)
    await healCluster(get())
  })
}

const testLeaderlessPartition = (get: () => ClusterSubject): void => {
  const two = { topic: '__kdr_two', partition: 0 }
  const all = { topic: '__kdr_all', partition: 0 }

  it('still lists every topic, and the last known ISR, while a partition has no leader', async () => {
    const { probe } = get().write
    await probe.createTopic(two.topic, [[3, 2]], { 'min.insync.replicas': '1' }, newDeadline(get()))
    await probe.produce(two, [makeKeyedRecord('kept')], newDeadline(get()))
    await get().faults.inject('kill-two', { broker: 3 }, newDeadline(get()))
    const row = await eventually(get(), 'the partition has no leader', async () => {
      const now = await readPartitionRow(get(), two.topic)
      const others = await readPartitionRow(get(), all.topic)
      return now.leader === -1 && others.isr.length === 1 && now
    })
    const names = (await readMetadata(get())).partitions.topics.map((topic) => topic.name)
    expect(names).toEqual(expect.arrayContaining([all.topic, two.topic]))
    expect(hasLastKnownIsr(row)).toBe(true)
  })

  it('does not acknowledge a record without a leader or below min ISR', async () => {
    const { probe, kafka } = get().write
    expect(await captureErrorCode(probe.produce(two, [makeKeyedRecord('x')], newDeadline(get())))).toBe('no-leader')
    expect(await captureErrorCode(probe.produce(all, [makeKeyedRecord('x')], newDeadline(get())))).toBe(
      'kafka-not-enough-replicas',
    )
    expect([...(await kafka.electLeaders('preferred', [two], newDeadline(get()))).values()]).toEqual([
      'PREFERRED_LEADER_NOT_AVAILABLE',
    ])
    const answers = await get().ports.kafka.offsets({ kind: 'high-watermark' }, [two, all], newDeadline(get()))
    expect(answers.map((answer) => answer.offset.known)).toEqual([false, true])
  })

  it('still has every record when the brokers are back', async () => {
    await healCluster(get())
    expect(await readAllValues(get(), two)).toEqual(['kept'])
    expect(await readAllValues(get(), all)).toEqual(['a', 'b', 'c', 'd'])
  })
}

const listControllerAddresses = async (subject: ClusterSubject): Promise<readonly string[]> =>
  (await subject.ports.platform.members(newDeadline(subject)))
    .filter(({ roles }) => roles.includes('controller'))
    .flatMap(({ addresses }) => addresses)

const serializeTable = (table: PartitionTable): string =>
  JSON.stringify(
    [...table.rows()].map((row) => {
      const info = table.topic(row.topic)
      return { ...row, unclean: info && requireKnown(info.uncleanElection), minIsr: info && requireKnown(info.minIsr) }
    }),
  )

const testAllBrokersDown = (get: () => ClusterSubject): void => {
  const loose = { topic: '__kdr_loose', partition: 0 }

  it('fails to read metadata from KRaft controllers in a ZooKeeper-based cluster', async ({ skip }) => {
    skip(get().mode !== 'zookeeper', 'does not apply to KRaft')
    const reading = get().ports.kafka.controllerMetadata(await listControllerAddresses(get()), newDeadline(get()))
    expect(await captureErrorCode(reading)).toBe('no-quorum-leader')
  })

  it('reads the same metadata from the controllers as from the brokers', async ({ skip }) => {
    skip(get().mode === 'zookeeper', 'does not apply to ZooKeeper')
    const { kafka } = get().ports
    const configs = { 'min.insync.replicas': '2', 'unclean.leader.election.enable': 'true' }
    await get().write.probe.createTopic(loose.topic, [[1, 2, 3]], configs, newDeadline(get()))
    await eventually(get(), 'brokers and controllers say the same', async () => {
      const view = await kafka.controllerMetadata(await listControllerAddresses(get()), newDeadline(get()))
      expect(view.registered).toEqual([1, 2, 3])
      return serializeTable(view.partitions) === serializeTable((await readMetadata(get())).partitions)
    })
  })

  it('still reads metadata from the controllers when every broker is down', async ({ skip }) => {
    skip(get().mode === 'zookeeper', 'does not apply to ZooKeeper')
    const { kafka } = get().ports
    const addresses = await listControllerAddresses(get())
    await get().faults.inject('kill-broker', { broker: 3 }, newDeadline(get()))
    await waitForUnregistered(get(), 3)
    for (const broker of [1, 2]) await get().faults.inject('kill-broker', { broker }, newDeadline(get()))
    const pings = await kafka.ping(get().endpoints, newDeadline(get()))
    expect(pings.map(({ answer }) => answer)).toEqual(['refused', 'refused', 'refused'])
    expect(await captureErrorCode(kafka.metadata(newDeadline(get())))).toBe('no-broker-answered')
    const view = await eventually(get(), 'the controllers have given all of them up', async () => {
      const now = await kafka.controllerMetadata(addresses, newDeadline(get()))
      return now.registered.length === 0 && now
    })
    const rows = [...view.partitions.rows()]
    expect(rows.every(({ leader }) => leader === -1)).toBe(true)
    expect(rows.every(hasLastKnownIsr)).toBe(true)
    const lost = rows.find(({ topic }) => topic === loose.topic)
    // Broker 3 left while the others were in sync, so the next leader must be one of the others.
    expect(getLastKnownIsr(lost ?? (rows[0] as PartitionRow))).not.toContain(3)
    const setting = view.partitions.topic(loose.topic)?.uncleanElection
    expect(setting && requireKnown(setting)).toBe(true)
    const others = view.partitions.topic('__kdr_all')?.uncleanElection
    expect(others && requireKnown(others)).toBe(false)
  })

  it('changes a topic config through the controllers while every broker is down', async ({ skip }) => {
    skip(get().mode === 'zookeeper', 'does not apply to ZooKeeper')
    await get().write.kafka.alterConfigs(
      { type: 'topic', name: loose.topic },
      { 'unclean.leader.election.enable': 'false' },
      newDeadline(get()),
    )
    await eventually(get(), 'it is off', async () => {
      const view = await get().ports.kafka.controllerMetadata(await listControllerAddresses(get()), newDeadline(get()))
      const setting = view.partitions.topic(loose.topic)?.uncleanElection
      return setting !== undefined && !requireKnown(setting)
    })
  })

  it('keeps the metadata of the controllers up to date after the brokers are back', async ({ skip }) => {
    skip(get().mode === 'zookeeper', 'does not apply to ZooKeeper')
    await healCluster(get())
    await get().write.probe.deleteTopic(loose.topic, newDeadline(get()))
    await eventually(get(), 'the controllers and the brokers have forgotten the topic', async () => {
      const view = await get().ports.kafka.controllerMetadata(await listControllerAddresses(get()), newDeadline(get()))
      const now = (await readMetadata(get())).partitions
      return view.partitions.topic(loose.topic) === undefined && serializeTable(view.partitions) === serializeTable(now)
    })
  })
}

const testStaleReplica = (get: () => ClusterSubject): void => {
  const stale = { topic: '__kdr_stale', partition: 0 }

  it('does not elect an out-of-sync replica automatically', async () => {
    const { probe } = get().write
    await probe.createTopic(stale.topic, [[2, 1]], { 'min.insync.replicas': '1' }, newDeadline(get()))
    await probe.produce(stale, [makeKeyedRecord('old')], newDeadline(get()))
    await stopClusterNode(get(), await readBrokerNode(get(), 1))
    expect((await readPartitionRow(get(), stale.topic)).isr).toEqual([2])
    await probe.produce(stale, [makeKeyedRecord('new')], newDeadline(get()))
    await get().faults.inject('kill-broker', { broker: 2 }, newDeadline(get()))
    await startBrokerNode(get(), 1)
    await waitForUnregistered(get(), 2)
    const row = await eventually(get(), 'broker 1 is back and leads nothing here', async () => {
      const view = await readMetadata(get())
      return view.brokers.some((broker) => broker.id === 1) && readPartitionRow(get(), stale.topic)
    })
    expect([row.leader, hasLastKnownIsr(row)]).toEqual([-1, true])
    await eventually(
      get(),
      'broker 1 answers',
      async () =>
        (await get().ports.kafka.offsets({ kind: 'local-end', broker: 1 }, [stale], newDeadline(get())))[0]?.offset
          .known,
    )
    const [local] = await get().ports.kafka.offsets({ kind: 'local-end', broker: 1 }, [stale], newDeadline(get()))
    expect(local && requireKnown(local.offset)).toBe(1n)
  })

  it('reorders the replicas of a partition without a leader, and changes nothing else', async () => {
    for (const replicas of [
      [1, 2],
      [2, 1],
    ]) {
      const before = await readPartitionRow(get(), stale.topic)
      expect(await get().write.kafka.reassign([{ ...stale, replicas }], newDeadline(get()))).toEqual(new Map())
      const after = await eventually(get(), `the order is ${replicas.join()}`, async () => {
        const row = await readPartitionRow(get(), stale.topic)
        return row.replicas.join() === replicas.join() && row
      })
      expect([after.leader, after.isr, after.elr, after.lastKnownElr]).toEqual([
        -1,
        before.isr,
        before.elr,
        before.lastKnownElr,
      ])
    }
    expect(await get().ports.kafka.reassigning(newDeadline(get()))).toEqual([])
  })

  it('elects the out-of-sync replica in an unclean election, which truncates the other replica', async () => {
    expect(await get().write.kafka.electLeaders('unclean', [stale], newDeadline(get()))).toEqual(new Map())
    await waitForLeader(get(), 1, stale)
    expect(await get().write.probe.produce(stale, [makeKeyedRecord('other')], newDeadline(get()))).toBe(1n)
    await healCluster(get())
    expect(hasFullIsr(await readPartitionRow(get(), stale.topic))).toBe(true)
    expect(await readAllValues(get(), stale)).toEqual(['old', 'other'])
    const [local] = await get().ports.kafka.offsets({ kind: 'local-end', broker: 2 }, [stale], newDeadline(get()))
    expect(local && requireKnown(local.offset)).toBe(2n)
  })

  it('deletes its test topics afterwards', async () => {
    for (const topic of ['__kdr_all', '__kdr_two', '__kdr_stale'])
      await get().write.probe.deleteTopic(topic, newDeadline(get()))
    await waitForKdrTopicsDeleted(get())
  })
}
