// Metadata v12 and DescribeTopicPartitions v0. A partition without a leader is data here (error 5, leader -1), not a
// failure: kafkajs would retry for seconds and then throw (kafkajs#1460).
import type { WireMessage } from '../protocol/message.ts'
import type { WireReader, WireWriter } from '../protocol/wire.ts'

export interface MetadataBroker {
  readonly id: number
  readonly host: string
  readonly port: number
  readonly rack: string | null
}

export interface MetadataPartition {
  readonly error: number
  readonly partition: number
  readonly leader: number
  readonly leaderEpoch: number
  readonly replicas: readonly number[]
  readonly isr: readonly number[]
}

export interface MetadataTopic {
  readonly error: number
  readonly name: string
  readonly id: string | null
  readonly internal: boolean
  /** How many partitions it has. */
  readonly count: number
  /** In order. Read again from the bytes of the answer each time, because 200,000 of these rows would take 40 MB. */
  readonly partitions: readonly MetadataPartition[]
  /** One flat row for each partition: its number, its leader and its leader epoch. See `findLeaderRow`. */
  readonly heads: Int32Array
}

/** How many numbers a leader row has, and the columns of two of them. */
export const LEADER_ROW_LENGTH = 3
export const LEADER_COLUMN = 1
export const EPOCH_COLUMN = 2

/** The index at which a partition's row begins; -1 if the topic does not have it. Brokers mostly list partitions in order. */
export const findLeaderRow = (heads: Int32Array, partition: number): number => {
  if (heads[partition * LEADER_ROW_LENGTH] === partition) return partition * LEADER_ROW_LENGTH
  for (let at = 0; at < heads.length; at += LEADER_ROW_LENGTH) if (heads[at] === partition) return at
  return -1
}

export interface MetadataResponse {
  readonly brokers: readonly MetadataBroker[]
  readonly clusterId: string | null
  readonly controllerId: number
  readonly topics: readonly MetadataTopic[]
}

const readBroker = (reader: WireReader): MetadataBroker => {
  const broker = { id: reader.i32(), host: reader.string(), port: reader.i32(), rack: reader.nullableString() }
  reader.tags()
  return broker
}

const isSameList = (a: readonly number[], b: readonly number[]): boolean => a.length === b.length && a.every((id, at) => id === b[at])

const readMetadataPartition = (reader: WireReader): MetadataPartition => {
  const plain = { error: reader.i16(), partition: reader.i32(), leader: reader.i32(), leaderEpoch: reader.i32(), replicas: reader.i32s() }
  const isr = reader.i32s()
  // The ISR mostly equals the replicas, and then one list is enough.
  const row = { ...plain, isr: isSameList(plain.replicas, isr) ? plain.replicas : isr }
  reader.i32s() // offline replicas: the survey derives them from the brokers
  reader.tags()
  return row
}

/** Error, partition, leader and its epoch, in bytes. */
const PARTITION_HEADER_BYTES = 2 + LEADER_ROW_LENGTH * 4

const skipReplicaLists = (reader: WireReader): void => {
  for (let lists = 3; lists > 0; lists -= 1) reader.skipArray(4)
  reader.tags()
}

/** A class, because an object literal with a getter takes a kilobyte, and a cluster may have 20,000 topics. */
class LazyMetadataTopic implements MetadataTopic {
  readonly error: number
  readonly name: string
  readonly id: string | null
  readonly internal: boolean
  readonly count: number
  readonly #reader: WireReader
  /** The position of its partitions in the response. */
  readonly #position: number

  constructor(reader: WireReader) {
    this.error = reader.i16()
    this.name = reader.string()
    this.id = reader.uuid()
    this.internal = reader.bool()
    this.#reader = reader
    this.#position = reader.position
    this.count = reader.skipItems((each) => {
      each.skip(PARTITION_HEADER_BYTES)
      skipReplicaLists(each)
    })
  }

  get partitions(): readonly MetadataPartition[] {
    return this.#reader.readAt(this.#position, (reader) => reader.array(readMetadataPartition)).sort((a, b) => a.partition - b.partition)
  }

  get heads(): Int32Array {
    const heads = new Int32Array(this.count * LEADER_ROW_LENGTH)
    let at = 0
    this.#reader.readAt(this.#position, (reader) =>
      reader.skipItems((each) => {
        each.i16() // error
        for (let end = at + LEADER_ROW_LENGTH; at < end; at += 1) heads[at] = each.i32()
        skipReplicaLists(each)
      }),
    )
    return heads
  }
}

/** Reads one topic, and maps it together with the principal's permissions for it. */
const readMetadataTopic = <T>(reader: WireReader, read: (topic: MetadataTopic, operations: number) => T): T => {
  const topic = new LazyMetadataTopic(reader)
  const result = read(topic, reader.i32())
  reader.tags()
  return result
}

const writeMetadataRequest = (writer: WireWriter, topics: readonly string[] | null, withPermissions: boolean): void => {
  writer.array(topics, (each, name) => each.uuid(null).string(name).tags())
  writer.bool(false).bool(withPermissions).tags()
}

const MetadataV12: WireMessage<readonly string[] | null, MetadataResponse> = {
  name: 'Metadata',
  key: 3,
  version: 12,
  flexible: true,
  encode: (writer, topics) => writeMetadataRequest(writer, topics, false),
  decode: (reader) => {
    reader.i32() // throttle time
    const brokers = reader.array(readBroker)
    return {
      brokers,
      clusterId: reader.nullableString(),
      controllerId: reader.i32(),
      topics: reader.array((each) => readMetadataTopic(each, (topic) => topic)),
    }
  },
}

/** Up to 3.0 a request cannot name topics by id, which kdr does not do. The layout is the same. */
const METADATA_VERSION_BEFORE_3_1 = 11

/** null asks for all topics. A named topic that does not exist has error 3. Never creates a topic. */
export const Metadata: typeof MetadataV12 = { ...MetadataV12, older: { ...MetadataV12, version: METADATA_VERSION_BEFORE_3_1 } }

const TopicPermissionsV12: WireMessage<readonly string[], readonly { readonly name: string; readonly error: number; readonly operations: number }[]> = {
  name: 'Metadata',
  key: 3,
  version: 12,
  flexible: true,
  encode: (writer, topics) => writeMetadataRequest(writer, topics, true),
  decode: (reader) => {
    reader.i32() // throttle time
    reader.array(readBroker)
    reader.nullableString() // cluster id
    reader.i32() // controller
    return reader.array((each) => readMetadataTopic(each, ({ name, error }, operations) => ({ name, error, operations })))
  },
}

/** The principal's permissions for each topic (KIP-430), one bit for each operation, also for topics that do not exist. */
export const MetadataWithPermissions: typeof TopicPermissionsV12 = {
  ...TopicPermissionsV12,
  older: { ...TopicPermissionsV12, version: METADATA_VERSION_BEFORE_3_1 },
}

// DescribeTopicPartitions v0 (KIP-966): the only message with eligible leader replicas.

/** The start of the next page. */
export interface PartitionCursor {
  readonly topic: string
  readonly partition: number
}

export interface ElrPartition {
  readonly error: number
  readonly partition: number
  readonly leader: number
  readonly leaderEpoch: number
  readonly replicas: readonly number[]
  readonly isr: readonly number[]
  /** Empty where the cluster does not store any. */
  readonly elr: readonly number[]
  readonly lastKnownElr: readonly number[]
}

interface ElrTopic {
  readonly error: number
  readonly name: string
  readonly partitions: readonly ElrPartition[]
}

/** Kafka's own page limit (max.request.partition.size.limit). */
const MAX_PARTITIONS_PER_PAGE = 2000

const readElrPartition = (reader: WireReader): ElrPartition => {
  const row = {
    error: reader.i16(),
    partition: reader.i32(),
    leader: reader.i32(),
    leaderEpoch: reader.i32(),
    replicas: reader.i32s(),
    isr: reader.i32s(),
    elr: reader.i32s(),
    lastKnownElr: reader.i32s(),
  }
  reader.i32s() // offline replicas
  reader.tags()
  return row
}

const readElrTopic = (reader: WireReader): ElrTopic => {
  const error = reader.i16()
  const name = reader.string()
  reader.uuid()
  reader.bool() // internal
  const topic = { error, name, partitions: reader.array(readElrPartition) }
  reader.i32() // authorised operations
  reader.tags()
  return topic
}

const readCursor = (reader: WireReader): PartitionCursor | null => {
  if (reader.i8() < 0) return null
  const cursor = { topic: reader.string(), partition: reader.i32() }
  reader.tags()
  return cursor
}

/** Topics in any order. The broker sorts them; the cursor names a position in its order. */
export const DescribeTopicPartitions: WireMessage<
  { readonly topics: readonly string[]; readonly cursor: PartitionCursor | null },
  { readonly topics: readonly ElrTopic[]; readonly next: PartitionCursor | null }
> = {
  name: 'DescribeTopicPartitions',
  key: 75,
  version: 0,
  flexible: true,
  encode: (writer, { topics, cursor }) => {
    writer.array(topics, (each, name) => each.string(name).tags()).i32(MAX_PARTITIONS_PER_PAGE)
    if (cursor === null) writer.i8(-1)
    else writer.i8(1).string(cursor.topic).i32(cursor.partition).tags()
    writer.tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return { topics: reader.array(readElrTopic), next: readCursor(reader) }
  },
}
