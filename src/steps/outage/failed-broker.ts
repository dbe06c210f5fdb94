// The first task of a single-broker recovery, which decides which broker has failed. The decision also records the
// failed incarnation, so that later tasks can recognise a new one.
//
// A refusal is `unknown` if kdr could not read enough, and `blocked` if the run must not continue.

import { describeRefusal } from '../../engine/approval.ts'
import type { Decision, TaskResolution } from '../../engine/task.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { adviseConnectionRepair, planConnectionRepair } from '../../judgement/brokers/connection-repair.ts'
import { findSilentBrokerAdvice } from '../../judgement/brokers/silent-broker.ts'
import {
  findConnectionFailure,
  getBrokerStatus,
  isBrokerWithoutNode,
  isIsrHidden,
} from '../../judgement/brokers/status.ts'
import { joinTruncated, joinTruncatedNames } from '../../judgement/findings.ts'
import { hasQuorumGuard } from '../../judgement/guards/start-stop.ts'
import { refuseDuringMigration } from '../../judgement/quorum/migration.ts'
import { findUnreadWorkload, isWaitingFor } from '../../judgement/survey-views.ts'
import { advise, adviseDoctor, adviseOnUnknown, kdr } from '../../model/advice.ts'
import { nameBrokers } from '../../model/broker-names.ts'
import {
  explainUnread,
  hasFacts,
  listIdlessStoppedNodes,
  listNodesWithRole,
  listUnmatchedBrokerNodes,
  type SurveyWith,
} from '../../model/facts.ts'
import { isKnownFalse, isKnownTrue, valueForDisplay } from '../../model/known.ts'
import { hasUninspectedDisks } from '../../model/node.ts'
import { type Diagnosis, findBrokerById, findBrokerNode, nameVerdict, type Survey } from '../../model/survey.ts'
import { seconds } from '../../units.ts'
import { getNodeState, isAutoRestarting, observeNode } from '../nodes.ts'
import { decideIncident, type IncidentDecision } from '../polling.ts'
import { formatUnderReplicatedCommand } from '../tool-commands.ts'
import { checkQuorumRoute } from './no-quorum-route.ts'
import { surveyAfterSilence } from './relapse.ts'

export interface FailedBroker {
  readonly broker: number
  /** Name of the node that runs the broker. */
  readonly member: string
  /** The uid of the incarnation that failed, or null if it no longer existed. */
  readonly uid: string | null
  /** Why kdr considers the broker failed. */
  readonly because: string
  /** Whether the broker was serving clients when the run began. */
  readonly healthy: boolean
  /** Whether its process ran but did not answer, without a cause that kdr could see. Its disk may have stalled. */
  readonly wasSilent: boolean
  /** The name that the diagnosis gave the failure, such as `single-broker`. */
  readonly verdict: string
}

/** Adds the field that the journals of older releases lack. */
export const migrateFailedBroker = (journalled: object) => ({ wasSilent: false, ...journalled })

/** The input of the tasks that work on one failed broker. `from` tells them which broker that is. */
export interface FailedBrokerInputs {
  readonly from: Decision<FailedBroker>
  /** Whether the operator has ordered the restart, so that kdr also stops a silent broker that may not hang. */
  readonly mayStopSilent?: boolean
}

export interface FailedBrokerCriteria {
  /** The id of the broker to recover, or null for the one that is down. */
  readonly broker: number | null
  /** If set, a broker that serves is restarted only for a cause that kdr sees, and not just because it was named. */
  readonly ifNeeded?: boolean
  /** Returns the brokers that are up but still need the recovery. They are considered only if no broker is down. */
  readonly serving?: (now: SurveyWith<'brokers'>) => readonly number[]
}

/**
 * Returns the refusal for broker ids that the operator has named and kdr cannot find. A broker that is down may appear
 * only in the replica lists of partitions. If those could not be read, the result is therefore `unknown`; otherwise it
 * is `blocked`.
 */
export const explainUnlistedBrokers = (
  { partitions }: Survey,
  named: readonly number[],
  listed: readonly number[],
): TaskResolution<never> =>
  partitions.known
    ? { blocked: `there is no broker ${joinTruncated(named)}: the brokers are ${joinTruncated(listed, 20)}` }
    : {
        unknown: `kdr cannot find ${nameBrokers(named)}, and cannot read the replica lists: ${partitions.why}`,
        hint: adviseOnUnknown(partitions),
      }

/** Returns the broker that the operator has named, or the only one that is not up. It refuses rather than guess. */
export const resolveFailedBroker = (
  now: Survey,
  diagnosis: Diagnosis,
  { broker: requested, serving }: FailedBrokerCriteria,
): TaskResolution<FailedBroker> => {
  if (!hasFacts(now, 'members')) return explainUnread(now, 'members')
  const quorumProblem = findCoordinationProblem(now)
  if (quorumProblem !== null) return quorumProblem
  if (!hasFacts(now, 'brokers')) return explainUnread(now, 'brokers')

  const ids = now.brokers.value.map((broker) => broker.id)
  if (requested !== null && !ids.includes(requested)) return explainUnlistedBrokers(now, [requested], ids)
  const notUp = ids.map((id) => ({ id, ...getBrokerStatus(now, id) })).filter(({ status }) => status !== 'up')
  // A broker that has no node cannot be started, so ignore it if another broker can be recovered.
  const runnable = notUp.filter(({ id }) => !isBrokerWithoutNode(now, id))
  const down = runnable.length > 0 ? runnable : notUp
  if (diagnosis.verdict === 'zookeeper' || diagnosis.verdict === 'complete-loss')
    return { blocked: advise`${nameVerdict(diagnosis.verdict, now)}: ${diagnosis.because}` }
  if (requested !== null) return toFailedBroker(now, requested, diagnosis.verdict)

  const hint = advise`name the broker with --broker; ${adviseDoctor()}`
  const unreadable = down.find(({ status }) => status === 'unknown')
  if (unreadable !== undefined)
    return {
      unknown: `kdr cannot tell whether broker ${unreadable.id} is down: ${unreadable.because}`,
      hint: findSilentBrokerAdvice(now) ?? hint,
    }

  const unmatched = listUnmatchedBrokerNodes(now)
  if (unmatched.length > 0)
    return (
      explainIdlessNodes(now) ?? {
        unknown: `kdr cannot tell which broker runs in ${unmatched.join(', ')}: it may be the one that is down`,
        hint,
      }
    )

  const crashing = ids.filter((id) => findBrokerNode(now, id)?.hasBeenCrashing)
  const candidates = [down.map(({ id }) => id), serving?.(now) ?? [], crashing].find(({ length }) => length > 0) ?? []
  const [first, second] = candidates
  if (first === undefined) return { blocked: 'no broker is down: there is nothing to recover', nothingToRecover: true }
  if (second === undefined) return toFailedBroker(now, first, diagnosis.verdict)
  if (down.length === 0)
    return { blocked: `brokers ${candidates.join(' and ')} need it: name one of them`, hint: `--broker ${first}` }

  return {
    blocked: `brokers ${candidates.join(' and ')} are down: single-broker recovers one broker only`,
  }
}

/** Returns the answer for stopped nodes whose broker id is only on disks that kdr has not read, or null. */
const explainUninspectedNodes = (now: Survey): TaskResolution<never> | null => {
  if (!hasFacts(now, 'members')) return null
  const unread = listNodesWithRole(now, 'broker').filter(
    (node) => !node.id.known && hasUninspectedDisks(node) && !isAutoRestarting(node),
  )
  return unread.length === 0
    ? null
    : {
        unknown:
          `kdr has not read the disks of ${joinTruncatedNames(unread)}, ` +
          'and only they show which broker each node runs and whether it has its records',
        hint: advise`${kdr('recover', 'multi-broker')} reads them in a pod of its own. If Kubernetes refuses that pod, remove the cause first`,
      }
}

/**
 * Returns the refusal for stopped nodes whose broker id is neither on their disks nor in their settings. Waiting would
 * not reveal that id. Returns null if there is no such node, or if kdr cannot tell the id of some node for another
 * reason.
 */
export const explainIdlessNodes = (now: SurveyWith<'members'>): TaskResolution<never> | null => {
  const nodes = listIdlessStoppedNodes(now).filter((node) => !isAutoRestarting(node) && !hasUninspectedDisks(node))
  const brokersWithoutNode = valueForDisplay(now.brokers, []).flatMap(({ id, member }) => (member.known ? [] : [id]))
  if (nodes.length === 0 || nodes.length < listUnmatchedBrokerNodes(now).length) return explainUninspectedNodes(now)

  const names = joinTruncatedNames(nodes)
  const blocked = `kdr cannot tell which broker ran in ${names}: neither disks nor settings show an id`
  const setId = `set the broker id in the settings of ${names}, then run this again`
  if (brokersWithoutNode.length === 0) return { blocked, hint: setId }

  const otherAdvice =
    nodes.length === 1
      ? advise`name its broker: ${kdr('recover', 'single-broker', '--broker', 'ID')}`
      : advise`give their ${nodes.length} brokers up: ${kdr('recover', 'multi-broker', '--gone', 'IDS')}`
  return {
    blocked: `${blocked}. No node has ${nameBrokers(brokersWithoutNode)}`,
    hint: advise`${setId}; or ${otherAdvice}`,
  }
}

/** Refuses at once if the guards would wait for facts that no broker can give before a repair by hand. */
const refuseIfLockedOut = (now: Survey): TaskResolution<never> | null => {
  const repair = isIsrHidden(now) ? planConnectionRepair(now) : null
  if (repair?.obstacle === undefined) return null
  const blocked = `no broker accepts a new connection, and ${repair.obstacle}`
  return { blocked, hint: adviseConnectionRepair(now, repair) }
}

/**
 * Returns a refusal if the cluster has no quorum, because registrations, ISRs and leaders may then be stale. It also
 * refuses during a migration to KRaft, in which neither quorum knows everything, and if no restart can end a lockout.
 */
export const findCoordinationProblem = (now: Survey): TaskResolution<never> | null => {
  if (!now.coordination.known)
    return { unknown: `the quorum could not be read: ${now.coordination.why}`, hint: adviseOnUnknown(now.coordination) }
  const { value: view } = now.coordination
  const migration = refuseDuringMigration(now)
  if (migration !== null) return migration
  // With KRaft, a broker may still relay the quorum's answer.
  const noRoute = view.kind === 'zookeeper' ? checkQuorumRoute(now) : null
  if (noRoute !== null) return { unknown: noRoute.detail, isFinal: true }
  if (!isKnownFalse(view.quorum)) return refuseIfLockedOut(now)

  const [refusal] = hasQuorumGuard().check(now, undefined)
  return refusal === undefined ? null : { blocked: describeRefusal(refusal), hint: refusal.instead ?? kdr('diagnose') }
}

const describeUnreadableWorkload = (now: Survey): string => {
  const unread = findUnreadWorkload(now)
  return unread === undefined ? '' : ` (${unread.why})`
}

/**
 * Says that another node now runs the broker, or returns null. Decisions about the old node do not apply to a new one.
 */
export const describeBrokerMove = (now: Survey, { broker, member }: FailedBroker): string | null => {
  const match = findBrokerNode(now, broker)
  return match === undefined || match.name === member ? null : `broker ${broker} is ${match.name} now, not ${member}`
}

const runsWithoutAnswering = (now: Survey, id: number): boolean => {
  const [broker, node] = [findBrokerById(now, id), findBrokerNode(now, id)]
  if (broker === undefined || isKnownTrue(broker.reachable) || getNodeState(node) !== 'running') return false
  const hasCause = findConnectionFailure(now, id) !== null || isWaitingFor(node, 'NoNetwork')
  return !hasCause && getBrokerStatus(now, id).status !== 'starting'
}

/** Describes a broker as the target of a recovery. The result is unknown while kdr cannot see which node runs it. */
const toFailedBroker = (now: SurveyWith<'members'>, broker: number, verdict: string): TaskResolution<FailedBroker> => {
  const node = findBrokerNode(now, broker)
  if (node === undefined && isBrokerWithoutNode(now, broker))
    return {
      blocked: `no node runs broker ${broker} any more, but topics still have replicas on it`,
      hint: advise`if it will never come back: ${kdr('recover', 'multi-broker', '--gone', broker)}`,
    }
  if (node === undefined)
    return (
      explainIdlessNodes(now) ?? {
        unknown: `kdr cannot see which node runs broker ${broker}${describeUnreadableWorkload(now)}`,
        hint: kdr('doctor'),
      }
    )
  if (!node.uid.known) {
    const { kind, because, instead } = classifyFailure(now, broker)
    const text = kind === 'node' ? because : `kdr cannot see which incarnation of ${node.name} runs: ${node.uid.why}`
    return { unknown: text, ...(instead === null ? {} : { hint: instead }) }
  }

  const { status, because } = getBrokerStatus(now, broker)
  return {
    target: {
      broker,
      member: node.name,
      uid: node.uid.value,
      because,
      healthy: status === 'up' && !node.hasBeenCrashing,
      wasSilent: runsWithoutAnswering(now, broker),
      verdict,
    },
  }
}

/** Describes all brokers of an outage as targets, or returns the first refusal. */
export const toFailedBrokers = (
  now: SurveyWith<'members'>,
  brokers: readonly number[],
): TaskResolution<readonly FailedBroker[]> => {
  const failed: FailedBroker[] = []
  for (const broker of brokers) {
    const found = toFailedBroker(now, broker, 'multi-broker')
    if (!('target' in found)) return found
    failed.push(found.target)
  }
  return { target: failed }
}

export type FailedBrokerDecision = IncidentDecision<FailedBroker>

/** Builds the task that decides which broker the run recovers. */
export const identifyFailedBroker = (criteria: FailedBrokerCriteria): FailedBrokerDecision =>
  decideIncident<FailedBroker>({
    id: 'check-status',
    title: 'Check cluster status',
    brief: true,
    why:
      'kdr asks the platform and the cluster which broker is down. ' +
      'Restarting the wrong broker would take down a second one.',
    budget: { expected: seconds(3) },
    survey: (world) => (criteria.broker === null ? world.survey() : surveyAfterSilence(world, criteria.broker)),
    judge: (now, world) => resolveFailedBroker(now, world.diagnose(now), criteria),
    preview: ({ broker, member }, commands) => ({
      sentence: `the node of broker ${broker} is ${member}`,
      commands: [commands.list(), formatUnderReplicatedCommand(commands)],
    }),
    migrate: migrateFailedBroker,
    summary: ({ because, healthy }) => {
      if (!healthy) return because
      return criteria.ifNeeded
        ? `${because}; kdr leaves it running, unless it finds a fault that needs a restart`
        : `${because}; it looks up, so check whether it needs a recovery at all`
    },
  })

/** Whether the node runs, and is not the incarnation that failed. */
export const hasNewIncarnation = (now: Survey, { member, uid }: FailedBroker): boolean => {
  const observed = observeNode(now, member)
  return observed?.state === 'running' && observed.uid !== uid
}

/** True only if kdr has seen the registration. False does not prove that the broker is unregistered. */
export const isBrokerRegistered = ({ brokers }: Survey, broker: number): boolean =>
  brokers.known && brokers.value.some(({ id, registered }) => id === broker && isKnownTrue(registered))
