// Messages about topics and their replicas: CreateTopics v5, DeleteTopics v5, DeleteRecords v2, DescribeLogDirs,
// elections and reassignments. In KRaft, any broker forwards a request for the controller; in ZooKeeper mode only the
// controller accepts it (other brokers answer NOT_CONTROLLER).
import type { OngoingReassignment } from '../../../model/partitions.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import { readPartitionRows, readResponseStatus, type WireMessage, writePartitionRows } from '../protocol/message.ts'
import type { WireReader } from '../protocol/wire.ts'

interface PartitionChangeResult extends TopicPartition {
  readonly error: number
  readonly message: string | null
}

export interface TopicChangeResult {
  readonly name: string
  readonly error: number
  readonly message: string | null
}

/** `assignments[i]` has the replicas of partition i, preferred leader first; without it, the controller places them. */
type NewTopicPlacement =
  | { readonly assignments: readonly (readonly number[])[] }
  | { readonly assignments?: never; readonly partitions: number; readonly replicationFactor: number }

export type CreatableTopic = NewTopicPlacement & { readonly name: string; readonly configs: Readonly<Record<string, string>> }

/** With an assignment, both counts must be -1. */
const COUNTS_WITH_ASSIGNMENT = { partitions: -1, replicationFactor: -1 }

const skipConfig = (config: WireReader): void => {
  config.string()
  config.nullableString()
  config.bool()
  config.i8()
  config.bool()
  config.tags()
}

/** `timeout` is the broker's, in ms. `only`: check whether the topics could be created, but create none. */
export const CreateTopics: WireMessage<
  { readonly topics: readonly CreatableTopic[]; readonly timeout: number; readonly only?: 'validate' },
  readonly TopicChangeResult[]
> = {
  name: 'CreateTopics',
  key: 19,
  version: 5,
  flexible: true,
  encode: (writer, { topics, timeout, only }) => {
    writer.array(topics, (each, topic) => {
      const counts = topic.assignments === undefined ? topic : COUNTS_WITH_ASSIGNMENT
      each
        .string(topic.name)
        .i32(counts.partitions)
        .i16(counts.replicationFactor)
        .array([...(topic.assignments ?? []).entries()], (list, [partition, replicas]) =>
          list
            .i32(partition)
            .array(replicas, (ids, id) => ids.i32(id))
            .tags(),
        )
        .array(Object.entries(topic.configs), (list, [key, value]) => list.string(key).string(value).tags())
        .tags()
    })
    writer
      .i32(timeout)
      .bool(only === 'validate')
      .tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return reader.array((each) => {
      const outcome = { name: each.string(), error: each.i16(), message: each.nullableString() }
      each.i32() // partitions
      each.i16() // replication factor
      each.nullableArray(skipConfig)
      each.tags()
      return outcome
    })
  },
}

export const DeleteTopics: WireMessage<{ readonly names: readonly string[]; readonly timeout: number }, readonly TopicChangeResult[]> = {
  name: 'DeleteTopics',
  key: 20,
  version: 5,
  flexible: true,
  encode: (writer, { names, timeout }) => {
    writer
      .array(names, (each, name) => each.string(name))
      .i32(timeout)
      .tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return reader.array((each) => {
      const outcome = { name: each.string(), error: each.i16(), message: each.nullableString() }
      each.tags()
      return outcome
    })
  },
}

/** Leaders answer after their followers have done it, too. `before` -1 means the high watermark. */
export const DeleteRecords: WireMessage<
  { readonly rows: readonly (TopicPartition & { readonly before: bigint })[]; readonly timeout: number },
  readonly (TopicPartition & { readonly error: number })[]
> = {
  name: 'DeleteRecords',
  key: 21,
  version: 2,
  flexible: true,
  encode: (writer, { rows, timeout }) => {
    writePartitionRows(writer, rows, (list, row) => list.i32(row.partition).i64(row.before).tags())
    writer.i32(timeout).tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return readPartitionRows(reader, (row, topic) => {
      const partition = row.i32()
      row.i64() // low watermark
      return { topic, partition, error: row.i16() }
    })
  },
}

// DescribeLogDirs v4 (KIP-113, KIP-827): a broker's log directories with their state and free space.

interface LogDirResult {
  readonly error: number
  readonly path: string
  readonly topics: readonly string[]
  /** For each topic: partition and bytes, in turn. */
  readonly sizes: readonly (readonly number[])[]
  /** -1 where the broker does not know. */
  readonly totalBytes: bigint
  readonly usableBytes: bigint
}

const readLogDirTopic = (reader: WireReader): { readonly name: string; readonly sizes: readonly number[] } => {
  const name = reader.string()
  const sizes: number[] = []
  reader.array((row) => {
    sizes.push(row.i32(), Number(row.i64()))
    row.i64()
    row.bool()
    row.tags()
  })
  reader.tags()
  return { name, sizes }
}

/** From 3.3 on, the response has the free space (KIP-827). */
const readLogDir = (reader: WireReader, hasFreeSpace: boolean): LogDirResult => {
  const error = reader.i16()
  const path = reader.string()
  // 3.5 also lists topics that were not asked for, without partitions.
  const topics = reader.array(readLogDirTopic).filter(({ sizes }) => sizes.length > 0)
  const listed = { topics: topics.map(({ name }) => name), sizes: topics.map(({ sizes }) => sizes) }
  const dir = { error, path, ...listed, totalBytes: hasFreeSpace ? reader.i64() : -1n, usableBytes: hasFreeSpace ? reader.i64() : -1n }
  reader.tags()
  return dir
}

type LogDirsMessage = WireMessage<'all' | 'none', { readonly error: number; readonly dirs: readonly LogDirResult[] }>

/** Before 3.2 a broker has no error field here: it refuses by returning no directory. */
const CLUSTER_AUTHORIZATION_FAILED = 31

const buildLogDirsMessage = (number: number, { error, hasFreeSpace }: { readonly error: boolean; readonly hasFreeSpace: boolean }): LogDirsMessage => ({
  name: 'DescribeLogDirs',
  key: 35,
  version: number,
  flexible: true,
  encode: (writer, topics) => {
    writer.array(topics === 'all' ? null : [], () => {}).tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    const errorCode = error ? reader.i16() : null
    const dirs = reader.array((each) => readLogDir(each, hasFreeSpace))
    return { error: errorCode ?? (dirs.length === 0 ? CLUSTER_AUTHORIZATION_FAILED : 0), dirs }
  },
})

/** `all` lists every topic with a replica there, `none` only the directories. Error 31 without DESCRIBE on the cluster. */
export const DescribeLogDirs: LogDirsMessage = {
  ...buildLogDirsMessage(4, { error: true, hasFreeSpace: true }),
  older: { ...buildLogDirsMessage(3, { error: true, hasFreeSpace: false }), older: buildLogDirsMessage(2, { error: false, hasFreeSpace: false }) },
}

/** All partitions with an active reassignment (KIP-455). `timeout` is the broker's, in ms. */
export const ListPartitionReassignments: WireMessage<
  { readonly timeout: number },
  { readonly error: number; readonly message: string | null; readonly partitions: readonly OngoingReassignment[] }
> = {
  name: 'ListPartitionReassignments',
  key: 46,
  version: 0,
  flexible: true,
  encode: (writer, { timeout }) => {
    writer
      .i32(timeout)
      .array(null, () => {})
      .tags()
  },
  decode: (reader) => {
    const { error, message } = readResponseStatus(reader)
    const moving = readPartitionRows(reader, (row, topic) => ({ topic, partition: row.i32(), replicas: row.i32s(), adding: row.i32s(), removing: row.i32s() }))
    return { error, message, partitions: moving }
  },
}

/** The result for one partition; elections and reassignments have the same layout. */
const readPartitionResult = (row: WireReader, topic: string): PartitionChangeResult => ({
  topic,
  partition: row.i32(),
  error: row.i16(),
  message: row.nullableString(),
})

/** Replicas for each partition, null to cancel (KIP-455). `timeout` is the broker's, in ms. */
export const AlterPartitionReassignments: WireMessage<
  { readonly moves: readonly (TopicPartition & { readonly replicas: readonly number[] | null })[]; readonly timeout: number },
  { readonly error: number; readonly message: string | null; readonly rows: readonly PartitionChangeResult[] }
> = {
  name: 'AlterPartitionReassignments',
  key: 45,
  version: 0,
  flexible: true,
  encode: (writer, { moves, timeout }) => {
    writer.i32(timeout)
    writePartitionRows(writer, moves, (list, { partition, replicas }) =>
      list
        .i32(partition)
        .array(replicas, (ids, id) => ids.i32(id))
        .tags(),
    )
    writer.tags()
  },
  decode: (reader) => {
    const { error, message } = readResponseStatus(reader)
    return { error, message, rows: readPartitionRows(reader, readPartitionResult) }
  },
}

/** One election (KIP-460) for the given partitions. `timeout` is the broker's, in ms. */
export const ElectLeaders: WireMessage<
  { readonly kind: 'preferred' | 'unclean'; readonly partitions: readonly TopicPartition[]; readonly timeout: number },
  { readonly error: number; readonly rows: readonly PartitionChangeResult[] }
> = {
  name: 'ElectLeaders',
  key: 43,
  version: 2,
  flexible: true,
  encode: (writer, { kind, partitions, timeout }) => {
    writer.i8(kind === 'preferred' ? 0 : 1)
    writePartitionRows(writer, partitions, (list, row) => list.i32(row.partition))
    writer.i32(timeout).tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    const error = reader.i16()
    return { error, rows: readPartitionRows(reader, readPartitionResult) }
  },
}
