// Judges whether new settings would make Kafka delete records of a topic that is in use. All functions are pure.
import { compact } from '../../collections.ts'
import { INHERITED_TOPIC_CONFIGS, type TopicContents } from '../../model/contents.ts'
import { type BrokerConfigDefaults, getRetentionBytes, getRetentionMs, RETENTION_KEYS } from './topic-configs.ts'

/** A value of null means that the topic has none of its own, and takes the brokers' default. */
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

const toSettings = (overrides: ReadonlyMap<string, string | null>): Settings =>
  Object.fromEntries([...overrides].flatMap(([key, value]) => (value === null ? [] : [[key, value]])))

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
  const before = toSettings(current)
  const after = toSettings(new Map([...current, ...changes.map(({ key, to }) => [key, to] as const)]))

  const read = (settings: Settings, key: keyof typeof INHERITED_TOPIC_CONFIGS): string => {
    const { brokerKey, fallback } = INHERITED_TOPIC_CONFIGS[key]
    return settings[key] ?? defaults?.get(brokerKey) ?? fallback
  }
  const shrinks = (limit: typeof getRetentionMs) =>
    (limit(after, defaults) ?? Number.POSITIVE_INFINITY) < (limit(before, defaults) ?? Number.POSITIVE_INFINITY)
  const compacts = (settings: Settings) => read(settings, 'cleanup.policy').includes('compact')
  const compactsSooner = COMPACTION_DELAYS.some((key) => Number(read(after, key)) < Number(read(before, key)))
  const allowsUnclean = read(after, UNCLEAN_ELECTION) === 'true' && read(before, UNCLEAN_ELECTION) !== 'true'

  const reasons = compact([
    shrinks(getRetentionMs) && 'records expire sooner',
    shrinks(getRetentionBytes) && 'its partitions keep fewer bytes',
    compacts(after) && !compacts(before) && 'Kafka keeps only the last record of each key',
    compacts(after) && compacts(before) && compactsSooner && 'Kafka compacts it sooner',
    allowsUnclean && partitions.some(({ known }) => !known) && 'Kafka may elect a stale replica at once',
  ])
  if (reasons.length > 0) return reasons.join(', and ')
  return defaults === null && changes.some(dependsOnDefaults)
    ? "kdr cannot read the brokers' defaults, so the new settings may keep fewer records"
    : null
}
