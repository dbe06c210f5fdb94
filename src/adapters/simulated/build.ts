// The world before anything breaks: every node has run for an hour, every replica is in sync, and every
// leader is the preferred one.
import { compact } from '../../collections.ts'
import { REGISTRY_DEFAULTS } from '../../model/schema-registry.ts'
import type { GroupOffsets } from '../../ports/kafka-backup.ts'
import type { Millis } from '../../units.ts'
import { createSeededRandom, type VirtualTime } from './clock.ts'
import { createSimSecurity, SimCluster, type SimQuorumKind, type SimSecurityOptions, seedGroups } from './cluster.ts'
import { createSimTopic, formatSimUuid, reconcileCluster } from './controller.ts'
import { createSimApplications, type SimApplicationOptions, watchSimApplications } from './deployment.ts'
import { initRunningNode, onQuorumChange, reconcileStatefulSet } from './lifecycle.ts'
import { createMisbehaviour, type MisbehaviourOptions } from './misbehaviour.ts'
import { SimQuorum } from './quorum.ts'
import { bootRegistry, createRegistryGroup, createSimSchemasTopic } from './registry.ts'
import type { SimNode, SimStatefulSet } from './state.ts'

export interface SimTopicOptions {
  readonly name: string
  readonly partitions: number
  readonly replicationFactor?: number
  readonly configs?: Readonly<Record<string, string>>
  /** Replaces the default, in which the brokers lead in turn; may name brokers that no longer exist. */
  readonly assignments?: readonly (readonly number[])[]
}

export interface SimClusterOptions {
  readonly seed: number
  readonly mode: SimQuorumKind
  readonly ids: readonly number[]
  readonly combined: number
  readonly racks: readonly string[]
  readonly observers: number
  readonly words: readonly string[]
  readonly chroot: string
  readonly logDirs: 1 | 2
  readonly capsMinIsr: boolean
  readonly cluster: string
  readonly topics: readonly SimTopicOptions[]
  readonly faults: MisbehaviourOptions
  readonly revives: 'never' | 'always'
  /** The number of schema registries. They exist before any topic has a record. */
  readonly registries: number
  readonly sameUrl: boolean
  /** Brokers and ZooKeeper servers are pods of one StatefulSet each, which creates them in order. */
  readonly set: boolean
  readonly applications: readonly SimApplicationOptions[]
  readonly rights: SimSecurityOptions
  readonly groups: readonly GroupOffsets[]
}

const INITIAL_UPTIME_MS: Millis = 3_600_000

const createNode = (
  name: string,
  role: SimNode['role'],
  id: number,
  port: number,
  more: Partial<Pick<SimNode, 'combined' | 'observer' | 'rack'>> = {},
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

/** The same ports as in a lab of processes, so that one configuration works for both. */
const createQuorumNodes = ({ mode, ids, combined, observers, set }: SimClusterOptions): readonly SimNode[] => {
  if (mode === 'zookeeper') {
    const name = (at: number) => (set ? `zookeeper-${at - 1}` : `zk${at}`)
    return countFromOne(3 + observers).map((at) => createNode(name(at), 'zookeeper', at, 19010 + at, { observer: at > 3 }))
  }
  const first = ids.includes(101) ? 0 : 100
  return combined > 0 ? [] : countFromOne(3).map((at) => createNode(`ctl${at}`, 'controller', first + at, 19040 + at))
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

const createStatefulSet = (name: string, role: SimStatefulSet['role'], replicas: number): SimStatefulSet => ({
  name,
  role,
  version: 1,
  replicas,
  first: 0,
  ordered: true,
  held: false,
  reconcile: () => {},
})

const createStatefulSets = ({ ids, mode }: SimClusterOptions): readonly SimStatefulSet[] =>
  compact([createStatefulSet('kafka', 'broker', ids.length), mode === 'zookeeper' && createStatefulSet('zookeeper', 'zookeeper', 3)])

/** The brokers lead in turn; each partition's followers are the brokers after its leader. */
const assignRoundRobin = (ids: readonly number[], partitions: number, factor: number): readonly (readonly number[])[] =>
  Array.from({ length: partitions }, (_, index) => Array.from({ length: Math.min(factor, ids.length) }, (__, at) => ids[(index + at) % ids.length] as number))

export const buildSimCluster = (options: SimClusterOptions, time: VirtualTime): SimCluster => {
  const random = createSeededRandom(options.seed, 'world')
  const nodes = createNodes(options)
  const quorumNodes = nodes.filter(({ role, combined }) => role === 'zookeeper' || role === 'controller' || combined)
  for (const node of quorumNodes) {
    node.state = 'running'
    node.voting = true
  }
  const misbehaviour = createMisbehaviour(options.faults, createSeededRandom(options.seed, 'misbehaviour'))
  const cluster = new SimCluster({
    name: options.cluster,
    clusterId: formatSimUuid(random.hex(16)),
    mode: options.mode,
    revives: options.revives,
    time,
    random,
    misbehaviour,
    members: nodes,
    ensemble: new SimQuorum(quorumNodes, time, random, misbehaviour.elects),
    registries: createRegistryGroup(options.sameUrl),
    sets: options.set ? createStatefulSets(options) : [],
    applications: createSimApplications(options.applications, options.registries),
    rights: createSimSecurity(options.rights),
    capsMinIsr: options.capsMinIsr,
    words: options.words,
    chroot: options.chroot,
    logDirs: options.logDirs,
  })
  for (const set of cluster.statefulSets) set.reconcile = () => reconcileStatefulSet(cluster, set)
  for (const [at, node] of nodes.entries()) initRunningNode(cluster, node, time.begins - INITIAL_UPTIME_MS + at * 900)
  reconcileCluster(cluster)
  for (const topic of options.topics) {
    const assignments = topic.assignments ?? assignRoundRobin(options.ids, topic.partitions, topic.replicationFactor ?? 3)
    createSimTopic(cluster, { name: topic.name, assignments, configs: topic.configs ?? {} })
  }
  seedGroups(cluster.groups, options.groups)
  const hanging = options.faults.hangingTransaction
  const partition = hanging === undefined ? undefined : cluster.partition(hanging.topic, hanging.partition)
  if (partition !== undefined)
    cluster.hanging.set(partition, { producerId: 4711n, producerEpoch: 3, lastTimestamp: time.begins - INITIAL_UPTIME_MS, openSince: 0n })
  if (options.registries > 0 && !cluster.topics.has(REGISTRY_DEFAULTS.topic)) createSimSchemasTopic(cluster)
  const process = { later: () => {}, exit: () => {}, serve: () => {} }
  for (const node of nodes) if (node.role === 'schema-registry') bootRegistry(cluster, node, process)
  cluster.ensemble.onChange(() => onQuorumChange(cluster))
  watchSimApplications(cluster)
  return cluster
}
