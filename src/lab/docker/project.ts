// The compose project of a Docker lab on its engine: lists its nodes and resources, and removes it. kdr removes only
// containers, networks and volumes with the project's label. It asks the engine directly, so that works without
// compose and without the compose file.
import { rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { COMPOSE_PROJECT_LABEL } from '../../adapters/docker/containers.ts'
import { resolveDockerEndpoint } from '../../adapters/docker/endpoint.ts'
import { type DockerEngine, getEngineStatus, openDockerEngine } from '../../adapters/docker/engine.ts'
import { openDocker } from '../../adapters/docker/open-docker.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import type { ClusterNode } from '../../model/node.ts'
import { seconds } from '../../units.ts'
import { unmountLabDisks } from '../disk-faults.ts'
import { releaseLabPorts } from '../setup-claims.ts'
import { type DockerLabLocation, readDockerLab, toLabProjectName } from './lab-file.ts'

const LIST_NODES_TIMEOUT_MS = seconds(60)

/** Throws `state-file-invalid`, and what the engine refuses. */
export const listDockerLabNodes = async (stateFile: string, signal = AbortSignal.timeout(LIST_NODES_TIMEOUT_MS)): Promise<readonly ClusterNode[]> => {
  const { name, project, host, context, files } = readDockerLab(stateFile)
  const platform = openDocker({ cluster: name, project, host, context, files, env: process.env })
  try {
    return await platform.members(signal)
  } finally {
    await platform.close()
  }
}

const REMOVE_TIMEOUT_MS = seconds(60)
const MAX_REMOVE_RETRIES = 50

export const openLabEngine = ({ host, context }: Omit<DockerLabLocation, 'project'>): DockerEngine =>
  openDockerEngine(resolveDockerEndpoint({ host, context }, process.env))

interface ComposeResources {
  readonly containers: readonly string[]
  readonly networks: readonly string[]
  readonly volumes: readonly string[]
}

/** Everything on the engine that carries the project's label. */
export const listProjectResources = async ({ docker, call }: DockerEngine, project: string, signal: AbortSignal): Promise<ComposeResources> => {
  const filters = { label: [`${COMPOSE_PROJECT_LABEL}=${project}`] }
  const what = `list what belongs to ${project}`
  const containers = await call(what, signal, (abortSignal) => docker.listContainers({ all: true, filters, abortSignal }))
  const networks = await call(what, signal, (abortSignal) => docker.listNetworks({ filters, abortSignal }))
  const { Volumes: volumes } = await call(what, signal, (abortSignal) => docker.listVolumes({ filters, abortSignal }))
  return { containers: containers.map(({ Id }) => Id), networks: networks.map(({ Id }) => Id), volumes: (volumes ?? []).map(({ Name }) => Name) }
}

/** 404: already removed. 409 and 403: being removed, or still in use by a container that is. */
const retryRemove = async (remove: () => Promise<unknown>): Promise<void> => {
  for (let left = MAX_REMOVE_RETRIES; ; left -= 1) {
    try {
      await remove()
      return
    } catch (error) {
      if (getEngineStatus(error) === 404) return
      if (left === 0 || (getEngineStatus(error) !== 409 && getEngineStatus(error) !== 403)) throw error
      await sleep(100)
    }
  }
}

/** Docker cannot remove a volume with a file system of its own on it. */
export const unmountLabVolume = async (engine: DockerEngine, volume: string, signal: AbortSignal): Promise<void> => {
  const { Mountpoint } = await engine.call(`look at volume ${volume}`, signal, (abortSignal) => engine.docker.getVolume(volume).inspect({ abortSignal }))
  if (engine.endpoint.kind === 'socket') await unmountLabDisks(Mountpoint)
}

/** Containers first, because they use the rest. By SIGKILL, because the data is thrown away. */
const removeResources = async (engine: DockerEngine, { containers, networks, volumes }: ComposeResources, signal: AbortSignal): Promise<void> => {
  const { docker, call } = engine
  const all = (ids: readonly string[], what: string, remove: (id: string, abortSignal: AbortSignal) => Promise<unknown>) =>
    Promise.all(ids.map((id) => retryRemove(() => call(`remove ${what} ${id}`, signal, (abortSignal) => remove(id, abortSignal)))))
  await all(containers, 'container', (id, abortSignal) => docker.getContainer(id).remove({ force: true, v: true, abortSignal }))
  await all(networks, 'network', (id, abortSignal) => docker.getNetwork(id).remove({ abortSignal }))
  await all(volumes, 'volume', async (id, abortSignal) => {
    await unmountLabVolume(engine, id, abortSignal)
    await docker.getVolume(id).remove({ abortSignal })
  })
}

/** A busy engine may still create what an interrupted compose asked for, after compose has ended. So kdr polls several times. */
const QUIET_PERIOD = { polls: 6, every: 500 } as const

const removeProject = async (location: DockerLabLocation): Promise<void> => {
  const engine = openLabEngine(location)
  const signal = AbortSignal.timeout(REMOVE_TIMEOUT_MS)
  try {
    for (let emptyPolls = 0; emptyPolls < QUIET_PERIOD.polls; ) {
      const resources = await listProjectResources(engine, location.project, signal)
      const isEmpty = Object.values(resources).every((ids) => ids.length === 0)
      emptyPolls = isEmpty ? emptyPolls + 1 : 0
      if (isEmpty) await sleep(QUIET_PERIOD.every, undefined, { signal })
      else await removeResources(engine, resources, signal)
    }
  } finally {
    engine.close()
  }
}

/** If the file is damaged, the folder's name still gives the project. */
const readLabLocation = (folder: string): DockerLabLocation => {
  try {
    return readDockerLab(join(folder, 'lab.json'))
  } catch {
    return { project: toLabProjectName(basename(folder)), host: null, context: null }
  }
}

/** Removes containers, networks, volumes, folder and ports of a lab. Throws `docker-unreachable` and then keeps the folder. */
export const removeDockerLab = async (folder: string): Promise<void> => {
  try {
    await removeProject(readLabLocation(folder))
  } catch (cause) {
    if (!(cause instanceof KdrError) || cause.code !== 'docker-unreachable') throw cause
    throw new KdrError(`${basename(folder)} cannot be taken down: ${errorMessage(cause)}`, {
      code: cause.code,
      hint: `start the engine and try again. If the engine is gone for good, the lab is, too: remove ${folder}`,
      cause,
    })
  }
  rmSync(folder, { recursive: true, force: true })
  releaseLabPorts(folder)
}
