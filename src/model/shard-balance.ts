// Distributes partitions among the kdr processes that share a backup or restore, so that each shard has about the same
// number of bytes. All functions are pure.
import { sumBy } from '../collections.ts'

interface SizedItem {
  readonly bytes: number
}

/**
 * The weight of a partition without records, as a share of the average partition's size. Such a partition still costs a
 * few requests.
 */
const EMPTY_PARTITION_COST = 0.2

/**
 * kdr prefers to give a partition to a shard in the same rack, but only while that shard has at most this many times
 * the average size.
 */
const MAX_IMBALANCE_RATIO = 1.2

/** Returns the shards that can read an item within their own rack. */
export type RackAffinity = (item: number) => readonly number[]

/** Returns the shard in `among` with the least load, or -1 if `among` is empty. */
const findLeastLoaded = (loads: Float64Array, among: Iterable<number>): number => {
  let found = -1
  for (const shard of among) if (found < 0 || (loads[shard] as number) < (loads[found] as number)) found = shard
  return found
}

const sum = (values: Float64Array): number => sumBy(values, (value) => value)

/**
 * Assigns the items, the largest first. Each goes to the least loaded shard in its rack if it fits there, and else to
 * the least loaded of all. In the result, `most` is the size of the largest shard.
 */
const assignGreedily = (items: readonly SizedItem[], shards: number, affinity: RackAffinity | null) => {
  const sizes = Float64Array.from(items, ({ bytes }) => bytes)
  const total = sum(sizes)
  const minCost = total === 0 ? 1 : (EMPTY_PARTITION_COST * total) / items.length
  const costs = sizes.map((bytes) => Math.max(bytes, minCost))
  const order = Uint32Array.from(costs.keys()).sort((a, b) => (costs[b] as number) - (costs[a] as number) || a - b)
  const loads = new Float64Array(shards)
  const bytesByShard = new Float64Array(shards)
  const all = Uint32Array.from({ length: shards }, (_, shard) => shard)
  const [maxCost, maxBytes] = [(MAX_IMBALANCE_RATIO * sum(costs)) / shards, (MAX_IMBALANCE_RATIO * total) / shards]
  const shardOf = new Uint32Array(items.length)

  for (const item of order) {
    const [cost, bytes] = [costs[item] as number, sizes[item] as number]
    const preferred = affinity === null ? -1 : findLeastLoaded(loads, affinity(item))
    const leastLoaded = findLeastLoaded(loads, all)
    const fits =
      preferred >= 0 &&
      (loads[preferred] as number) + cost <= maxCost &&
      (bytesByShard[preferred] as number) + bytes <= maxBytes
    // A very large partition exceeds the limit in every shard. It still stays in its rack if a shard there is among the
    // least loaded.
    const shard = fits || (preferred >= 0 && loads[preferred] === loads[leastLoaded]) ? preferred : leastLoaded
    shardOf[item] = shard
    loads[shard] = (loads[shard] as number) + cost
    bytesByShard[shard] = (bytesByShard[shard] as number) + bytes
  }
  return { shardOf, most: Math.max(...bytesByShard) }
}

/**
 * Returns the shard of each item, counted from 0. With `affinity`, an item goes to a shard in its own rack, as long as
 * the shards keep about the same size.
 */
export const assignShardsBySize = (
  items: readonly SizedItem[],
  shards: number,
  affinity: RackAffinity | null = null,
): Uint32Array => {
  const assignment = assignGreedily(items, shards, affinity)
  if (affinity === null) return assignment.shardOf
  const [total, largest] = items.reduce(([sum, most], { bytes }) => [sum + bytes, Math.max(most, bytes)], [0, 0])
  if (assignment.most <= Math.max((MAX_IMBALANCE_RATIO * total) / shards, largest)) return assignment.shardOf

  // The racks have made the shards uneven. Try without them, and take the result whose largest shard is smaller.
  const withoutRacks = assignGreedily(items, shards, null)
  return withoutRacks.most < assignment.most ? withoutRacks.shardOf : assignment.shardOf
}

/**
 * Returns the partitions of each shard of a restore. Each worker computes this by itself, so the result depends on
 * nothing but the plan and the backup.
 */
export const splitIntoShards = <Plan>(
  plans: readonly Plan[],
  bytesOf: (plan: Plan) => number,
  shardCount: number,
): readonly (readonly Plan[])[] => {
  const shards = Array.from({ length: shardCount }, (): Plan[] => [])
  const sizes = plans.map((plan) => ({ bytes: bytesOf(plan) }))
  const shardOf = assignShardsBySize(sizes, shardCount)
  for (const [at, plan] of plans.entries()) shards[shardOf[at] as number]?.push(plan)
  return shards
}
