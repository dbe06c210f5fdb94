// The guards that protect the partitions of a broker that stops or starts. Users know these guards by their ids:
// - G1: a stop must leave every partition with at least min.insync.replicas.
// - UNCLEAN: a start must not allow an unclean election.
// - G2: a broker with a stale or empty disk must not become leader.

import { unique } from '../../collections.ts'
import type { Guard, GuardRefusal } from '../../engine/task.ts'
import { advise, kdr, kdrNext, type Message, shellLine } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { listAllBrokerIds, listNodesWithRole, listUnmatchedBrokerNodes, type SurveyWith } from '../../model/facts.ts'
import { BLANK_DISK_GUARD, type GuardId, MIN_ISR_GUARD } from '../../model/guards.ts'
import { isKnownTrue } from '../../model/known.ts'
import type { ClusterNode, NodeRole } from '../../model/node.ts'
import {
  ELR_ERASURE_WARNING,
  formatPartition,
  getEffectiveMinIsr,
  hasNoElectableReplica,
  listElectableReplicas,
  type PartitionRow,
  type PartitionTable,
  UNCLEAN_ELECTION_KEY,
} from '../../model/partitions.ts'
import { findBrokerNode, findNodeByName, type Survey } from '../../model/survey.ts'
import {
  findConnectionFailure,
  getBrokerStatus,
  hasQuorum,
  isBrokerUp,
  isIsrHidden,
  isLockedOut,
  isOnlyBroker,
  isOnlyBrokerRenewed,
  isOnlyBrokerUninformed,
  isOutOfService,
  listFailedLogDirs,
  listHostedPartitions,
  servesOldConnections,
} from '../brokers/status.ts'
import {
  type BrokerTarget,
  buildRefusal,
  buildUnknownRefusal,
  forceAsLoss,
  joinTruncated,
  joinTruncatedNames,
  listNames,
} from '../findings.ts'
import { adviseOnRunningMoves } from '../plans/reassignment.ts'
import { isFencedWithoutQuorum } from '../quorum/expired.ts'
import { adviseBrokerCures, staysOutOfService } from '../starts/cures.ts'
import { isMisadvertised, isWaitingFor, listBrokersOnNodes } from '../survey-views.ts'
import { defineGuard, type Refusals } from './define.ts'

/** The facts that every guard of a broker needs. The platform and the disks give them while no broker answers. */
const BROKER_FACTS = ['brokers', 'members'] as const
export type BrokerSurvey = SurveyWith<(typeof BROKER_FACTS)[number]>

export const defineBrokerGuard = <T extends BrokerTarget>(
  name: GuardId,
  check: (now: BrokerSurvey, target: T) => Refusals,
): Guard<T> => defineGuard({ name, needs: BROKER_FACTS, protects: labelBroker, check })

/** Refuses if another broker is not up, or if a broker node runs no broker that kdr knows. */
const checkOtherBrokersUp = (now: BrokerSurvey, table: PartitionTable, target: BrokerTarget): GuardRefusal | null => {
  const nodesWithoutBroker = listUnmatchedBrokerNodes(now)
  const others = listAllBrokerIds(now).filter((id) => id !== target.broker)
  const notUp = others.map((id) => ({ id, ...getBrokerStatus(now, id) })).filter(({ status }) => status !== 'up')
  if (notUp.length === 0 && nodesWithoutBroker.length === 0) return null

  const notUpIds = new Set(notUp.map((other) => other.id))
  const hosted = listHostedPartitions(table, target.broker)
  const shared = hosted.filter((row) => row.replicas.some((replica) => notUpIds.has(replica)))
  const names = (shared.length > 0 ? shared : hosted).map(formatPartition)
  const brokers = [...notUp.map((other) => `broker ${other.id}`), ...nodesWithoutBroker]
  const why = notUp[0]?.because ?? `kdr cannot see which broker runs in ${joinTruncated(nodesWithoutBroker)}`
  const because = `another broker is down (${why}): partitions of both would lose a second replica`

  return buildRefusal(
    MIN_ISR_GUARD,
    because,
    names.length > 0 ? names : brokers,
    advise`recover that broker or give it up first: ${kdrNext('diagnose')} shows the command`,
  )
}

/**
 * Returns how many in-sync replicas a partition needs, or null if that is not known. For acks=all Kafka needs
 * min.insync.replicas, and at least one replica to lead. Strimzi's KafkaAvailability counts in the same way.
 */
const getRequiredIsr = (table: PartitionTable, row: PartitionRow): number | null => {
  const minIsr = getEffectiveMinIsr(table, row, 'highest')
  return minIsr.known ? Math.max(minIsr.value, 1) : null
}

/**
 * Lists the partitions that a stop of the broker can harm. Normally these are all its partitions.
 *
 * The exception is a broker with a failed log directory, which it uses again only after a restart. Waiting would never
 * bring those replicas back in sync. So two kinds of partition are left out: those whose ISR the broker has already
 * left, and replicated partitions that are already offline, provided that the broker still has its data.
 */
const listPartitionsAtStake = (
  now: Survey,
  table: PartitionTable,
  { broker }: BrokerTarget,
): readonly PartitionRow[] => {
  const hosted = listHostedPartitions(table, broker)
  const failed = listFailedLogDirs(now, broker)
  if (failed.length === 0 || !failed.every(({ full, repaired }) => full || repaired)) return hosted
  const hasItsData = getDiskFitness(findBrokerNode(now, broker)).fit
  return hosted.filter(({ leader, isr, replicas }) =>
    leader < 0 ? !hasItsData || replicas.length === 1 : isr.includes(broker),
  )
}

/** Whether the partition would be below its min ISR if only these replicas were in sync. */
const isBelowMinIsr = (table: PartitionTable, row: PartitionRow, inSync: readonly number[]): boolean =>
  inSync.length < (getRequiredIsr(table, row) ?? Number.POSITIVE_INFINITY)

const listOtherBrokers = (ids: readonly number[], excluded: readonly number[]): readonly number[] =>
  ids.filter((id) => !excluded.includes(id))

/**
 * Advises how to make the stop of the broker safe if the `belowMinIsr` partitions lack replicas on other brokers that
 * have a failed log directory. Those replicas never catch up by themselves. Returns null if waiting can still help.
 */
const adviseOnFailedLogDirs = (
  now: BrokerSurvey,
  table: PartitionTable,
  { broker }: BrokerTarget,
  belowMinIsr: readonly PartitionRow[],
): Message | null => {
  const withFailedLogDir = listAllBrokerIds(now).filter((id) => id !== broker && listFailedLogDirs(now, id).length > 0)
  const listOffline = ({ replicas, isr }: PartitionRow) =>
    replicas.filter((id) => withFailedLogDir.includes(id) && !isr.includes(id))
  const stuck = belowMinIsr.filter(
    (row) =>
      listOffline(row).length > 0 &&
      isBelowMinIsr(table, row, listOtherBrokers(row.replicas, [broker, ...listOffline(row)])),
  )
  if (stuck.length === 0) return null

  const blockingBrokers = unique(stuck.flatMap(listOffline))
  const cause = `waiting does not help, because ${nameBrokers(blockingBrokers, 'has', 'have')} a failed log directory`
  const restartable = blockingBrokers.find((id) =>
    listPartitionsAtStake(now, table, { broker: id }).every(
      (row) => !isBelowMinIsr(table, row, listOtherBrokers(row.isr, [id])),
    ),
  )
  if (restartable !== undefined) {
    const scenario = listFailedLogDirs(now, restartable).some(({ full }) => full) ? 'disk-full' : 'single-broker'
    const command = kdrNext('recover', scenario, '--broker', restartable)
    return advise`${cause}. Recover broker ${restartable} first: ${command}`
  }

  const blocked = `${cause} and cannot restart either`
  const smallestIsr = belowMinIsr.reduce(
    (least, { isr }) => Math.min(least, listOtherBrokers(isr, [broker]).length),
    Infinity,
  )
  if (smallestIsr === 0)
    return `${blocked}. Give these partitions another replica on a healthy broker, then run this again`
  return (
    `${blocked}. Give these partitions another replica on a healthy broker, or lower min.insync.replicas of ` +
    `${joinTruncated(unique(belowMinIsr.map(({ topic }) => topic)))} to ${smallestIsr} until their replicas are back. ` +
    `${ELR_ERASURE_WARNING}. Then run this again`
  )
}

/** Followers cannot copy from a leader that advertises a wrong address, so waiting for them does not help. */
const adviseOnMisadvertisedLeader = (
  now: BrokerSurvey,
  { broker }: BrokerTarget,
  belowMinIsr: readonly PartitionRow[],
): string | null => {
  const isLeftAlone = belowMinIsr.some(({ leader, isr, replicas }) => leader === broker && isr.length < replicas.length)
  return isLeftAlone && now.brokers.value.some((each) => each.id === broker && isMisadvertised(each))
    ? `waiting does not help, because no follower reaches broker ${broker}. Correct its advertised.listeners, and restart it by hand, cleanly. Its partitions pause meanwhile`
    : null
}

/** Refuses if the stop would leave a partition below its min ISR. The `absent` brokers do not count as in sync. */
const checkMinIsr = (
  now: BrokerSurvey,
  table: PartitionTable,
  target: BrokerTarget,
  absent: readonly number[] = [],
): GuardRefusal | null => {
  const atStake = listPartitionsAtStake(now, table, target)
  const unread = atStake.filter((row) => getRequiredIsr(table, row) === null)
  if (unread.length > 0)
    return buildUnknownRefusal(
      MIN_ISR_GUARD,
      'the effective min.insync.replicas of these partitions could not be read',
      unread.map(formatPartition),
    )

  const belowMinIsr = atStake.filter((row) =>
    isBelowMinIsr(table, row, listOtherBrokers(row.isr, [target.broker, ...absent])),
  )
  const [example] = belowMinIsr
  if (example === undefined) return null

  const names = belowMinIsr.map(formatPartition)
  // The operator may overrule the refusal only if all these partitions have a single replica.
  const force = belowMinIsr.every((row) => row.replicas.length === 1) ? forceAsLoss(names) : null
  const minIsr = getRequiredIsr(table, example)
  const isr = example.isr.filter((id) => !absent.includes(id))
  const detail = `${formatPartition(example)}: ISR [${isr.join(',')}], min ISR ${minIsr}`
  const instead = belowMinIsr.some((row) => row.replicas.some((id) => !row.isr.includes(id) || absent.includes(id)))
    ? 'wait until their replicas are in sync again, then run this again'
    : `give these partitions another replica, or lower their min.insync.replicas for now. ${ELR_ERASURE_WARNING}`

  return buildRefusal(
    MIN_ISR_GUARD,
    `without broker ${target.broker} the ISR would be below min.insync.replicas (${detail})`,
    names,
    adviseOnFailedLogDirs(now, table, target, belowMinIsr) ??
      adviseOnMisadvertisedLeader(now, target, belowMinIsr) ??
      instead,
    { force },
  )
}

export const labelBroker = (target: BrokerTarget): readonly string[] => [`broker ${target.broker}`]

const checkBrokerKnown = (now: BrokerSurvey, target: BrokerTarget): GuardRefusal | null => {
  if (now.brokers.value.some((broker) => broker.id === target.broker)) return null

  const because = `broker ${target.broker} could not be read`
  return buildUnknownRefusal(
    MIN_ISR_GUARD,
    because,
    labelBroker(target),
    advise`${kdrNext('diagnose')} lists the known brokers`,
  )
}

const HIDDEN_ISR = 'kdr cannot read the ISR, because no broker accepts a new connection'

const adviseOnDownBrokers = (now: Survey, down: readonly number[]): Message =>
  advise`bring ${nameBrokers(down)} back first: ${adviseBrokerCures(now, down) ?? kdrNext('diagnose')}`

/**
 * Checks the stop of a broker that accepts no new connection. Such a broker needs its restart, even while others are
 * down or replicas move. Its old connections keep it in its ISRs, so these still count. The operator may accept a pause
 * in writes, because no record is lost.
 */
const checkUnreachableBrokerStop = (now: BrokerSurvey, target: BrokerTarget): GuardRefusal | null => {
  // Without clients and other brokers, no old connection is left that a restart would end.
  if (isOnlyBrokerRenewed(now, target.broker) && findBrokerNode(now, target.broker)?.hasNoClients) return null
  // A dead broker stays in its ISRs until its session has ended and a controller has acted.
  const absent = listAllBrokerIds(now).filter((id) => !isBrokerUp(now, id) && !servesOldConnections(now, id))
  const refusal = now.partitions.known
    ? checkMinIsr(now, now.partitions.value, target, absent)
    : buildUnknownRefusal(
        MIN_ISR_GUARD,
        isIsrHidden(now) ? HIDDEN_ISR : `the partitions could not be read: ${now.partitions.why}`,
        labelBroker(target),
      )
  if (refusal === null) return null
  // Forcing the pause must not also cover partitions with one replica, whose loss the operator has to accept by name.
  const atStake = now.partitions.known ? listPartitionsAtStake(now, now.partitions.value, target) : []
  const unreplicated = atStake.filter(({ replicas }) => replicas.length === 1).map(formatPartition)
  const force = unreplicated.length > 0 ? forceAsLoss(unreplicated) : ({ as: 'stop', partitions: [] } as const)
  // A broker that has just been restarted needs a moment to be in sync. One that stays down is not worth a wait.
  const down = absent.filter((id) => staysOutOfService(now, id))
  const mayCatchUp =
    absent.length > down.length ||
    atStake.some(({ isr, replicas }) => listOtherBrokers(replicas, [...isr, ...down]).length > 0)
  const lacksData = !isLockedOut(now) && (refusal.lacksData === true || mayCatchUp)
  const instead = down.length === 0 ? refusal.instead : adviseOnDownBrokers(now, down)
  return buildRefusal(MIN_ISR_GUARD, refusal.because, refusal.protects, instead, { force, lacksData })
}

/** Checks that the broker can be stopped: all other brokers are up, no reassignment runs, and min ISR still holds. */
const checkRestart = (now: BrokerSurvey, target: BrokerTarget): GuardRefusal | null => {
  const unreadable = checkBrokerKnown(now, target)
  if (unreadable !== null) return unreadable
  if (isOutOfService(now, target.broker) || isOnlyBrokerUninformed(now, target.broker)) return null
  if (findConnectionFailure(now, target.broker) !== null) return checkUnreachableBrokerStop(now, target)
  if (!now.partitions.known)
    return buildUnknownRefusal(
      MIN_ISR_GUARD,
      `the partitions could not be read: ${now.partitions.why}`,
      labelBroker(target),
    )

  const otherBrokerDown = checkOtherBrokersUp(now, now.partitions.value, target)
  if (otherBrokerDown !== null) return otherBrokerDown
  if (!now.reassigning.known)
    return buildUnknownRefusal(
      MIN_ISR_GUARD,
      `reassignments could not be read: ${now.reassigning.why}`,
      labelBroker(target),
    )
  if (now.reassigning.value.length === 0) return checkMinIsr(now, now.partitions.value, target)

  return buildRefusal(
    MIN_ISR_GUARD,
    'a reassignment is running and may wait for this broker',
    now.reassigning.value.map(formatPartition),
    adviseOnRunningMoves(now, now.reassigning.value),
  )
}

/**
 * Refuses a stop that would leave a partition below min.insync.replicas (G1). Stopping a broker that is out of service
 * takes nothing away, so it need not wait for other brokers or for a reassignment.
 */
export const minIsrGuard = <T extends BrokerTarget>(): Guard<T> => defineBrokerGuard(MIN_ISR_GUARD, checkRestart)

/** Applies the min ISR check before a node of the quorum stops, if that node is a broker too. */
export const checkCombinedNodeMinIsr = (
  now: SurveyWith<'members'>,
  { member: node }: { readonly member: string },
): Refusals => {
  if (findNodeByName(now, node)?.roles.includes('broker') !== true || isFencedWithoutQuorum(now, node)) return null
  const [broker] = listBrokersOnNodes(now, [node])
  return broker === undefined
    ? buildUnknownRefusal(MIN_ISR_GUARD, `kdr cannot see which broker runs in ${node}`, [node])
    : minIsrGuard().check(now, { broker })
}

/**
 * Refuses to stop a broker that may still serve. The recovery of several dead brokers uses this, because a surviving
 * broker may have the last in-sync replicas.
 */
export const checkNotSurvivor = (now: BrokerSurvey, target: BrokerTarget): GuardRefusal | null => {
  const unreadable = checkBrokerKnown(now, target)
  if (unreadable !== null || isOutOfService(now, target.broker)) return unreadable
  if (findConnectionFailure(now, target.broker) !== null) return checkUnreachableBrokerStop(now, target)

  const names = now.partitions.known
    ? listHostedPartitions(now.partitions.value, target.broker).map(formatPartition)
    : []
  const risk = 'while others are down, it may have the last in-sync replicas'
  const because = `broker ${target.broker} may still serve: ${risk}`

  return buildRefusal(
    MIN_ISR_GUARD,
    because,
    names.length > 0 ? names : labelBroker(target),
    advise`bring the dead brokers back first: ${kdrNext('diagnose')} lists them`,
  )
}

/**
 * Whether the node runs, but no client or broker can reach it. Connecting it again takes nothing away, even while it is
 * still registered.
 */
const isCutOff = (now: Survey, { broker }: BrokerTarget): boolean =>
  isWaitingFor(findBrokerNode(now, broker), 'NoNetwork')

/**
 * Refuses to start a broker that may still serve. Other dead brokers and running reassignments are no obstacle to a
 * start: they are reasons for it.
 */
export const checkNotServing = (now: BrokerSurvey, target: BrokerTarget): GuardRefusal | null => {
  const unreadable = checkBrokerKnown(now, target)
  if (unreadable !== null || isCutOff(now, target) || isOutOfService(now, target.broker)) return unreadable
  return buildRefusal(
    MIN_ISR_GUARD,
    `broker ${target.broker} may still serve: kdr does not start it a second time`,
    labelBroker(target),
    kdr('diagnose'),
  )
}

// UNCLEAN: no broker starts while a stale replica could be elected without the operator's consent (KIP-106), or while
// that is not known.

/**
 * Whether the partition has no leader and this broker is not in its last known ISR. With unclean election on, the
 * controller would elect the broker although it lacks records (KafkaController, KIP-106).
 */
const couldBeStale = (row: PartitionRow, broker: number): boolean =>
  row.leader < 0 && listElectableReplicas(row)?.includes(broker) !== true

/**
 * Whether the controller might elect this broker although it lacks records. That is possible if unclean election is on,
 * or if kdr knows neither that setting nor the last known ISR.
 */
const couldElectStale = (table: PartitionTable, row: PartitionRow, broker: number): boolean => {
  const unclean = table.topic(row.topic)?.uncleanElection
  return (
    couldBeStale(row, broker) &&
    (unclean === undefined || (unclean.known ? unclean.value : listElectableReplicas(row) === null))
  )
}

const STALE_LEADER_RISK =
  'if it starts now, it could lead although it lacks records, and the other replicas would delete theirs'

/** The role of the nodes that decide on an unclean election. With ZooKeeper, any broker may be the controller. */
export const getElectingRole = (now: SurveyWith<'members'>): NodeRole =>
  listNodesWithRole(now, 'controller').length > 0 ? 'controller' : 'broker'

/** Lists the nodes of that role whose configuration switches unclean election on. */
export const listUncleanInConfig = (now: SurveyWith<'members'>): readonly ClusterNode[] =>
  listNodesWithRole(now, getElectingRole(now)).filter(
    ({ configured }) => configured?.known && configured.value[UNCLEAN_ELECTION_KEY]?.trim().toLowerCase() === 'true',
  )

/** Says why Kafka would not elect the broker for these partitions without an unclean election. */
const explainNotElectable = (rows: readonly PartitionRow[], broker: number): string =>
  rows.every(hasNoElectableReplica)
    ? 'Kafka has erased their eligible leader replicas'
    : `broker ${broker} is not in their last known ISR`

/**
 * Checks a start that must happen before kdr can know which replicas are in sync, such as one that brings the quorum
 * back. This refuses only if the configuration of a node that elects leaders switches unclean election on. Kafka's
 * default is off.
 */
const checkUncleanInConfig = (now: BrokerSurvey, broker: number): GuardRefusal | null => {
  const enabled = listUncleanInConfig(now)
  if (enabled.length === 0) return null
  const because =
    `${UNCLEAN_ELECTION_KEY}=true is in the configuration of ${joinTruncatedNames(enabled)}, ` +
    `and ${hasQuorum(now) ? '' : 'without a quorum '}it is not known which replicas are in sync: ${STALE_LEADER_RISK}`
  const instead = `set ${UNCLEAN_ELECTION_KEY}=false in the configuration of ${joinTruncatedNames(enabled)}`
  return buildRefusal('UNCLEAN', because, [`broker ${broker}`], instead, { force: forceAsLoss([]) })
}

/** Whether broker and voter run in one process (combined KRaft nodes), or in one container with a ZooKeeper server. */
export const hasQuorumRole = ({ coordination }: Survey, node: ClusterNode | undefined): boolean =>
  node !== undefined &&
  coordination.known &&
  node.roles.includes(coordination.value.kind === 'kraft' ? 'controller' : 'zookeeper')

/** Advises how to exclude an unclean election. `electable` are the brokers that could lead without one. */
const adviseUncleanOff = (now: BrokerSurvey, electable: readonly number[]): string => {
  const isAnyBrokerUp = listAllBrokerIds(now).some((id) => isBrokerUp(now, id))
  const check = isAnyBrokerUp
    ? `set ${UNCLEAN_ELECTION_KEY}=false on these topics, then run this again`
    : `make sure that ${UNCLEAN_ELECTION_KEY} is false in the configuration file of every ${getElectingRole(now)}: a ` +
      'forced start then loses nothing'
  const inOrder = `start ${nameBrokers(electable)} first, unless kdr has found fewer records there`
  return electable.length === 0 ? check : `${inOrder}; or ${check}`
}

/**
 * Refuses to start a broker that may lack records, if kdr cannot tell whether unclean election is on. The operator can
 * force the start by confirming the possible loss of data.
 */
const checkUncleanKnown = (now: BrokerSurvey, { broker }: BrokerTarget): GuardRefusal | null => {
  if (!now.partitions.known) {
    if (isOnlyBroker(now, broker)) return null
    if (!hasQuorum(now) && hasQuorumRole(now, findBrokerNode(now, broker))) return checkUncleanInConfig(now, broker)
    // All other brokers still replicate over their old connections, so no partition waits for one of them.
    const areOthersRunning = listAllBrokerIds(now).every((id) => id === broker || servesOldConnections(now, id))
    if (isIsrHidden(now) && areOthersRunning) return checkUncleanInConfig(now, broker)
    const because =
      `kdr cannot tell which replicas are in sync, or whether unclean election is on (${now.partitions.why}): ` +
      STALE_LEADER_RISK
    return buildUnknownRefusal('UNCLEAN', because, [`broker ${broker}`])
  }

  const table = now.partitions.value
  const unsure = listHostedPartitions(table, broker).filter(
    (row) => couldBeStale(row, broker) && table.topic(row.topic)?.uncleanElection.known !== true,
  )
  if (unsure.length === 0) return null

  const partitions = unsure.map(formatPartition)
  const setting = table.topic(unsure[0]?.topic ?? '')?.uncleanElection
  const unreadNodes = setting?.known === false && setting.code === 'node-unread' ? ` (${setting.why})` : ''
  const because =
    `these partitions have no leader, ${explainNotElectable(unsure, broker)}, ` +
    `and kdr cannot tell whether unclean election is on${unreadNodes}: ${STALE_LEADER_RISK}`
  const instead = adviseUncleanOff(now, unique(unsure.flatMap((row) => listElectableReplicas(row) ?? [])))
  return buildRefusal('UNCLEAN', because, partitions, instead, { force: forceAsLoss(partitions), lacksData: true })
}

export const uncleanKnownGuard = <T extends BrokerTarget>(): Guard<T> => defineBrokerGuard('UNCLEAN', checkUncleanKnown)

/**
 * Refuses a start while unclean election is on for any topic. The operator cannot overrule that. If kdr merely cannot
 * read the setting, the operator can force the start by accepting a loss of data.
 */
export const checkUncleanOff = (now: BrokerSurvey, target: BrokerTarget): GuardRefusal | null => {
  // While no broker is up, kdr cannot switch unclean election off, so this check does not demand it. The guard G2 then
  // judges each partition by its last known ISR.
  const isAnyBrokerUp = listAllBrokerIds(now).some((id) => isBrokerUp(now, id))
  const topics = isAnyBrokerUp && now.partitions.known ? now.partitions.value.topics : []
  const enabled = listNames(topics.filter(({ uncleanElection }) => isKnownTrue(uncleanElection)))
  if (enabled.length === 0) return checkUncleanKnown(now, target)

  const because =
    `unclean election is on for ${joinTruncated(enabled)}: ` +
    `if broker ${target.broker} starts now, it could lead although it lacks records`

  return buildRefusal(
    'UNCLEAN',
    because,
    enabled,
    advise`${shellLine(`kafka-configs --alter --topic TOPIC --add-config ${UNCLEAN_ELECTION_KEY}=false`)}, then run this again`,
  )
}

// G2: no broker starts if it could become leader although it lacks records, because it is stale or has lost its disk.
// This is the gap that KIP-966 describes. The operator can overrule this guard only for partitions whose single replica
// was on a lost disk.

/**
 * Whether a broker's disks are known to have its data. `stateKnown` means that kdr has seen the disk to be empty or
 * lost, as opposed to being unable to read it.
 */
type DiskFitness =
  { readonly fit: true } | { readonly fit: false; readonly because: string; readonly stateKnown: boolean }

const unfitDisk = (because: string, stateKnown: boolean): DiskFitness => ({
  fit: false,
  because,
  stateKnown: stateKnown,
})

/** Checks that all volumes of the node are known to be intact. */
export const getDiskFitness = (node: ClusterNode | undefined): DiskFitness => {
  if (node === undefined) return unfitDisk('the node of this broker, and so its volume, could not be read', false)
  if (node.volumes.length === 0) return unfitDisk(`${node.name} has no visible volume`, false)
  for (const volume of node.volumes) {
    if (!volume.state.known) return unfitDisk(`volume ${volume.name} could not be read (${volume.state.why})`, false)
    if (volume.state.value !== 'intact') return unfitDisk(`volume ${volume.name} is ${volume.state.value}`, true)
  }
  return { fit: true }
}

/**
 * Calls a disk unfit if deleting the pod would delete it too: it has no volume claim, or the claim is being deleted.
 */
const checkDiskOutlivesPod = (node: ClusterNode | undefined): DiskFitness => {
  for (const { name, backing } of node?.volumes ?? []) {
    if (backing === null) return unfitDisk(`volume ${name} has no volume claim: it is deleted with the pod`, true)
    if (backing.phase !== 'Bound')
      return unfitDisk(
        `volume claim ${backing.claim} is ${backing.phase}: its volume may be deleted with the pod`,
        true,
      )
  }
  return { fit: true }
}

const ATTACH_ADVICE = 'attach and mount its disk, then run this again'
const adviseAcceptingLoss = (): Message =>
  advise`${kdrNext('recover', 'multi-broker')} shows the loss and asks you to accept it`
const adviseGivingUp = (): Message => advise`${ATTACH_ADVICE}; if it is lost for good, ${adviseAcceptingLoss()}`

/** With ZooKeeper, kdr can switch unclean election off only through a broker. Without one, the files must change. */
const adviseUncleanOffByHand = (now: BrokerSurvey): string | null => {
  const enabled = getElectingRole(now) === 'broker' ? listUncleanInConfig(now) : []
  return enabled.length === 0 || listAllBrokerIds(now).some((id) => isBrokerUp(now, id))
    ? null
    : `set ${UNCLEAN_ELECTION_KEY}=false in the configuration of ${joinTruncatedNames(enabled)}, then run this again`
}

/** Refuses if an unclean election could make the broker the leader of one of these partitions. */
const checkStaleReplica = (
  now: BrokerSurvey,
  table: PartitionTable,
  rows: readonly PartitionRow[],
  target: BrokerTarget,
): GuardRefusal | null => {
  const stale = rows.filter((row) => couldElectStale(table, row, target.broker))
  if (stale.length === 0) return null
  const because =
    `these partitions have no leader, ${explainNotElectable(stale, target.broker)}, ` +
    'and unclean election is not off: the broker would lead although it lacks records'

  // The refusal may be temporary if the ISR or the setting is unknown. A controller that has just started elects
  // leaders a moment later, and a broker that begins to answer reports the last known ISR.
  const lacksData = stale.some(
    (row) => listElectableReplicas(row) === null || table.topic(row.topic)?.uncleanElection.known !== true,
  )
  const electable = unique(stale.flatMap((row) => listElectableReplicas(row) ?? []))
  const order = electable.length === 0 ? '' : ` and starts ${nameBrokers(electable)} first`

  return buildRefusal(
    BLANK_DISK_GUARD,
    because,
    stale.map(formatPartition),
    adviseUncleanOffByHand(now) ?? advise`${kdrNext('recover', 'multi-broker')} switches unclean election off${order}`,
    { lacksData },
  )
}

/**
 * Refuses to make room on a broker's full disk if its platform would then start it, and Kafka could elect it although
 * it lacks records. If the partitions cannot be read, this refuses only if a configuration file switches unclean
 * election on, because the broker may have to start before they can be read.
 */
const checkStartAfterRoom = (now: BrokerSurvey, target: BrokerTarget): GuardRefusal | null => {
  const { broker } = target
  const node = findBrokerNode(now, broker)
  if (node?.restartPolicy !== 'always' || isBrokerUp(now, broker)) return null
  if (!now.partitions.known && checkUncleanInConfig(now, broker) === null) return null

  const stale = now.partitions.known
    ? checkStaleReplica(now, now.partitions.value, listHostedPartitions(now.partitions.value, broker), target)
    : null
  const refusal = stale ?? checkUncleanKnown(now, target)
  return refusal && { ...refusal, because: `${node.name} starts by itself once its disk has room: ${refusal.because}` }
}

/** Runs `checkStartAfterRoom` before a step that makes room on a disk. */
export const startAfterRoomGuard = <T extends BrokerTarget>(): Guard<T> =>
  defineBrokerGuard('UNCLEAN', checkStartAfterRoom)

/** Refuses if the broker could lead with a stale replica, or with a disk that may be empty. */
const checkDisk = (now: BrokerSurvey, target: BrokerTarget, disk: DiskFitness): Refusals => {
  if (!now.partitions.known)
    return disk.fit
      ? null
      : buildUnknownRefusal(
          BLANK_DISK_GUARD,
          `${disk.because}, and the partitions could not be read: ${now.partitions.why}`,
          labelBroker(target),
          ATTACH_ADVICE,
        )

  const hosted = listHostedPartitions(now.partitions.value, target.broker)
  return [
    checkStaleReplica(now, now.partitions.value, hosted, target),
    disk.fit ? null : checkEmptyDisk(now, target, hosted, disk),
  ]
}

/** Whether this broker could become the leader, and no other live broker of the last known ISR would come first. */
export const couldLeadAlone = (row: PartitionRow, broker: number, live: ReadonlySet<number>): boolean => {
  const lastKnownIsr = listElectableReplicas(row)
  // A partition without a leader has no live replica of its last known ISR, whatever state the brokers report.
  return (
    lastKnownIsr === null ||
    (lastKnownIsr.includes(broker) && (row.leader < 0 || !lastKnownIsr.some((id) => id !== broker && live.has(id))))
  )
}

/** Advises what to do about an empty disk. `others` are the other brokers of the last known ISR. */
const adviseEmptyDisk = (others: readonly number[], isDiskStateKnown: boolean): Message => {
  if (others.length > 0) return `start ${nameBrokers(others)} first; or ${ATTACH_ADVICE}`
  return isDiskStateKnown ? adviseGivingUp() : ATTACH_ADVICE
}

/** Refuses to start a broker with an unfit disk if it would lead a partition with an empty log. */
const checkEmptyDisk = (
  now: BrokerSurvey,
  target: BrokerTarget,
  hosted: readonly PartitionRow[],
  disk: DiskFitness & { fit: false },
): GuardRefusal | null => {
  const live = new Set(listAllBrokerIds(now).filter((id) => isBrokerUp(now, id)))
  const endangered = hosted.filter((row) => couldLeadAlone(row, target.broker, live))
  if (endangered.length === 0) return null

  const because =
    `${disk.because}, and no other broker of the last known ISR is up: ` +
    'the broker would lead with an empty log, and the followers would delete their records'
  const others = unique(endangered.flatMap((row) => listElectableReplicas(row) ?? [])).filter(
    (id) => id !== target.broker,
  )
  const instead = adviseEmptyDisk(others, disk.stateKnown)
  const partitions = endangered.map(formatPartition)

  // A single replica has no followers, and the records of an empty disk are already lost. The operator may accept that
  // loss by typing it.
  const isLossAcceptable = disk.stateKnown && endangered.every(({ replicas }) => replicas.length === 1)
  return buildRefusal(BLANK_DISK_GUARD, because, partitions, instead, {
    force: isLossAcceptable ? forceAsLoss(partitions) : null,
  })
}

const checkDiskBeforeStart = (now: BrokerSurvey, target: BrokerTarget): Refusals =>
  checkDisk(now, target, getDiskFitness(findBrokerNode(now, target.broker)))

/** Refuses to start a broker that could become leader with a stale or empty disk (G2). */
export const noEmptyDiskLeaderGuard = <T extends BrokerTarget>(): Guard<T> =>
  defineBrokerGuard(BLANK_DISK_GUARD, checkDiskBeforeStart)

/**
 * Checks the disk before a stop, if the platform restarts every stopped node. The stop is then also a start, so the
 * disk must be fit and must survive the stop.
 */
export const checkDiskBeforeRestart = (now: BrokerSurvey, target: BrokerTarget): Refusals => {
  const node = findBrokerNode(now, target.broker)
  if (node?.restartPolicy !== 'always') return null
  const disk = getDiskFitness(node)
  return checkDisk(now, target, disk.fit ? checkDiskOutlivesPod(node) : disk)
}
