// Judges from file names whether the disks of a node have data, and whether they are full. It also defines what kdr
// reads about the replicas on them. `by` always names the source of a value.
//
// A disk is `intact` if it has the node's data, `blank` if it is there but has none, and `gone` if it is proven to be
// missing.
import { joinTruncatedBy } from '../collections.ts'
import { GIB, type Instant } from '../units.ts'
import { isUnknownBecause, type Known, known, unknown, unknownBecause, valueOrSafeChoice } from './known.ts'
import type { NodeRole, NodeVolume } from './node.ts'
import { isProbeTopic } from './partitions.ts'

/**
 * Says what ZooKeeper's folder `version-2` holds. `begun` means only the files that a server writes when it starts
 * empty (db.autocreate, ZOOKEEPER-3644).
 */
export type ZooKeeperContent = 'data' | 'begun' | 'nothing'

/** Matches the files that only a server with data has: a log, or a snapshot after transaction 0 (FileTxnSnapLog). */
const ZOOKEEPER_DATA_PATTERN = /^(?:log\.[0-9a-f]+|snapshot\.0*[1-9a-f][0-9a-f]*(?:\.\w+)?)$/

/** Tells whether ZooKeeper has data. `names` lists the files in `version-2`, or is null if that folder is missing. */
export const classifyZooKeeperFiles = (names: readonly string[] | null): ZooKeeperContent => {
  if (names === null) return 'nothing'
  if (names.some((name) => ZOOKEEPER_DATA_PATTERN.test(name))) return 'data'
  return names.some((name) => name.startsWith('snapshot.')) ? 'begun' : 'nothing'
}

/**
 * Returns the state of one ZooKeeper disk from its `own` content and that of `all` disks of the node. If snapshots and
 * transaction logs are on separate disks, the first snapshot counts as data if there are logs after it.
 */
export const computeZooKeeperDiskState = (
  own: ZooKeeperContent,
  all: readonly ZooKeeperContent[],
  by: string,
): Known<'intact' | 'blank'> =>
  known(own === 'data' || (own === 'begun' && all.includes('data')) ? 'intact' : 'blank', by)

const ZXID_NAME_PATTERN = /^(?:log|snapshot)\.([0-9a-f]+)(?:\.\w+)?$/

/**
 * Returns the highest transaction id in the file names, or null. A log is named after its first transaction, and a
 * snapshot after its last (FileTxnLog, FileSnap), so the disk has at least that one.
 */
export const findLastZxid = (names: readonly string[]): bigint | null =>
  names.reduce<bigint | null>((last, name) => {
    const hex = ZXID_NAME_PATTERN.exec(name)?.[1]
    const zxid = hex === undefined ? null : BigInt(`0x${hex}`)
    return zxid !== null && zxid > (last ?? -1n) ? zxid : last
  }, null)

/** What the configuration adds to the pods in which kdr mounts the disks of stopped nodes. */
export interface DiskPodSettings {
  readonly labels?: Readonly<Record<string, string>> | undefined
  readonly annotations?: Readonly<Record<string, string>> | undefined
}

/** A file of a node, by its name in its folder. */
export interface NodeFile {
  readonly name: string
  readonly content: Buffer
}

/** The folder of the controller's log. */
export const METADATA_LOG_DIR = '__cluster_metadata-0'

/** The snapshot at offset 0, with the first voters or the first feature levels. */
export const BOOTSTRAP_SNAPSHOT = '00000000000000000000-0000000000.checkpoint'

/**
 * Whether only `kafka-storage format` has written to the folder of the controller's log. It creates that folder for the
 * first voters of a dynamic quorum since Kafka 3.9 (KIP-853), and for every controller since 4.4 (KIP-1170). A node
 * adds a segment at its first start. `files`: the names in the folder, or at least two of them.
 */
export const isFormattedOnly = (files: readonly string[]): boolean =>
  files.length > 0 && files.every((name) => name === BOOTSTRAP_SNAPSHOT)

/**
 * Removes the folder of the controller's log from the `names` in a log directory, if only the formatting tool has
 * written to it. `logFiles` lists the files in that folder.
 */
export const omitFormattedLog = (names: readonly string[], logFiles: readonly string[]): readonly string[] =>
  names.includes(META_PROPERTIES) && isFormattedOnly(logFiles)
    ? names.filter((name) => name !== METADATA_LOG_DIR)
    : names

const META_PROPERTIES = 'meta.properties'

/**
 * Begins the name of the folder in which kdr keeps all that a disk had before a rebuild. Kafka skips it, like
 * `KEPT_FILES_DIR`.
 */
export const OLD_DISK_PREFIX = '__cluster_metadata-998'

export const isOldDiskFolder = (name: string): boolean => name.startsWith(OLD_DISK_PREFIX)

/**
 * Files that are no data: from a formatter before it writes meta.properties, from `mkfs`, and from ZooKeeper images at
 * every start. A broker's hidden files are no data either: `rm -rf DIR/*` leaves them behind.
 */
export const NON_DATA_FILES = [
  '.lock',
  '.kafka_cleanshutdown',
  'bootstrap.checkpoint',
  'meta.properties.tmp',
  'lost+found',
  'myid',
  OLD_DISK_PREFIX,
] as const

export const isDataFileName = (name: string): boolean => !NON_DATA_FILES.some((prefix) => name.startsWith(prefix))

type DataDirState = Known<'intact' | 'blank' | 'gone'>

/**
 * Returns the state of a missing or empty directory that is not a separate disk. It is unknown, because the real disk
 * may only be unmounted, and Kafka creates such directories itself.
 */
export const unknownIfUnmounted = (path: string, how: 'missing' | 'empty', by: string): Known<never> =>
  unknownBecause('not-mounted', `${path} is ${how}: is its disk not mounted?`, by)

export const mayBeUnmounted = (state: Known<unknown>): boolean => isUnknownBecause(state, 'not-mounted')

/** Tells whether the volume is empty, missing, or without the metadata log that belongs there. */
export const lacksItsData = ({ state, metadata }: NodeVolume): boolean =>
  metadata === false || (state.known ? state.value !== 'intact' : mayBeUnmounted(state))

/** Tells whether the directory has data, but not the file that says whose it is. */
export const lacksIdentity = (state: Known<unknown>): boolean => isUnknownBecause(state, 'no-identity')

/** Tells whether a node's data is one level below the directory, as after a mount at the wrong path. */
export const hasDataInSubfolder = (state: Known<unknown>): boolean => isUnknownBecause(state, 'data-in-subfolder')

/** One data directory, as the platform sees it. */
export interface DataDirListing {
  readonly path: string
  /**
   * The relevant names in the directory: meta.properties, the controller's log, and any one data file. It is null if
   * the directory does not exist. A controller's log that was only formatted is left out.
   */
  readonly names: readonly string[] | null
  /**
   * True if the directory is a disk of its own: the root of a file system, a named volume or a volume claim. Only then
   * does a missing or empty directory prove a loss.
   */
  readonly own: boolean
  /** Why the directory could not be listed. Its state is then unknown. */
  readonly unread?: string
  /** The `version` in its meta.properties, if that was read. */
  readonly metaVersion?: string | undefined
  /** A subfolder that has the meta.properties which the directory lacks, if the platform has looked for one. */
  readonly dataSubfolder?: string | undefined
}

/**
 * Says whether a data directory has data, judged by its file names. The files that a server writes when it starts on an
 * empty disk do not count as data. An empty or missing directory proves a loss only if it is a separate disk.
 */
export interface DataDirStatus extends Pick<NodeVolume, 'zooKeeperFormat'> {
  readonly state: DataDirState
  /** Set for the directory of the controller's log: whether the log is there. Omitted if the log belongs elsewhere. */
  readonly metadata?: boolean
  /** A partition folder of each topic in the directory, with those that Kafka has set aside as stray first. */
  readonly partitionFolders?: readonly string[]
}

/**
 * Tells whether the directory is certainly a mounted disk. lost+found exists only in the root of a file system. A
 * folder in which kdr has kept the disk's old data proves it too.
 */
const isSeparateDisk = ({ own, names }: DataDirListing): boolean =>
  own || names?.some((name) => name === 'lost+found' || isOldDiskFolder(name)) === true

/** The state of a directory without `markerFile`, which every data directory has. */
const classifyUnmarkedDir = (dir: DataDirListing, markerFile: string, by: string): DataDirState => {
  const { path, names, unread, dataSubfolder } = dir
  if (unread !== undefined) return unknown(unread, by)
  if (names === null) return isSeparateDisk(dir) ? known('gone', by) : unknownIfUnmounted(path, 'missing', by)
  if (dataSubfolder !== undefined)
    return unknownBecause(
      'data-in-subfolder',
      `it has no ${markerFile}, but its subfolder "${dataSubfolder}" has one`,
      by,
    )
  const data = joinTruncatedBy(names.filter(isDataFileName), (name) => `"${name}"`, 3)
  if (data !== '') return unknownBecause('no-identity', `it has ${data}, but no ${markerFile}`, by)
  return isSeparateDisk(dir) ? known('blank', by) : unknownIfUnmounted(path, 'empty', by)
}

/**
 * The state of a ZooKeeper directory without `version-2`. A myid file proves no disk: images and playbooks write it
 * into dataDir in any case.
 */
export const classifyUnusedZooKeeperDir = (dir: DataDirListing, by: string): DataDirState =>
  classifyUnmarkedDir(dir, 'version-2', by)

/** Returns the state of a formatted but unused directory. It may have been formatted while its disk was unmounted. */
const classifyFormattedDir = (dir: DataDirListing, what: string, by: string): DataDirState =>
  isSeparateDisk(dir)
    ? known('blank', `${by}: formatted, without ${what}`)
    : unknown(`${dir.path} is formatted, without ${what}`, by)

const classifyBrokerDir = (dir: DataDirListing, by: string): DataDirState => {
  if (!dir.names?.includes(META_PROPERTIES)) return classifyUnmarkedDir(dir, META_PROPERTIES, by)
  return dir.names.some((name) => name !== META_PROPERTIES && isDataFileName(name))
    ? known('intact', by)
    : classifyFormattedDir(dir, 'data', by)
}

/**
 * Matches the folder of a partition: `orders-3`, or `orders-3.0f5c…-stray` once a broker has found no such partition in
 * the metadata (LocalLog.StrayDirPattern).
 */
const PARTITION_DIR_PATTERN = /^(\S+)-\d+(?:\.\w+-stray)?$/

export const isStrayFolder = (name: string): boolean => name.endsWith('-stray')

/** Returns the topic of a partition's folder, or null for any other folder. */
export const parseFolderTopic = (name: string): string | null =>
  name.startsWith('__cluster_metadata-') ? null : (PARTITION_DIR_PATTERN.exec(name)?.[1] ?? null)

/** Picks for each topic one folder that Kafka has set aside as stray, and one that it has not. */
const samplePartitionFolders = (names: readonly string[]): readonly string[] => {
  const [stray, live] = [new Map<string, string>(), new Map<string, string>()]
  for (const name of names) {
    const [topic, byTopic] = [parseFolderTopic(name), isStrayFolder(name) ? stray : live]
    if (topic !== null && !isProbeTopic(topic) && !byTopic.has(topic)) byTopic.set(topic, name)
  }
  return [...stray.values(), ...live.values()]
}

/** Brokers with ZooKeeper write this version of meta.properties. `kafka-storage format` writes version 1. */
const ZOOKEEPER_META_VERSION = '0'

const findZooKeeperFormat = (dir: DataDirListing, all: readonly DataDirListing[]) => {
  if (dir.metaVersion !== ZOOKEEPER_META_VERSION) return {}
  const mayHaveMetadataLog = all.some(({ names, unread }) => unread !== undefined || names?.includes(METADATA_LOG_DIR))
  return { zooKeeperFormat: { mayHaveMetadataLog } }
}

const computeBrokerDirStatus = (dir: DataDirListing, all: readonly DataDirListing[], by: string): DataDirStatus => {
  const partitionFolders = samplePartitionFolders(dir.names ?? [])
  return {
    state: classifyBrokerDir(dir, by),
    ...(partitionFolders.length > 0 ? { partitionFolders } : {}),
    ...findZooKeeperFormat(dir, all),
  }
}

/** The state of the directory for the controller's log. */
const classifyControllerDir = (dir: DataDirListing, by: string): DataDirState => {
  if (!dir.names?.includes(META_PROPERTIES)) return classifyUnmarkedDir(dir, META_PROPERTIES, by)
  return dir.names.includes(METADATA_LOG_DIR) ? known('intact', by) : classifyFormattedDir(dir, 'a log', by)
}

/**
 * Returns the state of each of `dirs`, which are in the order of log.dirs. `metadataDir` is metadata.log.dir, or null
 * if that is not set.
 *
 * A controller keeps its log in metadata.log.dir, or else in the first of log.dirs (KRaftConfigs). On a node that is
 * only a controller, the other directories are formatted but never get data. So they get the same state as the
 * directory with the log.
 */
export const classifyKafkaDirs = (
  { roles, metadataDir }: { readonly roles: readonly NodeRole[]; readonly metadataDir: string | null },
  dirs: readonly DataDirListing[],
  by: string,
): readonly DataDirStatus[] => {
  const metadataLogDir = dirs.find(({ path }) => path === metadataDir) ?? dirs[0]
  if (!roles.includes('controller') || metadataLogDir === undefined)
    return dirs.map((dir) => computeBrokerDirStatus(dir, dirs, by))
  const metadataLogState = classifyControllerDir(metadataLogDir, by)
  const metadata = metadataLogState.known ? { metadata: metadataLogState.value === 'intact' } : {}
  if (roles.includes('broker'))
    return dirs.map((dir) => ({
      ...computeBrokerDirStatus(dir, dirs, by),
      ...(dir === metadataLogDir ? metadata : {}),
    }))

  // A directory that still has its meta.properties is not gone, even if the one with the log is. It counts as blank.
  const otherDirState =
    metadataLogState.known && metadataLogState.value === 'gone'
      ? known('blank' as const, metadataLogState.by)
      : metadataLogState
  return dirs.map((dir) =>
    dir === metadataLogDir
      ? { state: metadataLogState, ...metadata, ...findZooKeeperFormat(dir, dirs) }
      : { state: dir.names?.includes(META_PROPERTIES) ? otherDirState : classifyUnmarkedDir(dir, META_PROPERTIES, by) },
  )
}

/** Enough free space for a broker to start and write for a while, on a disk of any size. */
export const ENOUGH_FREE_BYTES = GIB
/**
 * A disk counts as full if less than this share of it is free, and also less than `ENOUGH_FREE_BYTES`. The second limit
 * matters for large disks, where 1 % is still room for many segments.
 */
const MIN_FREE_RATIO = 0.01

export const isDiskFull = (usable: number | null, total: number | null): boolean =>
  usable !== null && total !== null && total > 0 && usable < Math.min(ENOUGH_FREE_BYTES, total * MIN_FREE_RATIO)

export const isFullVolume = ({
  usableBytes,
  totalBytes,
  readOnly,
}: Pick<NodeVolume, 'usableBytes' | 'totalBytes' | 'readOnly'>): boolean =>
  readOnly !== true && usableBytes.known && isDiskFull(usableBytes.value, valueOrSafeChoice(totalBytes, null))

// The following types describe a replica as kdr reads it from the files on a broker's disks, which works while the
// broker is down.

/** Identifies a batch. Two replicas with the same history have the same values at the same offset. */
export interface BatchIdentity {
  /** The offset after its last record. */
  readonly end: number
  readonly epoch: number
  readonly crc: number
}

export interface ReplicaOnDisk {
  readonly topic: string
  readonly partition: number
  /** From partition.metadata (KIP-516); null: there is none. */
  readonly topicId: string | null
  /** The offset after the last record. */
  readonly end: number
  /** From log-start-offset-checkpoint, if the log begins before its first segment, as a tiered one does. */
  readonly logStart?: number
  /** The base offset of the first segment. Omitted if it is 0. */
  readonly firstSegment?: number
  /** With `firstSegment`: the offset of the first entry in leader-epoch-checkpoint, if that file has one. */
  readonly firstEpochStart?: number
  /** If the epochs begin before that segment: the broker has written a checkpoint since the folder last changed. */
  readonly hasRunSinceChange?: true
  /**
   * From the last checkpoint, which is a few seconds old (replica.high.watermark.checkpoint.interval.ms); null: no
   * checkpoint has it.
   */
  readonly highWatermark: number | null
  /**
   * The latest leader epoch that the replica knows (leader-epoch-checkpoint), with or without records; null: it never
   * had a leader, or the log is empty.
   */
  readonly epoch: number | null
  /**
   * The log end offset when that epoch began, or null if `epoch` is null. On the leader of that epoch, all records that
   * were committed earlier are below this offset.
   */
  readonly epochStart: number | null
  /** The leader epochs before `epoch`, if there are any. leader-epochs.ts describes the format. */
  readonly earlierEpochs?: string
  /** The leader epoch of the last record; null: the last segment has none. */
  readonly written: number | null
  /** The latest timestamp of the last records, from the producer's or the broker's clock; null: they have none. */
  readonly writtenAt: Instant | null
  /**
   * The last boot time of the machine with the disk, or null if it is not known. Records that were written since then
   * survive a kill of the broker, because the page cache still has them.
   */
  readonly machineSince: Instant | null
  /** The highest producer id in the last segment; null: none. */
  readonly producerId: bigint | null
  /** When the last segment was last changed. Omitted: not known. */
  readonly modifiedAt?: Instant
  /**
   * Since when the folder is on this disk, by the times of partition.metadata, which a broker writes once. A copy of
   * the file is new if the file system says when it was created. Omitted: not known.
   */
  readonly createdAt?: Instant
  /** The high watermark checkpoint names the partition, but the log directory has no folder with a segment of it. */
  readonly missing?: true
  /** Set if the log directory has no mark of a clean shutdown: the broker has crashed, or it runs. */
  readonly crashed?: true
  /** Why kdr could not read the last segment. The replica is then unknown, and `end` is only a lower bound. */
  readonly unread?: string
  /** The offset of the first batch with a wrong checksum, in the part of the last segment that kdr has read. */
  readonly corruptFrom?: number
  /** The last valid batch before any damage. It is omitted if the part that kdr has read has none. */
  readonly lastValidBatch?: BatchIdentity
}

/** The folder of a partition that kdr copies to another broker. */
export interface ReplicaFolder {
  readonly name: string
  /** Where its valid records must end. */
  readonly end: number
  readonly modifiedAt: Instant | null
  /** The last valid batch of the log that it replaces. */
  readonly replaces: BatchIdentity | null
}

export interface ReplicaCopyFailure {
  readonly name: string
  readonly why: string
  /** The two logs have different records at one offset of the same leader epoch. */
  readonly diverged: boolean
  /**
   * Set if the copy found damage in the source's last segment that kdr's earlier, partial reading had missed. The value
   * is the last valid batch before the damage.
   */
  readonly sourceEndsWith?: BatchIdentity
}

/** A replica of which only the line in the high watermark checkpoint is left. */
export const buildMissingReplica = (topic: string, partition: number, highWatermark: number | null): ReplicaOnDisk => ({
  topic,
  partition,
  topicId: null,
  end: 0,
  highWatermark,
  epoch: null,
  epochStart: null,
  written: null,
  writtenAt: null,
  machineSince: null,
  producerId: null,
  missing: true,
})
