// Examines a Docker volume that no node has mounted: whose data it has, in which folder, and how far its logs go.
import { createReadStream } from 'node:fs'
import { readdir, readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { compact, joinTruncatedBy, sumBy, unique } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import {
  classifyZooKeeperFiles,
  findLastZxid,
  METADATA_LOG_DIR,
  omitFormattedLog,
  type ReplicaOnDisk,
} from '../../model/disks.ts'
import { mapConcurrently, raceAbort } from '../../ports/async.ts'
import { formatInstant, MIB, seconds } from '../../units.ts'
import { HIGH_WATERMARK_FILE, readLogDirReplicas } from '../log-dir/replicas.ts'
import type { DirectoryReader } from '../nodes/data-folders.ts'
import { systemClock } from '../system/clock.ts'
import { isTopicPartitionFolder } from '../system/platforms.ts'

export interface VolumeData {
  readonly kind: 'kafka' | 'zookeeper'
  /** The data folder, relative to the volume's root. It is empty for the root itself. */
  readonly folder: string
  /** The id of the node that wrote the data, or null if that is not known. */
  readonly id: number | null
  readonly clusterId: string | null
  /** True for a ZooKeeper folder that has transaction logs but no snapshots, as a separate dataLogDir does. */
  readonly hasOnlyLogs: boolean
  /** True if the folder has records or transactions. */
  readonly isUsed: boolean
}

const listFolderEntries = async (reader: DirectoryReader, folder: string): Promise<readonly string[]> =>
  (await reader.names(`/${folder}`, () => false).catch(onCode(null, 'ENOTDIR', 'ELOOP'))) ?? []

const parseMatchedId = (digits: string | undefined): number | null => (digits === undefined ? null : Number(digits))

const readFolderData = async (reader: DirectoryReader, folder: string): Promise<VolumeData | null> => {
  const names = await listFolderEntries(reader, folder)
  const readText = async (name: string) => (await reader.text(join('/', folder, name))) ?? ''
  if (['meta.properties', HIGH_WATERMARK_FILE, METADATA_LOG_DIR].some((name) => names.includes(name))) {
    const meta = await readText('meta.properties')
    const logFiles = names.includes(METADATA_LOG_DIR)
      ? await listFolderEntries(reader, join(folder, METADATA_LOG_DIR))
      : []
    return {
      kind: 'kafka',
      folder,
      id: parseMatchedId(/^(?:node|broker)\.id=(\d+)\s*$/m.exec(meta)?.[1]),
      clusterId: /^cluster\.id=(\S+)/m.exec(meta)?.[1] ?? null,
      hasOnlyLogs: false,
      isUsed: omitFormattedLog(names, logFiles).some(
        (name) => isTopicPartitionFolder(name) || name === METADATA_LOG_DIR,
      ),
    }
  }

  const files = names.includes('version-2') ? await listFolderEntries(reader, join(folder, 'version-2')) : []
  if (classifyZooKeeperFiles(files) === 'nothing') return null
  return {
    kind: 'zookeeper',
    folder,
    id: parseMatchedId(/^\d+/.exec(await readText('myid'))?.[0]),
    clusterId: null,
    hasOnlyLogs: files.every((name) => name.startsWith('log.')),
    isUsed: classifyZooKeeperFiles(files) === 'data',
  }
}

/** The volume of another program may have thousands of folders. */
const PARALLEL_FOLDER_READS = 32

/**
 * Finds the data of nodes on a volume. It looks in the root and one level below, where the known images keep data, and
 * in the `expected` folders.
 */
export const findVolumeData = async (
  reader: DirectoryReader,
  expected: readonly string[] = [],
): Promise<readonly VolumeData[]> => {
  const top = (await listFolderEntries(reader, '')).filter((name) => name !== 'lost+found')
  const folders = unique(['', ...expected, ...top])
  return compact(await mapConcurrently(folders, PARALLEL_FOLDER_READS, (folder) => readFolderData(reader, folder)))
}

/** The value of Kafka's znode /cluster/id. Snapshots and transaction logs have it as plain text. */
const CLUSTER_ZNODE_PATTERN = /\{"version":"1","id":"([\w-]{22})"\}/g
/** ZooKeeper allocates each transaction log in steps of 64 MiB. */
const MAX_SCANNED_BYTES = 512 * MIB
/** How much of a chunk is searched again with the next one, because the id may lie across both. */
const SCAN_OVERLAP_CHARS = 64

/** Caches the results of `scanForClusterId`, by folder and the time of its last change. */
const zooKeeperClusterIds = new Map<string, Promise<string | null>>()

const scanForClusterId = async (files: readonly string[]): Promise<string | null> => {
  const ids = new Set<string | undefined>()
  for (const file of files) {
    let text = ''
    for await (const chunk of createReadStream(file, { encoding: 'latin1', highWaterMark: MIB })) {
      text = text.slice(-SCAN_OVERLAP_CHARS) + chunk
      for (const [, id] of text.matchAll(CLUSTER_ZNODE_PATTERN)) ids.add(id)
    }
  }
  return ids.size === 1 ? ([...ids][0] ?? null) : null
}

/**
 * Returns the id of the one Kafka cluster in this data of ZooKeeper. Returns null if it has none or several, or if kdr
 * cannot search all files. `root` is the volume's folder on this machine.
 */
export const readZooKeeperClusterId = async (root: string, { folder }: VolumeData): Promise<string | null> => {
  const path = join(root, folder, 'version-2')
  try {
    const files = (await readdir(path)).map((name) => join(path, name))
    const stats = await Promise.all(files.map((file) => stat(file)))
    const isCompressed = files.some((file) => /\.(?:gz|snappy)$/.test(file))
    if (isCompressed || !stats.every((each) => each.isFile()) || sumBy(stats, ({ size }) => size) > MAX_SCANNED_BYTES)
      return null

    const key = `${path} ${Math.max(...stats.map(({ mtimeMs }) => mtimeMs))}`
    const scan = zooKeeperClusterIds.get(key) ?? scanForClusterId(files)
    zooKeeperClusterIds.set(key, scan)
    return await scan
  } catch {
    return null
  }
}

/** How long kdr waits for the log end offsets of a large disk. The read goes on, and a later call gets its result. */
const LOG_END_TIMEOUT_MS = seconds(1.5)
const MAX_LISTED_PARTITIONS = 3

/** Caches the text about log end offsets, by folder and the time of its last change. */
const logEnds = new Map<string, Promise<string>>()

const formatLogEnds = (replicas: readonly ReplicaOnDisk[]): string => {
  if (replicas.length === 0) return 'no partition'
  const isInternal = ({ topic }: ReplicaOnDisk) => Number(topic.startsWith('_'))
  const sorted = replicas.toSorted((a, b) => isInternal(a) - isInternal(b) || b.end - a.end)
  const listed = joinTruncatedBy(
    sorted,
    (each) => `${each.topic}-${each.partition} at ${each.end}`,
    MAX_LISTED_PARTITIONS,
  )
  return `log end offsets ${listed} (${sumBy(replicas, ({ end }) => end)} in all)`
}

/**
 * Describes the data on a volume for an operator who has to choose between volumes. `root` is the volume's folder on
 * this machine.
 */
export const describeVolumeData = async (
  root: string,
  { kind, folder, id, clusterId }: VolumeData,
): Promise<string> => {
  const path = join(root, folder, kind === 'zookeeper' ? 'version-2' : '')
  const names = await readdir(path)
  const times = await Promise.all(names.map(async (name) => (await stat(join(path, name))).mtimeMs))
  const changedAt = times.reduce((a, b) => Math.max(a, b), 0)
  const written = `last written ${formatInstant(Math.floor(changedAt / 1000) * 1000)}`
  if (kind === 'zookeeper')
    return `ZooKeeper${id === null ? '' : ` server ${id}`}, at least zxid 0x${(findLastZxid(names) ?? 0n).toString(16)}, ${written}`

  const key = `${path} ${changedAt}`
  const reading = logEnds.get(key) ?? readLogDirReplicas(path).then(formatLogEnds)
  logEnds.set(key, reading)
  const ends = await raceAbort(reading, systemClock.deadline(LOG_END_TIMEOUT_MS)).catch(async () => {
    const checkpoint = await readFile(join(path, HIGH_WATERMARK_FILE), 'utf8')
    return `log end offsets not read, high watermarks ${sumBy(checkpoint.match(/ \d+$/gm) ?? [], Number)} in all`
  })
  return `node ${id ?? 'unknown'} of cluster ${clusterId ?? 'unknown'}, ${ends}, ${written}`
}
