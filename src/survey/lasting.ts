// Tells a lasting difference between servers from one that passes. Every change reaches them at different moments.

import type { Clock } from '../ports/clock.ts'
import { poll } from '../ports/retry.ts'
import { seconds } from '../units.ts'

/** How long a difference must stay the same to count. */
export const LASTING_MS = seconds(4)

/**
 * Returns those of `found` that every further look of the next seconds shows again. `lookAgain` gets the remaining
 * ones, and is not called if there are none.
 */
export const keepLasting = async <T>(
  clock: Clock,
  found: readonly T[],
  lookAgain: (suspects: readonly T[]) => Promise<readonly T[]>,
  signal: AbortSignal,
  timeout = LASTING_MS,
): Promise<readonly T[]> => {
  let suspects = found
  const narrow = async (attempt: number) => {
    if (attempt === 1) return suspects
    const current = new Set((await lookAgain(suspects)).map((each) => JSON.stringify(each)))
    suspects = suspects.filter((each) => current.has(JSON.stringify(each)))
    return suspects
  }
  return poll(clock, narrow, { until: ({ length }) => length === 0, every: seconds(0.5), timeout, signal })
}
