// Prepares batches for a restore: patches a stored batch for Produce, merges small batches, and builds filler batches.
import type { KdrError } from '../../errors.ts'
import { copyIntoShared } from '../memory.ts'
import {
  BATCH_ATTRIBUTE,
  BATCH_FIELD_OFFSET,
  type BatchView,
  computeCrcDelta,
  corruptBatchError,
  hasOffsetGaps,
} from './batch.ts'
import { CODEC_GZIP, CODEC_ZSTD, canCompressWith, viewIfUncompressed } from './compression.ts'
import {
  buildRecordBatch,
  decodeRecords,
  INT32_LIMIT,
  RecordWriter,
  sizeOfVarint,
  writeBatchHeader,
} from './records.ts'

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

// The following code merges several uncompressed batches into one. A Produce request has only one batch for each
// partition, so sending many small batches is slower than merging them. Keys, values and headers are copied unchanged.
// Only each record's length, timestamp delta and offset delta are written again.

/**
 * The most bytes by which a record can grow in a merge. Its length and its two deltas are varints, each of which can
 * grow from 1 byte to 5.
 */
const MAX_RECORD_GROWTH_BYTES = 16
/** The result of `#copyRecord` if a timestamp delta needs more than 32 bits. Such a batch is not merged with others. */
const DELTA_OVERFLOW = -1

/** The records; null if they are compressed. */
const viewUncompressedRecords = ({ codec, bytes }: BatchView): Buffer | null =>
  viewIfUncompressed(codec, bytes.subarray(BATCH_FIELD_OFFSET.records))

/**
 * Whether the records can be copied as they are: uncompressed, without gaps, with create time, and with timestamps that
 * a number holds exactly.
 */
export const isMergeableBatch = (batch: BatchView): boolean =>
  Number.isSafeInteger(batch.firstTimestamp) &&
  Number.isSafeInteger(batch.maxTimestamp) &&
  !batch.logAppendTime &&
  batch.count > 0 &&
  !hasOffsetGaps(batch) &&
  viewUncompressedRecords(batch) !== null

const recordLengthError = (baseOffset: bigint): KdrError =>
  corruptBatchError('the length of a record does not match its content', baseOffset)
const recordOrderError = (baseOffset: bigint): KdrError => corruptBatchError('the records are not in order', baseOffset)

/**
 * Merges as many batches as fit into one, which it builds in `memory`. The batches must pass `isMergeableBatch`. The
 * merger allocates nothing else. It is several times slower if `memory` is a SharedArrayBuffer.
 */
export class BatchMerger {
  readonly #memory: Buffer
  #writeAt: number = BATCH_FIELD_OFFSET.records
  #firstTimestamp = 0
  #maxTimestamp = 0
  #count = 0
  /** The position after the last number that was read. */
  #readAt = 0

  constructor(memory: Buffer) {
    this.#memory = memory
  }

  /** The number of records so far. */
  get count(): number {
    return this.#count
  }

  /** Adds the records of a batch. Returns false, and adds nothing, if they do not fit. Throws `corrupt-batch`. */
  add(batch: BatchView): boolean {
    const { count } = batch
    const records = viewUncompressedRecords(batch)
    if (records === null || this.#writeAt + records.length + count * MAX_RECORD_GROWTH_BYTES > this.#memory.length)
      return false
    if (this.#count === 0) this.#firstTimestamp = batch.firstTimestamp
    // The timestamp deltas of these records must become relative to the first timestamp of the merged batch.
    const shift = batch.firstTimestamp - this.#firstTimestamp
    const before = { at: this.#writeAt, count: this.#count }

    // Copy all records into the memory at once, and leave room before them for their growth. Moving each record within
    // the same memory is then much faster than copying each one from another buffer.
    const staged = this.#writeAt + count * MAX_RECORD_GROWTH_BYTES
    copyIntoShared(this.#memory, staged, records)
    let from = 0
    for (let taken = 0; taken < count; taken += 1) {
      from = this.#copyRecord(batch, records, taken, from, shift, staged)
      if (from === DELTA_OVERFLOW) {
        this.#writeAt = before.at
        this.#count = before.count
        return before.count === 0 ? this.#copyWholeBatch(batch, records) : false
      }
    }
    if (from !== records.length)
      throw corruptBatchError('the length of the records does not match the batch', batch.baseOffset)
    this.#maxTimestamp = before.count === 0 ? batch.maxTimestamp : Math.max(this.#maxTimestamp, batch.maxTimestamp)
    return true
  }

  /** Copies a first batch as it is, because no delta changes. */
  #copyWholeBatch(batch: BatchView, records: Buffer): boolean {
    const { baseOffset, count, maxTimestamp } = batch
    // Not all of its records have been checked yet.
    if (!decodeRecords(batch).every(({ offset }, at) => offset === baseOffset + BigInt(at)))
      throw recordOrderError(baseOffset)
    records.copy(this.#memory, BATCH_FIELD_OFFSET.records)
    this.#writeAt = BATCH_FIELD_OFFSET.records + records.length
    this.#count = count
    this.#maxTimestamp = maxTimestamp
    return true
  }

  /**
   * Copies the record at `from`: length, attributes, timestamp delta, offset delta, then the unchanged rest. Returns
   * the position of the next record. `index` is the offset delta that the record must have, and `shift` is added to its
   * timestamp delta. The memory has a copy of `bytes` at `staged`.
   */
  #copyRecord(
    { baseOffset }: BatchView,
    bytes: Buffer,
    index: number,
    from: number,
    shift: number,
    staged: number,
  ): number {
    const length = this.#readVarint(bytes, from)
    if (Number.isNaN(length)) throw recordLengthError(baseOffset)
    const body = this.#readAt
    const end = body + length
    // The first byte of the body has the attributes. The negated conditions below are also true for NaN, which stands
    // for an invalid varint.
    const timestampDelta = this.#readVarint(bytes, body + 1) + shift
    if (!(timestampDelta >= -INT32_LIMIT && timestampDelta < INT32_LIMIT)) return DELTA_OVERFLOW
    if (this.#readVarint(bytes, this.#readAt) !== index) throw recordOrderError(baseOffset)
    const rest = this.#readAt
    if (!(length >= 0 && end <= bytes.length && this.#findRecordEnd(bytes, rest) === end))
      throw recordLengthError(baseOffset)

    const deltaBytes = sizeOfVarint32(timestampDelta) + sizeOfVarint32(this.#count)
    this.#writeVarint(1 + deltaBytes + end - rest)
    this.#memory[this.#writeAt] = bytes[body] as number
    this.#writeAt += 1
    this.#writeVarint(timestampDelta)
    this.#writeVarint(this.#count)
    this.#memory.copyWithin(this.#writeAt, staged + rest, staged + end)
    this.#writeAt += end - rest
    this.#count += 1
    return end
  }

  /** The end of the record whose key begins at `from`, from the lengths in it; NaN if one of them is invalid. */
  #findRecordEnd(bytes: Buffer, from: number): number {
    // The number of headers follows the key and the value. These two and a header's value may be null, but not its key.
    const headerCount = this.#readVarint(bytes, this.#skipVarBytes(bytes, this.#skipVarBytes(bytes, from, -1), -1))
    if (!(headerCount >= 0)) return Number.NaN
    let at = this.#readAt
    for (let left = headerCount; left > 0 && at <= bytes.length; left -= 1)
      at = this.#skipVarBytes(bytes, this.#skipVarBytes(bytes, at, 0), -1)
    return at
  }

  /**
   * Skips a field with a length prefix, and returns the position after it. `least` is the lowest valid length: -1 if
   * the field may be null.
   */
  #skipVarBytes(bytes: Buffer, from: number, least: number): number {
    const length = this.#readVarint(bytes, from)
    return length >= least ? this.#readAt + Math.max(0, length) : Number.NaN
  }

  /** NaN if the value is incomplete, or takes more than 7 bytes: a number holds 49 bits exactly. */
  #readVarint(bytes: Buffer, from: number): number {
    // Nearly all values have one or two bytes, and need no floating point.
    const low = bytes[from]
    if (low === undefined) return Number.NaN
    const high = low < 0x80 ? 0 : (bytes[from + 1] ?? 0x80)
    if (high >= 0x80) return this.#readLongVarint(bytes, from)
    this.#readAt = from + (low < 0x80 ? 1 : 2)
    const value = (low & 0x7f) | (high << 7)
    return (value >>> 1) ^ -(value & 1)
  }

  #readLongVarint(bytes: Buffer, from: number): number {
    let value = 0
    let scale = 1
    for (let at = from; at < from + 7; at += 1) {
      const byte = bytes[at]
      if (byte === undefined) return Number.NaN
      value += (byte & 0x7f) * scale
      if (byte < 0x80) {
        this.#readAt = at + 1
        return value % 2 === 0 ? value / 2 : -(value + 1) / 2
      }
      scale *= 0x80
    }
    return Number.NaN
  }

  #writeVarint(value: number): void {
    let rest = ((value << 1) ^ (value >> 31)) >>> 0
    for (; rest >= 0x80; rest >>>= 7) this.#memory[this.#writeAt++] = (rest & 0x7f) | 0x80
    this.#memory[this.#writeAt++] = rest
  }

  /** The finished batch, without a producer id and with a correct checksum, as a view of the memory. */
  finish(): Buffer {
    const header = {
      codec: 0,
      count: this.#count,
      firstTimestamp: this.#firstTimestamp,
      maxTimestamp: this.#maxTimestamp,
    }
    return writeBatchHeader(this.#memory.subarray(0, this.#writeAt), header)
  }
}

const sizeOfVarint32 = (value: number): number => {
  const rest = ((value << 1) ^ (value >> 31)) >>> 0
  if (rest < 0x80) return 1
  if (rest < 0x4000) return 2
  if (rest < 0x200000) return 3
  return rest < 0x10000000 ? 4 : 5
}

// Filler batches consist of empty records. kdr fills a new partition with them up to the offset at which the backup's
// records begin, and deletes them before it loads those. So every restored record gets its old offset.

/** Timestamp limits do not apply to records without a timestamp. */
const NO_TIMESTAMP = -1
/** Attributes, timestamp delta, null key, null value, no headers. */
const FILLER_FIXED_BYTES = 5

/** One batch of `count` records without a producer id. With zstd, 100,000 records take 60 KB. */
export const buildFillerBatch = (count: number): Buffer => {
  const writer = new RecordWriter(count * 10)
  for (let delta = 0; delta < count; delta += 1) {
    const length = FILLER_FIXED_BYTES + sizeOfVarint(delta)
    writer.number(length).zero().zero().number(delta).bytes(null).bytes(null).zero()
  }
  const codec = canCompressWith(CODEC_ZSTD) ? CODEC_ZSTD : CODEC_GZIP
  return buildRecordBatch({
    codec,
    count,
    firstTimestamp: NO_TIMESTAMP,
    maxTimestamp: NO_TIMESTAMP,
    payload: writer.finish(),
  })
}
