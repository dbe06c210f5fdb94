// What keeps a pod down outside its own status, as the real API server and kubelet show it.
import { execSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import type { V1PodSpec, V1StatefulSet } from '@kubernetes/client-node'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { buildPatchWithoutRollout } from '../../src/adapters/kubernetes/read/update-strategy.ts'
import type { ClusterNode } from '../../src/model/node.ts'
import { createSuiteFolder } from '../helpers/temp-folder.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { KUBECTL, kubectl } from './harness.ts'
import { applyYaml, deleteYaml, readShippedManifest, writeAccountKubeconfig } from './service-accounts.ts'
import { makeBusyboxStatefulSet, makeService, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const NAMESPACE = 'kdr-diagnosis-objects'
const folder = createSuiteFolder('objects')

let lab: TestNamespace
beforeAll(async () => {
  lab = await openTestNamespace(NAMESPACE, {})
})
afterAll(() => lab.remove())

const makeObject = (kind: string, name: string) => ({
  apiVersion: 'v1',
  kind,
  metadata: { name, namespace: NAMESPACE },
})

const makeStatefulSet = (name: string, change: (spec: V1PodSpec) => unknown = () => {}, replicas = 1) => {
  const script = `trap 'exit 0' TERM; sleep 9999 & wait`
  const statefulSet = makeBusyboxStatefulSet(NAMESPACE, name, script, { replicas, policy: 'Parallel' })
  change((statefulSet as V1StatefulSet).spec?.template.spec as V1PodSpec)
  return statefulSet
}

const needEnv = (name: string) => (spec: V1PodSpec) =>
  Object.assign(spec.containers[0] ?? {}, { envFrom: [{ configMapRef: { name } }] })

const open = (name: string, manifests: readonly object[] = [], settings = {}) => {
  const file = path.join(folder, `${name}.json`)
  writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items: manifests }))
  const platform = openKubernetes({
    ...lab.settings,
    selectors: { broker: `app=${name}` },
    deployment: [file],
    ...settings,
  })
  onTestFinished(platform.close)
  const read = async () => (await platform.members(newDeadline())).at(-1) as ClusterNode
  const readOnce = (what: string, holds: (node: ClusterNode) => unknown) =>
    waitForValue(what, () => read().then((node) => !!holds(node) && node), { timeout: 180_000 })
  return { platform, read, readOnce }
}

it.each<[string, (spec: V1PodSpec) => unknown]>([
  ['ConfigMap', needEnv('needed')],
  [
    'Secret',
    (spec) => {
      spec.volumes = [{ name: 'tls', secret: { secretName: 'needed' } }]
      Object.assign(spec.containers[0] ?? {}, { volumeMounts: [{ name: 'tls', mountPath: '/tls' }] })
    },
  ],
  ['ServiceAccount', (spec) => Object.assign(spec, { serviceAccountName: 'needed' })],
])(
  'names a missing %s, creates it, and has no complaint from then on',
  async (kind, change) => {
    const name = kind.toLowerCase()
    await lab.apply(makeStatefulSet(name, change))
    const { platform, read, readOnce } = open(name, [makeObject(kind, 'needed')])
    const { missingObjects } = await readOnce('the object is missed', (node) => node.missingObjects)
    expect(missingObjects).toEqual([{ kind, name: 'needed', use: 'pod', isEssential: true, isInDeployment: true }])

    await platform.builder?.createMissing?.([{ kind, name: 'needed' }], newDeadline())
    const after = await read()
    expect(after.missingObjects).toBeUndefined()
    expect(JSON.stringify(after.waiting)).not.toMatch(/not found|isRefused/)
    await lab.ready(`${name}-0`)
  },
  300_000,
)

it('blames a rollout only if the earlier revision did not need the missing object', async () => {
  await lab.apply(makeObject('ConfigMap', 'shared'))
  await lab.apply(makeStatefulSet('rolled', needEnv('shared'), 2))
  await Promise.all([lab.ready('rolled-0'), lab.ready('rolled-1')])
  kubectl('-n', NAMESPACE, 'delete', 'configmap', 'shared')
  await lab.apply(
    makeStatefulSet(
      'rolled',
      (spec) => Object.assign(spec, { enableServiceLinks: false }) && needEnv('shared')(spec),
      2,
    ),
  )
  const { readOnce } = open('rolled')
  const misses = (name: string) => readOnce(`${name} is missed`, (node) => node.missingObjects?.[0]?.name === name)
  expect(await misses('shared')).not.toHaveProperty('rollout')

  await lab.apply(makeStatefulSet('rolled', needEnv('typo'), 2))
  kubectl('-n', NAMESPACE, 'delete', 'pod', 'rolled-1', '--wait=false')
  expect(await misses('typo')).toMatchObject({ rollout: { revision: 'new' } })
}, 300_000)

it('finds a missing Service with the read-only Role, and takes a refused read for none', async () => {
  const role = readShippedManifest('rbac-read-only.yaml', NAMESPACE)
  await applyYaml(lab.client, role)
  onTestFinished(() => deleteYaml(lab.client, role))
  await lab.apply(makeStatefulSet('named'))
  const kubeconfig = await writeAccountKubeconfig(lab.client, 'kdr-read-only', folder)
  const { platform, read } = open('named', [], { kubeconfig, context: 'as-kdr-read-only' })
  // Nothing uses the Service that the StatefulSet names.
  expect(await read()).not.toHaveProperty('missingObjects')

  const find = async (host: string) => read().then(() => platform.findMissingServices?.([host], newDeadline()))
  const advertised = `named-0.named-headless.${NAMESPACE}.svc.cluster.local`
  expect(await find(advertised)).toMatchObject([{ kind: 'Service', name: 'named-headless', isInDeployment: false }])
  await lab.apply(makeService(NAMESPACE, 'named-headless', { clusterIP: 'None', selector: { app: 'named' } }))
  expect(await find(advertised)).toEqual([])
  await expect(find('kafka.default.svc')).rejects.toThrow(/services/)
}, 120_000)

it('names the Service of a pod whose selector does not match that pod', async () => {
  const service = (app: string) => makeService(NAMESPACE, 'chosen-headless', { clusterIP: 'None', selector: { app } })
  await lab.apply(service('another'))
  await lab.apply(makeStatefulSet('chosen'))
  const { read, readOnce } = open('chosen', [service('chosen')])
  const node = await readOnce('the pod exists', ({ uid }) => uid.known && uid.value)
  expect(node.missingObjects).toMatchObject([
    { name: 'chosen-headless', hasWrongSelector: true, isInDeployment: false },
  ])
  kubectl('-n', NAMESPACE, 'patch', 'service', 'chosen-headless', '-p', '{"spec":{"selector":{"app":"chosen"}}}')
  expect(await read()).not.toHaveProperty('missingObjects')
}, 240_000)

it("tells an update strategy that its advice has left from a team's own, and takes it back", async () => {
  await lab.apply(makeStatefulSet('left'))
  const { read } = open('left')
  const patch = (body: object) => kubectl('-n', NAMESPACE, 'patch', 'statefulset', 'left', '-p', JSON.stringify(body))
  const readStatefulSet = () => lab.client.apps.readNamespacedStatefulSet({ name: 'left', namespace: NAMESPACE })
  patch({ spec: { updateStrategy: { rollingUpdate: { partition: 1 } } } })
  const before = await readStatefulSet()

  patch(buildPatchWithoutRollout(before, {}))
  execSync((await read()).leftOnDelete?.command?.replace(/^kubectl/, KUBECTL) ?? 'false')
  const after = await readStatefulSet()
  expect([after.spec?.updateStrategy, after.metadata?.annotations]).toEqual([before.spec?.updateStrategy, undefined])

  patch({ spec: { updateStrategy: { type: 'OnDelete', rollingUpdate: null } } })
  patch(buildPatchWithoutRollout(await readStatefulSet(), {}))
  expect((await read()).leftOnDelete).toBeUndefined()
}, 120_000)
