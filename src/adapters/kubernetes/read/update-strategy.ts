// A repair by hand sets a StatefulSet's update strategy to OnDelete, so that it restarts only the broken pod. A rolling
// update would begin at the highest ordinal, and so could take down a healthy pod while the broken one is still down.
// An annotation keeps the former strategy, which also tells kdr's change from a team's own choice.
import type { V1StatefulSet, V1StatefulSetUpdateStrategy } from '@kubernetes/client-node'
import { shellQuote } from '../../../model/escaping.ts'
import type { ClusterNode } from '../../../model/node.ts'
import type { KubectlFormatter } from '../kubectl-commands.ts'
import { getLastApplied } from '../objects.ts'

/** Its value is the partition of the former rolling update. */
const FORMER_PARTITION_ANNOTATION = 'kdr.dev/rolling-update-partition'

export const isOnDelete = ({ spec }: V1StatefulSet): boolean => spec?.updateStrategy?.type === 'OnDelete'

/** Builds the patch that changes the template, and lets Kubernetes restart no pod for it. */
export const buildPatchWithoutRollout = (statefulSet: V1StatefulSet, template: object): object => {
  if (isOnDelete(statefulSet)) return { spec: { template } }
  const partition = `${statefulSet.spec?.updateStrategy?.rollingUpdate?.partition ?? 0}`
  return {
    metadata: { annotations: { [FORMER_PARTITION_ANNOTATION]: partition } },
    spec: { updateStrategy: { type: 'OnDelete', rollingUpdate: null }, template },
  }
}

/**
 * Returns the command that takes OnDelete back. The manifest of the last `kubectl apply` says best what the team wants,
 * and also shows the advice of older releases, which left no annotation. There is no command while a pod is outdated,
 * because Kubernetes would restart such pods without waiting for their replicas.
 */
export const findLeftUpdateStrategy = (
  statefulSet: V1StatefulSet | null,
  kubectl: KubectlFormatter,
): Pick<ClusterNode, 'leftOnDelete'> => {
  if (statefulSet === null || !isOnDelete(statefulSet)) return {}
  const { name = '', annotations } = statefulSet.metadata ?? {}
  const manifest: V1StatefulSet | null = getLastApplied(statefulSet)
  const noted = annotations?.[FORMER_PARTITION_ANNOTATION]
  if (manifest === null ? noted === undefined : isOnDelete(manifest)) return {}

  const { replicas = 0, updatedReplicas = 0 } = statefulSet.status ?? {}
  if (updatedReplicas < replicas) return { leftOnDelete: { statefulSet: name, command: null } }

  const rollingUpdate = manifest?.spec?.updateStrategy?.rollingUpdate ?? { partition: Number(noted) || 0 }
  const updateStrategy: V1StatefulSetUpdateStrategy = { type: 'RollingUpdate', rollingUpdate }
  const patch = {
    ...(noted !== undefined && { metadata: { annotations: { [FORMER_PARTITION_ANNOTATION]: null } } }),
    spec: { updateStrategy },
  }
  const command = kubectl(`patch statefulset ${shellQuote(name)} -p ${shellQuote(JSON.stringify(patch))}`)
  return { leftOnDelete: { statefulSet: name, command } }
}
