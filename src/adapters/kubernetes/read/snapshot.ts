// Lists objects and events at the API server. A snapshot has every kind that one survey needs, read all at once. Each
// kind is known or unknown by itself: a role that may read pods may not be allowed to read Kubernetes nodes.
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
import { omitUndefined } from '../../../collections.ts'
import { errorMessage, KdrError } from '../../../errors.ts'
import { type Known, known, unknown } from '../../../model/known.ts'
import type { PlatformReader } from '../../../ports/platform.ts'
import type { Instant } from '../../../units.ts'
import type { KubeAction, KubeClient } from '../client.ts'

export interface KubeSnapshot {
  readonly pods: readonly V1Pod[]
  readonly statefulSets: Known<readonly V1StatefulSet[]>
  readonly deployments: Known<readonly V1Deployment[]>
  readonly claims: Known<readonly V1PersistentVolumeClaim[]>
  readonly volumes: Known<readonly V1PersistentVolume[]>
  readonly nodes: Known<readonly V1Node[]>
  readonly budgets: Known<readonly V1PodDisruptionBudget[]>
}

export type KubeCallOptions = Parameters<Parameters<KubeClient['call']>[2]>[0]
type KubeListPage<T> = { readonly items: T[]; readonly metadata?: { readonly _continue?: string } }

/** Big clusters answer in pages; kubectl uses the same size. */
const PAGE_SIZE = 500

/** All objects of one kind. Throws what `call` throws. */
export const listAllPages = async <T>(
  client: KubeClient,
  signal: AbortSignal,
  action: KubeAction,
  list: (page: { limit: number; _continue?: string }, options: KubeCallOptions) => Promise<KubeListPage<T>>,
): Promise<readonly T[]> => {
  let all: T[] = []
  for (let next: string | undefined; ; ) {
    const page = await client
      .call(signal, action, (options) => list({ limit: PAGE_SIZE, ...omitUndefined({ _continue: next }) }, options))
      .catch((error: unknown) => {
        // The list has become too old to continue (410): start again.
        if (next === undefined || !(error instanceof KdrError && error.code === 'gone')) throw error
        return null
      })
    all = page === null ? [] : [...all, ...page.items]
    next = page?.metadata?._continue || undefined
    if (page !== null && next === undefined) return all
  }
}

/** Unknown when the objects cannot be listed, for example for lack of permission. Throws after an abort. */
const toKnownList = async <T>(signal: AbortSignal, by: string, work: Promise<readonly T[]>): Promise<Known<readonly T[]>> => {
  try {
    return known(await work, by)
  } catch (error) {
    if (signal.aborted || !(error instanceof KdrError)) throw error
    return unknown(errorMessage(error), by)
  }
}

/** Throws when the pods themselves cannot be listed. */
export const takeKubeSnapshot = async (client: KubeClient, signal: AbortSignal): Promise<KubeSnapshot> => {
  const { core, apps, policy, namespace } = client
  const listNamespaced = <T>(resource: string, list: Parameters<typeof listAllPages<T>>[3]) => listAllPages<T>(client, signal, { verb: 'list', resource }, list)
  const listClusterWide = <T>(resource: string, list: Parameters<typeof listAllPages<T>>[3]) =>
    listAllPages<T>(client, signal, { verb: 'list', resource, namespace: null }, list)
  const inNamespace = (page: { limit: number; _continue?: string }) => ({ namespace, ...page })
  const [pods, statefulSets, deployments, claims, volumes, nodes, budgets] = await Promise.all([
    listNamespaced<V1Pod>('pods', (page, options) => core.listNamespacedPod(inNamespace(page), options)),
    toKnownList(
      signal,
      'StatefulSets',
      listNamespaced<V1StatefulSet>('statefulsets.apps', (page, options) => apps.listNamespacedStatefulSet(inNamespace(page), options)),
    ),
    toKnownList(
      signal,
      'Deployments',
      listNamespaced<V1Deployment>('deployments.apps', (page, options) => apps.listNamespacedDeployment(inNamespace(page), options)),
    ),
    toKnownList(
      signal,
      'PersistentVolumeClaims',
      listNamespaced<V1PersistentVolumeClaim>('persistentvolumeclaims', (page, options) =>
        core.listNamespacedPersistentVolumeClaim(inNamespace(page), options),
      ),
    ),
    toKnownList(
      signal,
      'PersistentVolumes',
      listClusterWide<V1PersistentVolume>('persistentvolumes', (page, options) => core.listPersistentVolume(page, options)),
    ),
    toKnownList(
      signal,
      'Nodes',
      listClusterWide<V1Node>('nodes', (page, options) => core.listNode(page, options)),
    ),
    toKnownList(
      signal,
      'PodDisruptionBudgets',
      listNamespaced<V1PodDisruptionBudget>('poddisruptionbudgets.policy', (page, options) =>
        policy.listNamespacedPodDisruptionBudget(inNamespace(page), options),
      ),
    ),
  ])
  return { pods, statefulSets, deployments, claims, volumes, nodes, budgets }
}

/** Events of one object by name (a pod, a claim), oldest first. Kubernetes keeps them for about an hour. */
export const listObjectEvents = async (client: KubeClient, signal: AbortSignal, name: string): Promise<Known<readonly CoreV1Event[]>> => {
  const { core, namespace } = client
  const work = listAllPages<CoreV1Event>(client, signal, { verb: 'list', resource: 'events' }, (page, options) =>
    core.listNamespacedEvent({ namespace, fieldSelector: `involvedObject.name=${name}`, ...page }, options),
  )
  const events = await toKnownList(signal, 'Events', work)
  return events.known
    ? known(
        [...events.value].sort((a, b) => getEventTime(a) - getEventTime(b)),
        events.by,
      )
    : events
}

/** When the event was last seen; the old and the new event API keep it in different fields. */
export const getEventTime = (event: CoreV1Event): number =>
  new Date(event.series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp ?? 0).getTime()

// The events of the namespace. Each is about one object; the API server merges repeated ones and keeps them for about an hour.

type NamespaceEvent = Awaited<ReturnType<PlatformReader['events']>>[number]

const formatEvent = ({ involvedObject, type, reason, message, count, series }: CoreV1Event): string => {
  const times = series?.count ?? count ?? 1
  const object = `${involvedObject.kind ?? 'object'} ${involvedObject.name ?? ''}`
  return `${type === 'Warning' ? 'Warning: ' : ''}${object}: ${reason ?? ''}: ${(message ?? '').trim()}${times > 1 ? ` (${times} times)` : ''}`
}

/** The node that an event is about: by its pod, or by a volume claim that is named after it. */
const findEventNode = ({ involvedObject: { kind, name = '' } }: CoreV1Event, nodeNames: readonly string[]): string | null => {
  if (kind === 'Pod') return nodeNames.includes(name) ? name : null
  return kind === 'PersistentVolumeClaim' ? (nodeNames.find((node) => name.endsWith(`-${node}`)) ?? null) : null
}

/** Oldest first. The API cannot filter by time, so kdr reads all events. */
export const readNamespaceEvents = async (
  client: KubeClient,
  since: Instant,
  nodeNames: readonly string[],
  signal: AbortSignal,
): Promise<readonly NamespaceEvent[]> => {
  const { core, namespace } = client
  const all = await listAllPages<CoreV1Event>(client, signal, { verb: 'list', resource: 'events' }, (page, options) =>
    core.listNamespacedEvent({ namespace, ...page }, options),
  )
  return all
    .map((event) => ({ at: getEventTime(event), member: findEventNode(event, nodeNames), what: formatEvent(event) }))
    .filter(({ at }) => at >= since)
    .sort((a, b) => a.at - b.at)
}
