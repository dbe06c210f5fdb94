// Checks for each broker whether its disks have space for the records that a restore still has to write. One full disk
// stops a partition, even if the other brokers have space. If kdr cannot see the size of a disk, it adds a note and
// does not refuse. All functions are pure.

import { compact, sumBy } from '../../collections.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { isKnownAs, valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import type { LogDir, Survey } from '../../model/survey.ts'
import { formatBytes, MIB, plural } from '../../units.ts'

export interface BrokerFreeSpace {
  readonly broker: number
  /** The free space of all its log directories, or null if unknown. */
  readonly freeBytes: number | null
}

/** The free space of one disk may differ this much between two requests, because of writes. */
const FREE_SPACE_JITTER_BYTES = 16 * MIB

const isSameDisk = (a: LogDir, b: LogDir): boolean =>
  a.totalBytes !== null &&
  a.totalBytes === b.totalBytes &&
  Math.abs((a.usableBytes ?? 0) - (b.usableBytes ?? 0)) <= FREE_SPACE_JITTER_BYTES

/**
 * Returns the free space in all log directories of a broker, or null if one does not report it. Directories on one disk
 * each report the space of the whole disk (KIP-827), so kdr counts equal ones once. Failed directories do not count.
 * With the key `totalBytes`, the result is the space once the disks are empty.
 */
export const computeLogDirFreeBytes = (
  dirs: readonly LogDir[],
  key: 'usableBytes' | 'totalBytes' = 'usableBytes',
): number | null => {
  const online = dirs.filter(({ error }) => error === null)
  const disks = online.filter((dir, at) => !online.slice(0, at).some((other) => isSameDisk(dir, other)))
  return disks.reduce<number | null>(
    (sum, { [key]: bytes }) => (sum === null || bytes === null ? null : sum + bytes),
    0,
  )
}

/** Returns the space that the brokers would have after a complete loss, on disks like the present ones. */
export const predictEmptyDisks = ({ brokers, members }: Survey): readonly BrokerFreeSpace[] => {
  const reportedByKafka = valueOrSafeChoice(brokers, []).map(({ id, logDirs }) => ({
    broker: id,
    freeBytes: logDirs.known ? computeLogDirFreeBytes(logDirs.value, 'totalBytes') : null,
  }))
  if (reportedByKafka.length > 0 && reportedByKafka.every(({ freeBytes }) => freeBytes !== null)) return reportedByKafka

  // Kafka does not report the size of every disk, so use the volumes that the platform shows for each broker. The free
  // space of a blank volume, which has no Kafka data, is all that the broker can use.
  return valueOrSafeChoice(members, [])
    .filter(({ roles }) => roles.includes('broker'))
    .map(({ id, volumes }, at) => {
      const dirs = volumes.map(({ path, state, usableBytes, totalBytes }) => ({
        path,
        error: null,
        usableBytes: valueOrSafeChoice(usableBytes, null),
        totalBytes: valueOrSafeChoice(isKnownAs(state, 'blank') ? usableBytes : totalBytes, null),
      }))
      return {
        broker: valueForDisplay(id, at + 1),
        freeBytes: dirs.length === 0 ? null : computeLogDirFreeBytes(dirs, 'totalBytes'),
      }
    })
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
 * Returns how many bytes a broker will get: `certain` whatever Kafka's placement of new replicas, and `even` if Kafka
 * spreads them evenly.
 */
const computeBrokerShare = (needs: readonly PartitionSpaceNeed[], broker: number, brokers: number) => {
  const placed = (need: PartitionSpaceNeed): boolean => need.replicas?.includes(broker) === true
  const certain = sumNeeds(needs, (need) =>
    placed(need) || (need.replicas === null && need.replicationFactor >= brokers) ? need.bytes : 0,
  )
  const even = sumNeeds(needs, (need) => {
    if (placed(need)) return need.bytes
    return need.replicas === null ? (need.bytes * Math.min(need.replicationFactor, brokers)) / brokers : 0
  })
  return { certain, even }
}

const computeReplicatedBytes = ({ bytes, replicationFactor, replicas }: PartitionSpaceNeed): number =>
  bytes * (replicas?.length ?? replicationFactor)

/** Returns the brokers with too little space, one line each. */
const describeShortages = (
  needs: readonly PartitionSpaceNeed[],
  disks: readonly BrokerFreeSpace[],
): readonly string[] => {
  const short = disks.flatMap(({ broker, freeBytes }) => {
    const { certain } = computeBrokerShare(needs, broker, disks.length)
    return freeBytes !== null && certain > freeBytes
      ? [`broker ${broker} has ${formatBytes(freeBytes)} free but needs ${formatBytes(certain)}`]
      : []
  })
  const free = sumBy(disks, ({ freeBytes }) => freeBytes ?? Number.POSITIVE_INFINITY)
  return short.length === 0 && sumNeeds(needs, computeReplicatedBytes) > free
    ? [`all brokers together have ${formatBytes(free)} free`]
    : short
}

/** Returns one line for each broker that has space for its certain share, but not for an even share. */
const describeLikelyShortages = (
  needs: readonly PartitionSpaceNeed[],
  disks: readonly BrokerFreeSpace[],
): readonly string[] =>
  disks.flatMap(({ broker, freeBytes }) => {
    const { certain, even } = computeBrokerShare(needs, broker, disks.length)
    const likelyShort = freeBytes !== null && certain <= freeBytes && even > freeBytes
    if (!likelyShort) return []
    const [free, needed] = [formatBytes(freeBytes), formatBytes(even)]
    return [`broker ${broker} has ${free} free, but would need ${needed} with evenly spread replicas`]
  })

const formatNeededSpace = (needs: readonly PartitionSpaceNeed[]): string =>
  `about ${formatBytes(sumNeeds(needs, computeReplicatedBytes))} on the brokers' disks`

/** Refuses a restore that cannot fit, and returns notes about one that may not. */
export const checkRestoreDiskSpace = ({ needs, disks, deleted }: RestoreSpaceInput): RestoreSpaceVerdict => {
  const needed = `the restore needs ${formatNeededSpace(needs)}`
  if (disks === null || disks.length === 0) return { notes: [`${needed}; the free space is unknown`], refused: null }

  const notReplaced = needs.filter(({ replaced }) => !replaced)
  const shortages = describeShortages(notReplaced, disks)
  if (shortages.length > 0) {
    const prefix = deleted === 0 ? 'the restore needs' : 'without the topics that kdr deletes first, the restore needs'
    return { notes: [], refused: `${prefix} ${formatNeededSpace(notReplaced)}: ${shortages.join('; ')}` }
  }

  const unknownBrokers = disks.filter(({ freeBytes }) => freeBytes === null).map(({ broker }) => broker)
  const free = sumBy(disks, ({ freeBytes }) => freeBytes ?? 0)
  return {
    notes: compact([
      unknownBrokers.length === 0
        ? `${needed}, of ${formatBytes(free)} free`
        : `${needed}; the free space of ${nameBrokers(unknownBrokers)} is unknown`,
      deleted !== 0 && `kdr deletes ${plural(deleted, 'topic')} first; this may free more space`,
      ...describeLikelyShortages(needs, disks),
      ...describeShortages(needs, disks),
    ]),
    refused: null,
  }
}
