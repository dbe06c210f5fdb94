// Deletes one volume claim, exactly as kdr has read it.
import type { V1PersistentVolumeClaim } from '@kubernetes/client-node'
import { pick } from '../../../collections.ts'
import { KdrError } from '../../../errors.ts'
import { poll } from '../../../ports/retry.ts'
import { minutes } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import { nullIfNotFound } from '../objects.ts'
import { listResources } from '../resources.ts'

const CLAIM_POLL_INTERVAL_MS = 300

/**
 * Deletes the claim, and waits until it is gone. Throws `conflict` if it has changed, and `not-removed` on a timeout.
 */
export const deleteVolumeClaim = async (
  client: KubeClient,
  { metadata = {} }: V1PersistentVolumeClaim,
  signal: AbortSignal,
): Promise<void> => {
  const { name = '', uid } = metadata
  const body = { preconditions: pick(metadata, ['uid', 'resourceVersion']) }
  await nullIfNotFound(
    client.call(signal, { verb: 'delete', resource: 'persistentvolumeclaims', name }, (options) =>
      client.core.deleteNamespacedPersistentVolumeClaim({ name, namespace: client.namespace, body }, options),
    ),
  )

  const isGone = async (): Promise<boolean> => {
    const [current] = await listResources(client, 'persistentvolumeclaims', signal, {
      fieldSelector: `metadata.name=${name}`,
    })
    return current?.metadata?.uid !== uid
  }

  if (await poll(systemClock, isGone, { until: Boolean, every: CLAIM_POLL_INTERVAL_MS, timeout: minutes(2), signal }))
    return
  throw new KdrError(`volume claim ${name} still exists 2 min after kdr deleted it`, {
    code: 'not-removed',
    hint: `${formatClientKubectl(client, `describe pvc ${name}`)} shows which pod or finalizer keeps it`,
  })
}
