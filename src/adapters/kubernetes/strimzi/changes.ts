// Finds the changes of a Kafka resource and its node pools that have not reached a node's pod yet.
import type { V1Pod } from '@kubernetes/client-node'
import type { NodeOperator } from '../../../model/node.ts'
import type { StrimziNode } from './pod-sets.ts'
import type { StrimziResource } from './resources.ts'

const countUnobservedChanges = ({ metadata: { generation = 0 }, status }: StrimziResource): number =>
  generation - (status?.observedGeneration ?? generation)

/**
 * Strimzi writes the status of a Kafka only when a reconciliation ends. So one unobserved change may be the very one
 * that has broken the pod. It is a later one only if the pod is older than that status.
 */
const hasChangedSincePod = (kafka: StrimziResource, pod: V1Pod): boolean => {
  const count = countUnobservedChanges(kafka)
  const createdAt = new Date(pod.metadata?.creationTimestamp ?? Number.NaN).getTime()
  const isOlderThanStatus = (kafka.status?.conditions ?? []).some(
    ({ lastTransitionTime = '' }) => createdAt <= Date.parse(lastTransitionTime),
  )
  return count > 1 || (count === 1 && isOlderThanStatus)
}

/** Strimzi writes the status of a node pool before it restarts any pod (`KafkaReconciler.reconcile`). */
const findChangedResource = ({ kafka, pool }: StrimziNode, pod: V1Pod): string | null => {
  if (pool !== undefined && countUnobservedChanges(pool) > 0) return `KafkaNodePool ${pool.metadata.name}`
  return kafka !== undefined && hasChangedSincePod(kafka, pod) ? `Kafka ${kafka.metadata.name}` : null
}

/**
 * Whether Strimzi will restart the pod for its new definition. Since Strimzi 1.0, CPU and memory have a revision of
 * their own. With in-place resizing, a running pod gets them without a restart (`InPlacePodResizingUtils`).
 */
const awaitsRollingUpdate = ({ template, podSet }: StrimziNode, pod: V1Pod): boolean => {
  const differs = (key: string) => pod.metadata?.annotations?.[key] !== template.metadata?.annotations?.[key]
  const resizesInPlace =
    podSet?.metadata.annotations?.['strimzi.io/in-place-resizing'] === 'true' && pod.status?.phase === 'Running'
  return differs('strimzi.io/revision') || (differs('strimzi.io/resource-revision') && !resizesInPlace)
}

export const describePendingChanges = (
  node: StrimziNode,
  pod: V1Pod | null,
): Pick<NodeOperator, 'unappliedChange' | 'awaitsRestart'> => {
  if (pod === null) return {}
  const unappliedChange = findChangedResource(node, pod)
  return {
    ...(unappliedChange !== null && { unappliedChange }),
    ...(node.listing === 'listed' && awaitsRollingUpdate(node, pod) && { awaitsRestart: true }),
  }
}
