// Manipulated archives with right checksums: kdr must reject them before it uses their data.
import { crc32, gzipSync } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import { buildDeflatedMember, readGzipMember } from '../../../src/backup/format/gzip-member.ts'
import { buildTarHeader } from '../../../src/backup/format/layout.ts'
import type { ArchiveManifest } from '../../../src/backup/format/manifest.ts'
import { openArchive } from '../../../src/backup/read/read-archive.ts'
import { verifyArchiveFiles } from '../../../src/backup/read/verify-file.ts'
import { FORGED_BACKUP_NAME, FORGED_MTIME, FORGED_SEGMENT_PATH, forgeArchive } from '../../helpers/forged-archive.ts'
import type { MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { makeRawBatch } from '../../helpers/sample-archive.ts'

const partition = (bytes: number, records: number, batches: number) => ({
  topic: 'orders',
  partition: 0,
  topicId: null,
  leaderEpoch: 0,
  logStart: '0',
  start: '0',
  end: '10',
  highWatermark: '10',
  records,
  bytes,
  minTimestamp: 0,
  maxTimestamp: 0,
  largestBatch: bytes,
  holes: 0,
  gaps: [],
  segments: [
    {
      path: FORGED_SEGMENT_PATH,
      baseOffset: '0',
      lastOffset: '9',
      records,
      batches,
      minTimestamp: 0,
      maxTimestamp: 0,
      bytes,
    },
  ],
})

const empty = { ...partition(0, 0, 0), segments: [] }

const withSegment =
  (bytes: number, records = 10, batches = 1) =>
  (manifest: ArchiveManifest) => ({ ...manifest, partitions: [partition(bytes, records, batches)] })
const batch = makeRawBatch(0n, 10, Buffer.from('records'))

const readSegment = async (store: MemoryStore): Promise<Buffer> => {
  const archive = await openArchive(store, FORGED_BACKUP_NAME, null, NO_ABORT)
  const [first] = archive.manifest.partitions
  return (await archive.segment(first!, first!.segments[0]!, NO_ABORT)).bytes
}

/** A header with another type and a right checksum. */
const typed = (type: string, link = ''): Buffer => {
  const head = buildTarHeader(FORGED_SEGMENT_PATH, batch.length, FORGED_MTIME)
  head.write(type, 156, 'latin1')
  head.write(link, 157, 'latin1')
  head.write('        ', 148, 'latin1')
  head.write(
    `${head
      .reduce((sum, byte) => sum + byte, 0)
      .toString(8)
      .padStart(6, '0')}\0 `,
    148,
    'latin1',
  )
  return head
}

describe('reading a maliciously crafted archive', () => {
  it("reads the test's hand-built archive if nothing is tampered with", async () => {
    const store = await forgeArchive([{ path: FORGED_SEGMENT_PATH, content: batch }], withSegment(batch.length))
    expect(await readSegment(store)).toEqual(batch)
    expect(await verifyArchiveFiles(store, FORGED_BACKUP_NAME, null, () => {}, NO_ABORT)).toEqual([])
  })

  it.each([
    '/etc/cron.d/x',
    '../../x.json',
    'metadata/../../x.json',
    'data/../0/00000000000000000000.seg',
    'data/orders/0/../../../../x.seg',
    'C:\\x.json',
    'metadata/a b.json',
    'x',
  ])('rejects an entry with the path %s', async (path) => {
    await expect(
      openArchive(await forgeArchive([{ path, content: Buffer.from('{}') }]), FORGED_BACKUP_NAME, null, NO_ABORT),
    ).rejects.toMatchObject({
      code: 'archive-corrupt',
      message: expect.stringContaining('is not a valid path in an archive'),
    })
  })

  it.each([
    ['1', 'a hard link'],
    ['2', 'a symbolic link'],
    ['3', 'a device'],
    ['6', 'a pipe'],
  ])('rejects a tar entry of type %s', async (type, words) => {
    const store = await forgeArchive(
      [{ path: FORGED_SEGMENT_PATH, content: batch, head: typed(type, '/etc/passwd') }],
      withSegment(batch.length),
    )
    await expect(readSegment(store)).rejects.toMatchObject({
      code: 'archive-corrupt',
      message: expect.stringContaining(`it is ${words} in the tar`),
    })
  })

  it('rejects a decompression bomb without inflating all of it', async () => {
    const bomb = (tar: readonly Buffer[]) =>
      buildDeflatedMember([...tar, Buffer.alloc(64 << 20)]).then((pieces) => Buffer.concat(pieces))
    const lying = async (tar: readonly Buffer[]): Promise<Buffer> => {
      const member = await bomb(tar)
      const length = tar.reduce((sum, piece) => sum + piece.length, 0)
      member.writeUInt32LE(length, member.length - 4)
      // An attacker would also correct the checksum in the header.
      member.writeUInt32LE(crc32(member.subarray(20)), 16)
      return member
    }
    for (const member of [bomb, lying]) {
      const store = await forgeArchive(
        [{ path: FORGED_SEGMENT_PATH, content: batch, member }],
        withSegment(batch.length),
      )
      await expect(readSegment(store)).rejects.toMatchObject({ code: 'archive-corrupt' })
    }
    const before = process.memoryUsage().arrayBuffers
    await expect(readGzipMember(await lying([Buffer.alloc(512)]), 512)).rejects.toThrow('more than the 512 bytes')
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(32 << 20)
  })

  it('rejects an impossible entry size before allocating memory for it', async () => {
    const store = await forgeArchive([{ path: 'metadata/topics.json', content: Buffer.from('[]'), bytes: 100 << 20 }])
    await expect(
      (await openArchive(store, FORGED_BACKUP_NAME, null, NO_ABORT)).entry('metadata/topics.json', NO_ABORT),
    ).rejects.toMatchObject({
      code: 'archive-corrupt',
    })
    await expect(
      openArchive(
        await forgeArchive([{ path: 'metadata/topics.json', content: Buffer.from('[]'), bytes: 4 * 2 ** 40 }]),
        FORGED_BACKUP_NAME,
        null,
        NO_ABORT,
      ),
    ).rejects.toThrow('bytes')
  })

  it('rejects a compressed segment that is larger than declared', async () => {
    const path = `${FORGED_SEGMENT_PATH}.gz`
    const content = gzipSync(Buffer.alloc(64 << 20))
    const segment = { ...partition(batch.length, 10, 1).segments[0]!, path }
    const store = await forgeArchive([{ path, content }], (manifest) => ({
      ...manifest,
      partitions: [{ ...partition(batch.length, 10, 1), segments: [segment] }],
    }))
    const archive = await openArchive(store, FORGED_BACKUP_NAME, null, NO_ABORT)
    await expect(archive.segment(archive.manifest.partitions[0]!, segment, NO_ABORT)).rejects.toThrow('larger than the')
  })

  it('rejects a gzip member that kdr did not write', async () => {
    const foreign = async (tar: readonly Buffer[]) => gzipSync(Buffer.concat(tar))
    await expect(
      readSegment(
        await forgeArchive([{ path: FORGED_SEGMENT_PATH, content: batch, member: foreign }], withSegment(batch.length)),
      ),
    ).rejects.toMatchObject({
      code: 'archive-corrupt',
    })
  })

  it.each([
    [
      'overlapping entries',
      (manifest: ArchiveManifest) => ({
        ...manifest,
        entries: [...manifest.entries, { ...manifest.entries[0]!, path: 'metadata/acls.json' }],
      }),
    ],
    ['an entry that belongs to no partition', (manifest: ArchiveManifest) => ({ ...manifest, partitions: [] })],
    [
      'a part that does not exist',
      (manifest: ArchiveManifest) => ({
        ...manifest,
        entries: manifest.entries.map((entry) => ({ ...entry, part: 2 })),
      }),
    ],
    [
      'a segment that belongs to another partition',
      (manifest: ArchiveManifest) => ({
        ...manifest,
        partitions: [{ ...partition(batch.length, 10, 1), partition: 1 }],
      }),
    ],
    [
      'a wrong total of records',
      (manifest: ArchiveManifest) => ({
        ...manifest,
        partitions: [{ ...partition(batch.length, 10, 1), records: 11 }],
      }),
    ],
    [
      "an offset beyond the partition's end",
      (manifest: ArchiveManifest) => ({ ...manifest, partitions: [{ ...partition(batch.length, 10, 1), end: '5' }] }),
    ],
    [
      'an impossible partition number',
      (manifest: ArchiveManifest) => ({
        ...manifest,
        partitions: [partition(batch.length, 10, 1), { ...empty, partition: 2 ** 53 - 1 }],
      }),
    ],
    [
      'a segment of 1 GB',
      (manifest: ArchiveManifest) => ({
        ...manifest,
        entries: manifest.entries.map((entry) => ({ ...entry, bytes: 1 << 30 })),
      }),
    ],
    [
      'an invalid date',
      (manifest: ArchiveManifest) => ({
        ...manifest,
        finished_at: '2026-99-99T00:00:00Z',
        partitions: [partition(batch.length, 10, 1)],
      }),
    ],
    [
      'an unknown field',
      (manifest: ArchiveManifest) => ({ ...manifest, partitions: [partition(batch.length, 10, 1)], surprise: true }),
    ],
    [
      'a final manifest that is still marked in-progress',
      (manifest: ArchiveManifest) => ({
        ...manifest,
        status: 'in-progress' as const,
        partitions: [partition(batch.length, 10, 1)],
      }),
    ],
  ])('rejects an archive with %s', async (_, change) => {
    const store = await forgeArchive([{ path: FORGED_SEGMENT_PATH, content: batch }], change)
    await expect(openArchive(store, FORGED_BACKUP_NAME, null, NO_ABORT)).rejects.toMatchObject({
      code: 'archive-corrupt',
      exit: 'corrupt',
    })
    expect(await verifyArchiveFiles(store, FORGED_BACKUP_NAME, null, () => {}, NO_ABORT)).not.toEqual([])
  })

  it('rejects an archive of a newer format, and names the supported format', async () => {
    const store = await forgeArchive([])
    const sidecar = JSON.parse(store.objects.get(`${FORGED_BACKUP_NAME}.manifest.json`)!.toString())
    store.objects.set(
      `${FORGED_BACKUP_NAME}.manifest.json`,
      Buffer.from(JSON.stringify({ ...sidecar, format: 'kdr-archive/4' })),
    )
    await expect(openArchive(store, FORGED_BACKUP_NAME, null, NO_ABORT)).rejects.toThrow('kdr-archive/1')
  })
})

describe('an archive with valid SHA-256 digests but invalid batches', () => {
  const problems = async (content: Buffer, records = 10, batches = 1): Promise<readonly string[]> =>
    (
      await verifyArchiveFiles(
        await forgeArchive([{ path: FORGED_SEGMENT_PATH, content }], withSegment(content.length, records, batches)),
        FORGED_BACKUP_NAME,
        null,
        () => {},
        NO_ABORT,
      )
    ).map(({ what }) => what)

  it('detects a wrong CRC-32C, a truncated batch, a wrong order and a wrong count', async () => {
    const damaged = Buffer.from(batch)
    damaged[64] = damaged[64]! ^ 1
    expect(await problems(damaged)).toEqual(['the batch at offset 0 has a wrong CRC-32C'])
    expect(await problems(batch.subarray(0, batch.length - 1), 0, 0)).toEqual([expect.stringContaining('cut off')])
    const two = Buffer.concat([makeRawBatch(5n, 5, Buffer.from('b')), makeRawBatch(0n, 5, Buffer.from('a'))])
    expect(await problems(two, 10, 2)).toEqual(['the batch at offset 0 is out of order'])
    expect(await problems(batch, 11)).toEqual(['it has 10 records; the manifest says 11'])
    expect(await problems(batch, 10, 2)).toEqual(['it has 1 batches; the manifest says 2'])
    expect(await problems(makeRawBatch(5n, 10, Buffer.from('x')))).toEqual([
      'the batch at offset 5 is outside of the segment',
    ])
  })
})
