// Reads neighbouring entries of a backup's archive with one request, to speed up a verification. Each entry is a gzip
// member with a byte range of its own. An incremental backup has a small entry for each partition, and a request to a
// bucket takes about as long for 50 KB as for a megabyte.
import { AlignedBufferPool, copyIntoShared, limitHeapGrowth } from '../../model/memory.ts'
import { type BackupStoreReader, type ByteRange, PAGE_PADDING_BYTES } from '../../ports/backup-store.ts'
import { MIB } from '../../units.ts'

/** The most bytes to read with one request. */
const MAX_JOINED_BYTES = 6 * MIB
/** A larger entry is read by itself. Joining it would save little time, and cost a copy and a second buffer. */
const MAX_JOINED_ENTRY_BYTES = MIB

/** A restore keeps this memory while it loads the records, so it has room for only three of the largest reads. */
const joinedBuffers = new AlignedBufferPool(3 * MAX_JOINED_BYTES, MIB)

export interface FileRange extends ByteRange {
  readonly file: string
}

const isSmall = ({ start, end }: ByteRange): boolean => end - start <= MAX_JOINED_ENTRY_BYTES

/** Groups small ranges that follow each other without a gap. */
export function* joinAdjacentRanges<T extends FileRange>(ranges: Iterable<T>): Generator<readonly [T, ...T[]]> {
  let run: [T, ...T[]] | null = null
  for (const range of ranges) {
    const follows = run?.[0].file === range.file && run.at(-1)?.end === range.start
    if (run !== null && follows && isSmall(run[0]) && isSmall(range) && range.end - run[0].start <= MAX_JOINED_BYTES)
      run.push(range)
    else {
      if (run !== null) yield run
      run = [range]
    }
  }
  if (run !== null) yield run
}

export interface JoinedReader {
  readonly read: BackupStoreReader['read']
  /** Reads these adjacent ranges with one request. During `work`, `read` takes them from memory. */
  withRanges(run: readonly [FileRange, ...FileRange[]], signal: AbortSignal, work: () => Promise<void>): Promise<void>
}

export const createJoinedReader = (store: BackupStoreReader): JoinedReader => {
  const loadedRanges = new Map<FileRange, Buffer>()
  return {
    read: async (name, range, signal, into) => {
      for (const [{ file, start, end }, joined] of loadedRanges) {
        if (file !== name || range.start < start || end < range.end) continue
        const bytes = joined.subarray(range.start - start, range.end - start)
        if (into === undefined || into.length < bytes.length) return Buffer.from(bytes)
        copyIntoShared(into, 0, bytes)
        return into.subarray(0, bytes.length)
      }
      return store.read(name, range, signal, into)
    },
    withRanges: (run, signal, work) => {
      if (run.length === 1) return work()
      const [{ file, start }, { end }] = [run[0], run.at(-1) as FileRange]
      const range = { file, start, end }
      if (end - start > MIB) limitHeapGrowth()
      return joinedBuffers.withBuffer(end - start + PAGE_PADDING_BYTES, async (memory) => {
        loadedRanges.set(range, await store.read(file, { start, end }, signal, memory))
        await work().finally(() => loadedRanges.delete(range))
      })
    },
  }
}
