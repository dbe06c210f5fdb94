// The compression of segments, and the size limit for decompression.
import { execFileSync } from 'node:child_process'
import { gzipSync } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import { chooseCompression, decompressSegment } from '../../../../src/backup/format/compression.ts'

const text = Buffer.from('one line after the other\n'.repeat(40_000))
const packed = { zst: execFileSync('zstd', ['-c', '-q'], { input: text, maxBuffer: 1 << 24 }), gz: gzipSync(text) }

describe('automatic compression of backup segments', () => {
  it('stores already compressed batches as they are, and compresses the others', () => {
    expect(chooseCompression('auto', [10, undefined, undefined, 100])).toBe('none')
    expect(chooseCompression('auto', [100, undefined, undefined, 10])).toBe('zstd')
    expect(chooseCompression('auto', [])).toBe('none')
  })

  it('does not compress segments that would need too much memory', () => {
    expect(chooseCompression('auto', [100 << 20])).toBe('none')
    expect(chooseCompression('auto', [15 << 20])).toBe('zstd')
  })

  it('gives way to the compression that the operator has named', () => {
    expect(chooseCompression('gzip', [10, 0, 0, 90])).toBe('gzip')
    expect(chooseCompression('none', [100])).toBe('none')
  })
})

describe.each(['zst', 'gz'] as const)('decompressing a segment in %s format', (codec) => {
  it('returns the original content', async () => {
    expect((await decompressSegment(codec, packed[codec], text.length)).equals(text)).toBe(true)
  })

  it('rejects content that is larger than declared or is damaged', async () => {
    await expect(decompressSegment(codec, packed[codec], 1000)).rejects.toThrow('larger than the 1000 bytes')
    await expect(decompressSegment(codec, Buffer.from('nothing of the kind'), 1000)).rejects.toThrow(
      'cannot be decompressed',
    )
  })
})
