// An abandoned rebuild on Kubernetes. `billing` has survived the loss, and the rebuild must create `shop` again.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { V1DeploymentList } from '@kubernetes/client-node'
import { afterAll, beforeAll } from 'vitest'
import { sumBy } from '../../src/collections.ts'
import { KUBECONFIG, kubectl } from '../kubernetes/harness.ts'
import { makeService } from '../kubernetes/test-namespace.ts'
import { makeAuthorizingNodeEnv, testAbandonedRebuilds } from '../lab/abandon.suite.ts'
import { openConfiguredCluster } from '../lab/from-nothing.ts'
import { waitUntil } from '../real/waiting.ts'

const NAMESPACE = 'kdr-test-abandon'
const cluster = openConfiguredCluster({ kubernetes: { namespace: NAMESPACE } }, { KUBECONFIG })
const inNamespace = (...args: readonly string[]) => kubectl('-n', NAMESPACE, ...args)

const makeWorkload = (kind: string, name: string, container: object, spec: object) => ({
  apiVersion: 'apps/v1',
  kind,
  metadata: { name },
  spec: {
    ...spec,
    selector: { matchLabels: { app: name } },
    template: {
      metadata: { labels: { app: name } },
      spec: {
        enableServiceLinks: false,
        terminationGracePeriodSeconds: 1,
        securityContext: { runAsUser: 0 },
        containers: [{ name, imagePullPolicy: 'Never', resources: { requests: { cpu: '200m' } }, ...container }],
      },
    },
  },
})

const BROKER_ENV = makeAuthorizingNodeEnv(`kafka-0.kafka.${NAMESPACE}.svc.cluster.local`)
const BROKER = {
  image: 'kdr.local/kafka:4.4.0',
  env: Object.entries(BROKER_ENV).map(([name, value]) => ({ name, value })),
  volumeMounts: [{ name: 'data', mountPath: BROKER_ENV.KAFKA_LOG_DIRS }],
}
const CLAIM = {
  metadata: { name: 'data' },
  spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
}
const APPLICATION = { image: 'kdr.local/tools:1', env: [{ name: 'BROKERS', value: 'kafka:9092' }] }

beforeAll(async () => {
  const items = [
    makeService(NAMESPACE, 'kafka', {
      clusterIP: 'None',
      publishNotReadyAddresses: true,
      selector: { app: 'kafka' },
      ports: [{ port: 9092 }],
    }),
    makeWorkload('StatefulSet', 'kafka', BROKER, { serviceName: 'kafka', replicas: 1, volumeClaimTemplates: [CLAIM] }),
    makeWorkload('Deployment', 'billing', APPLICATION, { replicas: 2 }),
    makeWorkload('Deployment', 'shop', APPLICATION, { replicas: 1 }),
  ]
  const file = join(cluster.home, 'kafka.json')
  writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
  cluster.useDeployment(file)
  kubectl('create', 'namespace', NAMESPACE)
  inNamespace('apply', '-f', file)
  for (const name of ['billing', 'shop']) inNamespace('rollout', 'status', 'deployment', name)
  const hasStarted = () => inNamespace('logs', 'kafka-0').includes('Kafka Server started')
  await waitUntil('the broker has started', hasStarted, 300_000)
})
afterAll(async () => {
  kubectl('delete', 'namespace', NAMESPACE, '--wait=false', '--ignore-not-found')
  await cluster.clear()
})

testAbandonedRebuilds({
  cluster,
  runInBroker: async (script) => inNamespace('exec', 'kafka-0', '--', 'bash', '-c', script),
  lose: () => {
    inNamespace('delete', 'statefulset/kafka', 'pvc/data-kafka-0', 'deployment/shop')
    return waitUntil('the volume is gone', () => !kubectl('get', 'pv').includes(`${NAMESPACE}/`), 180_000)
  },
  describeApplications: async () => {
    const { items } = JSON.parse(inNamespace('get', 'deployments', '-o', 'json')) as V1DeploymentList
    return {
      running: sumBy(items, ({ status }) => status?.readyReplicas ?? 0),
      scales: items.map(({ metadata, spec }) => [spec?.replicas, metadata?.annotations?.['kdr.dev/replicas']]),
    }
  },
})
