// Connects kdr to the nodes of a Compose project. Nodes advertise addresses such as `kafka-1:9092`, which usually work
// only inside the project's network. This file translates such an address into one that this machine can reach: a port
// that is published on the Docker host, or else the container's own IP address. That IP address can change at each
// start, so it is looked up again for new connections. If this machine reaches neither, the connection goes through the
// engine (relay.ts).

import { once } from 'node:events'
import { BlockList, connect, isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import type { Duplex } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { errorCode, errorMessage, hasCode } from '../../errors.ts'
import type { PlatformReader } from '../../ports/platform.ts'
import { seconds } from '../../units.ts'
import {
  findZooKeeperConnect,
  isLoopbackAddress,
  isLoopbackHost,
  listNodeAddresses,
  WILDCARD_HOSTS,
} from '../nodes/environment.ts'
import { systemClock } from '../system/clock.ts'
import { canConnect, createDeferredSocket, type SocketAddress, socketError } from '../system/streams.ts'
import { type DockerContainer, hasProcess, listDnsNames } from './containers.ts'
import type { DockerEndpoint } from './endpoint.ts'
import type { DockerEngine } from './engine.ts'
import type { ContainerInventory } from './inventory.ts'
import { openRelay, type RelayTarget } from './relay.ts'

/**
 * The address to connect to, or the reason why there is none. `refused` means that certainly no program listens there.
 * `unreachable` means that this machine has no route, which says nothing about the node.
 */
type ContainerRoute = SocketAddress | { readonly refused: string } | { readonly unreachable: string }

interface RouteContext {
  readonly endpoint: DockerEndpoint
  /** True if this machine can connect to the containers' own IP addresses. */
  readonly reachesContainers: boolean
  /** The host names of services that have no container. */
  readonly absent: readonly string[]
  /**
   * The broker addresses that the user has configured. This is set only when kdr connects to an address that a node has
   * advertised. It is omitted when kdr connects to an address that the user gave.
   */
  readonly bootstrap?: readonly string[] | undefined
}

const listIpAddresses = ({ inspected }: DockerContainer): readonly string[] =>
  Object.values(inspected.NetworkSettings.Networks ?? {}).flatMap(({ IPAddress, GlobalIPv6Address }) =>
    [IPAddress, GlobalIPv6Address].filter((each) => each),
  )

/**
 * Finds the container with this host name or IP address. If several match, it prefers the one with exactly this
 * container name, and then a running one.
 */
const findContainerByHost = (host: string, all: readonly DockerContainer[]): DockerContainer | undefined => {
  const name = host.toLowerCase().replace(/\.$/, '')
  const matching = all.filter((container) =>
    (isIP(host) === 0 ? listDnsNames(container) : listIpAddresses(container)).includes(name),
  )
  const rank = (container: DockerContainer) =>
    (container.name.toLowerCase() === name ? 0 : 2) + (hasProcess(container) ? 0 : 1)
  return [...matching].sort((a, b) => rank(a) - rank(b))[0]
}

/** Returns the route to the host port at which the container publishes `port`, or null if it does not publish it. */
const routeToPublishedPort = (
  container: DockerContainer,
  port: number,
  { endpoint }: RouteContext,
): ContainerRoute | null => {
  const bindings = container.inspected.NetworkSettings.Ports?.[`${port}/tcp`] ?? []
  const isRemoteEngine = endpoint.kind !== 'socket'
  const reachable = bindings.find(({ HostIp }) => !isRemoteEngine || !isLoopbackHost(HostIp))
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

/** Finds the container that publishes this port on the Docker host. */
const findPortPublisher = (port: number, all: readonly DockerContainer[]): DockerContainer | undefined =>
  all.find(({ inspected: { HostConfig, NetworkSettings } }) =>
    // The first has the configured ports, even of a stopped container. The second has those that Docker has chosen.
    [HostConfig.PortBindings, NetworkSettings.Ports].some((ports) =>
      Object.values(ports ?? {}).some((bindings) => bindsHostPort(bindings, port)),
    ),
  )

const bindsHostPort = (bindings: unknown, port: number): boolean =>
  Array.isArray(bindings) &&
  bindings.some((binding: { readonly HostPort?: string }) => binding.HostPort === String(port))

const getAddressPort = (address: string): number => Number(address.slice(address.lastIndexOf(':') + 1))

/** Lists the nodes that advertise this port on a loopback address. */
const listLoopbackOwners = (port: number, all: readonly DockerContainer[]): readonly DockerContainer[] =>
  all.filter(({ env, roles, service }) =>
    listNodeAddresses(env, roles, service).some(
      (address) => isLoopbackAddress(address) && getAddressPort(address) === port,
    ),
  )

/** Returns the container's own port behind a port of the Docker host, or null if it does not publish that now. */
const findInnerPort = ({ inspected }: DockerContainer, hostPort: number): number | null => {
  const mapping = Object.entries(inspected.NetworkSettings.Ports ?? {}).find(([, bindings]) =>
    bindsHostPort(bindings, hostPort),
  )
  return mapping === undefined ? null : Number.parseInt(mapping[0], 10)
}

/**
 * Returns whether this container shows that the cluster may use `port` directly on the Docker host: it is a node on the
 * host's network, or a broker whose ZooKeeper runs on the host.
 */
const usesHostPort = (container: DockerContainer, port: number): boolean => {
  const { inspected, roles, env } = container
  const servers = findZooKeeperConnect(env, [])?.split(/[,/]/) ?? []
  if (inspected.HostConfig.NetworkMode !== 'host') return servers.includes(`host.docker.internal:${port}`)
  return servers.map(getAddressPort).includes(port) || (hasProcess(container) && !roles.includes('service'))
}

/**
 * Returns the route for a loopback address whose port no container publishes.
 *
 * If a node has advertised that address, it means the node's own container. On the Docker host, the same port may
 * belong to another cluster, so kdr does not connect to it. It connects only if the user gave the address, or seems to
 * forward ports, or if the cluster uses ports of the host directly.
 */
const routeToUnpublishedPort = (
  port: number,
  all: readonly DockerContainer[],
  { endpoint, bootstrap }: RouteContext,
): ContainerRoute => {
  // A bootstrap address on a loopback port that no container publishes suggests that the user forwards ports.
  const isOwnTunnel = (address: string) =>
    isLoopbackAddress(address) && findPortPublisher(getAddressPort(address), all) === undefined
  if (bootstrap === undefined || bootstrap.some(isOwnTunnel) || all.some((each) => usesHostPort(each, port)))
    return { host: endpoint.hostname, port }
  const owner = listLoopbackOwners(port, all).find(hasProcess)
  return owner === undefined
    ? { refused: `no container of the project publishes port ${port}` }
    : { unreachable: `${owner.name} does not publish port ${port}; publish it, or name an address with --bootstrap` }
}

/** Returns the route for a loopback address, which stands for a port of the Docker host. */
const routeToEngineHost = (port: number, all: readonly DockerContainer[], context: RouteContext): ContainerRoute => {
  const publisher = findPortPublisher(port, all)
  if (publisher === undefined) return routeToUnpublishedPort(port, all, context)
  // If the container that publishes the port is stopped, kdr must not talk to another program that has taken the port.
  if (!hasProcess(publisher)) return { refused: `${publisher.name} does not run (${publisher.status})` }

  const innerPort = findInnerPort(publisher, port)
  if (innerPort === null)
    return { unreachable: `${publisher.name} no longer publishes port ${port}: it is on no network` }

  return (
    routeToPublishedPort(publisher, innerPort, context) ?? {
      host: context.endpoint.hostname,
      port,
    }
  )
}

/**
 * Returns how this machine reaches an address of the project, without any I/O. A host that is neither a container nor a
 * loopback name is returned unchanged.
 */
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
 * Returns where a relay in this container must connect. A node on no network must not look reachable, and gets none.
 */
const toRelayTarget = (container: DockerContainer, port: number | null, host?: string): RelayTarget | null => {
  const own = container.inspected.HostConfig.NetworkMode === 'host' ? 'localhost' : listIpAddresses(container)[0]
  return own === undefined || port === null || !hasProcess(container) ? null : { container, host: host ?? own, port }
}

/**
 * Returns how to reach an address through the engine, or null if it does not belong to exactly one running container.
 */
export const findRelayTarget = (
  { host, port }: SocketAddress,
  all: readonly DockerContainer[],
  route: ContainerRoute,
): RelayTarget | null => {
  const container = findContainerByHost(host, all)
  if (container !== undefined) return toRelayTarget(container, port)
  if (!isLoopbackHost(host)) return null
  const publisher = findPortPublisher(port, all)
  if (publisher !== undefined) return toRelayTarget(publisher, findInnerPort(publisher, port))
  const [owner, ...others] = listLoopbackOwners(port, all)
  if (owner === undefined || others.length > 0) return null
  // Any other route is a port that the user has named or forwards.
  return 'unreachable' in route || owner.inspected.HostConfig.NetworkMode === 'host'
    ? toRelayTarget(owner, port, host)
    : null
}

/**
 * Tells whether an IP address is in a network of this machine. A connection to any other would take the default route,
 * and might reach a foreign machine.
 */
const isOnLocalNetwork = (ip: string): boolean => {
  const getFamily = (address: string) => (isIP(address) === 6 ? 'ipv6' : 'ipv4')
  const networks = new BlockList()
  for (const { address, cidr } of Object.values(networkInterfaces()).flatMap((each) => each ?? []))
    if (cidr !== null) networks.addSubnet(address, Number(cidr.split('/')[1]), getFamily(address))
  return networks.check(ip, getFamily(ip))
}

/** A connection waits this long for the test of a direct route. A later success counts for the next connections. */
const PROBE_WAIT_MS = seconds(0.5)
const DIAL_PROBE_TIMEOUT_MS = seconds(2)
const PROBE_RETRY_MS = seconds(5)

/** Returns a function that tells whether a direct route works. One success counts for all addresses with that `key`. */
const createRouteProbe = () => {
  const working = new Set<string>()
  const probes = new Map<string, { readonly at: number; readonly waited: Promise<unknown> }>()
  return async (route: SocketAddress, key: string): Promise<boolean> => {
    if (working.has(key)) return true
    const [address, at] = [`${route.host}:${route.port}`, performance.now()]
    const earlier = probes.get(address)
    if (earlier === undefined || at - earlier.at > PROBE_RETRY_MS) {
      const probe = canConnect(route, DIAL_PROBE_TIMEOUT_MS).then((works) => works && working.add(key))
      probes.set(address, { at, waited: Promise.race([probe, sleep(PROBE_WAIT_MS, null, { ref: false })]) })
    }
    await probes.get(address)?.waited
    return working.has(key)
  }
}

/** Tells whether a connection is neither accepted nor refused. */
const isBlocked = (route: SocketAddress): Promise<boolean> => {
  const socket = connect({ ...route, signal: systemClock.deadline(seconds(1)) })
  return once(socket, 'connect')
    .then(
      () => false,
      (error) => !hasCode(error, 'ECONNREFUSED'),
    )
    .finally(() => socket.destroy())
}

/** Adds the address to the error of a relay and, if no relay can work, the port to publish. */
const explainRelayFailure = ({ host, port }: SocketAddress, target: RelayTarget, error: unknown): Error => {
  const why = hasCode(error, 'EHOSTUNREACH')
    ? `kdr reaches it neither directly nor through the Docker engine (${errorMessage(error)}); ` +
      `publish port ${target.port} of ${target.container.name} on an address that this machine reaches`
    : errorMessage(error)
  return socketError(errorCode(error) ?? 'ETUNNEL', `${host}:${port}: ${why}`)
}

/**
 * Returns a function that connects to an address as it is advertised inside the project. Errors are emitted on the
 * returned stream. `absent` returns the names of services without a container, which kdr does not look up in DNS.
 */
export const createDockerDialer = (
  engine: DockerEngine,
  inventory: ContainerInventory,
  absent: () => readonly string[],
  bootstrap?: RouteContext['bootstrap'],
): PlatformReader['dial'] => {
  const { endpoint } = engine
  const worksDirectly = createRouteProbe()

  const find = async (address: SocketAddress, signal: AbortSignal): Promise<SocketAddress | Duplex> => {
    const { reachesContainers } = await engine.info(signal)
    const routeAmong = (all: readonly DockerContainer[]) => {
      const route = resolveContainerRoute(address, all, { endpoint, reachesContainers, absent: absent(), bootstrap })
      return { route, relay: findRelayTarget(address, all, route) }
    }
    const recent = inventory.recent()
    const cached = recent && routeAmong(recent)
    // The cached containers are trusted only if they give a route. A container that was missing may be back by now.
    const { route, relay } =
      cached !== null && ('host' in cached.route || cached.relay !== null)
        ? cached
        : routeAmong(await inventory.update(signal))
    if ('refused' in route) throw socketError('ECONNREFUSED', `${address.host}:${address.port}: ${route.refused}`)
    if (relay === null) {
      if ('host' in route) return route
      throw socketError('ENETUNREACH', `${address.host}:${address.port}: ${route.unreachable}`)
    }

    const viaEngine = () =>
      openRelay(engine, relay, signal).catch((error) => Promise.reject(explainRelayFailure(address, relay, error)))
    if ('unreachable' in route) return viaEngine()
    const isContainerIp = listIpAddresses(relay.container).includes(route.host)
    if (isContainerIp && !isOnLocalNetwork(route.host)) return viaEngine()
    if (!isContainerIp && reachesContainers) return route
    // A firewall may block the route, for example by letting only ssh through to a remote engine.
    if (await worksDirectly(route, isContainerIp ? 'containers' : `${route.host}:${route.port}`)) return route
    // The test also fails while a server is starting, so the direct route remains the last resort.
    return viaEngine().catch(async (error: unknown) => {
      if (hasCode(error, 'ECONNREFUSED') || (hasCode(error, 'EHOSTUNREACH') && (await isBlocked(route)))) throw error
      return route
    })
  }

  return (host, port, intake) => createDeferredSocket((signal) => find({ host, port }, signal), intake)
}
