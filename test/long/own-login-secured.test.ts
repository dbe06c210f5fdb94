// A broker with ACLs, a plaintext listener and one for client certificates. Without a login, kdr asks for one. With a
// certificate that is renewed on disk, a running kdr uses the new one.
import type { ChildProcess } from 'node:child_process'
import { existsSync, readdirSync } from 'node:fs'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { type NodeExtension, type SecuredNode, startSecuredNode } from '../lab/secured-node.ts'
import { findFreePorts } from '../real/harness.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { waitForValue } from '../real/waiting.ts'

const PROTOCOLS = 'CONTROLLER:SSL,ADMIN:PLAINTEXT,TLS:SSL,MTLS:SSL,SASLTLS:SASL_SSL,SASLPLAIN:SASL_PLAINTEXT'

/** The node talks to itself with its certificate, so User:ANONYMOUS needs no permission. */
const denyAnonymous: NodeExtension = async () => ({
  listeners: {},
  properties: [
    `listener.security.protocol.map=${PROTOCOLS}`,
    'inter.broker.listener.name=MTLS',
    'listener.name.controller.ssl.client.auth=required',
    'ssl.endpoint.identification.algorithm=',
    'super.users=User:CN=broker;User:CN=kdr',
  ],
  stop: () => {},
})

let node: SecuredNode
beforeAll(async () => {
  node = await startSecuredNode([denyAnonymous])
}, 600_000)
afterAll(() => node?.stop())

it.each([
  ['diagnose', 7],
  ['doctor', 1],
])(
  'kdr %s advises configuring a login if it connects anonymously, and suggests no ACL for User:ANONYMOUS',
  async (command, exit) => {
    const result = await node.sandbox.kdr([command, '--bootstrap', node.address('ADMIN'), '--timeout', '60s'])
    const text = flattenOutput(expectExit(result, exit))

    expect(text).toContain('give kdr a login: add --command-config')
    expect(text).toContain('every client without a login would get them')
    expect(text).not.toContain('--allow-principal')
  },
)

it('lets kdr protect connect with a client certificate that is replaced while it runs', async () => {
  const { keys, sandbox, address } = node
  const installCertificate = (chain: string, key: string): void => {
    keys.write('tls.crt', keys.read(chain))
    keys.write('tls.key', keys.read(key))
  }
  installCertificate('other.pem', 'other.key')

  const store = keys.file('backups')
  const kafka = { bootstrap: [address('MTLS')], tls: { ca: 'root.pem', cert: 'tls.crt', key: 'tls.key' } }
  const config = keys.write('kdr.yaml', JSON.stringify({ clusters: { prod: { kafka } }, backup: { store } }))
  const [port] = await findFreePorts(1)
  const args = ['protect', '--config', config, '--every', '3s', '--listen', `127.0.0.1:${port}`, '--timeout', '60s']
  let protect: ChildProcess | undefined
  let output = ''
  const started = (child: ChildProcess): void => {
    protect = child
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', (bytes) => (output += bytes))
  }
  const ended = sandbox.kdr(args, { started, env: { COLUMNS: '1000' } })
  onTestFinished(async () => {
    protect?.kill('SIGKILL')
    await ended
  })

  const waitFor = (what: string, check: () => boolean) =>
    waitForValue(what, check, { timeout: 180_000 }).catch((error) => expect.fail(`${error}\n${output}`))
  const hasBackup = () => existsSync(store) && readdirSync(store).some((name) => name.endsWith('.tar.gz'))
  await waitFor('the broker refuses the certificate', () => output.includes('client certificate'))
  expect(hasBackup()).toBe(false)

  installCertificate('kdr.chain.pem', 'kdr.key')

  await waitFor('kdr stores a backup', hasBackup)
}, 400_000)
