// Says whether a log continues a backup. Backups, kdr protect and the diagnosis all ask `compareLogs`.
//
// 1. The end of the backup's leader epoch shows a cut, also after clients have written past the old end (KIP-101).
//    Retention moves only the start of a log, and compaction neither end.
// 2. After a rollback to a disk snapshot, the epochs repeat, and only the records show the loss (stored-batches.ts).
// 3. The size of a cut is proven only if the leader's epoch has risen, and the records before the cut are the old ones.

import { inChunks } from '../../collections.ts'
import { type Known, unknown } from '../../model/known.ts'
import { PartitionMap, type ReadonlyPartitionMap } from '../../model/partitions.ts'
import type { BackupStoreReader } from '../../ports/backup-store.ts'
import type { Clock } from '../../ports/clock.ts'
import type { KafkaReader, TopicPartition } from '../../ports/kafka.ts'
import type { KafkaBackupReader } from '../../ports/kafka-backup.ts'
import { type Instant, type Millis, minutes, parseInstant } from '../../units.ts'
import { maxOffset, minOffset } from '../format/offsets.ts'
import { confirmDifference } from './merged-batches.ts'
import {
  type BatchEvidence,
  compareBatch,
  judgeNewerRecord,
  readStoredEpoch,
  type SegmentQuery,
  type StoredLogs,
  visitSegments,
} from './stored-batches.ts'

export interface LogPorts {
  readonly backup: KafkaBackupReader
  readonly clock: Clock
  readonly kafka: Pick<KafkaReader, 'offsets' | 'endOfEpoch' | 'capabilities'>
  readonly store: BackupStoreReader
}

/** A log as a backup has read it, or as a restore has written it. */
export interface EarlierLog extends TopicPartition {
  readonly topicId: string | null
  /** Offsets before this one have expired. */
  readonly logStart: bigint
  readonly end: bigint
  /** The leader epoch of that time, or null if it says nothing about the end. */
  readonly epoch: number | null
  /** The log's present state, if the caller has just read it. */
  readonly now?: { readonly highWatermark: bigint; readonly leaderEpoch: number | null }
}

export type LogContinuation =
  /** `isConfirmed`: kdr has seen that the log still has the backup's last batch. */
  | { readonly kind: 'continues'; readonly isConfirmed: boolean }
  /** The offsets from `kept` on are gone. Unless `isExact`, earlier ones may be gone too. */
  | { readonly kind: 'cut'; readonly kept: bigint; readonly isExact: boolean; readonly mayRepeatEpochs: boolean }
  /** The log has another record at the offset `at`, and maybe earlier. Its epochs and its length reach up to `kept`. */
  | { readonly kind: 'differs'; readonly kept: bigint; readonly at: bigint }
  /** If only the `epoch` is unread, the log is at least long enough. */
  | { readonly kind: 'unread'; readonly part: 'end' | 'epoch' | 'records'; readonly why: string }

/** How kdr compares the records. A fetch for each of 50,000 logs takes minutes, so the caller chooses. */
interface RecordComparison extends StoredLogs {
  /** Whether kdr fetches the last backed-up batch of this log. */
  readonly isDue: (log: EarlierLog) => boolean
  /**
   * Makes kdr search all logs for records that are newer than the backup, which takes one request and no permission to
   * read. It also tries to prove the size of each cut. After `timeLimit`, it begins no further fetch.
   */
  readonly search?: { readonly timeLimit: Millis }
}

/** What kdr has found out about one log so far. */
interface LogFindings {
  readonly log: EarlierLog
  now: EarlierLog['now']
  epochEnd: Known<bigint>
  /** The epoch with which the leader has answered. It is lower than the backup's if the log has none of that epoch. */
  foundEpoch: number | null
  /** Why the high watermark is unread. */
  why?: string
  /** The first record that is newer than the backup, if it has a backed-up offset. */
  newer?: { readonly offset: bigint; readonly timestamp: Instant } | undefined
  /** Set if a record with a future date answers the search by time, and so hides any newer record behind it. */
  isMasked?: boolean
  /** The result of the fetch, or `skipped` if the fetch was due and kdr has not made it. */
  evidence?: BatchEvidence | 'skipped'
  differsAt?: bigint
  /** Set if the last kept record is known to be of `foundEpoch` in the backup too. */
  sharesEpoch?: boolean
}

const NO_EPOCH: Known<bigint> = unknown('the backup has no leader epoch', 'OffsetForLeaderEpoch')

const readEnds = async ({ kafka }: LogPorts, all: readonly LogFindings[], signal: AbortSignal): Promise<void> => {
  const withEpoch = all.filter(({ log }) => log.epoch !== null)
  for (const chunk of inChunks(withEpoch, PARTITIONS_PER_EPOCH_REQUEST)) {
    const rows = chunk.map(({ log: { topic, partition, epoch } }) => ({ topic, partition, epoch: epoch as number }))
    for (const [at, { endOffset, epoch }] of (await kafka.endOfEpoch(rows, signal)).entries())
      Object.assign(chunk[at] as LogFindings, { epochEnd: endOffset, foundEpoch: epoch })
  }

  const doubtful = all.filter(({ log, now, epochEnd }) => !now && !(epochEnd.known && epochEnd.value >= log.end))
  for (const chunk of inChunks(doubtful, PARTITIONS_PER_EPOCH_REQUEST)) {
    const answers = await kafka.offsets({ kind: 'high-watermark' }, chunk.map(toLogPartition), signal)
    for (const [at, { offset, leaderEpoch }] of answers.entries())
      Object.assign(
        chunk[at] as LogFindings,
        offset.known ? { now: { highWatermark: offset.value, leaderEpoch } } : { why: offset.why },
      )
  }
}

export const toLogPartition = ({ log: { topic, partition } }: { readonly log: TopicPartition }): TopicPartition => ({
  topic,
  partition,
})

/** Returns up to which offset the log can still have its earlier records, or null if its leader has not answered. */
const getKeptEnd = ({ log, now, epochEnd }: LogFindings): bigint | null => {
  if (!epochEnd.known) return now === undefined ? null : minOffset(log.end, now.highWatermark)
  return maxOffset(0n, minOffset(minOffset(log.end, epochEnd.value), log.now?.highWatermark ?? log.end))
}

/** A record that is dated further ahead than this is a producer's error. */
const MAX_RECORD_TIME_AHEAD_MS = minutes(5)

const findNewerRecords = async (
  { kafka, clock }: LogPorts,
  { manifest }: StoredLogs,
  all: readonly LogFindings[],
  signal: AbortSignal,
): Promise<void> => {
  const query = { kind: 'since', time: parseInstant(manifest.finished_at ?? manifest.backup_date) + 1 } as const
  for (const chunk of inChunks(all, PARTITIONS_PER_EPOCH_REQUEST)) {
    const answers = await kafka.offsets(query, chunk.map(toLogPartition), signal)
    for (const [at, { offset, timestamp }] of answers.entries()) {
      const one = chunk[at] as LogFindings
      if (!offset.known || timestamp === undefined) continue
      if (offset.value < one.log.logStart || offset.value >= (getKeptEnd(one) ?? 0n)) continue
      if (timestamp > clock.now() + MAX_RECORD_TIME_AHEAD_MS) one.isMasked = true
      else one.newer = { offset: offset.value, timestamp: Math.floor(timestamp) }
    }
  }
}

const toQuery = (one: LogFindings, offset: bigint): SegmentQuery & { readonly one: LogFindings } => ({
  ...toLogPartition(one),
  topicId: one.log.topicId,
  logStart: one.log.logStart,
  offset,
  one,
})

const toLastKeptQuery = (one: LogFindings) => toQuery(one, (getKeptEnd(one) ?? 0n) - 1n)

/** Whether the log was cut, and its leader has an epoch that did not exist at the backup. */
const isCutInNewEpoch = (one: LogFindings): boolean =>
  getKeptEnd(one) !== one.log.end &&
  one.foundEpoch !== null &&
  (one.now?.leaderEpoch ?? -1) > (one.log.epoch ?? Number.POSITIVE_INFINITY)

/**
 * Whether the leader has missed the backup's epoch. It may then have a tail of an earlier epoch that no other replica
 * ever had, at offsets where the backup has other records (KIP-279).
 */
const mayHaveOwnTail = (one: LogFindings): boolean =>
  one.foundEpoch !== one.log.epoch && one.evidence !== 'same' && one.sharesEpoch !== true

const compareRecords = async (
  ports: LogPorts,
  comparison: RecordComparison,
  answered: readonly LogFindings[],
  signal: AbortSignal,
): Promise<void> => {
  const { store, clock } = ports
  const { search, isDue } = comparison
  if (search !== undefined) await findNewerRecords(ports, comparison, answered, signal)
  await visitSegments(
    store,
    comparison,
    answered.flatMap((one) => (one.newer === undefined ? [] : toQuery(one, one.newer.offset))),
    ({ one, offset }, found) => {
      const verdict = found && one.newer ? judgeNewerRecord(one.newer, found.segment) : 'unclear'
      if (verdict === 'stored') Object.assign(one, { newer: undefined, isMasked: true })
      if (verdict === 'differs') one.differsAt = offset
    },
    signal,
  )

  const deadline = search && clock.monotonic() + search.timeLimit
  const limited = { ...comparison, isLate: () => deadline !== undefined && clock.monotonic() > deadline }
  // After a rollback, the leader may not know the backup's epoch at all.
  const isSuspect = ({ log, newer, epochEnd }: LogFindings) =>
    search !== undefined && (newer !== undefined || (log.epoch !== null && !epochEnd.known))
  const open = answered.filter(({ differsAt }) => differsAt === undefined)
  const others = open.filter((one) => !isSuspect(one) && (one.isMasked === true || isDue(one.log)))
  // The cut logs come before the others, because the size of a cut is unproven without its fetch.
  const isCut = (one: LogFindings) => getKeptEnd(one) !== one.log.end
  const due = [...open.filter(isSuspect), ...others.filter(isCut), ...others.filter((one) => !isCut(one))]
  for (const one of due) one.evidence = 'skipped'
  await visitSegments(
    store,
    limited,
    due.map(toLastKeptQuery),
    async (query, found) => {
      const { one } = query
      const compared =
        found &&
        (await compareBatch(ports.backup, query, found.segment, signal, (batch, offset) =>
          confirmDifference(ports, found, { batch, offset }, signal),
        ))
      one.evidence = compared?.evidence ?? 'same'
      if (compared?.why !== undefined) one.why = compared.why
      if (compared?.evidence === 'differs') one.differsAt = one.newer?.offset ?? compared.offset
    },
    signal,
  )
  if (search === undefined) return

  const unproven = due.filter((one) => one.differsAt === undefined && isCutInNewEpoch(one) && mayHaveOwnTail(one))
  const proofDeadline = clock.monotonic() + search.timeLimit
  await visitSegments(
    store,
    { ...comparison, isLate: () => clock.monotonic() > proofDeadline },
    unproven.map(toLastKeptQuery),
    async ({ one, offset }, found) => {
      const epoch = found && (await readStoredEpoch(store, found, offset, signal))
      one.sharesEpoch = epoch !== null && epoch <= (one.foundEpoch ?? -1)
    },
    signal,
  )
}

const CONFIRMED: LogContinuation = { kind: 'continues', isConfirmed: true }
const UNCONFIRMED: LogContinuation = { kind: 'continues', isConfirmed: false }

const judgeLog = (one: LogFindings): LogContinuation => {
  const { log, epochEnd, evidence, differsAt } = one
  const kept = getKeptEnd(one)
  if (kept === null) return { kind: 'unread', part: 'end', why: one.why ?? 'no answer' }
  if (differsAt !== undefined) return { kind: 'differs', kept, at: differsAt }
  if (kept < log.end) {
    const isUncompared = evidence === 'unanswered' || evidence === 'skipped'
    const isProven = isCutInNewEpoch(one) && !mayHaveOwnTail(one) && one.newer === undefined && !isUncompared
    return { kind: 'cut', kept, isExact: isProven || kept <= log.logStart, mayRepeatEpochs: !isCutInNewEpoch(one) }
  }
  if (evidence === 'unanswered') return { kind: 'unread', part: 'records', why: one.why ?? 'its leader did not answer' }
  if (evidence === 'skipped' && one.newer !== undefined)
    return { kind: 'unread', part: 'records', why: 'too many logs have to be compared' }
  if (!epochEnd.known) return { kind: 'unread', part: 'epoch', why: epochEnd.why }
  return evidence === 'same' ? CONFIRMED : UNCONFIRMED
}

/**
 * Judges each of these logs, whose topics must still have their ids. Without `comparison`, only epochs and ends count.
 * Throws the errors of Kafka and the store.
 */
export const compareLogs = async (
  ports: LogPorts,
  logs: readonly EarlierLog[],
  comparison: RecordComparison | undefined,
  signal: AbortSignal,
): Promise<ReadonlyPartitionMap<LogContinuation>> => {
  const all = logs.map((log): LogFindings => ({ log, now: log.now, epochEnd: NO_EPOCH, foundEpoch: null }))
  await readEnds(ports, all, signal)
  const withKeptRecords = all.filter((one) => (getKeptEnd(one) ?? 0n) > one.log.logStart)
  if (comparison !== undefined) await compareRecords(ports, comparison, withKeptRecords, signal)
  return new PartitionMap(all.map((one) => [one.log, judgeLog(one)]))
}

export const PARTITIONS_PER_EPOCH_REQUEST = 5000
