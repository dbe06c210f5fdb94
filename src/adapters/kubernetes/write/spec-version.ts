// The version of a workload's spec that kdr saw. A write names it, and is refused if the spec has changed since. The
// resourceVersion would not do: it also rises with the status, which the controller writes whenever a pod becomes ready.
import { setTimeout as sleep } from 'node:timers/promises'
import type { V1Deployment, V1ObjectMeta, V1StatefulSet } from '@kubernetes/client-node'
import { KdrError } from '../../../errors.ts'
import type { Millis } from '../../../units.ts'
import type { KubeClient } from '../client.ts'

export interface WorkloadRef {
  readonly kind: string
  readonly name: string
  readonly version: string
}

/** Between two tries, so that the controller can finish its writes of the status. */
const PAUSE: Millis = 100
const RESOURCES: Readonly<Record<string, 'statefulsets.apps' | 'deployments.apps'>> = { StatefulSet: 'statefulsets.apps', Deployment: 'deployments.apps' }

export const resourceOf = ({ kind, name }: Pick<WorkloadRef, 'kind' | 'name'>): 'statefulsets.apps' | 'deployments.apps' => {
  const resource = RESOURCES[kind]
  if (resource !== undefined) return resource
  throw new KdrError(`kdr cannot scale ${kind} ${name}`, { code: 'not-on-this-platform', hint: 'kdr scales StatefulSets and Deployments' })
}

/**
 * metadata.generation rises with every change of the spec. A Deployment's also rises with its
 * annotations, which its controller writes: then kdr must look again.
 */
export const specVersion = (metadata: V1ObjectMeta | undefined): string => `${metadata?.uid ?? ''}/${metadata?.generation ?? ''}`

const workloadChanged = ({ kind, name, version }: WorkloadRef, now: string): KdrError =>
  new KdrError(`${kind} ${name} has changed since kdr checked it (generation ${version.split('/').at(-1)}, now ${now})`, {
    code: 'workload-changed',
    exit: 'refused',
    hint: 'Look again: kdr diagnose',
  })

/**
 * Lists instead of getting: every role that may see workloads may list them. The workload is plain JSON with every field, also those that
 * the client library does not know, so it can be written back.
 */
export const readWorkload = async (
  client: KubeClient,
  of: Pick<WorkloadRef, 'kind' | 'name'>,
  signal: AbortSignal,
): Promise<V1StatefulSet | V1Deployment | null> => {
  const { namespace } = client
  const resource = resourceOf(of)
  const path = `/apis/apps/v1/namespaces/${encodeURIComponent(namespace)}/${resource.replace('.apps', '')}`
  const { items } = await client.request<{ readonly items: readonly (V1StatefulSet | V1Deployment)[] }>(
    signal,
    { verb: 'list', resource, name: of.name, namespace },
    { method: 'GET', path, query: { fieldSelector: `metadata.name=${of.name}` } },
  )
  return items[0] ?? null
}

/**
 * Calls `write` with the present resourceVersion and the object that has it. Calls it again if anything
 * but the spec has changed meanwhile. Throws `workload-changed`, and what `write` throws.
 */
export const atVersion = async <T>(
  client: KubeClient,
  of: WorkloadRef,
  signal: AbortSignal,
  write: (resourceVersion: string, now: V1StatefulSet | V1Deployment) => Promise<T>,
): Promise<T> => {
  for (;;) {
    const now = await readWorkload(client, of, signal)
    if (now === null) throw workloadChanged(of, 'gone')
    const { metadata } = now
    if (specVersion(metadata) !== of.version) throw workloadChanged(of, `${metadata?.generation ?? 'unknown'}`)
    try {
      return await write(metadata?.resourceVersion ?? '', now)
    } catch (thrown) {
      if (!(thrown instanceof KdrError && thrown.code === 'conflict')) throw thrown
      await sleep(PAUSE, undefined, { signal })
    }
  }
}
