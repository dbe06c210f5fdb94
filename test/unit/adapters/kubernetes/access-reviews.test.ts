// The check of permissions must not flood an API server.
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { openKubernetes } from '../../../../src/adapters/kubernetes/open-kubernetes.ts'
import { listenOnLoopback } from '../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

it('sends at most 5 reviews at once, and still checks every permission', async () => {
  let [open, most] = [0, 0]
  const server = createServer(async (_, response) => {
    most = Math.max(most, ++open)
    await sleep(10)
    open--
    response.writeHead(201, { 'content-type': 'application/json' }).end('{"status":{"allowed":true}}')
  })
  const cluster = { server: `http://127.0.0.1:${await listenOnLoopback(server)}`, 'insecure-skip-tls-verify': true }
  const kubeconfig = join(createTestFolder('reviews'), 'config')
  const contexts = [{ name: 'c', context: { cluster: 'c', user: 'u' } }]
  const users = [{ name: 'u', user: { token: 't' } }]
  writeFileSync(
    kubeconfig,
    JSON.stringify({ 'current-context': 'c', clusters: [{ name: 'c', cluster }], users, contexts }),
  )
  const platform = openKubernetes({ kubeconfig, context: null, env: {}, cluster: 'c', namespace: 'k', selectors: {} })
  onTestFinished(() => platform.close().then(() => void server.close()))

  const permissions = await platform.permissions('everything', NO_ABORT)
  expect(permissions.length).toBeGreaterThan(20)
  expect(permissions.filter(({ allowed }) => !allowed.known || !allowed.value)).toEqual([])
  expect(most).toBeLessThanOrEqual(5)
})
