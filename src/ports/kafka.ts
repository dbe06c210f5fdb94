// Defines the interfaces through which kdr sends requests to Kafka. A partition without a leader or a hung broker never
// makes a call fail. Instead, the result for that partition or broker is an unknown `Known` value, which has the
// reason.

import type { ClusterCapabilities } from '../model/capabilities.ts'
import type { AclBinding, ClientQuota, GroupDescription } from '../model/contents.ts'
import type { CoordinatorKind } from '../model/coordinators.ts'
import type { Known } from '../model/known.ts'
import type { OwedAnswer } from '../model/owed-answers.ts'
import type { OngoingReassignment, PartitionRow, PartitionTable } from '../model/partitions.ts'
import type { QuorumVoter } from '../model/quorum.ts'
import type { GroupInfo, LogDir } from '../model/survey.ts'
import type { Instant, Millis } from '../units.ts'

interface AdvertisedBroker {
  readonly id: number
  readonly endpoint: string
  readonly rack: string | null
}

export interface MetadataView {
  readonly clusterId: string | null
  /** Meaningful only with ZooKeeper: in KRaft it is any broker. */
  readonly controllerId: number
  readonly brokers: readonly AdvertisedBroker[]
  readonly partitions: PartitionTable
  /** True if it is proven that no topic is hidden from this principal; otherwise the reason. */
  readonly complete: Known<true>
  /** The endpoint that answered. */
  readonly by: string
}

/** Metadata of the brokers and of some topics only. */
export interface PartialMetadata extends Omit<MetadataView, 'partitions' | 'complete'> {
  /** Leaders and ISRs of the topics; ELRs only where no replica is missing. */
  readonly rows: readonly PartitionRow[]
}

/** The metadata in the memory of one broker. */
export interface BrokerMetadata {
  readonly brokers: readonly number[]
  readonly topics: readonly {
    readonly name: string
    readonly id: string | null
    readonly partitions: readonly Pick<PartitionRow, 'partition' | 'leader' | 'replicas' | 'isr'>[]
  }[]
}

/**
 * The result of contacting one broker. `ready` means that it answered ApiVersions. `refused` means that nothing listens
 * there, or that the connection was reset. `silent` means that no answer came in time.
 */
export interface BrokerPing {
  readonly endpoint: string
  readonly answer: 'ready' | 'refused' | 'silent'
  /** The broker id in its answer, if there is one. */
  readonly id: number | null
  /** Set if the answer is `silent` because the time ran out, and not because the connection failed. */
  readonly timedOut?: true
  /** The broker answered but refused this login or listener: it runs, and kdr cannot tell whether it serves. */
  readonly loginRefused?: true
  /** The broker knows neither brokers nor a controller: no controller has reached it since its start. */
  readonly uninformed?: true
  /** The broker's release of Kafka, as in `BrokerServerInfo`. It is omitted if the broker has not answered. */
  readonly release?: string | null
  /** kdr refused the broker's certificate, which ended at this time. A time in the future is its start date. */
  readonly certificateExpiredAt?: Instant
  /** kdr refused the broker's certificate, because it is not for the host of `endpoint`. */
  readonly isCertificateForOtherHost?: true
  readonly detail: string
}

export interface TopicPartition {
  readonly topic: string
  readonly partition: number
}

/**
 * Says which offset of a partition to ask for.
 *
 * - The leader answers `high-watermark`, `last-stable` and `log-start`.
 * - The leader also answers `latest-time`, with the record that has the latest timestamp (Kafka 3.0 and later), and
 *   `since`, with the first record of that time or later. An offset of -1 means that there is none.
 * - `since-each` is `since` with one time for each partition, in their order.
 * - `local-…` asks one broker about its own log (replica id -2), with or without a leader. Before Kafka 3.0 this works
 *   only for partitions without a leader.
 * - `local-epoch` asks for the record with the latest timestamp, and only its epoch has a meaning; an empty log has
 *   none. A replica that has led since may report the epoch in which it led, even without a record of that epoch (3.5).
 */
export type OffsetQuery =
  | { readonly kind: 'high-watermark' | 'last-stable' | 'log-start' }
  | { readonly kind: 'latest-time' }
  | { readonly kind: 'since'; readonly time: Instant }
  | { readonly kind: 'since-each'; readonly times: readonly Instant[] }
  | { readonly kind: 'local-end' | 'local-start' | 'local-epoch'; readonly broker: number }

export interface OffsetResult extends TopicPartition {
  readonly offset: Known<bigint>
  readonly leaderEpoch: number | null
  /** The timestamp of the record that was found; omitted if the query is not about one. */
  readonly timestamp?: Instant
}

/**
 * An epoch before every real one. It ends where the first epoch that the leader knows begins. -1 would not do, because
 * it means that there is no epoch (LeaderEpochFileCache.endOffsetFor).
 */
export const BEFORE_FIRST_EPOCH = -2

/** The offset at which a leader epoch ended in a partition, as OffsetForLeaderEpoch reports it. */
export interface EpochEndResult extends TopicPartition {
  readonly endOffset: Known<bigint>
  readonly epoch: number | null
}

export interface RecordInput {
  readonly key: Buffer | null
  readonly value: Buffer | null
}

export interface KafkaRecord extends RecordInput {
  readonly offset: bigint
  readonly timestamp: number
  /** Left out: it has none. */
  readonly headers?: readonly { readonly key: Buffer; readonly value: Buffer | null }[]
}

export interface QuorumState {
  readonly leaderId: number
  readonly leaderEpoch: number
  readonly highWatermark: bigint
  readonly voters: readonly QuorumVoter[]
  /** Replicas of the metadata log without a vote, such as brokers. */
  readonly observers: readonly QuorumVoter[]
}

/** The cluster as KRaft's controllers have it in their own log. */
export interface ControllerMetadata {
  readonly partitions: PartitionTable
  /** The brokers that the controllers consider alive: they are registered, and KRaft has not fenced them. */
  readonly registered: readonly number[]
  /** The endpoint that answered. */
  readonly by: string
}

/** A producer in the state of a partition's leader (KIP-664). */
export interface ProducerState {
  readonly producerId: bigint
  readonly producerEpoch: number
  readonly lastTimestamp: number
  /** The epoch of the coordinator that wrote the producer's last marker here, or -1. Omitted if not known. */
  readonly coordinatorEpoch?: number
  /** The offset where its open transaction begins in this partition; null: none is open. */
  readonly openSince: bigint | null
}

export interface ProducersResult extends TopicPartition {
  readonly producers: Known<readonly ProducerState[]>
}

/** A transactional id in the state of its coordinator. */
export interface TransactionState {
  readonly transactionalId: string
  readonly producerId: bigint
  /** Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort, Empty, Dead, PrepareEpochFence. */
  readonly state: string
  /**
   * `orders-3`: partitions of the open transaction, from its coordinator (DescribeTransactions); omitted if not known.
   */
  readonly partitions?: readonly string[]
  /** When the open transaction began, and after how long its coordinator aborts it; omitted if not known. */
  readonly timing?: { readonly startedAt: Instant; readonly timeout: Millis }
}

/** The groups that one broker coordinates, without share groups. */
export interface CoordinatorGroups {
  readonly groups: readonly GroupInfo[]
  /** The broker is still loading a partition of `__consumer_offsets`, so some groups are missing. */
  readonly isLoading: boolean
}

export interface CommittedOffset extends TopicPartition {
  readonly offset: bigint
}

/** What a broker reveals when kdr connects. */
export interface BrokerServerInfo {
  /**
   * The broker's release of Kafka, such as `3.9`, as guessed from the APIs that it offers. The broker may run an older
   * release that has the same APIs. It is null if the broker is newer than any release that kdr knows.
   */
  readonly release: string | null
  /** When its certificate expires; null: the connection has no TLS. */
  readonly certificateUntil: Instant | null
}

/** Values by key; null: it has none. */
export type ConfigValues = ReadonlyMap<string, string | null>

export interface KafkaReader {
  /** What the cluster offers. It is asked once. Omitted where it offers everything. Throws `no-broker-answered`. */
  capabilities?(signal: AbortSignal): Promise<ClusterCapabilities>
  /** Asks all these endpoints (`host:port`) in parallel. */
  ping(endpoints: readonly string[], signal: AbortSignal): Promise<readonly BrokerPing[]>
  /**
   * Metadata of all topics with ids, effective min.insync.replicas, and ELR if the cluster supports it (API 75).
   * Tolerates missing leaders. Throws `no-broker-answered`.
   */
  metadata(signal: AbortSignal): Promise<MetadataView>
  /**
   * Metadata of the brokers and of these topics only. In a large cluster this costs little. Throws
   * `no-broker-answered`.
   */
  partialMetadata(topics: readonly string[], signal: AbortSignal): Promise<PartialMetadata>
  /**
   * Metadata from this very broker (`host:port`), of these topics or of all. Throws if it does not answer. Omitted
   * where all brokers share one view.
   */
  brokerMetadata?(endpoint: string, topics: readonly string[] | null, signal: AbortSignal): Promise<BrokerMetadata>
  /** Log directories of each broker, from DescribeLogDirs. */
  logDirs(
    brokers: readonly number[],
    signal: AbortSignal,
    options?: { readonly withPartitions: boolean },
  ): Promise<ReadonlyMap<number, Known<readonly LogDir[]>>>
  /**
   * The reads that brokers have left unanswered, also those of earlier commands. With `waits`, a broker that may only be
   * slow first gets the time to answer. Omitted where no read can block.
   */
  owedAnswers?(waits: boolean, signal: AbortSignal): Promise<readonly OwedAnswer[]>
  /**
   * DescribeQuorum; null: the cluster does not use KRaft. Asks the brokers (`controllers` null) or these controllers
   * (`host:port` or `PLAINTEXT://host:port`), which answer on their own listener even if no broker is up.
   * Throws if no leader answers.
   */
  quorum(controllers: readonly string[] | null, signal: AbortSignal): Promise<QuorumState | null>
  /**
   * KRaft: the offset of the last record of the metadata log that this broker has applied; null: it does not say.
   * Throws if it does not answer.
   */
  metadataOffset(endpoint: string, signal: AbortSignal): Promise<bigint | null>
  /**
   * Reads partitions, ISRs and topic settings from the metadata log of these controllers (`host:port`). This works even
   * if no broker is up. From Kafka 3.7 on, a setting has the value that the controllers use (KIP-919). Before that it
   * has the value in the log, and is unknown if only a configuration file could set it. Throws `no-quorum-leader`,
   * `metadata-record-unknown`, and Kafka's own errors by name.
   */
  controllerMetadata(controllers: readonly string[], signal: AbortSignal): Promise<ControllerMetadata>
  /** An answer for each partition, in this order. */
  offsets(
    query: OffsetQuery,
    partitions: readonly TopicPartition[],
    signal: AbortSignal,
  ): Promise<readonly OffsetResult[]>
  /** OffsetForLeaderEpoch. Only leaders answer. */
  endOfEpoch(
    partitions: readonly (TopicPartition & { readonly epoch: number })[],
    signal: AbortSignal,
  ): Promise<readonly EpochEndResult[]>
  /** ListPartitionReassignments. */
  reassigning(signal: AbortSignal): Promise<readonly OngoingReassignment[]>
  /**
   * Effective values of `keys` from DescribeConfigs. Each broker answers for itself, any broker for topics. Unreadable
   * names are unknown.
   */
  configs(
    type: 'topic' | 'broker',
    names: readonly string[],
    keys: readonly string[],
    signal: AbortSignal,
  ): Promise<ReadonlyMap<string, Known<ConfigValues>>>
  /**
   * The values of `keys` that the broker or KRaft controller at `endpoint` uses for a topic. Nodes differ where the
   * topic takes their own defaults. Throws if the node does not answer; controllers answer from Kafka 3.7 on (KIP-919).
   */
  topicConfigsOnNode(
    endpoint: string,
    topic: string,
    keys: readonly string[],
    signal: AbortSignal,
  ): Promise<ConfigValues>
  /** DescribeProducers. Only leaders answer. */
  producers(partitions: readonly TopicPartition[], signal: AbortSignal): Promise<readonly ProducersResult[]>
  /**
   * ListTransactions from every broker, because each coordinates its own. Throws `transactions-incomplete` if one did
   * not answer, `api-not-offered` before Kafka 3.0.
   */
  transactions(signal: AbortSignal): Promise<readonly TransactionState[]>
  /** Tells whether it is proven that no ACL hides a transaction from the result of `transactions`. */
  readonly mayDescribeAllTransactions?: (signal: AbortSignal) => Promise<boolean>
  /** Lists the ACLs that mark a restore's fence. The list is empty if the cluster has no ACLs. */
  readonly fenceMarkers?: (signal: AbortSignal) => Promise<Known<readonly AclBinding[]>>
  /** Lists all client quotas. A diagnosis reads them here, so that it need not connect the client for backups. */
  quotas(signal: AbortSignal): Promise<Known<readonly ClientQuota[]>>
  groups(signal: AbortSignal): Promise<readonly GroupInfo[]>
  /** ListGroups from this broker (`host:port`), without a retry. */
  coordinatorGroups(endpoint: string, signal: AbortSignal): Promise<Known<CoordinatorGroups>>
  /**
   * OffsetFetch from this broker, without a retry. A group that the broker refuses is unknown, with Kafka's error name.
   * Throws if the broker does not answer.
   */
  committedOffsets(
    endpoint: string,
    groups: readonly string[],
    signal: AbortSignal,
  ): Promise<ReadonlyMap<string, Known<readonly CommittedOffset[]>>>
  /**
   * Asks this broker about groups (OffsetFetch) or transactional ids (DescribeTransactions), without a retry. Returns
   * Kafka's error name for each id, or null if the broker coordinates it. Creates no topic. Throws if the broker does
   * not answer, and `api-not-offered` for transactions before Kafka 3.0.
   */
  coordinatorErrors(
    endpoint: string,
    kind: CoordinatorKind,
    ids: readonly string[],
    signal: AbortSignal,
  ): Promise<readonly (string | null)[]>
  /** Reads the release and the certificate of each registered broker, by its id. Throws `no-broker-answered`. */
  servers?(signal: AbortSignal): Promise<ReadonlyMap<number, Known<BrokerServerInfo>>>
  /**
   * DescribeGroups from the coordinator. A group that does not exist is `Dead`, also in a cluster that has no
   * `__consumer_offsets` yet. Never creates that topic. Throws `no-coordinator`.
   */
  describeGroup(group: string, signal: AbortSignal): Promise<GroupDescription>
  /** Records from `offset` on, read_committed; empty at the end. With every codec (none, gzip, snappy, lz4, zstd). */
  fetch(
    at: TopicPartition,
    offset: bigint,
    options: { readonly maxBytes: number; readonly maxWait: Millis },
    signal: AbortSignal,
  ): Promise<{ readonly records: readonly KafkaRecord[]; readonly next: bigint }>
  close(): Promise<void>
}

/**
 * The requests for kdr's own tests (probes). They work only on topics that kdr creates for them, whose names begin with
 * `__kdr_`.
 */
export interface KafkaProbe {
  /**
   * Partition i gets `assignments[i]`, preferred leader first. A managed service places the partitions itself, and gets
   * no settings. Resolves when Metadata shows every leader.
   */
  createTopic(
    name: string,
    assignments: readonly (readonly number[])[],
    configs: Readonly<Record<string, string>>,
    signal: AbortSignal,
  ): Promise<void>
  /** Deletes a probe's topic. That may be one that an earlier run of kdr left, recognised by its prefix. */
  deleteTopic(name: string, signal: AbortSignal): Promise<void>
  /** acks=all. Resolves to the base offset after the acknowledgement. Throws on any error and never retries. */
  produce(at: TopicPartition, records: readonly RecordInput[], signal: AbortSignal): Promise<bigint>
}

export interface KafkaWriter {
  /**
   * Restores lost records with acks=all, in any topic; a null value is a tombstone. Resolves to the base offset. Throws
   * on any error and never retries.
   */
  append(at: TopicPartition, records: readonly RecordInput[], signal: AbortSignal): Promise<bigint>
  /**
   * ElectLeaders (KIP-460) once for these partitions, never for all. Returns Kafka's error name for each partition
   * without an elected leader.
   */
  electLeaders(
    kind: 'preferred' | 'unclean',
    partitions: readonly TopicPartition[],
    signal: AbortSignal,
  ): Promise<ReadonlyMap<string, string>>
  /**
   * IncrementalAlterConfigs: changes only the named keys; null deletes a setting. If no broker answers, topic settings
   * go to the leading controller that `controllerMetadata` has found (KIP-919).
   */
  alterConfigs(
    resource: { readonly type: 'topic' | 'broker'; readonly name: string },
    changes: Readonly<Record<string, string | null>>,
    signal: AbortSignal,
  ): Promise<void>
  /**
   * AlterPartitionReassignments (KIP-455): replicas, preferred leader first; null cancels. Returns Kafka's error name
   * for each refused partition.
   */
  reassign(
    moves: readonly (TopicPartition & { readonly replicas: readonly number[] | null })[],
    signal: AbortSignal,
  ): Promise<ReadonlyMap<string, string>>
  /**
   * WriteTxnMarkers (KIP-664): the leader ends the producer's open transaction on this partition, and asks no
   * coordinator. Throws Kafka's error by name.
   */
  abortTransaction(at: TopicPartition, producer: ProducerState, signal: AbortSignal): Promise<void>
  /** Removes the vote of a controller's disk (KIP-853). Throws Kafka's error by name. */
  removeVoter?(voter: { readonly id: number; readonly directoryId: string }, signal: AbortSignal): Promise<void>
  /** Gives a vote to a controller that has caught up (KIP-853). Throws Kafka's error by name. */
  addVoter?(
    voter: {
      readonly id: number
      readonly directoryId: string
      readonly listeners: NonNullable<QuorumVoter['listeners']>
    },
    signal: AbortSignal,
  ): Promise<void>
}
