// Restores the settings that a topic inherited from its old brokers. If the brokers of the cluster that kdr restores
// into (the target) have another default, kdr sets the old value on the topic. Otherwise a compacted topic might begin
// to expire, or large records might be refused. All functions are pure.
import { joinTruncated } from '../../collections.ts'
import { INHERITED_TOPIC_CONFIGS } from '../../model/contents.ts'
import { type BrokerConfigDefaults, getDefaultRetentionMs } from '../../model/retention.ts'
import { plural } from '../../units.ts'
import type { TopicRestorePlan } from './plan.ts'
import type { TopicToRestore } from './select-topics.ts'
import { hasTieredStorage } from './topic-configs.ts'

type InheritedKey = keyof typeof INHERITED_TOPIC_CONFIGS

interface InheritanceFacts {
  /** The values in effect on the old brokers. */
  readonly inherited: Readonly<Record<string, string>>
  /** The settings of the target's brokers. For one that kdr cannot read, Kafka's own default counts. */
  readonly defaults: BrokerConfigDefaults
  /** The most replicas that this topic gets in the target. */
  readonly countReplicas: (topic: TopicToRestore) => number
  /**
   * Whether the topic lives on under the backup's id, and gets no records. It keeps following its brokers' defaults.
   */
  readonly isLiving?: (topic: TopicToRestore) => boolean
}

const getTargetValue = (defaults: BrokerConfigDefaults, key: InheritedKey): string => {
  if (key === 'retention.ms') return String(getDefaultRetentionMs(defaults))
  const { brokerKey, fallback } = INHERITED_TOPIC_CONFIGS[key]
  return defaults?.get(brokerKey) ?? fallback
}

/** Normalises a value for comparison: `delete, compact` becomes `compact,delete`, and a negative retention -1. */
const normalize = (key: InheritedKey, value: string): string => {
  if (key.startsWith('retention.') && Number(value) < 0) return '-1'
  return value.replaceAll(' ', '').split(',').sort().join(',')
}

/**
 * Returns whether the old value is worth setting on this topic. It must have an effect there, and must not make the
 * topic less safe than the target's default would.
 */
const isNeeded = (
  key: InheritedKey,
  value: string,
  effective: Readonly<Record<string, string | null>>,
  defaults: BrokerConfigDefaults,
): boolean => {
  const policy = effective['cleanup.policy'] ?? 'delete'
  if (key.startsWith('retention.')) return policy.includes('delete')
  if (key.includes('compaction') || key === 'delete.retention.ms') return policy.includes('compact')
  if (key.startsWith('local.')) return effective['remote.storage.enable'] === 'true' && hasTieredStorage(defaults)
  if (key === 'min.insync.replicas') return Number(value) > Number(getTargetValue(defaults, key))
  return key !== 'unclean.leader.election.enable' || value === 'false'
}

/** Lists the inherited settings that a topic needs. It lists none if the backup lacks the topic's own settings. */
const listConfigsToSet = (
  topic: TopicToRestore,
  { inherited, defaults, countReplicas, isLiving }: InheritanceFacts,
): readonly (readonly [InheritedKey, string])[] => {
  const own = topic.source.configs
  if (own === null || isLiving?.(topic)) return []
  const effective = { ...inherited, ...own }
  return (Object.keys(INHERITED_TOPIC_CONFIGS) as InheritedKey[]).flatMap((key) => {
    const old = inherited[key]
    if (old === undefined || key in own) return []
    // With a min.insync.replicas above its number of replicas, the topic would refuse writes.
    const value = key === 'min.insync.replicas' ? String(Math.min(Number(old), countReplicas(topic))) : old
    const differs = normalize(key, value) !== normalize(key, getTargetValue(defaults, key))
    return differs && isNeeded(key, value, effective, defaults) ? [[key, value] as const] : []
  })
}

/** Kafka's own default stands in for unread settings in the plan, but is no fact about the brokers. */
const describeTargetValue = (defaults: BrokerConfigDefaults, key: InheritedKey): string =>
  defaults === null
    ? " (the new brokers' value is not known)"
    : `, where these brokers have ${getTargetValue(defaults, key)}`

/** Names the defaults that have changed under living topics. */
const describeChangedDefaults = (
  topics: readonly TopicToRestore[],
  { inherited, defaults, isLiving }: InheritanceFacts,
) =>
  (Object.keys(INHERITED_TOPIC_CONFIGS) as InheritedKey[]).flatMap((key) => {
    const [old, present] = [inherited[key], getTargetValue(defaults, key)]
    if (defaults === null || old === undefined || normalize(key, old) === normalize(key, present)) return []
    const names = topics.filter((topic) => isLiving?.(topic) && !topic.source.configs?.[key]).map(({ name }) => name)
    if (names.length === 0) return []
    return `the brokers' default for ${key} has changed from ${old} to ${present}, and stays so for ${joinTruncated(names, 3)}`
  })

const MAX_NAMED_INHERITING_TOPICS = 3

/**
 * Returns the topics, with the inherited settings that they need added to their own. The result's function `describe`
 * builds notes for the operator about those added settings that remain in the final plan of the restore.
 */
export const applyInheritedConfigs = (topics: readonly TopicToRestore[], facts: InheritanceFacts) => {
  const added = new Map(topics.map((topic) => [topic.name, listConfigsToSet(topic, facts)]))
  const withConfigs = ({ name, source }: TopicToRestore): TopicToRestore => {
    const more = added.get(name) ?? []
    if (more.length === 0) return { name, source }
    return { name, source: { ...source, configs: { ...Object.fromEntries(more), ...source.configs } } }
  }

  const describe = (plans: readonly TopicRestorePlan[]): readonly string[] => {
    const rows = plans.flatMap(({ target, final }) =>
      (added.get(target) ?? []).flatMap(([key, value]) => (final[key] === value ? [{ target, key, value }] : [])),
    )
    return Array.from(
      Map.groupBy(rows, ({ key, value }) => `${key}=${value}${describeTargetValue(facts.defaults, key)}`),
      ([setting, same]) => {
        const names =
          same.length > MAX_NAMED_INHERITING_TOPICS
            ? plural(same.length, 'topic')
            : same.map(({ target }) => target).join(', ')
        return `kdr sets on ${names} what came from the old brokers: ${setting}`
      },
    ).concat(describeChangedDefaults(topics, facts))
  }
  return { topics: topics.map(withConfigs), describe }
}
