// Reads a node's properties file and data directories: which node wrote them, whether they are blank or gone, and how
// full their file system is. The node id comes from the disk; only if the disk has none, from the configuration.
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
  METADATA_LOG_DIR,
  mayBeUnmounted,
  omitFormattedLog,
  type ZooKeeperContent,
} from '../../model/disks.ts'
import { shellQuote } from '../../model/escaping.ts'
import { parseServerProperties } from '../../model/formats/java-properties.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import { collectNodeSettings, type NodeSettings, type NodeVolume } from '../../model/node.ts'
import type { UnusedVolume } from '../../model/rebuild.ts'
import { isInsideFolder, keepsClusterData } from '../system/platforms.ts'
import { type DiskFolders, getDiskFolders, type ProcessNode, type ProcessState } from './state-file.ts'

/** Hosts of a listener that binds every address. */
export const WILDCARD_LISTENER_HOSTS = new Set(['', '0.0.0.0', '[::]'])

export const getMyidPath = (node: ProcessNode): string => join(node.dataDirs[0] ?? node.home, 'myid')

const readOrEmpty = (file: string): Promise<string> => readFile(file, 'utf8').catch(() => '')

interface ProcessLogDirs {
  /** In the order of log.dirs; metadata.log.dir is among them. */
  readonly paths: readonly string[]
  /** metadata.log.dir; null where it is not set. */
  readonly metadata: string | null
}

/** Where a node keeps its data: by its own properties file, which Kafka itself reads, else by the state file. */
export const resolveLogDirs = (
  properties: ReadonlyMap<string, string>,
  node: Pick<ProcessNode, 'dataDirs' | 'home'>,
): ProcessLogDirs => {
  const named = (properties.get('log.dirs') ?? properties.get('log.dir') ?? '')
    .split(',')
    .flatMap((path) => path.trim() || [])
  const own = named.length > 0 ? named.map((path) => resolve(node.home, path)) : node.dataDirs
  const metadata = properties.get('metadata.log.dir')
    ? resolve(node.home, properties.get('metadata.log.dir') ?? '')
    : null
  return { paths: unique(compact([...own, metadata])), metadata }
}

/**
 * Whether the path is the root of its own file system. Such a directory is an empty disk when empty, not an unmounted
 * one.
 */
export const isMountRoot = async (path: string): Promise<boolean> => {
  const real = await realpath(path)
  return (await stat(real)).dev !== (await stat(dirname(real))).dev
}

export const readKafkaDir = async (path: string, folders: DiskFolders): Promise<DataDirListing> => {
  const isDisk = typeof folders === 'boolean' ? folders : folders.includes(path)
  try {
    const names = await readdir(path)
    // A log that kdr may not list still counts as one.
    const logFiles = names.includes(METADATA_LOG_DIR) ? await readdir(join(path, METADATA_LOG_DIR)).catch(() => []) : []
    return { path, names: omitFormattedLog(names, logFiles), own: isDisk || (await isMountRoot(path)) }
  } catch (error) {
    return hasCode(error, 'ENOENT')
      ? { path, names: null, own: isDisk }
      : { path, names: null, own: false, unread: errorMessage(error) }
  }
}

/** Why this user cannot write there; null where it can, or where the directory does not exist yet. */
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

/** The node's own properties; empty where the file cannot be read. */
export const readNodeProperties = async (node: ProcessNode): Promise<ReadonlyMap<string, string>> =>
  parseServerProperties(await readOrEmpty(node.file))

const isZooKeeper = (node: ProcessNode): boolean => node.roles.includes('zookeeper')

/** Every directory that holds the node's data. */
export const listNodeDataDirs = async (node: ProcessNode): Promise<readonly string[]> =>
  isZooKeeper(node) || !keepsClusterData(node)
    ? node.dataDirs
    : resolveLogDirs(await readNodeProperties(node), node).paths

interface ProcessDirState extends DataDirStatus, Pick<NodeVolume, 'zxid'> {
  readonly path: string
}

const readKafkaDirStates = async (node: ProcessNode, folders: DiskFolders): Promise<readonly ProcessDirState[]> => {
  const { paths, metadata } = resolveLogDirs(await readNodeProperties(node), node)
  const dirs = await Promise.all(paths.map((path) => readKafkaDir(path, folders)))
  const states = classifyKafkaDirs({ roles: node.roles, metadataDir: metadata }, dirs, `listing of ${paths.join(', ')}`)
  return paths.flatMap((path, at) => (states[at] === undefined ? [] : [{ path, ...states[at] }]))
}

/** `state` is null where there are transactions or snapshots: then `names` decide. */
const readZooKeeperFolder = async (path: string, folders: DiskFolders) => {
  const dir = await readKafkaDir(path, folders)
  if (dir.names?.includes('version-2')) return { path, state: null, names: await readdir(join(path, 'version-2')) }
  return { path, state: classifyUnusedZooKeeperDir(dir, `listing of ${path}`), names: null }
}

/** Logs and snapshots may be in separate folders, so each is judged together with the other. */
const readZooKeeperDirStates = async (node: ProcessNode, folders: DiskFolders): Promise<readonly ProcessDirState[]> => {
  const all = await Promise.all(node.dataDirs.map((path) => readZooKeeperFolder(path, folders)))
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

const readClusterId = async (node: ProcessNode, { path, state }: ProcessDirState): Promise<Known<string | null>> => {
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

/** Space that cannot be written counts as 0 usable bytes, however many are free. */
const readSpace = async (path: string): Promise<Pick<NodeVolume, 'usableBytes' | 'totalBytes' | 'readOnly'>> => {
  const by = `statfs of ${path}`
  try {
    const { bavail, blocks, bsize, files, ffree } = await statfs(path)
    const total = { totalBytes: known(blocks * bsize, by) }
    if ((await findUnwritableReason(path)) === 'read-only')
      return { usableBytes: known(0, `${by}: it is mounted read-only`), ...total, readOnly: true }
    return {
      usableBytes: files > 0 && ffree === 0 ? known(0, `${by}: it has no inode left`) : known(bavail * bsize, by),
      ...total,
    }
  } catch (error) {
    const missing = unknown<number>(errorMessage(error), by)
    return { usableBytes: missing, totalBytes: missing }
  }
}

/** `folders` says which folders count as disks, so that an empty or missing one is a lost disk. */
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
      const [space, clusterId] = await Promise.all([readSpace(dirState.path), readClusterId(node, dirState)])
      return { name: at === 0 ? 'data' : `data${at + 1}`, ...dirState, ...space, clusterId, backing: null }
    }),
  )
}

const parseNodeId = (text: string | undefined, by: string): Known<number> =>
  text !== undefined && /^\d+$/.test(text.trim()) ? known(Number(text), by) : unknown('it holds no id', by)

/**
 * Without an id (missing or -1), ZooKeeper gives a broker one above reserved.broker.max.id. Only its disk has that id.
 */
const readConfiguredId = async (node: ProcessNode): Promise<Known<number>> => {
  const by = `${node.file}, as no meta.properties was found`
  const properties = await readPropertiesFile(node.file)
  const id = parseNodeId(properties.get('node.id') ?? properties.get('broker.id'), by)
  return id.known ? id : unknown('its id was generated, and only its disk has it', by)
}

/** The settings of its own properties file that judgement needs. */
export const readProcessSettings = async (node: ProcessNode): Promise<Known<NodeSettings>> => {
  try {
    const properties = await readPropertiesFile(node.file)
    const settings = collectNodeSettings(node.roles, (key) => properties.get(key))
    return known(settings, node.file)
  } catch (error) {
    return unknown(errorMessage(error), node.file)
  }
}

/**
 * The id of `meta.properties`, or a ZooKeeper server's myid; from the properties file only where no directory has one.
 */
export const readProcessNodeId = async (node: ProcessNode, volumes: readonly NodeVolume[]): Promise<Known<number>> => {
  if (!keepsClusterData(node))
    return unknown(`a ${node.roles.includes('schema-registry') ? 'Schema Registry' : 'service'} has no id`, node.file)
  try {
    if (isZooKeeper(node)) return parseNodeId(await readFile(getMyidPath(node), 'utf8'), getMyidPath(node))
    const ids = await Promise.all(volumes.map(({ path }) => readDiskNodeId(path)))
    const [first, ...others] = ids.filter((id) => id !== null)
    if (first === undefined) return await readConfiguredId(node)
    const other = others.find((id) => id.known && first.known && id.value !== first.value)
    if (!other?.known || !first.known) return first
    return unknown(
      `its directories belong to broker ${first.value} and broker ${other.value}`,
      `${first.by}, ${other.by}`,
    )
  } catch (error) {
    return unknown(errorMessage(error), node.home)
  }
}

/** null: no readable meta.properties. */
const readDiskNodeId = async (path: string): Promise<Known<number> | null> => {
  const meta = await readMetaProperties(path).catch(() => null)
  return meta === null ? null : parseNodeId(meta.get('node.id') ?? meta.get('broker.id'), join(path, 'meta.properties'))
}

// Finds data directories whose disk may only be unmounted: an empty mount point looks like a lost disk,
// but the data still exists.

/** The second field of each line of fstab and /proc/self/mounts; there, a blank is written as \040 (fstab(5)). */
export const parseMountPoints = (text: string): readonly string[] =>
  text.split('\n').flatMap((line) => {
    const [device = '#', point] = line.trim().split(/\s+/)
    return device.startsWith('#') || !point?.startsWith('/')
      ? []
      : [point.replace(/\\(\d{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8)))]
  })

/**
 * Mounts the nearest unmounted file system above the path that fstab lists; without one, a person must fill in the
 * disk.
 */
export const formatMountCommand = (path: string, fstab: string, mounts: string): string => {
  const mounted = parseMountPoints(mounts)
  const [missing] = parseMountPoints(fstab)
    .filter((point) => isInsideFolder(path, point) && !mounted.includes(point))
    .sort((a, b) => b.length - a.length)
  return missing === undefined ? `mount /dev/______ ${shellQuote(path)}` : `mount ${shellQuote(missing)}`
}

/** In a lab, folders are the disks, so none can be unmounted. */
export const findUnmountedDataDirs = async (state: ProcessState): Promise<readonly UnusedVolume[]> => {
  const folders = getDiskFolders(state)
  const [fstab, mounts] = await Promise.all([readOrEmpty('/etc/fstab'), readOrEmpty('/proc/self/mounts')])
  const found = state.nodes.filter(keepsClusterData).map(async (node) => {
    const loose = (await readProcessVolumes(node, folders)).filter((volume) => mayBeUnmounted(volume.state))
    return loose.map((volume): UnusedVolume => {
      const what = `data directory of ${node.name}, empty or missing, and not a mounted file system`
      return { name: volume.path, what, state: volume.state, giveBack: formatMountCommand(volume.path, fstab, mounts) }
    })
  })
  return (await Promise.all(found)).flat()
}
