// A complete loss beside an application whose scale-down deletes its volume claims, and then with the namespace gone.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { KUBECONFIG, kubectl } from '../kubernetes/harness.ts'
import { makeService } from '../kubernetes/test-namespace.ts'
import {
  LOSS_GRANTS,
  makeSingleNodeEnv,
  openConfiguredCluster,
  READ_RECORD_SCRIPT,
  WRITE_RECORD_SCRIPT,
} from '../lab/from-nothing.ts'
import { waitForValue } from '../real/waiting.ts'

const NAMESPACE = 'kdr-test-from-nothing'
const { home, run, useDeployment, clear } = openConfiguredCluster(
  { kubernetes: { namespace: NAMESPACE } },
  { KUBECONFIG },
)
const inNamespace = (...args: readonly string[]) => kubectl('-n', NAMESPACE, ...args)
const runInPod = (pod: string, script: string) =>
  inNamespace('exec', pod, '--', pod === 'kafka-0' ? 'bash' : 'sh', '-c', script)

const makeStatefulSet = (
  name: string,
  image: string,
  variables: Readonly<Record<string, string>>,
  whenScaled = 'Retain',
) => ({
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: { name },
  spec: {
    serviceName: name,
    ...(name === 'kafka' && { replicas: 1 }),
    selector: { matchLabels: { app: name } },
    persistentVolumeClaimRetentionPolicy: { whenScaled },
    volumeClaimTemplates: [
      {
        metadata: { name: 'data' },
        spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
      },
    ],
    template: {
      metadata: { labels: { app: name } },
      spec: {
        enableServiceLinks: false,
        terminationGracePeriodSeconds: 1,
        securityContext: { runAsUser: 0 },
        containers: [
          {
            name,
            image: `kdr.local/${image}`,
            imagePullPolicy: 'Never',
            resources: { requests: { cpu: '200m' } },
            env: Object.entries(variables).map(([key, value]) => ({ name: key, value })),
            volumeMounts: [{ name: 'data', mountPath: variables['KAFKA_LOG_DIRS'] ?? '/data' }],
          },
        ],
      },
    },
  },
})

const waitForVolumesGone = (claim: string) =>
  waitForValue('the volumes are gone', async () => !kubectl('get', 'pv').includes(`${NAMESPACE}/${claim}`), {
    timeout: 180_000,
  })

beforeAll(async () => {
  const items = [
    makeService(NAMESPACE, 'kafka', {
      clusterIP: 'None',
      publishNotReadyAddresses: true,
      selector: { app: 'kafka' },
      ports: [{ port: 9092 }],
    }),
    makeStatefulSet('kafka', 'kafka:4.4.0', makeSingleNodeEnv(`kafka-0.kafka.${NAMESPACE}.svc.cluster.local`)),
    makeStatefulSet('ledger', 'tools:1', { BROKERS: 'kafka:9092' }, 'Delete'),
    makeStatefulSet('redis', 'tools:1', {}),
  ]
  const file = join(home, 'kafka.json')
  writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
  useDeployment(file)
  kubectl('create', 'namespace', NAMESPACE)
  inNamespace('apply', '-f', file)
  inNamespace('rollout', 'status', 'statefulset')
  await waitForValue('the broker', async () => inNamespace('logs', 'kafka-0').includes('Kafka Server started'), {
    timeout: 300_000,
  })
  runInPod('kafka-0', WRITE_RECORD_SCRIPT)
  runInPod('ledger-0', 'echo kept > /data/file')
  await run(0, 'backup', 'create')
})
afterAll(async () => {
  kubectl('delete', 'namespace', NAMESPACE, '--wait=false', '--ignore-not-found')
  await clear()
})

it("kdr refuses a rebuild that would delete an application's volume, and prints a kubectl patch after which the rebuild keeps the volume", async () => {
  expect(await run(0, 'doctor')).toMatch(
    /statefulset\/ledger deletes its volume claims.*could not be recovered as planned/,
  )
  inNamespace('delete', 'statefulset/kafka', 'pvc/data-kafka-0')
  await waitForVolumesGone('data-kafka-0')
  const refusal = await run(5, 'recover', 'complete-loss', ...LOSS_GRANTS)
  const [, command = '', patch = ''] =
    /kubectl (-n \S+ --context \S+ patch statefulset ledger -p) '(.*?)'/.exec(refusal) ?? []
  kubectl(...command.split(' '), patch)
  await run(0, 'recover', 'complete-loss', ...LOSS_GRANTS)
  expect(runInPod('ledger-0', 'cat /data/file')).toBe('kept')
})

it('recreates a deleted namespace, and starts every workload of the deployment files', async () => {
  kubectl('delete', 'namespace', NAMESPACE)
  await waitForVolumesGone('')
  expect(await run(0, 'recover', 'complete-loss', '--dry-run')).toContain(`Namespace ${NAMESPACE}`)
  expect(kubectl('get', 'namespace', NAMESPACE, '--ignore-not-found')).toBe('')
  const output = await run(0, 'recover', 'complete-loss', ...LOSS_GRANTS)
  expect(output).toContain('1 of 1 application ready and healthy')
  expect(output).not.toMatch(/NOT BACK|STILL DOWN/)
  expect(inNamespace('get', 'statefulsets', '-o', 'jsonpath={.items[*].status.readyReplicas}')).toBe('1 1 1')
  expect(runInPod('kafka-0', READ_RECORD_SCRIPT)).toContain('kept')
})

it("a rebuild moves a volume's data aside if that data is older than the backup, and restores the backup", async () => {
  // The rebuild has created it from its file again, with `whenScaled: Delete`.
  const retain = { spec: { persistentVolumeClaimRetentionPolicy: { whenScaled: 'Retain' } } }
  inNamespace('patch', 'statefulset/ledger', '-p', JSON.stringify(retain))
  const segment = '/var/lib/kafka/data/orders-0/00000000000000000000.log'
  runInPod('kafka-0', `cat ${segment} > /tmp/old && ${WRITE_RECORD_SCRIPT}`)
  await run(0, 'backup', 'create')
  runInPod('kafka-0', `cat /tmp/old > ${segment}`)
  inNamespace('scale', 'statefulset/kafka', '--replicas=0')
  inNamespace('wait', '--for=delete', 'pod/kafka-0', '--timeout=3m')
  expect(await run(0, 'recover', 'complete-loss', ...LOSS_GRANTS)).toContain('the disks lack 1 record of orders')
  expect(runInPod('kafka-0', READ_RECORD_SCRIPT.replace('--offset 0', '--offset 1'))).toContain('kept')
  expect(runInPod('kafka-0', 'ls /var/lib/kafka/data/__cluster_metadata-998*/kept-1')).toContain('orders-0')
})
