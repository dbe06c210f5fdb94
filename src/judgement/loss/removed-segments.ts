// Finds replicas whose oldest segments were removed by hand, as some guides for full disks advise. Kafka takes such a
// replica back into the ISR. When it leads, the followers raise their log start offset to its own, and the old records
// are gone everywhere.
//
// Replicas also begin at different offsets for ordinary reasons, such as retention. But whenever Kafka moves a log
// start itself, it cuts leader-epoch-checkpoint at that offset (UnifiedLog.maybeIncrementLogStartOffset). So leader
// epochs that begin before the first segment are the trace of a removal. The trace survives restarts, until Kafka next
// moves the start. Tiered logs look like that every day, and are left out.

import type { Message } from '../../model/advice.ts'
import {
  classifyFolderName,
  findFile,
  isValidEpochCheckpoint,
  type LogDirFiles,
  listCheckpointEntries,
  listSegments,
  parseFileOffset,
} from '../../model/damaged-files/formats.ts'
import { EPOCH_CHECKPOINT, readLogStarts } from '../../model/damaged-files/tiering.ts'
import type { ReplicaOnDisk } from '../../model/disks.ts'
import { formatPartition, parsePartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { FollowUp } from '../../model/verdict.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { type Instant, minutes, plural } from '../../units.ts'
import { isTopicTiered } from './tiering.ts'

/** What the files of a replica say about the beginning of its log. */
export type LogBeginning = Pick<
  ReplicaOnDisk,
  'topic' | 'partition' | 'end' | 'logStart' | 'firstSegment' | 'firstEpochStart' | 'hasRunSinceChange'
>

/** Without the topic's settings, the checkpoint of the log start tells a tiered log. */
const isTiered = (now: Survey, { topic, logStart }: LogBeginning): boolean =>
  now.partitions.known && now.partitions.value.topic(topic)?.cleanupPolicy.known
    ? isTopicTiered(now, topic) === true
    : logStart !== undefined

/**
 * Returns the offset from which the log lacks segments that Kafka has not deleted, or null if it lacks none. A log with
 * records but without leader epochs has lost more than segments, and may lack everything from 0 on.
 */
export const findRemovedFrom = (now: Survey, log: LogBeginning): number | null => {
  const { firstSegment = 0, firstEpochStart, end } = log
  if (firstSegment === 0 || isTiered(now, log)) return null
  if (firstEpochStart === undefined) return end > firstSegment ? 0 : null
  return firstEpochStart < firstSegment ? firstEpochStart : null
}

/** Reads the beginning of each partition's log from the small files of a broker's log directories. */
export const listLogBeginnings = (dirs: readonly LogDirFiles[]): readonly LogBeginning[] =>
  dirs.flatMap((dir) => {
    const logStarts = readLogStarts(dir)
    return dir.folders.flatMap((folder): LogBeginning[] => {
      const [first, last = first] = listSegments(folder)
      if (classifyFolderName(folder.name) !== 'active' || first === undefined || last === undefined) return []
      const { content = null } = findFile(folder, EPOCH_CHECKPOINT) ?? {}
      const [entry] = content !== null && isValidEpochCheckpoint(content) ? listCheckpointEntries(content) : []
      const [firstSegment, logStart = Number.POSITIVE_INFINITY] = [parseFileOffset(first), logStarts.get(folder.name)]
      return [
        {
          ...parsePartition(folder.name),
          firstSegment,
          // The segments are not read, so this is only a lower bound.
          end: parseFileOffset(last) + Math.sign(last.bytes),
          ...(entry !== undefined && { firstEpochStart: Number(entry[1]) }),
          ...(logStart < firstSegment && { logStart }),
        },
      ]
    })
  })

// The next part compares a replica with a leader that serves.

/** A replica that may lack old records. */
export interface LateReplica extends TopicPartition {
  readonly broker: number
  /** The log start offset. */
  readonly start: number
  /** Whether its disk has the trace of a removal. */
  readonly hasTrace: boolean
}

/** A replica that lacks the records from `from` up to its start, which its leader has and Kafka must keep. */
export interface TrimmedReplica extends LateReplica {
  readonly leader: number
  readonly from: number
}

/** A running broker with such replicas. */
export interface TrimmedBroker {
  readonly broker: number
  readonly replicas: readonly TrimmedReplica[]
  /** Whether its recovery would repair a replica: the disk shows the removal, and kdr may keep the broker stopped. */
  readonly isRepairable: boolean
  readonly repair: FollowUp<Message>
}

/** Lists the logs of a broker that lack segments which Kafka has not deleted. */
export const listLateReplicas = (now: Survey, broker: number, logs: Iterable<LogBeginning>): readonly LateReplica[] =>
  [...logs]
    .filter((log) => findRemovedFrom(now, log) !== null)
    .map(({ topic, partition, firstSegment = 0, firstEpochStart }) => ({
      topic,
      partition,
      broker,
      start: firstSegment,
      hasTrace: firstEpochStart !== undefined,
    }))

export const RETENTION_SETTINGS = ['cleanup.policy', 'retention.ms', 'retention.bytes'] as const

/** kdr's clock may be behind those of the brokers by this much. */
const MAX_RETENTION_CLOCK_SKEW_MS = minutes(10)

interface Retention {
  /** Kafka must still have every record of this time or later. */
  readonly keepsSince: Instant
  /** Kafka may also delete younger records, because the log has a size limit. */
  readonly hasSizeLimit: boolean
}

export const parseRetention = (settings: ReadonlyMap<string, string | null>, now: Instant): Retention => {
  const readLimit = (key: (typeof RETENTION_SETTINGS)[number]): number =>
    (settings.get('cleanup.policy') ?? 'delete').includes('delete') ? Number(settings.get(key) ?? -1) : -1
  const maxAge = readLimit('retention.ms')
  return {
    keepsSince: maxAge < 0 ? 0 : Math.max(0, now - maxAge + MAX_RETENTION_CLOCK_SKEW_MS),
    hasSizeLimit: readLimit('retention.bytes') >= 0,
  }
}

export const describeTrimmedReplica = (replica: TrimmedReplica): string =>
  `broker ${replica.broker} lacks the oldest ${plural(replica.start - replica.from, 'record')} of ` +
  `${formatPartition(replica)}, which broker ${replica.leader} has`

// The last part compares the disks of a partition without a leader.

type BrokerLog = LogBeginning & { readonly broker: number }

/** Old records that the next leader lacks, whichever replica with the newest records is elected. */
export interface OldestRecords {
  readonly from: number
  readonly records: number
  /** A broker that has some of them but lacks the newest records, or null if no disk has any. */
  readonly keptOn: number | null
}

interface BeginningComparison<Log> {
  /** The offset from which Kafka should have every record, or null if no log lacks any. */
  readonly oldestOffset: number | null
  /** The logs that begin later than another one which has the newest records too, each with that other log. */
  readonly trimmed: readonly { readonly copy: Log; readonly ahead: Log; readonly records: number }[]
  readonly lostOldest: OldestRecords | null
}

/** Compares where these logs of one partition begin. `longest` are those that have the newest records. */
export const compareBeginnings = <Log extends BrokerLog>(
  now: Survey,
  logs: readonly Log[],
  longest: readonly Log[],
): BeginningComparison<Log> => {
  const hasRemoval = (log: Log) => findRemovedFrom(now, log) !== null
  const same = { oldestOffset: null, trimmed: [], lostOldest: null }
  if (!logs.some(hasRemoval)) return same

  // Records that Kafka has deleted from one replica are no loss on another.
  const from = Math.max(...logs.map((log) => findRemovedFrom(now, log) ?? log.firstSegment ?? 0))
  const getStart = (log: Log) => (hasRemoval(log) ? Math.max(from, log.firstSegment ?? 0) : from)
  const [best] = longest.toSorted((a, b) => getStart(a) - getStart(b))
  if (best === undefined) return same

  const start = getStart(best)
  const trimmed = logs
    .filter((log) => getStart(log) > start)
    .map((copy) => ({ copy, ahead: best, records: getStart(copy) - start }))
  const holder = logs.find((log) => getStart(log) < Math.min(start, log.end))
  // If the broker has run since the removal and no disk has the records, they were lost before this failure.
  const isNew = longest.some((log) => log.firstEpochStart !== undefined && log.hasRunSinceChange !== true)
  const lostOldest =
    start > from && (holder !== undefined || isNew)
      ? { from, records: start - from, keptOn: holder?.broker ?? null }
      : null
  if (lostOldest !== null) return { oldestOffset: from, trimmed, lostOldest }
  return { oldestOffset: trimmed.length > 0 ? start : null, trimmed, lostOldest }
}

/** A leader that serves although its oldest segments, from `from` up to `start`, were removed. */
export interface TrimmedLeader {
  readonly from: number
  readonly start: number
}

/** Returns the records that this log still has, and deletes when it follows that leader. Null if there are none. */
export const findRecordsBeforeLeader = (log: BrokerLog, leader: TrimmedLeader): OldestRecords | null => {
  const from = Math.max(leader.from, log.firstSegment ?? 0, log.firstEpochStart ?? 0)
  const records = Math.min(leader.start, log.end) - from
  return records > 0 ? { from, records, keptOn: log.broker } : null
}
