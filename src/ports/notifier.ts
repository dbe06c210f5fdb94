// Calls people: by chat, pager, email, or a command of the operator's own.
import type { Level, Page } from '../model/escalation.ts'
import type { Millis } from '../units.ts'

export interface Notifier {
  /** In the order in which they are called. */
  readonly levels: readonly Level[]
  /** A question that waits this long also calls people. */
  readonly patience: Millis
  /** Whether the service keeps an alert open until kdr resolves it. Such a service takes one key in each message. */
  keepsAlerts(level: number, channel: number): boolean
  /**
   * One attempt. Resolves when the service has accepted the message. Throws `page-failed`, as a `TransientError` if a retry may help, and
   * `bad-reference`. `level` and `channel` are places in the lists.
   */
  send(level: number, channel: number, page: Page, signal: AbortSignal): Promise<void>
}
