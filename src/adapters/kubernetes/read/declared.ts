// How many pods a workload has by its manifest, even if it was scaled later.
import type { V1ObjectMeta } from '@kubernetes/client-node'
import { isJsonObject, type JsonObject } from '../objects.ts'

export const LAST_APPLIED = 'kubectl.kubernetes.io/last-applied-configuration'

interface Annotated {
  readonly metadata?: V1ObjectMeta
}

/** The manifest of the last `kubectl apply`; null: the annotation is missing or damaged. */
export const lastApplied = ({ metadata }: Annotated): JsonObject | null => {
  try {
    const manifest: unknown = JSON.parse(metadata?.annotations?.[LAST_APPLIED] ?? 'null')
    return isJsonObject(manifest) ? manifest : null
  } catch {
    return null
  }
}

/** As in the last `kubectl apply`; null: the annotation is missing. */
export const declaredReplicas = (workload: Annotated): number | null => {
  const said = lastApplied(workload) as { readonly spec?: { readonly replicas?: unknown } } | null
  const replicas = said === null ? null : (said.spec?.replicas ?? 1)
  return typeof replicas === 'number' && Number.isInteger(replicas) ? replicas : null
}
