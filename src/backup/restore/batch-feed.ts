// A feed provides the batches of one partition for a restore, in order, from any record on. A piece is one batch to
// send. The feed reads one segment ahead, and repacks one slice of a segment ahead (see model/batches/repack.ts). It
// frees a segment when the brokers have acknowledged all its unchanged batches.
import { sumBy } from '../../collections.ts'
import { findBatchEnd, measureCompleteBatches } from '../../model/batches/batch.ts'
import { MERGED_BATCH_BYTES } from '../../model/batches/merger.ts'
import { TINY_BATCH_BYTES } from '../../model/batches/repack.ts'
import { buildFillerBatch } from '../../model/batches/rewrite.ts'
import { freeBuffer } from '../../model/memory.ts'
import { suppressUnhandledRejection } from '../../ports/async.ts'
import { type Instant, KIB, MIB } from '../../units.ts'
import type { BorrowedBuffer } from '../read/read-entries.ts'
import {
  locateRecordInSegments,
  readStoredSegment,
  type StoredPartition,
  type StoredSegment,
} from '../read/stored-partitions.ts'
import { repackInThread } from './repack-threads.ts'

export interface OutgoingBatch {
  readonly batch: Buffer
  readonly count: number
  /** Frees the batch's memory after the acknowledgement. */
  readonly release?: () => void
}

export interface BatchFeed {
  /**
   * Returns the next piece without taking it. Returns null if the next piece is not in memory yet, so that the caller
   * must call `load`, or if the feed has ended.
   */
  peek(): OutgoingBatch | null
  take(): OutgoingBatch
  /** Loads until `peek` has a piece. Returns false at the end. Only one call may run at a time. */
  load(signal: AbortSignal): Promise<boolean>
  /** Reports that this many pieces are acknowledged, in the order in which they were taken. */
  acknowledge(pieces: number): void
  close(): void
}

/**
 * Segments up to this size are copied into a buffer of their own size. The archive reader hands out memory in units of
 * 1 MiB, which would be wasteful when thousands of small partitions are open at once.
 */
const MAX_COPIED_SEGMENT_BYTES = MIB / 4
/** Each segment of a run takes a request to the store, and nothing is sent before the last one has answered. */
const MAX_RUN_SEGMENTS = 200
/** Uncompressed records grow a little when they are merged. A slice of this size still fits into one merged batch. */
const SLICE_BYTES = MERGED_BATCH_BYTES - 32 * KIB
/** Tiny batches go to a thread, and larger slices need fewer messages. */
const TINY_SLICE_BYTES = 2 * SLICE_BYTES
/** The least memory that kdr counts for a partition that is being loaded. This limits how many are loaded at once. */
const MIN_FEED_BYTES = 64 * KIB
/** With more, too few partitions with large segments would be open to keep the threads busy. */
const MAX_THREAD_SHARE_BYTES = 4 * MIB

/**
 * Returns the most memory that the feed of this partition takes, in bytes: while one segment is sent, the next one is
 * already read, and the next slice is repacked. A feed of tiny batches counts more, which leaves memory for the threads
 * that repack them.
 */
export const estimateFeedMemory = (stored: Pick<StoredPartition, 'largestSegment' | 'bytes' | 'batches'>): number => {
  const largest = Math.max(stored.largestSegment, Math.min(stored.bytes, MAX_COPIED_SEGMENT_BYTES))
  const segments = 2 * (largest > MAX_COPIED_SEGMENT_BYTES ? Math.max(largest, MIB) : largest)
  const forThreads = stored.bytes < stored.batches * TINY_BATCH_BYTES ? Math.min(segments, MAX_THREAD_SHARE_BYTES) : 0
  const slices = Math.min(stored.bytes, 2 * SLICE_BYTES)
  return Math.max(MIN_FEED_BYTES, segments + slices + forThreads)
}

/**
 * Groups neighbouring small segments, so that they are read and sent as one. The many small backups of kdr protect
 * leave about a hundred segments for each partition, and each would otherwise need its own request to the broker. Each
 * group is called a run.
 */
function* joinSmallSegments(segments: readonly StoredSegment[]): Generator<readonly StoredSegment[], undefined> {
  let [run, room]: [StoredSegment[], number] = [[], MAX_COPIED_SEGMENT_BYTES]
  for (const stored of segments) {
    if (run.length === MAX_RUN_SEGMENTS || (run.length > 0 && stored.segment.bytes > room)) {
      yield run
      ;[run, room] = [[], MAX_COPIED_SEGMENT_BYTES]
    }
    run.push(stored)
    room -= stored.segment.bytes
  }
  if (run.length > 0) yield run
}

/** A single batch has none to be merged with, so it counts as infinitely large. */
export const computeAverageBatchBytes = (run: readonly StoredSegment[]): number => {
  const batches = sumBy(run, ({ segment }) => segment.batches)
  return batches > 1 ? sumBy(run, ({ segment }) => segment.bytes) / batches : Number.POSITIVE_INFINITY
}

/** Reads a run of segments into one buffer. A single large segment is returned without a copy. */
const readSegmentRun = async (run: readonly StoredSegment[], signal: AbortSignal): Promise<BorrowedBuffer> => {
  const pieces: Buffer[] = []
  for (const stored of run) {
    const content = await readStoredSegment(stored, signal)
    if (run.length === 1 && content.bytes.length > MAX_COPIED_SEGMENT_BYTES) return content
    pieces.push(Buffer.from(content.bytes))
    content.release()
  }
  return { bytes: pieces.length === 1 ? (pieces[0] as Buffer) : Buffer.concat(pieces), release: () => {} }
}

/** Cuts a segment into slices of whole batches. A batch that is larger than a slice gets its own. */
function* sliceBatches(bytes: Buffer, sliceBytes: number): Generator<Buffer> {
  for (let at = 0, firstEnd = findBatchEnd(bytes, 0); firstEnd !== null; firstEnd = findBatchEnd(bytes, at)) {
    const end = Math.max(firstEnd, at + measureCompleteBatches(bytes.subarray(at, at + sliceBytes)))
    yield bytes.subarray(at, end)
    at = end
  }
}

interface FeedRequest {
  readonly segments: readonly StoredSegment[]
  readonly firstRecord: number
  readonly toTime: Instant | null
  /** The most threads that may repack the batches. */
  readonly threads: number
  /** The offset of the source from which batches are not merged. */
  readonly unmergedFrom: bigint | undefined
}

/** Yields the pieces of one slice after the other. */
async function* prepareSlices(
  { segments, firstRecord, toTime, threads, unmergedFrom }: FeedRequest,
  signal: AbortSignal,
): AsyncGenerator<readonly OutgoingBatch[], undefined> {
  const start = locateRecordInSegments(segments, firstRecord, toTime)
  if (start === null) return
  const runs = joinSmallSegments(start.rest)
  let skip = start.within
  let ahead: Promise<BorrowedBuffer> | undefined

  for (let nextRun = runs.next().value; nextRun !== undefined;) {
    const run = nextRun
    const content = await (ahead ?? readSegmentRun(run, signal))
    nextRun = runs.next().value
    ahead = undefined

    const averageBatchBytes = computeAverageBatchBytes(run)
    // Each slice uses the segment's memory until it is repacked, and each unchanged batch until it is acknowledged.
    const slices = [
      ...sliceBatches(content.bytes, averageBatchBytes < TINY_BATCH_BYTES ? TINY_SLICE_BYTES : SLICE_BYTES),
    ]
    let users = slices.length
    const release = (): void => {
      users -= 1
      if (users === 0) content.release()
    }

    while (slices.length > 0) {
      const slice = slices.shift() as Buffer
      const repacked = await repackInThread(slice, { averageBatchBytes, skip, toTime, unmergedFrom }, threads)
      skip = repacked.skip
      const pieces = repacked.batches.map((each): OutgoingBatch => {
        if ('batch' in each) return { ...each, release: () => freeBuffer(each.batch) }
        users += 1
        return { batch: slice.subarray(each.from, each.to), count: each.count, release }
      })
      if (repacked.end < slice.length) slices.unshift(slice.subarray(repacked.end))
      else release()
      yield pieces
      // Only now have all pieces of the segment before this one been sent, so that the feed holds two at most.
      ahead ??= nextRun && suppressUnhandledRejection(readSegmentRun(nextRun, signal))
    }
  }
}

class SegmentFeed implements BatchFeed {
  readonly #request: FeedRequest
  #slices: ReturnType<typeof prepareSlices> | null = null
  /** The pieces of the next slice, if their preparation has begun. */
  #ahead: Promise<IteratorResult<readonly OutgoingBatch[], undefined>> | null = null
  readonly #ready: OutgoingBatch[] = []
  /** The pieces that were taken and are not acknowledged, in order. */
  readonly #lent: OutgoingBatch[] = []
  #isClosed = false

  constructor(request: FeedRequest) {
    this.#request = request
  }

  peek(): OutgoingBatch | null {
    return this.#ready[0] ?? null
  }

  take(): OutgoingBatch {
    const piece = this.#ready.shift()
    if (piece === undefined) throw new Error('there is no piece to take')
    this.#lent.push(piece)
    return piece
  }

  async load(signal: AbortSignal): Promise<boolean> {
    this.#slices ??= prepareSlices(this.#request, signal)
    while (this.#ready.length === 0) {
      const { value: pieces } = await (this.#ahead ?? this.#slices.next())
      if (pieces === undefined || this.#isClosed) return false
      this.#ready.push(...pieces)
      this.#ahead = suppressUnhandledRejection(this.#slices.next())
    }
    return true
  }

  acknowledge(pieces: number): void {
    for (const { release } of this.#lent.splice(0, pieces)) release?.()
  }

  close(): void {
    // Unacknowledged pieces may still be on their way to a broker, so their memory must not be reused. Leave it to the
    // garbage collector.
    this.#lent.length = 0
    this.#ready.length = 0
    this.#isClosed = true
  }
}

/** Opens a feed of the partition's records, from record number `firstRecord` on. */
export const openPartitionFeed = (
  { segments }: Pick<StoredPartition, 'segments'>,
  firstRecord: number,
  toTime: Instant | null,
  threads = 0,
  unmergedFrom?: bigint,
): BatchFeed => new SegmentFeed({ segments, firstRecord, toTime, threads, unmergedFrom })

/**
 * The number of records in one filler batch. Filler records are empty records that a restore writes and deletes again,
 * so that the real records get their original offsets. Compressed, such a batch is much smaller than 1 MiB.
 */
const FILLER_BATCH_RECORDS = 100_000

const wholeFillerBatches = new Map<number | undefined, Buffer>()
const getWholeFillerBatch = (timestamp?: number): Buffer =>
  wholeFillerBatches.getOrInsertComputed(timestamp, () => buildFillerBatch(FILLER_BATCH_RECORDS, timestamp))

/** Returns the most memory that a filler feed of this length takes, in bytes: 60 KB for each whole batch under way. */
export const estimateFillerMemory = (count: bigint): number =>
  count < BigInt(FILLER_BATCH_RECORDS) ? MIN_FEED_BYTES : MIB / 2

/** Returns what a filler feed of this length takes on a broker's disk. Less than one batch counts as nothing. */
export const estimateFillerBytes = (count: number): number => {
  if (count < FILLER_BATCH_RECORDS) return 0
  return Math.round((count / FILLER_BATCH_RECORDS) * getWholeFillerBatch().length)
}

/** Opens a feed of `count` filler records. These empty records use up offsets, so that the real ones keep theirs. */
export const openFillerFeed = (count: bigint, timestamp?: number): BatchFeed => {
  let left = count
  let current: OutgoingBatch | null = null

  const next = (): OutgoingBatch | null => {
    if (left <= 0n) return null
    if (left < BigInt(FILLER_BATCH_RECORDS))
      return { batch: buildFillerBatch(Number(left), timestamp), count: Number(left) }
    // The sender writes its sequence number into each batch, so each piece needs its own copy.
    return { batch: Buffer.from(getWholeFillerBatch(timestamp)), count: FILLER_BATCH_RECORDS }
  }

  return {
    peek: () => current,
    take: () => {
      const piece = current
      if (piece === null) throw new Error('there is no piece to take')
      left -= BigInt(piece.count)
      current = next()
      return piece
    },
    load: async () => {
      current ??= next()
      return current !== null
    },
    acknowledge: () => {},
    close: () => {},
  }
}
