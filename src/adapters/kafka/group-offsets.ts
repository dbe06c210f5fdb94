// Reads the committed offsets of groups, completely or not at all.
import { KdrError, wordsOf } from '../../errors.ts'
import { OFFSETS_TOPIC, SHARE } from '../../model/groups.ts'
import type { GroupOffsets } from '../../ports/kafka-backup.ts'
import type { Millis } from '../../units.ts'
import type { Cluster } from './cluster.ts'
import { pages } from './controller-requests.ts'
import { type CoordinatorView, findCoordinator, locateGroups, probeCoordinators, readCoordinators } from './coordinators.ts'
import { pause } from './deadline.ts'
import { errorName, failOn } from './error-codes.ts'
import { type ListedGroup, ListGroups } from './messages/access.ts'
import { ClusterRights, DESCRIBE_BIT, type FetchedGroup, OffsetFetch } from './messages/groups.ts'

/** Codes of a coordinator that still reads its partition, or has just moved. */
export const LOADING = [14, 15, 16]
export const PATIENCE: Millis = 30_000
export const POLL: Millis = 250
const GROUPS_PER_REQUEST = 50

const incomplete = (why: string, hint?: string): KdrError => new KdrError(why, { code: 'groups-incomplete', ...(hint === undefined ? {} : { hint }) })

/**
 * Without DESCRIBE on the cluster, brokers hide groups that the principal may not describe (KafkaApis.handleListGroupsRequest).
 */
const mustSeeAll = async (cluster: Cluster, endpoint: string, signal: AbortSignal): Promise<void> => {
  const { error, message, operations } = await cluster.ask(endpoint, 'look', ClusterRights, null, signal)
  failOn(`DescribeCluster at ${endpoint}`, error, message)
  if ((operations & DESCRIBE_BIT) === 0)
    throw incomplete('some groups may be missing, because this principal may not describe the cluster', 'Grant it DESCRIBE on the cluster, or name the groups')
}

const RETRIED = 'retried'

const listAt = async (cluster: Cluster, endpoint: string, signal: AbortSignal): Promise<readonly ListedGroup[] | typeof RETRIED> => {
  const { error, groups } = await cluster.ask(endpoint, 'look', ListGroups, null, signal)
  if (LOADING.includes(error)) return RETRIED
  failOn(`ListGroups of ${endpoint}`, error)
  return groups
}

/** RETRIED where a group has moved or its coordinator is still loading: the caller must ask again. */
const offsetsAt = async (
  cluster: Cluster,
  endpoint: string,
  listed: readonly ListedGroup[],
  signal: AbortSignal,
): Promise<readonly GroupOffsets[] | typeof RETRIED> => {
  const answers = new Map<string, FetchedGroup>()
  const asked = listed.filter(({ protocolType }) => protocolType !== SHARE).map(({ id }) => id)
  for (const some of pages(asked, GROUPS_PER_REQUEST)) {
    for (const answer of await cluster.ask(endpoint, 'look', OffsetFetch, some, signal)) answers.set(answer.group, answer)
  }
  const failed = [...answers.values()]
  const hopeless = failed.find(({ error }) => error !== 0 && !LOADING.includes(error))
  if (hopeless !== undefined) throw incomplete(`cannot read the offsets of group ${hopeless.group}: ${errorName(hopeless.error)}`)
  if (failed.some(({ error }) => error !== 0)) return RETRIED
  const missing = asked.find((group) => !answers.has(group))
  if (missing !== undefined) throw incomplete(`cannot read the offsets of group ${missing}: the answer lacks the group`)
  return listed.map(({ id, state, protocolType }) => {
    const offsets = (answers.get(id)?.offsets ?? []).filter(({ offset }) => offset >= 0n)
    return { group: id, state, protocolType, offsets }
  })
}

type GroupsByBroker = ReadonlyMap<string, readonly ListedGroup[]>

/** One result for each broker, or RETRIED if any of them says so. Throws `groups-incomplete` with every failure. */
const fromAll = async <T>(requests: readonly Promise<T | typeof RETRIED>[], signal: AbortSignal): Promise<readonly T[] | typeof RETRIED> => {
  const results = await Promise.allSettled(requests)
  signal.throwIfAborted()
  const failures = results.flatMap((result) => (result.status === 'rejected' ? [wordsOf(result.reason)] : []))
  if (failures.length > 0) throw incomplete(`cannot read all groups: ${failures.join('; ')}`)
  const values = results.flatMap((result) => (result.status === 'fulfilled' && result.value !== RETRIED ? [result.value as T] : []))
  return values.length < results.length ? RETRIED : values
}

const listEverywhere = async (cluster: Cluster, endpoints: Iterable<string>, signal: AbortSignal): Promise<GroupsByBroker | typeof RETRIED> => {
  const asked = [...new Set(endpoints)]
  const lists = await fromAll(
    asked.map((endpoint) => listAt(cluster, endpoint, signal)),
    signal,
  )
  return lists === RETRIED ? RETRIED : new Map(asked.map((endpoint, at) => [endpoint, lists[at] ?? []]))
}

const add = (byBroker: Map<string, ListedGroup[]>, endpoint: string, group: ListedGroup): void => {
  const groups = byBroker.get(endpoint)
  if (groups === undefined) byBroker.set(endpoint, [group])
  else groups.push(group)
}

/** Several brokers list a group while it moves, and some services list all groups at every broker. Then FindCoordinator decides. */
const atCoordinators = async (cluster: Cluster, lists: GroupsByBroker, signal: AbortSignal): Promise<GroupsByBroker | typeof RETRIED> => {
  const listedBy = new Map<string, { readonly group: ListedGroup; readonly only: string | null }>()
  for (const [endpoint, groups] of lists) for (const group of groups) listedBy.set(group.id, { group, only: listedBy.has(group.id) ? null : endpoint })
  const byBroker = new Map<string, ListedGroup[]>()
  for (const { group, only } of listedBy.values()) {
    const found = only ?? (await findCoordinator(cluster, 'look', group.id, signal))
    if (typeof found === 'string') add(byBroker, found, group)
    else if (LOADING.includes(found.error)) return RETRIED
    else throw incomplete(`cannot find the coordinator of group ${group.id}: ${errorName(found.error)}`)
  }
  return byBroker
}

/** Every group of the cluster. If Metadata does not show `__consumer_offsets`, every broker must list its groups: the topic may be hidden. */
const allGroups = async (cluster: Cluster, view: CoordinatorView, signal: AbortSignal): Promise<GroupsByBroker | typeof RETRIED> => {
  const leaders = view.leaders?.map((leader, partition) => {
    if ('endpoint' in leader) return leader.endpoint
    throw incomplete(`cannot read the groups in ${OFFSETS_TOPIC}-${partition}: ${leader.why}`)
  })
  const endpoints = leaders ?? view.brokers
  const lists = await listEverywhere(cluster, endpoints, signal)
  if (lists === RETRIED) return RETRIED
  const coordinated = leaders === undefined ? await probeCoordinators(cluster, view, signal) : 'all'
  if (coordinated === 'some') return RETRIED
  if (coordinated === 'none' && [...lists.values()].every(({ length }) => length === 0)) return lists
  await mustSeeAll(cluster, endpoints[0] as string, signal)
  return atCoordinators(cluster, lists, signal)
}

const dead = (id: string): ListedGroup => ({ id, state: 'Dead', protocolType: '' })

/** Needs only the coordinators of these groups. A group that its coordinator does not know is Dead. null: the cluster never had a group. */
const namedGroups = async (
  cluster: Cluster,
  view: CoordinatorView,
  names: readonly string[],
  signal: AbortSignal,
): Promise<GroupsByBroker | null | typeof RETRIED> => {
  const endpoints: string[] = []
  for (const [at, place] of (await locateGroups(cluster, view, names, signal)).entries()) {
    if ('endpoint' in place) endpoints.push(place.endpoint)
    else if (view.leaders !== null) throw incomplete(`cannot read group ${names[at]} in ${place.why}`)
    else return (await probeCoordinators(cluster, view, signal)) === 'none' ? null : RETRIED
  }
  const lists = await listEverywhere(cluster, endpoints, signal)
  if (lists === RETRIED) return RETRIED
  const listed = new Map([...lists.values()].flat().map((group) => [group.id, group]))
  const byBroker = new Map<string, ListedGroup[]>()
  for (const [at, id] of names.entries()) add(byBroker, endpoints[at] as string, listed.get(id) ?? dead(id))
  return byBroker
}

/** Asks each coordinator once. */
const readOnce = async (cluster: Cluster, groups: readonly string[] | null, signal: AbortSignal): Promise<readonly GroupOffsets[] | typeof RETRIED> => {
  const view = await readCoordinators(cluster, signal)
  const byBroker = groups === null ? await allGroups(cluster, view, signal) : await namedGroups(cluster, view, groups, signal)
  if (byBroker === RETRIED) return RETRIED
  if (byBroker === null) return (groups ?? []).map((group) => ({ group, state: 'Dead', protocolType: '', offsets: [] }))
  const rows = await fromAll(
    Array.from(byBroker, ([endpoint, listed]) => offsetsAt(cluster, endpoint, listed, signal)),
    signal,
  )
  return rows === RETRIED ? RETRIED : rows.flat()
}

/** Throws `groups-incomplete`, which names the missing groups, and `no-broker-answered`. */
export const readGroupOffsets = async (cluster: Cluster, groups: readonly string[] | null, signal: AbortSignal): Promise<readonly GroupOffsets[]> => {
  const end = performance.now() + PATIENCE
  for (;;) {
    const read = await readOnce(cluster, groups, signal)
    if (read !== RETRIED) return read.toSorted((a, b) => (a.group < b.group ? -1 : 1))
    if (performance.now() > end) throw incomplete(`some group coordinators are still missing or loading after ${PATIENCE / 1000} s`)
    await pause(POLL, signal)
  }
}

/** Groups of all brokers that answer. Throws `no-broker-answered` only when kdr cannot find out where the brokers are. */
export const readGroupNames = async (cluster: Cluster, signal: AbortSignal): Promise<readonly string[]> => {
  const endpoints = [...(await cluster.registered(signal)).values()]
  const answers = await Promise.allSettled(endpoints.map((endpoint) => cluster.ask(endpoint, 'look', ListGroups, null, signal)))
  signal.throwIfAborted()
  return [...new Set(answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value.groups.map(({ id }) => id) : [])))].sort()
}
