// Operations on a container's data directories: copy them, install a copy of the metadata, free disk space. kdr uses
// files where the volumes are on this machine, else the engine's archives or a container of its own.
import { pipeline } from 'node:stream'
import { createGzip } from 'node:zlib'
import { hasCode, onCode } from '../../errors.ts'
import type { MetadataLogInstall } from '../../model/formats/metadata-log.ts'
import type { ZooKeeperFile } from '../../model/formats/zookeeper-data.ts'
import type { DataDirArchive } from '../../ports/platform.ts'
import { type BrokerDisks, REPLICA_COPY_LIFETIME_MS } from '../log-dir/copy-replicas.ts'
import { openLocalShell, type ShellPathResolver } from '../log-dir/data-files.ts'
import { measureDiskUsage } from '../log-dir/disk-usage.ts'
import { measureDiskUsageByShell } from '../log-dir/disk-usage-by-shell.ts'
import { createLocalInstaller, createShellInstaller, type FileOwner, installZkData } from '../log-dir/install-files.ts'
import { installMetadataLog } from '../log-dir/metadata-log.ts'
import type { DiskShell } from '../log-dir/shell.ts'
import type { NodeEnvironment } from '../nodes/environment.ts'
import { type DockerContainer, execInContainerRaw } from './containers.ts'
import { withDiskContainer } from './disk-container.ts'
import type { DockerEngine } from './engine.ts'
import { listKraftDirs, openContainerArchive } from './read-logs.ts'
import { listContainerDataPaths, openContainerReader, resolveVolumeHostPath } from './volumes.ts'

async function* streamContainerArchive(
  engine: DockerEngine,
  container: DockerContainer,
  path: string,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const stream = await openContainerArchive(engine, 'copy', container, path, signal)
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
  listContainerDataPaths(container).map((path) => ({
    path,
    tar: streamContainerArchive(engine, container, path, signal),
  }))

/** Returns a ZooKeeper container's folders for snapshots (`data`) and transaction logs (`log`), often the same. */
export const findContainerZooKeeperDirs = (paths: readonly string[], env: NodeEnvironment) => {
  const configuredLog = env.get('ZOO_DATA_LOG_DIR')
  // Without that setting, the known images give a separate folder for the logs a name that ends in `log`.
  const separateLog = paths.find((path) => path === configuredLog) ?? paths.find((path) => path.endsWith('log'))
  // If kdr knows only the folder of the logs, `data` is empty, and the installation is refused.
  const data = env.get('ZOO_DATA_DIR') || (paths.find((path) => path !== separateLog) ?? '')
  return { data, log: separateLog ?? data }
}

/** The file in which kdr looks up the id of the image's user. */
const PASSWD_PATH = '/etc/passwd'

/**
 * Returns the ids of the user that the image runs as. Returns null if they are unknown, or if the user is root, because
 * the start script of such an image sets the owner of the files itself.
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
  const passwd = (await (await openContainerReader(engine, container, PASSWD_PATH, signal)).text(PASSWD_PATH)) ?? ''
  const entries = passwd.split('\n').map((line) => line.split(':'))
  const [, , uid, gid] = entries.find(([name, , id]) => name === user || id === user) ?? []
  if (isNumber(uid) && isNumber(gid)) return { uid: Number(uid), gid: isNumber(group) ? Number(group) : Number(gid) }
  return isNumber(user) ? { uid: Number(user), gid: 0 } : null
}

/**
 * Installs a copy of ZooKeeper's data in the container's volumes, and returns where the old files are kept. Throws
 * `data-unreachable` if the volumes are not on this machine.
 */
export const placeFilesInContainer = async (
  engine: DockerEngine,
  container: DockerContainer,
  files: readonly ZooKeeperFile[],
  signal: AbortSignal,
) => {
  const { data, log } = findContainerZooKeeperDirs(listContainerDataPaths(container), container.env)
  const hostDirs = {
    data: await resolveVolumeHostPath(engine, container, data, signal),
    log: await resolveVolumeHostPath(engine, container, log, signal),
  }
  return installZkData(createLocalInstaller(await findImageUser(engine, container, signal)), hostDirs, files)
}

/**
 * Installs a copy of the KRaft metadata log in the container's volumes, and returns where the old files are kept.
 * Throws `data-unreachable`.
 */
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

// The functions below measure what fills a container's disks. kdr reads volumes on this machine directly. For other
// volumes it needs the container to be running.

export const resolveDataHostPaths = (
  engine: DockerEngine,
  container: DockerContainer,
  signal: AbortSignal,
): Promise<readonly string[]> =>
  Promise.all(listContainerDataPaths(container).map((path) => resolveVolumeHostPath(engine, container, path, signal)))

/** Measures what fills a container's disks. With `includeForeign`, it also looks for files that are not Kafka's. */
export const measureContainerDisks = async (
  engine: DockerEngine,
  container: DockerContainer,
  includeForeign: boolean,
  signal: AbortSignal,
) => {
  const paths = listContainerDataPaths(container)
  try {
    const folders = await resolveDataHostPaths(engine, container, signal)
    const { partitions, leftovers, ...more } = await measureDiskUsage(folders, includeForeign, signal)
    // The rest of kdr knows log directories by their paths in the container, not on the host.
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

// The functions below give kdr a shell on a container's files. It runs on this machine if the volumes are here, or else
// in the running container, or else in a temporary container that mounts the volumes.

/**
 * Runs `work` with a shell that reaches the container's data. `mode` says how a temporary container may mount the
 * volumes. If it is null and such a container would be needed, this throws `data-unreachable`. With `ro`, the temporary
 * container is used even if the node's own container runs.
 */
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

/** Runs `work` with access to the disks of a stopped broker, to copy replicas. Throws if Docker refuses. */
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
