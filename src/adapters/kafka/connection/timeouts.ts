// Waits that always end: for one response until a timeout, or for the first responses of several brokers.
import { raceAbort } from '../../../ports/async.ts'
import type { Millis } from '../../../units.ts'

/** The promise's result, or a timeout error, or the signal's reason. Leaves no timer or listener behind. */
export const awaitResponse = <T>(
  promise: Promise<T>,
  durationMs: Millis,
  signal: AbortSignal,
  buildTimeoutError: () => Error,
): Promise<T> => {
  let timer: NodeJS.Timeout | undefined
  const limited = new Promise<T>((resolve, reject) => {
    timer = setTimeout(() => reject(buildTimeoutError()), durationMs)
    promise.then(resolve, reject)
  })
  return raceAbort(limited, signal).finally(() => clearTimeout(timer))
}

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
 * The responses that have arrived when all promises have settled, or a grace period after the first success: a hung
 * broker must not hold up the others. In order of arrival; empty only if all failed.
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
