// Plans new settings for a topic that is in use, and judges whether they would make Kafka delete its records. All
// functions are pure.
import { compact } from '../../collections.ts'
import { INHERITED_TOPIC_CONFIGS, type TopicContents } from '../../model/contents.ts'
import { type BrokerConfigDefaults, RETENTION_KEYS } from '../../model/retention.ts'
import { compareRetention, pickPortableConfigs } from './topic-configs.ts'

/** A change of one topic setting. A value of null stands for the brokers' default. */
export interface SettingChange {
  readonly key: string
  readonly from: string | null
  readonly to: string | null
}

const COMPACTION_DELAYS = ['min.compaction.lag.ms', 'delete.retention.ms'] as const
const UNCLEAN_ELECTION = 'unclean.leader.election.enable'

/** Together, these settings decide which records a topic keeps. A part of them may delete what all of them keep. */
export const DELETING_KEYS: readonly string[] = [
  'cleanup.policy',
  ...RETENTION_KEYS,
  ...COMPACTION_DELAYS,
  UNCLEAN_ELECTION,
]

type Settings = Readonly<Record<string, string>>

const toOverriddenSettings = (overrides: ReadonlyMap<string, string | null>): Settings =>
  Object.fromEntries([...overrides].flatMap(([key, value]) => (value === null ? [] : [[key, value]])))

/**
 * Returns what differs in the plan of an existing topic that gets only the settings `saved`. Its partitions stay, and
 * the result's `load` names the settings that kdr removes.
 */
export const planSettingsOnly = (
  load: Settings,
  saved: Readonly<Record<string, string | null>> | null,
  { overrides, partitions: { length: partitions } }: TopicContents,
  isSameTopic: boolean,
): { readonly partitions?: number; readonly load?: Settings; readonly final?: Settings } => {
  if (!overrides.known) return {}
  // Settings that the backup could not read are no reason to remove the present ones.
  if (saved === null) return { partitions, load: {}, final: {} }
  // Another topic of this name may have got further settings on purpose, for a new cluster.
  const added = isSameTopic ? pickPortableConfigs(overrides.value) : {}
  const removable = Object.entries({ ...added, ...load }).filter(([key]) => !(key in saved))
  return { partitions, load: Object.fromEntries(removable) }
}

/** Whether only the brokers' defaults show what this change does. No retention keeps more than an unlimited one. */
const dependsOnDefaults = ({ key, from, to }: SettingChange): boolean =>
  DELETING_KEYS.includes(key) && (from === null || to === null) && !(RETENTION_KEYS.includes(key) && to === '-1')

/** Says how these changes may delete records that the topic would otherwise keep. Returns null if they delete none. */
export const explainDeletion = (
  current: ReadonlyMap<string, string | null>,
  changes: readonly SettingChange[],
  partitions: TopicContents['partitions'],
  defaults: BrokerConfigDefaults,
): string | null => {
  if (partitions.every((extent) => extent.known && extent.value.end === extent.value.start)) return null
  const before = toOverriddenSettings(current)
  const after = toOverriddenSettings(new Map([...current, ...changes.map(({ key, to }) => [key, to] as const)]))

  const read = (settings: Settings, key: keyof typeof INHERITED_TOPIC_CONFIGS): string => {
    const { brokerKey, fallback } = INHERITED_TOPIC_CONFIGS[key]
    return settings[key] ?? defaults?.get(brokerKey) ?? fallback
  }
  const { expiresSooner, keepsFewerBytes, beginsCompaction, staysCompacted } = compareRetention(before, after, defaults)
  const compactsSooner = COMPACTION_DELAYS.some((key) => Number(read(after, key)) < Number(read(before, key)))
  const allowsUnclean = read(after, UNCLEAN_ELECTION) === 'true' && read(before, UNCLEAN_ELECTION) !== 'true'

  const reasons = compact([
    expiresSooner && 'records expire sooner',
    keepsFewerBytes && 'its partitions keep fewer bytes',
    beginsCompaction && 'Kafka keeps only the last record of each key',
    staysCompacted && compactsSooner && 'Kafka compacts it sooner',
    allowsUnclean && partitions.some(({ known }) => !known) && 'Kafka may elect a stale replica at once',
  ])
  if (reasons.length > 0) return reasons.join(', and ')
  return defaults === null && changes.some(dependsOnDefaults)
    ? "kdr cannot read the brokers' defaults, so the new settings may keep fewer records"
    : null
}
