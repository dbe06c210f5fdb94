// Injects the faults of drills into the simulated cluster. Each fault hits the same nodes in the same way as in a lab.
//
// Most faults are described by a recipe (src/ports/faults.ts), which says which nodes the fault `hits` and with what
// action. The others take several steps, and have a function of their own here.
import { compact } from '../../collections.ts'
import { isGroupRunning } from '../../model/contents.ts'
import { LAB_SAMPLE_TOPIC } from '../../model/lab.ts'
import type { NodeState } from '../../model/node.ts'
import { DEFAULT_REGISTRY_TOPIC_AND_GROUP } from '../../model/schema-registry.ts'
import {
  COMMON_FAULTS,
  DATA_FAULTS,
  DISK_FAULTS,
  type Fault,
  type FaultInjector,
  type FaultRecipe,
  type FaultVictim,
  getFaultRecipe,
  impossibleFaultError,
  isPartitionFault,
  type NodeFaultAction,
  PARTITION_FAULTS,
  type PartitionFault,
  REGISTRY_FAULTS,
  RUNNING_FAULTS,
  RUNNING_REGISTRY_FAULTS,
  STATEFULSET_FAULTS,
} from '../../ports/faults.ts'
import { minutes, seconds } from '../../units.ts'
import { sleepVirtual } from './clock.ts'
import { SIM_SESSION_TIMEOUT_MS, type SimCluster } from './cluster.ts'
import {
  appendToLeader,
  createSimTopic,
  deleteSimTopic,
  formatSimUuid,
  getSimHighWatermark,
  reassignSimPartition,
} from './controller.ts'
import { listSimKafkaNodes } from './deployment.ts'
import { damageSimFiles, fillSimDisk } from './disks.ts'
import { waitForSimState } from './kafka-client.ts'
import {
  expireSimSession,
  killSimNode,
  pauseSimNode,
  renewSimSession,
  startSimNode,
  terminateSimNode,
} from './lifecycle.ts'
import { CLEANER_DIED_LOG, formatFailedFetcherLog, formatUncleanableLog } from './log-lines.ts'
import type { SimPortContext } from './port-calls.ts'
import { createSimSchemasTopic, electRegistryLeader, listSimRegistries, refreshRegistryCache } from './registry.ts'
import { isNodeUp, type SimNode, type SimPartition } from './state.ts'

const SIM_FAULT_TIMEOUT_MS = minutes(2)

export const injectSimKill = (cluster: SimCluster, node: SimNode): void => {
  cluster.recordEffect('fault', 0, 'kill', node.name)
  killSimNode(cluster, node)
}

/** Stops a node gracefully, and kills it if it has not ended in time. */
const injectStop = async (cluster: SimCluster, node: SimNode, signal: AbortSignal): Promise<void> => {
  cluster.recordEffect('fault', 0, 'stop', node.name)
  // `boot` rises at every exit and start, so it also shows the end of a node that was restarted at once.
  const boot = node.boot
  terminateSimNode(cluster, node)
  if (
    !(await waitForSimState(
      cluster,
      SIM_FAULT_TIMEOUT_MS,
      signal,
      () => node.boot !== boot || node.state === 'stopped',
    ))
  )
    killSimNode(cluster, node)
}

const injectWipe = (cluster: SimCluster, node: SimNode): void => {
  if (node.state !== 'stopped') injectSimKill(cluster, node)
  cluster.recordEffect('fault', 0, 'wipe', node.name)
  cluster.disks.delete(node.id)
  node.disk = 'blank'
  node.cleanShutdown = false
  cluster.notifyWatchers()
}

const injectPause = (cluster: SimCluster, node: SimNode): void => {
  cluster.recordEffect('fault', 0, 'pause', node.name)
  pauseSimNode(cluster, node)
}

const injectFileDamage = (cluster: SimCluster, node: SimNode): void => {
  cluster.recordEffect('fault', 0, 'kill', node.name)
  const brokerFiles = node.role === 'broker' ? (['checkpoint', 'epochs', 'topic-id', 'foreign-folder'] as const) : []
  const kraftFiles = cluster.mode === 'kraft' ? (['snapshot', 'quorum-state'] as const) : []
  damageSimFiles(cluster, node, [...kraftFiles, ...brokerFiles])
}

/**
 * Breaks the last running node of a role (`one`), or kills all nodes of that role (`quorum`). In the second case, it
 * empties all disks but the first `keptDisks`.
 */
const injectQuorumFault = (
  cluster: SimCluster,
  recipe: Extract<FaultRecipe, { hits: 'one' | 'quorum' }>,
): readonly SimNode[] => {
  const { role } = recipe
  const all = cluster.nodes.filter((node) => node.role === role)
  if (all.length === 0) throw impossibleFaultError(`${cluster.name} has no separate ${role}`, 'no-such-role')
  const running = all.filter(({ state }) => state === 'running')
  const victims = recipe.hits === 'quorum' ? all : running.slice(-1)
  if (victims.length === 0) throw impossibleFaultError(`no ${role} of ${cluster.name} runs`, 'nothing-to-break')

  // Scales the StatefulSet to 0: otherwise it would recreate its nodes at once.
  const set = cluster.statefulSets.find((each) => each.role === role)
  if (set !== undefined && recipe.hits === 'quorum') Object.assign(set, { replicas: 0, version: set.version + 1 })
  const breakNode = recipe.hits === 'one' && recipe.action === 'damage' ? injectFileDamage : injectSimKill
  for (const node of victims) breakNode(cluster, node)

  const emptied =
    recipe.hits === 'quorum' ? all.slice(recipe.keptDisks) : victims.filter(() => recipe.action === 'wipe')
  for (const node of emptied) {
    cluster.recordEffect('fault', 0, 'wipe', node.name)
    node.disk = 'blank'
    node.formatted = false
    // In a StatefulSet, the node loses its volume claim too.
    node.claimed = set === undefined
  }

  // With `restarts`, the empty nodes are formatted with the old cluster id and started again.
  if (recipe.hits === 'quorum' && recipe.restarts === true) {
    cluster.ensemble.keepsId = true
    for (const node of all) startSimNode(cluster, Object.assign(node, { formatted: true }))
  }
  cluster.notifyWatchers()
  return victims
}

const BROKER_ACTIONS: Partial<
  Record<NodeFaultAction, (cluster: SimCluster, node: SimNode, signal: AbortSignal) => void | Promise<void>>
> = {
  kill: injectSimKill,
  freeze: injectPause,
  wipe: injectWipe,
  damage: injectFileDamage,
  stop: injectStop,
  fill: (cluster, node) => fillSimDisk(cluster, node),
}

/**
 * Chooses `count` brokers for a fault. The named broker comes first, and must be in one of the `allowedStates`. The
 * others are running brokers, from the highest id down.
 */
const chooseBrokers = (
  cluster: SimCluster,
  brokerId: number | undefined,
  count: number,
  allowedStates: readonly NodeState[] = ['running'],
): readonly SimNode[] => {
  const named = brokerId === undefined ? undefined : cluster.broker(brokerId)
  if (brokerId !== undefined && named === undefined)
    throw impossibleFaultError(`${cluster.name} has no broker ${brokerId}`, 'no-such-broker')
  if (named !== undefined && !allowedStates.includes(named.state))
    throw impossibleFaultError(`broker ${named.id} of ${cluster.name} is ${named.state}`, 'nothing-to-break')
  const others = cluster.brokers
    .filter((broker) => broker.state === 'running' && broker !== named)
    .sort((a, b) => b.id - a.id)
  const chosen = compact([named, ...others]).slice(0, count)
  if (chosen.length < count)
    throw impossibleFaultError(
      `only ${chosen.length} brokers of ${cluster.name} run; ${count} are needed`,
      'nothing-to-break',
    )
  return chosen
}

/** Waits until exactly these brokers are registered. */
const waitForRegistered = (cluster: SimCluster, nodes: readonly SimNode[], signal: AbortSignal): Promise<boolean> => {
  const isExact = () =>
    cluster.registrations.size === nodes.length && nodes.every(({ id }) => cluster.registrations.has(id))
  return waitForSimState(cluster, SIM_FAULT_TIMEOUT_MS, signal, () => isExact() && cluster.hasActiveController)
}

/**
 * Injects a fault after which only a stale replica runs. Returns the brokers that stay stopped.
 *
 * - `lose-isr` kills all brokers but `lastInIsr`, waits until that one is alone in the ISRs, and wipes its disk.
 * - `isr-apart` kills `survivor` first, so that it drops out of the ISRs, and then all others at once.
 *
 * In both cases, only `survivor` is started again.
 */
const injectSimIsrFault = async (
  cluster: SimCluster,
  fault: Fault,
  brokerId: number | undefined,
  signal: AbortSignal,
): Promise<readonly SimNode[]> => {
  const [lastInIsr, ...others] = chooseBrokers(cluster, brokerId, cluster.brokers.length)
  const survivor = others.at(-1)
  if (lastInIsr === undefined || survivor === undefined)
    throw impossibleFaultError(`${cluster.name} has too few brokers`, 'nothing-to-break')
  const stayingDown = [lastInIsr, ...others.filter((node) => node !== survivor)]

  if (fault === 'lose-isr') {
    for (const node of others) injectSimKill(cluster, node)
    await waitForRegistered(cluster, [lastInIsr], signal)
    injectWipe(cluster, lastInIsr)
  } else {
    injectSimKill(cluster, survivor)
    await waitForRegistered(cluster, stayingDown, signal)
    for (const node of stayingDown) injectSimKill(cluster, node)
  }

  await waitForSimState(cluster, SIM_FAULT_TIMEOUT_MS, signal, () => cluster.registrations.size === 0)
  cluster.recordEffect('fault', 0, 'start', survivor.name)
  startSimNode(cluster, survivor)
  await waitForSimState(cluster, SIM_FAULT_TIMEOUT_MS, signal, () => survivor.serving)
  return stayingDown
}

/** Kills the brokers so that only the last one is in the ISR, and then scales their StatefulSet to 0. */
const injectSimScaleToZero = async (
  cluster: SimCluster,
  brokerId: number | undefined,
  signal: AbortSignal,
): Promise<readonly SimNode[]> => {
  const set = cluster.statefulSets.find(({ role }) => role === 'broker')
  if (set === undefined)
    throw impossibleFaultError(`the brokers of ${cluster.name} have no StatefulSet`, 'not-on-this-platform')
  const [lastInIsr, ...others] = chooseBrokers(cluster, brokerId, cluster.brokers.length)
  if (lastInIsr === undefined) return []

  // Pause the StatefulSet, or it would recreate each killed pod at once.
  set.isPaused = true
  for (const node of others) injectSimKill(cluster, node)
  await waitForRegistered(cluster, [lastInIsr], signal)
  injectSimKill(cluster, lastInIsr)
  await waitForSimState(cluster, SIM_FAULT_TIMEOUT_MS, signal, () => cluster.registrations.size === 0)
  Object.assign(set, { replicas: 0, version: set.version + 1, isPaused: false })
  return [lastInIsr, ...others]
}

/**
 * Kills all nodes and empties the disks of Kafka and its quorum. A disk keeps its data if it is `unmounted`, or
 * `released` from its volume claim.
 */
export const injectSimTotalLoss = (cluster: SimCluster): readonly SimNode[] => {
  const lost = listSimKafkaNodes(cluster)
  // Without this, a StatefulSet would recreate its nodes at once.
  for (const set of cluster.statefulSets) Object.assign(set, { replicas: 0, version: set.version + 1 })
  for (const node of cluster.nodes) injectSimKill(cluster, node)
  for (const node of lost) {
    if (node.unmounted || node.released) continue
    cluster.recordEffect('fault', 0, 'wipe', node.name)
    if (node.role === 'broker') cluster.disks.delete(node.id)
    Object.assign(node, {
      disk: 'blank',
      formatted: false,
      cleanShutdown: false,
      claimed: cluster.findStatefulSet(node) === null,
    })
  }

  cluster.forgetEverything(formatSimUuid(cluster.random.hex(16)))
  // Each application will write again as soon as it reaches the new cluster.
  for (const app of cluster.applications) app.wrote = false
  cluster.notifyWatchers()
  return lost
}

const listRunningRegistries = (cluster: SimCluster): readonly SimNode[] => {
  const nodes = listSimRegistries(cluster).filter(({ state }) => state === 'running')
  if (nodes.length === 0) throw impossibleFaultError(`no schema registry of ${cluster.name} runs`, 'nothing-to-break')
  return nodes
}

const stopRegistries = async (cluster: SimCluster, signal: AbortSignal): Promise<readonly SimNode[]> => {
  const nodes = listRunningRegistries(cluster)
  for (const node of nodes) await injectStop(cluster, node, signal)
  return nodes
}

/**
 * Deletes the schemas as in a real loss: their topic is recreated empty while the registries are down, and no error
 * reports it.
 */
const injectSchemaLoss = async (cluster: SimCluster, signal: AbortSignal): Promise<readonly SimNode[]> => {
  const nodes = await stopRegistries(cluster, signal)
  deleteSimTopic(cluster, DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic)
  createSimSchemasTopic(cluster)
  cluster.recordEffect('fault', 0, 'delete-topic', DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic)
  for (const node of nodes) startSimNode(cluster, node)
  await waitForSimState(cluster, 60_000, signal, () => nodes.every(isNodeUp))
  return nodes
}

/** Moves the schemas topic to a single broker, and kills that broker. */
const killSchemasHost = (cluster: SimCluster, brokerId: number | undefined): readonly SimNode[] => {
  const partition = cluster.partition(DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic, 0)
  const host = cluster.brokers.find(
    ({ id, state }) => id === (brokerId ?? partition?.replicas.at(-1)) && state === 'running',
  )
  if (partition === undefined || host === undefined)
    throw impossibleFaultError(`no running broker has ${DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic}`, 'nothing-to-break')
  partition.topic.configs.set('min.insync.replicas', '1')
  reassignSimPartition(cluster, partition, [host.id])
  injectSimKill(cluster, host)
  return [host]
}

const breakRunningRegistry = (
  cluster: SimCluster,
  fault: (typeof RUNNING_REGISTRY_FAULTS)[number],
): readonly SimNode[] => {
  const nodes = listRunningRegistries(cluster).slice(-1)
  for (const node of nodes) {
    refreshRegistryCache(cluster, node)
    Object.assign(cluster.registries.caches.get(node.name) ?? {}, { fault })
  }
  return nodes
}

const killRegistryLeader = (cluster: SimCluster): readonly SimNode[] => {
  const nodes = compact([electRegistryLeader(cluster) ?? listRunningRegistries(cluster)[0]])
  for (const node of nodes) injectSimKill(cluster, node)
  return nodes
}

/**
 * Creates a topic, and makes its partition 0 stuck, for example by a hanging transaction or a follower that cannot
 * fetch. Partition 1 stays intact, so that its ISR shows when the victim is back. Every broker serves afterwards.
 */
const injectSimPartitionFault = async (
  cluster: SimCluster,
  fault: PartitionFault,
  brokerId: number | undefined,
  signal: AbortSignal,
): Promise<readonly SimNode[]> => {
  const [victim, leader, other] = chooseBrokers(cluster, brokerId, 3) as readonly [SimNode, SimNode, SimNode]
  const isAboutCleaner = fault === 'damage-compacted-copy' || fault === 'kill-cleaner'
  // The victim leads for the faults of the log cleaner, and is a follower for the others.
  const replicas = (isAboutCleaner ? [victim, leader, other] : [leader, other, victim]).map(({ id }) => id)
  const topic = createSimTopic(cluster, {
    name: `sample-${fault}-${cluster.random.hex(2)}`,
    assignments: [replicas, replicas],
    configs: { 'min.insync.replicas': '2' },
  })
  const [partition, intact] = topic.partitions as [SimPartition, SimPartition]
  const name = `${topic.name}-0`
  const write = () => {
    const records = Array.from({ length: 5 }, () => ({ key: null, value: Buffer.from('kdr') }))
    cluster.acknowledge(partition, appendToLeader(cluster, partition, records).records)
  }

  if (fault === 'hang-transaction') {
    cluster.hanging.set(partition, { producerId: 4711n, producerEpoch: 0, lastTimestamp: cluster.now, openSince: 0n })
    write()
    return [leader]
  }

  if (isAboutCleaner) {
    write()
    victim.log.push(...(fault === 'kill-cleaner' ? CLEANER_DIED_LOG : formatUncleanableLog(name)))
    return [victim]
  }

  // The remaining faults keep a follower from catching up. So first let the victim miss some records.
  await injectStop(cluster, victim, signal)
  await waitForSimState(cluster, SIM_FAULT_TIMEOUT_MS, signal, () => !partition.isr.includes(victim.id))
  write()
  if (victim.state === 'stopped') startSimNode(cluster, victim)

  if (fault === 'leave-throttle') {
    topic.configs.set('follower.replication.throttled.replicas', `0:${victim.id}`)
    cluster.getBrokerConfigs(String(victim.id))?.set('follower.replication.throttled.rate', '2000')
  } else if (fault === 'damage-leader-copy') cluster.getLog(partition.leader, partition).corruptAt = 0
  else {
    cluster.getLog(victim.id, partition).failedIn = { boot: victim.boot, epoch: partition.epoch }
    victim.log.push(...formatFailedFetcherLog(victim.id, partition.leader, name, 0))
  }

  await waitForSimState(cluster, SIM_FAULT_TIMEOUT_MS, signal, () => intact.isr.includes(victim.id))
  // Give the victim's other replicas time to catch up. The condition is never true, so this waits the full 3 s.
  await waitForSimState(cluster, seconds(3), signal, () => false)
  return fault === 'damage-leader-copy' ? [leader, victim] : [victim]
}

/** Injects a fault in the process or the settings of one running broker, such as an expired certificate. */
const injectRunningFault = async (
  cluster: SimCluster,
  fault: (typeof RUNNING_FAULTS)[number],
  brokerId: number | undefined,
  signal: AbortSignal,
): Promise<readonly SimNode[]> => {
  if (cluster.mode !== 'zookeeper' && (fault === 'stall-controller' || fault === 'lose-broker-id'))
    throw impossibleFaultError(`${cluster.name} has no ZooKeeper`, 'no-such-role')
  const nodes = chooseBrokers(cluster, fault === 'stall-controller' ? (cluster.controller ?? undefined) : brokerId, 1)
  for (const node of nodes) {
    if (fault === 'stall-controller') cluster.controllerStall = 'fenced'
    if (fault === 'expire-certificate') node.refusing = { cause: 'certificate', since: cluster.now }
    if (fault === 'exhaust-files') node.refusing = { cause: 'open-files', since: cluster.now }
    if (fault === 'lose-broker-id') {
      injectWipe(cluster, node)
      node.idLost = true
    }
    // A flapping broker loses its session and registers again, three times.
    for (let flap = 0; fault === 'flap-broker' && flap < 3 && cluster.ensemble.serving; flap += 1) {
      expireSimSession(cluster, node)
      await sleepVirtual(cluster.time, SIM_SESSION_TIMEOUT_MS, signal)
      renewSimSession(cluster, node)
      await sleepVirtual(cluster.time, SIM_SESSION_TIMEOUT_MS, signal)
    }
  }
  return nodes
}

const injectFault = async (
  cluster: SimCluster,
  fault: Fault,
  brokerId: number | undefined,
  signal: AbortSignal,
): Promise<readonly SimNode[]> => {
  if (isPartitionFault(fault)) return injectSimPartitionFault(cluster, fault, brokerId, signal)
  if (fault === 'lose-schemas') return injectSchemaLoss(cluster, signal)
  if (fault === 'schemas-leaderless') return killSchemasHost(cluster, brokerId)
  if (fault === 'stop-registry') return stopRegistries(cluster, signal)
  if (fault === 'kill-registry') return killRegistryLeader(cluster)
  if (fault === 'hang-registry' || fault === 'kill-registry-reader') return breakRunningRegistry(cluster, fault)
  if (fault === 'lose-everything') return injectSimTotalLoss(cluster)
  if (fault === 'lose-isr' || fault === 'isr-apart') return injectSimIsrFault(cluster, fault, brokerId, signal)
  if (fault === 'scale-to-zero') return injectSimScaleToZero(cluster, brokerId, signal)
  const runningFault = RUNNING_FAULTS.find((each) => each === fault)
  if (runningFault !== undefined) return injectRunningFault(cluster, runningFault, brokerId, signal)

  const recipe = getFaultRecipe(fault)
  if (recipe.hits === 'one' || recipe.hits === 'quorum') return injectQuorumFault(cluster, recipe)
  const act = recipe.hits === 'brokers' ? BROKER_ACTIONS[recipe.action] : undefined
  if (recipe.hits !== 'brokers' || act === undefined)
    throw impossibleFaultError(`only a lab in Docker supports the fault ${fault}`, 'not-on-this-platform')
  const nodes = chooseBrokers(cluster, brokerId, recipe.count, recipe.from)
  for (const node of nodes) await act(cluster, node, signal)
  return nodes
}

/** Moves the offsets of the named group, or else of any stopped group, to the end of its topics. Returns its name. */
const resetSimGroupOffsets = (cluster: SimCluster, name: string | undefined): string => {
  const found = [...cluster.groups].find(
    ([id, group]) => id === (name ?? id) && group.offsets.size > 0 && !isGroupRunning(group),
  )
  if (found === undefined) throw impossibleFaultError(`${cluster.name} has no such stopped group`, 'nothing-to-break')
  const [id, { offsets }] = found
  for (const [key, row] of offsets) {
    const partition = cluster.partition(row.topic, row.partition)
    if (partition !== undefined) offsets.set(key, { ...row, offset: BigInt(getSimHighWatermark(cluster, partition)) })
  }
  cluster.recordEffect('fault', 0, 'commit-offsets', id)
  return id
}

/** Deletes or recreates a topic, or resets a group's offsets. Returns the name of that topic or group. */
const injectDataFault = (
  cluster: SimCluster,
  fault: Fault,
  { topic: name = LAB_SAMPLE_TOPIC, group }: FaultVictim,
): string => {
  if (fault === 'reset-offsets') return resetSimGroupOffsets(cluster, group)
  const replicas = cluster.partition(name, 0)?.replicas
  if (replicas === undefined) throw impossibleFaultError(`${cluster.name} has no topic ${name}`, 'nothing-to-break')
  deleteSimTopic(cluster, name)
  cluster.recordEffect('fault', 0, 'delete-topic', name)
  if (fault === 'recreate-topic') createSimTopic(cluster, { name, assignments: [replicas], configs: {} })
  return name
}

export const createSimFaults = ({ cluster, call }: SimPortContext): FaultInjector => ({
  supported: [
    ...COMMON_FAULTS,
    ...DATA_FAULTS,
    ...PARTITION_FAULTS,
    ...DISK_FAULTS,
    ...RUNNING_FAULTS,
    'lose-everything',
    ...(listSimRegistries(cluster).length === 0 ? [] : [...REGISTRY_FAULTS, ...RUNNING_REGISTRY_FAULTS]),
    ...(cluster.statefulSets.length === 0 ? [] : STATEFULSET_FAULTS),
  ],
  inject: (fault, victim, signal) =>
    call('faults.inject', signal, async () =>
      getFaultRecipe(fault).hits === 'data'
        ? [injectDataFault(cluster, fault, victim)]
        : (await injectFault(cluster, fault, victim.broker, signal)).map(({ name }) => name),
    ),
})
