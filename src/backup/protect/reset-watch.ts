// Decides when kdr protect compares the cluster with its store, and keeps the open losses in its status. A comparison
// costs many requests, so it needs a reason: the start, a backup by another process, a sign of a loss, a deleted
// topic, or an open loss.
import { advise, kdr } from '../../model/advice.ts'
import { formatBoundedLoss } from '../../model/loss.ts'
import { type Instant, minutes } from '../../units.ts'
import { hasElapsed, type ProtectSetup, type ProtectStatus } from './status.ts'

const RESET_RECHECK_INTERVAL_MS = minutes(1)
/** For this long after a deletion of topics, kdr looks for consumers that show it to be a loss. */
const DELETION_WATCH_MS = minutes(15)

export class ResetWatch {
  readonly #setup: ProtectSetup
  readonly #status: ProtectStatus
  #last: { readonly reason: string; readonly at: Instant; readonly hasFailed: boolean } | null = null
  /** The last backup before the comparisons began to fail. */
  #uncompared: string | undefined
  /** When a backup last lacked a topic of the one before. */
  #deletedAt: Instant | null = null

  constructor(setup: ProtectSetup, status: ProtectStatus) {
    this.#setup = setup
    this.#status = status
  }

  /** Whether the last comparison was complete, and has found no open reset. */
  get showsNoReset(): boolean {
    return this.#last?.hasFailed === false && this.#status.reset === null
  }

  /** Compares at once for a new `reason`, and at most once a minute for the same one. */
  async check(reason: string, signal: AbortSignal, lastBackup?: string): Promise<void> {
    const [{ noteLosses, ports }, status] = [this.#setup, this.#status]
    if (this.#last?.reason === reason && !hasElapsed(ports.clock, this.#last.at, RESET_RECHECK_INTERVAL_MS)) return
    const found = await noteLosses?.(signal, this.#uncompared)
    const hasFailed = found?.isComplete !== true
    this.#last = { reason, at: ports.clock.now(), hasFailed }
    this.#uncompared = hasFailed ? (this.#uncompared ?? lastBackup) : undefined
    if (!found) return

    const { reset, lostRecords, isMinimum } = found
    const warn = (loss: string) => status.log('warning', advise`${loss}; ${kdr('diagnose')} lists your choices`)
    if (reset !== null && reset !== status.reset) warn(reset)
    if (reset === null && status.reset !== null) status.log('info', 'the reset is settled')
    if (lostRecords > status.lostRecords)
      warn(`the cluster has lost ${formatBoundedLoss(lostRecords, isMinimum, 'backed-up record')}`)
    status.reset = reset
    status.lostRecords = lostRecords
  }

  /**
   * Compares again after a backup has found a truncation that the last comparison has missed. A backup fetches the last
   * batch of every log, and its manifest now tells the comparison where to look.
   */
  async checkTruncation(backup: string, signal: AbortSignal): Promise<void> {
    if (this.showsNoReset && this.#status.lostRecords === 0) await this.check(`${backup} shows a truncation`, signal)
  }

  /** Makes the next rounds compare, because topics with records have been deleted. */
  watchDeletion(): void {
    this.#deletedAt = this.#setup.ports.clock.now()
  }

  /** Repeats the last comparison if it has failed or has found a loss, and for a while after a deletion. */
  async recheck(signal: AbortSignal): Promise<void> {
    const hasDeletion =
      this.#deletedAt !== null && !hasElapsed(this.#setup.ports.clock, this.#deletedAt, DELETION_WATCH_MS)
    const isOpen = this.#last !== null && (!this.showsNoReset || this.#status.lostRecords > 0)
    if (isOpen || hasDeletion) await this.check(this.#last?.reason ?? 'deletion', signal)
  }
}
