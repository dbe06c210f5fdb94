// Does the core of a survey. It has two parts:
//
// 1. `discoverCluster` reads the platform's nodes, Metadata, the quorum and Connect in parallel.
// 2. `readBrokersAndPartitions` builds the brokers and partitions from those answers. It decides which of them can be
//    trusted, and asks other sources where they cannot.
//
// A survey may read only some of its aspects again. `context.wants` says which, and the others are copied from
// `context.base`, the previous survey. Requests belong to the `first`, `second` or `last` "wave", each of which has its
// own deadline. See requests.ts.
//
// The field `members` has the platform's nodes. The field `coordination` has the view of the quorum, whether that is
// ZooKeeper or KRaft.
import { omitUndefined } from '../collections.ts'
import { type ClusterCapabilities, findLack } from '../model/capabilities.ts'
import {
  isKnownFalse,
  isKnownTrue,
  isUnknownBecause,
  type Known,
  known,
  mapKnown,
  unknown,
  valueOrSafeChoice,
} from '../model/known.ts'
import { type ClusterNode, isNodeDown, type TargetIdentity } from '../model/node.ts'
import type { TopicInfo } from '../model/partitions.ts'
import { type ConnectWorker, isQuorumHidden, type LogDir, type Survey } from '../model/survey.ts'
import { mapConcurrently, suppressUnhandledRejection } from '../ports/async.ts'
import type { BrokerPing, ControllerMetadata, MetadataView } from '../ports/kafka.ts'
import {
  type BrokerSources,
  buildSurveyedBrokers,
  hasMetOldCertificate,
  hasUnlistedLiveBroker,
  listAdvertisedEndpoints,
  listBrokerNodeAddresses,
} from './brokers.ts'
import { readControllerLog, readKraft } from './kraft.ts'
import { applyNodeDefaults } from './node-defaults.ts'
import {
  buildPartitionTable,
  readFullMetadata,
  readLeaderlessStates,
  readZnodePartitionTable,
  toControllerPartitionTable,
} from './partitions.ts'
import { checkZooKeeperConsistency } from './quorum-consistency.ts'
import { type RequestWave, readAspect, readInWave, readKnown, type SurveyContext, unknownNotAsked } from './requests.ts'
import { listSeenNodes } from './seen-nodes.ts'
import { resolveZooKeeperAddresses } from './zookeeper.ts'
import { readEnsemble } from './zookeeper-comparison.ts'
import type { ZooKeeperResponses } from './zookeeper-tree.ts'

/**
 * Lists the Connect workers to ask: the configured addresses, or else the platform's workers that run. `url` is null if
 * a worker's address is not known.
 */
const listConnectWorkers = (
  urls: readonly string[] | null,
  nodes: Known<readonly ClusterNode[]>,
): readonly { member: string; url: string | null }[] =>
  urls?.map((url) => ({ member: url, url })) ??
  listSeenNodes(nodes, 'connect')
    .filter((node) => !isNodeDown(node))
    .map(({ name, addresses: [address] }) => ({
      member: name,
      url: address === undefined ? null : `http://${address}`,
    }))

/**
 * Reads the connectors from every Connect worker, so that a worker which does not answer is noticed. The result is
 * unknown if no address is configured and the platform's nodes could not be read.
 */
const readConnect = async (
  context: SurveyContext,
  pendingNodes: Promise<Known<readonly ClusterNode[]>>,
): Promise<Survey['connect']> => {
  const { connect } = context.ports
  if (connect === null) return known(null, 'configuration')
  const nodes = await pendingNodes
  const urls = context.settings.connect ?? null
  if (urls === null && !nodes.known) return nodes

  const timeout = context.timeLeft('second')
  const workers = await mapConcurrently(
    listConnectWorkers(urls, nodes),
    8,
    async ({ member, url }): Promise<ConnectWorker> => {
      if (url === null) return { member, connectors: unknown('its address is not known', 'platform') }
      return {
        member,
        connectors: await readKnown(context, timeout, `GET ${url}/connectors`, (signal) =>
          connect.connectors(url, signal),
        ),
      }
    },
  )
  return known(workers, 'Connect')
}

/** The answers to the first requests of a survey. The pings and log directories may still be under way. */
export interface DiscoveryResult
  extends Pick<Survey, 'target' | 'members' | 'coordination' | 'reassigning' | 'groups' | 'connect'> {
  readonly metadata: Known<MetadataView>
  readonly capabilities: Survey['capabilities']
  readonly zookeeper: ZooKeeperResponses | null
  readonly earlyPings: Promise<readonly BrokerPing[]>
  readonly logDirs: Promise<BrokerSources['logDirs']>
}

const readNodes = async (context: SurveyContext): Promise<Known<readonly ClusterNode[]>> => {
  if (!context.wants('members', 'signals')) return context.base?.members ?? unknownNotAsked('platform')
  return readInWave(context, 'first', 'platform', (signal) => context.ports.platform.members(signal))
}

/** A survey that pings no broker goes by the last one. */
const hasInvalidCertificate = async (
  { wants, base }: SurveyContext,
  pings: DiscoveryResult['earlyPings'],
  nodes: Survey['members'] | Promise<Survey['members']>,
): Promise<boolean> => {
  if (!wants('brokers') && base !== null)
    return valueOrSafeChoice(base.brokers, []).some(
      ({ certificateExpiredAt, showsOldCertificate }) => certificateExpiredAt !== undefined || showsOldCertificate,
    )
  const seen = valueOrSafeChoice(await nodes, [])
  return (await pings).some(
    (ping) => ping.certificateExpiredAt !== undefined || seen.some((node) => hasMetOldCertificate(ping, node)),
  )
}

/**
 * Reads the quorum: that of KRaft, or ZooKeeper if kdr has a client for it. `zookeeper` has ZooKeeper's raw answers.
 */
const readCoordination = async (
  context: SurveyContext,
  nodes: Promise<Known<readonly ClusterNode[]>>,
  metadata: Promise<Known<MetadataView>>,
  pings: DiscoveryResult['earlyPings'],
): Promise<Pick<DiscoveryResult, 'coordination' | 'zookeeper'>> => {
  const { coordination: zk } = context.ports
  // Registrations and partitions are only reliable with a quorum, so the quorum is read again with each of them.
  if (!context.wants('coordination', 'brokers', 'partitions'))
    return { coordination: context.base?.coordination ?? unknownNotAsked('coordination'), zookeeper: null }
  if (zk === null)
    return {
      coordination: await readKraft(context, nodes, metadata, () => hasInvalidCertificate(context, pings, nodes)),
      zookeeper: null,
    }

  const members = await nodes
  const addresses = resolveZooKeeperAddresses(context.settings.zookeeper, members)
  // Several Kafka clusters may share an ensemble. To find the right znodes, use the cluster id that the brokers report,
  // or else that of the previous survey.
  const previousClusterId = context.base === null ? null : valueOrSafeChoice(context.base.clusterId, null)
  const clusterId = suppressUnhandledRejection(
    metadata.then((result) => valueOrSafeChoice(result, null)?.clusterId ?? previousClusterId),
  )
  const { zookeeper, view } = await readEnsemble(context, zk, addresses, { members, clusterId })
  const servedMetadata = isKnownTrue(view.quorum) ? valueOrSafeChoice(await metadata, null) : null

  return {
    coordination: known(
      servedMetadata === null
        ? view
        : await checkZooKeeperConsistency(context, zk, view, zookeeper.topics, servedMetadata),
      'ZooKeeper',
    ),
    zookeeper,
  }
}

/** Reads the identity of the platform and the cluster that kdr is connected to. */
const readTargetIdentity = async (context: SurveyContext): Promise<TargetIdentity> => {
  const { platform } = context.ports
  const result = await readInWave(context, 'first', 'platform', (signal) => platform.identity(signal))
  // If the identity cannot be read, it is empty. A run that was started for a certain cluster then refuses to act.
  return result.known ? result.value : (context.base?.target ?? { platform: platform.kind, cluster: '', identity: '' })
}

/** Pings the endpoints. If the whole request fails, each of them counts as silent. */
const readPings = async (
  context: SurveyContext,
  endpoints: readonly string[],
  wave: RequestWave,
): Promise<readonly BrokerPing[]> => {
  if (endpoints.length === 0 || !context.wants('brokers')) return []

  const pings = await readInWave(context, wave, 'ApiVersions', (signal) => context.ports.kafka.ping(endpoints, signal))
  if (pings.known) return pings.value
  return endpoints.map(
    (endpoint): BrokerPing => ({
      endpoint,
      answer: 'silent',
      id: null,
      detail: pings.why,
      ...(pings.code === 'timeout' && { timedOut: true }),
    }),
  )
}

/** Reads the log directories as soon as Metadata has named the brokers. */
const readLogDirs = async (
  context: SurveyContext,
  pendingMetadata: Promise<Known<MetadataView>>,
): Promise<BrokerSources['logDirs']> => {
  if (!context.wants('log-dirs'))
    return new Map(
      (context.base?.brokers.known ? context.base.brokers.value : []).map((broker) => [broker.id, broker.logDirs]),
    )
  const metadata = await pendingMetadata
  const ids = metadata.known ? metadata.value.brokers.map((broker) => broker.id) : []
  if (ids.length === 0) return new Map()
  const result = await readInWave(context, 'second', 'DescribeLogDirs', (signal) =>
    context.ports.kafka.logDirs(ids, signal),
  )
  return result.known ? result.value : new Map(ids.map((id): [number, Known<readonly LogDir[]>] => [id, result]))
}

/** Returns those of the endpoints that are not among the configured ones, which are pinged anyway. */
const listUnconfiguredEndpoints = ({ settings }: SurveyContext, endpoints: readonly string[]): readonly string[] =>
  endpoints.filter((endpoint) => !settings.endpoints.includes(endpoint))

/**
 * Returns the result of the request, or gives up as soon as the quorum is known to be lost. Brokers forward such a
 * request to the controller, so without a quorum it would only time out.
 */
const skipIfQuorumLost = <T>(
  request: Promise<Known<T>>,
  coordination: Promise<Pick<DiscoveryResult, 'coordination'>>,
): Promise<Known<T>> => {
  const lost = coordination.then(({ coordination: result }) =>
    result.known && isKnownFalse(result.value.quorum)
      ? unknown<T>('the quorum is lost', result.value.quorum.by)
      : request,
  )
  return Promise.race([request, lost])
}

const TOPIC_SETTING_CAPABILITIES = ['minIsr', 'uncleanElection'] as const

/**
 * Adds the topic settings that a managed service does not have to its list of lacking features. A service that
 * replicates in its own way may have no min.insync.replicas, for example. kdr can tell only by seeing that no topic has
 * the setting.
 */
const addMissingSettings = (table: ClusterCapabilities, metadata: Known<MetadataView>): ClusterCapabilities => {
  const topics = table.isService && metadata.known ? metadata.value.partitions.topics : []
  const lacking = { ...table.lacking }
  for (const capability of TOPIC_SETTING_CAPABILITIES) {
    const isMissing = ({ [capability]: value }: TopicInfo) => isUnknownBecause(value, 'no-setting')
    if (topics.length > 0 && topics.every(isMissing)) lacking[capability] = 'the topics have no such setting'
  }
  return { ...table, lacking }
}

/**
 * Reads which features of Kafka the cluster lacks. kdr asks only if it has no platform, so that the cluster may be a
 * managed service, or if it reads the contents of topics.
 */
const readCapabilityTable = async (
  context: SurveyContext,
  metadata: Promise<Known<MetadataView>>,
): Promise<Survey['capabilities']> => {
  const { capabilities } = context.ports.kafka
  if (capabilities === undefined || !(context.settings.kafkaOnly === true || context.wants('contents')))
    return context.base?.capabilities
  const table = await readInWave(context, 'second', 'ApiVersions', capabilities)
  // If the request failed, keep the features from the previous survey. Otherwise one timeout would make a managed
  // service look like an ordinary cluster.
  if (!table.known) return context.base?.capabilities ?? table
  return known(addMissingSettings(table.value, await metadata), table.by)
}

/** Sends the first requests of a survey in parallel. The caller has already started `pendingMetadata`. */
export const discoverCluster = async (
  context: SurveyContext,
  pendingMetadata: Promise<Known<MetadataView>>,
): Promise<DiscoveryResult> => {
  const { kafka } = context.ports
  const timeout = context.timeLeft('first')
  const nodes = readNodes(context)

  // The pings are not awaited here. So a hung broker does not delay the second wave of requests to the other brokers.
  const earlyPings = Promise.all([
    readPings(context, context.settings.endpoints, 'first'),
    nodes.then((result) =>
      readPings(context, listUnconfiguredEndpoints(context, listBrokerNodeAddresses(result)), 'second'),
    ),
  ]).then((pings) => pings.flat())
  void suppressUnhandledRejection(earlyPings)
  const logDirs = suppressUnhandledRejection(readLogDirs(context, pendingMetadata))
  const pendingCoordination = readCoordination(context, nodes, pendingMetadata, earlyPings)
  const readReassignments = () =>
    readKnown(context, timeout, 'ListPartitionReassignments', (signal) => kafka.reassigning(signal))
  const [target, members, metadata, coordination, reassigning, groups, connect, capabilities] = await Promise.all([
    readTargetIdentity(context),
    nodes,
    pendingMetadata,
    pendingCoordination,
    readAspect(context, 'reassigning', 'ListPartitionReassignments', () =>
      skipIfQuorumLost(readReassignments(), pendingCoordination),
    ),
    readAspect(context, 'groups', 'ListGroups', () =>
      readKnown(context, timeout, 'ListGroups', (signal) => kafka.groups(signal)),
    ),
    readAspect(context, 'connect', 'Connect', () => readConnect(context, nodes)),
    readCapabilityTable(context, pendingMetadata),
  ])

  const answers = { target, members, metadata, ...coordination, reassigning, groups, connect, capabilities }
  // If the cluster does not offer the request for its quorum, that reason replaces the error of the request.
  const whyQuorumIsHidden =
    context.ports.coordination === null && capabilities !== undefined && findLack({ capabilities }, 'quorum')
  return {
    ...answers,
    ...(whyQuorumIsHidden && { coordination: unknown(whyQuorumIsHidden, 'ApiVersions') }),
    earlyPings,
    logDirs,
  }
}

/**
 * Whether there is a quorum, without which Metadata may be outdated. A managed service does not show its quorum, and is
 * assumed to have one.
 */
const getDiscoveredQuorum = ({ coordination, capabilities }: DiscoveryResult): Known<boolean> => {
  if (coordination.known) return coordination.value.quorum
  return isQuorumHidden({ coordination, ...omitUndefined({ capabilities }) })
    ? known(true, coordination.by)
    : coordination
}

const getMetadataClusterId = (metadata: Known<MetadataView>): Known<string> => {
  if (!metadata.known) return metadata
  const { clusterId, by } = metadata.value
  return clusterId === null ? unknown('Metadata has none', metadata.by) : known(clusterId, `Metadata from ${by}`)
}

/** Returns the cluster id. If those of ZooKeeper and Metadata differ, it is unknown, and the reason names both. */
export const resolveClusterId = (
  { wants, base }: SurveyContext,
  { metadata, coordination }: DiscoveryResult,
): Known<string> => {
  if (!wants('brokers', 'partitions', 'coordination') && base !== null) return base.clusterId

  const fromMetadata = getMetadataClusterId(metadata)
  // If this survey did not ask for Metadata, the cluster id of the previous survey still counts.
  if (!coordination.known || coordination.value.kind !== 'zookeeper')
    return !metadata.known && metadata.code === 'not-asked' ? (base?.clusterId ?? metadata) : fromMetadata
  if (!coordination.value.clusterId.known) return fromMetadata

  const { value: id, by } = coordination.value.clusterId
  if (fromMetadata.known && id !== fromMetadata.value)
    return unknown(
      `ZooKeeper ${id === null ? 'has none' : `says ${id}`}, Metadata says ${fromMetadata.value}`,
      `${by}, ${fromMetadata.by}`,
    )
  return id === null ? unknown('ZooKeeper has none', by) : known(id, by)
}

// The rest of this file reads brokers and partitions from the best source that answers: live brokers, or else the
// znodes or the log of the controllers.

/** Reads the log of the KRaft controllers if they have a quorum and no broker answers. Otherwise returns null. */
const readControllerFallback = async (
  context: SurveyContext,
  discovered: DiscoveryResult,
): Promise<Known<ControllerMetadata> | null> => {
  const isKraft = discovered.coordination.known && discovered.coordination.value.kind === 'kraft'
  if (
    discovered.metadata.known ||
    !isKraft ||
    !isKnownTrue(getDiscoveredQuorum(discovered)) ||
    !context.wants('brokers', 'partitions')
  )
    return null
  return readControllerLog(context, discovered.members)
}

/** Pings the advertised addresses that have not been pinged yet, and builds the brokers from all answers. */
const readBrokers = async (
  context: SurveyContext,
  discovered: DiscoveryResult,
  pendingPartitions: Promise<Survey['partitions']>,
  controllerLog: Promise<Known<ControllerMetadata> | null>,
): Promise<Survey['brokers']> => {
  if (!context.wants('brokers', 'log-dirs')) return context.base?.brokers ?? unknownNotAsked('brokers')

  const registrations = discovered.zookeeper?.registrations ?? null
  const nodeEndpoints = listBrokerNodeAddresses(discovered.members)
  const advertised = listAdvertisedEndpoints({ metadata: discovered.metadata, registrations }, [
    ...context.settings.endpoints,
    ...nodeEndpoints,
  ])
  const unpinged = listUnconfiguredEndpoints(context, advertised).filter(
    (endpoint) => !nodeEndpoints.includes(endpoint),
  )
  const [earlyPings, laterPings, logDirs] = await Promise.all([
    discovered.earlyPings,
    readPings(context, unpinged, 'second'),
    discovered.logDirs,
  ])
  const pings = [...earlyPings, ...laterPings]

  // A quick survey has not read the current ISRs. With KRaft, only they show whether a broker that answers, but that
  // Metadata does not list, is registered.
  const needsFullMetadata =
    context.quick &&
    registrations === null &&
    discovered.metadata.known &&
    hasUnlistedLiveBroker(discovered.members, discovered.metadata.value, pings)
  const brokers = buildSurveyedBrokers({
    members: discovered.members,
    metadata: needsFullMetadata ? await readFullMetadata(context) : discovered.metadata,
    quick: context.quick && !needsFullMetadata,
    registrations,
    quorum: getDiscoveredQuorum(discovered),
    pings,
    logDirs,
    unfenced: await controllerLog.then((log) => log && mapKnown(log, ({ registered }) => registered)),
    // The replica lists from ZooKeeper or the controllers are needed only if no broker has answered Metadata.
    recorded: discovered.metadata.known ? unknownNotAsked('replica lists on record') : await pendingPartitions,
  })

  if (context.wants('brokers') || context.base?.brokers.known !== true) return brokers
  // Only log directories were requested: all other values of the brokers come from the previous survey.
  return mapKnown(context.base.brokers, (all) =>
    all.map((broker) => ({
      ...broker,
      logDirs: logDirs.get(broker.id) ?? unknown('the broker is not listed in Metadata', 'DescribeLogDirs'),
    })),
  )
}

/** Reads the partition table from Metadata, or from the quorum's own records if no broker can answer. */
const readPartitionTable = async (
  context: SurveyContext,
  discovered: DiscoveryResult,
  controllerLog: Promise<Known<ControllerMetadata> | null>,
): Promise<Survey['partitions']> => {
  if (!context.wants('partitions')) return context.base?.partitions ?? unknownNotAsked('Metadata')

  const { metadata, zookeeper } = discovered
  const zk = context.ports.coordination
  const quorum = getDiscoveredQuorum(discovered)
  if (zk === null || zookeeper === null) {
    const recorded = await controllerLog
    return recorded === null
      ? buildPartitionTable({ metadata, quorum, zookeeper: null })
      : toControllerPartitionTable(
          recorded,
          await hasInvalidCertificate(context, discovered.earlyPings, discovered.members),
        )
  }

  const { registrations } = zookeeper
  // If no broker can answer Metadata, because none is registered or kdr refuses an invalid certificate, read the
  // partitions from ZooKeeper. kdr needs their ISRs to choose the order in which the brokers start.
  const isZooKeeperOnlySource = async () =>
    (registrations.known && registrations.value.length === 0) ||
    (await hasInvalidCertificate(context, discovered.earlyPings, discovered.members))
  if (!metadata.known && isKnownTrue(quorum) && (await isZooKeeperOnlySource())) {
    const table = await readZnodePartitionTable(context, zk, zookeeper, discovered.members)
    return table.known ? table : unknown(`${metadata.why}; recorded partitions: ${table.why}`, table.by)
  }

  const persisted = metadata.known ? await readLeaderlessStates(context, zk, metadata.value.partitions) : new Map()
  return buildPartitionTable({ metadata, quorum, zookeeper: { topics: zookeeper.topics, persisted } })
}

/** Reads the brokers and the partition table, given the results of `discoverCluster`. */
export const readBrokersAndPartitions = (
  context: SurveyContext,
  discovered: DiscoveryResult,
): Promise<[Survey['brokers'], Survey['partitions']]> => {
  const controllerLog = suppressUnhandledRejection(readControllerFallback(context, discovered))
  const pendingPartitions = readPartitionTable(context, discovered, controllerLog)
  const withNodeDefaults = pendingPartitions.then(async (table) =>
    table.known && context.wants('partitions')
      ? known(await applyNodeDefaults(context, discovered, table.value), table.by)
      : table,
  )
  return Promise.all([readBrokers(context, discovered, pendingPartitions, controllerLog), withNodeDefaults])
}
