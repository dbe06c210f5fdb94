// Archives of the old script, made with the same tools as the script used.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { beforeEach, describe, expect, it } from 'vitest'
import { listRebuildCandidates } from '../../../../src/backup/choose/candidates.ts'
import { openLegacyArchive } from '../../../../src/backup/legacy/legacy-archive.ts'
import { listLegacyArchives } from '../../../../src/backup/legacy/loose-archives.ts'
import { isLegacyArchive, readLegacyBackup, streamLegacyRecords } from '../../../../src/backup/legacy/read-legacy.ts'
import { findSegmentProblems } from '../../../../src/backup/read/verify-file.ts'
import { walkBatches } from '../../../../src/model/batches/batch.ts'
import { decodeRecords } from '../../../../src/model/batches/records.ts'
import { measureLiveBuffers } from '../../../helpers/garbage.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { writeSampleArchive } from '../../../helpers/sample-archive.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const NAME = 'full_backup_20250102_030405'
const LONG = `pyairtable.${'x'.repeat(200)}`

let folder = ''
beforeEach(() => {
  folder = createTestFolder('legacy')
  mkdirSync(join(folder, NAME))
})

const topic = (name: string, data: string | Buffer): void => {
  mkdirSync(join(folder, NAME, name))
  const file = (end: string): string => join(folder, NAME, name, `${name}-${end}`)
  writeFileSync(
    file('metadata.txt'),
    `Topic: ${name}\tTopicId: abc_DEF-1\tPartitionCount: 3\tReplicationFactor: 2\tConfigs: retention.ms=1000\n\tTopic: ${name}\tPartition: 0\n`,
  )
  writeFileSync(
    file('config.txt'),
    `Dynamic configs for topic ${name} are:\n  retention.ms=1000 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=1000}\n  cleanup.policy=compact,delete sensitive=false synonyms={}\n`,
  )
  writeFileSync(file('data.jsonl.gz'), gzipSync(data))
}

const packed = (format = 'gnu') => {
  writeFileSync(
    join(folder, NAME, 'backup-manifest.json'),
    JSON.stringify({
      backup_date: '2025-01-02T03:04:05Z',
      backup_type: 'full',
      kafka_brokers: 'k:9092',
      topics_count: 1,
      topics: ['orders'],
      consumer_groups: ['billing'],
    }),
  )
  writeFileSync(
    join(folder, NAME, 'billing-offsets.txt'),
    '\nGROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET LAG CONSUMER-ID HOST CLIENT-ID\nbilling orders 0 7 9 2 - - -\nbilling orders 1 - 9 - - - -\n',
  )
  execFileSync('tar', [`--format=${format}`, '-czf', 'x.tar.gz', NAME], { cwd: folder })
  const store = createMemoryStore()
  store.objects.set(`${NAME}.tar.gz`, readFileSync(join(folder, 'x.tar.gz')))
  return store
}

const recordsOf = async (store: ReturnType<typeof createMemoryStore>, name: string) => {
  const records = []
  const bad: number[] = []
  for await (const record of streamLegacyRecords(store, `${NAME}.tar.gz`, name, (line) => bad.push(line), NO_ABORT))
    records.push(record)
  return { records, bad }
}

describe('reading an archive of the legacy backup script', () => {
  it.each(['gnu', 'pax'])('recognizes and reads the %s tar format', async (format) => {
    topic('orders', 'CreateTime:5\tPartition:2\tOffset:7\tkey\ta\tb\nCreateTime:6\tPartition:0\tOffset:1\tnull\tnull\n')
    topic(LONG, 'LogAppendTime:5\tPartition:0\tOffset:0\t\t\n')
    const store = packed(format)
    expect(await isLegacyArchive(store, NAME, NO_ABORT)).toBe(true)
    const legacy = await readLegacyBackup(store, NAME, NO_ABORT)
    expect(legacy.manifest).toMatchObject({ backup_type: 'full', topics: ['orders'] })
    expect(legacy.topics.find(({ name }) => name === 'orders')).toEqual({
      name: 'orders',
      id: 'abc_DEF-1',
      internal: false,
      partitions: 3,
      replicationFactor: 2,
      configs: { 'retention.ms': '1000', 'cleanup.policy': 'compact,delete' },
    })
    expect(legacy.groups).toMatchObject([
      { group: 'billing', offsets: [{ topic: 'orders', partition: 0, offset: '7' }] },
    ])
    expect([...legacy.withRecords].sort()).toEqual(['orders', LONG].sort())
    expect(legacy.unreadable).toEqual([])
    expect(await recordsOf(store, 'orders')).toEqual({
      records: [
        { partition: 2, offset: 7n, timestamp: 5, key: Buffer.from('key'), value: Buffer.from('a\tb') },
        { partition: 0, offset: 1n, timestamp: 6, key: null, value: null },
      ],
      bad: [],
    })
    expect((await recordsOf(store, LONG)).records).toEqual([
      { partition: 0, offset: 0n, timestamp: 5, key: Buffer.alloc(0), value: Buffer.alloc(0) },
    ])
  })

  it('converts it to batches that can be restored like a kdr archive', async () => {
    const value = 'v'.repeat(3000)
    const lines = [...Array(1200).keys()].map(
      (index) =>
        `CreateTime:${index}\tPartition:${index % 2}\tOffset:${50 + (index >> 1) + (index > 600 ? 5 : 0)}\tk${index}\t${value}`,
    )
    topic('orders', `${lines.join('\n')}\nnot a record\n`)
    const { archive, lossy } = await openLegacyArchive(packed(), NAME, NO_ABORT)
    expect(lossy).toContain('topic orders: kdr cannot read 1 lines of its text as records')
    expect(archive.manifest).toMatchObject({ status: 'incomplete', topics: ['orders'] })
    expect((await archive.metadata(NO_ABORT)).groups).toHaveLength(1)
    expect(
      archive.manifest.partitions.map(({ start, end, records, holes }) => ({ start, end, records, holes })),
    ).toEqual([
      { start: '50', end: '655', records: 600, holes: 5 },
      { start: '50', end: '655', records: 600, holes: 5 },
      { start: '0', end: '0', records: 0, holes: 0 },
    ])
    const keys = new Map<string, number>()
    // Reads backwards, so that no segment is in memory yet.
    for (const partition of [...archive.manifest.partitions].reverse()) {
      for (const segment of [...partition.segments].reverse()) {
        const { bytes, release } = await archive.segment(partition, segment, NO_ABORT)
        expect(findSegmentProblems(bytes, segment)).toEqual([])
        for (const batch of walkBatches(bytes))
          for (const { key, offset } of decodeRecords(batch)) keys.set(`${partition.partition} ${key}`, Number(offset))
        release()
      }
    }
    expect(keys.size).toBe(1200)
    expect([keys.get('0 k0'), keys.get('0 k600'), keys.get('1 k601'), keys.get('1 k1199')]).toEqual([50, 350, 355, 654])
  })

  it('reports lines that are not records', async () => {
    topic(
      'orders',
      'CreateTime:5\tPartition:0\tOffset:0\tk\tone\ntwo\nProcessed a total of 1 messages\nCreateTime:5\tPartition:0\tOffset:1\tk\tlast',
    )
    const { records, bad } = await recordsOf(packed(), 'orders')
    expect(records.map(({ value }) => String(value))).toEqual(['one', 'last'])
    expect(bad).toEqual([2, 3])
  })

  it('keeps bytes that are not text', async () => {
    topic(
      'orders',
      Buffer.concat([
        Buffer.from('CreateTime:5\tPartition:0\tOffset:0\tk\t'),
        Buffer.from([0xff, 0xfe, 0, 0x80]),
        Buffer.from('\n'),
      ]),
    )
    expect((await recordsOf(packed(), 'orders')).records[0]?.value).toEqual(Buffer.from([0xff, 0xfe, 0, 0x80]))
  })

  it('streams a large topic with bounded memory', async () => {
    const line = `CreateTime:5\tPartition:0\tOffset:0\tk\t${'v'.repeat(1000)}\n`
    topic('orders', line.repeat(30_000))
    const store = packed()
    let count = 0
    let most = 0
    const before = measureLiveBuffers()
    for await (const _ of streamLegacyRecords(store, `${NAME}.tar.gz`, 'orders', () => {}, NO_ABORT)) {
      count += 1
      if (count % 14_000 === 1000) most = Math.max(most, measureLiveBuffers() - before)
    }
    expect(count).toBe(30_000)
    expect(most).toBeLessThan(24 << 20)
  })

  it('rejects a truncated or damaged archive', async () => {
    topic('orders', 'CreateTime:5\tPartition:0\tOffset:0\tk\tv\n'.repeat(1000))
    const store = packed()
    const bytes = store.objects.get(`${NAME}.tar.gz`)!
    for (const changed of [
      bytes.subarray(0, bytes.length >> 1),
      bytes.subarray(0, bytes.length - 5),
      Buffer.concat([bytes.subarray(0, 300), Buffer.alloc(20), bytes.subarray(320)]),
    ]) {
      store.objects.set(`${NAME}.tar.gz`, changed)
      await expect(readLegacyBackup(store, NAME, NO_ABORT)).rejects.toMatchObject({
        code: 'archive-corrupt',
        exit: 'corrupt',
      })
    }
  })

  it('rejects an archive with symbolic links or paths outside its folder', async () => {
    const store = packed()
    symlinkSync('/etc/passwd', join(folder, NAME, 'link'))
    await expect(readLegacyBackup(packed(), NAME, NO_ABORT)).rejects.toMatchObject({
      code: 'archive-corrupt',
      message: expect.stringContaining('SymbolicLink'),
    })
    for (const to of ['/etc', '../../../..', 'elsewhere', `${NAME}/../..`]) {
      execFileSync(
        'tar',
        ['-P', '--format=gnu', `--transform=s,^${NAME},${to},`, '-czf', 'evil.tar.gz', `${NAME}/backup-manifest.json`],
        { cwd: folder },
      )
      store.objects.set(`${NAME}.tar.gz`, readFileSync(join(folder, 'evil.tar.gz')))
      await expect(readLegacyBackup(store, NAME, NO_ABORT)).rejects.toMatchObject({ code: 'archive-corrupt' })
      expect(await isLegacyArchive(store, NAME, NO_ABORT)).toBe(false)
    }
  })

  it('does not mistake a finished or unfinished kdr archive for a legacy archive', async () => {
    const store = createMemoryStore()
    await writeSampleArchive({ store, name: NAME })
    expect(await isLegacyArchive(store, NAME, NO_ABORT)).toBe(false)
    store.objects.delete(`${NAME}.manifest.json`)
    expect(await isLegacyArchive(store, NAME, NO_ABORT)).toBe(false)
    expect(await isLegacyArchive(store, 'nothing', NO_ABORT)).toBe(false)
  })
})

describe('finding an archive of the old script', () => {
  const storeAs = (...files: readonly string[]) => {
    topic('orders', 'CreateTime:5\tPartition:2\tOffset:7\tkey\tvalue\n')
    const store = packed()
    const content = store.objects.get(`${NAME}.tar.gz`) ?? Buffer.alloc(0)
    store.objects.clear()
    for (const file of files) store.objects.set(file, content)
    return store
  }

  it.each([
    ['latest_backup.tar.gz', 'latest_backup'],
    ['copy.tgz', 'copy.tgz'],
    [`full-backups/${NAME}.tar.gz`, NAME],
    ['incremental-backups/incremental_backup_20300101_000000.tar.gz', 'incremental_backup_20300101_000000'],
  ])('opens %s, with the type and the date of its manifest', async (file, name) => {
    const store = storeAs(file)
    expect(await isLegacyArchive(store, name, NO_ABORT)).toBe(true)
    const { manifest } = (await openLegacyArchive(store, name, NO_ABORT)).archive
    expect(manifest).toMatchObject({ backup_type: 'full', backup_date: '2025-01-02T03:04:05.000Z', topics: ['orders'] })
  })

  it("lists the archives in the script's folders by their contents, and names the other files", async () => {
    const store = storeAs('full-backups/full_backup_20300101_000000.tar.gz')
    store.objects.set('full-backups/notes.txt', Buffer.from('no archive'))
    expect(await listLegacyArchives(store, [], NO_ABORT)).toMatchObject({
      legacy: [{ name: 'full_backup_20300101_000000', type: 'full', date: '2025-01-02T03:04:05Z' }],
      foreign: [{ name: 'full-backups/notes.txt' }],
      unread: [],
    })
  })

  it('offers it to a rebuild only if kdr has no backup of its own, or the operator names it', async () => {
    const store = storeAs('latest_backup.tar.gz')
    const list = async (named?: string) => (await listRebuildCandidates(store, NO_ABORT, named)).map(({ name }) => name)
    expect(await list()).toEqual(['latest_backup'])
    await writeSampleArchive({ store, name: NAME })
    expect(await list()).toHaveLength(1)
    expect(await list()).not.toContain('latest_backup')
    expect(await list('latest_backup')).toContain('latest_backup')
  })
})
