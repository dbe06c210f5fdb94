// Tokens are shared by all connections, renewed in time, and come from where the configuration says. The server is this
// test's own.
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest'
import { resolveSaslCredentials } from '../../../../../src/adapters/kafka/connection/sasl.ts'
import type { KafkaLogin } from '../../../../../src/model/connection.ts'

const asked: { readonly authorization: string | undefined; readonly form: string }[] = []
let answer: readonly [status: number, body: string] = [200, '{}']
const server = createServer((request, response) => {
  let form = ''
  request.setEncoding('utf8').on('data', (text: string) => {
    form += text
  })
  request.on('end', () => {
    asked.push({ authorization: request.headers.authorization, form })
    response.writeHead(answer[0]).end(answer[1])
  })
})
let url = ''
beforeAll(async () => {
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/token`
})
afterAll(() => server.close())
afterEach(() => {
  asked.length = 0
  vi.unstubAllEnvs()
})

const learned: string[] = []
const open = (login: KafkaLogin, endpoints: readonly string[] = []) => {
  const sasl = resolveSaslCredentials(login, {
    env: {},
    endpoints,
    onSecrets: (secrets) => void learned.push(...secrets),
  })
  if (sasl === null || !('token' in sasl)) throw new Error('no token')
  return sasl.token
}
const client = (): KafkaLogin => ({
  mechanism: 'oauthbearer',
  server: { url, ca: null, clientId: 'kdr', clientSecret: 'p&ss', scope: 'kafka' },
  extensions: { logicalCluster: 'lkc-1' },
})

it('asks once for all connections, and again when the token is old', async () => {
  answer = [200, '{"access_token":"first","expires_in":100}']
  const token = open(client())
  expect(await Promise.all([token(), token(), token()])).toEqual(
    Array(3).fill({ value: 'first', extensions: { logicalCluster: 'lkc-1' } }),
  )
  expect(asked).toEqual([
    {
      authorization: `Basic ${Buffer.from('kdr:p%26ss').toString('base64')}`,
      form: 'grant_type=client_credentials&scope=kafka',
    },
  ])
  expect(learned).toContain('first')
  answer = [200, '{"access_token":"second","expires_in":100}']
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 81_000 })
  try {
    expect((await token()).value).toBe('second')
  } finally {
    vi.useRealTimers()
  }
})

it('says what the server answers, and tries again with the next login', async () => {
  answer = [401, '{"error":"invalid_client"}']
  const token = open(client())
  await expect(token()).rejects.toThrow('answered 401: {"error":"invalid_client"}')
  answer = [200, '{"token":"not this key"}']
  await expect(token()).rejects.toThrow('gave no access_token')
  answer = [200, '{"access_token":"good"}']
  expect((await token()).value).toBe('good')
})

it('reads a file again for each login', async () => {
  const tokens = ['one', 'two']
  const token = open({ mechanism: 'oauthbearer', token: () => tokens.shift() ?? '', extensions: {} })
  expect([(await token()).value, (await token()).value]).toEqual(['one', 'two'])
})

it('signs a URL for Amazon MSK, in the region of the brokers', async () => {
  vi.stubEnv('AWS_ACCESS_KEY_ID', 'AKIDEXAMPLE')
  vi.stubEnv('AWS_SECRET_ACCESS_KEY', 'secret')
  vi.stubEnv('AWS_SESSION_TOKEN', 'session')
  const broker = 'b-1.prod.ab12.c2.kafka.eu-central-1.amazonaws.com:9098'
  const { value } = await open({ mechanism: 'aws-msk-iam', region: null, profile: null }, [broker])()
  expect(value).toMatch(/^[\w-]+$/)
  const signed = new URL(Buffer.from(value, 'base64url').toString('utf8'))
  expect(signed.host).toBe('kafka.eu-central-1.amazonaws.com')
  const query = Object.fromEntries(signed.searchParams)
  expect(query).toMatchObject({
    Action: 'kafka-cluster:Connect',
    'X-Amz-Algorithm': 'AWS4-HMAC-SHA256',
    'X-Amz-Expires': '900',
    'X-Amz-Security-Token': 'session',
    'X-Amz-SignedHeaders': 'host',
    'User-Agent': 'kdr',
  })
  expect(query['X-Amz-Credential']).toMatch(/^AKIDEXAMPLE\/\d{8}\/eu-central-1\/kafka-cluster\/aws4_request$/)
  expect(query['X-Amz-Signature']).toMatch(/^[0-9a-f]{64}$/)
})
