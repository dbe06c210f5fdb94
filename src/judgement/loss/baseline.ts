// Builds the "baseline" of a run: the state of partitions and disks that kdr writes to the run's journal before it
// changes anything. After the recovery, measure.ts compares the leaders with the baseline to count the lost records.
//
// A "copy" is the log of a partition on one broker's disk, and a "whole" copy lacks no record of any other. A "mark"
// records how far a log reached.
import { formatPartitionRanges } from '../../engine/accepted-loss.ts'
import { isKnownTrue } from '../../model/known.ts'
import { formatPartition, type PartitionRow, type PartitionTable } from '../../model/partitions.ts'
import type { Instant } from '../../units.ts'
import { sortIds } from '../findings.ts'
import {
  compareLogEnds,
  findCommonEndOffset,
  getLastRecordEpoch,
  hasRebooted,
  listEmptiedCopies,
  type ReplicaComparison,
  type ReplicaCopy,
} from './compare-replicas.ts'
import { listRecreatedCopies } from './folder-identity.ts'

/** How far one log reached. */
export interface BaselineLogMark {
  /** The leader epoch of its last record. */
  readonly epoch: number
  /** The offset of the first record of that epoch, or null if it is not known. */
  readonly start: number | null
  /** The records below this offset were acknowledged. */
  readonly committed: number
  /** The records from `committed` up to here may have been acknowledged. */
  readonly end: number
}

/** A partition as the disks had it. */
export interface PartitionBaseline {
  readonly topicId: string | null
  /** The leader epoch according to the controller, or null if it is not known. */
  readonly leaderEpoch: number | null
  /** The latest leader epoch that any disk knows, or -1 if they know none. */
  readonly diskEpoch: number
  readonly marks: readonly BaselineLogMark[]
  /** The highest log start offset that a disk had saved, or null if none had one. */
  readonly logStart: number | null
  /** The offset from which Kafka should have every record, if a disk lacked old ones. Older journals lack it. */
  readonly oldestOffset: number | null
  /** The highest log end offset of any disk. Without the ISR, the marks may end before it. */
  readonly longestEnd: number
  /** The number of acknowledged records that no disk had any more. */
  readonly missing: number
  /** How many replicas may have lost records that no disk shows. Null if the marks do not cover all replicas. */
  readonly damaged: number | null
  /** No in-sync replica has kept its page cache: the machines have rebooted or are lost. */
  readonly machinesFailed: boolean
  /** The last known ISR if all its brokers had lost their disks, and otherwise empty. */
  readonly lostIsr: readonly number[]
}

/** Which in-sync replicas of each partition were running. */
export interface IsrBaseline {
  readonly topics: readonly { readonly name: string; readonly id: string | null; readonly unclean: boolean }[]
  /**
   * The partitions, grouped by the brokers that had them in sync. `partitions` has one text for each topic, with ranges
   * of partitions in the syntax of `--accept-loss`.
   */
  readonly groups: readonly { readonly brokers: readonly number[]; readonly partitions: readonly string[] }[]
}

/** What a run records before it changes anything, and again before brokers start. */
export interface RecordLossBaseline {
  /** When the baseline was taken. Older journals lack this field. */
  readonly takenAt: Instant
  /** The processes of brokers that were running. */
  readonly processes: readonly { readonly member: string; readonly uid: string }[]
  /** The running in-sync replicas. Null if the partitions could not be read, or if an earlier baseline has them. */
  readonly inSync: IsrBaseline | null
  /** What the disks had, by partition name. */
  readonly ends: Readonly<Record<string, PartitionBaseline>>
}

const migratePartitionBaseline = (journalled: Pick<PartitionBaseline, 'marks'>) => ({
  logStart: null,
  longestEnd: Math.max(0, ...journalled.marks.map(({ end }) => end)),
  machinesFailed: false,
  lostIsr: [],
  ...journalled,
})

/**
 * Adds the fields that the journals of older releases lack. `takenAt` and `oldestOffset` stay missing, because the
 * other fields do not show them.
 */
export const migrateBaseline = (journalled: unknown): RecordLossBaseline => {
  const baseline = journalled as RecordLossBaseline
  const ends = Object.entries(baseline.ends).map(([name, partition]) => [name, migratePartitionBaseline(partition)])
  return { ...baseline, ends: Object.fromEntries(ends) }
}

/** Groups all partitions by their running in-sync replicas, which `inSync` returns. */
export const buildIsrBaseline = (
  table: PartitionTable,
  inSync: (row: PartitionRow) => readonly number[],
): IsrBaseline => {
  const groups = new Map<string, { brokers: readonly number[]; partitions: string[] }>()
  for (const row of table.rows()) {
    const brokers = sortIds(inSync(row))
    const group = groups.get(brokers.join()) ?? { brokers, partitions: [] }
    group.partitions.push(formatPartition(row))
    groups.set(brokers.join(), group)
  }

  return {
    topics: table.topics.map(({ name, id, uncleanElection }) => ({ name, id, unclean: isKnownTrue(uncleanElection) })),
    groups: [...groups.values()].map(({ brokers, partitions }) => ({
      brokers,
      partitions: formatPartitionRanges(partitions),
    })),
  }
}

/** Returns a list with the mark of this copy. The list is empty if the log is empty or its epoch cannot be read. */
const toLogMark = (copy: ReplicaCopy, committed: number, end: number): readonly BaselineLogMark[] => {
  const lastEpoch = getLastRecordEpoch(copy) ?? copy.epoch
  if (end === 0 || lastEpoch === null) return []
  return [
    {
      epoch: lastEpoch,
      start: lastEpoch === copy.epoch ? copy.epochStart : null,
      committed: Math.min(committed, end),
      end,
    },
  ]
}

/**
 * Whether the in-sync replicas may all have lost their page cache. That matters because Kafka acknowledges records
 * before they are flushed. A broker that has no copy and is not listed in `unread` has lost its disk. `eligible` are
 * the brokers that Kafka may elect; if they are not known, all replicas count.
 */
const didMachinesFail = ({ eligible, replicas, copies, unread }: ReplicaComparison): boolean => {
  const inSync = (eligible?.length ? eligible : replicas).map((broker) => {
    const copy = copies.find((each) => each.broker === broker)
    return { hasFailed: copy ? hasRebooted(copy) : !unread.includes(broker), isDamaged: Boolean(copy?.damage) }
  })
  return inSync.some(({ hasFailed }) => hasFailed) && inSync.every(({ hasFailed, isDamaged }) => hasFailed || isDamaged)
}

/** Lists the copies that show no sign of lost records. */
const listSoundCopies = (compared: ReplicaComparison): readonly ReplicaCopy[] => {
  const { copies, eligible, behind } = compared
  const recreated = [...listRecreatedCopies(compared), ...listEmptiedCopies(compared)]
  return copies.filter(
    (copy) =>
      copy.damage === null &&
      !hasRebooted(copy) &&
      !recreated.includes(copy) &&
      (eligible === null || !behind.some((each) => each.copy === copy && each.lost)),
  )
}

/** Lists the witnesses of a replicated partition: the brokers whose disks kdr relies on to count its lost records. */
export const listWitnesses = (compared: ReplicaComparison): readonly number[] =>
  compared.replicas.length > 1 ? listSoundCopies(compared).map(({ broker }) => broker) : []

/** Lists the copies that show no sign of lost records, on disks that have lost no other writes either. */
export const listIntactCopies = (compared: ReplicaComparison): readonly ReplicaCopy[] =>
  listSoundCopies(compared).filter(({ hasLostWrites }) => !hasLostWrites)

/**
 * Builds the baseline of a partition that has no running in-sync replica. Every whole copy has all acknowledged
 * records, so the mark ends where the whole copies stop agreeing.
 *
 * `olderDisks` are the brokers whose disks may have been restored from snapshots. Their copies count as undamaged only
 * if another broker has an undamaged copy too.
 */
export const buildPartitionBaseline = (
  compared: ReplicaComparison,
  olderDisks: readonly number[] = [],
): PartitionBaseline => {
  const { topicId, leaderEpoch, replicas, eligible, copies, unread, whole, committed, missing } = compared
  const [shortest] = [...whole].sort(compareLogEnds)
  // If no copy is whole, the logs disagree, and each gets a mark of its own.
  const marks =
    shortest === undefined
      ? copies.flatMap((copy) => toLogMark(copy, copy.highWatermark ?? 0, copy.end))
      : toLogMark(shortest, committed, Math.min(...whole.map((copy) => findCommonEndOffset(shortest, copy))))

  const withoutSignOfLoss = listSoundCopies(compared)
  const sound =
    replicas.length > 1 && withoutSignOfLoss.every(({ broker }) => olderDisks.includes(broker)) ? [] : withoutSignOfLoss
  // A sound copy that Kafka may elect was in sync, and so has every acknowledged record. The damage to other copies
  // then hides nothing.
  const unsound = sound.some(({ broker }) => eligible?.includes(broker)) ? 0 : replicas.length - sound.length
  // Kafka erases the eligible replicas when min ISR changes. Its present value then says nothing about the records, so
  // one damaged copy may hide as much as all of them. So may an older disk, which may have been the last in sync.
  const mayHideRecords = unsound > 0 || copies.some(({ broker }) => olderDisks.includes(broker))
  const damaged = eligible?.length === 0 && mayHideRecords ? replicas.length : unsound
  const hasRecordsWithoutMark = marks.length === 0 && copies.some(({ end }) => end > 0)
  const diskEpoch = Math.max(-1, ...copies.map(({ epoch }) => epoch ?? -1))
  const logStarts = copies.flatMap(({ logStart }) => logStart ?? [])

  return {
    topicId,
    leaderEpoch,
    diskEpoch,
    marks,
    logStart: logStarts.length > 0 ? Math.max(...logStarts) : null,
    oldestOffset: compared.oldestOffset,
    longestEnd: Math.max(0, ...copies.map(({ end }) => end)),
    missing,
    damaged: unread.length > 0 || hasRecordsWithoutMark ? null : damaged,
    machinesFailed: didMachinesFail(compared),
    lostIsr: compared.lostIsr,
  }
}

/**
 * Builds the baseline of a partition that has a leader. It marks the committed records on the disks of the stopped
 * brokers, which the leader must have too.
 */
export const buildCommittedBaseline = (
  { topicId, copies }: ReplicaComparison,
  stopped: readonly number[],
): PartitionBaseline => ({
  topicId,
  leaderEpoch: null,
  diskEpoch: -1,
  logStart: null,
  oldestOffset: null,
  longestEnd: 0,
  marks: copies.flatMap((copy) => {
    const committed = stopped.includes(copy.broker) ? Math.min(copy.end, copy.highWatermark ?? 0) : 0
    // The mark keeps the start of its epoch only if that epoch has no committed record. In that case the leader may
    // rightly not know the epoch, and measure.ts needs the start to see that nothing is lost.
    return toLogMark(copy, committed, committed).map((mark) =>
      mark.start !== null && mark.start >= committed ? mark : { ...mark, start: null },
    )
  }),
  missing: 0,
  damaged: null,
  machinesFailed: false,
  lostIsr: [],
})
