// The types of a backup's manifest, which is its table of contents. The first fields have the names that kdr's
// predecessor, kafka-backup-script.sh, used, so that commands such as `jq .topics` keep working. Offsets and ids are
// strings, because they can exceed 2^53.
//
// A backup is a .tar.gz archive in one or more part files. It has the metadata, the records in segments, and at its end
// this manifest (`ArchiveManifest`). A small summary lies beside it (`BackupManifest`).
import { type AclBinding, type ClientQuota, SHARE_GROUP_PROTOCOL } from '../../model/contents.ts'
import type { DeployedNode } from '../../model/deployment-facts.ts'
import { claimGoodNews, type GoodNews, toEvidence } from '../../model/evidence.ts'
import { PartitionMap } from '../../model/partitions.ts'
import type { SavedDeployment } from '../../model/rebuild.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type {
  ClientSettings,
  DelegationToken,
  DynamicBrokerSettings,
  GroupOffset,
  GroupOffsets,
  ScramUser,
} from '../../ports/kafka-backup.ts'
import { decodeGap, decodeLastReadDate } from './stored-reasons.ts'

/** The format of new archives. */
export const ARCHIVE_FORMAT = 'kdr-archive/3'
export const ARCHIVE_FORMATS = ['kdr-archive/1', 'kdr-archive/2', ARCHIVE_FORMAT] as const
type ArchiveFormat = (typeof ARCHIVE_FORMATS)[number]
export const MANIFEST_ENTRY_PATH = 'backup-manifest.json'

export type ArchiveCompression = 'none' | 'gzip' | 'zstd'

/** One tar entry. Each has its own gzip member in the archive. */
export interface ManifestEntry {
  /** The path in the tar, such as `metadata/topics.json` or `data/orders/0/00000000000000000000.seg`. */
  readonly path: string
  /** The number of the part file with this entry. */
  readonly part: number
  /** The offset and the length of its gzip member in that part: tar header, content and padding. */
  readonly offset: number
  readonly length: number
  /** The size of the content, as in the tar header. */
  readonly bytes: number
  /** The digest of the content in the tar, after encryption. Lower-case hexadecimal. */
  readonly sha256: string
  readonly encrypted: boolean
}

/** Returns whether the records of a gap had already expired in the cluster, so that a restore does not lose them. */
export const isExpiredGap = (gap: Pick<OffsetGap, 'why'>): boolean => decodeGap(gap) === 'expired'

/** Returns whether the gap makes the backup incomplete: the cluster still had these records. */
export const isGapBackupFault = (gap: Pick<OffsetGap, 'why'>): boolean =>
  !isExpiredGap(gap) && decodeGap(gap) !== 'deleted'

/**
 * Returns whether a gap only means that the read was postponed: the partition did not answer, and the next backup can
 * continue from the same offset. That needs the date of the last successful read in the reason, except at offset 0,
 * where nothing has been read yet.
 */
export const isPostponedGap = ({ from, to, why }: OffsetGap): boolean =>
  from === to && decodeGap({ why }) === 'unread' && (to === '0' || decodeLastReadDate({ why }) !== undefined)

/** Returns the date of the last backup that read this partition. */
export const getLastReadDate = (manifest: ArchiveManifest, { gaps }: PartitionBackup): string =>
  gaps.filter(isPostponedGap).map(decodeLastReadDate).at(-1) ?? manifest.backup_date

export const formatOffsetGap = ({ from, to, why }: OffsetGap): string =>
  from === to ? why : `offsets ${from} to ${BigInt(to) - 1n} are missing: ${why}`

/** A gap: offsets that the backup should have but lacks, from `from` up to, not including, `to`. */
export interface OffsetGap {
  readonly from: string
  readonly to: string
  readonly why: string
}

/**
 * A segment: one tar entry with a partition's raw record batches, in order, without control batches and aborted ones.
 */
export interface ArchiveSegment {
  /** The path of its entry in `entries`. */
  readonly path: string
  readonly baseOffset: string
  /** The last offset that its batches cover. */
  readonly lastOffset: string
  readonly records: number
  readonly batches: number
  /**
   * The earliest first timestamp of the batches. Later records of a batch may have older timestamps, so this is no
   * lower bound for the segment's records. A timestamp beyond the latest date of JavaScript is stored as that date.
   */
  readonly minTimestamp: number
  readonly maxTimestamp: number
  /** The size of the batches before compression and encryption. The path names the compression (`.seg.zst`). */
  readonly bytes: number
}

/**
 * A transaction that was open when the backup began. The backup lacks the offsets `from` up to `to`, the high
 * watermark.
 */
export interface BlockingTransaction extends TopicPartition {
  /** The last stable offset, which cannot advance while the transaction is open. */
  readonly from: string
  readonly to: string
  /** The id of the producer, or null if the leader did not return it. */
  readonly producerId: string | null
  readonly transactionalId: string | null
  /**
   * When its producer last wrote to this partition (RFC 3339), or null if the leader returned no time or a future one.
   */
  readonly lastWrite: string | null
  /**
   * Whether the transaction hangs, which makes the backup incomplete: no coordinator is known to track it, and its last
   * write is older than 15 min (the default of transaction.max.timeout.ms).
   */
  readonly hanging: boolean
}

/** What one archive has of one partition. */
export interface PartitionBackup extends TopicPartition {
  readonly topicId: string | null
  readonly leaderEpoch: number
  /** The partition's log start offset in the cluster when kdr read it. */
  readonly logStart: string
  /** The first offset of this archive: the log start for a full backup, the parent's end for an incremental one. */
  readonly start: string
  /**
   * The offset after the last one: the last stable offset when the backup began, or a later one if compaction ran
   * meanwhile.
   */
  readonly end: string
  readonly highWatermark: string
  readonly records: number
  readonly bytes: number
  /** The earliest timestamp, or -1 if there is no record. */
  readonly minTimestamp: number
  readonly maxTimestamp: number
  readonly largestBatch: number
  /**
   * The number of offsets between the first and the last kept record that have no record (markers, aborted data,
   * compaction). With 0, a restore can preserve the offsets.
   */
  readonly holes: number
  readonly gaps: readonly OffsetGap[]
  readonly segments: readonly ArchiveSegment[]
}

export interface ArchivedGroupOffset extends Omit<GroupOffset, 'offset'> {
  readonly offset: string
  /**
   * The number of records in this archive before the committed offset, not counting earlier archives of the chain. It
   * is null if the offset lies before this archive's start.
   */
  readonly archivedIndex: number | null
}

export interface GroupBackup extends Omit<GroupOffsets, 'offsets'> {
  readonly offsets: readonly ArchivedGroupOffset[]
}

export interface TopicBackup {
  readonly name: string
  readonly id: string | null
  readonly internal: boolean
  readonly partitions: number
  readonly replicationFactor: number
  /** The topic's own settings, or null if kdr could not read them, which makes the backup incomplete. */
  readonly configs: Readonly<Record<string, string | null>> | null
}

/** The contents of `metadata/`, with one JSON entry for each field. */
export interface BackupMetadata {
  readonly topics: readonly TopicBackup[]
  readonly acls: readonly AclBinding[]
  readonly quotas: readonly ClientQuota[]
  readonly scramUsers: readonly ScramUser[]
  /** The dynamic settings of the brokers, or null in a backup of an older kdr, which did not read them. */
  readonly brokerSettings: readonly DynamicBrokerSettings[] | null
  readonly groups: readonly GroupBackup[]
  /** The schemas as `kdr schemas export` writes them, or null without a Schema Registry. */
  readonly schemas: unknown
  // An archive has the following entries only if there is something in them. An older kdr ignores them.
  /** The brokers' defaults for topic settings, which applied to the topics that did not override them. */
  readonly inheritedSettings?: Readonly<Record<string, string>>
  /**
   * The offsets of the share groups. They are not in `groups`, because an older kdr would restore them as consumer
   * groups.
   */
  readonly shareGroups?: readonly ShareGroupBackup[]
  readonly clientSettings?: readonly ClientSettings[]
  readonly delegationTokens?: readonly DelegationToken[]
  /**
   * The topics of which the backup has only the settings, and no records. They are not in `topics`, so that no kdr
   * takes the backup for a copy of their records.
   */
  readonly excludedTopics?: readonly TopicBackup[]
  /** The levels of the cluster's features by name, as `share.version`. */
  readonly featureLevels?: Readonly<Record<string, number>>
  /** The services of the Docker Compose project that were running. The field is missing on other platforms. */
  readonly runningServices?: readonly string[]
  /** The folder from which Compose had created the nodes. Whoever can write to the store can change it. */
  readonly projectFolder?: string
  /** How the nodes were deployed, without any secret. A rebuild compares its files with this. */
  readonly deployedNodes?: readonly DeployedNode[]
  /** The Kubernetes resources of the cluster's operator. They include secrets if the archive is encrypted. */
  readonly deployment?: SavedDeployment
}

export interface ArchiveReference {
  readonly name: string
  /** The SHA-256 of its final manifest. */
  readonly sha256: string
}

export interface ShareGroupBackup {
  readonly group: string
  /** The group has processed every record before these offsets. */
  readonly offsets: readonly (TopicPartition & { readonly offset: string })[]
}

/** Lists the consumer groups and the share groups of a backup in one form. */
export const listGroupsWithOffsets = ({ groups, shareGroups = [] }: BackupMetadata): readonly GroupBackup[] => [
  ...groups.filter(({ protocolType }) => protocolType !== SHARE_GROUP_PROTOCOL),
  ...shareGroups.map(({ group, offsets }) => ({
    group,
    state: groups.find((listed) => listed.group === group)?.state ?? 'Empty',
    protocolType: SHARE_GROUP_PROTOCOL,
    offsets: offsets.map((row) => ({ ...row, leaderEpoch: -1, metadata: null, archivedIndex: null })),
  })),
]

/** The place of a backup in its chain. */
export interface BackupChainLink {
  readonly id: string
  /**
   * The backup's number in the chain, from 0 for the full backup. An archive that was merged from several backups has
   * the number of the last one.
   */
  readonly sequence: number
  /**
   * The backup that this one continues, its parent. This always names a backup that was made from the cluster. A merged
   * archive may since have replaced that backup (see `linkBackups`).
   */
  readonly parent: ArchiveReference | null
}

export interface ArchivePartFile {
  readonly name: string
  readonly bytes: number
}

/**
 * A range at the end of a partition that the next backup reads again. From the offset `from` on, this archive lacks the
 * transactions that committed too late for it. The next backup's records replace this archive's segments from that
 * offset on.
 */
interface PartitionOverlap extends TopicPartition {
  readonly from: string
}

/** An application that a restore may bring back in a state that it never had. */
export interface InconsistentApplication {
  /** The application, such as `group billing`, `transactional id teller-1` or `topic orders`. */
  readonly what: string
  readonly why: string
  /** The topics that it reads or writes, as far as kdr has seen them. */
  readonly topics: readonly string[]
}

/** A topic that this archive reads from its beginning again. Its records in earlier archives do not count. */
export interface TopicRestart {
  readonly topic: string
  readonly why: string
  /** The topic was neither recreated nor truncated: kdr has only read it again. */
  readonly same_log?: true
}

/** Describes an archive that kdr has merged from other archives, its members, instead of reading the cluster. */
export interface MergeRecord {
  /**
   * The last backup that was merged into this archive. The archive restores the same moment, and can serve as the
   * parent of every backup that continues that one.
   */
  readonly stands_for: ArchiveReference
  /** The sequence number of the first backup that was merged into this archive. */
  readonly first_sequence: number
  /** When kdr wrote it (RFC 3339). */
  readonly at: string
  /**
   * The members, which kdr may now delete. The list is empty if the merge made a full backup, because the retention
   * rules then decide when its members go.
   */
  readonly replaces: readonly ArchiveReference[]
  /**
   * The number of expired records that were left out by this merge and earlier ones. Only merges into a full backup
   * left any out.
   */
  readonly dropped_records: number
  /** Whether the archive lacks records because a member other than the last one had gaps. */
  readonly earlier_gaps: boolean
}

/** The fields that `kdr-archive/2` adds. Each one is missing where it would be empty. */
interface Version2Fields {
  readonly restarts?: readonly TopicRestart[]
  /** Set if the parent is incomplete, but this archive has everything that the parent lacked. */
  readonly mends_parent?: true
  readonly merged?: MergeRecord
  readonly overlaps?: readonly PartitionOverlap[]
  readonly inconsistent?: readonly InconsistentApplication[]
}

/** Returns a function that gives, for a partition of this backup, the offset at which the next backup must start. */
export const createNextStartFinder = ({ overlaps = [] }: ArchiveManifest): ((row: PartitionBackup) => string) => {
  const starts = new PartitionMap(overlaps.map((overlap) => [overlap, overlap.from]))
  return (row) => starts.get(row) ?? row.end
}

export interface ArchiveManifest extends Version2Fields {
  /** When the backup began (RFC 3339). It has every record that was committed before. */
  readonly backup_date: string
  readonly backup_type: 'full' | 'incremental'
  /** The `backup_date` of the parent, in an incremental backup. */
  readonly since_timestamp?: string
  readonly kafka_brokers: string
  readonly topics_count: number
  readonly topics: readonly string[]
  readonly consumer_groups_count: number
  readonly consumer_groups: readonly string[]
  /** The size of the record batches as the brokers store them. */
  readonly backup_size_bytes: number
  readonly format: ArchiveFormat
  /** The name of the backup, such as `full_backup_20261123_031500`. */
  readonly name: string
  /**
   * `in-progress` marks the provisional manifest at the beginning of an archive. An unfinished archive has no other.
   */
  readonly status: 'in-progress' | 'complete' | 'incomplete'
  /** The reasons why the backup is incomplete, one line each. */
  readonly incomplete: readonly string[]
  readonly finished_at: string | null
  readonly kdr_version: string
  readonly cluster_id: string | null
  readonly isolation_level: 'read_committed'
  readonly chain: BackupChainLink
  /** The keys that can decrypt the backup: public X25519 recipients, or `passphrase`. null without encryption. */
  readonly encryption: { readonly scheme: 'age'; readonly recipients: readonly string[] } | null
  readonly compression: ArchiveCompression | 'auto'
  /** The topics that the backup leaves out, with the reasons. */
  readonly left_out: readonly { readonly topic: string; readonly why: string }[]
  readonly open_transactions: readonly BlockingTransaction[]
  readonly partitions: readonly PartitionBackup[]
  readonly entries: readonly ManifestEntry[]
}

/** A manifest as a reader finds it, with the size and the SHA-256 of its text. */
export interface HashedManifest {
  readonly manifest: ArchiveManifest
  readonly bytes: number
  readonly sha256: string
}

/**
 * The status of a backup. `empty` means that nothing is known to be missing, but that the cluster had no topic to read.
 * It counts neither as a failure nor as a success.
 */
export type BackupStatus = GoodNews<'complete'> | 'empty' | 'incomplete'

/** Returns the status to show. A backup is `complete` only if it has read a topic, and lacks nothing. */
export const getBackupStatus = ({ status, topics }: Pick<BackupManifest, 'status' | 'topics'>): BackupStatus => {
  if (status !== 'complete') return 'incomplete'
  // A reassuring status needs evidence of what was read, and `toEvidence` returns null for a count of 0.
  const evidence = toEvidence(topics, 'topic')
  return evidence === null ? 'empty' : claimGoodNews('complete', evidence)
}

/**
 * The backup manifest beside the archive, `<name>.manifest.json`. kdr writes it last: an archive without it is not a
 * backup.
 */
export interface BackupManifest extends Pick<Version2Fields, 'mends_parent' | 'merged'> {
  readonly format: ArchiveFormat
  readonly name: string
  readonly type: 'full' | 'incremental'
  readonly status: 'complete' | 'incomplete'
  readonly date: string
  /** The id of the source cluster: a store may have chains of several clusters. */
  readonly cluster_id: string | null
  readonly chain: BackupChainLink
  readonly topics: number
  readonly records: number
  /** The size of all parts together. */
  readonly bytes: number
  readonly parts: readonly ArchivePartFile[]
  /** The place of the final manifest in the last part, and the SHA-256 of its JSON. */
  readonly manifest: {
    readonly offset: number
    readonly length: number
    readonly bytes: number
    readonly sha256: string
  }
  /**
   * The latest record timestamp of all partitions, or -1 if there is no record. With it, kdr can find expired backups
   * without opening them.
   */
  readonly max_timestamp: number
  /**
   * Only in a listing, never in the file: the number of backups that this entry stands for (see read/folds.ts). Its
   * parent, records, bytes and latest timestamp are then those of them all.
   */
  readonly folded?: number
  readonly encrypted: boolean
  /** The number of the manifest's `restarts`, if it has any. Only `kdr-archive/3` has this field. */
  readonly restarted_topics?: number
}

/** Returns whether the archive may have `restarts`. The manifest file of `kdr-archive/2` does not say. */
export const mayHaveRestarts = ({ format, restarted_topics }: BackupManifest): boolean =>
  restarted_topics !== undefined || format === 'kdr-archive/2'
