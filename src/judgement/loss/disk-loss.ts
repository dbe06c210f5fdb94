// Acknowledged records that no disk has, by all baselines of an incident. A started broker overwrites the checkpoint
// that proves them, so an old baseline keeps its count until a disk shows the records again.
import { compact, joinTruncated, pushToGroup } from '../../collections.ts'
import { buildLossFinding, type LossFinding } from '../../model/loss.ts'
import type { PartitionBaseline, RecordLossBaseline } from './baseline.ts'

export const getLongestEnd = (baseline: PartitionBaseline): number => {
  const { marks } = baseline
  return 'longestEnd' in baseline ? baseline.longestEnd : Math.max(0, ...marks.map(({ end }) => end))
}

export const haveMachinesFailed = (baseline: PartitionBaseline): boolean =>
  'machinesFailed' in baseline && baseline.machinesFailed

/** A log that has grown although the partition has had no leader is a folder that the operator has put back. */
const discountRepaired = (recorded: readonly PartitionBaseline[]): readonly PartitionBaseline[] =>
  recorded.map((earlier, at) => {
    // A disk that was not read may have the records.
    if (earlier.damaged === null) return { ...earlier, missing: 0 }
    const end = getLongestEnd(earlier)
    const since = recorded.slice(at)
    const epoch = since.find((each) => each.leaderEpoch !== null && getLongestEnd(each) === end)?.leaderEpoch
    const unled = since.filter(({ diskEpoch }) => diskEpoch <= (epoch ?? earlier.diskEpoch))
    const regained = Math.max(end, ...unled.map(getLongestEnd)) - end
    const missing = Math.max(0, earlier.missing - regained)
    return regained === 0 ? earlier : { ...earlier, missing, damaged: missing === 0 ? 0 : earlier.damaged }
  })

const getTakenAt = (baseline: RecordLossBaseline): number => ('takenAt' in baseline ? baseline.takenAt : 0)

export const sortBaselines = (baselines: readonly RecordLossBaseline[]): readonly RecordLossBaseline[] =>
  baselines.toSorted((a, b) => getTakenAt(a) - getTakenAt(b))

/** The baselines of each partition, oldest first, without what has been repaired since. */
export const groupBaselines = (
  baselines: readonly RecordLossBaseline[],
): ReadonlyMap<string, readonly PartitionBaseline[]> => {
  const all = new Map<string, PartitionBaseline[]>()
  for (const { ends } of sortBaselines(baselines))
    for (const [name, baseline] of Object.entries(ends)) pushToGroup(all, name, baseline)
  return new Map([...all].map(([name, recorded]) => [name, discountRepaired(recorded)]))
}

const describeFailedMachines = (partitions: readonly string[]): string | null =>
  partitions.length === 0
    ? null
    : `every in-sync replica of ${joinTruncated(partitions, 3)} was on a machine that rebooted or is lost, ` +
      'so records that were not flushed may be gone'

/** Without the metadata, a checkpoint without any log may be that of a deleted topic. */
const countProvenMissing = (baseline: PartitionBaseline): number =>
  baseline.leaderEpoch === null && getLongestEnd(baseline) === 0 ? 0 : baseline.missing

export const findDiskLoss = (
  baselines: readonly RecordLossBaseline[],
  isOwnTopic: (topic: string) => boolean,
): LossFinding => {
  const all = [...groupBaselines(baselines)].filter(([name]) => !isOwnTopic(name.slice(0, name.lastIndexOf('-'))))
  const counts = all
    .map(([name, recorded]) => [name, Math.max(...recorded.map(countProvenMissing))] as const)
    .filter(([, records]) => records > 0)
  const unflushed = all.flatMap(([name, recorded]) => (recorded.some(haveMachinesFailed) ? name : []))
  return buildLossFinding('disks', 'the checkpoints of the brokers', {
    partitions: Object.fromEntries(counts),
    isLowerBound: counts.length > 0,
    doubts: compact([describeFailedMachines(unflushed)]),
  })
}
