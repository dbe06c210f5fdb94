// The history of a container: its exit status, the engine's past events, and its log, split by start.
import type { Readable } from 'node:stream'
import type { NodeExitStatus } from '../../model/node.ts'
import { meansPreviousStart, type NodeLogRange, type PlatformReader } from '../../ports/platform.ts'
import { type Instant, MIB } from '../../units.ts'
import { toNodeExitStatus } from '../system/platforms.ts'
import { splitOutputLines } from '../system/programs.ts'
import { COMPOSE_PROJECT_LABEL, type DockerContainer, hasProcess } from './containers.ts'
import { type DockerEngine, demuxFrames, readStreamUpTo } from './engine.ts'
import { type ComposeSnapshot, listServiceVolumes } from './volumes.ts'

type DockerPlatformEvents = Awaited<ReturnType<PlatformReader['events']>>

/** Docker keeps 256 events, which take some hundred KiB, so this limit is not normally reached. */
const MAX_EVENTS_BYTES = 8 * MIB

/** The fields of an event that kdr reads. */
interface RawEngineEvent {
  readonly Type?: string
  readonly Action?: string
  readonly Actor?: { readonly ID?: string; readonly Attributes?: Readonly<Record<string, string>> | null } | null
  readonly timeNano?: number
}

const parseEvent = (line: string) => {
  const { Type, Action, Actor, timeNano }: RawEngineEvent = JSON.parse(line) ?? {}
  return {
    type: String(Type),
    action: String(Action),
    id: Actor?.ID ?? '',
    attributes: Actor?.Attributes ?? {},
    at: (timeNano ?? 0) / 1e6,
  }
}

type EngineEvent = ReturnType<typeof parseEvent>

/**
 * Reads Docker's past events. Callers filter by type, because a label filter would drop the events of networks and
 * volumes. Without `until`, the stream would never end.
 */
const readEvents = async (
  engine: DockerEngine,
  since: Instant,
  filters: object,
  signal: AbortSignal,
): Promise<readonly EngineEvent[]> => {
  const now = await engine.now(signal)
  const options = { since: Math.max(0, since / 1000), until: now / 1000, filters: JSON.stringify(filters) }
  const text = await engine.call('read what happened', signal, async (abortSignal) =>
    readStreamUpTo((await engine.docker.getEvents({ ...options, abortSignal })) as Readable, MAX_EVENTS_BYTES),
  )
  return splitOutputLines(text.toString('utf8')).flatMap((line) => (line.trim() === '' ? [] : [parseEvent(line)]))
}

/** Returns all events of a container that Docker still remembers. */
const readContainerEvents = (engine: DockerEngine, id: string, signal: AbortSignal) =>
  readEvents(engine, 0, { type: ['container'], container: [id] }, signal)

/** Matches events that say nothing about a container's state, such as those that kdr's own reads cause. */
const NOISE_ACTION_PATTERN = /^(?:exec_|health_status|archive-path|top$|resize$|attach$|detach$|copy$|extract-to-dir$)/

const describeEvent = ({ type, action, attributes }: EngineEvent): string => {
  const name = type === 'container' ? '' : `${type} `
  const about = type === 'network' ? ` ${attributes['name'] ?? ''}` : ''
  const details: Readonly<Record<string, string>> = {
    die: `exit code ${attributes['exitCode'] ?? 'unknown'}`,
    kill: `signal ${attributes['signal'] ?? 'unknown'}`,
  }
  return `${name}${action}${about}${action in details ? ` (${details[action]})` : ''}`.trim()
}

/**
 * Past events of the project's containers, networks and volumes. The engine keeps only the last 256 (moby,
 * daemon/events), which health checks can fill within a minute: a missing event may still have happened.
 */
export const listProjectEvents = async (
  { engine, containers, services }: ComposeSnapshot,
  project: string,
  since: Instant,
  signal: AbortSignal,
) => {
  const volumes = [
    ...containers.flatMap(({ inspected }) => inspected.Mounts.flatMap(({ Name }) => Name ?? [])),
    ...listServiceVolumes(services),
  ]
  const all = await readEvents(engine, since, { type: ['container', 'network', 'volume'] }, signal)
  const events = all.filter(({ action }) => !NOISE_ACTION_PATTERN.test(action))

  // The names of containers that are gone by now come from their own events.
  const names = new Map(containers.map(({ id, name }) => [id, name]))
  for (const { type, id, attributes } of events)
    if (type === 'container' && attributes[COMPOSE_PROJECT_LABEL] === project)
      names.set(id, attributes['name'] ?? id.slice(0, 12))

  return events.flatMap((event): DockerPlatformEvents => {
    const { type, id, attributes, at } = event
    const member = names.get(type === 'container' ? id : (attributes['container'] ?? '')) ?? null
    if (member === null && !(type === 'volume' && volumes.includes(id))) return []
    return [{ at, member, what: type === 'volume' ? `${describeEvent(event)} ${id}` : describeEvent(event) }]
  })
}

/** Returns the times at which the container started, or at which it exited. */
const listEventTimes = async (
  engine: DockerEngine,
  { id }: DockerContainer,
  eventAction: 'start' | 'die',
  signal: AbortSignal,
): Promise<readonly Instant[]> =>
  (await readContainerEvents(engine, id, signal)).filter(({ action }) => action === eventAction).map(({ at }) => at)

/** Returns how the container exited before its current start, or null if Docker no longer has that event. */
export const findPreviousExit = async (
  engine: DockerEngine,
  { id, startedAt }: DockerContainer,
  signal: AbortSignal,
): Promise<NodeExitStatus | null> => {
  const before = (await readContainerEvents(engine, id, signal)).filter(
    ({ at }) => startedAt !== null && at < startedAt,
  )
  const died = before.findLastIndex(({ action }) => action === 'die')
  const code = Number(before[died]?.attributes['exitCode'] ?? Number.NaN)
  if (!Number.isInteger(code)) return null
  const start = before.slice(0, died).findLastIndex(({ action }) => action === 'start')
  const oomKilled = before.slice(start + 1, died + 1).some(({ action }) => action === 'oom')
  return toNodeExitStatus(code, oomKilled)
}

// The functions below read the log of one start of a container. Docker keeps a single log across all starts.

/** The engine waits this long before a restart (restartmanager: 100 ms); the old run's last lines arrive within it. */
const RESTART_DELAY_MS = 100
/** kdr keeps no more of a log in memory. */
const MAX_CONTAINER_LOG_BYTES = 64 * MIB

interface ContainerLogLine {
  readonly at: Instant
  readonly text: string
}

/**
 * Opens a container's log as a stream. It calls docker-modem directly, because dockerode's `logs` returns a stream only
 * when following, and parses lines that look like JSON.
 */
const openLogStream = (
  engine: DockerEngine,
  container: DockerContainer,
  range: { readonly tail: number } | { readonly since: number },
  abortSignal: AbortSignal,
): Promise<Readable> =>
  new Promise((resolve, reject) => {
    const statusCodes = { 200: true, 404: 'no such container', 500: 'server error', 501: 'not implemented' }
    const options = { stdout: true, stderr: true, timestamps: 'tail' in range, ...range }
    const request = {
      path: `/containers/${container.id}/logs?`,
      method: 'GET',
      isStream: true,
      abortSignal,
      statusCodes,
      options,
    }
    engine.docker.modem.dial(request, (error, stream) => (error === null ? resolve(stream as Readable) : reject(error)))
  })

/** The last `tail` lines, each with the time at which the engine received it. */
const readLogLines = async (
  engine: DockerEngine,
  container: DockerContainer,
  tail: number,
  signal: AbortSignal,
): Promise<readonly ContainerLogLine[]> => {
  const raw = await engine.call(`read the log of ${container.name}`, signal, async (abortSignal) =>
    readStreamUpTo(await openLogStream(engine, container, { tail }, abortSignal), MAX_CONTAINER_LOG_BYTES),
  )
  // Output of a terminal has no frames.
  const text = container.inspected.Config.Tty ? raw : demuxFrames(raw).both
  return splitOutputLines(text.toString('utf8')).map((line) => {
    const space = line.indexOf(' ')
    return {
      at: Date.parse(line.slice(0, space < 0 ? line.length : space)),
      text: space < 0 ? '' : line.slice(space + 1),
    }
  })
}

/**
 * How much of a log kdr searches for a broker's settings. A broker may log them only after it has joined its quorum.
 */
const START_OF_LOG_BYTES = MIB / 2

/** Returns the first lines of the container's latest start, or the oldest lines that Docker still has. */
export const readStartOfLog = (engine: DockerEngine, container: DockerContainer, signal: AbortSignal) =>
  engine.call(`read the log of ${container.name}`, signal, async (abortSignal) => {
    const since = computeLogBoundary(container.startedAt ?? 0, []) / 1000
    const chunks: Buffer[] = []
    let bytes = 0
    for await (const chunk of await openLogStream(engine, container, { since }, abortSignal)) {
      chunks.push(chunk)
      bytes += chunk.length
      if (bytes > START_OF_LOG_BYTES) break
    }
    const raw = Buffer.concat(chunks)
    return splitOutputLines(String(container.inspected.Config.Tty ? raw : demuxFrames(raw).both))
  })

/** Each attempt of `readLinesBefore` reads this many times more lines, up to `MAX_TAIL_LINES`. */
const TAIL_GROWTH_FACTOR = 4
const MAX_TAIL_LINES = 200_000

/**
 * The last `tail` lines before `end`. The engine counts from the log's end, so kdr asks for more until it has enough.
 */
const readLinesBefore = async (
  engine: DockerEngine,
  container: DockerContainer,
  end: Instant,
  tail: number,
  signal: AbortSignal,
) => {
  for (let requested = tail * TAIL_GROWTH_FACTOR; ; requested *= TAIL_GROWTH_FACTOR) {
    const lines = await readLogLines(engine, container, Math.min(requested, MAX_TAIL_LINES), signal)
    const older = lines.filter(({ at }) => at < end)
    if (older.length >= tail || lines.length < requested || requested >= MAX_TAIL_LINES) return older.slice(-tail)
  }
}

/**
 * Returns the time from which log lines belong to the start at `start`. Docker records a start only after the process
 * has begun to run, and on a busy machine much later. So the previous exit in `ends` is used if it is known.
 */
export const computeLogBoundary = (start: Instant, ends: readonly Instant[]): Instant => {
  const end = Math.max(...ends.filter((at) => at < start))
  return end === Number.NEGATIVE_INFINITY
    ? start - RESTART_DELAY_MS
    : end + Math.min(RESTART_DELAY_MS, (start - end) / 2)
}

/**
 * Returns the known times of earlier exits. `docker inspect` shows the previous exit of a running container. For a
 * stopped one, it shows only the latest, so kdr reads the events.
 */
const listExitTimes = async (
  engine: DockerEngine,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<readonly Instant[]> => {
  const { startedAt, finishedAt } = container
  if (startedAt !== null && finishedAt !== null && finishedAt < startedAt) return [finishedAt]
  return hasProcess(container) ? [] : listEventTimes(engine, container, 'die', signal)
}

/**
 * Returns the last lines that a container logged since its latest start, or with `previous`, in the start before that.
 * Docker remembers only 256 events. If that of the previous start is gone, the result may include older lines.
 */
export const readContainerLog = async (
  engine: DockerEngine,
  container: DockerContainer,
  range: NodeLogRange,
  signal: AbortSignal,
) => {
  const { tail } = range
  if (tail <= 0 || container.startedAt === null) return []
  const start = computeLogBoundary(container.startedAt, await listExitTimes(engine, container, signal))
  if (!meansPreviousStart(range, hasProcess(container)))
    return (await readLogLines(engine, container, tail, signal)).flatMap(({ at, text }) => (at < start ? [] : [text]))
  const lines = await readLinesBefore(engine, container, start, tail, signal)
  if (lines.length === 0) return []
  const [starts, ends] = await Promise.all([
    listEventTimes(engine, container, 'start', signal),
    listEventTimes(engine, container, 'die', signal),
  ])
  const before = computeLogBoundary(Math.max(...starts.filter((at) => at < start)), ends)
  return lines.flatMap(({ at, text }) => (at < before ? [] : [text]))
}
