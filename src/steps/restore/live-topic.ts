// Finds the live topic: the topic that the cluster has now under the name of one that kdr restores or recovers.
import type { TopicBackup } from '../../backup/format/manifest.ts'
import { sumBy } from '../../collections.ts'
import type { TaskResolution } from '../../engine/task.ts'
import { kdr } from '../../model/advice.ts'
import { hasLoadModeConfigs, type OffsetExtent } from '../../model/contents.ts'
import { listKnownValues } from '../../model/known.ts'
import type { Survey } from '../../model/survey.ts'
import { TOPICS_UNREADABLE } from './context.ts'

/** A topic as it is in the cluster now: its definition, and the offset range of each partition. */
export interface LiveTopic {
  readonly shape: TopicBackup
  readonly extents: readonly OffsetExtent[]
}

/**
 * Finds a topic in a survey, which must include the aspects `partitions` and `contents`. The result's `target` is null
 * if the topic does not exist.
 */
export const findLiveTopic = ({ contents, partitions }: Survey, name: string): TaskResolution<LiveTopic | null> => {
  if (!contents.known) return { unknown: `${TOPICS_UNREADABLE}: ${contents.why}`, hint: kdr('diagnose') }
  const topic = contents.value.topics.get(name)
  if (topic === undefined) return { target: null }

  const extents = listKnownValues(topic.partitions)
  const row = partitions.known ? partitions.value.topic(name) : topic
  if (extents.length < topic.partitions.length || !topic.overrides.known || row?.id === undefined)
    return { unknown: `the id, the offsets or the settings of ${name} could not be read`, hint: kdr('diagnose') }

  const { replicationFactor } = topic
  const configs = Object.fromEntries(topic.overrides.value)
  return {
    target: {
      shape: { name, id: row.id, internal: false, partitions: extents.length, replicationFactor, configs },
      extents,
    },
  }
}

export const countOffsets = (extents: readonly OffsetExtent[]): number =>
  sumBy(extents, ({ start, end }) => Number(end - start))

/** Whether the topic has the temporary settings that kdr gives a topic while it loads records. */
export const isInLoadMode = ({ shape }: LiveTopic): boolean =>
  hasLoadModeConfigs(new Map(Object.entries(shape.configs ?? {})))
