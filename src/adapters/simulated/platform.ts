// The simulated platform, which stands in for Kubernetes, Docker or local processes. It lists, starts and stops nodes,
// and reads their disks. It refuses a change under the same conditions as the real platforms.

import { Duplex } from 'node:stream'
import { pick } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import type { LogDirFiles } from '../../model/damaged-files/formats.ts'
import { buildMissingReplica, type ReplicaOnDisk } from '../../model/disks.ts'
import { shellQuote } from '../../model/escaping.ts'
import { escapeTopicPatterns, pipeToolInput } from '../../model/kafka-tools.ts'
import { known, unknown } from '../../model/known.ts'
import { pickEarlierEpochs } from '../../model/leader-epochs.ts'
import {
  type ClusterNode,
  extendOrdinalRange,
  type NodeWorkload,
  type TargetIdentity,
  type WaitingReason,
} from '../../model/node.ts'
import {
  meansPreviousStart,
  type NodeRef,
  type PlatformCommands,
  type PlatformReader,
  type PlatformWriter,
} from '../../ports/platform.ts'
import { formatDuration, minutes } from '../../units.ts'
import { describeAddressReuse } from './addresses.ts'
import type { ProcessLife } from './clock.ts'
import { getSimNode, type SimCluster } from './cluster.ts'
import { createSimRebuildReader, createSimRebuildWriter } from './deployment.ts'
import {
  applyFreeSpace,
  copySimReplicas,
  createSimDiskReader,
  createSimDiskWriter,
  emptySimDisk,
  hasDamagedFile,
  isDiskUninspected,
  listSimDataFiles,
  listSimVolumes,
  moveSimFilesAside,
  SIM_NO_POD_REASON,
  SIM_PLATFORM_SOURCE,
} from './disks.ts'
import { waitForSimState } from './kafka-client.ts'
import {
  createSimWorkloadWriter,
  getSimDataDir,
  killSimNode,
  startSimNode,
  terminateSimNode,
  throwSimUnsupported,
  updateStatefulSet,
} from './lifecycle.ts'
import { installSimMetadataLog, readSimMetadataLog } from './metadata-log.ts'
import type { SimPortContext } from './port-calls.ts'
import {
  getProcessUid,
  hasNoPod,
  isInOrdinalRange,
  listSimRoles,
  type SimNode,
  type SimPartition,
  type SimStatefulSet,
} from './state.ts'
import { buildSimSnapshot, listSimServerLines, restoreSimSnapshot } from './zookeeper.ts'

const getSimWaitingReason = (cluster: SimCluster, node: SimNode): WaitingReason | null => {
  const { name, state, exits } = node
  const set = cluster.findStatefulSet(node)
  if (set !== null && hasNoPod(node))
    return isInOrdinalRange(set, node)
      ? {
          reason: 'NotCreated',
          message: `StatefulSet ${set.name} has ${set.replicas} replicas, but pod ${name} does not exist`,
        }
      : {
          reason: 'ScaledDown',
          message:
            `StatefulSet ${set.name} has ${set.replicas} replicas, too few for ${name}; ` +
            'its volume claims still exist',
        }
  return cluster.options.restartPolicy === 'always' && state === 'stopped' && exits > 0
    ? { reason: 'CrashLoopBackOff', message: `it exited ${exits} times` }
    : null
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

const isZooKeeperBroker = ({ mode, hooks }: SimCluster, { role }: SimNode): boolean =>
  role === 'broker' && mode === 'zookeeper' && hooks.showsFiles

const formatZooKeeperConnect = ({ ensemble, options }: SimCluster): string =>
  `${ensemble.nodes.map(({ address }) => address).join()}${options.chroot}`

const getOwnSettings = (cluster: SimCluster, { name, role }: SimNode) =>
  cluster.hooks.nodeFiles[name] ?? (role === 'zookeeper' ? { servers: listSimServerLines(cluster).join(' ') } : {})

const toClusterNode = (cluster: SimCluster, life: ProcessLife, node: SimNode): ClusterNode => ({
  name: node.name,
  roles: listSimRoles(node),
  id:
    node.idLost === true ||
    isDiskUninspected(cluster, life, node) ||
    (cluster.findStatefulSet(node) !== null && hasNoPod(node) && node.disk === 'blank')
      ? unknown(SIM_NO_POD_REASON, SIM_PLATFORM_SOURCE)
      : known(node.id, `${getSimDataDir(node)}/../node.properties`),
  uid: known(getProcessUid(node), SIM_PLATFORM_SOURCE),
  state: known(node.state, SIM_PLATFORM_SOURCE),
  startedAt: known(node.startedAt, SIM_PLATFORM_SOURCE),
  restarts: known(node.exits, SIM_PLATFORM_SOURCE),
  lastExit: known(node.lastExit, SIM_PLATFORM_SOURCE),
  waiting: known(getSimWaitingReason(cluster, node), SIM_PLATFORM_SOURCE),
  restartPolicy: getSimWaitingReason(cluster, node)?.reason === 'ScaledDown' ? 'never' : cluster.options.restartPolicy,
  machine: known('simulated', SIM_PLATFORM_SOURCE),
  nodeTrouble: known(null, SIM_PLATFORM_SOURCE),
  disruption: known(null, SIM_PLATFORM_SOURCE),
  workload: known(toWorkload(cluster.findStatefulSet(node)), SIM_PLATFORM_SOURCE),
  addresses: [node.address],
  ...describeAddressReuse(cluster, node),
  volumes: applyFreeSpace(cluster, node, listSimVolumes(cluster, life, node)),
  configured: cluster.hooks.showsFiles
    ? known({ ...cluster.hooks.files, ...getOwnSettings(cluster, node) }, SIM_PLATFORM_SOURCE)
    : unknown('its image keeps it', SIM_PLATFORM_SOURCE),
  ...(isZooKeeperBroker(cluster, node) ? { zookeeperConnect: formatZooKeeperConnect(cluster) } : {}),
  owner: known(null, SIM_PLATFORM_SOURCE),
  signals: unknown('logs were not read', SIM_PLATFORM_SOURCE),
})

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
  kafka: (tool, args, input) =>
    pipeToolInput(
      [
        `${tool}.sh`,
        ...escapeTopicPatterns(tool, args).map((arg) => (arg.includes('\\') ? shellQuote(arg) : arg)),
      ].join(' '),
      input,
    ),
})

/** Returns the node that `ref` names. Throws `member-changed` if it has started or stopped since kdr saw it. */
const getUnchangedNode = (cluster: SimCluster, ref: NodeRef): SimNode => {
  const node = getSimNode(cluster, ref.name)
  const uid = getProcessUid(node)
  if (uid === ref.uid) return node
  const before = ref.uid ?? 'not running'
  const message = `${ref.name} changed since kdr checked it: it was ${before} and is ${uid ?? 'not running'}`
  throw new KdrError(message, { code: 'member-changed', exit: 'refused', hint: 'look again' })
}

/**
 * Streams the contents of a node's disk. A ZooKeeper server gives its snapshot, and any other node only a line with the
 * state of its disk.
 */
async function* streamDiskContents(cluster: SimCluster, { name, role, disk }: SimNode): AsyncGenerator<Uint8Array> {
  yield role === 'zookeeper' && disk === 'intact' ? buildSimSnapshot(cluster) : Buffer.from(`${name}: ${disk}`)
}

const OTHER_TOPIC_ID = 'b3RoZXItdG9waWMtaWQtMQ'

const toReplicaOnDisk = (cluster: SimCluster, broker: number, partition: SimPartition): ReplicaOnDisk => {
  const { records, end, damage, createdAt, recreatedAt, firstSegment, firstEpochStart, removed } = cluster.getLog(
    broker,
    partition,
  )
  const highWatermark = cluster.getCheckpoint(broker, partition)
  if (damage?.kind === 'missing') return buildMissingReplica(partition.topic.name, partition.index, highWatermark)
  const last = records.at(-1)
  const epochs = records.filter(({ epoch }, at) => epoch !== records[at - 1]?.epoch)
  const node = cluster.broker(broker)
  const hasId =
    node === undefined || !hasDamagedFile(node, `${partition.topic.name}-${partition.index}/partition.metadata`)
  const topicId = damage?.kind === 'foreign' ? OTHER_TOPIC_ID : partition.topic.id
  return {
    topic: partition.topic.name,
    partition: partition.index,
    topicId: hasId ? topicId : null,
    ...(hasId && { createdAt }),
    end,
    ...(firstSegment > 0 && {
      firstSegment,
      firstEpochStart,
      ...(removed?.hasRunSince && { hasRunSinceChange: true }),
    }),
    highWatermark,
    epoch: last?.epoch ?? null,
    epochStart: epochs.at(-1)?.offset ?? null,
    ...pickEarlierEpochs(epochs.map(({ epoch, offset }) => `${epoch} ${offset}`)),
    written: last?.epoch ?? null,
    // This stands in for the segment file's modification time, which is recent even if the producer has set an old
    // timestamp.
    writtenAt: last === undefined ? null : Math.max(last.timestamp, cluster.time.begins),
    machineSince: Math.max(cluster.poweredSince, node?.poweredSince ?? 0),
    producerId: null,
    ...(end === 0 && recreatedAt !== null ? { modifiedAt: recreatedAt } : {}),
  }
}

const listReplicasOnDisk = (cluster: SimCluster, { id, disk, cleanShutdown }: SimNode): readonly ReplicaOnDisk[] =>
  disk === 'blank'
    ? []
    : [...cluster.partitions()]
        .filter(({ replicas }) => replicas.includes(id))
        .map((partition) => ({ ...toReplicaOnDisk(cluster, id, partition), ...(!cleanShutdown && { crashed: true }) }))

/** Returns a stream that fails at once, because the simulation has no sockets to connect to. */
const dial = (host: string, port: number): Duplex => {
  const stream = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() })
  stream.destroy(
    new KdrError(`the simulation has no sockets: nothing listens on ${host}:${port}`, { code: 'simulated-socket' }),
  )
  return stream
}

const FILES_MS = 5

const readDataFiles = (cluster: SimCluster, name: string): readonly LogDirFiles[] => {
  const node = getSimNode(cluster, name)
  if (cluster.hooks.hidesDisk(node.id) || (cluster.options.restartPolicy === 'always' && node.state !== 'running'))
    throw new KdrError(`cannot read the disk of ${name}`, { code: 'data-unreachable' })
  return listSimDataFiles(cluster, node)
}

export const createSimPlatformReader = (context: SimPortContext): PlatformReader => {
  const { cluster, life, call } = context
  return {
    kind: 'simulated',
    commands: buildCommands(cluster),
    identity: (signal) => call('platform.identity', signal, () => getSimIdentity(cluster)),
    members: (signal) =>
      call('platform.members', signal, () => cluster.nodes.map((node) => toClusterNode(cluster, life, node))),
    logs: (name, options, signal) =>
      call('platform.logs', signal, () => {
        const node = getSimNode(cluster, name)
        return (meansPreviousStart(options, node.state !== 'stopped') ? node.previousLog : node.log).slice(
          -options.tail,
        )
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
        if (cluster.hooks.hidesDisk(node.id))
          throw new KdrError(`cannot read the disk of ${name}: permission denied`, { code: 'data-unreachable' })
        if (node.unmounted) throw new KdrError(`the disk of ${name} is not mounted`, { code: 'data-unreachable' })
        if (
          cluster.findStatefulSet(node) === null ||
          !hasNoPod(node) ||
          (inspected?.boot === node.boot && inspected.replicas)
        )
          return listReplicasOnDisk(cluster, node)
        throw new KdrError(`cannot read the disk of ${name}: no pod mounts it`, { code: 'data-unreachable' })
      }),
    dataFiles: (name, _paths, signal) => call('platform.files', signal, () => readDataFiles(cluster, name), FILES_MS),
    metadataLog: (name, _, signal) =>
      call('platform.metadataLog', signal, () => {
        const node = getSimNode(cluster, name)
        if (cluster.findStatefulSet(node) === null || !hasNoPod(node)) return readSimMetadataLog(cluster, node)
        throw new KdrError(`cannot read the disk of ${name}: no pod mounts it`, { code: 'data-unreachable' })
      }),
    events: (_since, signal) => call('platform.events', signal, () => []),
    dial,
    permissions: (_need, signal) => call('platform.permissions', signal, () => []),
    rebuild: createSimRebuildReader(context),
    disks: createSimDiskReader(context),
    close: async () => undefined,
  }
}

/**
 * Sets a ZooKeeper server's data aside, and returns its new name. The server will get its data from the rest of the
 * quorum.
 */
const moveDataAside = (node: SimNode): string => {
  node.disk = 'blank'
  node.hasOwnHistory = false
  if (node.startupFault?.kind === 'torn-log') node.startupFault = null
  return 'version-2.kept-1'
}

const startNode = ({ cluster, record }: SimPortContext, ref: NodeRef): void => {
  const node = getUnchangedNode(cluster, ref)
  if (node.state !== 'stopped')
    throw new KdrError(`${ref.name} already runs`, { code: 'member-changed', exit: 'refused' })
  record('start', node.name)
  cluster.hooks.beforeNodeAction('start', node)
  node.exits = 0
  const set = cluster.findStatefulSet(node)
  if (set === null) startSimNode(cluster, node)
  else updateStatefulSet(cluster, set, pick(extendOrdinalRange(set, node), ['first', 'replicas']))
}

const inspectDisk = ({ cluster, life, record }: SimPortContext, ref: NodeRef, replicas: boolean): void => {
  const node = getSimNode(cluster, ref.name)
  if (cluster.findStatefulSet(node) === null) throwSimUnsupported(`no need to mount the disk of ${ref.name}`)
  if (!hasNoPod(getUnchangedNode(cluster, ref)))
    throw new KdrError(`${ref.name} has a pod`, { code: 'member-changed', exit: 'refused' })
  if (!node.claimed) throw new KdrError(`the volume claim of ${ref.name} does not exist`, { code: 'disk-unreachable' })
  record('look', node.name)
  life.inspectedDisks.set(node.name, { boot: node.boot, replicas })
}

export const createSimPlatformWriter = (context: SimPortContext): PlatformWriter => {
  const { cluster, life, call, record } = context
  return {
    stop: (ref, options, signal) =>
      call('platform.stop', signal, async () => {
        const node = getUnchangedNode(cluster, ref)
        if (node.state === 'stopped') return
        record('stop', node.name)
        cluster.hooks.beforeNodeAction('stop', node)
        const boot = node.boot
        terminateSimNode(cluster, node)
        // A paused process cannot act on SIGTERM, so it is killed at once, as on the process platform.
        const grace = node.state === 'paused' ? 0 : options.grace
        await waitForSimState(cluster, grace, signal, () => node.boot !== boot || node.state === 'paused')
        if (node.boot === boot) killSimNode(cluster, node)
      }),
    start: (ref, signal) =>
      call('platform.start', signal, () => startNode(context, ref), cluster.random.between(30, 90)),
    reconnect: async ({ name }) => throwSimUnsupported(`${getSimNode(cluster, name).name} has no network of its own`),
    exec: async ({ name }) =>
      throwSimUnsupported(`${getSimNode(cluster, name).name} has no container to run a command in`),
    inspect: (ref, { replicas }, signal) =>
      call('platform.inspect', signal, () => inspectDisk(context, ref, replicas), cluster.random.between(2000, 6000)),
    installZooKeeperData: (ref, files, signal) =>
      call('platform.place', signal, () => {
        const node = getUnchangedNode(cluster, ref)
        record('place', node.name)
        if (files.length === 0) return moveDataAside(node)
        restoreSimSnapshot(cluster, files)
        cluster.ensemble.restored()
        node.disk = 'intact'
        node.claimed = true
        life.inspectedDisks.set(node.name, { boot: node.boot, replicas: false })
        return null
      }),
    inspectDataFiles: (name, _paths, signal) =>
      call('platform.files.inspect', signal, () => {
        const node = getSimNode(cluster, name)
        record('look', name)
        return cluster.hooks.hidesDisk(node.id) ? readDataFiles(cluster, name) : listSimDataFiles(cluster, node)
      }),
    moveAside: (ref, entries, signal) =>
      call('platform.files.move', signal, async () => {
        // Like the adapter of Kubernetes, wait for a moment at which a crashing pod does not run.
        const isStopped = () => getSimNode(cluster, ref.name).state === 'stopped'
        if (ref.uid === null && cluster.options.restartPolicy === 'always' && !isStopped())
          await waitForSimState(cluster, minutes(1), signal, isStopped)
        const node = getUnchangedNode(cluster, ref)
        record('move-aside', node.name)
        if (entries.some(({ everything }) => everything)) emptySimDisk(cluster, node)
        return entries.map(({ names }) => moveSimFilesAside(cluster, node, names))
      }),
    copyReplicas: ({ from, to, folders }, signal) =>
      call('platform.files.copy', signal, () => {
        const [source, target] = [getUnchangedNode(cluster, from), getUnchangedNode(cluster, to)]
        record('copy-replicas', target.name)
        return copySimReplicas(cluster, source, target, new Set(folders.map(({ name }) => name)))
      }),
    installMetadataLog: (ref, install, signal) =>
      call('platform.place', signal, () => {
        const node = getUnchangedNode(cluster, ref)
        record('place', node.name)
        life.inspectedDisks.set(node.name, { boot: node.boot, replicas: false })
        return installSimMetadataLog(cluster, node, install)
      }),
    mountMetadataLog: (ref, signal) =>
      call('platform.inspect', signal, () => readSimMetadataLog(cluster, getUnchangedNode(cluster, ref))),
    builder: createSimRebuildWriter(context),
    diskSpace: createSimDiskWriter(context),
    workloads: cluster.statefulSets.length === 0 ? null : createSimWorkloadWriter(context),
  }
}
