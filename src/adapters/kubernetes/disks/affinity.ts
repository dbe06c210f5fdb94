// Where a pod of kdr may run that is the first to mount a new volume claim: that decides the place of a local or zonal
// volume. The node's own anti-affinity sees no pod of a stopped workload, so all new volumes could land on one
// Kubernetes node, where only one of the pods may run.
import type { V1Affinity, V1NodeSelectorRequirement } from '@kubernetes/client-node'
import { compact, unique } from '../../../collections.ts'
import { valueOr } from '../../../model/known.ts'
import { type ExpectedPod, getPodTemplate, isStatefulSetClaim, matchesObjectSelector } from '../read/roster.ts'
import type { KubeSnapshot } from '../read/snapshot.ts'
import { findByName } from '../resources.ts'
import { isPoolClaim } from '../strimzi/pod-sets.ts'
import { findVolumeKubeNode, listDataMounts } from './volumes.ts'

const SELECTED_NODE_ANNOTATION = 'volume.kubernetes.io/selected-node'
const SPREAD_KEYS = ['kubernetes.io/hostname', 'topology.kubernetes.io/zone']

const isWorkloadClaim = ({ statefulSet, strimzi }: ExpectedPod, claim: string): boolean =>
  strimzi === undefined ? statefulSet !== null && isStatefulSetClaim(statefulSet, claim) : isPoolClaim(strimzi, claim)

/** The node's own affinity, and away from the volumes of the other pods. undefined: its volumes have their place. */
export const buildNewVolumeAffinity = (entry: ExpectedPod, snapshot: KubeSnapshot): V1Affinity | undefined => {
  const own = compact(listDataMounts(entry).map(({ claim }) => claim))
  if (own.every((name) => findByName(snapshot.claims, name)?.spec?.volumeName)) return undefined
  const taken = valueOr(snapshot.claims, []).flatMap(({ metadata: { name = '', annotations } = {}, spec }) => {
    if (own.includes(name) || !isWorkloadClaim(entry, name)) return []
    const pinned = findVolumeKubeNode(findByName(snapshot.volumes, spec?.volumeName), snapshot)
    return findByName(snapshot.nodes, pinned ?? annotations?.[SELECTED_NODE_ANNOTATION]) ?? []
  })
  const avoid = (key: string): V1NodeSelectorRequirement[] => {
    const values = unique(compact(taken.map(({ metadata }) => metadata?.labels?.[key])))
    return values.length === 0 ? [] : [{ key, operator: 'NotIn', values }]
  }
  const { metadata, spec } = getPodTemplate(entry) ?? {}
  const { nodeAffinity, podAntiAffinity } = spec?.affinity ?? {}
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
