// Finds the records that a share group has not finished. A restore must not merge their batches: Kafka locks a whole
// batch for one share consumer, whatever its max.poll.records. If the lock runs out first, the jobs run again.
import { sumBy } from '../../collections.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { BackupMetadata } from '../format/manifest.ts'
import { minOffset } from '../format/offsets.ts'
import type { StoredPartition } from '../read/stored-partitions.ts'

/** Returns the first offset of the source that some share group has not finished, or undefined if none reads there. */
export type BacklogFinder = (at: TopicPartition) => bigint | undefined

/** A group that reads a topic has finished nothing of a partition in which it has no offset. */
export const createBacklogFinder = (metadata: Pick<BackupMetadata, 'shareGroups'> | undefined): BacklogFinder => {
  const subscriptions = (metadata?.shareGroups ?? []).flatMap(({ offsets }) =>
    Array.from(
      Map.groupBy(offsets, ({ topic }) => topic),
      ([topic, rows]) => ({ topic, starts: new Map(rows.map(({ partition, offset }) => [partition, BigInt(offset)])) }),
    ),
  )
  const byTopic = Map.groupBy(subscriptions, ({ topic }) => topic)
  return ({ topic, partition }) =>
    byTopic
      .get(topic)
      ?.map(({ starts }) => starts.get(partition) ?? 0n)
      .reduce((one, other) => minOffset(one, other))
}

/** Estimates the number of batches from an offset on. */
export const estimateBacklogBatches = (stored: StoredPartition, from: bigint | undefined): number => {
  if (from === undefined) return 0
  return sumBy(stored.segments, ({ segment }) => {
    const end = BigInt(segment.lastOffset) + 1n
    const share = Number(end - from) / Number(end - BigInt(segment.baseOffset))
    return Math.round(segment.batches * Math.min(1, Math.max(0, share)))
  })
}
