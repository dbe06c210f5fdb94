// kdr grows a volume claim only if its StorageClass allows it, and waits no longer than that can help.
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import path from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { type KubeClient, openKubeClient } from '../../../../../src/adapters/kubernetes/client.ts'
import { growVolumeClaim, readClaimSize } from '../../../../../src/adapters/kubernetes/disks/claims.ts'
import type { VolumeClaimSize } from '../../../../../src/ports/platform.ts'
import { listenOnLoopback } from '../../../../helpers/local-server.ts'
import { createSuiteFolder } from '../../../../helpers/temp-folder.ts'

const GIB = 2 ** 30
const folder = createSuiteFolder('room')
const soon = () => AbortSignal.timeout(5_000)

let claim: {
  metadata: object
  spec: { storageClassName: string; resources: { requests: { storage: string } } }
  status: Record<string, unknown>
}
/** What its driver does after a change: it grows the volume, unless a test says otherwise. */
let driver: () => void
let events: readonly object[] = []
let patches: string[] = []
let client: KubeClient

const SET = {
  metadata: { name: 'kafka' },
  spec: { selector: {}, serviceName: 'kafka', template: {}, volumeClaimTemplates: [{ metadata: { name: 'data' } }] },
}
const CLASSES: Readonly<Record<string, object>> = { growing: { allowVolumeExpansion: true }, fixed: {} }
const DISCOVERED = {
  kind: 'APIResourceList',
  resources: [{ name: 'storageclasses', kind: 'StorageClass', namespaced: false, verbs: ['get'] }],
}

/** The volume has the new size at the second read. */
const server = createServer((request, response) => {
  let body = ''
  request.on('data', (chunk) => {
    body += chunk
  })
  request.on('end', () => {
    const answer = (code: number, value: object) =>
      response.writeHead(code, { 'content-type': 'application/json' }).end(JSON.stringify(value))
    const { pathname } = new URL(request.url ?? '/', 'http://api')
    if (pathname === '/apis/storage.k8s.io/v1') return answer(200, DISCOVERED)
    const named = CLASSES[pathname.split('/').at(-1) ?? '']
    if (pathname.includes('/storageclasses/'))
      return named === undefined ? answer(404, { kind: 'Status', code: 404 }) : answer(200, named)
    if (request.method === 'PATCH') {
      patches.push(body)
      claim.spec.resources.requests.storage = JSON.parse(body)[1].value
      return answer(200, claim)
    }
    if (pathname.endsWith('/events')) return answer(200, { kind: 'EventList', metadata: {}, items: events })
    if (pathname.endsWith('/statefulsets')) return answer(200, { kind: 'StatefulSetList', metadata: {}, items: [SET] })
    answer(200, { kind: 'PersistentVolumeClaimList', metadata: {}, items: [structuredClone(claim)] })
    driver()
  })
})

beforeAll(async () => {
  const port = await listenOnLoopback(server)
  const cluster = {
    server: `http://127.0.0.1:${port}`,
    'insecure-skip-tls-verify': true,
  }
  const named = {
    clusters: [{ name: 'c', cluster }],
    users: [{ name: 'u', user: {} }],
    contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
  }
  const kubeconfig = path.join(folder, 'config')
  writeFileSync(kubeconfig, JSON.stringify({ 'current-context': 'c', ...named }))
  client = openKubeClient({ kubeconfig, context: null, env: {}, namespace: 'kafka' })
})
beforeEach(() => {
  patches = []
  events = []
  driver = () => {
    claim.status = { ...claim.status, capacity: { storage: claim.spec.resources.requests.storage } }
  }
  claim = {
    metadata: { name: 'data-kafka-2', resourceVersion: '7' },
    spec: { storageClassName: 'growing', resources: { requests: { storage: '10Gi' } } },
    status: { capacity: { storage: '10Gi' } },
  }
})
afterAll(() => {
  client.close()
  server.closeAllConnections()
  server.close()
})

const seen = () => readClaimSize(client, 'data-kafka-2', soon())
const PATIENCE = { mounted: 50, failing: 100, total: 1_500 }
const grow = (before: VolumeClaimSize, bytes = 15 * GIB) => growVolumeClaim(client, before, bytes, soon(), PATIENCE)

it('expands a volume claim, and waits until its volume has the new size', async () => {
  const before = await seen()
  expect(before).toEqual({
    claim: 'data-kafka-2',
    bytes: 10 * GIB,
    wanted: 10 * GIB,
    fixed: null,
    pending: false,
    set: 'kafka',
  })
  await grow(before)
  expect(JSON.parse(patches[0] ?? '')).toEqual([
    { op: 'test', path: '/metadata/resourceVersion', value: '7' },
    { op: 'replace', path: '/spec/resources/requests/storage', value: String(15 * GIB) },
  ])
  expect(await seen()).toMatchObject({ bytes: 15 * GIB, wanted: 15 * GIB })
})

it('patches a volume claim only once if the expansion is repeated', async () => {
  const before = await seen()
  await grow(before)
  await grow(before)
  expect(patches).toHaveLength(1)
})

it('explains why a volume claim cannot be expanded, and what would help', async () => {
  claim.spec.storageClassName = 'fixed'
  expect((await seen()).fixed).toMatch(
    /^StorageClass fixed does not allow volume expansion.*kubectl --context c .*patch storageclass fixed/,
  )
  claim.spec.storageClassName = ''
  expect((await seen()).fixed).toBe('it has no StorageClass')
  claim.spec.storageClassName = 'unheard-of'
  await expect(seen()).rejects.toMatchObject({ code: 'not-found' })
})

it('refuses to expand a volume claim that Strimzi manages, and names the resource to edit', async () => {
  claim.metadata = { ...claim.metadata, labels: { 'strimzi.io/cluster': 'events', 'strimzi.io/pool-name': 'brokers' } }
  expect((await seen()).fixed).toMatch(/kubectl -n kafka --context c .*edit kafkanodepool brokers/)
  claim.metadata = { ...claim.metadata, labels: { 'strimzi.io/cluster': 'events' } }
  expect((await seen()).fixed).toMatch(/kubectl -n kafka --context c .*edit kafka events/)
})

it('refuses to expand a volume claim whose size has changed since kdr read it', async () => {
  const before = await seen()
  claim.spec.resources.requests.storage = '12Gi'
  await expect(grow(before)).rejects.toMatchObject({ code: 'claim-changed' })
  expect(patches).toEqual([])
})

it('kdr treats a volume expansion as done if only the file system resize is pending, which happens when the pod starts', async () => {
  const before = await seen()
  driver = () => {
    claim.status = { capacity: { storage: '10Gi' }, conditions: [{ type: 'FileSystemResizePending', status: 'True' }] }
  }
  await grow(before)
  expect(await seen()).toMatchObject({ bytes: 15 * GIB, pending: true })
})

describe('when the storage driver does not expand the volume', () => {
  it.each([
    [
      'fails with the reason from the status of the volume claim',
      { conditions: [{ type: 'ControllerResizeError', status: 'True', message: 'the disk may grow once in 6 h' }] },
      /once in 6 h/,
    ],
    [
      'fails as soon as the driver reports the expansion as infeasible',
      { allocatedResourceStatuses: { storage: 'ControllerResizeInfeasible' } },
      /cannot grow it to that size/,
    ],
  ])('%s', async (_, status, why) => {
    driver = () => {
      claim.status = { capacity: { storage: '10Gi' }, ...status }
    }
    await expect(grow(await seen())).rejects.toMatchObject({
      code: 'not-grown',
      message: expect.stringMatching(why),
      hint: expect.stringMatching(/kubectl -n kafka --context c .*describe pvc/),
    })
  })

  it('fails with the reason from a Kubernetes event', async () => {
    driver = () => {}
    events = [
      {
        type: 'Warning',
        reason: 'VolumeResizeFailed',
        message: 'resize volume failed: quota',
        metadata: {},
        involvedObject: {},
      },
    ]
    await expect(grow(await seen())).rejects.toMatchObject({
      message: 'volume claim data-kafka-2 has not grown: resize volume failed: quota',
    })
  })

  it('fails at the timeout, and says what the volume claim is waiting for', async () => {
    driver = () => {}
    events = [
      {
        type: 'Normal',
        reason: 'ExternalExpanding',
        message: 'waiting for an external controller to expand this PVC',
        metadata: {},
        involvedObject: {},
      },
    ]
    await expect(grow(await seen())).rejects.toMatchObject({
      message: expect.stringMatching(/not within 1\.5 s; waiting for an external controller/),
    })
  })
})
