// A rebuild applies its manifests and waits for its pods while the API server or the image registry fails.
import { writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import path from 'node:path'
import { json } from 'node:stream/consumers'
import { describe, expect, it } from 'vitest'
import { openKubeClient } from '../../../../../src/adapters/kubernetes/client.ts'
import { parseRoleSelectors } from '../../../../../src/adapters/kubernetes/read/roster.ts'
import { applyAndScale, waitForStatefulSets } from '../../../../../src/adapters/kubernetes/rebuild/deploy.ts'
import type { RebuildWait } from '../../../../../src/adapters/kubernetes/rebuild/waits.ts'
import { makePod, makeStatefulSet } from '../../../../helpers/kubernetes-objects.ts'
import { listenOnLoopback } from '../../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { createTempFolder, removeFolder } from '../../../../helpers/temp-folder.ts'

const withServer = async (server: Server, work: (context: Parameters<typeof applyAndScale>[0]) => Promise<void>) => {
  const cluster = { server: `http://127.0.0.1:${await listenOnLoopback(server)}`, 'insecure-skip-tls-verify': true }
  const folder = createTempFolder('waits')
  const kubeconfig = path.join(folder, 'config')
  const config = {
    apiVersion: 'v1',
    'current-context': 'c',
    clusters: [{ name: 'c', cluster }],
    users: [{ name: 'u', user: { token: 't' } }],
    contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
  }
  writeFileSync(kubeconfig, JSON.stringify(config))
  try {
    const client = openKubeClient({ kubeconfig, context: null, env: {}, namespace: 'kafka' })
    await work({ client, selectors: parseRoleSelectors({}) })
  } finally {
    server.closeAllConnections()
    server.close()
    removeFolder(folder)
  }
}

/** What one poll meets: an HTTP status, a closed connection, or a pod that waits. After the last, all pods are ready. */
type Round = number | 'lost' | { readonly reason: string; readonly message: string }

const wait = async (rounds: readonly Round[], options: RebuildWait = {}): Promise<readonly string[]> => {
  const left = [...rounds]
  let round: Round | undefined
  const server = createServer(({ url = '', socket }, response) => {
    const send = (code: number, body: object) =>
      response.writeHead(code, { 'content-type': 'application/json' }).end(JSON.stringify(body))
    const list = (...items: object[]) => send(200, { metadata: {}, items })
    if (url.includes('/statefulsets')) round = left.shift()
    if (round === 'lost') socket.destroy()
    else if (typeof round === 'number') send(round, { kind: 'Status', code: round, message: `status ${round}` })
    else if (url.includes('/statefulsets')) list({ ...makeStatefulSet(), status: { readyReplicas: round ? 2 : 3 } })
    else if (url.includes('/pods') && round) list(makePod({ phase: 'Pending', status: { state: { waiting: round } } }))
    else list()
  })
  const lines: string[] = []
  const request = { stallTimeout: 60_000, report: (line: string) => lines.push(line), ...options }
  await withServer(server, (context) => waitForStatefulSets(context, () => true, request, NO_ABORT))
  return lines
}

const failedPull = (message: string) => ({ reason: 'ErrImagePull', message })

describe.concurrent('the wait for the pods of a rebuild', () => {
  it.each([
    [503, 'waiting for the API server'],
    ['lost', 'waiting for the API server'],
    [failedPull('pull QPS exceeded'), 'pull again: kafka-2 has no image: pull QPS exceeded'],
  ] as const)('outlasts %j, and says so', async (round, line) => {
    expect(await wait([round])).toEqual([expect.stringContaining(line)])
  })

  it.each([
    [403, 'forbidden'],
    [failedPull('kafka:9: not found'), 'image-missing'],
    [failedPull('401 Unauthorized'), 'image-missing'],
    [{ reason: 'InvalidImageName', message: 'invalid reference format' }, 'image-missing'],
  ])('fails at once after %j', async (round, code) => {
    await expect(wait([round])).rejects.toMatchObject({ code })
  })

  it.each([
    [503, /503/],
    [failedPull('i/o timeout'), /has no image/],
  ])('gives up if %j lasts for the stall timeout', async (round, message) => {
    await expect(wait([round, round], { stallTimeout: 500 })).rejects.toThrow(message)
  })

  it('does not go on if the lock was lost during the outage', async () => {
    let isLost = false
    const report = () => {
      isLost = true
    }
    const confirmLock = () => (isLost ? Promise.reject(new Error('lock lost')) : Promise.resolve())
    await expect(wait([503], { report, confirmLock })).rejects.toThrow('lock lost')
  })
})

it('finds an object whose creation has lost its answer, and does not write it again', async () => {
  const writes: string[] = []
  let stored: unknown
  const server = createServer(async (request, response) => {
    const send = (code: number, body: unknown) =>
      response.writeHead(code, { 'content-type': 'application/json' }).end(JSON.stringify(body))
    if (request.method !== 'GET') {
      writes.push(`${request.method}`)
      stored = await json(request)
      request.socket.destroy()
    } else if (request.url === '/api/v1')
      send(200, { resources: [{ name: 'configmaps', kind: 'ConfigMap', namespaced: true }] })
    else if (request.url?.includes('/persistentvolumeclaims')) send(200, { metadata: {}, items: [] })
    else if (request.url?.includes('/configmaps/') && stored) send(200, stored)
    else send(404, { kind: 'Status', code: 404 })
  })
  const manifests = [{ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'settings', namespace: 'kafka' } }]
  await withServer(server, (context) =>
    applyAndScale(context, { manifests, statefulSets: [] }, { stallTimeout: 5000 }, NO_ABORT),
  )
  expect(writes).toEqual(['POST'])
})
