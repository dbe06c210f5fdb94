// How the client sends its requests, against a local HTTP server.
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { expect, it, onTestFinished, vi } from 'vitest'
import { openKubeClient } from '../../../../src/adapters/kubernetes/client.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const serve = async (answer: RequestListener): Promise<string> => {
  const server = createServer(answer).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => void server.close())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

const deletePod = async (answer: RequestListener) => {
  const kubeconfig = join(createTestFolder('kube-client'), 'config')
  const clusters = [{ name: 'c', cluster: { server: await serve(answer) } }]
  const contexts = [{ name: 'c', context: { cluster: 'c', user: 'u' } }]
  writeFileSync(kubeconfig, JSON.stringify({ clusters, contexts, users: [{ name: 'u', user: {} }] }))
  const client = openKubeClient({ kubeconfig, context: 'c', namespace: 'kafka', env: {} })
  onTestFinished(client.close)
  return client.request(NO_ABORT, { verb: 'delete', resource: 'pods' }, { method: 'DELETE', path: '/old', body: '{}' })
}

it('repeats a request with its body where the server redirects it, and unpacks the answer', async () => {
  const answer = await deletePod(async (request, response) => {
    const seen = JSON.stringify([request.method, request.url, await text(request)])
    if (request.url === '/old') response.writeHead(307, { location: '/new' }).end()
    else response.writeHead(200, { 'content-encoding': 'gzip' }).end(gzipSync(seen))
  })
  expect(answer).toEqual(['DELETE', '/new', '{}'])
})

it('follows no redirect to another server', async () => {
  const other = vi.fn<RequestListener>((_, response) => response.end('{}'))
  const location = await serve(other)
  await expect(deletePod((_, response) => response.writeHead(307, { location }).end())).rejects.toThrow('HTTP 307')
  expect(other).not.toHaveBeenCalled()
})

it('stops following redirects that go in a circle', async () => {
  const circle: RequestListener = (_, response) => response.writeHead(308, { location: '/old' }).end()
  await expect(deletePod(circle)).rejects.toThrow('HTTP 308')
})

it('keeps the status of an empty answer that is marked as compressed', async () => {
  const missing: RequestListener = (_, response) => response.writeHead(404, { 'content-encoding': 'gzip' }).end()
  await expect(deletePod(missing)).rejects.toMatchObject({ code: 'not-found' })
})
