// Reads and writes Kubernetes objects of any kind as plain JSON, and handles the manifest that `kubectl apply` records
// on them. All objects that a user has written go through here. The typed APIs of the client library would drop fields
// that they do not know, and they rename some, such as `from` of a NetworkPolicy.
import type { KubernetesObject, V1ObjectMeta } from '@kubernetes/client-node'
import { KdrError, onCode } from '../../errors.ts'
import { LAST_APPLIED_ANNOTATION } from '../../model/rebuild.ts'
import { KIB } from '../../units.ts'
import { KDR_FIELD_MANAGER, type KubeClient } from './client.ts'

export type KubeJsonObject = Readonly<Record<string, unknown>>

export const isKubeJsonObject = (value: unknown): value is KubeJsonObject =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

/** An object of any kind. */
export interface KubeManifest extends KubernetesObject {
  readonly apiVersion: string
  readonly kind: string
  readonly metadata: NonNullable<KubernetesObject['metadata']> & { readonly name: string }
}

/** Returns JSON byte for byte as kubectl writes it, with sorted keys. It keeps every digit of a bigint. */
export const toKubectlJson = (value: unknown): string => {
  if (typeof value === 'bigint') return String(value)
  if (Array.isArray(value)) return `[${value.map(toKubectlJson).join(',')}]`
  if (!isKubeJsonObject(value) || value instanceof Date)
    return JSON.stringify(value ?? null).replaceAll(
      /[<>&\u2028\u2029]/g,
      (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
    )
  const keys = Object.keys(value).filter((key) => value[key] !== undefined)
  const fields = keys.sort().map((key) => `${toKubectlJson(key)}:${toKubectlJson(value[key])}`)
  return `{${fields.join(',')}}`
}

export const nullIfNotFound = <T>(request: Promise<T>): Promise<T | null> => request.catch(onCode(null, 'not-found'))

interface KubeApiResource {
  /** The plural name in the API's paths, such as `networkpolicies`. That of a subresource has a slash. */
  readonly name: string
  readonly kind: string
  readonly namespaced: boolean
}

export const buildApiPath = (apiVersion: string): string =>
  `/${apiVersion.includes('/') ? 'apis' : 'api'}/${apiVersion.split('/').map(encodeURIComponent).join('/')}`

/** The kinds that kdr itself reads and writes. They are listed here to save a discovery request. */
const BUILT_IN_RESOURCES: Readonly<Record<string, KubeApiResource>> = {
  'apps/v1 StatefulSet': { name: 'statefulsets', kind: 'StatefulSet', namespaced: true },
  'apps/v1 Deployment': { name: 'deployments', kind: 'Deployment', namespaced: true },
  'v1 PersistentVolumeClaim': { name: 'persistentvolumeclaims', kind: 'PersistentVolumeClaim', namespaced: true },
  'v1 PersistentVolume': { name: 'persistentvolumes', kind: 'PersistentVolume', namespaced: false },
  'storage.k8s.io/v1 StorageClass': { name: 'storageclasses', kind: 'StorageClass', namespaced: false },
}

const discoveryCache = new WeakMap<KubeClient['transport'], Map<string, readonly KubeApiResource[]>>()

/**
 * Looks up the API resource for an object's kind, or returns null if the API server does not serve it. A null result is
 * not cached, because a CustomResourceDefinition can add the kind later.
 */
export const findApiResource = async (
  client: KubeClient,
  { apiVersion, kind }: KubeManifest,
  signal: AbortSignal,
): Promise<KubeApiResource | null> => {
  const cache = discoveryCache.get(client.transport) ?? new Map<string, readonly KubeApiResource[]>()
  discoveryCache.set(client.transport, cache)
  const cached = () => cache.get(apiVersion)?.find((each) => each.kind === kind && !each.name.includes('/')) ?? null
  const resource = BUILT_IN_RESOURCES[`${apiVersion} ${kind}`] ?? cached()
  if (resource !== null) return resource

  const action = { verb: 'get', resource: `the kinds of ${apiVersion}`, namespace: null }
  const list = await nullIfNotFound(
    client.request<{ readonly resources?: readonly KubeApiResource[] }>(signal, action, {
      method: 'GET',
      path: buildApiPath(apiVersion),
    }),
  )
  cache.set(apiVersion, list?.resources ?? [])
  return cached()
}

/**
 * Returns the API paths of an object and its collection. The object's namespace is ignored for a cluster-wide kind.
 * Throws `unknown-kind`.
 */
const resolveObjectPath = async (client: KubeClient, object: KubeManifest, signal: AbortSignal) => {
  const { apiVersion, kind, metadata } = object
  const apiResource = await findApiResource(client, object, signal)
  if (apiResource === null)
    throw new KdrError(`the API server has no kind ${kind} in ${apiVersion}`, { code: 'unknown-kind' })
  const namespace = apiResource.namespaced ? (metadata.namespace ?? client.namespace) : null
  const namespacePath = namespace === null ? '' : `/namespaces/${encodeURIComponent(namespace)}`
  const collection = `${buildApiPath(apiVersion)}${namespacePath}/${apiResource.name}`
  const resource = [apiResource.name, ...apiVersion.split('/').slice(0, -1)].join('.')
  return {
    collection,
    path: `${collection}/${encodeURIComponent(metadata.name)}`,
    action: { resource, name: metadata.name, namespace },
  }
}

interface KubeWriteOptions {
  readonly dryRun?: boolean
  /** Refuses fields that the API server does not know, as kubectl does. */
  readonly strict?: boolean
}

const buildWriteQuery = ({ dryRun, strict }: KubeWriteOptions) => ({
  fieldManager: KDR_FIELD_MANAGER,
  ...(dryRun === true ? { dryRun: 'All' } : {}),
  ...(strict === true ? { fieldValidation: 'Strict' } : {}),
})

/** Reads one object. This and the next three functions throw `unknown-kind`, and the errors of `KubeClient.call`. */
export const readKubeObject = async <T = KubeManifest>(
  client: KubeClient,
  object: KubeManifest,
  signal: AbortSignal,
): Promise<T> => {
  const { path, action } = await resolveObjectPath(client, object, signal)
  return client.request<T>(signal, { verb: 'get', ...action }, { method: 'GET', path })
}

export const createKubeObject = async (
  client: KubeClient,
  object: KubeManifest,
  signal: AbortSignal,
  options: KubeWriteOptions = {},
) => {
  const { collection, action } = await resolveObjectPath(client, object, signal)
  const request = {
    method: 'POST',
    path: collection,
    query: buildWriteQuery(options),
    body: toKubectlJson(object),
  } as const
  return client.request<KubeManifest>(signal, { verb: 'create', ...action }, request)
}

export const deleteKubeObject = async (client: KubeClient, object: KubeManifest, signal: AbortSignal) => {
  const { path, action } = await resolveObjectPath(client, object, signal)
  return client.request<unknown>(signal, { verb: 'delete', ...action }, { method: 'DELETE', path })
}

export interface KubePatch {
  readonly type: 'merge-patch+json' | 'strategic-merge-patch+json' | 'json-patch+json'
  readonly body: object
  readonly subresource?: 'status'
}

export const patchKubeObject = async (
  client: KubeClient,
  object: KubeManifest,
  patch: KubePatch,
  signal: AbortSignal,
  options: KubeWriteOptions,
) => {
  const { path, action } = await resolveObjectPath(client, object, signal)
  const suffix = patch.subresource === undefined ? '' : `/${patch.subresource}`
  const request = {
    method: 'PATCH',
    path: path + suffix,
    query: buildWriteQuery(options),
    body: toKubectlJson(patch.body),
    contentType: `application/${patch.type}`,
  } as const
  return client.request<KubeManifest>(signal, { verb: 'patch', ...action, resource: action.resource + suffix }, request)
}

/** Returns the manifest of the last `kubectl apply`, or null if its annotation is missing or damaged. */
export const getLastApplied = ({ metadata }: KubernetesObject): KubeJsonObject | null => {
  try {
    const manifest: unknown = JSON.parse(metadata?.annotations?.[LAST_APPLIED_ANNOTATION] ?? 'null')
    return isKubeJsonObject(manifest) ? manifest : null
  } catch {
    return null
  }
}

/**
 * Returns the replicas of the last `kubectl apply`, even if the workload was scaled later. Null if that is not
 * recorded.
 */
export const getDeclaredReplicas = (workload: KubernetesObject): number | null => {
  const manifest = getLastApplied(workload) as { readonly spec?: { readonly replicas?: unknown } } | null
  const replicas = manifest === null ? null : (manifest.spec?.replicas ?? 1)
  return typeof replicas === 'number' && Number.isInteger(replicas) ? replicas : null
}

/**
 * Returns a version that changes with every change of an object's spec. For a Deployment, it also changes when its
 * controller writes an annotation, and kdr must then read the object again before it changes it.
 */
export const getSpecVersion = (metadata: V1ObjectMeta | undefined): string =>
  `${metadata?.uid ?? ''}/${metadata?.generation ?? ''}`

/** Identifies a workload as kdr has read it. A write with this reference is refused if the spec has changed since. */
export const toWorkloadRef = <Kind extends string>(kind: Kind, { metadata }: KubernetesObject) => ({
  kind,
  name: metadata?.name ?? '',
  version: getSpecVersion(metadata),
})

/** The API server's limit for all annotations of an object. */
const MAX_ANNOTATION_BYTES = 256 * KIB

/**
 * Records `manifest` on `object`. A manifest that is too large for that is applied without the annotation, as Helm
 * applies it.
 */
export const addLastApplied = (object: KubeManifest, manifest: KubeManifest): KubeManifest => {
  const annotations = { ...object.metadata.annotations, [LAST_APPLIED_ANNOTATION]: `${toKubectlJson(manifest)}\n` }
  const bytes = Buffer.byteLength(Object.entries(annotations).flat().join(''))
  return bytes > MAX_ANNOTATION_BYTES ? object : { ...object, metadata: { ...object.metadata, annotations } }
}
