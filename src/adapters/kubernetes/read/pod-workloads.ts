// Names the workload that a pod belongs to, and finds the workloads behind the IP addresses of Kafka's clients.
import type { V1Pod } from '@kubernetes/client-node'
import { mapConcurrently } from '../../../ports/async.ts'
import type { KubeClient } from '../client.ts'
import { getControllerRef } from '../resources.ts'
import { STRIMZI_CLUSTER_LABEL } from '../strimzi/resources.ts'
import { createNamespaceLister, findClosedNamespaces, PARALLEL_SEARCH_REQUESTS } from './all-namespaces.ts'

/** An object that runs pods, or a pod without an owner. `kind` is in lower case, as kubectl takes it. */
export interface WorkloadRef {
  readonly namespace: string
  readonly kind: string
  readonly name: string
}

/** Returns the name as `applications` takes it: `deployment/billing`, after its namespace unless that is `own`. */
export const formatWorkloadRef = ({ namespace, kind, name }: WorkloadRef, own: string): string =>
  `${namespace === own ? '' : `${namespace}/`}${kind}/${name}`

/** The labels whose value ends the name of a ReplicaSet, by the kind of its owner. A Rollout is Argo's. */
const HASH_LABELS = { deployment: 'pod-template-hash', rollout: 'rollouts-pod-template-hash' }

/** Returns the workload of a pod by the pod alone, because kdr may not be allowed to read its owners. */
export const toWorkloadOfPod = ({ metadata }: V1Pod): WorkloadRef => {
  const { namespace = '', name = '', labels = {} } = metadata ?? {}
  const owner = getControllerRef(metadata)
  if (owner === undefined || owner.kind === 'Node') return { namespace, kind: 'pod', name }

  const [strimziKind, strimziName] = [labels['strimzi.io/kind'], labels[STRIMZI_CLUSTER_LABEL]]
  if (owner.kind === 'StrimziPodSet' && strimziKind !== undefined && strimziName !== undefined)
    return { namespace, kind: strimziKind.toLowerCase(), name: strimziName }
  for (const [kind, label] of Object.entries(HASH_LABELS)) {
    const suffix = `-${labels[label]}`
    if (owner.kind === 'ReplicaSet' && owner.name.endsWith(suffix))
      return { namespace, kind, name: owner.name.slice(0, -suffix.length) }
  }
  return { namespace, kind: owner.kind.toLowerCase(), name: owner.name }
}

/** A pod that has ended keeps its IP address in its status, although another pod may have it by now. */
export const UNENDED_PODS = 'status.phase!=Succeeded,status.phase!=Failed'

/**
 * Returns the workload behind each address that exactly one pod has. A pod with `hostNetwork` does not count: it shares
 * the address of its Kubernetes node with everything else that connects from there. It never rejects.
 */
export const findWorkloadsByAddress = async (
  client: KubeClient,
  knownNamespaces: readonly string[],
  addresses: readonly string[],
  deadline: AbortSignal,
): Promise<ReadonlyMap<string, string>> => {
  const list = createNamespaceLister(client, knownNamespaces, deadline)
  const keep = (pod: V1Pod) =>
    pod.spec?.hostNetwork ? [] : [formatWorkloadRef(toWorkloadOfPod(pod), client.namespace)]
  // The first address shows which namespaces refuse, and the others do not ask them again.
  let closed: Promise<ReadonlySet<string>> | undefined
  const found = await mapConcurrently(addresses, PARALLEL_SEARCH_REQUESTS, async (address) => {
    const listing = list({ resource: 'pods', fieldSelector: `status.podIP=${address},${UNENDED_PODS}`, keep }, closed)
    closed ??= listing.then((first) => findClosedNamespaces([first]))
    const [workload, ...others] = (await listing).items
    return workload === undefined || others.length > 0 ? [] : [[address, workload] as const]
  })
  return new Map(found.flat())
}
