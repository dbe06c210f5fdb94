// Decides when and in which order dead brokers start, so that no election loses records. The order follows the last
// known ISRs, because the controller may elect only their live replicas (PartitionStateMachine), and what kdr has read
// on the disks. `planStartOrder` describes the algorithm.

import { compact } from '../../collections.ts'
import { advise, type Message } from '../../model/advice.ts'
import { hasFacts, listAllBrokerIds, listAllPartitions, type SurveyWith } from '../../model/facts.ts'
import { isKnownFalse, valueOrSafeChoice } from '../../model/known.ts'
import { parsePodOrdinal } from '../../model/node.ts'
import {
  findCrashedLastLeader,
  formatPartition,
  hasNoElectableReplica,
  listElectableReplicas,
  type PartitionRow,
} from '../../model/partitions.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { type Millis, seconds } from '../../units.ts'
import { classifyFailure } from '../brokers/classify-failure.ts'
import { nameFailureKind } from '../brokers/failure-rules.ts'
import { findConnectionFailure, isBrokerUp, isHungWhileRegistered, isLockedOut } from '../brokers/status.ts'
import { joinTruncated, joinTruncatedNames } from '../findings.ts'
import { couldLeadAlone, getDiskFitness } from '../guards/partitions.ts'
import { describeIncompleteReplica, type ReplicaComparison } from '../loss/compare-replicas.ts'
import { listVotersBlockingStop } from '../quorum/voters.ts'
import { isWaitingFor } from '../survey-views.ts'
import { hasSafeLeader, planReplicaCopy } from './replica-copies.ts'
import { isDataProvenLost } from './unclean-election.ts'

/** Kafka's own defaults (KIP-537, KIP-631). */
const SESSION_TIMEOUT_SETTINGS = {
  zookeeper: { key: 'zookeeper.session.timeout.ms', otherwise: seconds(18) },
  kraft: { key: 'broker.session.timeout.ms', otherwise: seconds(9) },
} as const

/**
 * Returns how long a broker's registration can last after the broker has died. This is the session timeout, which a
 * broker requests from ZooKeeper, or which KRaft controllers grant. The result is the longest one in the known
 * configurations, and at least the default.
 */
export const findLongestSession = ({ members: nodes, coordination }: Survey): Millis => {
  const { key, otherwise: defaultTimeout } =
    SESSION_TIMEOUT_SETTINGS[coordination.known ? coordination.value.kind : 'zookeeper']
  // This is only the length of a wait, after which kdr reads the registration itself.
  const timeouts = valueOrSafeChoice(nodes, []).flatMap(({ configured }) =>
    configured?.known === true ? Number(configured.value[key]) : [],
  )
  return Math.max(defaultTimeout, ...timeouts.filter((timeout) => Number.isFinite(timeout)))
}

/** The shortest time that kdr waits for the sessions of dead brokers to expire. */
const MIN_EXPIRY_WAIT_MS = seconds(40)

/**
 * Returns the time after which every session has certainly ended. A session counts from the last message of its broker,
 * which may come late.
 */
export const computeSessionExpiryWait = (now: Survey): Millis =>
  Math.max(MIN_EXPIRY_WAIT_MS, 2 * findLongestSession(now) + seconds(4))

export interface PlannedBrokerStart {
  readonly broker: number
  readonly because: Message
}

export interface BrokerStartOrder {
  readonly order: readonly PlannedBrokerStart[]
  /**
   * The brokers whose start is postponed, with the reason and what must come first. Journals store the list under this
   * name.
   */
  readonly held: readonly PlannedBrokerStart[]
  /** Partitions that lose records if the operator forces a start of this order. */
  readonly atRisk: readonly string[]
}

/** A partition without a leader. */
interface WaitingPartition {
  readonly name: string
  readonly replicas: readonly number[]
  readonly lastKnownIsr: readonly number[]
  /** All its replicas crashed: Kafka elects the last leader, which may lack unflushed records. */
  readonly crashed: boolean
  readonly hasNoElectable: boolean
  /** Unclean election is known to be off, so only a broker of the last known ISR may lead. */
  readonly clean: boolean
}

interface StartOrderState {
  readonly survey: Survey
  readonly leaderless: readonly WaitingPartition[]
  /** The brokers that are up, and those that the order has started so far. */
  readonly live: Set<number>
  /** Partitions for which a broker that may lead lacks records of another disk. */
  readonly uneven: readonly ReplicaComparison[]
}

export const isUncleanOff = ({ partitions }: Survey, { topic }: PartitionRow): boolean => {
  const unclean = partitions.known ? partitions.value.topic(topic)?.uncleanElection : undefined
  return unclean !== undefined && isKnownFalse(unclean)
}

/** Lists the leaderless partitions that this broker can lead, and that no live broker can. */
const listUnlockedBy = ({ leaderless, live }: StartOrderState, broker: number): readonly WaitingPartition[] =>
  leaderless.filter(({ lastKnownIsr }) => lastKnownIsr.includes(broker) && !lastKnownIsr.some((id) => live.has(id)))

/** Lists the partitions that this broker could lead by an unclean election, because their last known ISR is down. */
const listStaleOn = ({ leaderless, live }: StartOrderState, broker: number): readonly WaitingPartition[] =>
  leaderless.filter(
    ({ replicas, lastKnownIsr, clean }) =>
      !clean && replicas.includes(broker) && !lastKnownIsr.includes(broker) && !lastKnownIsr.some((id) => live.has(id)),
  )

/**
 * Lists the partitions for which this broker would lack records if it started now and became leader. If `harmful` is
 * set, only records that were probably acknowledged count.
 */
const listRecordsMissingAtStart = (
  state: StartOrderState,
  broker: number,
  harmful: boolean,
): readonly { readonly name: string; readonly detail: string; readonly canCopy: boolean }[] =>
  state.uneven.flatMap((compared) => {
    const behind = compared.behind.find(
      (each) => each.copy.broker === broker && (harmful ? each.harmful : each.mayLead),
    )

    return behind === undefined || hasSafeLeader(state.live, compared)
      ? []
      : [
          {
            name: compared.name,
            detail: describeIncompleteReplica(compared.name, behind),
            canCopy: planReplicaCopy(state.survey, compared, behind) !== null,
          },
        ]
  })

/**
 * Lists the partitions that this broker saves by starting first: it has all their records, and another broker that
 * could become leader does not.
 */
const listRescuedBy = (state: StartOrderState, broker: number): readonly ReplicaComparison[] =>
  state.uneven.filter(
    (each) =>
      !hasSafeLeader(state.live, each) &&
      each.behind.some(({ harmful }) => harmful) &&
      each.whole.some((copy) => copy.broker === broker),
  )

/** Explains to the operator why the broker has this place in the order. */
const explainStart = (state: StartOrderState, broker: number): string => {
  if (!state.survey.partitions.known)
    return (
      'kdr cannot read the last known ISRs, or whether unclean election is on, ' +
      'and does not start the broker before it can'
    )

  const missing = listRecordsMissingAtStart(state, broker, true)
  const notCopyable = missing.flatMap(({ detail, canCopy }) => (canCopy ? [] : [detail]))
  if (notCopyable.length > 0) return `no broker with every record can start before it: ${joinTruncated(notCopyable, 3)}`
  if (missing.length > 0) return `kdr first copies ${joinTruncatedNames(missing)} to it from other brokers`

  const rescued = listRescuedBy(state, broker)
  if (rescued.length > 0)
    return `it has the records of ${joinTruncatedNames(rescued)} that another broker would lead without`

  const alreadySafe = new Set(
    state.uneven
      .filter((each) => each.behind.some(({ harmful }) => harmful) && hasSafeLeader(state.live, each))
      .map(({ name }) => name),
  )
  const unlocked = listUnlockedBy(state, broker).filter(({ name }) => !alreadySafe.has(name))
  const unelectable = state.leaderless.filter((each) => each.hasNoElectable && each.replicas.includes(broker))
  if (unlocked.length === 0 && unelectable.length > 0)
    return `Kafka has no eligible leader replica for ${joinTruncatedNames(unelectable)}: kdr compares the logs afterwards`
  if (unlocked.length === 0) return 'no partition waits for it, so it only has to catch up'

  const crashed = unlocked.filter((each) => each.crashed)
  const notCrashed = unlocked.filter((each) => !each.crashed)
  const withThisBrokerOnly = notCrashed.filter(({ lastKnownIsr }) => lastKnownIsr.length === 1)
  const text = compact([
    withThisBrokerOnly.length > 0 &&
      `it is the only broker in the last known ISR of ${joinTruncatedNames(withThisBrokerOnly)}`,
    withThisBrokerOnly.length === 0 &&
      notCrashed.length > 0 &&
      `it is in the last known ISR of ${joinTruncatedNames(notCrashed)}`,
    crashed.length > 0 &&
      `it was the last leader of ${joinTruncatedNames(crashed)} before all replicas crashed, ` +
        'and may lack unflushed records',
  ])
  return `${unlocked.length} partitions wait for this broker: ${text.join('; ')}`
}

/**
 * Lists the partitions that a broker with an empty disk would lead with an empty log. Such a broker may start only
 * after another broker of the last known ISR. Partitions whose only replica is proven lost are left out, because the
 * safety check at the start asks the operator about them.
 */
const listEndangered = (
  survey: SurveyWith<'partitions'>,
  live: ReadonlySet<number>,
  broker: number,
): readonly string[] =>
  listAllPartitions(survey)
    .filter(
      ({ replicas }) => replicas.includes(broker) && !(replicas.length === 1 && isDataProvenLost(survey, broker, [])),
    )
    .filter((row) => couldLeadAlone(row, broker, live))
    .map(formatPartition)

/** Returns why the broker must not start now, or null if it may. */
export const findStartBlocker = (survey: Survey, broker: number): Message | null => {
  const { kind, restart, because, instead } = classifyFailure(survey, broker)
  return restart === 'no'
    ? advise`${nameFailureKind(kind)}: ${because}${instead === null ? '' : advise`; ${instead}`}`
    : null
}

/**
 * Returns why a broker that still runs is restarted after the other `dead` brokers, or null. A broker that accepts no
 * new connection still replicates over its old ones. A hung broker may still vote, because the controller in its
 * process works, and kdr never stops a voter while another one is missing.
 */
const explainLateRestart = (survey: Survey, broker: number, dead: readonly number[]): string | null => {
  if (findConnectionFailure(survey, broker) !== null) {
    const areAllAlike = dead.every((id) => findConnectionFailure(survey, id) !== null)
    return `it accepts no new connection: kdr restarts ${areAllAlike ? 'one broker at a time' : 'it after the dead brokers'}`
  }
  if (isHungWhileRegistered(survey, broker))
    return 'it hangs, but is registered: kdr restarts it after the dead brokers'
  const missing = listVotersBlockingStop(survey, broker).find(({ id, isProven }) => isProven && dead.includes(id))
  return missing === undefined ? null : `it still votes in the quorum: kdr restarts it after broker ${missing.id}`
}

/**
 * Returns the brokers in the order of their pods, if an OrderedReady StatefulSet was scaled down and that order is
 * safe: no broker lacks records that it could lead, or starts before the last known ISR of a partition. Otherwise null.
 */
const findOrdinalOrder = (state: StartOrderState, brokers: readonly number[]): readonly number[] | null => {
  const pods = brokers.flatMap((broker) => {
    const node = findBrokerNode(state.survey, broker)
    const isInTurn = node?.workload.known === true && node.workload.value?.ordered && isWaitingFor(node, 'ScaledDown')
    return isInTurn ? [{ broker, ordinal: parsePodOrdinal(node.name) }] : []
  })
  if (pods.length < brokers.length) return null

  const order = pods.sort((a, b) => a.ordinal - b.ordinal).map(({ broker }) => broker)
  const isSafe = order.every((broker, at) => {
    const live = new Set([...state.live, ...order.slice(0, at)])
    const isEarly = ({ replicas, lastKnownIsr }: WaitingPartition) =>
      replicas.includes(broker) && !lastKnownIsr.some((id) => id === broker || live.has(id))
    return listRecordsMissingAtStart({ ...state, live }, broker, false).length === 0 && !state.leaderless.some(isEarly)
  })
  return isSafe ? order : null
}

/**
 * Plans the order in which the `dead` brokers start:
 *
 * 1. Postpone the brokers that need a repair before they can start.
 * 2. Order the brokers with intact disks. The next one is always the broker that would lead the fewest partitions while
 *    lacking records. Among equals it is the one for which the most partitions wait, and then the lower id. The order
 *    of a StatefulSet's pods comes first where it is safe (`findOrdinalOrder`).
 * 3. Add the brokers with empty disks, but only if other brokers can lead all partitions that they could lead.
 * 4. Add the brokers that still run, and whose restart has to wait for the others (`explainLateRestart`).
 *
 * This describes `riskyStarts: 'too'`, which means that they start too. With `'postpone'`, the brokers of steps 3 and
 * 4, and any whose start would lose records, are postponed instead. `compared` is the comparison of the replicas on the
 * disks, if kdr has read them.
 */
export const planStartOrder = (
  survey: SurveyWith<'brokers'>,
  dead: readonly number[],
  riskyStarts: 'postpone' | 'too',
  compared: readonly ReplicaComparison[] = [],
): BrokerStartOrder => {
  // While no broker runs, the partitions may be unreadable. The order then says so, and the guards hold each start.
  const leaderless = [...(valueOrSafeChoice(survey.partitions, null)?.rows() ?? [])]
    .filter(({ leader }) => leader < 0)
    .map((row) => ({
      name: formatPartition(row),
      replicas: row.replicas,
      lastKnownIsr: listElectableReplicas(row) ?? [],
      crashed: findCrashedLastLeader(row) !== null,
      hasNoElectable: hasNoElectableReplica(row),
      clean: isUncleanOff(survey, row),
    }))

  const state: StartOrderState = {
    survey,
    leaderless,
    live: new Set(listAllBrokerIds(survey).filter((id) => !dead.includes(id) && isBrokerUp(survey, id))),
    uneven: compared.filter(({ behind }) => behind.length > 0),
  }
  const order: PlannedBrokerStart[] = []
  const postponed: PlannedBrokerStart[] = []
  const startable = new Set<number>()
  for (const broker of dead) {
    const because = findStartBlocker(survey, broker)
    if (because === null) startable.add(broker)
    else postponed.push({ broker, because })
  }

  const lateRestarts = [...startable].flatMap((broker) => {
    const because = explainLateRestart(survey, broker, dead)
    return because === null ? [] : [{ broker, because }]
  })
  for (const { broker } of lateRestarts) startable.delete(broker)
  const withIntactDisks = [...startable].filter((broker) => getDiskFitness(findBrokerNode(survey, broker)).fit)
  const atRisk: string[] = []

  for (const { broker, because, lacked } of pickBestBrokers(state, withIntactDisks)) {
    if (lacked.length > 0 && riskyStarts === 'postpone') {
      postponed.push({ broker, because })
      continue
    }
    order.push({ broker, because })
    atRisk.push(...lacked)
    state.live.add(broker)
  }

  for (const broker of [...startable].filter((id) => !withIntactDisks.includes(id)).sort((a, b) => a - b)) {
    const names = hasFacts(survey, 'partitions') ? listEndangered(survey, state.live, broker) : null
    const disk = 'its disk may have lost the data'

    if (riskyStarts === 'postpone') postponed.push({ broker, because: `${disk}: it starts last, when the others lead` })
    else if (names === null) order.push({ broker, because: `${disk}: ${explainStart(state, broker)}` })
    else if (names.length === 0)
      order.push({ broker, because: `${disk}: it starts last and copies everything from the leaders` })
    else {
      const risk = `it is the only one left of the last known ISR of ${joinTruncated(names)}`
      postponed.push({ broker, because: `${disk}, and ${risk}: it would lead with an empty log (G2)` })
    }
  }

  // The steps between the two rounds need a broker that answers.
  const mustRestartNow = order.length === 0 && isLockedOut(survey)
  const postponedOrOrder = riskyStarts === 'postpone' && !mustRestartNow ? postponed : order
  postponedOrOrder.push(...lateRestarts)
  return { order, held: postponed, atRisk }
}

/**
 * Lists the dead brokers for which running the recovery again would not help. Their start is postponed, and no other
 * replica of their leaderless partitions is up to take over.
 */
export const listWaitingBrokers = (survey: Survey): readonly number[] => {
  // Without these facts, another run may help every broker.
  if (!hasFacts(survey, 'brokers', 'partitions')) return []
  const down = listAllBrokerIds(survey).filter((id) => !isBrokerUp(survey, id))
  const leaderless = listAllPartitions(survey).filter(({ leader }) => leader < 0)
  return planStartOrder(survey, down, 'too').held.flatMap(({ broker }) => {
    const leaderlessOnBroker = leaderless.filter(({ replicas }) => replicas.includes(broker))
    return leaderlessOnBroker.length > 0 &&
      leaderlessOnBroker.every(({ replicas }) => replicas.every((id) => down.includes(id)))
      ? [broker]
      : []
  })
}

/**
 * Yields the best broker to start next, given the brokers that are live at that moment. The caller adds each broker
 * that it starts to `state.live`. `lacked` are the partitions whose lacking records kdr cannot copy to the broker.
 */
function* pickBestBrokers(
  state: StartOrderState,
  brokers: readonly number[],
): Generator<PlannedBrokerStart & { readonly lacked: readonly string[] }> {
  const remaining = new Set(brokers)
  const byOrdinal = findOrdinalOrder(state, brokers) ?? []
  while (remaining.size > 0) {
    // `copies` counts the partitions of which the broker lacks probably acknowledged records, and `shorter` those of
    // which it lacks any. `stale` counts those that it could lead by an unclean election, and `unlocked` those that
    // wait for it.
    const ranked = [...remaining].map((broker) => ({
      broker,
      lacked: listRecordsMissingAtStart(state, broker, true).flatMap(({ name, canCopy }) => (canCopy ? [] : [name])),
      copies: listRecordsMissingAtStart(state, broker, true).length,
      stale: listStaleOn(state, broker).length,
      shorter: listRecordsMissingAtStart(state, broker, false).length,
      unlocked: listUnlockedBy(state, broker).length + listRescuedBy(state, broker).length,
    }))
    const [next] = ranked.sort(
      (a, b) =>
        byOrdinal.indexOf(a.broker) - byOrdinal.indexOf(b.broker) ||
        a.lacked.length - b.lacked.length ||
        a.copies - b.copies ||
        a.stale - b.stale ||
        a.shorter - b.shorter ||
        b.unlocked - a.unlocked ||
        a.broker - b.broker,
    )
    if (next === undefined) return
    remaining.delete(next.broker)
    yield { broker: next.broker, because: explainStart(state, next.broker), lacked: next.lacked }
  }
}
