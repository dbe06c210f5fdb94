// Implements, on the simulated cluster, the Kafka requests with which a backup reads and a restore writes.
//
// `call` and its variants (port-calls.ts) run one request of kdr, under a name by which a test can make it hang.
// `record` notes a change that kdr has made, for tests to check. An answer is wrapped in `known` together with its
// source, which the code calls `by`.

import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import {
  computeCoordinatorPartition,
  isGroupRunning,
  OFFSETS_TOPIC,
  SHARE_GROUP_PROTOCOL,
  toAclKey,
} from '../../model/contents.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type {
  GroupOffset,
  GroupOffsets,
  KafkaRestoreReader,
  KafkaRestoreWriter,
  NewTopic,
  TopicListing,
  TopicMetadata,
} from '../../ports/kafka-backup.ts'
import { addSimAcls, addSimQuotas, addSimScramUser, listSimPermissions, type SimCluster } from './cluster.ts'
import {
  addSimPartitions,
  assignRoundRobin,
  createSimTopic,
  deleteSimTopic,
  getSimHighWatermark,
  reconcileCluster,
  replicateToIsr,
  simKafkaError,
} from './controller.ts'
import { refusesSimGroups } from './coordinators.ts'
import { applyConfigChanges } from './kafka.ts'
import {
  connectToBroker,
  findConnectError,
  SIM_REQUEST_TIMEOUT_MS,
  waitForSimController,
  waitForSimState,
} from './kafka-client.ts'
import type { SimPortContext } from './port-calls.ts'
import { fetchSimBatches, produceSimBatches } from './record-batches.ts'
import type { SimTopic } from './state.ts'

const TOPIC_NAME_PATTERN = /^(?!\.{1,2}$)[\w.-]{1,249}$/

/** Returns why the controller would refuse a new topic, or null if it would accept it. */
const validateNewTopic = (cluster: SimCluster, { name, partitions, replicationFactor }: NewTopic): string | null => {
  if (!TOPIC_NAME_PATTERN.test(name)) return `INVALID_TOPIC_EXCEPTION: Topic name is invalid: ${name}`
  if (cluster.topics.has(name)) return `TOPIC_ALREADY_EXISTS: Topic '${name}' already exists.`
  if (partitions < 1) return 'INVALID_PARTITIONS: Number of partitions must be larger than 0.'
  const live = cluster.brokers.filter(({ id }) => cluster.isLive(id)).length
  if (replicationFactor < 1 || replicationFactor > live)
    return (
      `INVALID_REPLICATION_FACTOR: Unable to replicate the partition ${replicationFactor} time(s): ` +
      `only ${live} broker(s) are registered.`
    )
  return null
}

const assignAndCreateTopic = (
  cluster: SimCluster,
  { name, partitions, replicationFactor, configs }: NewTopic,
): void => {
  const live = cluster.brokers.map(({ id }) => id).filter((id) => cluster.isLive(id))
  createSimTopic(cluster, {
    name,
    // Start at a different broker for each topic, so that the leaders are spread.
    assignments: assignRoundRobin(live, partitions, replicationFactor, cluster.topics.size),
    configs,
  })
}

/** Creates topics, and returns the reason for each that was refused, by name. */
const createTopics = (
  { cluster, record }: SimPortContext,
  topics: readonly NewTopic[],
): ReadonlyMap<string, string> => {
  const refused = new Map<string, string>()
  for (const topic of topics) {
    const why = validateNewTopic(cluster, topic)
    if (why === null) {
      assignAndCreateTopic(cluster, topic)
      record('create-topic', topic.name)
    } else refused.set(topic.name, why)
  }
  return refused
}

const createPartitions = ({ cluster, record }: SimPortContext, counts: ReadonlyMap<string, number>) => {
  const refused = new Map<string, string>()
  const live = cluster.brokers.map(({ id }) => id).filter((id) => cluster.isLive(id))
  for (const [name, count] of counts) {
    const topic = cluster.topics.get(name)
    if (topic === undefined) refused.set(name, 'UNKNOWN_TOPIC_OR_PARTITION')
    else if (count <= topic.partitions.length) refused.set(name, 'INVALID_PARTITIONS')
    else {
      const assignments = assignRoundRobin(live, count, topic.partitions[0]?.replicas.length ?? 1)
      addSimPartitions(cluster, topic, assignments.slice(topic.partitions.length))
      record('create-partitions', name)
    }
  }
  reconcileCluster(cluster)
  return refused
}

/**
 * Waits until the partition has a leader that answers, and returns the partition. Otherwise it throws the error that a
 * real client would.
 */
const waitForLeader = async (
  cluster: SimCluster,
  { topic, partition: index }: TopicPartition,
  what: string,
  signal: AbortSignal,
) => {
  const partition = cluster.partition(topic, index)
  if (partition === undefined) throw simKafkaError('UNKNOWN_TOPIC_OR_PARTITION', what)
  if (!(await waitForSimState(cluster, SIM_REQUEST_TIMEOUT_MS, signal, () => partition.leader >= 0)))
    throw new KdrError(`${what}: no leader`, { code: 'no-leader' })
  await connectToBroker(cluster, partition.leader, what, signal)
  return partition
}

/** Deletes the records of a partition before an offset, as DeleteRecords does. -1 stands for the high watermark. */
const deleteRecords = async (
  { cluster, record }: SimPortContext,
  row: TopicPartition & { readonly before: bigint },
  signal: AbortSignal,
): Promise<void> => {
  const what = `cannot delete records of ${formatPartition(row)}`
  const partition = await waitForLeader(cluster, row, what, signal)
  if (!(partition.topic.configs.get('cleanup.policy') ?? 'delete').includes('delete'))
    throw simKafkaError('POLICY_VIOLATION', what)

  const end = getSimHighWatermark(cluster, partition)
  const before = row.before === -1n ? end : Number(row.before)
  if (before < 0 || before > end) throw simKafkaError('OFFSET_OUT_OF_RANGE', what)

  const log = cluster.getLog(partition.leader, partition)
  log.startAt(Math.max(log.start, before), cluster.now)
  replicateToIsr(cluster, partition)
  record('delete-records', `${formatPartition(row)} before ${before}`)
  cluster.notifyWatchers()
}

/** Throws `api-not-offered` in ZooKeeper mode. The simulation is Kafka 3.5 in that mode, and Kafka 4 with KRaft. */
const requireKafka4 = ({ mode }: SimCluster, what: string): void => {
  if (mode === 'zookeeper') throw new KdrError(`this version of Kafka has no ${what}`, { code: 'api-not-offered' })
}

/** Stores the offsets of a consumer group or share group. As in Kafka, the group must have no members. */
const commitOffsets = async (
  { cluster, record }: SimPortContext,
  group: string,
  offsets: readonly GroupOffset[],
  protocolType: '' | typeof SHARE_GROUP_PROTOCOL,
  signal: AbortSignal,
): Promise<void> => {
  const what = `cannot commit offsets for group ${group}`
  const isShare = protocolType === SHARE_GROUP_PROTOCOL
  if (isShare) requireKafka4(cluster, 'share groups')

  // Kafka creates `__consumer_offsets` when the first client asks for a coordinator.
  if (!cluster.topics.has(OFFSETS_TOPIC)) {
    await waitForSimController(cluster, what, signal)
    const replicationFactor = Math.min(3, cluster.announced.length)
    assignAndCreateTopic(cluster, {
      name: OFFSETS_TOPIC,
      partitions: 5,
      replicationFactor,
      configs: { 'cleanup.policy': 'compact' },
    })
  }
  const partitions = cluster.topics.get(OFFSETS_TOPIC)?.partitions.length ?? 1
  await waitForLeader(
    cluster,
    { topic: OFFSETS_TOPIC, partition: computeCoordinatorPartition(group, partitions) },
    what,
    signal,
  )

  const groupState = cluster.groups.get(group) ?? {
    state: 'Empty',
    protocolType,
    offsets: new Map<string, GroupOffset>(),
  }
  if (isShare !== (groupState.protocolType === SHARE_GROUP_PROTOCOL)) throw simKafkaError('GROUP_ID_NOT_FOUND', what)
  if (groupState.state !== 'Empty' && groupState.state !== 'Dead') throw simKafkaError('UNKNOWN_MEMBER_ID', what)
  const unknownPartition = offsets.find((row) => cluster.partition(row.topic, row.partition) === undefined)
  if (unknownPartition !== undefined)
    throw simKafkaError(
      'UNKNOWN_TOPIC_OR_PARTITION',
      `cannot commit the offset of ${formatPartition(unknownPartition)} for group ${group}`,
    )

  groupState.state = 'Empty'
  for (const { topic, partition, offset, metadata } of offsets)
    groupState.offsets.set(formatPartition({ topic, partition }), {
      topic,
      partition,
      offset,
      leaderEpoch: -1,
      metadata: metadata ?? '',
    })
  cluster.groups.set(group, groupState)
  record('commit-offsets', group)
}

/** Returns the writes of a restore. Some of them need the controller, and the others the leaders of partitions. */
export const createSimRestoreWriter = (context: SimPortContext): KafkaRestoreWriter => {
  const { cluster, call, callBroker, callController, record } = context
  return {
    createTopics: (topics, signal) =>
      callController('restore.createTopics', 'cannot create topics', signal, () => createTopics(context, topics)),
    createPartitions: (counts, signal) =>
      callController('restore.createPartitions', 'cannot add partitions', signal, () =>
        createPartitions(context, counts),
      ),
    alterTopics: (changes, signal) =>
      callController('restore.alterTopics', 'cannot change topics', signal, () => {
        const refused = new Map<string, string>()
        for (const [name, configs] of changes) {
          const topic = cluster.topics.get(name)
          if (topic === undefined) refused.set(name, 'UNKNOWN_TOPIC_OR_PARTITION')
          else {
            applyConfigChanges(topic.configs, configs)
            record('alter-configs', name)
          }
        }
        reconcileCluster(cluster)
        return refused
      }),
    deleteTopics: (topics, signal) =>
      callController('restore.deleteTopics', 'cannot delete topics', signal, () => {
        for (const topic of topics) if (deleteSimTopic(cluster, topic)) record('delete-topic', topic)
      }),
    deleteRecords: (rows, signal) =>
      callBroker('restore.deleteRecords', signal, async () => {
        for (const row of rows) await deleteRecords(context, row, signal)
      }),
    createAcls: (bindings, signal) =>
      callController('restore.createAcls', 'cannot create ACLs', signal, () => {
        if (bindings.length === 0) return
        if (cluster.security.acls === null) throw simKafkaError('SECURITY_DISABLED', 'cannot create ACLs')
        addSimAcls(cluster.security.acls, bindings)
        record('create-acls', `${bindings.length}`)
      }),
    deleteAcls: (bindings, signal) =>
      callController('restore.deleteAcls', 'cannot delete ACLs', signal, () => {
        for (const acl of bindings) cluster.security.acls?.delete(toAclKey(acl))
      }),
    alterQuotas: (quotas, signal) =>
      callController('restore.alterQuotas', 'cannot set quotas', signal, () => {
        addSimQuotas(cluster.security.quotas, quotas)
        if (quotas.length > 0) record('alter-quotas', `${quotas.length}`)
      }),
    setScramUser: (login, signal) =>
      callController('restore.setScramUser', `cannot create user ${login.user}`, signal, () => {
        addSimScramUser(cluster.security, login)
        record('set-scram-user', login.user)
      }),
    commitOffsets: (group, offsets, signal) =>
      callBroker('restore.commitOffsets', signal, () => commitOffsets(context, group, offsets, '', signal)),
    setShareGroupOffsets: (group, offsets, signal) =>
      callBroker('restore.setShareGroupOffsets', signal, () =>
        commitOffsets(context, group, offsets, SHARE_GROUP_PROTOCOL, signal),
      ),
    alterClientSettings: ({ type, name, configs }, signal) =>
      callController('restore.alterClientSettings', `cannot change ${type} ${name}`, signal, () => {
        requireKafka4(cluster, `settings for ${type} ${name}`)
        const key = `${type} ${name}`
        cluster.clientSettings.set(key, {
          type,
          name,
          configs: { ...cluster.clientSettings.get(key)?.configs, ...configs },
        })
        record('alter-configs', key)
      }),
    producer: (signal) =>
      callBroker('restore.producer', signal, () => {
        cluster.lastProducer += 1n
        return { id: cluster.lastProducer, epoch: 0 }
      }),
    produceRaw: (rows, signal) =>
      call('restore.produceRaw', signal, async () => {
        const stored = await produceSimBatches(cluster, rows, signal)
        for (const row of stored) if (row.error === null) record('produce', formatPartition(row))
        return stored
      }),
  }
}

const toBackupTopic = ({ name, id, internal, partitions }: SimTopic): TopicMetadata => ({
  name,
  id,
  internal,
  partitions: partitions.map(({ index, replicas, isr, leader, epoch }) => ({
    partition: index,
    replicas,
    isr,
    leader,
    leaderEpoch: epoch,
  })),
})

const describeSimTopics = (cluster: SimCluster, names: readonly string[] | null, by: string): TopicListing => ({
  clusterId: cluster.clusterId,
  brokers: cluster.announced.flatMap((id) => {
    const node = cluster.broker(id)
    return node === undefined ? [] : [{ id, endpoint: node.address, rack: node.rack }]
  }),
  topics: [...cluster.topics.values()].filter(({ name }) => names === null || names.includes(name)).map(toBackupTopic),
  missing: (names ?? [])
    .filter((topic) => !cluster.topics.has(topic))
    .map((topic) => ({ topic, error: 'UNKNOWN_TOPIC_OR_PARTITION' })),
  complete: known(true, `Metadata from ${by}`),
})

/**
 * Returns the committed offsets of a group. Kafka reports an unknown group as Dead. A share group's offsets are read
 * with another request.
 */
const toSimGroupOffsets = (cluster: SimCluster, group: string): GroupOffsets => {
  const { state, protocolType, offsets } = cluster.groups.get(group) ?? {
    state: 'Dead',
    protocolType: '',
    offsets: new Map(),
  }
  return { group, state, protocolType, offsets: protocolType === SHARE_GROUP_PROTOCOL ? [] : [...offsets.values()] }
}

/**
 * Returns the offsets of these groups, or of all groups for null. Throws `groups-incomplete` unless all their
 * coordinators answer.
 */
const readSimGroupOffsets = async (
  cluster: SimCluster,
  groups: readonly string[] | null,
  signal: AbortSignal,
): Promise<readonly GroupOffsets[]> => {
  const partitions = cluster.topics.get(OFFSETS_TOPIC)?.partitions ?? []
  const coordinatorPartitions =
    groups === null || partitions.length === 0
      ? partitions
      : groups.flatMap((group) => partitions[computeCoordinatorPartition(group, partitions.length)] ?? [])
  for (const partition of new Set(coordinatorPartitions)) {
    const why =
      partition.leader < 0 ? 'the partition has no leader' : await findConnectError(cluster, partition.leader, signal)
    if (why !== null)
      throw new KdrError(`cannot read the groups in ${OFFSETS_TOPIC}-${partition.index}: ${why}`, {
        code: 'groups-incomplete',
      })
    if (refusesSimGroups(cluster, partition))
      throw new KdrError(`cannot read the groups in ${OFFSETS_TOPIC}-${partition.index}: its leader refuses them`, {
        code: 'groups-incomplete',
      })
  }
  return [...(groups ?? cluster.groups.keys())].sort().map((group) => toSimGroupOffsets(cluster, group))
}

/** Lists the names of the groups whose coordinators answer. */
const listSimGroupNames = async (cluster: SimCluster, signal: AbortSignal): Promise<readonly string[]> => {
  const partitions = cluster.topics.get(OFFSETS_TOPIC)?.partitions ?? []
  const names: string[] = []
  for (const name of [...cluster.groups.keys()].sort()) {
    const leader = partitions[computeCoordinatorPartition(name, partitions.length)]?.leader ?? -1
    if (partitions.length === 0 || (leader >= 0 && (await findConnectError(cluster, leader, signal)) === null))
      names.push(name)
  }
  return names
}

const listShareGroupOffsets = ({ groups }: SimCluster) =>
  new Map(
    [...groups]
      .filter(([, { protocolType }]) => protocolType === SHARE_GROUP_PROTOCOL)
      .map(([group, { offsets }]) => [group, known([...offsets.values()], 'DescribeShareGroupOffsets')]),
  )

const describeOverrides = (cluster: SimCluster, name: string, by: string): Known<Map<string, string>> => {
  const overrides = cluster.topics.get(name)?.configs
  return overrides === undefined ? unknown('UNKNOWN_TOPIC_OR_PARTITION', by) : known(new Map(overrides), by)
}

/** Lists the dynamic settings of each broker that has any. The broker `null` stands for the defaults of all brokers. */
const listBrokerSettings = (cluster: SimCluster) =>
  [null, ...cluster.announced]
    .map((broker) => ({ broker, configs: Object.fromEntries(cluster.getBrokerConfigs(String(broker ?? '')) ?? []) }))
    .filter(({ configs }) => Object.keys(configs).length > 0)

export const createSimBackupReader = ({ cluster, call, callBroker }: SimPortContext): KafkaRestoreReader => ({
  topics: (names, signal) =>
    callBroker('backup.topics', signal, ({ address }) => describeSimTopics(cluster, names, address)),
  topicOverrides: (names, signal) =>
    callBroker(
      'backup.topicOverrides',
      signal,
      ({ address }) =>
        new Map(names.map((name) => [name, describeOverrides(cluster, name, `DescribeConfigs from ${address}`)])),
    ),
  acls: (signal) =>
    callBroker('backup.acls', signal, ({ address }) =>
      known([...(cluster.security.acls?.values() ?? [])], `DescribeAcls from ${address}`),
    ),
  quotas: (signal) =>
    callBroker('backup.quotas', signal, ({ address }) =>
      known([...cluster.security.quotas.values()], `DescribeClientQuotas from ${address}`),
    ),
  scramUsers: (signal) =>
    callBroker('backup.scramUsers', signal, ({ address }) =>
      known(cluster.security.users, `DescribeUserScramCredentials from ${address}`),
    ),
  brokerSettings: (signal) =>
    callBroker('backup.brokerSettings', signal, () => known(listBrokerSettings(cluster), 'DescribeConfigs')),
  groupOffsets: (groups, signal) =>
    callBroker('backup.groupOffsets', signal, () => readSimGroupOffsets(cluster, groups, signal)),
  runningGroups: (signal) =>
    callBroker('backup.runningGroups', signal, () =>
      [...cluster.groups]
        .filter(([, found]) => isGroupRunning(found))
        .map(([group, { topics = [] }]) => ({ group, clients: [], topics, patterns: [] })),
    ),
  shareGroupOffsets: (signal) => callBroker('backup.shareGroupOffsets', signal, () => listShareGroupOffsets(cluster)),
  clientSettings: (_, signal) =>
    callBroker('backup.clientSettings', signal, () => known([...cluster.clientSettings.values()], 'DescribeConfigs')),
  delegationTokens: (signal) =>
    callBroker('backup.delegationTokens', signal, () => known(cluster.delegationTokens, 'DescribeDelegationToken')),
  features: (signal) => callBroker('backup.features', signal, () => known(cluster.features, 'ApiVersions')),
  groupNames: (signal) => callBroker('backup.groupNames', signal, () => listSimGroupNames(cluster, signal)),
  principal: async () => listSimPermissions(cluster.security, [], [], 'the login').principal,
  authorizedOperations: (names, groups, signal) =>
    callBroker('backup.permits', signal, ({ address }) =>
      listSimPermissions(cluster.security, names, groups, `Metadata from ${address}`),
    ),
  validateTopics: (topics, signal) =>
    callBroker(
      'backup.judgeTopics',
      signal,
      () =>
        new Map(topics.flatMap((topic) => compact([validateNewTopic(cluster, topic)]).map((why) => [topic.name, why]))),
    ),
  fetchRaw: (at, offset, options, signal) =>
    call('backup.fetchRaw', signal, () => fetchSimBatches(cluster, at, offset, options.maxBytes, signal)),
})
