// Finds where the records of segments end, for disks on this machine and for those behind a shell. For each segment:
//
// 1. A short segment is scanned whole. A longer one is scanned from the batch that its offset index names last.
// 2. After a power cut, the index may point at zeros, or be zeros itself. The scan then begins at an earlier entry, or
//    at the start of the segment.
// 3. A segment that cannot be read is marked as `unread`. That says nothing about the other segments of its disk.
import { inChunksBySize } from '../../collections.ts'
import { MIB } from '../../units.ts'
import type { FileByteRange } from './file-ranges.ts'
import { EMPTY_SEGMENT_END, type SegmentEnd, SegmentScanner } from './segments.ts'

export interface SegmentFile {
  readonly path: string
  /** Null if the size could not be read. */
  readonly bytes: number | null
  /** The size of the offset index, or 0 if there is none. */
  readonly indexBytes: number
}

/** All bytes of a range, or the reason why they could not be read. */
export type RangeContent = Buffer | { readonly unread: string }

/** A way to read a disk, and how much it can afford to read. */
export interface SegmentReader {
  read(ranges: readonly FileByteRange[]): Promise<readonly RangeContent[]>
  readonly chunkBytes: number
  /** Segments up to this size are scanned whole, even if they have an index. */
  readonly fullScanBytes: number
  /** The total for scans that go on beyond `SHORT_SCAN_BYTES`, so that a few segments cannot use up a disk's timeout. */
  readonly longScanBytes: number
}

/** Yields the ranges that it needs, so that one command can serve many segments. */
type RangeConsumer<T> = Generator<FileByteRange, T, RangeContent>

export const SHORT_SCAN_BYTES = 64 * MIB
const BATCH_LIMITS = { bytes: 16 * MIB, files: 50 }

/** Kafka's default of index.interval.bytes. An index has at most one entry for each interval. */
const INDEX_INTERVAL_BYTES = 4096
/** An entry has a relative offset and a position, four bytes each. Preallocated space is zeros (OffsetIndex). */
const INDEX_ENTRY_BYTES = 8

export const getIndexPath = (segment: string): string => segment.replace(/log$/, 'index')

/** Returns the last position that an index names within `size` bytes, and then earlier ones at growing distances. */
const listIndexedPositions = (index: Buffer, size: number): readonly number[] => {
  const positions: number[] = []
  let seen = 0
  for (let entry = Math.floor(index.length / INDEX_ENTRY_BYTES) - 1; entry >= 0; entry -= 1) {
    const position = index.readUInt32BE(entry * INDEX_ENTRY_BYTES + 4)
    if (position === 0 || position >= size) continue
    seen += 1
    if (seen === 4 ** positions.length) positions.push(position)
  }
  return positions
}

/**
 * Reads the positions from a segment's index, or none if that fails. An open index is preallocated at 10 MiB, so the
 * first read takes only as much as the default interval can fill.
 */
function* readIndex({ path, indexBytes }: SegmentFile, size: number): RangeConsumer<readonly number[]> {
  const whole = { path: getIndexPath(path), from: 0, bytes: Math.min(indexBytes, BATCH_LIMITS.bytes) }
  const usual = Math.min(whole.bytes, INDEX_ENTRY_BYTES * (Math.floor(size / INDEX_INTERVAL_BYTES) + 2))
  let index = yield { ...whole, bytes: usual }
  if (Buffer.isBuffer(index) && usual < whole.bytes && index.readUInt32BE(usual - INDEX_ENTRY_BYTES) > 0)
    index = yield whole
  return Buffer.isBuffer(index) ? listIndexedPositions(index, size) : []
}

interface ScanLimits extends Pick<SegmentReader, 'chunkBytes' | 'fullScanBytes'> {
  /** What is left of the reader's total. */
  longScanBytes: number
}

function* scanFrom(path: string, first: number, size: number, limits: ScanLimits): RangeConsumer<SegmentEnd> {
  const scanner = new SegmentScanner(path, size - first)
  let isLong = false
  for (let from = first; from < size && !scanner.isOver;) {
    if (!isLong && from - first >= SHORT_SCAN_BYTES) {
      if (size - from > limits.longScanBytes)
        return { ...scanner.end, unread: `${path} has no usable index, and is too long to read without one` }
      limits.longScanBytes -= size - from
      isLong = true
    }
    // The first read is short, because it may find only zeros.
    const bytes = Math.min(size - from, limits.chunkBytes, from === first ? MIB : size)
    const content = yield { path, from, bytes }
    if (!Buffer.isBuffer(content)) return { ...scanner.end, ...content }
    scanner.add(content)
    from += bytes
  }
  return scanner.end
}

function* findEnd(segment: SegmentFile, limits: ScanLimits): RangeConsumer<SegmentEnd> {
  const { path, bytes, indexBytes } = segment
  if (bytes === null) return { ...EMPTY_SEGMENT_END, unread: `cannot read the size of ${path}` }
  const positions = bytes > limits.fullScanBytes && indexBytes > 0 ? yield* readIndex(segment, bytes) : []
  // Kafka cuts a log at its first damage. So a segment with a damaged end is scanned whole, unless it is long.
  for (const position of bytes > SHORT_SCAN_BYTES ? positions : positions.slice(0, 1)) {
    const end = yield* scanFrom(path, position, bytes, limits)
    if (end.lastValidBatch !== undefined) return end
  }
  return yield* scanFrom(path, 0, bytes, limits)
}

/** Returns the end of each segment. Only one batch of ranges is in memory at a time. Throws the errors of `read`. */
export const findSegmentEnds = async (
  segments: readonly SegmentFile[],
  { read, ...limits }: SegmentReader,
): Promise<readonly SegmentEnd[]> => {
  const ends: SegmentEnd[] = []
  const waiting: { readonly range: FileByteRange; readonly resume: (content: RangeContent) => void }[] = []
  for (const [at, segment] of segments.entries()) {
    const search = findEnd(segment, limits)
    const advance = (step: IteratorResult<FileByteRange, SegmentEnd>): void => {
      if (step.done) ends[at] = step.value
      else waiting.push({ range: step.value, resume: (content) => advance(search.next(content)) })
    }
    advance(search.next())
  }

  const { bytes, files } = BATCH_LIMITS
  while (waiting.length > 0)
    for (const batch of inChunksBySize(waiting.splice(0), ({ range }) => range.bytes, bytes, files))
      for (const [at, content] of (await read(batch.map(({ range }) => range))).entries()) batch[at]?.resume(content)
  return ends
}
