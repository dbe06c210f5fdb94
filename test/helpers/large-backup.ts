// A backup of any size of which only the manifest exists. Its rows are generated, and its records are never read.
import { createHash } from 'node:crypto'
import { buildBackupManifest, serializeBackupManifest } from '../../src/backup/format/backup-manifest.ts'
import { buildStoredMember, deflateMemberStream } from '../../src/backup/format/gzip-member.ts'
import { buildTarEndBlocks, buildTarHeader, computeTarPadding, toTarMtime } from '../../src/backup/format/layout.ts'
import type {
  ArchiveManifest,
  ArchiveSegment,
  ManifestEntry,
  PartitionBackup,
} from '../../src/backup/format/manifest.ts'
import { serializeArchiveManifest } from '../../src/backup/format/manifest-json.ts'
import { createLazyArray } from '../../src/backup/format/packed-rows.ts'
import type { BackupStoreReader, ByteRange } from '../../src/ports/backup-store.ts'
import { makeEmptyManifest } from './sample-archive.ts'

/** The partitions that a backup reads at the same time. Their segments alternate in the archive. */
const PARALLEL_PARTITIONS = 8
const SEGMENT_RECORDS = 10_000
const SEGMENT_BYTES = 12 << 20
const ENTRY_BYTES = SEGMENT_BYTES + 2000
/** The first segment follows a provisional manifest, which is never read. */
const FIRST_ENTRY_OFFSET = 1000

export interface LargeBackup {
  readonly store: BackupStoreReader
  readonly name: string
  /** The size of the text of its manifest. */
  readonly text: number
}

const makeSegment = (topic: string, partition: number, at: number): ArchiveSegment => ({
  path: `data/${topic}/${partition}/${String(at * SEGMENT_RECORDS).padStart(20, '0')}.seg`,
  baseOffset: String(at * SEGMENT_RECORDS),
  lastOffset: String((at + 1) * SEGMENT_RECORDS - 1),
  records: SEGMENT_RECORDS,
  batches: 12,
  minTimestamp: 1_790_000_000_000,
  maxTimestamp: 1_790_000_000_500,
  bytes: SEGMENT_BYTES,
})

const makeManifest = (name: string, topics: number, partitions: number, segments: number): ArchiveManifest => {
  const names = Array.from({ length: topics }, (_, at) => `topic-${String(at).padStart(6, '0')}`)
  const getTopic = (row: number): string => names[Math.floor(row / partitions)] ?? ''
  const makeRow = (row: number): PartitionBackup => ({
    topic: getTopic(row),
    partition: row % partitions,
    topicId: 'AAAAAAAAAAAAAAAAAAAAAA',
    leaderEpoch: 3,
    logStart: '0',
    start: '0',
    end: String(segments * SEGMENT_RECORDS),
    highWatermark: String(segments * SEGMENT_RECORDS),
    records: segments * SEGMENT_RECORDS,
    bytes: segments * SEGMENT_BYTES,
    minTimestamp: 1_790_000_000_000,
    maxTimestamp: 1_790_000_000_500,
    largestBatch: 1 << 20,
    holes: 0,
    gaps: [],
    segments: createLazyArray(segments, (at) => makeSegment(getTopic(row), row % partitions, at)),
  })
  const makeEntry = (index: number): ManifestEntry => {
    const [lane, rest] = [index % PARALLEL_PARTITIONS, Math.floor(index / PARALLEL_PARTITIONS)]
    const row = Math.floor(rest / segments) * PARALLEL_PARTITIONS + lane
    const { path } = makeSegment(getTopic(row), row % partitions, rest % segments)
    return {
      path,
      part: 1,
      offset: FIRST_ENTRY_OFFSET + index * ENTRY_BYTES,
      length: ENTRY_BYTES,
      bytes: SEGMENT_BYTES,
      sha256: String(index).padStart(64, '0'),
      encrypted: false,
    }
  }
  return {
    ...{
      ...makeEmptyManifest(name, { id: 'chain', sequence: 0, parent: null }),
      status: 'complete',
      topics_count: topics,
      topics: names,
    },
    partitions: createLazyArray(topics * partitions, makeRow),
    entries: createLazyArray(topics * partitions * segments, makeEntry),
  }
}

/** `partitions` of each topic, a multiple of 8, with `segments` of 12 MiB each. */
export const makeLargeBackup = async ({
  topics,
  partitions,
  segments,
}: {
  topics: number
  partitions: number
  segments: number
}): Promise<LargeBackup> => {
  const name = 'full_backup_20261123_031500'
  const part = `${name}.tar.gz`
  const manifest = makeManifest(name, topics, partitions, segments)
  const digest = createHash('sha256')
  let bytes = 0
  for (const piece of serializeArchiveManifest(manifest)) {
    digest.update(piece)
    bytes += piece.length
  }
  const tar = function* () {
    yield buildTarHeader('backup-manifest.json', bytes, toTarMtime(manifest.backup_date))
    yield* serializeArchiveManifest(manifest)
    yield Buffer.alloc(computeTarPadding(bytes))
  }
  const gzipMember = Buffer.concat([...(await deflateMemberStream(tar()))])
  const offset = FIRST_ENTRY_OFFSET + manifest.entries.length * ENTRY_BYTES
  const tail = Buffer.concat([gzipMember, ...buildStoredMember([buildTarEndBlocks()])])
  const manifestLocation = { offset, length: gzipMember.length, bytes, sha256: digest.digest('hex') }
  const manifestFile = Buffer.from(
    serializeBackupManifest(
      buildBackupManifest(manifest, [{ name: part, bytes: offset + tail.length }], manifestLocation),
    ),
  )
  const read = async (object: string, { start, end }: ByteRange): Promise<Buffer> =>
    object === part ? tail.subarray(start - offset, end - offset) : manifestFile.subarray(start, end)
  const objects = [
    { name: `${name}.manifest.json`, bytes: manifestFile.length, modified: 0 },
    { name: part, bytes: offset + tail.length, modified: 0 },
  ]
  const store: BackupStoreReader = {
    location: 'memory',
    async *list() {
      yield* objects
    },
    head: async (object) => objects.find((one) => one.name === object) ?? null,
    read: (object, range) => read(object, range),
    async *stream(object, range) {
      yield await read(object, range ?? { start: 0, end: 0 })
    },
    close: async () => {},
  }
  return { store, name, text: bytes }
}
