// Replaces the volume claims of a node whose volumes are lost, or are on a Kubernetes node that no longer exists.
import { compact } from '../../../collections.ts'
import { STRANDED_PHASE } from '../../../model/node.ts'
import { seconds } from '../../../units.ts'
import type { KubeClient } from '../client.ts'
import { deleteExactPod, stopNodePod } from '../pod-writes.ts'
import { readPod } from '../read/pods.ts'
import type { ExpectedPod } from '../read/roster.ts'
import type { KubeSnapshot } from '../read/snapshot.ts'
import { findByName } from '../resources.ts'
import { replaceLostClaims } from '../strimzi/pod-set-writes.ts'
import { deleteVolumeClaim } from './delete-claim.ts'
import { getClaimBacking } from './volumes.ts'

/**
 * Gives a node new volume claims for lost and for stranded ones. A claim is stranded if the Kubernetes node of its
 * volume is gone. kdr deletes those first, unless that Kubernetes node has come back. Throws `not-removed`, and the
 * errors of `stopNodePod`.
 */
export const replaceVolumeClaims = async (
  client: KubeClient,
  { entry, snapshot }: { readonly entry: ExpectedPod; readonly snapshot: KubeSnapshot },
  claims: readonly string[],
  signal: AbortSignal,
): Promise<void> => {
  const stranded = claims.filter(
    (name) => getClaimBacking(entry, name, client.namespace, snapshot).phase === STRANDED_PHASE,
  )
  for (const claim of compact(stranded.map((name) => findByName(snapshot.claims, name))))
    await deleteVolumeClaim(client, claim, signal)

  if (entry.strimzi !== undefined) {
    // A scheduled pod keeps its claims from being deleted, so it is stopped. Its successor cannot be scheduled with
    // these claims, and so does not block them.
    if (entry.pod?.spec?.nodeName !== undefined)
      await stopNodePod(
        client,
        { name: entry.name, uid: null },
        entry,
        { grace: seconds(30), evenIfEnded: true },
        signal,
      )
    return replaceLostClaims(client, entry.strimzi, claims, signal)
  }

  // Before Kubernetes 1.27, a StatefulSet creates claims only together with a pod, so the waiting pod is deleted.
  const pod = await readPod(client, entry.name, signal)
  if (pod !== null && pod.spec?.nodeName === undefined) await deleteExactPod(client, pod, 1, signal)
}
