// Finds the namespaces that hold Kafka, by the labels that kdr knows. Reads pods and StatefulSets only, and speaks to
// no broker.
import { hasCode } from '../../errors.ts'
import type { NodeRole } from '../../model/node.ts'
import { type KubeClient, openKubeClient } from './client.ts'
import type { KubeconfigChoice } from './kubeconfig-files.ts'
import { getRolesOfPod, getTemplateRoles, parseRoleSelectors } from './read/roster.ts'
import { listResourcePage, readAllPages } from './resources.ts'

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
const KAFKA_LABEL_SELECTORS = [
  'app in (kafka,cp-kafka,controller)',
  'app.kubernetes.io/name=kafka',
  'strimzi.io/kind=Kafka',
  'platform.confluent.io/type',
]
const DEFAULT_ROLE_SELECTORS = parseRoleSelectors({})

const hasKafkaRole = (roles: readonly NodeRole[]): boolean => roles.includes('broker') || roles.includes('controller')

/** `namespace`: null for all. */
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
  const brokers = new Map(pods.flat().map((pod) => [pod.metadata?.uid ?? pod.metadata?.name ?? '', pod] as const))
  const podCounts = new Map<string, number>()
  const count = (where: string | undefined, more: number) =>
    podCounts.set(where ?? '', (podCounts.get(where ?? '') ?? 0) + more)
  for (const each of statefulSets)
    if (hasKafkaRole(getTemplateRoles(each, DEFAULT_ROLE_SELECTORS))) count(each.metadata?.namespace, 0)
  for (const pod of brokers.values())
    if (hasKafkaRole(getRolesOfPod(pod, DEFAULT_ROLE_SELECTORS))) count(pod.metadata?.namespace, 1)
  return [...podCounts]
    .map(([name, found]) => ({ namespace: name, pods: found }))
    .sort((a, b) => a.namespace.localeCompare(b.namespace))
}

/** Throws what `openKubeClient` and its calls throw. */
export const findKafkaNamespaces = async (
  choice: KubeconfigChoice,
  signal: AbortSignal,
): Promise<KafkaNamespaceSearch> => {
  const client = openKubeClient({ ...choice, namespace: 'default' })
  const { context, config } = client
  try {
    return { context, namespaces: await listKafkaNamespaces(client, null, signal), only: null }
  } catch (error) {
    if (!hasCode(error, 'forbidden')) throw error
    const own = config.getContextObject(context)?.namespace || 'default'
    return { context, namespaces: await listKafkaNamespaces(client, own, signal), only: own }
  } finally {
    client.close()
  }
}
