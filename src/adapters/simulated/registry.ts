// Simulates Schema Registry instances on the topic `_schemas`: their start, the cache of each, and the group that
// elects their leader. Reads come from the cache and always work; writes need a leader and the topic.
import { KdrError } from '../../errors.ts'
import { computeCoordinatorPartition, type GroupDescription, OFFSETS_TOPIC } from '../../model/contents.ts'
import { DEFAULT_REGISTRY_TOPIC_AND_GROUP } from '../../model/schema-registry.ts'
import type { SchemaRecord } from '../../model/schemas/records.ts'
import { SchemasTopicState } from '../../model/schemas/records.ts'
import type { Millis } from '../../units.ts'
import type { SimCluster } from './cluster.ts'
import { appendToLeader, autoCreateTopic, getAppendStatus } from './controller.ts'
import { formatRegistryTimeoutLog } from './log-lines.ts'
import { isNodeUp, type SimNode, type SimPartition } from './state.ts'

/**
 * How long a starting registry may take to join its group and read `_schemas` to its end (kafkastore.init.timeout.ms).
 */
const INIT_TIMEOUT_MS: Millis = 60_000
/** How long the coordinator needs to notice a dead member (session.timeout.ms of the group). */
const GROUP_SESSION_TIMEOUT_MS: Millis = 10_000
/** How long the remaining members need to join again (heartbeat.interval.ms of the group). */
const REJOIN_DELAY_MS: Millis = 3000
const SIM_REGISTRY_POLL_INTERVAL_MS: Millis = 500

export const listSimRegistries = (cluster: SimCluster): readonly SimNode[] => cluster.nodesWithRole('schema-registry')

/** Lists the registries that are members of the group. One that died a moment ago is still among them. */
const listJoined = (cluster: SimCluster): readonly SimNode[] =>
  listSimRegistries(cluster).filter(({ name }) => cluster.registries.joined.has(name))

const encodeJson = (value: object): Buffer => Buffer.from(JSON.stringify(value))

export const getSimRegistryUrl = (node: SimNode): string => `http://${node.address}`

const hasServingLeader = (cluster: SimCluster, partition: SimPartition | undefined): partition is SimPartition =>
  partition !== undefined && partition.leader >= 0 && cluster.isUp(partition.leader)

const findSchemasPartition = (cluster: SimCluster): SimPartition | undefined =>
  cluster.partition(DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic, 0)

/** Returns a group's partition of `__consumer_offsets`, or null if it has no leader that answers. */
const findGroupPartition = (
  cluster: SimCluster,
  group: string = DEFAULT_REGISTRY_TOPIC_AND_GROUP.group,
): SimPartition | null => {
  const partitions = cluster.topics.get(OFFSETS_TOPIC)?.partitions ?? []
  const partition =
    partitions.length === 0 ? undefined : partitions[computeCoordinatorPartition(group, partitions.length)]
  return hasServingLeader(cluster, partition) ? partition : null
}

/**
 * Returns the leading registry, and elects one if there is none. No leader is elected while the group's coordinator is
 * down, or if the instances advertise the same URL (SchemaRegistryCoordinator).
 */
export const electRegistryLeader = (cluster: SimCluster): SimNode | null => {
  if (!cluster.options.mayRegistriesLead) return null
  const { registries } = cluster
  const joined = listJoined(cluster)
  const current = joined.find(({ name }) => name === registries.leader)
  if (current !== undefined) return current
  const elected =
    findGroupPartition(cluster) === null || (cluster.options.sameUrl && joined.length > 1) ? undefined : joined[0]
  registries.leader = elected?.name ?? null
  return elected ?? null
}

/**
 * Reads new records of `_schemas` into a registry's cache, and returns the cached state. If the topic was recreated, a
 * running registry reads nothing from it.
 */
export const refreshRegistryCache = (cluster: SimCluster, node: SimNode): SchemasTopicState => {
  const cache = cluster.registries.caches.get(node.name)
  if (cache === undefined) return new SchemasTopicState()
  if (cache.fault === 'kill-registry-reader') return cache.state
  const partition = findSchemasPartition(cluster)
  if (!hasServingLeader(cluster, partition) || partition.topic.id !== cache.topic) return cache.state
  const { records } = cluster.getLog(partition.leader, partition)
  for (const record of records.slice(cache.next)) cache.state.apply(record)
  cache.next = Math.max(cache.next, records.length)
  return cache.state
}

/** The functions with which a starting registry controls its own simulated process. */
interface RegistryProcessHooks {
  /** Runs `then` after `delayMs`, unless the registry's process has ended by then. */
  readonly later: (delayMs: Millis, then: () => void) => void
  readonly exit: (lines: readonly string[]) => void
  readonly serve: () => void
}

/**
 * Starts a registry. It serves once `_schemas` has a leader and its group has a coordinator, or exits at the timeout.
 * If the topic is missing, it silently creates an empty one.
 */
export const bootRegistry = (cluster: SimCluster, node: SimNode, process: RegistryProcessHooks, waitedMs = 0): void => {
  if (findSchemasPartition(cluster) === undefined && cluster.hasActiveController && cluster.registrations.size > 0)
    createSimSchemasTopic(cluster)
  if (!cluster.topics.has(OFFSETS_TOPIC) && cluster.hasActiveController && cluster.registrations.size > 0)
    createSimOffsetsTopic(cluster)

  const partition = findSchemasPartition(cluster)
  if (hasServingLeader(cluster, partition) && findGroupPartition(cluster) !== null) {
    const state = new SchemasTopicState([], cluster.options.registryFlavour)
    cluster.registries.caches.set(node.name, { state, topic: partition.topic.id, next: 0 })
    refreshRegistryCache(cluster, node)
    cluster.registries.joined.add(node.name)
    process.serve()
  } else if (waitedMs >= INIT_TIMEOUT_MS) process.exit(formatRegistryTimeoutLog())
  else
    process.later(SIM_REGISTRY_POLL_INTERVAL_MS, () =>
      bootRegistry(cluster, node, process, waitedMs + SIM_REGISTRY_POLL_INTERVAL_MS),
    )
}

/**
 * Creates `__consumer_offsets`, as brokers do when the first client asks for a coordinator (AutoTopicCreationManager).
 */
const createSimOffsetsTopic = (cluster: SimCluster): void =>
  autoCreateTopic(cluster, {
    name: OFFSETS_TOPIC,
    assignments: Array(5).fill(cluster.registeredIds.slice(0, 3)),
    configs: { 'cleanup.policy': 'compact' },
  })

export const createSimSchemasTopic = (cluster: SimCluster): void => {
  const replicas = cluster.registeredIds.slice(0, 3)
  const minIsr = String(Math.min(2, replicas.length))
  autoCreateTopic(cluster, {
    name: DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic,
    assignments: [replicas],
    configs: { 'cleanup.policy': 'compact', 'min.insync.replicas': minIsr },
  })
}

/**
 * Handles the exit of a registry, which loses its cache. Its group notices a graceful exit at once, and any other after
 * the session timeout.
 */
export const onRegistryExit = (cluster: SimCluster, node: SimNode, graceful: boolean): void => {
  const { caches, joined } = cluster.registries
  caches.delete(node.name)
  if (graceful) joined.delete(node.name)
  else
    cluster.time.after(GROUP_SESSION_TIMEOUT_MS, () => {
      // The group rebalances only if the registry has not come back, and is still listed as a member.
      if (isNodeUp(node) || !joined.delete(node.name)) return
      cluster.registries.rebalancing = true
      cluster.time.after(REJOIN_DELAY_MS, () => {
        cluster.registries.rebalancing = false
      })
    })
}

export const simRegistryError = (code: number, text: string): KdrError =>
  new KdrError(text, { code: `registry-${code}` })

/**
 * Writes a record to `_schemas` as the leading registry does: it waits for the whole ISR, and then reads the record
 * back.
 */
export const writeSchemasRecord = (cluster: SimCluster, leader: SimNode, record: SchemaRecord): void => {
  const partition = findSchemasPartition(cluster)
  if (!hasServingLeader(cluster, partition))
    throw simRegistryError(50001, 'Error in the backend data store: the topic has no leader')
  if (cluster.registries.caches.get(leader.name)?.fault === 'kill-registry-reader')
    throw simRegistryError(50001, 'Error in the backend data store: the reader thread has died')
  try {
    const pending = appendToLeader(cluster, partition, [record])
    const status = getAppendStatus(cluster, pending)
    if (status !== 'acknowledged') throw status
    cluster.acknowledge(partition, pending.records)
  } catch {
    throw simRegistryError(50001, 'Error in the backend data store: Kafka did not confirm the record')
  }
  refreshRegistryCache(cluster, leader)
}

/**
 * Describes a group. In the simulation, only the registries' group (SchemaRegistryProtocol) lists members. Throws
 * `no-coordinator`.
 */
export const describeSimGroup = (cluster: SimCluster, group: string): GroupDescription => {
  if (!cluster.topics.has(OFFSETS_TOPIC)) return { state: 'Dead', protocolType: '', members: [] }
  if (findGroupPartition(cluster, group) === null)
    throw new KdrError(`group ${group} has no coordinator`, { code: 'no-coordinator' })
  return group === DEFAULT_REGISTRY_TOPIC_AND_GROUP.group && listSimRegistries(cluster).length > 0
    ? describeRegistryGroup(cluster)
    : { state: 'Dead', protocolType: '', members: [] }
}

/** Describes the registries' group. Each member's assignment names the leader, which Confluent calls the master. */
const describeRegistryGroup = (cluster: SimCluster): GroupDescription => {
  const joined = listJoined(cluster)
  const isKarapace = cluster.options.registryFlavour === 'karapace'
  const product = isKarapace ? { version: 2, karapace_version: '6.2.0' } : { version: 1 }
  const identity = (node: SimNode) => {
    const { hostname, port } = new URL(
      getSimRegistryUrl(cluster.options.sameUrl ? (listSimRegistries(cluster)[0] ?? node) : node),
    )
    return {
      ...product,
      host: hostname,
      port: Number(port),
      master_eligibility: cluster.options.mayRegistriesLead,
      scheme: 'http',
    }
  }
  // Karapace names a member even if none is eligible.
  const fallback = isKarapace && !cluster.options.mayRegistriesLead ? joined[0] : undefined
  const leader = electRegistryLeader(cluster) ?? fallback ?? null
  const assignment = {
    version: 1,
    // Error 1 means that several members advertise the same URL.
    error: cluster.options.sameUrl && joined.length > 1 ? 1 : 0,
    master: leader === null ? null : `${leader.name}-1`,
    master_identity: leader === null ? null : identity(leader),
  }
  const activeState = cluster.registries.rebalancing ? 'PreparingRebalance' : 'Stable'
  return {
    state: joined.length === 0 ? 'Empty' : activeState,
    protocolType: 'sr',
    members: joined.map((node) => ({
      id: `${node.name}-1`,
      metadata: encodeJson(identity(node)),
      assignment: encodeJson(assignment),
    })),
  }
}
