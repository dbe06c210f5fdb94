// Says where a cluster runs: in which Kubernetes cluster and namespace, or on which Docker engine. The name of a cluster
// does not tell that, because a configuration without a context follows the current one.
import { compact } from '../collections.ts'

interface KubernetesLocation {
  /** Null if kdr runs in a pod of that Kubernetes cluster. */
  readonly context: string | null
  readonly server: string
  /** Only the journals of older releases lack it. */
  readonly namespace?: string
  /** The file that the configuration names, if any. */
  readonly kubeconfig?: string
}

interface DockerLocation {
  /** Null if no Docker context names the engine. */
  readonly context: string | null
  readonly engine: string
  readonly project: string
}

export type PlatformLocation = KubernetesLocation | DockerLocation

export const formatLocation = (location: PlatformLocation): string =>
  compact([
    location.context !== null && `context ${location.context}`,
    ...('server' in location
      ? [`server ${location.server}`, location.namespace !== undefined && `namespace ${location.namespace}`]
      : [`Docker engine ${location.engine}`, `project ${location.project}`]),
  ]).join(', ')
