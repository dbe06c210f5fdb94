// Describes one direction of MirrorMaker 2: how it names the copies of topics, which topics it copies, and its
// settings, as kdr reads them from the configuration of its connectors.
//
// The mirror copies from its `source` cluster to its `target`. It either runs as connectors on Kafka Connect, or is
// "dedicated", which means that it is a process of its own (connect-mirror-maker.sh).

import { splitList } from '../../collections.ts'
import { type Millis, seconds } from '../../units.ts'
import { parsePartition } from '../partitions.ts'
import { isToolTopic } from '../tool-topics.ts'
import type { MirrorPolicy } from './pair.ts'

/**
 * How one direction of the mirror names its copies. `source` and `target` are MirrorMaker's aliases of the clusters.
 */
export interface MirrorRoute {
  readonly source: string
  readonly target: string
  readonly policy: MirrorPolicy
  readonly separator: string
}

/**
 * The header of a "replayed" record: one that the mirror had not copied before a failover, and that a failback has
 * appended to the standby. Such a record is out of order.
 */
export const REPLAYED_HEADER = 'kdr-replayed'

/** Returns the name of a topic's copy on the target. The identity policy keeps the name, except for heartbeats. */
export const toTargetTopic = ({ source, policy, separator }: MirrorRoute, topic: string): string => {
  const isHeartbeats = separator === '' ? topic === 'heartbeats' : topic.endsWith('heartbeats')
  return policy === 'identity' && !isHeartbeats ? topic : `${source}${separator}${topic}`
}

/** Returns the name of the original of a copy, or null if the mirror gives no topic this name. */
export const toSourceTopic = (route: MirrorRoute, topic: string): string | null =>
  [topic, topic.slice(route.source.length + route.separator.length)].find(
    (name) => toTargetTopic(route, name) === topic,
  ) ?? null

/**
 * Tells whether a topic on the source is itself a renamed copy, made by the mirror in the other direction. If so,
 * returns the name of its original on the target. Otherwise returns null.
 */
export const toOriginalTopic = (route: MirrorRoute, topic: string): string | null => {
  const original = toSourceTopic({ ...route, source: route.target }, topic)
  return original === topic ? null : original
}

/** Tells whether a dedicated MirrorMaker keeps its configuration, progress or translated offsets in this topic. */
export const isMirrorStateTopic = (topic: string): boolean =>
  /^mm2-(?:.+[._-]|offset-syncs.*)internal$|(?:^|[._-])checkpoints[._-]*internal$/.test(topic)

/**
 * Tells whether a topic has MirrorMaker's state or heartbeats. `device.heartbeats` may be a topic of an application, so
 * a prefix counts only if it is one of these aliases.
 */
export const isMirrorOwnTopic = (topic: string, aliases: readonly string[]): boolean =>
  isMirrorStateTopic(topic) ||
  topic === 'heartbeats' ||
  aliases.some(
    (alias) => topic.startsWith(alias) && isMirrorOwnTopic(topic.slice(alias.length).replace(/^[._-]+/, ''), aliases),
  )

/** Selects topics by regular expressions, each of which must match a whole name. */
interface MirrorNameFilter {
  readonly include: readonly string[]
  readonly exclude: readonly string[]
}

export const PRODUCER_SERVERS_KEY = 'producer.override.bootstrap.servers'

/** The cluster to which a connector's producer writes. `other` means servers that belong to neither cluster. */
type MirrorDestination = 'worker' | 'source' | 'target' | 'other'

export interface MirrorSettings extends MirrorRoute {
  /** The names of the source connectors. */
  readonly connectors: readonly string[]
  /** Whether this direction copies topics. If not, a dedicated MirrorMaker runs it only for its heartbeats. */
  readonly enabled: boolean
  /** Every source connector is stored as paused or stopped. */
  readonly isPaused: boolean
  /** The topic filter of each source connector. */
  readonly topics: readonly MirrorNameFilter[]
  /** How many partitions of each topic its tasks had when it last ran; null: not known. */
  readonly assigned: ReadonlyMap<string, number> | null
  /** True if a custom class selects the topics, so that kdr cannot predict its choice. */
  readonly hasOwnFilter: boolean
  /** Whether the source has an alias. An empty alias and separator are one way to keep the names of topics. */
  readonly hasAlias: boolean
  /** The settings of a dedicated MirrorMaker, or null if the mirror runs on Connect. */
  readonly dedicated: {
    /** The group of its workers, on the target. */
    readonly group: string
    /** The group on the source that its processes join to write heartbeats there. */
    readonly heartbeatGroup: string | null
    readonly offsetsTopic: string
  } | null
  /** Whether the mirror reads only committed records. If not, it copies aborted ones as ordinary records. */
  readonly readsCommitted: boolean
  /** True if the offset-syncs topic is on the target cluster, and not on the source. */
  readonly syncsOnTarget: boolean
  /** Whether the mirror commits translated offsets on the target, every `syncInterval`. */
  readonly syncsGroups: boolean
  readonly syncInterval: Millis
  /** Whether the mirror may change or drop records of applications. */
  readonly transforms: boolean
  /** A filter drops the records that kdr has replayed. */
  readonly dropsReplayed: boolean
  /** Whether the mirror copies `max.message.bytes` of a topic to the target. */
  readonly copiesSizeLimit: boolean
  /** Where the producer of each source connector writes. Without an override, that is the cluster of its worker. */
  readonly destinations: readonly MirrorDestination[]
  /** Whether the mirror is older than 3.5, so that its checkpoints can skip records (KAFKA-12468). null if unknown. */
  readonly isOld: boolean | null
}

export interface MirrorConnectorConfig {
  readonly name: string
  readonly config: Readonly<Record<string, string>>
  /** The configurations that its tasks had when it last ran. */
  readonly taskConfigs?: readonly Readonly<Record<string, string>>[] | undefined
  readonly isPaused?: boolean
}

const DEFAULT_EXCLUDED_TOPICS = 'mm2.*\\.internal, .*\\.replica, __.*'

const toNameFilter = (config: MirrorConnectorConfig['config']): MirrorNameFilter => ({
  include: splitList(config['topics'] ?? '.*'),
  exclude: splitList(config['topics.exclude'] ?? config['topics.blacklist'] ?? DEFAULT_EXCLUDED_TOPICS),
})

/** Tells whether any pattern matches the whole name. A Java pattern that JavaScript rejects counts as `ifInvalid`. */
const matchesAny = (patterns: readonly string[], name: string, ifInvalid: boolean): boolean =>
  patterns.some((pattern) => {
    try {
      return new RegExp(`^(?:${pattern})$`).test(name)
    } catch {
      return ifInvalid
    }
  })

const passesFilters = (filters: readonly MirrorNameFilter[], name: string): boolean =>
  filters.some(({ include, exclude }) => matchesAny(include, name, true) && !matchesAny(exclude, name, false))

/**
 * Tells whether the mirror copies this topic. A topic that is assigned to the mirror's tasks is copied. A new topic is
 * assigned only at the next refresh, so for other topics kdr applies `topics` and `topics.exclude` itself. Where the
 * answer would depend on the mirror's version or on a custom class, an unassigned topic counts as not copied.
 */
export const isTopicMirrored = (route: MirrorRoute, settings: MirrorSettings | null, topic: string): boolean => {
  // The tools of each cluster write their own topics, so a move neither waits for these nor blocks them.
  if (topic.startsWith('__') || isToolTopic(topic) || isMirrorOwnTopic(topic, [route.source, route.target]))
    return false
  // MirrorMaker does not copy a renamed copy back to the cluster that it came from.
  if (toOriginalTopic(route, topic) !== null) return false
  if (settings?.assigned?.has(topic)) return true
  if (settings?.assigned && (settings.hasOwnFilter || !settings.hasAlias || /^\.|[.-]internal$/.test(topic)))
    return false
  return passesFilters(settings?.topics ?? [toNameFilter({})], topic)
}

/**
 * Counts by topic the partitions that the tasks have. Returns null if the tasks are missing, or are from before a
 * change of the connector's topics.
 */
const countAssigned = (sources: readonly MirrorConnectorConfig[]): MirrorSettings['assigned'] => {
  const counts = new Map<string, number>()
  for (const { config, taskConfigs: tasks = [] } of sources) {
    const names = tasks.flatMap((task) => splitList(task['task.assigned.partitions'] ?? ''))
    if (names.length === 0 || ['topics', 'topics.exclude'].some((key) => tasks[0]?.[key] !== config[key])) return null
    for (const { topic, partition } of names.map(parsePartition))
      counts.set(topic, Math.max(counts.get(topic) ?? 0, partition + 1))
  }
  return counts
}

/** Parses a boolean setting. A setting that is not given counts as on. */
const isOn = (value = 'true') => value.trim().toLowerCase() === 'true'

export const SOURCE_CONNECTOR = 'MirrorSourceConnector'

/** Reads the groups and the offsets topic of a dedicated MirrorMaker, with MirrorMaker's defaults. */
const toDedicated = (config: MirrorConnectorConfig['config'], source: string, target: string) => ({
  group: config['target.cluster.group.id'] ?? `${source}-mm2`,
  heartbeatGroup: isOn(config['emit.heartbeats.enabled'])
    ? (config['source.cluster.group.id'] ?? `${target}-mm2`)
    : null,
  offsetsTopic:
    config['offsets.storage.topic'] ??
    config['target.cluster.offset.storage.topic'] ??
    `mm2-offsets.${source}.internal`,
})

/** Tells whether the connector has a transform that drops the records with `REPLAYED_HEADER`. */
const hasReplayFilter = (config: MirrorConnectorConfig['config']): boolean =>
  splitList(config['transforms'] ?? '').some((name) => {
    const predicate = `predicates.${config[`transforms.${name}.predicate`]}`
    return (
      config[`transforms.${name}.type`]?.endsWith('.Filter') === true &&
      config[`transforms.${name}.negate`] !== 'true' &&
      config[`${predicate}.type`]?.endsWith('.HasHeaderKey') === true &&
      config[`${predicate}.name`] === REPLAYED_HEADER
    )
  })

/** Finds the cluster to which a connector writes, by comparing its producer's servers with those of both clusters. */
const findDestination = (config: MirrorConnectorConfig['config']): MirrorDestination => {
  const listServers = (key: string) => splitList(config[key]?.toLowerCase().replaceAll(/\w+:\/\//g, '') ?? '')
  const servers = listServers(PRODUCER_SERVERS_KEY)
  if (servers.length === 0) return 'worker'
  const writesTo = (side: string) =>
    listServers(`${side}.cluster.bootstrap.servers`).some((server) => servers.includes(server))
  return (['source', 'target'] as const).find(writesTo) ?? 'other'
}

/** Reads the settings of one direction from its connectors. Returns null if it has no source connector. */
export const toMirrorSettings = (
  connectors: readonly MirrorConnectorConfig[],
  source: string,
  target: string,
): MirrorSettings | null => {
  const listOfClass = (name: string) =>
    connectors.filter(
      ({ config }) =>
        config['connector.class']?.endsWith(name) === true &&
        [source, ''].includes(config['source.cluster.alias'] ?? 'source') &&
        [target, ''].includes(config['target.cluster.alias'] ?? 'target'),
    )
  const sourceConnectors = listOfClass(SOURCE_CONNECTOR)
  const configs = sourceConnectors.map(({ config }) => config)
  const checkpoints = listOfClass('MirrorCheckpointConnector').map(({ config }) => config)
  const [firstConfig] = configs
  if (firstConfig === undefined) return null
  const tasks = sourceConnectors.flatMap((each) => each.taskConfigs ?? [])
  const hasAlias = firstConfig['source.cluster.alias'] !== ''
  return {
    source,
    target,
    policy:
      !hasAlias || /(Identity|Legacy)ReplicationPolicy$/.test(firstConfig['replication.policy.class'] ?? '')
        ? 'identity'
        : 'default',
    separator: firstConfig['replication.policy.separator'] ?? '.',
    connectors: sourceConnectors.map(({ name }) => name),
    enabled: configs.some((config) => isOn(config['enabled'])),
    isPaused: sourceConnectors.every(({ isPaused }) => isPaused === true),
    topics: configs.map(toNameFilter),
    assigned: countAssigned(sourceConnectors),
    hasOwnFilter: configs.some((config) => config['topic.filter.class']?.endsWith('.DefaultTopicFilter') === false),
    hasAlias,
    // A dedicated MirrorMaker names each connector after its class.
    dedicated: sourceConnectors[0]?.name === SOURCE_CONNECTOR ? toDedicated(firstConfig, source, target) : null,
    readsCommitted: configs.every(
      (config) =>
        (config['source.consumer.isolation.level'] ?? config['consumer.isolation.level'])?.trim() === 'read_committed',
    ),
    syncsOnTarget: firstConfig['offset-syncs.topic.location'] === 'target',
    syncsGroups: checkpoints.some((config) => isOn(config['sync.group.offsets.enabled'] ?? 'false')),
    syncInterval: seconds(Number(checkpoints[0]?.['sync.group.offsets.interval.seconds']) || 60),
    // The filter for replayed records does not count, because it leaves the records of applications alone.
    transforms: configs.some(
      (config) => splitList(config['transforms'] ?? '').length > Number(hasReplayFilter(config)),
    ),
    dropsReplayed: configs.every(hasReplayFilter),
    copiesSizeLimit: configs.some(
      (config) =>
        isOn(config['sync.topic.configs.enabled']) &&
        !matchesAny(splitList(config['config.properties.exclude'] ?? ''), 'max.message.bytes', false),
    ),
    destinations: configs.map(findDestination),
    // Tasks have an index since 3.5 (KAFKA-14838).
    isOld: tasks.length === 0 ? null : tasks.some((task) => task['task.index'] === undefined),
  }
}
