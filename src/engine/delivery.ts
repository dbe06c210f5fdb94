// Delivers one message to one channel. PagerDuty, Opsgenie and Slack all ask for a retry after 429, 5xx and network errors.
import { TransientError, wordsOf } from '../errors.ts'
import type { Clock } from '../ports/clock.ts'
import { formatDuration, type Millis, minutes, seconds } from '../units.ts'

const ATTEMPT_TIMEOUT: Millis = seconds(10)
/** The pause doubles after each attempt. */
const BACKOFF = { first: seconds(1), longest: seconds(30) } as const
/** A service that takes messages but never answers in time would otherwise get the same one for hours. */
const RETRY_LIMIT: Millis = minutes(15)

/** Sends messages with retries, until `endWithin` sets a deadline for all of them. */
export class Deliveries {
  readonly #clock: Clock
  /** Ends the long pauses once there is a deadline. */
  readonly #ending = new AbortController()
  readonly #stop = new AbortController()
  #deadline: Millis = Number.POSITIVE_INFINITY

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** null: the service has accepted the message; otherwise why it was not delivered. `onRetry` gets the first error that kdr retries. */
  async deliver(send: (signal: AbortSignal) => Promise<void>, onRetry: (error: string) => void): Promise<string | null> {
    const clock = this.#clock
    const giveUpAt = clock.monotonic() + RETRY_LIMIT
    let backoff = BACKOFF.first
    for (let attempts = 1; ; attempts += 1) {
      const error = await this.#attempt(send)
      if (error === null) return null
      const why = `${error.message}${attempts === 1 ? '' : ` (${attempts} attempts)`}`
      if (!(error instanceof TransientError) || this.#stop.signal.aborted) return why
      const retryAfter = error.retryAfter ?? 0
      if (clock.monotonic() + Math.max(backoff, retryAfter) >= Math.min(giveUpAt, this.#deadline)) return why
      if (attempts === 1) onRetry(error.message)
      backoff = await this.#pause(backoff, retryAfter)
      if (this.#stop.signal.aborted) return why
    }
  }

  /** Leaves all messages this long. `interrupt` ends them earlier. Call `stop` once they are done. */
  endWithin(limit: Millis, interrupt?: AbortSignal): void {
    this.#deadline = this.#clock.monotonic() + limit
    const stop = () => this.stop()
    this.#clock.sleep(limit, interrupt === undefined ? this.#stop.signal : AbortSignal.any([interrupt, this.#stop.signal])).then(stop, stop)
    this.#ending.abort()
  }

  stop(): void {
    this.#ending.abort()
    this.#stop.abort()
  }

  async #attempt(send: (signal: AbortSignal) => Promise<void>): Promise<Error | null> {
    const stop = this.#stop.signal
    if (stop.aborted) return new Error('kdr has ended before it could send the message')
    const signal = this.#clock.deadline(ATTEMPT_TIMEOUT, stop)
    try {
      await send(signal)
      return null
    } catch (thrown) {
      if (stop.aborted) return new Error('kdr has ended before an answer came')
      if (!signal.aborted) return thrown instanceof TransientError ? thrown : new Error(wordsOf(thrown))
      const silent = `no answer within ${formatDuration(ATTEMPT_TIMEOUT)}`
      return thrown instanceof TransientError ? new TransientError(silent, { code: thrown.code }) : new Error(silent)
    }
  }

  /** Returns the next backoff. A new deadline cuts kdr's own pause short and starts the backoff again, but never the pause that the service asked for. */
  async #pause(backoff: Millis, retryAfter: Millis): Promise<Millis> {
    const clock = this.#clock
    const hadDeadline = this.#ending.signal.aborted
    const ignoreAbort = () => {}
    if (retryAfter > 0) await clock.sleep(retryAfter, this.#stop.signal).catch(ignoreAbort)
    if (backoff > retryAfter) await clock.sleep(backoff - retryAfter, (hadDeadline ? this.#stop : this.#ending).signal).catch(ignoreAbort)
    return hadDeadline === this.#ending.signal.aborted ? Math.min(backoff * 2, BACKOFF.longest) : BACKOFF.first
  }
}
