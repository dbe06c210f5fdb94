// Reads a broker's log directory from its files, whether the broker runs or not: each replica's log end offset, leader
// epoch and topic id. The files are on this machine, or come as a tar stream.
// Formats of kafka.log.LogManager, LeaderEpochCheckpointFile and PartitionMetadataFile.
import { open, readdir, readFile, stat } from 'node:fs/promises'
import { uptime } from 'node:os'
import { join } from 'node:path'
import { inChunks } from '../../collections.ts'
import { errorMessage, onCode } from '../../errors.ts'
import { EPOCH_ENTRY_PATTERN, OFFSET_ENTRY_PATTERN } from '../../model/damaged-files/formats.ts'
import { buildMissingReplica, type ReplicaOnDisk } from '../../model/disks.ts'
import { pickEarlierEpochs } from '../../model/leader-epochs.ts'
import { formatPartition } from '../../model/partitions.ts'
import { MIB } from '../../units.ts'
import { RECOVERY_POINT_FILE } from '../nodes/data-folders.ts'
import { type ChunkCollector, createChunkCollector, type TarEntrySource } from '../system/tar.ts'
import type { FileByteRange } from './file-ranges.ts'
import {
  findSegmentEnds,
  getIndexPath,
  type RangeContent,
  type SegmentReader,
  SHORT_SCAN_BYTES,
} from './segment-ends.ts'
import { EMPTY_SEGMENT_END, SEGMENT_FILE_PATTERN, type SegmentEnd, SegmentScanner } from './segments.ts'

/** `topic-3`; directories that are being deleted or moved have another ending (LocalLog). */
const PARTITION_DIR_PATTERN = /^(.+)-(\d+)$/

/** Returns the topic and partition of a folder name, or null if the folder is not a topic's partition. */
export const parsePartitionDirName = (name: string): { readonly topic: string; readonly partition: number } | null => {
  const [, topic, index] = PARTITION_DIR_PATTERN.exec(name) ?? []
  return topic === undefined || index === undefined || topic === '__cluster_metadata'
    ? null
    : { topic, partition: Number(index) }
}

/**
 * Adds to `found` the partitions that are in the high watermark checkpoint but have no folder. Marks all replicas as
 * `crashed` unless the broker has shut down cleanly.
 */
export const completeLogDirReplicas = (
  found: readonly ReplicaOnDisk[],
  highWatermarks: ReadonlyMap<string, number>,
  isClean: boolean,
): readonly ReplicaOnDisk[] => {
  const names = new Set(found.map(formatPartition))
  const missing = [...highWatermarks].flatMap(([name, offset]) => {
    const parsed = names.has(name) ? null : parsePartitionDirName(name)
    return parsed === null ? [] : [buildMissingReplica(parsed.topic, parsed.partition, offset)]
  })
  return [...found, ...missing].map((replica) => (isClean ? replica : { ...replica, crashed: true }))
}

export const CLEAN_SHUTDOWN_FILE = '.kafka_cleanshutdown'
export const HIGH_WATERMARK_FILE = 'replication-offset-checkpoint'
export const LOG_START_FILE = 'log-start-offset-checkpoint'
const EPOCH_CHECKPOINT_FILE = 'leader-epoch-checkpoint'
const PARTITION_METADATA_FILE = 'partition.metadata'

const readFileOrNull = (path: string): Promise<Buffer | null> => readFile(path).catch(onCode(null, 'ENOENT'))

const readChangeTime = async (path: string): Promise<number> =>
  (await stat(path).catch(onCode(null, 'ENOENT')))?.mtimeMs ?? 0

/** A copy may keep the time of the last change, but not that of the creation. */
const readCreationTime = async (path: string): Promise<number | undefined> => {
  const file = await stat(path).catch(onCode(null, 'ENOENT'))
  return file === null ? undefined : Math.max(file.mtimeMs, file.birthtimeMs)
}

const readTextOrNull = async (path: string): Promise<string | null> =>
  (await readFileOrNull(path))?.toString('utf8') ?? null

/** Returns the entries of a CheckpointFile, which begins with a version and a count. Damaged lines are left out. */
const parseCheckpointLines = (text: string | null, entry: RegExp): readonly string[] =>
  (text ?? '')
    .split(/\r?\n/)
    .slice(2)
    .filter((line) => entry.test(line))

/** Parses lines of `topic partition offset`, and returns the offsets by partition name. */
export const parseOffsetCheckpoint = (text: string | null): ReadonlyMap<string, number> =>
  new Map(
    parseCheckpointLines(text, OFFSET_ENTRY_PATTERN).map((line) => {
      const [topic, partition, offset] = line.split(/\s+/)
      return [`${topic}-${partition}`, Number(offset)]
    }),
  )

/** What kdr needs of the files in the folder of one partition. */
interface PartitionFiles {
  readonly name: string
  /** The text of leader-epoch-checkpoint. */
  readonly epochs: string | null
  /** The text of partition.metadata. */
  readonly metadata: string | null
  /** When partition.metadata came to this disk. */
  readonly createdAt?: number | undefined
  readonly firstSegment: string
  /** When a file last entered or left the folder. Omitted if that is not known. */
  readonly changedAt?: number
  /** The last segment. */
  readonly segment: { readonly name: string; readonly end: SegmentEnd; readonly modifiedAt: number }
}

interface LogBeginningFiles {
  /** The name of the first segment. */
  readonly firstSegment: string
  /** The offset in log-start-offset-checkpoint. */
  readonly checkpointed: number | undefined
  readonly firstEpochStart: number | undefined
  readonly hasRunSinceChange: boolean
}

/**
 * Returns the fields that say where a log begins. The checkpoint's offset counts only if it lies before the first local
 * segment, as it does with tiered storage. An offset that kafka-delete-records has set lies within the local segments.
 */
export const pickLogBeginning = ({
  checkpointed,
  firstEpochStart,
  hasRunSinceChange,
  ...files
}: LogBeginningFiles): Pick<ReplicaOnDisk, 'logStart' | 'firstSegment' | 'firstEpochStart' | 'hasRunSinceChange'> => {
  const firstSegment = Number.parseInt(files.firstSegment, 10)
  if (!(firstSegment > 0)) return {}
  return {
    firstSegment,
    ...(firstEpochStart !== undefined && { firstEpochStart }),
    ...(checkpointed !== undefined && checkpointed < firstSegment && { logStart: checkpointed }),
    ...(hasRunSinceChange && (firstEpochStart ?? firstSegment) < firstSegment && { hasRunSinceChange }),
  }
}

interface LogDirCheckpoints extends Readonly<Record<'watermarks' | 'starts', ReadonlyMap<string, number>>> {
  /** When the broker last wrote one. Omitted if that is not known. */
  readonly writtenAt?: number
}

/**
 * Returns the replica that these files describe, or none if the folder is not a partition. `starts` has the log start
 * offsets. `machineSince` is when the machine with the disk has booted, or null if that is not known.
 */
const toReplica = (
  files: PartitionFiles,
  { watermarks, starts, writtenAt: checkpointedAt = 0 }: LogDirCheckpoints,
  machineSince: number | null,
): ReplicaOnDisk[] => {
  const { name, epochs, metadata, segment } = files
  const parsed = parsePartitionDirName(name)
  if (parsed === null) return []

  const epochEntries = parseCheckpointLines(epochs, EPOCH_ENTRY_PATTERN)
  const [epoch, start] = epochEntries.at(-1)?.split(' ') ?? []
  const { end, writtenAt, ...last } = segment.end
  return [
    {
      ...parsed,
      ...last,
      ...pickLogBeginning({
        firstSegment: files.firstSegment,
        checkpointed: starts.get(name),
        firstEpochStart: epochEntries.map((entry) => Number(entry.split(/\s+/)[1]))[0],
        hasRunSinceChange: (files.changedAt ?? Number.POSITIVE_INFINITY) < checkpointedAt,
      }),
      topicId: /^topic_id:\s*(\S+)/m.exec(metadata ?? '')?.[1] ?? null,
      end: end ?? Number(segment.name.slice(0, 20)),
      // Producers set these times, some of them in the future, but no record is newer than the file.
      writtenAt: writtenAt === null ? null : Math.min(writtenAt, segment.modifiedAt),
      modifiedAt: segment.modifiedAt,
      ...(files.createdAt !== undefined && { createdAt: files.createdAt }),
      machineSince,
      highWatermark: watermarks.get(name) ?? null,
      epoch: epoch === undefined ? null : Number(epoch),
      epochStart: start === undefined ? null : Number(start),
      ...pickEarlierEpochs(epochEntries),
    },
  ]
}

const readLocalRange = async ({ path, from, bytes }: FileByteRange): Promise<RangeContent> => {
  try {
    const file = await open(path)
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(bytes), 0, bytes, from).finally(() => file.close())
    return bytesRead === bytes ? buffer : { unread: `${path} became shorter while kdr read it` }
  } catch (error) {
    return { unread: `cannot read ${path}: ${errorMessage(error)}` }
  }
}

const LOCAL_READER: SegmentReader = {
  read: (ranges) => Promise.all(ranges.map(readLocalRange)),
  chunkBytes: MIB,
  fullScanBytes: SHORT_SCAN_BYTES,
  longScanBytes: Number.POSITIVE_INFINITY,
}

const readSegment = async (path: string): Promise<Omit<PartitionFiles['segment'], 'name'>> => {
  const [log, index] = await Promise.all([path, getIndexPath(path)].map((file) => stat(file).catch(() => null)))
  const segment = { path, bytes: log?.size ?? null, indexBytes: index?.size ?? 0 }
  const [end = EMPTY_SEGMENT_END] = await findSegmentEnds([segment], LOCAL_READER)
  return { end, modifiedAt: log?.mtimeMs ?? 0 }
}

const readPartitionFiles = async (folder: string, name: string): Promise<PartitionFiles[]> => {
  const partitionDir = join(folder, name)
  const [names, changedAt, epochs, metadata, createdAt] = await Promise.all([
    readdir(partitionDir),
    readChangeTime(partitionDir),
    readTextOrNull(join(partitionDir, EPOCH_CHECKPOINT_FILE)),
    readTextOrNull(join(partitionDir, PARTITION_METADATA_FILE)),
    readCreationTime(join(partitionDir, PARTITION_METADATA_FILE)),
  ])
  const segments = names.filter((each) => SEGMENT_FILE_PATTERN.test(each))
  const last = segments.sort().at(-1)

  return last === undefined
    ? []
    : [
        {
          name,
          epochs,
          metadata,
          changedAt,
          createdAt,
          firstSegment: segments[0] ?? last,
          segment: { name: last, ...(await readSegment(join(partitionDir, last))) },
        },
      ]
}

/** A broker may hold thousands of partitions. */
const PARALLEL_PARTITION_READS = 32

/** Returns the replicas in one log directory. Throws the file system's errors, except those of a segment. */
export const readLogDirReplicas = async (folder: string): Promise<readonly ReplicaOnDisk[]> => {
  // The watermarks are read before the segments. Otherwise a running broker's watermark could be beyond the log end
  // offset that kdr has read.
  const watermarks = parseOffsetCheckpoint(await readTextOrNull(join(folder, HIGH_WATERMARK_FILE)))
  const starts = parseOffsetCheckpoint(await readTextOrNull(join(folder, LOG_START_FILE)))
  // A running broker keeps writing the first of these files, and a clean shutdown ends with the second.
  const times = [HIGH_WATERMARK_FILE, RECOVERY_POINT_FILE].map((file) => readChangeTime(join(folder, file)))
  const checkpoints = { watermarks, starts, writtenAt: Math.max(...(await Promise.all(times))) }
  const entries = await readdir(folder, { withFileTypes: true })
  const isClean = entries.some(({ name }) => name === CLEAN_SHUTDOWN_FILE)
  const names = entries.filter((entry) => !entry.isFile() && parsePartitionDirName(entry.name) !== null)

  const machineSince = Date.now() - uptime() * 1000
  const found: ReplicaOnDisk[] = []
  for (const some of inChunks(names, PARALLEL_PARTITION_READS)) {
    const part = await Promise.all(some.map(({ name }) => readPartitionFiles(folder, name)))
    found.push(...part.flat().flatMap((files) => toReplica(files, checkpoints, machineSince)))
  }
  return completeLogDirReplicas(found, watermarks, isClean)
}

/**
 * Returns the replicas in a tar of one log directory, whose entries begin with the directory's name. `checkpoint` is
 * the text of its high watermark file, which the caller has read earlier. Throws on a truncated archive.
 */
export const readTarReplicas = async (
  readEntries: TarEntrySource,
  checkpoint: string | null,
  machineSince: number | null,
): Promise<readonly ReplicaOnDisk[]> => {
  const partitions = new Map<string, { -readonly [Key in keyof PartitionFiles]?: PartitionFiles[Key] }>()

  // Splits a path into the entry of the log directory (`name`) and, for a file directly in a partition, that `file`.
  const locate = (path: string) => {
    const [, name = '', file = '', ...below] = path.split('/')
    return parsePartitionDirName(name) === null || below.length > 0 ? { name, file: '' } : { name, file }
  }

  let logStarts: string | null = null
  let isClean = false
  let scanner = new SegmentScanner('', 0)

  // A segment is not kept in memory. Its bytes go to a new `scanner`, whose result the loop below takes.
  const chooseCollector = (path: string, size: number): ChunkCollector | null => {
    const { name, file } = locate(path)
    if (name === LOG_START_FILE) return createChunkCollector()
    if (!SEGMENT_FILE_PATTERN.test(file))
      return file === EPOCH_CHECKPOINT_FILE || file === PARTITION_METADATA_FILE ? createChunkCollector() : null
    scanner = new SegmentScanner(path, size)
    return { add: (part) => scanner.add(part), finish: () => Buffer.alloc(0) }
  }

  for await (const { name: path, content, modifiedAt } of readEntries({
    chooseCollector,
    requireEndMark: true,
  })) {
    const { name, file } = locate(path)
    if (name === LOG_START_FILE) logStarts = content.toString('utf8')
    isClean ||= name === CLEAN_SHUTDOWN_FILE
    const files = partitions.get(name) ?? {}
    if (file === EPOCH_CHECKPOINT_FILE) files.epochs = content.toString('utf8')
    // A tar rounds its times down to a whole second.
    if (file === PARTITION_METADATA_FILE)
      Object.assign(files, { metadata: content.toString('utf8'), createdAt: modifiedAt + 1000 })
    if (SEGMENT_FILE_PATTERN.test(file) && file > (files.segment?.name ?? ''))
      files.segment = { name: file, end: scanner.end, modifiedAt }
    if (SEGMENT_FILE_PATTERN.test(file) && file <= (files.firstSegment ?? file)) files.firstSegment = file
    partitions.set(name, files)
  }

  const [watermarks, starts] = [parseOffsetCheckpoint(checkpoint), parseOffsetCheckpoint(logStarts)]
  const found = [...partitions].flatMap(
    ([name, { epochs = null, metadata = null, firstSegment = '', segment, createdAt }]) =>
      segment === undefined
        ? []
        : toReplica({ name, epochs, metadata, firstSegment, segment, createdAt }, { watermarks, starts }, machineSince),
  )
  return completeLogDirReplicas(found, watermarks, isClean)
}
