// Reusable memory for reading and writing megabytes at a time: leaving Buffers of that size to the garbage collector costs more than all the
// copying. The memory is shared, so a worker thread can hash its content without a copy.
import { MessageChannel } from 'node:worker_threads'

export interface Slab {
  readonly bytes: Buffer
  /** Gives the memory back; call it once. After that the memory may have other content. */
  release(): void
}

const { port1: nowhere, port2: other } = new MessageChannel()
other.close()
nowhere.unref()

/** Node cuts small Buffers from a pool, which cannot be moved. In Node 24 this pool has 64 KiB. */
const POOL = Math.max(64 * 1024, Buffer.poolSize)

/**
 * Frees memory at once that is no longer used, by moving it to a closed port. A garbage collector would let 64 MiB of it pile up. Every view of
 * it is empty after that. Shared memory stays.
 */
export const giveBack = ({ buffer }: Buffer): void => {
  if (buffer instanceof ArrayBuffer && buffer.byteLength > POOL) nowhere.postMessage(null, [buffer])
}

/** The same pieces, each valid only until the next one: then its memory is free. */
export function* passing(pieces: Iterable<Buffer>): Generator<Buffer> {
  for (const piece of pieces) {
    yield piece
    giveBack(piece)
  }
}

/** Copies `bytes` to this place. `set` would copy shared memory byte by byte. */
export const copyTo = (memory: Buffer, at: number, bytes: Uint8Array): void => {
  if (bytes.length > 0) memory.fill(bytes, at, at + bytes.length)
}

/** The unit of memory in WebAssembly. Node has WebAssembly, but Node's types do not. */
const UNIT = 64 * 1024
const { WebAssembly } = globalThis as unknown as {
  WebAssembly: { readonly Memory: new (size: { initial: number; maximum: number; shared: true }) => { readonly buffer: SharedArrayBuffer } }
}

/**
 * Memory that begins at a page boundary, which disks need to read and write without the page cache. Nothing else in Node guarantees that. Plain
 * memory if this is not available, for example because the address space is limited.
 */
export const pageMemory = (bytes: number): Buffer => {
  const units = Math.ceil(bytes / UNIT)
  try {
    return Buffer.from(new WebAssembly.Memory({ initial: units, maximum: units, shared: true }).buffer, 0, bytes)
  } catch {
    return Buffer.from(new SharedArrayBuffer(bytes))
  }
}

const MIB = 1024 * 1024
/** Sizes are rounded up to a multiple of this, so that returned memory fits the next request. */
const STEP = MIB

export class Slabs {
  readonly #free = new Map<number, Buffer[]>()
  readonly #keep: number
  #kept = 0

  /** `keep`: the number of bytes to keep for reuse. Memory beyond that is dropped when it comes back. */
  constructor(keep: number) {
    this.#keep = keep
  }

  /** At least this many bytes, with their old content. */
  take(bytes: number): Slab {
    const size = Math.max(1, Math.ceil(bytes / STEP)) * STEP
    const memory = this.#free.get(size)?.pop()
    if (memory !== undefined) this.#kept -= size
    return this.#lend(memory ?? Buffer.from(new SharedArrayBuffer(size)), size)
  }

  #lend(bytes: Buffer, size: number): Slab {
    let lent = true
    const release = (): void => {
      if (!lent) return
      lent = false
      if (this.#kept + size > this.#keep) return
      this.#kept += size
      const free = this.#free.get(size)
      if (free === undefined) this.#free.set(size, [bytes])
      else free.push(bytes)
    }
    return { bytes, release }
  }
}

/** A few areas of page-aligned memory that are used again and again, because dropped ones may stay allocated for long. */
export class PageRooms {
  readonly #least: number
  readonly #free: Buffer[] = []
  readonly #waiting: (() => void)[] = []
  #left: number

  /** `least`: the size of an area in bytes. An area that is too small is replaced by a larger one. */
  constructor(count: number, least: number) {
    this.#left = count
    this.#least = least
  }

  /** Calls `work` with at least this much memory, which others may use afterwards. */
  async within<T>(bytes: number, work: (memory: Buffer) => Promise<T>): Promise<T> {
    while (this.#left === 0) await new Promise<void>((resolve) => this.#waiting.push(resolve))
    this.#left -= 1
    let room = this.#free.pop() ?? null
    try {
      if (room === null || room.length < bytes) {
        room = null
        room = pageMemory(Math.max(2 ** Math.ceil(Math.log2(bytes)), this.#least))
      }
      return await work(room)
    } finally {
      if (room !== null) this.#free.push(room)
      this.#left += 1
      this.#waiting.shift()?.()
    }
  }
}
