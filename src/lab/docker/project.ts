// Lists the nodes and resources of a Docker lab's compose project, and removes the project. kdr removes only
// containers, networks and volumes with the project's label. It asks the engine directly, so this works without compose
// and without the compose file.
import { rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import { COMPOSE_PROJECT_LABEL } from '../../adapters/docker/containers.ts'
import { resolveDockerEndpoint } from '../../adapters/docker/endpoint.ts'
import { type DockerEngine, getEngineStatus, onEngineStatus, openDockerEngine } from '../../adapters/docker/engine.ts'
import { openDocker } from '../../adapters/docker/open-docker.ts'
import { inspectVolume } from '../../adapters/docker/volumes.ts'
import { pollUntilTrue, systemClock } from '../../adapters/system/clock.ts'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import type { ClusterNode } from '../../model/node.ts'
import { retry } from '../../ports/retry.ts'
import { seconds } from '../../units.ts'
import { unmountLabDisks } from '../disk-faults.ts'
import { releaseLabPorts } from '../setup-claims.ts'
import { listPairFolders } from '../standby/pair-file.ts'
import { type DockerLabLocation, readDockerLab, toLabProjectName } from './lab-file.ts'

const LIST_NODES_TIMEOUT_MS = seconds(60)

/** Lists the nodes of the lab with their state. Throws `state-file-invalid`, and the engine's errors. */
export const listDockerLabNodes = async (
  stateFile: string,
  signal = systemClock.deadline(LIST_NODES_TIMEOUT_MS),
): Promise<readonly ClusterNode[]> => {
  const { name, project, host, context, files } = readDockerLab(stateFile)
  const platform = openDocker({ cluster: name, project, host, context, files, env: process.env })
  return platform.members(signal).finally(() => platform.close())
}

const REMOVE_TIMEOUT_MS = seconds(60)
const MAX_REMOVE_RETRIES = 50

export const openLabEngine = ({ host, context }: Omit<DockerLabLocation, 'project'>): DockerEngine =>
  openDockerEngine(resolveDockerEndpoint({ host, context }, process.env))

type ComposeResources = Readonly<Record<'containers' | 'networks' | 'volumes', readonly string[]>>

/** Everything on the engine that carries the project's label. */
export const listProjectResources = async (
  { docker, call }: DockerEngine,
  project: string,
  signal: AbortSignal,
): Promise<ComposeResources> => {
  const filters = { label: [`${COMPOSE_PROJECT_LABEL}=${project}`] }
  const what = `list what belongs to ${project}`
  const containers = await call(what, signal, (abortSignal) =>
    docker.listContainers({ all: true, filters, abortSignal }),
  )
  const networks = await call(what, signal, (abortSignal) => docker.listNetworks({ filters, abortSignal }))
  const { Volumes: volumes } = await call(what, signal, (abortSignal) => docker.listVolumes({ filters, abortSignal }))
  return {
    containers: containers.map(({ Id }) => Id),
    networks: networks.map(({ Id }) => Id),
    volumes: (volumes ?? []).map(({ Name }) => Name),
  }
}

/**
 * Removes something, and retries after 409 and 403, which mean that it is being removed or still in use. A 404 counts
 * as success.
 */
const retryRemove = (remove: () => Promise<unknown>): Promise<unknown> => {
  const when = (error: unknown) => getEngineStatus(error) === 409 || getEngineStatus(error) === 403
  return retry(systemClock, remove, { when, every: 100, attempts: MAX_REMOVE_RETRIES + 1 }).catch(onEngineStatus(404))
}

/** Unmounts the tmpfs that a full-disk fault may have put on a volume. Docker could not remove the volume otherwise. */
export const unmountLabVolume = async (engine: DockerEngine, volume: string, signal: AbortSignal): Promise<void> => {
  const { Mountpoint } = await inspectVolume(engine, volume, signal)
  if (engine.endpoint.kind === 'socket') await unmountLabDisks(Mountpoint)
}

/**
 * Removes the resources of a project. The containers go first, because they use the networks and volumes. They are
 * killed and not stopped, because their data is thrown away.
 */
const removeResources = async (
  engine: DockerEngine,
  { containers, networks, volumes }: ComposeResources,
  signal: AbortSignal,
): Promise<void> => {
  const { docker, call } = engine
  const removeAll = (
    ids: readonly string[],
    what: string,
    remove: (id: string, abortSignal: AbortSignal) => Promise<unknown>,
  ) =>
    Promise.all(
      ids.map((id) =>
        retryRemove(() => call(`remove ${what} ${id}`, signal, (abortSignal) => remove(id, abortSignal))),
      ),
    )

  await removeAll(containers, 'container', (id, abortSignal) =>
    docker.getContainer(id).remove({ force: true, v: true, abortSignal }),
  )
  await removeAll(networks, 'network', (id, abortSignal) => docker.getNetwork(id).remove({ abortSignal }))
  await removeAll(volumes, 'volume', async (id, abortSignal) => {
    await unmountLabVolume(engine, id, abortSignal)
    await docker.getVolume(id).remove({ abortSignal })
  })
}

/**
 * How long a project must stay empty before it counts as removed. A busy engine may still create what an interrupted
 * compose asked for, even after compose has ended.
 */
const QUIET_PERIOD = { polls: 6, every: 500 } as const

/** Removes the project's resources again and again, until the project has stayed empty for the quiet period. */
const removeProject = async (location: DockerLabLocation): Promise<void> => {
  const engine = openLabEngine(location)
  const signal = systemClock.deadline(REMOVE_TIMEOUT_MS)
  let emptyPolls = 0
  const isQuiet = async () => {
    const resources = await listProjectResources(engine, location.project, signal)
    emptyPolls = Object.values(resources).every((ids) => ids.length === 0) ? emptyPolls + 1 : 0
    await removeResources(engine, resources, signal)
    return emptyPolls > QUIET_PERIOD.polls
  }
  await pollUntilTrue(isQuiet, { every: () => (emptyPolls === 0 ? 0 : QUIET_PERIOD.every), signal }).finally(() =>
    engine.close(),
  )
}

/**
 * Reads which project and engine the lab uses. If lab.json is damaged, the project is derived from the folder's name.
 */
const readLabLocation = (folder: string): DockerLabLocation => {
  try {
    return readDockerLab(join(folder, 'lab.json'))
  } catch {
    return { project: toLabProjectName(basename(folder)), host: null, context: null }
  }
}

const removeOneLab = async (folder: string): Promise<void> => {
  await removeProject(readLabLocation(folder)).catch((cause: unknown) => {
    if (!hasCode(cause, 'docker-unreachable')) throw cause
    const hint = `start the engine and try again. If the engine is gone for good, the lab is, too: remove ${folder}`
    throw new KdrError(`${basename(folder)} cannot be taken down: ${errorMessage(cause)}`, {
      code: 'docker-unreachable',
      hint,
      cause,
    })
  })
  rmSync(folder, { recursive: true, force: true })
  releaseLabPorts(folder)
}

/**
 * Removes the containers, networks, volumes, folder and port claims of a lab. A primary and its standby are removed
 * together. Throws `docker-unreachable`, and then keeps the folder.
 */
export const removeDockerLab = async (labFolder: string): Promise<void> => {
  for (const folder of listPairFolders(labFolder)) await removeOneLab(folder)
}
