// Changes the nodes of a Strimzi Kafka without waiting for a reconciliation, which a failing broker blocks for minutes.
// It takes nodes out of their StrimziPodSet and puts them back, replaces lost volume claims, and raises the storage
// size of a node pool.
import type { V1PersistentVolumeClaim, V1Pod } from '@kubernetes/client-node'
import { compareNames, omitUndefined, pick } from '../../../collections.ts'
import { hasCode, onCode } from '../../../errors.ts'
import { retry } from '../../../ports/retry.ts'
import { GIB } from '../../../units.ts'
import { systemClock } from '../../system/clock.ts'
import type { KubeClient } from '../client.ts'
import { deleteVolumeClaim } from '../disks/delete-claim.ts'
import { releaseManagedFields } from '../field-managers.ts'
import { createKubeObject, patchKubeObject } from '../objects.ts'
import { getPodName } from '../read/pods.ts'
import { listResourcePage } from '../resources.ts'
import { annotateStrimziResource } from './pause.ts'
import {
  HELD_PODS_ANNOTATION,
  listPoolVolumes,
  listSavedPods,
  POOL_LABEL,
  type StrimziNode,
  type StrimziNodePool,
  type StrimziPodSet,
  type StrimziVolume,
} from './pod-sets.ts'
import { listStrimziResources, STRIMZI_CLUSTER_LABEL } from './resources.ts'

const POD_SET_POLL_INTERVAL_MS = 300

/**
 * Moves a node's entry between the pod set's spec (`listed`) and kdr's annotation on it (`saved`). A saved node gets no
 * pod. Both change in one write, so a crash cannot lose the entry. If it is already there, nothing is written.
 */
export const movePodSetEntry = (
  client: KubeClient,
  { name, setName }: Pick<StrimziNode, 'name' | 'setName'>,
  to: 'saved' | 'listed',
  signal: AbortSignal,
): Promise<void> => {
  const move = async (): Promise<void> => {
    const podSets: readonly StrimziPodSet[] = await listStrimziResources(client, 'StrimziPodSet', signal)
    const podSet = podSets.find(({ metadata }) => metadata.name === setName)
    const before = { listed: podSet?.spec?.pods ?? [], saved: listSavedPods(podSet) }
    const isThisNode = (pod: V1Pod) => getPodName(pod) === name
    const entry = before[to === 'saved' ? 'listed' : 'saved'].find(isThisNode)
    if (podSet === undefined || entry === undefined) return

    const [listed, saved] = (['listed', 'saved'] as const).map((list) =>
      [...before[list].filter((pod) => !isThisNode(pod)), ...(list === to ? [entry] : [])].sort((a, b) =>
        compareNames(getPodName(a), getPodName(b)),
      ),
    )

    const { resourceVersion, generation = 0 } = podSet.metadata
    // This write raises the generation by 1. A later generation then shows that someone else has changed the pod set.
    const annotation = saved?.length === 0 ? null : JSON.stringify({ generation: generation + 1, pods: saved })
    const body = {
      metadata: { resourceVersion, annotations: { [HELD_PODS_ANNOTATION]: annotation } },
      spec: { pods: listed },
    }
    await patchKubeObject(client, podSet, { type: 'merge-patch+json', body }, signal, {})
  }

  return retry(systemClock, move, {
    when: (error) => hasCode(error, 'conflict'),
    every: POD_SET_POLL_INTERVAL_MS,
    signal,
  })
}

/**
 * Changes an annotation of a pod set, because an operator that has just started may overlook a missing pod until then.
 */
export const touchPodSet = (client: KubeClient, podSet: StrimziPodSet, signal: AbortSignal): Promise<unknown> =>
  annotateStrimziResource(client, podSet, { 'kdr.dev/touched-at': new Date().toISOString() }, signal)

/** Builds a node's volume claim as Strimzi would. The operator adds its other labels and annotations later. */
const buildClaim = (name: string, { labels, pool, kafka }: StrimziNode, volume: StrimziVolume) => ({
  apiVersion: 'v1',
  kind: 'PersistentVolumeClaim',
  metadata: {
    name,
    labels: pick(labels, ['strimzi.io/kind', 'strimzi.io/name', STRIMZI_CLUSTER_LABEL, POOL_LABEL]),
    // A provisioner reads these only when it creates the volume.
    annotations: {
      ...(pool?.spec?.template?.persistentVolumeClaim ?? kafka?.spec?.kafka?.template?.persistentVolumeClaim)?.metadata
        ?.annotations,
    },
  },
  spec: {
    accessModes: ['ReadWriteOnce'],
    resources: { requests: { storage: volume.size } },
    ...omitUndefined({
      storageClassName: volume.class,
      volumeAttributesClassName: volume.volumeAttributesClass,
      selector: volume.selector && { matchLabels: volume.selector },
    }),
  },
})

/**
 * Gives each of these claims a new, empty volume if it is Lost or missing, and leaves any other as it is. Strimzi's own
 * `delete-pod-and-pvc` would also delete the intact claims of the node, and at any later time, without a check.
 */
export const replaceLostClaims = async (
  client: KubeClient,
  node: StrimziNode,
  claims: readonly string[],
  signal: AbortSignal,
): Promise<void> => {
  for (const [volumeName, volume] of listPoolVolumes(node)) {
    const name = `${volumeName}-${node.name}`
    if (!claims.includes(name)) continue
    const {
      items: [existing],
    } = await listResourcePage(client, 'persistentvolumeclaims', signal, { fieldSelector: `metadata.name=${name}` })
    if (existing?.status?.phase === 'Lost') await deleteVolumeClaim(client, existing, signal)
    await createKubeObject(client, buildClaim(name, node, volume), signal).catch(onCode(null, 'conflict'))
  }
}

/** Returns the node pool that sets a claim's size, with that size and its JSON path. Null if the claim has no pool. */
export const findClaimPool = async (client: KubeClient, { metadata }: V1PersistentVolumeClaim, signal: AbortSignal) => {
  const poolName = metadata?.labels?.[POOL_LABEL]
  if (poolName === undefined) return null
  const pools: readonly StrimziNodePool[] = await listStrimziResources(client, 'KafkaNodePool', signal)
  const pool = pools.find((each) => each.metadata.name === poolName)
  const prefix = `-${metadata?.labels?.[STRIMZI_CLUSTER_LABEL]}-${poolName}-`
  const volume = [...listPoolVolumes({ pool, podSet: undefined })].find(([name]) =>
    metadata?.name?.startsWith(name + prefix),
  )?.[1]
  if (pool === undefined || volume === undefined) return null
  const volumeIndex = pool.spec?.storage?.volumes?.indexOf(volume)
  return {
    pool,
    size: volume.size ?? '',
    path: `/spec/storage${volumeIndex === undefined ? '' : `/volumes/${volumeIndex}`}/size`,
  }
}

/** Sets a volume's size in its node pool to `bytes`. The write fails if the size has changed since kdr read it. */
export const raisePoolSize = async (
  client: KubeClient,
  { pool, size, path }: NonNullable<Awaited<ReturnType<typeof findClaimPool>>>,
  bytes: number,
  signal: AbortSignal,
): Promise<unknown> => {
  const body = [
    { op: 'test', path, value: size },
    { op: 'replace', path, value: bytes % GIB === 0 ? `${bytes / GIB}Gi` : String(bytes) },
  ]
  const raised = await patchKubeObject(client, pool, { type: 'json-patch+json', body }, signal, {})
  return releaseManagedFields(client, () => raised, signal)
}
