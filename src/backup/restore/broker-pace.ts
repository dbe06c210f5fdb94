// Tells a slow or throttled broker from a silent one. This decides only what the screen says, never when a load fails.

import { KIB, type Millis, seconds } from '../../units.ts'

/** kdr says what it is waiting for after this time. */
export const LOAD_STALL_NOTICE_MS: Millis = seconds(4)

/** The rate that kdr assumes before a broker's first answer: 1 Mbit/s. */
const ASSUMED_BYTES_PER_MS = (128 * KIB) / 1000
/** A request may take this many times longer than earlier ones suggest, because the brokers share kdr's link. */
const TRANSFER_TOLERANCE = 3
/** A request times out soon after this. */
const MAX_SILENCE_MS: Millis = seconds(30)
/** A quota does not delay every request, so kdr goes on naming it for this long after a pause. */
const THROTTLE_MEMORY_MS: Millis = seconds(10)

export interface SentRequest {
  readonly sentAt: Millis
  readonly bytes: number
}

export class BrokerPace {
  #answeredAt = Number.NEGATIVE_INFINITY
  #throttledUntil = Number.NEGATIVE_INFINITY
  /** The bytes and the time of the answered requests. Each answer halves the weight of the earlier ones. */
  #bytes = 0
  #took: Millis = 0

  recordAnswer(request: SentRequest, throttle: Millis, now: Millis): void {
    this.#bytes = this.#bytes / 2 + request.bytes
    this.#took = this.#took / 2 + this.#measureSilence(request, now)
    this.#answeredAt = now
    if (throttle > 0) this.#throttledUntil = now + throttle
  }

  isThrottled(now: Millis): boolean {
    return now < this.#throttledUntil + THROTTLE_MEMORY_MS
  }

  /** Whether the broker's oldest open request has waited for longer than its size and a quota explain. */
  isOverdue(oldest: SentRequest, now: Millis): boolean {
    const msPerByte = this.#bytes === 0 ? 1 / ASSUMED_BYTES_PER_MS : (TRANSFER_TOLERANCE * this.#took) / this.#bytes
    const allowed = Math.min(MAX_SILENCE_MS, LOAD_STALL_NOTICE_MS + oldest.bytes * msPerByte)
    return this.#measureSilence(oldest, now) >= allowed
  }

  /** A broker reads a request only after it has answered the one before, and after the pause that it has asked for. */
  #measureSilence({ sentAt }: SentRequest, now: Millis): Millis {
    return Math.max(0, now - Math.max(sentAt, this.#answeredAt, this.#throttledUntil))
  }
}
