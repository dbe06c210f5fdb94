// Objects of any kind as plain JSON. Whatever a user wrote goes through here, and not through the typed APIs of the client library: those
// drop every field that they do not know, and know some only by another name, such as `from` of a NetworkPolicy.
import type { KubernetesObject } from '@kubernetes/client-node'
import { KdrError } from '../../errors.ts'
import type { KubeClient } from './client.ts'

export type JsonObject = Readonly<Record<string, unknown>>

export const isJsonObject = (value: unknown): value is JsonObject => typeof value === 'object' && value !== null && !Array.isArray(value)

/** An object of any kind. */
export interface Manifest extends KubernetesObject {
  readonly apiVersion: string
  readonly kind: string
  readonly metadata: NonNullable<KubernetesObject['metadata']> & { readonly name: string }
}

/** JSON byte for byte as kubectl writes it, with sorted keys. It keeps every digit of a bigint. */
export const toJson = (value: unknown): string => {
  if (typeof value === 'bigint') return String(value)
  if (Array.isArray(value)) return `[${value.map(toJson).join(',')}]`
  if (!isJsonObject(value) || value instanceof Date)
    return JSON.stringify(value ?? null).replaceAll(/[<>&\u2028\u2029]/g, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`)
  const keys = Object.keys(value).filter((key) => value[key] !== undefined)
  const fields = keys.sort().map((key) => `${toJson(key)}:${toJson(value[key])}`)
  return `{${fields.join(',')}}`
}

/** null instead of the error `not-found`. */
export const unlessNotFound = <T>(request: Promise<T>): Promise<T | null> =>
  request.catch((error: unknown) => {
    if (error instanceof KdrError && error.code === 'not-found') return null
    throw error
  })

interface ApiResource {
  /** `networkpolicies`, `deployments/scale`. */
  readonly name: string
  readonly kind: string
  readonly namespaced: boolean
}

export const apiPath = (apiVersion: string): string =>
  `/${apiVersion.includes('/') ? 'apis' : 'api'}/${apiVersion.split('/').map(encodeURIComponent).join('/')}`

/** Kinds that kdr itself reads and writes need no request to find them. */
const KNOWN: Readonly<Record<string, ApiResource>> = {
  'apps/v1 StatefulSet': { name: 'statefulsets', kind: 'StatefulSet', namespaced: true },
  'v1 PersistentVolumeClaim': { name: 'persistentvolumeclaims', kind: 'PersistentVolumeClaim', namespaced: true },
  'storage.k8s.io/v1 StorageClass': { name: 'storageclasses', kind: 'StorageClass', namespaced: false },
}

const discovered = new WeakMap<KubeClient['config'], Map<string, readonly ApiResource[]>>()

/** null: the API server does not serve this kind. That answer is not cached, because a CustomResourceDefinition can add the kind. */
export const findResource = async (client: KubeClient, { apiVersion, kind }: Manifest, signal: AbortSignal): Promise<ApiResource | null> => {
  const cache = discovered.get(client.config) ?? new Map<string, readonly ApiResource[]>()
  discovered.set(client.config, cache)
  const cached = () => cache.get(apiVersion)?.find((each) => each.kind === kind && !each.name.includes('/')) ?? null
  const known = KNOWN[`${apiVersion} ${kind}`] ?? cached()
  if (known !== null) return known
  const ask = { verb: 'get', resource: `the kinds of ${apiVersion}`, namespace: null }
  const list = await unlessNotFound(client.request<{ readonly resources?: readonly ApiResource[] }>(signal, ask, { method: 'GET', path: apiPath(apiVersion) }))
  cache.set(apiVersion, list?.resources ?? [])
  return cached()
}

/** Where an object is. A kind without namespaces ignores the namespace of the object. Throws `unknown-kind`. */
const locate = async (client: KubeClient, object: Manifest, signal: AbortSignal) => {
  const { apiVersion, kind, metadata } = object
  const found = await findResource(client, object, signal)
  if (found === null) throw new KdrError(`the API server has no kind ${kind} in ${apiVersion}`, { code: 'unknown-kind' })
  const namespace = found.namespaced ? (metadata.namespace ?? client.namespace) : null
  const collection = `${apiPath(apiVersion)}${namespace === null ? '' : `/namespaces/${encodeURIComponent(namespace)}`}/${found.name}`
  const resource = [found.name, ...apiVersion.split('/').slice(0, -1)].join('.')
  return { collection, path: `${collection}/${encodeURIComponent(metadata.name)}`, ask: { resource, name: metadata.name, namespace } }
}

export interface WriteOptions {
  readonly dryRun?: boolean
  /** Refuses fields that the API server does not know, as kubectl does. */
  readonly strict?: boolean
}

const queryOf = ({ dryRun, strict }: WriteOptions) => ({
  fieldManager: 'kdr',
  ...(dryRun === true ? { dryRun: 'All' } : {}),
  ...(strict === true ? { fieldValidation: 'Strict' } : {}),
})

/** These functions throw `unknown-kind`, and what `KubeClient.call` throws. */
export const readObject = async <T = Manifest>(client: KubeClient, object: Manifest, signal: AbortSignal): Promise<T> => {
  const { path, ask } = await locate(client, object, signal)
  return client.request<T>(signal, { verb: 'get', ...ask }, { method: 'GET', path })
}

export const createObject = async (client: KubeClient, object: Manifest, signal: AbortSignal, options: WriteOptions = {}): Promise<Manifest> => {
  const { collection, ask } = await locate(client, object, signal)
  return client.request(signal, { verb: 'create', ...ask }, { method: 'POST', path: collection, query: queryOf(options), body: toJson(object) })
}

export interface Patch {
  readonly type: 'merge-patch+json' | 'strategic-merge-patch+json' | 'apply-patch+yaml'
  readonly body: object
}

export const patchObject = async (client: KubeClient, object: Manifest, patch: Patch, signal: AbortSignal, options: WriteOptions = {}): Promise<Manifest> => {
  const { path, ask } = await locate(client, object, signal)
  const request = { method: 'PATCH', path, query: queryOf(options), body: toJson(patch.body), contentType: `application/${patch.type}` } as const
  return client.request(signal, { verb: 'patch', ...ask }, request)
}
