// StatefulSets and claims come back around their kept volumes, with small pods instead of Kafka.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, assert, beforeAll, expect, it } from 'vitest'
import { openKubernetes } from '../../src/adapters/kubernetes/open-kubernetes.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { createSandbox } from '../real/harness.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import { getKubernetesSettings, kubectl } from './harness.ts'
import { deleteKeptVolumes, deleteNamespaceNow, listNamespaceVolumes } from './kept-volumes.ts'
import {
  applyYaml,
  deleteYaml,
  openAdminClient,
  readShippedManifest,
  writeAccountKubeconfig,
} from './service-accounts.ts'
import { makeBusyboxStatefulSet, makeService } from './test-namespace.ts'

const NAMESPACE = 'kdr-test-volumes-sets'
const SCRIPT = 'trap exit TERM; sleep 999 & wait'
const sandbox = createSandbox()
const file = join(sandbox.home, 'kafka.json')
const settings = { ...getKubernetesSettings(NAMESPACE), deployment: [file] }
const platform = openKubernetes(settings)
const admin = openAdminClient(NAMESPACE)
const roles = ['rbac-read-only.yaml', 'rbac-recovery.yaml'].map((name) => readShippedManifest(name, NAMESPACE))
const inNamespace = (...args: readonly string[]) => kubectl('-n', NAMESPACE, ...args)
const findVolume = (claim: string) => inNamespace('get', 'pvc', claim, '-o', 'jsonpath={.spec.volumeName}')

const plan = (gone: readonly string[] = []) => {
  assert(platform.rebuild?.planMissingSets)
  return platform.rebuild.planMissingSets({ sets: ['kafka'], gone }, newDeadline())
}
const create = async (gone: readonly string[] = [], { builder } = platform) => {
  const approved = (await plan(gone)).bindings.map(({ volume }) => volume)
  return builder?.createMissingSets?.({ sets: ['kafka'], gone, approved }, newDeadline(180_000))
}
const describeNodes = async () =>
  (await platform.members(newDeadline())).map(
    ({ name, missingSet, volumes }) => `${name} ${missingSet ? 'missing' : 'exists'} ${volumes[0]?.backing?.phase}`,
  )

beforeAll(() => {
  const items = [
    makeService(NAMESPACE, 'kafka-headless', { clusterIP: 'None', selector: { app: 'kafka' }, ports: [{ port: 7 }] }),
    makeBusyboxStatefulSet(NAMESPACE, 'kafka', SCRIPT, { storageClass: 'retain', replicas: 2, policy: 'Parallel' }),
    makeBusyboxStatefulSet(NAMESPACE, 'redis', SCRIPT, { storageClass: 'retain' }),
  ]
  writeFileSync(file, JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
  kubectl('create', 'namespace', NAMESPACE)
  inNamespace('apply', '-f', file)
  inNamespace('rollout', 'status', 'statefulset')
}, 300_000)
afterAll(async () => {
  for (const text of roles) await deleteYaml(admin, text)
  deleteKeptVolumes(NAMESPACE)
  admin.close()
  await Promise.all([platform.close(), sandbox.clear()])
}, 300_000)

it('binds the volumes of a deleted namespace, and creates its objects without a pod of Kafka', async () => {
  const before = listNamespaceVolumes(NAMESPACE)
  deleteNamespaceNow(NAMESPACE)
  expect(await describeNodes()).toEqual(['kafka-0 missing Kept', 'kafka-1 missing Kept'])
  const identity = await platform.identity(newDeadline())
  expect(await plan()).toMatchObject({
    creations: [`Namespace ${NAMESPACE}`, 'Service kafka-headless', 'StatefulSet redis', 'StatefulSet kafka'],
    problem: null,
  })

  expect(await create()).toEqual([])
  expect(await describeNodes()).toEqual(['kafka-0 exists Bound', 'kafka-1 exists Bound'])
  expect(inNamespace('get', 'statefulsets', '-o', 'jsonpath={.items[*].spec.replicas}')).toBe('0 1')
  expect(before.map(({ claim }) => findVolume(claim ?? ''))).toEqual(before.map(({ name }) => name))
  expect(await platform.identity(newDeadline())).toEqual(identity)
  expect(await plan()).toMatchObject({ creations: [], bindings: [] })
}, 300_000)

it('creates nothing without the permission to bind, and prints one command after which it goes on', async () => {
  for (const text of roles) await applyYaml(admin, text)
  const kubeconfig = await writeAccountKubeconfig(admin, 'kdr-recovery', sandbox.home)
  const limited = openKubernetes({ ...settings, kubeconfig })
  const volumes = ['data-kafka-0', 'data-kafka-1'].map(findVolume)
  inNamespace('delete', 'statefulset/kafka', 'pvc/data-kafka-0', 'pvc/data-kafka-1')

  const hint = await create([], limited).catch((error) => spellCommands(error.hint))
  expect(inNamespace('get', 'statefulset/kafka', '--ignore-not-found')).toBe('')
  const [, command = '', patch = ''] = /(patch pv .* -p) '(.*?)'/.exec(String(hint)) ?? []
  kubectl(...command.split(' '), patch)
  expect(await create([], limited).finally(limited.close)).toEqual([])
  expect(['data-kafka-0', 'data-kafka-1'].map(findVolume)).toEqual(volumes)
}, 300_000)

it('refuses two volumes for one claim until one is given up, and keeps a node whose only volume is given up', async () => {
  const [older, ofLast] = [findVolume('data-kafka-0'), findVolume('data-kafka-1')]
  inNamespace('delete', 'pvc/data-kafka-0')
  inNamespace('scale', 'statefulset/kafka', '--replicas=1')
  inNamespace('rollout', 'status', 'statefulset/kafka')
  const newer = findVolume('data-kafka-0')
  inNamespace('delete', 'statefulset/kafka', 'pvc/data-kafka-0', 'pvc/data-kafka-1')
  await waitUntil('its pod is gone', async () => inNamespace('get', 'pod/kafka-0', '--ignore-not-found') === '')

  const { problem } = await plan()
  for (const name of [older, newer, 'data-kafka-0']) expect(problem?.why).toContain(name)
  expect(await plan([newer, ofLast])).toMatchObject({ problem: null, bindings: [{ volume: older }] })
  await create([newer, ofLast])
  expect(findVolume('data-kafka-0')).toBe(older)
  expect(await describeNodes()).toEqual(['kafka-0 exists Bound', 'kafka-1 exists Missing'])
  expect(kubectl('get', 'pv', newer, ofLast, '-o', 'jsonpath={.items[*].status.phase}')).toBe('Released Released')
}, 300_000)

it('releases a volume that it has bound, keeps it, and removes no claim that a pod may use', async () => {
  const volume = findVolume('data-kafka-0')
  const release = { bindings: [{ volume, claim: 'data-kafka-0' }], foreign: [volume], rivals: [] }
  const isRebound = async () => (await platform.members(newDeadline()))[0]?.volumes[0]?.backing?.rebound !== undefined
  expect(await isRebound()).toBe(true)
  kubectl('patch', 'pv', volume, '-p', '{"spec":{"persistentVolumeReclaimPolicy":"Delete"}}')
  await platform.builder?.releaseVolumes?.(release, newDeadline())
  await waitUntil('it is released', async () => (await describeNodes())[0] === 'kafka-0 exists Kept')
  expect(listNamespaceVolumes(NAMESPACE)).toContainEqual({ name: volume, claim: 'data-kafka-0', reclaim: 'Retain' })
  const unused = await platform.rebuild?.unusedVolumes(newDeadline())
  expect(unused?.find(({ name }) => name === volume)?.state.known).toBe(false)

  await create()
  expect([findVolume('data-kafka-0'), await isRebound()]).toEqual([volume, true])
  for (const replicas of [1, 0]) inNamespace('scale', 'statefulset/kafka', `--replicas=${replicas}`)
  expect(await isRebound()).toBe(false)
  await expect(platform.builder?.releaseVolumes?.(release, newDeadline())).rejects.toMatchObject({
    code: 'member-changed',
  })
}, 300_000)
