// Decides when kdr protect compares the cluster with its store, and keeps the open reset in its status. A comparison
// costs many requests, so it needs a reason: the start, a backup by another process, a sign of a loss, or an open reset.
import { advise, kdr } from '../../model/advice.ts'
import { type Instant, minutes } from '../../units.ts'
import { hasElapsed, type ProtectSetup, type ProtectStatus } from './status.ts'

const RECHECK_INTERVAL_MS = minutes(1)

export class ResetWatch {
  readonly #setup: ProtectSetup
  readonly #status: ProtectStatus
  #last: { readonly reason: string; readonly at: Instant; readonly hasFailed: boolean } | null = null

  constructor(setup: ProtectSetup, status: ProtectStatus) {
    this.#setup = setup
    this.#status = status
  }

  /** Compares at once for a new `reason`, and at most once a minute for the same one. */
  async check(reason: string, signal: AbortSignal): Promise<void> {
    const [{ noteLosses, ports }, status] = [this.#setup, this.#status]
    if (this.#last?.reason === reason && !hasElapsed(ports.clock, this.#last.at, RECHECK_INTERVAL_MS)) return
    const reset = await noteLosses?.(signal)
    this.#last = { reason, at: ports.clock.now(), hasFailed: reset === undefined }
    if (reset === undefined) return
    if (reset !== null && reset.text !== status.reset?.text)
      status.log('warning', advise`${reset.text}; ${kdr('diagnose')} lists your choices`)
    if (reset === null && status.reset !== null) status.log('info', 'the reset is settled')
    status.reset = reset
  }

  /** Repeats the last comparison if it has failed or has found a reset. */
  async recheck(signal: AbortSignal): Promise<void> {
    if (this.#last !== null && (this.#last.hasFailed || this.#status.reset !== null))
      await this.check(this.#last.reason, signal)
  }
}
