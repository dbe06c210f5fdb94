// Describes a pair, which is a primary cluster and a standby cluster that MirrorMaker 2 (the mirror) fills. This file
// has the pair's settings, the state of its mirror, and the record that kdr keeps on both clusters.
//
// This file uses these terms:
// - A move is a failover or a failback. It takes the clients from the source cluster to the target, which becomes the
//   active side. The source is the primary in a failover, and the standby in a failback.
// - The forward mirror copies from the primary to the standby, and the reverse mirror copies back. The code of a move
//   calls the mirror that copies to its target `incoming`, and the other one `outgoing`.
// - The write block keeps applications from writing to the idle side. Messages and stored fields call it the fence.
// - The cut is the end offset of each partition on the target at the moment when the mirror had stopped.
// - Stranded records are those on the primary that had not reached the standby at an unplanned failover.
// - The replay appends the stranded records to the standby during a failback.
// - To seed a mirror is to set the offsets from which it starts to copy.
import type { Instant, Millis } from '../../units.ts'

/** `identity`: a topic keeps its name. `default`: the copy of `orders` is `a.orders`. */
export const MIRROR_POLICIES = ['identity', 'default'] as const
export type MirrorPolicy = (typeof MIRROR_POLICIES)[number]

/** The ids of the runbooks that move the clients of a pair. */
export const PAIR_RUN_KINDS = ['failover', 'failover-planned', 'failback'] as const
export type PairRunKind = (typeof PAIR_RUN_KINDS)[number]

export const isPairRunKind = (id: unknown): id is PairRunKind => PAIR_RUN_KINDS.includes(id as PairRunKind)

/**
 * Says how kdr stops and starts one direction of the mirror. kdr looks for the mirror on the platform of the cluster
 * that it writes to, and then on that of the cluster that it reads from.
 */
export type MirrorControl =
  | { readonly kind: 'connect'; readonly connectors: readonly string[] }
  /** A dedicated MirrorMaker, by its name on the platform. */
  | { readonly kind: 'service'; readonly name: string }
  | { readonly kind: 'manual' }

/** The failover's write block: how kdr keeps applications from writing to the idle side. */
export type WriteBlock =
  | { readonly kind: 'acl'; readonly principals: readonly string[] }
  /**
   * With `size`, kdr sets max.message.bytes to 0. With `stop`, it only stops the applications, and nothing else keeps
   * them from writing.
   */
  | { readonly kind: 'size' | 'stop' }

export interface PairMember {
  /** The cluster's name in MirrorMaker's configuration. */
  readonly alias: string
  /** The cluster's name in kdr's configuration, or that of a lab. */
  readonly cluster: string
}

export interface PairSettings {
  readonly name: string
  readonly primary: PairMember
  readonly standby: PairMember
  /** The mirror's naming policy, or null if kdr reads it from the mirror. */
  readonly policy: MirrorPolicy | null
  /** The mirror from the primary to the standby. */
  readonly forward: MirrorControl
  /** The mirror from the standby to the primary. If it is null, a failback asks the operator to run one. */
  readonly reverse: MirrorControl | null
  /**
   * How often kdr saves bookmarks, and how long it keeps them. A bookmark is a consumer group's committed offset on the
   * active side, with a description of the records before it, by which kdr finds the same place on the other side.
   */
  readonly bookmarks: { readonly every: Millis; readonly keep: Millis }
  /** How kdr blocks writes to the idle side. It comes from the key `fence` of the configuration. */
  readonly writeBlock: WriteBlock
  readonly objectives: { readonly rto: Millis; readonly rpo: Millis }
}

/** Lists the names that the pair's dedicated MirrorMakers have on their platforms. */
export const listMirrorServices = ({ forward, reverse }: PairSettings): readonly string[] =>
  [forward, reverse].flatMap((control) => (control?.kind === 'service' ? [control.name] : []))

/** Tells whether a node runs a service. Its name may have a project or host first, and a number or `.service` last. */
export const isNodeOfService = (node: string, service: string): boolean => {
  const serviceName = service.split('/').at(-1)
  const names = [node, node.replace(/(?:[-_]\d+|\.service)$/, '')]
  return names.some(
    (name) => name === serviceName || ['-', '_', '/'].some((separator) => name.endsWith(`${separator}${serviceName}`)),
  )
}

export const DEFAULT_PAIR_SETTINGS = {
  policy: null,
  reverse: null,
  bookmarks: { every: 5000, keep: 2 * 86_400_000 },
  writeBlock: { kind: 'stop' },
  objectives: { rto: 15 * 60_000, rpo: 15 * 60_000 },
} as const satisfies Partial<PairSettings>

/** The cut of one partition: where it ended on the new active side when the mirror had stopped. */
export interface PartitionCut {
  readonly topic: string
  readonly partition: number
  readonly end: bigint
  /** The last offset of the source partition that is known to have been copied, or null if none is known. */
  readonly copied: bigint | null
}

/** A partition of the old primary, as it came back after an unplanned failover. */
export interface ReturnedPartition {
  readonly topic: string
  readonly partition: number
  readonly end: bigint
  /** The ranges of stranded records, which never reached the standby: the committed ones from `from` up to `to`. */
  readonly ranges: readonly { readonly from: bigint; readonly to: bigint }[]
  readonly count: number
  /**
   * The offset on the standby from which records that are older than the cut are missing on the old primary, or null if
   * none are missing.
   */
  readonly lacksFrom: bigint | null
}

/** What a failback has found on the old primary. `partitions` also lists those without stranded records. */
export interface StrandedFindings {
  readonly partitions: readonly ReturnedPartition[]
  /** Whether all these records are certainly stranded. If not, the standby may have some of them. */
  readonly exact: boolean
  /**
   * For each group, how many stranded records it has read on the primary and would get again from a replay. `records`
   * counts by its committed offsets. `atMost` also counts those that it may have read without a commit.
   */
  readonly readTwice: readonly { readonly group: string; readonly records: number; readonly atMost: number }[]
  /** The partitions in which the forward mirror has still copied stranded records to the standby after the cut. */
  readonly copiedAfterCut: readonly string[]
}

/**
 * A range of offsets on the primary, `from` to `to`, that only the reverse mirror should have written. It should equal
 * the standby's records from the offset `seed` on.
 */
export interface CopiedBackRange {
  readonly topic: string
  readonly partition: number
  readonly from: bigint
  readonly to: bigint
  readonly seed: bigint
  /** Set if kdr does not read the range, because it is long, and both clusters have grown by as many offsets. */
  readonly isSkipped?: true | undefined
}

/** A partition of the standby that gets stranded records. */
export interface ReplayedPartition {
  readonly topic: string
  readonly partition: number
  /** The log end offset when the replay began. */
  readonly from: bigint
  /** The offset after the last replayed record; null: the replay is not finished. */
  readonly to: bigint | null
  readonly records: number
}

/** The topic of the pair's record, on both clusters. MirrorMaker skips names that begin with two underscores. */
export const PAIR_RECORD_TOPIC = '__kdr_pair'

/**
 * The record that kdr keeps on both clusters: which side takes writes, and what a later run needs to know of the last
 * move. If the two copies differ, the one with the higher `revision` applies.
 */
export interface PairRecord {
  readonly revision: number
  readonly at: Instant
  readonly run: string
  /** The cluster that clients were last sent to, by its alias. */
  readonly active: string
  /** The alias of the cluster to which an unfinished run is moving the clients, or null if no move is under way. */
  readonly movingTo: string | null
  /** True if the unfinished run has already blocked writes to the active side. */
  readonly isSourceClosed: boolean
  /** The Kafka cluster id of each side, by its alias. */
  readonly clusterIds: Readonly<Record<string, string>>
  readonly policy: MirrorPolicy
  /** The cut of the move to `active`. It is empty before the first move. */
  readonly cut: readonly PartitionCut[]
  /** True if the operator has accepted that clients may still write to the inactive side. */
  readonly unfenced: boolean
  /** The last move was unplanned, so the other side may have records that the active one lacks. */
  readonly unplanned: boolean
  /** True if kdr has set the starting offsets of the mirror that copies from the active side to the other one. */
  readonly seeded: boolean
  /** The topics' own values of max.message.bytes, from before the write block set it to 0. */
  readonly sizeLimits: Readonly<Record<string, string>>
  /** The stranded records of the last failback. `archive` is null if there were none to save. */
  readonly stranded: (StrandedFindings & { readonly archive: string | null }) | null
  /** The partitions of the standby in which a failback has begun or finished the replay. */
  readonly replay: readonly ReplayedPartition[]
  /**
   * The ranges that the reverse mirror has copied back. A failback compares them with the standby after it has moved
   * the clients.
   */
  readonly copiedBack: readonly CopiedBackRange[]
  /** Every topic to which the write block has added ACLs. An ACL outlives its topic. */
  readonly fencedTopics: readonly string[]
  /**
   * Has an entry for each side on which kdr has set a write block of ACLs, by its alias: the keys of the equal ACLs
   * that were there before. They are the user's, so they stay when kdr lifts the write block.
   */
  readonly userDenials: Readonly<Record<string, readonly string[]>>
}

export interface MirrorStatus {
  /**
   * `stopped`: it stays stopped until it is started on purpose. `down`: it copies nothing now, but may start again by
   * itself. `unknown`: kdr cannot see it, also if the operator runs it by hand.
   */
  readonly state: 'running' | 'down' | 'stopped' | 'unknown'
  readonly detail: string
  /** Where kdr found it: a cluster, and the worker's URL or the name on that cluster's platform. */
  readonly place: { readonly cluster: string; readonly address: string } | null
  /**
   * The mirror's connectors as Kafka Connect has them, or an empty list if it does not run on Connect. They contain
   * logins, so they must never go into a journal.
   */
  readonly connectors: readonly { readonly name: string; readonly config: Readonly<Record<string, string>> }[]
  /** On Connect: the id of the Kafka cluster of its worker; null: the worker does not say. */
  readonly workerClusterId?: string | null
  /** Whether the stored state of a dedicated MirrorMaker pauses its connectors; omitted: kdr found no stored state. */
  readonly isPaused?: boolean
}
