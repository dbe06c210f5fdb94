// Defines the survey, which is one immutable reading of the whole cluster: its nodes, brokers, partitions, quorum and
// services. Most fields are `Known` values, which hold either a value with its source, or the reason why it could not
// be read. A survey reads only the parts that it is asked for, which are called aspects (`SurveyAspect`).
//
// The second half of this file defines the diagnosis that kdr makes from a survey.

import type { Instant, Millis } from '../units.ts'
import type { Message } from './advice.ts'
import { type ClusterCapabilities, findLack } from './capabilities.ts'
import type { AccessAndGroups, ClusterContents, DeclaredTopics, GroupProgress, RunningClients } from './contents.ts'
import type { CoordinatorReport } from './coordinators.ts'
import type { FullDiskUsage, TopicSize } from './disk-usage.ts'
import type { GoodNews } from './evidence.ts'
import { isKnownTrue, isUnknownBecause, type Known, type ValueSource, valueForDisplay } from './known.ts'
import type { Whereabouts } from './location.ts'
import { type ClusterNode, isNodeDown, isScaleDownLeftover, type TargetIdentity } from './node.ts'
import type { MirrorRoute, MirrorSettings } from './pair/mirror.ts'
import type { MirrorControl, MirrorStatus, PairMember, PairRecord, PairSettings } from './pair/pair.ts'
import type { OngoingReassignment, PartitionRow, PartitionTable } from './partitions.ts'
import type { KraftView, ZooKeeperView } from './quorum.ts'
import type { DeploymentPlan, KafkaApplication, NodePools, UnusedVolume } from './rebuild.ts'
import type { Recovery } from './recovery.ts'
import type { RegistryProbeResult, RegistryView } from './schema-registry.ts'
import type { VolumeDeletion } from './volume-deletion.ts'
import type { WriteTest } from './write-test.ts'

export interface LogDir {
  readonly path: string
  /** Kafka's error name; null: the directory is online. */
  readonly error: string | null
  readonly usableBytes: number | null
  readonly totalBytes: number | null
  /** Whether the directory takes no new replicas (`cordoned.log.dirs`, Kafka 4.3). */
  readonly isCordoned?: boolean
  /** The partitions with a replica in it, such as `orders-3`. Omitted unless they were asked for. */
  readonly partitions?: ReadonlySet<string>
}

export interface SurveyedBroker {
  readonly id: number
  /** The name of the node that runs the broker, as observed. */
  readonly member: Known<string>
  /** ZooKeeper: /brokers/ids/N exists. KRaft: the broker is registered, and KRaft has not fenced it. */
  readonly registered: Known<boolean>
  /** The broker has answered kdr's request in time. A time-out is unknown, a refused connection is false. */
  readonly reachable: Known<boolean>
  /** ZooKeeper: czxid of /brokers/ids/N. KRaft: start time of its process. Changes with every start. */
  readonly incarnation: Known<bigint>
  readonly rack: string | null
  /** The `host:port` that the broker advertises to clients. */
  readonly endpoint: string | null
  /**
   * Whether the broker answers at its advertised address; false: nothing answers there, or another broker does. Omitted
   * if it answers nowhere, or has no known address.
   */
  readonly advertised?: Known<boolean> | undefined
  /** Set if the broker answers but knows nothing of its cluster: no controller has reached it since its start. */
  readonly uninformed?: true | undefined
  /** With `uninformed`: the id of the controller, whose log shows that its connections to this broker time out. */
  readonly cutOffFromController?: number | undefined
  /** Set if those connections fail at once instead: the address that the controller uses. */
  readonly failingAddress?: string | undefined
  /** With `failingAddress`: set if its settings make it listen there, but no program does. It has failed to bind. */
  readonly hasUnboundListener?: true | undefined
  /** Set if the broker is silent, and the other brokers show that it hangs: the leaders whose ISRs it stays out of. */
  readonly droppedBy?: readonly number[]
  /** Set if the broker is silent, and other brokers cannot reach it either: those whose logs say so. */
  readonly unreachedBy?: readonly number[]
  /** The broker's release of Kafka, as in `BrokerServerInfo`. Omitted if it has not answered. */
  readonly release?: string | null
  /** The end date of the certificate that it shows, if that is in the past, or its start date in the future. */
  readonly certificateExpiredAt?: Instant | undefined
  /** Set if it shows a certificate that is not valid now or for its address, while its keystore has one that is. */
  readonly showsOldCertificate?: true | undefined
  /** Set if the broker keeps leaving the cluster and coming back: its process `crashes`, or its `session` ends. */
  readonly flaps?: { readonly kind: 'crashes' | 'session'; readonly because: string }
  readonly logDirs: Known<readonly LogDir[]>
}

/** The result of the canary, a test in which kdr writes records to a topic of its own and reads them back. */
export interface CanaryResult {
  readonly at: Instant
  readonly sent: number
  readonly received: number
  readonly p99: Millis
  /** Brokers that led a canary partition from which a record came back. */
  readonly ledBy: readonly number[]
  readonly lost: number
  readonly problem: string | null
  /** The problem is an ACL that kdr lacks. */
  readonly denied?: true
  /**
   * How many rounds of records were sent. kdr sends another round if all records came back, but too slowly. The other
   * fields describe the last round.
   */
  readonly rounds?: number
  /** Some acknowledged records were missing after a round, so kdr waited once more. */
  readonly waited?: boolean
  /** True if the test topic was left behind, because these brokers do not delete topics. */
  readonly left?: boolean
}

export interface GroupInfo {
  /** Only the list of a single coordinator has it. */
  readonly protocolType?: string
  readonly id: string
  readonly state: string
}

interface ConnectTask {
  readonly id: number
  /** RUNNING, PAUSED, STOPPED, FAILED, UNASSIGNED, RESTARTING, as Connect reports it. */
  readonly state: string
}

export interface Connector {
  readonly name: string
  readonly state: string
  readonly tasks: readonly ConnectTask[]
}

/** One Connect worker, with its report about every connector of its group. */
export interface ConnectWorker {
  readonly member: string
  readonly connectors: Known<readonly Connector[]>
}

/** The log end offsets of one partition's replicas. Offsets are safe as numbers: below 2^53. */
export interface LogEndOffsets {
  /** From the leader; null: there is none, or it did not answer. */
  readonly highWatermark: number | null
  /** The leader epoch that the brokers report. Without a quorum it comes from a frozen cache. */
  readonly leaderEpoch: number
  /**
   * Every replica that answered for itself, with or without a leader; `epoch` is that of its last record, null: not
   * known, or the log is empty.
   */
  readonly local: readonly { readonly broker: number; readonly end: number; readonly epoch: number | null }[]
}

/** A live replica outside the ISR. */
export interface LaggingReplica {
  /** `orders-3`. */
  readonly partition: string
  readonly broker: number
  /** Records up to the high watermark that it still has to copy; null: not known. */
  readonly behind: number | null
  /** The replica's log end offset, or null if it is not known. */
  readonly end: number | null
  /** Kafka's error, if the broker answers but has not opened this replica. */
  readonly refusal?: string
  /** The bytes per second that a replication throttle allows the replica, if kdr saw one. Needs the aspect `stalls`. */
  readonly throttledTo?: number
  /**
   * What is wrong with the leader's records that the replica must fetch next, if kdr saw damage. Needs the aspect
   * `stalls`.
   */
  readonly leaderDamage?: string
}

/** A partition whose leader keeps answering with an `error` that denies it. */
export interface DeniedPartition {
  readonly partition: string
  readonly leader: number
  readonly error: string
}

/** A partition with tiered storage and a leader. */
export interface TieredLog extends Pick<PartitionRow, 'topic' | 'partition'> {
  readonly start: number
  readonly isEmpty: boolean
  /** No retention moves its start. */
  readonly keepsForever: boolean
  /** The replicas in sync whose leader epochs do not reach back to their log start. */
  readonly withoutEpochs: readonly number[]
  /**
   * Whether a consumer can fetch the first record. It is false if kdr may not read the topic, and omitted if kdr did
   * not try.
   */
  readonly firstRecord?: Known<boolean>
}

/** A broker or a topic with a replication throttle (KIP-73). */
export interface ReplicationThrottle {
  readonly type: 'broker' | 'topic'
  readonly name: string
  /** The settings, by key. */
  readonly values: Readonly<Record<string, string>>
}

/** An open transaction on a partition: read_committed readers cannot read past its beginning. */
export interface OpenTransaction {
  /** `orders-3`. */
  readonly partition: string
  readonly producerId: bigint
  readonly openSince: bigint
  /** The state that a coordinator reports for this producer; null: no coordinator knows it. */
  readonly state: string | null
  /**
   * True if no coordinator will ever end the transaction on this partition. It is `unclear` if ACLs may hide its
   * coordinator from kdr. If it is omitted, `state` alone decides.
   */
  readonly hangs?: boolean | 'unclear'
  /** The transaction as its coordinator describes it. Omitted if no coordinator does. */
  readonly owner?: { readonly transactionalId: string; readonly startedAt: Instant; readonly timeout: Millis }
  /** The timestamp that the producer gave its last record. Only before Kafka 3.0, where there is no `owner`. */
  readonly lastRecordAt?: Instant
}

/** What a restore sets in the cluster while it works, and takes back at its end. Names are sorted. */
interface RestoreSigns {
  /** The topics that a restore has marked as being loaded, among those whose settings kdr could read. */
  readonly loading: readonly string[]
  /** The topics and groups that the restore's fence closes to clients. */
  readonly fenced: Known<{ readonly topics: readonly string[]; readonly groups: readonly string[] }>
}

/** One item of the metadata about which servers keep disagreeing. */
export interface Disagreement {
  /** Such as `topic orders` or `orders-3`. */
  readonly item: string
  /** The brokers that have `theirs`. A value is null if that side lacks the item. */
  readonly brokers: readonly number[]
  readonly theirs: string | null
  /** The side with which they are compared. */
  readonly reference: 'ZooKeeper' | 'the active controller' | `broker ${number}`
  readonly expected: string | null
}

export interface StuckDeletion {
  readonly topic: string
  readonly since: Instant
  /** The brokers that have a replica of the topic, and are not registered. */
  readonly absent: readonly number[]
}

export interface UnfinishedCheck {
  /** What the check would have shown, such as `whether a broker flaps`. */
  readonly question: string
  readonly why: string
}

export interface Survey {
  readonly takenAt: Instant
  readonly target: TargetIdentity
  /** From ZooKeeper or Metadata; unknown if they differ. */
  readonly clusterId: Known<string>
  /** The platform's nodes: the pods, containers or processes of the cluster. */
  readonly members: Known<readonly ClusterNode[]>
  /** Every expected broker, from nodes, registrations or replica lists. */
  readonly brokers: Known<readonly SurveyedBroker[]>
  /** The metadata quorum. */
  readonly coordination: Known<ZooKeeperView | KraftView>
  readonly partitions: Known<PartitionTable>
  /** Partitions with a running reassignment. */
  readonly reassigning: Known<readonly OngoingReassignment[]>
  readonly groups: Known<readonly GroupInfo[]>
  /** The committed offsets of the consumer groups, with the start and end of their logs. */
  readonly progress: Known<readonly GroupProgress[]>
  /** The Connect workers, from their REST interface. It is null if kdr is configured not to check Connect. */
  readonly connect: Known<readonly ConnectWorker[] | null>
  /** The log end offsets of the replicas, by partition name. */
  readonly logs: Known<ReadonlyMap<string, LogEndOffsets>>
  readonly lagging: Known<readonly LaggingReplica[]>
  /** The partitions with tiered storage. Omitted if they were not asked for, or kdr sees none. */
  readonly tiered?: Known<readonly TieredLog[]>
  /** The signs of an unfinished restore. Omitted if they were not asked for, or no broker answers. */
  readonly restoreSigns?: RestoreSigns
  /** Why the brokers refuse kdr; null: they accept it. Unknown if none answers. Omitted if it was not asked for. */
  readonly refusal?: Known<string | null>
  /** The finalized level of `metadata.version`. It is read after a failed start, and omitted if no broker gives it. */
  readonly metadataVersion?: number
  /** The brokers with a full disk whose files kdr could read. Omitted if it was not asked for, or no disk is full. */
  readonly fullDiskUsage?: readonly FullDiskUsage[]
  readonly throttles: Known<readonly ReplicationThrottle[]>
  readonly transactions: Known<readonly OpenTransaction[]>
  /** Set if such partitions are the reason why `transactions` is unknown. */
  readonly deniedPartitions?: readonly DeniedPartition[]
  /** The answers of the coordinators of groups and transactions. Omitted if not asked for, or without Metadata. */
  readonly coordinators?: CoordinatorReport
  /** The Schema Registry, or null if none is expected. */
  readonly registry: Known<RegistryView | null>
  /** The result of kdr's own test of the Schema Registry. */
  readonly schemas: Known<RegistryProbeResult>
  /** The topics with their settings and offsets. */
  readonly contents: Known<ClusterContents>
  /** The ACLs, quotas, SCRAM users, broker settings and consumer groups. */
  readonly rights: Known<AccessAndGroups>
  /** In a dry run, the lost records by partition that the operator would have accepted in earlier steps. */
  readonly projectedLosses?: readonly { readonly name: string; readonly records: number }[]
  /** The folders that earlier steps of a dry run would have copied from one broker to another, in that order. */
  readonly projectedCopies?: readonly {
    readonly from: number
    readonly to: number
    readonly folders: readonly string[]
  }[]
  /** The running consumer groups and producers. Producers are looked for only in the topics of `contents`. */
  readonly clients: Known<RunningClients>
  /** Programs that use Kafka. */
  readonly applications: Known<readonly KafkaApplication[]>
  /** Volumes that no node uses and that may have data of this cluster. */
  readonly volumes: Known<readonly UnusedVolume[]>
  /** Set if the namespace or volume claims of the cluster are being deleted. It is read together with `members`. */
  readonly volumeDeletion?: VolumeDeletion
  /** The node pools of an operator's cluster. Only a diagnosis reads them, and only if a node may be missing. */
  readonly nodePools?: NodePools
  /** What the deployment files would create or change. */
  readonly deployment: Known<DeploymentPlan>
  /** The topics that an operator manages, or null if none does. Omitted on a platform without operators. */
  readonly declarations?: Known<DeclaredTopics | null>
  readonly canary: Known<CanaryResult>
  /** Set only if `kdr recover` has just tested writes. No survey writes. */
  readonly writeTest?: WriteTest
  /** The lasting disagreements of the servers. Omitted without the aspect `agreement`, or if kdr has found none. */
  readonly disagreements?: readonly Disagreement[]
  /** The deletions of topics that do not end. Omitted without the aspect `agreement`, or if kdr has found none. */
  readonly stuckDeletions?: readonly StuckDeletion[]
  /** How many partitions of a large cluster the search for disagreements has left out. Omitted if none. */
  readonly uncomparedPartitions?: number
  /** The checks whose reads have failed, where an optional field cannot say so. Omitted if there are none. */
  readonly unfinishedChecks?: readonly UnfinishedCheck[]
  /** The features that the cluster offers. They are read if kdr has no platform, and whenever `contents` is read. */
  readonly capabilities?: Known<ClusterCapabilities>
  /** kdr has neither a login nor a client certificate, so the brokers take it for User:ANONYMOUS. */
  readonly isAnonymous?: true
  /** Set in a failover or a failback. The rest of the survey then shows the cluster that the clients move to. */
  readonly pair?: PairView
}

/** The state of one direction of MirrorMaker between a primary and a standby cluster. */
export interface MirrorView extends Omit<MirrorStatus, 'connectors'> {
  readonly control: MirrorControl['kind']
  /**
   * True if an earlier survey has found the mirror. Kafka Connect may not answer for up to a minute while it stops a
   * connector.
   */
  readonly wasSeen?: boolean
  readonly route: MirrorRoute
  /** The mirror's settings, or null if they could not be read or the mirror only sends heartbeats. */
  readonly settings: MirrorSettings | null
  /**
   * Whether the mirror's worker belongs to the target cluster, judged by where its configuration is stored. It is null
   * if kdr found no configuration.
   */
  readonly isWorkerOnTarget: boolean | null
  /** The time of the newest heartbeat that the mirror has copied. */
  readonly heartbeat: Known<Instant>
}

/**
 * The state of a "move": a failover or failback that takes the clients of a pair `from` one cluster (the source) `to`
 * the other (the target).
 */
export interface PairView {
  readonly settings: PairSettings
  readonly from: PairMember
  readonly to: PairMember
  /** True in a planned move, where the source cluster is expected to answer. */
  readonly isPlanned: boolean
  /** The time at which this reading ended, by the monotonic clock. */
  readonly endedAt: Millis
  /** The cluster that the clients leave: its nodes, applications, contents and rights. */
  readonly source: Survey
  /** The record of the last move, or null if no run has moved this pair yet. */
  readonly record: Known<PairRecord | null>
  /** The mirror from the source to the target. `outgoing` is the mirror in the opposite direction. */
  readonly incoming: MirrorView
  readonly outgoing: MirrorView
  /** The topics that have grown in the last seconds, or that kdr has not watched for so long. */
  readonly growing: { readonly source: ReadonlySet<string>; readonly target: ReadonlySet<string> }
  /**
   * The moved topics that have transactional producers. They are read only if the write block, which keeps applications
   * from writing to the idle cluster, is of the kind `size`.
   */
  readonly transactional: Known<readonly string[]>
  /**
   * The partitions in which the mirror is behind, each with the reason. With the aspect `lag` only a large lag counts,
   * and with `drained` any lag does.
   */
  readonly behind: Known<readonly string[]>
}

/** An aspect is a part of a survey that can be read by itself. The other parts then come from the last survey. */
export type SurveyAspect =
  | 'members'
  | 'signals'
  /** Adds the signals of brokers that serve, whose logs `signals` does not read. */
  | 'all-signals'
  | 'brokers'
  | 'coordination'
  | 'partitions'
  /** Reads only the brokers' registration, as Metadata lists them. For a partial survey while kdr waits. */
  | 'registered'
  /** Reads only the leaders and ISRs of the topics that were behind in the last survey. For a partial survey. */
  | 'behind'
  | 'log-dirs'
  | 'reassigning'
  | 'groups'
  | 'progress'
  | 'connect'
  | 'logs'
  | 'lagging'
  /**
   * Looks for the causes of a lag, and needs `lagging` and `members`. If there was an earlier survey, only replicas
   * that lagged in it too are examined.
   */
  | 'stalls'
  | 'tiered'
  /** Needs `members` in the same survey. */
  | 'full-disk-usage'
  /** `tiered`, with a fetch from the start of some logs. */
  | 'first-records'
  /** Needs `partitions` in the same survey. */
  | 'restore-signs'
  /** Compares the metadata of each broker with that of the quorum and the other brokers. */
  | 'agreement'
  /** Compares the znodes of the ZooKeeper servers with each other. Needs `coordination` in the same survey. */
  | 'zookeeper-trees'
  /** Asks the coordinators of groups and transactions. Needs `brokers` and `partitions` in the same survey. */
  | 'coordinators'
  | 'refusal'
  | 'throttles'
  | 'transactions'
  | 'registry'
  | 'schemas'
  /** With `registry`: the same as `schemas`, as far as the time of the survey allows. */
  | 'quick-schemas'
  | 'contents'
  | 'rights'
  /** Needs `contents` in the same survey. */
  | 'clients'
  | 'applications'
  | 'volumes'
  /** Reads only the part of `members` that says whether volumes are being deleted. */
  | 'volume-deletion'
  | 'deployment'
  | 'declarations'
  /** These three are for a run on a pair. `lag` and `drained` need `pair`, which needs `contents`. */
  | 'pair'
  | 'lag'
  | 'drained'

/** Maps an aspect to a cheaper one that reads only a part of it. kdr uses these while it polls during a wait. */
export const PARTIAL_ASPECTS: Readonly<Partial<Record<SurveyAspect, SurveyAspect>>> = {
  brokers: 'registered',
  partitions: 'behind',
}

export const STANDARD_ASPECTS: readonly SurveyAspect[] = [
  'members',
  'signals',
  'brokers',
  'coordination',
  'zookeeper-trees',
  'partitions',
  'log-dirs',
  'reassigning',
  'connect',
  'registry',
]

/** Tells whether the cluster is a service that does not show its quorum. kdr then judges it by the rest. */
export const isQuorumHidden = (survey: Pick<Survey, 'coordination' | 'capabilities'>): boolean =>
  !survey.coordination.known && findLack(survey, 'quorum') !== null

/** The aspects that a diagnosis reads. It also looks for causes, which the steps of a recovery do not need. */
export const DIAGNOSIS_ASPECTS: readonly SurveyAspect[] = [
  ...STANDARD_ASPECTS,
  'transactions',
  'lagging',
  'stalls',
  'tiered',
  'full-disk-usage',
  'all-signals',
  'quick-schemas',
  'declarations',
  'restore-signs',
  'agreement',
  'coordinators',
]

// The lookups return undefined for what kdr has not seen. That never proves that the broker or node is absent.

export const findBrokerById = ({ brokers }: Pick<Survey, 'brokers'>, id: number): SurveyedBroker | undefined =>
  brokers.known ? brokers.value.find((broker) => broker.id === id) : undefined

export const findNodeByName = ({ members }: Pick<Survey, 'members'>, name: string): ClusterNode | undefined =>
  members.known ? members.value.find((node) => node.name === name) : undefined

/** The node that runs broker `id`, as observed. */
export const findBrokerNode = (survey: Pick<Survey, 'members' | 'brokers'>, id: number): ClusterNode | undefined => {
  const broker = findBrokerById(survey, id)
  return broker?.member.known ? findNodeByName(survey, broker.member.value) : undefined
}

/**
 * The results of kdr's own tests of Kafka and the Schema Registry. They become part of every later survey of the run.
 */
export type ProbeResults = Partial<Pick<Survey, 'canary' | 'schemas'>>

/**
 * One word for the state of the whole cluster, from the diagnosis. If a scenario can repair it, the word names the
 * scenario.
 */
export type Verdict =
  | 'single-broker'
  | 'multi-broker'
  | 'complete-loss'
  | 'zookeeper'
  | 'schema-registry'
  | 'connect'
  | 'applications'
  | 'at-risk'
  | 'healthy'
  | 'unknown'

// The diagnosis of a cluster, as `kdr diagnose` shows it and the steps of a recovery use it.

/**
 * A piece of evidence. `for` or `against` names what it supports or contradicts: a verdict, the status of a broker, or
 * a class of failure.
 */
export type DiagnosisClue =
  | { readonly for: string; readonly what: Message; readonly source: ValueSource }
  | { readonly against: string; readonly what: Message; readonly source: ValueSource }

/** In order of dependency: a layer can work only if the ones before it do. */
export const DEPENDENCY_LAYERS = ['quorum', 'brokers', 'schema-registry', 'connect', 'applications'] as const
export type DependencyLayer = (typeof DEPENDENCY_LAYERS)[number]

export interface DiagnosisAdvice {
  /** null: no recovery helps, or a person has to act first. */
  readonly recovery: Recovery | null
  /** The arguments after `kdr` that run `recovery`, only to be printed. `nameRecovery` sets both fields. */
  readonly next: readonly string[]
  /** What to do by hand; null: only the command is known. */
  readonly instead: Message | null
}

/** One problem that the diagnosis has found. A cluster may have several at the same time. */
export interface Incident extends DiagnosisAdvice {
  readonly layer: DependencyLayer
  readonly verdict: ProblemVerdict
  readonly brokers: readonly number[]
  readonly because: Message
  /** The larger failure that explains it; null: it needs a repair of its own. */
  readonly consequenceOf: ProblemVerdict | null
}

/** The topics and groups that a restore has yet to finish. */
export interface UnfinishedRestore {
  readonly loadingTopics: readonly string[]
  readonly fencedTopics: readonly string[]
  readonly fencedGroups: readonly string[]
}

/** A verdict that needs no evidence of health: something is broken, or not known. */
export type ProblemVerdict = Exclude<Verdict, 'healthy'>

export interface Diagnosis extends DiagnosisAdvice {
  readonly verdict: ProblemVerdict | GoodNews<'healthy'>
  /** The affected brokers, ascending. */
  readonly brokers: readonly number[]
  readonly because: Message
  readonly evidence: readonly DiagnosisClue[]
  /** Every verdict that holds, in repair order: quorum, brokers, registry, Connect, applications. */
  readonly compound: readonly Verdict[]
  /** The same problems, each with what to do about it. */
  readonly incidents: readonly Incident[]
  /** The layer of the incident that gives the verdict and its reason. Omitted if there is no incident. */
  readonly mainLayer?: DependencyLayer
  /** Set if this is the reason for the verdict. */
  readonly unfinishedRestore?: UnfinishedRestore
  /** Set if the backup store has data that the cluster lacks, or if kdr could not compare the two. */
  readonly storedData?: 'missing' | 'unread'
  /** Set if kdr could not even compare the topics with the store. */
  readonly isUncompared?: true
  /** Set if topics lack records of a backup, but too few for a reset. That changes no verdict. */
  readonly lostRecords?: Message
  /** Set if backed-up topics were deleted recently. That changes no verdict. */
  readonly deletions?: {
    /** As in the field `deletedTopics` of docs/reference/json.md. */
    readonly topics: readonly { readonly name: string; readonly [field: string]: string | boolean | null }[]
    /** Describes the topics that the advice does not cover, and brings them back. */
    readonly text: string | null
    readonly command: Message | null
    /** Whether a running group subscribes to one of the topics of `command`. */
    readonly hasReaders: boolean
  }
  /** What the comparison with the backup store has left out, if it has found nothing missing. */
  readonly storeOmission?: string
  /** Set if the cluster looks lost, or no broker runs here and kdr last saw it somewhere else. */
  readonly where?: Whereabouts
  /** Set if the verdict is `unknown` only because of `storedData`. */
  readonly isStoreVerdict?: true
  /** Set if the verdict is `at-risk` because `brokers` keep answering slowly. */
  readonly isSlowVerdict?: true
  /** Set if the namespace or volume claims are being deleted. `because` then begins with that. */
  readonly volumeDeletion?: VolumeDeletion
  /** Set if the disk of a broker is full. */
  readonly fullDisks?: {
    readonly brokers: readonly number[]
    /** The topics on these disks together, the largest first. Empty if kdr could not read them. */
    readonly topics: readonly TopicSize[]
    /** Each of these disks has files that Kafka has marked for deletion, which kdr can delete. */
    readonly isClearable: boolean
  }
  /** Other questions that could not be answered. */
  readonly notSeen: readonly Message[]
  /** Warnings about what the operator must not do in this state, the most important first. */
  readonly doNot: readonly string[]
}

/** Replaces the reason of a diagnosis, also in its main incident. */
export const withDiagnosisReason = (diagnosis: Diagnosis, because: Message): Diagnosis => ({
  ...diagnosis,
  because,
  incidents: diagnosis.incidents.map((each) => (each.layer === diagnosis.mainLayer ? { ...each, because } : each)),
})

// Replaces the word `zookeeper` for the screen of a KRaft cluster. The JSON of a diagnosis keeps the released word.

const renameOnKraft = (word: string, name: string, { coordination }: Survey): string =>
  word === 'zookeeper' && valueForDisplay(coordination, null)?.kind === 'kraft' ? name : word

export const nameVerdict = (verdict: string, survey: Survey): string => renameOnKraft(verdict, 'controllers', survey)

export const nameScenario = (id: string, survey: Survey): string => renameOnKraft(id, 'quorum', survey)

/** Shows `recover zookeeper` as `recover quorum` on a KRaft cluster. */
export const nameNextCommand = (next: readonly string[], survey: Survey): readonly string[] =>
  next.map((word, index) => (index === 1 ? nameScenario(word, survey) : word))

/** Whether Kafka itself does not work. Services that depend on it are repaired later. */
export const isKafkaFailing = ({ verdict, incidents }: Diagnosis): boolean =>
  verdict !== 'at-risk' &&
  incidents.some((each) => each.verdict === verdict && (each.layer === 'quorum' || each.layer === 'brokers'))

/** Whether brokers or their quorum need a repair, which no restore makes. Missing data is no such failure. */
export const needsServerRepair = (diagnosis: Diagnosis): boolean => {
  const { verdict, storedData, mainLayer, recovery, unfinishedRestore } = diagnosis
  if (verdict === 'unknown' || storedData === 'missing' || unfinishedRestore !== undefined) return false
  return isKafkaFailing(diagnosis) || (recovery !== null && (mainLayer === 'quorum' || mainLayer === 'brokers'))
}

/** Tells whether a KRaft election may be under way: a controller is down, and brokers that answer reach no leader. */
export const mayBeElecting = ({ coordination, members: nodes, brokers }: Survey): boolean =>
  coordination.known &&
  coordination.value.kind === 'kraft' &&
  (isUnknownBecause(coordination.value.quorum, 'no-quorum-leader') ||
    isUnknownBecause(coordination.value.quorum, 'timeout')) &&
  !coordination.value.leaderId.known &&
  nodes.known &&
  nodes.value.some((node) => node.roles.includes('controller') && isNodeDown(node) && !isScaleDownLeftover(node)) &&
  brokers.known &&
  brokers.value.some(({ reachable }) => isKnownTrue(reachable))
