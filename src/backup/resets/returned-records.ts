// Answers for each partition whether the records of a backup are back in the cluster. The diagnosis, the notes that
// release a backup to the prune, and the pause of kdr protect all ask `checkReturnedRecords`.
//
// Offsets alone prove no return, because new records reach the old offsets too. So kdr also looks for the backup's
// newest record by its timestamp, which a restore keeps. That needs only manifests, and no permission to read records.

import { inChunks, sumBy } from '../../collections.ts'
import type { PartitionTable } from '../../model/partitions.ts'
import type { KafkaReader, OffsetResult, TopicPartition } from '../../ports/kafka.ts'
import type { Instant } from '../../units.ts'
import { PARTITIONS_PER_EPOCH_REQUEST, toLogPartition } from '../continuation/compare-logs.ts'
import { createPartitionFinder } from '../format/manifest-index.ts'
import { listStoredPartitions, type StoredPartition } from '../read/stored-partitions.ts'
import type { DeletedRange, RestoreArchive } from '../restore/options.ts'
import { mapDeletedRanges } from '../restore/retained.ts'

/** What a chain has of one partition. Offsets and epoch are those of the last archive with any of its records. */
export interface BackedUpLog extends TopicPartition {
  readonly topicId: string | null
  readonly logStart: number
  readonly end: number
  /** The epoch is -1 if the backup does not know it. */
  readonly leaderEpoch: number
  /** The least number of records that a restore of the chain loads. */
  readonly records: number
  /** The latest timestamp in that last archive, or -1 if its records have none. */
  readonly newestAt: Instant
  /** The latest timestamp in the whole chain. Timestamps need not rise, so it may be later than `newestAt`. */
  readonly maxTimestamp: Instant
}

/** Whether these are only the last archives of a chain. */
export const lacksChainStart = ([first]: readonly RestoreArchive[]): boolean =>
  first?.manifest.backup_type === 'incremental'

const countRetainedRecords = ({ records, segments }: StoredPartition, deleted: DeletedRange | undefined): number => {
  if (deleted === undefined || deleted.isExact) return records - (deleted?.records ?? 0)
  // The log start divides a segment with offsets that have no record. Only its last record is certain to be left.
  return 1 + sumBy(segments, ({ segment }) => (BigInt(segment.baseOffset) < deleted.end ? 0 : segment.records))
}

/**
 * Lists the partitions of these topics with records that Kafka still had at the last backup. Without the chain's start, each offset that the
 * log still had counts as a record, and kdr does not know the newest record of a quiet partition.
 */
export const listBackedUpLogs = (
  chain: readonly RestoreArchive[],
  topics: readonly string[],
): readonly BackedUpLog[] => {
  const findLast = lacksChainStart(chain) ? createPartitionFinder(chain.at(-1)?.manifest.partitions ?? []) : null
  const deleted = mapDeletedRanges(chain, topics)
  return listStoredPartitions(chain, topics).flatMap((stored) => {
    const { topic, partition, maxTimestamp, segments } = stored
    const row = segments.at(-1)?.partition ?? findLast?.({ topic, partition })
    if (row === undefined) return []
    const { topicId, leaderEpoch, maxTimestamp: newestAt } = row
    const offsets = { logStart: Number(row.logStart), end: Number(row.end) }
    const records =
      findLast === null ? countRetainedRecords(stored, deleted.get(stored)) : offsets.end - offsets.logStart
    return records <= 0 ? [] : { topic, partition, topicId, ...offsets, leaderEpoch, records, newestAt, maxTimestamp }
  })
}

/**
 * Returns the least end offset of a log that has all these records. A restore gives each record at least one offset.
 */
export const getRestoredEnd = ({ records, end }: BackedUpLog): number => Math.min(records, end)

/** A log to check, with what kdr knows about its loss. */
export interface LostLog extends BackedUpLog {
  /** The first offset that is known to be lost. A record before it may have survived, and so proves no return. */
  readonly firstLost?: number
  /** Set if the log had other records at backed-up offsets. */
  readonly differs?: boolean
}

/**
 * - `back`: the log has the backup's records.
 * - `missing`: it lacks some of them.
 * - `expired`: it is long enough, but Kafka has deleted every record of that age. This proves neither return nor loss.
 * - `unclear`: it is long enough, but timestamps cannot tell, as after compaction. This proves neither, too.
 * - `unread`: its leader has not answered.
 */
export type ReturnState = 'back' | 'missing' | 'expired' | 'unclear' | 'unread'

export interface ReturnedLog extends TopicPartition {
  readonly state: ReturnState
}

/** Whether kdr has seen nothing against the return of these records. That alone does not prove it. */
export const mayBeBack = ({ state }: ReturnedLog): boolean => state !== 'missing' && state !== 'unread'

/** A topic as the cluster has it now. */
export interface PresentTopic {
  readonly id: string | null
  readonly partitions: number
  readonly isCompacted: boolean
}

/**
 * Maps the topics of this table by their names. It omits those that a restore is loading, whose records are not back.
 */
export const mapPresentTopics = (table: PartitionTable): ReadonlyMap<string, PresentTopic> =>
  new Map(
    table.topics
      .filter(({ isLoading }) => isLoading !== true)
      .map(({ name, id, cleanupPolicy }) => {
        const isCompacted = cleanupPolicy.known && cleanupPolicy.value.includes('compact')
        return [name, { id, partitions: [...table.rowsOf(name)].length, isCompacted }]
      }),
  )

/** What kdr has read about one log so far. The checks run until one of them has set `state`. */
interface LogCheck {
  readonly log: LostLog
  /** Whether the topic still has the id of the backup. Its records then have their old offsets and epochs. */
  readonly isSameTopic: boolean
  readonly isCompacted: boolean
  state: ReturnState | null
  end: number
  /** The offset of the first record that is as new as the backup's newest, or newer. It is -1 if there is none. */
  found: number
  foundAt: Instant | undefined
}

export type LogReader = Pick<KafkaReader, 'offsets' | 'endOfEpoch'>

/** Asks about the undecided ones of these logs in one call. `judge` returns null if the next check must decide. */
const decideOpenChecks = async <Answer>(
  checks: readonly LogCheck[],
  ask: (open: readonly LogCheck[]) => Promise<readonly Answer[]>,
  judge: (check: LogCheck, answer: Answer) => ReturnState | null,
): Promise<void> => {
  const open = checks.filter(({ state }) => state === null)
  const answers = open.length === 0 ? [] : await ask(open)
  for (const [at, check] of open.entries()) {
    const answer = answers[at]
    check.state = answer === undefined ? 'unread' : judge(check, answer)
  }
}

const judgeLength = (check: LogCheck, { offset }: OffsetResult): ReturnState | null => {
  if (!offset.known) return 'unread'
  const { log, isSameTopic } = check
  check.end = Number(offset.value)
  if (check.end >= getRestoredEnd(log)) return null
  // A mirror copies only the records that have not expired, and a chain may have more.
  return !isSameTopic && check.end >= log.end - log.logStart ? 'unclear' : 'missing'
}

/** A log with its old id must reach its old end in its old epoch, unless all its records were written again. */
const judgeEpoch = ({ log }: LogCheck, keptEnd: number): ReturnState | null =>
  keptEnd > log.logStart && keptEnd < log.end ? 'missing' : null

const hasFoundNewest = ({ log, foundAt }: LogCheck): boolean => foundAt === log.newestAt

const judgeNewest = (check: LogCheck, { offset, timestamp }: OffsetResult): ReturnState | null => {
  if (!offset.known) return 'unread'
  const { log, isSameTopic } = check
  check.found = Number(offset.value)
  check.foundAt = timestamp
  if (!hasFoundNewest(check)) return null
  const { firstLost = 0, logStart, differs } = log
  const mayHaveSurvived = isSameTopic && firstLost > logStart && check.found < firstLost
  if (!mayHaveSurvived) return 'back'
  return differs ? 'missing' : null
}

/** After a rollback the epochs repeat, so only a newer record at a backed-up offset shows that the log has regrown. */
const judgeFirstNewer = ({ log }: LogCheck, { offset }: OffsetResult): ReturnState => {
  if (!offset.known) return 'unread'
  return offset.value >= 0n && offset.value < log.end ? 'missing' : 'back'
}

/** Judges a log that is long enough, but in which kdr has not found the backup's newest record. */
const judgeWithoutNewest = (check: LogCheck, { offset }: OffsetResult): ReturnState => {
  if (!offset.known) return 'unread'
  const { log, found, foundAt, end, isCompacted } = check
  const start = Number(offset.value)
  const hasOlderRecords = (found < 0 ? end : found) > start
  if (start > 0 && !hasOlderRecords) return 'expired'
  // An earlier record with a later timestamp hides the newest one, and so does a newer value of its key.
  return foundAt !== undefined && (foundAt <= log.maxTimestamp || isCompacted) ? 'unclear' : 'missing'
}

const runChecks = async (kafka: LogReader, checks: readonly LogCheck[], signal: AbortSignal): Promise<void> => {
  const askFor = (kind: 'high-watermark' | 'log-start') => (open: readonly LogCheck[]) =>
    kafka.offsets({ kind }, open.map(toLogPartition), signal)
  const askSince = (delay: number) => (open: readonly LogCheck[]) => {
    const times = open.map(({ log }) => log.newestAt + delay)
    return kafka.offsets({ kind: 'since-each', times }, open.map(toLogPartition), signal)
  }
  const askEpochEnds = (open: readonly LogCheck[]) =>
    kafka.endOfEpoch(
      open.map((check) => ({ ...toLogPartition(check), epoch: check.log.leaderEpoch })),
      signal,
    )

  await decideOpenChecks(checks, askFor('high-watermark'), judgeLength)
  await decideOpenChecks(
    checks.filter(({ isSameTopic, log }) => isSameTopic && log.leaderEpoch >= 0),
    askEpochEnds,
    (check, { endOffset }) => judgeEpoch(check, endOffset.known ? Number(endOffset.value) : check.end),
  )
  for (const check of checks) if (check.log.newestAt < 0) check.state ??= 'unclear'
  await decideOpenChecks(checks, askSince(0), judgeNewest)
  await decideOpenChecks(checks.filter(hasFoundNewest), askSince(1), judgeFirstNewer)
  await decideOpenChecks(checks, askFor('log-start'), judgeWithoutNewest)
}

/**
 * Checks every one of these logs, and returns the answers by topic. Each 5,000 logs cost at most five requests to each
 * of their leaders. Throws Kafka's errors.
 */
export const checkReturnedRecords = async (
  kafka: LogReader,
  present: ReadonlyMap<string, PresentTopic>,
  logs: readonly LostLog[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, readonly ReturnedLog[]>> => {
  const checks = logs.map((log): LogCheck => {
    const topic = present.get(log.topic)
    return {
      log,
      isSameTopic: topic?.id === log.topicId,
      isCompacted: topic?.isCompacted === true,
      state: log.partition < (topic?.partitions ?? 0) ? null : 'missing',
      end: 0,
      found: -1,
      foundAt: undefined,
    }
  })
  for (const chunk of inChunks(checks, PARTITIONS_PER_EPOCH_REQUEST)) await runChecks(kafka, chunk, signal)
  const answers = checks.map((check): ReturnedLog => ({ ...toLogPartition(check), state: check.state ?? 'unread' }))
  return Map.groupBy(answers, ({ topic }) => topic)
}
