// Lets the waits and writes of a rebuild outlast an outage of the API server or of an image registry.
import type { V1Pod } from '@kubernetes/client-node'
import { errorMessage, type KdrError } from '../../../errors.ts'
import type { DeployRequest } from '../../../ports/platform.ts'
import { retry } from '../../../ports/retry.ts'
import { type Millis, seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { findPodStartFailure, getPodWaitReason } from '../read/pods.ts'
import { isTransientKubeError } from '../retry.ts'

export type RebuildWait = Pick<DeployRequest, 'report' | 'stallTimeout' | 'confirmLock'>

const REBUILD_RETRY_INTERVAL_MS = seconds(1)
/** Ends an attempt whose connection has stalled. An attempt makes several requests. */
const REBUILD_ATTEMPT_TIMEOUT_MS = seconds(30)

/** Repeats `ask` until the API server answers. If it writes, a second attempt must change nothing more. */
export const askThroughOutages = async <T>(
  ask: (signal: AbortSignal) => Promise<T>,
  { report, stallTimeout = 0, confirmLock }: RebuildWait,
  signal: AbortSignal,
): Promise<T> => {
  const attempt = async (): Promise<T> => {
    // During an outage the Lease may expire, and a colleague may take it.
    await confirmLock?.()
    return ask(AbortSignal.any([signal, systemClock.deadline(REBUILD_ATTEMPT_TIMEOUT_MS)]))
  }
  const answer = await retry(systemClock, attempt, {
    when: (error) => !signal.aborted && isTransientKubeError(error),
    every: REBUILD_RETRY_INTERVAL_MS,
    timeout: stallTimeout,
    signal,
    onWait: (error) => report?.(`waiting for the API server: ${errorMessage(error)}`),
  })
  await confirmLock?.()
  return answer
}

/** The image's name is wrong, or the registry has refused it. Another pull would fail in the same way. */
const FINAL_PULL_PATTERN =
  /InvalidImageName|ErrImageNeverPull|not found|manifest unknown|unauthorized|denied|forbidden|no basic auth/i

const isPullFinal = (pod: V1Pod): boolean => {
  const waiting = getPodWaitReason(pod)
  return FINAL_PULL_PATTERN.test(`${waiting?.reason}: ${waiting?.message}`)
}

/**
 * Returns a check that throws `image-missing` or `start-failed` if a pod will not start. It returns the failure of a
 * pull that the kubelet may still repeat with success, or null if there is none.
 */
export const createPodStartCheck = (client: KubeClient, { stallTimeout = 0 }: RebuildWait) => {
  const firstFailedAt = new Map<string | undefined, Millis>()
  return async (pods: readonly V1Pod[], signal: AbortSignal): Promise<KdrError | null> => {
    let failedPull: KdrError | null = null
    for (const pod of pods) {
      const failure = await findPodStartFailure(client, pod, signal)
      if (failure === null) continue
      const now = systemClock.monotonic()
      const since = firstFailedAt.get(pod.metadata?.name) ?? now
      if (failure.code !== 'image-missing' || isPullFinal(pod) || now - since >= stallTimeout) throw failure
      firstFailedAt.set(pod.metadata?.name, since)
      failedPull ??= failure
    }
    return failedPull
  }
}
