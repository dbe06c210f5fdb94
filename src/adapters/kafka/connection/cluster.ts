// The client for one cluster: it owns the connections (links) to the brokers, finds brokers and leaders, and routes
// every request. One broker's Metadata may be stale, so kdr asks several endpoints at once and takes the freshest
// response. A hung broker causes only a short wait.
//
// The first addresses to ask are fixed, or come from one of two settings:
// - `listener` reads a Kafka listener as an operator (such as Strimzi) or a chart declares it: its addresses, its
//   certificates and its login.
// - `route` searches for bootstrap addresses that answer. This file calls it the bootstrap source.
import { inChunks, pick, sumBy } from '../../../collections.ts'
import { hasCode, KdrError } from '../../../errors.ts'
import type { ClusterCapabilities } from '../../../model/capabilities.ts'
import { PLAINTEXT_PREFIX } from '../../../model/quorum.ts'
import { raceAbort } from '../../../ports/async.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import { type GateTarget, RequestGate } from '../blocking/gate.ts'
import { findBlockingRequest } from '../blocking/requests.ts'
import {
  findLeaderRow,
  formatBrokerEndpoint,
  LEADER_COLUMN,
  Metadata,
  type MetadataResponse,
} from '../messages/metadata.ts'
import { DescribeQuorum } from '../messages/quorum.ts'
import { getKafkaErrorName, UNKNOWN_TOPIC_OR_PARTITION } from '../protocol/error-codes.ts'
import type { WireMessage } from '../protocol/message.ts'
import { requestFromAll } from './failures.ts'
import { isFresher, type MetadataCandidate } from './freshness.ts'
import { BrokerLink, type LinkSettings } from './link.ts'
import { clientClosedError, type EndpointFailure, noBrokerAnsweredError } from './socket.ts'
import { Throttle } from './throttle.ts'
import { isPendingAfter, type LateAnswer } from './timeouts.ts'
import { createTlsAdviser } from './tls-mistakes.ts'

/** A Metadata response, together with the broker that gave it. */
export interface SourcedMetadata {
  readonly answer: MetadataResponse
  /** The endpoint that answered. */
  readonly by: string
}

interface BrokerMetadata extends SourcedMetadata, MetadataCandidate {
  /** The endpoint of the controller. It is null with KRaft, where Metadata names a random broker as the controller. */
  readonly controller: string | null
}

export const countMetadataPartitions = ({ topics }: MetadataResponse): number => sumBy(topics, ({ count }) => count)

/** The broker to send one request to, or why there is none. It is not related to the setting `route`. */
export type BrokerRoute = { readonly endpoint: string } | { readonly why: string }
const NO_LEADER_ROUTE = { why: 'the partition has no leader' }

/** Returns the route to each partition's leader, in the order of `partitions`. */
export const findLeaderRoutes = (
  { answer }: SourcedMetadata,
  partitions: readonly TopicPartition[],
): readonly BrokerRoute[] => {
  const routes = new Map(answer.brokers.map((broker) => [broker.id, { endpoint: formatBrokerEndpoint(broker) }]))
  const topicNames = new Set(partitions.map(({ topic }) => topic))
  const topics = new Map(
    answer.topics
      .filter(({ name }) => topicNames.has(name))
      .map(({ name, error, leaderRows }) => [name, { error, leaderRows }]),
  )
  return partitions.map(({ topic, partition }) => {
    const topicLeaders = topics.get(topic)
    // `leaderRows` is a flat array of numbers, in which each partition has a row with its leader and epoch.
    const rowStart = topicLeaders === undefined ? -1 : findLeaderRow(topicLeaders.leaderRows, partition)
    if (topicLeaders === undefined || rowStart < 0)
      return { why: getKafkaErrorName(topicLeaders?.error || UNKNOWN_TOPIC_OR_PARTITION) }
    return routes.get(topicLeaders.leaderRows[rowStart + LEADER_COLUMN] as number) ?? NO_LEADER_ROUTE
  })
}

/**
 * A lane is one of several connections to the same broker. A broker answers the requests of one connection in order. So
 * each kind of request that may have to wait (for the controller, ZooKeeper, a disk, a group coordinator or records)
 * has its own lane. So have the requests that create or delete topics, whose quota can block a connection for minutes.
 * A read that can block a thread takes the lane `zookeeper` or `logs`, unless it is a fetch or about topics.
 */
export type RequestLane =
  | 'zookeeper'
  | 'logs'
  | 'fetch'
  | 'evidence'
  | 'read'
  | 'configs'
  | 'defaults'
  | 'quotas'
  | 'controller'
  | 'disk'
  | 'groups'
  | 'write'
  | 'topics'

/**
 * Pings use this lane: on `read` they would wait for the Metadata of all topics, which takes seconds in a large
 * cluster.
 */
export const PING_LANE: RequestLane = 'disk'

/** How long kdr waits for a fresher response after the first one. */
const METADATA_GRACE_MS = 250
/** How much longer than the other brokers a controller may take for Metadata, before kdr does without its response. */
const CONTROLLER_GRACE_MS = 500
/**
 * Each partition of the cluster adds this much to a request's timeout, because brokers of a large cluster need longer.
 */
const REQUEST_MS_PER_PARTITION = 0.1
/** The extra time that a broker gets for Metadata, as long as it still answers pings. */
const BUSY_METADATA_TIMEOUT_MS = 30_000
/**
 * How many endpoints kdr asks for Metadata at once. More would hardly give a fresher response, and would burden a large
 * cluster.
 */
const MAX_PARALLEL_ENDPOINTS = 6

/** The extra time for the gate's own requests. If it took a slow answer for a blocked one, it would misjudge a debt. */
const EVIDENCE_EXTRA_MS = 4000

const LEADER_CACHE_MS = 5000

/** The API key of LeaderAndIsr. Brokers of Apache Kafka offer that request only if they use ZooKeeper. */
export const LEADER_AND_ISR_KEY = 4

/**
 * The cached capabilities of a cluster, which all its clients in this process share. `readCapabilities` fills it.
 * `selfRun` is true if the user runs the brokers, on a platform that kdr can reach.
 */
export interface CapabilityCache extends Pick<ClusterCapabilities, 'selfRun'> {
  /** The result of the last check, which may still be under way, and the `performance.now()` at which it expires. */
  asked?: { readonly table: Promise<ClusterCapabilities>; readonly until: number }
}

export class ClusterClient {
  readonly capabilities: CapabilityCache
  readonly #settings: LinkSettings
  #bootstrap: readonly string[]
  readonly #adviseOnTls: ReturnType<typeof createTlsAdviser>
  readonly #links = new Map<string, BrokerLink>()
  /** The throttles outlast the links, so that a new connection does not evade a quota. */
  readonly #throttles = new Map<string, Throttle>()
  /** Settles when the last request of the lane `topics` has ended. Null if none is under way. */
  #topicRequest: Promise<unknown> | null = null
  /** Every endpoint that was ever advertised: a broker that left may be the only one that comes back. */
  readonly #advertised = new Set<string>()
  /** The endpoints that answered the last Metadata request. */
  #answeredLast: readonly string[] = []
  /** The number of partitions, once kdr has read all of them. */
  #partitionCount = 0
  /** Leader of the KRaft controllers, once kdr has asked it directly. */
  #quorumLeader: string | null = null
  /** Metadata of all topics that has just been read. */
  #cachedMetadata: SourcedMetadata | null = null
  #lostConnections = 0
  readonly #closed = new AbortController()
  readonly gate: RequestGate
  /** The cluster as the freshest Metadata has shown it. */
  #listed: Pick<MetadataResponse, 'clusterId' | 'brokers'> = { clusterId: null, brokers: [] }
  /** The blocking requests whose outcome must be recorded before the client closes. */
  readonly #unfinished = new Set<Promise<unknown>>()
  #startClosing = () => {}
  readonly #closing = new Promise<void>((resolve) => {
    this.#startClosing = resolve
  })

  constructor(
    bootstrap: readonly string[],
    settings: LinkSettings,
    capabilities: CapabilityCache = { selfRun: true },
    gate = new RequestGate(),
  ) {
    this.gate = gate
    this.capabilities = capabilities
    this.#bootstrap = bootstrap
    this.#settings = settings
    this.#adviseOnTls = createTlsAdviser(settings)
  }

  /** The number of links that have ever answered in the lane `read`. Brokers close those of other lanes when idle. */
  get connections(): number {
    return (
      this.#lostConnections + sumBy(this.#links, ([key, link]) => Number(key.startsWith('read ') && link.hasAnswered))
    )
  }

  /** Returns the connection of this lane to the endpoint, and replaces it first if it is broken. */
  link(endpoint: string, lane: RequestLane): BrokerLink {
    if (this.#closed.signal.aborted) throw new KdrError('the Kafka connection is closed', { code: 'closed' })
    const key = `${lane} ${endpoint}`
    const existing = this.#links.get(key)
    if (existing !== undefined && !existing.broken) return existing
    if (lane === 'read' && existing?.hasAnswered) this.#lostConnections += 1

    const settings = endpoint.startsWith(PLAINTEXT_PREFIX)
      ? { ...this.#settings, tls: null, sasl: null }
      : this.#settings
    const link = new BrokerLink(endpoint.replace(PLAINTEXT_PREFIX, ''), settings, this.#getThrottle(endpoint, lane))
    this.#links.set(key, link)
    return link
  }

  /** The controller has one quota for topics (`controller_mutation_rate`), whichever broker forwards the request. */
  #getThrottle(endpoint: string, lane: RequestLane): Throttle {
    const key = lane === 'topics' ? lane : `${lane} ${endpoint}`
    const throttle = this.#throttles.get(key) ?? new Throttle(this.#closed.signal)
    this.#throttles.set(key, throttle)
    return throttle
  }

  /**
   * Calls `send` once the quota allows a request in the lane `topics`, and no other one is under way. A request that
   * is sent behind a throttled one would lie unread at the broker, and take effect minutes later.
   */
  async takeTopicTurn<T>(request: string, signal: AbortSignal, send: () => Promise<T>): Promise<T> {
    const throttle = this.#getThrottle('', 'topics')
    while (this.#topicRequest !== null || throttle.remaining > 0)
      await (this.#topicRequest === null ? throttle.wait(request, signal) : raceAbort(this.#topicRequest, signal))
    const answer = send()
    const endTurn = () => {
      this.#topicRequest = null
    }
    this.#topicRequest = answer.then(endTurn, endTurn)
    return answer
  }

  /**
   * Sends one request. `extraTimeout` is the time that the request itself allows the broker to wait. A request that can
   * block a thread of the broker may be held back: see `../blocking/gate.ts`.
   */
  async request<Q, A>(
    endpoint: string,
    lane: RequestLane,
    message: WireMessage<Q, A>,
    request: Q,
    signal: AbortSignal,
    extraTimeout = 0,
  ): Promise<A> {
    const connect = async (on: RequestLane) => {
      // Wait before the link is chosen, because the broker may close an idle connection meanwhile.
      const throttle = this.#getThrottle(endpoint, on)
      if (throttle.remaining > 0) await throttle.wait(message.name, signal)
      return this.link(endpoint, on)
    }
    const send = async (on: RequestLane, onLate?: (late: LateAnswer) => void) =>
      (await connect(on)).request(message, request, signal, extraTimeout + this.#getSizeTimeout(), onLate)

    const blocking = findBlockingRequest(message, request)
    if (blocking === null || (blocking.kind === 'zookeeper' && !(await this.#usesZooKeeper(endpoint, signal))))
      return send(lane)
    const laneOfKind = blocking.kind === 'zookeeper' ? 'zookeeper' : 'logs'
    const on = lane === 'topics' || lane === 'fetch' ? lane : laneOfKind
    // A request must not spend its turn on connecting, or each would wait for a silent broker after the other.
    await (await connect(on)).versions(signal)
    return this.gate.send(this.toGateTarget(endpoint), blocking, signal, (onLate) =>
      // A fetch that its caller has given up is normally just waiting for records.
      send(on, (late) => (on === 'fetch' && signal.aborted ? late.hangUp() : onLate(late))),
    )
  }

  /** Describes a broker and this client to the gate. */
  toGateTarget(endpoint: string): GateTarget {
    const { clusterId, brokers } = this.#listed
    const listed = brokers.map(({ id }) => id)
    const broker = brokers.find((each) => formatBrokerEndpoint(each) === endpoint)
    const extraTimeout = EVIDENCE_EXTRA_MS + this.#getSizeTimeout()
    return {
      cluster: clusterId ?? '',
      endpoint,
      brokers: broker === undefined ? listed : [broker.id],
      listed,
      timeout: this.#settings.requestTimeout + this.#getSizeTimeout(),
      ask: async (at, message, body, onLate) =>
        this.link(at, 'evidence').request(message, body, this.#closed.signal, extraTimeout, onLate),
      closing: this.#closing,
      finishFirst: (work) => {
        const finished: Promise<unknown> = Promise.allSettled([work]).then(() => this.#unfinished.delete(finished))
        this.#unfinished.add(finished)
      },
    }
  }

  /** Describes the brokers of the latest Metadata to the gate. It sends no request. */
  listGateTargets(): readonly GateTarget[] {
    return this.#listed.brokers.map((broker) => this.toGateTarget(formatBrokerEndpoint(broker)))
  }

  #getSizeTimeout(): number {
    return Math.round(this.#partitionCount * REQUEST_MS_PER_PARTITION)
  }

  async #usesZooKeeper(endpoint: string, signal: AbortSignal): Promise<boolean> {
    return (await this.link(endpoint, 'read').newest(LEADER_AND_ISR_KEY, signal)) >= 0
  }

  /**
   * Requests Metadata from one endpoint, and pings the broker while it waits. A broker that does not answer the ping
   * fails at the usual timeout. One that does is only busy, and gets more time.
   */
  async #requestMetadata(
    endpoint: string,
    topics: readonly string[] | null,
    signal: AbortSignal,
  ): Promise<MetadataResponse> {
    const link = this.link(endpoint, 'read')
    await link.versions(signal)
    const timeoutMs = this.#settings.requestTimeout + this.#partitionCount * REQUEST_MS_PER_PARTITION
    const answer = link.request(Metadata, topics, signal, BUSY_METADATA_TIMEOUT_MS)

    while (await isPendingAfter(answer, timeoutMs / 2)) {
      let hasAnsweredPing = false
      // The ping is a Metadata request for no topics. It has the second half of the timeout to be answered.
      const ping = this.request(endpoint, PING_LANE, Metadata, [], signal)
      ping.then(
        () => {
          hasAnsweredPing = true
        },
        () => {},
      )
      // A broker that throttles pings has only just answered one.
      const isThrottled = () => this.#getThrottle(endpoint, PING_LANE).until > performance.now() - timeoutMs / 2
      if ((await isPendingAfter(answer, timeoutMs / 2)) && !hasAnsweredPing && !isThrottled())
        link.destroy(
          new KdrError(`${endpoint} did not answer Metadata within ${Math.round(timeoutMs)} ms`, {
            code: 'broker-silent',
          }),
        )
    }
    return answer
  }

  /** Reads one broker's Metadata, and throws if it is empty or belongs to another cluster. */
  async #readMetadata(by: string, topics: readonly string[] | null, signal: AbortSignal): Promise<BrokerMetadata> {
    const usesZooKeeper = await this.#usesZooKeeper(by, signal)
    const answer = await this.#requestMetadata(by, topics, signal)
    if (answer.brokers.length === 0) throw new KdrError(`${by} has no metadata yet`, { code: 'broker-not-ready' })
    if (answer.clusterId !== null) await this.#settings.checkClusterId?.(answer.clusterId, by, signal)

    const broker = usesZooKeeper ? answer.brokers.find(({ id }) => id === answer.controllerId) : undefined
    const controller = broker === undefined ? null : formatBrokerEndpoint(broker)
    return { answer, by, controller, isFromController: controller === by }
  }

  /**
   * Returns the current bootstrap addresses. If they have changed, kdr forgets all endpoints that it has learnt,
   * because brokers advertise different ones on each listener.
   */
  #refreshBootstrap(): readonly string[] {
    const addresses = this.#settings.route?.listAddresses() ?? this.#bootstrap
    if (addresses === this.#bootstrap) return addresses
    this.#bootstrap = addresses
    this.#answeredLast = []
    this.#advertised.clear()
    this.forgetLeaders()
    return addresses
  }

  /**
   * Starts a search for other bootstrap addresses in the background. Call it when none of `endpoints()` has answered.
   * It does nothing if an operator or a chart declares the listener, because kdr then reloads that declaration instead.
   */
  startRouteChoice(): void {
    const { listener: listenerSource, route: bootstrapSource } = this.#settings
    if (!listenerSource?.current()) void bootstrapSource?.chooseAgain()
  }

  /**
   * Waits for the search for other bootstrap addresses, but only until one request timeout has passed since
   * `startedAt`. If kdr knows no address at all, it waits until the search ends.
   */
  async #waitForBootstrapSearch(startedAt: number, signal: AbortSignal): Promise<void> {
    const { route: bootstrapSource, requestTimeout } = this.#settings
    if (bootstrapSource === undefined) return
    const timeLeft = Math.max(0, startedAt + requestTimeout - performance.now())
    const search = raceAbort(bootstrapSource.chooseAgain(), signal)
    await (this.endpoints().length === 0 ? search : isPendingAfter(search, timeLeft))
    signal.throwIfAborted()
  }

  /** Returns all known endpoints of brokers. Those that answered the last Metadata request come first. */
  endpoints(): readonly string[] {
    const bootstrap = this.#refreshBootstrap()
    const listenerAddresses = this.#settings.listener?.listAddresses() ?? []
    return [...new Set([...this.#answeredLast, ...bootstrap, ...listenerAddresses, ...this.#advertised])]
  }

  /**
   * Returns the Metadata of these topics (null: all) from every broker that answers in time, in order of arrival. A
   * response without brokers does not count, because it comes from a broker that has just started. Throws
   * `no-broker-answered`.
   */
  metadataFromAll(topics: readonly string[] | null, signal: AbortSignal): Promise<readonly SourcedMetadata[]> {
    return this.#mapMetadata(topics, (metadata) => metadata, signal)
  }

  /**
   * Requests Metadata from several endpoints, and returns the result of `map` for each response. It maps each response
   * as it arrives, because several responses of a large cluster take too much memory. If no endpoint answers, it looks
   * for new addresses or listener settings, and tries again if it finds any.
   */
  async #mapMetadata<T>(
    topics: readonly string[] | null,
    map: (metadata: BrokerMetadata) => T,
    signal: AbortSignal,
  ): Promise<readonly T[]> {
    signal.throwIfAborted()
    const { listener: listenerSource } = this.#settings
    // `current()` returns the listener that an operator or a chart declares, if there is one. It returns the same
    // object until the declaration changes.
    const declaredListener = listenerSource?.current()
    const failures: EndpointFailure[] = []
    const requestOne = async (by: string) => {
      const metadata = await this.#readMetadata(by, topics, signal)
      return {
        by,
        partitions: countMetadataPartitions(metadata.answer),
        brokers: metadata.answer.brokers.map(formatBrokerEndpoint),
        value: map(metadata),
      }
    }

    const [bootstrap, startedAt] = [this.#refreshBootstrap(), performance.now()]
    const triedEndpoints = this.endpoints()
    for (const endpoints of inChunks(triedEndpoints, MAX_PARALLEL_ENDPOINTS)) {
      const { responses, failures: chunkFailures } = await requestFromAll(
        endpoints,
        requestOne,
        METADATA_GRACE_MS,
        signal,
      )
      failures.push(...chunkFailures)
      // Look for other addresses now: the caller's time may end before all endpoints of a large cluster have failed.
      if (responses.length === 0) this.startRouteChoice()
      if (responses.length === 0) continue

      // Reload the listener's settings, because a broker that has failed may have restarted with a certificate of a new
      // CA.
      if (failures.length > 0) listenerSource?.refresh(signal).catch(() => {})
      if (topics === null) this.#partitionCount = Math.max(...responses.map(({ partitions }) => partitions))
      this.#answeredLast = responses.map(({ by }) => by)
      for (const { brokers } of responses) for (const endpoint of brokers) this.#advertised.add(endpoint)
      return responses.map(({ value }) => value)
    }

    // No endpoint has answered. Reload the declared listener, or look for one if kdr knows no address at all. Try again
    // if the declaration has changed.
    if (declaredListener || this.endpoints().length === 0) await listenerSource?.refresh(signal)
    if (listenerSource?.current() !== declaredListener) return this.#mapMetadata(topics, map, signal)

    // Without a declared listener, wait for the bootstrap source. Try again if it has found other addresses, or if kdr
    // has only now learnt its first address.
    if (!declaredListener) await this.#waitForBootstrapSearch(startedAt, signal)
    if (this.#refreshBootstrap() !== bootstrap || (triedEndpoints.length === 0 && this.endpoints().length > 0))
      return this.#mapMetadata(topics, map, signal)

    throw noBrokerAnsweredError(await this.#adviseOnTls(failures, signal), declaredListener?.problem)
  }

  /** The freshest Metadata of these topics (null: all). Throws `no-broker-answered`. */
  async metadata(topics: readonly string[] | null, signal: AbortSignal): Promise<SourcedMetadata> {
    const startedAt = performance.now()
    // This array has at most one item: the freshest response so far.
    const best: BrokerMetadata[] = []
    const keepBest = (next: BrokerMetadata): string => {
      if (best[0] === undefined || isFresher(next, best[0])) best[0] = next
      return next.by
    }
    const answeredEndpoints = await this.#mapMetadata(topics, keepBest, signal)

    // With ZooKeeper, a controller that is cut off from the other brokers is the only one that knows of shrunken ISRs.
    // So the table of all partitions waits for it, even if it was not among the endpoints that were asked.
    const { controller } = best[0] as BrokerMetadata
    if (topics === null && controller !== null && !answeredEndpoints.includes(controller)) {
      // The controller gets as long as the other brokers have needed, and a little more.
      const waitMs = performance.now() - startedAt + CONTROLLER_GRACE_MS
      await isPendingAfter(this.#readMetadata(controller, topics, signal).then(keepBest), waitMs)
      signal.throwIfAborted()
    }

    const [metadata] = best as [BrokerMetadata]
    this.#listed = pick(metadata.answer, ['clusterId', 'brokers'])
    if (topics === null) this.#cacheMetadata(metadata)
    return metadata
  }

  /** Endpoints of the registered brokers by id. Throws `no-broker-answered`. */
  async brokerEndpoints(signal: AbortSignal): Promise<ReadonlyMap<number, string>> {
    const { answer } = await this.metadata([], signal)
    return new Map(answer.brokers.map((broker) => [broker.id, formatBrokerEndpoint(broker)]))
  }

  /** Each partition's leader, in the given order. */
  async leaders(partitions: readonly TopicPartition[], signal: AbortSignal): Promise<readonly BrokerRoute[]> {
    return findLeaderRoutes(await this.metadata([...new Set(partitions.map((row) => row.topic))], signal), partitions)
  }

  /**
   * Returns each partition's leader from the cached Metadata, which may be a few seconds old. Returns null if nothing
   * is cached.
   */
  recentLeaders(partitions: readonly TopicPartition[]): readonly BrokerRoute[] | null {
    return this.#cachedMetadata === null ? null : findLeaderRoutes(this.#cachedMetadata, partitions)
  }

  /** Drops the cached Metadata. Call it after kdr has changed leaders itself. */
  forgetLeaders(): void {
    this.#cachedMetadata = null
  }

  #cacheMetadata(metadata: SourcedMetadata): void {
    this.#cachedMetadata = metadata
    const forget = () => {
      if (this.#cachedMetadata === metadata) this.#cachedMetadata = null
    }
    setTimeout(forget, LEADER_CACHE_MS).unref()
  }

  /**
   * Returns the endpoint that takes requests for the controller. Throws `no-controller`.
   * - With ZooKeeper, it is the broker that Metadata names as the controller.
   * - With KRaft, it is any broker, because all of them forward such requests (KIP-590).
   * - If no broker answers, it is the leader of the KRaft quorum, provided that kdr has found it before (KIP-919).
   */
  async controller(signal: AbortSignal): Promise<string> {
    const metadata = await this.metadata([], signal).catch((error: unknown) => {
      if (this.#quorumLeader === null || !hasCode(error, 'no-broker-answered')) throw error
      return this.#quorumLeader
    })

    // A string is the endpoint of the quorum's leader, from the `catch` above.
    if (typeof metadata === 'string') return metadata

    const { answer, by } = metadata
    // Only a broker with KRaft offers DescribeQuorum.
    if (await this.link(by, 'read').offers(DescribeQuorum, signal)) return by
    const controller = answer.brokers.find((broker) => broker.id === answer.controllerId)
    if (controller !== undefined) return formatBrokerEndpoint(controller)
    // A managed service may name no controller, and take these requests at any broker.
    if (!(await this.#usesZooKeeper(by, signal))) return by
    throw new KdrError(`${by} reports that the cluster has no controller`, { code: 'no-controller' })
  }

  /** Sets the endpoint for requests to the controller while no broker answers. */
  setQuorumLeader(endpoint: string): void {
    this.#quorumLeader = endpoint
  }

  /** Waits until kdr has recorded which blocking requests the brokers have not answered. Call it before `close`. */
  async finishBlockingRequests(): Promise<void> {
    this.#startClosing()
    while (this.#unfinished.size > 0) await Promise.all(this.#unfinished)
  }

  /** Destroys all connections at once, even hung ones. */
  close(): void {
    this.#startClosing()
    this.#closed.abort(clientClosedError())
    for (const link of this.#links.values()) link.destroy(clientClosedError())
    this.#links.clear()
  }
}
