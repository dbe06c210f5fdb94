// Finds the namespaces that hold Kafka, by the labels that kdr knows. Reads pods and StatefulSets only, and speaks to no broker.
import type { V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import { KdrError } from '../../errors.ts'
import { type KubeClient, openKubeClient } from './client.ts'
import type { KubeconfigChoice } from './kubeconfig-files.ts'
import { findMainContainer, getMainContainer } from './read/pods.ts'
import { getPodRoles, parseRoleSelectors } from './read/roster.ts'
import { listAllPages } from './read/snapshot.ts'

export interface KafkaNamespace {
  readonly namespace: string
  /** Brokers and controllers that have a pod. After a loss, only a StatefulSet may be left. */
  readonly pods: number
}

export interface KafkaNamespaceSearch {
  readonly context: string
  readonly namespaces: readonly KafkaNamespace[]
  /** The only namespace that kdr may read; null: it read all of them. */
  readonly only: string | null
}

/** Selects the pods of brokers and controllers, and few others. An API server has no "or" between labels. */
const KAFKA_LABEL_SELECTORS = ['app in (kafka,cp-kafka,controller)', 'app.kubernetes.io/name=kafka', 'strimzi.io/kind=Kafka', 'platform.confluent.io/type']
const DEFAULT_ROLE_SELECTORS = parseRoleSelectors({})

const hasKafkaRole = (roles: ReturnType<typeof getPodRoles>): boolean => roles.includes('broker') || roles.includes('controller')

const isKafkaPod = (pod: V1Pod): boolean => hasKafkaRole(getPodRoles(pod.metadata?.labels ?? {}, getMainContainer(pod), DEFAULT_ROLE_SELECTORS))

const isKafkaStatefulSet = ({ spec }: V1StatefulSet): boolean =>
  hasKafkaRole(
    getPodRoles(spec?.template.metadata?.labels ?? {}, findMainContainer(spec?.template.spec, spec?.template.metadata?.annotations), DEFAULT_ROLE_SELECTORS),
  )

/** `namespace`: null for all. */
const listKafkaNamespaces = async (client: KubeClient, namespace: string | null, signal: AbortSignal): Promise<readonly KafkaNamespace[]> => {
  const { core, apps } = client
  const listPods = (labelSelector: string) =>
    listAllPages<V1Pod>(client, signal, { verb: 'list', resource: 'pods', namespace }, (page, options) =>
      namespace === null
        ? core.listPodForAllNamespaces({ labelSelector, ...page }, options)
        : core.listNamespacedPod({ namespace, labelSelector, ...page }, options),
    )
  const listStatefulSets = () =>
    listAllPages<V1StatefulSet>(client, signal, { verb: 'list', resource: 'statefulsets.apps', namespace }, (page, options) =>
      namespace === null ? apps.listStatefulSetForAllNamespaces(page, options) : apps.listNamespacedStatefulSet({ namespace, ...page }, options),
    )
  const [statefulSets, ...pods] = await Promise.all([listStatefulSets(), ...KAFKA_LABEL_SELECTORS.map(listPods)])
  const brokers = new Map(pods.flat().map((pod) => [pod.metadata?.uid ?? pod.metadata?.name ?? '', pod] as const))
  const podCounts = new Map<string, number>()
  const count = (where: string | undefined, more: number) => podCounts.set(where ?? '', (podCounts.get(where ?? '') ?? 0) + more)
  for (const statefulSet of statefulSets.filter(isKafkaStatefulSet)) count(statefulSet.metadata?.namespace, 0)
  for (const pod of [...brokers.values()].filter(isKafkaPod)) count(pod.metadata?.namespace, 1)
  return [...podCounts].map(([name, found]) => ({ namespace: name, pods: found })).sort((a, b) => a.namespace.localeCompare(b.namespace))
}

/** Throws what `openKubeClient` and its calls throw. */
export const findKafkaNamespaces = async (choice: KubeconfigChoice, signal: AbortSignal): Promise<KafkaNamespaceSearch> => {
  const client = openKubeClient({ ...choice, namespace: 'default' })
  const { context, config } = client
  try {
    return { context, namespaces: await listKafkaNamespaces(client, null, signal), only: null }
  } catch (error) {
    if (!(error instanceof KdrError && error.code === 'forbidden')) throw error
    const own = config.getContextObject(context)?.namespace || 'default'
    return { context, namespaces: await listKafkaNamespaces(client, own, signal), only: own }
  } finally {
    client.close()
  }
}
