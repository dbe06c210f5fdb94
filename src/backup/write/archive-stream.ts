// Streams a backup's archive to the backup store. An archive consists of one or more files, called parts, in which each
// tar entry is a gzip member of its own. Members are prepared in parallel, and written in the order of the calls. A
// stream needs memory for three chunks only. When a part reaches the store's size limit, kdr begins the next one.
import { allocatePageAligned, copyIntoShared } from '../../model/memory.ts'
import type { BackupStoreWriter, ChunkSource } from '../../ports/backup-store.ts'
import { MIB } from '../../units.ts'
import { toManifestFileName } from '../format/backup-manifest.ts'
import { buildStoredMember } from '../format/gzip-member.ts'
import { buildTarEndBlocks, toPartFileName } from '../format/layout.ts'
import type { ArchivePartFile } from '../format/manifest.ts'

/**
 * The size of the chunks that kdr hands to a store that has no preferred size. Members come in small pieces, and
 * copying these into chunks is faster than writing each one.
 */
const DEFAULT_CHUNK_BYTES = MIB

interface GzipMemberLocation {
  readonly offset: number
  readonly length: number
}

interface QueuedGzipMember {
  readonly member: Promise<Iterable<Buffer>>
  resolve(place: GzipMemberLocation): void
  reject(reason: unknown): void
}

/** The number of chunks that are filled in turn. The store may still be writing all but one of them. */
const RING_CHUNKS = 3

interface ChunkRing {
  readonly chunks: readonly Buffer[]
  /** The number of full chunks so far. */
  full: number
  /** The bytes in the chunk that is being filled. */
  used: number
}

/**
 * Copies a piece into the chunks of `ring`, and yields each full chunk. Direct I/O takes only whole pages, and the
 * blocks of a gzip member are not whole pages.
 */
function* copyIntoRing(piece: Buffer, ring: ChunkRing): Generator<Buffer> {
  for (let at = 0; at < piece.length;) {
    const chunk = ring.chunks[ring.full % RING_CHUNKS] as Buffer
    const part = piece.subarray(at, at + chunk.length - ring.used)
    copyIntoShared(chunk, ring.used, part)
    at += part.length
    ring.used += part.length
    if (ring.used < chunk.length) continue
    yield chunk
    ring.full += 1
    ring.used = 0
  }
}

/** Opens a queue of gzip members, which the store reads as chunks of `chunkBytes`. */
const openMemberStream = (chunkBytes = DEFAULT_CHUNK_BYTES) => {
  const queue: QueuedGzipMember[] = []
  let closed = false
  let failure: { readonly reason: unknown } | null = null
  let written = 0
  let wake: () => void = () => {}

  const fail = (reason: unknown): void => {
    failure ??= { reason }
    for (const job of queue.splice(0)) job.reject(failure.reason)
    wake()
  }

  /** Returns the next member to write, or null at the end. */
  const nextJob = async (): Promise<QueuedGzipMember | null> => {
    for (;;) {
      if (failure !== null) throw failure.reason
      const job = queue[0]
      if (job !== undefined) return job
      if (closed) return null
      await new Promise<void>((resolve) => {
        wake = resolve
      })
    }
  }

  async function* chunks(): AsyncGenerator<Buffer> {
    const ring: ChunkRing = {
      chunks: Array.from({ length: RING_CHUNKS }, () => allocatePageAligned(chunkBytes)),
      full: 0,
      used: 0,
    }
    for (let job = await nextJob(); job !== null; job = await nextJob()) {
      const offset = written
      for (const piece of await job.member) {
        written += piece.length
        for (const chunk of copyIntoRing(piece, ring)) {
          yield chunk
          if (failure !== null) throw failure.reason
        }
      }
      queue.shift()
      job.resolve({ offset, length: written - offset })
    }
    if (ring.used > 0) yield (ring.chunks[ring.full % RING_CHUNKS] as Buffer).subarray(0, ring.used)
  }

  return {
    /** Adds a member. Resolves when its memory may be reused. */
    push: (member: Promise<Iterable<Buffer>>): Promise<GzipMemberLocation> => {
      member.catch(fail)
      if (failure !== null) return Promise.reject(failure.reason)
      return new Promise((resolve, reject) => {
        queue.push({ member, resolve, reject })
        wake()
      })
    },
    /** Ends the stream after the last member. */
    close: (): void => {
      closed = true
      wake()
    },
    /** Rejects all waiting and later calls with `reason`. */
    fail,
    get written() {
      return written
    },
    /**
     * Returns the chunks of the stream, aligned to memory pages. `lasting` tells the store how many chunks stay valid
     * after it has asked for the next one.
     */
    chunks: (): ChunkSource => Object.assign(chunks(), { lasting: RING_CHUNKS - 1 }),
  }
}

interface OpenPartFile {
  readonly name: string
  readonly stream: ReturnType<typeof openMemberStream>
  readonly stored: Promise<{ readonly bytes: number }>
}

/**
 * The range of part numbers that belongs to this writer, if several processes write one archive. The writer creates
 * exactly these parts, even if some stay empty.
 */
export interface ArchivePartRange {
  readonly first: number
  /** The number of parts, or null for as many as needed. */
  readonly count: number | null
}

/** Opens the writer for the part files of an archive. `begin` returns the first member of every part. */
export const openPartFileWriter = (
  store: BackupStoreWriter,
  name: string,
  begin: () => Promise<Iterable<Buffer>>,
  range: ArchivePartRange,
  signal: AbortSignal,
) => {
  const { first, count } = range
  const { partLimit = Number.POSITIVE_INFINITY, chunkBytes } = store
  const parts: OpenPartFile[] = []
  const ended: Promise<ArchivePartFile>[] = []
  let failed = false

  const fail = (reason: unknown): void => {
    failed = true
    for (const { stream } of parts) stream.fail(reason)
  }

  const openNextPart = (): OpenPartFile => {
    const stream = openMemberStream(chunkBytes)
    const file = toPartFileName(name, first + parts.length)
    const part = { name: file, stream, stored: store.put(file, stream.chunks(), signal) }
    // If the upload fails, the next `push` or `close` reports the error.
    part.stored.catch(fail)
    parts.push(part)
    // If the part's first member cannot be written, the next `push` reports the error.
    stream.push(begin()).catch(() => {})
    return part
  }

  let currentPart = openNextPart()

  /** Writes the end of the tar into a part, and waits until the store has all its bytes. */
  const endPart = async ({ name: file, stream, stored }: OpenPartFile): Promise<ArchivePartFile> => {
    await stream.push(Promise.resolve(buildStoredMember([buildTarEndBlocks()])))
    stream.close()
    const { bytes } = await stored
    if (bytes !== stream.written)
      throw new Error(`the store took ${bytes} bytes of ${file}, which has ${stream.written}`)
    return { name: file, bytes }
  }

  const endCurrentPart = (): void => {
    const ending = endPart(currentPart)
    ending.catch(fail)
    ended.push(ending)
  }

  return {
    /** Adds a member. Resolves when its memory may be reused. */
    push: async (member: Promise<Iterable<Buffer>>) => {
      if (currentPart.stream.written >= partLimit && !failed && (count === null || parts.length < count)) {
        endCurrentPart()
        currentPart = openNextPart()
      }
      const part = first - 1 + parts.length
      return { ...(await currentPart.stream.push(member)), part }
    },
    /** Ends the archive. Resolves with all files when the store has their last byte. */
    close: async (): Promise<readonly ArchivePartFile[]> => {
      endCurrentPart()
      while (count !== null && parts.length < count && !failed) {
        currentPart = openNextPart()
        endCurrentPart()
      }
      return await Promise.all(ended)
    },
    /** Rejects all running and later calls with `reason`. */
    fail,
    /** Deletes all files from the store, also the manifest file. Call it only after `fail` or `close`. */
    remove: async (): Promise<void> => {
      const stored = await Promise.allSettled(parts.map((part) => part.stored))
      const storedNames = parts.filter((_, at) => stored[at]?.status === 'fulfilled').map((part) => part.name)
      if (storedNames.length > 0)
        await store.remove([toManifestFileName(name), ...storedNames], new AbortController().signal)
    },
  }
}
