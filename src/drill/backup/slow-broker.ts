// Lets a drill wait for a slow broker while it restores a real backup into a temporary cluster. That cluster's single
// broker has to open all partitions of the real cluster, which can take minutes. Meanwhile a step of the restore cannot
// read their offsets, and fails. An operator would choose "look again" then, and this handler does the same.
import type { EventSink } from '../../engine/events.ts'
import type { FailureHandler } from '../../engine/interaction.ts'
import type { Clock } from '../../ports/clock.ts'
import { type Millis, minutes, seconds } from '../../units.ts'

const SLOW_BROKER_RETRY_INTERVAL_MS = seconds(5)
const SLOW_BROKER_RETRY_TIMEOUT_MS = minutes(15)

/**
 * Returns a failure handler that retries a step if it could not read the cluster and has not changed anything yet. Any
 * other failure stops the restore. Pass all events of the restore to `sink`.
 */
export const createSlowBrokerHandler = (
  clock: Pick<Clock, 'monotonic' | 'sleep'>,
): FailureHandler & { readonly sink: EventSink } => {
  const startedSteps = new Set<string>()
  const firstFailures = new Map<string, Millis>()
  let isRetryable = false

  return {
    by: 'policy',
    sink: (event) => {
      // A step journals its intent right before it changes something.
      if (event.type === 'step.intent') startedSteps.add(event.key)
      if (event.type === 'step.failed') isRetryable = event.kind === 'unknown' && !startedSteps.has(event.key)
    },
    choose: async ({ key }, signal) => {
      const since = firstFailures.get(key) ?? clock.monotonic()
      firstFailures.set(key, since)
      if (!isRetryable || clock.monotonic() - since >= SLOW_BROKER_RETRY_TIMEOUT_MS) return { choice: 'stop' }

      await clock.sleep(SLOW_BROKER_RETRY_INTERVAL_MS, signal)
      return { choice: 'look' }
    },
  }
}
