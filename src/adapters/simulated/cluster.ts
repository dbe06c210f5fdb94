// The state of the simulated cluster: running processes, registered brokers, topics, disks, ACLs and groups. The rules
// that change it are in controller.ts (elections and topics) and lifecycle.ts (processes).
import { KdrError } from '../../errors.ts'
import { type AclBinding, type ClientQuota, toAclKey } from '../../model/contents.ts'
import { known } from '../../model/known.ts'
import type { QuotaChange } from '../../model/quotas.ts'
import type { ProducerState } from '../../ports/kafka.ts'
import type {
  AuthorizedOperations,
  ClientSettings,
  ClusterFeatures,
  DelegationToken,
  GroupOffset,
  NewScramCredential,
  ScramUser,
} from '../../ports/kafka-backup.ts'
import { hours, type Millis } from '../../units.ts'
import type { SeededRandom, VirtualTime } from './clock.ts'
import type { SimQuorum } from './quorum.ts'
import {
  createSimHooks,
  isInSecondLogDir,
  isNodeUp,
  ReplicaLog,
  type SimApplication,
  type SimClusterOptions,
  type SimEffect,
  type SimNode,
  type SimPartition,
  type SimRecord,
  type SimRegistryGroup,
  type SimStatefulSet,
  type SimTopic,
} from './state.ts'

/** Decides whether kdr may do an operation. `resource` is CLUSTER, TOPIC or GROUP. */
export type SimAuthorizer = (resource: string, name: string, operation: string) => boolean

interface SimSecurity {
  /** The ACLs, keyed by all their fields. It is null if the cluster has no authorizer. */
  acls: Map<string, AclBinding> | null
  readonly quotas: Map<string, ClientQuota>
  users: readonly ScramUser[]
  /** Passwords that kdr has set, by `user mechanism`. */
  readonly passwords: Map<string, string>
  /** Which operations kdr's principal may do. */
  may: SimAuthorizer
}

interface SimGroup {
  /** Kafka's state of the group, which is `Stable` while it has members. */
  state: string
  protocolType: string
  /** What its members subscribe to. */
  topics?: readonly string[]
  readonly offsets: Map<string, GroupOffset>
}

const toQuotaKey = ({ entity }: QuotaChange): string =>
  entity
    .map(({ type, name }) => JSON.stringify([type, name]))
    .sort()
    .join()

/** Adds ACLs as Kafka does: the same ACL twice counts once. Storing an ACL does not enforce it. */
export const addSimAcls = (acls: Map<string, AclBinding>, bindings: readonly AclBinding[]): void => {
  for (const acl of bindings) acls.set(toAclKey(acl), acl)
}

/** Sets quotas. Other keys of the same entity keep their values. */
export const addSimQuotas = (quotas: Map<string, ClientQuota>, added: readonly QuotaChange[]): void => {
  for (const quota of added) {
    const key = toQuotaKey(quota)
    const limits = Object.entries({ ...quotas.get(key)?.values, ...quota.values }).filter(
      (limit): limit is [string, number] => limit[1] !== null,
    )
    if (limits.length === 0) quotas.delete(key)
    else quotas.set(key, { entity: quota.entity, values: Object.fromEntries(limits) })
  }
}

/** Adds a mechanism to a user, or changes its password. */
export const addSimScramUser = (
  security: SimSecurity,
  { user, mechanism, iterations, password }: NewScramCredential,
): void => {
  const otherMechanisms =
    security.users.find((each) => each.user === user)?.mechanisms.filter((each) => each.mechanism !== mechanism) ?? []
  security.users = [
    ...security.users.filter((each) => each.user !== user),
    { user, mechanisms: [...otherMechanisms, { mechanism, iterations }] },
  ]
  security.passwords.set(`${user} ${mechanism}`, password)
}

const ACL_OPERATIONS = [
  'READ',
  'WRITE',
  'CREATE',
  'DELETE',
  'ALTER',
  'DESCRIBE',
  'DESCRIBE_CONFIGS',
  'ALTER_CONFIGS',
  'CLUSTER_ACTION',
]

/** Lists what kdr may do with the cluster, these topics and these groups. `by` names the source of the answer. */
export const listSimPermissions = (
  { may }: SimSecurity,
  topics: readonly string[],
  groups: readonly string[],
  by: string,
): AuthorizedOperations => {
  const listAllowed = (resource: string, name: string) =>
    known(new Set(ACL_OPERATIONS.filter((operation) => may(resource, name, operation))), by)
  return {
    principal: 'User:ANONYMOUS',
    cluster: listAllowed('CLUSTER', 'kafka-cluster'),
    topics: new Map(topics.map((name) => [name, listAllowed('TOPIC', name)])),
    groups: new Map(groups.map((name) => [name, listAllowed('GROUP', name)])),
  }
}

/**
 * The session timeout of a broker (zookeeper.session.timeout.ms or broker.session.timeout.ms), as in kdr's labs of real
 * brokers.
 */
export const SIM_SESSION_TIMEOUT_MS: Millis = 6000

/** A broker's session in the quorum. It outlives the process until it expires. */
export interface SimRegistration {
  readonly broker: number
  /** With ZooKeeper, the czxid of the znode /brokers/ids/N. With KRaft, the broker epoch. */
  readonly czxid: bigint
  readonly since: number
  /** Whether the broker's process has stopped sending heartbeats. */
  silent: boolean
}

export class SimCluster {
  readonly options: SimClusterOptions
  readonly name: string
  /** The platform's id of the cluster, which stays even when all disks are lost. */
  readonly origin: string
  clusterId: string
  readonly mode: SimClusterOptions['mode']
  readonly time: VirtualTime
  readonly random: SeededRandom
  readonly nodes: readonly SimNode[]
  /** The quorum, which is the ZooKeeper servers or the KRaft controllers. */
  readonly ensemble: SimQuorum
  /** When the cluster's machines were last booted. */
  poweredSince: number
  applications: readonly SimApplication[] = []
  /**
   * The StatefulSets of brokers and ZooKeeper servers. The list is empty if the nodes are plain processes instead of
   * pods.
   */
  statefulSets: readonly SimStatefulSet[] = []
  /** The functions and values that tests replace to disturb the cluster. */
  readonly hooks = createSimHooks()
  readonly registries: SimRegistryGroup = { caches: new Map(), joined: new Set(), rebalancing: false, leader: null }
  readonly security: SimSecurity = { acls: null, quotas: new Map(), users: [], passwords: new Map(), may: () => true }
  /** The groups' committed offsets, and whether they have members. */
  readonly groups = new Map<string, SimGroup>()
  /**
   * The settings of groups and client metrics, by type and name. They need Kafka 4, so the simulation has them only
   * with KRaft.
   */
  readonly clientSettings = new Map<string, ClientSettings>()
  delegationTokens: readonly DelegationToken[] = []
  features: ClusterFeatures = { levels: {}, newestMetadataVersion: null }
  /** The last id given to an idempotent producer. */
  lastProducer = 1000n
  /** Every change that kdr, a fault or the cluster itself has made, for tests to check. */
  readonly effects: SimEffect[] = []
  /** The records whose writes were acknowledged. Tests compare them with the logs to count what was lost. */
  readonly acknowledged = new Map<SimPartition, SimRecord[]>()
  readonly topics = new Map<string, SimTopic>()
  readonly registrations = new Map<number, SimRegistration>()
  /** The brokers that the last working controller has announced. Metadata answers with this list, however old it is. */
  announced: readonly number[] = []
  /** With ZooKeeper, the id of the broker that is the active controller. */
  controller: number | null = null
  controllerEpoch = 0
  /**
   * Why the active controller no longer acts: ZooKeeper refuses its writes (`fenced`), or its thread hangs
   * (`deadlocked`).
   */
  controllerStall: 'fenced' | 'deadlocked' | null = null
  /** Whether a node that starts gets any free IP address, as a Docker container does. */
  reusesAddresses = false
  /** Brokers in controlled shutdown: they get no leadership. */
  readonly leaving = new Set<number>()
  /** Brokers that an operator has unregistered from a KRaft quorum. A broker that is only down stays fenced there. */
  readonly unregistered = new Set<number>()
  /** Replicas that are catching up, by `broker/topic id/partition`. */
  readonly catchingUp = new Set<string>()
  /** Brokers that a network partition separates from all other brokers. Clients and the quorum still reach them. */
  readonly isolated = new Set<number>()
  /** Replicas in the ISR that cannot fetch what they lack, by `broker/topic id/partition`. */
  readonly lagging = new Set<string>()
  /** The hanging transactions, which are open although no coordinator knows them (KAFKA-20716). */
  readonly hanging = new Map<SimPartition, ProducerState>()
  /** The replica logs on each broker's mounted disk, by broker id. */
  readonly disks = new Map<number, Map<SimPartition, ReplicaLog>>()
  readonly #brokerConfigs = new Map<string, Map<string, string>>()
  readonly #watchers = new Set<() => void>()
  #zxid = 0x100000000n

  constructor(
    options: SimClusterOptions,
    clusterId: string,
    time: VirtualTime,
    random: SeededRandom,
    nodes: readonly SimNode[],
    ensemble: SimQuorum,
  ) {
    this.options = options
    this.name = options.cluster
    this.origin = clusterId
    this.clusterId = clusterId
    this.mode = options.mode
    this.time = time
    this.random = random
    this.nodes = nodes
    this.ensemble = ensemble
    this.poweredSince = time.begins - hours(24)
  }

  get now(): number {
    return this.time.begins + this.time.now()
  }

  nodesWithRole(role: SimNode['role']): readonly SimNode[] {
    return this.nodes.filter((node) => node.role === role)
  }

  get brokers(): readonly SimNode[] {
    return this.nodesWithRole('broker')
  }

  /** The ids of the registered brokers, in ascending order. */
  get registeredIds(): readonly number[] {
    return [...this.registrations.keys()].sort((a, b) => a - b)
  }

  broker(id: number): SimNode | undefined {
    return this.nodes.find((node) => node.role === 'broker' && node.id === id)
  }

  /** The StatefulSet that creates this node; null for a node without one. */
  findStatefulSet(node: SimNode): SimStatefulSet | null {
    return this.statefulSets.find(({ role, isDeleted }) => role === node.role && !isDeleted) ?? null
  }

  /** Whether the broker answers requests now. */
  isUp(id: number): boolean {
    const node = this.broker(id)
    return node !== undefined && isNodeUp(node)
  }

  /** Whether the network and their disks let one of two brokers fetch from the other. */
  areConnected(follower: number, leader: number): boolean {
    return [follower, leader].every((id) => !this.isolated.has(id) && !this.broker(id)?.isDiskStalled)
  }

  /** Returns whether the broker is registered and not shutting down. A broker that died a moment ago is still live. */
  isLive(id: number): boolean {
    return this.registrations.has(id) && !this.leaving.has(id)
  }

  /**
   * Returns whether the broker is live and can serve this partition. It cannot if the log directory is offline, or if
   * the partition's folder has the id of another topic (`foreign`).
   */
  hosts(id: number, partition: SimPartition): boolean {
    if (this.disks.get(id)?.get(partition)?.damage?.kind === 'foreign') return false
    return this.isLive(id) && !(this.broker(id)?.secondLogDir.offline === true && isInSecondLogDir(partition))
  }

  /**
   * Whether the cluster can now elect leaders, and change ISRs and topics. It cannot if the quorum has no leader, or
   * has lost its data (`emptied`).
   */
  get hasActiveController(): boolean {
    return (
      this.ensemble.serving &&
      !this.ensemble.emptied &&
      (this.mode === 'kraft' ||
        (this.controller !== null && this.isUp(this.controller) && this.controllerStall === null))
    )
  }

  nextZxid(): bigint {
    this.#zxid += 1n
    return this.#zxid
  }

  *partitions(): IterableIterator<SimPartition> {
    for (const topic of this.topics.values()) yield* topic.partitions
  }

  partition(topic: string, index: number): SimPartition | undefined {
    return this.topics.get(topic)?.partitions[index]
  }

  /** Returns a broker's log of a partition, and creates an empty one if there is none. */
  getLog(broker: number, partition: SimPartition): ReplicaLog {
    const disk = this.disks.get(broker) ?? new Map<SimPartition, ReplicaLog>()
    this.disks.set(broker, disk)
    const log = disk.get(partition) ?? Object.assign(new ReplicaLog(), { createdAt: this.now })
    disk.set(partition, log)
    return log
  }

  /**
   * Returns the high watermark in a broker's checkpoint file. It is the end of the acknowledged records that the
   * replica had when the broker last ran.
   */
  getCheckpoint(broker: number, partition: SimPartition): number {
    const log = this.getLog(broker, partition)
    return (
      log.damage?.highWatermark ??
      (this.acknowledged.get(partition)?.findLast((record) => log.has(record))?.offset ?? -1) + 1
    )
  }

  /**
   * Loads a broker's logs as it joins the cluster, and recreates missing partition folders. A folder may have the id of
   * another topic: with KRaft, the broker sets it aside; with ZooKeeper, it leaves it and never serves that partition.
   */
  loadLogs(broker: number): void {
    for (const [partition, log] of [...(this.disks.get(broker) ?? [])]) {
      const kind = log.damage?.kind
      if (kind === 'foreign' && this.mode !== 'kraft') continue
      if (kind === 'foreign') this.drop(broker, partition)
      if (kind === 'foreign' || kind === 'missing')
        Object.assign(this.getLog(broker, partition), { createdAt: this.now, recreatedAt: this.now })
      log.damage = null
      log.removed &&= { ...log.removed, hasRunSince: true }
    }
  }

  /**
   * Returns the dynamic settings of one broker, or the defaults of all brokers for an empty name. Returns undefined if
   * there is no such broker.
   */
  getBrokerConfigs(broker: string): Map<string, string> | undefined {
    if (broker !== '' && this.broker(Number(broker)) === undefined) return undefined
    const configs = this.#brokerConfigs.get(broker) ?? new Map<string, string>()
    this.#brokerConfigs.set(broker, configs)
    return configs
  }

  acknowledge(partition: SimPartition, records: readonly SimRecord[]): void {
    const list = this.acknowledged.get(partition) ?? []
    list.push(...records)
    this.acknowledged.set(partition, list)
  }

  /** Deletes one broker's log of a partition. */
  drop(broker: number, partition: SimPartition): void {
    this.disks.get(broker)?.delete(partition)
  }

  /** Deletes all logs of a partition, and its acknowledged records. */
  forget(partition: SimPartition): void {
    for (const disk of this.disks.values()) disk.delete(partition)
    this.acknowledged.delete(partition)
  }

  /** Removes everything that the quorum knew, so that the next start founds a new cluster with this id. */
  forgetEverything(clusterId: string): void {
    this.clusterId = clusterId
    for (const each of [
      this.topics,
      this.groups,
      this.registrations,
      this.leaving,
      this.catchingUp,
      this.hanging,
      this.#brokerConfigs,
    ])
      each.clear()
    this.announced = []
    this.controller = null
    this.security.acls?.clear()
    this.security.quotas.clear()
    this.security.users = []
    this.acknowledged.clear()
    this.ensemble.loseAll()
  }

  /** Calls `listener` after every change, until the returned function is called. */
  watch(listener: () => void): () => void {
    this.#watchers.add(listener)
    return () => this.#watchers.delete(listener)
  }

  notifyWatchers(): void {
    for (const listener of [...this.#watchers]) listener()
  }

  /** Adds a change to `effects`. `life` is the number of the simulated kdr process that made it, or 0 if none did. */
  recordEffect(by: SimEffect['by'], life: number, what: SimEffect['what'], target: string): void {
    this.effects.push({ at: this.time.now(), by, life, what, target })
  }
}

export const getSimNode = (cluster: SimCluster, name: string): SimNode => {
  const node = cluster.nodes.find((candidate) => candidate.name === name)
  if (node === undefined)
    throw new KdrError(`${cluster.name} has no node ${name}`, { code: 'no-such-member', exit: 'usage' })
  return node
}
