// Counts the acknowledged records that no disk has any more. The input is the baselines of an incident: the states of
// the disks that kdr's runs have recorded before their changes (see baseline.ts).
//
// The proof of such a loss is a high watermark checkpoint beyond the end of every log, and a broker overwrites its
// checkpoint when it starts. So a loss in an old baseline still counts, unless a later one shows the records again.
import { compact, joinTruncated, pushToGroup } from '../../collections.ts'
import { buildLossFinding, type LossFinding } from '../../model/loss.ts'
import type { PartitionBaseline, RecordLossBaseline } from './baseline.ts'

/**
 * Whether the baseline has only the controller's view of an offline partition. Its end of 0 then shows no cut, because
 * the disk may return. The next leader shows where the baseline's epoch ends.
 */
export const hasSeenNoDisk = (baseline: PartitionBaseline): boolean =>
  baseline.leaderEpoch !== null && baseline.diskEpoch < 0 && baseline.longestEnd === 0

/**
 * Subtracts from each baseline's missing records those that a later baseline shows again. If a log has grown although
 * its partition has had no leader, the operator has put a folder back.
 */
const discountRepaired = (recorded: readonly PartitionBaseline[]): readonly PartitionBaseline[] =>
  recorded.map((earlier, at) => {
    // A disk that was not read may have the records.
    if (earlier.damaged === null) return { ...earlier, missing: 0 }

    const end = earlier.longestEnd
    const fromThenOn = recorded.slice(at)
    const leaderEpochThen = fromThenOn.find((each) => each.leaderEpoch !== null && each.longestEnd === end)?.leaderEpoch
    // A disk that knows a later epoch has had a leader since, so its log may have grown by new records.
    const withoutNewLeader = fromThenOn.filter(({ diskEpoch }) => diskEpoch <= (leaderEpochThen ?? earlier.diskEpoch))
    const regained = Math.max(end, ...withoutNewLeader.map(({ longestEnd }) => longestEnd)) - end
    const missing = Math.max(0, earlier.missing - regained)
    return regained === 0 ? earlier : { ...earlier, missing, damaged: missing === 0 ? 0 : earlier.damaged }
  })

/** Returns the time of a baseline. One from an older release has no time, and counts as the oldest. */
const getTakenAt = (baseline: RecordLossBaseline): number => ('takenAt' in baseline ? baseline.takenAt : 0)

export const sortBaselines = (baselines: readonly RecordLossBaseline[]): readonly RecordLossBaseline[] =>
  baselines.toSorted((a, b) => getTakenAt(a) - getTakenAt(b))

/** Returns the baselines of each partition, oldest first, without the losses that have been repaired since. */
export const groupBaselines = (
  baselines: readonly RecordLossBaseline[],
): ReadonlyMap<string, readonly PartitionBaseline[]> => {
  const byPartition = new Map<string, PartitionBaseline[]>()
  for (const { ends } of sortBaselines(baselines))
    for (const [name, baseline] of Object.entries(ends)) pushToGroup(byPartition, name, baseline)
  return new Map([...byPartition].map(([name, recorded]) => [name, discountRepaired(recorded)]))
}

const describeFailedMachines = (partitions: readonly string[]): string | null =>
  partitions.length === 0
    ? null
    : `every in-sync replica of ${joinTruncated(partitions, 3)} was on a machine that rebooted or is lost, ` +
      'so records that were not flushed may be gone'

/**
 * Returns the number of records that are certainly missing. Without the cluster's metadata, a checkpoint that has no
 * log may belong to a deleted topic, and so counts as 0.
 */
const countProvenMissing = (baseline: PartitionBaseline): number =>
  baseline.leaderEpoch === null && baseline.longestEnd === 0 ? 0 : baseline.missing

/** Returns the loss that the disks prove by themselves. The topics that kdr creates for its checks are left out. */
export const findDiskLoss = (
  baselines: readonly RecordLossBaseline[],
  isOwnTopic: (topic: string) => boolean,
  /** The partitions that have started empty. They have lost more than their unflushed records. */
  emptied: ReadonlySet<string> = new Set(),
): LossFinding => {
  const ofClientTopics = [...groupBaselines(baselines)].filter(
    ([name]) => !isOwnTopic(name.slice(0, name.lastIndexOf('-'))),
  )
  const counts = ofClientTopics
    .map(([name, recorded]) => [name, Math.max(...recorded.map(countProvenMissing))] as const)
    .filter(([, records]) => records > 0)
  const unflushed = ofClientTopics.flatMap(([name, recorded]) =>
    recorded.some(({ machinesFailed }) => machinesFailed) && !emptied.has(name) ? name : [],
  )
  return buildLossFinding('disks', 'the checkpoints of the brokers', {
    partitions: Object.fromEntries(counts),
    isLowerBound: counts.length > 0,
    doubts: compact([describeFailedMachines(unflushed)]),
  })
}
