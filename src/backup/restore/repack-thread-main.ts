// The program of a worker thread that repacks batches. It answers null for a damaged batch. The main thread then
// repeats the job, and so gets the error with its code.
import { on } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import { parentPort } from 'node:worker_threads'
import { KdrError } from '../../errors.ts'
import { type RepackOptions, repackBatches } from '../../model/batches/repack.ts'
import { freeChunk, toOwnMemory, viewAsBuffer } from '../../model/memory.ts'
import { MIB } from '../../units.ts'

/**
 * Some results of native libraries are freed only by the garbage collector, which would let about 100 MiB of them pile
 * up in each thread. So the thread calls it whenever it has decompressed this much.
 */
const MAX_GARBAGE_BYTES = 4 * MIB
let garbageBytes = 0

const repack = (job: { readonly bytes: Uint8Array; readonly options: RepackOptions }): void => {
  const bytes = viewAsBuffer(job.bytes)
  const repacked = repackBatches(bytes, job.options)
  garbageBytes += repacked.expandedBytes
  freeChunk(bytes)
  const batches = repacked.batches.map((each) => ('batch' in each ? { ...each, batch: toOwnMemory(each.batch) } : each))
  const moved = batches.flatMap((each) => ('batch' in each ? [each.batch.buffer as ArrayBuffer] : []))
  parentPort?.postMessage({ ...repacked, batches }, moved)
}

for await (const [job] of parentPort === null ? [] : on(parentPort, 'message')) {
  try {
    repack(job)
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    parentPort?.postMessage(null)
  }
  if (garbageBytes >= MAX_GARBAGE_BYTES) {
    globalThis.gc?.({ type: 'minor' })
    garbageBytes = 0
  }
  // Node frees the buffers of native libraries only in a turn of the event loop, and waiting messages cause none.
  await setImmediate()
}
