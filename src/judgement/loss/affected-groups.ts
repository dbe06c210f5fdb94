// Finds the consumer groups that a loss of records affects. After a loss, Kafka gives the offsets of the lost records
// to new records. A group that had read the lost records continues after those offsets, and so skips the new records.
//
// Before the recovery, such a group has a committed offset beyond the end of the remaining log. After the recovery, the
// log may have grown past that offset again. Then kdr looks for three signs, of which the first two are proof:
// 1. The offset is still beyond the high watermark.
// 2. The offset was committed with a leader epoch that ends before that offset (KIP-320).
// 3. The offset is beyond the point at which the log ended after the loss. The group may have skipped records, or it
//    may have read on from that point: a committed offset does not show how the group got there.
import { compact } from '../../collections.ts'
import type { LogEnds } from '../../model/loss.ts'
import { isPastCut } from '../../model/old-offsets.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { OffsetEvidence, OffsetPastLoss } from '../../model/verdict.ts'
import type { GroupOffset, GroupOffsets } from '../../ports/kafka-backup.ts'
import { plural } from '../../units.ts'
import { joinTruncated, joinTruncatedBy } from '../findings.ts'
import { type InterruptedLog, type LeaderEpochEnds, toEpochKey } from './measure.ts'

const MAX_NAMED_PARTITIONS = 3
const IDLE_GROUP_STATES: readonly string[] = ['Empty', 'Dead']

type AffectedOffset = OffsetPastLoss & Omit<OffsetEvidence, 'topicId'>

export interface AffectedGroup {
  readonly group: string
  /** Set after the recovery for a group of the streams protocol, which needs another tool. */
  readonly isStreams?: true
  /** True if kdr has proof for at least one partition of the group. */
  readonly isCertain: boolean
  /**
   * The committed offsets that are beyond the end of their log. The list may be empty for a group that is only
   * suspected.
   */
  readonly offsets: readonly AffectedOffset[]
}

const toOffsetPastLoss = (
  { topic, partition, offset, leaderEpoch }: GroupOffset,
  logEnd: number,
  evidence: Pick<OffsetEvidence, 'certain' | 'cutKnown'>,
): AffectedOffset => ({
  topic,
  partition,
  committed: String(offset),
  logEnd: String(logEnd),
  leaderEpoch,
  ...evidence,
})

/**
 * Lists the groups that a loss would affect, before it is accepted. A running group may have read further than it has
 * committed, so it counts at any offset. `logEnds` has the partitions that lose records, each with the end of its
 * remaining log, or null if that end is not known.
 */
export const listThreatenedGroups = (groups: readonly GroupOffsets[], logEnds: LogEnds): readonly AffectedGroup[] =>
  groups.flatMap(({ group, state, offsets }) => {
    const onLosingLogs = offsets
      .map((committed) => ({ at: committed, end: logEnds[formatPartition(committed)] }))
      .filter(({ end }) => end !== undefined)
    // The loss has not happened yet, so no offset is proof for a later repair.
    const beyond = onLosingLogs.flatMap(({ at: committed, end }) =>
      end != null && isPastCut(committed.offset, end)
        ? toOffsetPastLoss(committed, end, { certain: false, cutKnown: true })
        : [],
    )
    const mayBeBeyond = onLosingLogs.some(({ end }) => end === null || !IDLE_GROUP_STATES.includes(state))
    return beyond.length > 0 || mayBeBeyond ? { group, isCertain: beyond.length > 0, offsets: beyond } : []
  })

/** What the partition leaders report after the recovery. kdr asks them after it has read the committed offsets. */
export interface LeaderAnswers {
  /** The high watermark of each partition, by partition name. */
  readonly highWatermarks: ReadonlyMap<string, number>
  /** The end offsets of the leader epochs with which the offsets were committed. */
  readonly epochEnds: LeaderEpochEnds
}

/** Checks one committed offset for the three signs in the header. Returns null if it shows none. */
const judgeOffset = (committed: GroupOffset, log: InterruptedLog, { highWatermarks, epochEnds }: LeaderAnswers) => {
  const epochEnd = epochEnds.get(toEpochKey(log.name, committed.leaderEpoch))?.end
  const exceededEnds = compact([highWatermarks.get(log.name), epochEnd]).filter((end) => committed.offset > end)
  const isSuspect = log.mayHaveLost && isPastCut(committed.offset, log.end)
  if (exceededEnds.length === 0 && !isSuspect) return null
  return toOffsetPastLoss(committed, Math.min(...compact([log.end]), ...exceededEnds), {
    certain: exceededEnds.length > 0,
    cutKnown: log.end !== null || (epochEnd !== undefined && committed.offset > epochEnd),
  })
}

/** Lists the groups that skip new records after a recovery, or may have skipped some. */
export const listAffectedGroups = (
  groups: readonly GroupOffsets[],
  logs: readonly InterruptedLog[],
  answers: LeaderAnswers,
): readonly AffectedGroup[] => {
  const logsByName = new Map(logs.map((log) => [log.name, log]))
  return groups.flatMap(({ group, protocolType, offsets }) => {
    const judged = offsets.flatMap((committed) => {
      const log = logsByName.get(formatPartition(committed))
      return (log && judgeOffset(committed, log, answers)) ?? []
    })
    const isCertain = judged.some((each) => each.certain)
    return judged.length === 0
      ? []
      : { group, isCertain, offsets: judged, ...(protocolType === 'streams' && { isStreams: true }) }
  })
}

const nameGroups = (groups: readonly AffectedGroup[]): string =>
  `${groups.length === 1 ? 'Consumer group' : 'Consumer groups'} ${joinTruncated(groups.map(({ group }) => group))}`

/**
 * Returns the warning about consumer groups in the question that accepts a loss, or null if no group is affected.
 * `isComplete` says whether kdr could read all groups.
 */
export const describeThreatenedGroups = (groups: readonly AffectedGroup[], isComplete: boolean): string | null => {
  const certain = groups.filter(({ isCertain }) => isCertain)
  const possible = groups.filter(({ isCertain }) => !isCertain)
  const findings = compact([
    certain.length > 0 && `${nameGroups(certain)} read lost records, and will skip new ones`,
    possible.length > 0 && `${nameGroups(possible)} may have read lost records, and would skip new ones`,
    !isComplete &&
      (groups.length > 0
        ? 'kdr cannot read all groups yet'
        : 'kdr cannot read the consumer groups yet. A group that read lost records will skip new ones'),
  ])
  if (findings.length === 0) return null
  return `${findings.join('. ')}. Stop producers and consumers first; the end of the run says how to set groups back`
}

const describeOffset = (offset: OffsetPastLoss): string =>
  `${formatPartition(offset)} ended at offset ${offset.logEnd} and the group is at ${offset.committed}`

/** Tells the operator what to do about one group. The caller adds the group's name. */
export const describeAffectedGroup = ({ isCertain, offsets }: AffectedGroup): string =>
  `stop this consumer group and set it back, because it ${isCertain ? 'skips' : 'may have skipped'} new records: ` +
  joinTruncatedBy(offsets, describeOffset, MAX_NAMED_PARTITIONS)

/** Tells the operator what to check when kdr could not read the groups. */
export const describeUnreadGroups = (logEnds: LogEnds): string => {
  const logs = Object.entries(logEnds)
  const ends = joinTruncatedBy(logs, ([name, end]) => (end === null ? name : `${name} ended at offset ${end}`))
  return (
    `check the consumer groups of ${plural(logs.length, 'partition')} (${ends}), because kdr could not read them all. ` +
    'A group that had read further skips new records'
  )
}
