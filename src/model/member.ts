// What a platform runs: brokers, controllers, ZooKeeper nodes and services, with the state that only the platform knows.
import type { Instant, Millis } from '../units.ts'
import type { Known } from './known.ts'

export type PlatformKind = 'process' | 'docker' | 'kubernetes' | 'hosts' | 'simulated'

/** The target of a run. If the identity has changed since the plan, the run is refused. */
export interface TargetIdentity {
  readonly platform: PlatformKind
  /** The name that the operator uses: `--confirm` and typed answers need it. */
  readonly cluster: string
  /** Lab folder and id, compose project and engine id, API server and namespace UID. */
  readonly identity: string
}

/** The configuration of a node by its own keys. A missing key is not set there. */
export type Settings = Readonly<Record<string, string>>

export type Role = 'broker' | 'controller' | 'zookeeper' | 'schema-registry' | 'connect' | 'service'

/** `paused`: exists but does not run (SIGSTOP, docker pause). `pending`: should run but does not yet. */
export type MemberState = 'running' | 'stopped' | 'paused' | 'pending'

export interface ExitStatus {
  readonly code: number | null
  readonly signal: string | null
  readonly oomKilled: boolean
}

export interface Volume {
  readonly name: string
  /** The path at which the node has it. */
  readonly path: string
  /** `intact`: has this node's identity file; `blank`: empty; `gone`: proven to be missing. */
  readonly state: Known<'intact' | 'blank' | 'gone'>
  readonly usableBytes: Known<number>
  readonly totalBytes: Known<number>
  /** It is mounted read-only: it takes no writes, however much is free. */
  readonly readOnly?: true
  /** cluster.id of `meta.properties`; null for a blank volume. */
  readonly clusterId: Known<string | null>
  /** ZooKeeper: the disk has at least this transaction (zxid); omitted if reading it was too expensive. */
  readonly zxid?: bigint
  /** The platform's storage behind it, if known; null: none that outlasts the node. */
  readonly backing: Backing | null
  /** Set for the directory of the controller's log: whether the log is there. Omitted: the log belongs elsewhere, or the platform does not say. */
  readonly metadata?: boolean
  /** The name of any one partition's folder on it; omitted if kdr saw none. */
  readonly partitionFolder?: string
}

/** Kubernetes: volume claim, volume and reclaim policy. Docker: the named volume. */
export interface Backing {
  readonly claim: string
  /** Bound, Pending, Lost. Docker's volumes are always Bound. */
  readonly phase: string
  /** null: the claim has no volume yet. */
  readonly volume: string | null
  /** `Delete`: the data is deleted together with the claim. */
  readonly reclaim: string | null
  /** The Kubernetes node to which the volume is bound; null: it can move, or this is not known. */
  readonly node: string | null
}

/** The object that recreates the node: a StatefulSet or similar. */
export interface Workload {
  readonly kind: string
  readonly name: string
  /** uid/generation, the version of its spec. A write names it and is refused if it has changed since. */
  readonly version: string
  readonly replicas: number
  /** The lowest ordinal (spec.ordinals.start); 0 if pods have no numbers. */
  readonly first: number
  /** podManagementPolicy OrderedReady: a pod that is not ready blocks every later one. */
  readonly ordered: boolean
  /** persistentVolumeClaimRetentionPolicy: whether scaling down or deleting it deletes the data. */
  readonly deletesClaims: { readonly whenScaled: boolean; readonly whenDeleted: boolean }
}

/** Another tool that manages the node, and that would undo the changes of kdr or conflict with them. */
export interface Owner {
  /** Strimzi, Confluent for Kubernetes, Argo CD, Flux, Helm chart bitnami/kafka. */
  readonly name: string
  /** `restart`: it restarts nodes in its own way. `spec`: it restores its declared values (replicas, templates). */
  readonly minds: 'restart' | 'spec'
  /** How to do the same with this tool: an annotation to set. */
  readonly instead: string
  /** How to pause it during a recovery; null: it cannot be paused. */
  readonly pause: string | null
  /** If it also manages topics: how to stop that. */
  readonly freeTopics?: string
}

/** A relevant log line, recognised by `survey/log-signals.ts`. */
export interface LogSignal {
  readonly kind:
    | 'out-of-memory'
    | 'disk-full'
    | 'inconsistent-cluster-id'
    | 'inconsistent-broker-id'
    | 'node-exists'
    | 'not-formatted'
    | 'log-dir-failure'
    | 'corrupt-data'
    | 'port-in-use'
    | 'bad-configuration'
    | 'log-recovery'
    | 'controlled-shutdown'
    | 'started'
    | 'fatal'
  readonly line: string
}

/** Why the platform does not run the node, or cannot, if it says so: ImagePullBackOff, CrashLoopBackOff, Unschedulable, PersistentVolumeClaim, ScaledDown, NodeLost, NoNetwork, … */
interface Waiting {
  readonly reason: string
  readonly message: string
}

/** A volume claim that an old scale-down left behind: nothing uses it, and the id of its broker is not known. */
export const isLeftover = ({ state, waiting, id }: Member): boolean =>
  !id.known && state.known && state.value === 'stopped' && waiting.known && waiting.value?.reason === 'ScaledDown'

export interface Member {
  /** The name on the platform: `kafka1`, container `kafka-2`, pod `kafka-2`. */
  readonly name: string
  readonly roles: readonly Role[]
  /** node.id, broker.id or myid as observed (meta.properties, advertised address), never derived from the name. */
  readonly id: Known<number>
  /** Identifies this incarnation for preconditions: pod UID, container id and start, pid and start; null: it does not run. */
  readonly uid: Known<string | null>
  readonly state: Known<MemberState>
  readonly startedAt: Known<Instant | null>
  readonly restarts: Known<number>
  readonly lastExit: Known<ExitStatus | null>
  readonly waiting: Known<Waiting | null>
  /** When the platform starts it again: `never`; after `crashes`, but not after a stop on purpose (Docker's restart policy); `always`, after every exit (Kubernetes). */
  readonly revives: 'never' | 'crashes' | 'always'
  /** The machine on which it runs, or last ran. */
  readonly node: Known<string | null>
  /** NotReady, cordoned, deleted … as text; null: the machine has no problem. */
  readonly nodeTrouble: Known<string | null>
  /** Why a PodDisruptionBudget does not permit a stop now; null: it does. */
  readonly disruption: Known<string | null>
  readonly workload: Known<Workload | null>
  /** Client listeners as `host:port`, as clients inside the platform use them. */
  readonly addresses: readonly string[]
  /** If the stopped node starts now: how long other nodes may still look for another broker at its address. Omitted: they do not. */
  readonly addressTaken?: Millis
  readonly volumes: readonly Volume[]
  /** The settings in its file or environment that judgement needs; omitted if none could be read. */
  readonly configured?: Known<Settings>
  /** zookeeper.connect of a broker, from its file, environment or ConfigMap; omitted if none could be read. */
  readonly zookeeperConnect?: string
  /** Another tool that manages the node; null: none. */
  readonly owner: Known<Owner | null>
  readonly signals: Known<readonly LogSignal[]>
}

/** The node does not run, and kdr has not looked at its disk, although its volume claim exists: only a pod that mounts it can read it. */
export const isUnlooked = ({ state, uid, volumes }: Member): boolean =>
  state.known && state.value === 'stopped' && uid.known && uid.value === null && volumes.length > 0 && volumes.every(notLookedAt)

const notLookedAt = ({ state, backing }: Volume): boolean => !state.known && backing?.phase === 'Bound'
