// Reads the replicas and the metadata log of a container, without their index files.
//
// Kafka reserves 20 MiB of index files for each open log. They are holes on the disk, but the engine's archive of a
// folder sends every zero: 20 GB for 1,000 partitions. So kdr takes the first of these ways that works:
//
// 1. It reads the files directly, if they are in a volume on this machine.
// 2. It uses a shell: in the container if that runs, else in a container of kdr that mounts the volumes read-only.
// 3. If the data is inside a stopped container, it asks the engine for the names, and fetches the files one by one.
// 4. It reads the archive of the whole folder. This is left for an image without a shell, or an engine that refuses.
import { uptime } from 'node:os'
import { basename, dirname, relative } from 'node:path/posix'
import { addAbortSignal, type Readable } from 'node:stream'
import { KdrError, onCode, unlessAborted } from '../../errors.ts'
import { METADATA_LOG_DIR, type ReplicaOnDisk } from '../../model/disks.ts'
import type { MetadataLogCopy } from '../../model/formats/metadata-log.ts'
import {
  listArchivedMetadataDir,
  listLocalMetadataDir,
  listMetadataDirByShell,
  readMetadataLog,
} from '../log-dir/metadata-log.ts'
import { HIGH_WATERMARK_FILE, readLogDirReplicas, readTarReplicas } from '../log-dir/replicas.ts'
import { readReplicasByShell } from '../log-dir/replicas-by-shell.ts'
import type { DiskShell } from '../log-dir/shell.ts'
import { getMetadataLogDir, sortMetadataDirFirst } from '../nodes/environment.ts'
import { isInsideFolder } from '../system/platforms.ts'
import { readTarEntries, type TarEntrySource } from '../system/tar.ts'
import { type DockerContainer, execInContainerRaw } from './containers.ts'
import { withDiskContainer } from './disk-container.ts'
import { type DockerEngine, onEngineStatus } from './engine.ts'
import { listContainerDataPaths, openContainerReader, resolveVolumeHostPath } from './volumes.ts'

/** Opens the archive of a file or folder of a container. `verb` says in an error what kdr wanted to do with it. */
export const openContainerArchive = (
  { docker, call }: DockerEngine,
  verb: string,
  { id, name }: DockerContainer,
  path: string,
  signal: AbortSignal,
) =>
  call(`${verb} ${path} of ${name}`, signal, (abortSignal) => docker.getContainer(id).getArchive({ path, abortSignal }))

/** One data folder of a container. */
interface ContainerFolder {
  readonly engine: DockerEngine
  readonly container: DockerContainer
  readonly path: string
  readonly signal: AbortSignal
}

const isOnVolume = ({ container, path }: ContainerFolder): boolean =>
  container.inspected.Mounts.some(({ Type, Destination }) => Type !== 'tmpfs' && isInsideFolder(path, Destination))

const findHostPath = ({ engine, container, path, signal }: ContainerFolder): Promise<string | null> =>
  resolveVolumeHostPath(engine, container, path, signal).catch(onCode(null, 'data-unreachable'))

const readContainerText = async ({ engine, container, path, signal }: ContainerFolder, name: string) =>
  (await openContainerReader(engine, container, path, signal)).text(`${path}/${name}`)

/** Returns what `read` finds with a shell, or null if no shell reaches the folder or `read` fails. */
const tryShell = async <T>(folder: ContainerFolder, read: (run: DiskShell) => Promise<T>): Promise<T | null> => {
  const { engine, container, signal } = folder
  const onFailure = unlessAborted(signal, () => null)
  if (container.status === 'running')
    return read((argv) => execInContainerRaw(engine, container, argv, signal)).catch(onFailure)
  return isOnVolume(folder) ? withDiskContainer(engine, container, 'ro', read, signal).catch(onFailure) : null
}

/** A row of `docker diff`. */
interface FileChange {
  readonly Path: string
  readonly Kind: number
}

const CHANGE_KIND_ADDED = 1

/**
 * Lists the files below a log directory that the container itself has created, so that `docker diff` names all of
 * them. Returns null for any other directory, such as one on a volume or one that came with the image.
 */
const listAddedFiles = async (folder: ContainerFolder): Promise<readonly string[] | null> => {
  const { engine, container, path, signal } = folder
  const hasMount = container.inspected.Mounts.some(
    ({ Destination }) => isInsideFolder(path, Destination) || isInsideFolder(Destination, path),
  )
  if (hasMount) return null

  const changes: readonly FileChange[] | null = await engine
    .call(`list the files of ${container.name}`, signal, (abortSignal) =>
      engine.docker.getContainer(container.id).changes({ abortSignal }),
    )
    .catch(unlessAborted(signal, () => null))
  const added = (changes ?? []).filter(({ Kind }) => Kind === CHANGE_KIND_ADDED).map(({ Path }) => Path)
  const parents = new Set(added.map(dirname))
  const files = added.filter((each) => isInsideFolder(each, path) && !parents.has(each))
  return files.some((file) => relative(path, file) === 'meta.properties') ? files : null
}

/** Kafka's index files and producer snapshots say nothing about where a log ends. */
const UNREAD_FILE_PATTERN = /\.(index|timeindex|txnindex|snapshot)$/

/**
 * Returns the entries of `below`, which is the log directory or a folder in it, named as in an archive of `below`. This
 * is way 3 of the header, or else way 4.
 */
const readFolderEntries = (folder: ContainerFolder, below: string): TarEntrySource =>
  async function* (options) {
    const { engine, container, signal } = folder
    const open = async (path: string) =>
      addAbortSignal(signal, (await openContainerArchive(engine, 'read', container, path, signal)) as Readable)

    const files = await listAddedFiles(folder)
    if (files === null) return yield* readTarEntries(await open(below), options)

    for (const file of files.filter((each) => isInsideFolder(each, below) && !UNREAD_FILE_PATTERN.test(each))) {
      const name = `${basename(below)}/${relative(below, file)}`
      const chooseCollector = (_: string, size: number) => options.chooseCollector(name, size)
      for await (const entry of readTarEntries(await open(file), { ...options, chooseCollector }))
        yield { ...entry, name }
    }
  }

const readFolderReplicas = async (folder: ContainerFolder): Promise<readonly ReplicaOnDisk[]> => {
  const hostPath = await findHostPath(folder)
  if (hostPath !== null) return readLogDirReplicas(hostPath)

  const { reachesContainers: isOwnHost } = await folder.engine.info(folder.signal)
  const byShell = await tryShell(folder, (run) => readReplicasByShell(run, [folder.path], isOwnHost))
  if (byShell !== null) return byShell

  const checkpoint = await readContainerText(folder, HIGH_WATERMARK_FILE)
  // The boot time of the machine with the disk is known only if that is this machine.
  const machineSince = isOwnHost ? Date.now() - uptime() * 1000 : null
  return readTarReplicas(readFolderEntries(folder, folder.path), checkpoint, machineSince)
}

/**
 * Returns the replicas in all log directories of a container. Throws `data-unreachable`, and what the engine refuses.
 */
export const readContainerReplicas = async (
  engine: DockerEngine,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<readonly ReplicaOnDisk[]> => {
  const folders = listContainerDataPaths(container).map((path) => ({ engine, container, path, signal }))
  return (await Promise.all(folders.map(readFolderReplicas))).flat()
}

/** Returns the data folders of a KRaft node, beginning with that of the metadata log. */
export const listKraftDirs = (container: DockerContainer): readonly string[] =>
  sortMetadataDirFirst(listContainerDataPaths(container), getMetadataLogDir(container.env))

const listMetadataDirByArchive = async (folder: ContainerFolder) => {
  const meta = await readContainerText(folder, 'meta.properties')
  const listing = await listArchivedMetadataDir(
    meta,
    readFolderEntries(folder, `${folder.path}/${METADATA_LOG_DIR}`),
  ).catch(onEngineStatus(404))
  return listing ?? listArchivedMetadataDir(meta, null)
}

/** Reads the container's copy of the metadata log. Throws `data-unreachable`. */
export const readContainerMetadataLog = async (
  engine: DockerEngine,
  container: DockerContainer,
  previous: MetadataLogCopy | null,
  signal: AbortSignal,
): Promise<MetadataLogCopy> => {
  const [path] = listKraftDirs(container)
  if (path === undefined)
    throw new KdrError(`kdr does not know the data folders of ${container.name}`, { code: 'data-unreachable' })

  const folder = { engine, container, path, signal }
  const hostPath = await findHostPath(folder)
  if (hostPath !== null) return readMetadataLog(() => listLocalMetadataDir(hostPath), previous, signal)

  // `unwritable` says why kdr could not install another log here: it writes only to volumes.
  const unwritable = isOnVolume(folder) ? null : `${path} is on no volume of its container`
  const byShell = await tryShell(folder, (run) =>
    readMetadataLog(() => listMetadataDirByShell(run, path), previous, signal, unwritable),
  )
  return byShell ?? readMetadataLog(() => listMetadataDirByArchive(folder), previous, signal, unwritable)
}
