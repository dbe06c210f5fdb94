// Tokens for Amazon MSK name one principal throughout, and end with their credentials. The STS is this test's own.
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { connect } from 'node:net'
import { join } from 'node:path'
import { afterEach, expect, it, onTestFinished, vi } from 'vitest'
import { createMskTokenSigner } from '../../../../../src/adapters/kafka/connection/msk-iam.ts'
import { TokenCache } from '../../../../../src/adapters/kafka/connection/tokens.ts'
import type { AwsIamLogin } from '../../../../../src/model/connection.ts'
import { listenDuringTest } from '../../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'
import { decodeMskToken, startStsServer } from '../../../../helpers/sts-server.ts'
import { createTestFolder } from '../../../../helpers/temp-folder.ts'

const BROKER = 'b-1.prod.ab12.c2.kafka.eu-central-1.amazonaws.com:9098'
const ROLE = 'arn:aws:iam::123456789012:role/kafka'
const KEYS = { AWS_ACCESS_KEY_ID: 'MACHINEKEY', AWS_SECRET_ACCESS_KEY: 'secret' }
const PROFILES = `[profile keys]
aws_access_key_id = PROFILEKEY
aws_secret_access_key = secret
[profile role]
role_arn = ${ROLE}
source_profile = keys
[profile named]
role_arn = ${ROLE}
source_profile = keys
role_session_name = ops
`

afterEach(() => {
  vi.unstubAllEnvs()
  vi.useRealTimers()
})

const open = async (login: Partial<AwsIamLogin>, variables: Readonly<Record<string, string>> = {}) => {
  const sts = await startStsServer(360)
  const folder = createTestFolder('aws')
  writeFileSync(join(folder, 'config'), PROFILES)
  writeFileSync(join(folder, 'token'), 'of the service account')
  for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) vi.stubEnv(name, undefined)
  const files = { AWS_CONFIG_FILE: join(folder, 'config'), AWS_SHARED_CREDENTIALS_FILE: join(folder, 'none') }
  const identity = 'AWS_ROLE_ARN' in variables ? { AWS_WEB_IDENTITY_TOKEN_FILE: join(folder, 'token') } : {}
  const env = { ...sts.env, ...files, ...identity, ...variables }
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
  const sign = createMskTokenSigner(
    { mechanism: 'aws-msk-iam', region: null, profile: null, ...login },
    { env, endpoints: [BROKER], onSecrets: () => {}, signal: NO_ABORT },
  )
  return {
    sign,
    writeSession: (name: string) =>
      writeFileSync(
        files.AWS_SHARED_CREDENTIALS_FILE,
        `[default]\naws_access_key_id=${name}\naws_secret_access_key=of-${name}\naws_session_token=token-${name}\n`,
      ),
    requests: sts.requests,
    stsUrl: sts.env.AWS_ENDPOINT_URL_STS,
    read: async () => decodeMskToken((await sign()).value),
  }
}

it('logs in to MSK with the newest session in the shared AWS credentials file', async () => {
  const { sign, writeSession } = await open({})
  const closed = new AbortController()
  onTestFinished(() => closed.abort())
  const cache = new TokenCache(sign, { env: {}, endpoints: [], onSecrets: () => {}, signal: closed.signal })

  writeSession('first')
  const first = await cache.token()
  expect(await cache.token()).toBe(first)

  writeSession('second')
  expect(decodeMskToken((await cache.token()).value)['X-Amz-Security-Token']).toBe('token-second')
})

it('assumes an IAM role with the newest session in the shared AWS credentials file', async () => {
  const { sign, writeSession, requests } = await open({ role: { arn: ROLE } })

  for (const name of ['FIRSTKEY', 'SECONDKEY']) {
    writeSession(name)
    await sign()
    expect(JSON.stringify(requests.at(-1))).toContain(name)
  }
})

it('signs the MSK IAM token for the region of the brokers', async () => {
  const { read } = await open({}, { ...KEYS, AWS_SESSION_TOKEN: 'session' })
  expect(await read()).toMatchObject({
    host: 'kafka.eu-central-1.amazonaws.com',
    Action: 'kafka-cluster:Connect',
    'X-Amz-Algorithm': 'AWS4-HMAC-SHA256',
    'X-Amz-Expires': '900',
    'X-Amz-Security-Token': 'session',
    'X-Amz-SignedHeaders': 'host',
    'X-Amz-Credential': expect.stringMatching(/^MACHINEKEY\/\d{8}\/eu-central-1\/kafka-cluster\/aws4_request$/),
    'X-Amz-Signature': expect.stringMatching(/^[0-9a-f]{64}$/),
    'User-Agent': 'kdr',
  })
})

it.each([
  ['a web identity', {}, { AWS_ROLE_ARN: ROLE }, 'kdr'],
  ['a web identity with its own session name', {}, { AWS_ROLE_ARN: ROLE, AWS_ROLE_SESSION_NAME: 'pod' }, 'pod'],
  ['a profile with a role', { profile: 'role' }, {}, 'kdr'],
  ['a profile with its own session name', { profile: 'named' }, {}, 'ops'],
  ['an assumed role', { role: { arn: ROLE } }, KEYS, 'kdr'],
])(
  'keeps the session name of %s across renewals, and expires the token with its credentials',
  async (_, login, variables, name) => {
    const { sign, read, requests } = await open(login, variables)
    const { value, expiresAt } = await sign()
    expect(Number(decodeMskToken(value)['X-Amz-Expires'])).toBeLessThanOrEqual(360)
    expect(expiresAt).toBeLessThanOrEqual(Date.now() + 360_000)
    vi.setSystemTime(Date.now() + 400_000)
    expect((await read())['X-Amz-Credential']).toMatch(/^ROLEKEY2\//)
    expect(requests.map((request) => request['RoleSessionName'])).toEqual([name, name])
  },
)

it.each([
  [
    'assumes the IAM role with the credentials of the AWS profile',
    { profile: 'keys', role: { arn: ROLE } },
    'ROLEKEY1',
    ['PROFILEKEY eu-central-1'],
  ],
  [
    "prefers the AWS profile to the IAM role, as AWS's own library does",
    { profile: 'keys', role: { arn: ROLE, unlessProfile: true } },
    'PROFILEKEY',
    [],
  ],
  [
    'assumes the IAM role if the AWS profile does not exist',
    { profile: 'absent', role: { arn: ROLE, unlessProfile: true } },
    'ROLEKEY1',
    ['MACHINEKEY eu-central-1'],
  ],
] as const)('%s', async (_, login, key, signers) => {
  const { read, requests } = await open(login, KEYS)
  expect((await read())['X-Amz-Credential']?.split('/')[0]).toBe(key)
  expect(requests.map(({ signer }) => signer)).toEqual(signers)
})

it("the MSK IAM login fails, instead of using the machine's own credentials, if AWS refuses to let kdr assume the configured role", async () => {
  const { sign } = await open({ spelling: 'java', role: { arn: `${ROLE}-denied` } }, KEYS)
  await expect(sign()).rejects.toMatchObject({
    message: 'AWS gave no credentials: kdr may not assume it',
    hint: expect.stringContaining('awsRoleArn'),
  })
})

it('sends the AssumeRole request through the proxy in HTTP_PROXY', async () => {
  const proxy = createServer()
  const HTTP_PROXY = `http://127.0.0.1:${await listenDuringTest(proxy)}`
  const variables = { ...KEYS, HTTP_PROXY, AWS_ENDPOINT_URL_STS: 'http://sts.invalid' }
  const { read, stsUrl } = await open({ role: { arn: ROLE } }, variables)
  const tunnels: unknown[] = []
  proxy.on('connect', ({ url }, socket) => {
    tunnels.push(url)
    socket.write('HTTP/1.1 200 OK\r\n\r\n')
    const sts = connect(Number(new URL(stsUrl).port), '127.0.0.1')
    for (const side of [socket, sts]) side.on('error', () => {})
    socket.pipe(sts).pipe(socket)
  })
  expect((await read())['X-Amz-Credential']).toMatch(/^ROLEKEY1\//)
  expect(tunnels).toEqual(['sts.invalid:80'])
})
