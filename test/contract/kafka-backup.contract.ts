// What a backup reads from Kafka and a restore puts back, apart from records: topics, overrides, groups, ACLs and
// quotas.
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { GroupOffset, NewTopic } from '../../src/ports/kafka-backup.ts'
import {
  type ClusterSubject,
  captureErrorCode,
  eventually,
  healCluster,
  newDeadline,
  readMetadata,
  requireKnown,
} from './subject.ts'

const PREFIX = 'backup-contract'
const TOPIC = `${PREFIX}.orders`
const OTHER_TOPIC = `${PREFIX}.payments`
const GROUP = `${PREFIX}-group`
/** Longer than a small response, and not ASCII: Kafka Streams stores its own bytes there. */
const OFFSET_METADATA = `AQAAAYr5π${'x'.repeat(300)}`

const makeNewTopic = (name: string, more: Partial<NewTopic> = {}): NewTopic => ({
  name,
  partitions: 2,
  replicationFactor: 3,
  configs: {},
  ...more,
})
const makeGroupOffset = (partition: number, at: bigint, committedMetadata: string | null = ''): GroupOffset => ({
  topic: TOPIC,
  partition,
  offset: at,
  leaderEpoch: -1,
  metadata: committedMetadata,
})

export const describeKafkaBackupContract = (name: string, setUp: () => Promise<ClusterSubject>): void => {
  describe(`${name}: Kafka requests for backup and restore`, () => {
    let subject: ClusterSubject
    beforeAll(async () => {
      subject = await setUp()
      await healCluster(subject)
    })
    afterAll(async () => {
      await subject.write.restore.deleteTopics([TOPIC, OTHER_TOPIC], newDeadline(subject))
    })
    testTopics(() => subject)
    testDeleteRecords(() => subject)
    testGroupOffsets(() => subject)
    testAclsAndQuotas(() => subject)
    testDeleteTopics(() => subject)
  })
}

const testTopics = (get: () => ClusterSubject): void => {
  it('creates several topics at once, and reports why others were rejected', async () => {
    const { restore } = get().write
    const refused = await restore.createTopics(
      [
        makeNewTopic(TOPIC, {
          configs: { 'retention.ms': '-1', 'cleanup.policy': 'delete', 'min.insync.replicas': '2' },
        }),
        makeNewTopic(OTHER_TOPIC, { partitions: 1, replicationFactor: 1, configs: { 'min.insync.replicas': '1' } }),
        makeNewTopic(`${PREFIX}.too-many-replicas`, { replicationFactor: 9 }),
        makeNewTopic(`${PREFIX} no name`),
      ],
      newDeadline(get()),
    )
    expect([...refused.keys()].sort()).toEqual([`${PREFIX} no name`, `${PREFIX}.too-many-replicas`])
    expect(refused.get(`${PREFIX}.too-many-replicas`)).toMatch(/^INVALID_REPLICATION_FACTOR: ./)
    expect(refused.get(`${PREFIX} no name`)).toMatch(/^INVALID_TOPIC_EXCEPTION: ./)
    const again = await restore.createTopics([makeNewTopic(TOPIC)], newDeadline(get()))
    expect(again.get(TOPIC)).toMatch(/^TOPIC_ALREADY_EXISTS/)
    const ends = await get().ports.kafka.offsets(
      { kind: 'high-watermark' },
      [{ topic: TOPIC, partition: 1 }],
      newDeadline(get()),
    )
    expect(ends.map((end) => requireKnown(end.offset))).toEqual([0n])
  })

  it('validates new topics without creating them', async () => {
    const { backup } = get().ports
    const requested = [
      makeNewTopic(TOPIC),
      makeNewTopic(`${PREFIX}.possible`),
      makeNewTopic(`${PREFIX}.too-many-replicas`, { replicationFactor: 9 }),
    ]
    const refused = await backup.validateTopics(requested, newDeadline(get()))
    expect([...refused].map(([name, message]) => [name, message.split(':')[0]]).sort()).toEqual([
      [TOPIC, 'TOPIC_ALREADY_EXISTS'],
      [`${PREFIX}.too-many-replicas`, 'INVALID_REPLICATION_FACTOR'],
    ])
    expect((await backup.topics([`${PREFIX}.possible`], newDeadline(get()))).topics).toEqual([])
  })

  it('reports every operation as authorized if the cluster has no authorizer', async () => {
    const permits = await get().ports.backup.authorizedOperations(
      [TOPIC, `${PREFIX}.none`],
      [GROUP],
      newDeadline(get()),
    )
    expect(permits.principal).toBe('User:ANONYMOUS')
    for (const operation of ['ALTER', 'ALTER_CONFIGS', 'CREATE'])
      expect(requireKnown(permits.cluster).has(operation)).toBe(true)
    expect([...permits.topics.keys(), ...permits.groups.keys()]).toEqual([TOPIC, `${PREFIX}.none`, GROUP])
    for (const allowed of [...permits.topics.values(), ...permits.groups.values()])
      expect(requireKnown(allowed).has('READ')).toBe(true)
  })

  it('reads topics with their ids, and reports the topics that do not exist', async () => {
    const read = await get().ports.backup.topics([TOPIC, `${PREFIX}.none`], newDeadline(get()))
    expect(read.clusterId).toMatch(/^[\w-]{22}$/)
    expect(read.brokers.map(({ id, endpoint }) => [id, endpoint]).sort()).toEqual(
      get().endpoints.map((endpoint, at) => [at + 1, endpoint]),
    )
    expect(read.missing).toEqual([{ topic: `${PREFIX}.none`, error: 'UNKNOWN_TOPIC_OR_PARTITION' }])
    expect(requireKnown(read.complete)).toBe(true)
    const [only, ...more] = read.topics
    expect(more).toEqual([])
    expect(only).toMatchObject({ name: TOPIC, internal: false, id: expect.stringMatching(/^[\w-]{22}$/) })
    expect(only?.partitions.map(({ partition }) => partition)).toEqual([0, 1])
    for (const row of only?.partitions ?? []) {
      expect([...row.replicas].sort()).toEqual([1, 2, 3])
      expect(row.replicas).toContain(row.leader)
      expect(row.leaderEpoch).toBeGreaterThanOrEqual(0)
    }
  })

  it('reads every topic, with the same ids as Metadata', async () => {
    const { topics: all, missing } = await get().ports.backup.topics(null, newDeadline(get()))
    const { partitions } = await readMetadata(get())
    const ids = (list: readonly { readonly name: string; readonly id: string | null }[]) =>
      list.map(({ name, id }) => `${name} ${id}`).sort()
    expect(ids(all)).toEqual(ids(partitions.topics))
    expect(missing).toEqual([])
  })

  it('adds partitions to a topic, and refuses a count that is not higher', async () => {
    const [{ restore }, name] = [get().write, `${PREFIX}.grown`]
    const grow = async (topic: string) =>
      (await restore.createPartitions(new Map([[topic, 3]]), newDeadline(get()))).get(topic)?.split(':')[0]
    await restore.createTopics([{ name, partitions: 1, replicationFactor: 1, configs: {} }], newDeadline(get()))
    expect(await grow(name)).toBeUndefined()
    expect((await get().ports.backup.topics([name], newDeadline(get()))).topics[0]?.partitions).toHaveLength(3)
    expect(await grow(name)).toBe('INVALID_PARTITIONS')
    expect(await grow(`${PREFIX}.none`)).toBe('UNKNOWN_TOPIC_OR_PARTITION')
    await restore.deleteTopics([name], newDeadline(get()))
  })

  it('alters the configs of several topics at once, and reports why others were rejected', async () => {
    const { restore } = get().write
    const changes = new Map([
      [TOPIC, { 'max.message.bytes': '2000000', 'segment.ms': '86400000' }],
      [`${PREFIX}.none`, { 'segment.ms': '86400000' }],
      [OTHER_TOPIC, { 'segment.ms': '3600000' }],
    ])
    const refused = await restore.alterTopics(changes, newDeadline(get()))
    expect([...refused].map(([name, message]) => [name, message.split(':')[0]])).toEqual([
      [`${PREFIX}.none`, 'UNKNOWN_TOPIC_OR_PARTITION'],
    ])
    const readSetting = async (key: string) => {
      const overrides = await get().ports.backup.topicOverrides([TOPIC, OTHER_TOPIC], newDeadline(get()))
      return [...overrides.values()].map((configs) => requireKnown(configs).get(key))
    }
    // With KRaft, brokers learn of a change after the controller has answered.
    const waitForSegmentMs = (values: readonly (string | undefined)[]) =>
      eventually(
        get(),
        `segment.ms is ${values.join()}`,
        async () => (await readSetting('segment.ms')).join() === values.join(),
      )
    await waitForSegmentMs(['86400000', '3600000'])
    const removed = { 'max.message.bytes': null, 'segment.ms': null }
    expect(
      (await restore.alterTopics(new Map([TOPIC, OTHER_TOPIC].map((name) => [name, removed])), newDeadline(get())))
        .size,
    ).toBe(0)
    await waitForSegmentMs([undefined, undefined])
    expect(await readSetting('min.insync.replicas')).toEqual(['2', '1'])
  })

  it('reads only the configs that are overridden on a topic', async () => {
    const overrides = await get().ports.backup.topicOverrides(
      [TOPIC, OTHER_TOPIC, `${PREFIX}.none`],
      newDeadline(get()),
    )
    const own = (name: string) => {
      const configs = overrides.get(name)
      return configs === undefined ? undefined : Object.fromEntries(requireKnown(configs))
    }
    expect(own(TOPIC)).toEqual({ 'retention.ms': '-1', 'cleanup.policy': 'delete', 'min.insync.replicas': '2' })
    expect(own(OTHER_TOPIC)).toEqual({ 'min.insync.replicas': '1' })
    expect(overrides.get(`${PREFIX}.none`)).toMatchObject({
      known: false,
      why: expect.stringContaining('UNKNOWN_TOPIC_OR_PARTITION'),
    })
  })
}

const testDeleteRecords = (get: () => ClusterSubject): void => {
  const at = { topic: TOPIC, partition: 0 }
  const start = async () => {
    const [answer] = await get().ports.kafka.offsets({ kind: 'log-start' }, [at], newDeadline(get()))
    return answer === undefined ? null : requireKnown(answer.offset)
  }

  it('deletes records from the beginning of a log', async () => {
    const records = Array.from({ length: 10 }, (_, index) => ({ key: null, value: Buffer.from(`${index}`) }))
    await get().write.kafka.append(at, records, newDeadline(get()))
    const { deleteRecords } = get().write.restore
    await deleteRecords(
      [
        { ...at, before: 4n },
        { topic: TOPIC, partition: 1, before: -1n },
      ],
      newDeadline(get()),
    )
    expect(await start()).toBe(4n)
    const { records: left } = await get().ports.kafka.fetch(
      at,
      4n,
      { maxBytes: 1 << 20, maxWait: 200 },
      newDeadline(get()),
    )
    expect(left.map(({ offset: each }) => each).at(0)).toBe(4n)
    expect(
      await captureErrorCode(get().ports.kafka.fetch(at, 3n, { maxBytes: 1 << 20, maxWait: 200 }, newDeadline(get()))),
    ).toBe('kafka-offset-out-of-range')
    await deleteRecords([{ ...at, before: -1n }], newDeadline(get()))
    expect(await start()).toBe(10n)
  })

  it('does not delete beyond the log end offset', async () => {
    expect(
      await captureErrorCode(get().write.restore.deleteRecords([{ ...at, before: 11n }], newDeadline(get()))),
    ).toBe('kafka-offset-out-of-range')
    expect(
      await captureErrorCode(
        get().write.restore.deleteRecords([{ topic: `${PREFIX}.none`, partition: 0, before: 0n }], newDeadline(get())),
      ),
    ).toBe('kafka-unknown-topic-or-partition')
  })
}

const testGroupOffsets = (get: () => ClusterSubject): void => {
  const read = async (names: readonly string[] | null) =>
    get().ports.backup.groupOffsets(names, newDeadline(get(), 60_000))

  it('commits offsets for an empty group, and reads them back with their metadata', async () => {
    await get().write.restore.commitOffsets(
      GROUP,
      [makeGroupOffset(0, 7n, OFFSET_METADATA), makeGroupOffset(1, 0n)],
      newDeadline(get(), 60_000),
    )
    const [group] = await read([GROUP])
    expect(group).toMatchObject({ group: GROUP, state: 'Empty' })
    expect([...(group?.offsets ?? [])].sort((a, b) => a.partition - b.partition)).toEqual([
      makeGroupOffset(0, 7n, OFFSET_METADATA),
      makeGroupOffset(1, 0n),
    ])
  })

  it('updates the committed offset of one partition, and keeps the others', async () => {
    await get().write.restore.commitOffsets(GROUP, [makeGroupOffset(1, 42n)], newDeadline(get()))
    const [group] = await read([GROUP])
    expect(group?.offsets.map(({ partition, offset: each }) => `${partition} ${each}`).sort()).toEqual(['0 7', '1 42'])
  })

  it('finds the consumer groups that any broker coordinates, and reports an unknown group as dead', async () => {
    const names = Array.from({ length: 12 }, (_, at) => `${GROUP}-${at}`)
    for (const name of names)
      await get().write.restore.commitOffsets(name, [makeGroupOffset(0, 3n)], newDeadline(get()))
    const all = await read(null)
    const found = all.filter(({ group }) => group.startsWith(GROUP))
    expect(found.map(({ group }) => group)).toEqual([GROUP, ...names].sort())
    expect(found.every(({ offsets }) => offsets.length > 0)).toBe(true)
    expect((await get().ports.backup.groupNames(newDeadline(get()))).filter((name) => name.startsWith(GROUP))).toEqual(
      [GROUP, ...names].sort(),
    )
    expect(await read([`${PREFIX}-nobody`])).toEqual([
      { group: `${PREFIX}-nobody`, state: 'Dead', protocolType: '', offsets: [] },
    ])
  })
}

const testAclsAndQuotas = (get: () => ClusterSubject): void => {
  it('reports no ACLs, and fails to create any, if the cluster has no authorizer', async () => {
    expect(requireKnown(await get().ports.backup.acls(newDeadline(get())))).toEqual([])
    const acl = {
      resourceType: 'TOPIC',
      resourceName: TOPIC,
      patternType: 'LITERAL',
      principal: 'User:reader',
      host: '*',
      operation: 'READ',
      permission: 'ALLOW',
    }
    expect(await captureErrorCode(get().write.restore.createAcls([acl], newDeadline(get())))).toBe(
      'kafka-security-disabled',
    )
  })

  it('sets user, client and default quotas, and reads them back', async () => {
    const user = [{ type: 'user', name: `${PREFIX}-user` }]
    const quotas = [
      { entity: user, values: { producer_byte_rate: 1024, consumer_byte_rate: 2048 } },
      { entity: [...user, { type: 'client-id', name: null }], values: { request_percentage: 12.5 } },
      { entity: [{ type: 'client-id', name: `${PREFIX}-client` }], values: { consumer_byte_rate: 4096 } },
    ]
    await get().write.restore.alterQuotas(quotas, newDeadline(get()))
    const formatQuotas = (
      list: readonly {
        readonly entity: readonly { readonly type: string; readonly name: string | null }[]
        readonly values: object
      }[],
    ) =>
      list
        .filter(({ entity }) => entity.some(({ name }) => name?.startsWith(PREFIX)))
        .map(({ entity, values }) =>
          JSON.stringify([entity.map(({ type, name }) => `${type}=${name}`).sort(), Object.entries(values).sort()]),
        )
        .sort()
    // The read may go to another broker than the write did.
    for (const port of [get().ports.backup, get().ports.kafka])
      await eventually(
        get(),
        'the quotas are read back',
        async () =>
          formatQuotas(requireKnown(await port.quotas(newDeadline(get())))).join() === formatQuotas(quotas).join(),
      )
  })

  it('returns an empty list of SCRAM users for a cluster that has none', async () => {
    expect(requireKnown(await get().ports.backup.scramUsers(newDeadline(get())))).toEqual([])
  })
}

const testDeleteTopics = (get: () => ClusterSubject): void => {
  it('deletes topics with their group offsets, and ignores missing topics', async () => {
    await get().write.restore.deleteTopics([TOPIC, OTHER_TOPIC, `${PREFIX}.none`], newDeadline(get(), 60_000))
    const { topics: left } = await get().ports.backup.topics(null, newDeadline(get()))
    expect(left.filter(({ name }) => name.startsWith(PREFIX))).toEqual([])
    await eventually(get(), 'the group has forgotten the topic', async () => {
      const [group] = await get().ports.backup.groupOffsets([GROUP], newDeadline(get()))
      return group?.offsets.length === 0
    })
  })
}
