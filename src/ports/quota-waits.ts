// Tells the code above an adapter that a request waits for a Kafka quota. The wait is reported on the request's signal,
// so it reaches exactly the deadlines and the task that this request belongs to.
import type { Millis } from '../units.ts'

export interface QuotaWait {
  /** The broker that has asked for the wait. */
  readonly endpoint: string
  /** Kafka's name of the waiting request, such as `CreateTopics`. */
  readonly request: string
  readonly duration: Millis
  /** Resolves when the wait is over or was cancelled. It never rejects. */
  readonly ended: Promise<void>
}

/** If an observer returns a promise that rejects, the waiting request is not sent, and fails with that error. */
export type QuotaObserver = (wait: QuotaWait) => unknown

const observers = new WeakMap<AbortSignal, Set<QuotaObserver>>()

/** Calls `observer` whenever a request with this signal waits. Returns a function that removes the observer. */
export const observeQuotaWaits = (signal: AbortSignal, observer: QuotaObserver): (() => void) => {
  const all = observers.get(signal) ?? new Set()
  observers.set(signal, all.add(observer))
  return () => void all.delete(observer)
}

export const reportQuotaWait = (signal: AbortSignal | undefined, wait: QuotaWait): Promise<unknown> =>
  Promise.all(Array.from((signal && observers.get(signal)) ?? [], (observer) => observer(wait)))
