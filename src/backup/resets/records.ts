// Asks a running cluster about its records: whether it has any, and whether those of a backup are back.

import { groupBy, inChunks, sumBy } from '../../collections.ts'
import { type Known, known } from '../../model/known.ts'
import type { LostRecords } from '../../model/loss.ts'
import { formatPartition, type PartitionTable } from '../../model/partitions.ts'
import type { KafkaReader, TopicPartition } from '../../ports/kafka.ts'
import type { ArchiveManifest, PartitionBackup } from '../format/manifest.ts'
import type { ShrunkenTopic } from './notes.ts'
import { type ClusterIds, isUserTopic, listUserTopics } from './states.ts'

type OffsetReader = Pick<KafkaReader, 'offsets'>
type LogReader = Pick<KafkaReader, 'offsets' | 'endOfEpoch'>

const PARTITIONS_PER_REQUEST = 1000

/** Whether a record was ever written to a topic of the users. */
export const readHasUserRecords = async (
  kafka: OffsetReader,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<Known<boolean>> => {
  let answer = known(false, 'ListOffsets')
  for (const chunk of inChunks(
    partitions.filter(({ topic }) => isUserTopic(topic)),
    PARTITIONS_PER_REQUEST,
  ))
    for (const { offset } of await kafka.offsets({ kind: 'high-watermark' }, chunk, signal)) {
      if (!offset.known) answer = offset
      else if (offset.value > 0n) return known(true, offset.by)
    }
  return answer
}

export const PARTITIONS_PER_TOPIC = 3
const PARALLEL_TOPICS = 16

/**
 * Whether these counts cover the loss on its own partitions. A note names only the few that have lost most. No count
 * covers a log with other records, because its loss may begin at any earlier offset.
 */
export const isLossCounted = ({ name, lost, partitions, differs }: ShrunkenTopic, counted: LostRecords): boolean => {
  if (differs) return false
  const named = partitions.map((partition) => formatPartition({ topic: name, partition }))
  const namesAll = named.length > 0 && named.length < PARTITIONS_PER_TOPIC
  const logs = namesAll ? named : Object.keys(counted).filter((log) => log.slice(0, log.lastIndexOf('-')) === name)
  return named.every((log) => (counted[log] ?? 0) > 0) && lost <= sumBy(logs, (log) => counted[log] ?? 0)
}

/** Maps each topic to its partitions with records: the last row that has any, with the records of the whole chain. */
const mapNewestRows = (chain: readonly ArchiveManifest[], topics: ReadonlySet<string>) => {
  const newest = new Map<string, PartitionBackup>()
  for (const { partitions, restarts = [] } of chain) {
    const restarted = new Set(restarts.map(({ topic }) => topic))
    for (const row of partitions.filter(({ topic }) => topics.has(topic))) {
      const key = formatPartition(row)
      if (restarted.has(row.topic) || newest.get(key)?.topicId !== row.topicId) newest.delete(key)
      if (row.records > 0 && row.maxTimestamp >= 0)
        newest.set(key, { ...row, records: row.records + (newest.get(key)?.records ?? 0) })
    }
  }
  return groupBy([...newest.values()], ({ topic }) => topic)
}

/** Whether the log has the backup's newest record, at the offset `from` or later. */
const hasNewestRecord = async (kafka: OffsetReader, row: PartitionBackup, signal: AbortSignal, from = 0) => {
  const [answer] = await kafka.offsets({ kind: 'since', time: row.maxTimestamp }, [row], signal)
  return answer?.timestamp === row.maxTimestamp && answer.offset.known && answer.offset.value >= from
}

/** Looks for the newest record that the backup has of a partition, by its timestamp, which a restore keeps. */
const findNewestRecord = async (kafka: OffsetReader, rows: readonly PartitionBackup[], signal: AbortSignal) => {
  const sample = rows.slice(0, PARTITIONS_PER_TOPIC)
  for (const row of sample) if (await hasNewestRecord(kafka, row, signal)) return 'found'
  const starts = await kafka.offsets({ kind: 'log-start' }, sample, signal)
  return starts.every(({ offset }) => offset.known && offset.value > 0n) ? 'expired' : 'missing'
}

/**
 * Whether the cluster has every topic of this chain again, with its newest records. This recognises a restore whose
 * journal is on another machine. Offsets would not, because new records reach the old offsets too.
 */
export const hasBackedUpRecords = async (
  kafka: OffsetReader,
  present: ClusterIds,
  chain: readonly ArchiveManifest[],
  signal: AbortSignal,
): Promise<boolean> => {
  const [topics, existing] = [new Set(chain.at(-1)?.topics.filter(isUserTopic)), new Set(listUserTopics(present))]
  if ([...topics].some((topic) => !existing.has(topic))) return false

  let isFound = false
  for (const chunk of inChunks(mapNewestRows(chain, topics).values(), PARALLEL_TOPICS)) {
    const results = await Promise.all(chunk.map((rows) => findNewestRecord(kafka, rows, signal)))
    if (results.includes('missing')) return false
    isFound ||= results.includes('found')
  }
  return isFound
}

/**
 * Whether this log has the records of the backup. Many records can have one timestamp, so the log must also be long
 * enough: a restore gives it at least one offset for each record. A log with its old id must reach its old end, unless
 * all its records were written again.
 */
const hasWholeLog = async (
  kafka: LogReader,
  row: PartitionBackup,
  { lost, differs }: ShrunkenTopic,
  isSameTopic: boolean,
  signal: AbortSignal,
) => {
  // Timestamps need not rise, so the newest record may have survived a rollback. It then proves no return.
  const firstLost = differs && isSameTopic ? Number(row.end) - lost : 0
  if (!(await hasNewestRecord(kafka, row, signal, firstLost))) return false
  const [end] = await kafka.offsets({ kind: 'high-watermark' }, [row], signal)
  if (!end?.offset.known || end.offset.value < Math.min(row.records, Number(row.end))) return false
  if (!isSameTopic || row.leaderEpoch < 0) return true
  const [epoch] = await kafka.endOfEpoch([{ ...row, epoch: row.leaderEpoch }], signal)
  const kept = epoch?.endOffset.known ? epoch.endOffset.value : end.offset.value
  return kept <= BigInt(row.logStart) || kept >= BigInt(row.end)
}

/**
 * Selects the topics that still lack the records of this chain. Each check costs requests, so once a whole batch of
 * topics lacks them, the remaining topics count as lacking too.
 */
export const selectLackingTopics = async (
  kafka: LogReader,
  table: PartitionTable,
  chain: readonly ArchiveManifest[],
  topics: readonly ShrunkenTopic[],
  signal: AbortSignal,
): Promise<readonly ShrunkenTopic[]> => {
  const newest = mapNewestRows(chain, new Set(topics.map(({ name }) => name)))
  const back = new Set<string>()
  const check = async (loss: ShrunkenTopic): Promise<void> => {
    const { name, partitions } = loss
    const topic = table.topic(name)
    const rows = (newest.get(name) ?? []).filter((row) => partitions.length === 0 || partitions.includes(row.partition))
    if (topic === undefined || topic.isLoading === true || rows.length === 0) return
    for (const row of rows.slice(0, PARTITIONS_PER_TOPIC))
      if (!(await hasWholeLog(kafka, row, loss, topic.id === row.topicId, signal))) return
    back.add(name)
  }
  for (const chunk of inChunks(topics, PARALLEL_TOPICS)) {
    await Promise.all(chunk.map(check))
    if (!chunk.some(({ name }) => back.has(name))) break
  }
  return topics.filter(({ name }) => !back.has(name))
}
