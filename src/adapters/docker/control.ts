// Stops, starts and reconnects containers, and waits until they serve. Right before each change, kdr checks that the
// container has not restarted since the survey.
import { setTimeout as sleep } from 'node:timers/promises'
import { errorMessage, KdrError } from '../../errors.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { NodeRef } from '../../ports/platform.ts'
import { formatDuration, type Millis, minutes, seconds } from '../../units.ts'
import type { ComposeService } from './compose.ts'
import {
  type DockerContainer,
  findMissingNetworks,
  getContainerUid,
  hasProcess,
  inspectContainer,
  isContainerFrozen,
  listProjectContainers,
} from './containers.ts'
import { type DockerEngine, getEngineStatus } from './engine.ts'
import { readContainerLog } from './logs.ts'

const POLL_INTERVAL_MS: Millis = 100
/** From SIGKILL to the end of the process: the kernel needs longer only where a disk hangs. */
const KILL_TIMEOUT_MS: Millis = seconds(30)

const nodeChangedError = (ref: NodeRef, now: string | null): KdrError =>
  new KdrError(`${ref.name} has changed since kdr checked it: it was ${ref.uid ?? 'not running'} and is ${now ?? 'not running'}`, {
    code: 'member-changed',
    exit: 'refused',
    hint: 'Look again: kdr diagnose',
  })

/**
 * Inspects the container again right before a change: the survey took time, and a restart policy may have been
 * faster. Throws `member-changed` unless the container is as `ref` says. A container that did not run before
 * and is gone now is returned as it was seen: the engine will refuse the change. null: there was no container.
 */
export const recheckContainer = async (
  engine: DockerEngine,
  ref: NodeRef,
  surveyed: DockerContainer | null,
  signal: AbortSignal,
): Promise<DockerContainer | null> => {
  const container = surveyed === null ? null : await inspectContainer(engine, surveyed.id, signal)
  const now = container === null ? null : getContainerUid(container)
  if (now !== ref.uid) throw nodeChangedError(ref, now)
  return container ?? surveyed
}

/** Accepts the status that means "already done": 304 for start and stop, 409 for kill. */
const ignoreStatus = async (status: number, request: Promise<unknown>): Promise<void> => {
  try {
    await request
  } catch (error) {
    if (getEngineStatus(error) !== status) throw error
  }
}

const waitForExit = async (engine: DockerEngine, container: DockerContainer, signal: AbortSignal): Promise<void> => {
  const uid = getContainerUid(container)
  for (const deadline = performance.now() + KILL_TIMEOUT_MS; performance.now() < deadline; await sleep(POLL_INTERVAL_MS, undefined, { signal })) {
    const now = await inspectContainer(engine, container.id, signal)
    if (now === null || getContainerUid(now) !== uid) return
  }
  throw new KdrError(`${container.name} still runs ${formatDuration(KILL_TIMEOUT_MS)} after Docker was told to stop it`, {
    code: 'not-stopped',
    hint: `its process hangs in the kernel, most likely on its disk: docker inspect ${shellQuote(container.name)}`,
  })
}

/**
 * `docker stop`, which counts as a manual stop: no restart policy starts the container again. A frozen container (docker pause,
 * SIGSTOP) gets SIGKILL at once: Docker would wake it first, and a broker that was frozen for longer than its session would act
 * for a moment as a leader that it no longer is. An aborted signal ends the wait, not the stop. Throws `not-stopped`.
 */
export const stopContainer = async (engine: DockerEngine, container: DockerContainer, grace: Millis, signal: AbortSignal): Promise<void> => {
  const handle = engine.docker.getContainer(container.id)
  const what = `stop ${container.name}`
  if (container.status === 'paused' || (await isContainerFrozen(engine, container, signal))) {
    await ignoreStatus(
      409,
      engine.call(what, signal, (abortSignal) => handle.kill({ signal: 'SIGKILL', abortSignal })),
    )
    return waitForExit(engine, container, signal)
  }
  if (!hasProcess(container) && container.status !== 'restarting') return
  const t = Math.max(1, Math.ceil(grace / 1000))
  await ignoreStatus(
    304,
    engine.call(what, signal, (abortSignal) => handle.stop({ t, abortSignal })),
  )
  if (hasProcess(container)) await waitForExit(engine, container, signal)
}

/** Throws `member-changed` if the container runs by now; `start-failed` with the engine's own message. */
export const startContainer = async (engine: DockerEngine, ref: NodeRef, container: DockerContainer, signal: AbortSignal): Promise<void> => {
  if (hasProcess(container)) throw nodeChangedError(ref, getContainerUid(container))
  const start = engine.call(`start ${container.name}`, signal, (abortSignal) => engine.docker.getContainer(container.id).start({ abortSignal }))
  await ignoreStatus(304, start).catch((cause: unknown) => {
    signal.throwIfAborted()
    if (getEngineStatus(cause) === null) throw cause
    throw new KdrError(errorMessage(cause), {
      code: 'start-failed',
      hint: `docker logs ${shellQuote(container.name)}; docker inspect ${shellQuote(container.name)}`,
      cause,
    })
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
    const aliases = [...new Set([container.service, container.name, ...(given?.aliases ?? [])])]
    const address = given?.address ?? null
    const options = {
      Container: container.id,
      EndpointConfig: { Aliases: aliases, ...(address === null ? {} : { IPAMConfig: { IPv4Address: address } }) },
    }
    // 403: already connected.
    await ignoreStatus(
      403,
      engine.call(`connect ${container.name} to ${name}`, signal, (abortSignal) =>
        engine.docker.getNetwork(name).connect({ ...options, abortSignal } as object),
      ),
    )
  }
}

// Waiting after a start. If a container exits, the wait fails at once and shows the container's last log lines.

/** A busy laptop with two cores takes 1 min; four times that is a failure. */
const READY_TIMEOUT_MS = minutes(4)
const READY_POLL_INTERVAL_MS = 300
const EXIT_CHECK_INTERVAL_MS = seconds(3)
/** A service may end once or twice while Kafka does not serve yet. */
const MAX_RESTARTS = 3
const LOG_TAIL_LINES = 8

interface ComposeProjectRef {
  readonly engine: DockerEngine
  readonly project: string
}

const listServiceContainers = async (
  { engine, project }: ComposeProjectRef,
  services: readonly string[],
  signal: AbortSignal,
): Promise<readonly DockerContainer[]> => (await listProjectContainers(engine, project, signal)).filter(({ service }) => services.includes(service))

const formatLogTail = async ({ engine }: ComposeProjectRef, container: DockerContainer | undefined, signal: AbortSignal): Promise<string> => {
  if (container === undefined) return ''
  const lines = [true, false].map((previous) => readContainerLog(engine, container, { tail: LOG_TAIL_LINES, previous }, signal).catch(() => []))
  const tail = (await Promise.all(lines)).flat().slice(-LOG_TAIL_LINES)
  return tail.length === 0 ? '; its log is empty' : `; the last lines of its log:\n${tail.join('\n')}`
}

const hasFailedToStart = ({ status, inspected }: DockerContainer): boolean => status === 'exited' || status === 'dead' || inspected.RestartCount >= MAX_RESTARTS

/** Throws `start-failed`, with the last log lines of the first container that ended. */
export const waitForComposeServices = async (
  project: ComposeProjectRef,
  services: readonly string[],
  serves: () => Promise<boolean>,
  signal: AbortSignal,
): Promise<void> => {
  const deadline = performance.now() + READY_TIMEOUT_MS
  for (let checkedAt = performance.now(); !(await serves()); await sleep(READY_POLL_INTERVAL_MS, undefined, { signal })) {
    const now = performance.now()
    if (now - checkedAt < EXIT_CHECK_INTERVAL_MS && now < deadline) continue
    checkedAt = now
    const containers = await listServiceContainers(project, services, signal)
    const exited = containers.find(hasFailedToStart)
    if (exited === undefined && now < deadline) continue
    const message =
      exited === undefined
        ? `${services.join(', ')}: not serving ${formatDuration(READY_TIMEOUT_MS)} after the start`
        : `${exited.service} exits right after each start`
    throw new KdrError(`${message}${await formatLogTail(project, exited ?? containers[0], signal)}`, { code: 'start-failed' })
  }
}
