// Breaks a disposable Kubernetes cluster on purpose, only through its API, and only in a namespace that is marked disposable.
import { openKubeClient } from '../../adapters/kubernetes/client.ts'
import { type KubernetesSettings, openKubernetes } from '../../adapters/kubernetes/open-kubernetes.ts'
import { valueOr } from '../../model/known.ts'
import type { ClusterNode } from '../../model/node.ts'
import { FAULTS_BY_PLATFORM, type Fault, type FaultInjector } from '../../ports/faults.ts'
import { type LabKafkaAccess, shrinkSchemasToOneReplica } from '../fault-sequences.ts'
import { ALIVE_NODE_STATES, applyToTargets, chooseFaultTargets, type FaultCandidate, requireNodeId, unsupportedFaultError } from '../fault-targets.ts'
import { requireDisposableNamespace } from './disposable.ts'
import {
  destroyKubeCluster,
  type KubeFaultContext,
  killLabPod,
  killOnePodOfRole,
  loseKubeSchemas,
  requireNodeStatefulSet,
  requireRegistryPods,
  restoreScaledWorkloads,
  scaleDownLastPod,
  scaleRoleToZero,
  stopKubeRegistries,
  wipeKubeQuorum,
  wipeLastPodOfRole,
  wipePodClaims,
} from './fault-actions.ts'
import { fillPodDisk } from './fill-disk.ts'
import { injectScaleToZero } from './scale-to-zero.ts'

type KubeFaultInjector = (broker: number | undefined, signal: AbortSignal) => Promise<readonly ClusterNode[]>

const buildInjectors = (cluster: KubeFaultContext): Readonly<Partial<Record<Fault, KubeFaultInjector>>> => {
  const brokers = async (signal: AbortSignal): Promise<readonly FaultCandidate<ClusterNode>[]> => {
    const nodes = (await cluster.members(signal)).filter(({ roles }) => roles.includes('broker'))
    return nodes.map((node) => ({ id: requireNodeId(node), target: node, state: valueOr(node.state, 'unknown' as const) }))
  }
  const chooseBrokers = async (signal: AbortSignal, request: Parameters<typeof chooseFaultTargets>[2]) =>
    chooseFaultTargets(cluster.name, await brokers(signal), request)
  const getKafkaAccess = async (signal: AbortSignal): Promise<LabKafkaAccess> => ({
    bootstrap: (await brokers(signal)).flatMap(({ target }) => target.addresses.slice(0, 1)),
    dial: cluster.dial,
  })
  /** Stops the last broker of the StatefulSet, unless another one is asked for: only the last one stays stopped. */
  const leaderless: KubeFaultInjector = async (requestedId, signal) => {
    await requireRegistryPods(cluster, signal)
    const last = requestedId ?? Math.max(...(await brokers(signal)).map(({ id }) => id))
    const broker = await shrinkSchemasToOneReplica(await getKafkaAccess(signal), last, signal)
    return applyToTargets(chooseBrokers(signal, { broker, from: ['running'] }), (node) => scaleDownLastPod(cluster, node, signal))
  }
  const scaleAllToZero: KubeFaultInjector = async (requestedId, signal) => {
    const all = await brokers(signal)
    const [last, ...others] = chooseFaultTargets(cluster.name, all, { count: all.length, broker: requestedId, from: ['running'] })
    if (last === undefined) return []
    const id = requireNodeId(last)
    cluster.scaled.set(requireNodeStatefulSet(last).name, requireNodeStatefulSet(last))
    await injectScaleToZero(cluster, requireNodeStatefulSet(last), { last: { id, member: last }, others }, signal)
    return [last, ...others]
  }
  return {
    'kill-broker': (broker, signal) => applyToTargets(chooseBrokers(signal, { broker, from: ALIVE_NODE_STATES }), (node) => killLabPod(cluster, node, signal)),
    'wipe-broker': (broker, signal) =>
      applyToTargets(chooseBrokers(signal, { broker, from: ALIVE_NODE_STATES }), (node) => wipePodClaims(cluster, node, signal)),
    'stop-broker': (broker, signal) => applyToTargets(chooseBrokers(signal, { broker, from: ['running'] }), (node) => scaleDownLastPod(cluster, node, signal)),
    'fill-disk': (broker, signal) => applyToTargets(chooseBrokers(signal, { broker, from: ['running'] }), (node) => fillPodDisk(cluster, node, signal)),
    'kill-two': (broker, signal) =>
      applyToTargets(chooseBrokers(signal, { count: 2, broker, from: ALIVE_NODE_STATES }), (node) => killLabPod(cluster, node, signal)),
    'scale-to-zero': scaleAllToZero,
    'stop-zookeeper': (_, signal) => scaleRoleToZero(cluster, 'zookeeper', signal),
    'stop-controllers': (_, signal) => scaleRoleToZero(cluster, 'controller', signal),
    'stop-registry': (_, signal) => stopKubeRegistries(cluster, signal),
    'kill-registry': (_, signal) =>
      applyToTargets(
        requireRegistryPods(cluster, signal).then((all) => all.slice(-1)),
        (node) => killLabPod(cluster, node, signal),
      ),
    'lose-schemas': async (_, signal) => loseKubeSchemas(cluster, await getKafkaAccess(signal), signal),
    'schemas-leaderless': leaderless,
    'lose-everything': async (_, signal) => {
      cluster.scaled.clear()
      return destroyKubeCluster(cluster.client, await cluster.members(signal), signal)
    },
    'kill-zookeeper': (_, signal) => killOnePodOfRole(cluster, 'zookeeper', signal),
    'kill-controller': (_, signal) => killOnePodOfRole(cluster, 'controller', signal),
    'wipe-controller': (_, signal) => wipeLastPodOfRole(cluster, 'controller', signal),
    'wipe-zookeeper-majority': (_, signal) => wipeKubeQuorum(cluster, 'zookeeper', 1, signal),
    'wipe-controller-majority': (_, signal) => wipeKubeQuorum(cluster, 'controller', 1, signal),
    'lose-zookeeper': (_, signal) => wipeKubeQuorum(cluster, 'zookeeper', 0, signal),
  }
}

/**
 * Faults of one namespace. Kubernetes restarts killed pods by itself. A broker cannot be frozen here: its
 * process is the first of its container, which ignores SIGSTOP from inside. Throws `not-disposable` (exit
 * refused), `no-such-broker`, `nothing-to-break`, `no-such-role`, `not-on-this-platform` (exit usage).
 */
export const openKubernetesFaults = (settings: KubernetesSettings): FaultInjector => {
  const platform = openKubernetes(settings)
  const cluster: KubeFaultContext = {
    name: settings.cluster,
    client: openKubeClient(settings),
    members: (signal) => platform.members(signal),
    scaled: new Map(),
    dial: platform.dial,
  }
  const injectors = buildInjectors(cluster)
  const supported = FAULTS_BY_PLATFORM.kubernetes
  return {
    supported,
    restore: (signal) => restoreScaledWorkloads(cluster, signal),
    inject: async (fault, { broker }, signal) => {
      const inject = injectors[fault]
      if (inject === undefined) throw unsupportedFaultError(fault, 'Kubernetes', supported)
      await requireDisposableNamespace(cluster, signal)
      return (await inject(broker, signal)).map(({ name }) => name)
    },
  }
}
