// Applies the user's own manifests as `kubectl apply` does: it creates a missing object, patches an existing one,
// and records the manifest on the object for the next `kubectl apply`. Server-side apply would refuse manifests that
// kubectl takes, such as a variable set twice.

import type { V1Deployment, V1StatefulSet, V1StatefulSetSpec } from '@kubernetes/client-node'
import { hasCode, KdrError } from '../../../errors.ts'
import { LAST_APPLIED_ANNOTATION } from '../../../model/rebuild.ts'
import { getKubeStatusBody, type KubeClient } from '../client.ts'
import { releaseManagedFields } from '../field-managers.ts'
import { formatClientKubectl, SAVED_REPLICAS_ANNOTATION } from '../kubectl-commands.ts'
import { IDENTITY_ANNOTATION } from '../lease.ts'
import {
  addLastApplied,
  buildApiPath,
  createKubeObject,
  findApiResource,
  getLastApplied,
  isKubeJsonObject,
  type KubeJsonObject,
  type KubeManifest,
  type KubePatch,
  nullIfNotFound,
  patchKubeObject,
  readKubeObject,
  toKubectlJson,
} from '../objects.ts'
import type { RoleSelectors } from '../read/roster.ts'
import { getSavedReplicas } from './applications.ts'
import { badDeploymentError } from './manifests.ts'
import { isInstalledByKdr } from './optional-objects.ts'
import { countFormerPods, isClusterWorkload } from './statefulsets.ts'

interface OpenApiSchema {
  readonly $ref?: string
  readonly allOf?: readonly OpenApiSchema[]
  readonly properties?: Readonly<Record<string, OpenApiSchema>>
  readonly items?: OpenApiSchema
  readonly 'x-kubernetes-patch-strategy'?: string
  readonly 'x-kubernetes-patch-merge-key'?: string
  readonly 'x-kubernetes-group-version-kind'?: readonly { readonly kind: string }[]
}

interface OpenApiPatchOperation {
  readonly 'x-kubernetes-group-version-kind'?: { readonly kind: string }
  readonly requestBody?: { readonly content?: KubeJsonObject }
}

interface OpenApiDocument {
  readonly paths?: Readonly<Record<string, { readonly patch?: OpenApiPatchOperation }>>
  readonly components?: { readonly schemas?: Readonly<Record<string, OpenApiSchema>> }
}

/** A field in the schema of a kind. With an empty schema, a patch merges mappings and replaces lists. */
interface OpenApiField {
  readonly schema: OpenApiSchema
  readonly openApi: OpenApiDocument
}

const resolveSchema = ({ schema, openApi }: OpenApiField): OpenApiSchema => {
  const reference = schema.$ref ?? schema.allOf?.[0]?.$ref
  return reference === undefined
    ? schema
    : (openApi.components?.schemas?.[reference.slice(reference.lastIndexOf('/') + 1)] ?? {})
}

const getPropertyField = (field: OpenApiField, key: string): OpenApiField => ({
  ...field,
  schema: resolveSchema(field).properties?.[key] ?? {},
})
const hasStrategy = ({ schema }: OpenApiField, strategy: string): boolean =>
  schema['x-kubernetes-patch-strategy']?.split(',').includes(strategy) === true

/** The three versions of a field: as it was applied last, as the manifest wants it, and as it is now (`live`). */
interface ThreeWayVersions<T> {
  /** The field in the manifest that was applied last, or undefined if that did not have it. */
  readonly last: unknown
  readonly desired: T
  readonly live: T
}

const isEmptyObject = (object: KubeJsonObject): boolean => Object.keys(object).length === 0
const getOwnValue = (object: KubeJsonObject, key: string): unknown =>
  Object.hasOwn(object, key) ? object[key] : undefined

/** Removes all fields with the value null, which in a manifest means "not set". */
const removeNulls = <T>(value: T): T => {
  if (Array.isArray(value)) return value.map(removeNulls) as T
  if (!isKubeJsonObject(value)) return value
  return Object.fromEntries(
    Object.entries(value).flatMap(([key, each]) => (each === null ? [] : [[key, removeNulls(each)]])),
  ) as T
}

/** Builds the patch for a merged list of plain values, such as finalizers. */
const buildValuesPatch = (
  name: string,
  { last, desired, live }: ThreeWayVersions<readonly unknown[]>,
): KubeJsonObject => {
  const added = desired.filter((each) => !live.includes(each))
  const removed = (Array.isArray(last) ? last : []).filter((each) => !desired.includes(each) && live.includes(each))
  if (added.length + removed.length === 0) return {}
  return {
    [`$setElementOrder/${name}`]: desired,
    ...(added.length === 0 ? {} : { [name]: added }),
    ...(removed.length === 0 ? {} : { [`$deleteFromPrimitiveList/${name}`]: removed }),
  }
}

/** Builds the patch for a list whose items are merged by a key, such as containers by `name`. */
const buildItemsPatch = (
  name: string,
  key: string,
  { last, desired, live }: ThreeWayVersions<readonly KubeJsonObject[]>,
  field: OpenApiField,
): KubeJsonObject => {
  const lastItems = (Array.isArray(last) ? last : []).filter(isKubeJsonObject)
  const keysOf = (items: readonly KubeJsonObject[]) => items.map((item) => item[key])
  const [desiredKeys, liveKeys] = [keysOf(desired), keysOf(live)]
  const itemField = { ...field, schema: field.schema.items ?? {} }

  const changed = desired.flatMap((item, at) => {
    // If a key occurs twice, the second desired item is compared with the second one of the other versions.
    const earlierWithSameKey = desiredKeys.slice(0, at).filter((each) => each === item[key]).length
    const [lastItem, liveItem] = [lastItems, live].map(
      (items) => items.filter((each) => each[key] === item[key])[earlierWithSameKey],
    )
    if (liveItem === undefined) return [removeNulls(item)]
    const patch = buildMappingPatch(
      { last: lastItem, desired: item, live: liveItem },
      itemField,
      hasStrategy(field, 'retainKeys'),
    )
    return isEmptyObject(patch) ? [] : [{ [key]: item[key], ...patch }]
  })

  const removed = keysOf(lastItems).filter((each) => !desiredKeys.includes(each) && liveKeys.includes(each))
  const isInOrder = toKubectlJson(liveKeys.filter((each) => desiredKeys.includes(each))) === toKubectlJson(desiredKeys)
  if (changed.length + removed.length === 0 && isInOrder) return {}

  // A patch would mix up two items with the same key, such as one port for TCP and UDP, so the whole list is replaced.
  if ([desiredKeys, liveKeys].some((keys) => new Set(keys).size < keys.length))
    return { [name]: [...removeNulls(desired), { $patch: 'replace' }] }
  const items = [...changed, ...removed.map((each) => ({ [key]: each, $patch: 'delete' }))]

  return {
    [`$setElementOrder/${name}`]: desiredKeys.map((each) => ({ [key]: each })),
    ...(items.length === 0 ? {} : { [name]: items }),
  }
}

/** Returns the entries that one field adds to the patch of its mapping. In a patch, null removes a field. */
const buildFieldPatch = (
  name: string,
  { last, desired, live }: ThreeWayVersions<unknown>,
  field: OpenApiField,
): KubeJsonObject => {
  if (desired === null || desired === undefined) return live === undefined ? {} : { [name]: null }
  if (isKubeJsonObject(desired) && isKubeJsonObject(live) && !hasStrategy(field, 'replace')) {
    const patch = buildMappingPatch({ last, desired, live }, field, hasStrategy(field, 'retainKeys'))
    return isEmptyObject(patch) ? {} : { [name]: patch }
  }
  if (Array.isArray(desired) && Array.isArray(live) && hasStrategy(field, 'merge')) {
    const key = field.schema['x-kubernetes-patch-merge-key']
    if (key === undefined) return buildValuesPatch(name, { last, desired, live })
    if (desired.every(isKubeJsonObject)) return buildItemsPatch(name, key, { last, desired, live }, field)
  }
  const value = removeNulls(desired)
  return toKubectlJson(value) === toKubectlJson(live) ? {} : { [name]: value }
}

/**
 * Builds the patch for a mapping. With `retainKeys`, its fields exclude each other, as the sources of a volume do, so
 * the patch removes those that the manifest lacks.
 */
const buildMappingPatch = (
  { last, desired, live }: ThreeWayVersions<KubeJsonObject>,
  field: OpenApiField,
  retainKeys: boolean,
): KubeJsonObject => {
  const lastMapping = isKubeJsonObject(last) ? last : {}
  const entries = Object.keys({ ...lastMapping, ...desired }).flatMap((name) => {
    const versions = {
      last: getOwnValue(lastMapping, name),
      desired: getOwnValue(desired, name),
      live: getOwnValue(live, name),
    }
    return Object.entries(buildFieldPatch(name, versions, getPropertyField(field, name)))
  })

  const desiredNames = Object.keys(desired).filter((name) => desired[name] !== null)
  const needsRetainKeys =
    retainKeys &&
    desiredNames.length > 0 &&
    (entries.length > 0 || Object.keys(live).some((name) => !desiredNames.includes(name)))
  return { ...Object.fromEntries(entries), ...(needsRetainKeys ? { $retainKeys: desiredNames.sort() } : {}) }
}

const openApiCache = new WeakMap<KubeClient['transport'], Map<string, Promise<OpenApiDocument>>>()

/**
 * Reads the OpenAPI document of an API version, and caches it, because it has up to 2 MB. It is empty if the API server
 * has none (before Kubernetes 1.24) or refuses to show it.
 */
const readOpenApi = (client: KubeClient, apiVersion: string, signal: AbortSignal): Promise<OpenApiDocument> => {
  const cache = openApiCache.get(client.transport) ?? new Map<string, Promise<OpenApiDocument>>()
  openApiCache.set(client.transport, cache)
  const action = { verb: 'get', resource: `the schemas of ${apiVersion}`, namespace: null }
  const document =
    cache.get(apiVersion) ??
    client
      .request<OpenApiDocument>(signal, action, { method: 'GET', path: `/openapi/v3${buildApiPath(apiVersion)}` })
      .catch((error: unknown) => {
        if (hasCode(error, 'not-found', 'forbidden')) return {}
        cache.delete(apiVersion)
        throw error
      })
  cache.set(apiVersion, document)
  return document
}

/**
 * Builds the patch that `kubectl apply` would send for an existing object, or returns null if nothing changes. The
 * patch sets what the manifest says, removes what only the last applied manifest said, and keeps what others have
 * added.
 *
 * The API server's OpenAPI document says which lists are merged, and by which key. A custom resource, or a kind without
 * a schema, gets a JSON merge patch, which replaces each list.
 */
const buildThreeWayPatch = async (
  client: KubeClient,
  versions: ThreeWayVersions<KubeManifest>,
  signal: AbortSignal,
): Promise<KubePatch | null> => {
  const { last, desired, live } = versions
  const openApi = await readOpenApi(client, desired.apiVersion, signal)
  const isStrategic = Object.values(openApi.paths ?? {}).some(
    ({ patch }) =>
      patch?.['x-kubernetes-group-version-kind']?.kind === desired.kind &&
      patch.requestBody?.content?.['application/strategic-merge-patch+json'] !== undefined,
  )
  const schemas = isStrategic ? Object.values(openApi.components?.schemas ?? {}) : []
  const schema = schemas.find((each) =>
    each['x-kubernetes-group-version-kind']?.some(({ kind }) => kind === desired.kind),
  )
  const body = buildMappingPatch(
    { last, desired: { ...desired }, live: { ...live } },
    { schema: schema ?? {}, openApi },
    false,
  )
  if (isEmptyObject(body)) return null
  return { type: schema === undefined ? 'merge-patch+json' : 'strategic-merge-patch+json', body }
}

/** Reads the existing object of a manifest. Returns null if the object or its kind does not exist. */
export const readLiveObject = async (
  client: KubeClient,
  manifest: KubeManifest,
  signal: AbortSignal,
): Promise<KubeManifest | null> =>
  (await findApiResource(client, manifest, signal)) === null
    ? null
    : nullIfNotFound(readKubeObject(client, manifest, signal))

interface ScalableManifest extends KubeManifest {
  readonly spec?: Pick<V1StatefulSetSpec, 'replicas' | 'persistentVolumeClaimRetentionPolicy'>
}

/**
 * Changes an application's manifest so that applying it starts no pod. An existing workload keeps its scale, and a new
 * one is created at 0. An annotation records the saved replicas, to which kdr scales the application up later.
 */
const keepScaledDown = (desired: ScalableManifest, live: KubeManifest | null): KubeManifest => {
  const savedReplicas = live === null ? (desired.spec?.replicas ?? 1) : getSavedReplicas(live)
  const replicas = live === null ? 0 : ((live as ScalableManifest).spec?.replicas ?? 1)
  const annotations = {
    ...desired.metadata.annotations,
    ...(savedReplicas === null || savedReplicas === 0 ? {} : { [SAVED_REPLICAS_ANNOTATION]: String(savedReplicas) }),
  }

  // `whenScaled: Delete` from the manifest would delete the volume claims of pods that are still stopping.
  const policy =
    savedReplicas === null ? undefined : (live as ScalableManifest | null)?.spec?.persistentVolumeClaimRetentionPolicy
  const scaledDown: ScalableManifest = {
    ...desired,
    metadata: { ...desired.metadata, annotations },
    spec: { ...desired.spec, replicas, ...(policy && { persistentVolumeClaimRetentionPolicy: policy }) },
  }
  return scaledDown
}

/**
 * Returns the manifest with the replicas that a rebuild needs. Applications are not started. A scaled-down workload of
 * the cluster gets its former replicas if the manifest has none, because it would otherwise stay at 0.
 */
export const withRebuildScale = async (
  { client, selectors }: { readonly client: KubeClient; readonly selectors: RoleSelectors },
  manifest: ScalableManifest,
  live: ScalableManifest | null,
  signal: AbortSignal,
): Promise<ScalableManifest> => {
  if (manifest.kind !== 'Deployment' && manifest.kind !== 'StatefulSet') return manifest
  // kdr protect pauses by itself until the data is back, and no later step would start it.
  if (live === null && isInstalledByKdr(manifest)) return manifest
  if (!isClusterWorkload(manifest as V1Deployment | V1StatefulSet, selectors)) return keepScaledDown(manifest, live)
  if (manifest.spec?.replicas != null || live?.spec?.replicas !== 0) return manifest
  const replicas = await countFormerPods(client, live as V1StatefulSet, signal)
  return { ...manifest, spec: { ...manifest.spec, replicas } }
}

/** The metadata fields that the API server and controllers write. */
export const SERVER_METADATA_FIELDS = [
  'uid',
  'resourceVersion',
  'generation',
  'creationTimestamp',
  'managedFields',
  'selfLink',
]
/** The fields to remove from a manifest that was saved with `kubectl get`. They describe the lost object. */
const SERVER_FIELDS = [...SERVER_METADATA_FIELDS, 'deletionTimestamp', 'deletionGracePeriodSeconds']
const SERVER_ANNOTATIONS = [LAST_APPLIED_ANNOTATION, IDENTITY_ANNOTATION, 'deployment.kubernetes.io/revision']

const omitKeys = (object: unknown, keys: readonly string[]): KubeJsonObject =>
  Object.fromEntries(Object.entries(isKubeJsonObject(object) ? object : {}).filter(([key]) => !keys.includes(key)))

const removeServerFields = <T extends { readonly metadata?: unknown }>(object: T, namespaced: boolean): T => {
  const metadata = omitKeys(object.metadata, namespaced ? SERVER_FIELDS : [...SERVER_FIELDS, 'namespace'])
  // kubectl reads an annotation without a value as empty text.
  const annotations = Object.entries(omitKeys(metadata['annotations'], SERVER_ANNOTATIONS)).map(([key, value]) => [
    key,
    value ?? '',
  ])
  return { ...object, metadata: { ...metadata, annotations: Object.fromEntries(annotations) } }
}

interface KubeApplyInput {
  /** The manifest as the user wrote it. */
  readonly manifest: KubeManifest
  /** The manifest with kdr's own changes. */
  readonly desired: KubeManifest
  /** The existing object, or null if there is none. */
  readonly live: KubeManifest | null
}

const createOrPatch = async (
  client: KubeClient,
  { manifest, desired, live }: KubeApplyInput,
  dryRun: boolean,
  signal: AbortSignal,
): Promise<KubeManifest> => {
  const namespaced = (await findApiResource(client, manifest, signal))?.namespaced ?? true
  const object = addLastApplied(removeServerFields(desired, namespaced), removeServerFields(manifest, namespaced))
  const options = { dryRun, strict: true }
  if (live === null) return createKubeObject(client, removeNulls(object), signal, options)
  const last = removeServerFields(getLastApplied(live) ?? {}, namespaced)
  const patch = await buildThreeWayPatch(client, { last, desired: object, live }, signal)
  return patch === null ? live : patchKubeObject(client, object, patch, signal, options)
}

/** Turns the API server's refusal of a manifest into a usage error. Returns null if the error has another cause. */
const toManifestError = (client: KubeClient, { kind, metadata }: KubeManifest, error: KdrError): KdrError | null => {
  const refused = (why: string, hint: string) =>
    badDeploymentError(`${kind} ${metadata.name} cannot be applied: ${why}`, hint)
  if (error.code === 'unknown-kind')
    return refused(error.message, 'install its CustomResourceDefinition, or correct its apiVersion')
  if (error.code !== 'invalid' && getKubeStatusBody(error)?.['code'] !== 400) return null

  // The API server quotes the whole patched object, which may have secrets, so that part is removed.
  const why = error.message.replace(/Invalid value: "(?:map\[|\{).*[\]}]": /s, '')
  const remove = formatClientKubectl(
    { ...client, namespace: metadata.namespace ?? client.namespace },
    `delete ${kind.toLowerCase()} ${metadata.name}`,
  )
  const isImmutable = kind === 'StatefulSet' && why.includes('updates to statefulset spec')

  return refused(
    why,
    isImmutable
      ? `if it already exists and all its data is lost: ${remove}; then kdr creates it`
      : 'repair the manifest',
  )
}

/**
 * Applies a manifest, and returns the object as the API server stores it. With `dryRun`, nothing is stored. Throws the
 * usage error `bad-deployment` if the API server refuses the manifest.
 */
export const applyLikeKubectl = async (
  client: KubeClient,
  input: KubeApplyInput,
  dryRun: boolean,
  signal: AbortSignal,
): Promise<KubeManifest> => {
  try {
    const stored = await createOrPatch(client, input, dryRun, signal)
    if (!dryRun) await releaseManagedFields(client, () => stored, signal)
    return stored
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    // A controller has created the object meanwhile, as it does with the ServiceAccount of a new namespace.
    const live =
      error.code === 'conflict' && input.live === null ? await readLiveObject(client, input.manifest, signal) : null
    if (live !== null) return applyLikeKubectl(client, { ...input, live }, dryRun, signal)
    throw toManifestError(client, input.manifest, error) ?? error
  }
}

/** Creates the object of a manifest. One that exists already stays as it is. Throws like `applyLikeKubectl`. */
export const createLikeKubectl = async (
  client: KubeClient,
  input: Omit<KubeApplyInput, 'live'>,
  signal: AbortSignal,
): Promise<void> => {
  try {
    const stored = await createOrPatch(client, { ...input, live: null }, false, signal)
    await releaseManagedFields(client, () => stored, signal)
  } catch (error) {
    if (!(error instanceof KdrError)) throw error
    if (error.code !== 'conflict') throw toManifestError(client, input.manifest, error) ?? error
  }
}
