// Finds the records that producers have written to the primary beside the reverse mirror: only a fence of ACLs keeps
// them out, and no super user. Such records are in no archive and not on the standby, and groups go on behind them.
import { compact } from '../../collections.ts'
import { type Decision, decide, inspect, type Step } from '../../engine/step.ts'
import { errorMessage } from '../../errors.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { findEndOffset } from '../../judgement/guards/pair.ts'
import { getPair, getPairRecord, isCancelling, listMovedTopics } from '../../judgement/pair.ts'
import { known, unknown } from '../../model/known.ts'
import type { CopiedBackRange, PartitionCut } from '../../model/pair/pair.ts'
import { formatPartition, PartitionMap } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import { mapConcurrently } from '../../ports/async.ts'
import { findForeignOffsets } from '../../survey/mirror/compare.ts'
import { clampOffset, describeMirrorLogs, type MirrorLog, requireMirrorLog } from '../../survey/mirror/records.ts'
import { minutes, plural, seconds } from '../../units.ts'
import { isMoveProjected, type PairMove, resolveOnPair, SHORT_BUDGET, startReadDeadline } from './context.ts'

/** kdr does not read a longer range if both clusters have grown by exactly the same number of offsets. */
const MAX_READ_IF_EQUAL = 100_000n

/** At the switch of a failback, while the record still has the cut of the failover. `ends` are those of the primary. */
export const listCopiedBack = (
  move: PairMove,
  now: Survey,
  ends: readonly PartitionCut[],
): readonly CopiedBackRange[] => {
  const { cut, stranded, replay, unplanned } = getPairRecord(now)
  const cuts = new PartitionMap(cut.map((row) => [row, row]))
  const returned = new PartitionMap((stranded?.partitions ?? []).map((row) => [row, row]))
  const replayed = new PartitionMap(replay.map((row) => [row, BigInt(row.records)]))
  // A registry writes to its topic whenever it starts.
  const moved = new Set(listMovedTopics(now).filter((topic) => topic !== move.target.schemasTopic))
  return ends.flatMap(({ topic, partition, end: to }) => {
    const at = { topic, partition }
    const from = returned.get(at)?.end ?? (unplanned ? 0n : (cuts.get(at)?.copied ?? -1n) + 1n)
    const seed = from === 0n ? 0n : (returned.get(at)?.lacksFrom ?? cuts.get(at)?.end ?? 0n)
    const end = findEndOffset(getPair(now).source, at)
    if (!moved.has(topic) || end === null || to <= from) return []
    const isEqual = to - from === end - seed - (replayed.get(at) ?? 0n)
    return isEqual && to - from > MAX_READ_IF_EQUAL ? [] : [{ ...at, from, to, seed }]
  })
}

const describeLateWrites = async ({ incoming }: PairMove, ranges: readonly CopiedBackRange[], signal: AbortSignal) => {
  const { source: standby, target: primary } = incoming
  const link = { source: primary.ports, target: standby.ports }
  const logs = await describeMirrorLogs(primary.ports, ranges, signal)
  const originals = await describeMirrorLogs(standby.ports, ranges, signal)
  const startAt = (log: MirrorLog, offset: bigint) => ({ ...log, start: clampOffset(offset, log) })
  const found = await mapConcurrently(ranges, 4, async (row) => {
    const log = { ...startAt(requireMirrorLog(logs, row), row.from), end: row.to }
    const offsets = await findForeignOffsets(link, log, startAt(requireMirrorLog(originals, row), row.seed), signal)
    return (
      offsets.length > 0 &&
      `${plural(offsets.length, 'record')} of ${formatPartition(row)} from offset ${offsets[0]} on`
    )
  })
  const late = compact(found)
  return late.length === 0
    ? null
    : `producers have written to ${primary.cluster} beside the reverse mirror: ${joinTruncated(late, 20)}. ` +
        `Only ${primary.cluster} has them, and groups may have SKIPPED them`
}

export interface LateWrites {
  /** null: kdr has seen that there are none. */
  readonly problem: string | null
}

/** After the switch, so that no producer waits for it; before the forward mirror changes the standby. */
export const findLateWrites = (move: PairMove): Decision<LateWrites> =>
  decide<LateWrites>({
    id: 'find-late-writes',
    title: `Check that only the mirror has written to ${move.incoming.target.cluster}`,
    why: 'A record that a producer wrote between the copies is not replayed, and groups go on behind it.',
    budget: { expected: seconds(5), deadline: minutes(35) },
    resolve: resolveOnPair<LateWrites>(async (now, world) => {
      const ranges = isCancelling(now) || isMoveProjected(now) ? [] : getPairRecord(now).copiedBack
      const problem = await describeLateWrites(move, ranges, startReadDeadline(world)).catch(
        (error: unknown) => `kdr could not compare the records that were copied back: ${errorMessage(error)}`,
      )
      return { target: { problem } }
    }),
    summary: ({ problem }) => problem ?? 'kdr has found no record of another producer',
  })

/** A step of its own, because a resumed run does not repeat a decision. */
export const judgeLateWrites = (late: Decision<LateWrites>): Step =>
  inspect<LateWrites>({
    id: 'judge-late-writes',
    title: 'Verify that no group has skipped a record',
    why: 'A record that a group never gets is lost to it.',
    budget: SHORT_BUDGET,
    resolve: async () => ({ target: late.value() }),
    summary: ({ problem }) => (problem === null ? 'none has' : 'NOT VERIFIED'),
    loss: (_, { problem }) => (problem === null ? known(0, 'both logs') : unknown(problem, 'both logs')),
  })
