// What kdr reads of Strimzi's nodes and operator from the API server, where a wrong answer would lead to a wrong action.
import { afterEach, beforeEach, expect, it } from 'vitest'
import { openKubernetes } from '../../../../../src/adapters/kubernetes/open-kubernetes.ts'
import { writesMetadataWhenIdle } from '../../../../../src/adapters/kubernetes/strimzi/hang-probe.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { type StoredKubeObject, startObjectServer } from '../../../../helpers/object-server.ts'

const LABELS = { 'strimzi.io/kind': 'Kafka', 'strimzi.io/cluster': 'main', 'strimzi.io/name': 'main-kafka' }

let server: Awaited<ReturnType<typeof startObjectServer>>

const put = (kind: string, name: string, rest: StoredKubeObject = {}) => {
  const metadata = { name, uid: name, namespace: 'kafka', labels: LABELS }
  server.objects.set(`${kind} ${name}`, { kind, metadata, ...rest })
}
const putClaim = (volume: number, phase: string) =>
  put('PersistentVolumeClaim', `data-${volume}-main-quorum-3`, { spec: {}, status: { phase } })
const putOperator = (name: string, replicas: number) => {
  const template = { metadata: { labels: { 'strimzi.io/kind': 'cluster-operator' } }, spec: { containers: [] } }
  put('Deployment', name, { spec: { replicas, selector: {}, template }, status: { readyReplicas: replicas } })
}
const openPlatform = () => {
  const { kubeconfig } = server
  return openKubernetes({
    kubeconfig,
    context: null,
    env: {},
    cluster: 'c',
    namespace: 'kafka',
    selectors: {},
  })
}
const readController = async () => (await openPlatform().members(NO_ABORT))[0]

beforeEach(async () => {
  server = await startObjectServer(() => {})
  const volumes = [0, 1].map((id) => ({ id, type: 'persistent-claim' }))
  put('Namespace', 'kafka')
  put('Kafka', 'main')
  put('KafkaNodePool', 'quorum', { spec: { roles: ['controller'], storage: { volumes } }, status: { nodeIds: [3] } })
  for (const { id } of volumes) putClaim(id, 'Bound')
})
afterEach(() => server.close())

it.each([
  [0, [false, undefined]],
  [1, [undefined, undefined]],
])(
  'determines whether a controller with several disks (JBOD) has lost its metadata log when volume %i is lost',
  async (volume, metadata) => {
    putClaim(volume, 'Lost')
    expect((await readController())?.volumes.map((each) => each.metadata)).toEqual(metadata)
  },
)

it.each([
  ['is deleted', 'node2', 'Stranded'],
  ['has come back', 'node1', 'Bound'],
])('replaces a local volume only if its Kubernetes node is gone: the node %s', async (_, kubeNode, phase) => {
  const claim = 'data-0-main-quorum-3'
  const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: ['node1'] }]
  put('PersistentVolume', 'disk', {
    spec: { nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } } },
  })
  put('PersistentVolumeClaim', claim, { spec: { volumeName: 'disk' }, status: { phase: 'Bound' } })
  put('Node', kubeNode)
  expect((await readController())?.volumes.map(({ backing }) => backing?.phase)).toEqual([phase, 'Bound'])
  await openPlatform().replaceVolumes?.('main-quorum-3', [claim], NO_ABORT)
  const deleted = phase === 'Stranded' ? [`DELETE PersistentVolumeClaim ${claim}`] : []
  expect(server.requests.filter((each) => each.startsWith('DELETE'))).toEqual(deleted)
  expect(server.objects.has(`PersistentVolumeClaim ${claim}`)).toBe(true)
})

it("kdr ignores a Strimzi operator that is scaled to 0 if another one runs, and reports the operator's state as unknown if two run", async () => {
  putOperator('old', 0)
  putOperator('new', 1)
  const by = 'Deployment new in namespace kafka'
  expect((await readController())?.operator?.isRunning).toMatchObject({ value: true, by })
  putOperator('old', 1)
  expect((await readController())?.operator?.isRunning.known).toBe(false)
})

it.each([
  [undefined, true],
  [0, false],
  ['60000', false],
])(
  'decides whether a metadata log without new records suggests a hang, given metadata.max.idle.interval.ms=%s: %s',
  (interval, isSign) => {
    const spec = { kafka: { config: { 'metadata.max.idle.interval.ms': interval } } }
    const kafka = { apiVersion: 'kafka.strimzi.io/v1', kind: 'Kafka', metadata: { name: 'main' }, spec }
    expect(writesMetadataWhenIdle({ kafka })).toBe(isSign)
  },
)
