// Explains Kubernetes pods that exit at every start: their fatal log line, and whether a rollout or a rollback of their
// StatefulSet is the cause.
import { compact } from '../../collections.ts'
import { advise, type Message, shellLine } from '../../model/advice.ts'
import { findFailureCause } from '../../model/failure-causes.ts'
import { valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import { type ClusterNode, getFullLine, hasOldRevision, isNodeDown, type NodeRollout } from '../../model/node.ts'
import type { Survey } from '../../model/survey.ts'
import { joinTruncatedNames } from '../findings.ts'
import {
  addNotes,
  describeDowngradeLimit,
  isExpiredCertificate,
  isRefusedLogin,
  listVisibleChanges,
} from '../starts/last-change.ts'
import { findOutsideObstacle } from '../starts/pod-obstacles.ts'
import { adviseEarlierVersion, isKraftOnZooKeeper } from '../starts/zookeeper-disk.ts'
import { isWaitingFor, listBrokersOnNodes } from '../survey-views.ts'
import { addStartErrors, findExitCause, NO_QUORUM_PATTERN, pickCauseSignal } from './exit-cause.ts'
import { hasQuorum, isBrokerUp } from './status.ts'

/** Returns the log line with the cause of a failed start, or undefined if no start has failed. */
const findFatalLine = (node: ClusterNode): string | undefined => {
  // An unread log blames no rollout.
  const all = valueOrSafeChoice(node.signals, [])
  if (all.some(({ kind }) => kind === 'started')) return undefined
  const line = pickCauseSignal(all)?.line
  if (line !== undefined) return addStartErrors(node, line)
  return node.startErrors === undefined ? undefined : findExitCause(node)
}

/**
 * Returns the error that the StatefulSet's new revision causes on this pod, or null if the revision is not shown to be
 * the cause. A full disk or a lost quorum does not count, because a pod of any revision would fail on it.
 */
const findRolloutError = (now: Survey, node: ClusterNode, rollout = node.rollout): string | null => {
  if (rollout?.revision !== 'new' || ['machine', 'cordon'].includes(node.repair?.cause ?? '')) return null
  const { obstacle } = rollout
  // A pod that exits may do so for lack of a Service, or by its probe. The adapter judges the objects of one that waits.
  if ((obstacle === null || obstacle.isInit) && findOutsideObstacle(now, node) !== null) return null
  // An init container may only be waiting for the quorum.
  if (obstacle !== null) return obstacle.isInit && !hasQuorum(now) ? null : obstacle.message
  const signals = valueOrSafeChoice(node.signals, [])
  const line = findFatalLine(node)
  if (line === undefined || isExpiredCertificate(line)) return null
  const hasRolloutCause = isRefusedLogin(line) || signals.some(({ kind }) => findFailureCause(kind)?.mayComeFromChange)
  const hasNoOtherCause = signals.every((each) => each.kind === 'fatal' && !NO_QUORUM_PATTERN.test(getFullLine(each)))
  return hasRolloutCause || (hasNoOtherCause && hasQuorum(now)) ? line : null
}

const describeRollback = (rollout: NodeRollout | undefined): Message | undefined =>
  rollout?.history === undefined
    ? rollout?.command
    : advise`find the last revision that worked: ${shellLine(rollout.history)}; then put its number into: ${rollout.command}`

/** Adds to the advice to roll back what has changed, and which versions of Kafka the node may get. */
const qualifyRollback = (now: Survey, node: ClusterNode, advice: string): string =>
  addNotes(advice, [
    ...listVisibleChanges(now, node),
    isKraftOnZooKeeper(now, node) ? adviseEarlierVersion(node) : describeDowngradeLimit(now, node),
  ])

/** Describes the rollout that has broken some of these nodes, and how to roll it back. Null if it has broken none. */
export const findBadRollout = (now: Survey, nodes = valueForDisplay(now.members, [])) => {
  const broken = nodes.filter((node) => findRolloutError(now, node) !== null)
  const [first] = broken
  if (first === undefined) return null
  const statefulSet = valueForDisplay(first.workload, null)?.name
  const rollBack = qualifyRollback(now, first, 'roll back now, because every new pod fails in the same way')
  return {
    because: `a rollout of StatefulSet ${statefulSet} has broken ${joinTruncatedNames(broken)}`,
    line: findRolloutError(now, first) ?? '',
    instead: advise`${rollBack}: ${describeRollback(first.rollout)}`,
  }
}

/**
 * Advises a rollback if a pod fails in a way that the StatefulSet's last, completed rollout could explain. Otherwise
 * returns null.
 */
export const adviseLateRollback = (now: Survey): Message | null => {
  const broken = valueForDisplay(now.members, []).find(
    (node) => node.finishedRollout !== undefined && findRolloutError(now, node, node.finishedRollout) !== null,
  )
  return broken === undefined
    ? null
    : advise`${qualifyRollback(now, broken, 'roll back')} if this began with the last rollout: ${describeRollback(broken.finishedRollout)}`
}

/**
 * Whether the pod runs an old revision of its StatefulSet and its broker does not serve, so that only replacing the pod
 * helps. Its container may be running at this moment, between two crashes.
 */
export const needsNewPod = (now: Survey, node: ClusterNode): boolean =>
  hasOldRevision(node) && !listBrokersOnNodes(now, [node.name]).some((id) => isBrokerUp(now, id))

export const listOldRevisionNodes = (now: Survey): readonly ClusterNode[] =>
  valueForDisplay(now.members, []).filter((node) => needsNewPod(now, node))

export const describeOldRevision = (nodes: readonly ClusterNode[]): string =>
  `${joinTruncatedNames(nodes)} cannot start on an old revision of the StatefulSet, and Kubernetes replaces no such pod`

const isCrashLooping = (node: ClusterNode): boolean =>
  node.rollout !== undefined ||
  isWaitingFor(node, 'CrashLoopBackOff') ||
  (node.restartPolicy === 'always' && isNodeDown(node) && valueForDisplay(node.restarts, 0) > 0)

/**
 * Describes the nodes that fail at every start. `quoted` is the text that the user already gets: a log line that
 * appears there is not repeated.
 */
export const describeFailingStarts = (now: Survey, quoted = ''): readonly string[] => {
  const badRollout = findBadRollout(now)
  if (badRollout !== null)
    return [quoted.includes(badRollout.line) ? badRollout.because : `${badRollout.because}: ${badRollout.line}`]
  const onOldRevision = listOldRevisionNodes(now)
  const crashing = valueForDisplay(now.members, []).find(
    (node) => isCrashLooping(node) && findFatalLine(node) !== undefined && findOutsideObstacle(now, node) === null,
  )
  const line = crashing && findFatalLine(crashing)
  return compact([
    onOldRevision.length > 0 && describeOldRevision(onOldRevision),
    line !== undefined && !quoted.includes(line) && `${crashing?.name} exits at its start: ${line}`,
  ])
}
