// Helpers for waiting on promises: with a signal or a timeout, several at a time, or one after the other.
import { setMaxListeners } from 'node:events'
import type { Millis } from '../units.ts'
import type { Clock } from './clock.ts'
import { observeQuotaWaits, reportQuotaWait } from './quota-waits.ts'

/** Keeps Node from ending the process if this promise is rejected before it is awaited, or is never awaited. */
export const suppressUnhandledRejection = <T>(work: Promise<T>): Promise<T> => {
  work.catch(() => {})
  return work
}

/**
 * Resolves with the result of the work, or rejects with the signal's reason as soon as it is aborted, even if the work
 * ignores the signal. The work itself is not undone.
 */
export const raceAbort = <T>(work: Promise<T>, signal: AbortSignal): Promise<T> =>
  new Promise((resolve, reject) => {
    const onAbort = () => reject(signal.reason)
    if (signal.aborted) onAbort()
    else signal.addEventListener('abort', onAbort, { once: true })
    work.then(resolve, reject).finally(() => signal.removeEventListener('abort', onAbort))
  })

interface CallLimits {
  readonly parent?: AbortSignal
  /** The error at the timeout. Default: that of the clock. */
  readonly buildError?: () => Error
}

/** Calls `call` with a signal, and rejects at the timeout even if the call ignores that signal. */
export const callWithin = async <T>(
  clock: Pick<Clock, 'deadline'>,
  timeout: Millis,
  call: (signal: AbortSignal) => Promise<T>,
  { parent, buildError }: CallLimits = {},
): Promise<T> => {
  const signal = clock.deadline(timeout, parent)
  return raceAbort(call(signal), signal).catch((error: unknown) => {
    // Use the caller's own error only if the time has run out, and not if the parent signal has ended the call.
    throw signal.aborted && !parent?.aborted ? (buildError?.() ?? error) : error
  })
}

/**
 * Runs `work` for each item, at most `concurrency` at a time. Rejects at the first error, but does not stop the calls
 * for the other items.
 */
export const forEachConcurrently = async <T>(
  items: Iterable<T>,
  concurrency: number,
  work: (item: T, at: number) => Promise<void>,
): Promise<void> => {
  const queue = items[Symbol.iterator]()
  let at = 0
  const worker = async (): Promise<void> => {
    for (let next = queue.next(); next.done !== true; next = queue.next()) await work(next.value, at++)
  }
  await Promise.all(Array.from({ length: concurrency }, worker))
}

/** A timeout whose end can be moved while it runs. */
export interface ExtendableTimeout {
  /** Aborted when the time is up, or as soon as the parent signal is. */
  readonly signal: AbortSignal
  /** Restarts the timeout with this length, even if it then ends earlier than before. */
  readonly restart: (length: Millis) => void
  /** Call this when the work is over. The signal is then never aborted. */
  readonly end: () => void
}

interface TimeoutExtension {
  /** Called each time the timeout runs out. Returns how much more time the work gets, or 0 or less for none. */
  readonly extend: () => Millis | Promise<Millis>
  /** The reason of the signal after the last timeout. Default: that of the clock. */
  readonly buildError?: () => Error
}

/** Starts a timeout of length `first`. Each time it runs out, `extend` may grant more time. */
export const startExtendableTimeout = (
  clock: Clock,
  first: Millis,
  parent: AbortSignal | undefined,
  { extend, buildError }: TimeoutExtension,
): ExtendableTimeout => {
  const controller = new AbortController()
  setMaxListeners(0, controller.signal)
  let timer: AbortSignal | undefined
  let ended = false
  observeQuotaWaits(controller.signal, (wait) => reportQuotaWait(timer, wait))
  const onTimeout = async (): Promise<void> => {
    const granted = parent?.aborted ? 0 : extend()
    const more = typeof granted === 'number' ? granted : await granted.catch(() => 0)
    if (ended) return
    if (parent?.aborted) controller.abort(parent.reason)
    else if (more > 0) restart(more)
    else controller.abort(buildError?.() ?? timer?.reason)
  }
  const restart = (length: Millis): void => {
    if (ended) return
    timer?.removeEventListener('abort', onTimeout)
    timer = clock.deadline(length, parent)
    if (timer.aborted) void onTimeout()
    else timer.addEventListener('abort', onTimeout, { once: true })
  }
  const end = (): void => {
    ended = true
    timer?.removeEventListener('abort', onTimeout)
  }
  restart(first)
  return { signal: controller.signal, restart, end }
}

/** Maps items with at most `concurrency` calls at a time, and returns the results in the order of the items. */
export const mapConcurrently = async <T, U>(
  items: readonly T[],
  concurrency: number,
  work: (item: T) => Promise<U>,
): Promise<readonly U[]> => {
  const results = new Array<U>(items.length)
  await forEachConcurrently(items, Math.min(concurrency, items.length), async (item, at) => {
    results[at] = await work(item)
  })
  return results
}

/**
 * Returns a new signal that is aborted when any of these is. It has no limit on listeners, because hundreds of requests
 * may share it.
 */
export const createSharedSignal = (...signals: AbortSignal[]): AbortSignal => {
  const shared = AbortSignal.any(signals)
  setMaxListeners(0, shared)
  observeQuotaWaits(shared, (wait) => Promise.all(signals.map((signal) => reportQuotaWait(signal, wait))))
  return shared
}

/** Runs each task after the one before has ended, with or without an error. */
export const createSerialQueue = () => {
  let last: Promise<unknown> = Promise.resolve()
  return <T>(task: () => Promise<T>): Promise<T> => {
    const result = last.then(task)
    last = result.catch(() => {})
    return result
  }
}
