// The disk pod in a namespace with limits and an admission policy, created with the shipped Role for recoveries.
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import type { DiskPodSettings } from '../../src/model/disks.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { applyYaml, deleteYaml, readShippedManifest, snapshotPods, writeAccountKubeconfig } from './service-accounts.ts'
import { makeBusyboxStatefulSet, makeService, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const NAMESPACE = 'kdr-disk-pod'
const ROLE = readShippedManifest('rbac-recovery.yaml', NAMESPACE)
const ACCEPTED = { labels: { app: 'kdr-disk' }, annotations: { owner: 'data' } }
const POLICY = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: ${NAMESPACE} }
spec:
  matchConstraints:
    namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: ${NAMESPACE} } }
    resourceRules: [{ apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods] }]
  validations:
    - expression: "'app' in object.metadata.labels && 'owner' in object.metadata.annotations"
      message: app and owner are required
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: ${NAMESPACE} }
spec: { policyName: ${NAMESPACE}, validationActions: [Deny] }`
const LIMITS = `
apiVersion: v1
kind: LimitRange
metadata: { name: limits, namespace: ${NAMESPACE} }
spec:
  limits: [{ type: Container, min: { memory: 64Mi }, max: { cpu: 200m, memory: 96Mi }, maxLimitRequestRatio: { cpu: "2" } }]`

let lab: TestNamespace

const open = async (diskPod: DiskPodSettings) => {
  const kubeconfig = await writeAccountKubeconfig(lab.client, 'kdr-recovery', createTestFolder('kubeconfig'))
  const platform = openKubernetes({ ...lab.settings, kubeconfig, context: null, diskPod })
  onTestFinished(platform.close)
  return {
    dryRun: async () => platform.tryDiskPod?.('broker-0', newDeadline()),
    read: async () => {
      await platform.inspect({ name: 'broker-0', uid: null }, { replicas: true }, newDeadline(240_000))
      return platform.replicas('broker-0', newDeadline())
    },
  }
}

beforeAll(async () => {
  lab = await openTestNamespace(NAMESPACE, { broker: 'app=broker' })
  await applyYaml(lab.client, `${ROLE}---${LIMITS}`)
  await lab.apply(makeService(NAMESPACE, 'metrics', { selector: { team: 'data' }, ports: [{ port: 80 }] }))
  const write = `cd /data; mkdir orders-0; echo cut > orders-0/${'5'.padStart(20, '0')}.log; echo node.id=1 > meta.properties`
  const script = `trap 'exit 0' TERM; ${write}; sleep 9999 & wait`
  const scale = (replicas: number) =>
    lab.apply(makeBusyboxStatefulSet(NAMESPACE, 'broker', script, { storageClass: 'standard', replicas }))
  await scale(1)
  await lab.ready('broker-0')
  await scale(0)
  await waitForValue('the pod is gone', async () => (await lab.pod('broker-0')) === null)
})

afterAll(async () => {
  await deleteYaml(lab.client, `${ROLE}---${POLICY}`)
  await lab.remove()
})

it('satisfies the limits under an older Role too, but takes no labels that it cannot check', async () => {
  await applyYaml(lab.client, ROLE.replace(/^.*(limitranges|daemonsets).*\n/gm, ''))
  onTestFinished(() => applyYaml(lab.client, ROLE))
  await expect((await open(ACCEPTED)).read()).rejects.toThrow('cannot see which objects would select')
  expect(await (await open({})).read()).toMatchObject([{ end: 5 }])
})

it.each([
  [{ app: 'broker' }, 'StatefulSet broker would select'],
  [{ team: 'data' }, 'Service metrics would select'],
  [{ 'strimzi.io/cluster': 'prod' }, 'an operator selects'],
  [{ 'app.kubernetes.io/managed-by': 'Helm' }, 'kdr finds its own pods'],
  [{ app: 'zookeeper' }, 'the role zookeeper'],
])('refuses the labels %j', async (labels, why) => {
  await expect((await open({ labels })).read()).rejects.toThrow(why)
})

it('quotes the refusal of a policy with the setting that cures it, and creates no pod in a dry run', async () => {
  await applyYaml(lab.client, POLICY)
  const { dryRun, read } = await open({})
  const refusal = /platform.kubernetes.diskPod\): Validating.*app and owner are required$/
  await expect.poll(() => dryRun().then(String, String), { timeout: 30_000 }).toMatch(refusal)
  await expect(read()).rejects.toThrow(refusal)
  await (await open(ACCEPTED)).dryRun()
  expect(await snapshotPods(lab.client)).toEqual({})
})

it('waits for a pod that needs more than a minute to start', async () => {
  const { core, apps } = lab.client
  const labelNodes = async (op: 'add' | 'remove') => {
    for (const { metadata } of (await core.listNode()).items)
      await core.patchNode({
        name: metadata?.name ?? '',
        body: [{ op, path: `/metadata/labels/${NAMESPACE}`, value: 'yes' }],
      })
  }
  const body = [{ op: 'add', path: '/spec/template/spec/nodeSelector', value: { [NAMESPACE]: 'yes' } }]
  await apps.patchNamespacedStatefulSet({ name: 'broker', namespace: NAMESPACE, body })
  const admitLate = async () => {
    await sleep(70_000)
    const pod = await lab.pod('kdr-look-broker-0')
    await labelNodes('add')
    onTestFinished(() => labelNodes('remove'))
    return pod
  }
  const [replicas, pod] = await Promise.all([(await open(ACCEPTED)).read(), admitLate()])
  expect(replicas).toMatchObject([{ end: 5 }])
  expect(pod).toMatchObject({
    metadata: ACCEPTED,
    spec: { containers: [{ resources: { requests: { cpu: '200m', memory: '64Mi' } } }] },
    status: { phase: 'Pending' },
  })
})
