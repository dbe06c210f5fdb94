// Lists the faults, which are the ways in which kdr can break a cluster on purpose, and defines the interface that
// causes them. Faults are only for labs.

import type { ErrorCode } from '../error-codes.ts'
import { KdrError } from '../errors.ts'
import type { Message } from '../model/advice.ts'
import type { NodeRole, NodeState, PlatformKind } from '../model/node.ts'

/**
 * What a platform can do to one node. `freeze` leaves its process running without answering, `wipe` kills it and
 * empties its disk, `damage` corrupts its files, and `fill` fills its disk. The last four are for containers only.
 */
export type NodeFaultAction =
  'kill' | 'stop' | 'freeze' | 'wipe' | 'damage' | 'fill' | 'pause' | 'disconnect' | 'remove' | 'oom'

/** Which nodes a fault hits, and how. */
export type FaultRecipe =
  /**
   * Hits `count` brokers. A broker that the user names may be in any of the states in `from`. One that kdr picks must
   * be running.
   */
  | {
      readonly hits: 'brokers'
      readonly action: NodeFaultAction
      readonly from: readonly NodeState[]
      readonly count: number
    }
  /** The last running node of the role. */
  | { readonly hits: 'one'; readonly role: NodeRole; readonly action: 'kill' | 'wipe' | 'damage' }
  /**
   * Kills all nodes of a quorum, and then wipes all disks but the first `keptDisks`. All are killed first, because a
   * node that still ran would give its data to the others. With `restarts`, the wiped nodes are then formatted with the
   * old cluster id and started.
   */
  | { readonly hits: 'quorum'; readonly role: NodeRole; readonly keptDisks: number; readonly restarts?: true }
  /** A topic or a consumer group, and no node. */
  | { readonly hits: 'data' }
  /** Several steps, with waits between them. */
  | { readonly hits: 'sequence' }

const ALIVE: readonly NodeState[] = ['running', 'paused', 'pending']
const ANY_STATE: readonly NodeState[] = [...ALIVE, 'stopped']

const brokers = (action: NodeFaultAction, from: readonly NodeState[] = ['running'], count = 1): FaultRecipe => ({
  hits: 'brokers',
  action,
  from,
  count,
})
const one = (role: NodeRole, action: 'kill' | 'wipe' | 'damage'): FaultRecipe => ({ hits: 'one', role, action })
const quorum = (role: NodeRole, keptDisks = Number.POSITIVE_INFINITY): FaultRecipe => ({
  hits: 'quorum',
  role,
  keptDisks,
})
const SEQUENCE: FaultRecipe = { hits: 'sequence' }

// In the following tables, each fault has its recipe and the description that users see. A fault with the recipe
// `SEQUENCE` has code of its own.

/** Faults for every kind of cluster. */
const COMMON_TABLE = {
  'kill-broker': [brokers('kill', ALIVE), 'one broker is killed'],
  'hang-broker': [brokers('freeze'), 'one broker runs but does not answer'],
  'wipe-broker': [brokers('wipe', ANY_STATE), 'one broker is killed and its disk emptied'],
  'stop-broker': [brokers('stop'), 'one broker is shut down'],
  'damage-broker-files': [brokers('damage'), 'several files of one broker are damaged, and it exits at every start'],
  'kill-two': [brokers('kill', ALIVE, 2), 'two brokers are killed at once'],
  'stop-zookeeper': [quorum('zookeeper'), 'every ZooKeeper node is killed'],
  'stop-controllers': [quorum('controller'), 'every controller is killed; of combined nodes, a majority'],
  'kill-zookeeper': [one('zookeeper', 'kill'), 'one ZooKeeper node is killed, the others still serve'],
  'kill-controller': [one('controller', 'kill'), 'one controller is killed, the others still serve'],
  'damage-controller-files': [
    one('controller', 'damage'),
    'the metadata files of one controller are damaged, and it exits at every start',
  ],
  'wipe-controller': [one('controller', 'wipe'), 'one controller is killed and its disk emptied'],
  'wipe-zookeeper-majority': [
    quorum('zookeeper', 1),
    'every ZooKeeper node is killed, and every disk except the first is emptied',
  ],
  'wipe-controller-majority': [
    quorum('controller', 1),
    'every controller is killed, and every disk except the first is emptied',
  ],
  'lose-zookeeper': [quorum('zookeeper', 0), 'every ZooKeeper node is killed, and every disk is emptied'],
  'lose-controllers': [quorum('controller', 0), 'every controller is killed, and every disk is emptied'],
  'reformat-controllers': [
    { hits: 'quorum', role: 'controller', keptDisks: 0, restarts: true },
    'every controller loses its disk, and starts again freshly formatted with the same cluster id',
  ],
  'lose-isr': [SEQUENCE, 'the ISR shrinks to one broker, whose disk is then lost'],
  'isr-apart': [SEQUENCE, 'one broker falls behind, the others are killed, and only the first comes back'],
} as const
const TOTAL_LOSS_TABLE = {
  'lose-everything': [
    SEQUENCE,
    'every broker, controller, ZooKeeper node and Schema Registry is killed, and every disk is lost',
  ],
} as const
const REGISTRY_TABLE = {
  'stop-registry': [SEQUENCE, 'every Schema Registry is stopped'],
  'kill-registry': [one('schema-registry', 'kill'), 'one Schema Registry is killed'],
  'lose-schemas': [SEQUENCE, 'the topic with the schemas is deleted'],
  'schemas-leaderless': [SEQUENCE, 'the topic with the schemas has one replica, and its broker is killed'],
} as const
/** Faults inside a running Schema Registry. Only for labs of processes, and for the simulation. */
const RUNNING_REGISTRY_TABLE = {
  'hang-registry': [SEQUENCE, 'one Schema Registry accepts connections, and answers nothing'],
  'kill-registry-reader': [SEQUENCE, 'one Schema Registry stops reading its topic, and still answers reads'],
} as const
const DATA_TABLE = {
  'delete-topic': [{ hits: 'data' }, 'a topic is deleted'],
  'recreate-topic': [{ hits: 'data' }, 'a topic is deleted, and a client creates it again with one partition'],
  'reset-offsets': [{ hits: 'data' }, 'the offsets of a consumer group are reset to the end of its topics'],
} as const
/** Faults of single partitions. Each creates a topic of its own, and every broker still serves afterwards. */
const PARTITION_TABLE = {
  'leave-throttle': [SEQUENCE, 'a throttle that was left behind keeps one replica from catching up'],
  'damage-leader-copy': [SEQUENCE, 'a batch of a leader is damaged, and one follower cannot get past it'],
  'fail-follower': [SEQUENCE, 'the fetcher of one follower marks a partition as failed'],
  'hang-transaction': [SEQUENCE, 'a transaction stays open, and no coordinator knows it'],
  'damage-compacted-copy': [SEQUENCE, 'the log cleaner of one broker gives up a damaged partition'],
  'kill-cleaner': [SEQUENCE, 'the log cleaner of one broker dies of a passing error, and stays dead'],
} as const
/** Faults for brokers that can get a separate disk, which is then really full. */
const DISK_TABLE = {
  'fill-disk': [brokers('fill'), 'the disk of one broker is full, and the broker dies of it'],
} as const
/** Faults in a broker's process or settings. Only for labs of processes, and for the simulation. */
const RUNNING_TABLE = {
  'expire-certificate': [SEQUENCE, 'the brokers get TLS; one shows an expired certificate, with a new one on its disk'],
  'exhaust-files': [SEQUENCE, 'one broker has no file descriptors left, and accepts no connection'],
  'flap-broker': [SEQUENCE, 'one broker pauses until its session ends, three times'],
  'stall-controller': [SEQUENCE, 'with ZooKeeper: the controller keeps its role, and no longer acts'],
  'lose-broker-id': [SEQUENCE, 'with ZooKeeper: one broker loses its disk, and its settings have no id'],
} as const
/** Faults for a lab with a standby. */
const PAIR_TABLE = {
  'kill-primary': [SEQUENCE, 'with a standby: every broker of the primary is killed'],
  'return-primary': [SEQUENCE, 'with a standby: the brokers of the primary start again, unasked'],
  'freeze-link': [SEQUENCE, 'with a standby: the mirror is paused, so nothing crosses'],
  'thaw-link': [SEQUENCE, 'with a standby: the paused mirror continues'],
  'kill-mirror': [SEQUENCE, 'with a standby: the mirror is killed'],
  'fail-mirror-task': [SEQUENCE, 'with a standby: the task that copies fails, and its process runs on'],
} as const
const STATEFULSET_TABLE = {
  'scale-to-zero': [SEQUENCE, 'all brokers except one are killed, then the StatefulSet is scaled to 0'],
} as const
const CONTAINER_TABLE = {
  'pause-broker': [brokers('pause'), 'one container is paused'],
  'disconnect-broker': [brokers('disconnect'), 'one container loses its networks'],
  'remove-broker': [brokers('remove', ANY_STATE), 'one container is removed with its volumes'],
  'oom-broker': [brokers('oom'), 'the kernel kills one broker because memory runs out'],
} as const

const FAULT_TABLE = {
  ...COMMON_TABLE,
  ...TOTAL_LOSS_TABLE,
  ...REGISTRY_TABLE,
  ...RUNNING_REGISTRY_TABLE,
  ...DATA_TABLE,
  ...PARTITION_TABLE,
  ...DISK_TABLE,
  ...RUNNING_TABLE,
  ...PAIR_TABLE,
  ...STATEFULSET_TABLE,
  ...CONTAINER_TABLE,
}
export type Fault = keyof typeof FAULT_TABLE

export const getFaultRecipe = (fault: Fault): FaultRecipe => FAULT_TABLE[fault][0]

const listFaultNames = <Name extends Fault>(table: Readonly<Record<Name, unknown>>): readonly Name[] =>
  Object.keys(table) as Name[]
export const COMMON_FAULTS = listFaultNames(COMMON_TABLE)
export const REGISTRY_FAULTS = listFaultNames(REGISTRY_TABLE)
export const RUNNING_REGISTRY_FAULTS = listFaultNames(RUNNING_REGISTRY_TABLE)
export const DATA_FAULTS = listFaultNames(DATA_TABLE)
export const PARTITION_FAULTS = listFaultNames(PARTITION_TABLE)
export type PartitionFault = keyof typeof PARTITION_TABLE
export const isPartitionFault = (fault: Fault): fault is PartitionFault => fault in PARTITION_TABLE
export const DISK_FAULTS = listFaultNames(DISK_TABLE)
export const RUNNING_FAULTS = listFaultNames(RUNNING_TABLE)
const PAIR_FAULTS = listFaultNames(PAIR_TABLE)
export type PairFault = keyof typeof PAIR_TABLE
export const isPairFault = (fault: Fault): fault is PairFault => fault in PAIR_TABLE
/** The faults with which a failover drill can begin. The first is the default. */
export const PAIR_DRILL_FAULTS = ['kill-primary', 'freeze-link', 'kill-mirror', 'fail-mirror-task'] as const
export type PairDrillFault = (typeof PAIR_DRILL_FAULTS)[number]
export const STATEFULSET_FAULTS = listFaultNames(STATEFULSET_TABLE)
export const ALL_FAULTS = listFaultNames(FAULT_TABLE)

export const FAULT_DESCRIPTIONS = Object.fromEntries(
  ALL_FAULTS.map((fault) => [fault, FAULT_TABLE[fault][1]]),
) as Readonly<Record<Fault, string>>

/**
 * The faults that cannot be caused on Kubernetes. The first process of a pod ignores SIGSTOP from inside, and a
 * StatefulSet restarts a killed pod before the next action. Most faults of partitions need a stopped broker or access
 * to its files.
 */
const FAULTS_IMPOSSIBLE_IN_PODS: readonly Fault[] = [
  'hang-broker',
  'lose-isr',
  'isr-apart',
  ...PARTITION_FAULTS.filter((fault) => fault !== 'hang-transaction'),
]

const LAB_FAULTS = [
  ...COMMON_FAULTS,
  ...listFaultNames(TOTAL_LOSS_TABLE),
  ...REGISTRY_FAULTS,
  ...DATA_FAULTS,
  ...PARTITION_FAULTS,
  ...DISK_FAULTS,
]

export const FAULTS_BY_PLATFORM: Readonly<Record<Exclude<PlatformKind, 'simulated' | 'hosts'>, readonly Fault[]>> = {
  process: [...LAB_FAULTS, ...RUNNING_FAULTS, ...RUNNING_REGISTRY_FAULTS, ...PAIR_FAULTS],
  docker: [...LAB_FAULTS, ...listFaultNames(CONTAINER_TABLE), ...PAIR_FAULTS],
  kubernetes: [...LAB_FAULTS.filter((fault) => !FAULTS_IMPOSSIBLE_IN_PODS.includes(fault)), ...STATEFULSET_FAULTS],
}

/** Builds the error for a fault that this cluster cannot have, or not now. Nothing has been broken. */
export const impossibleFaultError = (message: Message, code: ErrorCode): KdrError =>
  new KdrError(message, { code, exit: 'usage' })

/** What a fault hits. Without a choice, the lab takes a broker, its sample topic, or its first stopped group. */
export interface FaultVictim {
  readonly broker?: number
  readonly topic?: string
  readonly group?: string
}

export interface FaultInjector {
  /** The possible faults of this cluster. Others throw `not-on-this-platform`. */
  readonly supported: readonly Fault[]
  /** Returns the affected nodes, or the name of the topic or group. */
  inject(fault: Fault, victim: FaultVictim, signal: AbortSignal): Promise<readonly string[]>
  /** Scales up again what a fault has scaled down and no run has recovered. Omitted: no fault scales here. */
  restore?(signal: AbortSignal): Promise<void>
}
