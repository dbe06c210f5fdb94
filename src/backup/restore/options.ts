// The types of a restore: its options, the source of its backups, and its report. The options are written to the run's
// journal, from which an interrupted restore is resumed. So they must contain no secrets, and everything that a resume
// needs.
//
// The source is the cluster that was backed up, and the target is the one that the restore writes to.

import { advise, kdr, type Message } from '../../model/advice.ts'
import { formatRestoreFlag, listRestoreOptions, RESTORE_OPTIONS, readFlagValue } from '../../model/restore-flags.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { Instant } from '../../units.ts'
import type { ArchiveReference, BackupStatus } from '../format/manifest.ts'
import type { MetadataPart } from '../format/stored-reasons.ts'
import type { EarlyDeletion } from '../history/early-deletions.ts'
import type { SuspendedRetention } from '../history/past-retention.ts'
import type { ChainGap } from '../read/links.ts'
import type { BackupArchive } from '../read/read-archive.ts'
import type { VerifyProgressListener } from '../read/verify-file.ts'

export interface RestoreOptions {
  /** The location of the backup store, as the operator gave it. A resumed run opens it again from this. */
  readonly store: string
  /** The exact name, never `latest` or a path. */
  readonly name: string
  readonly what: 'metadata' | 'data' | 'all'
  /** Globs of the topics to restore. An empty list means every topic of the backup. */
  readonly topics: readonly string[]
  /** Globs of the topics to restore and open to clients before the others, from the flags or the configuration. */
  readonly first?: readonly string[]
  /** Globs of the topics whose records are left for a later restore. */
  readonly excludeTopics?: readonly string[]
  /** Restores `orders` as `<prefix>orders`. */
  readonly topicPrefix: string | null
  /** Restores only records from this time on. It needs `topicPrefix`, because the result is only a part of a topic. */
  readonly fromTime?: Instant
  /** Restores only records up to this time. */
  readonly toTime: Instant | null
  /** The other backups that the restore reads. A run without this field follows the rules of kdr 0.6.0. */
  readonly sources?: RestoreSources
  /** A backup of an earlier chain, from which some topics come. Only runs of kdr 0.6.0 and older have one. */
  readonly earlier?: string
  /** What to do with topics that already have records: refuse the restore, or delete and recreate them. */
  readonly existing: 'refuse' | 'recreate'
  /** `auto` preserves the offsets if kdr can do so exactly. `mapped` gives the records new offsets. */
  readonly offsets: 'auto' | 'mapped'
  /** Replaces the replication factor of the backup; null keeps it. */
  readonly replicationFactor: number | null
  readonly bytesPerSecond: number | null
  /**
   * Whether the operator accepts an archive of kdr's predecessor, kafka-backup-script.sh, which has the records only as
   * text.
   */
  readonly acceptLossy: boolean
  /** Whether to restore the committed offsets of consumer groups. */
  readonly groups: boolean
  /**
   * The topics and records that only earlier backups have, and that may have been lost in the disaster. Any entry makes
   * the restore incomplete.
   */
  readonly earlierTopics?: readonly NotRestoredItem[]
  /** Further topics and records that only other backups of the store have. */
  readonly otherBackups?: readonly NotRestoredItem[]
  /** Leaves out the records that Kafka had deleted by the restored moment. --restore-purged turns it off. */
  readonly retainedOnly?: boolean | undefined
  /**
   * Whether the operator has accepted with --retained-only that records which were deleted early stay out. A run of kdr
   * 0.11.0 or older lacks the field, and accepts it.
   */
  readonly acceptsEmptied?: boolean
  /** The topics of which the store has records that were deleted early. */
  readonly earlyDeletions?: readonly EarlyDeletion[]
  /** Restores the remaining archives of a chain that lacks some. */
  readonly allowGaps?: true | undefined
  /** Turns the retention of the topics back on without asking, even if restored records then expire at once. */
  readonly restoreRetention?: true
  /** Turns off the restore's fence. By default, kdr sets it on a rebuilt cluster where it can. */
  readonly fence?: false
  /** The operator confirms that the Kafka Connect workers outside the platform are stopped. */
  readonly connectStopped?: true
  /** The operator confirms that every Kafka Streams instance starts with an empty state directory. */
  readonly streamsStateEmpty?: true
  /** Reads every byte of the chain before the first change, even if it is verified. */
  readonly verifyFirst?: true
  /** Loads the topic of the Schema Registry like any other, and neither adds nor checks schemas. Drills use this. */
  readonly ignoresSchemas?: true
  /**
   * Whether the restore is part of `kdr recover topic`. That command lacks most flags of a restore, so kdr's advice
   * must not mention them.
   */
  readonly isTopicRecovery?: boolean
  /** Set while the restore of retention opens its backup, so that advice repeats that command. */
  readonly isRetentionOnly?: true
  /** The retention settings that earlier runs have left off, by topic id, or by name without an id. */
  readonly leftRetention?: Readonly<Record<string, Readonly<Record<string, string | null>>>>
  /** Every retention that runs have left off, even if it was turned on since. */
  readonly suspendedRetention?: SuspendedRetention
  /** The rates of earlier loads from this store, newest first. Without this field, the plan has no forecast. */
  readonly measuredLoads?: readonly MeasuredLoad[]
  /** The number of workers that load the records together. The default is one. */
  readonly shards?: number
  /** If this is set, Kubernetes pods load all records, and the kdr that coordinates them loads none. */
  readonly pods?: RestorePodOptions
}

export interface RestoreSources {
  /** The last backup of the chain that was active at `toTime`, if the restore has that option. */
  readonly active?: string
  /** The last backup of the chain that continues it, if the active chain ends before `toTime`. */
  readonly next?: string
  /** Why kdr cannot use the backups from right before `toTime`. */
  readonly unusable?: string
  /** Set with `fromTime`. A window without this field follows the rules of kdr 0.11.0. */
  readonly window?: WindowSources
  /** The backups of other chains that have metadata which these lack, oldest first. */
  readonly lenders: readonly string[]
  /** kdr judges by this time which records would expire, so that a resume chooses the same settings. */
  readonly chosenAt: Instant
}

/** What a window of time reads besides the chain of its backup. */
export interface WindowSources {
  /** The last backup of each other chain that may have records of the window. */
  readonly chains: readonly string[]
  /** The damaged backups that may have some too. */
  readonly unreadable: readonly string[]
}

/** A part of the metadata that the restored backup lacks. */
export interface BorrowedPart {
  readonly part: MetadataPart
  /** The topics or groups. The list is empty for the whole part. */
  readonly names: readonly string[]
  /** The backup that supplies the part, or null if none has it. */
  readonly from: { readonly name: string; readonly date: string } | null
}

/** How fast one restore has loaded its records, without --rate and without a pause. */
export interface MeasuredLoad {
  readonly run: string
  /** When it ran (RFC 3339). */
  readonly at: string
  readonly bytes: number
  /** The weight of these bytes (see `computeLoadWeight`), or null if an older kdr has loaded them. */
  readonly weight: number | null
  readonly seconds: number
  readonly workers: number
  /**
   * The rate at which it wrote the empty records that give the real ones their old offsets, or null if it wrote too few
   * of them.
   */
  readonly offsetsPerSecond: number | null
}

/** What a resumed run needs to start the pods again. */
export interface RestorePodOptions {
  readonly workers: number
  /** The image, the secret and the volume claim as the flags name them. null stands for the default. */
  readonly image: string | null
  readonly secret: string | null
  readonly claim: string | null
  /** The user id of the pods. By default, it is the one that the namespace demands. */
  readonly runAs?: number | 'auto'
  readonly cpuLimit?: string
  /** The value of --mesh, which says whether the pods get the sidecar of a service mesh. */
  readonly mesh?: string
}

/** The options that no flag sets: kdr reads them from the store, or they depend on who runs the restore. */
type StoreOption =
  | 'store'
  | 'sources'
  | 'earlier'
  | 'earlierTopics'
  | 'otherBackups'
  | 'measuredLoads'
  | 'leftRetention'
  | 'suspendedRetention'
  | 'earlyDeletions'
type CallerOption = 'what' | 'ignoresSchemas' | 'isTopicRecovery' | 'isRetentionOnly'

// Every other option needs a row in the table of flags.
RESTORE_OPTIONS satisfies Record<
  Exclude<keyof (RestoreOptions & RestorePodOptions), StoreOption | CallerOption>,
  unknown
>

/** The options to restore a whole cluster as its backup saw it. */
export const DEFAULT_RESTORE_OPTIONS: Omit<RestoreOptions, 'store' | 'name' | 'topics'> = {
  what: 'all',
  topicPrefix: null,
  toTime: null,
  existing: 'refuse',
  offsets: 'auto',
  replicationFactor: null,
  bytesPerSecond: null,
  acceptLossy: false,
  groups: true,
  retainedOnly: true,
  acceptsEmptied: false,
}

export interface ChosenBackup {
  readonly name: string
  /** The archives, full backup first, with the digest of each manifest. */
  readonly archives: readonly { readonly name: string; readonly sha256: string }[]
  readonly status: BackupStatus
  /** The reasons why the backup is incomplete. */
  readonly incomplete: readonly string[]
  /** What the backup lacks if it is a text archive from the backup script that kdr replaces. Otherwise null. */
  readonly lossy: string | null
  readonly date: string
  readonly gaps: readonly ChainGap[]
  readonly borrowed: readonly BorrowedPart[]
  /** The topics whose compaction kdr postpones, because their settings are borrowed. */
  readonly postponed: readonly string[]
  /** What the backup was made of. Null if kdr 0.5.0 or older has chosen it. */
  readonly scope: 'cluster' | 'some-topics' | 'saved-copy' | null
}

/** One archive of a chain. */
export type RestoreArchive = BackupArchive

/** Topics that a restore to `toTime` takes from an earlier archive, which `name` and `date` identify. */
export interface RewoundTopics {
  readonly name: string
  readonly date: string
  readonly topics: readonly string[]
  /** The number of their records from before `toTime` that only later archives have. */
  readonly skippedRecords: number
  /**
   * Whether there were backups closer to `toTime`, which can no longer be restored on their own because they were
   * merged with later ones.
   */
  readonly isMerged: boolean
}

/** The records in a chain that Kafka had already deleted by the restored moment. */
export interface DeletedRecords {
  readonly topics: readonly string[]
  readonly records: number
  readonly bytes: number
  /**
   * Whether the counts are exact. They are estimates if a log start offset lies inside a stored piece of the log (a
   * segment) that has offsets without records.
   */
  readonly isExact: boolean
}

/** Those records in one partition. They lie before the offset `end`. */
export interface DeletedRange extends TopicPartition, Omit<DeletedRecords, 'topics'> {
  readonly end: bigint
  /** None of them has a later timestamp. */
  readonly maxTimestamp: number
}

/** The deleted records that a restore leaves out. */
export interface LeftOutRecords extends DeletedRecords {
  /** The topics that come back without any record. */
  readonly emptied: readonly string[]
  /** The emptied topics whose records were not yet past their retention. */
  readonly unexpired: readonly string[]
  /** How many of the left-out records of each topic were deleted early. */
  readonly early: readonly { readonly topic: string; readonly records: number }[]
  /** The groups that had not read all of these records. */
  readonly unreadBy: readonly string[]
}

export interface PrecheckRequest {
  readonly archives: readonly RestoreArchive[]
  /** The topics whose records to read, or `all` for every byte. */
  readonly topics: readonly string[] | 'all'
  /** Whether to skip the archives that the store records as recently verified. */
  readonly skipsVerified: boolean
}

/** The precheck, which reads archives before a restore changes anything, so that damage is found early. */
export interface ChainPrecheck {
  /** Returns whether `run` would read anything. */
  isNeeded(request: PrecheckRequest, signal: AbortSignal): Promise<boolean>
  /** Reads the archives. Throws `archive-corrupt` and the store's errors. */
  run(request: PrecheckRequest, progress: VerifyProgressListener, signal: AbortSignal): Promise<void>
}

export interface RestoreChain {
  /** The full backup first, the requested one last. */
  readonly archives: readonly RestoreArchive[]
  /** The archives before the restore has adapted them, for the closing comparison. A moment has none. */
  readonly asStored?: readonly RestoreArchive[]
  /** What the backup lacks if it is an archive of kafka-backup-script.sh, or null for a backup of kdr. */
  readonly lossy: string | null
  /** The missing archives, each with the chosen topics that lack records. It is set only with `allowGaps`. */
  readonly gaps?: readonly ChainGap[]
  /** The topics that come from an earlier archive because of `toTime` (see moment/rewind.ts). */
  readonly rewound?: RewoundTopics
  /** These topics would need an earlier archive for `toTime`, but the chain has none. */
  readonly unrewound?: readonly string[]
  readonly moment?: {
    /** The records of that moment that may be missing. Each item makes the restore incomplete. */
    readonly missing: readonly NotRestoredItem[]
    /** The records after the last backup, if the moment is later. */
    readonly afterLastBackup: NotRestoredItem | null
    /** What may differ from that moment without costing a record. */
    readonly differences: readonly NotRestoredItem[]
  }
  /**
   * For a topic with records of a deleted topic, the last archive with each life of its name. ACLs often go with their
   * topic, so the newest ones do not say who might read these records.
   */
  readonly formerLives?: readonly { readonly topic: string; readonly archive: RestoreArchive }[]
  readonly borrowed?: readonly BorrowedPart[]
  /** The topics whose settings are from another time than their records, so that they must delete none unasked. */
  readonly unprovenSettings?: ReadonlySet<string>
  /** The topics with borrowed settings whose compaction is postponed. */
  readonly postponed?: readonly string[]
  /** What Kafka had deleted by the restored moment. With `retainedOnly`, `archives` no longer has it. */
  readonly deleted?: readonly DeletedRange[]
  /** The topics that get deleted records back, each with the retention settings that were more generous before. */
  readonly rescued?: ReadonlyMap<string, EarlyDeletion['formerRetention']>
  /** The check to run before the first change. It is missing if opening the chain has already read its records. */
  readonly precheck?: ChainPrecheck
}

/**
 * Opens chains of backups. Has the key, and checks every link of the chain. Throws `chain-broken`, `archive-corrupt`,
 * `no-such-backup`, `wrong-key`.
 */
export interface ArchiveSource {
  /**
   * Opens the chain of the backup `name`. `chosen` has the archives that the run began with. As long as they exist,
   * they are used instead of a merged archive that has replaced them.
   */
  open(
    name: string,
    progress: VerifyProgressListener,
    signal: AbortSignal,
    chosen?: readonly ArchiveReference[],
    allowGaps?: boolean,
  ): Promise<RestoreChain>
}

/**
 * Returns the advice for topics that a client has written to during their restore. The operator must stop that client
 * first. The command names a single topic, and so keeps the choices of a recovery of that topic.
 */
export const adviseOnForeignRecords = ([topic = 'NAME', ...more]: readonly string[]): Message =>
  advise`${kdr('recover', 'topic', more.length === 0 ? topic : 'NAME')} keeps its records, a restore with --existing recreate deletes them`

/** Returns the command that gives the topics without a retention the one that they have in this backup. */
export const formatRetentionCommand = (
  options: Pick<RestoreOptions, 'name' | 'toTime'> & Partial<RestoreOptions>,
): Message =>
  kdr(
    'backup',
    'restore',
    options.name,
    'retention',
    ...formatRestoreFlag(options, 'topics'),
    ...formatRestoreFlag(options, 'toTime'),
    ...formatRestoreFlag(options, 'topicPrefix'),
    ...formatRestoreFlag(options, 'allowGaps'),
  )

/** Returns the command that restores these topics from the same backup, and with the same choices. */
export const formatRestoreOfTopics = (
  options: RestoreOptions,
  what: RestoreOptions['what'],
  globs: readonly string[],
  ...more: readonly string[]
): Message => {
  const flags = ['topics' as const, ...listRestoreOptions(({ advice }) => advice === 'always')]
    .filter((name) => readFlagValue(options, name) !== readFlagValue(DEFAULT_RESTORE_OPTIONS, name))
    .flatMap((name) => formatRestoreFlag({ ...options, topics: globs }, name))
  return kdr('backup', 'restore', options.name, what, ...flags, ...more, '--store', options.store)
}

export interface NotRestoredItem {
  /** The item, such as `user alice`, `topic orders: message.format.version` or `group billing`. */
  readonly what: string
  readonly why: Message
}

export interface RestoredPartition {
  /** The name of the topic in the target. */
  readonly topic: string
  readonly partition: number
  readonly offsets: 'preserved' | 'mapped'
  /** The offset of its first record in the target. */
  readonly base: string
  readonly records: number
  /**
   * The id of its topic in the target, and that of the original topic. Reports of an older kdr lack this field and the
   * following ones.
   */
  readonly topicId: string | null
  readonly sourceTopicId: string | null
  /** The end of the backup, as an offset of the source. */
  readonly through: string
  /** The number of earlier records that were not restored: missing in the backup, or after `--to-time`. */
  readonly lacking: number
  /** The timestamp of its latest record in milliseconds, or -1 without records. */
  readonly until: number
}

/** The document of `kdr backup restore --output json`; see docs/reference/json.md. */
export interface RestoreReport {
  readonly schema: 'kdr/restore/1'
  readonly name: string
  readonly what: RestoreOptions['what']
  /**
   * `incomplete` means that the backup is incomplete, or records of an earlier restore were deleted since, or a running
   * group has another offset, or an application may be in a state that it never had. `empty` means that there was no
   * topic to restore.
   */
  readonly status: BackupStatus
  readonly topics: number
  readonly records: number
  /** At least this many of these records are beyond their topic's retention; missing in reports of an older kdr. */
  readonly expiring: number
  /** Null if the restore has left out no record that Kafka had deleted; missing in reports of an older kdr. */
  readonly leftOut: LeftOutRecords | null
  /** `preserved` only if every partition has its old offsets. */
  readonly offsets: 'preserved' | 'mapped'
  readonly groups: number
  readonly partitions: readonly RestoredPartition[]
  /** When the backup began; missing in reports of an older kdr. */
  readonly backedUpAt: string
  readonly notRestored: readonly NotRestoredItem[]
  /** The applications and topics that may be in a state that they never had; missing in reports of an older kdr. */
  readonly inconsistent: readonly string[]
  /**
   * A Kubernetes operator such as Strimzi may undo what kdr has restored. Such items come first in `notRestored`, and
   * this is their number. The field is missing in reports of an older kdr.
   */
  readonly undone: number
}

/**
 * The id of the step of a run that produces the `RestoreReport`. The report is in the field `target` of that step's
 * result.
 */
export const RESTORE_REPORT_TASK_ID = 'report-restore'
