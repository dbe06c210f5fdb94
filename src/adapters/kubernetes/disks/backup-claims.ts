// Finds the volume claims that have the backups, where the store is a folder.
import type { V1Pod } from '@kubernetes/client-node'
import type { ClaimedVolume } from '../../../model/volume-deletion.ts'
import type { KubeClient } from '../client.ts'
import { listResources } from '../resources.ts'

/** The names that `kdr readiness install` gives such a claim. */
const BACKUP_CLAIM_PATTERN = /^kdr(?:-.+)?-backups$/

/** A claim that the operator has named with `--claim` shows only in the pods of kdr that mount it. */
export const isBackupClaim = (name: string, pods: readonly V1Pod[]): boolean =>
  BACKUP_CLAIM_PATTERN.test(name) ||
  pods.some(
    ({ metadata, spec }) =>
      metadata?.labels?.['app.kubernetes.io/name'] === 'kdr' &&
      spec?.volumes?.some((each) => each.name === 'backups' && each.persistentVolumeClaim?.claimName === name),
  )

/** Lists the bound volumes with backups. With `--own-namespace`, the claim is elsewhere, and named after Kafka's. */
export const listBackupVolumes = async (client: KubeClient, signal: AbortSignal): Promise<readonly ClaimedVolume[]> => {
  const [volumes, pods] = await Promise.all([
    listResources(client, 'persistentvolumes', signal),
    listResources(client, 'pods', signal),
  ])
  return volumes.flatMap(({ metadata, spec, status }) => {
    const { name: claim = '', namespace } = spec?.claimRef ?? {}
    const isOurs =
      namespace === client.namespace ? isBackupClaim(claim, pods) : claim === `kdr-${client.namespace}-backups`
    return isOurs && status?.phase === 'Bound'
      ? [{ claim, volume: metadata?.name ?? '', reclaim: spec?.persistentVolumeReclaimPolicy ?? null }]
      : []
  })
}
