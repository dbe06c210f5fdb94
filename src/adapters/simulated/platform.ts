// The platform ports of the simulation: its nodes are processes, with the same preconditions as real ones.
import { Duplex } from 'node:stream'
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { buildMissingReplica, type ReplicaOnDisk } from '../../model/disks.ts'
import { pipeToolInput } from '../../model/kafka-tools.ts'
import { known, unknown } from '../../model/known.ts'
import type { ClusterNode, NodeWorkload, TargetIdentity } from '../../model/node.ts'
import type { NodeRef, PlatformCommands, PlatformReader, PlatformWriter } from '../../ports/platform.ts'
import { formatDuration } from '../../units.ts'
import type { ProcessLife } from './clock.ts'
import { getSimNode, type SimCluster } from './cluster.ts'
import { getSimMinIsr } from './controller.ts'
import { createSimRebuildReader, createSimRebuildWriter } from './deployment.ts'
import { applyFreeSpace, createSimDiskReader, createSimDiskWriter, isDiskUninspected, listSimVolumes, SIM_NO_POD_REASON, SIM_PLATFORM_SOURCE } from './disks.ts'
import { waitForSimState } from './kafka-client.ts'
import { createSimWorkloadWriter, getSimDataDir, killSimNode, scaleToInclude, startSimNode, terminateSimNode } from './lifecycle.ts'
import type { SimPortCall } from './misbehaviour.ts'
import {
  getProcessUid,
  hasNoPod,
  isActiveInQuorum,
  isInOrdinalRange,
  isNodeUp,
  listSimRoles,
  type SimNode,
  type SimPartition,
  type SimStatefulSet,
} from './state.ts'
import { buildSimSnapshot, restoreSimSnapshot } from './zookeeper.ts'

const getWaitingReason = (cluster: SimCluster, node: SimNode) => {
  const { name, state, exits } = node
  const set = cluster.findStatefulSet(node)
  if (set !== null && hasNoPod(node))
    return isInOrdinalRange(set, node)
      ? { reason: 'NotCreated', message: `StatefulSet ${set.name} has ${set.replicas} replicas, but pod ${name} does not exist` }
      : { reason: 'ScaledDown', message: `StatefulSet ${set.name} has ${set.replicas} replicas, too few for ${name}; its volume claims still exist` }
  return cluster.revives === 'always' && state === 'stopped' && exits > 0 ? { reason: 'CrashLoopBackOff', message: `it exited ${exits} times` } : null
}

const toWorkload = (set: SimStatefulSet | null): NodeWorkload | null =>
  set === null
    ? null
    : {
        kind: 'StatefulSet',
        name: set.name,
        version: String(set.version),
        replicas: set.replicas,
        first: set.first,
        ordered: set.ordered,
        deletesClaims: { whenScaled: false, whenDeleted: false },
      }

const isZooKeeperBroker = ({ mode, misbehaviour }: SimCluster, { role }: SimNode): boolean =>
  role === 'broker' && mode === 'zookeeper' && misbehaviour.showsFiles

const formatZooKeeperConnect = ({ ensemble, chroot }: SimCluster): string => `${ensemble.nodes.map(({ address }) => address).join()}${chroot}`

const toClusterNode = (cluster: SimCluster, life: ProcessLife, node: SimNode): ClusterNode => ({
  name: node.name,
  roles: listSimRoles(node),
  id:
    isDiskUninspected(cluster, life, node) || (cluster.findStatefulSet(node) !== null && hasNoPod(node) && node.disk === 'blank')
      ? unknown(SIM_NO_POD_REASON, SIM_PLATFORM_SOURCE)
      : known(node.id, `${getSimDataDir(node)}/../node.properties`),
  uid: known(getProcessUid(node), SIM_PLATFORM_SOURCE),
  state: known(node.state, SIM_PLATFORM_SOURCE),
  startedAt: known(node.startedAt, SIM_PLATFORM_SOURCE),
  restarts: known(node.exits, SIM_PLATFORM_SOURCE),
  lastExit: known(node.lastExit, SIM_PLATFORM_SOURCE),
  waiting: known(getWaitingReason(cluster, node), SIM_PLATFORM_SOURCE),
  revives: getWaitingReason(cluster, node)?.reason === 'ScaledDown' ? 'never' : cluster.revives,
  node: known('simulated', SIM_PLATFORM_SOURCE),
  nodeTrouble: known(null, SIM_PLATFORM_SOURCE),
  disruption: known(null, SIM_PLATFORM_SOURCE),
  workload: known(toWorkload(cluster.findStatefulSet(node)), SIM_PLATFORM_SOURCE),
  addresses: [node.address],
  volumes: applyFreeSpace(cluster, node, listSimVolumes(cluster, life, node)),
  configured: cluster.misbehaviour.showsFiles ? known(cluster.misbehaviour.files, SIM_PLATFORM_SOURCE) : unknown('its image keeps it', SIM_PLATFORM_SOURCE),
  ...(isZooKeeperBroker(cluster, node) ? { zookeeperConnect: formatZooKeeperConnect(cluster) } : {}),
  owner: known(null, SIM_PLATFORM_SOURCE),
  signals: unknown('logs were not read', SIM_PLATFORM_SOURCE),
})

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
  const harms = voters.includes(node) && voters.length === majority ? [`${node.name} was stopped, and the quorum lost its majority`] : []
  const short = node.role === 'broker' && isNodeUp(node) && cluster.isLive(node.id) ? listAtMinIsr(cluster, node) : []
  return compact([...harms, short.length > 0 && `${node.name} was stopped, and ${short.join(', ')} fell below min ISR`])
}

/** What a start of this node destroys now: a node that joins a quorum without its old data loses its own, too. */
const listStartHarms = ({ ensemble }: SimCluster, node: SimNode): readonly string[] => {
  const hasData = ensemble.hasOldData(node) || (ensemble.keepsId && node.role === 'broker' && node.disk === 'intact')
  return ensemble.serving && hasData ? [`${node.name} was started, and lost its data to a quorum that had lost its own`] : []
}

export const getSimIdentity = (cluster: SimCluster): TargetIdentity => ({
  platform: 'simulated',
  cluster: cluster.name,
  identity: `simulated/${cluster.name}/${cluster.origin}`,
})

const buildCommands = (cluster: SimCluster): PlatformCommands => ({
  list: () => `(simulated) list members of ${cluster.name}`,
  logs: (node) => `(simulated) logs of ${node}`,
  stop: (node, grace) => `(simulated) stop ${node} within ${formatDuration(grace)}`,
  start: (node) => `(simulated) start ${node}`,
  restart: (node, grace) => `(simulated) restart ${node} within ${formatDuration(grace)}`,
  reconnect: (node) => `(simulated) reconnect ${node}`,
  format: (node, clusterId) => `(simulated) format ${node} for ${clusterId}`,
  kafka: (tool, args, input) => pipeToolInput([`${tool}.sh`, ...args].join(' '), input),
})

/** Throws `member-changed` when the node is no longer the incarnation that kdr saw. */
const getUnchangedNode = (cluster: SimCluster, ref: NodeRef): SimNode => {
  const node = getSimNode(cluster, ref.name)
  const uid = getProcessUid(node)
  if (uid === ref.uid) return node
  const formatUid = (value: string | null) => value ?? 'not running'
  throw new KdrError(`${ref.name} changed since kdr checked it: it was ${formatUid(ref.uid)} and is ${formatUid(uid)}`, {
    code: 'member-changed',
    exit: 'refused',
    hint: 'look again',
  })
}

/** The snapshot of a ZooKeeper server. For other nodes, only a line with the state of the disk. */
async function* streamDiskContents(cluster: SimCluster, { name, role, disk }: SimNode): AsyncGenerator<Uint8Array> {
  yield role === 'zookeeper' && disk === 'intact' ? buildSimSnapshot(cluster) : Buffer.from(`${name}: ${disk}`)
}

const OTHER_TOPIC_ID = 'b3RoZXItdG9waWMtaWQtMQ'

const toReplicaOnDisk = (cluster: SimCluster, broker: number, partition: SimPartition): ReplicaOnDisk => {
  const { records, end, damage } = cluster.getLog(broker, partition)
  const highWatermark = cluster.getCheckpoint(broker, partition)
  if (damage?.kind === 'missing') return buildMissingReplica(partition.topic.name, partition.index, highWatermark)
  const last = records.at(-1)
  return {
    topic: partition.topic.name,
    partition: partition.index,
    topicId: damage?.kind === 'foreign' ? OTHER_TOPIC_ID : partition.topic.id,
    end,
    highWatermark,
    epoch: last?.epoch ?? null,
    epochStart: records.find(({ epoch }) => epoch === last?.epoch)?.offset ?? null,
    written: last?.epoch ?? null,
    writtenAt: last?.timestamp ?? null,
    machineSince: cluster.poweredSince,
    producerId: null,
  }
}

const listReplicasOnDisk = (cluster: SimCluster, { id, disk }: SimNode): readonly ReplicaOnDisk[] =>
  disk === 'blank' ? [] : [...cluster.partitions()].filter(({ replicas }) => replicas.includes(id)).map((partition) => toReplicaOnDisk(cluster, id, partition))

/** There is nothing to connect to, because the simulation's ports work without sockets. */
const dial = (host: string, port: number): Duplex => {
  const stream = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() })
  stream.destroy(new KdrError(`the simulation has no sockets: nothing listens on ${host}:${port}`, { code: 'simulated-socket' }))
  return stream
}

export const createSimPlatformReader = (cluster: SimCluster, life: ProcessLife, call: SimPortCall): PlatformReader => ({
  kind: 'simulated',
  commands: buildCommands(cluster),
  identity: (signal) => call('platform.identity', signal, () => getSimIdentity(cluster)),
  members: (signal) => call('platform.members', signal, () => cluster.nodes.map((node) => toClusterNode(cluster, life, node))),
  logs: (name, options, signal) =>
    call('platform.logs', signal, () => {
      const node = getSimNode(cluster, name)
      return (options.previous ? node.previousLog : node.log).slice(-options.tail)
    }),
  archiveDataDirs: (name, signal) =>
    call('platform.data', signal, () => {
      const node = getSimNode(cluster, name)
      return [{ path: getSimDataDir(node), tar: streamDiskContents(cluster, node) }]
    }),
  replicas: (name, signal) =>
    call('platform.replicas', signal, () => {
      const node = getSimNode(cluster, name)
      const inspected = life.inspectedDisks.get(name)
      if (cluster.misbehaviour.hidesDisk(node.id)) throw new KdrError(`cannot read the disk of ${name}: permission denied`, { code: 'data-unreachable' })
      if (node.unmounted) throw new KdrError(`the disk of ${name} is not mounted`, { code: 'data-unreachable' })
      if (cluster.findStatefulSet(node) === null || !hasNoPod(node) || (inspected?.boot === node.boot && inspected.replicas))
        return listReplicasOnDisk(cluster, node)
      throw new KdrError(`cannot read the disk of ${name}: no pod mounts it`, { code: 'data-unreachable' })
    }),
  events: (_since, signal) => call('platform.events', signal, () => []),
  dial,
  permissions: (_need, signal) => call('platform.permissions', signal, () => []),
  rebuild: createSimRebuildReader(cluster, call),
  disks: createSimDiskReader(cluster, call),
  close: async () => undefined,
})

/** Keeps the old data under another name. The other nodes of the quorum will send theirs. */
const moveDataAside = (node: SimNode): string => {
  node.disk = 'blank'
  if (node.startupFault === 'torn-log') node.startupFault = null
  return 'version-2.kept-1'
}

const throwUnsupported = (message: string): never => {
  throw new KdrError(message, { code: 'not-on-this-platform', exit: 'usage' })
}

export const createSimPlatformWriter = (cluster: SimCluster, life: ProcessLife, call: SimPortCall): PlatformWriter => ({
  stop: (ref, options, signal) =>
    call('platform.stop', signal, async () => {
      const node = getUnchangedNode(cluster, ref)
      if (node.state === 'stopped') return
      cluster.recordEffect('kdr', life.number, 'stop', node.name)
      cluster.history.harms.push(...listStopHarms(cluster, node))
      const boot = node.boot
      terminateSimNode(cluster, node)
      // A paused process cannot act on SIGTERM, so it is killed at once, as on the process platform.
      const grace = node.state === 'paused' ? 0 : options.grace
      await waitForSimState(cluster, grace, signal, () => node.boot !== boot || node.state === 'paused')
      if (node.boot === boot) killSimNode(cluster, node)
    }),
  start: (ref, signal) =>
    call(
      'platform.start',
      signal,
      () => {
        const node = getUnchangedNode(cluster, ref)
        if (node.state !== 'stopped') throw new KdrError(`${ref.name} already runs`, { code: 'member-changed', exit: 'refused' })
        cluster.recordEffect('kdr', life.number, 'start', node.name)
        cluster.history.harms.push(...listStartHarms(cluster, node))
        node.exits = 0
        const set = cluster.findStatefulSet(node)
        if (set === null) startSimNode(cluster, node)
        else scaleToInclude(set, node)
      },
      cluster.random.between(30, 90),
    ),
  reconnect: async ({ name }) => throwUnsupported(`${getSimNode(cluster, name).name} has no network of its own`),
  exec: async ({ name }) => throwUnsupported(`${getSimNode(cluster, name).name} has no container to run a command in`),
  inspect: (ref, { replicas }, signal) =>
    call(
      'platform.inspect',
      signal,
      () => {
        const node = getSimNode(cluster, ref.name)
        if (cluster.findStatefulSet(node) === null) throwUnsupported(`no need to mount the disk of ${ref.name}`)
        if (!hasNoPod(getUnchangedNode(cluster, ref))) throw new KdrError(`${ref.name} has a pod`, { code: 'member-changed', exit: 'refused' })
        if (!node.claimed) throw new KdrError(`the volume claim of ${ref.name} does not exist`, { code: 'disk-unreachable' })
        cluster.recordEffect('kdr', life.number, 'look', node.name)
        life.inspectedDisks.set(node.name, { boot: node.boot, replicas })
      },
      cluster.random.between(2000, 6000),
    ),
  installZooKeeperData: (ref, files, signal) =>
    call('platform.place', signal, () => {
      const node = getUnchangedNode(cluster, ref)
      cluster.recordEffect('kdr', life.number, 'place', node.name)
      if (files.length === 0) return moveDataAside(node)
      restoreSimSnapshot(cluster, files)
      cluster.ensemble.restored()
      node.disk = 'intact'
      node.claimed = true
      life.inspectedDisks.set(node.name, { boot: node.boot, replicas: false })
      return null
    }),
  builder: createSimRebuildWriter(cluster, life, call),
  diskSpace: createSimDiskWriter(cluster, life, call),
  workloads: cluster.statefulSets.length === 0 ? null : createSimWorkloadWriter(cluster, life, call),
})
