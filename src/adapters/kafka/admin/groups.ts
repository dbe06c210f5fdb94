// Consumer groups: lists and describes them, reads their committed offsets (completely or not at all), and commits
// offsets for a group without members.
import { randomUUID } from 'node:crypto'
import { inChunks, omitUndefined } from '../../../collections.ts'
import { KdrError, onCode } from '../../../errors.ts'
import { type GroupDescription, OFFSETS_TOPIC, SHARE_GROUP_PROTOCOL } from '../../../model/contents.ts'
import { COORDINATOR_LIMIT_MS } from '../../../model/coordinators.ts'
import { formatPartition } from '../../../model/partitions.ts'
import type { GroupInfo } from '../../../model/survey.ts'
import type { GroupOffset, GroupOffsets } from '../../../ports/kafka-backup.ts'
import { poll } from '../../../ports/retry.ts'
import { seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { joinErrorMessages, settleAll } from '../connection/failures.ts'
import {
  type CoordinatorView,
  findGroupCoordinator,
  findGroupRoutes,
  listRefusedRows,
  listUncoordinatedPartitions,
  probeCoordinators,
  readCoordinatorView,
} from '../connection/routing.ts'
import {
  DescribeGroups,
  type ListedGroup,
  ListGroups,
  OffsetCommit,
  OffsetFetch,
  type OffsetFetchGroup,
} from '../messages/groups.ts'
import { DESCRIBE_OPERATION_BIT, DescribeCluster } from '../messages/security.ts'
import { COORDINATOR_RETRY_CODES, getKafkaErrorName, throwOnKafkaError } from '../protocol/error-codes.ts'
import type { ResponseStatus } from '../protocol/message.ts'
import { readCapabilities } from './capabilities.ts'

const COORDINATOR_RETRIES = { every: 250, timeout: seconds(30) }
const GROUPS_PER_FETCH = 50

const groupsIncompleteError = (why: string, hint?: string): KdrError =>
  new KdrError(why, { code: 'groups-incomplete', ...omitUndefined({ hint }) })

/**
 * Throws `groups-incomplete` unless kdr is sure to see all groups. Without DESCRIBE on the cluster, brokers hide the
 * groups that the principal may not describe (KafkaApis.handleListGroupsRequest). A managed service may not report
 * permissions, so there kdr tests whether it may describe a group with a random name.
 */
const assertAllGroupsVisible = async (cluster: ClusterClient, endpoint: string, signal: AbortSignal): Promise<void> => {
  const { error, message, operations } = await cluster
    .request(endpoint, 'read', DescribeCluster, null, signal)
    .catch(onCode({ error: 0, message: null, operations: 0 }, 'api-not-offered'))
  if (error === 0 && (operations & DESCRIBE_OPERATION_BIT) !== 0) return

  if ((await readCapabilities(cluster, signal)).isService) {
    const [randomGroup] = await cluster.request(endpoint, 'read', OffsetFetch, [randomUUID()], signal)
    if (randomGroup !== undefined && !getKafkaErrorName(randomGroup.error).endsWith('AUTHORIZATION_FAILED')) return
  }

  throwOnKafkaError(`DescribeCluster at ${endpoint}`, error, message)
  throw groupsIncompleteError(
    'some groups may be missing, because this principal may not describe the cluster',
    'Give kdr a login that has DESCRIBE on the cluster, or name the groups',
  )
}

/** The result of a step that met a coordinator which is loading or has moved. kdr then repeats the whole read. */
const RETRY = 'retried'

const listBrokerGroups = async (
  cluster: ClusterClient,
  endpoint: string,
  signal: AbortSignal,
): Promise<readonly ListedGroup[] | typeof RETRY> => {
  const { error, groups } = await cluster.request(endpoint, 'read', ListGroups, null, signal)
  if (COORDINATOR_RETRY_CODES.includes(error)) return RETRY
  throwOnKafkaError(`ListGroups of ${endpoint}`, error)
  return groups
}

/**
 * Reads the committed offsets of one broker's groups. Returns `RETRY` if a group has moved, or its coordinator is still
 * loading.
 */
const fetchBrokerOffsets = async (
  cluster: ClusterClient,
  endpoint: string,
  listed: readonly ListedGroup[],
  signal: AbortSignal,
): Promise<readonly GroupOffsets[] | typeof RETRY> => {
  const answers = new Map<string, OffsetFetchGroup>()
  // Share groups commit no offsets.
  const requested = listed.filter(({ protocolType }) => protocolType !== SHARE_GROUP_PROTOCOL).map(({ id }) => id)
  for (const chunk of inChunks(requested, GROUPS_PER_FETCH)) {
    for (const answer of await cluster.request(endpoint, 'read', OffsetFetch, chunk, signal))
      answers.set(answer.group, answer)
  }

  const results = [...answers.values()]
  const fatal = results.find(({ error }) => error !== 0 && !COORDINATOR_RETRY_CODES.includes(error))
  if (fatal !== undefined)
    throw groupsIncompleteError(`cannot read the offsets of group ${fatal.group}: ${getKafkaErrorName(fatal.error)}`)
  if (results.some(({ error }) => error !== 0)) return RETRY
  const missing = requested.find((group) => !answers.has(group))
  if (missing !== undefined)
    throw groupsIncompleteError(`cannot read the offsets of group ${missing}: the answer lacks the group`)

  return listed.map(({ id, state, protocolType }) => {
    // Offset -1 means that the group has committed nothing for the partition.
    const offsets = (answers.get(id)?.offsets ?? []).filter(({ offset }) => offset >= 0n)
    return { group: id, state, protocolType, offsets }
  })
}

type GroupsByBroker = ReadonlyMap<string, readonly ListedGroup[]>

/**
 * Returns one result for each broker, or `RETRY` if any of them needs a retry. Throws `groups-incomplete`, which names
 * every failure.
 */
const awaitAllBrokers = async <T>(
  requests: readonly Promise<T | typeof RETRY>[],
  signal: AbortSignal,
): Promise<readonly T[] | typeof RETRY> => {
  const { values, errors } = await settleAll(requests, signal)
  if (errors.length > 0) throw groupsIncompleteError(`cannot read all groups: ${joinErrorMessages(errors)}`)
  return values.includes(RETRY) ? RETRY : (values as T[])
}

const listGroupsByBroker = async (
  cluster: ClusterClient,
  endpoints: Iterable<string>,
  signal: AbortSignal,
): Promise<GroupsByBroker | typeof RETRY> => {
  const requested = [...new Set(endpoints)]
  const lists = await awaitAllBrokers(
    requested.map((endpoint) => listBrokerGroups(cluster, endpoint, signal)),
    signal,
  )
  return lists === RETRY ? RETRY : new Map(requested.map((endpoint, at) => [endpoint, lists[at] ?? []]))
}

/**
 * Assigns each listed group to the one broker that coordinates it. Several brokers list a group while it moves, and
 * some managed services list all groups at every broker. For such a group, kdr asks FindCoordinator.
 */
const assignToCoordinators = async (
  cluster: ClusterClient,
  lists: GroupsByBroker,
  signal: AbortSignal,
): Promise<GroupsByBroker | typeof RETRY> => {
  // `only` is the endpoint of the one broker that lists the group, or null if several do.
  const listedBy = new Map<string, { readonly group: ListedGroup; readonly only: string | null }>()
  for (const [endpoint, groups] of lists)
    for (const group of groups) listedBy.set(group.id, { group, only: listedBy.has(group.id) ? null : endpoint })

  const coordinators = new Map<ListedGroup, string>()
  for (const { group, only } of listedBy.values()) {
    const coordinator = only ?? (await findGroupCoordinator(cluster, 'read', group.id, signal))
    if (typeof coordinator === 'string') coordinators.set(group, coordinator)
    else if (COORDINATOR_RETRY_CODES.includes(coordinator.error)) return RETRY
    else
      throw groupsIncompleteError(
        `cannot find the coordinator of group ${group.id}: ${getKafkaErrorName(coordinator.error)}`,
      )
  }
  return Map.groupBy(coordinators.keys(), (group) => coordinators.get(group) as string)
}

/** Takes the partitions whose leaders refuse their groups in one attempt. Throws if a refusal has lasted. */
type RefusalWatch = (partitions: readonly number[]) => void

/** A load ends, but a lasting refusal does not. Waiting longer for it would only delay every backup. */
const createRefusalWatch = (): RefusalWatch => {
  let refusedSince = new Map<number, number>()
  return (partitions) => {
    const now = systemClock.monotonic()
    refusedSince = new Map(partitions.map((partition) => [partition, refusedSince.get(partition) ?? now]))
    for (const [partition, since] of refusedSince)
      if (now - since >= COORDINATOR_LIMIT_MS)
        throw groupsIncompleteError(`cannot read the groups in ${OFFSETS_TOPIC}-${partition}: its leader refuses them`)
  }
}

/**
 * Lists all groups of the cluster by their coordinator. It asks the leaders of `__consumer_offsets`. If Metadata does
 * not show that topic, it asks every broker, because the topic may only be hidden.
 */
const locateAllGroups = async (
  cluster: ClusterClient,
  view: CoordinatorView,
  watchRefusals: RefusalWatch,
  signal: AbortSignal,
): Promise<GroupsByBroker | typeof RETRY> => {
  const leaders = view.leaders?.map((leader, partition) => {
    if ('endpoint' in leader) return leader.endpoint
    throw groupsIncompleteError(`cannot read the groups in ${OFFSETS_TOPIC}-${partition}: ${leader.why}`)
  })
  const endpoints = leaders ?? view.brokers
  const [lists, uncoordinated] = await Promise.all([
    listGroupsByBroker(cluster, endpoints, signal),
    listUncoordinatedPartitions(cluster, view, signal),
  ])
  watchRefusals(uncoordinated)
  if (lists === RETRY || uncoordinated.length > 0) return RETRY

  // If the topic is not shown, test whether 'all', only 'some' or 'none' of the possible groups have a coordinator.
  // With 'some', the lists may be incomplete. With 'none' and empty lists, the cluster has never had a group.
  const coverage = leaders === undefined ? await probeCoordinators(cluster, view, signal) : 'all'
  if (coverage === 'some') return RETRY
  if (coverage === 'none' && [...lists.values()].every(({ length }) => length === 0)) return lists

  await assertAllGroupsVisible(cluster, endpoints[0] as string, signal)
  return assignToCoordinators(cluster, lists, signal)
}

const buildDeadGroup = (id: string): ListedGroup => ({ id, state: 'Dead', protocolType: '' })

/**
 * Lists the named groups by their coordinator, and needs no other broker to answer. A group that its coordinator does
 * not know is Dead. Returns null if the cluster has never had a group.
 */
const locateNamedGroups = async (
  cluster: ClusterClient,
  view: CoordinatorView,
  names: readonly string[],
  signal: AbortSignal,
): Promise<GroupsByBroker | null | typeof RETRY> => {
  const endpoints: string[] = []
  for (const [at, route] of (await findGroupRoutes(cluster, view, names, signal)).entries()) {
    if ('endpoint' in route) endpoints.push(route.endpoint)
    else if (view.leaders !== null) throw groupsIncompleteError(`cannot read group ${names[at]} in ${route.why}`)
    // Metadata does not show `__consumer_offsets`: either no group has ever existed, or a coordinator is missing.
    else return (await probeCoordinators(cluster, view, signal)) === 'none' ? null : RETRY
  }
  const lists = await listGroupsByBroker(cluster, endpoints, signal)
  if (lists === RETRY) return RETRY
  const listed = new Map([...lists.values()].flat().map((group) => [group.id, group]))
  const coordinators = new Map(names.map((id, at) => [id, endpoints[at] as string]))
  const groups = names.map((id) => listed.get(id) ?? buildDeadGroup(id))
  return Map.groupBy(groups, ({ id }) => coordinators.get(id) as string)
}

/** Makes one attempt to read the offsets, in which it asks each coordinator once. */
const tryReadGroupOffsets = async (
  cluster: ClusterClient,
  groups: readonly string[] | null,
  watchRefusals: RefusalWatch,
  signal: AbortSignal,
): Promise<readonly GroupOffsets[] | typeof RETRY> => {
  const view = await readCoordinatorView(cluster, signal)
  const byBroker =
    groups === null
      ? await locateAllGroups(cluster, view, watchRefusals, signal)
      : await locateNamedGroups(cluster, view, groups, signal)
  if (byBroker === RETRY) return RETRY
  if (byBroker === null) return (groups ?? []).map((group) => ({ group, state: 'Dead', protocolType: '', offsets: [] }))
  const rows = await awaitAllBrokers(
    Array.from(byBroker, ([endpoint, listed]) => fetchBrokerOffsets(cluster, endpoint, listed, signal)),
    signal,
  )
  return rows === RETRY ? RETRY : rows.flat()
}

/**
 * Returns the committed offsets of the named groups, or of all groups if `groups` is null. Throws `no-broker-answered`,
 * or `groups-incomplete`, which names what is missing.
 */
export const fetchGroupOffsets = async (
  cluster: ClusterClient,
  groups: readonly string[] | null,
  signal: AbortSignal,
): Promise<readonly GroupOffsets[]> => {
  const watchRefusals = createRefusalWatch()
  const read = await poll(systemClock, () => tryReadGroupOffsets(cluster, groups, watchRefusals, signal), {
    ...COORDINATOR_RETRIES,
    until: (last) => last !== RETRY,
    signal,
  })
  if (read === RETRY)
    throw groupsIncompleteError(
      `some group coordinators are still missing or loading after ${COORDINATOR_RETRIES.timeout / 1000} s`,
    )
  return read.toSorted((a, b) => (a.group < b.group ? -1 : 1))
}

/**
 * Lists the group ids of all brokers that answer. Throws `no-broker-answered` only if kdr cannot find out where the
 * brokers are.
 */
export const listGroupIds = async (cluster: ClusterClient, signal: AbortSignal): Promise<readonly string[]> => {
  const endpoints = [...(await cluster.brokerEndpoints(signal)).values()]
  const requests = endpoints.map((endpoint) => cluster.request(endpoint, 'read', ListGroups, null, signal))
  const { values } = await settleAll(requests, signal)
  return [...new Set(values.flatMap(({ groups }) => groups.map(({ id }) => id)))].sort()
}

/**
 * All commits of a request become one record batch of `__consumer_offsets`, which must fit into its max.message.bytes.
 */
const COMMITS_PER_REQUEST = 200
/**
 * The errors after which a commit is repeated, which does no harm. The coordinator may not know a new topic yet (3), or
 * its followers may be late (7).
 */
const COMMIT_RETRY_CODES = [...COORDINATOR_RETRY_CODES, 3, 7]

const commitWithRetry = async (
  cluster: ClusterClient,
  group: string,
  offsets: readonly GroupOffset[],
  signal: AbortSignal,
): Promise<void> => {
  let uncommitted = offsets
  const commitRest = async (): Promise<ResponseStatus & { readonly what: string }> => {
    const coordinator = await findGroupCoordinator(cluster, 'write', group, signal)
    if (typeof coordinator !== 'string') return { what: `group ${group} has no coordinator`, ...coordinator }
    const refused = listRefusedRows(
      uncommitted,
      await cluster.request(coordinator, 'write', OffsetCommit, { group, offsets: uncommitted }, signal),
    )
    uncommitted = refused.map(({ row }) => row)
    // Report an error that a retry cannot cure before any other, so that the retries end.
    const worst = refused.find(({ error }) => !COMMIT_RETRY_CODES.includes(error)) ?? refused[0]
    if (worst === undefined) return { what: 'committed', error: 0, message: null }
    return {
      what: `cannot commit the offset of ${formatPartition(worst.row)} for group ${group}`,
      error: worst.error,
      message: null,
    }
  }

  const last = await poll(systemClock, commitRest, {
    ...COORDINATOR_RETRIES,
    until: ({ error }) => !COMMIT_RETRY_CODES.includes(error),
    signal,
  })
  throwOnKafkaError(last.what, last.error, last.message)
}

/**
 * Commits offsets for a group without members. Throws Kafka's error, which is `kafka-unknown-member-id` if the group
 * has members.
 */
export const commitConsumerOffsets = async (
  cluster: ClusterClient,
  group: string,
  offsets: readonly GroupOffset[],
  signal: AbortSignal,
): Promise<void> => {
  for (const chunk of inChunks(offsets, COMMITS_PER_REQUEST)) await commitWithRetry(cluster, group, chunk, signal)
}

/**
 * Lists the groups of all brokers with their states. Throws `groups-incomplete`, which names any broker that did not
 * answer.
 */
export const listConsumerGroups = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<readonly GroupInfo[]> => {
  const endpoints = [...(await cluster.brokerEndpoints(signal)).values()]
  const listAt = async (endpoint: string) => {
    const { error, groups } = await cluster.request(endpoint, 'read', ListGroups, null, signal)
    throwOnKafkaError(`ListGroups of ${endpoint}`, error)
    return groups.map(({ id, state }) => ({ id, state }))
  }
  const { values, errors } = await settleAll(endpoints.map(listAt), signal)
  if (errors.length > 0) throw groupsIncompleteError(`not every broker listed its groups: ${joinErrorMessages(errors)}`)
  return values.flat()
}

/** Returns the state and the members of a group. Throws `no-coordinator`. */
export const describeConsumerGroup = async (
  cluster: ClusterClient,
  group: string,
  signal: AbortSignal,
): Promise<GroupDescription> => {
  const view = await readCoordinatorView(cluster, signal)
  const [route] = await findGroupRoutes(cluster, view, [group], signal)
  if (route === undefined || 'why' in route) {
    if (view.leaders === null && (await probeCoordinators(cluster, view, signal)) === 'none')
      return { state: 'Dead', protocolType: '', members: [] }
    throw new KdrError(`group ${group} has no coordinator: ${route?.why ?? 'no answer'}`, { code: 'no-coordinator' })
  }
  const { error, ...described } = await cluster.request(route.endpoint, 'read', DescribeGroups, group, signal)
  throwOnKafkaError(`DescribeGroups of ${group} at ${route.endpoint}`, error)
  return described
}
