// Lists the volumes that are in danger, and keeps them: those of a namespace or of claims that are being deleted, and
// released ones that are still to be deleted. This is a race against the grace period of the pods, and against the
// storage driver. kdr removes no finalizer here: those are what holds the claims meanwhile.
import type { V1PersistentVolume, V1PersistentVolumeClaim, V1StatefulSet } from '@kubernetes/client-node'
import { hasCode, onCode } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { planPodStop } from '../../../model/stop-pods.ts'
import {
  type DeletedClaim,
  formatRetainArguments,
  listEndangeredVolumes,
  RETAIN_VOLUME_PATCH,
  type RetainResult,
  type VolumeDeletion,
} from '../../../model/volume-deletion.ts'
import type { KubeClient } from '../client.ts'
import { formatClientKubectl, getKubectlScope } from '../kubectl-commands.ts'
import { patchKubeObject } from '../objects.ts'
import type { PodInspector } from '../read/inspector.ts'
import { getKeptClaimName, usesClaim } from '../read/missing-sets.ts'
import { findPodManagingTool, getPodWorkload } from '../read/owners.ts'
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
import { isClusterWorkload } from '../rebuild/statefulsets.ts'
import { findByName, listResources, listVisibleObjects } from '../resources.ts'
import { isBackupClaim } from './backup-claims.ts'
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
  if (statefulSet === undefined)
    return roster.some(({ strimzi, roles }) => strimzi && roles.includes('broker')) && !isMountedByNode(roster, name)
  const { first, replicas } = getOrdinalRange(statefulSet)
  const ordinal = Number(name.slice(name.lastIndexOf('-') + 1))
  return replicas > 0 && (ordinal < first || ordinal >= first + replicas)
}

/** Whether the volume is tied to a Kubernetes node that no longer exists. kdr itself replaces such a claim. */
const isOnLostKubeNode = (volume: V1PersistentVolume | undefined, snapshot: KubeSnapshot): boolean => {
  const kubeNode = findVolumeKubeNode(volume, snapshot)
  return kubeNode !== null && snapshot.nodes.known && findByName(snapshot.nodes, kubeNode) === undefined
}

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

/** Whether the volume was released from a claim of this namespace, and Kubernetes has yet to delete it. */
const awaitsReclaim = ({ spec, status }: V1PersistentVolume, namespace: string): boolean =>
  spec?.claimRef?.namespace === namespace &&
  spec.persistentVolumeReclaimPolicy !== 'Retain' &&
  ['Released', 'Failed'].includes(status?.phase ?? '')

/** Whether a claim that has gone, and its labels with it, was one of the cluster's nodes. Without a broker, any may be. */
const wasClaimOfNode = (name: string, { namespace, snapshot, roster, selectors }: DeletionFacts): boolean => {
  const declared = selectors
    .readManifests()
    .filter(({ kind, metadata }) => kind === 'StatefulSet' && metadata.namespace === namespace) as V1StatefulSet[]
  const owner = [...listVisibleObjects(snapshot.statefulSets), ...declared].find((each) => usesClaim(each, name))
  const hasBroker = roster.some(({ roles }) => roles.includes('broker'))
  return isMountedByNode(roster, name) || (owner === undefined ? !hasBroker : isClusterWorkload(owner, selectors))
}

const toDeletedClaim = (claim: string, name: string, volume: V1PersistentVolume | undefined): DeletedClaim => ({
  claim,
  volume: name,
  reclaim: volume?.spec?.persistentVolumeReclaimPolicy ?? null,
  ...(volume !== undefined && isBeingDeleted(volume) && { isVolumeDeleted: true }),
})

/**
 * Lists the volumes that are in danger, each with its claim. Returns null if kdr can see no claim.
 *
 * - In a namespace that is being deleted, that is the volume of every claim, although Kubernetes deletes the pods first.
 * - Otherwise it is that of a deleted claim of a node or of the backups, unless the deletion is an ordinary one.
 * - A released volume that is still to be deleted counts in the same way, unless its claim has another one by now.
 */
export const listDeletedClaims = (facts: DeletionFacts): readonly DeletedClaim[] | null => {
  const { namespace, isNamespaceDeleted, snapshot, roster, selectors } = facts
  const { claims, volumes } = snapshot
  if (!claims.known && !volumes.known) return null
  const all = claims.known ? claims.value : listClaimsOfVolumes(listVisibleObjects(volumes), namespace)
  const isOfBackups = (name: string) => isBackupClaim(name, snapshot.pods)
  const isOrdinary = (name: string, volume: V1PersistentVolume | undefined) =>
    (!isOfBackups(name) && isScaledAway(name, snapshot, roster)) || isOnLostKubeNode(volume, snapshot)

  const bound = all.flatMap((claim) => {
    const [name, volumeName] = [getClaimName(claim), claim.spec?.volumeName]
    const volume = findByName(volumes, volumeName)
    if (!volumeName || claim.status?.phase === 'Lost' || (volumes.known && volume === undefined)) return []
    const isOurs = isMountedByNode(roster, name) || hasNodeLabels(claim, selectors) || isOfBackups(name)
    const counts = isNamespaceDeleted || (isOurs && isBeingDeleted(claim) && !isOrdinary(name, volume))
    return counts ? [toDeletedClaim(name, volumeName, volume)] : []
  })

  const released = listVisibleObjects(volumes).flatMap((volume): DeletedClaim[] => {
    const name = getKeptClaimName(volume)
    if (!awaitsReclaim(volume, namespace) || all.some((each) => getClaimName(each) === name && each.spec?.volumeName))
      return []
    const counts = (isNamespaceDeleted || isOfBackups(name) || wasClaimOfNode(name, facts)) && !isOrdinary(name, volume)
    return counts ? [{ ...toDeletedClaim(name, volume.metadata?.name ?? '', volume), isReleased: true }] : []
  })
  return [...bound, ...released]
}

/** Plans the stop of the pods that hold these claims. Only for a StatefulSet does a recovery bind their volumes again. */
const planHoldersStop = (client: KubeClient, claims: readonly DeletedClaim[], { snapshot, roster }: DeletionFacts) => {
  const scope = getKubectlScope(client)
  const holders = roster.filter((entry) =>
    claims.some(({ claim, isReleased }) => !isReleased && isMountedByNode([entry], claim)),
  )
  if (holders.length === 0 || holders.some(({ statefulSet }) => statefulSet === null)) return {}
  const pods = holders.map((entry) => ({
    ...entry,
    workload: getPodWorkload(entry, snapshot),
    owner: findPodManagingTool(entry, snapshot, scope),
  }))
  return { stop: planPodStop({ location: scope }, pods) }
}

/**
 * Returns what is being deleted, or null if kdr sees no deletion. That usually takes three requests. A namespace, claims
 * or volumes that kdr may not read show none.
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
  const hasReleasedVolume = () =>
    listResources(client, 'persistentvolumes', signal).then(
      (volumes) => volumes.some((each) => awaitsReclaim(each, namespace)),
      onCode(false, 'forbidden'),
    )
  if (!isNamespaceDeleted && !hasDeletedClaim && !(await hasReleasedVolume())) return null

  const snapshot = await takeKubeSnapshot(client, signal)
  const labelled = listExpectedPods(snapshot, selectors)
  // The full roster may have to ask the pods, so kdr reads it only if the labels miss the brokers or their quorum.
  const hasRole = (...wanted: readonly string[]) =>
    labelled.some(({ roles }) => roles.some((role) => wanted.includes(role)))
  const isComplete = hasRole('broker') && hasRole('zookeeper', 'controller')
  const roster = isComplete ? labelled : await inspector.readRoster(snapshot, selectors, signal)

  const facts = { namespace, isNamespaceDeleted, snapshot, roster, selectors }
  const claims = listDeletedClaims(facts)
  if (!isNamespaceDeleted && !claims?.length) return null
  const endangered = claims && listEndangeredVolumes({ claims })
  return {
    namespace: isNamespaceDeleted ? namespace : null,
    claims,
    command: endangered?.length === 0 ? null : formatRetainVolumesCommand(client, endangered),
    ...(!isNamespaceDeleted && planHoldersStop(client, claims ?? [], facts)),
  }
}

/**
 * Sets the reclaim policy of all these volumes to Retain at once. A failure is thrown only after every volume has had
 * its turn. The storage driver reads the policy before each attempt to delete a released volume, but not during one.
 */
export const retainVolumes = async (
  client: KubeClient,
  volumes: readonly string[],
  signal: AbortSignal,
): Promise<RetainResult> => {
  const retain = async (name: string) => {
    const object = { apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name } }
    const patch = { type: 'merge-patch+json', body: RETAIN_VOLUME_PATCH } as const
    const volume = (await patchKubeObject(client, object, patch, signal, {})) as V1PersistentVolume
    if (isBeingDeleted(volume)) return 'gone'
    return volume.status?.phase === 'Bound' ? 'kept' : 'released'
  }
  const results = await Promise.allSettled(volumes.map(retain))
  for (const result of results)
    if (result.status === 'rejected' && !hasCode(result.reason, 'not-found')) throw result.reason
  const states = results.map((result) => (result.status === 'fulfilled' ? result.value : 'gone'))
  const released = volumes.filter((_, at) => states[at] === 'released')
  return { gone: volumes.filter((_, at) => states[at] === 'gone'), ...(released.length > 0 && { released }) }
}
