// Plans what a rebuild of the cluster would create and change, from its manifests or from its remaining StatefulSets. A
// rebuild mark is the annotation that each StatefulSet has while a rebuild is unfinished.

import { createHash } from 'node:crypto'
import type { V1StatefulSet } from '@kubernetes/client-node'
import { compact, unique } from '../../../collections.ts'
import type { DeploymentChange, DeploymentPlan } from '../../../model/rebuild.ts'
import { LAST_APPLIED_ANNOTATION } from '../../../model/rebuild.ts'
import type { KubeClient } from '../client.ts'
import { adviseHelmAdoption, findHelmRelease, HELM_RELEASE_ANNOTATION, hasHelmLabels } from '../helm.ts'
import { formatClientKubectl, toCommandTarget } from '../kubectl-commands.ts'
import { isKubeJsonObject, type KubeJsonObject, type KubeManifest, toKubectlJson } from '../objects.ts'
import { getRolesOfPod, type RoleSelectors } from '../read/roster.ts'
import { identifyManifests } from '../read/unlabelled.ts'
import { getControllerRef, listResourcePage } from '../resources.ts'
import { STRIMZI_CLUSTER_LABEL } from '../strimzi/resources.ts'
import { applyLikeKubectl, readLiveObject, SERVER_METADATA_FIELDS, withRebuildScale } from './apply.ts'
import { badDeploymentError, groupByApplyStage, isHelmOutput, readKubeManifests } from './manifests.ts'
import { createLostNamespace, listLostNamespaces } from './namespaces.ts'
import { adviseOnSkippedManifests, canSkipManifest } from './optional-objects.ts'
import {
  hasRebuildMark,
  isClaimLost,
  isClusterWorkload,
  isQuorumStatefulSet,
  isRebuildResumable,
  listClusterStatefulSets,
  listStatefulSetClaims,
  planStatefulSetScales,
  refuseOrphanedClaims,
  type StatefulSetScale,
} from './statefulsets.ts'

const KDR_ANNOTATION_PREFIX = 'kdr.dev/'
const SECRET_PATTERN = /passw|secret|token|credential|jaas|api[-_.]?key|private[-_.]?key/i
const HIDDEN_VALUE = '(hidden)'

/** An empty mapping has a meaning: as a rule of a NetworkPolicy, it admits everything. */
const EMPTY_MAPPING = '{}'

/** Returns the key of a list's item: its name if it has one, so that a new first item does not change all others. */
const getItemKey = (value: unknown, at: number): string =>
  isKubeJsonObject(value) && typeof value['name'] === 'string' ? value['name'] : String(at)

/** Lists the values in an object with their paths, such as `spec.replicas`. A text gives one entry for each line. */
const flattenManifestValues = (value: unknown, path: string): readonly (readonly [string, string])[] => {
  if (Array.isArray(value))
    return value.flatMap((each, at) => flattenManifestValues(each, `${path}[${getItemKey(each, at)}]`))
  if (isKubeJsonObject(value) && Object.keys(value).length === 0) return [[path, EMPTY_MAPPING]]
  if (isKubeJsonObject(value))
    return Object.entries(value).flatMap(([key, each]) =>
      flattenManifestValues(each, path === '' ? key : `${path}.${key}`),
    )
  if (value === null || value === undefined) return []
  const lines = String(value).trimEnd().split('\n')
  return lines.length === 1 ? [[path, String(value)]] : lines.map((line, at) => [`${path} line ${at + 1}`, line])
}

/** Returns the metadata without the fields and annotations that the API server, kubectl or kdr write. */
const getUserMetadata = ({ annotations, ...metadata }: KubeJsonObject): KubeJsonObject => ({
  ...Object.fromEntries(Object.entries(metadata).filter(([key]) => !SERVER_METADATA_FIELDS.includes(key))),
  annotations: Object.fromEntries(
    Object.entries(isKubeJsonObject(annotations) ? annotations : {}).filter(
      ([key]) => key !== LAST_APPLIED_ANNOTATION && !key.startsWith(KDR_ANNOTATION_PREFIX),
    ),
  ),
})

/** Flattens an object into a map of paths and values. It goes through JSON, so that dates and numbers have one form. */
const toSettingsMap = (object: unknown): ReadonlyMap<string, string> => {
  const { status: _, metadata, ...rest } = JSON.parse(JSON.stringify(object)) as KubeJsonObject
  return new Map(
    flattenManifestValues({ ...rest, metadata: getUserMetadata(isKubeJsonObject(metadata) ? metadata : {}) }, ''),
  )
}

/**
 * Returns the difference between two versions of an object, one line for each setting. It hides secrets, and leaves out
 * the API server's own fields. The list is empty if nothing differs.
 */
export const diffKubeObjects = (before: unknown, after: unknown): readonly string[] => {
  const [oldSettings, newSettings] = [toSettingsMap(before), toSettingsMap(after)]
  const isSecret = oldSettings.get('kind') === 'Secret'

  const formatSetting = (path: string, value: string): string => {
    const hides =
      SECRET_PATTERN.test(path) || SECRET_PATTERN.test(value) || (isSecret && /^(?:data|stringData)\b/.test(path))
    return `${path}: ${hides ? HIDDEN_VALUE : value}`
  }

  const paths = [...new Set([...oldSettings.keys(), ...newSettings.keys()])]
  return paths.flatMap((path) => {
    const [oldValue, newValue] = [oldSettings.get(path), newSettings.get(path)]
    if (oldValue === newValue) return []
    // If an empty mapping was filled or emptied, the lines for its fields already show that.
    if ((oldValue ?? newValue) === EMPTY_MAPPING && paths.some((other) => other.startsWith(`${path}.`))) return []
    return compact([
      oldValue !== undefined && `- ${formatSetting(path, oldValue)}`,
      newValue !== undefined && `+ ${formatSetting(path, newValue)}`,
    ])
  })
}

export interface KubeRebuildContext {
  readonly client: KubeClient
  readonly selectors: RoleSelectors
}

/** What a rebuild works from: either manifests to apply, or existing StatefulSets to scale. */
export interface KubeRebuildSource extends Pick<DeploymentPlan, 'createsTopics'> {
  /** Names the source for the user. */
  readonly source: string
  readonly manifests: readonly KubeManifest[]
  readonly statefulSets: readonly StatefulSetScale[]
}

export const isClusterManifest = (manifest: KubeManifest, { client, selectors }: KubeRebuildContext): boolean =>
  manifest.kind === 'StatefulSet' &&
  manifest.metadata.namespace === client.namespace &&
  isClusterWorkload(manifest as V1StatefulSet, selectors)

/** Finds a broker pod that belongs to no StatefulSet. An operator has then created it, and kdr has nothing to build. */
const findOperatorBroker = async ({ client, selectors }: KubeRebuildContext, signal: AbortSignal) => {
  const { items } = await listResourcePage(client, 'pods', signal)
  return items.find(
    (pod) => getControllerRef(pod.metadata)?.kind !== 'StatefulSet' && getRolesOfPod(pod, selectors).includes('broker'),
  )
}

/**
 * Decides what the rebuild works from. Throws the usage error `bad-deployment` or `no-deployment` if nothing describes
 * the brokers.
 */
const resolveRebuildSource = async (
  context: KubeRebuildContext,
  files: readonly string[],
  existing: readonly V1StatefulSet[],
  signal: AbortSignal,
): Promise<KubeRebuildSource> => {
  const { namespace } = context.client

  const broker = files.length === 0 ? await findOperatorBroker(context, signal) : undefined
  const isStrimzi = broker?.metadata?.labels?.[STRIMZI_CLUSTER_LABEL] !== undefined
  if (broker !== undefined)
    return { source: 'their operator', manifests: [], statefulSets: [], ...(isStrimzi && { createsTopics: true }) }

  if (files.length === 0)
    return {
      source: `the StatefulSets of namespace ${namespace}`,
      manifests: [],
      statefulSets: planStatefulSetScales(existing, context.selectors, namespace),
    }

  const manifests = readKubeManifests(files, namespace)
  await identifyManifests(context.selectors, manifests, namespace)
  if (manifests.some((each) => isClusterManifest(each, context)))
    return { source: files.join(', '), manifests, statefulSets: [] }

  throw badDeploymentError(
    `${files.join(', ')} has no StatefulSet of brokers for namespace ${namespace}`,
    'name the manifests of the cluster. If an operator creates its pods, apply its custom resources by hand, ' +
      'then run the same command again: kdr restores into the empty cluster',
  )
}

/**
 * Returns a hash of the desired state, with which kdr notices a change after the user has seen the plan. The
 * progress of the rebuild does not affect it.
 */
const computeManifestsDigest = ({ manifests, statefulSets }: KubeRebuildSource): string => {
  const desired = statefulSets.map(({ statefulSet, replicas }) => [
    statefulSet.metadata?.name,
    replicas,
    statefulSet.spec?.template,
  ])
  return createHash('sha256')
    .update(
      JSON.stringify([manifests, desired], (_, value) => (typeof value === 'bigint' ? toKubectlJson(value) : value)),
    )
    .digest('hex')
}

interface DependentManifest extends KubeManifest {
  readonly roleRef?: { readonly kind?: string; readonly name?: string }
  readonly spec?: {
    readonly group?: string
    readonly names?: { readonly kind?: string }
    readonly serviceAccountName?: string
    readonly priorityClassName?: string
  }
}

/** Returns whether the API server needs `other` to exist before it can validate `object`. */
const dependsOn = (object: DependentManifest, other: DependentManifest): boolean => {
  const { name } = other.metadata
  switch (other.kind) {
    case 'Namespace':
      return object.kind !== 'Namespace' && object.metadata.namespace === name
    case 'CustomResourceDefinition':
      return object.kind === other.spec?.names?.kind && object.apiVersion.startsWith(`${other.spec.group}/`)
    case 'ServiceAccount':
      return object.kind === 'Pod' && object.spec?.serviceAccountName === name
    case 'PriorityClass':
      return object.kind === 'Pod' && object.spec?.priorityClassName === name
    default:
      return object.roleRef?.kind === other.kind && object.roleRef.name === name
  }
}

interface PlannedManifest {
  readonly manifest: KubeManifest
  /** What applying the manifest would change, or null if the object already matches it. */
  readonly change: DeploymentChange | null
  /** kdr may not apply this manifest, and continues without it. */
  readonly isSkipped?: true
  /** The existing object, if there is one. */
  readonly live?: KubeManifest
}

/** Lists the manifests' other workloads, such as applications, that should run but have no ready pod. */
const findStoppedServices = (
  context: KubeRebuildContext,
  planned: readonly PlannedManifest[],
): Pick<DeploymentPlan, 'stoppedServices'> => {
  const { client } = context
  const names = planned.flatMap(({ manifest, live, isSkipped }) => {
    const { kind, metadata } = manifest
    if (isSkipped) return []
    if (!['Deployment', 'StatefulSet'].includes(kind) || isClusterManifest(manifest, context)) return []
    if ((manifest as V1StatefulSet).spec?.replicas === 0 || (live as V1StatefulSet | undefined)?.status?.readyReplicas)
      return []
    return compact([
      metadata.namespace !== client.namespace && metadata.namespace,
      kind.toLowerCase(),
      metadata.name,
    ]).join('/')
  })
  const advice = `look at them: ${formatClientKubectl(client, 'get deployments,statefulsets --all-namespaces', 'cluster')}`
  return names.length === 0 ? {} : { stoppedServices: { names, advice } }
}

/** Advises a Helm adoption for each release that will have objects which Helm does not recognise as its own. */
export const planHelmAdoptions = (
  { client }: KubeRebuildContext,
  files: readonly string[],
  planned: readonly PlannedManifest[],
): Pick<DeploymentPlan, 'followUps'> => {
  const isRendered = isHelmOutput(files)
  const unowned = planned
    .filter(({ manifest }) => manifest.kind !== 'Namespace')
    .map(({ manifest, live = manifest }) => live.metadata)
    .filter((each) => (isRendered || hasHelmLabels(each)) && !each.annotations?.[HELM_RELEASE_ANNOTATION])
  if (unowned.length === 0) return {}
  const releases = unique(compact(unowned.map(findHelmRelease)))
  return {
    followUps: (releases.length > 0 ? releases : [undefined]).map((name) =>
      adviseHelmAdoption(toCommandTarget(client), name),
    ),
  }
}

/**
 * Finds out with a dry run what applying one manifest would change. `earlier` has the manifests that are applied before
 * it. If it depends on one that does not exist yet, such as its namespace, no dry run is possible.
 */
const planManifest = async (
  { client, selectors }: KubeRebuildContext,
  manifest: KubeManifest,
  earlier: readonly PlannedManifest[],
  signal: AbortSignal,
): Promise<PlannedManifest> => {
  const what = `${manifest.kind} ${manifest.metadata.name}`
  const live = await readLiveObject(client, manifest, signal)

  const isNotAppliedYet = ({ manifest: other, change }: PlannedManifest) =>
    change?.change === 'create' || (change !== null && other.kind === 'CustomResourceDefinition')
  if (earlier.some((other) => isNotAppliedYet(other) && dependsOn(manifest, other.manifest)))
    return { manifest, change: { what, change: live === null ? 'create' : 'change', diff: [] } }

  const result = await applyLikeKubectl(
    client,
    { manifest, desired: await withRebuildScale({ client, selectors }, manifest, live, signal), live },
    true,
    signal,
  )
  if (live === null) return { manifest, change: { what, change: 'create', diff: [] } }
  // Each line of the diff begins with `+ ` or `- `. The object's name goes after that sign.
  const diff = diffKubeObjects(live, result).map((line) => `${line.slice(0, 2)}${what} ${line.slice(2)}`)
  return { manifest, live, change: diff.length === 0 ? null : { what, change: 'change', diff } }
}

const planManifests = async (
  context: KubeRebuildContext,
  manifests: readonly KubeManifest[],
  lostNamespaces: readonly KubeManifest[],
  signal: AbortSignal,
): Promise<readonly PlannedManifest[]> => {
  const planAll = (stage: readonly KubeManifest[], earlier: readonly PlannedManifest[]) =>
    Promise.all(
      stage.map((manifest) =>
        planManifest(context, manifest, earlier, signal).catch((error: unknown): PlannedManifest => {
          if (!canSkipManifest(manifest, manifests, error)) throw error
          return { manifest, change: null, isSkipped: true }
        }),
      ),
    )

  const planned: PlannedManifest[] = []
  for (const manifest of lostNamespaces) {
    await createLostNamespace(context.client, manifest, signal, true)
    planned.push({ manifest, change: { what: `Namespace ${manifest.metadata.name}`, change: 'create', diff: [] } })
  }

  const others = manifests.filter(
    ({ kind, metadata }) =>
      kind !== 'Namespace' || lostNamespaces.every((each) => each.metadata.name !== metadata.name),
  )
  for (const stage of groupByApplyStage(others)) planned.push(...(await planAll(stage, planned)))
  return planned
}

const planScaling = ({ statefulSet, replicas }: StatefulSetScale): readonly DeploymentChange[] => {
  const current = statefulSet.spec?.replicas ?? 1
  const what = `StatefulSet ${statefulSet.metadata?.name}`
  return current === replicas
    ? []
    : [
        {
          what,
          change: 'change',
          diff: [`- ${what} spec.replicas: ${current}`, `+ ${what} spec.replicas: ${replicas}`],
        },
      ]
}

/**
 * Returns what a rebuild would create and change. It changes nothing itself. `parts` has the manifests or StatefulSets
 * to work from, and `begun` is set if the rebuild continues an interrupted one.
 */
export const planKubeRebuild = async (
  context: KubeRebuildContext,
  files: readonly string[],
  signal: AbortSignal,
): Promise<
  DeploymentPlan & { readonly parts: KubeRebuildSource; readonly lostNamespaces: readonly KubeManifest[] }
> => {
  const existing = await listClusterStatefulSets(context.client, context.selectors, signal)
  const parts = await resolveRebuildSource(context, files, existing, signal)
  const newStatefulSets = parts.manifests.filter(
    (each) =>
      isClusterManifest(each, context) && !existing.some(({ metadata }) => metadata?.name === each.metadata.name),
  )
  await refuseOrphanedClaims(context.client, newStatefulSets as readonly V1StatefulSet[], signal)

  const claims = await listStatefulSetClaims(context.client, existing, signal)
  const lostClaimChanges = claims.filter(isClaimLost).map(
    ({ metadata }): DeploymentChange => ({
      what: `volume claim ${metadata?.name}, whose volume is gone`,
      change: 'create',
      diff: [],
    }),
  )

  const lostNamespaces = await listLostNamespaces(context.client, parts.manifests, signal)
  const planned = await planManifests(context, parts.manifests, lostNamespaces, signal)
  const refused = planned.flatMap(({ manifest, isSkipped }) => (isSkipped ? manifest : []))
  const skipped = refused.map(({ kind, metadata }) => `${kind} ${metadata.name}, which kdr may not change`)
  const unapplied = adviseOnSkippedManifests(context.client, files, refused).map(({ objects: _, ...toDo }) => toDo)
  const changes = [
    ...lostClaimChanges,
    ...planned.flatMap(({ change }) => change ?? []),
    ...parts.statefulSets.flatMap(planScaling),
  ]

  const begun = isRebuildResumable(
    existing,
    claims,
    (statefulSet) => isQuorumStatefulSet(statefulSet, context.selectors),
    Date.now(),
  )
  const marked = existing.filter(hasRebuildMark).map(({ metadata }) => metadata?.name)

  // If nothing else is left to do, kdr was interrupted before it saw the brokers registered. The only remaining change
  // is to wait for that, and then to remove the rebuild marks.
  const finishRebuild: DeploymentChange = {
    what: `the record of the rebuild on ${marked.join(', ')}: it is finished once every broker is registered`,
    change: 'change',
    diff: [],
  }

  return {
    source: parts.source,
    digest: computeManifestsDigest(parts),
    parts,
    lostNamespaces,
    ...findStoppedServices(context, planned),
    ...planHelmAdoptions(context, files, planned),
    changes: changes.length === 0 && begun ? [finishRebuild] : changes,
    ...(skipped.length === 0 ? {} : { skipped }),
    ...(unapplied.length === 0 ? {} : { unapplied }),
    ...(begun ? { begun: true as const } : {}),
    ...(parts.createsTopics && { createsTopics: true }),
  }
}
