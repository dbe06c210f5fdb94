// Makes the first fetch of many small partitions together, because a request costs more than their few records. A
// partition that brings no batch this way, or not all of them, continues with fetches of its own.
import { sumBy } from '../../collections.ts'
import { MIB } from '../../units.ts'
import type { PartitionReadPlan } from './end-offsets.ts'
import type { FetchContext, FetchedBatches } from './fetcher.ts'

/** A partition with more offsets to read is worth its own request. */
const MAX_SMALL_PARTITION_OFFSETS = 1000n
const PARTITIONS_PER_SHARED_FETCH = 64
/** A partition gets this share of a usual fetch. The limit for fetch memory does not count these few megabytes. */
const SHARE_OF_FETCH_BYTES = 1 / 32
/** Each broker sends its first batch whole, so kdr fetches a topic that allows larger ones within the memory limit. */
const MAX_SHARED_BATCH_BYTES = 16 * MIB

/**
 * Returns a function that gives the first fetch of a plan, or null. Call it once for each plan, in `order`. It throws
 * only the signal's reason.
 */
export const createSharedFetches = (
  { backup, throttle, sizeEstimator, rack }: FetchContext,
  plans: readonly PartitionReadPlan[],
  order: Uint32Array,
  signal: AbortSignal,
) => {
  const isSmall = ({ topic, start, end }: PartitionReadPlan): boolean =>
    end > start &&
    end - start <= MAX_SMALL_PARTITION_OFFSETS &&
    sizeEstimator.estimate(topic, 0) <= MAX_SHARED_BATCH_BYTES

  const fetchTogether = async (small: readonly PartitionReadPlan[]) => {
    await throttle.wait(signal)
    const rows = small.map(({ topic, partition, start }) => ({ topic, partition, offset: start }))
    const maxBytes = Math.ceil(throttle.maxBytes * SHARE_OF_FETCH_BYTES)
    const fetched = await backup.fetchTogether?.(rows, { maxBytes, rack }, signal)
    throttle.record(sumBy(fetched?.values() ?? [], ({ batches }) => batches.length))
    return fetched
  }

  /** The plans that share a fetch, from the first small one on. A large plan ends them, as its read may take long. */
  const listNeighbours = (position: number): readonly PartitionReadPlan[] => {
    const indexes = order.subarray(position, position + PARTITIONS_PER_SHARED_FETCH)
    const small: PartitionReadPlan[] = []
    for (const index of indexes) {
      const plan = plans[index] as PartitionReadPlan
      if (!isSmall(plan)) break
      small.push(plan)
    }
    return small
  }

  let [position, sharedUntil] = [0, 0]
  let shared: ReturnType<typeof fetchTogether> | null = null
  return async (plan: PartitionReadPlan): Promise<FetchedBatches | null> => {
    if (position >= sharedUntil && backup.fetchTogether !== undefined) {
      const small = listNeighbours(position)
      shared = small.length > 1 ? fetchTogether(small) : null
      sharedUntil = position + small.length
    }
    position += 1
    const fetch = (await shared)?.get(plan)
    return fetch === undefined ? null : { fetch, bytes: fetch.batches.length, release: fetch.release }
  }
}
