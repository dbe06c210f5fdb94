// With minReadySeconds, an OrderedReady StatefulSet creates a pod only when each lower one has been ready for that long.
import type { V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import { type Instant, type Millis, seconds, toInstantOrNull } from '../../../units.ts'

/** Returns how long each pod delays the next one after it has become ready. */
export const getMinReadyDelay = (statefulSet: V1StatefulSet | null): Millis =>
  statefulSet?.spec?.podManagementPolicy === 'Parallel' ? 0 : seconds(statefulSet?.spec?.minReadySeconds ?? 0)

/** Returns how much longer this ready pod delays the next one. It is 0 for a pod that is not ready. */
export const computeMinReadyLeft = (pod: V1Pod | null, statefulSet: V1StatefulSet | null, now: Instant): Millis => {
  const ready = pod?.status?.conditions?.find(({ type, status }) => type === 'Ready' && status === 'True')
  const [since, delay] = [toInstantOrNull(ready?.lastTransitionTime), getMinReadyDelay(statefulSet)]
  return since === null ? 0 : Math.min(delay, Math.max(0, since + delay - now))
}

/**
 * Returns the longest time for which lower pods can delay this ordinal. The StatefulSet's controller looks again only
 * every minReadySeconds, and its first look may come just too early, so each pod counts twice.
 */
export const computeMaxMinReadyWait = (statefulSet: V1StatefulSet | null, ordinal: number): Millis =>
  statefulSet === null ? 0 : 2 * getMinReadyDelay(statefulSet) * ordinal
