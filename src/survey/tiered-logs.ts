// Reads the start of each log with tiered storage: whether its replicas still have the leader epochs back to there, and
// whether its first record can be fetched. The end of a log says nothing about the records that only the remote store
// has.
import { omitUndefined } from '../collections.ts'
import { type Known, known, valueOrSafeChoice } from '../model/known.ts'
import { formatPartition, PartitionMap, type PartitionRow } from '../model/partitions.ts'
import type { Survey, TieredLog } from '../model/survey.ts'
import type { KafkaReader, MetadataView } from '../ports/kafka.ts'
import { KIB } from '../units.ts'
import { readInWave, type SurveyContext } from './requests.ts'

/**
 * The most partitions whose first record kdr fetches. For each one, the broker downloads the indexes of a remote
 * segment.
 */
const MAX_FIRST_RECORDS = 16
const TOTAL_RETENTION_KEYS = ['retention.ms', 'retention.bytes']

/**
 * Reads where a broker's replicas begin, and whether they lack epochs. A replica names the leader epoch of its log
 * start only if its epochs reach back so far (UnifiedLog.fetchOffsetByTimestamp). Throws if the broker does not answer.
 */
const readReplicaStarts = async (
  kafka: KafkaReader,
  broker: number,
  rows: readonly PartitionRow[],
  signal: AbortSignal,
) => {
  // The end is read first, because an empty log has no epoch, and may get a record at any moment.
  const ends = await kafka.offsets({ kind: 'local-end', broker }, rows, signal)
  const starts = await kafka.offsets({ kind: 'local-start', broker }, rows, signal)

  return new PartitionMap(
    starts.map(({ offset, leaderEpoch, ...at }, index) => {
      const end = ends[index]?.offset
      if (!offset.known || end?.known !== true)
        throw new Error(`broker ${broker} did not say where ${formatPartition(at)} begins and ends`)
      const isEmpty = offset.value >= end.value
      return [at, { start: Number(offset.value), isEmpty, lacksEpochs: !isEmpty && (leaderEpoch ?? -1) < 0 }]
    }),
  )
}

/** Reads where each partition of these topics begins, and which of its in-sync replicas lack the epochs to there. */
const readTieredLogStarts = async (kafka: KafkaReader, view: MetadataView, topics: string[], signal: AbortSignal) => {
  const rows = topics.flatMap((name) => [...view.partitions.rowsOf(name)]).filter(({ leader }) => leader >= 0)
  const readBroker = async ({ id }: MetadataView['brokers'][number]) => {
    const inSync = rows.filter(({ isr }) => isr.includes(id))
    return [id, inSync.length === 0 ? null : await readReplicaStarts(kafka, id, inSync, signal)] as const
  }

  const startsByBroker = new Map(await Promise.all(view.brokers.map(readBroker)))
  const configs = await kafka.configs('topic', topics, TOTAL_RETENTION_KEYS, signal)
  return rows.map((row): TieredLog => {
    const { topic, partition, leader, isr } = row
    const [leaderStart, retention] = [startsByBroker.get(leader)?.get(row), configs.get(topic)]
    if (leaderStart === undefined) throw new Error(`the leader of ${formatPartition(row)} is not registered`)
    if (retention?.known !== true) throw new Error(`the retention of ${topic} could not be read: ${retention?.why}`)
    return {
      topic,
      partition,
      start: leaderStart.start,
      isEmpty: leaderStart.isEmpty,
      keepsForever: TOTAL_RETENTION_KEYS.every((key) => Number(retention.value.get(key)) < 0),
      withoutEpochs: isr.filter((id) => startsByBroker.get(id)?.get(row)?.lacksEpochs),
    }
  })
}

/** Fetches the first record of a log. The value is false if kdr may not read the topic. */
const fetchFirstRecord = (context: SurveyContext, { topic, partition, start }: TieredLog): Promise<Known<boolean>> =>
  readInWave(context, 'last', 'Fetch', async (signal) => {
    const options = { maxBytes: KIB, rack: null, uncommitted: true, once: true }
    const answer = await context.ports.backup.fetchRaw({ topic, partition }, BigInt(start), options, signal)
    answer.release()
    if (answer.error === 'TOPIC_AUTHORIZATION_FAILED') return false
    if (answer.batches.length === 0) throw new Error(answer.error ?? 'the leader sends no record')
    return true
  })

/**
 * Fetches the first record of some logs, from as many topics as possible. Results from the previous reading of the
 * cluster are reused.
 */
const addFirstRecords = async (context: SurveyContext, logs: readonly TieredLog[]): Promise<readonly TieredLog[]> => {
  const earlier = context.base?.tiered === undefined ? [] : valueOrSafeChoice(context.base.tiered, [])
  const earlierResults = new PartitionMap(earlier.map((log) => [log, log.firstRecord]))
  const chosen = logs
    .filter(({ isEmpty }) => !isEmpty)
    .sort((a, b) => a.partition - b.partition)
    .slice(0, MAX_FIRST_RECORDS)
  const results = await Promise.all(
    chosen.map((log) => (earlierResults.get(log)?.known ? earlierResults.get(log) : fetchFirstRecord(context, log))),
  )
  return logs.map((log) => ({ ...log, ...omitUndefined({ firstRecord: results[chosen.indexOf(log)] }) }))
}

/** Reads the start of every tiered log. It makes no request in a cluster without a tiered topic. */
export const readTieredLogs = async (
  context: SurveyContext,
  pendingMetadata: Promise<Known<MetadataView>>,
): Promise<Survey['tiered']> => {
  const { wants, base, ports } = context
  if (!wants('tiered', 'first-records')) return base?.tiered
  const metadata = await pendingMetadata
  if (!metadata.known) return undefined
  const topics = metadata.value.partitions.topics.flatMap(({ name, isTiered }) => (isTiered ? [name] : []))
  if (topics.length === 0) return undefined
  const logs = await readInWave(context, 'last', 'ListOffsets', (signal) =>
    readTieredLogStarts(ports.kafka, metadata.value, topics, signal),
  )
  return logs.known && wants('first-records') ? known(await addFirstRecords(context, logs.value), logs.by) : logs
}
