// The state of the simulated cluster: running processes, registered brokers, topics and disks. The rules
// that change it are in controller.ts (elections), lifecycle.ts (processes) and topics.ts.
import type { ProducerState } from '../../ports/kafka.ts'
import { hours, type Millis } from '../../units.ts'
import type { VirtualTime } from './clock.ts'
import type { Ensemble } from './ensemble.ts'
import type { Misbehaviour } from './misbehaviour.ts'
import type { Random } from './random.ts'
import { ReplicaLog } from './replica-log.ts'
import type { Rights, SimGroup } from './rights.ts'
import type { Registries, SimApplication } from './state.ts'
import { isInSecond, isUp, type SimMember, type SimPartition, type SimRecord, type SimSet, type SimTopic } from './state.ts'
import { type Cause, Truth, type WorldEffect } from './truth.ts'

export type Mode = 'zookeeper' | 'kraft'

/** As in both kinds of lab: zookeeper.session.timeout.ms and broker.session.timeout.ms. */
export const SESSION_TIMEOUT: Millis = 6000

/** A broker's session in the quorum. It outlives the process until it expires. */
export interface Registration {
  readonly broker: number
  readonly boot: number
  /** In ZooKeeper mode that of /brokers/ids/N, in KRaft the broker epoch. */
  readonly czxid: bigint
  readonly since: number
  /** Its process no longer sends heartbeats. */
  silent: boolean
}

export interface ClusterParts {
  readonly name: string
  readonly clusterId: string
  readonly mode: Mode
  /** Whether a platform restarts every process that has ended. */
  readonly revives: 'never' | 'always'
  readonly time: VirtualTime
  readonly random: Random
  readonly misbehaviour: Misbehaviour
  readonly members: readonly SimMember[]
  readonly ensemble: Ensemble
  readonly registries: Registries
  readonly sets: readonly SimSet[]
  readonly applications: readonly SimApplication[]
  readonly rights: Rights
  readonly capsMinIsr: boolean
  /** Four-letter words that the ZooKeeper servers answer (4lw.commands.whitelist). */
  readonly words: readonly string[]
  /** The path of the cluster's znodes: `/kafka`, or '' for the root. */
  readonly chroot: string
  /** For each broker. */
  readonly logDirs: 1 | 2
}

export class Cluster {
  readonly name: string
  /** The platform's id of the cluster, which stays even when all disks are lost. */
  readonly origin: string
  clusterId: string
  readonly mode: Mode
  /** Whether a platform restarts every process that has ended. */
  readonly revives: 'never' | 'always'
  readonly time: VirtualTime
  readonly random: Random
  readonly misbehaviour: Misbehaviour
  readonly members: readonly SimMember[]
  readonly ensemble: Ensemble
  readonly registries: Registries
  readonly applications: readonly SimApplication[]
  /** The StatefulSets of brokers and ZooKeeper servers; empty: there are none, and every node exists already. */
  readonly sets: readonly SimSet[]
  readonly rights: Rights
  readonly capsMinIsr: boolean
  readonly words: readonly string[]
  readonly chroot: string
  readonly logDirs: 1 | 2
  /** The groups' committed offsets, and whether they have members. */
  readonly groups = new Map<string, SimGroup>()
  /** The last id given to an idempotent producer. */
  lastProducer = 1000n
  readonly truth = new Truth()
  readonly topics = new Map<string, SimTopic>()
  readonly registrations = new Map<number, Registration>()
  /** The brokers that the last working controller has announced. Metadata answers with this list, however old it is. */
  announced: readonly number[] = []
  /** ZooKeeper's active controller, a broker. */
  controller: number | null = null
  controllerEpoch = 0
  /** Brokers in controlled shutdown: they get no leadership. */
  readonly leaving = new Set<number>()
  /** Replicas that are catching up, by `broker/topic id/partition`. */
  readonly catchingUp = new Set<string>()
  /** Transactions that no coordinator knows, as after a lost marker (KAFKA-20716). */
  readonly hanging = new Map<SimPartition, ProducerState>()
  readonly #brokerConfigs = new Map<string, Map<string, string>>()
  readonly #disks = new Map<number, Map<SimPartition, ReplicaLog>>()
  /** Disks with all their data that are not mounted. */
  readonly #away = new Map<number, Map<SimPartition, ReplicaLog>>()
  readonly #watchers = new Set<() => void>()
  #zxid = 0x100000000n

  constructor(parts: ClusterParts) {
    this.name = parts.name
    this.origin = parts.clusterId
    this.clusterId = parts.clusterId
    this.mode = parts.mode
    this.revives = parts.revives
    this.time = parts.time
    this.random = parts.random
    this.misbehaviour = parts.misbehaviour
    this.members = parts.members
    this.ensemble = parts.ensemble
    this.registries = parts.registries
    this.sets = parts.sets
    this.applications = parts.applications
    this.rights = parts.rights
    this.capsMinIsr = parts.capsMinIsr
    this.words = parts.words
    this.chroot = parts.chroot
    this.logDirs = parts.logDirs
    this.poweredSince = parts.time.begins - hours(24)
  }

  get now(): number {
    return this.time.begins + this.time.now()
  }

  get brokers(): readonly SimMember[] {
    return this.members.filter((member) => member.role === 'broker')
  }

  broker(id: number): SimMember | undefined {
    return this.members.find((member) => member.role === 'broker' && member.id === id)
  }

  /** The StatefulSet that creates this node; null for a node without one. */
  setOf(member: SimMember): SimSet | null {
    return this.sets.find(({ role }) => role === member.role) ?? null
  }

  /** When its machines started. */
  poweredSince: number

  /** Whether the broker answers requests now. */
  up(id: number): boolean {
    const member = this.broker(id)
    return member !== undefined && isUp(member)
  }

  /** Whether the controller counts the broker as registered: a broker that died a moment ago still is. */
  live(id: number): boolean {
    return this.registrations.has(id) && !this.leaving.has(id)
  }

  /** Whether the broker is live and the log directory of this partition works. */
  hosts(id: number, partition: SimPartition): boolean {
    if (this.#disks.get(id)?.get(partition)?.damage?.kind === 'foreign') return false
    return this.live(id) && !(this.broker(id)?.second.offline === true && isInSecond(partition))
  }

  /** Whether the cluster can now elect leaders, and change ISRs and topics. */
  get governed(): boolean {
    return this.ensemble.serving && !this.ensemble.emptied && (this.mode === 'kraft' || (this.controller !== null && this.up(this.controller)))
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

  logOf(broker: number, partition: SimPartition): ReplicaLog {
    const disk = this.#disks.get(broker) ?? new Map<SimPartition, ReplicaLog>()
    this.#disks.set(broker, disk)
    const log = disk.get(partition) ?? new ReplicaLog()
    disk.set(partition, log)
    return log
  }

  /** The high watermark in the broker's checkpoint: the end of the acknowledged records that its log had when the broker last ran. */
  checkpointOf(broker: number, partition: SimPartition): number {
    const log = this.logOf(broker, partition)
    return log.damage?.highWatermark ?? (this.truth.acknowledged.get(partition)?.findLast((record) => log.has(record))?.offset ?? -1) + 1
  }

  /** A broker that joins the cluster creates missing folders. With KRaft it sets those of other topics aside, with ZooKeeper it leaves them and never serves them. */
  loadLogs(broker: number): void {
    for (const [partition, log] of this.#disks.get(broker) ?? []) {
      if (log.damage?.kind !== 'foreign') log.damage = null
      else if (this.mode === 'kraft') this.drop(broker, partition)
    }
  }

  /** Dynamic settings of one broker; an empty name means the default for all. undefined when there is no such broker. */
  configsOf(broker: string): Map<string, string> | undefined {
    if (broker !== '' && this.broker(Number(broker)) === undefined) return undefined
    const configs = this.#brokerConfigs.get(broker) ?? new Map<string, string>()
    this.#brokerConfigs.set(broker, configs)
    return configs
  }

  wipe(broker: number): void {
    this.#disks.delete(broker)
  }

  unmount(broker: number): void {
    this.#away.set(broker, this.#disks.get(broker) ?? new Map())
    this.#disks.delete(broker)
  }

  mount(broker: number): void {
    this.#disks.set(broker, this.#away.get(broker) ?? new Map())
    this.#away.delete(broker)
  }

  /** The log that a broker will have when it is back. For a broker that is down, also from an unmounted disk. */
  ownLog(broker: number, partition: SimPartition): ReplicaLog {
    return (this.up(broker) ? undefined : this.#away.get(broker)?.get(partition)) ?? this.logOf(broker, partition)
  }

  /** Whether a disk of this broker holds the record, mounted or not. The folder of another topic holds none. */
  keeps(broker: number, partition: SimPartition, record: SimRecord): boolean {
    const logs = [this.#disks, this.#away].flatMap((disks) => disks.get(broker)?.get(partition) ?? [])
    return logs.some((log) => log.has(record) && log.damage?.kind !== 'foreign')
  }

  drop(broker: number, partition: SimPartition): void {
    this.#disks.get(broker)?.delete(partition)
  }

  forget(partition: SimPartition): void {
    for (const disk of this.#disks.values()) disk.delete(partition)
    this.truth.acknowledged.delete(partition)
  }

  /** Removes everything that the quorum knew: the next start founds another cluster. */
  forgetEverything(clusterId: string): void {
    this.clusterId = clusterId
    for (const each of [this.topics, this.groups, this.registrations, this.leaving, this.catchingUp, this.hanging, this.#brokerConfigs]) each.clear()
    this.announced = []
    this.controller = null
    this.rights.acls?.clear()
    this.rights.quotas.clear()
    this.rights.users = []
    this.truth.acknowledged.clear()
    this.ensemble.loseAll()
  }

  /** Calls `look` after every change, until the returned function is called. */
  watch(look: () => void): () => void {
    this.#watchers.add(look)
    return () => this.#watchers.delete(look)
  }

  changed(): void {
    for (const look of [...this.#watchers]) look()
  }

  note(by: Cause, life: number, what: WorldEffect['what'], target: string): void {
    this.truth.effects.push({ at: this.time.now(), by, life, what, target })
  }
}
