// Types that `kdr recover topic` and `kdr recover offsets` share: their options, their backup store and their reports.
import type { CreateBackupOptions } from '../backup/create/options.ts'
import type { BackupStatus } from '../backup/format/manifest.ts'
import type { OpenedStore } from '../backup/read/opened-store.ts'
import type { PurgeSummary } from '../backup/recover/purged-records.ts'
import type { RestoreOptions } from '../backup/restore/options.ts'
import type { BackupStore } from '../ports/backup-store.ts'
import type { Instant } from '../units.ts'

/** The options of a recovery. They are written to the journal, so they must contain no secrets. */
export interface DataRecoveryOptions {
  /** The store as the operator names it; a resumed run opens it again. */
  readonly store: string
  /** The name of the group, or of the first topic. */
  readonly name: string
  /** The names of all topics, if there are several. */
  readonly topics?: readonly string[]
  /**
   * If set, a topic that was gone by then does not come back. Without a name, kdr finds the topics that were deleted
   * since then before the run begins, and fills in their names.
   */
  readonly deletedSince?: Instant
  /** The backup that the operator has named, or null if kdr chooses one. */
  readonly backup: string | null
  readonly toTime: Instant | null
  /**
   * The records that Kafka had already deleted from the old topic, for example by retention, are not restored. If this
   * is set, the operator accepts that also for records that a group had not read.
   */
  readonly retainedOnly?: true
  /** If set, the topic keeps its records, and gets back those that Kafka has deleted at the start of its logs. */
  readonly restorePurged?: true
  /** If set, the topics get their retention back although it deletes restored records. */
  readonly restoreRetention?: true
  readonly leftRetention?: NonNullable<RestoreOptions['leftRetention']>
  readonly suspendedRetention?: NonNullable<RestoreOptions['suspendedRetention']>
  /** If false, kdr creates no ACLs that keep clients away from the topics. */
  readonly fence?: false
  /** The run that has left the offsets of the group to the operator. */
  readonly fromRun?: string
  /**
   * If set, kdr sets back the groups that a loss has left beyond a cut. `baselines` are the saved states and backups
   * with which `kdr assess` has found further ones. `name` is empty for all groups, and `store` if there is none.
   */
  readonly afterLoss?: { readonly baselines: readonly string[] }
}

export const toTopicNames = (topics: readonly string[]): Pick<DataRecoveryOptions, 'name' | 'topics'> => ({
  name: topics[0] ?? '',
  ...(topics.length > 1 && { topics }),
})

export const listNamedTopics = ({ name, topics }: DataRecoveryOptions): readonly string[] => topics ?? [name]

/** Placeholder options, with which kdr can print the tasks of a recovery although no topic or group is named. */
export const NO_DATA_OPTIONS: DataRecoveryOptions = { store: '', name: 'NAME', backup: null, toTime: null }

export interface RecoveryStore extends OpenedStore {
  readonly store: BackupStore
  /** Returns the options with which kdr saves a copy of a topic in this store. */
  saveOptions(): Promise<Pick<CreateBackupOptions, 'encryption' | 'kdrVersion' | 'holder'>>
}

/** Returns the backup store, which is opened at the first call. */
export type RecoveryStoreOpener = () => Promise<RecoveryStore>

/** The id of the task whose result in the journal is the report of the recovery. */
export const DATA_REPORT_TASK_ID = 'report-recovery'
/** The id of the last task, which stops the run if a client has written to a topic before its load. */
export const UNWRITTEN_TOPICS_TASK_ID = 'require-unwritten-topics'

interface CommonReport {
  /** If the status is `incomplete`, `warnings` has the reasons. */
  readonly status: BackupStatus
  readonly warnings: readonly string[]
}

/** Records that were written after the last backup of a topic and deleted with it. */
export interface UnsavedPeriod {
  readonly from: string
  /** The topic was deleted before this time. */
  readonly to: string
  /**
   * The minimum number of offsets that were written in this period, according to a saved survey or to the offsets of
   * groups. It is null if there is neither.
   */
  readonly atLeast: number | null
  /** Whether the store has a damaged backup that may contain these records. */
  readonly damaged: boolean
}

/** What has come back of one topic. */
export interface TopicReport extends CommonReport {
  readonly topic: string
  /** The backups that the records come from, in order. */
  readonly backups: readonly string[]
  /** The backup that kdr made of the topic before deleting it, or null if the topic was empty or did not exist. */
  readonly saved: string | null
  /**
   * The numbers of records: `restored` from the old topic, `appended` from topics that had its name later, and
   * `removed`, which the replaced topic had and which do not come back.
   */
  readonly restored: number
  readonly appended: number
  readonly removed: number
  /** The records of the backup that stay out, because Kafka had deleted them before the topic. */
  readonly leftOut: number
  /** Null without --restore-purged. `restored` counts both the purged records and those that the topic still had. */
  readonly purged: PurgeSummary | null
  readonly unsaved: readonly UnsavedPeriod[]
  /** `repeats` counts the appended records that the group may read a second time, which are all of them. */
  readonly groups: readonly { readonly group: string; readonly repeats: number }[]
}

/** A topic that a run leaves out, and the reason. */
export interface TopicObstacle {
  readonly topic: string
  readonly why: string
}

/**
 * The field `recovery` of `kdr recover topic --output json`; see docs/reference/json.md. A run for one topic also has
 * the fields of its `TopicReport`.
 */
export interface TopicsReport extends CommonReport {
  readonly topics: readonly TopicReport[]
  readonly notRecovered: readonly TopicObstacle[]
  /** The named topics that needed no recovery. */
  readonly intact: readonly string[]
}

/** The field `recovery` of `kdr recover offsets --output json`. */
export interface OffsetsReport extends CommonReport {
  readonly group: string
  readonly source: { readonly kind: 'backup' | 'survey' | 'run'; readonly name: string; readonly at: string }
  readonly offsets: readonly {
    readonly topic: string
    readonly partition: number
    /** The group's offset before the recovery, or null if it had none. */
    readonly before: string | null
    readonly offset: string
  }[]
}

/** The field `recovery` of `kdr recover offsets --after-loss --output json`. */
export interface RepairsReport extends CommonReport {
  readonly repairs: readonly {
    readonly group: string
    /** The runs, saved states and backups that show the cuts. */
    readonly sources: readonly string[]
    /** The number of offsets that the group goes back and that the logs have. */
    readonly repeats: number
    readonly offsets: OffsetsReport['offsets']
  }[]
  /** The groups that kdr has left beyond a cut, because they are only suspected. */
  readonly suspected: readonly string[]
}
