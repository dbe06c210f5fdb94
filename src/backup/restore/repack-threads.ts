// Decides where batches are repacked. That is most of the work in a restore of small batches, so worker threads do it.
// Starting a thread takes time and memory, so a small restore starts none, and neither does one that only copies.
import { setImmediate } from 'node:timers/promises'
import v8 from 'node:v8'
import { Worker } from 'node:worker_threads'
import { isCostlyToRepack, type Repacked, type RepackOptions, repackBatches } from '../../model/batches/repack.ts'
import { viewAsBuffer } from '../../model/memory.ts'
import { KIB, MIB } from '../../units.ts'
import { countUsableCores, ThreadPool } from '../format/thread-pool.ts'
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

/** Does the same as `repackBatches`, in one of up to `threads` threads. `bytes` must not change until it has ended. */
export const repackInThread = async (
  bytes: Buffer,
  options: RepackOptions,
  threads: number,
  pool = bundledPool,
): Promise<Repacked> => {
  const inline = () => repackInMainThread(bytes, options)
  const thread = bytes.length > MAX_INLINE_BYTES && isCostlyToRepack(bytes, options) ? pool?.choose(threads) : null
  if (!thread) return inline()

  // A message would copy all the memory of which the bytes are a part, unless that is shared.
  const copy = bytes.buffer instanceof SharedArrayBuffer ? null : new Uint8Array(bytes)
  const job = thread.run<Repacked | null>({ bytes: copy ?? bytes, options }, copy === null ? [] : [copy.buffer])
  const { batches, ...rest } = (await job.catch(inline)) ?? (await inline())
  return {
    batches: batches.map((each) => ('batch' in each ? { ...each, batch: viewAsBuffer(each.batch) } : each)),
    ...rest,
  }
}
