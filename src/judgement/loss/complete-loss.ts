// Decides whether a cluster is really lost, or was already rebuilt by an earlier run of kdr, by checking every node and
// volume. kdr rebuilds a cluster only after this check. An unmounted path, a released volume or a stopped container is
// no proof of loss: the data is still there, and a rebuilt cluster would not have it.

import type { TaskResolution } from '../../engine/task.ts'
import { advise, adviseDoctor, asNext, formatGoneCommand, kdr, kdrNext, type Message } from '../../model/advice.ts'
import { hasLoadModeConfigs, isInfrastructureTopic, parseAclKey } from '../../model/contents.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { isFenceMarker } from '../../model/fence-acls.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, listKeptVolumeNames, type NodeVolume } from '../../model/node.ts'
import type { UnusedVolume } from '../../model/rebuild.ts'
import { adviseStoppingPods } from '../../model/stop-pods.ts'
import { STANDARD_ASPECTS, type Survey, type SurveyAspect } from '../../model/survey.ts'
import { listReporterTopics } from '../../model/tool-topics.ts'
import { adviseRetain, listEndangeredVolumes } from '../../model/volume-deletion.ts'
import { hasQuorum, isBrokerUp } from '../brokers/status.ts'
import { joinTruncated, joinTruncatedNames } from '../findings.ts'
import {
  adviseOnLostMetadataLog,
  adviseOnLostZooKeeper,
  findClusterMismatch,
  formatQuorumCommand,
  usesKraft,
} from '../quorum/identity.ts'
import { getQuorumStatus } from '../quorum/status.ts'
import { findDoubtfulRoles, formatRolesHint } from '../unknown-roles.ts'

/**
 * What the operator has declared lost for good. `gone` has broker ids. `goneNodes` has the names of controllers,
 * ZooKeeper nodes, brokers and volumes.
 */
export interface DeclaredLosses {
  readonly gone: readonly number[]
  readonly goneNodes: readonly string[]
}

type CompleteLossVerdict =
  /** `built`: there is a cluster, and it has only what an earlier run has put there. */
  | { readonly state: 'lost' | 'built'; readonly because: string; readonly instead: null }
  /**
   * `kept`: some data is left. `unseen`: some may be left. `full`: there is a cluster with topics, and only a backup
   * can show whether a run restored them.
   */
  | { readonly state: 'kept' | 'unseen'; readonly because: string; readonly instead: Message; readonly full?: true }

/** The aspects that a survey needs for `classifyCompleteLoss`. */
export const COMPLETE_LOSS_ASPECTS: readonly SurveyAspect[] = [
  ...STANDARD_ASPECTS,
  'contents',
  'applications',
  'volumes',
  'deployment',
]

export const DATA_NODE_ROLES = ['broker', 'controller', 'zookeeper'] as const

const dataKept = (because: string, instead: Message) => ({ state: 'kept', because, instead }) as const
const dataUnseen = (because: string, instead: Message): CompleteLossVerdict => ({ state: 'unseen', because, instead })

/** Nodes that store data of the cluster. */
export const listDataNodes = ({ members }: SurveyWith<'members'>): readonly ClusterNode[] =>
  members.value.filter(({ roles }) => DATA_NODE_ROLES.some((role) => roles.includes(role)))

/** Advises what to do beside a disk with data. The recovery of a quorum without any copy would only refer back here. */
const adviseOnKeptDisk = (now: SurveyWith<'members'>): Message => {
  if (hasQuorum(now)) return kdr('diagnose')
  const quorum = getQuorumStatus(now)
  if (!quorum.known || quorum.value.members.some(({ disk }) => disk !== 'blank')) return adviseRecovery(now)
  if (!usesKraft(now)) return adviseOnLostZooKeeper(now)
  // A broker that is no controller has a copy of the metadata log.
  const mayHaveCopy = listDataNodes(now).some(({ roles }) => !roles.includes('controller'))
  return mayHaveCopy ? adviseRecovery(now) : adviseOnLostMetadataLog(now)
}

/** Advises the recovery that keeps the remaining data. A lost quorum is repaired first. */
export const adviseRecovery = (now: Survey): Message =>
  hasQuorum(now) ? kdr('recover', 'multi-broker') : formatQuorumCommand(usesKraft(now) ? 'kraft' : 'zookeeper')

const isDeclaredGone = ({ name, id, roles }: ClusterNode, { gone, goneNodes }: DeclaredLosses): boolean =>
  goneNodes.includes(name) || (roles.includes('broker') && id.known && gone.includes(id.value))

/**
 * Advises one command that gives up all nodes whose disks kdr cannot see, so the operator is not refused once per node.
 */
const adviseGivingUpUnseenNodes = (now: SurveyWith<'members'>, declared: DeclaredLosses): Message => {
  const unseenNodes = listDataNodes(now)
    .filter(({ volumes }) => volumes.length === 0 || volumes.some(({ state }) => !state.known))
    .filter((node) => !isDeclaredGone(node, declared))
    .map(({ name, id, roles }) => (roles.includes('broker') && id.known ? id.value : name))
  const subject =
    unseenNodes.length === 1 ? 'its data is' : `the data of all ${unseenNodes.length} nodes that kdr cannot see is`
  return advise`if ${subject} lost for good: ${formatGoneCommand([...declared.gone, ...declared.goneNodes, ...unseenNodes])}`
}

/** Returns why the volume does not count as lost, or null if it is lost. */
const checkVolumeLost = (
  now: SurveyWith<'members'>,
  node: ClusterNode,
  { path, backing, state }: NodeVolume,
  declared: DeclaredLosses,
): CompleteLossVerdict | null => {
  const claim = backing === null ? '' : ` (claim ${backing.claim})`
  if (state.known)
    return state.value === 'intact'
      ? dataKept(`${path} of ${node.name}${claim} has its data`, adviseOnKeptDisk(now))
      : null
  if (isDeclaredGone(node, declared) || backing?.kept?.every((name) => declared.goneNodes.includes(name))) return null
  const goneHint = adviseGivingUpUnseenNodes(now, declared)
  const instead = advise`${asNext(state.hint ?? advise`mount or attach it again, then ${adviseRecovery(now)}`)}; ${goneHint}`
  return dataUnseen(`kdr cannot tell whether ${path} of ${node.name}${claim} is lost: ${state.why}`, instead)
}

/** Returns why the data of the node does not count as lost, or null if all of it is lost. */
const checkNodeLost = (
  now: SurveyWith<'members'>,
  node: ClusterNode,
  declared: DeclaredLosses,
): CompleteLossVerdict | null => {
  const judged = node.volumes
    .map((volume) => checkVolumeLost(now, node, volume, declared))
    .filter((each) => each !== null)
  if (node.volumes.length > 0 || isDeclaredGone(node, declared))
    return judged.find(({ state }) => state === 'kept') ?? judged[0] ?? null
  return dataUnseen(
    `kdr cannot see where ${node.name} stores its data`,
    advise`${asNext(adviseDoctor())}; ${adviseGivingUpUnseenNodes(now, declared)}`,
  )
}

const REBIND_ADVICE =
  'add --store with a backup that holds the resources of the cluster, and kdr starts the cluster on its volumes. ' +
  'Without one, do not apply the Kafka resource as it is: it needs its old cluster id ' +
  '(docs/reference/strimzi.md has the steps)'

/** On Kubernetes, a recovery binds all kept volumes. If no node is left, it needs the manifests to know whose they are. */
const adviseOnUnusedVolume = (now: SurveyWith<'members'>, { name, claim, giveBack }: UnusedVolume): Message => {
  if (now.volumeDeletion && listEndangeredVolumes(now.volumeDeletion).includes(name)) return adviseRetain()
  const nodes = listDataNodes(now)
  const hasNewClaim = ({ operator, volumes }: ClusterNode) =>
    !operator && volumes.some(({ backing }) => backing?.phase === 'Bound' && backing.claim === claim)
  if (nodes.some(hasNewClaim))
    return advise`volume claim ${claim ?? ''} has another volume by now. To go back to the old volumes, save what clients
      have written since, ${adviseStoppingPods('the nodes', now.target, nodes)}, and delete their new volume claims. Then
      run ${kdr('recover')}`
  if (nodes.flatMap(listKeptVolumeNames).includes(name))
    return advise`start the cluster on its volumes: ${kdr('recover')}`
  return nodes.length === 0 && now.target.platform === 'kubernetes'
    ? advise`name the manifests of the cluster, and kdr starts it on its volumes: ${kdr('recover', '--deployment', 'PATH')}`
    : advise`give it back to its node: ${giveBack}; then ${adviseRecovery(now)}`
}

/** Returns a verdict if a volume that no node uses may still have data, and null otherwise. */
const checkUnusedVolumes = (
  now: SurveyWith<'members'>,
  { gone, goneNodes }: DeclaredLosses,
): CompleteLossVerdict | null => {
  if (!now.volumes.known)
    return dataUnseen(`kdr cannot tell whether there are volumes that no node uses: ${now.volumes.why}`, adviseDoctor())

  const mayHaveData = now.volumes.value.filter(({ name, state }) =>
    state.known ? state.value === 'intact' : !goneNodes.includes(name),
  )
  // A volume that is proven to have data is reported before those that could not be read.
  const [first] = mayHaveData.filter(({ state }) => state.known).concat(mayHaveData)
  if (first === undefined) return null

  const others = mayHaveData.length === 1 ? '' : `, and ${mayHaveData.length - 1} more`
  const unproven = mayHaveData.flatMap(({ name, state }) => (state.known ? [] : [name]))
  const goneHint = first.state.known
    ? ''
    : advise`; if ${unproven.length === 1 ? 'it has' : 'they have'} no data: ${formatGoneCommand([...gone, ...goneNodes, ...unproven])}`
  // `outlivedCluster` marks a volume whose Strimzi cluster was deleted, and `giveBack` says how to bind a volume again.
  const advice =
    first.outlivedCluster === true
      ? advise`${REBIND_ADVICE}${first.state.known ? '' : advise`. If Strimzi did not run it, ${adviseOnUnusedVolume(now, first)}`}`
      : adviseOnUnusedVolume(now, first)
  const instead = advise`${asNext(advice)}${goneHint}`

  return (first.state.known ? dataKept : dataUnseen)(
    `volume ${first.name} still exists: ${first.what}${others}`,
    instead,
  )
}

/** Returns the names of the nodes that serve, if the cluster has quorum now. */
const listServingNodes = (now: Survey): ReadonlySet<string> => {
  const quorum = getQuorumStatus(now)
  if (!quorum.known || quorum.value.hasQuorum !== true) return new Set()
  const voters = quorum.value.members.filter(({ serves }) => serves === true).map(({ name }) => name)
  // A broker that kdr could not read does not count as serving.
  const brokers = valueOrSafeChoice(now.brokers, []).flatMap(({ id, member: node }) =>
    node.known && isBrokerUp(now, id) ? [node.value] : [],
  )
  return new Set([...voters, ...brokers])
}

/**
 * Returns a sign that an earlier run has rebuilt the existing cluster, or null if kdr sees none. Without a sign, kdr
 * refuses to build on that cluster.
 */
const findRebuildSign = (now: Survey): string | null => {
  // kdr sets `savedReplicas` on an application for as long as it keeps the application stopped.
  const stoppedByKdr = valueOrSafeChoice(now.applications, []).filter((each) => each.savedReplicas !== null)
  if (stoppedByKdr.length > 0) return `kdr still has ${joinTruncatedNames(stoppedByKdr)} stopped`
  const topics = now.contents.known ? [...now.contents.value.topics] : []
  const loading = topics.find(([, { overrides }]) => overrides.known && hasLoadModeConfigs(overrides.value))
  if (loading !== undefined) return `topic ${loading[0]} has the settings of a running restore`

  const acls = now.rights.known ? [...valueOrSafeChoice(now.rights.value.acls, [])] : []
  // A restore keeps clients out with DENY ACLs, and labels each of those with a marker ACL.
  if (acls.map(parseAclKey).some(isFenceMarker)) return 'it has the DENY ACLs of a running restore'
  const topicNames = now.partitions.known ? now.partitions.value.topics.map(({ name }) => name) : null
  const reporterTopics = listReporterTopics(now.members)
  if (topicNames?.every((name) => isInfrastructureTopic(name, reporterTopics)) === true) return 'it has no topics yet'
  return hasOnlyUnwrittenTopics(now) ? 'no record was ever written to its topics' : null
}

/** A Kubernetes operator creates the declared topics by itself, so a rebuilt cluster may have empty topics. */
export const hasOnlyUnwrittenTopics = ({ deployment, partitions, contents, members }: Survey): boolean => {
  if (!deployment.known || deployment.value.createsTopics !== true || !partitions.known) return false
  const isUnwritten = (name: string): boolean =>
    contents.known &&
    contents.value.topics.get(name)?.partitions.every((extent) => extent.known && extent.value.end === 0n) === true
  const reporterTopics = listReporterTopics(members)
  return partitions.value.topics.every(({ name }) => isInfrastructureTopic(name, reporterTopics) || isUnwritten(name))
}

/** Advises what to do with a cluster that runs and has topics. kdr does not delete topics that clients have created. */
const adviseIfNotLost = (): Message =>
  advise`${kdrNext('diagnose')} shows what is wrong with it. If the cluster came back empty and applications have created these
    topics since, stop them. To keep their new records: ${kdr('recover', 'topic', 'TOPIC', '--backup', 'NAME')}.
    To delete those, back them up first, then run ${kdr('backup', 'restore', 'NAME', 'all', '--existing', 'recreate')}`

/** Judges a cluster that has quorum with `count` nodes. `metadataLeft` is the result of `checkMetadataLeft`. */
const checkRunningCluster = (
  now: Survey,
  count: number,
  metadataLeft: CompleteLossVerdict | null,
): CompleteLossVerdict => {
  const mismatch = findClusterMismatch(now, null)
  if (mismatch !== null) return dataKept(mismatch, adviseRecovery(now))
  const because = findRebuildSign(now)
  if (because !== null)
    return { state: 'built', because: `there is already a cluster here, and ${because}`, instead: null }
  if (metadataLeft !== null) return metadataLeft
  if (!now.partitions.known)
    return dataUnseen(
      `${count} nodes have quorum, but their topics could not be read: ${now.partitions.why}`,
      kdr('diagnose'),
    )
  return {
    ...dataKept(`the cluster has quorum and ${now.partitions.value.topics.length} topics`, adviseIfNotLost()),
    full: true,
  }
}

/**
 * Returns a verdict if every broker disk is lost but the metadata is not, so that topics exist without any record.
 * Returns null if a broker has data or may have some.
 */
const checkMetadataLeft = (
  nodes: readonly ClusterNode[],
  isLost: (node: ClusterNode) => boolean,
): CompleteLossVerdict | null => {
  const brokers = nodes.filter(({ roles }) => roles.includes('broker'))
  const nodesWithData = joinTruncated(nodes.filter((node) => !isLost(node)).map(({ name }) => name))
  if (brokers.length === 0 || !brokers.every(isLost) || nodesWithData === '') return null
  const preparation = `stop ${nodesWithData}, move their data aside, give each an empty disk`
  const instead = advise`${preparation}, then run ${kdr('recover', 'complete-loss')} again`
  return dataKept(
    `every broker disk is lost, but the metadata of the old cluster is still on ${nodesWithData}`,
    instead,
  )
}

/**
 * Decides whether the cluster is lost, was rebuilt already, or still has data. `builds` says whether kdr can build
 * clusters on this platform. Where it cannot, it also cannot look for unused volumes, and its advice says so.
 */
export const classifyCompleteLoss = (now: Survey, declared: DeclaredLosses, builds = true): CompleteLossVerdict => {
  if (!hasFacts(now, 'members')) return dataUnseen(explainUnread(now, 'members').unknown, adviseDoctor())

  const unusedVolumes = builds ? checkUnusedVolumes(now, declared) : null
  if (unusedVolumes !== null) return unusedVolumes
  const doubtfulRoles = findDoubtfulRoles(now, (node) => isDeclaredGone(node, declared))
  if (doubtfulRoles !== null) return dataUnseen(doubtfulRoles.why, formatRolesHint(doubtfulRoles))

  const serving = listServingNodes(now)
  // After an interrupted rebuild, any data on the disks belongs to the new cluster. So the disks are not checked.
  const hasRebuildBegun = now.deployment.known && now.deployment.value.begun === true
  const nodes = listDataNodes(now)
  const judged = hasRebuildBegun
    ? []
    : nodes.filter(({ name }) => !serving.has(name)).map((node) => checkNodeLost(now, node, declared))
  const obstacles = judged.filter((each) => each !== null)
  // Data that is proven to exist is reported before data that kdr cannot see.
  const [obstacle] = obstacles.filter(({ state }) => state === 'kept').concat(obstacles)
  const metadataLeft = hasRebuildBegun
    ? null
    : checkMetadataLeft(nodes, (node) => !serving.has(node.name) && checkNodeLost(now, node, declared) === null)
  // If only the metadata is left, the verdict of `checkMetadataLeft` has the more precise advice.
  if (obstacle !== undefined) return (obstacle.state === 'kept' ? metadataLeft : null) ?? obstacle
  if (serving.size > 0) return checkRunningCluster(now, serving.size, metadataLeft)
  if (hasRebuildBegun)
    return { state: 'built', because: 'an earlier run has started to rebuild the cluster', instead: null }

  const resources = builds ? 'no node and no volume' : 'no node'
  const because = nodes.length === 0 ? `${resources} is left` : `all disks of ${joinTruncatedNames(nodes)} are lost`
  // A released volume whose claimRef was cleared names no namespace, and so looks like any free volume.
  const blindSpot = builds && now.target.platform === 'kubernetes' ? '; kdr knows a volume only by its claimRef' : ''
  return { state: 'lost', because: `${because}${blindSpot}`, instead: null }
}

/** Turns the verdict into the resolution of a step, which goes on only if the cluster may be rebuilt. */
export const toLossResolution = ({
  state,
  because,
  instead: hint,
}: CompleteLossVerdict): TaskResolution<'lost' | 'built'> => {
  if (hint === null) return { target: state }
  return state === 'kept' ? { blocked: `not everything is lost: ${because}`, hint } : { unknown: because, hint }
}

/**
 * Describes how to rebuild a lost cluster by hand, on platforms where kdr cannot build one. `restore` is the command
 * that fills the new cluster from a backup.
 */
export const describeManualRebuild = (restore: Message): Message =>
  advise`first look for volumes that no node uses: they may still have the data.
    If none has, stop the applications, deploy the cluster again on new, empty disks,
    and restore the backup: ${restore}`
