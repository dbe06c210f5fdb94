// The API server fails after kdr has released the volume for its claim. The volume is then Available, not Released.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterEach, expect, it } from 'vitest'
import { openKubeClient } from '../../../../../src/adapters/kubernetes/client.ts'
import { rebindReleasedVolume } from '../../../../../src/adapters/kubernetes/disks/claims.ts'

const folder = mkdtempSync(path.join(tmpdir(), 'kdr-rebind-'))
let claim: object | null = null
let creations = 0
const volume = {
  metadata: { name: 'pv-1', resourceVersion: '1' },
  spec: {
    capacity: { storage: '1Gi' },
    accessModes: ['ReadWriteOnce'],
    claimRef: { name: 'data-kafka-2', namespace: 'kafka', uid: 'old' as string | undefined },
  },
  status: { phase: 'Released' },
}

const server = createServer((request, response) => {
  let body = ''
  request.on('data', (chunk) => {
    body += chunk
  })
  request.on('end', () => {
    const answer = (code: number, value: object) => response.writeHead(code, { 'content-type': 'application/json' }).end(JSON.stringify(value))
    const failed = (code: number) => answer(code, { kind: 'Status', code, message: `status ${code}` })
    const isVolume = request.url?.includes('/persistentvolumes/') === true
    if (request.method === 'PATCH' && isVolume) {
      volume.spec.claimRef.uid = undefined
      volume.status.phase = 'Available'
    }
    if (isVolume) return answer(200, volume)
    if (request.method === 'POST') {
      creations += 1
      if (creations === 1) return failed(500)
      claim = { ...JSON.parse(body), status: { phase: 'Bound' } }
    }
    return claim === null ? failed(404) : answer(200, claim)
  })
})
afterEach(() => {
  server.closeAllConnections()
  server.close()
  rmSync(folder, { recursive: true, force: true })
})

it('a second attempt still binds the volume to its claim', async () => {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const address = server.address()
  const kubeconfig = path.join(folder, 'config')
  const cluster = { server: `http://127.0.0.1:${typeof address === 'object' ? address?.port : 0}`, 'insecure-skip-tls-verify': true }
  const named = { clusters: [{ name: 'c', cluster }], users: [{ name: 'u', user: {} }], contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }] }
  writeFileSync(kubeconfig, JSON.stringify({ 'current-context': 'c', ...named }))
  const client = openKubeClient({ kubeconfig, context: null, env: {}, namespace: 'kafka' })
  const rebind = () => rebindReleasedVolume(client, 'pv-1', 'data-kafka-2', AbortSignal.timeout(5_000))
  await expect(rebind()).rejects.toMatchObject({ code: 'kubernetes-error' })
  await rebind()
  expect(claim).toMatchObject({ metadata: { name: 'data-kafka-2' }, spec: { volumeName: 'pv-1' } })
  client.close()
})
