// Follows the record batches of a segment as its bytes arrive, and checks their checksums (DefaultRecordBatch).
import { BATCH_ATTRIBUTE, BATCH_FIELD_OFFSET, BATCH_MAGIC, crc32c } from '../../model/batches/batch.ts'
import type { BatchIdentity, ReplicaOnDisk } from '../../model/disks.ts'

export const SEGMENT_FILE_PATTERN = /^\d{20}\.log$/

const SEGMENT_BATCH_HEADER_BYTES = BATCH_FIELD_OFFSET.records

export interface SegmentBatch extends BatchIdentity {
  readonly bytes: number
  readonly base: number
  /** Negative if the batch has no timestamp. */
  readonly maxTimestamp: number
  /** Negative if the batch has no producer id. */
  readonly producerId: bigint
  /** True if the log cleaner has rewritten the batch, so that its checksum differs from that on other brokers. */
  readonly isCompacted: boolean
}

/** Parses the header of a batch. Returns null if the batch is incomplete or only zeros. */
const parseBatchHeader = (header: Buffer, bytesLeft: number): SegmentBatch | 'old-format' | null => {
  // A batch's length field counts the bytes from the leader epoch on.
  const bytes = header.readInt32BE(BATCH_FIELD_OFFSET.length) + BATCH_FIELD_OFFSET.leaderEpoch
  if (bytes <= BATCH_FIELD_OFFSET.leaderEpoch || bytes > bytesLeft) return null
  if (header[BATCH_FIELD_OFFSET.magic] !== BATCH_MAGIC) return 'old-format'
  if (bytes < SEGMENT_BATCH_HEADER_BYTES) return null

  const base = Number(header.readBigInt64BE(BATCH_FIELD_OFFSET.baseOffset))
  const offsetCount = header.readInt32BE(BATCH_FIELD_OFFSET.lastOffsetDelta) + 1
  return {
    bytes,
    base,
    end: base + offsetCount,
    epoch: header.readInt32BE(BATCH_FIELD_OFFSET.leaderEpoch),
    crc: header.readUInt32BE(BATCH_FIELD_OFFSET.crc),
    maxTimestamp: Number(header.readBigInt64BE(BATCH_FIELD_OFFSET.maxTimestamp)),
    producerId: header.readBigInt64BE(BATCH_FIELD_OFFSET.producerId),
    isCompacted:
      header.readInt32BE(BATCH_FIELD_OFFSET.count) !== offsetCount ||
      (header.readInt16BE(BATCH_FIELD_OFFSET.attributes) & BATCH_ATTRIBUTE.deleteHorizon) !== 0,
  }
}

export interface SegmentEnd
  extends Pick<ReplicaOnDisk, 'written' | 'writtenAt' | 'producerId' | 'lastValidBatch' | 'corruptFrom' | 'unread'> {
  /** The offset after the last complete batch, or null if there is none. */
  readonly end: number | null
}

export const EMPTY_SEGMENT_END: SegmentEnd = { end: null, written: null, writtenAt: null, producerId: null }

/** Returns the greater value. A negative `b` is Kafka's mark for no value, and is ignored. */
const maxIfSet = <T extends number | bigint>(a: T | null, b: T): T | null => (b < 0 || (a !== null && a >= b) ? a : b)

/**
 * Takes the bytes of a segment in parts, and tracks where its valid batches end. It keeps only one batch header in
 * memory.
 */
export class SegmentScanner {
  readonly #path: string
  readonly #size: number
  readonly #onValidBatch: (batch: SegmentBatch) => void
  readonly #header = Buffer.alloc(SEGMENT_BATCH_HEADER_BYTES)
  /** The result so far, which the getter `end` returns. */
  readonly #found: { -readonly [Key in keyof SegmentEnd]: SegmentEnd[Key] } = { ...EMPTY_SEGMENT_END }
  /** Where the current batch begins, and how many of its bytes have arrived. */
  #position = 0
  #received = 0
  #batch: SegmentBatch | null = null
  #crc = 0
  #isOver = false

  /** `size` is the number of bytes that will arrive. They must begin at the start of a batch. */
  constructor(path: string, size: number, onValidBatch: (batch: SegmentBatch) => void = () => {}) {
    this.#path = path
    this.#size = size
    this.#onValidBatch = onValidBatch
  }

  get end(): SegmentEnd {
    return this.#found
  }

  /** True if the scan has met something that is not a batch, so that further bytes are ignored. */
  get isOver(): boolean {
    return this.#isOver
  }

  /** True if every byte belongs to a batch with a valid checksum. */
  get isWhole(): boolean {
    return this.#position === this.#size && this.#found.corruptFrom === undefined
  }

  add(part: Buffer): this {
    for (let at = 0; at < part.length && !this.#isOver;)
      at += this.#batch === null ? this.#readHeader(part.subarray(at)) : this.#readBody(this.#batch, part, at)
    return this
  }

  /** Consumes bytes of a batch header, and returns how many. It copies only a header that is split between parts. */
  #readHeader(rest: Buffer): number {
    const isSplit = this.#received > 0 || rest.length < SEGMENT_BATCH_HEADER_BYTES
    // The checksum covers the bytes from the attributes on. Of a whole header, only the bytes before those are consumed
    // here, and `#readBody` takes the rest.
    const used = isSplit ? rest.copy(this.#header, this.#received) : BATCH_FIELD_OFFSET.attributes
    this.#received += used
    if (isSplit && this.#received < SEGMENT_BATCH_HEADER_BYTES) return used
    const header = isSplit ? this.#header : rest
    const batch = parseBatchHeader(header, this.#size - this.#position)
    if (batch === 'old-format' && this.#position === 0)
      this.#found.unread = `${this.#path} is damaged, or in a record format older than KIP-98`
    this.#batch = batch === 'old-format' ? null : batch
    this.#isOver = this.#batch === null
    this.#crc = isSplit ? crc32c(header.subarray(BATCH_FIELD_OFFSET.attributes)) : 0
    if (this.#batch?.bytes === this.#received) this.#endBatch(this.#batch)
    return used
  }

  #readBody(batch: SegmentBatch, part: Buffer, at: number): number {
    const piece = part.subarray(at, at + batch.bytes - this.#received)
    this.#crc = crc32c(piece, this.#crc)
    this.#received += piece.length
    if (batch.bytes === this.#received) this.#endBatch(batch)
    return piece.length
  }

  #endBatch(batch: SegmentBatch): void {
    const found = this.#found
    const { end, epoch, crc } = batch
    if (crc !== this.#crc) found.corruptFrom ??= found.end ?? batch.base
    if (found.corruptFrom === undefined) {
      found.lastValidBatch = { end, epoch, crc }
      this.#onValidBatch(batch)
    }
    found.end = end
    // `written` is the leader epoch of the last record.
    found.written = epoch
    found.writtenAt = maxIfSet(found.writtenAt, batch.maxTimestamp)
    found.producerId = maxIfSet(found.producerId, batch.producerId)
    this.#position += batch.bytes
    this.#received = 0
    this.#batch = null
  }
}
