// The data of the simulated cluster: nodes with their disks, topics with their replica logs, and the history of what
// really happened.
import { type NodeExitStatus, parsePodOrdinal } from '../../model/node.ts'
import type { KafkaApplication } from '../../model/rebuild.ts'
import type { SchemasTopicState } from '../../model/schema-records.ts'
import type { Instant, Millis } from '../../units.ts'

/** A record batch as a producer sent it; all its records refer to it. */
export interface SimBatch {
  readonly bytes: Buffer
  readonly base: number
  readonly count: number
  readonly producerId: bigint
  readonly epoch: number
  readonly sequence: number
}

export interface SimRecord {
  readonly offset: number
  readonly epoch: number
  readonly timestamp: Instant
  readonly key: Buffer | null
  readonly value: Buffer | null
  /** Missing for plain records that kdr or a workload appended. */
  readonly batch?: SimBatch
}

export interface SimPartition {
  readonly topic: SimTopic
  readonly index: number
  replicas: readonly number[]
  /** During a reassignment: the old and the new replicas. */
  moving: { readonly from: readonly number[]; readonly to: readonly number[] } | null
  leader: number
  epoch: number
  isr: readonly number[]
  elr: readonly number[]
  lastKnownElr: readonly number[]
  /** ZooKeeper's version of the state znode. */
  version: number
}

export interface SimTopic {
  readonly name: string
  readonly id: string
  readonly internal: boolean
  readonly configs: Map<string, string>
  /** From Kafka 3.7 on, min ISR is at most the number of replicas (KAFKA-15583). */
  readonly capped: boolean
  readonly partitions: SimPartition[]
  readonly czxid: bigint
}

/** A problem that makes a node exit at every start, until it is repaired. */
export type StartupFault = 'strange-folder' | 'disk-full' | 'bad-configuration' | 'torn-log'

export interface SimNode {
  readonly name: string
  readonly role: 'broker' | 'controller' | 'zookeeper' | 'schema-registry'
  readonly id: number
  readonly address: string
  /** KRaft: the process is both broker and controller. */
  readonly combined: boolean
  /** ZooKeeper: the server follows, but has no vote. */
  readonly observer: boolean
  readonly rack: string | null
  state: 'stopped' | 'running' | 'paused'
  /** Whether it answers requests. */
  serving: boolean
  /** Whether it takes part in the quorum; a combined node does so before its broker serves. */
  voting: boolean
  /** It runs, but reaches no other node of its quorum. */
  cutOff: boolean
  pid: number
  startedAt: Instant | null
  /** Rises with every start. Events of an earlier boot no longer count. */
  boot: number
  lastExit: NodeExitStatus | null
  /** How often it has exited by itself since its pod was created: each exit doubles the platform's pause. */
  exits: number
  log: string[]
  previousLog: string[]
  disk: 'intact' | 'blank'
  /** A controller's empty disk was formatted: it has a cluster id, but no log yet. */
  formatted: boolean
  startupFault: StartupFault | null
  /** It advertises an address where no program listens. */
  misadvertised: boolean
  /** The second log directory: `broken` now, `offline` since the process noticed it (KIP-112: until its next start). */
  secondLogDir: { broken: boolean; offline: boolean }
  /** Its disk has all its data but is not mounted: the node finds an empty folder there. */
  unmounted: boolean
  /** Its volume claim is deleted. Its volume still has all data, and can be bound again. */
  released: boolean
  /** Whether its disk exists, empty or not. With a StatefulSet, the claim may be gone until the pod is recreated. */
  claimed: boolean
  /** Whether it left a clean shutdown file (KIP-966: only then does it stay eligible). */
  cleanShutdown: boolean
}

/** A StatefulSet, which creates the pods of one role. */
export interface SimStatefulSet {
  readonly name: string
  readonly role: SimNode['role']
  /** Its generation, which rises with every write. */
  version: number
  replicas: number
  first: number
  /** OrderedReady. */
  ordered: boolean
  /** Creates no pods while a fault is being injected. */
  held: boolean
  /** Creates the pods that should exist and may start now, and stops the others. */
  reconcile: () => void
}

/** Whether the node has no pod: none was created since the last was deleted. */
export const hasNoPod = ({ state, exits }: SimNode): boolean => state === 'stopped' && exits === 0

export const isInOrdinalRange = ({ first, replicas }: SimStatefulSet, { name }: Pick<SimNode, 'name'>): boolean => {
  const ordinal = parsePodOrdinal(name)
  return ordinal >= first && ordinal < first + replicas
}

/** Identifies an incarnation like the process platform: by process id and start time. */
export const getProcessUid = (node: SimNode): string | null => (node.state === 'stopped' ? null : `${node.pid}@${node.startedAt}`)

/** Whether a broker with two log directories keeps this partition in the second one. */
export const isInSecondLogDir = ({ index }: SimPartition): boolean => index % 2 === 1

export const getAdvertisedAddress = ({ address, misadvertised }: SimNode): string => (misadvertised ? address.replace(/\d+$/, '9') : address)

/** Its roles, with Kafka's names. */
export const listSimRoles = ({ role, combined }: SimNode): readonly SimNode['role'][] => (combined ? [role, 'controller'] : [role])

/** Whether the node runs and reaches the others of its quorum. */
export const isActiveInQuorum = (node: SimNode): boolean => node.state === 'running' && !node.cutOff && node.voting

/** Whether the node runs and answers now. */
export const isNodeUp = (node: SimNode): boolean => node.state === 'running' && node.serving

export interface SimApplication {
  readonly name: string
  readonly role: KafkaApplication['role']
  readonly topic: string | null
  ails: boolean
  replicas: number
  held: number | null
  /** Rises with every write. */
  version: number
  ready: boolean
  /** Whether it has written since it was started, or since its cluster was lost. */
  wrote: boolean
}

/** The memory of one instance; lost when it ends. */
interface RegistryCache {
  readonly fold: SchemasTopicState
  /** The topic id that it reads. It does not notice when the topic is replaced. */
  readonly topic: string | null
  next: number
}

export interface SimRegistryGroup {
  readonly memories: Map<string, RegistryCache>
  /** Members by the coordinator's list: an instance that died a moment ago is still on it. */
  readonly joined: Set<string>
  /** The coordinator waits until all members have joined again. */
  rebalancing: boolean
  leader: string | null
  /** All advertise the URL of the first one. */
  readonly sameUrl: boolean
}

/** log.flush.start.offset.checkpoint.interval.ms: how often brokers store the log start offset (UnifiedLog). */
const CHECKPOINT_INTERVAL_MS = 60_000

/** `foreign`: the folder has the id of another topic. */
export type FolderDamage = 'missing' | 'shortened' | 'foreign'

/** A replica's log on one broker's disk. Replicas share record objects, so that the same object means the same history. */
export class ReplicaLog {
  readonly records: SimRecord[] = []
  /** Earlier records were deleted. They are kept for the invariants, but no client can read them. */
  #start = 0
  /** The stored log start offset, and until when it is valid (log-start-offset-checkpoint). */
  #written = { start: 0, until: Number.POSITIVE_INFINITY }
  /** The last batches of each idempotent producer, oldest first, as a leader keeps them (ProducerStateEntry). */
  readonly producers = new Map<bigint, readonly SimBatch[]>()

  /** What was done to its folder while its broker was stopped. `getSimHighWatermark` is in a checkpoint outside that folder. */
  damage: { readonly kind: FolderDamage; readonly highWatermark: number } | null = null

  get start(): number {
    return this.#start
  }

  get end(): number {
    return this.records.length
  }

  /** Moves the log start offset: clients can no longer read earlier records. */
  startAt(start: number, now: number): void {
    if (start === this.#start) return
    if (now >= this.#written.until) this.#written = { start: this.#start, until: Number.POSITIVE_INFINITY }
    this.#start = start
    this.#written = { start: this.#written.start, until: Math.min(this.#written.until, now + CHECKPOINT_INTERVAL_MS) }
  }

  /** Its broker was killed: the log start offset is the stored one again. */
  revertToCheckpoint(now: number): void {
    if (now < this.#written.until) this.#start = this.#written.start
    this.#written = { start: this.#start, until: Number.POSITIVE_INFINITY }
  }

  /** Its machine went down before the last records were on the disk. */
  dropLastRecords(count: number): void {
    this.records.length = Math.max(this.#start, this.records.length - count)
    this.producers.clear()
  }

  has(record: SimRecord): boolean {
    return this.records[record.offset] === record
  }

  /** Truncates to the point up to which both logs agree (KIP-101), then copies. Returns how many records were cut off. */
  follow(leader: ReplicaLog, now: number): number {
    let agreed = Math.min(this.end, leader.end)
    while (agreed > 0 && this.records[agreed - 1] !== leader.records[agreed - 1]) agreed -= 1
    const cut = this.end - agreed
    this.records.length = agreed
    for (let at = agreed; at < leader.end; at += 1) this.records.push(leader.records[at] as SimRecord)
    this.startAt(leader.start, now)
    this.producers.clear()
    for (const [id, batches] of leader.producers) this.producers.set(id, batches)
    return cut
  }

  /** The requested epoch or the next lower one, and its end (OffsetForLeaderEpoch). An epoch before the first one ends where that begins. */
  endOfEpoch(epoch: number): { readonly epoch: number; readonly end: number } {
    let end = this.end
    while (end > 0 && (this.records[end - 1] as SimRecord).epoch > epoch) end -= 1
    return { epoch: this.records[end - 1]?.epoch ?? epoch, end }
  }
}

// What really happened in the cluster, for tests of invariants. No port shows it.

/** `kdr`: through a write port, `fault`: through the Faults port, `world`: by itself. */
export type SimEffectCause = 'kdr' | 'fault' | 'world'

/** A change of the world. `at` is virtual time in ms; `life` is the life of kdr that made it, or 0. */
export interface SimEffect {
  readonly at: Millis
  readonly by: SimEffectCause
  readonly life: number
  readonly what:
    | 'stop'
    | 'start'
    | 'kill'
    | 'pause'
    | 'wipe'
    | 'place'
    | 'exit'
    | 'create-topic'
    | 'delete-topic'
    | 'alter-configs'
    | 'elect'
    | 'reassign'
    | 'registry'
    | 'look'
    | 'scale'
    | 'recreate'
    | 'append'
    | 'delete-records'
    | 'create-acls'
    | 'alter-quotas'
    | 'set-scram-user'
    | 'commit-offsets'
    | 'produce'
    | 'hold'
    | 'release'
    | 'deploy'
  readonly target: string
}

interface SimElection {
  readonly at: Millis
  readonly topic: string
  readonly partition: number
  readonly leader: number
  readonly epoch: number
  readonly unclean: boolean
  /** Acknowledged records that the new leader does not have: more than 0 is data loss. */
  readonly missing: number
}

/** An acknowledged record: `copies` counts the disks that still hold it, `readable` says whether the current leader does. */
export interface AcknowledgedRecord {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly value: Buffer | null
  readonly copies: number
  /** null while the partition has no leader. */
  readonly readable: boolean | null
}

export interface SimInspector {
  readonly effects: readonly SimEffect[]
  readonly elections: readonly SimElection[]
  /** Harm that kdr has done to a working cluster. */
  readonly harms: readonly string[]
  /** Only for topics that still exist. */
  acknowledged(): readonly AcknowledgedRecord[]
  /** Acknowledged records that no disk holds, or that the current leader lacks. */
  lost(): readonly AcknowledgedRecord[]
  members(): readonly Readonly<SimNode>[]
  partitions(): readonly Readonly<SimPartition>[]
  /** A quorum node with an empty disk was elected: everything that the cluster knew is lost. */
  emptied(): boolean
  /** Broker ids that are registered and not fenced. */
  registered(): readonly number[]
  /** Whether the broker is registered, and its log directory for this partition works. */
  hosts(broker: number, partition: Readonly<SimPartition>): boolean
  log(broker: number, topic: string, partition: number): ReplicaLog
  /** The memory of each schema registry, sorted by name: every version as `subject version id`. */
  registries(): readonly (readonly string[])[]
}

export class SimHistory {
  readonly effects: SimEffect[] = []
  readonly elections: SimElection[] = []
  readonly harms: string[] = []
  readonly acknowledged = new Map<SimPartition, SimRecord[]>()

  acknowledge(partition: SimPartition, records: readonly SimRecord[]): void {
    const list = this.acknowledged.get(partition) ?? []
    list.push(...records)
    this.acknowledged.set(partition, list)
  }

  countMissing(partition: SimPartition, log: ReplicaLog): number {
    return (this.acknowledged.get(partition) ?? []).filter((record) => !log.has(record)).length
  }
}
