// Reads from a topic's settings, and from the defaults of its brokers, which records Kafka keeps.
import { compact } from '../collections.ts'
import { days, formatBytes, formatDuration, hours, minutes } from '../units.ts'

export type TopicConfigValues = Readonly<Record<string, string>>
/** The settings of a cluster's brokers, or null if they are unknown. */
export type BrokerConfigDefaults = ReadonlyMap<string, string | null> | null

export const hasPolicy = (
  policy: 'delete' | 'compact',
  configs: TopicConfigValues,
  defaults: BrokerConfigDefaults,
): boolean => (configs['cleanup.policy'] ?? defaults?.get('log.cleanup.policy') ?? 'delete').includes(policy)

/**
 * Returns the size limit of a partition in bytes, or null without a limit. If the brokers' defaults are unknown,
 * Kafka's own default counts: no limit.
 */
export const getRetentionBytes = (configs: TopicConfigValues, defaults: BrokerConfigDefaults): number | null => {
  const bytes = Number(configs['retention.bytes'] ?? defaults?.get('log.retention.bytes') ?? -1)
  return bytes < 0 || !hasPolicy('delete', configs, defaults) ? null : bytes
}

/** Returns the brokers' default retention, which is negative for forever. If it is unknown, Kafka's 7 days count. */
export const getDefaultRetentionMs = (defaults: BrokerConfigDefaults): number => {
  const readMillis = (key: string, unit: number): number | null => {
    const value = defaults?.get(key)
    return value === undefined || value === null || value === '' ? null : Number(value) * unit
  }
  return (
    readMillis('log.retention.ms', 1) ??
    readMillis('log.retention.minutes', minutes(1)) ??
    readMillis('log.retention.hours', hours(1)) ??
    days(7)
  )
}

/** Returns how long Kafka keeps records, in milliseconds, or null for forever. */
export const getRetentionMs = (configs: TopicConfigValues, defaults: BrokerConfigDefaults): number | null => {
  if (!hasPolicy('delete', configs, defaults)) return null
  const ms = Number(configs['retention.ms'] ?? getDefaultRetentionMs(defaults))
  return ms < 0 ? null : ms
}

/** Describes the retention, as in `7 d and 1 GiB for each partition`. The text is empty without a limit. */
export const describeRetention = (configs: TopicConfigValues, defaults: BrokerConfigDefaults): string => {
  const [age, size] = [getRetentionMs(configs, defaults), getRetentionBytes(configs, defaults)]
  return compact([
    age !== null && formatDuration(age),
    size !== null && `${formatBytes(size)} for each partition`,
  ]).join(' and ')
}

export const UNLIMITED_RETENTION = { 'retention.ms': '-1', 'retention.bytes': '-1' }
export const RETENTION_KEYS: readonly string[] = Object.keys(UNLIMITED_RETENTION)

export const hasUnlimitedRetention = (current: ReadonlyMap<string, string | null>): boolean =>
  Object.entries(UNLIMITED_RETENTION).every(([key, value]) => current.get(key) === value)

export const pickRetention = (configs: Readonly<Record<string, string | null>>): TopicConfigValues =>
  Object.fromEntries(RETENTION_KEYS.flatMap((key) => (configs[key] ? [[key, configs[key]]] : [])))
