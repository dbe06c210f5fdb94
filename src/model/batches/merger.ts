// Merges the records of many batches into few. A Produce request has only one batch for each partition, so sending many
// small batches is slower than merging them. Keys, values and headers are copied unchanged. Only each record's length,
// timestamp delta and offset delta are written again.
import { sumBy } from '../../collections.ts'
import { KIB } from '../../units.ts'
import { BATCH_FIELD_OFFSET } from './batch.ts'
import { CODEC_ZSTD } from './compression.ts'
import type { RecordCursor } from './record-cursor.ts'
import { buildRecordBatch, type DecodedRecord, encodeBatches } from './records.ts'

/** The largest merged batch before its compression, unless it has a single larger record. */
export const MERGED_BATCH_BYTES = 512 * KIB
const MAX_PAYLOAD_BYTES = MERGED_BATCH_BYTES - BATCH_FIELD_OFFSET.records
/** The most bytes before a record's key: its length, its attributes and its two deltas. */
const MAX_RECORD_PREFIX_BYTES = 16

/** `copyRecord` takes records up to this size, and timestamps that are less than `MAX_COPIED_TIMESTAMP` from zero. */
export const MAX_COPIED_RECORD_BYTES = MAX_PAYLOAD_BYTES - MAX_RECORD_PREFIX_BYTES
export const MAX_COPIED_TIMESTAMP = 2 ** 51

const toZigzag = (value: number): number => (value < 0 ? -2 * value - 1 : 2 * value)

const sizeOfUnsigned = (value: number): number => {
  let bytes = 1
  for (let limit = 0x80; value >= limit; limit *= 0x80) bytes += 1
  return bytes
}

/** Writes a varint, and returns the position after it. */
const writeUnsigned = (memory: Buffer, at: number, value: number): number => {
  let rest = value
  for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) memory[at++] = (rest & 0x7f) | 0x80
  memory[at] = rest
  return at + 1
}

/** Estimates a record's encoded size. It allows 24 bytes for the record's own fields, and 4 for each header. */
const estimateRecordBytes = ({ key, value, headers }: DecodedRecord): number =>
  (key?.length ?? 0) +
  (value?.length ?? 0) +
  headers.reduce((sum, header) => sum + header.key.length + (header.value?.length ?? 0) + 4, 24)

/** Compressing is slow, so a few compressed records among uncompressed ones do not cause it. */
const MIN_COMPRESSED_SHARE = 0.1

/**
 * Chooses the codec for a mix of records, given their uncompressed bytes by codec. Uncompressed records do not outvote
 * a codec, because a producer with a codec also writes them where the codec gains nothing.
 */
export const chooseCodec = ([plain = 0, ...compressed]: Iterable<number>): number => {
  const bytes = sumBy(compressed, (each) => each)
  return bytes > MIN_COMPRESSED_SHARE * (plain + bytes) ? 1 + compressed.indexOf(Math.max(...compressed)) : 0
}

let sharedPayload: Buffer | undefined

export interface MergedBatch {
  readonly batch: Buffer
  readonly count: number
}

/** All mergers of a thread use the same memory, so flush one before you use another. */
export class BatchMerger {
  readonly #emit: (merged: MergedBatch) => void
  readonly #payload: Buffer
  readonly #bytesByCodec = new Float64Array(CODEC_ZSTD + 1)
  #length = 0
  #count = 0
  #firstTimestamp = 0
  #maxTimestamp = 0
  /** The next batch has either these records or copied ones. */
  readonly #decoded: DecodedRecord[] = []

  /** `emit` gets each finished batch. It has consecutive offsets, create time, and no producer id. */
  constructor(emit: (merged: MergedBatch) => void) {
    sharedPayload ??= Buffer.allocUnsafeSlow(MAX_PAYLOAD_BYTES)
    this.#payload = sharedPayload
    this.#emit = emit
  }

  /** Copies the record at the cursor. `codec` is the one that it was compressed with. */
  copyRecord({ bytes, keyAt, end }: RecordCursor, timestamp: number, codec: number): void {
    if (this.#decoded.length > 0 || this.#length + end - keyAt > MAX_COPIED_RECORD_BYTES) this.flush()
    if (this.#count === 0) this.#firstTimestamp = timestamp
    if (this.#count === 0 || timestamp > this.#maxTimestamp) this.#maxTimestamp = timestamp
    const payload = this.#payload
    const timestampDelta = toZigzag(timestamp - this.#firstTimestamp)
    const offsetDelta = toZigzag(this.#count)
    const length = 1 + sizeOfUnsigned(timestampDelta) + sizeOfUnsigned(offsetDelta) + end - keyAt

    let at = writeUnsigned(payload, this.#length, toZigzag(length))
    payload[at] = 0 // attributes, unused
    at = writeUnsigned(payload, writeUnsigned(payload, at + 1, timestampDelta), offsetDelta)
    this.#length = at + bytes.copy(payload, at, keyAt, end)
    this.#count += 1
    this.#countBytes(codec, length)
  }

  /** Adds records of any size and timestamp, but far more slowly. They must stay valid until the next `flush`. */
  addDecoded(records: readonly DecodedRecord[], codec: number): void {
    if (this.#count > 0) this.flush()
    for (const record of records) this.#decoded.push(record)
    const bytes = sumBy(records, estimateRecordBytes)
    this.#length += bytes
    this.#countBytes(codec, bytes)
    if (this.#length >= MERGED_BATCH_BYTES) this.flush()
  }

  #countBytes(codec: number, bytes: number): void {
    this.#bytesByCodec[codec] = (this.#bytesByCodec[codec] ?? 0) + bytes
  }

  /** Finishes the batch. */
  flush(): void {
    if (this.#length === 0) return
    const codec = chooseCodec(this.#bytesByCodec)
    for (const { batch, count } of encodeBatches(this.#decoded.splice(0), { codec, maxBytes: MERGED_BATCH_BYTES }))
      this.#emit({ batch, count })
    if (this.#count > 0) {
      const times = { firstTimestamp: this.#firstTimestamp, maxTimestamp: this.#maxTimestamp }
      const payload = this.#payload.subarray(0, this.#length)
      this.#emit({ batch: buildRecordBatch({ codec, count: this.#count, ...times, payload }), count: this.#count })
    }
    this.#bytesByCodec.fill(0)
    this.#length = 0
    this.#count = 0
  }
}
