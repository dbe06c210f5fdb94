// Reads the records of all planned partitions into an archive, a few partitions in parallel. A range that kdr cannot
// read after some retries becomes a gap with a reason, and the other partitions continue. If kdr cannot write the
// archive, all stop.
import { setMaxListeners } from 'node:events'
import { errorMessage, KdrError } from '../../errors.ts'
import { selectCommittedBatches } from '../../model/batches/read-committed.ts'
import { valueOr } from '../../model/known.ts'
import { limitHeapGrowth } from '../../model/memory.ts'
import { MAX_FETCHED_BYTES } from '../../ports/kafka-backup.ts'
import { type Millis, seconds } from '../../units.ts'
import { createCompressionPolicy } from '../format/compression.ts'
import { type ArchiveSegment, GAP_REASON_DELETED, GAP_REASON_EXPIRED, GAP_REASON_UNDECODABLE, type PartitionBackup } from '../format/manifest.ts'
import { createSegmentRows, type PackedRows, PartitionBackupRows } from '../format/packed-rows.ts'
import type { ArchiveWriter } from '../write/write-archive.ts'
import { validateFetchedBatches } from './batches.ts'
import { CompactionWatcher, ELECTION_RETRY_DELAY_MS, ELECTION_WAIT_ATTEMPTS, type LogQueryPorts, PartitionLogQueries } from './compaction.ts'
import { GroupPositionCounter, type GroupPositionCounters } from './consumer-groups.ts'
import { type PartitionReadPlan, toPartitionKey } from './end-offsets.ts'
import {
  CORRUPT_BATCH_CODE,
  createFetchSizeEstimator,
  createRateLimiter,
  type FetchContext,
  type FetchedBatches,
  FetchMemoryLimiter,
  PrefetchQueue,
} from './fetcher.ts'
import type { BackupEventListener, CreateBackupOptions, CreateBackupPorts } from './options.ts'
import { minOffset, PartitionBackupState, type PartitionStateContext } from './partition-state.ts'
import { BackupProgressTracker } from './progress.ts'
import { SegmentSizePolicy } from './segments.ts'

interface PartitionReadContext extends FetchContext, LogQueryPorts, PartitionStateContext {}

/** After this many responses without a batch, kdr concludes that there is none, or that the log was truncated. */
const MAX_EMPTY_FETCHES = 5
const EMPTY_RETRY_DELAY_MS: Millis = 200
/**
 * The same for an offset that must have a batch. The broker may have to read it from slow storage, and returns nothing if that takes too long (KIP-405,
 * KIP-1018).
 */
const MAX_SLOW_FETCHES = 10
const SLOW_RETRY_DELAY_MS: Millis = 1000
const SLOW_FETCH_WAIT_MS: Millis = 5000

const TOPIC_DELETED_ERRORS = new Set(['UNKNOWN_TOPIC_OR_PARTITION', 'UNKNOWN_TOPIC_ID', 'INCONSISTENT_TOPIC_ID'])

export class PartitionBackupReader {
  readonly #context: PartitionReadContext
  readonly #plan: PartitionReadPlan
  readonly #signal: AbortSignal
  readonly #soFar: PartitionBackupState
  readonly #fetches: PrefetchQueue
  readonly #log: PartitionLogQueries
  readonly #cleaner: CompactionWatcher
  /** The offset where kdr has seen damage once. The damage may have happened on the network. */
  #suspect: bigint | null = null
  #empty = 0
  #wait: { readonly wait?: Millis } = {}

  /** `segments` has the segments of the result. */
  constructor(
    context: PartitionReadContext,
    plan: PartitionReadPlan,
    counter: GroupPositionCounter,
    signal: AbortSignal,
    segments?: PackedRows<ArchiveSegment>,
  ) {
    this.#context = context
    this.#plan = plan
    this.#signal = signal
    this.#soFar = new PartitionBackupState(context, plan, counter, segments)
    this.#fetches = new PrefetchQueue(context, signal)
    this.#log = new PartitionLogQueries(context, plan, signal)
    this.#cleaner = new CompactionWatcher(this.#log)
  }

  /** Throws the signal's reason and errors of the archive, never errors of Kafka. */
  async read(): Promise<PartitionBackup> {
    const { start, problem } = this.#plan
    const since = this.#plan.since ?? this.#context.clock.now()
    if (problem !== null) this.#soFar.addGap(start, start, `kdr could not read its offsets: ${problem}`)
    try {
      while (this.#soFar.position < this.#soFar.end || (await this.#readsOn())) await this.#step()
      const missed = await this.#cleaner.describeMissedDeletes(since, this.#context.clock.now())
      if (missed !== null) this.#soFar.addGap(this.#soFar.end, this.#soFar.end, missed)
      await this.#soFar.flush()
    } catch (error) {
      await this.#soFar.drop()
      throw error
    } finally {
      await this.#fetches.drop()
    }
    this.#context.progress.partitionDone()
    return this.#soFar.result()
  }

  /** Whether there is more to read: see `CompactionWatcher`. */
  async #readsOn(): Promise<boolean> {
    const further = this.#soFar.gaveUp ? null : await this.#cleaner.findNewEnd(this.#soFar.end)
    if (further === null) return false
    if ('why' in further) {
      this.#soFar.addGap(
        this.#soFar.end,
        this.#soFar.end,
        `compaction may have deleted records meanwhile, and kdr could not read their newer ones: ${further.why}`,
      )
      return false
    }
    this.#soFar.extendEnd(further.end, further.leaderEpoch)
    return true
  }

  async #step(): Promise<void> {
    let fetched: FetchedBatches
    try {
      fetched = await this.#fetched()
    } catch (error) {
      this.#signal.throwIfAborted()
      if (!(error instanceof KdrError)) throw error
      if (error.code === CORRUPT_BATCH_CODE) await this.#damaged(null, `${GAP_REASON_UNDECODABLE}: ${errorMessage(error)}`)
      else this.#giveUp(errorMessage(error))
      return
    }
    let kept = false
    try {
      if (fetched.fetch.error !== null) await this.#failed(fetched.fetch.error)
      else if (fetched.bytes === 0) await this.#nothing(fetched)
      else kept = await this.#taken(fetched)
    } finally {
      if (!kept) fetched.release()
    }
  }

  #fetched(): Promise<FetchedBatches> {
    // Asks the leader after damage: perhaps only a follower has the damaged batch.
    const from = { at: this.#plan, offset: this.#soFar.position, ...this.#wait, ...(this.#suspect === this.#soFar.position ? { rack: null } : {}) }
    return this.#fetches.next(from, () => this.#soFar.flush())
  }

  /** Keeps the batches of a fetch. Returns whether a segment now uses the memory. */
  async #taken(fetched: FetchedBatches): Promise<boolean> {
    const { fetch } = fetched
    const { valid, damage } = validateFetchedBatches(fetch.batches, this.#soFar.position, fetch.highWatermark)
    const { batches, next, holed, unreadable } = selectCommittedBatches(valid, fetch.aborted, this.#soFar.position)
    const trouble = unreadable === null ? damage : { next: unreadable.next, why: `${GAP_REASON_UNDECODABLE}: ${unreadable.why}` }
    if (next <= this.#soFar.position) {
      await this.#damaged(trouble?.next ?? null, trouble?.why ?? `${GAP_REASON_UNDECODABLE}: the broker sent no complete batch`)
      return false
    }
    this.#empty = 0
    this.#wait = {}
    this.#suspect = null
    if (holed) this.#cleaner.noteMissingOffsets()
    if (next < this.#soFar.end && trouble === null) this.#fetches.begin({ at: this.#plan, offset: next })
    return this.#soFar.keep(batches, next, fetched)
  }

  async #failed(error: string): Promise<void> {
    if (error === 'OFFSET_OUT_OF_RANGE') return this.#outOfRange()
    this.#giveUp(TOPIC_DELETED_ERRORS.has(error) ? `${GAP_REASON_DELETED} (${error})` : `the leader answered ${error}`)
  }

  /** Retention has deleted this offset, or the log was truncated. */
  async #outOfRange(): Promise<void> {
    const end = this.#soFar.end
    const start = valueOr(await this.#log.logStart(), null)
    if (start !== null && start > this.#soFar.position) {
      this.#soFar.setLogStart(start)
      const to = minOffset(start, end)
      this.#soFar.addGap(this.#soFar.position, to, GAP_REASON_EXPIRED)
      this.#skipTo(to)
      return
    }
    await this.#again('offset out of range: the log was truncated while kdr read it')
  }

  async #nothing({ fetch }: FetchedBatches): Promise<void> {
    const { lastStable } = fetch
    if (lastStable < this.#soFar.end) {
      // The high watermark of a new leader lags until its followers have asked it (replica.lag.time.max.ms).
      return this.#again(`the log is stable only to offset ${lastStable}: it was truncated while kdr read it`, ELECTION_WAIT_ATTEMPTS, ELECTION_RETRY_DELAY_MS)
    }
    const compacted = await this.#log.compacted()
    if (compacted.known && compacted.value) {
      // Compaction may leave no record before an open transaction. Compacted topics are always on the brokers' own disks, so no
      // slow storage is involved.
      if (this.#empty + 1 < MAX_EMPTY_FETCHES) return this.#again('')
      this.#cleaner.noteMissingOffsets()
      this.#skipTo(this.#soFar.end)
      return
    }
    this.#wait = { wait: SLOW_FETCH_WAIT_MS }
    const policy = compacted.known ? '' : `; kdr could not read whether the topic is compacted: ${compacted.why}`
    await this.#again(`the broker returned no records, although its log is stable to offset ${lastStable}${policy}`, MAX_SLOW_FETCHES, SLOW_RETRY_DELAY_MS)
  }

  async #again(why: string, tries = MAX_EMPTY_FETCHES, pause = EMPTY_RETRY_DELAY_MS): Promise<void> {
    this.#empty += 1
    if (this.#empty >= tries) this.#giveUp(why)
    else await this.#context.clock.sleep(pause, this.#signal)
  }

  /**
   * Damage that kdr sees twice is on the broker's disk: it becomes a gap. If the next batch cannot be found, the gap reaches to
   * the end.
   */
  async #damaged(next: bigint | null, why: string): Promise<void> {
    if (this.#suspect !== this.#soFar.position) {
      this.#suspect = this.#soFar.position
      await this.#context.clock.sleep(EMPTY_RETRY_DELAY_MS, this.#signal)
      return
    }
    const to = next === null || next <= this.#soFar.position ? this.#soFar.end : minOffset(next, this.#soFar.end)
    this.#soFar.addGap(this.#soFar.position, to, why)
    this.#skipTo(to)
  }

  #giveUp(why: string): void {
    this.#soFar.addGap(this.#soFar.position, this.#soFar.end, why)
    this.#skipTo(this.#soFar.end)
  }

  #skipTo(offset: bigint): void {
    this.#soFar.skipTo(offset)
    this.#empty = 0
    this.#wait = {}
  }
}

/** The indexes of topic `first`, then of the other partitions, the largest first, because they take longest. */
const orderPartitions = (plans: readonly PartitionReadPlan[], first: string): Uint32Array => {
  const sizes = new Float64Array(plans.length)
  let index = 0
  for (const { topic, start, end } of plans) {
    sizes[index] = topic === first ? Number.POSITIVE_INFINITY : Number(end - start)
    index += 1
  }
  return Uint32Array.from(sizes.keys()).sort((a, b) => {
    const [one, other] = [sizes[a] as number, sizes[b] as number]
    return one === other ? a - b : other - one
  })
}

interface PartitionReadJob {
  readonly plans: readonly PartitionReadPlan[]
  /** The counters of partitions with committed offsets. */
  readonly counters: GroupPositionCounters
  readonly parallel: number
  /** The topic to read first. */
  readonly first: string
}

/** The results are in the order of `plans`. */
const readPartitions = async (
  context: PartitionReadContext,
  { plans, counters, parallel, first }: PartitionReadJob,
  signal: AbortSignal,
): Promise<PartitionBackupRows> => {
  const failing = new AbortController()
  const either = AbortSignal.any([signal, failing.signal])
  // Every request listens to this signal: many listeners are no leak here.
  setMaxListeners(0, either)
  const queue = orderPartitions(plans, first)
  const done = new PartitionBackupRows()
  let next = 0
  const worker = async (): Promise<void> => {
    const segments = createSegmentRows()
    try {
      while (next < queue.length) {
        const index = queue[next] as number
        next += 1
        const plan = plans[index] as PartitionReadPlan
        const counter = counters.get(toPartitionKey(plan)) ?? new GroupPositionCounter([], plan.start)
        segments.clear()
        done.set(index, await new PartitionBackupReader(context, plan, counter, either, segments).read())
      }
    } catch (error) {
      next = queue.length
      failing.abort(error)
      throw error
    }
  }
  const workers = await Promise.allSettled(Array.from({ length: Math.min(parallel, queue.length) }, worker))
  signal.throwIfAborted()
  // Throws the first error, not the abort of the other workers.
  if (workers.some(({ status }) => status === 'rejected')) throw failing.signal.reason
  return done
}

const MAX_FETCH_BYTES = 4 * 1024 * 1024
/** Time to wait for partitions without a leader, for all of them together. The adapter has already waited before. */
const LEADER_WAIT_BUDGET_MS = seconds(30)

type RecordReadOptions = Pick<CreateBackupOptions, 'bytesPerSecond' | 'parallel' | 'rack' | 'compression' | 'schemasTopic'>

export const readRecordsIntoArchive = async (
  options: RecordReadOptions,
  ports: CreateBackupPorts,
  { plans, counters, writer }: { readonly plans: readonly PartitionReadPlan[]; readonly counters: GroupPositionCounters; readonly writer: ArchiveWriter },
  report: BackupEventListener,
  signal: AbortSignal,
): Promise<PartitionBackupRows> => {
  // Every batch leaves garbage behind.
  limitHeapGrowth()
  const { backup, kafka, clock } = ports
  const progress = new BackupProgressTracker(plans, clock, report)
  const { bytesPerSecond, parallel, rack, compression } = options
  const context = {
    backup,
    kafka,
    clock,
    rack,
    progress,
    throttle: createRateLimiter(bytesPerSecond, { fetchBytes: MAX_FETCH_BYTES, parallel }, clock),
    memory: new FetchMemoryLimiter(MAX_FETCHED_BYTES),
    sizeEstimator: await createFetchSizeEstimator(ports, plans, signal),
    retryBudget: { left: LEADER_WAIT_BUDGET_MS },
    sink: {
      compression: createCompressionPolicy(compression),
      size: new SegmentSizePolicy(),
      write: (path: string, pieces: readonly Buffer[], how: Parameters<ArchiveWriter['addSegment']>[2]) => writer.addSegment(path, pieces, how),
    },
  }
  const reads = await readPartitions(context, { plans, counters, parallel, first: options.schemasTopic }, signal)
  progress.done()
  return reads
}
