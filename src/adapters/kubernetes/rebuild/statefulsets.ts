// Handles the cluster's StatefulSets during a rebuild. It finds them and their volume claims, works out how many pods
// each needs, and reads the mark that lets an interrupted rebuild continue.
import type { V1Deployment, V1PersistentVolumeClaim, V1StatefulSet } from '@kubernetes/client-node'
import { KdrError } from '../../../errors.ts'
import { advise, kdr, shellLine } from '../../../model/advice.ts'
import { parsePodOrdinal } from '../../../model/node.ts'
import { formatInstant, hours, type Instant, type Millis, parseInstant } from '../../../units.ts'
import type { KubeClient } from '../client.ts'
import { formatClientKubectl } from '../kubectl-commands.ts'
import { getDeclaredReplicas } from '../objects.ts'
import { getPodName } from '../read/pods.ts'
import {
  getOrdinalRange,
  getTemplateContainer,
  getTemplateRoles,
  hasStatefulRole,
  isStatefulSetClaim,
  listPeerOrdinals,
  type RoleSelectors,
} from '../read/roster.ts'
import { getControllerRef, listResourcePage, listResources, requestPodDeletion } from '../resources.ts'

export type ScalableKubeWorkload =
  | { readonly kind: 'Deployment'; readonly object: V1Deployment }
  | { readonly kind: 'StatefulSet'; readonly object: V1StatefulSet }

export const isClusterWorkload = (object: V1Deployment | V1StatefulSet, selectors: RoleSelectors): boolean =>
  hasStatefulRole(getTemplateRoles(object, selectors))

/** Returns whether the StatefulSet runs the quorum. kdr starts the brokers only after it is ready. */
export const isQuorumStatefulSet = (statefulSet: V1StatefulSet, selectors: RoleSelectors): boolean =>
  getTemplateRoles(statefulSet, selectors).some((role) => role === 'controller' || role === 'zookeeper')

/** Lists the StatefulSets of brokers, controllers and ZooKeeper servers. */
export const listClusterStatefulSets = async (
  client: KubeClient,
  selectors: RoleSelectors,
  signal: AbortSignal,
): Promise<readonly V1StatefulSet[]> =>
  (await listResources(client, 'statefulsets.apps', signal)).filter((statefulSet) =>
    isClusterWorkload(statefulSet, selectors),
  )

// Without manifests, a cluster is rebuilt from its StatefulSets, which outlive their pods and claims.

export interface StatefulSetScale {
  readonly statefulSet: V1StatefulSet
  readonly replicas: number
}

/**
 * Returns how many replicas a StatefulSet should have, or null if that is unknown. For one at 0, it uses the last
 * applied manifest, or else the peers that a quorum's settings name.
 */
const inferReplicas = (statefulSet: V1StatefulSet): number | null => {
  const { first, replicas } = getOrdinalRange(statefulSet)
  if (replicas > 0) return replicas
  const peers = listPeerOrdinals(statefulSet, getTemplateContainer(statefulSet))
  return getDeclaredReplicas(statefulSet) || (peers.length === 0 ? null : Math.max(...peers) + 1 - first)
}

const noDeploymentError = (message: string, namespace: string): KdrError =>
  new KdrError(message, {
    code: 'no-deployment',
    exit: 'usage',
    hint: advise`name the manifests of the cluster: --deployment PATH; for a Helm chart, write them with
      ${shellLine(`helm -n ${namespace} get manifest RELEASE > kafka.yaml`)}`,
  })

/** Returns whether an operator owns this StatefulSet, so that kdr must not scale it. */
const isOperatorOwned = ({ metadata }: V1StatefulSet): boolean => getControllerRef(metadata) !== undefined

/**
 * Returns the replicas to which a rebuild scales each StatefulSet. Throws the usage error `no-deployment` if none of
 * brokers is left, or if a number is unknown.
 */
export const planStatefulSetScales = (
  statefulSets: readonly V1StatefulSet[],
  selectors: RoleSelectors,
  namespace: string,
): readonly StatefulSetScale[] => {
  const counted = statefulSets
    .filter((statefulSet) => !isOperatorOwned(statefulSet))
    .map((statefulSet) => ({
      statefulSet,
      replicas: inferReplicas(statefulSet),
      roles: getTemplateRoles(statefulSet, selectors),
    }))
  if (!counted.some(({ roles }) => roles.includes('broker')))
    throw noDeploymentError(`namespace ${namespace} has no StatefulSet of brokers`, namespace)

  return counted.flatMap(({ statefulSet, replicas, roles }) => {
    if (replicas !== null) return [{ statefulSet, replicas }]
    // Another StatefulSet has replaced this old one, so it stays at 0.
    if (counted.some((other) => other.replicas !== null && roles.every((role) => other.roles.includes(role)))) return []
    throw noDeploymentError(
      `StatefulSet ${statefulSet.metadata?.name} is scaled to 0, and kdr cannot find out how many pods it had`,
      namespace,
    )
  })
}

// The code below finds the volume claims of the cluster's StatefulSets, and deletes those whose volume is gone. No pod
// can start on such a claim, and the StatefulSet creates a new one only once it is deleted.

/** Kubernetes calls a claim `Lost` when its volume object no longer exists. */
export const isClaimLost = ({ status }: V1PersistentVolumeClaim): boolean => status?.phase === 'Lost'

/** Lists the existing claims that these StatefulSets have created, or would use. */
export const listStatefulSetClaims = async (
  client: KubeClient,
  statefulSets: readonly V1StatefulSet[],
  signal: AbortSignal,
) => {
  const claims = await listResources(client, 'persistentvolumeclaims', signal)
  return claims.filter(({ metadata }) =>
    statefulSets.some((statefulSet) => isStatefulSetClaim(statefulSet, metadata?.name ?? '')),
  )
}

/**
 * Returns how many pods a StatefulSet at 0 had: by the peers in its settings, or else by its volume claims, or else 1.
 */
export const countFormerPods = async (client: KubeClient, statefulSet: V1StatefulSet, signal: AbortSignal) => {
  const peers = listPeerOrdinals(statefulSet, getTemplateContainer(statefulSet))
  const claims = peers.length > 0 ? [] : await listStatefulSetClaims(client, [statefulSet], signal)
  const { first } = getOrdinalRange(statefulSet)
  // If the first ordinal is 3 and the highest one found is 5, there were 3 pods.
  return Math.max(first, ...peers, ...claims.map(({ metadata }) => parsePodOrdinal(metadata?.name ?? ''))) + 1 - first
}

/**
 * Deletes a claim whose volume is gone. It also deletes its pod, because Kubernetes keeps a claim while a pod uses it.
 */
export const deleteLostClaim = async (
  client: KubeClient,
  { metadata }: V1PersistentVolumeClaim,
  signal: AbortSignal,
): Promise<void> => {
  const { core, namespace } = client
  const { name = '', uid = '' } = metadata ?? {}
  const action = { verb: 'delete', resource: 'persistentvolumeclaims', name }
  await client.call(signal, action, (options) =>
    core.deleteNamespacedPersistentVolumeClaim({ name, namespace, body: { preconditions: { uid } } }, options),
  )

  const { items } = await listResourcePage(client, 'pods', signal)
  for (const pod of items) {
    if (pod.spec?.volumes?.some(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName === name) !== true)
      continue
    await requestPodDeletion(client, getPodName(pod), { preconditions: { uid: pod.metadata?.uid ?? '' } }, signal)
  }
}

/**
 * Throws the refusal `old-data` if a StatefulSet that is about to be created already has bound claims. Its brokers
 * would start with old data in a cluster with new metadata.
 */
export const refuseOrphanedClaims = async (
  client: KubeClient,
  statefulSets: readonly V1StatefulSet[],
  signal: AbortSignal,
): Promise<void> => {
  const bound = (await listStatefulSetClaims(client, statefulSets, signal))
    .filter(isClaimBound)
    .map(({ metadata }) => metadata?.name)
  if (bound.length === 0) return
  throw new KdrError(
    `volume claims without a StatefulSet still have volumes, which may hold data: ${bound.join(', ')}`,
    {
      code: 'old-data',
      exit: 'refused',
      hint: advise`${kdr('recover')} starts the cluster on them; or delete the data for good:
          ${formatClientKubectl(client, `delete pvc ${bound.join(' ')}`)}`,
    },
  )
}

// The code below handles the mark, an annotation on the StatefulSets of a cluster that is being rebuilt. It names the
// claims that have the new cluster's data. An interrupted rebuild continues with those, however old they are. Any other
// disk belongs to the old cluster.

export const REBUILD_ANNOTATION = 'kdr.dev/rebuilding'

/**
 * How long a mark is valid if it names no claim of the quorum. Such a mark comes from an older kdr, or from a rebuild
 * that was stopped early. After this time, the cluster may already be in use.
 */
const EMPTY_MARK_TTL_MS: Millis = hours(24)

type KubeVolumeClaim = V1PersistentVolumeClaim

const getClaimUid = ({ metadata }: KubeVolumeClaim): string => metadata?.uid ?? ''
const isClaimBound = ({ status }: KubeVolumeClaim): boolean => status?.phase === 'Bound'
const listBoundStatefulSetClaims = (
  statefulSet: V1StatefulSet,
  claims: readonly KubeVolumeClaim[],
): readonly KubeVolumeClaim[] =>
  claims.filter((claim) => isClaimBound(claim) && isStatefulSetClaim(statefulSet, claim.metadata?.name ?? ''))

/**
 * Formats a mark: the current time, and the UIDs of the StatefulSet's bound claims. A UID identifies the data, because
 * a claim never changes its volume.
 */
export const formatRebuildMark = (
  statefulSet: V1StatefulSet,
  claims: readonly KubeVolumeClaim[],
  now: Instant,
): string => [formatInstant(now), ...listBoundStatefulSetClaims(statefulSet, claims).map(getClaimUid)].join(' ')

/** Parses a StatefulSet's mark into its time and the UIDs of its claims. Returns null if it has none. */
const parseRebuildMark = ({
  metadata,
}: V1StatefulSet): { readonly since: Instant; readonly claims: readonly string[] } | null => {
  const [since, ...claims] = metadata?.annotations?.[REBUILD_ANNOTATION]?.split(' ') ?? []
  return since === undefined ? null : { since: parseInstant(since), claims }
}

export const hasRebuildMark = (statefulSet: V1StatefulSet): boolean => parseRebuildMark(statefulSet) !== null

const isClaimInMark = (statefulSet: V1StatefulSet, claim: KubeVolumeClaim): boolean =>
  parseRebuildMark(statefulSet)?.claims.includes(getClaimUid(claim)) === true

/** Returns whether the StatefulSet has bound claims that its mark does not name yet. */
export const isRebuildMarkStale = (statefulSet: V1StatefulSet, claims: readonly KubeVolumeClaim[]): boolean =>
  listBoundStatefulSetClaims(statefulSet, claims).some((claim) => !isClaimInMark(statefulSet, claim))

/**
 * Returns whether the volume was provisioned for this claim, and so has no older data. Provisioners name a volume after
 * the UID of its first claim.
 */
const isFirstClaimOfVolume = (claim: KubeVolumeClaim): boolean =>
  getClaimUid(claim) !== '' && claim.spec?.volumeName?.includes(getClaimUid(claim)) === true

/**
 * Returns whether a rebuild was interrupted and every disk is from that rebuild. The brokers' disks belong to the
 * quorum that was built with them, so they count as old if a claim of that quorum is gone.
 */
export const isRebuildResumable = (
  statefulSets: readonly V1StatefulSet[],
  claims: readonly KubeVolumeClaim[],
  isQuorum: (statefulSet: V1StatefulSet) => boolean,
  now: Instant,
): boolean => {
  const markedQuorumClaims = statefulSets
    .filter(isQuorum)
    .flatMap((statefulSet) => parseRebuildMark(statefulSet)?.claims ?? [])
  const hasRecentMark = statefulSets.some(
    (statefulSet) => now - (parseRebuildMark(statefulSet)?.since ?? Number.NEGATIVE_INFINITY) < EMPTY_MARK_TTL_MS,
  )
  if (markedQuorumClaims.length === 0 && !hasRecentMark) return false

  const boundUids = claims.filter(isClaimBound).map(getClaimUid)
  const hasOnlyNewDisks = (statefulSet: V1StatefulSet) =>
    listBoundStatefulSetClaims(statefulSet, claims).every(
      (claim) => hasRebuildMark(statefulSet) && (isClaimInMark(statefulSet, claim) || isFirstClaimOfVolume(claim)),
    )
  return markedQuorumClaims.every((uid) => boundUids.includes(uid)) && statefulSets.every(hasOnlyNewDisks)
}
