// The data of the simulated cluster: its options, nodes with their disks, topics with their replica logs, and the
// changes that really happened.
import { type NodeExitStatus, parsePodOrdinal } from '../../model/node.ts'
import type { KafkaApplication } from '../../model/rebuild.ts'
import type { SchemasTopicState } from '../../model/schemas/records.ts'
import type { TransactionState } from '../../ports/kafka.ts'
import type { Instant, Millis } from '../../units.ts'

export interface SimTopicOptions {
  readonly name: string
  readonly partitions: number
  readonly replicationFactor?: number
  readonly configs?: Readonly<Record<string, string>>
  /** Replaces the default, in which the brokers lead in turn; may name brokers that no longer exist. */
  readonly assignments?: readonly (readonly number[])[]
}

export interface SimClusterOptions {
  readonly seed: number
  readonly mode: 'zookeeper' | 'kraft'
  /** The cluster's name, for `--confirm`. */
  readonly cluster: string
  readonly ids: readonly number[]
  /** For KRaft: how many brokers, from the first on, are also controllers, in place of separate ones. */
  readonly combined: number
  /** Racks of the brokers, in their order, repeated as needed. */
  readonly racks: readonly string[]
  /** ZooKeeper servers without a vote, in addition to the three. */
  readonly observers: number
  /** 4lw.commands.whitelist. A real server answers only `srvr` by default. */
  readonly fourLetterWords: readonly string[]
  /** The path of the cluster's znodes: `/kafka`, or '' for the root. */
  readonly chroot: string
  /** For each broker. */
  readonly logDirs: 1 | 2
  /** From Kafka 3.7 on, min ISR is at most the number of replicas. */
  readonly capsMinIsr: boolean
  readonly topics: readonly SimTopicOptions[]
  /** `always`: every process that ends is restarted, with growing pauses, like pods. */
  readonly restartPolicy: 'never' | 'always'
  /** The number of schema registries. They exist before any topic has a record. */
  readonly registries: number
  /** All registries advertise the URL of the first one. */
  readonly sameUrl: boolean
  /** Brokers are pods kafka-0 …, ZooKeeper servers zookeeper-0 …, of StatefulSets that create them in order. */
  readonly set: boolean
  readonly applications: readonly SimApplicationOptions[]
}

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
  /** Set for the records of a transaction, and for the marker that ends it. */
  readonly transaction?: { readonly producerId: bigint; readonly marker?: 'commit' | 'abort' }
  /** What a record of the transaction coordinator says. */
  readonly state?: TransactionState
}

export type SimRecordInput = Pick<SimRecord, 'key' | 'value' | 'transaction' | 'state'>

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
  /** A problem that makes it exit with these log lines at every start, until it is repaired. */
  startupFault: { readonly kind: string; readonly lines: readonly string[] } | null
  /** It advertises an address where no program listens. */
  misadvertised: boolean
  /** Why it accepts no new connection until its next start. Its old ones, those of replication too, still work. */
  refusing?: { readonly cause: 'certificate' | 'open-files'; readonly since: Instant } | undefined
  /** When its machine started, if that was later than the others. */
  poweredSince?: Instant
  /** Neither its settings nor its disk have its id. */
  idLost?: boolean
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
}

/** Whether the node has no pod: none was created since the last was deleted. */
export const hasNoPod = ({ state, exits }: SimNode): boolean => state === 'stopped' && exits === 0

export const isInOrdinalRange = ({ first, replicas }: SimStatefulSet, { name }: Pick<SimNode, 'name'>): boolean => {
  const ordinal = parsePodOrdinal(name)
  return ordinal >= first && ordinal < first + replicas
}

/** Identifies an incarnation like the process platform: by process id and start time. */
export const getProcessUid = (node: SimNode): string | null =>
  node.state === 'stopped' ? null : `${node.pid}@${node.startedAt}`

/** Whether a broker with two log directories keeps this partition in the second one. */
export const isInSecondLogDir = ({ index }: SimPartition): boolean => index % 2 === 1

export const getAdvertisedAddress = ({ address, misadvertised }: SimNode): string =>
  misadvertised ? address.replace(/\d+$/, '9') : address

/** Its roles, with Kafka's names. */
export const listSimRoles = ({ role, combined }: SimNode): readonly SimNode['role'][] =>
  combined ? [role, 'controller'] : [role]

/** Whether the node runs and reaches the others of its quorum. */
export const isActiveInQuorum = (node: SimNode): boolean => node.state === 'running' && !node.cutOff && node.voting

/** Whether the node runs and answers now. */
export const isNodeUp = (node: SimNode): boolean => node.state === 'running' && node.serving

export type SimApplicationOptions = Pick<SimApplication, 'name'> & { readonly topic: string } & Partial<
    Pick<SimApplication, 'replicas' | 'neverReady'>
  >

export interface SimApplication {
  readonly name: string
  readonly role: KafkaApplication['role']
  /** The topic that it writes to. */
  readonly topic: string | null
  neverReady: boolean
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
  readonly state: SchemasTopicState
  /** The topic id that it reads. It does not notice when the topic is replaced. */
  readonly topic: string | null
  next: number
}

export interface SimRegistryGroup {
  readonly caches: Map<string, RegistryCache>
  /** Members by the coordinator's list: an instance that died a moment ago is still on it. */
  readonly joined: Set<string>
  /** The coordinator waits until all members have joined again. */
  rebalancing: boolean
  leader: string | null
}

/** log.flush.start.offset.checkpoint.interval.ms: how often brokers store the log start offset (UnifiedLog). */
const CHECKPOINT_INTERVAL_MS = 60_000

/** `foreign`: the folder has the id of another topic. */
export type FolderDamage = 'missing' | 'shortened' | 'foreign'

/**
 * A replica's log on one broker's disk. Replicas share record objects, so that the same object means the same history.
 */
export class ReplicaLog {
  readonly records: SimRecord[] = []
  /** Earlier records were deleted. They are kept for the invariants, but no client can read them. */
  #start = 0
  /** The stored log start offset, and until when it is valid (log-start-offset-checkpoint). */
  #checkpoint = { start: 0, until: Number.POSITIVE_INFINITY }
  /** The last batches of each idempotent producer, oldest first, as a leader keeps them (ProducerStateEntry). */
  readonly producers = new Map<bigint, readonly SimBatch[]>()

  /**
   * What was done to its folder while its broker was stopped. The high watermark is in a checkpoint outside that
   * folder.
   */
  damage: { readonly kind: FolderDamage; readonly highWatermark: number } | null = null
  /** When its broker created the folder again: the time of the empty segment. null: it did not, or has led since. */
  recreatedAt: Instant | null = null

  /** The offset of a batch that is damaged in this copy only: no follower gets past it. */
  corruptAt: number | null = null
  /** The boot of its broker and the leader epoch in which its fetcher gave the partition up. */
  failedIn: { readonly boot: number; readonly epoch: number } | null = null

  get start(): number {
    return this.#start
  }

  get end(): number {
    return this.records.length
  }

  /** Moves the log start offset: clients can no longer read earlier records. */
  startAt(start: number, now: number): void {
    if (start === this.#start) return
    if (now >= this.#checkpoint.until) this.#checkpoint = { start: this.#start, until: Number.POSITIVE_INFINITY }
    this.#start = start
    this.#checkpoint = {
      start: this.#checkpoint.start,
      until: Math.min(this.#checkpoint.until, now + CHECKPOINT_INTERVAL_MS),
    }
  }

  /** Its broker was killed: the log start offset is the stored one again. */
  revertToCheckpoint(now: number): void {
    if (now < this.#checkpoint.until) this.#start = this.#checkpoint.start
    this.#checkpoint = { start: this.#start, until: Number.POSITIVE_INFINITY }
  }

  has(record: SimRecord): boolean {
    return this.records[record.offset] === record
  }

  /** Truncates to the point up to which both logs agree (KIP-101), then copies. */
  follow(leader: ReplicaLog, now: number): void {
    let agreed = Math.min(this.end, leader.end)
    while (agreed > 0 && this.records[agreed - 1] !== leader.records[agreed - 1]) agreed -= 1
    this.records.length = agreed
    for (let at = agreed; at < leader.end; at += 1) this.records.push(leader.records[at] as SimRecord)
    this.startAt(leader.start, now)
    this.producers.clear()
    for (const [id, batches] of leader.producers) this.producers.set(id, batches)
  }

  /**
   * The requested epoch or the next lower one, and its end (OffsetForLeaderEpoch). An epoch before the first one ends
   * where that begins.
   */
  endOfEpoch(epoch: number): { readonly epoch: number; readonly end: number } {
    let end = this.end
    while (end > 0 && (this.records[end - 1] as SimRecord).epoch > epoch) end -= 1
    return { epoch: this.records[end - 1]?.epoch ?? epoch, end }
  }
}

/** A change of the world. `at` is virtual time in ms; `life` is the life of kdr that made it, or 0. */
export interface SimEffect {
  readonly at: Millis
  /** `kdr`: through a write port, `fault`: through the Faults port, `world`: by itself. */
  readonly by: 'kdr' | 'fault' | 'world'
  readonly life: number
  readonly what:
    | 'stop'
    | 'start'
    | 'kill'
    | 'pause'
    | 'wipe'
    | 'place'
    | 'move-aside'
    | 'copy-replicas'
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
    | 'abort'
    | 'hold'
    | 'release'
    | 'deploy'
  readonly target: string
}

/**
 * Tests replace these to disturb and to watch the cluster. With the defaults, nothing goes wrong but the injected
 * fault.
 */
export const createSimHooks = () => ({
  hangs: (_call: string): boolean => false,
  startDelay: (): Millis => 0,
  catchUpDelay: (): Millis => 0,
  /** When the broker that starts now exits again; null: never. */
  exitAfter: (_broker: number): Millis | null => null,
  pingIsLost: (): boolean => false,
  showsFiles: true,
  /** Settings in every broker's own file. */
  files: {} as Readonly<Record<string, string>>,
  hasFailedDir: (_broker: number): boolean => false,
  hidesDisk: (_broker: number): boolean => false,
  hiddenTopics: [] as readonly string[],
  /** How many leader epochs the stored state of this partition is behind, after it was lost and restored. */
  getStaleEpochs: (_topic: string, _partition: number): number => 0,
  onElection: (_partition: SimPartition, _unclean: boolean): void => {},
  beforeNodeAction: (_action: 'stop' | 'start' | 'deploy', _node: SimNode): void => {},
})

export type SimHooks = ReturnType<typeof createSimHooks>
