// Keeps the nodes of a deleted StatefulSet in the roster. A stand-in at 0 replicas takes its place, made from its
// manifest or else from its volume claims. So kdr judges the cluster as one that was scaled down, and starts its nodes
// as after a power cut. A volume is "kept" if it has outlived its claim.
import type { V1PersistentVolume, V1PersistentVolumeClaim, V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import { compact, unique } from '../../../collections.ts'
import { known } from '../../../model/known.ts'
import { type NodeRole, parsePodOrdinal } from '../../../model/node.ts'
import { formatUtcTime, type Instant } from '../../../units.ts'
import { getDeclaredReplicas } from '../objects.ts'
import { hasRebuildMark, isClusterWorkload } from '../rebuild/statefulsets.ts'
import { findByName, getControllerRef, listVisibleObjects } from '../resources.ts'
import { getPodName } from './pods.ts'
import {
  AWAITED_PODS_ANNOTATION,
  type ExpectedPod,
  getPodRoles,
  getTemplateRoles,
  hasStatefulRole,
  isStatefulSetClaim,
  listExpectedPods,
  listOrdinals,
  type RoleSelectors,
} from './roster.ts'
import type { KubeSnapshot } from './snapshot.ts'

export const getKeptClaimName = ({ spec }: V1PersistentVolume): string => spec?.claimRef?.name ?? ''

/** Kubernetes keeps trying to delete a released volume with the policy Delete, also in the phase Failed. */
export const willStay = ({ metadata, spec, status }: V1PersistentVolume): boolean =>
  metadata?.deletionTimestamp === undefined &&
  (spec?.persistentVolumeReclaimPolicy === 'Retain' || status?.phase === 'Available')

/** Lists the volumes whose `claimRef` names a claim of this namespace that does not exist. */
export const listKeptVolumes = ({ claims, volumes }: KubeSnapshot, namespace: string): readonly V1PersistentVolume[] =>
  listVisibleObjects(volumes).filter(
    (volume) =>
      volume.spec?.claimRef?.namespace === namespace &&
      willStay(volume) &&
      claims.known &&
      findByName(claims, getKeptClaimName(volume)) === undefined,
  )

const getName = ({ metadata }: V1StatefulSet | V1PersistentVolumeClaim): string => metadata?.name ?? ''
const dropOrdinal = (name: string): string => name.replace(/-\d+$/, '')

export const usesClaim = (statefulSet: V1StatefulSet, claim: string): boolean =>
  isStatefulSetClaim(statefulSet, claim) ||
  (statefulSet.spec?.template?.spec?.volumes ?? []).some((each) => each.persistentVolumeClaim?.claimName === claim)

/** Returns the name of the StatefulSet that has created the pod, if that no longer exists. */
const findDeletedSet = (pod: V1Pod, { statefulSets, strimzi }: KubeSnapshot): string | null => {
  const owner = getControllerRef(pod.metadata)
  // `kubectl delete --cascade=orphan` leaves only the label. Other controllers use that label and that kind too.
  const isOfStatefulSet =
    owner === undefined
      ? strimzi === undefined && pod.metadata?.labels?.['statefulset.kubernetes.io/pod-name'] === getPodName(pod)
      : owner.kind === 'StatefulSet' && owner.apiVersion === 'apps/v1'
  const name = owner?.name ?? dropOrdinal(getPodName(pod))
  return isOfStatefulSet && statefulSets.known && findByName(statefulSets, name) === undefined ? name : null
}

/** Adds to a StatefulSet the annotation that names the pods of these claims, and those that its replicas ask for. */
const withAwaitedPods = (statefulSet: V1StatefulSet, claims: readonly string[]): V1StatefulSet => {
  const ofClaims = claims.filter((claim) => isStatefulSetClaim(statefulSet, claim)).map(parsePodOrdinal)
  const awaited = unique([...listOrdinals(statefulSet), ...ofClaims]).sort((a, b) => a - b)
  const { creationTimestamp: _, ...metadata } = statefulSet.metadata ?? {}
  const annotations = { ...metadata.annotations, [AWAITED_PODS_ANNOTATION]: awaited.join() }
  return { ...statefulSet, metadata: { ...metadata, annotations } }
}

/** Returns the StatefulSet as kdr creates it: without pods, so that no node starts before its disk was read. */
export const toStandIn = (declared: V1StatefulSet, claims: readonly string[] = []): V1StatefulSet =>
  ({ ...withAwaitedPods(declared, claims), spec: { ...declared.spec, replicas: 0 } }) as V1StatefulSet

/**
 * Guesses the StatefulSets of claims that none uses. A claim has the labels of its StatefulSet's selector, and the name
 * <template>-<set>-<ordinal>. Both parts may have dashes, so a label that fits the end of the name decides.
 */
const guessSetsFromClaims = (claims: readonly V1PersistentVolumeClaim[]): readonly V1StatefulSet[] => {
  const guesses = claims.flatMap((claim): V1StatefulSet[] => {
    const [stem, labels] = [dropOrdinal(getName(claim)), claim.metadata?.labels ?? {}]
    if (stem === getName(claim) || !stem.includes('-')) return []
    const starts = Object.values(labels).map((value) => `${stem}-`.indexOf(`-${value}-`))
    const at = Math.min(...starts.filter((each) => each > 0), stem.length)
    const template = stem.slice(0, at === stem.length ? stem.indexOf('-') : at)
    const containers = [{ name: 'unknown', volumeMounts: [{ name: template, mountPath: `/${template}` }] }]
    const spec = {
      replicas: 0,
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers } },
      volumeClaimTemplates: [{ metadata: { name: template } }],
    }
    return [{ metadata: { name: stem.slice(template.length + 1) }, spec } as V1StatefulSet]
  })
  return [...new Map(guesses.map((each) => [getName(each), each])).values()]
}

/** Whether other nodes already do this work. A cluster has either controllers or ZooKeeper. */
const isRoleTaken = (role: NodeRole, taken: readonly NodeRole[]): boolean =>
  role === 'broker' ? taken.includes(role) : taken.includes('controller') || taken.includes('zookeeper')

/**
 * Returns the StatefulSets of the cluster that are gone with all their pods, each with whether the deployment has it.
 * The list is empty if nothing at all is left of the cluster, and while a rebuild creates a new one.
 */
const listMissingSets = (
  snapshot: KubeSnapshot,
  roster: readonly ExpectedPod[],
  keptClaims: readonly string[],
  selectors: RoleSelectors,
  namespace: string,
): readonly { readonly statefulSet: V1StatefulSet; readonly isDeclared: boolean }[] => {
  const { statefulSets, claims, pods } = snapshot
  if (!statefulSets.known || !claims.known || statefulSets.value.some(hasRebuildMark)) return []
  const isMissing = (statefulSet: V1StatefulSet) =>
    isClusterWorkload(statefulSet, selectors) &&
    findByName(statefulSets, getName(statefulSet)) === undefined &&
    !pods.some((pod) => dropOrdinal(getPodName(pod)) === getName(statefulSet))

  const taken = roster.flatMap(({ roles }) => roles)
  const isNeeded = (each: V1StatefulSet) => getTemplateRoles(each, selectors).some((role) => !isRoleTaken(role, taken))
  const hasData = (each: V1StatefulSet) =>
    [...claims.value.map(getName), ...keptClaims].some((claim) => usesClaim(each, claim))
  // A migration to KRaft leaves the claims of ZooKeeper behind, and maybe its manifest.
  const isRetired = (each: V1StatefulSet) =>
    taken.includes('controller') && getTemplateRoles(each, selectors).includes('zookeeper')

  const declared: readonly V1StatefulSet[] = selectors
    .readManifests()
    .filter(({ kind, metadata }) => kind === 'StatefulSet' && metadata.namespace === namespace)
  const missing = declared.filter((each) => isMissing(each) && !isRetired(each) && (hasData(each) || isNeeded(each)))
  const unusedClaims = claims.value.filter(
    (claim) =>
      hasStatefulRole(getPodRoles(claim.metadata?.labels ?? {}, undefined, selectors)) &&
      ![...statefulSets.value, ...declared].some((each) => usesClaim(each, getName(claim))),
  )
  const guessed = missing.length > 0 ? [] : guessSetsFromClaims(unusedClaims).filter(isMissing).filter(isNeeded)

  if (!hasStatefulRole(taken) && ![...missing, ...guessed].some(hasData)) return []
  return [
    ...missing.map((statefulSet) => ({ statefulSet, isDeclared: true })),
    ...guessed.map((statefulSet) => ({ statefulSet, isDeclared: false })),
  ]
}

/**
 * Lists the kept volumes that kdr would bind for this StatefulSet, which must be missing or at 0 replicas. If it still
 * has some claims, another may have been deleted on purpose: to empty a node of the quorum, or after a scale-down. Only
 * the volume of a declared broker counts then, and one that was already freed for its claim.
 */
export const listBindableVolumes = (
  statefulSet: V1StatefulSet,
  kept: readonly V1PersistentVolume[],
  { claims, statefulSets }: KubeSnapshot,
  selectors: RoleSelectors,
): readonly V1PersistentVolume[] => {
  const own = kept.filter((volume) => usesClaim(statefulSet, getKeptClaimName(volume)))
  if (findByName(statefulSets, getName(statefulSet)) === undefined) return own
  if (statefulSet.spec?.replicas !== 0 || hasRebuildMark(statefulSet)) return []

  const others = listVisibleObjects(claims)
    .map(getName)
    .filter((claim) => usesClaim(statefulSet, claim))
  const declared = listOrdinals(statefulSet, getDeclaredReplicas(statefulSet) ?? 0)
  const lastOrdinal = Math.max(...declared, ...others.map(parsePodOrdinal))
  const isOfBroker = (volume: V1PersistentVolume) =>
    getTemplateRoles(statefulSet, selectors).includes('broker') &&
    parsePodOrdinal(getKeptClaimName(volume)) <= lastOrdinal
  return own
    .filter((volume) => !isGivenUp(statefulSet, volume))
    .filter((volume) => others.length === 0 || isOfBroker(volume) || !volume.spec?.claimRef?.uid)
}

/** The annotation with the volumes that `--gone` has named, so that no later run binds them. */
export const GIVEN_UP_ANNOTATION = 'kdr.dev/given-up-volumes'

/** The annotation with the kept volumes on which kdr has found another cluster. */
export const FOREIGN_ANNOTATION = 'kdr.dev/foreign-volumes'

export const listAnnotatedVolumes = (statefulSet: V1StatefulSet | null, annotation: string): readonly string[] =>
  compact(statefulSet?.metadata?.annotations?.[annotation]?.split(',') ?? [])

export const isGivenUp = (statefulSet: V1StatefulSet | null, { metadata }: V1PersistentVolume): boolean =>
  listAnnotatedVolumes(statefulSet, GIVEN_UP_ANNOTATION).includes(metadata?.name ?? '')

export const isForeign = (statefulSet: V1StatefulSet | null, { metadata }: V1PersistentVolume): boolean =>
  listAnnotatedVolumes(statefulSet, FOREIGN_ANNOTATION).includes(metadata?.name ?? '')

/**
 * The annotation of a claim that kdr has created for a kept volume. It has the generation of the StatefulSet at that
 * time. The first scale-up raises the generation, so the mark outlasts a run that was cut off, but no start of a node.
 */
export const REBOUND_ANNOTATION = 'kdr.dev/bound-at-generation'

export const formatGeneration = ({ metadata }: V1StatefulSet): string => `${metadata?.generation ?? 1}`

export const isRebound = (claim: V1PersistentVolumeClaim | undefined, statefulSet: V1StatefulSet | null): boolean =>
  statefulSet?.spec?.replicas === 0 &&
  claim?.metadata?.annotations?.[REBOUND_ANNOTATION] === formatGeneration(statefulSet)

export const getVolumeCreationTime = (volume: V1PersistentVolume | undefined): Instant | null =>
  volume?.metadata?.creationTimestamp === undefined ? null : new Date(volume.metadata.creationTimestamp).getTime()

export const describeKeptVolume = (volume: V1PersistentVolume): string => {
  const createdAt = getVolumeCreationTime(volume)
  return `${volume.metadata?.name}${createdAt === null ? '' : ` (created ${formatUtcTime(createdAt)})`}`
}

/** Returns the roster with the nodes of missing StatefulSets, and with the volumes that are kept for its nodes. */
export const listRoster = (
  snapshot: KubeSnapshot,
  selectors: RoleSelectors,
  namespace: string,
): readonly ExpectedPod[] => {
  const roster = listExpectedPods(snapshot, selectors)
  if (snapshot.strimzi !== undefined || !snapshot.statefulSets.known) return roster

  const kept = listKeptVolumes(snapshot, namespace)
  const listBindable = (statefulSet: V1StatefulSet) => listBindableVolumes(statefulSet, kept, snapshot, selectors)
  const missing = listMissingSets(snapshot, roster, kept.map(getKeptClaimName), selectors, namespace)
  const statefulSets = [
    ...snapshot.statefulSets.value.map((each) => {
      const claims = listBindable(each).map(getKeptClaimName)
      return claims.length === 0 ? each : withAwaitedPods(each, claims)
    }),
    ...missing.map(({ statefulSet }) => toStandIn(statefulSet, listBindable(statefulSet).map(getKeptClaimName))),
  ]

  const whole = { ...snapshot, statefulSets: known(statefulSets, snapshot.statefulSets.by) }
  return listExpectedPods(whole, selectors).map((entry): ExpectedPod => {
    const { pod, statefulSet, roles } = entry
    if (!hasStatefulRole(roles)) return entry
    if (pod !== null) {
      const name = findDeletedSet(pod, snapshot)
      return name === null ? entry : { ...entry, missingSet: { name, hasPods: true, isDeclared: false } }
    }
    if (statefulSet === null) return entry

    const name = getName(statefulSet)
    const found = missing.find((each) => getName(each.statefulSet) === name)
    return {
      ...entry,
      keptVolumes: listBindable(statefulSet),
      ...(found && {
        missingSet: { name, hasPods: false, isDeclared: found.isDeclared },
        absent: { reason: 'ScaledDown', message: `its StatefulSet ${name} does not exist` },
      }),
    }
  })
}
