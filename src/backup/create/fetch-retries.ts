// Decides how long a backup repeats a failed fetch before it records a gap.

import { hasCode, type KdrError } from '../../errors.ts'
import type { Clock } from '../../ports/clock.ts'
import { DEFAULT_STALL_TIMEOUT_MS } from '../../ports/retry.ts'
import { type Millis, seconds } from '../../units.ts'

/** The broker is down, the partition has no leader, or the leader cannot read it. This outlasts an election. */
const REFUSED_TIMEOUT_MS = seconds(30)

type FailureKind = 'unanswered' | 'refused'

export const isUnansweredError = (error: unknown): boolean =>
  error instanceof Error && (hasCode(error, 'broker-silent', 'broker-unreachable') || isUnansweredError(error.cause))

/**
 * The time that is left for retries. All partitions share it, so that a broker that stays down does not delay thousands
 * of them one by one. For the same reason, only a retry that succeeds renews it, and not the fetches from other
 * brokers.
 */
export class FetchRetryBudget {
  readonly #clock: Clock
  readonly #timeouts: Record<FailureKind, Millis>
  readonly #spent: Record<FailureKind, Millis> = { unanswered: 0, refused: 0 }
  /** Time before this is already counted, so partitions that wait together spend it only once. */
  readonly #countedUntil = { unanswered: Number.NEGATIVE_INFINITY, refused: Number.NEGATIVE_INFINITY }

  constructor(clock: Clock, stallTimeout = DEFAULT_STALL_TIMEOUT_MS) {
    this.#timeouts = { unanswered: stallTimeout, refused: REFUSED_TIMEOUT_MS }
    this.#clock = clock
  }

  /** Begins to count the attempts of one fetch. */
  begin() {
    // A fetch also counts its own time, which the successes of other partitions do not renew.
    const ownSpent = new Map<FailureKind, Millis>()
    let since = this.#clock.monotonic()
    return {
      /** Counts a failed attempt, and returns whether there is time for another. */
      spend: (error: KdrError): boolean => {
        const kind = isUnansweredError(error) ? 'unanswered' : 'refused'
        const now = this.#clock.monotonic()
        const own = (ownSpent.get(kind) ?? 0) + now - since
        ownSpent.set(kind, own)
        this.#spent[kind] += now - Math.max(since, this.#countedUntil[kind])
        this.#countedUntil[kind] = now
        since = now
        return Math.max(own, this.#spent[kind]) < this.#timeouts[kind]
      },
      renew: (): void => {
        for (const kind of ownSpent.keys()) this.#spent[kind] = 0
      },
    }
  }
}
