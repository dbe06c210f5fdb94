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
import { type DockerEngine, demuxFrames, onEngineStatus, readStreamUpTo } from './engine.ts'

export const COMPOSE_PROJECT_LABEL = 'com.docker.compose.project'
const COMPOSE_SERVICE_LABEL = 'com.docker.compose.service'
/** `docker compose run` makes such containers; they are no nodes of the cluster. */
export const COMPOSE_ONE_OFF_LABEL = 'com.docker.compose.oneoff'

export interface DockerContainer {
  readonly id: string
  /** Without the slash. */
  readonly name: string
  readonly service: string
  readonly labels: Readonly<Record<string, string>>
  /** Both are those of `identity`. Until `ProjectIdentifier` has set that, they come from its variables alone. */
  readonly env: NodeEnvironment
  readonly roles: readonly NodeRole[]
  readonly identity?: NodeIdentity
  /** created, running, paused, restarting, removing, exited, dead. */
  readonly status: string
  /** Of the latest start; null before the first. */
  readonly startedAt: Instant | null
  /** Of the latest end; null before the first. */
  readonly finishedAt: Instant | null
  readonly inspected: Docker.ContainerInspectInfo
}

/** Go's zero time stands for never. */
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

/** Running or frozen: the container has a process. */
export const hasProcess = ({ status }: DockerContainer): boolean => status === 'running' || status === 'paused'

/** Also true while it waits for its restart policy. */
export const isContainerUp = (container: DockerContainer): boolean =>
  hasProcess(container) || container.status === 'restarting'

/** null: neither the container nor its image sets one. */
export const getStopTimeoutSeconds = ({ inspected }: DockerContainer): number | null =>
  (inspected.Config as { readonly StopTimeout?: number | null }).StopTimeout ?? null

const isOneOff = ({ Labels }: Docker.ContainerInfo): boolean => Labels[COMPOSE_ONE_OFF_LABEL]?.toLowerCase() === 'true'

/**
 * Identifies one start of a container: the engine's start time, in nanoseconds, differs for each. null: it has no
 * process.
 */
export const getContainerUid = (container: DockerContainer): string | null =>
  hasProcess(container) ? `${container.id.slice(0, 12)}@${container.inspected.State.StartedAt}` : null

export const listContainerNetworks = ({ inspected }: DockerContainer): readonly string[] =>
  Object.keys(inspected.NetworkSettings.Networks ?? {})

/** null when the container is gone. */
export const inspectContainer = (
  { docker, call }: DockerEngine,
  id: string,
  signal: AbortSignal,
): Promise<DockerContainer | null> =>
  call(`look at container ${id.slice(0, 12)}`, signal, (abortSignal) =>
    docker.getContainer(id).inspect({ abortSignal }),
  ).then(toContainer, onEngineStatus(404))

/** While a command is starting in a container, the engine still lists the container, but `docker inspect` waits. */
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

/** Each start and each connection to a network gives a container a new endpoint. */
const isUnchanged = ({ id, status, inspected }: DockerContainer, listed: Docker.ContainerInfo): boolean =>
  id === listed.Id &&
  status === listed.State &&
  joinEndpointIds(inspected.NetworkSettings.Networks) === joinEndpointIds(listed.NetworkSettings?.Networks)

/**
 * Every container of the project, running or not, by name. Those of `earlier` are inspected only if they have changed.
 * Throws what `Engine.call` throws.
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
  const ours = listed.filter((each) => each.Labels[COMPOSE_SERVICE_LABEL] !== undefined && !isOneOff(each))
  const pending = new Set(ours)
  setRequestTimeoutReason(signal, () => describeHungInspects([...pending], ours.length))
  const inspect = async (each: Docker.ContainerInfo) => {
    const container = earlier.find((old) => isUnchanged(old, each)) ?? (await inspectContainer(engine, each.Id, signal))
    pending.delete(each)
    return container
  }
  return compact(await Promise.all(ours.map(inspect))).sort(compareNodeNames)
}

/** Containers with the same role; for a container whose role has no other, all other containers. */
const findPeers = (container: DockerContainer, all: readonly DockerContainer[]): readonly DockerContainer[] => {
  const others = all.filter(({ id }) => id !== container.id)
  const sameRole = others.filter(({ roles }) =>
    roles.some((role) => role !== 'service' && container.roles.includes(role)),
  )
  return sameRole.length > 0 ? sameRole : others
}

/** Modes that are no network of their own. */
const NO_NETWORK_MODE_PATTERN = /^(?:none|host|bridge|default|container:.*|)$/

/**
 * Networks that the container lacks: those of its peers, and the one it was created with, which the engine remembers.
 */
export const findMissingNetworks = (container: DockerContainer, all: readonly DockerContainer[]): readonly string[] => {
  const mode = container.inspected.HostConfig.NetworkMode ?? ''
  if (NO_NETWORK_MODE_PATTERN.test(mode)) return []
  const peerNetworks = findPeers(container, all).flatMap(listContainerNetworks)
  const own = listContainerNetworks(container)
  return unique([mode, ...peerNetworks]).filter((name) => !NO_NETWORK_MODE_PATTERN.test(name) && !own.includes(name))
}

/** The container is on none of its peers' networks: it runs, and no other container reaches it. */
export const isCutOffFromPeers = (container: DockerContainer, all: readonly DockerContainer[]): boolean => {
  const missing = findMissingNetworks(container, all)
  const peerNetworks = new Set([
    container.inspected.HostConfig.NetworkMode ?? '',
    ...findPeers(container, all).flatMap(listContainerNetworks),
  ])
  return missing.length > 0 && !listContainerNetworks(container).some((name) => peerNetworks.has(name))
}

// Whether a container's process is stopped by SIGSTOP: the engine still calls it running. kdr can see
// this only where the engine's processes run on this machine.

/** Also false where kdr cannot see the process: then the engine's status, running, counts. */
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
 * Asks the engine for the exit code after the output has ended. Throws `outcome-unknown` (exit unknown) when
 * the command was started and its end was not seen; before the start, throws what `Engine.call` throws.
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
    const end = await engine.call(what, signal, (abortSignal) => exec.inspect({ abortSignal }))
    if (end.Running || end.ExitCode === null) throw new Error('its output ended, and it still runs')
    const { stdout, stderr } = demuxFrames(output)
    return { code: end.ExitCode, stdout, stderr: stderr.toString('utf8') }
  } catch (cause) {
    signal.throwIfAborted()
    const message = `cannot tell whether ${argv[0] ?? 'the command'} ended in ${container.name}: ${errorMessage(cause)}`
    const hint = `see whether it still runs: docker top ${shellQuote(container.name)}`
    throw new KdrError(message, { code: 'outcome-unknown', exit: 'unknown', hint, cause })
  }
}

/** The same with its output as text. */
export const execInContainer = async (
  engine: DockerEngine,
  container: DockerContainer,
  argv: readonly string[],
  signal: AbortSignal,
): Promise<ExecResult> => {
  const output = await execInContainerRaw(engine, container, argv, signal)
  return { ...output, stdout: output.stdout.toString('utf8') }
}

/** Of all projects. Throws what `Engine.call` throws. */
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

/** Every name that other containers may use for this one. */
export const listDnsNames = ({ id, name, service, inspected }: DockerContainer): readonly string[] => {
  const aliases = Object.values(inspected.NetworkSettings.Networks ?? {}).flatMap(({ Aliases }): readonly string[] =>
    Array.isArray(Aliases) ? Aliases : [],
  )
  const { Hostname: hostname, Domainname: domain } = inspected.Config
  return compact([name, service, id.slice(0, 12), hostname, `${hostname}.${domain}`, ...aliases]).map((each) =>
    each.toLowerCase(),
  )
}
