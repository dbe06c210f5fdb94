// Reads and writes single records at a partition's leader, as a read_committed consumer and a plain producer would.
// kdr decodes the batches itself: kafkajs's decoder checks no CRC, merges headers into an object and needs its codecs
// registered globally.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { KdrError } from '../../../errors.ts'
import { type BatchView, corruptBatchError, hasValidBatchCrc, walkBatches } from '../../../model/batches/batch.ts'
import { createCommittedFilter } from '../../../model/batches/read-committed.ts'
import { type DecodedRecord, decodeRecords, encodeBatches } from '../../../model/batches/records.ts'
import { formatPartition } from '../../../model/partitions.ts'
import { createSerialQueue, raceAbort } from '../../../ports/async.ts'
import type { KafkaRecord, RecordInput, TopicPartition } from '../../../ports/kafka.ts'
import type { AbortedTransaction } from '../../../ports/kafka-backup.ts'
import type { Instant, Millis } from '../../../units.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { Fetch, Produce } from '../messages/records.ts'
import { throwOnKafkaError } from '../protocol/error-codes.ts'

/**
 * After this many decompressions, kdr yields to the event loop. Native decompressors free their output only in its next
 * turn.
 */
const DECOMPRESSIONS_PER_TURN = 16

/** Yields the complete batches in `bytes`. Throws `corrupt-batch` for a wrong checksum. */
function* walkVerifiedBatches(bytes: Buffer): Generator<BatchView> {
  for (const batch of walkBatches(bytes)) {
    if (!hasValidBatchCrc(batch.bytes)) throw corruptBatchError('its checksum is wrong', batch.baseOffset)
    yield batch
  }
}

const toKafkaRecord = ({ offset, timestamp, key, value, headers }: DecodedRecord): KafkaRecord => ({
  offset,
  timestamp: Number(timestamp),
  key,
  value,
  ...(headers.length > 0 && { headers }),
})

/** Counts the decompressed batches of all calls, for `DECOMPRESSIONS_PER_TURN`. */
let decompressions = 0

/**
 * Decodes the records from `fromOffset` on that a read_committed consumer sees. `next` is the offset after everything
 * that was read, including control and aborted batches. Throws `corrupt-batch`, `old-message-format` or
 * `codec-unknown`.
 */
export const decodeCommittedRecords = async (
  bytes: Buffer,
  fromOffset: bigint,
  aborted: readonly AbortedTransaction[],
): Promise<{ readonly records: readonly KafkaRecord[]; readonly next: bigint }> => {
  const isVisible = createCommittedFilter(aborted)
  const records: KafkaRecord[] = []
  let next = fromOffset
  for (const batch of walkVerifiedBatches(bytes)) {
    if (isVisible(batch)) {
      for (const record of decodeRecords(batch)) if (record.offset >= fromOffset) records.push(toKafkaRecord(record))
      if (batch.codec !== 0) {
        decompressions += 1
        if (decompressions % DECOMPRESSIONS_PER_TURN === 0) await nextTurn()
      }
    }
    if (batch.lastOffset >= next) next = batch.lastOffset + 1n
  }
  return { records, next }
}

/** A batch as stored, whether or not its transaction committed. A control batch has no records of the topic. */
interface DecodedLogBatch {
  readonly lastOffset: bigint
  readonly leaderEpoch: number
  readonly records: readonly KafkaRecord[]
}

/**
 * Decodes the complete batches in `bytes`, in order. Throws `corrupt-batch`, `old-message-format` or `codec-unknown`.
 */
export function* decodeLogBatches(bytes: Buffer): Generator<DecodedLogBatch> {
  for (const batch of walkVerifiedBatches(bytes)) {
    const { lastOffset, leaderEpoch } = batch
    yield { lastOffset, leaderEpoch, records: batch.control ? [] : decodeRecords(batch).map(toKafkaRecord) }
  }
}

/** Encodes records as one uncompressed batch without a producer id. All records get the timestamp `createdAt`. */
export const encodePlainBatch = (records: readonly RecordInput[], createdAt: Instant): Buffer => {
  const stamped = records.map(({ key, value }, delta) => ({
    offset: BigInt(delta),
    timestamp: createdAt,
    key,
    value,
    headers: [],
  }))
  const [encoded] = encodeBatches(stamped, { codec: 0, maxBytes: Number.POSITIVE_INFINITY })
  if (encoded === undefined) throw new RangeError('a batch has at least one record')
  return encoded.batch
}

/** Extra time, so that the leader itself can report late followers. */
const RECORD_WRITE_GRACE_MS: Millis = 500

/** Returns the endpoint of a partition's leader. Throws `no-leader`. */
export const findLeaderEndpoint = async (
  cluster: ClusterClient,
  topicPartition: TopicPartition,
  signal: AbortSignal,
): Promise<string> => {
  const [leader] = await cluster.leaders([topicPartition], signal)
  if (leader === undefined || 'why' in leader)
    throw new KdrError(`${formatPartition(topicPartition)}: ${leader?.why ?? 'no answer'}`, { code: 'no-leader' })
  return leader.endpoint
}

/**
 * Caches leaders for a moment: with many fetches in a row, a Metadata request for each would double the
 * work. After any error, the leader is forgotten.
 */
export class RecordLeaderCache {
  readonly #cluster: ClusterClient
  readonly #leaders = new Map<string, { readonly endpoint: string; readonly until: number }>()
  readonly #queues = new Map<string, ReturnType<typeof createSerialQueue>>()

  constructor(cluster: ClusterClient) {
    this.#cluster = cluster
  }

  /** Runs the requests to one endpoint one after the other. */
  enqueue<T>(endpoint: string, work: () => Promise<T>, signal: AbortSignal): Promise<T> {
    const enqueue = this.#queues.get(endpoint) ?? createSerialQueue()
    this.#queues.set(endpoint, enqueue)
    const result = enqueue(() => {
      signal.throwIfAborted()
      return work()
    })
    return raceAbort(result, signal)
  }

  /** Calls `use` with the endpoint of the partition's leader, which stays cached for one second. */
  async withLeader<T>(
    topicPartition: TopicPartition,
    signal: AbortSignal,
    use: (endpoint: string) => Promise<T>,
  ): Promise<T> {
    const key = formatPartition(topicPartition)
    let leader = this.#leaders.get(key)
    if (leader === undefined || leader.until < performance.now()) {
      leader = {
        endpoint: await findLeaderEndpoint(this.#cluster, topicPartition, signal),
        until: performance.now() + 1000,
      }
      this.#leaders.set(key, leader)
    }
    try {
      return await use(leader.endpoint)
    } catch (error) {
      this.#leaders.delete(key)
      throw error
    }
  }
}

/**
 * Fetches records as a read_committed consumer would. Throws `no-leader`, `corrupt-batch`, or Kafka's error, such as
 * `kafka-offset-out-of-range`.
 */
export const fetchCommittedRecords = (
  cluster: ClusterClient,
  leaders: RecordLeaderCache,
  topicPartition: TopicPartition,
  offset: bigint,
  options: { readonly maxBytes: number; readonly maxWait: Millis },
  signal: AbortSignal,
): Promise<{ readonly records: readonly KafkaRecord[]; readonly next: bigint }> =>
  leaders.withLeader(topicPartition, signal, async (endpoint) => {
    const request = { topic: topicPartition.topic, partition: topicPartition.partition, offset, ...options }
    // A fetch that waits for records delays the next one on its connection, so kdr sends one at a time.
    const send = () => cluster.request(endpoint, 'fetch', Fetch, request, signal, request.maxWait)
    const answer = await leaders.enqueue(endpoint, send, signal)
    throwOnKafkaError(`Fetch of ${formatPartition(topicPartition)} from ${endpoint}`, answer.error)
    return decodeCommittedRecords(answer.batches, offset, answer.aborted)
  })

/**
 * Writes records with acks=all, and returns the offset of the first. It never retries, because after a timeout kdr
 * cannot know whether the batch was stored. Throws `no-leader`, `broker-silent`, or Kafka's error.
 */
export const produceRecords = (
  cluster: ClusterClient,
  leaders: RecordLeaderCache,
  topicPartition: TopicPartition,
  records: readonly RecordInput[],
  timeout: Millis,
  signal: AbortSignal,
): Promise<bigint> => {
  const batch = encodePlainBatch(records, Date.now())
  const { topic, partition } = topicPartition
  return leaders.withLeader(topicPartition, signal, async (endpoint) => {
    const { rows } = await cluster.request(
      endpoint,
      'write',
      Produce,
      { rows: [{ topic, partition, batch }], timeout },
      signal,
      RECORD_WRITE_GRACE_MS,
    )
    const { error, message, baseOffset } = rows[0] ?? {
      error: -1,
      message: 'the answer lacks the partition',
      baseOffset: -1n,
    }
    throwOnKafkaError(`Produce to ${formatPartition(topicPartition)} at ${endpoint}`, error, message)
    return baseOffset
  })
}
