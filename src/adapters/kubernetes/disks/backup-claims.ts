// Finds the volume claims that have the backups, where the store is a folder.
import type { V1PersistentVolume, V1Pod } from '@kubernetes/client-node'
import { nameCommand } from '../../../model/kdr-command.ts'
import { type BackupVolume, type ClaimedVolume, formatRetainArguments } from '../../../model/volume-deletion.ts'
import type { KubeClient } from '../client.ts'
import { type ClientTarget, createKubectlFormatter, toCommandTarget } from '../kubectl-commands.ts'
import { getKeptClaimName, getVolumeCreationTime, willStay } from '../read/missing-sets.ts'
import { formatBindCommand } from '../rebuild/deploy.ts'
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

const isOlder = (one: V1PersistentVolume, other: V1PersistentVolume): boolean =>
  (getVolumeCreationTime(one) ?? 0) <= (getVolumeCreationTime(other) ?? 0)

/** Says how the claim gets its released volume again. `successor` is the volume that the claim has by now. */
const adviseGivingBack = (
  client: ClientTarget,
  { claim, volume }: ClaimedVolume,
  namespace: string,
  successor?: string,
) => {
  const apply = `the output of ${nameCommand('readiness install')} again`
  const free = formatBindCommand(client, [volume])
  if (successor === undefined)
    return { text: `before you apply ${apply}, free the volume for that claim`, command: free }

  const kubectl = createKubectlFormatter({ ...toCommandTarget(client), namespace })
  return {
    text:
      `the claim has ${successor} now. Delete the old volume if you no longer need those backups. ` +
      'To go back to it, run this command, which keeps both volumes and deletes the claim. ' +
      `Then delete the pods that mount the claim, and apply ${apply}`,
    command: [
      kubectl(formatRetainArguments([successor]), 'cluster'),
      free,
      kubectl(`delete pvc ${claim} --wait=false`),
    ].join(' && '),
  }
}

/**
 * Selects the volumes with backups: the bound ones, and the released ones that are kept. With `--own-namespace`, the
 * claim is elsewhere, and named after Kafka's.
 */
export const selectBackupVolumes = (
  client: ClientTarget,
  volumes: readonly V1PersistentVolume[],
  pods: readonly V1Pod[],
): readonly BackupVolume[] =>
  volumes.flatMap((each): BackupVolume[] => {
    const { metadata, spec, status } = each
    const { name: claim = '', namespace = '' } = spec?.claimRef ?? {}
    const isOurs =
      namespace === client.namespace ? isBackupClaim(claim, pods) : claim === `kdr-${client.namespace}-backups`
    if (!isOurs) return []
    const found = { claim, volume: metadata?.name ?? '', reclaim: spec?.persistentVolumeReclaimPolicy ?? null }
    if (status?.phase === 'Bound') return [found]
    if (status?.phase !== 'Released' || !willStay(each)) return []

    const successor = volumes.find(
      (other) =>
        other.status?.phase === 'Bound' &&
        other.spec?.claimRef?.namespace === namespace &&
        getKeptClaimName(other) === claim,
    )
    // The claim has gone back to an older volume on purpose.
    if (successor !== undefined && !isOlder(each, successor)) return []
    return [{ ...found, giveBack: adviseGivingBack(client, found, namespace, successor?.metadata?.name) }]
  })

export const listBackupVolumes = async (client: KubeClient, signal: AbortSignal): Promise<readonly BackupVolume[]> => {
  const [volumes, pods] = await Promise.all([
    listResources(client, 'persistentvolumes', signal),
    listResources(client, 'pods', signal),
  ])
  return selectBackupVolumes(client, volumes, pods)
}
