// Goes through a segment whose batches are all decoded, without keeping their decompressed records in memory.
import { setImmediate } from 'node:timers/promises'
import { findBatchEnd } from '../../model/batches/batch.ts'
import { MAX_EXPANDED_BYTES } from '../../model/batches/compression.ts'
import { estimateBatchExpansion } from '../../model/batches/repack.ts'

/** Yields whole batches that expand to about `MAX_EXPANDED_BYTES`, and lets Node free memory before the next ones. */
export async function* splitByExpandedSize(segment: Buffer): AsyncGenerator<Buffer> {
  let [from, expansion] = [0, 0]
  for (let at = 0, end = findBatchEnd(segment, 0); end !== null; at = end, end = findBatchEnd(segment, at)) {
    expansion += estimateBatchExpansion(segment, at, end)
    if (expansion < MAX_EXPANDED_BYTES) continue
    yield segment.subarray(from, end)
    await setImmediate()
    from = end
    expansion = 0
  }
  yield segment.subarray(from)
}

export const sumOverSegment = async (segment: Buffer, count: (batches: Buffer) => number): Promise<number> => {
  let sum = 0
  for await (const batches of splitByExpandedSize(segment)) sum += count(batches)
  return sum
}
