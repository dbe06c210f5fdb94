// A namespace for one test, with small pods that serve a port or two, and a client to inspect them
// independently of kdr.
import { KubernetesObjectApi, type V1Pod } from '@kubernetes/client-node'
import { type KubeClient, openKubeClient } from '../../src/adapters/kubernetes/client.ts'
import type { KubernetesSettings } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { waitForValue } from '../real/waiting.ts'
import { getKubernetesSettings } from './harness.ts'
import { loadLibraryConfig } from './library-config.ts'

export interface TestNamespace {
  readonly settings: KubernetesSettings
  readonly client: KubeClient
  apply(manifest: Readonly<Record<string, unknown>>): Promise<void>
  pod(name: string): Promise<V1Pod | null>
  /** Waits until the pod is Ready and not terminating. */
  ready(name: string): Promise<V1Pod>
  remove(): Promise<void>
}

/**
 * `selectors` tells kdr which of the test's pods are nodes. A namespace that an interrupted run left behind is reused.
 */
export const openTestNamespace = async (
  namespace: string,
  selectors: KubernetesSettings['selectors'],
): Promise<TestNamespace> => {
  const settings: KubernetesSettings = { ...getKubernetesSettings(namespace), selectors }
  const client = openKubeClient(settings)
  const { core } = client
  const objects = KubernetesObjectApi.makeApiClient(loadLibraryConfig(client))
  const apply = async (manifest: Readonly<Record<string, unknown>>): Promise<void> => {
    await objects.patch(manifest as never, undefined, undefined, 'test', true, 'application/apply-patch+yaml')
  }
  await waitForValue('the namespace of the last run is gone', () =>
    core.readNamespace({ name: namespace }).then(
      ({ metadata }) => metadata?.deletionTimestamp === undefined,
      () => true,
    ),
  )
  await apply({
    apiVersion: 'v1',
    kind: 'Namespace',
    metadata: { name: namespace, labels: { 'kdr.dev/disposable': 'true' } },
  })
  await waitForValue('the default service account', () =>
    core.readNamespacedServiceAccount({ name: 'default', namespace }).catch(() => null),
  )
  const pod = (name: string) =>
    core.readNamespacedPod({ name, namespace }).catch((error: { readonly code?: number }) => {
      if (error.code === 404) return null
      throw error
    })
  const ready = (name: string) =>
    waitForValue(
      `pod ${name} is ready`,
      async () => {
        const now = await pod(name)
        const isReady = now?.status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True')
        return isReady && now?.metadata?.deletionTimestamp === undefined && now
      },
      { timeout: 240_000 },
    )
  const remove = async (): Promise<void> => {
    await core.deleteNamespace({ name: namespace })
    client.close()
  }
  return { settings, client, apply, pod, ready, remove }
}

interface StatefulSetOptions {
  readonly replicas?: number
  readonly storageClass?: string
  readonly policy?: 'Parallel' | 'OrderedReady'
  readonly image?: string
  readonly memoryLimit?: string
}

/** One container of busybox that runs `script`; labelled app=<name>, named by the headless service <name>-headless. */
export const makeBusyboxStatefulSet = (
  namespace: string,
  name: string,
  script: string,
  options: StatefulSetOptions = {},
): Readonly<Record<string, unknown>> => ({
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: { name, namespace },
  spec: {
    serviceName: `${name}-headless`,
    replicas: options.replicas ?? 1,
    podManagementPolicy: options.policy ?? 'OrderedReady',
    selector: { matchLabels: { app: name } },
    template: {
      metadata: { labels: { app: name } },
      spec: {
        containers: [
          {
            name: 'tools',
            image: options.image ?? 'kdr.local/tools:1',
            command: ['sh', '-c', script],
            ...(options.memoryLimit && { resources: { limits: { memory: options.memoryLimit } } }),
            ports: [{ name: 'echo', containerPort: 7 }],
            // A broker's container has these variables, and every tool that runs in it inherits them.
            env: ['JMX_PORT', 'KAFKA_JMX_OPTS', 'KAFKA_OPTS'].map((variable) => ({ name: variable, value: '9999' })),
            ...(options.storageClass === undefined ? {} : { volumeMounts: [{ name: 'data', mountPath: '/data' }] }),
          },
        ],
      },
    },
    ...(options.storageClass === undefined
      ? {}
      : {
          volumeClaimTemplates: [
            {
              metadata: { name: 'data' },
              spec: {
                accessModes: ['ReadWriteOnce'],
                storageClassName: options.storageClass,
                resources: { requests: { storage: '16Mi' } },
              },
            },
          ],
        }),
  },
})

export const makeService = (
  namespace: string,
  name: string,
  spec: Readonly<Record<string, unknown>>,
): Readonly<Record<string, unknown>> => ({
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name, namespace },
  spec,
})
