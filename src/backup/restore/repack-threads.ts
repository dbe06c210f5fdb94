// Decides where batches are repacked. That is most of the work in a restore of small batches, so worker threads do it.
// Starting a thread takes time and memory, so a small restore starts none, and neither does one that only copies.
// After the load, the same threads decompress the batches whose records kdr compares with the backup.
import { setImmediate } from 'node:timers/promises'
import v8 from 'node:v8'
import { Worker } from 'node:worker_threads'
import type { BatchView } from '../../model/batches/batch.ts'
import { copyRecord, type DecodedRecord, decodeRecordFrom } from '../../model/batches/records.ts'
import { isCostlyToRepack, type Repacked, type RepackOptions, repackBatches } from '../../model/batches/repack.ts'
import { viewAsBuffer } from '../../model/memory.ts'
import { KIB, MIB } from '../../units.ts'
import { countUsableCores, type PoolThread, ThreadPool } from '../format/thread-pool.ts'
import { MIN_TRIAL_BYTES } from './forecast.ts'

/**
 * build.mjs sets this to the bundle of repack-thread-main.ts. The name has a hash, so an upgrade during a restore cannot
 * start a thread of another version. Without a build, the main thread does all the work.
 */
declare const REPACK_THREAD_FILE: string | undefined

/** A smaller load gets no thread. */
const MIN_THREADED_BYTES = 32 * MIB
/** Each thread takes about 25 MiB of memory, and compiles the code again. */
const MAX_THREADS = 4
/** A load gets one thread for each this many bytes. So a trial that measures the rate has as many as any restore. */
const BYTES_PER_THREAD = MIN_TRIAL_BYTES / MAX_THREADS
/** Up to this size, the messages would cost the main thread more than the work. */
const MAX_INLINE_BYTES = 16 * KIB

/** Returns how many threads may repack the batches of a load. On a single core, a thread would only add work. */
export const countRepackThreads = (loadBytes: number, cores = countUsableCores()): number => {
  if (cores < 2 || loadBytes < MIN_THREADED_BYTES) return 0
  return Math.min(MAX_THREADS, cores, Math.max(1, Math.floor(loadBytes / BYTES_PER_THREAD)))
}

/** Tells whether a load is so small that one thread repacks all its batches, however many cores there are. */
export const isRepackedInOneThread = (loadBytes: number): boolean => countRepackThreads(loadBytes, MAX_THREADS) <= 1

export const openRepackPool = (file: URL): ThreadPool =>
  new ThreadPool(() => {
    // The thread collects its garbage itself. Its own options cannot have a flag of V8.
    v8.setFlagsFromString('--expose-gc')
    return new Worker(file, { resourceLimits: { maxYoungGenerationSizeMb: 4 } })
  })

const bundledPool =
  typeof REPACK_THREAD_FILE === 'string' ? openRepackPool(new URL(REPACK_THREAD_FILE, import.meta.url)) : null

/** After a job that has decompressed more, the main thread starts no other until Node could free that memory. */
const MAX_UNPAUSED_BYTES = 256 * KIB
let pause: Promise<void> | null = null

const repackInMainThread = async (bytes: Buffer, options: RepackOptions): Promise<Repacked> => {
  while (pause !== null) await pause
  const repacked = repackBatches(bytes, options)
  if (repacked.expandedBytes > MAX_UNPAUSED_BYTES)
    pause = setImmediate().then(() => {
      pause = null
    })
  return repacked
}

/** A thread either repacks batches, or decodes the record at an offset of one batch. */
export type RepackThreadTask = { readonly options: RepackOptions } | { readonly offset: bigint }

/** Returns null if the bytes are damaged or the thread has died. The main thread must then do the task itself. */
const runInThread = <Result>(thread: PoolThread, bytes: Buffer, task: RepackThreadTask): Promise<Result | null> => {
  // A message would copy all the memory of which the bytes are a part, unless that is shared.
  const copy = bytes.buffer instanceof SharedArrayBuffer ? null : new Uint8Array(bytes)
  return thread
    .run<Result | null>({ ...task, bytes: copy ?? bytes }, copy === null ? [] : [copy.buffer])
    .catch(() => null)
}

/** Does the same as `repackBatches`, in one of up to `threads` threads. `bytes` must not change until it has ended. */
export const repackInThread = async (
  bytes: Buffer,
  options: RepackOptions,
  threads: number,
  pool = bundledPool,
): Promise<Repacked> => {
  const thread = bytes.length > MAX_INLINE_BYTES && isCostlyToRepack(bytes, options) ? pool?.choose(threads) : null
  const repacked = thread && (await runInThread<Repacked>(thread, bytes, { options }))
  if (!repacked) return repackInMainThread(bytes, options)

  const { batches, ...rest } = repacked
  return {
    batches: batches.map((each) => ('batch' in each ? { ...each, batch: viewAsBuffer(each.batch) } : each)),
    ...rest,
  }
}

/**
 * Does the same as `decodeRecordFrom`, in a thread if the load has started one. The batch's bytes must not change until
 * it has ended.
 */
export const decodeRecordInThread = async (
  batch: BatchView,
  offset: bigint,
  pool = bundledPool,
): Promise<DecodedRecord | null> => {
  const thread = batch.codec !== 0 && batch.bytes.length > MAX_INLINE_BYTES ? pool?.choose(0) : null
  const record = thread && (await runInThread<DecodedRecord>(thread, batch.bytes, { offset }))
  return record ? copyRecord(record, viewAsBuffer) : decodeRecordFrom(batch, offset)
}
