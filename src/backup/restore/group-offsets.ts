// Finds the offset to commit for a consumer group: that of the record which the group would have read next. With preserved
// offsets, kdr computes it from the old offset. Otherwise it counts the records before it.
import { walkBatches } from '../../model/batches/batch.ts'
import { decodeRecords } from '../../model/batches/records.ts'
import type { Instant } from '../../units.ts'
import type { ArchivedGroupOffset } from '../format/manifest.ts'
import { decodeRecordsUpTo } from './batch-feed.ts'
import type { RestoreArchive } from './options.ts'
import type { PartitionRestorePlan } from './plan.ts'
import { countDenseRecordsBefore, type StoredPartition, type StoredSegment } from './stored-partitions.ts'

/** The number of kept records in this segment before `offset`. */
const countInSegmentBefore = async (
  { archive, partition, segment }: StoredSegment,
  offset: bigint,
  toTime: Instant | null,
  signal: AbortSignal,
): Promise<number> => {
  const { bytes, release } = await archive.segment(partition, segment, signal)
  try {
    let count = 0
    for (const batch of walkBatches(bytes)) {
      if (batch.baseOffset >= offset) break
      const cut = toTime !== null && batch.maxTimestamp > toTime
      if (!cut && batch.lastOffset < offset) count += batch.count
      else count += (cut ? decodeRecordsUpTo(batch, toTime) : decodeRecords(batch)).filter((record) => record.offset < offset).length
    }
    return count
  } finally {
    release()
  }
}

/**
 * The number of kept records in the whole chain before this offset of the source. Reads at most one segment, except with
 * --to-time.
 */
const countInChainBefore = async (stored: StoredPartition, offset: bigint, toTime: Instant | null, signal: AbortSignal): Promise<number> => {
  let count = 0
  for (const at of stored.segments) {
    const { segment } = at
    if (BigInt(segment.baseOffset) >= offset) break
    const whole = BigInt(segment.lastOffset) < offset && (toTime === null || segment.maxTimestamp <= toTime)
    count += whole ? segment.records : await countInSegmentBefore(at, offset, toTime, signal)
  }
  return count
}

const clampOffset = (value: bigint, low: bigint, high: bigint): bigint => (value < low ? low : value > high ? high : value)

export interface TranslatedGroupOffset {
  readonly offset: bigint
  /**
   * The offset that the group would have if the records there had not been deleted after the restore; null if they still exist.
   */
  readonly behind: bigint | null
}

/** The offset to commit in the target, always within the existing records. `positionArchive` is the archive that has the position. */
export const translateGroupOffset = async (
  plan: PartitionRestorePlan,
  stored: StoredPartition,
  positionArchive: RestoreArchive,
  position: Pick<ArchivedGroupOffset, 'offset' | 'archivedIndex'>,
  toTime: Instant | null,
  signal: AbortSignal,
): Promise<TranslatedGroupOffset> => {
  const { base, records, gone } = plan
  const translated = clampOffset(await computeTargetOffset(plan, stored, positionArchive, position, toTime, signal), base, base + BigInt(records))
  const first = base + BigInt(gone)
  return translated < first ? { offset: first, behind: translated } : { offset: translated, behind: null }
}

const computeTargetOffset = async (
  { how, base }: PartitionRestorePlan,
  stored: StoredPartition,
  positionArchive: RestoreArchive,
  { offset, archivedIndex }: Pick<ArchivedGroupOffset, 'offset' | 'archivedIndex'>,
  toTime: Instant | null,
  signal: AbortSignal,
): Promise<bigint> => {
  if (how === 'preserved') return base + countDenseRecordsBefore(stored, BigInt(offset))
  // The backup has counted the records of its own archive. Those of the earlier archives come on top.
  if (archivedIndex !== null && toTime === null) {
    const earlier = stored.segments.reduce((sum, { archive, segment }) => (archive === positionArchive ? sum : sum + segment.records), 0)
    return base + BigInt(earlier + archivedIndex)
  }
  return base + BigInt(await countInChainBefore(stored, BigInt(offset), toTime, signal))
}
