// Divides a start order into groups of brokers that start together. The brokers of a group arrive in any order, and
// some may never arrive. So they may have only partitions whose records do not depend on which replica is back first.
import { unique } from '../../collections.ts'
import { hasFacts, listAllBrokerIds, type SurveyWith } from '../../model/facts.ts'
import { isKnownAs } from '../../model/known.ts'
import { formatPartition, isUncleanOffWhereRead, type PartitionRow } from '../../model/partitions.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { findConnectionFailure, isBrokerUp, listHostedPartitions } from '../brokers/status.ts'
import { getDiskFitness } from '../guards/partitions.ts'
import { compareLogEnds, compareReplicas, type ReplicaComparison, type ReplicaFacts } from '../loss/compare-replicas.ts'
import { listContestedCopies } from '../loss/folder-identity.ts'
import { lacksTieredEpochs } from '../loss/tiering.ts'
import { listDamageLines } from '../survey-views.ts'
import { hasSafeLeader, isStartedAlong, staysStopped } from './replica-copies.ts'
import { isUncleanOff, type PlannedBrokerStart } from './start-order.ts'

export interface GroupedStart extends PlannedBrokerStart {
  /** Counts from 1. A group starts when kdr has waited for every broker of the group before it. */
  readonly group: number
  /** The earlier brokers on which the safety of this start may depend. */
  readonly after: readonly number[]
}

type PartitionSurvey = SurveyWith<'brokers' | 'partitions'>

/**
 * Whether every replica that Kafka may elect is known to have all records, even those that seem unacknowledged. They
 * seem so on a disk from a snapshot too, which only the leaders of other partitions reveal, once they are back.
 */
const isEveryElectableWhole = (now: Survey, compared: ReplicaComparison): boolean => {
  const { eligible, copies, whole, unread, missing, behind } = compared
  if (behind.some(({ oldRecords }) => oldRecords !== undefined)) return false
  if (eligible === null || unread.length > 0 || missing > 0 || listContestedCopies(compared).length > 0) return false
  const longest = whole.filter((copy) => copies.every((other) => compareLogEnds(other, copy) <= 0))
  return eligible.every((id) =>
    longest.some((copy) => copy.broker === id && copy.damage === null && !lacksTieredEpochs(now, copy)),
  )
}

/** Whether Kafka may elect a replica outside the ISR. A node's unread default matters only if there is such a replica. */
const mayElectUncleanly = (now: PartitionSurvey, row: PartitionRow, { eligible }: ReplicaComparison): boolean => {
  const topic = now.partitions.value.topic(row.topic)
  const hasStaleReplica = row.replicas.some((id) => !eligible?.includes(id))
  return !isUncleanOff(now, row) && (hasStaleReplica || topic === undefined || !isUncleanOffWhereRead(topic))
}

const listLiveBrokers = (now: PartitionSurvey): readonly number[] =>
  listAllBrokerIds(now).filter((id) => isBrokerUp(now, id))

/** Lists the broker's partitions that have no live leader, and for which Kafka may elect a replica that lacks records. */
const listOrderSensitive = (now: PartitionSurvey, facts: ReplicaFacts, broker: number, live: readonly number[]) =>
  listHostedPartitions(now.partitions.value, broker)
    .filter(({ leader }) => !live.includes(leader))
    .map((row) => ({ row, compared: compareReplicas(now, facts, row) }))
    .filter(({ row, compared }) => mayElectUncleanly(now, row, compared) || !isEveryElectableWhole(now, compared))

/** Names the partitions for which it matters whether one of `brokers` is back before one of `others`. */
export const listRacedPartitions = (
  now: PartitionSurvey,
  facts: ReplicaFacts,
  brokers: readonly number[],
  others: readonly number[],
): readonly string[] => {
  const live = listLiveBrokers(now)
  const sensitive = brokers.flatMap((broker) => listOrderSensitive(now, facts, broker, live))
  return unique(
    sensitive.flatMap(({ row }) => (row.replicas.some((id) => others.includes(id)) ? [formatPartition(row)] : [])),
  )
}

/** Whether the broker is no voter, has an intact disk, and does not replicate any more. */
const isOrdinaryStart = (now: Survey, broker: number): boolean => {
  const node = findBrokerNode(now, broker)
  if (node === undefined || node.roles.length > 1 || !getDiskFitness(node).fit) return false
  // The repair of a damaged file needs leaders on other brokers.
  const hasLoggedDamage = node.signals.known && listDamageLines(node.signals.value).length > 0
  return !hasLoggedDamage && findConnectionFailure(now, broker) === null
}

/** Whether the broker needs a new pod, which its StatefulSet creates only once the pods before it are ready. */
const startsInTurn = (now: Survey, broker: number): boolean => {
  const node = findBrokerNode(now, broker)
  return node?.workload.known === true && node.workload.value?.ordered === true && !isKnownAs(node.state, 'running')
}

/** Lists the brokers after the first that may not join a group only because their StatefulSet is OrderedReady. */
export const listBrokersInTurn = (now: Survey, order: readonly PlannedBrokerStart[]): readonly number[] =>
  order.slice(1).flatMap(({ broker }) => (isOrdinaryStart(now, broker) && startsInTurn(now, broker) ? [broker] : []))

/** Gives each broker its own group. */
export const startOneByOne = (order: readonly PlannedBrokerStart[]): readonly GroupedStart[] =>
  order.map((start, at) => ({ ...start, group: at + 1, after: order.slice(0, at).map(({ broker }) => broker) }))

/**
 * Groups the starts. The first broker starts alone. Each later group takes all brokers whose order cannot matter once
 * the earlier groups are back, up to `maxSize`. If there are no two such brokers, the next one of `order` starts alone.
 */
export const groupStarts = (
  now: Survey,
  facts: ReplicaFacts,
  order: readonly PlannedBrokerStart[],
  maxSize = Number.POSITIVE_INFINITY,
): readonly GroupedStart[] => {
  if (!hasFacts(now, 'brokers', 'partitions')) return startOneByOne(order)
  const survivors = listLiveBrokers(now)
  const live = new Set(survivors)
  const stopped = listAllBrokerIds(now).filter((id) => staysStopped(now, id))
  let waiting = order.map((start) => {
    const { broker } = start
    const sensitive = listOrderSensitive(now, facts, broker, survivors).map(({ compared }) => compared)
    // The repair of a replica that lacks old records needs a leader.
    const needsLeader = sensitive.some(({ behind }) =>
      behind.some(({ copy, oldRecords }) => copy.broker === broker && oldRecords !== undefined),
    )
    return { ...start, sensitive, mayJoin: isOrdinaryStart(now, broker) && !startsInTurn(now, broker) && !needsLeader }
  })

  const pickGroup = (): typeof waiting => {
    // Unclean election does not count here, because kdr switches it off once the first broker is up.
    const free = waiting.filter(
      ({ mayJoin, sensitive }) =>
        mayJoin && sensitive.every((each) => hasSafeLeader(live, each) || isEveryElectableWhole(now, each)),
    )
    const group: typeof waiting = []
    const started = [...live]
    const startsAnother = (all: readonly number[]) =>
      stopped.some((id) => !all.includes(id) && isStartedAlong(now, id, all))
    while (group.length < maxSize) {
      const next = free.find(({ broker }) => !started.includes(broker) && !startsAnother([...started, broker]))
      if (next === undefined) break
      group.push(next)
      started.push(next.broker)
    }
    return group
  }

  const starts: GroupedStart[] = []
  for (let group = 1; waiting.length > 0; group += 1) {
    const together = group === 1 ? [] : pickGroup()
    const members = together.length > 1 ? together : waiting.slice(0, 1)
    const earlier = starts.map(({ broker }) => broker)
    for (const { broker, because, sensitive, mayJoin } of members) {
      const after = earlier.filter((id) => !mayJoin || sensitive.some(({ replicas }) => replicas.includes(id)))
      starts.push({ broker, because, group, after })
      live.add(broker)
    }
    waiting = waiting.filter(({ broker }) => !live.has(broker))
  }
  return starts
}

/**
 * Returns the groups in the order in which they start. Brokers that depend on a `failed` one move to the end, one by
 * one, because the guards may refuse their start.
 */
export const listStartGroups = (
  order: readonly GroupedStart[],
  failed: readonly number[] = [],
): readonly (readonly GroupedStart[])[] => {
  const deferred: GroupedStart[] = []
  for (const start of order)
    if (start.after.some((id) => failed.includes(id) || deferred.some(({ broker }) => broker === id)))
      deferred.push(start)
  const others = order.filter((start) => !deferred.includes(start))
  return [...Map.groupBy(others, ({ group }) => group).values(), ...deferred.map((start) => [start])]
}

/**
 * Lists those of the `later` brokers that must wait while `broker` may not start: their safety depends on a waiting
 * broker, or their start would start that one too.
 */
export const listHeldUpBrokers = (
  now: PartitionSurvey,
  order: readonly GroupedStart[],
  broker: number,
  later: readonly number[],
): readonly number[] => {
  const waiting = [broker]
  const started = listAllBrokerIds(now).filter((id) => !staysStopped(now, id))
  for (const id of later) {
    const after = order.find((start) => start.broker === id)?.after ?? []
    const mustWait = waiting.some(
      (other) => after.includes(other) || (staysStopped(now, other) && isStartedAlong(now, other, [...started, id])),
    )
    if (mustWait) waiting.push(id)
    else started.push(id)
  }
  return waiting.slice(1)
}
