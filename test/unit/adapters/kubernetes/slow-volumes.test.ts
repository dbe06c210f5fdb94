// Pods whose volumes attach slowly. A small API server on loopback lets half a minute pass with each reading of a pod.
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import path from 'node:path'
import { json } from 'node:stream/consumers'
import type { V1Pod } from '@kubernetes/client-node'
import { expect, it, onTestFinished, vi } from 'vitest'
import { openKubeClient } from '../../../../src/adapters/kubernetes/client.ts'
import {
  openDiskPodRunner,
  readUnmountedDisks,
  withBrokerClaims,
} from '../../../../src/adapters/kubernetes/disks/disk-pod.ts'
import { startNodePod } from '../../../../src/adapters/kubernetes/pod-writes.ts'
import { type ExpectedPod, parseRoleSelectors } from '../../../../src/adapters/kubernetes/read/roster.ts'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import { type Millis, minutes, seconds } from '../../../../src/units.ts'
import { makePod, makeStatefulSet } from '../../../helpers/kubernetes-objects.ts'
import { listenDuringTest } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createTempFolder, removeFolder } from '../../../helpers/temp-folder.ts'

/** The only pod is `existing`, or the one that kdr creates. It waits with `reason` until `runsAfter`. */
const openSlowCluster = async (runsAfter: Millis, reason = 'ContainerCreating', existing: V1Pod | null = null) => {
  const state = { elapsed: 0, pod: existing, created: null as V1Pod | null }
  const realNow = performance.now.bind(performance)
  vi.spyOn(performance, 'now').mockImplementation(() => realNow() + state.elapsed)
  vi.spyOn(systemClock, 'sleep').mockResolvedValue()
  const server = createServer(async (request, response) => {
    const send = (code: number, body: unknown) =>
      response.writeHead(code, { 'content-type': 'application/json' }).end(JSON.stringify(body))
    if (request.method === 'POST') {
      state.created = (await json(request)) as V1Pod
      state.pod = state.created
      return send(201, state.pod)
    }
    if (!request.url?.includes('/pods/')) return send(200, { metadata: {}, items: [] })
    if (request.method === 'DELETE') state.pod = null
    if (state.pod === null) return send(404, { kind: 'Status', code: 404 })
    state.elapsed += seconds(30)
    const { spec } = state.pod
    const containerStatuses = [{ name: spec?.containers[0]?.name, state: { waiting: { reason } } }]
    const status = state.elapsed < runsAfter ? { phase: 'Pending', containerStatuses } : { phase: 'Running' }
    return send(200, { ...state.pod, spec: { ...spec, nodeName: 'node1' }, status })
  })

  const folder = createTempFolder('api')
  const kubeconfig = path.join(folder, 'config')
  const cluster = { server: `http://127.0.0.1:${await listenDuringTest(server)}`, 'insecure-skip-tls-verify': true }
  const contexts = [{ name: 'c', context: { cluster: 'c', user: 'u' } }]
  const users = [{ name: 'u', user: { token: 't' } }]
  writeFileSync(kubeconfig, JSON.stringify({ apiVersion: 'v1', clusters: [{ name: 'c', cluster }], users, contexts }))
  const client = openKubeClient({ kubeconfig, context: 'c', namespace: 'kafka', env: {} })
  onTestFinished(() => {
    vi.restoreAllMocks()
    client.close()
    removeFolder(folder)
  })
  return { state, client, withDiskPod: openDiskPodRunner(client, { roleSelectors: parseRoleSelectors({}) }) }
}

/** A node without a pod that mounts its one claim twice, as ZooKeeper does. */
const container = {
  name: 'zookeeper',
  image: 'zookeeper',
  volumeMounts: ['data', 'log'].map((subPath) => ({
    name: 'data',
    subPath,
    mountPath: `/var/lib/zookeeper/${subPath}`,
  })),
}
const NODE = {
  name: 'kafka-0',
  roles: ['zookeeper'],
  pod: null,
  deployment: null,
  absent: null,
  statefulSet: makeStatefulSet(),
  container,
} as ExpectedPod

it('uses a disk pod whose volume attaches after nine and a half minutes', async () => {
  const { state, withDiskPod } = await openSlowCluster(minutes(9.5))
  expect(await withBrokerClaims(withDiskPod, NODE, 'ro', NO_ABORT, async () => state.elapsed)).toBe(minutes(9.5))
  expect(state.created?.spec?.activeDeadlineSeconds).toBeGreaterThan(600)
  expect(state.pod).toBeNull()
})

it.each([
  ['ContainerCreating', 10],
  ['InvalidImageName', 1],
])('deletes a disk pod that stays in %s after %i min', async (reason, limit) => {
  const { state, withDiskPod } = await openSlowCluster(minutes(60), reason)
  await expect(readUnmountedDisks(withDiskPod, NODE, false, NO_ABORT)).rejects.toThrow(reason)
  expect(Math.floor(state.elapsed / minutes(1))).toBe(limit)
  expect(state.pod).toBeNull()
})

it.each<[string, (run: ReturnType<typeof openDiskPodRunner>) => Promise<unknown>]>([
  ['reads', (run) => readUnmountedDisks(run, NODE, false, NO_ABORT)],
  ['writes', (run) => withBrokerClaims(run, NODE, 'rw', NO_ABORT, async () => {})],
])('lists a claim with two mounts once in the disk pod that %s it', async (_, use) => {
  const { state, withDiskPod } = await openSlowCluster(minutes(60), 'InvalidImageName')
  await expect(use(withDiskPod)).rejects.toThrow('InvalidImageName')
  const { volumes = [], containers = [] } = state.created?.spec ?? {}
  const claims = volumes.filter((volume) => volume.persistentVolumeClaim)
  expect(claims).toHaveLength(1)
  expect(containers[0]?.volumeMounts?.filter(({ name }) => name === claims[0]?.name)).toHaveLength(2)
})

it.each([
  ['ContainerCreating', undefined],
  ['ImagePullBackOff', 'start-failed'],
])("ends the start of a node's own pod that stays in %s with the error %s", async (reason, code) => {
  const { client } = await openSlowCluster(minutes(60), reason, makePod())
  const start = startNodePod(client, async () => NODE, { name: NODE.name, uid: null }, NO_ABORT)
  expect(await start.catch((error) => error.code ?? error)).toBe(code)
})
