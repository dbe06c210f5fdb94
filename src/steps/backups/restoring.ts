// What the steps of a restore share: the archives, which each process opens once, and the decisions.
import type { BackupStatus } from '../../backup/format/manifest.ts'
import type { ArchiveSource, Chain, RestoreOptions } from '../../backup/restore/options.ts'
import type { PartitionPlan, TargetPlan, TopicPlan } from '../../backup/restore/plan.ts'
import { wantedNames } from '../../backup/restore/select-topics.ts'
import type { Sharing } from '../../backup/restore/shards/notes.ts'
import { type StoredPartition, storedPartitions } from '../../backup/restore/stored.ts'
import type { Decision } from '../../engine/step.ts'
import { KdrError } from '../../errors.ts'
import { type Extent, OPERATOR_TOPICS } from '../../model/contents.ts'
import { PartitionMap, type ReadonlyPartitionMap } from '../../model/partition-map.ts'
import type { Survey } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatBytes } from '../../units.ts'

export interface Chosen {
  readonly name: string
  /** The archives, full backup first, with the digest of each manifest. */
  readonly archives: readonly { readonly name: string; readonly sha256: string }[]
  readonly status: BackupStatus
  readonly incomplete: readonly string[]
  readonly lossy: string | null
  readonly date: string
}

export interface Restoring {
  readonly options: RestoreOptions
  readonly open: (world: Pick<ReadWorld, 'clock' | 'tell'>, signal: AbortSignal) => Promise<Chain>
  readonly chosen: Decision<Chosen>
  readonly plan: Decision<TargetPlan>
  /** Missing where no other kdr can take part, as on a cluster that is rebuilt. */
  readonly sharing?: Sharing
}

/** Opens a chain on the first call and reads every byte of it then. A failed attempt is not cached. */
export const openedOnce = (source: ArchiveSource): ((name: string) => Restoring['open']) => {
  const opened = new Map<string, Promise<Chain>>()
  return (name) => (world, signal) => {
    const before = opened.get(name)
    if (before !== undefined) return before
    const since = world.clock.monotonic()
    const progress = (done: number, total: number): void => {
      const rate = (done * 1000) / Math.max(1, world.clock.monotonic() - since)
      world.tell({ detail: `${formatBytes(rate)}/s`, measure: { done: Math.floor(done / 1e6), total: Math.ceil(total / 1e6), unit: 'MB' } })
    }
    const opening = source.open(name, progress, signal).catch((thrown) => {
      opened.delete(name)
      throw thrown
    })
    opened.set(name, opening)
    return opening
  }
}

/**
 * The topics of the target that a restore has to see: those of its plan, or before that, those of the backup that it has opened. null as long as
 * it knows neither. An archive of the old script may have more topics than its manifest lists.
 */
export const seenBy = (options: RestoreOptions, open: Restoring['open']) => {
  let wanted: readonly string[] | null = null
  return {
    open: async (...given: Parameters<Restoring['open']>): Promise<Chain> => {
      const chain = await open(...given)
      const last = chain.archives.at(-1)
      // The topics of an operator that would undo the restore.
      if (last !== undefined && chain.lossy === null) wanted ??= [...wantedNames(last.manifest.topics, options), ...OPERATOR_TOPICS]
      return chain
    },
    topics: (plan: TargetPlan | null): readonly string[] | null => (plan === null ? wanted : [...topicsOf(plan).keys()]),
  }
}

export const sameArchives = (chain: Pick<Chain, 'archives'>, archives: Chosen['archives']): boolean =>
  chain.archives.length === archives.length && chain.archives.every(({ sidecar }, at) => sidecar.manifest.sha256 === archives[at]?.sha256)

/** The chosen chain. Throws if the archives have changed since. */
export const chainOf = async ({ open, chosen }: Restoring, world: Pick<ReadWorld, 'clock' | 'tell'>, signal: AbortSignal): Promise<Chain> => {
  const chain = await open(world, signal)
  if (sameArchives(chain, chosen.value().archives)) return chain
  throw new KdrError(`${chosen.value().name} has changed since this run began`, { code: 'archive-changed', exit: 'refused' })
}

const topicsByTarget = new WeakMap<TargetPlan, ReadonlyMap<string, TopicPlan>>()

/** The planned topics by their names in the target. Made once for each plan: steps look up thousands of topics. */
export const topicsOf = (plan: TargetPlan): ReadonlyMap<string, TopicPlan> => {
  const made = topicsByTarget.get(plan) ?? new Map(plan.topics.map((topic) => [topic.target, topic]))
  topicsByTarget.set(plan, made)
  return made
}

interface Looked {
  readonly topics: readonly string[]
  readonly stored: ReadonlyPartitionMap<StoredPartition>
}

/** What was last read of a chain: most steps need the same partitions. */
const looked = new WeakMap<Chain['archives'], Looked>()

/** Stored partitions by source topic and partition. */
export const storedIn = ({ archives }: Pick<Chain, 'archives'>, topics: readonly string[]): ReadonlyPartitionMap<StoredPartition> => {
  const last = looked.get(archives)
  if (last !== undefined && last.topics.length === topics.length && topics.every((topic, at) => topic === last.topics[at])) return last.stored
  const stored = new PartitionMap(storedPartitions(archives, topics).map((partition) => [partition, partition]))
  looked.set(archives, { topics, stored })
  return stored
}

const MIB = 1024 * 1024
/** In bytes: the memory for the segments that kdr reads to compare single records. */
const LOOK_BYTES = 64 * MIB

/** How many partitions kdr compares at once. Each may hold one segment in memory. */
export const comparedAtOnce = (stored: Iterable<StoredPartition>): number => {
  let largest = MIB
  for (const { largestSegment } of stored) largest = Math.max(largest, largestSegment)
  return Math.max(1, Math.floor(LOOK_BYTES / largest))
}

export const nothingStored = (topic: string, partition: number): StoredPartition => ({
  topic,
  partition,
  topicId: null,
  segments: [],
  largestSegment: 0,
  records: 0,
  bytes: 0,
  largestBatch: 0,
  maxTimestamp: -1,
  first: 0n,
  dense: true,
  end: 0n,
  gaps: [],
})

export const extentOf = (now: Survey, { target, partition }: Pick<PartitionPlan, 'target' | 'partition'>): Extent | null => {
  const seen = now.contents.known ? now.contents.value.topics.get(target)?.partitions[partition] : undefined
  return seen?.known === true ? seen.value : null
}

export const endOf = ({ base, records }: Pick<PartitionPlan, 'base' | 'records'>): bigint => base + BigInt(records)

export const overridesOf = (now: Survey, topic: string): ReadonlyMap<string, string | null> | null => {
  const there = now.contents.known ? now.contents.value.topics.get(topic) : undefined
  return there?.overrides.known === true ? there.overrides.value : null
}

/** Whether this topic still has to give way to that of the backup. False once kdr has created the new one: that has another id. */
export const mustGo = ({ partitions }: Survey, { target, was, replaces }: TopicPlan): boolean => {
  const id = partitions.known ? (partitions.value.topic(target)?.id ?? null) : null
  return was === 'replace' && (replaces === null || id === null || id === replaces)
}

export const withDataOf = ({ options }: Pick<Restoring, 'options'>): boolean => options.what !== 'metadata'
export const withMetadataOf = ({ options }: Pick<Restoring, 'options'>): boolean => options.what !== 'data'

/** Settings that kdr removes after loading, unless the topic's own settings have them. */
export const removableOf = ({ load }: Pick<TopicPlan, 'load'>): readonly string[] => [
  ...Object.keys(load),
  'leader.replication.throttled.replicas',
  'follower.replication.throttled.replicas',
]

export const NOT_SEEN = 'the topics of the cluster could not be read'
