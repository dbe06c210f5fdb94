// Keeps kdr's memory low while it handles large input, such as a backup. This file has functions that free buffers
// early, pools of reusable buffers, and limits for the growth of V8's heap.
import v8 from 'node:v8'
import { countBytes } from '../collections.ts'
import { KIB, MIB } from '../units.ts'

/** A buffer that is borrowed from a `SlabPool`. */
export interface Slab {
  readonly bytes: Buffer
  /** Gives the memory back; call it once. After that the memory may have other content. */
  release(): void
}

/**
 * Node cuts small Buffers from a pool, which is slightly larger than `poolSize` and cannot be freed. Only its size sets
 * it apart: Node also marks the output of native libraries as untransferable, and that can be freed.
 */
const SMALL_BUFFER_BYTES = 2 * Buffer.poolSize

/**
 * Frees the memory of a buffer at once, because the garbage collector would let 64 MiB of such buffers pile up. Every
 * view of that memory is empty afterwards. Small buffers and shared memory are left alone.
 */
export const freeBuffer = ({ buffer }: Buffer): void => {
  if (buffer instanceof ArrayBuffer && buffer.byteLength > SMALL_BUFFER_BYTES) buffer.transfer(0)
}

/** Frees a chunk of any size at once, unless it is only a part of a larger buffer. */
export const freeChunk = ({ buffer, length }: Buffer): void => {
  if (buffer instanceof ArrayBuffer && length > 0 && buffer.byteLength === length) buffer.transfer(0)
}

/** A Buffer arrives in another thread as a Uint8Array. */
export const viewAsBuffer = ({ buffer, byteOffset, length }: Uint8Array): Buffer =>
  Buffer.from(buffer, byteOffset, length)

/** Copies bytes that are only a part of their memory, so that they can be moved to another thread. */
export const toOwnMemory = (bytes: Uint8Array): Uint8Array =>
  bytes.length === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes)

/** Yields the pieces, and frees each one when the next is requested. */
export function* freeEachAfterUse(pieces: Iterable<Buffer>): Generator<Buffer> {
  for (const piece of pieces) {
    yield piece
    freeBuffer(piece)
  }
}

/** Calls `transform` with the pieces as one buffer, which it must not change or return. */
export const transformJoined = async (
  pieces: readonly Buffer[],
  transform: (joined: Buffer) => Promise<Buffer>,
): Promise<Buffer> => {
  if (pieces.length === 1) return transform(pieces[0] as Buffer)
  // Buffer.concat would copy shared memory byte by byte.
  const joined = Buffer.allocUnsafe(countBytes(pieces))
  let at = 0
  for (const piece of pieces) {
    copyIntoShared(joined, at, piece)
    at += piece.length
  }
  return transform(joined).finally(() => freeBuffer(joined))
}

/** Copies bytes into shared memory. It uses `fill`, because `set` would copy byte by byte. */
export const copyIntoShared = (memory: Buffer, at: number, bytes: Uint8Array): void => {
  if (bytes.length > 0) memory.fill(bytes, at, at + bytes.length)
}

const allocateShared = (bytes: number): Buffer => Buffer.from(new SharedArrayBuffer(bytes))

/** The size of a page of WebAssembly memory. The global is declared below because Node's type definitions lack it. */
const WASM_PAGE_BYTES = 64 * KIB
const { WebAssembly } = globalThis as unknown as {
  WebAssembly: {
    readonly Memory: new (size: {
      initial: number
      maximum: number
      shared: true
    }) => { readonly buffer: SharedArrayBuffer }
  }
}

/**
 * Allocates memory that begins at a page boundary, which is needed to read and write without the page cache. In Node,
 * only WebAssembly memory guarantees that. Falls back to ordinary memory if it is not available, for example because
 * the address space is limited.
 */
export const allocatePageAligned = (bytes: number): Buffer => {
  const pages = Math.ceil(bytes / WASM_PAGE_BYTES)
  try {
    return Buffer.from(new WebAssembly.Memory({ initial: pages, maximum: pages, shared: true }).buffer, 0, bytes)
  } catch {
    return allocateShared(bytes)
  }
}

/** Sizes are rounded up to a multiple of this, so that returned memory fits the next request. */
const SLAB_STEP_BYTES = MIB

/**
 * Reusable memory for reading and writing megabytes at a time: leaving Buffers of that size to the garbage collector
 * costs more than all the copying. The memory is shared, so a worker thread can hash its content without a copy.
 */
export class SlabPool {
  /** The one that has been idle longest comes first. */
  readonly #free: Buffer[] = []
  readonly #maxIdleBytes: number
  readonly #allocate: (bytes: number) => Buffer
  #idleBytes = 0

  /** `maxIdleBytes`: how much to keep for reuse. */
  constructor(maxIdleBytes: number, allocate = allocateShared) {
    this.#allocate = allocate
    this.#maxIdleBytes = maxIdleBytes
  }

  /** Lends at least this many bytes. They still have their old content. */
  take(bytes: number): Slab {
    const size = Math.max(1, Math.ceil(bytes / SLAB_STEP_BYTES)) * SLAB_STEP_BYTES
    const index = this.#free.findLastIndex(({ length }) => length === size)
    const [memory] = index < 0 ? [] : this.#free.splice(index, 1)
    if (memory !== undefined) this.#idleBytes -= size
    return this.#lend(memory ?? this.#allocate(size), size)
  }

  #lend(bytes: Buffer, size: number): Slab {
    let isLent = true
    const release = (): void => {
      if (!isLent) return
      isLent = false
      if (size > this.#maxIdleBytes) return
      // If the pool is full, drop the buffers that have been idle longest. Segments grow during a large backup, so old
      // sizes are no longer asked for.
      while (this.#idleBytes + size > this.#maxIdleBytes) {
        // Dropping a buffer to keep another one of the same size would gain nothing.
        if (this.#free[0]?.length === size) return
        this.#idleBytes -= (this.#free.shift() as Buffer).length
      }
      this.#idleBytes += size
      this.#free.push(bytes)
    }
    return { bytes, release }
  }
}

/** Page-aligned buffers that are reused, because dropped ones may stay allocated for long. */
export class AlignedBufferPool {
  readonly #maxBytes: number
  readonly #minBytes: number
  readonly #free: Buffer[] = []
  readonly #waiting: (() => void)[] = []
  #inUse = 0
  #largest = 0

  /**
   * `maxBytes` limits all buffers together, but three are always allowed. A buffer that is too small is replaced by a
   * larger one.
   */
  constructor(maxBytes: number, minBytes: number) {
    this.#maxBytes = maxBytes
    this.#minBytes = minBytes
  }

  /** Calls `work` with at least this much memory, which others may use afterwards. */
  async withBuffer<T>(bytes: number, work: (memory: Buffer) => Promise<T>): Promise<T> {
    this.#largest = Math.max(this.#largest, this.#minBytes, bytes)
    while (this.#inUse >= Math.max(3, Math.floor(this.#maxBytes / this.#largest)))
      await new Promise<void>((resolve) => this.#waiting.push(resolve))
    this.#inUse += 1
    let buffer = this.#free.pop() ?? null
    try {
      if (buffer === null || buffer.length < bytes) {
        // Drop the small buffer first, so that it is not put back into the pool if the allocation fails.
        buffer = null
        buffer = allocatePageAligned(Math.max(2 ** Math.ceil(Math.log2(bytes)), this.#minBytes))
      }
      return await work(buffer)
    } finally {
      if (buffer !== null) this.#free.push(buffer)
      this.#inUse -= 1
      this.#waiting.shift()?.()
    }
  }
}

// The following code keeps V8 from collecting garbage too late. While kdr reads large input, V8's young generation
// grows to 128 MiB, and the old generation to four times what is in use. That is more than kdr needs for a
// cluster of 50,000 partitions.

/**
 * The old generation may grow by this, in percent of what is in use. Less would cost time: V8 would look through
 * everything too often.
 */
const OLD_HEAP_GROWTH_PERCENT = 100

let isHeapLimited = false

/**
 * Stops the growth of the young generation, and slows that of the old one. Call it only when large input arrives,
 * because some growth makes the start of kdr faster. It sets growth factors and not size limits, because V8 reads the
 * limits only when the process starts.
 */
export const limitHeapGrowth = (): void => {
  if (isHeapLimited) return
  isHeapLimited = true
  v8.setFlagsFromString('--semi-space-growth-factor=1')
  v8.setFlagsFromString(`--heap-growing-percent=${OLD_HEAP_GROWTH_PERCENT}`)
}

/** For a heap of 200 MiB that stays in use, doubling costs more memory than the collections cost time. */
const LARGE_HEAP_GROWTH_PERCENT = 25

/** Like `limitHeapGrowth`, for a process that is about to keep hundreds of thousands of objects. */
export const limitLargeHeapGrowth = (): void => {
  limitHeapGrowth()
  v8.setFlagsFromString(`--heap-growing-percent=${LARGE_HEAP_GROWTH_PERCENT}`)
}
