// The search for the cluster's clients: unusual addresses, workloads that need care, and a large or failing API server.
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { openKubeClient } from '../../../../../src/adapters/kubernetes/client.ts'
import type { KubeManifest } from '../../../../../src/adapters/kubernetes/objects.ts'
import { parseRoleSelectors } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import { searchKubeApplications } from '../../../../../src/adapters/kubernetes/rebuild/other-applications.ts'
import { judgeApplicationSearch } from '../../../../../src/cli/commands/doctor/applications.ts'
import { wrapText } from '../../../../../src/cli/output/text.ts'
import { listenDuringTest } from '../../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../../helpers/temp-folder.ts'

type Stored = { readonly metadata: { readonly namespace?: string; readonly name: string } }

const makeWorkload = (namespace: string, name: string, value: string, spec: object = {}) => ({
  metadata: { namespace, name },
  spec: {
    replicas: 2,
    template: { metadata: { labels: { app: name } }, spec: { containers: [{ name, env: [{ name: 'A', value }] }] } },
    ...spec,
  },
})
const makeService = (namespace: string, name: string, spec: object = {}) => ({
  metadata: { namespace, name },
  spec: { selector: { app: 'kafka' }, ports: [{ port: 9092 }], ...spec },
})

const BROKERS = makeWorkload('kafka', 'kafka', 'kafka-0.lost.kafka.svc.corp.local:9092', { serviceName: 'lost' })
const SERVICES = [
  makeService('kafka', 'kafka', { clusterIPs: ['10.96.0.7'] }),
  makeService('kafka', 'kafka-0'),
  makeService('shop', 'kafka', { clusterIP: 'None' }),
  makeService('shop', 'loop', { externalName: 'loop.shop.svc.cluster.local' }),
]
const STRIMZI = { kind: 'Kafka', metadata: { name: 'main' }, spec: { kafka: { listeners: [{ port: 9093 }] } } }

/** `fail` returns the status with which the server refuses a request, if it does. */
const search = async (objects: Record<string, readonly Stored[]>, fail = (_: URL): number | false => false) => {
  const all: typeof objects = { statefulsets: [BROKERS], services: SERVICES, ...objects }
  const requests: string[] = []
  const server = createServer(({ url: path = '' }, response) => {
    requests.push(path)
    const url = new URL(path, 'http://api')
    const [, namespace, resource = '', name] =
      /\/v\d(?:\/namespaces\/([^/]+))?\/(\w+)(?:\/(.+))?$/.exec(url.pathname) ?? []
    const items = (all[resource] ?? []).filter(({ metadata }) => !namespace || metadata.namespace === namespace)
    const from = Number(url.searchParams.get('continue'))
    const to = from + Number(url.searchParams.get('limit'))
    const body = name
      ? items.find(({ metadata }) => metadata.name === name)
      : { items: items.slice(from, to), metadata: { continue: to < items.length ? String(to) : '' } }
    response
      .writeHead(fail(url) || (body ? 200 : 404), { 'content-type': 'application/json' })
      .end(JSON.stringify(body ?? {}))
  })
  const cluster = { server: `http://127.0.0.1:${await listenDuringTest(server)}`, 'insecure-skip-tls-verify': true }
  const kubeconfig = join(createTestFolder('search'), 'config')
  const [users, contexts] = [
    [{ name: 'u', user: { token: 't' } }],
    [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
  ]
  writeFileSync(kubeconfig, JSON.stringify({ clusters: [{ name: 'c', cluster }], users, contexts }))
  const client = openKubeClient({ kubeconfig, context: 'c', namespace: 'kafka', env: {} })
  onTestFinished(client.close)
  const readDeclared = async () => [STRIMZI as unknown as KubeManifest]
  const result = await searchKubeApplications(
    { client, selectors: parseRoleSelectors({}), readDeclared },
    ['kafka'],
    [],
    NO_ABORT,
  )
  return { ...result, requests }
}

it.each([
  ['shop', 'kafka:9092', false],
  ['shop', 'kafka.kafka:9092', true],
  ['shop', 'kafka-0.kafka:9092', false],
  ['mail', 'kafka-0.kafka:9092', true],
  ['shop', 'kafka.shop.svc:9092', false],
  ['shop', 'kafka-1.lost:9092', false],
  ['shop', 'SSL://kafka-1.lost.kafka:9092', true],
  ['shop', 'main-kafka-bootstrap.kafka.svc:9093', true],
  ['shop', 'kafka.kafka.svc.corp.local.:9092', true],
  ['shop', 'kafka.kafka.svc.standby.local:9092', false],
  ['shop', '10.96.0.7:9092', true],
  ['shop', 'loop:9092', false],
  ['shop', 'org.apache.kafka', false],
])('decides whether a pod of %s reaches the cluster at %s', async (namespace, address, expected) => {
  const { applications } = await search({ deployments: [makeWorkload(namespace, 'app', address)] })
  expect(applications.length > 0).toBe(expected)
})

it('prints no scale-down that would delete volume claims, and keeps the command on one line', async () => {
  const spec = { persistentVolumeClaimRetentionPolicy: { whenScaled: 'Delete' }, volumeClaimTemplates: [{}] }
  const found = await search({
    deployments: [makeWorkload('shop', 'cart', 'kafka.kafka:9092')],
    statefulsets: [BROKERS, makeWorkload('shop', 'ledger', 'kafka.kafka:9092', spec)],
  })
  expect(found.applications).toMatchObject([
    { cautions: [], start: expect.stringMatching(/scale deployment\/cart --replicas=2$/) },
    {
      cautions: [expect.stringContaining('volume claims')],
      stop: expect.stringMatching(/Retain.* && kubectl .* --replicas=0$/),
    },
  ])
  for (const { stop } of found.applications) {
    expect(wrapText(`stop it, by hand: ${stop}`, 40)).toContain(stop)
    expect(judgeApplicationSearch(found)).toMatchObject({ result: 'FAIL', fix: expect.stringContaining(`\n${stop}`) })
  }
})

const MANY = Array.from({ length: 3000 }, (_, at) =>
  makeWorkload(`team-${at % 300}`, `app-${at}`, at % 1000 === 0 ? 'kafka.kafka:9092' : `db-${at}.team:5432`),
)

it('searches thousands of workloads with few requests', async () => {
  const { applications, unsearched, requests } = await search({ deployments: MANY })
  expect([applications.length, unsearched]).toEqual([3, []])
  expect(requests.length).toBeLessThan(20)
})

it('keeps what a list has shown before it failed, and does not call the search complete', async () => {
  const found = await search({ deployments: MANY }, (url) => url.searchParams.get('continue') === '1500' && 500)
  expect(found.applications).toHaveLength(2)
  expect(found.unsearched).toEqual([expect.stringMatching(/^deployments in all namespaces \(cannot list deployments/)])
  expect(judgeApplicationSearch({ ...found, applications: [] }).result).toBe('UNKNOWN')
})

it('names the namespaces that refuse, and asks each of them only twice', async () => {
  const namespaces = ['kafka', 'team-0', 'team-1', 'team-2'].map((name) => ({ metadata: { name } }))
  const { applications, unsearched, requests } = await search(
    { namespaces, deployments: MANY },
    ({ pathname }) => !/\/namespaces($|\/(kafka|team-0)\/)/.test(pathname) && 403,
  )
  expect(applications.map(({ name }) => name)).toEqual(['team-0/deployment/app-0'])
  expect(unsearched).toEqual(['namespaces team-1, team-2 (not allowed)'])
  expect(requests.filter((path) => path.includes('/team-1/'))).toHaveLength(2)
})
