// A survey is one immutable picture of the whole system, taken through every adapter at once. Values that could not be read are unknown, never
// assumed, and every value has its source.
import type { Instant, Millis } from '../units.ts'
import type { Contents, Rights } from './contents.ts'
import type { GroupProgress } from './groups.ts'
import type { Known } from './known.ts'
import type { QuorumView } from './kraft.ts'
import { isLeftover, type Member, type TargetIdentity } from './member.ts'
import type { PartitionTable, Reassigning } from './partitions.ts'
import type { Application, DeploymentPlan, LooseVolume } from './rebuild.ts'
import type { RegistryProof, RegistryView } from './registry.ts'
import type { ZooKeeperView } from './zookeeper.ts'

export interface LogDir {
  readonly path: string
  /** Kafka's error name; null: the directory is online. */
  readonly error: string | null
  readonly usableBytes: number | null
  readonly totalBytes: number | null
}

export interface Broker {
  readonly id: number
  /** The name of the node that runs the broker, as observed. */
  readonly member: Known<string>
  /** ZooKeeper: /brokers/ids/N exists. KRaft: registered and not fenced. */
  readonly registered: Known<boolean>
  /** The broker has answered kdr's request in time. A time-out is unknown, a refused connection is false. */
  readonly reachable: Known<boolean>
  /** ZooKeeper: czxid of /brokers/ids/N. KRaft: start time of its process. Changes with every start. */
  readonly incarnation: Known<bigint>
  readonly rack: string | null
  /** The `host:port` that the broker advertises to clients. */
  readonly endpoint: string | null
  /** Whether the broker answers at its advertised address; false: nothing answers there, or another broker does. Omitted if it answers nowhere, or has no known address. */
  readonly advertised?: Known<boolean>
  /** It answers, and knows nothing of its cluster: no controller has reached it since its start. */
  readonly uninformed?: true
  readonly logDirs: Known<readonly LogDir[]>
}

/** Result of a round trip through kdr's own canary topic. */
export interface CanaryResult {
  readonly at: Instant
  readonly sent: number
  readonly received: number
  readonly p99: Millis
  /** Brokers that led a canary partition from which a record came back. */
  readonly ledBy: readonly number[]
  readonly lost: number
  readonly problem: string | null
  /** How often records were sent, because all came back, but late. The other values are those of the last time. */
  readonly rounds?: number
  /** Some acknowledged records were missing after a round, so kdr waited once more. */
  readonly waited?: boolean
  /** These brokers do not delete topics, so kdr's own topic stays. */
  readonly left?: boolean
}

export interface GroupInfo {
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
export interface LogEnds {
  /** From the leader; null: there is none, or it did not answer. */
  readonly highWatermark: number | null
  /** The leader epoch that the brokers report. Without a quorum it comes from a frozen cache. */
  readonly leaderEpoch: number
  /** Every replica that answered for itself, with or without a leader; `epoch` is that of its last record, null: not known, or the log is empty. */
  readonly local: readonly { readonly broker: number; readonly end: number; readonly epoch: number | null }[]
}

/** A live replica outside the ISR. */
export interface Lagging {
  /** `orders-3`. */
  readonly partition: string
  readonly broker: number
  /** Records up to the high watermark that it still has to copy; null: not known. */
  readonly behind: number | null
}

/** A broker or a topic with a replication throttle (KIP-73). */
export interface Throttled {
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
  /** No coordinator will end it on this partition. Omitted: only `state` decides; `unclear`: its coordinator may be hidden from this principal. */
  readonly hangs?: boolean | 'unclear'
}

export interface Survey {
  readonly takenAt: Instant
  readonly target: TargetIdentity
  /** From ZooKeeper or Metadata; unknown if they differ. */
  readonly clusterId: Known<string>
  readonly members: Known<readonly Member[]>
  /** Every expected broker, from nodes, registrations or replica lists. */
  readonly brokers: Known<readonly Broker[]>
  readonly coordination: Known<ZooKeeperView | QuorumView>
  readonly partitions: Known<PartitionTable>
  /** Partitions with a running reassignment. */
  readonly reassigning: Known<readonly Reassigning[]>
  readonly groups: Known<readonly GroupInfo[]>
  readonly progress: Known<readonly GroupProgress[]>
  /** From the REST interface; empty: there is none; null: kdr is configured not to check Connect. */
  readonly connect: Known<readonly ConnectWorker[] | null>
  /** By partition name. */
  readonly logs: Known<ReadonlyMap<string, LogEnds>>
  readonly lagging: Known<readonly Lagging[]>
  readonly throttles: Known<readonly Throttled[]>
  readonly transactions: Known<readonly OpenTransaction[]>
  /** null: no Schema Registry is expected. */
  readonly registry: Known<RegistryView | null>
  readonly schemas: Known<RegistryProof>
  readonly contents: Known<Contents>
  readonly rights: Known<Rights>
  /** Programs that use Kafka. */
  readonly applications: Known<readonly Application[]>
  /** Volumes that no node uses and that may have data of this cluster. */
  readonly volumes: Known<readonly LooseVolume[]>
  /** What the deployment files would create or change. */
  readonly deployment: Known<DeploymentPlan>
  readonly canary: Known<CanaryResult>
}

/** Parts of a survey that a waiting step reads again. The rest comes from the last full survey. */
export type Aspect =
  | 'members'
  | 'signals'
  | 'brokers'
  | 'coordination'
  | 'partitions'
  /** Only a part of `brokers`: their registration, as Metadata lists them. For a quick look while kdr waits. */
  | 'registered'
  /** Only a part of `partitions`: leaders and ISRs of topics that lacked one in the last survey. For a quick look while kdr waits. */
  | 'behind'
  | 'log-dirs'
  | 'reassigning'
  | 'groups'
  | 'progress'
  | 'connect'
  | 'logs'
  | 'lagging'
  | 'throttles'
  | 'transactions'
  | 'registry'
  | 'schemas'
  | 'contents'
  | 'rights'
  | 'applications'
  | 'volumes'
  | 'deployment'

/** For each aspect the one that reads a part of it, for the surveys between the first and the last one of a wait. */
export const QUICKER: Readonly<Partial<Record<Aspect, Aspect>>> = { brokers: 'registered', partitions: 'behind' }

export const ALL_ASPECTS: readonly Aspect[] = ['members', 'signals', 'brokers', 'coordination', 'partitions', 'log-dirs', 'reassigning', 'connect', 'registry']

export const brokerOf = (survey: Survey, id: number): Broker | undefined =>
  survey.brokers.known ? survey.brokers.value.find((broker) => broker.id === id) : undefined

export const memberOf = (survey: Survey, name: string): Member | undefined =>
  survey.members.known ? survey.members.value.find((member) => member.name === name) : undefined

/** The node that runs broker `id`, as observed. */
export const memberOfBroker = (survey: Survey, id: number): Member | undefined => {
  const broker = brokerOf(survey, id)
  return broker?.member.known ? memberOf(survey, broker.member.value) : undefined
}

/** Broker nodes whose broker id is not known. Each may run a broker that counts as missing. */
export const unmatchedBrokers = ({ members, brokers }: Survey): readonly string[] => {
  const matched = new Set((brokers.known ? brokers.value : []).flatMap(({ member }) => (member.known ? [member.value] : [])))
  const all = members.known ? members.value.filter(({ roles }) => roles.includes('broker')) : []
  return all.filter((member) => !matched.has(member.name) && !isLeftover(member)).map(({ name }) => name)
}

/** The result of a probe. It is part of every later survey of the run. */
export type Finding = Partial<Pick<Survey, 'canary' | 'schemas'>>

/** One word for the state of the whole cluster, from `judgement/diagnose.ts`. If a scenario can repair it, the word names the scenario. */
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
