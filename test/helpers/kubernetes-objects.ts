// Objects as the API server sends them, reduced to the fields that kdr reads.
import type { V1ContainerStatus, V1Node, V1PersistentVolumeClaim, V1Pod, V1StatefulSet } from '@kubernetes/client-node'
import type { KubeSnapshot } from '../../src/adapters/kubernetes/read/snapshot.ts'
import { known } from '../../src/model/known.ts'

export const STARTED_AT = new Date('2026-01-15T03:00:00Z')

type Labels = Record<string, string>

interface PodOverrides {
  readonly name?: string
  readonly labels?: Labels
  readonly phase?: string
  readonly node?: string
  readonly ready?: boolean
  readonly status?: Partial<V1ContainerStatus>
}

const RUNNING_STATUS: Partial<V1ContainerStatus> = {
  state: { running: { startedAt: STARTED_AT } },
  containerID: 'containerd://0123456789abcdef',
}

/** Pod `kafka-2` of StatefulSet `kafka`, running on node1 by default. */
export const makePod = ({
  name = 'kafka-2',
  labels = { app: 'kafka' },
  phase = 'Running',
  node = 'node1',
  ready = true,
  status = RUNNING_STATUS,
}: PodOverrides = {}): V1Pod => ({
  metadata: {
    name,
    labels,
    uid: `uid-of-${name}`,
    ownerReferences: [
      { apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'kafka', uid: 'uid-of-set', controller: true },
    ],
  },
  spec: {
    ...(node === '' ? {} : { nodeName: node }),
    containers: [{ name: 'kafka', volumeMounts: [{ name: 'data', mountPath: '/data' }] }],
    volumes: [{ name: 'data', persistentVolumeClaim: { claimName: `data-${name}` } }],
  },
  status: {
    phase,
    conditions: [{ type: 'Ready', status: ready ? 'True' : 'False' }],
    containerStatuses: [{ name: 'kafka', image: '', imageID: '', ready, restartCount: 0, ...status }],
  },
})

export const makeStatefulSet = (
  spec: Partial<NonNullable<V1StatefulSet['spec']>> = {},
  labels: Labels = { app: 'kafka' },
): V1StatefulSet => ({
  metadata: { name: 'kafka', uid: 'uid-of-set', generation: 42 },
  spec: {
    replicas: 3,
    serviceName: 'kafka-headless',
    selector: { matchLabels: labels },
    template: {
      metadata: { labels },
      spec: { containers: [{ name: 'kafka', volumeMounts: [{ name: 'data', mountPath: '/data' }] }] },
    },
    volumeClaimTemplates: [{ metadata: { name: 'data' } }],
    ...spec,
  },
})

export const makeVolumeClaim = (name: string, phase = 'Bound'): V1PersistentVolumeClaim => ({
  metadata: { name, uid: `uid-of-${name}` },
  spec: {
    volumeName: phase === 'Bound' || phase === 'Lost' ? `pv-of-${name}` : undefined,
    storageClassName: 'fast',
  } as NonNullable<V1PersistentVolumeClaim['spec']>,
  status: { phase },
})

export const makeKubernetesNode = (name: string, ready: 'True' | 'False' | 'Unknown' = 'True'): V1Node => ({
  metadata: { name, labels: { 'kubernetes.io/hostname': name } },
  spec: {},
  status: {
    conditions: [
      {
        type: 'Ready',
        status: ready,
        lastTransitionTime: STARTED_AT,
        message: ready === 'Unknown' ? 'Kubelet stopped posting node status.' : 'kubelet is posting ready status',
      },
    ],
  },
})

export const makeSnapshot = (
  overrides: Partial<{ [K in keyof KubeSnapshot]: KubeSnapshot[K] }> = {},
): KubeSnapshot => ({
  pods: [],
  statefulSets: known([], 'StatefulSets'),
  deployments: known([], 'Deployments'),
  claims: known([], 'PersistentVolumeClaims'),
  volumes: known([], 'PersistentVolumes'),
  nodes: known([makeKubernetesNode('node1'), makeKubernetesNode('node2'), makeKubernetesNode('node3')], 'Nodes'),
  budgets: known([], 'PodDisruptionBudgets'),
  ...overrides,
})
