// Reads the records of all planned partitions into an archive, a few partitions in parallel. A range that kdr cannot
// read after some retries becomes a gap with a reason, and the other partitions continue. If kdr cannot write the
// archive, all stop.
import { errorMessage, KdrError, onKdrError } from '../../errors.ts'
import { selectCommittedBatches } from '../../model/batches/read-committed.ts'
import { isKnownTrue, valueOr } from '../../model/known.ts'
import { limitHeapGrowth } from '../../model/memory.ts'
import { formatPartition } from '../../model/partitions.ts'
import { createSharedSignal, forEachConcurrently } from '../../ports/async.ts'
import { MAX_FETCHED_BYTES } from '../../ports/kafka-backup.ts'
import { MIB, type Millis, seconds } from '../../units.ts'
import { createCompressionPolicy } from '../format/compression.ts'
import {
  type ArchiveSegment,
  GAP_REASON_DELETED,
  GAP_REASON_EXPIRED,
  GAP_REASON_UNDECODABLE,
  GAP_REASON_UNREAD,
  type PartitionBackup,
} from '../format/manifest.ts'
import { createSegmentRows, type PackedRows, PartitionBackupRows } from '../format/packed-rows.ts'
import { minOffset } from '../offsets.ts'
import type { ArchiveWriter } from '../write/write-archive.ts'
import { validateFetchedBatches } from './batches.ts'
import {
  CompactionWatcher,
  createLogQueries,
  ELECTION_RETRY_DELAY_MS,
  ELECTION_WAIT_ATTEMPTS,
  type LogQueryPorts,
  type PartitionLogQueries,
} from './compaction.ts'
import { GroupPositionCounter } from './consumer-groups.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import {
  CORRUPT_BATCH_CODE,
  createFetchSizeEstimator,
  createPrefetcher,
  createRateLimiter,
  type FetchContext,
  type FetchedBatches,
  FetchMemoryLimiter,
} from './fetcher.ts'
import { discardRecreatedTopics, markTruncatedPartitions, type RecordReadJob } from './log-changes.ts'
import type { BackupContext, CreateBackupOptions } from './options.ts'
import { PartitionBackupState, type PartitionStateContext } from './partition-state.ts'
import { createProgressTracker } from './progress.ts'
import { SegmentSizePolicy } from './segments.ts'

interface PartitionReadContext extends FetchContext, LogQueryPorts, PartitionStateContext {}

/** After this many responses without a batch, kdr concludes that there is none, or that the log was truncated. */
const MAX_EMPTY_FETCHES = 5
const EMPTY_RETRY_DELAY_MS: Millis = 200
/**
 * The same for an offset that must have a batch. The broker may have to read it from slow storage, and returns nothing
 * if that takes too long (KIP-405, KIP-1018).
 */
const MAX_SLOW_FETCHES = 10
const SLOW_RETRY_DELAY_MS: Millis = 1000
const SLOW_FETCH_WAIT_MS: Millis = 5000

const TOPIC_DELETED_ERRORS = new Set(['UNKNOWN_TOPIC_OR_PARTITION', 'UNKNOWN_TOPIC_ID', 'INCONSISTENT_TOPIC_ID'])

export class PartitionBackupReader {
  readonly #context: PartitionReadContext
  readonly #plan: PartitionReadPlan
  readonly #signal: AbortSignal
  readonly #state: PartitionBackupState
  readonly #fetches: ReturnType<typeof createPrefetcher>
  readonly #log: PartitionLogQueries
  readonly #compaction: CompactionWatcher
  /** The offset where kdr has seen damage once. The damage may have happened on the network. */
  #damageSeenAt: bigint | null = null
  #emptyFetches = 0
  #wait: { readonly wait?: Millis } = {}

  /** `segments` has the segments of the result. */
  constructor(
    context: PartitionReadContext,
    plan: PartitionReadPlan,
    counter: GroupPositionCounter,
    signal: AbortSignal,
    segments = createSegmentRows(),
  ) {
    this.#context = context
    this.#plan = plan
    this.#signal = signal
    this.#state = new PartitionBackupState(context, plan, counter, segments)
    this.#fetches = createPrefetcher(context, signal)
    this.#log = createLogQueries(context, plan, signal)
    this.#compaction = new CompactionWatcher(this.#log)
  }

  /** Throws the signal's reason and errors of the archive, never errors of Kafka. */
  async read(): Promise<PartitionBackup> {
    const { start, problem } = this.#plan
    const since = this.#plan.since ?? this.#context.clock.now()
    if (problem !== null) this.#state.addGap(start, start, `${GAP_REASON_UNREAD}: ${problem}`)
    try {
      while (this.#state.position < this.#state.end || (await this.#extendsEnd())) await this.#step()
      const missed = await this.#compaction.describeMissedDeletes(since, this.#context.clock.now())
      if (missed !== null) this.#state.addGap(this.#state.end, this.#state.end, missed)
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

  /** Whether there is more to read: see `CompactionWatcher`. */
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
    this.#state.extendEnd(extension.end, extension.leaderEpoch)
    return true
  }

  async #step(): Promise<void> {
    const fetched = await this.#fetchNext().catch(onKdrError(this.#signal, (error) => error))
    if (fetched instanceof KdrError)
      return fetched.code === CORRUPT_BATCH_CODE
        ? this.#handleDamage(null, `${GAP_REASON_UNDECODABLE}: ${errorMessage(fetched)}`)
        : this.#giveUp(errorMessage(fetched))
    let kept = false
    try {
      if (fetched.fetch.error !== null) await this.#handleError(fetched.fetch.error)
      else if (fetched.bytes === 0) await this.#handleEmptyFetch(fetched)
      else kept = await this.#keepBatches(fetched)
    } finally {
      if (!kept) fetched.release()
    }
  }

  #fetchNext(): Promise<FetchedBatches> {
    // Asks the leader after damage: perhaps only a follower has the damaged batch.
    const from = {
      at: this.#plan,
      offset: this.#state.position,
      ...this.#wait,
      ...(this.#damageSeenAt === this.#state.position ? { rack: null } : {}),
    }
    return this.#fetches.next(from, () => this.#state.flush())
  }

  /** Keeps the batches of a fetch. Returns whether a segment now uses the memory. */
  async #keepBatches(fetched: FetchedBatches): Promise<boolean> {
    const { fetch } = fetched
    const { valid, damage } = validateFetchedBatches(fetch.batches, this.#state.position, fetch.highWatermark)
    const { batches, next, hasGaps, unreadable } = selectCommittedBatches(valid, fetch.aborted, this.#state.position)
    const problem =
      unreadable === null ? damage : { next: unreadable.next, why: `${GAP_REASON_UNDECODABLE}: ${unreadable.why}` }
    if (next <= this.#state.position) {
      await this.#handleDamage(
        problem?.next ?? null,
        problem?.why ?? `${GAP_REASON_UNDECODABLE}: the broker sent no complete batch`,
      )
      return false
    }
    this.#emptyFetches = 0
    this.#wait = {}
    this.#damageSeenAt = null
    if (hasGaps) this.#compaction.noteMissingOffsets()
    if (next < this.#state.end && problem === null) this.#fetches.begin({ at: this.#plan, offset: next })
    return this.#state.keep(batches, next, fetched)
  }

  async #handleError(error: string): Promise<void> {
    if (error === 'OFFSET_OUT_OF_RANGE') return this.#handleOutOfRange()
    this.#giveUp(TOPIC_DELETED_ERRORS.has(error) ? `${GAP_REASON_DELETED} (${error})` : `the leader answered ${error}`)
  }

  /** Retention has deleted this offset, or the log was truncated. */
  async #handleOutOfRange(): Promise<void> {
    const start = valueOr(await this.#log.logStart(), null)
    if (start === null || start <= this.#state.position)
      return this.#retryOrGiveUp('offset out of range: the log was truncated while kdr read it')
    this.#state.logStart = start
    this.#giveUp(GAP_REASON_EXPIRED, minOffset(start, this.#state.end))
  }

  async #handleEmptyFetch({ fetch }: FetchedBatches): Promise<void> {
    const { lastStable } = fetch
    if (lastStable < this.#state.end) {
      // The high watermark of a new leader lags until its followers have asked it (replica.lag.time.max.ms).
      return this.#retryOrGiveUp(
        `the log is stable only to offset ${lastStable}: it was truncated while kdr read it`,
        ELECTION_WAIT_ATTEMPTS,
        ELECTION_RETRY_DELAY_MS,
      )
    }
    const compacted = await this.#log.compacted()
    if (isKnownTrue(compacted)) {
      // Compaction may leave no record before an open transaction. Compacted topics are always on the brokers' own
      // disks, so no slow storage is involved.
      if (this.#emptyFetches + 1 < MAX_EMPTY_FETCHES) return this.#retryOrGiveUp('')
      this.#compaction.noteMissingOffsets()
      return this.#skipTo(this.#state.end)
    }
    this.#wait = { wait: SLOW_FETCH_WAIT_MS }
    const policy = compacted.known ? '' : `; kdr could not read whether the topic is compacted: ${compacted.why}`
    await this.#retryOrGiveUp(
      `the broker returned no records, although its log is stable to offset ${lastStable}${policy}`,
      MAX_SLOW_FETCHES,
      SLOW_RETRY_DELAY_MS,
    )
  }

  async #retryOrGiveUp(why: string, tries = MAX_EMPTY_FETCHES, pause = EMPTY_RETRY_DELAY_MS): Promise<void> {
    this.#emptyFetches += 1
    if (this.#emptyFetches >= tries) this.#giveUp(why)
    else await this.#context.clock.sleep(pause, this.#signal)
  }

  /**
   * Damage that kdr sees twice is on the broker's disk: it becomes a gap. If the next batch cannot be found, the gap
   * reaches to the end.
   */
  async #handleDamage(next: bigint | null, why: string): Promise<void> {
    if (this.#damageSeenAt !== this.#state.position) {
      this.#damageSeenAt = this.#state.position
      return this.#context.clock.sleep(EMPTY_RETRY_DELAY_MS, this.#signal)
    }
    this.#giveUp(
      why,
      next === null || next <= this.#state.position ? this.#state.end : minOffset(next, this.#state.end),
    )
  }

  /** Makes a gap of the offsets up to `to`. */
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

/** The indexes of topic `first`, then of the other partitions, the largest first, because they take longest. */
const orderPartitions = (plans: readonly PartitionReadPlan[], first: string): Uint32Array => {
  const sizes = new Float64Array(plans.length)
  for (const [index, { topic, start, end }] of plans.entries())
    sizes[index] = topic === first ? Number.POSITIVE_INFINITY : Number(end - start)
  return Uint32Array.from(sizes.keys()).sort((a, b) => {
    const [one, other] = [sizes[a] as number, sizes[b] as number]
    return one === other ? a - b : other - one
  })
}

type RecordReadOptions = Pick<
  CreateBackupOptions,
  'bytesPerSecond' | 'parallel' | 'rack' | 'compression' | 'schemasTopic'
>

/** The results are in the order of `plans`. The first error stops all partitions. */
const readPartitions = async (
  context: PartitionReadContext,
  { plans, counters }: RecordReadJob,
  options: RecordReadOptions,
  signal: AbortSignal,
) => {
  const failing = new AbortController()
  const combinedSignal = createSharedSignal(signal, failing.signal)
  const done = new PartitionBackupRows()
  /** Reused: each takes a page of memory. */
  const spareRows: PackedRows<ArchiveSegment>[] = []
  await forEachConcurrently(
    orderPartitions(plans, options.schemasTopic),
    Math.min(options.parallel, plans.length),
    async (index) => {
      if (failing.signal.aborted) return
      try {
        const plan = plans[index] as PartitionReadPlan
        const counter = counters.get(formatPartition(plan)) ?? new GroupPositionCounter([], plan.start)
        const segments = spareRows.pop() ?? createSegmentRows()
        done.set(index, await new PartitionBackupReader(context, plan, counter, combinedSignal, segments).read())
        segments.clear()
        spareRows.push(segments)
      } catch (error) {
        failing.abort(error)
      }
    },
  )
  signal.throwIfAborted()
  failing.signal.throwIfAborted()
  return done
}

const MAX_FETCH_BYTES = 4 * MIB
/** Time to wait for partitions without a leader, for all of them together. The adapter has already waited before. */
const LEADER_WAIT_BUDGET_MS = seconds(30)

/** Also checks afterwards whether a topic was recreated or a log was truncated meanwhile. */
export const readRecordsIntoArchive = async (
  { options, ports, report, signal }: BackupContext<RecordReadOptions>,
  job: RecordReadJob,
  writer: ArchiveWriter,
) => {
  // Every batch leaves garbage behind.
  limitHeapGrowth()
  const { backup, kafka, clock } = ports
  const progress = createProgressTracker(job.plans, clock, report)
  const { bytesPerSecond, parallel, rack, compression } = options
  const context = {
    backup,
    kafka,
    clock,
    rack,
    progress,
    throttle: createRateLimiter(bytesPerSecond, { fetchBytes: MAX_FETCH_BYTES, parallel }, clock),
    memory: new FetchMemoryLimiter(MAX_FETCHED_BYTES),
    sizeEstimator: await createFetchSizeEstimator(ports, job.plans, signal),
    retryBudget: { left: LEADER_WAIT_BUDGET_MS },
    sink: {
      compression: createCompressionPolicy(compression),
      size: new SegmentSizePolicy(),
      write: writer.addSegment,
    },
  }
  const partitions = await readPartitions(context, job, options, signal)
  progress.reportNow()
  await discardRecreatedTopics(ports, job, partitions, signal)
  await markTruncatedPartitions(ports, partitions, signal)
  return partitions.list()
}
