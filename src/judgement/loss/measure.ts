// Counts the acknowledged records (acks=all) that a recovery has lost. Before its changes, a run records "baselines":
// the ISRs, and "marks" that say how far each log on the disks reached (see baseline.ts). This file compares today's
// leaders with those baselines. For each partition:
//
// 1. Check whether an in-sync replica has served throughout the run. Such a partition needs no baseline of its disks.
// 2. Take the offset at which the log ended before, and subtract the offset at which the same leader epoch ends now.
//    Comparing within one epoch keeps new records from hiding a loss.
// 3. Add the records that already were on no disk, and those that a tiered log has lost at its start.
// 4. Note a doubt wherever the evidence is incomplete.
import { compact, unique } from '../../collections.ts'
import { parsePartitionRanges } from '../../engine/accepted-loss.ts'
import { isStrayFolder, parseFolderTopic } from '../../model/disks.ts'
import { describeEvidence, toEvidence } from '../../model/evidence.ts'
import { explainUnread, hasFacts, listNodesWithRole } from '../../model/facts.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { addDoubt, buildLossFinding, type LossFinding } from '../../model/loss.ts'
import {
  formatPartition,
  getEffectiveMinIsr,
  isUncleanOffWhereRead,
  type PartitionRow,
  type PartitionTable,
} from '../../model/partitions.ts'
import { findBrokerNode, type Survey, type TieredLog } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { joinTruncated } from '../findings.ts'
import { usesKraft } from '../quorum/identity.ts'
import type { BaselineLogMark, IsrBaseline, PartitionBaseline, RecordLossBaseline } from './baseline.ts'
import { findDiskLoss, groupBaselines, hasSeenNoDisk, sortBaselines } from './disk-loss.ts'
import { describeMissingEpochs, listTieredLogs } from './tiering.ts'

/**
 * The leader's answer to OffsetForLeaderEpoch: the epoch that was asked for or the next lower one, and where it ends.
 */
export interface LeaderEpochEnd {
  readonly epoch: number
  readonly end: number
}

/** The leaders' answers, by `toEpochKey`. Requests without a response are left out. */
export type LeaderEpochEnds = ReadonlyMap<string, LeaderEpochEnd>

export const toEpochKey = (name: string, epoch: number): string => `${name} ${epoch}`

/**
 * Returns the offset up to which the leader has the records of a mark. Returns null if the leader lacks their epoch,
 * and kdr does not know where that epoch began.
 */
const findKeptOffset = ({ epoch, start, committed }: BaselineLogMark, leaderAnswer: LeaderEpochEnd): number | null => {
  if (leaderAnswer.epoch >= epoch) return leaderAnswer.end
  if (start !== null) return Math.min(leaderAnswer.end, start)
  return leaderAnswer.end < committed ? leaderAnswer.end : null
}

/** Lost records, or why their number is not known. */
type PartitionLossCount = { readonly lost: number; readonly isLowerBound: boolean; readonly doubt: string | null }

/**
 * Counts the records of one baseline that the leader lacks now. `isServed` means that an in-sync replica has served
 * throughout the run. Records above the checkpointed high watermark that such a partition lacks were never
 * acknowledged, and raise no doubt.
 */
const countPartitionLoss = (
  name: string,
  baseline: PartitionBaseline,
  epochEnds: LeaderEpochEnds,
  { isServed, kraft }: Readonly<Record<'isServed' | 'kraft', boolean>>,
): PartitionLossCount => {
  const { marks, missing } = baseline
  let [lost, lostAboveCommitted] = [0, 0]
  for (const mark of marks) {
    const answer = epochEnds.get(toEpochKey(name, mark.epoch))
    const keptUpTo = answer === undefined ? null : findKeptOffset(mark, answer)
    if (keptUpTo === null)
      return {
        lost: missing,
        isLowerBound: true,
        doubt: `the leader of ${name} did not say where leader epoch ${mark.epoch} ends`,
      }
    // If the baseline's epoch now covers the records that were missing, they have come back. This holds only with
    // KRaft: with ZooKeeper, a leader whose death went unnoticed writes new records in its old epoch.
    if (kraft && missing > 0 && keptUpTo >= baseline.longestEnd + missing)
      return { lost: 0, isLowerBound: false, doubt: `${name} has ${plural(missing, 'record')} again that no disk had` }
    lost = Math.max(lost, mark.committed - keptUpTo)
    lostAboveCommitted = Math.max(lostAboveCommitted, mark.end - Math.max(keptUpTo, mark.committed))
  }

  return {
    lost: lost + missing,
    isLowerBound: missing > 0 || (isServed && lost > 0),
    doubt:
      lostAboveCommitted > 0 && !isServed
        ? `${name} lost its last ${plural(lostAboveCommitted, 'record')}, which may have been acknowledged`
        : null,
  }
}

/**
 * Counts the records that a tiered log has lost at its start since the baselines. The count is 0 if retention or Kafka
 * Streams may delete records of the topic, because its start then moves anyway.
 */
const countLostAtStart = (log: TieredLog | undefined, recorded: readonly PartitionBaseline[]): number =>
  log?.keepsForever !== true || log.topic.endsWith('-repartition')
    ? 0
    : Math.max(0, ...recorded.map(({ logStart }) => (logStart === null ? 0 : log.start - logStart)))

/**
 * A baseline from an earlier run of the incident, or from before a resume. `hasChanged`: that run changed the cluster.
 */
export interface EarlierBaseline {
  readonly baseline: RecordLossBaseline
  readonly hasChanged: boolean
}

/** A partition, and its leader epoch before an unclean election. */
interface ElectedPartition {
  readonly name: string
  readonly leaderEpoch: number
}

/** Whether this election has ended the outage that the baseline shows, and not an earlier one. */
export const isElectedSince = ({ leaderEpoch }: PartitionBaseline, election: ElectedPartition): boolean =>
  election.leaderEpoch >= (leaderEpoch ?? 0)

export interface LossFacts {
  /** The baselines of this run. */
  readonly baselines: readonly RecordLossBaseline[]
  readonly earlier: readonly EarlierBaseline[]
  /** Where today's leaders say that the epochs of the baselines end. */
  readonly after: LeaderEpochEnds
  /** Topics that had unclean election on after the first baseline. */
  readonly uncleanSeen: readonly string[]
  /** The unclean elections that kdr has requested in this incident. election-loss.ts has judged what they lose. */
  readonly elections?: readonly ElectedPartition[]
  /** The partitions that this run has started empty. The journal says what they have lost. */
  readonly emptied?: readonly string[]
  /** The partitions for which a lost disk of the last known ISR has come back. */
  readonly returned?: readonly string[]
  /** Topics that kdr itself creates and deletes. */
  readonly isOwnTopic: (topic: string) => boolean
}

/**
 * Adds a doubt if the disks may not show every acknowledged record. A record acknowledged with acks=all was on
 * min.insync.replicas disks. If fewer disks than that are damaged, one of the others shows it. This does not limit the
 * loss of an unclean election: election-loss.ts does.
 */
const addDiskDoubt = (
  table: PartitionTable,
  row: PartitionRow,
  recorded: readonly PartitionBaseline[],
  outcome: PartitionLossCount,
): PartitionLossCount => {
  const name = formatPartition(row)
  const damagedCounts = recorded.flatMap((each) => each.damaged ?? [])
  if (damagedCounts.length === 0)
    return {
      ...outcome,
      doubt: `no replica in sync of ${name} served throughout, and kdr could not read all its disks before`,
    }

  const minIsr = getEffectiveMinIsr(table, row, 'lowest')
  // Failed machines need no doubt here, because `findDiskLoss` reports them.
  const haveMachinesFailed = recorded.some(({ machinesFailed }) => machinesFailed)
  if (Math.max(...damagedCounts) < valueOrSafeChoice(minIsr, 1) || haveMachinesFailed) return outcome
  return {
    ...outcome,
    doubt: outcome.doubt ?? `the last records of ${name} may have been only on a replica that lost them`,
  }
}

/**
 * Returns a check of whether a partition's whole ISR was lost, and kdr has elected no leader. If it has one now,
 * someone else has made an unclean election, perhaps of a log that was still being copied.
 */
const buildForeignElectionCheck = ({ elections = [], returned = [] }: LossFacts) => {
  const [electionsByName, returnedNames] = [Map.groupBy(elections, ({ name }) => name), new Set(returned)]
  return (name: string, recorded: readonly PartitionBaseline[]): boolean =>
    !returnedNames.has(name) &&
    recorded.some(
      (each) =>
        each.lostIsr.length > 0 && !electionsByName.get(name)?.some((election) => isElectedSince(each, election)),
    )
}

/** Lists the partitions that have needed an unclean election which kdr has not made. */
export const listForeignElections = (facts: LossFacts): readonly string[] => {
  const isForeign = buildForeignElectionCheck(facts)
  return [...groupBaselines(listAllBaselines(facts))].flatMap(([name, recorded]) =>
    isForeign(name, recorded) ? name : [],
  )
}

/** Returns why the topic is no longer the one that kdr recorded, or null if it is the same. */
const findTopicChange = (table: PartitionTable, { name, id }: IsrBaseline['topics'][number]): string | null => {
  const topic = table.topic(name)
  if (topic === undefined) return `${name} no longer exists`
  if (id === null || topic.id === id) return null
  return topic.id === null ? `the topic id of ${name} could not be read` : `${name} was recreated`
}

/** Topics for which unclean election was on, or may have been. */
const listPossiblyUncleanTopics = (
  table: PartitionTable,
  { topics }: IsrBaseline,
  observed: readonly string[],
): ReadonlySet<string> =>
  new Set([
    ...observed,
    ...topics.filter(({ unclean }) => unclean).map(({ name }) => name),
    ...table.topics.filter((topic) => !isUncleanOffWhereRead(topic)).map(({ name }) => name),
  ])

/**
 * Returns a check of whether one of the given brokers has run since the first baseline and is still in sync. A broker
 * that is no replica any more counts too, because a reassignment removes it only when the new replicas are in sync.
 */
const buildServedThroughout = (
  now: Survey,
  { processes }: RecordLossBaseline,
): ((row: PartitionRow, brokers: readonly number[]) => boolean) => {
  // Without the brokers, none counts as having served, and the loss stays in doubt.
  const neverRestarted = valueOrSafeChoice(now.brokers, [])
    .map(({ id }) => id)
    .filter((id) => {
      const node = findBrokerNode(now, id)
      return processes.some((before) => before.member === node?.name && node.uid.known && node.uid.value === before.uid)
    })
  return (row, brokers) =>
    row.leader >= 0 &&
    brokers.some((id) => neverRestarted.includes(id) && (row.isr.includes(id) || !row.replicas.includes(id)))
}

const pickWorseLoss = (a: PartitionLossCount, b: PartitionLossCount): PartitionLossCount => ({
  lost: Math.max(a.lost, b.lost),
  // Two different counts may be the same loss or two separate ones, so the greater count is only a lower bound.
  isLowerBound: a.isLowerBound || b.isLowerBound || (a.lost > 0 && b.lost > 0 && a.lost !== b.lost),
  doubt: a.doubt ?? b.doubt,
})

/**
 * Judges the loss when there is no partition to examine. The result is "nothing lost" only if the cluster had no topic.
 * Topics may be hidden from kdr, so the disks must confirm that.
 */
const judgeUnexaminedLoss = (
  now: Survey,
  isrBaseline: IsrBaseline,
  isOwnTopic: LossFacts['isOwnTopic'],
): LossFinding => {
  const doubt = (why: string) =>
    buildLossFinding('leaders', 'survey', { doubts: [`kdr could examine no partition: ${why}`] })
  if (isrBaseline.topics.some(({ name }) => !isOwnTopic(name)))
    return doubt('none has had a leader since before the run')

  if (!hasFacts(now, 'members', 'partitions')) return doubt(explainUnread(now, 'members', 'partitions').unknown)

  const volumes = listNodesWithRole(now, 'broker').flatMap((node) => node.volumes)
  const evidence = toEvidence(volumes.length, 'disk')
  if (evidence === null || volumes.some(({ state }) => !state.known))
    return doubt('it saw no topic before the run, and could not read every disk')

  const isListedByCluster = (folder: string): boolean =>
    !isStrayFolder(folder) && now.partitions.value.topic(parseFolderTopic(folder) ?? '') !== undefined
  const unlistedFolder = volumes
    .flatMap(({ partitionFolders = [] }) => partitionFolders)
    .find((folder) => !isListedByCluster(folder))
  return unlistedFolder === undefined
    ? buildLossFinding('leaders', `the cluster had no topic, and kdr saw no other on ${describeEvidence(evidence)}`)
    : doubt(`it saw no topic before the run, but a disk has ${unlistedFolder}`)
}

/**
 * Whether an earlier run saw the partition without a running in-sync replica. If so, records may have been lost before
 * this run, even if a replica has served throughout this one. A run that could read no disk and changed nothing does
 * not count.
 */
const wasOfflineEarlier = (now: Survey, row: PartitionRow, earlier: readonly EarlierBaseline[]): boolean =>
  earlier.some(({ baseline: { ends, processes }, hasChanged }) => {
    const recorded = ends[formatPartition(row)]
    if (recorded === undefined || (recorded.damaged === null && !hasChanged)) return false
    const wasRunning = (id: number) => processes.some(({ member }) => member === findBrokerNode(now, id)?.name)
    // A baseline has a leader epoch only if the metadata showed the partition as offline. Without one, the partition
    // counts as offline if none of its brokers was running.
    return recorded.leaderEpoch !== null || !row.replicas.some(wasRunning)
  })

export const listAllBaselines = ({ earlier, baselines }: Pick<LossFacts, 'earlier' | 'baselines'>) =>
  sortBaselines([...earlier.map(({ baseline }) => baseline), ...baselines])

/**
 * Measures the loss of each partition that has had a leader since the run began. `first` is the first baseline of the
 * run, and `before` has the ISRs from before the run.
 */
const measurePartitions = (
  now: Survey,
  table: PartitionTable,
  { first, before }: { readonly first: RecordLossBaseline; readonly before: IsrBaseline },
  facts: LossFacts,
) => {
  const hasServedThroughout = buildServedThroughout(now, first)
  const isrByPartition = new Map(
    before.groups.flatMap(({ brokers: inSyncBefore, partitions }) =>
      partitions.flatMap((text) => parsePartitionRanges(text) ?? []).map((name) => [name, inSyncBefore]),
    ),
  )
  const uncleanTopics = listPossiblyUncleanTopics(table, before, facts.uncleanSeen)
  const isForeignElection = buildForeignElectionCheck(facts)
  const emptied = new Set(facts.emptied)
  const tiered = new Map(listTieredLogs(now).map((log) => [formatPartition(log), log]))
  const [byPartition, kraft] = [groupBaselines(listAllBaselines(facts)), usesKraft(now)]

  return [...table.rows()].flatMap((row) => {
    const name = formatPartition(row)
    const inSyncBefore = isrByPartition.get(name)
    // A partition that has had no leader since before the run has not changed.
    if (inSyncBefore === undefined || facts.isOwnTopic(row.topic) || (row.leader < 0 && inSyncBefore.length === 0))
      return []

    const { id } = table.topic(row.topic) ?? { id: null }
    const recorded = (byPartition.get(name) ?? []).filter(
      ({ topicId }) => topicId === null || id === null || topicId === id,
    )

    // With unclean election on, a broker that ran throughout proves nothing unless it still leads. It may have been
    // disconnected for a moment, lost the leadership to a stale replica, and then joined the ISR again.
    const isServed =
      hasServedThroughout(row, inSyncBefore) &&
      (!uncleanTopics.has(row.topic) || inSyncBefore.includes(row.leader)) &&
      (recorded.length === 0 || !wasOfflineEarlier(now, row, facts.earlier))
    const counted = recorded
      .map((baseline) => countPartitionLoss(name, baseline, facts.after, { isServed, kraft }))
      .reduce(pickWorseLoss, { lost: 0, isLowerBound: false, doubt: null })
    const { lost, isLowerBound, doubt } =
      isServed || emptied.has(name) ? counted : addDiskDoubt(table, row, recorded, counted)
    const doubts = compact([
      !isServed && uncleanTopics.has(row.topic) && `unclean election may have been on for ${row.topic}`,
      doubt ??
        (row.leader >= 0 &&
          isForeignElection(name, recorded) &&
          `${name} got a leader without kdr after its in-sync replicas had lost their disks`),
    ])
    const lostAtStart = countLostAtStart(tiered.get(name), recorded)
    const mayHaveLostEnd = lost > 0 || doubts.length > 0 || recorded.some(({ machinesFailed }) => machinesFailed)
    return [{ name, isServed, isLowerBound, doubts, lost: lost + lostAtStart, recorded, mayHaveLostEnd }]
  })
}

/** Counts the acknowledged records that were lost since the baselines of the incident. */
export const measureRecordLoss = (now: Survey, facts: LossFacts): LossFinding => {
  const { baselines, isOwnTopic } = facts
  // The `witness` of a finding names its source of evidence.
  const onDisks: LossFinding = {
    ...findDiskLoss(listAllBaselines(facts), isOwnTopic, new Set(facts.emptied)),
    witness: 'leaders',
  }
  const [first] = baselines
  const before = baselines.find(({ inSync }) => inSync !== null)?.inSync ?? null
  if (first === undefined || before === null)
    return addDoubt(onDisks, 'the partitions could not be read before the recovery')
  if (!now.partitions.known) return addDoubt(onDisks, `the partitions could not be read: ${now.partitions.why}`)

  const table = now.partitions.value
  const measured = measurePartitions(now, table, { first, before }, facts)
  const doubts = unique([
    ...before.topics.flatMap((topic) => (isOwnTopic(topic.name) ? [] : (findTopicChange(table, topic) ?? []))),
    ...compact([describeMissingEpochs(now), now.tiered?.known === false && now.tiered.why]),
    ...measured.flatMap((each) => each.doubts),
  ])
  const servedCount = measured.filter(({ isServed }) => isServed).length
  const by = `${plural(measured.length, 'partition')}: ${servedCount} served throughout, ${measured.length - servedCount} compared with the disks`
  const finding =
    measured.length === 0 && doubts.length === 0
      ? judgeUnexaminedLoss(now, before, isOwnTopic)
      : buildLossFinding('leaders', by, { doubts: doubts.length === 0 ? [] : [joinTruncated(doubts, 3)] })
  const counts = new Map([
    ...Object.entries(onDisks.partitions),
    ...measured.map(({ name, lost }) => [name, lost] as const),
  ])

  return {
    ...finding,
    partitions: Object.fromEntries([...counts].filter(([, lost]) => lost > 0)),
    isLowerBound: onDisks.isLowerBound || measured.some(({ isLowerBound }) => isLowerBound),
    doubts: [...onDisks.doubts, ...finding.doubts],
  }
}

/** A partition that had no leader with all its records for some time. */
export interface InterruptedLog {
  readonly name: string
  /** The offset at which the records from after the outage begin, or null if it is not known. */
  readonly end: number | null
  /** The log has lost its last records, or kdr cannot exclude that. */
  readonly mayHaveLost: boolean
}

/** Returns the last leader epoch from before the outage, or -1 if it is not known. */
export const getLastEpoch = ({ leaderEpoch, diskEpoch, marks }: PartitionBaseline): number =>
  Math.max(leaderEpoch ?? -1, diskEpoch, ...marks.map(({ epoch }) => epoch))

/**
 * Returns the offset at which the records from before the outage end, or null if it is not known. This is where the
 * leader says that the baseline's last epoch ends. With ZooKeeper, the leader may go on writing in that epoch, so the
 * result is capped at the end of the longest log that the disks had. Baselines that show damage are preferred, because
 * the others may be from an earlier, harmless outage.
 */
const findLogEnd = (
  name: string,
  recorded: readonly PartitionBaseline[],
  epochEnds: LeaderEpochEnds,
): number | null => {
  const harmed = recorded.filter((each) => each.missing > 0 || each.damaged !== 0 || each.machinesFailed)
  const ends = (harmed.length > 0 ? harmed : recorded).flatMap((each) =>
    compact([
      epochEnds.get(toEpochKey(name, getLastEpoch(each)))?.end,
      each.damaged !== null && !hasSeenNoDisk(each) && each.longestEnd,
    ]),
  )
  return ends.length === 0 ? null : Math.min(...ends)
}

/** Lists the logs whose consumers may be at offsets that no longer exist, or that have other records now. */
export const listInterruptedLogs = (now: Survey, facts: LossFacts): readonly InterruptedLog[] => {
  const [first] = facts.baselines
  const before = facts.baselines.find(({ inSync }) => inSync !== null)?.inSync ?? null
  if (first === undefined || before === null || !now.partitions.known) return []
  const emptied = new Set(facts.emptied)
  return measurePartitions(now, now.partitions.value, { first, before }, facts)
    .filter(({ isServed, mayHaveLostEnd }) => !isServed || mayHaveLostEnd)
    .map(({ name, recorded, mayHaveLostEnd }) => ({
      name,
      end: emptied.has(name) ? 0 : findLogEnd(name, recorded, facts.after),
      mayHaveLost: mayHaveLostEnd,
    }))
}
