// Computes SHA-256 in worker threads, because it takes as long as all other work on a segment. Shared memory
// (SharedArrayBuffer) goes to the thread by reference. Other data is copied into shared memory first, because copies
// that are sent to a thread would pile up there. Small data is hashed in the main thread.
import { createHash } from 'node:crypto'
import { Worker } from 'node:worker_threads'
import { copyIntoShared, type Slab, SlabPool } from '../../model/memory.ts'
import { KIB, MIB } from '../../units.ts'
import { countBytes } from './gzip-member.ts'

const MAX_INLINE_BYTES = 256 * KIB
const MAX_THREADS = 2

/** JavaScript as text, so that it runs the same from the sources and from the published package. */
const WORKER_SOURCE = `
const { parentPort } = require('node:worker_threads')
const { createHash } = require('node:crypto')
parentPort.on('message', ({ id, pieces }) => {
  const hash = createHash('sha256')
  for (const piece of pieces) hash.update(piece)
  parentPort.postMessage({ id, digest: hash.digest('hex') })
})
`

interface HashJob {
  /** The pieces are in shared memory. */
  readonly pieces: readonly Uint8Array[]
  readonly resolve: (digest: string) => void
}

interface HashThread {
  readonly jobs: Map<number, HashJob>
  post(id: number, job: HashJob): void
}

const hashInline = (pieces: readonly Uint8Array[]): string => {
  const hash = createHash('sha256')
  for (const piece of pieces) hash.update(piece)
  return hash.digest('hex')
}

const sharedBuffers = new SlabPool(32 * MIB)

let threads: HashThread[] = []
let canUseThreads = true
let lastJobId = 0

/** After the death of a thread, does its jobs in the main thread and starts no other thread. */
const retireThread = (thread: HashThread): void => {
  canUseThreads = false
  threads = threads.filter((other) => other !== thread)
  for (const job of thread.jobs.values()) job.resolve(hashInline(job.pieces))
  thread.jobs.clear()
}

const startThread = (): HashThread | null => {
  try {
    const worker = new Worker(WORKER_SOURCE, {
      eval: true,
      resourceLimits: { maxOldGenerationSizeMb: 32, maxYoungGenerationSizeMb: 4 },
    })
    const jobs = new Map<number, HashJob>()
    const thread: HashThread = {
      jobs,
      post: (id, job) => {
        jobs.set(id, job)
        worker.ref()
        worker.postMessage({
          id,
          pieces: job.pieces.map(({ buffer, byteOffset, length }) => new Uint8Array(buffer, byteOffset, length)),
        })
      },
    }
    worker.unref()
    worker.on('message', ({ id, digest }: { id: number; digest: string }) => {
      jobs.get(id)?.resolve(digest)
      jobs.delete(id)
      // An idle thread does not keep the process alive.
      if (jobs.size === 0) worker.unref()
    })
    worker.on('error', () => retireThread(thread))
    worker.on('exit', () => retireThread(thread))
    threads.push(thread)
    return thread
  } catch {
    canUseThreads = false
    return null
  }
}

/** Chooses an idle thread, else starts a new one up to the limit, else takes the one with the fewest jobs. */
const chooseThread = (): HashThread | null => {
  if (!canUseThreads) return null
  const idle = threads.find(({ jobs }) => jobs.size === 0)
  if (idle !== undefined) return idle
  return threads.length < MAX_THREADS
    ? startThread()
    : threads.reduce((least, thread) => (thread.jobs.size < least.jobs.size ? thread : least))
}

/** The SHA-256 of all pieces together, in hexadecimal. The pieces must not change until the promise resolves. */
export const computeSha256InWorker = (pieces: readonly Uint8Array[]): Promise<string> => {
  const thread = countBytes(pieces) <= MAX_INLINE_BYTES ? null : chooseThread()
  if (thread === null) return Promise.resolve(hashInline(pieces))
  const id = ++lastJobId
  const taken: Slab[] = []
  const shared = pieces.map((piece) => {
    if (piece.buffer instanceof SharedArrayBuffer) return piece
    const slab = sharedBuffers.take(piece.length)
    taken.push(slab)
    copyIntoShared(slab.bytes, 0, piece)
    return slab.bytes.subarray(0, piece.length)
  })
  return new Promise<string>((resolve) => thread.post(id, { pieces: shared, resolve })).finally(() => {
    for (const slab of taken) slab.release()
  })
}
