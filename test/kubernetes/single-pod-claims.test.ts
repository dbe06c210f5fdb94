// The disks of a crashing pod whose volume claim is ReadWriteOncePod, reached with the shipped Role for recoveries.
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { createTestFolder } from '../helpers/temp-folder.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { kubectl } from './harness.ts'
import { createLocalClaim, deleteLocalVolumes } from './local-volumes.ts'
import { applyYaml, deleteYaml, readShippedManifest, writeAccountKubeconfig } from './service-accounts.ts'
import { makeBusyboxStatefulSet, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const NAMESPACE = 'kdr-single-pod-claims'
const ROLE = readShippedManifest('rbac-recovery.yaml', NAMESPACE)
const BROKER = { name: 'broker-0', uid: null }

let lab: TestNamespace

const open = async () => {
  const kubeconfig = await writeAccountKubeconfig(lab.client, 'kdr-recovery', createTestFolder('kubeconfig'))
  const platform = openKubernetes({ ...lab.settings, kubeconfig, context: null })
  onTestFinished(platform.close)
  return platform
}

/** kdr refuses to look while the container runs, which it does for a moment after each back-off. */
const betweenCrashes = async <T>(work: () => Promise<T>): Promise<T> => {
  const attempt = () =>
    work().then(
      (value) => () => value,
      (error) => error.code !== 'member-changed' && (() => Promise.reject(error)),
    )
  return (await waitForValue('the container has crashed', attempt, { timeout: 240_000 }))()
}

beforeAll(async () => {
  lab = await openTestNamespace(NAMESPACE, { broker: 'app=broker' })
  await applyYaml(lab.client, ROLE)
  await createLocalClaim(lab, 'data-broker-0', 'node1')
  const write = `mkdir orders-0; echo cut > orders-0/${'5'.padStart(20, '0')}.log; echo node.id=1 > meta.properties`
  const script = `cd /data; [ -e meta.properties ] || { ${write}; echo old > orders-0/${'0'.repeat(20)}.log.deleted; }; exit 1`
  await lab.apply(makeBusyboxStatefulSet(NAMESPACE, 'broker', script, { storageClass: 'standard' }))
  const hasCrashed = async () => (await lab.pod('broker-0'))?.status?.containerStatuses?.[0]?.restartCount
  await waitForValue('the pod crashes', hasCrashed, { timeout: 240_000 })
})

afterAll(async () => {
  await deleteYaml(lab.client, ROLE)
  await lab.remove()
  deleteLocalVolumes(NAMESPACE)
})

it('gets no second pod beside the crashing one from the kubelet', async () => {
  const volumeMounts = [{ name: 'data', mountPath: '/data' }]
  await lab.apply({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'second', namespace: NAMESPACE },
    spec: {
      nodeName: 'node1',
      containers: [{ name: 'tools', image: 'kdr.local/tools:1', volumeMounts }],
      volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data-broker-0' } }],
    },
  })
  const listEvents = () => kubectl('-n', NAMESPACE, 'get', 'events', '--field-selector', 'involvedObject.name=second')
  await expect.poll(listEvents, { timeout: 60_000, interval: 2000 }).toContain('ReadWriteOncePod')
  kubectl('-n', NAMESPACE, 'delete', 'pod', 'second', '--wait=false')
})

it('names the missing permission under an older Role, in a dry run too, and adds nothing to the pod', async () => {
  await (await open()).tryDiskPod?.('broker-0', newDeadline())
  await applyYaml(lab.client, ROLE.replace(/^.*ephemeralcontainers.*\n/m, ''))
  onTestFinished(() => applyYaml(lab.client, ROLE))
  const platform = await open()
  const refusal = { code: 'disk-unreachable', hint: expect.stringContaining('patch pods/ephemeralcontainers') }
  await expect(platform.tryDiskPod?.('broker-0', newDeadline())).rejects.toMatchObject(refusal)
  const read = () => platform.inspect(BROKER, { replicas: true }, newDeadline())
  await expect(betweenCrashes(read)).rejects.toMatchObject(refusal)
  expect((await lab.pod('broker-0'))?.spec?.ephemeralContainers).toBeUndefined()
})

it('reads and changes the disk in containers that end afterwards, and leaves the pod in its place', async () => {
  const [platform, before] = [await open(), await lab.pod('broker-0')]
  const read = async () => {
    await platform.inspect(BROKER, { replicas: true }, newDeadline(180_000))
    return platform.replicas('broker-0', newDeadline())
  }
  expect(await betweenCrashes(read)).toMatchObject([{ topic: 'orders', end: 5 }])
  const clear = async () => (await platform.diskSpace?.clear('broker-0', newDeadline(180_000)))?.bytes
  expect(await betweenCrashes(clear)).toBeGreaterThan(0)

  const listExitCodes = async () =>
    (await lab.pod('broker-0'))?.status?.ephemeralContainerStatuses?.map(({ state }) => state?.terminated?.exitCode)
  await expect.poll(listExitCodes, { timeout: 60_000, interval: 1000 }).toEqual([0, 0])
  expect((await lab.pod('broker-0'))?.metadata?.uid).toBe(before?.metadata?.uid)
})
