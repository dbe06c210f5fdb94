// `applications: [shop/*]` on a real API server, with small pods instead of Kafka: what the pattern selects, and the
// permissions that it needs.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { listMissingPermissions } from '../../src/judgement/kubernetes.ts'
import type { KafkaApplication } from '../../src/model/rebuild.ts'
import type { PlatformReader, PlatformWriter } from '../../src/ports/platform.ts'
import { createSandbox, type KdrSandbox } from '../real/harness.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { applyYaml, deleteYaml, readShippedManifest, writeAccountKubeconfig } from './service-accounts.ts'
import { makeBusyboxStatefulSet, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const [NAMESPACE, SHOP] = ['kdr-test-pattern', 'kdr-test-pattern-shop']
const PATTERN = `${SHOP}/*`
const IDLE_SCRIPT = 'trap exit TERM; while :; do sleep 1; done'
const RECOVERY_ROLE = readShippedManifest('rbac-recovery.yaml', NAMESPACE)

const makeDeployment = (name: string, replicas: number, labels: object = {}) => ({
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name, namespace: SHOP, labels },
  spec: {
    replicas,
    selector: { matchLabels: { app: name } },
    template: {
      metadata: { labels: { app: name } },
      spec: {
        terminationGracePeriodSeconds: 1,
        containers: [{ name, image: 'kdr.local/tools:1', command: ['sh', '-c', IDLE_SCRIPT] }],
      },
    },
  },
})

let own: TestNamespace
let shop: TestNamespace
let sandbox: KdrSandbox
let kubeconfig: string
let platform: PlatformReader & PlatformWriter

const list = async (...named: readonly string[]): Promise<readonly KafkaApplication[]> =>
  (await platform.rebuild?.applications(named, newDeadline())) ?? []

const readReplicas = async () => {
  const { apps, namespace } = shop.client
  const lists = [
    await apps.listNamespacedDeployment({ namespace }),
    await apps.listNamespacedStatefulSet({ namespace }),
  ]
  return Object.fromEntries(
    lists.flatMap(({ items }) => items.map(({ metadata, spec }) => [metadata?.name, spec?.replicas])),
  )
}

beforeAll(async () => {
  sandbox = createSandbox()
  own = await openTestNamespace(NAMESPACE, {})
  shop = await openTestNamespace(SHOP, {})
  await own.apply(makeBusyboxStatefulSet(NAMESPACE, 'kafka', IDLE_SCRIPT))
  await shop.apply(makeDeployment('billing', 2))
  await shop.apply(makeDeployment('checkout', 1))
  await shop.apply(makeDeployment('retired', 0))
  await shop.apply(makeDeployment('postgres-operator', 1))
  await shop.apply(makeDeployment('protect', 1, { 'app.kubernetes.io/name': 'kdr' }))
  await shop.apply(makeBusyboxStatefulSet(SHOP, 'ledger', IDLE_SCRIPT))

  await applyYaml(own.client, RECOVERY_ROLE)
  kubeconfig = await writeAccountKubeconfig(own.client, 'kdr-recovery', sandbox.home)
  platform = openKubernetes({ ...own.settings, kubeconfig, context: null, applications: [PATTERN] })
})
afterAll(async () => {
  await platform?.close()
  await deleteYaml(own.client, RECOVERY_ROLE)
  await Promise.all([own.remove(), shop.remove()])
  await sandbox.clear()
})

it("kdr doctor names the permissions that kdr lacks in an application's namespace, and prints a Role that grants them", async () => {
  const config = join(sandbox.home, 'pattern.yaml')
  const cluster = {
    platform: { kubernetes: { kubeconfig, namespace: NAMESPACE } },
    kafka: { bootstrap: [`kafka-0.kafka-headless.${NAMESPACE}.svc:9092`] },
    applications: [PATTERN],
  }
  writeFileSync(config, JSON.stringify({ clusters: { prod: cluster } }))

  const { out } = await sandbox.kdr(['doctor', '--config', config, '--cluster', 'prod', '-o', 'json'])
  expect(out).toContain(`missing: get+list+patch deployments.apps in namespace ${SHOP}, list pods in namespace ${SHOP}`)
  expect(out).toMatch(new RegExp(`kind: Role.*namespace: ${SHOP}`))
})

it("the Role in deploy/rbac-applications.yaml grants every permission that kdr needs in an application's namespace", async () => {
  const role = readShippedManifest('rbac-applications.yaml', NAMESPACE).replaceAll(
    'namespace: shop',
    `namespace: ${SHOP}`,
  )
  await applyYaml(shop.client, role)
  await waitForValue(
    'kdr has every permission',
    async () => listMissingPermissions(await platform.permissions('everything', newDeadline())).length === 0,
  )
})

it('selects the application Deployments that match the pattern namespace/*, and says which ones it skips', async () => {
  const selectedBy = { pattern: PATTERN, leftOut: ['postgres-operator (an operator)', 'protect (kdr itself)'] }
  expect(await list(PATTERN)).toMatchObject([
    { name: `${SHOP}/deployment/billing`, replicas: 2, selectedBy },
    { name: `${SHOP}/deployment/checkout`, replicas: 1, selectedBy },
    { name: `${SHOP}/deployment/retired`, replicas: 0, savedReplicas: null, selectedBy },
  ])
})

it("lists an application's Deployment only once if the configuration names it both directly and by a pattern", async () => {
  const all = await list(PATTERN, `${SHOP}/deploy/checkout`)
  expect(all.filter(({ name }) => name.endsWith('checkout')).map(({ name, selectedBy }) => [name, selectedBy])).toEqual(
    [[`${SHOP}/deploy/checkout`, undefined]],
  )
})

it('scales the selected application Deployments to 0 and back, and changes no other workload', async () => {
  const before = await readReplicas()
  for (const application of await list(PATTERN)) await platform.builder?.hold(application, newDeadline())
  expect(await readReplicas()).toEqual({ ...before, billing: 0, checkout: 0 })

  for (const application of await list(PATTERN))
    if (application.savedReplicas !== null)
      await platform.builder?.release(application, application.savedReplicas, newDeadline())
  expect(await readReplicas()).toEqual(before)
})
