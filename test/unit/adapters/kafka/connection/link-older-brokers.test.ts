// Requests to brokers before 3.5: kdr uses the newest version that they offer. The mock server offers the given
// version, and its answers have the layout of that version.
import { connect, createServer, type Server } from 'node:net'
import { afterEach, describe, expect, test } from 'vitest'
import { readKraftQuorum } from '../../../../../src/adapters/kafka/admin/controller.ts'
import { listAclBindings, listScramUsers } from '../../../../../src/adapters/kafka/admin/security.ts'
import { listAllTransactions } from '../../../../../src/adapters/kafka/admin/transactions.ts'
import { ClusterClient } from '../../../../../src/adapters/kafka/connection/cluster.ts'
import { BrokerLink } from '../../../../../src/adapters/kafka/connection/link.ts'
import { FindCoordinator, OffsetFetch } from '../../../../../src/adapters/kafka/messages/groups.ts'
import { Metadata } from '../../../../../src/adapters/kafka/messages/metadata.ts'
import { DescribeQuorum } from '../../../../../src/adapters/kafka/messages/quorum.ts'
import { DEBUGGING_REPLICA_ID, ListOffsets, MAX_TIMESTAMP } from '../../../../../src/adapters/kafka/messages/records.ts'
import { DescribeLogDirs } from '../../../../../src/adapters/kafka/messages/topics.ts'
import type { WireMessage } from '../../../../../src/adapters/kafka/protocol/message.ts'
import { WireReader, WireWriter } from '../../../../../src/adapters/kafka/protocol/wire.ts'
import { KdrError } from '../../../../../src/errors.ts'
import { listenOnLoopback } from '../../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'

const API_VERSIONS = 18
let server: Server | undefined
let link: BrokerLink | undefined

/** Offers version `newest` of one API, and answers each of its requests with the next of `answers`. */
const offering = async (
  { key }: Pick<WireMessage<never, unknown>, 'key'>,
  newest: number,
  answers: readonly WireWriter[],
) => {
  const asked: number[] = []
  server = createServer((socket) => {
    socket.on('error', () => {})
    socket.on('data', (data: Buffer) => {
      const request = new WireReader(data.subarray(4))
      const api = request.i16()
      const version = request.i16()
      const correlation = request.i32()
      const offered = new WireWriter().i16(0).oldArray([key], (each, id) => each.i16(id).i16(0).i16(newest))
      const body =
        api === API_VERSIONS ? offered.i32(0).finish() : (answers[asked.push(version) - 1] ?? new WireWriter()).finish()
      const head = new WireWriter().i32(body.length + 4).i32(correlation)
      socket.write(head.raw(body).finish())
    })
  })
  const port = await listenOnLoopback(server)
  const dial = (host: string, to: number) => connect({ host, port: to })
  link = new BrokerLink(`127.0.0.1:${port}`, { clientId: 'kdr', tls: null, sasl: null, dial, requestTimeout: 2000 })
  return { link, asked }
}

/** A cluster that offers only the requests in `answers`. */
const clusterOf = (answers: Readonly<Record<string, unknown>>): ClusterClient => {
  const by = 'kafka-1:9092'
  const answer = {
    brokers: [{ id: 1, host: 'kafka-1', port: 9092, rack: null }],
    clusterId: 'c',
    controllerId: 1,
    topics: [],
  }
  const request = async (_: string, _lane: string, { name }: Pick<WireMessage<never, unknown>, 'name'>) => {
    if (name in answers) return answers[name]
    throw new KdrError(`${by} does not offer ${name} v0`, { code: 'api-not-offered' })
  }
  const link = () => ({ offers: async ({ name }: Pick<WireMessage<never, unknown>, 'name'>) => name in answers })
  return {
    request,
    link,
    controller: async () => by,
    metadata: async () => ({ answer, by }),
    brokerEndpoints: async () => new Map([[1, by]]),
  } as unknown as ClusterClient
}

afterEach(() => {
  link?.destroy(new KdrError('done', { code: 'closed' }))
  server?.close()
})

/** Starts an answer: the tags of the header and the throttle time. */
const answer = () => new WireWriter().tags().i32(0)

describe('talking to a Kafka 2.8 broker', () => {
  test("sends one OffsetFetch request per group, and returns each group's offsets", async () => {
    const committed = (offset: bigint) =>
      answer()
        .array([offset], (topic, at) =>
          topic
            .string('orders')
            .array([at], (row, end) => row.i32(3).i64(end).i32(5).string(null).i16(0).tags())
            .tags(),
        )
        .i16(0)
        .tags()
    const broker = await offering(OffsetFetch, 7, [committed(10n), committed(20n)])
    const groups = await broker.link.request(OffsetFetch, ['billing', 'mail'], NO_ABORT)
    expect(
      groups.map(({ group, offsets }) => [group, offsets[0]?.topic, offsets[0]?.partition, offsets[0]?.offset]),
    ).toEqual([
      ['billing', 'orders', 3, 10n],
      ['mail', 'orders', 3, 20n],
    ])
    expect(broker.asked).toEqual([7, 7])
  })

  test('finds the coordinator of a single group', async () => {
    const broker = await offering(FindCoordinator, 3, [
      answer().i16(0).string(null).i32(2).string('kafka-2').i32(9092).tags(),
    ])
    expect(await broker.link.request(FindCoordinator, 'billing', NO_ABORT)).toEqual({
      error: 0,
      message: null,
      host: 'kafka-2',
      port: 9092,
    })
    expect(broker.asked).toEqual([3])
  })

  test('does not send the unsupported max-timestamp ListOffsets request, and keeps the connection open', async () => {
    const row = answer().array(['t'], (topic, name) =>
      topic
        .string(name)
        .array([0], (each, partition) => each.i32(partition).i16(0).i64(-1n).i64(42n).i32(1).tags())
        .tags(),
    )
    const broker = await offering(ListOffsets, 6, [row.tags()])
    const question = {
      replica: DEBUGGING_REPLICA_ID,
      isolation: 0,
      timestamp: MAX_TIMESTAMP,
      partitions: [{ topic: 't', partition: 0 }],
    }
    await expect(broker.link.request(ListOffsets, question, NO_ABORT)).rejects.toMatchObject({
      code: 'api-not-offered',
    })
    expect(await broker.link.request(ListOffsets, { ...question, timestamp: -1n }, NO_ABORT)).toMatchObject([
      { topic: 't', partition: 0, offset: 42n },
    ])
    expect(broker.asked).toEqual([6])
  })

  test.each([
    ['treats a DescribeLogDirs response without directories as a missing permission', [], { error: 31, dirs: [] }],
    [
      'reports the size of a log directory as unknown (-1)',
      ['/data'],
      { error: 0, dirs: [{ path: '/data', topics: ['t'], totalBytes: -1n, usableBytes: -1n }] },
    ],
  ])('%s', async (_, paths, expected) => {
    const rows = answer().array(paths, (dir, path) =>
      dir
        .i16(0)
        .string(path)
        .array(['t'], (topic, name) =>
          topic
            .string(name)
            .array([0], (each, partition) => each.i32(partition).i64(1n).i64(0n).bool(false).tags())
            .tags(),
        )
        .tags(),
    )
    const broker = await offering(DescribeLogDirs, 2, [rows.tags()])
    expect(await broker.link.request(DescribeLogDirs, 'all', NO_ABORT)).toMatchObject(expected)
  })
})

test('distinguishes Kafka 2.8, which cannot list transactions, from an unavailable coordinator', async () => {
  await expect(listAllTransactions(clusterOf({}), NO_ABORT)).rejects.toMatchObject({ code: 'api-not-offered' })
  await expect(
    listAllTransactions(clusterOf({ ListTransactions: { error: 15, transactions: [] } }), NO_ABORT),
  ).rejects.toMatchObject({
    code: 'transactions-incomplete',
  })
})

test.each([
  ['KRaft before 3.3', 0, /KRaft before Kafka 3\.3 .* can back up/],
  ['ZooKeeper', null, null],
])('recognizes %s by the DescribeQuorum versions that the broker offers', async (_, newest, why) => {
  // With ZooKeeper, brokers do not offer DescribeQuorum, so the mock offers another API.
  const { link: other } = await offering(newest === null ? OffsetFetch : DescribeQuorum, newest ?? 7, [])
  const cluster = new ClusterClient([other.endpoint], {
    clientId: 'kdr',
    tls: null,
    sasl: null,
    dial: (host, port) => connect({ host, port }),
    requestTimeout: 2000,
  })
  const asked = readKraftQuorum(cluster, null, NO_ABORT)
  if (why === null) expect(await asked).toBeNull()
  else await expect(asked).rejects.toMatchObject({ code: 'kraft-preview', message: expect.stringMatching(why) })
  cluster.close()
})

test('reports SCRAM users as unknown if listing them is not authorized', async () => {
  const refused = { error: 31, message: null, users: [] }
  expect(await listScramUsers(clusterOf({ DescribeUserScramCredentials: refused }), NO_ABORT)).toMatchObject({
    known: false,
  })
})

test.each([
  ['kafka.security.auth.SimpleAclAuthorizer', true],
  ['com.example.RangerAuthorizer', false],
])('decides whether an empty ACL list can be trusted with the authorizer %s: %s', async (authorizer, whole) => {
  const configs = [
    { error: 0, message: null, name: '1', values: new Map([['authorizer.class.name', authorizer]]), own: new Map() },
  ]
  const cluster = clusterOf({ DescribeAcls: { error: 0, message: null, bindings: [] }, DescribeConfigs: configs })
  expect((await listAclBindings(cluster, NO_ABORT)).known).toBe(whole)
})

test('names Kafka 2.8 as the minimum version if a node offers only an older Metadata API', async () => {
  const { link: other } = await offering(Metadata, 9, [])
  const cluster = new ClusterClient([other.endpoint], {
    clientId: 'kdr',
    tls: null,
    sasl: null,
    dial: (host, port) => connect({ host, port }),
    requestTimeout: 2000,
  })
  await expect(cluster.metadataFromAll(null, NO_ABORT)).rejects.toMatchObject({ hint: expect.stringContaining('2.8') })
  cluster.close()
  await expect(cluster.metadataFromAll(null, NO_ABORT)).rejects.toThrow(
    `${other.endpoint}: the Kafka connection is closed`,
  )
})

test('sends no request if the broker offers no version of the API that kdr supports', async () => {
  const broker = await offering(OffsetFetch, 5, [])
  await expect(broker.link.request(OffsetFetch, ['billing'], NO_ABORT)).rejects.toMatchObject({
    code: 'api-not-offered',
  })
  expect(broker.asked).toEqual([])
})
