// A busy broker needs long for the Metadata of all topics, but still answers pings. A hung one answers nothing. The
// mock server offers only ApiVersions and Metadata, and lists no topic.
import { connect, createServer, type Server, type Socket } from 'node:net'
import { afterEach, expect, test } from 'vitest'
import { ClusterClient } from '../../../../../src/adapters/kafka/connection/cluster.ts'
import { Metadata } from '../../../../../src/adapters/kafka/messages/metadata.ts'
import { WireReader, WireWriter } from '../../../../../src/adapters/kafka/protocol/wire.ts'
import { listenOnLoopback } from '../../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'

const API_VERSIONS = 18
let server: Server | undefined
let cluster: ClusterClient | undefined
const sockets: Socket[] = []

/** `after`: the time until the broker answers, in ms, for all topics and for none (a ping); null: it never does. */
const brokerThatAnswers = async (after: {
  readonly all: number | null
  readonly ping: number | null
}): Promise<ClusterClient> => {
  let port = 0
  const metadata = () =>
    new WireWriter()
      .tags()
      .i32(0)
      .array([1], (each, id) => each.i32(id).string('127.0.0.1').i32(port).string(null).tags())
      .string('cluster')
      .i32(1)
      .array([], () => undefined)
      .tags()
  const onRequest = (socket: Socket, request: WireReader) => {
    const [key, , correlation] = [request.i16(), request.i16(), request.i32()]
    const answer = (body: Buffer) =>
      socket.write(
        new WireWriter()
          .i32(body.length + 4)
          .i32(correlation)
          .raw(body)
          .finish(),
      )
    if (key === API_VERSIONS) {
      const versions = new WireWriter().i16(0).oldArray([Metadata.key], (each, api) => each.i16(api).i16(0).i16(12))
      return answer(versions.i32(0).finish())
    }
    request.raw(request.i16()) // client id
    request.tags()
    const wait = request.raw(1)[0] === 0 ? after.all : after.ping
    if (wait !== null) setTimeout(() => answer(metadata().finish()), wait)
  }
  server = createServer((socket) => {
    sockets.push(socket)
    socket.on('error', () => {})
    socket.on('data', (data: Buffer) => onRequest(socket, new WireReader(data.subarray(4))))
  })
  port = await listenOnLoopback(server)
  cluster = new ClusterClient([`127.0.0.1:${port}`], {
    clientId: 'kdr',
    tls: null,
    sasl: null,
    dial: (host, to) => connect({ host, port: to }),
    requestTimeout: 1000,
  })
  return cluster
}

afterEach(() => {
  cluster?.close()
  for (const socket of sockets.splice(0)) socket.destroy()
  server?.close()
})

test('waits beyond the request timeout for a busy broker that still answers pings', async () => {
  const busy = await brokerThatAnswers({ all: 2500, ping: 0 })
  expect((await busy.metadata(null, NO_ABORT)).answer.brokers).toHaveLength(1)
})

test('gives up at the request timeout on a broker that answers nothing', async () => {
  const hung = await brokerThatAnswers({ all: null, ping: null })
  await expect(hung.metadata(null, NO_ABORT)).rejects.toThrow(/did not answer Metadata within 1000 ms/)
})
