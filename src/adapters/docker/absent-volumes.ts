// Finds out where the data of a Compose service is after its container was removed. It may be on a named volume, in a
// folder of the host, on an anonymous volume, or gone with the container.
import { join, relative } from 'node:path'
import type Docker from 'dockerode'
import { compact } from '../../collections.ts'
import { errorMessage, KdrError, unlessAborted } from '../../errors.ts'
import { isKnownAs, known, unknown } from '../../model/known.ts'
import type { NodeVolume } from '../../model/node.ts'
import { raceAbort } from '../../ports/async.ts'
import { seconds } from '../../units.ts'
import { classifyDataFolders, type DataFolder, measureFolderSpace, readDataFolder } from '../nodes/data-folders.ts'
import { getMetadataLogDir, listNodeDataPaths, sortMetadataDirFirst } from '../nodes/environment.ts'
import { systemClock } from '../system/clock.ts'
import { isInsideFolder } from '../system/platforms.ts'
import type { ComposeService } from './compose.ts'
import { type DockerContainer, inspectContainer } from './containers.ts'
import { withTemporaryContainer } from './disk-container.ts'
import { formatDockerPrefix } from './endpoint.ts'
import { type DockerEngine, getEngineStatus, onEngineStatus } from './engine.ts'
import {
  type ComposeSnapshot,
  findVolumeFolder,
  inspectVolume,
  isLocalVolume,
  openContainerReader,
  openVolumeReader,
} from './volumes.ts'

type AbsentVolume = NodeVolume & DataFolder

const VOLUME_SOURCE = 'docker volume inspect'
const FILES_SOURCE = 'docker compose config'

const adviseCreatingContainers = ({ endpoint }: DockerEngine): string =>
  `create the containers with ${formatDockerPrefix(endpoint)} compose up --no-start in the project's usual folder, then run this again`

const explainMissingContainer = (engine: DockerEngine) =>
  unknown<never>(
    'its container is gone: kdr can read this volume once a container mounts it again',
    VOLUME_SOURCE,
    adviseCreatingContainers(engine),
  )

const explainAnonymousVolume = ({ endpoint }: DockerEngine) =>
  unknown<never>(
    'its container is gone, and may have left the data on a volume without a name',
    FILES_SOURCE,
    `look for the data with ${formatDockerPrefix(endpoint)} volume ls --filter dangling=true, ` +
      'and mount its volumes in the compose file',
  )

/** Builds a volume whose files kdr has not read, because it is gone or out of reach. `state` says which. */
const buildUnreadVolume = (
  name: string,
  path: string,
  state: AbsentVolume['state'],
  backing: NodeVolume['backing'] = null,
): AbsentVolume => {
  const space = unknown<number>(state.known ? 'there is no such volume' : 'no container has it mounted', state.by)
  const clusterId = state.known ? known(null, state.by) : state
  return { name, path, state, clusterId, usableBytes: space, totalBytes: space, backing, id: null }
}

/** The fields of a service's definition that decide how its container sees its volumes. */
interface MountDefinition {
  readonly user?: string
  readonly group_add?: readonly (string | number)[]
  readonly volumes?: readonly { readonly target?: string; readonly volume?: { readonly subpath?: string } }[]
}

/** Runs `work` with a temporary container that stands in for the removed one, and mounts these volumes. */
const withStandIn = async <T>(
  engine: DockerEngine,
  { name, image, env, roles, definition }: ComposeService,
  { volumes, mode }: { readonly volumes: ComposeService['volumes']; readonly mode: 'ro' | 'rw' },
  work: (container: DockerContainer) => Promise<T>,
  signal: AbortSignal,
): Promise<T> => {
  // Docker would create a missing volume, empty.
  await Promise.all(volumes.map(({ volume }) => inspectVolume(engine, volume, signal)))
  const { user = '', group_add = [], volumes: declared = [] }: MountDefinition = JSON.parse(definition)
  const mounts = volumes.map(({ volume, path }) => {
    const Subpath = declared.find(({ target }) => target === path)?.volume?.subpath
    return {
      Type: 'volume',
      Source: volume,
      Target: path,
      ReadOnly: mode === 'ro',
      VolumeOptions: { NoCopy: true, Subpath },
    } as Docker.MountSettings
  })
  const useContainer = async ({ id }: Docker.Container): Promise<T> => {
    const container = await inspectContainer(engine, id, signal)
    if (container === null) throw needsContainerError(engine, name)
    return work({ ...container, name, env, roles })
  }
  return withTemporaryContainer(
    engine,
    { name, image, user, groups: group_add.map(String), mounts },
    useContainer,
    signal,
  )
}

const STAND_IN_TIMEOUT_MS = seconds(30)
const STAND_IN_CACHE_MS = seconds(15)
/** Reads by stand-ins, so that a survey need not start a container for a volume that the last one has found intact. */
const standInReads = new WeakMap<DockerEngine, Map<string, Promise<DataFolder | null>>>()

/** Reads a data folder on a volume that this machine cannot enter. Returns null if Docker starts no container for it. */
const readByStandIn = async (
  engine: DockerEngine,
  service: ComposeService,
  mount: ComposeService['volumes'][number],
  path: string,
  signal: AbortSignal,
): Promise<DataFolder | null> => {
  const volume: Docker.VolumeInspectInfo & { CreatedAt?: string } = await inspectVolume(engine, mount.volume, signal)
  const reads = standInReads.get(engine) ?? new Map<string, Promise<DataFolder | null>>()
  const key = [service.name, volume.Name, volume.CreatedAt, path].join()
  const read = async () => {
    const timeout = systemClock.deadline(STAND_IN_TIMEOUT_MS)
    const readFolder = (container: DockerContainer) =>
      readDataFolder(
        openContainerReader(engine, container, path, timeout),
        service,
        { path, own: isLocalVolume(volume) },
        timeout,
      )
    const folder = await withStandIn(engine, service, { volumes: [mount], mode: 'ro' }, readFolder, timeout).catch(
      () => null,
    )
    const [alone] = classifyDataFolders(service, compact([folder]))
    if (alone !== undefined && isKnownAs(alone.state, 'intact'))
      setTimeout(() => reads.delete(key), STAND_IN_CACHE_MS).unref()
    else reads.delete(key)
    return folder
  }
  const reading = reads.get(key) ?? read()
  standInReads.set(engine, reads.set(key, reading))
  return raceAbort(reading, signal)
}

const readNamedVolume = async (
  { engine, engineInfo }: ComposeSnapshot,
  service: ComposeService,
  mount: ComposeService['volumes'][number],
  path: string,
  signal: AbortSignal,
): Promise<AbsentVolume> => {
  const [{ name, roles }, { volume, external, path: destination }] = [service, mount]
  // `backing` describes a volume in Kubernetes' terms, which kdr uses on every platform.
  const backing = { claim: volume, phase: 'Bound', volume, reclaim: null, node: engineInfo.name }
  try {
    const reader = await openVolumeReader(engine, volume, destination, signal)
    if (reader === null)
      return {
        ...buildUnreadVolume(volume, path, explainMissingContainer(engine), backing),
        ...(await readByStandIn(engine, service, mount, path, signal)),
      }
    const [folder, { usable, total, ...more }] = await Promise.all([
      readDataFolder(Promise.resolve(reader), { name, roles }, { path, own: true }, signal),
      measureFolderSpace(reader, path, name, signal),
    ])
    return { ...folder, name: volume, usableBytes: usable, totalBytes: total, ...more, backing }
  } catch (error) {
    signal.throwIfAborted()
    if (getEngineStatus(error) !== 404)
      return buildUnreadVolume(volume, path, unknown(errorMessage(error), VOLUME_SOURCE), backing)
    // Compose recreates its own volumes, empty. It never creates an `external` volume, so that one has no backing.
    const lost = external ? null : { ...backing, phase: 'Lost', volume: null, node: null }
    return buildUnreadVolume(volume, path, known('gone', `${VOLUME_SOURCE}: there is no ${volume}`), lost)
  }
}

/** Returns the paths at which each container of the image gets a volume, or null if kdr cannot read the image. */
const readImageVolumes = ({ docker, call }: DockerEngine, image: string, signal: AbortSignal) =>
  call(`look at image ${image}`, signal, (abortSignal) => docker.getImage(image).inspect({ abortSignal } as object))
    .then(({ Config }) => Object.keys(Config.Volumes ?? {}))
    .catch(unlessAborted(signal, () => null))

/**
 * Returns the data folders of a service, each with its mount. If the settings name no folder, those default paths of
 * the known images count that have a mount.
 */
const locateDataFolders = async (engine: DockerEngine, service: ComposeService, signal: AbortSignal) => {
  const { configured, defaults } = listNodeDataPaths(service.env, service.roles)
  // Only brokers, controllers and ZooKeeper servers have default paths. Any other service has no data folders.
  const ofImage = defaults.length === 0 ? [] : await readImageVolumes(engine, service.image, signal)

  // The deepest mount hides the others, and a mount in the Compose files replaces the image's volume at the same path.
  const mounts = [
    ...service.volumes,
    ...service.otherMounts,
    ...(ofImage ?? []).map((path) => ({ path, source: null })),
  ]
    .map((mount) => ({ ...mount, path: mount.path.replace(/(?<=.)\/+$/, '') }))
    .sort((a, b) => b.path.length - a.path.length)
  const findMount = (path: string) => mounts.find((mount) => isInsideFolder(path, mount.path))
  const paths = defaults.length > 0 && configured.length > 0 ? configured : defaults.filter(findMount)
  return { folders: paths.map((path) => ({ path, mount: findMount(path) })), mounts, isImageKnown: ofImage !== null }
}

/** Returns the state of each data folder of a service that has no container. */
export const readAbsentVolumes = async (
  snapshot: ComposeSnapshot,
  service: ComposeService,
  signal: AbortSignal,
): Promise<readonly AbsentVolume[]> => {
  const { folders, mounts, isImageKnown } = await locateDataFolders(snapshot.engine, service, signal)
  const read = async ({ path, mount }: (typeof folders)[number]): Promise<AbsentVolume> => {
    if (mount !== undefined && 'volume' in mount) return readNamedVolume(snapshot, service, mount, path, signal)
    // The folder is on a bind mount of the host.
    if (mount?.source) return buildUnreadVolume(mount.source, path, explainMissingContainer(snapshot.engine))
    // A mount at `/` stands for the volumes of another container (`volumes_from`), which may have the data.
    if (mounts.some((each) => each.path === '/'))
      return buildUnreadVolume(path, path, explainAnonymousVolume(snapshot.engine))
    // The folder was on an anonymous volume, or may have been. With `anonymousMount`, anonymous-volumes.ts searches for
    // that volume.
    if (mount !== undefined || !isImageKnown)
      return {
        ...buildUnreadVolume(path, path, explainAnonymousVolume(snapshot.engine)),
        anonymousMount: mount?.path ?? null,
      }
    return buildUnreadVolume(path, path, known('gone', `${FILES_SOURCE}: ${path} was inside the removed container`))
  }
  return Promise.all(folders.map(read))
}

/**
 * Returns where the data folders of a service without a container are on this machine, beginning with that of the
 * metadata log. Returns null unless all of them are on named volumes that kdr may enter.
 */
const resolveAbsentHostPaths = async (
  engine: DockerEngine,
  service: ComposeService,
  signal: AbortSignal,
): Promise<readonly [string, ...string[]] | null> => {
  const { folders } = await locateDataFolders(engine, service, signal)
  const paths = sortMetadataDirFirst(
    folders.map(({ path }) => path),
    getMetadataLogDir(service.env),
  )

  const resolve = async (path: string): Promise<string | null> => {
    const mount = folders.find((each) => each.path === path)?.mount
    if (mount === undefined || !('volume' in mount)) return null
    const root = await findVolumeFolder(engine, mount.volume, signal).catch(onEngineStatus(404))
    return root && join(root, relative(mount.path, path))
  }

  const [first, ...others] = compact(await Promise.all(paths.map(resolve)))
  return first === undefined || others.length + 1 < paths.length ? null : [first, ...others]
}

/** The same work on a node's disks, for each way to reach them. */
export interface DiskWork<T> {
  /** Gets the data folders on this machine, beginning with that of the metadata log. */
  readonly onHost: (folders: readonly [string, ...string[]]) => Promise<T>
  readonly inContainer: (container: DockerContainer) => Promise<T>
}

/** Works on the disks of a service without a container. Throws `data-unreachable` unless all are named volumes. */
export const withAbsentDisks = async <T>(
  engine: DockerEngine,
  service: ComposeService,
  mode: 'ro' | 'rw',
  { onHost, inContainer }: DiskWork<T>,
  signal: AbortSignal,
): Promise<T> => {
  const hostPaths = await resolveAbsentHostPaths(engine, service, signal)
  if (hostPaths !== null) return onHost(hostPaths)
  const { folders } = await locateDataFolders(engine, service, signal)
  const volumes = folders.flatMap(({ mount }) => (mount !== undefined && 'volume' in mount ? [mount] : []))
  if (volumes.length === 0 || volumes.length < folders.length) throw needsContainerError(engine, service.name)
  return withStandIn(engine, service, { volumes: [...new Set(volumes)], mode }, inContainer, signal).catch((error) => {
    // A volume or the image is missing.
    throw getEngineStatus(error) === 404 ? needsContainerError(engine, service.name) : error
  })
}

export const needsContainerError = (engine: DockerEngine, name: string): KdrError =>
  new KdrError(`${name} has no container, and kdr can read its volumes only through one`, {
    code: 'data-unreachable',
    hint: adviseCreatingContainers(engine),
  })
