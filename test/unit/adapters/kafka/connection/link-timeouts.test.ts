// What happens to the connection if a broker does not answer in time. The mock server supports just enough of Kafka for
// a login: ApiVersions.
import { connect, createServer, type Server, type Socket } from 'node:net'
import { afterEach, expect, test } from 'vitest'
import { BrokerLink } from '../../../../../src/adapters/kafka/connection/link.ts'
import type { LateAnswer } from '../../../../../src/adapters/kafka/connection/timeouts.ts'
import { ListGroups } from '../../../../../src/adapters/kafka/messages/groups.ts'
import { WireReader, WireWriter } from '../../../../../src/adapters/kafka/protocol/wire.ts'
import { KdrError } from '../../../../../src/errors.ts'
import { measureLiveBuffers } from '../../../../helpers/garbage.ts'
import { getPort, listenOnLoopback } from '../../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'

const API_VERSIONS = 18
let server: Server | undefined
const sockets: Socket[] = []

const framed = (correlation: number, body: Buffer): Buffer =>
  new WireWriter()
    .i32(body.length + 4)
    .i32(correlation)
    .raw(body)
    .finish()

/** Answers ApiVersions. Other requests wait until `release`, then get one group. */
const slowBroker = async (name = 'g') => {
  const waiting: (() => void)[] = []
  let released = false
  const release = () => {
    released = true
    for (const answer of waiting.splice(0)) answer()
  }
  const groups = new WireWriter().tags().i32(0).i16(0)
  groups.array([name], (each, id) => each.string(id).string('consumer').string('Empty').tags()).tags()
  const onRequest = (socket: Socket, request: WireReader) => {
    const key = request.i16()
    request.i16() // version
    const correlation = request.i32()
    const versions = new WireWriter().i16(0).oldArray([ListGroups.key], (each, api) => each.i16(api).i16(0).i16(9))
    if (key === API_VERSIONS) socket.write(framed(correlation, versions.i32(0).finish()))
    else {
      waiting.push(() => socket.write(framed(correlation, groups.finish())))
      // On a busy machine, `release` may come before the request.
      if (released) release()
    }
  }
  server = createServer((socket) => {
    sockets.push(socket)
    socket.on('error', () => {})
    socket.on('data', (data: Buffer) => onRequest(socket, new WireReader(data.subarray(4))))
  })
  await listenOnLoopback(server)
  return { port: getPort(server), release }
}

const linkTo = (port: number) => {
  const dial = (host: string, to: number) => connect({ host, port: to })
  return new BrokerLink(`127.0.0.1:${port}`, { clientId: 'kdr', tls: null, sasl: null, dial, requestTimeout: 1000 })
}

afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy()
  server?.close()
})

test('a broker connection returns a response that arrives before the timeout', async () => {
  const broker = await slowBroker()
  const link = linkTo(broker.port)
  const asked = link.request(ListGroups, null, NO_ABORT)
  setTimeout(broker.release, 50)
  expect(await asked).toEqual({ error: 0, groups: [{ id: 'g', state: 'Empty', protocolType: 'consumer' }] })
  expect(link.broken).toBe(false)
  link.destroy(new KdrError('done', { code: 'closed' }))
})

test('a broker connection closes after a timeout, and fails all pending requests with the same error', async () => {
  const broker = await slowBroker()
  const link = linkTo(broker.port)
  const results = await Promise.allSettled([
    link.request(ListGroups, null, NO_ABORT),
    link.request(ListGroups, null, NO_ABORT, 60_000),
  ])
  expect(results).toMatchObject([
    { status: 'rejected', reason: { code: 'broker-silent' } },
    { status: 'rejected', reason: { code: 'broker-silent' } },
  ])
  expect(link.broken).toBe(true)
})

test('a broker connection hands over the answer that comes after a timeout, and takes no other request', async () => {
  const broker = await slowBroker()
  const link = linkTo(broker.port)
  const late: LateAnswer[] = []
  const asked = link.request(ListGroups, null, NO_ABORT, 0, (each) => late.push(each))
  await expect(asked).rejects.toMatchObject({ code: 'broker-silent' })
  expect([link.broken, late.length]).toEqual([true, 1])
  broker.release()
  await expect(late[0]?.answer).resolves.toBeInstanceOf(Buffer)
  late[0]?.hangUp()
  await expect.poll(() => sockets.every(({ closed }) => closed)).toBe(true)
})

test('a broker connection hands over the answer to an aborted request, which fails when the connection breaks', async () => {
  const broker = await slowBroker()
  const link = linkTo(broker.port)
  await link.versions(NO_ABORT)
  const [controller, late] = [new AbortController(), [] as LateAnswer[]]
  const asked = link.request(ListGroups, null, controller.signal, 0, (each) => late.push(each))
  setTimeout(() => controller.abort(new Error('enough')), 50)
  await expect(asked).rejects.toThrow('enough')
  for (const socket of sockets) socket.destroy()
  await expect(late[0]?.answer).rejects.toThrow()
})

test('a broker connection does not send a request for an API that the broker does not offer', async () => {
  const broker = await slowBroker()
  const link = linkTo(broker.port)
  await expect(link.request({ ...ListGroups, key: 55, name: 'DescribeQuorum' }, null, NO_ABORT)).rejects.toMatchObject({
    code: 'api-not-offered',
  })
  expect(link.broken).toBe(false)
  link.destroy(new KdrError('done', { code: 'closed' }))
})

test('a broker connection does not keep old responses in memory', async () => {
  const broker = await slowBroker('g'.repeat(30_000))
  broker.release()
  const link = linkTo(broker.port)
  await link.request(ListGroups, null, NO_ABORT)
  const before = measureLiveBuffers()
  for (let asked = 0; asked < 300; asked += 1) await link.request(ListGroups, null, NO_ABORT)
  expect(measureLiveBuffers() - before).toBeLessThan(2_000_000)
  link.destroy(new KdrError('done', { code: 'closed' }))
})
