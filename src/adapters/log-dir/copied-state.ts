// Decides what changes in a log directory when kdr copies a replica from one stopped broker (the source) to another
// (the target), so that the copy behaves like the original. The lists below cover every file in which Kafka 3.5 to 4.4
// keeps state about a partition (LogManager, LogLoader, LogCleanerManager and ReplicaManager).
//
// Files in the partition's folder. The target's old folder is moved aside as a whole, so none of its files stays in
// use.
// - `.log`: copied with its time of change. Retention goes by that time where records have no timestamp.
// - `.index`, `.timeindex`: left out. Without them Kafka recovers each segment, even after a clean shutdown, and cuts
//   off a torn last batch. The indexes of an open segment would also be 20 MiB of zeros.
// - `.txnindex`: copied. The recovery builds it again from the segment.
// - `.snapshot` (producer state): copied. The oldest one knows producers and open transactions from before the first
//   segment. Kafka builds the later ones again.
// - `leader-epoch-checkpoint`: copied. It has epochs without records, and those of tiered segments.
// - `partition.metadata`: copied. It has the topic id.
// - `.swap`, `.cleaned`: copied, both kinds. A `.swap` file may have the only copy of compacted records, and a
//   `.cleaned` file tells Kafka that the swap is incomplete.
// - `.deleted`: left out, because Kafka deletes these at its start.
// - `.tmp`, `remote_log_snapshot`: copied, and without effect. Kafka reads no `.tmp` file, and has not written the
//   other one since tiered storage became usable in 3.6.
//
// Checkpoint files, which have one line for each partition. `planCheckpoints` sets the lines of copied partitions to:
// - `recovery-point-offset-checkpoint`: 0, so that Kafka checks every segment.
// - `cleaner-offset-checkpoint`: 0. Below that offset the cleaner removes tombstones without looking for the values
//   that they delete, so deleted keys would come back. Kafka merges this file of all log directories, so each one
//   changes.
// - `log-start-offset-checkpoint`: the source's line, or none. A lower offset brings back records that were deleted on
//   request. A higher one hides records, also tiered ones, and Kafka empties a log that ends before it.
// - `replication-offset-checkpoint` (high watermark): the higher of both lines. Consumers read up to it, and the
//   target's line may be the only proof of lost records. That line does not count if the old folder was another
//   topic's.
//
// Other entries of the log directory:
// - `TOPIC-N.ID-future` of the target: moved aside. It is a copy of the old replica on its way to another disk, and
//   since 3.7 a starting broker may replace the current folder with it (LogManager.recoverAbandonedFutureLogs).
// - `-delete` and `-stray` folders: left alone. Kafka never serves them again.
// - `.kafka_cleanshutdown`: left alone. Without it, the broker would lose its place among the eligible leader replicas
//   of all partitions (KIP-966), and the missing indexes already cause the recovery.
// - `remote-log-index-cache`: left alone. Its files belong to remote segments, which all replicas share.
// - `meta.properties`, `.lock`, `bootstrap.checkpoint`, `__cluster_metadata-0`: left alone. They belong to the node.

import { RECOVERY_POINT_FILE } from '../nodes/data-folders.ts'
import { HIGH_WATERMARK_FILE, LOG_START_FILE, type parseOffsetCheckpoint, parsePartitionDirName } from './replicas.ts'

export const CLEANER_OFFSET_FILE = 'cleaner-offset-checkpoint'
export const SOURCE_CHECKPOINTS = [LOG_START_FILE, HIGH_WATERMARK_FILE] as const
export const TARGET_CHECKPOINTS = [RECOVERY_POINT_FILE, CLEANER_OFFSET_FILE, ...SOURCE_CHECKPOINTS] as const

export const isCopiedFile = (name: string): boolean => !/\.(?:index|timeindex|deleted)$/.test(name)

/** Returns the partition that a `-future` folder belongs to, or null for any other folder. */
export const parseFutureFolder = (name: string): string | null => /^(.+-\d+)\.[^.]+-future$/.exec(name)?.[1] ?? null

/** The offsets in the checkpoint files of one log directory, by file and partition. */
export type Checkpoints = ReadonlyMap<string, ReturnType<typeof parseOffsetCheckpoint>>

export interface CopiedPartition {
  readonly name: string
  /** The log end offset of the copy. */
  readonly end: number
  /** The checkpoints of the log directory that it comes from. */
  readonly source: Checkpoints
  /** The folder that it replaces has another topic id. */
  readonly replacesOtherTopic: boolean
}

/**
 * Returns the offset that the checkpoint `file` must have for a copied partition, or undefined for no line. `ofTarget`
 * is the offset that the target had before. The header gives the reason for each file.
 */
const chooseOffset = (file: string, ofTarget: number | undefined, copied: CopiedPartition): number | undefined => {
  const ofSource = copied.source.get(file)?.get(copied.name)
  if (file === LOG_START_FILE) return ofSource
  if (file !== HIGH_WATERMARK_FILE) return ofTarget === undefined ? undefined : 0
  const ofSameTopic = copied.replacesOtherTopic ? undefined : ofTarget
  return ofSource === undefined ? ofSameTopic : Math.max(ofSameTopic ?? 0, Math.min(ofSource, copied.end))
}

/** Formats a checkpoint file: a version, a count, and lines of `topic partition offset` (CheckpointFile). */
const formatOffsetCheckpoint = (offsets: ReadonlyMap<string, number>): string => {
  const lines = [...offsets].flatMap(([name, offset]) => {
    const parsed = parsePartitionDirName(name)
    return parsed === null ? [] : [`${parsed.topic} ${parsed.partition} ${offset}`]
  })
  return ['0', lines.length, ...lines, ''].join('\n')
}

/** Returns the new text of each of the target's checkpoint files that has to change. */
export const planCheckpoints = (
  target: Checkpoints,
  partitions: readonly CopiedPartition[],
): readonly { readonly file: string; readonly text: string }[] =>
  [...target].flatMap(([file, before]) => {
    const after = new Map(before)
    for (const copied of partitions) {
      const offset = chooseOffset(file, before.get(copied.name), copied)
      if (offset === undefined) after.delete(copied.name)
      else after.set(copied.name, offset)
    }
    const hasChanged = partitions.some(({ name }) => before.get(name) !== after.get(name))
    return hasChanged ? [{ file, text: formatOffsetCheckpoint(after) }] : []
  })
