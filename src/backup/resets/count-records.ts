// Counts the records on both sides of a loss: those that a backup has, and those that clients have written since.
import { sumBy } from '../../collections.ts'
import type { PartitionTable } from '../../model/partitions.ts'
import type { KafkaReader } from '../../ports/kafka.ts'
import { createLeaderOffsetReader } from '../../survey/replica-details.ts'
import type { ArchiveManifest } from '../format/manifest.ts'
import { isUserTopic } from '../history/cluster-states.ts'
import type { StoredPartition } from '../read/stored-partitions.ts'
import type { ShrunkenTopic } from '../store/reset-notes.ts'

/** Counts the most records that these offsets can have. A manifest does not say where the holes of a segment are. */
export const countRecordsBetween = (
  { segments }: Pick<StoredPartition, 'segments'>,
  from: number,
  to: number,
): number =>
  sumBy(segments, ({ segment: { baseOffset, lastOffset, records } }) => {
    const offsets = Math.min(to, Number(lastOffset) + 1) - Math.max(from, Number(baseOffset))
    return Math.max(0, Math.min(records, offsets))
  })

/**
 * Estimates by their offsets how many records of the users' topics are newer than the backup. Returns null if a leader
 * does not answer.
 */
export const countNewRecords = async (
  kafka: KafkaReader,
  table: PartitionTable,
  backup: Pick<ArchiveManifest, 'topics' | 'partitions'>,
  shrunken: readonly ShrunkenTopic[],
  signal: AbortSignal,
): Promise<number | null> => {
  const topics = new Set(backup.topics.filter(isUserTopic))
  const rows = [...table.rows()].filter(({ topic }) => topics.has(topic))
  const read = createLeaderOffsetReader(kafka, signal)
  const [starts, ends] = await Promise.all([read('log-start', rows), read('high-watermark', rows)])
  const logs = rows.flatMap(({ topic }, at) => {
    const [start, end] = [starts[at]?.offset, ends[at]?.offset]
    return start?.known && end?.known ? { topic, start: Number(start.value), end: Number(end.value) } : []
  })
  if (logs.length < rows.length) return null

  const losses = new Map(shrunken.map((topic) => [topic.name, topic]))
  const backedUpEnds = new Map<string, number>()
  for (const { topic, topicId, end } of backup.partitions)
    if (table.topic(topic)?.id === topicId && losses.get(topic)?.isEmptied !== true)
      backedUpEnds.set(topic, (backedUpEnds.get(topic) ?? 0) + Number(end))

  return sumBy([...Map.groupBy(logs, ({ topic }) => topic)], ([topic, own]) => {
    const [start, end] = [sumBy(own, (log) => log.start), sumBy(own, (log) => log.end)]
    const oldEnd = (backedUpEnds.get(topic) ?? 0) - (losses.get(topic)?.lost ?? 0)
    return Math.max(0, end - Math.max(start, oldEnd))
  })
}
