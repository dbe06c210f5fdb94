// Describes the nodes that a platform runs: brokers, controllers, ZooKeeper servers and services. The platform is
// Kubernetes, Docker, a set of hosts or local processes. This file covers a node's state as the platform knows it, its
// configuration, and its place in a StatefulSet.
//
// An operator in this file is a Kubernetes operator, such as Strimzi.

import { omitUndefined, unique } from '../collections.ts'
import type { Instant, Millis } from '../units.ts'
import type { Message } from './advice.ts'
import { type LoggedRefusal, listLockOutKeys } from './client-limits.ts'
import type { FailureCause } from './failure-causes.ts'
import { isKnownAs, type Known, known, unknown } from './known.ts'
import type { PlatformLocation } from './location.ts'
import { REPORTER_SETTING_KEYS } from './tool-topics.ts'

export type PlatformKind = 'process' | 'docker' | 'kubernetes' | 'hosts' | 'simulated'

/** Identifies the cluster that a run works on. If the identity changes during the run, kdr refuses to go on. */
export interface TargetIdentity {
  readonly platform: PlatformKind
  /** The cluster's name as people use it. It must be given to `--confirm`, and typed to approve dangerous steps. */
  readonly cluster: string
  /**
   * A text that is unique to this cluster: a lab's folder and id, a Compose project and Docker's engine id, or an API
   * server and a namespace UID.
   */
  readonly identity: string
  /** Where the run acts. Only Kubernetes and Docker have it. */
  readonly location?: PlatformLocation
  /** In a failover or a failback: the location of each of the two clusters, by its name. */
  readonly pairLocations?: Readonly<Record<string, PlatformLocation>>
}

/** The identity of a cluster that kdr knows only through Kafka. */
export const toKafkaIdentity = (clusterId: string): string => `kafka cluster ${clusterId}`

/**
 * Matches the parts of an identity that differ between two people's machines: the kubectl context and address, the ssh
 * user, and the path of a lab.
 */
const PERSONAL_IDENTITY_PARTS: Readonly<Record<string, RegExp>> = {
  kubernetes: /^.*\|/s,
  hosts: /^ssh |[^\s/]+@/g,
  process: /^.*#/s,
}

/** Returns the identity without the parts that depend on the machine, so that colleagues get the same text. */
export const toSharedIdentity = ({ platform, identity }: Readonly<Record<'platform' | 'identity', string>>): string => {
  const names = identity.replace(PERSONAL_IDENTITY_PARTS[platform] ?? '', '').split(', ')
  return `${platform} ${names.sort().join(', ')}`
}

/** Whether a run that journalled this identity worked on the target, perhaps from another machine. */
export const isSameCluster = (target: TargetIdentity, identity: string): boolean =>
  toSharedIdentity(target) === toSharedIdentity({ ...target, identity })

/** The configuration of a node by its own keys. A missing key is not set there. */
export type NodeSettings = Readonly<Record<string, string>>

export const NODE_ROLES = ['broker', 'controller', 'zookeeper', 'schema-registry', 'connect', 'service'] as const

export type NodeRole = (typeof NODE_ROLES)[number]

/** The compose services that have each role. */
export type ServiceRoles = Readonly<Partial<Record<NodeRole, readonly string[]>>>

/** Label selectors by role. `release`: the Helm releases or the Kafka of Strimzi that are the cluster, with commas. */
export type PodSelectors = Readonly<Partial<Record<NodeRole | 'release', string>>>

/** `paused`: exists but does not run (SIGSTOP, docker pause). `pending`: should run but does not yet. */
export type NodeState = 'running' | 'stopped' | 'paused' | 'pending'

export interface NodeExitStatus {
  readonly code: number | null
  readonly signal: string | null
  readonly oomKilled: boolean
}

/** Tells whether the node's last process got SIGKILL, and not for lack of memory. The next start may well work. */
export const wasKilled = ({ lastExit }: ClusterNode): boolean =>
  lastExit.known && lastExit.value?.signal === 'SIGKILL' && !lastExit.value.oomKilled

interface ZooKeeperFormat {
  /** Whether any directory of the node has the folder of a metadata log, or may have it because it is unread. */
  readonly mayHaveMetadataLog: boolean
}

/** A data folder, and the setting that names it. */
export interface FolderSetting {
  readonly key: string
  readonly path: string
}

export interface NodeVolume {
  readonly name: string
  /** The path at which the node has it. */
  readonly path: string
  /** `intact`: has this node's identity file; `blank`: empty; `gone`: proven to be missing. */
  readonly state: Known<'intact' | 'blank' | 'gone'>
  readonly usableBytes: Known<number>
  readonly totalBytes: Known<number>
  /** Identifies its file system among those of all nodes. Omitted if the platform cannot prove which one it is. */
  readonly fileSystem?: string
  /** Set if the volume is mounted read-only. It then takes no writes, however much is free. */
  readonly readOnly?: true
  /** cluster.id of `meta.properties`; null for a blank volume. */
  readonly clusterId: Known<string | null>
  /**
   * For ZooKeeper, a transaction id (zxid) that the disk has at least. It is omitted if reading it would take too long.
   */
  readonly zxid?: bigint
  /** The platform's storage behind the volume. It is null if that is not known, or does not outlast the node. */
  readonly backing: VolumeBacking | null
  /**
   * Set for the directory of the controller's log: whether the log is there. Omitted: the log belongs elsewhere, or the
   * platform does not say.
   */
  readonly metadata?: boolean
  /**
   * Set if a broker of a ZooKeeper cluster has written its meta.properties. A migration to KRaft keeps that file, and
   * adds a metadata log.
   */
  readonly zooKeeperFormat?: ZooKeeperFormat
  /** A partition folder of each topic on it, those that are set aside first. Omitted if kdr saw none. */
  readonly partitionFolders?: readonly string[]
  /**
   * On Docker, for a container that has not started yet: the anonymous volume that an earlier container had at this
   * path. It is null if there may have been one, but kdr does not know its name.
   */
  readonly anonymousMount?: string | null
}

/** Volumes that a removed container may have left behind. */
export interface DetachedVolumes {
  /** `path`: the node's data folder that it fits. `contents` is for people. */
  readonly matches: readonly Readonly<Record<'volume' | 'path' | 'contents', string>>[]
  /** True if exactly one volume matches each data folder. Otherwise `attach` has the placeholder VOLUME. */
  readonly isChosen: boolean
  /** The command that creates the node's container on them. */
  readonly attach: string
  /** The command that shows what the volumes hold; null: kdr has read them all. */
  readonly search: string | null
}

/** Kubernetes: volume claim, volume and reclaim policy. Docker: the named volume. */
export interface VolumeBacking {
  readonly claim: string
  /** Bound, Pending, Lost, `KEPT_PHASE` or `STRANDED_PHASE`. Docker's volumes are always Bound. */
  readonly phase: string
  /** With `KEPT_PHASE`: all volumes that name this claim. */
  readonly kept?: readonly string[]
  /**
   * Set if kdr has created the claim for a kept volume, and no node has started on it since. `rivals` are the other kept
   * volumes of this claim, unless kdr has found them to be of another cluster.
   */
  readonly rebound?: { readonly createdAt: Instant | null; readonly rivals: readonly string[] }
  /** The name of the volume, or null if the claim has none yet. */
  readonly volume: string | null
  /** `Delete`: the data is deleted together with the claim. */
  readonly reclaim: string | null
  /** The Kubernetes node to which the volume is bound; null: it can move, or this is not known. */
  readonly node: string | null
}

/** The object that recreates the node: a StatefulSet or similar. */
export interface NodeWorkload {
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
export interface ManagingTool {
  /** Strimzi, Confluent for Kubernetes, Argo CD, Flux, Helm chart bitnami/kafka; or several, joined by `and`. */
  readonly name: string
  /**
   * What the tool does by itself. With `restart`, it restarts nodes in its own way. With `spec`, it restores its
   * declared values, such as replicas and templates.
   */
  readonly reconciles: 'restart' | 'spec'
  /** Set if the tool acts only when a person runs it, as Helm does. It then undoes nothing during a recovery. */
  readonly isPassive?: true
  /** Says how to make the change through this tool instead, for example by setting an annotation. */
  readonly instead: Message
  /** How to pause it during a recovery; null: it cannot be paused. */
  readonly pause: string | null
  /** What else is needed, if the command in `pause` is not enough. */
  readonly pauseNote?: string
  /** If it also manages topics: how to stop that. */
  readonly freeTopics?: string
}

/** Returns the advice to pause a tool that can be paused. The command comes last, so that it can be copied. */
export const adviseToolPause = ({ name, pause, pauseNote }: ManagingTool): string =>
  `pause ${name} during the recovery${pauseNote === undefined ? '' : ` (${pauseNote})`}: ${pause}`

export interface OperatorPause {
  /** The run of kdr that has set it; null: a person or another tool has. */
  readonly run: string | null
  /**
   * True once the operator has confirmed the pause. Until then, a reconciliation that began earlier may undo any
   * change.
   */
  readonly isConfirmed: boolean
}

/**
 * An operator that creates each pod itself, and that kdr works with. kdr restarts a node by deleting its pod. To keep a
 * node stopped (to hold it down), it pauses the operator and takes the node out of its workload.
 */
export interface NodeOperator {
  /** The operator's name, such as Strimzi. */
  readonly name: string
  /** What a pause applies to: `Kafka my-cluster`. */
  readonly resource: string
  readonly pause: OperatorPause | null
  /** Unknown if kdr does not find the operator: it is often in another namespace. */
  readonly isRunning: Known<boolean>
  /**
   * Says whether the node is held down, and how it can start again. With `alone`, kdr took it out of its workload, and
   * can start just this node. With `together`, only the end of the pause starts it, along with all other held nodes. It
   * is null if the node is not held down.
   */
  readonly heldDown: 'alone' | 'together' | null
  /** A resource with a change that the operator has not applied to this node's pod, such as `KafkaNodePool brokers`. */
  readonly unappliedChange?: string
  /** The operator has a new definition of this node's pod, and has yet to restart the node. */
  readonly awaitsRestart?: true
  readonly commands: Readonly<Record<'pause' | 'unpause' | 'restart', string>>
}

/** A line of a node's log that kdr has recognised (src/survey/log-signals.ts). */
export interface LogSignal {
  readonly kind:
    | FailureCause['signal']
    | 'node-exists'
    | 'corrupt-data'
    | 'log-recovery'
    | 'controlled-shutdown'
    | 'started'
    | 'fatal'
  /** Shortened for display. Match patterns against `getFullLine`. */
  readonly line: string
  /** The whole line, if `line` is shortened. */
  readonly fullLine?: string
  /** The innermost exception of the stack trace below the line. */
  readonly root?: string
}

/** An error in a log, without its time and level. */
export type LoggedError = Pick<LogSignal, 'line' | 'root'>

export const getFullLine = ({ line, fullLine }: LogSignal): string => fullLine ?? line

/** What the log of a running broker says about one of its replicas, or about its log cleaner. */
export interface ReplicaLogEvent {
  readonly kind:
    | 'invalid-fetch'
    | 'fetch-error'
    | 'fetcher-failed'
    | 'other-topic-id'
    | 'uncleanable'
    | 'cleaner-died'
    | 'load-failed'
  /** `orders-3`; null: the event is about all partitions. */
  readonly partition: string | null
  /** The broker that the fetcher read from, and the offset that it asked for; null: the event names none. */
  readonly leader: number | null
  readonly offset: number | null
  /** The root cause: the last exception of its stack trace. */
  readonly error: string | null
  /** The cleaner had died before, and was started again. */
  readonly repeated: boolean
  /** Set for a failed load if the coordinators log no INFO lines, so that a later load would leave no trace. */
  readonly mayBeOld?: true
}

/** An error that a broker has logged several times in the last minutes, whether or not a pattern knows it. */
export interface RepeatedError {
  /** The latest message, and the root cause of its stack trace. */
  readonly text: string
  /** The broker that the fetcher reads from; null: no fetcher has logged the error. */
  readonly leader: number | null
}

/** A failure or a refusal that a running server repeats, with what a choice among several needs. */
export interface RepeatedLine extends RepeatedError {
  /** The two parts of `text`: the logged words, and the root cause in their stack trace. */
  readonly message: string
  readonly exception: string | null
  readonly count: number
  /** Whether its level is ERROR or FATAL. */
  readonly isSevere: boolean
}

/** An error about a file in the folder of a partition. */
export interface PartitionFileError {
  readonly partition: string
  readonly file: string
  readonly text: string
  /** The id of the topic in the cluster, if the error is that the file has another one. */
  readonly topicId?: string
}

export const isFetcherEvent = (event: ReplicaLogEvent): boolean =>
  !isCleanerEvent(event) && event.kind !== 'load-failed'

export const isCleanerEvent = ({ kind }: ReplicaLogEvent): boolean => kind === 'uncleanable' || kind === 'cleaner-died'

/** The reasons that kdr gives itself, or looks for among those of a platform. */
// biome-ignore format: a list of words
export type WaitingCode =
  | 'Attaching' | 'ContainerCreating' | 'CrashLoopBackOff' | 'DirectoryInUse' | 'Masked' | 'NoContainer' | 'NodeLost'
  | 'NoNetwork' | 'NoPermission' | 'NotCreated' | 'PersistentVolumeClaim' | 'PortInUse' | 'ReadOnly' | 'Removing'
  | 'Restarting' | 'ScaledDown' | 'Scheduling' | 'StartError' | 'Terminating' | 'Unschedulable' | 'VolumeLost'
  | 'DiskStalled' | 'NamespaceDeleted'

/** Kubernetes has more reasons than those, as ImagePullBackOff. kdr passes them on as they are. */
export const asWaitingCode = (reason: string): WaitingCode => reason as WaitingCode

/** Why the platform does not run the node, or cannot, if it says so. */
export interface WaitingReason {
  readonly reason: WaitingCode
  readonly message: string
  /** With NotCreated: the API server has refused the pod. */
  readonly isRefused?: boolean
}

/** Tells whether a node is only a volume claim that an old scale-down left behind, with no known broker id. */
export const isScaleDownLeftover = ({ state, waiting, id }: ClusterNode): boolean =>
  !id.known && isKnownAs(state, 'stopped') && waiting.known && waiting.value?.reason === 'ScaledDown'

/** Whether the nodes start from files on their machines. The image of a container may write such files at each start. */
export const runsWithoutImages = ({ platform }: TargetIdentity): boolean =>
  platform === 'process' || platform === 'hosts'

/** Tells whether the platform proves that the node does not run. An unknown state does not count as down. */
export const isNodeDown = ({ state }: ClusterNode): boolean => state.known && state.value !== 'running'

/** Why the platform cannot keep the node running, and what a person can do about it. */
export interface ManualRepair {
  /**
   * What keeps the node from running. The platform cannot see that the heap is too small, so `heap` applies only if the
   * node's log confirms it.
   */
  readonly cause: 'machine' | 'cordon' | 'memory' | 'heap' | 'probe'
  readonly because: string
  /** The sentence that introduces `command`. */
  readonly advice: string
  readonly command: string
}

/** A Kubernetes object that a node needs, and that is proven not to exist. */
export interface MissingObject {
  readonly kind: string
  /** The name has a slash if the object belongs in another namespace. */
  readonly name: string
  /** What needs it: the pod for its start, or the names by which clients reach the brokers, or nodes the quorum. */
  readonly use: 'pod' | 'clients' | 'quorum'
  /** Whether the node cannot come into service without it. */
  readonly isEssential: boolean
  /** Whether kdr can create it from the deployment. */
  readonly isInDeployment: boolean
  /** Set for a Service that exists, but does not select the pod to which it should give a name. */
  readonly hasWrongSelector?: true
}

/** A pod that cannot start, while its StatefulSet has more than one revision. */
export interface NodeRollout {
  /** `new`: it has the template that is being rolled out. `old`: the template has changed since, as by a rollback. */
  readonly revision: 'new' | 'old'
  /** Why its container does not even start, such as a missing image; null: it starts, and exits. */
  readonly obstacle: { readonly message: string; readonly isInit: boolean } | null
  /** By hand: the rollback of a `new` revision, the deletion of an `old` pod. */
  readonly command: Message
  /** The command that lists the revisions, if `command` needs one in place of the word REVISION. */
  readonly history?: string
  /** The names of the environment variables in which the pod differs from a pod of the earlier revision. */
  readonly changedVariables?: readonly string[]
}

/** Tells whether the pod has an outdated template. Kubernetes does not replace an unready pod (kubernetes#67250). */
export const hasOldRevision = ({ rollout }: ClusterNode): boolean => rollout?.revision === 'old'

/** Says from which sources kdr has learnt the role of a container or pod. It contains no secrets. */
export interface NodeIdentification {
  /** Where each fact comes from; omitted: no source has it. */
  readonly sources: Readonly<Partial<Record<'roles' | 'listeners' | 'folders', string>>>
  /**
   * Set if kdr cannot tell whether the node is a broker, controller or ZooKeeper server. `subject` is the name by which
   * the configuration can settle that.
   */
  readonly doubt?: { readonly why: string; readonly subject: string }
}

/** What a node was when it last ran, for the time when its container is gone. */
export interface SavedNode {
  readonly name: string
  readonly roles: readonly NodeRole[]
  /** The settings that the node's environment variables do not have. */
  readonly settings: NodeSettings
}

/** How long Java caches DNS answers by default (networkaddress.cache.ttl). */
export const JAVA_DNS_TTL_MS: Millis = 30_000

/** What the log of a running node's previous process shows about its end. */
export type PreviousExit = Pick<ClusterNode, 'signals' | 'finalError' | 'errorSubjects' | 'startErrors'>

export interface ClusterNode {
  /** The name on the platform: `kafka1`, container `kafka-2`, pod `kafka-2`. */
  readonly name: string
  readonly roles: readonly NodeRole[]
  /** How kdr has identified the node. Omitted if the platform itself says what each node is. */
  readonly identification?: NodeIdentification
  /** node.id, broker.id or myid as observed (meta.properties, advertised address), never derived from the name. */
  readonly id: Known<number>
  /**
   * Identifies this start of the node, so that a change can be refused if the node has restarted since. It is the pod's
   * UID, or the container id or pid with its start time. It is null if the node does not run.
   */
  readonly uid: Known<string | null>
  readonly state: Known<NodeState>
  readonly startedAt: Known<Instant | null>
  /** When the process of a stopped node ended, if the platform has a record of that. */
  readonly stoppedAt?: Instant
  /** The last process that has ended, also while a new one runs. Omitted if the platform has no record of one. */
  readonly lastProcess?: { readonly startedAt: Instant | null; readonly endedAt: Instant }
  /** When its pod was created. `restarts` counts from then. */
  readonly createdAt?: Instant
  /** Since when its pod has not been ready. Omitted if it is ready. */
  readonly unreadySince?: Instant
  readonly restarts: Known<number>
  readonly lastExit: Known<NodeExitStatus | null>
  /** Set if the node runs after crashes, and this process has not served for the stability interval yet. */
  readonly hasBeenCrashing?: true
  /** With `hasBeenCrashing`, if kdr could read that log. */
  readonly previousExit?: PreviousExit
  readonly waiting: Known<WaitingReason | null>
  /**
   * When the platform starts it again: `never`; after `crashes`, but not after a stop on purpose (Docker's restart
   * policy); `always`, after every exit (Kubernetes).
   */
  readonly restartPolicy: 'never' | 'crashes' | 'always'
  /** The machine on which it runs, or last ran. */
  readonly machine: Known<string | null>
  /** NotReady, cordoned, deleted … as text; null: the machine has no problem. */
  readonly nodeTrouble: Known<string | null>
  /** The image of its container. */
  readonly image?: string | undefined
  readonly repair?: ManualRepair
  readonly missingObjects?: readonly MissingObject[]
  /** Set if a repair has left the update strategy of its StatefulSet at OnDelete. `command` takes that back. */
  readonly leftOnDelete?: { readonly statefulSet: string; readonly command: string | null }
  readonly rollout?: NodeRollout | undefined
  /** Set if the pod cannot start, and all pods have its revision. The last rollout may or may not be the cause. */
  readonly finishedRollout?: NodeRollout | undefined
  /** Why a PodDisruptionBudget does not permit a stop now; null: it does. */
  readonly disruption: Known<string | null>
  readonly workload: Known<NodeWorkload | null>
  /**
   * Set if its StatefulSet does not exist. Once that has no pods, `workload` is a stand-in at 0 replicas, and
   * `isDeclared` says whether kdr can create it from the deployment.
   */
  readonly missingSet?: { readonly name: string; readonly hasPods: boolean; readonly isDeclared: boolean }
  /** Set if its workload deletes volume claims: the command that keeps them. */
  readonly retainCommand?: string
  /** Client listeners as `host:port`, as clients inside the platform use them. */
  readonly addresses: readonly string[]
  /**
   * How long other nodes may still expect a different node at the address that this stopped node would get if it
   * started now. It is omitted if there is no such conflict.
   */
  readonly addressTaken?: Millis
  /** Each start gives it any free address, perhaps the last one of another node. */
  readonly maySwapAddress?: true
  readonly volumes: readonly NodeVolume[]
  /**
   * Set if its data is on the disks of one Kubernetes node. `isProtected`: kdr has seen the annotation that keeps a
   * node autoscaler from deleting that machine.
   */
  readonly localDisks?: { readonly machine: string; readonly isProtected: boolean }
  /** Set if its pod has a higher memory limit than its template, as after an in-place resize. */
  readonly raisedMemoryLimit?: { readonly podBytes: number; readonly templateBytes: number }
  /** Set if the node's container is gone, and may have left volumes behind. */
  readonly detached?: DetachedVolumes
  /** Descriptions of unused volumes that would fit the node, but have another cluster id than the backups. */
  readonly foreignVolumes?: readonly string[]
  /** The settings in its file or environment that judgement needs; omitted if none could be read. */
  readonly configured?: Known<NodeSettings>
  /** The keys of all settings in the file or environment of a broker or controller. It has no values. */
  readonly settingKeys?: readonly string[]
  /** A settings file, keystore or truststore that has changed since the running broker read it at its start. */
  readonly changedFile?: string | undefined
  /** The addresses of all `listeners` in the file of a running broker, if the platform knows them. */
  readonly listenAddresses?: readonly string[]
  /** With `changedFile`: those of `addresses` for which its keystore now has a valid certificate. */
  readonly renewedAddresses?: readonly string[]
  /** With `renewedAddresses`: set if the platform shows that no client is connected to any of its listeners. */
  readonly hasNoClients?: true
  /** The data folders that its settings name, in their order. Omitted if kdr sees no such setting. */
  readonly folderSettings?: readonly FolderSetting[]
  /** The topic that a Kubernetes operator tells this broker's metrics reporter to write, if it is not the default. */
  readonly reporterTopic?: string
  /** zookeeper.connect of a broker, from its file, environment or ConfigMap; omitted if none could be read. */
  readonly zookeeperConnect?: string
  /** Another tool that manages the node; null: none. */
  readonly owner: Known<ManagingTool | null>
  /** Set if that tool is an operator that kdr can work with. */
  readonly operator?: NodeOperator
  /** For a controller that kdr cannot ask, the time since it last wrote to its metadata log. */
  readonly metadataLogIdle?: Millis
  readonly signals: Known<readonly LogSignal[]>
  /** What a serving broker has logged about its replicas. Omitted if its log was not read. */
  readonly replicaEvents?: readonly ReplicaLogEvent[]
  /** The errors of a running broker that does not serve or has lagging replicas. The most telling one is first. */
  readonly repeatedErrors?: readonly RepeatedError[]
  /** The error with which the log of a stopped node ends, whether or not a pattern knows it. */
  readonly finalError?: string
  /** The ports, files and settings that the error of a stopped node names, also outside the line that kdr quotes. */
  readonly errorSubjects?: readonly string[]
  /** Set if the node's last process has ended before it served: see `findStartErrors`. */
  readonly startErrors?: readonly LoggedError[]
  /** Set if a broker runs without serving, and has just logged that it has no file descriptors left. */
  readonly isOutOfFiles?: true
  /** Set if a broker runs without serving, and has logged since its start that it does not reach the quorum. */
  readonly hasLostQuorum?: true
  /** Set if a broker has loaded its logs, and has yet to complete its start. */
  readonly logsLoadedAt?: Instant
  /** Set if its pod runs, but is not ready. */
  readonly isUnready?: true | undefined
  /** Set if its pod is ready, but must stay so for this long before the next pod is created (minReadySeconds). */
  readonly minReadyLeft?: Millis | undefined
  /** The records and connections that a running broker keeps refusing because of a setting. */
  readonly refusals?: readonly LoggedRefusal[]
  /** The limits that were set on a running broker at run time, as far as its log shows them. */
  readonly dynamicSettings?: NodeSettings
  /** What a running broker, controller or ZooKeeper server repeats now. It is only shown, and decides nothing. */
  readonly repeatedLines?: readonly RepeatedLine[]
  /** The errors of a serving broker that can explain why its partitions fail. */
  readonly servingErrors?: {
    readonly last: string
    /** The error with which one of its replica fetchers keeps failing. */
    readonly fetcher?: string
    /** The last error about a file of each partition. */
    readonly files?: readonly PartitionFileError[]
  }
}

/**
 * Tells whether the node is stopped and its volume claims exist, but kdr has not read its disks. Only a pod that mounts
 * a claim can read it.
 */
export const hasUninspectedDisks = (node: ClusterNode): boolean => {
  const isStopped = hasOldRevision(node) || (isKnownAs(node.state, 'stopped') && isKnownAs(node.uid, null))
  return isStopped && hasOnlyUnreadClaims(node)
}

export const hasOnlyUnreadClaims = ({ volumes }: ClusterNode): boolean =>
  volumes.length > 0 &&
  volumes.every(({ state, backing }) => !state.known && (backing?.phase === 'Bound' || backing?.phase === KEPT_PHASE))

/** The phase of a volume claim that no longer exists, and whose volume a recovery binds again. */
export const KEPT_PHASE = 'Kept'

export const listKeptVolumeNames = ({ volumes }: Pick<ClusterNode, 'volumes'>): readonly string[] =>
  unique(volumes.flatMap(({ backing }) => backing?.kept ?? []))

/** The phase of a volume claim whose local volume is on a Kubernetes node that no longer exists. */
export const STRANDED_PHASE = 'Stranded'

export const listStrandedVolumes = ({ volumes }: Pick<ClusterNode, 'volumes'>): readonly VolumeBacking[] =>
  volumes.flatMap(({ backing }) => (backing?.phase === STRANDED_PHASE ? [backing] : []))

/**
 * Lists the volume claims that kdr replaces when it starts the node: their volume is stranded, or the node has an
 * operator and the volume is proven lost.
 */
export const listLostClaims = ({ operator, volumes }: Pick<ClusterNode, 'operator' | 'volumes'>): readonly string[] =>
  volumes.flatMap(({ state, backing }) => {
    const isLost = operator && isKnownAs(state, 'gone') && backing?.phase !== 'Released'
    return backing && (isLost || backing.phase === STRANDED_PHASE) ? [backing.claim] : []
  })

// The following types describe how well a platform protects a node against disasters, and how to improve that.

/** What to change on the platform. */
export interface PlatformRemedy {
  readonly advice: string
  /** Each can be copied as it is. Empty: `advice` names a setting. */
  readonly commands: readonly string[]
}

/**
 * The kinds of protection, most of which are fields of `NodePrecautions`. `restart` means that the platform starts the
 * node again after a crash or a reboot.
 */
type PrecautionKind = 'grace' | 'start' | 'apart' | 'evictions' | 'claims' | 'memory' | 'restart'

export interface NodePrecautions {
  readonly member: string
  /** How long the node may take to stop until the platform kills it; null: it never does. */
  readonly grace: Known<Millis | null>
  /** The largest heap, in bytes; null: the platform does not say. */
  readonly heap: Known<number | null>
  /** In bytes; null: it may take all memory of its machine. */
  readonly memory: Known<number | null>
  /**
   * Whether the platform starts the node after its machine has booted. Omitted: the platform does so, or does not say.
   */
  readonly boots?: boolean
  /** Whether the platform starts the node after it has exited with an error. Omitted: as `restartPolicy` says. */
  readonly restartsAfterError?: boolean
  /**
   * How long the node may take to start until a liveness probe kills it; null: no probe does. Omitted: the platform has
   * no such probes.
   */
  readonly start?: Known<Millis | null>
  /** Whether the platform puts nodes of this kind on different machines. Omitted: it does not choose machines. */
  readonly apart?: 'always' | 'preferred' | 'never'
  /** The zone of its machine; null: the machine names none. Omitted: the platform has no zones. */
  readonly zone?: Known<string | null>
  /**
   * How many nodes of this kind maintenance may stop at a time; null: any number. Omitted: the platform has no such
   * limit.
   */
  readonly evictions?: Known<{ readonly by: string; readonly atOnce: number } | null>
  readonly remedies: Readonly<Partial<Record<PrecautionKind, PlatformRemedy>>>
}

// The following code reads the configuration of a node from its file or its environment. It keeps only the settings
// that kdr's checks need, and none that could be a secret.

/** The settings that say how to ask the controllers. The other settings count even if these are unread. */
const CONTROLLER_LISTENER_KEYS = ['controller.listener.names', 'listener.security.protocol.map']

export const KAFKA_SETTING_KEYS = [
  'unclean.leader.election.enable',
  'min.insync.replicas',
  'node.id',
  'broker.id',
  'process.roles',
  // Shows whether the quorum is static or dynamic (KIP-853).
  'controller.quorum.voters',
  'controller.quorum.bootstrap.servers',
  ...CONTROLLER_LISTENER_KEYS,
  // How long a registration outlasts its broker.
  'zookeeper.session.timeout.ms',
  'broker.session.timeout.ms',
  // Who may use a cluster that has no ACLs. The brokers do not reveal these values.
  'super.users',
  'allow.everyone.if.no.acl.found',
  ...REPORTER_SETTING_KEYS,
]
/**
 * `servers` is kdr's own key for all of server.1, server.2 and so on, which ZooKeeper's images take as one variable.
 */
const ZOOKEEPER_SETTING_KEYS = ['servers', 'dynamicConfigFile']
const REGISTRY_SETTING_KEYS = [
  'host.name',
  'listeners',
  'inter.instance.listener.name',
  'inter.instance.protocol',
  'kafkastore.topic',
  'schema.registry.group.id',
]

const listSettingKeys = (roles: readonly NodeRole[]): readonly string[] => {
  if (roles.includes('broker') || roles.includes('controller')) return KAFKA_SETTING_KEYS
  if (roles.includes('schema-registry')) return REGISTRY_SETTING_KEYS
  return roles.includes('zookeeper') ? ZOOKEEPER_SETTING_KEYS : []
}

/**
 * Environment variables for a key in the images of Confluent and Apache. Bitnami's begin with KAFKA_CFG_ instead of
 * KAFKA_.
 */
const listEnvNames = (key: string, roles: readonly NodeRole[]): readonly string[] => {
  const name = key.toUpperCase().replaceAll('.', '_')
  if (ZOOKEEPER_SETTING_KEYS.includes(key)) return [`ZOOKEEPER_${name}`, `ZOO_${name}`]
  // Confluent's image also takes the settings of its reporter without a prefix.
  if (key.startsWith('confluent.metrics.')) return [name, `KAFKA_${name}`]
  return roles.includes('schema-registry') ? [`SCHEMA_REGISTRY_${name}`] : [`KAFKA_${name}`, `KAFKA_CFG_${name}`]
}

/** Collects the settings that kdr needs of a node with these roles. `get` looks up one key of its configuration. */
export const collectNodeSettings = (
  roles: readonly NodeRole[],
  get: (key: string) => string | undefined,
): NodeSettings => {
  const limits = roles.includes('broker') ? listLockOutKeys(get('listener.security.protocol.map')) : []
  return omitUndefined(
    Object.fromEntries([...listSettingKeys(roles), ...limits].map((key) => [key, get(key)])),
  ) as NodeSettings
}

export const collectVariableSettings = (roles: readonly NodeRole[], variable: (name: string) => string | undefined) =>
  collectNodeSettings(roles, (key) => listEnvNames(key, roles).map(variable).find(Boolean))

/** Returns `settingKeys` from the keys of a file, or from the names of variables such as KAFKA_CFG_LOG_DIRS. */
export const collectSettingKeys = (
  roles: readonly NodeRole[],
  names: Iterable<string>,
): Pick<ClusterNode, 'settingKeys'> => {
  const toKey = (name: string) => /^KAFKA_(?:CFG_)?(.+)/.exec(name)?.[1]?.toLowerCase().replaceAll('_', '.') ?? name
  const settingKeys = Array.from(names, toKey).filter((key) => /^[a-z][a-z\d.-]*$/.test(key))
  return settingKeys.length > 0 && (roles.includes('broker') || roles.includes('controller')) ? { settingKeys } : {}
}

/** Returns `folderSettings`. `get` looks up one key, and `resolve` makes a path absolute. */
export const collectFolderSettings = (
  roles: readonly NodeRole[],
  get: (key: string) => string | undefined,
  resolve = (path: string) => path.replace(/(?<=.)\/$/, ''),
): Pick<ClusterNode, 'folderSettings'> => {
  const kafkaKeys = [get('log.dirs') ? 'log.dirs' : 'log.dir', 'metadata.log.dir']
  const keys = [
    ...(roles.includes('zookeeper') ? ['dataDir', 'dataLogDir'] : []),
    ...(roles.includes('broker') || roles.includes('controller') ? kafkaKeys : []),
  ]
  const folderSettings = keys.flatMap((key) =>
    (get(key) ?? '').split(',').flatMap((path) => (path.trim() === '' ? [] : { key, path: resolve(path.trim()) })),
  )
  return folderSettings.length === 0 ? {} : { folderSettings }
}

/** Sources, in addition to its variables, from which the program in a container may read its configuration. */
interface ContainerConfigSources {
  readonly variable: (name: string) => string | undefined
  /** Paths of files that are mounted into the container. */
  readonly mounts: readonly string[]
  /** The command line, as far as it does not come from the image. */
  readonly args: readonly string[]
  /** Variables from other sources that were not read. */
  readonly unread: readonly string[]
}

const CONFIG_PATH_PATTERN =
  /\.properties$|zoo\.cfg$|^\/etc\/(?:kafka|schema-registry|confluent)|\/config(?:\/|$)|^\/conf(?:\/|$)/

/** The settings from the environment; unknown if a mounted file or the command line may override them. */
export const readContainerSettings = (
  roles: readonly NodeRole[],
  { variable, mounts, args, unread }: ContainerConfigSources,
): Known<NodeSettings> => {
  const by = 'environment of its container'
  const file = mounts.find((path) => CONFIG_PATH_PATTERN.test(path))
  if (file !== undefined) return unknown(`${file} is mounted into the container and may have the configuration`, by)
  const own = args.find((word) => word === '--override' || word.endsWith('.properties'))
  if (own !== undefined) return unknown(`the command line of the container names ${own}`, by)
  const envNames = listSettingKeys(roles)
    .filter((key) => !CONTROLLER_LISTENER_KEYS.includes(key) && !REPORTER_SETTING_KEYS.includes(key))
    .flatMap((key) => listEnvNames(key, roles))
  const unreadSetting = unread.find((name) => name === '*' || envNames.includes(name))
  if (unreadSetting !== undefined) return unknown('some variables of the container have other sources', by)
  return known(collectVariableSettings(roles, variable), by)
}

/**
 * The common value of all nodes with a role; `fallback` (Kafka's default) if none of them sets it. Unknown if one of
 * them could not be read or differs.
 */
export const findCommonSetting = (
  nodes: Known<readonly ClusterNode[]>,
  role: NodeRole,
  key: string,
  fallback: string,
): Known<string> => {
  if (!nodes.known) return unknown(nodes.why, nodes.by)
  const own = nodes.value.filter(({ roles }) => roles.includes(role))
  if (own.length === 0) return unknown(`kdr found no ${role}`, nodes.by)
  const values = new Set<string>()
  for (const { name, configured } of own) {
    if (configured?.known !== true)
      return unknown(
        `the configuration of ${name} could not be read${configured === undefined ? '' : `: ${configured.why}`}`,
        nodes.by,
      )
    values.add((configured.value[key] ?? fallback).trim().toLowerCase())
  }
  const [value, ...others] = values
  if (value === undefined || others.length > 0)
    return unknown(`${key} is not the same in the configuration of every ${role}`, nodes.by)
  return known(value, `configuration of ${own.map(({ name }) => name).join(', ')}`)
}

// The following functions work out which pods a StatefulSet must create in order to start one node, and which other
// pods start with it or block it. Pods are numbered by ordinals, and start in that order.

/** Returns the number of a pod, such as 2 for `kafka-2`, or NaN if its name has none. */
export const parsePodOrdinal = (name: string): number => Number(/-(\d+)$/.exec(name)?.[1] ?? Number.NaN)

/**
 * Returns the range of pods that a StatefulSet must create so that this node is among them. If it has no pod yet, that
 * is only this one: the others may be stale or empty, and must not start before it.
 */
export const extendOrdinalRange = (
  { first, replicas }: Pick<NodeWorkload, 'first' | 'replicas'>,
  { name }: Pick<ClusterNode, 'name'>,
): Pick<NodeWorkload, 'first' | 'replicas'> => {
  const ordinal = parsePodOrdinal(name)
  if (replicas === 0) return { first: ordinal, replicas: 1 }
  const lowestOrdinal = Math.min(first, ordinal)
  return { first: lowestOrdinal, replicas: Math.max(first + replicas, ordinal + 1) - lowestOrdinal }
}

export const getNodeStatefulSet = (node: ClusterNode | undefined): NodeWorkload | null =>
  node?.workload.known === true && node.workload.value?.kind === 'StatefulSet' ? node.workload.value : null

const isSameStatefulSet = (a: ClusterNode, b: ClusterNode): boolean =>
  getNodeStatefulSet(a) !== null && getNodeStatefulSet(a)?.name === getNodeStatefulSet(b)?.name

/**
 * Nodes that start together with this scaled-down one: those between it and the pods that its StatefulSet already
 * creates, or all that a pause of their operator holds down.
 */
export const listNodesStartedWith = (node: ClusterNode, all: readonly ClusterNode[]): readonly ClusterNode[] => {
  if (node.operator?.heldDown === 'together')
    return all.filter((other) => other.name !== node.name && other.operator?.heldDown != null)
  const statefulSet = getNodeStatefulSet(node)
  if (statefulSet === null || node.restartPolicy !== 'never') return []
  const { first, replicas } = extendOrdinalRange(statefulSet, node)
  const isCreated = (ordinal: number) =>
    ordinal >= statefulSet.first && ordinal < statefulSet.first + statefulSet.replicas
  return all.filter((other) => {
    const ordinal = parsePodOrdinal(other.name)
    return (
      other.name !== node.name &&
      isSameStatefulSet(node, other) &&
      ordinal >= first &&
      ordinal < first + replicas &&
      !isCreated(ordinal)
    )
  })
}

/** Earlier pods of an ordered StatefulSet that are not healthy. Each one blocks every later pod that does not exist. */
export const listBlockingPods = (node: ClusterNode, all: readonly ClusterNode[]): readonly ClusterNode[] => {
  if (getNodeStatefulSet(node)?.ordered !== true) return []
  const earlier = all.filter(
    (other) => isSameStatefulSet(node, other) && parsePodOrdinal(other.name) < parsePodOrdinal(node.name),
  )
  return earlier.filter(
    (each) => !isKnownAs(each.state, 'running') || !isKnownAs(each.waiting, null) || hasOldRevision(each),
  )
}

/** Exit codes of a program that was stopped on purpose: a normal exit, or SIGTERM. */
export const CLEAN_EXIT_CODES: readonly (number | null)[] = [0, 143]

/** The fewest restarts that count as a crash loop. A single restart may be a kill or a reboot. */
export const MIN_LOOP_RESTARTS = 2
/** After this many exits, kdr does not wait for the platform's next attempt to start a node. */
export const MAX_NODE_EXITS = 3

/**
 * Counts the exits of a node since its pod was created or it was started by hand. Returns null if that is not known.
 * The kubelet counts a restart only once it has made it, and the other platforms as soon as they plan it.
 */
export const countNodeExits = ({ platform }: TargetIdentity, node: ClusterNode): number | null => {
  if (!node.restarts.known || !node.state.known) return null
  const awaitsKubelet = platform === 'kubernetes' && node.state.value !== 'running' && node.stoppedAt !== undefined
  return node.restarts.value + Number(awaitsKubelet)
}

/** Whether the node is a ZooKeeper server or a controller. */
export const isVoter = ({ roles }: Pick<ClusterNode, 'roles'>): boolean =>
  roles.includes('controller') || roles.includes('zookeeper')

/** Whether the node is a ZooKeeper server, or a controller that is no broker. */
export const isQuorumOnly = (node: ClusterNode): boolean => isVoter(node) && !node.roles.includes('broker')
