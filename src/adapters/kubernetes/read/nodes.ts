// Builds kdr's description of every node of a Kafka cluster on Kubernetes. The sources are one snapshot of the
// namespace's objects, the nodes' disks and logs, and the events of nodes that are not running.

import type { V1Container, V1ContainerPort, V1EnvVar, V1Pod, V1PodDisruptionBudget } from '@kubernetes/client-node'
import { compact } from '../../../collections.ts'
import { formatHostPort } from '../../../model/connection.ts'
import { type Known, known, mapKnown, unknown, valueForDisplay, valueOrSafeChoice } from '../../../model/known.ts'
import {
  type ClusterNode,
  collectSettingKeys,
  listLostClaims,
  listStrandedVolumes,
  type NodeRole,
  type NodeSettings,
  type NodeVolume,
  parsePodOrdinal,
  readContainerSettings,
} from '../../../model/node.ts'
import { collectFolderVariables } from '../../nodes/environment.ts'
import { formatRetainCommand } from '../claim-retention.ts'
import type { KubeClient } from '../client.ts'
import { findLocalDisks } from '../disks/local-disks.ts'
import { buildPodVolumes } from '../disks/volumes.ts'
import type { KubeconfigChoice } from '../kubeconfig-files.ts'
import { createKubectlFormatter, createKubectlScope } from '../kubectl-commands.ts'
import { describePendingChanges } from '../strimzi/changes.ts'
import { describeNodeOperator, type NamespacedKubectl } from '../strimzi/cluster-operator.ts'
import { probeHang, writesMetadataWhenIdle } from '../strimzi/hang-probe.ts'
import { getClaimsFingerprint, type PodInspection, type PodInspector } from './inspector.ts'
import { computeMinReadyLeft } from './min-ready.ts'
import { isMistakeOfRollout, type ObjectSearch, openObjectFinder } from './needed-objects.ts'
import { findPodManagingTool, getPodWorkload, getRestartPolicy } from './owners.ts'
import {
  type EventsByObject,
  explainPodWaiting,
  findKubeletProblem,
  findKubeNodeProblem,
  findPodKubeNode,
  getEventsByUid,
  listEventObjectNames,
} from './placement.ts'
import {
  getMainContainerStatus,
  getPodHistory,
  getPodIncarnation,
  getPodLastExit,
  getPodStartTime,
  getPodState,
  getPodStopTime,
  isPodReady,
} from './pods.ts'
import { findRaisedMemoryLimit } from './precautions.ts'
import { findCrashLoopExit, findPodRepair } from './repairs.ts'
import { findEarlierPod, findFinishedRollout, findPodRollout, isStuckOnOldRevision } from './rollouts.ts'
import {
  type ExpectedPod,
  getContainerEnv,
  hasStatefulRole,
  matchesObjectSelector,
  type RoleSelectors,
  toVariables,
} from './roster.ts'
import { type KubeSnapshot, listObjectEvents, takeKubeSnapshot } from './snapshot.ts'
import { findLeftUpdateStrategy } from './update-strategy.ts'

interface PodNetworkIdentity {
  readonly pod: string
  /** The StatefulSet's governing service, which is the pod's subdomain. Null if the pod has no DNS name. */
  readonly service: string | null
  readonly namespace: string
  readonly ip: string | null
}

/** Ports that no client of Kafka or ZooKeeper uses: metrics, agents, and traffic between nodes. */
const NON_CLIENT_PORT_PATTERN =
  /jmx|metric|prom|jolokia|agent|health|http|admin|peer|server|election|controller|control-?plane/i
/** Where no port is declared, kdr assumes the usual ones. */
const DEFAULT_PORTS: Readonly<Partial<Record<NodeRole, readonly number[]>>> = {
  broker: [9092],
  zookeeper: [2181],
  'schema-registry': [8081],
  connect: [8083],
}
/** ZooKeeper's ports for peers and elections. */
const ZOOKEEPER_PEER_PORTS = [2888, 3888]

const isClientPort = (port: V1ContainerPort, role: NodeRole, jmxPort: number): boolean => {
  if ((port.protocol ?? 'TCP') !== 'TCP' || port.containerPort === jmxPort) return false
  if (role === 'zookeeper' && ZOOKEEPER_PEER_PORTS.includes(port.containerPort)) return false
  // The HTTP port of Schema Registry or Connect is the one that clients use.
  return role === 'broker' || role === 'zookeeper' ? !NON_CLIENT_PORT_PATTERN.test(port.name ?? '') : true
}

const CONTROLLER_PORT_PATTERN = /controller|control-?plane|ctrlplane|kraft/i

/**
 * Returns a controller's ports: those of its listeners, or else those with a fitting name, or else any declared port
 * that is not for metrics and the like. The default is 9093.
 */
const listControllerPorts = (container: V1Container | undefined): readonly number[] => {
  const listeners = getContainerEnv(container, 'KAFKA_LISTENERS', 'KAFKA_CFG_LISTENERS') ?? ''
  const configured = Array.from(listeners.matchAll(/:(\d+)\s*(?:,|$)/g), ([, port]) => Number(port))
  if (configured.length > 0) return configured
  const declared = (container?.ports ?? []).filter(({ protocol = 'TCP' }) => protocol === 'TCP')
  const named = declared.filter(({ name = '' }) => CONTROLLER_PORT_PATTERN.test(name))
  const candidates = named.length > 0 ? named : declared.filter(({ name = '' }) => !NON_CLIENT_PORT_PATTERN.test(name))
  return candidates.length > 0 ? candidates.map(({ containerPort }) => containerPort) : [9093]
}

/** Returns a node's ports for clients. A node that is only a controller has none, and gets its controller ports. */
const listPorts = (roles: readonly NodeRole[], container: V1Container | undefined): readonly number[] => {
  const role = roles.find((candidate) => candidate !== 'controller')
  if (role === undefined) return roles.includes('controller') ? listControllerPorts(container) : []
  const declared = container?.ports ?? []
  const jmxPort = Number(getContainerEnv(container, 'JMX_PORT', 'KAFKA_JMX_PORT') ?? 0)
  const clientPorts = declared
    .filter((port) => isClientPort(port, role, jmxPort))
    .map(({ containerPort }) => containerPort)
  return declared.length === 0 ? (DEFAULT_PORTS[role] ?? []) : clientPorts
}

/**
 * Returns every `host:port` under which clients inside the cluster may know a node, so that kdr recognises an
 * advertised address in any spelling. The full DNS name comes first, or the IP address if the pod has no DNS name.
 */
export const listPodAddresses = (
  identity: PodNetworkIdentity,
  roles: readonly NodeRole[],
  container: V1Container | undefined,
): readonly string[] => {
  const { pod, service, namespace, ip } = identity
  const shortName = service === null ? null : `${pod}.${service}`
  const names =
    shortName === null
      ? compact([ip, pod])
      : [
          `${shortName}.${namespace}.svc.cluster.local`,
          `${shortName}.${namespace}.svc`,
          `${shortName}.${namespace}`,
          shortName,
        ]
  return listPorts(roles, container).flatMap((port) => names.map((name) => formatHostPort(name, port)))
}

// The code below checks whether a PodDisruptionBudget allows kdr to take a pod down, by the rules of the eviction API
// (pkg/registry/core/pod/storage/eviction.go). kdr deletes pods, and no budget stops a delete, so kdr checks that
// itself.

/** Returns whether budgets ignore this pod, because it has finished, is not running yet, or is being deleted. */
const isExemptFromBudget = (pod: V1Pod): boolean =>
  ['Succeeded', 'Failed', 'Pending'].includes(pod.status?.phase ?? '') || pod.metadata?.deletionTimestamp !== undefined

/** Returns why this one budget forbids taking the pod down, or null if it allows that. */
const checkBudget = (pod: V1Pod, budget: V1PodDisruptionBudget): string | null => {
  const { metadata, spec, status } = budget
  const name = `PodDisruptionBudget ${metadata?.name}`
  const numbers =
    `${status?.currentHealthy ?? 0} of ${status?.expectedPods ?? 0} pods are healthy, ` +
    `${status?.desiredHealthy ?? 0} must be`
  // A pod that is not ready does not count as healthy. So it may go if enough other pods are healthy.
  if (!isPodReady(pod)) {
    if (spec?.unhealthyPodEvictionPolicy === 'AlwaysAllow') return null
    const desired = status?.desiredHealthy ?? 0
    if (desired > 0 && (status?.currentHealthy ?? 0) >= desired) return null
  }

  if (status === undefined || (status.observedGeneration ?? 0) < (metadata?.generation ?? 0))
    return `${name} is not up to date yet: its controller has not processed the last change`
  if ((status.disruptionsAllowed ?? 0) > 0) return null
  return `${name} allows no disruption now: ${numbers}`
}

/** Returns why a budget forbids taking this pod down now, with the budget's numbers. The value is null if none does. */
export const checkDisruptionBudgets = (
  pod: V1Pod,
  budgets: Known<readonly V1PodDisruptionBudget[]>,
): Known<string | null> =>
  mapKnown(budgets, (allBudgets) => {
    if (isExemptFromBudget(pod)) return null
    const podBudgets = allBudgets.filter(({ spec }) =>
      matchesObjectSelector(spec?.selector, pod.metadata?.labels ?? {}),
    )
    const [firstResult, ...otherResults] = podBudgets.map((budget) => checkBudget(pod, budget))
    if (firstResult === undefined) return null
    if (otherResults.length > 0)
      return (
        `PodDisruptionBudgets ${podBudgets.map(({ metadata }) => metadata?.name).join(' and ')} cover the same pod: ` +
        'the eviction API refuses to evict a pod with more than one budget'
      )
    return firstResult
  })

const API_SOURCE = 'Kubernetes API'
const CONTROLLER_STARTUP_MS = 120_000

type PodLifecycle = Pick<ClusterNode, 'uid' | 'state' | 'startedAt' | 'stoppedAt' | 'restarts' | 'lastExit'>

/**
 * Returns a node's state and its history of starts. If its kubelet no longer reports, they are outdated, and so
 * unknown.
 */
const getLifecycle = ({ pod, name }: ExpectedPod, kubeletProblem: string | null): PodLifecycle => {
  if (pod === null)
    return {
      uid: known(null, API_SOURCE),
      state: known('stopped', API_SOURCE),
      startedAt: known(null, API_SOURCE),
      restarts: known(0, API_SOURCE),
      lastExit: unknown('its pod is gone, and so is its exit code', API_SOURCE),
    }

  const restarts = getMainContainerStatus(pod)?.restartCount ?? 0
  const state = getPodState(pod, kubeletProblem)
  const source = `status of pod ${name}`
  if (!state.known) return { uid: state, state, startedAt: state, restarts: known(restarts, source), lastExit: state }
  const uid = known(getPodIncarnation(pod), source)
  return {
    uid,
    state,
    startedAt: getPodStartTime(pod),
    ...(state.value === 'stopped' && getPodStopTime(pod)),
    ...getPodHistory(pod),
    restarts: known(restarts, source),
    lastExit: getPodLastExit(pod),
  }
}

interface KubeNodeReadContext {
  readonly client: KubeClient
  readonly snapshot: KubeSnapshot
  readonly inspector: PodInspector
  readonly objects: ObjectSearch
  readonly target: Pick<KubeconfigChoice, 'context' | 'kubeconfig'>
  readonly kubectl: NamespacedKubectl
  readonly signal: AbortSignal
}

const readNodeEvents = async (
  { client, signal }: KubeNodeReadContext,
  entry: ExpectedPod,
  volumes: readonly NodeVolume[],
): Promise<EventsByObject> => {
  const names = listEventObjectNames(entry, volumes)
  return new Map(
    await Promise.all(names.map(async (name) => [name, await listObjectEvents(client, signal, name)] as const)),
  )
}

export const getNetworkIdentity = ({ pod, statefulSet, strimzi, name }: ExpectedPod, namespace: string) => ({
  pod: name,
  service: (pod ?? strimzi?.template)?.spec?.subdomain ?? statefulSet?.spec?.serviceName ?? null,
  namespace,
  ip: pod?.status?.podIP ?? null,
})

const STATELESS_INSPECTION: PodInspection = {
  disks: unknown('it keeps no data', API_SOURCE),
  id: unknown('services have no id', API_SOURCE),
}

/** Builds kdr's description of one node. `entry` is its place in the roster, the pods that the cluster should have. */
const readNode = async (context: KubeNodeReadContext, entry: ExpectedPod): Promise<ClusterNode> => {
  const { client, snapshot, inspector, signal } = context
  const { namespace } = client
  const { name, roles, pod, container } = entry

  const kubeletProblem = findKubeletProblem(entry, snapshot)
  const lifecycle = getLifecycle(entry, kubeletProblem)
  const running = lifecycle.state.known && lifecycle.state.value === 'running'
  const [{ disks, id }, missingServices] = await Promise.all([
    hasStatefulRole(roles)
      ? inspector.inspect(entry, running, kubeletProblem === null, getClaimsFingerprint(entry, snapshot), signal)
      : STATELESS_INSPECTION,
    context.objects.ofNames(entry, listPorts(roles, container), signal),
  ])
  const volumes = hasStatefulRole(roles) ? buildPodVolumes(entry, disks, snapshot, namespace) : []

  const now = Date.now()
  // Events cost further requests, so kdr reads them only for a node that is down, is being deleted or keeps crashing.
  const events: EventsByObject =
    running && pod?.metadata?.deletionTimestamp === undefined && findCrashLoopExit(entry, now) === null
      ? new Map()
      : await readNodeEvents(context, entry, volumes)
  const backings = volumes.flatMap(({ backing }) => (backing === null ? [] : [backing]))
  const kubeNode = findPodKubeNode(entry, backings, events)
  const scope = createKubectlScope({ ...context.target, namespace })
  const owner = findPodManagingTool(entry, snapshot, scope)
  const podEvents = getEventsByUid(events, pod?.metadata)

  const reported = explainPodWaiting(entry, volumes, snapshot, events, now)
  const isOutdated = isStuckOnOldRevision(entry)
  const needs = await context.objects.ofPod(
    { entry, waiting: valueOrSafeChoice(reported, null), events: podEvents, isOutdated },
    signal,
  )
  const waiting = mapKnown(reported, () => needs.waiting)
  const missingObjects = [...needs.missing, ...missingServices]
  const repair = findPodRepair({
    entry,
    node: { machine: kubeNode, volumes, owner, waiting },
    snapshot,
    events: podEvents,
    kubectl: scope.kubectl,
    now,
  })
  // A new pod that the scheduler may still place has not failed.
  const isScheduling = valueOrSafeChoice(waiting, null)?.reason === 'Scheduling' && !isOutdated
  const lacksObject = needs.lacked.length > 0 && !isMistakeOfRollout(needs, findEarlierPod(entry, snapshot.pods)?.spec)
  const mayBlameRollout = lifecycle.state.known && !isScheduling && !lacksObject
  const rollout = mayBlameRollout ? findPodRollout(entry, { pods: snapshot.pods, client, scope, now }) : null
  const finishedRollout = mayBlameRollout && findFinishedRollout(entry, { pods: snapshot.pods, client, scope, now })
  const minReadyLeft = running ? computeMinReadyLeft(pod, entry.statefulSet, now) : 0
  const workload = getPodWorkload(entry, snapshot)
  const knownWorkload = valueForDisplay(workload, null)
  const deletesClaims =
    knownWorkload !== null && (knownWorkload.deletesClaims.whenScaled || knownWorkload.deletesClaims.whenDeleted)

  return {
    name,
    roles,
    ...(entry.identification && { identification: entry.identification }),
    id,
    ...lifecycle,
    ...(rollout && { rollout }),
    ...(finishedRollout && { finishedRollout }),
    // A pod that is stuck on an old revision counts as stopped and not as pending, because only its replacement will
    // run.
    ...(rollout?.revision === 'old' && !running && { state: known('stopped', lifecycle.state.by) }),
    waiting,
    ...(running && pod !== null && !isPodReady(pod) && { isUnready: true }),
    ...(minReadyLeft > 0 && { minReadyLeft }),
    restartPolicy: getRestartPolicy(entry),
    machine: kubeNode,
    nodeTrouble: findKubeNodeProblem(kubeNode, snapshot.nodes),
    disruption: pod === null ? known(null, API_SOURCE) : checkDisruptionBudgets(pod, snapshot.budgets),
    workload,
    ...(entry.missingSet && { missingSet: entry.missingSet }),
    ...(deletesClaims && { retainCommand: formatRetainCommand(context.client, knownWorkload.name) }),
    addresses: listPodAddresses(getNetworkIdentity(entry, namespace), roles, container),
    volumes,
    ...findLocalDisks(entry, volumes, snapshot),
    ...findRaisedMemoryLimit(entry),
    image: container?.image,
    configured: getContainerSettings(entry.declared ?? container, roles, entry.statefulSet && name),
    ...collectFolderVariables(toVariables(container), roles),
    ...collectSettingKeys(
      roles,
      (container?.env ?? []).map(({ name }) => name),
    ),
    ...getZooKeeperConnect(entry),
    owner,
    ...(repair && { repair }),
    ...(missingObjects.length > 0 && { missingObjects }),
    ...findLeftUpdateStrategy(entry.statefulSet, scope.kubectl),
    signals: unknown('logs were not read', API_SOURCE),
  }
}

/**
 * Reads a node, and adds its Strimzi operator and what the pod's status does not show: a hanging controller, or a start
 * that waits for a lost volume.
 */
const readOperatedNode = async (context: KubeNodeReadContext, entry: ExpectedPod): Promise<ClusterNode> => {
  const { client, snapshot, kubectl, signal } = context
  const isProbed = entry.strimzi && entry.roles.includes('controller') && getPodIncarnation(entry.pod) !== null
  const [plainNode, hangSigns] = await Promise.all([
    readNode(context, entry),
    isProbed ? probeHang(client, entry, signal) : null,
  ])
  const operator = entry.strimzi && snapshot.strimzi && describeNodeOperator(entry.strimzi, snapshot.strimzi, kubectl)
  const changes = entry.strimzi && describePendingChanges(entry.strimzi, entry.pod)
  // Strimzi passes this setting of Cruise Control on to the reporter in each broker.
  const reporterTopic = entry.strimzi?.kafka?.spec?.cruiseControl?.config?.['metric.reporter.topic']
  const node = {
    ...plainNode,
    ...(operator && { operator: { ...operator, ...changes } }),
    ...(typeof reporterTopic === 'string' && { reporterTopic }),
  }

  if (!node.state.known) return node
  if (hangSigns?.isFrozen) return { ...node, state: known('paused', `the process in ${node.name}`) }
  if (hangSigns?.metadataLogIdle !== undefined) {
    const uptime = Date.now() - (valueOrSafeChoice(node.startedAt, null) ?? Date.now())
    // An idle metadata log means nothing soon after a start, because a controller that loads a large log writes
    // nothing.
    const isSignOfHang = uptime > CONTROLLER_STARTUP_MS && writesMetadataWhenIdle(entry.strimzi)
    return isSignOfHang ? { ...node, metadataLogIdle: hangSigns.metadataLogIdle } : node
  }

  // A pod that waits for a lost volume will never start, so its node counts as stopped and not as pending.
  const lostClaims = listLostClaims(node)
  if (lostClaims.length === 0 || entry.pod === null || node.state.value === 'running') return node
  const [stranded] = listStrandedVolumes(node)
  const where = stranded === undefined ? '' : ` is on Kubernetes node ${stranded.node}, which`
  const waiting = {
    reason: 'VolumeLost' as const,
    message: `the volume of claim ${lostClaims.join(', ')}${where} no longer exists`,
  }
  return { ...node, state: known('stopped', node.state.by), waiting: known(waiting, 'PersistentVolumeClaims') }
}

const ZOOKEEPER_OVERRIDE_PATTERN = /^(?:--override=)?zookeeper\.connect=(.+)$/

const listContainerCommandWords = (container: V1Container | undefined): readonly string[] =>
  [...(container?.command ?? []), ...(container?.args ?? [])].flatMap((word) => word.split(/\s+/))

/** Returns a broker's zookeeper.connect from its variables or its command line. Mounted files are not read. */
const getZooKeeperConnect = ({ container, roles }: ExpectedPod): Pick<ClusterNode, 'zookeeperConnect'> => {
  const connectString =
    getContainerEnv(container, 'KAFKA_ZOOKEEPER_CONNECT', 'KAFKA_CFG_ZOOKEEPER_CONNECT') ??
    listContainerCommandWords(container).flatMap((word) => ZOOKEEPER_OVERRIDE_PATTERN.exec(word)?.[1] ?? [])[0]
  return roles.includes('broker') && connectString !== undefined ? { zookeeperConnect: connectString } : {}
}

/**
 * Returns a node's settings from its container. They are unknown if it has no variable of Kafka or ZooKeeper, because
 * its image then configures it, and kdr does not read images.
 */
export const getContainerSettings = (
  container: ExpectedPod['container'],
  roles: ExpectedPod['roles'],
  statefulSetPod: string | null = null,
): Known<NodeSettings> => {
  // A node id that is the pod's index must not hide the other settings, such as the list of voters.
  const env = (container?.env ?? []).map(
    (each): V1EnvVar =>
      statefulSetPod !== null &&
      each.valueFrom?.fieldRef?.fieldPath === "metadata.labels['apps.kubernetes.io/pod-index']"
        ? { name: each.name, value: `${parsePodOrdinal(statefulSetPod)}` }
        : each,
  )
  if (!env.some(({ name }) => /^(?:KAFKA|SCHEMA_REGISTRY|ZOOKEEPER|ZOO)_/.test(name)))
    return unknown("its container's environment has no configuration", API_SOURCE)
  return readContainerSettings(roles, {
    variable: (name) => env.find((each) => each.name === name)?.value,
    mounts: (container?.volumeMounts ?? []).map(({ mountPath }) => mountPath),
    args: listContainerCommandWords(container),
    // kdr does not read the variables that come from a Secret or a ConfigMap. With `envFrom`, their names are unknown
    // too, which `*` stands for.
    unread: compact([
      ...env.flatMap(({ name, valueFrom }) => (valueFrom === undefined ? [] : [name])),
      (container?.envFrom ?? []).length > 0 && '*',
    ]),
  })
}

/**
 * Returns all nodes of the cluster, and the roster, which lists the pods that the cluster should have. Throws if the
 * pods cannot be listed.
 */
export const readPodNodes = async (
  client: KubeClient,
  inspector: PodInspector,
  selectors: RoleSelectors,
  signal: AbortSignal,
  target: Pick<KubeconfigChoice, 'context' | 'kubeconfig'> = { context: null, kubeconfig: null },
  onRoster?: (roster: readonly ExpectedPod[]) => void,
  finder = openObjectFinder(client, selectors.readManifests),
) => {
  const snapshot = await takeKubeSnapshot(client, signal)
  const kubectl: NamespacedKubectl = (command, namespace = client.namespace) =>
    createKubectlFormatter({ ...target, namespace })(command)
  const roster = await inspector.readRoster(snapshot, selectors, signal)
  onRoster?.(roster)
  const context = { client, snapshot, inspector, objects: finder.begin(roster), target, kubectl, signal }
  return { members: await Promise.all(roster.map((entry) => readOperatedNode(context, entry))), roster }
}
