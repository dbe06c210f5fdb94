// Kills, stops and wipes the pods of nodes and Schema Registries, and scales workloads back up after a fault.
// faults.ts says which fault uses which.
import { setTimeout as sleep } from 'node:timers/promises'
import type { V1Deployment, V1StatefulSet } from '@kubernetes/client-node'
import type { KubeClient } from '../../adapters/kubernetes/client.ts'
import { getSpecVersion } from '../../adapters/kubernetes/objects.ts'
import { readPod } from '../../adapters/kubernetes/read/pods.ts'
import { getWorkloadResource, scaleKubeWorkload } from '../../adapters/kubernetes/workload-writes.ts'
import { KdrError } from '../../errors.ts'
import type { ClusterNode, NodeRole, NodeWorkload } from '../../model/node.ts'
import { impossibleFaultError } from '../../ports/faults.ts'
import type { PlatformReader } from '../../ports/platform.ts'
import { deleteLabSchemasTopic, type LabKafkaAccess } from '../fault-sequences.ts'
import { noSuchRoleError, pickLastRunning } from '../fault-targets.ts'

const POD_POLL_INTERVAL_MS = 300

export interface KubeFaultContext {
  readonly name: string
  readonly client: KubeClient
  readonly members: (signal: AbortSignal) => Promise<readonly ClusterNode[]>
  /** Workloads that faults have scaled down, with their former replicas; empty once disks are deleted. */
  readonly scaled: Map<string, NodeWorkload>
  readonly dial: PlatformReader['dial']
}

export const requireNodeStatefulSet = ({ name, workload }: ClusterNode): NodeWorkload => {
  if (workload.known && workload.value?.kind === 'StatefulSet') return workload.value
  throw new KdrError(`${name} belongs to no StatefulSet${workload.known ? '' : `: ${workload.why}`}`, {
    code: 'nothing-to-break',
    exit: 'usage',
  })
}

const waitForPodReplaced = async ({ client }: KubeFaultContext, name: string, uid: string, signal: AbortSignal): Promise<void> => {
  while ((await readPod(client, name, signal))?.metadata?.uid === uid) await sleep(POD_POLL_INTERVAL_MS, undefined, { signal })
}

/** 1 s is the shortest grace that waits for the kubelet. With 0, the old and the new pod may run on one disk. */
export const killLabPod = async (cluster: KubeFaultContext, { name }: ClusterNode, signal: AbortSignal): Promise<void> => {
  const { core, namespace } = cluster.client
  const uid = (await readPod(cluster.client, name, signal))?.metadata?.uid
  if (uid === undefined) return
  const body = { gracePeriodSeconds: 1, preconditions: { uid } }
  await cluster.client.call(signal, { verb: 'delete', resource: 'pods', name }, (options) => core.deleteNamespacedPod({ name, namespace, body }, options))
  await waitForPodReplaced(cluster, name, uid, signal)
}

/** Deletes the node's volume claims and its pod. Resolves when new claims exist, so that the node comes back blank. */
export const wipePodClaims = async (cluster: KubeFaultContext, node: ClusterNode, signal: AbortSignal): Promise<void> => {
  const { client } = cluster
  const { core, namespace } = client
  const claims = [...new Set(node.volumes.flatMap(({ backing }) => (backing === null ? [] : [backing.claim])))]
  if (claims.length === 0) throw impossibleFaultError(`${node.name} has no volume claim: its disk is deleted with its pod anyway`, 'nothing-to-break')
  const read = (name: string) =>
    client.call(signal, { verb: 'get', resource: 'persistentvolumeclaims', name }, (options) =>
      core.readNamespacedPersistentVolumeClaim({ name, namespace }, options),
    )
  const old = await Promise.all(claims.map(async (name) => ({ name, uid: (await read(name)).metadata?.uid })))
  for (const { name } of old) {
    await client.call(signal, { verb: 'delete', resource: 'persistentvolumeclaims', name }, (options) =>
      core.deleteNamespacedPersistentVolumeClaim({ name, namespace }, options),
    )
  }
  await killLabPod(cluster, node, signal)
  const isNew = async ({ name, uid }: (typeof old)[number]): Promise<boolean> => {
    const now = await read(name).catch((error: unknown) => {
      if (error instanceof KdrError && error.code === 'not-found') return null
      throw error
    })
    return now !== null && now.metadata?.uid !== uid
  }
  while (!(await Promise.all(old.map(isNew))).every(Boolean)) await sleep(POD_POLL_INTERVAL_MS, undefined, { signal })
}

/** Only the last pod of a StatefulSet can stay stopped: Kubernetes recreates pods with lower ordinals. */
export const scaleDownLastPod = async (cluster: KubeFaultContext, node: ClusterNode, signal: AbortSignal): Promise<void> => {
  const statefulSet = requireNodeStatefulSet(node)
  const uid = (await readPod(cluster.client, node.name, signal))?.metadata?.uid
  if (node.name !== `${statefulSet.name}-${statefulSet.replicas - 1}`)
    throw impossibleFaultError(`${node.name} is not the last one of StatefulSet ${statefulSet.name}: Kubernetes would start it again`, 'nothing-to-break')
  cluster.scaled.set(statefulSet.name, statefulSet)
  await scaleKubeWorkload(cluster.client, statefulSet, statefulSet.replicas - 1, signal)
  if (uid !== undefined) await waitForPodReplaced(cluster, node.name, uid, signal)
}

/** Scales every StatefulSet whose pods have this role and no other to 0. */
export const scaleRoleToZero = async (cluster: KubeFaultContext, role: NodeRole, signal: AbortSignal): Promise<readonly ClusterNode[]> => {
  const nodes = await cluster.members(signal)
  const dedicated = nodes.filter(({ roles }) => roles.length === 1 && roles[0] === role)
  if (dedicated.length === 0)
    throw noSuchRoleError(
      cluster.name,
      role,
      nodes.some(({ roles }) => roles.includes('zookeeper')),
    )
  const nodeByStatefulSet = new Map(dedicated.map((node) => [requireNodeStatefulSet(node).name, node]))
  for (const node of nodeByStatefulSet.values()) {
    cluster.scaled.set(requireNodeStatefulSet(node).name, requireNodeStatefulSet(node))
    await scaleKubeWorkload(cluster.client, requireNodeStatefulSet(node), 0, signal)
  }
  const running = dedicated.filter(({ state }) => !state.known || state.value !== 'stopped')
  await Promise.all(
    running.map(async ({ name }) => {
      while ((await readPod(cluster.client, name, signal)) !== null) await sleep(POD_POLL_INTERVAL_MS, undefined, { signal })
    }),
  )
  return dedicated
}

const listNodesWithRole = async (cluster: KubeFaultContext, role: NodeRole, signal: AbortSignal): Promise<readonly ClusterNode[]> =>
  (await cluster.members(signal)).filter(({ roles }) => roles.length === 1 && roles[0] === role)

/** Kills one running pod. Kubernetes recreates it. */
export const killOnePodOfRole = async (cluster: KubeFaultContext, role: NodeRole, signal: AbortSignal): Promise<readonly ClusterNode[]> => {
  const [node] = pickLastRunning(await listNodesWithRole(cluster, role, signal), ({ state }) => state.known && state.value === 'running', role)
  if (node === undefined) return []
  await killLabPod(cluster, node, signal)
  return [node]
}

const deleteClaims = async ({ client, scaled }: KubeFaultContext, nodes: readonly ClusterNode[], signal: AbortSignal): Promise<void> => {
  const claims = nodes.flatMap(({ volumes }) => volumes.flatMap(({ backing }) => (backing === null ? [] : [backing.claim])))
  const { core, namespace } = client
  scaled.clear()
  for (const name of new Set(claims)) {
    await client.call(signal, { verb: 'delete', resource: 'persistentvolumeclaims', name }, (options) =>
      core.deleteNamespacedPersistentVolumeClaim({ name, namespace }, options),
    )
  }
}

/** Wipes the last pod and scales the StatefulSet down: Kubernetes would recreate any other pod at once. */
export const wipeLastPodOfRole = async (cluster: KubeFaultContext, role: NodeRole, signal: AbortSignal): Promise<readonly ClusterNode[]> => {
  const [node] = pickLastRunning(await listNodesWithRole(cluster, role, signal), ({ state }) => state.known && state.value === 'running', role)
  if (node === undefined) return []
  await scaleDownLastPod(cluster, node, signal)
  await deleteClaims(cluster, [node], signal)
  return [node]
}

/** Scales to 0 first, so that Kubernetes recreates no blank node; the lowest ordinals keep their volume claims. */
export const wipeKubeQuorum = async (cluster: KubeFaultContext, role: NodeRole, keepCount: number, signal: AbortSignal): Promise<readonly ClusterNode[]> => {
  const before = await listNodesWithRole(cluster, role, signal)
  const all = await scaleRoleToZero(cluster, role, signal)
  await deleteClaims(cluster, before.slice(keepCount), signal)
  return all
}

/** Ignores the workload's version: this is a fault, not a recovery. */
export const scaleLabWorkload = async (
  { client }: KubeFaultContext,
  { kind, name }: Pick<NodeWorkload, 'kind' | 'name'>,
  replicas: number,
  signal: AbortSignal,
): Promise<void> => {
  const { apps, namespace } = client
  const found = await client.call<V1StatefulSet | V1Deployment>(signal, { verb: 'get', resource: getWorkloadResource({ kind, name }), name }, (options) =>
    kind === 'Deployment' ? apps.readNamespacedDeployment({ name, namespace }, options) : apps.readNamespacedStatefulSet({ name, namespace }, options),
  )
  if (found.spec?.replicas !== replicas) await scaleKubeWorkload(client, { kind, name, version: getSpecVersion(found.metadata) }, replicas, signal)
}

/** Resolves when every pod is ready. */
export const restoreScaledWorkloads = async (cluster: KubeFaultContext, signal: AbortSignal): Promise<void> => {
  for (const workload of cluster.scaled.values()) await scaleLabWorkload(cluster, workload, workload.replicas, signal)
  const { apps, namespace } = cluster.client
  const isUp = async (name: string) => {
    const request = { verb: 'get', resource: 'statefulsets.apps', name }
    const { status } = await cluster.client.call(signal, request, (options) => apps.readNamespacedStatefulSet({ name, namespace }, options))
    return (status?.readyReplicas ?? 0) >= (cluster.scaled.get(name)?.replicas ?? 0)
  }
  for (const { kind, name } of cluster.scaled.values())
    while (kind === 'StatefulSet' && !(await isUp(name))) await sleep(POD_POLL_INTERVAL_MS, undefined, { signal })
}

export const requireRegistryPods = async (cluster: KubeFaultContext, signal: AbortSignal): Promise<readonly ClusterNode[]> => {
  const found = (await cluster.members(signal)).filter(({ roles }) => roles.includes('schema-registry'))
  if (found.length > 0) return found
  throw noSuchRoleError(cluster.name, 'schema-registry', false)
}

/** The Deployments of these pods by name, with their replicas. */
const getDeploymentReplicas = (registries: readonly ClusterNode[]): ReadonlyMap<string, number> =>
  new Map(
    registries.map(({ name, workload }) => {
      if (workload.known && workload.value?.kind === 'Deployment') return [workload.value.name, workload.value.replicas]
      throw impossibleFaultError(`${name} belongs to no Deployment`, 'nothing-to-break')
    }),
  )

export const stopKubeRegistries = async (cluster: KubeFaultContext, signal: AbortSignal): Promise<readonly ClusterNode[]> => {
  const registries = await requireRegistryPods(cluster, signal)
  for (const name of getDeploymentReplicas(registries).keys()) await scaleLabWorkload(cluster, { kind: 'Deployment', name }, 0, signal)
  for (const { name } of registries) while ((await readPod(cluster.client, name, signal)) !== null) await sleep(POD_POLL_INTERVAL_MS, undefined, { signal })
  return registries
}

/** Stops the registries first and starts them afterwards: the first one then creates an empty `_schemas`. */
export const loseKubeSchemas = async (cluster: KubeFaultContext, access: LabKafkaAccess, signal: AbortSignal): Promise<readonly ClusterNode[]> => {
  const registries = await stopKubeRegistries(cluster, signal)
  await deleteLabSchemasTopic(access, signal)
  for (const [name, replicas] of getDeploymentReplicas(registries)) await scaleLabWorkload(cluster, { kind: 'Deployment', name }, replicas, signal)
  return registries
}

// Loses a whole cluster at once: scales its StatefulSets to 0, so that Kubernetes recreates nothing, and
// deletes their claims and volumes. It also kills the registries' pods; those come back and find no Kafka.

const ignoreNotFound = async (work: Promise<unknown>): Promise<boolean> => {
  try {
    await work
    return true
  } catch (error) {
    if (error instanceof KdrError && error.code === 'not-found') return false
    throw error
  }
}

const deletePodIfExists = async ({ core, call, namespace }: KubeClient, { name }: ClusterNode, signal: AbortSignal): Promise<void> => {
  const body = { gracePeriodSeconds: 1 }
  await ignoreNotFound(call(signal, { verb: 'delete', resource: 'pods', name }, (options) => core.deleteNamespacedPod({ name, namespace, body }, options)))
}

const deleteClaimAndVolume = async ({ core, call, namespace }: KubeClient, claim: string, volume: string | null, signal: AbortSignal): Promise<void> => {
  const claimRequest = { verb: 'delete', resource: 'persistentvolumeclaims', name: claim }
  while (await ignoreNotFound(call(signal, claimRequest, (options) => core.deleteNamespacedPersistentVolumeClaim({ name: claim, namespace }, options))))
    await sleep(POD_POLL_INTERVAL_MS, undefined, { signal })
  if (volume === null) return
  const volumeRequest = { verb: 'delete', resource: 'persistentvolumes', name: volume, namespace: null }
  while (await ignoreNotFound(call(signal, volumeRequest, (options) => core.deletePersistentVolume({ name: volume }, options))))
    await sleep(POD_POLL_INTERVAL_MS, undefined, { signal })
}

/** Resolves when all pods, claims and volumes of the nodes are gone. */
export const destroyKubeCluster = async (client: KubeClient, allNodes: readonly ClusterNode[], signal: AbortSignal): Promise<readonly ClusterNode[]> => {
  const nodes = allNodes.filter(({ volumes }) => volumes.length > 0)
  const statefulSets = new Map(
    nodes.flatMap(({ workload }) => (workload.known && workload.value?.kind === 'StatefulSet' ? [[workload.value.name, workload.value]] : [])),
  )
  if (statefulSets.size === 0) throw impossibleFaultError('no StatefulSet runs this cluster', 'nothing-to-break')
  for (const statefulSet of statefulSets.values()) if (statefulSet.replicas > 0) await scaleKubeWorkload(client, statefulSet, 0, signal)
  const registries = allNodes.filter(({ roles }) => roles.includes('schema-registry'))
  await Promise.all([...nodes, ...registries].map((node) => deletePodIfExists(client, node, signal)))
  for (const { name } of nodes) while ((await readPod(client, name, signal)) !== null) await sleep(POD_POLL_INTERVAL_MS, undefined, { signal })
  const backings = nodes.flatMap(({ volumes }) => volumes.flatMap(({ backing }) => backing ?? []))
  await Promise.all(backings.map(({ claim, volume }) => deleteClaimAndVolume(client, claim, volume, signal)))
  return [...nodes, ...registries]
}
