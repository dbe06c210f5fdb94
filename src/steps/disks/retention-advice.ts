// Finds the retention limit that would free the most space on a full disk. kdr only prints it, because the records
// would be lost for good. It is a limit of size: one record with a future timestamp stops every limit of time.

import { compact, sumBy } from '../../collections.ts'
import { isTopicTiered } from '../../judgement/loss/tiering.ts'
import { advise, type Message, shellLine } from '../../model/advice.ts'
import { sumTopicSizes, type TopicSize } from '../../model/disk-usage.ts'
import { formatAlterConfigCommand } from '../../model/kafka-tools.ts'
import type { Survey } from '../../model/survey.ts'
import { callWithin } from '../../ports/async.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { formatBytes, GIB, hours, MIB, seconds } from '../../units.ts'

/** A suggestion to shorten the retention of one topic. `words` is the sentence for the operator. */
export interface RetentionAdvice {
  readonly words: string
  readonly command: string
  /** The command that sets the old limit again. Tiered topics and older journals have none. */
  readonly undo: string | null
  /** Whether only the local copies of a tiered topic would be deleted. Older journals do not have this field. */
  readonly keepsRecords: boolean
}

type AdvicePorts = Pick<ReadWorld, 'backup' | 'clock' | 'kafka' | 'platform'>

const MAX_COMPARED_TOPICS = 10
const DEFAULT_SEGMENT_BYTES = GIB
/** A partition's folder also has indexes, which retention.bytes does not count. */
const SEGMENT_SHARE_OF_FOLDER = 0.95

/** Returns the limit for each partition under which these partitions keep half of their bytes together. */
const findHalvingLimit = (sizes: readonly number[]): number => {
  let left = sumBy(sizes, (size) => size) / 2
  for (const [at, size] of sizes.toSorted((a, b) => a - b).entries()) {
    const share = left / (sizes.length - at)
    if (size >= share) return share
    left -= size
  }
  return 0
}

/**
 * Computes retention.bytes from the sizes of a topic's partitions, and about how much it frees. `present` is the limit
 * in force, or -1. Returns null if the partitions are too small.
 *
 * Kafka deletes a segment only if the partition still reaches the limit without it, so the limit lies a whole segment
 * below the largest partition. Partitions that may have only one segment need smaller ones, and new records.
 */
export const planSizeLimit = (sizes: readonly number[], segmentBytes: number, present: number) => {
  const belowLargest = Math.max(...sizes) * SEGMENT_SHARE_OF_FOLDER - segmentBytes
  const needsSegments = belowLargest < MIB
  const halving = findHalvingLimit(sizes)
  const exact = needsSegments ? Math.min(halving, segmentBytes) / 2 : Math.min(halving, belowLargest)
  const limit = Math.floor(Math.min(exact, present < 0 ? exact : present / 2) / MIB) * MIB
  if (limit === 0) return null
  const countFreed = (size: number) =>
    needsSegments ? size - 2 * limit : Math.floor((size - limit) / segmentBytes) * segmentBytes
  return { limit, needsSegments, frees: sumBy(sizes, (size) => Math.max(0, countFreed(size))) }
}

/** A compacted topic would lose the only value of its oldest keys. Names with two underscores belong to servers. */
const mayLimit = (now: Survey, name: string): boolean => {
  const topic = now.partitions.known ? now.partitions.value.topic(name) : undefined
  return topic?.cleanupPolicy.known === true && topic.cleanupPolicy.value === 'delete' && !name.startsWith('__')
}

/** Reads the topics' own settings, and their sizes in force. Leaves out a topic if either cannot be read. */
const readLimits = async ({ backup, clock, kafka }: AdvicePorts, topics: readonly TopicSize[]) => {
  const names = topics.map(({ topic }) => topic)
  const read = await callWithin(clock, seconds(10), (signal) =>
    Promise.all([
      backup.topicOverrides(names, signal),
      kafka.configs('topic', names, ['segment.bytes', 'retention.bytes'], signal),
    ]),
  ).catch(() => null)
  const [overrides, effective] = read ?? []
  return topics.flatMap((size) => {
    const [own, all] = [overrides?.get(size.topic), effective?.get(size.topic)]
    if (!own?.known || !all?.known) return []
    const segmentBytes = Number(all.value.get('segment.bytes') ?? DEFAULT_SEGMENT_BYTES)
    return [{ ...size, own: own.value, segmentBytes, present: Number(all.value.get('retention.bytes') ?? -1) }]
  })
}

/** `partitions` are those on the full disk. Returns null if no topic may be limited, or its settings are unread. */
export const suggestShorterRetention = async (
  world: AdvicePorts,
  now: Survey,
  partitions: readonly TopicSize[],
): Promise<RetentionAdvice | null> => {
  const candidates = sumTopicSizes(partitions).filter(({ topic }) => mayLimit(now, topic))
  const topics = candidates.length === 0 ? [] : await readLimits(world, candidates.slice(0, MAX_COMPARED_TOPICS))
  const [largest] = topics
  if (largest === undefined) return null
  const formatCommand = (name: string, keys: readonly string[], getValue: (key: string) => string | null) =>
    formatAlterConfigCommand(
      world.platform.commands,
      { type: 'topic', name },
      Object.fromEntries(keys.map((key) => [key, getValue(key)])),
    )

  // A lower total retention would delete the remote segments first, which frees no disk.
  if (isTopicTiered(now, largest.topic) === true) {
    const { topic, bytes, own } = largest
    const local = Number(own.get('local.retention.ms') ?? -1)
    return {
      words: `shorter local retention of the tiered topic ${topic} would free most: it has ${formatBytes(bytes)} here`,
      command: formatCommand(topic, ['local.retention.ms'], () => `${local < 0 ? hours(1) : Math.floor(local / 2)}`),
      undo: null,
      keepsRecords: true,
    }
  }

  const byTopic = Map.groupBy(partitions, ({ topic }) => topic)
  const plans = topics.map((each) => {
    const sizes = (byTopic.get(each.topic) ?? []).map(({ bytes }) => bytes)
    const plan = isTopicTiered(now, each.topic) === true ? null : planSizeLimit(sizes, each.segmentBytes, each.present)
    return plan && { ...each, ...plan }
  })
  const [best] = compact(plans).sort((one, other) => other.frees - one.frees)
  if (best === undefined) return null

  const { topic, bytes, limit, needsSegments, frees, own } = best
  const keys = compact(['retention.bytes', needsSegments && 'segment.bytes'])
  const when = needsSegments ? `, once each partition has got ${formatBytes(limit)} of new records` : ''
  return {
    words:
      `a size limit for ${topic} would free about ${formatBytes(frees)} of its ${formatBytes(bytes)} here${when}. ` +
      `It deletes all records of ${topic} but the newest ${formatBytes(limit)} of each partition, on every replica`,
    command: formatCommand(topic, keys, () => `${limit}`),
    undo: formatCommand(topic, keys, (key) => own.get(key) ?? null),
    keepsRecords: false,
  }
}

/** Says what the advice would free and cost, and gives its commands. */
export const describeRetentionAdvice = ({ words, command, undo, keepsRecords }: RetentionAdvice): Message => {
  const cost = keepsRecords
    ? 'A local retention frees only segments that the remote store has'
    : 'These records are lost, so that is your decision'
  const ending = undo ? advise`. To end the limit, which brings no record back: ${shellLine(undo)}` : ''
  return advise`${words}. ${cost} (${shellLine(command)})${ending}`
}
