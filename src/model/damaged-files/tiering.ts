// Finds the partitions with tiered storage whose leader-epoch-checkpoint is damaged or too short. That is dangerous: a
// leader finds its remote segments by this file, and deletes those that are older than the file's first epoch
// (RemoteLogManager, 3.6 to 4.3). All replicas share these remote segments.
import { parsePartition } from '../partitions.ts'
import {
  classifyFolderName,
  type DataSubfolder,
  findFile,
  isValidEpochCheckpoint,
  isValidOffsetCheckpoint,
  type LogDirFiles,
  listCheckpointEntries,
  listSegments,
  parseFileOffset,
  REMOTE_INDEX_CACHE_DIR,
} from './formats.ts'

export const EPOCH_CHECKPOINT = 'leader-epoch-checkpoint'

export const RESTORE_EPOCHS_BY_HAND =
  `put back ${EPOCH_CHECKPOINT} from another replica, or from the newest segment in the remote store. ` +
  'Do not remove it if the topic is tiered: Kafka then deletes the remote segments'

const NEVER_TIERED_PATTERN = /^__(?:consumer_offsets|transaction_state|remote_log_metadata)-\d+$/

/** Reads the log start offsets by folder. Kafka lists every tiered partition, and others after kafka-delete-records. */
export const readLogStarts = (dir: LogDirFiles): ReadonlyMap<string, number> => {
  const content = findFile(dir, 'log-start-offset-checkpoint')?.content
  const entries = content != null && isValidOffsetCheckpoint(content) ? listCheckpointEntries(content) : []
  return new Map(entries.map(([topic, partition, offset]) => [`${topic}-${partition}`, Number(offset)]))
}

/**
 * Lists the partitions that may be tiered, and whose leader epochs do not reach back to their log start. `dirs` has all
 * log directories of the broker. If `isTiered` does not know a topic, the files decide.
 */
export const listTieredFoldersWithoutEpochs = (
  dir: LogDirFiles,
  dirs: readonly LogDirFiles[],
  isTiered: (topic: string) => boolean | undefined,
): readonly DataSubfolder[] => {
  const hasTiering = dirs.some(({ folders }) => folders.some(({ name }) => name === REMOTE_INDEX_CACHE_DIR))
  const logStarts = readLogStarts(dir)
  return dir.folders.filter((folder) => {
    if (classifyFolderName(folder.name) !== 'active' || NEVER_TIERED_PATTERN.test(folder.name)) return false
    const { content = Buffer.alloc(0) } = findFile(folder, EPOCH_CHECKPOINT) ?? {}
    // A missing file counts as an empty one. One whose content was not read proves nothing.
    if (content === null) return false
    const [firstSegment] = listSegments(folder)
    // If the log starts before its first local segment, the earlier records are in the remote store.
    const beginsRemotely =
      firstSegment !== undefined && (logStarts.get(folder.name) ?? Infinity) < parseFileOffset(firstSegment)
    const isTopicTiered = isTiered(parsePartition(folder.name).topic)
    if (!isValidEpochCheckpoint(content)) return isTopicTiered ?? (hasTiering || beginsRemotely)
    // The log start offset in the checkpoint may be older than the real one, which retention moves. So only a file
    // without any epoch is certain to be too short.
    return (isTopicTiered ?? hasTiering) && beginsRemotely && listCheckpointEntries(content).length === 0
  })
}
