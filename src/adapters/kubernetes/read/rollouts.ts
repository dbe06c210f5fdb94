// Finds out whether a change of its StatefulSet keeps a pod from starting. Either a rollout has given the pod a broken
// new revision, or a rollback has left it on the broken old one.

import { isDeepStrictEqual } from 'node:util'
import type { V1Pod, V1PodSpec, V1StatefulSet } from '@kubernetes/client-node'
import { unique } from '../../../collections.ts'
import { shellLine } from '../../../model/advice.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { type NodeRollout, parsePodOrdinal } from '../../../model/node.ts'
import type { Instant } from '../../../units.ts'
import { formatHelm, HELM_RELEASE_ANNOTATION } from '../helm.ts'
import { type ClientTarget, type KubectlScope, toCommandTarget } from '../kubectl-commands.ts'
import { getControllerRef } from '../resources.ts'
import { detectManagingTool, toOwnerChainLink } from './owners.ts'
import {
  findEarlyExit,
  getMainContainer,
  getMainContainerStatus,
  getPodName,
  getPodRevision,
  getPodWaitReason,
  getUnschedulableReason,
  isPodReady,
} from './pods.ts'
import type { ExpectedPod } from './roster.ts'

type StatefulSetPod = Pick<ExpectedPod, 'pod' | 'statefulSet'>

const TEMPLATE_ERROR_PATTERN = /Image|(?:Create|Run)Container\w*Error/

/** Whether the pod is of an earlier revision, which asked for other Kubernetes nodes than the template does now. */
const hasOutdatedPlacement = (pod: V1Pod, { spec, status }: V1StatefulSet): boolean => {
  const getPlacement = (each: V1PodSpec | undefined) => [each?.nodeSelector, each?.affinity]
  return (
    getPodRevision(pod) !== status?.updateRevision &&
    !isDeepStrictEqual(getPlacement(pod.spec), getPlacement(spec?.template.spec))
  )
}

/**
 * Returns why the pod's container does not even start, if its template can be the cause: it requests too much, names a
 * bad image or configuration, or has a failing init container. Otherwise returns null.
 */
const findRolloutObstacle = (pod: V1Pod, statefulSet: V1StatefulSet): NodeRollout['obstacle'] => {
  const unschedulable = getUnschedulableReason(pod)
  if (unschedulable && (unschedulable.includes('Insufficient') || hasOutdatedPlacement(pod, statefulSet)))
    return { message: unschedulable, isInit: false }
  const waiting = getPodWaitReason(pod)
  if (waiting === null) return null
  const isInit = pod.status?.phase === 'Pending' && ['CrashLoopBackOff', 'Error'].includes(waiting.reason)
  return isInit || TEMPLATE_ERROR_PATTERN.test(waiting.reason)
    ? { message: `${waiting.reason}: ${waiting.message}`, isInit }
    : null
}

/**
 * Returns the revision that the pod should have. It is undefined if the controller has not seen the last change yet, or
 * if a partition keeps the pod out of the rollout.
 */
const findWantedRevision = (pod: V1Pod, { metadata, spec, status }: V1StatefulSet): string | undefined => {
  const firstUpdatedOrdinal = (spec?.ordinals?.start ?? 0) + (spec?.updateStrategy?.rollingUpdate?.partition ?? 0)
  const isIncluded =
    status?.observedGeneration === metadata?.generation && parsePodOrdinal(getPodName(pod)) >= firstUpdatedOrdinal
  return isIncluded ? status?.updateRevision : undefined
}

/**
 * Returns whether the pod passes a readiness probe. A pod without one does not count, because it is ready whenever it
 * runs.
 */
const passesProbe = (pod: V1Pod): boolean => isPodReady(pod) && getMainContainer(pod)?.readinessProbe !== undefined

/** Returns whether a failing pod is on the `new` or an `old` revision. Returns null if kdr sees no failure. */
const findFailingRevision = ({ pod, statefulSet }: StatefulSetPod, now: Instant): NodeRollout['revision'] | null => {
  if (pod === null || statefulSet === null || pod.metadata?.deletionTimestamp !== undefined) return null
  const wanted = findWantedRevision(pod, statefulSet)
  if (wanted === undefined || passesProbe(pod)) return null
  const revision = getPodRevision(pod) === wanted ? 'new' : 'old'
  // After a single exit, an old pod may well start again, and its template may be the better one.
  const hasFailed = revision === 'new' || (getMainContainerStatus(pod)?.restartCount ?? 0) > 0
  return findRolloutObstacle(pod, statefulSet) !== null || (hasFailed && findEarlyExit(pod, now) !== null)
    ? revision
    : null
}

export const isStuckOnOldRevision = (entry: StatefulSetPod): boolean => findFailingRevision(entry, Date.now()) === 'old'

/**
 * Returns whether a rollout is unfinished. Under OnDelete, `currentRevision` may never catch up, so only the pods
 * count.
 */
const isRollingOut = ({ metadata, spec, status }: V1StatefulSet, pods: readonly V1Pod[]): boolean =>
  (spec?.updateStrategy?.type !== 'OnDelete' && status?.currentRevision !== status?.updateRevision) ||
  pods.some(
    (pod) => getControllerRef(pod.metadata)?.uid === metadata?.uid && getPodRevision(pod) !== status?.updateRevision,
  )

interface RolloutContext {
  readonly pods: readonly V1Pod[]
  readonly client: ClientTarget
  readonly scope: KubectlScope
  readonly now: Instant
}

/** Returns how the user rolls the StatefulSet back: through the tool that manages it, or else with Helm or kubectl. */
const formatRollback = (
  { metadata }: V1StatefulSet,
  { client, scope }: RolloutContext,
): Pick<NodeRollout, 'command' | 'history'> => {
  const tool = detectManagingTool([toOwnerChainLink('StatefulSet', metadata)], scope)
  if (tool?.reconciles === 'restart') return { command: `undo the last change to the resource of ${tool.name}` }
  if (tool !== null && !tool.isPassive) return { command: tool.instead }

  const release = metadata?.annotations?.[HELM_RELEASE_ANNOTATION]
  if (release === undefined) return { command: shellLine(scope.kubectl(`rollout undo statefulset/${metadata?.name}`)) }

  // The command asks for a revision. Without one, Helm goes back exactly one release, even if that has failed too.
  const namespace = metadata?.annotations?.['meta.helm.sh/release-namespace'] ?? client.namespace
  const target = toCommandTarget({ ...client, namespace })
  return {
    history: formatHelm(target, `history ${shellQuote(release)}`),
    command: shellLine(formatHelm(target, `rollback ${shellQuote(release)} REVISION`)),
  }
}

const mapVariables = (pod: V1Pod): ReadonlyMap<string, string> =>
  new Map(getMainContainer(pod)?.env?.map(({ name, ...source }) => [name, JSON.stringify(source)]))

/** Finds a pod of the same StatefulSet that has another revision. */
export const findEarlierPod = ({ pod, statefulSet }: StatefulSetPod, pods: readonly V1Pod[]): V1Pod | undefined =>
  pods.find(
    (other) =>
      pod !== null &&
      getControllerRef(other.metadata)?.uid === statefulSet?.metadata?.uid &&
      getPodRevision(other) !== getPodRevision(pod),
  )

/** Compares the pod with one of another revision. Only names are returned, because values may be secrets. */
const listChangedVariables = (pod: V1Pod, earlier: V1Pod | undefined): readonly string[] => {
  if (earlier === undefined) return []
  const [before, after] = [mapVariables(earlier), mapVariables(pod)]
  return unique([...after.keys(), ...before.keys()]).filter((name) => before.get(name) !== after.get(name))
}

/** Reports a pod that fails on an old revision, or on the new one of an unfinished rollout. Otherwise returns null. */
export const findPodRollout = (entry: StatefulSetPod, context: RolloutContext): NodeRollout | null => {
  const { pod, statefulSet } = entry
  const revision = findFailingRevision(entry, context.now)
  if (pod === null || statefulSet === null || revision === null) return null
  const failure = { revision, obstacle: findRolloutObstacle(pod, statefulSet) }
  if (revision === 'old')
    return { ...failure, command: shellLine(context.scope.kubectl(`delete pod ${getPodName(pod)}`)) }
  if (!isRollingOut(statefulSet, context.pods)) return null
  const changedVariables = listChangedVariables(pod, findEarlierPod(entry, context.pods))
  return { ...failure, ...formatRollback(statefulSet, context), changedVariables }
}

/**
 * Reports a finished rollout as a possible cause of a failing pod. Without a readiness probe, even a bad rollout
 * finishes. kdr may not read the older revisions, so it knows only that the StatefulSet has changed at some time.
 */
export const findFinishedRollout = (entry: StatefulSetPod, context: RolloutContext): NodeRollout | null => {
  const { pod, statefulSet } = entry
  if (pod === null || statefulSet === null || findFailingRevision(entry, context.now) !== 'new') return null
  // A StatefulSet of generation 1 has never been changed.
  if (isRollingOut(statefulSet, context.pods) || statefulSet.metadata?.generation === 1) return null
  return { revision: 'new', obstacle: findRolloutObstacle(pod, statefulSet), ...formatRollback(statefulSet, context) }
}
