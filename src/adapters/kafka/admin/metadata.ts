// Reads topics and partitions with Metadata requests: the table of all partitions, the topics for a backup, or a few
// named topics. Metadata omits topics that kdr may not describe, so this file also checks that none is hidden. A value
// that cannot be read is unknown, never assumed.

import { randomBytes } from 'node:crypto'
import { inChunks, unique } from '../../../collections.ts'
import { errorMessage, onCode, unlessAborted } from '../../../errors.ts'
import { toMissingSetting } from '../../../model/capabilities.ts'
import { collectBatchLimits, TOPIC_BATCH_LIMITS } from '../../../model/client-limits.ts'
import { LOAD_MARKER_KEYS, showsLoadMarker } from '../../../model/contents.ts'
import { type Known, known, unknown, unknownBecause } from '../../../model/known.ts'
import {
  MIN_ISR_KEY,
  NODE_DEFAULT_KEYS,
  type PartitionRow,
  PartitionTable,
  type TopicInfo,
  UNCLEAN_ELECTION_KEY,
} from '../../../model/partitions.ts'
import type { BrokerMetadata, MetadataView, PartialMetadata } from '../../../ports/kafka.ts'
import type { TopicListing } from '../../../ports/kafka-backup.ts'
import {
  type ClusterClient,
  countMetadataPartitions,
  type RequestLane,
  type SourcedMetadata,
} from '../connection/cluster.ts'
import { readOrUnknown, unknownKafkaError } from '../connection/failures.ts'
import { DescribeConfigs, DescribeTopicPolicies, type TopicPoliciesResult } from '../messages/configs.ts'
import {
  DescribeTopicPartitions,
  type ElrPartition,
  formatBrokerEndpoint,
  Metadata,
  type MetadataBroker,
  type MetadataPartition,
  type MetadataResponse,
  type MetadataTopic,
} from '../messages/metadata.ts'
import { DescribeQuorum } from '../messages/quorum.ts'
import { DescribeTopicAcls, type TopicAclPattern } from '../messages/security.ts'
import { DescribeLogDirs } from '../messages/topics.ts'
import {
  formatKafkaError,
  getKafkaErrorName,
  LEADER_NOT_AVAILABLE,
  SECURITY_DISABLED,
} from '../protocol/error-codes.ts'
import type { ResponseOf } from '../protocol/message.ts'
import { readCapabilities } from './capabilities.ts'

const SAMPLES_PER_REQUEST = 1000
/**
 * The error codes that show that the principal may describe a topic: it exists (0), does not exist (3), has no leader
 * (5), or has an invalid name (17).
 */
const AUTHORIZED_ERROR_CODES = [0, 3, 5, 17]

/**
 * Returns sample names that cover every combination of ACLs. If the principal may describe all samples, it may describe
 * any name. The samples are:
 * - the name of each literal ACL
 * - each ACL prefix followed by `random`, which stands for all names with that longest prefix
 * - `random` alone, which stands for all other names (`*`, super users, allow.everyone.if.no.acl.found)
 */
export const buildAclSampleNames = (patterns: readonly TopicAclPattern[], random: string): readonly string[] => [
  ...new Set([
    random,
    ...patterns
      .filter(({ name, prefixed }) => prefixed || name !== '*')
      .map(({ name, prefixed }) => (prefixed ? name + random : name)),
  ]),
]

/** Returns the first name that the principal may not describe, or null if it may describe all. */
const findForbiddenName = async (
  cluster: ClusterClient,
  endpoint: string,
  names: readonly string[],
  signal: AbortSignal,
): Promise<string | null> => {
  for (const page of inChunks(names, SAMPLES_PER_REQUEST)) {
    const { topics } = await cluster.request(endpoint, 'read', Metadata, page, signal)
    const allowed = new Set(
      topics.filter((topic) => AUTHORIZED_ERROR_CODES.includes(topic.error)).map((topic) => topic.name),
    )
    const forbidden = page.find((name) => !allowed.has(name))
    if (forbidden !== undefined) return forbidden
  }
  return null
}

/**
 * Checks that Metadata has listed every topic on the brokers' disks. DescribeLogDirs also shows topics that are hidden
 * from this principal, but needs DESCRIBE on the cluster.
 */
const compareWithLogDirs = async (
  cluster: ClusterClient,
  { answer }: SourcedMetadata,
  signal: AbortSignal,
): Promise<Known<true>> => {
  const source = 'DescribeLogDirs from every broker'
  const listed = new Set(answer.topics.map((topic) => topic.name))
  const findProblem = async (broker: MetadataBroker): Promise<string | null> => {
    const { error, dirs } = await cluster.request(formatBrokerEndpoint(broker), 'disk', DescribeLogDirs, 'all', signal)
    if (error !== 0) return `broker ${broker.id}: ${formatKafkaError(error)}`
    const hidden = dirs.flatMap((dir) => dir.topics).find((topic) => !listed.has(topic))
    return hidden === undefined
      ? null
      : `broker ${broker.id} has topic ${hidden} on its disk, but this principal may not describe it`
  }
  const problems = await Promise.all(
    answer.brokers.map((broker) => findProblem(broker).catch(unlessAborted(signal, errorMessage))),
  )
  const problem = problems.find((text) => text !== null)
  return problem == null ? known(true, source) : unknown(problem, source)
}

/**
 * Kafka's own authorizers. They store every rule as an ACL, so an empty list from them means that there are no rules.
 * The last entry is the name that AclAuthorizer had up to Kafka 2.8.
 */
const BUILT_IN_AUTHORIZERS: ReadonlySet<string | null | undefined> = new Set([
  'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  'kafka.security.authorizer.AclAuthorizer',
  'kafka.security.auth.SimpleAclAuthorizer',
])
const AUTHORIZER_KEY = 'authorizer.class.name'

/**
 * Returns whether a broker's configuration names one of Kafka's own authorizers. It is false if kdr cannot read that.
 */
export const hasBuiltInAuthorizer = async (
  cluster: ClusterClient,
  { answer, by }: SourcedMetadata,
  signal: AbortSignal,
): Promise<boolean> => {
  const broker = answer.brokers.find((one) => formatBrokerEndpoint(one) === by) ?? answer.brokers[0]
  if (broker === undefined) return false
  const request = { type: 'broker' as const, names: [`${broker.id}`], keys: [AUTHORIZER_KEY] }
  const [configs] = await cluster
    .request(formatBrokerEndpoint(broker), 'read', DescribeConfigs, request, signal)
    .catch(unlessAborted(signal, () => []))
  return BUILT_IN_AUTHORIZERS.has(configs?.values.get(AUTHORIZER_KEY))
}

/** Stands in for the response of a broker that does not offer DescribeAcls. */
const NO_ACL_REQUEST = { error: -1, patterns: [] }

/**
 * Proves that Metadata has left out no topic, or returns why that cannot be proved. Metadata silently omits topics that
 * the principal may not describe.
 *
 * 1. Without an authorizer, nothing is hidden.
 * 2. If kdr can read all topic ACLs, it tests sample names that cover them.
 * 3. Otherwise it compares the topics with those on the brokers' disks.
 * 4. A managed service may show neither ACLs nor disks. There kdr tests whether it may describe a topic with a random
 *    name.
 */
const proveNoTopicHidden = (
  cluster: ClusterClient,
  metadata: SourcedMetadata,
  signal: AbortSignal,
): Promise<Known<true>> =>
  readOrUnknown(`DescribeAcls from ${metadata.by}`, signal, async (source) => {
    const { error, patterns } = await cluster
      .request(metadata.by, 'read', DescribeTopicAcls, null, signal)
      .catch(onCode(NO_ACL_REQUEST, 'api-not-offered'))
    if (error === SECURITY_DISABLED) return known(true, source)

    // Another authorizer may store its rules elsewhere and list none: then the list proves nothing.
    const aclsComplete = error === 0 && (patterns.length > 0 || (await hasBuiltInAuthorizer(cluster, metadata, signal)))
    if (!aclsComplete) {
      const onDisks = await compareWithLogDirs(cluster, metadata, signal)
      if (onDisks.known) return onDisks
      const { lacking } = await readCapabilities(cluster, signal)
      // DescribeAcls and DescribeLogDirs need the same permission.
      const refusal =
        getKafkaErrorName(error) === 'CLUSTER_AUTHORIZATION_FAILED' && ({ code: 'refused', isDenied: true } as const)
      // Go on to the sample names only if the cluster shows its disks to no client. If kdr merely lacks the permission
      // for the disks or the ACLs, nothing is proved.
      if (lacking.logDirs === undefined) return { ...onDisks, ...refusal }
      if (error !== 0 && lacking.acls === undefined) return { ...unknown(formatKafkaError(error), source), ...refusal }
    }

    const forbidden = await findForbiddenName(
      cluster,
      metadata.by,
      buildAclSampleNames(patterns, randomBytes(12).toString('hex')),
      signal,
    )
    if (forbidden === null) return known(true, source)
    const why = `this principal may not describe topics such as ${forbidden}, so Metadata may hide topics`
    return unknownBecause('refused', why, source)
  })

// The partition table: one Metadata response, completed with effective settings, eligible leader replicas, and the
// proof that no topic is hidden.

export const CLEANUP_POLICY_CONFIG = 'cleanup.policy'
export const TIERING_CONFIG = 'remote.storage.enable'
const POLICY_KEYS = unique([
  MIN_ISR_KEY,
  UNCLEAN_ELECTION_KEY,
  CLEANUP_POLICY_CONFIG,
  TIERING_CONFIG,
  ...TOPIC_BATCH_LIMITS.map(({ key }) => key),
  ...LOAD_MARKER_KEYS,
])
const TOPICS_PER_METADATA_REQUEST = 1000

const FETCH_API_KEY = 1
/**
 * Identifies Kafka 3.7 and later, which caps min ISR at the number of replicas (KAFKA-15583). Fetch v16 (KIP-951) came
 * with the same release.
 */
const FETCH_VERSION_OF_3_7 = 16

/** The settings of a topic that matter for a recovery, such as its min ISR. This file calls them policies. */
export type TopicPolicies = Omit<TopicInfo, 'name' | 'id' | 'internal'>

const unknownPolicies = (why: string, source: string): TopicPolicies => ({
  minIsr: unknown(why, source),
  uncleanElection: unknown(why, source),
  cleanupPolicy: unknown(why, source),
})

const parsePolicies = (answer: TopicPoliciesResult, source: string, minIsrCapped: boolean): TopicPolicies => {
  const unread = answer.error !== 0 && unknownKafkaError(answer.error, source, answer.message)
  if (unread) return { minIsr: unread, uncleanElection: unread, cleanupPolicy: unread }
  const minIsr = Number(answer.values.get(MIN_ISR_KEY) ?? Number.NaN)
  const unclean = answer.values.get(UNCLEAN_ELECTION_KEY)
  const cleanup = answer.values.get(CLEANUP_POLICY_CONFIG)
  const tiering = answer.values.get(TIERING_CONFIG)
  return {
    minIsrCapped,
    leftToNodes: NODE_DEFAULT_KEYS.filter((key) => !answer.shared.includes(key)),
    ...(tiering != null && { isTiered: tiering === 'true' }),
    ...collectBatchLimits(answer.values),
    // A restore marks a topic in its settings for as long as it loads records into it.
    ...(showsLoadMarker(answer.values) && { isLoading: true }),
    minIsr: Number.isInteger(minIsr) ? known(minIsr, source) : toMissingSetting(MIN_ISR_KEY, source),
    uncleanElection:
      unclean === 'true' || unclean === 'false'
        ? known(unclean === 'true', source)
        : toMissingSetting(UNCLEAN_ELECTION_KEY, source),
    cleanupPolicy: cleanup ? known(cleanup, source) : toMissingSetting(CLEANUP_POLICY_CONFIG, source),
  }
}

/**
 * Reads the effective settings of topics, and returns a function that looks them up. With ZooKeeper, the broker reads
 * them from there, so they are unknown while it is down.
 */
export const readTopicPolicies = async (
  cluster: ClusterClient,
  endpoint: string,
  topics: readonly string[],
  signal: AbortSignal,
): Promise<(topic: string) => TopicPolicies> => {
  const source = `DescribeConfigs from ${endpoint}`
  const policies = new Map<string, TopicPolicies>()
  let why = 'the answer lacks the topic'
  try {
    const link = cluster.link(endpoint, 'read')
    const minIsrCapped = (await link.newest(FETCH_API_KEY, signal)) >= FETCH_VERSION_OF_3_7
    // A lane is one of the connections to a broker. With KRaft, the broker has all settings in memory, so kdr uses two
    // lanes at a time. With ZooKeeper, it sends one request at a time.
    const lanes: readonly RequestLane[] = (await link.offers(DescribeQuorum, signal)) ? ['read', 'fetch'] : ['configs']
    // The lanes share this iterator, so each page is sent only once.
    const pages = [...inChunks(topics, TOPICS_PER_METADATA_REQUEST)].values()
    const drainPages = async (lane: RequestLane) => {
      for (const names of pages) {
        const request = { type: 'topic' as const, names, keys: POLICY_KEYS }
        const answers = await cluster.request(endpoint, lane, DescribeTopicPolicies, request, signal)
        for (const answer of answers) policies.set(answer.name, parsePolicies(answer, source, minIsrCapped))
      }
    }
    await Promise.all(lanes.map(drainPages))
  } catch (error) {
    signal.throwIfAborted()
    why = errorMessage(error)
  }
  return (topic) => policies.get(topic) ?? unknownPolicies(why, source)
}

/** Returns whether a partition may have eligible leader replicas (KIP-966), which needs replicas outside its ISR. */
const mayHaveElr = (row: MetadataPartition): boolean => row.leader < 0 || row.isr.length < row.replicas.length

/**
 * Reads the eligible leader replicas (ELR) of the partitions that may have some, keyed by `toElrKey`. A missing entry
 * could not be read. Returns null if the broker does not offer DescribeTopicPartitions.
 */
const readElr = async (
  cluster: ClusterClient,
  { answer, by }: SourcedMetadata,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, ElrPartition> | null> => {
  const rows = new Map<string, ElrPartition>()
  try {
    if (!(await cluster.link(by, 'read').offers(DescribeTopicPartitions, signal))) return null
    const topics = answer.topics.filter((topic) => topic.partitions.some(mayHaveElr)).map((topic) => topic.name)
    let cursor: ResponseOf<typeof DescribeTopicPartitions>['next'] = null
    while (topics.length > 0) {
      const page: ResponseOf<typeof DescribeTopicPartitions> = await cluster.request(
        by,
        'read',
        DescribeTopicPartitions,
        { topics, cursor },
        signal,
      )
      for (const topic of page.topics)
        for (const row of topic.partitions) rows.set(toElrKey(topic.name, row.partition), row)
      if (page.next === null) break
      cursor = page.next
    }
  } catch {
    signal.throwIfAborted() // entries that were not read stay missing, which means unknown
  }
  return rows
}

const toElrKey = (topic: string, partition: number): string => `${topic} ${partition}`
const NO_REPLICAS: readonly number[] = []

/** Combines a partition's Metadata with its ELR. `elr: null` in the result means that the ELR is unknown. */
const toPartitionRow = (
  topic: string,
  row: MetadataPartition,
  elr: ReadonlyMap<string, ElrPartition> | null,
): PartitionRow => {
  const { partition, leader, leaderEpoch, replicas, isr } = row
  const metadataRow = { topic, partition, leader, leaderEpoch, replicas, isr }
  if (elr === null || !mayHaveElr(row)) return { ...metadataRow, elr: NO_REPLICAS, lastKnownElr: NO_REPLICAS }
  const described = elr.get(toElrKey(topic, partition))
  // Metadata and DescribeTopicPartitions came from the same broker. If the second response is usable and not older, kdr
  // takes all fields from it, so that they describe the same moment.
  if (
    described === undefined ||
    (described.error !== 0 && described.error !== LEADER_NOT_AVAILABLE) ||
    described.leaderEpoch < leaderEpoch
  ) {
    return { ...metadataRow, elr: null, lastKnownElr: null }
  }
  const { error: _, ...fields } = described
  return { topic, ...fields }
}

/** Describes a topic. If Metadata has an error for it, its settings are unknown, with that error as the reason. */
const toTopicInfo = (topic: MetadataTopic, policy: TopicPolicies, source: string): TopicInfo => {
  const broken = topic.error !== 0 && topic.error !== LEADER_NOT_AVAILABLE
  return {
    name: topic.name,
    id: topic.id,
    internal: topic.internal,
    ...(broken ? unknownPolicies(getKafkaErrorName(topic.error), source) : policy),
  }
}

/**
 * Returns a message if Metadata has an error and no partitions for some topic, and null otherwise. Such a topic makes
 * the whole table incomplete.
 */
const findUnreadableTopic = (answer: MetadataResponse): string | null => {
  const broken = answer.topics.find((topic) => topic.error !== 0 && topic.count === 0)
  return broken === undefined ? null : `cannot describe topic ${broken.name}: ${getKafkaErrorName(broken.error)}`
}

const listMetadataBrokers = ({ brokers }: MetadataResponse) =>
  brokers.map((broker) => ({ id: broker.id, endpoint: formatBrokerEndpoint(broker), rack: broker.rack }))

/** Reads the brokers and the table of all partitions. Throws `no-broker-answered`. */
export const readMetadataView = async (cluster: ClusterClient, signal: AbortSignal): Promise<MetadataView> => {
  const metadata = await cluster.metadata(null, signal)
  const { answer, by } = metadata
  const source = `Metadata from ${by}`
  const names = answer.topics.map((topic) => topic.name)
  const [policiesOf, elr, complete] = await Promise.all([
    readTopicPolicies(cluster, by, names, signal),
    readElr(cluster, metadata, signal),
    proveNoTopicHidden(cluster, metadata, signal),
  ])
  const whyUnreadable = findUnreadableTopic(answer)
  return {
    clusterId: answer.clusterId,
    controllerId: answer.controllerId,
    brokers: listMetadataBrokers(answer),
    partitions: PartitionTable.byTopic(
      answer.topics.map((topic) => toTopicInfo(topic, policiesOf(topic.name), source)),
      countMetadataPartitions(answer),
      (at) => {
        const { name, partitions } = answer.topics[at] as MetadataTopic
        return partitions.map((row) => toPartitionRow(name, row, elr))
      },
    ),
    complete: whyUnreadable === null ? complete : unknown(whyUnreadable, source),
    by,
  }
}

const isTopicReadable = ({ error, count }: MetadataTopic): boolean =>
  error === 0 || (error === LEADER_NOT_AVAILABLE && count > 0)

/** Reads the brokers and the partitions of the named topics, without their settings. Throws `no-broker-answered`. */
export const readPartialMetadata = async (
  cluster: ClusterClient,
  names: readonly string[],
  signal: AbortSignal,
): Promise<PartialMetadata> => {
  const { answer, by } = await cluster.metadata(names, signal)
  const toRow = (topic: string, { partition, leader, leaderEpoch, replicas, isr }: MetadataPartition): PartitionRow => {
    // A partition with a leader and a full ISR has no ELR. For any other, the ELR is not read here and stays unknown.
    const elr = leader >= 0 && isr.length === replicas.length ? NO_REPLICAS : null
    return { topic, partition, leader, leaderEpoch, replicas, isr, elr, lastKnownElr: elr }
  }
  return {
    clusterId: answer.clusterId,
    controllerId: answer.controllerId,
    brokers: listMetadataBrokers(answer),
    rows: answer.topics.flatMap(({ name, partitions }) => partitions.map((row) => toRow(name, row))),
    by,
  }
}

export const readBrokerMetadata = async (
  cluster: ClusterClient,
  endpoint: string,
  names: readonly string[] | null,
  signal: AbortSignal,
): Promise<BrokerMetadata> => {
  const { brokers, topics } = await cluster.request(endpoint, 'read', Metadata, names, signal)
  return { brokers: brokers.map(({ id }) => id), topics: topics.filter(isTopicReadable) }
}

/** Lists the named topics for a backup, or all topics if `names` is null. Throws `no-broker-answered`. */
export const readBackupTopics = async (
  cluster: ClusterClient,
  names: readonly string[] | null,
  signal: AbortSignal,
): Promise<TopicListing> => {
  const metadata = await cluster.metadata(names, signal)
  const { answer, by } = metadata
  return {
    clusterId: answer.clusterId,
    brokers: listMetadataBrokers(answer),
    topics: answer.topics.filter(isTopicReadable),
    // A managed service may have groups and transactions without showing Kafka's internal topics for them.
    ...(names === null && (await readCapabilities(cluster, signal)).isService && { mayHideInternal: true as const }),
    missing: answer.topics
      .filter((topic) => !isTopicReadable(topic))
      .map(({ name, error }) => ({ topic: name, error: getKafkaErrorName(error) })),
    // A topic that is asked for by name is never left out: the answer has it, or an error for it.
    complete: names === null ? await proveNoTopicHidden(cluster, metadata, signal) : known(true, `Metadata from ${by}`),
  }
}
