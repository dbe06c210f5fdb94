// The real state of a simulated cluster, which no port shows: for tests of invariants.
import type { SimCluster } from '../../src/adapters/simulated/cluster.ts'
import { getSimMinIsr } from '../../src/adapters/simulated/controller.ts'
import { listSimRegistries, refreshRegistryCache } from '../../src/adapters/simulated/registry.ts'
import {
  isActiveInQuorum,
  isNodeUp,
  type ReplicaLog,
  type SimEffect,
  type SimNode,
  type SimPartition,
  type SimRecord,
} from '../../src/adapters/simulated/state.ts'
import { compact } from '../../src/collections.ts'
import type { SchemaKey } from '../../src/model/schema-registry.ts'
import type { Millis } from '../../src/units.ts'

interface SimElection {
  readonly at: Millis
  readonly topic: string
  readonly partition: number
  readonly leader: number
  readonly epoch: number
  readonly unclean: boolean
  /** Acknowledged records that the new leader does not have: more than 0 is data loss. */
  readonly missing: number
}

/**
 * An acknowledged record: `copies` counts the disks that still hold it, `readable` says whether the current leader
 * does.
 */
export interface AcknowledgedRecord {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly value: Buffer | null
  readonly copies: number
  /** null while the partition has no leader. */
  readonly readable: boolean | null
}

export interface SimInspector {
  readonly effects: readonly SimEffect[]
  readonly elections: readonly SimElection[]
  /** Harm that kdr has done to a working cluster. */
  readonly harms: readonly string[]
  /** Only for topics that still exist. */
  acknowledged(): readonly AcknowledgedRecord[]
  /** Acknowledged records that no disk holds, or that the current leader lacks. */
  lost(): readonly AcknowledgedRecord[]
  members(): readonly Readonly<SimNode>[]
  partitions(): readonly Readonly<SimPartition>[]
  /** A quorum node with an empty disk was elected: everything that the cluster knew is lost. */
  emptied(): boolean
  /** Broker ids that are registered and not fenced. */
  registered(): readonly number[]
  /** Whether the broker is registered, and its log directory for this partition works. */
  hosts(broker: number, partition: Readonly<SimPartition>): boolean
  log(broker: number, topic: string, partition: number): ReplicaLog
  /** The memory of each schema registry, sorted by name: every version as `subject version id`. */
  registries(): readonly (readonly string[])[]
}

// Harm that kdr must never do to a working node. It is judged by the real state at that moment, which no port shows.

/** Partitions that accept writes with acks=all now, but would not without this broker. */
const listAtMinIsr = (cluster: SimCluster, { id }: SimNode): readonly string[] =>
  [...cluster.partitions()].flatMap((partition) => {
    const minIsr = Math.max(getSimMinIsr(partition), 1)
    const { isr, leader, topic, index } = partition
    return leader >= 0 && isr.includes(id) && isr.length === minIsr ? [`${topic.name}-${index}`] : []
  })

/** What the cluster loses when this node is stopped now; empty: nothing. */
const listStopHarms = (cluster: SimCluster, node: SimNode): readonly string[] => {
  const { ensemble } = cluster
  if (ensemble.serving && ensemble.keepsId && node.role === 'broker' && isNodeUp(node))
    return [`${node.name} was stopped, and cannot start again: the quorum has forgotten the cluster`]
  if (!ensemble.serving || ensemble.emptied) return []
  const voters = ensemble.voters.filter(isActiveInQuorum)
  const majority = Math.floor(ensemble.voters.length / 2) + 1
  const harms =
    voters.includes(node) && voters.length === majority
      ? [`${node.name} was stopped, and the quorum lost its majority`]
      : []
  const short = node.role === 'broker' && isNodeUp(node) && cluster.isLive(node.id) ? listAtMinIsr(cluster, node) : []
  return compact([...harms, short.length > 0 && `${node.name} was stopped, and ${short.join(', ')} fell below min ISR`])
}

/** What a start of this node destroys now: a node that joins a quorum without its old data loses its own, too. */
const listStartHarms = ({ ensemble }: SimCluster, node: SimNode): readonly string[] => {
  const hasData = ensemble.hasOldData(node) || (ensemble.keepsId && node.role === 'broker' && node.disk === 'intact')
  return ensemble.serving && hasData
    ? [`${node.name} was started, and lost its data to a quorum that had lost its own`]
    : []
}

const listDeployHarms = (_: SimCluster, node: SimNode): readonly string[] =>
  node.released || node.unmounted ? [`${node.name} was rebuilt, although its old disk still has all data`] : []

const HARMS_BY_ACTION = { stop: listStopHarms, start: listStartHarms, deploy: listDeployHarms }

type SimDisks = SimCluster['disks']

const unmountedDisks = new WeakMap<SimCluster, SimDisks>()

/** Disks with all their data that are not mounted, by broker. */
export const getUnmountedDisks = (cluster: SimCluster): SimDisks => {
  const disks: SimDisks = unmountedDisks.get(cluster) ?? new Map()
  unmountedDisks.set(cluster, disks)
  return disks
}

/** The log that a broker will have when it is back. For a broker that is down, also from an unmounted disk. */
const getLogAfterRestart = (cluster: SimCluster, broker: number, partition: SimPartition): ReplicaLog =>
  (cluster.isUp(broker) ? undefined : getUnmountedDisks(cluster).get(broker)?.get(partition)) ??
  cluster.getLog(broker, partition)

/** Whether a disk of this broker holds the record, mounted or not. The folder of another topic holds none. */
const hasRecord = (cluster: SimCluster, broker: number, partition: SimPartition, record: SimRecord): boolean => {
  const logs = [cluster.disks, getUnmountedDisks(cluster)].flatMap((disks) => disks.get(broker)?.get(partition) ?? [])
  return logs.some((log) => log.has(record) && log.damage?.kind !== 'foreign')
}

const formatSchemaVersion = ({ subject, version, id, deleted }: SchemaKey): string =>
  `${subject} ${version} ${id}${deleted ? ' deleted' : ''}`

/** Records elections and harms from now on. */
export const attachInspector = (cluster: SimCluster): SimInspector => {
  const elections: SimElection[] = []
  const harms: string[] = []
  cluster.hooks.beforeNodeAction = (action, node) => harms.push(...HARMS_BY_ACTION[action](cluster, node))
  cluster.hooks.onElection = (partition, unclean) => {
    const { topic, index, leader, epoch } = partition
    const log = getLogAfterRestart(cluster, leader, partition)
    const missing = (cluster.acknowledged.get(partition) ?? []).filter((record) => !log.has(record)).length
    elections.push({ at: cluster.time.now(), topic: topic.name, partition: index, leader, epoch, unclean, missing })
  }
  const acknowledged = (): readonly AcknowledgedRecord[] =>
    [...cluster.acknowledged].flatMap(([partition, records]) =>
      records.map((record) => ({
        topic: partition.topic.name,
        partition: partition.index,
        offset: record.offset,
        value: record.value,
        copies: partition.replicas.filter((id) => hasRecord(cluster, id, partition, record)).length,
        readable: partition.leader < 0 ? null : getLogAfterRestart(cluster, partition.leader, partition).has(record),
      })),
    )
  return {
    effects: cluster.effects,
    elections,
    harms,
    acknowledged,
    lost: () => acknowledged().filter((record) => record.copies === 0 || record.readable === false),
    members: () => cluster.nodes,
    partitions: () => [...cluster.partitions()],
    emptied: () => cluster.ensemble.emptied,
    hosts: (broker, partition) => cluster.hosts(broker, partition),
    registered: () => cluster.registeredIds,
    registries: () =>
      listSimRegistries(cluster).map((node) =>
        refreshRegistryCache(cluster, node).toSchemaSet().versions.map(formatSchemaVersion),
      ),
    log: (broker, topic, index) => {
      const partition = cluster.partition(topic, index)
      if (partition === undefined) throw new Error(`there is no partition ${topic}-${index}`)
      return cluster.getLog(broker, partition)
    },
  }
}
