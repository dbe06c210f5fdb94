// Finds "late writes" after a failback: records that producers wrote to the old primary although it was not active yet.
//
// A failback first lets the reverse mirror copy the standby's new records back to the primary. The mirror must be able
// to write there, so only ACLs can keep producers out, and ACLs do not stop super users. The consumer groups continue
// after all copied records, so they would never read a producer's record that lies between the copies.
//
// `listCopiedBack` notes which offsets of the primary only the mirror should have written. `findLateWrites` then
// compares the records at these offsets with those of the standby.
//
// In a failback, the `source` is the standby, and the `target` is the primary. `now` is a survey of the primary.

import { maxOffset } from '../../backup/format/offsets.ts'
import { compact } from '../../collections.ts'
import { type Decision, decide, inspect, type Task } from '../../engine/task.ts'
import { errorMessage } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { findEndOffset } from '../../judgement/guards/pair.ts'
import { getPair, getPairRecord, isCancelling, listMovedTopics } from '../../judgement/pair.ts'
import { buildLossFinding } from '../../model/loss.ts'
import type { CopiedBackRange, PartitionCut } from '../../model/pair/pair.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { findForeignOffsets } from '../../survey/mirror/compare.ts'
import { clampOffset, describeMirrorLogs, type MirrorLog, requireMirrorLog } from '../../survey/mirror/records.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { isMoveProjected, type PairMove, resolveOnPair, SHORT_BUDGET, startReadDeadline } from './context.ts'
import type { UnmirroredRecords } from './stranded.ts'

/**
 * If both clusters have grown by the same number of offsets, a late write is unlikely. kdr still compares the records
 * of such a range, unless it is longer than this. The result names a longer one as not checked.
 */
const MAX_READ_IF_EQUAL = 100_000n

/**
 * Returns the offset ranges on the primary that only the reverse mirror should have written. `ends` are the primary's
 * end offsets.
 *
 * Call it before the failback makes the primary the active cluster. It needs the state that the failover has stored on
 * the clusters (`getPairRecord`), and the failback then replaces that state.
 */
export const listCopiedBack = (
  move: PairMove,
  now: Survey,
  ends: readonly PartitionCut[],
): readonly CopiedBackRange[] => {
  // `cut` has the standby's `end` offset and the primary's last `copied` offset at the failover. After an unplanned
  // failover, `stranded` describes the primary's logs as they came back. `replay` counts the records that only the
  // primary had, and that kdr has appended to the standby.
  const { cut, stranded, replay, unplanned } = getPairRecord(now)
  const atFailover = new PartitionMap(cut.map((row) => [row, row]))
  const primaryPartitions = new PartitionMap((stranded?.partitions ?? []).map((row) => [row, row]))
  const replayedCounts = new PartitionMap(replay.map((row) => [row, BigInt(row.records)]))

  // Leave out the schemas topic, because a Schema Registry writes to it whenever it starts.
  const moved = new Set(listMovedTopics(now).filter((topic) => topic !== move.target.schemasTopic))
  return ends.flatMap(({ topic, partition, end: to }) => {
    const at = { topic, partition }
    // The reverse mirror began to write where the primary's log ended. After an unplanned failover, `stranded` has that
    // offset. After a planned one, the mirror had copied everything, so the log ended right after `copied`.
    const from = primaryPartitions.get(at)?.end ?? (unplanned ? 0n : (atFailover.get(at)?.copied ?? -1n) + 1n)
    // `seed` is the standby's offset at which the reverse mirror began to read. That is usually the standby's end at
    // the failover. If the primary had lost older records, it is the earlier offset `lacksFrom`.
    const seed = from === 0n ? 0n : (primaryPartitions.get(at)?.lacksFrom ?? atFailover.get(at)?.end ?? 0n)
    const standbyEnd = findEndOffset(getPair(now).source, at)
    if (!moved.has(topic) || standbyEnd === null || to <= from) return []

    // The replayed records are subtracted, because the reverse mirror does not copy them.
    const hasGrownEqually = to - from === standbyEnd - seed - (replayedCounts.get(at) ?? 0n)
    const range: CopiedBackRange = { ...at, from, to, seed }
    return [hasGrownEqually && to - from > MAX_READ_IF_EQUAL ? { ...range, isSkipped: true } : range]
  })
}

export interface LateWrites extends UnmirroredRecords {
  /** Describes the late writes, or why kdr could not look for them. It is null if there are none. */
  readonly problem: string | null
  /** The partitions whose first copies cannot be compared, because the standby has deleted their originals. */
  readonly trimmed: readonly string[]
  /** The partitions of which kdr has compared only the number of offsets. */
  readonly skipped: readonly string[]
}

/** Finds the records in these ranges of the primary that are not copies of the standby's records. */
const compareCopiedBack = async (
  { incoming: { source: standby, target: primary } }: PairMove,
  all: readonly CopiedBackRange[],
  signal: AbortSignal,
): Promise<LateWrites> => {
  const ranges = all.filter(({ isSkipped }) => !isSkipped)
  const skipped = all.filter(({ isSkipped }) => isSkipped).map(formatPartition)
  // `findForeignOffsets` searches the link's `source` for records that its `target` lacks. So the primary is the source
  // here.
  const link = { source: primary.ports, target: standby.ports }
  const copies = await describeMirrorLogs(primary.ports, ranges, signal)
  const originals = await describeMirrorLogs(standby.ports, ranges, signal)
  const startAt = (log: MirrorLog, offset: bigint) => ({ ...log, start: clampOffset(offset, log) })
  // Retention may have deleted the first originals on the standby. kdr skips their copies, which would otherwise look
  // like late writes.
  const countDeleted = (range: CopiedBackRange) => maxOffset(0n, requireMirrorLog(originals, range).start - range.seed)

  const lateByRange = await mapConcurrently(ranges, 4, async (range) => {
    const { from, to, seed, ...at } = range
    const log = { ...startAt(requireMirrorLog(copies, at), from + countDeleted(range)), end: to }
    const offsets = await findForeignOffsets(link, log, startAt(requireMirrorLog(originals, at), seed), signal)
    const [first] = offsets
    if (first === undefined) return null
    return { ...at, end: to, ranges: [{ from: first, to }], count: offsets.length, lacksFrom: null }
  })

  const partitions = compact(lateByRange)
  const descriptions = partitions.map(
    (row) => `${plural(row.count, 'record')} of ${formatPartition(row)} from offset ${row.ranges[0]?.from} on`,
  )
  const problem =
    `producers have written to ${primary.cluster} beside the reverse mirror: ${joinTruncated(descriptions, 20)}. ` +
    `${standby.cluster} lacks them, and groups may have SKIPPED them`
  const trimmed = ranges.filter((range) => countDeleted(range) > 0n).map(formatPartition)
  return { partitions, trimmed, skipped, exact: true, problem: descriptions.length === 0 ? null : problem }
}

/**
 * Builds the task that looks for late writes. It runs when the primary is already active, so that no producer has to
 * wait for it. It must run before the mirror from the primary starts again, because that mirror writes to the standby.
 */
export const findLateWrites = (move: PairMove): Decision<LateWrites> =>
  decide<LateWrites>({
    id: 'find-late-writes',
    title: `Check that only the mirror has written to ${move.incoming.target.cluster}`,
    why: 'A record that a producer wrote between the copies is not replayed, and groups go on behind it.',
    budget: { expected: seconds(5), deadline: minutes(35) },
    // The journal of an older kdr lacks `trimmed` and `skipped`.
    migrate: (journalled) => ({ trimmed: [], skipped: [], ...journalled }),
    resolve: resolveOnPair<LateWrites>(async (now, world) => {
      // Nothing was copied back if this run only cancels an unfinished failover, or is a dry run.
      const ranges = isCancelling(now) || isMoveProjected(now) ? [] : getPairRecord(now).copiedBack
      const lateWrites = await compareCopiedBack(move, ranges, startReadDeadline(world)).catch((error: unknown) => ({
        partitions: [],
        trimmed: [],
        skipped: [],
        exact: false,
        problem: `kdr could not compare the records that were copied back: ${errorMessage(error)}`,
      }))
      return { target: lateWrites }
    }),
    summary: ({ problem }) => problem ?? 'kdr has found no record of another producer',
  })

/** Describes the copies that kdr has not compared, or returns null if it has compared all. */
const describeUncomparedCopies = ({ trimmed, skipped }: LateWrites): string | null =>
  compact([
    trimmed.length > 0 && `the copies in ${joinTruncated(trimmed)} whose originals are deleted`,
    skipped.length > 0 && `the contents of the copies in ${joinTruncated(skipped)}, whose number is right`,
  ]).join('; ') || null

/**
 * Builds the task that reports the late writes as a possible loss. It is separate from `findLateWrites`, because a
 * resumed run does not repeat that task, but must report the loss again.
 */
export const judgeLateWrites = (late: Decision<LateWrites>): Task =>
  inspect<LateWrites>({
    id: 'judge-late-writes',
    title: 'Verify that no group has skipped a record',
    why: 'A record that a group never gets is lost to it.',
    budget: SHORT_BUDGET,
    resolve: async () => ({ target: late.value() }),
    warning: ({ problem }) => problem !== null && { toDo: 'check the records that were written during the failback' },
    summary: (found) => {
      if (found.problem !== null) return 'NOT VERIFIED'
      return describeUncomparedCopies(found) === null ? 'none has' : 'none has, among the compared records'
    },
    coverage: (_, found) => {
      const what = describeUncomparedCopies(found)
      return what === null ? { extent: 'all', what: 'the records that were copied back' } : { extent: 'nothing', what }
    },
    loss: (_, found) => {
      const unchecked = describeUncomparedCopies(found)
      return buildLossFinding('mirror', 'both logs', {
        doubts: compact([found.problem]),
        ...(unchecked !== null && { unchecked }),
      })
    },
  })
