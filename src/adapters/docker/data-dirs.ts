// Operations on a container's data directories: copy them, list their replicas, install a copy of the metadata, free disk
// space. kdr uses files where the volumes are on this machine, else the engine's archives, which also work for a
// stopped container.
import { uptime } from 'node:os'
import { addAbortSignal, pipeline, type Readable } from 'node:stream'
import { createGzip } from 'node:zlib'
import { hasCode, KdrError, onCode } from '../../errors.ts'
import { METADATA_LOG_DIR, type ReplicaOnDisk } from '../../model/disks.ts'
import type { MetadataLogCopy, MetadataLogInstall } from '../../model/formats/metadata-log.ts'
import type { ZooKeeperFile } from '../../model/formats/zookeeper-data.ts'
import type { DataDirArchive } from '../../ports/platform.ts'
import { type BrokerDisks, REPLICA_COPY_LIFETIME_MS } from '../log-dir/copy-replicas.ts'
import { openLocalShell, type ShellPathResolver } from '../log-dir/data-files.ts'
import { measureDiskUsage } from '../log-dir/disk-usage.ts'
import { measureDiskUsageByShell } from '../log-dir/disk-usage-by-shell.ts'
import { createLocalInstaller, createShellInstaller, type FileOwner, installZkData } from '../log-dir/install-files.ts'
import {
  installMetadataLog,
  listArchivedMetadataDir,
  listLocalMetadataDir,
  readMetadataLog,
} from '../log-dir/metadata-log.ts'
import { HIGH_WATERMARK_FILE, readLogDirReplicas, readTarReplicas } from '../log-dir/replicas.ts'
import type { DiskShell } from '../log-dir/shell.ts'
import { getMetadataLogDir, sortMetadataDirFirst } from '../nodes/environment.ts'
import { isInsideFolder } from '../system/platforms.ts'
import { buildOneFileTar } from '../system/tar.ts'
import { type DockerContainer, execInContainerRaw } from './containers.ts'
import { type DockerEngine, onEngineStatus } from './engine.ts'
import { listContainerDataPaths, openContainerReader, resolveVolumeHostPath } from './volumes.ts'

const openArchive = (
  { docker, call }: DockerEngine,
  verb: string,
  { id, name }: DockerContainer,
  path: string,
  signal: AbortSignal,
) =>
  call(`${verb} ${path} of ${name}`, signal, (abortSignal) => docker.getContainer(id).getArchive({ path, abortSignal }))

async function* streamArchive(
  engine: DockerEngine,
  container: DockerContainer,
  path: string,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const stream = await openArchive(engine, 'copy', container, path, signal)
  const gzip = createGzip({ level: 1 })
  // When an archive breaks off, pipeline destroys gzip with its error, and the loop below throws it.
  pipeline(stream, gzip, () => undefined)
  for await (const chunk of gzip) yield chunk as Uint8Array
}

export const copyContainerData = (
  engine: DockerEngine,
  container: DockerContainer,
  signal: AbortSignal,
): readonly DataDirArchive[] =>
  listContainerDataPaths(container).map((path) => ({ path, tar: streamArchive(engine, container, path, signal) }))

/** For a bind mount, an engine on another machine, and a user that may not enter the volumes. */
const readArchiveReplicas = async (
  engine: DockerEngine,
  container: DockerContainer,
  path: string,
  signal: AbortSignal,
): Promise<readonly ReplicaOnDisk[]> => {
  const checkpoint = await (await openContainerReader(engine, container, path, signal)).text(
    `${path}/${HIGH_WATERMARK_FILE}`,
  )
  const { reachesContainers: ownHost } = await engine.info(signal)
  const stream = await openArchive(engine, 'read', container, path, signal)
  return readTarReplicas(
    addAbortSignal(signal, stream as Readable),
    checkpoint,
    ownHost ? Date.now() - uptime() * 1000 : null,
  )
}

/** Throws `data-unreachable`, and what the engine refuses. */
export const readContainerReplicas = async (
  engine: DockerEngine,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<readonly ReplicaOnDisk[]> => {
  const read = async (path: string): Promise<readonly ReplicaOnDisk[]> => {
    const folder = await resolveVolumeHostPath(engine, container, path, signal).catch(onCode(null, 'data-unreachable'))
    return folder === null ? readArchiveReplicas(engine, container, path, signal) : readLogDirReplicas(folder)
  }
  return (await Promise.all(listContainerDataPaths(container).map(read))).flat()
}

/** Images with a separate folder for ZooKeeper's transaction logs give it a name that ends in `log`. */
const isLogFolder = (path: string): boolean => /log$/.test(path)

const PASSWD_PATH = '/etc/passwd'

/**
 * The user that the image runs as, by number or from the image's /etc/passwd. null for root, whose start
 * script changes the owner itself, and where the user is unknown.
 */
const findImageUser = async (
  engine: DockerEngine,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<FileOwner | null> => {
  const [user = '', group = ''] = (container.inspected.Config.User ?? '').split(':')
  if (['', '0', 'root'].includes(user)) return null
  const isNumber = (text: string | undefined): boolean => /^\d+$/.test(text ?? '')
  if (isNumber(user) && isNumber(group)) return { uid: Number(user), gid: Number(group) }
  const list = (await (await openContainerReader(engine, container, PASSWD_PATH, signal)).text(PASSWD_PATH)) ?? ''
  const entries = list.split('\n').map((line) => line.split(':'))
  const [, , uid, gid] = entries.find(([name, , id]) => name === user || id === user) ?? []
  if (isNumber(uid) && isNumber(gid)) return { uid: Number(uid), gid: isNumber(group) ? Number(group) : Number(gid) }
  return isNumber(user) ? { uid: Number(user), gid: 0 } : null
}

/** Throws `data-unreachable`. */
export const placeFilesInContainer = async (
  engine: DockerEngine,
  container: DockerContainer,
  files: readonly ZooKeeperFile[],
  signal: AbortSignal,
) => {
  const paths = listContainerDataPaths(container)
  const data = paths.find((path) => !isLogFolder(path)) ?? ''
  const log = paths.find(isLogFolder) ?? data
  const places = {
    data: await resolveVolumeHostPath(engine, container, data, signal),
    log: await resolveVolumeHostPath(engine, container, log, signal),
  }
  return installZkData(createLocalInstaller(await findImageUser(engine, container, signal)), places, files)
}

/** In a container of kdr: the standard input of the next command, because an exec has none. */
const INPUT_FILE = 'kdr-input'

const listKraftDirs = (container: DockerContainer): readonly string[] =>
  sortMetadataDirFirst(listContainerDataPaths(container), getMetadataLogDir(container.env))

/** Throws `data-unreachable`. */
export const readContainerMetadataLog = async (
  engine: DockerEngine,
  container: DockerContainer,
  previous: MetadataLogCopy | null,
  signal: AbortSignal,
): Promise<MetadataLogCopy> => {
  const [dir] = listKraftDirs(container)
  if (dir === undefined)
    throw new KdrError(`kdr does not know the data folders of ${container.name}`, { code: 'data-unreachable' })
  const folder = await resolveVolumeHostPath(engine, container, dir, signal).catch(onCode(null, 'data-unreachable'))
  if (folder !== null) return readMetadataLog(() => listLocalMetadataDir(folder), previous, signal)
  const listArchive = async () => {
    const meta = await (await openContainerReader(engine, container, dir, signal)).text(`${dir}/meta.properties`)
    const tar = await openArchive(engine, 'read', container, `${dir}/${METADATA_LOG_DIR}`, signal).catch(
      onEngineStatus(404),
    )
    return listArchivedMetadataDir(meta, tar && addAbortSignal(signal, tar as Readable))
  }
  const isMounted = container.inspected.Mounts.some(
    ({ Type, Destination }) => Type !== 'tmpfs' && isInsideFolder(dir, Destination),
  )
  return readMetadataLog(listArchive, previous, signal, isMounted ? null : `${dir} is on no volume of its container`)
}

/** Throws `data-unreachable`. */
export const installContainerMetadataLog = async (
  engine: DockerEngine,
  container: DockerContainer,
  install: MetadataLogInstall,
  signal: AbortSignal,
): Promise<string | null> => {
  const dirs = listKraftDirs(container)
  const owner = await findImageUser(engine, container, signal)
  const folders = await Promise.all(dirs.map((path) => resolveVolumeHostPath(engine, container, path, signal))).catch(
    onCode(null, 'data-unreachable'),
  )
  if (folders !== null) return installMetadataLog(createLocalInstaller(owner), folders, install)
  const write = (run: DiskShell) => installMetadataLog(createShellInstaller(run), dirs, install)
  return withDiskContainer(engine, container, 'rw', write, signal)
}

// Disk usage of a container, and the leftovers that Kafka would delete itself. kdr reads volumes on this machine
// directly; elsewhere it needs a running container.

export const resolveDataHostPaths = (
  engine: DockerEngine,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<readonly string[]> =>
  Promise.all(listContainerDataPaths(container).map((path) => resolveVolumeHostPath(engine, container, path, signal)))

export const measureContainerDisks = async (
  engine: DockerEngine,
  container: DockerContainer,
  all: boolean,
  signal: AbortSignal,
) => {
  const paths = listContainerDataPaths(container)
  try {
    const folders = await resolveDataHostPaths(engine, container, signal)
    const { partitions, leftovers, ...more } = await measureDiskUsage(folders, all, signal)
    // The survey calls log directories by their paths in the container.
    const withContainerPath = <T extends { readonly path: string }>(each: T): T => ({
      ...each,
      path: paths[folders.indexOf(each.path)] ?? each.path,
    })
    return { ...more, partitions: partitions.map(withContainerPath), leftovers: leftovers.map(withContainerPath) }
  } catch (error) {
    signal.throwIfAborted()
    if (container.status !== 'running') throw error
    return measureDiskUsageByShell((argv) => execInContainerRaw(engine, container, argv, signal), paths)
  }
}

// Damaged files. kdr reaches them on this machine if it can, else in the running container, else in one of its own.

/** After this time the container ends and is removed, even if kdr was killed. */
const DISK_CONTAINER_SECONDS = 900

/** Runs `work` in a container of the node's image and user that has its mounts. Throws what the engine refuses. */
const withDiskContainer = async <T>(
  engine: DockerEngine,
  { id, name, inspected }: DockerContainer,
  mode: 'ro' | 'rw',
  work: (run: DiskShell) => Promise<T>,
  signal: AbortSignal,
  lifetimeSeconds = DISK_CONTAINER_SECONDS,
): Promise<T> => {
  const what = `mount the volumes of ${name}`
  const own = await engine.call(what, signal, (abortSignal) =>
    engine.docker.createContainer({
      Image: inspected.Image,
      Entrypoint: ['sleep', String(lifetimeSeconds)],
      Cmd: [],
      User: inspected.Config.User,
      Labels: { 'kdr.dev/purpose': 'damaged-files' },
      Healthcheck: { Test: ['NONE'] },
      HostConfig: { VolumesFrom: [`${id}:${mode}`], NetworkMode: 'none', AutoRemove: true },
      abortSignal,
    }),
  )
  try {
    await engine.call(what, signal, (abortSignal) => own.start({ abortSignal }))
    const exec = (argv: readonly string[]) =>
      execInContainerRaw(engine, { id: own.id, name: `a container for ${name}` }, argv, signal)
    return await work(async (argv, input) => {
      if (input === undefined) return exec(argv)
      const tar = buildOneFileTar(INPUT_FILE, input)
      await engine.call(what, signal, (abortSignal) => own.putArchive(tar, { path: '/', abortSignal }))
      return exec(['sh', '-c', `exec "$@" < /${INPUT_FILE}`, 'kdr', ...argv])
    })
  } finally {
    await own.remove({ force: true }).catch(() => undefined)
  }
}

/** `mode`: how a container of kdr may mount the volumes; null: kdr creates none. Throws `data-unreachable`. */
export const withContainerShell = async <T>(
  engine: DockerEngine,
  container: DockerContainer,
  mode: 'ro' | 'rw' | null,
  work: (run: DiskShell, resolve?: ShellPathResolver) => Promise<T>,
  signal: AbortSignal,
): Promise<T> => {
  try {
    await resolveDataHostPaths(engine, container, signal)
  } catch (error) {
    if (!hasCode(error, 'data-unreachable')) throw error
    if (mode !== 'ro' && container.status === 'running')
      return work((argv) => execInContainerRaw(engine, container, argv, signal))
    if (mode === null) throw error
    return withDiskContainer(engine, container, mode, work, signal)
  }
  return work(openLocalShell(signal), (path) => resolveVolumeHostPath(engine, container, path, signal))
}

/** The disks of a stopped broker, for a copy of replicas. Throws what the engine refuses. */
export const withBrokerDisks = async <T>(
  engine: DockerEngine,
  container: DockerContainer,
  mode: 'ro' | 'rw',
  signal: AbortSignal,
  work: (disks: BrokerDisks) => Promise<T>,
): Promise<T> => {
  const folders = await resolveDataHostPaths(engine, container, signal).catch(onCode(null, 'data-unreachable'))
  if (folders !== null) return work({ run: openLocalShell(signal), paths: folders })
  const inContainer = (run: DiskShell) => work({ run, paths: listContainerDataPaths(container), runsAsBroker: true })
  return withDiskContainer(engine, container, mode, inContainer, signal, REPLICA_COPY_LIFETIME_MS / 1000)
}
