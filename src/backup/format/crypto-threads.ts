// Runs SHA-256 and the cipher in worker threads, because they take as long as all other work on a backup's records.
// Input in shared memory (SharedArrayBuffer) goes to the thread by reference. Other input is copied into shared memory
// first, because copies that are sent to a thread would pile up there. The main thread does small jobs itself.
import crypto from 'node:crypto'
import { Worker } from 'node:worker_threads'
import { countBytes } from '../../collections.ts'
import { copyIntoShared, SlabPool } from '../../model/memory.ts'
import { KIB, MIB } from '../../units.ts'
import { createCryptoJobs } from './crypto-jobs.ts'
import { countUsableCores, type PoolThread, ThreadPool } from './thread-pool.ts'

export const MAX_INLINE_CRYPTO_BYTES = 256 * KIB

/**
 * The source code of a worker thread. It frees a used buffer at once by detaching it, instead of waiting for the
 * garbage collector.
 */
const WORKER_SOURCE = `
const { parentPort } = process.getBuiltinModule('node:worker_threads')
const free = ({ buffer }) => buffer.transfer(0)
const jobs = (${createCryptoJobs})(process.getBuiltinModule('node:crypto'), free)
parentPort.on('message', ({ name, args }) => parentPort.postMessage(jobs[name](...args)))
`

const inlineJobs = createCryptoJobs(crypto, () => {})
type CryptoJobs = typeof inlineJobs

const sharedBuffers = new SlabPool(32 * MIB)

const pool = new ThreadPool(
  () =>
    new Worker(WORKER_SOURCE, {
      eval: true,
      resourceLimits: { maxOldGenerationSizeMb: 32, maxYoungGenerationSizeMb: 2 },
    }),
)

let maxThreads: number | undefined

/** Returns null if the main thread should do the job. */
const chooseThread = (bytes: number): PoolThread | null => {
  if (bytes <= MAX_INLINE_CRYPTO_BYTES) return null
  // Two threads keep up with the main thread, which needs a core of its own.
  maxThreads ??= countUsableCores() > 2 ? 2 : 1
  return pool.choose(maxThreads)
}

/** Runs a job in a thread. Rejects if the thread dies: the caller then repeats the job in the main thread. */
const runCryptoJob = <Name extends keyof CryptoJobs>(
  thread: PoolThread,
  name: Name,
  ...args: Parameters<CryptoJobs[Name]>
): Promise<ReturnType<CryptoJobs[Name]>> => thread.run({ name, args })

const isShared = ({ buffer }: Uint8Array): boolean => buffer instanceof SharedArrayBuffer

/**
 * Calls `use` with the pieces in shared memory. Those that are not there yet are copied into a buffer from the pool.
 */
const withSharedPieces = <T>(pieces: readonly Uint8Array[], use: (shared: readonly Uint8Array[]) => Promise<T>) => {
  const bytes = countBytes(pieces.filter((piece) => !isShared(piece)))
  if (bytes === 0) return use(pieces)
  const slab = sharedBuffers.take(bytes)
  let end = 0
  const shared = pieces.map((piece) => {
    if (isShared(piece)) return piece
    copyIntoShared(slab.bytes, end, piece)
    end += piece.length
    return slab.bytes.subarray(end - piece.length, end)
  })
  return use(shared).finally(slab.release)
}

/**
 * Returns the SHA-256 of all pieces together, in hexadecimal. The pieces must not change until the promise resolves.
 */
export const computeSha256InWorker = async (pieces: readonly Uint8Array[]): Promise<string> => {
  const thread = chooseThread(countBytes(pieces))
  const inline = () => inlineJobs.sha256(pieces)
  if (thread === null) return inline()
  return withSharedPieces(pieces, (shared) => runCryptoJob(thread, 'sha256', shared).catch(inline))
}

export const { computePayloadBytes } = inlineJobs

/**
 * Encrypts the pieces into the buffer `into`, whose size must come from `computePayloadBytes`. It uses a worker thread
 * only if `into` is shared memory.
 */
export const encryptPayload = async (key: Uint8Array, pieces: readonly Uint8Array[], into: Buffer): Promise<void> => {
  const thread = isShared(into) ? chooseThread(into.length) : null
  const inline = () => inlineJobs.encrypt(key, pieces, into)
  if (thread === null) return inline()
  return withSharedPieces(pieces, (shared) => runCryptoJob(thread, 'encrypt', key, shared, into).catch(inline))
}

/**
 * Decrypts a payload in place, and returns its content, or null if it is damaged. Uses a thread only for shared memory.
 */
export const decryptPayload = async (key: Uint8Array, payload: Buffer): Promise<Buffer | null> => {
  const thread = isShared(payload) ? chooseThread(payload.length) : null
  const inline = () => inlineJobs.decrypt(key, payload)
  // If the thread dies, the main thread repeats the job. The dead thread may have overwritten a part of the payload, so
  // a failure of the repetition does not prove damage, and the thread's error is thrown instead.
  const repeat = (error: unknown) => inline() ?? Promise.reject(error)
  const bytes = thread === null ? inline() : await runCryptoJob(thread, 'decrypt', key, payload).catch(repeat)
  return bytes === null ? null : payload.subarray(0, bytes)
}
