// The containers of a compose project: lists and inspects them, and runs commands in them. They are selected by
// compose's own labels, never by name: another project may also have a container called kafka-4.

import { readFile } from 'node:fs/promises'
import type Docker from 'dockerode'
import { compact, unique } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { NodeRole } from '../../model/node.ts'
import { type ExecResult, type RequestTimeoutReason, setRequestTimeoutReason } from '../../ports/platform.ts'
import { type Instant, MIB, toInstantOrNull } from '../../units.ts'
import type { DiskShellOutput } from '../log-dir/shell.ts'
import { detectNodeRoles, type NodeEnvironment, parseNodeEnvironment } from '../nodes/environment.ts'
import type { NodeIdentity } from '../nodes/identify.ts'
import { readProcStatFields } from '../system/actor.ts'
import { compareNodeNames } from '../system/platforms.ts'
import { formatDockerPrefix } from './endpoint.ts'
import { type DockerEngine, demuxFrames, onEngineStatus, readStreamUpTo } from './engine.ts'

export const COMPOSE_PROJECT_LABEL = 'com.docker.compose.project'
const COMPOSE_SERVICE_LABEL = 'com.docker.compose.service'
/** The label of containers that `docker compose run` creates. They are never nodes of the cluster. */
export const COMPOSE_ONE_OFF_LABEL = 'com.docker.compose.oneoff'

export interface DockerContainer {
  readonly id: string
  /** The container's name, without Docker's leading slash. */
  readonly name: string
  readonly service: string
  readonly labels: Readonly<Record<string, string>>
  /**
   * `env` and `roles` are copied from `identity`. Until `ProjectIdentifier` has set that, they come from the
   * container's variables alone.
   */
  readonly env: NodeEnvironment
  readonly roles: readonly NodeRole[]
  readonly identity?: NodeIdentity
  /** created, running, paused, restarting, removing, exited, dead. */
  readonly status: string
  /** When the container last started, or null if it never has. */
  readonly startedAt: Instant | null
  /** When the container last exited, or null if it never has. */
  readonly finishedAt: Instant | null
  readonly inspected: Docker.ContainerInspectInfo
}

/** Parses a time from Docker, which writes Go's zero time for "never". That becomes null. */
const parseGoTime = (text: string): Instant | null => (text.startsWith('0001-') ? null : toInstantOrNull(text))

const toContainer = (inspected: Docker.ContainerInspectInfo): DockerContainer => {
  const env = parseNodeEnvironment(inspected.Config.Env)
  const labels = inspected.Config.Labels ?? {}
  return {
    id: inspected.Id,
    name: inspected.Name.replace(/^\//, ''),
    service: labels[COMPOSE_SERVICE_LABEL] ?? '',
    labels,
    env,
    roles: detectNodeRoles(env),
    status: inspected.State.Status,
    startedAt: parseGoTime(inspected.State.StartedAt),
    finishedAt: parseGoTime(inspected.State.FinishedAt),
    inspected,
  }
}

/** Returns whether the container has a process, running or paused. */
export const hasProcess = ({ status }: DockerContainer): boolean => status === 'running' || status === 'paused'

/** Returns whether the container has a process, or is waiting to be restarted by its restart policy. */
export const isContainerUp = (container: DockerContainer): boolean =>
  hasProcess(container) || container.status === 'restarting'

/** Returns the stop timeout that the container or its image sets, or null if neither does. */
export const getStopTimeoutSeconds = ({ inspected }: DockerContainer): number | null =>
  (inspected.Config as { readonly StopTimeout?: number | null }).StopTimeout ?? null

const isOneOff = ({ Labels }: Docker.ContainerInfo): boolean => Labels[COMPOSE_ONE_OFF_LABEL]?.toLowerCase() === 'true'

/** Returns an id of the container's current start, made of its id and start time. Null if it has no process. */
export const getContainerUid = (container: DockerContainer): string | null =>
  hasProcess(container) ? `${container.id.slice(0, 12)}@${container.inspected.State.StartedAt}` : null

export const listContainerNetworks = ({ inspected }: DockerContainer): readonly string[] =>
  Object.keys(inspected.NetworkSettings.Networks ?? {})

/** Inspects a container. Returns null if it no longer exists. */
export const inspectContainer = (
  { docker, call }: DockerEngine,
  id: string,
  signal: AbortSignal,
): Promise<DockerContainer | null> =>
  call(`look at container ${id.slice(0, 12)}`, signal, (abortSignal) =>
    docker.getContainer(id).inspect({ abortSignal }),
  ).then(toContainer, onEngineStatus(404))

/**
 * Explains a timeout in which only some containers did not answer `docker inspect`. Docker makes that call wait while a
 * command is starting in the container, although it still lists the container.
 */
const describeHungInspects = (pending: readonly Docker.ContainerInfo[], total: number): RequestTimeoutReason | null => {
  // If no container has answered, the engine itself may be slow.
  if (pending.length === 0 || pending.length === total) return null
  const names = pending
    .map(({ Names, Id, State }) => `${Names[0]?.replace(/^\//, '') ?? Id.slice(0, 12)} (${State})`)
    .join(', ')
  const hint =
    `a health check or docker exec may be stuck in ${names}. ` +
    'Wait for the timeout of the health check, then run kdr again'
  return { what: `docker inspect of ${names} hangs`, hint }
}

const joinEndpointIds = (networks: Readonly<Record<string, { readonly EndpointID: string }>> | undefined): string =>
  Object.values(networks ?? {})
    .map(({ EndpointID }) => EndpointID)
    .sort()
    .join()

/**
 * Returns whether an inspected container is still as the list shows it. Each start and each network connection gives a
 * container a new endpoint id, so these are compared too.
 */
const isUnchanged = ({ id, status, inspected }: DockerContainer, listed: Docker.ContainerInfo): boolean =>
  id === listed.Id &&
  status === listed.State &&
  joinEndpointIds(inspected.NetworkSettings.Networks) === joinEndpointIds(listed.NetworkSettings?.Networks)

/**
 * Returns all containers of the project, running or not, sorted by name. A container in `earlier` is inspected again
 * only if it has changed. Throws the errors of `DockerEngine.call`.
 */
export const listProjectContainers = async (
  engine: DockerEngine,
  project: string,
  signal: AbortSignal,
  earlier: readonly DockerContainer[] = [],
): Promise<readonly DockerContainer[]> => {
  const { docker, call } = engine
  const filters = { label: [`${COMPOSE_PROJECT_LABEL}=${project}`] }
  const listed = await call(`list the containers of ${project}`, signal, (abortSignal) =>
    docker.listContainers({ all: true, filters, abortSignal }),
  )
  const ofServices = listed.filter((each) => each.Labels[COMPOSE_SERVICE_LABEL] !== undefined && !isOneOff(each))
  const pending = new Set(ofServices)
  setRequestTimeoutReason(signal, () => describeHungInspects([...pending], ofServices.length))

  const inspect = async (each: Docker.ContainerInfo) => {
    const container = earlier.find((old) => isUnchanged(old, each)) ?? (await inspectContainer(engine, each.Id, signal))
    pending.delete(each)
    return container
  }

  return compact(await Promise.all(ofServices.map(inspect))).sort(compareNodeNames)
}

/** Returns a container's peers: the other containers with the same role, or all others if there is none. */
const findPeers = (container: DockerContainer, all: readonly DockerContainer[]): readonly DockerContainer[] => {
  const others = all.filter(({ id }) => id !== container.id)
  const sameRole = others.filter(({ roles }) =>
    roles.some((role) => role !== 'service' && container.roles.includes(role)),
  )
  return sameRole.length > 0 ? sameRole : others
}

/** Matches the network modes that do not name a user-defined network. */
const NO_NETWORK_MODE_PATTERN = /^(?:none|host|bridge|default|container:.*|)$/

/**
 * Returns the networks that the container should be on but is not: those of its peers, and the one that it was created
 * with.
 */
export const findMissingNetworks = (container: DockerContainer, all: readonly DockerContainer[]): readonly string[] => {
  const mode = container.inspected.HostConfig.NetworkMode ?? ''
  if (NO_NETWORK_MODE_PATTERN.test(mode)) return []
  const peerNetworks = findPeers(container, all).flatMap(listContainerNetworks)
  const own = listContainerNetworks(container)
  return unique([mode, ...peerNetworks]).filter((name) => !NO_NETWORK_MODE_PATTERN.test(name) && !own.includes(name))
}

/** Returns whether the container is on none of its peers' networks, so that they cannot reach it. */
export const isCutOffFromPeers = (container: DockerContainer, all: readonly DockerContainer[]): boolean => {
  const missing = findMissingNetworks(container, all)
  const peerNetworks = new Set([
    container.inspected.HostConfig.NetworkMode ?? '',
    ...findPeers(container, all).flatMap(listContainerNetworks),
  ])
  return missing.length > 0 && !listContainerNetworks(container).some((name) => peerNetworks.has(name))
}

// A process that was stopped with SIGSTOP is frozen, but Docker still calls its container running. kdr can see this
// only if the containers run on this machine.

/** Returns whether the container's process is stopped by SIGSTOP. Returns false if kdr cannot see the process. */
export const isContainerFrozen = async (
  engine: DockerEngine,
  { id, status, inspected }: DockerContainer,
  signal: AbortSignal,
): Promise<boolean> => {
  const { Pid: pid } = inspected.State
  if (status !== 'running' || pid <= 0 || !(await engine.info(signal)).reachesContainers) return false
  try {
    // In another PID namespace, this id belongs to another process: only the control group proves that
    // the process is this container's.
    return (await readFile(`/proc/${pid}/cgroup`, 'utf8')).includes(id) && readProcStatFields(pid)[0] === 'T'
  } catch {
    return false
  }
}

/** Output beyond this is dropped. */
const MAX_EXEC_OUTPUT_BYTES = 16 * MIB

/**
 * Runs a command in a container, and returns its exit code and binary output. Throws `outcome-unknown` if the command
 * was started but kdr did not see it end. Before the start, it throws the errors of `DockerEngine.call`.
 */
export const execInContainerRaw = async (
  engine: DockerEngine,
  container: Pick<DockerContainer, 'id' | 'name'>,
  argv: readonly string[],
  signal: AbortSignal,
): Promise<DiskShellOutput> => {
  const what = `run ${argv[0] ?? 'nothing'} in ${container.name}`
  const exec = await engine.call(what, signal, (abortSignal) =>
    engine.docker
      .getContainer(container.id)
      .exec({ Cmd: [...argv], AttachStdout: true, AttachStderr: true, abortSignal }),
  )
  try {
    const stream = await engine.call(what, signal, (abortSignal) =>
      exec.start({ hijack: false, stdin: false, abortSignal }),
    )
    const output = await engine.call(what, signal, () => readStreamUpTo(stream, MAX_EXEC_OUTPUT_BYTES))
    const execState = await engine.call(what, signal, (abortSignal) => exec.inspect({ abortSignal }))
    if (execState.Running || execState.ExitCode === null) throw new Error('its output ended, and it still runs')
    const { stdout, stderr } = demuxFrames(output)
    return { code: execState.ExitCode, stdout, stderr: stderr.toString('utf8') }
  } catch (cause) {
    signal.throwIfAborted()
    const message = `cannot tell whether ${argv[0] ?? 'the command'} ended in ${container.name}: ${errorMessage(cause)}`
    const hint = `see whether it still runs: ${formatDockerPrefix(engine.endpoint)} top ${shellQuote(container.name)}`
    throw new KdrError(message, { code: 'outcome-unknown', exit: 'unknown', hint, cause })
  }
}

/** Runs a command like `execInContainerRaw`, and returns its output as text. */
export const execInContainer = async (
  engine: DockerEngine,
  container: DockerContainer,
  argv: readonly string[],
  signal: AbortSignal,
): Promise<ExecResult> => {
  const output = await execInContainerRaw(engine, container, argv, signal)
  return { ...output, stdout: output.stdout.toString('utf8') }
}

/** Returns the containers of all Compose projects. Throws the errors of `DockerEngine.call`. */
export const listComposeContainers = async (
  engine: DockerEngine,
  signal: AbortSignal,
): Promise<readonly DockerContainer[]> => {
  const filters = { label: [COMPOSE_PROJECT_LABEL] }
  const listed = await engine.call('list the compose projects', signal, (abortSignal) =>
    engine.docker.listContainers({ all: true, filters, abortSignal }),
  )
  const inspected = await Promise.all(
    listed.filter((each) => !isOneOff(each)).map(({ Id }) => inspectContainer(engine, Id, signal)),
  )
  return compact(inspected)
}

/** Returns every name that other containers may use for this one. */
export const listDnsNames = ({ id, name, service, inspected }: DockerContainer): readonly string[] => {
  const aliases = Object.values(inspected.NetworkSettings.Networks ?? {}).flatMap(({ Aliases }): readonly string[] =>
    Array.isArray(Aliases) ? Aliases : [],
  )
  const { Hostname: hostname, Domainname: domain } = inspected.Config
  return compact([name, service, id.slice(0, 12), hostname, `${hostname}.${domain}`, ...aliases]).map((each) =>
    each.toLowerCase(),
  )
}
