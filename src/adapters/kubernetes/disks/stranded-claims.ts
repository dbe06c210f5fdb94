// Replaces the volume claims of a StatefulSet's pod whose local volumes are on a Kubernetes node that no longer exists.
import { compact } from '../../../collections.ts'
import { STRANDED_PHASE } from '../../../model/node.ts'
import type { KubeClient } from '../client.ts'
import { deleteExactPod } from '../pod-writes.ts'
import { readPod } from '../read/pods.ts'
import type { ExpectedPod } from '../read/roster.ts'
import type { KubeSnapshot } from '../read/snapshot.ts'
import { findByName } from '../resources.ts'
import { deleteVolumeClaim } from './delete-claim.ts'
import { getClaimBacking } from './volumes.ts'

/** Leaves a claim alone whose Kubernetes node has come back. Throws `not-removed`. */
export const replaceStrandedClaims = async (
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
  // Before Kubernetes 1.27, the StatefulSet creates claims only together with a pod.
  const pod = await readPod(client, entry.name, signal)
  if (pod !== null && pod.spec?.nodeName === undefined) await deleteExactPod(client, pod, 1, signal)
}
