// The first task of a quorum recovery. It decides once which quorum has failed, which nodes are broken, and which
// "case" this is: the kind of failure, which selects the repair. Later tasks read that decision.

import { type Decision, decide, type Task, type TaskResolution, waitFor } from '../../engine/task.ts'
import { joinTruncated } from '../../judgement/findings.ts'
import { mayControllersSwap } from '../../judgement/quorum/address-swap.ts'
import { listExpiredControllers } from '../../judgement/quorum/expired.ts'
import {
  adviseQuorumFoldersFirst,
  adviseRebuildOnNewDisks,
  findBrokersClusterId,
  usesKraft,
} from '../../judgement/quorum/identity.ts'
import { hasForgottenCluster, hasSecondHistory, type NodeCopy } from '../../judgement/quorum/metadata-copies.ts'
import { listEnclosedEmptyNodes, sortByPodOrder } from '../../judgement/quorum/pod-order.ts'
import { canOutvoteRebuild } from '../../judgement/quorum/rebuild-plan.ts'
import { findQuorumRefusal } from '../../judgement/quorum/repairs.ts'
import {
  classifyQuorumFailure,
  formatQuorumName,
  getQuorumStatus,
  type QuorumFailure,
  type QuorumRecoveryCase,
} from '../../judgement/quorum/status.ts'
import { advise, adviseOnUnknown, type Message } from '../../model/advice.ts'
import { explainUnread, hasFacts, type SurveyWith } from '../../model/facts.ts'
import { valueOrSafeChoice } from '../../model/known.ts'
import type { Survey, SurveyAspect } from '../../model/survey.ts'
import type { ReadWorld } from '../../ports/world.ts'
import { minutes, seconds } from '../../units.ts'
import type { ReplicaDisks } from '../replicas/replica-disks.ts'
import { readControllerCopies } from './metadata-copies.ts'

interface BrokenQuorumNode {
  readonly name: string
  readonly disk: 'intact' | 'unknown' | 'blank'
  /** Whether the node is both broker and controller. */
  readonly combined: boolean
}

export interface FailedQuorum {
  readonly kind: 'zookeeper' | 'kraft'
  /** One of `QUORUM_CASES`. With KRaft, it is `kraft` if a majority still has the log, and `kraft-lost` if not. */
  readonly case: QuorumRecoveryCase
  readonly because: string
  /** The broken nodes in the order of their repair. Nodes that have their data come first. */
  readonly broken: readonly BrokenQuorumNode[]
  /** The cluster.id when the run began, or null if it is not known. */
  readonly clusterId: string | null
  /**
   * Whether ZooKeeper is serving, but has no data of this cluster. kdr then empties its nodes before it restores a
   * snapshot.
   */
  readonly foreign: boolean
  /** The controllers that run with an expired certificate. */
  readonly expired: readonly string[]
  /** Every broker that should exist. */
  readonly brokers: readonly number[]
  /** Whether a KRaft controller that starts may get the IP address of another one. */
  readonly maySwapAddresses: boolean
  /** Whether a majority has its logs, and is rebuilt only because its StatefulSet cannot start it alone. */
  readonly keepsMajority: boolean
}

export type QuorumTaskInputs = { readonly failedQuorum: Decision<FailedQuorum>; readonly disks: ReplicaDisks }

/**
 * Returns the broken nodes that have their data or whose disks could not be read. The list is empty if `quorum` is
 * null.
 */
export const listFailedNodesWithData = (quorum: FailedQuorum | null): readonly string[] =>
  (quorum?.broken ?? []).filter(({ disk }) => disk !== 'blank').map(({ name }) => name)

/**
 * Sorts nodes for their start. The "late" nodes, which are also brokers and lack records, come last. All others have
 * the index -1 in that list, and so keep their order at the front.
 */
export const sortNodesForStart = ({ disks }: QuorumTaskInputs, names: readonly string[]): readonly string[] =>
  [...names].sort((a, b) => disks.lateNodes().indexOf(a) - disks.lateNodes().indexOf(b))

/**
 * Returns the broken quorum nodes that have an empty disk. Nodes that are also brokers are left out, because they start
 * later, once other brokers lead their partitions.
 */
export const listEmptyQuorumNodes = (quorum: FailedQuorum | null): readonly string[] =>
  (quorum?.broken ?? []).filter(({ disk, combined }) => disk === 'blank' && !combined).map(({ name }) => name)

const toRecoveredQuorum = (now: Survey): QuorumFailure => ({
  kind: usesKraft(now) ? 'kraft' : 'zookeeper',
  case: 'held', // `QUORUM_CASES.nodeDown`: the quorum works
  because: 'every node serves again, so kdr only verifies',
  broken: [],
})

/**
 * Classifies the quorum's failure from a survey. It refuses a healthy quorum, unless `ifNeeded` is set: the result then
 * has no broken nodes.
 */
export const resolveFailedQuorum = (
  now: Survey,
  hasSnapshot: boolean,
  ifNeeded = false,
): TaskResolution<FailedQuorum> => {
  const classified = classifyQuorumFailure(now, hasSnapshot)
  const judged = ifNeeded && 'nothingToRecover' in classified ? { target: toRecoveredQuorum(now) } : classified
  if (!('target' in judged)) return judged
  const refusal = findQuorumRefusal(now, judged.target)
  if (refusal !== null) return refusal
  if (!now.brokers.known)
    return { unknown: `the brokers could not be read: ${now.brokers.why}`, hint: adviseOnUnknown(now.brokers) }

  const status = getQuorumStatus(now)
  if (!status.known) return { unknown: `the quorum could not be read: ${status.why}` }

  const { kind, case: failureCase, because, foreign } = judged.target
  const broken = sortByPodOrder(now, status.value, judged.target.broken)
  return {
    target: {
      kind,
      case: failureCase,
      because,
      broken: broken.map(({ name, disk, combined }) => ({ name, disk, combined: combined === true })),
      // If the quorum has lost this cluster's metadata, only the brokers know the right id. `foreign` is the id on
      // their disks, and is set if ZooKeeper serves without the data of this cluster. With null, the guards compare
      // with the id on the disks.
      clusterId:
        foreign ?? (failureCase === 'kraft-lost' ? findBrokersClusterId(now) : valueOrSafeChoice(now.clusterId, null)),
      foreign: foreign !== undefined,
      expired: listExpiredControllers(now),
      brokers: now.brokers.value.map(({ id }) => id),
      maySwapAddresses: mayControllersSwap(now),
      keepsMajority: false,
    },
  }
}

/**
 * Corrects the classification with the controllers' metadata logs. A stopped controller looks intact even if its disk
 * was only formatted, or if it belonged to a quorum that started empty. Only its log shows that it has no metadata of
 * this cluster; the code calls it "forgetful". If fewer than a majority of the controllers have the metadata, the case
 * becomes `kraft-lost`, which rebuilds the quorum. Otherwise the forgetful controllers start last.
 */
export const checkControllerLogs = (
  now: SurveyWith<'members'>,
  quorum: FailedQuorum,
  copies: readonly NodeCopy[],
): TaskResolution<FailedQuorum> => {
  const status = getQuorumStatus(now)
  if (!status.known) return { unknown: `the quorum could not be read: ${status.why}` }
  const forgetful = copies.filter(({ copy }) => hasForgottenCluster(now, copy)).map(({ node }) => node.name)
  const { members, majority } = status.value
  const intact = members.filter(({ name, disk }) => disk === 'intact' && !forgetful.includes(name))

  const toLost = (why: string, keepsMajority = false): TaskResolution<FailedQuorum> => ({
    target: {
      ...quorum,
      case: 'kraft-lost',
      keepsMajority,
      because: `the controller quorum is lost; ${why}`,
      clusterId: findBrokersClusterId(now),
    },
  })
  // A "second history" is a log that a quorum wrote after it had started empty. Only a rebuild removes it.
  if (forgetful.length > 0 && (intact.length < majority || hasSecondHistory(now, copies)))
    return toLost(`${joinTruncated(forgetful)} has no metadata of this cluster`)
  if (canOutvoteRebuild(copies, majority)) return toLost('its rebuild was interrupted')

  // A controller without a log votes for any candidate, so it starts only once a majority with the log runs.
  const stoppedForgetful = members.filter(({ name, state }) => forgetful.includes(name) && state === 'stopped')
  const startsLast = (node: BrokenQuorumNode) => stoppedForgetful.some(({ name }) => name === node.name)
  const last = quorum.broken.filter(startsLast).map((node) => ({ ...node, disk: 'blank' as const }))
  const broken = sortByPodOrder(now, status.value, [...quorum.broken.filter((node) => !startsLast(node)), ...last])

  // If its StatefulSet cannot start it last, a rebuild gives it the log before any controller starts.
  const enclosed = broken.some(({ disk }) => disk === 'unknown') ? [] : listEnclosedEmptyNodes(now, broken, majority)
  return enclosed.length > 0
    ? toLost(
        `${joinTruncated(enclosed)} has no metadata, and its StatefulSet cannot start the others without it`,
        intact.length >= majority,
      )
    : { target: { ...quorum, broken } }
}

/**
 * The aspects that show the state of the quorum. Reading more would be slow, because brokers without a quorum answer
 * late.
 */
export const QUORUM_ASPECTS: readonly SurveyAspect[] = ['members', 'coordination']

export const resolveFromQuorumSurvey = <T>(
  world: ReadWorld,
  resolve: (now: Survey) => TaskResolution<T>,
): Promise<TaskResolution<T>> => world.survey(QUORUM_ASPECTS).then(resolve)

/** Adds the fields that the journals of older releases lack. */
export const upgradeJournalledQuorum = ({ broken, ...old }: Readonly<Record<string, unknown>>) => ({
  foreign: false,
  expired: [],
  maySwapAddresses: false,
  keepsMajority: false,
  ...old,
  broken: (Array.isArray(broken) ? broken : []).map((node: object) => ({ combined: false, ...node })),
})

/**
 * Builds the task that classifies the failure. `hasSnapshot` is true if the operator has named a copy of ZooKeeper's
 * data to restore.
 */
export const identifyFailedQuorum = (hasSnapshot = false, ifNeeded = false): Decision<FailedQuorum> =>
  decide<FailedQuorum>({
    id: 'check-quorum',
    title: 'Check the quorum and the disks of its nodes',
    brief: ({ because }) => because,
    why:
      'Without a quorum, brokers keep reporting the last state that they knew. ' +
      'The remaining data decides which nodes may start, and in which order.',
    budget: { expected: seconds(5), deadline: minutes(11) },
    resolve: (world) =>
      world.survey().then(async (now) => {
        const found = resolveFailedQuorum(now, hasSnapshot, ifNeeded)
        if (!('target' in found) || found.target.case !== 'kraft') return found
        if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
        return checkControllerLogs(now, found.target, await readControllerCopies(world, now))
      }),
    migrate: upgradeJournalledQuorum,
    preview: ({ because }, commands) => ({ sentence: because, commands: [commands.list()] }),
    summary: (quorum) => `${formatQuorumName(quorum)}: ${quorum.because}`,
  })

// When all ZooKeeper data is lost and there is no snapshot, no node may start. The task below ends the run, and tells
// the operator which recovery to use instead and to keep the brokers running.

const adviseCompleteLoss = (): Message => advise`otherwise ${adviseRebuildOnNewDisks()}`

const SNAPSHOT_HINT =
  "If you have a copy of a node's data, run this again with --snapshot <file or folder>. " +
  'kdr then stops the brokers and compares their log end offsets, because an older copy has stale ISRs'

const describeZooKeeperHandOver = () => ({
  blocked:
    'the data of every ZooKeeper node is gone: ' +
    'empty nodes would create metadata without topics and users, with another cluster.id',
  hint: advise`keep the brokers running: they still serve the partitions that they lead.
      ${SNAPSHOT_HINT}; ${adviseCompleteLoss()}`,
})

export const handOverLostEnsemble = ({ failedQuorum }: QuorumTaskInputs): Task =>
  waitFor<{ readonly blocked: string }>({
    id: 'hand-over-zookeeper',
    title: 'Hand over: the data of the quorum is gone',
    why: 'Nodes that start on empty disks now would elect each other, and the brokers would follow them.',
    budget: { expected: seconds(1) },
    resolve: async (world) => {
      const { blocked, hint } = describeZooKeeperHandOver()
      return {
        blocked: `${failedQuorum.value().because}: ${blocked}`,
        hint: adviseQuorumFoldersFirst(await world.survey(), hint),
      }
    },
    preview: ({ blocked }) => blocked,
    done: (_, { blocked }) => ({ state: 'not-started', detail: blocked, fatalReason: blocked }),
  })
