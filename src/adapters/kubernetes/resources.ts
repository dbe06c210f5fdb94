// Reads the built-in kinds of Kubernetes objects that kdr uses, by their resource names in RBAC. Every request throws
// the errors of `KubeClient.call`.
import type {
  ConfigurationOptions,
  CoreV1ApiReadNamespacedPodLogRequest,
  V1DeleteOptions,
  V1ObjectMeta,
} from '@kubernetes/client-node'
import { omitUndefined } from '../../collections.ts'
import { onCode } from '../../errors.ts'
import type { Known } from '../../model/known.ts'
import type { KubeClient } from './client.ts'

type KubeApiCall<Params, Result> = (
  client: KubeClient,
  params: Params & { namespace: string },
  options: ConfigurationOptions,
) => Promise<Result>
type PageParams = { limit?: number; _continue?: string }
type ListSelectors = { labelSelector?: string; fieldSelector?: string }
type KubeListPage<T> = { readonly items: T[]; readonly metadata?: { readonly _continue?: string } }

const LIST_CALLS = {
  pods: ({ core }, params, options) => core.listNamespacedPod(params, options),
  services: ({ core }, params, options) => core.listNamespacedService(params, options),
  events: ({ core }, params, options) => core.listNamespacedEvent(params, options),
  persistentvolumeclaims: ({ core }, params, options) => core.listNamespacedPersistentVolumeClaim(params, options),
  resourcequotas: ({ core }, params, options) => core.listNamespacedResourceQuota(params, options),
  limitranges: ({ core }, params, options) => core.listNamespacedLimitRange(params, options),
  persistentvolumes: ({ core }, params, options) => core.listPersistentVolume(params, options),
  nodes: ({ core }, params, options) => core.listNode(params, options),
  'statefulsets.apps': ({ apps }, params, options) => apps.listNamespacedStatefulSet(params, options),
  'deployments.apps': ({ apps }, params, options) => apps.listNamespacedDeployment(params, options),
  'daemonsets.apps': ({ apps }, params, options) => apps.listNamespacedDaemonSet(params, options),
  'replicasets.apps': ({ apps }, params, options) => apps.listNamespacedReplicaSet(params, options),
  'jobs.batch': ({ batch }, params, options) => batch.listNamespacedJob(params, options),
  'poddisruptionbudgets.policy': ({ policy }, params, options) =>
    policy.listNamespacedPodDisruptionBudget(params, options),
  'horizontalpodautoscalers.autoscaling': ({ autoscaling }, params, options) =>
    autoscaling.listNamespacedHorizontalPodAutoscaler(params, options),
} satisfies Record<string, KubeApiCall<PageParams & ListSelectors, KubeListPage<unknown>>>

const GET_CALLS = {
  pods: ({ core }, params, options) => core.readNamespacedPod(params, options),
  services: ({ core }, params, options) => core.readNamespacedService(params, options),
  secrets: ({ core }, params, options) => core.readNamespacedSecret(params, options),
  configmaps: ({ core }, params, options) => core.readNamespacedConfigMap(params, options),
  serviceaccounts: ({ core }, params, options) => core.readNamespacedServiceAccount(params, options),
  'jobs.batch': ({ batch }, params, options) => batch.readNamespacedJob(params, options),
} satisfies Record<string, KubeApiCall<{ name: string }, unknown>>

export type ListableResource = keyof typeof LIST_CALLS
type ListedObject<Resource extends ListableResource> = Awaited<
  ReturnType<(typeof LIST_CALLS)[Resource]>
>['items'][number]

const CLUSTER_WIDE_RESOURCES: readonly ListableResource[] = ['persistentvolumes', 'nodes']

/** The number of objects in one page of a list. kubectl uses the same size. */
const OBJECTS_PER_PAGE = 500

/** Reads all pages of a list, and returns their items. */
export const readAllPages = async <T>(
  readPage: (page: PageParams) => Promise<KubeListPage<T>>,
): Promise<readonly T[]> => {
  let all: T[] = []
  for (let continueToken: string | undefined; ;) {
    const request = readPage({ limit: OBJECTS_PER_PAGE, ...omitUndefined({ _continue: continueToken }) })
    // A list that has become too old to continue (410) starts again.
    const page: KubeListPage<T> | null = await (continueToken === undefined
      ? request
      : request.catch(onCode(null, 'gone')))
    all = page === null ? [] : [...all, ...page.items]
    continueToken = page?.metadata?._continue || undefined
    if (page !== null && continueToken === undefined) return all
  }
}

/** Lists objects with a single request. Without a `limit`, the page has all of them. */
export const listResourcePage = <Resource extends ListableResource>(
  client: KubeClient,
  resource: Resource,
  signal: AbortSignal,
  params: PageParams & ListSelectors = {},
): Promise<KubeListPage<ListedObject<Resource>>> => {
  const { namespace } = client
  const action = { verb: 'list', resource, namespace: CLUSTER_WIDE_RESOURCES.includes(resource) ? null : namespace }
  return client.call<KubeListPage<ListedObject<Resource>>>(signal, action, (options) =>
    LIST_CALLS[resource](client, { namespace, ...params }, options),
  )
}

export const listResources = <Resource extends ListableResource>(
  client: KubeClient,
  resource: Resource,
  signal: AbortSignal,
  selectors: ListSelectors = {},
) => readAllPages((page) => listResourcePage(client, resource, signal, { ...selectors, ...page }))

export const getResource = <Resource extends keyof typeof GET_CALLS>(
  client: KubeClient,
  resource: Resource,
  name: string,
  signal: AbortSignal,
) => {
  const { namespace } = client
  const read = (options: ConfigurationOptions) => GET_CALLS[resource](client, { name, namespace }, options)
  return client.call<unknown>(signal, { verb: 'get', resource, name, namespace }, read) as Promise<
    Awaited<ReturnType<(typeof GET_CALLS)[Resource]>>
  >
}

export const requestPodLog = (
  client: KubeClient,
  params: Omit<CoreV1ApiReadNamespacedPodLogRequest, 'namespace'>,
  signal: AbortSignal,
): Promise<string> =>
  client.call(signal, { verb: 'get', resource: 'pods/log', name: params.name }, (options) =>
    client.core.readNamespacedPodLog({ ...params, namespace: client.namespace }, options),
  )

export const requestPodDeletion = (
  { call, core, namespace }: KubeClient,
  name: string,
  body: V1DeleteOptions,
  signal: AbortSignal,
): Promise<unknown> =>
  call(signal, { verb: 'delete', resource: 'pods', name }, (options) =>
    core.deleteNamespacedPod({ name, namespace, body }, options),
  )

/**
 * Returns the objects that kdr can see, which are none if it may not list their kind. Check `known` before you conclude
 * that an object does not exist.
 */
export const listVisibleObjects = <T>(objects: Known<readonly T[]>): readonly T[] =>
  objects.known ? objects.value : []

/** Finds an object by name. Returns undefined if there is none, and also if the list is unknown. */
export const findByName = <T extends { readonly metadata?: V1ObjectMeta }>(
  objects: Known<readonly T[]>,
  name: string | undefined,
): T | undefined => listVisibleObjects(objects).find(({ metadata }) => metadata?.name === name)

export const getControllerRef = (metadata: V1ObjectMeta | undefined) =>
  metadata?.ownerReferences?.find(({ controller }) => controller === true)
