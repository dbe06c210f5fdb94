// The platform that runs the nodes: local processes, Docker, Kubernetes or the simulation. All connections go through `dial`.
import type { Duplex } from 'node:stream'
import type { ToolInput } from '../model/kafka-tools.ts'
import type { Known } from '../model/known.ts'
import type { Member, PlatformKind, TargetIdentity } from '../model/member.ts'
import type { Precautions } from '../model/precautions.ts'
import type { ReplicaOnDisk } from '../model/replicas.ts'
import type { CopiedFile } from '../model/zookeeper-copy/copied-file.ts'
import type { Instant, Millis } from '../units.ts'
import type { DiskReader, RoomMaker } from './disks.ts'
import type { RebuildReader, RebuildWriter } from './rebuild.ts'

/**
 * G4: a controlled shutdown tries three times, up to about 30 s each plus backoff (KafkaServer.controlledShutdown). A shorter time, such as Docker's
 * default of 10 s or 30 s in Kubernetes, may end in SIGKILL half-way.
 */
export const GRACEFUL_STOP: Millis = 120_000

/** A node as kdr has seen it. A write is refused (code `member-changed`) if the node no longer has this `uid`. */
export interface MemberRef {
  readonly name: string
  /** null: the node must still be stopped. */
  readonly uid: string | null
}

interface PlatformEvent {
  readonly at: Instant
  readonly member: string | null
  readonly what: string
}

/** Pure: the command that an operator would type on this platform. */
export interface PlatformCommands {
  list(): string
  logs(member: string): string
  stop(member: string, grace: Millis): string
  start(member: string): string
  restart(member: string, grace: Millis): string
  /** The command that reconnects the node to its network, on platforms where it can lose that (Docker). */
  reconnect(member: string): string
  /** The command that formats a controller's empty disk for this cluster; null: its start does that. */
  format(member: string, clusterId: string): string | null
  /** The command line of a Kafka tool on this platform: `tool` is the script without .sh, and reads `input` from /dev/stdin. */
  kafka(tool: string, args: readonly string[], input?: ToolInput): string
}

/** One data directory as a tar. It is gzipped, because ZooKeeper's logs are mostly preallocated zeros. Reading it throws if it is incomplete. */
export interface DataCopy {
  /** The path at which the node has it. */
  readonly path: string
  readonly tar: AsyncIterable<Uint8Array>
}

/** An operation on the platform, and whether this principal may do it. */
export interface Permission {
  readonly verb: string
  /** `pods/exec`, `statefulsets.apps/scale`, `leases.coordination.k8s.io`. */
  readonly resource: string
  /** null: cluster-wide. */
  readonly namespace: string | null
  readonly allowed: Known<boolean>
}

/**
 * `look`: diagnosis, pages, dry runs. Each of the others includes `look`. `recover`: what every scenario may do; `recreate`: also recreate a
 * workload; `restore`: also put a copy on the disk of a stopped node; `roll`: also restart and scale services. `everything`: all of them.
 * `workers`, alone: to run kdr itself in the cluster.
 */
export type Need = 'look' | 'recover' | 'recreate' | 'restore' | 'roll' | 'everything' | 'workers'

/** Memory into which a plain socket can read directly, so that gigabytes are not copied. */
export interface Intake {
  /** Where the next bytes go, with room for at least one. */
  buffer(): Uint8Array
  /** This many bytes have arrived. */
  filled(bytes: number): void
}

export interface PlatformReader {
  readonly kind: PlatformKind
  readonly commands: PlatformCommands
  identity(signal: AbortSignal): Promise<TargetIdentity>
  /** Every node, running or not. `signals` is unknown here; `observe` reads the logs for it. */
  members(signal: AbortSignal): Promise<readonly Member[]>
  /** At most `tail` lines, oldest first. `previous` reads the incarnation before the current one (empty if there is none). */
  logs(member: string, options: { readonly tail: number; readonly previous: boolean }, signal: AbortSignal): Promise<readonly string[]>
  /**
   * All data directories of a node, each as a tar, to save them. The data of quorum nodes is small. For a stopped node this works only if the platform
   * can still reach its disk; otherwise throws `data-unreachable`.
   */
  data(member: string, signal: AbortSignal): Promise<readonly DataCopy[]>
  /**
   * The replicas on a broker's disks, from their files, and those that only a checkpoint still names. Also for a stopped broker, if necessary as `inspect` has seen them. Throws `data-unreachable` if
   * the platform cannot reach its disks.
   */
  replicas(member: string, signal: AbortSignal): Promise<readonly ReplicaOnDisk[]>
  /** Events on the platform since then; empty if it does not record them. */
  events(since: Instant, signal: AbortSignal): Promise<readonly PlatformEvent[]>
  /**
   * Connects in the background, and errors arrive as the stream's `error`. Host and port are the advertised ones inside the platform. Incoming bytes go
   * to `intake` if it is given and the platform supports that, and then never appear as `data`.
   */
  dial(host: string, port: number, intake?: Intake): Duplex
  /** Every operation that this needs; empty if the platform has no permissions. */
  permissions(need: Need, signal: AbortSignal): Promise<readonly Permission[]>
  /** null: kdr cannot rebuild clusters here. */
  readonly rebuild: RebuildReader | null
  /** Left out where nothing tells what fills a disk. */
  readonly disks?: DiskReader
  /** How the platform runs the nodes that keep data. Left out where nothing restarts, moves or limits them. */
  readonly precautions?: (signal: AbortSignal) => Promise<readonly Precautions[]>
  close(): Promise<void>
}

export interface ExecResult {
  readonly code: number
  readonly stdout: string
  readonly stderr: string
}

/** Objects with replicas and a template, on platforms that have them. Every call throws `workload-changed` if the object no longer has this `version`. */
export interface WorkloadWriter {
  scale(of: { readonly kind: string; readonly name: string; readonly version: string }, replicas: number, signal: AbortSignal): Promise<void>
  /** A rolling restart of a Deployment, like `kubectl rollout restart`. Resolves when the platform has accepted it. */
  rollout(of: { readonly kind: string; readonly name: string; readonly version: string }, signal: AbortSignal): Promise<void>
  /** Server-side apply with kdr's own field manager, never forced. Throws `field-conflict` with the owner of the field. */
  apply(manifest: Readonly<Record<string, unknown>>, signal: AbortSignal): Promise<void>
  /** Deletes a StatefulSet without its pods (orphan) and creates it again with these immutable fields changed. Before that it passes the manifest to `keep`. */
  recreate(
    of: { readonly name: string; readonly version: string },
    change: { readonly podManagementPolicy: 'Parallel' | 'OrderedReady'; readonly replicas: number },
    keep: (manifest: string) => void,
    signal: AbortSignal,
  ): Promise<void>
  /** Gives a Released volume back to its old volume claim: clears claimRef and binds the claim to it. Throws `volume-not-released`. */
  rebind(volume: string, claim: string, signal: AbortSignal): Promise<void>
}

export interface PlatformWriter {
  /**
   * Asks the node to stop, and kills it after `grace`. Resolves when this incarnation no longer runs. If the platform always restarts nodes, the next one
   * may already run by then. `hopeless`: the node cannot stop cleanly in any case, so `grace` applies as given; otherwise it is at least GRACEFUL_STOP.
   */
  stop(member: MemberRef, options: { readonly grace: Millis; readonly hopeless?: true }, signal: AbortSignal): Promise<void>
  /** Starts a stopped node. Resolves when the platform has started it, which is before it serves. */
  start(member: MemberRef, signal: AbortSignal): Promise<void>
  /** Reconnects a node to the networks of the other nodes. Throws `not-on-this-platform` if nodes cannot lose their network. */
  reconnect(member: MemberRef, signal: AbortSignal): Promise<void>
  /** Runs a command in the node, without standard input. Throws `outcome-unknown` if its end is not known, `not-on-this-platform` if that is not possible here. */
  exec(member: MemberRef, argv: readonly string[], signal: AbortSignal): Promise<ExecResult>
  /**
   * Looks at the disks of a stopped node, if that needs an object of kdr (a pod that mounts its volume claims read-only). The object is deleted when this
   * resolves. From then on `members` shows what it saw. With `replicas` it also reads the replicas of a broker, which the method `replicas` then returns.
   * Throws `member-changed`, `disk-unreachable`, and `not-on-this-platform` where disks can be read without this.
   */
  inspect(member: MemberRef, options: { readonly replicas: boolean }, signal: AbortSignal): Promise<void>
  /**
   * Puts a copy of ZooKeeper's `version-2` on a stopped node, completely or not at all. The old data stays next to it, under the returned name (null:
   * there was none). Throws `member-changed`, `data-unreachable`.
   */
  place(member: MemberRef, files: readonly CopiedFile[], signal: AbortSignal): Promise<string | null>
  /** null: the platform has none. */
  readonly workloads: WorkloadWriter | null
  /** null: kdr cannot rebuild clusters here. */
  readonly builder: RebuildWriter | null
  /** Left out where kdr cannot make room on a disk. */
  readonly room?: RoomMaker
}
