// Judges the metadata quorum (ZooKeeper or KRaft). `getQuorumStatus` says which nodes run, serve, and still have the
// cluster's metadata on their disks. `classifyQuorumFailure` chooses the recovery that follows from that.
import { compact, compareNames } from '../../collections.ts'
import type { TaskResolution } from '../../engine/task.ts'
import { advise, adviseDoctor, adviseOnUnknown, type Message } from '../../model/advice.ts'
import { toEvidence } from '../../model/evidence.ts'
import { explainUnread, hasFacts, listNodesWithRole, type SurveyWith } from '../../model/facts.ts'
import { isKnownFalse, isKnownTrue, type Known, known, mapKnown, unknown } from '../../model/known.ts'
import { type ClusterNode, listStrandedVolumes, type NodeState } from '../../model/node.ts'
import {
  countMajority,
  findIdleSoleController,
  isEnsembleInSync,
  isVoterActive,
  type KraftView,
  MAX_VOTER_SILENCE_MS,
  type ZooKeeperView,
} from '../../model/quorum.ts'
import { adviseStoppingPods } from '../../model/stop-pods.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import {
  type CheckOutcome,
  failCheck,
  type HealthCheck,
  joinTruncated,
  joinTruncatedIds,
  joinTruncatedNames,
  passCheck,
  skipCheck,
  unknownCheck,
} from '../findings.ts'
import { findUnreadWorkload, getZooKeeperView } from '../survey-views.ts'
import { describeControllerSwap, findLastingControllerSwap, getStartPriority } from './address-swap.ts'
import { describeExpiredControllers } from './expired.ts'
import {
  explainForgetfulQuorum,
  type ForeignEnsemble,
  findClusterMismatch,
  findForeignEnsemble,
  getClusterMismatchAdvice,
  listScaledAwayVoters,
} from './identity.ts'
import { refuseDuringMigration } from './migration.ts'
import { describeSplit, findEnsembleSplit, refuseSplitRepair } from './split.ts'

/** Whether a disk has the metadata. `unknown` means that it could not be read, not that it is empty. */
type QuorumDiskState = 'intact' | 'unknown' | 'blank'

export interface QuorumNode {
  readonly name: string
  readonly disk: QuorumDiskState
  readonly state: NodeState | 'unknown'
  /** Whether the node leads or follows, or null if that is not known. */
  readonly serves: boolean | null
  /** With ZooKeeper, the last transaction that the disk is known to have. Otherwise null. */
  readonly zxid: bigint | null
  /** The node is broker and controller in one process, so they start together. */
  readonly combined?: true
  /**
   * The controller runs on a different disk than the one that the quorum has registered for this voter. It follows the
   * leader, but cannot vote (KIP-853).
   */
  readonly voteless?: true
  /** The Kubernetes node that ran this node is dead or gone. */
  readonly lacksMachine?: true
}

export interface QuorumStatus {
  readonly kind: 'zookeeper' | 'kraft'
  /** Whether there is a quorum, or null if that is not known. */
  readonly hasQuorum: boolean | null
  /** Every node that should exist, by name. */
  readonly members: readonly QuorumNode[]
  readonly majority: number
  /** Every serving node has all data of the leader. */
  readonly synced: boolean
}

export const getQuorumRole = ({ kind }: Pick<QuorumStatus, 'kind'>): 'zookeeper' | 'controller' =>
  kind === 'zookeeper' ? 'zookeeper' : 'controller'
export const formatQuorumName = ({ kind }: Pick<QuorumStatus, 'kind'>): string =>
  kind === 'zookeeper' ? 'ZooKeeper ensemble' : 'KRaft controller quorum'

const isCombined = ({ roles }: ClusterNode): boolean => roles.includes('controller') && roles.includes('broker')

/**
 * Returns the state of the directory with the metadata log, or null if the platform does not know which one that is. A
 * node's other directories belong to its broker, or are only formatted.
 */
const getMetadataDirState = ({ volumes }: ClusterNode): QuorumDiskState | null => {
  const reported = volumes.flatMap(({ metadata }) => (metadata === undefined ? [] : [metadata]))
  if (reported.length === 0) return null
  return reported.includes(true) ? 'intact' : 'blank'
}

const getQuorumDiskState = (node: ClusterNode): QuorumDiskState => {
  const metadataDirState = node.roles.includes('controller') ? getMetadataDirState(node) : null
  if (metadataDirState !== null) return metadataDirState
  const states = node.volumes.map(({ state }) => (state.known ? state.value : 'unknown'))
  if (states.length === 0 || states.includes('unknown')) return 'unknown'
  if (states.every((state) => state === 'intact')) return 'intact'
  if (!states.includes('intact')) return 'blank'
  // Only some of the node's disks are intact. A pure controller writes nothing but its metadata log, so that is taken
  // to be on an intact one. For other nodes, kdr cannot tell.
  return node.roles.includes('controller') && !isCombined(node) ? 'intact' : 'unknown'
}

/** Returns the highest zxid on the node's disks. Snapshots and logs may be on separate disks, and either shows one. */
const findNodeLastZxid = ({ volumes }: ClusterNode): bigint | null =>
  volumes.reduce<bigint | null>((last, { zxid }) => (zxid !== undefined && zxid > (last ?? -1n) ? zxid : last), null)

const isZooKeeperServing = (view: ZooKeeperView, { name, state }: ClusterNode): boolean | null => {
  const mode = view.servers.find(({ member: node }) => node === name)?.mode
  if (mode?.known) return mode.value !== 'not-serving'
  return state.known && state.value !== 'running' ? false : null
}

const isControllerServing = (view: KraftView, { id, state }: ClusterNode): boolean | null => {
  if (state.known && state.value !== 'running') return false
  if (isKnownFalse(view.quorum)) return false
  if (!view.voters.known || !id.known) return null
  const voter = view.voters.value.find((each) => each.id === id.value)
  return voter === undefined ? null : isVoterActive(view, voter)
}

/** Whether the node has no vote. Observers count in no majority, and no recovery of the quorum waits for them. */
const isObserver = (view: ZooKeeperView | KraftView, { name, id }: ClusterNode): boolean => {
  if (view.kind === 'zookeeper') {
    const mode = view.servers.find(({ member: node }) => node === name)?.mode
    return mode?.known === true && mode.value === 'observer'
  }
  return (
    id.known &&
    isVoteless(view, id.value) &&
    view.voters.known &&
    !view.voters.value.some((voter) => voter.id === id.value)
  )
}

/** Whether the controller has recently fetched as an observer, that is, without a vote. */
const isVoteless = ({ observers = [] }: KraftView, id: number): boolean =>
  observers.some(
    (observer) => observer.id === id && observer.lastFetchAgo !== null && observer.lastFetchAgo <= MAX_VOTER_SILENCE_MS,
  )

export const lacksMachine = (node: ClusterNode): boolean =>
  node.repair?.cause === 'machine' || listStrandedVolumes(node).length > 0

const toQuorumNode = (view: ZooKeeperView | KraftView, node: ClusterNode): QuorumNode => {
  const serves = view.kind === 'zookeeper' ? isZooKeeperServing(view, node) : isControllerServing(view, node)
  const voteless = view.kind === 'kraft' && serves === false && node.id.known && isVoteless(view, node.id.value)
  return {
    name: node.name,
    disk: getQuorumDiskState(node),
    state: node.state.known ? node.state.value : 'unknown',
    serves,
    zxid: findNodeLastZxid(node),
    ...(isCombined(node) ? { combined: true } : {}),
    ...(voteless ? { voteless } : {}),
    ...(lacksMachine(node) && { lacksMachine: true }),
  }
}

/** Counts the voters that the quorum reports. Returns 0 if they are not known. */
const countReportedVoters = (view: ZooKeeperView | KraftView): number => {
  if (view.kind === 'zookeeper') return view.servers.length
  return view.voters.known ? view.voters.value.length : 0
}

/**
 * Returns the size of a majority. With ZooKeeper it uses the ensemble's own configuration if that is known, because
 * counting nodes would mistake a stopped observer for a voter.
 */
const computeMajority = (view: ZooKeeperView | KraftView, nodeCount: number): number => {
  if (view.kind === 'zookeeper' && view.majority?.known === true) return view.majority.value
  return countMajority(Math.max(nodeCount, countReportedVoters(view)))
}

/** Lists every node of the quorum that the platform knows, with its own state and what the other nodes report. */
export const getQuorumStatus = (now: Survey): Known<QuorumStatus> => {
  if (!now.members.known) return now.members
  if (!now.coordination.known) return now.coordination
  const view = now.coordination.value
  const role = getQuorumRole({ kind: view.kind })
  const scaledAway = listScaledAwayVoters(now)
  const voterNodes = now.members.value.filter(
    (node) => node.roles.includes(role) && !isObserver(view, node) && !scaledAway.has(node.name),
  )
  if (voterNodes.length === 0) return unknown(`the platform has no node with the role ${role}`, now.members.by)

  const nodes = voterNodes.map((node) => toQuorumNode(view, node)).sort((a, b) => compareNames(a.name, b.name))
  const hasQuorum = view.quorum.known ? view.quorum.value : null
  const synced =
    view.kind === 'zookeeper' ? isKnownTrue(isEnsembleInSync(view)) : nodes.every(({ serves }) => serves !== null)

  return known(
    { kind: view.kind, hasQuorum, members: nodes, majority: computeMajority(view, nodes.length), synced },
    `${now.coordination.by}, ${now.members.by}`,
  )
}

export const hasKnownQuorum = (now: Survey): boolean => {
  const status = getQuorumStatus(now)
  return status.known && status.value.hasQuorum === true
}

/** Whether this node is the only controller, and runs but neither answers nor writes. */
export const isSilentController = (now: Survey, { name }: ClusterNode): boolean =>
  hasFacts(now, 'members', 'coordination') &&
  isKnownFalse(now.coordination.value.quorum) &&
  findIdleSoleController(listNodesWithRole(now, 'controller'))?.name === name

/** Whether a started node is back: it serves, or it waits for other nodes that are not up yet. */
export const isQuorumNodeBack = (quorum: QuorumStatus, name: string): boolean => {
  const node = quorum.members.find((each) => each.name === name)
  if (node === undefined || node.state !== 'running') return false
  if (node.voteless === true) return true
  if (node.serves === true) return quorum.kind === 'kraft' || (quorum.synced && node.disk !== 'blank')
  const running = quorum.members.filter(({ state }) => state === 'running').length
  return running < quorum.majority && node.serves === false
}

const checkAllServe = ({ members: nodes, hasQuorum, synced }: QuorumStatus): CheckOutcome => {
  const listNamesWith = (serves: boolean | null) =>
    nodes.filter((node) => node.serves === serves).map(({ name }) => name)
  if (hasQuorum === false) return failCheck('no majority has a leader')
  if (listNamesWith(false).length > 0) return failCheck(`${joinTruncated(listNamesWith(false))} does not serve`)
  if (listNamesWith(null).length > 0) return unknownCheck(joinTruncated(listNamesWith(null)))
  if (hasQuorum === null) return unknownCheck('whether there is a quorum')
  if (!synced) return { result: 'UNKNOWN', detail: 'not every follower is known to be in sync' }
  return passCheck(toEvidence(nodes.length, 'node'), `${nodes.length} of ${nodes.length}`)
}

/**
 * Checks that every node serves, one leads, and the others have all its data. ZooKeeper's `imok` proves none of this.
 */
export const checkQuorumHealth = (now: Survey): readonly HealthCheck[] => {
  const status = getQuorumStatus(now)
  const split = describeSplit(now)
  const ofNodes = status.known ? checkAllServe(status.value) : unknownCheck(status.why)
  const unread = getZooKeeperView(now)?.comparison?.unread ?? []
  return compact([
    {
      id: 'quorum-members',
      title: 'Every node of the quorum serves, in sync with one leader',
      ...(split === null ? ofNodes : failCheck(split)),
      source: status.by,
    },
    unread.length > 0 && {
      id: 'zookeeper-trees',
      title: 'The ZooKeeper servers have the same znodes',
      ...skipCheck(`the znodes of ${joinTruncated(unread)}, which kdr could not read`),
      source: status.by,
    },
  ])
}

// The rest of this file decides which recovery a quorum needs, by the disks that still have the cluster's metadata. The
// danger is that a majority of empty nodes elects one of its own, so that all metadata is lost.

/** The ways in which a quorum can fail. The values are stored in the journals of runs, and must not change. */
export const QUORUM_CASES = {
  /** ZooKeeper or KRaft has its quorum, and one of its nodes is down. */
  nodeDown: 'held',
  // ZooKeeper has lost its quorum.
  majorityHasData: '4a',
  majorityEmpty: '4b',
  allDataLost: '4c',
  // KRaft has lost its quorum.
  kraftMajorityHasLog: 'kraft',
  kraftMajorityEmpty: 'kraft-lost',
} as const

export type QuorumRecoveryCase = (typeof QUORUM_CASES)[keyof typeof QUORUM_CASES]

export interface QuorumFailure {
  readonly kind: QuorumStatus['kind']
  readonly case: QuorumRecoveryCase
  readonly because: string
  /** Nodes to repair, in a safe order: those with their data first. */
  readonly broken: readonly QuorumNode[]
  /**
   * The cluster.id on the brokers' disks. It is set if the ensemble serves but has no data of this cluster, and the
   * operator has a copy of the ZooKeeper data to replace it with.
   */
  readonly foreign?: string
}

const DISK_START_ORDER: readonly QuorumDiskState[] = ['intact', 'unknown', 'blank']

/** Sorts later data first, as an election does (FastLeaderElection.totalOrderPredicate). */
const compareZxids = (a: QuorumNode, b: QuorumNode): number => Number((b.zxid ?? -1n) - (a.zxid ?? -1n))

/**
 * Sorts the nodes that have data first, then those that may have some, then the empty ones. Among equals, nodes that
 * still have a machine come first, then running ones, then those that would win an election.
 */
const sortForStart = (now: Survey, nodes: readonly QuorumNode[]): readonly QuorumNode[] =>
  [...nodes].sort(
    (a, b) =>
      DISK_START_ORDER.indexOf(a.disk) - DISK_START_ORDER.indexOf(b.disk) ||
      Number(a.lacksMachine === true) - Number(b.lacksMachine === true) ||
      Number(b.state === 'running') - Number(a.state === 'running') ||
      compareZxids(a, b) ||
      (a.disk === 'intact'
        ? getStartPriority(findNodeByName(now, b.name)) - getStartPriority(findNodeByName(now, a.name))
        : 0),
  )

/** Says how far the data of each node reaches. The numbers matter only if the nodes differ. */
const formatZxids = (nodes: readonly QuorumNode[]): string => {
  const reported = nodes.flatMap(({ name, zxid }) => (zxid === null ? [] : [`0x${zxid.toString(16)} on ${name}`]))
  const [first] = nodes
  if (first !== undefined && nodes.every(({ zxid }) => zxid === first.zxid)) return ''
  return reported.length === 0 ? '' : ` (newest transaction seen: ${reported.join(', ')})`
}

/** Describes the state of these nodes' disks. Disks that could not be read are counted separately. */
const describeDisks = (nodes: readonly QuorumNode[]): string => {
  const listWithDisk = (disk: QuorumDiskState) => nodes.filter((node) => node.disk === disk)
  const [intact, blank, unreadable] = [listWithDisk('intact'), listWithDisk('blank'), listWithDisk('unknown')]
  const text = compact([
    (intact.length > 0 || unreadable.length === 0) &&
      `${intact.length} of ${nodes.length} nodes have their data${formatZxids(intact)}`,
    blank.length > 0 && `the disk of ${joinTruncatedNames(blank)} is empty`,
    unreadable.length > 0 && `the disk of ${joinTruncatedNames(unreadable)} could not be read yet`,
  ])
  return text.join(', ')
}

/** Returns a text if fewer than a majority of KRaft controllers may still have the log, and null otherwise. */
const explainLostMajority = ({ kind, hasQuorum, members: nodes, majority }: QuorumStatus): string | null =>
  kind === 'kraft' &&
  hasQuorum !== true &&
  nodes.filter(({ disk }) => disk !== 'blank').length < majority &&
  nodes.some(({ disk }) => disk === 'blank')
    ? `the controller quorum is lost; ${describeDisks(nodes)}`
    : null

const classifyLostQuorum = ({
  kind,
  members: nodes,
  majority,
}: QuorumStatus): Omit<QuorumFailure, 'kind' | 'broken'> => {
  const blank = nodes.filter(({ disk }) => disk === 'blank')
  if (kind === 'kraft')
    return { case: QUORUM_CASES.kraftMajorityHasLog, because: `the controller quorum is lost; ${describeDisks(nodes)}` }
  if (blank.length === nodes.length)
    return { case: QUORUM_CASES.allDataLost, because: 'the ZooKeeper quorum is lost, and no node has its data' }
  return {
    case: blank.length >= majority ? QUORUM_CASES.majorityEmpty : QUORUM_CASES.majorityHasData,
    because: `the ZooKeeper quorum is lost; ${describeDisks(nodes)}`,
  }
}

const adviseEmptyingEnsemble = ({ target }: Survey, servers: readonly ClusterNode[]): Message =>
  advise`${adviseStoppingPods('ZooKeeper', target, servers)}, move version-2 aside on each of its volumes so that the
    disk is empty, then run this again`

/**
 * Plans to replace the data of an ensemble that is not this cluster's. That is blocked if the platform restarts every
 * stopped node, because it would start the node empty.
 */
const classifyForeignEnsemble = (
  now: SurveyWith<'members'>,
  quorum: QuorumStatus,
  { own, because }: ForeignEnsemble,
): TaskResolution<QuorumFailure> => {
  const restartedByPlatform = listNodesWithRole(now, 'zookeeper').filter(
    ({ restartPolicy }) => restartPolicy === 'always',
  )
  const broken = quorum.members.map((node): QuorumNode => ({ ...node, disk: 'blank' }))
  if (restartedByPlatform.length === 0)
    return { target: { kind: 'zookeeper', case: QUORUM_CASES.allDataLost, because, broken, foreign: own } }
  return {
    blocked: `${because}: ${joinTruncatedNames(quorum.members)} must not run while kdr replaces the data with a copy`,
    hint: adviseEmptyingEnsemble(now, restartedByPlatform),
  }
}

/**
 * Refuses the quorum's recovery if there is a quorum, and the only failed nodes are both broker and controller. The
 * recovery for brokers handles those, because it checks whether their replicas may start.
 */
const deferToBrokerRecovery = (broken: readonly QuorumNode[]): TaskResolution<never> => {
  const verb = broken.length === 1 ? 'is' : 'are'
  return {
    blocked: `there is a quorum without ${joinTruncatedNames(broken)}, which ${verb} both broker and controller`,
  }
}

/** Explains that every node of the platform serves. The quorum may still count on a node that the platform has lost. */
const explainNoBrokenNode = (now: SurveyWith<'coordination'>, quorum: QuorumStatus): TaskResolution<never> => {
  const view = now.coordination.value
  if (view.kind === 'zookeeper' && (!view.clusterId.known || view.clusterId.value === null))
    return {
      unknown: `kdr cannot tell whether ZooKeeper has this cluster: ${view.clusterId.known ? 'it has no cluster.id' : view.clusterId.why}`,
    }
  const listSilent = (kraft: KraftView) =>
    mapKnown(kraft.voters, (all) => all.filter((each) => isVoterActive(kraft, each) === false))
  const voters = view.kind === 'kraft' ? listSilent(view) : known([], now.coordination.by)
  if (!voters.known) return { unknown: `the voters could not be read: ${voters.why}` }
  const silent = voters.value
  const summary = `the ${formatQuorumName(quorum)} has quorum`
  if (silent.length === 0)
    return { blocked: `${summary} and every node serves: there is nothing to recover`, nothingToRecover: true }
  const unread = findUnreadWorkload(now)
  return {
    blocked: compact([`${summary}, but no node runs voter ${joinTruncatedIds(silent)}`, unread?.why]).join('. '),
    hint: unread?.hint ?? 'deploy that node again',
  }
}

/**
 * Returns the recovery that the quorum needs, or why none can begin. `hasMetadataCopy` says whether the operator has
 * supplied a copy of the metadata to restore from. `QUORUM_CASES` lists the possible cases.
 */
export const classifyQuorumFailure = (now: Survey, hasMetadataCopy = false): TaskResolution<QuorumFailure> => {
  const status = getQuorumStatus(now)
  if (!status.known) return { unknown: `the quorum could not be read: ${status.why}`, hint: adviseOnUnknown(status) }
  const quorum = status.value
  if (!hasFacts(now, 'members', 'coordination')) return explainUnread(now, 'members', 'coordination')
  const view = now.coordination.value
  const refusal = refuseDuringMigration(now) ?? refuseSplitRepair(now)
  if (refusal !== null) return refusal

  const foreign = hasMetadataCopy ? findForeignEnsemble(now) : null
  if (foreign !== null) return classifyForeignEnsemble(now, quorum, foreign)
  const whyRebuild = explainForgetfulQuorum(now) ?? explainLostMajority(quorum)
  if (whyRebuild !== null)
    return {
      target: { kind: 'kraft', case: QUORUM_CASES.kraftMajorityEmpty, because: whyRebuild, broken: quorum.members },
    }

  const mismatch = findClusterMismatch(now, null)
  if (mismatch !== null) return { blocked: `${mismatch}: kdr changes nothing`, hint: getClusterMismatchAdvice(now) }
  if (quorum.hasQuorum === null) {
    const why = view.quorum.known ? '' : view.quorum.why
    return { unknown: `kdr cannot tell whether there is a quorum: ${why}` }
  }

  const unreadable = quorum.members.filter(({ serves, state }) => serves === null && state !== 'running')
  if (unreadable.length > 0)
    return {
      unknown: `kdr cannot tell whether ${joinTruncatedNames(unreadable)} runs`,
      hint: adviseDoctor(),
    }

  // The odd servers of a split have a repair of their own, after those of the broken nodes.
  const split = findEnsembleSplit(now)
  const notServing = quorum.members.filter(({ name, serves }) => serves !== true && !split?.odd.includes(name))
  const broken = sortForStart(now, notServing)
  if (split !== null)
    return { target: { kind: 'zookeeper', case: QUORUM_CASES.nodeDown, because: split.because, broken } }
  if (!quorum.hasQuorum) {
    const lost = classifyLostQuorum(quorum)
    return { target: { kind: quorum.kind, ...lost, because: describeExpiredControllers(now) ?? lost.because, broken } }
  }

  // With ZooKeeper, the controller may still be registered but no longer act, although every server works.
  // With KRaft, brokers may take a follower for the leader.
  const swap = findLastingControllerSwap(now)
  const hiddenFault = getZooKeeperView(now)?.stalled?.because ?? (swap && describeControllerSwap(swap))
  if (broken.length === 0 && hiddenFault !== null)
    return { target: { kind: quorum.kind, case: QUORUM_CASES.nodeDown, because: hiddenFault, broken } }
  if (broken.length === 0) return explainNoBrokenNode(now, quorum)
  if (broken.every(({ serves }) => serves === null))
    return {
      unknown: `kdr cannot tell whether ${joinTruncatedNames(broken)} serves`,
      hint: adviseDoctor(),
    }

  // The recovery for brokers handles a node that is also a broker, unless that node has lost its vote.
  const toRecover = broken.filter(({ combined, voteless }) => combined !== true || voteless === true)
  if (toRecover.length === 0) return deferToBrokerRecovery(broken)
  return {
    target: {
      kind: quorum.kind,
      case: QUORUM_CASES.nodeDown,
      because: `there is a quorum, but ${joinTruncatedNames(toRecover)} does not serve`,
      broken: toRecover,
    },
  }
}
