// Proves that a planned failover or a failback loses nothing. The clients move from the source cluster to the target
// cluster, so the target must have every record that a consumer group has not read yet. A mirror can leave records out,
// so kdr reads these records on the source and looks for each of them on the target.
//
// kdr compares most of the records before it blocks writes to the source, so that producers wait less. It compares the
// rest after the mirror has stopped.
//
// A `log` is a partition on the source, and its `copy` is that partition on the target. `now` is a survey of the
// target, and `getPair(now).source` is that of the source.
import { maxOffset, minOffset } from '../../backup/format/offsets.ts'
import { sumBy } from '../../collections.ts'
import { type Decision, decide, type Guard } from '../../engine/task.ts'
import { onKdrError } from '../../errors.ts'
import { buildRefusal, forceAsLoss, joinTruncated } from '../../judgement/findings.ts'
import { defineGuard } from '../../judgement/guards/define.ts'
import {
  explainUnreadSide,
  getPair,
  getPairRecord,
  hasSwitched,
  listGroupsOf,
  listMovedTopics,
} from '../../judgement/pair.ts'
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
  /** The end offset of the log on the source. */
  readonly end: bigint
  /** How many records the target lacks from `to` on, or null if kdr could not read them. */
  readonly missing: number | null
  /** Whether the mirror has copied later records, so that waiting will not fill the gap. */
  readonly isGap: boolean
  /** Whether the copies have other timestamps, so that records with equal key and value cannot be told apart. */
  readonly isAmbiguous: boolean
  /** Describes the missing records, or why kdr could not read them. It is null if the target has all. */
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

/**
 * Compares the unread records up to the current end of each log. It skips the ranges that `earlierComparisons` have
 * covered.
 */
export const compareUnread = async (
  { incoming: { source, target } }: PairMove,
  now: Survey,
  world: ReadWorld,
  earlierComparisons: readonly UnreadComparison[],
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
  const earlierByPartition = new PartitionMap(earlierComparisons.map((row) => [row, row]))
  // The `cut` has the source's end offsets from when the clients last moved to it. Older records came from the other
  // cluster.
  const cutEnds = new PartitionMap(cut.map((row) => [row, row.end]))

  // Skip the stranded records of an earlier failover. The failback has either appended them to the standby at other
  // offsets, or left them out on purpose.
  const strandedPartitions = source.alias === pair.settings.primary.alias ? (stranded?.partitions ?? []) : []
  const leftOut = new PartitionMap(strandedPartitions.map((row) => [row, row.ranges]))
  const measure = { done: 0, total: partitions.length, unit: 'partitions' }
  const onRead = () => world.reportProgress({ detail: 'comparing', measure: { ...measure } })

  const compare = async (at: TopicPartition): Promise<UnreadComparison> => {
    const [log, earlier] = [requireMirrorLog(logs, at), earlierByPartition.get(at)]
    // Start at the first unread record, but at least 2 offsets before the end, to cover the last record and a
    // transaction marker after it. So kdr sees whether the mirror copies this log unchanged even if the groups have
    // read everything. A repeated comparison keeps its earlier start.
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

  // If kdr cannot read a partition, keep its earlier result and set `missing` to null.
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
const RECORD_ARRIVAL_TIMEOUT_MS = minutes(1)

interface EarlyComparison {
  /** The result for each partition. Records that were written during the comparison do not count as missing yet. */
  readonly partitions: readonly UnreadComparison[]
}

/** Builds the task that makes the first comparison, while producers are still writing. */
export const compareBeforeWriteBlock = (move: PairMove): Decision<EarlyComparison> =>
  decide<EarlyComparison>({
    id: 'compare-unread',
    title: 'Compare the records that groups have still to read',
    why: 'A mirror can leave records out, for example after a topic was recreated. A group would skip them.',
    budget: { expected: seconds(10), deadline: hours(24) },
    resolve: resolveOnPair<EarlyComparison>(async (now, world) => {
      // There is nothing to compare if the target is already active. In a dry run, the mirror has not caught up.
      if (hasSwitched(now) || isMoveProjected(now)) return { target: { partitions: [] } }
      const unread = explainUnreadSide(now, 'source', 'groups')
      if (unread !== null) return { unknown: unread }

      let rows = await compareUnread(move, now, world, [])
      // Producers are still writing, so wait only for the records that each log had in the first round. A partition
      // that could not be read counts as one record left.
      const firstEnds = new PartitionMap(rows.map((row) => [row, row.end]))
      const countUncopied = (row: UnreadComparison) =>
        row.missing === null ? 1 : Math.max(0, Number((firstEnds.get(row) ?? 0n) - row.to))

      // Compare at least once more, because the first round may have been long. Then repeat until the target has those
      // records, or the mirror has made no progress for `RECORD_ARRIVAL_TIMEOUT_MS`.
      for (
        let lastProgressAt = world.clock.monotonic();
        world.clock.monotonic() - lastProgressAt < RECORD_ARRIVAL_TIMEOUT_MS;
      ) {
        const uncopiedBefore = sumBy(rows, countUncopied)
        rows = await compareUnread(move, now, world, rows)
        if (rows.every((row) => row.isGap || countUncopied(row) === 0)) break
        if (sumBy(rows, countUncopied) < uncopiedBefore) lastProgressAt = world.clock.monotonic()
        await world.clock.sleep(seconds(1))
      }

      // Records that were written after the first round may still be on their way, so they do not count as missing.
      const partitions = rows.map((row) => (countUncopied(row) > 0 ? row : { ...row, missing: 0, problem: null }))
      return { target: { partitions } }
    }),
    warning: ({ partitions }) => describeLacking(partitions) !== '' && 'followed-up',
    summary: ({ partitions }) => {
      if (partitions.length === 0) return 'kdr compares them once the mirror has caught up'
      const problems = describeLacking(partitions)
      return problems === '' ? `${plural(partitions.length, 'partition')} complete` : `NOT COPIED: ${problems}`
    },
  })

/**
 * Returns the safety check that refuses to move the clients while the target lacks unread records. If the operator
 * overrides it with --force, that counts as a loss.
 */
export const unreadCopiedGuard = (getCompared: () => readonly UnreadComparison[]): Guard<unknown> =>
  defineGuard({
    name: 'drained',
    needs: [],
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
