// The ways in which operators, the kernel and networks break containers.
import { setTimeout as sleep } from 'node:timers/promises'
import { type Container, containersOf, inspect } from '../../adapters/docker/containers.ts'
import type { Engine } from '../../adapters/docker/engine.ts'
import { valueOr } from '../../model/known.ts'
import type { Role } from '../../model/member.ts'
import { ALIVE, type Candidate, choose, idOf, noSuchRole, oneRunning, toAll } from '../choice.ts'
import { deleteSchemas, leaveOneReplica } from '../schemas-faults.ts'
import { unmountVolume } from './fill-disk.ts'
import type { DockerLabFile } from './lab-file.ts'
import { dockerMembers } from './members.ts'
import { killByMemory } from './oom.ts'
import { wipeVolumes } from './wipe.ts'

/** A controlled shutdown tries three times, up to about 30 s each. */
const GRACE_SECONDS = 120
const FREEZE_LOOKS = 50
/** In ms: a health check that is already due starts within this time. */
const CHECK_STARTS = 250

export interface Ground {
  readonly lab: DockerLabFile
  readonly stateFile: string
  readonly engine: Engine
  readonly signal: AbortSignal
}

export type Act = (ground: Ground, container: Container) => Promise<void>

export const brokersOf = async ({ lab, stateFile, engine, signal }: Ground): Promise<readonly Candidate<Container>[]> => {
  const [members, containers] = await Promise.all([dockerMembers(stateFile, signal), containersOf(engine, lab.project, signal)])
  return members.flatMap((member) => {
    const container = containers.find(({ name }) => name === member.name)
    if (container === undefined || !member.roles.includes('broker')) return []
    return [{ id: idOf(member), state: valueOr(member.state, 'unknown' as const), target: container }]
  })
}

/** States in which a signal can be sent: a container between two restarts has no process. */
export const PROCESSES = ALIVE.filter((state) => state !== 'pending')

export const some = async (ground: Ground, wish: Parameters<typeof choose>[2]) => choose(ground.lab.name, await brokersOf(ground), wish)

/** All containers that have this role and no other. */
export const allOf = async ({ lab, engine, signal }: Ground, role: Role): Promise<readonly Container[]> => {
  const found = (await containersOf(engine, lab.project, signal)).filter(({ roles }) => roles.length === 1 && roles[0] === role)
  if (found.length > 0) return found
  throw noSuchRole(lab.name, role, lab.mode === 'zookeeper')
}

/** `docker kill`: the engine counts it as a manual stop, so no restart policy starts the container again. */
export const kill: Act = async ({ engine, signal }, { id, name }) => {
  await engine.call(`kill ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).kill({ signal: 'SIGKILL', abortSignal }))
}

export const hang: Act = async ({ engine, stateFile, signal }, { id, name }) => {
  await engine.call(`freeze ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).kill({ signal: 'SIGSTOP', abortSignal }))
  // The container may answer until every thread has stopped. On a remote engine, kdr cannot see when that is.
  for (let look = 0; engine.endpoint.kind === 'socket' && look < FREEZE_LOOKS; look += 1) {
    const member = (await dockerMembers(stateFile, signal)).find((each) => each.name === name)
    if (valueOr(member?.state ?? { known: false, why: '', by: '' }, 'unknown' as const) === 'paused') return
    await sleep(100, undefined, { signal })
  }
}

export const wipe: Act = async (ground, container) => {
  if (container.status === 'running' || container.status === 'paused') await kill(ground, container)
  await wipeVolumes(ground.engine, container, ground.signal)
}

export const stop: Act = async ({ engine, signal }, { id, name }) => {
  await engine.call(`stop ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).stop({ t: GRACE_SECONDS, abortSignal }))
}

export const pause: Act = async ({ engine, signal }, { id, name }) => {
  await engine.call(`pause ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).pause({ abortSignal }))
  // A health check that was just starting freezes, too. Then `docker inspect` of the container hangs until the check's timeout.
  await sleep(CHECK_STARTS, undefined, { signal })
  await inspect(engine, id, signal)
}

export const disconnect: Act = async ({ engine, signal }, { id, name, inspected }) => {
  for (const network of Object.keys(inspected.NetworkSettings.Networks)) {
    await engine.call(`disconnect ${name} from ${network}`, signal, (abortSignal) =>
      engine.docker.getNetwork(network).disconnect({ Container: id, Force: true, abortSignal } as object),
    )
  }
}

/** Removes the container and all its named volumes, as `docker compose rm -v` with a hasty `volume rm` does. */
export const remove: Act = async ({ engine, signal }, { id, name, inspected }) => {
  await engine.call(`remove ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).remove({ force: true, abortSignal }))
  for (const { Type, Name: volume } of inspected.Mounts) {
    if (Type !== 'volume' || volume === undefined) continue
    await unmountVolume(engine, volume, signal)
    await engine.call(`remove volume ${volume}`, signal, (abortSignal) => engine.docker.getVolume(volume).remove({ abortSignal }))
  }
}

export const oom: Act = ({ engine, signal }, container) => killByMemory(engine, container, signal)

/** The last running container of this role. */
export const someOf = async (ground: Ground, role: Role): Promise<readonly Container[]> =>
  oneRunning(await allOf(ground, role), ({ status }) => status === 'running', role)

/** Kills all of them first: a node that still ran would give its data to the others. */
export const wipeQuorum = async (ground: Ground, role: Role, kept: number): Promise<readonly Container[]> => {
  const all = await allOf(ground, role)
  await Promise.all(all.filter(({ status }) => status === 'running' || status === 'paused').map((container) => kill(ground, container)))
  await Promise.all(all.slice(kept).map((container) => wipeVolumes(ground.engine, container, ground.signal)))
  return all
}

/** Skips registries that have ended: the engine refuses to stop those. */
export const stopRegistries = async (ground: Ground): Promise<readonly Container[]> => {
  const all = await allOf(ground, 'schema-registry')
  await Promise.all(all.filter(({ status }) => status === 'running').map((container) => stop(ground, container)))
  return all
}

/** Stops the registries first and starts them afterwards: the first one then creates an empty `_schemas`. */
export const loseSchemas = async (ground: Ground): Promise<readonly Container[]> => {
  const { engine, lab, signal } = ground
  const all = await stopRegistries(ground)
  await deleteSchemas(lab, signal)
  for (const { id, name } of all) await engine.call(`start ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).start({ abortSignal }))
  return all
}

export const schemasLeaderless = async (ground: Ground, wanted: number | undefined): Promise<readonly Container[]> => {
  await allOf(ground, 'schema-registry')
  const broker = await leaveOneReplica(ground.lab, wanted, ground.signal)
  return toAll(some(ground, { broker, from: PROCESSES }), (container) => kill(ground, container))
}

/**
 * Kills all nodes first: one that still ran would write again. Registries have no disk, so only their
 * containers die. Applications run on and fail.
 */
export const loseEverything = async (ground: Ground): Promise<readonly Container[]> => {
  const isLost = ({ roles }: Container) => roles.some((role) => role !== 'service' && role !== 'connect')
  const all = (await containersOf(ground.engine, ground.lab.project, ground.signal)).filter(isLost)
  await Promise.all(all.filter(({ status }) => status === 'running' || status === 'paused').map((container) => kill(ground, container)))
  await Promise.all(all.filter(({ roles }) => !roles.includes('schema-registry')).map((container) => remove(ground, container)))
  return all
}
