// Finds the coordinators of consumer groups, without creating `__consumer_offsets`. If Metadata does not show that topic, it may still exist:
// managed services and ACLs hide it.
import { wordsOf } from '../../errors.ts'
import { coordinatorPartition, OFFSETS_TOPIC } from '../../model/groups.ts'
import type { Cluster } from './cluster.ts'
import { pages } from './controller-requests.ts'
import { errorName } from './error-codes.ts'
import { endpointOf } from './freshest.ts'
import { type Place, placesIn } from './leaders.ts'
import { FindCoordinator, OffsetFetch } from './messages/groups.ts'

const COORDINATOR_NOT_AVAILABLE = 15
const NOT_COORDINATOR = 16
const GROUPS_PER_REQUEST = 200

/** Names with 124 consecutive Java hash codes: at least one for each partition of `__consumer_offsets`, which has 50 by default. */
const PROBES = Array.from({ length: 124 }, (_, at) => `__kdr_probe_${String.fromCharCode(97 + Math.floor(at / 31), 65 + (at % 31))}`)

export interface CoordinatorView {
  /** The leaders of the partitions of `__consumer_offsets`; null if Metadata does not show the topic. */
  readonly leaders: readonly Place[] | null
  /** The endpoints of all registered brokers. */
  readonly brokers: readonly string[]
}

/** Throws `no-broker-answered`. */
export const readCoordinators = async (cluster: Cluster, signal: AbortSignal): Promise<CoordinatorView> => {
  const metadata = await cluster.freshest([OFFSETS_TOPIC], signal)
  const count = metadata.answer.topics.find(({ name }) => name === OFFSETS_TOPIC)?.count ?? 0
  const partitions = Array.from({ length: count }, (_, partition) => ({ topic: OFFSETS_TOPIC, partition }))
  return { leaders: count === 0 ? null : placesIn(metadata, partitions), brokers: metadata.answer.brokers.map(endpointOf) }
}

interface Claims {
  /** The endpoint of each group's coordinator. A group that the principal may not describe has any broker: all of them refuse it. */
  readonly endpoints: ReadonlyMap<string, string>
  /** Why brokers did not answer. */
  readonly failures: readonly string[]
}

/** All brokers except the coordinator answer NOT_COORDINATOR. */
const askEveryBroker = async (cluster: Cluster, { brokers }: CoordinatorView, groups: readonly string[], signal: AbortSignal): Promise<Claims> => {
  const endpoints = new Map<string, string>()
  const ask = async (endpoint: string): Promise<void> => {
    for (const some of pages(groups, GROUPS_PER_REQUEST))
      for (const { group, error } of await cluster.ask(endpoint, 'look', OffsetFetch, some, signal)) {
        if (error === COORDINATOR_NOT_AVAILABLE) throw new Error(`${endpoint}: ${errorName(error)}`)
        if (error !== NOT_COORDINATOR) endpoints.set(group, endpoint)
      }
  }
  const results = await Promise.allSettled(brokers.map(ask))
  signal.throwIfAborted()
  return { endpoints, failures: results.flatMap((result) => (result.status === 'rejected' ? [wordsOf(result.reason)] : [])) }
}

/**
 * Which groups have a coordinator, for a cluster that does not show `__consumer_offsets`. `none`: every broker has answered that it coordinates
 * nothing, so no group ever existed. `some`: a coordinator or an answer is missing.
 */
export const probeCoordinators = async (cluster: Cluster, view: CoordinatorView, signal: AbortSignal): Promise<'all' | 'some' | 'none'> => {
  const { endpoints, failures } = await askEveryBroker(cluster, view, PROBES, signal)
  if (endpoints.size === PROBES.length) return 'all'
  return endpoints.size === 0 && failures.length === 0 ? 'none' : 'some'
}

/** The coordinator of each group, in the given order, or why it has none. */
export const locateGroups = async (cluster: Cluster, view: CoordinatorView, groups: readonly string[], signal: AbortSignal): Promise<readonly Place[]> => {
  const { leaders } = view
  if (leaders !== null)
    return groups.map((group) => {
      const partition = coordinatorPartition(group, leaders.length)
      const leader = leaders[partition] as Place
      return 'endpoint' in leader ? leader : { why: `${OFFSETS_TOPIC}-${partition}: ${leader.why}` }
    })
  const { endpoints, failures } = await askEveryBroker(cluster, view, groups, signal)
  const why = failures[0] ?? 'no broker coordinates it'
  return groups.map((group) => {
    const endpoint = endpoints.get(group)
    return endpoint === undefined ? { why } : { endpoint }
  })
}

/** The endpoint of the coordinator, or Kafka's error. Creates `__consumer_offsets` if it is missing: a reader asks only for a group that exists. */
export const findCoordinator = async (
  cluster: Cluster,
  lane: 'look' | 'write',
  group: string,
  signal: AbortSignal,
): Promise<string | { readonly error: number; readonly message: string | null }> => {
  const { by } = await cluster.freshest([], signal)
  const { error, message, host, port } = await cluster.ask(by, lane, FindCoordinator, group, signal)
  return error === 0 ? `${host.includes(':') ? `[${host}]` : host}:${port}` : { error, message }
}
