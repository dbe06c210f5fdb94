// Logins on both kinds of connection. Brokers end a login's session (KIP-368), and refuse a second login within a
// second, or under another principal. The mock server knows as much of Kafka.
import { connect, createServer, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { pingBrokers } from '../../../../../src/adapters/kafka/admin/brokers.ts'
import { ClusterClient } from '../../../../../src/adapters/kafka/connection/cluster.ts'
import { BrokerLink, type LinkSettings } from '../../../../../src/adapters/kafka/connection/link.ts'
import { RawLink } from '../../../../../src/adapters/kafka/connection/raw-link.ts'
import { clientClosedError } from '../../../../../src/adapters/kafka/connection/socket.ts'
import { ListGroups } from '../../../../../src/adapters/kafka/messages/groups.ts'
import { Metadata } from '../../../../../src/adapters/kafka/messages/metadata.ts'
import { WireWriter } from '../../../../../src/adapters/kafka/protocol/wire.ts'
import { KdrError } from '../../../../../src/errors.ts'
import type { SaslCredentials } from '../../../../../src/model/connection.ts'
import { listenDuringTest } from '../../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'

const [API_VERSIONS, HANDSHAKE, AUTHENTICATE] = [18, 17, 36]
const [UNSUPPORTED_SASL_MECHANISM, ILLEGAL_SASL_STATE, SASL_AUTHENTICATION_FAILED] = [33, 34, 58]
const VERSIONS = [ListGroups.key, Metadata.key, HANDSHAKE, AUTHENTICATE]
const PLAIN = { mechanism: 'plain', username: 'kdr', password: 'secret' } as const

/** A login is its principal. Without mechanisms, the listener takes no login. */
const startBroker = async ({ lifetime = 0, mechanisms = ['PLAIN', 'OAUTHBEARER'], hangsUp = false } = {}) => {
  const seen = { connections: 0, logins: 0, requests: 0, revoked: false }
  const serve = (socket: Socket) => {
    seen.connections += 1
    onTestFinished(() => void socket.destroy())
    let [principal, loginAt, held] = ['', Number.NEGATIVE_INFINITY, Buffer.alloc(0)]
    const shakeHands = (mechanism: string): number => {
      if (mechanisms.length === 0 || performance.now() - loginAt < 1000) return ILLEGAL_SASL_STATE
      return mechanisms.includes(mechanism) ? 0 : UNSUPPORTED_SASL_MECHANISM
    }
    /** null: it hangs up. */
    const respond = (key: number, body: Buffer, answer: WireWriter): WireWriter | null => {
      if (key === API_VERSIONS) return answer.i16(0).oldArray(VERSIONS, (each, api) => each.i16(api).i16(0).i16(20))
      if (key === HANDSHAKE && hangsUp && principal !== '') return null
      if (key === HANDSHAKE)
        return answer
          .i16(shakeHands(String(body.subarray(2))))
          .oldArray(mechanisms, (each, name) => each.oldString(name))
      if (key === AUTHENTICATE) {
        if (seen.revoked || (principal !== '' && principal !== String(body))) {
          process.nextTick(() => socket.end())
          return answer.i16(SASL_AUTHENTICATION_FAILED).oldString('not this principal').i32(0).i64(0n)
        }
        ;[principal, loginAt] = [String(body), performance.now()]
        seen.logins += 1
        return answer.i16(0).i16(-1).i32(0).i64(BigInt(lifetime))
      }
      if (principal === '' && mechanisms.length > 0) return null
      seen.requests += 1
      return answer
        .tags()
        .i32(0)
        .i16(0)
        .array([], () => {})
        .tags()
    }
    socket.on('error', () => {})
    socket.on('data', (data: Buffer) => {
      held = Buffer.concat([held, data])
      while (held.length >= 4 && held.length >= 4 + held.readInt32BE(0)) {
        const request = held.subarray(4, 4 + held.readInt32BE(0))
        held = held.subarray(4 + request.length)
        const body = request.subarray(10 + request.readInt16BE(8))
        const answer = respond(request.readInt16BE(0), body, new WireWriter().i32(request.readInt32BE(4)))?.finish()
        if (answer === undefined) socket.destroy()
        else socket.write(new WireWriter().i32(answer.length).raw(answer).finish())
      }
    })
  }
  const server = createServer(serve)
  const port = await listenDuringTest(server)
  return { seen, endpoint: `127.0.0.1:${port}` }
}

const settingsOf = (sasl: SaslCredentials | null, requestTimeout = 30_000): LinkSettings => ({
  ...{ clientId: 'kdr', tls: null, sasl, requestTimeout },
  dial: (host, port) => connect({ host, port }),
})

/** Each returns what sends one request. */
const LINKS = {
  BrokerLink: (endpoint: string, settings: LinkSettings) => {
    const link = new BrokerLink(endpoint, settings)
    onTestFinished(() => link.destroy(clientClosedError()))
    return async () => void (await link.request(ListGroups, null, NO_ABORT))
  },
  RawLink: (endpoint: string, settings: LinkSettings) => {
    const link = new RawLink(endpoint, settings, null, settings.requestTimeout)
    onTestFinished(() => link.destroy(clientClosedError()))
    return async () => (await link.request(ListGroups, [], settings.requestTimeout, NO_ABORT)).release()
  },
}

const SILENT_SOURCE: SaslCredentials = { mechanism: 'oauthbearer', token: () => new Promise(() => {}) }

describe.each(Object.entries(LINKS))('SASL sessions of %s', (_, open) => {
  test.each([
    ['a session shorter than the request timeout', 20_000],
    ['a session that never expires', 0],
  ])('reuses %s for several requests', async (_, lifetime) => {
    const { endpoint, seen } = await startBroker({ lifetime })
    const ask = open(endpoint, settingsOf(PLAIN))
    for (let at = 0; at < 3; at++) await ask()
    expect(seen).toMatchObject({ connections: 1, logins: 1, requests: 3 })
  })

  let serial = 0
  const changing = { mechanism: 'oauthbearer', token: async () => ({ value: `session-${serial++}` }) } as const

  test.each([
    ['re-authenticates in the second half of the session lifetime', PLAIN, { lifetime: 2200 }, 1],
    ['reconnects if the broker rejects a re-authentication as too early', PLAIN, { lifetime: 200 }, 2],
    ['reconnects if the principal has changed', changing, { lifetime: 2200 }, 2],
    [
      'reconnects if the broker closes the connection during re-authentication',
      PLAIN,
      { lifetime: 200, hangsUp: true },
      2,
    ],
  ])('%s', async (_, sasl, broker, connections) => {
    const { endpoint, seen } = await startBroker(broker)
    const ask = open(endpoint, settingsOf(sasl))
    await ask()
    await sleep(broker.lifetime / 2 + 20)
    await Promise.all([ask(), ask(), ask()])
    expect(seen).toMatchObject({ connections, logins: 2, requests: 4 })
  })

  test('fails with an authentication error if the broker rejects both the re-authentication and a login on a new connection', async () => {
    const { endpoint, seen } = await startBroker({ lifetime: 200 })
    const ask = open(endpoint, settingsOf({ ...PLAIN, spelling: 'librdkafka' }))
    await ask()
    seen.revoked = true
    await sleep(120)
    await expect(ask()).rejects.toMatchObject({
      code: 'authentication-failed',
      message: `${endpoint} refused the login: not this principal`,
      hint: 'Check sasl.username and sasl.password.',
    })
    expect(seen.connections).toBe(2)
  })

  test.each([
    [['GSSAPI', 'SCRAM-SHA-512'], 'offers GSSAPI and SCRAM-SHA-512, not PLAIN', 'Change sasl.mechanism'],
    [[], 'its listener takes none', 'security.protocol'],
  ])('names the setting to change if the listener offers the mechanisms %j', async (mechanisms, message, hint) => {
    const { endpoint } = await startBroker({ mechanisms })
    await expect(open(endpoint, settingsOf({ ...PLAIN, spelling: 'java' }))()).rejects.toMatchObject({
      message: expect.stringContaining(message),
      hint: expect.stringContaining(hint),
    })
  })

  test('reports a token server that does not respond as a missing token, not as a broker failure', async () => {
    const { endpoint } = await startBroker()
    await expect(open(endpoint, settingsOf(SILENT_SOURCE, 500))()).rejects.toMatchObject({ code: 'no-token' })
  })
})

const noToken = () => Promise.reject(new KdrError('the token server is down', { code: 'no-token' }))

test.each([
  [
    'no credentials',
    null,
    { loginRefused: true, detail: expect.stringContaining('requires a login by PLAIN or OAUTHBEARER') },
  ],
  ['no OAuth token', { mechanism: 'oauthbearer', token: noToken } as const, { detail: 'the token server is down' }],
])('does not report a broker as down or hung just because kdr has %s', async (_, sasl, expected) => {
  const { endpoint } = await startBroker()
  const cluster = new ClusterClient([endpoint], settingsOf(sasl))
  onTestFinished(() => cluster.close())
  expect(await pingBrokers(cluster, [endpoint], NO_ABORT)).toMatchObject([{ answer: 'ready', ...expected }])
})
