// What a survey reads first: the platform, Metadata, the quorum and Connect. These answers decide what kdr asks next
// about brokers and partitions, and what it may trust.
import { isKnownFalse, isKnownTrue, type Known, known, mapKnown, unknown, valueOr } from '../model/known.ts'
import type { ClusterNode, TargetIdentity } from '../model/node.ts'
import type { KraftView, ZooKeeperView } from '../model/quorum.ts'
import { type ConnectWorker, type LogDir, NOT_ASKED_REASON, type Survey } from '../model/survey.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { BrokerPing, ControllerMetadata, MetadataView } from '../ports/kafka.ts'
import { type BrokerSources, buildSurveyedBrokers, hasUnlistedLiveBroker, listAdvertisedEndpoints, listBrokerNodeAddresses } from './brokers.ts'
import { readControllerLog, readKraft } from './kraft.ts'
import { buildPartitionTable, readFullMetadata, readLeaderlessStates, readZnodePartitionTable, toControllerPartitionTable } from './partitions.ts'
import { checkZooKeeperConsistency } from './quorum-consistency.ts'
import { type RequestWave, readKnown, type SurveyContext, unknownNotAsked } from './requests.ts'
import { buildZooKeeperView, readZooKeeper, resolveZooKeeperAddresses } from './zookeeper.ts'
import type { ZooKeeperResponses } from './zookeeper-tree.ts'

// Reads Connect from every worker, so that a worker which does not answer shows up next to the others.

interface ConnectWorkerAddress {
  readonly member: string
  /** null: its address is not known. */
  readonly url: string | null
}

/** The configured addresses, otherwise those of the platform's workers. kdr does not ask a worker that does not run. */
const listConnectWorkers = (urls: readonly string[] | null, nodes: readonly ClusterNode[]): readonly ConnectWorkerAddress[] => {
  if (urls !== null) return urls.map((url) => ({ member: url, url }))
  return nodes.flatMap(({ name, roles, state, addresses }) => {
    const [address] = addresses
    const runs = !state.known || state.value === 'running'
    return roles.includes('connect') && runs ? [{ member: name, url: address === undefined ? null : `http://${address}` }] : []
  })
}

/** null: no Connect is configured. Without nodes and addresses it is not known whether there is one. */
const readConnect = async (context: SurveyContext, listing: Promise<Known<readonly ClusterNode[]>>): Promise<Survey['connect']> => {
  const { connect } = context.ports
  if (!context.wants('connect')) return context.base?.connect ?? unknownNotAsked('Connect')
  if (connect === null) return known(null, 'configuration')
  const nodes = await listing
  const urls = context.settings.connect ?? null
  if (urls === null && !nodes.known) return nodes
  const timeout = context.timeLeft('second')
  const workers = await mapConcurrently(listConnectWorkers(urls, valueOr(nodes, [])), 8, async ({ member: node, url }): Promise<ConnectWorker> => {
    if (url === null) return { member: node, connectors: unknown('its address is not known', 'platform') }
    const by = `GET ${url}/connectors`
    return { member: node, connectors: await readKnown(context, timeout, by, (signal) => connect.connectors(url, signal)) }
  })
  return known(workers, 'Connect')
}

export interface DiscoveryResult {
  readonly target: TargetIdentity
  readonly members: Known<readonly ClusterNode[]>
  readonly metadata: Known<MetadataView>
  readonly coordination: Known<ZooKeeperView | KraftView>
  readonly zookeeper: ZooKeeperResponses | null
  readonly reassigning: Survey['reassigning']
  readonly groups: Survey['groups']
  readonly connect: Survey['connect']
  readonly early: Promise<readonly BrokerPing[]>
  readonly logDirs: Promise<BrokerSources['logDirs']>
}

const readNodes = async (context: SurveyContext): Promise<Known<readonly ClusterNode[]>> => {
  if (!context.wants('members', 'signals')) return context.base?.members ?? unknownNotAsked('platform')
  return readKnown(context, context.timeLeft('first'), 'platform', (signal) => context.ports.platform.members(signal))
}

const readCoordination = async (
  context: SurveyContext,
  nodes: Promise<Known<readonly ClusterNode[]>>,
  metadata: Promise<Known<MetadataView>>,
): Promise<Pick<DiscoveryResult, 'coordination' | 'zookeeper'>> => {
  const { coordination: zk } = context.ports
  // Registrations and partitions are only reliable with a quorum, so the quorum is read again with each of them.
  if (!context.wants('coordination', 'brokers', 'partitions'))
    return { coordination: context.base?.coordination ?? unknownNotAsked('coordination'), zookeeper: null }
  if (zk !== null) {
    const addresses = resolveZooKeeperAddresses(context.settings.zookeeper, await nodes)
    // Several clusters may share an ensemble. The brokers or an earlier survey show whose znodes are wanted.
    const before = context.base?.clusterId.known === true ? context.base.clusterId.value : null
    const clusterId = metadata.then((result) => (result.known ? result.value.clusterId : null) ?? before)
    const read = await readZooKeeper(context, zk, addresses, context.timeLeft('first'), { members: await nodes, clusterId })
    const view = buildZooKeeperView(read, addresses, await nodes)
    const served = isKnownTrue(view.quorum) ? await metadata : null
    return {
      coordination: known(served?.known === true ? await checkZooKeeperConsistency(context, zk, view, read.topics, served.value) : view, 'ZooKeeper'),
      zookeeper: read,
    }
  }
  return { coordination: await readKraft(context, nodes, metadata), zookeeper: null }
}

const readTargetIdentity = async (context: SurveyContext): Promise<TargetIdentity> => {
  const { platform } = context.ports
  const result = await readKnown(context, context.timeLeft('first'), 'platform', (signal) => platform.identity(signal))
  // An empty identity means unknown: a run that belongs to a target must refuse it.
  return result.known ? result.value : (context.base?.target ?? { platform: platform.kind, cluster: '', identity: '' })
}

const readPings = async (context: SurveyContext, endpoints: readonly string[], wave: RequestWave): Promise<readonly BrokerPing[]> => {
  if (endpoints.length === 0 || !context.wants('brokers')) return []
  const pings = await readKnown(context, context.timeLeft(wave), 'ApiVersions', (signal) => context.ports.kafka.ping(endpoints, signal))
  if (pings.known) return pings.value
  return endpoints.map((endpoint): BrokerPing => ({ endpoint, answer: 'silent', id: null, detail: pings.why }))
}

/** Asked as soon as Metadata has named the brokers. */
const readLogDirs = async (context: SurveyContext, pendingMetadata: Promise<Known<MetadataView>>): Promise<BrokerSources['logDirs']> => {
  if (!context.wants('log-dirs')) return new Map((context.base?.brokers.known ? context.base.brokers.value : []).map((broker) => [broker.id, broker.logDirs]))
  const metadata = await pendingMetadata
  const ids = metadata.known ? metadata.value.brokers.map((broker) => broker.id) : []
  if (ids.length === 0) return new Map()
  const result = await readKnown(context, context.timeLeft('second'), 'DescribeLogDirs', (signal) => context.ports.kafka.logDirs(ids, signal))
  return result.known ? result.value : new Map(ids.map((id): [number, Known<readonly LogDir[]>] => [id, result]))
}

/** Endpoints that are not in the settings. */
const listUnconfiguredEndpoints = ({ settings }: SurveyContext, endpoints: readonly string[]): readonly string[] =>
  endpoints.filter((endpoint) => !settings.endpoints.includes(endpoint))

/** If there can be no controller, brokers wait for one in vain. kdr then does not wait for the brokers. */
const skipIfQuorumLost = <T>(request: Promise<Known<T>>, coordination: Promise<Pick<DiscoveryResult, 'coordination'>>): Promise<Known<T>> => {
  request.catch(() => {})
  const lost = coordination.then(({ coordination: result }) =>
    result.known && isKnownFalse(result.value.quorum) ? unknown<T>('the quorum is lost', result.value.quorum.by) : request,
  )
  return Promise.race([request, lost])
}

/** `pendingMetadata` is already being read. */
export const discoverCluster = async (context: SurveyContext, pendingMetadata: Promise<Known<MetadataView>>): Promise<DiscoveryResult> => {
  const { kafka } = context.ports
  const timeout = context.timeLeft('first')
  const nodes = readNodes(context)
  // kdr waits for a hung broker in parallel with the second group of requests, and brokers that answer do not wait for it.
  const early = Promise.all([
    readPings(context, context.settings.endpoints, 'first'),
    nodes.then((result) => readPings(context, listUnconfiguredEndpoints(context, listBrokerNodeAddresses(result)), 'second')),
  ]).then((pings) => pings.flat())
  early.catch(() => {})
  const logDirs = readLogDirs(context, pendingMetadata)
  logDirs.catch(() => {})
  const quorum = readCoordination(context, nodes, pendingMetadata)
  const [target, result, metadata, coordination, reassigning, groups, connect] = await Promise.all([
    readTargetIdentity(context),
    nodes,
    pendingMetadata,
    quorum,
    context.wants('reassigning')
      ? skipIfQuorumLost(
          readKnown(context, timeout, 'ListPartitionReassignments', (signal) => kafka.reassigning(signal)),
          quorum,
        )
      : (context.base?.reassigning ?? unknownNotAsked('ListPartitionReassignments')),
    context.wants('groups')
      ? readKnown(context, timeout, 'ListGroups', (signal) => kafka.groups(signal))
      : (context.base?.groups ?? unknownNotAsked('ListGroups')),
    readConnect(context, nodes),
  ])
  return { target, members: result, metadata, ...coordination, reassigning, groups, connect, early, logDirs }
}

const getDiscoveredQuorum = (first: DiscoveryResult): Known<boolean> =>
  first.coordination.known ? first.coordination.value.quorum : unknown(first.coordination.why, first.coordination.by)

/** The ids of ZooKeeper and Metadata must match. If they differ, the reason names both. */
export const resolveClusterId = (context: SurveyContext, first: DiscoveryResult): Known<string> => {
  const { metadata, coordination } = first
  if (!context.wants('brokers', 'partitions', 'coordination') && context.base !== null) return context.base.clusterId
  const fromMetadata: Known<string> = metadata.known
    ? metadata.value.clusterId === null
      ? unknown('Metadata has none', metadata.by)
      : known(metadata.value.clusterId, `Metadata from ${metadata.value.by}`)
    : metadata
  const fromZooKeeper = coordination.known && coordination.value.kind === 'zookeeper' ? coordination.value.clusterId : null
  if (fromZooKeeper === null) return fromMetadata.known ? fromMetadata : carryOverClusterId(context, fromMetadata)
  if (fromZooKeeper.known && fromMetadata.known && fromZooKeeper.value !== fromMetadata.value)
    return unknown(
      `ZooKeeper ${fromZooKeeper.value === null ? 'has none' : `says ${fromZooKeeper.value}`}, Metadata says ${fromMetadata.value}`,
      `${fromZooKeeper.by}, ${fromMetadata.by}`,
    )
  if (!fromZooKeeper.known) return fromMetadata
  return fromZooKeeper.value === null ? unknown('ZooKeeper has none', fromZooKeeper.by) : known(fromZooKeeper.value, fromZooKeeper.by)
}

/** If a wait did not ask for Metadata, the cluster id of the previous survey still counts. */
const carryOverClusterId = (context: SurveyContext, fromMetadata: Known<string>): Known<string> =>
  !fromMetadata.known && fromMetadata.why === NOT_ASKED_REASON ? (context.base?.clusterId ?? fromMetadata) : fromMetadata

// Reads brokers and partitions from the best source that answers: live brokers, else the znodes or the log of the controllers.

/** null: the cluster has ZooKeeper, or a broker answers. */
const readControllerFallback = async (context: SurveyContext, first: DiscoveryResult): Promise<Known<ControllerMetadata> | null> => {
  const kraft = first.coordination.known && first.coordination.value.kind === 'kraft'
  if (first.metadata.known || !kraft || !isKnownTrue(getDiscoveredQuorum(first)) || !context.wants('brokers', 'partitions')) return null
  return readControllerLog(context, context.ports.kafka, first.members, context.timeLeft('second'))
}

const readBrokers = async (
  context: SurveyContext,
  first: DiscoveryResult,
  table: Promise<Survey['partitions']>,
  controllerLog: Promise<Known<ControllerMetadata> | null>,
): Promise<Survey['brokers']> => {
  if (!context.wants('brokers', 'log-dirs')) return context.base?.brokers ?? unknownNotAsked('brokers')
  const registrations = first.zookeeper?.registrations ?? null
  const nodeEndpoints = listBrokerNodeAddresses(first.members)
  const late = listUnconfiguredEndpoints(context, listAdvertisedEndpoints({ metadata: first.metadata, registrations })).filter(
    (endpoint) => !nodeEndpoints.includes(endpoint),
  )
  const [early, latest, logDirs] = await Promise.all([first.early, readPings(context, late, 'second'), first.logDirs])
  const pings = [...early, ...latest]
  const unlisted = context.quick && registrations === null && first.metadata.known && hasUnlistedLiveBroker(first.members, first.metadata.value, pings)
  const brokers = buildSurveyedBrokers({
    members: first.members,
    metadata: unlisted ? await readFullMetadata(context) : first.metadata,
    quick: context.quick && !unlisted,
    registrations,
    quorum: getDiscoveredQuorum(first),
    pings,
    logDirs,
    unfenced: toUnfencedBrokers(await controllerLog),
    // A broker that answers Metadata has already listed them.
    recorded: first.metadata.known ? unknownNotAsked('replica lists on record') : await table,
  })
  if (context.wants('brokers') || context.base?.brokers.known !== true) return brokers
  // Only log directories were requested: all other values of the brokers come from the previous survey.
  return mapKnown(context.base.brokers, (all) =>
    all.map((broker) => ({ ...broker, logDirs: logDirs.get(broker.id) ?? unknown('the broker is not listed in Metadata', 'DescribeLogDirs') })),
  )
}

const toUnfencedBrokers = (controllerLog: Known<ControllerMetadata> | null): BrokerSources['unfenced'] =>
  controllerLog === null ? null : mapKnown(controllerLog, ({ registered }) => registered)

const readPartitions = async (
  context: SurveyContext,
  first: DiscoveryResult,
  controllerLog: Promise<Known<ControllerMetadata> | null>,
): Promise<Survey['partitions']> => {
  if (!context.wants('partitions')) return context.base?.partitions ?? unknownNotAsked('Metadata')
  const { metadata, zookeeper } = first
  const zk = context.ports.coordination
  const quorum = getDiscoveredQuorum(first)
  if (zk === null || zookeeper === null) {
    const recorded = await controllerLog
    return recorded === null ? buildPartitionTable({ metadata, quorum, zookeeper: null }) : toControllerPartitionTable(recorded)
  }
  const { registrations } = zookeeper
  // Without any broker the recorded partitions are the only source. They decide the start order of the brokers.
  if (!metadata.known && isKnownTrue(quorum) && registrations.known && registrations.value.length === 0) {
    const table = await readZnodePartitionTable(context, zk, zookeeper, first.members, context.timeLeft('second'))
    return table.known ? table : unknown(`${metadata.why}; recorded partitions: ${table.why}`, table.by)
  }
  const persisted = metadata.known ? await readLeaderlessStates(context, zk, metadata.value.partitions, context.timeLeft('second')) : new Map()
  return buildPartitionTable({ metadata, quorum, zookeeper: { topics: zookeeper.topics, persisted } })
}

export const readBrokersAndPartitions = (context: SurveyContext, first: DiscoveryResult): Promise<[Survey['brokers'], Survey['partitions']]> => {
  const controllerLog = readControllerFallback(context, first)
  const table = readPartitions(context, first, controllerLog)
  return Promise.all([readBrokers(context, first, table, controllerLog), table])
}
