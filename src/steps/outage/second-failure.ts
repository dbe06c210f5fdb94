// Detects nodes that fail while a run is in progress and will not come back by themselves, so that the engine
// (src/engine/watch.ts) does not wait in vain until a task's deadline.
//
// If the run is recovering that node, the current task fails. The failure of any other node, or a replica that gets
// stuck, is a "second failure". The run then ends, and kdr names the command that recovers from both failures.
//
// A failure ends the run only once it has lasted for its `grace` period.

import type { Decision, FailureWatch, Task, WatchedFailure } from '../../engine/task.ts'
import { classifyFailure } from '../../judgement/brokers/classify-failure.ts'
import { findConnectionFailure, getBrokerStatus, isHungWhileRegistered } from '../../judgement/brokers/status.ts'
import {
  createStallDetector,
  describeStallFindings,
  explainStallTimeout,
  isHopeless,
} from '../../judgement/plans/stalled-replicas.ts'
import {
  buildIsNoWorseThanBefore,
  NO_PREEXISTING_PROBLEMS,
  type PreexistingProblems,
} from '../../judgement/preexisting.ts'
import { findMetadataLossProof, listScaledAwayVoters } from '../../judgement/quorum/identity.ts'
import { listRegistryRestarts } from '../../judgement/schema-registry.ts'
import { adviseCures } from '../../judgement/starts/cures.ts'
import { getZooKeeperView } from '../../judgement/survey-views.ts'
import { advise } from '../../model/advice.ts'
import { hasFacts, listAllBrokerIds, listNodesWithRole, type SurveyWith } from '../../model/facts.ts'
import { isKnownFalse } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { countMajority } from '../../model/quorum.ts'
import { findBrokerNode, type Survey } from '../../model/survey.ts'
import { nameDeletion } from '../../model/volume-deletion.ts'
import { seconds } from '../../units.ts'
import { getNodeState, isAutoRestarting } from '../nodes.ts'
import { findQuorumDeadEnd } from './quorum-dead-ends.ts'

/** The nodes that a run is recovering. A failure of any other node is a second failure. */
export interface RunSubjects {
  /** Returns the brokers that the run brings back, or null if it has not decided yet. */
  readonly brokers: () => readonly number[] | null
  /** The brokers that the run gives up. */
  readonly gone?: readonly number[]
  /**
   * Returns the ZooKeeper servers or controllers that the run brings back. If this is omitted, one such node may fail
   * during the run, as long as the quorum survives.
   */
  readonly voters?: () => readonly string[]
  /** Set if the run brings back every Schema Registry instance. */
  readonly registries?: true
  /** The problems that the cluster already had when the run began. They are no second failure. */
  readonly priorProblems: Decision<PreexistingProblems>
}

/** How long a failure must last before it ends a run. One bad reading, or a quick restart by hand, must not end it. */
const SHORT_GRACE_MS = seconds(5)
/**
 * How long a failure must last if an election or the platform's next restart may still heal it. This is longer than a
 * ZooKeeper session, because a broker that restarts before its old session has expired exits with NODEEXISTS.
 */
const LONG_GRACE_MS = seconds(45)
/**
 * How long a broker that kdr has just started may take to rejoin before a second failure ends the run. The next command
 * then has only the second failure to repair.
 */
const STARTED_BROKER_GRACE_MS = seconds(30)

export const staysDown = (node: ClusterNode): boolean =>
  getNodeState(node) === 'paused' || (getNodeState(node) === 'stopped' && !isAutoRestarting(node))

/** Whether the platform may still start this node again, as Kubernetes does after a back-off. */
export const mayPlatformRetry = ({ restartPolicy, waiting }: ClusterNode): boolean =>
  restartPolicy !== 'never' && (!waiting.known || waiting.value?.reason === 'CrashLoopBackOff')

const toNodeFailure = (fatalReason: string, mayHeal = false): WatchedFailure => ({
  fatalReason,
  grace: mayHeal ? LONG_GRACE_MS : SHORT_GRACE_MS,
})

const asSecondFailure = (failure: WatchedFailure): WatchedFailure => ({
  ...failure,
  fatalReason: advise`a second failure: ${failure.fatalReason}`,
  secondFailure: true,
})

/** Returns why the broker will not come back by itself, or null if it is up or may come back. */
const findLostBroker = (now: Survey, id: number): WatchedFailure | null => {
  const node = findBrokerNode(now, id)
  if (node === undefined) return null
  if (staysDown(node)) {
    const { because, restart } = classifyFailure(now, id)
    return toNodeFailure(`${getBrokerStatus(now, id).because}: ${because}`, restart !== 'no' && mayPlatformRetry(node))
  }
  const waiting = getNodeState(node) === 'pending' ? classifyFailure(now, id) : null
  if (waiting?.restart === 'no') return toNodeFailure(`broker ${id} cannot start: ${waiting.because}`, true)
  if (isHungWhileRegistered(now, id)) return toNodeFailure(getBrokerStatus(now, id).because)
  const connectionFailure = findConnectionFailure(now, id)
  return connectionFailure && toNodeFailure(connectionFailure.because)
}

export const describeDownNode = (node: ClusterNode): string => `${node.name} is ${getNodeState(node)}`

/** Returns a failure of the ZooKeeper ensemble or of the KRaft controllers, or null if there is none. */
const findQuorumFailure = (
  now: SurveyWith<'members'>,
  { voters, brokers }: RunSubjects,
  isVerifying: boolean,
): WatchedFailure | null => {
  // A volume claim that a scale-down left behind has no vote.
  const formerVoters = listScaledAwayVoters(now)
  const all = now.members.value.filter(
    ({ name, roles }) => !formerVoters.has(name) && roles.some((role) => role === 'zookeeper' || role === 'controller'),
  )
  const down = all.filter(staysDown)
  const stalled = getZooKeeperView(now)?.stalled?.because
  const deadEnd = findQuorumDeadEnd(now, voters !== undefined)
  if (deadEnd !== null) return voters === undefined ? asSecondFailure(deadEnd) : deadEnd
  // A run that does not recover the quorum tolerates a failed quorum node, as long as the quorum works.
  if (voters === undefined) {
    // The only voter may be the broker that the run restarts. `findBrokerFailure` and its start then watch it.
    const isOwn = all.length === 1 && brokers()?.some((id) => findBrokerNode(now, id)?.name === all[0]?.name) === true
    if (down.length > 0 && !isOwn && now.coordination.known && isKnownFalse(now.coordination.value.quorum)) {
      // If a majority still runs, it may be electing a leader, for example after kdr has stopped a node that is both
      // broker and controller.
      const mayReturn = all.length - down.filter((node) => !mayPlatformRetry(node)).length >= countMajority(all.length)
      return asSecondFailure(toNodeFailure(`the quorum is lost: ${down.map(describeDownNode).join(', ')}`, mayReturn))
    }
    const quorumProblem = stalled ?? findMetadataLossProof(now)
    return quorumProblem === null ? null : asSecondFailure(toNodeFailure(quorumProblem))
  }

  // A node that is both broker and controller is left to `findBrokerFailure`.
  const lost = down.filter(({ roles }) => !roles.includes('broker'))
  const other = lost.find(({ name }) => !voters().includes(name))
  if (other !== undefined) return asSecondFailure(toNodeFailure(describeDownNode(other), mayPlatformRetry(other)))
  if (lost[0] !== undefined) return toNodeFailure(`${describeDownNode(lost[0])} again`, mayPlatformRetry(lost[0]))
  if (!isVerifying) return null
  if (stalled !== undefined) return toNodeFailure(stalled)

  const metadataLoss = findMetadataLossProof(now)
  return metadataLoss === null ? null : asSecondFailure(toNodeFailure(metadataLoss, true))
}

/** Returns the failure of a broker that the run is not about, or else of one that it has brought back, or null. */
const findBrokerFailure = (
  now: SurveyWith<'brokers'>,
  subjects: RunSubjects,
  step: Task,
  isVerifying: boolean,
): WatchedFailure | null => {
  const [recovering, before] = [subjects.brokers(), subjects.priorProblems.valueOrNull()]
  if (recovering === null || before === null) return null
  const ignored = new Set([...recovering, ...before.brokers, ...(subjects.gone ?? [])])
  const [other] = listAllBrokerIds(now).flatMap((id) => (ignored.has(id) ? [] : (findLostBroker(now, id) ?? [])))
  if (other !== undefined) return asSecondFailure(other)

  // Before the verification, the tasks that start the run's own brokers handle their failures themselves.
  const isAwaited = (id: number) =>
    isVerifying || (step.waitsFor === 'own-replicas' && findConnectionFailure(now, id) !== null)
  const [relapse] = recovering.flatMap((id) =>
    isAwaited(id) && subjects.gone?.includes(id) !== true ? (findLostBroker(now, id) ?? []) : [],
  )
  return relapse ?? null
}

/** Returns a failure if the task waits for replicas that only a broker could show, and no broker will run. */
const findNoBrokerLeft = (now: SurveyWith<'members'>, step: Task): WatchedFailure | null => {
  const nodes = listNodesWithRole(now, 'broker')
  if (!step.awaitsIsr || now.partitions.known || nodes.length === 0 || !nodes.every(staysDown)) return null
  const repair = adviseCures(now, nodes)
  return { ...toNodeFailure('no broker runs, and none is starting', true), ...(repair !== null && { repair }) }
}

const findRegistryFailure = (now: SurveyWith<'members'>): WatchedFailure | null => {
  const lost = listNodesWithRole(now, 'schema-registry').find(staysDown)
  if (lost !== undefined) return toNodeFailure(describeDownNode(lost), mayPlatformRetry(lost))
  // The restarts are over, and a resume repeats none. Only a new run can judge what another restart would erase.
  const hung = listRegistryRestarts(now).find(({ instance }) => instance.hangs)
  return hung === undefined ? null : asSecondFailure(toNodeFailure(`${hung.member.name}: ${hung.because}`, true))
}

/**
 * Returns a function that detects replicas which will never catch up. It is used during the verification, which cannot
 * repair such replicas and would otherwise wait until its deadline.
 */
const createStuckReplicaFinder = ({ priorProblems }: RunSubjects) => {
  const detectStalls = createStallDetector(false)
  return (now: Survey): WatchedFailure | null => {
    // A throttled replica counts too if no reassignment needs the throttle, which is when `instead` is null.
    const stalls = detectStalls(now).filter(
      (stall) =>
        isHopeless(stall) ||
        stall.timedOutAfter !== undefined ||
        (stall.cause === 'throttle' && stall.instead === null),
    )
    if (stalls.length === 0) return null

    const wasBrokenBefore = buildIsNoWorseThanBefore(priorProblems.valueOrNull() ?? NO_PREEXISTING_PROBLEMS)
    const stuck = stalls.filter(({ row }) => !wasBrokenBefore(row))
    // No grace period is needed, because the detector has already watched these replicas.
    const fatalReason = explainStallTimeout(now, stuck)?.fatalReason ?? describeStallFindings(stuck)
    return stuck.length === 0 ? null : asSecondFailure({ fatalReason, grace: 0 })
  }
}

const isVerification = ({ proves, waitsFor }: Task): boolean => proves !== undefined || waitsFor === 'canary'

const createFailureDetector = (step: Task, subjects: RunSubjects) => {
  const isVerifying = isVerification(step)
  const needsRegistries = subjects.registries === true && (isVerifying || step.waitsFor === 'registry')
  const findStuckReplicas = createStuckReplicaFinder(subjects)
  const minGrace = step.waitsFor === 'rejoin' ? STARTED_BROKER_GRACE_MS : 0

  return (now: Survey): WatchedFailure | null => {
    // The volumes can be kept only until the pods have ended, so this ends the run at once.
    if (now.volumeDeletion?.namespace != null)
      return asSecondFailure({ fatalReason: nameDeletion(now.volumeDeletion), grace: 0 })
    // Until the earlier problems are recorded, kdr cannot tell a new failure from an old one.
    if (subjects.voters === undefined && subjects.priorProblems.valueOrNull() === null) return null
    // Only a failure that kdr has seen ends a wait early. Without the facts, the task's own check keeps it waiting.
    const found =
      (hasFacts(now, 'members') ? findQuorumFailure(now, subjects, isVerifying) : null) ??
      (hasFacts(now, 'brokers') ? findBrokerFailure(now, subjects, step, isVerifying) : null) ??
      (hasFacts(now, 'members') ? findNoBrokerLeft(now, step) : null) ??
      (needsRegistries && hasFacts(now, 'members') ? findRegistryFailure(now) : null) ??
      (step.proves === undefined ? null : findStuckReplicas(now))
    return found && { ...found, grace: Math.max(found.grace, minGrace) }
  }
}

/** Creates the watch for nodes that fail during a run and will not come back by themselves. */
export const watchForNodeFailures = (subjects: RunSubjects): FailureWatch => ({
  listAspects: (step) => [
    'members',
    ...(isVerification(step) || step.awaitsIsr ? (['signals'] as const) : []),
    ...(step.proves === undefined ? [] : (['lagging', 'stalls'] as const)),
  ],
  createDetector: (step) => createFailureDetector(step, subjects),
})
