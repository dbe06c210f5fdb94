// Finds "late writes" after a failback: records that producers wrote to the old primary while the reverse mirror was
// copying the standby's records back to it. During that time only ACLs can keep producers out, and those do not stop
// super users. Such records are not on the standby, and the groups continue after them, so they may never be read.
//
// This file uses these terms:
// - In a failback, the clients move from the standby (the `source`) to the primary (the `target`). So the reverse
//   mirror is the `incoming` one. The "switch" is the moment at which the primary becomes the active cluster again.
// - The pair's "record" is the state of the two clusters, which kdr stores in a topic on both. Until the switch, it has
//   the "cut" of the failover: for each partition, the standby's `end` offset and the primary's last `copied` offset at
//   that time.
// - "Stranded" records are those on the primary that had not reached the standby at an unplanned failover. A failback
//   "replays" them, which means that it appends them to the standby.

import { maxOffset } from '../../backup/offsets.ts'
import { compact } from '../../collections.ts'
import { type Decision, decide, inspect, type Step } from '../../engine/step.ts'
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
 * The longest range that kdr compares record by record if both clusters have grown by exactly the same number of
 * offsets. In a longer range, the equal count is taken as proof.
 */
const MAX_READ_IF_EQUAL = 100_000n

/**
 * Returns the offset ranges on the primary that only the reverse mirror should have written. `ends` are the primary's
 * end offsets. It must be called at the switch of a failback, while the pair's record still has the offsets from the
 * cut of the failover.
 */
export const listCopiedBack = (
  move: PairMove,
  now: Survey,
  ends: readonly PartitionCut[],
): readonly CopiedBackRange[] => {
  const { cut, stranded, replay, unplanned } = getPairRecord(now)
  const cuts = new PartitionMap(cut.map((row) => [row, row]))
  const primaryPartitions = new PartitionMap((stranded?.partitions ?? []).map((row) => [row, row]))
  const replayedCounts = new PartitionMap(replay.map((row) => [row, BigInt(row.records)]))

  // Leave out the schemas topic, because a Schema Registry writes to it whenever it starts.
  const moved = new Set(listMovedTopics(now).filter((topic) => topic !== move.target.schemasTopic))
  return ends.flatMap(({ topic, partition, end: to }) => {
    const at = { topic, partition }
    // The reverse mirror began to write where the primary's log ended. After an unplanned failover, the search for
    // stranded records has found that offset. After a planned one, it follows the last copied offset.
    const from = primaryPartitions.get(at)?.end ?? (unplanned ? 0n : (cuts.get(at)?.copied ?? -1n) + 1n)
    // `seed` is the standby's offset at which the mirror began to read: the cut, or earlier if the primary had lost
    // records.
    const seed = from === 0n ? 0n : (primaryPartitions.get(at)?.lacksFrom ?? cuts.get(at)?.end ?? 0n)
    const standbyEnd = findEndOffset(getPair(now).source, at)
    if (!moved.has(topic) || standbyEnd === null || to <= from) return []

    // The replayed records are subtracted, because the reverse mirror does not copy them.
    const hasGrownEqually = to - from === standbyEnd - seed - (replayedCounts.get(at) ?? 0n)
    return hasGrownEqually && to - from > MAX_READ_IF_EQUAL ? [] : [{ ...at, from, to, seed }]
  })
}

export interface LateWrites extends UnmirroredRecords {
  /** Describes the late writes, or why kdr could not look for them. It is null if there are none. */
  readonly problem: string | null
  /** The partitions whose first copies cannot be compared, because the standby has deleted their originals. */
  readonly trimmed: readonly string[]
}

/** Finds the records in these ranges of the primary that are not copies of the standby's records. */
const compareCopiedBack = async (
  { incoming: { source: standby, target: primary } }: PairMove,
  ranges: readonly CopiedBackRange[],
  signal: AbortSignal,
): Promise<LateWrites> => {
  // The link names the log that is searched as its source, and the log with the originals as its target.
  const link = { source: primary.ports, target: standby.ports }
  const logs = await describeMirrorLogs(primary.ports, ranges, signal)
  const originals = await describeMirrorLogs(standby.ports, ranges, signal)
  const startAt = (log: MirrorLog, offset: bigint) => ({ ...log, start: clampOffset(offset, log) })
  // Retention may have deleted the first originals on the standby. Their copies are skipped, or they would look late.
  const countDeleted = (range: CopiedBackRange) => maxOffset(0n, requireMirrorLog(originals, range).start - range.seed)

  const found = await mapConcurrently(ranges, 4, async (range) => {
    const { from, to, seed, ...at } = range
    const log = { ...startAt(requireMirrorLog(logs, at), from + countDeleted(range)), end: to }
    const offsets = await findForeignOffsets(link, log, startAt(requireMirrorLog(originals, at), seed), signal)
    const [first] = offsets
    if (first === undefined) return null
    return { ...at, end: to, ranges: [{ from: first, to }], count: offsets.length, lacksFrom: null }
  })

  const partitions = compact(found)
  const descriptions = partitions.map(
    (row) => `${plural(row.count, 'record')} of ${formatPartition(row)} from offset ${row.ranges[0]?.from} on`,
  )
  const problem =
    `producers have written to ${primary.cluster} beside the reverse mirror: ${joinTruncated(descriptions, 20)}. ` +
    `${standby.cluster} lacks them, and groups may have SKIPPED them`
  const trimmed = ranges.filter((range) => countDeleted(range) > 0n).map(formatPartition)
  return { partitions, trimmed, exact: true, problem: descriptions.length === 0 ? null : problem }
}

/**
 * Builds the step that looks for late writes. It runs after the switch, so that no producer has to wait for it, and
 * before the mirror from the primary starts to write to the standby again.
 */
export const findLateWrites = (move: PairMove): Decision<LateWrites> =>
  decide<LateWrites>({
    id: 'find-late-writes',
    title: `Check that only the mirror has written to ${move.incoming.target.cluster}`,
    why: 'A record that a producer wrote between the copies is not replayed, and groups go on behind it.',
    budget: { expected: seconds(5), deadline: minutes(35) },
    migrate: (journalled) => ({ trimmed: [], ...journalled }),
    resolve: resolveOnPair<LateWrites>(async (now, world) => {
      const ranges = isCancelling(now) || isMoveProjected(now) ? [] : getPairRecord(now).copiedBack
      const target = await compareCopiedBack(move, ranges, startReadDeadline(world)).catch((error: unknown) => ({
        partitions: [],
        trimmed: [],
        exact: false,
        problem: `kdr could not compare the records that were copied back: ${errorMessage(error)}`,
      }))
      return { target }
    }),
    summary: ({ problem }) => problem ?? 'kdr has found no record of another producer',
  })

const describeTrimmed = (trimmed: readonly string[]): string =>
  `the copies in ${joinTruncated(trimmed)} whose originals are deleted`

/**
 * Builds the step that reports the late writes as a possible loss. It is separate from `findLateWrites`, because a
 * resumed run does not repeat that step, but must report the loss again.
 */
export const judgeLateWrites = (late: Decision<LateWrites>): Step =>
  inspect<LateWrites>({
    id: 'judge-late-writes',
    title: 'Verify that no group has skipped a record',
    why: 'A record that a group never gets is lost to it.',
    budget: SHORT_BUDGET,
    resolve: async () => ({ target: late.value() }),
    summary: ({ problem }) => (problem === null ? 'none has' : 'NOT VERIFIED'),
    coverage: (_, { trimmed }) =>
      trimmed.length === 0
        ? { extent: 'all', what: 'the records that were copied back' }
        : { extent: 'nothing', what: describeTrimmed(trimmed) },
    loss: (_, { problem, trimmed }) =>
      buildLossFinding('mirror', 'both logs', {
        doubts: compact([problem]),
        ...(trimmed.length > 0 && { unchecked: describeTrimmed(trimmed) }),
      }),
  })
