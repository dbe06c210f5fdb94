// The real Helm keeps working after each kind of write by kdr, and kdr replaces the pods that a rollback leaves behind.
// Small pods stand for Kafka.

import { execFile } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, assert, beforeAll, expect, it } from 'vitest'
import { toWorkloadRef } from '../../src/adapters/kubernetes/objects.ts'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { compareDeployment } from '../../src/judgement/deployment-differences.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { installIntoCache } from '../lab/install.ts'
import { createSandbox } from '../real/harness.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { KUBECONFIG, kubectl } from './harness.ts'
import { openTestNamespace, type TestNamespace } from './test-namespace.ts'

const NAMESPACE = 'kdr-test-helm'
const TIMEOUT_MS = 240_000

const formatPods = (app: string, script: string, image: string) => `
  replicas: {{ .Values.replicas }}
  selector: { matchLabels: { app: ${app} } }
  template:
    metadata: { labels: { app: ${app} } }
    spec:
      containers:
        - name: main
          image: ${image}
          imagePullPolicy: Never
          command: [sh, -c, '${script}; trap exit TERM; sleep 9999 & wait']`

const TEMPLATE = `apiVersion: v1
kind: ConfigMap
metadata: { name: settings }
data: { replicas: '{{ .Values.replicas }}' }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: billing }
spec:${formatPods('billing', 'true', 'kdr.local/tools:1')}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: kafka, labels: { app.kubernetes.io/instance: {{ .Release.Name }} } }
spec:
  serviceName: kafka
  updateStrategy: { type: RollingUpdate }
  volumeClaimTemplates:
    - { metadata: { name: data }, spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 16Mi } } } }
${formatPods('kafka', '{{ .Values.script }}', '{{ .Values.image }}')}
          volumeMounts: [{ name: data, mountPath: /var/lib/kafka/data }]
`

const sandbox = createSandbox()
let space: TestNamespace
let platform: ReturnType<typeof openKubernetes>
let helmFolder: string

/** In a folder in which CHART and VALUES exist, so that printed commands run as they are. */
const run = async (command: string): Promise<string> => {
  const env = {
    PATH: `${helmFolder}/bin:${process.env['PATH']}`,
    HOME: sandbox.home,
    KUBECONFIG,
    HELM_NAMESPACE: NAMESPACE,
  }
  return (await promisify(execFile)('sh', ['-c', command], { cwd: sandbox.home, env })).stdout
}
const upgrade = (values: string) => run(`helm upgrade --install one CHART --values VALUES --set '${values}'`)
const readSet = () => space.client.apps.readNamespacedStatefulSet({ name: 'kafka', namespace: NAMESPACE })
const readRef = async () => toWorkloadRef('StatefulSet', await readSet())
const wait: typeof waitForValue = (what, read) => waitForValue(what, read, { timeout: TIMEOUT_MS })
const waitForRevision = (name: string, revision: 'new' | 'old') =>
  wait(`${name} fails on the ${revision} revision`, async () =>
    (await platform.members(newDeadline())).find((node) => node.name === name && node.rollout?.revision === revision),
  )

const readBilling = async () => {
  const [billing] = (await platform.rebuild?.applications(['billing'], newDeadline())) ?? []
  assert(billing !== undefined)
  return billing
}

beforeAll(async () => {
  helmFolder = installIntoCache('helm-4', (folder) => [
    'micromamba',
    'create',
    '-qy',
    '-p',
    folder,
    '-c',
    'conda-forge',
    'kubernetes-helm=4',
  ])
  mkdirSync(join(sandbox.home, 'CHART/templates'), { recursive: true })
  writeFileSync(join(sandbox.home, 'CHART/Chart.yaml'), '{ apiVersion: v2, name: small, version: 1.0.0 }')
  writeFileSync(join(sandbox.home, 'CHART/templates/all.yaml'), TEMPLATE)
  writeFileSync(join(sandbox.home, 'VALUES'), '{ replicas: 2, script: date, image: "kdr.local/tools:1" }')
  space = await openTestNamespace(NAMESPACE, {})
  platform = openKubernetes(space.settings)
})
afterAll(() => Promise.all([platform.close(), space.remove(), sandbox.clear()]))

it('a rebuild from the output of helm template prints a command after which Helm owns the rebuilt objects and can upgrade them', async () => {
  const { rebuild, builder } = platform
  assert(rebuild !== null && builder !== null)
  await run('helm template one CHART --values VALUES > kafka.yaml')
  const files = [join(sandbox.home, 'kafka.yaml')]
  const plan = await rebuild.plan(files, newDeadline())
  await builder.deploy(files, plan, newDeadline(TIMEOUT_MS))
  await builder.release(await readBilling(), 2, newDeadline())
  const before = await space.ready('kafka-1')
  await expect(upgrade('replicas=2')).rejects.toThrow('invalid ownership metadata')
  await run(plan.followUps?.[0]?.command ?? 'false')
  expect((await readSet()).status?.updateRevision).toBe(before.metadata?.labels?.['controller-revision-hash'])
  await upgrade('replicas=1')
  expect((await rebuild.plan(files, newDeadline())).followUps).toBeUndefined()
})

it('finds no difference to the saved manifests of a Helm release, once the printed command has refreshed them', async () => {
  const facts = platform.rebuild?.facts
  assert(facts !== undefined)
  const files = [join(sandbox.home, 'kafka.yaml')]
  const compare = async () =>
    compareDeployment(await facts.readFiles(files, [], newDeadline()), await facts.readRunning(newDeadline()))
  expect((await compare()).differences.map(({ subject }) => subject)).toEqual(['number of pods'])
  await run((await facts.adviseRefresh(files, newDeadline())).commands[0] ?? 'false')
  expect(await compare()).toEqual({ nodes: 1, differences: [], unread: [] })
})

it('lets helm upgrade succeed after kdr has scaled, recreated, started and stopped workloads', async () => {
  const { workloads, builder } = platform
  assert(workloads !== null && builder !== null)
  for (const podManagementPolicy of ['Parallel', 'OrderedReady'] as const)
    await workloads.recreate(await readRef(), { podManagementPolicy, replicas: 1 }, () => {}, newDeadline())
  await upgrade('replicas=1')
  await workloads.scale(await readRef(), 0, newDeadline())
  await wait(
    'no pod is left',
    async () => (await space.pod('kafka-0')) === null && (await space.pod('kafka-1')) === null,
  )
  for (const name of ['kafka-1', 'kafka-0']) await platform.start({ name, uid: null }, newDeadline(TIMEOUT_MS))
  await builder.hold(await readBilling(), newDeadline())
  await upgrade('replicas=0')
  await upgrade('replicas=1')
  await workloads.scale(await readRef(), 0, newDeadline())
  await upgrade('replicas=2')
  expect((await readSet()).spec?.replicas).toBe(2)
  expect(await readBilling()).toMatchObject({ replicas: 2, savedReplicas: 1 })
})

it('kdr prints the rollback command for a Helm rollout with a missing image, and replaces the stuck pod after the rollback', async () => {
  await space.ready('kafka-1')
  await upgrade('image=kdr.local/tools:none')
  const { rollout } = await waitForRevision('kafka-1', 'new')
  expect(rollout?.obstacle?.message).toContain('tools:none')
  // The history ends with the bad revision, so the good one is in the line before it.
  const goodRevision = `$(${rollout?.history} | tail -n 2 | head -n 1 | cut -f 1)`
  await run(spellCommands(rollout?.command)?.replace('REVISION', goodRevision) ?? 'false')
  await waitForRevision('kafka-1', 'old')
  await platform.inspect?.({ name: 'kafka-1', uid: null }, { replicas: false }, newDeadline(TIMEOUT_MS))
  await platform.start({ name: 'kafka-1', uid: null }, newDeadline(TIMEOUT_MS))
  await space.ready('kafka-1')
})

it('replaces the crashing pods of a completed bad rollout after helm rollback', async () => {
  await upgrade('script=trap exit TERM; until test -e /dev/shm/fail; do sleep 1; done; exit 1')
  await run(`kubectl -n ${NAMESPACE} rollout status statefulset/kafka`)
  for (const name of ['kafka-0', 'kafka-1']) kubectl('-n', NAMESPACE, 'exec', name, '--', 'touch', '/dev/shm/fail')
  await wait(
    'they crash',
    async () => ((await space.pod('kafka-1'))?.status?.containerStatuses?.[0]?.restartCount ?? 0) > 1,
  )
  await run('helm rollback one')
  for (const name of ['kafka-0', 'kafka-1']) {
    await waitForRevision(name, 'old')
    await platform.start({ name, uid: null }, newDeadline(TIMEOUT_MS))
    expect((await space.pod(name))?.spec?.containers[0]?.command?.[2]).toMatch(/^date/)
  }
  expect((await readSet()).spec?.updateStrategy).toEqual({ type: 'RollingUpdate' })
})

it('plans to scale a StatefulSet back up even if its Helm manifest sets no replica count', async () => {
  await platform.workloads?.scale(await readRef(), 0, newDeadline())
  await run("helm get manifest one | grep -v '^  replicas:' > unscaled.yaml")
  kubectl('-n', NAMESPACE, 'annotate', 'statefulset/kafka', 'kubectl.kubernetes.io/last-applied-configuration-')
  const plan = await platform.rebuild?.plan([join(sandbox.home, 'unscaled.yaml')], newDeadline())
  expect(plan?.changes.flatMap(({ diff }) => diff)).toContain('+ StatefulSet kafka spec.replicas: 2')
})

it('kdr advises pausing Flux first and KEDA second for an application that both of them manage', async () => {
  kubectl('-n', NAMESPACE, 'label', 'deployment/billing', 'helm.toolkit.fluxcd.io/name=shop')
  const ownerReferences = [{ apiVersion: 'keda.sh/v1alpha1', kind: 'ScaledObject', name: 'lag', uid: '1' }]
  await space.apply({
    apiVersion: 'autoscaling/v2',
    kind: 'HorizontalPodAutoscaler',
    metadata: { name: 'billing', namespace: NAMESPACE, ownerReferences },
    spec: { maxReplicas: 2, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'billing' } },
  })
  expect((await readBilling()).owner).toMatchObject({
    value: { pause: expect.stringMatching(/^flux suspend helmrelease shop .* && kubectl .* scaledobject lag /) },
  })
})
