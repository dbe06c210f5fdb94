// The compression of segments, and their size: it grows with the backup, so that the manifest stays readable.
import { expect, it } from 'vitest'
import { type SegmentSink, SegmentSizePolicy, SegmentWriter } from '../../../../src/backup/create/segments.ts'
import { walkBatches } from '../../../../src/model/batches/batch.ts'
import { makeNoise, makeRawBatch } from '../../../helpers/sample-archive.ts'

const MIB = 1024 * 1024

const writtenAfter = async (segments: number): Promise<readonly number[]> => {
  const size = new SegmentSizePolicy()
  for (let at = 0; at < segments; at += 1) size.begin()
  const bytes: number[] = []
  const sink = {
    compression: 'none' as const,
    size,
    write: async (path: string, pieces: readonly Buffer[]) => {
      bytes.push(pieces.reduce((sum, { length }) => sum + length, 0))
      return { path, part: 1, offset: 0, length: 0, bytes: 0, sha256: '', encrypted: false }
    },
  }
  const written = new SegmentWriter('t', 0, sink)
  const payload = makeNoise('payload', MIB)
  for (let at = 0; at < 32; at += 1)
    await written.add([...walkBatches(makeRawBatch(BigInt(at), 1, payload))], { bytes: 0, release: () => undefined })
  await written.flush()
  return bytes.map((one) => Math.floor(one / MIB))
}

it('writes larger segments as a backup grows, up to the size that a restore can read', async () => {
  expect(await writtenAfter(0)).toEqual([4, 4, 4, 4, 4, 4, 4, 4])
  expect(await writtenAfter(25_000)).toEqual([7, 7, 7, 7, 4])
  expect(await writtenAfter(50_000)).toEqual([11, 11, 10])
  expect(await writtenAfter(5_000_000)).toEqual([11, 11, 10])
})

it('compresses every segment by default, also while those of other partitions are being written', async () => {
  const chosen: string[] = []
  const sink: SegmentSink = {
    compression: 'auto',
    size: new SegmentSizePolicy(),
    write: async (path, _, { compression }) => {
      chosen.push(compression)
      return { path, part: 1, offset: 0, length: 0, bytes: 0, sha256: '', encrypted: false }
    },
  }
  const batches = [...walkBatches(makeRawBatch(0n, 1, makeNoise('payload', 1000)))]
  const writers = [0, 1, 2].map((partition) => new SegmentWriter('t', partition, sink))
  for (const writer of writers) await writer.add(batches, { bytes: 0, release: () => undefined })
  await Promise.all(writers.map((writer) => writer.flush()))
  expect(chosen).toEqual(['zstd', 'zstd', 'zstd'])
})

/**
 * The bytes of a segment in the manifest: one row in `entries` and one in `segments`, with a topic name of usual
 * length.
 */
const ROW = 450
const LONGEST_STRING = 512 * MIB

it('keeps the manifest of a 10 TB backup small enough to be parsed', () => {
  const size = new SegmentSizePolicy()
  let rows = 0
  for (let left = 10e12; left > 0; left -= size.bytes) {
    rows += 1
    size.begin()
  }
  expect(rows * ROW).toBeLessThan(LONGEST_STRING)
})
