// Handles the "kept" volumes that have outlived a deleted Strimzi cluster. It finds them, checks that they are all of
// the cluster's volumes, and prepares them for new volume claims. Nothing here deletes or formats a volume.
import type { V1PersistentVolume, V1PersistentVolumeClaim } from '@kubernetes/client-node'
import { advise, kdr, type Message, shellLine } from '../../../model/advice.ts'
import { known } from '../../../model/known.ts'
import type { KeptVolumes, UnusedVolume } from '../../../model/rebuild.ts'
import type { SavedDeploymentSource } from '../../../ports/platform.ts'
import type { KubeClient } from '../client.ts'
import type { KubectlFormatter } from '../kubectl-commands.ts'
import { findApiResource, patchKubeObject } from '../objects.ts'
import { listResources } from '../resources.ts'
import {
  describeReplacedPool,
  hasPool,
  judgeSavedPools,
  lacksRole,
  listPoolIds,
  parseClaimNode,
  type ReplacedPool,
} from './pools.ts'
import { STRIMZI_CLUSTER_LABEL } from './resources.ts'
import { listClusterObjects, listSavedObjects, type StrimziObject, toCoreObject, usesNodePools } from './save.ts'

/** Matches `data-<volume id>-<cluster>-<pool>-<node id>`, and captures the pod's name. Only JBOD has a volume id. */
const CLAIM_PATTERN = /^data-(?:\d+-)?(.+-.+-\d+)$/

export const getClaimPod = (claim: string): string | undefined => CLAIM_PATTERN.exec(claim)?.[1]
export const getVolumeClaim = ({ spec }: V1PersistentVolume): string => spec?.claimRef?.name ?? ''
const getVolumeName = ({ metadata }: V1PersistentVolume): string => metadata?.name ?? ''

/** Returns whether a volume still refers to a deleted claim, so that no new claim can bind to it. */
const isReleased = ({ status }: V1PersistentVolume): boolean => ['Released', 'Failed'].includes(status?.phase ?? '')

/**
 * Returns whether a claim belongs to this Kafka. It checks the label too, because the claims of a Kafka `main-dr` begin
 * like those of `main`.
 */
export const isClusterClaim = ({ metadata }: V1PersistentVolumeClaim, cluster: string): boolean =>
  getClaimPod(metadata?.name ?? '')?.startsWith(`${cluster}-`) === true &&
  (metadata?.labels?.[STRIMZI_CLUSTER_LABEL] ?? cluster) === cluster

/**
 * Returns a test of whether a claim belongs to a node that was retired: before the backup, or so that the serving
 * cluster does not need it. `live` are the cluster's pools in the namespace.
 */
const createRetirementTest = (source: SavedDeploymentSource, live: readonly StrimziObject[]) => {
  const cluster = listSavedObjects(source, 'Kafka')[0]?.metadata.name ?? ''
  const saved = listSavedObjects(source, 'KafkaNodePool')
  const savedClaims = listSavedObjects(source, 'PersistentVolumeClaim').map(({ metadata }) => metadata.name)
  return (claim: string): boolean => {
    const node = parseClaimNode(claim, cluster)
    const hasNode = (pools: readonly StrimziObject[]) =>
      pools.some((pool) => pool.metadata.name === node?.pool && pool.status?.nodeIds?.includes(node.id) !== false)
    if (node === null || saved.length === 0 || hasNode(live)) return false
    const isNeeded = source.neededIds?.includes(node.id)
    // A newer node may have the id of a retired one.
    if (isNeeded === false || (isNeeded && !listPoolIds(live).includes(node.id))) return !isNeeded
    return savedClaims.includes(claim) && !hasNode(saved)
  }
}

/**
 * Lists the volumes of the namespace that may have the cluster's records. It leaves out those of retired nodes, and a
 * released volume that the cluster had already replaced at the time of the backup. The user can give up a volume that
 * is released, or that no pool will mount again.
 */
export const listClusterVolumes = async (
  client: KubeClient,
  source: SavedDeploymentSource,
  livePools: readonly StrimziObject[],
  signal: AbortSignal,
) => {
  const { namespace } = client
  const cluster = listSavedObjects(source, 'Kafka')[0]?.metadata.name ?? ''
  const [volumes, claims] = await Promise.all([
    listResources(client, 'persistentvolumes', signal),
    listResources(client, 'persistentvolumeclaims', signal),
  ])
  const isRetired = createRetirementTest(source, livePools)
  const futurePools = [...livePools, ...judgeSavedPools(source, livePools).missing]
  const isGivenUp = (volume: V1PersistentVolume) =>
    source.lost.includes(getVolumeName(volume)) &&
    (isReleased(volume) || !hasPool(futurePools, parseClaimNode(getVolumeClaim(volume), cluster)?.pool))
  const savedClaimByVolume = new Map(
    listSavedObjects(source, 'PersistentVolumeClaim').map(({ metadata, spec }) => [
      spec?.['volumeName'],
      metadata.name,
    ]),
  )
  const isOlderThanBackup = ({ metadata }: V1PersistentVolume) =>
    new Date(metadata?.creationTimestamp ?? 0).getTime() < source.takenAt
  const wasReplaced = (volume: V1PersistentVolume) =>
    !savedClaimByVolume.has(getVolumeName(volume)) && isOlderThanBackup(volume)

  // Someone may have cleared a volume's claimRef in order to reuse it. The backup still knows its claim.
  const withSavedClaim = (volume: V1PersistentVolume): V1PersistentVolume => {
    const name = savedClaimByVolume.get(getVolumeName(volume))
    if (name === undefined || getVolumeClaim(volume) !== '' || !isOlderThanBackup(volume)) return volume
    return { ...volume, spec: { ...volume.spec, claimRef: { namespace, name } }, status: { phase: 'Released' } }
  }

  const getClaim = (name: string) => claims.find(({ metadata }) => metadata?.name === name) ?? { metadata: { name } }
  return volumes
    .map(withSavedClaim)
    .filter(
      (volume) =>
        volume.spec?.claimRef?.namespace === namespace &&
        isClusterClaim(getClaim(getVolumeClaim(volume)), cluster) &&
        !isRetired(getVolumeClaim(volume)) &&
        !isGivenUp(volume) &&
        !(isReleased(volume) && wasReplaced(volume)),
    )
}

interface KeptVolumeFacts {
  readonly kept: readonly V1PersistentVolume[]
  /** The names of the claims at the time of the backup. */
  readonly wanted: readonly string[]
  readonly claims: readonly V1PersistentVolumeClaim[]
  /** The Kafka resource exists, and would start its nodes with another cluster id. */
  readonly isForeign: boolean
  readonly replaced: readonly ReplacedPool[]
  readonly cluster: string
  readonly kubectl: KubectlFormatter
}

/**
 * Decides whether the cluster can start on the kept volumes. It can only if every claim has exactly one. A node that
 * starts on an empty volume may become a leader, and the others then truncate their logs.
 */
export const judgeKeptVolumes = (facts: KeptVolumeFacts): KeptVolumes => {
  const { kept, wanted, claims, isForeign, replaced, cluster, kubectl } = facts
  const names = kept.map((volume) => `${getVolumeName(volume)} (${getVolumeClaim(volume)})`)
  const refuse = (why: string, hint: Message) => ({ names, problem: { why, hint } })
  const formatGone = (volumes: readonly V1PersistentVolume[]) => `--gone ${volumes.map(getVolumeName).join(',')}`
  const bound = kept.filter((volume) => !isReleased(volume)).map(getVolumeName)
  const restoreAdvice =
    'to restore the backup and lose the records after it, ' +
    (bound.length === 0 ? `add ${formatGone(kept)}` : `release ${bound.join(', ')} and add ${formatGone(kept)}`)

  for (const pool of replaced) {
    const ofPool = kept.filter((volume) => parseClaimNode(getVolumeClaim(volume), cluster)?.pool === pool.name)
    if (ofPool.length > 0)
      return refuse(
        `kdr does not create ${describeReplacedPool(pool)}`,
        `if ${pool.successors.join(' and ')} has no records that you need, delete it, then run the same command again. ` +
          `To go on without the old volumes, add ${formatGone(ofPool)}`,
      )
  }

  const byClaim = Map.groupBy(kept, getVolumeClaim)
  const unmatched = wanted.filter((claim) => !byClaim.has(claim))
  if (unmatched.length > 0)
    return refuse(
      `no volume is kept for ${unmatched.join(', ')}, and a node on an empty volume can make the others delete records`,
      advise`if the cluster runs: ${kdr('diagnose')}. Else bring the missing volumes back; or, ${restoreAdvice}`,
    )

  const extraVolumes = kept.filter((volume) => !wanted.includes(getVolumeClaim(volume)))
  if (extraVolumes.length > 0)
    return refuse(
      `the backup knows no node for ${extraVolumes.map(getVolumeClaim).join(', ')}`,
      `name a backup that has it with --backup; if these volumes have no data of this cluster: ${formatGone(extraVolumes)}`,
    )

  const [claim, rivalVolumes] = [...byClaim].find(([, volumes]) => volumes.length > 1) ?? []
  if (rivalVolumes !== undefined)
    return refuse(
      `${rivalVolumes.map(getVolumeName).join(' and ')} both belonged to ${claim}`,
      advise`${shellLine(kubectl('get pv', 'cluster'))} shows their age; name the volume that the node no longer used: --gone VOLUME`,
    )

  const claimsOnOtherVolumes = claims.filter(({ metadata, spec }) =>
    byClaim.get(metadata?.name ?? '')?.some((volume) => getVolumeName(volume) !== (spec?.volumeName ?? '')),
  )
  if (claimsOnOtherVolumes.length === 0 && !isForeign) return { names, problem: null }

  const remove = kubectl(`delete kafkanodepool,pvc -l ${STRIMZI_CLUSTER_LABEL}=${cluster}`)
  return refuse(
    `Kafka ${cluster} was created again, and does not use these volumes`,
    advise`if it has no records that you need, delete it, then run the same command again:
      ${shellLine(kubectl(`delete kafka ${cluster}`))}; ${shellLine(remove)}`,
  )
}

/**
 * Returns the volumes that no node uses: those in `unbound`, and those still bound to the claims of a deleted Kafka
 * resource or node pool. `outlivedCluster` marks the ones that a rebuild would bind again. If `source` is given, only volumes of
 * that backup's cluster count.
 */
export const listStrimziVolumes = async (
  client: KubeClient,
  unbound: readonly (UnusedVolume & { readonly claim: string })[],
  source: SavedDeploymentSource | null,
  signal: AbortSignal,
): Promise<readonly UnusedVolume[]> => {
  const claims = await listResources(client, 'persistentvolumeclaims', signal)
  const kafkaClaims = claims.filter(({ metadata }) => metadata?.labels?.['strimzi.io/kind'] === 'Kafka')
  const kafkas = kafkaClaims.length === 0 ? [] : await listClusterObjects(client, 'Kafka', signal)
  const pools = kafkas.length === 0 && source === null ? [] : await listClusterObjects(client, 'KafkaNodePool', signal)
  const listPoolsOf = (cluster: string | undefined) =>
    pools.filter(({ metadata }) => metadata.labels?.[STRIMZI_CLUSTER_LABEL] === cluster)

  const findDeletedOwner = ({ metadata }: V1PersistentVolumeClaim): string | null => {
    const cluster = metadata?.labels?.[STRIMZI_CLUSTER_LABEL] ?? ''
    const kafka = kafkas.find((each) => each.metadata.name === cluster)
    if (kafka === undefined) return 'Kafka resource'
    const pool = parseClaimNode(metadata?.name ?? '', cluster)?.pool
    if (pool === undefined || !usesNodePools(kafka) || hasPool(listPoolsOf(cluster), pool)) return null
    // Only a backup shows whether the pool was retired, unless the cluster cannot run without it.
    return source !== null || lacksRole(listPoolsOf(cluster), kafka) ? `KafkaNodePool ${pool}` : null
  }
  const orphans = kafkaClaims.flatMap((claim): readonly UnusedVolume[] => {
    const owner = claim.status?.phase === 'Bound' ? findDeletedOwner(claim) : null
    if (owner === null) return []
    const what = `bound to volume claim ${claim.metadata?.name}, whose ${owner} is gone`
    const state = known('intact' as const, 'PersistentVolumeClaims')
    return [
      { name: claim.spec?.volumeName ?? '', what, state, giveBack: `create its ${owner} again`, outlivedCluster: true },
    ]
  })

  const ownPools = source === null ? [] : listPoolsOf(listSavedObjects(source, 'Kafka')[0]?.metadata.name)
  const volumesOfBackup = source && (await listClusterVolumes(client, source, ownPools, signal)).map(getVolumeName)

  // An unbound volume can be Strimzi's if its claim had a name of Strimzi's form and is gone, and Strimzi is installed.
  const isDeletedStrimziClaim = (claim: string) =>
    getClaimPod(claim) !== undefined && claims.every(({ metadata }) => metadata?.name !== claim)
  const podSet = { apiVersion: 'core.strimzi.io/v1beta2', kind: 'StrimziPodSet', metadata: { name: '' } }
  const hasStrimzi =
    unbound.some(({ claim }) => isDeletedStrimziClaim(claim)) &&
    ((await findApiResource(client, podSet, signal)) ??
      (await findApiResource(client, { ...podSet, apiVersion: 'core.strimzi.io/v1' }, signal))) !== null

  // A volume with a known state belongs to a StatefulSet, and so not to Strimzi.
  const marked = unbound.map(({ claim, ...volume }) =>
    hasStrimzi && isDeletedStrimziClaim(claim) && !volume.state.known
      ? { ...volume, outlivedCluster: true as const }
      : volume,
  )
  return [...orphans, ...marked].filter(({ name }) => volumesOfBackup?.includes(name) ?? true)
}

/**
 * Sets a volume's reclaim policy to Retain, so that it survives its claim. With `unbind`, it also lets a new claim of
 * the same name bind to it.
 */
export const retainVolume = (client: KubeClient, volume: V1PersistentVolume, unbind: boolean, signal: AbortSignal) => {
  const claimRef = unbind ? { claimRef: { ...volume.spec?.claimRef, uid: null, resourceVersion: null } } : {}
  const body = {
    metadata: { uid: volume.metadata?.uid },
    spec: { persistentVolumeReclaimPolicy: 'Retain', ...claimRef },
  }
  const object = toCoreObject('PersistentVolume', getVolumeName(volume))
  return patchKubeObject(client, object, { type: 'merge-patch+json', body }, signal, {})
}
