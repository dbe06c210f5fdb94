// Collects the batches of one partition in segments of a few MiB, sums them up from their headers, and writes them to
// the archive. The batches stay in the memory of their fetch. kdr writes one segment while it fills the next. Segments
// grow with the length of the backup.
import { type BatchView, getBatchTimeRange, hasOffsetGaps } from '../../model/batches/batch.ts'
import type { CompressionPolicy } from '../format/compression.ts'
import { buildSegmentPath } from '../format/layout.ts'
import type { ArchiveCompression, ArchiveSegment, ManifestEntry, PartitionBackup } from '../format/manifest.ts'
import { createSegmentRows, type PackedRows } from '../format/packed-rows.ts'

interface TimestampRange {
  min: number
  max: number
}

/** -1 means no timestamp. */
const extendTimeRange = (times: TimestampRange, batch: BatchView): void => {
  const { min, max } = getBatchTimeRange(batch)
  if (min >= 0 && (times.min < 0 || min < times.min)) times.min = min
  if (max > times.max) times.max = max
}

class SegmentTally {
  #base = -1n
  #last = -1n
  #records = 0
  #batches = 0
  readonly #times: TimestampRange = { min: -1, max: -1 }

  add(batch: BatchView): void {
    if (this.#batches === 0) this.#base = batch.baseOffset
    this.#last = batch.lastOffset
    this.#records += batch.count
    this.#batches += 1
    extendTimeRange(this.#times, batch)
  }

  get base(): bigint {
    return this.#base
  }

  summary(): Omit<ArchiveSegment, 'path' | 'bytes'> {
    return {
      baseOffset: String(this.#base),
      lastOffset: String(this.#last),
      records: this.#records,
      batches: this.#batches,
      minTimestamp: this.#times.min,
      maxTimestamp: this.#times.max,
    }
  }
}

type PartitionBackupTotals = Pick<PartitionBackup, 'records' | 'bytes' | 'minTimestamp' | 'maxTimestamp' | 'largestBatch' | 'holes'>

export class PartitionTally {
  #records = 0
  #bytes = 0
  #largest = 0
  #holes = 0
  #last: bigint | null = null
  readonly #times: TimestampRange = { min: -1, max: -1 }

  add(batch: BatchView): void {
    this.#records += batch.count
    this.#bytes += batch.bytes.length
    this.#largest = Math.max(this.#largest, batch.bytes.length)
    if (this.#last !== null) this.#holes += Number(batch.baseOffset - this.#last - 1n)
    if (hasOffsetGaps(batch)) this.#holes += Number(batch.lastOffset - batch.baseOffset) + 1 - batch.count
    this.#last = batch.lastOffset
    extendTimeRange(this.#times, batch)
  }

  totals(): PartitionBackupTotals {
    const { min, max } = this.#times
    return { records: this.#records, bytes: this.#bytes, minTimestamp: min, maxTimestamp: max, largestBatch: this.#largest, holes: this.#holes }
  }
}

const MIB = 1024 * 1024
/** A full fetch fills one segment. */
const MIN_SEGMENT_BYTES = 3.5 * MIB
/** With one more fetch, a segment still fits in the 16 MiB that a reader reserves. */
const MAX_SEGMENT_BYTES = 11 * MIB
const SEGMENTS_PER_DOUBLING = 25_000

/**
 * The size of segments in a backup. Each segment takes two rows of the manifest, so a backup with many segments makes larger
 * ones.
 */
export class SegmentSizePolicy {
  #begun = 0

  get bytes(): number {
    return Math.min(MAX_SEGMENT_BYTES, MIN_SEGMENT_BYTES * 2 ** Math.floor(this.#begun / SEGMENTS_PER_DOUBLING))
  }

  begin(): void {
    this.#begun += 1
  }
}

/** The memory of fetched batches. */
export interface FetchMemoryHold {
  readonly bytes: number
  /** Call this when the batches are written. */
  release(): void
}

export interface SegmentSink {
  readonly compression: CompressionPolicy
  readonly size: SegmentSizePolicy
  write(path: string, pieces: readonly Buffer[], how: { readonly compression: ArchiveCompression }): Promise<ManifestEntry>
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

interface PendingSegment {
  readonly tally: SegmentTally
  readonly pieces: Buffer[]
  readonly held: FetchMemoryHold[]
  /** Bytes by codec. */
  readonly codecs: number[]
  bytes: number
}

const createPendingSegment = (): PendingSegment => ({ tally: new SegmentTally(), pieces: [], held: [], codecs: [], bytes: 0 })

export class SegmentWriter {
  readonly written: PackedRows<ArchiveSegment>
  readonly #topic: string
  readonly #partition: number
  readonly #sink: SegmentSink
  #filling = createPendingSegment()
  #writing: Promise<void> | null = null

  /** `written` gets a row for each segment. */
  constructor(topic: string, partition: number, sink: SegmentSink, written: PackedRows<ArchiveSegment> = createSegmentRows()) {
    this.written = written
    this.#topic = topic
    this.#partition = partition
    this.#sink = sink
  }

  /** Adds batches, and releases `held` when all of them are written. Resolves when the caller may add the next. */
  async add(batches: readonly BatchView[], held: FetchMemoryHold): Promise<void> {
    const pending = this.#filling
    pending.held.push(held)
    for (const batch of batches) {
      pending.tally.add(batch)
      pending.bytes += batch.bytes.length
      pending.codecs[batch.codec] = (pending.codecs[batch.codec] ?? 0) + batch.bytes.length
    }
    pending.pieces.push(...joinAdjacentBatches(batches))
    if (pending.bytes >= this.#sink.size.bytes) await this.#write()
  }

  /** Writes everything that was added and releases its memory. */
  async flush(): Promise<void> {
    if (this.#filling.bytes > 0) await this.#write()
    await this.#writing
  }

  /** After a failure, releases the memory of unwritten batches. */
  async drop(): Promise<void> {
    await this.#writing?.catch(() => undefined)
    for (const held of this.#filling.held) held.release()
    this.#filling = createPendingSegment()
  }

  async #write(): Promise<void> {
    await this.#writing
    const pending = this.#filling
    this.#filling = createPendingSegment()
    this.#sink.size.begin()
    this.#writing = this.#put(pending)
    // The next segment or `flush` awaits this promise.
    this.#writing.catch(() => undefined)
  }

  async #put({ tally, pieces, held, codecs, bytes }: PendingSegment): Promise<void> {
    const { compression } = this.#sink
    const chosen = compression.choose(codecs)
    let written: number | null = null
    try {
      const entry = await this.#sink.write(buildSegmentPath(this.#topic, this.#partition, tally.base), pieces, { compression: chosen })
      written = entry.length
      this.written.push({ path: entry.path, ...tally.summary(), bytes })
    } finally {
      compression.settle(chosen, bytes, written)
      for (const one of held) one.release()
    }
  }
}
