// Chooses the copy of the metadata log from which a KRaft quorum is rebuilt. Every controller and every broker has such
// a copy. Controllers that came back empty begin a new, unrelated log (a second "history") under the same cluster id.
// So the copy with the highest epoch is not always the right one. The steps are:
//
// 1. Refuse if kdr could not read a controller, or a broker that may still serve: it may have the newest copy.
// 2. Drop the copies of another history. They do not know the topics on the brokers' disks.
// 3. Drop the controllers whose log has forked from the one that the brokers have applied.
// 4. Of the undamaged rest, take the copy with the highest epoch and offset. As in an election, it has every committed
//    record of the others.
//
// `checkCopyAgainstDisks` then makes sure that the chosen copy is not older than the brokers' disks.

import { compact, unique } from '../../collections.ts'
import type { TaskResolution } from '../../engine/task.ts'
import { advise, adviseDoctor, kdrNext } from '../../model/advice.ts'
import { isStrayFolder, METADATA_LOG_DIR, parseFolderTopic, type ReplicaOnDisk } from '../../model/disks.ts'
import { listNodesWithRole, type SurveyWith } from '../../model/facts.ts'
import type { MetadataLogContent, MetadataLogCopy } from '../../model/formats/metadata-log.ts'
import { isKnownAs, isKnownTrue, type Known, valueOrSafeChoice } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { formatPartition, isProbeTopic } from '../../model/partitions.ts'
import { joinTruncated, joinTruncatedNames } from '../findings.ts'
import { describeUnreadReplicas } from '../loss/unread-replicas.ts'
import { adviseFolderCheckFirst, listFoldersOfOtherCluster } from '../starts/folder-settings.ts'
import {
  adviseOnLostMetadataLog,
  adviseQuorumFoldersFirst,
  adviseRebuildOnNewDisks,
  findBrokersClusterId,
} from './identity.ts'

/** What kdr has read on one controller or broker. */
export interface NodeMetadata {
  readonly node: ClusterNode
  readonly copy: Known<MetadataLogCopy>
  /** The replicas on the node's disks. A controller that is not a broker has none. */
  readonly replicas: Known<readonly ReplicaOnDisk[]>
}

export interface NodeCopy {
  readonly node: ClusterNode
  readonly copy: MetadataLogCopy
}

export interface ChosenCopy extends NodeCopy {
  readonly clusterId: string
  /** Undamaged copies of this cluster's history, the best first. */
  readonly own: readonly NodeCopy[]
  /** Controllers with a later epoch that lack records of the brokers' copy. */
  readonly forked: readonly NodeCopy[]
  /** Brokers that could not follow the rebuilt quorum with their own copy. */
  readonly diverged: readonly ClusterNode[]
}

export const isController = ({ roles }: ClusterNode): boolean => roles.includes('controller')

export const listReadCopies = (allNodes: readonly NodeMetadata[]): readonly NodeCopy[] =>
  allNodes.flatMap(({ node, copy }) => (copy.known ? [{ node, copy: copy.value }] : []))

/** Whether the replica has a folder, and belongs neither to the metadata log nor to a topic of kdr. */
const isClientReplica = ({ topic, missing }: ReplicaOnDisk): boolean =>
  missing !== true && `${topic}-0` !== METADATA_LOG_DIR && !isProbeTopic(topic)

/** Lists the replicas that kdr has seen. An unread disk blocks the rebuild, or is named among its risks. */
const listReplicas = (allNodes: readonly NodeMetadata[]) =>
  allNodes.flatMap(({ node, replicas }) =>
    valueOrSafeChoice(replicas, [])
      .filter(isClientReplica)
      .map((replica) => ({ node, replica })),
  )

/** Lists the names of the partition folders that kdr has seen on the brokers' disks. */
export const listBrokerFolders = (now: SurveyWith<'members'>): readonly string[] =>
  listNodesWithRole(now, 'broker').flatMap(({ volumes }) =>
    volumes.flatMap(({ partitionFolders = [] }) => partitionFolders),
  )

/**
 * Whether a controller's disk looks used, but is only formatted or has the log of an empty quorum. Such a copy knows
 * none of the topics on the brokers' disks.
 */
export const hasForgottenCluster = (
  now: SurveyWith<'members'>,
  { identity, damage, topics, end }: MetadataLogCopy,
): boolean => {
  if (identity === null || damage !== null) return false
  const onDisks = new Set(listBrokerFolders(now).map(parseFolderTopic))
  return end === 0 || (onDisks.size > 0 && ![...topics.values()].some((name) => onDisks.has(name)))
}

/**
 * Whether an earlier rebuild by kdr has installed this log, and the node has not run with it yet. Such a log ends with
 * the records that kdr appends (`isSealed`), and has no `quorum-state` file. The missing file alone proves nothing,
 * because Strimzi deletes it at every start.
 */
export const isInstalledCopy = ({ epoch, electionEpoch, isSealed }: MetadataLogCopy): boolean =>
  isSealed && electionEpoch < epoch

/**
 * Whether one of these controllers has log records from a quorum that started empty. These must be removed: Kafka
 * compares logs only by epoch and offset, so it could keep them and append this cluster's records. `hasBrokers` means
 * that a broker has registered in that log.
 */
export const hasSecondHistory = (now: SurveyWith<'members'>, controllers: readonly NodeCopy[]): boolean => {
  const isHalfRebuilt = controllers.some(({ copy }) => isInstalledCopy(copy))
  return controllers.some(
    ({ copy }) => copy.end > 0 && hasForgottenCluster(now, copy) && (isHalfRebuilt || !copy.hasBrokers),
  )
}

/** Sorts the copy with the later epoch first, then the longer one. */
const orderNewestCopyFirst = ({ copy: a }: NodeCopy, { copy: b }: NodeCopy): number =>
  b.epoch - a.epoch || b.end - a.end

/**
 * How many of the last batches are compared to tell whether two copies are of the same log. One is not enough, because
 * a running quorum keeps writing while kdr reads one node after the other.
 */
const RECENT_BATCHES = 64

/** Whether one of `others` has a recent batch of this copy. A batch is a text of the form `offset/epoch/checksum`. */
const sharesRecentBatch = ({ copy }: NodeCopy, others: readonly NodeCopy[], fromOffset = 0): boolean => {
  const recent = new Set(
    copy.lastBatches.slice(-RECENT_BATCHES).filter((batch) => Number.parseInt(batch, 10) >= fromOffset),
  )
  return others.some((other) => other.copy.lastBatches.some((batch) => recent.has(batch)))
}

/**
 * Finds the copies of another history: those that know none of this cluster's topics, and those that share recent
 * batches with them. This cluster's topics are taken from the copy that knows the most replicas on the disks. Knowing
 * just some topic is not enough, because a broker that has followed an empty quorum may know topics created there.
 */
const findForeignCopies = (allNodes: readonly NodeMetadata[], nonEmpty: readonly NodeCopy[], clusterId: string) => {
  const replicas = listReplicas(allNodes).map(({ replica }) => replica)
  const written = replicas.filter(({ end }) => end > 0)
  const topicIdsOnDisks = compact((written.length > 0 ? written : replicas).map(({ topicId }) => topicId))
  const [mostKnownIds = []] = nonEmpty
    .map(({ copy }) => topicIdsOnDisks.filter((id) => copy.topics.has(id)))
    .sort((a, b) => b.length - a.length)
  const clusterTopicIds = unique(mostKnownIds)

  const knowsCluster = ({ topics, hasBrokers }: MetadataLogCopy): boolean =>
    topicIdsOnDisks.length > 0 ? clusterTopicIds.some((id) => topics.has(id)) : hasBrokers
  const strangers = nonEmpty.filter(
    ({ copy }) =>
      (copy.identity !== null && copy.identity.clusterId !== clusterId) ||
      (copy.damage === null && !knowsCluster(copy)),
  )
  const foreign = nonEmpty.filter((each) => strangers.includes(each) || sharesRecentBatch(each, strangers))
  if (nonEmpty.some((each) => !foreign.includes(each) && each.copy.damage === null)) return foreign

  // No usable copy is left, so the test may have been too strict. An empty quorum may have truncated a broker's log to
  // before the first topic. In a young cluster, that log shares its batches with every intact copy. So test again, and
  // ignore the batches before the first topic when comparing with a broker.
  const strangeControllers = strangers.filter(({ node }) => !node.roles.includes('broker'))

  return foreign.filter((each) => {
    const [firstTopicOffset] = clusterTopicIds
      .flatMap((id) => each.copy.topicOffsets.get(id) ?? [])
      .sort((a, b) => a - b)
    return (
      strangers.includes(each) ||
      sharesRecentBatch(each, strangeControllers) ||
      sharesRecentBatch(each, strangers, firstTopicOffset)
    )
  })
}

/** Whether `later` has a record of a later epoch at an offset that `earlier` has too. */
const hasForkedFrom = (later: MetadataLogCopy, earlier: MetadataLogCopy): boolean =>
  [[later.end - 1, later.epoch], ...later.lastBatches.map((batch) => batch.split('/').map(Number))].some(
    ([offset = 0, epoch = 0]) => epoch > earlier.epoch && offset < earlier.end,
  )

/**
 * Finds the controllers whose log has forked from the brokers' copy. A survivor that lagged can win an election among
 * empty controllers. Its log then has the highest epoch, and lacks what the brokers have applied. If no broker has
 * fetched that epoch, the brokers' copy is the cluster that they serve.
 */
const findForkedControllers = (
  allNodes: readonly NodeMetadata[],
  history: readonly NodeCopy[],
): readonly NodeCopy[] => {
  const isBroker = ({ node }: Pick<NodeCopy, 'node'>): boolean => node.roles.includes('broker')
  const [bestOfBrokers] = history.filter(isBroker).sort(orderNewestCopyFirst)
  // A fork can be shown only against an undamaged copy, and only if every broker was read.
  if (bestOfBrokers?.copy.damage !== null || allNodes.some((each) => isBroker(each) && !each.copy.known)) return []
  return history.filter(({ copy }) => !isInstalledCopy(copy) && hasForkedFrom(copy, bestOfBrokers.copy))
}

/**
 * Sorts the copies into usable, forked and diverged ones, as `ChosenCopy` describes them. If some nodes have not been
 * read yet, `diverged` may name too many brokers.
 */
export const rankMetadataCopies = (
  allNodes: readonly NodeMetadata[],
  clusterId: string,
): Pick<ChosenCopy, 'own' | 'forked' | 'diverged'> => {
  const nonEmpty = listReadCopies(allNodes).filter(({ copy }) => copy.end > 0)
  const foreign = findForeignCopies(allNodes, nonEmpty, clusterId)
  const history = nonEmpty.filter((each) => !foreign.includes(each))
  const forked = findForkedControllers(allNodes, history)
  const own = history.filter((each) => !forked.includes(each) && each.copy.damage === null).sort(orderNewestCopyFirst)
  const [best] = own
  // A copy that sorts before the best one is ahead of it, and could not follow it.
  const isDiverged = (each: NodeCopy) =>
    foreign.includes(each) || best === undefined || orderNewestCopyFirst(each, best) < 0

  return {
    own,
    forked,
    diverged: nonEmpty.filter((each) => !isController(each.node) && isDiverged(each)).map(({ node }) => node),
  }
}

/** Whether a broker may still serve. Such a broker has applied its copy, so the rebuilt log must not be shorter. */
const mayServe = (now: SurveyWith<'members'>, { name, state }: ClusterNode): boolean =>
  state.known
    ? state.value === 'running' || state.value === 'paused'
    : !now.brokers.known ||
      now.brokers.value.some(({ member, reachable }) => isKnownAs(member, name) && isKnownTrue(reachable))

const findUnreadNode = (
  now: SurveyWith<'members'>,
  allNodes: readonly NodeMetadata[],
): TaskResolution<never> | null => {
  for (const { node, copy, replicas } of allNodes) {
    const [why] = [copy, replicas].flatMap((each) => (each.known ? [] : [each.why]))
    if (why !== undefined && (isController(node) || mayServe(now, node)))
      return {
        blocked: `the disk of ${node.name} may have the newest metadata, and kdr cannot read it: ${why}`,
        hint: adviseDoctor(),
      }

    // A combined node starts with the quorum, and may lead before any guard can check its replicas.
    const unread =
      isController(node) && replicas.known ? describeUnreadReplicas(replicas.value.filter(isClientReplica)) : null
    if (unread !== null)
      return {
        blocked: `${node.name} may lead as soon as the quorum is back, and kdr cannot read its replica of ${unread}`,
        hint: 'make that folder readable, or move it out of the log directory; then run this again',
      }
  }
  return null
}

const describeUnusable = ({ node, copy }: NodeCopy): string =>
  `${node.name} (${copy.damage ?? 'it does not know the topics on the disks'})`

const STRAY_ADVICE =
  'stop the brokers, and rename each folder NAME-0.ID-stray to NAME-0 in place of an empty one; then run this again'

/** Returns the best copy, or why there is none that kdr may use. */
export const chooseMetadataCopy = (
  now: SurveyWith<'members'>,
  allNodes: readonly NodeMetadata[],
): TaskResolution<ChosenCopy> => {
  const unread = findUnreadNode(now, allNodes)
  if (unread !== null) return unread
  const copies = listReadCopies(allNodes)
  const clusterId = findBrokersClusterId(now)
  if (clusterId === null)
    return {
      blocked: "the brokers' disks do not name one cluster id",
      hint: advise`${kdrNext('diagnose', '-v')} shows each disk`,
    }

  const nonEmpty = copies.filter(({ copy }) => copy.end > 0)
  const ofOtherCluster = nonEmpty.filter(
    ({ copy }) => (copy.identity?.clusterId ?? clusterId) !== clusterId && copy.hasBrokers,
  )
  if (ofOtherCluster.length > 0)
    return {
      blocked: `the disk of ${joinTruncatedNames(ofOtherCluster.map(({ node }) => node))} has the metadata of another cluster`,
      hint: adviseFolderCheckFirst(
        listFoldersOfOtherCluster(now, clusterId),
        'attach its own disk, or an empty one; then run this again',
      ),
    }

  const { own, forked, diverged } = rankMetadataCopies(allNodes, clusterId)
  const [best] = own
  // Brokers rename the folders of topics that the metadata lacks to `-stray`. A copy without topics has then lost them.
  const isForgotten = best?.copy.topics.size === 0 && listBrokerFolders(now).some(isStrayFolder)
  if (best === undefined || isForgotten)
    return {
      blocked:
        'no node has a usable copy of the metadata log' +
        (nonEmpty.length === 0 ? '' : `: ${joinTruncated(nonEmpty.map(describeUnusable), 3)}`),
      hint: adviseOnLostMetadataLog(now),
    }
  return { target: { ...best, clusterId, own, forked, diverged } }
}

/**
 * Blocks the rebuild if the brokers' disks have partitions or leader epochs that the chosen copy does not know, and
 * returns null otherwise. Brokers would set such partitions aside, and an older ISR could elect a replica that lacks
 * records.
 */
export const checkCopyAgainstDisks = (
  now: SurveyWith<'members'>,
  allNodes: readonly NodeMetadata[],
  { node: source, copy }: NodeCopy,
  { partitions }: MetadataLogContent,
): TaskResolution<never> | null => {
  const rows = new Map(partitions.map((row) => [formatPartition(row), row]))
  const replicas = listReplicas(allNodes).map((each) => {
    const row = rows.get(formatPartition(each.replica))
    // The row counts only if it is of the same topic. A folder without a topic id fits any.
    return { ...each, row: row?.topicId === (each.replica.topicId ?? row?.topicId) ? row : undefined }
  })

  const describe = (found: typeof replicas) =>
    joinTruncated(
      found.map(({ node, replica }) => `${formatPartition(replica)} on ${node.name}`),
      3,
    )

  const olderText = `the best copy, of ${source.name}, is older than the brokers' disks`
  const unknownToCopy = replicas.filter(
    ({ replica, row }) => row === undefined && (replica.end > 0 || replica.unread !== undefined),
  )
  if (unknownToCopy.length > 0)
    return {
      blocked: `${olderText}: it does not know ${describe(unknownToCopy)}`,
      hint:
        'attach the disk of a node with a later copy. ' +
        'If those topics were deleted, or were created after the loss, move their folders away',
    }

  const withLaterEpoch = replicas.filter(
    ({ replica, row }) => row !== undefined && (replica.epoch ?? -1) > row.leaderEpoch,
  )
  if (withLaterEpoch.length > 0)
    return {
      blocked: `${olderText}: it lacks the last leader of ${describe(withLaterEpoch)}`,
      hint: adviseQuorumFoldersFirst(
        now,
        advise`attach the disk of a node with a later copy. If there is none, ${adviseRebuildOnNewDisks()}`,
      ),
    }

  const partitionsInPlace = new Set(
    replicas.flatMap(({ replica, row }) => (row === undefined ? [] : [formatPartition(replica)])),
  )
  const topicNames = new Set(copy.topics.values())
  const stray = listBrokerFolders(now).filter(
    (folder) =>
      isStrayFolder(folder) &&
      topicNames.has(parseFolderTopic(folder) ?? '') &&
      !partitionsInPlace.has(folder.replace(/\.\w+-stray$/, '')),
  )

  return stray.length === 0
    ? null
    : {
        blocked: `the brokers have set the only records of a partition aside: ${joinTruncated(stray, 3)}`,
        hint: STRAY_ADVICE,
      }
}

/** Formats a table with one line for each node's copy, which the run keeps as evidence. */
export const formatCopyTable = (allNodes: readonly NodeMetadata[], chosen: ChosenCopy | null): string => {
  const judge = ({ name }: ClusterNode, { end, damage }: MetadataLogCopy): string => {
    if (name === chosen?.node.name) return 'chosen'
    if (damage !== null) return `damaged: ${damage}`
    if (end === 0) return 'empty'
    if (chosen?.forked.some(({ node }) => node.name === name)) return "lacks records of the brokers' copy"
    return chosen?.own.some(({ node }) => node.name === name) === true ? 'usable' : 'not of this cluster'
  }

  const lines = allNodes.map(({ node, copy }) =>
    copy.known
      ? [node.name, copy.value.epoch, copy.value.end, copy.value.electionEpoch, judge(node, copy.value)]
      : [node.name, '-', '-', '-', `not read: ${copy.why}`],
  )
  return `# node\tepoch\tend offset\tlast election\tverdict\n${lines.map((line) => `${line.join('\t')}\n`).join('')}`
}
