// What a rebuild of the cluster would create and change: from its manifests, or from its remaining StatefulSets.
import { createHash } from 'node:crypto'
import type { V1StatefulSet } from '@kubernetes/client-node'
import type { DeploymentChange, DeploymentPlan } from '../../../model/rebuild.ts'
import type { KubeClient } from '../client.ts'
import { type Manifest, toJson } from '../objects.ts'
import { mainContainerOf } from '../read/containers.ts'
import { type RoleSelectors, rolesOf } from '../read/roles.ts'
import { apply, isForbiddenNamespace, readNow, withHeld } from './apply.ts'
import { claimsOf, isLost, refuseLeftClaims } from './claims.ts'
import { diffOf } from './diff.ts'
import { badDeployment, inStages, readManifests } from './manifests.ts'
import { isBegun, isMarked } from './mark.ts'
import { type WantedSet, wantedSets } from './sets-left.ts'
import { clusterSets, isCluster, isQuorum } from './workloads.ts'

export interface Ground {
  readonly client: KubeClient
  readonly selectors: RoleSelectors
}

/** Either manifests to apply, or StatefulSets to scale. */
export interface Parts {
  readonly source: string
  readonly manifests: readonly Manifest[]
  readonly sets: readonly WantedSet[]
}

const isOfCluster = (manifest: Manifest, { client, selectors }: Ground): boolean =>
  manifest.kind === 'StatefulSet' && manifest.metadata.namespace === client.namespace && isCluster(manifest as V1StatefulSet, selectors)

/** Whether there are brokers without a StatefulSet: then an operator has created them, and kdr has nothing to do. */
const hasOthers = async ({ client, selectors }: Ground, signal: AbortSignal): Promise<boolean> => {
  const { core, namespace } = client
  const { items } = await client.call(signal, { verb: 'list', resource: 'pods' }, (options) => core.listNamespacedPod({ namespace }, options))
  return items.some((pod) => {
    const owner = pod.metadata?.ownerReferences?.find(({ controller }) => controller === true)
    return owner?.kind !== 'StatefulSet' && rolesOf(pod.metadata?.labels ?? {}, mainContainerOf(pod), selectors).includes('broker')
  })
}

/** Throws `bad-deployment`, `no-deployment`, both exit usage. */
const partsOf = async (ground: Ground, files: readonly string[], left: readonly V1StatefulSet[], signal: AbortSignal): Promise<Parts> => {
  const { namespace } = ground.client
  if (files.length === 0 && (await hasOthers(ground, signal))) return { source: 'their operator', manifests: [], sets: [] }
  if (files.length === 0) return { source: `the StatefulSets of namespace ${namespace}`, manifests: [], sets: wantedSets(left, ground.selectors, namespace) }
  const manifests = readManifests(files, namespace)
  if (manifests.some((each) => isOfCluster(each, ground))) return { source: files.join(', '), manifests, sets: [] }
  throw badDeployment(
    `${files.join(', ')} has no StatefulSet of brokers for namespace ${namespace}`,
    'name the manifests of the cluster. If an operator creates its pods, apply its custom resources by hand, then run the same command again: kdr restores into the empty cluster',
  )
}

/** The same before, during and after a rebuild: it covers what is wanted, not how far the rebuild is. */
const digestOf = ({ manifests, sets }: Parts): string => {
  const wanted = sets.map(({ set, replicas }) => [set.metadata?.name, replicas, set.spec?.template])
  return createHash('sha256')
    .update(JSON.stringify([manifests, wanted], (_, value) => (typeof value === 'bigint' ? toJson(value) : value)))
    .digest('hex')
}

interface Referring extends Manifest {
  readonly roleRef?: { readonly kind?: string; readonly name?: string }
  readonly spec?: {
    readonly group?: string
    readonly names?: { readonly kind?: string }
    readonly serviceAccountName?: string
    readonly priorityClassName?: string
  }
}

/** Whether the API server judges `object` by `other`. */
const dependsOn = (object: Referring, other: Referring): boolean => {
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

interface Planned {
  readonly manifest: Manifest
  /** null: the object already matches its manifest. */
  readonly change: DeploymentChange | null
  /** kdr may not apply this manifest, and continues without it. */
  readonly isSkipped?: true
}

/** `earlier`: what is applied before. A dry run cannot judge an object whose namespace, definition or role is still to come. */
const planOne = async ({ client, selectors }: Ground, manifest: Manifest, earlier: readonly Planned[], signal: AbortSignal): Promise<Planned> => {
  const what = `${manifest.kind} ${manifest.metadata.name}`
  const now = await readNow(client, manifest, signal)
  const isToCome = ({ manifest: other, change }: Planned) => change?.change === 'create' || (change !== null && other.kind === 'CustomResourceDefinition')
  if (earlier.some((other) => isToCome(other) && dependsOn(manifest, other.manifest)))
    return { manifest, change: { what, change: now === null ? 'create' : 'change', diff: [] } }
  const then = await apply(client, { manifest, wanted: withHeld(manifest, now, selectors), now }, true, signal)
  if (now === null) return { manifest, change: { what, change: 'create', diff: [] } }
  const diff = diffOf(now, then).map((line) => `${line.slice(0, 2)}${what} ${line.slice(2)}`)
  return { manifest, change: diff.length === 0 ? null : { what, change: 'change', diff } }
}

const planManifests = async (ground: Ground, manifests: readonly Manifest[], signal: AbortSignal): Promise<readonly Planned[]> => {
  const planAll = (some: readonly Manifest[], earlier: readonly Planned[]) =>
    Promise.all(
      some.map((manifest) =>
        planOne(ground, manifest, earlier, signal).catch((error: unknown): Planned => {
          if (!isForbiddenNamespace(manifest, error)) throw error
          return { manifest, change: null, isSkipped: true }
        }),
      ),
    )
  const planned: Planned[] = []
  for (const stage of inStages(manifests)) planned.push(...(await planAll(stage, planned)))
  return planned
}

const scaling = ({ set, replicas }: WantedSet): readonly DeploymentChange[] => {
  const now = set.spec?.replicas ?? 1
  const what = `StatefulSet ${set.metadata?.name}`
  return now === replicas ? [] : [{ what, change: 'change', diff: [`- ${what} spec.replicas: ${now}`, `+ ${what} spec.replicas: ${replicas}`] }]
}

export const planOf = async (ground: Ground, files: readonly string[], signal: AbortSignal): Promise<DeploymentPlan & { readonly parts: Parts }> => {
  const left = await clusterSets(ground.client, ground.selectors, signal)
  const parts = await partsOf(ground, files, left, signal)
  const created = parts.manifests.filter((each) => isOfCluster(each, ground) && !left.some(({ metadata }) => metadata?.name === each.metadata.name))
  await refuseLeftClaims(ground.client, created as readonly V1StatefulSet[], signal)
  const claims = await claimsOf(ground.client, left, signal)
  const lost = claims
    .filter(isLost)
    .map(({ metadata }): DeploymentChange => ({ what: `volume claim ${metadata?.name}, whose volume is gone`, change: 'create', diff: [] }))
  const applied = await planManifests(ground, parts.manifests, signal)
  const skipped = applied.filter(({ isSkipped }) => isSkipped).map(({ manifest }) => `${manifest.kind} ${manifest.metadata.name}, which kdr may not change`)
  const changes = [...lost, ...applied.flatMap(({ change }) => change ?? []), ...parts.sets.flatMap(scaling)]
  const begun = isBegun(left, claims, (set) => isQuorum(set, ground.selectors), Date.now())
  const marked = left.filter(isMarked).map(({ metadata }) => metadata?.name)
  // kdr was stopped before it saw the brokers registered: until it sees them, the data on the disks counts as the new cluster's.
  const end: DeploymentChange = { what: `StatefulSet ${marked.join(', ')}: note that every broker is registered`, change: 'change', diff: [] }
  return {
    source: parts.source,
    digest: digestOf(parts),
    parts,
    changes: changes.length === 0 && begun ? [end] : changes,
    ...(skipped.length === 0 ? {} : { skipped }),
    ...(begun ? { begun: true as const } : {}),
  }
}
