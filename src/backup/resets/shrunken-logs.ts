// Asks the leaders which topics have kept their ids, but no longer reach as far as a backup or a restore did. Retention
// moves only the start of a log, and compaction neither end, so a lower end always means that records are gone.
import { groupBy, inChunks, sumBy } from '../../collections.ts'
import type { Known } from '../../model/known.ts'
import { formatPartition, type PartitionTable } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { ReadPorts } from '../../ports/world.ts'
import { PARTITIONS_PER_EPOCH_REQUEST } from '../create/options.ts'
import type { ArchiveManifest } from '../format/manifest.ts'
import type { RestoreNote, ShrunkenTopic } from './notes.ts'
import { PARTITIONS_PER_TOPIC } from './records.ts'
import { isUserTopic } from './states.ts'

export type LeaderPorts = Pick<ReadPorts, 'kafka' | 'backup' | 'clock'>

/** The offsets that one log had. Of a restored topic, kdr knows only the sum, so one extent has all its logs. */
interface EarlierExtent {
  /** `epoch` is the leader epoch of that time, or -1 if it is not known. */
  readonly logs: readonly (TopicPartition & { readonly epoch: number })[]
  readonly start: number
  readonly end: number
}

export interface EarlierTopic {
  readonly name: string
  readonly id: string | null
  readonly extents: readonly EarlierExtent[]
}

/** Lists the topics of the users that had records at the time of this backup. */
export const listBackedUpTopics = ({ partitions }: ArchiveManifest): readonly EarlierTopic[] => {
  const filled = partitions.filter(({ logStart, end }) => Number(end) > Number(logStart))
  return Array.from(
    groupBy(filled, ({ topic }) => topic),
    ([name, rows]) => ({
      name,
      id: rows[0]?.topicId ?? null,
      extents: rows.map(({ topic, partition, leaderEpoch, logStart, end, gaps }) => ({
        // A gap may mean that the leader changed during the backup. The epoch then says nothing about the end.
        logs: [{ topic, partition, epoch: gaps.length === 0 ? leaderEpoch : -1 }],
        start: Number(logStart),
        end: Number(end),
      })),
    }),
  ).filter(({ name }) => isUserTopic(name))
}

export const listLoadedTopics = ({ topics }: RestoreNote, table: PartitionTable): readonly EarlierTopic[] => {
  const all = Array.from(table.rows(), ({ topic, partition }) => ({ topic, partition, epoch: -1 }))
  const logs = groupBy(all, ({ topic }) => topic)
  return topics.flatMap(({ name, id, end = 0 }) =>
    end === 0 ? [] : { name, id, extents: [{ logs: logs.get(name) ?? [], start: 0, end }] },
  )
}

/**
 * Reads up to which offset each log can still have its earlier records. That is the end of the earlier leader epoch,
 * which stays when clients write past the old end (KIP-101). Without that answer, it is the high watermark.
 */
const readKeptEnds = async ({ kafka }: LeaderPorts, logs: EarlierExtent['logs'], signal: AbortSignal) => {
  const ends = new Map<TopicPartition | undefined, Known<bigint>>()
  const withEpoch = logs.filter(({ epoch }) => epoch >= 0)
  for (const chunk of inChunks(withEpoch, PARTITIONS_PER_EPOCH_REQUEST))
    for (const [at, { endOffset }] of (await kafka.endOfEpoch(chunk, signal)).entries()) ends.set(chunk[at], endOffset)

  const unanswered = logs.filter((log) => ends.get(log)?.known !== true)
  for (const chunk of inChunks(unanswered, PARTITIONS_PER_EPOCH_REQUEST))
    for (const [at, { offset }] of (await kafka.offsets({ kind: 'high-watermark' }, chunk, signal)).entries())
      ends.set(chunk[at], offset)
  return ends
}

/** Returns the topics that have shrunk, or that have a log whose end kdr could not read. */
const listSuspects = async (ports: LeaderPorts, topics: readonly EarlierTopic[], signal: AbortSignal) => {
  const allLogs = topics.flatMap(({ extents }) => extents.flatMap(({ logs }) => logs))
  const ends = await readKeptEnds(ports, allLogs, signal)
  return topics.flatMap((earlier) => {
    const unread: string[] = []
    const getEnd = (log: TopicPartition): number => {
      const end = ends.get(log)
      if (end?.known) return Number(end.value)
      unread.push(`the log end offset of ${formatPartition(log)} could not be read: ${end?.why ?? 'no answer'}`)
      return Number.POSITIVE_INFINITY
    }
    const short = earlier.extents.flatMap(({ logs, start, end }) => {
      const kept = sumBy(logs, getEnd)
      return kept < end ? { logs, kept, lost: end - Math.max(start, kept) } : []
    })
    if (short.length + unread.length === 0) return []
    const topic: ShrunkenTopic = {
      name: earlier.name,
      id: earlier.id,
      lost: sumBy(short, ({ lost }) => lost),
      partitions: short
        .sort((one, other) => other.lost - one.lost)
        .flatMap(({ logs }) => (logs.length === 1 ? logs.map(({ partition }) => partition) : []))
        .slice(0, PARTITIONS_PER_TOPIC),
      isEmptied: short.filter(({ kept }) => kept === 0).length === earlier.extents.length,
    }
    return { earlier, topic, unread }
  })
}

/** A new leader needs a moment until its high watermark is current. */
const SECOND_READ_DELAY_MS = 250

/** Compares the topics that still have their earlier ids. Only a second read confirms a loss. Throws Kafka's errors. */
export const readShrunkenTopics = async (
  ports: LeaderPorts,
  table: PartitionTable,
  earlier: readonly EarlierTopic[],
  signal: AbortSignal,
): Promise<{ readonly shrunken: readonly ShrunkenTopic[]; readonly unread: readonly string[] }> => {
  const same = earlier.filter(({ name, id }) => table.topic(name)?.id === id && table.topic(name)?.isLoading !== true)
  const suspects = (await listSuspects(ports, same, signal)).map((suspect) => suspect.earlier)
  if (suspects.length === 0) return { shrunken: [], unread: [] }

  await ports.clock.sleep(SECOND_READ_DELAY_MS, signal)
  const second = await listSuspects(ports, suspects, signal)
  // Leaders answer by the topic's name, and the topic may have been deleted or recreated meanwhile.
  const names = suspects.map(({ name }) => name)
  const { topics, missing } = await ports.backup.topics(names, signal)
  const replaced = new Set([
    ...topics.flatMap(({ name, id }) => (id === table.topic(name)?.id ? [] : name)),
    ...missing.flatMap(({ topic, error }) => (error === 'UNKNOWN_TOPIC_OR_PARTITION' ? topic : [])),
  ])
  const confirmed = second.filter(({ topic }) => !replaced.has(topic.name))
  return {
    shrunken: confirmed.flatMap(({ topic }) => (topic.lost > 0 ? topic : [])),
    unread: confirmed.flatMap(({ unread }) => unread),
  }
}
