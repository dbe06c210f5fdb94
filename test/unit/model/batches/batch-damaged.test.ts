// Record batches as a broker or an archive may hand them out: records or an error with a code, soon, and never more
// memory than a few bytes may claim.
import { gzipSync } from 'node:zlib'
import { compressFrameSync } from 'lz4-napi'
import { compressSync } from 'snappy'
import { describe, expect, it } from 'vitest'
import { KdrError } from '../../../../src/errors.ts'
import { walkBatches } from '../../../../src/model/batches/batch.ts'
import {
  compressRecords,
  decompressRecords,
  MAX_UNCOMPRESSED_BYTES,
} from '../../../../src/model/batches/compression.ts'
import { buildRecordBatch, decodeRecords, encodeBatches } from '../../../../src/model/batches/records.ts'
import { makeStoredRecord } from '../../../helpers/batches.ts'
import { fuzzParser } from '../../../helpers/fuzz.ts'

const own = (error: unknown): boolean => error instanceof KdrError

/** TEXT of codecs.test.ts by the zstd tool. */
const ZSTD = Buffer.from('KLUv/QRopQAAaGFja25vd2xlZGdlZCABAPigzi/M32QN', 'base64')

describe('randomly damaged record batches', () => {
  it.for([0, 1, 2, 3, 4])('are decoded or rejected with a kdr error, with codec %i', (codec) => {
    const records = Array.from({ length: 20 }, (_, at) =>
      makeStoredRecord(BigInt(at), at % 3 === 0 ? null : `value ${at} `.repeat(10)),
    )
    const batches = Buffer.concat(encodeBatches(records, { codec, maxBytes: 900 }).map(({ batch }) => batch))
    return fuzzParser(
      batches,
      (bytes) => {
        for (const batch of walkBatches(bytes)) decodeRecords(batch)
      },
      own,
    )
  })

  it('are decompressed or rejected with a kdr error if they are zstd frames', () =>
    fuzzParser(ZSTD, (bytes) => decompressRecords(4, bytes), own))
})

describe('a small batch that would expand beyond the limits', () => {
  const big = Buffer.alloc(MAX_UNCOMPRESSED_BYTES + 1)
  const claiming = Buffer.from([0x80, 0x94, 0xeb, 0xdc, 0x03, 0, 0])
  it.each([
    ['gzip data that is too large', 1, gzipSync(big)],
    ['snappy data that is too large', 2, compressSync(big)],
    ['snappy data that claims a huge size', 2, claiming],
    ['lz4 data that is too large', 3, compressFrameSync(big)],
    ['zstd data that is too large', 4, compressRecords(4, big)],
    // Single segment, 8 bytes of content size.
    ['zstd data that claims a huge size', 4, Buffer.from('28b52ffde0ffffffff00000000010000', 'hex')],
    // A window of 1 GiB.
    ['zstd data with a window of 1 GiB', 4, Buffer.from('28b52ffd00a0010000', 'hex')],
  ])('is rejected without allocating more than the limit, for %s', (_, codec, data) => {
    const before = process.memoryUsage().arrayBuffers
    expect(() => decompressRecords(codec, data)).toThrow(expect.objectContaining({ code: 'corrupt-batch' }))
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(MAX_UNCOMPRESSED_BYTES + (16 << 20))
  })

  it('is rejected if it has more than 1,048,576 tiny records', () => {
    const count = (1 << 20) + 1
    const payload = Buffer.alloc(count * 7, Buffer.from([0x0c, 0, 0, 0, 1, 1, 0]))
    const [batch] = walkBatches(buildRecordBatch({ codec: 0, count, firstTimestamp: 0, maxTimestamp: 0, payload }))
    expect(() => decodeRecords(batch!)).toThrow('more than 1048576 records and headers')
  })
})
