// The data types of the simulated cluster: its options, its nodes with their disks, its topics with their replica logs,
// and the record of all changes (effects) against which tests check kdr's claims.
import { type NodeExitStatus, parsePodOrdinal } from '../../model/node.ts'
import type { KafkaApplication } from '../../model/rebuild.ts'
import type { RegistryFlavour } from '../../model/schema-registry.ts'
import type { SchemasTopicState } from '../../model/schemas/records.ts'
import type { TransactionState } from '../../ports/kafka.ts'
import type { Instant, Millis } from '../../units.ts'

export interface SimTopicOptions {
  readonly name: string
  readonly partitions: number
  readonly replicationFactor?: number
  readonly configs?: Readonly<Record<string, string>>
  /**
   * The replicas of each partition, which may name brokers that no longer exist. By default, the brokers lead in turn.
   */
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
  /** The number of ZooKeeper observers, in addition to the three voting servers. */
  readonly observers: number
  /**
   * The four-letter words that ZooKeeper answers (4lw.commands.whitelist). A real server answers only `srvr` by
   * default.
   */
  readonly fourLetterWords: readonly string[]
  /** The path of the cluster's znodes: `/kafka`, or '' for the root. */
  readonly chroot: string
  /** The number of log directories of each broker. */
  readonly logDirs: 1 | 2
  /** Whether min ISR is capped at the number of replicas, as from Kafka 3.7 on. */
  readonly capsMinIsr: boolean
  readonly topics: readonly SimTopicOptions[]
  /** `always`: every process that ends is restarted, with growing pauses, like pods. */
  readonly restartPolicy: 'never' | 'always'
  /** The number of schema registries. They exist before any topic has a record. */
  readonly registries: number
  /** Whether all registries advertise the URL of the first one, which is a misconfiguration. */
  readonly sameUrl: boolean
  /** The product whose behaviour the registries have where the two differ. */
  readonly registryFlavour: RegistryFlavour
  /** False if no registry is eligible as the leader, which is a misconfiguration. */
  readonly mayRegistriesLead: boolean
  /**
   * Whether the nodes are pods of StatefulSets, which create them in order. They are then named kafka-0, zookeeper-0
   * and so on.
   */
  readonly set: boolean
  readonly applications: readonly SimApplicationOptions[]
}

/** A record batch as a producer sent it; all its records refer to it. */
export interface SimBatch {
  readonly bytes: Buffer
  /** The offset of the batch's first record. */
  readonly base: number
  readonly count: number
  readonly producerId: bigint
  /** The producer's epoch. */
  readonly epoch: number
  readonly sequence: number
}

export interface SimRecord {
  readonly offset: number
  /** The leader epoch in which the record was appended. */
  readonly epoch: number
  readonly timestamp: Instant
  readonly key: Buffer | null
  readonly value: Buffer | null
  /** The batch in which the record was sent. It is missing if the record was appended without one. */
  readonly batch?: SimBatch
  /** Set for the records of a transaction, and for the marker that ends it. */
  readonly transaction?: { readonly producerId: bigint; readonly marker?: 'commit' | 'abort' }
  /** In a record of `__transaction_state`, the state that the coordinator has stored. */
  readonly state?: TransactionState
}

export type SimRecordInput = Pick<SimRecord, 'key' | 'value' | 'transaction' | 'state'>

export interface SimPartition {
  readonly topic: SimTopic
  readonly index: number
  replicas: readonly number[]
  /** During a reassignment: the old and the new replicas. */
  moving: {
    readonly from: readonly number[]
    readonly to: readonly number[]
    /** The partition's `version` after an unclean election during this reassignment. */
    readonly electedAt?: number
  } | null
  /** The id of the leading broker, or -1 if the partition has no leader. */
  leader: number
  epoch: number
  isr: readonly number[]
  /** The eligible leader replicas (KIP-966), which are outside the ISR but may still be elected. */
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
  /** Whether min ISR is capped at the number of replicas, as from Kafka 3.7 on (KAFKA-15583). */
  readonly capped: boolean
  readonly partitions: SimPartition[]
  /** The id of the ZooKeeper transaction that created the topic. */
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
  /** Whether the node is cut off from all other nodes of its quorum. */
  cutOff: boolean
  pid: number
  startedAt: Instant | null
  /** A counter that rises with every start and exit. Timers that were set under an earlier value are ignored. */
  boot: number
  lastExit: NodeExitStatus | null
  /** How often the node has exited by itself since its pod was created. Each exit doubles the wait until a restart. */
  exits: number
  log: string[]
  previousLog: string[]
  disk: 'intact' | 'blank'
  /** A controller's empty disk was formatted: it has a cluster id, but no log yet. */
  formatted: boolean
  /**
   * A problem that makes it exit with these log lines at every start, until it is repaired. With `isLate`, it first
   * serves for a moment.
   */
  startupFault: { readonly kind: string; readonly lines: readonly string[]; readonly isLate?: boolean } | null
  /** Whether the broker advertises an address where no program listens. */
  misadvertised: boolean
  /**
   * Why the broker accepts no new connection until its next start. Its open connections, including those of
   * replication, still work.
   */
  refusing?: { readonly cause: 'certificate' | 'open-files'; readonly since: Instant } | undefined
  /**
   * Whether no write to the broker's disk returns. The broker keeps its session, but answers no request, copies no
   * record, and finishes neither a start nor a shutdown.
   */
  isDiskStalled?: boolean
  /** Whether the network drops kdr's packets to this broker. The other nodes and the clients reach it. */
  isHiddenFromKdr?: boolean
  /** Whether the KRaft broker reaches no controller. Nothing else is simulated: it stays registered. */
  isCutOffFromControllers?: boolean
  /**
   * Set if the KRaft broker is connected to the process `uid` of one controller, but takes it for the controller `meant`.
   * While that one leads, the broker fetches no metadata.
   */
  wrongConnection?: { readonly uid: string | null; readonly meant: number } | undefined
  /** When the node's last process ended. */
  stoppedAt?: Instant
  /** When the node's machine was last booted. If it is omitted, the cluster's `poweredSince` holds. */
  poweredSince?: Instant
  /** Whether the ZooKeeper server's process runs standalone. */
  isStandalone?: boolean
  /** Whether the ZooKeeper server has run standalone on its present data, and so has dropped the brokers' sessions. */
  hasOwnHistory?: boolean
  /** Whether the broker's id is lost, so that neither its settings nor its disk show it. */
  idLost?: boolean
  /**
   * The state of the second log directory. `broken` says that the disk is faulty now. `offline` says that the process
   * has noticed the fault, and stays set until its next start (KIP-112).
   */
  secondLogDir: { broken: boolean; offline: boolean }
  /** Whether the node's disk is not mounted. The disk has all its data, but the node finds an empty folder. */
  unmounted: boolean
  /** Whether the node's volume claim was deleted. Its volume still has all data, and can be bound again. */
  released: boolean
  /** Whether the node's disk exists, empty or not. With a StatefulSet, that is whether it has its volume claim. */
  claimed: boolean
  /** Whether the broker has left a clean shutdown file. Only then does it stay an eligible leader (KIP-966). */
  cleanShutdown: boolean
}

/** A StatefulSet, which creates the pods of one role. */
export interface SimStatefulSet {
  readonly name: string
  readonly role: SimNode['role']
  /** The StatefulSet's generation, which rises with every write. */
  version: number
  replicas: number
  /** The ordinal of its first pod. */
  first: number
  /** Whether its pod management policy is OrderedReady instead of Parallel. */
  ordered: boolean
  /** While this is set, the StatefulSet creates no pods. It is used during the injection of a fault. */
  isPaused: boolean
  /** The StatefulSet was deleted without its pods. */
  isDeleted?: boolean
}

/** Returns whether the node has no pod. A stopped node with exits still has one, whose container waits to restart. */
export const hasNoPod = ({ state, exits }: SimNode): boolean => state === 'stopped' && exits === 0

export const isInOrdinalRange = ({ first, replicas }: SimStatefulSet, { name }: Pick<SimNode, 'name'>): boolean => {
  const ordinal = parsePodOrdinal(name)
  return ordinal >= first && ordinal < first + replicas
}

/**
 * Returns the id of a node's current process, or null if it is stopped. As for real local processes, it consists of the
 * process id and the start time.
 */
export const getProcessUid = (node: SimNode): string | null =>
  node.state === 'stopped' ? null : `${node.pid}@${node.startedAt}`

/** Whether a broker with two log directories keeps this partition in the second one. */
export const isInSecondLogDir = ({ index }: SimPartition): boolean => index % 2 === 1

/** Returns the address that a broker advertises. A misadvertised broker names port 9, where nothing listens. */
export const getAdvertisedAddress = ({ address, misadvertised }: SimNode): string =>
  misadvertised ? address.replace(/\d+$/, '9') : address

/** Lists a node's roles, by Kafka's names. */
export const listSimRoles = ({ role, combined }: SimNode): readonly SimNode['role'][] =>
  combined ? [role, 'controller'] : [role]

/** Whether the node runs and reaches the others of its quorum. */
export const isActiveInQuorum = (node: SimNode): boolean =>
  node.state === 'running' && !node.cutOff && node.voting && !node.isDiskStalled

/** Whether the node runs and answers now. */
export const isNodeUp = (node: SimNode): boolean => node.state === 'running' && node.serving && !node.isDiskStalled

/** Whether kdr's requests to the broker time out. */
export const isSilentToKdr = ({ state, serving, isDiskStalled, isHiddenFromKdr }: SimNode): boolean =>
  state === 'paused' || isHiddenFromKdr === true || (serving && isDiskStalled === true)

export type SimApplicationOptions = Pick<SimApplication, 'name'> & { readonly topic: string } & Partial<
    Pick<SimApplication, 'replicas' | 'neverReady' | 'isElsewhere'>
  >

/** A client program of the cluster, which kdr can stop and start. */
export interface SimApplication {
  readonly name: string
  readonly role: KafkaApplication['role']
  /** The topic that it writes to. */
  readonly topic: string | null
  /** Set if it runs in another namespace, where only a search finds it. */
  readonly isElsewhere?: true
  /** Set once kdr has stopped such an application. The list of applications has it from then on. */
  isFollowed?: true
  /** Whether the application starts, but never becomes ready. */
  neverReady: boolean
  replicas: number
  /** The number of instances before kdr stopped the application, or null if kdr has not stopped it. */
  savedReplicas: number | null
  /** A counter that rises whenever the application is stopped or started. */
  version: number
  ready: boolean
  /** Whether it has written since it was started, or since its cluster was lost. */
  wrote: boolean
}

/** The cache of one Schema Registry instance, which is lost when the instance ends. */
interface RegistryCache {
  readonly state: SchemasTopicState
  /** The id of the topic that the instance reads. It does not notice when the topic is recreated. */
  readonly topic: string | null
  /** The offset of the next record to read. */
  next: number
  /** A fault that lasts until the process ends. */
  fault?: 'hang-registry' | 'kill-registry-reader'
}

/** The Schema Registry instances and the group in which they elect a leader. Each is known by its node's name. */
export interface SimRegistryGroup {
  readonly caches: Map<string, RegistryCache>
  /** The members that the coordinator lists, which still include an instance that died a moment ago. */
  readonly joined: Set<string>
  /** Whether the coordinator is waiting for all members to join again. */
  rebalancing: boolean
  leader: string | null
}

/** log.flush.start.offset.checkpoint.interval.ms: how often brokers store the log start offset (UnifiedLog). */
const CHECKPOINT_INTERVAL_MS = 60_000

/** The kinds of damage to a partition folder. `foreign` means that the folder has the id of another topic. */
export type FolderDamage = 'missing' | 'shortened' | 'foreign'

/**
 * A replica's log on one broker's disk. Replicas share their record objects, so two logs agree at an offset exactly if
 * they have the same object there.
 */
export class ReplicaLog {
  readonly records: SimRecord[] = []
  /** When the broker created this replica's folder on its present disk. */
  createdAt: Instant = 0
  /** The log start offset. Records before it stay in `records` for the checks of tests, but no client can read them. */
  #start = 0
  /**
   * The log start offset in log-start-offset-checkpoint. `until` is the time at which the broker next rewrites that
   * file, or infinity if the file is up to date.
   */
  #checkpoint = { start: 0, until: Number.POSITIVE_INFINITY }
  /** The last batches of each idempotent producer, oldest first, as a leader keeps them (ProducerStateEntry). */
  readonly producers = new Map<bigint, readonly SimBatch[]>()

  /**
   * The damage done to this replica's folder while its broker was stopped. The high watermark survives it, because its
   * checkpoint is outside the folder.
   */
  damage: { readonly kind: FolderDamage; readonly highWatermark: number } | null = null
  /**
   * When the broker recreated this replica's missing folder. It is null if that never happened, or if the replica has
   * led since.
   */
  recreatedAt: Instant | null = null

  /** The offset of a batch that is damaged in this copy only: no follower gets past it. */
  corruptAt: number | null = null
  /** Set if the broker could not load this copy as a coordinator, when it last became the leader. */
  hasFailedToLoad = false
  /**
   * Set if the broker's fetcher has marked this partition as failed. That lasts while the broker's `boot` and the
   * leader epoch stay the same.
   */
  failedIn: { readonly boot: number; readonly epoch: number } | null = null

  /**
   * Set once a program other than Kafka has removed the segments before `until`. The leader epochs still begin at the
   * old log start offset. `hasRunSince` says whether the broker has loaded the log since.
   */
  removed: { readonly until: number; readonly hasRunSince: boolean } | null = null

  /** The base offset of the first segment. Each record counts as a segment, and Kafka itself deletes none. */
  get firstSegment(): number {
    return Math.min(this.removed?.until ?? 0, this.end)
  }

  /** The offset of the first entry in leader-epoch-checkpoint, which Kafka moves with the log start offset. */
  get firstEpochStart(): number {
    return this.#start
  }

  get start(): number {
    return Math.max(this.#start, this.firstSegment)
  }

  get end(): number {
    return this.records.length
  }

  /**
   * Moves the log start offset, so that clients can no longer read earlier records. The checkpoint file keeps the old
   * offset until the broker next rewrites it.
   */
  startAt(start: number, now: number): void {
    if (start === this.#start) return
    // If a rewrite was due, the file has had the current offset since then.
    if (now >= this.#checkpoint.until) this.#checkpoint = { start: this.#start, until: Number.POSITIVE_INFINITY }
    this.#start = start
    this.#checkpoint = {
      start: this.#checkpoint.start,
      until: Math.min(this.#checkpoint.until, now + CHECKPOINT_INTERVAL_MS),
    }
  }

  /** Resets the log start offset to the one in the checkpoint file, as happens when the broker is killed. */
  revertToCheckpoint(now: number): void {
    if (now < this.#checkpoint.until) this.#start = this.#checkpoint.start
    this.#checkpoint = { start: this.#start, until: Number.POSITIVE_INFINITY }
  }

  has(record: SimRecord): boolean {
    return this.records[record.offset] === record
  }

  /** Truncates this log to the point up to which it agrees with the leader's (KIP-101), and then copies the rest. */
  follow(leader: ReplicaLog, now: number): void {
    let agreed = Math.min(this.end, leader.end)
    while (agreed > 0 && this.records[agreed - 1] !== leader.records[agreed - 1]) agreed -= 1
    this.records.length = agreed
    this.removed &&= { ...this.removed, until: this.firstSegment }
    for (let at = agreed; at < leader.end; at += 1) this.records.push(leader.records[at] as SimRecord)
    if (this.removed === null || leader.start > this.start) this.startAt(leader.start, now)
    this.producers.clear()
    for (const [id, batches] of leader.producers) this.producers.set(id, batches)
  }

  /**
   * Returns the requested epoch, or the next lower one, with its end offset (OffsetForLeaderEpoch). An epoch before the
   * first one ends where the first one begins.
   */
  endOfEpoch(epoch: number): { readonly epoch: number; readonly end: number } {
    let end = this.end
    while (end > 0 && (this.records[end - 1] as SimRecord).epoch > epoch) end -= 1
    return { epoch: this.records[end - 1]?.epoch ?? epoch, end: end === 0 ? this.firstEpochStart : end }
  }
}

/**
 * A change that has happened in the simulation. `at` is virtual time in ms. `life` is the number of the simulated kdr
 * process that made it, or 0.
 */
export interface SimEffect {
  readonly at: Millis
  /** The cause of the change: kdr, an injected fault, or the cluster and its clients by themselves (`world`). */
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
    | 'create-partitions'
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
 * Returns the hooks that tests replace to disturb and to watch the cluster. With the defaults, nothing goes wrong but
 * the injected fault.
 */
export const createSimHooks = () => ({
  /** Whether this call hangs until its signal is aborted. A number lets it time out after that long. */
  hangs: (_call: string): boolean | Millis => false,
  /** Returns the extra time that a node needs to start. */
  startDelay: (): Millis => 0,
  /** Returns the extra time that a replica needs to rejoin the ISR. */
  catchUpDelay: (): Millis => 0,
  /** Returns after how many ms a starting broker exits again, or null if it keeps running. */
  exitAfter: (_broker: number): Millis | null => null,
  pingIsLost: (): boolean => false,
  /** Whether the platform lets kdr read the nodes' configuration files. */
  showsFiles: true,
  /** The settings in every node's configuration file. */
  files: {} as Readonly<Record<string, string>>,
  /** Further settings in the files of single nodes, by the name of the node. */
  nodeFiles: {} as Readonly<Record<string, Readonly<Record<string, string>>>>,
  /** Whether this ZooKeeper server finds no list of servers at its start. */
  startsStandalone: (_node: string): boolean => false,
  /** Whether this ZooKeeper server lets kdr read no znodes. */
  refusesSession: (_node: string): boolean => false,
  hasFailedDir: (_broker: number): boolean => false,
  /** Returns whether kdr is unable to read this broker's disk. */
  hidesDisk: (_broker: number): boolean => false,
  /** The topics that Metadata leaves out, as if kdr had no permission to describe them. */
  hiddenTopics: [] as readonly string[],
  /**
   * Returns by how many leader epochs a partition's state in ZooKeeper is behind, after ZooKeeper's data was lost and
   * restored.
   */
  getStaleEpochs: (_topic: string, _partition: number): number => 0,
  onElection: (_partition: SimPartition, _unclean: boolean): void => {},
  beforeNodeAction: (_action: 'stop' | 'start' | 'deploy', _node: SimNode): void => {},
})

export type SimHooks = ReturnType<typeof createSimHooks>
