// Connects to addresses that are valid inside a Kubernetes cluster, such as `kafka-0.kafka-headless`. If kdr runs in a
// pod of that cluster, it connects directly. Otherwise it finds the pod through the API server, and opens a
// port-forward tunnel to it.
import { lookup } from 'node:dns'
import { connect, isIP, type LookupFunction } from 'node:net'
import type { Duplex } from 'node:stream'
import type { V1Pod, V1Service } from '@kubernetes/client-node'
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import type { ReceiveBuffer } from '../../../ports/platform.ts'
import type { Millis } from '../../../units.ts'
import { isLoopbackAddress, isLoopbackHost } from '../../nodes/environment.ts'
import { systemClock } from '../../system/clock.ts'
import { buildOnReadOptions, createDeferredSocket } from '../../system/streams.ts'
import type { KubeClient } from '../client.ts'
import { nullIfNotFound } from '../objects.ts'
import { isPodReady, readPod } from '../read/pods.ts'
import { formatLabelSelector } from '../read/roster.ts'
import { getResource, listResourcePage } from '../resources.ts'
import { type PodPort, PodTunnel, tunnelError } from './tunnel.ts'

/**
 * A pod's DNS name below its headless service. `subdomain` is null for a bare pod name, which DNS does not know but
 * users type.
 */
interface PodDnsName {
  readonly kind: 'pod'
  readonly namespace: string
  readonly pod: string
  readonly subdomain: string | null
}

interface ServiceDnsName {
  readonly kind: 'service'
  readonly namespace: string
  readonly service: string
}

/** A pod's IP address. The pods of a Deployment have only that, and no DNS name. */
interface PodIpAddress {
  readonly kind: 'address'
  readonly namespace: string
  readonly ip: string
}

type ClusterDnsTarget = PodDnsName | ServiceDnsName | PodIpAddress

const DNS_LABEL_PATTERN = /^[a-z0-9]([-a-z0-9]*[a-z0-9])?$/

const toPodName = (namespace: string, name: string, subdomain: string | null): PodDnsName => ({
  kind: 'pod',
  namespace,
  pod: name,
  subdomain,
})
const toServiceDnsName = (namespace: string, name: string): ServiceDnsName => ({
  kind: 'service',
  namespace,
  service: name,
})

const splitDnsLabels = (host: string): readonly string[] => host.toLowerCase().replace(/\.$/, '').split('.')

/**
 * Returns whether the name has `.svc` in it as a Kubernetes service name does. Only the cluster's DNS knows such names.
 */
export const isClusterDnsName = (host: string): boolean => [1, 2, 3].includes(splitDnsLabels(host).indexOf('svc'))

/**
 * Returns the pods and services that `host` may stand for when seen from `namespace`, the most likely first:
 *
 * - Without `.svc`: `<service>`, `<pod>`, `<pod>.<service>`, `<service>.<namespace>` and `<pod>.<service>.<namespace>`,
 *   all only in the given namespace. A name like `a.b` may also be a host outside the cluster, so kdr does not look for
 *   it in other namespaces.
 * - With `.svc`, perhaps followed by the cluster's domain: a service or pod of any namespace.
 * - An IP address: the pod that has it.
 *
 * The list is empty for any other name.
 */
export const listDnsTargets = (host: string, namespace: string): readonly ClusterDnsTarget[] => {
  if (isIP(host) !== 0) return [{ kind: 'address', namespace, ip: host }]
  const labels = splitDnsLabels(host)
  if (!labels.every((label) => DNS_LABEL_PATTERN.test(label))) return []

  const svcIndex = isClusterDnsName(host) ? labels.indexOf('svc') : null
  const [first = '', second, third, ...extraLabels] = svcIndex === null ? labels : labels.slice(0, svcIndex)
  if (extraLabels.length > 0) return []

  // Three labels are `<pod>.<service>.<namespace>`.
  if (third !== undefined)
    return svcIndex !== null || third === namespace ? [toPodName(third, first, second ?? null)] : []
  // One label is a service or a pod.
  if (second === undefined)
    return svcIndex === null ? [toServiceDnsName(namespace, first), toPodName(namespace, first, null)] : []
  // Two labels are `<service>.<namespace>` or, only without `.svc`, `<pod>.<service>`.
  if (svcIndex !== null) return [toServiceDnsName(second, first)]
  return second === namespace
    ? [toPodName(namespace, first, second), toServiceDnsName(second, first)]
    : [toPodName(namespace, first, second)]
}

// The code below connects from a pod of the cluster itself, where DNS resolves all its names.

const DEFAULT_CLUSTER_DOMAIN = '.cluster.local'

/**
 * Wraps a DNS lookup so that it retries a name without `.cluster.local`. If the cluster has another domain (kubelet's
 * --cluster-domain), the pod's resolv.conf then completes the shorter name.
 */
export const withShortNameLookupFallback =
  (resolve: LookupFunction): LookupFunction =>
  (host, options, done) =>
    resolve(host, options, (error, ...found) => {
      const otherDomain = error?.code === 'ENOTFOUND' && host.endsWith(`.svc${DEFAULT_CLUSTER_DOMAIN}`)
      return otherDomain ? resolve(host.slice(0, -DEFAULT_CLUSTER_DOMAIN.length), options, done) : done(error, ...found)
    })

/**
 * Wraps a DNS lookup so that a short name, such as `kafka-0.kafka-headless`, means what it does in `namespace`. A pod's
 * resolv.conf completes such a name only with the pod's own namespace.
 */
export const withNamespaceLookup =
  (resolve: LookupFunction, namespace: string): LookupFunction =>
  (host, options, done) =>
    host.split('.').length > 2 || isLoopbackHost(host)
      ? resolve(host, options, done)
      : resolve(`${host}.${namespace}.svc`, options, (error, ...found) =>
          error === null ? done(error, ...found) : resolve(host, options, done),
        )

const createInClusterDial = ({ namespace, defaultNamespace }: KubeClient): KubeDialer['dial'] => {
  const resolve = withShortNameLookupFallback(lookup as LookupFunction)
  const asInNamespace = defaultNamespace === namespace ? resolve : withNamespaceLookup(resolve, namespace)
  return (host, port, intake) =>
    connect({ host, port, lookup: asInNamespace, ...buildOnReadOptions(intake) }).setNoDelay(true)
}

// Connections from outside the cluster: kdr resolves the name through the API server.

const SERVICE_LOOKUP_TIMEOUT_MS: Millis = 15_000
const NO_SUCH_NAME = 'no-such-name'

interface KubeDialer {
  /**
   * Returns a stream at once, and connects it. `intake` is a buffer that a direct socket reads into, to save a copy.
   */
  dial(host: string, port: number, intake?: ReceiveBuffer): Duplex
  /** Ends every tunnel. */
  close(): void
}

const toPodPort = ({ metadata }: V1Pod, port: number): PodPort => ({
  namespace: metadata?.namespace ?? '',
  pod: metadata?.name ?? '',
  uid: metadata?.uid ?? '',
  port,
})

/**
 * Translates a service's port to its pods' port. A headless service maps no ports: its name stands for the pods
 * themselves.
 */
export const resolveTargetPort = ({ metadata, spec }: V1Service, { spec: podSpec }: V1Pod, port: number): number => {
  if (spec?.clusterIP === 'None') return port
  const entry = (spec?.ports ?? []).find((candidate) => candidate.port === port)
  if (entry === undefined) {
    const ports = (spec?.ports ?? []).map((candidate) => candidate.port).join(', ')
    throw new KdrError(`service ${metadata?.name} has no port ${port}: it has ${ports || 'none'}`, {
      code: 'no-such-port',
    })
  }

  const target = entry.targetPort ?? port
  if (typeof target === 'number') return target
  const named = (podSpec?.containers ?? []).flatMap(({ ports = [] }) => ports).find(({ name }) => name === target)
  if (named !== undefined) return named.containerPort
  throw new KdrError(`service ${metadata?.name} maps to port ${target}, but no container of its pods has that port`, {
    code: 'no-such-port',
  })
}

/**
 * Builds the error for a service without a ready pod. Like clients inside the cluster, kdr skips unready pods unless
 * the service publishes them.
 */
const noReadyPodError = (name: string, pods: readonly V1Pod[]): KdrError => {
  const states = pods.map(
    ({ metadata, status }) =>
      `${metadata?.name} (${metadata?.deletionTimestamp === undefined ? status?.phase : 'Terminating'})`,
  )
  return new KdrError(`no pod of service ${name} is ready: ${states.join(', ') || 'it has none'}`, {
    code: 'nobody-ready',
  })
}

/** Returns a function that finds the pod which a host name stands for. */
const createPodResolver = (client: KubeClient) => {
  // Connections to a service go to its ready pods in turn.
  let turn = 0

  const resolvePod = async (
    { namespace, pod, subdomain }: PodDnsName,
    port: number,
    signal: AbortSignal,
  ): Promise<PodPort | null> => {
    const found = await readPod({ ...client, namespace }, pod, signal)
    return found === null || (subdomain !== null && found.spec?.subdomain !== subdomain) ? null : toPodPort(found, port)
  }

  const resolveIp = async (
    { namespace, ip }: PodIpAddress,
    port: number,
    signal: AbortSignal,
  ): Promise<PodPort | null> => {
    const { items } = await listResourcePage({ ...client, namespace }, 'pods', signal, {
      fieldSelector: `status.podIP=${ip}`,
    })
    // A pod that has ended keeps its address in its status, while another pod may already have that address.
    const found = items.find(({ status }) => status?.phase === 'Running' || status?.phase === 'Pending')
    return found === undefined ? null : toPodPort(found, port)
  }

  const resolveService = async (
    { namespace, service: name }: ServiceDnsName,
    port: number,
    signal: AbortSignal,
  ): Promise<PodPort | null> => {
    const service = await nullIfNotFound(getResource({ ...client, namespace }, 'services', name, signal))
    if (service === null) return null
    const labelSelector = formatLabelSelector(service.spec?.selector ?? {})
    const publishesUnready = service.spec?.publishNotReadyAddresses === true
    if (labelSelector === '') throw new KdrError(`service ${name} selects no pods`, { code: 'nobody-ready' })

    const { items } = await listResourcePage({ ...client, namespace }, 'pods', signal, { labelSelector })
    const ready = items
      .filter(
        (pod) =>
          pod.metadata?.deletionTimestamp === undefined &&
          (isPodReady(pod) || (publishesUnready && pod.status?.phase === 'Running')),
      )
      .sort((a, b) => String(a.metadata?.name).localeCompare(String(b.metadata?.name)))

    turn += 1
    const chosen = ready[turn % Math.max(1, ready.length)]
    if (chosen === undefined) throw noReadyPodError(name, items)
    return toPodPort(chosen, resolveTargetPort(service, chosen, port))
  }

  const resolveTarget = (target: ClusterDnsTarget, port: number, signal: AbortSignal): Promise<PodPort | null> => {
    if (target.kind === 'pod') return resolvePod(target, port, signal)
    return target.kind === 'service' ? resolveService(target, port, signal) : resolveIp(target, port, signal)
  }

  /** Returns the pod and port for an address, or null if the name may be a host outside the cluster. */
  return async (host: string, port: number, signal: AbortSignal): Promise<PodPort | null> => {
    for (const target of listDnsTargets(host, client.namespace)) {
      const podPort = await resolveTarget(target, port, signal)
      if (podPort !== null) return podPort
    }
    if (host !== '' && !isClusterDnsName(host)) return null
    // The caller names the address. With one text for all, it can list the addresses of a stopped cluster together.
    throw new KdrError(`its host is not the name of a pod or service, seen from namespace ${client.namespace}`, {
      code: NO_SUCH_NAME,
    })
  }
}

/**
 * Tracks the open tunnels of each pod. When a pod is replaced, it closes them, because the old pod will never answer.
 */
const createTunnelRegistry = () => {
  const tunnelsByPod = new Map<string, { readonly uid: string; readonly tunnels: Set<PodTunnel> }>()
  return {
    add: ({ namespace, pod, uid }: PodPort, tunnel: PodTunnel): void => {
      const key = `${namespace}/${pod}`
      let entry = tunnelsByPod.get(key)
      if (entry !== undefined && entry.uid !== uid) {
        for (const old of entry.tunnels)
          old.destroy(tunnelError(`pod ${pod} was replaced by another of the same name`, 'ETUNNEL'))
        entry = undefined
      }
      entry ??= { uid, tunnels: new Set() }
      tunnelsByPod.set(key, entry)
      const { tunnels } = entry
      tunnels.add(tunnel)
      tunnel.once('close', () => {
        tunnels.delete(tunnel)
        if (tunnels.size === 0 && tunnelsByPod.get(key)?.tunnels === tunnels) tunnelsByPod.delete(key)
      })
    },
  }
}

/**
 * Returns the dialer that connects to addresses as they are advertised inside the cluster. Errors are emitted on the
 * stream, with codes like those of net.Socket:
 *
 * - ECONNREFUSED only if the pod itself refused the connection;
 * - ENOTFOUND for a cluster name that does not exist;
 * - ETUNNEL for any other failure, which says nothing about the pod.
 *
 * Hosts outside the cluster are connected directly, and fail as net.Socket does.
 */
export const openKubeDialer = (client: KubeClient): KubeDialer => {
  const resolveAddress = createPodResolver(client)
  const registry = createTunnelRegistry()
  const openTunnels = new Set<PodTunnel>()
  const lookups = new Map<string, Promise<PodPort | null>>()

  /**
   * Resolves an address. Concurrent calls share one lookup, because kdr opens a dozen sockets at once. Nothing is
   * cached.
   */
  const resolveShared = (host: string, port: number): Promise<PodPort | null> => {
    const key = `${host}:${port}`
    const running = lookups.get(key)
    if (running !== undefined) return running
    const pending = resolveAddress(host, port, systemClock.deadline(SERVICE_LOOKUP_TIMEOUT_MS))
    lookups.set(key, pending)
    return pending.finally(() => lookups.delete(key))
  }

  const connectTunnel = async (tunnel: PodTunnel, host: string, port: number): Promise<void> => {
    try {
      const podPort = await resolveShared(host, port)
      if (tunnel.destroyed) return
      if (podPort === null) return await tunnel.connectDirect({ host, port })
      registry.add(podPort, tunnel)
      await tunnel.connect(client, podPort)
    } catch (error) {
      tunnel.destroy(tunnelError(errorMessage(error), hasCode(error, NO_SUCH_NAME) ? 'ENOTFOUND' : 'ETUNNEL'))
    }
  }

  const dialTunnel = (host: string, port: number): PodTunnel => {
    const tunnel = new PodTunnel()
    openTunnels.add(tunnel)
    tunnel.once('close', () => openTunnels.delete(tunnel))
    void connectTunnel(tunnel, host, port)
    return tunnel
  }

  return {
    dial: client.inCluster ? createInClusterDial(client) : dialTunnel,
    close: () => {
      for (const tunnel of openTunnels) tunnel.destroy()
    },
  }
}

/**
 * Wraps `dial` so that it refuses loopback addresses that a node has advertised, because they mean the pod and not this
 * machine. They are allowed if `bootstrap` has a loopback address, which shows that the user forwards the ports.
 */
export const withoutLoopback =
  (dial: KubeDialer['dial'], bootstrap: readonly string[]): KubeDialer['dial'] =>
  (host, port, intake) => {
    if (!isLoopbackHost(host) || bootstrap.some(isLoopbackAddress)) return dial(host, port, intake)
    const why = `${host}:${port} is an address inside a pod; if you forward that port, name it with --bootstrap`
    return createDeferredSocket(() => Promise.reject(tunnelError(why, 'ETUNNEL')), intake)
  }
