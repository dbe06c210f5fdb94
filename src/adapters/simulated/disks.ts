// The disks of simulated nodes: the volumes that the platform shows, full disks, damaged files, and the copying of
// replicas between disks.
//
// A broker's "leftovers" are the files that Kafka has marked for deletion, but not yet deleted. The restart policy
// `always` means that the nodes behave like pods on Kubernetes.
import { compact } from '../../collections.ts'
import { KdrError } from '../../errors.ts'
import { type DataFile, KEPT_FILES_DIR, type LogDirFiles } from '../../model/damaged-files/formats.ts'
import { EPOCH_CHECKPOINT } from '../../model/damaged-files/tiering.ts'
import { METADATA_LOG_DIR, type ReplicaCopyFailure } from '../../model/disks.ts'
import { type Known, known, unknown } from '../../model/known.ts'
import type { NodeVolume, VolumeBacking } from '../../model/node.ts'
import { isProbeTopic } from '../../model/partitions.ts'
import type { DiskSpaceWriter, DiskUsageReader, ReplicaCopyResult, VolumeClaimSize } from '../../ports/platform.ts'
import { GIB } from '../../units.ts'
import type { ProcessLife } from './clock.ts'
import { getSimNode, type SimCluster } from './cluster.ts'
import { reconcileCluster } from './controller.ts'
import { crashWithFault, getSecondLogDir, getSimDataDir, startSimNode } from './lifecycle.ts'
import { formatDiskFullLog, SIM_FILE_DAMAGES } from './log-lines.ts'
import type { SimPortContext } from './port-calls.ts'
import { hasNoPod, isInSecondLogDir, type ReplicaLog, type SimNode, type SimPartition } from './state.ts'
import { SIM_LAST_ZXID } from './zookeeper.ts'

export const SIM_DISK_BYTES = { total: 64 * GIB, usable: 48 * GIB }
const SIM_PARTITION_BYTES = GIB

export interface DiskFillOptions {
  /** The size of the leftovers, in bytes. */
  readonly leftovers?: number
  /** The bytes that stay free. If there are any, the broker keeps running. */
  readonly left?: number
  /** Fills the second log directory instead of the first. The broker keeps running without it. */
  readonly second?: true
  /** The reason why the disk's volume claim cannot be expanded. If it is omitted, the claim can grow. */
  readonly fixed?: string
}

interface FilledDisk extends DiskFillOptions {
  total: number
  leftovers: number
  /** The bytes of data that is not simulated. They take up the rest of the disk, so that only `left` bytes are free. */
  readonly rest: number
}

/** The filled disk of each node that has one. It outlives a restart of kdr. */
const filledDisks = new WeakMap<SimNode, FilledDisk>()

const isOnFilledDisk = (cluster: SimCluster, { second }: DiskFillOptions, partition: SimPartition): boolean =>
  cluster.options.logDirs === 1 || isInSecondLogDir(partition) === (second === true)

const listSimHostedPartitions = (cluster: SimCluster, { id }: SimNode) =>
  [...cluster.partitions()].filter(({ replicas }) => replicas.includes(id))

const computeUsedBytes = (cluster: SimCluster, node: SimNode, fill: DiskFillOptions): number =>
  listSimHostedPartitions(cluster, node).filter((partition) => isOnFilledDisk(cluster, fill, partition)).length *
  SIM_PARTITION_BYTES

const computeFreeBytes = (cluster: SimCluster, node: SimNode, disk: FilledDisk): number =>
  Math.max(0, disk.total - disk.leftovers - disk.rest - computeUsedBytes(cluster, node, disk))

/** Fills one disk. A broker without another log directory exits when nothing is left. */
export const fillSimDisk = (cluster: SimCluster, node: SimNode, fill: DiskFillOptions = {}): void => {
  const { leftovers = 8 * GIB, left = 0, second } = fill
  const { total } = SIM_DISK_BYTES
  filledDisks.set(node, {
    ...fill,
    total,
    leftovers,
    rest: Math.max(0, total - leftovers - left - computeUsedBytes(cluster, node, fill)),
  })
  if (second === true) {
    Object.assign(node.secondLogDir, { broken: true, offline: true })
    reconcileCluster(cluster)
  } else if (left === 0) {
    node.startupFault = { kind: 'disk-full', lines: formatDiskFullLog(getSimDataDir(node)) }
    crashWithFault(cluster, node)
  }
}

/** Clears the fault once the disk has free space again, so that the broker's next start works. */
const clearDiskFullFault = (cluster: SimCluster, node: SimNode, disk: FilledDisk): void => {
  if (computeFreeBytes(cluster, node, disk) === 0) return
  if (disk.second === true) node.secondLogDir.broken = false
  else if (node.startupFault?.kind === 'disk-full') node.startupFault = null
}

/** Returns the node's volumes with the sizes of its filled disk, if it has one. */
export const applyFreeSpace = (
  cluster: SimCluster,
  node: SimNode,
  volumes: readonly NodeVolume[],
): readonly NodeVolume[] => {
  const disk = filledDisks.get(node)
  const [first] = volumes
  if (disk === undefined || first === undefined) return volumes
  // On Kubernetes, kdr measures free space with a command in the pod, so it is unknown while the pod does not run.
  const isUnmeasurable = cluster.options.restartPolicy === 'always' && node.state !== 'running'
  const toKnown = (bytes: number, { by }: Known<number>): Known<number> =>
    isUnmeasurable ? unknown('its pod does not run', by) : known(bytes, by)
  const usableBytes = toKnown(computeFreeBytes(cluster, node, disk), first.usableBytes)
  const totalBytes = toKnown(disk.total, first.totalBytes)
  return volumes.map((volume, at) =>
    at === (disk.second === true ? 1 : 0) ? { ...volume, state: first.state, usableBytes, totalBytes } : volume,
  )
}

/** Returns the node of a volume claim. The claim of a node is named `data-NODE`. */
const findClaimOwner = (cluster: SimCluster, claim: string): SimNode => getSimNode(cluster, claim.replace(/^data-/, ''))

const getSimClaimSize = (cluster: SimCluster, claim: string): VolumeClaimSize => {
  const owner = findClaimOwner(cluster, claim)
  const disk = filledDisks.get(owner)
  const bytes = disk?.total ?? SIM_DISK_BYTES.total
  return {
    claim,
    bytes,
    wanted: bytes,
    fixed: disk?.fixed ?? null,
    pending: false,
    set: cluster.findStatefulSet(owner)?.name ?? null,
  }
}

export const createSimDiskReader = ({ cluster, call }: SimPortContext): DiskUsageReader => ({
  usage: (name, _, signal) =>
    call('platform.disks.use', signal, () => {
      const node = getSimNode(cluster, name)
      // kdr cannot run a command in a crashed pod, and the pod still uses its volume claim.
      if (cluster.options.restartPolicy === 'always' && node.state !== 'running')
        throw new KdrError(`${name} does not run`, { code: 'data-unreachable' })
      const disk = filledDisks.get(node)
      const getLogDir = (second: boolean) =>
        cluster.options.logDirs > 1 && second ? getSecondLogDir(node) : getSimDataDir(node)
      const partitions = listSimHostedPartitions(cluster, node).map((partition) => ({
        path: getLogDir(isInSecondLogDir(partition)),
        topic: partition.topic.name,
        partition: partition.index,
        bytes: SIM_PARTITION_BYTES,
      }))
      const bytes = disk?.leftovers ?? 0
      return {
        partitions,
        leftovers: bytes === 0 ? [] : [{ path: getLogDir(disk?.second === true), count: 8, bytes }],
        others: [],
        reserved: [],
      }
    }),
  // On Kubernetes, kdr can delete the leftovers of a stopped broker, although it cannot measure its disk first.
  canClearUninspected: cluster.options.restartPolicy === 'always',
  claim:
    cluster.options.restartPolicy === 'always'
      ? (name, signal) => call('platform.disks.claim', signal, () => getSimClaimSize(cluster, name))
      : null,
})

/** Returns the functions that free disk space: `clear` deletes the leftovers, and `grow` expands a volume claim. */
export const createSimDiskWriter = ({ cluster, call, record }: SimPortContext): DiskSpaceWriter => ({
  clear: (name, signal) =>
    call('platform.room.clear', signal, () => {
      const node = getSimNode(cluster, name)
      if (node.state !== 'stopped') throw new KdrError(`${name} runs`, { code: 'member-changed', exit: 'refused' })
      record('wipe', `leftovers on ${name}`)
      const disk = filledDisks.get(node)
      const bytes = disk?.leftovers ?? 0
      // `enough` says whether the disk has free space now. Null leaves that to kdr's next reading of the cluster.
      if (disk === undefined) return { bytes, enough: null }
      disk.leftovers = 0
      clearDiskFullFault(cluster, node, disk)
      return { bytes, enough: computeFreeBytes(cluster, node, disk) > 0 }
    }),
  grow: (claim, bytes, signal) =>
    call('platform.room.grow', signal, () => {
      const node = findClaimOwner(cluster, claim.claim)
      record('scale', claim.claim)
      const disk = filledDisks.get(node)
      if (disk === undefined) return
      disk.total = bytes
      clearDiskFullFault(cluster, node, disk)
    }),
})

export const SIM_PLATFORM_SOURCE = 'simulated process table'

/**
 * Returns whether kdr cannot know a node's disk. That is so if no pod mounts it, and this simulated kdr process
 * (`life`) has not inspected it since the node last ran.
 */
export const isDiskUninspected = (cluster: SimCluster, life: ProcessLife, node: SimNode): boolean =>
  cluster.findStatefulSet(node) !== null &&
  hasNoPod(node) &&
  node.claimed &&
  life.inspectedDisks.get(node.name)?.boot !== node.boot

export const SIM_NO_POD_REASON = 'its pod does not run, so kdr cannot read its disk from inside'
const UNMOUNTED_REASON = 'an empty folder on the disk of its parent: perhaps nothing is mounted there'

const hasClusterId = ({ role, disk, formatted }: SimNode): boolean =>
  role !== 'zookeeper' && (disk === 'intact' || (role === 'controller' && formatted))

/** Describes the volume claim and the persistent volume behind a node's disk. */
const toSimBacking = ({ name, claimed }: SimNode): VolumeBacking =>
  claimed
    ? { claim: `data-${name}`, phase: 'Bound', volume: `pv-${name}`, reclaim: 'Retain', node: null }
    : { claim: `data-${name}`, phase: 'Missing', volume: null, reclaim: null, node: null }

/** Names one partition folder on a broker's disk. The folders of kdr's own test topics do not count. */
const findPartitionFolder = (
  cluster: SimCluster,
  { role, disk, id }: SimNode,
): Pick<NodeVolume, 'partitionFolders'> => {
  if (role !== 'broker' || disk !== 'intact') return {}
  for (const { topic, index, replicas } of cluster.partitions())
    if (replicas.includes(id) && !isProbeTopic(topic.name)) return { partitionFolders: [`${topic.name}-${index}`] }
  return {}
}

/** Returns why kdr cannot see the disk of a node, or null if it can. */
const explainHiddenDisk = (cluster: SimCluster, life: ProcessLife, node: SimNode): string | null => {
  if (isDiskUninspected(cluster, life, node)) return SIM_NO_POD_REASON
  return node.unmounted ? UNMOUNTED_REASON : null
}

/** Lists a node's volumes. A schema registry has none, because it keeps its data in a topic. */
export const listSimVolumes = (cluster: SimCluster, life: ProcessLife, node: SimNode): readonly NodeVolume[] => {
  if (node.role === 'schema-registry') return []
  const path = getSimDataDir(node)
  const whyHidden = explainHiddenDisk(cluster, life, node)
  const toKnown = <T>(value: T, by = SIM_PLATFORM_SOURCE) =>
    whyHidden === null ? known(value, by) : unknown<T>(whyHidden, SIM_PLATFORM_SOURCE)

  const first: NodeVolume = {
    name: 'data',
    path,
    state: node.claimed ? toKnown(node.disk) : known('gone', SIM_PLATFORM_SOURCE),
    ...(node.role === 'zookeeper' && node.disk === 'intact' ? { zxid: BigInt(SIM_LAST_ZXID) } : {}),
    ...(whyHidden === null ? findPartitionFolder(cluster, node) : {}),
    usableBytes: known(node.startupFault?.kind === 'disk-full' ? 0 : SIM_DISK_BYTES.usable, SIM_PLATFORM_SOURCE),
    totalBytes: known(SIM_DISK_BYTES.total, SIM_PLATFORM_SOURCE),
    ...(node.startupFault?.kind === 'read-only-mount' && { readOnly: true }),
    clusterId: toKnown(hasClusterId(node) ? cluster.clusterId : null, `${path}/meta.properties`),
    backing: cluster.options.restartPolicy === 'always' ? toSimBacking(node) : null,
  }
  if (node.role !== 'broker' || cluster.options.logDirs === 1) return [first]

  const error = 'ls: reading directory: Input/output error'
  return [
    first,
    {
      ...first,
      name: 'data2',
      path: getSecondLogDir(node),
      state: node.secondLogDir.broken ? unknown(error, SIM_PLATFORM_SOURCE) : first.state,
    },
  ]
}

// Damaged files. As in Kafka, a node logs only the first damaged file that it meets, and exits.

export type SimFileDamage = keyof typeof SIM_FILE_DAMAGES

interface SimDamagedFile {
  /** Relative to the data directory. */
  readonly name: string
  readonly lines: readonly string[]
  /** The node meets the damage only after it has begun to serve. */
  readonly isLate?: boolean
}

const damagedFiles = new WeakMap<SimNode, readonly SimDamagedFile[]>()

/** Replaces a node's list of damaged files. The first of them makes the node exit at every start. */
export const setDamagedFiles = (node: SimNode, files: readonly SimDamagedFile[]): void => {
  damagedFiles.set(node, files)
  const first = files.find(({ isLate }) => !isLate) ?? files[0]
  if (first !== undefined)
    node.startupFault = { kind: 'damaged-file', lines: first.lines, isLate: first.isLate === true }
  else if (node.startupFault?.kind === 'damaged-file') node.startupFault = null
}

const listSimPartitionFolders = (cluster: SimCluster, node: SimNode): readonly string[] =>
  node.role === 'broker'
    ? listSimHostedPartitions(cluster, node).map(({ topic, index }) => `${topic.name}-${index}`)
    : []

/**
 * Damages files of a node, which then exits now and at every start. `folder` is the partition folder that is hit, by
 * default the node's first.
 */
export const damageSimFiles = (
  cluster: SimCluster,
  node: SimNode,
  kinds: readonly SimFileDamage[],
  folder = listSimPartitionFolders(cluster, node)[0] ?? '',
): void => {
  const added = kinds.map((kind) => {
    const [file, formatLog] = SIM_FILE_DAMAGES[kind]
    const name = file.replace('PARTITION', folder)
    // With ZooKeeper, a broker reads its high watermarks only when the controller gives it its partitions.
    const isLate = kind === 'checkpoint' && cluster.mode === 'zookeeper'
    return { name, lines: formatLog(`${getSimDataDir(node)}/${name}`), isLate }
  })
  setDamagedFiles(node, [...(damagedFiles.get(node) ?? []), ...added])
  if (node.state === 'stopped') startSimNode(cluster, node)
  crashWithFault(cluster, node)
}

export const hasDamagedFile = (node: SimNode, name: string): boolean =>
  damagedFiles.get(node)?.some((file) => file.name === name) === true

const nameSegment = (baseOffset: number): string => `${String(baseOffset).padStart(20, '0')}.log`

/** Lists the first segment of a partition's folder, and its leader epochs if segments were removed. */
const listLogBeginning = ({ firstSegment, firstEpochStart }: ReplicaLog): readonly DataFile[] => {
  const epochs = Buffer.from(`0\n1\n0 ${firstEpochStart}\n`)
  return compact([
    { name: nameSegment(firstSegment), bytes: 64, content: null },
    firstSegment > 0 && { name: EPOCH_CHECKPOINT, bytes: epochs.length, content: epochs },
  ])
}

/**
 * Lists the files in a node's data directory. A damaged file contains only zeros. Of the intact files, only one segment
 * in each folder and one checkpoint are listed.
 */
export const listSimDataFiles = (cluster: SimCluster, node: SimNode): readonly LogDirFiles[] => {
  if (node.disk === 'blank') return []
  const damagedPaths = (damagedFiles.get(node) ?? []).map(({ name }) => name.split('/'))
  const toFile = (name: string): DataFile => ({ name, bytes: 64, content: Buffer.alloc(64) })
  const listFolder = (name: string, intact: readonly DataFile[]) => ({
    name,
    files: [...damagedPaths.flatMap(([folder, file]) => (folder === name && file ? [toFile(file)] : [])), ...intact],
  })

  // If the metadata log has a snapshot, the segments before it are deleted, so the log begins at offset 10.
  const hasSnapshot = hasDamagedFile(node, SIM_FILE_DAMAGES.snapshot[0])
  const folders = compact([
    ...(node.role === 'broker' ? listSimHostedPartitions(cluster, node) : []).map((partition) =>
      listFolder(`${partition.topic.name}-${partition.index}`, listLogBeginning(cluster.getLog(node.id, partition))),
    ),
    cluster.mode === 'kraft' &&
      listFolder(METADATA_LOG_DIR, [{ name: nameSegment(hasSnapshot ? 10 : 0), bytes: 64, content: null }]),
    hasDamagedFile(node, 'lost+found') && { name: 'lost+found', files: [] },
  ])

  const damagedAtTop = damagedPaths.flatMap(([name = '', file]) =>
    file === undefined && name !== 'lost+found' ? [toFile(name)] : [],
  )
  const files = [...damagedAtTop, { name: 'recovery-point-offset-checkpoint', bytes: 0, content: Buffer.alloc(0) }]
  return [{ path: getSimDataDir(node), files, folders }]
}

/** Moves the named files and folders out of a node's data directory, and returns the folder that keeps them. */
export const moveSimFilesAside = (cluster: SimCluster, node: SimNode, names: readonly string[]): string => {
  const isMoved = (name: string) => names.some((moved) => name === moved || name.startsWith(`${moved}/`))
  setDamagedFiles(
    node,
    (damagedFiles.get(node) ?? []).filter(({ name }) => !isMoved(name)),
  )
  if (names.includes('.kafka_cleanshutdown')) node.cleanShutdown = false
  if (node.role === 'controller' && isMoved(METADATA_LOG_DIR)) Object.assign(node, { disk: 'blank', formatted: true })

  // A broker loses each replica whose folder was moved.
  for (const partition of node.role === 'broker' ? listSimHostedPartitions(cluster, node) : []) {
    const folder = `${partition.topic.name}-${partition.index}`
    const log = cluster.getLog(node.id, partition)
    while (log.firstSegment < log.end && names.includes(`${folder}/${nameSegment(log.firstSegment)}`))
      log.removed = { until: log.firstSegment + 1, hasRunSince: false }
    // With KRaft, a broker drops a folder without a topic id.
    if (isMoved(cluster.mode === 'kraft' ? `${folder}/partition.metadata` : folder)) cluster.drop(node.id, partition)
  }
  return `${getSimDataDir(node)}/${KEPT_FILES_DIR}/kept-1`
}

/**
 * Copies the named replicas from one broker's disk to another's. The target's high watermark checkpoint stays as it is.
 */
export const copySimReplicas = (
  cluster: SimCluster,
  from: SimNode,
  to: SimNode,
  names: ReadonlySet<string>,
): ReplicaCopyResult => {
  if (to.startupFault?.kind === 'disk-full')
    throw new KdrError(`${getSimDataDir(to)} has no free space`, { code: 'data-unreachable' })

  const failures: ReplicaCopyFailure[] = []
  for (const partition of listSimHostedPartitions(cluster, to)) {
    const name = `${partition.topic.name}-${partition.index}`
    if (!names.has(name)) continue
    const [sourceLog, targetLog] = [cluster.getLog(from.id, partition), cluster.getLog(to.id, partition)]
    const lastRecord = targetLog.records.at(-1)
    // Refuse the copy if both logs have a record at this offset from the same leader epoch, but not the same record.
    if (
      lastRecord !== undefined &&
      sourceLog.records[lastRecord.offset]?.epoch === lastRecord.epoch &&
      !sourceLog.has(lastRecord)
    ) {
      failures.push({
        name,
        diverged: true,
        why: `the logs differ at offset ${lastRecord.offset}, in the same leader epoch`,
      })
      continue
    }
    targetLog.follow(sourceLog, cluster.now)
    targetLog.startAt(sourceLog.firstEpochStart, cluster.now)
    targetLog.removed = sourceLog.removed
    // The folder is no longer missing or of another topic. `damage` stays set, because it holds the old checkpoint.
    targetLog.damage &&= { ...targetLog.damage, kind: 'shortened' }
  }
  return { kept: [`${getSimDataDir(to)}/${KEPT_FILES_DIR}/kept-1`], failures }
}

/** Empties a node's disk. If it was the last disk with data, the old cluster is gone. */
export const emptySimDisk = (cluster: SimCluster, node: SimNode): void => {
  if (node.role === 'broker') cluster.disks.delete(node.id)
  Object.assign(node, { disk: 'blank', formatted: false, cleanShutdown: false })
  if (cluster.nodes.every(({ role, disk }) => role === 'schema-registry' || disk === 'blank'))
    cluster.forgetEverything(cluster.clusterId)
}
