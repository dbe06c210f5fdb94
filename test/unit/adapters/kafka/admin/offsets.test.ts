// The leader epoch of a replica's last record, from a Kafka 2.8 broker: it returns only the first record from a given
// time on. The mock server has logs, and answers like ListOffsets v6.
import { connect, createServer, type Server } from 'node:net'
import { afterEach, expect, it } from 'vitest'
import { listPartitionOffsets } from '../../../../../src/adapters/kafka/admin/offsets.ts'
import { ClusterClient } from '../../../../../src/adapters/kafka/connection/cluster.ts'
import { WireReader, WireWriter } from '../../../../../src/adapters/kafka/protocol/wire.ts'
import { listenOnLoopback } from '../../../../helpers/local-server.ts'
import { NO_ABORT } from '../../../../helpers/no-abort.ts'

const API_VERSIONS = 18
const METADATA = 3
const LIST_OFFSETS = 2

interface Row {
  readonly timestamp: bigint
  readonly epoch: number
}

interface Partition {
  readonly leader: number
  readonly log: readonly Row[] | null
}

let server: Server | undefined
let cluster: ClusterClient | undefined

afterEach(() => {
  cluster?.close()
  server?.close()
})

const metadata = (port: number, partitions: readonly Partition[]): WireWriter =>
  new WireWriter()
    .tags()
    .i32(0)
    .array([1], (each, id) => each.i32(id).string('127.0.0.1').i32(port).string(null).tags())
    .string('cluster')
    .i32(1)
    .array(['t'], (topic, name) =>
      topic
        .i16(0)
        .string(name)
        .uuid(null)
        .bool(false)
        .array([...partitions.entries()], (each, [index, { leader }]) => {
          each.i16(0).i32(index).i32(leader).i32(9)
          for (const ids of [[1], [1], []]) each.array(ids, (list, id) => list.i32(id))
          each.tags()
        })
        .i32(0)
        .tags(),
    )
    .tags()

const KAFKA_STORAGE_ERROR = 56

const offsets = (request: WireReader, partitions: readonly Partition[]): WireWriter => {
  expect([request.i32(), request.i8()]).toEqual([-2, 0])
  const asked = request.array((topic) => {
    topic.string()
    const rows = topic.array((each) => {
      const row = { partition: each.i32(), epoch: each.i32(), timestamp: each.i64() }
      each.tags()
      return row
    })
    topic.tags()
    return rows
  })
  return new WireWriter()
    .tags()
    .i32(0)
    .array(['t'], (topic, name) =>
      topic
        .string(name)
        .array(asked.flat(), (each, { partition, timestamp }) => {
          const log = partitions[partition]?.log ?? null
          const offset = log?.findIndex((row) => row.timestamp >= timestamp) ?? -1
          const found = log?.[offset]
          each.i32(partition).i16(log === null ? KAFKA_STORAGE_ERROR : 0)
          each
            .i64(found?.timestamp ?? -1n)
            .i64(BigInt(offset))
            .i32(found?.epoch ?? -1)
            .tags()
        })
        .tags(),
    )
    .tags()
}

const serve = async (partitions: readonly Partition[]): Promise<ClusterClient> => {
  let port = 0
  server = createServer((socket) => {
    socket.on('error', () => {})
    socket.on('data', (data: Buffer) => {
      const request = new WireReader(data.subarray(4))
      const api = request.i16()
      request.i16() // version
      const correlation = request.i32()
      const body = () => {
        if (api === API_VERSIONS)
          return new WireWriter()
            .i16(0)
            .oldArray([METADATA, LIST_OFFSETS], (each, id) =>
              each
                .i16(id)
                .i16(0)
                .i16(id === METADATA ? 11 : 6),
            )
            .i32(0)
        request.oldString() // client id
        request.tags()
        return api === METADATA ? metadata(port, partitions) : offsets(request, partitions)
      }
      const answer = body().finish()
      socket.write(
        new WireWriter()
          .i32(answer.length + 4)
          .i32(correlation)
          .raw(answer)
          .finish(),
      )
    })
  })
  port = await listenOnLoopback(server)
  const dial = (host: string, to: number) => connect({ host, port: to })
  cluster = new ClusterClient([`127.0.0.1:${port}`], {
    clientId: 'kdr',
    tls: null,
    sasl: null,
    dial,
    requestTimeout: 2000,
  })
  return cluster
}

const at = (epoch: number, ...times: readonly bigint[]): readonly Row[] =>
  times.map((timestamp) => ({ timestamp, epoch }))

it("reads a replica's leader epoch from the record with the latest timestamp, even if timestamps are out of order", async () => {
  const asked = await serve([
    { leader: -1, log: [...at(3, 1_700_000_000_000n, 1_700_000_000_001n), ...at(7, 1_700_000_000_002n)] },
    { leader: -1, log: [...at(4, 5n), ...at(5, 1_900_000_000_000n, 12n)] },
    { leader: -1, log: [] },
    { leader: -1, log: at(0, 0n) },
    { leader: -1, log: null },
    { leader: 1, log: at(6, 1n) },
  ])
  const partitions = [0, 1, 2, 3, 4, 5].map((partition) => ({ topic: 't', partition }))
  const answers = await listPartitionOffsets(asked, { kind: 'local-epoch', broker: 1 }, partitions, NO_ABORT)
  expect(answers.map(({ leaderEpoch }) => leaderEpoch)).toEqual([7, 5, null, 0, null, null])
  expect(answers.slice(4).map(({ offset }) => (offset.known ? null : offset.why))).toEqual([
    'KAFKA_STORAGE_ERROR',
    expect.stringContaining('only for partitions without a leader'),
  ])
})
