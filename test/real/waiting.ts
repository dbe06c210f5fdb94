// How tests with servers wait: for a condition, and for one call.
import { systemClock } from '../../src/adapters/system/clock.ts'
import { errorMessage } from '../../src/errors.ts'
import type { Clock } from '../../src/ports/clock.ts'
import { poll } from '../../src/ports/retry.ts'
import type { Millis } from '../../src/units.ts'

type Check<T> = () => Promise<T | null | undefined | false> | T | null | undefined | false

interface WaitOptions {
  readonly timeout?: Millis
  readonly every?: Millis
  /** A simulated cluster has its own clock. */
  readonly clock?: Pick<Clock, 'monotonic' | 'sleep'>
}

export const newDeadline = (timeoutMs: Millis = 120_000): AbortSignal => AbortSignal.timeout(timeoutMs)

const isPresent = <T>(value: T | null | undefined | false): value is T =>
  value !== null && value !== undefined && value !== false

/** Polls `check` until it returns a value. An error of `check` fails the test at once, and a timeout names `what`. */
export const waitForValue = async <T>(
  what: string,
  check: Check<T>,
  { timeout = 60_000, every = 250, clock = systemClock }: WaitOptions = {},
): Promise<T> => {
  const value = await poll(clock, check, { until: isPresent, every, timeout })
  if (!isPresent<T>(value)) throw new Error(`not within ${timeout / 1000} s: ${what}`)
  return value
}

/**
 * Like `waitForValue`, for servers that are still starting: an error means "not yet". A timeout shows the error of the
 * last attempt.
 */
export const waitUntil = async <T>(what: string, check: Check<T>, timeout: Millis = 90_000): Promise<T> => {
  let lastError = ''
  const attempt = async () => {
    lastError = ''
    try {
      return await check()
    } catch (error) {
      lastError = `; the last attempt failed: ${errorMessage(error)}`
      return null
    }
  }
  return waitForValue<T>(what, attempt, { timeout, every: 300 }).catch((error) => {
    throw new Error(errorMessage(error) + lastError)
  })
}
