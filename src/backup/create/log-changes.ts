// Checks after the read whether a log was truncated or a topic was recreated meanwhile, and records that as gaps.
import { errorMessage } from '../../errors.ts'
import { type Known, unknown } from '../../model/known.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { KafkaBackupReader } from '../../ports/kafka-backup.ts'
import { type Millis, seconds } from '../../units.ts'
import { GAP_REASON_DELETED, type OffsetGap, type PartitionBackup } from '../format/manifest.ts'
import type { PartitionBackupRows } from '../format/packed-rows.ts'
import type { GroupPositionCounters } from './consumer-groups.ts'
import { toPartitionKey } from './end-offsets.ts'
import type { CreateBackupPorts } from './options.ts'

// An unclean election can truncate a log while kdr reads it. If the log then grows again, it looks complete, but the backup mixes
// records from before and after the election. So kdr asks the leader at the end where the old leader epoch ended.

/** The answer for a deleted topic. The records that kdr read before are right. */
const UNKNOWN_TOPIC_ERROR = 'UNKNOWN_TOPIC_OR_PARTITION'

const EPOCH_API_NAME = 'OffsetForLeaderEpoch'
/** Time for the election of a new leader, if the old one has just died. */
const ELECTION_TIMEOUT_MS = seconds(30)
const RETRY_DELAY_MS = seconds(1)

const PARTITIONS_PER_REQUEST = 5000

type TruncationCheckPorts = Pick<CreateBackupPorts, 'clock'> & { readonly kafka: Pick<CreateBackupPorts['kafka'], 'endOfEpoch'> }
type LeaderEpochQuery = TopicPartition & { readonly epoch: number }
type EpochEndsByPartition = ReadonlyMap<string, Known<bigint>>

const requestEpochEnds = async ({ kafka }: TruncationCheckPorts, rows: readonly LeaderEpochQuery[], signal: AbortSignal): Promise<EpochEndsByPartition> => {
  try {
    return new Map((await kafka.endOfEpoch(rows, signal)).map((answer) => [toPartitionKey(answer), answer.endOffset]))
  } catch (error) {
    signal.throwIfAborted()
    const why = unknown(errorMessage(error), EPOCH_API_NAME)
    return new Map(rows.map((row) => [toPartitionKey(row), why]))
  }
}

const isFinalAnswer = (end: Known<bigint> | undefined): boolean => end !== undefined && (end.known || end.why === UNKNOWN_TOPIC_ERROR)

/** Retries partitions without an answer until the deadline. */
const readEpochEnds = async (
  ports: TruncationCheckPorts,
  rows: readonly LeaderEpochQuery[],
  deadline: Millis,
  signal: AbortSignal,
): Promise<EpochEndsByPartition> => {
  const { clock } = ports
  const ends = new Map<string, Known<bigint>>()
  for (let left = rows; ; ) {
    for (const [key, end] of await requestEpochEnds(ports, left, signal)) ends.set(key, end)
    left = left.filter((one) => !isFinalAnswer(ends.get(toPartitionKey(one))))
    if (left.length === 0 || clock.monotonic() >= deadline) return ends
    await clock.sleep(RETRY_DELAY_MS, signal)
  }
}

/** null if the log was not truncated. */
const findTruncationGap = ({ end, leaderEpoch }: PartitionBackup, epochEnd: Known<bigint>): OffsetGap | null => {
  if (epochEnd.known ? epochEnd.value >= BigInt(end) : epochEnd.why === UNKNOWN_TOPIC_ERROR) return null
  if (!epochEnd.known) return { from: end, to: end, why: `kdr cannot tell whether the log was truncated meanwhile: ${epochEnd.why}` }
  const why = `leader epoch ${leaderEpoch} ends at offset ${epochEnd.value} now: the log was truncated while kdr read it`
  return { from: String(epochEnd.value), to: end, why }
}

/** Adds a gap to each partition whose log was truncated, or may have been. */
export const markTruncatedPartitions = async (ports: TruncationCheckPorts, partitions: PartitionBackupRows, signal: AbortSignal): Promise<void> => {
  const deadline = ports.clock.monotonic() + ELECTION_TIMEOUT_MS
  const gaps = new Map<string, OffsetGap>()
  let read: PartitionBackup[] = []
  const checkChunk = async (): Promise<void> => {
    const ends = await readEpochEnds(
      ports,
      read.map(({ topic, partition, leaderEpoch }) => ({ topic, partition, epoch: leaderEpoch })),
      deadline,
      signal,
    )
    for (const one of read) {
      const gap = findTruncationGap(one, ends.get(toPartitionKey(one)) ?? unknown('no answer', EPOCH_API_NAME))
      if (gap !== null) gaps.set(toPartitionKey(one), gap)
    }
    read = []
  }
  for (const one of partitions.list()) {
    if (one.records > 0) read.push(one)
    if (read.length >= PARTITIONS_PER_REQUEST) await checkChunk()
  }
  if (read.length > 0) await checkChunk()
  if (gaps.size === 0) return
  partitions.change((one) => {
    const gap = gaps.get(toPartitionKey(one))
    return gap === undefined ? one : { ...one, gaps: [...one.gaps, gap] }
  })
}

// Handles topics that were deleted and recreated while kdr read them. Fetches use the name, so the records may come from both
// topics, and kdr keeps none of them. If a topic only seemed to be deleted, its unread records become a gap.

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

const hasDeletedGap = ({ gaps }: PartitionBackup): boolean => gaps.some(({ why }) => why.startsWith(GAP_REASON_DELETED))

/** The topic still exists: a leader that has just started may not know every topic yet. */
const relabelDeletedGaps = (one: PartitionBackup): PartitionBackup => ({
  ...one,
  gaps: one.gaps.map((gap) => (gap.why.startsWith(GAP_REASON_DELETED) ? { ...gap, why: 'the topic exists, but its leader did not know it yet' } : gap)),
})

/** Several brokers answer with all partitions of these topics. */
const TOPICS_PER_REQUEST = 1000

/** The current ids of topics that exist or may exist; null for an unknown id. */
const readTopicIds = async (
  backup: Pick<KafkaBackupReader, 'topics'>,
  names: readonly string[],
  incomplete: string[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, string | null>> => {
  const ids = new Map<string, string | null>()
  try {
    for (let at = 0; at < names.length; at += TOPICS_PER_REQUEST) {
      const { topics, missing } = await backup.topics(names.slice(at, at + TOPICS_PER_REQUEST), signal)
      for (const { topic, error } of missing) if (error !== UNKNOWN_TOPIC_ERROR) ids.set(topic, null)
      for (const { name, id } of topics) ids.set(name, id)
    }
    return ids
  } catch (error) {
    signal.throwIfAborted()
    incomplete.push(`kdr cannot tell whether a topic was recreated meanwhile: ${errorMessage(error)}`)
    return new Map()
  }
}

/** Changes the partitions of recreated topics. For a deleted topic that was not recreated, the records are right. */
export const discardRecreatedTopics = async (
  backup: Pick<KafkaBackupReader, 'topics'>,
  read: {
    readonly topics: readonly string[]
    readonly partitions: PartitionBackupRows
    readonly counters: GroupPositionCounters
    readonly incomplete: string[]
  },
  signal: AbortSignal,
): Promise<void> => {
  const currentIds = await readTopicIds(backup, read.topics, read.incomplete, signal)
  read.partitions.change((one) => {
    const id = currentIds.get(one.topic) ?? null
    if (id === null || one.topicId === null || id === one.topicId) return currentIds.has(one.topic) && hasDeletedGap(one) ? relabelDeletedGaps(one) : one
    read.counters.get(toPartitionKey(one))?.reset()
    return discardRecords(one)
  })
}
