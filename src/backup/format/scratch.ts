// Provides scratch memory for the very large tables of a backup (see packed-rows.ts), in pages of 64 KiB. The most
// recently used pages stay in memory; the others spill to a temporary file. The file has no name, so the system deletes
// it when the process ends, even after a kill. If no folder accepts the file, all pages stay in memory.
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { compact } from '../../collections.ts'
import { KIB, MIB } from '../../units.ts'

export const SCRATCH_PAGE_BYTES = 64 * KIB

export interface ScratchPage {
  /** The number of the page whose content this memory has now. kdr reuses the memory for other pages. */
  id: number
  /** Whether the content has changed since it was last written to the temporary file. */
  changed: boolean
  readonly bytes: Buffer
  readonly floats: Float64Array
  readonly longs: BigInt64Array
}

const allocatePage = (id: number): ScratchPage => {
  const memory = new ArrayBuffer(SCRATCH_PAGE_BYTES)
  return {
    id,
    changed: true,
    bytes: Buffer.from(memory),
    floats: new Float64Array(memory),
    longs: new BigInt64Array(memory),
  }
}

/** Lists the folders to try for the temporary file. /var/tmp comes first, because /tmp is often in memory. */
const listTempFolders = (): readonly string[] =>
  compact([process.env['TMPDIR'] === undefined && '/var/tmp', os.tmpdir()])

const openUnlinkedFile = (): number | null => {
  for (const folder of listTempFolders()) {
    const file = path.join(folder, `.kdr-${randomBytes(8).toString('hex')}`)
    try {
      const opened = fs.openSync(file, 'wx+', 0o600)
      fs.unlinkSync(file)
      return opened
    } catch {
      // The file could not be created in this folder, so try the next one.
    }
  }
  return null
}

/** A pool of numbered pages, of which only the most recently used ones stay in memory. */
export class ScratchMemory {
  readonly #maxResidentPages: number
  readonly #open: () => number | null
  /** The pages in memory. The one that was used last is the last. */
  readonly #pages = new Map<number, ScratchPage>()
  readonly #free: number[] = []
  #next = 0
  /**
   * The descriptor of the temporary file. It is undefined until a page must spill, and null if no folder accepts it.
   */
  #file: number | null | undefined

  /** Keeps this many bytes in memory. `open` returns a file descriptor, or null if no folder accepts the file. */
  constructor(residentBytes: number = 16 * MIB, open: () => number | null = openUnlinkedFile) {
    this.#maxResidentPages = Math.max(1, Math.floor(residentBytes / SCRATCH_PAGE_BYTES))
    this.#open = open
  }

  /** Returns a new page with arbitrary content. */
  take(): ScratchPage {
    const id = this.#free.pop() ?? this.#next++
    return this.#keep(this.#allocate(id))
  }

  /** Returns the page with this number, valid until the next call of `take` or `page`. */
  page(id: number): ScratchPage {
    const resident = this.#pages.get(id)
    if (resident !== undefined) {
      this.#pages.delete(id)
      return this.#keep(resident)
    }
    const page = this.#allocate(id)
    if (typeof this.#file === 'number')
      fs.readSync(this.#file, page.bytes, 0, SCRATCH_PAGE_BYTES, id * SCRATCH_PAGE_BYTES)
    page.changed = false
    return this.#keep(page)
  }

  /** Frees these pages. */
  drop(ids: readonly number[]): void {
    for (const id of ids) {
      this.#pages.delete(id)
      this.#free.push(id)
    }
  }

  /** Adds a page to those in memory, as the most recently used one. */
  #keep(page: ScratchPage): ScratchPage {
    this.#pages.set(page.id, page)
    return page
  }

  /** Returns memory for a page. At the limit, it spills the least recently used page and reuses its memory. */
  #allocate(id: number): ScratchPage {
    const [oldest] = this.#pages.size < this.#maxResidentPages ? [] : this.#pages.values()
    if (oldest === undefined || !this.#trySpill(oldest)) return allocatePage(id)
    this.#pages.delete(oldest.id)
    return Object.assign(oldest, { id, changed: true })
  }

  /** Writes a page to the temporary file if it has changed, and returns whether its memory may be reused. */
  #trySpill(page: ScratchPage): boolean {
    if (!page.changed) return true
    if (this.#file === undefined) this.#file = this.#open()
    if (this.#file === null) return false
    try {
      return (
        fs.writeSync(this.#file, page.bytes, 0, SCRATCH_PAGE_BYTES, page.id * SCRATCH_PAGE_BYTES) === SCRATCH_PAGE_BYTES
      )
    } catch {
      // The disk is full, so this page stays in memory.
      return false
    }
  }
}

/** The scratch memory that all tables of this process share. */
export const sharedScratchMemory = new ScratchMemory()

// The class below uses the same pages for a plain sequence of bytes.

/** Collects bytes of unknown length in scratch memory: the last ones in memory, the others in the temporary file. */
export class ScratchByteBuffer {
  readonly #scratch: ScratchMemory
  readonly #pages: number[] = []
  length = 0

  constructor(scratch: ScratchMemory = sharedScratchMemory) {
    this.#scratch = scratch
  }

  push(bytes: Buffer): void {
    for (let at = 0; at < bytes.length;) {
      const used = this.length % SCRATCH_PAGE_BYTES
      const page = used === 0 ? this.#scratch.take() : this.#scratch.page(this.#pages[this.#pages.length - 1] as number)
      if (used === 0) this.#pages.push(page.id)
      const copied = bytes.copy(page.bytes, used, at)
      page.changed = true
      this.length += copied
      at += copied
    }
  }

  /** Yields all bytes in order. Frees their memory, so call it once. */
  *drain(): Generator<Buffer> {
    for (let left = this.length; left > 0; left -= SCRATCH_PAGE_BYTES) {
      const id = this.#pages.shift() as number
      // A copy, because the page may get other content before the caller has used it.
      yield Buffer.from(this.#scratch.page(id).bytes.subarray(0, Math.min(left, SCRATCH_PAGE_BYTES)))
      this.#scratch.drop([id])
    }
  }
}
