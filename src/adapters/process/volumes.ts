// Reads the properties file and the data directories of a node that runs as a local process: which node wrote them,
// whether they are blank or gone, and how full their file system is. The node id comes from the disk, and from the
// configuration only if the disk has none.

import { access, constants, readdir, readFile, realpath, stat, statfs } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { compact, unique } from '../../collections.ts'
import { errorMessage, hasCode } from '../../errors.ts'
import {
  classifyKafkaDirs,
  classifyUnusedZooKeeperDir,
  classifyZooKeeperFiles,
  computeZooKeeperDiskState,
  type DataDirListing,
  type DataDirStatus,
  findLastZxid,
  isDataFileName,
  METADATA_LOG_DIR,
  mayBeUnmounted,
  omitFormattedLog,
  parseFolderTopic,
  type ZooKeeperContent,
} from '../../model/disks.ts'
import { shellQuote } from '../../model/escaping.ts'
import { parseServerProperties } from '../../model/formats/java-properties.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import { collectNodeSettings, type NodeSettings, type NodeVolume } from '../../model/node.ts'
import type { UnusedVolume } from '../../model/rebuild.ts'
import { formatServerList } from '../nodes/properties.ts'
import { readFileSystemId } from '../system/file-system-id.ts'
import { isInsideFolder, keepsClusterData } from '../system/platforms.ts'
import { type DiskFolders, getDiskFolders, type ProcessNode, type ProcessState } from './state-file.ts'

/** Hosts of a listener that binds every address. */
export const WILDCARD_LISTENER_HOSTS = new Set(['', '0.0.0.0', '[::]'])

export const getMyidPath = (node: ProcessNode): string => join(node.dataDirs[0] ?? node.home, 'myid')

const readFileOrEmpty = (file: string): Promise<string> => readFile(file, 'utf8').catch(() => '')

interface ProcessLogDirs {
  /** In the order of log.dirs; metadata.log.dir is among them. */
  readonly paths: readonly string[]
  /** metadata.log.dir; null where it is not set. */
  readonly metadata: string | null
}

/**
 * Returns the node's data directories. They come from its properties file, which Kafka itself reads, or else from kdr's
 * state file of the cluster.
 */
export const resolveLogDirs = (
  properties: ReadonlyMap<string, string>,
  node: Pick<ProcessNode, 'dataDirs' | 'home'>,
): ProcessLogDirs => {
  const configured = (properties.get('log.dirs') ?? properties.get('log.dir') ?? '')
    .split(',')
    .flatMap((path) => path.trim() || [])
  const logDirs = configured.length > 0 ? configured.map((path) => resolve(node.home, path)) : node.dataDirs
  const metadata = properties.get('metadata.log.dir')
    ? resolve(node.home, properties.get('metadata.log.dir') ?? '')
    : null
  return { paths: unique(compact([...logDirs, metadata])), metadata }
}

/**
 * Returns whether the path is the root of a mounted file system. If such a directory is empty, the disk itself is
 * empty, and not just unmounted.
 */
export const isMountRoot = async (path: string): Promise<boolean> => {
  const real = await realpath(path)
  return (await stat(real)).dev !== (await stat(dirname(real))).dev
}

/**
 * Lists a data directory. In the result, `own` says that the directory is itself a disk, so that it cannot be an
 * unmounted mount point. `names` is null if the directory is missing or unreadable.
 */
export const readKafkaDir = async (path: string, folders: DiskFolders): Promise<DataDirListing> => {
  const isDisk = typeof folders === 'boolean' ? folders : folders.includes(path)
  try {
    const names = await readdir(path)
    // If kdr may not list the folder of the metadata log, it assumes that a log is there.
    const logFiles = names.includes(METADATA_LOG_DIR) ? await readdir(join(path, METADATA_LOG_DIR)).catch(() => []) : []
    const metaVersion = parseServerProperties(await readFileOrEmpty(join(path, 'meta.properties'))).get('version')
    return { path, names: omitFormattedLog(names, logFiles), own: isDisk || (await isMountRoot(path)), metaVersion }
  } catch (error) {
    return hasCode(error, 'ENOENT')
      ? { path, names: null, own: isDisk }
      : { path, names: null, own: false, unread: errorMessage(error) }
  }
}

/** Returns why this user cannot write to the path, or null if it can or the directory does not exist yet. */
export const findUnwritableReason = async (path: string): Promise<'read-only' | 'forbidden' | null> => {
  try {
    await access(path, constants.R_OK | constants.W_OK | constants.X_OK)
    return null
  } catch (error) {
    if (hasCode(error, 'EROFS')) return 'read-only'
    return hasCode(error, 'EACCES', 'EPERM') ? 'forbidden' : null
  }
}

const readPropertiesFile = async (file: string): Promise<ReadonlyMap<string, string>> =>
  parseServerProperties(await readFile(file, 'utf8'))

/** Returns the node's own properties, which are empty if the file cannot be read. */
export const readNodeProperties = async (node: ProcessNode): Promise<ReadonlyMap<string, string>> =>
  parseServerProperties(await readFileOrEmpty(node.file))

const isZooKeeper = (node: ProcessNode): boolean => node.roles.includes('zookeeper')

/** Returns every directory that holds the node's data. */
export const listNodeDataDirs = async (node: ProcessNode): Promise<readonly string[]> =>
  isZooKeeper(node) || !keepsClusterData(node)
    ? node.dataDirs
    : resolveLogDirs(await readNodeProperties(node), node).paths

interface ProcessDirState extends DataDirStatus, Pick<NodeVolume, 'zxid'> {
  readonly path: string
}

const MAX_SEARCHED_SUBFOLDERS = 16

/** Finds a subfolder with a node's data, in a directory that has none of its own. `paths` are the log directories. */
const findDataSubfolder = async ({ path, names }: DataDirListing, paths: readonly string[]) => {
  const isOwnData = (name: string) =>
    name === 'meta.properties' || name === METADATA_LOG_DIR || parseFolderTopic(name) !== null
  if (names === null || names.some(isOwnData)) return undefined
  const candidates = names.filter((name) => isDataFileName(name) && !paths.includes(join(path, name)))
  for (const name of candidates.slice(0, MAX_SEARCHED_SUBFOLDERS))
    if ((await readFileOrEmpty(join(path, name, 'meta.properties'))) !== '') return name
  return undefined
}

const readKafkaDirStates = async (node: ProcessNode, folders: DiskFolders): Promise<readonly ProcessDirState[]> => {
  const { paths, metadata } = resolveLogDirs(await readNodeProperties(node), node)
  const listings = await Promise.all(paths.map((path) => readKafkaDir(path, folders)))
  const dirs = await Promise.all(
    listings.map(async (dir) => ({ ...dir, dataSubfolder: await findDataSubfolder(dir, paths) })),
  )
  const states = classifyKafkaDirs({ roles: node.roles, metadataDir: metadata }, dirs, `listing of ${paths.join(', ')}`)
  return paths.flatMap((path, at) => (states[at] === undefined ? [] : [{ path, ...states[at] }]))
}

/**
 * Reads one directory of a ZooKeeper server. If it has a `version-2` folder, the result has the `names` in that folder,
 * which the caller judges. Otherwise it has the final `state`.
 */
const readLocalZooKeeperDir = async (path: string, folders: DiskFolders) => {
  const dir = await readKafkaDir(path, folders)
  if (dir.names?.includes('version-2')) return { path, state: null, names: await readdir(join(path, 'version-2')) }
  return { path, state: classifyUnusedZooKeeperDir(dir, `listing of ${path}`), names: null }
}

/**
 * Returns the state of each directory of a ZooKeeper server. Transaction logs and snapshots may be in separate
 * directories, so each is judged together with the other.
 */
const readZooKeeperDirStates = async (node: ProcessNode, folders: DiskFolders): Promise<readonly ProcessDirState[]> => {
  const all = await Promise.all(node.dataDirs.map((path) => readLocalZooKeeperDir(path, folders)))
  const contents = all.map(({ names }): ZooKeeperContent => classifyZooKeeperFiles(names))
  return all.map(({ path, state, names }, at) => {
    const zxid = findLastZxid(names ?? [])
    const by = `listing of ${join(path, 'version-2')}`
    return {
      path,
      state: state ?? computeZooKeeperDiskState(contents[at] ?? 'nothing', contents, by),
      ...(zxid === null ? {} : { zxid }),
    }
  })
}

export const readMetaProperties = (path: string): Promise<ReadonlyMap<string, string>> =>
  readPropertiesFile(join(path, 'meta.properties'))

const readVolumeClusterId = async (
  node: ProcessNode,
  { path, state }: ProcessDirState,
): Promise<Known<string | null>> => {
  const by = join(path, 'meta.properties')
  if (isZooKeeper(node)) return known(null, 'a ZooKeeper disk has no cluster id')
  try {
    // A disk that was only formatted holds no data, but its meta.properties names the cluster.
    const id = (await readMetaProperties(path)).get('cluster.id')
    return id === undefined ? unknown('it holds no cluster.id', by) : known(id, by)
  } catch (error) {
    if (!state.known) return unknown(state.why, by)
    return state.value !== 'intact' && hasCode(error, 'ENOENT')
      ? known(null, state.by)
      : unknown(errorMessage(error), by)
  }
}

/**
 * Returns the size and free space of a directory's file system. If it is read-only or has no inode left, the usable
 * space is 0.
 */
const readSpace = async (
  path: string,
): Promise<Pick<NodeVolume, 'usableBytes' | 'totalBytes' | 'readOnly' | 'fileSystem'>> => {
  const by = `statfs of ${path}`
  try {
    const { bavail, blocks, bsize, files, ffree } = await statfs(path)
    const total = { totalBytes: known(blocks * bsize, by) }
    if ((await findUnwritableReason(path)) === 'read-only')
      return { usableBytes: known(0, `${by}: it is mounted read-only`), ...total, readOnly: true }
    return {
      // A file system without a limit on inodes, such as btrfs, reports 0 `files`.
      usableBytes: files > 0 && ffree === 0 ? known(0, `${by}: it has no inode left`) : known(bavail * bsize, by),
      ...total,
      ...(await readFileSystemId(path)),
    }
  } catch (error) {
    const missing = unknown<number>(errorMessage(error), by)
    return { usableBytes: missing, totalBytes: missing }
  }
}

/**
 * Returns the state, space and cluster id of each data directory of a node. `folders` says which directories are disks
 * of their own, so that an empty or missing one counts as lost.
 */
export const readProcessVolumes = async (
  node: ProcessNode,
  folders: DiskFolders = false,
): Promise<readonly NodeVolume[]> => {
  if (!keepsClusterData(node)) return []
  const dirStates = isZooKeeper(node)
    ? await readZooKeeperDirStates(node, folders)
    : await readKafkaDirStates(node, folders)
  return Promise.all(
    dirStates.map(async (dirState, at) => {
      const [space, clusterId] = await Promise.all([readSpace(dirState.path), readVolumeClusterId(node, dirState)])
      return { name: at === 0 ? 'data' : `data${at + 1}`, ...dirState, ...space, clusterId, backing: null }
    }),
  )
}

const parseNodeId = (text: string | undefined, by: string): Known<number> =>
  text !== undefined && /^\d+$/.test(text.trim()) ? known(Number(text), by) : unknown('it holds no id', by)

/**
 * Returns the node id from the properties file. A ZooKeeper-mode broker without one (missing or -1) generates its id,
 * which is then only on its disk, so the result is unknown.
 */
const readConfiguredId = async (node: ProcessNode): Promise<Known<number>> => {
  const by = `${node.file}, as no meta.properties was found`
  const properties = await readPropertiesFile(node.file)
  const id = parseNodeId(properties.get('node.id') ?? properties.get('broker.id'), by)
  return id.known ? id : unknown('its id was generated, and only its disk has it', by)
}

/** Returns those settings from the node's properties file that kdr's diagnosis and safety checks use. */
export const readProcessSettings = async (node: ProcessNode): Promise<Known<NodeSettings>> => {
  try {
    const properties = await readPropertiesFile(node.file)
    const settings = collectNodeSettings(node.roles, (key) =>
      key === 'servers' ? formatServerList(properties) : properties.get(key),
    )
    return known(settings, node.file)
  } catch (error) {
    return unknown(errorMessage(error), node.file)
  }
}

/**
 * Returns the node's id from `meta.properties`, or from a ZooKeeper server's `myid`. The properties file is used only
 * if no directory has an id.
 */
export const readProcessNodeId = async (node: ProcessNode, volumes: readonly NodeVolume[]): Promise<Known<number>> => {
  if (!keepsClusterData(node))
    return unknown(`a ${node.roles.includes('schema-registry') ? 'Schema Registry' : 'service'} has no id`, node.file)
  try {
    if (isZooKeeper(node)) return parseNodeId(await readFile(getMyidPath(node), 'utf8'), getMyidPath(node))
    const ids = await Promise.all(volumes.map(({ path }) => readDiskNodeId(path)))
    const [first, ...others] = ids.filter((id) => id !== null)
    if (first === undefined) return await readConfiguredId(node)

    // The id is unknown if two directories have different ones.
    const conflicting = others.find((id) => id.known && first.known && id.value !== first.value)
    if (!conflicting?.known || !first.known) return first
    return unknown(
      `its directories belong to broker ${first.value} and broker ${conflicting.value}`,
      `${first.by}, ${conflicting.by}`,
    )
  } catch (error) {
    return unknown(errorMessage(error), node.home)
  }
}

/** Returns the node id in a directory's meta.properties, or null if that file cannot be read. */
const readDiskNodeId = async (path: string): Promise<Known<number> | null> => {
  const meta = await readMetaProperties(path).catch(() => null)
  return meta === null ? null : parseNodeId(meta.get('node.id') ?? meta.get('broker.id'), join(path, 'meta.properties'))
}

// Finds data directories whose disk may only be unmounted: an empty mount point looks like a lost disk,
// but the data still exists.

/**
 * Returns the mount points in the text of fstab or /proc/self/mounts. They are the second field of each line, in which
 * a space is written as \040 (fstab(5)).
 */
export const parseMountPoints = (text: string): readonly string[] =>
  text.split('\n').flatMap((line) => {
    const [device = '#', point] = line.trim().split(/\s+/)
    return device.startsWith('#') || !point?.startsWith('/')
      ? []
      : [point.replace(/\\(\d{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8)))]
  })

/**
 * Returns the command that mounts the disk of `path`: the nearest mount point at or above it that fstab lists and that
 * is not mounted. If there is none, the command has a blank for the operator to fill in the device.
 */
export const formatMountCommand = (path: string, fstab: string, mounts: string): string => {
  const mounted = parseMountPoints(mounts)
  const [unmounted] = parseMountPoints(fstab)
    .filter((point) => isInsideFolder(path, point) && !mounted.includes(point))
    .sort((a, b) => b.length - a.length)
  return unmounted === undefined ? `mount /dev/______ ${shellQuote(path)}` : `mount ${shellQuote(unmounted)}`
}

/**
 * Returns the data directories whose disk may only be unmounted, each with the command that mounts it. A lab has none,
 * because its directories are its disks.
 */
export const findUnmountedDataDirs = async (state: ProcessState): Promise<readonly UnusedVolume[]> => {
  const folders = getDiskFolders(state)
  const [fstab, mounts] = await Promise.all([readFileOrEmpty('/etc/fstab'), readFileOrEmpty('/proc/self/mounts')])
  const found = state.nodes.filter(keepsClusterData).map(async (node) => {
    const maybeUnmounted = (await readProcessVolumes(node, folders)).filter((volume) => mayBeUnmounted(volume.state))
    return maybeUnmounted.map((volume): UnusedVolume => {
      const what = `data directory of ${node.name}, empty or missing, and not a mounted file system`
      return { name: volume.path, what, state: volume.state, giveBack: formatMountCommand(volume.path, fstab, mounts) }
    })
  })
  return (await Promise.all(found)).flat()
}
