// The search for the cluster's clients in all namespaces, on a real API server, with small pods instead of Kafka.
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { KubernetesObject } from '@kubernetes/client-node'
import { afterAll, assert, beforeAll, expect, it } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { createSandbox, type KdrSandbox } from '../real/harness.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { applyYaml, deleteYaml, readShippedManifest, writeAccountKubeconfig } from './service-accounts.ts'
import { makeBusyboxStatefulSet, makeService, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const [KAFKA, SHOP] = ['kdr-test-apps', 'kdr-test-apps-shop']
const ADDRESS = `bootstrap.${KAFKA}:9092`
const IDLE_SCRIPT = 'trap exit TERM; while :; do sleep 1; done'
const RECOVERY_ROLE = readShippedManifest('rbac-recovery.yaml', KAFKA)
const SEARCH_ROLE = readShippedManifest('rbac-find-applications.yaml', KAFKA)

const BROKERS = makeBusyboxStatefulSet(KAFKA, 'kafka', IDLE_SCRIPT)
const PORTS = [{ name: 'kafka', port: 9092 }]
const BOOTSTRAP = makeService(KAFKA, 'bootstrap', { selector: { app: 'kafka' }, ports: PORTS })

const withAddress = (value: string) => ({ env: [{ name: 'KAFKA', value }] })

/** Its pods stay Pending, unless `more` lifts the node selector. */
const makeTemplate = (name: string, container: object, more: object = {}) => ({
  metadata: { labels: { app: name } },
  spec: {
    terminationGracePeriodSeconds: 1,
    nodeSelector: { nowhere: 'true' },
    containers: [{ name, image: 'kdr.local/tools:1', command: ['sh', '-c', IDLE_SCRIPT], ...container }],
    ...more,
  },
})

const makeWorkload = (
  name: string,
  container: object,
  { namespace = SHOP, kind = 'Deployment', labels = {} } = {},
) => ({
  apiVersion: 'apps/v1',
  kind,
  metadata: { name, namespace, labels },
  spec: { selector: { matchLabels: { app: name } }, template: makeTemplate(name, container) },
})

const makePod = (name: string, container: object, more: object = {}) => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name, namespace: SHOP },
  spec: makeTemplate(name, container, { nodeSelector: {}, ...more }).spec,
})

const JOB_SPEC = { template: makeTemplate('job', withAddress(ADDRESS), { restartPolicy: 'Never' }) }
const makeBatch = (kind: string, name: string, spec: object) => ({
  apiVersion: 'batch/v1',
  kind,
  metadata: { name, namespace: SHOP },
  spec,
})

const IN_SHOP = [
  'cronjob/nightly',
  'daemonset/shipper',
  'deployment/by-alias',
  'deployment/by-argument',
  'deployment/by-file',
  'deployment/by-host',
  'deployment/by-variable',
  'job/once',
  'pod/bare',
].map((name) => `${SHOP}/${name}`)

let own: TestNamespace
let shop: TestNamespace
let sandbox: KdrSandbox
let account: { readonly kubeconfig: string; readonly context: null }
const opened: { close(): Promise<void> }[] = []

const open = (settings: object = {}) => {
  const platform = openKubernetes({ ...own.settings, ...settings })
  opened.push(platform)
  const { rebuild, builder } = platform
  assert(rebuild?.others !== undefined && builder !== null)
  const { others } = rebuild
  const list = (...named: readonly string[]) => rebuild.applications(named, newDeadline())
  const search = async (...named: readonly string[]) =>
    others.search(
      (await list(...named)).map(({ name }) => name),
      newDeadline(),
    )
  const searchNames = async (...named: readonly string[]) =>
    (await search(...named)).applications.map(({ name }) => name)
  return { ...others, ...builder, list, search, searchNames }
}

beforeAll(async () => {
  sandbox = createSandbox()
  own = await openTestNamespace(KAFKA, {})
  shop = await openTestNamespace(SHOP, {})
  const kdrLabels = { 'app.kubernetes.io/name': 'kdr' }
  const objects = [
    BROKERS,
    BOOTSTRAP,
    makeWorkload('local', withAddress('bootstrap:9092'), { namespace: KAFKA }),
    makeWorkload('protect', withAddress('bootstrap:9092'), { namespace: KAFKA, labels: kdrLabels }),

    makeService(SHOP, 'bootstrap', { selector: { app: 'kafka' }, ports: PORTS }),
    makeService(SHOP, 'events', { type: 'ExternalName', externalName: `bootstrap.${KAFKA}.svc.cluster.local` }),
    {
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name: 'file', namespace: SHOP },
      data: { a: `servers=${ADDRESS}` },
    },
    makeWorkload('by-variable', withAddress(`bootstrap.${KAFKA}.svc.cluster.local:9092`)),
    makeWorkload('by-argument', { args: [`--bootstrap-server=${ADDRESS}`] }),
    makeWorkload('by-file', { envFrom: [{ configMapRef: { name: 'file' } }] }),
    makeWorkload('by-alias', withAddress('events:9092')),
    makeWorkload('by-host', withAddress(`bootstrap.${KAFKA}.svc`)),
    makeWorkload('other-team', withAddress('bootstrap:9092')),
    makeWorkload('other-port', withAddress(`bootstrap.${KAFKA}:9404`)),
    makeWorkload('protect', withAddress(ADDRESS), { labels: kdrLabels }),
    makeWorkload('shipper', withAddress(ADDRESS), { kind: 'DaemonSet' }),
    makeBatch('Job', 'once', JOB_SPEC),
    makeBatch('CronJob', 'nightly', { schedule: '0 0 29 2 *', jobTemplate: { spec: JOB_SPEC } }),
    makePod('bare', withAddress(ADDRESS)),
    makePod('on-host', {}, { hostNetwork: true }),
  ]
  for (const object of objects)
    await ((object as KubernetesObject).metadata?.namespace === KAFKA ? own : shop).apply(object)
  await applyYaml(own.client, RECOVERY_ROLE)
  account = { kubeconfig: await writeAccountKubeconfig(own.client, 'kdr-recovery', sandbox.home), context: null }
})
afterAll(async () => {
  await Promise.all(opened.map((each) => each.close()))
  for (const role of [RECOVERY_ROLE, SEARCH_ROLE]) await deleteYaml(own.client, role)
  await Promise.all([own.remove(), shop.remove()])
  await sandbox.clear()
})

it("finds every kind of workload whose address reaches this cluster, and neither another team's nor kdr", async () => {
  const platform = open()
  expect((await platform.list()).map(({ name }) => name)).toEqual(['deployment/local'])
  expect(await platform.search()).toMatchObject({ applications: IN_SHOP.map((name) => ({ name })), unsearched: [] })
})

it('lists what the configuration leaves out, also beside Kafka, and cannot scale kdr even if it is named', async () => {
  const platform = open()
  expect(await platform.searchNames(`${SHOP}/*`)).toEqual([
    'deployment/local',
    ...IN_SHOP.filter((name) => !name.includes('/deployment/')),
  ])
  expect(await platform.list('protect')).toMatchObject([{ name: 'protect', isUnscalable: true }])
})

it('names the workload behind the address of a pod, but not behind that of a Kubernetes node', async () => {
  const readAddress = (namespace: TestNamespace, name: string) =>
    waitForValue(`${name} has an address`, async () => (await namespace.pod(name))?.status?.podIP ?? null)
  const addresses = [
    await readAddress(own, 'kafka-0'),
    await readAddress(shop, 'bare'),
    await readAddress(shop, 'on-host'),
  ]
  expect([...(await open().findByAddress(addresses, newDeadline()))]).toEqual([
    [addresses[0], 'statefulset/kafka'],
    [addresses[1], `${SHOP}/pod/bare`],
  ])
  expect([...(await open(account).findByAddress(addresses, newDeadline())).values()]).toEqual(['statefulset/kafka'])
})

it('says where it may not look, searches the namespaces that it may read, and all with the shipped ClusterRole', async () => {
  expect(await open(account).search()).toEqual({
    applications: [],
    stopped: [],
    unsearched: [`other namespaces than ${KAFKA} (not allowed)`],
  })

  const configured = { ...account, applications: [`${SHOP}/deployment/by-file`] }
  expect((await open(configured).search()).unsearched).toContain(`namespace ${SHOP} (not allowed)`)
  expect(await open(account).read(`${SHOP}/deployment/by-file`, newDeadline())).toBe('forbidden')
  const role = readShippedManifest('rbac-applications.yaml', KAFKA).replaceAll('namespace: shop', `namespace: ${SHOP}`)
  await applyYaml(shop.client, role)
  await expect.poll(() => open(configured).searchNames(), { timeout: 20_000 }).toEqual(IN_SHOP)
  expect((await open(configured).search()).unsearched).toEqual([
    `other namespaces than ${KAFKA}, ${SHOP} (not allowed)`,
  ])

  await applyYaml(own.client, SEARCH_ROLE)
  await expect
    .poll(() => open(account).search(), { timeout: 20_000 })
    .toMatchObject({ applications: IN_SHOP.map((name) => ({ name })), unsearched: [] })
})

it('lists an approved workload from its stop on, and a later process finds it by its mark', async () => {
  const name = `${SHOP}/deployment/by-variable`
  const first = open()
  const application = await first.read(name, newDeadline())
  assert(typeof application !== 'string')
  expect(await first.list()).toHaveLength(1)
  await first.hold(application, newDeadline())
  expect((await first.list())[1]).toMatchObject({ name, replicas: 0, savedReplicas: 1 })

  const second = open()
  expect((await second.search()).stopped).toEqual([name])
  await second.read(name, newDeadline())
  const [, stopped] = await second.list()
  assert(stopped !== undefined)
  await second.release(stopped, 1, newDeadline())
  expect((await second.list())[1]).toMatchObject({ name, replicas: 1, savedReplicas: null })
  expect((await open().search()).stopped).toEqual([])
})

it('takes the names of lost Services from the deployment', async () => {
  await own.client.core.deleteNamespacedService({ namespace: KAFKA, name: 'bootstrap' })
  await own.client.apps.deleteNamespacedStatefulSet({ namespace: KAFKA, name: 'kafka' })
  expect(await open().searchNames()).toEqual([])

  const file = join(sandbox.home, 'kafka.json')
  writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items: [BROKERS, BOOTSTRAP] }))
  const platform = open({ deployment: [file] })
  expect((await platform.list()).map(({ name }) => name)).toEqual(['deployment/local'])
  expect(await platform.searchNames()).toEqual(IN_SHOP)
  await own.apply(BOOTSTRAP)
})

it('prints commands that stop each workload, and start it again', async () => {
  const platform = open()
  const { applications } = await platform.search()
  const run = (commands: readonly (string | null)[]) =>
    execFileSync('sh', ['-ec', commands.filter((each) => each !== null).join('\n')])
  run(applications.map(({ stop }) => stop))
  expect(await platform.searchNames()).toEqual([])
  run(applications.map(({ start }) => start))
  expect(await platform.searchNames()).toEqual(IN_SHOP.filter((name) => !name.includes('/pod/')))
})
