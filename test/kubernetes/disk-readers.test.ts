// kdr reads the disks of brokers without a running pod from its own pods, in parallel, and removes the pods that a
// killed kdr has left. It reads the disk of a running pod from inside.
import { afterAll, beforeAll, expect, it } from 'vitest'
import { readClaimSize } from '../../src/adapters/kubernetes/disks/claims.ts'
import { execInPod } from '../../src/adapters/kubernetes/network/exec.ts'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { MIB } from '../../src/units.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { makeBusyboxStatefulSet, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const NAMESPACE = 'kdr-looks'
const NAMES = [0, 1, 2, 3, 4, 5].map((ordinal) => `many-${ordinal}`)
const LABELS = { 'app.kubernetes.io/managed-by': 'kdr', 'kdr.dev/purpose': 'look-at-disks' }

let testNamespace: TestNamespace
let platform: ReturnType<typeof openKubernetes>

/** Service accounts of the pods that looked. */
const accounts = new Set<string | undefined>()

const listReaderPods = async (): Promise<readonly string[]> => {
  const labelSelector = Object.entries(LABELS)
    .map(([key, value]) => `${key}=${value}`)
    .join()
  const { items } = await testNamespace.client.core.listNamespacedPod({ namespace: NAMESPACE, labelSelector })
  for (const { spec } of items) accounts.add(spec?.serviceAccountName)
  return items.map(({ metadata }) => `${metadata?.name} ${metadata?.uid}`)
}

/** As a kdr that was killed while it looked leaves it. */
const createLeftoverPod = (name: string) =>
  testNamespace.apply({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace: NAMESPACE, labels: LABELS },
    spec: {
      containers: [{ name: 'kdr', image: 'kdr.local/tools:1', command: ['sleep', '900'] }],
      terminationGracePeriodSeconds: 1,
    },
  })

/** As charts and operators have it: what the account may do, its pods may. */
const withAccount = (set: ReturnType<typeof makeBusyboxStatefulSet>) => {
  const { spec } = set as { readonly spec: { readonly template: { readonly spec: object } } }
  const template = { ...spec.template, spec: { ...spec.template.spec, serviceAccountName: 'brokers' } }
  return { ...set, spec: { ...spec, template } }
}

beforeAll(async () => {
  testNamespace = await openTestNamespace(NAMESPACE, { broker: 'app=many' })
  platform = openKubernetes(testNamespace.settings)
  const identify =
    'printf "cluster.id=abc\\nnode.id=%s\\n" $(($(hostname | tail -c 2) + 1)) > /data/meta.properties; touch /data/recovery-point-offset-checkpoint'
  const waits = "trap 'exit 0' TERM; sleep 100000 & wait"
  await testNamespace.apply({
    apiVersion: 'v1',
    kind: 'ServiceAccount',
    metadata: { name: 'brokers', namespace: NAMESPACE },
  })
  await testNamespace.apply(
    makeBusyboxStatefulSet(NAMESPACE, 'crashing', `${identify}; exit 1`, { storageClass: 'standard' }),
  )
  const set = makeBusyboxStatefulSet(NAMESPACE, 'many', `${identify}; ${waits}`, {
    replicas: NAMES.length,
    storageClass: 'standard',
    policy: 'Parallel',
  })
  await testNamespace.apply(withAccount(set))
  await Promise.all(NAMES.map((name) => testNamespace.ready(name)))
  await testNamespace.client.apps.patchNamespacedStatefulSet({
    name: 'many',
    namespace: NAMESPACE,
    body: [{ op: 'replace', path: '/spec/replicas', value: 0 }],
  })
  await waitForValue(
    'every pod is gone',
    async () => (await Promise.all(NAMES.map((name) => testNamespace.pod(name)))).every((pod) => pod === null),
    {
      timeout: 120_000,
    },
  )
})

afterAll(async () => {
  await platform.close()
  await testNamespace.remove()
})

it('reads several disks in parallel, and removes the helper pods that a killed kdr process left behind', async () => {
  await createLeftoverPod('kdr-look-many-1')
  await createLeftoverPod('kdr-look-gone-7')
  const left = await listReaderPods()
  expect(left).toHaveLength(2)
  accounts.clear()
  let looking = true
  let most = 0
  const watching = waitForValue(
    'the looks end',
    async () => {
      most = Math.max(most, (await listReaderPods()).filter((pod) => !left.includes(pod)).length)
      return !looking
    },
    { timeout: 240_000 },
  )
  const looks = NAMES.map((name) => platform.inspect({ name, uid: null }, { replicas: false }, newDeadline(200_000)))
  await Promise.all(looks).finally(() => {
    looking = false
  })
  await watching
  expect(most).toBeGreaterThan(2)
  expect(accounts).toContain('brokers')
  expect(await listReaderPods()).toEqual([])
  const seen = (await platform.members(newDeadline())).filter(({ name }) => NAMES.includes(name))
  expect(
    seen.map(({ id, volumes }) => [
      id.known && id.value,
      volumes.every(({ state }) => state.known && state.value === 'intact'),
    ]),
  ).toEqual(NAMES.map((_, at) => [at + 1, true]))
})

it('reads the disk of a crash-looping pod from a second pod', async () => {
  const crashing = openKubernetes({ ...testNamespace.settings, selectors: { broker: 'app=crashing' } })
  const disk = async () =>
    (await crashing.members(newDeadline())).flatMap(({ volumes }) => volumes.map(({ state }) => state))
  const state = async () => (await testNamespace.pod('crashing-0'))?.status?.containerStatuses?.[0]
  // From the third crash on, the kubelet waits for 20 s and more.
  await waitForValue(
    'it is held back',
    async () =>
      ((await state())?.restartCount ?? 0) > 1 && (await state())?.state?.waiting?.reason === 'CrashLoopBackOff',
  )
  const endedAt = Number((await state())?.lastState?.terminated?.finishedAt)
  expect(await crashing.members(newDeadline())).toMatchObject([{ stoppedAt: endedAt + 1000 }])
  expect(await disk()).toMatchObject([{ known: false }])
  await crashing.inspect({ name: 'crashing-0', uid: null }, { replicas: false }, newDeadline())
  expect(await disk()).toMatchObject([{ known: true, value: 'intact' }])
  expect(await listReaderPods()).toEqual([])
  await crashing.close()
})

/** Starts a pod with a disk of 4 MiB, to which `fillCommand` writes. kdr takes it for the only broker. */
const startPodWithSmallDisk = async (app: string, fillCommand: string) => {
  const name = `${app}-0`
  const script = `echo node.id=1 > /data/meta.properties; ${fillCommand} > /data/filler; sleep 100000`
  await testNamespace.apply({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace: NAMESPACE, labels: { app } },
    spec: {
      containers: [
        {
          name: 'tools',
          image: 'kdr.local/tools:1',
          command: ['sh', '-c', script],
          volumeMounts: [{ name: 'data', mountPath: '/data' }],
        },
      ],
      volumes: [{ name: 'data', emptyDir: { medium: 'Memory', sizeLimit: '4Mi' } }],
      terminationGracePeriodSeconds: 1,
    },
  })
  await testNamespace.ready(name)
  const cluster = openKubernetes({ ...testNamespace.settings, selectors: { broker: `app=${app}` } })
  return {
    cluster,
    readFreeBytes: async () => {
      const usable = (await cluster.members(newDeadline()))[0]?.volumes[0]?.usableBytes
      return usable?.known === true ? usable.value : null
    },
    makeRoom: () => execInPod(testNamespace.client, name, 'tools', ['rm', '/data/filler'], newDeadline()),
  }
}

it('sees at once that the full disk of a running pod has room again', async () => {
  const { cluster, readFreeBytes, makeRoom } = await startPodWithSmallDisk('full', 'cat /dev/zero')
  await waitForValue('the disk is full', async () => (await readFreeBytes()) === 0)

  await makeRoom()
  expect(await readFreeBytes()).not.toBe(0)
  await waitForValue('the disk has room', async () => ((await readFreeBytes()) ?? 0) > 0)
  await cluster.close()
})

it('measures a nearly full disk again when a volume has grown', async () => {
  const { cluster, readFreeBytes, makeRoom } = await startPodWithSmallDisk('tight', 'head -c 3800000 /dev/zero')
  const isNearlyFull = async () => ((await readFreeBytes()) ?? Number.POSITIVE_INFINITY) < MIB
  await waitForValue('the disk is nearly full', isNearlyFull)

  // The lab has no driver that grows volumes. So the test makes the room, and kdr waits for a claim that has its size.
  await makeRoom()
  const claim = await readClaimSize(testNamespace.client, 'data-many-0', newDeadline())
  await cluster.diskSpace?.grow(claim, claim.bytes, newDeadline())

  expect(await isNearlyFull()).toBe(false)
  await waitForValue('the disk has room', async () => ((await readFreeBytes()) ?? 0) > MIB)
  await cluster.close()
})
