// Arbitrary records, and batches changed the way brokers and transactions change them.
import * as fc from 'fast-check'
import { BATCH_FIELD_OFFSET, crc32c } from '../../src/model/batches/batch.ts'
import { type DecodedRecord, encodeBatches } from '../../src/model/batches/records.ts'
import { type RepackOptions, repackBatches } from '../../src/model/batches/repack.ts'

export const updateBatchCrc = (batch: Buffer): Buffer => {
  batch.writeUInt32BE(crc32c(batch.subarray(BATCH_FIELD_OFFSET.attributes)), BATCH_FIELD_OFFSET.crc)
  return batch
}

export interface BatchHeaderChange {
  readonly attributes?: number
  readonly producerId?: bigint
  readonly lastOffsetDelta?: number
  readonly maxTimestamp?: bigint
}

/** As a broker stores it at `offset`. */
export const toStoredBatch = (batch: Buffer, offset: bigint, change: BatchHeaderChange = {}): Buffer => {
  batch.writeBigInt64BE(offset, BATCH_FIELD_OFFSET.baseOffset)
  batch.writeInt32BE(7, BATCH_FIELD_OFFSET.leaderEpoch)
  if (change.attributes !== undefined) batch.writeInt16BE(change.attributes, BATCH_FIELD_OFFSET.attributes)
  if (change.producerId !== undefined) batch.writeBigInt64BE(change.producerId, BATCH_FIELD_OFFSET.producerId)
  if (change.lastOffsetDelta !== undefined)
    batch.writeInt32BE(change.lastOffsetDelta, BATCH_FIELD_OFFSET.lastOffsetDelta)
  if (change.maxTimestamp !== undefined) batch.writeBigInt64BE(change.maxTimestamp, BATCH_FIELD_OFFSET.maxTimestamp)
  return updateBatchCrc(batch)
}

const bytesArbitrary = fc.uint8Array({ maxLength: 60 }).map((array) => Buffer.from(array))
const nullableBytesArbitrary = fc.option(bytesArbitrary)
/** None (-1), 1970, now, far in the future; far enough apart for the longest deltas. */
const timestampArbitrary = fc.oneof(
  fc.constant(-1),
  fc.integer({ min: 0, max: 2 ** 31 }),
  fc.integer({ min: 1.7e12, max: 1.8e12 }),
  fc.integer({ min: 0, max: 9e15 }),
)

const recordFieldsArbitrary = fc.record({
  timestamp: timestampArbitrary,
  key: nullableBytesArbitrary,
  value: nullableBytesArbitrary,
  // Few names, so that they repeat.
  headers: fc.array(
    fc.record({
      key: fc.constantFrom('', 'a', 'trace-ü').map((name) => Buffer.from(name)),
      value: nullableBytesArbitrary,
    }),
    { maxLength: 4 },
  ),
})

/** With the offsets a dense batch at 0 has. */
export const recordsArbitrary = (maxLength = 30): fc.Arbitrary<DecodedRecord[]> =>
  fc
    .array(recordFieldsArbitrary, { minLength: 1, maxLength })
    .map((list) => list.map((one, at) => ({ ...one, offset: BigInt(at) })))

export const makeStoredRecord = (offset: bigint, value: string | null, when = 1_700_000_000_000): DecodedRecord => ({
  offset,
  timestamp: when,
  key: null,
  value: value === null ? null : Buffer.from(value),
  headers: [],
})

/** The batches that a restore sends for a segment with these batches. */
export const repackAll = (stored: readonly Buffer[], options: Partial<RepackOptions> = {}) => {
  let bytes = Buffer.concat(stored)
  const all = { averageBatchBytes: bytes.length / stored.length, skip: 0, toTime: null, ...options }
  const sent: { readonly batch: Buffer; readonly count: number }[] = []
  while (bytes.length > 0) {
    const { batches, skip, end } = repackBatches(bytes, all)
    for (const each of batches)
      sent.push('batch' in each ? each : { batch: bytes.subarray(each.from, each.to), count: each.count })
    all.skip = skip
    bytes = bytes.subarray(end)
  }
  return sent
}

/** A log of batches with two records each, which every codec can shrink. */
export const makeTinyBatches = (count: number, codec: number): Buffer[] =>
  Array.from({ length: count }, (_, at) => {
    const records = [0, 1].map((index) => makeStoredRecord(BigInt(index), `${at}.${index} `.repeat(40)))
    return toStoredBatch(encodeBatches(records, { codec, maxBytes: 1 << 20 })[0]!.batch, BigInt(2 * at))
  })
