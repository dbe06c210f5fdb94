// Reads the nodes of a Compose project for the comparison with its deployment files: from the containers, and from the
// files. The files are usually a copy in another folder, so a mounted path also counts relative to its project's folder.
import { existsSync } from 'node:fs'
import { basename, dirname, posix } from 'node:path'
import { compact, unique } from '../../collections.ts'
import { errorMessage, unlessAborted, usageError } from '../../errors.ts'
import type { DeployedNode, DeploymentFact } from '../../model/deployment-facts.ts'
import { shellQuote } from '../../model/escaping.ts'
import type { DeploymentFactReader, DeploymentRefresh } from '../../ports/platform.ts'
import type { ContainerFileReader } from '../nodes/command-evidence.ts'
import { parseNodeEnvironment } from '../nodes/environment.ts'
import {
  SETTINGS_FILE_NAMES,
  toCommandFacts,
  toFileFacts,
  toImageFact,
  toVariableFacts,
} from '../nodes/setting-facts.ts'
import { isInsideFolder, keepsClusterData } from '../system/platforms.ts'
import type { DockerRebuild } from './applications.ts'
import {
  CONFIG_FILES_LABEL,
  type ComposeService,
  listVisibleServices,
  resolveComposeFiles,
  WORKING_DIR_LABEL,
} from './compose.ts'
import { type DockerContainer, isContainerUp } from './containers.ts'
import { readContainerFile } from './identity/container-reads.ts'
import { openMountReader, unescapeDollars } from './identity/service-evidence.ts'
import { findAbsentServices } from './nodes.ts'
import type { DockerSettings } from './project.ts'

/** `source` is a path of the host, the name of a volume, or null for a volume without a name. */
interface NodeMount {
  readonly path: string
  readonly source: string | null
}

const isBind = (mount: NodeMount): mount is NodeMount & { readonly source: string } =>
  mount.source?.startsWith('/') === true

/** A volume loses the prefix of its project, because a rebuild may use another project name. */
const toMountFact = (mount: NodeMount, project: string, folder: string | undefined): DeploymentFact => {
  const name = `mount ${posix.resolve('/', mount.path)}`
  const { source } = mount
  // The image may declare such a volume, and Compose hands it on to the next container by its random name.
  if (source === null || /^[\da-f]{64}$/.test(source)) return { name, value: 'an anonymous volume', isOptional: true }
  if (!isBind(mount))
    return { name, value: `volume ${source.startsWith(`${project}_`) ? source.slice(project.length + 1) : source}` }
  const absolute = posix.resolve(source)
  if (folder === undefined) return { name, value: absolute }
  const relative = `./${posix.relative(folder, absolute)}`
  return isInsideFolder(absolute, folder)
    ? { name, value: relative, aliases: [absolute] }
    : { name, value: absolute, aliases: [relative] }
}

/** Compose names an image that it builds after the project and the service. */
const toServiceImageFact = (image: string, project: string, service: string): DeploymentFact => {
  const fact = toImageFact(image)
  return ['-', '_'].some((dash) => fact.value === project + dash + service) ? { ...fact, value: 'a local build' } : fact
}

/** Lists the mounted files that may have settings: by their own names, or by those that a server or its command uses. */
const listSettingsPaths = (mounted: readonly string[], args: readonly string[]): readonly string[] => {
  const named = args.join(' ').match(/\/[\w./-]+\.(?:properties|cfg|sh)\b/g) ?? []
  const inMounts = mounted.flatMap((path) =>
    /\.(?:properties|cfg|conf|sh)$/.test(path) ? path : SETTINGS_FILE_NAMES.map((name) => posix.join(path, name)),
  )
  const all = unique([...inMounts, ...named.filter((path) => mounted.some((mount) => isInsideFolder(path, mount)))])
  // Kafka itself writes this file, as a part of its data.
  return all.filter((path) => basename(path) !== 'meta.properties')
}

const readSettingsFacts = async (paths: readonly string[], read: ContainerFileReader) =>
  (await Promise.all(paths.map(async (path) => toFileFacts(path, (await read(path))?.text ?? '')))).flat()

/** Returns the mounts that Compose has asked for. `Mounts` also has those of the image and of other containers. */
const listContainerMounts = ({ inspected: { HostConfig } }: DockerContainer): readonly NodeMount[] => [
  ...(HostConfig.Binds ?? []).map((bind) => {
    const [source = '', path] = bind.split(':')
    return path === undefined ? { path: source, source: null } : { path, source }
  }),
  ...(HostConfig.Mounts ?? [])
    .filter(({ Type }) => Type !== 'tmpfs')
    .map(({ Target, Source }) => ({ path: Target, source: Source || null })),
]

/** `inlinePaths` are the files that Compose has copied into the container, and has not mounted. */
const readContainerFacts = async (
  { engine, project }: DockerRebuild,
  container: DockerContainer,
  inlinePaths: readonly string[],
  signal: AbortSignal,
): Promise<Omit<DeployedNode, 'name'>> => {
  const { service, labels, inspected } = container
  const { Config: image } = await engine.call(`look at the image of ${container.name}`, signal, () =>
    engine.docker.getImage(inspected.Image).inspect(),
  )
  const listWords = ({ Entrypoint, Cmd }: Pick<typeof image, 'Entrypoint' | 'Cmd'>) => compact([Entrypoint, Cmd].flat())
  const listSettings = (config: Pick<typeof image, 'Entrypoint' | 'Cmd' | 'Env'>) => [
    ...toVariableFacts(parseNodeEnvironment(config.Env?.filter((entry) => entry.includes('=')))),
    ...toCommandFacts(listWords(config)),
  ]
  const defaults = listSettings(image)
  const settings = listSettings(inspected.Config).map((fact) =>
    defaults.some(({ name, value }) => name === fact.name && value === fact.value)
      ? { ...fact, isOptional: true as const }
      : fact,
  )

  const mounts = listContainerMounts(container)
  const unread: string[] = []
  const paths = listSettingsPaths(
    [...mounts.filter(isBind).map(({ path }) => path), ...inlinePaths],
    listWords(inspected.Config),
  )
  const ofFiles = await readSettingsFacts(paths, (path) =>
    readContainerFile(engine, container, path, signal).catch(
      unlessAborted(signal, (error) => {
        unread.push(errorMessage(error))
        return null
      }),
    ),
  )
  const facts = [
    toServiceImageFact(inspected.Config.Image, project, service),
    ...settings,
    ...ofFiles,
    ...mounts.map((mount) => toMountFact(mount, project, labels[WORKING_DIR_LABEL])),
  ]
  return { facts, ...(unread.length > 0 && { unread: unread.sort() }) }
}

const listInlinePaths = (definition: ComposeService | undefined): readonly string[] =>
  (definition?.configs ?? []).filter(({ source }) => source === undefined).map(({ path }) => path)

const readRunningServices = async (
  context: DockerRebuild,
  signal: AbortSignal,
  isWanted: (container: DockerContainer) => boolean = () => true,
): Promise<readonly DeployedNode[]> => {
  const { containers, services } = await context.readSnapshot(signal)
  const byService = Map.groupBy(containers.filter(keepsClusterData), ({ service }) => service)
  const nodes = [...byService].map(async ([name, all]) => {
    const container = all.find(isContainerUp) ?? all[0]
    if (container === undefined || !isWanted(container)) return null
    const definition = listVisibleServices(services).find(({ service }) => service === name)
    const { facts, ...rest } = await readContainerFacts(context, container, listInlinePaths(definition), signal)
    const count = { name: 'number of containers', value: String(all.length) }
    return { name, facts: [count, ...facts], ...rest, ...(!isContainerUp(container) && { isIdle: true as const }) }
  })
  return compact(await Promise.all(nodes))
}

const readServiceFacts = async (definition: ComposeService, project: string, folder: string): Promise<DeployedNode> => {
  const { service, image, variables, volumes, otherMounts, configs, scale } = definition
  const args = definition.args.map(unescapeDollars)
  const mounts: readonly NodeMount[] = [
    ...volumes.map(({ path, volume }) => ({ path, source: volume })),
    // A mount at `/` stands for `volumes_from`.
    ...otherMounts.filter(({ path }) => path !== '/'),
    ...configs.flatMap(({ path, source }) => (source === undefined ? [] : { path, source })),
  ]
  const [binds, inline] = [mounts.filter(isBind), listInlinePaths(definition)]
  const paths = listSettingsPaths([...binds.map(({ path }) => path), ...inline], args)
  const ofFiles = await readSettingsFacts(paths, openMountReader(definition))
  // A file outside the project's folder may exist only on Docker's host.
  const unread = binds
    .filter(({ path, source }) => paths.includes(path) || /conf/.test(path + source))
    .filter(({ source }) => !isInsideFolder(source, folder) && !existsSync(source))
    .map(({ source }) => `${source}, which is not on this machine`)

  const facts = [
    { name: 'number of containers', value: String(scale) },
    toServiceImageFact(image, project, service),
    ...toVariableFacts(Array.from(variables, ([name, value]) => [name, unescapeDollars(value)] as const)),
    ...toCommandFacts(args),
    // A backup has these settings only if it could read the Compose files, because no container names their path.
    ...ofFiles.map((fact) => (inline.includes(fact.source ?? '') ? { ...fact, isOptional: true as const } : fact)),
    ...mounts.map((mount) => toMountFact(mount, project, folder)),
  ]
  return { name: service, facts, ...(unread.length > 0 && { unread }) }
}

/** The command is printed only if it writes the Compose files under the names that the deployment has. */
export const adviseComposeRefresh = (
  paths: readonly string[],
  labels: DockerContainer['labels'],
): DeploymentRefresh => {
  const [copy, folder] = [dirname(paths[0] ?? ''), labels[WORKING_DIR_LABEL]]
  const used = labels[CONFIG_FILES_LABEL]?.split(',') ?? []
  if (folder === copy && used.join() === paths.join())
    return { fix: `deploy the files in ${copy} as they are now, or take their changes back`, commands: [] }

  const fix = `copy the project from ${folder ?? 'its folder'} to ${copy} again, without the nodes' data`
  const canCopy =
    folder !== undefined &&
    !isInsideFolder(copy, folder) &&
    used.every((file) => existsSync(file) && dirname(file) === folder) &&
    used.map((file) => basename(file)).join() === paths.map((file) => posix.relative(copy, file)).join()
  if (!canCopy) return { fix: `${fix}. Its Compose files are ${used.join(', ') || 'not known'}`, commands: [] }
  const pack = `tar -C ${shellQuote(folder)} -c --exclude-tag-under=meta.properties --exclude=version-2 .`
  return { fix, commands: [`${pack} | tar -C ${shellQuote(copy)} -xp`] }
}

/** The settings' `files` are the project's own Compose files, which a rebuild uses if it has no others. */
export const openComposeFacts = (
  context: DockerRebuild,
  { files: ownFiles, deployment = [] }: Pick<DockerSettings, 'files' | 'deployment'>,
): DeploymentFactReader => {
  const { project } = context
  const resolvePaths = (files: readonly string[]) => (files.length > 0 ? files : ownFiles).flatMap(resolveComposeFiles)
  return {
    readRunning: (signal) => readRunningServices(context, signal),
    readFiles: async (files, names, signal, folder) => {
      const paths = resolvePaths(files)
      const { foreign } = await context.readSnapshot(signal)
      const { services } = await context.readServices(context.getCompose(project, paths, folder !== undefined), signal)
      if (!services.known) {
        const hint = services.hint ?? 'correct deployment in the configuration, or the files that it names'
        throw usageError(services.why, hint, 'bad-deployment')
      }
      const nodes = services.value.filter(
        (each) => names.includes(each.service) || (keepsClusterData(each) && !foreign?.has(each.service)),
      )
      return Promise.all(nodes.map((each) => readServiceFacts(each, project, folder ?? dirname(paths[0] ?? ''))))
    },
    findOtherFolder: async (files, signal) => {
      const { containers } = await context.readSnapshot(signal)
      const folder = await context.getCompose(project, resolvePaths(files), true).locate(containers, signal)
      return folder === null || folder.path === folder.copy ? undefined : folder.path
    },
    listFilesOfMissingNodes: async (signal) => {
      const files = ownFiles.length > 0 && ownFiles.every((file) => existsSync(file)) ? ownFiles : deployment
      if (files.length === 0) return []
      const { containers, services } = await context.readSnapshot(signal)
      if (!findAbsentServices(services, containers).some(keepsClusterData)) return []
      // Without a folder, Compose gets the files that the other containers were created from.
      return (await context.getCompose(project, []).locate(containers, signal)) === null ? [] : files
    },
    readUnstarted: async (signal) => {
      if (deployment.length === 0) return []
      const isNew = ({ inspected, labels }: DockerContainer) =>
        inspected.State.Status === 'created' &&
        deployment.some((path) => isInsideFolder(labels[CONFIG_FILES_LABEL]?.split(',')[0] ?? '', path))
      return readRunningServices(context, signal, isNew)
    },
    adviseRefresh: async (files, signal) => {
      const { containers } = await context.readSnapshot(signal)
      // Compose leaves the labels of an unchanged container as they are, so the newest one knows the project's folder.
      const newest = containers
        .filter(keepsClusterData)
        .toSorted((a, b) => Date.parse(b.inspected.Created) - Date.parse(a.inspected.Created))
      return adviseComposeRefresh(resolvePaths(files), newest[0]?.labels ?? {})
    },
  }
}
