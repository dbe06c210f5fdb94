// Says what a survey shows of a node that a run waits for, whatever its role is: why its last process has ended, and
// what keeps the platform from starting it. The engine decides from that whether the node can still come
// (engine/awaited-nodes.ts).

import type { AwaitedNodes, NodeOutlook } from '../../engine/task.ts'
import { advise, type Message } from '../../model/advice.ts'
import { isKnownAs, isKnownTrue, known, valueForDisplay, valueOrSafeChoice } from '../../model/known.ts'
import {
  type ClusterNode,
  countNodeExits,
  hasOldRevision,
  isNodeDown,
  listBlockingPods,
  MAX_NODE_EXITS,
} from '../../model/node.ts'
import { findBrokerById, type Survey } from '../../model/survey.ts'
import { classifyFailure } from '../brokers/classify-failure.ts'
import { findExitCause, NO_QUORUM_PATTERN, pickCauseSignal } from '../brokers/exit-cause.ts'
import { staysUnreachable } from '../brokers/silent-broker.ts'
import { findManualRepair, hasQuorum } from '../brokers/status.ts'
import { findDependencyProblem } from '../schema-registry.ts'
import { isWaitingFor, listBrokersOnNodes } from '../survey-views.ts'
import { adviseCures, findLoggedCure, guessCure } from './cures.ts'
import { findStartObstacle } from './obstacles.ts'
import { findLastingObstacle, formatManualRepair, hasFailingInitContainer } from './pod-obstacles.ts'

/** Whether the node is a broker without a quorum, or a Schema Registry without Kafka. Its start then has to fail. */
const lacksDependency = (now: Survey, { roles }: ClusterNode): boolean => {
  if (!roles.includes('schema-registry')) return roles.join() === 'broker' && !hasQuorum(now)
  const problem = findDependencyProblem(now)
  return problem !== null && problem.shape === undefined
}

/** Whether the broker has met its own old registration. If that answers while the node is down, it is another's. */
const hasMetOldSession = (now: Survey, node: ClusterNode, ended: ClusterNode): boolean => {
  const [id = -1] = listBrokersOnNodes(now, [node.name])
  const reachable = findBrokerById(now, id)?.reachable
  const isTaken = isNodeDown(node) && reachable !== undefined && isKnownTrue(reachable)
  return !isTaken && valueOrSafeChoice(ended.signals, []).some(({ kind }) => kind === 'node-exists')
}

/** Returns the node as its last ended process has left it, or null if none has ended. */
const asLastEnded = (node: ClusterNode): ClusterNode | null => {
  if (isNodeDown(node)) return node
  return node.hasBeenCrashing ? { ...node, ...node.previousExit, state: known('stopped', node.state.by) } : null
}

const quoteExit = (now: Survey, node: ClusterNode, ended: ClusterNode): string => {
  const [broker] = listBrokersOnNodes(now, [node.name])
  if (broker !== undefined && isNodeDown(node)) return classifyFailure(now, broker).because
  const logged = findExitCause(ended) ?? pickCauseSignal(valueForDisplay(ended.signals, []))?.line ?? ended.finalError
  const exit = valueForDisplay(node.lastExit, null)
  return logged ?? (exit === null ? 'its log does not say why' : `it ended with ${exit.signal ?? `code ${exit.code}`}`)
}

const judgeExit = (now: Survey, node: ClusterNode): NodeOutlook['exit'] => {
  const ended = asLastEnded(node)
  if (ended === null) return null
  const hasMissedQuorum = NO_QUORUM_PATTERN.test(findExitCause(ended) ?? '')
  const isExcused =
    lacksDependency(now, node) || (hasMissedQuorum && !hasQuorum(now)) || hasMetOldSession(now, node, ended)
  return { because: quoteExit(now, node, ended), hasMissedQuorum, isExcused }
}

interface Obstacle {
  readonly because: Message
  readonly cure: Message | null
}

const findOwnObstacle = (now: Survey, node: ClusterNode): Obstacle | null => {
  if (isKnownAs(node.state, 'running')) return null
  // An init container may only be waiting for Kafka.
  if (hasFailingInitContainer(node) && lacksDependency(now, node)) return null
  const repair = findManualRepair(now, node)
  if (repair !== null) return { because: repair.because, cure: formatManualRepair(repair) }
  return findStartObstacle(now, node) ?? findLastingObstacle(now, node)
}

/** Returns why a pod with a lower ordinal will not become ready by itself, or null if it may. */
const explainLowerPod = (now: Survey, pod: ClusterNode): Obstacle | null => {
  if (hasOldRevision(pod)) return { because: 'Kubernetes does not replace its old revision', cure: null }
  const exit = (countNodeExits(now.target, pod) ?? 0) >= MAX_NODE_EXITS ? judgeExit(now, pod) : null
  const isLooping = exit?.isExcused === false && (isNodeDown(pod) || pod.isUnready === true)
  return findOwnObstacle(now, pod) ?? (isLooping ? { because: exit.because, cure: null } : null)
}

/** Finds the pod that needs a repair before an OrderedReady StatefulSet creates this one. */
const findHoldingPod = (now: Survey, node: ClusterNode) =>
  (isWaitingFor(node, 'NotCreated') ? listBlockingPods(node, valueOrSafeChoice(now.members, [])) : [])
    .flatMap((pod) => {
      const obstacle = explainLowerPod(now, pod)
      return obstacle === null ? [] : [{ pod, ...obstacle }]
    })
    .at(0)

const adviseOn = (now: Survey, node: ClusterNode, cure: Message | null = null): Message | null => {
  const ended = isNodeDown(node) ? null : asLastEnded(node)
  const own = cure ?? (ended && findLoggedCure(now, ended)) ?? guessCure(now, node)
  return adviseCures(now, [node]) ?? (own && advise`on ${node.name}: ${own}`)
}

const judgeOutlook = (now: Survey, node: ClusterNode): NodeOutlook => {
  const [exit, own, holding] = [judgeExit(now, node), findOwnObstacle(now, node), findHoldingPod(now, node)]
  if (holding === undefined) return { exit, obstacle: own?.because ?? null, repair: adviseOn(now, node, own?.cure) }
  const obstacle = advise`its StatefulSet creates it only once ${holding.pod.name} is ready (OrderedReady),
    and ${holding.pod.name} needs a repair: ${holding.because}`
  return { exit, obstacle, repair: adviseOn(now, holding.pod, holding.cure) }
}

/** Builds the field `awaits` of a step that waits for these nodes. */
export const awaitNodes = <T>(
  list: AwaitedNodes<T>['list'],
  onDeadEnd?: AwaitedNodes<T>['onDeadEnd'],
): AwaitedNodes<T> => ({ list, judge: judgeOutlook, onDeadEnd })

const judgeRejoin = (now: Survey, node: ClusterNode): NodeOutlook => {
  const outlook = judgeOutlook(now, node)
  const [broker] = listBrokersOnNodes(now, [node.name])
  if (broker === undefined || !staysUnreachable(now, broker)) return outlook
  const obstacle =
    `broker ${broker} has not answered since its start, although it is registered. ` +
    'Kafka may give it its leaderships back, so stop it again unless you can repair it at once'
  return { ...outlook, obstacle }
}

/** Like `awaitNodes`, for the first answer of a started broker. One that has answered before may only be busy. */
export const awaitFirstAnswer: typeof awaitNodes = (list, onDeadEnd) => ({ list, judge: judgeRejoin, onDeadEnd })
