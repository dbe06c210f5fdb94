// Disasters beyond the faults of a real lab, each with the repair that an operator would make by hand.
import { getSimNode, type SimCluster } from '../../src/adapters/simulated/cluster.ts'
import { reconcileCluster } from '../../src/adapters/simulated/controller.ts'
import { type DiskFillOptions, fillSimDisk } from '../../src/adapters/simulated/disks.ts'
import { injectSimKill, injectSimTotalLoss } from '../../src/adapters/simulated/faults.ts'
import { crashWithFault, getSimDataDir, startSimNode } from '../../src/adapters/simulated/lifecycle.ts'
import { formatDiskFullLog } from '../../src/adapters/simulated/log-lines.ts'
import { type FolderDamage, ReplicaLog, type SimNode, type SimPartition } from '../../src/adapters/simulated/state.ts'
import { KdrError } from '../../src/errors.ts'
import type { Instant } from '../../src/units.ts'
import { getUnmountedDisks } from './inspector.ts'
import type { Simulation } from './simulation.ts'

/** A problem that makes a node exit at every start, until it is repaired. */
export type StartupFault = 'bad-keystore' | 'disk-full' | 'bad-configuration' | 'torn-log' | 'read-only'

/** kdr knows no cure for it, and cannot see a repair. */
const formatKeyStoreLog = (data: string): readonly string[] => [
  'ERROR Exiting Kafka due to fatal exception (kafka.Kafka$)',
  `org.apache.kafka.common.KafkaException: Failed to load SSL keystore ${data}/../broken.jks of type JKS`,
]

const formatBadConfigLog = (): readonly string[] => [
  'ERROR Exiting Kafka due to fatal exception (kafka.Kafka$)',
  'org.apache.kafka.common.config.ConfigException: Invalid value 7d for configuration log.retention.hours: Not a number of type INT',
]

/** The newest log file is empty, as after a full disk: `ZKDatabase.loadDataBase`. */
const formatTornTxnLog = (): readonly string[] => [
  'ERROR Unable to load database on disk (org.apache.zookeeper.server.quorum.QuorumPeer)',
  'java.io.EOFException',
  'ERROR Unexpected exception, exiting abnormally (org.apache.zookeeper.server.quorum.QuorumPeerMain)',
]

const formatReadOnlyLog = (data: string): readonly string[] => [
  `java.io.FileNotFoundException: ${data}/replication-offset-checkpoint.tmp (Operation not permitted)`,
  `ERROR Shutdown broker because all log dirs in ${data} have failed (kafka.log.LogManager)`,
]

const STARTUP_FAULT_LOGS: Readonly<Record<StartupFault, (data: string) => readonly string[]>> = {
  'bad-keystore': formatKeyStoreLog,
  'disk-full': formatDiskFullLog,
  'bad-configuration': formatBadConfigLog,
  'torn-log': formatTornTxnLog,
  'read-only': formatReadOnlyLog,
}

const setStartupFault = (node: SimNode, kind: StartupFault | null): void => {
  node.startupFault = kind === null ? null : { kind, lines: STARTUP_FAULT_LOGS[kind](getSimDataDir(node)) }
}

/** Its machine went down before the last records were on the disk. */
const dropLastRecords = (log: ReplicaLog, count: number): void => {
  log.records.length = Math.max(log.start, log.end - count)
  log.producers.clear()
}

const copyLogs = ({ now }: SimCluster, disk: Iterable<[SimPartition, ReplicaLog]> = []) =>
  new Map(
    [...disk].map(([partition, log]) => {
      const copy = Object.assign(new ReplicaLog(), { damage: log.damage, createdAt: log.createdAt })
      copy.follow(log, now)
      copy.startAt(log.firstEpochStart, now)
      copy.removed = log.removed
      return [partition, copy]
    }),
  )

const moveDisk = (broker: number, from: SimCluster['disks'], to: SimCluster['disks']): void => {
  to.set(broker, from.get(broker) ?? new Map())
  from.delete(broker)
}

export interface Disasters {
  /** An operator's `kafka-storage format` on a controller's empty disk. */
  format(node: string): void
  /** Puts a folder on a node's disk with which it cannot start, or removes it again. */
  spoil(node: string, broken: boolean): void
  /** Kills all nodes at once, or only these. */
  cutPower(nodes?: readonly string[]): void
  /**
   * The same, and brokers also lose records that they had not flushed. At least one replica of each partition keeps
   * everything.
   */
  blackout(): void
  /** The machine of a stopped broker reboots. Each log loses the records after its own last flush. */
  dropUnflushed(node: string, drawFlushTime: () => Instant): void
  /** Returns a function that kills the node, and puts its disk back as it is now. Only the logs of brokers age. */
  copyDisk(node: string): () => void
  /** Starts the node, as a platform or an operator may do. */
  revive(node: string): void
  /** The node runs on, but does not reach the others of its quorum. */
  cutOff(node: string, apart: boolean): void
  /** A network partition separates this broker from the other brokers. Clients and the quorum still reach it. */
  isolate(node: string, apart: boolean): void
  /**
   * Breaks the second of two log directories: the broker runs on with the first. After a repair, its next start uses it
   * again.
   */
  failDirectory(node: string, broken: boolean): void
  /** No write to the disk of this broker returns, until the stall ends. The broker keeps its registration. */
  stallDisk(node: string, isStalled: boolean): void
  /** The network drops kdr's packets to this broker. The other nodes and the clients still reach it. */
  hideFromKdr(node: string, isHidden: boolean): void
  /** Fills a disk of a broker: see `DiskFillOptions`. */
  fill(node: string, filling: DiskFillOptions): void
  /** Sends clients to an address where no program listens. The brokers still reach each other. */
  mislead(node: string, misled: boolean): void
  /** The node dies of this, and again at every start, until it is mended. */
  ail(node: string, of: StartupFault): void
  /** Repairs the node. Its log keeps the old errors. */
  mend(node: string): void
  /** The node dies, and its disk, which keeps its data, is no longer mounted. */
  unmount(node: string): void
  /**
   * Damages the folder of one partition on a broker that does not run. A `shortened` log loses the second half of its
   * records.
   */
  damageFolder(node: string, at: { readonly topic: string; readonly partition: number }, kind: FolderDamage): void
  /** Every node dies, and every mounted disk is emptied. Applications run on. */
  loseEverything(): void
  /**
   * Every node of the quorum dies, and starts again on an empty disk with the old cluster id. Brokers serve on from
   * memory. Not for combined nodes. kdr cannot repair this: to stop or start a broker is harm from now on.
   */
  forgetQuorum(): void
  /** The node dies, and its volume claim is deleted. Its volume is kept, as with reclaim policy Retain. */
  release(node: string): void
  /** Gives the volume back to its claim, so that the node may start. */
  giveBack(node: string): void
  /** Only for a node that does not run. */
  mount(node: string): void
}

export const getDisasters = ({ state: cluster }: Pick<Simulation, 'state'>): Disasters => ({
  format: (name) => {
    getSimNode(cluster, name).formatted = true
  },
  spoil: (name, broken) => setStartupFault(getSimNode(cluster, name), broken ? 'bad-keystore' : null),
  cutPower: (names) => {
    for (const node of cluster.nodes) if (names === undefined || names.includes(node.name)) injectSimKill(cluster, node)
  },
  revive: (name) => {
    const node = getSimNode(cluster, name)
    if (node.state === 'stopped') startSimNode(cluster, node)
  },
  blackout: () => {
    cluster.poweredSince = cluster.now
    for (const node of cluster.nodes) injectSimKill(cluster, node)
    for (const partition of cluster.partitions()) {
      const whole = partition.isr[cluster.random.between(0, partition.isr.length - 1)]
      for (const id of partition.isr)
        if (id !== whole) dropLastRecords(cluster.getLog(id, partition), cluster.random.between(0, 2))
    }
  },
  dropUnflushed: (name, drawFlushTime) => {
    const node = getSimNode(cluster, name)
    node.poweredSince = cluster.now
    const checkpointAt = drawFlushTime()
    for (const [partition, log] of node.cleanShutdown ? [] : (cluster.disks.get(node.id) ?? [])) {
      const countAfter = (at: Instant) => log.records.filter(({ timestamp }) => timestamp > at).length
      const highWatermark = Math.min(cluster.getCheckpoint(node.id, partition), log.end - countAfter(checkpointAt))
      log.damage ??= { kind: 'shortened', highWatermark }
      dropLastRecords(log, countAfter(drawFlushTime()))
    }
  },
  copyDisk: (name) => {
    const node = getSimNode(cluster, name)
    const { disk, formatted, role, id } = node
    const logs = copyLogs(cluster, cluster.disks.get(id))
    return () => {
      injectSimKill(cluster, node)
      Object.assign(node, { disk, formatted, cleanShutdown: false })
      if (role === 'broker') cluster.disks.set(id, copyLogs(cluster, logs))
    }
  },
  cutOff: (name, apart) => {
    getSimNode(cluster, name).cutOff = apart
    cluster.ensemble.reconcile()
  },
  isolate: (name, apart) => {
    const { id } = getSimNode(cluster, name)
    if (apart) cluster.isolated.add(id)
    else cluster.isolated.delete(id)
    reconcileCluster(cluster)
  },
  failDirectory: (name, broken) => {
    const { secondLogDir } = getSimNode(cluster, name)
    if (cluster.options.logDirs === 1)
      throw new KdrError(`${name} has one log directory`, { code: 'not-on-this-platform', exit: 'usage' })
    Object.assign(secondLogDir, { broken, offline: broken || secondLogDir.offline })
    reconcileCluster(cluster)
  },
  stallDisk: (name, isStalled) => {
    getSimNode(cluster, name).isDiskStalled = isStalled
    cluster.ensemble.reconcile()
    reconcileCluster(cluster)
  },
  hideFromKdr: (name, isHidden) => {
    getSimNode(cluster, name).isHiddenFromKdr = isHidden
  },
  fill: (name, filling) => fillSimDisk(cluster, getSimNode(cluster, name), filling),
  mislead: (name, misled) => {
    getSimNode(cluster, name).misadvertised = misled
  },
  ail: (name, of) => {
    const node = getSimNode(cluster, name)
    setStartupFault(node, of)
    crashWithFault(cluster, node)
  },
  mend: (name) => {
    getSimNode(cluster, name).startupFault = null
  },
  unmount: (name) => {
    const node = getSimNode(cluster, name)
    injectSimKill(cluster, node)
    Object.assign(node, { unmounted: true, disk: 'blank' })
    moveDisk(node.id, cluster.disks, getUnmountedDisks(cluster))
  },
  damageFolder: (name, at, kind) => {
    const node = getSimNode(cluster, name)
    const partition = cluster.partition(at.topic, at.partition)
    if (node.state !== 'stopped' || partition?.replicas.includes(node.id) !== true)
      throw new KdrError(`${name} runs, or has no replica of ${at.topic}-${at.partition}`, {
        code: 'nothing-to-break',
        exit: 'usage',
      })
    const highWatermark = cluster.getCheckpoint(node.id, partition)
    if (kind === 'missing') cluster.drop(node.id, partition)
    const log = cluster.getLog(node.id, partition)
    if (kind === 'shortened') dropLastRecords(log, Math.ceil(log.end / 2))
    log.damage = { kind: kind === 'shortened' ? (log.damage?.kind ?? kind) : kind, highWatermark }
  },
  loseEverything: () => {
    injectSimTotalLoss(cluster)
  },
  forgetQuorum: () => {
    const { ensemble } = cluster
    if (ensemble.nodes.some(({ combined }) => combined))
      throw new KdrError(`the quorum of ${cluster.name} has combined nodes`, {
        code: 'not-on-this-platform',
        exit: 'usage',
      })
    for (const node of ensemble.nodes) {
      injectSimKill(cluster, node)
      cluster.recordEffect('fault', 0, 'wipe', node.name)
      Object.assign(node, { disk: 'blank', formatted: true })
    }
    ensemble.keepsId = true
    for (const node of ensemble.nodes) startSimNode(cluster, node)
  },
  release: (name) => {
    const node = getSimNode(cluster, name)
    injectSimKill(cluster, node)
    Object.assign(node, { released: true, claimed: false, disk: 'blank' })
    if (node.role === 'broker') moveDisk(node.id, cluster.disks, getUnmountedDisks(cluster))
  },
  giveBack: (name) => {
    const node = getSimNode(cluster, name)
    Object.assign(node, { released: false, claimed: true, disk: 'intact' })
    if (node.role === 'broker') moveDisk(node.id, getUnmountedDisks(cluster), cluster.disks)
  },
  mount: (name) => {
    const node = getSimNode(cluster, name)
    if (node.state !== 'stopped')
      throw new KdrError(`${name} runs on another folder in place of its disk`, {
        code: 'member-changed',
        exit: 'refused',
      })
    Object.assign(node, { unmounted: false, disk: 'intact' })
    moveDisk(node.id, getUnmountedDisks(cluster), cluster.disks)
  },
})
