// The real kubectl and kdr get the same kubeconfigs, and must reach the same loopback server as the same user, or both
// fail. It needs only the lab's kubectl, and no cluster.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import net from 'node:net'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import { execa } from 'execa'
import { afterAll, expect, it, vi } from 'vitest'
import { stringify } from 'yaml'
import { type KubeClient, openKubeClient } from '../../src/adapters/kubernetes/client.ts'
import { execInPod } from '../../src/adapters/kubernetes/network/exec.ts'
import { listenOnLoopback } from '../helpers/local-server.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { createSuiteFolder } from '../helpers/temp-folder.ts'
import { KUBECTL } from './harness.ts'

const folder = createSuiteFolder('kubeconfig')
const read = (name: string) => readFileSync(join(folder, name), 'utf8')
const write = (name: string, content: string | Buffer) => {
  writeFileSync(join(folder, name), content)
  return join(folder, name)
}

const certify = (name: string, issuer?: string, names?: string) => {
  const args = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=${name} -keyout ${name}.key -out ${name}.crt`
  const signed = issuer ? ['-CA', `${issuer}.crt`, '-CAkey', `${issuer}.key`] : []
  const leaf = names ? ['-addext', 'basicConstraints=CA:false', '-addext', `subjectAltName=${names}`] : []
  execFileSync('openssl', [...args.split(' '), ...signed, ...leaf], { cwd: folder, stdio: 'pipe' })
}
certify('root')
certify('other')
certify('mid', 'root')
certify('api', 'mid', 'IP:127.0.0.1,DNS:api.invalid')
certify('ops', 'root')
write('token', 'from-file\n')
mkdirSync(join(folder, 'elsewhere'))
vi.stubEnv('SSL_CERT_FILE', join(folder, 'root.crt'))

/** What the proxies and the servers have seen of the latest request. */
let seen: Record<string, unknown> = {}

const answer: http.RequestListener = ({ socket, url = '', headersDistinct }, response) => {
  const { servername, localPort } = socket as TLSSocket & { readonly servername?: string }
  const headers = Object.entries(headersDistinct).filter(([name]) => /^(?:host|authorization|impersonate-)/.test(name))
  const certificate = (socket as TLSSocket).getPeerCertificate?.().subject?.CN
  Object.assign(
    seen,
    { localPort, servername, prefix: url.split('/api/')[0], certificate },
    Object.fromEntries(headers),
  )
  const status = headersDistinct['authorization']?.[0] === 'Bearer revoked' ? 401 : 200
  response
    .writeHead(status, { 'content-type': 'application/json', connection: 'close' })
    .end('{"metadata":{},"items":[]}')
}

const listen = async (server: net.Server) => {
  afterAll(() => void server.close())
  return listenOnLoopback(server)
}
const identity = { key: read('api.key'), cert: read('api.crt') + read('mid.crt') }
const startApi = () => listen(https.createServer({ ...identity, requestCert: true, rejectUnauthorized: false }, answer))
const [port, otherPort, plainPort] = await Promise.all([startApi(), startApi(), listen(http.createServer(answer))])

/** Every proxy leads only to the first API server, whatever its client asks for. */
const relay = (client: Duplex) =>
  client
    .on('error', () => {})
    .pipe(net.connect(port, '127.0.0.1').on('error', () => {}))
    .pipe(client)
const onConnect = ({ url, headers }: http.IncomingMessage, client: Duplex) => {
  seen['proxy'] = [url, headers['proxy-authorization']]
  client.write('HTTP/1.1 200 OK\r\n\r\n')
  relay(client)
}
const onSocks = (client: Duplex) =>
  client.once('data', () => {
    client.write(Buffer.from([5, 0]))
    client.once('data', (request: Buffer) => {
      seen['socks'] = request.toString('hex')
      client.write(Buffer.from([5, 0, 0, 1, 0, 0, 0, 0, 0, 0]))
      relay(client)
    })
  })
const proxy = `127.0.0.1:${await listen(http.createServer().on('connect', onConnect))}`
const tlsProxy = `https://127.0.0.1:${await listen(https.createServer(identity).on('connect', onConnect))}`
const socks = `socks5://127.0.0.1:${await listen(net.createServer(onSocks))}`

interface Setup {
  readonly cluster?: object
  readonly user?: object
  readonly more?: Partial<Record<'clusters' | 'users' | 'contexts', readonly object[]>>
  readonly edit?: (text: string) => string | Buffer
  /** A file that comes first in KUBECONFIG, and lies in another folder. */
  readonly first?: string
  readonly env?: Readonly<Record<string, string>>
}

const server = `https://127.0.0.1:${port}`
const prepare = ({ cluster, user = { token: 'secret' }, more, edit = (text) => text, first, env }: Setup) => {
  const text = stringify({
    apiVersion: 'v1',
    kind: 'Config',
    'current-context': 'a',
    clusters: [
      { name: 'a', cluster: { server, 'certificate-authority': 'root.crt', ...cluster } },
      ...(more?.clusters ?? []),
    ],
    users: [{ name: 'a', user }, ...(more?.users ?? [])],
    contexts: [{ name: 'a', context: { cluster: 'a', user: 'a' } }, ...(more?.contexts ?? [])],
  })
  const files = [
    ...(first === undefined ? [] : [write('elsewhere/first', first)]),
    join(folder, 'missing'),
    write('config', edit(text)),
  ]
  return {
    PATH: process.env['PATH'],
    HOME: folder,
    SSL_CERT_FILE: join(folder, 'root.crt'),
    KUBECONFIG: files.join(':'),
    ...env,
  }
}
type Env = ReturnType<typeof prepare>

const observe = async (send: () => Promise<unknown>) => {
  seen = {}
  write('exec-info', 'null')
  const error = await send().then(() => null, String)
  return { error, seen, execInfo: JSON.parse(read('exec-info')) }
}

const PODS = '/api/v1/namespaces/kafka/pods'
const runKubectl = (env: Env) =>
  observe(() => execa(KUBECTL, ['get', '--raw', PODS], { env, extendEnv: false, stdin: 'ignore' }))
const listPods = (client: KubeClient): Promise<unknown> =>
  client.call(NO_ABORT, { verb: 'list', resource: 'pods' }, (options) =>
    client.core.listNamespacedPod({ namespace: 'kafka' }, options),
  )
const runKdr = (env: Env, send = listPods) =>
  observe(async () => {
    const client = openKubeClient({ kubeconfig: null, context: null, namespace: 'kafka', env })
    await send(client).finally(client.close)
  })

const apiVersion = 'client.authentication.k8s.io/v1beta1'
const login = (status: object) => ({
  apiVersion,
  command: 'sh',
  args: ['-c', 'printf %s "$KUBERNETES_EXEC_INFO" > "$HOME/exec-info"; printf %s "$OUTPUT"'],
  env: [{ name: 'OUTPUT', value: JSON.stringify({ apiVersion, kind: 'ExecCredential', status }) }],
  provideClusterInfo: true,
})
const exec = { apiVersion, command: 'false' }
const token = 'secret'
const certificate = { 'client-certificate': 'ops.crt', 'client-key': 'ops.key' }
const noAuthority = { 'certificate-authority': null }
const hidden = 'https://api.invalid:6443'
const otherCluster = { server: `https://127.0.0.1:${otherPort}` }
const oidc = (exp: number) => {
  const jwt = `e30.${Buffer.from(JSON.stringify({ exp })).toString('base64url')}.x`
  return {
    'auth-provider': { name: 'oidc', config: { 'idp-issuer-url': server, 'client-id': 'kdr', 'id-token': jwt } },
  }
}
const impersonation = {
  token,
  as: 'Zoë',
  'as-uid': '7',
  'as-groups': ['admins', 'cn=on call,o=x'],
  'as-user-extra': { 'example.org/reason': ['a', 'b'] },
}

it.each<[string, Setup]>([
  ['a token', {}],
  [
    'unused entries that are incomplete',
    {
      more: {
        contexts: [{ name: 'typo', context: { cluster: '' } }, { name: 'bare' }],
        clusters: [{ name: 'b', cluster: {} }],
        users: [{ name: 'b', user: { tokenFile: 'gone', exec: {} } }],
      },
    },
  ],
  ['an empty first file', { first: '' }],
  ['a first file with null lists', { first: 'clusters: null\nusers:\ncurrent-context: ""\n' }],
  [
    'the same cluster in two files',
    {
      first: stringify({
        clusters: [{ name: 'a', cluster: { ...otherCluster, 'certificate-authority': '../mid.crt' } }],
      }),
    },
  ],
  [
    'the same user in two files',
    { first: stringify({ users: [{ name: 'a', user: { tokenFile: '../token' } }] }), user: impersonation },
  ],
  ['a duplicate key', { edit: (text) => `current-context: gone\n${text}` }],
  ['a trailing ---', { edit: (text) => `${text}---\n` }],
  ['a second document', { edit: (text) => `---\n${text}---\ncurrent-context: gone\n` }],
  ['a byte order mark and CRLF', { edit: (text) => `\ufeff${text.replaceAll('\n', '\r\n')}` }],
  ['UTF-16', { edit: (text) => Buffer.from(`\ufeff${text}`, 'utf16le') }],
  ['a merge key', { edit: (text) => `x: &x { token: merged }\n${text.replace('token: secret', '<<: *x')}` }],
  ['a token that looks like a date', { user: { token: '2026-01-31' } }],
  ['a slash after the server', { cluster: { server: `${server}/` } }],
  ["an authority of the system's store", { cluster: noAuthority }],
  ['an intermediate authority', { cluster: { 'certificate-authority': 'mid.crt' } }],
  ["the server's own certificate as the authority", { cluster: { 'certificate-authority': 'api.crt' } }],
  ['an embedded authority', { cluster: { ...noAuthority, 'certificate-authority-data': btoa(read('root.crt')) } }],
  [
    'insecure-skip-tls-verify: yes',
    { cluster: { ...noAuthority, 'tls-server-name': 'wrong', 'insecure-skip-tls-verify': 'yes' } },
  ],
  ['tls-server-name', { cluster: { 'tls-server-name': 'api.invalid' } }],
  [
    'the plain HTTP of kubectl proxy',
    { cluster: { ...noAuthority, server: `http://127.0.0.1:${plainPort}` }, user: impersonation },
  ],
  ['an HTTP proxy with a login', { cluster: { server: hidden, 'proxy-url': `http://me:p%40ss@${proxy}` } }],
  ['an HTTPS proxy', { cluster: { 'proxy-url': tlsProxy } }],
  ['HTTPS_PROXY', { cluster: { server: hidden, 'proxy-url': '' }, env: { HTTPS_PROXY: proxy } }],
  ['HTTPS_PROXY and a loopback server', { env: { HTTPS_PROXY: proxy } }],
  ['SOCKS to an address', { cluster: { 'proxy-url': socks }, user: certificate }],
  ['SOCKS to a name that only the proxy knows', { cluster: { server: hidden }, env: { HTTPS_PROXY: socks } }],
  [
    'an address as tls-server-name',
    { cluster: { server: 'https://other.invalid', 'proxy-url': socks, 'tls-server-name': '127.0.0.1' } },
  ],
  ['impersonation', { user: impersonation }],
  ['a password', { user: { username: 'ops', password: 'secret' } }],
  ['a certificate and a token', { user: { ...certificate, token } }],
  ['a tokenFile beside a token', { user: { token, tokenFile: 'token' } }],
  ['a missing tokenFile beside a token', { user: { token, tokenFile: 'gone' } }],
  ['a token beside a failing login program', { user: { token, exec } }],
  ['a certificate beside a failing login program', { user: { ...certificate, exec } }],
  [
    'a login program that needs the cluster',
    {
      user: { exec: login({ token }) },
      cluster: {
        'proxy-url': socks,
        'disable-compression': true,
        extensions: [{ name: 'client.authentication.k8s.io/exec', extension: { audience: 'prod' } }],
      },
    },
  ],
  [
    'a login program that prints a certificate',
    { user: { exec: login({ clientCertificateData: read('ops.crt'), clientKeyData: read('ops.key') }) } },
  ],
  ['the auth-provider oidc', { user: oidc(2 ** 32) }],
])('reaches the same server as the same user with %s', async (_, setup) => {
  const env = prepare(setup)
  const expected = await runKubectl(env)
  expect(expected).toMatchObject({ error: null, seen: { prefix: '' } })
  expect(await runKdr(env)).toEqual(expected)
  // The server has no websockets, but it sees who asks for one.
  const inPod = await runKdr(env, (client) => execInPod(client, 'kafka-0', 'kafka', ['true'], NO_ABORT))
  expect(inPod.seen).toEqual(expected.seen)
})

it.each<[string, Setup]>([
  ['issuer certificate', { cluster: { 'certificate-authority': 'other.crt' } }],
  ['altnames', { cluster: { 'tls-server-name': 'wrong', 'insecure-skip-tls-verify': 'no' } }],
  ['other.invalid', { cluster: { server: 'https://other.invalid', 'proxy-url': socks } }],
  ['cannot read certificate-authority', { cluster: { 'certificate-authority': 'gone' } }],
  ['PEM', { cluster: { 'certificate-authority': 'token' } }],
  ['insecure-skip-tls-verify', { cluster: { 'insecure-skip-tls-verify': true } }],
  ['certificate-authority-data', { cluster: { 'certificate-authority-data': btoa(read('root.crt')) } }],
  ['proxy-url', { cluster: { 'proxy-url': `ftp://${proxy}` } }],
  ['defined twice', { more: { clusters: [{ name: 'a', cluster: otherCluster }] } }],
  ['names no user in as', { user: { token, 'as-groups': ['admins'] } }],
  ['no valid as-groups', { user: { token, as: 'ops', 'as-groups': 'admins' } }],
  ['no client-key', { user: { 'client-certificate': 'ops.crt' } }],
  ['cannot use client-certificate', { user: { ...certificate, 'client-key': 'other.key' } }],
  ['both token and username', { user: { token, username: 'ops', password: 'secret' } }],
  ['auth-provider openstack', { user: { 'auth-provider': { name: 'openstack' } } }],
  ['no valid id-token', { user: oidc(1) }],
  ['tokenFile', { user: { tokenFile: 'gone' } }],
  ['exit code 1', { user: { exec } }],
  ['(401)', { user: { token: 'revoked' } }],
])('fails like kubectl, and says "%s"', async (why, setup) => {
  const env = prepare(setup)
  const expected = await runKubectl(env)
  expect(expected.error).toContain('exit code 1')
  expect(await runKdr(env)).toEqual({ ...expected, error: expect.stringContaining(why) })
})

it('sends the same identity from the built command', async () => {
  const env = prepare({ user: impersonation, cluster: { ...noAuthority, 'proxy-url': socks } })
  const expected = await runKubectl(env)
  const args = ['bin/kdr.js', 'diagnose', '--namespace', 'kafka', '--timeout', '30s']
  const actual = await observe(() => execa(process.execPath, args, { env, extendEnv: false }))
  expect({ ...actual.seen, prefix: '' }).toEqual(expected.seen)
}, 120_000)
