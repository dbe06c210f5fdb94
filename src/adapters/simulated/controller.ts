// Simulates Kafka's controller. It elects leaders from the live replicas of the ISR, shrinks ISRs, keeps the eligible
// leader replicas (ELR, KIP-966) with KRaft, and takes replicas back into the ISR once they have caught up. It also
// reassigns partitions, and creates and deletes topics.
//
// A leader of -1 means that the partition has none. A broker is "up" if it answers requests, and "live" if the
// controller has its registration. It "hosts" a partition if it is live and its copy of that partition is usable.

import { KdrError } from '../../errors.ts'
import { OFFSETS_TOPIC } from '../../model/contents.ts'
import { UNCLEAN_ELECTION_KEY } from '../../model/partitions.ts'
import type { SimCluster } from './cluster.ts'
import { loadSimCoordinator } from './coordinators.ts'
import { formatInvalidFetchLog, formatReplicaRemovedLog } from './log-lines.ts'
import type { SimNode, SimPartition, SimRecord, SimRecordInput, SimTopic } from './state.ts'

/**
 * Returns a partition's effective `min.insync.replicas`. If the topic has no such setting it is 1, because Kafka 4 with
 * ELR ignores the value in the broker's file. From Kafka 3.7 on, it is `capped` at the number of replicas.
 */
export const getSimMinIsr = ({ topic, replicas }: SimPartition): number => {
  const minIsr = Number(topic.configs.get('min.insync.replicas') ?? '1')
  return topic.capped ? Math.min(minIsr, replicas.length) : minIsr
}

/** Returns the topic's own unclean election setting, or else the dynamic default. All nodes share these. */
export const findSharedUnclean = (cluster: SimCluster, { configs }: SimTopic): string | undefined =>
  configs.get(UNCLEAN_ELECTION_KEY) ?? cluster.getBrokerConfigs('')?.get(UNCLEAN_ELECTION_KEY)

/** Returns whether this node allows unclean elections for a topic. Without a shared setting, its own file counts. */
export const isUncleanAllowed = (cluster: SimCluster, topic: SimTopic, node: SimNode | undefined): boolean =>
  (findSharedUnclean(cluster, topic) ??
    cluster.hooks.nodeFiles[node?.name ?? '']?.[UNCLEAN_ELECTION_KEY] ??
    cluster.hooks.files[UNCLEAN_ELECTION_KEY]) === 'true'

const findActiveController = (cluster: SimCluster): SimNode | undefined =>
  cluster.mode === 'kraft'
    ? cluster.ensemble.nodes.find(({ id }) => id === cluster.ensemble.leader)
    : cluster.broker(cluster.controller ?? -1)

/** Erases the ELR and the last leader of these topics, as a change of min.insync.replicas does (ClearElrRecord). */
export const clearSimElr = (topics: Iterable<SimTopic>): void => {
  for (const { partitions } of topics)
    for (const partition of partitions) Object.assign(partition, { elr: [], lastKnownElr: [] })
}

interface LeaderChange {
  readonly leader: number
  readonly isr: readonly number[]
  readonly unclean?: boolean
}

/** Stores a new leader or ISR, and the resulting ELR (`PartitionChangeBuilder`). */
const applyLeaderChange = (cluster: SimCluster, partition: SimPartition, change: LeaderChange): void => {
  const sameIsr = change.isr.length === partition.isr.length && change.isr.every((id, at) => partition.isr[at] === id)
  if (sameIsr && change.leader === partition.leader) return

  if (cluster.mode === 'kraft') updateElr(partition, change)
  const isNewLeader = change.leader !== partition.leader
  const hasIsrShrunk = change.isr.length < partition.isr.length
  if (isNewLeader || (hasIsrShrunk && cluster.mode === 'zookeeper')) partition.epoch += 1
  partition.leader = change.leader
  partition.isr = change.isr
  partition.version += 1

  if (isNewLeader && change.leader >= 0) {
    cluster.getLog(change.leader, partition).recreatedAt = null
    loadSimCoordinator(cluster, partition)
    cluster.hooks.onElection(partition, change.unclean === true)
  }
  replicateToIsr(cluster, partition)
}

/** Updates the ELR. A replica that leaves the ISR stays eligible if the ISR is then below min ISR (KIP-966). */
const updateElr = (partition: SimPartition, change: LeaderChange): void => {
  if (change.isr.length === 0 && partition.leader >= 0) partition.lastKnownElr = [partition.leader]
  if (change.isr.length >= getSimMinIsr(partition)) {
    partition.elr = []
    partition.lastKnownElr = []
    return
  }

  // After an unclean election, the new leader's log is the only valid one, so no other replica stays eligible.
  if (change.unclean === true) partition.lastKnownElr = []
  const candidates = change.unclean === true ? [] : [...new Set([...partition.elr, ...partition.isr])]
  partition.elr = candidates.filter((id) => !change.isr.includes(id))
}

/** Kafka's default of replica.lag.time.max.ms. */
const SIM_REPLICA_LAG_MS = 30_000

const toSimReplicaKey = ({ topic, index }: SimPartition, id: number): string => `${id}/${topic.id}/${index}`

/**
 * Removes a cut-off follower from the ISR once it has lagged for too long. The follower of an idle partition stays,
 * although it fetches nothing (Replica.isCaughtUp).
 */
const scheduleIsrShrink = (cluster: SimCluster, partition: SimPartition, id: number): void => {
  const { leader, topic, index } = partition
  const key = toSimReplicaKey(partition, id)
  const isBehind = () => cluster.getLog(id, partition).end !== cluster.getLog(leader, partition).end
  if (cluster.lagging.has(key) || !isBehind()) return

  cluster.lagging.add(key)
  cluster.time.after(SIM_REPLICA_LAG_MS, () => {
    cluster.lagging.delete(key)
    // The topic may have been deleted during the wait.
    if (cluster.partition(topic.name, index) !== partition) return

    const canShrink = partition.leader === leader && cluster.isUp(leader) && cluster.hasActiveController
    if (canShrink && !cluster.areConnected(id, leader) && isBehind())
      applyLeaderChange(cluster, partition, { leader, isr: excludeIds(partition.isr, [id]) })
    replicateToIsr(cluster, partition)
    cluster.notifyWatchers()
  })
}

/** Copies the leader's log to the running followers in the ISR, unless the network separates them from it. */
export const replicateToIsr = (cluster: SimCluster, partition: SimPartition): void => {
  if (partition.leader < 0 || !cluster.isUp(partition.leader)) return
  const leader = cluster.getLog(partition.leader, partition)
  for (const id of partition.isr) {
    if (id === partition.leader || !(cluster.isUp(id) || cluster.broker(id)?.isDiskStalled)) continue
    if (cluster.areConnected(id, partition.leader)) cluster.getLog(id, partition).follow(leader, cluster.now)
    else scheduleIsrShrink(cluster, partition, id)
  }
}

/**
 * Lets the controller act: it adjusts the leader and ISR of every partition to the registered brokers, if the cluster
 * has a quorum. Then it wakes all waiting calls.
 */
export const reconcileCluster = (cluster: SimCluster): void => {
  if (cluster.mode === 'zookeeper' && cluster.ensemble.serving) electController(cluster)
  if (cluster.hasActiveController) {
    cluster.announced = cluster.registeredIds
    for (const partition of cluster.partitions()) {
      applyLeaderChange(cluster, partition, chooseLeaderAndIsr(cluster, partition))
      completeReassignment(cluster, partition)
      scheduleCatchUp(cluster, partition)
    }
  }
  for (const partition of cluster.partitions()) replicateToIsr(cluster, partition)
  cluster.notifyWatchers()
}

/**
 * Elects the controller in ZooKeeper mode. In real Kafka, the first broker that creates /controller wins; here the live
 * broker with the lowest id does.
 */
const electController = (cluster: SimCluster): void => {
  if (cluster.controller !== null && cluster.registrations.has(cluster.controller)) return
  const next = cluster.registeredIds.find((id) => cluster.isLive(id))
  cluster.controller = next ?? null
  cluster.controllerStall = null
  if (next !== undefined) cluster.controllerEpoch += 1
}

/**
 * Chooses the leader and ISR for the brokers that are registered now. It prefers the current leader, then a replica in
 * the ISR, then one in the ELR, and last any replica if unclean elections are allowed.
 */
const chooseLeaderAndIsr = (cluster: SimCluster, partition: SimPartition): LeaderChange => {
  // With ZooKeeper, a leader in controlled shutdown that has no successor keeps leading until its registration is gone.
  const staysInIsr = (id: number) =>
    cluster.hosts(id, partition) ||
    (cluster.mode === 'zookeeper' && cluster.leaving.has(id) && cluster.registrations.has(id))
  const liveIsr = partition.isr.filter(staysInIsr)
  if (liveIsr.includes(partition.leader)) return { leader: partition.leader, isr: liveIsr }

  const inSync = partition.replicas.find((id) => liveIsr.includes(id) && cluster.hosts(id, partition))
  if (inSync !== undefined) return { leader: inSync, isr: liveIsr }

  const eligible = cluster.mode === 'kraft' ? chooseFromElr(cluster, partition) : undefined
  if (eligible !== undefined) return { leader: eligible, isr: [eligible] }

  const stale = isUncleanAllowed(cluster, partition.topic, findActiveController(cluster))
    ? partition.replicas.find((id) => cluster.hosts(id, partition))
    : undefined
  if (stale !== undefined) return { leader: stale, isr: [stale], unclean: true }

  // ZooKeeper's ReplicaStateMachine removes dead replicas one by one and keeps the last. With ELR, the ISR becomes
  // empty.
  return { leader: -1, isr: cluster.mode === 'kraft' ? [] : partition.isr.slice(-1) }
}

/**
 * Chooses a leader from the ELR. If the ELR and the ISR are both empty, it takes the last known leader
 * (`canElectLastKnownLeader`).
 */
const chooseFromElr = (cluster: SimCluster, partition: SimPartition): number | undefined => {
  const candidates = partition.elr.length === 0 && partition.isr.length === 0 ? partition.lastKnownElr : partition.elr
  return partition.replicas.find((id) => candidates.includes(id) && cluster.hosts(id, partition))
}

/** Lets running replicas outside the ISR catch up and rejoin it after a random delay. */
const scheduleCatchUp = (cluster: SimCluster, partition: SimPartition): void => {
  if (partition.leader < 0 || cluster.broker(partition.leader)?.isDiskStalled) return
  for (const id of partition.replicas) {
    const key = toSimReplicaKey(partition, id)
    const canFetch = cluster.isUp(id) && cluster.hosts(id, partition) && !cluster.hooks.hasFailedDir(id)
    if (!canFetch || partition.isr.includes(id) || cluster.catchingUp.has(key)) continue
    cluster.catchingUp.add(key)
    cluster.time.after(cluster.random.between(400, 2200) + cluster.hooks.catchUpDelay(), () => {
      cluster.catchingUp.delete(key)
      rejoinIsr(cluster, partition, id)
    })
  }
}

/** Below this rate in bytes per second, a throttled follower never catches up. */
const STALLING_RATE = 100_000

/** Returns whether a replication throttle is so low that this follower never catches up. */
const isThrottled = (cluster: SimCluster, { topic, index }: SimPartition, id: number): boolean => {
  const throttledReplicas = topic.configs.get('follower.replication.throttled.replicas')?.split(',') ?? []
  const rate = cluster.getBrokerConfigs(String(id))?.get('follower.replication.throttled.rate')
  return (
    Number(rate) < STALLING_RATE && (throttledReplicas.includes('*') || throttledReplicas.includes(`${index}:${id}`))
  )
}

/**
 * Returns whether a follower cannot fetch the records that it lacks. If the leader's log is corrupt, the follower logs
 * Kafka's error for that.
 */
const isFetchBlocked = (cluster: SimCluster, partition: SimPartition, id: number): boolean => {
  if (!cluster.areConnected(id, partition.leader)) return true

  // A fetcher that has marked the partition as failed tries again only after a restart or a new leader epoch.
  const { end, failedIn } = cluster.getLog(id, partition)
  const node = cluster.broker(id)
  if (failedIn?.epoch === partition.epoch && failedIn.boot === node?.boot) return true

  // If the leader has no corrupt batch, or the follower is already past it, only a throttle can block the fetch.
  if (end > (cluster.getLog(partition.leader, partition).corruptAt ?? -1)) return isThrottled(cluster, partition, id)

  const name = `${partition.topic.name}-${partition.index}`
  node?.log.push(...formatInvalidFetchLog(id, partition.leader, name, end))
  return true
}

/** A throttle counts the bytes that were fetched, so it lets the first fetch of an empty follower through. */
const fetchBeforeThrottle = (cluster: SimCluster, partition: SimPartition, id: number): void => {
  const { records } = cluster.getLog(id, partition)
  if (records.length === 0 && cluster.areConnected(id, partition.leader) && isThrottled(cluster, partition, id))
    records.push(...cluster.getLog(partition.leader, partition).records.slice(0, 1))
}

/** Lets a follower copy the leader's log and join the ISR, if that is still possible after its delay. */
const rejoinIsr = (cluster: SimCluster, partition: SimPartition, id: number): void => {
  const exists =
    cluster.partition(partition.topic.name, partition.index) === partition && partition.replicas.includes(id)
  if (!exists || partition.leader < 0 || partition.isr.includes(id)) return
  if (
    !cluster.hasActiveController ||
    !cluster.isUp(id) ||
    !cluster.hosts(id, partition) ||
    !cluster.isUp(partition.leader)
  ) {
    reconcileCluster(cluster)
    return
  }

  if (isFetchBlocked(cluster, partition, id)) {
    fetchBeforeThrottle(cluster, partition, id)
    return
  }
  cluster.getLog(id, partition).follow(cluster.getLog(partition.leader, partition), cluster.now)
  applyLeaderChange(cluster, partition, { leader: partition.leader, isr: [...partition.isr, id] })
  completeReassignment(cluster, partition)
  cluster.notifyWatchers()
}

export const excludeIds = (ids: readonly number[], gone: readonly number[]): readonly number[] =>
  ids.filter((id) => !gone.includes(id))

/** Removes the old replicas once all new ones are in sync. An unclean election alone ends no reassignment. */
const completeReassignment = (cluster: SimCluster, partition: SimPartition): void => {
  if (partition.moving?.electedAt === partition.version) return
  if (partition.moving?.to.every((id) => partition.isr.includes(id)) === true && partition.leader >= 0)
    shrinkReplicas(cluster, partition, partition.moving.to)
}

/** Ends a reassignment with these replicas. The other replicas leave the ISR, and their logs are deleted. */
const shrinkReplicas = (cluster: SimCluster, partition: SimPartition, replicas: readonly number[]): void => {
  const removed = excludeIds(partition.replicas, replicas)
  partition.moving = null
  partition.replicas = replicas
  const isr = excludeIds(partition.isr, removed)
  const leader = removed.includes(partition.leader)
    ? (replicas.find((id) => isr.includes(id) && cluster.isLive(id)) ?? -1)
    : partition.leader
  partition.elr = excludeIds(partition.elr, removed)
  applyLeaderChange(cluster, partition, { leader, isr })

  for (const id of removed) {
    cluster.drop(id, partition)
    if (cluster.isUp(id))
      cluster.broker(id)?.log.push(formatReplicaRemovedLog(`${partition.topic.name}-${partition.index}`))
  }
}

/**
 * Removes a broker from all ELRs. With KRaft, a broker that comes back without a clean shutdown file may have lost its
 * last records, so it is no longer eligible (KIP-966). It may still be elected as the last known leader.
 */
export const removeFromElr = (cluster: SimCluster, id: number): void => {
  for (const partition of cluster.partitions()) partition.elr = excludeIds(partition.elr, [id])
}

/**
 * Moves the leaderships of a broker in controlled shutdown, and takes it out of the ISRs at once. Returns true if no
 * partition still needs this broker.
 */
export const moveLeadershipAway = (cluster: SimCluster, id: number): boolean => {
  let hasMovedAll = true
  for (const partition of cluster.partitions()) {
    if (!partition.isr.includes(id)) continue
    const remainingIsr = partition.isr.filter((other) => other !== id)
    const nextLeader =
      partition.leader === id
        ? partition.replicas.find((other) => remainingIsr.includes(other) && cluster.isLive(other))
        : partition.leader
    // A partition with a single replica can never move, so it does not delay the shutdown.
    if (nextLeader !== undefined && remainingIsr.length > 0)
      applyLeaderChange(cluster, partition, { leader: nextLeader, isr: remainingIsr })
    else if (partition.replicas.length > 1) hasMovedAll = false
  }
  return hasMovedAll
}

// Reassignment of partitions (KIP-455): new replicas are added and catch up. Old ones are removed only
// after all new ones are in sync.

/**
 * Starts a reassignment, or cancels it if `replicas` is null. New replicas must be live. Returns Kafka's error name, or
 * null on success.
 */
export const reassignSimPartition = (
  cluster: SimCluster,
  partition: SimPartition | undefined,
  replicas: readonly number[] | null,
): string | null => {
  if (partition === undefined) return 'UNKNOWN_TOPIC_OR_PARTITION'
  if (replicas === null) return cancelReassignment(cluster, partition)

  const from = partition.moving?.from ?? partition.replicas
  const valid = replicas.length > 0 && new Set(replicas).size === replicas.length
  if (!valid || excludeIds(replicas, from).some((id) => !cluster.isLive(id))) return 'INVALID_REPLICA_ASSIGNMENT'
  // KRaft also checks the replicas that stay (validateManualPartitionAssignment).
  if (replicas.some((id) => cluster.unregistered.has(id) && !cluster.isLive(id))) return 'INVALID_REPLICA_ASSIGNMENT'

  // A new order of the same replicas takes effect at once, even without a leader
  // (KafkaController.isReassignmentComplete).
  if (partition.moving === null && from.length === replicas.length && excludeIds(replicas, from).length === 0) {
    partition.replicas = replicas
    return null
  }

  partition.moving = { from, to: replicas }
  partition.replicas = [...replicas, ...excludeIds(from, replicas)]
  completeReassignment(cluster, partition)
  return null
}

const cancelReassignment = (cluster: SimCluster, partition: SimPartition): string | null => {
  if (partition.moving === null) return 'NO_REASSIGNMENT_IN_PROGRESS'
  shrinkReplicas(cluster, partition, partition.moving.from)
  return null
}

// Creates, changes and deletes topics like the controller, and accepts records like a leader.

interface SimTopicSpec {
  readonly name: string
  readonly assignments: readonly (readonly number[])[]
  readonly configs: Readonly<Record<string, string>>
}

/**
 * Assigns replicas to partitions. The brokers lead in turn, from the one at index `first` on, and each partition's
 * followers are the brokers after its leader.
 */
export const assignRoundRobin = (
  ids: readonly number[],
  partitions: number,
  factor: number,
  first = 0,
): SimTopicSpec['assignments'] =>
  Array.from({ length: partitions }, (_, index) =>
    ids.slice(0, factor).map((__, at) => ids[(first + index + at) % ids.length] as number),
  )

/** Builds the error that the real adapter throws for Kafka's error `name`. `what` begins the message. */
export const simKafkaError = (name: string, what: string): KdrError =>
  new KdrError(`${what}: ${name}`, { code: `kafka-${name.toLowerCase().replaceAll('_', '-')}` })

/** Formats 16 bytes as Kafka prints an id (Uuid.toString), which is base64url. */
export const formatSimUuid = (hex: string): string => Buffer.from(hex, 'hex').toString('base64url')

export const createSimTopic = (cluster: SimCluster, plan: SimTopicSpec): SimTopic => {
  if (cluster.topics.has(plan.name)) throw simKafkaError('TOPIC_ALREADY_EXISTS', `cannot create ${plan.name}`)
  const topic: SimTopic = {
    name: plan.name,
    id: formatSimUuid(cluster.random.hex(16)),
    internal: plan.name === OFFSETS_TOPIC || plan.name === '__transaction_state',
    configs: new Map(Object.entries(plan.configs)),
    capped: cluster.options.capsMinIsr,
    partitions: [],
    czxid: cluster.nextZxid(),
  }

  addSimPartitions(cluster, topic, plan.assignments)
  cluster.topics.set(plan.name, topic)
  reconcileCluster(cluster)
  return topic
}

export const addSimPartitions = (
  cluster: SimCluster,
  topic: SimTopic,
  assignments: SimTopicSpec['assignments'],
): void => {
  for (const replicas of assignments) {
    const index = topic.partitions.length
    const isr = replicas.filter((id) => cluster.isLive(id))
    const leader = isr[0]
    if (leader === undefined)
      throw simKafkaError('INVALID_REPLICA_ASSIGNMENT', `no live replica for ${topic.name}-${index}`)
    topic.partitions.push({
      topic,
      index,
      replicas,
      moving: null,
      leader,
      epoch: 0,
      isr,
      elr: [],
      lastKnownElr: [],
      version: 0,
    })
  }
}

/** Creates a topic on behalf of a client or a broker, and records that it was not kdr's doing. */
export const autoCreateTopic = (cluster: SimCluster, plan: SimTopicSpec): void => {
  createSimTopic(cluster, plan)
  cluster.recordEffect('world', 0, 'create-topic', plan.name)
}

/** Deletes a topic, and returns whether it existed. */
export const deleteSimTopic = (cluster: SimCluster, name: string): boolean => {
  const topic = cluster.topics.get(name)
  if (topic === undefined) return false
  cluster.topics.delete(name)
  for (const partition of topic.partitions) cluster.forget(partition)
  // The coordinators forget the offsets of this topic; without `__consumer_offsets`, they forget everything.
  for (const { offsets } of cluster.groups.values())
    for (const [key, row] of offsets) if (row.topic === name) offsets.delete(key)
  if (name === OFFSETS_TOPIC) cluster.groups.clear()
  reconcileCluster(cluster)
  return true
}

/** Handles ElectLeaders (KIP-460) for one partition. Returns Kafka's error name, or null if a leader was elected. */
export const electSimLeader = (
  cluster: SimCluster,
  kind: 'preferred' | 'unclean',
  partition: SimPartition | undefined,
): string | null => {
  if (partition === undefined) return 'UNKNOWN_TOPIC_OR_PARTITION'
  if (kind === 'unclean') return electUnclean(cluster, partition)
  const preferred = partition.replicas[0]
  if (preferred === undefined || !cluster.isLive(preferred) || !partition.isr.includes(preferred))
    return 'PREFERRED_LEADER_NOT_AVAILABLE'
  if (partition.leader === preferred) return 'ELECTION_NOT_NEEDED'
  applyLeaderChange(cluster, partition, { leader: preferred, isr: partition.isr })
  return null
}

/** Elects the first live replica in assignment order, as Kafka does. That need not be the one with the longest log. */
const electUnclean = (cluster: SimCluster, partition: SimPartition): string | null => {
  if (partition.leader >= 0) return 'ELECTION_NOT_NEEDED'
  const next = partition.replicas.find((id) => cluster.isLive(id))
  if (next === undefined) return 'ELIGIBLE_LEADERS_NOT_AVAILABLE'
  applyLeaderChange(cluster, partition, { leader: next, isr: [next], unclean: true })
  if (partition.moving !== null) partition.moving = { ...partition.moving, electedAt: partition.version }
  return null
}

export interface PendingAppend {
  readonly partition: SimPartition
  readonly leader: number
  readonly records: readonly SimRecord[]
}

/**
 * Appends records to the leader's log, and copies them to its running followers. Throws if the ISR is below min ISR, as
 * for acks=all.
 */
export const appendToLeader = (
  cluster: SimCluster,
  partition: SimPartition,
  inputs: readonly SimRecordInput[],
): PendingAppend => {
  if (partition.isr.length < getSimMinIsr(partition))
    throw simKafkaError('NOT_ENOUGH_REPLICAS', `cannot produce to ${partition.topic.name}-${partition.index}`)
  const log = cluster.getLog(partition.leader, partition)
  const records = inputs.map(({ key, value, transaction, state }, at) => ({
    offset: log.end + at,
    epoch: partition.epoch,
    timestamp: cluster.now,
    key,
    value,
    ...(transaction && { transaction }),
    ...(state && { state }),
  }))
  log.records.push(...records)
  replicateToIsr(cluster, partition)
  cluster.notifyWatchers()
  return { partition, leader: partition.leader, records }
}

/**
 * Returns the status of an append with acks=all. It is acknowledged once all replicas of the ISR have the records, and
 * fails if the ISR has fallen below min ISR by then.
 */
export const getAppendStatus = (cluster: SimCluster, pending: PendingAppend): 'waiting' | 'acknowledged' | KdrError => {
  const { partition, leader, records } = pending
  const what = `cannot produce to ${partition.topic.name}-${partition.index}`
  const last = records.at(-1)
  if (last === undefined) return 'acknowledged'

  if (cluster.partition(partition.topic.name, partition.index) !== partition)
    return simKafkaError('UNKNOWN_TOPIC_OR_PARTITION', what)
  if (cluster.broker(leader)?.state === 'stopped')
    return new KdrError(`${what}: broker ${leader} closed the connection`, { code: 'broker-refused' })
  if (partition.leader !== leader) return simKafkaError('NOT_LEADER_OR_FOLLOWER', what)

  if (!cluster.isUp(leader) || !partition.isr.every((id) => cluster.getLog(id, partition).has(last))) return 'waiting'
  return partition.isr.length < getSimMinIsr(partition)
    ? simKafkaError('NOT_ENOUGH_REPLICAS_AFTER_APPEND', what)
    : 'acknowledged'
}

/** The offset up to which consumers may read: the smallest end offset in the ISR. */
export const getSimHighWatermark = (cluster: SimCluster, partition: SimPartition): number =>
  partition.isr.length === 0 ? 0 : Math.min(...partition.isr.map((id) => cluster.getLog(id, partition).end))
