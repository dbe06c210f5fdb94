// Works out the settings of a topic during a restore's load and afterwards. During the load, Kafka must not delete,
// compact or refuse old records. Afterwards, the topic gets the settings of the backup. kdr reports settings that this
// cluster cannot accept, and records that exceed the retention of their topic, which Kafka would delete minutes after
// the restore.

import { compact, pick, sumBy } from '../../collections.ts'
import { hasLoadMarker, LOAD_MARKER } from '../../model/contents.ts'
import {
  type BrokerConfigDefaults,
  getRetentionBytes,
  getRetentionMs,
  hasPolicy,
  type TopicConfigValues,
} from '../../model/retention.ts'
import { formatBytes, formatDuration, type Instant, KIB, MIB, minutes } from '../../units.ts'
import type { ArchiveSegment } from '../format/manifest.ts'
import type { NotRestoredItem } from './options.ts'

/** The topic settings that have the same meaning on another cluster. */
const PORTABLE_CONFIGS: ReadonlySet<string> = new Set([
  'cleanup.policy',
  'compression.type',
  'compression.gzip.level',
  'compression.lz4.level',
  'compression.zstd.level',
  'delete.retention.ms',
  'file.delete.delay.ms',
  'flush.messages',
  'flush.ms',
  'index.interval.bytes',
  'max.compaction.lag.ms',
  'max.decompressed.message.bytes',
  'max.message.bytes',
  'message.timestamp.type',
  'message.timestamp.difference.max.ms',
  'message.timestamp.before.max.ms',
  'message.timestamp.after.max.ms',
  'min.cleanable.dirty.ratio',
  'min.compaction.lag.ms',
  'min.insync.replicas',
  'preallocate',
  'retention.bytes',
  'retention.ms',
  'segment.bytes',
  'segment.index.bytes',
  'segment.jitter.ms',
  'segment.ms',
  'unclean.leader.election.enable',
])

export const pickPortableConfigs = (overrides: ReadonlyMap<string, string | null>): TopicConfigValues =>
  Object.fromEntries(
    [...overrides].flatMap(([key, value]) => (value !== null && PORTABLE_CONFIGS.has(key) ? [[key, value]] : [])),
  )

/** Returns why kdr never restores this setting, or null. */
const explainDropped = (key: string): string | null => {
  if (key === 'message.format.version') return 'Kafka 4 has no such setting, and Kafka 3 ignores it'
  if (key === 'message.downconversion.enable') return 'Kafka 4 has no such setting'
  if (key.endsWith('.throttled.replicas')) return 'it names replicas of the old cluster'
  return /placement|leaders\.preference/.test(key) ? 'it names racks of the old cluster' : null
}

const isUnknownConfig = (key: string): boolean =>
  !PORTABLE_CONFIGS.has(key) && !TIERING_KEYS.includes(key) && explainDropped(key) === null

/** Returns the settings that kdr does not know. They are no final settings: a step of their own tries them. */
export const pickUnknownConfigs = (overrides: Readonly<Record<string, string | null>>): TopicConfigValues =>
  Object.fromEntries(
    Object.entries(overrides).flatMap(([key, value]) => (value !== null && isUnknownConfig(key) ? [[key, value]] : [])),
  )

/** The settings of tiered storage. kdr sets them before the load, so that old records can leave the brokers' disks. */
export const TIERING_KEYS = ['remote.storage.enable', 'local.retention.ms', 'local.retention.bytes']

/**
 * The smallest segment.bytes that Kafka 4 and later accept (LogConfig). kdr recognises these versions because they lack
 * the broker setting log.message.downconversion.enable.
 */
const KAFKA_4_MIN_SEGMENT_BYTES = MIB

const LONG_MAX = '9223372036854775807'

/** The limits for timestamps. Kafka 3.6 to 3.9 have all three. */
const TIMESTAMP_LIMIT_KEYS = [
  'message.timestamp.difference.max.ms',
  'message.timestamp.before.max.ms',
  'message.timestamp.after.max.ms',
]

/** The limit for one record after decompression, for brokers and topics since Kafka 4.2.2, and its highest value. */
const RECORD_LIMIT = { key: 'max.decompressed.message.bytes', max: 2_147_483_639 }

/** Kafka has these three settings since 3.8 (KIP-390), with the same names for brokers and topics. */
const COMPRESSION_LEVEL_KEYS: ReadonlySet<string> = new Set([
  'compression.gzip.level',
  'compression.lz4.level',
  'compression.zstd.level',
])

/** Returns whether the brokers are known to lack this setting of theirs. */
const lacksSetting = (defaults: BrokerConfigDefaults, key: string): boolean =>
  defaults !== null && (defaults.get(key) ?? null) === null

export const hasTieredStorage = (defaults: BrokerConfigDefaults): boolean =>
  defaults?.get('remote.log.storage.system.enable') === 'true'

const explainNoTiering = (defaults: BrokerConfigDefaults): string =>
  `${defaults === null ? 'kdr cannot see whether this cluster has' : 'this cluster has no'} tiered storage: ` +
  "all records stay on the brokers' disks"

/** Returns whether the target's version of Kafka is known to lack this topic setting. */
const isUnsupported = (defaults: BrokerConfigDefaults, key: string): boolean =>
  COMPRESSION_LEVEL_KEYS.has(key)
    ? lacksSetting(defaults, 'compression.zstd.level')
    : (key === RECORD_LIMIT.key && lacksSetting(defaults, key)) ||
      (TIMESTAMP_LIMIT_KEYS.includes(key) && lacksSetting(defaults, `log.${key}`))

/**
 * Returns the settings that a topic gets after the load, and those that cannot be restored. `replicas` is its
 * replication factor in this cluster. `inUse` has the settings of an existing topic that gets no records: kdr adapts
 * nothing in which that topic already agrees with the backup.
 */
export const buildFinalTopicConfigs = (
  topic: string,
  overrides: Readonly<Record<string, string | null>>,
  replicas: number,
  defaults: BrokerConfigDefaults,
  inUse: ReadonlyMap<string, string | null> | null = null,
) => {
  const configs: Record<string, string> = {}
  const notRestored: NotRestoredItem[] = []
  const reportLost = (key: string, why: string) => notRestored.push({ what: `topic ${topic}: ${key}`, why })
  for (const [key, value] of Object.entries(omitLoadMarker(overrides))) {
    const whyDropped = explainDropped(key)
    if (value === null) reportLost(key, 'the backup does not have its value')
    else if (inUse?.get(key) === value) {
      if (PORTABLE_CONFIGS.has(key)) configs[key] = value
    } else if (whyDropped !== null) reportLost(key, whyDropped)
    else if (TIERING_KEYS.includes(key) && hasTieredStorage(defaults)) configs[key] = value
    else if (TIERING_KEYS.includes(key)) reportLost(key, explainNoTiering(defaults))
    else if (isUnknownConfig(key)) continue
    else if (isUnsupported(defaults, key)) reportLost(key, 'this cluster has no such setting')
    else if (key === 'min.insync.replicas' && Number(value) > replicas) {
      configs[key] = String(replicas)
      reportLost(key, `${value} is more than the ${replicas} replicas, so kdr sets ${replicas}`)
    } else if (
      key === 'segment.bytes' &&
      Number(value) < KAFKA_4_MIN_SEGMENT_BYTES &&
      lacksSetting(defaults, 'log.message.downconversion.enable')
    ) {
      configs[key] = String(KAFKA_4_MIN_SEGMENT_BYTES)
      reportLost(
        key,
        `this cluster accepts at least ${KAFKA_4_MIN_SEGMENT_BYTES}, so kdr sets that instead of ${value}`,
      )
    } else configs[key] = value
  }

  const defaultMinIsr = Number(defaults?.get('min.insync.replicas') ?? 1)
  const hasDefaultAlready = inUse !== null && !inUse.has('min.insync.replicas')
  if (configs['min.insync.replicas'] === undefined && defaultMinIsr > replicas && !hasDefaultAlready) {
    configs['min.insync.replicas'] = String(replicas)
    reportLost(
      'min.insync.replicas',
      `the default of this cluster, ${defaultMinIsr}, is more than the ${replicas} replicas, ` +
        `so kdr sets ${replicas} for this topic`,
    )
  }
  return { configs, notRestored }
}

/**
 * How much kdr adds to the largest batch of the backup when it sets max.message.bytes, because the broker may count a
 * little more than the stored size.
 */
export const BATCH_HEADROOM_BYTES = 64 * KIB
export const DEFAULT_MAX_MESSAGE_BYTES = 1_048_588

/**
 * The largest request that a broker takes by default (socket.request.max.bytes). The stored size of a batch does not
 * bound its size after kdr has encoded it again, and only the batches show which of them kdr encodes again. So a load
 * sets a lower limit only if the cluster refuses this one.
 */
const BROKER_MAX_REQUEST_BYTES = 100 * MIB
export const MIN_LOAD_MESSAGE_BYTES = 2 * DEFAULT_MAX_MESSAGE_BYTES
/** A batch of this size would have to grow 256 times to exceed `MIN_LOAD_MESSAGE_BYTES`. */
const HARMLESS_BATCH_BYTES = 8 * KIB

/** Returns the settings during the load, which override the final ones. */
export const buildLoadModeConfigs = (
  final: TopicConfigValues,
  largestBatch: number,
  defaults: BrokerConfigDefaults,
): TopicConfigValues => {
  const maxMessageBytes = Math.max(
    Number(final['max.message.bytes'] ?? defaults?.get('message.max.bytes') ?? DEFAULT_MAX_MESSAGE_BYTES),
    largestBatch + BATCH_HEADROOM_BYTES,
    largestBatch > HARMLESS_BATCH_BYTES ? BROKER_MAX_REQUEST_BYTES : MIN_LOAD_MESSAGE_BYTES,
  )
  const limitKeys = TIMESTAMP_LIMIT_KEYS.filter((key) => defaults !== null && !isUnsupported(defaults, key))
  const recordLimits = compact([final[RECORD_LIMIT.key], defaults?.get(RECORD_LIMIT.key)])
  return {
    ...pick(final, ['min.insync.replicas', ...TIERING_KEYS]),
    'cleanup.policy': 'delete',
    'compression.type': 'producer',
    // This odd value marks the topic, so that a later kdr recognises an interrupted load.
    [LOAD_MARKER.key]: LOAD_MARKER.value,
    'max.message.bytes': String(maxMessageBytes),
    'message.timestamp.type': 'CreateTime',
    'retention.bytes': '-1',
    'retention.ms': '-1',
    ...Object.fromEntries(limitKeys.map((key) => [key, LONG_MAX])),
    ...(recordLimits.some((limit) => Number(limit) < RECORD_LIMIT.max) && {
      [RECORD_LIMIT.key]: `${RECORD_LIMIT.max}`,
    }),
  }
}

/** Whether a topic with these settings takes and keeps a record of any time. Not every cluster allows them. */
export const takesAnyTimestamp = (load: TopicConfigValues): boolean =>
  load['retention.ms'] === '-1' &&
  (load['message.timestamp.before.max.ms'] ?? load['message.timestamp.difference.max.ms']) === LONG_MAX

/**
 * Returns the changes that turn the settings `have` into `want`, with null for a setting to remove. Of the settings
 * that `want` lacks, only those in `removable` are removed.
 */
export const diffTopicConfigs = (
  have: ReadonlyMap<string, string | null>,
  want: TopicConfigValues,
  removable: readonly string[],
): Record<string, string | null> => ({
  ...Object.fromEntries(removable.filter((key) => have.has(key) && want[key] === undefined).map((key) => [key, null])),
  ...Object.fromEntries(Object.entries(want).filter(([key, value]) => have.get(key) !== value)),
})

/** Compares which records a topic keeps before and after a change of its settings. */
export const compareRetention = (
  before: TopicConfigValues,
  after: TopicConfigValues,
  defaults: BrokerConfigDefaults,
) => {
  const shrinks = (getLimit: typeof getRetentionMs) =>
    (getLimit(after, defaults) ?? Number.POSITIVE_INFINITY) < (getLimit(before, defaults) ?? Number.POSITIVE_INFINITY)
  const compacts = (configs: TopicConfigValues) => hasPolicy('compact', configs, defaults)
  return {
    expiresSooner: shrinks(getRetentionMs),
    keepsFewerBytes: shrinks(getRetentionBytes),
    beginsCompaction: compacts(after) && !compacts(before),
    staysCompacted: compacts(after) && compacts(before),
  }
}

export interface ExpiringRecords {
  readonly records: number
  /** The partitions with such records. */
  readonly partitions: readonly number[]
  /** The limits that they exceed. */
  readonly by: readonly ('age' | 'size')[]
}

const NOTHING_EXPIRES: ExpiringRecords = { records: 0, partitions: [], by: [] }

/** Neighbouring records of a partition, such as a segment or a batch. */
export type RecordRun = Pick<ArchiveSegment, 'records' | 'bytes' | 'minTimestamp' | 'maxTimestamp'>

type Segments = readonly { readonly segment: RecordRun }[]

interface PartitionSegments {
  readonly partition: number
  readonly bytes: number
  readonly segments: Segments
}

/**
 * Counts the records of the segments whose newest record is too old, and of the oldest ones until the rest fits the
 * size limit of the topic. Without timestamps, the age counts from the restore.
 */
const countExpiring = (stored: PartitionSegments, oldest: Instant | null, maxBytes: number | null): ExpiringRecords => {
  const limits = new Set<'age' | 'size'>()
  let [records, remainingBytes] = [0, stored.bytes]
  for (const { segment } of stored.segments) {
    remainingBytes -= segment.bytes
    const isOverAge = oldest !== null && segment.maxTimestamp >= 0 && segment.maxTimestamp < oldest
    const isOverSize = maxBytes !== null && remainingBytes >= maxBytes
    if (isOverAge) limits.add('age')
    if (isOverSize) limits.add('size')
    if (isOverAge || isOverSize) records += segment.records
  }
  return { records, partitions: records > 0 ? [stored.partition] : [], by: [...limits] }
}

export const addExpiringRecords = (all: readonly ExpiringRecords[]): ExpiringRecords => ({
  records: sumBy(all, ({ records }) => records),
  partitions: all.flatMap(({ partitions }) => partitions),
  by: (['age', 'size'] as const).filter((limit) => all.some(({ by }) => by.includes(limit))),
})

/**
 * Returns the restored records that Kafka's retention would delete at once under these settings. The count is a lower
 * bound.
 */
export const findExpiringRecords = (
  configs: TopicConfigValues,
  defaults: BrokerConfigDefaults,
  partitions: readonly PartitionSegments[],
  now: Instant,
): ExpiringRecords => {
  const retention = getRetentionMs(configs, defaults)
  const maxBytes = getRetentionBytes(configs, defaults)
  if (retention === null && maxBytes === null) return NOTHING_EXPIRES

  const oldest = retention === null ? null : now - retention
  return addExpiringRecords(partitions.map((stored) => countExpiring(stored, oldest, maxBytes)))
}

/** Records that expire this soon after a restore count as lost by it: no consumer has had time to read them. */
const EXPIRY_HORIZON_MS = minutes(10)

type PartitionRecords = PartitionSegments & { readonly records: number }

interface DeclaredSettings {
  readonly declared: TopicConfigValues
  readonly former: TopicConfigValues
  readonly defaults: BrokerConfigDefaults
}

/**
 * Checks the topic settings that a Kubernetes resource declares, such as Strimzi's KafkaTopic. Returns the partitions
 * in which they would delete restored records, either at once or sooner than the topic's former settings would. Returns
 * null if there are none.
 */
export const findDeclaredLoss = (
  { declared, former, defaults }: DeclaredSettings,
  partitions: readonly PartitionRecords[],
  now: Instant,
) => {
  const { expiresSooner, keepsFewerBytes, beginsCompaction } = compareRetention(former, declared, defaults)
  const [age, size] = [getRetentionMs(declared, defaults), getRetentionBytes(declared, defaults)]
  const origin = (key: string) => (declared[key] === undefined ? 'default' : 'declared')
  const byAge = `the ${origin('retention.ms')} retention of ${formatDuration(age ?? 0)}`
  const bySize = `the ${origin('retention.bytes')} limit of ${formatBytes(size ?? 0)} for each partition`

  const explain = ({ segments, bytes }: PartitionRecords): string | null => {
    if (age !== null && segments.some(({ segment }) => segment.minTimestamp < now + EXPIRY_HORIZON_MS - age))
      return `records are beyond ${byAge}, or will be within ${formatDuration(EXPIRY_HORIZON_MS)}`
    if (size !== null && bytes > size) return `records are beyond ${bySize}`
    if (expiresSooner) return `${byAge} is shorter than before`
    if (keepsFewerBytes) return `${bySize} is lower than before`
    return beginsCompaction ? `the ${origin('cleanup.policy')} cleanup.policy compacts it, unlike before` : null
  }

  const losing = partitions.flatMap((stored) => {
    const because = stored.records === 0 ? null : explain(stored)
    return because === null ? [] : [{ stored, because }]
  })
  if (losing[0] === undefined) return null

  return {
    partitions: losing.map(({ stored }) => stored.partition),
    records: sumBy(losing, ({ stored }) => stored.records),
    because: losing[0].because,
  }
}

/** A saved copy may have the settings of a load. Restored as they are, its topics would look unfinished for good. */
const omitLoadMarker = (overrides: Readonly<Record<string, string | null>>): typeof overrides => {
  if (!hasLoadMarker(new Map(Object.entries(overrides)))) return overrides
  const { [LOAD_MARKER.key]: _marker, 'compression.type': _compression, ...others } = overrides
  const retention = Number(overrides['retention.ms'])
  return { ...others, 'retention.ms': String(retention < 0 ? retention : retention - (retention % 1000)) }
}
