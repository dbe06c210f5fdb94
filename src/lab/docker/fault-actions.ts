// The ways in which operators, the kernel and networks break containers. faults.ts says which fault uses which.
import { setTimeout as sleep } from 'node:timers/promises'
import { type DockerContainer, inspectContainer, listProjectContainers } from '../../adapters/docker/containers.ts'
import type { DockerEngine } from '../../adapters/docker/engine.ts'
import { listContainerDataPaths, resolveVolumeHostPath } from '../../adapters/docker/volumes.ts'
import { KdrError } from '../../errors.ts'
import { valueOr } from '../../model/known.ts'
import type { NodeRole } from '../../model/node.ts'
import { fillFileSystem, mountLabDisks } from '../disk-faults.ts'
import { deleteLabSchemasTopic, shrinkSchemasToOneReplica } from '../fault-sequences.ts'
import {
  ALIVE_NODE_STATES,
  applyToTargets,
  chooseFaultTargets,
  type FaultCandidate,
  noSuchRoleError,
  pickLastRunning,
  requireNodeId,
  waitForFaultEffect,
} from '../fault-targets.ts'
import { probeBrokerIds } from '../probe.ts'
import type { DockerLabFile } from './lab-file.ts'
import { listDockerLabNodes, unmountLabVolume } from './project.ts'

// Empties the volumes of a stopped container from another container of the same image: outside of
// containers, only the engine's host can reach volumes.

/** Throws `not-wiped`. */
export const wipeContainerVolumes = async ({ docker, call }: DockerEngine, { id, name, inspected }: DockerContainer, signal: AbortSignal): Promise<void> => {
  const paths = inspected.Mounts.filter(({ Type }) => Type === 'volume').map(({ Destination }) => Destination)
  const wiper = await call(`look into the volumes of ${name}`, signal, (abortSignal) =>
    docker.createContainer({
      Image: inspected.Image,
      Entrypoint: ['find', ...paths, '-mindepth', '1', '-delete'],
      Cmd: [],
      User: '0',
      Healthcheck: { Test: ['NONE'] },
      HostConfig: { VolumesFrom: [id], NetworkMode: 'none' },
      abortSignal,
    }),
  )
  try {
    await call(`empty the volumes of ${name}`, signal, (abortSignal) => wiper.start({ abortSignal }))
    const { StatusCode: code } = (await call(`empty the volumes of ${name}`, signal, (abortSignal) => wiper.wait({ abortSignal }))) as { StatusCode: number }
    if (code !== 0) throw new KdrError(`cannot empty the volumes of ${name}: find ended with exit code ${code}`, { code: 'not-wiped' })
  } finally {
    await wiper.remove({ force: true })
  }
}

// Makes the kernel kill a broker for its memory, as with a limit that is too tight. kdr sets the container's limit just above
// what the broker uses and starts a second process that needs more. The kernel then kills the largest process of the container.

/** Bytes above the broker's own use: too few for a process that grows without end, enough to survive the change of the limit. */
const OOM_HEADROOM_BYTES = 48 << 20
const MAX_OOM_ATTEMPTS = 5
const MAX_OOM_POLLS = 50

/** Memory that the kernel cannot drop, in bytes: cgroup v1 calls it rss, v2 anon. */
const readAnonymousMemory = async ({ docker, call }: DockerEngine, { id, name }: DockerContainer, signal: AbortSignal): Promise<number> => {
  const requestStats = (abortSignal: AbortSignal) => docker.getContainer(id).stats({ stream: false, abortSignal } as { stream: false })
  const { memory_stats: memory } = await call(`ask for the memory of ${name}`, signal, requestStats)
  const detail = memory.stats as unknown as Readonly<Record<string, number | undefined>>
  return detail['total_rss'] ?? detail['anon'] ?? detail['rss'] ?? memory.usage
}

interface ContainerLimits {
  readonly Memory: number
  readonly MemorySwap: number
  readonly RestartPolicy: { readonly Name: string; readonly MaximumRetryCount?: number }
}

/** The limits to restore. An engine does not accept "no limit" again, so that becomes all memory of the machine. */
const getLimitsToRestore = ({ inspected }: DockerContainer, total: number): ContainerLimits => {
  const { Memory = 0, MemorySwap = 0, RestartPolicy } = inspected.HostConfig
  return {
    Memory: Memory || total,
    MemorySwap: Memory === 0 ? -1 : MemorySwap,
    RestartPolicy: { Name: RestartPolicy?.Name || 'no', MaximumRetryCount: RestartPolicy?.MaximumRetryCount ?? 0 },
  }
}

/** `tail` keeps the endless line of /dev/zero in memory until the limit is reached. */
const startMemoryHog = async ({ docker, call }: DockerEngine, { id, name }: DockerContainer, signal: AbortSignal): Promise<void> => {
  const exec = await call(`run something in ${name}`, signal, (abortSignal) =>
    docker.getContainer(id).exec({ Cmd: ['tail', '/dev/zero'], AttachStdout: false, AttachStderr: false, abortSignal }),
  )
  await call(`run something in ${name}`, signal, (abortSignal) => exec.start({ Detach: true, abortSignal } as object))
}

/** Resolves once the engine reports the kill. Restores limits and restart policy; the broker stays down. Throws `not-killed`. */
const triggerOomKill = async (engine: DockerEngine, container: DockerContainer, signal: AbortSignal): Promise<void> => {
  const { docker, call } = engine
  const { id, name } = container
  const handle = docker.getContainer(id)
  const update = (limits: object, callSignal: AbortSignal) =>
    call(`set the limits of ${name}`, callSignal, (abortSignal) => handle.update({ ...limits, abortSignal }))
  const { MemTotal: total } = (await call('ask the engine for its memory', signal, () => docker.info())) as { MemTotal: number }
  const before = getLimitsToRestore(container, total)
  const waitForOomKill = async (): Promise<boolean> => {
    for (let polls = 0; polls < MAX_OOM_POLLS; polls += 1) {
      const { State } = await call(`look at ${name}`, signal, (abortSignal) => handle.inspect({ abortSignal }))
      if (!State.Running && State.OOMKilled) return true
      if (!State.Running) throw new KdrError(`${name} exited with ${State.ExitCode}, and not for its memory`, { code: 'not-killed' })
      await sleep(100, undefined, { signal })
    }
    return false
  }
  try {
    for (let attempt = 0; attempt < MAX_OOM_ATTEMPTS; attempt += 1) {
      const limit = (await readAnonymousMemory(engine, container, signal)) + OOM_HEADROOM_BYTES
      await update({ RestartPolicy: { Name: 'no' }, Memory: limit, MemorySwap: limit }, signal)
      await startMemoryHog(engine, container, signal)
      if (await waitForOomKill()) return
    }
    throw new KdrError(`${name} still runs after ${MAX_OOM_ATTEMPTS} tries to make the kernel kill it for its memory`, { code: 'not-killed' })
  } finally {
    await update(before, AbortSignal.timeout(10_000))
  }
}

/** A controlled shutdown tries three times, up to about 30 s each. */
const STOP_GRACE_SECONDS = 120
const MAX_FREEZE_POLLS = 50
/** A health check that is already due starts within this time. */
const HEALTH_CHECK_DELAY_MS = 250

export interface DockerFaultContext {
  readonly lab: DockerLabFile
  readonly stateFile: string
  readonly engine: DockerEngine
  readonly signal: AbortSignal
}

export type ContainerFaultAction = (context: DockerFaultContext, container: DockerContainer) => Promise<void>

export const listBrokerContainers = async ({ lab, stateFile, engine, signal }: DockerFaultContext): Promise<readonly FaultCandidate<DockerContainer>[]> => {
  const [nodes, containers] = await Promise.all([listDockerLabNodes(stateFile, signal), listProjectContainers(engine, lab.project, signal)])
  return nodes.flatMap((node) => {
    const container = containers.find(({ name }) => name === node.name)
    if (container === undefined || !node.roles.includes('broker')) return []
    return [{ id: requireNodeId(node), state: valueOr(node.state, 'unknown' as const), target: container }]
  })
}

/** States in which a signal can be sent: a container between two restarts has no process. */
export const SIGNALABLE_STATES = ALIVE_NODE_STATES.filter((state) => state !== 'pending')

export const chooseBrokerContainers = async (context: DockerFaultContext, request: Parameters<typeof chooseFaultTargets>[2]) =>
  chooseFaultTargets(context.lab.name, await listBrokerContainers(context), request)

/** All containers that have this role and no other. */
export const requireContainersWithRole = async ({ lab, engine, signal }: DockerFaultContext, role: NodeRole): Promise<readonly DockerContainer[]> => {
  const found = (await listProjectContainers(engine, lab.project, signal)).filter(({ roles }) => roles.length === 1 && roles[0] === role)
  if (found.length > 0) return found
  throw noSuchRoleError(lab.name, role, lab.mode === 'zookeeper')
}

/** `docker kill`: the engine counts it as a manual stop, so no restart policy starts the container again. */
export const killContainer: ContainerFaultAction = async ({ engine, signal }, { id, name }) => {
  await engine.call(`kill ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).kill({ signal: 'SIGKILL', abortSignal }))
}

export const freezeContainer: ContainerFaultAction = async ({ engine, stateFile, signal }, { id, name }) => {
  await engine.call(`freeze ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).kill({ signal: 'SIGSTOP', abortSignal }))
  // The container may answer until every thread has stopped. On a remote engine, kdr cannot see when that is.
  for (let attempt = 0; engine.endpoint.kind === 'socket' && attempt < MAX_FREEZE_POLLS; attempt += 1) {
    const node = (await listDockerLabNodes(stateFile, signal)).find((each) => each.name === name)
    if (valueOr(node?.state ?? { known: false, why: '', by: '' }, 'unknown' as const) === 'paused') return
    await sleep(100, undefined, { signal })
  }
}

export const killAndWipeContainer: ContainerFaultAction = async (context, container) => {
  if (container.status === 'running' || container.status === 'paused') await killContainer(context, container)
  await wipeContainerVolumes(context.engine, container, context.signal)
}

export const stopLabContainer: ContainerFaultAction = async ({ engine, signal }, { id, name }) => {
  await engine.call(`stop ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).stop({ t: STOP_GRACE_SECONDS, abortSignal }))
}

export const pauseContainer: ContainerFaultAction = async ({ engine, signal }, { id, name }) => {
  await engine.call(`pause ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).pause({ abortSignal }))
  // A health check that was just starting freezes, too. Then `docker inspect` of the container hangs until the check's timeout.
  await sleep(HEALTH_CHECK_DELAY_MS, undefined, { signal })
  await inspectContainer(engine, id, signal)
}

export const disconnectContainer: ContainerFaultAction = async ({ engine, signal }, { id, name, inspected }) => {
  for (const network of Object.keys(inspected.NetworkSettings.Networks)) {
    await engine.call(`disconnect ${name} from ${network}`, signal, (abortSignal) =>
      engine.docker.getNetwork(network).disconnect({ Container: id, Force: true, abortSignal } as object),
    )
  }
}

/** Removes the container and all its named volumes, as `docker compose rm -v` with a hasty `volume rm` does. */
export const removeContainerAndVolumes: ContainerFaultAction = async ({ engine, signal }, { id, name, inspected }) => {
  await engine.call(`remove ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).remove({ force: true, abortSignal }))
  for (const { Type, Name: volume } of inspected.Mounts) {
    if (Type !== 'volume' || volume === undefined) continue
    await unmountLabVolume(engine, volume, signal)
    await engine.call(`remove volume ${volume}`, signal, (abortSignal) => engine.docker.getVolume(volume).remove({ abortSignal }))
  }
}

export const oomKillContainer: ContainerFaultAction = ({ engine, signal }, container) => triggerOomKill(engine, container, signal)

/** The last running container of this role. */
export const pickRunningContainer = async (context: DockerFaultContext, role: NodeRole): Promise<readonly DockerContainer[]> =>
  pickLastRunning(await requireContainersWithRole(context, role), ({ status }) => status === 'running', role)

/** Kills all of them first: a node that still ran would give its data to the others. */
export const wipeDockerQuorum = async (context: DockerFaultContext, role: NodeRole, keepCount: number): Promise<readonly DockerContainer[]> => {
  const all = await requireContainersWithRole(context, role)
  await Promise.all(all.filter(({ status }) => status === 'running' || status === 'paused').map((container) => killContainer(context, container)))
  await Promise.all(all.slice(keepCount).map((container) => wipeContainerVolumes(context.engine, container, context.signal)))
  return all
}

/** Skips registries that have ended: the engine refuses to stop those. */
export const stopDockerRegistries = async (context: DockerFaultContext): Promise<readonly DockerContainer[]> => {
  const all = await requireContainersWithRole(context, 'schema-registry')
  await Promise.all(all.filter(({ status }) => status === 'running').map((container) => stopLabContainer(context, container)))
  return all
}

/** Stops the registries first and starts them afterwards: the first one then creates an empty `_schemas`. */
export const loseDockerSchemas = async (context: DockerFaultContext): Promise<readonly DockerContainer[]> => {
  const { engine, lab, signal } = context
  const all = await stopDockerRegistries(context)
  await deleteLabSchemasTopic(lab, signal)
  for (const { id, name } of all) await engine.call(`start ${name}`, signal, (abortSignal) => engine.docker.getContainer(id).start({ abortSignal }))
  return all
}

export const makeDockerSchemasLeaderless = async (context: DockerFaultContext, requestedId: number | undefined): Promise<readonly DockerContainer[]> => {
  await requireContainersWithRole(context, 'schema-registry')
  const broker = await shrinkSchemasToOneReplica(context.lab, requestedId, context.signal)
  return applyToTargets(chooseBrokerContainers(context, { broker, from: SIGNALABLE_STATES }), (container) => killContainer(context, container))
}

/**
 * Kills all nodes first: one that still ran would write again. Registries have no disk, so only their
 * containers die. Applications run on and fail.
 */
export const destroyDockerCluster = async (context: DockerFaultContext): Promise<readonly DockerContainer[]> => {
  const isLost = ({ roles }: DockerContainer) => roles.some((role) => role !== 'service' && role !== 'connect')
  const all = (await listProjectContainers(context.engine, context.lab.project, context.signal)).filter(isLost)
  await Promise.all(all.filter(({ status }) => status === 'running' || status === 'paused').map((container) => killContainer(context, container)))
  await Promise.all(all.filter(({ roles }) => !roles.includes('schema-registry')).map((container) => removeContainerAndVolumes(context, container)))
  return all
}

// Fills the disk of one broker in a Docker lab. Its volume gets a file system of its own on this machine, while the container is stopped.

/**
 * The broker stays down: at a restart by its policy, Kafka might delete what the fault has written. Throws `data-unreachable` where its
 * volumes are elsewhere, `not-broken`.
 */
export const fillContainerDisk = async (engine: DockerEngine, container: DockerContainer, address: string, signal: AbortSignal): Promise<void> => {
  const { id, name, inspected } = container
  const handle = engine.docker.getContainer(id)
  const folders = await Promise.all(listContainerDataPaths(container).map((path) => resolveVolumeHostPath(engine, container, path, signal)))
  await engine.call(`stop ${name}`, signal, (abortSignal) => handle.stop({ t: STOP_GRACE_SECONDS, abortSignal }))
  try {
    await mountLabDisks(name, folders)
  } finally {
    await engine.call(`start ${name}`, signal, (abortSignal) => handle.start({ abortSignal }))
  }
  await waitForFaultEffect(`the return of ${name} on its own disk`, async () => (await probeBrokerIds(address)) !== null, signal)
  const setRestartPolicy = (RestartPolicy: object, callSignal: AbortSignal) =>
    engine.call(`set the restart policy of ${name}`, callSignal, (abortSignal) => handle.update({ RestartPolicy, abortSignal }))
  await setRestartPolicy({ Name: 'no' }, signal)
  try {
    for (const folder of folders) fillFileSystem(folder)
    await waitForFaultEffect(`the end of ${name} on its full disk`, async () => (await inspectContainer(engine, id, signal))?.status !== 'running', signal)
  } finally {
    await setRestartPolicy(inspected.HostConfig.RestartPolicy ?? { Name: 'no' }, AbortSignal.timeout(10_000))
  }
}
