// Batches as they are stored: found whole, checked, made ready for another cluster, and filtered.
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import {
  BATCH_FIELD_OFFSET,
  hasOffsetGaps,
  hasValidBatchCrc,
  walkBatches,
} from '../../../../src/model/batches/batch.ts'
import { selectCommittedBatches } from '../../../../src/model/batches/read-committed.ts'
import { decodeRecords, encodeBatches } from '../../../../src/model/batches/records.ts'
import { patchForProduce } from '../../../../src/model/batches/rewrite.ts'
import {
  type BatchHeaderChange,
  makeStoredRecord,
  recordsArbitrary,
  toStoredBatch,
  updateBatchCrc,
} from '../../../helpers/batches.ts'

const TRANSACTIONAL = 0x10
const CONTROL = 0x20
const DELETE_HORIZON = 0x40

const batchOf = (values: readonly string[], offset = 0n, change: BatchHeaderChange = {}): Buffer => {
  const [encoded] = encodeBatches(
    values.map((value, at) => makeStoredRecord(BigInt(at), value)),
    { codec: 0, maxBytes: 1 << 20 },
  )
  return toStoredBatch(encoded?.batch ?? Buffer.alloc(0), offset, change)
}

describe('walkBatches', () => {
  test('returns every complete batch with its header, and ignores a truncated last batch', () => {
    const second = batchOf(['c'], 12n, { producerId: 44n, attributes: TRANSACTIONAL })
    const bytes = Buffer.concat([batchOf(['a', 'b'], 10n), second, batchOf(['d'], 13n).subarray(0, 40)])
    const [first, other, ...more] = walkBatches(bytes)
    expect(more).toEqual([])
    expect(first).toMatchObject({
      baseOffset: 10n,
      lastOffset: 11n,
      leaderEpoch: 7,
      count: 2,
      transactional: false,
      producerId: -1n,
    })
    expect(other).toMatchObject({ baseOffset: 12n, transactional: true, control: false, codec: 0, producerId: 44n })
    expect(other?.bytes.equals(second)).toBe(true)
  })

  test.each([-12, 0, 48])('rejects a batch length of %i', (length) => {
    const batch = batchOf(['a'])
    batch.writeInt32BE(length, BATCH_FIELD_OFFSET.length)
    expect(() => [...walkBatches(batch)]).toThrow(expect.objectContaining({ code: 'corrupt-batch' }))
  })

  test.each([0, 1])('rejects magic %i as an old message format', (magic) => {
    const batch = batchOf(['a'])
    batch.writeInt8(magic, BATCH_FIELD_OFFSET.magic)
    expect(() => [...walkBatches(batch)]).toThrow(expect.objectContaining({ code: 'old-message-format' }))
  })

  test('returns batches or an error for any bytes', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => {
        try {
          for (const batch of walkBatches(Buffer.from(bytes))) decodeRecords(batch)
        } catch (error) {
          expect(error).toMatchObject({ code: expect.stringMatching(/corrupt-batch|old-message-format|codec-unknown/) })
        }
      }),
      { numRuns: 500 },
    )
  })

  test('detects a batch with offset gaps', () => {
    const views = [
      ...walkBatches(Buffer.concat([batchOf(['a', 'b']), batchOf(['a', 'b'], 2n, { lastOffsetDelta: 4 })])),
    ]
    expect(views.map(hasOffsetGaps)).toEqual([false, true])
  })
})

test('validates the checksum of a batch in shared memory, and detects any flipped bit', async () => {
  const batch = batchOf(['some', 'values'])
  const shared = Buffer.from(new SharedArrayBuffer(batch.length))
  batch.copy(shared)
  expect(hasValidBatchCrc(shared)).toBe(true)
  await fc.assert(
    fc.property(
      fc.integer({ min: BATCH_FIELD_OFFSET.crc, max: batch.length - 1 }),
      fc.integer({ min: 0, max: 7 }),
      (at, bit) => {
        const flipped = Buffer.from(batch)
        flipped[at] = (flipped[at] ?? 0) ^ (1 << bit)
        expect(hasValidBatchCrc(flipped)).toBe(false)
      },
    ),
  )
})

describe('patchForProduce', () => {
  const producer = fc.record({
    id: fc.bigInt({ min: -1n, max: 2n ** 63n - 1n }),
    epoch: fc.integer({ min: -1, max: 32767 }),
  })
  const attributes = fc.constantFrom(0, TRANSACTIONAL, DELETE_HORIZON, TRANSACTIONAL | DELETE_HORIZON)

  test('updates the checksum to the value that a full computation gives', async () => {
    await fc.assert(
      fc.property(
        recordsArbitrary(),
        producer,
        fc.integer({ min: 0, max: 2 ** 31 - 1 }),
        attributes,
        (list, who, sequence, bits) => {
          const [encoded] = encodeBatches(list, { codec: 0, maxBytes: 1 << 20 })
          const batch = toStoredBatch(encoded?.batch ?? Buffer.alloc(0), 123n, { attributes: bits })
          const payload = Buffer.from(batch.subarray(BATCH_FIELD_OFFSET.records))
          patchForProduce(batch, who, sequence)
          const patched = Buffer.from(batch)
          expect(batch.equals(updateBatchCrc(patched))).toBe(true)
          expect(batch.subarray(BATCH_FIELD_OFFSET.records).equals(payload)).toBe(true)
          expect(batch.readBigInt64BE(BATCH_FIELD_OFFSET.producerId)).toBe(who.id)
          expect(batch.readInt16BE(BATCH_FIELD_OFFSET.producerEpoch)).toBe(who.epoch)
          expect(batch.readInt32BE(BATCH_FIELD_OFFSET.baseSequence)).toBe(sequence)
          expect([
            batch.readBigInt64BE(0),
            batch.readInt32BE(BATCH_FIELD_OFFSET.leaderEpoch),
            batch.readInt16BE(BATCH_FIELD_OFFSET.attributes),
          ]).toEqual([0n, -1, 0])
        },
      ),
    )
  })

  test('gives a valid checksum for a batch of several megabytes', () => {
    const batch = batchOf(['x'.repeat(3_000_001)])
    patchForProduce(batch, { id: 7n, epoch: 1 }, 5)
    expect(hasValidBatchCrc(batch)).toBe(true)
  })

  test('keeps the checksum of a damaged batch invalid', () => {
    const batch = batchOf(['abc'])
    batch[batch.length - 2] = (batch.at(-2) ?? 0) ^ 1
    patchForProduce(batch, { id: 7n, epoch: 1 }, 5)
    expect(hasValidBatchCrc(batch)).toBe(false)
  })
})

describe('selectCommittedBatches', () => {
  const marker = (offset: bigint, producerId: bigint, commit: boolean) => {
    const key = Buffer.from([0, 0, 0, commit ? 1 : 0])
    const [encoded] = encodeBatches([{ ...makeStoredRecord(0n, '123456'), key }], { codec: 0, maxBytes: 1024 })
    return toStoredBatch(encoded?.batch ?? Buffer.alloc(0), offset, { attributes: CONTROL | TRANSACTIONAL, producerId })
  }
  const inTransaction = (value: string, offset: bigint, producerId: bigint) =>
    batchOf([value], offset, { attributes: TRANSACTIONAL, producerId })
  const seen = (bytes: Buffer, aborted: readonly { producerId: bigint; firstOffset: bigint }[], from = 0n) => {
    const { batches, next } = selectCommittedBatches(walkBatches(bytes), aborted, from)
    return { offsets: batches.map((batch) => Number(batch.baseOffset)), next: Number(next) }
  }

  test('drops the batches of each aborted transaction up to its marker', () => {
    const bytes = Buffer.concat([
      inTransaction('lost', 0n, 7n),
      inTransaction('kept', 1n, 8n),
      marker(2n, 7n, false),
      inTransaction('again', 3n, 7n),
      marker(4n, 8n, true),
      inTransaction('lost', 5n, 7n),
      batchOf(['plain'], 6n, { producerId: 7n }),
      marker(7n, 7n, false),
    ])
    const aborted = [
      { producerId: 7n, firstOffset: 5n },
      { producerId: 7n, firstOffset: 0n },
    ]
    expect(seen(bytes, aborted)).toEqual({ offsets: [1, 3, 6], next: 8 })
  })

  test('skips batches before the start offset and empty batches, and still advances the next offset', () => {
    const empty = toStoredBatch(batchOf(['x']), 4n)
    empty.writeInt32BE(0, BATCH_FIELD_OFFSET.count)
    const bytes = Buffer.concat([batchOf(['a', 'b'], 0n), batchOf(['c', 'd'], 2n), updateBatchCrc(empty)])
    expect(seen(bytes, [], 3n)).toEqual({ offsets: [2], next: 5 })
    expect(seen(Buffer.alloc(0), [], 3n)).toEqual({ offsets: [], next: 3 })
  })
})
