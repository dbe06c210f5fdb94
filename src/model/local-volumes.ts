// A local volume ends with its Kubernetes node, and a node autoscaler deletes a Kubernetes node that has no pods left.
// Karpenter does so at once by default. An annotation on a pod protects only while that pod exists, so this file asks
// for one on the Kubernetes node.
import { compact, joinTruncated, unique } from '../collections.ts'
import { advise, type Message, shellLine } from './advice.ts'
import { shellQuote } from './escaping.ts'
import { valueForDisplay } from './known.ts'
import { formatKubectlAt } from './location.ts'
import type { ClusterNode } from './node.ts'
import type { Survey } from './survey.ts'

/** With the value `true` on a Kubernetes node, each keeps its autoscaler from deleting that node when it is empty. */
export const AUTOSCALER_ANNOTATIONS = {
  karpenter: 'karpenter.sh/do-not-disrupt',
  clusterAutoscaler: 'cluster-autoscaler.kubernetes.io/scale-down-disabled',
} as const

/** Lists the Kubernetes nodes that have data of these nodes, and that kdr has not seen to be protected. */
export const listUnprotectedMachines = (nodes: readonly ClusterNode[]): readonly string[] =>
  unique(nodes.flatMap(({ localDisks }) => (localDisks?.isProtected === false ? [localDisks.machine] : [])))

/** Whether the node has a volume that kdr may not read, and that could therefore be local. */
export const hasUnreadVolume = ({ volumes }: ClusterNode): boolean =>
  volumes.some(({ backing }) => backing?.phase === 'Bound' && backing.reclaim === null)

export const formatProtectCommand = ({ target }: Survey, machines: readonly string[]): string => {
  const annotations = Object.values(AUTOSCALER_ANNOTATIONS).map((key) => `${key}=true`)
  return formatKubectlAt(target, ['annotate --overwrite node', ...machines.map(shellQuote), ...annotations].join(' '))
}

/**
 * Returns the warning for a question about removing the pods of these nodes. A volume that kdr cannot read counts only
 * if several pods go, because the other replicas cover the loss of one.
 */
export const warnOfAutoscaler = (now: Survey, names: readonly string[]): readonly Message[] => {
  const nodes = valueForDisplay(now.members, []).filter(({ name }) => names.includes(name))
  const joinNames = (some: readonly ClusterNode[]) => joinTruncated(some.map(({ name }) => name))
  const exposed = nodes.filter(({ localDisks }) => localDisks?.isProtected === false)
  const unread = now.target.platform === 'kubernetes' && nodes.length > 1 ? nodes.filter(hasUnreadVolume) : []
  const risk = 'a node autoscaler may delete a machine without pods, and the data with it'
  return compact([
    exposed.length > 0 && `the data of ${joinNames(exposed)} is on local volumes: ${risk}`,
    exposed.length > 0 &&
      advise`to prevent that, run this before you answer: ${shellLine(formatProtectCommand(now, listUnprotectedMachines(exposed)))}`,
    unread.length > 0 && `kdr cannot see whether the volumes of ${joinNames(unread)} are local. If they are, ${risk}`,
  ])
}
