// Translates a consumer group's offset from the source to the restored topic, so that the group continues at the record
// that it would have read next. With preserved offsets, kdr computes it from the old offset. Otherwise it counts the
// restored records before it. "Kept" records are those up to --to-time.
//
// The source is the cluster that was backed up, and the target is the one that the restore writes to.

import { sumBy } from '../../collections.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { decodeRecordsUpTo, hasRecordsAfter } from '../../model/batches/time-limit.ts'
import type { Instant } from '../../units.ts'
import type { ArchivedGroupOffset } from '../format/manifest.ts'
import { maxOffset, minOffset } from '../format/offsets.ts'
import { withBorrowedBuffer } from '../read/read-entries.ts'
import { sumOverSegment } from '../read/segment-parts.ts'
import { countDenseRecordsBefore, readStoredSegment, type StoredPartition } from '../read/stored-partitions.ts'
import type { RestoreArchive } from './options.ts'
import type { PartitionRestorePlan } from './plan.ts'

/** Returns the number of kept records in these batches before `offset`. */
const countInBatchesBefore = (bytes: Buffer, offset: bigint, toTime: Instant | null): number => {
  let count = 0
  for (const batch of walkBatches(bytes)) {
    if (batch.baseOffset >= offset) break
    const countsAllRecords = !hasRecordsAfter(batch, toTime) && batch.lastOffset < offset
    count += countsAllRecords
      ? batch.count
      : decodeRecordsUpTo(batch, toTime).filter((record) => record.offset < offset).length
  }
  return count
}

/**
 * Returns the number of kept records in the whole chain before this offset of the source. Reads at most one segment,
 * except with --to-time.
 */
export const countInChainBefore = async (
  stored: StoredPartition,
  offset: bigint,
  toTime: Instant | null,
  signal: AbortSignal,
): Promise<number> => {
  const countIn = (batches: Buffer) => countInBatchesBefore(batches, offset, toTime)
  // Without a time, at most one batch is decoded.
  const countInSegment = (bytes: Buffer) => (toTime === null ? countIn(bytes) : sumOverSegment(bytes, countIn))
  let count = 0
  for (const storedSegment of stored.segments) {
    const { segment } = storedSegment
    if (BigInt(segment.baseOffset) >= offset) break
    const countsAllRecords = BigInt(segment.lastOffset) < offset && (toTime === null || segment.maxTimestamp <= toTime)
    count += countsAllRecords
      ? segment.records
      : await withBorrowedBuffer(readStoredSegment(storedSegment, signal), countInSegment)
  }
  return count
}

interface TranslatedGroupOffset {
  readonly offset: bigint
  /**
   * The offset that the group should have got, if Kafka has deleted the records there since an earlier restore. The
   * group then gets the first offset that still exists. It is null if the records still exist.
   */
  readonly behind: bigint | null
}

/**
 * Returns the offset to commit in the target, which is always within the existing records. `positionArchive` is the
 * archive that has the group's offset, or null for a position from elsewhere. In the plan, `base` is the offset of the
 * first restored record, and `gone` counts the restored records that Kafka has deleted since.
 */
export const translateGroupOffset = async (
  { how, base, records, gone }: PartitionRestorePlan,
  stored: StoredPartition,
  positionArchive: RestoreArchive | null,
  { offset, archivedIndex }: Pick<ArchivedGroupOffset, 'offset' | 'archivedIndex'>,
  toTime: Instant | null,
  signal: AbortSignal,
): Promise<TranslatedGroupOffset> => {
  const countRecordsBefore = async (): Promise<number | bigint> => {
    if (how === 'preserved') return countDenseRecordsBefore(stored, BigInt(offset))
    // `archivedIndex`, the backup's own count of the records before the offset, is wrong in an archive that was merged
    // from several backups. It still refers to the last of them.
    const isCounted = archivedIndex !== null && positionArchive?.manifest.merged === undefined
    if (!isCounted || toTime !== null) return countInChainBefore(stored, BigInt(offset), toTime, signal)
    // `archivedIndex` counts only the records of its own archive, so add those of the earlier archives.
    return (
      archivedIndex +
      sumBy(stored.segments, ({ archive, segment }) => (archive === positionArchive ? 0 : segment.records))
    )
  }

  const translated = base + minOffset(maxOffset(BigInt(await countRecordsBefore()), 0n), BigInt(records))
  const logStart = base + BigInt(gone)
  return translated < logStart ? { offset: logStart, behind: translated } : { offset: translated, behind: null }
}
