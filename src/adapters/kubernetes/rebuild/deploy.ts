// Rebuilds a cluster on Kubernetes after a complete loss, from its manifests or its remaining StatefulSets:
//
// 1. Refuse if a volume may still have data of the old cluster.
// 2. Create lost namespaces, and delete the claims whose volume is gone.
// 3. Start everything but the brokers, and wait until the controllers or ZooKeeper servers are ready.
// 4. Start the brokers, and wait until they are registered.
//
// Meanwhile each StatefulSet has a rebuild mark, an annotation that names the new cluster's claims. So if kdr is
// killed, the next call continues where it stopped.
import type { V1PersistentVolume, V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { KdrError } from '../../../errors.ts'
import { advise, kdrNext, type Message } from '../../../model/advice.ts'
import { known, unknown } from '../../../model/known.ts'
import type { ClusterNode, NodeVolume } from '../../../model/node.ts'
import type { UnusedVolume } from '../../../model/rebuild.ts'
import type { DeployRequest } from '../../../ports/platform.ts'
import { poll } from '../../../ports/retry.ts'
import { seconds } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { type ClientTarget, formatClientKubectl } from '../kubectl-commands.ts'
import { findApiResource, type KubeManifest, toWorkloadRef } from '../objects.ts'
import type { PodInspector } from '../read/inspector.ts'
import { isForeign, isGivenUp } from '../read/missing-sets.ts'
import { readPodNodes } from '../read/nodes.ts'
import { isStatefulSetClaim, matchesObjectSelector, type RoleSelectors } from '../read/roster.ts'
import { listResourcePage, listResources } from '../resources.ts'
import { scaleAndAnnotate } from './applications.ts'
import { applyLikeKubectl, readLiveObject, withRebuildScale } from './apply.ts'
import { createLostNamespace, waitForNamespaceDeletion } from './namespaces.ts'
import { canSkipManifest } from './optional-objects.ts'
import { type KubeRebuildContext, type KubeRebuildSource, planKubeRebuild } from './plan.ts'
import {
  deleteLostClaim,
  formatRebuildMark,
  hasRebuildMark,
  isClaimLost,
  isClusterWorkload,
  isQuorumStatefulSet,
  isRebuildMarkStale,
  listClusterStatefulSets,
  listStatefulSetClaims,
  REBUILD_ANNOTATION,
  type StatefulSetScale,
} from './statefulsets.ts'
import { askThroughOutages, createPodStartCheck, type RebuildWait } from './waits.ts'

/** The phases of a volume without a claim. Failed means that Kubernetes could not delete it after its claim. */
const UNBOUND_PHASES = ['Released', 'Available', 'Failed']
const VOLUMES_SOURCE = 'PersistentVolumes'

/** Returns the command that frees these volumes. Each keeps the name of its claim, so that no other claim gets it. */
export const formatBindCommand = (client: ClientTarget, volumes: readonly string[]): string => {
  const patch = '{"spec":{"persistentVolumeReclaimPolicy":"Retain","claimRef":{"uid":null,"resourceVersion":null}}}'
  return formatClientKubectl(client, `patch pv ${volumes.join(' ')} --type merge -p '${patch}'`, 'cluster')
}

type UnboundVolume = UnusedVolume & { readonly claim: string }

/** Describes a volume without a claim. `owner` is the StatefulSet of the cluster to which its former claim belonged. */
const toUnboundVolume = (client: KubeClient, volume: V1PersistentVolume, owner?: V1StatefulSet): UnboundVolume => {
  const { metadata, spec, status } = volume
  const claim = spec?.claimRef?.name ?? ''
  const what =
    status?.phase === 'Available'
      ? `Available, and kept for volume claim ${claim}`
      : `${status?.phase}, formerly of volume claim ${claim}`
  const doubts = compact([
    owner === undefined && `no StatefulSet is left to show whether volume claim ${claim} belonged to this cluster`,
    owner !== undefined && isForeign(owner, volume) && 'an earlier run has found another cluster on it',
    owner !== undefined && isGivenUp(owner, volume) && 'an earlier run has given it up',
  ])

  return {
    name: metadata?.name ?? '',
    claim,
    what,
    state: doubts[0] === undefined ? known('intact', VOLUMES_SOURCE) : unknown(doubts[0], VOLUMES_SOURCE),
    giveBack: formatBindCommand(client, [metadata?.name ?? '']),
  }
}

/**
 * Returns the volumes without a claim that once belonged to this cluster, and may still have its data. Throws
 * `forbidden` if kdr may not list volumes.
 */
export const listUnboundVolumes = async (
  client: KubeClient,
  selectors: RoleSelectors,
  signal: AbortSignal,
): Promise<readonly UnboundVolume[]> => {
  const [statefulSets, volumes] = await Promise.all([
    listClusterStatefulSets(client, selectors, signal),
    listResources(client, 'persistentvolumes', signal),
  ])
  const unbound = volumes.filter(
    ({ spec, status }) =>
      UNBOUND_PHASES.includes(status?.phase ?? '') && spec?.claimRef?.namespace === client.namespace,
  )
  return unbound.flatMap((volume) => {
    const claim = volume.spec?.claimRef?.name ?? ''
    const owner = statefulSets.find((statefulSet) => isStatefulSetClaim(statefulSet, claim))
    // If no StatefulSet is left, kdr cannot tell whose claim it was, so every such volume of the namespace counts.
    return owner !== undefined || statefulSets.length === 0 ? [toUnboundVolume(client, volume, owner)] : []
  })
}

// The code below keeps old brokers out of a new cluster. They would not find their topics there, and would delete the
// last copies.

const oldClaimDataError = (message: string, hint: Message): KdrError =>
  new KdrError(message, { code: 'old-data', exit: 'refused', hint })

/** Throws the refusal `old-data` if a volume has data, or if it exists and kdr could not read it. */
const refuseOldVolume = (
  { name }: ClusterNode,
  { state, backing, path }: NodeVolume,
  lost: readonly string[],
  client: KubeClient,
): void => {
  const claim = backing?.claim ?? path
  if (state.known && state.value === 'intact')
    throw oldClaimDataError(
      `volume claim ${claim} of ${name} holds data`,
      advise`${kdrNext('diagnose')} shows how to keep the data`,
    )
  if (state.known || backing?.phase !== 'Bound') return

  const remove = formatClientKubectl(client, `delete pvc ${claim}`)
  throw oldClaimDataError(
    `volume claim ${claim} of ${name} still has its volume, which may hold data: ${state.why}`,
    lost.includes(name)
      ? `kdr deletes no volume claim that has a volume. If its data is lost for good: ${remove}; ` +
          'then run the same command again'
      : advise`${kdrNext('diagnose')} shows how to keep the data`,
  )
}

/** Throws the refusal `old-data` if an old volume without a claim exists, because a recreated claim may bind to it. */
const refuseUnboundVolumes = async (
  { client, selectors }: KubeRebuildContext,
  lost: readonly string[],
  signal: AbortSignal,
): Promise<void> => {
  // If the user has declared a volume lost, that counts only if kdr cannot tell that the volume is this cluster's.
  const blocking = (await listUnboundVolumes(client, selectors, signal)).find(
    ({ name, state }) => state.known || !lost.includes(name),
  )
  if (blocking !== undefined)
    throw oldClaimDataError(
      `volume ${blocking.name} may hold data: ${blocking.what}`,
      `give the volume back to its claim: ${blocking.giveBack}`,
    )
}

/**
 * Throws the refusal `old-data` if the claim of a stopped node may have data. `lost` names the nodes that the user
 * has declared lost, which only changes the advice.
 */
const refuseOldClaimData = async (
  { client, selectors }: KubeRebuildContext,
  inspector: PodInspector,
  lost: readonly string[],
  signal: AbortSignal,
) => {
  const { members } = await readPodNodes(client, inspector, selectors, signal)
  const stopped = members.filter(({ state }) => !state.known || state.value !== 'running')
  for (const node of stopped) for (const volume of node.volumes) refuseOldVolume(node, volume, lost, client)
}

const DEPLOY_POLL_INTERVAL_MS = seconds(1)
const NEW_KIND_TIMEOUT_MS = seconds(60)

/**
 * Sets a StatefulSet's rebuild mark, or removes it if `mark` is null. With `replicas`, it also scales the StatefulSet.
 */
const writeRebuildMark = (
  client: KubeClient,
  statefulSet: V1StatefulSet,
  mark: string | null,
  signal: AbortSignal,
  replicas: number | null = null,
): Promise<void> => {
  const change = { replicas, annotate: () => ({ [REBUILD_ANNOTATION]: mark }) }
  return scaleAndAnnotate(client, toWorkloadRef('StatefulSet', statefulSet), change, signal)
}

/** Adds new claims to the marks: StatefulSets create their claims one after another, while pods become ready. */
const updateRebuildMarks = async (
  client: KubeClient,
  statefulSets: readonly V1StatefulSet[],
  signal: AbortSignal,
): Promise<void> => {
  const claims = await listStatefulSetClaims(client, statefulSets, signal)
  for (const statefulSet of statefulSets.filter((each) => hasRebuildMark(each) && isRebuildMarkStale(each, claims)))
    await writeRebuildMark(client, statefulSet, formatRebuildMark(statefulSet, claims, Date.now()), signal)
}

const removeRebuildMarks = async ({ client, selectors }: KubeRebuildContext, signal: AbortSignal): Promise<void> => {
  for (const statefulSet of (await listClusterStatefulSets(client, selectors, signal)).filter(hasRebuildMark))
    await writeRebuildMark(client, statefulSet, null, signal)
}

const isStatefulSetReady = ({ spec, status }: V1StatefulSet): boolean =>
  (status?.readyReplicas ?? 0) >= (spec?.replicas ?? 1)

/**
 * Waits until every pod is ready in the StatefulSets that `predicate` selects. Throws `image-missing`, `start-failed`.
 */
export const waitForStatefulSets = async (
  { client, selectors }: KubeRebuildContext,
  predicate: (statefulSet: V1StatefulSet) => boolean,
  request: RebuildWait & Pick<DeployRequest, 'registered'>,
  signal: AbortSignal,
): Promise<void> => {
  const checkPodStarts = createPodStartCheck(client, request)
  const areReady = async (attempt: AbortSignal): Promise<boolean> => {
    const statefulSets = await listClusterStatefulSets(client, selectors, attempt)
    await updateRebuildMarks(client, statefulSets, attempt)
    const unready = statefulSets.filter((statefulSet) => predicate(statefulSet) && !isStatefulSetReady(statefulSet))
    if (unready.length === 0) return true

    const { items } = await listResourcePage(client, 'pods', attempt)
    const isUnready = ({ metadata }: V1Pod) =>
      unready.some(({ spec }) => matchesObjectSelector(spec?.selector, metadata?.labels ?? {}))
    const failedPull = await checkPodStarts(items.filter(isUnready), attempt)
    // Both calls report the progress, and throw if the run has to stop.
    if (failedPull === null) await request.registered?.()
    else request.report?.(`waiting for Kubernetes to pull again: ${failedPull.message}`)
    return false
  }
  await poll(systemClock, () => askThroughOutages(areReady, request, signal), {
    until: Boolean,
    every: DEPLOY_POLL_INTERVAL_MS,
    signal,
  })
}

/** Applies a manifest. A StatefulSet of the cluster gets its rebuild mark in the same write that starts its pods. */
const applyWithMark = async (
  { client, selectors }: KubeRebuildContext,
  manifest: KubeManifest,
  signal: AbortSignal,
): Promise<void> => {
  const live = await readLiveObject(client, manifest, signal)
  const desired = await withRebuildScale({ client, selectors }, manifest, live, signal)
  if (manifest.kind !== 'StatefulSet' || !isClusterWorkload(manifest as V1StatefulSet, selectors))
    return void (await applyLikeKubectl(client, { manifest, desired, live }, false, signal))

  const mark = formatRebuildMark(
    manifest as V1StatefulSet,
    await listStatefulSetClaims(client, [manifest as V1StatefulSet], signal),
    Date.now(),
  )
  const annotations = { ...desired.metadata.annotations, [REBUILD_ANNOTATION]: mark }
  await applyLikeKubectl(
    client,
    { manifest, desired: { ...desired, metadata: { ...desired.metadata, annotations } }, live },
    false,
    signal,
  )
}

/**
 * Waits until the API server serves a manifest's kind, which takes a moment after its CustomResourceDefinition was
 * applied. A timeout is ignored here, because `applyLikeKubectl` then reports the unknown kind.
 */
export const waitForKindServed = (
  client: KubeClient,
  manifest: KubeManifest,
  wait: RebuildWait,
  signal: AbortSignal,
): Promise<unknown> =>
  poll(systemClock, () => askThroughOutages((attempt) => findApiResource(client, manifest, attempt), wait, signal), {
    until: Boolean,
    every: DEPLOY_POLL_INTERVAL_MS,
    timeout: NEW_KIND_TIMEOUT_MS,
    signal,
  })

/** Applies the manifests, and scales up the existing StatefulSets. Each StatefulSet of the cluster gets its mark. */
export const applyAndScale = async (
  context: KubeRebuildContext,
  { manifests, statefulSets }: Pick<KubeRebuildSource, 'manifests' | 'statefulSets'>,
  wait: RebuildWait,
  signal: AbortSignal,
  allManifests = manifests,
): Promise<void> => {
  const { client } = context
  for (const manifest of manifests) {
    await waitForKindServed(client, manifest, wait, signal)
    // Each attempt reads the object first, and so finds a write whose answer was lost.
    await askThroughOutages((attempt) => applyWithMark(context, manifest, attempt), wait, signal).catch(
      (error: unknown) => {
        if (!canSkipManifest(manifest, allManifests, error)) throw error
      },
    )
  }

  const scaled = statefulSets.map(({ statefulSet }) => statefulSet)
  const claims = await askThroughOutages((attempt) => listStatefulSetClaims(client, scaled, attempt), wait, signal)
  for (const { statefulSet, replicas } of statefulSets)
    await writeRebuildMark(client, statefulSet, formatRebuildMark(statefulSet, claims, Date.now()), signal, replicas)
}

/**
 * Splits a rebuild into the StatefulSets of `brokers` that are not in the quorum, and the rest, which comes `first`.
 */
const splitQuorumFromBrokers = (
  parts: KubeRebuildSource,
  selectors: RoleSelectors,
): Record<'first' | 'brokers', KubeRebuildSource> => {
  const isBrokersOnly = (statefulSet: V1StatefulSet) =>
    isClusterWorkload(statefulSet, selectors) && !isQuorumStatefulSet(statefulSet, selectors)
  const isBrokerManifest = (manifest: KubeManifest) =>
    manifest.kind === 'StatefulSet' && isBrokersOnly(manifest as V1StatefulSet)
  const isBrokerScale = ({ statefulSet }: StatefulSetScale) => isBrokersOnly(statefulSet)
  return {
    first: {
      ...parts,
      manifests: parts.manifests.filter((each) => !isBrokerManifest(each)),
      statefulSets: parts.statefulSets.filter((each) => !isBrokerScale(each)),
    },
    brokers: {
      ...parts,
      manifests: parts.manifests.filter(isBrokerManifest),
      statefulSets: parts.statefulSets.filter(isBrokerScale),
    },
  }
}

/**
 * Rebuilds the cluster as the header of this file describes. Throws the refusals `deployment-changed` and `old-data`,
 * the failures `image-missing` and `start-failed`, and the API server's errors.
 */
export const deployKubeCluster = async (
  context: KubeRebuildContext,
  inspector: PodInspector,
  files: readonly string[],
  request: DeployRequest,
  signal: AbortSignal,
): Promise<void> => {
  const { digest, lost = [], registered } = request
  const { client, selectors } = context
  const plan = await planKubeRebuild(context, files, signal)
  if (plan.digest !== digest)
    throw new KdrError(`${plan.source} has changed since kdr showed what it would create`, {
      code: 'deployment-changed',
      exit: 'refused',
      hint: 'Run the same command again',
    })

  // The deletion of a namespace releases its volumes, so it must end before the check for them.
  for (const { metadata } of plan.lostNamespaces) await waitForNamespaceDeletion(client, metadata.name, request, signal)
  await askThroughOutages((attempt) => refuseUnboundVolumes(context, lost, attempt), request, signal)
  // If an earlier rebuild has begun, the data on the claims is that of the new cluster.
  if (plan.begun !== true) await refuseOldClaimData(context, inspector, lost, signal)

  for (const namespace of plan.lostNamespaces) await createLostNamespace(client, namespace, signal)
  const listClaims = async (attempt: AbortSignal) =>
    listStatefulSetClaims(client, await listClusterStatefulSets(client, selectors, attempt), attempt)
  for (const claim of (await askThroughOutages(listClaims, request, signal)).filter(isClaimLost))
    await deleteLostClaim(client, claim, signal)

  const { first, brokers } = splitQuorumFromBrokers(plan.parts, selectors)
  await applyAndScale(context, first, request, signal, plan.parts.manifests)
  await waitForStatefulSets(context, (statefulSet) => isQuorumStatefulSet(statefulSet, selectors), request, signal)

  await applyAndScale(context, brokers, request, signal)
  await waitForStatefulSets(context, () => true, request, signal)

  // `registered` asks Kafka whether every broker is registered. Only then is the rebuild finished.
  if (registered !== undefined)
    await poll(systemClock, () => registered(), { until: Boolean, every: DEPLOY_POLL_INTERVAL_MS, signal })
  await askThroughOutages((attempt) => removeRebuildMarks(context, attempt), request, signal)
}
