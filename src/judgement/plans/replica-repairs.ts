// Plans the repairs of stalled replicas, one round at a time. A repair lifts a throttle, moves leadership off a damaged
// copy, or deletes a copy so that its broker fetches it again. A "copy" is a partition's log on one broker, and a
// "link" is the connection over which one follower fetches from one leader.
//
// A deletion helps only if the link works. Otherwise it just destroys a copy. So kdr keeps to three rules:
//
// 1. It deletes a copy only for a cause within that copy: the copy is damaged, or the leader's records do not fit it.
// 2. It deletes no copy while other replicas on the same link lag without a cause. A throttle can hide a broken link.
//    So kdr first lifts a leftover throttle, in a round of its own. Under any other throttle, it must see the link
//    carry records.
// 3. It deletes one copy first, and no other until that one receives records, which proves that its link works. Each
//    further link is tried with one copy too.
//
// A copy that a coordinator could not load is deleted only after the new coordinator was seen to serve.

import { compact, unique } from '../../collections.ts'
import { findCoordinatorKind } from '../../model/coordinators.ts'
import { hasFacts, type SurveyWith } from '../../model/facts.ts'
import { formatPartition, type PartitionRow, parsePartition } from '../../model/partitions.ts'
import type { Survey } from '../../model/survey.ts'
import type { TopicPartition } from '../../ports/kafka.ts'
import { doesCoordinatorServe } from './failed-coordinators.ts'
import {
  explainLaggingReplicas,
  findRow,
  indexStalledLinks,
  listOtherCopies,
  listUncleanableReplicas,
  mayBeCutOff,
  type ReplicaStall,
  toReplicaKey,
} from './stalled-replicas.ts'

interface PartitionRepair extends TopicPartition {
  /** The partition's replicas before any repair. */
  readonly replicas: readonly number[]
  readonly because: string
}

export interface LeaderChange extends Omit<PartitionRepair, 'replicas'> {
  /** The broker that gives the leadership up. */
  readonly from: number
  readonly to: number
}

/** Takes the leadership from a damaged copy. */
interface LeaderMove extends PartitionRepair, LeaderChange {
  /** The offset at which a follower stood still, or null if none did. */
  readonly offset: number | null
}

/** A copy that kdr deletes, so that its broker fetches it again from the leader. */
export interface ReplicaRefetch extends PartitionRepair {
  readonly brokers: readonly number[]
  /**
   * Why the copy is deleted. `behind` means that the follower has stopped fetching it after an error. With the other
   * causes, the copy may still be in sync.
   */
  readonly cause: 'behind' | 'damaged' | 'uncleanable'
  /** The brokers whose copies are known to be damaged. They do not count among the good copies that must remain. */
  readonly damaged: readonly number[]
}

/** One round of repairs. A damaged leader loses its leadership in one round, and its copy in a later one. */
export interface ReplicaRepairPlan {
  /** Topics whose throttle is lifted. */
  readonly throttled: readonly string[]
  readonly moves: readonly LeaderMove[]
  readonly refetches: readonly ReplicaRefetch[]
  /** How many further copies kdr deletes once those of this round receive records. */
  readonly postponed: number
}

/** Whether the move replaces a coordinator for a fault of its own, and not for the sake of a stuck follower. */
export const movesCoordinator = ({ topic, offset }: LeaderMove): boolean =>
  offset === null && findCoordinatorKind(topic) !== undefined

export const hasRepairs = ({ throttled, moves, refetches }: ReplicaRepairPlan): boolean =>
  throttled.length + moves.length + refetches.length > 0

/**
 * Plans the next repair of one partition: a move of leadership if the leader's copy is damaged, or else the deletion of
 * one copy. Returns null if no repair is possible.
 */
const planPartitionRepair = (
  now: Survey,
  row: PartitionRow,
  stalls: readonly ReplicaStall[],
  earlier: Pick<ReplicaRepairPlan, 'moves' | 'refetches'>,
): LeaderMove | ReplicaRefetch | null => {
  const { topic, partition, leader } = row
  // A move of leadership reorders the replicas, so the first move has their original order.
  const replicas = (earlier.moves[0] ?? row).replicas
  const isNotRefetchedYet = (broker: number) => !earlier.refetches.some(({ brokers }) => brokers.includes(broker))
  const damaged = [
    ...earlier.moves.map(({ from, because }) => ({ broker: from, because })),
    ...stalls.filter(({ cause }) => cause === 'uncleanable' || cause === 'unloadable'),
  ].filter(({ broker }) => isNotRefetchedYet(broker) && row.replicas.includes(broker))
  const undamagedFollowers = listOtherCopies(now, row, [leader, ...damaged.map(({ broker }) => broker)])

  const stuckFollower = stalls.find(({ cause }) => cause === 'damaged-leader')
  // `because` is set only if the leader's copy is damaged.
  const because = (stuckFollower ?? damaged.find(({ broker }) => broker === leader))?.because
  if (because !== undefined) {
    // Prefer an undamaged copy as the new leader. If a follower is stuck, another damaged copy will do: its damage may
    // be at a different offset, so the follower can get past the first one.
    const [to] =
      stuckFollower === undefined ? undamagedFollowers : [...undamagedFollowers, ...listOtherCopies(now, row, [leader])]
    const offset = stuckFollower?.end ?? null
    const wasTried = earlier.moves.some((move) => move.from === leader && move.offset === offset)
    return to === undefined || wasTried ? null : { topic, partition, replicas, because, from: leader, to, offset }
  }

  const failedFetchers = stalls.filter(({ cause, broker }) => cause === 'failed-fetcher' && isNotRefetchedYet(broker))
  // Delete one copy of a partition at a time, and those that are out of sync first.
  const chosen = [...failedFetchers, ...damaged].slice(0, 1)
  const brokers = chosen.map(({ broker }) => broker)
  const [first] = chosen
  // kdr deletes a copy by a reassignment, and Kafka completes that only if all remaining replicas are in sync.
  if (first === undefined || !row.replicas.every((id) => brokers.includes(id) || row.isr.includes(id))) return null

  const isUncleanable = stalls.some(({ cause, broker }) => cause === 'uncleanable' && brokers.includes(broker))
  // A refusal leaves no stall once the leadership has moved, so only the earlier move shows it.
  const isUnloadable =
    stalls.some(({ cause }) => cause === 'unloadable') || (!isUncleanable && earlier.moves.some(movesCoordinator))
  if (isUnloadable && !(hasFacts(now, 'brokers') && doesCoordinatorServe(now, row))) return null

  const damage = isUncleanable ? 'uncleanable' : 'damaged'
  const cause = failedFetchers.length > 0 ? 'behind' : damage

  // The original order of replicas is restored only with the last damaged copy. Before that, it could make a damaged
  // copy the leader.
  const isLastDamagedCopy = damaged.every(({ broker }) => brokers.includes(broker))
  const refetch = { topic, partition, replicas: isLastDamagedCopy ? replicas : row.replicas, because: first.because }
  return { ...refetch, brokers, cause, damaged: damaged.map(({ broker }) => broker) }
}

/** Lists the follower and the leader of each copy that is fetched again. */
const listLinks = (now: Survey, refetch: ReplicaRefetch): readonly (readonly [follower: number, leader: number])[] =>
  refetch.brokers.map((broker) => [broker, findRow(now, refetch)?.leader ?? -1])

/** Whether a copy that an earlier round has deleted is in sync again, or has received records. */
const hasReceivedRecords = (
  now: Survey,
  refetch: ReplicaRefetch,
  lagging: ReadonlyMap<string, ReplicaStall>,
): boolean =>
  refetch.brokers.every((broker) => {
    const row = findRow(now, refetch)
    if (row === undefined || !row.replicas.includes(broker) || row.isr.includes(broker)) return true
    const stall = lagging.get(toReplicaKey({ row, broker }))
    return stall !== undefined && stall.cause !== 'failed-fetcher' && (stall.end ?? 0) > 0
  })

const listThrottledOnLink = (lagging: readonly ReplicaStall[], follower: number, leader: number) =>
  lagging.filter(({ cause, broker, row }) => cause === 'throttle' && broker === follower && row.leader === leader)

/** Chooses the copies that this round may delete, by rules 2 and 3 of the header. */
const limitDeletions = (
  now: Survey,
  wanted: readonly ReplicaRefetch[],
  stalls: readonly ReplicaStall[],
  earlierRefetches: readonly ReplicaRefetch[],
  liftedTopics: ReadonlySet<string>,
): Pick<ReplicaRepairPlan, 'refetches' | 'postponed'> => {
  if (wanted.length === 0 || !hasFacts(now, 'lagging', 'partitions')) return { refetches: [], postponed: 0 }
  const lagging = explainLaggingReplicas(now)
  const byReplica = new Map(lagging.map((stall) => [toReplicaKey(stall), stall]))
  if (!earlierRefetches.every((refetch) => hasReceivedRecords(now, refetch, byReplica)))
    return { refetches: [], postponed: 0 }

  // A single reading of the cluster cannot show that a replica which a reassignment is filling stands still. `stalls`
  // can, because it comes from watching over time. So a link is blocked by either source.
  const listStalledOnLink = indexStalledLinks(now, lagging)
  const stillLinks = new Set(stalls.filter(mayBeCutOff).map(({ broker, row }) => `${[broker, row.leader]}`))
  const leftoverThrottles = lagging.filter(
    ({ cause, instead, row }) => cause === 'throttle' && instead === null && !liftedTopics.has(row.topic),
  )
  const possible = wanted.filter((refetch) =>
    listLinks(now, refetch).every(
      (link) =>
        listStalledOnLink(...link).length === 0 &&
        !stillLinks.has(`${link}`) &&
        listThrottledOnLink(leftoverThrottles, ...link).length === 0,
    ),
  )

  // The earlier deletions have all received records, so their links work. Any other link gets one deletion as a trial.
  const provenLinks = new Set(earlierRefetches.flatMap((refetch) => listLinks(now, refetch)).map(String))
  const byLink = Map.groupBy(possible, (refetch) => String(listLinks(now, refetch)))
  const allowed = [...byLink].flatMap(([link, onLink]) => (provenLinks.has(link) ? onLink : onLink.slice(0, 1)))
  const refetches = earlierRefetches.length === 0 ? allowed.slice(0, 1) : allowed
  return { refetches, postponed: possible.length - refetches.length }
}

/** Plans the repairs that can be made now. A repair that an earlier round has tried is not planned again. */
export const planReplicaRepairs = (
  now: Survey,
  stalls: readonly ReplicaStall[],
  earlier: readonly ReplicaRepairPlan[],
): ReplicaRepairPlan => {
  const curable = stalls.filter(({ instead }) => instead === null)
  const lifted = new Set(earlier.flatMap(({ throttled }) => throttled))
  const throttled = unique(curable.flatMap(({ cause, row }) => (cause === 'throttle' ? [row.topic] : [])))
  const stallsOf = Map.groupBy(curable, ({ row }) => formatPartition(row))
  const movesOf = Map.groupBy(
    earlier.flatMap(({ moves }) => moves),
    formatPartition,
  )
  const refetched = earlier.flatMap(({ refetches }) => refetches)
  const refetchesOf = Map.groupBy(refetched, formatPartition)
  const repairs = compact(
    unique([...stallsOf.keys(), ...movesOf.keys()]).map((name) => {
      const row = findRow(now, parsePartition(name))
      const done = { moves: movesOf.get(name) ?? [], refetches: refetchesOf.get(name) ?? [] }
      return row === undefined || row.leader < 0 ? null : planPartitionRepair(now, row, stallsOf.get(name) ?? [], done)
    }),
  )

  return {
    throttled: throttled.filter((topic) => !lifted.has(topic)),
    moves: repairs.filter((each) => 'to' in each),
    ...limitDeletions(
      now,
      repairs.filter((each) => 'brokers' in each),
      stalls,
      refetched,
      lifted,
    ),
  }
}

interface DeletionCheck {
  /**
   * Whether the cluster still shows the reason for the deletion. It is always true for a damaged former leader, because
   * only a follower's failed fetch could show that damage.
   */
  readonly hasCause: boolean
  /** The stalled replicas that forbid the deletion, by rule 2 of the header. */
  readonly stalled: readonly ReplicaStall[]
  /** The throttled replicas that forbid the deletion until their link is seen to carry records. */
  readonly throttled: readonly ReplicaStall[]
}

/** Returns a function that checks whether a planned deletion is still justified in the cluster's newer state `now`. */
export const createDeletionCheck = (now: SurveyWith<'brokers' | 'lagging' | 'partitions'>) => {
  const lagging = explainLaggingReplicas(now)
  const listStalledOnLink = indexStalledLinks(now, lagging)
  const replicasByCause = {
    behind: new Set(lagging.filter(({ cause }) => cause === 'failed-fetcher').map(toReplicaKey)),
    uncleanable: new Set(listUncleanableReplicas(now).map(toReplicaKey)),
  }

  return (refetch: ReplicaRefetch): DeletionCheck => {
    const { cause, brokers } = refetch
    const row = findRow(now, refetch)
    // The copy is already gone if an interrupted run has removed it. All that remains is to assign the replica again.
    if (row === undefined || !brokers.some((id) => row.replicas.includes(id)))
      return { hasCause: true, stalled: [], throttled: [] }
    return {
      hasCause:
        cause === 'damaged' || brokers.every((broker) => replicasByCause[cause].has(toReplicaKey({ row, broker }))),
      stalled: listLinks(now, refetch).flatMap((link) => listStalledOnLink(...link)),
      throttled: listLinks(now, refetch).flatMap((link) => listThrottledOnLink(lagging, ...link)),
    }
  }
}
