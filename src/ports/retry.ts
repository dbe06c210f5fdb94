// Holds the two ways to try again: `poll` repeats until a value is right, and `retry` repeats while a call throws. Both
// try at least once, check their limits after each attempt, and never sleep after the last one. So the last attempt
// ends at or after the timeout.
import { type Millis, minutes } from '../units.ts'
import type { Clock } from './clock.ts'
import { observeQuotaWaits } from './quota-waits.ts'

/** How long a run waits without an answer or progress, unless `--stall-timeout` says otherwise. */
export const DEFAULT_STALL_TIMEOUT_MS: Millis = minutes(5)

type RetryClock = Pick<Clock, 'monotonic' | 'sleep'>

/** Says how often and how long to try. Without `timeout` and `attempts`, only the signal ends the wait. */
interface RetrySchedule<Outcome> {
  /** The pause after an attempt. As a function it can back off, or follow a Retry-After; the first attempt is 1. */
  readonly every: Millis | ((attempt: number, outcome: Outcome) => Millis)
  /** Counts from the beginning of the first attempt. It does not cancel an attempt, and leaves out waits for quotas. */
  readonly timeout?: Millis
  readonly attempts?: number
  /** Ends a pause: the call rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined
  /** Called before each pause, for example to report progress. */
  readonly onWait?: (outcome: Outcome, elapsed: Millis) => void
}

export interface PollOptions<T> extends RetrySchedule<T> {
  /** `previous` is undefined at the first attempt. */
  readonly until: (value: T, previous: T | undefined) => boolean
}

interface RetryOptions extends RetrySchedule<unknown> {
  /** Whether another attempt may help after this error. Default: always. */
  readonly when?: (error: unknown) => boolean
}

/** Measures the time from now on, without the time in which requests with this signal wait for a Kafka quota. */
const startUnthrottledStopwatch = (clock: RetryClock, signal: AbortSignal | undefined) => {
  let start = clock.monotonic()
  let waitedUntil = start
  const stop =
    signal &&
    observeQuotaWaits(signal, ({ duration }) => {
      // Several requests may wait at the same time.
      const now = clock.monotonic()
      start += Math.max(0, now + duration - Math.max(now, waitedUntil))
      waitedUntil = Math.max(waitedUntil, now + duration)
    })
  return { read: (): Millis => Math.max(0, clock.monotonic() - start), stop }
}

/**
 * Calls `read` until `until` accepts its value or a limit is reached, and returns the last value. A timeout does not
 * throw, so the caller must check that value. An error of `read` is passed on.
 */
export const poll = async <T>(
  clock: RetryClock,
  read: (attempt: number) => T | Promise<T>,
  options: PollOptions<T>,
): Promise<T> => {
  const {
    until,
    every,
    timeout = Number.POSITIVE_INFINITY,
    attempts = Number.POSITIVE_INFINITY,
    signal,
    onWait,
  } = options
  const stopwatch = startUnthrottledStopwatch(clock, signal)
  let previous: T | undefined
  try {
    for (let attempt = 1; ; attempt += 1) {
      const value = await read(attempt)
      const elapsed = stopwatch.read()
      if (until(value, previous) || attempt >= attempts || elapsed >= timeout) return value
      previous = value
      onWait?.(value, elapsed)
      await clock.sleep(typeof every === 'number' ? every : every(attempt, value), signal)
    }
  } finally {
    stopwatch.stop?.()
  }
}

/** Calls `work` until it succeeds. Throws its last error at a limit, or if `when` refuses that error. */
export const retry = async <T>(
  clock: RetryClock,
  work: (attempt: number) => T | Promise<T>,
  options: RetryOptions,
): Promise<T> => {
  const {
    when,
    every,
    timeout = Number.POSITIVE_INFINITY,
    attempts = Number.POSITIVE_INFINITY,
    signal,
    onWait,
  } = options
  const stopwatch = startUnthrottledStopwatch(clock, signal)
  try {
    for (let attempt = 1; ; attempt += 1) {
      try {
        return await work(attempt)
      } catch (error) {
        const elapsed = stopwatch.read()
        if (when?.(error) === false || attempt >= attempts || elapsed >= timeout) throw error
        onWait?.(error, elapsed)
        await clock.sleep(typeof every === 'number' ? every : every(attempt, error), signal)
      }
    }
  } finally {
    stopwatch.stop?.()
  }
}

/** For `onWait`: reports a wait only when it begins. */
export const firstTimeOnly = <Outcome>(report: (outcome: Outcome) => void): ((outcome: Outcome) => void) => {
  let reported = false
  return (outcome) => {
    if (!reported) report(outcome)
    reported = true
  }
}
