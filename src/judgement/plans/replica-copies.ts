// Plans which partition folders kdr copies between stopped brokers before it starts them. After a power cut, each
// broker may have the longest log of different partitions. Whichever broker starts first would then lead some
// partitions without their last records. Copying the longest log to that broker prevents the loss.
//
// A replica is "whole" if it lacks no record of any other replica. A broker is "eligible" if Kafka may elect it.
// `isStopped` tells whether a broker is stopped and stays so, which a copy needs at both ends.

import { listAllBrokerIds, type SurveyWith } from '../../model/facts.ts'
import { isKnownAs, isKnownFalse, valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, parsePodOrdinal } from '../../model/node.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { isBrokerUp } from '../brokers/status.ts'
import { getDiskFitness } from '../guards/partitions.ts'
import {
  compareLogEnds,
  type IncompleteReplica,
  type ReplicaComparison,
  type ReplicaCopy,
} from '../loss/compare-replicas.ts'
import { listContestedCopies } from '../loss/folder-identity.ts'
import { lacksTieredEpochs } from '../loss/tiering.ts'
import { getQuorumStatus } from '../quorum/status.ts'

export interface PlannedReplicaCopy {
  readonly name: string
  readonly from: ReplicaCopy
  readonly to: ReplicaCopy
  /** False if there is no sign of whether the lacking records were acknowledged. */
  readonly isRequired: boolean
  /** Set if the target lacks the oldest records of the source: their number. */
  readonly oldRecords?: number
}

/** Whether the broker is stopped, and its platform will not start it. */
export const staysStopped = (now: Survey, broker: number): boolean => {
  const node = findBrokerNode(now, broker)
  return node !== undefined && isKnownAs(node.state, 'stopped') && node.restartPolicy !== 'always'
}

/**
 * Whether the partition gets its leader from the `live` brokers, so that a later start cannot harm it. Kafka elects a
 * live eligible broker by itself, unless all replicas crashed. kdr can elect a live broker that has every record.
 */
export const hasSafeLeader = (live: ReadonlySet<number>, { whole, eligible, crashed }: ReplicaComparison): boolean =>
  whole.some(({ broker }) => live.has(broker)) || (!crashed && eligible?.some((id) => live.has(id)) === true)

/**
 * Whether the copy must not be made because the target's folder, or a disk that kdr could not read, may have more
 * records than the source. After a copy the target would look complete, and the safety checks before its start would
 * miss that risk. A `foreign` folder lacks the id of this topic, and copies are "contested" if their topic ids differ.
 * The target may also have old records that were removed from the source.
 */
const wouldHideDoubt = (compared: ReplicaComparison, to: ReplicaCopy, from: ReplicaCopy): boolean =>
  (to.damage !== null && compared.unread.length > 0) ||
  (to.damage === 'foreign' && (compared.eligible === null || to.foreignRecords > from.end)) ||
  listContestedCopies(compared).length > 0 ||
  (compared.lostOldest !== null && (to.firstSegment ?? 0) < Math.min(to.end, from.firstSegment ?? 0))

/** Plans the copy that completes a replica from the furthest whole log. Returns null if kdr cannot make one. */
export const planReplicaCopy = (
  now: Survey,
  compared: ReplicaComparison,
  { copy: to, mayLead, harmful, mayBeCut, oldRecords }: IncompleteReplica,
  isStopped = staysStopped,
): PlannedReplicaCopy | null => {
  const { name, whole, copyFailures } = compared
  if (!mayLead || !isStopped(now, to.broker) || !getDiskFitness(findBrokerNode(now, to.broker)).fit) return null
  const [from] = whole
    .filter((copy) => isStopped(now, copy.broker) && !lacksTieredEpochs(now, copy))
    .filter((copy) => oldRecords !== undefined || compareLogEnds(copy, to) > 0)
    .filter(({ broker }) => !copyFailures.some((failure) => failure.from === broker && failure.to === to.broker))
    .sort((a, b) => compareLogEnds(b, a) || a.broker - b.broker)
  return from === undefined || wouldHideDoubt(compared, to, from)
    ? null
    : { name, from, to, isRequired: harmful || mayBeCut, ...(oldRecords !== undefined && { oldRecords }) }
}

/** Lists the copies that kdr can make for the replicas of this partition that lack records. */
const listPossibleCopies = (now: Survey, compared: ReplicaComparison, isStopped: typeof staysStopped) =>
  compared.behind.flatMap((behind) => planReplicaCopy(now, compared, behind, isStopped) ?? [])

/**
 * Whether the platform starts this broker as a side effect of starting the others. A StatefulSet also creates the pods
 * between two others, and a Kubernetes operator creates all pods when its pause ends.
 */
export const isStartedAlong = (now: Survey, broker: number, started: readonly number[]): boolean => {
  const getStatefulSet = (node: ClusterNode | undefined) => {
    // The guard of the start checks every pod that starts along, so a copy that is not planned loses nothing.
    const workload = node === undefined ? null : valueOrSafeChoice(node.workload, null)
    return workload?.kind === 'StatefulSet' ? workload.name : null
  }
  const ownNode = findBrokerNode(now, broker)
  // `heldDown` is `together` if the operator's pause keeps the node stopped.
  if (ownNode === undefined || getStatefulSet(ownNode) === null) return ownNode?.operator?.heldDown === 'together'
  const distances = started
    .flatMap((id) => findBrokerNode(now, id) ?? [])
    .filter((node) => getStatefulSet(node) === getStatefulSet(ownNode))
    .map(({ name }) => parsePodOrdinal(name) - parsePodOrdinal(ownNode.name))
  return distances.some((each) => each < 0) && distances.some((each) => each > 0)
}

/** Plans the copies that this start order needs. Each partition is copied only to the brokers that start first. */
export const planCopiesForOrder = (
  now: SurveyWith<'brokers'>,
  compared: readonly ReplicaComparison[],
  order: readonly number[],
  isStopped = staysStopped,
): readonly PlannedReplicaCopy[] => {
  const ids = listAllBrokerIds(now)
  const live = new Set(ids.filter((id) => isBrokerUp(now, id)))
  const copies: PlannedReplicaCopy[] = []
  const completed = new Set<string>()
  for (const broker of order) {
    const starting = ids.filter((id) => !live.has(id) && (id === broker || isStartedAlong(now, id, [...live, broker])))
    for (const each of compared.filter((one) => !completed.has(one.name) && !hasSafeLeader(live, one)))
      for (const copy of listPossibleCopies(now, each, isStopped).filter(({ to }) => starting.includes(to.broker))) {
        copies.push(copy)
        completed.add(each.name)
      }
    for (const id of starting) live.add(id)
  }
  return copies
}

/**
 * Lists the brokers that will be running at the moment when the quorum comes back. `lateNodes` are the nodes that
 * should start later. A voter among them can wait only if the other voters make a majority without it.
 */
const listEarlyBrokers = (now: SurveyWith<'brokers'>, lateNodes: readonly string[]): readonly number[] => {
  // If the quorum is unread, no voter can wait.
  const { members = [], majority = 0 } = valueOrSafeChoice(getQuorumStatus(now), null) ?? {}
  const voters = members.filter(({ disk }) => disk === 'intact').map(({ name }) => name)
  const votersThatCanWait = lateNodes
    .filter((name) => voters.includes(name))
    .reverse()
    .slice(0, Math.max(0, voters.length - majority))
  const ids = listAllBrokerIds(now)
  const early = ids.filter((id) => {
    const node = findBrokerNode(now, id)
    return (
      !staysStopped(now, id) || (node?.roles.includes('controller') === true && !votersThatCanWait.includes(node.name))
    )
  })
  return ids.filter((id) => early.includes(id) || isStartedAlong(now, id, early))
}

/**
 * Plans the copies to make before the quorum is back, when kdr cannot know which broker Kafka will elect. If a broker
 * that lacks records cannot wait for the quorum, every replica gets the whole log. Otherwise nothing is copied.
 */
export const planCopiesBeforeQuorum = (
  now: SurveyWith<'brokers'>,
  compared: readonly ReplicaComparison[],
  lateNodes: readonly string[],
  isStopped = staysStopped,
): readonly PlannedReplicaCopy[] => {
  const early = listEarlyBrokers(now, lateNodes)
  const copies = compared.flatMap((each) => listPossibleCopies(now, each, isStopped))
  return copies.some(({ to }) => early.includes(to.broker)) ? copies : []
}

/** Whether no broker accepts connections, so that stopping one takes nothing from clients. */
export const isEveryBrokerSilent = ({ members, brokers }: Survey): boolean =>
  members.known &&
  members.value
    .filter(({ roles }) => roles.includes('broker'))
    .every(
      ({ name, state }) =>
        isKnownAs(state, 'stopped') ||
        isKnownAs(state, 'pending') ||
        valueOrSafeChoice(brokers, []).some(
          ({ member, reachable }) => isKnownAs(member, name) && isKnownFalse(reachable),
        ),
    )
