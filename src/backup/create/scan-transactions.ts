// Follows the end of one log while kdr looks for the consistent cut of a backup (see find-cut.ts). It records the high
// watermark of each round of requests, and the transactions and offset commits that were written meanwhile. A part is
// what one transaction wrote to this log. No records are kept.
//
// kdr watches the logs in numbered rounds of requests: the start round reads the last stable offsets, and the plan
// round after it reads the high watermarks.
import { errorMessage, isAuthorizationError, KdrError, onKdrError } from '../../errors.ts'
import { BATCH_FIELD_OFFSET, type BatchView } from '../../model/batches/batch.ts'
import { isAbortMarker } from '../../model/batches/read-committed.ts'
import { OFFSETS_TOPIC } from '../../model/contents.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { KafkaBackupReader } from '../../ports/kafka-backup.ts'
import { formatBytes, MIB } from '../../units.ts'
import { validateFetchedBatches } from '../format/fetched-batches.ts'
import { maxOffset } from '../format/offsets.ts'
import { PLAN_ROUND, type RoundInterval, START_ROUND, type TransactionPart } from './choose-cut.ts'
import { type OffsetCommitRecord, parseOffsetCommits } from './offset-commits.ts'

/** The most bytes to scan in all partitions together. Only a transaction that is open for minutes leads to so many. */
export const MAX_SCAN_BYTES = 1024 * MIB
const SCAN_FETCH_BYTES = MIB

export interface TransactionScanContext {
  readonly backup: Pick<KafkaBackupReader, 'fetchRaw'>
  readonly budget: { bytes: number }
  readonly signal: AbortSignal
}

/** A part that the scan still changes while it reads on. */
type GrowingPart = { -readonly [Key in keyof TransactionPart]: TransactionPart[Key] } & {
  consumed: TransactionPart['consumed'][number][]
}

export class PartitionTransactionScan implements TopicPartition {
  readonly topic: string
  readonly partition: number
  readonly parts: GrowingPart[] = []
  /**
   * The offset commits in the order of the log. `part` is null for one outside a transaction, which counts only if it
   * was there by the plan round.
   */
  readonly commits: { readonly commit: OffsetCommitRecord; readonly part: TransactionPart | null }[] = []
  /** The offset after the last non-transactional record that the log had in the plan round. */
  plainEnd = 0n
  /** The leader epoch of the last batch. A new leader may have taken over since the plan round. */
  leaderEpoch = -1
  /** Why kdr could not read up to the last high watermark, or null if it could. */
  problem: string | null = null
  /** Whether `problem` is that kdr lacks the ACL to read this log. */
  isDenied = false
  #position: bigint
  /** The end of the log in each round that has seen it, in order. */
  readonly #samples: { readonly round: number; readonly end: bigint }[]
  /** The parts that have no marker yet, by producer id. */
  readonly #open = new Map<bigint, GrowingPart>()

  /**
   * `stable` is the log's last stable offset in the start round, and the log had not grown beyond it until
   * `quietRound`. The scan begins at the offset `from`.
   */
  constructor({ topic, partition }: TopicPartition, stable: bigint, quietRound: number, from = stable) {
    this.topic = topic
    this.partition = partition
    this.#position = from
    this.#samples = [START_ROUND, quietRound].map((round) => ({ round, end: stable }))
  }

  get #last() {
    return this.#samples.at(-1) as { readonly round: number; readonly end: bigint }
  }

  get highWatermark(): bigint {
    return this.#last.end
  }

  /** The number of offsets that kdr has not read yet. */
  get unread(): bigint {
    return this.#last.end - this.#position
  }

  /**
   * Records the high watermark of a round. A lower one is ignored: a new leader may lag, although no record is lost.
   */
  addSample(round: number, highWatermark: bigint): void {
    if (highWatermark >= this.#last.end) this.#samples.push({ round, end: highWatermark })
  }

  /** Skips the unread offsets up to the high watermark. Call it if they are known to contain no transaction. */
  skipUnread(): void {
    this.#position = this.#last.end
    this.problem = null
  }

  /** Reads up to the last high watermark. Throws only the signal's reason. */
  async read(context: TransactionScanContext): Promise<void> {
    this.problem = null
    try {
      while (this.unread > 0n) await this.#fetch(context)
    } catch (error) {
      this.problem = onKdrError(context.signal, errorMessage)(error)
      this.isDenied ||= isAuthorizationError(error)
      return
    }
    // A part that is still open ends at some time after the last round.
    for (const part of this.#open.values()) part.ended = { after: this.#last.round, by: Number.POSITIVE_INFINITY }
  }

  async #fetch({ backup, budget, signal }: TransactionScanContext): Promise<void> {
    const fail = (why: string): KdrError => new KdrError(why, { code: 'not-scanned' })
    if (budget.bytes <= 0) throw fail(`more than ${formatBytes(MAX_SCAN_BYTES)} are behind open transactions`)

    const from = this.#position
    const options = { maxBytes: SCAN_FETCH_BYTES, rack: null, uncommitted: true }
    const fetch = await backup.fetchRaw(this, from, options, signal)

    try {
      this.isDenied = fetch.error === 'TOPIC_AUTHORIZATION_FAILED'
      if (fetch.error !== null) throw fail(`the leader answered ${fetch.error}`)
      budget.bytes -= fetch.batches.length
      const { valid, damage } = validateFetchedBatches(fetch.batches, from, fetch.highWatermark)
      if (valid.length === 0) throw fail(damage?.why ?? 'the leader returned no records')
      for (const batch of valid) if (batch.baseOffset < this.#last.end) this.#add(batch)
      // Compaction may have left nothing before the high watermark.
      if (this.#position === from) this.skipUnread()
    } finally {
      fetch.release()
    }
  }

  /** Returns the rounds between which this offset was written. */
  #locate(offset: bigint): RoundInterval {
    return {
      after: this.#samples.findLast(({ end }) => end <= offset)?.round ?? START_ROUND,
      by: this.#samples.find(({ end }) => end > offset)?.round ?? Number.POSITIVE_INFINITY,
    }
  }

  /** Notes the next batch of the log. A batch outside a transaction counts only if it was there by the plan round. */
  #add(batch: BatchView): void {
    const written = this.#locate(batch.baseOffset)
    if (batch.control) this.#endPart(batch, written)
    else if (batch.transactional || written.by <= PLAN_ROUND) {
      const commits = this.topic === OFFSETS_TOPIC ? parseOffsetCommits(batch) : []
      const part = batch.transactional ? this.#extendPart(batch, written) : null
      if (part === null) this.plainEnd = maxOffset(this.plainEnd, batch.lastOffset + 1n)
      for (const commit of commits) {
        this.commits.push({ commit, part })
        if (commit.value !== null) part?.consumed.push(commit.value)
      }
    }

    this.#position = batch.lastOffset + 1n
    this.leaderEpoch = batch.leaderEpoch
  }

  /** Adds the batch to the open part of its producer, or begins a new part, and returns that part. */
  #extendPart(batch: BatchView, written: RoundInterval): GrowingPart {
    const { producerId, baseOffset: from } = batch
    const latest = { to: batch.lastOffset + 1n, lastWrite: written }
    const open = this.#open.get(producerId)
    if (open !== undefined) return Object.assign(open, latest)

    const part: GrowingPart = {
      topic: this.topic,
      partition: this.partition,
      producerId,
      producerEpoch: batch.bytes.readInt16BE(BATCH_FIELD_OFFSET.producerEpoch),
      from,
      firstWrite: written,
      ...latest,
      marker: null,
      ended: { after: written.after, by: Number.POSITIVE_INFINITY },
      consumed: [],
    }
    this.#open.set(producerId, part)
    this.parts.push(part)
    return part
  }

  /**
   * Ends the open part of the marker's producer. If the producer has no open part, the marker is ignored: it is a
   * repeated marker, or ends records from before the scan.
   */
  #endPart(marker: BatchView, written: RoundInterval): void {
    const part = this.#open.get(marker.producerId)
    if (part === undefined) return
    part.marker = { offset: marker.baseOffset, commit: !isAbortMarker(marker) }
    part.ended = written
    this.#open.delete(marker.producerId)
  }
}
