// Compares the records of a log with those that a chain has at the same offsets. A node that starts from an old
// snapshot of its disk repeats its leader epochs, so neither the epoch nor the end offset shows that its log has grown
// again. The comparison needs only manifests, because the process that makes backups may have no private key.

import { onCode, onKdrError } from '../../errors.ts'
import {
  BATCH_ATTRIBUTE,
  type BatchView,
  getBatchTimeRange,
  hasOffsetGaps,
  walkBatches,
} from '../../model/batches/batch.ts'
import { forEachConcurrently } from '../../ports/async.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { KafkaBackupReader } from '../../ports/kafka-backup.ts'
import type { Instant, Millis } from '../../units.ts'
import { validateFetchedBatches } from '../format/fetched-batches.ts'
import {
  type ArchiveManifest,
  type ArchiveSegment,
  type BackupManifest,
  mayHaveRestarts,
  type PartitionBackup,
} from '../format/manifest.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { maxOffset, minOffset } from '../format/offsets.ts'
import { openArchive, readManifestPair } from '../read/read-archive.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'

const PARALLEL_STORED_BATCH_READS = 16

/** The chain of a backup, oldest archive first, and the manifest of that backup. */
export interface StoredLogs {
  readonly chain: readonly BackupManifest[]
  readonly manifest: ArchiveManifest
}

/** An offset whose segment kdr looks for. Offsets before `logStart` have expired. */
export interface SegmentQuery extends TopicPartition {
  readonly topicId: string | null
  readonly logStart: bigint
  readonly offset: bigint
}

export interface FoundSegment {
  readonly manifest: ArchiveManifest
  readonly row: PartitionBackup
  readonly segment: ArchiveSegment
}

/**
 * Yields the manifests of the chain, newest first. An empty backup that restarts no topic changes no log. `isBeforeFold`
 * says that hidden backups with records follow this one.
 */
async function* readManifestsBackwards(store: BackupStoreReader, { manifest, chain }: StoredLogs, signal: AbortSignal) {
  yield { manifest, isBeforeFold: false }
  for (const [at, backup] of [...chain.entries()].slice(0, -1).reverse()) {
    const next = chain[at + 1] as BackupManifest
    const isBeforeFold = next.folded !== undefined && next.records > 0
    if (backup.records === 0 && !mayHaveRestarts(backup) && !isBeforeFold) continue
    // A merge may have replaced the archive meanwhile, and a verification reports damage.
    const earlier = await readManifestPair(store, backup.name, signal).catch(
      onCode(null, 'no-such-backup', 'no-such-object', 'archive-corrupt', 'object-archived'),
    )
    if (earlier === null) return
    yield { manifest: earlier.manifest, isBeforeFold }
  }
}

/**
 * Calls `visit` with the last segment that begins at or before each offset, or with null if the chain has no unexpired
 * record there. It skips the queries that it has not reached when `isLate`, those behind an unreadable archive, and
 * those whose segment is in a hidden backup.
 */
export const visitSegments = async <Query extends SegmentQuery>(
  store: BackupStoreReader,
  stored: StoredLogs & { readonly isLate?: (() => boolean) | undefined },
  queries: readonly Query[],
  visit: (query: Query, found: FoundSegment | null) => Promise<void> | void,
  signal: AbortSignal,
): Promise<void> => {
  let pending = queries
  if (pending.length === 0) return
  // The last batch of a quiet partition is in an earlier archive.
  for await (const { manifest, isBeforeFold } of readManifestsBackwards(store, stored, signal)) {
    const findRow = createPartitionFinder(manifest.partitions)
    const restarted = new Set(manifest.restarts?.map(({ topic }) => topic))
    const earlier: Query[] = []
    await forEachConcurrently(pending, PARALLEL_STORED_BATCH_READS, async (query) => {
      if (stored.isLate?.()) return
      const row = findRow(query)
      if (row?.topicId !== query.topicId) return visit(query, null)
      if (isBeforeFold && query.offset >= BigInt(row.end)) return
      const segment = row.segments.findLast(({ baseOffset }) => BigInt(baseOffset) <= query.offset)
      if (segment !== undefined) return visit(query, { manifest, row, segment })
      if (BigInt(row.start) <= query.logStart || restarted.has(query.topic)) return visit(query, null)
      earlier.push(query)
    })
    pending = earlier
    if (pending.length === 0) return
  }
}

/** Whether each offset of the segment has a record. Any other offset may have a marker or an aborted record. */
const isDenseSegment = ({ baseOffset, lastOffset, records }: ArchiveSegment): boolean =>
  BigInt(records) === BigInt(lastOffset) - BigInt(baseOffset) + 1n

/**
 * Judges the record that ListOffsets has found by its time. It is `unclear` if the backup need not have that offset.
 */
export const judgeNewerRecord = (
  { offset, timestamp }: { readonly offset: bigint; readonly timestamp: Instant },
  segment: ArchiveSegment,
): 'differs' | 'stored' | 'unclear' => {
  if (timestamp <= segment.maxTimestamp) return 'stored'
  return offset <= BigInt(segment.lastOffset) && isDenseSegment(segment) && segment.maxTimestamp >= 0
    ? 'differs'
    : 'unclear'
}

/** `same` also stands for records that have expired. */
export type BatchEvidence = 'same' | 'differs' | 'none' | 'unanswered'

/** Judges the log's batch at an offset of the segment. A batch that Kafka has removed or rewritten proves nothing. */
const judgeBatch = (batch: BatchView, offset: bigint, segment: ArchiveSegment, logStart: bigint): BatchEvidence => {
  const isCompacted = hasOffsetGaps(batch) || (batch.attributes & BATCH_ATTRIBUTE.deleteHorizon) !== 0
  if (batch.baseOffset > offset || batch.baseOffset < logStart || isCompacted) return 'none'
  const { max } = getBatchTimeRange(batch)
  const hasOtherTime = max > segment.maxTimestamp || (max >= 0 && max < segment.minTimestamp)
  if (offset < BigInt(segment.lastOffset)) {
    const mayBeLeftOut = (batch.control || batch.transactional) && !isDenseSegment(segment)
    return hasOtherTime && !mayBeLeftOut ? 'differs' : 'none'
  }
  if (batch.control || batch.lastOffset !== offset || hasOtherTime) return 'differs'
  return max === segment.maxTimestamp ? 'same' : 'none'
}

/**
 * Fetches the batch at the query's offset, or at the end of the segment if that is earlier, and judges it. If the batch
 * differs, `confirm` has the last word.
 */
export const compareBatch = async (
  backup: Pick<KafkaBackupReader, 'fetchRaw'>,
  query: SegmentQuery,
  segment: ArchiveSegment,
  signal: AbortSignal,
  confirm?: (batch: BatchView, offset: bigint) => Promise<BatchEvidence>,
): Promise<{ readonly evidence: BatchEvidence; readonly offset: bigint; readonly why?: string }> => {
  const { topic, partition, logStart } = query
  const offset = minOffset(query.offset, BigInt(segment.lastOffset))
  if (offset < logStart) return { evidence: 'same', offset }
  const options = { maxBytes: 1, rack: null, wait: SLOW_FETCH_WAIT_MS, uncommitted: true, once: true }
  const fetched = await backup
    .fetchRaw({ topic, partition }, offset, options, signal)
    .catch(onKdrError(signal, ({ code, message }) => ({ code, why: message })))
  if ('why' in fetched)
    return { evidence: fetched.code === 'no-leader' ? 'unanswered' : 'none', offset, why: fetched.why }

  try {
    const [batch] = validateFetchedBatches(fetched.batches, offset, fetched.highWatermark).valid
    if (batch === undefined) return { evidence: fetched.error === 'OFFSET_OUT_OF_RANGE' ? 'same' : 'none', offset }
    const evidence = judgeBatch(batch, offset, segment, maxOffset(logStart, fetched.logStart))
    return { evidence: evidence === 'differs' && confirm ? await confirm(batch, offset) : evidence, offset }
  } finally {
    fetched.release()
  }
}

/** Passes the batches of a segment to `use`. Returns null if kdr cannot read them, as in an encrypted backup. */
export const readStoredBatches = async <T>(
  store: BackupStoreReader,
  { manifest, row, segment }: FoundSegment,
  use: (batches: readonly BatchView[]) => T,
  signal: AbortSignal,
): Promise<T | null> => {
  if (manifest.encryption !== null) return null
  return openArchive(store, manifest.name, null, signal)
    .then((archive) =>
      withBorrowedBuffer(archive.segment(row, segment, signal), (bytes) => use([...walkBatches(bytes)])),
    )
    .catch(onKdrError(signal, () => null))
}

/** Reads in which leader epoch the last stored batch up to this offset was written. Returns null if kdr cannot. */
export const readStoredEpoch = (
  store: BackupStoreReader,
  found: FoundSegment,
  offset: bigint,
  signal: AbortSignal,
): Promise<number | null> =>
  readStoredBatches(
    store,
    found,
    (batches) => batches.findLast(({ baseOffset }) => baseOffset <= offset)?.leaderEpoch ?? null,
    signal,
  )

/**
 * How long a slow fetch may wait. The broker may have to read from tiered storage, and returns nothing if that takes
 * too long (KIP-405, KIP-1018).
 */
export const SLOW_FETCH_WAIT_MS: Millis = 5000
