// Adapts the plan of a restore to a cluster that refuses or ignores some settings or requests, such as a managed
// service. It changes nothing in the cluster. Each topic has "load settings", which keep all records while kdr writes
// them, and "final settings", which it gets afterwards. The "trial" is an earlier test of those settings on a temporary
// topic (trial.ts). `fitToTarget` works in this order:
// 1. Refuse if the cluster lacks a request that the restore needs, or does not accept kdr's producer.
// 2. For each topic, choose a replication factor, final settings and load settings that the cluster accepts. kdr knows
//    that from the trial, and from CreateTopics requests that only validate.
// 3. Refuse if a topic would lose or change records with those settings.
import { isDeepStrictEqual } from 'node:util'
import type { BackupMetadata } from '../../backup/format/manifest.ts'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import type {
  FittedTopic,
  PartitionRestoreFacts,
  RestorePlan,
  TargetFit,
  TopicRestorePlan,
} from '../../backup/restore/plan.ts'
import { describeRefusedSetting, type RefusedSetting } from '../../backup/restore/refused-settings.ts'
import {
  BATCH_HEADROOM_BYTES,
  DEFAULT_MAX_MESSAGE_BYTES,
  findExpiringRecords,
  MIN_LOAD_MESSAGE_BYTES,
} from '../../backup/restore/topic-configs.ts'
import { compact, unique } from '../../collections.ts'
import type { TaskResolution } from '../../engine/task.ts'
import { joinTruncated, joinTruncatedBy } from '../../judgement/findings.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { describeLacks, findLack, isManagedService, RESTORE_CAPABILITIES } from '../../model/capabilities.ts'
import {
  CENTURY_MS,
  findBrokerDefaults,
  hasLoadMarker,
  hasLoadModeConfigs,
  markRetention,
} from '../../model/contents.ts'
import { CANARY_TOPIC_PREFIX } from '../../model/partitions.ts'
import { getRetentionMs } from '../../model/retention.ts'
import type { Survey } from '../../model/survey.ts'
import type { NewTopic } from '../../ports/kafka-backup.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { days, formatBytes, MIB, plural } from '../../units.ts'
import { toTopicAlias } from '../try-replacement.ts'
import { findTopicOverrides, restoresData } from './context.ts'
import {
  isRefusedByRule,
  type SettingVerdict,
  SUSPENDED_COMPACTION,
  type TargetTrial,
  type TrialFindings,
} from './trial.ts'

interface FitRequest {
  readonly options: RestoreOptions
  readonly now: Survey
  /** The plan for a cluster that accepts every setting. */
  readonly plan: RestorePlan
  /** The facts about each partition, by source topic. */
  readonly partitions: ReadonlyMap<string, readonly PartitionRestoreFacts[]>
}

type TopicSettings = Readonly<Record<string, string>>

const POLICY = 'cleanup.policy'
const RETENTION = 'retention.ms'
const MAX_BYTES = 'max.message.bytes'

/** Asks the cluster which topics it would refuse to create. Answers are cached by replication factor and settings. */
class CreationRules {
  readonly #world: ReadWorld
  readonly #signal: AbortSignal
  readonly #refusals = new Map<string, string | null>()

  constructor(world: ReadWorld, signal: AbortSignal) {
    this.#world = world
    this.#signal = signal
  }

  static #toKey({ replicationFactor, configs }: NewTopic): string {
    return JSON.stringify([replicationFactor, configs])
  }

  /** Asks about many topics in one request. Their names must differ. */
  async askAll(topics: readonly NewTopic[]): Promise<void> {
    const unasked = new Map(topics.map((topic) => [CreationRules.#toKey(topic), topic]))
    for (const key of unasked.keys()) if (this.#refusals.has(key)) unasked.delete(key)
    // Kafka charges each validated partition to its quota, and one partition is enough to try settings. But a policy
    // may demand more, so a refused topic is validated again with all its partitions.
    const asked = [...unasked.values()]
    const refusedSmall = await this.#findRefusals(asked.map((topic) => ({ ...topic, partitions: 1 })))
    const refused = await this.#findRefusals(
      asked.filter(({ name, partitions }) => partitions > 1 && refusedSmall.has(name)),
    )
    for (const [key, { name, partitions }] of unasked)
      this.#refusals.set(key, (partitions > 1 ? refused : refusedSmall).get(name) ?? null)
  }

  /** Returns Kafka's error for each topic that a rule of the cluster refuses. */
  async #findRefusals(topics: readonly NewTopic[]): Promise<ReadonlyMap<string, string>> {
    const validate = async (some: readonly NewTopic[]) =>
      some.length === 0 ? new Map<string, string>() : this.#world.backup.validateTopics(some, this.#signal)
    const refusals = await validate(topics)

    // Kafka checks its creation policy only for a name that does not exist yet. Ask again under another name for the
    // topics that exist.
    const existing = topics.filter(({ name }) => refusals.get(name)?.startsWith('TOPIC_ALREADY_EXISTS'))
    const aliasRefusals = await validate(existing.map((topic) => ({ ...topic, name: toTopicAlias(topic.name) })))
    return new Map(
      topics.flatMap(({ name }) => {
        const why = [refusals.get(name), aliasRefusals.get(toTopicAlias(name))].find(
          (one) => one !== undefined && isRefusedByRule(one),
        )
        return why === undefined ? [] : [[name, why]]
      }),
    )
  }

  /** Returns Kafka's error, or null if the cluster would create the topic or does not say. */
  async refusal(topic: NewTopic): Promise<string | null> {
    if (!this.#refusals.has(CreationRules.#toKey(topic))) await this.askAll([topic])
    return this.#refusals.get(CreationRules.#toKey(topic)) ?? null
  }
}

const toNewTopic = ({ target, partitions, replicationFactor }: TopicRestorePlan, configs: TopicSettings): NewTopic => ({
  name: target,
  partitions,
  replicationFactor,
  configs,
})

/**
 * Returns what the trial found for this value of a setting. If it was not tried, but the cluster ignored the tried
 * values of that setting, kdr assumes that it ignores this one too.
 */
const findVerdict = (trial: TrialFindings | null, key: string, value: string | null): SettingVerdict | undefined => {
  const tried = trial?.settings.get(key)
  if (tried === undefined || tried.has(value) || value === null) return tried?.get(value)
  const kinds = [...tried].flatMap(([each, { kind }]) => (each === null ? [] : [kind]))
  return kinds.includes('ignored') && !kinds.includes('changeable') ? { kind: 'ignored' } : undefined
}

/** What the cluster does with the settings of one topic. */
interface TopicRules {
  /** The topic's current settings, or null if kdr will create the topic. */
  readonly current: ReadonlyMap<string, string | null> | null
  /**
   * Returns what the trial found for this value: it is `changeable`, it is the cluster's `default`, the cluster has
   * `ignored` it, or it is `fixed` and cannot be changed. A `value` of null stands for removing the setting.
   */
  verdict(key: string, value: string | null): SettingVerdict | undefined
  /** Returns why the cluster would not create the topic with this setting, or null if it would or does not say. */
  refusal(key: string, value: string): Promise<string | null>
}

class UnfitTopicError extends Error {}

/** Explains why the topic cannot be given this value before the load, or returns null if it can. */
const explainUnusable = async (rules: TopicRules, key: string, value: string): Promise<string | null> => {
  if (rules.current?.get(key) === value) return null
  const verdict = rules.verdict(key, value)
  if (verdict?.kind === 'ignored' || verdict?.kind === 'default') return 'this cluster ignores it'
  if (rules.current === null || verdict === undefined) return rules.refusal(key, value)
  return verdict.kind === 'fixed' ? verdict.why : null
}

/** Whether a topic without this setting would lose records that the backup has kept. */
const isEssential = (key: string, value: string): boolean => key === RETENTION || (key === POLICY && value !== 'delete')

/**
 * Returns the final settings that the cluster accepts, and the others with the reason. `isLoaded` says
 * whether the restore loads records. Throws `UnfitTopicError` if an essential setting is not accepted.
 */
const fitFinalSettings = async ({ target, final }: TopicRestorePlan, rules: TopicRules, isLoaded: boolean) => {
  const configs: Record<string, string> = {}
  const refused: RefusedSetting[] = []
  for (const [key, value] of Object.entries(final)) {
    const kind = rules.verdict(key, value)?.kind
    // If the topic gets this value by default, there is nothing to set or to report.
    if (kind === 'default' && rules.current?.has(key) !== true) continue
    // After a load, kdr sets the value by changing the topic, and the trial has shown that this works.
    const why = kind === 'changeable' && isLoaded ? null : await explainUnusable(rules, key, value)
    if (why === null) configs[key] = value
    else if (isEssential(key, value)) throw new UnfitTopicError(`it cannot have ${key}=${value}: ${why}`)
    else refused.push({ topic: target, key, value, why })
  }
  return { configs, refused }
}

/** Whether setting this value for the load would be irreversible, so that the topic could not get its final value. */
const isOneWay = ({ verdict, current }: TopicRules, key: string, value: string, final: string | undefined): boolean => {
  const isFixed = (one: string | null | undefined) => one !== undefined && verdict(key, one)?.kind === 'fixed'
  const currentValue = current?.get(key) ?? undefined
  if (currentValue !== value && isFixed(currentValue)) return true
  // If the trial could not even set the value, it has not tested removing it, so assume that this fails too.
  return final !== value && (isFixed(final ?? null) || (final === undefined && key !== RETENTION && isFixed(value)))
}

/** Returns the first of `values` that the topic can have during the load, or else its final value. */
const chooseLoadValue = async (rules: TopicRules, key: string, values: readonly string[], final: TopicSettings) => {
  for (const value of unique(values))
    if (!isOneWay(rules, key, value, final[key]) && (await explainUnusable(rules, key, value)) === null) return value
  return final[key]
}

/** The retention times to try for the load, longest first, on a cluster that limits retention. */
const RETENTION_STEPS_MS = [CENTURY_MS, ...[3650, 365, 90, 30, 14, 7, 3, 1].map(days)]

const findLargestBatch = ({ partitions }: FitRequest, { topic }: TopicRestorePlan): number =>
  (partitions.get(topic) ?? []).reduce((max, { stored }) => Math.max(max, stored.largestBatch), 0)

/** Returns the size limit that is enough for the batches as they are stored. */
const computeStoredLimit = (final: TopicSettings, largestBatch: number): number =>
  Math.max(Number(final[MAX_BYTES] ?? 0), largestBatch + BATCH_HEADROOM_BYTES, MIN_LOAD_MESSAGE_BYTES)

const SIZE_STEPS_BYTES = [32, 16, 8, 4].map((size) => size * MIB)

/** Lists the size limits to try for the load, from `highest` down to the lowest that lets the largest batch through. */
const listSizeLimits = (highest: number, final: TopicSettings, largestBatch: number): readonly string[] => {
  const stored = computeStoredLimit(final, largestBatch)
  const higher = [highest, ...SIZE_STEPS_BYTES].filter((bytes) => bytes <= highest && bytes > stored)
  return [...higher, stored, largestBatch + BATCH_HEADROOM_BYTES, largestBatch].map((bytes) =>
    String(Math.max(bytes, DEFAULT_MAX_MESSAGE_BYTES)),
  )
}

/** Returns the settings for the load that come closest to the `usual` ones, and that the cluster accepts. */
const fitLoadSettings = async (usual: TopicSettings, final: TopicSettings, rules: TopicRules, largestBatch: number) => {
  const load: Record<string, string> = {}
  const choose = async (key: string, values: readonly string[]): Promise<void> => {
    const value = await chooseLoadValue(rules, key, values, final)
    if (value !== undefined) load[key] = value
  }

  // The trial has tried only the lowest limit. If it could not change that, kdr could not take back a higher one.
  const isSizeFixed = rules.verdict(MAX_BYTES, String(MIN_LOAD_MESSAGE_BYTES))?.kind === 'fixed'
  for (const [key, value] of Object.entries(usual))
    await choose(
      key,
      key === MAX_BYTES ? listSizeLimits(isSizeFixed ? 0 : Number(value), final, largestBatch) : [value],
    )

  // A setting that cannot be changed later must have its final value from the beginning.
  for (const [key, value] of Object.entries(final)) if (rules.verdict(key, value)?.kind === 'fixed') load[key] = value
  if (load[POLICY]?.includes('compact')) await choose(SUSPENDED_COMPACTION.key, [SUSPENDED_COMPACTION.value])

  // kdr recognises a topic that is being loaded by a "marker" among its settings. If the cluster has not accepted the
  // usual marker, the last digits of retention.ms serve as one (`markRetention`).
  if (!hasLoadMarker(new Map(Object.entries(load)))) {
    const finalRetention = Number(final[RETENTION] ?? -1)
    const retentions = [
      ...RETENTION_STEPS_MS,
      ...(finalRetention > days(1) && finalRetention < CENTURY_MS ? [finalRetention] : []),
    ].sort((a, b) => b - a)
    await choose(RETENTION, retentions.map(markRetention))
  }
  return load
}

/** Throws `UnfitTopicError` if these settings would refuse, change or delete records of the backup. */
const assertLoadKeepsRecords = (
  { now, partitions }: FitRequest,
  { topic }: TopicRestorePlan,
  { load, final }: Pick<FittedTopic, 'load' | 'final'>,
  rules: TopicRules,
  largestBatch: number,
): void => {
  const duringLoad = { ...Object.fromEntries(rules.current ?? []), ...load } as TopicSettings
  const defaults = findBrokerDefaults(now.contents)
  const stored = (partitions.get(topic) ?? []).map((facts) => facts.stored)
  const countExpiring = (configs: TopicSettings) => findExpiringRecords(configs, defaults, stored, now.takenAt).records
  const limit = Number(duringLoad[MAX_BYTES] ?? defaults?.get('message.max.bytes') ?? DEFAULT_MAX_MESSAGE_BYTES)

  // Records that the final settings would delete anyway do not count against the load settings.
  const expiringEarly = countExpiring(duringLoad) - countExpiring(final)
  const [problem] = compact([
    !hasLoadModeConfigs(new Map(Object.entries(load))) && `kdr cannot suspend its ${RETENTION} for the load`,
    duringLoad[POLICY]?.includes('compact') === true &&
      final[POLICY] !== duringLoad[POLICY] &&
      `its ${POLICY} is fixed at ${duringLoad[POLICY]}, which the topic in the backup does not have`,
    duringLoad['message.timestamp.type'] === 'LogAppendTime' &&
      'its message.timestamp.type is fixed at LogAppendTime, so the brokers would replace every timestamp',
    largestBatch > limit &&
      rules.verdict(MAX_BYTES, String(limit))?.kind !== 'ignored' &&
      `it has a batch of ${formatBytes(largestBatch)}, and the cluster refuses such a ${MAX_BYTES}`,
    expiringEarly > 0 &&
      `${plural(expiringEarly, 'record')} would expire during the load: ` +
        `the cluster limits ${getRetentionMs(duringLoad, defaults) === null ? 'retention.bytes' : 'its retention'}`,
  ])
  if (problem !== undefined) throw new UnfitTopicError(problem)
}

/** The only replication factor that most managed services allow. */
const USUAL_REPLICATION_FACTOR = 3

/** Returns the topic with a replication factor that the cluster accepts, or null if it accepts none. */
const fitReplication = async ({ options }: FitRequest, topic: TopicRestorePlan, creation: CreationRules) => {
  // A topic with fewer replicas than its min.insync.replicas would refuse every write.
  const staysWritable = Number(topic.final['min.insync.replicas'] ?? 1) <= USUAL_REPLICATION_FACTOR
  const mayChooseFactor = options.replicationFactor === null && topic.was !== 'there'
  const fallbacks = mayChooseFactor && staysWritable ? [USUAL_REPLICATION_FACTOR] : []
  for (const replicationFactor of [topic.replicationFactor, ...fallbacks])
    if ((await creation.refusal(toNewTopic({ ...topic, replicationFactor }, {}))) === null)
      return { ...topic, replicationFactor }
  return null
}

/**
 * Chooses the replication factor, final settings and load settings of one topic (steps 2 and 3 of the header). Throws
 * `UnfitTopicError` if no settings would keep its records.
 */
const fitTopic = async (
  request: FitRequest,
  planned: TopicRestorePlan,
  trial: TrialFindings | null,
  creation: CreationRules,
): Promise<FittedTopic> => {
  const isLoaded = restoresData(request)
  const plannedConfigs = isLoaded ? [planned.load, planned.final] : [planned.final]
  const refusals = await Promise.all(plannedConfigs.map((configs) => creation.refusal(toNewTopic(planned, configs))))
  const isAccepted = refusals.every((why) => why === null)

  // If the cluster refuses the topic even without settings, the permission check reports that later.
  const creatable = isAccepted ? planned : await fitReplication(request, planned, creation)
  const topic = creatable ?? planned
  const current = topic.was === 'there' ? findTopicOverrides(request.now, topic.target) : null

  // The rules for new topics apply to an existing topic only if the trial showed that changes are limited too.
  const limitsChanges = () =>
    [...(trial?.settings.values() ?? [])].some((all) => [...all.values()].some(({ kind }) => kind === 'fixed'))
  // The trial has not tried a higher size limit, so the rules for new topics always decide about that.
  const largestBatch = findLargestBatch(request, topic)
  const isRaisedLimit = (key: string, value: string) =>
    key === MAX_BYTES && Number(value) > computeStoredLimit(topic.final, largestBatch)
  const rules: TopicRules = {
    current,
    verdict: (key, value) => findVerdict(trial, key, value),
    refusal: async (key, value) =>
      // Do not ask if the cluster refuses the topic whatever its settings, or has already accepted this value.
      creatable === null ||
      (isAccepted && plannedConfigs.some((configs) => configs[key] === value)) ||
      (current !== null && !limitsChanges() && !isRaisedLimit(key, value))
        ? null
        : creation.refusal(toNewTopic(topic, { [key]: value })),
  }

  const { configs: final, refused } = await fitFinalSettings(topic, rules, isLoaded)
  const { replicationFactor } = topic
  // If no records are loaded, `load` only lists the settings that kdr removes from an existing topic.
  if (!isLoaded) {
    const removable = Object.entries(topic.load).filter(([key]) => rules.verdict(key, null)?.kind !== 'fixed')
    return { replicationFactor, load: Object.fromEntries(removable), final, refused }
  }

  const load = await fitLoadSettings(topic.load, final, rules, largestBatch)
  if (!isDeepStrictEqual(load, topic.load)) {
    assertLoadKeepsRecords(request, topic, { load, final }, rules, largestBatch)
    const why = current === null && creatable !== null ? await creation.refusal(toNewTopic(topic, load)) : null
    if (why !== null) throw new UnfitTopicError(why)
  }
  return { replicationFactor, load, final, refused }
}

const adviseOnUnfitTopic = (backup: string): Message =>
  advise`let an administrator allow that, or leave the topic out with --topic.
    To accept other settings, create the topic with them and run ${kdr('backup', 'restore', backup, 'data')}`

/** Returns a refusal if the cluster cannot take any restore of this kind, whatever its topics. Otherwise null. */
const refuseBeforeTopics = (
  { options, now }: FitRequest,
  trial: ReturnType<TargetTrial['result']>,
): TaskResolution<never> | null => {
  const isLoaded = restoresData({ options })
  // Only a restore of records needs to produce, and it needs to commit offsets only if it restores groups.
  const needed = RESTORE_CAPABILITIES.filter((one) =>
    one === 'produce' ? isLoaded : one !== 'commitOffsets' || (isLoaded && options.groups),
  )
  const lacks = describeLacks(now, needed)
  if (lacks.length > 0)
    return {
      blocked: `a restore cannot finish on this cluster: ${lacks.join('; ')}`,
      hint: advise`${kdrNext('doctor')} lists what the cluster offers`,
    }

  // `trial` is null if none was needed, and has `untried` if it could not be made. That is a reason to refuse only on a
  // managed service.
  if (trial === null) return null
  if ('untried' in trial)
    return isManagedService(now)
      ? {
          blocked: `kdr could not try what this service takes, so a restore might stop half-way: ${trial.untried}`,
          hint: `let kdr create, change, write and delete topics named ${CANARY_TOPIC_PREFIX}*, then run the same command again`,
        }
      : null

  // kdr usually writes with a producer id of its own choice (`unassigned`), which several processes can share. Some
  // services accept only an id that they have assigned (`plain`).
  if (!isLoaded || trial.producer === 'unassigned') return null
  if (trial.producer !== 'plain')
    return { blocked: `this cluster refuses the records of an idempotent producer: ${trial.producer.refused}` }

  return (options.shards ?? 1) > 1 || options.pods !== undefined
    ? {
        blocked: 'this cluster does not let several kdr write as one producer',
        hint: 'restore without --shard and --in-cluster',
      }
    : null
}

/** Returns the changes that the plan needs for this cluster. The target is null if the usual plan fits. */
export const fitToTarget = async (
  world: ReadWorld,
  request: FitRequest,
  trialResult: ReturnType<TargetTrial['result']>,
  signal: AbortSignal,
): Promise<TaskResolution<TargetFit | null>> => {
  const { now, plan } = request
  if (now.capabilities === undefined) return { target: null }
  if (!now.capabilities.known)
    return { unknown: `kdr could not ask what the cluster offers: ${now.capabilities.why}`, hint: kdr('diagnose') }

  const refusal = refuseBeforeTopics(request, trialResult)
  if (refusal !== null) return refusal
  const trial = trialResult === null || 'untried' in trialResult ? null : trialResult
  const creation = new CreationRules(world, signal)

  // Ask about all topics at once, so that `fitTopic` finds most answers in the cache.
  if (restoresData(request)) await creation.askAll(plan.topics.map((topic) => toNewTopic(topic, topic.load)))
  await creation.askAll(plan.topics.map((topic) => toNewTopic(topic, topic.final)))

  const topics = new Map<string, FittedTopic>()
  const problems: string[] = []
  for (const topic of plan.topics) {
    try {
      const fitted = await fitTopic(request, topic, trial, creation)
      const { replicationFactor, load, final } = topic
      if (!isDeepStrictEqual(fitted, { replicationFactor, load, final, refused: [] })) topics.set(topic.target, fitted)
    } catch (error) {
      if (!(error instanceof UnfitTopicError)) throw error
      problems.push(`topic ${topic.target}: ${error.message}`)
    }
  }
  if (problems.length > 0)
    return {
      blocked: `this cluster cannot take ${joinTruncated(problems, 3)}`,
      hint: adviseOnUnfitTopic(request.options.name),
    }

  // To preserve offsets, kdr fills a partition with empty records and deletes them. `unfillable` says why it cannot.
  const unfillable = findLack(now, 'deleteRecords') ?? trial?.unfillable ?? null
  const producer = trial?.producer === 'plain' ? 'plain' : 'unassigned'
  return {
    target:
      topics.size === 0 && unfillable === null && producer === 'unassigned' ? null : { topics, unfillable, producer },
  }
}

/**
 * Lowers the size limits of the load until a rebuilt cluster accepts them. A rebuild has no trial, and fits no more.
 */
export const fitSizeLimits = async (
  world: ReadWorld,
  request: FitRequest,
  signal: AbortSignal,
): Promise<TargetFit | null> => {
  const raised = request.plan.topics.filter(({ load }) => Number(load[MAX_BYTES]) > MIN_LOAD_MESSAGE_BYTES)
  const creation = new CreationRules(world, signal)
  await creation.askAll(raised.map((topic) => toNewTopic(topic, topic.load)))

  const topics = new Map<string, FittedTopic>()
  for (const topic of raised) {
    const { target, replicationFactor, load: usual, final } = topic
    for (const limit of listSizeLimits(Number(usual[MAX_BYTES]), final, findLargestBatch(request, topic))) {
      const load = { ...usual, [MAX_BYTES]: limit }
      if ((await creation.refusal(toNewTopic(topic, load))) !== null) continue
      if (limit !== usual[MAX_BYTES]) topics.set(target, { replicationFactor, load, final, refused: [] })
      break
    }
  }
  return topics.size === 0 ? null : { topics, unfillable: null, producer: 'unassigned' }
}

/** Lists the parts of the backup that this cluster does not accept, for the operator to see before approving. */
export const describeTargetLimits = (
  now: Survey,
  { acls, quotas }: BackupMetadata,
  fit: TargetFit | null,
): readonly string[] => {
  const settings = [...(fit?.topics.values() ?? [])].flatMap(({ refused }) => refused.map(describeRefusedSetting))
  const unsupported = isManagedService(now)
    ? describeLacks(now, compact([acls.length > 0 && 'acls', quotas.length > 0 && 'quotas']))
    : []
  return compact([
    ...unsupported.map((part) => `not restored: ${part}`),
    settings.length > 0 && `this cluster does not take ${joinTruncatedBy(settings, ({ what }) => what, 3)}`,
  ])
}
