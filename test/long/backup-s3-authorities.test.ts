// A large upload trusts the same certificate authorities as every other request to S3.
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { expect, it, onTestFinished, vi } from 'vitest'
import { openS3Store } from '../../src/adapters/s3/open-s3.ts'
import { putSmallObject } from '../../src/backup/store/small-objects.ts'
import { createKeyFiles } from '../helpers/key-files.ts'

it('uploads 3 MiB to an S3 server whose certificate authority is in SSL_CERT_FILE', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kdr-s3-'))
  const keys = createKeyFiles(folder)
  const sizes: number[] = []
  const server = createServer(
    { key: keys.read('broker.key'), cert: keys.read('broker.chain.pem') },
    async (request, response) => {
      sizes.push((await buffer(request)).length)
      response.writeHead(request.method === 'HEAD' && request.url?.includes('large') ? 404 : 200).end()
    },
  ).listen(0, '127.0.0.1')
  onTestFinished(() => {
    server.close()
    vi.unstubAllEnvs()
    rmSync(folder, { recursive: true })
  })
  await once(server, 'listening')
  const env = { SSL_CERT_FILE: keys.file('root.pem'), AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'key' }
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
  const endpoint = `https://localhost:${(server.address() as AddressInfo).port}`
  const store = openS3Store({ bucket: 'backups', endpoint, region: 'eu-west-1' })
  await putSmallObject(store, 'large', Buffer.alloc(3 << 20), AbortSignal.timeout(50_000)).finally(() => store.close())
  expect(Math.max(...sizes)).toBeGreaterThanOrEqual(3 << 20)
})
