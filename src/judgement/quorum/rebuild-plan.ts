// Plans the rebuild of a KRaft quorum from the copy of its metadata log that metadata-copies.ts has chosen:
//
// 1. The copy is installed on every controller, and on each broker whose own copy does not fit it. Each node keeps its
//    identity.
// 2. kdr appends some records to the copy, called the "seal". They raise the epoch and the next producer id beyond
//    anything that the lost controllers may have used.
// 3. The seal also removes replicas that lack records from the ISRs, and switches unclean election off where needed.
// 4. The plan lists what the copy may lack, for the operator to accept.
//
// A "combined" node is both broker and controller. It must start to bring the quorum back, so kdr cannot keep its
// replicas from being elected by starting it later.
import { compact, unique } from '../../collections.ts'
import type { TaskResolution } from '../../engine/task.ts'
import { METADATA_LOG_DIR, mayBeUnmounted, type ReplicaOnDisk } from '../../model/disks.ts'
import { shellQuote } from '../../model/escaping.ts'
import type {
  IsrCorrection,
  MetadataLogContent,
  MetadataLogInstall,
  MetadataLogSeal,
  MetadataVoter,
  RecordedPartition,
} from '../../model/formats/metadata-log.ts'
import { isKnownAs } from '../../model/known.ts'
import { formatKubectlAt } from '../../model/location.ts'
import { type ClusterNode, findCommonSetting } from '../../model/node.ts'
import { formatPartition } from '../../model/partitions.ts'
import { countMajority } from '../../model/quorum.ts'
import type { Survey } from '../../model/survey.ts'
import { plural } from '../../units.ts'
import { joinTruncated, joinTruncatedIds, joinTruncatedNames } from '../findings.ts'
import {
  type ChosenCopy,
  isController,
  isInstalledCopy,
  listReadCopies,
  type NodeCopy,
  type NodeMetadata,
} from './metadata-copies.ts'

/** How far the seal raises the epoch. The lost controllers may have had elections that no other node has heard of. */
const EPOCH_MARGIN = 1000
/**
 * How far the seal raises the next producer id. The lost controllers may have handed out ids, 1,000 at a time, and two
 * producers with one id lose records as duplicates.
 */
const PRODUCER_ID_MARGIN = 1_000_000n

export interface QuorumRebuildPlan {
  /**
   * The nodes that get the copy, in the order of installation. Brokers come first, because a run that finds most
   * controllers with the copy installs nothing more. The node from which the copy was taken comes last, so that the
   * original survives until the others have it.
   */
  readonly nodes: readonly (Pick<MetadataLogInstall, 'identity' | 'formatsAll'> & { readonly name: string })[]
  /** The records that kdr appends to the copy. */
  readonly seal: Omit<MetadataLogSeal, 'at'>
  /** What the copy may lack, as sentences for the operator. Empty if the copy is proven complete. */
  readonly risks: readonly string[]
  /** Why more records may be lost than the logs of the partitions show, or null if there is no such reason. */
  readonly doubt: string | null
}

/** Whether a rebuild was interrupted while a majority still has older logs, and so could elect one of those. */
export const canOutvoteRebuild = (controllers: readonly NodeCopy[], majority: number): boolean =>
  controllers.some(
    ({ copy: installed }) =>
      isInstalledCopy(installed) &&
      controllers.filter(({ copy }) => copy.epoch + EPOCH_MARGIN <= installed.epoch).length >= majority,
  )

/** Parses `controller.quorum.voters` (`1@host:9093,2@…`) from any node. Brokers have that setting too. */
const listConfiguredVoters = (allNodes: readonly NodeMetadata[]): readonly MetadataVoter[] => {
  const [setting = ''] = compact(
    allNodes.map(
      ({ node: { configured } }) => configured?.known === true && configured.value['controller.quorum.voters'],
    ),
  )
  return [...setting.matchAll(/(\d+)@([^,]*):\d+/g)].map(([, id, host = '']) => ({
    id: Number(id),
    directoryId: null,
    hosts: [host],
  }))
}

const getNodeId = ({ id }: ClusterNode): number | null => (id.known ? id.value : null)

/** Returns the node's id, or null. A pod without a disk shows no id, but the list of voters names its host. */
const findNodeId = ({ node, copy }: NodeCopy, voters: readonly MetadataVoter[]): number | null =>
  getNodeId(node) ??
  copy.identity?.nodeId ??
  voters.find(({ hosts }) => hosts.some((host) => host.split('.')[0] === node.name))?.id ??
  null

/**
 * Plans the meta.properties of a node. A voter of a dynamic quorum gets the directory id of its lost disk, so the
 * voters in the log stay as they are. An `identity` of null leaves the file unchanged. `formatsAll` means that the
 * node's other directories are proven empty, and get the file too.
 */
const planIdentity = (target: NodeCopy, clusterId: string, voters: readonly MetadataVoter[]) => {
  const { node, copy } = target
  const nodeId = findNodeId(target, voters)
  const directoryId = voters.find(({ id }) => id === nodeId)?.directoryId ?? copy.identity?.directoryId ?? null
  const isRight = copy.identity?.clusterId === clusterId && copy.identity.directoryId === directoryId
  return {
    name: node.name,
    identity: isRight || nodeId === null ? null : { clusterId, nodeId, directoryId },
    formatsAll: node.volumes.every(({ state }) => state.known && state.value !== 'intact'),
  }
}

/** Returns why this node cannot get the copy, or null if it can. */
export const findInstallObstacle = ({ target }: Survey, { node, copy }: NodeCopy): TaskResolution<never> | null => {
  const [whyUnreadable] = node.volumes.flatMap(({ state }) => (state.known ? [] : [state.why]))
  if (
    whyUnreadable !== undefined &&
    (copy.identity === null || node.volumes.some(({ state }) => mayBeUnmounted(state)))
  )
    return {
      blocked: `the disk of ${node.name} is not proven lost: ${whyUnreadable}`,
      hint: 'mount it. If it is lost, format the new one with kafka-storage, do not start the node, and run this again',
    }

  const [lostClaim] = compact(node.volumes.map(({ backing }) => backing?.phase === 'Lost' && backing.claim))
  // If a Kubernetes operator runs the node, kdr replaces the lost claim itself.
  if (lostClaim !== undefined && node.operator === undefined)
    return {
      blocked: `the volume of claim ${lostClaim} no longer exists, so no pod can mount it`,
      hint: `${formatKubectlAt(target, `delete pvc ${shellQuote(lostClaim)}`)}; then run this again`,
    }
  return copy.unwritable === null
    ? null
    : {
        blocked: `kdr cannot put the metadata log on ${node.name}: ${copy.unwritable}`,
        hint: `give it a volume that kdr reaches, or stop the controllers and copy ${METADATA_LOG_DIR} to them by hand`,
      }
}

/**
 * Blocks the rebuild unless controllers and voters match. Without its id, kdr can neither format a node nor take it out
 * of an ISR. A voter without a node could come back with a log of its own.
 */
const findUnmatchedVoter = (
  controllers: readonly NodeCopy[],
  voters: readonly MetadataVoter[],
): TaskResolution<never> | null => {
  const withoutId = controllers.filter((each) => findNodeId(each, voters) === null).map(({ node }) => node)
  if (withoutId.length > 0)
    return {
      blocked: `kdr cannot tell the node id of ${joinTruncatedNames(withoutId)}`,
      hint: 'format its disk with kafka-storage and the old cluster id, do not start the node, and run this again',
    }

  const votersWithoutNode = voters.filter(({ id }) => !controllers.some((each) => findNodeId(each, voters) === id))
  return votersWithoutNode.length === 0
    ? null
    : {
        blocked: `kdr sees no node for voter ${joinTruncatedIds(votersWithoutNode)}, which could come back with a log of its own`,
        hint: 'add its node to the platform in the configuration; if its machine is lost, set up a new one first',
      }
}

/**
 * Whether the chosen copy is proven to have every committed record. That is so if kdr has read so many controllers'
 * logs that every possible majority of the old quorum includes one of them.
 *
 * Logs that kdr has installed do not count. If a whole majority has logs, they prove nothing either: the old majority
 * is known to be lost, so some of these logs must have been fetched after the loss. With `keepsMajority`, it was never
 * lost. `own` are the usable copies, and `forked` are those that lack records of the brokers' copy.
 */
const hasEveryMajority = (
  { own, forked }: ChosenCopy,
  voters: readonly MetadataVoter[],
  keepsMajority: boolean,
): boolean => {
  const { length: voterLogCount } = own.filter(
    (each) =>
      isController(each.node) &&
      !isInstalledCopy(each.copy) &&
      voters.some(({ id }) => id === findNodeId(each, voters)),
  )
  const majority = countMajority(voters.length)
  return (
    forked.length === 0 &&
    voters.length > 0 &&
    voterLogCount > voters.length - majority &&
    (keepsMajority || voterLogCount < majority)
  )
}

/** Whether kdr could not read the node. A folder that looks empty counts too, if its disk may only be unmounted. */
const isUnreadController = ({ node, copy, replicas }: NodeMetadata): boolean =>
  !copy.known || !replicas.known || (copy.value.identity === null && node.volumes.some(({ state }) => !state.known))

interface BrokerDisk {
  readonly node: ClusterNode
  /** The broker's logs do not grow until the quorum is back. */
  readonly isStill: boolean
  readonly replicas: ReadonlyMap<string, ReplicaOnDisk>
}

type IsrVerdict = { readonly isr: readonly number[] } | 'fits' | 'lost' | 'outside'

/**
 * Checks a partition's ISR in the copy against the disks. The copy may list a replica as in sync whose disk has lost
 * its records. Kafka would elect it, and a combined node must start before kdr can ask any controller. The result is:
 * - `fits`: the ISR can stay as it is.
 * - `{ isr }`: the corrected ISR.
 * - `lost`: no disk has the partition.
 * - `outside`: only a replica outside the ISR has the records, or may have them.
 */
const judgeIsr = (row: RecordedPartition, disks: ReadonlyMap<number, BrokerDisk>): IsrVerdict => {
  const name = formatPartition(row)
  const findReplica = (id: number): ReplicaOnDisk | undefined => {
    const replica = disks.get(id)?.replicas.get(name)
    return (replica?.topicId ?? row.topicId) === row.topicId ? replica : undefined
  }

  // A missing folder gets the end -1, so that it differs from an empty log.
  const getEnd = (id: number): number => (findReplica(id)?.missing === true ? -1 : (findReplica(id)?.end ?? -1))
  const committed = Math.max(0, ...row.replicas.map((id) => findReplica(id)?.highWatermark ?? 0))
  const isRead = (id: number): boolean => disks.has(id) && findReplica(id)?.unread === undefined
  const isLacking = (id: number): boolean => isRead(id) && disks.get(id)?.isStill === true && getEnd(id) < committed
  const electable = unique([...row.isr, ...(row.elr ?? []), ...(row.lastKnownElr ?? [])])
  const lacking = electable.filter(isLacking)
  if (lacking.length === 0) return 'fits'

  // Keep the brokers of the ISR that have their records. If there are none, take the eligible leader replicas (ELR),
  // and then the last known ELR.
  const listsByPriority = [row.isr, row.elr ?? [], row.lastKnownElr ?? []]
  const isr = listsByPriority.map((ids) => ids.filter((id) => !isLacking(id))).find((ids) => ids.length > 0)
  if (isr !== undefined) return { isr }
  // No combined node is affected, so the ISR can stay. The safety checks before each broker's start handle it later.
  if (!lacking.some((id) => disks.get(id)?.node.roles.includes('controller'))) return 'fits'
  if (!row.replicas.every(isRead)) return 'outside'

  const longestEnd = Math.max(...row.replicas.map(getEnd))
  if (longestEnd < 0) return 'lost'
  const longest = electable.filter((id) => getEnd(id) === longestEnd)
  return longest.length > 0 ? { isr: longest } : 'outside'
}

/** Returns the readable disks by broker id. `targets` are the nodes that get the copy, which are stopped for that. */
const indexDisks = (
  allNodes: readonly NodeMetadata[],
  targets: readonly NodeCopy[],
  voters: readonly MetadataVoter[],
): ReadonlyMap<number, BrokerDisk> =>
  new Map(
    allNodes.flatMap(({ node, copy, replicas }) => {
      const id = copy.known ? findNodeId({ node, copy: copy.value }, voters) : getNodeId(node)
      if (id === null || !replicas.known || !node.roles.includes('broker')) return []
      const isStill = isKnownAs(node.state, 'stopped') || targets.some((target) => target.node === node)
      return [[id, { node, isStill, replicas: new Map(replicas.value.map((one) => [formatPartition(one), one])) }]]
    }),
  )

/** Plans the ISR corrections, and the topics whose unclean election could make a stale combined node the leader. */
const planIsrs = (now: Survey, content: MetadataLogContent, disks: ReadonlyMap<number, BrokerDisk>) => {
  const corrections: IsrCorrection[] = []
  const uncorrectable = { lost: [] as string[], outside: [] as string[] }
  const topicsWithStaleCombinedNode = new Set<string>()
  for (const row of content.partitions) {
    const verdict = judgeIsr(row, disks)
    if (verdict === 'lost' || verdict === 'outside') uncorrectable[verdict].push(formatPartition(row))
    const { isr } = typeof verdict === 'string' ? row : verdict
    if (typeof verdict !== 'string') {
      const { topicId, partition, elr, lastKnownElr } = row
      const leader = isr.includes(row.leader) ? row.leader : (isr[0] ?? -1)
      corrections.push({ topicId, partition, leader, isr, clearsElr: [elr, lastKnownElr].some((ids) => ids?.length) })
    }
    if (row.replicas.some((id) => !isr.includes(id) && disks.get(id)?.node.roles.includes('controller')))
      topicsWithStaleCombinedNode.add(row.topic)
  }

  const isOffByDefault = isKnownAs(
    findCommonSetting(now.members, 'controller', 'unclean.leader.election.enable', 'false'),
    'false',
  )
  const uncleanOff = [...topicsWithStaleCombinedNode].filter(
    (topic) => content.uncleanElection.get(topic) ?? !isOffByDefault,
  )
  return { corrections, uncleanOff, ...uncorrectable }
}

const LAST_CHANGES_RISK =
  'the copy may lack the last changes that only the lost controllers had: topics, settings, ACLs, users, ISRs'

const UNKNOWN_VOTERS_RISK = 'kdr cannot read controller.quorum.voters: no other controller may ever start again'

const describeFork = ({ forked }: ChosenCopy): string =>
  `${joinTruncatedNames(forked.map(({ node }) => node))} went on from an older log, and no broker has followed: ` +
  'the changes since then are dropped'

const listReleasedVolumeNames = (controllers: readonly NodeCopy[]): readonly string[] =>
  controllers.flatMap(({ node }) =>
    compact(node.volumes.map(({ backing }) => backing?.phase === 'Released' && backing.volume)),
  )

/** Plans the rebuild, or says what blocks it. `allNodes` must have a copy for every controller. */
export const planQuorumRebuild = (
  now: Survey,
  allNodes: readonly NodeMetadata[],
  chosen: ChosenCopy,
  content: MetadataLogContent,
  keepsMajority = false,
): TaskResolution<QuorumRebuildPlan> => {
  const copies = listReadCopies(allNodes)
  const controllers = copies.filter(({ node }) => isController(node))
  const targets = [...copies.filter(({ node }) => chosen.diverged.includes(node)), ...controllers]
  const voters = chosen.copy.voters ?? listConfiguredVoters(allNodes)
  const [obstacle] = compact([
    ...targets.map((each) => findInstallObstacle(now, each)),
    findUnmatchedVoter(controllers, voters),
  ])
  if (obstacle !== undefined) return obstacle

  const { corrections, uncleanOff, lost, outside } = planIsrs(now, content, indexDisks(allNodes, targets, voters))
  if (outside.length > 0)
    return {
      blocked:
        `every replica in sync of ${joinTruncated(outside, 3)} has lost its records, and another one may have some. ` +
        'A combined node would lead without them, and the other replica would delete them',
      hint: 'stop the nodes, copy the folder of that partition to a node of its ISR, and run this again',
    }

  const unread = allNodes.filter(isUnreadController).map(({ node }) => node)
  const released = listReleasedVolumeNames(controllers)
  const isComplete = hasEveryMajority(chosen, voters, keepsMajority)
  const doubts = compact([
    lost.length > 0 && `no disk has the records of ${joinTruncated(lost)}: it comes back empty`,
    !isComplete && unread.length > 0 && `kdr could not read ${joinTruncatedNames(unread)}, which may have a later copy`,
  ])

  return {
    target: {
      nodes: targets
        .toSorted((a, b) => Number(a.node === chosen.node) - Number(b.node === chosen.node))
        .map((target) => planIdentity(target, chosen.clusterId, voters)),
      seal: {
        epoch: Math.max(...copies.flatMap(({ copy }) => [copy.epoch, copy.electionEpoch])) + EPOCH_MARGIN,
        offset: chosen.copy.end,
        nextProducerId: content.nextProducerId + PRODUCER_ID_MARGIN,
        corrections,
        uncleanOff,
      },
      risks: compact([
        !isComplete && LAST_CHANGES_RISK,
        chosen.forked.length > 0 && describeFork(chosen),
        voters.length === 0 && UNKNOWN_VOTERS_RISK,
        !isComplete && released.length > 0 && `volume ${joinTruncated(released)} is Released and may have a later copy`,
        ...doubts,
      ]),
      doubt: doubts[0] ?? null,
    },
  }
}

/**
 * Returns a warning if the last records may have existed only on lost disks, and null otherwise. Combined nodes that
 * form a majority can remove a stopped broker from every ISR and go on writing. If they have then lost their disks and
 * no other broker was running, nothing shows whether they did. `nodes` are the nodes as the run first found them.
 */
export const describeUnwitnessedWrites = (nodes: readonly ClusterNode[]): string | null => {
  const brokers = nodes.filter(({ roles }) => roles.includes('broker'))
  const isWiped = ({ volumes }: ClusterNode): boolean =>
    volumes.length > 0 && volumes.every(({ state }) => state.known && state.value !== 'intact')
  const wiped = brokers.filter((node) => isController(node) && isWiped(node))
  const wasIntactBrokerRunning = brokers.some((node) => !isWiped(node) && isKnownAs(node.state, 'running'))
  return wasIntactBrokerRunning || wiped.length < countMajority(nodes.filter(isController).length)
    ? null
    : `the other brokers were down, so the last records may have been only on the lost disks of ${joinTruncatedNames(wiped)}`
}

/** Describes what the appended records change, apart from the epoch. */
export const describeSeal = ({ corrections, uncleanOff }: QuorumRebuildPlan['seal']): readonly string[] =>
  compact([
    corrections.length > 0 && `replicas that lack records leave the ISR of ${plural(corrections.length, 'partition')}`,
    uncleanOff.length > 0 && `unclean leader election is switched off for ${joinTruncated(uncleanOff)}, and stays off`,
  ])
