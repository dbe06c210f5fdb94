// Finds out whether the cluster's namespace or its volume claims are being deleted, and keeps their volumes. This is a
// race against the grace period of the pods. kdr removes no finalizer here: those are what holds the claims meanwhile.
import type { V1PersistentVolume, V1PersistentVolumeClaim } from '@kubernetes/client-node'
import { hasCode, onCode } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import {
  type DeletedClaim,
  formatRetainArguments,
  listEndangeredVolumes,
  RETAIN_VOLUME_PATCH,
  type RetainResult,
  type VolumeDeletion,
} from '../../../model/volume-deletion.ts'
import type { KubeClient } from '../client.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import { patchKubeObject } from '../objects.ts'
import type { PodInspector } from '../read/inspector.ts'
import {
  type ExpectedPod,
  getOrdinalRange,
  getPodRoles,
  hasStatefulRole,
  isStatefulSetClaim,
  listExpectedPods,
  type RoleSelectors,
} from '../read/roster.ts'
import { type KubeSnapshot, takeKubeSnapshot } from '../read/snapshot.ts'
import { readNamespace } from '../rebuild/namespaces.ts'
import { findByName, listResources, listVisibleObjects } from '../resources.ts'
import { findVolumeKubeNode, listDataMounts } from './volumes.ts'

/** Returns the one command that sets the reclaim policy of these volumes to Retain. Null stands for all claims' volumes. */
const formatRetainVolumesCommand = (client: KubeClient, volumes: readonly string[] | null): string => {
  const all = `$(${formatClientKubectl(client, "get pvc -o jsonpath='{.items[*].spec.volumeName}'")})`
  return formatClientKubectl(client, formatRetainArguments(volumes?.map(shellQuote) ?? [all]), 'cluster')
}

const getClaimName = ({ metadata }: V1PersistentVolumeClaim): string => metadata?.name ?? ''

const isBeingDeleted = (object: Pick<V1PersistentVolumeClaim, 'metadata'> | null): boolean =>
  object?.metadata?.deletionTimestamp !== undefined

const isMountedByNode = (roster: readonly ExpectedPod[], name: string): boolean =>
  roster.some((entry) => hasStatefulRole(entry.roles) && listDataMounts(entry).some(({ claim }) => claim === name))

/** A claim has the labels of its pods, and so shows its role even after they have gone. */
const hasNodeLabels = ({ metadata }: V1PersistentVolumeClaim, selectors: RoleSelectors): boolean =>
  hasStatefulRole(getPodRoles(metadata?.labels ?? {}, undefined, selectors))

/** Whether the pod of the claim was scaled away while others stay. Such a claim is deleted on purpose. */
const isScaledAway = (name: string, { statefulSets }: KubeSnapshot, roster: readonly ExpectedPod[]): boolean => {
  const statefulSet = listVisibleObjects(statefulSets).find((each) => isStatefulSetClaim(each, name))
  if (statefulSet === undefined) return roster.some(({ strimzi }) => strimzi) && !isMountedByNode(roster, name)
  const { first, replicas } = getOrdinalRange(statefulSet)
  const ordinal = Number(name.slice(name.lastIndexOf('-') + 1))
  return replicas > 0 && (ordinal < first || ordinal >= first + replicas)
}

/** Whether the volume is tied to a Kubernetes node that no longer exists. kdr itself replaces such a claim. */
const isOnLostKubeNode = (volume: V1PersistentVolume | undefined, snapshot: KubeSnapshot): boolean => {
  const kubeNode = findVolumeKubeNode(volume, snapshot)
  return kubeNode !== null && snapshot.nodes.known && findByName(snapshot.nodes, kubeNode) === undefined
}

/** Whether nothing is left in the namespace that could show whose claim this is. */
const hasUnknownOwner = (name: string, { pods, statefulSets }: KubeSnapshot): boolean =>
  listVisibleObjects(statefulSets).length === 0 &&
  !pods.some(({ spec }) => spec?.volumes?.some((each) => each.persistentVolumeClaim?.claimName === name))

/** Without permission to list claims, the volumes show which ones exist. */
const listClaimsOfVolumes = (volumes: readonly V1PersistentVolume[], namespace: string): V1PersistentVolumeClaim[] =>
  volumes.flatMap(({ metadata, spec, status }) =>
    status?.phase === 'Bound' && spec?.claimRef?.namespace === namespace
      ? [{ metadata: { name: spec.claimRef.name ?? '' }, spec: { volumeName: metadata?.name ?? '' } }]
      : [],
  )

interface DeletionFacts {
  readonly namespace: string
  readonly isNamespaceDeleted: boolean
  readonly snapshot: KubeSnapshot
  readonly roster: readonly ExpectedPod[]
  readonly selectors: RoleSelectors
}

/**
 * Lists the cluster's claims that are being deleted and still have a volume. In a namespace that is being deleted, that
 * holds for every claim, although Kubernetes deletes the pods first. Returns null if kdr can see no claim.
 */
export const listDeletedClaims = (facts: DeletionFacts): readonly DeletedClaim[] | null => {
  const { namespace, isNamespaceDeleted, snapshot, roster, selectors } = facts
  const { claims, volumes } = snapshot
  if (!claims.known && !volumes.known) return null
  const all = claims.known ? claims.value : listClaimsOfVolumes(listVisibleObjects(volumes), namespace)

  return all.flatMap((claim) => {
    const [name, volumeName] = [getClaimName(claim), claim.spec?.volumeName]
    const volume = findByName(volumes, volumeName)
    if (!volumeName || claim.status?.phase === 'Lost' || (volumes.known && volume === undefined)) return []

    const isOurs = isMountedByNode(roster, name) || hasNodeLabels(claim, selectors)
    const counts = isNamespaceDeleted
      ? isOurs || hasUnknownOwner(name, snapshot)
      : isOurs && isBeingDeleted(claim) && !isScaledAway(name, snapshot, roster) && !isOnLostKubeNode(volume, snapshot)
    return counts
      ? [{ claim: name, volume: volumeName, reclaim: volume?.spec?.persistentVolumeReclaimPolicy ?? null }]
      : []
  })
}

/**
 * Returns what is being deleted, or null if kdr sees no deletion. That usually takes two small requests. A namespace or
 * claims that kdr may not read show none.
 */
export const readVolumeDeletion = async (
  client: KubeClient,
  selectors: RoleSelectors,
  inspector: Pick<PodInspector, 'readRoster'>,
  signal: AbortSignal,
): Promise<VolumeDeletion | null> => {
  const { namespace } = client
  const [isNamespaceDeleted, hasDeletedClaim] = await Promise.all([
    readNamespace(client, namespace, signal).then(isBeingDeleted, onCode(false, 'forbidden')),
    listResources(client, 'persistentvolumeclaims', signal).then(
      (claims) => claims.some(isBeingDeleted),
      onCode(false, 'forbidden'),
    ),
  ])
  if (!isNamespaceDeleted && !hasDeletedClaim) return null

  const snapshot = await takeKubeSnapshot(client, signal)
  const labelled = listExpectedPods(snapshot, selectors)
  // The full roster may have to ask the pods, so kdr reads it only if the labels miss the brokers or their quorum.
  const hasRole = (...wanted: readonly string[]) =>
    labelled.some(({ roles }) => roles.some((role) => wanted.includes(role)))
  const isComplete = hasRole('broker') && hasRole('zookeeper', 'controller')
  const roster = isComplete ? labelled : await inspector.readRoster(snapshot, selectors, signal)

  const claims = listDeletedClaims({ namespace, isNamespaceDeleted, snapshot, roster, selectors })
  if (!isNamespaceDeleted && !claims?.length) return null
  const endangered = claims && listEndangeredVolumes({ claims })
  return {
    namespace: isNamespaceDeleted ? namespace : null,
    claims,
    command: endangered?.length === 0 ? null : formatRetainVolumesCommand(client, endangered),
  }
}

/**
 * Sets the reclaim policy of all these volumes to Retain at once. A failure is thrown only after every volume has had
 * its turn. A volume is kept only if it was still bound: Kubernetes may be deleting a released one already.
 */
export const retainVolumes = async (
  client: KubeClient,
  volumes: readonly string[],
  signal: AbortSignal,
): Promise<RetainResult> => {
  const retain = async (name: string): Promise<boolean> => {
    const object = { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name } }
    const patch = { type: 'merge-patch+json', body: RETAIN_VOLUME_PATCH } as const
    const { status } = (await patchKubeObject(client, object, patch, signal, {})) as V1PersistentVolume
    return status?.phase === 'Bound'
  }
  const results = await Promise.allSettled(volumes.map(retain))
  for (const result of results)
    if (result.status === 'rejected' && !hasCode(result.reason, 'not-found')) throw result.reason
  const isKept = (at: number) => results[at]?.status === 'fulfilled' && results[at].value
  return { gone: volumes.filter((_, at) => !isKept(at)) }
}
