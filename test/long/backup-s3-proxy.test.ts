// The built kdr reaches a real S3 server, and the service for its credentials, only through a proxy: their names exist
// nowhere else.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, request } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { openS3Store } from '../../src/adapters/s3/open-s3.ts'
import { createKdrRunner } from '../helpers/kdr.ts'
import { writeSampleArchive } from '../helpers/sample-archive.ts'
import { S3_ENVIRONMENT, type S3Server, startS3Server } from '../lab/s3.ts'

const kdr = createKdrRunner()
const proxy = createServer()
const tunnels: string[] = []
let s3: S3Server

const formatProxyUrl = (password = 'p%40ss') =>
  `http://kdr:${password}@127.0.0.1:${(proxy.address() as AddressInfo).port}`
const STS_ANSWER = `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
<AccessKeyId>${S3_ENVIRONMENT.AWS_ACCESS_KEY_ID}</AccessKeyId><SecretAccessKey>${S3_ENVIRONMENT.AWS_SECRET_ACCESS_KEY}</SecretAccessKey>
</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`

beforeAll(async () => {
  s3 = await startS3Server()
  await s3.bucket('backups')
  const subject = '-subj /CN=s3 -addext subjectAltName=DNS:s3.invalid,DNS:sts.invalid'
  const args = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 ${subject} -keyout key -out cert`
  execFileSync('openssl', args.split(' '), { cwd: kdr.home, stdio: 'pipe' })
  const [key, cert] = ['key', 'cert'].map((name) => readFileSync(join(kdr.home, name), 'utf8'))
  const [plain, secure] = [createServer(), createSecureServer({ key, cert })]
  for (const front of [plain, secure])
    front.on('request', (incoming, response) => {
      const { method, url: path, headers } = incoming
      if (headers.host === 'sts.invalid') return void response.end(STS_ANSWER)
      const forward = request({ host: '127.0.0.1', port: s3.port, method, path, headers }, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
      )
      incoming.pipe(forward.on('error', () => response.destroy()))
    })
  proxy.on('connect', ({ url = '', headers }, socket) => {
    socket.on('error', () => {})
    if (headers['proxy-authorization'] !== `Basic ${btoa('kdr:p@ss')}`)
      return void socket.end('HTTP/1.1 407 No\r\n\r\n')
    tunnels.push(url)
    socket.write('HTTP/1.1 200 OK\r\n\r\n')
    const front = url.endsWith(':443') ? secure : plain
    front.emit('connection', socket)
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
})
afterAll(async () => {
  proxy.close()
  kdr.remove()
  await s3?.stop()
})

const verify = (endpoint: string, env: Readonly<Record<string, string>>) => {
  writeFileSync(join(kdr.home, 'kdr.yaml'), JSON.stringify({ backup: { store: 's3://backups', s3: { endpoint } } }))
  tunnels.length = 0
  const trust = { NODE_EXTRA_CA_CERTS: join(kdr.home, 'cert'), AWS_EC2_METADATA_DISABLED: 'true' }
  return kdr(['backup', 'verify', 'latest'], { AWS_REGION: 'us-east-1', ...trust, ...env })
}

it('writes a backup to S3 through HTTP_PROXY', async () => {
  vi.stubEnv('HTTP_PROXY', formatProxyUrl())
  onTestFinished(() => void vi.unstubAllEnvs())
  const store = openS3Store({ bucket: 'backups', endpoint: 'http://s3.invalid' })
  await writeSampleArchive({ store })
  await store.close()
  expect(new Set(tunnels)).toEqual(new Set(['s3.invalid:80']))
})

it('gets the credentials of an IAM role and reads from S3 through HTTPS_PROXY', async () => {
  writeFileSync(join(kdr.home, 'token'), 'token')
  const { code, out, err } = await verify('https://s3.invalid', {
    HTTPS_PROXY: formatProxyUrl(),
    AWS_ENDPOINT_URL_STS: 'https://sts.invalid',
    AWS_ROLE_ARN: 'arn:aws:iam::123456789012:role/kdr',
    AWS_WEB_IDENTITY_TOKEN_FILE: join(kdr.home, 'token'),
  })
  expect(code, out + err).toBe(0)
  expect(new Set(tunnels)).toEqual(new Set(['sts.invalid:443', 's3.invalid:443']))
})

it('bypasses the proxy for an S3 server on loopback', async () => {
  const { code, err } = await verify(s3.endpoint, { ...S3_ENVIRONMENT, HTTP_PROXY: formatProxyUrl() })
  expect([code, tunnels], err).toEqual([0, []])
})

it.each([
  [() => formatProxyUrl('hunter2'), /the proxy 127\.0\.0\.1:\d+ answered 407/],
  [() => 'socks5://kdr:hunter2@127.0.0.1:1', /HTTPS_PROXY is no address/],
])("kdr explains why it cannot use a proxy, without printing the proxy's password (case %#)", async (url, message) => {
  const { code, out, err } = await verify('https://s3.invalid', { ...S3_ENVIRONMENT, HTTPS_PROXY: url() })
  expect(code).not.toBe(0)
  expect(err.replaceAll(/\s+/g, ' ')).toMatch(message)
  expect(err).toContain('NO_PROXY')
  expect(out + err).not.toContain('hunter2')
})
