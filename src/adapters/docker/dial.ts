// Connects to containers by their advertised `host:port`: at the published port on the engine's host, or at the
// container's own address where this machine reaches it. That address changes with every start of a container.

import { isIP } from 'node:net'
import type { PlatformReader } from '../../ports/platform.ts'
import {
  findZooKeeperConnect,
  isLoopbackAddress,
  isLoopbackHost,
  listNodeAddresses,
  WILDCARD_HOSTS,
} from '../nodes/environment.ts'
import { createDeferredSocket, type SocketAddress, socketError } from '../system/streams.ts'
import { type DockerContainer, hasProcess, listDnsNames } from './containers.ts'
import type { DockerEndpoint } from './endpoint.ts'
import type { DockerEngine } from './engine.ts'
import type { ContainerInventory } from './inventory.ts'

/** `refused`: proof that no program listens there. `unreachable`: no route from this machine, which proves nothing. */
type ContainerRoute = SocketAddress | { readonly refused: string } | { readonly unreachable: string }

interface RouteContext {
  readonly endpoint: DockerEndpoint
  readonly reachesContainers: boolean
  /** Names of services without a container. */
  readonly absent: readonly string[]
  /** For an address that the cluster has named: the addresses of brokers that the user gave. */
  readonly bootstrap?: readonly string[] | undefined
}

const listIpAddresses = ({ inspected }: DockerContainer): readonly string[] =>
  Object.values(inspected.NetworkSettings.Networks ?? {}).flatMap(({ IPAddress, GlobalIPv6Address }) =>
    [IPAddress, GlobalIPv6Address].filter((each) => each),
  )

/** Prefers the container with this very name to others of its service, and a running container to a stopped one. */
const findContainerByHost = (host: string, all: readonly DockerContainer[]): DockerContainer | undefined => {
  const name = host.toLowerCase().replace(/\.$/, '')
  const matching = all.filter((container) =>
    (isIP(host) === 0 ? listDnsNames(container) : listIpAddresses(container)).includes(name),
  )
  const rank = (container: DockerContainer) =>
    (container.name.toLowerCase() === name ? 0 : 2) + (hasProcess(container) ? 0 : 1)
  return [...matching].sort((a, b) => rank(a) - rank(b))[0]
}

const routeToPublishedPort = (
  container: DockerContainer,
  port: number,
  { endpoint }: RouteContext,
): ContainerRoute | null => {
  const bindings = container.inspected.NetworkSettings.Ports?.[`${port}/tcp`] ?? []
  const remote = endpoint.kind !== 'socket'
  const reachable = bindings.find(({ HostIp }) => !remote || !isLoopbackHost(HostIp))
  if (reachable === undefined) {
    const [only] = bindings
    if (only === undefined) return null
    return {
      unreachable:
        `${container.name} publishes ${port} on the loopback of ${endpoint.hostname} only ` +
        `(${only.HostIp}:${only.HostPort})`,
    }
  }
  const { HostIp: ip, HostPort: hostPort } = reachable
  return { host: WILDCARD_HOSTS.has(ip) || isLoopbackHost(ip) ? endpoint.hostname : ip, port: Number(hostPort) }
}

const routeToContainer = (container: DockerContainer, port: number, context: RouteContext): ContainerRoute => {
  if (!hasProcess(container)) return { refused: `${container.name} does not run (${container.status})` }
  if (container.inspected.HostConfig.NetworkMode === 'host') return { host: context.endpoint.hostname, port }
  const route = routeToPublishedPort(container, port, context)
  if (route !== null) return route
  const [address] = listIpAddresses(container)
  if (address === undefined) return { unreachable: `${container.name} is on no network` }
  if (context.reachesContainers) return { host: address, port }
  return {
    unreachable: `${container.name} does not publish port ${port}, and its own address cannot be reached from here`,
  }
}

/** The container that publishes this port on the engine's host. */
const findPortPublisher = (port: number, all: readonly DockerContainer[]): DockerContainer | undefined =>
  all.find(({ inspected: { HostConfig, NetworkSettings } }) =>
    // Only the second has the ports that the engine has chosen.
    [HostConfig.PortBindings, NetworkSettings.Ports].some((ports) =>
      Object.values(ports ?? {}).some((bindings) => hasPort(bindings, port)),
    ),
  )

const hasPort = (bindings: unknown, port: number): boolean =>
  Array.isArray(bindings) &&
  bindings.some((binding: { readonly HostPort?: string }) => binding.HostPort === String(port))

const getPort = (address: string): number => Number(address.slice(address.lastIndexOf(':') + 1))

/** A node on the host's network, or a broker whose ZooKeeper runs on the host. */
const usesHostPort = (container: DockerContainer, port: number): boolean => {
  const { inspected, roles, env } = container
  const servers = findZooKeeperConnect(env, [])?.split(/[,/]/) ?? []
  if (inspected.HostConfig.NetworkMode !== 'host') return servers.includes(`host.docker.internal:${port}`)
  return servers.map(getPort).includes(port) || (hasProcess(container) && !roles.includes('service'))
}

/** In a container, a loopback address is the container itself. On the host, another cluster may have that port. */
const routeToUnpublishedPort = (
  port: number,
  all: readonly DockerContainer[],
  { endpoint, bootstrap }: RouteContext,
): ContainerRoute => {
  const isOwnTunnel = (address: string) =>
    isLoopbackAddress(address) && findPortPublisher(getPort(address), all) === undefined
  if (bootstrap === undefined || bootstrap.some(isOwnTunnel) || all.some((each) => usesHostPort(each, port)))
    return { host: endpoint.hostname, port }
  const owner = all
    .filter(hasProcess)
    .find(({ env, roles, service }) =>
      listNodeAddresses(env, roles, service).some((address) => isLoopbackAddress(address) && getPort(address) === port),
    )
  return owner === undefined
    ? { refused: `no container of the project publishes port ${port}` }
    : { unreachable: `${owner.name} does not publish port ${port}; publish it, or name an address with --bootstrap` }
}

const routeToEngineHost = (port: number, all: readonly DockerContainer[], context: RouteContext): ContainerRoute => {
  const publisher = findPortPublisher(port, all)
  if (publisher === undefined) return routeToUnpublishedPort(port, all, context)
  // A port's publisher is known even when it does not run. Then no other program may answer in its place.
  if (!hasProcess(publisher)) return { refused: `${publisher.name} does not run (${publisher.status})` }
  const inside = Object.entries(publisher.inspected.NetworkSettings.Ports ?? {}).find(([, bindings]) =>
    hasPort(bindings, port),
  )
  if (inside === undefined)
    return { unreachable: `${publisher.name} no longer publishes port ${port}: it is on no network` }
  return (
    routeToPublishedPort(publisher, Number.parseInt(inside[0], 10), context) ?? {
      host: context.endpoint.hostname,
      port,
    }
  )
}

/** Pure. A name that belongs to no container and is no loopback name is dialled as it stands. */
export const resolveContainerRoute = (
  { host, port }: SocketAddress,
  all: readonly DockerContainer[],
  context: RouteContext,
): ContainerRoute => {
  const container = findContainerByHost(host, all)
  if (container !== undefined) return routeToContainer(container, port, context)
  if (context.absent.includes(host)) return { refused: `${host} has no container` }
  return isLoopbackHost(host) ? routeToEngineHost(port, all, context) : { host, port }
}

/**
 * Connects to `host:port` as advertised inside the project. Errors arrive on the stream. `absent` returns the names of
 * services that had no container in the last snapshot: kdr does not look them up in DNS.
 */
export const createDockerDialer = (
  engine: DockerEngine,
  inventory: ContainerInventory,
  absent: () => readonly string[],
  bootstrap?: RouteContext['bootstrap'],
): PlatformReader['dial'] => {
  const find = async (address: SocketAddress, signal: AbortSignal): Promise<SocketAddress> => {
    const { reachesContainers } = await engine.info(signal)
    const routeAmong = (all: readonly DockerContainer[]): ContainerRoute =>
      resolveContainerRoute(address, all, { endpoint: engine.endpoint, reachesContainers, absent: absent(), bootstrap })
    const recent = inventory.recent()
    const cachedRoute = recent && routeAmong(recent)
    // Only a found route is taken from the cache: a container that was missing may be back.
    const route =
      cachedRoute !== null && 'host' in cachedRoute ? cachedRoute : routeAmong(await inventory.update(signal))
    if ('refused' in route) throw socketError('ECONNREFUSED', `${address.host}:${address.port}: ${route.refused}`)
    if ('unreachable' in route)
      throw socketError('EHOSTUNREACH', `${address.host}:${address.port}: ${route.unreachable}`)
    return route
  }
  return (host, port, intake) => createDeferredSocket((signal) => find({ host, port }, signal), intake)
}
