// Selects the records of a batch that a restore with --to-time keeps.
import { sumBy } from '../../collections.ts'
import type { Instant } from '../../units.ts'
import { type BatchView, walkBatches } from './batch.ts'
import { type DecodedRecord, decodeRecords } from './records.ts'

export const hasRecordsAfter = ({ maxTimestamp }: BatchView, toTime: Instant | null): boolean =>
  toTime !== null && maxTimestamp > toTime

/** Decodes the records of a batch, without those after `toTime`. */
export const decodeRecordsUpTo = (batch: BatchView, toTime: Instant | null): readonly DecodedRecord[] => {
  const records = decodeRecords(batch)
  return toTime !== null && hasRecordsAfter(batch, toTime)
    ? records.filter(({ timestamp }) => timestamp <= toTime)
    : records
}

/** Counts the records of a segment up to `toTime`. */
export const countRecordsUpTo = (bytes: Buffer, toTime: Instant): number =>
  sumBy(walkBatches(bytes), (batch) =>
    hasRecordsAfter(batch, toTime) ? decodeRecordsUpTo(batch, toTime).length : batch.count,
  )
