// Works out the state of a node's volumes on Kubernetes. If kdr could read the disks, their contents decide. Otherwise
// the state of the volume claims and their volumes does. A volume is `gone` only if its claim is proven to be absent or
// lost. Even then, Kubernetes may have kept a volume with the data, which the result names.
import type { V1PersistentVolume, V1PersistentVolumeClaim, V1Volume, V1VolumeMount } from '@kubernetes/client-node'
import { compact, omitUndefined } from '../../../collections.ts'
import { advise, kdr, type Message } from '../../../model/advice.ts'
import {
  classifyKafkaDirs,
  classifyUnusedZooKeeperDir,
  computeZooKeeperDiskState,
  type DataDirListing,
  type DataDirStatus,
  METADATA_LOG_DIR,
  type ZooKeeperContent,
} from '../../../model/disks.ts'
import { isKnownAs, type Known, known, unknown, valueOrSafeChoice } from '../../../model/known.ts'
import {
  KEPT_PHASE,
  type NodeVolume,
  parsePodOrdinal,
  STRANDED_PHASE,
  type VolumeBacking,
} from '../../../model/node.ts'
import { getKeptClaimName, getVolumeCreationTime, isForeign, isGivenUp, isRebound } from '../read/missing-sets.ts'
import { buildClaimName, type ExpectedPod, getContainerEnv, getPodTemplate } from '../read/roster.ts'
import type { KubeSnapshot } from '../read/snapshot.ts'
import { findByName, listVisibleObjects } from '../resources.ts'
import { listPoolVolumes } from '../strimzi/pod-sets.ts'

/** What kdr has found on one mounted disk of a pod. */
export interface PodDisk {
  readonly path: string
  readonly totalBytes: number | null
  readonly usableBytes: number | null
  /** As in `NodeVolume`. */
  readonly fileSystem?: string
  /** False when the mount itself could not be listed: then it does not count as empty. */
  readonly readable: boolean
  /** The properties of meta.properties, from the mount itself or one folder below. Null if there is no such file. */
  readonly meta: ReadonlyMap<string, string> | null
  /** The kind of files in ZooKeeper's folder version-2, or null if there is no such folder. */
  readonly zooKeeper: ZooKeeperContent | null
  /**
   * The highest transaction id in the names of ZooKeeper's files, or null if there is none. The data may go further.
   */
  readonly zxid: bigint | null
  /** Whether a controller's metadata log is there. */
  readonly metadataLog: boolean
  readonly myid: number | null
  /** Names of other entries, up to a limit. */
  readonly entries: readonly string[]
}

export interface PodDataMount {
  readonly name: string
  readonly path: string
  /** The volume claim, or null if the volume ends with the pod or is a folder of the Kubernetes node. */
  readonly claim: string | null
}

export const getVolumeClaimName = (volume: V1Volume, pod: string): string | null =>
  volume.persistentVolumeClaim?.claimName ?? (volume.ephemeral === undefined ? null : `${pod}-${volume.name}`)

/** Returns whether this kind of volume can have a node's data. All other kinds are configuration. */
const mayHoldData = (volume: V1Volume, pod: string): boolean =>
  getVolumeClaimName(volume, pod) !== null || volume.emptyDir !== undefined || volume.hostPath !== undefined

/**
 * Returns the writable data mounts of the main container. For a missing pod, they come from its workload's template.
 */
export const listDataMounts = (entry: ExpectedPod): readonly PodDataMount[] => {
  const { name, pod, container, statefulSet } = entry
  const volumes = pod?.spec?.volumes ?? getPodTemplate(entry)?.spec?.volumes ?? []
  const templates = (statefulSet?.spec?.volumeClaimTemplates ?? []).map(({ metadata }) => metadata?.name ?? '')

  return (container?.volumeMounts ?? []).flatMap(
    ({ name: volume, mountPath: path, readOnly }: V1VolumeMount): PodDataMount[] => {
      if (readOnly === true) return []
      const podVolume = volumes.find((candidate) => candidate.name === volume)
      if (pod === null && templates.includes(volume)) {
        const claim = buildClaimName(volume, statefulSet?.metadata?.name ?? '', parsePodOrdinal(name))
        return [{ name: volume, path, claim }]
      }
      return podVolume !== undefined && mayHoldData(podVolume, name)
        ? [{ name: volume, path, claim: getVolumeClaimName(podVolume, name) }]
        : []
    },
  )
}

/** Matches the affinity keys that name a Kubernetes node, including drivers' own, such as topology.topolvm.io/node. */
const KUBE_NODE_KEY_PATTERN = /^metadata\.name$|\/(?:hostname|node|nodename)$/

/** Returns the one Kubernetes node to which a volume's node affinity ties it, or null if there is not exactly one. */
export const findVolumeKubeNode = (volume: V1PersistentVolume | undefined, { nodes }: KubeSnapshot): string | null => {
  const terms = volume?.spec?.nodeAffinity?.required?.nodeSelectorTerms ?? []
  const [host, ...others] = terms.flatMap(({ matchExpressions = [], matchFields = [] }) =>
    [...matchExpressions, ...matchFields].flatMap(({ key, operator, values = [] }) =>
      operator === 'In' && KUBE_NODE_KEY_PATTERN.test(key) ? values.map((value) => ({ key, value })) : [],
    ),
  )
  if (host === undefined || others.length > 0) return null
  const labelledNode = listVisibleObjects(nodes).find(({ metadata }) => metadata?.labels?.[host.key] === host.value)
  return labelledNode?.metadata?.name ?? host.value
}

const getClaimPhase = (claim: V1PersistentVolumeClaim): string =>
  claim.metadata?.deletionTimestamp === undefined ? (claim.status?.phase ?? 'Pending') : 'Terminating'

const getReleaseTime = ({ status }: V1PersistentVolume): number =>
  new Date(status?.lastPhaseTransitionTime ?? 0).getTime()

/**
 * The phases of a volume that was kept after its claim was deleted. An Available volume that still names a claim is
 * reserved for that claim, so it counts too.
 */
const UNBOUND_PHASES = ['Released', 'Available']

/**
 * Returns the kept volumes that once belonged to a claim of this name, the latest first. They may still have the data.
 */
const listReleasedVolumes = (
  name: string,
  namespace: string,
  { volumes }: KubeSnapshot,
): readonly V1PersistentVolume[] =>
  listVisibleObjects(volumes)
    .filter(
      ({ spec, status }) =>
        UNBOUND_PHASES.includes(status?.phase ?? '') &&
        spec?.claimRef?.name === name &&
        spec.claimRef.namespace === namespace,
    )
    .sort((a, b) => getReleaseTime(b) - getReleaseTime(a))

const getAbsentClaimPhase = ({ claims }: KubeSnapshot, released: V1PersistentVolume | undefined): string => {
  if (!claims.known) return 'Unknown'
  return released === undefined ? 'Missing' : 'Released'
}

/** Returns whether the node's workload could create its claims again after kdr has deleted them. */
const hasClaimTemplate = ({ statefulSet, strimzi }: ExpectedPod): boolean =>
  statefulSet !== null || (strimzi?.kafka !== undefined && listPoolVolumes(strimzi).size > 0)

/**
 * Returns whether a volume is stranded: it is tied to a Kubernetes node that no longer exists, and its claim can be
 * recreated. It is not while the pod is still assigned to a Kubernetes node, because it may still be running there.
 */
const isStranded = (entry: ExpectedPod, kubeNode: string | null, { nodes }: KubeSnapshot): boolean =>
  hasClaimTemplate(entry) &&
  entry.pod?.spec?.nodeName === undefined &&
  kubeNode !== null &&
  nodes.known &&
  findByName(nodes, kubeNode) === undefined

/**
 * Returns the backing of a data mount: its claim's phase and the volume behind it. For a deleted claim, it names the
 * volume that was kept, if any. kdr adds the phases Missing, Released, Kept, Terminating, Stranded and Unknown.
 */
export const getClaimBacking = (
  entry: ExpectedPod,
  name: string,
  namespace: string,
  snapshot: KubeSnapshot,
): VolumeBacking => {
  const { claims, volumes } = snapshot
  const claim = findByName(claims, name)
  const bound = findByName(volumes, claim?.spec?.volumeName)
  const kept = (entry.keptVolumes ?? []).filter((each) => getKeptClaimName(each) === name)
  const released = (claim === undefined ? listReleasedVolumes(name, namespace, snapshot) : []).find(
    (each) => !isGivenUp(entry.statefulSet, each),
  )
  const volume = bound ?? kept[0] ?? released
  const phase = claim === undefined ? getAbsentClaimPhase(snapshot, released) : getClaimPhase(claim)
  const node = findVolumeKubeNode(volume, snapshot)
  const listRivals = () =>
    listReleasedVolumes(name, namespace, snapshot).flatMap((each) =>
      isForeign(entry.statefulSet, each) ? [] : (each.metadata?.name ?? []),
    )

  return {
    claim: name,
    phase: phase === 'Bound' && isStranded(entry, node, snapshot) ? STRANDED_PHASE : phase,
    volume: claim?.spec?.volumeName ?? volume?.metadata?.name ?? null,
    reclaim: volume?.spec?.persistentVolumeReclaimPolicy ?? null,
    node,
    ...(isRebound(claim, entry.statefulSet) && {
      rebound: { createdAt: getVolumeCreationTime(bound), rivals: listRivals() },
    }),
    ...(kept.length > 0 && { phase: KEPT_PHASE, kept: kept.map(({ metadata }) => metadata?.name ?? '') }),
  }
}

/** Adds to a state's text the other kept volumes that still name this claim, because they may have the data. */
const mentionReleasedVolumes = (
  state: NodeVolume['state'],
  backing: VolumeBacking | null,
  namespace: string,
  snapshot: KubeSnapshot,
): NodeVolume['state'] => {
  if (backing === null) return state
  const otherVolumes = listReleasedVolumes(backing.claim, namespace, snapshot).flatMap(({ metadata }) =>
    metadata?.name === backing.volume ? [] : [metadata?.name],
  )
  const text = otherVolumes.map((name) => `; volume ${name}, Released, still names this claim`).join('')
  return state.known ? known(state.value, `${state.by}${text}`) : { ...state, why: `${state.why}${text}` }
}

interface PodVolumeContext {
  readonly disks: Known<readonly PodDisk[]>
  /** For brokers and controllers, by mount path: the state of each directory, judged together with the others. */
  readonly kafka: ReadonlyMap<string, DataDirStatus>
  /** What is on each disk of this ZooKeeper server. */
  readonly contents: readonly ZooKeeperContent[]
  readonly snapshot: KubeSnapshot
}

const listDiskEntries = ({ meta, metadataLog, entries }: PodDisk): readonly string[] =>
  compact([meta !== null && 'meta.properties', metadataLog && METADATA_LOG_DIR, ...entries])

/** Returns the path of the innermost mount that contains `path`, or null if none does. */
const findContainingMount = (path: string, mounts: readonly PodDataMount[]): string | null =>
  mounts
    .map((mount) => mount.path)
    .filter((mount) => path === mount || path.startsWith(`${mount}/`))
    .sort((a, b) => b.length - a.length)[0] ?? null

const PROVISIONER_ANNOTATION = 'pv.kubernetes.io/provisioned-by'
/** sig-storage-local-static-provisioner: it finds disks that an administrator has mounted, and creates no folders. */
const STATIC_PROVISIONER_PATTERN = /^local-volume-provisioner/

/**
 * Returns whether an empty folder on this claim proves an empty disk. That holds for most claims. It does not for a
 * local or hostPath volume that was set up by hand, which after a reboot may be the mount point of an unmounted disk.
 * It is also false if kdr may not list volumes.
 */
const isDedicatedClaim = (name: string | null, { claims, volumes }: KubeSnapshot): boolean => {
  if (name === null || !volumes.known) return false
  const volume = findByName(volumes, findByName(claims, name)?.spec?.volumeName)
  const provisioner = volume?.metadata?.annotations?.[PROVISIONER_ANNOTATION]
  const isFolderOfKubeNode = volume?.spec?.local !== undefined || volume?.spec?.hostPath !== undefined
  return !isFolderOfKubeNode || (provisioner !== undefined && !STATIC_PROVISIONER_PATTERN.test(provisioner))
}

const getZooKeeperDiskState = (
  disk: PodDisk,
  claim: string | null,
  { contents, snapshot }: PodVolumeContext,
  by: string,
): NodeVolume['state'] => {
  if (!disk.readable) return unknown('kdr cannot list it', by)
  if (disk.zooKeeper !== null) return computeZooKeeperDiskState(disk.zooKeeper, contents, by)
  return classifyUnusedZooKeeperDir(
    { path: disk.path, names: disk.entries, own: isDedicatedClaim(claim, snapshot) },
    by,
  )
}

/**
 * Guesses the directory of the metadata log when no variable names it: the one that has the log, or else an unreadable
 * one.
 */
const findMetadataLogDir = (dirs: readonly DataDirListing[]): string | null =>
  (dirs.find(({ names }) => names?.includes(METADATA_LOG_DIR)) ?? dirs.find(({ unread }) => unread !== undefined))
    ?.path ?? null

/** Judges the mounts of a broker or controller together, and returns the state of each by its path. */
const getKafkaDiskStates = (
  { roles, container }: ExpectedPod,
  mounts: readonly PodDataMount[],
  disks: Known<readonly PodDisk[]>,
  snapshot: KubeSnapshot,
): ReadonlyMap<string, DataDirStatus> => {
  if (!disks.known || roles.includes('zookeeper')) return new Map()

  const logDirs = getContainerEnv(container, 'KAFKA_LOG_DIRS', 'KAFKA_CFG_LOG_DIRS')
  const mountsInLogDirOrder = (logDirs ?? '').split(',').map((path) => findContainingMount(path.trim(), mounts))
  const configuredMetadataDir = getContainerEnv(container, 'KAFKA_METADATA_LOG_DIR', 'KAFKA_CFG_METADATA_LOG_DIR')
  const dirs = mounts
    .flatMap(({ path, claim }): DataDirListing[] => {
      const disk = disks.value.find((each) => each.path === path)
      if (disk === undefined) return []
      const listing = disk.readable ? { names: listDiskEntries(disk) } : { names: null, unread: 'kdr cannot list it' }
      // `own` says that the directory is a disk of its own. Only then does an empty directory prove a loss.
      return [{ path, own: isDedicatedClaim(claim, snapshot), metaVersion: disk.meta?.get('version'), ...listing }]
    })
    .sort((a, b) => mountsInLogDirOrder.indexOf(a.path) - mountsInLogDirOrder.indexOf(b.path))

  const detectedDir = logDirs === undefined ? findMetadataLogDir(dirs) : null
  const metadataDir =
    configuredMetadataDir === undefined ? detectedDir : findContainingMount(configuredMetadataDir, mounts)
  const states = classifyKafkaDirs({ roles, metadataDir }, dirs, disks.by)

  // An empty claim may be a disk that is not mounted, so it proves no loss. But the controller would format it and vote
  // without a log. So the field `metadata`, which says whether the log is there, comes from a second judgement in which
  // every claim counts as a disk of its own.
  const claimsAsDisks = dirs.map((dir) => ({
    ...dir,
    own: mounts.some(({ path, claim }) => path === dir.path && claim),
  }))
  const strictStates = classifyKafkaDirs({ roles, metadataDir }, claimsAsDisks, disks.by)

  return new Map(
    states.map((status, at) => [
      dirs[at]?.path ?? '',
      { ...status, ...omitUndefined({ metadata: strictStates[at]?.metadata }) },
    ]),
  )
}

const adviseListingVolumes = (): Message =>
  advise`let kdr list persistentvolumes: ${kdr('doctor')} prints the Role that is missing`

/**
 * Returns the state of a volume that kdr could not read, judged by its claim. If the claim is missing and kdr may not
 * list volumes, the state is unknown, because a kept volume may still have the data.
 */
const getStateFromBacking = (
  backing: VolumeBacking | null,
  why: string,
  { volumes }: KubeSnapshot,
): NodeVolume['state'] => {
  if (backing?.phase === 'Missing' && !volumes.known)
    return unknown(
      `there is no such volume claim, and kdr cannot see whether its volume was kept: ${volumes.why}`,
      volumes.by,
      adviseListingVolumes(),
    )
  if (backing?.phase === 'Missing' || backing?.phase === 'Released')
    return known('gone', 'PersistentVolumeClaims: there is no such volume claim')
  if (backing?.phase === KEPT_PHASE)
    return unknown(`its volume ${backing.volume} has outlived its claim`, 'PersistentVolumes', kdr('recover'))
  if (backing?.phase === 'Lost') return known('gone', 'PersistentVolumeClaims: it is Lost: its volume no longer exists')
  if (backing?.phase === STRANDED_PHASE) return unknown(`its Kubernetes node ${backing.node} no longer exists`, 'Nodes')
  return unknown(why, 'reading its disk')
}

const toKnownBytes = (value: number | null | undefined, why: string, by: string): Known<number> =>
  value == null ? unknown(why, by) : known(value, by)

const getKafkaClusterId = (
  disk: PodDisk | undefined,
  state: NodeVolume['state'],
  why: string,
  by: string,
): NodeVolume['clusterId'] => {
  const clusterId = disk?.meta?.get('cluster.id')
  if (clusterId !== undefined) return known(clusterId, by)
  if (!state.known) return unknown(why, by)
  return state.value === 'intact' ? unknown('its meta.properties has no cluster.id', by) : known(null, state.by)
}

const buildVolume = (
  { name, path, claim }: PodDataMount,
  isZooKeeper: boolean,
  context: PodVolumeContext,
  backing: VolumeBacking | null,
): NodeVolume => {
  const { disks, kafka, snapshot } = context
  const { by } = disks
  const disk = valueOrSafeChoice(disks, []).find((each) => each.path === path)
  const why = disks.known ? 'kdr did not read this disk' : disks.why
  const kafkaState = kafka.get(path)
  const getDiskState = (readDisk: PodDisk) =>
    isZooKeeper ? getZooKeeperDiskState(readDisk, claim, context, by) : (kafkaState?.state ?? unknown(why, by))
  const state = disk === undefined ? getStateFromBacking(backing, why, snapshot) : getDiskState(disk)

  return {
    name,
    path,
    state,
    usableBytes: toKnownBytes(disk?.usableBytes, why, by),
    totalBytes: toKnownBytes(disk?.totalBytes, why, by),
    clusterId: isZooKeeper
      ? known(null, 'a ZooKeeper disk has no cluster id')
      : getKafkaClusterId(disk, state, why, by),
    ...(isZooKeeper && disk !== undefined && disk.zxid !== null ? { zxid: disk.zxid } : {}),
    ...omitUndefined({
      fileSystem: disk?.fileSystem,
      metadata: kafkaState?.metadata,
      partitionFolders: kafkaState?.partitionFolders,
      zooKeeperFormat: kafkaState?.zooKeeperFormat,
    }),
    backing,
  }
}

/** Returns whether a disk has the files that mark it as a node's: meta.properties, or ZooKeeper's folder. */
const hasIdentity = ({ meta, zooKeeper }: PodDisk): boolean => meta !== null || zooKeeper !== null

const listDiskPaths = (disks: Known<readonly PodDisk[]>, predicate: (disk: PodDisk) => boolean): readonly string[] =>
  disks.known ? disks.value.filter(predicate).map(({ path }) => path) : []

/**
 * Returns the volumes that have the node's data. If some mounts have meta.properties or ZooKeeper's files, only those
 * and the unreadable claims count, because every log directory has that file. Otherwise all claims count.
 */
export const buildPodVolumes = (
  entry: ExpectedPod,
  disks: Known<readonly PodDisk[]>,
  snapshot: KubeSnapshot,
  namespace: string,
): readonly NodeVolume[] => {
  const [pathsWithIdentity, unreadablePaths] = [
    listDiskPaths(disks, hasIdentity),
    listDiskPaths(disks, ({ readable }) => !readable),
  ]
  const dataMounts = listDataMounts(entry).filter(
    ({ claim, path }) =>
      pathsWithIdentity.includes(path) ||
      (claim !== null && (pathsWithIdentity.length === 0 || unreadablePaths.includes(path))),
  )

  const contents = disks.known ? disks.value.flatMap(({ zooKeeper }) => zooKeeper ?? []) : []
  const context = { disks, kafka: getKafkaDiskStates(entry, dataMounts, disks, snapshot), contents, snapshot }
  const isJbodController = entry.strimzi !== undefined && entry.roles.includes('controller') && dataMounts.length > 1
  const metadataDir = isJbodController ? getContainerEnv(entry.container, 'KAFKA_METADATA_LOG_DIR') : undefined

  return dataMounts.map((mount) => {
    const backing = mount.claim === null ? null : getClaimBacking(entry, mount.claim, namespace, snapshot)
    const volume = buildVolume(mount, entry.roles.includes('zookeeper'), context, backing)
    const state = mentionReleasedVolumes(volume.state, backing, namespace, snapshot)
    // A controller that has lost the volume of its metadata log would vote without a log, whatever its other volumes
    // have.
    const hasLostLog = metadataDir?.startsWith(`${mount.path}/`) && isKnownAs(state, 'gone')
    return { ...volume, state, ...(hasLostLog && { metadata: false }) }
  })
}
