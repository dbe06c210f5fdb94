// Record batches: kdr reads what it wrote, and a read_committed reader gets no control records and no records of
// aborted transactions.
import { gzipSync } from 'node:zlib'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { decodeCommittedRecords, encodePlainBatch } from '../../../../../src/adapters/kafka/data/records.ts'
import { crc32c } from '../../../../../src/model/batches/batch.ts'

const AT = 1_700_000_000_000
const TRANSACTIONAL = 0x10
const CONTROL = 0x20

/** Offsets of the fields in a batch, as in Kafka's DefaultRecordBatch. */
const FIELD = { length: 8, crc: 17, attributes: 21, signed: 21, producerId: 43, count: 57, payload: 61 }

const resign = (batch: Buffer): Buffer => {
  batch.writeUInt32BE(crc32c(batch.subarray(FIELD.signed)), FIELD.crc)
  return batch
}

const at = (offset: bigint, batch: Buffer, change: { attributes?: number; producerId?: bigint } = {}): Buffer => {
  batch.writeBigInt64BE(offset, 0)
  if (change.attributes !== undefined) batch.writeInt16BE(change.attributes, FIELD.attributes)
  if (change.producerId !== undefined) batch.writeBigInt64BE(change.producerId, FIELD.producerId)
  return resign(batch)
}

const text = (...values: string[]) =>
  encodePlainBatch(
    values.map((value) => ({ key: null, value: Buffer.from(value) })),
    AT,
  )
const marker = (offset: bigint, producerId: bigint, commit: boolean) => {
  const key = Buffer.from([0, 0, 0, commit ? 1 : 0])
  return at(offset, encodePlainBatch([{ key, value: Buffer.alloc(6) }], AT), {
    attributes: CONTROL | TRANSACTIONAL,
    producerId,
  })
}
const values = (read: Awaited<ReturnType<typeof decodeCommittedRecords>>) =>
  read.records.map((record) => `${record.offset}:${record.value}`)

/** The same batch with compressed records. */
const gzipped = (batch: Buffer): Buffer => {
  const payload = gzipSync(batch.subarray(FIELD.payload))
  const whole = Buffer.concat([batch.subarray(0, FIELD.payload), payload])
  whole.writeInt32BE(whole.length - 12, FIELD.length)
  whole.writeInt16BE(1, FIELD.attributes)
  return resign(whole)
}

describe('encoding and decoding a record batch', () => {
  test("writes Kafka's batch layout, byte for byte", () => {
    const batch = encodePlainBatch([{ key: Buffer.from('k'), value: Buffer.from('v') }], 1)
    expect(batch.subarray(0, FIELD.crc).toString('hex')).toBe('0000000000000000' + '0000003a' + 'ffffffff' + '02')
    expect(batch.subarray(FIELD.signed, FIELD.payload).toString('hex')).toBe(
      ['0000', '00000000', '0000000000000001'.repeat(2), 'ffffffffffffffff', 'ffff', 'ffffffff', '00000001'].join(''),
    )
    expect(batch.subarray(FIELD.payload).toString('hex')).toBe('10' + '00' + '00' + '00' + '026b' + '0276' + '00')
  })

  test('round-trips random keys and values, including null', async () => {
    const bytes = fc.option(fc.uint8Array({ maxLength: 200 }).map((array) => Buffer.from(array)))
    const input = fc.array(fc.record({ key: bytes, value: bytes }), { minLength: 1, maxLength: 20 })
    await fc.assert(
      fc.property(input, fc.boolean(), async (records, compress) => {
        const plain = at(100n, encodePlainBatch(records, AT))
        const read = await decodeCommittedRecords(compress ? gzipped(plain) : plain, 0n, [])
        expect(read.records).toEqual(
          records.map((record, delta) => ({ ...record, offset: 100n + BigInt(delta), timestamp: AT })),
        )
        expect(read.next).toBe(100n + BigInt(records.length))
      }),
    )
  })

  test('skips the records of a batch that precede the requested offset', async () => {
    expect(values(await decodeCommittedRecords(at(5n, text('a', 'b', 'c')), 6n, []))).toEqual(['6:b', '7:c'])
  })

  test('leaves a truncated batch for the next fetch', async () => {
    const bytes = Buffer.concat([at(0n, text('a')), at(1n, text('b')).subarray(0, 65)])
    const read = await decodeCommittedRecords(bytes, 0n, [])
    expect(values(read)).toEqual(['0:a'])
    expect(read.next).toBe(1n)
  })

  test('rejects a batch whose checksum does not match', async () => {
    const batch = at(3n, text('abc'))
    const last = batch.length - 2
    batch[last] = (batch[last] ?? 0) ^ 1
    await expect(decodeCommittedRecords(batch, 0n, [])).rejects.toMatchObject({
      code: 'corrupt-batch',
      message: expect.stringContaining('offset 3'),
    })
  })

  test('rejects a batch with an invalid length instead of looping forever', async () => {
    const batch = text('abc')
    batch.writeInt32BE(-12, FIELD.length)
    await expect(decodeCommittedRecords(batch, 0n, [])).rejects.toMatchObject({ code: 'corrupt-batch' })
  })

  test('rejects a batch in an old message format with a specific error', async () => {
    const batch = text('abc')
    batch[16] = 1
    await expect(decodeCommittedRecords(batch, 0n, [])).rejects.toMatchObject({ code: 'old-message-format' })
  })

  test('rejects a batch with an unknown compression codec with a specific error', async () => {
    await expect(decodeCommittedRecords(at(0n, text('a'), { attributes: 7 }), 0n, [])).rejects.toMatchObject({
      code: 'codec-unknown',
    })
  })

  test('rejects a batch whose compressed records are damaged', async () => {
    await expect(decodeCommittedRecords(at(0n, text('a'), { attributes: 1 }), 0n, [])).rejects.toMatchObject({
      code: 'corrupt-batch',
    })
  })
})

describe('decoding transactional records', () => {
  test('skips aborted records, returns committed records, and advances the next offset past the markers', async () => {
    const bytes = Buffer.concat([
      at(0n, text('lost'), { attributes: TRANSACTIONAL, producerId: 7n }),
      at(1n, text('kept'), { attributes: TRANSACTIONAL, producerId: 8n }),
      marker(2n, 7n, false),
      at(3n, text('again'), { attributes: TRANSACTIONAL, producerId: 7n }),
      marker(4n, 8n, true),
      marker(5n, 7n, true),
    ])
    const read = await decodeCommittedRecords(bytes, 0n, [{ producerId: 7n, firstOffset: 0n }])
    expect(values(read)).toEqual(['1:kept', '3:again'])
    expect(read.next).toBe(6n)
  })

  test('advances the next offset even if a fetch has only transaction markers', async () => {
    expect(await decodeCommittedRecords(marker(9n, 7n, false), 9n, [])).toEqual({ records: [], next: 10n })
  })

  test('returns non-transactional records of a producer that also has an aborted transaction', async () => {
    const read = await decodeCommittedRecords(at(0n, text('plain'), { producerId: 7n }), 0n, [
      { producerId: 7n, firstOffset: 0n },
    ])
    expect(values(read)).toEqual(['0:plain'])
  })
})
