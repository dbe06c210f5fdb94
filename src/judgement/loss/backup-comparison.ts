// Compares the logs on disks with a backup, by topic id, leader epoch and offset. An old copy of the disks, such as a
// snapshot, is consistent in itself: only a backup shows what it lacks. A log's `epoch` is the latest leader epoch that
// it knows, and `epochStart` is the offset at which that epoch began.
import type { BackedUpLog, BackedUpLogs } from '../../backup/choose/newest-logs.ts'
import { joinTruncated, sumBy, unique } from '../../collections.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import type { ReplicaOnDisk } from '../../model/disks.ts'
import { formatPartition } from '../../model/partitions.ts'
import { plural } from '../../units.ts'

export type ComparedLog = Pick<ReplicaOnDisk, 'topic' | 'partition' | 'topicId' | 'end'> &
  Partial<Pick<ReplicaOnDisk, 'epoch' | 'epochStart' | 'writtenAt'>>

/** Records of one partition that the backup has and no disk has. */
interface LackingRecords {
  readonly topic: string
  readonly partition: number
  /** The number of these records, counted in offsets. */
  readonly records: number
  /** No disk has this log. Its topic may also have been deleted on purpose. */
  readonly isAbsent: boolean
}

export interface BackupComparison {
  /** One entry for each partition that has records only in the backup. */
  readonly lacking: readonly LackingRecords[]
  /** Topics of which the disks have records that the backup lacks, or may lack. */
  readonly unsaved: readonly string[]
  /** At least one log on the disks continues after its end in the backup. */
  readonly hasLaterRecords: boolean
}

/** Whether both logs may belong to the same topic: their topic ids are equal, or one is not known. */
const isSameLog = (backedUp: BackedUpLog, { topicId }: ComparedLog): boolean =>
  backedUp.topicId === null || topicId === null || backedUp.topicId === topicId

/**
 * Returns the offset up to which the log can have the same records as the backup. Records of a later epoch than the
 * backup knows are different records, even at the same offsets.
 */
const findSharedEnd = ({ leaderEpoch }: BackedUpLog, { end, epoch, epochStart }: ComparedLog): number =>
  leaderEpoch >= 0 && (epoch ?? -1) > leaderEpoch ? Math.min(end, epochStart ?? end) : end

/**
 * Whether the backup has every record of this log. Offsets and epochs alone do not prove that, because a broker that
 * was started on an old disk reuses them. So the log's last write (`writtenAt`) must also be no later than the backup
 * (`until`).
 */
const isContainedIn = (backedUp: BackedUpLog | undefined, log: ComparedLog): boolean =>
  backedUp?.isWhole === true &&
  isSameLog(backedUp, log) &&
  log.end <= Math.min(backedUp.end, findSharedEnd(backedUp, log)) &&
  (log.writtenAt ?? 0) <= backedUp.until

/**
 * Lists the logs that the disks must have. A restore gives a topic a new id, and maybe new offsets. If the disks have
 * that id, they must reach as far as the restore has loaded.
 */
const listExpectedLogs = (backup: BackedUpLogs, logs: readonly ComparedLog[]): readonly BackedUpLog[] => {
  const onDisks = new Set(logs.map(({ topicId }) => topicId))
  const backedUpIds = new Map(backup.logs.map(({ topic, topicId }) => [topic, topicId]))
  const replacements = new Map(
    (backup.restored ?? [])
      .filter(({ topic, id }) => onDisks.has(id) && (backedUpIds.get(topic) ?? id) !== id)
      .map(({ topic, logs }) => [topic, logs]),
  )
  return [...backup.logs.filter(({ topic }) => !replacements.has(topic)), ...[...replacements.values()].flat()]
}

/**
 * Compares the backup with `logs`, the replicas on all disks. `isCompared` selects the partitions for which `logs` is
 * conclusive: it has their replicas, or proves that there are none.
 */
export const compareWithBackup = (
  backup: BackedUpLogs,
  logs: readonly ComparedLog[],
  isCompared: (backedUp: BackedUpLog) => boolean = () => true,
): BackupComparison => {
  const byPartition = Map.groupBy(logs, formatPartition)
  const backedUpLogs = new Map(backup.logs.map((backedUp) => [formatPartition(backedUp), backedUp]))
  const listCopies = (backedUp: BackedUpLog) =>
    (byPartition.get(formatPartition(backedUp)) ?? []).filter((log) => isSameLog(backedUp, log))
  const lacking = listExpectedLogs(backup, logs)
    .filter(isCompared)
    .flatMap((backedUp) => {
      const ends = listCopies(backedUp).map((log) => findSharedEnd(backedUp, log))
      const records = backedUp.end - Math.max(backedUp.start, ...ends)
      return records > 0
        ? [{ topic: backedUp.topic, partition: backedUp.partition, records, isAbsent: ends.length === 0 }]
        : []
    })
  const unsaved = logs.filter((log) => log.end > 0 && !isContainedIn(backedUpLogs.get(formatPartition(log)), log))

  return {
    lacking,
    unsaved: unique(unsaved.map(({ topic }) => topic)).filter(backup.needsTopic),
    hasLaterRecords: backup.logs.some((backedUp) => listCopies(backedUp).some(({ end }) => end > backedUp.end)),
  }
}

/**
 * Lists the records that only the backup has. The list is empty in one special case: the disks have newer records than
 * the backup, and lack only whole logs. The disks are then not an old copy, so those topics must have been deleted on
 * purpose.
 */
export const listLackingRecords = ({ lacking, hasLaterRecords }: BackupComparison): readonly LackingRecords[] =>
  hasLaterRecords && lacking.every(({ isAbsent }) => isAbsent) ? [] : lacking

export const countLackingRecords = (lacking: readonly LackingRecords[]): number =>
  sumBy(lacking, ({ records }) => records)

const listTopics = (logs: readonly { readonly topic: string }[]): readonly string[] =>
  unique(logs.map(({ topic }) => topic))

export const describeLackingRecords = (backup: string, lacking: readonly LackingRecords[]): string =>
  `the disks lack ${plural(countLackingRecords(lacking), 'record')} of ${joinTruncated(listTopics(lacking))} that ${backup} has` +
  (lacking.every(({ isAbsent }) => isAbsent) ? ' (unless these topics were deleted on purpose)' : '')

const MAX_TOPIC_FLAGS = 10

/** Returns the command that restores these topics under other names, because clients may have reused their offsets. */
export const formatRestoreBesideCommand = (backup: string, logs: readonly { readonly topic: string }[]): Message => {
  const topics = listTopics(logs)
  const flags = topics.length > MAX_TOPIC_FLAGS ? [] : topics.flatMap((topic) => ['--topic', topic])
  return kdr('backup', 'restore', backup, 'all', ...flags, '--no-groups', '--topic-prefix', 'restored.')
}

export const adviseRestoringRest = (backup: string, lacking: readonly LackingRecords[]): Message =>
  advise`to restore them into new topics: ${formatRestoreBesideCommand(backup, lacking)}`
