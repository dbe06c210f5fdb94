// Judges what happened to the earlier records of one partition, for `kdr assess`. It uses the baseline, the current
// state, and the reports of any restores in between.
//
// Normally the loss is a difference of offsets. That does not work for a recreated topic, whose log starts over. There
// kdr uses the report of the restore that filled the topic, or else the timestamps of the records.

import { maxOffset } from '../../backup/format/offsets.ts'
import type { RolledBackOffsets } from '../../backup/resets/rolled-back-logs.ts'
import { claimGoodNews, type GoodNews, toEvidence } from '../../model/evidence.ts'
import { isLogRecreated, type SavedPartition, type SavedSurvey } from '../../model/saved-survey.ts'
import { type DivergencePoint, isLogUnbroken } from '../../survey/saved-survey.ts'
import { formatInstant, type Instant, plural } from '../../units.ts'

/** The earlier state that `kdr assess` compares the cluster with. */
export interface AssessBaseline {
  readonly kind: 'backup' | 'survey' | 'cluster'
  readonly name: string
  readonly survey: SavedSurvey
}

/** One partition as `kdr backup restore` reported it. */
export interface RestoredPartitionReport {
  readonly topic: string
  readonly partition: number
  /** The id of the restored topic, and of the topic that was backed up. */
  readonly topicId: string
  readonly sourceTopicId: string
  /** The next source offset after everything that the backup covers. */
  readonly through: bigint
  /** The number of records before that offset that were not restored. */
  readonly lacking: number
  /** Next offset after the restored records. */
  readonly end: bigint
  /** The timestamp of the latest restored record, or null if there is none. */
  readonly until: Instant | null
  readonly backup: string
  /** The start times of the backup and of the restore. */
  readonly backedUpAt: Instant
  readonly restoredAt: Instant
}

/**
 * What happened to a partition. The less obvious values are:
 * - `missing`: the topic does not exist.
 * - `recreated`: it is a new topic with the same name.
 * - `expired`: retention or kafka-delete-records removed the oldest records, which is no loss.
 * - `compacted`: the log is complete, except for older values of the same keys.
 */
export type PartitionLossState =
  GoodNews<'intact'> | 'truncated' | 'recreated' | 'missing' | 'expired' | 'compacted' | 'offline' | 'not-comparable'

/** The longest period in which the lost records can have been written. */
export interface LossWindow {
  readonly from: Instant
  readonly to: Instant
}

export interface PartitionAssessment {
  readonly topic: string
  readonly partition: number
  readonly state: PartitionLossState
  /** How many offsets the partition had; 0 also if that is not known. */
  readonly offsets: number
  /** The number of lost records, or null if it is not known. */
  readonly lost: number | null
  /** `lost` is exact, neither a bound nor an estimate. */
  readonly sure: boolean
  readonly because: string
  /** When the lost records were written. Null if nothing is lost, or the time is not known. */
  readonly span: LossWindow | null
  /** The offset in the current log where the earlier records end. Null if all are there, or it is not known. */
  readonly cut: bigint | null
}

/** One earlier partition with everything that kdr knows about it. */
interface PartitionHistory {
  readonly against: AssessBaseline
  readonly was: SavedPartition
  /** The partition as it is now, or null if it does not exist. */
  readonly now: SavedPartition | null
  /** A topic of this name exists now. */
  readonly topicExists?: boolean
  /** The baseline does not have the topic at all. */
  readonly leftOut?: boolean
  /** kdr's login may not see all topics, so a topic that is not visible may still exist. */
  readonly hidden: boolean
  /** The baseline is of another cluster, which this one may mirror. */
  readonly mirrored: boolean
  readonly surveyedAt: Instant
  /** Where the earlier records end in the current log, or null if kdr has not looked for that point. */
  readonly trace: DivergencePoint | null
  /** Set if the log has other records than a backup. */
  readonly rolledBack?: RolledBackOffsets | undefined
  readonly restored: RestoredPartitionReport | null
}

type PartitionLossFinding = Omit<PartitionAssessment, 'topic' | 'partition' | 'offsets'>

/** Returns the end of the committed records. Records of an open transaction do not count as lost. */
const getCommittedEnd = ({ lastStable, highWatermark }: SavedPartition): bigint =>
  lastStable !== null && lastStable < (highWatermark ?? 0n) ? lastStable : (highWatermark ?? 0n)

/** Counts the offsets that the partition had from `from` on. */
const countOffsetsFrom = (was: SavedPartition, from: bigint): number =>
  Number(maxOffset(getCommittedEnd(was) - maxOffset(from, was.logStart ?? 0n), 0n))

const countCommittedOffsets = ({ logStart, highWatermark }: SavedPartition): number =>
  Number(maxOffset((highWatermark ?? 0n) - (logStart ?? 0n), 0n))

const isCompactedPartition = ({ was, now }: Pick<PartitionHistory, 'was' | 'now'>): boolean =>
  (was.topic.cleanupPolicy ?? now?.topic.cleanupPolicy ?? '').includes('compact')

/** Whether counting offsets counts records exactly: the log has no transaction markers and no gaps from compaction. */
const isExact = ({ against, was }: PartitionHistory): boolean =>
  against.kind === 'survey' &&
  against.survey.transactions === false &&
  was.topic.cleanupPolicy === 'delete' &&
  was.logStart !== null

const buildFinding = (
  state: PartitionLossState,
  because: string,
  more: Partial<PartitionLossFinding> = {},
): PartitionLossFinding => ({
  state,
  because,
  lost: 0,
  sure: true,
  span: null,
  cut: null,
  ...more,
})

const buildUnknownFinding = (
  state: PartitionLossState,
  because: string,
  more: Partial<PartitionLossFinding> = {},
): PartitionLossFinding => buildFinding(state, because, { lost: null, sure: false, ...more })

const computeLossWindow = (from: Instant | null, { was, against }: PartitionHistory): LossWindow | null => {
  const to = was.lastTimestamp ?? against.survey.takenAt
  return from === null ? null : { from: Math.min(from, to), to }
}

const formatInstantInSeconds = (at: Instant): string => formatInstant(at).replace(/\.\d+Z$/, 'Z')

/** Returns the period from the backup until now, in which records may have been written that no baseline describes. */
const computeWindowSinceBackup = ({ against: { survey }, surveyedAt }: PartitionHistory): LossWindow => ({
  from: survey.takenAt,
  to: Math.max(surveyedAt, survey.takenAt),
})

const formatLostCount = (history: PartitionHistory, lost: number): string =>
  `${isExact(history) ? '' : 'up to '}${plural(lost, 'record')}`

/** Builds the fields of a counted loss. `keptUntil` is the time of the last record that is left, if that is known. */
const buildCountedLoss = (
  history: PartitionHistory,
  lost: number,
  keptUntil: Instant | null = null,
): Partial<PartitionLossFinding> => ({
  lost,
  sure: lost === 0 || isExact(history),
  span: lost === 0 ? null : computeLossWindow(keptUntil, history),
})

const assessMissing = (history: PartitionHistory): PartitionLossFinding => {
  if (history.hidden)
    return buildUnknownFinding('not-comparable', 'the topic is not visible, and kdr may not describe all topics')
  const lost = countOffsetsFrom(history.was, 0n)
  const what =
    history.topicExists === true ? 'the topic was recreated without this partition' : 'the topic does not exist'
  return buildFinding('missing', `${what}; it had ${formatLostCount(history, lost)}`, buildCountedLoss(history, lost))
}

/** Judges a recreated topic by the report of the restore that filled it. */
const assessRestored = (
  history: PartitionHistory,
  now: SavedPartition,
  restored: RestoredPartitionReport,
): PartitionLossFinding => {
  // The report only says what the restore wrote. If the log is shorter now, records were lost afterwards.
  if ((now.highWatermark ?? 0n) < restored.end)
    return buildUnknownFinding(
      'recreated',
      `restored from ${restored.backup} up to offset ${restored.end}, but the log ends at ${now.highWatermark} now`,
    )

  const writtenAfterBackup = countOffsetsFrom(history.was, restored.through)
  const lost = writtenAfterBackup + restored.lacking
  const keptUntil = Math.max(restored.until ?? 0, restored.backedUpAt)
  const cut = restored.end
  const source = `restored from ${restored.backup}`
  const completeness = lost === 0 ? 'has all records' : `lacks ${formatLostCount(history, lost)}`
  if (history.against.kind !== 'backup')
    return buildFinding('recreated', `${source}, which ${completeness}`, {
      ...buildCountedLoss(history, lost, keptUntil),
      cut,
    })

  const span = { from: restored.backedUpAt, to: Math.max(restored.restoredAt, restored.backedUpAt) }
  const backupTime = formatInstantInSeconds(restored.backedUpAt)
  const because = `${source}; records written after ${backupTime} are lost; the backup cannot tell how many`
  return lost === 0
    ? buildUnknownFinding('recreated', because, { span, cut })
    : buildFinding('recreated', because, { lost, sure: false, span, cut })
}

/**
 * Judges a recreated topic without a report of a restore. Timestamps can give an estimate of a loss, but they never
 * prove that the records are the same.
 */
const assessRecreated = (history: PartitionHistory, now: SavedPartition): PartitionLossFinding => {
  const { was, trace, against } = history
  if (trace?.end == null || now.logStart === null)
    return buildUnknownFinding(
      'recreated',
      `the topic was recreated; its records could not be read: ${trace?.why ?? 'kdr did not read them'}`,
    )

  const keptCount = Number(maxOffset(trace.end - now.logStart, 0n))
  const expected = countOffsetsFrom(was, now.logStart)
  const cut = trace.end
  if (keptCount === 0 || countOffsetsFrom(was, 0n) === 0) {
    const lost = countOffsetsFrom(was, 0n)
    return buildFinding('recreated', `the topic was recreated and has lost ${formatLostCount(history, lost)}`, {
      ...buildCountedLoss(history, lost),
      cut,
    })
  }

  // Compaction leaves fewer records than offsets, so the difference shows no loss in a compacted topic.
  const lost = isCompactedPartition(history) ? 0 : expected - keptCount
  const because = `the topic was recreated; by their timestamps, it has ${plural(keptCount, 'record')} from before`
  if (lost > 0)
    return buildFinding('recreated', because, { lost, sure: false, span: computeLossWindow(trace.until, history), cut })

  const span = against.kind === 'backup' ? computeWindowSinceBackup(history) : null
  return buildUnknownFinding(
    'recreated',
    `${because}; without the report of a restore, kdr cannot tell whether they are the same records`,
    { span, cut },
  )
}

/** Judges a log that has every earlier offset, or has removed some by its own cleanup policy. */
const assessComplete = (history: PartitionHistory, now: SavedPartition): PartitionLossFinding => {
  const { was } = history
  if (isCompactedPartition(history))
    return buildFinding('compacted', 'the log has every offset; compaction may have removed older values of a key')
  if (now.logStart !== null && was.logStart !== null && now.logStart > was.logStart)
    return buildFinding(
      'expired',
      `retention or kafka-delete-records removed offsets ${was.logStart} to ${now.logStart - 1n}`,
    )

  const bounds = [was.logStart, was.highWatermark, now.logStart, now.highWatermark]
  const compared = bounds.includes(null) ? null : toEvidence(bounds.length, 'log start and end offset')
  if (compared === null) return buildUnknownFinding('not-comparable', 'the log start offset could not be read')
  return buildFinding(
    claimGoodNews('intact', compared),
    countCommittedOffsets(was) === 0 ? 'the partition had no records' : 'the log has every offset',
  )
}

/** Returns the offset at which the earlier log ends in the current one, or a text that says why it is not known. */
const findEarlierEnd = ({ was, trace }: PartitionHistory, now: SavedPartition): bigint | string => {
  const highWatermarkBefore = was.highWatermark ?? 0n
  // An empty partition has lost nothing, whichever brokers led it since.
  if (countOffsetsFrom(was, 0n) === 0) return highWatermarkBefore
  if (was.topic.id === null || now.topic.id === null)
    return 'without topic ids, kdr cannot tell whether the topic was recreated'
  // A log that has kept its leader cannot have been truncated.
  if (trace === null && isLogUnbroken({ was, now })) return highWatermarkBefore
  return trace?.end ?? `the end of the earlier log could not be read: ${trace?.why ?? 'kdr did not read it'}`
}

/** Judges a log that has other records than a backup. It counts only the offsets that are certainly lost. */
const assessRolledBack = (history: PartitionHistory, { backup, from, to }: RolledBackOffsets, end: bigint | string) => {
  const cutOff = typeof end === 'string' ? 0 : countOffsetsFrom(history.was, maxOffset(end, to))
  const because = `the log has other records than ${backup} from offset ${from} on; more may be lost`
  return buildFinding('truncated', because, { lost: Number(to - from) + cutOff, sure: false })
}

/** Judges a partition whose topic was not recreated, by its offsets and by the records of a backup. */
const assessSameTopic = (history: PartitionHistory, now: SavedPartition): PartitionLossFinding => {
  const { was, trace, against, rolledBack } = history
  const highWatermarkBefore = was.highWatermark ?? 0n
  const end = findEarlierEnd(history, now)
  if (rolledBack !== undefined && (typeof end === 'string' || rolledBack.from < end))
    return assessRolledBack(history, rolledBack, end)
  if (typeof end === 'string') return buildUnknownFinding('not-comparable', end)
  if (end < highWatermarkBefore) {
    const because = `the log ended at ${highWatermarkBefore}, but a later leader had records only up to ${end}`
    return buildFinding('truncated', because, {
      ...buildCountedLoss(history, countOffsetsFrom(was, end), trace?.until),
      cut: end,
    })
  }

  const completeFinding = assessComplete(history, now)
  // A backup knows nothing of later records. If the leader has changed since, some of those may be lost unnoticed.
  if (against.kind !== 'backup' || trace === null) return completeFinding
  const because = `${completeFinding.because}; the leader changed since the backup, so later records may be lost`
  return buildUnknownFinding(completeFinding.state, because, { span: computeWindowSinceBackup(history) })
}

/**
 * Reports that a mirror cannot be compared with its source. A mirror has other offsets, may have other topic names, and
 * may have a record twice. So neither equal nor different numbers prove anything.
 */
const assessMirrored = ({ was, now, against }: PartitionHistory): PartitionLossFinding => {
  const here = now === null ? 'no topic of this name' : plural(countCommittedOffsets(now), 'offset')
  return buildUnknownFinding(
    'not-comparable',
    `${here} here, ${countCommittedOffsets(was)} in ${against.name}; the offsets of two clusters cannot be compared`,
  )
}

const classifyLoss = (history: PartitionHistory): PartitionLossFinding => {
  const { was, now, against, restored } = history
  if (history.leftOut === true) return buildUnknownFinding('not-comparable', `${against.name} does not have this topic`)
  if (was.highWatermark === null)
    return buildUnknownFinding(
      'not-comparable',
      `the partition could not be read when ${against.name} was ${against.kind === 'backup' ? 'made' : 'saved'}`,
    )
  if (history.mirrored && restored === null) return assessMirrored(history)
  if (now === null) return assessMissing(history)
  if (now.highWatermark === null) return buildUnknownFinding('offline', 'the partition has no leader that answers')
  if (!isLogRecreated(was, now)) return assessSameTopic(history, now)
  return restored === null ? assessRecreated(history, now) : assessRestored(history, now, restored)
}

/** Judges one partition of the baseline: what happened to it, and how many records it has lost. */
export const assessPartition = (history: PartitionHistory): PartitionAssessment => ({
  topic: history.was.topic.name,
  partition: history.was.partition,
  offsets: countCommittedOffsets(history.was),
  ...classifyLoss(history),
})
