// Decides how many acknowledged records an unclean election can lose. Every election from outside the ISR and the ELR
// is judged here. The question before the election shows this result, and the ending reads it from the journal.
//
// A record that was acknowledged with acks=all was on at least min.insync.replicas replicas. A "witness" is a replica
// that still has all that it ever acknowledged. If fewer replicas than min.insync.replicas are no witnesses, a witness
// has the record. The best log then has it too, because logs of one epoch are prefixes of each other, and a later epoch
// begins with everything that was committed before.
//
// A log that is still being copied, to a new disk or in a reassignment, looks like any other. So a replica is a witness
// only if a saved state shows it in sync, and its folder is older than that state.
//
// No witness is needed if a replica that Kafka itself would elect is intact, and the new leader has all of its log.
import { pushToGroup } from '../../collections.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import {
  formatPartition,
  getEffectiveMinIsr,
  hasNoElectableReplica,
  listElectableReplicas,
  type PartitionRow,
  type PartitionTable,
} from '../../model/partitions.ts'
import { iterateSavedPartitions, type SavedSurvey } from '../../model/saved-survey.ts'
import { type Instant, minutes } from '../../units.ts'

/** A range for a number of records. `atMost` is null if there is no upper limit. */
export interface RecordCountRange {
  readonly atLeast: number
  readonly atMost: number | null
}

/** A saved state. `nextAt` is when the next one was saved, or else when the recovery began. */
export interface StateBeforeOutage {
  readonly survey: SavedSurvey
  readonly nextAt: Instant
}

/** A partition with a leader, as one saved state has it. A state of an older kdr names no replicas. */
export interface SavedReplicas {
  readonly takenAt: Instant
  readonly nextAt: Instant
  readonly topicId: string | null
  readonly logStart: number
  readonly highWatermark: number
  readonly replicas: readonly number[]
  readonly isr: readonly number[]
}

/** A replica whose files show no sign of lost records. The fields are those of `ReplicaOnDisk`. */
export interface IntactFolder {
  readonly broker: number
  readonly end: number
  readonly createdAt?: Instant
  readonly machineSince: Instant | null
}

export interface ElectionEvidence {
  /** Newest first. */
  readonly saved: readonly SavedReplicas[]
  readonly folders: readonly IntactFolder[]
}

/** Returns what these states say about each partition that had a leader, by its name and newest first. */
export const indexSavedReplicas = (states: readonly StateBeforeOutage[]): ReadonlyMap<string, SavedReplicas[]> => {
  const byPartition = new Map<string, SavedReplicas[]>()
  for (const { survey, nextAt } of states.toSorted((a, b) => b.survey.takenAt - a.survey.takenAt))
    for (const [at, { topic, partition, logStart, highWatermark }] of [...iterateSavedPartitions(survey)].entries()) {
      if (highWatermark === null) continue
      pushToGroup(byPartition, formatPartition({ topic: topic.name, partition }), {
        takenAt: survey.takenAt,
        nextAt,
        topicId: topic.id,
        logStart: Number(logStart ?? highWatermark),
        highWatermark: Number(highWatermark),
        replicas: survey.columns.replicas?.[at] ?? [],
        isr: survey.columns.isr?.[at] ?? [],
      })
    }
  return byPartition
}

/**
 * A disk that was restored from a snapshot keeps the age of its folders, and only a later state shows what it lacks. So
 * the states prove nothing if saving had stopped this long before the outage. `kdr protect` thins out its states to
 * one in 15 min.
 */
const MAX_UNSAVED_MS = minutes(20)

const hasSameBrokers = (a: readonly number[], b: readonly number[]): boolean =>
  a.length === b.length && a.every((id) => b.includes(id))

/** Whether the replica was in sync with this very folder, and has lost nothing since. */
const isWitness = (
  { broker, end, createdAt, machineSince }: IntactFolder,
  saved: readonly SavedReplicas[],
  row: PartitionRow,
): boolean => {
  const lastInSync = saved.find(({ isr }) => isr.includes(broker))
  if (lastInSync === undefined || createdAt === undefined) return false
  const { takenAt, highWatermark } = lastInSync
  return (
    createdAt < takenAt &&
    end >= highWatermark &&
    // A reboot may have taken unflushed records.
    (machineSince ?? 0) < takenAt &&
    // With another assignment, brokers that are no replicas now may have acknowledged a record, or fewer were needed.
    saved.every((state) => state.takenAt < takenAt || hasSameBrokers(state.replicas, row.replicas))
  )
}

export interface ElectionFacts extends ElectionEvidence {
  readonly table: PartitionTable
  readonly row: PartitionRow
  /** The log ends that kdr has compared. */
  readonly logs: readonly { readonly broker: number; readonly end: number | null }[]
  /** The log end offset of the replica that will lead, or null if it is not known yet. */
  readonly end: number | null
  /** Whether that replica has the longest log, with its oldest segments. */
  readonly hasFullestLog: boolean
  /** The partition's high watermark when the run began, or 0. */
  readonly committed: number
}

export interface ElectionLoss {
  /** Records acknowledged with acks=all that the new leader may lack. */
  readonly acknowledged: RecordCountRange
  /** There is no limit only because nothing proves that the live replicas were in sync. */
  readonly lacksProof: boolean
}

/** Whether these brokers include one that was in sync to the end. If Kafka has erased which that was, all are needed. */
const includesLastInSync = (row: PartitionRow, brokers: readonly number[]): boolean =>
  hasNoElectableReplica(row)
    ? row.replicas.every((id) => brokers.includes(id))
    : listElectableReplicas(row)?.some((id) => brokers.includes(id)) === true

/** Counts the acknowledged records that the new leader lacks. There is an upper limit only if it lacks none. */
export const estimateElectionLoss = (facts: ElectionFacts): ElectionLoss => {
  const { table, row, logs, end, hasFullestLog, committed, folders } = facts
  if (end === null) return { acknowledged: { atLeast: 0, atMost: null }, lacksProof: false }

  const topicId = table.topic(row.topic)?.id ?? null
  const saved = facts.saved.filter((state) => topicId !== null && state.topicId === topicId)
  const [newest] = saved
  const lackingSaved = newest === undefined ? 0 : newest.highWatermark - Math.max(end, newest.logStart)
  const atLeast = Math.max(0, committed - end, lackingSaved)
  // If Kafka has erased the electable replicas, min ISR has changed, and may have been 1 before.
  const minIsr = hasNoElectableReplica(row) ? 1 : valueOrSafeChoice(getEffectiveMinIsr(table, row, 'lowest'), 1)
  const areEnough = ({ length }: readonly unknown[]): boolean => row.replicas.length - length < minIsr
  if (atLeast > 0 || !hasFullestLog) return { acknowledged: { atLeast, atMost: null }, lacksProof: false }

  // If the broker reports another end than its files had, they may have been replaced since kdr read them.
  const current = folders.filter((folder) => logs.some((log) => log.broker === folder.broker && log.end === folder.end))
  const contained = current.flatMap((folder) => (folder.end <= end ? folder.broker : []))
  const isRecent = newest !== undefined && newest.nextAt - newest.takenAt <= MAX_UNSAVED_MS
  const isProven =
    includesLastInSync(row, contained) ||
    (isRecent && areEnough(current.filter((folder) => isWitness(folder, saved, row))))
  return { acknowledged: { atLeast: 0, atMost: isProven ? 0 : null }, lacksProof: !isProven && areEnough(logs) }
}
