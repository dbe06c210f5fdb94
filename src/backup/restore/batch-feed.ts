// A feed provides the batches of one partition for a restore, in order, from any record on. It reads one segment ahead,
// and frees a segment when the brokers have acknowledged all its records. A piece is one batch to send.
//
// Most batches go unchanged. kdr decodes and re-encodes batches that a broker would not accept (missing offsets,
// LogAppendTime), batches of which it needs only a part, and very small ones, which would need too many requests.
//
// The target is the cluster that the restore writes to.
import { sumBy } from '../../collections.ts'
import { type BatchView, hasOffsetGaps, walkBatches } from '../../model/batches/batch.ts'
import { CODEC_GZIP, CODEC_ZSTD, canCompressWith } from '../../model/batches/compression.ts'
import { type DecodedRecord, decodeRecords, encodeBatches } from '../../model/batches/records.ts'
import { BatchMerger, buildFillerBatch, isMergeableBatch } from '../../model/batches/rewrite.ts'
import { type Slab, SlabPool } from '../../model/memory.ts'
import { suppressUnhandledRejection } from '../../ports/async.ts'
import { type Instant, KIB, MIB, plural } from '../../units.ts'
import type { BorrowedBuffer } from '../read/read-entries.ts'
import {
  locateRecordInSegments,
  readStoredSegment,
  type StoredPartition,
  type StoredSegment,
} from './stored-partitions.ts'

export interface OutgoingBatch {
  readonly batch: Buffer
  readonly count: number
  /** Frees the batch's own memory after the acknowledgement. It is missing if the batch uses the segment's memory. */
  readonly release?: () => void
}

export interface RecordFilter {
  /** The number of records to skip, because the target already has them. */
  readonly skip: number
  /** The time up to which records are kept, or null for all. */
  readonly toTime: Instant | null
}

/**
 * Batches with a smaller average size are merged, even if kdr must decode them, because a request has only one batch
 * for each partition.
 */
const TINY_BATCH_BYTES = 4 * KIB
/**
 * Batches with a smaller average size than this are merged if that needs no decoding: they are uncompressed, or their
 * codec has stored them as they are. kdr then only copies their records.
 */
const SMALL_BATCH_BYTES = 64 * KIB
const MERGED_BATCH_BYTES = 512 * KIB

/** The memory for merged batches, shared by all partitions. */
const mergeBuffers = new SlabPool(64 * MIB, Buffer.allocUnsafeSlow)

/** Estimates a record's encoded size. It allows 24 bytes for the record's own fields, and 4 for each header. */
const estimateRecordBytes = ({ key, value, headers }: DecodedRecord): number =>
  (key?.length ?? 0) +
  (value?.length ?? 0) +
  headers.reduce((sum, header) => sum + header.key.length + (header.value?.length ?? 0) + 4, 24)

export const hasRecordsAfter = ({ maxTimestamp }: BatchView, toTime: Instant | null): boolean =>
  toTime !== null && maxTimestamp > toTime

/** Decodes the records of a batch, without those after `toTime`. */
export const decodeRecordsUpTo = (batch: BatchView, toTime: Instant | null): readonly DecodedRecord[] => {
  const records = decodeRecords(batch)
  return toTime !== null && hasRecordsAfter(batch, toTime)
    ? records.filter(({ timestamp }) => timestamp <= toTime)
    : records
}

/** Collects decoded records of one codec, and encodes them again when they fill a batch. */
class RecordReencoder {
  #codec = 0
  #records: DecodedRecord[] = []
  #bytes = 0;

  *add(records: readonly DecodedRecord[], codec: number): Generator<OutgoingBatch> {
    if (codec !== this.#codec) yield* this.flush()
    this.#codec = codec
    for (const record of records) this.#records.push(record)
    this.#bytes += sumBy(records, estimateRecordBytes)
    if (this.#bytes >= MERGED_BATCH_BYTES) yield* this.flush()
  }

  *flush(): Generator<OutgoingBatch> {
    if (this.#records.length === 0) return
    const batches = encodeBatches(this.#records, {
      codec: canCompressWith(this.#codec) ? this.#codec : CODEC_GZIP,
      maxBytes: MERGED_BATCH_BYTES,
    })
    this.#records = []
    this.#bytes = 0
    for (const { batch, count } of batches) yield { batch, count }
  }
}

/**
 * Returns memory for one merged batch of a segment with `bytes` bytes. Thousands of small partitions may be open at
 * once, so it is no larger than needed.
 */
const allocateMergeBuffer = (bytes: number): Slab => {
  // In a merged batch, a record may need larger offset and timestamp deltas, but less than four times its old size.
  const enough = 4 * bytes
  return enough < MERGED_BATCH_BYTES
    ? { bytes: Buffer.allocUnsafeSlow(enough), release: () => {} }
    : mergeBuffers.take(MERGED_BATCH_BYTES)
}

/** Returns a merger that copies the records of uncompressed batches into one batch, until no more fit. */
const createPlainBatchMerger = (segmentBytes: number) => {
  let open: { readonly slab: Slab; readonly merger: BatchMerger } | null = null
  return {
    /** Returns false if the batch does not fit. */
    add: (batch: BatchView): boolean => {
      if (open === null) {
        const slab = allocateMergeBuffer(segmentBytes)
        open = { slab, merger: new BatchMerger(slab.bytes.subarray(0, MERGED_BATCH_BYTES)) }
      }
      return open.merger.add(batch)
    },
    *flush(): Generator<OutgoingBatch> {
      if (open === null) return
      const { slab, merger } = open
      open = null
      if (merger.count === 0) slab.release()
      else yield { batch: merger.finish(), count: merger.count, release: slab.release }
    },
  }
}

/**
 * Yields the pieces to send from this segment, in order. Each batch is skipped, merged with its neighbours, sent
 * unchanged, or re-encoded. Before a batch takes one of these ways, the other ways are flushed, so that the records
 * keep their order. Unchanged batches are views of `bytes`.
 */
export const prepareSegmentBatches = function* (
  bytes: Buffer,
  batchCount: number,
  { skip, toTime }: RecordFilter,
): Generator<OutgoingBatch> {
  const averageBatchBytes = bytes.length / Math.max(1, batchCount)
  const tiny = batchCount > 1 && averageBatchBytes < TINY_BATCH_BYTES
  const small = batchCount > 1 && averageBatchBytes < SMALL_BATCH_BYTES
  const merger = createPlainBatchMerger(bytes.length)
  const reencoder = new RecordReencoder()
  let toSkip = skip
  for (const batch of walkBatches(bytes)) {
    const hasLateRecords = hasRecordsAfter(batch, toTime)
    if (!hasLateRecords && toSkip >= batch.count) {
      toSkip -= batch.count
      continue
    }

    const isWholeBatchNeeded = toSkip === 0 && !hasLateRecords
    // Tiny batches that have a codec are re-encoded instead of copied, so that they get compressed together. Each one
    // alone may have been too short to shrink.
    const mergeable =
      isWholeBatchNeeded &&
      small &&
      batch.bytes.length < SMALL_BATCH_BYTES &&
      (batch.codec === 0 || !tiny) &&
      isMergeableBatch(batch)
    if (mergeable) {
      yield* reencoder.flush()
      // If the merged batch is full, send it and try again with an empty one.
      if (merger.add(batch)) continue
      yield* merger.flush()
      if (merger.add(batch)) continue
    }
    yield* merger.flush()
    // A mergeable batch that gets here has too many records to merge.
    if (mergeable || (isWholeBatchNeeded && !tiny && !hasOffsetGaps(batch) && !batch.logAppendTime)) {
      yield* reencoder.flush()
      yield { batch: batch.bytes, count: batch.count }
      continue
    }

    const kept = decodeRecordsUpTo(batch, toTime)
    yield* reencoder.add(kept.slice(toSkip), batch.codec)
    toSkip = Math.max(0, toSkip - kept.length)
  }

  yield* merger.flush()
  yield* reencoder.flush()
}

/** Counts the records of a segment up to `toTime`. */
export const countRecordsUpTo = (bytes: Buffer, toTime: Instant): number =>
  sumBy(walkBatches(bytes), (batch) =>
    hasRecordsAfter(batch, toTime) ? decodeRecordsUpTo(batch, toTime).length : batch.count,
  )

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
/** The least memory that kdr counts for a partition that is being loaded. This limits how many are loaded at once. */
const MIN_FEED_BYTES = 64 * KIB

/**
 * Returns the most memory that the feed of this partition takes, in bytes: while one segment is sent, the next one is
 * already read.
 */
export const estimateFeedMemory = (stored: Pick<StoredPartition, 'largestSegment' | 'bytes'>): number => {
  const largest = Math.max(stored.largestSegment, Math.min(stored.bytes, MAX_COPIED_SEGMENT_BYTES))
  return Math.max(MIN_FEED_BYTES, 2 * (largest > MAX_COPIED_SEGMENT_BYTES ? Math.max(largest, MIB) : largest))
}

interface OpenFeedSegment {
  readonly release: () => void
  /** The number of its pieces that are not yet acknowledged. */
  lent: number
  /** Whether all its pieces were taken. */
  ended: boolean
}

/**
 * Groups neighbouring small segments, so that they are read and sent as one. The many small backups of kdr protect
 * leave about a hundred segments for each partition, and each would otherwise need its own request to the broker. Each
 * group is called a run.
 */
const joinSmallSegments = (segments: readonly StoredSegment[]): readonly (readonly StoredSegment[])[] => {
  const runs: StoredSegment[][] = []
  // The room begins below zero, so that the first segment always starts a run.
  let room = -1
  for (const stored of segments) {
    if (stored.segment.bytes > room) {
      runs.push([])
      room = MAX_COPIED_SEGMENT_BYTES
    }
    runs.at(-1)?.push(stored)
    room -= stored.segment.bytes
  }
  return runs
}

const countBatches = (run: readonly StoredSegment[]): number => sumBy(run, ({ segment }) => segment.batches)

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

class SegmentFeed implements BatchFeed {
  readonly #runs: readonly (readonly StoredSegment[])[]
  readonly #toTime: Instant | null
  #skip: number
  /** The index of the next run to load. */
  #next = 0
  /** The read of that run, if it has already begun. */
  #ahead: Promise<BorrowedBuffer> | null = null
  #pieces: Iterator<OutgoingBatch> | null = null
  #current: OutgoingBatch | null = null
  /** The loaded runs whose memory is not yet freed, oldest first. */
  readonly #open: OpenFeedSegment[] = []
  /** The functions that free each piece that was taken and is not acknowledged, in order. */
  readonly #lent: (() => void)[] = []

  constructor({ segments }: Pick<StoredPartition, 'segments'>, firstRecord: number, toTime: Instant | null) {
    this.#toTime = toTime
    const { at, within } = locateRecordInSegments(segments, firstRecord, toTime) ?? { at: segments.length, within: 0 }
    this.#runs = joinSmallSegments(segments.slice(at))
    this.#skip = within
  }

  peek(): OutgoingBatch | null {
    return this.#current
  }

  take(): OutgoingBatch {
    const piece = this.#current
    const open = this.#open.at(-1)
    if (piece === null || open === undefined) throw new Error('there is no piece to take')
    this.#lent.push(piece.release ?? this.#lendSegment(open))
    this.#advance()
    return piece
  }

  /** Keeps a segment in memory for a piece that is a view of it. Returns the function that frees the piece. */
  #lendSegment(open: OpenFeedSegment): () => void {
    open.lent += 1
    return () => {
      open.lent -= 1
      this.#free()
    }
  }

  async load(signal: AbortSignal): Promise<boolean> {
    while (this.#current === null) {
      const run = this.#runs[this.#next]
      if (run === undefined) return false
      const { bytes, release } = await (this.#ahead ?? this.#read(this.#next, signal))
      this.#next += 1
      this.#ahead = this.#next < this.#runs.length ? this.#read(this.#next, signal) : null
      this.#open.push({ release, lent: 0, ended: false })
      this.#pieces = this.#prepare(bytes, countBatches(run))
      this.#advance()
    }
    return true
  }

  #read(index: number, signal: AbortSignal): Promise<BorrowedBuffer> {
    return suppressUnhandledRejection(readSegmentRun(this.#runs[index] ?? [], signal))
  }

  /**
   * Yields the pieces of one run of segments. With --to-time, kdr must read a segment to know how many of the skipped
   * records it has.
   */
  *#prepare(bytes: Buffer, batches: number): Generator<OutgoingBatch> {
    const skipping = this.#skip
    this.#skip = 0
    if (this.#toTime !== null && skipping > 0) {
      const kept = countRecordsUpTo(bytes, this.#toTime)
      this.#skip = Math.max(0, skipping - kept)
      if (kept <= skipping) return
    }
    yield* prepareSegmentBatches(bytes, batches, { skip: skipping, toTime: this.#toTime })
  }

  /** Moves on to the next piece of the loaded run, and marks the run as ended if it has none. */
  #advance(): void {
    const next = this.#pieces?.next()
    this.#current = next === undefined || next.done === true ? null : next.value
    const open = this.#open.at(-1)
    if (this.#current === null && open !== undefined) {
      open.ended = true
      this.#pieces = null
      this.#free()
    }
  }

  acknowledge(pieces: number): void {
    for (const release of this.#lent.splice(0, pieces)) release()
  }

  /** Frees the oldest segments, as far as all their pieces are acknowledged. */
  #free(): void {
    for (let first = this.#open[0]; first?.ended === true && first.lent === 0; first = this.#open[0]) {
      this.#open.shift()
      first.release()
    }
  }

  close(): void {
    // Unacknowledged pieces may still be on their way to a broker, so their memory must not be reused. Leave it to the
    // garbage collector.
    this.#lent.length = 0
    this.#open.length = 0
    this.#ahead = null
    this.#current = null
    this.#pieces = null
  }
}

/** Opens a feed of the partition's records, from record number `from` on. */
export const openPartitionFeed = (
  stored: Pick<StoredPartition, 'segments'>,
  from: number,
  toTime: Instant | null,
): BatchFeed => new SegmentFeed(stored, from, toTime)

/**
 * The number of records in one filler batch. Filler records are empty records that a restore writes and deletes again,
 * so that the real records get their original offsets. Compressed, such a batch is much smaller than 1 MiB.
 */
const FILLER_BATCH_RECORDS = 100_000

let cachedFillerBatch: Buffer | null = null

/** Returns the most memory that a filler feed of this length takes, in bytes: 60 KB for each whole batch under way. */
export const estimateFillerMemory = (count: bigint): number =>
  count < BigInt(FILLER_BATCH_RECORDS) ? MIN_FEED_BYTES : MIB / 2

/** Returns what a filler feed of this length takes on a broker's disk. Less than one batch counts as nothing. */
export const estimateFillerBytes = (count: number): number => {
  if (count < FILLER_BATCH_RECORDS) return 0
  cachedFillerBatch ??= buildFillerBatch(FILLER_BATCH_RECORDS)
  return Math.round((count / FILLER_BATCH_RECORDS) * cachedFillerBatch.length)
}

/** Opens a feed of `count` filler records. These empty records use up offsets, so that the real ones keep theirs. */
export const openFillerFeed = (count: bigint): BatchFeed => {
  let left = count
  let current: OutgoingBatch | null = null

  const next = (): OutgoingBatch | null => {
    if (left <= 0n) return null
    if (left < BigInt(FILLER_BATCH_RECORDS)) return { batch: buildFillerBatch(Number(left)), count: Number(left) }
    cachedFillerBatch ??= buildFillerBatch(FILLER_BATCH_RECORDS)
    // The sender writes its sequence number into each batch, so each piece needs its own copy.
    return { batch: Buffer.from(cachedFillerBatch), count: FILLER_BATCH_RECORDS }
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

const hasTinyBatches = (run: readonly StoredSegment[]): boolean => {
  const batches = countBatches(run)
  return batches > 1 && sumBy(run, ({ segment }) => segment.bytes) < batches * TINY_BATCH_BYTES
}

/** Returns whether kdr must re-encode batches of a partition. `dense` is false if some offsets have no record. */
export const needsReencoding = ({ segments, dense }: StoredPartition): boolean =>
  !dense || joinSmallSegments(segments).some(hasTinyBatches)

/**
 * Returns a note for the operator if kdr has to re-encode batches, and this Node can read zstd but not write it.
 * Otherwise returns null. The manifest does not say which codec the batches use, so the note counts all partitions that
 * need re-encoding.
 */
export const describeZstdFallback = (
  stored: readonly StoredPartition[],
  canWriteZstd: boolean = canCompressWith(CODEC_ZSTD),
): string | null => {
  const partitions = canWriteZstd ? 0 : stored.filter(needsReencoding).length
  if (partitions === 0) return null
  return (
    `in ${plural(partitions, 'partition')}, records that were compressed with zstd may be restored with gzip, ` +
    'because only Node 22.15 or later can write zstd'
  )
}
