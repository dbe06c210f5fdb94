// Repacking is compared with decoding each batch on its own, for which the libraries decompress it alone.
import * as fc from 'fast-check'
import { compressFrameSync } from 'lz4-napi'
import { compressSync } from 'snappy'
import { expect, it } from 'vitest'
import {
  BATCH_ATTRIBUTE,
  BATCH_FIELD_OFFSET,
  hasValidBatchCrc,
  walkBatches,
} from '../../../../src/model/batches/batch.ts'
import { compressRecords } from '../../../../src/model/batches/compression.ts'
import { BATCH_SEPARATOR, decompressInOneCall } from '../../../../src/model/batches/decompress-together.ts'
import {
  type DecodedRecord,
  decodeRecordFrom,
  decodeRecords,
  encodeBatches,
} from '../../../../src/model/batches/records.ts'
import { recordsArbitrary, repackAll, toStoredBatch } from '../../../helpers/batches.ts'

const FIELD = BATCH_FIELD_OFFSET
const NOW = 1_750_000_000_000

const FORMATS = [
  ...[0, 1, 2, 3, 4].map((codec) => ({ codec, compress: (data: Buffer) => compressRecords(codec, data) })),
  // As librdkafka writes snappy, and as clients in Go write lz4.
  { codec: 2, compress: (data: Buffer) => compressSync(data) },
  { codec: 3, compress: (data: Buffer) => compressFrameSync(data, { contentChecksum: true }) },
]

/** Records with extreme timestamps are decoded, so most batches must have none. */
const toUsualTimes = (records: DecodedRecord[]) =>
  records.map((record) => ({ ...record, timestamp: Number(record.timestamp) % (2 * NOW) }))

const specArbitrary = fc.record({
  records: fc.oneof({ weight: 8, arbitrary: recordsArbitrary(4).map(toUsualTimes) }, recordsArbitrary(4)),
  format: fc.constantFrom(...FORMATS),
  attribute: fc.constantFrom(0, 0, BATCH_ATTRIBUTE.logAppendTime, BATCH_ATTRIBUTE.transactional),
  /** Whether compaction has removed a record from the start of the batch. */
  hasGap: fc.boolean(),
})
const specsArbitrary = fc.array(specArbitrary, { minLength: 1, maxLength: 24, size: 'max' })
type BatchSpec = typeof specArbitrary extends fc.Arbitrary<infer Spec> ? Spec : never
type Change = (bytes: Buffer) => Buffer

const encode = (records: readonly DecodedRecord[]) => encodeBatches(records, { codec: 0, maxBytes: 1 << 20 })[0]!.batch

const build = ({ records, format, attribute, hasGap }: BatchSpec, change: { plain?: Change; packed?: Change } = {}) => {
  const removed = hasGap ? records.slice(0, 1) : []
  const whole = encode([...removed, ...records])
  const plain = whole.subarray(hasGap ? encode(removed).length : FIELD.records)
  const packed = format.compress(change.plain?.(plain) ?? plain)
  const batch = Buffer.concat([whole.subarray(0, FIELD.records), change.packed?.(packed) ?? packed])
  batch.writeInt32BE(batch.length - FIELD.leaderEpoch, FIELD.length)
  batch.writeInt32BE(records.length, FIELD.count)
  return toStoredBatch(batch, 0n, { attributes: format.codec | attribute })
}

const decodeAll = (batches: readonly Buffer[]) =>
  [...walkBatches(Buffer.concat(batches))].flatMap(decodeRecords).map(({ timestamp, key, value, headers }) => ({
    timestamp,
    fields: [key, value, ...headers.flatMap((header) => [header.key, header.value])].map((bytes) =>
      bytes?.toString('hex'),
    ),
  }))

it('gives the same records in the same order, in batches that a broker accepts', async () => {
  const options = fc.record({
    skip: fc.oneof(fc.constant(0), fc.nat(30)),
    toTime: fc.constantFrom(null, NOW),
    averageBatchBytes: fc.constantFrom(500, 500, 16_000, 1e6),
  })
  await fc.assert(
    fc.property(specsArbitrary, options, (specs, filter) => {
      const stored = specs.map((spec) => build(spec))
      const sent = repackAll(stored, filter).map(({ batch }) => batch)
      const kept = decodeAll(stored).filter(({ timestamp }) => filter.toTime === null || timestamp <= filter.toTime)
      expect(decodeAll(sent)).toEqual(kept.slice(filter.skip))
      for (const batch of walkBatches(Buffer.concat(sent))) {
        const records = decodeRecords(batch)
        expect(hasValidBatchCrc(batch.bytes)).toBe(true)
        expect(records.map(({ offset }) => Number(offset))).toEqual([...records.keys()])
        expect([batch.logAppendTime, Number(batch.lastOffset), batch.maxTimestamp]).toEqual([
          false,
          records.length - 1,
          Math.max(...records.map(({ timestamp }) => Number(timestamp))),
        ])
      }
    }),
    { numRuns: 400 },
  )
})

it('decodes one record of a batch as it does with all others', async () => {
  await fc.assert(
    fc.property(specArbitrary, fc.bigInt(0n, 5n), (spec, offset) => {
      const batch = [...walkBatches(build(spec))][0]!
      expect(decodeRecordFrom(batch, offset)).toEqual(
        decodeRecords(batch).find((each) => each.offset >= offset) ?? null,
      )
    }),
  )
})

it.each(FORMATS)('keeps a record and its large batch when it frees the content (codec $codec, case %#)', (format) => {
  const value = Buffer.alloc(200_000, 'value')
  const headers = [{ key: Buffer.from('name'), value }]
  const records = [{ offset: 0n, timestamp: NOW, key: Buffer.from('key'), value, headers }]
  const stored = build({ records, format, attribute: 0, hasGap: false })
  const found = decodeRecordFrom([...walkBatches(stored)][0]!, 0n)
  expect([found?.key, found?.value, found?.headers[0]?.value].map(String)).toEqual(['key', value, value].map(String))
  expect(hasValidBatchCrc(stored)).toBe(true)
})

const damageArbitrary = fc.record({ batch: fc.nat(), at: fc.nat(), to: fc.nat(255), cut: fc.constantFrom(0, 0, 1, 7) })

/** Returns null if `read` reports damage. */
const unlessDamaged = <T>(read: () => T): T | null => {
  try {
    return read()
  } catch (error) {
    expect(error).toMatchObject({ code: 'corrupt-batch' })
    return null
  }
}

it.each(['plain', 'packed'] as const)(
  'reports damage in %s records, or reads what the library reads',
  async (layer) => {
    await fc.assert(
      fc.property(specsArbitrary, damageArbitrary, (specs, { batch, at, to, cut }) => {
        const change: Change = (bytes) => {
          const copy = Buffer.from(bytes.subarray(0, Math.max(1, bytes.length - cut)))
          copy[at % copy.length] = to
          return copy
        }
        const index = batch % specs.length
        const stored = specs.map((spec, each) => build(spec, each === index ? { [layer]: change } : {}))
        const sent = unlessDamaged(() => repackAll(stored).map((piece) => piece.batch))
        if (sent === null) return
        const [found, expected] = [decodeAll(sent), unlessDamaged(() => decodeAll(stored))]
        const { format, records } = specs[index]!
        if (expected !== null || layer === 'plain' || ![2, 3].includes(format.codec)) {
          expect(found).toEqual(expected)
          return
        }
        // Joining skips some checks of snappy and lz4. Even then, the other batches are intact.
        const others = found.toSpliced(decodeAll(stored.slice(0, index)).length, records.length)
        expect(others).toEqual(decodeAll(stored.toSpliced(index, 1)))
      }),
      { numRuns: 700 },
    )
  },
)

it.each(FORMATS.filter(({ codec }) => codec !== 0))(
  'decompresses several batches of codec $codec in one call',
  ({ codec, compress }) => {
    const contents = ['a', 'order '.repeat(9000), 'order '.repeat(30)].map((text) => Buffer.from(text))
    const parts = contents.map(compress)
    const toPosition = (count: number) => Buffer.concat(parts.slice(0, count)).length
    const ranges = parts.map((_, at) => ({ from: toPosition(at), to: toPosition(at + 1) }))
    const expected = Buffer.concat(contents.flatMap((content) => [content, BATCH_SEPARATOR]))
    expect(decompressInOneCall(codec, Buffer.concat(parts), ranges)?.equals(expected)).toBe(true)
  },
)
