// The loss of acknowledged records (acks=all) in a recovery. It is a subtraction: where a log ended before, less where the same leader epoch
// ends afterwards, so that new records hide nothing. Only a partition whose replica in sync has served throughout needs no numbers.
import { partitionsIn, rangesOf } from '../../engine/loss.ts'
import { describeEvidence, examined } from '../../model/evidence.ts'
import { isKnownFalse, isKnownTrue, type Known, known, unknown } from '../../model/known.ts'
import { minIsrOf, type PartitionRow, type PartitionTable, partitionName } from '../../model/partitions.ts'
import { memberOfBroker, type Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { few } from '../diagnosis/evidence.ts'
import type { Comparison } from './compare.ts'
import { type Copy, commonEnd, compareReach, lastEpoch } from './copies.ts'

/** How far one log reached. */
interface LogMark {
  /** The leader epoch of its last record. */
  readonly epoch: number
  /** The offset of the first record of that epoch; null: not known. */
  readonly start: number | null
  /** The records below were acknowledged. */
  readonly committed: number
  /** The records from `committed` up to here may have been acknowledged. */
  readonly end: number
}

/** A partition as the disks had it. */
export interface EndsBefore {
  readonly topicId: string | null
  /** The leader epoch by the controller; null: not known. */
  readonly leaderEpoch: number | null
  /** The latest leader epoch that any disk knows; -1: none. */
  readonly diskEpoch: number
  readonly marks: readonly LogMark[]
  /** Acknowledged records that no disk had any more. */
  readonly missing: number
  /** How many replicas may have lost records that no disk shows; null: the marks do not cover all replicas. */
  readonly damaged: number | null
}

/** The partitions with their replicas in sync that were running. */
export interface InSyncBefore {
  readonly topics: readonly { readonly name: string; readonly id: string | null; readonly unclean: boolean }[]
  /** `partitions`: as for `--accept-loss`, one text for each topic. */
  readonly groups: readonly { readonly brokers: readonly number[]; readonly partitions: readonly string[] }[]
}

/** What a run records before it changes anything, and again before brokers start. */
export interface Baseline {
  /** The processes of brokers that were running. */
  readonly processes: readonly { readonly member: string; readonly uid: string }[]
  /** null: there was no partition table, or an earlier baseline has it. */
  readonly inSync: InSyncBefore | null
  /** By partition name. */
  readonly ends: Readonly<Record<string, EndsBefore>>
}

/** `inSync`: the running replicas in sync of a partition. */
export const recordInSync = (table: PartitionTable, inSync: (row: PartitionRow) => readonly number[]): InSyncBefore => {
  const groups = new Map<string, { brokers: readonly number[]; partitions: string[] }>()
  for (const row of table.rows()) {
    const brokers = [...inSync(row)].sort((a, b) => a - b)
    const group = groups.get(brokers.join()) ?? { brokers, partitions: [] }
    group.partitions.push(partitionName(row))
    groups.set(brokers.join(), group)
  }
  return {
    topics: table.topics.map(({ name, id, uncleanElection }) => ({ name, id, unclean: isKnownTrue(uncleanElection) })),
    groups: [...groups.values()].map(({ brokers, partitions }) => ({ brokers, partitions: rangesOf(partitions) })),
  }
}

/** No mark for an empty log, and for one whose epoch cannot be read. */
const markOf = (copy: Copy, committed: number, end: number): readonly LogMark[] => {
  const epoch = lastEpoch(copy) ?? copy.epoch
  if (end === 0 || epoch === null) return []
  return [{ epoch, start: epoch === copy.epoch ? copy.epochStart : null, committed: Math.min(committed, end), end }]
}

/** Every whole copy has every acknowledged record, so none is beyond what they have in common. */
export const recordEnds = ({ topicId, leaderEpoch, replicas, eligible, copies, unread, whole, behind, committed, missing }: Comparison): EndsBefore => {
  const [shortest] = [...whole].sort(compareReach)
  const marks =
    shortest === undefined
      ? copies.flatMap((copy) => markOf(copy, copy.highWatermark ?? 0, copy.end))
      : markOf(shortest, committed, Math.min(...whole.map((copy) => commonEnd(shortest, copy))))
  const isSound = (copy: Copy): boolean => copy.damage === null && (eligible === null || !behind.some((each) => each.copy === copy && each.lost))
  const sound = copies.filter(isSound)
  const damaged = sound.some(({ broker }) => eligible?.includes(broker)) ? 0 : replicas.length - sound.length
  const unmarked = marks.length === 0 && copies.some(({ end }) => end > 0)
  const diskEpoch = Math.max(-1, ...copies.map(({ epoch }) => epoch ?? -1))
  return { topicId, leaderEpoch, diskEpoch, marks, missing, damaged: unread.length > 0 || unmarked ? null : damaged }
}

/** For a partition with a leader: the committed records on the disk of a stopped broker, which the leader must have too. */
export const recordCommitted = ({ topicId, copies }: Comparison, stopped: readonly number[]): EndsBefore => ({
  topicId,
  leaderEpoch: null,
  diskEpoch: -1,
  marks: copies.flatMap((copy) => {
    const committed = stopped.includes(copy.broker) ? Math.min(copy.end, copy.highWatermark ?? 0) : 0
    return markOf(copy, committed, committed).map((mark) => ({ ...mark, start: null }))
  }),
  missing: 0,
  damaged: null,
})

/** The leader's answer to OffsetForLeaderEpoch: the epoch that was asked for or the next lower one, and where it ends. */
export interface EpochEnd {
  readonly epoch: number
  readonly end: number
}

/** By `epochKey`. Questions without an answer are left out. */
export type EpochEnds = ReadonlyMap<string, EpochEnd>

export const epochKey = (name: string, epoch: number): string => `${name} ${epoch}`

/** How far the leader has the records of a mark; null: it lacks their epoch, and kdr does not know where that began. */
const keptOf = ({ epoch, start, committed }: LogMark, after: EpochEnd): number | null => {
  if (after.epoch >= epoch) return after.end
  if (start !== null) return Math.min(after.end, start)
  return after.end < committed ? after.end : null
}

/** Lost records, or why their number is not known. */
type Outcome = { readonly lost: number; readonly doubt: string | null }

/** `isServed`: a replica in sync has served throughout, so records that it lacks beyond a checkpoint were never acknowledged. */
const subtract = (name: string, { marks, missing }: EndsBefore, after: EpochEnds, isServed: boolean): Outcome => {
  let [lost, cut] = [0, 0]
  for (const mark of marks) {
    const answer = after.get(epochKey(name, mark.epoch))
    const kept = answer === undefined ? null : keptOf(mark, answer)
    if (kept === null) return { lost: missing, doubt: `the leader of ${name} did not say where leader epoch ${mark.epoch} ends` }
    lost = Math.max(lost, mark.committed - kept)
    cut = Math.max(cut, mark.end - Math.max(kept, mark.committed))
  }
  return { lost: lost + missing, doubt: cut > 0 && !isServed ? `${name} lost its last ${plural(cut, 'record')}, which may have been acknowledged` : null }
}

export interface LossFacts {
  readonly baselines: readonly Baseline[]
  readonly after: EpochEnds
  /** Topics that had unclean election on after the first baseline. */
  readonly uncleanSeen: readonly string[]
  /** Topics that kdr itself creates and deletes. */
  readonly isOwnTopic: (topic: string) => boolean
}

const BY_DISKS = 'compared with the disks'

/** A record acknowledged with acks=all was on min.insync.replicas disks. If fewer than that are damaged, one of the others shows it. */
const judgeByDisks = (table: PartitionTable, row: PartitionRow, recorded: readonly EndsBefore[], outcome: Outcome): Outcome => {
  const name = partitionName(row)
  const damaged = recorded.flatMap((each) => each.damaged ?? [])
  if (damaged.length === 0) return { ...outcome, doubt: `no replica in sync of ${name} served throughout, and kdr could not read all its disks before` }
  const minIsr = minIsrOf(table, row)
  if (Math.max(...damaged) < (minIsr.known ? minIsr.value : 1)) return outcome
  return { ...outcome, doubt: outcome.doubt ?? `the last records of ${name} may have been only on a replica that lost them` }
}

/** Why the topic is no longer the one that kdr recorded; null: it is. */
const topicDoubt = (table: PartitionTable, { name, id }: InSyncBefore['topics'][number]): string | null => {
  const topic = table.topic(name)
  if (topic === undefined) return `${name} no longer exists`
  if (id === null || topic.id === id) return null
  return topic.id === null ? `the topic id of ${name} could not be read` : `${name} was recreated`
}

/** Topics for which unclean election was on, or may have been. */
const uncleanTopicsOf = (table: PartitionTable, { topics }: InSyncBefore, seen: readonly string[]): ReadonlySet<string> =>
  new Set([
    ...seen,
    ...topics.filter(({ unclean }) => unclean).map(({ name }) => name),
    ...table.topics.filter(({ uncleanElection }) => !isKnownFalse(uncleanElection)).map(({ name }) => name),
  ])

/** The operator has put a folder back, and the partition has had no leader in between: its records were not missing after all. */
const withoutRepaired = (recorded: readonly EndsBefore[]): readonly EndsBefore[] =>
  recorded.map((earlier, at) => {
    const { leaderEpoch } = earlier
    const isRepair = (later: EndsBefore): boolean => leaderEpoch !== null && later.missing === 0 && later.damaged === 0 && later.diskEpoch <= leaderEpoch
    return earlier.missing > 0 && recorded.slice(at + 1).some(isRepair) ? { ...earlier, missing: 0, damaged: 0 } : earlier
  })

/** Whether one of these brokers has run since the first baseline and is still in sync. A reassignment removes a replica only when the new ones are. */
const servedThroughout = (now: Survey, { processes }: Baseline): ((row: PartitionRow, brokers: readonly number[]) => boolean) => {
  const ids = (now.brokers.known ? now.brokers.value : []).map(({ id }) => id)
  const same = ids.filter((id) => {
    const member = memberOfBroker(now, id)
    return processes.some((before) => before.member === member?.name && member.uid.known && member.uid.value === before.uid)
  })
  return (row, brokers) => row.leader >= 0 && brokers.some((id) => same.includes(id) && (row.isr.includes(id) || !row.replicas.includes(id)))
}

const worse = (a: Outcome, b: Outcome): Outcome => ({ lost: Math.max(a.lost, b.lost), doubt: a.doubt ?? b.doubt })

/** The number of acknowledged records that were lost since the baselines. Its source says what it rests on. */
export const measureLoss = (now: Survey, { baselines, after, uncleanSeen, isOwnTopic }: LossFacts): Known<number> => {
  const [first] = baselines
  const before = baselines.find(({ inSync }) => inSync !== null)?.inSync ?? null
  if (first === undefined || before === null) return unknown('the partitions could not be read before the recovery', 'journal')
  if (!now.partitions.known) return unknown(`the partitions could not be read: ${now.partitions.why}`, now.partitions.by)
  const table = now.partitions.value
  const served = servedThroughout(now, first)
  const doubts = before.topics.flatMap((topic) => (isOwnTopic(topic.name) ? [] : (topicDoubt(table, topic) ?? [])))
  const inSync = new Map(
    before.groups.flatMap(({ brokers, partitions }) => partitions.flatMap((text) => partitionsIn(text) ?? []).map((name) => [name, brokers])),
  )
  const unclean = uncleanTopicsOf(table, before, uncleanSeen)
  const counts = { lost: 0, served: 0, compared: 0 }
  for (const row of table.rows()) {
    const name = partitionName(row)
    const brokers = inSync.get(name)
    // A partition that has had no leader since before the run has not changed.
    if (brokers === undefined || isOwnTopic(row.topic) || (row.leader < 0 && brokers.length === 0)) continue
    const { id } = table.topic(row.topic) ?? { id: null }
    const recorded = withoutRepaired(
      baselines.flatMap(({ ends }) => ends[name] ?? []).filter(({ topicId }) => topicId === null || id === null || topicId === id),
    )
    // A broker that was out of touch for a moment may have lost the partition to a stale replica, and joined the ISR again.
    const isServed = served(row, brokers) && (!unclean.has(row.topic) || brokers.includes(row.leader))
    const subtracted = recorded.map((ends) => subtract(name, ends, after, isServed)).reduce(worse, { lost: 0, doubt: null })
    const { lost, doubt } = isServed ? subtracted : judgeByDisks(table, row, recorded, subtracted)
    if (!isServed && unclean.has(row.topic)) doubts.push(`unclean election may have been on for ${row.topic}`)
    counts.lost += lost
    counts[isServed ? 'served' : 'compared'] += 1
    if (doubt !== null) doubts.push(doubt)
  }
  const evidence = examined(counts.served + counts.compared, 'partition')
  const by =
    evidence === null ? 'no partition had a leader' : `${describeEvidence(evidence)}: ${counts.served} served throughout, ${counts.compared} ${BY_DISKS}`
  if (doubts.length === 0) return known(counts.lost, by)
  return unknown(`${counts.lost > 0 ? `at least ${counts.lost} acknowledged records are lost; ` : ''}${few([...new Set(doubts)], 3)}`, by)
}
