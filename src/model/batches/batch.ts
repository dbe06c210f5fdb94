// Reads the header of a record batch (magic 2) as Kafka stores and sends it, and computes its checksum. The records are
// not decoded. Copying whole batches makes a backup fast and exact to the byte.
import { KdrError } from '../../errors.ts'
import { MAX_INSTANT } from '../../units.ts'
import { loadNativeLibrary } from './native-libraries.ts'

type NativeCrc = Readonly<Record<'crc32' | 'crc32c', (bytes: Uint8Array, before?: number) => number>>

/** Castagnoli's polynomial, with the lowest power in the highest bit. */
const CRC32C_POLYNOMIAL = 0x82f63b78
const POLYNOMIAL_ONE = 0x80000000

let nativeCrc: NativeCrc | undefined

/**
 * Loads, on first use, the native library for CRC-32C (record batches) and CRC-32 (gzip). In JavaScript these checksums
 * would take longer than everything else that kdr does to a batch, and zlib takes twice as long.
 */
const loadNativeCrc = (): NativeCrc => {
  nativeCrc ??= loadNativeLibrary('@node-rs/crc32') as NativeCrc
  return nativeCrc
}

export const crc32c = (bytes: Uint8Array, before = 0): number => loadNativeCrc().crc32c(bytes, before)

/** Computes a CRC-32. `before` is the checksum of the preceding bytes, if there are any. */
export const crc32 = (bytes: Uint8Array, before = 0): number => loadNativeCrc().crc32(bytes, before)

/** Multiplies two polynomials modulo that of CRC-32C. */
const multiplyPolynomials = (a: number, b: number): number => {
  let product = 0
  let factor = b
  for (let rest = a | 0; rest !== 0; rest <<= 1) {
    // The sign of the 32-bit number is its highest bit.
    if (rest < 0) product ^= factor
    factor = (factor & 1) === 0 ? factor >>> 1 : (factor >>> 1) ^ CRC32C_POLYNOMIAL
  }
  return product >>> 0
}

/** x to the power of 8, 16, 32, …: the effect of one, two, four, … bytes on the checksum of the bytes before them. */
const shiftPowers: number[] = [POLYNOMIAL_ONE >>> 8]

const getShiftPower = (index: number): number => {
  for (let last = shiftPowers.at(-1) as number; shiftPowers.length <= index; shiftPowers.push(last))
    last = multiplyPolynomials(last, last)
  return shiftPowers[index] as number
}

/**
 * Computes how a checksum changes when a part of the data changes. It needs both versions of that part, and the number
 * of unchanged bytes after it. Checksums are linear, so those bytes need not be read.
 */
export const computeCrcDelta = (before: Uint8Array, after: Uint8Array, followingBytes: number): number => {
  let change = crc32c(before) ^ crc32c(after)
  for (let index = 0, rest = followingBytes; rest > 0; index += 1, rest >>>= 1) {
    if ((rest & 1) === 1) change = multiplyPolynomials(getShiftPower(index), change)
  }
  return change >>> 0
}

/** Positions of the header fields (org.apache.kafka.common.record.DefaultRecordBatch). */
export const BATCH_FIELD_OFFSET = {
  baseOffset: 0,
  length: 8,
  leaderEpoch: 12,
  magic: 16,
  crc: 17,
  attributes: 21,
  lastOffsetDelta: 23,
  firstTimestamp: 27,
  maxTimestamp: 35,
  producerId: 43,
  producerEpoch: 51,
  baseSequence: 53,
  count: 57,
  records: 61,
} as const

/** Bits of the attributes. */
export const BATCH_ATTRIBUTE = {
  codec: 0x07,
  logAppendTime: 0x08,
  transactional: 0x10,
  control: 0x20,
  deleteHorizon: 0x40,
} as const

export const BATCH_MAGIC = 2
/** Base offset and length. The length counts the bytes after them. */
const LOG_OVERHEAD_BYTES = 12

export interface BatchView {
  readonly bytes: Buffer
  readonly baseOffset: bigint
  readonly lastOffset: bigint
  readonly leaderEpoch: number
  readonly magic: number
  readonly attributes: number
  readonly codec: number
  readonly control: boolean
  readonly transactional: boolean
  readonly logAppendTime: boolean
  /** Milliseconds. Values beyond 2^53 are only approximate. */
  readonly firstTimestamp: number
  readonly maxTimestamp: number
  readonly producerId: bigint
  readonly count: number
}

export const corruptBatchError = (what: string, offset: bigint, cause?: unknown): KdrError =>
  new KdrError(`the record batch at offset ${offset} is damaged: ${what}`, { code: 'corrupt-batch', cause })

/** Reads a field that is known to lie within the buffer. `readInt32BE` checks that, and takes several times as long. */
export const readInt32 = (bytes: Buffer, at: number): number =>
  ((bytes[at] as number) << 24) |
  ((bytes[at + 1] as number) << 16) |
  ((bytes[at + 2] as number) << 8) |
  (bytes[at + 3] as number)

/** Reads a timestamp as a number. That is cheaper than a bigint, which a backup would create for every batch. */
export const readTimestamp = (bytes: Buffer, at: number): number =>
  readInt32(bytes, at) * 2 ** 32 + (readInt32(bytes, at + 4) >>> 0)

const toBatchView = (bytes: Buffer, baseOffset: bigint, producerId: bigint): BatchView => {
  const attributes = bytes.readInt16BE(BATCH_FIELD_OFFSET.attributes)
  return {
    bytes,
    baseOffset,
    lastOffset: baseOffset + BigInt(readInt32(bytes, BATCH_FIELD_OFFSET.lastOffsetDelta)),
    leaderEpoch: readInt32(bytes, BATCH_FIELD_OFFSET.leaderEpoch),
    magic: BATCH_MAGIC,
    attributes,
    codec: attributes & BATCH_ATTRIBUTE.codec,
    control: (attributes & BATCH_ATTRIBUTE.control) !== 0,
    transactional: (attributes & BATCH_ATTRIBUTE.transactional) !== 0,
    logAppendTime: (attributes & BATCH_ATTRIBUTE.logAppendTime) !== 0,
    firstTimestamp: readTimestamp(bytes, BATCH_FIELD_OFFSET.firstTimestamp),
    maxTimestamp: readTimestamp(bytes, BATCH_FIELD_OFFSET.maxTimestamp),
    producerId,
    count: readInt32(bytes, BATCH_FIELD_OFFSET.count),
  }
}

/**
 * Checks the header of the batch at this position, and returns the position after the batch, or null if it is
 * incomplete. Throws `corrupt-batch` or `old-message-format`.
 */
export const findBatchEnd = (bytes: Buffer, at: number): number | null => {
  if (at + BATCH_FIELD_OFFSET.crc > bytes.length) return null
  const magic = bytes.readInt8(at + BATCH_FIELD_OFFSET.magic)
  if (magic === 0 || magic === 1)
    throw new KdrError(`offset ${bytes.readBigInt64BE(at)} is stored in the message format of Kafka 0.10 or older`, {
      code: 'old-message-format',
    })
  if (magic !== BATCH_MAGIC) throw corruptBatchError(`the magic byte is ${magic}`, bytes.readBigInt64BE(at))
  const end = at + LOG_OVERHEAD_BYTES + readInt32(bytes, at + BATCH_FIELD_OFFSET.length)
  if (end < at + BATCH_FIELD_OFFSET.records)
    throw corruptBatchError('the length is impossible', bytes.readBigInt64BE(at))
  if (end > bytes.length) return null
  if (
    readInt32(bytes, at + BATCH_FIELD_OFFSET.count) < 0 ||
    readInt32(bytes, at + BATCH_FIELD_OFFSET.lastOffsetDelta) < 0
  )
    throw corruptBatchError('the number of records is impossible', bytes.readBigInt64BE(at))
  return end
}

/**
 * Yields the batches in a buffer, in order and without checking their checksums. An incomplete last batch is omitted.
 * Throws `corrupt-batch` or `old-message-format`.
 */
export function* walkBatches(bytes: Buffer): Generator<BatchView> {
  // A DataView reads a bigint several times faster than a Buffer does.
  const longs = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  for (let at = 0, end = findBatchEnd(bytes, 0); end !== null; at = end, end = findBatchEnd(bytes, at))
    yield toBatchView(
      bytes.subarray(at, end),
      longs.getBigInt64(at),
      longs.getBigInt64(at + BATCH_FIELD_OFFSET.producerId),
    )
}

/** Returns the first or the last complete batch in a buffer, without making an object for any other. */
export const findEdgeBatch = (bytes: Buffer, edge: 'first' | 'last'): BatchView | undefined => {
  let found = 0
  if (edge === 'last')
    for (let at = 0, end = findBatchEnd(bytes, 0); end !== null; at = end, end = findBatchEnd(bytes, at)) found = at
  const [batch] = walkBatches(bytes.subarray(found))
  return batch
}

/**
 * Returns the total length of the complete batches at the start of the buffer. If a length field is negative, it
 * returns the length of the whole buffer, so that the code that reads the batches reports the damage.
 */
export const measureCompleteBatches = (bytes: Buffer): number => {
  let at = 0
  while (at + LOG_OVERHEAD_BYTES <= bytes.length) {
    const length = readInt32(bytes, at + BATCH_FIELD_OFFSET.length)
    if (length < 0) return bytes.length
    if (at + LOG_OVERHEAD_BYTES + length > bytes.length) break
    at += LOG_OVERHEAD_BYTES + length
  }
  return at
}

/**
 * Tells whether the checksum of a complete batch matches its bytes. The checksum does not cover the base offset, the
 * length, the leader epoch and the magic byte.
 */
export const hasValidBatchCrc = (bytes: Buffer): boolean =>
  bytes.length >= BATCH_FIELD_OFFSET.records &&
  crc32c(bytes.subarray(BATCH_FIELD_OFFSET.attributes)) === bytes.readUInt32BE(BATCH_FIELD_OFFSET.crc)

/**
 * Returns the timestamp of the first record and the latest timestamp, from the header of a batch. A negative value
 * means no timestamp. A value beyond the range of `Date` is clamped.
 */
export const getBatchTimeRange = ({
  logAppendTime,
  firstTimestamp,
  maxTimestamp,
}: BatchView): { readonly min: number; readonly max: number } => ({
  min: Math.min(MAX_INSTANT, logAppendTime ? maxTimestamp : firstTimestamp),
  max: Math.min(MAX_INSTANT, maxTimestamp),
})

/**
 * Tells whether the batch has offsets without a record. Kafka accepts no such batch from a producer, so kdr writes it
 * with new offsets.
 */
export const hasOffsetGaps = (batch: BatchView): boolean =>
  BigInt(batch.count) !== batch.lastOffset - batch.baseOffset + 1n
