// Prepares batches for a restore: patches a stored batch for Produce, and builds filler batches.
import { BATCH_ATTRIBUTE, BATCH_FIELD_OFFSET, computeCrcDelta } from './batch.ts'
import { CODEC_ZSTD } from './compression.ts'
import { buildRecordBatch, RecordWriter, sizeOfVarint } from './records.ts'

/** Kafka rejects any other base offset (INVALID_RECORD). */
const PRODUCE_BASE_OFFSET = 0n
const NO_LEADER_EPOCH = -1
/** The bytes that `patchForProduce` changes and the checksum covers: from the attributes to the base sequence. */
const PATCHED_RANGE = { from: BATCH_FIELD_OFFSET.attributes, to: BATCH_FIELD_OFFSET.count }

/**
 * Changes a stored batch so that Kafka accepts it from a producer, without touching its records. The checksum is
 * adjusted and not computed again, so the target still detects damage that happened on the way from the source's disk.
 * Changes the batch in place. Not for batches with gaps or log append time: Kafka would refuse them or store wrong
 * values, so those are written again.
 */
export const patchForProduce = (
  batch: Buffer,
  producer: { readonly id: bigint; readonly epoch: number },
  sequence: number,
): void => {
  const patched = batch.subarray(PATCHED_RANGE.from, PATCHED_RANGE.to)
  const before = Buffer.from(patched)
  batch.writeBigInt64BE(PRODUCE_BASE_OFFSET, BATCH_FIELD_OFFSET.baseOffset)
  batch.writeInt32BE(NO_LEADER_EPOCH, BATCH_FIELD_OFFSET.leaderEpoch)
  // Record times stay correct without the delete horizon: they are relative to the first timestamp in both cases.
  const attributes =
    batch.readInt16BE(BATCH_FIELD_OFFSET.attributes) & ~(BATCH_ATTRIBUTE.transactional | BATCH_ATTRIBUTE.deleteHorizon)
  batch.writeInt16BE(attributes, BATCH_FIELD_OFFSET.attributes)
  batch.writeBigInt64BE(producer.id, BATCH_FIELD_OFFSET.producerId)
  batch.writeInt16BE(producer.epoch, BATCH_FIELD_OFFSET.producerEpoch)
  batch.writeInt32BE(sequence, BATCH_FIELD_OFFSET.baseSequence)
  const crc =
    batch.readUInt32BE(BATCH_FIELD_OFFSET.crc) ^ computeCrcDelta(before, patched, batch.length - PATCHED_RANGE.to)
  batch.writeUInt32BE(crc >>> 0, BATCH_FIELD_OFFSET.crc)
}

// Filler batches consist of empty records. kdr fills a new partition with them up to the offset at which the backup's
// records begin, and deletes them before it loads those. So every restored record gets its old offset.

export const FILLER_CODEC = CODEC_ZSTD
/** Timestamp limits do not apply to records without a timestamp. */
const NO_TIMESTAMP = -1
/**
 * Kafka closes a segment by the age of its first batch, and the cleaner skips the open one. After filler without a
 * timestamp, that age counts from the load. After filler with this one, the first real record begins a new segment.
 */
export const DATED_FILLER_TIMESTAMP = 0
/** Attributes, timestamp delta, null key, null value, no headers. */
const FILLER_FIXED_BYTES = 5

/** One batch of `count` records without a producer id. With zstd, 100,000 records take 60 KB. */
export const buildFillerBatch = (count: number, timestamp: number = NO_TIMESTAMP): Buffer => {
  const writer = new RecordWriter(count * 10)
  for (let delta = 0; delta < count; delta += 1) {
    const length = FILLER_FIXED_BYTES + sizeOfVarint(delta)
    writer.number(length).zero().zero().number(delta).bytes(null).bytes(null).zero()
  }
  return buildRecordBatch({
    codec: FILLER_CODEC,
    count,
    firstTimestamp: timestamp,
    maxTimestamp: timestamp,
    payload: writer.finish(),
  })
}
