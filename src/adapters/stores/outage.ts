// Waits for a bucket that is busy or unreachable, in the same way for every service. Each adapter retries a single
// request for a few seconds. After that, the code here repeats the whole operation, so that a write checks its locks
// again.
import { KdrError } from '../../errors.ts'
import { advise, asNext } from '../../model/advice.ts'
import { createSharedSignal } from '../../ports/async.ts'
import { DEFAULT_STORE_RETRY_TIMEOUT_MS } from '../../ports/backup-store.ts'
import { retry } from '../../ports/retry.ts'
import { formatDuration, type Millis, seconds } from '../../units.ts'
import { systemClock } from '../system/clock.ts'
import { type BucketLocation, type OutageOptions, StoreOutageError } from './bucket.ts'

const MAX_OUTAGE_PAUSE_MS = seconds(5)
const OUTAGE_REPORT_INTERVAL_MS = seconds(30)

/**
 * The stores that have answered at least once. kdr waits only for these, because any other address may simply be wrong.
 * The set is global, because a command opens its store several times.
 */
const reachedStores = new Set<string>()

/**
 * Runs `work`, and repeats it during an outage. `work` must be safe to repeat, and must use the signal that it gets.
 */
export type OutageRetry = <T>(work: (signal: AbortSignal) => Promise<T>, signal: AbortSignal) => Promise<T>

const isStoreOutageError = (error: unknown): error is StoreOutageError => error instanceof StoreOutageError

/** Returns a pause that doubles with each attempt. The random factor keeps operations from retrying all at once. */
const computePause = (attempt: number): Millis =>
  Math.min(MAX_OUTAGE_PAUSE_MS, 250 * 2 ** attempt) * (0.5 + Math.random())

const outageTimeoutError = ({ message, code, hint = '', cause }: StoreOutageError, timeout: Millis): KdrError =>
  new KdrError(`${message}; kdr gave up after ${formatDuration(timeout)}`, {
    code,
    hint: advise`${asNext(hint)}; backup.retryTimeout sets how long kdr waits`,
    cause,
  })

/** Returns `retryOutage` for one store, and `close`, which ends all its waits. */
export const openOutageRetries = ({ server, where }: BucketLocation, options: OutageOptions = {}) => {
  const { timeout = DEFAULT_STORE_RETRY_TIMEOUT_MS, interrupt = new AbortController().signal, report } = options
  const key = `${server} ${where}`
  const closed = new AbortController()
  let waitingOperations = 0
  let reportedAt: Millis | null = null

  /** Reports the outage. All waiting operations share one report in each interval. */
  const onWait = (error: unknown, elapsed: Millis): void => {
    const now = systemClock.monotonic()
    if (!isStoreOutageError(error) || (reportedAt !== null && now - reportedAt < OUTAGE_REPORT_INTERVAL_MS)) return
    reportedAt = now
    report?.(`${error.message}; retrying for up to ${formatDuration(seconds(Math.ceil((timeout - elapsed) / 1000)))}`)
  }

  const waitForStore: OutageRetry = async (work, callerSignal) => {
    const signal = createSharedSignal(callerSignal, interrupt, closed.signal)
    const schedule = { when: isStoreOutageError, every: computePause, timeout, signal, onWait }
    waitingOperations += 1
    try {
      const result = await retry(systemClock, () => work(signal), schedule)
      // The last operation that still waits reports that the store works again.
      if (waitingOperations === 1) report?.(null)
      return result
    } catch (error) {
      if (!isStoreOutageError(error)) throw error
      // Forget the store, so that the cleanup after this failure does not wait as long again.
      reachedStores.delete(key)
      throw outageTimeoutError(error, timeout)
    } finally {
      waitingOperations -= 1
      if (waitingOperations === 0) reportedAt = null
    }
  }

  const retryOutage: OutageRetry = async (work, signal) => {
    const result = await work(signal).catch((error: unknown) => {
      const mayWait = timeout > 0 && reachedStores.has(key) && !interrupt.aborted && !closed.signal.aborted
      if (!isStoreOutageError(error) || !mayWait) throw error
      onWait(error, 0)
      return waitForStore(work, signal)
    })
    reachedStores.add(key)
    return result
  }
  return { retryOutage, close: () => closed.abort() }
}

/**
 * Yields the items of a listing, and starts the listing again after an outage. It then skips the items for which
 * `isRepeated` says that the caller already has them.
 */
export async function* listThroughOutages<Item>(
  retryOutage: OutageRetry,
  list: (signal: AbortSignal) => AsyncIterable<Item>,
  isRepeated: (item: Item) => boolean,
  signal: AbortSignal,
): AsyncGenerator<Item> {
  let iterator: AsyncIterator<Item> | null = null
  let hasFailed = false

  const readNext = async (attemptSignal: AbortSignal): Promise<IteratorResult<Item>> => {
    iterator ??= list(attemptSignal)[Symbol.asyncIterator]()
    try {
      for (;;) {
        const next = await iterator.next()
        if (next.done || !hasFailed || !isRepeated(next.value)) return next
      }
    } catch (error) {
      iterator = null
      hasFailed = true
      throw error
    }
  }

  for (;;) {
    const next = await retryOutage(readNext, signal)
    if (next.done) return
    yield next.value
  }
}
