// Measures what fills a log directory on this machine: partitions, leftovers and foreign files.
//
// Leftovers are files that Kafka has marked for deletion, and would delete at its next start. They are the only files
// that kdr deletes. Foreign files do not belong to Kafka. kdr looks for them in the directory and beside it, up to the
// root of its file system, and measures them with du, because a folder may have millions of files.
import { lstat, readdir, realpath, rm, stat, statfs } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { inChunks, sumBy, sumBytes, unique } from '../../collections.ts'
import { errorMessage, KdrError, onCode } from '../../errors.ts'
import type { BrokerDiskUsage, DiskCleanupResult, PartitionSize, PathSize } from '../../ports/platform.ts'
import { KIB, MIB } from '../../units.ts'
import { systemClock } from '../system/clock.ts'
import { runProgram } from '../system/programs.ts'
import { parsePartitionDirName } from './replicas.ts'

/**
 * Matches Kafka's own entries other than partitions: replicas that it is deleting or moving, and its small files.
 * `-stray` replicas do not match, because Kafka no longer uses them.
 */
const KAFKA_ENTRY_PATTERN =
  /-(?:delete|future)$|^(?:remote-log-index-cache|__cluster_metadata-0|meta\.properties.*|.*checkpoint.*|\.lock|\.kafka_cleanshutdown)$/

export const isKafkaLogDirEntry = (name: string): boolean =>
  parsePartitionDirName(name) !== null || KAFKA_ENTRY_PATTERN.test(name)

/** A folder may have more entries than a command line takes. */
const PATHS_PER_DU = 500
const DU_TIMEOUT_MS = 30_000

/** Fractions of a disk's size. */
const DEFAULT_RATIOS = {
  /** kdr does not run du on a disk whose used share is below this, because such a disk is not full. */
  minUsed: 0.7,
  /** A smaller entry does not explain why a disk is full. */
  minReported: 0.01,
}
const MAX_FOREIGN_FILES = 5

export const pickLargestFiles = (files: Iterable<PathSize>): readonly PathSize[] =>
  [...files].sort((a, b) => b.bytes - a.bytes).slice(0, MAX_FOREIGN_FILES)

/** Measures the paths with du. If `signal` ends du early, the sizes that it has printed so far are returned. */
const runDu = async (paths: readonly string[], signal: AbortSignal): Promise<readonly PathSize[]> => {
  const { stdout } = await runProgram('du', ['-skx', ...paths], { signal, maxOutputBytes: 16 * MIB })
  return [...stdout.toString('utf8').matchAll(/^(\d+)[ \t]+(.+)$/gm)].map(([, size, path = '']) => ({
    path,
    bytes: Number(size) * KIB,
  }))
}

const listChildPaths = async (folder: string): Promise<readonly string[]> =>
  (await readdir(folder).catch(() => [])).map((name) => join(folder, name))

/** Returns the folders above this one on the same file system. */
const listAncestors = async (folder: string): Promise<readonly string[]> => {
  const { dev } = await stat(folder)
  const ancestors: string[] = []
  // The loop also ends at the root, which is its own parent.
  for (
    let dir = dirname(folder);
    dir !== (ancestors.at(-1) ?? folder) && (await stat(dir)).dev === dev;
    dir = dirname(dir)
  )
    ancestors.push(dir)
  return ancestors
}

const listForeignPaths = async (folders: readonly string[]): Promise<readonly string[]> => {
  const listInside = async (folder: string) =>
    (await readdir(folder)).filter((name) => !isKafkaLogDirEntry(name)).map((name) => join(folder, name))
  const inside = (await Promise.all(folders.map(listInside))).flat()
  const parents = unique((await Promise.all(folders.map(listAncestors))).flat())
  const siblings = (await Promise.all(parents.map(listChildPaths))).flat()
  const holdsLogDir = (path: string) => folders.some((folder) => folder === path || folder.startsWith(`${path}/`))
  return unique([...inside, ...siblings.filter((path) => !holdsLogDir(path))])
}

/**
 * Returns the largest files and folders on the full disks that are not Kafka's. If Kafka's own `kafkaBytes` explain the
 * usage, it returns none, without running du.
 */
export const findLargeForeignFiles = async (
  logDirs: readonly string[],
  kafkaBytes: number,
  signal: AbortSignal,
  ratios = DEFAULT_RATIOS,
): Promise<readonly PathSize[]> => {
  const folders = await Promise.all(logDirs.map((path) => realpath(path)))
  const disks = new Map(
    await Promise.all(folders.map(async (path) => [(await stat(path)).dev, await statfs(path)] as const)),
  )
  const full = [...disks.values()].filter(({ blocks, bavail }) => blocks - bavail >= blocks * ratios.minUsed)
  const used = sumBy(full, ({ blocks, bfree, bsize }) => (blocks - bfree) * bsize)
  const minBytes = Math.min(...full.map(({ blocks, bsize }) => blocks * bsize)) * ratios.minReported
  if (full.length === 0 || used - kafkaBytes < minBytes) return []

  const timeout = AbortSignal.any([signal, systemClock.deadline(DU_TIMEOUT_MS)])
  const sizes: PathSize[] = []
  for (const paths of inChunks(await listForeignPaths(folders), PATHS_PER_DU))
    sizes.push(...(await runDu(paths, timeout)))
  signal.throwIfAborted()
  return pickLargestFiles(sizes.filter(({ bytes }) => bytes >= minBytes))
}

const EXT_FS_MAGIC = 0xef53

/** Returns the free space that only root may use on each disk. By default, ext4 reserves 5 % for root. */
const readRootReservedSpace = async (logDirs: readonly string[]): Promise<readonly PathSize[]> => {
  const reserved = await Promise.all(
    logDirs.map(async (path) => {
      const { type, bfree, bavail, bsize } = await statfs(path)
      return { path, bytes: type === EXT_FS_MAGIC ? (bfree - bavail) * bsize : 0 }
    }),
  )
  return reserved.filter(({ bytes }) => bytes > 0)
}

/** Matches the folder of a deleted partition, such as `orders-3.0f5c…-delete` (LocalLog.DeleteDirPattern). */
const DELETED_FOLDER_PATTERN = /^\S+-\S+\.\S+-delete$/

/**
 * Returns whether Kafka's LogLoader would delete this file. Snapshots of the metadata log are excluded, because
 * KafkaMetadataLog deletes those.
 */
const isDeletedFile = (name: string): boolean => name.endsWith('.deleted') && !name.endsWith('.checkpoint.deleted')

interface LogDirUsage {
  readonly partitions: readonly PartitionSize[]
  readonly leftovers: readonly PathSize[]
}

/**
 * Returns the size on disk of each regular file directly in a folder. It counts blocks, because an index file is
 * sparse.
 */
const listFileSizes = async (folder: string): Promise<readonly PathSize[]> => {
  const entries = await readdir(folder, { withFileTypes: true })
  const files = entries.filter((entry) => entry.isFile()).map(({ name }) => join(folder, name))
  // A running broker may delete files meanwhile.
  const sizes = await Promise.all(files.map((path) => lstat(path).catch(onCode(null, 'ENOENT'))))
  return files.flatMap((path, at) => (sizes[at]?.isFile() === true ? [{ path, bytes: sizes[at].blocks * 512 }] : []))
}

const measureSubfolder = async (folder: string, name: string): Promise<LogDirUsage> => {
  const path = join(folder, name)
  const partition = parsePartitionDirName(name)
  if (partition === null && !DELETED_FOLDER_PATTERN.test(name)) return { partitions: [], leftovers: [] }
  const files = await listFileSizes(path)
  if (partition === null) return { partitions: [], leftovers: [{ path, bytes: sumBytes(files) }] }
  const leftovers = files.filter((file) => isDeletedFile(file.path))
  return { partitions: [{ path: folder, ...partition, bytes: sumBytes(files) - sumBytes(leftovers) }], leftovers }
}

const measureLogDir = async (folder: string, signal: AbortSignal): Promise<LogDirUsage> => {
  const partitions: PartitionSize[] = []
  const leftovers: PathSize[] = []
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    signal.throwIfAborted()
    if (!entry.isDirectory()) continue
    const usage = await measureSubfolder(folder, entry.name).catch(onCode(null, 'ENOENT'))
    partitions.push(...(usage?.partitions ?? []))
    leftovers.push(...(usage?.leftovers ?? []))
  }
  return { partitions, leftovers }
}

const measureLogDirs = async (folders: readonly string[], signal: AbortSignal): Promise<readonly LogDirUsage[]> => {
  try {
    return await Promise.all(folders.map((folder) => measureLogDir(folder, signal)))
  } catch (error) {
    signal.throwIfAborted()
    throw new KdrError(`cannot read what fills ${folders.join(', ')}: ${errorMessage(error)}`, {
      code: 'data-unreachable',
      cause: error,
    })
  }
}

/**
 * Measures foreign files and the space reserved for root. These only explain a full disk to the operator, so errors are
 * ignored.
 */
const measureNonKafkaUsage = async (folders: readonly string[], kafkaBytes: number, signal: AbortSignal) => {
  try {
    return {
      others: await findLargeForeignFiles(folders, kafkaBytes, signal),
      reserved: await readRootReservedSpace(folders),
    }
  } catch {
    signal.throwIfAborted()
    return { others: [], reserved: [] }
  }
}

/**
 * Measures what fills the log directories of one broker. With `includeForeign`, it also looks for files that are not
 * Kafka's. Throws `data-unreachable`.
 */
export const measureDiskUsage = async (
  folders: readonly string[],
  includeForeign: boolean,
  signal: AbortSignal,
): Promise<BrokerDiskUsage> => {
  const usages = await measureLogDirs(folders, signal)
  const kafkaBytes = sumBy(usages, ({ partitions, leftovers }) => sumBytes(partitions) + sumBytes(leftovers))
  return {
    partitions: usages.flatMap(({ partitions }) => partitions),
    ...(includeForeign ? await measureNonKafkaUsage(folders, kafkaBytes, signal) : { others: [], reserved: [] }),
    leftovers: usages.flatMap(({ leftovers }, at) =>
      leftovers.length === 0 ? [] : [{ path: folders[at] ?? '', count: leftovers.length, bytes: sumBytes(leftovers) }],
    ),
  }
}

/**
 * Deletes the leftovers of a stopped broker, and returns the bytes freed. This is safe even if the broker starts
 * meanwhile, because it would delete the same files. Throws `data-unreachable`.
 */
export const deleteLogDirLeftovers = async (
  folders: readonly string[],
  signal: AbortSignal,
): Promise<DiskCleanupResult> => {
  const leftovers = (await measureLogDirs(folders, signal)).flatMap((usage) => usage.leftovers)
  for (const { path } of leftovers) {
    signal.throwIfAborted()
    await rm(path, { recursive: true, force: true })
  }
  // `enough` is null because this function does not measure the free space. The next survey of the cluster does.
  return { bytes: sumBytes(leftovers), enough: null }
}
