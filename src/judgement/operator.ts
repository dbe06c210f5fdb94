// Judges the Kubernetes operator that runs a cluster, such as Strimzi: whether it is paused, whether its reconciliation
// is stuck, and which pods it fails to create. In this file, "operator" never means the person.

import { compact } from '../collections.ts'
import type { Guard } from '../engine/task.ts'
import type { Message } from '../model/advice.ts'
import type { SurveyWith } from '../model/facts.ts'
import { BLANK_DISK_GUARD, MAJORITY_GUARD } from '../model/guards.ts'
import { isKnownAs, isKnownFalse, valueOrSafeChoice } from '../model/known.ts'
import { type ClusterNode, listLostClaims, type NodeOperator } from '../model/node.ts'
import type { Survey } from '../model/survey.ts'
import { formatDuration } from '../units.ts'
import { classifyFailure } from './brokers/classify-failure.ts'
import { joinTruncated, joinTruncatedNames } from './findings.ts'
import { defineGuard } from './guards/define.ts'
import { checkNodesStartingTogether, hasQuorumGuard } from './guards/start-stop.ts'
import { isSilentController } from './quorum/status.ts'
import { adviseOnUnappliedChange, keepsFailing } from './starts/unapplied-change.ts'
import { isWaitingFor, listBrokersOnNodes } from './survey-views.ts'

const listOperatedNodes = ({ members }: SurveyWith<'members'>): readonly ClusterNode[] =>
  members.value.filter(({ operator }) => operator !== undefined)

/**
 * Returns the cluster's operator, or null if kdr works with none here. `member` is one of its nodes, by which the
 * platform adapter finds it.
 */
export const findOperator = (now: SurveyWith<'members'>): (NodeOperator & { readonly member: string }) | null => {
  const [node] = listOperatedNodes(now)
  return node?.operator === undefined ? null : { ...node.operator, member: node.name }
}

/** Lists the nodes that kdr keeps stopped under this operator. */
export const listHeldNodes = (now: SurveyWith<'members'>): readonly ClusterNode[] =>
  listOperatedNodes(now).filter(({ operator }) => operator?.heldDown !== null)

/**
 * Lists the nodes whose pods the operator should have created, which takes a second if it works. Pods that the API
 * server refuses are left out.
 */
export const listUncreatedNodes = (now: SurveyWith<'members'>): readonly ClusterNode[] =>
  listOperatedNodes(now).filter(
    (node) => isWaitingFor(node, 'NotCreated') && !valueOrSafeChoice(node.waiting, null)?.isRefused,
  )

/**
 * What a recovery needs of the operator: either a `pause`, so that the operator does not undo kdr's changes, or that it
 * creates missing `pods`.
 */
export type OperatorNeed = 'pause' | 'pods'

/** Returns why the operator does not do what a recovery needs, or null if it does as far as kdr can see. */
export const findOperatorProblem = (now: SurveyWith<'members'>, need: OperatorNeed): string | null => {
  const operator = findOperator(now)
  if (operator === null) return null
  const { name, resource, pause, isRunning } = operator
  if (isKnownFalse(isRunning))
    // An operator that does not run undoes nothing, which is as good as a pause.
    return need === 'pause' ? null : `the operator of ${name} does not run (${isRunning.by}), so no pod comes back`
  const stuck = `its reconciliation is stuck${isRunning.known ? '' : ', or its operator does not run'}`
  const isPauseNeeded = need === 'pause' || listHeldNodes(now).some((node) => node.operator?.heldDown === 'together')
  if (isPauseNeeded && pause?.isConfirmed === false)
    return `${name} has not confirmed the pause of ${resource}: ${stuck}`
  const uncreated = need === 'pods' ? listUncreatedNodes(now) : []
  return uncreated.length === 0 ? null : `${name} has not created the pod of ${joinTruncatedNames(uncreated)}: ${stuck}`
}

export const describePause = ({ resource, pause }: NodeOperator): string =>
  pause?.run == null ? `${resource} is paused, and not by kdr` : `run ${pause.run} of kdr has paused ${resource}`

const describeNodeProblem = (now: Survey, node: ClusterNode): string | null => {
  const { name, state, roles, metadataLogIdle = 0 } = node
  const lost = listLostClaims(node)
  if (lost.length > 0) return `the volume of claim ${joinTruncated(lost)} is lost`
  if (isKnownAs(state, 'paused')) return `controller ${name} hangs: its process is frozen`
  if (isSilentController(now, node))
    return `controller ${name} hangs: it has written no metadata for ${formatDuration(metadataLogIdle)}`
  if (isWaitingFor(node, 'ScaledDown')) return `${roles.includes('broker') ? '' : 'controller '}${name} is held down`
  return null
}

/** Advises the restart of the operator if a change has not reached a failing pod. Otherwise returns null. */
export const adviseOnUnappliedChanges = (now: SurveyWith<'members'>): Message | null =>
  compact(listOperatedNodes(now).map(adviseOnUnappliedChange))[0] ?? null

/** Whether the node is being restarted, as in a rolling update, and nothing shows that it will not come back. */
const isRestarting = (now: Survey, node: ClusterNode): boolean =>
  isWaitingFor(node, 'Terminating') ||
  (!keepsFailing(node) &&
    listBrokersOnNodes(now, [node.name]).some((id) => classifyFailure(now, id).restart === 'wait'))

/** Says whether the reconciliation gets on. `downNodes` are the nodes of brokers that are not up. */
const describeReconciliation = (
  now: SurveyWith<'members'>,
  { name, pause, isRunning }: NodeOperator,
  downNodes: readonly ClusterNode[],
): string | null => {
  const nodes = listOperatedNodes(now)
  const blocking = downNodes.filter((node) => !isRestarting(now, node))
  const outdated = nodes.filter(({ operator }) => operator?.awaitsRestart)
  const mayProceed = pause === null && !isKnownFalse(isRunning) && blocking.length === 0 && !nodes.some(keepsFailing)
  if (mayProceed && outdated.length > 0)
    return `${name} is rolling out a change, and has yet to restart ${joinTruncatedNames(outdated)}`

  const problem = findOperatorProblem(now, 'pods') ?? findOperatorProblem(now, 'pause')
  if (problem !== null || pause !== null || blocking.length === 0) return problem
  return `the reconciliation of ${name} cannot finish without ${joinTruncatedNames(blocking)}, so an annotation or change may have to wait`
}

/**
 * Returns what a diagnosis adds about the operator and its nodes. `downNodes` are the nodes of brokers that are not up.
 */
export const describeOperator = (now: SurveyWith<'members'>, downNodes: readonly ClusterNode[]): readonly Message[] => {
  const operator = findOperator(now)
  if (operator === null) return []
  return compact([
    ...listOperatedNodes(now).map((node) => describeNodeProblem(now, node)),
    operator.pause !== null && describePause(operator),
    describeReconciliation(now, operator, downNodes),
    adviseOnUnappliedChanges(now),
  ])
}

interface StartingNodes {
  readonly members: readonly string[]
}

const startsAnyNode = ({ members }: StartingNodes): boolean => members.length > 0

/**
 * Returns the safety checks before kdr ends the operator's pause, which starts the nodes that kdr keeps stopped. The
 * checks demand a quorum, because without one only `kdr recover quorum` may start nodes.
 */
export const heldNodesFitGuards = <T extends StartingNodes>(): readonly Guard<T>[] => [
  defineGuard({
    name: MAJORITY_GUARD,
    needs: [],
    appliesTo: startsAnyNode,
    check: hasQuorumGuard().check,
  }),
  defineGuard({
    name: BLANK_DISK_GUARD,
    needs: ['members'],
    appliesTo: startsAnyNode,
    check: (now, { members }) => checkNodesStartingTogether(now, members),
  }),
]

/**
 * Returns the safety check before kdr restarts the operator, which will then create the missing pods. The operator
 * could create them at any moment anyway, so the check refuses only for a known danger, and not for missing
 * information.
 */
export const uncreatedNodesFitGuard = <T extends StartingNodes>(): Guard<T> =>
  defineGuard({
    name: BLANK_DISK_GUARD,
    needs: ['members'],
    check: (now, { members }) => checkNodesStartingTogether(now, members).filter(({ lacksData }) => lacksData !== true),
  })
