// Plans a restore before it creates anything. All functions are pure.
//
// 1. Compare each topic with the target: it is missing, can be continued, must be replaced, or clients have used it.
// 2. Refuse if that needs a deletion that the operator has not allowed, or that may destroy a last copy.
// 3. Choose the replication factor and the settings of each topic, during the load and afterwards.
// 4. Choose the first offset of each partition. Offsets are `preserved` where possible, and else `mapped`: new, but
//    where possible no lower than before.
// 5. Check the disk space, and list what cannot be restored.
//
// The target is the cluster that the restore writes to. To preserve offsets, kdr fills a partition with empty records
// up to its first offset, and deletes them again.
import { compact, joinTruncatedBy, sumBy, unique } from '../../collections.ts'
import { advise, kdr, type Message } from '../../model/advice.ts'
import {
  type ClusterContents,
  getBrokerDefaults,
  hasLoadModeConfigs,
  type TopicContents,
} from '../../model/contents.ts'
import { formatPartition } from '../../model/partitions.ts'
import { hasPolicy, hasUnlimitedRetention, UNLIMITED_RETENTION } from '../../model/retention.ts'
import type { ProducerKind } from '../../ports/kafka-backup.ts'
import { type Instant, plural } from '../../units.ts'
import { isExpiredGap } from '../format/manifest.ts'
import { maxOffset } from '../format/offsets.ts'
import type { StoredPartition } from '../read/stored-partitions.ts'
import type { RestoreCheckpoint } from './checkpoint.ts'
import { MAX_FILLED_OFFSETS, type PartitionCost, planCosts, type RestoreCostInput } from './costs.ts'
import type { RestoreForecast } from './forecast.ts'
import type { LeftOutRecords, NotRestoredItem } from './options.ts'
import { describeRefusedSetting, type RefusedSetting } from './refused-settings.ts'
import type { TopicToRestore } from './select-topics.ts'
import { planSettingsOnly } from './setting-changes.ts'
import {
  buildFinalTopicConfigs,
  buildLoadModeConfigs,
  type ExpiringRecords,
  pickUnknownConfigs,
} from './topic-configs.ts'

export interface TopicRestorePlan {
  readonly topic: string
  /** The name of the topic in the target. */
  readonly target: string
  readonly partitions: number
  readonly replicationFactor: number
  /**
   * The state of the topic in the target. `there` means that the restore can continue in it. With `replace`, it has
   * other records, and kdr deletes it first. With `written`, clients have created it or written to it, and kdr appends
   * their records to those of the backup.
   */
  readonly was: 'missing' | 'there' | 'replace' | 'written'
  /** The id of the topic that kdr deletes, or null if kdr deletes no topic, or does not know its id. */
  readonly replaces: string | null
  /**
   * How many records of the deleted topic the restore does not bring back, as estimated from its offsets. It is null if
   * kdr deletes no topic.
   */
  readonly unsaved: number | null
  /** The topic's settings during the load. */
  readonly load: Readonly<Record<string, string>>
  /** The topic's settings after the load. */
  readonly final: Readonly<Record<string, string>>
  /** The settings that kdr does not know, and tries after the final ones. */
  readonly unknownConfigs: Readonly<Record<string, string>>
  /** If the backup saw the topic while a run had left its retention off, the settings that turn it on. */
  readonly leftRetention: Readonly<Record<string, string | null>> | null
}

/** Returns `unknownConfigs`, which a plan in the journal of an older kdr lacks. */
export const getUnknownConfigs = (plan: TopicRestorePlan): TopicRestorePlan['unknownConfigs'] =>
  'unknownConfigs' in plan ? plan.unknownConfigs : {}

interface PartitionRecords {
  readonly topic: string
  readonly target: string
  readonly partition: number
  readonly how: 'preserved' | 'mapped'
  /** The offset of its first record in the target. */
  readonly base: bigint
  readonly records: number
  /**
   * The number of these records that an earlier restore wrote and Kafka has deleted since. kdr does not load them
   * again.
   */
  readonly gone: number
}

/** `placeholders` counts the records after the restored ones with which an earlier restore has skipped schema ids. */
export type PartitionRestorePlan = PartitionRecords | (PartitionRecords & { readonly placeholders: number })

export const countPlaceholders = (plan: PartitionRestorePlan): number =>
  'placeholders' in plan ? plan.placeholders : 0

/** Lists the topics in which loaded records have other offsets than in the backup. */
export const listRenumberedTopics = (plans: readonly PartitionRestorePlan[]): readonly string[] =>
  unique(plans.flatMap(({ target, how, records }) => (how === 'mapped' && records > 0 ? [target] : [])))

/** What earlier restores have left in the cluster (see earlier-loads.ts). */
export interface EarlierLoads {
  /** The topics that stay as they are, because a restore with other choices has opened them to clients. */
  readonly otherChoice: readonly string[]
  /** The unfinished runs whose place this restore takes, each with its topics that this restore does not have. */
  readonly leftovers: readonly { readonly run: string; readonly topics: readonly string[] }[]
  /** The topics that have the marker of a load, and records which neither the backup nor a journal explains. */
  readonly unknownOrigin: readonly { readonly topic: string; readonly id: string | null }[]
}

export const NO_EARLIER_LOADS: EarlierLoads = { otherChoice: [], leftovers: [], unknownOrigin: [] }

/** The commands that get the records of a refused topic, and give no client more access. */
export type WayOn = readonly { readonly text: string; readonly command: Message }[]

interface RefusedTopic {
  readonly topic: string
  readonly why: string
  readonly steps: WayOn
}

interface BeyondRetention {
  readonly topic: string
  /**
   * Set if the run brings deleted records back into the topic, and so never offers to let them expire. It has the
   * retention settings that were more generous before. They take the place of the backup's once the retention is on.
   */
  readonly rescued: Readonly<Record<string, string>> | null
}

export interface RestorePlan {
  readonly earlier: EarlierLoads
  readonly topics: readonly TopicRestorePlan[]
  readonly partitions: readonly PartitionRestorePlan[]
  /**
   * The topics on which kdr leaves retention off for now, each with the restored records that would otherwise expire at
   * once (see expiry.ts).
   */
  readonly beyond: readonly (ExpiringRecords & BeyondRetention)[]
  /** Null unless the restore leaves out records that Kafka had deleted. */
  readonly leftOut: LeftOutRecords | null
  /** The topics that the guard `wider-copy` has taken out of the plan, by their target names. */
  readonly refused: readonly RefusedTopic[]
  readonly records: number
  /** The size of one copy, as stored. */
  readonly bytes: number
  readonly notRestored: readonly NotRestoredItem[]
  /** The topics that the brokers' metrics reporters are set to write, as far as kdr can see them. */
  readonly reporterTopics: readonly string[]
  readonly refusedSettings: readonly RefusedSetting[]
  /** Notes for the operator before the approval, one line each. */
  readonly notes: readonly Message[]
  /** The forecast of the load's duration, or null if none was asked for or there is nothing to load. */
  readonly forecast: RestoreForecast | null
  /** Why the disks of a cluster that is not built yet seem too small, and what helps, or null if they do not. */
  readonly diskWarning: string | null
  readonly producer: ProducerKind
}

/** The adjustments that a plan needs, because the target cluster refuses or ignores something. */
export interface TargetFit {
  /** The topics that differ, by their names in the target. */
  readonly topics: ReadonlyMap<string, FittedTopic>
  /** Why kdr cannot fill a partition up to the offset of its first record, or null if it can. */
  readonly unfillable: string | null
  readonly producer: ProducerKind
}

export interface FittedTopic extends Pick<TopicRestorePlan, 'replicationFactor' | 'load' | 'final'> {
  readonly refused: readonly RefusedSetting[]
}

type RestorePlanResult = { readonly plan: RestorePlan } | { readonly refused: string; readonly hint: Message }

export interface PartitionRestoreFacts {
  readonly stored: StoredPartition
  readonly records: number
  /** The offset for the first record if kdr can preserve the offsets, else null. */
  readonly preserve: bigint | null
  /** Otherwise the offset for the first record at which none gets a lower offset than it had. */
  readonly raise?: bigint | null
  /** How far an earlier restore came (see checkpoint.ts), or null if the topic does not exist or is another one. */
  readonly checkpoint: RestoreCheckpoint | null
}

interface RestorePlanInput extends RestoreCostInput {
  readonly selected: readonly TopicToRestore[]
  /** The facts of each partition in order, by source topic. */
  readonly partitions: ReadonlyMap<string, readonly PartitionRestoreFacts[]>
  readonly contents: ClusterContents
  /**
   * Why the backup may lack records that it does not list, as an archive of kdr's predecessor kafka-backup-script.sh
   * does. It is null if the backup lists everything that it lacks.
   */
  readonly lossy: string | null
  /** The ids of existing topics, as far as they are known. */
  readonly ids: ReadonlyMap<string, string>
  /** The brokers with replicas of existing partitions, by partition (`orders-3`); unknown ones are missing. */
  readonly replicas: ReadonlyMap<string, readonly number[]>
  /** The bytes of existing partitions. One that `contents` lacks belongs to a topic that the caller deletes first. */
  readonly sizes?: ReadonlyMap<string, number> | undefined
  /** Existing topics without any records, which kdr may delete. */
  readonly emptyTopics: ReadonlySet<string>
  /**
   * Returns whether a topic gets its retention from a Kubernetes resource, such as Strimzi's KafkaTopic, and not from
   * the backup.
   */
  readonly isDeclared?: (topic: string) => boolean
  /** The topics, by their names in the target, in which filler may raise offsets that cannot be preserved. */
  readonly raisable?: ReadonlySet<string> | undefined
  /** What must differ from the usual plan on this cluster, such as a managed service that refuses some settings. */
  readonly fit?: TargetFit
  /**
   * Set for a rebuilt cluster. A topic that clients have already used is then planned as `written`, instead of making
   * kdr refuse the restore.
   */
  readonly keepsClientWrites?: boolean
  /** The topics that an unfinished restore with other choices has loaded. kdr never continues in them. */
  readonly loadedOtherwise?: ReadonlySet<string>
  /** The topics that kdr saves before it deletes them. */
  readonly savedFirst?: ReadonlySet<string>
}

/**
 * Advises what to do about a topic that already exists in the target. It has records that no backup has, so the advice
 * is never to delete it.
 */
export const LIVE_TOPIC_ADVICE: Message = advise`${kdr('recover', 'topic', 'NAME', '--to-time', 'TIME')} removes bad writes and all later records;
    ${kdr('recover', 'offsets', '--group', 'NAME')} sets only the offsets of a group;
    --topic-prefix restores under other names`

const PURGED_REASON =
  'is empty but ends at the same offset as the backup: kdr cannot tell whether it ever had these records'

interface TopicComparison {
  readonly selected: TopicToRestore
  readonly existing: TopicContents | null
  readonly was: TopicRestorePlan['was']
  readonly because: string | null
}

const countDeletedRecords = (checkpoint: RestoreCheckpoint | null): number =>
  checkpoint?.state === 'whole' ? checkpoint.gone : 0

/** Compares a topic of the backup with the one in the target, and says why it would have to be replaced. */
const compareTopicWithTarget = (input: RestorePlanInput, selected: TopicToRestore): TopicComparison => {
  const existing = input.contents.topics.get(selected.name) ?? null
  if (existing === null) return { selected, existing, was: 'missing', because: null }
  // A restore that loads no records judges none, and so has no reason to replace a topic.
  if (input.options.what === 'metadata') return { selected, existing, was: 'there', because: null }

  const replace = (because: string): TopicComparison => ({ selected, existing, was: 'replace', because })
  if (input.loadedOtherwise?.has(selected.name)) return replace('a restore with other choices has loaded it')
  if (existing.partitions.length !== selected.source.partitions)
    return replace(
      `it has ${plural(existing.partitions.length, 'partition')}, but ${selected.source.partitions} in the backup: ` +
        'keys and offsets would not fit',
    )

  const facts = input.partitions.get(selected.source.name) ?? []
  const purged = facts.find(({ checkpoint }) => checkpoint?.state === 'purged')
  if (purged !== undefined) return replace(`partition ${purged.stored.partition} ${PURGED_REASON}`)

  // Find a partition in which Kafka has deleted records of an earlier restore.
  const trimmed = facts.find(({ checkpoint }) => countDeletedRecords(checkpoint) > 0)
  if (trimmed !== undefined && input.options.existing === 'recreate')
    return replace(
      `partition ${trimmed.stored.partition} has lost ${plural(countDeletedRecords(trimmed.checkpoint), 'record')} ` +
        'since the last restore',
    )
  if (input.fit?.unfillable != null && facts.some(({ checkpoint }) => checkpoint?.state === 'filling'))
    return replace('it has the empty records of an earlier restore, and this cluster cannot delete them')

  const foreign = facts.find(({ checkpoint }) => checkpoint?.state === 'foreign')
  if (foreign?.checkpoint?.state !== 'foreign') return { selected, existing, was: 'there', because: null }
  return replace(`partition ${foreign.stored.partition} is not empty, and ${foreign.checkpoint.because}`)
}

/**
 * Marks a topic as `written` if clients have created it or written to it. A topic that has the id from the backup is
 * the original, which no client has created.
 */
const markClientTopic = (input: RestorePlanInput, comparison: TopicComparison): TopicComparison => {
  const { options, contents, ids, emptyTopics } = input
  const {
    selected: { name, source },
    existing,
    was,
  } = comparison
  if (existing === null || input.keepsClientWrites !== true || options.existing !== 'refuse') return comparison
  if (emptyTopics.has(name) || ids.get(name) === source.id) return comparison

  // A topic that a client has auto-created has the brokers' defaults. Even if it is empty, kdr recreates it when it has
  // fewer replicas than it should.
  const isAutoCreated =
    existing.overrides.known &&
    existing.overrides.value.size === 0 &&
    input.isDeclared?.(name) !== true &&
    existing.partitions.every((extent) => extent.known && extent.value.end === 0n)
  const replicas = Math.min(options.replicationFactor ?? source.replicationFactor, contents.brokers)
  return was === 'replace' || (isAutoCreated && existing.replicationFactor < replicas)
    ? { ...comparison, was: 'written' }
    : comparison
}

/**
 * Returns the partitions of a topic that are incomplete in the backup, or may be. A partition that the backup lacks
 * entirely counts too: the code gives it one gap, null.
 */
const listIncompletePartitions = (
  { partitions, lossy }: RestorePlanInput,
  { source }: TopicToRestore,
): readonly string[] => {
  const facts = new Map((partitions.get(source.name) ?? []).map(({ stored }) => [stored.partition, stored]))
  return Array.from({ length: source.partitions }, (_, partition) => partition)
    .filter(
      (partition) =>
        lossy !== null || (facts.get(partition)?.gaps ?? [null]).some((gap) => gap === null || !isExpiredGap(gap)),
    )
    .map((partition) => formatPartition({ topic: source.name, partition }))
}

const describeLastCopyRisk = (lossy: string | null, partitions: readonly string[]): string => {
  const verb = lossy === null ? 'does not have' : 'may not have'
  const names = partitions.slice(0, 5).join(', ')
  return `the backup ${verb} all records that kdr would delete, and they may be the last copy: ${names}`
}

/** Returns why the restore must be refused, or null. */
const findRestoreRefusal = (
  input: RestorePlanInput,
  comparisons: readonly TopicComparison[],
): RestorePlanResult | null => {
  const { options } = input
  const missingTopics = comparisons.filter(({ was }) => was === 'missing').map(({ selected }) => selected.name)
  if (options.what === 'data' && missingTopics.length > 0)
    return {
      refused: `the cluster lacks ${plural(missingTopics.length, 'topic')}: ${missingTopics.slice(0, 5).join(', ')}`,
      hint: advise`first run ${kdr('backup', 'restore', options.name, 'metadata')}, or restore all`,
    }

  // A window of time is only a part of a topic, so it does not even replace an empty one.
  const isWindow = options.fromTime !== undefined
  const occupied = comparisons.filter(
    ({ was, selected }) => was === 'replace' && (isWindow || !input.emptyTopics.has(selected.name)),
  )
  const incompletePartitions = occupied.flatMap(({ selected }) => listIncompletePartitions(input, selected))
  if (options.existing === 'recreate' && incompletePartitions.length > 0)
    return {
      refused: describeLastCopyRisk(input.lossy, incompletePartitions),
      hint: '--topic-prefix restores under another name; or make a full backup of the topic, and then delete it yourself',
    }
  if (options.existing !== 'refuse' || occupied.length === 0) return null

  const reasons = occupied.slice(0, 5).map(({ selected, because }) => `${selected.name} already exists: ${because}`)
  if (isWindow) return { refused: reasons.join('; '), hint: 'choose a --topic-prefix that no topic has yet' }
  return { refused: reasons.join('; '), hint: LIVE_TOPIC_ADVICE }
}

/** Chooses a topic's replication factor. It adds an item to `notRestored` if that is not the requested one. */
const chooseReplicationFactor = (
  { options, contents, fit }: RestorePlanInput,
  { selected, existing, was }: TopicComparison,
  notRestored: NotRestoredItem[],
): number => {
  if (existing !== null && was === 'there') return existing.replicationFactor
  const requested = options.replicationFactor ?? selected.source.replicationFactor
  const brokerCount = Math.max(1, contents.brokers)
  const possible = Math.min(requested, brokerCount)
  const chosen = fit?.topics.get(selected.name)?.replicationFactor ?? possible
  const why = chosen === possible ? `the cluster has only ${brokerCount} brokers` : 'the cluster refuses it'

  if (chosen !== requested)
    notRestored.push({
      what: `topic ${selected.name}: replication factor ${requested}`,
      why: `${why}, so kdr uses ${chosen}`,
    })
  return chosen
}

/**
 * Counts the records that replacing a topic would lose: those after the end of the backup or after `--to-time`. In a
 * topic with another id than the backup's, all records count.
 */
const countUnsavedRecords = (
  { ids, partitions }: RestorePlanInput,
  { selected, existing }: TopicComparison,
): number => {
  const facts = partitions.get(selected.source.name) ?? []
  const isSameTopic = (ids.get(selected.name) ?? null) === selected.source.id
  return sumBy(existing?.partitions.entries() ?? [], ([at, extent]) => {
    const { stored, records = 0, checkpoint } = facts[at] ?? {}
    if (!extent.known || checkpoint?.state === 'whole' || checkpoint?.state === 'partial') return 0
    const { start, end } = extent.value
    // The restore ends before the backup does, by the records that --to-time leaves out.
    const restoredEnd = isSameTopic && stored !== undefined ? stored.end - BigInt(stored.records - records) : 0n
    return Math.max(0, Number(end - maxOffset(start, restoredEnd)))
  })
}

/** Describes the records that `--existing recreate` would lose, or returns null if there are none. */
export const describeUnsavedRecords = (topics: readonly TopicRestorePlan[]): Message | null => {
  const losing = topics.filter(({ unsaved }) => (unsaved ?? 0) > 0)
  const [first] = losing
  if (first === undefined) return null

  const names = losing
    .slice(0, 5)
    .map(({ target }) => target)
    .join(', ')

  return advise`kdr deletes up to ${plural(
    sumBy(losing, ({ unsaved }) => unsaved ?? 0),
    'record',
  )} of ${names}${losing.length > 5 ? ' and more' : ''}
      that this restore does not bring back; ${kdr('recover', 'topic', first.target)} saves them first`
}

/** Returns the settings for a topic whose own are unknown. A Schema Registry starts only on a compacted topic. */
const buildKeepAllConfigs = ({ internal }: TopicToRestore['source']) => ({
  ...UNLIMITED_RETENTION,
  'cleanup.policy': internal ? 'compact' : 'delete',
})

/** Plans one topic, and adds to `notRestored` what it cannot get back. */
const planTopic = (
  input: RestorePlanInput,
  comparison: TopicComparison,
  notRestored: NotRestoredItem[],
): TopicRestorePlan => {
  const { selected, existing, was } = comparison
  const { source, name } = selected
  const defaults = getBrokerDefaults(input.contents)
  const replicationFactor = chooseReplicationFactor(input, comparison, notRestored)
  const largestBatch = (input.partitions.get(source.name) ?? []).reduce(
    (max, { stored }) => Math.max(max, stored.largestBatch),
    0,
  )

  // A restore of only the data keeps the settings of an existing topic, unless they are the temporary ones of an
  // interrupted load.
  const existingOverrides =
    was === 'there' &&
    existing?.overrides.known === true &&
    input.options.what === 'data' &&
    !hasLoadModeConfigs(existing.overrides.value)
      ? existing.overrides.value
      : null
  if (existingOverrides === null && source.configs === null)
    notRestored.push({ what: `topic ${name}: settings`, why: 'the backup could not read them' })

  // A topic that does not keep its own settings gets those of the backup.
  const overrides =
    existingOverrides === null ? (source.configs ?? buildKeepAllConfigs(source)) : Object.fromEntries(existingOverrides)
  const inUse = input.options.what === 'metadata' && existing?.overrides.known ? existing.overrides.value : null
  const final = buildFinalTopicConfigs(name, overrides, replicationFactor, defaults, inUse)
  const fitted = input.fit?.topics.get(name)
  notRestored.push(...final.notRestored, ...(fitted?.refused.map(describeRefusedSetting) ?? []))

  if (final.configs['message.timestamp.type'] === 'LogAppendTime')
    notRestored.push({
      what: `topic ${name}: timestamp type of its records`,
      why:
        'the timestamps stay the same, but the batches say CreateTime: ' +
        'with LogAppendTime, the broker would replace the timestamps',
    })

  const leftRetention =
    hasUnlimitedRetention(new Map(Object.entries(overrides))) &&
    new Map(Object.entries(input.options.leftRetention ?? {})).get(source.id ?? source.name)
  return {
    topic: source.name,
    target: name,
    partitions: source.partitions,
    replicationFactor,
    was,
    replaces: was === 'replace' || was === 'written' ? (input.ids.get(name) ?? null) : null,
    unsaved: was === 'replace' ? countUnsavedRecords(input, comparison) : null,
    load: fitted?.load ?? buildLoadModeConfigs(final.configs, largestBatch, defaults),
    final: fitted?.final ?? final.configs,
    unknownConfigs: pickUnknownConfigs(overrides),
    leftRetention: leftRetention || null,
  }
}

/** Returns the log end offset of a partition in the target, or 0 if kdr creates or recreates its topic. */
const findTargetEndOffset = ({ contents }: RestorePlanInput, topic: TopicRestorePlan, partition: number): bigint => {
  const extent = topic.was === 'there' ? contents.topics.get(topic.target)?.partitions[partition] : undefined
  return extent?.known === true ? extent.value.end : 0n
}

/**
 * Returns why kdr cannot use filler records to preserve a topic's offsets, or null. A compacted topic refuses these
 * empty records, and their deletion.
 */
const explainUnfillable = ({ fit }: RestorePlanInput, { load }: TopicRestorePlan): string | null =>
  fit?.unfillable ??
  (load['cleanup.policy']?.includes('compact') ? 'this cluster cannot turn compaction on after the load' : null)

/** Chooses the offset of a partition's first record. A restore that has begun keeps its earlier choice. */
const planPartitionRestore = (
  input: RestorePlanInput,
  topic: TopicRestorePlan,
  facts: PartitionRestoreFacts,
): PartitionRestorePlan => {
  const { stored, records, preserve, raise = null, checkpoint } = facts
  const gone = topic.was === 'there' ? countDeletedRecords(checkpoint) : 0
  const names = { topic: topic.topic, target: topic.target, partition: stored.partition }

  const buildPlan = (how: PartitionRestorePlan['how'], base: bigint): PartitionRestorePlan => ({
    ...names,
    how,
    base,
    records,
    gone,
  })

  if (topic.was === 'there' && (checkpoint?.state === 'partial' || checkpoint?.state === 'whole')) {
    const plan = buildPlan(checkpoint.how, checkpoint.base)
    return checkpoint.state === 'whole' && checkpoint.placeholders
      ? { ...plan, placeholders: checkpoint.placeholders }
      : plan
  }

  const end = findTargetEndOffset(input, topic, stored.partition)
  const fillable = explainUnfillable(input, topic) === null ? MAX_FILLED_OFFSETS : 0n
  const canReach = (base: bigint) => base >= end && base - end <= fillable
  if (preserve !== null && canReach(preserve)) return buildPlan('preserved', preserve)
  // Compaction leaves so many gaps that filler would cost much, and leave most old positions before the log's start.
  const isRaised =
    input.raisable?.has(topic.target) && !hasPolicy('compact', topic.final, getBrokerDefaults(input.contents))
  return buildPlan('mapped', isRaised && raise !== null && canReach(raise) ? raise : end)
}

const formatPlannedPartition = ({ target, partition }: PartitionRestorePlan): string =>
  formatPartition({ topic: target, partition })

/**
 * Lists the records of an earlier restore that Kafka has deleted since. A repeated restore does not bring them back,
 * and the operator must know this.
 */
const listDeletedSinceRestore = (plans: readonly PartitionRestorePlan[]): readonly NotRestoredItem[] =>
  plans
    .filter(({ gone }) => gone > 0)
    .map((plan) => ({
      what: `${formatPlannedPartition(plan)} ${plan.base} to ${plan.base + BigInt(plan.gone)}`,
      why:
        'an earlier restore wrote these records, and Kafka has deleted them since (retention, DeleteRecords): ' +
        'kdr does not load them again; ' +
        '--topic-prefix restores under another name; --existing recreate deletes the topic, so back it up first',
    }))

/**
 * Lists the partitions whose original log ended with offsets that have no record, such as transaction markers. kdr
 * cannot write such offsets, so the restored partition ends earlier.
 */
const listShortenedPartitions = (
  plans: readonly PartitionRestorePlan[],
  facts: readonly PartitionRestoreFacts[],
  toTime: Instant | null,
): NotRestoredItem[] =>
  plans.flatMap((plan, at) => {
    const end = plan.base + BigInt(plan.records)
    const sourceEnd = facts[at]?.stored.end ?? end
    if (plan.how !== 'preserved' || toTime !== null || sourceEnd <= end) return []
    const why =
      'the backup has no records at these offsets (for example transaction markers), so new records will get them: ' +
      `if Flink or Connect has stored an offset after ${end}, set it back to ${end}`
    return [{ what: `${formatPlannedPartition(plan)} ${end} to ${sourceEnd}`, why }]
  })

/** Returns the bytes of a partition that are still missing in the target. */
const estimateMissingBytes = (
  { stored, records, checkpoint }: PartitionRestoreFacts,
  was: TopicRestorePlan['was'],
): number => {
  const restored =
    was === 'there' && (checkpoint?.state === 'partial' || checkpoint?.state === 'whole') ? checkpoint.restored : 0
  return stored.records === 0 ? 0 : (stored.bytes * (records - restored)) / stored.records
}

const computePartitionCost = (
  input: RestorePlanInput,
  topic: TopicRestorePlan,
  facts: PartitionRestoreFacts,
): PartitionCost => {
  const plan = planPartitionRestore(input, topic, facts)
  return {
    topic: topic.topic,
    bytes: estimateMissingBytes(facts, topic.was),
    filledOffsets: Math.max(0, Number(plan.base - findTargetEndOffset(input, topic, plan.partition))),
    replicationFactor: topic.replicationFactor,
    replaced: topic.was === 'replace',
    freedBytes: topic.was === 'missing' ? input.sizes?.get(formatPlannedPartition(plan)) : undefined,
    replicas: topic.was === 'there' ? (input.replicas.get(formatPlannedPartition(plan)) ?? null) : null,
  }
}

const listOtherPartitionCounts = (comparisons: readonly TopicComparison[]): readonly NotRestoredItem[] =>
  comparisons.flatMap(({ selected: { name, source }, existing, was }) =>
    existing === null || was !== 'there' || existing.partitions.length === source.partitions
      ? []
      : {
          what: `topic ${name}: ${plural(source.partitions, 'partition')}`,
          why: `it exists with ${existing.partitions.length}, and kdr leaves that as it is`,
        },
  )

const NO_COSTS = { forecast: null, diskWarning: null, notes: [] }

const describeShortenedPartitions = (count: number): string =>
  `${plural(count, 'partition')} will end at a lower offset than the source, ` +
  'because the last offsets have no records (for example transaction markers): ' +
  'Flink or Connect may have stored a higher offset; the report lists each partition'

const describeMovedRecords = (count: number): string =>
  `${plural(count, 'partition')} had gaps at the source between two backups: ` +
  'the older records come back right before the others, at new offsets'

const describeNewOffsets = (count: number, total: number): string =>
  `${count} of ${plural(total, 'partition')} get new offsets: ` +
  'you must translate positions that are stored outside Kafka (Flink, Connect sinks)'

/** Returns notes on why this cluster cannot give the records their old offsets, although Apache Kafka could. */
const describeUnfilled = (input: RestorePlanInput, topics: readonly TopicRestorePlan[]): readonly string[] => {
  const needsFilling = ({ topic }: TopicRestorePlan) =>
    (input.partitions.get(topic) ?? []).some(({ preserve }) => (preserve ?? 0n) > 0n)
  const reasons = topics.filter(needsFilling).map((topic) => explainUnfillable(input, topic))
  return unique(compact(reasons)).map((why) => `kdr translates offsets, as with --offsets mapped: ${why}`)
}

/** Returns why partitions get new offsets, where the reason is in the backup. */
const explainNewOffsets = (
  { options }: RestorePlanInput,
  plans: readonly PartitionRestorePlan[],
  facts: readonly PartitionRestoreFacts[],
): readonly string[] => {
  const explain = ([at, { how, base }]: readonly [number, PartitionRestorePlan]): string | null => {
    const { preserve = null, stored } = facts[at] ?? {}
    if (how === 'preserved' || options.offsets === 'mapped') return null
    if (preserve === null)
      return stored?.dense ? '--to-time leaves gaps' : 'the records have gaps, as from compaction or transactions'
    if (preserve < base) return 'the topic is already past the first offset'
    return preserve - base > MAX_FILLED_OFFSETS ? `the first offset is above the limit of ${MAX_FILLED_OFFSETS}` : null
  }
  return [...Map.groupBy(plans.entries(), explain)].flatMap(([why, same]) =>
    why === null
      ? []
      : [`the offsets of ${joinTruncatedBy(same, ([, plan]) => formatPlannedPartition(plan), 3)} are not kept: ${why}`],
  )
}

/** Returns the plan of a restore, or the reason to refuse it. */
export const planRestore = (input: RestorePlanInput): RestorePlanResult => {
  const comparisons = input.selected.map((selected) => markClientTopic(input, compareTopicWithTarget(input, selected)))
  const refused = findRestoreRefusal(input, comparisons)
  if (refused !== null) return refused

  const notRestored: NotRestoredItem[] = []
  const withData = input.options.what !== 'metadata'
  const topics = comparisons.map((each) => {
    const plan = planTopic(input, each, notRestored)
    if (withData || each.existing === null) return plan
    const { name, source } = each.selected
    return { ...plan, ...planSettingsOnly(plan.load, source.configs, each.existing, input.ids.get(name) === source.id) }
  })
  const otherCounts = listOtherPartitionCounts(comparisons)
  const factsOf = ({ topic }: TopicRestorePlan) => input.partitions.get(topic) ?? []
  const loaded = withData ? topics : []
  const partitionFacts = loaded.flatMap(factsOf)
  const partitions = loaded.flatMap((topic) => factsOf(topic).map((one) => planPartitionRestore(input, topic, one)))
  const costs = loaded.flatMap((topic) => factsOf(topic).map((one) => computePartitionCost(input, topic, one)))
  const freed = new Set(costs.flatMap(({ topic, freedBytes }) => (freedBytes ? [topic] : [])))
  const deleted = topics.filter(({ topic, was }) => was === 'replace' || freed.has(topic))
  const space = withData ? planCosts(input, costs, deleted.length) : NO_COSTS
  // A result without notes is the refusal for disks that are too small.
  if (space.notes === undefined) return space

  const mappedCount = partitions.filter(({ how }) => how === 'mapped').length
  const deletedSinceRestore = listDeletedSinceRestore(partitions)
  // These partitions keep their offsets, except for the records before a range that expired between two backups.
  const movedCount = partitions.filter(
    ({ how, base }, at) => how === 'preserved' && base > (partitionFacts[at]?.stored.first ?? base),
  ).length
  const shortened = listShortenedPartitions(partitions, partitionFacts, input.options.toTime)

  return {
    plan: {
      earlier: NO_EARLIER_LOADS,
      topics,
      partitions,
      beyond: [],
      leftOut: null,
      refused: [],
      records: sumBy(partitions, ({ records }) => records),
      bytes: sumBy(partitionFacts, ({ stored }) => stored.bytes),
      reporterTopics: [],
      notRestored: [...notRestored, ...otherCounts, ...deletedSinceRestore, ...shortened],
      refusedSettings: [...(input.fit?.topics.values() ?? [])].flatMap((fitted) => fitted.refused),
      notes: compact([
        ...space.notes,
        describeUnsavedRecords(topics.filter(({ target }) => !input.savedFirst?.has(target))),
        ...otherCounts.map(({ what, why }) => advise`not restored: ${what}: ${why}`),
        ...deletedSinceRestore.map(({ what, why }) => advise`${what}: ${why}`),
        shortened.length > 0 && describeShortenedPartitions(shortened.length),
        movedCount !== 0 && describeMovedRecords(movedCount),
        ...describeUnfilled(input, loaded),
        mappedCount !== 0 && describeNewOffsets(mappedCount, partitions.length),
        ...explainNewOffsets(input, partitions, partitionFacts),
      ]),
      forecast: space.forecast,
      diskWarning: space.diskWarning,
      producer: input.fit?.producer ?? 'unassigned',
    },
  }
}
