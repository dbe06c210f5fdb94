// Changes the workloads that recreate nodes: replicas, rolling restarts, and server-side apply. Each
// write names the version that kdr saw, and is refused if the workload has changed since.
import { PatchStrategy, setHeaderOptions } from '@kubernetes/client-node'
import { KdrError, wordsOf } from '../../../errors.ts'
import { shellWord } from '../../../model/shell-word.ts'
import { type KubeClient, statusBody } from '../client.ts'
import { patchObject } from '../objects.ts'
import { atVersion, resourceOf, type WorkloadRef } from './spec-version.ts'

const FIELD_MANAGER = 'kdr'

/** Throws `workload-changed`. */
export const scaleTo = async (client: KubeClient, of: WorkloadRef, replicas: number, signal: AbortSignal): Promise<void> => {
  const { apps, namespace } = client
  const { name } = of
  const resource = resourceOf(of)
  await atVersion(client, of, signal, (resourceVersion) => {
    const body = { apiVersion: 'autoscaling/v1', kind: 'Scale', metadata: { name, namespace, resourceVersion }, spec: { replicas } }
    const to = { name, namespace, body, fieldManager: FIELD_MANAGER }
    return client.call(signal, { verb: 'update', resource: `${resource}/scale`, name }, (options) =>
      resource === 'statefulsets.apps' ? apps.replaceNamespacedStatefulSetScale(to, options) : apps.replaceNamespacedDeploymentScale(to, options),
    )
  })
}

/**
 * Lets a StatefulSet begin at ordinal `first` (spec.ordinals.start, KEP-3335). A dry run comes first: an API server that does
 * not know the field drops it, and would create the lowest ordinals instead. Throws `workload-changed`, `no-start-ordinals`.
 */
export const placeAt = async (
  client: KubeClient,
  of: WorkloadRef,
  { first, replicas }: { readonly first: number; readonly replicas: number },
  signal: AbortSignal,
): Promise<void> => {
  const { apps, namespace } = client
  const { name } = of
  const patch = (resourceVersion: string, dryRun?: 'All') => {
    const body = { metadata: { resourceVersion }, spec: { ordinals: first === 0 ? null : { start: first }, replicas } }
    return client.call(signal, { verb: 'patch', resource: 'statefulsets.apps', name }, (options) =>
      apps.patchNamespacedStatefulSet(
        { name, namespace, body, fieldManager: FIELD_MANAGER, ...(dryRun === undefined ? {} : { dryRun }) },
        setHeaderOptions('Content-Type', PatchStrategy.StrategicMergePatch, options),
      ),
    )
  }
  await atVersion(client, of, signal, async (resourceVersion) => {
    const { spec } = await patch(resourceVersion, 'All')
    if ((spec?.ordinals?.start ?? 0) !== first)
      throw new KdrError(
        `this API server has no start ordinals (Kubernetes 1.27 and later), so StatefulSet ${name} would create other pods than the one to start`,
        {
          code: 'no-start-ordinals',
          exit: 'refused',
          hint: 'scale it up by hand, as soon as all brokers that it will create may start',
        },
      )
    await patch(resourceVersion)
  })
}

/** Does what `kubectl rollout restart` does: an annotation changes the template. Throws `workload-changed`, `rollout-paused`. */
export const rolloutOf = async (client: KubeClient, of: WorkloadRef, signal: AbortSignal): Promise<void> => {
  const { apps, namespace } = client
  const { kind, name } = of
  if (kind !== 'Deployment')
    throw new KdrError(`${kind} ${name} is not a Deployment: kdr restarts its nodes one by one, each after its own checks`, { code: 'not-on-this-platform' })
  const ask = { verb: 'get', resource: 'deployments.apps', name }
  const found = await client.call(signal, ask, (options) => apps.readNamespacedDeployment({ name, namespace }, options))
  if (found.spec?.paused === true)
    throw new KdrError(`Deployment ${name} is paused: a restart would never begin`, {
      code: 'rollout-paused',
      hint: `kubectl rollout resume deployment/${shellWord(name)}`,
    })
  const annotations = { 'kubectl.kubernetes.io/restartedAt': new Date().toISOString() }
  await atVersion(client, of, signal, (resourceVersion) => {
    const body = { metadata: { resourceVersion }, spec: { template: { metadata: { annotations } } } }
    return client.call(signal, { verb: 'patch', resource: 'deployments.apps', name }, (options) =>
      apps.patchNamespacedDeployment(
        { name, namespace, body, fieldManager: FIELD_MANAGER },
        setHeaderOptions('Content-Type', PatchStrategy.StrategicMergePatch, options),
      ),
    )
  })
}

interface Cause {
  readonly reason?: string
  readonly message?: string
  readonly field?: string
}

/** `conflict with "argocd-controller" using apps/v1` on `.spec.replicas`. */
const conflictsIn = (thrown: KdrError): readonly string[] => {
  const details = statusBody(thrown)?.['details'] as { readonly causes?: readonly Cause[] } | undefined
  return (details?.causes ?? [])
    .filter(({ reason }) => reason === 'FieldManagerConflict')
    .map(({ field, message }) => `${field ?? 'a field'} (${(message ?? '').replace(/^conflict with /, '')})`)
}

/**
 * Server-side apply as field manager `kdr`, never forced: another manager keeps its fields. The manifest
 * has kind, name and namespace. Throws `field-conflict` with the fields and their owners.
 */
export const applyManifest = async (client: KubeClient, manifest: Readonly<Record<string, unknown>>, signal: AbortSignal): Promise<void> => {
  const { apiVersion, kind, metadata } = manifest as { apiVersion?: string; kind?: string; metadata?: { name?: string; namespace?: string } }
  if (!apiVersion || !kind || !metadata?.name) throw new KdrError('the manifest lacks its apiVersion, kind or name', { code: 'bad-manifest' })
  const spec = { ...manifest, apiVersion, kind, metadata: { ...metadata, name: metadata.name, namespace: metadata.namespace ?? client.namespace } }
  try {
    await patchObject(client, spec, { type: 'apply-patch+yaml', body: spec }, signal)
  } catch (thrown) {
    const conflicts = thrown instanceof KdrError && thrown.code === 'conflict' ? conflictsIn(thrown) : []
    if (conflicts.length === 0) throw thrown
    throw new KdrError(`${kind} ${metadata.name} was not applied, because other managers own these fields: ${conflicts.join('; ')}`, {
      code: 'field-conflict',
      exit: 'refused',
      hint: `change these fields at their owner's source; ${wordsOf(thrown)}`,
      cause: thrown,
    })
  }
}
