// Describes the small files of a log directory as kdr reads them, and checks whether Kafka could read each one. A check
// is never stricter than Kafka, because kdr must not ask about a file that a start would accept. The exception is a
// snapshot that was cut off, from which Kafka silently loads a part of the metadata.
import { parseJsonObject } from '../../collections.ts'
import { BATCH_FIELD_OFFSET, hasValidBatchCrc, walkBatches } from '../batches/batch.ts'

export interface DataFile {
  readonly name: string
  readonly bytes: number
  /** The content, or null if the file is a segment, is too large, or has no known format. */
  readonly content: Buffer | null
}

export interface DataSubfolder {
  readonly name: string
  /** The folder's files, but only its first and last segment, and no offset index, time index or producer snapshot. */
  readonly files: readonly DataFile[]
}

export interface LogDirFiles {
  /** The path at which the node has it. */
  readonly path: string
  readonly files: readonly DataFile[]
  readonly folders: readonly DataSubfolder[]
}

/** Files and folders of one log directory, relative to it, in the order in which they are moved. */
export interface LogDirEntries {
  readonly dir: string
  readonly names: readonly string[]
  /** The folder to move them to. The default is `KEPT_FILES_DIR`. */
  readonly keptIn?: string
  /** If set, all other data of the directory is moved too, so that it counts as an empty disk. */
  readonly everything?: true
}

/**
 * The folder in which kdr keeps the files that it moves aside. A log directory is often a whole disk, so the folder
 * must be inside it. Kafka exits at a folder that is no partition, and deletes partitions that it does not know. It
 * skips only the folders of the metadata topic (LogManager.loadLogs), hence this name.
 */
export const KEPT_FILES_DIR = '__cluster_metadata-999'

/**
 * Returns the name of the folder for kept files on Kafka 2.8, whose metadata topic has another name. That version loads
 * the folder as an empty partition, and exits if two log directories have the same one. So each directory gets its own
 * number.
 */
export const buildOwnKeptDir = (dir: string, prefix = KEPT_FILES_DIR): string =>
  `${prefix}${[...dir].reduce((sum, each) => (sum * 31 + each.charCodeAt(0)) % 999_983, 0)}`

const SEGMENT_NAME_PATTERN = /^\d+\.log$/
export const SNAPSHOT_NAME_PATTERN = /^\d{20}-\d{10}\.checkpoint$/

/** The offset with which the name of a segment or a snapshot begins. */
export const parseFileOffset = ({ name }: Pick<DataFile, 'name'>): number => Number.parseInt(name, 10)

const splitFileLines = (content: Buffer): readonly string[] =>
  content
    .toString('utf8')
    .replace(/\r?\n$/, '')
    .split(/\r?\n/)

/** Checks a checkpoint file: a version, a count, and that many entries. The file may end before the count. */
const isValidCheckpoint = (content: Buffer, entry: RegExp): boolean => {
  const [version, count, ...entries] = splitFileLines(content)
  if (content.length === 0 || (version === '0' && count === undefined)) return true
  return version === '0' && count === String(entries.length) && entries.every((line) => entry.test(line))
}

/** The fields of each entry of a valid checkpoint. */
export const listCheckpointEntries = (content: Buffer): readonly (readonly string[])[] =>
  splitFileLines(content)
    .slice(2)
    .map((line) => line.split(/\s+/))

export const OFFSET_ENTRY_PATTERN = /^\S+\s+\d+\s+-?\d+\s*$/
export const EPOCH_ENTRY_PATTERN = /^-?\d+\s+-?\d+\s*$/

export const isValidOffsetCheckpoint = (content: Buffer): boolean => isValidCheckpoint(content, OFFSET_ENTRY_PATTERN)
export const isValidEpochCheckpoint = (content: Buffer): boolean => isValidCheckpoint(content, EPOCH_ENTRY_PATTERN)

/** Checks partition.metadata. A topic id is 16 bytes in Base64, and not all zeros (PartitionMetadataReadBuffer). */
export const isValidPartitionMetadata = (content: Buffer): boolean => {
  const [version = '', id = ''] = splitFileLines(content)
  return /^[^:]*:\s+\d+$/.test(version) && /^[^:]*:\s+(?!A{22})[\w-]{22}(?:==)?$/.test(id)
}

/** Checks that meta.properties names its cluster and its node, as KRaft requires (MetaPropertiesEnsemble). */
export const isValidKraftIdentity = (content: Buffer): boolean =>
  [/^\s*cluster\.id\s*[=:]\s*\S/m, /^\s*(?:node|broker)\.id\s*[=:]\s*\d+\s*$/m].every((pattern) =>
    pattern.test(content.toString('latin1')),
  )

/** Checks the file quorum-state, which is one line of JSON (FileQuorumStateStore). */
export const isValidQuorumState = (content: Buffer): boolean => {
  try {
    const line = /^.*\}/.exec(content.toString('utf8'))?.[0] ?? ''
    return typeof parseJsonObject(Buffer.from(line))?.['data_version'] === 'number'
  } catch {
    return false
  }
}

/** Checks a metadata snapshot: whole batches with correct checksums, ending with a control batch (KIP-630). */
export const isValidSnapshot = (content: Buffer): boolean => {
  if (content.length < BATCH_FIELD_OFFSET.records) return false
  try {
    const batches = [...walkBatches(content)]
    const lastBatch = batches.at(-1)
    return lastBatch?.control === true && batches.length > 1 && batches.every(({ bytes }) => hasValidBatchCrc(bytes))
  } catch {
    return false
  }
}

/**
 * The size of one entry of a transaction index: a version of two bytes, and four values of eight bytes (AbortedTxn).
 */
const ABORTED_TRANSACTION_BYTES = 34

/** Checks the versions in a transaction index. Kafka exits at an unknown one, but repairs impossible offsets itself. */
export const isValidTransactionIndex = (content: Buffer): boolean => {
  for (let at = 0; at + ABORTED_TRANSACTION_BYTES <= content.length; at += ABORTED_TRANSACTION_BYTES)
    if (content.readInt16BE(at) > 0) return false
  return true
}

/** The folder of a partition that Kafka deletes, copies between directories, or has set aside. */
const INACTIVE_FOLDER_PATTERN = /^\S+-\d+\.[^\s.]+-(?:delete|future|stray)$/

/** A broker with tiered storage creates it in its first log directory (RemoteIndexCache). */
export const REMOTE_INDEX_CACHE_DIR = 'remote-log-index-cache'

/**
 * Tells how Kafka treats a folder of a log directory (LogManager.loadLogs). It serves a partition from an `active` one,
 * but not from an `inactive` one. It skips an `ignored` one, and exits at a `foreign` one.
 */
export const classifyFolderName = (name: string): 'active' | 'inactive' | 'ignored' | 'foreign' => {
  const isInactive = INACTIVE_FOLDER_PATTERN.test(name)
  if (name === REMOTE_INDEX_CACHE_DIR) return 'ignored'
  if (!isInactive && !/^.+-\d{1,9}$/.test(name)) return 'foreign'
  if (/^(?:__cluster_metadata|@metadata)-\d+(?:\.|$)/.test(name)) return 'ignored'
  return isInactive ? 'inactive' : 'active'
}

/**
 * Tells whether a file has the ending of a segment's file, but no offset in its name. Kafka fails at it (LogLoader).
 */
export const isMisnamedFile = ({ name }: DataFile): boolean =>
  /\.(?:log|index|timeindex|txnindex|snapshot|cleaned|swap)$/.test(name) && !/^\d+\./.test(name)

export type FileCheck = (content: Buffer) => boolean
type FileList = Pick<DataSubfolder, 'files'>

export const findFile = ({ files }: FileList, name: string): DataFile | undefined =>
  files.find((file) => file.name === name)

/** Whether a file fails its check. A file that is missing, or whose content was not read, does not fail. */
export const isInvalid = (file: DataFile | undefined, isValid: FileCheck): boolean =>
  file?.content != null && !isValid(file.content)

export const listSegments = ({ files }: FileList) => files.filter(({ name }) => SEGMENT_NAME_PATTERN.test(name))

/**
 * Lists the metadata snapshots that Kafka would try and fail to load. `isRedundant` is true if the log still has
 * everything that they had. `lacksSnapshot` is true if the log begins after the last usable snapshot.
 */
export const inspectSnapshots = (folder: DataSubfolder) => {
  const snapshots = folder.files.filter(({ name }) => SNAPSHOT_NAME_PATTERN.test(name))
  const newestFirst = snapshots.sort((a, b) => (a.name < b.name ? 1 : -1))
  const usable = newestFirst.find((file) => !isInvalid(file, isValidSnapshot))
  const damaged = usable === undefined ? newestFirst : newestFirst.slice(0, newestFirst.indexOf(usable))
  const segments = listSegments(folder)
  const logStart = Math.min(...segments.map(parseFileOffset))
  // The snapshot at offset 0 has the first voters, and no log has them before the first election.
  const isRedundant =
    segments.some(({ bytes }) => bytes > 0) &&
    logStart <= (usable === undefined ? 0 : parseFileOffset(usable)) &&
    damaged.every((file) => parseFileOffset(file) > 0)
  const lacksSnapshot = segments.length > 0 && logStart > (usable === undefined ? 0 : parseFileOffset(usable))
  return { damaged: damaged.map(({ name }) => `${folder.name}/${name}`), isRedundant, lacksSnapshot }
}
