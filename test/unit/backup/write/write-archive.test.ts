// Reads archives with common tools and with kdr.
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, it } from 'vitest'
import { type ArchiveManifest, MANIFEST_ENTRY_PATH } from '../../../../src/backup/format/manifest.ts'
import { scanBackupStore } from '../../../../src/backup/read/catalog.ts'
import { openArchive } from '../../../../src/backup/read/read-archive.ts'
import { verifyArchiveFiles } from '../../../../src/backup/read/verify-file.ts'
import { openArchiveWriter } from '../../../../src/backup/write/write-archive.ts'
import { createMemoryStore } from '../../../helpers/memory-store.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { makeEmptyManifest, makeNoise, SAMPLE_METADATA, writeSampleArchive } from '../../../helpers/sample-archive.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const NAME = 'full_backup_20261123_031500'
const chain = { id: 'chain', sequence: 0, parent: null }

let folder = ''
beforeEach(() => {
  folder = createTestFolder('archive')
})

const shell = (line: string): string =>
  execFileSync('bash', ['-euo', 'pipefail', '-c', line], { cwd: folder, encoding: 'utf8' })

const onDisk = (store: ReturnType<typeof createMemoryStore>): void => {
  for (const [name, bytes] of store.objects) writeFileSync(join(folder, name), bytes)
}

describe('writing an archive', () => {
  it('produces a file that tar, gzip and jq can read', async () => {
    const store = createMemoryStore()
    const { manifest } = await writeSampleArchive({ store })
    onDisk(store)
    shell(`gzip -t ${NAME}.tar.gz && tar -xzf ${NAME}.tar.gz`)
    expect(
      JSON.parse(shell(`tar -xzf ${NAME}.tar.gz ${MANIFEST_ENTRY_PATH} && jq .topics ${MANIFEST_ENTRY_PATH}`)),
    ).toEqual(['orders'])
    expect(shell(`jq -r .backup_date ${MANIFEST_ENTRY_PATH}; jq -r .status ${MANIFEST_ENTRY_PATH}`)).toBe(
      '2026-11-23T03:15:00.250Z\ncomplete\n',
    )
    expect(shell(`tar -tzf ${NAME}.tar.gz`).split('\n').slice(0, 2)).toEqual([
      MANIFEST_ENTRY_PATH,
      'metadata/topics.json',
    ])
    const archive = await openArchive(store, NAME, null, NO_ABORT)
    for (const partition of manifest.partitions) {
      for (const segment of partition.segments) {
        const { bytes, release } = await archive.segment(partition, segment, NO_ABORT)
        expect(readFileSync(join(folder, segment.path)).equals(bytes)).toBe(true)
        release()
      }
    }
  })

  it('produces an archive that, if truncated, makes tar fail and extracts only a manifest marked "in-progress"', async () => {
    const store = createMemoryStore()
    await writeSampleArchive({ store })
    onDisk(store)
    const bytes = readFileSync(join(folder, `${NAME}.tar.gz`))
    writeFileSync(join(folder, 'cut.tar.gz'), bytes.subarray(0, bytes.length >> 1))
    expect(() => shell('tar -xzf cut.tar.gz 2>/dev/null')).toThrow()
    expect(shell(`jq -r .status ${MANIFEST_ENTRY_PATH}`)).toBe('in-progress\n')
  })

  it('reads back the same manifest and metadata', async () => {
    const store = createMemoryStore()
    const { sidecar, manifest } = await writeSampleArchive({ store })
    const archive = await openArchive(store, NAME, null, NO_ABORT)
    expect(archive.backupManifest).toEqual(sidecar)
    expect(archive.manifest).toEqual({ ...manifest, entries: archive.manifest.entries })
    expect(archive.manifest.entries).toHaveLength(11)
    expect(sidecar).toMatchObject({
      records: 40,
      topics: 1,
      max_timestamp: 1_700_000_000_500,
      status: 'complete',
      encrypted: false,
    })
    expect(await archive.metadata(NO_ABORT)).toEqual(SAMPLE_METADATA)
  })

  it('splits the archive into several files if the store limits their size, each readable by tar', async () => {
    const store = createMemoryStore({ partLimit: 2500 })
    const { sidecar, manifest } = await writeSampleArchive({ store, inTurn: true })
    expect(sidecar.parts.length).toBeGreaterThan(2)
    expect(sidecar.parts.map(({ name }) => name).slice(0, 2)).toEqual([`${NAME}.tar.gz`, `${NAME}.part-2.tar.gz`])
    expect([...store.objects].map(([name]) => name).sort()).toEqual(
      [...sidecar.parts.map(({ name }) => name), `${NAME}.manifest.json`].sort(),
    )
    expect(await verifyArchiveFiles(store, NAME, null, () => {}, NO_ABORT)).toEqual([])
    const archive = await openArchive(store, NAME, null, NO_ABORT)
    expect(new Set(archive.manifest.entries.map(({ part }) => part)).size).toBeGreaterThan(1)
    expect(await archive.metadata(NO_ABORT)).toEqual(SAMPLE_METADATA)
    onDisk(store)
    // Extracts the parts in order, so that the final manifest replaces the provisional one.
    for (const { name } of sidecar.parts) shell(`gzip -t ${name} && tar -xzf ${name}`)
    expect(shell(`jq -r .status ${MANIFEST_ENTRY_PATH}`)).toBe('complete\n')
    for (const partition of manifest.partitions)
      for (const segment of partition.segments) {
        const { bytes, release } = await archive.segment(partition, segment, NO_ABORT)
        expect(readFileSync(join(folder, segment.path)).equals(bytes)).toBe(true)
        release()
      }
  })

  it('names the missing, truncated or altered file when a split archive is verified', async () => {
    const store = createMemoryStore({ partLimit: 2500 })
    await writeSampleArchive({ store, inTurn: true })
    const second = `${NAME}.part-2.tar.gz`
    const whole = store.objects.get(second) as Buffer
    const problems = async () =>
      (await verifyArchiveFiles(store, NAME, null, () => {}, NO_ABORT)).map(({ where, what }) => `${where} ${what}`)
    store.objects.delete(second)
    expect(await problems()).toEqual([expect.stringMatching(/part-2\.tar\.gz it is missing/)])
    expect((await scanBackupStore(store, NO_ABORT)).damaged).toEqual([
      { name: NAME, why: `its part ${second} is missing` },
    ])
    store.objects.set(second, whole.subarray(1))
    expect(await problems()).toEqual([expect.stringMatching(/part-2\.tar\.gz it has \d+ bytes/)])
    const flipped = Buffer.from(whole)
    flipped[700] = (flipped[700] as number) ^ 1
    store.objects.set(second, flipped)
    expect(await problems()).toEqual([expect.stringContaining(second)])
  })

  it('leaves no files if the caller abandons the archive', async () => {
    const store = createMemoryStore({ partLimit: 1000 })
    const writer = openArchiveWriter(
      { store, name: NAME, provisional: makeEmptyManifest(NAME, chain), encryption: null },
      NO_ABORT,
    )
    for (let at = 0; at < 5; at += 1)
      await writer.addSegment(`data/orders/0/${String(at).padStart(20, '0')}.seg`, [makeNoise(String(at), 900)], {
        compression: 'none',
      })
    expect([...store.objects.keys()]).toContain(`${NAME}.part-2.tar.gz`)
    await writer.abandon(new Error('enough'))
    expect([...store.objects.keys()]).toEqual([])
  })

  it('leaves no files if the store fails on one part', async () => {
    const store = createMemoryStore({ partLimit: 1000 })
    const put = store.put
    store.put = async (name, source, signal) => {
      if (!name.includes('part-3')) return put(name, source, signal)
      throw new Error('the disk is full')
    }
    const writer = openArchiveWriter(
      { store, name: NAME, provisional: makeEmptyManifest(NAME, chain), encryption: null },
      NO_ABORT,
    )
    const adding = async () => {
      for (let at = 0; at < 9; at += 1)
        await writer.addSegment(`data/orders/0/${String(at).padStart(20, '0')}.seg`, [makeNoise(String(at), 900)], {
          compression: 'none',
        })
    }
    await expect(adding()).rejects.toThrow('the disk is full')
    expect([...store.objects.keys()]).toContain(`${NAME}.tar.gz`)
    await writer.abandon(new Error('enough'))
    expect([...store.objects.keys()]).toEqual([])
  })

  it('supports topic names of the maximum length', async () => {
    const store = createMemoryStore()
    const topic = 't'.repeat(249)
    const { manifest } = await writeSampleArchive({ store, topic })
    onDisk(store)
    shell(`tar -xzf ${NAME}.tar.gz`)
    const archive = await openArchive(store, NAME, null, NO_ABORT)
    const [partition] = manifest.partitions
    for (const segment of partition!.segments) {
      expect(
        readFileSync(join(folder, segment.path)).equals((await archive.segment(partition!, segment, NO_ABORT)).bytes),
      ).toBe(true)
    }
  })

  it.each(['none', 'gzip'] as const)(
    'supports large segments in shared memory with compression %s',
    async (compression) => {
      const store = createMemoryStore()
      const { manifest } = await writeSampleArchive({ store, compression, payload: 3 << 20 })
      onDisk(store)
      shell(`gzip -t ${NAME}.tar.gz && tar -tzf ${NAME}.tar.gz`)
      const archive = await openArchive(store, NAME, null, NO_ABORT)
      const [partition] = manifest.partitions
      expect(
        (await archive.segment(partition!, partition!.segments[1]!, NO_ABORT)).bytes.subarray(61, 61 + 1000),
      ).toEqual(makeNoise('orders 1 0', 1000))
    },
  )

  it('writes segments that zstd can open', async () => {
    const store = createMemoryStore()
    const { manifest } = await writeSampleArchive({ store, compression: 'zstd' })
    onDisk(store)
    shell(`tar -xzf ${NAME}.tar.gz && find data -name '*.zst' | xargs zstd -d -q`)
    const archive = await openArchive(store, NAME, null, NO_ABORT)
    const segment = manifest.partitions[1]!.segments[0]!
    expect(segment.path).toMatch(/\.seg\.zst$/)
    expect((await archive.segment(manifest.partitions[1]!, segment, NO_ABORT)).bytes).toEqual(
      readFileSync(join(folder, segment.path.slice(0, -4))),
    )
  })
})

describe('the archive writer', () => {
  const open = (store: ReturnType<typeof createMemoryStore>, signal = NO_ABORT) =>
    openArchiveWriter({ store, name: NAME, provisional: makeEmptyManifest(NAME, chain), encryption: null }, signal)

  it.each([1, 3])('records the size of a large zstd segment from %i pieces, and leaves them intact', async (count) => {
    const store = createMemoryStore()
    const writer = open(store)
    const noise = makeNoise('segment', 1 << 20)
    const pieces = Array.from({ length: count }, () => Buffer.from(new SharedArrayBuffer(noise.length)).fill(noise))
    const entry = await writer.addSegment('data/orders/0/00000000000000000000.seg', pieces, { compression: 'zstd' })
    await writer.finishParts()
    onDisk(store)
    shell(`tar -xzf ${NAME}.tar.gz && zstd -d -q ${entry.path}`)
    expect(entry.bytes).toBe(readFileSync(join(folder, entry.path)).length)
    expect(readFileSync(join(folder, entry.path.slice(0, -4))).equals(Buffer.concat(pieces))).toBe(true)
    expect(pieces.every((piece) => piece.equals(noise))).toBe(true)
  })

  it('writes entries in the order of the calls, even if a later entry is ready first', async () => {
    const store = createMemoryStore()
    const writer = open(store)
    const slow = writer.addSegment('data/orders/0/00000000000000000000.seg', [Buffer.alloc(4 << 20, 'slow')], {
      compression: 'gzip',
    })
    const quick = writer.addSegment('data/orders/1/00000000000000000000.seg', [Buffer.from('quick')], {
      compression: 'none',
    })
    const [first, second] = await Promise.all([slow, quick])
    expect(second.offset).toBe(first.offset + first.length)
    await writer.abandon(new Error('enough'))
  })

  it('leaves no files after it is abandoned, and rejects later calls', async () => {
    const store = createMemoryStore()
    const writer = open(store)
    await writer.add('metadata/topics.json', Buffer.from('[]'))
    await writer.abandon(new Error('no more'))
    await expect(writer.add('metadata/acls.json', Buffer.from('[]'))).rejects.toThrow('no more')
    await expect(writer.finish(makeEmptyManifest(NAME, chain))).rejects.toThrow('no more')
    expect([...store.objects.keys()]).toEqual([])
  })

  it.each([
    [
      'an invalid topic name',
      (manifest: ArchiveManifest): ArchiveManifest => ({ ...manifest, topics: ['no topic of Kafka/s'] }),
      /manifest.*topics\.0: must be a topic name/,
    ],
    [
      'an invalid timestamp',
      (manifest: ArchiveManifest): ArchiveManifest => ({ ...manifest, finished_at: '+012345-01-01T00:00:00.000Z' }),
      /finished_at: must be a time/,
    ],
    [
      'a wrong number of topics',
      (manifest: ArchiveManifest): ArchiveManifest => ({ ...manifest, topics_count: 7 }),
      /its number of topics is wrong/,
    ],
  ])('discards an archive whose manifest a restore would reject: %s', async (_, change, why) => {
    const store = createMemoryStore()
    await expect(
      open(store).finish({ ...change(makeEmptyManifest(NAME, chain)), status: 'complete' }),
    ).rejects.toMatchObject({
      code: 'archive-unreadable',
      message: expect.stringMatching(why),
    })
    expect([...store.objects.keys()]).toEqual([])
  })

  it('leaves no files after an interruption', async () => {
    const store = createMemoryStore()
    const off = new AbortController()
    const writer = open(store, off.signal)
    await writer.add('metadata/topics.json', Buffer.from('[]'))
    off.abort(new Error('Ctrl-C'))
    await expect(writer.add('metadata/acls.json', Buffer.from('[]'))).rejects.toThrow('Ctrl-C')
    await writer.abandon(new Error('over'))
    expect([...store.objects.keys()]).toEqual([])
  })

  it('leaves no files if the store fails on the manifest file', async () => {
    const store = createMemoryStore()
    const put = store.put
    store.put = (name, source, signal) =>
      name.endsWith('.json') ? Promise.reject(new Error('disk full')) : put(name, source, signal)
    await expect(writeSampleArchive({ store })).rejects.toThrow('disk full')
    expect([...store.objects.keys()]).toEqual([])
  })

  it('passes on the errors of the store', async () => {
    const store = createMemoryStore()
    store.put = () => Promise.reject(new Error('disk full'))
    await expect(writeSampleArchive({ store })).rejects.toThrow('disk full')
  })

  it('rejects entry paths that a restore would reject', async () => {
    const writer = open(createMemoryStore())
    for (const path of [
      '/etc/passwd',
      '../x',
      'data/../../x',
      'data/a/0/1.seg',
      'data/../0/00000000000000000000.seg',
      'other.json',
    ]) {
      await expect(writer.add(path, Buffer.alloc(0))).rejects.toThrow('an archive cannot have an entry')
    }
    await writer.abandon(new Error('over'))
  })

  it('does not delete a finished backup if it is abandoned afterwards', async () => {
    const store = createMemoryStore()
    const writer = open(store)
    for (const key of ['topics', 'acls']) await writer.add(`metadata/${key}.json`, Buffer.from('[]'))
    await writer.finish({ ...makeEmptyManifest(NAME, chain), status: 'complete' })
    await writer.abandon(new Error('late'))
    expect(store.objects.size).toBe(2)
  })
})
