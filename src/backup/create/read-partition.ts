// Reads one partition from Kafka into the segments of an archive:
//
// 1. Fetch up to the planned end, and keep the committed batches.
// 2. If offsets were missing in a compacted topic, read on to the current end (see compaction.ts).
// 3. Read the tail: records of the backup that lie behind a transaction which it leaves out (see find-cut.ts).
//
// A range that kdr cannot read after some retries becomes a gap with a reason, and the read continues behind it.
import { errorMessage, KdrError, onKdrError } from '../../errors.ts'
import type { BatchView } from '../../model/batches/batch.ts'
import { selectCommittedBatches } from '../../model/batches/read-committed.ts'
import { isKnownTrue } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { type KafkaBackupReader, UNREADABLE_OFFSET_CODE } from '../../ports/kafka-backup.ts'
import type { Instant, Millis } from '../../units.ts'
import { SLOW_FETCH_WAIT_MS } from '../continuation/stored-batches.ts'
import { validateFetchedBatches } from '../format/fetched-batches.ts'
import type { PartitionBackup } from '../format/manifest.ts'
import { minOffset } from '../format/offsets.ts'
import { createSegmentRows } from '../format/packed-rows.ts'
import { GAP_REASONS } from '../format/stored-reasons.ts'
import {
  CompactionWatcher,
  createLogQueries,
  ELECTION_RETRY_DELAY_MS,
  ELECTION_WAIT_ATTEMPTS,
  type LogQueryPorts,
  type PartitionLogQueries,
} from './compaction.ts'
import type { GroupPositionCounter } from './consumer-groups.ts'
import type { PartitionReadPlan, PartitionTail } from './end-offsets.ts'
import { isUnansweredError } from './fetch-retries.ts'
import { CORRUPT_BATCH_CODE, createPrefetcher, type FetchContext, type FetchedBatches } from './fetcher.ts'
import type { RecordReadJob } from './log-changes.ts'
import { PartitionBackupState, type PartitionStateContext } from './partition-state.ts'
import { findNextReadableOffset, isInActiveSegment } from './probe-log.ts'

export interface PartitionReadContext
  extends FetchContext,
    LogQueryPorts,
    PartitionStateContext,
    Pick<RecordReadJob, 'onCutLost'> {
  readonly backup: FetchContext['backup'] & Pick<KafkaBackupReader, 'topics'>
}

/** After this many responses without a batch, kdr concludes that there is none, or that the log was truncated. */
const MAX_EMPTY_FETCHES = 5
const EMPTY_RETRY_DELAY_MS: Millis = 200
/**
 * The number of empty responses that kdr accepts for an offset that must have a batch. The broker may be fetching it
 * from tiered storage.
 */
const MAX_SLOW_FETCHES = 10
const SLOW_RETRY_DELAY_MS: Millis = 1000

const DAMAGED_LOG_ERRORS = new Set(['CORRUPT_MESSAGE', 'INVALID_RECORD'])
const TOPIC_DELETED_ERRORS = new Set(['UNKNOWN_TOPIC_OR_PARTITION', 'UNKNOWN_TOPIC_ID', 'INCONSISTENT_TOPIC_ID'])

/** Drops the batches of the transactions that the backup leaves out. */
const selectTailBatches = (batches: readonly BatchView[], { leftOut }: PartitionTail): readonly BatchView[] =>
  batches.filter(
    ({ transactional, producerId, baseOffset }) =>
      !transactional ||
      !leftOut.some((part) => part.producerId === producerId && part.from <= baseOffset && baseOffset < part.to),
  )

export class PartitionBackupReader {
  readonly #context: PartitionReadContext
  readonly #plan: PartitionReadPlan
  readonly #signal: AbortSignal
  readonly #startedAt: Instant
  readonly #state: PartitionBackupState
  readonly #fetches: ReturnType<typeof createPrefetcher>
  readonly #log: PartitionLogQueries
  readonly #compaction: CompactionWatcher
  /**
   * The offset at which kdr has received a damaged batch once. It fetches that batch again, because the damage may have
   * happened on the network.
   */
  #damageSeenAt: bigint | null = null
  /** Whether the log has transactions. If so, reading beyond the planned end could include half a transaction. */
  #transactional = false
  /** The tail while kdr reads it, and null before. */
  #tail: PartitionTail | null = null
  /** The number of responses in a row that have brought no progress. */
  #emptyFetches = 0
  /** A longer wait for the next fetch, which is set after an empty response. */
  #wait: { readonly wait?: Millis } = {}

  /** `segments` gets a row for each segment that is written. `first` has the batches at the plan's start. */
  constructor(
    context: PartitionReadContext,
    plan: PartitionReadPlan,
    counter: GroupPositionCounter,
    signal: AbortSignal,
    segments = createSegmentRows(),
    first: FetchedBatches | null = null,
  ) {
    this.#context = context
    this.#plan = plan
    this.#signal = signal
    this.#startedAt = context.clock.now()
    this.#state = new PartitionBackupState(context, plan, counter, segments)
    this.#fetches = createPrefetcher(context, signal, first)
    this.#log = createLogQueries(context, plan, signal)
    this.#compaction = new CompactionWatcher(this.#log)
  }

  /**
   * Reads the partition and returns its row for the manifest. Throws the signal's reason and errors of the archive.
   * Errors of Kafka become gaps.
   */
  async read(): Promise<PartitionBackup> {
    const { start, problem } = this.#plan
    const since = this.#plan.since ?? this.#startedAt
    if (problem !== null) this.#state.addGap(start, start, `${GAP_REASONS.unread}: ${problem}`)

    try {
      // Only a read from the log start can lack earlier records. An incremental read begins where its parent ended.
      if (this.#plan.since === null) this.#noteDeletedBefore(start)
      await this.#readToEnd()
      // Start a new segment before the tail, because the next backup reads the tail again and can replace only whole
      // segments.
      if (this.#plan.tail !== null) await this.#state.flush()
      while (await this.#extendsEnd()) await this.#readToEnd()
      await this.#readTail()
      const missedDeletes = await this.#compaction.describeMissedDeletes(since, this.#context.clock.now())
      if (missedDeletes !== null) this.#state.addGap(this.#state.end, this.#state.end, missedDeletes)
      await this.#state.flush()
    } catch (error) {
      await this.#state.drop()
      throw error
    } finally {
      await this.#fetches.drop()
    }

    this.#context.progress.partitionDone()
    return this.#state.result()
  }

  async #readToEnd(): Promise<void> {
    while (this.#state.position < this.#state.end) await this.#step()
  }

  async #readTail(): Promise<void> {
    const { tail, end } = this.#plan
    // If compaction has moved the end, kdr has already read beyond the cut, and the tail no longer applies.
    if (tail === null || this.#state.end !== end || tail.end <= end) return
    this.#tail = tail
    this.#state.extendEnd(tail.end, null)
    await this.#readToEnd()
  }

  /**
   * Reports the backup as inconsistent if Kafka has deleted records that a stateful application had not processed yet.
   */
  #noteDeletedBefore(logStart: bigint): void {
    const { neededBy, topic, end } = this.#plan
    if (neededBy === null || minOffset(logStart, this.#plan.tail?.end ?? end) <= neededBy.from) return
    const why = `records of ${formatPartition(this.#plan)} that it had not processed were deleted before kdr read them`
    this.#context.onCutLost({ what: `group ${neededBy.group}`, why, topics: [topic] })
  }

  /** Reports the topic as inconsistent, because compaction may have replaced records of the backup with later ones. */
  #noteCompactedCut(): void {
    const { topic } = this.#plan
    const why =
      `Kafka may have compacted ${formatPartition(this.#plan)} beyond the cut before kdr read it, ` +
      'so its state may not match that of other topics'
    this.#context.onCutLost({ what: `topic ${topic}`, why, topics: [topic] })
  }

  /** Moves the end if compaction requires it (see `CompactionWatcher`), and returns whether there is more to read. */
  async #extendsEnd(): Promise<boolean> {
    const { gaveUp, end } = this.#state
    const extension = gaveUp ? null : await this.#compaction.findNewEnd(end)
    if (extension === null) return false
    if ('why' in extension) {
      this.#state.addGap(
        end,
        end,
        `compaction may have deleted records meanwhile, and kdr could not read their newer ones: ${extension.why}`,
      )
      return false
    }

    // Reading beyond the cut could include half a transaction. It is not needed if the cut lies in the log's active
    // segment: the cleaner never looks at that segment, so no record after the cut has replaced one before it.
    if (this.#transactional && end === this.#plan.end) {
      if (await isInActiveSegment(this.#probe, end - 1n)) return false
      this.#noteCompactedCut()
    }
    this.#state.extendEnd(extension.end, extension.leaderEpoch)
    return true
  }

  /** Fetches once, and handles the answer. */
  async #step(): Promise<void> {
    const fetched = await this.#fetchNext().catch(onKdrError(this.#signal, (error) => error))
    if (fetched instanceof KdrError) return this.#handleFailure(fetched)
    let isMemoryHandedOn = false
    try {
      if (fetched.fetch.error !== null) await this.#handleError(fetched.fetch.error)
      else if (fetched.bytes === 0) await this.#handleEmptyFetch(fetched)
      else isMemoryHandedOn = await this.#keepBatches(fetched)
    } finally {
      if (!isMemoryHandedOn) fetched.release()
    }
  }

  async #handleFailure(error: KdrError): Promise<void> {
    const why = errorMessage(error)
    if (error.code === CORRUPT_BATCH_CODE) return this.#handleDamage(null, `${GAP_REASONS.undecodable}: ${why}`)
    if (error.code === UNREADABLE_OFFSET_CODE) return this.#skipUnreadable(why)
    // A gap would make the next backup read the whole topic again, although these records have only been late.
    const { since, tail, end } = this.#plan
    if (isUnansweredError(error) && tail === null && this.#state.end === end)
      return this.#state.postponeRest(why, since ?? this.#startedAt)
    this.#giveUp(why)
  }

  get #probe() {
    return { backup: this.#context.backup, at: this.#plan, signal: this.#signal }
  }

  /** The fetch options for the tail, which lies behind the last stable offset. Only the leader is sure to have it. */
  get #isolation() {
    return this.#tail === null ? {} : ({ uncommitted: true, rack: null } as const)
  }

  #fetchNext(): Promise<FetchedBatches> {
    // Asks the leader after damage: perhaps only a follower has the damaged batch.
    const from = {
      at: this.#plan,
      offset: this.#state.position,
      ...this.#wait,
      ...this.#isolation,
      ...(this.#damageSeenAt === this.#state.position ? { rack: null } : {}),
    }
    return this.#fetches.next(from, () => this.#state.flush())
  }

  /**
   * Stores the batches of a fetch. Returns true if the fetch's memory was handed on; otherwise the caller must release
   * it.
   */
  async #keepBatches(fetched: FetchedBatches): Promise<boolean> {
    const { fetch } = fetched
    const { valid, damage } = validateFetchedBatches(fetch.batches, this.#state.position, fetch.highWatermark)
    const { batches, next, hasGaps, unreadable } = selectCommittedBatches(valid, fetch.aborted, this.#state.position)
    const problem =
      unreadable === null ? damage : { next: unreadable.next, why: `${GAP_REASONS.undecodable}: ${unreadable.why}` }
    if (next <= this.#state.position) {
      await this.#handleDamage(
        problem?.next ?? null,
        problem?.why ?? `${GAP_REASONS.undecodable}: the broker sent no complete batch`,
      )
      return false
    }

    this.#emptyFetches = 0
    this.#wait = {}
    this.#damageSeenAt = null
    this.#transactional ||= valid.some(({ transactional }) => transactional)
    // `hasGaps` means that compaction has removed records. Those are not gaps of the backup.
    if (hasGaps) this.#compaction.noteMissingOffsets()
    if (hasGaps && this.#tail !== null) this.#noteCompactedCut()
    if (next < this.#state.end && problem === null)
      this.#fetches.begin({ at: this.#plan, offset: next, ...this.#isolation })
    return this.#state.keep(this.#tail === null ? batches : selectTailBatches(batches, this.#tail), next, fetched)
  }

  async #handleError(error: string): Promise<void> {
    if (error === 'OFFSET_OUT_OF_RANGE') return this.#handleOutOfRange()
    if (DAMAGED_LOG_ERRORS.has(error)) return this.#skipUnreadable(`the leader answered ${error}`)
    this.#giveUp(TOPIC_DELETED_ERRORS.has(error) ? `${GAP_REASONS.deleted} (${error})` : `the leader answered ${error}`)
  }

  /** Handles an offset that retention has deleted, or that a truncation has removed. */
  async #handleOutOfRange(): Promise<void> {
    const logStart = await this.#log.logStart()
    if (!logStart.known)
      return this.#retryOrGiveUp(`offset out of range, and kdr could not read the log start offset: ${logStart.why}`)
    const start = logStart.value
    if (start <= this.#state.position)
      return this.#retryOrGiveUp('offset out of range: the log was truncated while kdr read it')
    this.#state.logStart = start
    this.#noteDeletedBefore(start)
    this.#giveUp(GAP_REASONS.expired, minOffset(start, this.#state.end))
  }

  /** Whether the topic is seen to have another id than in the plan. Waiting cannot bring its old records back. */
  async #isRecreated(): Promise<boolean> {
    const { topic, topicId } = this.#plan
    const listing = await this.#context.backup.topics([topic], this.#signal).catch(onKdrError(this.#signal, () => null))
    const id = listing?.topics.find(({ name }) => name === topic)?.id ?? null
    return topicId !== null && id !== null && id !== topicId
  }

  async #handleEmptyFetch({ fetch }: FetchedBatches): Promise<void> {
    // The tail is read with open transactions, so its limit is the high watermark.
    const lastStable = this.#tail === null ? fetch.lastStable : fetch.highWatermark
    if (lastStable < this.#state.end) {
      if (await this.#isRecreated()) return this.#giveUp('the topic was recreated')
      // The high watermark of a new leader lags until its followers have asked it (replica.lag.time.max.ms).
      return this.#retryOrGiveUp(
        `the log is stable only to offset ${lastStable}: it was truncated while kdr read it`,
        ELECTION_WAIT_ATTEMPTS,
        ELECTION_RETRY_DELAY_MS,
      )
    }

    const compacted = await this.#log.compacted()
    if (isKnownTrue(compacted)) {
      // An empty response is normal here, because compaction may have left no record before an open transaction.
      // Compacted topics cannot use tiered storage, so waiting longer would not bring any. The reason is empty because
      // this call only waits: it is never the last try.
      if (this.#emptyFetches + 1 < MAX_EMPTY_FETCHES) return this.#retryOrGiveUp('')
      this.#compaction.noteMissingOffsets()
      return this.#skipTo(this.#state.end)
    }

    this.#wait = { wait: SLOW_FETCH_WAIT_MS }
    const policy = compacted.known ? '' : `; kdr could not read whether the topic is compacted: ${compacted.why}`
    const why = `the broker returned no records, although its log is stable to offset ${lastStable}${policy}`
    if (this.#emptyFetches + 1 >= MAX_SLOW_FETCHES) return this.#skipUnreadable(why)

    await this.#retryOrGiveUp(why, MAX_SLOW_FETCHES, SLOW_RETRY_DELAY_MS)
  }

  async #retryOrGiveUp(why: string, tries = MAX_EMPTY_FETCHES, pause = EMPTY_RETRY_DELAY_MS): Promise<void> {
    this.#emptyFetches += 1
    if (this.#emptyFetches >= tries) this.#giveUp(why)
    else await this.#context.clock.sleep(pause, this.#signal)
  }

  /**
   * Retries damaged data once. Damage that appears twice is on the broker's disk, and becomes a gap up to `next`, the
   * offset of the next batch. If that is not known, kdr searches for it.
   */
  async #handleDamage(next: bigint | null, why: string): Promise<void> {
    if (this.#damageSeenAt !== this.#state.position) {
      this.#damageSeenAt = this.#state.position
      return this.#context.clock.sleep(EMPTY_RETRY_DELAY_MS, this.#signal)
    }
    if (next === null || next <= this.#state.position) return this.#skipUnreadable(why)
    this.#giveUp(why, minOffset(next, this.#state.end))
  }

  /** Records a gap from the current position up to the next offset that the leader can read, and continues there. */
  async #skipUnreadable(why: string): Promise<void> {
    this.#giveUp(why, await findNextReadableOffset(this.#probe, this.#state.position, this.#state.end))
  }

  /** Records a gap from the current position up to `to`, and continues there. */
  #giveUp(why: string, to = this.#state.end): void {
    this.#state.addGap(this.#state.position, to, why)
    this.#skipTo(to)
  }

  #skipTo(offset: bigint): void {
    this.#state.skipTo(offset)
    this.#emptyFetches = 0
    this.#wait = {}
  }
}
