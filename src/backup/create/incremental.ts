// Decides which topics an incremental backup can continue from its parent, and plans its reads. All functions are pure:
// choose-parent.ts collects the facts.
//
// A topic cannot be continued if it was recreated or truncated, if the parent lacks records that the cluster still has,
// or if Kafka may have deleted tombstones since. An unknown fact counts as such a reason. The topic then restarts: the
// backup reads it from its beginning, inside the same chain, and the other topics continue.
//
// The parent of an incremental backup is the backup that it continues. A read plan says which offsets of one partition
// the backup reads. A postponed gap only says that a partition did not answer, and that the next backup can continue
// from the same offset.
import type { Known } from '../../model/known.ts'
import { formatPartition, type ReadonlyPartitionMap } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { formatDuration, type Instant, minutes, parseInstant } from '../../units.ts'
import type { LogContinuation } from '../continuation/compare-logs.ts'
import {
  type ArchiveManifest,
  createNextStartFinder,
  getLastReadDate,
  isGapBackupFault,
  isPostponedGap,
  type OffsetGap,
  type PartitionBackup,
  type TopicRestart,
} from '../format/manifest.ts'
import { buildPartitionIndex, createPartitionFinder } from '../format/manifest-index.ts'
import { maxOffset } from '../format/offsets.ts'
import { decodeGap, POSTPONED_REASON, TRUNCATED_REASON } from '../format/stored-reasons.ts'
import { type CompactionConfig, getTombstoneLife } from './compaction.ts'
import { createReadPlanRows, type PartitionReadPlan } from './end-offsets.ts'
import { listLoadingTopicsOfBackup } from './loading-topics.ts'

export interface IncrementalFacts {
  /** Every topic of the cluster, also those that the backup leaves out. */
  readonly present: ReadonlySet<string>
  readonly plans: readonly PartitionReadPlan[]
  /** Whether each log continues the parent. Logs without an unexpired record of the parent have no entry. */
  readonly logs: ReadonlyPartitionMap<LogContinuation>
  /** The compaction settings of topics with records after the parent, by topic. */
  readonly compactionConfigs: ReadonlyMap<string, Known<CompactionConfig>>
  readonly now: Instant
  /**
   * Whether the caller makes one backup right after the other, as kdr protect does. kdr then assumes that a tombstone
   * lives at least as long as the log cleaner's pause, even if delete.retention.ms is shorter. Otherwise it would copy
   * such topics again in every backup.
   */
  readonly continuous?: boolean
  /** The topics that a restore is loading. */
  readonly loading?: ReadonlySet<string>
  /** Partitions whose gaps in the parent are still unreadable. */
  readonly unreadable?: ReadonlySet<string>
  /**
   * The partitions that still have every offset since the parent, so that compaction cannot have removed a tombstone.
   */
  readonly uncompacted?: ReadonlySet<string>
}

/** Returns whether the cluster still has the records of a gap, so that reading the topic again may get them. */
export const isRecoverableGap = (gap: OffsetGap, logStart: bigint): boolean =>
  BigInt(gap.to) > logStart && decodeGap(gap) !== 'undecodable' && !isPostponedGap(gap)

const describeMissingTopicId = ({ topic, topicId }: PartitionReadPlan): string => {
  const cause =
    topicId === null
      ? 'the cluster gives topics no ids (inter.broker.protocol.version before 2.8)'
      : 'the last backup does not have the topic id'
  return `kdr cannot tell whether ${topic} was deleted and recreated since then: ${cause}`
}

const describeRecoverableGap = (at: TopicPartition, { from, to }: OffsetGap): string =>
  `the last backup lacks offsets ${from} to ${to} of ${formatPartition(at)}, which the cluster still has`

/** Returns why the topic may be another one than the parent has read, or null if it is the same. */
const describeOtherTopic = ({ topicId, end }: PartitionBackup, plan: PartitionReadPlan): string | null => {
  if (topicId === null || plan.topicId === null) return end === '0' ? null : describeMissingTopicId(plan)
  return topicId === plan.topicId ? null : `${plan.topic} was deleted and recreated since then`
}

/** Returns why the backup cannot continue this log, or null if it can. Manifests store these words. */
const describeBreak = (
  { end, leaderEpoch }: PartitionBackup,
  plan: PartitionReadPlan,
  log: LogContinuation | undefined,
): string | null => {
  if (log === undefined || log.kind === 'continues' || plan.problem !== null) return null
  const label = formatPartition(plan)
  if (log.kind === 'unread') return `kdr cannot tell whether ${label} was truncated since then: ${log.why}`
  const truncated = `${label} ${TRUNCATED_REASON}`
  if (plan.highWatermark < BigInt(end))
    return `${truncated}: the last backup ends at offset ${end}, the log now ends at ${plan.highWatermark}`
  return log.kept < BigInt(end)
    ? `${truncated}: leader epoch ${leaderEpoch} ends at offset ${log.kept}, the last backup at ${end}`
    : `${truncated}: it now has other records before offset ${end}`
}

const MAX_PARENT_TIME_AHEAD_MS = minutes(5)

/** Returns why Kafka may have deleted tombstones before any backup has read them, or null if that is impossible. */
export const findTombstoneRisk = (
  parent: ArchiveManifest,
  before: PartitionBackup,
  { compactionConfigs, now, continuous }: IncrementalFacts,
): string | null => {
  const { topic } = before
  const cleaning = compactionConfigs.get(topic)
  if (cleaning === undefined) return null
  if (!cleaning.known) return `kdr cannot tell whether ${topic} is compacted: ${cleaning.why}`

  const { compacted, deleteRetention } = cleaning.value
  const age = now - parseInstant(getLastReadDate(parent, before))
  if (compacted && age < -MAX_PARENT_TIME_AHEAD_MS)
    return `${topic} is compacted and the last backup is dated in the future: deletes may be missing`
  if (!compacted || age < (continuous === true ? getTombstoneLife(deleteRetention) : deleteRetention)) return null

  return (
    `${topic} is compacted and the last backup is ${formatDuration(age)} old: ` +
    `Kafka keeps tombstones only ${formatDuration(deleteRetention)}, so deletes may be missing`
  )
}

/**
 * Returns why kdr must read a log again from its start although it was neither truncated nor recreated. Returns null if
 * there is no such reason, or if the partition cannot be read now.
 */
const findRereadReason = (
  parent: ArchiveManifest,
  before: PartitionBackup,
  plan: PartitionReadPlan,
  facts: IncrementalFacts,
): string | null => {
  if (plan.problem !== null) return null
  const label = formatPartition(plan)
  const gap = before.gaps.find((one) => isRecoverableGap(one, plan.logStart))
  if (gap !== undefined && facts.unreadable?.has(label) !== true) return describeRecoverableGap(plan, gap)
  return facts.uncompacted?.has(label) === true ? null : findTombstoneRisk(parent, before, facts)
}

/**
 * Returns the topics that cannot be continued from the parent, each with its most serious reason. New topics and new
 * partitions are not listed: the backup just reads them from their start.
 */
const findTopicRestarts = (parent: ArchiveManifest, facts: IncrementalFacts): ReadonlyMap<string, TopicRestart> => {
  const { plans, loading } = facts
  const findInParent = createPartitionFinder(parent.partitions)
  const planned = buildPartitionIndex(plans)
  const wasLoading = listLoadingTopicsOfBackup(parent)
  const restarts = new Map<string, TopicRestart>()
  // A restart with `same_log` only reads the same log again. Any other restart is more serious, and replaces such a
  // one.
  const isBroken = (topic: string): boolean => restarts.has(topic) && restarts.get(topic)?.same_log !== true
  for (const plan of plans) {
    const { topic } = plan
    const before = isBroken(topic) ? undefined : findInParent(plan)
    if (before === undefined) continue
    const broken = describeOtherTopic(before, plan) ?? describeBreak(before, plan, facts.logs.get(plan))
    if (broken !== null) restarts.set(topic, { topic, why: broken })
    if (restarts.has(topic)) continue
    const hasFinishedLoading = wasLoading.has(topic) && loading?.has(topic) !== true
    const why = hasFinishedLoading ? `a restore has loaded ${topic}` : findRereadReason(parent, before, plan, facts)
    if (why !== null) restarts.set(topic, { topic, why, same_log: true })
  }

  // A topic whose partition 0 is planned is still in the backup. If it lacks another partition, it has shrunk.
  for (const { topic, partition } of parent.partitions)
    if (!isBroken(topic) && planned.indexOf({ topic, partition }) < 0 && planned.indexOf({ topic, partition: 0 }) >= 0)
      restarts.set(topic, { topic, why: `${topic} has fewer partitions than in the last backup` })
  return restarts
}

/**
 * Returns why a full backup is needed, if the parent could not read a partition and recorded no offset to continue
 * from. kdr then cannot tell how much of that partition the chain has. Returns null otherwise.
 */
const findLostPosition = (parent: ArchiveManifest, plans: readonly PartitionReadPlan[]): string | null => {
  const findInParent = createPartitionFinder(parent.partitions)
  for (const plan of parent.status === 'complete' ? [] : plans) {
    const gap = findInParent(plan)?.gaps.find((one) => decodeGap(one) === 'unread')
    if (plan.problem === null && gap !== undefined && isRecoverableGap(gap, plan.logStart))
      return describeRecoverableGap(plan, gap)
  }
  return null
}

/** Whether a log has lost records of the parent, and has grown past its old end again. */
const hasRegrownLog = (parent: ArchiveManifest, { plans, logs }: IncrementalFacts): boolean => {
  const findInParent = createPartitionFinder(parent.partitions)
  return plans.some((plan) => {
    const kind = logs.get(plan)?.kind
    return (kind === 'cut' || kind === 'differs') && plan.highWatermark >= BigInt(findInParent(plan)?.end ?? 0)
  })
}

export interface IncrementVerdict {
  /** Why the backup has to be full, or null if an incremental one is right. */
  readonly full: string | null
  readonly restarts: readonly TopicRestart[]
  /** What the parent lacks: nothing, only metadata, records that this backup reads, or records that stay lost. */
  readonly parentLacks: 'nothing' | 'metadata' | 'readable records' | 'lost records'
}

/**
 * Judges whether a backup can continue `parent`, and which topics must be read again from their start. A full backup is
 * needed if no topic of the parent can be continued, if the new backup leaves out one of them, or if the parent has no
 * offset to continue a partition from. Deleted and new topics do not require a full backup.
 */
export const judgeIncrement = (parent: ArchiveManifest, facts: IncrementalFacts): IncrementVerdict => {
  const planned = new Set(facts.plans.map(({ topic }) => topic))
  const restarts = findTopicRestarts(parent, facts)
  const isContinued = (topic: string): boolean => planned.has(topic) && !restarts.has(topic)
  const leftOut = parent.topics.find((topic) => !planned.has(topic) && facts.present.has(topic))
  const [firstRestart] = restarts.values()
  // Only an incremental backup records that a log has regrown. The prune needs that if the loss gets no note.
  const staysInChain = parent.topics.some(isContinued) || hasRegrownLog(parent, facts)
  const full =
    leftOut === undefined
      ? ((staysInChain ? null : firstRestart?.why) ?? findLostPosition(parent, facts.plans))
      : `${leftOut} is in the last backup, but this one leaves it out`

  let parentLacks: IncrementVerdict['parentLacks'] = parent.status === 'complete' ? 'nothing' : 'metadata'
  for (const { topic, gaps } of parentLacks === 'nothing' ? [] : parent.partitions)
    for (const gap of gaps.filter(isGapBackupFault))
      if (isContinued(topic) && !isPostponedGap(gap)) parentLacks = 'lost records'
      else if (parentLacks === 'metadata') parentLacks = 'readable records'
  return { full, restarts: [...restarts.values()], parentLacks }
}

/**
 * Returns the plan for a partition that did not answer: this backup reads nothing of it. The plan keeps the parent's
 * end offset and date, so that the next backup can continue from there, unless the parent already has a gap in the
 * partition.
 */
const postponeRead = (parent: ArchiveManifest, before: PartitionBackup, plan: PartitionReadPlan, start: bigint) => {
  // With a log start of -1, no gap counts as expired. The real log start is unknown, because the partition did not
  // answer.
  const hasGap = before.gaps.some((gap) => isGapBackupFault(gap) && isRecoverableGap(gap, -1n))
  const problem = hasGap ? plan.problem : `${plan.problem}${POSTPONED_REASON}${getLastReadDate(parent, before)}`
  const { leaderEpoch } = before
  return { ...plan, problem, leaderEpoch, logStart: start, start, end: start, highWatermark: start }
}

/**
 * Returns the plans of an incremental backup: each partition begins where the parent ended, unless its topic begins
 * again.
 */
export const planIncrementalReads = (
  parent: ArchiveManifest,
  plans: readonly PartitionReadPlan[],
  restarts: readonly TopicRestart[] = [],
): readonly PartitionReadPlan[] => {
  const findInParent = createPartitionFinder(parent.partitions)
  const findNextStart = createNextStartFinder(parent)
  const restarted = new Set(restarts.map(({ topic }) => topic))
  const incrementalPlans = createReadPlanRows()
  for (const plan of plans) {
    const before = restarted.has(plan.topic) ? undefined : findInParent(plan)
    if (before === undefined) incrementalPlans.push(plan)
    else {
      const [start, since] = [BigInt(findNextStart(before)), parseInstant(getLastReadDate(parent, before))]
      incrementalPlans.push(
        plan.problem === null
          ? { ...plan, start, end: maxOffset(plan.end, start), since }
          : postponeRead(parent, before, plan, start),
      )
    }
  }
  return incrementalPlans.list()
}
