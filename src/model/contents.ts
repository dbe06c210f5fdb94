// The contents of a cluster, as far as a restore needs them: topics with their settings and offsets, ACLs, quotas and
// consumer groups. They are plain text and sets, so that a step can compare what exists with what it expects.
//
// A "load" is the phase of a restore in which it writes the records. Meanwhile a topic has temporary settings, so that
// it neither expires nor compacts them.
import { days, type Millis } from '../units.ts'
import { shellQuote } from './escaping.ts'
import type { Known } from './known.ts'
import type { ReadonlyPartitionMap } from './partitions.ts'
import { isToolTopic } from './tool-topics.ts'

/** The first offset of a partition, and the offset that its next record will get. */
export interface OffsetExtent {
  readonly start: bigint
  readonly end: bigint
}

export interface TopicContents {
  /** Null on a Kafka without topic ids. A topic that a dry run only predicts has none. */
  readonly id?: string | null
  readonly partitions: readonly Known<OffsetExtent>[]
  readonly replicationFactor: number
  /** The settings of the topic itself, without the block that kdr sets for a deletion. */
  readonly overrides: Known<ReadonlyMap<string, string | null>>
  /** Set while the topic has that block: the changes that lift it. */
  readonly unblock?: Readonly<Record<string, string | null>>
}

/**
 * The topics in which Strimzi's older (bidirectional) Topic Operator keeps its own list of topics. If they were
 * restored, that operator would delete the topics that are missing from the list.
 */
export const STRIMZI_OPERATOR_TOPICS: ReadonlySet<string> = new Set([
  '__strimzi_store_topic',
  '__strimzi-topic-operator-kstreams-topic-store-changelog',
])

/**
 * The topic settings that decide which records a topic accepts and keeps. Each has a setting of the brokers as its
 * default, and `fallback` is Kafka's own value for that.
 */
export const INHERITED_TOPIC_CONFIGS = {
  'cleanup.policy': { brokerKey: 'log.cleanup.policy', fallback: 'delete' },
  'retention.ms': { brokerKey: 'log.retention.ms', fallback: '604800000' },
  'retention.bytes': { brokerKey: 'log.retention.bytes', fallback: '-1' },
  'delete.retention.ms': { brokerKey: 'log.cleaner.delete.retention.ms', fallback: '86400000' },
  'min.compaction.lag.ms': { brokerKey: 'log.cleaner.min.compaction.lag.ms', fallback: '0' },
  'max.compaction.lag.ms': { brokerKey: 'log.cleaner.max.compaction.lag.ms', fallback: '9223372036854775807' },
  'local.retention.ms': { brokerKey: 'log.local.retention.ms', fallback: '-2' },
  'local.retention.bytes': { brokerKey: 'log.local.retention.bytes', fallback: '-2' },
  'message.timestamp.type': { brokerKey: 'log.message.timestamp.type', fallback: 'CreateTime' },
  'max.message.bytes': { brokerKey: 'message.max.bytes', fallback: '1048588' },
  'min.insync.replicas': { brokerKey: 'min.insync.replicas', fallback: '1' },
  'unclean.leader.election.enable': { brokerKey: 'unclean.leader.election.enable', fallback: 'false' },
} as const

export interface ClusterContents {
  readonly brokers: number
  readonly topics: ReadonlyMap<string, TopicContents>
  /** True if it is proven that no topic is hidden. */
  readonly complete: Known<true>
  /** Effective values of a broker; null: it does not know the key. */
  readonly defaults: Known<ReadonlyMap<string, string | null>>
}

export interface GroupContents {
  readonly state: string
  /** The committed offsets, or for a share group its start offsets. */
  readonly offsets: ReadonlyPartitionMap<{ readonly offset: bigint; readonly metadata: string | null }>
  readonly isShareGroup?: true
  readonly isStreams?: true
  /** The reason why the offsets of a share group could not be read. */
  readonly unreadable?: string
}

/**
 * The ACLs, quotas, SCRAM users, broker settings and groups of a cluster. Each item in a set is a string (a key) that
 * is made from its whole content, so that sets can be compared.
 */
export interface AccessAndGroups {
  readonly acls: Known<ReadonlySet<string>>
  readonly quotas: Known<ReadonlySet<string>>
  /** SCRAM users, one key for each mechanism. */
  readonly users: Known<ReadonlySet<string>>
  /** Dynamic broker settings, one key for each. */
  readonly settings: Known<ReadonlySet<string>>
  readonly groups: Known<ReadonlyMap<string, GroupContents>>
}

/** An ACL. Its values have the names that Kafka's own tools use, such as `TOPIC`, `LITERAL`, `WRITE` and `ALLOW`. */
export interface AclBinding {
  readonly resourceType: string
  readonly resourceName: string
  readonly patternType: string
  readonly principal: string
  readonly host: string
  readonly operation: string
  readonly permission: string
}

export const toAclKey = ({
  resourceType,
  resourceName,
  patternType,
  principal,
  host,
  operation,
  permission,
}: AclBinding): string =>
  JSON.stringify([resourceType, resourceName, patternType, principal, host, operation, permission])

export const describeAcl = (acl: AclBinding): string =>
  `${acl.permission} ${acl.principal} ${acl.operation} on ${acl.resourceType} ${acl.resourceName}` +
  `${acl.patternType === 'PREFIXED' ? '*' : ''}${acl.host === '*' ? '' : ` from ${acl.host}`}`

export const parseAclKey = (key: string): AclBinding => {
  const [resourceType, resourceName, patternType, principal, host, operation, permission] = JSON.parse(key)
  return { resourceType, resourceName, patternType, principal, host, operation, permission }
}

/**
 * The setting that opens resources without ACLs to all users. A broker lists it only if it is set, and never with its
 * value.
 */
export const ALLOW_EVERYONE_KEY = 'allow.everyone.if.no.acl.found'

export interface ClientQuota {
  /** `user`, `client-id`, `ip`. A null name is the default of its type. */
  readonly entity: readonly { readonly type: string; readonly name: string | null }[]
  readonly values: Readonly<Record<string, number>>
}

/** One key for each value of a quota. */
export const toQuotaKeys = ({ entity, values }: ClientQuota): readonly string[] => {
  const sortedEntity = [...entity].sort((a, b) => (a.type < b.type ? -1 : 1)).map(({ type, name }) => [type, name])
  return Object.entries(values).map(([key, value]) => JSON.stringify([sortedEntity, key, value]))
}

export const toScramUserKey = (
  user: string,
  { mechanism, iterations }: { readonly mechanism: string; readonly iterations: number },
): string => JSON.stringify([user, mechanism, iterations])

/** Builds the key by which a broker setting is compared. `broker` is null for all brokers; a secret has no value. */
export const toBrokerSettingKey = (broker: number | null, key: string, value: string | null): string =>
  JSON.stringify([broker, key, value])

interface GroupMember {
  readonly id: string
  /** In the encoding of the group's own protocol. */
  readonly metadata: Buffer
  readonly assignment: Buffer
}

export interface GroupDescription {
  /** Stable, PreparingRebalance, CompletingRebalance, Empty, Dead. */
  readonly state: string
  readonly protocolType: string
  readonly members: readonly GroupMember[]
}

/** The committed offsets of a group, with the start and the end of each partition at that time. */
export interface GroupProgress {
  readonly group: string
  readonly state: string
  /** Set for a group of the streams protocol, which kafka-consumer-groups does not show. */
  readonly isStreams?: true
  readonly partitions: readonly {
    readonly topic: string
    readonly partition: number
    readonly committed: bigint
    /** The log start offset; null or omitted: it could not be read. */
    readonly start?: bigint | null
    /** The high watermark; null: it could not be read. */
    readonly end: bigint | null
  }[]
}

export const OFFSETS_TOPIC = '__consumer_offsets'

/**
 * Returns the partition of `__consumer_offsets` whose leader coordinates the group: Utils.abs(groupId.hashCode) %
 * partitions (GroupMetadataManager.partitionFor). Kafka's `abs` gives 0 for the lowest 32-bit number.
 */
export const computeCoordinatorPartition = (group: string, partitions: number): number => {
  let hash = 0
  for (let at = 0; at < group.length; at += 1) hash = (Math.imul(hash, 31) + group.charCodeAt(at)) | 0
  return (hash === -2_147_483_648 ? 0 : Math.abs(hash)) % partitions
}

/** Protocol type of share groups (KIP-932): they commit no offsets, and have their state in a separate topic. */
export const SHARE_GROUP_PROTOCOL = 'share'

/** Whether the group has members. The names of the other states differ between the kinds of groups. */
export const isGroupRunning = ({ state }: { readonly state: string }): boolean => state !== 'Empty' && state !== 'Dead'

/** A group of any kind that has members. */
export interface RunningGroup {
  readonly group: string
  /** The members of the group, each described like `billing-1 on 10.0.0.7`. */
  readonly clients: readonly string[]
  /** The IP addresses of the members, as the broker sees them. */
  readonly addresses?: readonly string[]
  /** The workloads behind those addresses, such as `shop/deployment/billing`, as far as a survey has found them. */
  readonly workloads?: readonly string[]
  /** The topics that the group subscribes to, even missing ones. null if it is rebalancing or may not be described. */
  readonly topics: readonly string[] | null
  /** Subscriptions by a regular expression that the broker resolves (KIP-848). */
  readonly patterns: readonly string[]
}

export interface WrittenTopic {
  readonly topic: string
  /** Describes the writer, such as `a producer` or `the open transaction of payments-1`. */
  readonly by: string
}

export interface RunningClients {
  readonly groups: readonly RunningGroup[]
  readonly written: readonly WrittenTopic[]
  /** Topics with a partition that has a leader, but whose offsets kdr could not read: a producer may write there. */
  readonly unwatched: readonly string[]
}

/**
 * The load marker: a setting by which kdr recognises a topic that a restore is still loading. No one else would choose
 * this odd value. It has no effect during the load, because compaction is then off.
 */
export const LOAD_MARKER = { key: 'delete.retention.ms', value: '86400537' } as const

// Some managed services refuse or ignore that setting, or other settings of a load. On those, kdr marks a topic by the
// last digits of its retention.ms instead, because every service has that setting.
const MARKED_RETENTION = { modulus: 100_000, rest: 537 } as const

/** Returns a retention that has the marker's last digits, and is less than 200 s shorter than `ms`. */
export const markRetention = (ms: Millis): string =>
  String((Math.floor(ms / MARKED_RETENTION.modulus) - 1) * MARKED_RETENTION.modulus + MARKED_RETENTION.rest)

/** A retention that is as good as unlimited during a load. Redpanda accepts at most 292 years. */
export const CENTURY_MS: Millis = days(36_500)

type TopicOverrideValues = ReadonlyMap<string, string | null>

const hasMarkedRetention = (overrides: TopicOverrideValues): boolean =>
  Number(overrides.get('retention.ms')) % MARKED_RETENTION.modulus === MARKED_RETENTION.rest &&
  Number(overrides.get('retention.ms')) > MARKED_RETENTION.modulus

/**
 * Tells whether a topic has the marker of a load. The other load settings prove nothing by themselves, because a topic
 * that keeps its records forever may have them too.
 */
export const hasLoadMarker = (overrides: TopicOverrideValues): boolean =>
  hasMarkedRetention(overrides) ||
  (overrides.get(LOAD_MARKER.key) === LOAD_MARKER.value && hasUsualLoadConfigs(overrides))

/** The settings that `showsLoadMarker` reads. kdr asks for them whenever it reads the cluster, so the list is short. */
export const LOAD_MARKER_KEYS = ['retention.ms', LOAD_MARKER.key, 'cleanup.policy'] as const

/** Like `hasLoadMarker`, from the values in effect of `LOAD_MARKER_KEYS` alone. */
export const showsLoadMarker = (effective: TopicOverrideValues): boolean =>
  hasMarkedRetention(effective) ||
  (effective.get(LOAD_MARKER.key) === LOAD_MARKER.value &&
    effective.get('retention.ms') === '-1' &&
    effective.get('cleanup.policy') === 'delete')

/**
 * Tells whether a topic still has the temporary settings of an interrupted restore. This also recognises the restore of
 * an older kdr, which set no marker.
 */
export const hasLoadModeConfigs = (overrides: TopicOverrideValues): boolean =>
  hasMarkedRetention(overrides) || hasUsualLoadConfigs(overrides)

/** Whether a loading topic neither expires nor compacts records. Not every cluster allows that. */
export const keepsLoadedRecords = (overrides: TopicOverrideValues): boolean =>
  hasUsualLoadConfigs(overrides) ||
  (overrides.get('retention.ms') === markRetention(CENTURY_MS) && !overrides.get('cleanup.policy')?.includes('compact'))

/** Whether a topic has the temporary settings that a load sets on a cluster which accepts them all. */
const hasUsualLoadConfigs = (overrides: TopicOverrideValues): boolean =>
  overrides.get('retention.ms') === '-1' &&
  overrides.get('retention.bytes') === '-1' &&
  overrides.get('cleanup.policy') === 'delete' &&
  overrides.get('compression.type') === 'producer' &&
  overrides.get('message.timestamp.type') === 'CreateTime' &&
  overrides.has('max.message.bytes')

// The following types describe topics and users that a team declares on its platform, as with Strimzi's KafkaTopic. A
// Kubernetes operator enforces these declarations, and so undoes whatever a restore sets differently. One
// reconciliation of that operator is called a turn.

export interface DeclaredTopic {
  /** The objects that declare it. Usually one, which may have another name than the topic. */
  readonly resources: readonly string[]
  /** The operator sets these, and removes all other settings of the topic. */
  readonly configs: Readonly<Record<string, string>>
  /** Whether the operator manages the topic. False after kdr has told it to leave the topic alone. */
  readonly isManaged: boolean
  /** The operator has had a turn since `isManaged` changed. */
  readonly isObserved: boolean
  /** Why the operator cannot make the topic as declared; null: it reports nothing. */
  readonly problem: string | null
}

export interface DeclaredTopics {
  /** The operator's name for messages, such as `the Topic Operator`. */
  readonly operator: string
  /** The kind of the declaring objects, such as `KafkaTopic`. */
  readonly kind: string
  /** `stopped`: it is scaled to 0 or not deployed. `starting`: it should run, and is not ready. */
  readonly state: 'running' | 'starting' | 'stopped'
  /** Set if kdr cannot tell the operator to leave topics alone. */
  readonly cannotUnmanage?: { readonly why: string; readonly instead: string }
  /** The time between two turns of the operator. */
  readonly interval: Millis
  /** By the topic's name. Without the topics that the team itself has told the operator to leave alone. */
  readonly topics: ReadonlyMap<string, DeclaredTopic>
  /** The words of each command before and after the names of the resources. */
  readonly commands: Readonly<Record<'manage' | 'unmanage', readonly [string, string]>>
}

export const listTopicResources = (declared: DeclaredTopics, topics: readonly string[]): readonly string[] =>
  topics.flatMap((topic) => declared.topics.get(topic)?.resources ?? [])

/** Returns the command that gives these topics back to the operator (`manage`), or takes them from it. */
export const formatManageCommand = (
  declared: DeclaredTopics,
  action: keyof DeclaredTopics['commands'],
  topics: readonly string[],
): string => {
  const [before, after] = declared.commands[action]
  return [before, ...listTopicResources(declared, topics).map(shellQuote), after].join(' ')
}

/** The topics that kdr has taken from the operator, and has not given back. */
export const listUnmanagedTopics = ({ topics }: DeclaredTopics): readonly string[] =>
  [...topics].flatMap(([topic, { isManaged }]) => (isManaged ? [] : [topic]))

export interface ClientAccess {
  readonly acls: readonly AclBinding[]
  /** As in a backup. */
  readonly quotas: readonly ClientQuota[]
  readonly scramUsers: readonly {
    readonly user: string
    readonly mechanisms: readonly { readonly mechanism: string; readonly iterations: number }[]
  }[]
}

/** What the operator removes from one principal at its next turn. */
export interface RemovedAccess extends ClientAccess {
  /** The principal, such as `User:alice`. */
  readonly principal: string
  /** Says how to keep this access, such as `KafkaUser alice keeps this`, or why no declaration can keep it. */
  readonly remedy: string
  /** The object that keeps it, as YAML; null: there can be none. */
  readonly manifest: string | null
}

/** Predicts which restored ACLs, quotas and users the operator will remove because nothing declares them. */
export interface AccessForecast {
  /** The operator's name for messages, such as `the User Operator`. */
  readonly operator: string
  readonly removed: readonly RemovedAccess[]
  /** Access of users that nothing declares, and that the operator should leave alone. */
  readonly tolerated: ClientAccess
  /** The time after which the operator has certainly reconciled the present state of the cluster. */
  readonly turn: Millis
  /** The command that applies a file of manifests, without the file. */
  readonly applyCommand: string
}

/** Topics that Kafka, kdr, the Schema Registry or a tool of the cluster creates, not an application. */
export const isInfrastructureTopic = (topic: string, reporterTopics?: readonly string[]): boolean =>
  topic.startsWith('__') || topic === '_schemas' || isToolTopic(topic, reporterTopics)

/** Returns the brokers' default settings, or null if they are unknown. Managed services never show them. */
export const getBrokerDefaults = ({ defaults }: ClusterContents) => (defaults.known ? defaults.value : null)

export const findBrokerDefaults = (contents: Known<ClusterContents>) =>
  contents.known ? getBrokerDefaults(contents.value) : null
