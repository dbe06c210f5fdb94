// After a backup has read its records, checks whether a log was truncated or a topic was recreated meanwhile, and
// records the affected offsets as gaps.
import { inChunks } from '../../collections.ts'
import { errorMessage, unlessAborted } from '../../errors.ts'
import { type Known, unknown } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import { poll } from '../../ports/retry.ts'
import { type Millis, seconds } from '../../units.ts'
import { PARTITIONS_PER_EPOCH_REQUEST } from '../continuation/compare-logs.ts'
import type { InconsistentApplication, OffsetGap, PartitionBackup } from '../format/manifest.ts'
import type { PartitionBackupRows } from '../format/packed-rows.ts'
import { decodeGap } from '../format/stored-reasons.ts'
import type { GroupPositionCounters } from './consumer-groups.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import type { CreateBackupPorts } from './options.ts'

/** Kafka's error for a deleted topic. The records that kdr read before the deletion are still valid. */
const UNKNOWN_TOPIC_ERROR = 'UNKNOWN_TOPIC_OR_PARTITION'

const EPOCH_API_NAME = 'OffsetForLeaderEpoch'
/** Time for the election of a new leader, if the old one has just died. */
const NEW_LEADER_TIMEOUT_MS = seconds(30)
const LOG_CHANGE_RETRY_DELAY_MS = seconds(1)

const isFinalAnswer = (end: Known<bigint> | undefined): boolean =>
  end !== undefined && (end.known || end.why === UNKNOWN_TOPIC_ERROR)

/**
 * Asks each leader where the partition's leader epoch ended. Partitions without an answer are retried until the
 * deadline.
 */
const readEpochEnds = async (
  { kafka, clock }: CreateBackupPorts,
  partitions: readonly PartitionBackup[],
  deadline: Millis,
  signal: AbortSignal,
) => {
  const ends = new Map<string, Known<bigint>>()
  let unanswered = partitions.map(({ topic, partition, leaderEpoch }) => ({ topic, partition, epoch: leaderEpoch }))
  const toUnknown = (error: unknown) =>
    unanswered.map((row) => ({ ...row, endOffset: unknown(errorMessage(error), EPOCH_API_NAME) }))

  const requestUnanswered = async (): Promise<void> => {
    for (const answer of await kafka.endOfEpoch(unanswered, signal).catch(unlessAborted(signal, toUnknown)))
      ends.set(formatPartition(answer), answer.endOffset)
    unanswered = unanswered.filter((row) => !isFinalAnswer(ends.get(formatPartition(row))))
  }

  await poll(clock, requestUnanswered, {
    until: () => unanswered.length === 0,
    every: LOG_CHANGE_RETRY_DELAY_MS,
    timeout: deadline - clock.monotonic(),
    signal,
  })
  return ends
}

function* filterWithRecords(partitions: PartitionBackupRows): Generator<PartitionBackup> {
  for (const one of partitions.list()) if (one.records > 0) yield one
}

/** Returns the gap that a truncation has or may have caused, or null if the log was not truncated. */
const findTruncationGap = ({ end, leaderEpoch }: PartitionBackup, epochEnd: Known<bigint>): OffsetGap | null => {
  if (epochEnd.known ? epochEnd.value >= BigInt(end) : epochEnd.why === UNKNOWN_TOPIC_ERROR) return null
  if (!epochEnd.known)
    return { from: end, to: end, why: `kdr cannot tell whether the log was truncated meanwhile: ${epochEnd.why}` }
  const from = String(epochEnd.value)
  const why = `leader epoch ${leaderEpoch} ends at offset ${from} now: the log was truncated while kdr read it`
  return { from, to: end, why }
}

/**
 * Adds a gap to each partition whose log was truncated during the read, or may have been.
 *
 * An unclean election can truncate a log while kdr reads it. If the log then grows again, it looks complete, but the
 * backup mixes records from before and after the election. So kdr asks the leader at the end where the old leader epoch
 * ended.
 */
export const markTruncatedPartitions = async (
  ports: CreateBackupPorts,
  partitions: PartitionBackupRows,
  signal: AbortSignal,
): Promise<void> => {
  const deadline = ports.clock.monotonic() + NEW_LEADER_TIMEOUT_MS
  const gaps = new Map<string, OffsetGap>()
  for (const chunk of inChunks(filterWithRecords(partitions), PARTITIONS_PER_EPOCH_REQUEST)) {
    const ends = await readEpochEnds(ports, chunk, deadline, signal)
    for (const one of chunk) {
      const gap = findTruncationGap(one, ends.get(formatPartition(one)) ?? unknown('no answer', EPOCH_API_NAME))
      if (gap !== null) gaps.set(formatPartition(one), gap)
    }
  }
  if (gaps.size === 0) return

  partitions.change((one) => {
    const gap = gaps.get(formatPartition(one))
    return gap === undefined ? one : { ...one, gaps: [...one.gaps, gap] }
  })
}

// Handles topics that were deleted and recreated while kdr read them. Fetches use the name, so the records may come
// from both topics, and kdr keeps none of them. If a topic only seemed to be deleted, its unread records become a gap.

const discardRecords = (one: PartitionBackup): PartitionBackup => ({
  ...one,
  records: 0,
  bytes: 0,
  minTimestamp: -1,
  maxTimestamp: -1,
  largestBatch: 0,
  holes: 0,
  gaps: [{ from: one.start, to: one.end, why: 'the topic was deleted and recreated while kdr read it' }],
  segments: [],
})

const hasDeletedGap = ({ gaps }: PartitionBackup): boolean => gaps.some((gap) => decodeGap(gap) === 'deleted')

/** Corrects the reason of gaps in a topic that only seemed deleted. A new leader may not know every topic yet. */
const relabelDeletedGaps = (one: PartitionBackup): PartitionBackup => ({
  ...one,
  gaps: one.gaps.map((gap) =>
    decodeGap(gap) === 'deleted' ? { ...gap, why: 'the topic exists, but its leader did not know it yet' } : gap,
  ),
})

/** The most topics in one metadata request. Several brokers each answer with all partitions of these topics. */
const TOPIC_IDS_PER_REQUEST = 1000

/** Describes the records to read, for a whole backup or for one shard. */
export interface RecordReadJob {
  readonly topics: readonly string[]
  readonly plans: readonly PartitionReadPlan[]
  readonly counters: GroupPositionCounters
  /** The list to which the reader adds the reasons why the backup is incomplete, apart from gaps. */
  readonly incomplete: string[]
  /**
   * Called if Kafka has deleted or compacted records before kdr could read them, and an application needs them to be
   * consistent at the backup's cut. It may throw, to stop the backup.
   */
  readonly onCutLost: (application: InconsistentApplication) => void
}

/** Returns the current id of each topic that still exists. If kdr could not describe a topic, its id is null. */
const readCurrentTopicIds = async (
  { backup }: CreateBackupPorts,
  { topics: all, incomplete }: RecordReadJob,
  signal: AbortSignal,
) => {
  const ids = new Map<string, string | null>()
  try {
    for (const names of inChunks(all, TOPIC_IDS_PER_REQUEST)) {
      const { topics, missing } = await backup.topics(names, signal)
      for (const { topic, error } of missing) if (error !== UNKNOWN_TOPIC_ERROR) ids.set(topic, null)
      for (const { name, id } of topics) ids.set(name, id)
    }
  } catch (error) {
    signal.throwIfAborted()
    incomplete.push(`kdr cannot tell whether a topic was recreated meanwhile: ${errorMessage(error)}`)
    ids.clear()
  }
  return ids
}

/** Discards the records of topics that were recreated during the read. Those of a topic that was only deleted stay. */
export const discardRecreatedTopics = async (
  ports: CreateBackupPorts,
  job: RecordReadJob,
  partitions: PartitionBackupRows,
  signal: AbortSignal,
) => {
  const currentIds = await readCurrentTopicIds(ports, job, signal)
  partitions.change((one) => {
    const id = currentIds.get(one.topic) ?? null
    if (id === null || one.topicId === null || id === one.topicId)
      return currentIds.has(one.topic) && hasDeletedGap(one) ? relabelDeletedGaps(one) : one
    job.counters.get(formatPartition(one))?.reset()
    return discardRecords(one)
  })
}
