// A read of kdr that a broker has left unanswered, although it answered other requests.
import type { Instant } from '../units.ts'

export interface OwedAnswer {
  readonly broker: number
  readonly needs: 'zookeeper' | 'disk'
  /** The name of the request, such as `ListOffsets`. */
  readonly request: string
  /** The request waits for one of these. It is empty if the request has named no partition. */
  readonly partitions: readonly string[]
  readonly sentAt: Instant
  /** True if a kdr process still waits for the answer. Otherwise kdr only remembers the read. */
  readonly isWaiting: boolean
  /** True if backups no longer ask again. */
  readonly isAtLimit: boolean
  /** A sentence that says when kdr asks again, or how to make it ask. */
  readonly nextTry: string
}
