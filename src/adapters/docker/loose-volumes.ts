// Finds volumes of a compose project that hold a node's data although no container uses them and no service
// names them. They remain when containers were removed, or when a service or the project was renamed.
import { shellQuote } from '../../model/escaping.ts'
import { known, unknown } from '../../model/known.ts'
import type { UnusedVolume } from '../../model/rebuild.ts'
import { findConfiguredNodeId, listNodeDataPaths } from '../nodes/environment.ts'
import { isInsideFolder } from '../system/platforms.ts'
import type { DockerRebuild } from './applications.ts'
import { type ComposeService, listVisibleServices } from './compose.ts'
import { COMPOSE_PROJECT_LABEL } from './containers.ts'
import { formatDockerPrefix } from './endpoint.ts'
import { findAbsentServices } from './nodes.ts'
import { findSurvivingData } from './project-folder.ts'
import { isMarkerVolume } from './rebuild-markers.ts'
import { findVolumeData } from './volume-contents.ts'
import { type ComposeSnapshot, listServiceVolumes, openVolumeReader } from './volumes.ts'

/** Returns the service with this node id and its current data volume, or null if no service has the id. */
const findServiceByNodeId = (
  { services }: ComposeSnapshot,
  id: number | null,
): { readonly service: ComposeService; readonly volume: string } | null => {
  for (const service of id === null ? [] : listVisibleServices(services)) {
    const roles = service.roles
    const { configured, defaults } = listNodeDataPaths(service.env, roles)
    const mounted = service.volumes.find(({ path }) =>
      [...configured, ...defaults].some((data) => isInsideFolder(data, path)),
    )
    if (findConfiguredNodeId(service.env, roles)?.id === id && mounted !== undefined)
      return { service, volume: mounted.volume }
  }
  return null
}

/**
 * Returns the command that gives a volume's data back to its node, by copying it to the node's current volume. If the
 * Compose files are not on this machine, it advises creating the containers where the files are.
 */
const formatReattachCommand = (
  docker: string,
  snapshot: ComposeSnapshot,
  project: string,
  volume: string,
  id: number | null,
): string => {
  if (!snapshot.services.known) return `${docker} compose -p ${shellQuote(project)} up --no-start, where its files are`
  const target = findServiceByNodeId(snapshot, id)
  const [to, image] = [target?.volume ?? '______', target?.service.image ?? '______']
  return (
    `${docker} run --rm --user 0 --entrypoint cp -v ${shellQuote(volume)}:/from:ro -v ${shellQuote(to)}:/to ` +
    `${shellQuote(image)} -a /from/. /to/`
  )
}

/**
 * Returns the folders of this machine that have data of a node without a container. Such a node's own disks are
 * unknown, so `--gone` would give them up.
 */
const findLooseFolders = async (
  { engine, project, getCompose }: DockerRebuild,
  { services, containers, commands }: ComposeSnapshot,
  signal: AbortSignal,
): Promise<readonly UnusedVolume[]> => {
  const absent = findAbsentServices(services, containers)
  if (absent.length === 0 || engine.endpoint.kind !== 'socket') return []
  const folder = await getCompose(project, []).locate(containers, signal)
  const create = 'up --no-start --no-recreate'
  const formatGiveBack = (data: string): string => {
    // Containers from the copy would not mount data that is in the usual folder.
    if (folder?.problem && !isInsideFolder(data, folder.copy))
      return `${folder.problem.why}, so mend that first${folder.problem.command ? `: ${folder.problem.command}` : ''}`
    if (folder === null || folder.path === folder.copy) return `${commands.compose} ${create}`
    // The copy may be out of date, and a shorter retention in it would delete these records.
    return `in ${folder.path}, with the files and variables that you deploy with, run ${commands.docker} compose -p ${shellQuote(project)} ${create}`
  }
  return absent.flatMap((service) =>
    findSurvivingData(service, folder).map((name) => ({
      name,
      what: `this folder holds the data of ${service.name}`,
      state: known('intact', `the files in ${name}`),
      giveBack: formatGiveBack(name),
    })),
  )
}

/**
 * Returns the loose volumes that have a node's data, or that kdr cannot read. The rest of kdr calls them unused
 * volumes. `giveBack` is the command that returns the data to its node.
 */
export const findLooseDockerVolumes = async (
  context: DockerRebuild,
  signal: AbortSignal,
): Promise<readonly UnusedVolume[]> => {
  const { engine, project, readSnapshot } = context
  const listUnused = (abortSignal: AbortSignal) =>
    engine.docker.listVolumes({ filters: { dangling: ['true'] }, abortSignal })
  const [snapshot, { Volumes: unused }] = await Promise.all([
    readSnapshot(signal),
    engine.call('list the volumes that no container uses', signal, listUnused),
  ])
  const inFiles = new Set(listServiceVolumes(snapshot.services))

  const ofProject = (unused ?? []).filter(({ Name: name, Labels: labels }) => {
    const owner = labels?.[COMPOSE_PROJECT_LABEL]
    return (
      !isMarkerVolume(labels) &&
      !inFiles.has(name) &&
      (owner === project || (owner === undefined && name.startsWith(`${project}_`)))
    )
  })

  const results = ofProject.map(async ({ Name: name }): Promise<readonly UnusedVolume[]> => {
    const by = `docker volume inspect ${name}`
    const reader = await openVolumeReader(engine, name, '/', signal)
    if (reader === null) {
      const why = 'no container uses it, and kdr can read it only through a container'
      return [
        {
          name,
          what: why,
          state: unknown(why, by),
          giveBack: formatReattachCommand(formatDockerPrefix(engine.endpoint), snapshot, project, name, null),
        },
      ]
    }
    const data = (await findVolumeData(reader)).find(({ isUsed }) => isUsed)
    return data === undefined
      ? []
      : [
          {
            name,
            what: `it holds the data of ${data.kind === 'kafka' ? `Kafka node ${data.id ?? 'unknown'}` : 'a ZooKeeper server'}`,
            state: known('intact', by),
            giveBack: formatReattachCommand(
              formatDockerPrefix(engine.endpoint),
              snapshot,
              project,
              name,
              data.kind === 'kafka' ? data.id : null,
            ),
          },
        ]
  })
  return (await Promise.all([...results, findLooseFolders(context, snapshot, signal)])).flat()
}
