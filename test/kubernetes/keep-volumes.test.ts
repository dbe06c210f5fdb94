// kdr keeps the volumes of a claim and of a namespace that are being deleted. Small pods stand in for the nodes: they
// answer no request, and ignore SIGTERM as a broker does during its controlled shutdown.
import { afterAll, beforeAll, expect, it } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { createSandbox, type KdrSandbox } from '../real/harness.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { newDeadline } from '../real/waiting.ts'
import { KUBECONFIG, kubectl } from './harness.ts'
import {
  applyYaml,
  deleteYaml,
  readShippedManifest,
  writeAccountKubeconfig,
  writeKdrConfig,
} from './service-accounts.ts'
import { makeBusyboxStatefulSet, openTestNamespace, type TestNamespace } from './test-namespace.ts'

// The namespace outlasts the test by a minute, so each run has its own.
const NAMESPACE = `kdr-test-keep-${process.pid}`
const PODS = ['kafka-0', 'kafka-1', 'zookeeper-0', 'redis-0']
const [RECOVERY_ROLE = '', KEEP_ROLE = ''] = ['rbac-recovery.yaml', 'rbac-keep-volumes.yaml'].map((file) =>
  readShippedManifest(file, NAMESPACE),
)
const GRANT = ['--non-interactive', '--allow', 'change']

let namespace: TestNamespace
let sandbox: KdrSandbox
let [admin, account]: (readonly string[])[] = []
const volumes = new Map<string, string>()

const readPolicies = () =>
  PODS.map((pod) => kubectl('get', 'pv', `${volumes.get(pod)}`, '-o', 'jsonpath={.spec.persistentVolumeReclaimPolicy}'))
const kdr = (cluster: readonly string[] = [], ...args: readonly string[]) => sandbox.kdr([...args, ...cluster])

beforeAll(async () => {
  sandbox = createSandbox()
  namespace = await openTestNamespace(NAMESPACE, {})
  for (const [name, replicas] of Object.entries({ kafka: 2, zookeeper: 1, redis: 1 })) {
    const options = { replicas, storageClass: 'standard', policy: 'Parallel' } as const
    const manifest = makeBusyboxStatefulSet(NAMESPACE, name, 'while :; do sleep 1; done', options)
    Object.assign(Reflect.get(manifest['spec'] as object, 'template').spec, { terminationGracePeriodSeconds: 120 })
    await namespace.apply(manifest)
  }
  await applyYaml(namespace.client, RECOVERY_ROLE)
  admin = writeKdrConfig(sandbox.home, NAMESPACE, KUBECONFIG)
  account = writeKdrConfig(
    sandbox.home,
    NAMESPACE,
    await writeAccountKubeconfig(namespace.client, 'kdr-recovery', sandbox.home),
  )
  for (const pod of PODS) {
    await namespace.ready(pod)
    volumes.set(pod, kubectl('-n', NAMESPACE, 'get', 'pvc', `data-${pod}`, '-o', 'jsonpath={.spec.volumeName}'))
  }
}, 240_000)

afterAll(async () => {
  kubectl('delete', 'namespace', NAMESPACE, '--wait=false', '--ignore-not-found')
  kubectl('-n', NAMESPACE, 'delete', 'pod', '--all', '--force', '--grace-period=0', '--wait=false')
  for (const name of kubectl('get', 'pv', '-o', 'name')
    .split('\n')
    .filter((each) => [...volumes.values()].some((own) => each.endsWith(own))))
    kubectl('patch', name, '-p', '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}')
  await deleteYaml(namespace.client, `${RECOVERY_ROLE}---\n${KEEP_ROLE}`)
  namespace.client.close()
  await sandbox.clear()
})

it("keeps the volume of a node's claim that is deleted under its pod, and no other program's", async () => {
  kubectl('-n', NAMESPACE, 'delete', 'pvc', 'data-kafka-1', 'data-redis-0', '--wait=false')
  const result = await kdr(admin, 'recover', 'single-broker', ...GRANT, '--timeout', '2s')
  expect(flattenOutput(result)).toContain('Volume claim data-kafka-1 is being deleted')
  expect(readPolicies()).toEqual(['Delete', 'Retain', 'Delete', 'Delete'])
})

it('names a deleted namespace before any verdict, and changes nothing in a dry run', async () => {
  kubectl('delete', 'namespace', NAMESPACE, '--wait=false')
  const diagnosis = await kdr(account, 'diagnose', '--timeout', '5s')
  expect(diagnosis.out).toMatch(new RegExp(`^Warning: namespace ${NAMESPACE} is being deleted\n`))
  expect(diagnosis.out).toMatch(/Next: +kdr recover --c/)
  const dry = expectExit(await kdr(admin, 'recover', '--dry-run'), 0)
  expect(flattenOutput(dry)).toContain('keep 3 volumes')
  expect(readPolicies()).toEqual(['Delete', 'Retain', 'Delete', 'Delete'])
})

it('stops waiting for a pod that can no longer be created', async () => {
  kubectl('-n', NAMESPACE, 'scale', 'statefulset/kafka', '--replicas=3')
  const platform = openKubernetes(namespace.settings)
  await expect(
    platform.start({ name: 'kafka-2', uid: null }, newDeadline(20_000)).finally(platform.close),
  ).resolves.toBeUndefined()
  expect(await namespace.pod('kafka-2')).toBeNull()
})

it('prints one command for all volumes if it may not change them', async () => {
  const refused = expectExit(await kdr(account, 'recover', ...GRANT), 5)
  const patch = `patch pv ${['kafka-0', 'redis-0', 'zookeeper-0'].map((pod) => volumes.get(pod)).join(' ')} -p '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}'`
  expect(refused.out.split('\n').filter((line) => line.includes('kubectl'))).toEqual([
    expect.stringMatching(/^ *kubectl /),
  ])
  expect(refused.out).toContain(`${patch}\n`)
})

it('keeps the volumes without a Lease, and removes no finalizer', async () => {
  await applyYaml(namespace.client, KEEP_ROLE)
  expectExit(await kdr(account, 'recover'), 4)
  const kept = expectExit(await kdr(account, 'recover', ...GRANT), 20)
  expect(flattenOutput(kept)).toContain('4 volumes are kept')
  expect(flattenOutput(kept)).toContain(`wait until namespace ${NAMESPACE} has gone`)
  expect(readPolicies()).toEqual(['Retain', 'Retain', 'Retain', 'Retain'])
  expect(kubectl('-n', NAMESPACE, 'get', 'pvc', 'data-kafka-1', '-o', 'jsonpath={.metadata.finalizers}')).toContain(
    'pvc-protection',
  )
})
