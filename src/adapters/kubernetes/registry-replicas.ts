// Finds out how many instances a Schema Registry should have after it was scaled to 0.
import type { KubernetesObject } from '@kubernetes/client-node'
import { getDeclaredReplicas } from './objects.ts'
import type { ExpectedPod } from './read/roster.ts'
import { readKubeManifests } from './rebuild/manifests.ts'

const readManifestReplicas = (
  files: readonly string[],
  kind: string,
  { metadata }: KubernetesObject,
): number | null => {
  try {
    const manifest = readKubeManifests(files, metadata?.namespace ?? '').find(
      (each) =>
        each.kind === kind && each.metadata.name === metadata?.name && each.metadata.namespace === metadata.namespace,
    )
    const { replicas } = (manifest as { readonly spec?: { readonly replicas?: unknown } } | undefined)?.spec ?? {}
    return typeof replicas === 'number' ? replicas : null
  } catch {
    // Unreadable manifests must not keep the registry down. kdr doctor reports them.
    return null
  }
}

/**
 * Returns the replicas in the configured manifests, or else those of the last `kubectl apply`. The result is 1 if
 * neither names any, and for every node other than a registry that was scaled to 0.
 */
export const findRegistryReplicas = (
  { roles, deployment, statefulSet }: Pick<ExpectedPod, 'roles' | 'deployment' | 'statefulSet'>,
  manifests: readonly string[] = [],
): number => {
  const workload = deployment ?? statefulSet
  if (workload?.spec?.replicas !== 0 || roles.join() !== 'schema-registry') return 1
  return (
    readManifestReplicas(manifests, deployment ? 'Deployment' : 'StatefulSet', workload) ||
    getDeclaredReplicas(workload) ||
    1
  )
}
