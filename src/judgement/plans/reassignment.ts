// Plans the moves of replicas or leadership: away from lost brokers, off a full disk, and back to the preferred leader.
// The input is a survey.
import { compact } from '../../collections.ts'
import { listAllBrokerIds, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { isKnownTrue, known, valueOrSafeChoice } from '../../model/known.ts'
import {
  formatPartition,
  getEffectiveMinIsr,
  getTargetReplicas,
  listElectableReplicas,
  type OngoingReassignment,
  type PartitionRow,
  PartitionTable,
} from '../../model/partitions.ts'
import { findBrokerById, findBrokerNode, type Survey, type SurveyedBroker } from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import type { PartitionSize } from '../../ports/platform.ts'
import { describeFullDisk, getDiskSpaceStatus, isServingWithoutLogDir } from '../brokers/classify-failure.ts'
import { isBrokerUp } from '../brokers/status.ts'
import { isMeasured, listLogDirSizes, listVolumeSizes } from '../survey-views.ts'

export interface ReplicaMove {
  readonly topic: string
  readonly partition: number
  readonly before: readonly number[]
  readonly after: readonly number[]
}

interface ReassignmentPlan {
  readonly moves: readonly ReplicaMove[]
  /** Partitions that cannot move now, with the reason. */
  readonly stuck: readonly { readonly name: string; readonly because: string }[]
  /** Partitions without a leader that have no replica on another broker: there is nothing to copy. */
  readonly lost: readonly string[]
}

/** Kafka gives no new replica to a broker whose working log directories are all cordoned (KIP-1066). */
export const isBrokerCordoned = ({ logDirs }: SurveyedBroker): boolean => {
  // If the directories are unread, kdr may try this broker: Kafka itself refuses a cordoned one.
  const working = valueOrSafeChoice(logDirs, []).filter(({ error }) => error === null)
  return working.length > 0 && working.every(({ isCordoned }) => isCordoned)
}

export interface ReplicaPlacement {
  readonly racks: ReadonlyMap<number, string | null>
  /** The number of replicas on each broker. */
  readonly load: Map<number, number>
}

/**
 * Chooses the broker for a new replica, and counts that replica in `load`. Of the candidates that do not host the
 * partition yet, it prefers one on a new rack, then the one with the fewest replicas.
 */
export const placeReplica = (
  { racks, load }: ReplicaPlacement,
  candidates: Iterable<number>,
  kept: readonly number[],
): number | undefined => {
  const usedRacks = new Set(compact(kept.map((id) => racks.get(id))))
  const rackPenalty = (id: number): number => (usedRacks.has(racks.get(id) ?? '') ? 1 : 0)
  const [next] = [...candidates]
    .filter((id) => !kept.includes(id))
    .sort((a, b) => rackPenalty(a) - rackPenalty(b) || (load.get(a) ?? 0) - (load.get(b) ?? 0) || a - b)
  if (next !== undefined) load.set(next, (load.get(next) ?? 0) + 1)
  return next
}

/**
 * Returns the partition's replicas with a new broker in the position of each lost one, so that the preferred leader
 * stays the same. A position that no broker can take is dropped.
 */
export const replaceLostReplicas = (
  placement: ReplicaPlacement,
  { replicas }: Pick<PartitionRow, 'replicas'>,
  gone: readonly number[],
): readonly number[] => {
  const hosts = replicas.filter((id) => !gone.includes(id))
  return replicas.flatMap((id) => {
    if (!gone.includes(id)) return [id]
    const next = compact([placeReplica(placement, placement.load.keys(), hosts)])
    hosts.push(...next)
    return next
  })
}

/**
 * Lists the running reassignments that will remove a partition from these brokers. It omits those that never end,
 * because they have no leader to copy from or keep a replica on such a broker.
 */
export const listRunningMovesAway = (
  { partitions, reassigning }: SurveyWith<'partitions' | 'reassigning'>,
  gone: readonly number[],
): readonly ReplicaMove[] =>
  reassigning.value.flatMap((each) => {
    const after = getTargetReplicas(each)
    const leaves = each.removing.some((id) => gone.includes(id)) && !after.some((id) => gone.includes(id))
    const hasLeader = (partitions.value.find(each)?.leader ?? -1) >= 0
    return leaves && hasLeader ? [{ topic: each.topic, partition: each.partition, before: each.replicas, after }] : []
  })

/** Whether all replicas from before this reassignment were on brokers in `gone`. */
const beganOnGoneBrokers = ({ replicas, adding }: OngoingReassignment, gone: readonly number[]) =>
  replicas.every((id) => gone.includes(id) || adding.includes(id))

/**
 * Whether a replica that has every record would remain after a cancellation, which deletes the replicas that the
 * reassignment has added.
 */
export const isSafeToCancel = (table: PartitionTable, move: OngoingReassignment, gone: readonly number[]): boolean => {
  const row = table.find(move)
  const inSync = row && (row.leader >= 0 ? row.isr : listElectableReplicas(row))
  return inSync?.some((id) => !move.adding.includes(id) && !gone.includes(id)) === true
}

/** Says what to do about reassignments that are in the way of a step. It offers a cancellation only if that is safe. */
export const adviseOnRunningMoves = (now: Survey, moves: readonly OngoingReassignment[]): string => {
  const { partitions } = now
  const listDown = ({ replicas }: OngoingReassignment) => replicas.filter((id) => !isBrokerUp(now, id))
  const wait = 'wait until it has ended (kafka-reassign-partitions --list)'
  return partitions.known && moves.every((move) => isSafeToCancel(partitions.value, move, listDown(move)))
    ? `${wait}, or cancel it`
    : `${wait}. Do not cancel it: that may delete the only complete copy`
}

/** Returns why these replicas are too few for the topic, or null if they are enough. */
export const findMinIsrObstacle = (
  table: PartitionTable,
  { topic, after }: Pick<ReplicaMove, 'topic' | 'after'>,
): string | null => {
  const minIsr = getEffectiveMinIsr(table, { topic, replicas: after })
  if (!minIsr.known) return 'min.insync.replicas could not be read'
  return after.length < Math.max(1, minIsr.value)
    ? `${after.length} replicas would be left, but min.insync.replicas is ${minIsr.value}: add a broker first`
    : null
}

/** Returns the racks, and the load of the brokers that can take a new replica. */
export const buildPlacement = (
  now: SurveyWith<'brokers' | 'partitions'>,
  gone: readonly number[],
): ReplicaPlacement => {
  const brokers = now.brokers.value
  const live = brokers
    .filter(({ id, registered }) => isKnownTrue(registered) && !gone.includes(id) && isBrokerUp(now, id))
    .filter((broker) => !isBrokerCordoned(broker))
  const rows = listAllPartitions(now)
  const load = new Map(live.map(({ id }) => [id, rows.filter(({ replicas }) => replicas.includes(id)).length]))
  return { racks: new Map(brokers.map(({ id, rack }) => [id, rack])), load }
}

/**
 * Plans new brokers for the replicas of brokers that will not come back. The plan respects racks, and never leaves
 * fewer replicas than min.insync.replicas needs. Partitions that are already moving away are not planned again.
 * A reassignment that must not be cancelled keeps its live targets, and gets new ones for the others.
 */
export const planReassignment = (
  now: SurveyWith<'brokers' | 'partitions' | 'reassigning'>,
  gone: readonly number[],
): ReassignmentPlan => {
  const placement = buildPlacement(now, gone)
  const emptied = new Set(now.reassigning.value.filter((each) => beganOnGoneBrokers(each, gone)).map(formatPartition))
  const targets = new Map(now.reassigning.value.map((each) => [formatPartition(each), getTargetReplicas(each)]))
  const moves: ReplicaMove[] = []
  const leaving = new Set(listRunningMovesAway(now, gone).map(formatPartition))
  const stuck: { name: string; because: string }[] = []
  const lost: string[] = []

  for (const row of listAllPartitions(now)) {
    const name = formatPartition(row)
    if (!row.replicas.some((id) => gone.includes(id)) || leaving.has(name)) continue
    if (row.leader < 0) {
      if (emptied.has(name) || row.replicas.every((id) => gone.includes(id))) lost.push(name)
      else stuck.push({ name, because: 'there is no leader to copy from' })
      continue
    }
    const after = replaceLostReplicas(placement, { replicas: targets.get(name) ?? row.replicas }, gone)
    const because = findMinIsrObstacle(now.partitions.value, { topic: row.topic, after })
    if (because !== null) stuck.push({ name, because })
    else moves.push({ topic: row.topic, partition: row.partition, before: row.replicas, after })
  }
  return { moves, stuck, lost }
}

export const formatReplicaMove = ({ topic, partition, before, after }: ReplicaMove): string =>
  `${topic}-${partition}: [${before.join(',')}] → [${after.join(',')}]`

// The next part chooses the replicas that leave a nearly full disk: the largest first, and only those that other
// brokers have in sync.

interface DiskCapacity {
  readonly usable: number
  readonly total: number
}

/**
 * Returns the sizes of a broker's disks by path, as the platform measures them or else as the broker reports them.
 * Returns null if one of them could not be read.
 */
export const getDiskCapacities = (now: Survey, broker: number): ReadonlyMap<string, DiskCapacity> | null => {
  const volumes = listVolumeSizes(findBrokerNode(now, broker))
  const disks = volumes.length > 0 && volumes.every(isMeasured) ? volumes : listLogDirSizes(findBrokerById(now, broker))
  return disks.length > 0 && disks.every(isMeasured) ? new Map(disks.map((disk) => [disk.path, disk])) : null
}

/** Returns how many bytes must be freed so that at most `share` of the disk is used. */
const computeExcessBytes = ({ usable, total }: DiskCapacity, share: number): number => total - usable - share * total

/**
 * Returns the broker's disks of which more than `share` is used, each with the number of bytes to free. The map is
 * empty if the sizes are not known.
 */
export const findOverfullDisks = (now: Survey, broker: number, share: number): ReadonlyMap<string, number> =>
  new Map(
    Array.from(
      getDiskCapacities(now, broker) ?? [],
      ([path, space]) => [path, computeExcessBytes(space, share)] as const,
    ).filter(([, bytes]) => bytes > 0),
  )

/**
 * Returns the fullest disk of a broker. kdr cannot tell on which of its disks a broker puts a new replica, so the
 * fullest one counts.
 */
const findFullestDisk = (now: Survey, broker: number): DiskCapacity | null => {
  const [fullest] = [...(getDiskCapacities(now, broker)?.values() ?? [])].sort(
    (one, other) => one.usable / one.total - other.usable / other.total,
  )
  return fullest ?? null
}

/** Whether all other replicas are in sync, and are enough for min.insync.replicas without this broker. */
export const isInSyncElsewhere = (table: PartitionTable, row: PartitionRow, broker: number): boolean => {
  const others = row.replicas.filter((id) => id !== broker)
  const minIsr = getEffectiveMinIsr(table, row)
  const inSync = others.filter((id) => row.isr.includes(id))
  return (
    row.leader >= 0 && inSync.length === others.length && minIsr.known && inSync.length >= Math.max(1, minIsr.value)
  )
}

/**
 * Returns the broker unchanged if it has space for `bytes` more. Otherwise returns it marked as unregistered, so that
 * `planReassignment` gives it no replica but still knows its rack.
 */
const excludeIfFull = (
  broker: SurveyedBroker,
  space: DiskCapacity | undefined,
  bytes: number,
  share: number,
): SurveyedBroker =>
  space !== undefined && computeExcessBytes(space, share) + bytes <= 0
    ? broker
    : { ...broker, registered: known(false, 'no room') }

/**
 * Plans moves until at most `share` of each disk of the broker is used. The plan is empty if the disks have enough
 * space, their size is not known, or no other broker can take a replica.
 */
export const planMovesOffFullDisk = (
  now: SurveyWith<'brokers' | 'partitions' | 'reassigning'>,
  broker: number,
  sizes: readonly PartitionSize[],
  share: number,
): readonly ReplicaMove[] => {
  const bytesToFreeByPath = new Map(findOverfullDisks(now, broker, share))
  if (bytesToFreeByPath.size === 0) return []
  const table = now.partitions.value
  const brokers = now.brokers.value
  const moving = new Set(now.reassigning.value.map(formatPartition))
  const fullestDiskByBroker = new Map(
    brokers
      .flatMap(({ id }) => (id === broker ? [] : [[id, findFullestDisk(now, id)] as const]))
      .flatMap(([id, disk]) => (disk === null ? [] : [[id, disk]])),
  )
  const moves: ReplicaMove[] = []

  for (const replica of [...sizes].sort((one, other) => other.bytes - one.bytes)) {
    const row = table.find(replica)
    const bytesToFree = bytesToFreeByPath.get(replica.path) ?? 0
    if (bytesToFree <= 0 || replica.bytes === 0) continue
    if (
      row === undefined ||
      moving.has(formatPartition(replica)) ||
      !row.replicas.includes(broker) ||
      !isInSyncElsewhere(table, row, broker)
    )
      continue

    // `planReassignment` chooses the new broker. It gets a cluster with only this partition, in which this broker
    // counts as lost and the brokers without space count as unregistered.
    const onlyThisPartition = { ...now.partitions, value: PartitionTable.of(table.topics, [row]) }
    const candidates = {
      ...now.brokers,
      value: brokers.map((each) => excludeIfFull(each, fullestDiskByBroker.get(each.id), replica.bytes, share)),
    }
    const [move] = planReassignment({ ...now, partitions: onlyThisPartition, brokers: candidates }, [broker]).moves
    // Skip the move if no broker can take the replica, because the partition would end up with one replica fewer.
    if (move === undefined || move.after.length < move.before.length) continue

    const [receiver] = move.after.filter((id) => !move.before.includes(id))
    const space = receiver === undefined ? undefined : fullestDiskByBroker.get(receiver)
    if (receiver === undefined || space === undefined) continue
    fullestDiskByBroker.set(receiver, { ...space, usable: space.usable - replica.bytes })
    bytesToFreeByPath.set(replica.path, bytesToFree - replica.bytes)
    moves.push(move)
  }
  return moves
}

// The next part decides whether a broker needs disk space: it died of a full disk, serves without a full log directory,
// or is about to fill one.

/**
 * Whether the broker needs disk space. The disk of a serving broker is nearly full from the used share `diskUsed` on.
 */
export const needsDiskSpace = (now: Survey, broker: number, diskUsed: number): boolean => {
  if (isBrokerUp(now, broker))
    return (
      isServingWithoutLogDir(now, broker) ||
      describeFullDisk(now, broker) !== null ||
      findOverfullDisks(now, broker, diskUsed).size > 0
    )
  const { freeSpace, because } = getDiskSpaceStatus(now, broker)
  // `because` is also set if the broker died of a full disk that has space again.
  return freeSpace !== 'enough' || because !== null
}

/** Serving brokers that need disk space: those with a full disk, else those with one that is nearly full. */
export const listServingWithFullDisk = (now: SurveyWith<'brokers'>, diskUsed: number): readonly number[] => {
  const serving = listAllBrokerIds(now).filter((id) => isBrokerUp(now, id))
  const full = serving.filter((id) => isServingWithoutLogDir(now, id) || describeFullDisk(now, id) !== null)
  return full.length > 0 ? full : serving.filter((id) => needsDiskSpace(now, id, diskUsed))
}

// The last part finds the partitions that another replica leads, although the preferred one is in the ISR.

/**
 * Whether the preferred leader, the first replica of the assignment, is in sync but does not lead. With `broker`, only
 * the partitions that prefer this broker count.
 */
export const needsPreferredElection = (row: PartitionRow, broker?: number): boolean => {
  const [preferred] = row.replicas
  if (preferred === undefined || (broker !== undefined && preferred !== broker)) return false
  return row.leader >= 0 && row.leader !== preferred && row.isr.includes(preferred)
}

/** Lists the partitions that need a preferred leader election: all of them, or those that prefer `broker`. */
export const listNonPreferredLeaders = (survey: SurveyWith<'partitions'>, broker?: number): readonly TopicPartition[] =>
  listAllPartitions(survey)
    .filter((row) => needsPreferredElection(row, broker))
    .map(({ topic, partition }) => ({ topic, partition }))

/** The share of led partitions whose leader is not the preferred one, 0 to 1. */
export const computeLeaderImbalance = (rows: Iterable<PartitionRow>): number => {
  let withLeader = 0
  let ledByOther = 0
  for (const row of rows) {
    if (row.leader < 0) continue
    withLeader += 1
    if (row.leader !== row.replicas[0]) ledByOther += 1
  }
  return withLeader === 0 ? 0 : ledByOther / withLeader
}
