// Fetches record batches exactly as they are stored, from the partition's leader or from a follower in kdr's rack. A
// broker answers one request of a connection at a time, so kdr opens more than one connection to each broker.

import type { ErrorCode } from '../../../error-codes.ts'
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import { advise, kdrNext } from '../../../model/advice.ts'
import { measureCompleteBatches } from '../../../model/batches/batch.ts'
import { SlabPool } from '../../../model/memory.ts'
import { formatPartition, PartitionMap, type ReadonlyPartitionMap } from '../../../model/partitions.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import {
  MAX_BUFFERED_FETCH_BYTES,
  type RawFetchOptions,
  type RawFetchResult,
  UNREADABLE_OFFSET_CODE,
} from '../../../ports/kafka-backup.ts'
import { poll } from '../../../ports/retry.ts'
import type { Millis } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import { describeFetch } from '../blocking/requests.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import type { LinkSettings } from '../connection/link.ts'
import { RawLink } from '../connection/raw-link.ts'
import { clientClosedError } from '../connection/socket.ts'
import { Fetch, type FetchRequest, type FetchResponse, type FetchRow, FetchTogether } from '../messages/records.ts'
import { getKafkaErrorName } from '../protocol/error-codes.ts'
import { decodeResponse, encodeRequestBody, type WireMessage } from '../protocol/message.ts'
import { RawLeaderCache, type RawLeaderLookup } from './raw-leaders.ts'

const CONNECTIONS_PER_BROKER = 2
/** How long an answer to a fetch shows that the broker's disks work. */
const FETCH_FLOW_MS: Millis = 1000
/**
 * The size of the pool of reusable response buffers (slabs). It is what a backup buffers at once, plus a quarter,
 * because a response of just over 4 MiB takes a slab of 5 MiB. A smaller pool would drop slabs whenever the disk has
 * caught up, and their memory stays allocated until the hashing threads collect their garbage.
 */
const SLAB_POOL_BYTES = MAX_BUFFERED_FETCH_BYTES * 1.25
/** How long a broker may wait for records. It is short, because callers fetch records that already exist. */
const MAX_WAIT_MS: Millis = 50
/** A broker that sends nothing at all for this long counts as hung. */
const SILENT_BROKER_TIMEOUT_MS: Millis = 4000
/** How long kdr looks for a leader; within this time it asks a hung broker twice. */
const FIND_LEADER_TIMEOUT_MS: Millis = 8000
/**
 * How long kdr repeats a fetch that is throttled by a quota. A broker never sends a batch that exceeds the quota of a
 * whole window, so the wait could be endless.
 */
const THROTTLED_FETCH_TIMEOUT_MS: Millis = 300_000
/** How long kdr retries an unknown topic, because a broker that has just started does not know every topic yet. */
const UNKNOWN_TOPIC_GRACE_MS: Millis = 2000
const FETCH_RETRY_INTERVAL_MS: Millis = 100
/**
 * How long kdr uses a follower before it asks the leader again (metadata.max.age.ms), and how long it
 * uses only the leader after a follower has failed.
 */
const FOLLOWER_TTL_MS: Millis = 300_000
const LEADER_ONLY_MS: Millis = 10_000

/** Tiered storage returns this error after a failed read. kdr retries it, as consumers do. */
const READ_FAILED_ERROR = 'UNKNOWN_SERVER_ERROR'
/** Errors after which another broker, or the same one a moment later, may have a better answer. */
const RETRIABLE_ERRORS = [
  'UNKNOWN_TOPIC_OR_PARTITION',
  'LEADER_NOT_AVAILABLE',
  'NOT_LEADER_OR_FOLLOWER',
  'REPLICA_NOT_AVAILABLE',
  READ_FAILED_ERROR,
  'KAFKA_STORAGE_ERROR',
  'FENCED_LEADER_EPOCH',
  'UNKNOWN_LEADER_EPOCH',
  'OFFSET_NOT_AVAILABLE',
]
const UNKNOWN_TOPIC_ERROR = 'UNKNOWN_TOPIC_OR_PARTITION'
const FATAL_ERROR_CODES: readonly ErrorCode[] = [
  'authentication-failed',
  'closed',
  'malformed-answer',
  'old-message-format',
  'corrupt-batch',
]

const EMPTY_FETCH = {
  logStart: -1n,
  lastStable: -1n,
  highWatermark: -1n,
  aborted: [],
  batches: Buffer.alloc(0),
  release: () => {},
}

interface TransientFetchFailure {
  readonly why: string
  /** Kafka's name of the error; null if no broker has answered. */
  readonly error: string | null
  readonly cause?: unknown
}

/** The result of one fetch. `again` means that there was neither an error nor data, and the fetch must be repeated. */
type FetchAttempt = RawFetchResult | TransientFetchFailure | 'again'

const transientFailure = (why: string, error: string | null = null): TransientFetchFailure => ({
  why,
  error,
})

interface PooledFetchResponse<Answer = FetchResponse> {
  readonly answer: Answer
  release(): void
}

export class RawFetcher {
  readonly #cluster: ClusterClient
  readonly #settings: LinkSettings
  readonly #leaders: RawLeaderCache
  readonly #slabs = new SlabPool(SLAB_POOL_BYTES)
  readonly #links = new Map<string, RawLink[]>()
  readonly #flowsUntil = new Map<string, Millis>()
  /**
   * For each partition, the follower to fetch from, and until when. A null endpoint means that only the leader may be
   * asked.
   */
  readonly #followers = new Map<string, { readonly endpoint: string | null; readonly until: number }>()

  constructor(cluster: ClusterClient, settings: LinkSettings) {
    this.#cluster = cluster
    this.#settings = settings
    this.#leaders = new RawLeaderCache(cluster)
  }

  /**
   * Fetches a partition's batches from `offset` on, and retries transient failures. Throws `no-leader` or
   * `offset-unreadable`, which name the broker and the partition. Their `cause` is the connection's error, if any.
   */
  async fetch(
    topicPartition: TopicPartition,
    offset: bigint,
    options: RawFetchOptions,
    signal: AbortSignal,
  ): Promise<RawFetchResult> {
    const startedAt = performance.now()
    let firstReason: string | undefined
    const fetchOrFail = async (): Promise<RawFetchResult | TransientFetchFailure> => {
      let attempt: FetchAttempt = 'again'
      while (attempt === 'again' && performance.now() - startedAt < THROTTLED_FETCH_TIMEOUT_MS)
        attempt = await this.#fetchOnce(topicPartition, offset, options, signal)
      if (attempt === 'again') attempt = transientFailure('the quota of kdr (consumer_byte_rate) allows no fetch')
      if (!('why' in attempt)) return attempt
      firstReason ??= attempt.why
      return attempt.error === UNKNOWN_TOPIC_ERROR && performance.now() - startedAt >= UNKNOWN_TOPIC_GRACE_MS
        ? { ...EMPTY_FETCH, error: UNKNOWN_TOPIC_ERROR }
        : attempt
    }

    const lastAttempt = await poll(systemClock, fetchOrFail, {
      // With `once`, the caller does not want a retry if the leader cannot read this offset.
      until: (each) => !('why' in each) || (options.once === true && each.error === READ_FAILED_ERROR),
      every: FETCH_RETRY_INTERVAL_MS,
      timeout: FIND_LEADER_TIMEOUT_MS,
      signal,
    })
    if (!('why' in lastAttempt)) return lastAttempt

    const text = firstReason === lastAttempt.why ? firstReason : `${lastAttempt.why}; before that, ${firstReason}`
    throw new KdrError(`${formatPartition(topicPartition)}: ${text}`, {
      code: lastAttempt.error === READ_FAILED_ERROR ? UNREADABLE_OFFSET_CODE : 'no-leader',
      cause: lastAttempt.cause,
      hint: advise`Check its brokers: ${kdrNext('diagnose')}`,
    })
  }

  /** Sends one request for each disk of each broker, and returns the partitions that have brought batches. */
  async fetchTogether(
    rows: readonly (TopicPartition & { readonly offset: bigint })[],
    { maxBytes, rack }: Pick<RawFetchOptions, 'maxBytes' | 'rack'>,
    signal: AbortSignal,
  ): Promise<ReadonlyPartitionMap<RawFetchResult>> {
    const leaders = await Promise.all(rows.map((row) => this.#leaders.find(row, signal)))
    const routed = rows.flatMap((row, at) => {
      const leader = leaders[at] as RawLeaderLookup
      if ('why' in leader) return []
      const rackChoice = rack === null ? null : this.#getFollower(row)
      const endpoint = rackChoice?.endpoint ?? leader.endpoint
      return { ...row, leaderEpoch: leader.leaderEpoch, endpoint, rack: rackChoice === null ? rack : null }
    })

    const results = new PartitionMap<RawFetchResult>()
    const fetchFromBroker = async (group: typeof routed): Promise<void> => {
      const { endpoint, rack } = group[0] as (typeof routed)[number]
      const request = { rows: group, maxBytes, maxWait: MAX_WAIT_MS, rack }
      const { answer, release } = await this.#send(endpoint, FetchTogether, request, group, signal)
      for (const { error, batches, ...row } of answer.rows) {
        const bytes = error === 0 ? measureCompleteBatches(batches) : 0
        // The copy lets each partition go its own way, without holding the memory of the whole answer.
        if (bytes > 0)
          results.set(row, { ...EMPTY_FETCH, ...row, error: null, batches: Buffer.from(batches.subarray(0, bytes)) })
      }
      release()
    }
    // The fetch of a single partition meets the same failure, and then retries and reports it.
    const fetchByDisk = async (group: typeof routed): Promise<void> => {
      const target = this.#cluster.toGateTarget(group[0]?.endpoint ?? '')
      for (const part of this.#cluster.gate.divide(target, 'partition', group)) await fetchFromBroker(part)
    }
    await Promise.allSettled([...Map.groupBy(routed, (row) => `${row.endpoint} ${row.rack}`).values()].map(fetchByDisk))
    signal.throwIfAborted()
    return results
  }

  /**
   * Forgets the cached leaders and followers of a topic. Call it when the topic is recreated. Leader epochs then start
   * again, so the old leader would accept a fetch although it is now a follower, and records that it has not replicated
   * yet would seem missing.
   */
  forgetTopic(topic: string): void {
    this.#leaders.forgetTopic(topic)
    for (const name of this.#followers.keys())
      if (name.slice(0, name.lastIndexOf('-')) === topic) this.#followers.delete(name)
  }

  close(): void {
    for (const link of [...this.#links.values()].flat()) link.abandon(clientClosedError())
    this.#links.clear()
  }

  /** Sends one fetch, to the partition's follower in kdr's rack if one is known, and otherwise to its leader. */
  async #fetchOnce(
    topicPartition: TopicPartition,
    offset: bigint,
    { maxBytes, rack, wait = MAX_WAIT_MS, uncommitted = false }: RawFetchOptions,
    signal: AbortSignal,
  ): Promise<FetchAttempt> {
    const leader = await this.#leaders.find(topicPartition, signal)
    if ('why' in leader) return { ...leader, error: leader.why }

    const rackChoice = rack === null ? null : this.#getFollower(topicPartition)
    const endpoint = rackChoice?.endpoint ?? leader.endpoint
    const brokerLabel =
      rackChoice?.endpoint == null ? `its leader, broker ${leader.broker} at ${endpoint}` : `a follower at ${endpoint}`
    try {
      const request = {
        ...topicPartition,
        offset,
        maxBytes,
        maxWait: wait,
        leaderEpoch: leader.leaderEpoch,
        // Given a rack, the leader names a follower in it. kdr sends the rack only while it has no choice cached.
        rack: rackChoice === null ? rack : null,
        uncommitted,
      }
      const response = await this.#send(endpoint, Fetch, request, [request], signal)

      const error = response.answer.error === 0 ? null : getKafkaErrorName(response.answer.error)
      const isFollower = rackChoice?.endpoint != null
      const isEmpty = error === null && response.answer.batches.length === 0 && response.answer.throttle === 0
      // A follower may lag behind. Only the leader can say that there are no records.
      if (isFollower && isEmpty) {
        response.release()
        this.#forgetLeader(topicPartition, true)
        return 'again'
      }

      // The caller gets a success, and an error of the leader that a retry would not cure.
      if (error === null || (!isFollower && !RETRIABLE_ERRORS.includes(error)))
        return this.#toAttempt(topicPartition, request, response, error)
      response.release()
      this.#forgetLeader(topicPartition, rackChoice !== null)
      return transientFailure(`${brokerLabel}, answers ${error}`, error)
    } catch (error) {
      signal.throwIfAborted()
      this.#forgetLeader(topicPartition, rackChoice !== null)
      this.#leaders.forgetEndpoint(endpoint)
      if (hasCode(error, ...FATAL_ERROR_CODES)) throw error
      return { why: `${brokerLabel}: ${errorMessage(error)}`, error: null, cause: error }
    }
  }

  /** Returns the partition's entry in `#followers`, or null if it has none or the entry has expired. */
  #getFollower(topicPartition: TopicPartition): { readonly endpoint: string | null } | null {
    const rackChoice = this.#followers.get(formatPartition(topicPartition))
    return rackChoice === undefined || rackChoice.until < performance.now() ? null : rackChoice
  }

  /**
   * Forgets a partition's cached leader after a failed fetch. If the fetch went to a follower, which may lag or be
   * gone, kdr asks only the leader for a while.
   */
  #forgetLeader(topicPartition: TopicPartition, wasFollower: boolean): void {
    this.#leaders.forget(topicPartition)
    if (wasFollower)
      this.#followers.set(formatPartition(topicPartition), {
        endpoint: null,
        until: performance.now() + LEADER_ONLY_MS,
      })
  }

  /** Turns a response into the result of the attempt. It releases the response's memory unless it returns batches. */
  #toAttempt(
    topicPartition: TopicPartition,
    { offset, uncommitted }: FetchRequest,
    { answer, release }: PooledFetchResponse,
    error: string | null,
  ): FetchAttempt {
    const { logStart, lastStable, highWatermark, aborted } = answer
    // A broker cuts the response at `maxBytes`, so its last batch may be incomplete.
    const batches = answer.batches.subarray(0, measureCompleteBatches(answer.batches))
    if (batches.length > 0) return { error, logStart, lastStable, highWatermark, aborted, batches, release }

    // A broker always sends the first batch whole. So bytes without one complete batch mean a damaged log.
    const isCutOff = answer.batches.length > 0
    release()
    if (isCutOff)
      throw new KdrError(`${formatPartition(topicPartition)}: the batch at offset ${offset} is incomplete`, {
        code: 'corrupt-batch',
      })

    // Instead of records, the leader may name a follower in kdr's rack.
    const preferredEndpoint = answer.preferredReplica < 0 ? undefined : this.#leaders.endpoint(answer.preferredReplica)
    if (error === null && preferredEndpoint !== undefined) {
      this.#followers.set(formatPartition(topicPartition), {
        endpoint: preferredEndpoint,
        until: performance.now() + FOLLOWER_TTL_MS,
      })
      return 'again'
    }

    // Over its quota, kdr gets an empty answer, and asks again when the broker allows it.
    const end = uncommitted === true ? highWatermark : lastStable
    if (error === null && answer.throttle > 0 && (end < 0n || offset < end)) return 'again'
    return { ...EMPTY_FETCH, error, logStart, lastStable, highWatermark, aborted }
  }

  async #send<Request extends { readonly maxWait: Millis }, Answer extends { readonly throttle: Millis }>(
    endpoint: string,
    message: WireMessage<Request, Answer>,
    request: Request,
    rows: readonly FetchRow[],
    signal: AbortSignal,
  ): Promise<PooledFetchResponse<Answer>> {
    const { link, bytes, release } = await this.#cluster.gate.send(
      this.#cluster.toGateTarget(endpoint),
      describeFetch(rows),
      signal,
      async (onLate) => {
        const [chosen, body] = [this.#link(endpoint), encodeRequestBody(message, request)]
        const frame = await chosen.request(message, [body], this.#idleTimeoutMs + request.maxWait, signal, onLate)
        this.#flowsUntil.set(endpoint, performance.now() + FETCH_FLOW_MS)
        return { link: chosen, ...frame }
      },
    )
    try {
      const answer = decodeResponse(endpoint, message, bytes)
      link.throttle(answer.throttle)
      return { answer, release }
    } catch (error) {
      release()
      throw error
    }
  }

  get #idleTimeoutMs(): Millis {
    return Math.max(SILENT_BROKER_TIMEOUT_MS, this.#settings.requestTimeout)
  }

  /**
   * Returns the connection with the fewest open requests. If all are busy, it opens a new one up to the limit, but only
   * while the broker answers fetches: on a stalled disk, each connection would block a thread.
   */
  #link(endpoint: string): RawLink {
    const links = (this.#links.get(endpoint) ?? []).filter((link) => !link.broken)
    const isFlowing = performance.now() < (this.#flowsUntil.get(endpoint) ?? 0)
    const limit = isFlowing ? CONNECTIONS_PER_BROKER : 1
    const leastBusy = links
      .slice(0, limit)
      .reduce<RawLink | undefined>(
        (least, link) => (least === undefined || link.pendingRequests < least.pendingRequests ? link : least),
        undefined,
      )
    if (leastBusy !== undefined && (leastBusy.pendingRequests === 0 || links.length >= limit)) return leastBusy
    const link = new RawLink(endpoint, this.#settings, this.#slabs, this.#idleTimeoutMs)
    this.#links.set(endpoint, [...links, link])
    return link
  }
}
