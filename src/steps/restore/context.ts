// The types and helpers that all tasks of a restore share: its options and the results of its first tasks
// (`RestoreContext`), access to the backup's archives, and functions that read how far each partition is loaded.
//
// "Stored" means in the backup, and "target" means in the cluster that is restored. The "plan" lists the topics and
// partitions to restore, and the "load" writes their records. A partition's `base` is the offset that its first
// restored record gets. To reach it, kdr writes filler records and deletes them again.

import { openRestoreChain } from '../../backup/open/restore-chain.ts'
import { listGapWarnings } from '../../backup/read/chain-gaps.ts'
import { listStoredPartitions, type StoredPartition } from '../../backup/read/stored-partitions.ts'
import { listExcludedTopics } from '../../backup/read/topic-selection.ts'
import {
  type ArchiveSource,
  adviseOnForeignRecords,
  type ChosenBackup,
  type RestoreChain,
  type RestoreOptions,
} from '../../backup/restore/options.ts'
import {
  countPlaceholders,
  type PartitionRestorePlan,
  type RestorePlan,
  type TopicRestorePlan,
  type WayOn,
} from '../../backup/restore/plan.ts'
import { listRestoreTargetNames } from '../../backup/restore/select-topics.ts'
import type { ShardedLoadSetup } from '../../backup/restore/shard-markers.ts'
import type { StageIdPrefix } from '../../backup/restore/task-ids.ts'
import { compact, pick, sumBy, unique } from '../../collections.ts'
import type { Decision, Guard, GuardRefusal, Precaution, TaskProgress } from '../../engine/task.ts'
import { KdrError } from '../../errors.ts'
import { buildRefusal, buildUnknownRefusal, joinTruncatedBy } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import { advise } from '../../model/advice.ts'
import { isManagedService } from '../../model/capabilities.ts'
import {
  type AccessAndGroups,
  type DeclaredTopic,
  type DeclaredTopics,
  type OffsetExtent,
  STRIMZI_OPERATOR_TOPICS,
} from '../../model/contents.ts'
import { findTopicId } from '../../model/facts.ts'
import { known } from '../../model/known.ts'
import { formatPartition, PartitionMap, type ReadonlyPartitionMap } from '../../model/partitions.ts'
import { RECORD_OPTIONS } from '../../model/restore-flags.ts'
import type { Survey } from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { projectTopics } from '../../survey/projection.ts'
import { hours, MIB, minutes, plural } from '../../units.ts'
import { listLeftOutFacts } from './left-out-records.ts'
import { requireLibraries } from './libraries.ts'
import { createReadReporter, precheckReplacedTopics } from './precheck.ts'

export type { ChosenBackup }

type ProgressWorld = Pick<ReadWorld, 'clock' | 'reportProgress'>

/**
 * Detects topics that clients write to during the restore, and takes them out of the plan, so that the restore of the
 * other topics can continue.
 */
export interface ClientWriteWatch {
  /**
   * Compares the records that the partitions have gained since the last call with the backup, and takes the topics that
   * differ out of the plan.
   */
  readonly check: (
    now: Survey,
    world: Pick<ReadWorld, 'backup' | 'kafka' | keyof ProgressWorld>,
    signal: AbortSignal,
  ) => Promise<void>
  /** Takes a topic out of the plan. `isExcluded` tells whether that has happened. */
  readonly exclude: (topic: string) => void
  readonly isExcluded: (topic: string) => boolean
  /** Records that every remaining topic is loaded at its planned offsets, so that `check` need not compare them. */
  readonly markLoaded: () => void
}

/** The ACLs of a restore of some topics or of copies, by their keys (see topic-acls.ts). */
export interface AclPlan {
  readonly beforeLoad: readonly string[]
  /** The DENY ACLs that would stop kdr's own load. None of them denies reading. */
  readonly afterLoad: readonly string[]
  /** The lost ALLOW ACLs that kdr only names. */
  readonly withheld: readonly string[]
  /** The topics that may be open to all clients until they get these ACLs. */
  readonly closed: readonly string[]
  /** Whether lost ALLOW ACLs come back, as after a reset. */
  readonly mayGrant: boolean
  /** The note to show if kdr could not read the cluster's ACLs, or null. */
  readonly unread: string | null
  /** Whether a deleted topic comes back although kdr could not compare its old and new readers. */
  readonly isUnchecked: boolean
  /** What the guard `wider-copy` needs. It is null if that has nothing to check, or kdr 0.11.0 has begun the run. */
  readonly copy: {
    readonly login: string | null
    /** The originals that no longer exist, and the ACLs of the backup for reading them. */
    readonly gone: readonly string[]
    readonly backedUp: readonly string[]
    /** The restored topics that only an ACL keeps from being open to all, unlike their deleted originals. */
    readonly guarded: readonly string[]
    /** How to go on with each original that the guard refuses. */
    readonly advice: readonly { readonly topic: string; readonly steps: WayOn }[]
  } | null
}

/** Lists the topics that a plan must leave out, because new clients could read them (see topic-acls.ts). */
export type RefusalFinder = (world: ReadWorld, plan: RestorePlan) => Promise<RestorePlan['refused']>

/** Everything that a task of a restore needs to know. Each stage has its own context, with its part of the plan. */
export interface RestoreContext {
  readonly options: RestoreOptions
  /** Opens the backup's chain. `chosen` has the archives that this run has already chosen, if it has. */
  readonly open: (world: ProgressWorld, signal: AbortSignal, chosen?: ChosenBackup['archives']) => Promise<RestoreChain>
  readonly chosen: Decision<ChosenBackup>
  readonly plan: Decision<RestorePlan>
  /** Missing if the restore creates all ACLs of the backup. */
  readonly acls?: Decision<AclPlan> | undefined
  /** The setup for loading with several processes. It is missing if the restore cannot be sharded. */
  readonly sharing?: ShardedLoadSetup | undefined
  /**
   * The check for writes of clients, if clients may run during this restore. Without it, a client's write ends the run.
   */
  readonly watch?: ClientWriteWatch
  /**
   * The prefix of this stage's task ids; the main stage has none. The ids must not change, because journals and the
   * users' configuration refer to them.
   */
  readonly idPrefix?: StageIdPrefix
  /** The safety measures for every task that creates, deletes or loads something. */
  readonly protection?: WriteProtection | undefined
}

/**
 * The guards of a restore's write tasks, and the `precaution`: work that must be done once, before the first change.
 */
export interface WriteProtection {
  readonly guards: readonly Guard<unknown>[]
  readonly precaution?: Precaution | undefined
}

export const toTaskId = ({ idPrefix }: Pick<RestoreContext, 'idPrefix'>, id: string): string => `${idPrefix ?? ''}${id}`

/** Returns the guards and the precaution for a write task: those of the restore, plus the task's own guards. */
export const protectTask = <T>({ protection }: Pick<RestoreContext, 'protection'>, ...own: readonly Guard<T>[]) => ({
  guards: [...(protection?.guards ?? []), ...own],
  precaution: protection?.precaution,
})

/**
 * Returns a function that opens backup chains from `source`, and reads each chain only once. A failed attempt is not
 * cached.
 */
export const cacheChainOpener = (source: ArchiveSource): ((options: RestoreOptions) => RestoreContext['open']) => {
  const opened = new Map<string, Promise<RestoreChain>>()
  return (options) => (world, signal, chosen) => {
    const key = JSON.stringify(pick(options, [...RECORD_OPTIONS, 'sources', 'earlier', 'earlyDeletions', 'topics']))
    const cached = opened.get(key)
    if (cached !== undefined) return cached

    const progress = createReadReporter(world)
    const open = (name: string, route: ChosenBackup['archives'], allowGaps?: boolean) =>
      source.open(name, progress, signal, route, allowGaps)
    const opening = openRestoreChain(open, options, chosen ?? [], signal).catch((error) => {
      opened.delete(key)
      throw error
    })
    opened.set(key, opening)
    return opening
  }
}

/**
 * Wraps `open` to learn which topics a survey must read for this restore. The result's `topics` returns the topics of
 * the opened backup, or else those of the plan, or else null.
 *
 * The backup is preferred because the run makes a new plan after its dry run, and may then need topics that the first
 * plan left out. Text archives from the backup script that kdr replaces are the exception: they may have more topics
 * than their manifest lists.
 */
export const trackRestoreTopics = (options: RestoreOptions, open: RestoreContext['open']) => {
  let topicNames: readonly string[] | null = null
  return {
    open: async (...args: Parameters<RestoreContext['open']>): Promise<RestoreChain> => {
      const chain = await open(...args)
      const last = chain.archives.at(-1)
      // Include the internal topics of Strimzi's topic operator. They reveal an operator that would undo the restore.
      if (last !== undefined && chain.lossy === null)
        topicNames ??= [
          ...listRestoreTargetNames([...last.manifest.topics, ...listExcludedTopics(last.manifest)], options),
          ...STRIMZI_OPERATOR_TOPICS,
        ]
      return chain
    },
    topics: (plan: RestorePlan | null): readonly string[] | null =>
      topicNames ?? (plan && [...indexTopicPlans(plan).keys()]),
  }
}

/**
 * Whether the chain restores the same records as `archives`. That holds if the archives are identical. It also holds if
 * they have been merged into one that ends at the same backup, and the merge has dropped no expired records. A restore
 * to a point in time needs identical archives, because a merge may change the moment that it goes back to. So does
 * one that allows gaps, because other archives have other records.
 */
export const hasSameArchives = (
  chain: Pick<RestoreChain, 'archives' | 'moment' | 'rewound' | 'unrewound' | 'gaps'>,
  archives: ChosenBackup['archives'],
): boolean => {
  const manifests = chain.archives.map(({ backupManifest }) => backupManifest)
  const [first, last] = [manifests[0], manifests.at(-1)]
  const isIdentical =
    manifests.length === archives.length && manifests.every((one, at) => one.manifest.sha256 === archives[at]?.sha256)

  const needsIdentical = (chain.moment ?? chain.rewound ?? chain.unrewound ?? chain.gaps) !== undefined
  if (isIdentical || first === undefined || last === undefined || needsIdentical) return isIdentical

  // A merged archive records the digests of the backups that it replaces. Any of these identifies the chain's end.
  const endDigests = compact([last.manifest, last.merged?.stands_for, last.merged?.replaces.at(-1)])
  return (
    endDigests.some(({ sha256 }) => sha256 === archives.at(-1)?.sha256) &&
    (first.manifest.sha256 === archives[0]?.sha256 || first.merged?.dropped_records === 0)
  )
}

/** Opens the chain that the run has chosen. Throws `archive-changed` if its archives have changed since. */
export const openChosenChain = async (
  { open, chosen }: Pick<RestoreContext, 'open' | 'chosen'>,
  world: ProgressWorld,
  signal: AbortSignal,
): Promise<RestoreChain> => {
  const chain = await open(world, signal, chosen.value().archives)
  if (hasSameArchives(chain, chosen.value().archives)) return chain
  throw new KdrError(`${chosen.value().name} has changed since this run began`, {
    code: 'archive-changed',
    exit: 'refused',
  })
}

/**
 * Throws unless the backup can be read. Tasks call this before they delete a topic, because a resumed run has not read
 * the backup yet, and may have other keys, another store, or lack a compression library.
 */
export const requireReadableChain = async (restore: RestoreContext, world: ReadWorld): Promise<void> => {
  const signal = world.clock.deadline(hours(24))
  const chain = await openChosenChain(restore, world, signal)
  await requireLibraries(world, chain, restore.options, signal)
  if (chain.precheck !== undefined) await precheckReplacedTopics(world, chain, restore.options, restore.plan.value())
}

/** Returns the cluster's metadata (topics, groups, ACLs and so on) from the newest archive of the chosen chain. */
export const readChosenMetadata = async (
  restore: Pick<RestoreContext, 'open' | 'chosen'>,
  world: ProgressWorld,
  signal = world.clock.deadline(minutes(10)),
) => {
  const newest = (await openChosenChain(restore, world, signal)).archives.at(-1)
  if (newest === undefined) throw new Error('the chain is empty')
  return newest.metadata(signal)
}

/** Returns one part of a survey's access data (ACLs, quotas, users, settings or groups), or why it is unknown. */
export const getAccessPart = <Part extends keyof AccessAndGroups>(
  { rights }: Survey,
  part: Part,
): AccessAndGroups[Part] => (rights.known ? rights.value[part] : (rights as AccessAndGroups[Part]))

/** Surveys the access data, and asks again while this part of it is unread. */
export const surveyAccess = (world: ReadWorld, part: keyof AccessAndGroups): Promise<Survey> =>
  world.survey(['rights'], (now) => [getAccessPart(now, part)])

/**
 * Surveys the topics, and asks again while the brokers' defaults are unread. Without them kdr assumes the defaults of
 * Apache Kafka, under which other records expire. It also asks again for the partition table, which shows the topics
 * that earlier restores have left outside this backup.
 */
export const surveyWithDefaults = (world: ReadWorld): Promise<Survey> =>
  world.survey(undefined, (now) =>
    now.contents.known && !isManagedService(now) ? [now.contents.value.defaults, now.partitions] : [],
  )

const topicPlanCache = new WeakMap<RestorePlan, ReadonlyMap<string, TopicRestorePlan>>()

/** Returns the planned topics by their target names. The map is cached, because tasks look up thousands of topics. */
export const indexTopicPlans = (plan: RestorePlan): ReadonlyMap<string, TopicRestorePlan> => {
  const byName = topicPlanCache.get(plan) ?? new Map(plan.topics.map((topic) => [topic.target, topic]))
  topicPlanCache.set(plan, byName)
  return byName
}

export type StoredPartitions = ReadonlyPartitionMap<StoredPartition>

/** The last result for each chain: most tasks need the same partitions. */
const storedPartitionCache = new WeakMap<
  RestoreChain['archives'],
  { readonly topics: readonly string[]; readonly stored: StoredPartitions }
>()

/** Returns the backup's partitions of these topics, indexed by source topic and partition. */
export const indexStoredPartitions = (
  { archives }: Pick<RestoreChain, 'archives'>,
  topics: readonly string[],
): StoredPartitions => {
  const cached = storedPartitionCache.get(archives)
  if (
    cached !== undefined &&
    cached.topics.length === topics.length &&
    topics.every((topic, at) => topic === cached.topics[at])
  )
    return cached.stored
  const stored = new PartitionMap(listStoredPartitions(archives, topics).map((partition) => [partition, partition]))
  storedPartitionCache.set(archives, { topics, stored })
  return stored
}

/** Opens the chosen chain and returns the backup's partitions of the planned topics. */
export const openStoredPartitions = async (
  restore: RestoreContext,
  world: ProgressWorld,
  signal: AbortSignal,
): Promise<StoredPartitions> => {
  const topics = restore.plan.value().topics.map(({ topic }) => topic)
  return indexStoredPartitions(await openChosenChain(restore, world, signal), topics)
}

/** Memory for the segments that kdr reads to compare single records. */
const COMPARE_MEMORY_BYTES = 64 * MIB

/** Returns how many partitions kdr may compare at once, given that each may keep one segment in memory. */
export const computeCompareConcurrency = (stored: Iterable<StoredPartition>): number => {
  let largest = MIB
  for (const { largestSegment } of stored) largest = Math.max(largest, largestSegment)
  return Math.max(1, Math.floor(COMPARE_MEMORY_BYTES / largest))
}

/** The fields of a stored partition that has no records. */
const NO_RECORDS = {
  segments: [],
  largestSegment: 0,
  batches: 0,
  records: 0,
  bytes: 0,
  largestBatch: 0,
  maxTimestamp: -1,
  first: 0n,
  dense: true,
  end: 0n,
  gaps: [],
}

/** Returns a partition of the backup, or an empty one if the backup does not list it. */
export const getStoredPartition = (stored: StoredPartitions, key: TopicPartition): StoredPartition =>
  stored.get(key) ?? { topic: key.topic, partition: key.partition, topicId: null, ...NO_RECORDS }

/** Returns the start and end offsets of a planned partition in the cluster, or null if they are not known. */
export const findTargetExtent = (
  now: Survey,
  { target, partition }: Pick<PartitionRestorePlan, 'target' | 'partition'>,
): OffsetExtent | null => {
  const extent = now.contents.known ? now.contents.value.topics.get(target)?.partitions[partition] : undefined
  return extent?.known === true ? extent.value : null
}

export const getPlannedEndOffset = ({ base, records }: Pick<PartitionRestorePlan, 'base' | 'records'>): bigint =>
  base + BigInt(records)

/** Whether a partition that ends at `end` has more records than kdr has written or will write. */
const isOverfull = (plan: PartitionRestorePlan, end: bigint): boolean =>
  end > getPlannedEndOffset(plan) + BigInt(countPlaceholders(plan))

/** Returns the settings that a topic has of its own, or null if it is missing or they could not be read. */
export const findTopicOverrides = (now: Survey, topic: string): ReadonlyMap<string, string | null> | null => {
  const existing = now.contents.known ? now.contents.value.topics.get(topic) : undefined
  return existing?.overrides.known === true ? existing.overrides.value : null
}

/** Returns the topics that a topic operator declares, or null if there is none or they could not be read. */
export const getDeclaredTopics = ({ declarations }: Survey): DeclaredTopics | null =>
  declarations?.known === true ? declarations.value : null

export const findDeclaredTopic = (now: Survey, topic: string): DeclaredTopic | undefined =>
  getDeclaredTopics(now)?.topics.get(topic)

/** Returns the topics whose settings kdr sets, leaving out those that a topic operator manages. */
export const omitManagedTopics = (now: Survey, plans: readonly TopicRestorePlan[]): readonly TopicRestorePlan[] =>
  plans.filter(({ target }) => findDeclaredTopic(now, target)?.isManaged !== true)

/**
 * Whether an existing topic still has to be replaced by the one in the backup. `was` is the state in which the plan
 * found the topic, and `replaces` is the id that it had then. Returns false once kdr has created the new topic, which
 * has another id.
 */
export const needsReplacement = (now: Survey, { target, was, replaces }: TopicRestorePlan): boolean => {
  const id = findTopicId(now, target)
  return (was === 'replace' || was === 'written') && (replaces === null || id === null || id === replaces)
}

export const restoresData = ({ options }: Pick<RestoreContext, 'options'>): boolean => options.what !== 'metadata'
export const restoresMetadata = ({ options }: Pick<RestoreContext, 'options'>): boolean => options.what !== 'data'

/** Says for a question which records of the backup do not come back. */
export const listLoadWarnings = ({ chosen, plan }: RestoreContext): readonly string[] => [
  ...listGapWarnings(chosen.valueOrNull()?.gaps),
  ...listLeftOutFacts(plan.valueOrNull()?.leftOut),
]

/** Returns the settings that kdr removes after the load, unless the topic's final settings include them. */
export const listLoadOnlyConfigs = ({ load }: Pick<TopicRestorePlan, 'load'>): readonly string[] => [
  ...Object.keys(load),
  'leader.replication.throttled.replicas',
  'follower.replication.throttled.replicas',
]

/** Returns the settings that this restore removes. Without a load, the throttle of a running reassignment stays. */
export const listRemovedConfigs = (restore: RestoreContext, plan: TopicRestorePlan): readonly string[] =>
  restoresData(restore) ? listLoadOnlyConfigs(plan) : Object.keys(plan.load)

export const TOPICS_UNREADABLE = 'the topics of the cluster could not be read'

// The pure functions below read the progress of each partition from a survey: whether it begins at the right offset,
// how many records it lacks, and whether another client has written to it.

export interface RestoreLoadScope {
  readonly partitions: number
  readonly records: number
}

export const toTargetPartition = ({ target, partition }: PartitionRestorePlan) => ({ topic: target, partition })
export const formatTargetPartition = (plan: PartitionRestorePlan): string => formatPartition(toTargetPartition(plan))

/**
 * Returns the guard that refuses to write if a partition has more records than the backup, which means that a client
 * writes to it.
 */
export const noForeignRecordsGuard = (restore: RestoreContext): Guard<RestoreLoadScope> =>
  defineGuard({
    name: 'only-ours',
    needs: [],
    check: (now): GuardRefusal | null => {
      const plans = restore.plan.valueOrNull()?.partitions ?? []
      const unreadable = describeUnreadableOffsets(now, plans)
      if (unreadable !== null) return buildUnknownRefusal('only-ours', unreadable, [])

      const foreign = plans.filter((plan) => {
        const extent = findTargetExtent(now, plan)
        return (
          extent !== null && isOverfull(plan, extent.end) && !(extent.start === extent.end && extent.end <= plan.base)
        )
      })

      // With a `watch`, the restore takes such a topic out of its plan instead of ending.
      if (foreign.length === 0 || restore.watch !== undefined) return null

      const instead = advise`stop the applications that write to it; then ${adviseOnForeignRecords(unique(foreign.map(({ target }) => target)))}`
      return buildRefusal(
        'only-ours',
        'it has more records than the backup: another client writes to it',
        foreign.map(formatTargetPartition),
        instead,
      )
    },
  })

/** Returns the larger value. `Math.max` does not accept bigints. */
export const maxBigInt = (a: bigint, b: bigint): bigint => (a < b ? b : a)

/**
 * Whether the partition's log start offset is below `base`, so that filler must still be written or deleted. This can
 * also be true after the load. Brokers save the log start offset only once a minute
 * (log.flush.start.offset.checkpoint.interval.ms), so a broker that dies may forget that the filler was deleted.
 */
export const startsBeforeBaseOffset = (now: Survey, plan: PartitionRestorePlan): boolean => {
  const extent = findTargetExtent(now, plan)
  return extent !== null && extent.start < plan.base
}

export const listPartitionsBeforeBaseOffset = (restore: RestoreContext, now: Survey): readonly PartitionRestorePlan[] =>
  restore.plan.value().partitions.filter((plan) => startsBeforeBaseOffset(now, plan))

/** Counts the planned records that the partition still lacks. Returns 0 if its offsets could not be read. */
export const countUnloadedRecords = (now: Survey, plan: PartitionRestorePlan): bigint => {
  const extent = findTargetExtent(now, plan)
  const end = getPlannedEndOffset(plan)
  return extent === null || extent.end >= end ? 0n : end - maxBigInt(extent.end, plan.base)
}

/** Whether the partition has all its records. Returns false if its offsets could not be read. */
export const isFullyLoaded = (now: Survey, plan: PartitionRestorePlan): boolean =>
  findTargetExtent(now, plan) !== null && countUnloadedRecords(now, plan) === 0n

export const sumUnloadedRecords = (now: Survey, plans: readonly PartitionRestorePlan[]): number =>
  sumBy(plans, (plan) => Number(countUnloadedRecords(now, plan)))

/**
 * Counts the planned records, except those that are `gone`: an earlier restore loaded them, and they have expired
 * since.
 */
export const sumPlannedRecords = (plans: readonly PartitionRestorePlan[]): number =>
  sumBy(plans, ({ records, gone }) => records - gone)

export const describeUnreadableOffsets = (now: Survey, plans: readonly PartitionRestorePlan[]): string | null => {
  const unreadable = plans.filter((plan) => findTargetExtent(now, plan) === null)
  return unreadable.length === 0
    ? null
    : `the offsets of ${joinTruncatedBy(unreadable, formatTargetPartition, 3)} could not be read`
}

export const toTopicShapes = (plans: readonly TopicRestorePlan[]) =>
  plans.map(({ target, partitions, replicationFactor }) => ({ name: target, partitions, replicationFactor }))

/** Predicts the survey for a dry run, with the offsets that `change` returns for each planned partition. */
export const withPlannedExtents = (
  { plan: planned }: RestoreContext,
  now: Survey,
  change: (plan: PartitionRestorePlan, extent: OffsetExtent) => OffsetExtent,
) => {
  const { topics, partitions } = planned.value()
  const plans = new PartitionMap(partitions.map((plan) => [toTargetPartition(plan), plan]))
  return projectTopics(now, toTopicShapes(topics), (topic, name) => ({
    ...topic,
    partitions: topic.partitions.map((extent, partition) => {
      const plan = plans.get({ topic: name, partition })
      return plan === undefined || !extent.known ? extent : known(change(plan, extent.value), 'projected')
    }),
  }))
}

/** Counts the records that an earlier restore loaded and that have expired since. They do not count as restored. */
export const countExpiredRecords = (partitions: readonly PartitionRestorePlan[]): number =>
  sumBy(partitions, ({ gone }) => gone)

/**
 * Returns the progress of a task whose partitions cannot be read. If clients may run during the restore, one of them
 * may have created the topic with fewer partitions. The state is then `not-started` instead of `unknown`, so that a
 * resume begins the task again and notices that.
 */
export const toUnreadableProgress = ({ watch }: RestoreContext, detail: string): TaskProgress => ({
  state: watch === undefined ? 'unknown' : 'not-started',
  detail,
})

/**
 * Returns the progress of the load, which is done when every partition ends at its planned offset. With `mayHaveGrown`,
 * a partition may also end after it, because clients may have written there.
 */
export const checkLoadProgress = (
  restore: RestoreContext,
  now: Survey,
  mayHaveGrown = restore.watch !== undefined,
): TaskProgress => {
  if (!now.contents.known) return { state: 'unknown', detail: `${TOPICS_UNREADABLE}: ${now.contents.why}` }
  const { partitions } = restore.plan.value()
  const unreadable = describeUnreadableOffsets(now, partitions)
  if (unreadable !== null) return toUnreadableProgress(restore, unreadable)

  const overfull = partitions.find((plan) => isOverfull(plan, findTargetExtent(now, plan)?.end ?? 0n))
  if (overfull !== undefined && !mayHaveGrown) {
    const name = formatTargetPartition(overfull)
    const fatalReason = `${name} has more records than the backup: another client writes to it`
    return { state: 'under-way', detail: `${name} holds more than the backup`, fatalReason }
  }

  const gone = countExpiredRecords(partitions)
  const total = sumPlannedRecords(partitions)
  const unloaded = sumUnloadedRecords(now, partitions)
  const measure = { done: total - unloaded, total, unit: 'records' }
  if (unloaded !== 0)
    return { state: 'not-started', detail: `${total - unloaded} of ${plural(total, 'record')} in place`, measure }

  const expired = gone === 0 ? '' : `, ${gone} loaded earlier have expired since`
  return { state: 'done', detail: `${plural(total, 'record')} in place${expired}`, measure }
}

export const VERIFY_TASK_ID = 'verify-restore'
