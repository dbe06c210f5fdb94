// Decides where kdr's helper pod may run when it is the first pod to mount a new volume claim of a node. That choice
// fixes the place of a local or zonal volume.
//
// The node's own pod anti-affinity is not enough, because its workload is stopped and has no pods to avoid. All new
// volumes could then land on one Kubernetes node, on which only one of the real pods may run.
import type { V1Affinity, V1NodeSelectorRequirement } from '@kubernetes/client-node'
import { compact, unique } from '../../../collections.ts'
import { type ExpectedPod, getPodTemplate, isStatefulSetClaim, matchesObjectSelector } from '../read/roster.ts'
import type { KubeSnapshot } from '../read/snapshot.ts'
import { findByName, listVisibleObjects } from '../resources.ts'
import { isPoolClaim } from '../strimzi/pod-sets.ts'
import { findVolumeKubeNode, listDataMounts } from './volumes.ts'

const SELECTED_NODE_ANNOTATION = 'volume.kubernetes.io/selected-node'
const SPREAD_KEYS = ['kubernetes.io/hostname', 'topology.kubernetes.io/zone']

const isWorkloadClaim = ({ statefulSet, strimzi }: ExpectedPod, claim: string): boolean =>
  strimzi === undefined ? statefulSet !== null && isStatefulSetClaim(statefulSet, claim) : isPoolClaim(strimzi, claim)

/**
 * Returns the affinity of the node's pod, extended to avoid the Kubernetes nodes that have volumes of its sibling pods.
 * Returns undefined if all its claims already have volumes.
 */
export const buildNewVolumeAffinity = (entry: ExpectedPod, snapshot: KubeSnapshot): V1Affinity | undefined => {
  const ownClaims = compact(listDataMounts(entry).map(({ claim }) => claim))
  if (ownClaims.every((name) => findByName(snapshot.claims, name)?.spec?.volumeName)) return undefined

  const siblingKubeNodes = listVisibleObjects(snapshot.claims).flatMap(
    ({ metadata: { name = '', annotations } = {}, spec }) => {
      if (ownClaims.includes(name) || !isWorkloadClaim(entry, name)) return []
      const pinned = findVolumeKubeNode(findByName(snapshot.volumes, spec?.volumeName), snapshot)
      return findByName(snapshot.nodes, pinned ?? annotations?.[SELECTED_NODE_ANNOTATION]) ?? []
    },
  )

  const avoid = (key: string): V1NodeSelectorRequirement[] => {
    const values = unique(compact(siblingKubeNodes.map(({ metadata }) => metadata?.labels?.[key])))
    return values.length === 0 ? [] : [{ key, operator: 'NotIn', values }]
  }

  const { metadata, spec } = getPodTemplate(entry) ?? {}
  const { nodeAffinity, podAntiAffinity } = spec?.affinity ?? {}
  // Each required anti-affinity to the sibling pods becomes a rule to avoid the places that have their volumes.
  const required = (podAntiAffinity?.requiredDuringSchedulingIgnoredDuringExecution ?? [])
    .filter(({ labelSelector }) => matchesObjectSelector(labelSelector, metadata?.labels ?? {}))
    .flatMap(({ topologyKey }) => avoid(topologyKey))

  // Terms are alternatives, so each one gets the new requirements.
  const nodeSelectorTerms = (
    nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms ?? [{}]
  ).map((term) => ({ ...term, matchExpressions: [...(term.matchExpressions ?? []), ...required] }))

  return {
    ...spec?.affinity,
    nodeAffinity: {
      ...nodeAffinity,
      ...(required.length > 0 && { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } }),
      preferredDuringSchedulingIgnoredDuringExecution: [
        ...(nodeAffinity?.preferredDuringSchedulingIgnoredDuringExecution ?? []),
        ...SPREAD_KEYS.flatMap(avoid).map((each) => ({ weight: 100, preference: { matchExpressions: [each] } })),
      ],
    },
  }
}
