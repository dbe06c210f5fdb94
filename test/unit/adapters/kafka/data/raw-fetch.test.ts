// Which broker a raw fetch uses and how it handles the answers, against mock brokers with given Fetch answers.
import { connect, createServer, type Server, type Socket } from 'node:net'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { RequestGate } from '../../../../../src/adapters/kafka/blocking/gate.ts'
import type { ClusterClient } from '../../../../../src/adapters/kafka/connection/cluster.ts'
import { RawFetcher } from '../../../../../src/adapters/kafka/data/raw-fetch.ts'
import { WireWriter } from '../../../../../src/adapters/kafka/protocol/wire.ts'
import { buildOnReadOptions } from '../../../../../src/adapters/system/streams.ts'
import { BATCH_FIELD_OFFSET } from '../../../../../src/model/batches/batch.ts'
import { encodeBatches } from '../../../../../src/model/batches/records.ts'
import { makeStoredRecord } from '../../../../helpers/batches.ts'
import { getPort, listenOnLoopback } from '../../../../helpers/local-server.ts'

const PLACE = { topic: 't', partition: 0 }
const soon = (): AbortSignal => AbortSignal.timeout(10_000)

interface Answer {
  readonly batches?: Buffer
  readonly preferred?: number
  /** Over a quota: the answer has only this pause, in ms. */
  readonly throttle?: number
  readonly error?: number
}

const fetchAnswer = ({ batches = Buffer.alloc(0), preferred = -1, throttle = 0, error = 0 }: Answer): Buffer =>
  new WireWriter()
    .i32(throttle)
    .i16(0)
    .i32(0) // session
    .oldArray(throttle > 0 ? [] : ['t'], (each, name) =>
      each.oldString(name).oldArray([0], (row, partition) =>
        row
          .i32(partition)
          .i16(error)
          .i64(100n)
          .i64(100n)
          .i64(0n)
          .oldArray([], () => {})
          .i32(preferred)
          .i32(batches.length)
          .raw(batches),
      ),
    )
    .finish()

interface Broker {
  /** The next answers; the last one repeats. */
  says: Answer[]
  /** Maximum wait of each request, in ms. */
  readonly waits: number[]
  readonly port: number
}

const open: { readonly server: Server; readonly sockets: Socket[] }[] = []

const broker = async (): Promise<Broker> => {
  const sockets: Socket[] = []
  const server = createServer((socket) => {
    sockets.push(socket)
    socket.on('error', () => {})
    socket.on('data', (frame: Buffer) => {
      // Small requests arrive in one piece each: length, key, version, correlation, client id, replica, maximum wait.
      const body = 14 + frame.readInt16BE(12)
      self.waits.push(frame.readInt32BE(body + 4))
      const answer = fetchAnswer((self.says.length > 1 ? self.says.shift() : self.says[0]) ?? {})
      socket.write(
        new WireWriter()
          .i32(answer.length + 4)
          .raw(frame.subarray(8, 12))
          .raw(answer)
          .finish(),
      )
    })
  })
  open.push({ server, sockets })
  await listenOnLoopback(server)
  const self: Broker = { says: [{}], waits: [], port: getPort(server) }
  return self
}

let leader: Broker
let follower: Broker
let fetcher: RawFetcher
/** Id of the leader. */
let leads = 1

beforeEach(async () => {
  leader = await broker()
  follower = await broker()
  const brokers = [leader, follower].map(({ port }, at) => ({
    id: at + 1,
    host: '127.0.0.1',
    port,
    rack: `rack-${at + 1}`,
  }))
  leads = 1
  const metadata = async () => {
    const partitions = [{ partition: 0, leader: leads, leaderEpoch: 0, replicas: [1, 2] }]
    return { answer: { brokers, topics: [{ name: 't', error: 0, partitions }] }, by: '' }
  }
  const gate: Pick<RequestGate, 'send' | 'divide'> = {
    send: (_target, _request, _signal, send) =>
      send(({ answer, hangUp }) => void Promise.allSettled([answer, hangUp()])),
    divide: (_target, _kind, rows) => [[...rows]],
  }
  fetcher = new RawFetcher({ metadata, gate, toGateTarget: () => null } as unknown as ClusterClient, {
    clientId: 'test',
    tls: null,
    sasl: null,
    dial: (host, port, intake) => connect({ host, port, ...buildOnReadOptions(intake) }),
    requestTimeout: 2000,
  })
})

afterEach(() => {
  fetcher.close()
  for (const { server, sockets } of open.splice(0)) {
    for (const socket of sockets) socket.destroy()
    server.close()
  }
})

const batch = (): Buffer =>
  encodeBatches([makeStoredRecord(0n, 'one'), makeStoredRecord(1n, 'two')], { codec: 0, maxBytes: 1000 })[0]!.batch

const fetch = async (rack: string | null = null, wait?: number) => {
  const { batches, error, release } = await fetcher.fetch(
    PLACE,
    0n,
    { maxBytes: 1 << 20, rack, ...(wait === undefined ? {} : { wait }) },
    soon(),
  )
  const copy = Buffer.from(batches)
  release()
  return { error, batches: copy }
}

describe('fetching raw record batches', () => {
  test('reads from the leader if the preferred follower returns nothing, because it may lag behind', async () => {
    leader.says = [{ preferred: 2 }, { batches: batch() }]
    expect(await fetch('rack-2')).toEqual({ error: null, batches: batch() })
    expect([leader.waits.length, follower.waits.length]).toEqual([2, 1])
  })

  test('reads from the preferred follower if it has records', async () => {
    leader.says = [{ preferred: 2 }]
    follower.says = [{ batches: batch() }]
    expect((await fetch('rack-2')).batches).toEqual(batch())
    expect([leader.waits.length, follower.waits.length]).toEqual([1, 1])
  })

  test('looks up the leader again after the topic was recreated, because the old leader may now be a follower', async () => {
    leader.says = [{ batches: batch() }, {}]
    await fetch()
    leads = 2
    follower.says = [{ batches: batch() }]
    fetcher.forgetTopic('t')
    expect((await fetch()).batches).toEqual(batch())
    expect([leader.waits.length, follower.waits.length]).toEqual([1, 1])
  })

  test('retries a throttled request only after the throttle time', async () => {
    leader.says = [{ throttle: 300 }, { batches: batch() }]
    const began = performance.now()
    expect(await fetch()).toEqual({ error: null, batches: batch() })
    expect(performance.now() - began).toBeGreaterThan(250)
  })

  test('retries a request after UNKNOWN_SERVER_ERROR', async () => {
    leader.says = [{ error: -1 }, { batches: batch() }]
    expect(await fetch()).toEqual({ error: null, batches: batch() })
  })

  test('passes the maximum wait to the broker', async () => {
    leader.says = [{ batches: batch() }]
    await fetch()
    await fetch(null, 5000)
    expect(leader.waits).toEqual([50, 5000])
  })

  test('drops a truncated last batch, but keeps the bytes that follow an invalid batch length', async () => {
    const bad = batch()
    bad.writeInt32BE(-5, BATCH_FIELD_OFFSET.length)
    leader.says = [{ batches: Buffer.concat([batch(), bad]) }]
    expect((await fetch()).batches).toEqual(Buffer.concat([batch(), bad]))
    leader.says = [{ batches: Buffer.concat([batch(), batch().subarray(0, 40)]) }]
    expect((await fetch()).batches).toEqual(batch())
  })

  test('reports an incomplete first batch as corrupt', async () => {
    leader.says = [{ batches: batch().subarray(0, 40) }]
    await expect(fetch()).rejects.toMatchObject({
      code: 'corrupt-batch',
      message: expect.stringContaining('t-0: the batch at offset 0 is incomplete'),
    })
  })
})
