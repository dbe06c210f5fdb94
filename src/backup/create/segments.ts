// Collects the batches of one partition in segments of a few MiB and writes them to the archive. The batches stay in the memory
// of their fetch. kdr writes one segment while it fills the next. Segments grow with the length of the backup.
import type { BatchView } from '../../model/batches/batch.ts'
import { segmentPath } from '../format/layout.ts'
import type { Compression, ManifestEntry, Segment } from '../format/manifest.ts'
import { segmentRows } from '../format/rows/manifest-rows.ts'
import type { PackedRows } from '../format/rows/packed-rows.ts'
import type { SpareCompression } from './spare-compression.ts'
import { SegmentTally } from './tally.ts'

const MIB = 1024 * 1024
/** A full fetch fills one segment. */
const LEAST = 3.5 * MIB
/** With one more fetch, a segment still fits in the 16 MiB that a reader reserves. */
const MOST = 11 * MIB
/** After this many segments, the size doubles. */
const STEP = 25_000

/**
 * The size of segments in a backup. Each segment takes two rows of the manifest, so a backup with many segments makes larger
 * ones.
 */
export class SegmentSize {
  #begun = 0

  get bytes(): number {
    return Math.min(MOST, LEAST * 2 ** Math.floor(this.#begun / STEP))
  }

  begin(): void {
    this.#begun += 1
  }
}

/** The memory of fetched batches. */
export interface Held {
  readonly bytes: number
  /** Call this when the batches are written. */
  release(): void
}

export interface SegmentSink {
  readonly compression: SpareCompression
  readonly size: SegmentSize
  write(path: string, pieces: readonly Buffer[], how: { readonly compression: Compression }): Promise<ManifestEntry>
}

/** Joins batches that are next to each other in memory, so that 1,000 small batches do not need 1,000 writes. */
const joined = (batches: readonly BatchView[]): Buffer[] => {
  const runs: { readonly memory: ArrayBufferLike; readonly from: number; to: number }[] = []
  for (const { bytes } of batches) {
    const { buffer: memory, byteOffset: from } = bytes
    const last = runs.at(-1)
    if (last?.memory === memory && last.to === from) last.to += bytes.length
    else runs.push({ memory, from, to: from + bytes.length })
  }
  return runs.map(({ memory, from, to }) => Buffer.from(memory, from, to - from))
}

interface Filling {
  readonly tally: SegmentTally
  readonly pieces: Buffer[]
  readonly held: Held[]
  /** Bytes by codec. */
  readonly codecs: number[]
  bytes: number
}

const fresh = (): Filling => ({ tally: new SegmentTally(), pieces: [], held: [], codecs: [], bytes: 0 })

export class Segments {
  readonly written: PackedRows<Segment>
  readonly #topic: string
  readonly #partition: number
  readonly #sink: SegmentSink
  #filling = fresh()
  #writing: Promise<void> | null = null

  /** `written` gets a row for each segment. */
  constructor(topic: string, partition: number, sink: SegmentSink, written: PackedRows<Segment> = segmentRows()) {
    this.written = written
    this.#topic = topic
    this.#partition = partition
    this.#sink = sink
  }

  /** Adds batches, and releases `held` when all of them are written. Resolves when the caller may add the next. */
  async add(batches: readonly BatchView[], held: Held): Promise<void> {
    const filling = this.#filling
    filling.held.push(held)
    for (const batch of batches) {
      filling.tally.add(batch)
      filling.bytes += batch.bytes.length
      filling.codecs[batch.codec] = (filling.codecs[batch.codec] ?? 0) + batch.bytes.length
    }
    filling.pieces.push(...joined(batches))
    if (filling.bytes >= this.#sink.size.bytes) await this.#write()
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
    this.#filling = fresh()
  }

  async #write(): Promise<void> {
    await this.#writing
    const filling = this.#filling
    this.#filling = fresh()
    this.#sink.size.begin()
    this.#writing = this.#put(filling)
    // The next segment or `flush` awaits this promise.
    this.#writing.catch(() => undefined)
  }

  async #put({ tally, pieces, held, codecs, bytes }: Filling): Promise<void> {
    const { compression } = this.#sink
    const chosen = compression.choose(codecs)
    let written: number | null = null
    try {
      const entry = await this.#sink.write(segmentPath(this.#topic, this.#partition, tally.base), pieces, { compression: chosen })
      written = entry.length
      this.written.push({ path: entry.path, ...tally.summary(), bytes })
    } finally {
      compression.settle(chosen, bytes, written)
      for (const one of held) one.release()
    }
  }
}
