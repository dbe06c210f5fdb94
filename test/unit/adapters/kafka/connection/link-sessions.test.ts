// Brokers end a login's session (KIP-368), and refuse a second login within a second. The mock server knows as much of
// Kafka.
import { connect, createServer, type Server, type Socket } from 'node:net'
import { afterEach, expect, test } from 'vitest'
import { BrokerLink } from '../../../../../src/adapters/kafka/connection/link.ts'
import { ListGroups } from '../../../../../src/adapters/kafka/messages/groups.ts'
import { WireReader, WireWriter } from '../../../../../src/adapters/kafka/protocol/wire.ts'
import { KdrError } from '../../../../../src/errors.ts'

const [API_VERSIONS, HANDSHAKE, AUTHENTICATE] = [18, 17, 36]
const ILLEGAL_SASL_STATE = 34
const VERSIONS = [
  [ListGroups.key, 9],
  [HANDSHAKE, 1],
  [AUTHENTICATE, 1],
] as const

let server: Server | undefined
const sockets: Socket[] = []
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy()
  server?.close()
})

/** Counts the logins, each for a session of `lifetime` ms. */
const brokerWith = async (lifetime: number) => {
  const seen = { logins: 0, port: 0 }
  const answers = (key: number, since: number): WireWriter => {
    const answer = new WireWriter()
    if (key === API_VERSIONS)
      return answer.i16(0).oldArray([...VERSIONS], (each, [api, last]) => each.i16(api).i16(0).i16(last))
    if (key === HANDSHAKE)
      return answer
        .i16(since < 1000 ? ILLEGAL_SASL_STATE : 0)
        .oldArray(['PLAIN'], (each, name) => each.i16(name.length).raw(Buffer.from(name)))
    if (key === AUTHENTICATE) return answer.i16(0).i16(-1).i32(0).i64(BigInt(lifetime))
    return answer
      .tags()
      .i32(0)
      .i16(0)
      .array([], () => {})
      .tags()
  }
  server = createServer((socket) => {
    sockets.push(socket)
    let login = Number.NEGATIVE_INFINITY
    socket.on('error', () => {})
    socket.on('data', (data) => {
      const request = new WireReader(data.subarray(4))
      const key = request.i16()
      request.i16() // version
      const correlation = request.i32()
      const body = answers(key, performance.now() - login).finish()
      if (key === AUTHENTICATE) {
        login = performance.now()
        seen.logins += 1
      }
      socket.write(
        new WireWriter()
          .i32(body.length + 4)
          .i32(correlation)
          .raw(body)
          .finish(),
      )
    })
  })
  await new Promise<void>((resolve) => server?.listen(0, '127.0.0.1', resolve))
  const address = server.address()
  seen.port = typeof address === 'object' ? (address?.port ?? 0) : 0
  return seen
}

test.each([
  ['a session shorter than the time a request may take', 3000, 1],
  ['a session without an end', 0, 1],
])('%s lasts for several requests', async (_, lifetime, logins) => {
  const broker = await brokerWith(lifetime)
  const dial = (host: string, port: number) => connect({ host, port })
  const sasl = { mechanism: 'plain', username: 'kdr', password: 'secret' } as const
  const link = new BrokerLink(
    `127.0.0.1:${broker.port}`,
    { clientId: 'kdr', tls: null, sasl, dial, requestTimeout: 30_000 },
    'breaks',
  )
  for (let at = 0; at < 3; at++)
    expect(await link.request(ListGroups, null, new AbortController().signal)).toEqual({ error: 0, groups: [] })
  expect(broker.logins).toBe(logins)
  link.destroy(new KdrError('done', { code: 'closed' }))
})

test('a login is renewed in the second half of its session', async () => {
  const broker = await brokerWith(2400)
  const dial = (host: string, port: number) => connect({ host, port })
  const sasl = { mechanism: 'plain', username: 'kdr', password: 'secret' } as const
  const link = new BrokerLink(
    `127.0.0.1:${broker.port}`,
    { clientId: 'kdr', tls: null, sasl, dial, requestTimeout: 30_000 },
    'breaks',
  )
  await link.request(ListGroups, null, new AbortController().signal)
  await new Promise((resolve) => setTimeout(resolve, 1300))
  await link.request(ListGroups, null, new AbortController().signal)
  expect(broker.logins).toBe(2)
  link.destroy(new KdrError('done', { code: 'closed' }))
})
