// Reads the volumes that have a container's data. On the Docker host itself, kdr reads their folders directly if it
// may. Otherwise it asks Docker for tar archives, which also works for stopped containers and needs no program in them.

import { readdir, readFile, statfs } from 'node:fs/promises'
import { join, relative } from 'node:path'
import type Docker from 'dockerode'
import { KdrError, onCode, unlessAborted } from '../../errors.ts'
import { type Known, known } from '../../model/known.ts'
import type { NodeExitStatus, NodeVolume, VolumeBacking } from '../../model/node.ts'
import { suppressUnhandledRejection } from '../../ports/async.ts'
import type { RebuildServices } from '../../ports/platform.ts'
import { MIB, seconds } from '../../units.ts'
import {
  classifyDataFolders,
  type DataFolder,
  type DataFolderSpace,
  type DirectoryReader,
  measureFolderSpace,
  readDataFolder,
  resolveNodeId,
  toNodeVolumes,
} from '../nodes/data-folders.ts'
import { hasKafkaRole, listNodeDataPaths } from '../nodes/environment.ts'
import type { ListenerChoice } from '../nodes/listeners.ts'
import { systemClock } from '../system/clock.ts'
import { FILE_SYSTEM_ID_FUNCTION, readFileSystemId } from '../system/file-system-id.ts'
import { isInsideFolder, parseDfSpace, unknownFolderSpace } from '../system/platforms.ts'
import { createChunkCollector, readTarEntries, type TarEntry, type TarReadOptions } from '../system/tar.ts'
import { type ComposeService, listVisibleServices } from './compose.ts'
import { type DockerContainer, execInContainer } from './containers.ts'
import { type DockerEngine, type DockerEngineInfo, onEngineStatus } from './engine.ts'

type ContainerMount = DockerContainer['inspected']['Mounts'][number]

/** Returns the mount at this path or at the nearest folder above it. */
const findContainerMount = ({ inspected }: DockerContainer, path: string): ContainerMount | undefined =>
  inspected.Mounts.filter(({ Destination }) => isInsideFolder(path, Destination)).sort(
    (a, b) => b.Destination.length - a.Destination.length,
  )[0]

export const isAnonymousVolume = (name: string): boolean => /^[0-9a-f]{64}$/.test(name)

export const inspectVolume = (
  { docker, call }: DockerEngine,
  volume: string,
  signal: AbortSignal,
): Promise<Docker.VolumeInspectInfo> =>
  call(`look at volume ${volume}`, signal, (abortSignal) => docker.getVolume(volume).inspect({ abortSignal }))

/**
 * Returns whether the volume is on the engine's own disk. One with a device of its own (NFS, for example) is an empty
 * folder while no container uses it.
 */
export const isLocalVolume = ({ Driver, Options }: Docker.VolumeInspectInfo): boolean =>
  Driver === 'local' && Object.keys(Options ?? {}).length === 0

/**
 * Returns the folder of a named volume on this machine, or null if the volume is elsewhere or kdr may not enter it.
 * There is no such function for bind mounts: if kdr itself runs in a container, the same path may be another folder.
 * Throws the errors of `DockerEngine.call`, with status 404 if there is no such volume.
 */
export const findVolumeFolder = async (
  engine: DockerEngine,
  volume: string,
  signal: AbortSignal,
): Promise<string | null> => {
  const inspected = await inspectVolume(engine, volume, signal)
  const { reachesContainers: ownHost } = await engine.info(signal)
  if (!ownHost || !isLocalVolume(inspected)) return null
  return (await readdir(inspected.Mountpoint).catch(() => null)) === null ? null : inspected.Mountpoint
}

/**
 * Returns a reader that takes paths as if the volume were mounted at `destination`. Returns null if the volume's folder
 * is not accessible on this machine.
 */
export const openVolumeReader = async (
  engine: DockerEngine,
  volume: string,
  destination: string,
  signal: AbortSignal,
): Promise<DirectoryReader | null> => {
  const folder = await findVolumeFolder(engine, volume, signal)
  if (folder === null) return null
  const toHostPath = (containerPath: string) => join(folder, relative(destination, containerPath))
  return {
    listsAllNames: true,
    text: (containerPath) => readFile(toHostPath(containerPath), 'utf8').catch(onCode(null, 'ENOENT')),
    names: (containerPath) => readdir(toHostPath(containerPath)).catch(onCode(null, 'ENOENT')),
    space: async (containerPath) => {
      const by = `statfs of ${toHostPath(containerPath)}`
      const { bavail, blocks, bsize } = await statfs(toHostPath(containerPath))
      return {
        usable: known(bavail * bsize, by),
        total: known(blocks * bsize, by),
        ...(await readFileSystemId(toHostPath(containerPath))),
      }
    },
  }
}

/** Limits `df`, so that a hanging exec does not delay the whole reading of the cluster. */
const DF_TIMEOUT_MS = seconds(3)

const DF_SCRIPT = `${FILE_SYSTEM_ID_FUNCTION}df -Pk "$1" && file_system_id "$1"`

/** Measures a disk with `df -Pk`, which every image with a shell has. If that fails, the space is unknown. */
const runDf = async (
  engine: DockerEngine,
  container: DockerContainer,
  path: string,
  signal: AbortSignal,
): Promise<DataFolderSpace> => {
  const by = `df of ${path} in ${container.name}`
  if (container.status !== 'running') return unknownFolderSpace('df needs a running container', by)
  const timeoutSignal = AbortSignal.any([signal, systemClock.deadline(DF_TIMEOUT_MS)])
  const { code, stdout } = await execInContainer(engine, container, ['sh', '-c', DF_SCRIPT, 'kdr', path], timeoutSignal)
  return (code === 0 ? parseDfSpace(stdout, by) : null) ?? unknownFolderSpace(`df ended with ${code}`, by)
}

/**
 * Lists a folder with `ls` in a running container, or returns null if that fails. This is much faster than a tar
 * archive, which may have large files, such as the whole metadata log, before the name that kdr looks for.
 */
const runLs = async (engine: DockerEngine, container: DockerContainer, path: string, signal: AbortSignal) => {
  if (container.status !== 'running') return null
  const listed = await execInContainer(engine, container, ['ls', '-A', `${path}/`], signal).catch(
    unlessAborted(signal, () => null),
  )
  return listed?.code === 0 ? listed.stdout.split('\n').filter((name) => name !== '') : null
}

/** The checkpoint of a broker with many partitions is the longest text that kdr reads. */
const MAX_VOLUME_TEXT_BYTES = 32 * MIB

const openArchiveReader = (engine: DockerEngine, container: DockerContainer, signal: AbortSignal): DirectoryReader => {
  /**
   * Reads the entries of `path` inside the container, up to the first for which `stopAt` is true. Returns null if there
   * is no such path.
   */
  const readEntries = (
    path: string,
    stopAt: (entry: TarEntry) => boolean,
    options?: TarReadOptions,
  ): Promise<readonly TarEntry[] | null> => {
    const controller = new AbortController()
    const reading = engine.call(`read ${path} of ${container.name}`, signal, async () => {
      const stream = await engine.docker
        .getContainer(container.id)
        .getArchive({ path, abortSignal: AbortSignal.any([signal, controller.signal]) })
      // kdr ends the stream half-way on purpose: the engine's error about that does not matter.
      stream.on('error', () => {})
      const entries: TarEntry[] = []
      for await (const entry of readTarEntries(stream as AsyncIterable<Uint8Array> & NodeJS.ReadableStream, options)) {
        entries.push(entry)
        if (stopAt(entry)) break
      }
      return entries
    })
    return reading.catch(onEngineStatus(404)).finally(() => controller.abort())
  }

  return {
    listsAllNames: false,
    text: async (path) => {
      const [file] =
        (await readEntries(path, () => true, {
          chooseCollector: (_, size) => (size <= MAX_VOLUME_TEXT_BYTES ? createChunkCollector() : null),
        })) ?? []
      return file === undefined || file.folder ? null : file.content.toString('utf8')
    },
    names: async (path, stopAt) => {
      const listed = await runLs(engine, container, path, signal)
      if (listed !== null) return listed
      // Every entry's name begins with the folder's own name. Of a disk with data, kdr reads only the first entry.
      const getTopName = (entry: TarEntry) => entry.name.split('/')[1] ?? ''
      const entries = await readEntries(path, (entry) => getTopName(entry) !== '' && stopAt(getTopName(entry)))
      return entries === null ? null : entries.map(getTopName).filter((name) => name !== '')
    },
    space: (path) => runDf(engine, container, path, signal),
  }
}

/**
 * Returns the path on this machine of a container's folder. Throws `data-unreachable` if kdr can read it only through
 * Docker.
 */
export const resolveVolumeHostPath = async (
  engine: DockerEngine,
  container: DockerContainer,
  path: string,
  signal: AbortSignal,
): Promise<string> => {
  const mount = findContainerMount(container, path)
  const folder =
    mount?.Type === 'volume' && mount.Name !== undefined ? await findVolumeFolder(engine, mount.Name, signal) : null
  if (folder !== null && mount !== undefined) return join(folder, relative(mount.Destination, path))
  throw new KdrError(`${path} of ${container.name} is on no volume that this machine reaches`, {
    code: 'data-unreachable',
    hint: "run kdr on the engine's own host, as a user that may enter its volumes",
  })
}

/**
 * Returns a reader for one data folder of a container. It reads the volume directly if it can, and otherwise uses
 * Docker's archives, also when the volume's driver does not answer.
 */
export const openContainerReader = async (
  engine: DockerEngine,
  container: DockerContainer,
  path: string,
  signal: AbortSignal,
): Promise<DirectoryReader> => {
  const mount = findContainerMount(container, path)
  const direct =
    mount?.Type === 'volume' && mount.Name !== undefined
      ? await openVolumeReader(engine, mount.Name, mount.Destination, signal).catch(() => null)
      : null
  signal.throwIfAborted()
  return direct ?? openArchiveReader(engine, container, signal)
}

// The code below reads the state of a container's disks: which node wrote them, whether they are blank or gone, and how
// full they are. The node id comes from the disk, and from the configuration only if the disk has none.

/** The image wurstmeister/kafka names its folder after the container (start-kafka.sh). */
const listHostnameLogDirs = ({ roles, inspected }: DockerContainer): readonly string[] =>
  hasKafkaRole(roles) ? [`/kafka/kafka-logs-${inspected.Config?.Hostname}`] : []

/**
 * Returns a container's data folders: the configured ones, or else those default folders of the known images that have
 * a mount.
 */
export const listContainerDataPaths = (container: DockerContainer): readonly string[] => {
  const { configured, defaults } = listNodeDataPaths(container.env, container.roles)
  if (configured.length > 0) return configured
  return [...defaults, ...listHostnameLogDirs(container)].filter(
    (path) => findContainerMount(container, path) !== undefined,
  )
}

/**
 * Describes the mount behind a data folder in Kubernetes' terms, which kdr uses on every platform. Returns null if the
 * folder is on no mount that outlives the container. `node` is the name of the Docker host.
 */
const toMountBacking = (container: DockerContainer, path: string, node: string): VolumeBacking | null => {
  const mount = findContainerMount(container, path)
  const claim = mount?.Name ?? mount?.Source
  if (mount === undefined || claim === undefined || mount.Type === 'tmpfs') return null
  return {
    claim,
    phase: 'Bound',
    volume: claim,
    reclaim: null,
    node: mount.Driver === undefined || mount.Driver === 'local' ? node : null,
  }
}

/**
 * Returns whether an empty folder here proves an empty disk. It does not for a bind mount or a volume with its own
 * device (NFS), which may only be unmounted.
 */
const isDedicatedMount = async (
  engine: DockerEngine,
  container: DockerContainer,
  path: string,
  signal: AbortSignal,
): Promise<boolean> => {
  const mount = findContainerMount(container, path)
  if (mount?.Type === 'bind') return false
  if (mount?.Type !== 'volume' || mount.Name === undefined) return true
  const onError = unlessAborted(signal, () => false)
  return inspectVolume(engine, mount.Name, signal).then(isLocalVolume, onError)
}

/**
 * How long free space is cached. A disk fills over minutes, and each measurement may start a process in the container.
 */
const SPACE_CACHE_TTL_MS = seconds(30)

interface ContainerDisk {
  readonly id: Known<number>
  readonly volumes: readonly NodeVolume[]
}

/** One reading of a Compose project: its containers and services, with the helpers that are needed to examine them. */
export interface ComposeSnapshot {
  readonly engine: DockerEngine
  readonly engineInfo: Pick<DockerEngineInfo, 'name' | 'reachesContainers'>
  readonly containers: readonly DockerContainer[]
  /** The services as the Compose files define them. */
  readonly services: Known<readonly ComposeService[]>
  /** The services of profiles that the project does not use. `services` does not have them. */
  readonly dormant?: readonly ComposeService[]
  /** During a rebuild, the services that ran at the backup and those that the configuration names. */
  readonly rebuild?: RebuildServices
  /** The ids that the cluster with these broker addresses had at its backups. Empty if they are not known. */
  readonly listBackedUpIds?: (addresses: readonly string[]) => Promise<readonly string[]>
  /** The services of other clusters in the same project. They are left out of `containers` and `services`. */
  readonly foreign?: ReadonlySet<string>
  readonly listeners: ListenerChoice
  /** The docker and Compose commands with the options for this engine and these files, for printing. */
  readonly commands: Readonly<Record<'docker' | 'compose', string>>
  readonly readDisk: ReturnType<typeof createContainerDiskReader>
  /**
   * How each container exited before its current start, by the uid of that start. This is a cache, because Docker may
   * drop the events within minutes.
   */
  readonly exits: Map<string, NodeExitStatus>
}

export const listServiceVolumes = (services: ComposeSnapshot['services']): readonly string[] =>
  listVisibleServices(services).flatMap(({ volumes }) => volumes.map(({ volume }) => volume))

/**
 * Returns a function that reads a container's disks. It caches what cannot change during one start of the container.
 */
export const createContainerDiskReader = (engine: DockerEngine) => {
  const folders = new Map<string, DataFolder>()
  const spaces = new Map<string, { readonly at: number; readonly space: DataFolderSpace }>()

  const readCachedFolder = async (
    container: DockerContainer,
    path: string,
    signal: AbortSignal,
  ): Promise<DataFolder> => {
    const key = `${container.id}@${container.inspected.State.StartedAt} ${container.status}:${path}`
    // The files of a stopped container can change only if they are on a mount.
    const isStable = container.status === 'running' || findContainerMount(container, path) === undefined
    const cached = isStable ? folders.get(key) : undefined
    if (cached !== undefined) return cached

    const reader = suppressUnhandledRejection(openContainerReader(engine, container, path, signal))
    const folder = await readDataFolder(
      reader,
      container,
      { path, own: await isDedicatedMount(engine, container, path, signal) },
      signal,
    )
    // A running server keeps its meta.properties or myid, so an intact disk is cached. Any other may change at any
    // time.
    const [alone] = classifyDataFolders(container, [folder])
    if (isStable && alone?.state.known === true && alone.state.value === 'intact') folders.set(key, folder)
    return folder
  }

  const readCachedSpace = async (
    container: DockerContainer,
    path: string,
    signal: AbortSignal,
  ): Promise<DataFolderSpace> => {
    const key = `${container.id}:${path}`
    const cached = container.status === 'running' ? spaces.get(key) : undefined
    if (cached !== undefined && performance.now() - cached.at < SPACE_CACHE_TTL_MS) return cached.space
    const space = await measureFolderSpace(
      await openContainerReader(engine, container, path, signal),
      path,
      container.name,
      signal,
    )
    if (space.usable.known) spaces.set(key, { at: performance.now(), space })
    return space
  }

  const readVolume = async (
    container: DockerContainer,
    path: string,
    node: string,
    signal: AbortSignal,
  ): Promise<NodeVolume & DataFolder> => {
    const [folder, { usable, total, ...more }] = await Promise.all([
      readCachedFolder(container, path, signal),
      readCachedSpace(container, path, signal),
    ])
    const backing = toMountBacking(container, path, node)
    const volume = { ...folder, name: backing?.claim ?? path, usableBytes: usable, totalBytes: total, ...more, backing }
    // A container that has never run may have got a new anonymous volume in place of its predecessor's. With
    // `anonymousMount`, anonymous-volumes.ts searches for the old one.
    return container.startedAt === null && isAnonymousVolume(volume.name)
      ? { ...volume, anonymousMount: findContainerMount(container, path)?.Destination ?? null }
      : volume
  }

  /** Returns the container's node id and volumes. `node` is the name of the Docker host. */
  return async (container: DockerContainer, node: string, signal: AbortSignal): Promise<ContainerDisk> => {
    const read = await Promise.all(
      listContainerDataPaths(container).map((path) => readVolume(container, path, node, signal)),
    )
    return { id: resolveNodeId(container, read), volumes: toNodeVolumes(container, read) }
  }
}
