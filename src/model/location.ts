// Says where a cluster runs: in which Kubernetes cluster and namespace, or on which Docker engine. The name of a cluster
// does not tell that, because a configuration without a context follows the current one.
import { compact } from '../collections.ts'
import type { Instant } from '../units.ts'
import { shellQuote } from './escaping.ts'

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

export const getLocationAddress = (location: PlatformLocation): string =>
  'server' in location ? location.server : location.engine

/** Returns the location in the first line of a journal. Older releases have it only in their identity. */
export const readRunLocation = (started: {
  readonly platform: string
  readonly identity: string
  readonly location?: PlatformLocation
}): PlatformLocation | undefined => {
  const [, context, server] = /^(.*)\|([^|]*)\|[^|]*$/s.exec(started.identity) ?? []
  return started.location ?? (started.platform === 'kubernetes' && context && server ? { context, server } : undefined)
}

/** A place in which kdr has seen a cluster's brokers. */
export interface ClusterSighting {
  readonly at: Instant
  readonly location: PlatformLocation
}

/** Where a diagnosis has looked, and where kdr on this machine last saw a broker of the cluster run, if it ever has. */
export interface Whereabouts {
  readonly looked: PlatformLocation
  readonly lastSeen: PlatformLocation | null
}

/**
 * Compares two locations. Two names of a context may mean one server. Tunnels to two servers may use the same local
 * port, so on a loopback address the names count too.
 */
export const isSameLocation = (one: PlatformLocation, other: PlatformLocation): boolean => {
  const address = getLocationAddress(one)
  const names = compact([one, other].map((each) => ('server' in each ? each.namespace : each.project)))
  const isOtherTunnel = /\/\/(?:localhost|127\.[\d.]+|\[::1\]):/.test(address) && one.context !== other.context
  return address === getLocationAddress(other) && new Set(names).size <= 1 && !isOtherTunnel
}

export const hasMoved = ({ looked, lastSeen }: Whereabouts): boolean =>
  lastSeen !== null && !isSameLocation(looked, lastSeen)

/** Where a printed command must act. Without `context` or `kubeconfig`, it uses the user's default. */
export interface KubectlPlace {
  /** Null for an object that has no namespace. If omitted, the operator has to fill it in. */
  readonly namespace?: string | null
  readonly context?: string | null
  readonly kubeconfig?: string | null
}

/** Formats a kubectl command. Code without the commands of the platform can pass the `target` of a survey. */
export const formatKubectlAt = (
  { location = {} }: { readonly location?: KubectlPlace | undefined },
  args: string,
): string => {
  const { namespace = 'NAMESPACE', context, kubeconfig } = location
  const flags = Object.entries({ '-n': namespace, '--context': context, '--kubeconfig': kubeconfig })
  return ['kubectl', ...flags.flatMap(([flag, value]) => (value ? [flag, shellQuote(value)] : [])), args].join(' ')
}

export const describeMove = (from: PlatformLocation): string =>
  `kdr last saw this cluster somewhere else: in ${formatLocation(from)}`
