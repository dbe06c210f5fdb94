// Honours the throttle time of Kafka's responses. A broker that finds a quota exceeded answers at once, and then reads
// nothing from that connection for the time that it names (KIP-219). That is no silence, so no timeout counts it.
import { createSharedSignal, suppressUnhandledRejection } from '../../../ports/async.ts'
import { reportQuotaWait } from '../../../ports/quota-waits.ts'
import type { Millis } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'

/**
 * A broker never sends a batch that is larger than the quota allows, so a throttled fetch may be repeated for ever.
 * Its wait is therefore not reported, and its caller's deadline keeps running.
 */
const UNREPORTED_REQUEST = 'Fetch'

export class Throttle {
  readonly #closed: AbortSignal | undefined
  #endpoint = ''
  #until = Number.NEGATIVE_INFINITY

  /** `closed` ends all waits. */
  constructor(closed?: AbortSignal) {
    this.#closed = closed
  }

  /** The `performance.now()` at which the broker reads requests again. */
  get until(): Millis {
    return this.#until
  }

  get remaining(): Millis {
    return Math.max(0, this.#until - performance.now())
  }

  /** Takes the throttle time of a response. */
  record(endpoint: string, duration: Millis): void {
    if (duration <= this.remaining) return
    this.#endpoint = endpoint
    this.#until = performance.now() + duration
  }

  /** Returns when a request may be sent. Rejects with the reason of the signal, or with an observer's error. */
  async wait(request: string, signal: AbortSignal): Promise<void> {
    while (this.remaining > 0) {
      const cancelled = new AbortController()
      const closed = this.#closed === undefined ? [] : [this.#closed]
      const sleeping = systemClock.sleep(this.remaining, createSharedSignal(signal, cancelled.signal, ...closed))
      const ended = sleeping.catch(() => {})
      await Promise.all([sleeping, this.#report(request, signal, ended)]).finally(() => cancelled.abort())
    }
  }

  /** Reports the wait of requests that are already sent or queued, and so cannot be held back. */
  announce(request: string, signal: AbortSignal): void {
    const ended = new Promise<void>((resolve) => setTimeout(resolve, this.remaining).unref())
    void suppressUnhandledRejection(this.#report(request, signal, ended))
  }

  async #report(request: string, signal: AbortSignal, ended: Promise<void>): Promise<void> {
    if (request !== UNREPORTED_REQUEST)
      await reportQuotaWait(signal, { endpoint: this.#endpoint, request, duration: this.remaining, ended })
  }
}
