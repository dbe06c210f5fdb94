// Defines the interfaces to the platform that runs the nodes: local processes, hosts, Docker, Kubernetes or the
// simulation. `PlatformReader` reads, and `PlatformWriter` changes things. Every connection to a node goes through
// `dial`. Freeing disk space and rebuilding a cluster are optional parts.
//
// An incarnation is one start of a node, such as one pod or one process.

import type { Duplex } from 'node:stream'
import type { KdrError } from '../errors.ts'
import type { PasswordLogin } from '../model/connection.ts'
import type { AccessForecast, ClientAccess, DeclaredTopics } from '../model/contents.ts'
import type { LogDirEntries, LogDirFiles } from '../model/damaged-files/formats.ts'
import type { DeployedNode } from '../model/deployment-facts.ts'
import type { ReplicaCopyFailure, ReplicaFolder, ReplicaOnDisk } from '../model/disks.ts'
import type { MetadataLogCopy, MetadataLogInstall } from '../model/formats/metadata-log.ts'
import type { ZooKeeperFile } from '../model/formats/zookeeper-data.ts'
import type { KafkaToolInput } from '../model/kafka-tools.ts'
import type { Known } from '../model/known.ts'
import type {
  ClusterNode,
  MissingObject,
  NodePrecautions,
  PlatformKind,
  SavedNode,
  TargetIdentity,
} from '../model/node.ts'
import type {
  ApplicationForecast,
  ApplicationSearch,
  DeploymentPlan,
  KafkaApplication,
  LackingObject,
  MissingSetsPlan,
  MissingSetsQuery,
  NodePools,
  OperatorSupport,
  PlatformObject,
  RebuildObstacle,
  RebuildQuery,
  SavedDeployment,
  UnusedVolume,
  VolumeRelease,
} from '../model/rebuild.ts'
import type { BackupVolume, RetainResult, VolumeDeletion } from '../model/volume-deletion.ts'
import type { Instant, Millis } from '../units.ts'

/**
 * How long a node gets to stop. A controlled shutdown tries three times, up to about 30 s each plus backoff
 * (KafkaServer.controlledShutdown). A shorter time, such as Docker's default of 10 s or 30 s in Kubernetes, may end in
 * SIGKILL half-way.
 */
export const GRACEFUL_STOP_MS: Millis = 120_000

/** A node as kdr has seen it. A write is refused (code `member-changed`) if the node no longer has this `uid`. */
export interface NodeRef {
  readonly name: string
  /** The incarnation that kdr saw, or null if the node must still be stopped. */
  readonly uid: string | null
}

export interface NodeStart extends NodeRef {
  /** Do not wait until the node's pod has its volumes and runs. A step waits itself, and sees why a pod cannot come. */
  readonly skipWait?: true
}

interface PlatformEvent {
  readonly at: Instant
  readonly member: string | null
  readonly what: string
}

/** Says which lines of a node's log to read. */
export interface NodeLogRange {
  /** The number of lines, from the end. */
  readonly tail: number
  /** Whether to read the start before the latest one. */
  readonly previous: boolean
  /** Whether the caller saw the node stopped, and wants the log of the start that had ended then. */
  readonly wasStopped?: boolean
}

/**
 * Whether `range` means the start before the latest one. A platform that restarts nodes by itself may have done so
 * since the caller saw the node stopped. The log of the new start does not say why the node had stopped.
 */
export const meansPreviousStart = ({ previous, wasStopped }: NodeLogRange, isRunning: boolean): boolean =>
  previous || (wasStopped === true && isRunning)

/** Builds the commands that an operator would type on this platform. These functions run nothing. */
export interface PlatformCommands {
  list(): string
  logs(node: string): string
  stop(node: string, grace: Millis): string
  /** `startedBefore` names the nodes that a plan starts earlier, in their order. The command leaves them running. */
  start(node: string, startedBefore?: readonly string[]): string
  restart(node: string, grace: Millis): string
  /** The command that reconnects the node to its network, on platforms where it can lose that (Docker). */
  reconnect(node: string): string
  /** The command that runs a program on the node. Omitted if the nodes run on this machine, or kdr does not know. */
  readonly exec?: (node: string, argv: readonly string[]) => string
  /** `kubectl` or `docker` for this cluster, followed by these arguments as they are. */
  readonly cli?: (args: string) => string
  /** The command that deletes a volume claim. Omitted if the platform has none. */
  readonly deleteClaim?: (claim: string) => string
  /** The command that formats a node's disk for this cluster; null: its start does that. */
  format(node: string, clusterId: string, hasData?: boolean): string | null
  /**
   * The command line of a Kafka tool on this platform: `tool` is the script without .sh, and reads `input` from
   * /dev/stdin. It runs on any broker, or on `node` if it needs that node's files.
   */
  kafka(tool: string, args: readonly string[], input?: KafkaToolInput, node?: string): string
  /** Whether those commands bring their own login. Omitted: never. */
  hasKafkaLogin?(): boolean
}

/** Returns a kubectl command with the cluster's namespace and context. */
export const formatKubectl = ({ cli }: Pick<PlatformCommands, 'cli'>, args: string): string =>
  cli?.(args) ?? `kubectl ${args}`

/**
 * One data directory as a tar. It is gzipped, because ZooKeeper's logs are mostly preallocated zeros. Reading it throws
 * if it is incomplete.
 */
export interface DataDirArchive {
  /** The path at which the node has it. */
  readonly path: string
  readonly tar: AsyncIterable<Uint8Array>
}

/** An operation on the platform, and whether this principal may do it. */
export interface PlatformPermission {
  readonly verb: string
  /** `pods/exec`, `statefulsets.apps/scale`, `leases.coordination.k8s.io`. */
  readonly resource: string
  /** The name of one object. Omitted if the operation is for all objects. */
  readonly name?: string
  /** The namespace, or null for a cluster-wide operation. */
  readonly namespace: string | null
  /** The namespace is not the cluster's own, but that of an application. */
  readonly isForApplications?: true
  readonly allowed: Known<boolean>
}

/**
 * The purpose for which kdr checks its permissions on the platform.
 *
 * - `look`: only reading, for a diagnosis, `kdr show` and dry runs. Each of the scopes that are not marked "alone"
 *   includes it.
 * - `recover`: what every scenario may do.
 * - `recreate`: also recreate a workload.
 * - `restore`: also put a copy on the disk of a stopped node.
 * - `roll`: also restart and scale services.
 * - `everything`: all of these.
 * - `saved-resources`: rebuild from the objects in a backup.
 * - `operator`, alone: work with the cluster's operator.
 * - `workers`, alone: run kdr itself in the cluster.
 * - `login`, alone: read the listener and its Secrets.
 * - `keep-volumes`, alone: change the reclaim policy of volumes.
 */
export type PermissionScope =
  | 'look'
  | 'recover'
  | 'recreate'
  | 'restore'
  | 'roll'
  | 'everything'
  | 'saved-resources'
  | 'workers'
  | 'operator'
  | 'login'
  | 'keep-volumes'

/** One thing that a recovery will need of a host or node, as the platform has tried it. */
export interface AccessCheck {
  readonly need: 'login' | 'control' | 'settings' | 'read-data' | 'write-data' | 'logs'
  /** The host or node. */
  readonly subject: string
  /**
   * What does not work, or null if all is well. If `proven` is false, it may still work. The lines of `fix` after the
   * first are commands to copy.
   */
  readonly problem: { readonly text: string; readonly fix: string; readonly proven: boolean } | null
}

/** Memory into which a plain socket can read directly, so that gigabytes are not copied. */
export interface ReceiveBuffer {
  /** Where the next bytes go, with space for at least one. */
  buffer(): Uint8Array
  /** This many bytes have arrived. */
  filled(bytes: number): void
}

/** The listener that kdr uses, as an operator or a chart declares it. The configuration wins over each value. */
export interface DeclaredListener {
  /** PEM texts; null: the listener has no TLS. */
  readonly tls: { readonly ca: string | null; readonly cert: string | null; readonly key: string | null } | null
  readonly sasl: PasswordLogin | null
  /** Why kdr may not be able to connect. With the exit `usage`, it certainly cannot. */
  readonly problem: KdrError | null
  /** A remark for the user about something that does not keep kdr from connecting. */
  readonly note?: string
  /** How to give kdr's user more ACLs, where an operator would remove those of kafka-acls. */
  readonly grantAdvice?: string
  /** The platform's objects that kdr must be allowed to read in order to learn this listener. */
  readonly reads: readonly Pick<PlatformPermission, 'verb' | 'resource' | 'name'>[]
}

/**
 * Gives access to the declared listener. Each call of `PlatformReader.members` reads the listener again as long as a
 * part of it is missing.
 */
export interface ListenerSource {
  /** Returns the listener, as the same object until a value changes. null if none is declared or expected. */
  current(): DeclaredListener | null
  /** Returns the error with which the last read has failed, or null. */
  getReadError(): unknown
  /** `host:port` of the brokers on it; empty if addresses are configured. */
  listAddresses(): readonly string[]
  /** Reads it again, unless that has just been done. Rejects only with the signal's reason. */
  refresh(signal: AbortSignal): Promise<void>
}

export interface PlatformReader {
  readonly kind: PlatformKind
  readonly commands: PlatformCommands
  identity(signal: AbortSignal): Promise<TargetIdentity>
  /** Every node, running or not. `signals` is unknown here; the survey reads the logs for it. */
  members(signal: AbortSignal): Promise<readonly ClusterNode[]>
  /** Returns the last lines that one start of the node has logged, oldest first, or none if there was no such start. */
  logs(node: string, range: NodeLogRange, signal: AbortSignal): Promise<readonly string[]>
  /**
   * The last lines of `log-cleaner.log` of a broker that runs, also those of earlier starts; empty if it has no such
   * file. Omitted if no broker has one.
   */
  readonly cleanerLog?: (node: string, tail: number, signal: AbortSignal) => Promise<readonly string[]>
  /**
   * All data directories of a node, each as a tar, to save them. The data of quorum nodes is small. For a stopped node
   * this works only if the platform can still reach its disk; otherwise throws `data-unreachable`.
   */
  archiveDataDirs(node: string, signal: AbortSignal): Promise<readonly DataDirArchive[]>
  /**
   * The replicas on a broker's disks, from their files, and those that only a checkpoint still names. Also for a
   * stopped broker, if necessary from the last `PlatformWriter.inspect`. Throws `data-unreachable` if the platform
   * cannot reach its disks.
   */
  replicas(node: string, signal: AbortSignal): Promise<readonly ReplicaOnDisk[]>
  /**
   * The small files of the log directories at or directly below these paths of a node. Throws `data-unreachable`, also
   * where only `PlatformWriter.inspectDataFiles` reaches them.
   */
  dataFiles(node: string, paths: readonly string[], signal: AbortSignal): Promise<readonly LogDirFiles[]>
  /**
   * Reads the copy of the metadata log on a KRaft controller or broker, whether it runs or not. Returns `previous` if
   * the files have not changed since that was read. Throws `data-unreachable`, also for a node whose volume claims no
   * pod mounts.
   */
  metadataLog(node: string, previous: MetadataLogCopy | null, signal: AbortSignal): Promise<MetadataLogCopy>
  /** Events on the platform since then; empty if it does not record them. */
  events(since: Instant, signal: AbortSignal): Promise<readonly PlatformEvent[]>
  /**
   * Connects in the background, and errors arrive as the stream's `error`. Host and port are the advertised ones inside
   * the platform. Incoming bytes go to `intake` if it is given and the platform supports that, and then never appear as
   * `data`.
   */
  dial(host: string, port: number, intake?: ReceiveBuffer): Duplex
  /**
   * Works like `dial`, for an address that a broker has advertised and that the user has not given. It refuses a port
   * on this machine unless the platform shows that the port belongs to the cluster, because an advertised `localhost`
   * may be another program here. It is omitted if `dial` cannot reach such a port.
   */
  readonly dialAdvertised?: PlatformReader['dial']
  /** The listener that the platform declares. Omitted if only the configuration says how to connect. */
  readonly listener?: ListenerSource
  /** Every operation that this scope needs; empty if the platform has no permissions. */
  permissions(scope: PermissionScope, signal: AbortSignal): Promise<readonly PlatformPermission[]>
  /**
   * Tries out the access that a recovery will need, without changing anything. It is omitted if `permissions` covers
   * everything.
   */
  readonly checkAccess?: (signal: AbortSignal) => Promise<readonly AccessCheck[]>
  /** Reads what a rebuild needs. null if kdr cannot rebuild clusters here. */
  readonly rebuild: RebuildReader | null
  /** Reads what fills a disk. Omitted if the platform cannot tell. */
  readonly disks?: DiskUsageReader
  /**
   * Throws if the platform would refuse the pod that mounts this node's disks while it is stopped. It creates nothing.
   * Omitted where kdr needs no such pod.
   */
  readonly tryDiskPod?: (name: string, signal: AbortSignal) => Promise<void>
  /** Reads the declared topics and users. Omitted if no operator on this platform can manage them. */
  readonly declarations?: DeclarationReader
  /** How the platform runs the nodes that keep data. Omitted if nothing restarts, moves or limits them. */
  readonly precautions?: (signal: AbortSignal) => Promise<readonly NodePrecautions[]>
  /**
   * Returns the Services that these advertised host names need and that do not exist. Call it after `members`. Throws if
   * it finds none, but could not check all. Omitted if the platform has no DNS of its own.
   */
  readonly findMissingServices?: (hosts: readonly string[], signal: AbortSignal) => Promise<readonly MissingObject[]>
  /**
   * Whether the cluster's namespace, volume claims or released volumes are being deleted; null: kdr sees no deletion. It
   * does not wait for a node. Omitted if the platform has neither.
   */
  readonly volumeDeletion?: (signal: AbortSignal) => Promise<VolumeDeletion | null>
  /** The volumes that have the backups, where the store is a folder on a volume claim. */
  readonly backupVolumes?: (signal: AbortSignal) => Promise<readonly BackupVolume[]>
  close(): Promise<void>
}

/**
 * Reads the topics and users that a Kubernetes operator manages. Its methods return null if there is no such operator,
 * and throw what the platform refuses.
 */
export interface DeclarationReader {
  topics(signal: AbortSignal): Promise<DeclaredTopics | null>
  /** What the operator of the users would do to this access, if the cluster had it. */
  forecastAccess(access: ClientAccess, signal: AbortSignal): Promise<AccessForecast | null>
  /** Compares the saved topics, users and Secrets with the live ones. Omitted if backups save none. */
  listLacking?(saved: SavedDeployment, signal: AbortSignal): Promise<readonly LackingObject[] | null>
}

export interface ExecResult {
  readonly code: number
  readonly stdout: string
  readonly stderr: string
}

/**
 * Objects with replicas and a template, on platforms that have them. Every call throws `workload-changed` if the object
 * no longer has this `version`.
 */
export interface WorkloadWriter {
  scale(
    workload: { readonly kind: string; readonly name: string; readonly version: string },
    replicas: number,
    signal: AbortSignal,
  ): Promise<void>
  /**
   * Deletes a StatefulSet without its pods (orphan) and creates it again with these immutable fields changed. Before
   * that it passes the manifest to `saveManifest`, and waits for it.
   */
  recreate(
    workload: { readonly name: string; readonly version: string },
    change: { readonly podManagementPolicy: 'Parallel' | 'OrderedReady'; readonly replicas: number },
    saveManifest: (manifest: string) => unknown,
    signal: AbortSignal,
  ): Promise<void>
  /** Creates a StatefulSet from a manifest that `recreate` has saved, as OrderedReady. One that exists stays as it is. */
  createOrdered(manifest: string, signal: AbortSignal): Promise<void>
}

/**
 * Controls the Kubernetes operator, such as Strimzi, that runs a node. Its methods throw `workload-changed` if the node
 * no longer has one.
 */
export interface OperatorWriter {
  /** Asks for a pause in the name of a run. A pause that is there already keeps its owner. */
  pause(node: string, run: string, signal: AbortSignal): Promise<void>
  /** Ends the pause. The operator then starts all nodes that kdr has kept stopped with `hold`. */
  unpause(node: string, signal: AbortSignal): Promise<void>
  /** Restarts the operator itself, or starts it. Resolves when it runs again. */
  restart(node: string, signal: AbortSignal): Promise<void>
  /**
   * Takes the node out of its workload until `PlatformWriter.start`, so that its pod ends and stays away. Needs a pause.
   * Before that it passes the entry of the node to `saveManifest`.
   */
  hold(node: string, saveManifest: (manifest: string) => void, signal: AbortSignal): Promise<void>
}

export interface ReplicaCopyRequest {
  readonly from: NodeRef
  readonly to: NodeRef
  readonly folders: readonly ReplicaFolder[]
  readonly onProgress: (progress: { readonly folders: number; readonly bytesLeft: number }) => void
}

export interface ReplicaCopyResult {
  /** Where the replaced folders are now. */
  readonly kept: readonly string[]
  /** Folders that stay as they were. */
  readonly failures: readonly ReplicaCopyFailure[]
}

export interface PlatformWriter {
  /**
   * Asks the node to stop, and kills it after `grace`. Resolves when this incarnation no longer runs. If the platform
   * always restarts nodes, the next one may already run by then.
   *
   * `grace` is raised to at least `GRACEFUL_STOP_MS`, unless `skipMinGrace` is set for a node that cannot stop cleanly
   * anyway.
   */
  stop(
    node: NodeRef,
    options: { readonly grace: Millis; readonly skipMinGrace?: true },
    signal: AbortSignal,
  ): Promise<void>
  /** Starts a stopped node. Resolves when the platform has started it, which is before it serves. */
  start(node: NodeStart, signal: AbortSignal): Promise<void>
  /**
   * Reconnects a node to the networks of the other nodes. Throws `not-on-this-platform` if nodes cannot lose their
   * network.
   */
  reconnect(node: NodeRef, signal: AbortSignal): Promise<void>
  /**
   * Runs a command in the node, without standard input. Throws `outcome-unknown` if its end is not known,
   * `not-on-this-platform` if that is not possible here.
   */
  exec(node: NodeRef, argv: readonly string[], signal: AbortSignal): Promise<ExecResult>
  /**
   * Reads the disks of a stopped node through a temporary pod that mounts its volume claims read-only. The pod is
   * deleted when this resolves, and `PlatformReader.members` then shows the result. With `replicas` it also reads the
   * replicas of a broker, which `PlatformReader.replicas` then returns. Throws `member-changed` or `disk-unreachable`,
   * and `not-on-this-platform` where disks can be read without a pod.
   */
  inspect(node: NodeRef, options: { readonly replicas: boolean }, signal: AbortSignal): Promise<void>
  /**
   * Puts a copy of ZooKeeper's `version-2` on a stopped node, completely or not at all. The old data stays next to it,
   * under the returned name (null: there was none). Throws `member-changed`, `data-unreachable`.
   */
  installZooKeeperData(node: NodeRef, files: readonly ZooKeeperFile[], signal: AbortSignal): Promise<string | null>
  /**
   * `PlatformReader.dataFiles` through a pod or container of kdr that mounts the disks read-only, and is deleted when
   * this resolves. Omitted if the platform has no such way.
   */
  readonly inspectDataFiles?: PlatformReader['dataFiles']
  /**
   * Moves files and folders to `KEPT_FILES_DIR` of their log directory, each whole or not at all, and skips those that
   * are gone. Deletes nothing. Returns the folders that have them now. Throws `member-changed`, `data-unreachable`.
   */
  moveAside(node: NodeRef, entries: readonly LogDirEntries[], signal: AbortSignal): Promise<readonly string[]>
  /** Like `installZooKeeperData`, but for the metadata log of a KRaft node. It creates the disk if that is gone. */
  installMetadataLog(node: NodeRef, install: MetadataLogInstall, signal: AbortSignal): Promise<string | null>
  /**
   * Copies folders of partitions between two stopped brokers, each whole or not at all. The replaced ones move to
   * `KEPT_FILES_DIR`. Throws `member-changed`, `data-unreachable`; some folders may be copied by then.
   */
  copyReplicas(request: ReplicaCopyRequest, signal: AbortSignal): Promise<ReplicaCopyResult>
  /** `PlatformReader.metadataLog` of a stopped node, through a pod as in `inspect`. Omitted: no node needs that. */
  readonly mountMetadataLog?: (node: NodeRef, signal: AbortSignal) => Promise<MetadataLogCopy>
  /** Changes workloads such as StatefulSets. null if the platform has none. */
  readonly workloads: WorkloadWriter | null
  /** Gives these volume claims new, empty volumes. A claim whose volume a pod can mount stays as it is. */
  readonly replaceVolumes?: (node: string, claims: readonly string[], signal: AbortSignal) => Promise<void>
  /** Makes these volumes outlast their claims. It exists only together with `PlatformReader.volumeDeletion`. */
  readonly retainVolumes?: (volumes: readonly string[], signal: AbortSignal) => Promise<RetainResult>
  /** Controls the operator of a node. Omitted if no node can have one. */
  readonly operator?: OperatorWriter
  /** Rebuilds the cluster. null if kdr cannot do that here. */
  readonly builder: RebuildWriter | null
  /** Frees or adds disk space. Omitted if kdr cannot do that here. */
  readonly diskSpace?: DiskSpaceWriter
  /**
   * With `managed` false, tells the operator to leave the topics of these resources alone, and marks each resource as
   * changed by kdr in the same write. With true, takes both back. It skips resources that the team itself has taken
   * from the operator. It exists only together with `PlatformReader.declarations`.
   */
  readonly setTopicsManaged?: (resources: readonly string[], managed: boolean, signal: AbortSignal) => Promise<void>
}

// What fills the disks of one broker, and how to free space on them. Only platforms that reach a disk, or can grow it,
// have this.

export interface PartitionSize {
  /** The partition's log directory, or the volume that has it. */
  readonly path: string
  readonly topic: string
  readonly partition: number
  /** The space that its files take on the disk. */
  readonly bytes: number
}

export interface DeletableFiles {
  /** The log directory that has the files. */
  readonly path: string
  /** Files and folders. */
  readonly count: number
  readonly bytes: number
}

export interface PathSize {
  readonly path: string
  readonly bytes: number
}

export interface BrokerDiskUsage {
  readonly partitions: readonly PartitionSize[]
  /**
   * The files that Kafka would delete itself at its next start, by log directory. These are files that end in
   * `.deleted` (LogLoader) and partition folders that end in `-delete` (LogManager).
   */
  readonly leftovers: readonly DeletableFiles[]
  /** The largest files and folders on the same disks that Kafka does not use. kdr never deletes them. */
  readonly others: readonly PathSize[]
  /** Space that a file system reserves for root (ext4), by log directory. */
  readonly reserved: readonly PathSize[]
}

export interface VolumeClaimSize {
  readonly claim: string
  /** What its volume has now; less than `wanted` while it is being grown. */
  readonly bytes: number
  readonly wanted: number
  /** Why kdr cannot grow it, and what to do instead; null: it can. */
  readonly fixed: string | null
  /** The volume has grown. Its file system follows when a pod mounts it again. */
  readonly pending: boolean
  /** The StatefulSet whose template made the claim. The template keeps the old size; null: none. */
  readonly set: string | null
}

export interface DiskUsageReader {
  /**
   * Measures the files on a broker's disks, whether it runs or not. `others` and `reserved` take long to measure, so
   * they may be empty unless `all` is set. Throws `data-unreachable`.
   */
  usage(node: string, all: boolean, signal: AbortSignal): Promise<BrokerDiskUsage>
  /** Reads the size of a volume claim, and throws what the platform refuses. null if the platform has no claims. */
  readonly claim: ((name: string, signal: AbortSignal) => Promise<VolumeClaimSize>) | null
  /** True if kdr can delete the leftovers of a stopped broker, although it cannot measure that broker's disk first. */
  readonly canClearUninspected: boolean
}

export interface DiskCleanupResult {
  readonly bytes: number
  /** Whether the disks have enough free space now; null: only a survey can tell. */
  readonly enough: boolean | null
}

export interface DiskSpaceWriter {
  /** Deletes the leftovers of a broker that does not run. Throws `member-changed` where it does. */
  clear(node: string, signal: AbortSignal): Promise<DiskCleanupResult>
  /**
   * Resolves when the volume has that size. Throws `claim-changed` where the claim is no longer as it was seen,
   * `not-grown`.
   */
  grow(claim: VolumeClaimSize, bytes: number, signal: AbortSignal): Promise<void>
}

// Rebuilds a cluster after everything was lost, and keeps the applications stopped until it has its data.

/** The input of `deploy`. */
export interface DeployRequest extends Pick<DeploymentPlan, 'digest'> {
  /**
   * What is lost for good, as the operator says: nodes and volumes by name, brokers by id. Other names have no effect.
   */
  readonly lost?: readonly string[]
  /**
   * Whether every broker is registered, which only Kafka can tell. Until then the rebuild is not finished. Omitted: a
   * running broker is enough.
   */
  readonly registered?: () => Promise<boolean>
  /** Called with a description of what the platform is waiting for. It throws if the run should stop. */
  readonly report?: (detail: string) => void
  /** How long a wait outlasts a platform that does not answer, or an image that cannot be pulled. Omitted: not at all. */
  readonly stallTimeout?: Millis
  /** Called before the rebuild goes on after a wait. It throws if the run may no longer change the cluster. */
  readonly confirmLock?: (() => Promise<void>) | undefined
  /** The id of the run, for the marks that it leaves. */
  readonly run?: string
}

/** The services of a compose project that a rebuild is to start. */
export interface RebuildServices {
  /** The services that ran at the backup. null: the backup does not say, because an older kdr made it. */
  readonly running: readonly string[] | null
  /** The folder in which the project ran, as the backup says. It is not trusted. */
  readonly folder?: string | null
  /** The applications that the configuration names. */
  readonly named: readonly string[]
}

/** For a platform whose files do not say which of their services are in use. */
interface ServiceSelection {
  /** The services that run now, for a backup. */
  listRunning(signal: AbortSignal): Promise<readonly string[]>
  /** The folder from which the nodes were created, for a backup. null: no container says. */
  readFolder(signal: AbortSignal): Promise<string | null>
  /** From now on, `applications` and `plan` count these services, whatever their profiles are. */
  useForRebuild(services: RebuildServices): void
  /** Predicts which applications a rebuild would start. It changes nothing, and throws like `RebuildReader.plan`. */
  forecast(query: RebuildQuery, signal: AbortSignal): Promise<ApplicationForecast>
}

export interface DeploymentRefresh {
  readonly fix: string
  readonly commands: readonly string[]
}

/** Reads the two sides of the comparison of the deployment files with the cluster. `files` are as for `plan`. */
export interface DeploymentFactReader {
  /** The nodes that the platform has now. It leaves out those of an operator, which no files describe. */
  readRunning(signal: AbortSignal): Promise<readonly DeployedNode[]>
  /**
   * The nodes that the files would create. Those in `names` count even if the files do not show their roles. Relative
   * paths start at the files, as on a machine that has nothing else. `folder` is the answer of `findOtherFolder`.
   */
  readFiles(
    files: readonly string[],
    names: readonly string[],
    signal: AbortSignal,
    folder?: string,
  ): Promise<readonly DeployedNode[]>
  /** The folder in which kdr would run the files now, if that is not their own. */
  readonly findOtherFolder?: (files: readonly string[], signal: AbortSignal) => Promise<string | undefined>
  /** The files from which a repair would create the nodes that the platform lacks. Empty if it would use none. */
  listFilesOfMissingNodes(signal: AbortSignal): Promise<readonly string[]>
  /** The nodes that were created from the deployment files, as by a printed command, and have never started. */
  readonly readUnstarted?: (signal: AbortSignal) => Promise<readonly DeployedNode[]>
  /** What `readRunning` needs beyond the permissions to read the cluster's state. Omitted: nothing. */
  readonly listReads?: (signal: AbortSignal) => ReturnType<SavedDeploymentAccess['listReads']>
  /** Says how to make the files match the running cluster. */
  adviseRefresh(files: readonly string[], signal: AbortSignal): Promise<DeploymentRefresh>
}

export interface RebuildReader {
  /** Omitted if a rebuild uses no files of the operator. */
  readonly facts?: DeploymentFactReader
  /** Finds the workloads that `applications` does not list. Omitted if the platform has no namespaces. */
  readonly others?: OtherApplicationAccess
  /**
   * Programs that use Kafka: the named ones, or, if none is named, those whose settings have a bootstrap address of
   * this cluster. Schema Registry and Connect are always included, because they would create their own topics if they
   * started before the restore. Unknown names are omitted. On Kubernetes, a name may be a pattern such as `shop/*`.
   */
  applications(named: readonly string[], signal: AbortSignal): Promise<readonly KafkaApplication[]>
  /** Volumes that no node uses now and that may have data of this cluster. */
  unusedVolumes(signal: AbortSignal): Promise<readonly UnusedVolume[]>
  /**
   * What the deployment would create or change; changes nothing. `files`: absolute paths; empty: kdr uses what the
   * platform knows about the cluster. Throws `no-deployment`, `bad-deployment` (exit usage).
   */
  plan(files: readonly string[], signal: AbortSignal): Promise<DeploymentPlan>
  /**
   * Finds what would stop a rebuild, but that `plan` cannot show while the cluster still exists. It changes nothing,
   * and throws like `plan`.
   */
  readonly findObstacles?: (files: readonly string[], signal: AbortSignal) => Promise<readonly RebuildObstacle[]>
  /**
   * Returns, by name, what a backup must save about each node for a later rebuild. A value is null if the node's
   * environment variables say enough.
   */
  readonly listNodesToSave?: (signal: AbortSignal) => Promise<ReadonlyMap<string, SavedNode | null>>
  /**
   * Lets `identity` succeed from now on even if the cluster's namespace is gone. `deploy` will create the namespace.
   */
  readonly allowLostNamespace?: () => void
  /**
   * Whether the cluster's deployment files have this object; false if there are no files. It asks no server. Throws
   * `bad-deployment`. Omitted if the platform has no such objects.
   */
  readonly isInDeployment?: (object: PlatformObject) => boolean
  /** What `RebuildWriter.createMissingSets` would do. Throws `bad-deployment`. Omitted if there are no StatefulSets. */
  readonly planMissingSets?: (query: MissingSetsQuery, signal: AbortSignal) => Promise<MissingSetsPlan>
  /** Selects the services of a compose project. Omitted on other platforms. */
  readonly services?: ServiceSelection
  /** Reads and uses an operator's objects. Omitted if the platform has no operators that build clusters. */
  readonly saved?: SavedDeploymentAccess
}

/** Looks for the cluster's clients in every namespace that kdr may read. That is too slow for a survey. */
export interface OtherApplicationAccess {
  /** Searches for workloads that use the cluster, apart from the `known` ones. A failed read is part of the result. */
  search(known: readonly string[], signal: AbortSignal): Promise<ApplicationSearch>
  /**
   * Reads a workload that the search has found. `forbidden`: kdr may not stop and start it. If kdr has stopped the
   * workload, or stops it later, `RebuildReader.applications` lists it from then on.
   */
  read(name: string, signal: AbortSignal): Promise<KafkaApplication | 'missing' | 'forbidden'>
  /** Returns the workload behind each IP address that exactly one pod has, as far as kdr finds it by the deadline. */
  findByAddress(addresses: readonly string[], deadline: AbortSignal): Promise<ReadonlyMap<string, string>>
}

/** The objects from which an operator builds a cluster: a backup holds them, and a rebuild needs no files. */
export interface SavedDeploymentAccess {
  /** Reads the objects, or returns null if no operator runs the cluster. Secrets are read only if `encrypted`. */
  read(
    cluster: { readonly getId: () => Promise<string | null>; readonly encrypted: boolean },
    signal: AbortSignal,
  ): Promise<SavedDeployment | null>
  /** Reads the cluster's node pools. null: it has never had any, or its Kafka resource is gone too. */
  readPools(signal: AbortSignal): Promise<NodePools | null>
  /** What `read` asks of the platform today. Empty if no operator runs the cluster. */
  listReads(
    encrypted: boolean,
    signal: AbortSignal,
  ): Promise<readonly Pick<PlatformPermission, 'verb' | 'resource' | 'name'>[]>
  /** What kdr can do under this operator; after `use`, with those objects. null: kdr sees no operator. */
  support(signal: AbortSignal): Promise<OperatorSupport | null>
  /** Whether a backup is of this cluster, although no node is left whose addresses could show that. */
  isOwn(brokers: readonly string[], saved: SavedDeployment | undefined): boolean
  /**
   * Makes `plan` and `deploy` build from these objects from now on, and lets `identity` succeed even if the cluster's
   * namespace is gone. The objects are passed this way because they may hold secrets, and surveys and options are
   * written to journals.
   */
  use(source: SavedDeploymentSource): void
}

export interface SavedDeploymentSource extends SavedDeployment {
  /** The backup that has the objects. */
  readonly name: string
  readonly takenAt: Instant
  /** Volumes that are lost for good, as the operator says. */
  readonly lost: readonly string[]
  /** The ids of all replicas and voters. Omitted unless the cluster serves. */
  readonly neededIds?: readonly number[]
}

export interface RebuildWriter {
  /**
   * Scales the application to 0 and stores its old number of instances on the object, in a single write. Throws
   * `application-changed`, `deletes-claims`. `grace`: a platform that waits for the stop kills the program after this
   * time.
   */
  hold(application: Pick<KafkaApplication, 'name' | 'version'>, signal: AbortSignal, grace?: Millis): Promise<void>
  /** Creates and starts what the application depends on, and waits for it. Omitted if the platform declares none. */
  readonly prepare?: (application: string, signal: AbortSignal) => Promise<void>
  /** Creates and starts one of the plan's `servicesToStart`, after what it depends on. */
  readonly startService?: (service: string, signal: AbortSignal) => Promise<void>
  /** Scales the application up again and removes the stored number. Throws `application-changed`. */
  release(application: Pick<KafkaApplication, 'name' | 'version'>, replicas: number, signal: AbortSignal): Promise<void>
  /**
   * Creates and changes what `plan` showed, including disks, and starts every node. Applications that `hold` has scaled
   * to 0 stay stopped. Throws `deployment-changed` if the changes would now be different.
   */
  deploy(files: readonly string[], plan: DeployRequest, signal: AbortSignal): Promise<void>
  /**
   * Creates these objects from the cluster's deployment files, a StatefulSet with no replicas. One that exists stays as
   * it is. Throws `bad-deployment`, also if the files lack one. It exists only together with `isInDeployment`.
   */
  readonly createMissing?: (objects: readonly PlatformObject[], signal: AbortSignal) => Promise<void>
  /**
   * Binds the kept volumes, and creates the StatefulSets at 0 replicas with what else is missing of the deployment. It
   * starts no node, and can be repeated. Returns the objects that the platform has refused, and that no node needs.
   * Throws `deployment-changed` if it would bind a volume that is not `approved`.
   */
  readonly createMissingSets?: (
    request: MissingSetsQuery & { readonly approved: readonly string[] } & Omit<DeployRequest, 'digest'>,
    signal: AbortSignal,
  ) => Promise<readonly string[]>
  /**
   * Removes claims that `createMissingSets` has created, once their volumes have the reclaim policy Retain. It can be
   * repeated. Throws `member-changed` if a claim is another one by now, or a pod may use it.
   */
  readonly releaseVolumes?: (release: VolumeRelease, signal: AbortSignal) => Promise<void>
}

// An adapter can register what a request is still waiting for. If the request times out, kdr then reports that reason
// and not only the timeout.

export interface RequestTimeoutReason {
  /** Completes "no answer within 4 s: …". */
  readonly what: string
  readonly hint: string
}

const pendingReasons = new WeakMap<AbortSignal, () => RequestTimeoutReason | null>()

/** `describe` is called after the signal has aborted the request; null: there is nothing to add. */
export const setRequestTimeoutReason = (signal: AbortSignal, describe: () => RequestTimeoutReason | null): void => {
  pendingReasons.set(signal, describe)
}

export const getRequestTimeoutReason = (signal: AbortSignal): RequestTimeoutReason | null =>
  pendingReasons.get(signal)?.() ?? null
