// The patch that `kubectl apply` sends for an object that exists. It sets what the manifest says, removes what only the last applied
// manifest said, and keeps what others have added. The API server's OpenAPI document says which lists are merged, and by which key.
import { KdrError } from '../../../errors.ts'
import type { KubeClient } from '../client.ts'
import { apiPath, isJsonObject, type JsonObject, type Manifest, type Patch, toJson } from '../objects.ts'

interface Schema {
  readonly $ref?: string
  readonly allOf?: readonly Schema[]
  readonly properties?: Readonly<Record<string, Schema>>
  readonly items?: Schema
  readonly 'x-kubernetes-patch-strategy'?: string
  readonly 'x-kubernetes-patch-merge-key'?: string
  readonly 'x-kubernetes-group-version-kind'?: readonly { readonly kind: string }[]
}

interface PatchOperation {
  readonly 'x-kubernetes-group-version-kind'?: { readonly kind: string }
  readonly requestBody?: { readonly content?: JsonObject }
}

interface OpenApi {
  readonly paths?: Readonly<Record<string, { readonly patch?: PatchOperation }>>
  readonly components?: { readonly schemas?: Readonly<Record<string, Schema>> }
}

/** A place in the schema of a kind. An empty schema merges mappings and replaces lists. */
interface Field {
  readonly schema: Schema
  readonly openApi: OpenApi
}

const resolve = ({ schema, openApi }: Field): Schema => {
  const reference = schema.$ref ?? schema.allOf?.[0]?.$ref
  return reference === undefined ? schema : (openApi.components?.schemas?.[reference.slice(reference.lastIndexOf('/') + 1)] ?? {})
}

const propertyOf = (field: Field, key: string): Field => ({ ...field, schema: resolve(field).properties?.[key] ?? {} })
const hasStrategy = ({ schema }: Field, strategy: string): boolean => schema['x-kubernetes-patch-strategy']?.split(',').includes(strategy) === true

interface Versions<T> {
  /** The manifest that was applied last; undefined: it did not have this field. */
  readonly last: unknown
  readonly wanted: T
  readonly live: T
}

const isEmpty = (object: JsonObject): boolean => Object.keys(object).length === 0
const valueAt = (object: JsonObject, key: string): unknown => (Object.hasOwn(object, key) ? object[key] : undefined)

/** A field with the value null is a field that is not set. */
export const withoutNulls = <T>(value: T): T => {
  if (Array.isArray(value)) return value.map(withoutNulls) as T
  if (!isJsonObject(value)) return value
  return Object.fromEntries(Object.entries(value).flatMap(([key, each]) => (each === null ? [] : [[key, withoutNulls(each)]]))) as T
}

/** A merged list of plain values, such as finalizers. */
const valuesPatch = (name: string, { last, wanted, live }: Versions<readonly unknown[]>): JsonObject => {
  const added = wanted.filter((each) => !live.includes(each))
  const removed = (Array.isArray(last) ? last : []).filter((each) => !wanted.includes(each) && live.includes(each))
  if (added.length + removed.length === 0) return {}
  return {
    [`$setElementOrder/${name}`]: wanted,
    ...(added.length === 0 ? {} : { [name]: added }),
    ...(removed.length === 0 ? {} : { [`$deleteFromPrimitiveList/${name}`]: removed }),
  }
}

/** A list whose items are merged by a key, such as containers by `name`. */
const itemsPatch = (name: string, key: string, { last, wanted, live }: Versions<readonly JsonObject[]>, field: Field): JsonObject => {
  const lastItems = (Array.isArray(last) ? last : []).filter(isJsonObject)
  const keysOf = (items: readonly JsonObject[]) => items.map((item) => item[key])
  const [wantedKeys, liveKeys] = [keysOf(wanted), keysOf(live)]
  const itemField = { ...field, schema: field.schema.items ?? {} }
  const changed = wanted.flatMap((item, at) => {
    const repeats = wantedKeys.slice(0, at).filter((each) => each === item[key]).length
    const [lastItem, liveItem] = [lastItems, live].map((items) => items.filter((each) => each[key] === item[key])[repeats])
    if (liveItem === undefined) return [withoutNulls(item)]
    const patch = mappingPatch({ last: lastItem, wanted: item, live: liveItem }, itemField, hasStrategy(field, 'retainKeys'))
    return isEmpty(patch) ? [] : [{ [key]: item[key], ...patch }]
  })
  const removed = keysOf(lastItems).filter((each) => !wantedKeys.includes(each) && liveKeys.includes(each))
  const isInOrder = toJson(liveKeys.filter((each) => wantedKeys.includes(each))) === toJson(wantedKeys)
  if (changed.length + removed.length === 0 && isInOrder) return {}
  // A patch cannot tell two items with one key apart, such as one port for TCP and UDP, and would mix them up.
  if ([wantedKeys, liveKeys].some((keys) => new Set(keys).size < keys.length)) return { [name]: [...withoutNulls(wanted), { $patch: 'replace' }] }
  const items = [...changed, ...removed.map((each) => ({ [key]: each, $patch: 'delete' }))]
  return { [`$setElementOrder/${name}`]: wantedKeys.map((each) => ({ [key]: each })), ...(items.length === 0 ? {} : { [name]: items }) }
}

/** The entries that one field adds to the patch of its mapping. */
const fieldPatch = (name: string, { last, wanted, live }: Versions<unknown>, field: Field): JsonObject => {
  if (wanted === null || wanted === undefined) return live === undefined ? {} : { [name]: null }
  if (isJsonObject(wanted) && isJsonObject(live) && !hasStrategy(field, 'replace')) {
    const patch = mappingPatch({ last, wanted, live }, field, hasStrategy(field, 'retainKeys'))
    return isEmpty(patch) ? {} : { [name]: patch }
  }
  if (Array.isArray(wanted) && Array.isArray(live) && hasStrategy(field, 'merge')) {
    const key = field.schema['x-kubernetes-patch-merge-key']
    if (key === undefined) return valuesPatch(name, { last, wanted, live })
    if (wanted.every(isJsonObject)) return itemsPatch(name, key, { last, wanted, live }, field)
  }
  const value = withoutNulls(wanted)
  return toJson(value) === toJson(live) ? {} : { [name]: value }
}

/** `retainKeys`: the fields exclude each other, as the sources of a volume do, so those that the manifest lacks are removed. */
const mappingPatch = ({ last, wanted, live }: Versions<JsonObject>, field: Field, retainKeys: boolean): JsonObject => {
  const before = isJsonObject(last) ? last : {}
  const entries = Object.keys({ ...before, ...wanted }).flatMap((name) =>
    Object.entries(fieldPatch(name, { last: valueAt(before, name), wanted: valueAt(wanted, name), live: valueAt(live, name) }, propertyOf(field, name))),
  )
  const kept = Object.keys(wanted).filter((name) => wanted[name] !== null)
  const retains = retainKeys && kept.length > 0 && (entries.length > 0 || Object.keys(live).some((name) => !kept.includes(name)))
  return { ...Object.fromEntries(entries), ...(retains ? { $retainKeys: kept.sort() } : {}) }
}

const documents = new WeakMap<KubeClient['config'], Map<string, Promise<OpenApi>>>()

/** Read once: a document has up to 2 MB. It is empty where the API server has none (before Kubernetes 1.24) or does not show it. */
const openApiOf = (client: KubeClient, apiVersion: string, signal: AbortSignal): Promise<OpenApi> => {
  const cache = documents.get(client.config) ?? new Map<string, Promise<OpenApi>>()
  documents.set(client.config, cache)
  const ask = { verb: 'get', resource: `the schemas of ${apiVersion}`, namespace: null }
  const document =
    cache.get(apiVersion) ??
    client.request<OpenApi>(signal, ask, { method: 'GET', path: `/openapi/v3${apiPath(apiVersion)}` }).catch((error: unknown) => {
      if (error instanceof KdrError && (error.code === 'not-found' || error.code === 'forbidden')) return {}
      cache.delete(apiVersion)
      throw error
    })
  cache.set(apiVersion, document)
  return document
}

/** null: nothing to change. A custom resource, and a kind without a schema, gets a JSON merge patch, which replaces each list. */
export const threeWayPatch = async (client: KubeClient, { last, wanted, live }: Versions<Manifest>, signal: AbortSignal): Promise<Patch | null> => {
  const openApi = await openApiOf(client, wanted.apiVersion, signal)
  const isStrategic = Object.values(openApi.paths ?? {}).some(
    ({ patch }) =>
      patch?.['x-kubernetes-group-version-kind']?.kind === wanted.kind && patch.requestBody?.content?.['application/strategic-merge-patch+json'] !== undefined,
  )
  const schemas = isStrategic ? Object.values(openApi.components?.schemas ?? {}) : []
  const schema = schemas.find((each) => each['x-kubernetes-group-version-kind']?.some(({ kind }) => kind === wanted.kind))
  const body = mappingPatch({ last, wanted: { ...wanted }, live: { ...live } }, { schema: schema ?? {}, openApi }, false)
  if (isEmpty(body)) return null
  return { type: schema === undefined ? 'merge-patch+json' : 'strategic-merge-patch+json', body }
}
