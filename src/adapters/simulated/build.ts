// Builds the simulated cluster in its healthy state: every node has run for an hour, every replica is in sync, and
// every leader is the preferred one.
import { compact } from '../../collections.ts'
import { DEFAULT_REGISTRY_TOPIC_AND_GROUP } from '../../model/schema-registry.ts'
import { hours } from '../../units.ts'
import { createSeededRandom, type VirtualTime } from './clock.ts'
import { SimCluster } from './cluster.ts'
import { assignRoundRobin, createSimTopic, formatSimUuid, reconcileCluster } from './controller.ts'
import { createSimApplications, watchSimApplications } from './deployment.ts'
import { initRunningNode, onQuorumChange } from './lifecycle.ts'
import { SimQuorum } from './quorum.ts'
import { bootRegistry, createSimSchemasTopic, listSimRegistries } from './registry.ts'
import type { SimClusterOptions, SimNode, SimStatefulSet, SimTopicOptions } from './state.ts'

export type SimClusterOverrides = Pick<SimClusterOptions, 'seed' | 'mode'> & Partial<SimClusterOptions>

export const buildDefaultSimTopics = (partitions = 6): readonly SimTopicOptions[] => [
  { name: 'orders', partitions, configs: { 'min.insync.replicas': '2' } },
  { name: '__consumer_offsets', partitions: 5, configs: { 'min.insync.replicas': '2', 'cleanup.policy': 'compact' } },
]

const applyDefaults = (overrides: SimClusterOverrides): SimClusterOptions => ({
  cluster: 'simulated',
  ids: [1, 2, 3],
  combined: 0,
  racks: [],
  observers: 0,
  fourLetterWords: ['srvr', 'mntr', 'ruok'],
  chroot: '',
  logDirs: 1,
  // kdr's labs of real brokers run Kafka 4 with KRaft, which caps min ISR, and Kafka 3.5 with ZooKeeper, which does
  // not.
  capsMinIsr: overrides.mode === 'kraft',
  topics: buildDefaultSimTopics(),
  restartPolicy: overrides.set === true ? 'always' : 'never',
  registries: 0,
  sameUrl: false,
  registryFlavour: 'confluent',
  mayRegistriesLead: true,
  set: false,
  applications: [],
  ...overrides,
})

const createNode = (
  name: string,
  role: SimNode['role'],
  id: number,
  port: number,
  more: Partial<SimNode> = {},
): SimNode => ({
  name,
  role,
  id,
  address: `127.0.0.1:${port}`,
  combined: false,
  observer: false,
  rack: null,
  state: 'stopped',
  serving: false,
  voting: false,
  cutOff: false,
  pid: 0,
  startedAt: null,
  boot: 0,
  lastExit: null,
  exits: 0,
  log: [],
  previousLog: [],
  disk: 'intact',
  formatted: true,
  startupFault: null,
  misadvertised: false,
  secondLogDir: { broken: false, offline: false },
  unmounted: false,
  released: false,
  claimed: true,
  cleanShutdown: true,
  ...more,
})

const countFromOne = (count: number): readonly number[] => Array.from({ length: count }, (_, at) => at + 1)

/**
 * Creates the ZooKeeper servers or the KRaft controllers. They have the same TCP ports as in a lab of local processes
 * (`kdr lab up`), so that one configuration works for both.
 */
const createQuorumNodes = ({ mode, ids, combined, observers, set }: SimClusterOptions): readonly SimNode[] => {
  if (mode === 'zookeeper') {
    // With `set`, the nodes are pods of a StatefulSet, whose names count from 0.
    const name = (number: number) => (set ? `zookeeper-${number - 1}` : `zk${number}`)
    return countFromOne(3 + observers).map((number) =>
      createNode(name(number), 'zookeeper', number, 19010 + number, { observer: number > 3 }),
    )
  }
  // The controllers have the ids 101 to 103, or 1 to 3 if a broker has the id 101. Combined brokers replace them.
  const idBase = ids.includes(101) ? 0 : 100
  return combined > 0
    ? []
    : countFromOne(3).map((number) => createNode(`ctl${number}`, 'controller', idBase + number, 19040 + number))
}

const createNodes = (options: SimClusterOptions): readonly SimNode[] => {
  const { ids, racks, set, mode, registries } = options
  const broker = (id: number, at: number): SimNode => {
    const more = { combined: mode === 'kraft' && at < options.combined, rack: racks[at % racks.length] ?? null }
    return createNode(set ? `kafka-${at}` : `kafka${at + 1}`, 'broker', id, 19001 + at, more)
  }
  return [
    ...createQuorumNodes(options),
    ...ids.map(broker),
    ...countFromOne(registries).map((at) => createNode(`registry${at}`, 'schema-registry', at, 19080 + at)),
  ]
}

const createStatefulSets = ({ ids, mode }: SimClusterOptions): readonly SimStatefulSet[] => {
  const defaults = { version: 1, first: 0, ordered: true, isPaused: false }
  return compact<SimStatefulSet>([
    { ...defaults, name: 'kafka', role: 'broker', replicas: ids.length },
    mode === 'zookeeper' && { ...defaults, name: 'zookeeper', role: 'zookeeper', replicas: 3 },
  ])
}

export const buildSimCluster = (overrides: SimClusterOverrides, time: VirtualTime): SimCluster => {
  const options = applyDefaults(overrides)
  const random = createSeededRandom(options.seed, 'world')
  const nodes = createNodes(options)
  const quorumNodes = nodes.filter(({ role, combined }) => role === 'zookeeper' || role === 'controller' || combined)
  // These nodes must run before the quorum is created, because its constructor chooses the leader among them.
  for (const node of quorumNodes) {
    node.state = 'running'
    node.voting = true
  }

  const cluster = new SimCluster(
    options,
    formatSimUuid(random.hex(16)),
    time,
    random,
    nodes,
    new SimQuorum(quorumNodes, time, random),
  )
  cluster.statefulSets = options.set ? createStatefulSets(options) : []
  cluster.applications = createSimApplications(options.applications, options.registries)

  // The nodes started an hour ago, one after the other.
  for (const [at, node] of nodes.entries()) initRunningNode(cluster, node, time.begins - hours(1) + at * 900)
  reconcileCluster(cluster)

  for (const topic of options.topics) {
    const assignments =
      topic.assignments ?? assignRoundRobin(options.ids, topic.partitions, topic.replicationFactor ?? 3)
    createSimTopic(cluster, { name: topic.name, assignments, configs: topic.configs ?? {} })
  }

  if (options.registries > 0 && !cluster.topics.has(DEFAULT_REGISTRY_TOPIC_AND_GROUP.topic))
    createSimSchemasTopic(cluster)
  // The registries already serve, so booting them only fills their caches and adds them to their group.
  const noProcessHooks = { later: () => {}, exit: () => {}, serve: () => {} }
  for (const node of listSimRegistries(cluster)) bootRegistry(cluster, node, noProcessHooks)

  cluster.ensemble.onChange = () => onQuorumChange(cluster)
  watchSimApplications(cluster)
  return cluster
}
