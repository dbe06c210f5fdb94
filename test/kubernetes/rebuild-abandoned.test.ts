// An abandoned rebuild, on a real API server with small pods instead of ZooKeeper and Kafka.
// The next run reuses its disks, and refuses an old disk that has come back meanwhile.
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import type { PlatformReader, PlatformWriter } from '../../src/ports/platform.ts'
import { captureErrorCode } from '../contract/subject.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { kubectl } from './harness.ts'
import { makeBusyboxStatefulSet, openTestNamespace, type TestNamespace } from './test-namespace.ts'

const NAMESPACE = 'kdr-test-given-up'
const STATEFUL_SETS = ['zookeeper', 'kafka'] as const
const REBUILD_MARKER = 'kdr.dev/rebuilding'
const IDLE_SCRIPT = 'trap exit TERM; while :; do sleep 1; done'

let testNamespace: TestNamespace
let platform: PlatformReader & PlatformWriter

const kubectlInNamespace = (...args: readonly string[]): string => kubectl('-n', NAMESPACE, ...args)
const readVolumeName = (set: string): string =>
  kubectlInNamespace('get', 'pvc', `data-${set}-0`, '-o', 'jsonpath={.spec.volumeName}')
const builder = () => {
  if (platform.rebuild === null || platform.builder === null) throw new Error('Kubernetes builds no cluster')
  return { ...platform.rebuild, ...platform.builder }
}
const plan = () => builder().plan([], newDeadline())
const captureDeployError = async () => captureErrorCode(builder().deploy([], await plan(), newDeadline()))

const stopStatefulSet = async (set: string): Promise<void> => {
  kubectlInNamespace('scale', 'statefulset', set, '--replicas=0')
  await waitForValue(`${set}-0 is gone`, async () => (await testNamespace.pod(`${set}-0`)) === null)
}

/** Its object alone, under a claim that still names it: the files stay where they are. */
const deleteVolume = (volume: string): void => {
  kubectl('delete', 'pv', volume, '--wait=false')
  kubectl('patch', 'pv', volume, '--type', 'merge', '-p', '{"metadata":{"finalizers":null}}')
}

/** Claim, object and files. */
const discardDisk = async (set: string): Promise<void> => {
  const volume = readVolumeName(set)
  kubectlInNamespace('delete', 'pvc', `data-${set}-0`)
  await waitForValue(`${volume} is deleted`, () => !kubectl('get', 'pv', '-o', 'name').includes(volume))
}

beforeAll(async () => {
  testNamespace = await openTestNamespace(NAMESPACE, {})
  platform = openKubernetes(testNamespace.settings)
  for (const set of STATEFUL_SETS) {
    await testNamespace.apply(makeBusyboxStatefulSet(NAMESPACE, set, IDLE_SCRIPT, { storageClass: 'standard' }))
    kubectlInNamespace(
      'annotate',
      'statefulset',
      set,
      'kubectl.kubernetes.io/last-applied-configuration={"spec":{"replicas":1}}',
    )
  }
  for (const set of STATEFUL_SETS) await testNamespace.ready(`${set}-0`)
})
afterAll(async () => {
  await platform.close()
  await testNamespace.remove()
})

it('a rebuild continues on the disks that an abandoned rebuild created, but refuses if a disk of the lost cluster comes back', async () => {
  const old = JSON.parse(kubectl('get', 'pv', readVolumeName('kafka'), '-o', 'json'))
  for (const set of STATEFUL_SETS) {
    await stopStatefulSet(set)
    deleteVolume(readVolumeName(set))
  }
  await waitForValue(
    'both claims are lost',
    async () => (await plan()).changes.filter(({ what }) => what.startsWith('volume claim')).length === 2,
  )

  const givenUp = new AbortController()
  const registered = async () => {
    if ((await testNamespace.pod('kafka-0'))?.status?.phase === 'Running') givenUp.abort()
    return false
  }
  await expect(
    builder().deploy([], { ...(await plan()), registered }, AbortSignal.any([givenUp.signal, newDeadline(240_000)])),
  ).rejects.toThrow('aborted')
  expect(await plan()).toMatchObject({ begun: true })

  // Three years later.
  for (const set of STATEFUL_SETS) {
    const [, ...claims] = kubectlInNamespace(
      'get',
      'statefulset',
      set,
      '-o',
      `jsonpath={.metadata.annotations.${REBUILD_MARKER.replaceAll('.', '\\.')}}`,
    ).split(' ')
    kubectlInNamespace(
      'annotate',
      '--overwrite',
      'statefulset',
      set,
      `${REBUILD_MARKER}=${['2023-01-01T00:00:00.000Z', ...claims].join(' ')}`,
    )
  }
  expect(await plan()).toMatchObject({ begun: true })

  const { spec, metadata } = old
  const { uid: _, resourceVersion: __, ...claimRef } = spec.claimRef
  const annotations = { 'pv.kubernetes.io/provisioned-by': metadata.annotations?.['pv.kubernetes.io/provisioned-by'] }
  await testNamespace.apply({
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name: metadata.name, annotations },
    spec: { ...spec, claimRef },
  })
  await waitForValue(
    'the old disk is Available',
    async () => (await builder().unusedVolumes(newDeadline())).length === 1,
  )
  expect(await captureDeployError()).toBe('old-data')

  await stopStatefulSet('kafka')
  await discardDisk('kafka')
  kubectlInNamespace('scale', 'statefulset', 'kafka', '--replicas=1')
  await testNamespace.ready('kafka-0')
  expect(readVolumeName('kafka')).toBe(metadata.name)
  expect(await plan()).not.toHaveProperty('begun')
  await stopStatefulSet('kafka')
  expect(await captureDeployError()).toBe('old-data')

  // Without it the rebuild goes on, to its end.
  await discardDisk('kafka')
  await builder().deploy([], await plan(), newDeadline(240_000))
  expect(readVolumeName('kafka')).not.toBe(metadata.name)
  expect(await plan()).toEqual(expect.objectContaining({ changes: [] }))
  expect(await plan()).not.toHaveProperty('begun')
})

it('refuses to create a StatefulSet over the volume claims of an earlier StatefulSet', async () => {
  const manifest = path.join(mkdtempSync(path.join(tmpdir(), 'kdr-manifest-')), 'kafka.json')
  writeFileSync(
    manifest,
    JSON.stringify(makeBusyboxStatefulSet(NAMESPACE, 'kafka', IDLE_SCRIPT, { storageClass: 'standard' })),
  )
  kubectlInNamespace('delete', 'statefulset', 'kafka')
  await waitForValue('kafka-0 is gone', async () => (await testNamespace.pod('kafka-0')) === null)
  expect(await captureErrorCode(builder().plan([manifest], newDeadline()))).toBe('old-data')

  await discardDisk('kafka')
  expect((await builder().plan([manifest], newDeadline())).changes).toEqual([
    { what: 'StatefulSet kafka', change: 'create', diff: [] },
  ])
})
