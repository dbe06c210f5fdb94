// Where the new volumes of a stopped workload may be created.
import type { V1Affinity, V1PersistentVolumeClaim } from '@kubernetes/client-node'
import { expect, it } from 'vitest'
import { buildNewVolumeAffinity } from '../../../../../src/adapters/kubernetes/disks/affinity.ts'
import { known } from '../../../../../src/model/known.ts'
import { makeSnapshot, makeStatefulSet, makeVolumeClaim } from '../../../../helpers/kubernetes-objects.ts'

const HOST = 'kubernetes.io/hostname'
const labels = { app: 'kafka' }
const container = { name: 'kafka', volumeMounts: [{ name: 'data', mountPath: '/data' }] }
const selected = (name: string, node: string): V1PersistentVolumeClaim => ({
  ...makeVolumeClaim(name),
  metadata: { name, annotations: { 'volume.kubernetes.io/selected-node': node } },
})
const onNode1 = { nodeSelectorTerms: [{ matchExpressions: [{ key: HOST, operator: 'In', values: ['node1'] }] }] }
const SNAPSHOT = makeSnapshot({
  claims: known(
    [
      makeVolumeClaim('data-kafka-0'),
      selected('data-kafka-1', 'node2'),
      makeVolumeClaim('data-kafka-2', 'Pending'),
      selected('data-other-0', 'node3'),
    ],
    'test',
  ),
  volumes: known([{ metadata: { name: 'pv-of-data-kafka-0' }, spec: { nodeAffinity: { required: onNode1 } } }], 'test'),
})
const AWAY = { key: HOST, operator: 'NotIn', values: ['node1', 'node2'] }

const build = (name: string, affinity: V1Affinity) => {
  const statefulSet = makeStatefulSet({
    template: { metadata: { labels }, spec: { containers: [container], affinity } },
  })
  const entry = { name, roles: [], pod: null, container, statefulSet, deployment: null, absent: null }
  return buildNewVolumeAffinity(entry, SNAPSHOT)
}

it('keeps a new volume off Kubernetes nodes where pod anti-affinity would block its pod', () => {
  const pool = { key: 'pool', operator: 'In', values: ['kafka'] }
  const affinity = build('kafka-2', {
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchExpressions: [pool] }] },
    },
    podAntiAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: HOST, labelSelector: { matchLabels: labels } }],
    },
  })
  expect(affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution).toEqual({
    nodeSelectorTerms: [{ matchExpressions: [pool, AWAY] }],
  })
})

it('keeps a new volume off Kubernetes nodes that pod anti-affinity blocks, also for a Strimzi node pool', () => {
  const name = 'kafka-2'
  const terms = [{ topologyKey: HOST, labelSelector: { matchLabels: labels } }]
  const spec = {
    containers: [container],
    volumes: [{ name: 'data', persistentVolumeClaim: { claimName: `data-${name}` } }],
    affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: terms } },
  }
  const pool = { setName: 'kafka', labels, kafka: undefined, pool: undefined, podSet: undefined }
  const strimzi = { ...pool, name, listing: 'saved' as const, template: { metadata: { labels }, spec } }
  const entry = { name, roles: [], pod: null, container, statefulSet: null, deployment: null, absent: null, strimzi }
  expect(buildNewVolumeAffinity(entry, SNAPSHOT)?.nodeAffinity).toMatchObject({
    requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{ matchExpressions: [AWAY] }] },
  })
})

it("a new volume prefers, but does not require, a Kubernetes node that has no other broker's volume if the pod has no anti-affinity", () => {
  expect(build('kafka-2', {})?.nodeAffinity).toEqual({
    preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference: { matchExpressions: [AWAY] } }],
  })
})

it('kdr adds no node affinity to a pod whose volume claims already have volumes', () => {
  expect(build('kafka-1', {})).toBeUndefined()
})
