// The retention rules, which decide the chains of one cluster that stay when kdr deletes old backups (a prune). A chain
// counts as a copy of each topic that it can restore. A chain stays if any of these rules keeps it:
//
// - It is the newest copy of a topic, or the newest complete one.
// - It has offsets of a partition that the newer copies lack. A copy with gaps does not replace such a chain.
// - It is among the newest `keepFull` copies of a topic.
// - It is at most `keepDays` older than the newest chain.
// - The next backup continues it.
//
// The first three rules are applied to each topic, unless `forget` names it or it is one of the `spareTopics`.

import { compact, pushToGroup } from '../../collections.ts'
import type { Message } from '../../model/advice.ts'
import { days, type Instant, plural } from '../../units.ts'
import { getGeneration } from '../read/chain-ids.ts'
import { topicGlobToRegExp } from '../read/topic-selection.ts'
import {
  CLUSTER_METADATA_KEY,
  type MissingOffsetRange,
  type RestorePoint,
  type StoredChain,
  subtractOffsetRanges,
  type TopicCoverage,
} from './inventory.ts'
import type { LossHold } from './lost-records.ts'

/** The chains that have each topic. A `key` is a topic's name and id: see `toCoverageKey`. */
export interface TopicCopies {
  /** The chains with a copy of each topic, newest first. */
  readonly copies: ReadonlyMap<string, readonly StoredChain[]>
  /** Returns the name of a topic as the operator sees it. */
  nameOf(key: string): string
  /**
   * Returns whether one of the globs matches the topic: its name, `name@id`, or `name@former` for a deleted topic with
   * a newer one of the same name.
   */
  matches(key: string, globs: readonly string[]): boolean
}

const getNewestPointTime = (chain: StoredChain, key: string): number => chain.copies.get(key)?.[0]?.at ?? 0

/**
 * Indexes the chains of one cluster by topic. A recreated topic counts as another topic, and the old one gets its id in
 * its name: `orders@4XDbSfC2TmqXgYqv0o2hDw`.
 */
export const indexTopicCopies = (chains: readonly StoredChain[]): TopicCopies => {
  const copies = new Map<string, StoredChain[]>()
  const coverageByKey = new Map<string, TopicCoverage>()
  for (const chain of chains)
    for (const [key, [point]] of chain.copies) {
      if (point === undefined) continue
      coverageByKey.set(key, point.coverage)
      pushToGroup(copies, key, chain)
    }

  for (const [key, ownChains] of copies)
    ownChains.sort((one, other) => getNewestPointTime(other, key) - getNewestPointTime(one, key))
  // Of several topics with the same name, the one with the newest backup is the present one.
  const present = new Map<string, { readonly key: string; readonly at: number }>()
  for (const [key, { topic }] of coverageByKey) {
    const at = getNewestPointTime(copies.get(key)?.[0] as StoredChain, key)
    if (at >= (present.get(topic)?.at ?? 0)) present.set(topic, { key, at })
  }

  const isFormer = (key: string): boolean => present.get(coverageByKey.get(key)?.topic ?? '')?.key !== key
  const withId = (key: string): string => `${coverageByKey.get(key)?.topic}@${coverageByKey.get(key)?.id ?? 'none'}`
  return {
    copies,
    nameOf: (key) => (isFormer(key) ? withId(key) : (coverageByKey.get(key)?.topic ?? '')),
    matches: (key, globs) => {
      const { topic = '' } = coverageByKey.get(key) ?? {}
      const names = compact([topic, withId(key), isFormer(key) && `${topic}@former`])
      return (
        key !== CLUSTER_METADATA_KEY &&
        globs.map(topicGlobToRegExp).some((pattern) => names.some((name) => pattern.test(name)))
      )
    },
  }
}

/** The retention settings of a prune. kdr keeps a chain if at least one rule keeps it. */
export interface PrunePolicy {
  /** Keeps chains with a backup that is at most this many days older than the newest. */
  readonly keepDays?: number
  /** Keeps this many of the newest chains of every topic. */
  readonly keepFull?: number
  /**
   * Globs of the topics whose last copy may be deleted (--forget-topic). Otherwise a topic that was deleted long ago
   * would keep its last chain forever.
   */
  readonly forget?: readonly string[]
  /** Allows patterns in `forget` that match no topic yet. */
  readonly forgetsAhead?: true
  /**
   * The chains that kdr deletes although it would keep them beyond the retention rule (--forget-chain). The names come
   * from `PrunePlan.overdue`.
   */
  readonly forgetChains?: readonly string[]
  /** The clusters to which these rules do not apply, from `mapForeignClusters`. Unset for a whole store. */
  readonly foreign?: ReadonlyMap<string | null, string> | undefined
  /** The clusters that have replaced each cluster, from `findSuccessors`. */
  readonly successors?: ReadonlyMap<string | null, readonly string[]>
  readonly inUse?: readonly BackupInUse[]
  /** The archives that a restore or a verification on any machine is reading: see `listLeasedArchives`. */
  readonly leased?: readonly string[]
  readonly holds?: readonly LossHold[]
  /** The keys of the deleted topics that need no last copy, from `findSpareTopics`. */
  readonly spareTopics?: ReadonlySet<string>
}

/** A backup that `run` restores from, or would restore from after a resume. */
export interface BackupInUse {
  readonly backup: string
  readonly run: string
}

/** Why kdr keeps each chain. */
export type KeepReasons = Map<StoredChain, Message>

/** Returns the backups of a chain that can restore this topic, newest first. */
const getRestorePoints = (chain: StoredChain, key: string): readonly RestorePoint[] => chain.copies.get(key) ?? []
const isPartitionIncomplete = ({ coverage }: RestorePoint, partition: number): boolean =>
  partition >= coverage.partitions || coverage.missing.has(partition)

/** Returns the chain with the newest restore point that passes the test `holds`. */
const findNewestChain = (
  chains: readonly StoredChain[],
  key: string,
  holds: (point: RestorePoint) => boolean,
): StoredChain | undefined => {
  let found: { readonly chain: StoredChain; readonly at: Instant } | undefined
  for (const chain of chains) {
    const point = getRestorePoints(chain, key).find(holds)
    if (point !== undefined && (found === undefined || point.at > found.at)) found = { chain, at: point.at }
  }
  return found?.chain
}

/** Returns the chains that have offsets of this partition which no newer chain has, newest first. */
const findChainsWithUniqueOffsets = (
  copies: readonly StoredChain[],
  key: string,
  partition: number,
): readonly StoredChain[] => {
  const found: StoredChain[] = []
  // The offsets that all chains so far lack. It is null until one chain has the partition.
  let stillMissing: readonly MissingOffsetRange[] | null = null
  for (const chain of copies) {
    const [newest] = getRestorePoints(chain, key)
    if (newest === undefined || partition >= newest.coverage.partitions) continue
    const missingOffsets = newest.coverage.missing.get(partition)
    if (missingOffsets?.all === true) continue
    const ranges: readonly MissingOffsetRange[] = missingOffsets?.ranges ?? []
    const addedRanges: readonly MissingOffsetRange[] =
      stillMissing === null ? [] : subtractOffsetRanges(stillMissing, ranges)
    if (stillMissing === null || addedRanges.length > 0) found.push(chain)
    stillMissing = stillMissing === null ? ranges : subtractOffsetRanges(stillMissing, addedRanges)
    // This chain has the whole partition, so no older one can add anything.
    if (missingOffsets === undefined) break
  }
  return found
}

/** Lists the partitions of a topic that have gaps in its newest copy, or that only an older copy has. */
const listPartitionsWithGaps = (copies: readonly StoredChain[], key: string): readonly number[] => {
  const newest = copies[0] && getRestorePoints(copies[0], key)[0]
  const partitionCount = copies.reduce(
    (count, chain) => Math.max(count, getRestorePoints(chain, key)[0]?.coverage.partitions ?? 0),
    0,
  )
  if (newest === undefined || (newest.coverage.missing.size === 0 && newest.coverage.partitions >= partitionCount))
    return []
  return Array.from({ length: partitionCount }, (_, partition) => partition).filter((partition) =>
    isPartitionIncomplete(newest, partition),
  )
}

/** Returns a suffix such as ` of orders, payments and 3 more`. It is empty if the rule keeps the whole chain. */
const formatTopicSuffix = (names: ReadonlySet<string>): string => {
  if (names.has(CLUSTER_METADATA_KEY) || names.size === 0) return ''
  const sorted = [...names].sort()
  return ` of ${sorted.slice(0, 2).join(', ')}${sorted.length > 2 ? ` and ${sorted.length - 2} more` : ''}`
}

/** Creates the record of one rule: its text, and the topics for which it keeps each chain. */
const createRule = (label: string) => ({ label, topics: new Map<StoredChain, Set<string>>() })

/** Records that a rule keeps this chain for the topic or partition `name`. */
const keep = ({ topics }: ReturnType<typeof createRule>, chain: StoredChain | undefined, name: string): void => {
  if (chain !== undefined) topics.set(chain, (topics.get(chain) ?? new Set()).add(name))
}

/**
 * Returns the chains that are within `keepDays`. The days count from the newest backup, so that backups do not expire
 * when new ones stop coming. If that backup is dated in the future, they count from now, so that a wrong clock does not
 * expire them either.
 */
const filterRecentChains = (
  chains: readonly StoredChain[],
  successors: readonly StoredChain[],
  keepDays: number,
  now: Instant,
): readonly StoredChain[] => {
  const newest = [...chains, ...successors].reduce(
    (latest, chain) => (chain.copies.size > 0 ? Math.max(latest, chain.newest) : latest),
    0,
  )
  return chains.filter((chain) => chain.newest >= Math.min(now, newest) - days(keepDays))
}

/**
 * Returns the chains to keep, each with its reason. kdr may delete the others. The chains must be of one cluster, with
 * plausible dates. `successors` are the intact chains of the clusters that have replaced it in a rebuild.
 */
export const applyRetentionRules = (
  chains: readonly StoredChain[],
  topics: TopicCopies,
  policy: PrunePolicy,
  now: Instant,
  successors: readonly StoredChain[],
): KeepReasons => {
  const { keepDays, keepFull = 0, forget = [], spareTopics } = policy
  const uniqueOffsetsRule = createRule('the last copy of some offsets')
  const lastCompleteRule = createRule('the last complete copy')
  const lastCopyRule = createRule('the last copy')
  const keepFullRule = createRule(keepFull === 1 ? 'the newest' : `one of the newest ${keepFull}`)

  // The cluster's metadata counts like a topic. It needs no last copy once a rebuilt cluster has backups of its own.
  for (const [key, copies] of topics.copies) {
    if (key === CLUSTER_METADATA_KEY ? successors.length > 0 : topics.matches(key, forget)) continue
    if (spareTopics?.has(key)) continue
    const name = topics.nameOf(key)
    const keepComplete = (what: string, isComplete: (point: RestorePoint) => boolean) =>
      keep(lastCompleteRule, findNewestChain(copies, key, isComplete), what)
    keepComplete(name, ({ complete }) => complete)
    keepComplete(name, ({ coverage }) => coverage.missing.size === 0)
    keep(lastCopyRule, copies[0], name)
    for (const partition of listPartitionsWithGaps(copies, key)) {
      keepComplete(`${name}-${partition}`, (point) => !isPartitionIncomplete(point, partition))
      for (const chain of findChainsWithUniqueOffsets(copies, key, partition))
        keep(uniqueOffsetsRule, chain, `${name}-${partition}`)
    }
    for (const chain of copies.slice(0, keepFull)) keep(keepFullRule, chain, name)
  }

  const kept: KeepReasons = new Map()
  // Keep the chain that was begun last (it has the highest generation number). Until it has its first incremental
  // backup, the chain before it has newer backups.
  const [lastBegun] = chains.toSorted((one, other) => getGeneration(other.full) - getGeneration(one.full))
  if (lastBegun !== undefined && getGeneration(lastBegun.full) > 0 && successors.length === 0)
    kept.set(lastBegun, 'the next backup continues it')
  // A later reason overwrites an earlier one, so the operator sees the most ordinary reason for each chain.
  for (const rule of [uniqueOffsetsRule, lastCompleteRule, lastCopyRule, keepFullRule])
    for (const [chain, names] of rule.topics) kept.set(chain, `${rule.label}${formatTopicSuffix(names)}`)
  if (keepDays !== undefined)
    for (const chain of filterRecentChains(chains, successors, keepDays, now))
      kept.set(chain, `within ${plural(keepDays, 'day')} of the newest`)
  return kept
}
