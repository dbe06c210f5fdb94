// Stops, starts and reconnects containers, and waits until they serve requests. Right before each change, kdr checks
// that the container has not restarted since kdr last read its state.
import { unique } from '../../collections.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import { isStackFrame } from '../../model/formats/log-lines.ts'
import type { NodeRef } from '../../ports/platform.ts'
import { formatDuration, type Millis, minutes, seconds } from '../../units.ts'
import { pollUntilTrue } from '../system/clock.ts'
import { nodeUidChangedError, SIGKILL_TIMEOUT_MS, toGraceSeconds } from '../system/platforms.ts'
import { type ComposeDependency, type ComposeService, mustComplete } from './compose.ts'
import {
  type DockerContainer,
  findMissingNetworks,
  getContainerUid,
  hasProcess,
  inspectContainer,
  isContainerFrozen,
  isContainerUp,
  listProjectContainers,
} from './containers.ts'
import { formatDockerPrefix } from './endpoint.ts'
import { type DockerEngine, getEngineStatus, onEngineStatus } from './engine.ts'
import { readContainerLog } from './logs.ts'

const CONTAINER_POLL_INTERVAL_MS: Millis = 100
/** The HTTP statuses with which Docker says that a start or stop, a kill, or a network connection was not needed. */
const [ALREADY_DONE_STATUS, NOT_RUNNING_STATUS, ALREADY_CONNECTED_STATUS] = [304, 409, 403]

/**
 * Inspects a container again right before a change, because its restart policy may have started it since kdr read it as
 * `surveyed`. Throws `member-changed` unless it is still as `ref` says.
 *
 * Returns the current container, or null if there was none. If a stopped container has been removed meanwhile, it
 * returns `surveyed`, and Docker will then refuse the change.
 */
export const recheckContainer = async (
  engine: DockerEngine,
  ref: NodeRef,
  surveyed: DockerContainer | null,
  signal: AbortSignal,
) => {
  const container = surveyed === null ? null : await inspectContainer(engine, surveyed.id, signal)
  const currentUid = container === null ? null : getContainerUid(container)
  if (currentUid !== ref.uid) throw nodeUidChangedError(ref, currentUid)
  // A fresh inspection has only the roles and settings of its variables, so the identified ones are kept.
  return container && surveyed ? { ...surveyed, ...container, env: surveyed.env, roles: surveyed.roles } : surveyed
}

const waitForContainerExit = async (
  engine: DockerEngine,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<void> => {
  const uid = getContainerUid(container)
  const hasExited = async () => {
    const current = await inspectContainer(engine, container.id, signal)
    return current === null || getContainerUid(current) !== uid
  }
  if (await pollUntilTrue(hasExited, { every: CONTAINER_POLL_INTERVAL_MS, timeout: SIGKILL_TIMEOUT_MS, signal })) return
  const hint = `its process hangs in the kernel, most likely on its disk: ${formatDockerPrefix(engine.endpoint)} inspect ${shellQuote(container.name)}`
  throw new KdrError(
    `${container.name} still runs ${formatDuration(SIGKILL_TIMEOUT_MS)} after Docker was told to stop it`,
    { code: 'not-stopped', hint },
  )
}

/**
 * Stops a container as `docker stop` does, so that no restart policy starts it again. Throws `not-stopped`. Aborting
 * `signal` ends only the wait, not the stop.
 *
 * A frozen container (docker pause, SIGSTOP) gets SIGKILL at once. Docker would wake it first, and the broker would
 * then briefly act as the leader of partitions that it no longer leads.
 */
export const stopContainer = async (
  engine: DockerEngine,
  container: DockerContainer,
  grace: Millis,
  signal: AbortSignal,
): Promise<void> => {
  const handle = engine.docker.getContainer(container.id)
  const what = `stop ${container.name}`
  if (container.status === 'paused' || (await isContainerFrozen(engine, container, signal))) {
    await engine
      .call(what, signal, (abortSignal) => handle.kill({ signal: 'SIGKILL', abortSignal }))
      .catch(onEngineStatus(NOT_RUNNING_STATUS))
    return waitForContainerExit(engine, container, signal)
  }
  if (!isContainerUp(container)) return
  await engine
    .call(what, signal, (abortSignal) => handle.stop({ t: toGraceSeconds(grace), abortSignal }))
    .catch(onEngineStatus(ALREADY_DONE_STATUS))
  // A container that was only waiting for its restart has no process to wait for.
  if (hasProcess(container)) await waitForContainerExit(engine, container, signal)
}

/** Starts a container. Throws `member-changed` if it is already running, and `start-failed` if Docker refuses. */
export const startContainer = async (
  engine: DockerEngine,
  ref: NodeRef,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<void> => {
  if (hasProcess(container)) throw nodeUidChangedError(ref, getContainerUid(container))
  const start = engine.call(`start ${container.name}`, signal, (abortSignal) =>
    engine.docker.getContainer(container.id).start({ abortSignal }),
  )
  await start.catch(onEngineStatus(ALREADY_DONE_STATUS)).catch((cause: unknown) => {
    signal.throwIfAborted()
    if (getEngineStatus(cause) === null) throw cause
    const docker = formatDockerPrefix(engine.endpoint)
    const hint = `${docker} logs ${shellQuote(container.name)}; ${docker} inspect ${shellQuote(container.name)}`
    throw new KdrError(errorMessage(cause), { code: 'start-failed', hint, cause })
  })
}

/**
 * Connects the container to its peers' networks, with the aliases that compose gave it: the engine
 * forgets aliases when a container is disconnected. Throws `docker-refused`.
 */
export const reconnectContainer = async (
  engine: DockerEngine,
  container: DockerContainer,
  all: readonly DockerContainer[],
  definition: ComposeService | undefined,
  signal: AbortSignal,
): Promise<void> => {
  for (const name of findMissingNetworks(container, all)) {
    const given = definition?.networks.get(name)
    const aliases = unique([container.service, container.name, ...(given?.aliases ?? [])])
    const address = given?.address ?? null
    const EndpointConfig = { Aliases: aliases, ...(address === null ? {} : { IPAMConfig: { IPv4Address: address } }) }
    const connect = (abortSignal: AbortSignal) =>
      engine.docker.getNetwork(name).connect({ Container: container.id, EndpointConfig, abortSignal } as object)
    await engine
      .call(`connect ${container.name} to ${name}`, signal, connect)
      .catch(onEngineStatus(ALREADY_CONNECTED_STATUS))
  }
}

// The functions below wait after a start. If a container exits, they fail at once and show its last log lines.

/** A node on a busy laptop with two cores needs 1 min to serve requests. Four times as long counts as a failure. */
const CONTAINER_READY_TIMEOUT_MS = minutes(4)
const CONTAINER_READY_INTERVAL_MS = 300
const EXIT_CHECK_INTERVAL_MS = seconds(3)
/** After this many restarts, a start has failed. A service may exit once or twice while Kafka is not serving yet. */
const MAX_RESTARTS = 3
const CONTAINER_TAIL_LINES = 8

const formatLogTail = async (
  engine: DockerEngine,
  container: DockerContainer | undefined,
  signal: AbortSignal,
): Promise<string> => {
  if (container === undefined) return ''
  // The log of the previous start comes first, then that of the current one.
  const lines = [true, false].map((previous) =>
    readContainerLog(engine, container, { tail: 200, previous }, signal).catch((error) => [
      `(not read: ${errorMessage(error)})`,
    ]),
  )
  const tail = (await Promise.all(lines))
    .flat()
    .filter((line) => !isStackFrame(line))
    .slice(-CONTAINER_TAIL_LINES)
  return tail.length === 0 ? '; its log is empty' : `; the last lines of its log:\n${tail.join('\n')}`
}

const hasFailedToStart = ({ status, inspected }: DockerContainer): boolean =>
  status === 'exited' || status === 'dead' || inspected.RestartCount >= MAX_RESTARTS

/**
 * Waits until `serves` returns true. If one of the services exits or takes too long, it throws `start-failed` with the
 * last lines of the log.
 */
export const waitForComposeServices = async (
  { engine, project }: { readonly engine: DockerEngine; readonly project: string },
  services: readonly string[],
  serves: () => Promise<boolean>,
  signal: AbortSignal,
): Promise<void> => {
  const listContainers = async () =>
    (await listProjectContainers(engine, project, signal)).filter(({ service }) => services.includes(service))
  const startError = async (message: string, container: DockerContainer | undefined) =>
    new KdrError(`${message}${await formatLogTail(engine, container, signal)}`, { code: 'start-failed' })

  const refuseExited = async (containers: readonly DockerContainer[]) => {
    const exited = containers.find(hasFailedToStart)
    if (exited !== undefined) throw await startError(`${exited.service} exits right after each start`, exited)
  }

  // `serves` is polled often. The containers are checked less often, after each `EXIT_CHECK_INTERVAL_MS`.
  const servesSoon = async () => {
    if (await pollUntilTrue(serves, { every: CONTAINER_READY_INTERVAL_MS, timeout: EXIT_CHECK_INTERVAL_MS, signal }))
      return true
    await refuseExited(await listContainers())
    return false
  }

  if (
    await pollUntilTrue(servesSoon, { every: CONTAINER_READY_INTERVAL_MS, timeout: CONTAINER_READY_TIMEOUT_MS, signal })
  )
    return
  throw await startError(
    `${services.join(', ')}: not serving ${formatDuration(CONTAINER_READY_TIMEOUT_MS)} after the start`,
    (await listContainers())[0],
  )
}

/** The timeout is long, because a dependency such as a database migration may take minutes. */
const DEPENDENCY_TIMEOUT_MS = minutes(10)

/** Waits for a condition of `depends_on`. Throws `start-failed`, with the last log lines. */
export const waitForDependency = async (
  { engine, project }: { readonly engine: DockerEngine; readonly project: string },
  dependency: ComposeDependency,
  signal: AbortSignal,
): Promise<void> => {
  const { service, condition } = dependency
  if (condition === 'service_started') return

  const isMet = ({ status, inspected: { State } }: DockerContainer): boolean =>
    mustComplete(dependency)
      ? status === 'exited' && State.ExitCode === 0
      : status === 'running' && ['healthy', undefined].includes(State.Health?.Status)

  let pending: DockerContainer | undefined

  const dependencyError = async (what: string) =>
    new KdrError(`the dependency ${service} ${what}${await formatLogTail(engine, pending, signal)}`, {
      code: 'start-failed',
    })

  const areMet = async (): Promise<boolean> => {
    pending = (await listProjectContainers(engine, project, signal)).find(
      (each) => each.service === service && !isMet(each),
    )
    if (pending === undefined) return true
    const { ExitCode, Health } = pending.inspected.State
    if (!hasProcess(pending) && hasFailedToStart(pending)) throw await dependencyError(`has exited with ${ExitCode}`)
    if (!mustComplete(dependency) && Health?.Status === 'unhealthy') throw await dependencyError('is unhealthy')
    return false
  }

  if (await pollUntilTrue(areMet, { every: seconds(1), timeout: DEPENDENCY_TIMEOUT_MS, signal })) return
  throw await dependencyError(`has not met ${condition} after ${formatDuration(DEPENDENCY_TIMEOUT_MS)}`)
}
