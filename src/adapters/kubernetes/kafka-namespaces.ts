// Finds the namespaces that have a Kafka cluster, by well-known labels. It reads only pods and StatefulSets, and
// connects to no broker.
import { hasCode } from '../../errors.ts'
import { hasKafkaRole } from '../nodes/environment.ts'
import { type KubeClient, openKubeClient } from './client.ts'
import { loadKubeconfig } from './kubeconfig.ts'
import type { KubeconfigChoice } from './kubeconfig-files.ts'
import { getRolesOfPod, getTemplateRoles, parseRoleSelectors } from './read/roster.ts'
import { listResourcePage, readAllPages } from './resources.ts'

export interface KafkaNamespace {
  readonly namespace: string
  /** The number of broker and controller pods. It is 0 if only a StatefulSet is left. */
  readonly pods: number
}

export interface KafkaNamespaceSearch {
  readonly context: string
  readonly namespaces: readonly KafkaNamespace[]
  /** The one namespace that was searched because kdr may not read the others. Null if all were searched. */
  readonly only: string | null
}

/**
 * These selectors match the pods of brokers and controllers, and few others. Each needs its own request, because a
 * label selector has no "or".
 */
const KAFKA_LABEL_SELECTORS = [
  'app in (kafka,cp-kafka,controller)',
  'app.kubernetes.io/name=kafka',
  'strimzi.io/kind=Kafka',
  'platform.confluent.io/type',
]
const DEFAULT_ROLE_SELECTORS = parseRoleSelectors({})

/** Searches one namespace, or all of them if `namespace` is null. */
const listKafkaNamespaces = async (
  client: KubeClient,
  namespace: string | null,
  signal: AbortSignal,
): Promise<readonly KafkaNamespace[]> => {
  const { core, apps, call } = client

  const listPods = (labelSelector: string) =>
    readAllPages((page) =>
      namespace === null
        ? call(signal, { verb: 'list', resource: 'pods', namespace }, (options) =>
            core.listPodForAllNamespaces({ labelSelector, ...page }, options),
          )
        : listResourcePage({ ...client, namespace }, 'pods', signal, { labelSelector, ...page }),
    )

  const listStatefulSets = () =>
    readAllPages((page) =>
      namespace === null
        ? call(signal, { verb: 'list', resource: 'statefulsets.apps', namespace }, (options) =>
            apps.listStatefulSetForAllNamespaces(page, options),
          )
        : listResourcePage({ ...client, namespace }, 'statefulsets.apps', signal, page),
    )

  const [statefulSets, ...pods] = await Promise.all([listStatefulSets(), ...KAFKA_LABEL_SELECTORS.map(listPods)])
  // A pod may match several selectors, and must count only once.
  const podsByUid = new Map(pods.flat().map((pod) => [pod.metadata?.uid ?? pod.metadata?.name ?? '', pod] as const))

  const podCounts = new Map<string, number>()
  const addPods = (podNamespace: string | undefined, added: number) =>
    podCounts.set(podNamespace ?? '', (podCounts.get(podNamespace ?? '') ?? 0) + added)
  // A StatefulSet adds 0 pods, so that its namespace is listed even if it has none.
  for (const each of statefulSets)
    if (hasKafkaRole(getTemplateRoles(each, DEFAULT_ROLE_SELECTORS))) addPods(each.metadata?.namespace, 0)
  for (const pod of podsByUid.values())
    if (hasKafkaRole(getRolesOfPod(pod, DEFAULT_ROLE_SELECTORS))) addPods(pod.metadata?.namespace, 1)

  return [...podCounts]
    .map(([name, podCount]) => ({ namespace: name, pods: podCount }))
    .sort((a, b) => a.namespace.localeCompare(b.namespace))
}

/**
 * Searches all namespaces for Kafka, or only that of the context if kdr may not list all. Throws the errors of
 * `openKubeClient` and `KubeClient.call`.
 */
export const findKafkaNamespaces = async (
  choice: KubeconfigChoice,
  signal: AbortSignal,
): Promise<KafkaNamespaceSearch> => {
  const client = openKubeClient({ ...choice, namespace: 'default' })
  const { context } = client
  try {
    return { context, namespaces: await listKafkaNamespaces(client, null, signal), only: null }
  } catch (error) {
    if (!hasCode(error, 'forbidden')) throw error
    const contextNamespace = loadKubeconfig({ ...choice, context }).defaultNamespace
    return { context, namespaces: await listKafkaNamespaces(client, contextNamespace, signal), only: contextNamespace }
  } finally {
    client.close()
  }
}
