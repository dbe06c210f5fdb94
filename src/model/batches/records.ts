// Decodes and encodes the single records of a batch. kdr needs this to show and compare records, and to restore a batch
// that it cannot send as it is: one with gaps, with log append time, or of an unsuitable size. Nothing is lost: null
// differs from empty, and headers keep their order and duplicates.

import { KIB } from '../../units.ts'
import { freeBuffer } from '../memory.ts'
import {
  BATCH_ATTRIBUTE,
  BATCH_FIELD_OFFSET,
  BATCH_MAGIC,
  type BatchView,
  corruptBatchError,
  crc32c,
  getBatchTimeRange,
} from './batch.ts'
import { compressRecords, decompressRecords } from './compression.ts'

const INT32_LIMIT = 0x80000000
/** Seven bytes of a varint are 49 bits, which a number holds exactly. */
const EXACT_VARINT_BYTES = 7
const MAX_VARINT_BYTES = 10

/** A 64-bit number of Kafka. It is a bigint only if a number would not be exact, so equal values are `===`. */
type Long = number | bigint

/** The lowest 64 bits, with overflow as in Java. */
const toLong = (value: bigint): Long => {
  const wrapped = BigInt.asIntN(64, value)
  const asNumber = Number(wrapped)
  return Number.isSafeInteger(asNumber) ? asNumber : wrapped
}

/** Reads the fields of records from a buffer. Throws RangeError after the end of the data. */
class RecordReader {
  readonly #bytes: Buffer
  at = 0

  constructor(bytes: Buffer) {
    this.#bytes = bytes
  }

  get left(): number {
    return this.#bytes.length - this.at
  }

  skip(count: number): void {
    if (count > this.left) throw new RangeError(`${count} bytes expected, but only ${this.left} are left`)
    this.at += count
  }

  /** Reads a varint. */
  number(): number {
    return Number(this.long())
  }

  /** Reads a varint or a varlong. Both are in zigzag form, in which the lowest bit is the sign. */
  long(): Long {
    const bytes = this.#bytes
    const from = this.at
    let value = 0
    let scale = 1
    for (let count = 0; count < EXACT_VARINT_BYTES; count += 1) {
      const byte = bytes[this.at]
      if (byte === undefined) throw new RangeError('a number is incomplete')
      this.at += 1
      value += (byte & 0x7f) * scale
      if (byte < 0x80) return value % 2 === 0 ? value / 2 : -(value + 1) / 2
      scale *= 0x80
    }
    this.at = from
    return this.#readBigVarint()
  }

  #readBigVarint(): Long {
    let value = 0n
    for (let count = 0; count < MAX_VARINT_BYTES; count += 1) {
      const byte = this.#bytes[this.at]
      if (byte === undefined) throw new RangeError('a number is incomplete')
      this.at += 1
      value |= BigInt(byte & 0x7f) << BigInt(7 * count)
      if (byte < 0x80) return toLong((value >> 1n) ^ -(value & 1n))
    }
    throw new RangeError('a number has more than 10 bytes')
  }

  /** Length and bytes, as a view. A length of -1 means null. */
  bytes(): Buffer | null {
    const length = this.number()
    if (length === -1) return null
    if (length < 0) throw new RangeError(`invalid length ${length}`)
    const from = this.at
    this.skip(length)
    return this.#bytes.subarray(from, this.at)
  }
}

const isInt32 = (value: Long): value is number => value >= -INT32_LIMIT && value < INT32_LIMIT
const zigzag32 = (value: number): number => ((value << 1) ^ (value >> 31)) >>> 0
const zigzag64 = (value: Long): bigint => BigInt.asUintN(64, (BigInt(value) << 1n) ^ (BigInt(value) >> 63n))

/**
 * Returns the length of a value as a zigzag varint, the format of org.apache.kafka.common.utils.ByteUtils. It avoids
 * BigInt where a number is exact, because every record has about six varints.
 */
export const sizeOfVarint = (value: Long): number => {
  let length = 1
  if (isInt32(value)) for (let rest = zigzag32(value); rest >= 0x80; rest >>>= 7) length += 1
  else for (let rest = zigzag64(value); rest >= 0x80n; rest >>= 7n) length += 1
  return length
}

const sizeOfVarBytes = (bytes: Buffer | null): number =>
  bytes === null ? 1 : sizeOfVarint(bytes.length) + bytes.length

/** Writes the fields of records into a buffer that grows as needed. `number` writes a zigzag varint. */
export class RecordWriter {
  #bytes: Buffer
  length = 0

  constructor(capacity = 64 * KIB) {
    this.#bytes = Buffer.allocUnsafe(capacity)
  }

  #reserve(count: number): void {
    if (this.length + count <= this.#bytes.length) return
    const larger = Buffer.allocUnsafe(Math.max(this.#bytes.length * 2, this.length + count))
    this.#bytes.copy(larger, 0, 0, this.length)
    this.#bytes = larger
  }

  zero(): this {
    this.#reserve(1)
    this.#bytes[this.length++] = 0
    return this
  }

  number(value: Long): this {
    this.#reserve(MAX_VARINT_BYTES)
    if (isInt32(value)) {
      let rest = zigzag32(value)
      for (; rest >= 0x80; rest >>>= 7) this.#bytes[this.length++] = (rest & 0x7f) | 0x80
      this.#bytes[this.length++] = rest
      return this
    }
    let rest = zigzag64(value)
    for (; rest >= 0x80n; rest >>= 7n) this.#bytes[this.length++] = Number(rest & 0x7fn) | 0x80
    this.#bytes[this.length++] = Number(rest)
    return this
  }

  bytes(value: Buffer | null): this {
    if (value === null) return this.number(-1)
    this.number(value.length)
    this.#reserve(value.length)
    value.copy(this.#bytes, this.length)
    this.length += value.length
    return this
  }

  /** Returns the bytes written so far, as a view that is valid until the next write. */
  finish(): Buffer {
    return this.#bytes.subarray(0, this.length)
  }
}

interface DecodedHeader {
  readonly key: Buffer
  readonly value: Buffer | null
}

export interface DecodedRecord {
  readonly offset: bigint
  /** Milliseconds, with any 64-bit value, because Kafka accepts every timestamp of a producer. */
  readonly timestamp: Long
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly DecodedHeader[]
}

const NO_HEADERS: readonly DecodedHeader[] = []

/**
 * The most records and headers that kdr decodes from one batch. Each may take only a few bytes in the batch, but a
 * hundred times as much in memory. A batch of 1 MiB stays far below this limit.
 */
const MAX_RECORDS_AND_HEADERS = 1 << 20

const readHeaders = (reader: RecordReader): readonly DecodedHeader[] => {
  const count = reader.number()
  if (count === 0) return NO_HEADERS
  if (count < 0) throw new RangeError('a negative number of headers')
  if (count > MAX_RECORDS_AND_HEADERS)
    throw new RangeError(`a record has ${count} headers, but kdr reads at most ${MAX_RECORDS_AND_HEADERS}`)
  const headers: DecodedHeader[] = []
  for (let at = 0; at < count; at += 1) {
    const key = reader.bytes()
    if (key === null) throw new RangeError('a header without a key')
    headers.push({ key, value: reader.bytes() })
  }
  return headers
}

/** Adds `delta` to the header's timestamp at position `at`. `first` is that timestamp as a number, used if exact. */
const computeTimestamp = (batch: BatchView, at: number, first: number, delta: Long): Long => {
  if (typeof delta === 'number' && Number.isSafeInteger(first) && Number.isSafeInteger(first + delta))
    return first + delta
  return toLong(batch.bytes.readBigInt64BE(at) + BigInt(delta))
}

const readRecord = (reader: RecordReader, batch: BatchView): DecodedRecord => {
  const length = reader.number()
  const end = reader.at + length
  reader.skip(1) // attributes, unused
  const delta = reader.long()
  const offset = batch.baseOffset + BigInt(reader.number())
  const timestamp = batch.logAppendTime
    ? computeTimestamp(batch, BATCH_FIELD_OFFSET.maxTimestamp, batch.maxTimestamp, 0)
    : computeTimestamp(batch, BATCH_FIELD_OFFSET.firstTimestamp, batch.firstTimestamp, delta)
  const key = reader.bytes()
  const value = reader.bytes()
  const headers = readHeaders(reader)
  if (reader.at !== end) throw new RangeError('the length of a record does not match its content')
  return { offset, timestamp, key, value, headers }
}

/**
 * Decodes all records of a batch. The keys and values of an uncompressed batch are views of it. Throws `corrupt-batch`
 * or `codec-unknown`.
 */
export const decodeRecords = (batch: BatchView): DecodedRecord[] => {
  const reader = new RecordReader(decompressRecords(batch.codec, batch.bytes.subarray(BATCH_FIELD_OFFSET.records)))
  const records: DecodedRecord[] = []
  try {
    for (let at = 0, decodedCount = 0; at < batch.count; at += 1) {
      const record = readRecord(reader, batch)
      decodedCount += 1 + record.headers.length
      if (decodedCount > MAX_RECORDS_AND_HEADERS)
        throw new RangeError(`the batch has more than ${MAX_RECORDS_AND_HEADERS} records and headers`)
      records.push(record)
    }
  } catch (error) {
    if (error instanceof RangeError) throw corruptBatchError(error.message, batch.baseOffset, error)
    throw error
  }
  if (reader.left > 0) throw corruptBatchError(`${reader.left} bytes follow the last record`, batch.baseOffset)
  return records
}

/** Copies a record, so that it stays valid after the memory of its batch is freed. */
export const copyRecord = (
  record: DecodedRecord | null | undefined,
  copy = (bytes: Buffer): Buffer => Buffer.from(bytes),
): DecodedRecord | null => {
  if (record === undefined || record === null) return null
  const copyBytes = (bytes: Buffer | null) => (bytes === null ? null : copy(bytes))
  const headers = record.headers.map(({ key, value }) => ({ key: copy(key), value: copyBytes(value) }))
  return { ...record, key: copyBytes(record.key), value: copyBytes(record.value), headers }
}

/** Returns a copy of the first record at this offset or after it, or null if the batch has none. Decodes no other. */
export const decodeRecordFrom = (batch: BatchView, offset: bigint): DecodedRecord | null => {
  const content = decompressRecords(batch.codec, batch.bytes.subarray(BATCH_FIELD_OFFSET.records))
  const reader = new RecordReader(content)
  const leastDelta = Number(offset - batch.baseOffset)
  try {
    for (let left = batch.count; left > 0; left -= 1) {
      const start = reader.at
      const length = reader.number()
      const end = reader.at + length
      reader.skip(1) // attributes
      reader.long() // timestamp delta
      const isFound = reader.number() >= leastDelta
      if (end < reader.at) throw new RangeError('the length of a record does not match its content')
      reader.at = isFound ? start : end
      if (isFound) return copyRecord(readRecord(reader, batch))
    }
    return null
  } catch (error) {
    throw error instanceof RangeError ? corruptBatchError(error.message, batch.baseOffset, error) : error
  } finally {
    if (content.buffer !== batch.bytes.buffer) freeBuffer(content)
  }
}

/** Returns the encoded size of a record, without the length field before it. */
const sizeOfRecordBody = (record: DecodedRecord, timestampDelta: Long, offsetDelta: number): number => {
  let length =
    1 +
    sizeOfVarint(timestampDelta) +
    sizeOfVarint(offsetDelta) +
    sizeOfVarBytes(record.key) +
    sizeOfVarBytes(record.value)
  length += sizeOfVarint(record.headers.length)
  for (const header of record.headers) length += sizeOfVarBytes(header.key) + sizeOfVarBytes(header.value)
  return length
}

const writeRecord = (
  writer: RecordWriter,
  record: DecodedRecord,
  length: number,
  timestampDelta: Long,
  offsetDelta: number,
): void => {
  writer
    .number(length)
    .zero()
    .number(timestampDelta)
    .number(offsetDelta)
    .bytes(record.key)
    .bytes(record.value)
    .number(record.headers.length)
  for (const header of record.headers) writer.bytes(header.key).bytes(header.value)
}

interface BatchHeader {
  readonly codec: number
  readonly count: number
  readonly firstTimestamp: Long
  readonly maxTimestamp: Long
}

/** Builds a whole batch from its encoded records (`payload`), which it compresses. */
export const buildRecordBatch = ({ payload, ...header }: BatchHeader & { readonly payload: Buffer }): Buffer => {
  const compressed = compressRecords(header.codec, payload)
  // Data that compression would enlarge is stored uncompressed.
  const isUncompressed = compressed.length >= payload.length
  const body = isUncompressed ? payload : compressed
  const batch = Buffer.allocUnsafe(BATCH_FIELD_OFFSET.records + body.length)
  body.copy(batch, BATCH_FIELD_OFFSET.records)
  if (compressed !== payload) freeBuffer(compressed)
  return writeBatchHeader(batch, isUncompressed ? { ...header, codec: 0 } : header)
}

/** Completes a batch that has its records: without a producer id, with consecutive offsets and a correct checksum. */
const writeBatchHeader = (batch: Buffer, { codec, count, firstTimestamp, maxTimestamp }: BatchHeader): Buffer => {
  batch.writeBigInt64BE(0n, BATCH_FIELD_OFFSET.baseOffset)
  batch.writeInt32BE(batch.length - BATCH_FIELD_OFFSET.leaderEpoch, BATCH_FIELD_OFFSET.length)
  batch.writeInt32BE(-1, BATCH_FIELD_OFFSET.leaderEpoch)
  batch.writeInt8(BATCH_MAGIC, BATCH_FIELD_OFFSET.magic)
  batch.writeInt16BE(codec & BATCH_ATTRIBUTE.codec, BATCH_FIELD_OFFSET.attributes)
  batch.writeInt32BE(count - 1, BATCH_FIELD_OFFSET.lastOffsetDelta)
  batch.writeBigInt64BE(BigInt(firstTimestamp), BATCH_FIELD_OFFSET.firstTimestamp)
  batch.writeBigInt64BE(BigInt(maxTimestamp), BATCH_FIELD_OFFSET.maxTimestamp)
  batch.writeBigInt64BE(-1n, BATCH_FIELD_OFFSET.producerId)
  batch.writeInt16BE(-1, BATCH_FIELD_OFFSET.producerEpoch)
  batch.writeInt32BE(-1, BATCH_FIELD_OFFSET.baseSequence)
  batch.writeInt32BE(count, BATCH_FIELD_OFFSET.count)
  batch.writeUInt32BE(crc32c(batch.subarray(BATCH_FIELD_OFFSET.attributes)), BATCH_FIELD_OFFSET.crc)
  return batch
}

interface EncodedBatch {
  readonly batch: Buffer
  readonly count: number
  /** The original offsets of the first and the last record. Inside the new batch, the offsets are consecutive. */
  readonly baseOffset: bigint
  readonly lastOffset: bigint
}

const subtractLongs = (a: Long, b: Long): Long => {
  const difference = typeof a === 'number' && typeof b === 'number' ? a - b : Number.NaN
  return Number.isSafeInteger(difference) ? difference : toLong(BigInt(a) - BigInt(b))
}

/** Encodes as many records from index `from` on as fit into one batch, but at least one. */
const encodeNextBatch = (
  records: readonly DecodedRecord[],
  from: number,
  options: { readonly codec: number; readonly maxBytes: number },
): EncodedBatch => {
  const first = records[from] as DecodedRecord
  const writer = new RecordWriter()
  let maxTimestamp = first.timestamp
  let to = from
  for (; to < records.length; to += 1) {
    const record = records[to] as DecodedRecord
    const timestampDelta = subtractLongs(record.timestamp, first.timestamp)
    const length = sizeOfRecordBody(record, timestampDelta, to - from)
    if (to > from && BATCH_FIELD_OFFSET.records + writer.length + sizeOfVarint(length) + length > options.maxBytes)
      break
    writeRecord(writer, record, length, timestampDelta, to - from)
    if (record.timestamp > maxTimestamp) maxTimestamp = record.timestamp
  }
  const count = to - from
  const batch = buildRecordBatch({
    codec: options.codec,
    count,
    firstTimestamp: first.timestamp,
    maxTimestamp,
    payload: writer.finish(),
  })
  return { batch, count, baseOffset: first.offset, lastOffset: (records[to - 1] as DecodedRecord).offset }
}

/**
 * Encodes records as batches with create time. No batch is larger than `maxBytes`, unless a single record is. Throws
 * `codec-unknown`.
 */
export const encodeBatches = (
  records: readonly DecodedRecord[],
  options: { readonly codec: number; readonly maxBytes: number },
): EncodedBatch[] => {
  const batches: EncodedBatch[] = []
  for (let at = 0; at < records.length;) {
    const encoded = encodeNextBatch(records, at, options)
    batches.push(encoded)
    at += encoded.count
  }
  return batches
}

/**
 * Returns the time range of a batch like `getBatchTimeRange`, but reads the records if necessary. Once compaction has
 * seen a tombstone, the batch's header has the delete horizon in place of the first timestamp (KIP-534).
 */
export const getRecordTimeRange = (batch: BatchView): ReturnType<typeof getBatchTimeRange> => {
  const range = getBatchTimeRange(batch)
  if ((batch.attributes & BATCH_ATTRIBUTE.deleteHorizon) === 0) return range
  try {
    return {
      min: Math.min(Number(decodeRecordFrom(batch, batch.baseOffset)?.timestamp ?? -1), range.max),
      max: range.max,
    }
  } catch {
    return { min: range.max, max: range.max }
  }
}

/** A producer's sequence numbers wrap around to 0 here. */
export const SEQUENCE_MODULUS = 2 ** 31

const isSameBytes = (a: Buffer | null, b: Buffer | null): boolean => (a === null || b === null ? a === b : a.equals(b))

/** Compares two records without their offsets, because a restore may change offsets. */
export const isSameRecordContent = (a: DecodedRecord, b: DecodedRecord): boolean =>
  a.timestamp === b.timestamp &&
  isSameBytes(a.key, b.key) &&
  isSameBytes(a.value, b.value) &&
  a.headers.length === b.headers.length &&
  a.headers.every(({ key, value }, at) => {
    const other = b.headers[at]
    return other !== undefined && key.equals(other.key) && isSameBytes(value, other.value)
  })
