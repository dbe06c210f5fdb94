// Sends each request to the broker that can answer it: a partition's leader, the controller, or a group's coordinator.

import { isDeepStrictEqual } from 'node:util'
import { inChunks } from '../../../collections.ts'
import { errorMessage, KdrError, unlessAborted } from '../../../errors.ts'
import { computeCoordinatorPartition, OFFSETS_TOPIC } from '../../../model/contents.ts'
import { buildProbeIds } from '../../../model/coordinators.ts'
import { toUnknownCode, type UnknownCode } from '../../../model/known.ts'
import { formatPartition } from '../../../model/partitions.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import { poll } from '../../../ports/retry.ts'
import { type Millis, seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import { HeldBackError } from '../blocking/gate.ts'
import { findBlockingRequest } from '../blocking/requests.ts'
import { FindCoordinator, OffsetFetch } from '../messages/groups.ts'
import { formatBrokerEndpoint } from '../messages/metadata.ts'
import {
  COORDINATOR_NOT_AVAILABLE,
  getKafkaErrorName,
  NOT_CONTROLLER,
  NOT_COORDINATOR,
} from '../protocol/error-codes.ts'
import type { ResponseStatus, WireMessage } from '../protocol/message.ts'
import { type BrokerRoute, type ClusterClient, findLeaderRoutes, type RequestLane } from './cluster.ts'
import { settleAll } from './failures.ts'
import type { BrokerLink } from './link.ts'

/** The broker's answer for one partition, or why there is none. `by` names the request and its source. */
export type PartitionResponse<A> =
  | { readonly answer: A; readonly by: string }
  | { readonly why: string; readonly by: string; readonly code?: UnknownCode | undefined }
export type PartitionStatus = TopicPartition & { readonly error: number }

/**
 * Returns the requested rows that Kafka has refused, each with its error code. A row is the part of a request that
 * concerns one partition. A row that the response lacks gets -1 (UNKNOWN_SERVER_ERROR).
 */
export const listRefusedRows = <Row extends TopicPartition>(
  requested: readonly Row[],
  answers: readonly PartitionStatus[],
) => {
  const errors = new Map(answers.map((answer) => [formatPartition(answer), answer.error]))
  return requested
    .map((row) => ({ row, error: errors.get(formatPartition(row)) ?? -1 }))
    .filter(({ error }) => error !== 0)
}

/**
 * Returns whether the broker offers a message. It also returns true if the broker does not answer, so that the request
 * itself reports why.
 */
export const isOfferedOrUnreachable = (
  cluster: ClusterClient,
  endpoint: string,
  lane: RequestLane,
  message: Parameters<BrokerLink['offers']>[0],
  signal: AbortSignal,
) => {
  const offers = async () => cluster.link(endpoint, lane).offers(message, signal)
  return offers().catch(unlessAborted(signal, () => true))
}

/** Groups rows by their broker's endpoint, and omits rows without one. `routes` is in the order of `rows`. */
export const groupByRoute = <Row>(
  rows: readonly Row[],
  routes: readonly BrokerRoute[],
): readonly (readonly [string, readonly Row[]])[] => {
  const indexes = Map.groupBy(rows.keys(), (at) => (routes[at] as { readonly endpoint?: string } | undefined)?.endpoint)
  return [...indexes].flatMap(([endpoint, rowIndexes]) =>
    endpoint === undefined ? [] : [[endpoint, rowIndexes.map((at) => rows[at] as Row)] as const],
  )
}

/** The index of each row, by topic and partition. A string key for every partition would take more time and memory. */
const indexRowsByTopic = (rows: readonly TopicPartition[]): ReadonlyMap<string, ReadonlyMap<number, number>> => {
  const topics = new Map<string, Map<number, number>>()
  for (const [at, { topic, partition }] of rows.entries()) {
    const partitions = topics.get(topic)
    if (partitions === undefined) topics.set(topic, new Map([[partition, at]]))
    else partitions.set(partition, at)
  }
  return topics
}

/**
 * Asks all brokers at once, each for its own rows, and returns one response for each row. If a broker fails, or the
 * gate holds back the rows of one of its disks, only these have a reason instead of an answer.
 */
export const requestByRoute = async <Row extends TopicPartition, Q, A extends TopicPartition>(
  cluster: ClusterClient,
  rows: readonly Row[],
  routes: readonly BrokerRoute[],
  message: WireMessage<Q, readonly A[]>,
  buildRequest: (rows: readonly Row[]) => Q,
  signal: AbortSignal,
): Promise<readonly PartitionResponse<A>[]> => {
  const rowsByEndpoint = groupByRoute(rows, routes)
  const rowIndexes = indexRowsByTopic(rows)
  const answers: (A | undefined)[] = new Array(rows.length)
  const failures = new Map<string, { readonly why: string; readonly code: UnknownCode | undefined }>()
  await Promise.all(
    rowsByEndpoint.map(async ([endpoint, brokerRows]) => {
      const kind = findBlockingRequest(message, buildRequest(brokerRows))?.kind
      for (const part of kind ? cluster.gate.divide(cluster.toGateTarget(endpoint), kind, brokerRows) : [brokerRows])
        try {
          for (const answer of await cluster.request(endpoint, 'read', message, buildRequest(part), signal)) {
            const rowIndex = rowIndexes.get(answer.topic)?.get(answer.partition)
            if (rowIndex !== undefined) answers[rowIndex] = answer
          }
        } catch (error) {
          signal.throwIfAborted()
          failures.set(endpoint, { why: errorMessage(error), code: toUnknownCode(error) })
          if (!(error instanceof HeldBackError)) return
        }
    }),
  )

  // All responses of a broker share one source string.
  const sources = new Map(rowsByEndpoint.map(([endpoint]) => [endpoint, `${message.name} from ${endpoint}`]))
  return rows.map((_, at) => {
    const route = routes[at] ?? { why: 'no broker to ask' }
    if ('why' in route) return { why: route.why, by: 'Metadata', code: 'not-asked' }
    const [answer, by] = [answers[at], sources.get(route.endpoint) as string]
    return answer === undefined
      ? { why: 'the answer lacks the partition', ...failures.get(route.endpoint), by }
      : { answer, by }
  })
}

const SAME_LEADER: BrokerRoute = { why: 'the leader has not changed' }

/**
 * Sends a request about partitions to their leaders. It first tries the leaders in the cached Metadata, because reading
 * Metadata again takes longer than the request. A failed partition is retried if its leader has changed since.
 */
export const requestFromLeaders = async <Row extends TopicPartition, Q, A extends PartitionStatus>(
  cluster: ClusterClient,
  rows: readonly Row[],
  message: WireMessage<Q, readonly A[]>,
  buildRequest: (rows: readonly Row[]) => Q,
  signal: AbortSignal,
): Promise<readonly PartitionResponse<A>[]> => {
  const cachedRoutes = cluster.recentLeaders(rows)
  if (cachedRoutes === null)
    return requestByRoute(cluster, rows, await cluster.leaders(rows, signal), message, buildRequest, signal)

  const responses = [...(await requestByRoute(cluster, rows, cachedRoutes, message, buildRequest, signal))]
  const failedIndexes = [...responses.entries()].flatMap(([at, response]) =>
    'answer' in response && response.answer.error === 0 ? [] : [at],
  )
  if (failedIndexes.length === 0) return responses

  const failedRows = failedIndexes.map((at) => rows[at] as Row)
  const currentRoutes = await cluster.leaders(failedRows, signal)
  // The same leader is not asked again: its first response stays.
  const routes = currentRoutes.map((route, index) =>
    'endpoint' in route && isDeepStrictEqual(route, cachedRoutes[failedIndexes[index] as number]) ? SAME_LEADER : route,
  )
  const retried = await requestByRoute(cluster, failedRows, routes, message, buildRequest, signal)
  for (const [index, response] of retried.entries())
    if (routes[index] !== SAME_LEADER) responses[failedIndexes[index] as number] = response
  return responses
}

// Requests to the controller that are safe to retry. A controller that answers only NOT_CONTROLLER has done nothing, so
// kdr waits for the new one and retries.

/** How long the controller may take for one request. */
export const CONTROLLER_TIMEOUT_MS: Millis = 5000
/** The interval and the time limit while kdr waits for a controller, for leaders, or for a deleted topic to vanish. */
export const ADMIN_RETRIES = { every: 200, timeout: seconds(30) }

/**
 * Returns the pause after an attempt. The first pauses are short, because brokers learn of a small change within tens
 * of milliseconds.
 */
export const getAdminRetryDelay = (attempt: number): Millis => Math.min(ADMIN_RETRIES.every, 10 * 2 ** attempt)

/**
 * Polls until `isSettled` returns true. At the timeout, it throws `topic-not-settled` with `what` as the start of the
 * message.
 */
export const waitUntilSettled = async (
  what: string,
  isSettled: () => Promise<boolean>,
  signal: AbortSignal,
): Promise<void> => {
  const settled = await poll(systemClock, isSettled, {
    ...ADMIN_RETRIES,
    every: getAdminRetryDelay,
    until: Boolean,
    signal,
  })
  if (!settled) throw new KdrError(`${what} within ${ADMIN_RETRIES.timeout / 1000} s`, { code: 'topic-not-settled' })
}

/** Requests that follow each other within this time go to the same controller, without a look-up before each. */
const CONTROLLER_CACHE_MS: Millis = 2000

/** Sends requests to the controller, and remembers its endpoint for a short time. */
export interface ControllerChannel {
  request<Q, A>(
    message: WireMessage<Q, A>,
    request: Q,
    signal: AbortSignal,
  ): Promise<{ readonly answer: A; readonly endpoint: string }>
  /** Makes the next request look up the controller again, because it may be another broker now. */
  invalidate(): void
}

export const openControllerChannel = (
  cluster: ClusterClient,
  lane: 'write' | 'topics' = 'write',
): ControllerChannel => {
  let cached: { readonly endpoint: string; readonly until: number } | null = null
  const send: ControllerChannel['request'] = async (message, request, signal) => {
    if (cached === null || performance.now() > cached.until)
      cached = { endpoint: await cluster.controller(signal), until: performance.now() + CONTROLLER_CACHE_MS }
    const { endpoint } = cached
    return { answer: await cluster.request(endpoint, lane, message, request, signal, CONTROLLER_TIMEOUT_MS), endpoint }
  }
  return {
    request: (message, request, signal) =>
      lane === 'topics'
        ? cluster.takeTopicTurn(message.name, signal, () => send(message, request, signal))
        : send(message, request, signal),
    invalidate: () => {
      cached = null
    },
  }
}

/**
 * Sends a request to the controller, and repeats it while an item has NOT_CONTROLLER. Returns the last response.
 * Throws `no-controller`, `broker-silent` and similar errors.
 */
export const requestFromController = <Q, A extends readonly ResponseStatus[]>(
  controller: ControllerChannel,
  message: WireMessage<Q, A>,
  request: Q,
  signal: AbortSignal,
): Promise<{ readonly answer: A; readonly endpoint: string }> =>
  poll(systemClock, () => controller.request(message, request, signal), {
    ...ADMIN_RETRIES,
    until: ({ answer }) => !answer.some(({ error }) => error === NOT_CONTROLLER),
    onWait: controller.invalidate,
    signal,
  })

/**
 * The most topics in one request. With ZooKeeper, a broker changes one topic after the other, and each takes some
 * milliseconds.
 */
export const TOPICS_PER_CHANGE = 100
/**
 * The most metadata records that one request may cause; each partition or setting causes one. A KRaft controller
 * accepts at most 10,000 in one batch (QuorumController.MAX_RECORDS_PER_BATCH).
 */
const RECORDS_PER_CHANGE = 2000

/** Splits topics into requests that the controller accepts as a whole. */
export const splitForController = <T>(
  topics: readonly T[],
  countRecords: (topic: T) => number,
): readonly (readonly T[])[] => {
  const requests: T[][] = []
  let records = 0
  for (const topic of topics) {
    const last = requests.at(-1)
    records += countRecords(topic)
    if (last === undefined || records > RECORDS_PER_CHANGE || last.length >= TOPICS_PER_CHANGE) {
      requests.push([topic])
      records = countRecords(topic)
    } else last.push(topic)
  }
  return requests
}

// Finds the coordinators of consumer groups, without creating `__consumer_offsets`. If Metadata does not show that
// topic, it may still exist: managed services and ACLs hide it.

const GROUPS_PER_LOOKUP = 200

/**
 * Made-up group names with which kdr tests all coordinators. Their 124 Java hash codes are consecutive, so at least one
 * name falls into each partition of `__consumer_offsets`, which has 50 by default.
 */
const PROBE_GROUP_IDS = Array.from(
  { length: 124 },
  (_, at) => `__kdr_probe_${String.fromCharCode(97 + Math.floor(at / 31), 65 + (at % 31))}`,
)

export interface CoordinatorView {
  /** The leaders of the partitions of `__consumer_offsets`; null if Metadata does not show the topic. */
  readonly leaders: readonly BrokerRoute[] | null
  /** The endpoints of all registered brokers. */
  readonly brokers: readonly string[]
}

/** Reads which brokers may coordinate groups. Throws `no-broker-answered`. */
export const readCoordinatorView = async (cluster: ClusterClient, signal: AbortSignal): Promise<CoordinatorView> => {
  const metadata = await cluster.metadata([OFFSETS_TOPIC], signal)
  const count = metadata.answer.topics.find(({ name }) => name === OFFSETS_TOPIC)?.count ?? 0
  const partitions = Array.from({ length: count }, (_, partition) => ({ topic: OFFSETS_TOPIC, partition }))
  return {
    leaders: count === 0 ? null : findLeaderRoutes(metadata, partitions),
    brokers: metadata.answer.brokers.map(formatBrokerEndpoint),
  }
}

/**
 * Finds the coordinators of groups by sending OffsetFetch to every broker: all but the coordinator answer
 * NOT_COORDINATOR. Returns each group's endpoint, and the errors of brokers that failed. A group that the principal may
 * not describe gets an arbitrary broker, because all of them refuse it alike.
 */
const lookUpAtEveryBroker = async (
  cluster: ClusterClient,
  { brokers }: CoordinatorView,
  groups: readonly string[],
  signal: AbortSignal,
) => {
  const endpoints = new Map<string, string>()
  const lookUpAt = async (endpoint: string): Promise<void> => {
    for (const chunk of inChunks(groups, GROUPS_PER_LOOKUP))
      for (const { group, error } of await cluster.request(endpoint, 'read', OffsetFetch, chunk, signal)) {
        if (error === COORDINATOR_NOT_AVAILABLE) throw new Error(`${endpoint}: ${getKafkaErrorName(error)}`)
        if (error !== NOT_COORDINATOR) endpoints.set(group, endpoint)
      }
  }
  const { errors } = await settleAll(brokers.map(lookUpAt), signal)
  return { endpoints, failures: errors.map(errorMessage) }
}

/**
 * Tests whether groups have coordinators, in a cluster that does not show `__consumer_offsets`.
 * - `all`: every group has a coordinator.
 * - `none`: every broker has answered that it coordinates nothing, so no group has ever existed.
 * - `some`: a coordinator or a broker's answer is missing.
 */
export const probeCoordinators = async (
  cluster: ClusterClient,
  view: CoordinatorView,
  signal: AbortSignal,
): Promise<'all' | 'some' | 'none'> => {
  const { endpoints, failures } = await lookUpAtEveryBroker(cluster, view, PROBE_GROUP_IDS, signal)
  if (endpoints.size === PROBE_GROUP_IDS.length) return 'all'
  return endpoints.size === 0 && failures.length === 0 ? 'none' : 'some'
}

/**
 * Returns the partitions of `__consumer_offsets` whose groups no broker serves. A leader that has failed to load its
 * partition lists its other groups without an error, and refuses only requests about a group of that partition.
 */
export const listUncoordinatedPartitions = async (
  cluster: ClusterClient,
  view: CoordinatorView,
  signal: AbortSignal,
): Promise<readonly number[]> => {
  const leaders = view.leaders ?? []
  const ids = buildProbeIds(leaders.length)
  const requests = groupByRoute(ids, leaders).map(([endpoint, own]) =>
    cluster.request(endpoint, 'read', OffsetFetch, own, signal),
  )
  // A leader that does not answer fails the listing of its groups.
  const { values } = await settleAll(requests, signal)
  const refused = values.flat().flatMap(({ group, error }) => (error === NOT_COORDINATOR ? [group] : []))
  if (refused.length === 0) return []
  // Another broker may coordinate them: a managed service has its own rule, and partitions may have been added.
  const { endpoints } = await lookUpAtEveryBroker(cluster, view, refused, signal)
  return refused.filter((id) => !endpoints.has(id)).map((id) => ids.indexOf(id))
}

/** The coordinator of each group, in the given order, or why it has none. */
export const findGroupRoutes = async (
  cluster: ClusterClient,
  view: CoordinatorView,
  groups: readonly string[],
  signal: AbortSignal,
): Promise<readonly BrokerRoute[]> => {
  const { leaders } = view
  if (leaders !== null)
    return groups.map((group) => {
      const partition = computeCoordinatorPartition(group, leaders.length)
      const leader = leaders[partition] as BrokerRoute
      return 'endpoint' in leader ? leader : { why: `${OFFSETS_TOPIC}-${partition}: ${leader.why}` }
    })
  const { endpoints, failures } = await lookUpAtEveryBroker(cluster, view, groups, signal)
  const why = failures[0] ?? 'no broker coordinates it'
  return groups.map((group) => {
    const endpoint = endpoints.get(group)
    return endpoint === undefined ? { why } : { endpoint }
  })
}

/**
 * Asks FindCoordinator, and returns the coordinator's endpoint or Kafka's error. That request creates
 * `__consumer_offsets` if it is missing, so code that must not change the cluster calls this only for a group that
 * exists.
 */
export const findGroupCoordinator = async (
  cluster: ClusterClient,
  lane: RequestLane,
  group: string,
  signal: AbortSignal,
): Promise<string | ResponseStatus> => {
  const { by } = await cluster.metadata([], signal)
  const { error, message, ...broker } = await cluster.request(by, lane, FindCoordinator, group, signal)
  return error === 0 ? formatBrokerEndpoint(broker) : { error, message }
}
