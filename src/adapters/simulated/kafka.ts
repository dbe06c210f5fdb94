// Answers kdr's Kafka requests from the simulated cluster: Metadata, the quorum, settings, elections, and test writes
// to kdr's own topics. As in Kafka, Metadata keeps returning the old state while the cluster has no quorum.
//
// A `Known` answer names its source, which the code calls `by`. `call` and its variants (port-calls.ts) run one request
// of kdr, under a name by which a test can make it hang. `record` notes a change that kdr has made, for tests to check.

import { compact, pick } from '../../collections.ts'
import type { ErrorCode } from '../../error-codes.ts'
import { KdrError } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import { collectBatchLimits } from '../../model/client-limits.ts'
import {
  ALLOW_EVERYONE_KEY,
  computeCoordinatorPartition,
  OFFSETS_TOPIC,
  showsLoadMarker,
} from '../../model/contents.ts'
import { isFenceMarker } from '../../model/fence-acls.ts'
import { type Known, known, unknown, unknownBecause } from '../../model/known.ts'
import {
  formatPartition,
  isProbeTopic,
  MIN_ISR_KEY,
  type OngoingReassignment,
  type PartitionRow,
  PartitionTable,
  type TopicInfo,
  UNCLEAN_ELECTION_KEY,
} from '../../model/partitions.ts'
import type { GroupInfo, LogDir } from '../../model/survey.ts'
import type {
  BrokerPing,
  ConfigValues,
  ControllerMetadata,
  KafkaProbe,
  KafkaReader,
  KafkaWriter,
  MetadataView,
  PartialMetadata,
  ProducersResult,
  QuorumState,
  TopicPartition,
} from '../../ports/kafka.ts'
import { reachesLeader } from './addresses.ts'
import type { SimCluster } from './cluster.ts'
import {
  appendToLeader,
  clearSimElr,
  createSimTopic,
  deleteSimTopic,
  electSimLeader,
  excludeIds,
  findSharedUnclean,
  isUncleanAllowed,
  reassignSimPartition,
  reconcileCluster,
  simKafkaError,
} from './controller.ts'
import { findSimCoordinatorError } from './coordinators.ts'
import { SIM_DISK_BYTES } from './disks.ts'
import {
  connectToAnyBroker,
  findConnectError,
  handleFetch,
  handleListOffsets,
  handleOffsetForEpoch,
  readFromSimLeader,
  requestEach,
  SIM_CLIENT_TIMEOUT_MS,
  SIM_REQUEST_TIMEOUT_MS,
  waitForAppend,
  waitForClientTimeout,
  waitForSimState,
} from './kafka-client.ts'
import { appendLog, getSecondLogDir, getSimDataDir } from './lifecycle.ts'
import { CLEANER_STARTED_LOG, OPEN_FILES_LOG } from './log-lines.ts'
import type { SimPortContext } from './port-calls.ts'
import { FIRST_FETCH_DELAY_MS } from './quorum.ts'
import { describeSimGroup } from './registry.ts'
import {
  getAdvertisedAddress,
  isActiveInQuorum,
  isInSecondLogDir,
  isSilentToKdr,
  type SimNode,
  type SimPartition,
  type SimRecordInput,
  type SimTopic,
} from './state.ts'
import { listOpenProducers, listSimTransactions } from './transactions.ts'

const toSimTopicInfo = (cluster: SimCluster, topic: SimTopic, answering: SimNode, by: string): TopicInfo => ({
  name: topic.name,
  id: topic.id,
  internal: topic.internal,
  minIsr: known(Number(topic.configs.get('min.insync.replicas') ?? '1'), by),
  minIsrCapped: topic.capped,
  uncleanElection: known(isUncleanAllowed(cluster, topic, answering), by),
  leftToNodes: findSharedUnclean(cluster, topic) === undefined ? [UNCLEAN_ELECTION_KEY] : [],
  cleanupPolicy: known(topic.configs.get('cleanup.policy') ?? 'delete', by),
  isTiered: topic.configs.get('remote.storage.enable') === 'true',
  ...collectBatchLimits(topic.configs),
  // A restore marks a topic with a special setting while it is still loading the topic's records.
  ...(showsLoadMarker(topic.configs) && { isLoading: true }),
})

const toSimPartitionRow = ({
  topic,
  index,
  leader,
  epoch,
  replicas,
  isr,
  elr,
  lastKnownElr,
}: SimPartition): PartitionRow => ({
  topic: topic.name,
  partition: index,
  leader,
  leaderEpoch: epoch,
  replicas,
  isr,
  elr,
  lastKnownElr,
})

const buildSimPartitionTable = (
  cluster: SimCluster,
  answering: SimNode,
  by: string,
  hidden: readonly string[] = [],
): PartitionTable =>
  PartitionTable.of(
    [...cluster.topics.values()]
      .filter(({ name }) => !hidden.includes(name))
      .map((topic) => toSimTopicInfo(cluster, topic, answering, by)),
    [...cluster.partitions()].filter(({ topic }) => !hidden.includes(topic.name)).map(toSimPartitionRow),
  )

const buildMetadata = (cluster: SimCluster, answering: SimNode): MetadataView => {
  const by = `Metadata from ${answering.address}`
  const brokers = cluster.announced.flatMap((id) => {
    const node = cluster.broker(id)
    return node === undefined ? [] : [{ id, endpoint: getAdvertisedAddress(node), rack: node.rack }]
  })
  return {
    clusterId: cluster.clusterId,
    // With KRaft, Metadata names an arbitrary broker as the controller. -1 means that there is none.
    controllerId: cluster.mode === 'zookeeper' ? (cluster.controller ?? -1) : (cluster.announced[0] ?? -1),
    brokers,
    partitions: buildSimPartitionTable(cluster, answering, by, cluster.hooks.hiddenTopics),
    complete:
      cluster.hooks.hiddenTopics.length === 0
        ? known(true, by)
        : unknownBecause('refused', 'kdr may not describe every topic', by),
    by: answering.address,
  }
}

const filterMetadata = (view: MetadataView, topics: readonly string[]): PartialMetadata => ({
  ...pick(view, ['clusterId', 'controllerId', 'brokers', 'by']),
  rows: topics.flatMap((topic) => [...view.partitions.rowsOf(topic)]),
})

const INITIAL_METADATA_RECORDS = 1000n
/**
 * Returns how many metadata records an idle quorum writes in `durationMs`: one every 500 ms
 * (metadata.max.idle.interval.ms).
 */
const countIdleRecords = (durationMs: number): bigint => BigInt(Math.floor(durationMs / 500))

/** Answers DescribeQuorum. Returns null with ZooKeeper, and throws `no-quorum-leader` if no controller leads. */
const describeQuorum = (cluster: SimCluster): QuorumState | null => {
  if (cluster.mode === 'zookeeper') return null
  const { leader, epoch, voters: nodes, emptied, emptiedAt, electedAt } = cluster.ensemble
  if (leader === null)
    throw new KdrError('no controller of the quorum leads', {
      code: 'no-quorum-leader',
      hint: advise`see ${kdrNext('diagnose')}`,
    })

  // A quorum that has lost its data (`emptied`) has begun a new log at offset 0.
  const end = emptied
    ? countIdleRecords(cluster.time.now() - emptiedAt)
    : INITIAL_METADATA_RECORDS + countIdleRecords(cluster.time.now())

  // A voter that has stopped fetching lacks a few records. Kafka reports -1 for one that has never fetched.
  const voters = nodes.map((node) => {
    const sinceLastFetch = cluster.ensemble.lastFetchAgo(node)
    const fetchedOffset = sinceLastFetch === 0 ? end : end - 60n
    const logEndOffset = sinceLastFetch === null ? -1n : fetchedOffset
    return { id: node.id, logEndOffset, lastFetchAgo: sinceLastFetch, lastCaughtUpAgo: sinceLastFetch }
  })

  // Brokers appear as observers a moment after a leader's election. A leader that has lost its log refuses their
  // fetches.
  const fetching =
    emptied || cluster.time.now() < electedAt + FIRST_FETCH_DELAY_MS
      ? []
      : cluster.brokers.filter((node) => node.state === 'running' && !node.combined && reachesLeader(cluster, node))
  const observers = fetching.map(({ id }) => ({ id, logEndOffset: end, lastFetchAgo: 0, lastCaughtUpAgo: 0 }))
  return { leaderId: leader, leaderEpoch: epoch, highWatermark: end - 1n, voters, observers }
}

/**
 * Returns the offset of the last metadata record that the brokers have applied. It stops rising when the quorum loses
 * its data.
 */
const getMetadataOffset = ({ ensemble, time }: SimCluster): bigint =>
  INITIAL_METADATA_RECORDS + countIdleRecords(ensemble.emptied ? ensemble.emptiedAt : time.now()) - 1n

/**
 * Returns one of these controllers that answers. Throws `no-quorum-leader` if none does, or if the quorum has no
 * leader.
 */
const connectToController = (cluster: SimCluster, controllers: readonly string[]): SimNode => {
  const { leader, nodes } = cluster.ensemble
  const found = nodes.find((node) => controllers.includes(node.address) && isActiveInQuorum(node))
  if (found === undefined || leader === null)
    throw new KdrError('no controller answered', { code: 'no-quorum-leader', hint: advise`see ${kdrNext('diagnose')}` })
  return found
}

const readControllerMetadata = (cluster: SimCluster, controllers: readonly string[]): ControllerMetadata => {
  const answering = connectToController(cluster, controllers)
  const { address: by } = answering
  if (cluster.ensemble.emptied) return { partitions: PartitionTable.of([], []), registered: [], by }
  return {
    partitions: buildSimPartitionTable(cluster, answering, `the log of controller ${by}`),
    registered: cluster.announced,
    by,
  }
}

/**
 * Simulates an ApiVersions request to one broker, which is `ready`, has `refused` the connection, or stays `silent`.
 */
const pingBroker = async (cluster: SimCluster, endpoint: string, signal: AbortSignal): Promise<BrokerPing> => {
  const node = cluster.brokers.find((broker) => broker.address === endpoint)
  const isListening = node?.state === 'paused' || node?.serving === true
  if (node === undefined || !(isListening || node.isHiddenFromKdr))
    return { endpoint, answer: 'refused', id: null, detail: `connect ECONNREFUSED ${endpoint}` }
  if (node.refusing?.cause === 'certificate')
    return {
      endpoint,
      answer: 'silent',
      id: null,
      detail: 'certificate has expired',
      certificateExpiredAt: node.refusing.since,
    }
  if (node.refusing?.cause === 'open-files' && node.state === 'running') appendLog(cluster, node, OPEN_FILES_LOG)
  if (isSilentToKdr(node) || node.refusing !== undefined || cluster.hooks.pingIsLost()) {
    await waitForClientTimeout(cluster, signal)
    return { endpoint, answer: 'silent', id: null, detail: 'no answer to ApiVersions in time', timedOut: true }
  }
  return { endpoint, answer: 'ready', id: node.id, detail: 'answered ApiVersions' }
}

/** Describes a log directory. Kafka reports no sizes for one that has failed. */
const toLogDir = (path: string, failed: boolean): LogDir =>
  failed
    ? { path, error: 'KAFKA_STORAGE_ERROR', usableBytes: null, totalBytes: null }
    : { path, error: null, usableBytes: SIM_DISK_BYTES.usable, totalBytes: SIM_DISK_BYTES.total }

const describeSimLogDirs = async (
  cluster: SimCluster,
  id: number,
  signal: AbortSignal,
  withPartitions = false,
): Promise<Known<readonly LogDir[]>> => {
  const by = `DescribeLogDirs from broker ${id}`
  const problem = await findConnectError(cluster, id, signal)
  const node = cluster.broker(id)
  if (problem !== null || node === undefined) return unknown(problem ?? 'no such broker', by)
  const dirs = [
    toLogDir(getSimDataDir(node), cluster.hooks.hasFailedDir(id)),
    toLogDir(getSecondLogDir(node), node.secondLogDir.offline),
  ]
  const { logDirs } = cluster.options
  const listPartitions = (at: number) =>
    [...cluster.partitions()]
      .filter((each) => each.replicas.includes(id) && (logDirs === 1 || isInSecondLogDir(each) === (at === 1)))
      .map(({ topic, index }) => `${topic.name}-${index}`)
  return known(
    dirs
      .slice(0, logDirs)
      .map((dir, at) => (withPartitions ? { ...dir, partitions: new Set(listPartitions(at)) } : dir)),
    by,
  )
}

const listReassignments = (cluster: SimCluster): readonly OngoingReassignment[] =>
  [...cluster.partitions()].flatMap(({ topic, index, replicas, moving }) => {
    if (moving === null) return []
    return [
      {
        topic: topic.name,
        partition: index,
        replicas,
        adding: excludeIds(moving.to, moving.from),
        removing: excludeIds(moving.from, moving.to),
      },
    ]
  })

/** Returns the effective values of `keys` for a topic or broker: its overrides, or else the defaults. */
const describeConfigs = async (
  cluster: SimCluster,
  type: 'topic' | 'broker',
  name: string,
  keys: readonly string[],
  signal: AbortSignal,
) => {
  const by = `DescribeConfigs of ${name}`
  const problem = type === 'broker' ? await findConnectError(cluster, Number(name), signal) : null
  const overrides = findConfigs(cluster, type, name)
  if (problem !== null || overrides === undefined)
    return unknown<ConfigValues>(problem ?? 'UNKNOWN_TOPIC_OR_PARTITION', by)

  const fileConfigs: Readonly<Record<string, string>> = {
    ...DEFAULT_CONFIGS,
    ...(cluster.security.acls === null ? {} : AUTHORIZER_CONFIGS),
    ...cluster.hooks.files,
  }
  // Brokers have other names for the retention of topics.
  const findDefault = (key: string) =>
    cluster.getBrokerConfigs('')?.get(key.startsWith('retention.') ? `log.${key}` : key)
  // Kafka reports allow.everyone.if.no.acl.found only if the broker's file sets it.
  const knownKeys = keys.filter((key) => key !== ALLOW_EVERYONE_KEY || key in fileConfigs)
  return known(
    new Map(knownKeys.map((key) => [key, overrides.get(key) ?? findDefault(key) ?? fileConfigs[key] ?? null])),
    by,
  )
}

/** Answers for the unclean election setting only: the simulated nodes differ in no other. */
const describeTopicOnNode = (
  cluster: SimCluster,
  endpoint: string,
  name: string,
  keys: readonly string[],
): ConfigValues => {
  const broker = cluster.brokers.find((node) => getAdvertisedAddress(node) === endpoint && cluster.isUp(node.id))
  const controllers = cluster.mode === 'kraft' ? cluster.ensemble.nodes : []
  const node = broker ?? controllers.find((each) => each.address === endpoint && isActiveInQuorum(each))
  if (node === undefined) throw new KdrError(`connect ECONNREFUSED ${endpoint}`, { code: 'broker-refused' })
  const topic = cluster.topics.get(name)
  if (topic === undefined) throw simKafkaError('UNKNOWN_TOPIC_OR_PARTITION', `cannot describe ${name}`)
  const values = new Map([...topic.configs, [UNCLEAN_ELECTION_KEY, String(isUncleanAllowed(cluster, topic, node))]])
  return new Map([...values].filter(([key]) => keys.includes(key)))
}

const findConfigs = (cluster: SimCluster, type: string, name: string) =>
  type === 'topic' ? cluster.topics.get(name)?.configs : cluster.getBrokerConfigs(name)

const DEFAULT_CONFIGS: Readonly<Record<string, string>> = {
  'unclean.leader.election.enable': 'false',
  'min.insync.replicas': '1',
  'cleanup.policy': 'delete',
  'retention.ms': '604800000',
  'delete.retention.ms': '86400000',
  'authorizer.class.name': '',
}
const AUTHORIZER_CONFIGS = { 'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer' }

const describeSimProducers = async (
  cluster: SimCluster,
  at: TopicPartition,
  signal: AbortSignal,
): Promise<ProducersResult> => {
  const read = (partition: SimPartition) =>
    known(listOpenProducers(cluster, partition), `DescribeProducers from broker ${partition.leader}`)
  return { topic: at.topic, partition: at.partition, producers: await readFromSimLeader(cluster, at, signal, read) }
}

/** Throws unless every broker that Metadata lists answers. */
const connectToAllBrokers = async (
  cluster: SimCluster,
  what: string,
  code: ErrorCode,
  signal: AbortSignal,
): Promise<void> => {
  const [problem] = compact(await Promise.all(cluster.announced.map((id) => findConnectError(cluster, id, signal))))
  if (problem !== undefined) throw new KdrError(`${what}: ${problem}`, { code })
}

/** Lists the groups that this broker coordinates, because it leads their partition of `__consumer_offsets`. */
const listCoordinatedGroups = (cluster: SimCluster, broker: number): readonly GroupInfo[] => {
  const partitions = cluster.topics.get(OFFSETS_TOPIC)?.partitions ?? []
  return [...cluster.groups]
    .filter(([id]) => partitions[computeCoordinatorPartition(id, partitions.length)]?.leader === broker)
    .map(([id, { state, protocolType }]) => ({ id, state, ...(protocolType === 'streams' && { protocolType }) }))
}

export const createSimKafkaReader = ({ cluster, call, callBroker }: SimPortContext): KafkaReader => ({
  ping: (endpoints, signal) =>
    call('kafka.ping', signal, () => Promise.all(endpoints.map((endpoint) => pingBroker(cluster, endpoint, signal)))),
  metadata: (signal) => callBroker('kafka.metadata', signal, (broker) => buildMetadata(cluster, broker)),
  partialMetadata: (topics, signal) =>
    callBroker('kafka.glance', signal, (broker) => filterMetadata(buildMetadata(cluster, broker), topics)),
  logDirs: (brokers, signal, options) =>
    call('kafka.logDirs', signal, () =>
      requestEach(brokers, (id) => describeSimLogDirs(cluster, id, signal, options?.withPartitions)),
    ),
  quorum: (controllers, signal) =>
    call('kafka.quorum', signal, async () => {
      if (controllers === null) await connectToAnyBroker(cluster, signal)
      else connectToController(cluster, controllers)
      return describeQuorum(cluster)
    }),
  metadataOffset: (endpoint, signal) =>
    call('kafka.metadataOffset', signal, async () => {
      const { answer, detail } = await pingBroker(cluster, endpoint, signal)
      if (answer !== 'ready')
        throw new KdrError(detail, { code: answer === 'silent' ? 'broker-silent' : 'broker-refused' })
      return cluster.mode === 'kraft' ? getMetadataOffset(cluster) : null
    }),
  controllerMetadata: (controllers, signal) =>
    call('kafka.onRecord', signal, async () => readControllerMetadata(cluster, controllers)),
  offsets: (question, partitions, signal) =>
    call(
      'kafka.offsets',
      signal,
      () => Promise.all(partitions.map((at, index) => handleListOffsets(cluster, question, at, index, signal))),
      question.kind === 'local-start' ? 0 : undefined,
    ),
  endOfEpoch: (partitions, signal) =>
    call('kafka.endOfEpoch', signal, () =>
      Promise.all(partitions.map((at) => handleOffsetForEpoch(cluster, at, signal))),
    ),
  reassigning: (signal) =>
    callBroker('kafka.reassigning', signal, async () => {
      if (!(await waitForSimState(cluster, SIM_CLIENT_TIMEOUT_MS, signal, () => cluster.hasActiveController)))
        throw new KdrError('no controller listed the reassignments', { code: 'no-controller' })
      return listReassignments(cluster)
    }),
  configs: (type, names, keys, signal) =>
    callBroker('kafka.configs', signal, () =>
      requestEach(names, (name) => describeConfigs(cluster, type, name, keys, signal)),
    ),
  topicConfigsOnNode: (endpoint, topic, keys, signal) =>
    call('kafka.topicConfigsOnNode', signal, () => describeTopicOnNode(cluster, endpoint, topic, keys), 0),
  producers: (partitions, signal) =>
    call('kafka.producers', signal, () =>
      Promise.all(partitions.map((at) => describeSimProducers(cluster, at, signal))),
    ),
  transactions: (signal) =>
    callBroker('kafka.transactions', signal, async () => {
      await connectToAllBrokers(
        cluster,
        'not every coordinator listed its transactions',
        'transactions-incomplete',
        signal,
      )
      return listSimTransactions(cluster)
    }),
  // A fence marker is an ACL by which kdr recognises the DENY ACLs that a restore has set.
  fenceMarkers: (signal) =>
    callBroker('kafka.fenceMarkers', signal, ({ address }) =>
      known([...(cluster.security.acls?.values() ?? [])].filter(isFenceMarker), `DescribeAcls from ${address}`),
    ),
  quotas: (signal) =>
    callBroker('kafka.quotas', signal, ({ address }) =>
      known([...cluster.security.quotas.values()], `DescribeClientQuotas from ${address}`),
    ),
  groups: (signal) =>
    callBroker('kafka.groups', signal, async () => {
      await connectToAllBrokers(cluster, 'not every broker listed its groups', 'groups-incomplete', signal)
      return [...cluster.groups].map(([id, { state }]) => ({ id, state }))
    }),
  coordinatorGroups: (endpoint, signal) =>
    call('kafka.coordinatorGroups', signal, async () => {
      const by = `ListGroups from ${endpoint}`
      const { id, detail } = await pingBroker(cluster, endpoint, signal)
      return id === null
        ? unknown(detail, by)
        : known({ groups: listCoordinatedGroups(cluster, id), isLoading: false }, by)
    }),
  committedOffsets: (endpoint, groups, signal) =>
    call('kafka.committedOffsets', signal, () => {
      const readOffsets = (group: string) => [...(cluster.groups.get(group)?.offsets.values() ?? [])]
      return new Map(groups.map((group) => [group, known(readOffsets(group), `OffsetFetch from ${endpoint}`)]))
    }),
  coordinatorErrors: (endpoint, kind, ids, signal) => {
    const ask = async () => {
      const id = cluster.brokers.find((node) => getAdvertisedAddress(node) === endpoint)?.id ?? -1
      const problem = await findConnectError(cluster, id, signal)
      if (problem !== null) throw new KdrError(problem, { code: 'broker-unreachable' })
      return ids.map((each) => findSimCoordinatorError(cluster, id, kind, each))
    }
    return call('kafka.coordinatorErrors', signal, ask, 0)
  },
  describeGroup: (group, signal) => callBroker('kafka.describeGroup', signal, () => describeSimGroup(cluster, group)),
  fetch: (at, offset, options, signal) =>
    call('kafka.fetch', signal, () => handleFetch(cluster, at, offset, options, signal)),
  close: async () => undefined,
})

/** Throws `not-a-canary` unless the topic is one of kdr's own, whose names begin with `__kdr_`. */
const assertProbeTopic = (topic: string): void => {
  if (!isProbeTopic(topic)) throw new KdrError(`${topic} is not a topic of kdr`, { code: 'not-a-canary' })
}

/** Appends with acks=all, and returns the base offset. Throws like a producer that does not retry. */
export const produceSimRecords = async (
  cluster: SimCluster,
  at: TopicPartition,
  inputs: readonly SimRecordInput[],
  signal: AbortSignal,
): Promise<bigint> => {
  const what = `cannot produce to ${at.topic}-${at.partition}`
  const partition = cluster.partition(at.topic, at.partition)
  if (partition === undefined || partition.leader < 0)
    throw new KdrError(`${what}: the partition has no leader`, { code: 'no-leader' })

  const leader = cluster.broker(partition.leader)
  if (leader !== undefined && isSilentToKdr(leader)) {
    await waitForSimState(cluster, SIM_REQUEST_TIMEOUT_MS, signal, () => !isSilentToKdr(leader))
    throw new KdrError(`${what}: broker ${leader.id} did not answer in time`, { code: 'broker-silent' })
  }
  if (!cluster.isUp(partition.leader) || leader?.misadvertised === true || leader?.refusing !== undefined)
    throw new KdrError(`${what}: broker ${partition.leader} refused the connection`, { code: 'broker-refused' })
  if (partition.topic.configs.get('max.message.bytes') === '0') throw simKafkaError('MESSAGE_TOO_LARGE', what)

  const pending = appendToLeader(cluster, partition, inputs)
  const status = await waitForAppend(cluster, pending, signal)
  if (status === 'waiting') throw simKafkaError('REQUEST_TIMED_OUT', what)
  if (status !== 'acknowledged') throw status
  cluster.acknowledge(partition, pending.records)
  return BigInt(pending.records[0]?.offset ?? cluster.getLog(pending.leader, partition).end)
}

/** Applies changes to a map of settings. A null value deletes its setting. */
export const applyConfigChanges = (
  configs: Map<string, string>,
  changes: Readonly<Record<string, string | null>>,
): void => {
  for (const [key, value] of Object.entries(changes)) {
    if (value === null) configs.delete(key)
    else configs.set(key, value)
  }
}

/** Returns the functions with which kdr tests the cluster. They refuse any topic that is not kdr's own. */
export const createSimKafkaProbe = ({ cluster, call, callController, record }: SimPortContext): KafkaProbe => ({
  createTopic: async (name, assignments, configs, signal) => {
    assertProbeTopic(name)
    const create = () => {
      createSimTopic(cluster, { name, assignments, configs })
      record('create-topic', name)
    }
    await callController('probe.createTopic', `cannot create ${name}`, signal, create, cluster.random.between(40, 120))
  },
  deleteTopic: async (name, signal) => {
    assertProbeTopic(name)
    const remove = () => {
      deleteSimTopic(cluster, name)
      record('delete-topic', name)
    }
    await callController('probe.deleteTopic', `cannot delete ${name}`, signal, remove, cluster.random.between(20, 60))
  },
  produce: async (at, records, signal) => {
    assertProbeTopic(at.topic)
    return call('probe.produce', signal, () => produceSimRecords(cluster, at, records, signal))
  },
})

export const createSimKafkaWriter = ({ cluster, call, callController, record }: SimPortContext): KafkaWriter => ({
  append: (at, records, signal) =>
    call('kafka.append', signal, async () => {
      const base = await produceSimRecords(cluster, at, records, signal)
      record('append', `${at.topic}-${at.partition}`)
      return base
    }),
  electLeaders: (kind, partitions, signal) =>
    callController('kafka.electLeaders', 'cannot elect leaders', signal, () => {
      const refused = new Map<string, string>()
      for (const at of partitions) {
        const name = `${at.topic}-${at.partition}`
        const error = electSimLeader(cluster, kind, cluster.partition(at.topic, at.partition))
        if (error !== null) refused.set(name, error)
        else record('elect', `${kind} ${name}`)
      }
      reconcileCluster(cluster)
      return refused
    }),
  alterConfigs: (resource, changes, signal) =>
    callController('kafka.alterConfigs', `cannot change ${resource.type} ${resource.name}`, signal, () => {
      const configs = findConfigs(cluster, resource.type, resource.name)
      if (configs === undefined)
        throw simKafkaError('UNKNOWN_TOPIC_OR_PARTITION', `cannot change ${resource.type} ${resource.name}`)
      const minIsr = configs.get(MIN_ISR_KEY)
      applyConfigChanges(configs, changes)
      // Kafka records a topic's setting only if its value changes, and a default for the brokers in any case.
      if (resource.type === 'broker' && MIN_ISR_KEY in changes) clearSimElr(cluster.topics.values())
      else if (configs.get(MIN_ISR_KEY) !== minIsr) clearSimElr(compact([cluster.topics.get(resource.name)]))
      // A broker restarts its log cleaner when one of the cleaner's settings changes.
      if ('log.cleaner.backoff.ms' in changes) cluster.broker(Number(resource.name))?.log.push(CLEANER_STARTED_LOG)
      record('alter-configs', resource.name)
      reconcileCluster(cluster)
    }),
  abortTransaction: (at, { producerId }, signal) =>
    call('kafka.abortTransaction', signal, async () => {
      const lookup = await readFromSimLeader(cluster, at, signal, (partition) => known(partition, 'Metadata'))
      if (!lookup.known) throw new KdrError(`${formatPartition(at)}: ${lookup.why}`, { code: 'no-leader' })
      if (cluster.hanging.get(lookup.value)?.producerId === producerId) cluster.hanging.delete(lookup.value)
      record('abort', formatPartition(at))
    }),
  reassign: (moves, signal) =>
    callController('kafka.reassign', 'cannot reassign partitions', signal, () => {
      const refused = new Map<string, string>()
      for (const { topic, partition, replicas } of moves) {
        const name = `${topic}-${partition}`
        const error = reassignSimPartition(cluster, cluster.partition(topic, partition), replicas)
        if (error !== null) refused.set(name, error)
        else record('reassign', `${name} ${replicas?.join() ?? 'cancelled'}`)
      }
      reconcileCluster(cluster)
      return refused
    }),
})
