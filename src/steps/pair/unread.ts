// Proves that a planned move loses nothing: the target must have every record that a consumer group has not read yet.
// kdr compares most of these records before it blocks writes, so that producers wait less, and the rest after the
// mirror has stopped.
//
// This file uses these terms:
// - A "move" is a failover or a failback. It takes the clients from the "source" cluster to the "target". The
//   `incoming` mirror (MirrorMaker 2) copies in that direction. A `log` is a partition on the source, and its `copy` is
//   on the target.
// - The "switch" is the moment at which the target becomes the active cluster.
// - The pair's "record" is the state of the two clusters, which kdr stores in a topic on both. Its `cut` has the
//   source's end offsets at the previous move, so the records before them came from the other cluster.
// - A "guard" is a safety check that can refuse a step just before it acts.
import { maxOffset, minOffset } from '../../backup/offsets.ts'
import { sumBy } from '../../collections.ts'
import { type Decision, decide, type Guard } from '../../engine/step.ts'
import { onKdrError } from '../../errors.ts'
import { buildRefusal, forceAsLoss, joinTruncated } from '../../judgement/findings.ts'
import { listGroupsOf } from '../../judgement/guards/pair.ts'
import { getPair, getPairRecord, hasSwitched, listMovedTopics } from '../../judgement/pair.ts'
import { toTargetTopic } from '../../model/pair/mirror.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { createSharedSignal, mapConcurrently } from '../../ports/async.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { describeExistingLogs, findUncopied } from '../../survey/mirror/compare.ts'
import { describeMirrorLogs, listTopicPartitions, requireMirrorLog } from '../../survey/mirror/records.ts'
import { shareReads } from '../../survey/mirror/shared-reads.ts'
import { hours, minutes, plural, seconds } from '../../units.ts'
import { isMoveProjected, type PairMove, resolveOnPair } from './context.ts'

/**
 * The result of comparing one source partition. The target has the records from offset `from` up to, but not including,
 * `to`.
 */
export interface UnreadComparison extends TopicPartition {
  readonly from: bigint
  readonly to: bigint
  /** The end of the log. */
  readonly end: bigint
  /** How many records the target lacks from `to` on, or null if kdr could not read them. */
  readonly missing: number | null
  /** Whether the mirror has copied later records, so that waiting will not fill the gap. */
  readonly isGap: boolean
  /** Whether the copies have other timestamps, so that records with equal key and value cannot be told apart. */
  readonly isAmbiguous: boolean
  readonly problem: string | null
}

/**
 * Returns a function that gives a partition's first offset that some group has not read. A group that reads a topic,
 * but has no offset in one of its partitions, still has all of that partition to read.
 */
const createFirstUnreadLookup = (source: Survey) => {
  const groups = Array.from(listGroupsOf(source).values(), ({ offsets }) => ({
    offsets,
    topics: new Set(Array.from(offsets, ([{ topic }]) => topic)),
  }))
  return (at: TopicPartition, end: bigint): bigint => {
    const committed = groups
      .filter(({ topics }) => topics.has(at.topic))
      .map(({ offsets }) => offsets.get(at)?.offset ?? 0n)
    // An offset beyond the end of the log does not show what the group has read, so it counts as 0.
    return committed.reduce((first, offset) => minOffset(first, offset > end ? 0n : offset), end)
  }
}

/** Compares the unread records up to the current end of each log, skipping the ranges that `before` has covered. */
export const compareUnread = async (
  { incoming: { source, target } }: PairMove,
  now: Survey,
  world: ReadWorld,
  before: readonly UnreadComparison[],
): Promise<readonly UnreadComparison[]> => {
  const signal = createSharedSignal(world.clock.deadline(hours(24)))
  const pair = getPair(now)
  const { cut, stranded } = getPairRecord(now)
  const toCopy = (at: TopicPartition) => ({ ...at, topic: toTargetTopic(pair.incoming.route, at.topic) })
  const partitions = listTopicPartitions((await source.ports.backup.topics(listMovedTopics(now), signal)).topics)
  const logs = await describeMirrorLogs(source.ports, partitions, signal)
  const copies = await describeExistingLogs(target.ports, partitions.map(toCopy), signal)
  const link = { source: shareReads(source.ports), target: shareReads(target.ports) }
  const findFirstUnread = createFirstUnreadLookup(pair.source)
  const earlierByPartition = new PartitionMap(before.map((row) => [row, row]))
  const cutEnds = new PartitionMap(cut.map((row) => [row, row.end]))

  // Skip the "stranded" records, which an earlier failover left only on the primary. The failback has either appended
  // them to the standby at other offsets, or left them out on purpose.
  const strandedPartitions = source.alias === pair.settings.primary.alias ? (stranded?.partitions ?? []) : []
  const leftOut = new PartitionMap(strandedPartitions.map((row) => [row, row.ranges]))
  const measure = { done: 0, total: partitions.length, unit: 'partitions' }
  const onRead = () => world.reportProgress({ detail: 'comparing', measure: { ...measure } })

  const compare = async (at: TopicPartition): Promise<UnreadComparison> => {
    const [log, earlier] = [requireMirrorLog(logs, at), earlierByPartition.get(at)]
    // Start at least 2 offsets before the end, which covers the last record and a transaction marker after it. Even if
    // the groups have read everything, that shows whether the mirror copies this log unchanged. A repeated comparison
    // keeps its earlier start.
    const from = minOffset(findFirstUnread(at, log.highWatermark), earlier?.end ? earlier.from : log.end - 2n)
    // Continue where the earlier comparison ended, if that one began early enough and the log has not shrunk.
    const resumeFrom =
      earlier !== undefined && earlier.from <= from && earlier.to <= log.end ? maxOffset(from, earlier.to) : from
    const query = { from: resumeFrom, mirroredBefore: cutEnds.get(at) ?? 0n, leftOut: leftOut.get(at) ?? [], onRead }
    const found = await findUncopied(link, log, requireMirrorLog(copies, toCopy(at)), query, signal)
    const problem = found.missing === 0 ? null : `${plural(found.missing, 'record')} from offset ${found.to} on`
    measure.done += 1
    return { ...at, from, end: log.end, ...found, isAmbiguous: found.isAmbiguous || !!earlier?.isAmbiguous, problem }
  }

  const emptyComparison = { from: 0n, to: 0n, end: 0n, isGap: false, isAmbiguous: false }
  return mapConcurrently(partitions, 4, (at) =>
    compare(at).catch(
      onKdrError(signal, ({ message }) => ({
        ...at,
        ...emptyComparison,
        ...earlierByPartition.get(at),
        missing: null,
        problem: message,
      })),
    ),
  )
}

/** Describes the partitions whose records are missing or could not be read. The text is empty if there are none. */
export const describeLacking = (rows: readonly UnreadComparison[]): string =>
  joinTruncated(rows.flatMap((row) => (row.problem === null ? [] : `${formatPartition(row)}: ${row.problem}`)))

/** How long kdr waits for a record that may still be on its way. */
const COPY_TIMEOUT_MS = minutes(1)

interface EarlyComparison {
  /** The result for each partition. Records that were written during the comparison do not count as missing yet. */
  readonly partitions: readonly UnreadComparison[]
}

/** Builds the step that makes the first comparison, while producers are still writing. */
export const compareBeforeWriteBlock = (move: PairMove): Decision<EarlyComparison> =>
  decide<EarlyComparison>({
    id: 'compare-unread',
    title: 'Compare the records that groups have still to read',
    why: 'A mirror can leave records out, for example after a topic was recreated. A group would skip them.',
    budget: { expected: seconds(10), deadline: hours(24) },
    resolve: resolveOnPair<EarlyComparison>(async (now, world) => {
      if (hasSwitched(now) || isMoveProjected(now)) return { target: { partitions: [] } }
      let rows = await compareUnread(move, now, world, [])
      // Producers are still writing, so wait only for the records that each log had in the first round. A partition
      // that could not be read counts as one record left.
      const firstEnds = new PartitionMap(rows.map((row) => [row, row.end]))
      const countLeft = (row: UnreadComparison) =>
        row.missing === null ? 1 : Math.max(0, Number((firstEnds.get(row) ?? 0n) - row.to))

      // Compare at least once more, to cover the records that arrived during the first round, which may have been long.
      for (let lastProgressAt = world.clock.monotonic(); world.clock.monotonic() - lastProgressAt < COPY_TIMEOUT_MS; ) {
        const leftBefore = sumBy(rows, countLeft)
        rows = await compareUnread(move, now, world, rows)
        if (rows.every((row) => row.isGap || countLeft(row) === 0)) break
        if (sumBy(rows, countLeft) < leftBefore) lastProgressAt = world.clock.monotonic()
        await world.clock.sleep(seconds(1))
      }

      const partitions = rows.map((row) => (countLeft(row) > 0 ? row : { ...row, missing: 0, problem: null }))
      return { target: { partitions } }
    }),
    summary: ({ partitions }) => {
      if (partitions.length === 0) return 'kdr compares them once the mirror has caught up'
      const problems = describeLacking(partitions)
      return problems === '' ? `${plural(partitions.length, 'partition')} complete` : `NOT COPIED: ${problems}`
    },
  })

/** Returns the guard that refuses the switch while the target lacks unread records. Forcing it counts as a loss. */
export const unreadCopiedGuard = (getCompared: () => readonly UnreadComparison[]): Guard<unknown> => ({
  name: 'drained',
  check: (now) => {
    const names = getCompared()
      .filter(({ missing }) => missing !== 0)
      .map(formatPartition)
    if (names.length === 0 || hasSwitched(now)) return null
    const { to } = getPair(now)
    const because = `kdr does not find these records on ${to.cluster}: ${describeLacking(getCompared())}`
    const instead = "check the mirror's log and transforms, or let the groups read them; then start a new run"
    return buildRefusal('drained', because, names, instead, { force: forceAsLoss(names) })
  },
})
