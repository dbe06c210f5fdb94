// The containers of one compose project as the engine shows them. They are selected by compose's own
// labels, never by name: another project may also have a container called kafka-4.
import type Docker from 'dockerode'
import type { Role } from '../../model/member.ts'
import { type Pending, tellPending } from '../../ports/pending.ts'
import { type Instant, instantFrom } from '../../units.ts'
import { type Environment, environmentOf, rolesOf } from '../nodes/configured.ts'
import { type Engine, statusOf } from './engine.ts'

export const PROJECT = 'com.docker.compose.project'
const SERVICE = 'com.docker.compose.service'
/** `docker compose run` makes such containers; they are no nodes of the cluster. */
export const ONE_OFF = 'com.docker.compose.oneoff'

export interface Container {
  readonly id: string
  /** Without the slash. */
  readonly name: string
  readonly service: string
  readonly labels: Readonly<Record<string, string>>
  readonly env: Environment
  readonly roles: readonly Role[]
  /** created, running, paused, restarting, removing, exited, dead. */
  readonly status: string
  /** Of the latest start; null before the first. */
  readonly startedAt: Instant | null
  /** Of the latest end; null before the first. */
  readonly finishedAt: Instant | null
  readonly inspected: Docker.ContainerInspectInfo
}

/** Go's zero time stands for never. */
const instantOf = (text: string): Instant | null => (text.startsWith('0001-') ? null : instantFrom(text))

const containerOf = (inspected: Docker.ContainerInspectInfo): Container => {
  const env = environmentOf(inspected.Config.Env)
  const labels = inspected.Config.Labels ?? {}
  return {
    id: inspected.Id,
    name: inspected.Name.replace(/^\//, ''),
    service: labels[SERVICE] ?? '',
    labels,
    env,
    roles: rolesOf(env),
    status: inspected.State.Status,
    startedAt: instantOf(inspected.State.StartedAt),
    finishedAt: instantOf(inspected.State.FinishedAt),
    inspected,
  }
}

/** Running or frozen: the container has a process. */
export const lives = ({ status }: Container): boolean => status === 'running' || status === 'paused'

/** Names one incarnation: the engine's own start time, to the nanosecond, tells apart two starts of one container. */
export const uidOf = (container: Container): string | null => (lives(container) ? `${container.id.slice(0, 12)}@${container.inspected.State.StartedAt}` : null)

export const networksOf = ({ inspected }: Container): readonly string[] => Object.keys(inspected.NetworkSettings.Networks ?? {})

/** null when the container is gone. */
export const inspect = async (engine: Engine, id: string, signal: AbortSignal): Promise<Container | null> => {
  try {
    return containerOf(
      await engine.call(`look at container ${id.slice(0, 12)}`, signal, (abortSignal) => engine.docker.getContainer(id).inspect({ abortSignal })),
    )
  } catch (thrown) {
    if (statusOf(thrown) === 404) return null
    throw thrown
  }
}

/** While a command is starting in a container, the engine still lists the container, but `docker inspect` waits. */
const silentAbout = (silent: readonly Docker.ContainerInfo[], of: number): Pending | null => {
  // If no container was described, the engine itself may be slow.
  if (silent.length === 0 || silent.length === of) return null
  const names = silent.map(({ Names, Id, State }) => `${Names[0]?.replace(/^\//, '') ?? Id.slice(0, 12)} (${State})`).join(', ')
  return {
    what: `docker inspect of ${names} hangs`,
    hint: `a health check or docker exec may be stuck in ${names}. Wait for the timeout of the health check, then run kdr again`,
  }
}

/** Every container of the project, running or not, by name. Throws what `Engine.call` throws. */
export const containersOf = async (engine: Engine, project: string, signal: AbortSignal): Promise<readonly Container[]> => {
  const filters = { label: [`${PROJECT}=${project}`] }
  const listed = await engine.call(`list the containers of ${project}`, signal, (abortSignal) =>
    engine.docker.listContainers({ all: true, filters, abortSignal }),
  )
  const ours = listed.filter(({ Labels }) => Labels[SERVICE] !== undefined && Labels[ONE_OFF]?.toLowerCase() !== 'true')
  const silent = new Set(ours)
  tellPending(signal, () => silentAbout([...silent], ours.length))
  const seen = await Promise.all(
    ours.map(async (each) => {
      const container = await inspect(engine, each.Id, signal)
      silent.delete(each)
      return container
    }),
  )
  return seen.filter((container) => container !== null).sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
}

/** Containers with the same role; for a container whose role has no other, all other containers. */
const peersOf = (container: Container, all: readonly Container[]): readonly Container[] => {
  const others = all.filter(({ id }) => id !== container.id)
  const alike = others.filter(({ roles }) => roles.some((role) => role !== 'service' && container.roles.includes(role)))
  return alike.length > 0 ? alike : others
}

/** Modes that are no network of their own. */
const NO_NETWORK = /^(?:none|host|bridge|default|container:.*|)$/

/** Networks that the container lacks: those of its peers, and the one it was created with, which the engine remembers. */
export const missingNetworks = (container: Container, all: readonly Container[]): readonly string[] => {
  const mode = container.inspected.HostConfig.NetworkMode ?? ''
  if (NO_NETWORK.test(mode)) return []
  const theirs = peersOf(container, all).flatMap(networksOf)
  const own = networksOf(container)
  return [...new Set([mode, ...theirs])].filter((name) => !NO_NETWORK.test(name) && !own.includes(name))
}

/** The container is on none of its peers' networks: it runs, and no other container reaches it. */
export const isCutOff = (container: Container, all: readonly Container[]): boolean => {
  const missing = missingNetworks(container, all)
  const theirs = new Set([container.inspected.HostConfig.NetworkMode ?? '', ...peersOf(container, all).flatMap(networksOf)])
  return missing.length > 0 && !networksOf(container).some((name) => theirs.has(name))
}
