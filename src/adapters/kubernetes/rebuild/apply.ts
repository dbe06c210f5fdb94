// Applies the operator's own manifests as `kubectl apply` does: it creates a missing object, patches an existing one, and notes the manifest
// on the object for the next `kubectl apply`. Server-side apply would refuse manifests that kubectl takes, such as a variable set twice.
import type { V1Deployment, V1StatefulSet } from '@kubernetes/client-node'
import { KdrError } from '../../../errors.ts'
import { type KubeClient, statusBody } from '../client.ts'
import { createObject, findResource, isJsonObject, type JsonObject, type Manifest, patchObject, readObject, toJson, unlessNotFound } from '../objects.ts'
import { LAST_APPLIED, lastApplied } from '../read/declared.ts'
import type { RoleSelectors } from '../read/roles.ts'
import { HELD, heldOf } from './applications.ts'
import { badDeployment } from './manifests.ts'
import { threeWayPatch, withoutNulls } from './three-way-patch.ts'
import { isCluster } from './workloads.ts'

/** null: the object does not exist, or not even its kind. */
export const readNow = async (client: KubeClient, manifest: Manifest, signal: AbortSignal): Promise<Manifest | null> =>
  (await findResource(client, manifest, signal)) === null ? null : unlessNotFound(readObject(client, manifest, signal))

interface Workload extends Manifest {
  readonly spec?: { readonly replicas?: number }
}

/**
 * Applying a manifest must not start programs that use the cluster: existing ones keep their scale, and
 * new ones start at 0. kdr scales them up later.
 */
export const withHeld = (manifest: Manifest, now: Manifest | null, selectors: RoleSelectors): Manifest => {
  if (manifest.kind !== 'Deployment' && manifest.kind !== 'StatefulSet') return manifest
  if (isCluster(manifest as V1Deployment | V1StatefulSet, selectors)) return manifest
  const wanted: Workload = manifest
  const held = now === null ? (wanted.spec?.replicas ?? 1) : heldOf(now)
  const replicas = now === null ? 0 : ((now as Workload).spec?.replicas ?? 1)
  const annotations = { ...wanted.metadata.annotations, ...(held === null || held === 0 ? {} : { [HELD]: String(held) }) }
  const still: Workload = { ...wanted, metadata: { ...wanted.metadata, annotations }, spec: { ...wanted.spec, replicas } }
  return still
}

/** A manifest that was saved with `kubectl get` has these. They describe the lost object, and Kubernetes sets them again. */
const SERVER_FIELDS = [
  'uid',
  'resourceVersion',
  'generation',
  'creationTimestamp',
  'deletionTimestamp',
  'deletionGracePeriodSeconds',
  'managedFields',
  'selfLink',
]
const SERVER_ANNOTATIONS = [LAST_APPLIED, 'deployment.kubernetes.io/revision']

const omit = (object: unknown, keys: readonly string[]): JsonObject =>
  Object.fromEntries(Object.entries(isJsonObject(object) ? object : {}).filter(([key]) => !keys.includes(key)))

const withoutServerFields = <T extends { readonly metadata?: unknown }>(object: T, namespaced: boolean): T => {
  const metadata = omit(object.metadata, namespaced ? SERVER_FIELDS : [...SERVER_FIELDS, 'namespace'])
  // kubectl reads an annotation without a value as empty text.
  const annotations = Object.entries(omit(metadata['annotations'], SERVER_ANNOTATIONS)).map(([key, value]) => [key, value ?? ''])
  return { ...object, metadata: { ...metadata, annotations: Object.fromEntries(annotations) } }
}

/** The API server's limit for all annotations of an object. */
const MAX_ANNOTATION_BYTES = 256 * 1024

/** Notes `manifest` on `object`. A manifest that is too large for that is applied without the note, as Helm applies it. */
export const withLastApplied = (object: Manifest, manifest: Manifest): Manifest => {
  const annotations = { ...object.metadata.annotations, [LAST_APPLIED]: `${toJson(manifest)}\n` }
  const bytes = Buffer.byteLength(Object.entries(annotations).flat().join(''))
  return bytes > MAX_ANNOTATION_BYTES ? object : { ...object, metadata: { ...object.metadata, annotations } }
}

export interface Applying {
  /** As the user wrote it. */
  readonly manifest: Manifest
  /** The same with kdr's own changes. */
  readonly wanted: Manifest
  /** null: the object does not exist. */
  readonly now: Manifest | null
}

const write = async (client: KubeClient, { manifest, wanted, now }: Applying, dryRun: boolean, signal: AbortSignal): Promise<Manifest> => {
  const namespaced = (await findResource(client, manifest, signal))?.namespaced ?? true
  const object = withLastApplied(withoutServerFields(wanted, namespaced), withoutServerFields(manifest, namespaced))
  const options = { dryRun, strict: true }
  if (now === null) return createObject(client, withoutNulls(object), signal, options)
  const last = withoutServerFields(lastApplied(now) ?? {}, namespaced)
  const patch = await threeWayPatch(client, { last, wanted: object, live: now }, signal)
  return patch === null ? now : patchObject(client, object, patch, signal, options)
}

/** null: the error is not about the manifest. */
const refusalOf = ({ kind, metadata }: Manifest, error: KdrError): KdrError | null => {
  const refused = (why: string, hint: string) => badDeployment(`${kind} ${metadata.name} cannot be applied: ${why}`, hint)
  if (error.code === 'unknown-kind') return refused(error.message, 'install its CustomResourceDefinition, or correct its apiVersion')
  if (error.code !== 'invalid' && statusBody(error)?.['code'] !== 400) return null
  // The API server quotes the whole patched object, with its secrets.
  const why = error.message.replace(/Invalid value: "(?:map\[|\{).*[\]}]": /s, '')
  const remove = `kubectl -n ${metadata.namespace} delete ${kind.toLowerCase()} ${metadata.name}`
  const isImmutable = kind === 'StatefulSet' && why.includes('updates to statefulset spec')
  return refused(why, isImmutable ? `if it already exists and all its data is lost: ${remove}; then kdr creates it` : 'repair the manifest')
}

/**
 * Returns the object as the API server would store it; with `dryRun`, it stores nothing. Throws
 * `bad-deployment` (exit usage) where the API server refuses the manifest.
 */
export const apply = async (client: KubeClient, applying: Applying, dryRun: boolean, signal: AbortSignal): Promise<Manifest> => {
  try {
    return await write(client, applying, dryRun, signal)
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    // A controller has created the object meanwhile, as it does with the ServiceAccount of a new namespace.
    const now = error.code === 'conflict' && applying.now === null ? await readNow(client, applying.manifest, signal) : null
    if (now !== null) return apply(client, { ...applying, now }, dryRun, signal)
    throw refusalOf(applying.manifest, error) ?? error
  }
}

/** kdr's own Role may not change namespaces. The cluster's namespace exists already, so the rebuild continues without its manifest. */
export const isForbiddenNamespace = ({ kind }: Manifest, error: unknown): boolean =>
  kind === 'Namespace' && error instanceof KdrError && error.code === 'forbidden'
