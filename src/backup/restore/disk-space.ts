// Checks for each broker whether its disks have space for the records that a restore still has to write. One full disk
// stops a partition, even if the other brokers have space. If kdr cannot see the size of a disk, it adds a note and
// does not refuse. All functions are pure.
//
// Brokers count as sharing a disk only if the platform proves it, because the fresh disks of a rebuild have equal sizes
// too. Other shared disks show during the load (space-watch.ts).

import { compact, sumBy } from '../../collections.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { isKnownAs, valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import type { NodeVolume } from '../../model/node.ts'
import type { LogDir, Survey } from '../../model/survey.ts'
import { formatBytes, MIB, plural } from '../../units.ts'

export interface BrokerFreeSpace {
  readonly broker: number
  /** The free space of all its log directories, or null if unknown. */
  readonly freeBytes: number | null
  /** The part of `freeBytes` that is on each file system which the platform has identified. */
  readonly fileSystems?: ReadonlyMap<string, number>
}

type DiskSize = Pick<LogDir, 'usableBytes' | 'totalBytes'>
type IdentifiedDir = LogDir & { readonly fileSystem?: string | undefined }

/** The free space of one disk may differ this much between two requests, because of writes. */
const FREE_SPACE_JITTER_BYTES = 16 * MIB

/** Whether two directories report the same space, as those on one disk do (KIP-827). Equal disks do so too. */
export const hasSameSpace = (a: DiskSize, b: DiskSize): boolean =>
  a.totalBytes !== null &&
  a.totalBytes === b.totalBytes &&
  Math.abs((a.usableBytes ?? 0) - (b.usableBytes ?? 0)) <= FREE_SPACE_JITTER_BYTES

/** Whether two directories of one broker count as one disk. Without the platform's word, equal ones do. */
const isSameDisk = (a: IdentifiedDir, b: IdentifiedDir): boolean =>
  a.fileSystem === undefined || b.fileSystem === undefined ? hasSameSpace(a, b) : a.fileSystem === b.fileSystem

/**
 * Returns the free space in all log directories of a broker, which is null if one does not report it. Failed
 * directories do not count, and neither do cordoned ones beside others, because they get no new replica. With the key `totalBytes`, the result is the space once the disks are empty.
 */
export const measureBrokerSpace = (
  broker: number,
  dirs: readonly IdentifiedDir[],
  key: keyof DiskSize = 'usableBytes',
): BrokerFreeSpace => {
  const online = dirs.filter(({ error }) => error === null)
  const open = online.every(({ isCordoned }) => isCordoned) ? online : online.filter(({ isCordoned }) => !isCordoned)
  const disks = open.filter((dir, at) => !open.slice(0, at).some((other) => isSameDisk(dir, other)))
  if (disks.some((disk) => disk[key] === null)) return { broker, freeBytes: null }
  const fileSystems = new Map<string, number>()
  for (const disk of disks) if (disk.fileSystem !== undefined) fileSystems.set(disk.fileSystem, disk[key] ?? 0)
  return { broker, freeBytes: sumBy(disks, (disk) => disk[key] ?? 0), fileSystems }
}

/** Returns the file system of the volume that has this directory. Another size shows a further mount in between. */
const findFileSystem = (dir: LogDir, volumes: readonly NodeVolume[]): string | undefined =>
  volumes.find(
    ({ path, totalBytes }) =>
      `${dir.path}/`.startsWith(path.replace(/\/*$/, '/')) &&
      totalBytes.known &&
      Math.abs(totalBytes.value - (dir.totalBytes ?? 0)) <= FREE_SPACE_JITTER_BYTES,
  )?.fileSystem

/** Returns the space that each broker reports. */
export const listReportedSpace = (
  { brokers, members }: Survey,
  key: keyof DiskSize = 'usableBytes',
): readonly BrokerFreeSpace[] =>
  valueOrSafeChoice(brokers, []).map(({ id, member, logDirs }) => {
    if (!logDirs.known) return { broker: id, freeBytes: null }
    const volumes = valueOrSafeChoice(members, []).find(({ name }) => isKnownAs(member, name))?.volumes ?? []
    const dirs = logDirs.value.map((dir) => ({ ...dir, fileSystem: findFileSystem(dir, volumes) }))
    return measureBrokerSpace(id, dirs, key)
  })

/** Returns the space that the brokers would have after a complete loss, on disks like the present ones. */
export const predictEmptyDisks = (now: Survey): readonly BrokerFreeSpace[] => {
  const reportedByKafka = listReportedSpace(now, 'totalBytes')
  if (reportedByKafka.length > 0 && reportedByKafka.every(({ freeBytes }) => freeBytes !== null)) return reportedByKafka

  // Kafka does not report the size of every disk, so use the volumes that the platform shows for each broker. The free
  // space of a blank volume, which has no Kafka data, is all that the broker can use.
  return valueOrSafeChoice(now.members, [])
    .filter(({ roles }) => roles.includes('broker'))
    .map(({ id, volumes }, at) => {
      const dirs = volumes.map(({ path, state, usableBytes, totalBytes, fileSystem }) => ({
        path,
        fileSystem,
        error: null,
        usableBytes: valueOrSafeChoice(usableBytes, null),
        totalBytes: valueOrSafeChoice(isKnownAs(state, 'blank') ? usableBytes : totalBytes, null),
      }))
      const broker = valueForDisplay(id, at + 1)
      return dirs.length === 0 ? { broker, freeBytes: null } : measureBrokerSpace(broker, dirs, 'totalBytes')
    })
}

/** One broker, or several that share a file system, with the space that they have together. */
interface SpacePool {
  readonly brokers: readonly number[]
  readonly freeBytes: number | null
}

/** Adds up the space of these brokers, and counts each file system once. */
const toSpacePool = (disks: readonly BrokerFreeSpace[]): SpacePool => {
  const brokers = disks.map(({ broker }) => broker).sort((a, b) => a - b)
  if (disks.some(({ freeBytes }) => freeBytes === null)) return { brokers, freeBytes: null }
  const identified = disks.flatMap(({ fileSystems }) => [...(fileSystems ?? [])])
  const repeated = sumBy(identified, ([, bytes]) => bytes) - sumBy([...new Map(identified)], ([, bytes]) => bytes)
  return { brokers, freeBytes: sumBy(disks, ({ freeBytes }) => freeBytes ?? 0) - repeated }
}

/** Puts each broker into one pool, together with all brokers with which it shares a file system. */
const listSpacePools = (disks: readonly BrokerFreeSpace[]): readonly SpacePool[] => {
  let groups: (readonly BrokerFreeSpace[])[] = []
  for (const disk of disks) {
    const ids = [...(disk.fileSystems?.keys() ?? [])]
    const sharing = groups.filter((group) => group.some(({ fileSystems }) => ids.some((id) => fileSystems?.has(id))))
    groups = [...groups.filter((group) => !sharing.includes(group)), [...sharing.flat(), disk]]
  }
  return groups.map(toSpacePool)
}

export interface PartitionSpaceNeed {
  /** The bytes to write, for one copy. */
  readonly bytes: number
  readonly replicationFactor: number
  /** The brokers with its replicas, or null if the topic does not exist yet and Kafka will choose them. */
  readonly replicas: readonly number[] | null
  /**
   * Whether kdr deletes the existing topic first. If so, this partition never causes a refusal, because kdr does not
   * know how much space the deletion frees.
   */
  readonly replaced: boolean
  /** The measured size of one replica of a partition with this name, which kdr deletes first. */
  readonly freedBytes?: number | undefined
}

interface RestoreSpaceInput {
  readonly needs: readonly PartitionSpaceNeed[]
  /** The free space of each broker, or null if kdr could see no broker. */
  readonly disks: readonly BrokerFreeSpace[] | null
  /** The number of topics that kdr deletes first. */
  readonly deleted: number
}

interface RestoreSpaceVerdict {
  readonly notes: readonly string[]
  /** Why the space is too small for any placement of the replicas, or null if it is not. */
  readonly refused: string | null
}

const sumNeeds = (needs: readonly PartitionSpaceNeed[], of: (need: PartitionSpaceNeed) => number): number =>
  Math.round(sumBy(needs, of))

/**
 * Returns how many bytes a pool will get: `certain` whatever Kafka's placement of new replicas, and `even` if Kafka
 * spreads them evenly over all brokers.
 */
const computePoolShare = (needs: readonly PartitionSpaceNeed[], { brokers }: SpacePool, brokerCount: number) => {
  const sumShare = (countNew: (copies: number) => number) =>
    sumNeeds(needs, ({ bytes, replicas, replicationFactor }) => {
      const placed = replicas?.filter((id) => brokers.includes(id)).length
      return bytes * (placed ?? countNew(Math.min(replicationFactor, brokerCount)))
    })
  return {
    certain: sumShare((copies) => Math.max(0, copies - (brokerCount - brokers.length))),
    even: sumShare((copies) => (copies * brokers.length) / brokerCount),
  }
}

const computeReplicatedBytes = ({ bytes, replicationFactor, replicas }: PartitionSpaceNeed): number =>
  bytes * (replicas?.length ?? replicationFactor)

const describePoolSpace = ({ brokers }: SpacePool, freeBytes: number): string =>
  `${brokers.length === 1 ? '' : 'the shared disk of '}${nameBrokers(brokers)} has ${formatBytes(freeBytes)} free`

/** Returns the pools with too little space, one line each. */
const describeShortages = (
  needs: readonly PartitionSpaceNeed[],
  disks: readonly BrokerFreeSpace[],
): readonly string[] => {
  const describe = (pool: SpacePool): readonly string[] => {
    const { certain } = computePoolShare(needs, pool, disks.length)
    return pool.freeBytes !== null && certain > pool.freeBytes
      ? [`${describePoolSpace(pool, pool.freeBytes)} but needs ${formatBytes(certain)}`]
      : []
  }
  const shortPools = listSpacePools(disks).flatMap(describe)
  // In a pool with several disks, a single broker may reach too few of them.
  const short = shortPools.length > 0 ? shortPools : disks.flatMap((disk) => describe(toSpacePool([disk])))
  const free = toSpacePool(disks).freeBytes
  return short.length === 0 && free !== null && sumNeeds(needs, computeReplicatedBytes) > free
    ? [`all brokers together have ${formatBytes(free)} free`]
    : short
}

/** Returns one line for each pool that has space for its certain share, but not for an even share. */
const describeLikelyShortages = (
  needs: readonly PartitionSpaceNeed[],
  disks: readonly BrokerFreeSpace[],
): readonly string[] =>
  listSpacePools(disks).flatMap((pool) => {
    const { freeBytes } = pool
    const { certain, even } = computePoolShare(needs, pool, disks.length)
    return freeBytes !== null && certain <= freeBytes && even > freeBytes
      ? [`${describePoolSpace(pool, freeBytes)}, but would need ${formatBytes(even)} with evenly spread replicas`]
      : []
  })

const formatNeededSpace = (needs: readonly PartitionSpaceNeed[]): string =>
  `about ${formatBytes(sumNeeds(needs, computeReplicatedBytes))} on the brokers' disks`

/** Refuses a restore that cannot fit, and returns notes about one that may not. */
export const checkRestoreDiskSpace = ({ needs, disks, deleted }: RestoreSpaceInput): RestoreSpaceVerdict => {
  const needed = `the restore needs ${formatNeededSpace(needs)}`
  if (disks === null || disks.length === 0) return { notes: [`${needed}; the free space is unknown`], refused: null }

  const notReplaced = needs
    .filter(({ replaced }) => !replaced)
    .map((need) => ({ ...need, bytes: need.bytes - (need.freedBytes ?? 0) }))
  const shortages = describeShortages(notReplaced, disks)
  if (shortages.length > 0) {
    const prefix = deleted === 0 ? 'the restore needs' : 'without the topics that kdr deletes first, the restore needs'
    return { notes: [], refused: `${prefix} ${formatNeededSpace(notReplaced)}: ${shortages.join('; ')}` }
  }

  const unknownBrokers = disks.filter(({ freeBytes }) => freeBytes === null).map(({ broker }) => broker)
  const free = toSpacePool(disks).freeBytes
  return {
    notes: compact([
      free !== null
        ? `${needed}, of ${formatBytes(free)} free`
        : `${needed}; the free space of ${nameBrokers(unknownBrokers)} is unknown`,
      deleted !== 0 && `kdr deletes ${plural(deleted, 'topic')} first; this may free more space`,
      ...describeLikelyShortages(needs, disks),
      ...describeShortages(needs, disks),
    ]),
    refused: null,
  }
}
