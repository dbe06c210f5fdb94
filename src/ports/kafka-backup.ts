// Defines the interfaces through which a backup reads from Kafka and a restore writes to it: raw record batches, and
// the topics, groups and permissions that belong to them. A `Known` result is either a value, or the reason why it
// could not be read.
import type { AclBinding, ClientQuota, RunningGroup } from '../model/contents.ts'
import type { Known } from '../model/known.ts'
import type { PartitionRow, ReadonlyPartitionMap } from '../model/partitions.ts'
import type { QuotaChange } from '../model/quotas.ts'
import { type Instant, MIB, type Millis } from '../units.ts'
import type { ConfigValues, MetadataView, TopicPartition } from './kafka.ts'

/** The limit for fetched batches that a backup holds at once. */
export const MAX_BUFFERED_FETCH_BYTES = 112 * MIB

export interface TopicMetadata {
  readonly name: string
  /** Topic id as Kafka prints it (base64); null: the cluster has none. */
  readonly id: string | null
  readonly internal: boolean
  readonly partitions: readonly (Pick<PartitionRow, 'partition' | 'replicas' | 'leader' | 'leaderEpoch'> &
    Partial<Pick<PartitionRow, 'isr'>>)[]
}

export interface TopicListing extends Pick<MetadataView, 'clusterId' | 'brokers' | 'complete'> {
  readonly topics: readonly TopicMetadata[]
  /** A service may have groups and transactions without showing Kafka's topics for them. */
  readonly mayHideInternal?: true
  /** Requested topics that the cluster does not have or does not show, with Kafka's error name. */
  readonly missing: readonly { readonly topic: string; readonly error: string }[]
}

/** A SCRAM user. It has no password, because Kafka does not reveal that (KIP-554). */
export interface ScramUser {
  readonly user: string
  readonly mechanisms: readonly { readonly mechanism: string; readonly iterations: number }[]
}

/** A SCRAM login to create, with the password that the user will get. */
export interface NewScramCredential {
  readonly user: string
  readonly mechanism: string
  readonly iterations: number
  readonly password: string
}

/** Dynamic settings of one broker or of all. */
export interface DynamicBrokerSettings {
  /** The broker's id, or null for the settings of all brokers. */
  readonly broker: number | null
  /** A null value is a secret, which Kafka does not reveal. */
  readonly configs: Readonly<Record<string, string | null>>
}

/** What was set on a group (KIP-848), or a subscription to client metrics (KIP-714). */
export interface ClientSettings {
  readonly type: 'group' | 'client-metrics'
  readonly name: string
  readonly configs: Readonly<Record<string, string>>
}

/** A delegation token, without its secret. */
export interface DelegationToken {
  readonly id: string
  /** `User:alice` */
  readonly owner: string
  /** The time beyond which the token cannot be renewed. */
  readonly validUntil: Instant
}

/** The feature levels of a cluster (KIP-584). One with ZooKeeper has none. */
export interface ClusterFeatures {
  /** By the feature's name, as `share.version`. A feature at level 0 may be missing. */
  readonly levels: Readonly<Record<string, number>>
  /** The highest `metadata.version` that the answering broker supports; null: it does not say. */
  readonly newestMetadataVersion: number | null
}

export interface GroupOffset extends TopicPartition {
  readonly offset: bigint
  /** -1: the consumer gave none. */
  readonly leaderEpoch: number
  /** Copied exactly, because Kafka Streams stores state in it. */
  readonly metadata: string | null
}

export interface GroupOffsets {
  readonly group: string
  readonly state: string
  readonly protocolType: string
  readonly offsets: readonly GroupOffset[]
}

export interface AbortedTransaction {
  readonly producerId: bigint
  readonly firstOffset: bigint
}

export interface RawFetchResult {
  /** Kafka's error name (`OFFSET_OUT_OF_RANGE`); null: no error. */
  readonly error: string | null
  readonly logStart: bigint
  readonly lastStable: bigint
  readonly highWatermark: bigint
  readonly aborted: readonly AbortedTransaction[]
  /** Complete record batches as stored. They may begin before the requested offset, and are valid until `release`. */
  readonly batches: Buffer
  /** Gives the memory back; must be called once. */
  release(): void
}

export interface RawFetchOptions {
  readonly maxBytes: number
  readonly rack: string | null
  /** How long the broker may wait for records if it has none. Otherwise it answers almost at once. */
  readonly wait?: Millis
  /** Read up to the high watermark, also the batches of open transactions. `aborted` is then empty. */
  readonly uncommitted?: boolean
  /** Do not try again if the leader cannot read this offset. */
  readonly once?: boolean
}

/**
 * The error of `fetchRaw` if the leader answers, but cannot read that offset: for example, a remote segment is gone.
 */
export const UNREADABLE_OFFSET_CODE = 'offset-unreadable'

/** A set of operations, with the names that Kafka's own tools use, such as `WRITE` and `ALTER_CONFIGS`. */
export type AclOperations = ReadonlySet<string>

/**
 * The operations that kdr's login may do. Without an authorizer, that is every operation. For a topic or group that
 * does not exist yet, it is what the ACLs say about its name.
 */
export interface AuthorizedOperations {
  /** The name that brokers give to kdr's login, for example `User:kdr`, unless they map names; null: not known. */
  readonly principal: string | null
  readonly cluster: Known<AclOperations>
  readonly topics: ReadonlyMap<string, Known<AclOperations>>
  readonly groups: ReadonlyMap<string, Known<AclOperations>>
}

/** Reads what a backup needs. Its methods throw the same errors as those of `KafkaReader` in kafka.ts. */
export interface KafkaBackupReader {
  /** Lists these topics, or with null all visible topics, including internal ones. */
  topics(names: readonly string[] | null, signal: AbortSignal): Promise<TopicListing>
  /** Reads the settings that the topics have themselves (DYNAMIC_TOPIC_CONFIG). */
  topicOverrides(topics: readonly string[], signal: AbortSignal): Promise<ReadonlyMap<string, Known<ConfigValues>>>
  /** Known and empty if there is no authorizer (SECURITY_DISABLED). */
  acls(signal: AbortSignal): Promise<Known<readonly AclBinding[]>>
  quotas(signal: AbortSignal): Promise<Known<readonly ClientQuota[]>>
  scramUsers(signal: AbortSignal): Promise<Known<readonly ScramUser[]>>
  /** Asks every broker for its own settings. Brokers without any are omitted. */
  brokerSettings(signal: AbortSignal): Promise<Known<readonly DynamicBrokerSettings[]>>
  /**
   * Reads the committed offsets of these groups, whose coordinators must answer. With null it reads every group, and
   * every broker must answer. Throws `groups-incomplete` with the group whose offsets could not be read.
   */
  groupOffsets(groups: readonly string[] | null, signal: AbortSignal): Promise<readonly GroupOffsets[]>
  /** The start offsets of the share groups of every broker that answers, by group. */
  shareGroupOffsets(signal: AbortSignal): Promise<ReadonlyMap<string, Known<readonly GroupOffset[]>>>
  /**
   * Reads the settings of all groups and client metrics that have any. The result is empty if the cluster is too old
   * for such settings. `groups` names groups to ask for in any case, because Kafka 4.0 cannot list a group that has
   * only settings.
   */
  clientSettings(groups: readonly string[], signal: AbortSignal): Promise<Known<readonly ClientSettings[]>>
  /**
   * Reads which operations kdr's login may do (KIP-430). It creates no topic, not even `__consumer_offsets`. If that
   * topic is missing, the operations on groups are unknown.
   */
  authorizedOperations(
    topics: readonly string[],
    groups: readonly string[],
    signal: AbortSignal,
  ): Promise<AuthorizedOperations>
  /** Lists the tokens that this principal may see. Kafka shows none to a client without a login. */
  delegationTokens(signal: AbortSignal): Promise<Known<readonly DelegationToken[]>>
  /** Reads the feature levels, which needs no permission. */
  features(signal: AbortSignal): Promise<Known<ClusterFeatures>>
  /** Bytes of each partition (`orders-3`) on disk, from brokers that answer. Omitted where it is not known. */
  readonly sizes?: (signal: AbortSignal) => Promise<ReadonlyMap<string, number>>
  /** Notes which replicas share a disk, so that later backups can go on beside a stalled one. It never rejects. */
  readonly learnDisks?: (signal: AbortSignal) => Promise<void>
  /** Counts the connections on which brokers have answered so far. It rises when a broker is back after a restart. */
  readonly countConnections?: () => number
  /** Groups of every broker that answers, so the list may be incomplete. */
  groupNames(signal: AbortSignal): Promise<readonly string[]>
  /**
   * Fetches raw batches with read_committed. It reads from the leader, or from a follower in `rack` (KIP-392), which
   * the adapter finds itself. It follows a change of the leader, and throws `no-leader` if there is none before the
   * request times out.
   */
  fetchRaw(at: TopicPartition, offset: bigint, options: RawFetchOptions, signal: AbortSignal): Promise<RawFetchResult>
  /**
   * Fetches like `fetchRaw` from many partitions, with one request to each broker and `maxBytes` for each partition. It
   * returns only the partitions that have brought batches at the first try, and throws only the signal's reason. The
   * results need no `release`.
   */
  readonly fetchTogether?: (
    rows: readonly (TopicPartition & { readonly offset: bigint })[],
    options: Pick<RawFetchOptions, 'maxBytes' | 'rack'>,
    signal: AbortSignal,
  ) => Promise<ReadonlyPartitionMap<RawFetchResult>>
}

/**
 * Tells whether Kafka refused a topic because its deletion is not finished. With ZooKeeper, the name stays taken for a
 * moment after the brokers have stopped listing it.
 */
export const isStillBeingDeleted = (refusal: string | undefined): boolean =>
  refusal?.includes('marked for deletion') === true

export interface NewTopic {
  readonly name: string
  readonly partitions: number
  readonly replicationFactor: number
  readonly configs: Readonly<Record<string, string>>
}

/** What a restore reads in addition: who uses the cluster, and whether kdr has the permissions. */
export interface KafkaRestoreReader extends KafkaBackupReader {
  /** The `principal` of `authorizedOperations`. It needs no broker. */
  principal(): Promise<string | null>
  /** The groups with members that this principal may list. Throws `groups-incomplete` if a broker does not answer. */
  runningGroups(signal: AbortSignal): Promise<readonly RunningGroup[]>
  /**
   * Whether these topics could be created (CreateTopics with validation only): Kafka's error name and message for each
   * refused one.
   */
  validateTopics(topics: readonly NewTopic[], signal: AbortSignal): Promise<ReadonlyMap<string, string>>
}

/** The identity of an idempotent producer (InitProducerId). One is enough for all partitions. */
export interface ProducerIdentity {
  readonly id: bigint
  readonly epoch: number
  /** Set if the producer's first batch in each partition must have sequence number 0. */
  readonly countsFromZero?: true
}

/**
 * Says which producer id to use. `unassigned` is an id that no other producer has, not even a client that still runs
 * with an id from a lost cluster. `plain` is the id that the cluster assigns, for a managed service that refuses any
 * other.
 */
export type ProducerKind = 'unassigned' | 'plain'

/**
 * A batch ready to be stored: base offset 0, leader epoch -1, the producer's id, epoch and sequence, and a correct CRC.
 */
export interface RawProduceBatch extends TopicPartition {
  readonly batch: Buffer
}

export interface RawProduceResult extends TopicPartition {
  /** Kafka's error name; null: stored. DUPLICATE_SEQUENCE_NUMBER counts as an error here. */
  readonly error: string | null
  readonly message: string | null
  readonly baseOffset: bigint
  /** Set if a quota is exceeded: for how long the broker reads no further request (throttle_time_ms). */
  readonly throttle?: Millis
}

/**
 * The part that changes the cluster. Every refusal throws Kafka's own error by name (`kafka-topic-already-exists`)
 * unless stated otherwise.
 */
export interface KafkaRestoreWriter {
  /** Resolves when all their leaders serve. Returns Kafka's error name and message for each refused topic. */
  createTopics(topics: readonly NewTopic[], signal: AbortSignal): Promise<ReadonlyMap<string, string>>
  /** Raises the partition count of each topic to this number. Resolves and returns like `createTopics`. */
  createPartitions(counts: ReadonlyMap<string, number>, signal: AbortSignal): Promise<ReadonlyMap<string, string>>
  /**
   * IncrementalAlterConfigs for many topics: changes only the named keys; null deletes a setting. Returns Kafka's error
   * name and message for each refused topic.
   */
  alterTopics(
    changes: ReadonlyMap<string, Readonly<Record<string, string | null>>>,
    signal: AbortSignal,
  ): Promise<ReadonlyMap<string, string>>
  /** Resolves when every broker that answers has deleted them. */
  deleteTopics(topics: readonly string[], signal: AbortSignal): Promise<void>
  /** DeleteRecords: afterwards the log starts at `before`; -1 means its end. */
  deleteRecords(rows: readonly (TopicPartition & { readonly before: bigint })[], signal: AbortSignal): Promise<void>
  createAcls(bindings: readonly AclBinding[], signal: AbortSignal): Promise<void>
  /** Deletes exactly these ACLs. One that does not exist is no error. */
  deleteAcls(bindings: readonly AclBinding[], signal: AbortSignal): Promise<void>
  alterQuotas(quotas: readonly QuotaChange[], signal: AbortSignal): Promise<void>
  /** Creates the user, or changes the password. */
  setScramUser(login: NewScramCredential, signal: AbortSignal): Promise<void>
  /** Kafka accepts this only while the group has no running consumers (otherwise `kafka-unknown-member-id`). */
  commitOffsets(group: string, offsets: readonly GroupOffset[], signal: AbortSignal): Promise<void>
  /** Sets the start offsets of a share group without members. Throws `api-not-offered` before Kafka 4.1. */
  setShareGroupOffsets(group: string, offsets: readonly GroupOffset[], signal: AbortSignal): Promise<void>
  /** Changes only the named keys. Throws `api-not-offered` if the cluster has no settings of this type. */
  alterClientSettings(settings: ClientSettings, signal: AbortSignal): Promise<void>
  /** Gets the identity of a new idempotent producer. The default kind is `unassigned`. */
  producer(signal: AbortSignal, kind?: ProducerKind): Promise<ProducerIdentity>
  /**
   * Sends one batch for each partition with acks=all, in one request to each leader. It never retries. It rejects only
   * if no answer came (`broker-silent`, `broker-refused`, `broker-unreachable`), and returns Kafka's errors in the
   * results. Up to 5 calls may run at a time for each partition.
   */
  produceRaw(rows: readonly RawProduceBatch[], signal: AbortSignal): Promise<readonly RawProduceResult[]>
}
