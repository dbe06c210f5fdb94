// What kdr needs from a healthy Kafka: metadata, offsets, its own topics, configuration, the quorum.
import { beforeAll, describe, expect, it } from 'vitest'
import { formatPartition } from '../../src/model/partitions.ts'
import type { TopicPartition } from '../../src/ports/kafka.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import {
  BROKER_IDS,
  type ClusterSubject,
  captureErrorCode,
  eventually,
  healCluster,
  newDeadline,
  readMetadata,
  readPartitionRow,
  requireKnown,
} from './subject.ts'

const TOPIC = '__kdr_contract'
const ROTATED_REPLICAS = [
  [1, 2, 3],
  [2, 3, 1],
  [3, 1, 2],
]
const FIRST_PARTITION = { topic: TOPIC, partition: 0 }

export const makeKeyedRecord = (text: string) => ({ key: Buffer.from(`key of ${text}`), value: Buffer.from(text) })

/** Every value from offset 0 on. */
export const readAllValues = async (subject: ClusterSubject, at: TopicPartition): Promise<readonly string[]> => {
  const values: string[] = []
  for (let offset = 0n; ;) {
    const { records, next } = await subject.ports.kafka.fetch(
      at,
      offset,
      { maxBytes: 1 << 20, maxWait: 200 },
      newDeadline(subject),
    )
    if (next === offset) return values
    values.push(...records.map((each) => each.value?.toString() ?? 'null'))
    offset = next
  }
}

/** Other brokers may list a deleted topic for a moment longer than the one that was asked. */
export const waitForKdrTopicsDeleted = (subject: ClusterSubject): Promise<true> =>
  eventually(subject, 'every topic of kdr is gone', async () =>
    (await readMetadata(subject)).partitions.topics.every((topic) => !topic.name.startsWith('__kdr_')),
  )

export const describeKafkaContract = (name: string, setUp: () => Promise<ClusterSubject>): void => {
  describe(`${name}: Kafka`, () => {
    let subject: ClusterSubject
    beforeAll(async () => {
      subject = await setUp()
      await healCluster(subject)
    })
    testClusterReads(() => subject)
    testCanaryTopics(() => subject)
    testRecords(() => subject)
    testTopicConfigs(() => subject)
    testReassignment(() => subject)
    testCleanup(() => subject)
  })
}

const testClusterReads = (get: () => ClusterSubject): void => {
  it('pings every broker', async () => {
    const pings = await get().ports.kafka.ping(get().endpoints, newDeadline(get()))
    expect(pings.map((ping) => [ping.endpoint, ping.answer, ping.id])).toEqual(
      get().endpoints.map((endpoint, at) => [endpoint, 'ready', at + 1]),
    )
  })

  it('reports a closed port as refused', async () => {
    const endpoint = await findClosedAddress()
    const [ping] = await get().ports.kafka.ping([endpoint], newDeadline(get()))
    expect(ping).toMatchObject({ endpoint, answer: 'refused', id: null })
  })

  it('lists the brokers, and confirms that no topic is hidden by ACLs', async () => {
    const view = await readMetadata(get())
    expect(view.brokers.map((broker) => [broker.id, broker.endpoint]).sort()).toEqual(
      get().endpoints.map((endpoint, at) => [at + 1, endpoint]),
    )
    expect(view.clusterId).toMatch(/^[\w-]{22}$/)
    expect(view.complete.known).toBe(true)
    if (get().mode === 'zookeeper') expect(BROKER_IDS).toContain(view.controllerId)
  })

  it('reads the log directories of every broker', async () => {
    const dirs = await get().ports.kafka.logDirs(BROKER_IDS, newDeadline(get()))
    for (const id of BROKER_IDS) {
      const known = dirs.get(id)
      expect(known && requireKnown(known)).toMatchObject([{ error: null }])
    }
  })

  it('reports no KRaft quorum for a ZooKeeper-based cluster', async ({ skip }) => {
    skip(get().mode !== 'zookeeper', 'does not apply to KRaft')
    expect(await get().ports.kafka.quorum(null, newDeadline(get()))).toBeNull()
  })

  it('reports a KRaft quorum with three voters and a leader', async ({ skip }) => {
    skip(get().mode === 'zookeeper', 'does not apply to ZooKeeper')
    const quorum = await get().ports.kafka.quorum(null, newDeadline(get()))
    expect(quorum?.voters).toHaveLength(3)
    expect(quorum?.voters.map((voter) => voter.id)).toContain(quorum?.leaderId)
    expect(quorum?.voters.find((voter) => voter.id === quorum?.leaderId)?.lastCaughtUpAgo).toBe(0)
  })

  it('reads the same quorum from the controllers as from the brokers', async ({ skip }) => {
    const { kafka, platform } = get().ports
    skip(get().mode === 'zookeeper', 'does not apply to ZooKeeper')
    skip(
      platform.kind !== 'process' && platform.kind !== 'simulated',
      'does not apply to containers, whose controller listener is not reachable from outside',
    )
    const quorum = await kafka.quorum(null, newDeadline(get()))
    const nodes = await platform.members(newDeadline(get()))
    const controllers = nodes.filter(({ roles }) => roles.join() === 'controller').flatMap(({ addresses }) => addresses)
    expect(controllers).toHaveLength(3)
    const own = await kafka.quorum(controllers, newDeadline(get()))
    expect([own?.leaderId, own?.voters.map(({ id }) => id).sort()]).toEqual([
      quorum?.leaderId,
      quorum?.voters.map(({ id }) => id).sort(),
    ])
    expect(await captureErrorCode(kafka.quorum([await findClosedAddress()], newDeadline(get())))).toBe(
      'no-quorum-leader',
    )
  })

  it('reports no reassignment on an idle cluster, and lists the consumer groups', async () => {
    expect(await get().ports.kafka.reassigning(newDeadline(get()))).toEqual([])
    expect(Array.isArray(await get().ports.kafka.groups(newDeadline(get())))).toBe(true)
  })

  it('describes an unknown group as dead, and never creates __consumer_offsets', async () => {
    const exists = async () =>
      (await readMetadata(get())).partitions.topics.some((topic) => topic.name === '__consumer_offsets')
    const before = await exists()
    const described = get().ports.kafka.describeGroup('__kdr_nobody', newDeadline(get()))
    expect(await described).toMatchObject({ state: 'Dead', members: [] })
    expect(await exists()).toBe(before)
  })

  it('fails an aborted call with the abort reason', async () => {
    const reason = new Error('enough')
    const caught = (call: Promise<unknown>) =>
      call.then(
        () => 'answered',
        (error) => error,
      )
    expect(await caught(get().ports.kafka.metadata(AbortSignal.abort(reason)))).toBe(reason)
    expect(await caught(get().ports.kafka.ping(get().endpoints, AbortSignal.abort(reason)))).toBe(reason)
  })
}

const testCanaryTopics = (get: () => ClusterSubject): void => {
  it('creates a topic with the given replica assignment', async () => {
    await get().write.probe.createTopic(TOPIC, ROTATED_REPLICAS, { 'min.insync.replicas': '2' }, newDeadline(get()))
    const { partitions } = await readMetadata(get())
    const rows = [...partitions.rows()].filter((row) => row.topic === TOPIC)
    expect(rows.map((row) => [row.partition, row.leader, row.replicas, [...row.isr].sort(), row.elr])).toEqual(
      ROTATED_REPLICAS.map((replicas, partition) => [partition, replicas[0], replicas, [1, 2, 3], []]),
    )
    const topic = partitions.topic(TOPIC)
    expect(topic).toMatchObject({ name: TOPIC, internal: false })
    // Kafka's own form (Uuid.toString): base64url.
    expect(topic?.id).toMatch(/^[\w-]{22}$/)
    expect(topic && requireKnown(topic.minIsr)).toBe(2)
    expect(topic && requireKnown(topic.uncleanElection)).toBe(false)
  })

  it('says which partitions a log directory has, if asked', async () => {
    const { kafka } = get().ports
    const dirs = await kafka.logDirs(BROKER_IDS, newDeadline(get()), { withPartitions: true })
    const { rows } = await kafka.partialMetadata([TOPIC], newDeadline(get()))
    expect(rows).not.toEqual([])
    for (const id of BROKER_IDS) {
      const known = dirs.get(id)
      const [dir] = known === undefined ? [] : requireKnown(known)
      for (const { partition, replicas } of rows)
        expect(dir?.partitions?.has(`${TOPIC}-${partition}`)).toBe(replicas.includes(id))
    }
  })

  it('fails to create a topic that already exists', async () => {
    expect(await captureErrorCode(get().write.probe.createTopic(TOPIC, ROTATED_REPLICAS, {}, newDeadline(get())))).toBe(
      'kafka-topic-already-exists',
    )
  })

  it("refuses a probe that would create, delete or write any topic but kdr's own test (canary) topics", async () => {
    const { probe } = get().write
    expect(await captureErrorCode(probe.createTopic('orders', ROTATED_REPLICAS, {}, newDeadline(get())))).toBe(
      'not-a-canary',
    )
    expect(await captureErrorCode(probe.deleteTopic('orders', newDeadline(get())))).toBe('not-a-canary')
    expect(
      await captureErrorCode(
        probe.produce({ topic: 'orders', partition: 0 }, [makeKeyedRecord('x')], newDeadline(get())),
      ),
    ).toBe('not-a-canary')
  })
}

const testRecords = (get: () => ClusterSubject): void => {
  it('reads back acknowledged records, including null keys and values', async () => {
    const { probe } = get().write
    expect(
      await probe.produce(
        FIRST_PARTITION,
        [makeKeyedRecord('one'), { key: Buffer.from('gone'), value: null }],
        newDeadline(get()),
      ),
    ).toBe(0n)
    expect(await probe.produce(FIRST_PARTITION, [{ key: null, value: Buffer.from('three') }], newDeadline(get()))).toBe(
      2n,
    )
    const { records: read, next } = await get().ports.kafka.fetch(
      FIRST_PARTITION,
      0n,
      { maxBytes: 1 << 20, maxWait: 500 },
      newDeadline(get()),
    )
    expect(read.map((each) => [each.offset, each.key?.toString() ?? null, each.value?.toString() ?? null])).toEqual([
      [0n, 'key of one', 'one'],
      [1n, 'gone', null],
      [2n, null, 'three'],
    ])
    expect(next).toBe(3n)
    const { clock } = get().ports
    for (const each of read) expect(Math.abs(each.timestamp - clock.now())).toBeLessThan(60_000)
  })

  it('returns no records at the log end offset, and fails beyond it', async () => {
    const { kafka } = get().ports
    expect(await kafka.fetch(FIRST_PARTITION, 3n, { maxBytes: 1 << 20, maxWait: 100 }, newDeadline(get()))).toEqual({
      records: [],
      next: 3n,
    })
    expect(
      await captureErrorCode(
        kafka.fetch(FIRST_PARTITION, 99n, { maxBytes: 1 << 20, maxWait: 100 }, newDeadline(get())),
      ),
    ).toBe('kafka-offset-out-of-range')
    expect(
      await captureErrorCode(
        kafka.fetch({ topic: '__kdr_none', partition: 0 }, 0n, { maxBytes: 1024, maxWait: 100 }, newDeadline(get())),
      ),
    ).toBe('no-leader')
  })

  it('returns a new record to a fetch that is waiting at the log end offset', async () => {
    const waiting = get().ports.kafka.fetch(
      FIRST_PARTITION,
      3n,
      { maxBytes: 1 << 20, maxWait: 10_000 },
      newDeadline(get()),
    )
    const [{ records: woken }] = await Promise.all([
      waiting,
      get().write.probe.produce(FIRST_PARTITION, [makeKeyedRecord('four')], newDeadline(get())),
    ])
    expect(woken.map((each) => each.value?.toString())).toEqual(['four'])
  })

  it('reads offsets by isolation level and by replica', async () => {
    const ask = async (question: Parameters<ClusterSubject['ports']['kafka']['offsets']>[0]) => {
      const [answer] = await get().ports.kafka.offsets(question, [FIRST_PARTITION], newDeadline(get()))
      return answer && requireKnown(answer.offset)
    }
    expect([
      await ask({ kind: 'log-start' }),
      await ask({ kind: 'high-watermark' }),
      await ask({ kind: 'last-stable' }),
    ]).toEqual([0n, 4n, 4n])
    for (const broker of BROKER_IDS) {
      expect([await ask({ kind: 'local-start', broker }), await ask({ kind: 'local-end', broker })]).toEqual([0n, 4n])
    }
  })

  it('finds offsets by timestamp', async () => {
    const ask = async (question: Parameters<ClusterSubject['ports']['kafka']['offsets']>[0]) => {
      const [answer] = await get().ports.kafka.offsets(question, [FIRST_PARTITION], newDeadline(get()))
      return answer && { offset: requireKnown(answer.offset), timestamp: answer.timestamp }
    }
    const latest = await ask({ kind: 'latest-time' })
    const { records } = await get().ports.kafka.fetch(
      FIRST_PARTITION,
      0n,
      { maxBytes: 1 << 20, maxWait: 100 },
      newDeadline(get()),
    )
    const times = records.map(({ timestamp }) => timestamp)
    expect(latest?.timestamp).toBe(Math.max(...times))
    expect(await ask({ kind: 'since', time: 0 })).toEqual({ offset: 0n, timestamp: times[0] })
    expect(await ask({ kind: 'since', time: Math.max(...times) + 1 })).toEqual({ offset: -1n, timestamp: undefined })
    expect(await ask({ kind: 'since-each', times: [0] })).toEqual({ offset: 0n, timestamp: times[0] })
    const ownTimes = { kind: 'since-each', times: [0, Math.max(...times) + 1] } as const
    const [, second] = await get().ports.kafka.offsets(
      ownTimes,
      [{ topic: TOPIC, partition: 1 }, FIRST_PARTITION],
      newDeadline(get()),
    )
    expect(second && requireKnown(second.offset)).toBe(-1n)
  })

  it('reports the offset of a missing partition as unknown, and still returns the others', async () => {
    const requested = [FIRST_PARTITION, { topic: '__kdr_none', partition: 0 }]
    const answers = await get().ports.kafka.offsets({ kind: 'high-watermark' }, requested, newDeadline(get()))
    expect(answers.map((answer) => [formatPartition(answer), answer.offset.known])).toEqual([
      [formatPartition(FIRST_PARTITION), true],
      ['__kdr_none-0', false],
    ])
  })

  it('appends records to any topic, in order and unchanged, and returns their offset', async () => {
    const at = { topic: TOPIC, partition: 2 }
    const { kafka } = get().write
    expect(
      await kafka.append(
        at,
        [
          { key: Buffer.from('a'), value: Buffer.from('1') },
          { key: null, value: null },
        ],
        newDeadline(get()),
      ),
    ).toBe(0n)
    expect(await kafka.append(at, [{ key: Buffer.from('a'), value: null }], newDeadline(get()))).toBe(2n)
    const { records: read } = await get().ports.kafka.fetch(
      at,
      0n,
      { maxBytes: 1 << 20, maxWait: 500 },
      newDeadline(get()),
    )
    expect(read.map((each) => [each.offset, each.key?.toString() ?? null, each.value?.toString() ?? null])).toEqual([
      [0n, 'a', '1'],
      [1n, null, null],
      [2n, 'a', null],
    ])
    expect(
      await captureErrorCode(
        kafka.append({ topic: '__kdr_none', partition: 0 }, [makeKeyedRecord('x')], newDeadline(get())),
      ),
    ).toBe('no-leader')
  })

  it('reads the end offset of a leader epoch', async () => {
    const { leaderEpoch } = await readPartitionRow(get(), TOPIC)
    const [answer] = await get().ports.kafka.endOfEpoch(
      [{ ...FIRST_PARTITION, epoch: leaderEpoch }],
      newDeadline(get()),
    )
    expect(answer && [requireKnown(answer.endOffset), answer.epoch]).toEqual([4n, leaderEpoch])
  })
}

const testTopicConfigs = (get: () => ClusterSubject): void => {
  const policy = async () => {
    const topic = (await readMetadata(get())).partitions.topic('__kdr_policy')
    return topic && [requireKnown(topic.minIsr), requireKnown(topic.uncleanElection)]
  }

  it('changes only the named topic config, and keeps the others', async () => {
    const { probe, kafka } = get().write
    await probe.createTopic(
      '__kdr_policy',
      [[1, 2, 3]],
      { 'min.insync.replicas': '3', 'unclean.leader.election.enable': 'true' },
      newDeadline(get()),
    )
    expect(await policy()).toEqual([3, true])
    await kafka.alterConfigs(
      { type: 'topic', name: '__kdr_policy' },
      { 'min.insync.replicas': '1' },
      newDeadline(get()),
    )
    await expect.poll(policy, { timeout: 30_000 }).toEqual([1, true])
    await kafka.alterConfigs(
      { type: 'topic', name: '__kdr_policy' },
      { 'unclean.leader.election.enable': null },
      newDeadline(get()),
    )
    await expect.poll(policy, { timeout: 30_000 }).toEqual([1, false])
  })

  it('fails to change the config of a topic that does not exist', async () => {
    const attempt = get().write.kafka.alterConfigs(
      { type: 'topic', name: '__kdr_none' },
      { 'min.insync.replicas': '1' },
      newDeadline(get()),
    )
    expect(await captureErrorCode(attempt)).toBe('kafka-unknown-topic-or-partition')
  })

  it('reports for each partition why no leader was elected', async () => {
    const requested = [FIRST_PARTITION, { topic: '__kdr_none', partition: 0 }]
    const refused = await get().write.kafka.electLeaders('preferred', requested, newDeadline(get()))
    expect(Object.fromEntries(refused)).toEqual({
      [formatPartition(FIRST_PARTITION)]: 'ELECTION_NOT_NEEDED',
      '__kdr_none-0': 'UNKNOWN_TOPIC_OR_PARTITION',
    })
  })
}

const testReassignment = (get: () => ClusterSubject): void => {
  const at = { topic: '__kdr_moving', partition: 0 }
  const replicas = async () => (await readPartitionRow(get(), at.topic)).replicas

  it('reads effective configs by key, and reports missing topics and brokers as unknown', async () => {
    const { kafka } = get().ports
    await get().write.probe.createTopic(at.topic, [[1, 2]], { 'min.insync.replicas': '1' }, newDeadline(get()))
    const topics = await kafka.configs(
      'topic',
      [at.topic, '__kdr_none'],
      ['min.insync.replicas', 'unclean.leader.election.enable'],
      newDeadline(get()),
    )
    const own = topics.get(at.topic)
    expect(own && [...requireKnown(own)].sort()).toEqual([
      ['min.insync.replicas', '1'],
      ['unclean.leader.election.enable', 'false'],
    ])
    expect(topics.get('__kdr_none')?.known).toBe(false)
    expect(
      (await kafka.configs('broker', ['9'], ['leader.replication.throttled.rate'], newDeadline(get()))).get('9')?.known,
    ).toBe(false)
  })

  it('throttles brokers and topics, and removes the throttles', async () => {
    const { kafka } = get().write
    const rate = 'follower.replication.throttled.rate'
    const list = 'follower.replication.throttled.replicas'
    const readBrokerThrottle = async () => {
      const found = (await get().ports.kafka.configs('broker', ['3'], [rate], newDeadline(get()))).get('3')
      return found && (requireKnown(found).get(rate) ?? null)
    }
    const readTopicThrottle = async () => {
      const found = (await get().ports.kafka.configs('topic', [at.topic], [list], newDeadline(get()))).get(at.topic)
      return found && (requireKnown(found).get(list) || null)
    }
    await kafka.alterConfigs({ type: 'broker', name: '3' }, { [rate]: '10000000' }, newDeadline(get()))
    await kafka.alterConfigs({ type: 'topic', name: at.topic }, { [list]: '*' }, newDeadline(get()))
    await eventually(
      get(),
      'both are throttled',
      async () => (await readBrokerThrottle()) === '10000000' && (await readTopicThrottle()) === '*',
    )
    await kafka.alterConfigs({ type: 'broker', name: '3' }, { [rate]: null }, newDeadline(get()))
    await kafka.alterConfigs({ type: 'topic', name: at.topic }, { [list]: null }, newDeadline(get()))
    await eventually(
      get(),
      'neither is throttled',
      async () => (await readBrokerThrottle()) === null && (await readTopicThrottle()) === null,
    )
  })

  it('moves a partition with its records to other replicas', async () => {
    for (const text of ['a', 'b']) await get().write.probe.produce(at, [makeKeyedRecord(text)], newDeadline(get()))
    expect(await get().write.kafka.reassign([{ ...at, replicas: [3, 2] }], newDeadline(get()))).toEqual(new Map())
    await eventually(get(), 'it was moved', async () => {
      const row = await readPartitionRow(get(), at.topic)
      const answer = await get().ports.kafka.offsets({ kind: 'high-watermark' }, [at], newDeadline(get()))
      return (
        (await get().ports.kafka.reassigning(newDeadline(get()))).length === 0 &&
        row.replicas.join() === '3,2' &&
        row.isr.length === 2 &&
        answer[0]?.offset.known
      )
    })
    // The new leader may not know yet that it leads, and the other brokers may not know it either.
    expect(await eventually(get(), 'it is read', () => readAllValues(get(), at).catch(() => null))).toEqual(['a', 'b'])
  })

  it('rejects a reassignment to an unknown broker, and a cancellation when no reassignment is running', async () => {
    const { kafka } = get().write
    expect(Object.fromEntries(await kafka.reassign([{ ...at, replicas: [2, 9] }], newDeadline(get())))).toEqual({
      '__kdr_moving-0': 'INVALID_REPLICA_ASSIGNMENT',
    })
    expect(Object.fromEntries(await kafka.reassign([{ ...at, replicas: null }], newDeadline(get())))).toEqual({
      '__kdr_moving-0': 'NO_REASSIGNMENT_IN_PROGRESS',
    })
    expect(await replicas()).toEqual([3, 2])
  })

  it("reads the leader epoch of a replica's last record, and none for an empty log", async () => {
    const ask = async (partition: TopicPartition, broker: number) =>
      (await get().ports.kafka.offsets({ kind: 'local-epoch', broker }, [partition], newDeadline(get())))[0]
        ?.leaderEpoch
    const [follower = null, leader = null] = [await ask(at, 2), await ask(at, 3)]
    expect(follower).toBeGreaterThanOrEqual(0)
    // On 3.5 a leader reports its current epoch, which may have no record yet.
    expect(leader).toBeGreaterThanOrEqual(follower ?? Number.NaN)
    await get().write.probe.createTopic('__kdr_empty', [[1]], {}, newDeadline(get()))
    expect(await ask({ topic: '__kdr_empty', partition: 0 }, 1)).toBeNull()
  })

  it('reports no open transactions, from partitions or coordinators, on an idle cluster', async () => {
    const { kafka } = get().ports
    const answers = await kafka.producers([at, { topic: '__kdr_none', partition: 0 }], newDeadline(get()))
    expect(
      answers.map(({ producers }) =>
        producers.known ? producers.value.filter(({ openSince }) => openSince !== null) : null,
      ),
    ).toEqual([[], null])
    expect(await kafka.transactions(newDeadline(get()))).toEqual([])
  })
}

const testCleanup = (get: () => ClusterSubject): void => {
  it("deletes kdr's own test (canary) topics, and ignores a missing topic", async () => {
    for (const topic of [TOPIC, '__kdr_policy', '__kdr_moving', '__kdr_empty', '__kdr_none'])
      await get().write.probe.deleteTopic(topic, newDeadline(get()))
    await waitForKdrTopicsDeleted(get())
  })
}
