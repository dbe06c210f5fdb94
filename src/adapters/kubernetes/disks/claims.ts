// Reads the size of volume claims, and grows them. Whether a claim can grow depends on its StorageClass, and on whether
// an operator such as Strimzi manages its size.

import type { V1PersistentVolumeClaim } from '@kubernetes/client-node'
import { KdrError, onCode } from '../../../errors.ts'
import { advise, kdr } from '../../../model/advice.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { valueForDisplay } from '../../../model/known.ts'
import type { VolumeClaimSize } from '../../../ports/platform.ts'
import { poll } from '../../../ports/retry.ts'
import { formatDuration, type Millis } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import { KDR_FIELD_MANAGER, type KubeClient } from '../client.ts'
import { releaseManagedFields } from '../field-managers.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import { type KubeManifest, readKubeObject } from '../objects.ts'
import { isStatefulSetClaim } from '../read/roster.ts'
import { listObjectEvents } from '../read/snapshot.ts'
import { listResourcePage } from '../resources.ts'
import { findClaimPool, raisePoolSize } from '../strimzi/pod-set-writes.ts'

const QUANTITY_UNITS: Readonly<Record<string, number>> = {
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

/** Parses a Kubernetes quantity such as `10Gi`, `1500M` or `1e9`. Returns null if the text is not one. */
export const parseKubeQuantity = (quantity: string): number | null => {
  const [, count, unit = ''] = /^(\d+(?:\.\d+)?(?:e\d+)?)([kMGTP]i?|Ki)?$/.exec(quantity) ?? []
  const factor = QUANTITY_UNITS[unit]
  return count === undefined || factor === undefined ? null : Number(count) * factor
}

/** Parses a claim's size. Throws `claim-unreadable` if it is missing or invalid. */
const parseClaimBytes = (quantity: string | undefined, claim: string): number => {
  const bytes = parseKubeQuantity(quantity ?? '')
  if (bytes !== null) return bytes
  throw new KdrError(`volume claim ${claim} has no size that kdr can read: ${quantity ?? 'none'}`, {
    code: 'claim-unreadable',
  })
}

/** Reads one volume claim. It uses `list`, so that kdr needs no further permission. Throws `not-found`. */
export const readVolumeClaim = async (
  client: KubeClient,
  name: string,
  signal: AbortSignal,
): Promise<V1PersistentVolumeClaim> => {
  const { items } = await listResourcePage(client, 'persistentvolumeclaims', signal, {
    fieldSelector: `metadata.name=${name}`,
  })
  const claim = items.find(({ metadata }) => metadata?.name === name)
  if (claim === undefined) throw new KdrError(`there is no volume claim ${name}`, { code: 'not-found' })
  return claim
}

/** Returns whether the volume has grown but its file system has not. That happens when a pod next mounts it. */
const isResizePending = ({ status }: V1PersistentVolumeClaim): boolean =>
  status?.conditions?.some((each) => each.type === 'FileSystemResizePending' && each.status === 'True') === true

/**
 * Returns the size that a claim requests (`wanted`) and the size that its volume has (`bytes`). If only the file system
 * has yet to grow (`pending`), the volume counts as grown, although the claim's status still shows the old size.
 */
export const getClaimSize = (
  claim: V1PersistentVolumeClaim,
): Pick<VolumeClaimSize, 'claim' | 'bytes' | 'wanted' | 'pending'> => {
  const name = claim.metadata?.name ?? ''
  const wanted = parseClaimBytes(claim.spec?.resources?.requests?.['storage'], name)
  const pending = isResizePending(claim)
  return {
    claim: name,
    wanted,
    pending,
    bytes: pending ? wanted : parseClaimBytes(claim.status?.capacity?.['storage'], name),
  }
}

/**
 * Returns why kdr must not grow a claim of Strimzi whose node pool it cannot read, or null for any other claim.
 * Strimzi's operator would set the old size again.
 */
const checkStrimziManaged = ({ metadata }: V1PersistentVolumeClaim, client: KubeClient): string | null => {
  const { 'strimzi.io/cluster': cluster, 'strimzi.io/pool-name': pool } = metadata?.labels ?? {}
  if (cluster === undefined) return null
  const resource = pool === undefined ? `kafka ${shellQuote(cluster)}` : `kafkanodepool ${shellQuote(pool)}`
  return (
    'Strimzi sets its size and grows it: ' +
    `raise storage.size with ${formatClientKubectl(client, `edit ${resource}`)}, ` +
    'then restart the pod of its Cluster Operator, which is stuck while a broker is down'
  )
}

interface KubeStorageClass {
  readonly allowVolumeExpansion?: boolean
}

/** Returns why the claim's StorageClass does not let it grow, or null if it does. */
const checkClassExpansion = async (
  client: KubeClient,
  { spec }: V1PersistentVolumeClaim,
  signal: AbortSignal,
): Promise<string | null> => {
  const name = spec?.storageClassName ?? ''
  if (name === '') return 'it has no StorageClass'
  const storageClass = await readKubeObject<KubeStorageClass>(
    client,
    { apiVersion: 'storage.k8s.io/v1', kind: 'StorageClass', metadata: { name } },
    signal,
  )
  if (storageClass.allowVolumeExpansion === true) return null
  const patch = `patch storageclass ${shellQuote(name)} -p '{"allowVolumeExpansion":true}'`
  const allow = formatClientKubectl(client, patch, 'cluster')
  return `StorageClass ${name} does not allow volume expansion. If its driver can grow volumes, allow it: ${allow}`
}

/** Returns the name of the claim's StatefulSet, or null. Its claim template is immutable, and so keeps the old size. */
const findClaimStatefulSet = async (client: KubeClient, name: string, signal: AbortSignal): Promise<string | null> => {
  const { items } = await listResourcePage(client, 'statefulsets.apps', signal)
  return items.find((statefulSet) => isStatefulSetClaim(statefulSet, name))?.metadata?.name ?? null
}

/**
 * Returns a claim's size. In the result, `fixed` says why kdr cannot grow it, and `set` names its StatefulSet. Throws
 * `not-found`, `claim-unreadable`, and the API server's errors.
 */
export const readClaimSize = async (
  client: KubeClient,
  name: string,
  signal: AbortSignal,
): Promise<VolumeClaimSize> => {
  const claim = await readVolumeClaim(client, name, signal)
  const pool = await findClaimPool(client, claim, signal).catch(onCode(null, 'forbidden'))
  const strimziObstacle = pool === null ? checkStrimziManaged(claim, client) : null
  const fixed = strimziObstacle ?? (await checkClassExpansion(client, claim, signal))
  return { ...getClaimSize(claim), fixed, set: await findClaimStatefulSet(client, name, signal) }
}

// The code below grows a volume claim and waits for its volume. If the driver reports a failure in the claim's status
// or in an event, kdr stops waiting.

const GROW_POLL_INTERVAL_MS: Millis = 1000

interface ClaimGrowTimeouts {
  /**
   * How long the kubelet may take to grow the file system of a volume that is mounted. After that, only a new pod does
   * it.
   */
  readonly mounted: Millis
  /** A failure in the events counts only after this time, because the driver may succeed at its second attempt. */
  readonly failing: Millis
  readonly total: Millis
}

const DEFAULT_GROW_TIMEOUTS: ClaimGrowTimeouts = { mounted: 30_000, failing: 60_000, total: 300_000 }

/** Returns why the driver or the kubelet has given up growing the claim, or null if its status shows no failure. */
const getResizeFailure = ({ status }: V1PersistentVolumeClaim): string | null => {
  const failed = status?.conditions?.find(
    (each) => /^(?:Controller|Node)ResizeError$/.test(each.type) && each.status === 'True',
  )
  if (failed !== undefined) return failed.message ?? failed.type
  const storage = status?.allocatedResourceStatuses?.['storage']
  return /(?:Failed|Infeasible)$/.test(storage ?? '') ? `its driver cannot grow it to that size (${storage})` : null
}

const readLastResizeEvent = async (client: KubeClient, name: string, signal: AbortSignal) => {
  const last = valueForDisplay(await listObjectEvents(client, signal, name), []).findLast(({ reason }) =>
    /Resiz|Expand/.test(reason ?? ''),
  )
  return last === undefined ? null : { text: last.message ?? last.reason ?? '', failed: last.type === 'Warning' }
}

const notGrownError = (client: KubeClient, name: string, why: string): KdrError =>
  new KdrError(`volume claim ${name} has not grown: ${why}`, {
    code: 'not-grown',
    hint: advise`${formatClientKubectl(client, `describe pvc ${shellQuote(name)}`)} shows more. ${kdr('runs', 'resume')} continues once it has grown`,
  })

const waitForGrowth = async (
  client: KubeClient,
  name: string,
  targetBytes: number,
  timeouts: ClaimGrowTimeouts,
  signal: AbortSignal,
): Promise<void> => {
  const startedAt = performance.now()

  const hasGrown = async (): Promise<boolean> => {
    const claim = await readVolumeClaim(client, name, signal)
    const { bytes, pending } = getClaimSize(claim)
    const waited = performance.now() - startedAt
    if (bytes >= targetBytes && (!pending || waited >= timeouts.mounted)) return true

    const failure = getResizeFailure(claim)
    if (failure !== null) throw notGrownError(client, name, failure)

    if (waited < timeouts.failing) return false
    const event = await readLastResizeEvent(client, name, signal)
    if (event?.failed === true) throw notGrownError(client, name, event.text)
    if (waited >= timeouts.total)
      throw notGrownError(
        client,
        name,
        `not within ${formatDuration(timeouts.total)}${event === null ? '' : `; ${event.text}`}`,
      )
    return false
  }

  const sleep = (duration: Millis) =>
    systemClock
      .sleep(duration, signal)
      .catch(() => Promise.reject(notGrownError(client, name, 'kdr has stopped waiting')))
  await poll({ ...systemClock, sleep }, hasGrown, { until: Boolean, every: GROW_POLL_INTERVAL_MS })
}

const requestClaimSize = async (
  client: KubeClient,
  { metadata }: V1PersistentVolumeClaim,
  targetBytes: number,
  signal: AbortSignal,
): Promise<void> => {
  const { core, namespace } = client
  const name = metadata?.name ?? ''
  const body = [
    { op: 'test', path: '/metadata/resourceVersion', value: metadata?.resourceVersion },
    { op: 'replace', path: '/spec/resources/requests/storage', value: String(targetBytes) },
  ]
  const grown = await client.call(signal, { verb: 'patch', resource: 'persistentvolumeclaims', name }, (options) =>
    core.patchNamespacedPersistentVolumeClaim({ name, namespace, body, fieldManager: KDR_FIELD_MANAGER }, options),
  )
  await releaseManagedFields(client, () => grown as KubeManifest, signal)
}

/**
 * Grows a claim to `targetBytes`, and waits for its volume. If the claim already requests that much, kdr only waits.
 * `checked` is the size that kdr read when it planned the change. Throws `claim-changed`, `not-grown`, and the API
 * server's errors, such as an exceeded quota.
 */
export const growVolumeClaim = async (
  client: KubeClient,
  checked: VolumeClaimSize,
  targetBytes: number,
  signal: AbortSignal,
  timeouts: ClaimGrowTimeouts = DEFAULT_GROW_TIMEOUTS,
): Promise<void> => {
  const name = checked.claim
  const claim = await readVolumeClaim(client, name, signal)
  const { wanted } = getClaimSize(claim)
  if (wanted !== checked.wanted && wanted < targetBytes)
    throw new KdrError(
      `volume claim ${name} has changed since kdr checked it: it asks for ${wanted} bytes, not ${checked.wanted}`,
      { code: 'claim-changed', exit: 'refused', hint: 'run the same command again' },
    )

  // Strimzi's node pool is raised first, because its reconciliation fails while a claim is larger than its pool says.
  const pool = await findClaimPool(client, claim, signal)
  if (pool !== null && (parseKubeQuantity(pool.size) ?? 0) < targetBytes)
    await raisePoolSize(client, pool, targetBytes, signal)
  if (wanted < targetBytes)
    await requestClaimSize(client, claim, targetBytes, signal).catch(async (error: unknown) => {
      // Strimzi's operator may have grown the claim first, which is no error.
      if (pool === null || getClaimSize(await readVolumeClaim(client, name, signal)).wanted < targetBytes) throw error
    })
  await waitForGrowth(client, name, targetBytes, timeouts, signal)
}
