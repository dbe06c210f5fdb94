// The input of an assessment: the earlier state, the current state, and the reports of restores in between.
import type { GoodNews } from '../../model/evidence.ts'
import type { SavedPartition, SavedSurvey } from '../../model/saved-survey.ts'
import type { Trace } from '../../survey/traces.ts'
import type { Instant } from '../../units.ts'

type AgainstKind = 'backup' | 'survey' | 'cluster'

export interface Against {
  readonly kind: AgainstKind
  readonly name: string
  readonly survey: SavedSurvey
}

/** One partition as `kdr backup restore` reported it. */
export interface Restored {
  readonly topic: string
  readonly partition: number
  /** The id of the restored topic, and of the topic that was backed up. */
  readonly topicId: string
  readonly sourceTopicId: string
  /** The next source offset after everything that the backup covers. */
  readonly through: bigint
  /** The number of records before that offset that were not restored. */
  readonly lacking: number
  /** Next offset after the restored records. */
  readonly end: bigint
  /** Timestamp of the latest restored record; null: none. */
  readonly until: Instant | null
  readonly backup: string
  /** The start times of the backup and of the restore. */
  readonly backedUpAt: Instant
  readonly restoredAt: Instant
}

/**
 * `missing`: the topic does not exist. `recreated`: it is a new topic with the same name. `expired`: retention or kafka-delete-records
 * removed the oldest records, which is no loss. `compacted`: complete, except for older values of the same keys.
 */
export type PartitionState = GoodNews<'intact'> | 'truncated' | 'recreated' | 'missing' | 'expired' | 'compacted' | 'offline' | 'not-comparable'

/** The longest period in which the lost records can have been written. */
export interface Span {
  readonly from: Instant
  readonly to: Instant
}

export interface JudgedPartition {
  readonly topic: string
  readonly partition: number
  readonly state: PartitionState
  /** How many offsets the partition had; 0 also if that is not known. */
  readonly offsets: number
  /** null: not known. */
  readonly lost: number | null
  /** `lost` is exact, neither a bound nor an estimate. */
  readonly sure: boolean
  readonly because: string
  /** null: no loss, or its time is not known. */
  readonly span: Span | null
  /** The offset in the current log where the earlier records end; null: all are there, or it is not known. */
  readonly cut: bigint | null
}

/** One earlier partition with everything that kdr knows about it. */
export interface Case {
  readonly against: Against
  readonly was: SavedPartition
  /** null: the partition does not exist. */
  readonly now: SavedPartition | null
  /** This principal may not see all topics, so a topic that is not visible may exist. */
  readonly hidden: boolean
  /** The baseline is of another cluster, which this one may mirror. */
  readonly mirrored: boolean
  readonly lookedAt: Instant
  readonly trace: Trace | null
  readonly restored: Restored | null
}

export type Finding = Omit<JudgedPartition, 'topic' | 'partition' | 'offsets'>
