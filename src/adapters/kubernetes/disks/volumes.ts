// A node's volumes: while it runs, what its disks say; otherwise, the state of its claims and their
// volumes. Only a claim that is proven absent makes a volume `gone`.
import { type Known, known, unknown } from '../../../model/known.ts'
import type { Backing, Volume } from '../../../model/member.ts'
import { type DiskState, type KafkaDir, kafkaDisks, METADATA_LOG, unusedZooKeeper, type ZooKeeperContent, zooKeeperState } from '../../../model/quorum-disk.ts'
import { envOf } from '../read/roles.ts'
import type { Entry } from '../read/roster.ts'
import type { Snapshot } from '../read/snapshot.ts'
import { backingOf, type Mount, mountsOf, withReleased } from './claims.ts'
import type { Disk } from './disk.ts'

interface Look {
  readonly disks: Known<readonly Disk[]>
  /** For brokers and controllers, by mount path: the state of each directory, judged together with the others. */
  readonly kafka: ReadonlyMap<string, DiskState>
  /** What is on each disk of this ZooKeeper server. */
  readonly contents: readonly ZooKeeperContent[]
  readonly snapshot: Snapshot
}

const namesOn = ({ meta, metadataLog, entries }: Disk): readonly string[] => [
  ...(meta === null ? [] : ['meta.properties']),
  ...(metadataLog ? [METADATA_LOG] : []),
  ...entries,
]

const under = (path: string, mounts: readonly Mount[]): string | null =>
  mounts
    .map((mount) => mount.path)
    .filter((mount) => path === mount || path.startsWith(`${mount}/`))
    .sort((a, b) => b.length - a.length)[0] ?? null

const PROVISIONER = 'pv.kubernetes.io/provisioned-by'
/** sig-storage-local-static-provisioner: it finds disks that an administrator has mounted, and creates no folders. */
const FINDS_ONLY = /^local-volume-provisioner/

/**
 * Whether an empty folder proves an empty disk. A claim is a disk of its own, except a volume that is a place
 * on a Kubernetes node and was not created for the claim: after a reboot, that may be the empty mount point
 * of an unmounted disk. Without permission to list volumes, kdr cannot tell. A controller's folder counts as
 * its own disk in any case: its image would format the folder, and no controller may start on that.
 */
const isOwn = (name: string | null, roles: Entry['roles'], { claims, volumes }: Snapshot): boolean => {
  if (name === null || roles.includes('controller')) return name !== null
  if (!volumes.known) return false
  const claim = claims.known ? claims.value.find(({ metadata }) => metadata?.name === name) : undefined
  const volume = volumes.value.find(({ metadata }) => metadata?.name === claim?.spec?.volumeName)
  const provisioner = volume?.metadata?.annotations?.[PROVISIONER]
  const onNode = volume?.spec?.local !== undefined || volume?.spec?.hostPath !== undefined
  return !onNode || (provisioner !== undefined && !FINDS_ONLY.test(provisioner))
}

const zooKeeperOnDisk = (disk: Disk, claim: string | null, { contents, snapshot }: Look, by: string): Volume['state'] => {
  if (!disk.readable) return unknown('kdr cannot list it', by)
  if (disk.zooKeeper !== null) return zooKeeperState(disk.zooKeeper, contents, by)
  return unusedZooKeeper({ path: disk.path, names: disk.entries, own: isOwn(claim, ['zookeeper'], snapshot) }, by)
}

/** The directory with the controllers' log, where no variable names it: the one with the log, else one that kdr cannot read. */
const logIsIn = (dirs: readonly KafkaDir[]): string | null =>
  (dirs.find(({ names }) => names?.includes(METADATA_LOG)) ?? dirs.find(({ unread }) => unread !== undefined))?.path ?? null

const kafkaOnDisks = (
  { roles, container }: Entry,
  mounts: readonly Mount[],
  disks: Known<readonly Disk[]>,
  snapshot: Snapshot,
): ReadonlyMap<string, DiskState> => {
  if (!disks.known || roles.includes('zookeeper')) return new Map()
  const said = envOf(container, 'KAFKA_LOG_DIRS', 'KAFKA_CFG_LOG_DIRS')
  const order = (said ?? '').split(',').map((path) => under(path.trim(), mounts))
  const metadata = envOf(container, 'KAFKA_METADATA_LOG_DIR', 'KAFKA_CFG_METADATA_LOG_DIR')
  const dirs = mounts
    .flatMap(({ path, claim }): KafkaDir[] => {
      const disk = disks.value.find((each) => each.path === path)
      if (disk === undefined) return []
      return [{ path, own: isOwn(claim, roles, snapshot), ...(disk.readable ? { names: namesOn(disk) } : { names: null, unread: 'kdr cannot list it' }) }]
    })
    .sort((a, b) => order.indexOf(a.path) - order.indexOf(b.path))
  const metadataDir = metadata !== undefined ? under(metadata, mounts) : said === undefined ? logIsIn(dirs) : null
  const states = kafkaDisks({ roles, metadataDir }, dirs, disks.by)
  return new Map(dirs.flatMap(({ path }, at) => (states[at] === undefined ? [] : [[path, states[at]] as const])))
}

const LIST = 'let kdr list persistentvolumes: kdr doctor prints the Role that is missing'

/** Without its claim, the data may still exist on a volume that was kept: kdr needs permission to list volumes to tell. */
const byBacking = (backing: Backing | null, why: string, { volumes }: Snapshot): Volume['state'] => {
  if (backing?.phase === 'Missing' && !volumes.known)
    return unknown(`there is no such volume claim, and kdr cannot see whether its volume was kept: ${volumes.why}`, volumes.by, LIST)
  if (backing?.phase === 'Missing' || backing?.phase === 'Released') return known('gone', 'PersistentVolumeClaims: there is no such volume claim')
  if (backing?.phase === 'Lost') return known('gone', 'PersistentVolumeClaims: it is Lost: its volume no longer exists')
  return unknown(why, 'reading its disk')
}

const bytes = (value: number | null | undefined, why: string, by: string): Known<number> => (value == null ? unknown(why, by) : known(value, by))

const volumeOf = (mount: Mount, isZooKeeper: boolean, look: Look, backing: Backing | null): Volume => {
  const { disks, kafka, snapshot } = look
  const disk = disks.known ? disks.value.find(({ path }) => path === mount.path) : undefined
  const why = disks.known ? 'kdr did not read this disk' : disks.why
  const judged = kafka.get(mount.path)
  const state =
    disk === undefined
      ? byBacking(backing, why, snapshot)
      : isZooKeeper
        ? zooKeeperOnDisk(disk, mount.claim, look, disks.by)
        : (judged?.state ?? unknown(why, disks.by))
  const clusterId = disk?.meta?.get('cluster.id')
  const { name, path } = mount
  const by = disks.by
  const intact = state.known && state.value === 'intact'
  return {
    name,
    path,
    state,
    usableBytes: bytes(disk?.usableBytes, why, by),
    totalBytes: bytes(disk?.totalBytes, why, by),
    clusterId: isZooKeeper
      ? known(null, 'a ZooKeeper disk has no cluster id')
      : clusterId !== undefined
        ? known(clusterId, by)
        : !state.known || intact
          ? unknown(intact ? 'its meta.properties has no cluster.id' : why, by)
          : known(null, state.by),
    ...(isZooKeeper && disk !== undefined && disk.zxid !== null ? { zxid: disk.zxid } : {}),
    ...(judged?.metadata === undefined ? {} : { metadata: judged.metadata }),
    ...(judged?.partitionFolder === undefined ? {} : { partitionFolder: judged.partitionFolder }),
    backing,
  }
}

const hasIdentity = ({ meta, zooKeeper }: Disk): boolean => meta !== null || zooKeeper !== null

const pathsOf = (disks: Known<readonly Disk[]>, which: (disk: Disk) => boolean): readonly string[] =>
  disks.known ? disks.value.filter(which).map(({ path }) => path) : []

/**
 * The volumes with the node's data. Where one of several has meta.properties, others with other files are not log
 * directories, because all log directories have it. A volume that ends with its pod counts only if it has meta.properties.
 */
export const volumesOf = (entry: Entry, disks: Known<readonly Disk[]>, snapshot: Snapshot, namespace: string): readonly Volume[] => {
  const [identified, unreadable] = [pathsOf(disks, hasIdentity), pathsOf(disks, ({ readable }) => !readable)]
  const relevant = mountsOf(entry).filter(
    ({ claim, path }) => identified.includes(path) || (claim !== null && (identified.length === 0 || unreadable.includes(path))),
  )
  const contents = disks.known ? disks.value.flatMap(({ zooKeeper }) => zooKeeper ?? []) : []
  const look = { disks, kafka: kafkaOnDisks(entry, relevant, disks, snapshot), contents, snapshot }
  return relevant.map((mount) => {
    const backing = mount.claim === null ? null : backingOf(mount.claim, namespace, snapshot)
    const volume = volumeOf(mount, entry.roles.includes('zookeeper'), look, backing)
    return { ...volume, state: withReleased(volume.state, backing, namespace, snapshot) }
  })
}
