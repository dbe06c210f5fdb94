// Lists objects and events at the API server. A snapshot has all kinds of object that kdr needs to describe the nodes,
// read in parallel. Each kind can be unknown by itself, because a user who may read pods may not be allowed to read
// Kubernetes nodes.

import type {
  CoreV1Event,
  V1Deployment,
  V1Node,
  V1PersistentVolume,
  V1PersistentVolumeClaim,
  V1Pod,
  V1PodDisruptionBudget,
  V1StatefulSet,
} from '@kubernetes/client-node'
import { errorMessage, hasCode, KdrError } from '../../../errors.ts'
import { type Known, known, mapKnown, unknown, valueOrSafeChoice } from '../../../model/known.ts'
import type { Instant } from '../../../units.ts'
import type { KubeClient } from '../client.ts'
import { type ListableResource, listResources, listVisibleObjects } from '../resources.ts'
import { findClusterOperators } from '../strimzi/cluster-operator.ts'
import { isStrimziKafkaObject, type StrimziSnapshot } from '../strimzi/pod-sets.ts'
import { listStrimziResources } from '../strimzi/resources.ts'

export interface KubeSnapshot {
  readonly pods: readonly V1Pod[]
  readonly statefulSets: Known<readonly V1StatefulSet[]>
  readonly deployments: Known<readonly V1Deployment[]>
  readonly claims: Known<readonly V1PersistentVolumeClaim[]>
  readonly volumes: Known<readonly V1PersistentVolume[]>
  readonly nodes: Known<readonly V1Node[]>
  readonly budgets: Known<readonly V1PodDisruptionBudget[]>
  /** Strimzi's resources. They are read only if a pod or a volume claim has the labels of a Kafka resource. */
  readonly strimzi?: StrimziSnapshot
}

/**
 * Returns the listed objects, or unknown if listing fails, for example for lack of permission. `source` names the list
 * in the result. Throws after an abort.
 */
const toKnownList = async <T>(
  signal: AbortSignal,
  source: string,
  listing: Promise<readonly T[]>,
): Promise<Known<readonly T[]>> => {
  try {
    return known(await listing, source)
  } catch (error) {
    if (signal.aborted || !(error instanceof KdrError)) throw error
    return unknown(errorMessage(error), source)
  }
}

/**
 * Like `toKnownList`, for a list that names nodes without a pod. Only a lack of permission gives unknown. Any other error
 * is thrown, because the nodes that are down would be missing from a list of nodes that looks complete.
 */
const toNodeSourceList = <T>(source: string, listing: Promise<readonly T[]>): Promise<Known<readonly T[]>> =>
  listing.then(
    (objects) => known(objects, source),
    (error: unknown) => {
      if (!hasCode(error, 'forbidden')) throw error
      return unknown(errorMessage(error), source)
    },
  )

const takeStrimziSnapshot = async (
  client: KubeClient,
  deployments: KubeSnapshot['deployments'],
  signal: AbortSignal,
): Promise<StrimziSnapshot> => {
  const [kafkas, pools, podSets, operators] = await Promise.all([
    toKnownList(signal, 'Kafkas', listStrimziResources<never, never>(client, 'Kafka', signal)),
    toNodeSourceList('KafkaNodePools', listStrimziResources<never, never>(client, 'KafkaNodePool', signal)),
    toNodeSourceList('StrimziPodSets', listStrimziResources<never, never>(client, 'StrimziPodSet', signal)),
    toKnownList(signal, 'Deployments', findClusterOperators(client, deployments, signal)),
  ])
  return { kafkas, pools, podSets, operators: valueOrSafeChoice(operators, []) }
}

/** Reads a snapshot of the namespace. Throws if the pods cannot be listed, or a list that names nodes fails. */
export const takeKubeSnapshot = async (client: KubeClient, signal: AbortSignal): Promise<KubeSnapshot> => {
  const listOrUnknown = <Resource extends ListableResource>(source: string, resource: Resource) =>
    toKnownList(signal, source, listResources(client, resource, signal))
  const [pods, statefulSets, deployments, claims, volumes, nodes, budgets] = await Promise.all([
    listResources(client, 'pods', signal),
    toNodeSourceList('StatefulSets', listResources(client, 'statefulsets.apps', signal)),
    toNodeSourceList('Deployments', listResources(client, 'deployments.apps', signal)),
    toNodeSourceList('PersistentVolumeClaims', listResources(client, 'persistentvolumeclaims', signal)),
    listOrUnknown('PersistentVolumes', 'persistentvolumes'),
    listOrUnknown('Nodes', 'nodes'),
    listOrUnknown('PodDisruptionBudgets', 'poddisruptionbudgets.policy'),
  ])
  const snapshot = { pods, statefulSets, deployments, claims, volumes, nodes, budgets }
  return [...pods, ...listVisibleObjects(claims)].some(isStrimziKafkaObject)
    ? { ...snapshot, strimzi: await takeStrimziSnapshot(client, deployments, signal) }
    : snapshot
}

/** Lists the events of one object, such as a pod or a claim, oldest first. Kubernetes keeps them for about an hour. */
export const listObjectEvents = async (
  client: KubeClient,
  signal: AbortSignal,
  name: string,
): Promise<Known<readonly CoreV1Event[]>> => {
  const events = await toKnownList(
    signal,
    'Events',
    listResources(client, 'events', signal, { fieldSelector: `involvedObject.name=${name}` }),
  )
  return mapKnown(events, (all) => all.toSorted((a, b) => getEventTime(a) - getEventTime(b)))
}

/** Returns when the event last occurred. The old and the new event API keep that time in different fields. */
export const getEventTime = (event: CoreV1Event): number =>
  new Date(
    event.series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp ?? 0,
  ).getTime()

// The code below formats the events of the whole namespace. The API server merges repeated events, and counts them.

const formatEvent = ({ involvedObject, type, reason, message, count, series }: CoreV1Event): string => {
  const times = series?.count ?? count ?? 1
  const object = `${involvedObject.kind ?? 'object'} ${involvedObject.name ?? ''}`
  const prefix = type === 'Warning' ? 'Warning: ' : ''
  const repeats = times > 1 ? ` (${times} times)` : ''
  return `${prefix}${object}: ${reason ?? ''}: ${(message ?? '').trim()}${repeats}`
}

/** Returns the node that an event is about, by its pod or by a volume claim that is named after it, or else null. */
const findEventNode = (
  { involvedObject: { kind, name = '' } }: CoreV1Event,
  nodeNames: readonly string[],
): string | null => {
  if (kind === 'Pod') return nodeNames.includes(name) ? name : null
  return kind === 'PersistentVolumeClaim' ? (nodeNames.find((node) => name.endsWith(`-${node}`)) ?? null) : null
}

/**
 * Returns the namespace's events since a time, oldest first. The API cannot filter by time, so kdr reads all of them.
 */
export const readNamespaceEvents = async (
  client: KubeClient,
  since: Instant,
  nodeNames: readonly string[],
  signal: AbortSignal,
) =>
  (await listResources(client, 'events', signal))
    .map((event) => ({ at: getEventTime(event), member: findEventNode(event, nodeNames), what: formatEvent(event) }))
    .filter(({ at }) => at >= since)
    .sort((a, b) => a.at - b.at)
