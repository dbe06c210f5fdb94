// Makes complete backups in a folder and reads them back: they must have the committed records, chains must have no
// gaps, and a stopped backup must leave no files.
import fs from 'node:fs'
import path from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { openDirectoryStore } from '../../../../src/adapters/directory/open-directory.ts'
import {
  createSeededRandom,
  createSimClock,
  ProcessLife,
  VirtualTime,
} from '../../../../src/adapters/simulated/clock.ts'
import { createBackup } from '../../../../src/backup/create/create-backup.ts'
import type { BackupEvent, CreateBackupOptions, CreateBackupPorts } from '../../../../src/backup/create/options.ts'
import { openBackupChain } from '../../../../src/backup/read/chain.ts'
import { openArchive } from '../../../../src/backup/read/read-archive.ts'
import { verifyArchiveRecords } from '../../../../src/backup/verify/verify-records.ts'
import { KdrError } from '../../../../src/errors.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import { walkBatches } from '../../../../src/model/batches/batch.ts'
import { decodeRecords } from '../../../../src/model/batches/records.ts'
import { known, unknown } from '../../../../src/model/known.ts'
import {
  FakeCluster,
  makeBatch,
  makeCompactedBatch,
  makeFakePartition,
  makeTransactionMarker,
  TRANSACTIONAL_BIT,
} from '../../../helpers/fake-cluster.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { makeNoise } from '../../../helpers/sample-archive.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

let cluster: FakeCluster
let folder: string
let store: ReturnType<typeof openDirectoryStore>
let notes: string[]
let clock: ReturnType<typeof createSimClock>
/** Creates a backup. The tests can replace the ports, to make them fail. */
let ports: CreateBackupPorts

beforeEach(() => {
  cluster = new FakeCluster()
  folder = createTestFolder('create')
  store = openDirectoryStore({ path: folder })
  notes = []
  clock = createSimClock(new VirtualTime(), createSeededRandom(1, 'clock'), new ProcessLife(1))
  ports = { backup: cluster.backup, kafka: cluster.kafka, schemas: async () => null, store, clock }
})

afterEach(async () => {
  await store.close()
})

const create = async (
  change: Partial<CreateBackupOptions> = {},
  change2: Partial<CreateBackupPorts> = {},
  until = NO_ABORT,
) => {
  const options: CreateBackupOptions = {
    type: 'auto',
    topics: [],
    schemasTopic: '_schemas',
    compression: 'auto',
    encryption: null,
    bytesPerSecond: null,
    rack: null,
    parallel: 3,
    kdrVersion: '0.2.0',
    holder: 'a test',
    ...change,
  }
  const tell = (event: BackupEvent) => {
    if (event.type === 'note') notes.push(spellCommands(event.text))
  }
  try {
    return await createBackup(options, { ...ports, ...change2 }, tell, until)
  } finally {
    expect(cluster.unreleased).toBe(0)
  }
}

/** The offsets in a backup, by partition. */
const contentOf = async (name: string) => {
  const archive = await openArchive(store, name, null, NO_ABORT)
  const kept: Record<string, number[]> = {}
  for (const partition of archive.manifest.partitions) {
    const offsets: number[] = []
    for (const segment of partition.segments) {
      const { bytes, release } = await archive.segment(partition, segment, NO_ABORT)
      for (const batch of walkBatches(bytes)) offsets.push(...decodeRecords(batch).map(({ offset }) => Number(offset)))
      release()
    }
    kept[`${partition.topic}-${partition.partition}`] = offsets
    expect(partition.records).toBe(offsets.length)
  }
  return { archive, kept, metadata: await archive.metadata(NO_ABORT) }
}

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at)
const files = () => fs.readdirSync(folder).filter((name) => !name.includes('lock'))

const group = (name: string, topic: string, offset: bigint) => ({
  group: name,
  state: 'Empty',
  protocolType: 'consumer',
  offsets: [{ topic, partition: 0, offset, leaderEpoch: -1, metadata: 'kept' }],
})

describe('a full backup', () => {
  it('contains all committed records and the consumer group offsets, and is marked complete', async () => {
    cluster.topic(
      'orders',
      makeFakePartition(makeBatch(0, 10), makeBatch(10, 20, { codec: 1 })),
      makeFakePartition(makeCompactedBatch(0, 10, [1, 3])),
      makeFakePartition(),
    )
    cluster.topic('__consumer_offsets', makeFakePartition(makeBatch(0, 10)))
    cluster.topic('_schemas', makeFakePartition(makeBatch(0, 1)))
    cluster.groups = [group('billing', 'orders', 13n), group('old', 'gone', 3n)]
    const result = await create()
    expect(result).toMatchObject({
      type: 'full',
      status: 'complete',
      topics: 2,
      records: 23,
      gaps: [],
      incomplete: [],
      forcedFull: null,
      parent: null,
    })
    expect(result.name).toBe('full_backup_20260115_030000')
    const { archive, kept, metadata } = await contentOf(result.name)
    expect(kept).toEqual({ '_schemas-0': [0], 'orders-0': range(0, 20), 'orders-1': [1, 3], 'orders-2': [] })
    expect(archive.manifest.topics).toEqual(['_schemas', 'orders'])
    expect(archive.manifest.left_out).toMatchObject([{ topic: '__consumer_offsets' }])
    expect(metadata.groups).toEqual([
      {
        group: 'billing',
        state: 'Empty',
        protocolType: 'consumer',
        offsets: [
          { topic: 'orders', partition: 0, offset: '13', leaderEpoch: -1, metadata: 'kept', archivedIndex: 13 },
        ],
      },
    ])
    expect(metadata.topics).toMatchObject([
      { name: '_schemas', internal: true },
      { name: 'orders', internal: false, partitions: 3 },
    ])
    expect(archive.backupManifest).toMatchObject({ status: 'complete', records: 23 })
  })

  it('reads the group offsets first, then the end offsets, then the records', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    const order: string[] = []
    cluster.onFetch = () => {
      order.push('fetch')
    }
    const backup = { ...cluster.backup, groupOffsets: async () => [order.push('groups')].flatMap(() => []) }
    const kafka = {
      ...cluster.kafka,
      offsets: async (...asked: Parameters<typeof cluster.kafka.offsets>) => {
        order.push(asked[0].kind)
        return cluster.kafka.offsets(...asked)
      },
    }
    await create({}, { backup, kafka })
    expect(order).toEqual(['last-stable', 'groups', 'last-stable', 'high-watermark', 'log-start', 'fetch'])
  })

  it('includes only the topics that match the patterns, and only the groups of those topics', async () => {
    cluster.topic('a', makeFakePartition(makeBatch(0, 1)))
    cluster.topic('b', makeFakePartition(makeBatch(0, 1)))
    cluster.groups = [group('one', 'a', 1n), group('two', 'b', 1n)]
    const { kept, metadata, archive } = await contentOf((await create({ topics: ['a'] })).name)
    expect(kept).toEqual({ 'a-0': [0] })
    expect(metadata.groups.map((one) => one.group)).toEqual(['one'])
    expect(archive.manifest.consumer_groups).toEqual(['one'])
  })

  it('picks a different name if a backup was already made in the same second', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 1)))
    const first = await create({ type: 'full' })
    const second = await create({ type: 'full' })
    expect([first.name, second.name]).toEqual(['full_backup_20260115_030000', 'full_backup_20260115_030001'])
  })
})

describe('record timestamps beyond the latest date that JavaScript can represent', () => {
  it('caps them in the manifest, keeps them exact in the records, and still verifies the backup', async () => {
    const nanoseconds = 1_790_000_000_000_000_001n
    cluster.topic(
      't',
      makeFakePartition(
        makeBatch(0, 3, { timestamp: nanoseconds }),
        makeBatch(3, 4, { timestamp: 2 ** 53 }),
        makeBatch(4, 5, { timestamp: 1000 }),
      ),
    )
    const { name, status } = await create()
    const { archive } = await contentOf(name)
    expect({ status, latest: archive.backupManifest.max_timestamp }).toEqual({ status: 'complete', latest: 8.64e15 })
    expect(archive.manifest.partitions[0]).toMatchObject({ minTimestamp: 1000, maxTimestamp: 8.64e15 })
    expect(await verifyArchiveRecords(archive, () => {}, NO_ABORT)).toMatchObject({ found: [] })
    const { bytes, release } = await archive.segment(
      archive.manifest.partitions[0]!,
      archive.manifest.partitions[0]!.segments[0]!,
      NO_ABORT,
    )
    expect([...walkBatches(bytes)].flatMap(decodeRecords)[0]?.timestamp).toBe(nanoseconds)
    release()
  })
})

describe('memory use during a backup', () => {
  const large = (from: number) => makeBatch(from, from + 1, { value: Buffer.alloc(40 << 20) })

  it('holds only a few very large batches at once, even with many partitions', async () => {
    cluster.topic('t', ...Array.from({ length: 8 }, () => makeFakePartition(large(0), large(1)))).configs = {
      'max.message.bytes': '50000000',
    }
    expect(await create({ parallel: 8, compression: 'none' })).toMatchObject({ status: 'complete', records: 16 })
    expect(cluster.largestUnreleased).toBeLessThan(120 << 20)
  }, 60_000)

  it('fetches small batches in parallel, even if the topic allows very large batches', async () => {
    cluster.topic(
      't',
      ...Array.from({ length: 8 }, () => makeFakePartition(makeBatch(0, 5), makeBatch(5, 9))),
    ).configs = { 'max.message.bytes': '1000000000' }
    let [underWay, most] = [0, 0]
    cluster.onFetch = async () => {
      underWay += 1
      most = Math.max(most, underWay)
      await new Promise((resolve) => setImmediate(resolve))
      underWay -= 1
    }
    expect(await create({ parallel: 4 })).toMatchObject({ status: 'complete' })
    expect(most).toBeGreaterThan(1)
  })
})

describe('an incremental backup', () => {
  it('begins where the previous backup ended, without duplicate or missing records', async () => {
    const topic = cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    const first = await create()
    topic.partitions[0] = makeFakePartition(makeBatch(0, 10), makeBatch(10, 25))
    cluster.topic('new', makeFakePartition(makeBatch(0, 3)))
    cluster.groups = [group('billing', 't', 12n), group('late', 't', 3n)]
    const second = await create()
    expect(second).toMatchObject({
      type: 'incremental',
      parent: first.name,
      forcedFull: null,
      chain: { id: first.chain.id, sequence: 1 },
    })
    const { kept, archive, metadata } = await contentOf(second.name)
    expect(kept).toEqual({ 't-0': range(10, 25), 'new-0': [0, 1, 2] })
    expect(archive.manifest.partitions.find(({ topic: name }) => name === 't')).toMatchObject({
      start: '10',
      end: '25',
    })
    expect(archive.manifest.since_timestamp).toBe(
      (await openArchive(store, first.name, null, NO_ABORT)).manifest.backup_date,
    )
    expect(metadata.groups.flatMap(({ offsets }) => offsets.map(({ archivedIndex }) => archivedIndex))).toEqual([
      2,
      null,
    ])
    const third = await create({ type: 'incremental' })
    expect(third).toMatchObject({ type: 'incremental', records: 0, parent: second.name, chain: { sequence: 2 } })
  })

  it('falls back to a full backup, and says why, if there is no backup to continue', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 1)))
    expect(await create({ type: 'incremental' })).toMatchObject({
      type: 'full',
      forcedFull: expect.stringContaining('no backup of this cluster'),
    })
    cluster.clusterId = 'cluster-2'
    expect(await create({ type: 'auto' })).toMatchObject({ type: 'full', forcedFull: null })
    cluster.clusterId = 'cluster-1'
    expect(await create()).toMatchObject({ type: 'incremental' })
  })

  it('stays incremental without the settings of a topic, if its log still has every offset', async () => {
    const topic = cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    await create()
    topic.partitions[0] = makeFakePartition(makeBatch(0, 10), makeBatch(10, 30))
    cluster.kafka.configs = async () => new Map([['t', unknown('ZooKeeper is down', 'fake')]])
    expect(await create()).toMatchObject({ type: 'incremental', records: 20 })
  })

  it('mends a full backup that lacked only metadata', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    const backup = { ...cluster.backup, acls: async () => unknown('ZooKeeper is down', 'fake') }
    expect(await create({}, { backup })).toMatchObject({ type: 'full', status: 'incomplete' })
    const { manifest } = (await contentOf((await create()).name)).archive
    expect(manifest).toMatchObject({ status: 'complete', mends_parent: true })
  })

  it('stays incremental after a backup whose fetch got no answer', async () => {
    const topic = cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    await create()
    topic.partitions[0] = makeFakePartition(makeBatch(0, 10), makeBatch(10, 30))
    cluster.onFetch = (_, offset) => {
      if (offset === 10n) throw new KdrError('the disk stalls', { code: 'broker-silent' })
    }
    expect(await create()).toMatchObject({ type: 'incremental', status: 'incomplete', records: 0 })
    cluster.onFetch = () => {}
    expect(await create()).toMatchObject({ type: 'incremental', status: 'complete', records: 20 })
  })

  it.each([
    ['recreated', /recreated/],
    ['compacted', /compacted/],
  ])('falls back to a full backup if the topic was %s', async (what, reason) => {
    const topic = cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    await create()
    topic.partitions[0] = makeFakePartition(makeBatch(0, 10), makeBatch(10, 30))
    if (what === 'recreated') topic.id = 'another'
    else topic.configs = { 'cleanup.policy': 'compact', 'delete.retention.ms': '0' }
    const result = await create()
    expect(result).toMatchObject({ type: 'full', forcedFull: expect.stringMatching(reason), records: 30 })
    expect(notes.join()).toMatch(reason)
  })

  it('continues the backup chain that has the same topics, even after backups of other topics', async () => {
    const a = cluster.topic('a', makeFakePartition(makeBatch(0, 10)))
    const b = cluster.topic('b', makeFakePartition(makeBatch(0, 5)))
    const [ofA, ofB] = [await create({ topics: ['a'] }), await create({ topics: ['b'] })]
    expect([ofA, ofB]).toMatchObject([
      { type: 'full', forcedFull: null },
      { type: 'full', forcedFull: null },
    ])
    a.partitions[0] = makeFakePartition(makeBatch(0, 10), makeBatch(10, 12))
    b.partitions[0] = makeFakePartition(makeBatch(0, 5), makeBatch(5, 6))
    const againA = await create({ topics: ['a'], type: 'incremental' })
    expect(againA).toMatchObject({
      type: 'incremental',
      parent: ofA.name,
      chain: { id: ofA.chain.id, sequence: 1 },
      records: 2,
    })
    const againB = await create({ topics: ['b'] })
    expect(againB).toMatchObject({ type: 'incremental', parent: ofB.name, records: 1 })
    expect((await openBackupChain(store, againB.name, null, NO_ABORT)).map(({ manifest }) => manifest.name)).toEqual([
      ofB.name,
      againB.name,
    ])
    expect(notes).toEqual([])
  })

  it('continues the backup chain that has most of the selected topics, even if another chain is newer', async () => {
    for (const name of ['a', 'b']) cluster.topic(name, makeFakePartition(makeBatch(0, 10)))
    const most = await create()
    cluster.topic('c', makeFakePartition(makeBatch(0, 3)))
    await create({ topics: ['c'] })
    expect(await create()).toMatchObject({ type: 'incremental', parent: most.name, records: 3 })
  })

  it('continues an older backup chain, with a note, if a file of the newest chain is truncated', async () => {
    const topic = cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    const older = await create()
    const newer = await create({ type: 'full' })
    fs.truncateSync(path.join(folder, `${newer.name}.tar.gz`), 100)
    topic.partitions[0] = makeFakePartition(makeBatch(0, 10), makeBatch(10, 12))
    expect(await create()).toMatchObject({ type: 'incremental', parent: older.name, records: 2 })
    expect(notes).toEqual([expect.stringMatching(`continues ${older.name}.*${newer.name}.*100 bytes`)])
  })

  it('reads a topic from the start if it was deleted and later recreated', async () => {
    cluster.topic('kept', makeFakePartition(makeBatch(0, 10)))
    cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    await create()
    cluster.topics.delete('t')
    expect(await create()).toMatchObject({ type: 'incremental', topics: 1 })
    expect(await create()).toMatchObject({ type: 'incremental', topics: 1 })
    cluster.topic('t', makeFakePartition(makeBatch(0, 4))).id = 'another'
    expect(await create()).toMatchObject({ type: 'incremental', records: 4 })
  })

  it('falls back to a full backup if a backup of the chain is missing', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    const first = await create()
    await create()
    for (const ending of ['manifest.json', 'tar.gz']) fs.rmSync(path.join(folder, `${first.name}.${ending}`))
    expect(await create()).toMatchObject({ type: 'full', forcedFull: expect.stringContaining(first.name) })
  })
})

describe('deciding whether a backup is complete', () => {
  it('stays complete if retention deletes records during the backup, and lists them as a gap', async () => {
    const partition = makeFakePartition(makeBatch(0, 10), makeBatch(10, 20))
    cluster.topic('a', partition)
    cluster.topic('b', makeFakePartition(makeBatch(0, 5)))
    cluster.onFetch = ({ topic }) => {
      if (topic === 'a') partition.logStart = 10n
    }
    const result = await create()
    expect(result).toMatchObject({
      status: 'complete',
      records: 15,
      gaps: [{ topic: 'a', partition: 0, from: '0', to: '10' }],
      incomplete: [],
    })
    expect((await openArchive(store, result.name, null, NO_ABORT)).backupManifest.status).toBe('complete')
  })

  it('is incomplete if configs, ACLs or other metadata cannot be read, and names each item', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 1)))
    cluster.complete = unknown('CLUSTER_AUTHORIZATION_FAILED', 'fake')
    cluster.groups = [group('fine', 't', 1n), group('lost', 't', 1n)]
    const backup = {
      ...cluster.backup,
      acls: async () => unknown('refused', 'fake'),
      quotas: async () => {
        throw new KdrError('broker 1 is silent', { code: 'broker-silent' })
      },
      topicOverrides: async () => new Map([['t', unknown('refused as well', 'fake')]]),
      groupOffsets: async (groups: readonly string[] | null) => {
        if (groups === null || groups.includes('lost'))
          throw new KdrError('lost did not answer', { code: 'groups-incomplete' })
        return cluster.groups.filter((one) => groups.includes(one.group))
      },
    }
    const schemas = async () => {
      throw new KdrError('registry refused', { code: 'registry-failed' })
    }
    const result = await create({}, { backup, schemas })
    expect(result.status).toBe('incomplete')
    expect(result.incomplete).toEqual([
      'kdr may not see all topics: CLUSTER_AUTHORIZATION_FAILED',
      'kdr could not read the schemas: registry refused',
      'kdr could not read the settings of t: refused as well',
      'kdr could not read ACLs: refused',
      'kdr could not read quotas: broker 1 is silent',
      'consumer groups or their offsets may be missing: lost did not answer',
      'kdr could not read the offsets of group lost: lost did not answer',
    ])
    const { metadata } = await contentOf(result.name)
    expect(metadata.topics[0]?.configs).toBeNull()
    expect(metadata.groups.map((one) => one.group)).toEqual(['fine'])
  })

  it('is incomplete if a group coordinator does not respond, and says that groups may be missing', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 1)))
    cluster.groups = [group('fine', 't', 1n)]
    const gone = new KdrError('cannot read the groups in __consumer_offsets-7: the partition has no leader', {
      code: 'groups-incomplete',
    })
    const backup = {
      ...cluster.backup,
      groupOffsets: async (groups: readonly string[] | null) => {
        if (groups === null) throw gone
        return cluster.groups
      },
    }
    const result = await create({}, { backup })
    expect(result).toMatchObject({
      status: 'incomplete',
      incomplete: [expect.stringContaining('cannot read the groups in __consumer_offsets-7')],
    })
    expect((await contentOf(result.name)).metadata.groups.map((one) => one.group)).toEqual(['fine'])
  })

  it('stays complete after a single failed request for consumer groups', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 1)))
    cluster.groups = [group('fine', 't', 1n)]
    let asked = 0
    const groupOffsets = async () => {
      asked += 1
      if (asked === 1) throw new KdrError('the connection broke', { code: 'groups-incomplete' })
      return cluster.groups
    }
    expect(await create({}, { backup: { ...cluster.backup, groupOffsets } })).toMatchObject({
      status: 'complete',
      incomplete: [],
    })
  })

  it('stays complete after a single timed-out ListOffsets request', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 1)))
    const late = new Set(['last-stable', 'high-watermark', 'log-start'])
    const offsets: typeof cluster.kafka.offsets = async (question, rows) => {
      const answers = await cluster.kafka.offsets(question, rows)
      return late.delete(question.kind)
        ? answers.map((answer) => ({ ...answer, offset: unknown('no answer within 2 s', 'ListOffsets') }))
        : answers
    }
    expect(await create({}, { kafka: { ...cluster.kafka, offsets } })).toMatchObject({
      status: 'complete',
      incomplete: [],
      records: 1,
    })
  })

  it('is incomplete if the cluster cannot describe a selected topic, and names the topic', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 1)))
    const topics = async (names: readonly string[] | null) => ({
      ...(await cluster.backup.topics(names)),
      missing: [
        { topic: 'dark', error: 'KAFKA_STORAGE_ERROR' },
        { topic: '__transaction_state', error: 'LEADER_NOT_AVAILABLE' },
      ],
    })
    expect(await create({}, { backup: { ...cluster.backup, topics } })).toMatchObject({
      status: 'incomplete',
      incomplete: ['kdr could not describe dark: KAFKA_STORAGE_ERROR'],
    })
    expect(await create({ topics: ['t'] }, { backup: { ...cluster.backup, topics } })).toMatchObject({
      status: 'complete',
    })
  })

  it('is incomplete if a log was truncated during the backup, even if the log has grown again', async () => {
    const partition = makeFakePartition(makeBatch(0, 10))
    cluster.topic('t', partition)
    cluster.onFetch = () => {
      partition.epoch = 1
      partition.epochEnds = new Map([
        [0, 6n],
        [1, 40n],
      ])
    }
    const result = await create()
    expect(result).toMatchObject({
      status: 'incomplete',
      gaps: [{ topic: 't', from: '6', to: '10', why: expect.stringContaining('truncated while kdr read it') }],
    })
    cluster.onFetch = () => {}
    // The next backup reads the whole log again. It stays in the chain, which then records the truncation.
    expect(await create()).toMatchObject({ type: 'incremental', status: 'complete', records: 10 })
  })

  it('is incomplete if kdr cannot check whether a log was truncated', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    const endOfEpoch = async () => {
      throw new KdrError('broker 1 is silent', { code: 'broker-silent' })
    }
    const result = await create({}, { kafka: { ...cluster.kafka, endOfEpoch } })
    expect(result).toMatchObject({
      status: 'incomplete',
      gaps: [{ from: '10', to: '10', why: expect.stringContaining('broker 1 is silent') }],
    })
  })

  it('waits for a new leader before it checks for truncation, and stays complete', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    let asked = 0
    const endOfEpoch: CreateBackupPorts['kafka']['endOfEpoch'] = async (rows) => {
      asked += 1
      if (asked > 5) return cluster.kafka.endOfEpoch(rows)
      return [{ topic: 't', partition: 0, endOffset: unknown('the partition has no leader', 'fake'), epoch: null }]
    }
    expect(await create({}, { kafka: { ...cluster.kafka, endOfEpoch } })).toMatchObject({
      status: 'complete',
      gaps: [],
    })
  })

  it('stays complete if a topic is deleted after kdr has read it', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    const endOfEpoch = async () => [
      { topic: 't', partition: 0, endOffset: unknown('UNKNOWN_TOPIC_OR_PARTITION', 'fake'), epoch: null },
    ]
    expect(await create({}, { kafka: { ...cluster.kafka, endOfEpoch } })).toMatchObject({
      status: 'complete',
      records: 10,
    })
  })

  it('is incomplete if the leader keeps reporting an existing topic as unknown, and lists the unread offsets', async () => {
    cluster.topic('t', { ...makeFakePartition(makeBatch(0, 10)), error: 'UNKNOWN_TOPIC_OR_PARTITION' })
    const result = await create()
    expect(result).toMatchObject({
      status: 'incomplete',
      records: 0,
      gaps: [{ from: '0', to: '10', why: expect.stringContaining('the topic exists') }],
    })
  })

  it('stays complete if a topic is deleted while kdr reads it', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    cluster.onFetch = () => cluster.topics.delete('t')
    expect(await create()).toMatchObject({
      status: 'complete',
      gaps: [{ from: '0', to: '10', why: expect.stringContaining('deleted') }],
    })
  })

  it('does not wait for the records of a topic that is recreated empty before kdr reads it', async () => {
    const partition = makeFakePartition(makeBatch(0, 10))
    const topic = cluster.topic('t', partition)
    let fetches = 0
    cluster.onFetch = () => {
      fetches += 1
      topic.id = 'another'
      Object.assign(partition, makeFakePartition())
    }
    expect([(await create()).status, fetches]).toEqual(['incomplete', 1])
  })

  it("is incomplete, and drops the topic's records, if a topic is recreated while kdr reads it", async () => {
    const topic = cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    cluster.groups = [group('billing', 't', 5n)]
    cluster.onFetch = () => {
      topic.id = 'another'
    }
    const result = await create()
    expect(result).toMatchObject({
      status: 'incomplete',
      records: 0,
      gaps: [{ from: '0', to: '10', why: expect.stringContaining('recreated') }],
    })
    expect((await contentOf(result.name)).metadata.groups[0]?.offsets[0]?.archivedIndex).toBe(0)
  })
})

describe('backing up a partition with an open transaction', () => {
  const open = async (lastWrite: number, kept: readonly string[] = []) => {
    const partition = makeFakePartition(
      makeBatch(0, 10),
      makeBatch(10, 12, { producerId: 7n, attributes: TRANSACTIONAL_BIT }),
      makeBatch(12, 15),
    )
    partition.lastStable = 10n
    partition.producers = known(
      [{ producerId: 7n, producerEpoch: 0, lastTimestamp: clock.now() - lastWrite, openSince: 10n }],
      'fake',
    )
    cluster.topic('t', partition)
    cluster.transactions = [{ transactionalId: 'payments', producerId: 7n, state: 'Ongoing', partitions: kept }]
    return create()
  }

  it('leaves a recent open transaction out of the backup and reports it, but still backs up the later records and counts as complete', async () => {
    const result = await open(60_000)
    expect(result).toMatchObject({
      status: 'complete',
      records: 13,
      inconsistent: [],
      openTransactions: [
        {
          topic: 't',
          partition: 0,
          from: '10',
          to: '15',
          producerId: '7',
          transactionalId: 'payments',
          hanging: false,
        },
      ],
    })
    const { kept, archive } = await contentOf(result.name)
    expect(kept).toEqual({ 't-0': [...range(0, 10), ...range(12, 15)] })
    expect(archive.manifest).toMatchObject({ overlaps: [{ topic: 't', from: '10' }] })
  })

  it('marks the backup incomplete if the transaction hangs, and names its transactional id', async () => {
    const result = await open(3_600_000)
    expect(result).toMatchObject({
      status: 'incomplete',
      gaps: [],
      inconsistent: [{ what: 'transactional id payments', topics: ['t'] }],
    })
    expect(result.incomplete).toEqual([
      expect.stringMatching(/t-0: a transaction of producer 7 \(payments\).* hangs and keeps offsets 10 to 15 out/),
    ])
  })

  it('does not count an idle transaction as hanging while its coordinator still tracks it', async () => {
    expect(await open(3_600_000, ['t-0'])).toMatchObject({ status: 'complete', openTransactions: [{ hanging: false }] })
    expect(await open(3_600_000, ['other-0'])).toMatchObject({ status: 'incomplete' })
  })

  it.each([
    ['sets no timestamps', -1],
    ['sets timestamps ten thousand years ahead', Date.UTC(12_026, 0)],
    ['sets timestamps in nanoseconds', 1.79e18],
  ])('counts the transaction as hanging if its producer %s', async (_, lastTimestamp) => {
    const result = await open(clock.now() - lastTimestamp)
    expect(result).toMatchObject({ status: 'incomplete', openTransactions: [{ lastWrite: null, hanging: true }] })
    expect((await contentOf(result.name)).kept).toEqual({ 't-0': range(0, 10) })
  })

  it('does not count a transaction as hanging if it ends a second later, even if its records are old and its coordinator does not list it', async () => {
    const { producers } = cluster.kafka
    const ends = clock.now() + 1000
    cluster.kafka.producers = async (rows) =>
      (await producers(rows)).map((row) => (clock.now() < ends ? row : { ...row, producers: known([], 'fake') }))
    expect(await open(3_600_000)).toMatchObject({ status: 'complete', openTransactions: [] })
  })

  it('includes the transaction in the next backup once it has committed', async () => {
    await open(60_000)
    const partition = makeFakePartition(
      makeBatch(0, 10),
      makeBatch(10, 12, { producerId: 7n, attributes: TRANSACTIONAL_BIT }),
      makeBatch(12, 15),
      makeTransactionMarker(15, 7n, true),
    )
    cluster.topic('t', partition)
    const result = await create()
    expect(result).toMatchObject({ type: 'incremental', openTransactions: [] })
    expect((await contentOf(result.name)).kept).toEqual({ 't-0': range(10, 15) })
  })
})

describe('records that Kafka Streams purges during a backup', () => {
  const TOPIC = 'app-words-repartition'
  /** The application processes 5 more records and purges them, right before each of the first `times` fetches. */
  const purgeBeforeFetches = (times: number) => {
    const partition = makeFakePartition(...range(0, 10).map((at) => makeBatch(at * 5, at * 5 + 5)))
    cluster.topic(TOPIC, partition)
    cluster.groups = [group('app', TOPIC, 0n)]
    cluster.onFetch = (_, offset) => {
      if (offset !== partition.logStart || offset >= 5 * times) return
      partition.logStart += 5n
      cluster.groups = [group('app', TOPIC, partition.logStart)]
    }
  }

  it('restarts the backup from new offsets if records are purged before kdr reads them', async () => {
    purgeBeforeFetches(1)
    const result = await create()
    expect(result).toMatchObject({ records: 45, gaps: [], inconsistent: [] })
    expect(notes).toEqual([expect.stringContaining('it starts again, because of group app')])
    expect(files()).toHaveLength(2)
  })

  it('marks the consumer group of the Streams application as inconsistent in the backup if records are purged on every attempt', async () => {
    purgeBeforeFetches(8)
    expect(await create()).toMatchObject({ status: 'complete', inconsistent: [{ what: 'group app', topics: [TOPIC] }] })
  })
})

describe('a backup that is aborted or fails', () => {
  const value = Buffer.alloc(3 << 20, 1)

  it('deletes its files after Ctrl-C, and says so', async () => {
    cluster.topic(
      't',
      makeFakePartition(...range(0, 8).map((at) => makeBatch(at, at + 1, { value }))),
      makeFakePartition(...range(0, 8).map((at) => makeBatch(at, at + 1, { value }))),
    )
    const stopping = new AbortController()
    cluster.onFetch = (_, offset) => {
      if (offset === 5n) stopping.abort(new Error('Ctrl-C'))
      stopping.signal.throwIfAborted()
    }
    await expect(create({}, {}, stopping.signal)).rejects.toThrow('Ctrl-C')
    expect(files()).toEqual([])
    expect(notes.join()).toContain('deleted its files from')
    cluster.onFetch = () => {}
    expect(await create()).toMatchObject({ status: 'complete', records: 16 })
  })

  it('leaves no files if the store fails', async () => {
    cluster.topic('t', makeFakePartition(...range(0, 8).map((at) => makeBatch(at, at + 1, { value }))))
    const full: CreateBackupPorts['store'] = {
      ...store,
      location: folder,
      put: async (_, source) => {
        let bytes = 0
        for await (const chunk of source) {
          bytes += chunk.length
          if (bytes > 8 << 20) throw new KdrError('the disk is full', { code: 'store-full' })
        }
        return { bytes }
      },
    }
    await expect(create({ compression: 'none' }, { store: full })).rejects.toThrow('the disk is full')
    expect(files()).toEqual([])
  })

  it("releases the store's lock after a failure", async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 1)))
    await expect(create({ topics: ['nothing'] })).rejects.toThrow('no topic matches')
    await create()
    const { release } = await store.lock('backups', 'somebody else', NO_ABORT)
    await expect(create()).rejects.toThrow(/somebody else/)
    await release()
  })
})

describe('the next backup after kdr was killed during a backup', () => {
  const old = (name: string) => fs.utimesSync(path.join(folder, name), 0, 0)

  it('writes the missing manifest file of a finished archive, and continues its chain', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    const first = await create()
    const sidecar = path.join(folder, `${first.name}.manifest.json`)
    const text = fs.readFileSync(sidecar, 'utf8')
    fs.rmSync(sidecar)
    expect(await create()).toMatchObject({ type: 'incremental', parent: first.name })
    expect(fs.readFileSync(sidecar, 'utf8')).toBe(text)
    expect(notes).toEqual([
      `${first.name} was complete but had no backup manifest, because kdr was killed: kdr has written it`,
    ])
  })

  it('keeps and reports the parts of an unfinished archive, which may hold the only copy of some records', async () => {
    cluster.topic(
      't',
      ...range(0, 3).map((at) => makeFakePartition(makeBatch(0, 1, { value: makeNoise(`value ${at}`, 5000) }))),
    )
    const parts = { ...store, partLimit: 4000 }
    const { name } = await create({ parallel: 1 }, { store: parts })
    const [first = '', second = '', ...rest] = files()
      .filter((file) => file.endsWith('.tar.gz'))
      .sort((a, b) => a.length - b.length || (a < b ? -1 : 1))
    expect(second).toBe(`${name}.part-2.tar.gz`)
    for (const file of [...rest, `${name}.manifest.json`]) fs.rmSync(path.join(folder, file))
    old(first)
    old(second)
    await create()
    expect(files()).toEqual(expect.arrayContaining([first, second]))
    expect(notes).toEqual([expect.stringContaining(`1 unfinished backup of a killed kdr in ${folder}`)])
  })

  it('does not touch files that kdr did not write', async () => {
    cluster.topic('t', makeFakePartition(makeBatch(0, 10)))
    for (const file of ['full_backup_20250102_030405.tar.gz', 'notes.tar.gz']) {
      fs.writeFileSync(path.join(folder, file), 'not an archive of kdr')
      old(file)
    }
    await create()
    expect(files()).toEqual(expect.arrayContaining(['full_backup_20250102_030405.tar.gz', 'notes.tar.gz']))
    expect(notes).toEqual([])
  })
})
