// Waits that always end: for one response until a timeout, or for the first responses of several brokers.
import type { Millis } from '../../../units.ts'

/** The promise's result, or a timeout error, or the signal's reason. Leaves no timer or listener behind. */
export const awaitResponse = <T>(promise: Promise<T>, durationMs: Millis, signal: AbortSignal, buildTimeoutError: () => Error): Promise<T> =>
  new Promise((resolve, reject) => {
    const finish = (settle: () => void) => {
      clearTimeout(timer)
      signal.removeEventListener('abort', onAbort)
      settle()
    }
    const onAbort = () => finish(() => reject(signal.reason))
    const timer = setTimeout(() => finish(() => reject(buildTimeoutError())), durationMs)
    signal.addEventListener('abort', onAbort, { once: true })
    if (signal.aborted) onAbort()
    promise.then(
      (value) => finish(() => resolve(value)),
      (error) => finish(() => reject(error)),
    )
  })

export const isPendingAfter = (promise: Promise<unknown>, durationMs: Millis): Promise<boolean> =>
  new Promise((resolve) => {
    const timer = setTimeout(() => resolve(true), durationMs)
    const settled = () => {
      clearTimeout(timer)
      resolve(false)
    }
    promise.then(settled, settled)
  })

/** The promise's result, or the signal's reason as soon as it is aborted. */
export const awaitUnlessAborted = <T>(promise: Promise<T>, signal: AbortSignal): Promise<T> =>
  new Promise((resolve, reject) => {
    const onAbort = () => reject(signal.reason)
    signal.addEventListener('abort', onAbort, { once: true })
    if (signal.aborted) onAbort()
    promise.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort))
  })

/** Rejects with the signal's reason as soon as it is aborted. */
export const sleepUnlessAborted = (durationMs: Millis, signal: AbortSignal): Promise<void> =>
  new Promise((resolve, reject) => {
    const onAbort = () => {
      clearTimeout(timer)
      reject(signal.reason)
    }
    const timer = setTimeout(() => {
      signal.removeEventListener('abort', onAbort)
      resolve()
    }, durationMs)
    signal.addEventListener('abort', onAbort, { once: true })
    if (signal.aborted) onAbort()
  })

/**
 * The responses that have arrived when all promises have settled, or a grace period after the first success: a hung broker must not hold up the others. In
 * order of arrival; empty only if all failed.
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
