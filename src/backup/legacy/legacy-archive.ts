// Opens an archive of the old script, kafka-backup-script.sh, like an archive of kdr, so that the same restore works
// for both. The script saved the records as the text of the console consumer. That text becomes segments of record
// batches. The text has no index, so to find a segment kdr reads the topic from its beginning, and caches the next
// segments up to a limit.
import { pushToGroup, sumBy } from '../../collections.ts'
import type { DecodedRecord } from '../../model/batches/records.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import { MAX_INSTANT, MIB } from '../../units.ts'
import { buildBackupManifest } from '../format/backup-manifest.ts'
import { computeSha256InWorker } from '../format/crypto-threads.ts'
import { addDamageLocation, corruptArchiveError } from '../format/errors.ts'
import { encodeAtOwnOffsets } from '../format/fetched-batches.ts'
import { buildSegmentPath } from '../format/layout.ts'
import {
  ARCHIVE_FORMAT,
  type ArchiveManifest,
  type ArchiveSegment,
  type BackupManifest,
  type BackupMetadata,
  type PartitionBackup,
  type TopicBackup,
} from '../format/manifest.ts'
import { serializeArchiveManifest } from '../format/manifest-json.ts'
import type { BackupArchive } from '../read/read-archive.ts'
import {
  formatLegacyDate,
  LEGACY_LOSS_WARNING,
  type LegacyBackup,
  readLegacyBackup,
  streamLegacyRecords,
  streamLegacyTopics,
} from './read-legacy.ts'
import { type LegacyRecord, MAX_LEGACY_PARTITIONS } from './tool-output.ts'

const SEGMENT_BYTES = MIB
const MAX_CACHE_BYTES = 48 * MIB

interface LegacySegment {
  readonly partition: number
  readonly segment: ArchiveSegment
  readonly bytes: Buffer
}

const estimateLegacyRecordBytes = ({ key, value }: DecodedRecord): number =>
  32 + (key?.length ?? 0) + (value?.length ?? 0)

const buildSegment = (topic: string, partition: number, records: readonly DecodedRecord[]): LegacySegment => {
  const batches = encodeAtOwnOffsets(records, SEGMENT_BYTES)
  const bytes = Buffer.concat(batches)
  const base = records[0]?.offset ?? 0n
  const times = records.map(({ timestamp }) => Math.min(MAX_INSTANT, Number(timestamp)))
  const segment = {
    path: buildSegmentPath(topic, partition, base),
    baseOffset: String(base),
    lastOffset: String(records.at(-1)?.offset ?? base),
    records: records.length,
    batches: batches.length,
    minTimestamp: Math.min(...times),
    maxTimestamp: Math.max(...times),
    bytes: bytes.length,
  }
  return { partition, segment, bytes }
}

/** Yields the segments of a topic, in the order of its text. Calls `onUnreadable` for each record out of order. */
async function* buildSegments(
  topic: string,
  records: AsyncIterable<LegacyRecord>,
  onUnreadable: () => void,
): AsyncGenerator<LegacySegment> {
  const pendingByPartition = new Map<number, { records: DecodedRecord[]; bytes: number; last: bigint }>()
  for await (const { partition, ...record } of records) {
    const pending = pendingByPartition.get(partition) ?? { records: [], bytes: 0, last: -1n }
    pendingByPartition.set(partition, pending)
    if (record.offset <= pending.last) {
      onUnreadable()
      continue
    }
    const stored: DecodedRecord = { ...record, headers: [] }
    pending.records.push(stored)
    pending.bytes += estimateLegacyRecordBytes(stored)
    pending.last = record.offset
    if (pending.bytes < SEGMENT_BYTES) continue
    yield buildSegment(topic, partition, pending.records)
    pending.records = []
    pending.bytes = 0
  }
  for (const [partition, { records }] of pendingByPartition)
    if (records.length > 0) yield buildSegment(topic, partition, records)
}

/**
 * Returns a function that reads one segment. To find it, the function has to read the topic's text from the start, so
 * it also caches the segments that follow, up to a size limit. Reads run one at a time.
 */
const createSegmentCache = (read: (topic: string, signal: AbortSignal) => AsyncIterable<LegacySegment>) => {
  const cache = new Map<string, Buffer>()
  let reading: Promise<unknown> = Promise.resolve()

  const fill = async (topic: string, path: string, signal: AbortSignal): Promise<Buffer | null> => {
    const found = cache.get(path)
    if (found !== undefined) return found

    cache.clear()
    let cachedBytes = 0
    let requested: Buffer | null = null
    for await (const { segment, bytes } of read(topic, signal)) {
      if (segment.path === path) requested = bytes
      if (requested === null) continue
      cache.set(segment.path, bytes)
      cachedBytes += bytes.length
      if (cachedBytes > MAX_CACHE_BYTES) break
    }
    return requested
  }

  return (topic: string, path: string, signal: AbortSignal): Promise<Buffer | null> => {
    const result = reading.then(() => fill(topic, path, signal))
    reading = result.catch(() => {})
    return result
  }
}

const buildPartitionBackup = (
  topic: TopicBackup,
  partition: number,
  segments: readonly ArchiveSegment[],
): PartitionBackup => {
  const last = segments.at(-1)
  const start = segments[0]?.baseOffset ?? '0'
  const end = last === undefined ? start : String(BigInt(last.lastOffset) + 1n)
  const records = sumBy(segments, (segment) => segment.records)

  return {
    topic: topic.name,
    partition,
    topicId: topic.id,
    leaderEpoch: -1,
    logStart: start,
    start,
    end,
    highWatermark: end,
    records,
    bytes: sumBy(segments, (segment) => segment.bytes),
    minTimestamp: segments.reduce(
      (least, { minTimestamp }) => (least < 0 ? minTimestamp : Math.min(least, minTimestamp)),
      -1,
    ),
    maxTimestamp: segments.reduce((most, { maxTimestamp }) => Math.max(most, maxTimestamp), -1),
    // The sizes of single batches are not kept, so this is the largest average of a segment.
    largestBatch: segments.reduce(
      (largest, segment) => Math.max(largest, Math.ceil(segment.bytes / Math.max(1, segment.batches))),
      0,
    ),
    holes: Number(BigInt(end) - BigInt(start)) - records,
    gaps: [],
    segments,
  }
}

const buildManifest = (
  legacy: LegacyBackup,
  topics: readonly TopicBackup[],
  partitions: readonly PartitionBackup[],
  incomplete: string[],
): ArchiveManifest => {
  return {
    backup_date: formatLegacyDate(legacy.manifest.backup_date),
    backup_type: legacy.manifest.backup_type,
    kafka_brokers: legacy.manifest.kafka_brokers,
    topics_count: topics.length,
    topics: topics.map(({ name }) => name),
    consumer_groups_count: legacy.groups.length,
    consumer_groups: legacy.groups.map(({ group }) => group),
    backup_size_bytes: sumBy(partitions, ({ bytes }) => bytes),
    format: ARCHIVE_FORMAT,
    name: legacy.name,
    status: 'incomplete',
    incomplete: [`LOSSY: ${LEGACY_LOSS_WARNING}`, ...incomplete],
    finished_at: null,
    kdr_version: 'none: made by the old script',
    cluster_id: null,
    isolation_level: 'read_committed',
    chain: { id: legacy.name, sequence: 0, parent: null },
    encryption: null,
    compression: 'gzip',
    left_out: [],
    open_transactions: [],
    partitions,
    entries: [],
  }
}

/** Describes a topic whose description is unreadable. The number of partitions is guessed from its records. */
const guessTopic = (name: string, segments: ReadonlyMap<number, unknown>): TopicBackup => ({
  name,
  id: null,
  internal: name.startsWith('__'),
  partitions: [...segments.keys()].reduce((most, partition) => Math.max(most, partition + 1), 1),
  replicationFactor: 3,
  configs: null,
})

const deriveBackupManifest = async (legacy: LegacyBackup, manifest: ArchiveManifest): Promise<BackupManifest> => {
  const text = Buffer.concat([...serializeArchiveManifest(manifest)])
  const location = { offset: 0, length: 0, bytes: text.length, sha256: await computeSha256InWorker([text]) }
  return buildBackupManifest(manifest, [{ name: legacy.file, bytes: legacy.bytes }], location)
}

interface LegacyTopicIndex {
  readonly segments: Map<number, ArchiveSegment[]>
  unreadable: number
}

const EMPTY_TOPIC_INDEX: LegacyTopicIndex = { segments: new Map(), unreadable: 0 }

/** Reads the archive once and returns the segments of each topic, by partition. */
const indexTopics = async (
  store: BackupStoreReader,
  file: string,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, LegacyTopicIndex>> => {
  const topics = new Map<string, LegacyTopicIndex>()
  for await (const { topic, records } of streamLegacyTopics(store, file, signal)) {
    const index: LegacyTopicIndex = { segments: new Map(), unreadable: 0 }
    topics.set(topic, index)
    const countUnreadable = (): void => {
      index.unreadable += 1
    }
    try {
      for await (const { partition, segment } of buildSegments(topic, records(countUnreadable), countUnreadable))
        pushToGroup(index.segments, partition, segment)
    } catch (error) {
      throw addDamageLocation(error, `${file}: ${topic}`)
    }
  }
  return topics
}

/**
 * Opens an archive of the old script, and reads all of it once. The result's `lossy` says what a restore cannot bring
 * back. Throws the errors of `readLegacyBackup`.
 */
export const openLegacyArchive = async (store: BackupStoreReader, name: string, signal: AbortSignal) => {
  const legacy = await readLegacyBackup(store, name, signal)
  const { file } = legacy
  const damageIn = (place: string, what: string) => corruptArchiveError({ where: `${file}: ${place}`, what })
  const describedTopics = new Map(legacy.topics.map((topic) => [topic.name, topic]))
  const indexByTopic = await indexTopics(store, file, signal)
  const incomplete = [...legacy.unreadable]
  const topics: TopicBackup[] = []
  const partitions: PartitionBackup[] = []

  for (const topicName of new Set([...describedTopics.keys(), ...legacy.withRecords])) {
    const { segments, unreadable } = indexByTopic.get(topicName) ?? EMPTY_TOPIC_INDEX
    if (unreadable > 0)
      incomplete.push(`topic ${topicName}: kdr cannot read ${unreadable} lines of its text as records`)
    const topic = describedTopics.get(topicName) ?? guessTopic(topicName, segments)
    topics.push(topic)
    if (partitions.length + topic.partitions > MAX_LEGACY_PARTITIONS)
      throw corruptArchiveError({
        where: file,
        what: `its topics claim more than ${MAX_LEGACY_PARTITIONS} partitions`,
      })
    for (let at = 0; at < topic.partitions; at += 1)
      partitions.push(buildPartitionBackup(topic, at, segments.get(at) ?? []))
    if ([...segments.keys()].some((partition) => partition >= topic.partitions))
      throw damageIn(topicName, `it has records of a partition that does not exist: the topic has ${topic.partitions}`)
  }

  const manifest = buildManifest(legacy, topics, partitions, incomplete)
  const ignore = (): void => {}
  const readSegment = createSegmentCache((topic, readSignal) =>
    buildSegments(topic, streamLegacyRecords(store, file, topic, ignore, readSignal), ignore),
  )
  const metadata: BackupMetadata = {
    topics,
    acls: [],
    quotas: [],
    scramUsers: [],
    brokerSettings: null,
    groups: legacy.groups,
    schemas: null,
  }

  const segment: BackupArchive['segment'] = async ({ topic }, { path, bytes }, readSignal) => {
    const found = await readSegment(topic, path, readSignal)
    if (found?.length !== bytes) throw damageIn(topic, 'the archive has changed since kdr opened it')
    return { bytes: Buffer.from(found), release: () => {} }
  }

  const archive: BackupArchive = {
    backupManifest: await deriveBackupManifest(legacy, manifest),
    manifest,
    entry: (path) => Promise.reject(damageIn(path, 'an archive of the old script has no such entry')),
    segment,
    metadata: async () => metadata,
  }
  return { archive, lossy: [LEGACY_LOSS_WARNING, ...incomplete].join('; ') }
}
