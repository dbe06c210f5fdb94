// Sends each request to the broker that can answer it: a partition's leader, the controller, or a group's coordinator.
import { isDeepStrictEqual } from 'node:util'
import { errorMessage, KdrError } from '../../../errors.ts'
import { computeCoordinatorPartition, OFFSETS_TOPIC } from '../../../model/contents.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import type { Millis } from '../../../units.ts'
import { FindCoordinator, OffsetFetch } from '../messages/groups.ts'
import { COORDINATOR_NOT_AVAILABLE, getKafkaErrorName, NOT_COORDINATOR } from '../protocol/error-codes.ts'
import type { WireMessage } from '../protocol/message.ts'
import { type BrokerRoute, type ClusterClient, findLeaderRoutes, formatBrokerEndpoint } from './cluster.ts'
import { sleepUnlessAborted } from './timeouts.ts'

type PartitionResponse<A> = { readonly answer: A; readonly by: string } | { readonly why: string; readonly by: string }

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

/** Asks every broker once and all at the same time, each for its own rows. When one fails, only its rows are unknown. */
export const requestByRoute = async <Row extends TopicPartition, Q, A extends TopicPartition>(
  cluster: ClusterClient,
  rows: readonly Row[],
  routes: readonly BrokerRoute[],
  message: WireMessage<Q, readonly A[]>,
  buildRequest: (rows: readonly Row[]) => Q,
  signal: AbortSignal,
): Promise<readonly PartitionResponse<A>[]> => {
  const groups = new Map<string, Row[]>()
  rows.forEach((row, at) => {
    const route = routes[at]
    if (route === undefined || !('endpoint' in route)) return
    const group = groups.get(route.endpoint)
    if (group === undefined) groups.set(route.endpoint, [row])
    else group.push(row)
  })
  const at = indexRowsByTopic(rows)
  const answers: (A | undefined)[] = new Array(rows.length)
  const failures = new Map<string, string>()
  await Promise.all(
    Array.from(groups, async ([endpoint, group]) => {
      try {
        for (const answer of await cluster.ask(endpoint, 'look', message, buildRequest(group), signal)) {
          const row = at.get(answer.topic)?.get(answer.partition)
          if (row !== undefined) answers[row] = answer
        }
      } catch (error) {
        signal.throwIfAborted()
        failures.set(endpoint, errorMessage(error))
      }
    }),
  )
  // All responses of a broker share one source string.
  const sources = new Map(Array.from(groups.keys(), (endpoint) => [endpoint, `${message.name} from ${endpoint}`]))
  return rows.map((_, at) => {
    const route = routes[at] ?? { why: 'no broker to ask' }
    if ('why' in route) return { why: route.why, by: 'Metadata' }
    const [answer, by] = [answers[at], sources.get(route.endpoint) as string]
    return answer === undefined ? { why: failures.get(route.endpoint) ?? 'the answer lacks the partition', by } : { answer, by }
  })
}

/**
 * Asks the leaders of partitions, first those in the cached Metadata: reading Metadata again takes longer than the request.
 * Retries at the new leader where the leader has changed since.
 */
export const requestFromLeaders = async <Row extends TopicPartition, Q, A extends TopicPartition & { readonly error: number }>(
  cluster: ClusterClient,
  rows: readonly Row[],
  message: WireMessage<Q, readonly A[]>,
  buildRequest: (rows: readonly Row[]) => Q,
  signal: AbortSignal,
): Promise<readonly PartitionResponse<A>[]> => {
  const recent = cluster.recentLeaders(rows)
  if (recent === null) return requestByRoute(cluster, rows, await cluster.leaders(rows, signal), message, buildRequest, signal)
  const responses = [...(await requestByRoute(cluster, rows, recent, message, buildRequest, signal))]
  const failed = rows.flatMap((row, at) => {
    const one = responses[at]
    return one !== undefined && 'answer' in one && one.answer.error === 0 ? [] : [{ row, at }]
  })
  if (failed.length === 0) return responses
  const now = await cluster.leaders(
    failed.map(({ row }) => row),
    signal,
  )
  const moved: { readonly row: Row; readonly at: number; readonly route: BrokerRoute }[] = []
  for (const [index, { row, at }] of failed.entries()) {
    const route = now[index] as BrokerRoute
    if ('why' in route) responses[at] = { why: route.why, by: 'Metadata' }
    else if (!isDeepStrictEqual(route, recent[at])) moved.push({ row, at, route })
  }
  const retried = await requestByRoute(
    cluster,
    moved.map(({ row }) => row),
    moved.map(({ route }) => route),
    message,
    buildRequest,
    signal,
  )
  for (const [index, one] of retried.entries()) responses[(moved[index] as { at: number }).at] = one
  return responses
}

// Requests to the controller that are safe to retry. A controller that answers only NOT_CONTROLLER has done nothing, so kdr waits for the new one and retries.

/** How long the controller may take for one request. */
export const CONTROLLER_TIMEOUT_MS: Millis = 5000
export const ADMIN_POLL_INTERVAL_MS: Millis = 200
/** How long kdr waits for a controller, for leaders, or for the end of a deleted topic. */
const SETTLE_TIMEOUT_MS: Millis = 30_000

/** Throws `topic-not-settled` with `what` at the timeout. */
export const waitUntilSettled = async (what: string, isSettled: () => Promise<boolean>, signal: AbortSignal, timeoutMs = SETTLE_TIMEOUT_MS): Promise<void> => {
  const deadline = performance.now() + timeoutMs
  while (!(await isSettled())) {
    if (performance.now() > deadline) throw new KdrError(`${what} within ${timeoutMs / 1000} s`, { code: 'topic-not-settled' })
    await sleepUnlessAborted(ADMIN_POLL_INTERVAL_MS, signal)
  }
}

/** Requests that follow each other within this time go to the same controller, without a look-up before each. */
const CONTROLLER_CACHE_MS: Millis = 2000

/** The controller for several requests that follow each other. */
export interface ControllerChannel {
  request<Q, A>(message: WireMessage<Q, A>, request: Q, signal: AbortSignal): Promise<{ readonly answer: A; readonly endpoint: string }>
  /** Looks it up again for the next request, because it may be another broker now. */
  invalidate(): void
}

export const openControllerChannel = (cluster: ClusterClient): ControllerChannel => {
  let cached: { readonly endpoint: string; readonly until: number } | null = null
  return {
    request: async (message, request, signal) => {
      if (cached === null || performance.now() > cached.until)
        cached = { endpoint: await cluster.controller(signal), until: performance.now() + CONTROLLER_CACHE_MS }
      const { endpoint } = cached
      return { answer: await cluster.ask(endpoint, 'write', message, request, signal, CONTROLLER_TIMEOUT_MS), endpoint }
    },
    invalidate: () => {
      cached = null
    },
  }
}

/** Retries while the response shows that the request had no effect. Throws `no-controller`, `broker-silent` and similar errors. */
export const requestFromController = async <Q, A>(
  controller: ControllerChannel,
  message: WireMessage<Q, A>,
  request: Q,
  shouldRetry: (answer: A) => boolean,
  signal: AbortSignal,
): Promise<{ readonly answer: A; readonly endpoint: string }> => {
  const deadline = performance.now() + SETTLE_TIMEOUT_MS
  for (;;) {
    const answered = await controller.request(message, request, signal)
    if (!shouldRetry(answered.answer) || performance.now() > deadline) return answered
    controller.invalidate()
    await sleepUnlessAborted(ADMIN_POLL_INTERVAL_MS, signal)
  }
}

/** Splits a list into parts of at most `size`. */
export const splitForRequests = <T>(items: readonly T[], size: number): readonly (readonly T[])[] =>
  Array.from({ length: Math.ceil(items.length / size) }, (_, page) => items.slice(page * size, (page + 1) * size))

// Finds the coordinators of consumer groups, without creating `__consumer_offsets`. If Metadata does not show that topic, it may still exist:
// managed services and ACLs hide it.

const GROUPS_PER_LOOKUP = 200

/** Names with 124 consecutive Java hash codes: at least one for each partition of `__consumer_offsets`, which has 50 by default. */
const PROBE_GROUP_IDS = Array.from({ length: 124 }, (_, at) => `__kdr_probe_${String.fromCharCode(97 + Math.floor(at / 31), 65 + (at % 31))}`)

export interface CoordinatorView {
  /** The leaders of the partitions of `__consumer_offsets`; null if Metadata does not show the topic. */
  readonly leaders: readonly BrokerRoute[] | null
  /** The endpoints of all registered brokers. */
  readonly brokers: readonly string[]
}

/** Throws `no-broker-answered`. */
export const readCoordinatorView = async (cluster: ClusterClient, signal: AbortSignal): Promise<CoordinatorView> => {
  const metadata = await cluster.freshest([OFFSETS_TOPIC], signal)
  const count = metadata.answer.topics.find(({ name }) => name === OFFSETS_TOPIC)?.count ?? 0
  const partitions = Array.from({ length: count }, (_, partition) => ({ topic: OFFSETS_TOPIC, partition }))
  return { leaders: count === 0 ? null : findLeaderRoutes(metadata, partitions), brokers: metadata.answer.brokers.map(formatBrokerEndpoint) }
}

interface CoordinatorLookup {
  /** The endpoint of each group's coordinator. A group that the principal may not describe has any broker: all of them refuse it. */
  readonly endpoints: ReadonlyMap<string, string>
  /** Why brokers did not answer. */
  readonly failures: readonly string[]
}

/** All brokers except the coordinator answer NOT_COORDINATOR. */
const lookUpAtEveryBroker = async (
  cluster: ClusterClient,
  { brokers }: CoordinatorView,
  groups: readonly string[],
  signal: AbortSignal,
): Promise<CoordinatorLookup> => {
  const endpoints = new Map<string, string>()
  const lookUpAt = async (endpoint: string): Promise<void> => {
    for (const some of splitForRequests(groups, GROUPS_PER_LOOKUP))
      for (const { group, error } of await cluster.ask(endpoint, 'look', OffsetFetch, some, signal)) {
        if (error === COORDINATOR_NOT_AVAILABLE) throw new Error(`${endpoint}: ${getKafkaErrorName(error)}`)
        if (error !== NOT_COORDINATOR) endpoints.set(group, endpoint)
      }
  }
  const results = await Promise.allSettled(brokers.map(lookUpAt))
  signal.throwIfAborted()
  return { endpoints, failures: results.flatMap((result) => (result.status === 'rejected' ? [errorMessage(result.reason)] : [])) }
}

/**
 * Which groups have a coordinator, for a cluster that does not show `__consumer_offsets`. `none`: every broker has answered that it coordinates
 * nothing, so no group ever existed. `some`: a coordinator or an answer is missing.
 */
export const probeCoordinators = async (cluster: ClusterClient, view: CoordinatorView, signal: AbortSignal): Promise<'all' | 'some' | 'none'> => {
  const { endpoints, failures } = await lookUpAtEveryBroker(cluster, view, PROBE_GROUP_IDS, signal)
  if (endpoints.size === PROBE_GROUP_IDS.length) return 'all'
  return endpoints.size === 0 && failures.length === 0 ? 'none' : 'some'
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

/** The endpoint of the coordinator, or Kafka's error. Creates `__consumer_offsets` if it is missing: a reader asks only for a group that exists. */
export const findGroupCoordinator = async (
  cluster: ClusterClient,
  lane: 'look' | 'write',
  group: string,
  signal: AbortSignal,
): Promise<string | { readonly error: number; readonly message: string | null }> => {
  const { by } = await cluster.freshest([], signal)
  const { error, message, host, port } = await cluster.ask(by, lane, FindCoordinator, group, signal)
  return error === 0 ? `${host.includes(':') ? `[${host}]` : host}:${port}` : { error, message }
}
