// The loss of acknowledged records (acks=all) in a recovery. It is a subtraction: where a log ended before, less where
// the same leader epoch ends afterwards, so that new records hide nothing. Only a partition whose replica in sync has
// served throughout needs no numbers. A tiered log can also lose its start.
import { compact, unique } from '../../collections.ts'
import { formatPartitionRanges, parsePartitionRanges } from '../../engine/accepted-loss.ts'
import { isStrayFolder, parseFolderTopic } from '../../model/disks.ts'
import { describeEvidence, toEvidence } from '../../model/evidence.ts'
import { isKnownFalse, isKnownTrue, type Known, known, unknown, valueOr } from '../../model/known.ts'
import { filterNodesByRole } from '../../model/node.ts'
import { formatPartition, getEffectiveMinIsr, type PartitionRow, type PartitionTable } from '../../model/partitions.ts'
import { findBrokerNode, listSurveyedBrokerIds, type Survey, type TieredLog } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { joinTruncated, sortIds } from '../findings.ts'
import {
  compareLogEnds,
  findCommonEndOffset,
  getLastRecordEpoch,
  type ReplicaComparison,
  type ReplicaCopy,
} from './compare-replicas.ts'
import { listRecreatedCopies } from './folder-identity.ts'
import { describeMissingEpochs, listTieredLogs } from './tiering.ts'

/** How far one log reached. */
interface BaselineLogMark {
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
export interface PartitionBaseline {
  readonly topicId: string | null
  /** The leader epoch by the controller; null: not known. */
  readonly leaderEpoch: number | null
  /** The latest leader epoch that any disk knows; -1: none. */
  readonly diskEpoch: number
  readonly marks: readonly BaselineLogMark[]
  /** The highest log start that a disk had saved; null: none had one. Older journals lack it. */
  readonly logStart: number | null
  /** The highest log end offset of any disk. Without the ISR, the marks may end before it. Older journals lack it. */
  readonly longestEnd: number
  /** Acknowledged records that no disk had any more. */
  readonly missing: number
  /** How many replicas may have lost records that no disk shows; null: the marks do not cover all replicas. */
  readonly damaged: number | null
}

/** The partitions with their replicas in sync that were running. */
export interface IsrBaseline {
  readonly topics: readonly { readonly name: string; readonly id: string | null; readonly unclean: boolean }[]
  /** `partitions`: as for `--accept-loss`, one text for each topic. */
  readonly groups: readonly { readonly brokers: readonly number[]; readonly partitions: readonly string[] }[]
}

/** What a run records before it changes anything, and again before brokers start. */
export interface RecordLossBaseline {
  /** The processes of brokers that were running. */
  readonly processes: readonly { readonly member: string; readonly uid: string }[]
  /** null: there was no partition table, or an earlier baseline has it. */
  readonly inSync: IsrBaseline | null
  /** By partition name. */
  readonly ends: Readonly<Record<string, PartitionBaseline>>
}

/** `inSync`: the running replicas in sync of a partition. */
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

/** No mark for an empty log, and for one whose epoch cannot be read. */
const toLogMark = (copy: ReplicaCopy, committed: number, end: number): readonly BaselineLogMark[] => {
  const epoch = getLastRecordEpoch(copy) ?? copy.epoch
  if (end === 0 || epoch === null) return []
  return [{ epoch, start: epoch === copy.epoch ? copy.epochStart : null, committed: Math.min(committed, end), end }]
}

/** Every whole copy has every acknowledged record, so none is beyond what they have in common. */
export const buildPartitionBaseline = (compared: ReplicaComparison): PartitionBaseline => {
  const { topicId, leaderEpoch, replicas, eligible, copies, unread, whole, behind, committed, missing } = compared
  const [shortest] = [...whole].sort(compareLogEnds)
  const marks =
    shortest === undefined
      ? copies.flatMap((copy) => toLogMark(copy, copy.highWatermark ?? 0, copy.end))
      : toLogMark(shortest, committed, Math.min(...whole.map((copy) => findCommonEndOffset(shortest, copy))))
  const recreated = listRecreatedCopies(compared)
  const isSound = (copy: ReplicaCopy): boolean =>
    copy.damage === null &&
    !recreated.includes(copy) &&
    (eligible === null || !behind.some((each) => each.copy === copy && each.lost))
  const sound = copies.filter(isSound)
  const damaged = sound.some(({ broker }) => eligible?.includes(broker)) ? 0 : replicas.length - sound.length
  const unmarked = marks.length === 0 && copies.some(({ end }) => end > 0)
  const diskEpoch = Math.max(-1, ...copies.map(({ epoch }) => epoch ?? -1))
  const starts = copies.flatMap(({ logStart }) => logStart ?? [])
  return {
    topicId,
    leaderEpoch,
    diskEpoch,
    marks,
    logStart: starts.length > 0 ? Math.max(...starts) : null,
    longestEnd: Math.max(0, ...copies.map(({ end }) => end)),
    missing,
    damaged: unread.length > 0 || unmarked ? null : damaged,
  }
}

/**
 * For a partition with a leader: the committed records on the disk of a stopped broker, which the leader must have too.
 */
export const buildCommittedBaseline = (
  { topicId, copies }: ReplicaComparison,
  stopped: readonly number[],
): PartitionBaseline => ({
  topicId,
  leaderEpoch: null,
  diskEpoch: -1,
  logStart: null,
  longestEnd: 0,
  marks: copies.flatMap((copy) => {
    const committed = stopped.includes(copy.broker) ? Math.min(copy.end, copy.highWatermark ?? 0) : 0
    return toLogMark(copy, committed, committed).map((mark) => ({ ...mark, start: null }))
  }),
  missing: 0,
  damaged: null,
})

/**
 * The leader's answer to OffsetForLeaderEpoch: the epoch that was asked for or the next lower one, and where it ends.
 */
export interface LeaderEpochEnd {
  readonly epoch: number
  readonly end: number
}

/** By `toEpochKey`. Requests without a response are left out. */
export type LeaderEpochEnds = ReadonlyMap<string, LeaderEpochEnd>

export const toEpochKey = (name: string, epoch: number): string => `${name} ${epoch}`

/** How far the leader has the records of a mark; null: it lacks their epoch, and kdr does not know where that began. */
const findKeptOffset = ({ epoch, start, committed }: BaselineLogMark, after: LeaderEpochEnd): number | null => {
  if (after.epoch >= epoch) return after.end
  if (start !== null) return Math.min(after.end, start)
  return after.end < committed ? after.end : null
}

/** Lost records, or why their number is not known. */
type PartitionLossCount = { readonly lost: number; readonly doubt: string | null }

/**
 * `isServed`: a replica in sync has served throughout, so records that it lacks beyond a checkpoint were never
 * acknowledged.
 */
const countLostRecords = (
  name: string,
  { marks, missing }: PartitionBaseline,
  after: LeaderEpochEnds,
  isServed: boolean,
): PartitionLossCount => {
  let [lost, cut] = [0, 0]
  for (const mark of marks) {
    const answer = after.get(toEpochKey(name, mark.epoch))
    const kept = answer === undefined ? null : findKeptOffset(mark, answer)
    if (kept === null)
      return { lost: missing, doubt: `the leader of ${name} did not say where leader epoch ${mark.epoch} ends` }
    lost = Math.max(lost, mark.committed - kept)
    cut = Math.max(cut, mark.end - Math.max(kept, mark.committed))
  }
  return {
    lost: lost + missing,
    doubt:
      cut > 0 && !isServed ? `${name} lost its last ${plural(cut, 'record')}, which may have been acknowledged` : null,
  }
}

/** The offsets by which a tiered log now begins later, although neither a retention nor Kafka Streams deletes any. */
const countLostAtStart = (log: TieredLog | undefined, recorded: readonly PartitionBaseline[]): number =>
  log?.keepsForever !== true || log.topic.endsWith('-repartition')
    ? 0
    : Math.max(
        0,
        ...recorded.map((each) => ('logStart' in each && each.logStart !== null ? log.start - each.logStart : 0)),
      )

export interface LossFacts {
  readonly baselines: readonly RecordLossBaseline[]
  readonly after: LeaderEpochEnds
  /** Topics that had unclean election on after the first baseline. */
  readonly uncleanSeen: readonly string[]
  /** Topics that kdr itself creates and deletes. */
  readonly isOwnTopic: (topic: string) => boolean
}

/**
 * A record acknowledged with acks=all was on min.insync.replicas disks. If fewer than that are damaged, one of the
 * others shows it.
 */
const addDiskDoubt = (
  table: PartitionTable,
  row: PartitionRow,
  recorded: readonly PartitionBaseline[],
  outcome: PartitionLossCount,
): PartitionLossCount => {
  const name = formatPartition(row)
  const damaged = recorded.flatMap((each) => each.damaged ?? [])
  if (damaged.length === 0)
    return {
      ...outcome,
      doubt: `no replica in sync of ${name} served throughout, and kdr could not read all its disks before`,
    }
  const minIsr = getEffectiveMinIsr(table, row)
  if (Math.max(...damaged) < valueOr(minIsr, 1)) return outcome
  return {
    ...outcome,
    doubt: outcome.doubt ?? `the last records of ${name} may have been only on a replica that lost them`,
  }
}

/** Why the topic is no longer the one that kdr recorded; null: it is. */
const findTopicChange = (table: PartitionTable, { name, id }: IsrBaseline['topics'][number]): string | null => {
  const topic = table.topic(name)
  if (topic === undefined) return `${name} no longer exists`
  if (id === null || topic.id === id) return null
  return topic.id === null ? `the topic id of ${name} could not be read` : `${name} was recreated`
}

/** Topics for which unclean election was on, or may have been. */
const listUncleanElectionTopics = (
  table: PartitionTable,
  { topics }: IsrBaseline,
  observed: readonly string[],
): ReadonlySet<string> =>
  new Set([
    ...observed,
    ...topics.filter(({ unclean }) => unclean).map(({ name }) => name),
    ...table.topics.filter(({ uncleanElection }) => !isKnownFalse(uncleanElection)).map(({ name }) => name),
  ])

/**
 * The operator has put a folder back, and the partition has had no leader in between: its records were not missing
 * after all.
 */
const discountRepaired = (recorded: readonly PartitionBaseline[]): readonly PartitionBaseline[] =>
  recorded.map((earlier, at) => {
    const { leaderEpoch } = earlier
    const isRepair = (later: PartitionBaseline): boolean =>
      leaderEpoch !== null && later.missing === 0 && later.damaged === 0 && later.diskEpoch <= leaderEpoch
    return earlier.missing > 0 && recorded.slice(at + 1).some(isRepair)
      ? { ...earlier, missing: 0, damaged: 0 }
      : earlier
  })

/**
 * Whether one of these brokers has run since the first baseline and is still in sync. A reassignment removes a replica
 * only when the new ones are.
 */
const buildServedThroughout = (
  now: Survey,
  { processes }: RecordLossBaseline,
): ((row: PartitionRow, brokers: readonly number[]) => boolean) => {
  const same = listSurveyedBrokerIds(now).filter((id) => {
    const node = findBrokerNode(now, id)
    return processes.some((before) => before.member === node?.name && node.uid.known && node.uid.value === before.uid)
  })
  return (row, brokers) =>
    row.leader >= 0 && brokers.some((id) => same.includes(id) && (row.isr.includes(id) || !row.replicas.includes(id)))
}

const pickWorseLoss = (a: PartitionLossCount, b: PartitionLossCount): PartitionLossCount => ({
  lost: Math.max(a.lost, b.lost),
  doubt: a.doubt ?? b.doubt,
})

/** Without a partition to examine, 0 needs a cluster that had no topic. Topics may be hidden: disks must agree. */
const judgeUnexaminedLoss = (now: Survey, before: IsrBaseline, isOwnTopic: LossFacts['isOwnTopic']): Known<number> => {
  const doubt = (why: string) => unknown<number>(`kdr could examine no partition: ${why}`, 'survey')
  if (before.topics.some(({ name }) => !isOwnTopic(name))) return doubt('none has had a leader since before the run')
  const volumes = filterNodesByRole(now.members, 'broker').flatMap((node) => node.volumes)
  const evidence = toEvidence(volumes.length, 'disk')
  if (evidence === null || volumes.some(({ state }) => !state.known))
    return doubt('it saw no topic before the run, and could not read every disk')
  const isShown = (folder: string): boolean =>
    !isStrayFolder(folder) && valueOr(now.partitions, null)?.topic(parseFolderTopic(folder) ?? '') !== undefined
  const other = volumes.flatMap(({ partitionFolders = [] }) => partitionFolders).find((folder) => !isShown(folder))
  return other === undefined
    ? known(0, `the cluster had no topic, and kdr saw no other on ${describeEvidence(evidence)}`)
    : doubt(`it saw no topic before the run, but a disk has ${other}`)
}

/** The number of acknowledged records that were lost since the baselines. Its source says what it rests on. */
export const measureRecordLoss = (
  now: Survey,
  { baselines, after, uncleanSeen, isOwnTopic }: LossFacts,
): Known<number> => {
  const [first] = baselines
  const before = baselines.find(({ inSync }) => inSync !== null)?.inSync ?? null
  if (first === undefined || before === null)
    return unknown('the partitions could not be read before the recovery', 'journal')
  if (!now.partitions.known)
    return unknown(`the partitions could not be read: ${now.partitions.why}`, now.partitions.by)
  const table = now.partitions.value
  const served = buildServedThroughout(now, first)
  const doubts = before.topics.flatMap((topic) => (isOwnTopic(topic.name) ? [] : (findTopicChange(table, topic) ?? [])))
  const inSync = new Map(
    before.groups.flatMap(({ brokers, partitions }) =>
      partitions.flatMap((text) => parsePartitionRanges(text) ?? []).map((name) => [name, brokers]),
    ),
  )
  const unclean = listUncleanElectionTopics(table, before, uncleanSeen)
  const tiered = new Map(listTieredLogs(now).map((log) => [formatPartition(log), log]))
  doubts.push(...compact([describeMissingEpochs(now), now.tiered?.known === false && now.tiered.why]))
  const counts = { lost: 0, served: 0, compared: 0 }
  for (const row of table.rows()) {
    const name = formatPartition(row)
    const brokers = inSync.get(name)
    // A partition that has had no leader since before the run has not changed.
    if (brokers === undefined || isOwnTopic(row.topic) || (row.leader < 0 && brokers.length === 0)) continue
    const { id } = table.topic(row.topic) ?? { id: null }
    const recorded = discountRepaired(
      baselines
        .flatMap(({ ends }) => ends[name] ?? [])
        .filter(({ topicId }) => topicId === null || id === null || topicId === id),
    )
    // A broker that was disconnected for a moment may have lost the partition to a stale replica, and joined the ISR
    // again.
    const isServed = served(row, brokers) && (!unclean.has(row.topic) || brokers.includes(row.leader))
    const subtracted = recorded
      .map((ends) => countLostRecords(name, ends, after, isServed))
      .reduce(pickWorseLoss, { lost: 0, doubt: null })
    const { lost, doubt } = isServed ? subtracted : addDiskDoubt(table, row, recorded, subtracted)
    if (!isServed && unclean.has(row.topic)) doubts.push(`unclean election may have been on for ${row.topic}`)
    counts.lost += lost + countLostAtStart(tiered.get(name), recorded)
    counts[isServed ? 'served' : 'compared'] += 1
    if (doubt !== null) doubts.push(doubt)
  }
  const evidence = toEvidence(counts.served + counts.compared, 'partition')
  const detail = `${counts.served} served throughout, ${counts.compared} compared with the disks`
  const by = evidence === null ? 'no partition was examined' : `${describeEvidence(evidence)}: ${detail}`
  if (doubts.length === 0)
    return evidence === null ? judgeUnexaminedLoss(now, before, isOwnTopic) : known(counts.lost, by)
  const lowerBound = counts.lost > 0 ? `at least ${counts.lost} acknowledged records are lost; ` : ''
  return unknown(`${lowerBound}${joinTruncated(unique(doubts), 3)}`, by)
}
