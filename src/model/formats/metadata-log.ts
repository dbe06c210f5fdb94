// Describes a node's copy of the KRaft metadata log (`__cluster_metadata-0`), and what kdr writes to a controller to
// rebuild a lost quorum from such a copy. Every broker has a copy, because it fetches the log like a controller, only
// without a vote.
import type { Instant } from '../../units.ts'
import type { NodeFile } from '../disks.ts'
import type { PartitionRow } from '../partitions.ts'

/** `meta.properties` of the directory that has the log. */
export interface StorageIdentity {
  readonly clusterId: string
  readonly nodeId: number
  /** In a dynamic quorum (KIP-853) the vote belongs to this id; null: Kafka chooses one at its start. */
  readonly directoryId: string | null
}

export interface MetadataVoter {
  readonly id: number
  /** The id of the voter's disk, or null for a voter of `controller.quorum.voters`. */
  readonly directoryId: string | null
  readonly hosts: readonly string[]
}

export interface RecordedPartition extends PartitionRow {
  readonly topicId: string
}

/** The files and partitions of a copy. They take much memory, so they are kept apart from its summary. */
export interface MetadataLogContent {
  /** The newest snapshot and the segments from there on, without a torn last batch. Kafka rebuilds all other files. */
  readonly files: readonly NodeFile[]
  readonly partitions: readonly RecordedPartition[]
  /** unclean.leader.election.enable by topic, where the log sets it. */
  readonly uncleanElection: ReadonlyMap<string, boolean>
  readonly nextProducerId: bigint
}

export interface MetadataLogCopy {
  /** A value that changes whenever the files of the copy change. */
  readonly fingerprint: string
  /** The directory's identity, or null if it is not formatted. */
  readonly identity: StorageIdentity | null
  /** The epoch of the last record. */
  readonly epoch: number
  /** The offset after the last record; 0: there is none. */
  readonly end: number
  /** The last election that the node has heard of (`quorum-state`). It may be far beyond `epoch`. */
  readonly electionEpoch: number
  /** True if the log ends with the records that kdr appends to a copy (see `MetadataLogSeal`). */
  readonly isSealed: boolean
  /** Why Kafka could not load it; null: every checksum is right, and no offset is missing. */
  readonly damage: string | null
  /** Names by topic id. */
  readonly topics: ReadonlyMap<string, string>
  /** By topic id, the offset of the batch that created it; 0 for a topic of the snapshot. */
  readonly topicOffsets: ReadonlyMap<string, number>
  /** Whether a broker has ever registered. */
  readonly hasBrokers: boolean
  /** Offset, epoch and checksum of the last batches, oldest first. Copies that share one have followed the same leader. */
  readonly lastBatches: readonly string[]
  /** The voters of a dynamic quorum, or null if they are fixed in the configuration. */
  readonly voters: readonly MetadataVoter[] | null
  /** Why kdr could not install a log on this node; null: it could. */
  readonly unwritable: string | null
  /** The files and partitions, or null if they were dropped to save memory. */
  readonly content: MetadataLogContent | null
}

export const EMPTY_METADATA_LOG: MetadataLogCopy = {
  fingerprint: '',
  identity: null,
  epoch: 0,
  end: 0,
  electionEpoch: 0,
  isSealed: false,
  damage: null,
  topics: new Map(),
  topicOffsets: new Map(),
  hasBrokers: false,
  lastBatches: [],
  voters: null,
  unwritable: null,
  content: null,
}

/** A leader and an ISR that kdr writes into the restored log, in place of those that the copy has recorded. */
export interface IsrCorrection {
  readonly topicId: string
  readonly partition: number
  readonly leader: number
  readonly isr: readonly number[]
  /** True if the partition has eligible leader replicas (KIP-966), which the new ISR replaces. */
  readonly clearsElr: boolean
}

/**
 * The seal: records that kdr appends to a copy, in a new epoch. A controller with an older log can then no longer win
 * an election against the restored one.
 */
export interface MetadataLogSeal {
  readonly epoch: number
  readonly offset: number
  readonly at: Instant
  readonly nextProducerId: bigint
  readonly corrections: readonly IsrCorrection[]
  /** Topics that get unclean.leader.election.enable=false. */
  readonly uncleanOff: readonly string[]
}

/** Everything that kdr writes to the disk of one controller. */
export interface MetadataLogInstall {
  readonly files: readonly NodeFile[]
  readonly seal: MetadataLogSeal
  /** A new `meta.properties`; null: it stays as it is. */
  readonly identity: StorageIdentity | null
  /** True if the node's other directories are proven empty, and get a `meta.properties` too. */
  readonly formatsAll: boolean
}
