// Describes the nodes of a compose project, from its containers and its compose files: their state, their disks, and
// the settings that Docker runs them with.

import { shellQuote } from '../../model/escaping.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import {
  type ClusterNode,
  collectSettingKeys,
  collectVariableSettings,
  JAVA_DNS_TTL_MS,
  type ManagingTool,
  type NodeExitStatus,
  type NodePrecautions,
  type NodeSettings,
  type NodeState,
  readContainerSettings,
} from '../../model/node.ts'
import { type Instant, type Millis, seconds } from '../../units.ts'
import { resolveNodeId, toNodeVolumes } from '../nodes/data-folders.ts'
import {
  collectFolderVariables,
  detectNodeRoles,
  findZooKeeperConnect,
  isLoopbackAddress,
  listBrokerListeners,
  listNodeAddresses,
  parseNodeEnvironment,
  resolveMaxHeapBytes,
} from '../nodes/environment.ts'
import { toIdentification } from '../nodes/identify.ts'
import { compareNodeNames, keepsClusterData, toNodeExitStatus } from '../system/platforms.ts'
import { readAbsentVolumes } from './absent-volumes.ts'
import { matchAnonymousVolumes } from './anonymous-volumes.ts'
import { type ComposeService, listVisibleServices } from './compose.ts'
import {
  type DockerContainer,
  getContainerUid,
  getStopTimeoutSeconds,
  hasProcess,
  isContainerFrozen,
  isCutOffFromPeers,
  listContainerNetworks,
} from './containers.ts'
import { formatDockerPrefix } from './endpoint.ts'
import { findPreviousExit } from './logs.ts'
import type { ComposeSnapshot } from './volumes.ts'

/**
 * Returns whether the container's IP address never changes: the Compose file sets it, or it uses the host's network.
 */
const hasFixedAddress = ({ inspected }: DockerContainer): boolean =>
  Object.entries(inspected.NetworkSettings.Networks ?? {}).every(
    ([name, { IPAMConfig }]) =>
      name === 'host' || Boolean((IPAMConfig as { readonly IPv4Address?: string } | null)?.IPv4Address),
  )

/**
 * Returns how long kdr should postpone the start of this container, so that no node confuses it with another.
 *
 * Docker gives a starting container the first free IP address of its network, and Java caches DNS answers for 30 s. So
 * a node that starts soon after others have stopped can get the address of one of them. A peer that looks for the other
 * node then reaches the wrong one and stays connected to it.
 */
export const computeStaleDnsWindow = (
  container: DockerContainer,
  all: readonly DockerContainer[],
  now: Instant,
): Millis => {
  if (hasFixedAddress(container)) return 0
  const networks = listContainerNetworks(container)
  const others = all.filter(
    (other) => other.id !== container.id && listContainerNetworks(other).some((name) => networks.includes(name)),
  )
  const stoppedAt = container.finishedAt
  const startedLater = others.filter(({ startedAt }) => stoppedAt !== null && (startedAt ?? 0) > stoppedAt)
  const freedAt = [
    // This container may get the address of a stopped one.
    ...others.filter((other) => !hasProcess(other)).map(({ finishedAt }) => finishedAt),
    // A container that started later may have got the address of this one, and left its own for it.
    ...startedLater.flatMap(({ finishedAt }) => [stoppedAt, finishedAt]),
  ]
  const remaining = freedAt.map((end) => (end === null ? 0 : end + JAVA_DNS_TTL_MS - now))

  // The engine's clock may differ from this machine's.
  return Math.min(JAVA_DNS_TTL_MS, Math.max(0, ...remaining))
}

// The functions below describe services whose container was removed or never created. kdr knows only their definition
// and their volumes.

const COMPOSE_CONFIG_SOURCE = 'docker compose config'

/** Docker's restart policies restart a container that crashed, not one that was stopped on purpose. */
const toRestartBehavior = (policy: string | undefined): ClusterNode['restartPolicy'] =>
  policy === undefined || policy === '' || policy === 'no' ? 'never' : 'crashes'

/** Returns the services of the files that have no container. */
export const findAbsentServices = (
  services: Known<readonly ComposeService[]>,
  all: readonly DockerContainer[],
): readonly ComposeService[] =>
  listVisibleServices(services).filter(({ service }) => !all.some((container) => container.service === service))

const readAbsentNode = async (
  snapshot: ComposeSnapshot,
  definition: ComposeService,
  signal: AbortSignal,
): Promise<ClusterNode> => {
  const { name, service, env, roles, identity } = definition
  const volumes = await readAbsentVolumes(snapshot, definition, signal)
  const gone = 'its container is gone'

  return {
    ...buildSharedFields(snapshot),
    name,
    roles,
    ...(identity && { identification: toIdentification(identity, service) }),
    id: resolveNodeId(definition, volumes, gone),
    uid: known(null, COMPOSE_CONFIG_SOURCE),
    state: known('stopped', `${COMPOSE_CONFIG_SOURCE}: ${service} has no container`),
    startedAt: known(null, COMPOSE_CONFIG_SOURCE),
    restarts: unknown(gone, COMPOSE_CONFIG_SOURCE),
    lastExit: unknown(gone, COMPOSE_CONFIG_SOURCE),
    waiting: known({ reason: 'NoContainer', message: `${service} has no container` }, COMPOSE_CONFIG_SOURCE),
    restartPolicy: toRestartBehavior(definition.restart),
    addresses: listServiceAddresses(snapshot, definition),
    volumes: toNodeVolumes({ name, roles, env }, volumes),
    owner: known(null, COMPOSE_CONFIG_SOURCE),
  }
}

const INSPECT_SOURCE = 'docker inspect'

/**
 * Maps Docker's statuses to node states. A `created` container was never started, and a `restarting` one waits for its
 * restart policy. `removing` and `dead` ones are being removed.
 */
const STATE_BY_STATUS: Readonly<Record<string, NodeState>> = {
  running: 'running',
  paused: 'paused',
  restarting: 'pending',
  created: 'stopped',
  exited: 'stopped',
  dead: 'stopped',
  removing: 'pending',
}

/**
 * Returns the node's state. Its health check is only mentioned, because some deployments' checks fail on healthy
 * brokers.
 */
const toContainerNodeState = (container: DockerContainer, frozen: boolean): Known<NodeState> => {
  const health = hasProcess(container) ? container.inspected.State.Health?.Status : undefined
  const by = health === undefined ? INSPECT_SOURCE : `${INSPECT_SOURCE} (its health check says ${health})`
  if (frozen && container.status === 'running')
    return known('paused', `process ${container.inspected.State.Pid} is stopped (SIGSTOP)`)
  const state = STATE_BY_STATUS[container.status]
  return state === undefined ? unknown(`the engine calls it ${container.status}`, by) : known(state, by)
}

/**
 * Returns why the container cannot serve: it is restarting, is being removed, is off its network, or failed to start.
 */
const getContainerWaitingReason = (
  container: DockerContainer,
  all: readonly DockerContainer[],
): ClusterNode['waiting'] => {
  const { State: state, RestartCount: restarts } = container.inspected
  if (container.status === 'restarting')
    return known(
      { reason: 'Restarting', message: `it exited with ${state.ExitCode}; ${restarts} restarts so far` },
      INSPECT_SOURCE,
    )
  if (container.status === 'removing')
    return known({ reason: 'Removing', message: 'its container is being removed' }, INSPECT_SOURCE)
  if (hasProcess(container) && isCutOffFromPeers(container, all)) {
    const own = listContainerNetworks(container)
    const message =
      own.length === 0 ? 'it is on no network' : `it is on ${own.join(', ')}, but its peers are on other networks`
    return known({ reason: 'NoNetwork', message }, INSPECT_SOURCE)
  }

  return known(
    !hasProcess(container) && state.Error !== '' ? { reason: 'StartError', message: state.Error } : null,
    INSPECT_SOURCE,
  )
}

/** Returns how the container last exited. Once it runs again, the exit code is only in Docker's events, if anywhere. */
const readLastExit = async (
  { engine, exits }: ComposeSnapshot,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<Known<NodeExitStatus | null>> => {
  const { State: state } = container.inspected
  if (container.finishedAt === null) return known(null, `${INSPECT_SOURCE}: it never ended`)
  if (!hasProcess(container)) return known(toNodeExitStatus(state.ExitCode, state.OOMKilled), INSPECT_SOURCE)
  const uid = getContainerUid(container) ?? ''
  const exit = exits.get(uid) ?? (await findPreviousExit(engine, container, signal))
  if (exit === null) return unknown('the engine no longer remembers how its last run ended', 'docker events')
  exits.set(uid, exit)
  return known(exit, 'docker events')
}

const SWARM_SERVICE_LABEL = 'com.docker.swarm.service.name'

const findSwarmOwner = ({ engine }: ComposeSnapshot, { labels }: DockerContainer): ManagingTool | null => {
  const service = labels[SWARM_SERVICE_LABEL]
  return service === undefined
    ? null
    : {
        name: 'Docker Swarm',
        reconciles: 'restart',
        instead: `${formatDockerPrefix(engine.endpoint)} service update --force ${shellQuote(service)}`,
        pause: null,
      }
}

/**
 * Returns a node's addresses, the best one first. If kdr can reach only published ports, that is a loopback address.
 */
export const listServiceAddresses = (
  { engineInfo, listeners }: ComposeSnapshot,
  { name, env, roles, service }: Pick<ComposeService, 'name' | 'env' | 'roles' | 'service'>,
): readonly string[] => {
  if (!roles.includes('broker')) return listNodeAddresses(env, roles, service)
  const all = listBrokerListeners(env, service)
  return listeners.sort(name, all, ({ address }) => !engineInfo.reachesContainers && !isLoopbackAddress(address))
}

/** Returns the node's settings: from the source in which kdr has read all of them, or else from its variables. */
const getConfiguredSettings = ({ env, roles, inspected, identity }: DockerContainer): Known<NodeSettings> => {
  const variable = (name: string) => env.get(name)
  if (identity?.settingsSource) return known(collectVariableSettings(roles, variable), identity.settingsSource)
  if (keepsClusterData({ roles }) && detectNodeRoles(parseNodeEnvironment(inspected.Config.Env)).includes('service'))
    return unknown('kdr could not read its settings file, and its variables do not have the settings', INSPECT_SOURCE)
  return readContainerSettings(roles, {
    variable,
    mounts: (inspected.Mounts ?? []).map(({ Destination }) => Destination),
    args: [inspected.Path, ...inspected.Args],
    unread: [],
  })
}

/** Returns the fields that are the same for every node of a project. */
const buildSharedFields = ({
  engineInfo,
  services,
}: ComposeSnapshot): Pick<ClusterNode, 'machine' | 'nodeTrouble' | 'disruption' | 'workload' | 'signals'> => ({
  machine: known(engineInfo.name, 'docker info'),
  nodeTrouble: known(null, 'the engine answers'),
  disruption: known(null, 'Docker has no disruption budgets'),
  workload: services.known
    ? known(null, 'Docker has none')
    : unknown(`kdr cannot see services without a container: ${services.why}`, services.by, services.hint),
  signals: unknown('logs were not read', INSPECT_SOURCE),
})

/**
 * Returns when a container stopped. While it runs, or after a crash of its machine, it has only the end of an earlier
 * process.
 */
const getContainerStopTime = (container: DockerContainer): Pick<ClusterNode, 'stoppedAt' | 'lastProcess'> => {
  const { startedAt, finishedAt } = container
  if (finishedAt === null) return {}
  if (hasProcess(container)) return { lastProcess: { startedAt: null, endedAt: finishedAt } }
  return finishedAt < (startedAt ?? 0) ? {} : { stoppedAt: finishedAt, lastProcess: { startedAt, endedAt: finishedAt } }
}

const getContainerStartTime = (container: DockerContainer): ClusterNode['startedAt'] => {
  if (!hasProcess(container)) return known(null, INSPECT_SOURCE)
  return container.startedAt === null
    ? unknown('it runs, but the engine does not say since when', INSPECT_SOURCE)
    : known(container.startedAt, INSPECT_SOURCE)
}

const readStaleDnsWindow = async (
  { engine, containers }: ComposeSnapshot,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<Millis> =>
  hasProcess(container) ? 0 : computeStaleDnsWindow(container, containers, await engine.now(signal))

const readContainerNode = async (
  snapshot: ComposeSnapshot,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<ClusterNode> => {
  const connect = container.roles.includes('broker')
    ? findZooKeeperConnect(container.env, container.inspected.Args)
    : null
  const [{ id, volumes }, lastExit, frozen, staleDns] = await Promise.all([
    snapshot.readDisk(container, snapshot.engineInfo.name, signal),
    readLastExit(snapshot, container, signal),
    isContainerFrozen(snapshot.engine, container, signal),
    readStaleDnsWindow(snapshot, container, signal),
  ])

  return {
    ...buildSharedFields(snapshot),
    name: container.name,
    roles: container.roles,
    ...(container.identity && { identification: toIdentification(container.identity, container.service) }),
    id,
    uid: known(getContainerUid(container), INSPECT_SOURCE),
    state: toContainerNodeState(container, frozen),
    startedAt: getContainerStartTime(container),
    ...getContainerStopTime(container),
    restarts: known(container.inspected.RestartCount, INSPECT_SOURCE),
    lastExit,
    waiting: getContainerWaitingReason(container, snapshot.containers),
    restartPolicy: toRestartBehavior(container.inspected.HostConfig.RestartPolicy?.Name),
    addresses: listServiceAddresses(snapshot, container),
    volumes,
    image: container.inspected.Config.Image,
    configured: getConfiguredSettings(container),
    ...collectSettingKeys(container.roles, container.env.keys()),
    ...collectFolderVariables(container.env, container.roles),
    ...(connect === null ? {} : { zookeeperConnect: connect }),
    ...(staleDns === 0 ? {} : { addressTaken: staleDns }),
    ...(hasFixedAddress(container) ? {} : { maySwapAddress: true }),
    owner: known(findSwarmOwner(snapshot, container), 'container labels'),
  }
}

/** Returns all nodes, sorted by name: containers, running or not, and services that lost their container. */
export const listDockerNodes = async (
  snapshot: ComposeSnapshot,
  signal: AbortSignal,
): Promise<readonly ClusterNode[]> => {
  const present = snapshot.containers.map((container) => readContainerNode(snapshot, container, signal))
  const absent = findAbsentServices(snapshot.services, snapshot.containers).map((service) =>
    readAbsentNode(snapshot, service, signal),
  )
  return matchAnonymousVolumes(snapshot, (await Promise.all([...present, ...absent])).sort(compareNodeNames), signal)
}

// The code below reports how Docker runs the containers that keep data: the time to stop, the memory limit and the
// restart policy, each with the setting that would improve it.

/** Docker's stop timeout if neither the container nor its image sets one. */
const DEFAULT_STOP_SECONDS = 10

/** Returns the Docker settings that protect each data node. `formatDocker` formats a docker command for this engine. */
export const listDockerPrecautions = (
  all: readonly DockerContainer[],
  formatDocker: (...words: readonly string[]) => string,
): readonly NodePrecautions[] =>
  all.filter(keepsClusterData).map((container): NodePrecautions => {
    const { name, service, env, roles, inspected } = container
    const { Memory: limit = 0 } = inspected.HostConfig
    return {
      member: name,
      grace: known(seconds(getStopTimeoutSeconds(container) ?? DEFAULT_STOP_SECONDS), INSPECT_SOURCE),
      heap: known(resolveMaxHeapBytes(env.get('KAFKA_HEAP_OPTS'), roles), INSPECT_SOURCE),
      memory: known(limit === 0 ? null : limit, INSPECT_SOURCE),
      // `on-failure` does not start a container again after Docker itself has restarted.
      boots: ['always', 'unless-stopped'].includes(inspected.HostConfig.RestartPolicy?.Name ?? ''),
      remedies: {
        grace: {
          advice: `set stop_grace_period: 120s of service ${service}, then ${formatDocker('compose', 'up', '-d')}`,
          commands: [],
        },
        memory: {
          advice: `set KAFKA_HEAP_OPTS of service ${service} to half of its mem_limit, or raise the limit`,
          commands: [],
        },
        restart: {
          advice: `set restart: unless-stopped of service ${service}, for the next container, too`,
          commands: [formatDocker('update', '--restart', 'unless-stopped', name)],
        },
      },
    }
  })
