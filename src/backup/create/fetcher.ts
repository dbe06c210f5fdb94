// Fetches from one partition, within the memory limit and the rate limit that all partitions share. The next fetch runs
// while kdr processes the last one. A failed fetch is retried: see fetch-retries.ts.
import { inChunks } from '../../collections.ts'
import { errorMessage, onKdrError } from '../../errors.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { suppressUnhandledRejection } from '../../ports/async.ts'
import type { Clock } from '../../ports/clock.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { KafkaBackupReader, RawFetchResult } from '../../ports/kafka-backup.ts'
import { firstTimeOnly, poll, retry } from '../../ports/retry.ts'
import { KIB, type Millis } from '../../units.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import type { FetchRetryBudget } from './fetch-retries.ts'
import { type BackupEventListener, type CreateBackupPorts, TOPICS_PER_CONFIG_REQUEST } from './options.ts'
import type { FetchMemoryHold } from './segments.ts'

interface MemoryWaiter {
  readonly bytes: number
  readonly wake: () => void
}

/**
 * A memory limit for fetched batches, shared by all partitions. Only a single batch that is larger than the limit may
 * exceed it.
 */
export class FetchMemoryLimiter {
  readonly #limit: number
  #used = 0
  readonly #waiting: MemoryWaiter[] = []

  constructor(limit: number) {
    this.#limit = limit
  }

  /**
   * Reserves `bytes` and returns true, if that much is free and no other caller is waiting. Otherwise it returns false.
   */
  tryAcquire(bytes: number): boolean {
    if (this.#waiting.length > 0 || !this.#fits(bytes)) return false
    this.#used += bytes
    return true
  }

  /**
   * Waits until it can reserve `bytes`. The caller must have released all its memory, or the callers could wait for
   * each other forever. Rejects with the signal's reason.
   */
  async acquire(bytes: number, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    if (this.tryAcquire(bytes)) return
    await new Promise<void>((resolve, reject) => {
      const waiter: MemoryWaiter = {
        bytes,
        wake: () => {
          signal.removeEventListener('abort', onAbort)
          resolve()
        },
      }

      const onAbort = (): void => {
        this.#waiting.splice(this.#waiting.indexOf(waiter), 1)
        this.#admit()
        reject(signal.reason)
      }

      signal.addEventListener('abort', onAbort, { once: true })
      this.#waiting.push(waiter)
    })
  }

  /** Takes more memory, or gives some back if negative, without waiting: the fetched bytes are already in memory. */
  adjust(bytes: number): void {
    this.#used += bytes
    this.#admit()
  }

  release(bytes: number): void {
    this.adjust(-bytes)
  }

  #fits(bytes: number): boolean {
    return this.#used === 0 || this.#used + bytes <= this.#limit
  }

  /** Gives memory to the waiting callers, in their order, as long as it suffices. */
  #admit(): void {
    for (let [first] = this.#waiting; first !== undefined && this.#fits(first.bytes); [first] = this.#waiting) {
      this.#waiting.shift()
      this.#used += first.bytes
      first.wake()
    }
  }
}

// Estimates the memory of a fetch. A broker always sends the first batch completely, so eight fetches of 100 MB batches
// must not run at once. Until kdr has seen batches of a topic, the estimate is the topic's max.message.bytes.

const MAX_MESSAGE_BYTES_KEY = 'max.message.bytes'

/** Estimates the memory of a fetch from the largest response that kdr has seen for its topic. */
export class FetchSizeEstimator {
  readonly #allowed: ReadonlyMap<string, number>
  readonly #observed = new Map<string, number>()

  /** `allowed` has the largest allowed batch of each topic, in bytes. */
  constructor(allowed: ReadonlyMap<string, number> = new Map()) {
    this.#allowed = allowed
  }

  /** Returns the memory for a fetch of `maxBytes`. */
  estimate(topic: string, maxBytes: number): number {
    return Math.max(maxBytes, this.#observed.get(topic) ?? this.#allowed.get(topic) ?? 0)
  }

  observe(topic: string, bytes: number): void {
    if (bytes > (this.#observed.get(topic) ?? 0)) this.#observed.set(topic, bytes)
  }
}

/**
 * Reads max.message.bytes of the topics with records to read. For topics without an answer, kdr learns the size from
 * their batches. Throws only the signal's reason.
 */
export const createFetchSizeEstimator = async (
  { kafka }: CreateBackupPorts,
  plans: readonly PartitionReadPlan[],
  signal: AbortSignal,
) => {
  const topics = new Set(plans.flatMap(({ topic, start, end }) => (end > start ? [topic] : [])))
  const allowed = new Map<string, number>()
  for (const names of inChunks(topics, TOPICS_PER_CONFIG_REQUEST)) {
    const answers = await kafka
      .configs('topic', names, [MAX_MESSAGE_BYTES_KEY], signal)
      .catch(onKdrError(signal, () => []))
    for (const [topic, configs] of answers) {
      const bytes = Number(valueOrSafeChoice(configs, null)?.get(MAX_MESSAGE_BYTES_KEY))
      if (bytes > 0) allowed.set(topic, bytes)
    }
  }
  return new FetchSizeEstimator(allowed)
}

// Limits the bytes per second. The size of a fetch is known only afterwards. So kdr counts it then, and starts no new
// fetch until the average is below the limit. Fetches are small, so that the rate exceeds the limit only briefly.

/** After a pause, kdr may exceed the limit for this long to catch up. */
const MAX_BURST_MS: Millis = 100
const MIN_FETCH_BYTES = 64 * KIB

interface FetchRateLimiter {
  /** The most bytes that one fetch may request. */
  readonly maxBytes: number
  /** Resolves when the average is below the limit. */
  wait(signal: AbortSignal): Promise<void>
  record(bytes: number): void
}

/**
 * Returns the limiter for --rate. The `parallel` fetches that run at once may together request the bytes of 1/8 s, but
 * each at least 64 KiB.
 */
export const createRateLimiter = (
  bytesPerSecond: number | null,
  limits: { fetchBytes: number; parallel: number },
  clock: Clock,
): FetchRateLimiter => {
  const { fetchBytes, parallel } = limits
  if (bytesPerSecond === null) return { maxBytes: fetchBytes, wait: async () => undefined, record: () => undefined }

  /** The time at which the average falls to the limit. */
  let nextFetchAt = clock.monotonic()
  return {
    maxBytes: Math.min(fetchBytes, Math.max(MIN_FETCH_BYTES, Math.floor(bytesPerSecond / 8 / parallel))),
    wait: async (signal) => {
      await poll(clock, () => nextFetchAt - clock.monotonic(), {
        until: (delay) => delay <= 0,
        every: (_, delay) => Math.ceil(delay),
        signal,
      })
    },
    record: (bytes) => {
      nextFetchAt = Math.max(nextFetchAt, clock.monotonic() - MAX_BURST_MS) + (bytes / bytesPerSecond) * 1000
    },
  }
}

const FETCHER_RETRY_DELAY_MS: Millis = 1000

/** The error code for a damaged batch. The fetcher does not retry this error, because waiting does not help. */
export const CORRUPT_BATCH_CODE = 'corrupt-batch'

/** Where and how to fetch. `wait` is how long the broker may wait for data. With `rack` null, kdr asks the leader. */
interface FetchPosition {
  readonly at: TopicPartition
  readonly offset: bigint
  readonly wait?: Millis
  readonly rack?: null
  readonly uncommitted?: true
}

export interface FetchedBatches extends FetchMemoryHold {
  readonly fetch: RawFetchResult
}

export interface FetchContext {
  readonly backup: Pick<KafkaBackupReader, 'fetchRaw' | 'fetchTogether'>
  readonly clock: Clock
  readonly throttle: FetchRateLimiter
  readonly memory: FetchMemoryLimiter
  readonly sizeEstimator: FetchSizeEstimator
  readonly retryBudget: FetchRetryBudget
  readonly report: BackupEventListener
  readonly rack: string | null
}

/** Sends one fetch. The caller has already reserved `reserved` bytes of memory. An error releases them. */
const fetchOnce = async (
  context: FetchContext,
  from: FetchPosition,
  reserved: number,
  signal: AbortSignal,
): Promise<FetchedBatches> => {
  const { backup, throttle, memory, sizeEstimator, rack } = context
  const { maxBytes } = throttle
  const { at, offset, ...overrides } = from

  try {
    await throttle.wait(signal)
    const fetch = await backup.fetchRaw(at, offset, { maxBytes, rack, ...overrides }, signal)
    const bytes = fetch.batches.length
    throttle.record(bytes)
    sizeEstimator.observe(at.topic, bytes)
    memory.adjust(bytes - reserved)
    let isInUse = true
    const release = (): void => {
      if (!isInUse) return
      isInUse = false
      fetch.release()
      memory.release(bytes)
    }
    return { fetch, bytes, release }
  } catch (error) {
    memory.release(reserved)
    throw error
  }
}

const estimateFetchBytes = ({ sizeEstimator, throttle }: FetchContext, { at }: FetchPosition): number =>
  sizeEstimator.estimate(at.topic, throttle.maxBytes)

/**
 * Fetches, and retries until the shared time for retries is used up. It then throws the last KdrError. The caller must
 * have released all its fetch memory, because this function waits for memory.
 */
const fetchWithRetry = async (
  context: FetchContext,
  from: FetchPosition,
  signal: AbortSignal,
): Promise<FetchedBatches> => {
  const { clock, memory, retryBudget, report } = context
  const fetch = async (): Promise<FetchedBatches> => {
    const bytes = estimateFetchBytes(context, from)
    await memory.acquire(bytes, signal)
    return fetchOnce(context, from, bytes, signal)
  }

  const attempts = retryBudget.begin()
  const shouldRetry = onKdrError(signal, (error) => error.code !== CORRUPT_BATCH_CODE && attempts.spend(error))
  const onWait = firstTimeOnly((error: unknown) =>
    report({ type: 'note', text: `kdr cannot read offset ${from.offset} and tries again: ${errorMessage(error)}` }),
  )
  const fetched = await retry(clock, fetch, { when: shouldRetry, every: FETCHER_RETRY_DELAY_MS, signal, onWait })
  attempts.renew()
  return fetched
}

/**
 * Returns a fetcher that runs the next fetch while kdr works on the one before. `first` is the result of the first
 * fetch, if kdr has made that together with other partitions.
 */
export const createPrefetcher = (context: FetchContext, signal: AbortSignal, first: FetchedBatches | null) => {
  let ahead: Promise<FetchedBatches> | null = first && Promise.resolve(first)
  /** Begins the next fetch if there is memory for it. */
  const begin = (from: FetchPosition): void => {
    const bytes = estimateFetchBytes(context, from)
    ahead = context.memory.tryAcquire(bytes)
      ? suppressUnhandledRejection(fetchOnce(context, from, bytes, signal))
      : null
  }

  /** Returns the result of the fetch that was begun, or null if there is none or it has failed. */
  const take = async (
    onError: (error: unknown) => null = onKdrError(signal, () => null),
  ): Promise<FetchedBatches | null> => {
    const fetching = ahead
    ahead = null
    return fetching?.catch(onError) ?? null
  }

  return {
    begin,
    /**
     * Returns the result of the fetch that `begin` started, or else of a new one at `from`. `flush` must write
     * everything that the caller has in memory: only then may this method wait for memory. Throws the errors of
     * `fetchWithRetry`.
     */
    next: async (from: FetchPosition, flush: () => Promise<void>): Promise<FetchedBatches> => {
      // Without a result from ahead, try a fetch with the memory that is free. If that fails too, wait for memory and
      // retry.
      const begun = await take()
      if (begun === null) begin(from)
      const fetched = begun ?? (await take())
      if (fetched !== null) return fetched
      await flush()
      return fetchWithRetry(context, from, signal)
    },
    /** Releases the memory of a fetch that is no longer needed. */
    drop: async (): Promise<void> => (await take(() => null))?.release(),
  }
}
