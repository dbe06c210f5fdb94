// Tells the watch of the free disk space (backup/restore/space-watch.ts) what a load of records has yet to write.

import type { StoredPartition } from '../../backup/read/stored-partitions.ts'
import type { PartitionRestorePlan } from '../../backup/restore/plan.ts'
import { LoadSpaceWatch, type SpaceWatchOptions, type SpaceWatchPorts } from '../../backup/restore/space-watch.ts'
import { getStoredPartition, type RestoreContext, type StoredPartitions, toTargetPartition } from './context.ts'

/** Whether the restore deletes topics before it loads them. */
export const hasDeletedTopics = ({ plan }: RestoreContext): boolean =>
  plan.value().topics.some(({ was }) => was === 'replace' || was === 'written')

/** Estimates the bytes of a partition's first records. It goes by segments, because the size of records may change. */
const estimateLeadingBytes = (stored: StoredPartition, records: number): number => {
  if (records <= 0) return 0
  if (records >= stored.records) return stored.bytes
  let [left, bytes] = [records, 0]
  for (const { segment } of stored.segments) {
    const counted = Math.min(left, segment.records)
    bytes += (segment.bytes * counted) / segment.records
    left -= counted
  }
  return bytes
}

/** Creates the watch for a load. `plans` has the partitions of all its processes. */
export const watchRecordSpace = (
  ports: SpaceWatchPorts,
  plans: readonly PartitionRestorePlan[],
  stored: StoredPartitions,
  options: SpaceWatchOptions,
): LoadSpaceWatch => {
  const partitions = plans.map((plan) => {
    const backup = getStoredPartition(stored, plan)
    const bytes = estimateLeadingBytes(backup, plan.records)
    const estimateRest = (end: bigint) => Math.max(0, bytes - estimateLeadingBytes(backup, Number(end - plan.base)))
    return { ...toTargetPartition(plan), estimateRest }
  })
  return new LoadSpaceWatch(ports, partitions, options)
}
