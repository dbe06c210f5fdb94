// Changes StatefulSets and Deployments: their replicas, their first ordinal, and recreation. Each write names the
// version of the spec that kdr saw, and is refused if the spec has changed since. The resourceVersion would not do:
// it also rises with the status, which the controller writes whenever a pod becomes ready.

import { PatchStrategy, setHeaderOptions, type V1Deployment, type V1StatefulSet } from '@kubernetes/client-node'
import { omitUndefined, pick } from '../../collections.ts'
import { errorMessage, hasCode, KdrError } from '../../errors.ts'
import { advise, kdrNext } from '../../model/advice.ts'
import type { WorkloadWriter } from '../../ports/platform.ts'
import { poll, retry } from '../../ports/retry.ts'
import type { Millis } from '../../units.ts'
import { systemClock } from '../system/clock.ts'
import { type DesiredPodRange, refuseClaimDeletion } from './claim-retention.ts'
import { KDR_FIELD_MANAGER, type KubeClient } from './client.ts'
import { releaseManagedFields } from './field-managers.ts'
import {
  createKubeObject,
  getSpecVersion,
  type KubeManifest,
  nullIfNotFound,
  patchKubeObject,
  readKubeObject,
} from './objects.ts'
import { isTransientKubeError, kubeOutcomeUnknownError, retryKubeRequest } from './retry.ts'

/** A workload as kdr has read it. `version` is its UID and generation, from `getSpecVersion`. */
export interface KubeWorkloadRef {
  readonly kind: string
  readonly name: string
  readonly version: string
}

export type KubeWorkloadObject = V1StatefulSet | V1Deployment

/** The pause between two attempts, in which the controller can finish writing the status. */
const CONFLICT_RETRY_MS: Millis = 100
const RESOURCE_BY_KIND: Readonly<Record<string, 'statefulsets.apps' | 'deployments.apps'>> = {
  StatefulSet: 'statefulsets.apps',
  Deployment: 'deployments.apps',
}

export const getWorkloadResource = ({
  kind,
  name,
}: Pick<KubeWorkloadRef, 'kind' | 'name'>): 'statefulsets.apps' | 'deployments.apps' => {
  const resource = RESOURCE_BY_KIND[kind]
  if (resource !== undefined) return resource
  throw new KdrError(`kdr cannot scale ${kind} ${name}`, {
    code: 'not-on-this-platform',
    hint: 'kdr scales StatefulSets and Deployments',
  })
}

const workloadChangedError = ({ kind, name, version }: KubeWorkloadRef, generation: string): KdrError =>
  new KdrError(
    `${kind} ${name} has changed since kdr checked it (generation ${version.split('/').at(-1)}, now ${generation})`,
    { code: 'workload-changed', exit: 'refused', hint: advise`Look again: ${kdrNext('diagnose')}` },
  )

/**
 * Reads a workload, or returns null if it does not exist. It uses `list`, so that kdr needs no further permission. The
 * result is plain JSON with all fields, so that it can be written back.
 */
export const readKubeWorkload = async (
  client: KubeClient,
  workload: Omit<KubeWorkloadRef, 'version'>,
  signal: AbortSignal,
) => {
  const { namespace } = client
  const resource = getWorkloadResource(workload)
  const path = `/apis/apps/v1/namespaces/${encodeURIComponent(namespace)}/${resource.replace('.apps', '')}`
  const { items } = await client.request<{ readonly items: readonly KubeWorkloadObject[] }>(
    signal,
    { verb: 'list', resource, name: workload.name, namespace },
    { method: 'GET', path, query: { fieldSelector: `metadata.name=${workload.name}` } },
  )
  return items[0] ?? null
}

/**
 * Calls `write` with the workload and its current resourceVersion, after checking that its spec is still the one that
 * kdr saw. It retries on a conflict. `desired` names the pods after the write, or is null if they stay the same, so
 * that a scale-down that would delete claims is refused. Throws `workload-changed`, `deletes-claims`, and the errors of
 * `write`.
 */
const writeAtSpecVersion = <T>(
  client: KubeClient,
  workload: KubeWorkloadRef,
  desired: DesiredPodRange | null,
  signal: AbortSignal,
  write: (resourceVersion: string, current: KubeWorkloadObject) => Promise<T>,
): Promise<T> => {
  const readAndWrite = async (): Promise<T> => {
    const current = await readKubeWorkload(client, workload, signal)
    if (current === null) throw workloadChangedError(workload, 'gone')
    const { metadata } = current
    if (getSpecVersion(metadata) !== workload.version)
      throw workloadChangedError(workload, `${metadata?.generation ?? 'unknown'}`)
    if (desired !== null) refuseClaimDeletion(client, current as V1StatefulSet, desired)
    return write(metadata?.resourceVersion ?? '', current)
  }

  return retry(systemClock, readAndWrite, {
    when: (error) => hasCode(error, 'conflict'),
    every: CONFLICT_RETRY_MS,
    signal,
  })
}

const readWorkloadManifest = async (
  client: KubeClient,
  workload: Omit<KubeWorkloadRef, 'version'>,
  signal: AbortSignal,
) => {
  const current = await readKubeWorkload(client, workload, signal)
  return (
    current && { apiVersion: 'apps/v1', kind: workload.kind, metadata: { ...current.metadata, name: workload.name } }
  )
}

/** Changes a workload with `writeAtSpecVersion`, and then removes kdr from its field managers. */
export const updateKubeWorkload = async (...args: Parameters<typeof writeAtSpecVersion>): Promise<void> => {
  const [client, workload, , signal] = args
  await writeAtSpecVersion(...args)
  await releaseManagedFields(client, () => readWorkloadManifest(client, workload, signal), signal)
}

/** Sets a workload's replicas. Throws `workload-changed`, or `deletes-claims` if that would delete volume claims. */
export const scaleKubeWorkload = async (
  client: KubeClient,
  workload: KubeWorkloadRef,
  replicas: number,
  signal: AbortSignal,
): Promise<void> => {
  const { apps, namespace } = client
  const { name } = workload
  const resource = getWorkloadResource(workload)
  await updateKubeWorkload(client, workload, { replicas }, signal, (resourceVersion) => {
    const body = {
      apiVersion: 'autoscaling/v1',
      kind: 'Scale',
      metadata: { name, namespace, resourceVersion },
      spec: { replicas },
    }
    const params = { name, namespace, body, fieldManager: KDR_FIELD_MANAGER }
    return client.call(signal, { verb: 'update', resource: `${resource}/scale`, name }, (options) =>
      resource === 'statefulsets.apps'
        ? apps.replaceNamespacedStatefulSetScale(params, options)
        : apps.replaceNamespacedDeploymentScale(params, options),
    )
  })
}

const noStartOrdinalsError = (name: string): KdrError =>
  new KdrError(
    'this API server has no start ordinals (Kubernetes 1.27 and later), ' +
      `so StatefulSet ${name} would create other pods than the one to start`,
    {
      code: 'no-start-ordinals',
      exit: 'refused',
      hint: 'scale it up by hand, as soon as all nodes that it will create may start',
    },
  )

/**
 * Lets a StatefulSet begin at ordinal `first` (spec.ordinals.start, KEP-3335). A dry run comes first: an API server
 * that does not know the field drops it, and would create the lowest ordinals instead. Throws `workload-changed`,
 * `no-start-ordinals`.
 */
export const setOrdinalRange = async (
  client: KubeClient,
  workload: KubeWorkloadRef,
  { first, replicas }: { readonly first: number; readonly replicas: number },
  signal: AbortSignal,
): Promise<void> => {
  const { apps, namespace } = client
  const { name } = workload

  const patch = (resourceVersion: string, dryRun?: 'All') => {
    const body = { metadata: { resourceVersion }, spec: { ordinals: first === 0 ? null : { start: first }, replicas } }
    return client.call(signal, { verb: 'patch', resource: 'statefulsets.apps', name }, (options) =>
      apps.patchNamespacedStatefulSet(
        { name, namespace, body, fieldManager: KDR_FIELD_MANAGER, ...omitUndefined({ dryRun }) },
        setHeaderOptions('Content-Type', PatchStrategy.StrategicMergePatch, options),
      ),
    )
  }

  await updateKubeWorkload(client, workload, { first, replicas }, signal, async (resourceVersion) => {
    const { spec } = await patch(resourceVersion, 'All')
    if ((spec?.ordinals?.start ?? 0) !== first) throw noStartOrdinalsError(name)
    await patch(resourceVersion)
  })
}

/**
 * Runs `work` while the StatefulSet has an explicit `partition: 0`, so that recreated pods get the current template.
 * With `type: RollingUpdate` and no `rollingUpdate`, Kubernetes would recreate a low ordinal from `currentRevision`
 * (newVersionedStatefulSetPod).
 */
export const withRolloutPartition = async (
  client: KubeClient,
  { metadata, spec }: V1StatefulSet,
  signal: AbortSignal,
  work: () => Promise<void>,
): Promise<void> => {
  if (spec?.updateStrategy?.type !== 'RollingUpdate' || spec.updateStrategy.rollingUpdate !== undefined) return work()
  const object = { apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: { name: metadata?.name ?? '' } }
  const write = (rollingUpdate: object | null) => {
    const body = { metadata: { uid: metadata?.uid }, spec: { updateStrategy: { rollingUpdate } } }
    return patchKubeObject(client, object, { type: 'merge-patch+json', body }, signal, {})
  }
  await write({ partition: 0 })
  try {
    await work()
  } finally {
    await write(null)
  }
}

// The code below deletes a StatefulSet without its pods, and creates it again, which is the only way to change its
// immutable fields. Once it is deleted, the caller cannot abort: only an error of the API server stops the creation.

const WORKLOAD_POLL_INTERVAL_MS: Millis = 200
/** The timeout for the deletion, and again for the creation. */
const RECREATE_TIMEOUT_MS: Millis = 60_000

type StatefulSetSpecChange = Parameters<WorkloadWriter['recreate']>[1]

/** The manifest as written, without the API server's own fields, so that it can be created again. */
const toCreatableManifest = ({ metadata = {}, spec }: V1StatefulSet): V1StatefulSet => ({
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: pick(metadata, ['name', 'namespace', 'labels', 'annotations', 'ownerReferences', 'finalizers']),
  ...omitUndefined({ spec }),
})

const withSpecChange = (statefulSet: V1StatefulSet, change: Partial<StatefulSetSpecChange>): V1StatefulSet => ({
  ...statefulSet,
  ...(statefulSet.spec === undefined ? {} : { spec: { ...statefulSet.spec, ...change } }),
})

const createStatefulSet = (
  client: KubeClient,
  statefulSet: V1StatefulSet,
  signal: AbortSignal,
  dryRun = false,
): Promise<unknown> => createKubeObject(client, statefulSet as KubeManifest, signal, { dryRun })

/**
 * Tests before the deletion that the API server would accept the new StatefulSet. The dry run uses another name,
 * because its own is still taken.
 */
const dryRunCreate = (
  client: KubeClient,
  { metadata, ...rest }: V1StatefulSet,
  signal: AbortSignal,
): Promise<unknown> =>
  createStatefulSet(
    client,
    { ...rest, metadata: { ...metadata, name: `${metadata?.name?.slice(0, 40)}-kdr-rehearsal` } },
    signal,
    true,
  )

/**
 * Reads a StatefulSet as plain JSON, including the fields that the client library does not know. Null if it is gone.
 */
const readStatefulSet = (client: KubeClient, name: string, signal: AbortSignal): Promise<V1StatefulSet | null> =>
  nullIfNotFound(
    readKubeObject<V1StatefulSet>(client, { apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: { name } }, signal),
  )

/**
 * Deletes a StatefulSet, and leaves its pods running. It cannot be aborted, because after a lost answer the StatefulSet
 * may already be gone, and only a repeated request finds that out.
 */
const deleteOrphaningPods = async (
  client: KubeClient,
  { metadata }: V1StatefulSet,
  resourceVersion: string,
): Promise<void> => {
  const { apps, namespace } = client
  const { name = '', uid = '' } = metadata ?? {}
  const body = { propagationPolicy: 'Orphan', preconditions: { uid, resourceVersion } }

  // The requests are counted at this level, because the client also repeats them by itself.
  let sentCount = 0

  const send = (options: Parameters<typeof apps.deleteNamespacedStatefulSet>[1]) => {
    sentCount += 1
    return apps.deleteNamespacedStatefulSet({ name, namespace, body }, options)
  }

  await retryKubeRequest(systemClock.deadline(RECREATE_TIMEOUT_MS), async (signal) => {
    try {
      await client.call(signal, { verb: 'delete', resource: 'statefulsets.apps', name }, send)
    } catch (error) {
      // An earlier request may have succeeded although its answer was lost. The error is then ignored if the
      // StatefulSet is gone (null) or being deleted. `current` is undefined if no earlier request can explain the
      // error.
      const current =
        sentCount > 1 && hasCode(error, 'not-found', 'conflict')
          ? await readStatefulSet(client, name, signal)
          : undefined
      if (current === undefined || (current?.metadata?.uid === uid && current.metadata.deletionTimestamp === undefined))
        throw error
    }
  })
}

const waitForStatefulSetGone = (client: KubeClient, { metadata }: V1StatefulSet): Promise<unknown> =>
  retryKubeRequest(systemClock.deadline(RECREATE_TIMEOUT_MS), (signal) => {
    const read = () => readStatefulSet(client, metadata?.name ?? '', signal)
    return poll(systemClock, read, {
      until: (current) => current?.metadata?.uid !== metadata?.uid,
      every: WORKLOAD_POLL_INTERVAL_MS,
      signal,
    })
  })

/**
 * Creates the StatefulSet, with retries. A conflict counts as the success of an earlier attempt, if the existing one
 * has the expected podManagementPolicy.
 */
const createWithRetry = (client: KubeClient, statefulSet: V1StatefulSet): Promise<void> =>
  retryKubeRequest(systemClock.deadline(RECREATE_TIMEOUT_MS), async (signal) => {
    try {
      await createStatefulSet(client, statefulSet, signal)
    } catch (error) {
      const existing = hasCode(error, 'conflict')
        ? await readStatefulSet(client, statefulSet.metadata?.name ?? '', signal)
        : null
      if (existing === null || existing.spec?.podManagementPolicy !== statefulSet.spec?.podManagementPolicy) throw error
    }
  })

const adviseCreation = () => advise`${kdrNext('runs', 'resume')} creates it from the manifest that kdr has saved`

const workloadLostError = (name: string, cause: unknown): KdrError =>
  new KdrError(
    `StatefulSet ${name} was deleted and cannot be created again; its pods still run: ${errorMessage(cause)}`,
    { code: 'workload-lost', hint: adviseCreation(), cause },
  )

const deletionUnknownError = (name: string, cause: unknown): KdrError =>
  kubeOutcomeUnknownError(
    `cannot tell whether StatefulSet ${name} was deleted: ${errorMessage(cause)}`,
    advise`if it is gone, ${adviseCreation()}`,
    cause,
  )

/**
 * Recreates a StatefulSet with a changed spec. Its pods and claims stay, and the new StatefulSet adopts them by its
 * selector. `saveManifest` gets the old manifest before the deletion. Throws `workload-changed`, the error of the dry
 * run, `outcome-unknown`, and `workload-lost` if it was deleted and cannot be created again.
 */
export const recreateKubeStatefulSet = async (
  client: KubeClient,
  target: { readonly name: string; readonly version: string },
  change: StatefulSetSpecChange,
  saveManifest: (manifest: string) => unknown,
  signal: AbortSignal,
): Promise<void> => {
  const workload: KubeWorkloadRef = { kind: 'StatefulSet', ...target }
  // This call writes nothing. It only checks the version, and returns the StatefulSet for the dry run.
  const original = await writeAtSpecVersion(client, workload, change, signal, async (_, current) => current)
  await dryRunCreate(client, withSpecChange(toCreatableManifest(original as V1StatefulSet), change), signal)

  const deleted = await writeAtSpecVersion(client, workload, change, signal, async (resourceVersion, current) => {
    const statefulSet = current as V1StatefulSet
    await saveManifest(`${JSON.stringify(toCreatableManifest(statefulSet), null, 2)}\n`)
    await deleteOrphaningPods(client, statefulSet, resourceVersion).catch((error: unknown) => {
      throw isTransientKubeError(error) ? deletionUnknownError(target.name, error) : error
    })
    return statefulSet
  })

  try {
    await waitForStatefulSetGone(client, deleted)
    await createWithRetry(client, withSpecChange(toCreatableManifest(deleted), change))
  } catch (error) {
    throw workloadLostError(target.name, error)
  }

  const readCreated = () => readWorkloadManifest(client, workload, signal)
  await releaseManagedFields(client, readCreated, signal, deleted.metadata?.managedFields)
}

/** Creates a StatefulSet from a saved manifest, as OrderedReady, unless it exists. It waits for a deletion to end. */
export const createOrderedStatefulSet = async (
  client: KubeClient,
  manifest: string,
  signal: AbortSignal,
): Promise<void> => {
  const saved = JSON.parse(manifest) as V1StatefulSet
  const name = saved.metadata?.name ?? ''
  const existing = await readStatefulSet(client, name, signal)
  if (existing !== null && existing.metadata?.deletionTimestamp === undefined) return
  if (existing !== null) await waitForStatefulSetGone(client, existing)
  await createWithRetry(client, withSpecChange(saved, { podManagementPolicy: 'OrderedReady' }))
  await releaseManagedFields(client, () => readWorkloadManifest(client, { kind: 'StatefulSet', name }, signal), signal)
}
