// Waits that always end: for one response until a timeout, or for the first responses of several brokers.
import { raceAbort } from '../../../ports/async.ts'
import type { Millis } from '../../../units.ts'

/** A request whose caller has stopped waiting, and whose connection stays open for the answer. */
export interface LateAnswer {
  /** Rejects if the connection ends first. */
  readonly answer: Promise<unknown>
  hangUp(): void
}

/**
 * Returns the promise's result, or rejects with a timeout error or the signal's reason. It leaves no timer or listener
 * behind. The timeout starts again at `getThrottleEnd()`, because the broker reads no request before.
 */
export const awaitResponse = <T>(
  promise: Promise<T>,
  durationMs: Millis,
  signal: AbortSignal,
  buildTimeoutError: () => Error,
  getThrottleEnd: () => Millis = () => Number.NEGATIVE_INFINITY,
): Promise<T> => {
  let timer: NodeJS.Timeout | undefined
  const limited = new Promise<T>((resolve, reject) => {
    const onTimeout = () => {
      const timeLeft = getThrottleEnd() + durationMs - performance.now()
      if (timeLeft > 0) timer = setTimeout(onTimeout, timeLeft)
      else reject(buildTimeoutError())
    }
    timer = setTimeout(onTimeout, durationMs)
    promise.then(resolve, reject)
  })
  return raceAbort(limited, signal).finally(() => clearTimeout(timer))
}

/** Waits for the promise for at most `durationMs`, and returns whether it is still pending. */
export const isPendingAfter = (promise: Promise<unknown>, durationMs: Millis): Promise<boolean> =>
  new Promise((resolve) => {
    const timer = setTimeout(() => resolve(true), durationMs)
    const settled = () => {
      clearTimeout(timer)
      resolve(false)
    }
    promise.then(settled, settled)
  })

/**
 * Returns the successful responses in order of arrival. It waits until all promises have settled, but at most `graceMs`
 * after the first success, so that a hung broker does not delay the caller. The list is empty only if all have failed.
 */
export const collectResponses = <T>(promises: readonly Promise<T>[], graceMs: Millis): Promise<readonly T[]> =>
  new Promise((resolve) => {
    const responses: T[] = []
    let pending = promises.length
    let timer: NodeJS.Timeout | undefined
    const finish = () => {
      clearTimeout(timer)
      resolve(responses)
    }
    const settled = () => {
      pending -= 1
      if (pending === 0) finish()
    }
    if (pending === 0) finish()
    for (const promise of promises) {
      promise.then((response) => {
        responses.push(response)
        timer ??= setTimeout(finish, graceMs)
        settled()
      }, settled)
    }
  })
