// The checks before a start, which are the same for a broker, a controller and a ZooKeeper server. An obstacle is a
// condition that kdr has measured just now, and on which the node would exit or do harm. kdr starts no node against
// one.
//
// A cause that only an old log shows is no obstacle, because it may be gone. kdr then tries the start, and prints the
// cure if it fails (cures.ts).

import { advise, shellLine } from '../../model/advice.ts'
import { hasDataInSubfolder, isDiskFull, mayBeUnmounted } from '../../model/disks.ts'
import { shellQuote } from '../../model/escaping.ts'
import { isKnownAs, listKnownValues, valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, type NodeVolume, runsWithoutImages, type WaitingCode } from '../../model/node.ts'
import type { Survey, SurveyedBroker } from '../../model/survey.ts'
import { formatBytes } from '../../units.ts'
import { SERVER_LIST_ADVICE, wouldRunStandalone } from '../quorum/split.ts'
import { listLogDirSizes, listVolumeSizes } from '../survey-views.ts'
import { findLastingObstacle, type StartObstacle } from './pod-obstacles.ts'
import { findSharedIdObstacle } from './shared-id.ts'
import { findKraftObstacle } from './zookeeper-disk.ts'

/** The conditions on a machine that the platform reports, each with its cure. */
const MACHINE_OBSTACLES: Readonly<Partial<Record<WaitingCode, Pick<StartObstacle, 'kind' | 'cure'>>>> = {
  PortInUse: {
    kind: 'fatal-start-up',
    cure: 'find the process that uses the port (another incarnation of this node may still run), then run this again',
  },
  DirectoryInUse: {
    kind: 'volume',
    cure: 'end the process that uses the directory, unless it is this node, then run this again',
  },
  DiskStalled: {
    kind: 'volume',
    cure: 'its disk has most likely stalled: repair it (see dmesg and the storage system), then run this again',
  },
  ReadOnly: {
    kind: 'volume',
    cure: 'check dmesg, because a file system becomes read-only after disk errors; mount it writable, then run this again',
  },
  Masked: {
    kind: 'fatal-start-up',
    cure: 'find out why it was masked; run sudo systemctl unmask with its name on that host, then run this again',
  },
  NoPermission: {
    kind: 'volume',
    cure: 'run kdr as the user that runs the node, or repair the owner of the directory',
  },
}

export const findMachineObstacle = ({ waiting }: ClusterNode): StartObstacle | null => {
  if (!waiting.known || waiting.value === null) return null
  const obstacle = MACHINE_OBSTACLES[waiting.value.reason]
  return obstacle === undefined ? null : { ...obstacle, because: waiting.value.message, by: waiting.by }
}

/** Says how to make room on the disk of this node. */
export const adviseOnFullDisk = ({ roles }: Pick<ClusterNode, 'roles'>): string =>
  roles.includes('zookeeper')
    ? 'add disk space, or remove old snapshots with zkCleanup.sh and set autopurge.purgeInterval ' +
      '(never delete the newest snapshot or the transaction logs after it)'
    : 'free or add disk space first (never delete segments by hand)'

const REMOUNT_ADVICE = 'check its disk for errors and mount it for writing, then run this again'

/** Finds a disk that is full or mounted read-only. A `runningBroker` adds the sizes that it reports itself. */
export const findDiskObstacle = (node: ClusterNode, runningBroker?: SurveyedBroker): StartObstacle | null => {
  const readOnly = node.volumes.find((volume) => volume.readOnly === true)
  if (readOnly !== undefined) {
    const because = `${readOnly.path} is mounted read-only`
    return { kind: 'volume', because, cure: REMOUNT_ADVICE, by: readOnly.usableBytes.by }
  }

  const sizes = [...listVolumeSizes(node), ...listLogDirSizes(runningBroker)]
  const full = sizes.find(({ usable, total }) => isDiskFull(usable, total))
  if (full === undefined) return null
  const because = `${full.path} has ${formatBytes(full.usable ?? 0)} left (${full.by})`
  return { kind: 'disk-full', because, cure: `${adviseOnFullDisk(node)}, then run this again`, by: full.by }
}

export const SUBFOLDER_ADVICE = 'correct log.dirs or the mount, and do not format the disk'

/** Finds a directory whose data is one level too deep. Kafka exits at a folder that is not that of a partition. */
export const findSubfolderObstacle = ({ volumes }: ClusterNode): StartObstacle | null => {
  const { path, state } = volumes.find((volume) => hasDataInSubfolder(volume.state)) ?? {}
  if (state === undefined || state.known) return null
  const because = `the data in ${path} is one level too deep: ${state.why}`
  return { kind: 'fatal-start-up', because, cure: `${SUBFOLDER_ADVICE}; then run this again`, by: state.by }
}

/** Lists the ids in the lines `server.N` of a ZooKeeper server's settings, each with its host. */
const listConfiguredServers = ({ configured }: ClusterNode) => {
  const servers = configured?.known === true ? (configured.value['servers'] ?? '') : ''
  return [...servers.matchAll(/server\.(\d+)=([^\s:]+)/g)].map(([, id, host]) => ({ id: Number(id), host }))
}

/** Returns the id that this server must have: the only one that is free, or the only free one on its host. */
const inferServerId = (now: Survey, node: ClusterNode): number | undefined => {
  const servers = valueForDisplay(now.members, []).filter(({ roles }) => roles.includes('zookeeper'))
  const taken = listKnownValues(servers.map(({ id }) => id))
  const free = listConfiguredServers(node).filter(({ id }) => !taken.includes(id))
  const onHost = free.filter(({ host }) => node.addresses.some((address) => address.startsWith(`${host}:`)))
  return [free, onHost].find(({ length }) => length === 1)?.[0]?.id
}

const isEmptyOrMissing = ({ state }: NodeVolume): boolean =>
  mayBeUnmounted(state) || isKnownAs(state, 'blank') || isKnownAs(state, 'gone')

/**
 * Whether a ZooKeeper server lacks its file `myid`. Container images write that file at each start, so there only the
 * log of a failed start proves it. A standalone server needs none.
 */
const lacksMyid = ({ target }: Survey, node: ClusterNode): boolean => {
  if (!node.roles.includes('zookeeper') || node.id.known) return false
  if (!node.volumes.every(({ state }) => state.known || mayBeUnmounted(state))) return false
  if (valueOrSafeChoice(node.signals, []).some(({ kind }) => kind === 'no-myid')) return true
  return runsWithoutImages(target) && listConfiguredServers(node).length > 1 && node.volumes.every(isEmptyOrMissing)
}

const findMyidObstacle = (now: Survey, node: ClusterNode): StartObstacle | null => {
  const [dataDir] = node.volumes
  if (dataDir === undefined || !lacksMyid(now, node)) return null
  const [path, id] = [`${dataDir.path}/myid`, inferServerId(now, node)]
  const mount = mayBeUnmounted(dataDir.state) ? `mount the disk of ${node.name}. If it is lost, ` : ''
  const what = id === undefined ? `the N of the line server.N that names ${node.name}` : `the id of ${node.name}`
  const command = `mkdir -p ${shellQuote(dataDir.path)} && echo ${id ?? 'N'} > ${shellQuote(path)}`
  const cure = advise`${mount}write ${what} to that file: ${shellLine(command)}`
  return { kind: 'no-identity', because: `${path} is missing`, cure, by: node.id.by }
}

export const findStandaloneObstacle = (now: Survey, node: ClusterNode): StartObstacle | null => {
  if (node.configured === undefined || !wouldRunStandalone(now, node)) return null
  const { by } = node.configured
  const because = `its settings (${by}) name no other server, so it would run standalone and split ZooKeeper`
  return { kind: 'fatal-start-up', because, cure: `${SERVER_LIST_ADVICE}, then run this again`, by }
}

/** A recovery may replace a volume that keeps a pod from starting, so that is no reason to refuse it. */
const findPodObstacle = (now: Survey, node: ClusterNode): StartObstacle | null => {
  const obstacle = findLastingObstacle(now, node)
  return obstacle?.kind === 'volume' ? null : obstacle
}

/** Returns why a node that does not run would exit or do harm at its start, or null if kdr sees no such reason. */
export const findStartObstacle = (now: Survey, node: ClusterNode): StartObstacle | null =>
  isKnownAs(node.state, 'stopped') || isKnownAs(node.state, 'pending')
    ? (findKraftObstacle(now, node) ??
      findSharedIdObstacle(now, node) ??
      findMachineObstacle(node) ??
      findPodObstacle(now, node) ??
      findDiskObstacle(node) ??
      findSubfolderObstacle(node) ??
      findStandaloneObstacle(now, node) ??
      findMyidObstacle(now, node))
    : null
