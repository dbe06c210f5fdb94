// Keeps track of what a backup has of one partition so far: its segments, totals and gaps, and the next offset to read.
// read-partition.ts fetches the batches and passes them in.
//
// The position follows the offset range in the batch headers, not the records, because compacted and aborted batches
// may have no records.
import { sumBy } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import type { BatchView } from '../../model/batches/batch.ts'
import { formatInstant, type Instant } from '../../units.ts'
import { filterBatch } from '../format/fetched-batches.ts'
import type { ArchiveSegment, OffsetGap, PartitionBackup } from '../format/manifest.ts'
import { maxOffset, minOffset } from '../format/offsets.ts'
import type { PackedRows } from '../format/packed-rows.ts'
import { GAP_REASONS, POSTPONED_REASON } from '../format/stored-reasons.ts'
import type { GroupPositionCounter } from './consumer-groups.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import type { FetchMemoryLimiter } from './fetcher.ts'
import type { BackupProgressTracker } from './progress.ts'
import { type FetchMemoryHold, PartitionTally, type SegmentSink, SegmentWriter } from './segments.ts'

export interface PartitionStateContext {
  readonly memory: FetchMemoryLimiter
  readonly progress: BackupProgressTracker
  readonly sink: SegmentSink
}

export class PartitionBackupState {
  readonly #context: PartitionStateContext
  readonly #plan: PartitionReadPlan
  readonly #counter: GroupPositionCounter
  readonly #gaps: OffsetGap[] = []
  readonly #tally = new PartitionTally()
  readonly #segments: SegmentWriter
  /** The next offset to read. */
  position: bigint
  /** The offset at which reading stops. It begins as the planned end, and `extendEnd` may move it. */
  end: bigint
  #leaderEpoch: number
  /** The log start offset. Retention may move it while kdr reads. */
  logStart: bigint

  /** `segments` gets a row for each segment that is written. */
  constructor(
    context: PartitionStateContext,
    plan: PartitionReadPlan,
    counter: GroupPositionCounter,
    segments?: PackedRows<ArchiveSegment>,
  ) {
    this.#context = context
    this.#plan = plan
    this.#counter = counter
    this.position = plan.start
    this.end = plan.end
    this.#leaderEpoch = plan.leaderEpoch
    this.logStart = plan.logStart
    this.#segments = new SegmentWriter(plan.topic, plan.partition, context.sink, segments)
  }

  /** Whether kdr has given up on the rest of the partition, so that its last gap reaches to the end. */
  get gaveUp(): boolean {
    return this.#gaps.at(-1)?.to === String(this.end)
  }

  /**
   * Moves the end further out. That is needed to read the records behind a transaction that the backup leaves out (the
   * tail), or the newer versions of records that compaction has removed.
   */
  extendEnd(end: bigint, leaderEpoch: number | null): void {
    this.#context.progress.addToTotal(end - this.end)
    this.end = end
    this.#leaderEpoch = leaderEpoch ?? this.#leaderEpoch
  }

  addGap(from: bigint, to: bigint, why: string): void {
    this.#gaps.push({ from: String(from), to: String(to), why })
  }

  /** Ends the read at the position, so that the next backup continues there. It needs the tombstones from `since` on. */
  postponeRest(why: string, since: Instant): void {
    this.#context.progress.add(this.end - this.position, 0, 0)
    this.end = this.position
    this.addGap(this.end, this.end, `${GAP_REASONS.unread}: ${why}${POSTPONED_REASON}${formatInstant(since)}`)
  }

  skipTo(offset: bigint): void {
    this.#context.progress.add(offset - this.position, 0, 0)
    this.position = offset
  }

  /**
   * Stores the records of these batches that lie between the position and the end, and moves the position to `next`.
   * Returns true if it has taken over `memory`; otherwise the caller must release it.
   */
  async keep(batches: readonly BatchView[], next: bigint, memory: FetchMemoryHold): Promise<boolean> {
    const isInRange = batches.every(
      ({ baseOffset, lastOffset }) => baseOffset >= this.position && lastOffset < this.end,
    )
    const kept = isInRange ? batches : batches.flatMap((batch) => this.#trimToRange(batch))
    this.#countBatches(kept, next)
    if (kept.length === 0) return false
    await this.#addToSegment(kept, memory)
    return true
  }

  /** Cuts a batch that begins before the position or ends after the end. */
  #trimToRange(batch: BatchView): readonly BatchView[] {
    const from = maxOffset(batch.baseOffset, this.position)
    const to = minOffset(batch.lastOffset + 1n, this.end)
    if (from >= to) return []
    if (from === batch.baseOffset && to === batch.lastOffset + 1n) return [batch]
    try {
      return filterBatch(batch, ({ offset }) => offset >= from && offset < to)
    } catch (error) {
      if (!(error instanceof KdrError)) throw error
      this.addGap(from, to, `${GAP_REASONS.undecodable}: ${errorMessage(error)}`)
      return []
    }
  }

  #countBatches(kept: readonly BatchView[], next: bigint): void {
    let bytes = 0
    let records = 0
    for (const batch of kept) {
      this.#tally.add(batch)
      this.#counter.countBatch(batch)
      bytes += batch.bytes.length
      records += batch.count
    }
    const reached = minOffset(next, this.end)
    this.#context.progress.add(reached - this.position, bytes, records)
    this.position = reached
  }

  /**
   * Adds the batches to a segment. If kdr keeps less than half of the fetched bytes, it copies them and releases the
   * rest.
   */
  async #addToSegment(kept: readonly BatchView[], fetched: FetchMemoryHold): Promise<void> {
    const bytes = sumBy(kept, (batch) => batch.bytes.length)
    if (bytes * 2 > fetched.bytes) return this.#segments.add(kept, fetched)
    const copies = kept.map((batch) => ({ ...batch, bytes: Buffer.from(batch.bytes) }))
    fetched.release()
    const { memory } = this.#context
    memory.adjust(bytes)
    return this.#segments.add(copies, { bytes, release: () => memory.release(bytes) })
  }

  /** Writes all batches that are still in memory. */
  flush(): Promise<void> {
    return this.#segments.flush()
  }

  /** After a failure, releases the memory of the batches that were not written. */
  drop(): Promise<void> {
    return this.#segments.drop()
  }

  result(): PartitionBackup {
    const { topic, partition, topicId, start, highWatermark } = this.#plan
    const end = this.end
    return {
      topic,
      partition,
      topicId,
      leaderEpoch: this.#leaderEpoch,
      logStart: String(this.logStart),
      start: String(start),
      end: String(end),
      highWatermark: String(maxOffset(highWatermark, end)),
      ...this.#tally.totals,
      gaps: this.#gaps,
      segments: this.#segments.written.list(),
    }
  }
}
