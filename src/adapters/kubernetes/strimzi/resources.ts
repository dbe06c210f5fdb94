// Lists Strimzi's custom resources, in the API version that the installed operator serves. They are changed like every
// other object, by the functions of `objects.ts`.
import type { V1ObjectMeta } from '@kubernetes/client-node'
import { compareNames, omitUndefined } from '../../../collections.ts'
import type { KubeClient } from '../client.ts'
import { buildApiPath, findApiResource } from '../objects.ts'
import { readAllPages } from '../resources.ts'

export const STRIMZI_CLUSTER_LABEL = 'strimzi.io/cluster'

const GROUP_BY_KIND = {
  Kafka: 'kafka.strimzi.io',
  KafkaConnect: 'kafka.strimzi.io',
  KafkaMirrorMaker2: 'kafka.strimzi.io',
  KafkaNodePool: 'kafka.strimzi.io',
  KafkaTopic: 'kafka.strimzi.io',
  KafkaUser: 'kafka.strimzi.io',
  StrimziPodSet: 'core.strimzi.io',
} as const

export type StrimziKind = keyof typeof GROUP_BY_KIND

/** Strimzi 0.49 added v1, and 1.0 removed v1beta2. */
export const STRIMZI_API_VERSIONS = ['v1', 'v1beta2']

interface StrimziCondition {
  readonly type?: string
  readonly status?: string
  readonly reason?: string
  readonly message?: string
  readonly lastTransitionTime?: string
}

/** `Spec` and `Status` are the fields that the caller reads. */
export interface StrimziResource<Spec = unknown, Status = unknown> {
  readonly apiVersion: string
  readonly kind: string
  readonly metadata: V1ObjectMeta & { readonly name: string }
  readonly spec?: Spec
  readonly status?: Status & { readonly observedGeneration?: number; readonly conditions?: readonly StrimziCondition[] }
}

/**
 * Lists the resources of one kind in the client's namespace, or only those labelled for `cluster`. The list is empty if
 * Strimzi is not installed. Throws the errors of `KubeClient.call`.
 */
export const listStrimziResources = async <Spec = unknown, Status = unknown>(
  client: KubeClient,
  kind: StrimziKind,
  signal: AbortSignal,
  cluster?: string,
  versions = STRIMZI_API_VERSIONS,
): Promise<readonly StrimziResource<Spec, Status>[]> => {
  const group = GROUP_BY_KIND[kind]
  for (const version of versions) {
    const apiVersion = `${group}/${version}`
    const apiResource = await findApiResource(client, { apiVersion, kind, metadata: { name: '' } }, signal)
    if (apiResource === null) continue
    const path = `${buildApiPath(apiVersion)}/namespaces/${encodeURIComponent(client.namespace)}/${apiResource.name}`
    const labelSelector = cluster === undefined ? undefined : `${STRIMZI_CLUSTER_LABEL}=${cluster}`
    return readAllPages(async ({ limit, _continue }) => {
      const { items, metadata } = await client.request<{
        readonly items: StrimziResource<Spec, Status>[]
        readonly metadata?: { readonly continue?: string }
      }>(
        signal,
        { verb: 'list', resource: `${apiResource.name}.${group}` },
        { method: 'GET', path, query: omitUndefined({ limit: String(limit), continue: _continue, labelSelector }) },
      )
      return { items, metadata: omitUndefined({ _continue: metadata?.continue }) }
    })
  }
  return []
}

/** Returns whether the API server knows the kind Kafka. Asking needs no permission. */
export const isStrimziInstalled = async (client: KubeClient, signal: AbortSignal): Promise<boolean> => {
  const find = (version: string) =>
    findApiResource(
      client,
      { apiVersion: `${GROUP_BY_KIND.Kafka}/${version}`, kind: 'Kafka', metadata: { name: '' } },
      signal,
    )
  return (await Promise.all(STRIMZI_API_VERSIONS.map(find))).some((found) => found !== null)
}

export const hasStrimziCondition = ({ status }: StrimziResource, type: string): boolean =>
  status?.conditions?.some((condition) => condition.type === type && condition.status === 'True') ?? false

/** Returns whether `version` is older than `release`, which is written like `0.44`. */
export const isStrimziBefore = (version: string, release: string): boolean => compareNames(version, release) < 0
