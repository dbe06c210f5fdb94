// Encoded records decode to the same bytes, with every codec.
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { BATCH_ATTRIBUTE, hasOffsetGaps, hasValidBatchCrc, walkBatches } from '../../../../src/model/batches/batch.ts'
import { type DecodedRecord, decodeRecords, encodeBatches } from '../../../../src/model/batches/records.ts'
import { buildFillerBatch } from '../../../../src/model/batches/rewrite.ts'
import { makeStoredRecord, recordsArbitrary, toStoredBatch } from '../../../helpers/batches.ts'

const WIDE = 1 << 20

const encodeOne = (list: readonly DecodedRecord[], codec = 0): Buffer => {
  const [encoded, ...more] = encodeBatches(list, { codec, maxBytes: WIDE })
  expect(more).toEqual([])
  return encoded?.batch ?? Buffer.alloc(0)
}

const decodeAll = (bytes: Buffer): DecodedRecord[] => [...walkBatches(bytes)].flatMap((batch) => decodeRecords(batch))

describe('encoding and decoding records', () => {
  test.for([0, 1, 2, 3, 4])(
    'preserves records with codec %i, including null and empty values, repeated headers and any timestamp',
    async (codec) => {
      await fc.assert(
        fc.property(recordsArbitrary(), (list) => {
          const batch = encodeOne(list, codec)
          expect(hasValidBatchCrc(batch)).toBe(true)
          expect(decodeAll(batch)).toEqual(list)
        }),
      )
    },
  )

  test('keeps a timestamp exact even if it is too large for a JavaScript number', () => {
    const list = [1_790_000_000_000_000_001n, 1_790_000_000_000_000_002n, 5, -1, 2n ** 63n - 1n, -(2n ** 63n)].map(
      (timestamp, at) => ({
        ...makeStoredRecord(BigInt(at), 'x'),
        timestamp,
      }),
    )
    expect(decodeAll(encodeOne(list))).toEqual(list)
    expect(
      decodeAll(encodeOne(list.toReversed().map((one, at) => ({ ...one, offset: BigInt(at) })))).map(
        ({ timestamp }) => timestamp,
      ),
    ).toEqual(list.toReversed().map(({ timestamp }) => timestamp))
    const stamped = toStoredBatch(encodeOne([makeStoredRecord(0n, 'x')]), 0n, {
      attributes: BATCH_ATTRIBUTE.logAppendTime,
      maxTimestamp: 2n ** 53n + 1n,
    })
    expect(decodeAll(stamped)[0]?.timestamp).toBe(2n ** 53n + 1n)
  })

  test.each([1, 2, 3])('compresses records with codec %i if that makes them smaller', (codec) => {
    const list = Array.from({ length: 200 }, (_, at) => makeStoredRecord(BigInt(at), 'again and again and again'))
    const batch = encodeOne(list, codec)
    expect([...walkBatches(batch)][0]?.codec).toBe(codec)
    expect(batch.length).toBeLessThan(encodeOne(list).length / 2)
    expect(decodeAll(batch)).toEqual(list)
  })

  test('splits records into batches by size, and gives an oversized record a batch of its own', async () => {
    await fc.assert(
      fc.property(recordsArbitrary(100), fc.integer({ min: 62, max: 400 }), (list, maxBytes) => {
        const batches = encodeBatches(list, { codec: 0, maxBytes })
        for (const { batch, count } of batches) expect(batch.length <= maxBytes || count === 1).toBe(true)
        const at = batches.map(({ batch, baseOffset }) => toStoredBatch(batch, baseOffset))
        expect(decodeAll(Buffer.concat(at))).toEqual(list)
      }),
    )
  })

  test('renumbers records with offset gaps consecutively, and reports their original offset range', () => {
    const [encoded] = encodeBatches([makeStoredRecord(5n, 'a'), makeStoredRecord(9n, 'b')], {
      codec: 0,
      maxBytes: WIDE,
    })
    expect(encoded).toMatchObject({ count: 2, baseOffset: 5n, lastOffset: 9n })
    const [batch] = walkBatches(encoded?.batch ?? Buffer.alloc(0))
    expect(batch !== undefined && hasOffsetGaps(batch)).toBe(false)
  })

  test('gives all records the timestamp of their batch if it uses LogAppendTime', () => {
    const batch = toStoredBatch(encodeOne([makeStoredRecord(0n, 'a', 1), makeStoredRecord(1n, 'b', 2)]), 0n, {
      attributes: 0x08,
      maxTimestamp: 99n,
    })
    expect(decodeAll(batch).map((one) => one.timestamp)).toEqual([99, 99])
  })

  test('reports records as corrupt if their length or their count is wrong', () => {
    const batch = encodeOne([makeStoredRecord(0n, 'abc')])
    const longer = Buffer.from(batch)
    longer[61] = (longer[61] ?? 0) + 2
    expect(() => decodeAll(longer)).toThrow(expect.objectContaining({ code: 'corrupt-batch' }))
    const more = Buffer.from(batch)
    more.writeInt32BE(2, 57)
    expect(() => decodeAll(more)).toThrow(expect.objectContaining({ code: 'corrupt-batch' }))
  })
})

test('builds a small filler batch with the requested number of empty records', () => {
  const batch = buildFillerBatch(100_000)
  expect(batch.length).toBeLessThan(200_000)
  expect(hasValidBatchCrc(batch)).toBe(true)
  const list = decodeAll(batch)
  expect(list).toHaveLength(100_000)
  expect(list.at(-1)).toEqual({ offset: 99_999n, timestamp: -1, key: null, value: null, headers: [] })
})
