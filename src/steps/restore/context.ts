// What the steps of a restore share: its options and decisions, the archives (each process opens them once), and each
// partition's progress in a survey.
import type { BackupStatus } from '../../backup/format/manifest.ts'
import type { ArchiveSource, RestoreChain, RestoreOptions } from '../../backup/restore/options.ts'
import type { PartitionRestorePlan, RestorePlan, TopicRestorePlan } from '../../backup/restore/plan.ts'
import type { ShardedLoadSetup } from '../../backup/restore/shard-markers.ts'
import { listStoredPartitions, type StoredPartition } from '../../backup/restore/stored-partitions.ts'
import { listRestoreTargetNames } from '../../backup/topic-selection.ts'
import type { Decision, Guard, GuardRefusal, StepProgress } from '../../engine/step.ts'
import { KdrError } from '../../errors.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncated } from '../../judgement/findings.ts'
import { type OffsetExtent, STRIMZI_OPERATOR_TOPICS } from '../../model/contents.ts'
import { known } from '../../model/known.ts'
import { formatPartition, PartitionMap, type ReadonlyPartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectTopics } from '../../survey/projection.ts'
import { formatBytes, plural } from '../../units.ts'

export interface ChosenBackup {
  readonly name: string
  /** The archives, full backup first, with the digest of each manifest. */
  readonly archives: readonly { readonly name: string; readonly sha256: string }[]
  readonly status: BackupStatus
  readonly incomplete: readonly string[]
  readonly lossy: string | null
  readonly date: string
}

export interface RestoreContext {
  readonly options: RestoreOptions
  readonly open: (world: Pick<ReadWorld, 'clock' | 'reportProgress'>, signal: AbortSignal) => Promise<RestoreChain>
  readonly chosen: Decision<ChosenBackup>
  readonly plan: Decision<RestorePlan>
  /** Missing where the restore cannot be sharded, as on a cluster that is rebuilt. */
  readonly sharing?: ShardedLoadSetup
}

/** Opens a chain on the first call and reads every byte of it then. A failed attempt is not cached. */
export const cacheChainOpener = (source: ArchiveSource): ((name: string) => RestoreContext['open']) => {
  const opened = new Map<string, Promise<RestoreChain>>()
  return (name) => (world, signal) => {
    const before = opened.get(name)
    if (before !== undefined) return before
    const since = world.clock.monotonic()
    const progress = (done: number, total: number): void => {
      const rate = (done * 1000) / Math.max(1, world.clock.monotonic() - since)
      world.reportProgress({ detail: `${formatBytes(rate)}/s`, measure: { done: Math.floor(done / 1e6), total: Math.ceil(total / 1e6), unit: 'MB' } })
    }
    const opening = source.open(name, progress, signal).catch((error) => {
      opened.delete(name)
      throw error
    })
    opened.set(name, opening)
    return opening
  }
}

/**
 * Tracks which topics a survey must read for a restore: those of its plan, or before that, those of the opened backup. null as long as neither is known. An
 * archive of the old script may have more topics than its manifest lists.
 */
export const trackRestoreTopics = (options: RestoreOptions, open: RestoreContext['open']) => {
  let topicNames: readonly string[] | null = null
  return {
    open: async (...given: Parameters<RestoreContext['open']>): Promise<RestoreChain> => {
      const chain = await open(...given)
      const last = chain.archives.at(-1)
      // Also the topics of a topic operator, which would undo the restore.
      if (last !== undefined && chain.lossy === null) topicNames ??= [...listRestoreTargetNames(last.manifest.topics, options), ...STRIMZI_OPERATOR_TOPICS]
      return chain
    },
    topics: (plan: RestorePlan | null): readonly string[] | null => (plan === null ? topicNames : [...indexTopicPlans(plan).keys()]),
  }
}

export const hasSameArchives = (chain: Pick<RestoreChain, 'archives'>, archives: ChosenBackup['archives']): boolean =>
  chain.archives.length === archives.length && chain.archives.every(({ backupManifest }, at) => backupManifest.manifest.sha256 === archives[at]?.sha256)

/** The chosen chain. Throws if the archives have changed since. */
export const openChosenChain = async (
  { open, chosen }: RestoreContext,
  world: Pick<ReadWorld, 'clock' | 'reportProgress'>,
  signal: AbortSignal,
): Promise<RestoreChain> => {
  const chain = await open(world, signal)
  if (hasSameArchives(chain, chosen.value().archives)) return chain
  throw new KdrError(`${chosen.value().name} has changed since this run began`, { code: 'archive-changed', exit: 'refused' })
}

const topicPlanCache = new WeakMap<RestorePlan, ReadonlyMap<string, TopicRestorePlan>>()

/** The planned topics by their names in the target. Cached for each plan: steps look up thousands of topics. */
export const indexTopicPlans = (plan: RestorePlan): ReadonlyMap<string, TopicRestorePlan> => {
  const byName = topicPlanCache.get(plan) ?? new Map(plan.topics.map((topic) => [topic.target, topic]))
  topicPlanCache.set(plan, byName)
  return byName
}

interface CachedStoredPartitions {
  readonly topics: readonly string[]
  readonly stored: ReadonlyPartitionMap<StoredPartition>
}

/** The last result for each chain: most steps need the same partitions. */
const storedPartitionCache = new WeakMap<RestoreChain['archives'], CachedStoredPartitions>()

/** Stored partitions by source topic and partition. */
export const indexStoredPartitions = ({ archives }: Pick<RestoreChain, 'archives'>, topics: readonly string[]): ReadonlyPartitionMap<StoredPartition> => {
  const last = storedPartitionCache.get(archives)
  if (last !== undefined && last.topics.length === topics.length && topics.every((topic, at) => topic === last.topics[at])) return last.stored
  const stored = new PartitionMap(listStoredPartitions(archives, topics).map((partition) => [partition, partition]))
  storedPartitionCache.set(archives, { topics, stored })
  return stored
}

const MIB = 1024 * 1024
/** Memory for the segments that kdr reads to compare single records. */
const COMPARE_MEMORY_BYTES = 64 * MIB

/** How many partitions kdr compares at once. Each may hold one segment in memory. */
export const computeCompareConcurrency = (stored: Iterable<StoredPartition>): number => {
  let largest = MIB
  for (const { largestSegment } of stored) largest = Math.max(largest, largestSegment)
  return Math.max(1, Math.floor(COMPARE_MEMORY_BYTES / largest))
}

export const emptyStoredPartition = (topic: string, partition: number): StoredPartition => ({
  topic,
  partition,
  topicId: null,
  segments: [],
  largestSegment: 0,
  records: 0,
  bytes: 0,
  largestBatch: 0,
  maxTimestamp: -1,
  first: 0n,
  dense: true,
  end: 0n,
  gaps: [],
})

export const findTargetExtent = (now: Survey, { target, partition }: Pick<PartitionRestorePlan, 'target' | 'partition'>): OffsetExtent | null => {
  const extent = now.contents.known ? now.contents.value.topics.get(target)?.partitions[partition] : undefined
  return extent?.known === true ? extent.value : null
}

export const getPlannedEndOffset = ({ base, records }: Pick<PartitionRestorePlan, 'base' | 'records'>): bigint => base + BigInt(records)

export const findTopicOverrides = (now: Survey, topic: string): ReadonlyMap<string, string | null> | null => {
  const existing = now.contents.known ? now.contents.value.topics.get(topic) : undefined
  return existing?.overrides.known === true ? existing.overrides.value : null
}

/** Whether the backup's topic still has to replace this one. False once kdr has created the new topic, which has another id. */
export const needsReplacement = ({ partitions }: Survey, { target, was, replaces }: TopicRestorePlan): boolean => {
  const id = partitions.known ? (partitions.value.topic(target)?.id ?? null) : null
  return was === 'replace' && (replaces === null || id === null || id === replaces)
}

export const restoresData = ({ options }: Pick<RestoreContext, 'options'>): boolean => options.what !== 'metadata'
export const restoresMetadata = ({ options }: Pick<RestoreContext, 'options'>): boolean => options.what !== 'data'

/** Settings that kdr removes after loading, unless the topic's own settings have them. */
export const listLoadOnlyConfigs = ({ load }: Pick<TopicRestorePlan, 'load'>): readonly string[] => [
  ...Object.keys(load),
  'leader.replication.throttled.replicas',
  'follower.replication.throttled.replicas',
]

export const TOPICS_UNREADABLE = 'the topics of the cluster could not be read'

// The progress of each partition: whether it begins at the right offset, how many records it lacks, and whether another client has written to it. Pure.

export interface RestoreLoadScope {
  readonly partitions: number
  readonly records: number
}

export const toTargetPartition = ({ target, partition }: PartitionRestorePlan) => ({ topic: target, partition })
export const formatTargetPartition = (plan: PartitionRestorePlan): string => formatPartition(toTargetPartition(plan))

/** kdr writes only to partitions without records of other clients. */
export const noForeignRecordsGuard = (restore: RestoreContext): Guard<RestoreLoadScope> => ({
  name: 'only-ours',
  check: (now): GuardRefusal | null => {
    const plans = restore.plan.valueOrNull()?.partitions ?? []
    const unread = plans.filter((plan) => findTargetExtent(now, plan) === null)
    if (unread.length > 0)
      return buildUnknownRefusal('only-ours', `the offsets of ${joinTruncated(unread.map(formatTargetPartition), 3)} could not be read`, [])
    const foreign = plans.filter((plan) => {
      const extent = findTargetExtent(now, plan)
      return extent !== null && extent.end > getPlannedEndOffset(plan) && !(extent.start === extent.end && extent.end <= plan.base)
    })
    if (foreign.length === 0) return null
    const instead = 'stop the applications that write to it, then restore again with --existing recreate'
    return buildRefusal('only-ours', 'it has more records than the backup: another client writes to it', foreign.map(formatTargetPartition), instead)
  },
})

/** `Math.max` takes no bigints. */
export const maxBigInt = (a: bigint, b: bigint): bigint => (a < b ? b : a)

/**
 * Whether the partition begins before its first record. This also holds for a full partition: brokers save the log start
 * offset once a minute (log.flush.start.offset.checkpoint.interval.ms). One that dies earlier forgets the deletion, unless another replica has it.
 */
export const startsBeforeBase = (now: Survey, plan: PartitionRestorePlan): boolean => {
  const extent = findTargetExtent(now, plan)
  return extent !== null && plan.how === 'preserved' && extent.start < plan.base
}

export const listPartitionsBeforeBase = (restore: RestoreContext, now: Survey): readonly PartitionRestorePlan[] =>
  restore.plan.value().partitions.filter((plan) => startsBeforeBase(now, plan))

export const countUnloadedRecords = (now: Survey, plan: PartitionRestorePlan): bigint => {
  const extent = findTargetExtent(now, plan)
  const end = getPlannedEndOffset(plan)
  return extent === null || extent.end >= end ? 0n : end - maxBigInt(extent.end, plan.base)
}

export const describeUnreadableOffsets = (restore: RestoreContext, now: Survey): string | null => {
  const unreadable = restore.plan.value().partitions.filter((plan) => findTargetExtent(now, plan) === null)
  return unreadable.length === 0 ? null : `the offsets of ${joinTruncated(unreadable.map(formatTargetPartition), 3)} could not be read`
}

export const withPlannedExtents = (
  restore: RestoreContext,
  now: Survey,
  change: (plan: PartitionRestorePlan, extent: OffsetExtent) => OffsetExtent,
): Survey => {
  const { topics, partitions } = restore.plan.value()
  const plans = new PartitionMap(partitions.map((plan) => [toTargetPartition(plan), plan]))
  return projectTopics(
    now,
    topics.map(({ target, partitions: count, replicationFactor }) => ({ name: target, partitions: count, replicationFactor })),
    (topic, name) => ({
      ...topic,
      partitions: topic.partitions.map((extent, partition) => {
        const plan = plans.get({ topic: name, partition })
        return plan === undefined || !extent.known ? extent : known(change(plan, extent.value), 'projected')
      }),
    }),
  )
}

/** Records that an earlier restore loaded and that have expired since. They do not count as restored. */
export const countExpiredRecords = (partitions: readonly PartitionRestorePlan[]): number => partitions.reduce((sum, { gone }) => sum + gone, 0)

/** Done when every partition ends at its planned offset. */
export const checkLoadProgress = (restore: RestoreContext, now: Survey): StepProgress => {
  if (!now.contents.known) return { state: 'unknown', detail: `${TOPICS_UNREADABLE}: ${now.contents.why}` }
  const unreadable = describeUnreadableOffsets(restore, now)
  if (unreadable !== null) return { state: 'unknown', detail: unreadable }
  const { partitions } = restore.plan.value()
  const gone = countExpiredRecords(partitions)
  const total = partitions.reduce((sum, { records }) => sum + records, 0) - gone
  const left = partitions.reduce((sum, plan) => sum + Number(countUnloadedRecords(now, plan)), 0)
  const overfull = partitions.find((plan) => (findTargetExtent(now, plan)?.end ?? 0n) > getPlannedEndOffset(plan))
  const measure = { done: total - left, total, unit: 'records' }
  if (overfull !== undefined)
    return {
      state: 'under-way',
      detail: `${formatTargetPartition(overfull)} holds more than the backup`,
      fatalReason: `${formatTargetPartition(overfull)} has more records than the backup: another client writes to it`,
    }
  return left === 0
    ? { state: 'done', detail: `${plural(total, 'record')} in place${gone === 0 ? '' : `, ${gone} loaded earlier have expired since`}`, measure }
    : { state: 'not-started', detail: `${total - left} of ${plural(total, 'record')} in place`, measure }
}
