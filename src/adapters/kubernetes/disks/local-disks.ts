// Finds the Kubernetes node on whose own disks a node keeps its data, and whether an autoscaler would spare it.
import type { V1Node } from '@kubernetes/client-node'
import { AUTOSCALER_ANNOTATIONS } from '../../../model/local-volumes.ts'
import { type ClusterNode, type NodeVolume, STRANDED_PHASE } from '../../../model/node.ts'
import type { ExpectedPod } from '../read/roster.ts'
import type { KubeSnapshot } from '../read/snapshot.ts'
import { findByName } from '../resources.ts'

/** Karpenter gives its Kubernetes nodes one of these labels. The second is that of its alpha versions. */
const KARPENTER_LABELS = ['karpenter.sh/nodepool', 'karpenter.sh/provisioner-name']

/** No label shows the Cluster Autoscaler, so it may manage any Kubernetes node that is not Karpenter's. */
const isSparedByAutoscaler = ({ metadata }: V1Node): boolean => {
  const isOfKarpenter = KARPENTER_LABELS.some((label) => metadata?.labels?.[label] !== undefined)
  return metadata?.annotations?.[AUTOSCALER_ANNOTATIONS[isOfKarpenter ? 'karpenter' : 'clusterAutoscaler']] === 'true'
}

const findVolumeMachine = ({ pod }: ExpectedPod, { name, backing }: NodeVolume): string | null => {
  if (backing !== null) return backing.phase === STRANDED_PHASE ? null : backing.node
  const isHostPath = pod?.spec?.volumes?.some((each) => each.name === name && each.hostPath !== undefined)
  return isHostPath ? (pod?.spec?.nodeName ?? null) : null
}

export const findLocalDisks = (
  entry: ExpectedPod,
  volumes: readonly NodeVolume[],
  { nodes }: KubeSnapshot,
): Pick<ClusterNode, 'localDisks'> => {
  const [machine] = volumes.flatMap((volume) => findVolumeMachine(entry, volume) ?? [])
  if (machine === undefined) return {}
  const kubeNode = findByName(nodes, machine)
  return { localDisks: { machine, isProtected: kubeNode !== undefined && isSparedByAutoscaler(kubeNode) } }
}
