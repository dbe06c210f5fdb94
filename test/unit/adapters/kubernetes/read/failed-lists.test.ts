// A list that fails must not leave the nodes without a pod out of a snapshot that looks complete.
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { openKubeClient } from '../../../../../src/adapters/kubernetes/client.ts'
import { takeKubeSnapshot } from '../../../../../src/adapters/kubernetes/read/snapshot.ts'
import { listenOnLoopback } from '../../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { createSuiteFolder } from '../../../../helpers/temp-folder.ts'

const folder = createSuiteFolder('lists')

const takeSnapshot = async (failing: string, code: number) => {
  const server = createServer(({ url = '' }, response) => {
    const fails = new URL(url, 'http://api').pathname.endsWith(`/${failing}`)
    response.writeHead(fails ? code : 200, { 'content-type': 'application/json' })
    response.end(JSON.stringify(fails ? { kind: 'Status', code } : { metadata: {}, items: [] }))
  })
  onTestFinished(() => server.close().closeAllConnections())
  const cluster = { server: `http://127.0.0.1:${await listenOnLoopback(server)}`, 'insecure-skip-tls-verify': true }
  const kubeconfig = join(folder, `${failing}-${code}`)
  const named = {
    clusters: [{ name: 'c', cluster }],
    users: [{ name: 'u', user: {} }],
    contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
  }
  writeFileSync(kubeconfig, JSON.stringify(named))
  return takeKubeSnapshot(openKubeClient({ kubeconfig, context: 'c', env: {}, namespace: 'kafka' }), NO_ABORT)
}

it.each(['statefulsets', 'deployments', 'persistentvolumeclaims'])('fails if the list of %s fails', async (kind) => {
  await expect(takeSnapshot(kind, 500)).rejects.toThrow(kind)
})

it('goes on without a list that the login may not read', async () => {
  expect(await takeSnapshot('statefulsets', 403)).toMatchObject({
    statefulSets: { known: false },
    claims: { known: true },
  })
})

it('goes on without a list that names no node of the cluster', async () => {
  expect((await takeSnapshot('poddisruptionbudgets', 500)).budgets.known).toBe(false)
})
