// Holds the table of damaged files that can keep a node from starting or a replica from working. Each row has the line
// that Kafka logs (its signature), the cause, the condition under which kdr may move the file aside, and how Kafka then
// gets it back. The diagnosis and the repair both read this table. The signatures come from the source of Kafka 2.8 to
// 3.9, and from brokers 3.5.2 and 4.3.1 whose files were damaged on purpose.
//
// Not in the table, because Kafka repairs them itself: producer snapshots, a missing index, the end of a segment after
// a crash, `.kafka_cleanshutdown`, `.lock`, and the remains of a compaction or a deletion.

import { advise, kdr, type Message } from '../advice.ts'
import { METADATA_LOG_DIR } from '../disks.ts'
import {
  classifyFolderName,
  type DataSubfolder,
  type FileCheck,
  findFile,
  inspectSnapshots,
  isInvalid,
  isMisnamedFile,
  isValidEpochCheckpoint,
  isValidKraftIdentity,
  isValidOffsetCheckpoint,
  isValidPartitionMetadata,
  isValidQuorumState,
  isValidSnapshot,
  isValidTransactionIndex,
  type LogDirFiles,
  listSegments,
  parseFileOffset,
} from './formats.ts'
import { EPOCH_CHECKPOINT, listTieredFoldersWithoutEpochs, RESTORE_EPOCHS_BY_HAND } from './tiering.ts'

/**
 * The condition under which kdr may move a damaged file aside:
 * - `always`: it holds no record that Kafka serves.
 * - `other-replica`: another broker leads the partition, and this one is not in its ISR.
 * - `no-election`: the node has no vote, is the only voter, or the other voters have a quorum.
 * - `quorum`: the other nodes have a quorum, and the whole metadata log.
 * - `all-replicas`: `quorum`, and `other-replica` for every partition of the log directory. The whole content of the
 *   directory is then moved.
 * - `never`: only a person can repair it.
 */
export type MoveCondition = 'always' | 'other-replica' | 'no-election' | 'quorum' | 'all-replicas' | 'never'

/** One instance of a damage. Names are relative to the log directory. */
interface DamageSite {
  readonly damaged: string
  /** What has to be moved. */
  readonly names: readonly string[]
  /** The partition that the condition `other-replica` is checked for. */
  readonly partition?: string
  /** Set if only the node's log shows the damage. kdr then cannot tell whether the file has been repaired since. */
  readonly unconfirmed?: true
}

interface DamageSearch {
  readonly dir: LogDirFiles
  /** All log directories of the node. */
  readonly dirs: readonly LogDirFiles[]
  /** The lines of the node's log that have the signature of this row. */
  readonly lines: readonly string[]
  /** The node ended itself with an error. */
  readonly died: boolean
  /** The directory has lost meta.properties, and the start of its node formats only an empty one. */
  readonly isUnformatted: boolean
  /** Tells whether a topic uses tiered storage. Returns undefined if that is not known. */
  readonly isTiered: (topic: string) => boolean | undefined
  /** The partitions whose leader has old records that this node lacks. */
  readonly trimmed: readonly string[]
}

export interface FileDamage {
  /** The stable id of this kind of damage, which journals store. */
  readonly id: string
  /** The kind of cluster that the row applies to. Omitted if it applies to both. */
  readonly mode?: 'kraft' | 'zookeeper'
  /** What Kafka logs about this damage, or null if the files alone show that a start would fail. */
  readonly signature: RegExp | null
  readonly cause: string
  readonly condition: MoveCondition
  /** What happens after the move. */
  readonly cure: string
  /** What a person can do if the condition does not hold, or kdr cannot reach the disk. */
  readonly byHand?: string | (() => Message)
  /** kdr cannot see in the files whether it was repaired. */
  readonly unmeasured?: true
  /** Finds the damaged files. Omitted if the log line names nothing that kdr could move. */
  readonly find?: (search: DamageSearch) => readonly DamageSite[]
}

const toSite = (name: string): DamageSite => ({ damaged: name, names: [name] })

const listFolders = ({ folders }: LogDirFiles, ...kinds: readonly ReturnType<typeof classifyFolderName>[]) =>
  folders.filter(({ name }) => kinds.includes(classifyFolderName(name)))
const listPartitionFolders = (dir: LogDirFiles) => listFolders(dir, 'active', 'inactive')
const listMetadataFolders = ({ folders }: LogDirFiles) => folders.filter(({ name }) => name === METADATA_LOG_DIR)
const listAllLogFolders = (dir: LogDirFiles) => [...listPartitionFolders(dir), ...listMetadataFolders(dir)]

/** Returns a `find` function that checks one file at the top of the log directory. */
const inLogDir =
  (name: string, isValid: FileCheck) =>
  ({ dir }: DamageSearch): readonly DamageSite[] =>
    isInvalid(findFile(dir, name), isValid) ? [toSite(name)] : []

/** Returns a `find` function that checks the file of this name in each folder that `select` lists. */
const inFolders =
  (select: (dir: LogDirFiles) => readonly DataSubfolder[], name: string, isValid: FileCheck) =>
  ({ dir }: DamageSearch): readonly DamageSite[] =>
    select(dir).flatMap((folder) =>
      isInvalid(findFile(folder, name), isValid) ? [toSite(`${folder.name}/${name}`)] : [],
    )

/**
 * Builds the pattern for Kafka's log lines about a damaged checkpoint file. The first alternative matches any error in
 * reading it. The others match a wrong format, in the wordings of Kafka 2.8 and later.
 */
const buildCheckpointSignature = (file: string): RegExp =>
  new RegExp(
    `(?:Error while reading|Malformed line in|entries in|version.{0,40} (?:in|of the)) checkpoint file.{0,1000}/${file}`,
  )

const buildCheckpointRow = (file: string, cure: string): FileDamage => ({
  id: file,
  signature: buildCheckpointSignature(file),
  cause: `${file} is damaged`,
  condition: 'always',
  cure,
  find: inLogDir(file, isValidOffsetCheckpoint),
})

// The following code finds folders that are not partitions. Kafka exits at one only if the node is a broker and the
// folder is in a directory of log.dirs.

const FOREIGN_FOLDER_SIGNATURE = /Found directory .{1,1000} is not in the form of topic-partition/

/**
 * Lists the folders that are no partitions, if a broker loads this directory. Its checkpoint of recovery points shows
 * that, and so does a complaint in the log about one of the folders.
 */
const listForeignFolders = ({ dir, lines }: DamageSearch): readonly DataSubfolder[] => {
  const foreign = listFolders(dir, 'foreign')
  const isLogged = ({ name }: DataSubfolder) => lines.some((line) => line.includes(`${dir.path}/${name}, `))
  return findFile(dir, 'recovery-point-offset-checkpoint') !== undefined || foreign.some(isLogged) ? foreign : []
}

const isLogDir = (folder: DataSubfolder): boolean => findFile(folder, 'meta.properties') !== undefined

const hasActiveFolder = (dir: LogDirFiles, name: string): boolean => dir.folders.some((folder) => folder.name === name)

/**
 * Recognises a renamed partition. Returns `orders-0` for a folder such as `orders-0.bak`, if that folder has segments
 * and the node has no `orders-0`.
 */
const findRenamedPartition = ({ dirs }: DamageSearch, folder: DataSubfolder): string | null => {
  const partition = /^(.+-\d+)\D/.exec(folder.name)?.[1]
  if (partition === undefined || isLogDir(folder) || listSegments(folder).length === 0) return null
  return dirs.some((dir) => hasActiveFolder(dir, partition)) ? null : partition
}

// The following code finds a damaged partition.metadata. With KRaft, Kafka deletes or sets aside a folder without that
// file, so kdr never moves the file alone.

const TOPIC_ID_SIGNATURE =
  /(?:partition metadata file|checkpoint file).{0,1000}\/partition\.metadata|logs loading: java\.lang\.NullPointerException|does not have a topic ID, which is not allowed/

/** Lists the folders with a damaged partition.metadata. A missing file counts only if Kafka has logged that. */
const listFoldersWithoutId = ({ dir, lines }: DamageSearch): readonly DataSubfolder[] =>
  listPartitionFolders(dir).filter((folder) => {
    const file = findFile(folder, 'partition.metadata')
    return file === undefined
      ? lines.some((line) => line.includes('does not have a topic ID'))
      : isInvalid(file, isValidPartitionMetadata)
  })

const hasServedRecords = (folder: DataSubfolder): boolean =>
  classifyFolderName(folder.name) === 'active' &&
  listSegments(folder).some((segment) => segment.bytes > 0 || parseFileOffset(segment) > 0)

/** Builds the site of a damaged file for which the whole folder of its partition has to be moved. */
const toFolderSite = (partition: string, file: string): DamageSite => ({
  damaged: `${partition}/${file}`,
  names: [partition],
  partition,
})

// The following code finds damaged segments and indexes. kdr cannot read terabytes, so it relies on the file name in
// the broker's log.

const SEGMENT_SIGNATURE = /CorruptRecordException.{0,100} in file .{1,1000}\d{20}\.log/

const parseLoggedFile = (line: string) => {
  const [, folder = '', file = ''] = /\/([^/\s]+)\/(\d{20}\.[a-z]+)/.exec(line) ?? []
  return { folder, file }
}

/** Lists the files that the log lines name, as far as they belong to partitions which this directory serves. */
const listLoggedFiles = ({ dir, lines }: DamageSearch) =>
  lines
    .map(parseLoggedFile)
    .filter(({ folder }) => classifyFolderName(folder) === 'active' && hasActiveFolder(dir, folder))

export const listLoggedSegments = (lines: readonly string[]) =>
  lines.filter((line) => SEGMENT_SIGNATURE.test(line)).map(parseLoggedFile)

/**
 * Lists the indexes of a segment to move. The offset index is moved first, because Kafka rebuilds all indexes of a
 * segment if that one is missing.
 */
const toIndexSite = (partition: string, file: string): DamageSite => ({
  damaged: `${partition}/${file}`,
  names: ['index', 'timeindex', 'txnindex'].map((ending) => `${partition}/${file.replace(/[a-z]+$/, ending)}`),
  partition,
})

/** Finds the invalid transaction indexes, and the files that the log names but whose content kdr has not read. */
const findDamagedIndexes = (search: DamageSearch): readonly DamageSite[] => {
  const folders = listPartitionFolders(search.dir)
  const wasRead = (name: string, file: string) =>
    folders.some((folder) => folder.name === name && findFile(folder, file)?.content != null)
  return [
    ...folders.flatMap((folder) =>
      folder.files
        .filter((file) => file.name.endsWith('.txnindex') && isInvalid(file, isValidTransactionIndex))
        .map((file) => toIndexSite(folder.name, file.name)),
    ),
    ...listLoggedFiles(search)
      .filter(({ folder, file }) => !wasRead(folder, file))
      .map(({ folder, file }): DamageSite => ({ ...toIndexSite(folder, file), unconfirmed: true })),
  ]
}

const COPY_FOLDER_FIRST = 'Kafka cuts a log off at a damaged batch, so copy the folder of the partition first'

// The metadata log. Kafka loads the newest snapshot, then the segments after it.

const SNAPSHOT_SIGNATURE =
  /fault in MetadataLoader#handleLoadSnapshot|(?:starting SharedServer|raft IO thread).{0,200}CorruptRecordException|CorruptRecordException.{0,1000}\d{10}\.checkpoint/

/**
 * Finds a metadata log that has to be moved as a whole: the log cannot replace a damaged snapshot, a snapshot is
 * missing, or the node has died with a line that has this row's signature.
 */
const findUnusableMetadataLog = ({ dir, lines, died }: DamageSearch): readonly DamageSite[] =>
  listMetadataFolders(dir).flatMap((folder): readonly DamageSite[] => {
    const { damaged, isRedundant, lacksSnapshot } = inspectSnapshots(folder)
    const wholeFolder = toSite(folder.name)
    if (damaged[0] !== undefined) return isRedundant ? [] : [{ ...wholeFolder, damaged: damaged[0] }]
    if (lacksSnapshot) return [wholeFolder]
    return died && lines.length > 0 ? [{ ...wholeFolder, unconfirmed: true }] : []
  })

const adviseQuorumFirst = (): Message =>
  advise`bring the other controllers back first: ${kdr('recover', 'quorum')}. If most of them are damaged,
    move ${METADATA_LOG_DIR} of each damaged one out of its directory, then run ${kdr('diagnose')}`

/** The id of the damage in which ZooKeeper has transaction logs but no snapshot. */
export const NO_ZOOKEEPER_SNAPSHOT = 'zookeeper-snapshot'

/** The id of the damage in which a replica lacks old records of its leader. */
export const REMOVED_SEGMENTS = 'removed-segments'

export const FORMAT_IN_PLACE_ADVICE =
  'check that the disk is that of this broker and of this cluster, then write its meta.properties again, which deletes no record'

/**
 * All known kinds of damage. If a log line matches several rows, the first applies. If several rows find the same file,
 * the last applies.
 */
export const FILE_DAMAGES: readonly FileDamage[] = [
  buildCheckpointRow('replication-offset-checkpoint', 'the broker learns the high watermarks again from the replicas'),
  buildCheckpointRow(
    'recovery-point-offset-checkpoint',
    'the broker checks every segment at its start, which takes long, and cuts a log off at a damaged batch',
  ),
  buildCheckpointRow(
    'log-start-offset-checkpoint',
    'each log begins at its first segment: records that kafka-delete-records has hidden may be readable again',
  ),
  buildCheckpointRow('cleaner-offset-checkpoint', 'the log cleaner compacts each log from its beginning'),
  {
    id: 'leader-epoch-checkpoint',
    signature: buildCheckpointSignature('leader-epoch-checkpoint'),
    cause: 'leader-epoch-checkpoint is damaged',
    condition: 'always',
    cure:
      'Kafka writes it again, but only for the segments that it recovers. ' +
      'If this replica leads next, a follower may keep records that were never acknowledged',
    byHand:
      'move that file out of the log directory, unless its topic is tiered: Kafka would delete the remote segments. ' +
      'Move the whole folder of a tiered partition, and only if another broker has it in sync',
    find: inFolders(listAllLogFolders, 'leader-epoch-checkpoint', isValidEpochCheckpoint),
  },
  {
    id: 'tiered-epochs',
    signature: buildCheckpointSignature(EPOCH_CHECKPOINT),
    cause: `${EPOCH_CHECKPOINT} is damaged on a broker with tiered storage`,
    condition: 'other-replica',
    cure: 'the whole folder goes, and the broker copies the partition from its leader',
    byHand: RESTORE_EPOCHS_BY_HAND,
    find: ({ dir, dirs, isTiered }) =>
      listTieredFoldersWithoutEpochs(dir, dirs, isTiered).map(({ name }) => toFolderSite(name, EPOCH_CHECKPOINT)),
  },
  {
    id: 'metadata-topic-id',
    mode: 'kraft',
    signature: /__cluster_metadata-0\/partition\.metadata|starting SharedServer.{0,200}NullPointerException/,
    cause: `partition.metadata in ${METADATA_LOG_DIR} is damaged`,
    condition: 'always',
    cure: 'Kafka writes it again',
    find: inFolders(listMetadataFolders, 'partition.metadata', isValidPartitionMetadata),
  },
  {
    id: 'topic-id',
    mode: 'zookeeper',
    signature: TOPIC_ID_SIGNATURE,
    cause: 'partition.metadata is damaged',
    condition: 'always',
    cure: 'the controller sends the topic id again',
    find: inFolders(listPartitionFolders, 'partition.metadata', isValidPartitionMetadata),
  },
  {
    id: 'replica-without-id',
    mode: 'kraft',
    signature: TOPIC_ID_SIGNATURE,
    cause: 'partition.metadata is damaged',
    condition: 'other-replica',
    cure: 'the whole folder goes, and the broker copies the partition from its leader',
    byHand:
      'copy partition.metadata from another partition of the topic, or write its two lines: ' +
      '"version: 0" and "topic_id: ID". Do not delete it: Kafka then drops the partition',
    find: (search) =>
      listFoldersWithoutId(search)
        .filter(hasServedRecords)
        .map(({ name }) => toFolderSite(name, 'partition.metadata')),
  },
  {
    id: 'empty-replica-without-id',
    mode: 'kraft',
    signature: TOPIC_ID_SIGNATURE,
    cause: 'partition.metadata is damaged in a folder from which Kafka serves no record',
    condition: 'always',
    cure: 'the whole folder goes, and the broker creates it again if it needs it',
    find: (search) =>
      listFoldersWithoutId(search)
        .filter((folder) => !hasServedRecords(folder))
        .map(({ name }) => toFolderSite(name, 'partition.metadata')),
  },
  {
    id: 'index',
    signature:
      /Unexpected aborted transaction version|no larger than the last (?:offset|timestamp) appended.{0,1000}\.(?:time)?index/,
    cause: 'an index of a segment is damaged',
    condition: 'other-replica',
    cure: 'Kafka builds the indexes again from the segment',
    byHand: `${COPY_FOLDER_FIRST}. Then remove .index, .timeindex and .txnindex of that segment`,
    find: findDamagedIndexes,
  },
  {
    id: 'misnamed-file',
    signature: /logs loading: java\.lang\.NumberFormatException/,
    cause: 'a file in the folder of a partition is named like a segment, but without an offset',
    condition: 'always',
    cure: 'Kafka does not need it',
    find: ({ dir }) =>
      listAllLogFolders(dir).flatMap(({ name, files }) =>
        files.filter(isMisnamedFile).map((file) => toSite(`${name}/${file.name}`)),
      ),
  },
  {
    id: 'foreign-folder',
    signature: FOREIGN_FOLDER_SIGNATURE,
    cause: 'a folder in the log directory is no partition',
    condition: 'always',
    cure: 'Kafka does not need it. If it comes back, as lost+found does, set log.dirs to a folder on the disk',
    find: (search) =>
      listForeignFolders(search)
        .filter((folder) => !isLogDir(folder) && findRenamedPartition(search, folder) === null)
        .map(({ name }) => toSite(name)),
  },
  {
    id: 'renamed-partition',
    signature: FOREIGN_FOLDER_SIGNATURE,
    cause: 'the folder of a partition was renamed',
    condition: 'other-replica',
    cure: 'the broker copies the partition from its leader',
    byHand: 'give the folder its old name again, or move it out of the log directory if its topic was deleted',
    find: (search) =>
      listForeignFolders(search).flatMap((folder) => {
        const partition = findRenamedPartition(search, folder)
        return partition === null ? [] : [{ ...toSite(folder.name), partition }]
      }),
  },
  {
    id: 'nested-log-dir',
    signature: FOREIGN_FOLDER_SIGNATURE,
    cause: 'a folder in the log directory is a log directory itself',
    condition: 'never',
    cure: 'none',
    byHand: 'correct log.dirs if that folder has the data of the broker, else move it out of the log directory',
    find: (search) =>
      listForeignFolders(search)
        .filter(isLogDir)
        .map(({ name }) => toSite(name)),
  },
  {
    id: 'duplicate-partition',
    signature: /Duplicate log directories for \S+ are found in both/,
    cause: 'a partition is in two log directories',
    condition: 'other-replica',
    cure: 'both folders go, and the broker copies the partition from its leader',
    byHand: 'compare both folders with kafka-dump-log, and move the shorter one out of its log directory',
    // Two folders of one name may be harmless: Kafka itself sets aside that of an older topic. So report them only if
    // Kafka has logged the error.
    find: ({ dir, dirs, lines }) => {
      const elsewhere = new Set(dirs.flatMap((other) => (other === dir ? [] : other.folders.map(({ name }) => name))))
      return listFolders(dir, 'active')
        .filter(({ name }) => lines.length > 0 && elsewhere.has(name))
        .map(({ name }) => ({ ...toSite(name), partition: name }))
    },
  },
  {
    id: 'meta-properties',
    mode: 'kraft',
    signature: /Error: (?:node|cluster) ID not found in |Failed to find required property (?:cluster|node)\.id/,
    cause: 'meta.properties is damaged',
    condition: 'never',
    cure: 'none',
    byHand:
      'put back a copy of it. If there is none and the disk is certainly that of this node, ' +
      'write version=1, cluster.id and node.id into it. Do not empty the directory',
    find: inLogDir('meta.properties', isValidKraftIdentity),
  },
  // Whatever deleted meta.properties may have deleted segments too, and Kafka does not notice a gap within a log. So
  // all replicas are copied again.
  {
    id: 'no-meta-properties',
    mode: 'kraft',
    signature: null,
    cause: 'meta.properties is missing',
    condition: 'all-replicas',
    cure: 'all files of the log directory go, and the broker copies its replicas again, which needs their space twice',
    byHand: FORMAT_IN_PLACE_ADVICE,
    find: ({ dir, isUnformatted }) =>
      isUnformatted && findFile(dir, 'meta.properties') === undefined
        ? [{ damaged: 'meta.properties', names: listFolders(dir, 'active').map(({ name }) => name) }]
        : [],
  },
  {
    id: 'bootstrap-checkpoint',
    mode: 'kraft',
    signature: /Exception.{0,1000}\/bootstrap\.checkpoint/,
    cause: 'bootstrap.checkpoint is damaged',
    condition: 'always',
    cure: 'Kafka needs it only for the first start of a new cluster',
    find: inLogDir('bootstrap.checkpoint', isValidSnapshot),
  },
  {
    id: 'quorum-state',
    mode: 'kraft',
    signature: /Error while reading the Quorum status from the file/,
    cause: `quorum-state in ${METADATA_LOG_DIR} is damaged`,
    condition: 'no-election',
    cure: 'the node keeps its log, and learns the epoch and the leader again',
    byHand: adviseQuorumFirst,
    find: inFolders(listMetadataFolders, 'quorum-state', isValidQuorumState),
  },
  {
    id: 'metadata-snapshot',
    mode: 'kraft',
    signature: SNAPSHOT_SIGNATURE,
    cause: `a snapshot in ${METADATA_LOG_DIR} is damaged`,
    condition: 'no-election',
    cure: 'the node reads the same metadata from its log',
    byHand: adviseQuorumFirst,
    find: ({ dir }) =>
      listMetadataFolders(dir)
        .map(inspectSnapshots)
        .flatMap(({ damaged, isRedundant }) => (isRedundant ? damaged.map(toSite) : [])),
  },
  {
    id: 'metadata-log',
    mode: 'kraft',
    signature: new RegExp(
      `${SNAPSHOT_SIGNATURE.source}|Inconsistent snapshot state|CorruptRecordException.{0,1000}/${METADATA_LOG_DIR}/`,
    ),
    cause: `the metadata log in ${METADATA_LOG_DIR} is damaged or incomplete`,
    condition: 'quorum',
    cure: `the whole of ${METADATA_LOG_DIR} goes, and the node copies it from the leader of the controllers`,
    byHand: adviseQuorumFirst,
    find: findUnusableMetadataLog,
  },
  {
    id: 'segment',
    signature: SEGMENT_SIGNATURE,
    cause: 'a segment is damaged',
    condition: 'other-replica',
    cure: 'the whole folder goes, and the broker copies the partition from its leader',
    byHand: `${COPY_FOLDER_FIRST}. Then check the disk`,
    unmeasured: true,
    find: (search) =>
      (search.died ? listLoggedFiles(search) : []).map(({ folder, file }) => ({
        ...toFolderSite(folder, file),
        unconfirmed: true,
      })),
  },
  // Kafka starts with such a replica, and logs nothing. The harm comes when it leads.
  {
    id: REMOVED_SEGMENTS,
    signature: null,
    cause: 'the oldest segments of a partition were removed',
    condition: 'other-replica',
    cure: 'the whole folder goes, and the broker copies the partition from its leader',
    byHand: 'put the segments back, or move the folder out of the log directory while another broker leads it',
    find: ({ dir, trimmed }) =>
      trimmed.filter((name) => hasActiveFolder(dir, name)).map((name) => ({ ...toSite(name), partition: name })),
  },
  // The next two rows have no `find`, because the step `set-data-aside` moves ZooKeeper's data.
  {
    id: NO_ZOOKEEPER_SNAPSHOT,
    mode: 'zookeeper',
    signature: /No snapshot found, but there are log entries/,
    cause: 'version-2 has transaction logs, but no snapshot',
    condition: 'quorum',
    cure: 'the leader sends all data again',
    unmeasured: true,
  },
  {
    id: 'zookeeper-data',
    mode: 'zookeeper',
    signature: /Unable to load database on disk/,
    cause: 'a snapshot, a transaction log or an epoch file in version-2 is damaged',
    condition: 'quorum',
    cure: 'the leader sends all data again',
    unmeasured: true,
  },
  {
    id: 'unnamed-file',
    signature: /CorruptRecordException|CorruptIndexException/,
    cause: 'a file is damaged, and the log does not name it',
    condition: 'never',
    cure: 'none',
    byHand: 'check the disk, and read the log lines before it. Delete no segment',
    unmeasured: true,
  },
]

export const listFileDamages = (kraft: boolean): readonly FileDamage[] =>
  FILE_DAMAGES.filter(({ mode }) => mode === undefined || (mode === 'kraft') === kraft)

/**
 * Tells whether a log line matches any row. It checks the rows for both ZooKeeper and KRaft, because kdr reads the logs
 * before it knows which the cluster uses.
 */
export const hasDamageSignature = (line: string): boolean => FILE_DAMAGES.some(({ signature }) => signature?.test(line))

export const adviseByHand = ({ byHand }: { readonly byHand?: FileDamage['byHand'] }) =>
  typeof byHand === 'function' ? byHand() : byHand
