// Builds every expected broker from its node, its registration, Metadata and its own answer. A node is matched by the
// id on its disk and by the address that the broker advertises, never by its name.
import { compact } from '../collections.ts'
import { isKnownTrue, type Known, known, mapKnown, unknown } from '../model/known.ts'
import { type ClusterNode, isScaleDownLeftover, parsePodOrdinal } from '../model/node.ts'
import type { PartitionTable } from '../model/partitions.ts'
import type { LogDir, SurveyedBroker } from '../model/survey.ts'
import type { BrokerPing, MetadataView } from '../ports/kafka.ts'
import type { BrokerRegistration } from './zookeeper-tree.ts'

export interface BrokerSources {
  readonly members: Known<readonly ClusterNode[]>
  readonly metadata: Known<MetadataView>
  /** Metadata was asked only for the brokers: its ISRs are those of the last survey, and prove nothing about now. */
  readonly quick?: boolean
  /** null: the cluster has no ZooKeeper. */
  readonly registrations: Known<readonly BrokerRegistration[]> | null
  /** Whether a live quorum confirms registrations and Metadata. */
  readonly quorum: Known<boolean>
  readonly pings: readonly BrokerPing[]
  readonly logDirs: ReadonlyMap<number, Known<readonly LogDir[]>>
  /** Brokers that the KRaft controllers report as alive, if no broker answers; null: not asked. */
  readonly unfenced: Known<readonly number[]> | null
  /** Recorded partitions, for their replica lists: if no broker answers Metadata and no node shows the owner of its disk, these name the expected brokers. */
  readonly recorded: Known<PartitionTable>
}

const filterBrokerNodes = (nodes: Known<readonly ClusterNode[]>): readonly ClusterNode[] =>
  nodes.known ? nodes.value.filter((node) => node.roles.includes('broker')) : []

const getRegistrations = (sources: BrokerSources): readonly BrokerRegistration[] => (sources.registrations?.known ? sources.registrations.value : [])

/** Ids from nodes, registrations, Metadata and replica lists. Unknown only if none of them could be read. */
const collectBrokerIds = (sources: BrokerSources): Known<readonly number[]> => {
  const { members: nodes, metadata, registrations, recorded } = sources
  if (!nodes.known && !metadata.known && registrations?.known !== true && !recorded.known) return unknown(nodes.why, `${nodes.by}, ${metadata.by}`)
  const ids = new Set<number>()
  for (const node of filterBrokerNodes(nodes)) if (node.id.known) ids.add(node.id.value)
  for (const registration of getRegistrations(sources)) ids.add(registration.id)
  if (metadata.known) {
    for (const broker of metadata.value.brokers) ids.add(broker.id)
    for (const id of metadata.value.partitions.hosts()) ids.add(id)
  }
  if (recorded.known) for (const id of recorded.value.hosts()) ids.add(id)
  const by = [nodes, metadata, registrations, recorded].flatMap((source) => (source?.known ? [source.by] : [])).join(', ')
  return known(
    [...ids].filter((id) => id >= 0).sort((a, b) => a - b),
    by,
  )
}

/** Advertised addresses, from the registration and from Metadata. */
const listAdvertisedAddresses = (id: number, sources: BrokerSources): readonly string[] => {
  const registration = getRegistrations(sources).find((candidate) => candidate.id === id)
  const view = sources.metadata.known ? sources.metadata.value.brokers.find((broker) => broker.id === id) : undefined
  return [...new Set(compact([view !== undefined && view.endpoint, ...(registration?.endpoints ?? [])]))]
}

const matchBrokerToNode = (id: number, endpoints: readonly string[], nodes: Known<readonly ClusterNode[]>): Known<string> => {
  if (!nodes.known) return unknown(nodes.why, nodes.by)
  const all = filterBrokerNodes(nodes)
  const byId = all.filter((node) => node.id.known && node.id.value === id)
  const byAddress = all.filter((node) => node.addresses.some((address) => endpoints.includes(address)))
  const [first] = byId
  const [other] = byAddress
  if (byId.length > 1) return unknown(`${byId.map((node) => node.name).join(' and ')} both have broker id ${id}`, nodes.by)
  if (first !== undefined) {
    if (byAddress.length === 0 || byAddress.includes(first)) return known(first.name, first.id.by)
    return unknown(
      `its disk belongs to ${first.name}, but it advertises ${endpoints.join(', ')}, the address of ${byAddress.map((node) => node.name).join(', ')}`,
      nodes.by,
    )
  }
  if (byAddress.length === 1 && other !== undefined) {
    if (other.id.known) return unknown(`the broker advertises ${endpoints.join(', ')}, but ${other.name} has broker id ${other.id.value}`, nodes.by)
    return known(other.name, `advertised ${endpoints.join(', ')}`)
  }
  return unknown(
    byAddress.length > 1
      ? `${byAddress.map((node) => node.name).join(' and ')} both listen at its advertised address`
      : 'no node has its id or listens at its advertised address',
    nodes.by,
  )
}

/** On most platforms ids and node names have a fixed distance (pod kafka-2 is broker 3). The distance of the other brokers must also fit this one. */
const fitsOrdinalOffset = (id: number, name: string, matched: ReadonlyMap<number, string>): boolean => {
  const offsets = new Set([...matched].map(([each, node]) => each - parsePodOrdinal(node)).filter((offset) => !Number.isNaN(offset)))
  const own = id - parsePodOrdinal(name)
  return offsets.size === 0 || Number.isNaN(own) || (offsets.size === 1 && offsets.has(own))
}

/** The only broker and the only node that are left belong together, because a deleted pod can no longer report its id. */
const matchByElimination = (matches: ReadonlyMap<number, Known<string>>, nodes: Known<readonly ClusterNode[]>): ReadonlyMap<number, Known<string>> => {
  const matched = new Map([...matches].flatMap(([id, match]): [number, string][] => (match.known ? [[id, match.value]] : [])))
  const taken = new Set(matched.values())
  const left = filterBrokerNodes(nodes).filter((node) => !taken.has(node.name))
  const [id, ...others] = [...matches.keys()].filter((each) => !matched.has(each))
  // Volume claims that old scale-downs left behind come after nodes that should exist.
  const expected = left.filter((each) => !isScaleDownLeftover(each))
  const [node, ...more] = expected.length > 0 ? expected : left
  if (id === undefined || others.length > 0 || node === undefined || more.length > 0 || node.id.known) return matches
  if (!fitsOrdinalOffset(id, node.name, matched)) return matches
  return new Map([...matches, [id, known(node.name, `the only unmatched node; broker ${id} is the only unmatched broker`)]])
}

const matchBrokersToNodes = (ids: readonly number[], sources: BrokerSources): ReadonlyMap<number, Known<string>> =>
  matchByElimination(
    new Map(ids.map((id): [number, Known<string>] => [id, matchBrokerToNode(id, listAdvertisedAddresses(id, sources), sources.members)])),
    sources.members,
  )

/**
 * In an ISR with other replicas: the controller removes a fenced broker from every ISR (ReplicationControlManager), so this one is alive.
 * The last replica of an ISR stays in it, dead or not.
 */
const isInSharedIsr = (id: number, table: PartitionTable): boolean => {
  for (const { isr } of table.rows()) if (isr.length > 1 && isr.includes(id)) return true
  return false
}

/**
 * ZooKeeper reports registrations only while it has a quorum. In KRaft, Metadata lists only unfenced brokers (KIP-631), and only those that
 * have the listener through which kdr asks (KRaftMetadataCache.getAliveBrokerNodes).
 */
const checkRegistered = (id: number, sources: BrokerSources, refusedPing: BrokerPing | undefined): Known<boolean> => {
  if (!isKnownTrue(sources.quorum))
    return sources.quorum.known ? unknown('the quorum is lost', sources.quorum.by) : unknown(sources.quorum.why, sources.quorum.by)
  if (sources.registrations !== null) return mapKnown(sources.registrations, (all) => all.some((registration) => registration.id === id))
  const { metadata, unfenced } = sources
  if (!metadata.known) return unfenced === null ? metadata : mapKnown(unfenced, (ids) => ids.includes(id))
  if (metadata.value.brokers.some((broker) => broker.id === id)) return known(true, metadata.by)
  if (sources.quick !== true && isInSharedIsr(id, metadata.value.partitions))
    return known(true, `${metadata.by}, from the ISRs: the broker lacks the listener that kdr uses`)
  return refusedPing === undefined ? known(false, metadata.by) : unknown(describeRefusedLogin(refusedPing), `ApiVersions from ${refusedPing.endpoint}`)
}

/** Whether a broker answers that Metadata does not list. It has just started, or it lacks the listener that kdr uses: then only ISRs show that it is registered. */
export const hasUnlistedLiveBroker = (nodes: Known<readonly ClusterNode[]>, { brokers }: MetadataView, pings: readonly BrokerPing[]): boolean =>
  filterBrokerNodes(nodes).some(
    ({ id, addresses }) =>
      id.known && !brokers.some((broker) => broker.id === id.value) && pings.some(({ endpoint, answer }) => answer === 'ready' && addresses.includes(endpoint)),
  )

const describeRefusedLogin = ({ endpoint, detail }: BrokerPing): string => `the broker answers at ${endpoint} but refuses this login: ${detail}`

/** The broker's own answers, from any of its addresses. */
const listOwnPings = (id: number, endpoints: readonly string[], pings: readonly BrokerPing[]): readonly BrokerPing[] =>
  pings.filter((ping) => ping.id === id || (ping.id === null && endpoints.includes(ping.endpoint)))

const checkReachable = (id: number, endpoints: readonly string[], pings: readonly BrokerPing[]): Known<boolean> => {
  const own = listOwnPings(id, endpoints, pings)
  const foreignPings = pings.filter((ping) => ping.id !== null && ping.id !== id && endpoints.includes(ping.endpoint))
  const ready = own.find((ping) => ping.answer === 'ready' && ping.loginRefused !== true)
  if (ready !== undefined) return known(true, `ApiVersions from ${ready.endpoint}`)
  const refusedPing = own.find((ping) => ping.loginRefused === true)
  if (refusedPing !== undefined) return unknown(describeRefusedLogin(refusedPing), `ApiVersions from ${refusedPing.endpoint}`, OTHER_LISTENER_HINT)
  if (own.length === 0) {
    const [other] = foreignPings
    return unknown(other === undefined ? 'its address is not known' : `broker ${other.id} answers at ${other.endpoint}`, 'ApiVersions')
  }
  const silent = own.find((ping) => ping.answer === 'silent')
  if (silent !== undefined) return unknown(`${silent.endpoint} does not answer: ${silent.detail}`, `ApiVersions from ${silent.endpoint}`)
  return known(false, `connection to ${own.map((ping) => ping.endpoint).join(', ')}`)
}

const OTHER_LISTENER_HINT = 'in kafka.bootstrap, name a listener that every broker has, with its login'

/** Whether clients reach the broker at its advertised address. An answer at its node's own address does not help them. */
const checkAdvertised = (id: number, sources: BrokerSources): Known<boolean> | null => {
  const brokers = sources.metadata.known ? sources.metadata.value.brokers : []
  const endpoint = brokers.find((broker) => broker.id === id)?.endpoint
  const ping = sources.pings.find((one) => one.endpoint === endpoint)
  if (endpoint === undefined || ping === undefined) return null
  const twin = brokers.find((broker) => broker.id !== id && broker.endpoint === endpoint)
  if (twin !== undefined) return known(false, `Metadata: broker ${twin.id} also advertises ${endpoint}`)
  if (ping.answer === 'ready') return known(true, `ApiVersions from ${endpoint}`)
  return ping.answer === 'refused'
    ? known(false, `connection to ${endpoint}`)
    : unknown(`${endpoint} does not answer: ${ping.detail}`, `ApiVersions from ${endpoint}`)
}

/** Changes with every start: ZooKeeper's czxid of the registration, in KRaft the start time of the registered process. */
const findIncarnation = (id: number, registered: Known<boolean>, node: ClusterNode | undefined, sources: BrokerSources): Known<bigint> => {
  if (!isKnownTrue(registered)) return unknown('the broker may not be registered', registered.by)
  if (sources.registrations !== null) {
    const registration = getRegistrations(sources).find((candidate) => candidate.id === id)
    return registration === undefined ? unknown('its registration was not read', registered.by) : known(registration.czxid, `czxid of /brokers/ids/${id}`)
  }
  if (node === undefined) return unknown('its node could not be read', registered.by)
  if (!node.startedAt.known) return unknown(node.startedAt.why, node.startedAt.by)
  return node.startedAt.value === null
    ? unknown('its process does not run', node.startedAt.by)
    : known(BigInt(Math.trunc(node.startedAt.value)), node.startedAt.by)
}

const buildBroker = (id: number, match: Known<string>, sources: BrokerSources): SurveyedBroker => {
  const endpoints = listAdvertisedAddresses(id, sources)
  const node = match.known ? filterBrokerNodes(sources.members).find((candidate) => candidate.name === match.value) : undefined
  const addresses = [...new Set([...endpoints, ...(node?.addresses ?? [])])]
  const registered = checkRegistered(
    id,
    sources,
    listOwnPings(id, addresses, sources.pings).find((ping) => ping.loginRefused === true),
  )
  const reachable = checkReachable(id, addresses, sources.pings)
  const ready = listOwnPings(id, addresses, sources.pings).filter(({ answer }) => answer === 'ready')
  // If the broker does not answer anywhere, a silent advertised address tells nothing more.
  const advertised = isKnownTrue(reachable) ? checkAdvertised(id, sources) : null
  const view = sources.metadata.known ? sources.metadata.value.brokers.find((broker) => broker.id === id) : undefined
  return {
    id,
    member: match,
    registered,
    reachable,
    incarnation: findIncarnation(id, registered, node, sources),
    rack: view?.rack ?? getRegistrations(sources).find((candidate) => candidate.id === id)?.rack ?? null,
    endpoint: endpoints[0] ?? null,
    ...(advertised === null ? {} : { advertised }),
    ...(ready.length > 0 && ready.every(({ uninformed }) => uninformed === true) ? { uninformed: true as const } : {}),
    logDirs: sources.logDirs.get(id) ?? unknown('not asked', 'DescribeLogDirs'),
  }
}

export const buildSurveyedBrokers = (sources: BrokerSources): Known<readonly SurveyedBroker[]> =>
  mapKnown(collectBrokerIds(sources), (ids) => [...matchBrokersToNodes(ids, sources)].map(([id, match]) => buildBroker(id, match, sources)))

/** Advertised addresses: endpoints to connect to in addition to those of `listBrokerNodeAddresses`. */
export const listAdvertisedEndpoints = (sources: Pick<BrokerSources, 'metadata' | 'registrations'>): readonly string[] => [
  ...new Set([
    ...(sources.metadata.known ? sources.metadata.value.brokers.map((broker) => broker.endpoint) : []),
    ...(sources.registrations?.known ? sources.registrations.value.flatMap((registration) => registration.endpoints) : []),
  ]),
]

/** The addresses of broker nodes, with the first of their names. */
export const listBrokerNodeAddresses = (nodes: Known<readonly ClusterNode[]>): readonly string[] => [
  ...new Set(filterBrokerNodes(nodes).flatMap((node) => node.addresses.slice(0, 1))),
]
