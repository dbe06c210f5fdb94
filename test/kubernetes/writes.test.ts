// Every write names the version that kdr read. It is refused if the object has changed, and touches no other object.
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { getSpecVersion } from '../../src/adapters/kubernetes/objects.ts'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { getPodIncarnation } from '../../src/adapters/kubernetes/read/pods.ts'
import { systemClock } from '../../src/adapters/system/clock.ts'
import { openKubernetesFaults } from '../../src/lab/kubernetes/faults.ts'
import type { WorkloadWriter } from '../../src/ports/platform.ts'
import { MIB, minutes } from '../../src/units.ts'
import { describeStatefulSetContract } from '../contract/stateful-set.contract.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { kubectl } from './harness.ts'
import { makeBusyboxStatefulSet, makeService, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const NAMESPACE = 'kdr-writes'
const IDLE_SCRIPT = "trap 'exit 0' TERM; sleep 100000 & wait"
/** Fails until it is told to run. */
const CRASH_SCRIPT = `test -e /data/well && { ${IDLE_SCRIPT}; }; sleep 1; exit 3`
const GRACE = { grace: minutes(1) }

let testNamespace: TestNamespace
let platform: ReturnType<typeof openKubernetes>
let workloads: WorkloadWriter

const readUid = async (name: string): Promise<string> => {
  const pod = await testNamespace.pod(name)
  const now = pod === null ? null : getPodIncarnation(pod)
  if (now === null) throw new Error(`${name} does not run`)
  return now
}

const readStatefulSet = (name: string) =>
  testNamespace.client.apps.readNamespacedStatefulSet({ name, namespace: NAMESPACE })
const readSpecVersion = async (name: string): Promise<string> => getSpecVersion((await readStatefulSet(name)).metadata)

/** Nothing has to be written any more: every version stays as it is. */
const waitForSettled = (name: string) =>
  waitForValue(`StatefulSet ${name} has settled`, async () => {
    const { spec, status, metadata } = await readStatefulSet(name)
    return status?.readyReplicas === spec?.replicas && status?.observedGeneration === metadata?.generation
  })

beforeAll(async () => {
  testNamespace = await openTestNamespace(NAMESPACE, { broker: 'app in (kafka,sick,scaled)' })
  platform = openKubernetes(testNamespace.settings)
  if (platform.workloads === null) throw new Error('no workloads on Kubernetes')
  workloads = platform.workloads
  await testNamespace.apply(
    makeService(NAMESPACE, 'kafka-headless', { clusterIP: 'None', selector: { app: 'kafka' }, ports: [{ port: 7 }] }),
  )
  await testNamespace.apply(
    makeBusyboxStatefulSet(NAMESPACE, 'kafka', IDLE_SCRIPT, { replicas: 2, storageClass: 'retain' }),
  )
  await testNamespace.apply(makeBusyboxStatefulSet(NAMESPACE, 'sick', CRASH_SCRIPT, { storageClass: 'standard' }))
  await Promise.all(['kafka-0', 'kafka-1'].map((name) => testNamespace.ready(name)))
})

afterAll(async () => {
  await platform.close()
  const { items } = await testNamespace.client.core.listPersistentVolume()
  await testNamespace.remove()
  for (const { metadata, spec } of items) {
    if (spec?.claimRef?.namespace === NAMESPACE && spec.persistentVolumeReclaimPolicy === 'Retain')
      await testNamespace.client.core.deletePersistentVolume({ name: metadata?.name ?? '' })
  }
})

describe('stopping a pod', () => {
  it('refuses if the pod was replaced since kdr last read it, and leaves the new pod unchanged', async () => {
    const before = await testNamespace.pod('kafka-1')
    await expect(
      platform.stop({ name: 'kafka-1', uid: `${await readUid('kafka-1')}0` }, GRACE, newDeadline()),
    ).rejects.toMatchObject({
      code: 'member-changed',
      exit: 'refused',
    })
    await expect(platform.stop({ name: 'kafka-1', uid: null }, GRACE, newDeadline())).rejects.toMatchObject({
      code: 'member-changed',
    })
    await expect(platform.stop({ name: 'registry-0', uid: null }, GRACE, newDeadline())).rejects.toMatchObject({
      code: 'no-such-member',
    })
    expect((await testNamespace.pod('kafka-1'))?.metadata).toEqual(before?.metadata)
  })

  it('refuses if the container has restarted within the same pod', async () => {
    const before = await readUid('kafka-1')
    await platform.exec({ name: 'kafka-1', uid: before }, ['sh', '-c', 'kill -TERM 1'], newDeadline())
    const after = await waitForValue('the container runs anew', async () => {
      const pod = await testNamespace.pod('kafka-1')
      const now = pod === null ? null : getPodIncarnation(pod)
      return now !== null && now !== before && now
    })
    expect(after.split('/')[0]).toBe(before.split('/')[0])
    await expect(platform.stop({ name: 'kafka-1', uid: before }, GRACE, newDeadline())).rejects.toMatchObject({
      code: 'member-changed',
    })
    await expect(platform.exec({ name: 'kafka-1', uid: before }, ['true'], newDeadline())).rejects.toMatchObject({
      code: 'member-changed',
    })
  })

  it('deletes exactly that pod with a grace period of at least 2 min, and its StatefulSet creates a new pod', async () => {
    const before = await readUid('kafka-1')
    const graces: (number | undefined)[] = []
    const watching = waitForValue('the pod is on its way out', async () => {
      const now = await testNamespace.pod('kafka-1')
      if (now?.metadata?.deletionTimestamp !== undefined) graces.push(now.metadata.deletionGracePeriodSeconds)
      return now?.metadata?.uid !== before.split('/')[0]
    })
    await platform.stop({ name: 'kafka-1', uid: before }, GRACE, newDeadline())
    expect((await testNamespace.pod('kafka-1'))?.metadata?.uid).not.toBe(before.split('/')[0])
    await watching
    for (const grace of graces) expect(grace).toBe(120)
    await testNamespace.ready('kafka-1')
  })

  it('reports a memory limit that was raised in place, and that the new pod loses', async () => {
    await testNamespace.apply(makeBusyboxStatefulSet(NAMESPACE, 'resized', IDLE_SCRIPT, { memoryLimit: '64Mi' }))
    await testNamespace.ready('resized-0')
    const resized = openKubernetes({ ...testNamespace.settings, selectors: { broker: 'app=resized' } })
    onTestFinished(resized.close)
    const readLimits = async () => (await resized.members(newDeadline())).map((node) => node.raisedMemoryLimit)
    expect(await readLimits()).toEqual([undefined])

    const patch = { spec: { containers: [{ name: 'tools', resources: { limits: { memory: '128Mi' } } }] } }
    kubectl('-n', NAMESPACE, 'patch', 'pod', 'resized-0', '--subresource=resize', '-p', JSON.stringify(patch))
    expect(await readLimits()).toEqual([{ podBytes: 128 * MIB, templateBytes: 64 * MIB }])

    await resized.stop({ name: 'resized-0', uid: await readUid('resized-0') }, GRACE, newDeadline())
    await testNamespace.ready('resized-0')
    expect(await readLimits()).toEqual([undefined])
  })
})

describe('starting a pod', () => {
  it('refuses to start a node that is already running', async () => {
    await expect(platform.start({ name: 'kafka-0', uid: null }, newDeadline())).rejects.toMatchObject({
      code: 'member-changed',
    })
  })

  it('scales the StatefulSet up when it was scaled down', async () => {
    await workloads.scale(
      { kind: 'StatefulSet', name: 'kafka', version: await readSpecVersion('kafka') },
      1,
      newDeadline(),
    )
    await waitForValue('kafka-1 is gone', async () => (await testNamespace.pod('kafka-1')) === null)
    await expect(platform.start({ name: 'kafka-1', uid: 'another' }, newDeadline())).rejects.toMatchObject({
      code: 'member-changed',
    })
    await platform.start({ name: 'kafka-1', uid: null }, newDeadline())
    expect((await readStatefulSet('kafka')).spec?.replicas).toBe(2)
    expect(await readUid('kafka-1')).toContain('/')
    await testNamespace.ready('kafka-1')
  })

  it('replaces a pod in CrashLoopBackOff', async () => {
    const waiting = () =>
      waitForValue(
        'it is held back',
        async () => {
          const pod = await testNamespace.pod('sick-0')
          const { state, lastState } = pod?.status?.containerStatuses?.[0] ?? {}
          // For 10 s more at least: it would be started by itself while kdr looks.
          const [, backOff = '0'] = /back-off (\d+)s/.exec(state?.waiting?.message ?? '') ?? []
          const left = Number(backOff) * 1000 - (Date.now() - (lastState?.terminated?.finishedAt?.getTime() ?? 0))
          return state?.waiting?.reason === 'CrashLoopBackOff' && left > 10_000 && pod
        },
        { timeout: 120_000 },
      )
    const before = await waiting()
    await platform.start({ name: 'sick-0', uid: null }, newDeadline(60_000))
    const after = await testNamespace.pod('sick-0')
    expect(after?.metadata?.uid).not.toBe(before.metadata?.uid)
    expect(after?.status?.containerStatuses?.[0]?.restartCount).toBeLessThan(2)
  })

  it('explains why a pod with a missing image cannot start', async () => {
    await testNamespace.apply(
      makeBusyboxStatefulSet(NAMESPACE, 'sick', IDLE_SCRIPT, {
        storageClass: 'standard',
        image: 'kdr.local/never-built:1',
      }),
    )
    await waitForValue('it waits for its image', async () => {
      const reason = (await testNamespace.pod('sick-0'))?.status?.containerStatuses?.[0]?.state?.waiting?.reason
      return reason === 'ImagePullBackOff' || reason === 'ErrImagePull'
    })
    await expect(platform.start({ name: 'sick-0', uid: null }, newDeadline(60_000))).rejects.toMatchObject({
      code: 'start-failed',
      message: expect.stringMatching(/sick-0 did not start .*(ImagePullBackOff|ErrImagePull)/),
    })
  })
})

describe('scaling and recreating workloads', () => {
  it('refuses a workload that has changed since it was read', async () => {
    const stale = await readSpecVersion('kafka')
    await workloads.scale({ kind: 'StatefulSet', name: 'kafka', version: stale }, 3, newDeadline())
    await expect(
      workloads.scale({ kind: 'StatefulSet', name: 'kafka', version: stale }, 0, newDeadline()),
    ).rejects.toMatchObject({
      code: 'workload-changed',
      exit: 'refused',
    })
    expect((await readStatefulSet('kafka')).spec?.replicas).toBe(3)
    await testNamespace.ready('kafka-2')
    await expect(
      workloads.recreate(
        { name: 'kafka', version: stale },
        { podManagementPolicy: 'Parallel', replicas: 3 },
        () => {},
        newDeadline(),
      ),
    ).rejects.toMatchObject({
      code: 'workload-changed',
    })
  })

  it('changes immutable fields of a StatefulSet while its pods keep running', async () => {
    await waitForSettled('kafka')
    const names = ['kafka-0', 'kafka-1', 'kafka-2']
    const before = await Promise.all(names.map(readUid))
    const old = await readStatefulSet('kafka')
    const kept: string[] = []
    const looked = await readSpecVersion('kafka')
    // What is no part of its spec refuses nothing, and is carried over all the same.
    kubectl('-n', NAMESPACE, 'annotate', 'statefulset', 'kafka', 'note=written since')
    await workloads.recreate(
      { name: 'kafka', version: looked },
      { podManagementPolicy: 'Parallel', replicas: 3 },
      (manifest) => kept.push(manifest),
      newDeadline(),
    )
    const now = await readStatefulSet('kafka')
    expect(now.metadata?.uid).not.toBe(old.metadata?.uid)
    expect(now.metadata?.annotations).toMatchObject({ note: 'written since' })
    expect([now.spec?.podManagementPolicy, now.spec?.replicas]).toEqual(['Parallel', 3])
    const owned = async () =>
      (await testNamespace.pod('kafka-2'))?.metadata?.ownerReferences?.[0]?.uid === now.metadata?.uid
    await waitForValue('the new set has adopted its pods', owned)
    await waitForSettled('kafka')
    expect(await Promise.all(names.map(readUid))).toEqual(before)
    expect(kept).toHaveLength(1)
    expect(JSON.parse(kept[0] ?? '')).toMatchObject({
      kind: 'StatefulSet',
      metadata: { name: 'kafka' },
      spec: { podManagementPolicy: 'OrderedReady' },
    })
  })

  it('creates a deleted StatefulSet from its saved manifest, and leaves an existing one alone', async () => {
    const kept: string[] = []
    const recreate = async () =>
      workloads.recreate(
        { name: 'kafka', version: await readSpecVersion('kafka') },
        { podManagementPolicy: 'Parallel', replicas: 3 },
        (manifest) => kept.push(manifest),
        newDeadline(),
      )
    await recreate()
    await workloads.createOrdered(kept[0] ?? '', newDeadline())
    expect((await readStatefulSet('kafka')).spec?.podManagementPolicy).toBe('Parallel')

    const pod = await readUid('kafka-2')
    kubectl('-n', NAMESPACE, 'delete', 'statefulset', 'kafka', '--cascade=orphan', '--wait=false')
    await workloads.createOrdered(kept[0] ?? '', newDeadline())
    expect((await readStatefulSet('kafka')).spec).toMatchObject({ podManagementPolicy: 'OrderedReady', replicas: 3 })
    await waitForSettled('kafka')
    expect(await readUid('kafka-2')).toBe(pod)
  })

  it('deletes nothing if the API server would reject the new StatefulSet', async () => {
    const kept: string[] = []
    const change = { podManagementPolicy: 'Sideways' as 'Parallel', replicas: 3 }
    await expect(
      workloads.recreate(
        { name: 'kafka', version: await readSpecVersion('kafka') },
        change,
        (manifest) => kept.push(manifest),
        newDeadline(),
      ),
    ).rejects.toMatchObject({ code: 'invalid' })
    expect(kept).toEqual([])
    expect((await readStatefulSet('kafka')).metadata?.deletionTimestamp).toBeUndefined()
  })
})

describeStatefulSetContract('kubernetes', async () => {
  // What a broker leaves that has run: a disk that was only formatted is a blank one.
  const identify =
    'printf "cluster.id=abc\\nnode.id=%s\\n" $(($(hostname | tail -c 2) + 1)) > /data/meta.properties; touch /data/recovery-point-offset-checkpoint'
  await testNamespace.apply(
    makeBusyboxStatefulSet(NAMESPACE, 'scaled', `${identify}; ${IDLE_SCRIPT}`, {
      replicas: 3,
      storageClass: 'standard',
    }),
  )
  const names = ['scaled-0', 'scaled-1', 'scaled-2'] as const
  await Promise.all(names.map((name) => testNamespace.ready(name)))
  return { platform, write: platform, names, newDeadline, clock: systemClock }
})

describe('injecting faults on Kubernetes', () => {
  it('refuses a namespace that is not marked disposable', async () => {
    const faults = openKubernetesFaults({ ...testNamespace.settings, namespace: 'kube-system', cluster: 'production' })
    await expect(faults.inject('kill-broker', {}, newDeadline())).rejects.toMatchObject({
      code: 'not-disposable',
      exit: 'refused',
    })
    await expect(faults.inject('pause-broker', {}, newDeadline())).rejects.toMatchObject({
      code: 'not-on-this-platform',
    })
  })
})
