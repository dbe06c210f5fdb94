// What kdr readiness install prints for namespaces with policies, for several clusters, and for jobs with secrets. A
// server of this test stands for the API server.
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import type { V1CronJob } from '@kubernetes/client-node'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { parseAllDocuments } from 'yaml'
import { createKdrRunner } from '../../../../../helpers/kdr.ts'
import { listenOnLoopback } from '../../../../../helpers/local-server.ts'

const QUOTAS = { items: [{ spec: { hard: { 'limits.cpu': '8' } } }] }
const BROKER = {
  metadata: { name: 'kafka-0', labels: { app: 'kafka' } },
  spec: { containers: [{ name: 'kafka' }, { name: 'istio-proxy' }] },
}
/** By the path below /api/v1/namespaces/. Everything else is forbidden. */
const ANSWERS: Readonly<Record<string, object>> = {
  strict: { metadata: { annotations: { 'openshift.io/sa.scc.uid-range': '1000650000/10000' } } },
  'strict/resourcequotas': QUOTAS,
  'strict/pods': { items: [BROKER] },
  'shared/pods': { items: [{ ...BROKER, spec: { containers: [{ name: 'kafka' }] } }] },
  'shared/resourcequotas': QUOTAS,
  'shared/limitranges': { items: [{ spec: { limits: [{ type: 'Container', default: { cpu: '2' } }] } }] },
}

const server = createServer((request, response) => {
  const answer = ANSWERS[(request.url ?? '').replace('/api/v1/namespaces/', '').replace(/\?.*/, '')]
  const code = request.url?.includes('/expired') ? 401 : 403
  response.writeHead(answer === undefined ? code : 200, { 'content-type': 'application/json' })
  response.end(JSON.stringify(answer ?? { kind: 'Status', code, message: 'forbidden' }))
})
const kdr = createKdrRunner()

beforeAll(async () => {
  const port = await listenOnLoopback(server)
  const cluster = {
    server: `http://127.0.0.1:${port}`,
    'insecure-skip-tls-verify': true,
  }
  const kubeconfig = {
    'current-context': 'c',
    clusters: [{ name: 'c', cluster }],
    users: [{ name: 'u', user: { token: 't' } }],
    contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
  }
  writeFileSync(join(kdr.home, 'kube'), JSON.stringify(kubeconfig))
  const inNamespace = (namespace: string, file = 'kube') => ({
    platform: { kubernetes: { namespace, kubeconfig: file } },
  })
  const sasl = { mechanism: 'plain', username: 'kdr', password: { env: 'KAFKA_PASSWORD' } }
  const clusters = {
    strict: inNamespace('strict'),
    expired: inNamespace('expired'),
    first: inNamespace('shared'),
    second: inNamespace('shared'),
    away: inNamespace('shared', 'missing'),
    managed: { kafka: { bootstrap: ['127.0.0.1:1'], sasl }, backup: { store: 's3://backups' } },
  }
  writeFileSync(join(kdr.home, 'kdr.yaml'), JSON.stringify({ backup: { store: '/backups' }, clusters }))
})
afterAll(() => {
  server.close()
  kdr.remove()
})

const print = async (cluster: string, ...flags: readonly string[]) => {
  const { code, out, err } = await kdr(['readiness', 'install', '--cluster', cluster, ...flags])
  expect(code, err).toBe(0)
  const objects = parseAllDocuments(out).map((document): V1CronJob => document.toJS())
  const job = objects.find(({ kind }) => kind === 'CronJob')?.spec?.jobTemplate.spec
  const names = objects.map(({ kind, metadata }) => `${kind}/${metadata?.name}`)
  return { out, err, names, job, pod: job?.template.spec, metadata: job?.template.metadata }
}

it("the scheduled backup pods are adapted to OpenShift's user ids, to a resource quota and to the service mesh of the brokers", async () => {
  const { out, pod, metadata } = await print('strict')
  expect(out).not.toMatch(/runAsUser|runAsGroup|fsGroup|sidecar.istio.io\/inject/)
  expect(pod?.containers[0]?.resources?.limits).toEqual({ cpu: '1', memory: '1Gi' })
  expect(metadata?.annotations).toMatchObject({ 'sidecar.istio.io/nativeSidecar': 'true' })
})

it('kdr readiness install warns if it cannot read the policies of the namespace, and takes the pod settings from the flags', async () => {
  const { err, job, pod } = await print('away', '--run-as', '1234', '--cpu-limit', '500m', '--job-timeout', '48h')
  expect(err).toContain('kdr cannot see the policies of away')
  expect(job?.activeDeadlineSeconds).toBe(48 * 3600)
  expect(pod).toMatchObject({
    securityContext: { fsGroup: 1234 },
    containers: [{ resources: { limits: { cpu: '500m' } } }],
  })
})

it('kdr readiness install prints nothing and exits 7 if the Kubernetes login has expired', async () => {
  const { code, out, err } = await kdr(['readiness', 'install', '--cluster', 'expired'])
  expect([code, out]).toEqual([7, ''])
  expect(err).toContain('kdr cannot see the policies of expired')
})

it('the scheduled jobs of a second cluster in the same namespace get their own object names, and share only the service account and its role', async () => {
  const [first, second] = await Promise.all([print('first'), print('second')])
  expect(first.names).toEqual(
    expect.arrayContaining(['CronJob/kdr-backup', 'CronJob/kdr-survey', 'Deployment/kdr-metrics']),
  )
  expect(second.names.filter((name) => first.names.includes(name))).toEqual(
    ['ServiceAccount', 'Role', 'RoleBinding'].map((kind) => `${kind}/kdr-backup`),
  )
  expect(second.out).toContain('cronjob=~"kdr-second-backup|kdr-second-backup-full"')
  expect(second.out).toContain('cluster: second')
  expect(first.out).toMatch(/k8s-sidecar-target-directory: shared-kdr\ndata:\n +kdr\.json:/)
  expect(second.out).toContain('k8s-sidecar-target-directory: shared-kdr-second')
  expect(second.pod?.volumes).toContainEqual({
    name: 'backups',
    persistentVolumeClaim: { claimName: 'kdr-second-backups' },
  })
  // The LimitRange of this namespace sets the CPU limit.
  expect(first.pod?.containers[0]?.resources?.limits).toEqual({ memory: '1Gi' })
  expect(first.pod?.securityContext?.runAsUser).toBe(10001)
  expect(first.metadata?.labels).toMatchObject({ 'sidecar.istio.io/inject': 'false' })
  expect(first.job?.activeDeadlineSeconds).toBe(24 * 3600)
})

it('kdr readiness install names the environment variables that its cron jobs need, but does not print their values', async () => {
  const env = { KAFKA_PASSWORD: 'hunter2', HTTPS_PROXY: 'http://kdr:hunter3@127.0.0.1:1' }
  const { out, err } = await kdr(['readiness', 'install', 'schedule', '--cluster', 'managed', '--for', 'cron'], env)
  expect(out).toContain('the jobs fail without KAFKA_PASSWORD, HTTPS_PROXY.')
  expect(out).toMatch(/^\* \* \* \* \* set -a; \. \/etc\/kdr\/managed\.env; .* assess --save --quiet > \/dev\/null$/m)
  expect(out + err).not.toContain('hunter')
})
