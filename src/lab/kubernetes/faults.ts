// Breaks a Kafka cluster on Kubernetes on purpose, for drills. Each way of doing so is called a fault. kdr uses only
// the Kubernetes API, and works only in a namespace that is marked disposable.
import { openKubeClient } from '../../adapters/kubernetes/client.ts'
import { type KubernetesSettings, openKubernetes } from '../../adapters/kubernetes/open-kubernetes.ts'
import { scaleKubeWorkload } from '../../adapters/kubernetes/workload-writes.ts'
import { isKnownAs } from '../../model/known.ts'
import type { ClusterNode, NodeRole, NodeWorkload } from '../../model/node.ts'
import { FAULTS_BY_PLATFORM, type FaultInjector } from '../../ports/faults.ts'
import {
  chooseFaultTargets,
  type FaultPlatform,
  nothingToBreakError,
  pickLastRunning,
  requireRoleNodes,
  requireSupportedFault,
  toFaultCandidate,
  waitForFaultEffect,
} from '../fault-targets.ts'
import { injectLabFault, injectNamedFault, shrinkSchemasToOneReplica } from '../inject-fault.ts'
import { requireDisposableNamespace } from './disposable.ts'
import {
  damagePodFiles,
  deleteLabClaim,
  destroyKubeCluster,
  type KubeFaultContext,
  killLabPod,
  listNodeClaims,
  requireNodeStatefulSet,
  restoreScaledWorkloads,
  scaleDownLastPod,
  scaleLabWorkload,
  waitForLabPodGone,
  wipePodClaims,
} from './fault-actions.ts'
import { fillPodDisk } from './fill-disk.ts'
import { injectScaleToZero } from './scale-to-zero.ts'

const filterByOnlyRole = (nodes: readonly ClusterNode[], role: NodeRole) =>
  nodes.filter(({ roles }) => roles.length === 1 && roles[0] === role)

/** The Deployments of these pods by name, with their replicas. */
const getDeploymentReplicas = (registries: readonly ClusterNode[]): ReadonlyMap<string, number> =>
  new Map(
    registries.map(({ name, workload }) => {
      if (workload.known && workload.value?.kind === 'Deployment') return [workload.value.name, workload.value.replicas]
      throw nothingToBreakError(`${name} belongs to no Deployment`)
    }),
  )

/** Returns the actions on pods, which ../inject-fault.ts combines into faults. */
const createKubePlatform = (cluster: KubeFaultContext): FaultPlatform<ClusterNode> => {
  const { client, scaled, signal } = cluster
  const listBrokers = async () =>
    (await cluster.listNodes())
      .filter(({ roles }) => roles.includes('broker'))
      .map((node) => toFaultCandidate(node, node))
  const listRegistries = async () => {
    const registries = (await cluster.listNodes()).filter(({ roles }) => roles.includes('schema-registry'))
    return requireRoleNodes(registries, cluster.name, 'schema-registry', false)
  }
  const getKafkaAccess = async () => ({
    bootstrap: (await listBrokers()).flatMap(({ address }) => address || []),
    dial: cluster.dial,
  })

  /** Deletes the volume claims of stopped nodes, and waits until they are gone. */
  const wipeStopped = async (nodes: readonly ClusterNode[]) => {
    // `scaled` lists the workloads that kdr scales up again after the drill. That must not happen on empty disks.
    scaled.clear()
    for (const claim of listNodeClaims(nodes)) await deleteLabClaim(cluster, claim)
    // A claim that is still being deleted is no proof of loss, and a new pod would wait for it forever.
    const hasTerminatingClaim = ({ name, volumes }: ClusterNode) =>
      nodes.some((node) => node.name === name) && volumes.some(({ backing }) => backing?.phase === 'Terminating')
    const areGone = async () => !(await cluster.listNodes()).some(hasTerminatingClaim)
    await waitForFaultEffect('the deletion of the claims', areGone, signal)
  }

  const platform: FaultPlatform<ClusterNode> = {
    cluster: cluster.name,
    signal,
    actions: {
      kill: (node) => killLabPod(cluster, node),
      wipe: (node) => wipePodClaims(cluster, node),
      stop: (node) => scaleDownLastPod(cluster, node),
      damage: (node) => damagePodFiles(cluster, node),
      fill: (node) => fillPodDisk(cluster, node),
    },
    // A stopped node has no pod to act on.
    refuses: (_, state) => state === 'stopped',
    listBrokers,
    listRunning: async (role) =>
      role === 'schema-registry'
        ? listRegistries()
        : filterByOnlyRole(await cluster.listNodes(), role).filter(({ state }) => isKnownAs(state, 'running')),
    // Scales to 0, so that Kubernetes recreates no node.
    killQuorum: async (role) => {
      const all = await cluster.listNodes()
      const hasZooKeeper = all.some(({ roles }) => roles.includes('zookeeper'))
      const nodes = requireRoleNodes(filterByOnlyRole(all, role), cluster.name, role, hasZooKeeper)
      for (const statefulSet of new Map(nodes.map(requireNodeStatefulSet).map((each) => [each.name, each])).values()) {
        scaled.set(statefulSet.name, statefulSet)
        await scaleKubeWorkload(client, statefulSet, 0, signal)
      }
      await Promise.all(
        nodes.filter(({ state }) => !isKnownAs(state, 'stopped')).map(({ name }) => waitForLabPodGone(cluster, name)),
      )
      return nodes
    },
    stopRegistries: async () => {
      const registries = await listRegistries()
      for (const name of getDeploymentReplicas(registries).keys())
        await scaleLabWorkload(cluster, { kind: 'Deployment', name }, 0)
      for (const { name } of registries) await waitForLabPodGone(cluster, name)
      return registries
    },
    wipeStopped,
    // A new pod formats its empty disk by itself, so scaling the StatefulSet up is enough.
    startFormatted: async (nodes) => {
      for (const { kind, name, replicas } of nodes.map(requireNodeStatefulSet))
        await scaleLabWorkload(cluster, { kind, name }, replicas)
    },
    startRegistries: async (registries) => {
      for (const [name, replicas] of getDeploymentReplicas(registries))
        await scaleLabWorkload(cluster, { kind: 'Deployment', name }, replicas)
    },
    getKafkaAccess,
    // A killed pod is recreated at once. So `wipe-controller` and `schemas-leaderless` scale the last pod of its
    // StatefulSet down instead.
    own: {
      'wipe-controller': async () => {
        const node = await pickLastRunning(platform, 'controller')
        await scaleDownLastPod(cluster, node)
        await wipeStopped([node])
        return [node]
      },
      'schemas-leaderless': async (requestedId) => {
        // This call only serves to throw if the cluster has no Schema Registry.
        await listRegistries()
        const brokerId = requestedId ?? Math.max(...(await listBrokers()).map(({ id }) => id))
        return injectLabFault(
          platform,
          'stop-broker',
          await shrinkSchemasToOneReplica(await getKafkaAccess(), brokerId, signal),
        )
      },
      'scale-to-zero': async (broker) => {
        const all = await listBrokers()
        return injectScaleToZero(
          cluster,
          chooseFaultTargets(cluster.name, all, { count: all.length, broker, from: ['running'] }),
        )
      },
      'lose-everything': () => destroyKubeCluster(cluster),
    },
  }
  return platform
}

/**
 * Returns the object that causes faults in one namespace. A broker cannot be frozen here, because it is the first
 * process of its container, which ignores SIGSTOP from inside.
 *
 * Its `inject` throws `not-disposable` (exit refused), or one of the usage errors `no-such-broker`, `nothing-to-break`,
 * `no-such-role` and `not-on-this-platform`.
 */
export const openKubernetesFaults = (settings: KubernetesSettings): FaultInjector => {
  const reader = openKubernetes(settings)
  const cluster = {
    name: settings.cluster,
    client: openKubeClient(settings),
    scaled: new Map<string, NodeWorkload>(),
    dial: reader.dial,
  }
  const withSignal = (signal: AbortSignal): KubeFaultContext => ({
    ...cluster,
    signal,
    listNodes: () => reader.members(signal),
  })
  const supported = FAULTS_BY_PLATFORM.kubernetes
  return {
    supported,
    restore: (signal) => restoreScaledWorkloads(withSignal(signal)),
    inject: async (fault, victim, signal) => {
      requireSupportedFault(fault, 'Kubernetes', supported)
      await requireDisposableNamespace(cluster, signal)
      return injectNamedFault(createKubePlatform(withSignal(signal)), fault, victim)
    },
  }
}
