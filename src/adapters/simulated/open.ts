// One deterministic world with all ports: the same seed and the same calls give exactly the same run.
// Lives of the kdr process begin and end in it; the world, its disks and the run folders stay.
import type { TargetIdentity } from '../../model/node.ts'
import type { SchemaKey } from '../../model/schema-registry.ts'
import type { Clock } from '../../ports/clock.ts'
import type { FaultInjector } from '../../ports/faults.ts'
import type { GroupOffsets } from '../../ports/kafka-backup.ts'
import type { RunLock, RunStore } from '../../ports/run-store.ts'
import type { ReadPorts, WritePorts } from '../../ports/world.ts'
import type { Instant } from '../../units.ts'
import { createSimBackupReader, createSimRestoreWriter } from './backup.ts'
import { buildSimCluster, type SimTopicOptions } from './build.ts'
import { createSeededRandom, createSimClock, ProcessLife, type SeededRandom, VirtualTime } from './clock.ts'
import type { SimCluster, SimQuorumKind, SimSecurityOptions } from './cluster.ts'
import { createSimServiceProbe, type SimApplicationOptions } from './deployment.ts'
import { createSimFaults } from './faults.ts'
import { createSimKafkaProbe, createSimKafkaReader, createSimKafkaWriter } from './kafka.ts'
import { createPortCall, type MisbehaviourOptions } from './misbehaviour.ts'
import { createSimPlatformReader, createSimPlatformWriter, getSimIdentity } from './platform.ts'
import { listSimRegistries, refreshRegistryCache } from './registry.ts'
import { createSimRegistryReader, createSimRegistryWriter } from './registry-api.ts'
import { createSimFileReader, createSimLock, createSimRunStore, JournalCrashPlan, SimLockTable, SimRunDisk } from './run-store.ts'
import type { AcknowledgedRecord, SimInspector } from './state.ts'
import { createSimZooKeeperReader } from './zookeeper.ts'

export interface SimulationOptions {
  readonly seed: number
  readonly mode: SimQuorumKind
  /** When virtual time begins; default: always the same moment. */
  readonly begins?: Instant
  /** Default: 3. */
  readonly brokers?: number
  /** The cluster's name, for `--confirm`; default: `simulated`. */
  readonly cluster?: string
  /** Partitions of the topic `orders`; default: 6. */
  readonly partitions?: number
  /** Replaces `orders` and `__consumer_offsets`. */
  readonly topics?: readonly SimTopicOptions[]
  readonly faults?: MisbehaviourOptions
  /** `always`: every process that ends is restarted, with growing pauses, like pods. Default: `never`. */
  readonly revives?: 'never' | 'always'
  /** Number of schema registries with the topic `_schemas`; default: none. */
  readonly registries?: number
  /** All registries advertise the URL of the first one. */
  readonly sameUrl?: boolean
  /** Brokers are pods kafka-0 …, ZooKeeper servers zookeeper-0 …, of StatefulSets that create them in order and restart them. */
  readonly set?: boolean
  /** Programs that use the cluster; default: none. */
  readonly applications?: readonly SimApplicationOptions[]
  /** ACLs (with them, there is an authorizer), quotas and SCRAM users; default: none. */
  readonly rights?: SimSecurityOptions
  /** Offsets that groups have committed at the beginning; default: none. */
  readonly groups?: readonly GroupOffsets[]
  /** Replaces 1, 2, 3 …; then `brokers` is ignored. */
  readonly ids?: readonly number[]
  /** For KRaft: how many brokers, from the first on, are also controllers, in place of separate ones; default: 0. */
  readonly combined?: number
  /** Racks of the brokers, in their order, repeated as needed; default: none. */
  readonly racks?: readonly string[]
  /** ZooKeeper servers without a vote, in addition to the three; default: none. */
  readonly observers?: number
  /** Four-letter words that the ZooKeeper servers answer; default: all. A real server answers only `srvr` by default. */
  readonly words?: readonly string[]
  /** The path of the cluster's znodes, for example `/kafka`; default: the root. */
  readonly chroot?: string
  /** For each broker; default: 1. */
  readonly logDirs?: 1 | 2
  /**
   * From Kafka 3.7 on, min ISR is at most the number of replicas. Default: as in the labs (yes with KRaft, no with ZooKeeper).
   */
  readonly capsMinIsr?: boolean
}

export interface Simulation {
  readonly identity: TargetIdentity
  readonly ports: ReadPorts
  readonly write: WritePorts
  readonly faults: FaultInjector
  readonly clock: Clock
  readonly store: RunStore
  readonly lock: RunLock
  readonly world: SimInspector
  /** Contents of the operator's files, by path; all lives read the same. */
  readonly files: Map<string, string>
  /** `host:port` of every broker. */
  readonly endpoints: readonly string[]
  /** Client addresses; empty in KRaft mode. */
  readonly zookeeperServers: readonly string[]
  /** An operator's `kafka-storage format` on a controller's empty disk. */
  format(node: string): void
  /** Puts a folder on a node's disk with which it cannot start, or removes it again. */
  spoil(node: string, broken: boolean): void
  /** The simulated state itself, which tests damage in ways that no lab can. */
  readonly state: SimCluster
  /** Kills this life right after its nth journal line is durable: `append` throws `ProcessKilledError`, and so does every later call. */
  crashAfterLine(line: number): void
  /** Kills this life half-way through its nth journal line, which stays incomplete. */
  crashBeforeLine(line: number): void
  /** Kills this life now. */
  kill(): void
  /** Ends this life if it still runs, and begins another one in the same world with the same disks. */
  reboot(): Simulation
  /** Another process in parallel: a second kdr, or a workload that survives a kill of this one. */
  beside(): Simulation
}

interface SimSharedState {
  readonly cluster: SimCluster
  readonly disk: SimRunDisk
  readonly locks: SimLockTable
  readonly random: SeededRandom
  readonly files: Map<string, string>
  /** What the identifiers of its runs come from. */
  readonly origin: string
  lives: number
}

const buildDefaultTopics = (partitions: number): readonly SimTopicOptions[] => [
  { name: 'orders', partitions, configs: { 'min.insync.replicas': '2' } },
  { name: '__consumer_offsets', partitions: 5, configs: { 'min.insync.replicas': '2', 'cleanup.policy': 'compact' } },
]

const formatSchemaVersion = ({ subject, version, id, deleted }: SchemaKey): string => `${subject} ${version} ${id}${deleted ? ' deleted' : ''}`

/** The real state of the world, for invariants. */
const createInspector = (cluster: SimCluster): SimInspector => {
  const acknowledged = (): readonly AcknowledgedRecord[] =>
    [...cluster.history.acknowledged].flatMap(([partition, records]) =>
      records.map((record) => ({
        topic: partition.topic.name,
        partition: partition.index,
        offset: record.offset,
        value: record.value,
        copies: partition.replicas.filter((id) => cluster.hasRecord(id, partition, record)).length,
        readable: partition.leader < 0 ? null : cluster.getLogAfterRestart(partition.leader, partition).has(record),
      })),
    )
  return {
    effects: cluster.history.effects,
    elections: cluster.history.elections,
    harms: cluster.history.harms,
    acknowledged,
    lost: () => acknowledged().filter((record) => record.copies === 0 || record.readable === false),
    members: () => cluster.nodes,
    partitions: () => [...cluster.partitions()],
    emptied: () => cluster.ensemble.emptied,
    hosts: (broker, partition) => cluster.hosts(broker, partition),
    registered: () => [...cluster.registrations.keys()].sort((a, b) => a - b),
    registries: () => listSimRegistries(cluster).map((node) => refreshRegistryCache(cluster, node).toSchemaSet().versions.map(formatSchemaVersion)),
    log: (broker, topic, index) => {
      const partition = cluster.partition(topic, index)
      if (partition === undefined) throw new Error(`there is no partition ${topic}-${index}`)
      return cluster.getLog(broker, partition)
    },
  }
}

const startProcessLife = (shared: SimSharedState): Simulation => {
  const { cluster } = shared
  shared.lives += 1
  const life = new ProcessLife(shared.lives)
  const plan = new JournalCrashPlan()
  const call = createPortCall(cluster.time, shared.random, life, cluster.misbehaviour)
  const clock = createSimClock(cluster.time, createSeededRandom(life.number, `identifiers of ${shared.origin}`), life)
  const addresses = (role: string) => cluster.nodes.filter((node) => node.role === role).map((node) => node.address)
  return {
    identity: getSimIdentity(cluster),
    ports: {
      clock,
      platform: createSimPlatformReader(cluster, life, call),
      kafka: createSimKafkaReader(cluster, call),
      backup: createSimBackupReader(cluster, call),
      coordination: cluster.mode === 'zookeeper' ? createSimZooKeeperReader(cluster, call) : null,
      connect: null,
      registry: createSimRegistryReader(cluster, call),
      files: createSimFileReader(shared.files, life),
    },
    write: {
      platform: createSimPlatformWriter(cluster, life, call),
      kafka: createSimKafkaWriter(cluster, life, call),
      probe: createSimKafkaProbe(cluster, life, call),
      restore: createSimRestoreWriter(cluster, life, call),
      registry: createSimRegistryWriter(cluster, life, call),
      services: createSimServiceProbe(cluster, call),
    },
    faults: createSimFaults(cluster, call),
    clock,
    store: createSimRunStore(shared.disk, life, plan),
    lock: createSimLock(shared.locks, life, () => clock.now()),
    world: createInspector(cluster),
    files: shared.files,
    endpoints: addresses('broker'),
    zookeeperServers: addresses('zookeeper'),
    format: (name) => {
      for (const node of cluster.nodes) if (node.name === name) node.formatted = true
    },
    spoil: (name, broken) => {
      for (const node of cluster.nodes) if (node.name === name) node.startupFault = broken ? 'strange-folder' : null
    },
    state: cluster,
    crashAfterLine: (line) => plan.set({ line, torn: false }),
    crashBeforeLine: (line) => plan.set({ line, torn: true }),
    kill: () => life.kill(),
    reboot: () => {
      life.kill()
      return startProcessLife(shared)
    },
    beside: () => startProcessLife(shared),
  }
}

/** Starts nothing: time stands still until code waits. */
export const createSimulation = (options: SimulationOptions): Simulation => {
  const world = {
    seed: options.seed,
    mode: options.mode,
    ids: options.ids ?? Array.from({ length: options.brokers ?? 3 }, (_, at) => at + 1),
    combined: options.combined ?? 0,
    racks: options.racks ?? [],
    observers: options.observers ?? 0,
    chroot: options.chroot ?? '',
    logDirs: options.logDirs ?? 1,
    words: options.words ?? ['srvr', 'mntr', 'ruok'],
    capsMinIsr: options.capsMinIsr ?? options.mode === 'kraft',
    cluster: options.cluster ?? 'simulated',
    topics: options.topics ?? buildDefaultTopics(options.partitions ?? 6),
    faults: options.faults ?? {},
    revives: options.revives ?? (options.set === true ? 'always' : 'never'),
    registries: options.registries ?? 0,
    sameUrl: options.sameUrl ?? false,
    set: options.set ?? false,
    applications: options.applications ?? [],
    rights: options.rights ?? {},
    groups: options.groups ?? [],
  }
  const cluster = buildSimCluster(world, new VirtualTime(options.begins))
  return startProcessLife({
    cluster,
    // Runs that are kept side by side need names of their own.
    origin: options.begins === undefined ? cluster.origin : `${cluster.origin} from ${options.begins}`,
    disk: new SimRunDisk(),
    locks: new SimLockTable(),
    random: createSeededRandom(options.seed, 'calls'),
    files: new Map(),
    lives: 0,
  })
}
