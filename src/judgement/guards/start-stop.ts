// Lists the guards that run before a broker or a node of the quorum stops or starts. The guards that protect the quorum
// are defined here too; the others come from partitions.ts and platform.ts.
//
// A stop is dangerous because it takes replicas and votes away. A start is dangerous because a broker that lacks
// records may become leader. A guard also refuses if it lacks information.
//
// Users know some guards by an id: G2 is the guard against stale and empty disks, and G5 protects the quorum's
// majority. The engine runs all guards once more on a fresh reading of the cluster right before it acts.

import type { Guard, GuardRefusal } from '../../engine/task.ts'
import { advise, kdr, kdrNext, type Message } from '../../model/advice.ts'
import type { SurveyWith } from '../../model/facts.ts'
import { BLANK_DISK_GUARD, MAJORITY_GUARD, MIN_ISR_GUARD } from '../../model/guards.ts'
import { isKnownAs, isKnownTrue } from '../../model/known.ts'
import { type ClusterNode, findCommonSetting, listNodesStartedWith } from '../../model/node.ts'
import { UNCLEAN_ELECTION_KEY } from '../../model/partitions.ts'
import { findBrokerNode, findNodeByName, type Survey } from '../../model/survey.ts'
import { hasQuorum, isHungWhileRegistered, isOnlyBrokerRenewed } from '../brokers/status.ts'
import {
  type BrokerTarget,
  buildRefusal,
  buildUnknownRefusal,
  forceAsLoss,
  joinTruncatedNames,
  listNames,
} from '../findings.ts'
import {
  explainForgetfulQuorum,
  findClusterMismatch,
  findMetadataLossProof,
  findUnfollowedQuorum,
  formatQuorumCommand,
  getMetadataLossAdvice,
} from '../quorum/identity.ts'
import { formatQuorumName, getQuorumStatus, type QuorumNode, type QuorumStatus } from '../quorum/status.ts'
import { judgeBrokerVote, judgeVoterStop, listVotersBlockingStop } from '../quorum/voters.ts'
import { getKraftView, getZooKeeperView, listBrokersOnNodes } from '../survey-views.ts'
import { defineGuard, prefixRefusals, type Refusals } from './define.ts'
import {
  type BrokerSurvey,
  checkCombinedNodeMinIsr,
  checkDiskBeforeRestart,
  checkNotServing,
  checkNotSurvivor,
  checkUncleanOff,
  defineBrokerGuard,
  getDiskFitness,
  getElectingRole,
  hasQuorumRole,
  labelBroker,
  listUncleanInConfig,
  noEmptyDiskLeaderGuard,
  uncleanKnownGuard,
} from './partitions.ts'
import { canRestartGuard, disruptionBudgetGuard, noToolManagesNodeGuard } from './platform.ts'
import { silentAwareMinIsrGuard } from './silent-broker-stop.ts'
import { checkZooKeeperDisk } from './zookeeper-disk.ts'

const adviseOtherVoter = (): Message =>
  advise`bring another node of the quorum back first: ${formatQuorumCommand('kraft')};
    if there is none, restart this one by hand`
const adviseRetry = (): Message =>
  advise`if an election is under way, try again when it has ended; ${kdr('diagnose')} shows what the quorum lacks`

/**
 * Refuses if the quorum has a leader but may have lost the cluster's metadata. A broker that joined such a quorum would
 * discard its own copy of the metadata.
 */
const checkQuorumMetadata = (now: Survey, protects: readonly string[]): GuardRefusal | null => {
  const lossProof = findMetadataLossProof(now)
  if (lossProof !== null) return buildRefusal(MAJORITY_GUARD, lossProof, protects, getMetadataLossAdvice(now))
  const unproven = findUnfollowedQuorum(now)
  return unproven === null
    ? null
    : buildUnknownRefusal(
        MAJORITY_GUARD,
        `kdr cannot tell whether the controllers know this cluster: ${unproven}`,
        protects,
        adviseRetry(),
      )
}

/** Refuses if there is no quorum with the metadata of this cluster, or if kdr cannot tell. */
const checkHasQuorum = (now: Survey, protects: readonly string[]): GuardRefusal | null => {
  if (!now.coordination.known)
    return buildUnknownRefusal(MAJORITY_GUARD, `the quorum could not be read: ${now.coordination.why}`, protects)
  if (hasQuorum(now)) return checkQuorumMetadata(now, protects)

  const { kind, quorum } = now.coordination.value
  const what = kind === 'kraft' ? 'controller quorum' : 'ZooKeeper quorum'
  return quorum.known
    ? buildRefusal(MAJORITY_GUARD, `the ${what} is lost: bring it back first`, protects, formatQuorumCommand(kind))
    : buildUnknownRefusal(
        MAJORITY_GUARD,
        `kdr cannot tell whether there is a ${what}: ${quorum.why}`,
        protects,
        adviseRetry(),
      )
}

/** Refuses if this node is a KRaft voter, and no majority would be left without it. */
const checkMajorityLeft = (now: Survey, target: BrokerTarget, node: ClusterNode): GuardRefusal | null => {
  const view = getKraftView(now)
  if (view === null) return null
  if (!view.voters.known)
    return buildUnknownRefusal(MAJORITY_GUARD, `the voters could not be read: ${view.voters.why}`, [node.name])
  const voters = view.voters.value
  if (!voters.some((voter) => voter.id === target.broker) && !node.roles.includes('controller')) return null

  const { keepsMajority, remaining, majority } = judgeBrokerVote(now, view, voters, target.broker)
  if (keepsMajority === true) return null
  const because =
    `${node.name} is a voter: without it ${remaining} of ${voters.length} live voters would be left, ` +
    `and a majority is ${majority}`
  if (keepsMajority === null)
    return buildUnknownRefusal(MAJORITY_GUARD, `${because}; kdr cannot tell whether the other voters take part`, [
      node.name,
    ])
  return buildRefusal(MAJORITY_GUARD, because, [node.name], adviseOtherVoter())
}

/** Refuses to stop a KRaft voter while another voter is missing. */
const checkNoVoterMissing = (now: Survey, target: BrokerTarget, node: ClusterNode): GuardRefusal | null => {
  const missing = listVotersBlockingStop(now, target.broker)
  const voter = missing.find(({ isProven }) => isProven) ?? missing[0]
  if (voter === undefined) return null

  const rule = `${node.name} is a voter, and kdr never stops a second one`
  return voter.isProven
    ? buildRefusal(MAJORITY_GUARD, `${rule}: voter ${voter.id} does not take part`, [node.name], adviseOtherVoter())
    : buildUnknownRefusal(MAJORITY_GUARD, `${rule}: it cannot tell whether voter ${voter.id} takes part`, [node.name])
}

const findNodeOrRefuse = (now: Survey, target: BrokerTarget): ClusterNode | GuardRefusal =>
  findBrokerNode(now, target.broker) ??
  buildUnknownRefusal(
    MAJORITY_GUARD,
    `kdr cannot see which node runs broker ${target.broker}: it may be a voter`,
    labelBroker(target),
  )

/**
 * Whether this node is the whole cluster, and needs a restart for its certificate. Its quorum serves no other node, and
 * comes back with its disk. The guard min-isr protects the clients that are still connected.
 */
const isOnlyNodeRenewed = (now: Survey, { broker }: BrokerTarget, node: ClusterNode): boolean => {
  const voters = getKraftView(now)?.voters
  const isOnlyVoter = voters?.known === true && voters.value.length === 1 && voters.value[0]?.id === broker
  return isOnlyVoter && isOnlyBrokerRenewed(now, broker) && getDiskFitness(node).fit
}

/** Checks that there is a quorum, that it survives the stop of this broker, and that no second voter would be down. */
const checkQuorumBeforeStop = (now: Survey, target: BrokerTarget): GuardRefusal | null => {
  const quorumRefusal = checkHasQuorum(now, labelBroker(target))
  if (quorumRefusal !== null)
    return { ...quorumRefusal, because: `${quorumRefusal.because}; a broker that stops now could not start again` }
  const node = findNodeOrRefuse(now, target)
  if ('guard' in node) return node
  if (node.roles.includes('zookeeper'))
    return buildRefusal(
      MAJORITY_GUARD,
      `${node.name} is also a ZooKeeper server`,
      [node.name],
      'restart it by hand while every other ZooKeeper serves',
    )
  if (isOnlyNodeRenewed(now, target, node)) return null
  return checkMajorityLeft(now, target, node) ?? checkNoVoterMissing(now, target, node)
}

/** Checks that there is a quorum for this broker to join, unless the broker is a voter with its own data. */
const checkQuorumBeforeStart = (now: Survey, target: BrokerTarget): GuardRefusal | null => {
  const node = findNodeOrRefuse(now, target)
  if ('guard' in node) return node
  if (!hasQuorumRole(now, node)) return checkHasQuorum(now, labelBroker(target))
  // A voter whose disk is intact may start without a quorum. A voter with an empty disk may only join a majority that
  // has the committed log (apache/kafka#12597).
  if (getDiskFitness(node).fit) return checkQuorumMetadata(now, labelBroker(target))
  return checkHasQuorum(now, labelBroker(target)) ?? checkMajorityLeft(now, target, node)
}

/** Refuses requests to the controller unless kdr knows that there is a quorum (G5). */
export const hasQuorumGuard = <T>(): Guard<T> =>
  defineGuard({ name: MAJORITY_GUARD, needs: [], check: (now) => checkHasQuorum(now, []) })

/** Refuses a stop that would leave no majority of the voters, or take a second voter down (G5). This cannot be forced. */
export const voterMajorityGuard = <T extends BrokerTarget>(): Guard<T> =>
  defineBrokerGuard(MAJORITY_GUARD, checkQuorumBeforeStop)

/**
 * Checks before a stop that the broker's next start cannot cause an unclean election. This is needed if the platform
 * restarts a stopped node by itself, because kdr then gets no chance to check that start.
 */
const checkUncleanBeforeRestart = (now: Survey, target: BrokerTarget): Refusals =>
  findBrokerNode(now, target.broker)?.restartPolicy === 'always' ? uncleanKnownGuard().check(now, target) : null

const buildStopGuards = <T extends BrokerTarget>(replicaGuard: Guard<T>): readonly Guard<T>[] => [
  noToolManagesNodeGuard(),
  disruptionBudgetGuard(),
  canRestartGuard(),
  replicaGuard,
  defineBrokerGuard('UNCLEAN', checkUncleanBeforeRestart),
  defineBrokerGuard(BLANK_DISK_GUARD, checkDiskBeforeRestart),
  voterMajorityGuard(),
]

/** Returns the guards for the stop of a broker, including one that hangs. */
export const brokerStopGuards = <T extends BrokerTarget>(): readonly Guard<T>[] =>
  buildStopGuards(silentAwareMinIsrGuard())

/** A hung broker that is still registered is stopped under the same conditions as one that serves. */
const checkStopInOutage = (now: BrokerSurvey, target: BrokerTarget): Refusals =>
  isHungWhileRegistered(now, target.broker)
    ? silentAwareMinIsrGuard().check(now, target)
    : checkNotSurvivor(now, target)

/**
 * Returns the guards for the stop of a hung process, while several brokers are dead. `checkNotSurvivor` refuses if the
 * broker may still serve, because it may then have the last in-sync replicas.
 */
export const deadBrokerStopGuards = <T extends BrokerTarget>(): readonly Guard<T>[] =>
  buildStopGuards<T>(defineBrokerGuard(MIN_ISR_GUARD, checkStopInOutage))

/** Checks the start of the broker on this node for an unfit disk (G2, CLUSTER) and for an unclean election (UNCLEAN). */
export const checkBrokerStartOnNode = (now: Survey, name: string): Refusals => {
  const [broker] = listBrokersOnNodes(now, [name])
  if (broker === undefined)
    return buildUnknownRefusal(BLANK_DISK_GUARD, `kdr cannot see which broker runs in ${name}`, [name])
  return [
    checkZooKeeperDisk(now, { member: name }),
    noEmptyDiskLeaderGuard().check(now, { broker }),
    uncleanKnownGuard().check(now, { broker }),
  ]
}

/**
 * Checks every broker among nodes that start together, and returns the refusals of all. A node that the platform does
 * not list may be a broker. `explain` says why a node starts.
 */
export const checkNodesStartingTogether = (
  now: SurveyWith<'members'>,
  names: readonly string[],
  explain = (name: string) => `${name} would start at once`,
): readonly GuardRefusal[] =>
  names
    .filter((name) => findNodeByName(now, name)?.roles.includes('broker') !== false)
    .flatMap((name) => prefixRefusals(explain(name), checkBrokerStartOnNode(now, name)))

/** Checks that a quorum node that is a broker too, and any broker that starts with it, may start as a broker. */
const checkCombinedNodeStart = (now: SurveyWith<'members'>, { member }: QuorumGuardTarget): Refusals => {
  const check = (names: readonly string[]) =>
    checkNodesStartingTogether(now, names, (name) =>
      name === member ? `${name} is also a broker` : `${member} can start only together with ${name}`,
    )
  const coStarted = listCoStartedPods(now, member)
  const voters = coStarted.filter((name) => hasQuorumRole(now, findNodeByName(now, name)))
  // A Kubernetes operator may start plain brokers together with the quorum node. Their ISRs cannot be known before
  // the quorum is back, and that needs this start. So they may start if the configuration has unclean election off.
  // If that configuration is only unread, the operator may force the start.
  const relax = (refusal: GuardRefusal): readonly GuardRefusal[] => {
    if (refusal.guard !== 'UNCLEAN') return [refusal]
    if (isUncleanOffInConfig(now)) return []
    return [listUncleanInConfig(now).length > 0 ? refusal : { ...refusal, force: refusal.force ?? forceAsLoss([]) }]
  }
  return [check([member, ...voters]), check(coStarted.filter((name) => !voters.includes(name))).flatMap(relax)]
}

const isUncleanOffInConfig = (now: SurveyWith<'members'>): boolean =>
  isKnownAs(findCommonSetting(now.members, getElectingRole(now), UNCLEAN_ELECTION_KEY, 'false'), 'false')

/** Checks the other brokers that start when this broker's StatefulSet is scaled up. */
const checkCoStartedBrokers = (now: SurveyWith<'members'>, target: BrokerTarget): Refusals => {
  const node = findNodeOrRefuse(now, target)
  if ('guard' in node) return node
  const coStarted = listNames(listNodesStartedWith(node, now.members.value))
  return checkNodesStartingTogether(now, coStarted, (name) => `${node.name} can start only together with ${name}`)
}

const buildStartGuards = <T extends BrokerTarget>(uncleanGuard: Guard<T>): readonly Guard<T>[] => [
  noToolManagesNodeGuard(),
  defineBrokerGuard(MIN_ISR_GUARD, checkNotServing),
  uncleanGuard,
  noEmptyDiskLeaderGuard(),
  defineBrokerGuard(BLANK_DISK_GUARD, checkCoStartedBrokers),
  defineBrokerGuard(MAJORITY_GUARD, checkQuorumBeforeStart),
]

/** Returns the guards for the start of a stopped broker. */
export const brokerStartGuards = <T extends BrokerTarget>(): readonly Guard<T>[] =>
  buildStartGuards<T>(uncleanKnownGuard())

/**
 * Returns the guards for the start of one of several dead brokers, in a run that first switches unclean election off.
 */
export const outageStartGuards = <T extends BrokerTarget>(): readonly Guard<T>[] =>
  buildStartGuards<T>(defineBrokerGuard('UNCLEAN', checkUncleanOff))

// The next guards are for nodes of the metadata quorum. They prevent stopping a second node, starting empty disks
// together, and continuing in a different cluster. They also refuse if they lack information, and cannot be forced.

export interface QuorumGuardTarget {
  /** The name of the node. */
  readonly member: string
  /** The cluster.id from when the run began, or null if it is not known. */
  readonly clusterId: string | null
}

/**
 * Lists the pods that start together with this one. A scaled-down StatefulSet starts every pod between this one and
 * those that it has, and the end of a Kubernetes operator's pause starts all nodes.
 */
export const listCoStartedPods = (now: Survey, name: string): readonly string[] => {
  const own = findNodeByName(now, name)
  // The guards refuse the start of a node that kdr cannot see.
  if (own === undefined || !now.members.known) return []
  return listNames(listNodesStartedWith(own, now.members.value))
}

const adviseOnLostDisks = () => ({
  zookeeper: advise`${kdrNext('diagnose')} shows what to do`,
  kraft: advise`format the new ones with kafka-storage, start none of them, and run ${kdr('recover', 'quorum')}`,
})

/** Words the refusal for `suspects`, a majority whose disks are empty or unread. */
const refuseEmptyMajority = (
  { members: nodes, majority, kind }: QuorumStatus,
  suspects: readonly QuorumNode[],
  startingCount: number,
): GuardRefusal => {
  const names = joinTruncatedNames(suspects)
  const risk = 'they could elect each other, and the others would then delete their data'
  const unread = suspects.filter(({ disk }) => disk === 'unknown')
  if (suspects.length - unread.length < majority) {
    const because =
      `kdr could not read the disk of ${joinTruncatedNames(unread)}. ` +
      `${names} are a majority of ${nodes.length} nodes: if their disks are empty, ${risk}`
    const instead = advise`attach and mount the disk of ${joinTruncatedNames(unread)}, and make it readable for kdr;
      ${kdr('doctor')} shows what kdr cannot reach`
    // The next survey may show that a running node has data.
    const lacksData = suspects.length - unread.filter(({ state }) => state === 'running').length < majority
    return buildRefusal(BLANK_DISK_GUARD, because, listNames(nodes), instead, { lacksData })
  }

  const blank = joinTruncatedNames(suspects.filter((node) => !unread.includes(node)))
  const because = `${blank} would run without data and are a majority of ${nodes.length} nodes: ${risk}`
  const instead =
    startingCount > 1
      ? 'these pods can only start together: make their disks readable for kdr, or give their volume claims their volumes back'
      : advise`attach and mount the disks of ${blank}; if they are lost, ${adviseOnLostDisks()[kind]}`
  return buildRefusal(BLANK_DISK_GUARD, because, listNames(nodes), instead)
}

/**
 * Prevents a majority of empty disks: they would elect each other (ZooKeeper: db.autocreate, ZOOKEEPER-3781; KRaft:
 * apache/kafka#12597).
 */
const checkEmptyMajority = (quorum: QuorumStatus, starting: readonly QuorumNode[]): GuardRefusal | null => {
  const { members: nodes, majority, kind } = quorum
  const startingWithData = starting.filter(({ disk }) => disk === 'intact')
  const startingUnproven = starting.filter(({ disk }) => disk !== 'intact')
  const othersNotStopped = nodes.filter(
    ({ state, name }) => state !== 'stopped' && !starting.some((each) => each.name === name),
  )

  const suspects = [...startingUnproven, ...othersNotStopped.filter(({ disk }) => disk !== 'intact')]
  if (suspects.length >= majority) return refuseEmptyMajority(quorum, suspects, startingUnproven.length)
  const blank = startingUnproven.filter(({ disk }) => disk === 'blank')
  if (blank.length === 0) return null
  if (kind === 'kraft') {
    const risk = 'no majority has the committed log yet (apache/kafka#12597)'
    const because = `${joinTruncatedNames(blank)} has an empty disk, and ${risk}`
    return buildRefusal(
      BLANK_DISK_GUARD,
      because,
      listNames(nodes),
      advise`start the controllers that have their data first: ${kdrNext('recover', 'quorum')}`,
    )
  }

  const notRunningWithData = nodes.filter(
    ({ disk, state, name }) =>
      disk === 'intact' && state !== 'running' && !startingWithData.some((each) => each.name === name),
  )
  if (notRunningWithData.length > 0)
    return buildRefusal(
      BLANK_DISK_GUARD,
      `${joinTruncatedNames(notRunningWithData)} has data but does not run: nodes with data start first`,
      listNames(notRunningWithData),
      `start ${joinTruncatedNames(notRunningWithData)} first`,
    )

  const survivors = [...startingWithData, ...othersNotStopped.filter(({ disk }) => disk === 'intact')]
  if (survivors.length > 0) return null
  return buildRefusal(
    BLANK_DISK_GUARD,
    `${joinTruncatedNames(blank)} has no running node with data to follow`,
    listNames(nodes),
    'start a node that has its data first',
  )
}

/**
 * Refuses while a majority of empty nodes runs. They may elect a leader at any moment, and a node that joins them would
 * then delete its data.
 */
const checkRunningEmptyNodes = (
  { hasQuorum, members: nodes, majority }: QuorumStatus,
  name: string,
): GuardRefusal | null => {
  const empties = nodes.filter(({ disk, state }) => disk === 'blank' && state !== 'stopped')
  if (hasQuorum === true || empties.length < majority) return null
  const because =
    `${joinTruncatedNames(empties)} run without data and are a majority: ` +
    `they could elect each other, and ${name} would then delete its data`
  return buildRefusal(BLANK_DISK_GUARD, because, [name], `stop ${joinTruncatedNames(empties)} first`)
}

/**
 * Refuses while a ZooKeeper server is serving, but kdr cannot read whether it has this cluster's data. Its disk does
 * not answer that: a server that started empty and was elected a moment ago has already written new data.
 */
const checkUnreadEnsemble = (
  now: Survey,
  { hasQuorum, members: nodes }: QuorumStatus,
  name: string,
): GuardRefusal | null => {
  if (hasQuorum === true || getZooKeeperView(now)?.clusterId.known !== false) return null
  const serving = nodes.filter((node) => node.name !== name && node.serves === true)
  if (serving.length === 0) return null
  return buildUnknownRefusal(
    BLANK_DISK_GUARD,
    `${joinTruncatedNames(serving)} serves, but kdr cannot tell whether it has the data of this cluster`,
    [name],
  )
}

/**
 * Refuses if the quorum serves without a cluster.id, which means that it started on empty disks. A node with data would
 * delete it to follow that quorum.
 */
const checkEmptyEnsemble = (now: Survey, { hasQuorum }: QuorumStatus, name: string): GuardRefusal | null => {
  const view = getZooKeeperView(now)
  if (hasQuorum === false || view === null || !isKnownAs(view.clusterId, null)) return null
  const risk = `${name} would delete its own data to follow them`
  const because = `the running ZooKeeper servers have no cluster data, and ${risk}`
  return buildRefusal(
    BLANK_DISK_GUARD,
    because,
    [name],
    `copy the data of ${name}, stop the others, then run this again`,
  )
}

/**
 * Checks the start of a quorum node (G2). An empty disk starts only next to data that it can copy, and one at a time.
 */
const checkQuorumNodeStart = (now: Survey, target: QuorumGuardTarget): GuardRefusal | null => {
  const status = getQuorumStatus(now)
  if (!status.known)
    return buildUnknownRefusal(BLANK_DISK_GUARD, `the quorum could not be read: ${status.why}`, [target.member])

  const quorum = status.value
  const starting = quorum.members.filter(
    ({ name }) => name === target.member || listCoStartedPods(now, target.member).includes(name),
  )
  if (starting.length === 0)
    return buildUnknownRefusal(BLANK_DISK_GUARD, `${target.member} could not be read`, [target.member])
  if (starting.every(({ disk }) => disk === 'intact'))
    return (
      checkRunningEmptyNodes(quorum, target.member) ??
      checkUnreadEnsemble(now, quorum, target.member) ??
      checkEmptyEnsemble(now, quorum, target.member)
    )
  if (quorum.hasQuorum === null)
    return buildUnknownRefusal(BLANK_DISK_GUARD, `kdr cannot tell whether there is a ${formatQuorumName(quorum)}`, [
      target.member,
    ])
  if (!quorum.hasQuorum) return checkEmptyMajority(quorum, starting)

  // A disk that kdr could not read may have the last copy of the data.
  const mayHaveData = starting.find(({ disk }) => disk !== 'blank')
  const emptyEnsemble = mayHaveData && checkEmptyEnsemble(now, quorum, mayHaveData.name)
  if (emptyEnsemble) return emptyEnsemble

  const syncing = quorum.members.filter(
    ({ state, serves, name }) => state === 'running' && serves !== true && !listNames(starting).includes(name),
  )
  if (syncing.length === 0 && quorum.synced) return null

  const behind = joinTruncatedNames(syncing) || 'a follower'
  const because = `${behind} is not in sync yet: only one empty disk may start at a time`
  return buildUnknownRefusal(
    BLANK_DISK_GUARD,
    because,
    [target.member],
    'wait until it has copied everything from the leader, then run this again',
  )
}

/** Checks the stop of a quorum node (G5). No stop may break the quorum, and kdr never stops a second node. */
const checkQuorumNodeStop = (now: Survey, { member: name }: QuorumGuardTarget): GuardRefusal | null => {
  const status = getQuorumStatus(now)
  if (!status.known) return buildUnknownRefusal(MAJORITY_GUARD, `the quorum could not be read: ${status.why}`, [name])
  const { members: nodes, majority } = status.value
  const target = nodes.find((node) => node.name === name)
  if (target === undefined) return buildUnknownRefusal(MAJORITY_GUARD, `${name} could not be read`, [name])
  // A paused node does not serve, so its stop takes no vote away.
  if (target.state === 'paused') return null
  if (target.serves === null)
    return buildUnknownRefusal(MAJORITY_GUARD, `kdr cannot tell whether ${name} serves`, [name])
  if (!target.serves) return null
  const others = nodes.filter((node) => node.name !== name)
  const { missing, keepsMajority } = judgeVoterStop(target.serves, others, majority)
  if (missing.length > 0) return refuseSecondStop(missing, status.value)
  // A KRaft leader lists a voter as fetching for some seconds after its stop. Only the platform shows that stop at once.
  const unread = status.value.kind === 'kraft' ? others.filter(({ state }) => state === 'unknown') : []
  if (unread.length > 0)
    return buildUnknownRefusal(
      MAJORITY_GUARD,
      `kdr cannot tell whether ${joinTruncatedNames(unread)} runs: kdr never stops a second node`,
      listNames(nodes),
    )
  if (keepsMajority) return null

  const remaining = `${others.length} of ${nodes.length} nodes`
  const because = `without ${name}, ${remaining} would be left, and a majority is ${majority}`
  return buildRefusal(
    MAJORITY_GUARD,
    because,
    [name],
    `restart ${name} by hand when the cluster can work without its quorum for a moment`,
  )
}

const refuseSecondStop = (notServing: readonly QuorumNode[], { members: nodes, kind }: QuorumStatus): GuardRefusal =>
  notServing.every(({ serves }) => serves === null)
    ? buildUnknownRefusal(
        MAJORITY_GUARD,
        `kdr cannot tell whether ${joinTruncatedNames(notServing)} serves: kdr never stops a second node`,
        listNames(nodes),
      )
    : buildRefusal(
        MAJORITY_GUARD,
        `${joinTruncatedNames(notServing)} does not serve: kdr never stops a second node`,
        listNames(nodes),
        advise`bring it back first: ${formatQuorumCommand(kind)}`,
      )

/** Checks that the quorum still has the cluster id that is on the brokers' disks. Users know this guard as CLUSTER. */
const checkSameCluster = (now: Survey, { clusterId, member: node }: QuorumGuardTarget): GuardRefusal | null => {
  const problem = findClusterMismatch(now, clusterId)
  if (problem !== null) return buildRefusal('CLUSTER', problem, [node], 'restore the metadata first')
  const view = getZooKeeperView(now)
  if (view === null || !isKnownTrue(view.quorum) || view.clusterId.known) return null
  // An ensemble that was recreated on empty disks also serves, and a node that joins it would delete its own data.
  return buildUnknownRefusal(
    'CLUSTER',
    `kdr cannot tell whether the running ensemble still has the data of this cluster: ${view.clusterId.why}`,
    [node],
  )
}

/** Returns the guards for the start of a controller or a ZooKeeper server. */
export const quorumStartGuards = <T extends QuorumGuardTarget>(): readonly Guard<T>[] => [
  noToolManagesNodeGuard(),
  defineGuard({ name: 'CLUSTER', needs: ['members', 'coordination'], check: checkSameCluster }),
  defineGuard({ name: BLANK_DISK_GUARD, needs: [], check: checkQuorumNodeStart }),
  defineGuard({ name: BLANK_DISK_GUARD, needs: ['members'], check: checkCombinedNodeStart }),
]

/** Returns the guards for the stop of a controller or a ZooKeeper server. */
export const quorumStopGuards = <T extends QuorumGuardTarget>(): readonly Guard<T>[] => [
  noToolManagesNodeGuard(),
  disruptionBudgetGuard(),
  canRestartGuard(),
  defineGuard({ name: 'CLUSTER', needs: ['members', 'coordination'], check: checkSameCluster }),
  defineGuard({ name: MAJORITY_GUARD, needs: [], check: checkQuorumNodeStop }),
  defineGuard({ name: MIN_ISR_GUARD, needs: ['members'], check: checkCombinedNodeMinIsr }),
]

// The last guards are for a KRaft quorum that is rebuilt from a copy of its metadata log.

/**
 * Refuses to stop or overwrite controllers that have a quorum, unless they are proven to have lost this cluster's
 * metadata (G5).
 */
export const intactQuorumGuard = <T>(): Guard<T> =>
  defineGuard({
    name: MAJORITY_GUARD,
    needs: [],
    check: (now) => {
      const status = getQuorumStatus(now)
      if (!status.known) return buildUnknownRefusal(MAJORITY_GUARD, `the quorum could not be read: ${status.why}`, [])
      const { hasQuorum, members: nodes, majority } = status.value
      const mayHaveLog = nodes.filter(({ disk }) => disk !== 'blank').length >= majority
      // `explainForgetfulQuorum` returns that proof, or null if there is none.
      if (hasQuorum === false || explainForgetfulQuorum(now) !== null || (hasQuorum === null && !mayHaveLog))
        return null
      return hasQuorum === null
        ? buildUnknownRefusal(MAJORITY_GUARD, 'kdr cannot tell whether the quorum is lost', listNames(nodes))
        : buildRefusal(
            MAJORITY_GUARD,
            'the controllers have a quorum, and may know this cluster',
            listNames(nodes),
            kdr('diagnose'),
          )
    },
  })

/** Refuses to start the controllers together unless each has a log (G2). */
export const rebuiltDisksGuard = <T>(): Guard<T> =>
  defineGuard({
    name: BLANK_DISK_GUARD,
    needs: [],
    check: (now) => {
      const status = getQuorumStatus(now)
      if (!status.known) return buildUnknownRefusal(BLANK_DISK_GUARD, `the quorum could not be read: ${status.why}`, [])
      const withoutLog = status.value.members.filter(
        ({ disk, state }) => disk === 'blank' || (disk === 'unknown' && state === 'stopped'),
      )
      if (withoutLog.length === 0) return null

      const because = `${joinTruncatedNames(withoutLog)} may not have the copy of the metadata log`
      return withoutLog.every(({ disk }) => disk === 'unknown')
        ? buildUnknownRefusal(BLANK_DISK_GUARD, because, listNames(withoutLog))
        : buildRefusal(
            BLANK_DISK_GUARD,
            because,
            listNames(withoutLog),
            advise`start a new run: ${kdrNext('recover', 'quorum')}`,
          )
    },
  })
