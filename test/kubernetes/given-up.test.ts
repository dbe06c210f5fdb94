// A rebuild that was given up, on a real API server with small pods in the place of ZooKeeper and Kafka: it goes on with its own disks
// whenever somebody runs it again, and an old disk that has come back meanwhile is refused.
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import type { PlatformReader, PlatformWriter } from '../../src/ports/platform.ts'
import { captureErrorCode } from '../contract/subject.ts'
import { kubectl } from './harness.ts'
import { makeBusyboxStatefulSet, newDeadline, openTestNamespace, type TestNamespace, waitForValue } from './test-namespace.ts'

const NAMESPACE = 'kdr-test-given-up'
const SETS = ['zookeeper', 'kafka'] as const
const MARK = 'kdr.dev/rebuilding'
const FOREVER = 'trap exit TERM; while :; do sleep 1; done'

let space: TestNamespace
let platform: PlatformReader & PlatformWriter

const inSpace = (...args: readonly string[]): string => kubectl('-n', NAMESPACE, ...args)
const volumeOf = (set: string): string => inSpace('get', 'pvc', `data-${set}-0`, '-o', 'jsonpath={.spec.volumeName}')
const builder = () => {
  if (platform.rebuild === null || platform.builder === null) throw new Error('Kubernetes builds no cluster')
  return { ...platform.rebuild, ...platform.builder }
}
const plan = () => builder().plan([], newDeadline())
const deployed = async () => captureErrorCode(builder().deploy([], await plan(), newDeadline()))

const stopped = async (set: string): Promise<void> => {
  inSpace('scale', 'statefulset', set, '--replicas=0')
  await waitForValue(`${set}-0 is gone`, async () => (await space.pod(`${set}-0`)) === null)
}

/** Its object alone, under a claim that still names it: the files stay where they are. */
const forget = (volume: string): void => {
  kubectl('delete', 'pv', volume, '--wait=false')
  kubectl('patch', 'pv', volume, '--type', 'merge', '-p', '{"metadata":{"finalizers":null}}')
}

/** Claim, object and files. */
const discard = async (set: string): Promise<void> => {
  const volume = volumeOf(set)
  inSpace('delete', 'pvc', `data-${set}-0`)
  await waitForValue(`${volume} is deleted`, () => !kubectl('get', 'pv', '-o', 'name').includes(volume))
}

beforeAll(async () => {
  space = await openTestNamespace(NAMESPACE, {})
  platform = openKubernetes(space.settings)
  for (const set of SETS) {
    await space.apply(makeBusyboxStatefulSet(NAMESPACE, set, FOREVER, { storageClass: 'standard' }))
    inSpace('annotate', 'statefulset', set, 'kubectl.kubernetes.io/last-applied-configuration={"spec":{"replicas":1}}')
  }
  for (const set of SETS) await space.ready(`${set}-0`)
})
afterAll(async () => {
  await platform.close()
  await space.remove()
})

it('goes on with the disks of a rebuild that was given up, and refuses an old one that came back', async () => {
  const old = JSON.parse(kubectl('get', 'pv', volumeOf('kafka'), '-o', 'json'))
  for (const set of SETS) {
    await stopped(set)
    forget(volumeOf(set))
  }
  await waitForValue('both claims are lost', async () => (await plan()).changes.filter(({ what }) => what.startsWith('volume claim')).length === 2)

  const givenUp = new AbortController()
  const registered = async () => {
    if ((await space.pod('kafka-0'))?.status?.phase === 'Running') givenUp.abort()
    return false
  }
  await expect(builder().deploy([], { ...(await plan()), registered }, AbortSignal.any([givenUp.signal, newDeadline(240_000)]))).rejects.toThrow('aborted')
  expect(await plan()).toMatchObject({ begun: true })

  // Three years later.
  for (const set of SETS) {
    const [, ...claims] = inSpace('get', 'statefulset', set, '-o', `jsonpath={.metadata.annotations.${MARK.replaceAll('.', '\\.')}}`).split(' ')
    inSpace('annotate', '--overwrite', 'statefulset', set, `${MARK}=${['2023-01-01T00:00:00.000Z', ...claims].join(' ')}`)
  }
  expect(await plan()).toMatchObject({ begun: true })

  const { spec, metadata } = old
  const { uid: _, resourceVersion: __, ...claimRef } = spec.claimRef
  const annotations = { 'pv.kubernetes.io/provisioned-by': metadata.annotations?.['pv.kubernetes.io/provisioned-by'] }
  await space.apply({ apiVersion: 'v1', kind: 'PersistentVolume', metadata: { name: metadata.name, annotations }, spec: { ...spec, claimRef } })
  await waitForValue('the old disk is Available', async () => (await builder().looseVolumes(newDeadline())).length === 1)
  expect(await deployed()).toBe('old-data')

  await stopped('kafka')
  await discard('kafka')
  inSpace('scale', 'statefulset', 'kafka', '--replicas=1')
  await space.ready('kafka-0')
  expect(volumeOf('kafka')).toBe(metadata.name)
  expect(await plan()).not.toHaveProperty('begun')
  await stopped('kafka')
  expect(await deployed()).toBe('old-data')

  // Without it the rebuild goes on, to its end.
  await discard('kafka')
  await builder().deploy([], await plan(), newDeadline(240_000))
  expect(volumeOf('kafka')).not.toBe(metadata.name)
  expect(await plan()).toEqual(expect.objectContaining({ changes: [] }))
  expect(await plan()).not.toHaveProperty('begun')
})

it('creates no StatefulSet over the claims that an earlier one has left', async () => {
  const manifest = path.join(mkdtempSync(path.join(tmpdir(), 'kdr-manifest-')), 'kafka.json')
  writeFileSync(manifest, JSON.stringify(makeBusyboxStatefulSet(NAMESPACE, 'kafka', FOREVER, { storageClass: 'standard' })))
  inSpace('delete', 'statefulset', 'kafka')
  await waitForValue('kafka-0 is gone', async () => (await space.pod('kafka-0')) === null)
  expect(await captureErrorCode(builder().plan([manifest], newDeadline()))).toBe('old-data')

  await discard('kafka')
  expect((await builder().plan([manifest], newDeadline())).changes).toEqual([{ what: 'StatefulSet kafka', change: 'create', diff: [] }])
})
