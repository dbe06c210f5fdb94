// Connects to the cluster's own DNS names: from outside through a tunnel to the right pod, from a pod of the same
// cluster directly.
import { lookup } from 'node:dns'
import { connect, isIP, type LookupFunction } from 'node:net'
import type { Duplex } from 'node:stream'
import type { V1Pod, V1Service } from '@kubernetes/client-node'
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import type { ReceiveBuffer } from '../../../ports/platform.ts'
import type { Millis } from '../../../units.ts'
import { isLoopbackAddress, isLoopbackHost } from '../../nodes/environment.ts'
import { buildOnReadOptions, createDeferredSocket } from '../../system/streams.ts'
import type { KubeClient } from '../client.ts'
import { nullIfNotFound } from '../objects.ts'
import { isPodReady, readPod } from '../read/pods.ts'
import { formatLabelSelector } from '../read/roster.ts'
import { getResource, listResourcePage } from '../resources.ts'
import { type PodPort, PodTunnel, tunnelError } from './tunnel.ts'

/**
 * The pod's own name below its headless service; `subdomain` null: a bare pod name, which DNS does not know but people
 * type.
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

/** Pods of a Deployment have no DNS name of their own, only an address. */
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
const toServiceName = (namespace: string, name: string): ServiceDnsName => ({
  kind: 'service',
  namespace,
  service: name,
})

const splitDnsLabels = (host: string): readonly string[] => host.toLowerCase().replace(/\.$/, '').split('.')

/** `….svc`, with the cluster's domain or without: only the cluster's DNS has such names. */
export const isClusterDnsName = (host: string): boolean => [1, 2, 3].includes(splitDnsLabels(host).indexOf('svc'))

/**
 * Everything that `host` may stand for, most likely first, seen from `namespace`. Without `.svc`: `<service>`, `<pod>`,
 * `<pod>.<service>`, and with the client's own namespace `<service>.<namespace>` and `<pod>.<service>.<namespace>`.
 * With `.svc`, or with the cluster's domain after it: names of any namespace. Also a pod's IP. Empty for all others: a
 * name like `a.b` may be a host outside the cluster, so kdr looks for it in no other namespace.
 */
export const listDnsTargets = (host: string, namespace: string): readonly ClusterDnsTarget[] => {
  if (isIP(host) !== 0) return [{ kind: 'address', namespace, ip: host }]
  const labels = splitDnsLabels(host)
  if (!labels.every((label) => DNS_LABEL_PATTERN.test(label))) return []
  const end = isClusterDnsName(host) ? labels.indexOf('svc') : null
  const [a = '', b, c, ...more] = end === null ? labels : labels.slice(0, end)
  if (more.length > 0) return []
  if (c !== undefined) return end !== null || c === namespace ? [toPodName(c, a, b ?? null)] : []
  if (b === undefined) return end === null ? [toServiceName(namespace, a), toPodName(namespace, a, null)] : []
  if (end !== null) return [toServiceName(b, a)]
  return b === namespace ? [toPodName(namespace, a, b), toServiceName(b, a)] : [toPodName(namespace, a, b)]
}

// Connections from a pod of the cluster itself, whose DNS knows every name.

const DEFAULT_CLUSTER_DOMAIN = '.cluster.local'

/**
 * Where the cluster has another domain (kubelet, --cluster-domain), the pod's own resolv.conf completes the shorter
 * name.
 */
export const withShortNameLookupFallback =
  (resolve: LookupFunction): LookupFunction =>
  (host, options, done) =>
    resolve(host, options, (error, ...found) => {
      const otherDomain = error?.code === 'ENOTFOUND' && host.endsWith(`.svc${DEFAULT_CLUSTER_DOMAIN}`)
      return otherDomain ? resolve(host.slice(0, -DEFAULT_CLUSTER_DOMAIN.length), options, done) : done(error, ...found)
    })

const dialInCluster = (host: string, port: number, intake?: ReceiveBuffer): Duplex => {
  const socket = connect({
    host,
    port,
    lookup: withShortNameLookupFallback(lookup as LookupFunction),
    ...buildOnReadOptions(intake),
  })
  socket.setNoDelay(true)
  return socket
}

// Connections from outside the cluster: kdr resolves the name through the API server.

const LOOKUP_TIMEOUT_MS: Millis = 15_000
const NO_SUCH_NAME = 'no-such-name'

interface KubeDialer {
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

/** kdr skips pods that are not ready, as clients inside the cluster do, unless the service publishes those pods. */
const noReadyPodError = (name: string, pods: readonly V1Pod[]): KdrError => {
  const states = pods.map(
    ({ metadata, status }) =>
      `${metadata?.name} (${metadata?.deletionTimestamp === undefined ? status?.phase : 'Terminating'})`,
  )
  return new KdrError(`no pod of service ${name} is ready: ${states.join(', ') || 'it has none'}`, {
    code: 'nobody-ready',
  })
}

/** Finds the pod that a host name stands for. */
const createPodResolver = (client: KubeClient) => {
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
  /** null: the name is not of this cluster, so it may be a host outside. */
  return async (host: string, port: number, signal: AbortSignal): Promise<PodPort | null> => {
    for (const target of listDnsTargets(host, client.namespace)) {
      const podPort = await resolveTarget(target, port, signal)
      if (podPort !== null) return podPort
    }
    if (host !== '' && !isClusterDnsName(host)) return null
    throw new KdrError(
      `${host || 'an empty name'} is not the name of a pod or service, seen from namespace ${client.namespace}`,
      { code: NO_SUCH_NAME },
    )
  }
}

/** Open tunnels by pod. When a pod is replaced, its tunnels are closed: the old pod will never answer. */
const createTunnelRegistry = () => {
  const open = new Map<string, { readonly uid: string; readonly tunnels: Set<PodTunnel> }>()
  return {
    add: ({ namespace, pod, uid }: PodPort, tunnel: PodTunnel): void => {
      const key = `${namespace}/${pod}`
      let entry = open.get(key)
      if (entry !== undefined && entry.uid !== uid) {
        for (const old of entry.tunnels)
          old.destroy(tunnelError(`pod ${pod} was replaced by another of the same name`, 'ETUNNEL'))
        entry = undefined
      }
      entry ??= { uid, tunnels: new Set() }
      open.set(key, entry)
      const { tunnels } = entry
      tunnels.add(tunnel)
      tunnel.once('close', () => {
        tunnels.delete(tunnel)
        if (tunnels.size === 0 && open.get(key)?.tunnels === tunnels) open.delete(key)
      })
    },
  }
}

/**
 * `dial` of the platform port, for hosts as advertised inside the cluster. Errors arrive on the stream with codes like
 * those of net.Socket: ECONNREFUSED only when the pod itself refused, ENOTFOUND for an unknown cluster name, else
 * ETUNNEL, which says nothing about the pod. Hosts outside the cluster are dialled directly, and fail as net.Socket
 * does.
 */
export const openKubeDialer = (client: KubeClient): KubeDialer => {
  const find = createPodResolver(client)
  const pods = createTunnelRegistry()
  const all = new Set<PodTunnel>()
  const lookups = new Map<string, Promise<PodPort | null>>()
  /**
   * Dials at the same moment share one lookup: a survey opens a dozen sockets at once. Later dials resolve the name
   * again.
   */
  const resolveShared = (host: string, port: number): Promise<PodPort | null> => {
    const key = `${host}:${port}`
    const running = lookups.get(key)
    if (running !== undefined) return running
    const pending = find(host, port, AbortSignal.timeout(LOOKUP_TIMEOUT_MS))
    lookups.set(key, pending)
    return pending.finally(() => lookups.delete(key))
  }
  const open = async (tunnel: PodTunnel, host: string, port: number): Promise<void> => {
    try {
      const podPort = await resolveShared(host, port)
      if (tunnel.destroyed) return
      if (podPort === null) return await tunnel.connectDirect({ host, port })
      pods.add(podPort, tunnel)
      await tunnel.connect(client, podPort)
    } catch (error) {
      tunnel.destroy(tunnelError(errorMessage(error), hasCode(error, NO_SUCH_NAME) ? 'ENOTFOUND' : 'ETUNNEL'))
    }
  }
  const dialTunnel = (host: string, port: number): PodTunnel => {
    const tunnel = new PodTunnel()
    all.add(tunnel)
    tunnel.once('close', () => all.delete(tunnel))
    void open(tunnel, host, port)
    return tunnel
  }
  return {
    dial: client.inCluster ? dialInCluster : dialTunnel,
    close: () => {
      for (const tunnel of all) tunnel.destroy()
    },
  }
}

/** A pod's loopback address is not this machine's, unless `bootstrap` shows that the user forwards the ports. */
export const withoutLoopback =
  (dial: KubeDialer['dial'], bootstrap: readonly string[]): KubeDialer['dial'] =>
  (host, port, intake) => {
    if (!isLoopbackHost(host) || bootstrap.some(isLoopbackAddress)) return dial(host, port, intake)
    const why = `${host}:${port} is an address inside a pod; if you forward that port, name it with --bootstrap`
    return createDeferredSocket(() => Promise.reject(tunnelError(why, 'ETUNNEL')), intake)
  }
