// Checks that the quorum (ZooKeeper or the KRaft controllers) still belongs to this cluster: that it has the cluster's
// metadata and its cluster id. A quorum that came back on empty disks elects a leader and looks healthy, but brokers
// that join it lose their topics. The last part of this file finds leftovers of a scale-down that only look like quorum
// nodes.

import { compact } from '../../collections.ts'
import { advise, kdr, kdrNext, kdrWithout, type Message } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import { isStrayFolder, METADATA_LOG_DIR } from '../../model/disks.ts'
import { hasFacts, listNodesWithRole, type SurveyWith } from '../../model/facts.ts'
import { isKnownAs, isKnownTrue, listKnownValues } from '../../model/known.ts'
import { type ClusterNode, getFullLine, isNodeDown, isScaleDownLeftover, parsePodOrdinal } from '../../model/node.ts'
import { isProbeTopic } from '../../model/partitions.ts'
import {
  countConfiguredVoters,
  countMajority,
  isFollowingLeader,
  type KraftView,
  type ZooKeeperView,
} from '../../model/quorum.ts'
import { findNodeByName, type Survey } from '../../model/survey.ts'
import { getWorkloadName } from '../../survey/zookeeper.ts'
import { joinTruncated } from '../findings.ts'
import { adviseFolderCheckFirst, listFoldersOfOtherCluster, listQuorumFolders } from '../starts/folder-settings.ts'
import { getKraftView, getZooKeeperView } from '../survey-views.ts'
import { findOrphanedFolders } from './forgotten-topics.ts'
import { adviseOnDetachedBrokers, adviseOnForgetfulControllers, adviseOnForgetfulZooKeeper } from './metadata-doubts.ts'

/** Brokers that are registered and answer. */
export const listServingBrokers = ({ brokers }: SurveyWith<'brokers'>): readonly number[] =>
  brokers.value
    .filter(({ registered, reachable }) => isKnownTrue(registered) && isKnownTrue(reachable))
    .map(({ id }) => id)

/**
 * Lists the serving brokers that kdr has not seen fetch the metadata log from its leader, also if the leader has not
 * answered. The list is empty with ZooKeeper, where a registration is proof enough.
 */
const listDetachedBrokers = (now: SurveyWith<'brokers'>): readonly number[] => {
  const view = getKraftView(now)
  return view === null ? [] : listServingBrokers(now).filter((id) => !isFollowingLeader(view, id))
}

/**
 * The last line of a broker whose metadata log is longer than that of a leader with the same or a later epoch
 * (KafkaMetadataLog.truncateTo).
 */
const TRUNCATION_PATTERN = /requested truncation to offset \d+, which is below the current high watermark/

const describeTruncationExit = ({ name, signals }: ClusterNode): string | null =>
  signals.known && signals.value.map(getFullLine).some((line) => TRUNCATION_PATTERN.test(line))
    ? `${name} exited because its metadata log is longer`
    : null

/** Returns a sign that this broker once had a topic, or null. */
const findTopicTrace = (node: ClusterNode): string | null => {
  const folder = node.volumes.flatMap(({ partitionFolders = [] }) => partitionFolders)[0]
  return folder === undefined ? describeTruncationExit(node) : `the disk of ${node.name} has ${folder}`
}

/** Whether the cluster is known to have no topic, apart from kdr's own. */
const hasNoTopic = ({ partitions }: Survey): boolean =>
  partitions.known && partitions.value.topics.every(({ name }) => isProbeTopic(name))

/**
 * Returns a sign that a cluster without topics once had some, or null. A stopped broker may have a topic that was
 * deleted since, so it counts only while no broker serves.
 */
const findLostTopicsSign = (now: SurveyWith<'members' | 'brokers'>): string | null => {
  if (!hasNoTopic(now)) return null
  const isServed = listServingBrokers(now).length > 0
  const brokers = listNodesWithRole(now, 'broker').filter(({ state }) => !isServed || isKnownAs(state, 'running'))
  const [trace] = brokers.flatMap((node) => findTopicTrace(node) ?? [])
  return trace === undefined ? null : `there is no topic, but ${trace}`
}

/**
 * Returns proof that the cluster has lost its topics, or null.
 *
 * While no broker serves, any partition folder in a cluster without topics is proof. While brokers serve, it is not,
 * because they remove the folders of a deleted topic a moment after Metadata drops it. The proof must then be a folder
 * that a broker has renamed to `-stray`, or a stopped broker that exited because its metadata log is longer than the
 * leader's.
 */
const findLostTopicsProof = (now: SurveyWith<'members' | 'brokers'>): string | null => {
  const trace = findLostTopicsSign(now)
  // The text of `trace` ends with the folder's name, so `isStrayFolder` can test it.
  if (listServingBrokers(now).length === 0 || isStrayFolder(trace ?? '')) return trace
  const [exit] = compact(listNodesWithRole(now, 'broker').filter(isNodeDown).map(describeTruncationExit))
  return exit !== undefined && hasNoTopic(now) ? `there is no topic, but ${exit}` : null
}

interface MetadataDoubt {
  readonly because: string
  readonly advice: Message
  /** Whether the brokers' disks have topics that the quorum does not know. */
  readonly mayLackTopics: boolean
}

/**
 * Returns a reason to doubt that the quorum knows its cluster although it has a leader, or null if there is none.
 * Controllers on new disks are formatted with the old cluster id and elect a leader, so neither the id nor a majority
 * proves it. The brokers then have the last copies of the metadata, and a broker that starts gives its copy up.
 */
export const findMetadataDoubt = (now: SurveyWith<'brokers'>): MetadataDoubt | null => {
  const detached = listDetachedBrokers(now)
  if (detached.length > 0)
    return {
      because: `whether the controllers know ${nameBrokers(detached)}: ${detached.length === 1 ? 'it serves, but does' : 'they serve, but do'} not fetch from their leader`,
      advice: adviseOnDetachedBrokers(now, detached),
      mayLackTopics: false,
    }
  const trace = (hasFacts(now, 'members') ? findLostTopicsSign(now) : null) ?? findOrphanedFolders(now)
  if (trace === null) return null
  return {
    because: `whether the quorum has lost the metadata of this cluster: ${trace}`,
    advice: usesKraft(now) ? adviseOnForgetfulControllers() : adviseOnForgetfulZooKeeper(),
    mayLackTopics: true,
  }
}

/** Returns the proof that the quorum has a leader but not the metadata of this cluster, or null if kdr has none. */
export const findMetadataLossProof = (now: Survey): string | null => {
  if (!now.coordination.known || !isKnownTrue(now.coordination.value.quorum)) return null
  // `forgot` is a text with the proof of the loss, if kdr has already found one while it read the quorum.
  const { kind, forgot } = now.coordination.value
  const proof = forgot ?? (hasFacts(now, 'members', 'brokers') ? findLostTopicsProof(now) : null)
  if (proof === null) return null
  return `${kind === 'kraft' ? 'the controllers have' : 'ZooKeeper has'} lost the metadata of this cluster: ${proof}`
}

/**
 * Returns a text if brokers answer but none follows the controllers, so that kdr cannot tell whether the controllers
 * know this cluster. Returns null if a broker follows them, or if their log settles the question.
 */
export const findUnfollowedQuorum = (now: Survey): string | null => {
  const detached = getKraftView(now)?.detached
  return detached === undefined
    ? null
    : `${nameBrokers(detached, 'serves', 'serve')}, but no broker fetches from the leader of the controllers`
}

const adviseOnKraftMetadata = (): Message =>
  advise`restart no broker. Run ${kdrNext('recover', 'quorum')} now: it rebuilds the quorum from the best copy of ${METADATA_LOG_DIR}.
    When the epoch of the empty controllers reaches the old one, the brokers exit`
const adviseOnZooKeeperMetadata = (): Message =>
  advise`restart no broker. Back up the cluster if brokers still serve (${kdr('backup', 'create')}). Stop every ZooKeeper server.
    Attach their old disks and run ${kdrWithout('--snapshot', 'recover', 'zookeeper')},
    or else move version-2 aside on each and run ${kdr('recover', 'zookeeper', '--snapshot', 'COPY')}.
    If there is no copy, keep the disks of the brokers, and restore a backup into a new cluster`

/** Returns what to do when the quorum has lost the metadata. With ZooKeeper, that is a repair by hand. */
export const getMetadataLossAdvice = (now: Survey): Message =>
  getKraftView(now) === null ? adviseQuorumFoldersFirst(now, adviseOnZooKeeperMetadata()) : adviseOnKraftMetadata()

/** Puts the check of the quorum's folders before advice that takes its metadata for lost. */
export const adviseQuorumFoldersFirst = (now: Survey, advice: Message): Message =>
  adviseFolderCheckFirst(listQuorumFolders(now), advice)

// The next part checks that the quorum is the one to which the brokers' disks belong. Brokers that join another quorum
// lose their topics.

const NO_EDIT_WARNING = 'do not edit meta.properties or restart brokers'

/** Advises what to do if the brokers still have their disks, but the metadata of their cluster is lost for good. */
export const adviseRebuildOnNewDisks = (): Message =>
  advise`this is a complete loss: set the old broker disks aside, give every node a new, empty disk,
    then restore a backup with ${kdr('recover', 'complete-loss')}`

/** Suspects the folders that differ from those of the brokers, or else the folders of the quorum. */
const adviseForeignFoldersFirst = (now: Survey, advice: Message): Message => {
  const foreign = listFoldersOfOtherCluster(now, findBrokersClusterId(now))
  return foreign.length === 0 ? adviseQuorumFoldersFirst(now, advice) : adviseFolderCheckFirst(foreign, advice)
}

export const adviseOnLostZooKeeper = (now: Survey): Message =>
  adviseQuorumFoldersFirst(
    now,
    advise`restore the metadata before you change any broker: bring back its disks or, if every ZooKeeper disk is empty,
    a copy of one (${kdr('recover', 'zookeeper', '--snapshot', 'COPY')}). If there is no copy, ${adviseRebuildOnNewDisks()}`,
  )

export const adviseOnLostMetadataLog = (now: Survey): Message =>
  adviseQuorumFoldersFirst(
    now,
    advise`attach an old disk of a controller or a broker. If there is none, ${adviseRebuildOnNewDisks()}`,
  )

const adviseOnForeignZooKeeper = (now: Survey): Message =>
  adviseForeignFoldersFirst(
    now,
    advise`${NO_EDIT_WARNING}. If you have a copy of the data of one ZooKeeper node,
    run ${kdr('recover', 'zookeeper', '--snapshot', 'COPY')}: it stops and empties the nodes that have no data of this cluster.
    If there is no copy, ${adviseRebuildOnNewDisks()}`,
  )

/** Advises what to do if the KRaft controllers or a broker have the disk of another cluster. */
export const adviseOnForeignKraft = (now: Survey): Message =>
  adviseForeignFoldersFirst(
    now,
    advise`${NO_EDIT_WARNING}. Give each node its own disk. If those of the controllers are lost, give them empty ones
    and run ${kdr('recover', 'quorum')}: every broker has a copy of ${METADATA_LOG_DIR}`,
  )

export const usesKraft = (now: Survey): boolean => getKraftView(now) !== null

export const formatQuorumCommand = (kind: 'kraft' | 'zookeeper'): Message =>
  kdr('recover', kind === 'kraft' ? 'quorum' : 'zookeeper')

/** Returns what to do if the quorum or a disk belongs to another cluster. */
export const getClusterMismatchAdvice = (now: Survey): Message => {
  if (findClusterIdMismatch(now, null) === null && findMetadataLossProof(now) !== null)
    return getMetadataLossAdvice(now)
  return usesKraft(now) ? adviseOnForeignKraft(now) : adviseOnForeignZooKeeper(now)
}

/** The cluster ids on the disks of brokers and controllers. */
const listDiskClusterIds = ({ members: nodes }: Survey): readonly { readonly name: string; readonly id: string }[] =>
  (nodes.known ? nodes.value.filter(({ roles }) => !roles.includes('zookeeper')) : []).flatMap(({ name, volumes }) =>
    volumes.flatMap(({ clusterId }) =>
      clusterId.known && clusterId.value !== null ? [{ name, id: clusterId.value }] : [],
    ),
  )

/**
 * Returns the cluster id on the brokers' readable disks, or else the one that they report. Null if the disks differ.
 */
export const findBrokersClusterId = (now: Survey): string | null => {
  const reported = now.clusterId.known ? now.clusterId.value : null
  if (!hasFacts(now, 'members')) return reported
  const brokers = new Set(listNodesWithRole(now, 'broker').map(({ name }) => name))
  const [id, secondId] = new Set(listDiskClusterIds(now).flatMap((disk) => (brokers.has(disk.name) ? [disk.id] : [])))
  return secondId === undefined ? (id ?? reported) : null
}

/** Returns a text if the controllers with the brokers' cluster id are no majority any more, and null otherwise. */
const findReformattedControllers = (now: Survey): string | null => {
  if (!hasFacts(now, 'members')) return null
  const brokersClusterId = findBrokersClusterId(now)
  const controllers = listNodesWithRole(now, 'controller')
  const foreignDisks = listDiskClusterIds(now).filter(({ id }) => brokersClusterId !== null && id !== brokersClusterId)
  const reformatted = controllers
    .filter(({ name }) => foreignDisks.some((disk) => disk.name === name))
    .map(({ name }) => name)
  return reformatted.length > controllers.length - countMajority(controllers.length) && reformatted.length > 0
    ? `${joinTruncated(reformatted)} was formatted for cluster ${foreignDisks[0]?.id}, but this cluster is ${brokersClusterId}`
    : null
}

/** Returns why the KRaft controllers must be rebuilt although their disks are not empty, or null. */
export const explainForgetfulQuorum = (now: Survey): string | null =>
  usesKraft(now) ? (findMetadataLossProof(now) ?? findReformattedControllers(now)) : null

/** Describes a disk that belongs to another cluster than `clusterId`, or returns null if there is none. */
export const findForeignDisk = (now: Survey, clusterId: string): string | null => {
  const other = listDiskClusterIds(now).find(({ id }) => id !== clusterId)
  return other === undefined
    ? null
    : `the disk of ${other.name} belongs to cluster ${other.id}, but this cluster is ${clusterId}`
}

/** Describes the disk of this node if the brokers or the running quorum show that it belongs to another cluster. */
export const findForeignDiskOf = (now: Survey, name: string): string | null => {
  const disks = listDiskClusterIds(now)
  const isRunningController = (disk: { readonly name: string }) => {
    const node = findNodeByName(now, disk.name)
    return node?.roles.includes('controller') === true && isKnownAs(node.state, 'running')
  }
  const [ofControllers, rival] = new Set(disks.filter(isRunningController).map(({ id }) => id))
  const [clusterId] = compact([
    ...listKnownValues(compact([now.clusterId, getZooKeeperView(now)?.clusterId])),
    rival === undefined && ofControllers,
  ])
  const other = disks.find((disk) => disk.name === name && disk.id !== clusterId)
  return clusterId === undefined || other === undefined
    ? null
    : `the disk of ${name} belongs to cluster ${other.id}, but this cluster is ${clusterId}`
}

/** Describes a ZooKeeper ensemble that lacks the id `clusterId`. Returns null if it has that id or was not read. */
const describeForeignEnsemble = (now: Survey, clusterId: string): string | null => {
  const view = getZooKeeperView(now)
  if (view === null || !view.clusterId.known || view.clusterId.value === clusterId) return null
  const has =
    view.clusterId.value === null
      ? 'has no cluster.id: its metadata is empty'
      : `has cluster.id ${view.clusterId.value}`
  return `ZooKeeper ${has}, but this cluster is ${clusterId}`
}

const findClusterIdMismatch = (now: Survey, expected: string | null): string | null => {
  const clusterId = expected ?? listDiskClusterIds(now)[0]?.id ?? findBrokersClusterId(now)
  if (clusterId === null) return null
  const problem = describeForeignEnsemble(now, clusterId) ?? findForeignDisk(now, clusterId)
  if (problem !== null) return problem
  return now.clusterId.known && now.clusterId.value !== clusterId
    ? `the current cluster.id is ${now.clusterId.value}, but this cluster is ${clusterId}`
    : null
}

/**
 * Returns why this is not the quorum to which the brokers' disks belong, or null if nothing contradicts it. `expected`
 * is the cluster.id from when the run began.
 */
export const findClusterMismatch = (now: Survey, expected: string | null): string | null =>
  findClusterIdMismatch(now, expected) ?? findMetadataLossProof(now)

export interface ForeignEnsemble {
  /** The cluster.id on the brokers' disks. */
  readonly own: string
  readonly because: string
}

/**
 * Detects a ZooKeeper ensemble that serves without data of this cluster, for example after a start on new disks. The
 * ensemble must have quorum, and all readable broker disks must agree on another id. Returns null if the ensemble has
 * the data, or too little is known.
 */
export const findForeignEnsemble = (now: Survey): ForeignEnsemble | null => {
  const own = listDiskClusterIds(now)[0]?.id
  if (own === undefined || !now.coordination.known || !isKnownTrue(now.coordination.value.quorum)) return null
  const because = describeForeignEnsemble(now, own)
  return because === null || findForeignDisk(now, own) !== null ? null : { own, because }
}

// The last part finds volume claims that an old scale-down of the quorum left behind. They are not nodes of the quorum:
// if kdr started them, the quorum would not know them, and if kdr counted them, the majority would look larger than it
// is.

/**
 * Returns the number of votes, from the quorum itself or else from its nodes' configuration. Null if it is not known.
 */
const countVotes = (view: ZooKeeperView | KraftView, nodes: Survey['members']): number | null => {
  const reported = view.kind === 'kraft' ? view.voters : view.votes
  if (reported?.known !== true) return view.kind === 'kraft' ? countConfiguredVoters(nodes, 'kraft') : null
  return typeof reported.value === 'number' ? reported.value : reported.value.length
}

/**
 * Lists which of the scaled-down nodes in `leftovers` have no vote, given that `missingVotes` of them do have one.
 * Kubernetes scales a StatefulSet down from the highest ordinal, so the lowest ordinals have the votes. If the nodes
 * belong to several StatefulSets, kdr cannot tell, and the list is empty.
 */
const listAboveOrdinals = (leftovers: readonly ClusterNode[], missingVotes: number): readonly ClusterNode[] => {
  const statefulSets = new Set(leftovers.map(getWorkloadName))
  return statefulSets.size > 1 || statefulSets.has(null)
    ? []
    : [...leftovers].sort((a, b) => parsePodOrdinal(a.name) - parsePodOrdinal(b.name)).slice(missingVotes)
}

/**
 * Returns the names of the nodes that a scale-down left behind. The set is empty while the number of votes is unknown.
 */
export const listScaledAwayVoters = ({ members: nodes, coordination }: Survey): ReadonlySet<string> => {
  if (!nodes.known || !coordination.known) return new Set()
  const view = coordination.value
  const quorumNodes = nodes.value.filter(({ roles }) =>
    roles.includes(view.kind === 'zookeeper' ? 'zookeeper' : 'controller'),
  )
  const leftovers = quorumNodes.filter(isScaleDownLeftover)
  const votes = leftovers.length === 0 ? null : countVotes(view, nodes)
  if (votes === null) return new Set()
  const missingVotes = votes - (quorumNodes.length - leftovers.length)
  return new Set((missingVotes > 0 ? listAboveOrdinals(leftovers, missingVotes) : leftovers).map(({ name }) => name))
}
