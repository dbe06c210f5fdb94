// The codecs, on what their own libraries and Java clients write.
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { gzipSync } from 'node:zlib'
import * as fc from 'fast-check'
import { compressFrameSync } from 'lz4-napi'
import { compressSync } from 'snappy'
import { describe, expect, test } from 'vitest'
import { compressRecords, decompressRecords, viewUncompressedLz4 } from '../../../../src/model/batches/compression.ts'

const TEXT = Buffer.from('acknowledged '.repeat(40))
/** TEXT by the zstd tool reading a pipe: a frame without content size, as Java's stream writes it. */
const ZSTD = Buffer.from('KLUv/QRopQAAaGFja25vd2xlZGdlZCABAPigzi/M32QN', 'base64')

const GZIP = 1
const SNAPPY = 2
const LZ4 = 3

/** As snappy-java's SnappyOutputStream frames it. */
const xerial = (blocks: readonly Buffer[]): Buffer => {
  const framed = blocks.flatMap((block) => {
    const packed = compressSync(block)
    const length = Buffer.alloc(4)
    length.writeInt32BE(packed.length)
    return [length, packed]
  })
  return Buffer.concat([Buffer.from('82534e41505059000000000100000001', 'hex'), ...framed])
}

describe('compressRecords', () => {
  const bytes = fc.uint8Array({ maxLength: 100_000 }).map((array) => Buffer.from(array))

  test.for([0, 1, 2, 3, 4])('writes data with codec %i that decompresses to the original', async (codec) => {
    await fc.assert(
      fc.property(bytes, (data) => {
        expect(Buffer.compare(decompressRecords(codec, compressRecords(codec, data)), data)).toBe(0)
      }),
    )
  })

  test('writes lz4 in independent blocks, which is all that Java reads', () => {
    const [flags = 0] = compressRecords(LZ4, TEXT).subarray(4)
    expect(flags >> 6).toBe(1)
    expect((flags >> 5) & 1).toBe(1)
  })
})

describe('viewUncompressedLz4', () => {
  const bytes = fc.uint8Array({ minLength: 1, maxLength: 200_000 }).map((array) => Buffer.from(array))

  test('returns the content of an lz4 frame that is stored uncompressed, and null for anything else', async () => {
    await fc.assert(
      fc.property(bytes, (data) => {
        const plain = viewUncompressedLz4(compressRecords(LZ4, data))
        if (plain !== null) expect(Buffer.compare(plain, data)).toBe(0)
      }),
    )
    const noise = randomBytes(1000)
    expect(viewUncompressedLz4(compressRecords(LZ4, noise))).toEqual(noise)
    expect([
      viewUncompressedLz4(compressRecords(LZ4, TEXT)),
      viewUncompressedLz4(compressRecords(LZ4, noise).subarray(0, -1)),
      viewUncompressedLz4(TEXT),
    ]).toEqual(Array(3).fill(null))
    expect(viewUncompressedLz4(compressFrameSync(noise, { blockChecksums: true }))).toBeNull()
  })

  test('returns null for a truncated frame instead of throwing', () => {
    const whole = compressRecords(LZ4, randomBytes(100))
    for (let length = 0; length < whole.length; length += 1)
      expect(viewUncompressedLz4(whole.subarray(0, length))).toBeNull()
  })
})

describe('decompressRecords', () => {
  const bytes = fc.uint8Array({ maxLength: 4000 }).map((array) => Buffer.from(array))

  test.each([
    ['no codec', 0, (data: Buffer) => data],
    ['gzip', GZIP, (data: Buffer) => gzipSync(data)],
    ['snappy as one raw block', SNAPPY, (data: Buffer) => compressSync(data)],
    ['snappy in frames', SNAPPY, (data: Buffer) => xerial([data.subarray(0, 7), data.subarray(7)])],
    ['lz4', LZ4, (data: Buffer) => compressFrameSync(data)],
  ])('restores data that was compressed with %s', async (_, codec, compress) => {
    await fc.assert(
      fc.property(bytes, (data) => {
        expect(Buffer.compare(decompressRecords(codec, compress(data)), data)).toBe(0)
      }),
    )
  })

  test('reads several zstd frames in one batch, and passes over a skippable frame', () => {
    const frames = Buffer.concat([ZSTD, Buffer.from('5a2a4d1802000000abcd', 'hex'), compressRecords(4, TEXT)])
    expect(decompressRecords(4, frames).toString()).toBe(`${TEXT}${TEXT}`)
  })

  test.each([1, 300, 70_000, 3_000_000])('reads and limits a zstd frame that names its size of %i bytes', (size) => {
    for (const input of [Buffer.alloc(size), Buffer.alloc(size, TEXT), randomBytes(size)]) {
      const frame = execFileSync('zstd', ['-c', `--stream-size=${size}`], { input, maxBuffer: 1 << 24 })
      expect(decompressRecords(4, frame).equals(input)).toBe(true)
      expect(() => decompressRecords(4, frame, size - 1)).toThrow('the content is larger')
    }
  })

  test('reads a zstd frame without the size of its content', () => {
    expect(decompressRecords(4, ZSTD).toString()).toBe(TEXT.toString())
  })

  test.each([1, 2, 3, 4])('throws an error for damaged data of codec %i', (codec) => {
    expect(() => decompressRecords(codec, Buffer.from('not compressed at all'))).toThrow(
      expect.objectContaining({ code: 'corrupt-batch' }),
    )
  })

  test('throws an error for a truncated snappy or zstd frame', () => {
    const whole = xerial([TEXT, TEXT])
    expect(() => decompressRecords(SNAPPY, whole.subarray(0, whole.length - 5))).toThrow(
      expect.objectContaining({ code: 'corrupt-batch' }),
    )
    expect(() => decompressRecords(4, ZSTD.subarray(0, ZSTD.length - 12))).toThrow(
      expect.objectContaining({ code: 'corrupt-batch' }),
    )
  })
})
