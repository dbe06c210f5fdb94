// Asks a running cluster about its records: whether it has any, and whether those of a backup are back.
import { groupBy, inChunks } from '../../collections.ts'
import { type Known, known } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { KafkaReader, TopicPartition } from '../../ports/kafka.ts'
import type { ArchiveManifest, PartitionBackup } from '../format/manifest.ts'
import { type ClusterIds, isUserTopic, listUserTopics } from './states.ts'

type OffsetReader = Pick<KafkaReader, 'offsets'>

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

const PARTITIONS_PER_TOPIC = 3
const PARALLEL_TOPICS = 16

/** Looks for the newest record that the backup has of a partition, by its timestamp, which a restore keeps. */
const findNewestRecord = async (kafka: OffsetReader, rows: readonly PartitionBackup[], signal: AbortSignal) => {
  const sample = rows.slice(0, PARTITIONS_PER_TOPIC)
  for (const row of sample) {
    const [answer] = await kafka.offsets({ kind: 'since', time: row.maxTimestamp }, [row], signal)
    if (answer?.timestamp === row.maxTimestamp) return 'found'
  }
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

  const newest = new Map<string, PartitionBackup>()
  for (const { partitions } of chain)
    for (const row of partitions)
      if (row.records > 0 && row.maxTimestamp >= 0 && topics.has(row.topic)) newest.set(formatPartition(row), row)

  let isFound = false
  for (const chunk of inChunks(groupBy([...newest.values()], ({ topic }) => topic).values(), PARALLEL_TOPICS)) {
    const results = await Promise.all(chunk.map((rows) => findNewestRecord(kafka, rows, signal)))
    if (results.includes('missing')) return false
    isFound ||= results.includes('found')
  }
  return isFound
}
