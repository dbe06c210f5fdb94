// The program of a worker thread that repacks batches, and decodes single records. It answers null for a damaged batch.
// The main thread then repeats the job, and so gets the error with its code.
import { on } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import { parentPort } from 'node:worker_threads'
import { KdrError } from '../../errors.ts'
import { walkBatches } from '../../model/batches/batch.ts'
import { copyRecord, decodeRecordFrom } from '../../model/batches/records.ts'
import { estimateBatchExpansion, type RepackOptions, repackBatches } from '../../model/batches/repack.ts'
import { freeChunk, toOwnMemory, viewAsBuffer } from '../../model/memory.ts'
import { MIB } from '../../units.ts'
import type { RepackThreadTask } from './repack-threads.ts'

/**
 * Some results of native libraries are freed only by the garbage collector, which would let about 100 MiB of them pile
 * up in each thread. So the thread calls it whenever it has decompressed this much.
 */
const MAX_GARBAGE_BYTES = 4 * MIB
let garbageBytes = 0

const repack = (bytes: Buffer, options: RepackOptions): void => {
  const repacked = repackBatches(bytes, options)
  garbageBytes += repacked.expandedBytes
  freeChunk(bytes)
  const batches = repacked.batches.map((each) => ('batch' in each ? { ...each, batch: toOwnMemory(each.batch) } : each))
  const moved = batches.flatMap((each) => ('batch' in each ? [each.batch.buffer as ArrayBuffer] : []))
  parentPort?.postMessage({ ...repacked, batches }, moved)
}

const decodeRecord = (bytes: Buffer, offset: bigint): void => {
  const [batch] = walkBatches(bytes)
  const record = batch && decodeRecordFrom(batch, offset)
  garbageBytes += estimateBatchExpansion(bytes, 0, bytes.length)
  // A message would copy all of Node's pool, of which small buffers are a part.
  parentPort?.postMessage(copyRecord(record, (field) => viewAsBuffer(toOwnMemory(field))))
}

const runRepackJob = (job: RepackThreadTask & { readonly bytes: Uint8Array }): void =>
  'offset' in job ? decodeRecord(viewAsBuffer(job.bytes), job.offset) : repack(viewAsBuffer(job.bytes), job.options)

for await (const [job] of parentPort === null ? [] : on(parentPort, 'message')) {
  try {
    runRepackJob(job)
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
