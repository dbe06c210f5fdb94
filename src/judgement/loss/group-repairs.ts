// Decides which consumer groups `kdr recover offsets --after-loss` sets back, and to which offsets.
//
// A "finding" is a committed offset that a recovery or `kdr assess` has seen beyond a "cut", the offset at which a log
// lost its end. A "repair" sets the group back to that cut. Time has passed since the finding, so kdr judges it again:
// - A finding that a repair has settled never counts again.
// - A group is certain to skip records if it has not committed since a certain finding, or if the leader proves it now
//   for this very cut. An offset that a later loss has left beyond the end proves nothing about an earlier cut.
// - Any other group beyond a cut is only suspected: it may have been set back by hand, and have read on from there.
import { unique } from '../../collections.ts'
import { placeOldOffset } from '../../model/old-offsets.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { GroupOffset } from '../../ports/kafka-backup.ts'
import { hours, type Instant } from '../../units.ts'

/** A suspicion that is this much older than the newest finding belongs to an earlier incident, and is dropped. */
const MAX_SUSPICION_AGE_MS = hours(48)

interface GroupPartition extends TopicPartition {
  readonly group: string
  /** Null if the topic's id could not be read. */
  readonly topicId: string | null
}

export interface GroupFinding extends GroupPartition {
  readonly committed: bigint
  /** A commit with a higher leader epoch was made after the finding. Null if that epoch is not known. */
  readonly leaderEpoch: number | null
  readonly cut: bigint
  /** Set if `cut` is only where the log ended when kdr looked. New records may have come before it. */
  readonly isUpperBound?: boolean
  readonly isCertain: boolean
  /** The run, saved state or backup that shows the cut. */
  readonly source: string
  /** A repair at this time or later has settled the finding. */
  readonly at: Instant
}

export interface PastRepair extends GroupPartition {
  readonly cut: bigint
  readonly run: string
  readonly at: Instant
}

/** What the cluster shows now for the group and the partition of a finding. */
export interface PresentOffset {
  readonly topicId: string | null
  readonly committed: GroupOffset
  readonly logStart: bigint
  readonly highWatermark: bigint
  /** The end of the leader epoch with which the offset was committed, or null if it was committed without one. */
  readonly epochEnd: bigint | null
}

export interface OffsetRepair extends GroupPartition {
  readonly before: bigint
  readonly cut: bigint
  /** The cut, or the log start offset if the records at the cut have expired. */
  readonly offset: bigint
  /** Kafka Streams keeps state in it, so the repair commits it again. */
  readonly metadata: string | null
}

export interface GroupRepair {
  readonly group: string
  readonly sources: readonly string[]
  /** The offsets to set. */
  readonly offsets: readonly OffsetRepair[]
  /**
   * Set if the group stays beyond a cut, because it is only suspected. With `committed-since`, it was certain to skip
   * records when it was named.
   */
  readonly suspicion: 'unproven' | 'committed-since' | null
  /** The records that no repair can bring back to the group. */
  readonly warnings: readonly string[]
}

export const toGroupPartitionKey = (at: TopicPartition & { readonly group: string }): string =>
  `${at.group} ${formatPartition(at)}`

const mayBeSameTopic = (one: string | null, other: string | null): boolean =>
  one === null || other === null || one === other

/** Returns a function that finds the repair which has settled a finding, if there is one. */
export const indexPastRepairs = (repairs: readonly PastRepair[]) => {
  const byPartition = Map.groupBy(repairs, toGroupPartitionKey)
  return (finding: GroupPartition & Pick<GroupFinding, 'at' | 'cut'>): PastRepair | undefined =>
    byPartition
      .get(toGroupPartitionKey(finding))
      ?.find(
        ({ topicId, at, cut }) => at >= finding.at && cut <= finding.cut && mayBeSameTopic(topicId, finding.topicId),
      )
}

interface JudgedOffset {
  readonly finding: GroupFinding
  readonly isCertain: boolean
  /** Null if kdr cannot set the offset. `warning` then says why. */
  readonly repair: OffsetRepair | null
  readonly warning: string | null
}

/** Judges a finding by the present state. Returns null if the group needs nothing there. */
const judgeFinding = (finding: GroupFinding, now: PresentOffset, isRecent: boolean): JudgedOffset | null => {
  const { group, topic, partition, source } = finding
  const { topicId, committed, logStart, highWatermark, epochEnd } = now
  const name = formatPartition(finding)
  const leave = (why: string, isCertain = false): JudgedOffset | null =>
    isRecent ? { finding, isCertain, repair: null, warning: `group ${group} is not set back: ${why}` } : null
  if (!mayBeSameTopic(finding.topicId, topicId))
    return leave(`${topic} was recreated or recovered after ${source}, so the old cut may lead to other records`)

  const isPastEpoch = epochEnd !== null && committed.offset > epochEnd
  const isCutAtEpochEnd = isPastEpoch && epochEnd <= finding.cut
  const cut = isCutAtEpochEnd ? epochEnd : finding.cut
  const { offset } = placeOldOffset(committed.offset, { start: logStart, sameUntil: cut })
  if (cut > highWatermark && committed.offset > highWatermark)
    return leave(`${name} has lost more records since ${source}, and ends at ${highWatermark} now`)
  if (committed.offset <= cut) return null

  const isUnchanged =
    committed.offset === finding.committed && committed.leaderEpoch <= (finding.leaderEpoch ?? committed.leaderEpoch)
  const isProvenNow = isCutAtEpochEnd || (isUnchanged && (isPastEpoch || committed.offset > highWatermark))
  // Without the old id, the topic may be another one.
  const isCertain = finding.topicId === topicId && ((finding.isCertain && isUnchanged) || (isRecent && isProvenNow))
  if (finding.isUpperBound && !isCutAtEpochEnd)
    return isUnchanged || committed.offset > highWatermark
      ? leave(`${name} was cut at or before offset ${cut}, and kdr does not know where. Set it back by hand`, isCertain)
      : null
  const describeExpiry = (end: bigint) =>
    `the records ${cut} to ${end - 1n} of ${name} have expired, so ${group} misses them`
  if (committed.offset <= offset)
    return isCertain && isRecent
      ? { finding, isCertain, repair: null, warning: describeExpiry(committed.offset) }
      : null
  if (!isCertain && !isRecent) return null
  return {
    finding,
    isCertain,
    repair: { group, topic, partition, topicId, before: committed.offset, cut, offset, metadata: committed.metadata },
    warning: offset > cut ? describeExpiry(offset) : null,
  }
}

/** After several losses of one partition, the group goes back to the lowest cut. */
const selectLowestCuts = (repairs: readonly OffsetRepair[]): readonly OffsetRepair[] =>
  Array.from(Map.groupBy(repairs, formatPartition).values(), (same) =>
    same.reduce((lowest, each) => (each.cut < lowest.cut ? each : lowest)),
  )

interface RepairFacts {
  /** The findings that no repair has settled. */
  readonly open: readonly GroupFinding[]
  /** By `toGroupPartitionKey`. It has no entry if the partition or the group's offset is gone. */
  readonly present: ReadonlyMap<string, PresentOffset>
  /** The time of the newest finding, also if that one is settled. */
  readonly newestAt: Instant
}

/** Lists the groups that are still beyond a cut. A suspected group gets offsets only if it is the `named` one. */
export const planGroupRepairs = (
  { open, present, newestAt }: RepairFacts,
  named: string | null,
): readonly GroupRepair[] => {
  const judged = open.flatMap((finding) => {
    const now = present.get(toGroupPartitionKey(finding))
    return (now && judgeFinding(finding, now, newestAt - finding.at <= MAX_SUSPICION_AGE_MS)) ?? []
  })
  return Array.from(
    Map.groupBy(judged, ({ finding }) => finding.group),
    ([group, all]): GroupRepair => {
      // Proof in one partition covers all that the same loss has cut, but not the cuts of another loss.
      const provenBy = new Set(all.filter(({ isCertain }) => isCertain).map(({ finding }) => finding.source))
      const used = all.filter(({ finding, repair }) => !repair || group === named || provenBy.has(finding.source))
      const offsets = selectLowestCuts(used.flatMap(({ repair }) => repair ?? []))
      const planned = new Map(offsets.map((at) => [formatPartition(at), at.offset]))
      const left = all.filter(
        ({ repair }) => repair !== null && repair.offset < (planned.get(formatPartition(repair)) ?? repair.before),
      )
      const suspicion = left.some(({ finding }) => finding.isCertain) ? 'committed-since' : 'unproven'
      return {
        group,
        sources: unique(used.map(({ finding }) => finding.source)),
        offsets,
        suspicion: left.length === 0 ? null : suspicion,
        warnings: unique(used.flatMap(({ warning }) => warning ?? [])),
      }
    },
  )
}
