// The guard that refuses to start a broker if Kafka would then delete acknowledged records. That can happen in two
// ways:
// - The broker lacks the records and becomes leader. The followers then truncate their logs to match it.
// - The broker has the records, but a running leader lacks them. The broker then truncates its own log.
//
// The checks work on the files of the brokers' disks, which loss/compare-replicas.ts has compared. A "copy" is the log
// of a partition on one broker's disk, and a "whole" copy lacks no record of any other. `mayLead` are the offline
// partitions for which Kafka may elect the starting broker. `checkBroker` lists all checks. In the comparison of a
// partition, `behind` are the electable copies that lack records, and `unread` are the brokers whose disks kdr could
// not read. Such a copy is `harmful` if the records that it lacks were probably acknowledged.
//
// Users know this guard as UNCLEAN. They can overrule it only by accepting the loss of each partition.
import { unique } from '../../collections.ts'
import type { Guard, GuardRefusal, TaskResolution } from '../../engine/task.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { listLoggedSegments } from '../../model/damaged-files/table.ts'
import { RESTORE_EPOCHS_BY_HAND } from '../../model/damaged-files/tiering.ts'
import {
  explainUnread,
  hasFacts,
  listAllBrokerIds,
  listNodesWithRole,
  listUnmatchedBrokerNodes,
} from '../../model/facts.ts'
import { listNodesStartedWith } from '../../model/node.ts'
import { formatPartition, type PartitionRow } from '../../model/partitions.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { isBrokerUp, isOutOfService, listHostedPartitions } from '../brokers/status.ts'
import {
  type BrokerTarget,
  buildRefusal,
  buildUnknownRefusal,
  forceAsLoss,
  joinTruncated,
  joinTruncatedBy,
  listNames,
} from '../findings.ts'
import {
  compareOfflinePartitions,
  compareReplicas,
  describeIncompleteReplica,
  describeReplicaDamage,
  getReplicaCopy,
  hasRebooted,
  type IncompleteReplica,
  type ReplicaComparison,
  type ReplicaFacts,
} from '../loss/compare-replicas.ts'
import { listContestedCopies } from '../loss/folder-identity.ts'
import { lacksTieredEpochs } from '../loss/tiering.ts'
import { staysStopped } from '../plans/replica-copies.ts'
import { hasDied, listBrokersOnNodes, listDamageLines } from '../survey-views.ts'
import { defineGuard, listRefusals, type Refusals } from './define.ts'
import { type BrokerSurvey, getDiskFitness } from './partitions.ts'

const refuseAsDataLoss = (
  because: string,
  partitions: readonly string[],
  instead: Message,
  lacksData = false,
): GuardRefusal => buildRefusal('UNCLEAN', because, partitions, instead, { force: forceAsLoss(partitions), lacksData })

const joinDetails = (found: readonly { readonly detail: string }[]): string =>
  joinTruncatedBy(found, ({ detail }) => detail, 3)

const adviseReadableDisk = (): Message =>
  advise`make its disk readable for kdr, then run this again; ${kdr('doctor')} shows what kdr cannot reach`

/** Refuses if the broker may become leader and kdr could not read its disk. */
const checkUnreadDisk = (
  { disks }: ReplicaFacts,
  mayLead: readonly ReplicaComparison[],
  broker: number,
): GuardRefusal | null => {
  const listing = disks.get(broker)
  // A partition with a single replica is safe to start, because there is no follower that could truncate its log.
  const shared = mayLead.filter(
    ({ replicas, copies }) => replicas.length > 1 && !copies.some((copy) => copy.broker === broker),
  )
  const [first] = shared
  if (first === undefined) return null

  const why = listing?.known ? listing.value.replicas.get(first.name)?.unread : listing?.why
  const because =
    `broker ${broker} may become the leader of these partitions, and kdr could not read them on its disk ` +
    `(${why ?? 'not read yet'}). If it lacks records, the other replicas delete theirs`

  return refuseAsDataLoss(because, listNames(shared), adviseReadableDisk(), true)
}

/**
 * Refuses if the partitions are unknown, and the disks of this broker and of another are both unread. Only the disks
 * could then name the partitions that the two share, so no other check sees them.
 */
const checkUnnamedPartitions = (
  now: BrokerSurvey,
  { disks, gone }: ReplicaFacts,
  broker: number,
): GuardRefusal | null => {
  const listing = disks.get(broker)
  if (now.partitions.known || listing?.known) return null
  const isUnread = (id: number) => id !== broker && !gone.includes(id) && !disks.get(id)?.known
  if (!listAllBrokerIds(now).some(isUnread) && listUnmatchedBrokerNodes(now).length === 0) return null

  const because =
    `broker ${broker} may become a leader, and kdr could read neither the partitions nor its disk ` +
    `(${listing?.why ?? 'not read yet'}). If it lacks records, the other replicas delete theirs`
  return refuseAsDataLoss(because, [], adviseReadableDisk(), true)
}

const adviseOnUnreadDisks = (brokers: string): string =>
  `make the disk of broker ${brokers} readable for kdr, then run this again; ` +
  'if it is lost for good, name the broker with --gone'

/** Refuses if the broker's copy is damaged, and a disk that kdr could not read may have the records that it lacks. */
const checkDamagedCopy = (mayLead: readonly ReplicaComparison[], broker: number): GuardRefusal | null => {
  const found = mayLead.flatMap(({ name, copies, unread, behind }) => {
    const damagedCopy = copies.find((copy) => copy.broker === broker && copy.damage !== null)
    // A copy that `checkLaggingCopy` reports is not reported twice.
    const isReportedAsLagging = behind.some(({ copy, harmful }) => harmful && copy === damagedCopy)
    return damagedCopy === undefined || unread.length === 0 || isReportedAsLagging
      ? []
      : [{ name, unread, detail: `${name}: ${describeReplicaDamage(damagedCopy)}` }]
  })
  if (found.length === 0) return null

  const unreadBrokers = joinTruncated(unique(found.flatMap(({ unread }) => unread)))
  const because =
    `broker ${broker} may become the leader of these partitions, ` +
    `and the disk of broker ${unreadBrokers} may have records that it lacks: ${joinDetails(found)}`
  const instead = adviseOnUnreadDisks(unreadBrokers)
  return refuseAsDataLoss(because, listNames(found), instead)
}

/**
 * Refuses if the broker's folder has a different topic id than another broker's, and kdr cannot tell which is right. If
 * this broker's id is the wrong one, Kafka discards its folder, and the broker leads with an empty log.
 */
const checkContestedCopy = (mayLead: readonly ReplicaComparison[], broker: number): GuardRefusal | null => {
  const found = mayLead.filter((each) => listContestedCopies(each).some((copy) => copy.broker === broker))
  if (found.length === 0) return null
  const because =
    `the folder ${joinTruncated(listNames(found))} has another topic id on broker ${broker} than on another broker, ` +
    `and kdr cannot tell which is right. If broker ${broker} has the wrong one, the other replicas delete their records`
  const instead =
    'find the id of the topic with kafka-dump-log --cluster-metadata-decoder. ' +
    'Move each folder with another id in its partition.metadata out of the log directory, then run this again'
  return refuseAsDataLoss(because, listNames(found), instead)
}

type LaggingCopy = Omit<ReplicaComparison, 'behind'> & { readonly behind: IncompleteReplica }

/**
 * Advises how to save the records that the broker lacks. It suggests `kdr recover multi-broker` only if those records
 * are on a stopped broker that the current run does not start.
 */
const adviseOnLaggingCopies = (
  now: Survey,
  { starting = [] }: ReplicaFacts,
  found: readonly LaggingCopy[],
  broker: number,
): Message => {
  if (found.some(({ whole }) => whole.length === 0))
    return 'no replica has every record: keep a copy of the folders of these partitions, then accept a loss'

  const bySource = Map.groupBy(found, ({ behind }) => behind.ahead.broker)
  if (now.partitions.known && [...bySource.keys()].some((id) => !starting.includes(id) && isOutOfService(now, id)))
    return advise`${kdrNext('recover', 'multi-broker')} first starts or copies the replicas that have the records`

  const unread = unique(found.flatMap((each) => (each.behind.copy.damage === null ? [] : each.unread)))
  if (unread.length > 0) return adviseOnUnreadDisks(joinTruncated(unread))
  const running = [broker, ...bySource.keys()].filter((id) => !staysStopped(now, id))
  if (running.length > 0)
    return `stop broker ${running.join(', ')} so that it stays stopped, then run this again: kdr then copies the records`

  const routes = [...bySource].map(
    ([source, fromSource]) => `${listNames(fromSource).join(', ')} from broker ${source}`,
  )
  const byHand = `copy the folder ${routes.join('; ')} to broker ${broker}, with its owner. Then run this again`
  return found.some(({ copyFailures }) => copyFailures.length > 0)
    ? `repair what made the copy fail, or ${byHand}`
    : byHand
}

/** Refuses if the broker may become leader although another disk has records that it lacks. */
const checkLaggingCopy = (
  now: Survey,
  facts: ReplicaFacts,
  mayLead: readonly ReplicaComparison[],
  broker: number,
): GuardRefusal | null => {
  const found = mayLead.flatMap((compared) =>
    compared.behind.flatMap((behind) =>
      behind.harmful && behind.copy.broker === broker ? [{ ...compared, behind }] : [],
    ),
  )
  if (found.length === 0) return null

  const causes = unique(found.flatMap(({ copyFailures }) => copyFailures.map(({ why }) => why)))
  const details = found.map(({ name, behind }) => describeIncompleteReplica(name, behind))
  const because =
    `Kafka may make broker ${broker} the leader of these partitions, ` +
    `and the other replicas then delete the records that it lacks: ${joinTruncated(details, 3)}` +
    (causes.length === 0 ? '' : `. The copy failed: ${joinTruncated(causes, 3)}`)
  const instead = adviseOnLaggingCopies(now, facts, found, broker)

  // Mark the refusal as temporary if another electable broker is already up, because the controller may be about to
  // elect that one.
  const isTemporary = found.every(
    ({ eligible, crashed }) => !crashed && eligible?.some((id) => id !== broker && isBrokerUp(now, id)),
  )
  return refuseAsDataLoss(because, listNames(found), instead, isTemporary)
}

/**
 * Refuses if the broker would lead a partition whose folder is missing, and no other disk has records. The folder may
 * only have been moved. After the start the partition begins again at offset 0, and the folder cannot be put back.
 */
const checkMissingFolder = (mayLead: readonly ReplicaComparison[], broker: number): GuardRefusal | null => {
  const found = mayLead.flatMap(({ name, copies, missing, unread }) => {
    const ownCopy = copies.find((copy) => copy.broker === broker)
    if (ownCopy?.missing !== true || unread.length > 0 || copies.some(({ end }) => end > 0)) return []
    const records = Math.max(missing, ownCopy.foreignRecords)
    return records === 0
      ? []
      : [{ name, detail: `${name}: ${describeReplicaDamage(ownCopy)}, and had ${plural(records, 'record')}` }]
  })
  if (found.length === 0) return null

  const because =
    `broker ${broker} would lead these partitions with an empty log, and no other disk has their records: ` +
    joinDetails(found)

  return refuseAsDataLoss(
    because,
    listNames(found),
    'put each folder back with its partition.metadata, then run this again',
  )
}

/**
 * Refuses if the broker died of a damaged segment and has no complete replica to follow. Its next start recovers that
 * log: Kafka cuts it off at the damaged batch, and deletes all later segments (LogLoader.recoverLog).
 */
const checkDamagedSegment = (
  now: Survey,
  offline: readonly ReplicaComparison[],
  broker: number,
): GuardRefusal | null => {
  const node = findBrokerNode(now, broker)
  // Many platforms and logins offer no log. The other checks compare the files themselves.
  if (node?.signals.known !== true) return null
  const signals = node.signals.value
  const segments = hasDied(signals) ? listLoggedSegments(listDamageLines(signals)) : []
  const found = offline.flatMap(({ name, replicas, eligible, whole }) => {
    const file = segments.find(({ folder }) => folder === name)?.file
    const canFollow = eligible?.includes(broker) !== true && whole.some((copy) => copy.broker !== broker)
    return file === undefined || !replicas.includes(broker) || canFollow ? [] : [{ name, detail: `${name}/${file}` }]
  })
  if (found.length === 0) return null

  const because =
    `broker ${broker} has a damaged segment, and no broker that runs has the partition in sync: ` +
    `${joinDetails(found)}. At the start Kafka cuts that log off at the damage, and deletes the later records`

  return refuseAsDataLoss(
    because,
    listNames(found),
    'start a broker that has the partition in sync. If none has, keep a copy of its folder, then accept a loss',
  )
}

/**
 * Refuses if the broker may lead a partition with tiered storage but lacks its leader-epoch-checkpoint. Kafka would
 * start normally, and then delete the remote segments.
 */
const checkTieredEpochs = (now: Survey, mayLead: readonly ReplicaComparison[], broker: number): GuardRefusal | null => {
  const names = listNames(
    mayLead.filter(({ copies }) => copies.some((copy) => copy.broker === broker && lacksTieredEpochs(now, copy))),
  )
  if (names.length === 0) return null
  const because =
    `broker ${broker} has no leader epochs for ${joinTruncated(names)}. ` +
    'As leader of a tiered partition, it would delete the remote segments'
  return refuseAsDataLoss(because, names, `first start another broker that was in sync, or ${RESTORE_EPOCHS_BY_HAND}`)
}

const describeLeaderLoss = (broker: number, details: readonly string[]): string =>
  `broker ${broker} has acknowledged records that the running leaders lack, and deletes them when it starts: ` +
  joinTruncated(details, 3)

const adviseStopLeader = (leader: number): Message =>
  advise`stop broker ${leader}, then run ${kdr('diagnose')}: the recovery that it prints elects the replica that has the
    records. If the leader has new records too, keep a copy of both folders and accept a loss`

/** Refuses if a running leader lacks acknowledged records that this broker has. Its disk may have the last copy. */
const checkLeaderEnds = (
  now: Survey,
  { disks, leaderEnds, uncleanTopics }: ReplicaFacts,
  broker: number,
): GuardRefusal | null => {
  const [listing, endsOnLeaders] = [disks.get(broker), leaderEnds.get(broker)]
  if (listing?.known !== true || endsOnLeaders === undefined || !now.partitions.known) return null
  const countLackedByLeader = (row: PartitionRow): number => {
    const [ownReplica, endOnLeader] = [
      listing.value.replicas.get(formatPartition(row)),
      endsOnLeaders.get(formatPartition(row)),
    ]
    if (ownReplica === undefined || endOnLeader === undefined || row.leader < 0 || uncleanTopics.has(row.topic))
      return 0
    return Math.min(ownReplica.end, ownReplica.highWatermark ?? 0) - endOnLeader
  }

  const found = listHostedPartitions(now.partitions.value, broker).filter((row) => countLackedByLeader(row) > 0)
  const [first] = found
  if (first === undefined) return null

  const details = found.map(
    (row) =>
      `${formatPartition(row)}: the leader, broker ${row.leader}, lacks ${plural(countLackedByLeader(row), 'record')}`,
  )

  return refuseAsDataLoss(
    describeLeaderLoss(broker, details),
    found.map(formatPartition),
    adviseStopLeader(first.leader),
  )
}

/**
 * Refuses if a running broker that leads, or may soon lead, lacks acknowledged records that this broker has.
 * `checkLeaderEnds` covers the leaders that have reported their log end offset. This check covers the other cases by
 * comparing the files on both disks.
 */
const checkRunningDisks = (now: Survey, facts: ReplicaFacts, broker: number): GuardRefusal | null => {
  if (facts.disks.get(broker)?.known !== true) return null

  // The listings of two growing logs differ by the time between them.
  const isComparable = (id: number) => !(facts.growingDisks?.has(broker) && facts.growingDisks.has(id))
  const running = new Set(
    [...facts.disks.keys()].filter((id) => id !== broker && !isOutOfService(now, id) && isComparable(id)),
  )
  const needsDiskComparison = (row: PartitionRow): boolean =>
    facts.leaderEnds.get(broker)?.has(formatPartition(row)) !== true && row.replicas.some((id) => running.has(id))

  // If the partitions cannot be read, there may be no quorum. This start may bring the quorum back, and Kafka may then
  // elect any running broker. So every partition is treated as having no leader.
  const compared = now.partitions.known
    ? listHostedPartitions(now.partitions.value, broker)
        .filter(needsDiskComparison)
        .map((row) => ({ ...compareReplicas(now, facts, row), leader: row.leader }))
    : compareOfflinePartitions(now, facts, []).map((each) => ({ ...each, leader: -1 }))
  const found = compared.flatMap(({ name, behind, whole, eligible, leader }) => {
    const isOrMayBeLeader = ({ copy }: IncompleteReplica): boolean =>
      running.has(copy.broker) && (leader < 0 || leader === copy.broker)
    // Without the cluster's metadata (`eligible` is null), kdr only guesses the right topic id. A running broker's
    // folder that seems to have the wrong id may then be the right one, so it does not count.
    const lacking = behind.find(
      (each) =>
        each.harmful &&
        (each.lost || each.oldRecords !== undefined) &&
        isOrMayBeLeader(each) &&
        (eligible !== null || each.copy.damage !== 'foreign'),
    )
    return lacking === undefined || !whole.some((copy) => copy.broker === broker) ? [] : [{ name, lacking }]
  })

  const [first] = found
  if (first === undefined) return null
  const details = found.map(({ name, lacking }) => describeIncompleteReplica(name, lacking))

  return refuseAsDataLoss(
    describeLeaderLoss(broker, details),
    listNames(found),
    adviseStopLeader(first.lacking.copy.broker),
  )
}

/**
 * Refuses if the broker may become leader after a reboot, which can cost its last writes, while a running broker has a
 * log of that partition that kdr could not read. A stopped broker does not count, because its machine may be dead.
 */
const checkUnreadFollower = (
  now: Survey,
  { disks }: ReplicaFacts,
  mayLead: readonly ReplicaComparison[],
  broker: number,
): GuardRefusal | null => {
  const isRunningUnread = (id: number) => disks.get(id)?.known === false && isBrokerUp(now, id)
  const atRisk = mayLead.filter(
    ({ copies, unread }) =>
      unread.some(isRunningUnread) && copies.some((copy) => copy.broker === broker && hasRebooted(copy)),
  )
  if (atRisk.length === 0) return null
  const because =
    `broker ${broker} may become the leader of these partitions, and may have lost its last writes in a reboot. ` +
    'kdr could not read the disk of a running broker, which would delete any records that only it has'
  return refuseAsDataLoss(because, listNames(atRisk), adviseReadableDisk(), true)
}

/** Refuses if the broker lacks old records of a running leader, and kdr has found no room to fetch them again. */
const checkUnrepairedReplicas = ({ unrepaired }: ReplicaFacts, broker: number): GuardRefusal | null => {
  const found = unrepaired?.get(broker)
  return found === undefined ? null : refuseAsDataLoss(found.because, found.partitions, found.instead)
}

const checkBroker = (now: Survey, facts: ReplicaFacts, broker: number): Refusals => {
  const asFollower = [
    checkLeaderEnds(now, facts, broker),
    checkRunningDisks(now, facts, broker),
    checkUnrepairedReplicas(facts, broker),
  ]
  // `noEmptyDiskLeaderGuard` keeps a broker from leading with a disk that is empty or not mounted. Its other disks may
  // still have records that a leader lacks.
  const disk = getDiskFitness(findBrokerNode(now, broker))
  if (!disk.fit && (disk.stateKnown || !facts.disks.get(broker)?.known)) return asFollower

  const offline = compareOfflinePartitions(now, facts, [broker])
  const mayLead = offline.filter(({ replicas, eligible }) => (eligible ?? replicas).includes(broker))
  return [
    checkUnreadDisk(facts, mayLead, broker),
    checkUnreadFollower(now, facts, mayLead, broker),
    checkDamagedCopy(mayLead, broker),
    checkContestedCopy(mayLead, broker),
    checkLaggingCopy(now, facts, mayLead, broker),
    checkMissingFolder(mayLead, broker),
    checkDamagedSegment(now, offline, broker),
    checkTieredEpochs(now, mayLead, broker),
    asFollower,
  ]
}

const checkBrokers = (now: BrokerSurvey, facts: ReplicaFacts, brokers: readonly number[]): Refusals => {
  const named = listRefusals(brokers.map((broker) => checkBroker(now, facts, broker)))
  const withFitDisk = brokers.filter((broker) => getDiskFitness(findBrokerNode(now, broker)).fit)
  return [
    // Several refusals are final, so that an unattended run stops before its first change.
    named.length > 1 ? named.map(({ lacksData: _, ...final }) => final) : named,
    withFitDisk.map((broker) => checkUnnamedPartitions(now, facts, broker)),
  ]
}

/** Lists the broker, and those that its StatefulSet starts with it. */
export const listCoStartedBrokers = (now: Survey, broker: number): readonly number[] => {
  const node = findBrokerNode(now, broker)
  const coStarted =
    node === undefined || !now.members.known
      ? []
      : listNodesStartedWith(node, now.members.value).map(({ name }) => name)
  return [broker, ...listBrokersOnNodes(now, coStarted)]
}

/** Refuses a start that would delete acknowledged records. `starting` gives the brokers that the step starts. */
export const recordLossGuard = <T>(
  facts: () => ReplicaFacts,
  starting: (now: Survey, target: T) => readonly number[],
): Guard<T> =>
  defineGuard({
    name: 'UNCLEAN',
    needs: ['members'],
    check: (now, target) => {
      const brokers = starting(now, target)
      // A quorum node that starts alone must not wait for the list of brokers, which may need that quorum.
      if (brokers.length === 0) return null
      return hasFacts(now, 'brokers')
        ? checkBrokers(now, facts(), brokers)
        : buildUnknownRefusal('UNCLEAN', explainUnread(now, 'brokers').unknown, [])
    },
  })

/** `recordLossGuard` for a step that starts nodes. Without the list of brokers, it refuses every node that runs one. */
export const recordLossOnNodesGuard = <T>(
  facts: () => ReplicaFacts,
  starting: (now: Survey, target: T) => readonly string[],
): Guard<T> =>
  defineGuard({
    name: 'UNCLEAN',
    needs: ['members'],
    check: (now, target) => {
      const nodes = starting(now, target)
      return !now.brokers.known && listNodesWithRole(now, 'broker').some(({ name }) => nodes.includes(name))
        ? buildUnknownRefusal('UNCLEAN', explainUnread(now, 'brokers').unknown, nodes)
        : recordLossGuard(facts, () => listBrokersOnNodes(now, nodes)).check(now, target)
    },
  })

/** Applies `recordLossGuard` to the target broker and to those that start with it. */
export const recordLossAtStartGuard = <T extends BrokerTarget>(facts: () => ReplicaFacts): Guard<T> =>
  recordLossGuard(facts, (now, { broker }) => listCoStartedBrokers(now, broker))

/** Applies `recordLossGuard` before a stop, if the platform restarts every stopped node. */
export const recordLossOnRestartGuard = <T extends BrokerTarget>(facts: () => ReplicaFacts): Guard<T> =>
  recordLossGuard(facts, (now, { broker }) => (findBrokerNode(now, broker)?.restartPolicy === 'always' ? [broker] : []))

/**
 * Returns the reason to block a step if the broker has a partition folder with the id of another topic. Otherwise
 * returns null. This applies only with ZooKeeper, where a broker never replicates such a partition
 * (INCONSISTENT_TOPIC_ID).
 */
export const checkForeignFolders = (
  { coordination, partitions }: Survey,
  { disks }: ReplicaFacts,
  broker: number,
): TaskResolution<never> | null => {
  const listing = disks.get(broker)
  if (listing?.known !== true || !partitions.known || !coordination.known || coordination.value.kind === 'kraft')
    return null

  const foreign = listHostedPartitions(partitions.value, broker)
    .filter(
      (row) =>
        getReplicaCopy(broker, listing.value, { ...row, topicId: partitions.value.topic(row.topic)?.id ?? null }, false)
          .damage === 'foreign',
    )
    .map(formatPartition)
  if (foreign.length === 0) return null
  return {
    blocked:
      `on broker ${broker}, the folder ${joinTruncated(foreign)} has the id of another topic. ` +
      'The broker would never serve or copy that partition',
    hint: 'move that folder out of the log directory, or correct its partition.metadata. Then run this again',
  }
}
