// Builds the partition table of a survey. The table comes from Metadata, but that is not always reliable:
// - Without a quorum, brokers answer from an outdated cache.
// - Metadata hides the topics that kdr's login may not see.
// - Metadata has no ISR for partitions without a leader.
//
// kdr fills such gaps from ZooKeeper or from the log of the KRaft controllers. Where it cannot, the table is unknown.

import { parseJsonObject } from '../collections.ts'
import { errorMessage, hasCode } from '../errors.ts'
import { nameBrokers } from '../model/broker-names.ts'
import {
  isDenied,
  isKnownTrue,
  type Known,
  known,
  mapKnown,
  mayStillCome,
  unknown,
  unknownBecause,
  unknownDueTo,
} from '../model/known.ts'
import { type ClusterNode, findCommonSetting } from '../model/node.ts'
import {
  formatPartition,
  isUnderReplicated,
  NODE_DEFAULT_KEYS,
  type PartitionRow,
  PartitionTable,
  type TopicInfo,
} from '../model/partitions.ts'
import type { Survey, SurveyAspect } from '../model/survey.ts'
import { mapConcurrently } from '../ports/async.ts'
import type { ControllerMetadata, MetadataView, PartialMetadata } from '../ports/kafka.ts'
import type { ZNode, ZooKeeperReader } from '../ports/services.ts'
import { type Millis, minutes } from '../units.ts'
import { readInWave, readKnown, type SurveyContext, unknownNotAsked, type WaveScope } from './requests.ts'
import type { ZooKeeperResponses } from './zookeeper-tree.ts'

/** The longest wait for Metadata, which is that of Kafka's own tools (default.api.timeout.ms). */
const MAX_METADATA_WAIT_MS = minutes(1)

/**
 * The aspects of a survey that need the Metadata of every topic. `brokers` is among them, because a broker that lacks
 * kdr's listener is missing from Metadata's list of brokers and shows only in the ISRs.
 */
const FULL_METADATA_ASPECTS: readonly SurveyAspect[] = [
  'brokers',
  'partitions',
  'logs',
  'lagging',
  'throttles',
  'transactions',
]

/**
 * Whether the survey can reuse the partition table of the previous one (`base`), and so needs only partial Metadata.
 */
export const isPartialSurvey = (aspects: readonly SurveyAspect[], base: Survey | null): boolean =>
  base?.partitions.known === true && !FULL_METADATA_ASPECTS.some((aspect) => aspects.includes(aspect))

/** Returns a function that grants Metadata more time while a broker answers pings, and so is busy rather than dead. */
const extendWhileBrokersAnswer = ({ ports, settings, surveySignal, clock }: SurveyContext, timeout: Millis) => {
  const end = clock.monotonic() + MAX_METADATA_WAIT_MS
  return async (): Promise<Millis> => {
    if (settings.fixed === true || clock.monotonic() >= end) return 0
    const pings = await readKnown({ clock, surveySignal }, timeout / 2, 'ApiVersions', (signal) =>
      ports.kafka.ping(settings.endpoints, signal),
    )
    return pings.known && pings.value.some(({ answer }) => answer === 'ready') ? timeout : 0
  }
}

/** Reads the Metadata of all topics. It waits beyond the timeout as long as a broker answers pings. */
export const readFullMetadata = async (context: SurveyContext): Promise<Known<MetadataView>> => {
  const timeout = context.timeLeft('first')
  const result = await readKnown(
    context,
    timeout,
    'Metadata',
    (signal) => context.ports.kafka.metadata(signal),
    extendWhileBrokersAnswer(context, timeout),
  )
  if (result.known) context.setPartitionCount(result.value.partitions.size)
  return result
}

export const listUnhealthyTopics = (table: PartitionTable): readonly string[] => {
  const names = new Set<string>()
  for (const row of table.rows()) if (row.leader < 0 || isUnderReplicated(row)) names.add(row.topic)
  return [...names]
}

/**
 * Updates the table from partial Metadata. Partitions without a leader keep their old row, because Metadata does not
 * have their last known ISR.
 */
const mergePartialMetadata = (table: PartitionTable, { rows }: PartialMetadata): PartitionTable => {
  const rowsWithLeader = rows.filter(({ leader }) => leader >= 0)
  const updates = PartitionTable.of(table.topics, rowsWithLeader)
  return table.map((row) => updates.find(row) ?? row)
}

/** Reads as much Metadata as the requested aspects need. In a large cluster all of it takes seconds. */
export const readSurveyMetadata = async (context: SurveyContext): Promise<Known<MetadataView>> => {
  const { base, wants, ports } = context
  if (!wants(...FULL_METADATA_ASPECTS, 'log-dirs')) return unknownNotAsked('Metadata')
  if (base?.partitions.known !== true || !context.quick) return readFullMetadata(context)
  const { value: table, by } = base.partitions
  const topics = wants('partitions') ? listUnhealthyTopics(table) : []
  const result = await readInWave(context, 'first', 'Metadata', (signal) => ports.kafka.partialMetadata(topics, signal))
  return mapKnown(result, (partial) => ({
    ...partial,
    partitions: mergePartialMetadata(table, partial),
    complete: { known: true, value: true, by },
  }))
}

/** The content of /brokers/topics/T/partitions/P/state (kafka.zk.TopicPartitionStateZNode). */
type PartitionStateZnode = Pick<PartitionRow, 'leader' | 'leaderEpoch' | 'isr'>

/** Parses the state znode of a partition. Returns null if it lacks the leader, the epoch or the ISR. */
export const parsePartitionState = (data: Buffer): PartitionStateZnode | null => {
  const value = JSON.parse(data.toString('utf8')) as { leader?: unknown; leader_epoch?: unknown; isr?: unknown }
  const { leader, leader_epoch: leaderEpoch, isr } = value
  if (typeof leader !== 'number' || typeof leaderEpoch !== 'number' || !Array.isArray(isr)) return null
  return { leader, leaderEpoch, isr: isr.filter((id): id is number => typeof id === 'number') }
}

export const readPartitionState = async (
  zk: ZooKeeperReader,
  topic: string,
  partition: number | string,
  signal: AbortSignal,
): Promise<PartitionStateZnode | null> => {
  const node = await zk.get(`/brokers/topics/${topic}/partitions/${partition}/state`, signal)
  return node === null ? null : parsePartitionState(node.data)
}

/** Reads ZooKeeper's state of the partitions that Metadata shows without a leader. Unreadable ones are omitted. */
export const readLeaderlessStates = async (
  context: WaveScope,
  zk: ZooKeeperReader,
  table: PartitionTable,
): Promise<ReadonlyMap<string, PartitionStateZnode>> => {
  const timeout = context.timeLeft('second')
  const states = new Map<string, PartitionStateZnode>()
  const leaderless = Array.from(table.rows()).filter((row) => row.leader < 0)
  await readKnown(context, timeout, 'znodes', (signal) =>
    mapConcurrently(leaderless, PARTITION_ZNODE_CONCURRENCY, async (row) => {
      const state = signal.aborted ? null : await readPartitionState(zk, row.topic, row.partition, signal)
      if (state !== null) states.set(formatPartition(row), state)
    }),
  )
  return states
}

/**
 * Gives a partition without a leader its ISR from ZooKeeper. Without a stored state it has no known ISR, which is
 * expressed by null as its eligible leader replicas (`elr`, see src/model/partitions.ts).
 */
const applyZnodeState = (row: PartitionRow, persisted: ReadonlyMap<string, PartitionStateZnode>): PartitionRow => {
  if (row.leader >= 0) return row
  const state = persisted.get(formatPartition(row))
  return state === undefined ? { ...row, elr: null } : { ...row, ...state, elr: [], lastKnownElr: [] }
}

/**
 * Takes the partition table from the controllers' log. A broker that they still consider alive may still lead its
 * partitions, so the table is unknown until its session ends.
 */
export const toControllerPartitionTable = (
  controllerLog: Known<ControllerMetadata>,
  hasExpiredCertificate = false,
): Known<PartitionTable> => {
  if (!controllerLog.known) return controllerLog
  const { registered, partitions, by } = controllerLog.value
  const source = `the log of controller ${by}; no broker answers`
  // Brokers with an expired certificate stay registered, so waiting would show nothing newer.
  if (registered.length > 0 && !hasExpiredCertificate)
    return unknown(`no broker answers, and the controllers still consider ${nameBrokers(registered)} alive`, source)
  return known(partitions, source)
}

interface PartitionSources {
  readonly metadata: Known<MetadataView>
  readonly quorum: Known<boolean>
  /** What kdr has read from ZooKeeper, or null if the cluster has none. */
  readonly zookeeper: {
    readonly topics: Known<readonly string[]>
    /** The state znodes of the partitions without a leader, by partition name. */
    readonly persisted: ReadonlyMap<string, PartitionStateZnode>
  } | null
}

/** Returns why Metadata may lack topics, or null if it is proven complete, by itself or by ZooKeeper's list. */
const explainHiddenTopics = ({ zookeeper }: PartitionSources, view: MetadataView): string | null => {
  if (view.complete.known) return null
  if (zookeeper === null || !zookeeper.topics.known) return view.complete.why
  const shown = new Set(view.partitions.topics.map((topic) => topic.name))
  const hidden = zookeeper.topics.value.filter((topic) => !shown.has(topic))
  return hidden.length === 0
    ? null
    : `${hidden.length} topics are in ZooKeeper but not in Metadata (${hidden.slice(0, 3).join(', ')})`
}

/** Builds the table from Metadata. It is unknown without a quorum, or if topics may be hidden. */
export const buildPartitionTable = (sources: PartitionSources): Known<PartitionTable> => {
  const { metadata, quorum, zookeeper } = sources
  if (!metadata.known) return metadata
  const by = `Metadata from ${metadata.value.by}`
  if (!isKnownTrue(quorum)) {
    const why = 'Metadata may be out of date, because kdr cannot tell whether there is a quorum'
    return unknownDueTo(quorum, why, by)
  }
  const hidden = explainHiddenTopics(sources, metadata.value)
  if (hidden !== null) {
    const why = `topics may be hidden: ${hidden}`
    const isTransient = mayStillCome(metadata.value.complete) || (zookeeper !== null && mayStillCome(zookeeper.topics))
    if (isTransient) return unknown(why, by)
    return { ...unknownBecause('hidden-topics', why, by), ...(isDenied(metadata.value.complete) && { isDenied: true }) }
  }
  if (zookeeper === null) return known(metadata.value.partitions, by)
  const table = metadata.value.partitions.map((row) => applyZnodeState(row, zookeeper.persisted))
  return known(table, `${by}, znodes for partitions without a leader`)
}

// The rest of this file reads the partition table from ZooKeeper, for a cluster without any live broker: replica
// assignments, the stored leader and ISR, and the stored settings. Paths and JSON are as in kafka.zk.ZkData.

const ZNODE_SOURCE = 'znodes; no broker answers'
const PARTITION_ZNODE_CONCURRENCY = 32

type ZnodeConfig = Readonly<Record<string, unknown>>

const parseRequiredZnode = (node: ZNode | null, path: string): ZnodeConfig => {
  const value = parseJsonObject(node?.data ?? null)
  if (value === null) throw new Error(`${path} does not exist`)
  return value
}

const readZnodeConfig = async (zk: ZooKeeperReader, path: string, signal: AbortSignal): Promise<ZnodeConfig> => {
  const node = await zk.get(path, signal)
  return node === null ? {} : ((parseRequiredZnode(node, path)['config'] ?? {}) as ZnodeConfig)
}

/** Dynamic settings of the brokers, of all of them or of a single one. */
interface DynamicBrokerConfigs {
  readonly defaults: ZnodeConfig
  /** Keys that are set for a single broker. They take precedence over the default for all brokers. */
  readonly single: ReadonlySet<string>
}

/** The settings that apply to topics without their own. */
interface TopicConfigDefaults {
  readonly dynamic: Known<DynamicBrokerConfigs>
  readonly members: Known<readonly ClusterNode[]>
}

const KAFKA_DEFAULTS: Readonly<Record<string, string>> = {
  'unclean.leader.election.enable': 'false',
  'min.insync.replicas': '1',
}

/**
 * Returns the topic's own setting, or else the dynamic default of the brokers, or else the common value of all their
 * configuration files.
 */
const resolveTopicSetting = (
  key: string,
  topicConfig: ZnodeConfig,
  { dynamic, members: nodes }: TopicConfigDefaults,
): Known<string> => {
  const topicValue = topicConfig[key]
  if (typeof topicValue === 'string') return known(topicValue, ZNODE_SOURCE)
  if (!dynamic.known)
    return unknown(
      `${key} is not set for the topic, and the dynamic defaults of the brokers could not be read: ${dynamic.why}`,
      dynamic.by,
    )

  const { defaults, single: singleBrokerKeys } = dynamic.value
  if (singleBrokerKeys.has(key))
    return unknown(`${key} is set in ZooKeeper for single brokers, and no broker answers`, ZNODE_SOURCE)

  const value = defaults[key]
  if (typeof value === 'string') return known(value, ZNODE_SOURCE)
  const fallback = KAFKA_DEFAULTS[key]
  if (fallback === undefined)
    return unknown(`${key} is not set in ZooKeeper, and no broker answers to show its configuration file`, ZNODE_SOURCE)
  const file = findCommonSetting(nodes, 'broker', key, fallback)
  return file.known ? file : unknown(`${key} is not set in ZooKeeper, no broker answers, and ${file.why}`, ZNODE_SOURCE)
}

/** Whether it is certain that ZooKeeper has no value for the topic, so that each broker uses that of its file. */
const isLeftToFiles = (key: string, topicConfig: ZnodeConfig, { dynamic }: TopicConfigDefaults): boolean =>
  dynamic.known && !(key in topicConfig) && !(key in dynamic.value.defaults) && !dynamic.value.single.has(key)

/** Reads one topic's settings and partitions from its znodes. `live` has the ids of the registered brokers. */
const readZnodeTopic = async (
  zk: ZooKeeperReader,
  name: string,
  defaults: TopicConfigDefaults,
  live: ReadonlySet<number>,
  signal: AbortSignal,
) => {
  const path = `/brokers/topics/${name}`
  const [znode, topicConfig] = await Promise.all([
    zk.get(path, signal),
    readZnodeConfig(zk, `/config/topics/${name}`, signal),
  ])
  const { partitions, topic_id: id } = parseRequiredZnode(znode, path)
  const assignments = Object.entries((partitions ?? {}) as Record<string, readonly number[]>)
  const rows = await mapConcurrently(
    assignments,
    PARTITION_ZNODE_CONCURRENCY,
    async ([index, replicas]): Promise<PartitionRow> => {
      const state = await readPartitionState(zk, name, index, signal)
      const row = { topic: name, partition: Number(index), replicas }
      if (state === null) return { ...row, leader: -1, leaderEpoch: -1, isr: [], elr: null, lastKnownElr: null }
      // ZooKeeper still names the last leader if no controller was left to change it. So check that the leader is
      // alive.
      return { ...row, ...state, leader: live.has(state.leader) ? state.leader : -1, elr: [], lastKnownElr: [] }
    },
  )

  const info: TopicInfo = {
    name,
    id: typeof id === 'string' ? id : null,
    internal: name.startsWith('__'),
    minIsr: mapKnown(resolveTopicSetting('min.insync.replicas', topicConfig, defaults), Number),
    uncleanElection: mapKnown(
      resolveTopicSetting('unclean.leader.election.enable', topicConfig, defaults),
      (value) => value === 'true',
    ),
    leftToNodes: NODE_DEFAULT_KEYS.filter((key) => isLeftToFiles(key, topicConfig, defaults)),
    cleanupPolicy: resolveTopicSetting('cleanup.policy', topicConfig, defaults),
  }
  return { info, rows }
}

const DEFAULT_BROKER_ZNODE = '<default>'

/**
 * Reads the brokers' dynamic settings. With zookeeper.set.acl only brokers may read these znodes, while the others are
 * readable for everyone (ZkData.SensitiveRootPaths).
 */
const readBrokerConfigZnodes = async (
  zk: ZooKeeperReader,
  signal: AbortSignal,
): Promise<Known<DynamicBrokerConfigs>> => {
  try {
    const names = ((await zk.children('/config/brokers', signal)) ?? []).filter((name) => name !== DEFAULT_BROKER_ZNODE)
    const [defaults, ...single] = await Promise.all(
      [DEFAULT_BROKER_ZNODE, ...names].map((name) => readZnodeConfig(zk, `/config/brokers/${name}`, signal)),
    )
    return known({ defaults: defaults ?? {}, single: new Set(single.flatMap((own) => Object.keys(own))) }, ZNODE_SOURCE)
  } catch (error) {
    if (hasCode(error, 'zookeeper-no-auth')) return unknown(errorMessage(error), ZNODE_SOURCE)
    throw error
  }
}

/**
 * Reads the table from the znodes. It is unknown if any part could not be read, except the brokers' dynamic defaults.
 */
export const readZnodePartitionTable = (
  context: WaveScope,
  zk: ZooKeeperReader,
  responses: ZooKeeperResponses,
  nodes: Survey['members'],
): Promise<Known<PartitionTable>> =>
  readInWave(context, 'second', ZNODE_SOURCE, async (signal) => {
    if (!responses.topics.known) throw new Error(responses.topics.why)
    if (!responses.registrations.known) throw new Error(responses.registrations.why)
    const live = new Set(responses.registrations.value.map(({ id }) => id))
    const defaults = { dynamic: await readBrokerConfigZnodes(zk, signal), members: nodes }
    const topics = await mapConcurrently(responses.topics.value, PARTITION_ZNODE_CONCURRENCY, (name) =>
      readZnodeTopic(zk, name, defaults, live, signal),
    )
    return PartitionTable.of(
      topics.map(({ info }) => info),
      topics.flatMap(({ rows }) => rows),
    )
  })
