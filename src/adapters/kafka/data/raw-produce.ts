// Sends record batches unchanged to their leaders, with acks=all. It repeats nothing: when an answer is
// missing, the caller must find out whether the batch was stored. Requests leave in the order of the
// calls, because a partition accepts a producer's batches only in sequence.
import { KdrError } from '../../../errors.ts'
import { formatPartition } from '../../../model/partitions.ts'
import { createSerialQueue } from '../../../ports/async.ts'
import type { ProducerIdentity, ProducerKind, RawProduceBatch, RawProduceResult } from '../../../ports/kafka-backup.ts'
import { poll } from '../../../ports/retry.ts'
import { type Millis, seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import { pickOfferedVersion } from '../admin/capabilities.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import type { LinkSettings } from '../connection/link.ts'
import { RawLink } from '../connection/raw-link.ts'
import { clientClosedError } from '../connection/socket.ts'
import { encodeProduceBuffers, Produce, type ProduceResponse } from '../messages/records.ts'
import { InitProducerId } from '../messages/transactions.ts'
import { COORDINATOR_RETRY_CODES, getKafkaErrorName, throwOnKafkaError } from '../protocol/error-codes.ts'
import { decodeResponse } from '../protocol/message.ts'
import { RawLeaderCache } from './raw-leaders.ts'

/** How long a leader may wait for its followers. This is the default request.timeout.ms of Java's producer. */
const ACK_TIMEOUT_MS: Millis = 30_000
/** Extra time, so that the leader itself can report late followers. */
const RAW_PRODUCE_GRACE_MS: Millis = 2000
const PRODUCE_CONNECT_TIMEOUT_MS: Millis = 4000

/**
 * kdr retries InitProducerId, because KRaft brokers that have just started answer with the errors of a loading
 * coordinator.
 */
const INIT_PRODUCER_RETRIES = { every: 200, timeout: seconds(30) }

/**
 * kdr adds this number to its producer id, to get an id that no cluster ever assigns. A new cluster counts ids from 0
 * again, so it may give kdr the id of a producer that still runs from the old cluster. Kafka would then take that
 * producer's records for duplicates of kdr's, and acknowledge them without storing them.
 */
const UNASSIGNED_PRODUCER_IDS = 2n ** 62n

const LEADER_MOVED_ERRORS = [
  'NOT_LEADER_OR_FOLLOWER',
  'LEADER_NOT_AVAILABLE',
  'UNKNOWN_TOPIC_OR_PARTITION',
  'KAFKA_STORAGE_ERROR',
  'FENCED_LEADER_EPOCH',
]

/**
 * Gets an id and an epoch for an idempotent producer. The kind `plain` keeps the id that the cluster assigns, for a
 * managed service that refuses any other. Throws Kafka's error, or `no-broker-answered`.
 */
export const initProducerId = async (
  cluster: ClusterClient,
  kind: ProducerKind,
  signal: AbortSignal,
): Promise<ProducerIdentity> => {
  const request = async () => {
    const { by } = await cluster.metadata([], signal)
    return { by, ...(await cluster.request(by, 'write', InitProducerId, null, signal)) }
  }
  const last = await poll(systemClock, request, {
    ...INIT_PRODUCER_RETRIES,
    until: ({ error }) => !COORDINATOR_RETRY_CODES.includes(error),
    signal,
  })
  throwOnKafkaError(`InitProducerId at ${last.by}`, last.error)
  const { id, epoch } = last
  return kind === 'plain' ? { id, epoch, countsFromZero: true } : { id: UNASSIGNED_PRODUCER_IDS + id, epoch }
}

const buildFailedResult = (row: RawProduceBatch, error: string, message: string): RawProduceResult => ({
  topic: row.topic,
  partition: row.partition,
  error,
  message,
  baseOffset: -1n,
})

export class RawProducer {
  readonly #cluster: ClusterClient
  readonly #settings: LinkSettings
  readonly #leaders: RawLeaderCache
  readonly #links = new Map<string, RawLink>()
  /** Keeps calls in order: while one call looks up a leader, later calls wait behind it. */
  readonly #enqueue = createSerialQueue()
  #pendingLookups = 0
  /** The version of Produce that the brokers offer. They close the connection for any other. */
  #message: typeof Produce | null = null

  constructor(cluster: ClusterClient, settings: LinkSettings) {
    this.#cluster = cluster
    this.#settings = settings
    this.#leaders = new RawLeaderCache(cluster)
  }

  /**
   * Sends each batch to its leader, and returns their results. It rejects only after all its requests have ended, with
   * `broker-silent`, `broker-refused` or `broker-unreachable`.
   */
  async produce(rows: readonly RawProduceBatch[], signal: AbortSignal): Promise<readonly RawProduceResult[]> {
    signal.throwIfAborted()
    // Send at once if all leaders are cached. But never overtake an earlier call that still looks up its leaders.
    const answers =
      this.#pendingLookups === 0 && rows.every((row) => this.#leaders.getCached(row) !== undefined)
        ? this.#send(rows, signal)
        : await this.#lookUpAndSend(rows, signal)
    const settled = await Promise.allSettled(answers)
    const failed = settled.find((one) => one.status === 'rejected')
    if (failed !== undefined) throw failed.reason
    return settled.flatMap((one) => (one.status === 'fulfilled' ? one.value : []))
  }

  close(): void {
    for (const link of this.#links.values()) link.destroy(clientClosedError())
    this.#links.clear()
  }

  async #lookUpAndSend(
    rows: readonly RawProduceBatch[],
    signal: AbortSignal,
  ): Promise<readonly Promise<readonly RawProduceResult[]>[]> {
    this.#pendingLookups += 1
    try {
      return await this.#enqueue(async () => {
        this.#message ??= await this.#chooseVersion(signal)
        await Promise.all(rows.map((row) => this.#leaders.find(row, signal)))
        signal.throwIfAborted()
        return this.#send(rows, signal)
      })
    } finally {
      this.#pendingLookups -= 1
    }
  }

  async #chooseVersion(signal: AbortSignal): Promise<typeof Produce> {
    const { by } = await this.#cluster.metadata([], signal)
    const message = pickOfferedVersion(await this.#cluster.link(by, 'read').versions(signal), Produce)
    if (message !== null) return message
    throw new KdrError(`${by} does not offer Produce in a version that kdr can use`, { code: 'api-not-offered' })
  }

  /** Sends one request to each leader. It does so synchronously, so that no later call can get in between. */
  #send(rows: readonly RawProduceBatch[], signal: AbortSignal): readonly Promise<readonly RawProduceResult[]>[] {
    const byLeader = Map.groupBy(rows, (row) => this.#leaders.getCached(row)?.endpoint)
    const leaderless = (byLeader.get(undefined) ?? []).map((row) =>
      buildFailedResult(row, 'LEADER_NOT_AVAILABLE', 'the partition has no leader; nothing was sent'),
    )
    return [
      Promise.resolve(leaderless),
      ...[...byLeader].flatMap(([endpoint, leaderRows]) =>
        endpoint === undefined ? [] : this.#sendTo(endpoint, leaderRows, signal),
      ),
    ]
  }

  async #sendTo(
    endpoint: string,
    rows: readonly RawProduceBatch[],
    signal: AbortSignal,
  ): Promise<readonly RawProduceResult[]> {
    const [link, message] = [this.#link(endpoint), this.#message ?? Produce]
    try {
      const { bytes, release } = await link.request(
        message,
        encodeProduceBuffers(rows, ACK_TIMEOUT_MS, message.flexible),
        ACK_TIMEOUT_MS + RAW_PRODUCE_GRACE_MS,
        signal,
      )
      const answers = decodeResponse(endpoint, message, bytes)
      release()
      link.throttle(answers.throttle, { request: message.name, signal })
      const answerByPartition = new Map(answers.rows.map((answer) => [formatPartition(answer), answer]))
      const results = rows.map((row) => this.#toResult(row, answerByPartition.get(formatPartition(row))))
      return answers.throttle > 0 ? results.map((result) => ({ ...result, throttle: answers.throttle })) : results
    } catch (error) {
      this.#leaders.forgetEndpoint(endpoint)
      // Destroy the link: its socket may still be sending the caller's buffers, which the caller is now free to reuse.
      link.destroy(
        error instanceof KdrError
          ? error
          : new KdrError(`${endpoint}: the request was abandoned`, { code: 'abandoned' }),
      )
      throw error
    }
  }

  #toResult(row: RawProduceBatch, answer: ProduceResponse['rows'][number] | undefined): RawProduceResult {
    if (answer === undefined) return buildFailedResult(row, 'UNKNOWN_SERVER_ERROR', 'the answer lacks the partition')
    const error = answer.error === 0 ? null : getKafkaErrorName(answer.error)
    if (error !== null && LEADER_MOVED_ERRORS.includes(error)) this.#leaders.forget(row)
    return { topic: row.topic, partition: row.partition, error, message: answer.message, baseOffset: answer.baseOffset }
  }

  #link(endpoint: string): RawLink {
    const existing = this.#links.get(endpoint)
    if (existing !== undefined && !existing.broken) return existing
    const link = new RawLink(
      endpoint,
      this.#settings,
      null,
      Math.max(PRODUCE_CONNECT_TIMEOUT_MS, this.#settings.requestTimeout),
    )
    this.#links.set(endpoint, link)
    return link
  }
}
