// Keeps kdr from deleting data by a scale-down. A StatefulSet with `whenScaled: Delete` deletes the volume claims of
// the pods that a scale-down removes (KEP-1847).
import type { V1StatefulSet } from '@kubernetes/client-node'
import { KdrError } from '../../errors.ts'
import { formatKeepClaimsArguments } from '../../model/stop-pods.ts'
import type { KubeClient } from './client.ts'
import { formatClientKubectl } from './kubectl-commands.ts'

/** The pods that a workload should have after a change. If `first` is omitted, its lowest ordinal stays the same. */
export interface DesiredPodRange {
  readonly first?: number
  readonly replicas: number
}

export const deletesClaimsWhenScaled = ({ spec }: V1StatefulSet): boolean =>
  spec?.persistentVolumeClaimRetentionPolicy?.whenScaled === 'Delete' && (spec.volumeClaimTemplates ?? []).length > 0

export const formatRetainCommand = (client: KubeClient, name: string): string =>
  formatClientKubectl(client, formatKeepClaimsArguments(name))

/** Throws the refusal `deletes-claims` if scaling the StatefulSet to `desired` would delete volume claims. */
export const refuseClaimDeletion = (client: KubeClient, statefulSet: V1StatefulSet, desired: DesiredPodRange): void => {
  const [currentFirst, currentReplicas] = [statefulSet.spec?.ordinals?.start ?? 0, statefulSet.spec?.replicas ?? 1]
  const { first = currentFirst, replicas } = desired
  const removesPods = currentReplicas > 0 && (first > currentFirst || first + replicas < currentFirst + currentReplicas)
  if (!removesPods || !deletesClaimsWhenScaled(statefulSet)) return
  const name = statefulSet.metadata?.name ?? ''
  throw new KdrError(
    `kdr does not scale StatefulSet ${name} down: that would delete its volume claims and their data`,
    {
      code: 'deletes-claims',
      exit: 'refused',
      hint: formatRetainCommand(client, name),
    },
  )
}
