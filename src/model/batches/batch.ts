// A record batch (magic 2) as Kafka stores and sends it: the header is read in place, the records stay as they are. Copying whole batches makes
// a backup fast and exact to the byte.
import { KdrError } from '../../errors.ts'
import { LATEST } from '../../units.ts'
import { crc32c } from './crc.ts'

/** Positions of the header fields (org.apache.kafka.common.record.DefaultRecordBatch). */
export const AT = {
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
export const BIT = { codec: 0x07, logAppendTime: 0x08, transactional: 0x10, control: 0x20, deleteHorizon: 0x40 } as const

export const MAGIC = 2
/** Base offset and length. The length counts the bytes after them. */
const PREFIX = 12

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

export const corruptBatch = (what: string, offset: bigint, cause?: unknown): KdrError =>
  new KdrError(`the record batch at offset ${offset} is damaged: ${what}`, { code: 'corrupt-batch', cause })

/** Costs less than to make a bigint first, which a backup would do for every batch. */
const timeAt = (bytes: Buffer, at: number): number => bytes.readInt32BE(at) * 2 ** 32 + bytes.readUInt32BE(at + 4)

const viewOf = (bytes: Buffer, baseOffset: bigint, producerId: bigint): BatchView => {
  const attributes = bytes.readInt16BE(AT.attributes)
  return {
    bytes,
    baseOffset,
    lastOffset: baseOffset + BigInt(bytes.readInt32BE(AT.lastOffsetDelta)),
    leaderEpoch: bytes.readInt32BE(AT.leaderEpoch),
    magic: MAGIC,
    attributes,
    codec: attributes & BIT.codec,
    control: (attributes & BIT.control) !== 0,
    transactional: (attributes & BIT.transactional) !== 0,
    logAppendTime: (attributes & BIT.logAppendTime) !== 0,
    firstTimestamp: timeAt(bytes, AT.firstTimestamp),
    maxTimestamp: timeAt(bytes, AT.maxTimestamp),
    producerId,
    count: bytes.readInt32BE(AT.count),
  }
}

/** Whole batches in order, without a check of their checksums. An incomplete last batch is omitted. Errors: `corrupt-batch`, `old-message-format`. */
export function* walkBatches(bytes: Buffer): Generator<BatchView> {
  // A Buffer computes each bigint from two halves, which takes several times as long.
  const longs = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  for (let at = 0; at + AT.crc <= bytes.length; ) {
    const offset = longs.getBigInt64(at)
    const length = bytes.readInt32BE(at + AT.length)
    const magic = bytes.readInt8(at + AT.magic)
    if (magic === 0 || magic === 1)
      throw new KdrError(`offset ${offset} is stored in the message format of Kafka 0.10 or older`, { code: 'old-message-format' })
    if (magic !== MAGIC) throw corruptBatch(`the magic byte is ${magic}`, offset)
    const end = at + PREFIX + length
    if (end < at + AT.records) throw corruptBatch('the length is impossible', offset)
    if (end > bytes.length) return
    const batch = viewOf(bytes.subarray(at, end), offset, longs.getBigInt64(at + AT.producerId))
    if (batch.count < 0 || batch.lastOffset < batch.baseOffset) throw corruptBatch('the number of records is impossible', offset)
    yield batch
    at = end
  }
}

/** The length of all whole batches, from their length fields. An impossible length includes all the rest, so that the reader of the batches reports it. */
export const wholeLength = (bytes: Buffer): number => {
  let at = 0
  while (at + PREFIX <= bytes.length) {
    const length = bytes.readInt32BE(at + AT.length)
    if (length < 0) return bytes.length
    if (at + PREFIX + length > bytes.length) break
    at += PREFIX + length
  }
  return at
}

/** Whether the checksum of a whole batch matches its bytes. It does not cover base offset, length, leader epoch and magic. */
export const checksumHolds = (bytes: Buffer): boolean => bytes.length >= AT.records && crc32c(bytes.subarray(AT.attributes)) === bytes.readUInt32BE(AT.crc)

/** The times of a batch from its header: that of the first record, and the latest. Negative means none. Times after the last valid date count as that date. */
export const timesOf = ({ logAppendTime, firstTimestamp, maxTimestamp }: BatchView): { readonly min: number; readonly max: number } => ({
  min: Math.min(LATEST, logAppendTime ? maxTimestamp : firstTimestamp),
  max: Math.min(LATEST, maxTimestamp),
})

/** The batch has offsets without a record. Kafka accepts no such batch from a producer, so kdr writes it with new offsets. */
export const hasHoles = (batch: BatchView): boolean => BigInt(batch.count) !== batch.lastOffset - batch.baseOffset + 1n
