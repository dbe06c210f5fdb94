// Kills, stops and wipes the pods of a disposable Kafka cluster on Kubernetes, and scales its workloads back up
// afterwards. faults.ts says which of these actions each fault uses.
import type { V1DeleteOptions, V1Deployment, V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import type { KubeClient } from '../../adapters/kubernetes/client.ts'
import { execInPodRaw } from '../../adapters/kubernetes/network/exec.ts'
import { getSpecVersion } from '../../adapters/kubernetes/objects.ts'
import { getMainContainer, isPodReady, readPod } from '../../adapters/kubernetes/read/pods.ts'
import { getWorkloadResource, scaleKubeWorkload } from '../../adapters/kubernetes/workload-writes.ts'
import { pollUntilTrue } from '../../adapters/system/clock.ts'
import { compact, unique } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import { listKnownValues } from '../../model/known.ts'
import type { ClusterNode, NodeWorkload, VolumeBacking } from '../../model/node.ts'
import type { PlatformReader } from '../../ports/platform.ts'
import { damageLabFiles } from '../disk-faults.ts'
import { FAULT_POLL_INTERVAL_MS, nothingToBreakError, waitForFaultEffect } from '../fault-targets.ts'

export interface KubeFaultContext {
  readonly name: string
  readonly client: KubeClient
  readonly signal: AbortSignal
  readonly listNodes: () => Promise<readonly ClusterNode[]>
  /**
   * The workloads that faults have scaled down, with their former replicas, so that kdr can scale them up again. It is
   * cleared once their disks are deleted.
   */
  readonly scaled: Map<string, NodeWorkload>
  readonly dial: PlatformReader['dial']
}

/** Polls until the condition is true. There is no timeout, so only the signal ends the wait. */
const waitForLabCondition = ({ signal }: KubeFaultContext, condition: () => Promise<boolean>) =>
  pollUntilTrue(condition, { every: FAULT_POLL_INTERVAL_MS, signal })

export const readLabPod = ({ client, signal }: KubeFaultContext, name: string) => readPod(client, name, signal)

const readPodUid = async (cluster: KubeFaultContext, name: string) => (await readLabPod(cluster, name))?.metadata?.uid

export const waitForLabPodGone = (cluster: KubeFaultContext, name: string) =>
  waitForLabCondition(cluster, async () => (await readLabPod(cluster, name)) === null)

const waitForPodReplaced = (cluster: KubeFaultContext, name: string, uid: string) =>
  waitForLabCondition(cluster, async () => (await readPodUid(cluster, name)) !== uid)

/** 1 s is the shortest grace that waits for the kubelet. With 0, the old and the new pod may run on one disk. */
export const KILL_POD_OPTIONS = { gracePeriodSeconds: 1 }

export const deleteLabPod = (
  { client: { core, call, namespace }, signal }: KubeFaultContext,
  name: string,
  body?: V1DeleteOptions,
) =>
  call(signal, { verb: 'delete', resource: 'pods', name }, (options) =>
    core.deleteNamespacedPod({ name, namespace, ...(body && { body }) }, options),
  )

export const deleteLabClaim = ({ client: { core, call, namespace }, signal }: KubeFaultContext, name: string) =>
  call(signal, { verb: 'delete', resource: 'persistentvolumeclaims', name }, (options) =>
    core.deleteNamespacedPersistentVolumeClaim({ name, namespace }, options),
  )

/** Lists the volume claims of these nodes, each with its persistent volume. */
const listBackings = (nodes: readonly ClusterNode[]) =>
  nodes.flatMap(({ volumes }) => volumes.flatMap(({ backing }) => backing ?? []))

export const listNodeClaims = (nodes: readonly ClusterNode[]): readonly string[] =>
  unique(listBackings(nodes).map(({ claim }) => claim))

export const requireNodeStatefulSet = ({ name, workload }: ClusterNode): NodeWorkload => {
  if (workload.known && workload.value?.kind === 'StatefulSet') return workload.value
  throw nothingToBreakError(`${name} belongs to no StatefulSet${workload.known ? '' : `: ${workload.why}`}`)
}

/** Kills a node's pod, and waits until it is gone or replaced. Does nothing if the node has no pod. */
export const killLabPod = async (cluster: KubeFaultContext, { name }: ClusterNode): Promise<void> => {
  const uid = await readPodUid(cluster, name)
  if (uid === undefined) return
  await deleteLabPod(cluster, name, { ...KILL_POD_OPTIONS, preconditions: { uid } })
  await waitForPodReplaced(cluster, name, uid)
}

/** Returns whether a pod is not ready because one of its containers has exited. */
export const hasPodExited = (pod: V1Pod | null): boolean =>
  pod !== null &&
  !isPodReady(pod) &&
  (pod.status?.containerStatuses ?? []).some(
    ({ restartCount, state }) => restartCount > 0 || state?.terminated !== undefined,
  )

/**
 * Damages the node's files from inside its running pod, kills the pod, and waits until the next one exits. Kafka may
 * rewrite some of the files before it ends, but never all.
 */
export const damagePodFiles = async (cluster: KubeFaultContext, node: ClusterNode): Promise<void> => {
  const { name, volumes } = node
  const pod = await readLabPod(cluster, name)
  const container = pod === null ? undefined : getMainContainer(pod)
  if (container === undefined) throw nothingToBreakError(`${name} does not run`)
  await damageLabFiles(
    (argv) => execInPodRaw(cluster.client, name, container.name, argv, cluster.signal),
    volumes.map(({ path }) => path),
  )
  await killLabPod(cluster, node)
  await waitForFaultEffect(`the exit of ${name}`, () => readLabPod(cluster, name).then(hasPodExited), cluster.signal)
}

/** Deletes the node's volume claims and its pod. Resolves when new claims exist, so that the node comes back blank. */
export const wipePodClaims = async (cluster: KubeFaultContext, node: ClusterNode): Promise<void> => {
  const { core, call, namespace } = cluster.client
  const claims = listNodeClaims([node])
  if (claims.length === 0)
    throw nothingToBreakError(`${node.name} has no volume claim: its disk is deleted with its pod anyway`)
  const readUid = async (name: string) => {
    const request = { verb: 'get', resource: 'persistentvolumeclaims', name }
    return (
      await call(cluster.signal, request, (options) =>
        core.readNamespacedPersistentVolumeClaim({ name, namespace }, options),
      )
    ).metadata?.uid
  }

  const oldUids = await Promise.all(claims.map(readUid))
  for (const name of claims) await deleteLabClaim(cluster, name)
  await killLabPod(cluster, node)
  const isNew = (name: string) => readUid(name).then((uid) => !oldUids.includes(uid), onCode(false, 'not-found'))
  await waitForLabCondition(cluster, async () => (await Promise.all(claims.map(isNew))).every(Boolean))
}

/**
 * Stops a node by scaling its StatefulSet down by one. This works only for the last pod, because Kubernetes recreates
 * pods with lower ordinals.
 */
export const scaleDownLastPod = async (cluster: KubeFaultContext, node: ClusterNode): Promise<void> => {
  const statefulSet = requireNodeStatefulSet(node)
  const uid = await readPodUid(cluster, node.name)
  if (node.name !== `${statefulSet.name}-${statefulSet.replicas - 1}`)
    throw nothingToBreakError(
      `${node.name} is not the last one of StatefulSet ${statefulSet.name}: Kubernetes would start it again`,
    )
  cluster.scaled.set(statefulSet.name, statefulSet)
  await scaleKubeWorkload(cluster.client, statefulSet, statefulSet.replicas - 1, cluster.signal)
  if (uid !== undefined) await waitForPodReplaced(cluster, node.name, uid)
}

type WorkloadName = Pick<NodeWorkload, 'kind' | 'name'>

const readWorkload = ({ client: { apps, call, namespace }, signal }: KubeFaultContext, { kind, name }: WorkloadName) =>
  call<V1StatefulSet | V1Deployment>(
    signal,
    { verb: 'get', resource: getWorkloadResource({ kind, name }), name },
    (options) =>
      kind === 'Deployment'
        ? apps.readNamespacedDeployment({ name, namespace }, options)
        : apps.readNamespacedStatefulSet({ name, namespace }, options),
  )

/** Scales a workload. Unlike a recovery, it does not check whether the workload has changed since it was read. */
export const scaleLabWorkload = async (
  cluster: KubeFaultContext,
  { kind, name }: WorkloadName,
  replicas: number,
): Promise<void> => {
  const { metadata, spec } = await readWorkload(cluster, { kind, name })
  if (spec?.replicas !== replicas)
    await scaleKubeWorkload(cluster.client, { kind, name, version: getSpecVersion(metadata) }, replicas, cluster.signal)
}

/** Scales every workload that a fault has scaled down back up, and resolves when its pods are ready. */
export const restoreScaledWorkloads = async (cluster: KubeFaultContext): Promise<void> => {
  for (const workload of cluster.scaled.values()) await scaleLabWorkload(cluster, workload, workload.replicas)
  for (const workload of cluster.scaled.values())
    await waitForLabCondition(
      cluster,
      async () => ((await readWorkload(cluster, workload)).status?.readyReplicas ?? 0) >= workload.replicas,
    )
}

/** Deletes a volume claim and then its persistent volume. It repeats each request until the object is not found. */
const deleteClaimAndVolume = async (cluster: KubeFaultContext, { claim, volume }: VolumeBacking): Promise<void> => {
  const { core, call } = cluster.client
  const deleteUntilGone = (remove: () => Promise<unknown>) =>
    waitForLabCondition(cluster, () => remove().then(() => false, onCode(true, 'not-found')))
  await deleteUntilGone(() => deleteLabClaim(cluster, claim))
  if (volume === null) return
  const request = { verb: 'delete', resource: 'persistentvolumes', name: volume, namespace: null }
  await deleteUntilGone(() =>
    call(cluster.signal, request, (options) => core.deletePersistentVolume({ name: volume }, options)),
  )
}

/**
 * Scales the StatefulSets to 0, so that Kubernetes recreates nothing, and resolves when their pods, claims and volumes
 * are gone. It also kills the registries' pods; those come back and find no Kafka.
 */
export const destroyKubeCluster = async (cluster: KubeFaultContext): Promise<readonly ClusterNode[]> => {
  cluster.scaled.clear()
  const all = await cluster.listNodes()
  const nodesWithDisks = all.filter(({ volumes }) => volumes.length > 0)
  const workloads = compact(listKnownValues(nodesWithDisks.map(({ workload }) => workload)))
  const statefulSets = new Map(workloads.filter(({ kind }) => kind === 'StatefulSet').map((each) => [each.name, each]))
  if (statefulSets.size === 0) throw nothingToBreakError('no StatefulSet runs this cluster')
  for (const statefulSet of statefulSets.values())
    if (statefulSet.replicas > 0) await scaleKubeWorkload(cluster.client, statefulSet, 0, cluster.signal)

  const victims = [...nodesWithDisks, ...all.filter(({ roles }) => roles.includes('schema-registry'))]
  await Promise.all(
    victims.map(({ name }) => deleteLabPod(cluster, name, KILL_POD_OPTIONS).catch(onCode(null, 'not-found'))),
  )
  for (const { name } of nodesWithDisks) await waitForLabPodGone(cluster, name)
  await Promise.all(listBackings(nodesWithDisks).map((backing) => deleteClaimAndVolume(cluster, backing)))
  return victims
}
