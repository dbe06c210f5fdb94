// Shows whether a cluster has been rebuilt. After a loss, kdr protect pauses, because a backup of the empty or half
// restored cluster would become `latest`. The functions compare topic ids and sums of end offsets, and are pure.

import { STRIMZI_OPERATOR_TOPICS } from '../../model/contents.ts'
import { isMirrorStateTopic } from '../../model/pair/mirror.ts'
import { isToolTopic } from '../../model/tool-topics.ts'
import type { PartitionBackup, TopicBackup } from '../format/manifest.ts'

/** The id of each topic, and the sum of its end offsets. The sum is null if a partition has not answered. */
type TopicExtents = ReadonlyMap<string, { readonly id: string | null; readonly end: number | null }>

export interface ClusterExtent {
  readonly clusterId: string | null
  readonly topics: TopicExtents
}

type PartitionEnd = Pick<PartitionBackup, 'topic' | 'topicId'> & {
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
 * backed up, gets an infinite sum, so that it never counts as shrunken.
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
