// A cluster of any size, for what no machine can run: three brokers that only answer, from one process. Each partition
// has three replicas, and a consumer group has a position in each. 1,000 partitions have a batch of five records.
// Started with the number of partitions, it prints the addresses. It runs kdr's own sources, so it needs a Node that
// reads TypeScript.
import { createServer } from 'node:net'

const { WireReader } = await import('../src/adapters/kafka/protocol/wire.ts')
const { WireWriter } = await import('../src/adapters/kafka/protocol/wire.ts')
const { encodeBatches } = await import('../src/model/batches/records.ts')

const PER_TOPIC = 10
const RECORDS = 5
/** Topics with records. */
const FILLED = 100
const IDS = [0, 1, 2]
const OFFSETS_TOPIC = '__consumer_offsets'
const CLUSTER = 'AAAAAAAAAAAAAAAAAAAAAA'
const GROUP = 'billing'
/** In bytes. */
const SPACE = 1n << 40n
const [EARLIEST, NO_AUTHORIZER, UNKNOWN_TOPIC] = [-2n, 54, 3]
/** A broker answers with every setting of a topic. One was set on the topic itself. */
const SETTINGS = Array.from({ length: 35 }, (_, at) => [
  `a.setting.of.the.topic.${at}`,
  `${at * 1000}`,
  at === 0 ? 1 : 5,
])

/** What is no number. */
const VALUES = {
  'cleanup.policy': 'delete',
  'log.cleanup.policy': 'delete',
  'unclean.leader.election.enable': 'false',
  'min.insync.replicas': '2',
  'authorizer.class.name': '',
}

const count = Number(process.argv[2])
const sizes = new Map([
  [OFFSETS_TOPIC, 1],
  ...Array.from({ length: Math.ceil(count / PER_TOPIC) }, (_, at) => [
    `topic-${String(at).padStart(6, '0')}`,
    Math.min(PER_TOPIC, count - at * PER_TOPIC),
  ]),
])
const partitionsOf = (topic) => Array.from({ length: sizes.get(topic) ?? 0 }, (_, partition) => partition)
const recordsIn = (topic) => (topic === OFFSETS_TOPIC || Number(topic.slice(-6)) >= FILLED ? 0 : RECORDS)
const text = (words) => Buffer.from(words)
const records = Array.from({ length: RECORDS }, (_, at) => ({
  offset: BigInt(at),
  timestamp: 1.7e12,
  key: text(`${at}`),
  value: text(`value ${at}`),
  headers: [],
}))
const [{ batch }] = encodeBatches(records, { codec: 0, maxBytes: 1 << 20 })

const ports = []
const leaderOf = (topic, partition) => IDS[(Number(topic.slice(-6)) + partition) % IDS.length] ?? 0
const brokers = (writer) =>
  writer.array(IDS, (each, id) => each.i32(id).string('127.0.0.1').i32(ports[id]).string(null).tags())
/** Throttle time, no error or this one, no message. */
const head = (writer, error = 0) => writer.i32(0).i16(error).string(null)
const empty = (writer) => writer.array([], () => {})

const writeTopic = (writer, topic) => {
  const id = Buffer.alloc(16)
  id.write(topic.slice(-15), 1)
  writer.i16(sizes.has(topic) ? 0 : UNKNOWN_TOPIC).string(topic)
  writer.raw(id).bool(topic === OFFSETS_TOPIC)
  writer.array(partitionsOf(topic), (each, partition) => {
    const leader = leaderOf(topic, partition)
    const replicas = IDS.map((_, at) => IDS[(leader + at) % IDS.length])
    each.i16(0).i32(partition).i32(leader).i32(0)
    for (const ids of [replicas, replicas, []]) each.array(ids, (list, broker) => list.i32(broker))
    each.tags()
  })
  writer.i32(0).tags()
}

/** Every broker is asked for all topics, and the answer takes a second to write. */
let allTopics = null
const writeAll = (writer) => {
  allTopics ??= new WireWriter(1 << 16).array([...sizes.keys()], writeTopic).finish()
  writer.raw(allTopics)
}

const metadata = (reader, writer) => {
  const asked = reader.nullableArray((each) => {
    each.uuid()
    const name = each.string()
    each.tags()
    return name
  })
  brokers(writer.i32(0)).string(CLUSTER).i32(0)
  if (asked === null) writeAll(writer)
  else writer.array(asked, writeTopic)
}

const listOffsets = (reader, writer) => {
  reader.i32()
  reader.i8()
  const topics = reader.array((each) => {
    const topic = each.string()
    const rows = each.array((row) => {
      const partition = row.i32()
      row.i32()
      const timestamp = row.i64()
      row.tags()
      return { partition, offset: timestamp === EARLIEST ? 0 : recordsIn(topic) }
    })
    each.tags()
    return { topic, rows }
  })
  writer.i32(0).array(topics, (each, { topic, rows }) =>
    each
      .string(topic)
      .array(rows, (list, { partition, offset }) =>
        list.i32(partition).i16(0).i64(-1n).i64(BigInt(offset)).i32(0).tags(),
      )
      .tags(),
  )
}

const epochEnds = (reader, writer) => {
  reader.i32()
  const topics = reader.array((each) => {
    const topic = each.string()
    const rows = each.array((row) => {
      const partition = row.i32()
      row.i64()
      row.tags()
      return partition
    })
    each.tags()
    return { topic, rows }
  })
  writer.i32(0).array(topics, (each, { topic, rows }) =>
    each
      .string(topic)
      .array(rows, (list, partition) =>
        list
          .i16(0)
          .i32(partition)
          .i32(0)
          .i64(BigInt(recordsIn(topic)))
          .tags(),
      )
      .tags(),
  )
}

const configs = (reader, writer) => {
  const asked = reader.array((each) => {
    const resource = { type: each.i8(), name: each.string(), keys: each.nullableArray((key) => key.string()) }
    each.tags()
    return resource
  })
  writer.i32(0).array(asked, (each, { type, name, keys }) =>
    each
      .i16(0)
      .string(null)
      .i8(type)
      .string(name)
      .array(keys?.map((key) => [key, VALUES[key] ?? '1000000', 5]) ?? SETTINGS, (list, [key, value, source]) =>
        empty(list.string(key).string(value).bool(false).i8(source).bool(false)).i8(2).string(null).tags(),
      )
      .tags(),
  )
}

const offsetFetch = (_, writer) => {
  writer.i32(0).array([GROUP], (each, group) =>
    each
      .string(group)
      .array([...sizes.keys()], (list, topic) =>
        list
          .string(topic)
          .array(partitionsOf(topic), (row, partition) =>
            row
              .i32(partition)
              .i64(BigInt(recordsIn(topic)))
              .i32(0)
              .string('')
              .i16(0)
              .tags(),
          )
          .tags(),
      )
      .i16(0)
      .tags(),
  )
}

/** The first broker coordinates every group. */
const findCoordinator = (reader, writer) => {
  reader.i8()
  const groups = reader.array((each) => each.string())
  writer
    .i32(0)
    .array(groups, (each, group) =>
      each.string(group).i32(0).string('127.0.0.1').i32(ports[0]).i16(0).string(null).tags(),
    )
}

/** Accepts every topic, but creates none. */
const createTopics = (reader, writer) => {
  const names = reader.array((each) => {
    const name = each.string()
    each.i32()
    each.i16()
    each.array((assignment) => {
      assignment.i32()
      assignment.i32s()
      assignment.tags()
    })
    each.array((config) => {
      config.string()
      config.nullableString()
      config.tags()
    })
    each.tags()
    return name
  })
  writer.i32(0).array(names, (each, name) => each.string(name).i16(0).string(null).i32(1).i16(3).array(null).tags())
}

/** One directory with free space. Its partitions are not listed. */
const logDirs = (_, writer) =>
  writer
    .i32(0)
    .i16(0)
    .array(['/data'], (each, path) => empty(each.i16(0).string(path)).i64(SPACE).i64(SPACE).tags())

const fetch = (reader, writer) => {
  for (const field of ['i32', 'i32', 'i32', 'i32', 'i8', 'i32', 'i32']) reader[field]()
  const [[topic, [[partition, offset]]]] = reader.oldArray((each) => [
    each.oldString(),
    each.oldArray((row) => {
      const index = row.i32()
      row.i32()
      const from = row.i64()
      row.i64()
      row.i32()
      return [index, from]
    }),
  ])
  const [end, found] = [BigInt(recordsIn(topic)), offset < recordsIn(topic) ? batch : Buffer.alloc(0)]
  writer
    .i32(0)
    .i16(0)
    .i32(0)
    .i32(1)
    .oldString(topic)
    .i32(1)
    .i32(partition)
    .i16(0)
    .i64(end)
    .i64(end)
    .i64(0n)
    .i32(0)
    .i32(-1)
    .i32(found.length)
    .raw(found)
}

/** By the key of the request. The body of an answer before flexible versions has no tagged fields. */
const ANSWERS = {
  1: { version: 11, flexible: false, write: fetch },
  2: { version: 7, write: listOffsets },
  3: { version: 12, write: metadata },
  9: { version: 8, write: offsetFetch },
  10: { version: 4, write: findCoordinator },
  16: {
    version: 4,
    write: (_, writer) =>
      writer
        .i32(0)
        .i16(0)
        .array([GROUP], (each, group) => each.string(group).string('consumer').string('Empty').tags()),
  },
  19: { version: 5, write: createTopics },
  23: { version: 4, write: epochEnds },
  29: { version: 3, write: (_, writer) => empty(head(writer, NO_AUTHORIZER)) },
  32: { version: 4, write: configs },
  35: { version: 4, write: logDirs },
  48: { version: 1, write: (_, writer) => empty(head(writer)) },
  50: { version: 0, write: (_, writer) => empty(head(writer)) },
  60: { version: 0, write: (_, writer) => brokers(head(writer).string(CLUSTER).i32(0)).i32(0x7fffffff) },
}
const API_VERSIONS = 18
/**
 * A dry run of a restore demands these requests, but sends none: Produce, OffsetCommit, DeleteTopics, InitProducerId
 * and IncrementalAlterConfigs.
 */
const ONLY_OFFERED = [0, 8, 20, 22, 44].map((key) => [key, 15])

const versions = (version, writer) => {
  const offered = [...Object.entries(ANSWERS).map(([key, answer]) => [Number(key), answer.version]), [API_VERSIONS, 2]]
  writer.i16(0).oldArray([...offered, ...ONLY_OFFERED], (each, [key, highest]) => each.i16(key).i16(0).i16(highest))
  if (version > 0) writer.i32(0)
}

const answerTo = (request) => {
  const reader = new WireReader(request)
  const [key, version] = [reader.i16(), reader.i16()]
  const writer = new WireWriter(1 << 16).i32(0).i32(reader.i32())
  reader.oldString()
  if (key === API_VERSIONS) versions(version, writer)
  else {
    const { flexible = true, write } = ANSWERS[key]
    if (flexible) {
      reader.tags()
      writer.tags()
    }
    write(reader, writer)
    if (flexible) writer.tags()
  }
  const answer = writer.finish()
  answer.writeInt32BE(answer.length - 4)
  return answer
}

const serve = (socket) => {
  let buffered = Buffer.alloc(0)
  socket.on('error', () => {})
  socket.on('data', (chunk) => {
    buffered = Buffer.concat([buffered, chunk])
    while (buffered.length >= 4 && buffered.length >= 4 + buffered.readInt32BE()) {
      const end = 4 + buffered.readInt32BE()
      socket.write(answerTo(buffered.subarray(4, end)))
      buffered = buffered.subarray(end)
    }
  })
}

for (const id of IDS)
  await new Promise((done) => {
    const server = createServer(serve).listen(0, '127.0.0.1', () => {
      ports[id] = server.address().port
      done()
    })
  })
console.log(ports.map((port) => `127.0.0.1:${port}`).join())
