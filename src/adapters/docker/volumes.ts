// Reads the volumes that hold a container's data. On the engine's own host, kdr reads them directly if it may, without
// cost or trace. Elsewhere the engine sends archives: that also works for stopped containers, and needs no program
// inside them.

import { readdir, readFile, statfs } from 'node:fs/promises'
import { join, relative } from 'node:path'
import type Docker from 'dockerode'
import { KdrError, onCode, unlessAborted } from '../../errors.ts'
import { type Known, known, valueOr } from '../../model/known.ts'
import type { NodeExitStatus, NodeVolume, VolumeBacking } from '../../model/node.ts'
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
import { isInsideFolder, parseDfSpace, unknownFolderSpace } from '../system/platforms.ts'
import { createChunkCollector, readTarEntries, type TarEntry, type TarReadOptions } from '../system/tar.ts'
import type { ComposeService } from './compose.ts'
import { type DockerContainer, execInContainer } from './containers.ts'
import { type DockerEngine, type DockerEngineInfo, onEngineStatus } from './engine.ts'

type ContainerMount = DockerContainer['inspected']['Mounts'][number]

/** The mount at this path or at the nearest folder above it. */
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
 * Whether the volume is on the engine's own disk. One with a device of its own (NFS, for example) is an empty folder
 * while no container uses it.
 */
const isLocalVolume = ({ Driver, Options }: Docker.VolumeInspectInfo): boolean =>
  Driver === 'local' && Object.keys(Options ?? {}).length === 0

/**
 * The folder of a named volume on this machine; null where the volume is elsewhere or kdr may not enter it. Bind mounts
 * are left out: where kdr itself runs in a container, the same path may be another folder. Throws what `Engine.call`
 * throws: 404 when there is no such volume.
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

/** Reads the volume by the paths that it has when mounted at `destination`; null as for `findVolumeFolder`. */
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
      return { usable: known(bavail * bsize, by), total: known(blocks * bsize, by) }
    },
  }
}

/** So that an exec that hangs does not hold up the whole survey. */
const DF_TIMEOUT_MS = seconds(3)

/** `df -Pk` is POSIX: every image with a shell has it. Without an answer, the space is unknown. */
const runDf = async (
  engine: DockerEngine,
  container: DockerContainer,
  path: string,
  signal: AbortSignal,
): Promise<DataFolderSpace> => {
  const by = `df of ${path} in ${container.name}`
  if (container.status !== 'running') return unknownFolderSpace('df needs a running container', by)
  const timeoutSignal = AbortSignal.any([signal, AbortSignal.timeout(DF_TIMEOUT_MS)])
  const { code, stdout } = await execInContainer(engine, container, ['df', '-Pk', path], timeoutSignal)
  return (code === 0 ? parseDfSpace(stdout, by) : null) ?? unknownFolderSpace(`df ended with ${code}`, by)
}

/** An archive has every file before the wanted name, such as the whole metadata log. null: `ls` cannot tell. */
const runLs = async (engine: DockerEngine, container: DockerContainer, path: string, signal: AbortSignal) => {
  if (container.status !== 'running') return null
  const listed = await execInContainer(engine, container, ['ls', '-A', `${path}/`], signal).catch(
    unlessAborted(signal, () => null),
  )
  return listed?.code === 0 ? listed.stdout.split('\n').filter((name) => name !== '') : null
}

/** The checkpoint of a broker with many partitions is the longest text that kdr reads. */
const MAX_TEXT_BYTES = 32 * MIB

const openArchiveReader = (engine: DockerEngine, container: DockerContainer, signal: AbortSignal): DirectoryReader => {
  /**
   * Entries of `path` inside the container, up to the first for which `enough` is true; null when there is no such
   * path.
   */
  const readEntries = (
    path: string,
    enough: (entry: TarEntry) => boolean,
    options?: TarReadOptions,
  ): Promise<readonly TarEntry[] | null> => {
    const controller = new AbortController()
    const reading = engine.call(`read ${path} of ${container.name}`, signal, async () => {
      const stream = await engine.docker
        .getContainer(container.id)
        .getArchive({ path, abortSignal: AbortSignal.any([signal, controller.signal]) })
      // kdr ends the stream half-way on purpose: the engine's error about that does not matter.
      stream.on('error', () => {})
      const found: TarEntry[] = []
      for await (const entry of readTarEntries(stream as AsyncIterable<Uint8Array> & NodeJS.ReadableStream, options)) {
        found.push(entry)
        if (enough(entry)) break
      }
      return found
    })
    return reading.catch(onEngineStatus(404)).finally(() => controller.abort())
  }
  return {
    listsAllNames: false,
    text: async (path) => {
      const [file] =
        (await readEntries(path, () => true, {
          chooseCollector: (_, size) => (size <= MAX_TEXT_BYTES ? createChunkCollector() : null),
        })) ?? []
      return file === undefined || file.folder ? null : file.content.toString('utf8')
    },
    names: async (path, enough) => {
      const listed = await runLs(engine, container, path, signal)
      if (listed !== null) return listed
      // Every entry's name begins with the folder's own name. Of a disk with data, kdr reads only the first entry.
      const top = (entry: TarEntry) => entry.name.split('/')[1] ?? ''
      const found = await readEntries(path, (entry) => top(entry) !== '' && enough(top(entry)))
      return found === null ? null : found.map(top).filter((name) => name !== '')
    },
    space: (path) => runDf(engine, container, path, signal),
  }
}

/**
 * Where a container's folder is on this machine. Throws `data-unreachable` where kdr can read it only through the
 * engine.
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

/** Reads one data folder of a container. Where its volume cannot be inspected (driver down), the engine reads it. */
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

// The state of a container's disks: which node wrote them, whether they are blank or gone, and how full they are. The
// node id comes from the disk. Only if the disk has none, it comes from the configuration, and the result says so.

/** The image wurstmeister/kafka names its folder after the container (start-kafka.sh). */
const listHostnameLogDirs = ({ roles, inspected }: DockerContainer): readonly string[] =>
  hasKafkaRole(roles) ? [`/kafka/kafka-logs-${inspected.Config?.Hostname}`] : []

/** The configured folders; else the usual folders of the known images that have a mount. */
export const listContainerDataPaths = (container: DockerContainer): readonly string[] => {
  const { configured, defaults } = listNodeDataPaths(container.env, container.roles)
  if (configured.length > 0) return configured
  return [...defaults, ...listHostnameLogDirs(container)].filter(
    (path) => findContainerMount(container, path) !== undefined,
  )
}

const toBacking = (container: DockerContainer, path: string, node: string): VolumeBacking | null => {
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

/** Whether an empty folder proves an empty disk: not for a bind mount or a volume with its own device (NFS). */
const isDedicatedDisk = async (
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

/** A disk fills over minutes, and each measurement may start a process in the container. */
const SPACE_CACHE_TTL_MS = seconds(30)

interface ContainerDisk {
  readonly id: Known<number>
  readonly volumes: readonly NodeVolume[]
}

export interface ComposeSnapshot {
  readonly engine: DockerEngine
  readonly engineInfo: Pick<DockerEngineInfo, 'name' | 'reachesContainers'>
  readonly containers: readonly DockerContainer[]
  /** As the compose files define them. */
  readonly services: Known<readonly ComposeService[]>
  /** The services of profiles that the project does not use. `services` does not have them. */
  readonly dormant?: readonly ComposeService[]
  /** Set during a rebuild. */
  readonly rebuild?: RebuildServices
  /** The ids that the cluster with these broker addresses had at its backups. Empty if they are not known. */
  readonly listBackedUpIds?: (addresses: readonly string[]) => Promise<readonly string[]>
  /** Services of another cluster in the same project. Neither list above has them. */
  readonly foreign?: ReadonlySet<string>
  readonly listeners: ListenerChoice
  /** How printed commands begin for this engine and these files. */
  readonly formatCommands?: () => Promise<Readonly<Record<'docker' | 'compose', string>>>
  readonly readDisk: ReturnType<typeof createContainerDiskReader>
  /**
   * How the previous run ended, by the uid of the current run. Cached, because the engine drops events within minutes.
   */
  readonly exits: Map<string, NodeExitStatus>
}

export const listServiceVolumes = (services: ComposeSnapshot['services']): readonly string[] =>
  valueOr(services, []).flatMap(({ volumes }) => volumes.map(({ volume }) => volume))

/** Reads disks. Caches for each start of a container what cannot change while it runs. */
export const createContainerDiskReader = (engine: DockerEngine) => {
  const folders = new Map<string, DataFolder>()
  const spaces = new Map<string, { readonly at: number; readonly space: DataFolderSpace }>()

  const readCachedFolder = async (
    container: DockerContainer,
    path: string,
    signal: AbortSignal,
  ): Promise<DataFolder> => {
    const key = `${container.id}@${container.inspected.State.StartedAt} ${container.status}:${path}`
    // No program reaches the files inside a container that does not run.
    const isStable = container.status === 'running' || findContainerMount(container, path) === undefined
    const cached = isStable ? folders.get(key) : undefined
    if (cached !== undefined) return cached
    const reader = openContainerReader(engine, container, path, signal)
    const folder = await readDataFolder(
      reader,
      container,
      { path, own: await isDedicatedDisk(engine, container, path, signal) },
      signal,
    )
    // A running server keeps its identity file. A blank or odd disk may change at any time, so it is not cached.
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
    const [folder, { usable, total }] = await Promise.all([
      readCachedFolder(container, path, signal),
      readCachedSpace(container, path, signal),
    ])
    const backing = toBacking(container, path, node)
    const volume = { ...folder, name: backing?.claim ?? path, usableBytes: usable, totalBytes: total, backing }
    return container.startedAt === null && isAnonymousVolume(volume.name)
      ? { ...volume, anonymousMount: findContainerMount(container, path)?.Destination ?? null }
      : volume
  }

  /** The id as found on the disk, else as configured; `node` is the engine's name. */
  return async (container: DockerContainer, node: string, signal: AbortSignal): Promise<ContainerDisk> => {
    const read = await Promise.all(
      listContainerDataPaths(container).map((path) => readVolume(container, path, node, signal)),
    )
    return { id: resolveNodeId(container, read), volumes: toNodeVolumes(container, read) }
  }
}
