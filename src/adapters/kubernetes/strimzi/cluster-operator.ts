// Finds Strimzi's Cluster Operator, describes what it does with a node, and restarts it. Only a restart ends a
// reconciliation that waits for a failing broker.
import type { V1Deployment, V1Pod } from '@kubernetes/client-node'
import { KdrError, onCode } from '../../../errors.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import type { NodeOperator } from '../../../model/node.ts'
import { poll } from '../../../ports/retry.ts'
import { formatDuration, minutes, seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import { toWorkloadRef } from '../objects.ts'
import { getPodName, isPodReady } from '../read/pods.ts'
import { listResources, listVisibleObjects, requestPodDeletion } from '../resources.ts'
import { scaleKubeWorkload } from '../workload-writes.ts'
import { findPausingRun, isPauseInEffect, isPauseRequested, PAUSE_ANNOTATION, PAUSED_BY_ANNOTATION } from './pause.ts'
import { isHeldDown, type StrimziNode, type StrimziSnapshot } from './pod-sets.ts'

const OPERATOR_SELECTOR = 'strimzi.io/kind=cluster-operator'
/** The labels of its Deployment: from Strimzi's manifests and chart, and from the Operator Lifecycle Manager. */
const DEPLOYMENT_SELECTORS = ['app=strimzi', 'olm.owner']
const OPERATOR_START_TIMEOUT_MS = minutes(4)

/** Returns whether a Deployment is a Cluster Operator that watches this namespace. An empty value or `*` means all. */
const watchesNamespace = ({ metadata, spec }: V1Deployment, namespace: string): boolean => {
  const { metadata: pod, spec: podSpec } = spec?.template ?? {}
  if (pod?.labels?.['strimzi.io/kind'] !== 'cluster-operator') return false
  const variable = podSpec?.containers.flatMap(({ env = [] }) => env).find(({ name }) => name === 'STRIMZI_NAMESPACE')
  const watched = variable?.value ?? pod.annotations?.['olm.targetNamespaces'] ?? metadata?.namespace ?? ''
  return watched.split(',').some((each) => ['', '*', namespace].includes(each.trim()))
}

const isOperatorScaledUp = ({ spec }: V1Deployment): boolean => spec?.replicas !== 0

/**
 * Finds the Deployments of the Cluster Operators that watch this namespace. It looks in `local`, the namespace's own
 * Deployments, and then in other namespaces if it may. One that is scaled to 0 counts only if there is no other,
 * because it may be an old version that kdr must not start.
 */
export const findClusterOperators = async (
  client: KubeClient,
  local: Known<readonly V1Deployment[]>,
  signal: AbortSignal,
): Promise<readonly V1Deployment[]> => {
  const selectWatching = (all: readonly V1Deployment[]) =>
    all.filter((each) => watchesNamespace(each, client.namespace))
  let operators = selectWatching(listVisibleObjects(local))
  for (const labelSelector of DEPLOYMENT_SELECTORS) {
    if (operators.some(isOperatorScaledUp)) break
    const listing = client.call(signal, { verb: 'list', resource: 'deployments.apps', namespace: null }, (options) =>
      client.apps.listDeploymentForAllNamespaces({ labelSelector }, options),
    )
    const listed = selectWatching((await listing.catch(onCode(null, 'forbidden')))?.items ?? [])
    if (operators.length === 0 || listed.some(isOperatorScaledUp)) operators = listed
  }
  return operators.some(isOperatorScaledUp) ? operators.filter(isOperatorScaledUp) : operators
}

export const isOperatorRunning = ({ operators }: StrimziSnapshot): Known<boolean> => {
  const [first] = operators
  if (first === undefined) return unknown('kdr does not find its Deployment', 'Deployments')
  // With several operators, kdr cannot tell which one manages this Kafka, or name the one that it would restart.
  if (operators.length > 1) return unknown(`${operators.length} of its Deployments watch this namespace`, 'Deployments')
  const isRunning = isOperatorScaledUp(first) && (first.status?.readyReplicas ?? 0) > 0
  return known(isRunning, `Deployment ${first.metadata?.name} in namespace ${first.metadata?.namespace}`)
}

/** Formats a kubectl command for a namespace, by default that of the Kafka cluster. */
export type NamespacedKubectl = (command: string, namespace?: string) => string

const formatRestartCommand = ({ operators: [operator] }: StrimziSnapshot, kubectl: NamespacedKubectl): string =>
  operator?.spec?.replicas === 0
    ? kubectl(`scale deployment ${operator.metadata?.name} --replicas=1`, operator.metadata?.namespace)
    : kubectl(`delete pod -l ${OPERATOR_SELECTOR}`, operator?.metadata?.namespace ?? 'NAMESPACE-OF-THE-OPERATOR')

/**
 * Describes the operator of a node and the commands that control it. Returns undefined if kdr cannot read enough of
 * Strimzi's resources to work with it.
 */
export const describeNodeOperator = (
  node: StrimziNode,
  strimzi: StrimziSnapshot,
  kubectl: NamespacedKubectl,
): NodeOperator | undefined => {
  const { kafka, listing } = node
  // A node is `unproven` if only a pod or a volume claim names it, so it may be left from an old scale-down.
  if (kafka === undefined || !strimzi.podSets.known || listing === 'unproven') return undefined

  const { name } = kafka.metadata
  // A node is held down if it is kept stopped. If kdr has `saved` its entry of the pod set, kdr can start it alone.
  // Otherwise only the end of the pause starts it, together with all other held nodes.
  const howHeld = listing === 'saved' ? 'alone' : 'together'

  return {
    name: 'Strimzi',
    resource: `Kafka ${name}`,
    pause: isPauseRequested(kafka) ? { run: findPausingRun(kafka), isConfirmed: isPauseInEffect(kafka) } : null,
    isRunning: isOperatorRunning(strimzi),
    heldDown: isHeldDown(node) ? howHeld : null,
    commands: {
      pause: kubectl(`annotate kafka ${name} --overwrite ${PAUSE_ANNOTATION}=true`),
      unpause: kubectl(`annotate kafka ${name} ${PAUSE_ANNOTATION}- ${PAUSED_BY_ANNOTATION}-`),
      restart: formatRestartCommand(strimzi, kubectl),
    },
  }
}

/**
 * Restarts the operator, and waits until a new pod of it is ready. Throws `start-failed`, and the API server's errors.
 */
export const restartClusterOperator = async (client: KubeClient, operator: V1Deployment, signal: AbortSignal) => {
  const { name, namespace = client.namespace } = operator.metadata ?? {}
  const operatorClient = { ...client, namespace }

  const listPods = async (): Promise<readonly V1Pod[]> =>
    (await listResources(operatorClient, 'pods', signal, { labelSelector: OPERATOR_SELECTOR })).filter((pod) =>
      getPodName(pod).startsWith(`${name}-`),
    )

  const oldPods = await listPods()
  if (operator.spec?.replicas === 0)
    await scaleKubeWorkload(operatorClient, toWorkloadRef('Deployment', operator), 1, signal)
  for (const pod of oldPods)
    await requestPodDeletion(operatorClient, getPodName(pod), {}, signal).catch(onCode(null, 'not-found'))

  const isOld = (pod: V1Pod) => oldPods.some(({ metadata }) => metadata?.uid === pod.metadata?.uid)
  const isReplaced = (pods: readonly V1Pod[]) => !pods.some(isOld) && pods.some(isPodReady)
  const schedule = { until: isReplaced, every: seconds(1), timeout: OPERATOR_START_TIMEOUT_MS, signal }
  if (isReplaced(await poll(systemClock, listPods, schedule))) return

  throw new KdrError(`Deployment ${name} has no ready pod after ${formatDuration(OPERATOR_START_TIMEOUT_MS)}`, {
    code: 'start-failed',
    hint: formatClientKubectl(operatorClient, `describe pod -l ${OPERATOR_SELECTOR}`),
  })
}
