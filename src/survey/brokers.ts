// Builds the list of brokers for a survey. Each expected broker is put together from its node, its registration,
// Metadata and its own answer to a ping. A broker is matched to a node by the id on the node's disk and by the address
// that it advertises, never by the node's name.
import { compact, omitUndefined, unique } from '../collections.ts'
import { hasFacts, listIdlessStoppedNodes } from '../model/facts.ts'
import {
  isKnownAs,
  isKnownTrue,
  type Known,
  known,
  listKnownValues,
  mapKnown,
  unknown,
  unknownDueTo,
} from '../model/known.ts'
import {
  type ClusterNode,
  getNodeStatefulSet,
  isNodeDown,
  isScaleDownLeftover,
  parsePodOrdinal,
} from '../model/node.ts'
import type { PartitionTable } from '../model/partitions.ts'
import { findBrokerById, type LogDir, type Survey, type SurveyedBroker } from '../model/survey.ts'
import type { BrokerPing, MetadataView } from '../ports/kafka.ts'
import { unknownNotAsked } from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'
import type { BrokerRegistration } from './zookeeper-tree.ts'

export interface BrokerSources {
  readonly members: Known<readonly ClusterNode[]>
  readonly metadata: Known<MetadataView>
  /**
   * Set if Metadata was asked only for the brokers. Its ISRs are then those of the last survey, and prove nothing now.
   */
  readonly quick?: boolean
  /** The registrations in ZooKeeper, or null if the cluster has no ZooKeeper. */
  readonly registrations: Known<readonly BrokerRegistration[]> | null
  /** Whether a live quorum confirms registrations and Metadata. */
  readonly quorum: Known<boolean>
  readonly pings: readonly BrokerPing[]
  readonly logDirs: ReadonlyMap<number, Known<readonly LogDir[]>>
  /** The brokers that the KRaft controllers report as alive. Null unless kdr asked them because no broker answers. */
  readonly unfenced: Known<readonly number[]> | null
  /**
   * The partitions as the quorum has recorded them. If no broker answers Metadata and no node shows the owner of its
   * disk, their replica lists name the expected brokers.
   */
  readonly recorded: Known<PartitionTable>
}

const getRegistrations = ({ registrations }: Pick<BrokerSources, 'registrations'>): readonly BrokerRegistration[] =>
  registrations?.known ? registrations.value : []
const getListedBrokers = ({ metadata }: Pick<BrokerSources, 'metadata'>): MetadataView['brokers'] =>
  metadata.known ? metadata.value.brokers : []

const findRegistration = (id: number, sources: BrokerSources) =>
  getRegistrations(sources).find((registration) => registration.id === id)
const findListedBroker = (id: number, sources: BrokerSources) =>
  getListedBrokers(sources).find((broker) => broker.id === id)

/**
 * Collects the ids from nodes, registrations, Metadata and replica lists. Unknown only if none of them could be read.
 */
const collectBrokerIds = (sources: BrokerSources): Known<readonly number[]> => {
  const { members: nodes, metadata, registrations, recorded } = sources
  if (!nodes.known && !metadata.known && registrations?.known !== true && !recorded.known)
    return { ...nodes, by: `${nodes.by}, ${metadata.by}` }

  const ids = unique([
    ...listKnownValues(listSeenNodes(nodes, 'broker').map(({ id }) => id)),
    ...[...getRegistrations(sources), ...getListedBrokers(sources)].map(({ id }) => id),
    ...(metadata.known ? metadata.value.partitions.hosts() : []),
    ...(recorded.known ? recorded.value.hosts() : []),
  ])
  const sorted = ids.filter((id) => id >= 0).sort((a, b) => a - b)

  return known(
    sorted,
    [nodes, metadata, registrations, recorded].flatMap((source) => (source?.known ? [source.by] : [])).join(', '),
  )
}

/** Lists the addresses that a broker advertises, from its registration and from Metadata. */
const listAdvertisedAddresses = (id: number, sources: BrokerSources): readonly string[] =>
  unique(
    compact([
      findListedBroker(id, sources)?.endpoint,
      ...(findRegistration(id, sources)?.listeners ?? []).map(({ endpoint }) => endpoint),
    ]),
  )

const joinNodeNames = (nodes: readonly ClusterNode[], separator: string): string =>
  nodes.map(({ name }) => name).join(separator)

/** Finds the node of a broker by its id and its addresses. The result is unknown if these are ambiguous or disagree. */
const matchBrokerToNode = (
  id: number,
  endpoints: readonly string[],
  nodes: Known<readonly ClusterNode[]>,
): Known<string> => {
  if (!nodes.known) return unknown(nodes.why, nodes.by)

  const brokerNodes = listSeenNodes(nodes, 'broker')
  const byId = brokerNodes.filter((node) => isKnownAs(node.id, id))
  const byAddress = brokerNodes.filter((node) => node.addresses.some((address) => endpoints.includes(address)))
  const advertised = endpoints.join(', ')
  const [owner] = byId
  const [listener] = byAddress
  if (byId.length > 1) {
    // If the broker is registered and only one of them runs, it is that one.
    const [serving, ...others] = byId.filter((node) => !isNodeDown(node))
    const hasOtherAddress = byAddress.some((node) => node !== serving)
    return serving !== undefined && others.length === 0 && endpoints.length > 0 && !hasOtherAddress
      ? known(serving.name, `advertised ${advertised}`)
      : unknown(`${joinNodeNames(byId, ' and ')} both have broker id ${id}`, nodes.by)
  }
  if (owner !== undefined) {
    if (byAddress.length === 0 || byAddress.includes(owner)) return known(owner.name, owner.id.by)
    return unknown(
      `its disk belongs to ${owner.name}, but it advertises ${advertised}, ` +
        `the address of ${joinNodeNames(byAddress, ', ')}`,
      nodes.by,
    )
  }
  if (listener === undefined) return unknown('no node has its id or listens at its advertised address', nodes.by)
  if (byAddress.length > 1)
    return unknown(`${joinNodeNames(byAddress, ' and ')} both listen at its advertised address`, nodes.by)
  if (listener.id.known)
    return unknown(
      `the broker advertises ${advertised}, but ${listener.name} has broker id ${listener.id.value}`,
      nodes.by,
    )
  return known(listener.name, `advertised ${advertised}`)
}

/**
 * Whether the broker id minus the number in the node's name is the same as for the brokers that are already matched. On
 * most platforms that difference is fixed, for example if pod kafka-2 runs broker 3.
 */
const fitsOrdinalOffset = (id: number, name: string, matched: ReadonlyMap<number, string>): boolean => {
  const offsets = new Set(
    [...matched]
      .map(([matchedId, nodeName]) => matchedId - parsePodOrdinal(nodeName))
      .filter((offset) => !Number.isNaN(offset)),
  )
  const ownOffset = id - parsePodOrdinal(name)
  return offsets.size === 0 || Number.isNaN(ownOffset) || (offsets.size === 1 && offsets.has(ownOffset))
}

/**
 * Matches several pods of one StatefulSet to as many brokers, if the offset of its other pods gives exactly these ids.
 * Otherwise it matches none.
 */
const matchByOrdinalOffset = (
  ids: readonly number[],
  pods: readonly ClusterNode[],
  matched: ReadonlyMap<number, string>,
  all: readonly ClusterNode[],
): readonly (readonly [number, Known<string>])[] => {
  const statefulSets = unique(all.map((node) => getNodeStatefulSet(node)?.name))
  if (statefulSets.length > 1 || statefulSets[0] === undefined || matched.size === 0) return []
  if (ids.length !== pods.length || pods.some(({ id }) => id.known)) return []
  const pairs = ids.flatMap((id) =>
    pods
      .filter(({ name }) => fitsOrdinalOffset(id, name, matched))
      .map(({ name }) => [id, known(name, 'its ordinal, as for the other pods of its StatefulSet')] as const),
  )
  return pairs.length === ids.length ? pairs : []
}

/** Matches the brokers that are left to the nodes that are left, because a deleted pod can no longer report its id. */
const matchByElimination = (
  matches: ReadonlyMap<number, Known<string>>,
  nodes: Known<readonly ClusterNode[]>,
): ReadonlyMap<number, Known<string>> => {
  const matched = new Map(
    [...matches].flatMap(([id, match]): [number, string][] => (match.known ? [[id, match.value]] : [])),
  )
  const matchedNames = new Set(matched.values())
  const unmatchedNodes = listSeenNodes(nodes, 'broker').filter((node) => !matchedNames.has(node.name))
  const [id, ...otherIds] = [...matches.keys()].filter((each) => !matched.has(each))

  // Prefer the nodes that should exist to the volume claims that an old scale-down has left behind.
  const expected = unmatchedNodes.filter((each) => !isScaleDownLeftover(each))
  if (id !== undefined && otherIds.length > 0)
    return new Map([
      ...matches,
      ...matchByOrdinalOffset([id, ...otherIds], expected, matched, listSeenNodes(nodes, 'broker')),
    ])
  const [node, ...otherNodes] = expected.length > 0 ? expected : unmatchedNodes
  if (id === undefined || node === undefined || otherNodes.length > 0 || node.id.known) return matches
  if (!fitsOrdinalOffset(id, node.name, matched)) return matches
  return new Map([
    ...matches,
    [id, known(node.name, `the only unmatched node; broker ${id} is the only unmatched broker`)],
  ])
}

/**
 * Matches the brokers that the operator has named, and that have no node, to the stopped nodes without an id. This is
 * done only if there are just as many of each. Several brokers are named only to give them up, so it does not matter
 * which of the nodes ran which.
 */
export const assignBrokersToIdlessNodes = (survey: Survey, namedIds: readonly number[]): Survey => {
  const ids = namedIds.filter((id) => findBrokerById(survey, id)?.member.known === false)
  const nodes = ids.length === 0 || !hasFacts(survey, 'members') ? [] : listIdlessStoppedNodes(survey)
  if (nodes.length === 0 || nodes.length !== ids.length) return survey
  const assign = (broker: SurveyedBroker): SurveyedBroker => {
    const node = nodes[ids.indexOf(broker.id)]
    return node === undefined ? broker : { ...broker, member: known(node.name, 'named by the operator') }
  }
  return { ...survey, brokers: mapKnown(survey.brokers, (all) => all.map(assign)) }
}

const matchBrokersToNodes = (ids: readonly number[], sources: BrokerSources): ReadonlyMap<number, Known<string>> =>
  matchByElimination(
    new Map(ids.map((id) => [id, matchBrokerToNode(id, listAdvertisedAddresses(id, sources), sources.members)])),
    sources.members,
  )

/**
 * Whether the broker is in an ISR with other replicas, which proves that it is alive. When KRaft fences a broker, it
 * removes it from every ISR (ReplicationControlManager), except where it is the last replica.
 */
const isInSharedIsr = (id: number, table: PartitionTable): boolean => {
  for (const { isr } of table.rows()) if (isr.length > 1 && isr.includes(id)) return true
  return false
}

/**
 * Decides whether a broker is registered. ZooKeeper reports registrations only while it has a quorum. In KRaft,
 * Metadata lists only unfenced brokers (KIP-631), and only those that have the listener through which kdr asks
 * (KRaftMetadataCache.getAliveBrokerNodes).
 */
const checkRegistered = (id: number, sources: BrokerSources, refusedPing: BrokerPing | undefined): Known<boolean> => {
  const { quorum, registrations, metadata, unfenced } = sources
  if (!isKnownTrue(quorum)) return unknownDueTo(quorum, quorum.known ? 'the quorum is lost' : quorum.why, quorum.by)
  if (registrations !== null)
    return mapKnown(registrations, (all) => all.some((registration) => registration.id === id))
  if (!metadata.known) return unfenced === null ? metadata : mapKnown(unfenced, (ids) => ids.includes(id))
  if (metadata.value.brokers.some((broker) => broker.id === id)) return known(true, metadata.by)
  if (sources.quick !== true && isInSharedIsr(id, metadata.value.partitions))
    return known(true, `${metadata.by}, from the ISRs: the broker lacks the listener that kdr uses`)
  return refusedPing === undefined ? known(false, metadata.by) : unknownAfterRefusedLogin(refusedPing)
}

/**
 * Whether a broker answers although Metadata does not list it. It has just started, or it lacks the listener that kdr
 * uses. In the second case, only the ISRs show that it is registered.
 */
export const hasUnlistedLiveBroker = (
  nodes: Known<readonly ClusterNode[]>,
  { brokers }: MetadataView,
  pings: readonly BrokerPing[],
): boolean =>
  listSeenNodes(nodes, 'broker').some(
    ({ id, addresses }) =>
      id.known &&
      !brokers.some((broker) => broker.id === id.value) &&
      pings.some(({ endpoint, answer }) => answer === 'ready' && addresses.includes(endpoint)),
  )

/** Builds the value for a broker that has refused kdr's login. It runs, but kdr cannot tell whether it serves. */
const unknownAfterRefusedLogin = ({ endpoint, detail }: BrokerPing, hint?: string): Known<never> =>
  unknown(`the broker answers at ${endpoint} but refuses this login: ${detail}`, `ApiVersions from ${endpoint}`, hint)

const unknownAfterSilence = ({ endpoint, detail, timedOut }: BrokerPing): Known<never> => ({
  ...unknown(`${endpoint} does not answer: ${detail}`, `ApiVersions from ${endpoint}`),
  ...(timedOut && { code: 'timeout' }),
})

/**
 * Decides whether a broker answers. `own` are its own pings. `other` is another broker's answer at one of its
 * addresses.
 */
const checkReachable = (own: readonly BrokerPing[], other: BrokerPing | undefined): Known<boolean> => {
  const ready = own.find((ping) => ping.answer === 'ready' && ping.loginRefused !== true)
  if (ready !== undefined) return known(true, `ApiVersions from ${ready.endpoint}`)
  const refusedPing = own.find((ping) => ping.loginRefused === true)
  if (refusedPing !== undefined)
    return unknownAfterRefusedLogin(
      refusedPing,
      'in kafka.bootstrap, name a listener that every broker has, with its login',
    )
  if (own.length === 0)
    return unknown(
      other === undefined ? 'its address is not known' : `broker ${other.id} answers at ${other.endpoint}`,
      'ApiVersions',
    )

  const silent = own.find((ping) => ping.answer === 'silent')
  return silent === undefined
    ? known(false, `connection to ${own.map((ping) => ping.endpoint).join(', ')}`)
    : unknownAfterSilence(silent)
}

/**
 * Whether clients reach the broker at its advertised address. An answer at its node's own address does not help them.
 */
const readAdvertisedReachability = (id: number, sources: BrokerSources): Known<boolean> | null => {
  const endpoint = findListedBroker(id, sources)?.endpoint
  const ping = sources.pings.find((one) => one.endpoint === endpoint)
  if (endpoint === undefined || ping === undefined) return null
  const twin = getListedBrokers(sources).find((broker) => broker.id !== id && broker.endpoint === endpoint)
  if (twin !== undefined) return known(false, `Metadata: broker ${twin.id} also advertises ${endpoint}`)
  if (ping.answer === 'ready') return known(true, `ApiVersions from ${endpoint}`)
  return ping.answer === 'refused' ? known(false, `connection to ${endpoint}`) : unknownAfterSilence(ping)
}

/**
 * Returns a number that changes with every start of the broker: the czxid of its registration in ZooKeeper, or with
 * KRaft the start time of its process.
 */
const findIncarnation = (
  id: number,
  registered: Known<boolean>,
  node: ClusterNode | undefined,
  sources: BrokerSources,
): Known<bigint> => {
  if (!isKnownTrue(registered)) return unknown('the broker may not be registered', registered.by)
  if (sources.registrations !== null) {
    const registration = findRegistration(id, sources)
    return registration === undefined
      ? unknown('its registration was not read', registered.by)
      : known(registration.czxid, `czxid of /brokers/ids/${id}`)
  }
  if (node === undefined) return unknown('its node could not be read', registered.by)

  const { startedAt } = node
  if (!startedAt.known) return unknown(startedAt.why, startedAt.by)
  return startedAt.value === null
    ? unknown('its process does not run', startedAt.by)
    : known(BigInt(Math.trunc(startedAt.value)), startedAt.by)
}

/** Whether the ping has failed on a certificate that the node's keystore no longer has. */
export const hasMetOldCertificate = (ping: BrokerPing, node: ClusterNode | undefined): boolean =>
  (ping.certificateExpiredAt !== undefined || ping.isCertificateForOtherHost === true) &&
  node?.renewedAddresses?.includes(ping.endpoint) === true

/** Puts together what all sources say about one broker. `match` is the name of its node. */
const buildBroker = (id: number, match: Known<string>, sources: BrokerSources): SurveyedBroker => {
  const endpoints = listAdvertisedAddresses(id, sources)
  const node = listSeenNodes(sources.members, 'broker').find(({ name }) => isKnownAs(match, name))
  const isAtOwnAddress = ({ endpoint }: BrokerPing) =>
    endpoints.includes(endpoint) || node?.addresses.includes(endpoint) === true
  const ownPings = sources.pings.filter((ping) => ping.id === id || (ping.id === null && isAtOwnAddress(ping)))
  const otherBrokersPing = sources.pings.find((ping) => ping.id !== null && ping.id !== id && isAtOwnAddress(ping))
  const refusedPing = ownPings.find((ping) => ping.loginRefused === true)
  const registered = checkRegistered(id, sources, refusedPing)
  const reachable = checkReachable(ownPings, otherBrokersPing)
  const readyPings = ownPings.filter(({ answer }) => answer === 'ready')

  // If it answers at another address, the certificate may be that of a proxy.
  const expired = readyPings.length === 0 ? ownPings.find((ping) => ping.certificateExpiredAt !== undefined) : undefined
  // If the broker does not answer anywhere, a silent advertised address tells nothing more.
  const advertised = isKnownTrue(reachable) ? readAdvertisedReachability(id, sources) : null

  return {
    id,
    member: match,
    registered,
    reachable,
    incarnation: findIncarnation(id, registered, node, sources),
    rack: findListedBroker(id, sources)?.rack ?? findRegistration(id, sources)?.rack ?? null,
    endpoint: endpoints[0] ?? null,
    ...(advertised === null ? {} : { advertised }),
    ...(readyPings.length > 0 && readyPings.every(({ uninformed }) => uninformed === true)
      ? { uninformed: true as const }
      : {}),
    ...omitUndefined({ certificateExpiredAt: expired?.certificateExpiredAt }),
    ...(readyPings.length === 0 &&
      ownPings.some((ping) => hasMetOldCertificate(ping, node)) && { showsOldCertificate: true as const }),
    ...omitUndefined({ release: readyPings.find(({ release }) => release !== undefined)?.release }),
    logDirs: sources.logDirs.get(id) ?? unknownNotAsked('DescribeLogDirs'),
  }
}

/** Builds every broker that the cluster should have, including those that are down. */
export const buildSurveyedBrokers = (sources: BrokerSources): Known<readonly SurveyedBroker[]> =>
  mapKnown(collectBrokerIds(sources), (ids) =>
    [...matchBrokersToNodes(ids, sources)].map(([id, match]) => buildBroker(id, match, sources)),
  )

/**
 * Lists the advertised addresses to ping. For each broker, this is only the address of the listener that kdr uses. Its
 * other listeners are for other networks, and from here something else may answer at their addresses.
 *
 * Metadata names only the listener through which kdr asks, but ZooKeeper names them all. There kdr recognises its
 * listener by an address from Metadata, or else by one of `ownEndpoints`. A broker that lacks this listener is pinged
 * at all its others.
 */
export const listAdvertisedEndpoints = (
  sources: Pick<BrokerSources, 'metadata' | 'registrations'>,
  ownEndpoints: readonly string[],
): readonly string[] => {
  const listed = getListedBrokers(sources).map(({ endpoint }) => endpoint)
  const registrations = getRegistrations(sources)
  const listenerByEndpoint = new Map(
    registrations.flatMap(({ listeners }) => listeners.map(({ name, endpoint }) => [endpoint, name])),
  )
  const [usedListener] = compact([...listed, ...ownEndpoints].map((endpoint) => listenerByEndpoint.get(endpoint)))

  const registered = registrations.flatMap(
    ({ listeners }) => listeners.find(({ name }) => name === usedListener) ?? listeners,
  )
  return unique([...listed, ...registered.map(({ endpoint }) => endpoint)])
}

/** Lists the first address of each broker node. */
export const listBrokerNodeAddresses = (nodes: Known<readonly ClusterNode[]>): readonly string[] =>
  unique(listSeenNodes(nodes, 'broker').flatMap((node) => node.addresses.slice(0, 1)))
