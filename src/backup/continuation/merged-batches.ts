// Kafka never changes the borders of a batch, so other borders show that a log was rolled back and has grown again. A
// managed service such as WarpStream may merge or split batches for each fetch. There, only other records show a loss.
import { onKdrError } from '../../errors.ts'
import type { BatchView } from '../../model/batches/batch.ts'
import { type DecodedRecord, decodeRecords, isSameRecordContent } from '../../model/batches/records.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { KafkaReader } from '../../ports/kafka.ts'
import type { ArchiveSegment } from '../format/manifest.ts'
import { type BatchEvidence, type FoundSegment, readStoredBatches } from './stored-batches.ts'

/** Compares the log's records with the stored ones. Only an equal record at `offset` confirms the log up to there. */
const judgeByContent = (
  records: readonly DecodedRecord[],
  stored: readonly BatchView[],
  offset: bigint,
): BatchEvidence => {
  const [first = offset, last = offset] = [records[0]?.offset, records.at(-1)?.offset]
  const overlapping = stored.filter(({ baseOffset, lastOffset }) => lastOffset >= first && baseOffset <= last)
  const backedUp = new Map(overlapping.flatMap(decodeRecords).map((record) => [record.offset, record]))
  const hasOtherRecord = records.some((record) => !isSameRecordContent(record, backedUp.get(record.offset) ?? record))
  if (hasOtherRecord) return 'differs'
  return backedUp.has(offset) ? 'same' : 'none'
}

/**
 * Judges the log's records by the times in the manifest. A single record may be older than the segment's
 * `minTimestamp`, so older times count only if the records begin with the segment.
 */
const judgeByTime = (records: readonly DecodedRecord[], segment: ArchiveSegment): BatchEvidence => {
  const newest = records.reduce((most, { timestamp }) => Math.max(most, Number(timestamp)), -1)
  const isOlder = records[0]?.offset === BigInt(segment.baseOffset) && newest >= 0 && newest < segment.minTimestamp
  return newest > segment.maxTimestamp || isOlder ? 'differs' : 'none'
}

/** Judges again a batch at `offset` whose borders or times differ from the backup's. On Kafka itself, it `differs`. */
export const confirmDifference = async (
  { kafka, store }: { readonly kafka: Pick<KafkaReader, 'capabilities'>; readonly store: BackupStoreReader },
  found: FoundSegment,
  { batch, offset }: { readonly batch: BatchView; readonly offset: bigint },
  signal: AbortSignal,
): Promise<BatchEvidence> => {
  // No merge turns a record into a marker.
  if (batch.control) return 'differs'
  const capabilities = await kafka.capabilities?.(signal).catch(onKdrError(signal, () => null))
  if (capabilities === null) return 'unanswered'
  if (capabilities?.isService !== true) return 'differs'

  const { segment } = found
  const [from, to] = [BigInt(segment.baseOffset), BigInt(segment.lastOffset)]
  const judge = async () => {
    const records = decodeRecords(batch).filter((record) => record.offset >= from && record.offset <= to)
    const byContent = await readStoredBatches(store, found, (stored) => judgeByContent(records, stored, offset), signal)
    return byContent ?? judgeByTime(records, segment)
  }
  // Records that kdr cannot decode do not explain the difference.
  return judge().catch(onKdrError(signal, () => 'differs' as const))
}
