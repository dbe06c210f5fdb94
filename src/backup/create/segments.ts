// Collects the batches of one partition into segments, and writes them to the archive. The batches are not copied out
// of the memory of their fetch, and kdr writes one segment while it fills the next. The file also adds up the counts
// and timestamps for the manifest, from the batch headers. The more segments a backup has, the larger kdr makes them.
import { type BatchView, hasOffsetGaps } from '../../model/batches/batch.ts'
import { getRecordTimeRange } from '../../model/batches/records.ts'
import { suppressUnhandledRejection } from '../../ports/async.ts'
import { MIB } from '../../units.ts'
import { chooseCompression, type RequestedCompression } from '../format/compression.ts'
import { buildSegmentPath } from '../format/layout.ts'
import type { ArchiveSegment } from '../format/manifest.ts'
import { createSegmentRows, type PackedRows } from '../format/packed-rows.ts'
import type { ArchiveWriter } from '../write/write-archive.ts'

/** The earliest and the latest timestamp, or -1 if there is none. */
type TimestampRange = Record<'minTimestamp' | 'maxTimestamp', number>

const extendTimeRange = (times: TimestampRange, batch: BatchView): void => {
  const { min, max } = getRecordTimeRange(batch)
  if (min >= 0 && (times.minTimestamp < 0 || min < times.minTimestamp)) times.minTimestamp = min
  if (max > times.maxTimestamp) times.maxTimestamp = max
}

/** Sums up the batches of one partition for the manifest. `holes` counts the offsets without a record. */
export class PartitionTally {
  readonly totals = { records: 0, bytes: 0, minTimestamp: -1, maxTimestamp: -1, largestBatch: 0, holes: 0 }
  #last: bigint | null = null

  add(batch: BatchView): void {
    const { totals } = this
    totals.records += batch.count
    totals.bytes += batch.bytes.length
    totals.largestBatch = Math.max(totals.largestBatch, batch.bytes.length)
    if (this.#last !== null) totals.holes += Number(batch.baseOffset - this.#last - 1n)
    if (hasOffsetGaps(batch)) totals.holes += Number(batch.lastOffset - batch.baseOffset) + 1 - batch.count
    this.#last = batch.lastOffset
    extendTimeRange(totals, batch)
  }
}

/**
 * The size of a segment at the start of a backup. It is just below the size of a fetch, so one full fetch fills a
 * segment.
 */
const FIRST_SEGMENT_BYTES = 3.5 * MIB
/**
 * The largest segment size that kdr aims for. A segment may exceed it by one fetch, and then still fits in the 16 MiB
 * that a reader reserves.
 */
const MAX_TARGET_SEGMENT_BYTES = 11 * MIB
const SEGMENTS_PER_DOUBLING = 25_000

/**
 * The size of segments in a backup. Each segment takes two rows of the manifest, so a backup with many segments makes
 * larger ones.
 */
export class SegmentSizePolicy {
  #begun = 0

  get bytes(): number {
    return Math.min(
      MAX_TARGET_SEGMENT_BYTES,
      FIRST_SEGMENT_BYTES * 2 ** Math.floor(this.#begun / SEGMENTS_PER_DOUBLING),
    )
  }

  begin(): void {
    this.#begun += 1
  }
}

/** A reservation of memory for fetched batches, which counts against the backup's memory limit until it is released. */
export interface FetchMemoryHold {
  readonly bytes: number
  /** Releases the reservation. Call it once the batches are written. */
  release(): void
}

export interface SegmentSink {
  readonly compression: RequestedCompression
  readonly size: SegmentSizePolicy
  readonly write: ArchiveWriter['addSegment']
}

/** Joins batches that are next to each other in memory, so that 1,000 small batches do not need 1,000 writes. */
const joinAdjacentBatches = (batches: readonly BatchView[]): Buffer[] => {
  const runs: { readonly memory: ArrayBufferLike; readonly from: number; to: number }[] = []
  for (const { bytes } of batches) {
    const { buffer: memory, byteOffset: from } = bytes
    const last = runs.at(-1)
    if (last?.memory === memory && last.to === from) last.to += bytes.length
    else runs.push({ memory, from, to: from + bytes.length })
  }
  return runs.map(({ memory, from, to }) => Buffer.from(memory, from, to - from))
}

const createPendingSegment = () => ({
  base: -1n,
  last: -1n,
  totals: { records: 0, batches: 0, minTimestamp: -1, maxTimestamp: -1, bytes: 0 },
  pieces: [] as Buffer[],
  reserved: [] as FetchMemoryHold[],
  bytesByCodec: [] as number[],
})

type PendingSegment = ReturnType<typeof createPendingSegment>

/** Collects the batches of one partition, and writes a segment whenever they reach its size. */
export class SegmentWriter {
  readonly written: PackedRows<ArchiveSegment>
  readonly #topic: string
  readonly #partition: number
  readonly #sink: SegmentSink
  #filling = createPendingSegment()
  #writing: Promise<void> | null = null

  /** `written` gets a row for each segment. */
  constructor(
    topic: string,
    partition: number,
    sink: SegmentSink,
    written: PackedRows<ArchiveSegment> = createSegmentRows(),
  ) {
    this.written = written
    this.#topic = topic
    this.#partition = partition
    this.#sink = sink
  }

  /** Adds batches, and releases `reserved` when all of them are written. Resolves when the caller may add the next. */
  async add(batches: readonly BatchView[], reserved: FetchMemoryHold): Promise<void> {
    const pending = this.#filling
    const { totals, bytesByCodec } = pending
    pending.reserved.push(reserved)
    for (const batch of batches) {
      if (totals.batches === 0) pending.base = batch.baseOffset
      pending.last = batch.lastOffset
      totals.records += batch.count
      totals.batches += 1
      totals.bytes += batch.bytes.length
      extendTimeRange(totals, batch)
      bytesByCodec[batch.codec] = (bytesByCodec[batch.codec] ?? 0) + batch.bytes.length
    }

    pending.pieces.push(...joinAdjacentBatches(batches))
    if (totals.bytes >= this.#sink.size.bytes) await this.#write()
  }

  /** Writes everything that was added and releases its memory. */
  async flush(): Promise<void> {
    if (this.#filling.totals.bytes > 0) await this.#write()
    await this.#writing
  }

  /** After a failure, releases the memory of unwritten batches. */
  async drop(): Promise<void> {
    await this.#writing?.catch(() => undefined)
    for (const reserved of this.#filling.reserved) reserved.release()
    this.#filling = createPendingSegment()
  }

  async #write(): Promise<void> {
    await this.#writing
    const pending = this.#filling
    this.#filling = createPendingSegment()
    this.#sink.size.begin()
    this.#writing = suppressUnhandledRejection(this.#put(pending))
  }

  async #put({ base, last, totals, pieces, reserved, bytesByCodec }: PendingSegment): Promise<void> {
    const compression = chooseCompression(this.#sink.compression, bytesByCodec)
    try {
      const entry = await this.#sink.write(buildSegmentPath(this.#topic, this.#partition, base), pieces, {
        compression,
      })
      this.written.push({ path: entry.path, baseOffset: String(base), lastOffset: String(last), ...totals })
    } finally {
      for (const one of reserved) one.release()
    }
  }
}
