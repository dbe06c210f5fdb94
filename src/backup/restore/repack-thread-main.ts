// The program of a worker thread that repacks batches. An error ends the thread. The main thread then repeats the job,
// and so gets the error with its code.
import { on } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import { parentPort } from 'node:worker_threads'
import { type RepackOptions, repackBatches } from '../../model/batches/repack.ts'
import { freeChunk, toOwnMemory, viewAsBuffer } from '../../model/memory.ts'

const repack = (job: { readonly bytes: Uint8Array; readonly options: RepackOptions }): void => {
  const bytes = viewAsBuffer(job.bytes)
  const repacked = repackBatches(bytes, job.options)
  freeChunk(bytes)
  const batches = repacked.batches.map((each) => ('batch' in each ? { ...each, batch: toOwnMemory(each.batch) } : each))
  const moved = batches.flatMap((each) => ('batch' in each ? [each.batch.buffer as ArrayBuffer] : []))
  parentPort?.postMessage({ ...repacked, batches }, moved)
}

for await (const [job] of parentPort === null ? [] : on(parentPort, 'message')) {
  repack(job)
  // Node frees the buffers of native libraries only in a turn of the event loop, and waiting messages cause none.
  await setImmediate()
}
