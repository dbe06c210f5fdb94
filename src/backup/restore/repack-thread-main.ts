// The program of a worker thread that repacks batches. An error ends the thread. The main thread then repeats the job,
// and so gets the error with its code.
import { parentPort } from 'node:worker_threads'
import { type RepackOptions, repackBatches } from '../../model/batches/repack.ts'
import { freeChunk, toOwnMemory, viewAsBuffer } from '../../model/memory.ts'

parentPort?.on('message', (job: { readonly bytes: Uint8Array; readonly options: RepackOptions }) => {
  const bytes = viewAsBuffer(job.bytes)
  const repacked = repackBatches(bytes, job.options)
  freeChunk(bytes)
  const batches = repacked.batches.map((each) => ('batch' in each ? { ...each, batch: toOwnMemory(each.batch) } : each))
  const moved = batches.flatMap((each) => ('batch' in each ? [each.batch.buffer as ArrayBuffer] : []))
  parentPort?.postMessage({ ...repacked, batches }, moved)
})
