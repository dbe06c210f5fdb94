// Finds the backed-up records that were deleted early, as by a purge or a mistyped retention: they went in the disaster
// window before a backup, although the topic's most generous retention of that time would still have kept them then.

import { sumBy } from '../../collections.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { decodeRecords } from '../../model/batches/records.ts'
import type { OffsetExtent } from '../../model/contents.ts'
import { PartitionMap } from '../../model/partitions.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import { type Instant, minutes, parseInstant } from '../../units.ts'
import type { ArchiveManifest, BackupManifest, PartitionBackup } from '../format/manifest.ts'
import { maxOffset, minOffset } from '../format/offsets.ts'
import { type OpenedStore, openChainOnce, readManifestOnce } from '../read/opened-store.ts'
import type { BackupArchive } from '../read/read-archive.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import {
  listStoredPartitions,
  readStoredSegment,
  type StoredPartition,
  type StoredSegment,
} from '../read/stored-partitions.ts'
import { isRepartitionTopic } from '../read/topic-selection.ts'
import { skipUnreadable } from './cluster-states.ts'
import { isSameLife } from './lives.ts'
import {
  findPastRetention,
  listWindowBackups,
  type PastRetention,
  readTopicSettings,
  type SuspendedRetention,
  toRaisedSettings,
} from './past-retention.ts'
import type { TopicIdentity } from './topic-states.ts'

export interface EarlyDeletion {
  readonly topic: string
  readonly id: string | null
  readonly records: number
  /** The earlier chains that have some of them, oldest first: the last backup of each, and how many only it has. */
  readonly earlier: readonly { readonly backup: string; readonly at: Instant; readonly records: number }[]
  /** The retention settings that were more generous before the backup. */
  readonly formerRetention: Readonly<Record<string, string>>
}

export interface EarlyDeletionQuery {
  readonly name: string
  /** If set, the last backup before this time takes the place of the named one. */
  readonly toTime: Instant | null
  readonly isWanted: (topic: string) => boolean
  readonly suspended: SuspendedRetention
}

/** The clocks of the brokers and of kdr may differ by this much. */
const CLOCK_TOLERANCE_MS = minutes(1)
const PARALLEL_SEGMENT_READS = 8

/** One partition, which the search goes through from its newest record backwards. */
interface SearchedLog {
  readonly row: PartitionBackup
  /** The offsets from `from` up to the row's log start have gone within the window. */
  readonly from: bigint
  /** Records up to this timestamp have expired. So has the filler of a load, whose timestamp is -1 or 0. */
  readonly expiredUntil: Instant
  readonly maxBytes: number
  /** The size that counts for each offset of which the store has no record. */
  unknownBytes: number
  /** The search has passed the offsets from `reached` on, which have this many records and bytes. */
  reached: bigint
  records: number
  bytes: number
}

/** An offset without a stored record counts as this many average ones, and at least as a transaction marker. */
const UNKNOWN_RECORD = { factor: 4, minBytes: 100 }
/** During a longer backup, a log may grow by more than its size limit. */
const QUICK_BACKUP_MS = minutes(1)

/**
 * Kafka deletes a record by size only once the log after it fills the limit. The store lacks markers, aborted records
 * and what no backup has read, so these may have filled it. That doubt does not excuse a limit that was lowered.
 */
const toSearchedLog = (row: PartitionBackup, from: bigint, last: ArchiveManifest, past: PastRetention): SearchedLog => {
  const { ms, bytes } = past.generous
  const at = parseInstant(last.finished_at ?? last.backup_date)
  const hasDoubts = past.last.bytes === bytes && bytes < Infinity
  const mayBeOvertaken = row.gaps.length > 0 && at - parseInstant(last.backup_date) > QUICK_BACKUP_MS
  return {
    row,
    from,
    expiredUntil: Math.max(0, at - ms + CLOCK_TOLERANCE_MS),
    maxBytes: hasDoubts && mayBeOvertaken ? 0 : bytes,
    unknownBytes: hasDoubts ? UNKNOWN_RECORD.minBytes : 0,
    reached: BigInt(row.highWatermark),
    records: 0,
    bytes: 0,
  }
}

/** A segment or a batch. `end` is the offset after it. */
interface RecordRun {
  readonly start: bigint
  readonly end: bigint
  readonly records: number
  readonly bytes: number
  readonly maxTimestamp: number
}

const toSegmentRun = ({ segment }: StoredSegment): RecordRun => ({
  ...segment,
  start: BigInt(segment.baseOffset),
  end: BigInt(segment.lastOffset) + 1n,
})

/** Whether the size limit has room for the log from this offset on, with `more` beyond what the search has passed. */
const fitsSizeLimit = (log: SearchedLog, offset: bigint, more = { records: 0, bytes: 0 }): boolean => {
  const unknown = Math.max(0, Number(BigInt(log.row.highWatermark) - offset) - log.records - more.records)
  return log.bytes + more.bytes + unknown * log.unknownBytes < log.maxBytes
}

/** Returns the offsets of a run that may have gone early, by its latest timestamp. The range may be empty. */
const findSuspectRange = (log: SearchedLog, { start, end, maxTimestamp }: RecordRun): OffsetExtent => {
  const from = maxOffset(start, log.from)
  const isKept = maxTimestamp > log.expiredUntil && fitsSizeLimit(log, end)
  return { start: from, end: isKept ? minOffset(end, minOffset(log.reached, BigInt(log.row.logStart))) : from }
}

const passRun = (log: SearchedLog, { start, records, bytes }: RecordRun): void => {
  if (start >= log.reached) return
  log.reached = start
  log.records += records
  log.bytes += bytes
}

/** Passes the batches of a segment, and counts their early records by their own timestamps. */
const searchBatches = (log: SearchedLog, bytes: Buffer): number =>
  sumBy([...walkBatches(bytes)].reverse(), (batch) => {
    const { baseOffset, lastOffset, count, maxTimestamp } = batch
    const run = { start: baseOffset, end: lastOffset + 1n, records: count, bytes: batch.bytes.length, maxTimestamp }
    const { start, end } = findSuspectRange(log, run)
    passRun(log, run)
    const records = start < end ? decodeRecords(batch) : []
    return records.filter(({ offset, timestamp }) => offset >= start && offset < end && timestamp > log.expiredUntil)
      .length
  })

/** Passes a segment, and counts its early records. It reads the segment only if the manifest leaves that open. */
const searchSegment = async (log: SearchedLog, stored: StoredSegment, signal: AbortSignal): Promise<number> => {
  const run = toSegmentRun(stored)
  const { start, end } = findSuspectRange(log, run)
  const isAllEarly =
    start === run.start &&
    end === run.end &&
    stored.segment.minTimestamp > log.expiredUntil &&
    fitsSizeLimit(log, start, run)
  const counted =
    start < end && !isAllEarly
      ? await withBorrowedBuffer(readStoredSegment(stored, signal), (bytes) => searchBatches(log, bytes)).catch(
          skipUnreadable,
        )
      : null
  passRun(log, run)
  // In a damaged segment, every suspect offset counts.
  return counted ?? Math.min(run.records, Math.max(0, Number(end - start)))
}

/** Goes through the part of a chain that the search has not passed yet, and counts its early records. */
const searchPartition = async (log: SearchedLog, stored: StoredPartition, signal: AbortSignal): Promise<number> => {
  const limit = minOffset(log.reached, BigInt(log.row.logStart))
  if (log.unknownBytes > 0 && stored.records > 0)
    log.unknownBytes = Math.max(log.unknownBytes, (UNKNOWN_RECORD.factor * stored.bytes) / stored.records)
  const below: StoredSegment[] = []
  for (const one of stored.segments) {
    if (BigInt(one.segment.baseOffset) >= limit) break
    below.push(one)
  }
  // The other segments of the first chain are those that Kafka still had.
  if (log.records === 0 && log.reached === BigInt(log.row.highWatermark)) {
    log.records = stored.records - sumBy(below, ({ segment }) => segment.records)
    log.bytes = stored.bytes - sumBy(below, ({ segment }) => segment.bytes)
    log.reached = BigInt(stored.segments[below.length]?.segment.baseOffset ?? log.reached)
  }

  let count = 0
  for (const one of below.reverse()) if (log.reached > log.from) count += await searchSegment(log, one, signal)
  return count
}

/** Lists the partitions whose log start has moved since the manifest `before`, each with its start of that time. */
const listTrimmedRows = (
  last: ArchiveManifest,
  before: ArchiveManifest | null,
  isWanted: (topic: string) => boolean,
) => {
  const earlier = new PartitionMap(before?.partitions.map((row) => [row, row] as const))
  return last.partitions.flatMap((row) => {
    // Kafka Streams purges its repartition topics as soon as it has processed their records.
    if (row.logStart === '0' || !isWanted(row.topic) || isRepartitionTopic(row.topic)) return []
    const old = earlier.get(row)
    const from = old && isSameLife({ id: old.topicId }, row.topicId) ? BigInt(old.logStart) : 0n
    return from < BigInt(row.logStart) ? [{ row, from }] : []
  })
}

const listTrimmedTopics = (rows: readonly { readonly row: PartitionBackup }[]): readonly TopicIdentity[] =>
  Array.from(new Map(rows.map(({ row }) => [row.topic, row.topicId])), ([name, id]) => ({ name, id }))

/** Opens a chain, unless kdr cannot read or decrypt it. */
const tryOpenChain = async (
  opened: OpenedStore,
  last: BackupManifest,
  signal: AbortSignal,
): Promise<readonly BackupArchive[]> =>
  ((await readTopicSettings(opened, last, signal)) &&
    (await openChainOnce(opened, last.name, signal).catch(skipUnreadable))) ??
  []

/** Opens a chain only if a log start has moved within the window. Throws an outage of the store. */
export const findEarlyDeletions = async (
  opened: OpenedStore,
  { name, toTime, isWanted, suspended }: EarlyDeletionQuery,
  signal: AbortSignal,
): Promise<readonly EarlyDeletion[]> => {
  const { backups, before } = await listWindowBackups(opened, name, toTime, signal)
  const read = (backup?: BackupManifest) =>
    backup ? readManifestOnce(opened, backup.name, signal).catch(skipUnreadable) : null
  const last = await read(backups.at(-1))
  if (last === null) return []
  const trimmed = listTrimmedRows(last, await read(before), isWanted)
  const topics = listTrimmedTopics(trimmed)
  const retention = await findPastRetention(opened, { backups, topics, suspended }, signal)

  const starts = new PartitionMap(trimmed.map((one) => [one.row, one] as const))
  const logs = new PartitionMap<SearchedLog>()
  const counts = new Map<string, Map<BackupManifest, number>>()
  const chainEnds = [...new Map(backups.map((one) => [one.chain.id, one])).values()].sort(
    (a, b) => backups.indexOf(b) - backups.indexOf(a),
  )
  let open = topics.filter((topic) => retention.has(topic.name))
  for (const end of chainEnds) {
    if (open.length === 0) break
    const partitions = listStoredPartitions(
      await tryOpenChain(opened, end, signal),
      open.map((topic) => topic.name),
    )
    await forEachConcurrently(partitions, PARALLEL_SEGMENT_READS, async (stored) => {
      const [{ row, from = 0n } = {}, past] = [starts.get(stored), retention.get(stored.topic)]
      // A log that was once longer has been cut since, and has other records at the same offsets.
      if (!row || !past || !isSameLife({ id: stored.topicId }, row.topicId) || stored.end > BigInt(row.end)) return
      const log = logs.get(stored) ?? toSearchedLog(row, from, last, past)
      logs.set(stored, log)
      const count = await searchPartition(log, stored, signal)
      if (count === 0) return
      const byChain = counts.getOrInsertComputed(row.topic, () => new Map())
      byChain.set(end, (byChain.get(end) ?? 0) + count)
    })
    const unfinished = new Set(
      trimmed.flatMap(({ row, from }) => ((logs.get(row)?.reached ?? from + 1n) > from ? row.topic : [])),
    )
    open = open.filter((topic) => unfinished.has(topic.name))
  }

  return topics.flatMap(({ name: topic, id }) => {
    const [byChain, past] = [counts.get(topic), retention.get(topic)]
    if (byChain === undefined || past === undefined) return []
    const parts = Array.from(byChain, ([end, records]) => ({
      backup: end.name,
      at: parseInstant(end.date),
      records,
    })).reverse()
    return {
      topic,
      id,
      records: sumBy(parts, ({ records }) => records),
      earlier: parts.filter(({ backup }) => backup !== last.name),
      formerRetention: toRaisedSettings(past.last, past.generous),
    }
  })
}
