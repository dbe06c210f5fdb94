// Shows how far a restore has brought back a cluster that has lost its data. Until then, kdr protect pauses, because a
// backup of the empty or half restored cluster would become `latest`. The functions compare topic ids and sums of end
// offsets, and are pure.
import { STRIMZI_OPERATOR_TOPICS } from '../../model/contents.ts'
import { isMirrorStateTopic } from '../../model/pair/mirror.ts'
import { formatPartition } from '../../model/partitions.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import type { PartitionReadPlan } from '../create/end-offsets.ts'
import { type ArchiveManifest, createNextStartFinder, type TopicBackup } from '../format/manifest.ts'

/** The id of each topic, and the sum of its end offsets. The sum is null if a partition has not answered. */
type TopicExtents = ReadonlyMap<string, { readonly id: string | null; readonly end: number | null }>

export interface ClusterExtent {
  readonly clusterId: string | null
  readonly topics: TopicExtents
}

type PartitionEnd = Pick<PartitionReadPlan, 'topic' | 'topicId'> & {
  readonly end: bigint | string
  readonly problem?: string | null
}

/**
 * Returns whether a restore brings this topic back. A restore leaves out the internal topics of Strimzi and
 * MirrorMaker, and those that the cluster's own tools write.
 */
export const isRestoredTopic = (topic: string): boolean =>
  !STRIMZI_OPERATOR_TOPICS.has(topic) && !isMirrorStateTopic(topic) && !isToolTopic(topic)

/**
 * Sums up the end offsets by topic, from a backup's manifest or its plan. An `excluded` topic, whose records are not
 * backed up, gets an infinite sum, so that it never counts as lacking records.
 */
export const measureCluster = (
  clusterId: string | null,
  partitions: Iterable<PartitionEnd>,
  excluded: readonly TopicBackup[] = [],
): ClusterExtent => {
  const topics = new Map<string, { readonly id: string | null; readonly end: number | null }>()
  for (const { topic, topicId, end, problem = null } of partitions) {
    const sumSoFar = topics.has(topic) ? (topics.get(topic)?.end ?? null) : 0
    if (isRestoredTopic(topic))
      topics.set(topic, { id: topicId, end: sumSoFar === null || problem !== null ? null : sumSoFar + Number(end) })
  }
  for (const { name, id } of excluded) topics.set(name, { id, end: Number.POSITIVE_INFINITY })
  return { clusterId, topics }
}

/** An upgrade gives old topics their first ids, so a topic that had none cannot have got another. */
const hasOtherId = (before: string | null, now: string | null): boolean => before !== null && now !== before

/**
 * Returns whether the cluster has not been rebuilt between `before` and `current`, that is, whether it still has every
 * topic that had records. A rebuild may keep the cluster id, but gives the topics new ids. On a Kafka without topic
 * ids, only a topic that has shrunk shows a rebuild.
 */
export const isSameRebuild = (before: ClusterExtent, current: ClusterExtent): boolean =>
  before.clusterId === current.clusterId &&
  [...before.topics].every(([name, { id, end }]) => {
    if (end === 0) return true
    const topic = current.topics.get(name)
    if (topic === undefined || hasOtherId(id, topic.id)) return false
    return id !== null || topic.end === null || topic.end >= (end ?? 0)
  })

export const toClusterIds = ({ clusterId, topics }: ClusterExtent) => ({
  clusterId,
  topics: Array.from(topics, ([name, { id }]) => ({ name, id })),
})

/**
 * Returns, for each topic with records, the sum of end offsets that it has at least after a restore of this chain. If a
 * partition has holes between its offsets, the restore numbers its records from 0, so it ends at their count.
 */
export const computeRestoredEnds = (chain: readonly ArchiveManifest[]): ReadonlyMap<string, number> => {
  const stored = new Map<string, { readonly records: number; readonly first: number }>()
  const ends = new Map<string, number>()
  for (const manifest of chain) {
    const findNextStart = createNextStartFinder(manifest)
    // Only the topics of the last backup are restored, so each backup starts the sums again.
    ends.clear()
    for (const row of manifest.partitions) {
      const key = `${formatPartition(row)} ${row.topicId}`
      const before = stored.get(key) ?? { records: 0, first: Number(row.start) }
      // The next backup may read the end of this one again. Those offsets are subtracted, so that none counts twice.
      const records = before.records + Math.max(0, row.records - (Number(row.end) - Number(findNextStart(row))))
      const hasHoles = records < Number(row.end) - before.first
      stored.set(key, { ...before, records })
      if (records > 0 && isRestoredTopic(row.topic))
        ends.set(row.topic, (ends.get(row.topic) ?? 0) + (hasHoles ? records : Number(row.end)))
    }
  }
  return ends
}

/** Returns the topics that lack records of the backup. */
export const listUnrestoredTopics = (
  restoredEnds: ReadonlyMap<string, number>,
  current: ClusterExtent,
): readonly string[] =>
  [...restoredEnds].flatMap(([topic, end]) => ((current.topics.get(topic)?.end ?? -1) >= end ? [] : [topic]))
