// How large a volume claim is, and whether it can grow: that depends on its StorageClass, and on who sets its size.
import type { V1PersistentVolumeClaim } from '@kubernetes/client-node'
import { KdrError } from '../../../errors.ts'
import { shellWord } from '../../../model/shell-word.ts'
import type { ClaimSize } from '../../../ports/disks.ts'
import type { KubeClient } from '../client.ts'
import { readObject } from '../objects.ts'
import { claimName } from '../read/roster.ts'

const UNITS: Readonly<Record<string, number>> = {
  '': 1,
  k: 1e3,
  M: 1e6,
  G: 1e9,
  T: 1e12,
  P: 1e15,
  Ki: 2 ** 10,
  Mi: 2 ** 20,
  Gi: 2 ** 30,
  Ti: 2 ** 40,
  Pi: 2 ** 50,
}

/** `10Gi`, `1500M`, `1e9`; null: no such quantity. */
export const bytesOf = (quantity: string): number | null => {
  const [, count, unit = ''] = /^(\d+(?:\.\d+)?(?:e\d+)?)([kMGTP]i?|Ki)?$/.exec(quantity) ?? []
  const factor = UNITS[unit]
  return count === undefined || factor === undefined ? null : Number(count) * factor
}

/** Throws `claim-unreadable`. */
const bytesIn = (quantity: string | undefined, claim: string): number => {
  const bytes = bytesOf(quantity ?? '')
  if (bytes !== null) return bytes
  throw new KdrError(`volume claim ${claim} has no size that kdr can read: ${quantity ?? 'none'}`, { code: 'claim-unreadable' })
}

/** Uses `list`, which kdr may do anyway. Throws `not-found`. */
export const readClaim = async (client: KubeClient, name: string, signal: AbortSignal): Promise<V1PersistentVolumeClaim> => {
  const { core, namespace } = client
  const { items } = await client.call(signal, { verb: 'list', resource: 'persistentvolumeclaims' }, (options) =>
    core.listNamespacedPersistentVolumeClaim({ namespace, fieldSelector: `metadata.name=${name}` }, options),
  )
  const claim = items.find(({ metadata }) => metadata?.name === name)
  if (claim === undefined) throw new KdrError(`there is no volume claim ${name}`, { code: 'not-found' })
  return claim
}

/** The volume is larger already. Its file system grows when a pod mounts it. */
const followsWithPod = ({ status }: V1PersistentVolumeClaim): boolean =>
  status?.conditions?.some(({ type, status: holds }) => type === 'FileSystemResizePending' && holds === 'True') === true

export const sizeOf = (claim: V1PersistentVolumeClaim): Pick<ClaimSize, 'claim' | 'bytes' | 'wanted' | 'pending'> => {
  const name = claim.metadata?.name ?? ''
  const wanted = bytesIn(claim.spec?.resources?.requests?.['storage'], name)
  const pending = followsWithPod(claim)
  return { claim: name, wanted, pending, bytes: pending ? wanted : bytesIn(claim.status?.capacity?.['storage'], name) }
}

/** Strimzi grows its claims itself, by the size in its own resource. */
const byStrimzi = ({ metadata }: V1PersistentVolumeClaim, namespace: string): string | null => {
  const { 'strimzi.io/cluster': cluster, 'strimzi.io/pool-name': pool } = metadata?.labels ?? {}
  if (cluster === undefined) return null
  const of = pool === undefined ? `kafka ${shellWord(cluster)}` : `kafkanodepool ${shellWord(pool)}`
  return `Strimzi sets its size and grows it: raise storage.size with kubectl -n ${shellWord(namespace)} edit ${of}`
}

interface StorageClass {
  readonly allowVolumeExpansion?: boolean
}

const byClass = async (client: KubeClient, { spec }: V1PersistentVolumeClaim, signal: AbortSignal): Promise<string | null> => {
  const name = spec?.storageClassName ?? ''
  if (name === '') return 'it has no StorageClass'
  const found = await readObject<StorageClass>(client, { apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata: { name } }, signal)
  if (found.allowVolumeExpansion === true) return null
  const allow = `kubectl patch storageclass ${shellWord(name)} -p '{"allowVolumeExpansion":true}'`
  return `StorageClass ${name} does not allow volume expansion. If its driver can grow volumes, allow it: ${allow}`
}

/** Only the claim grows. The template cannot be changed, so it keeps the old size. */
const setOf = async (client: KubeClient, name: string, signal: AbortSignal): Promise<string | null> => {
  const { apps, namespace } = client
  const { items } = await client.call(signal, { verb: 'list', resource: 'statefulsets.apps' }, (options) =>
    apps.listNamespacedStatefulSet({ namespace }, options),
  )
  const ordinal = Number(name.slice(name.lastIndexOf('-') + 1))
  const made = items.find(({ metadata, spec }) =>
    spec?.volumeClaimTemplates?.some((template) => claimName(template.metadata?.name ?? '', metadata?.name ?? '', ordinal) === name),
  )
  return made?.metadata?.name ?? null
}

/** Throws `not-found`, `claim-unreadable`, and what the API refuses. */
export const claimSize = async (client: KubeClient, name: string, signal: AbortSignal): Promise<ClaimSize> => {
  const claim = await readClaim(client, name, signal)
  const fixed = byStrimzi(claim, client.namespace) ?? (await byClass(client, claim, signal))
  return { ...sizeOf(claim), fixed, set: await setOf(client, name, signal) }
}
