// Metadata v12 and DescribeTopicPartitions v0. A partition without a leader is data here (error 5, leader -1), not a
// failure: kafkajs would retry for seconds and then throw (kafkajs#1460).
import {
  arrayOf,
  bool,
  type Decoded,
  fixed,
  i16,
  i32,
  i32s,
  listRequest,
  optionalStruct,
  readWith,
  skipped,
  str,
  strOrNull,
  struct,
  structs,
  throttled,
  untagged,
  uuid,
  type WireLayout,
} from '../protocol/layout.ts'
import { defineMessage, type ResponseOf, withOlderVersion } from '../protocol/message.ts'
import type { WireReader } from '../protocol/wire.ts'

export const BROKER_LAYOUT = struct({ id: i32, host: str, port: i32, rack: strOrNull })
export type MetadataBroker = Decoded<typeof BROKER_LAYOUT>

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
  /**
   * The partitions in order. They are decoded from the response at each access, because keeping 200,000 of them would
   * take 40 MB.
   */
  readonly partitions: readonly MetadataPartition[]
  /** One flat row for each partition: its number, its leader and its leader epoch. See `findLeaderRow`. */
  readonly leaderRows: Int32Array
}

/**
 * `leaderRows` has three numbers for each partition. The two constants below are the positions of the leader and its
 * epoch among them.
 */
export const LEADER_ROW_LENGTH = 3
export const LEADER_COLUMN = 1
export const EPOCH_COLUMN = 2

/**
 * Returns the index at which a partition's row begins, or -1 if the topic does not have it. Brokers mostly list
 * partitions in order, so it tries that position before it searches.
 */
export const findLeaderRow = (leaderRows: Int32Array, partition: number): number => {
  if (leaderRows[partition * LEADER_ROW_LENGTH] === partition) return partition * LEADER_ROW_LENGTH
  for (let at = 0; at < leaderRows.length; at += LEADER_ROW_LENGTH) if (leaderRows[at] === partition) return at
  return -1
}

const isSameList = (a: readonly number[], b: readonly number[]): boolean =>
  a.length === b.length && a.every((id, at) => id === b[at])

const readMetadataPartition = (reader: WireReader): MetadataPartition => {
  const plain = {
    error: reader.i16(),
    partition: reader.i32(),
    leader: reader.i32(),
    leaderEpoch: reader.i32(),
    replicas: reader.i32s(),
  }
  const isr = reader.i32s()
  // The ISR mostly equals the replicas, and then one list is enough.
  const row = { ...plain, isr: isSameList(plain.replicas, isr) ? plain.replicas : isr }
  reader.i32s() // offline replicas, which kdr derives from the list of brokers
  reader.tags()
  return row
}

/** The size of a partition's first fields: error code, partition number, leader and leader epoch. */
const PARTITION_HEADER_BYTES = 2 + LEADER_ROW_LENGTH * 4

/** Skips the rest of a partition: its replicas, its ISR and its offline replicas, which are lists of 4-byte ids. */
const skipReplicaLists = (reader: WireReader): void => {
  for (let lists = 3; lists > 0; lists -= 1) reader.skipArray(4)
  reader.tags()
}

/**
 * A topic that decodes its partitions on demand. It is a class because an object literal with a getter takes a
 * kilobyte, and a cluster may have 20,000 topics.
 */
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
    return this.#reader
      .readAt(this.#position, (reader) => reader.array(readMetadataPartition))
      .sort((a, b) => a.partition - b.partition)
  }

  get leaderRows(): Int32Array {
    const leaderRows = new Int32Array(this.count * LEADER_ROW_LENGTH)
    let at = 0
    this.#reader.readAt(this.#position, (reader) =>
      reader.skipItems((each) => {
        each.i16() // error
        for (let end = at + LEADER_ROW_LENGTH; at < end; at += 1) leaderRows[at] = each.i32()
        skipReplicaLists(each)
      }),
    )
    return leaderRows
  }
}

/**
 * Returns the layout of a Metadata response. `toTopic` converts each topic, and also gets the principal's permissions
 * for it.
 */
const metadataResponse = <T>(toTopic: (topic: MetadataTopic, operations: number) => T) => {
  const topic = struct({ lazy: readWith((reader) => new LazyMetadataTopic(reader)), operations: i32 }).map(
    ({ lazy, operations }) => toTopic(lazy, operations),
  )
  return throttled(
    untagged({ brokers: arrayOf(BROKER_LAYOUT), clusterId: strOrNull, controllerId: i32, topics: arrayOf(topic) }),
  )
}

const TOPICS_BY_NAME = arrayOf(struct({ id: fixed(uuid, null), name: str }).from((name: string) => ({ name })))

const defineMetadata = <A>(withPermissions: boolean, response: WireLayout<never, A>) => {
  const request = listRequest(TOPICS_BY_NAME, {
    autoCreate: fixed(bool, false),
    withPermissions: fixed(bool, withPermissions),
  })
  // Brokers up to Kafka 3.0 get version 11. It differs only in that it cannot name topics by id, which kdr does not do.
  return withOlderVersion(defineMessage({ name: 'Metadata', key: 3, version: 12, request, response }), 11)
}

/**
 * Describes the named topics, or all topics for null. A named topic that does not exist has error 3, and is never
 * created.
 */
export const Metadata = defineMetadata(
  false,
  metadataResponse((topic) => topic),
)
export type MetadataResponse = ResponseOf<typeof Metadata>

/**
 * The principal's permissions for each topic (KIP-430), one bit for each operation, also for topics that do not exist.
 */
export const MetadataWithPermissions = defineMetadata(
  true,
  metadataResponse(({ name, error }, operations) => ({ name, error, operations })).map(({ topics }) => topics),
)

// DescribeTopicPartitions v0 (KIP-966): the only message with eligible leader replicas.

/** The start of the next page. */
const CURSOR = optionalStruct(struct({ topic: str, partition: i32 }))

/** A partition with its eligible leader replicas. `elr` is empty if the cluster does not store any. */
const ELR_PARTITION = struct({
  error: i16,
  partition: i32,
  leader: i32,
  leaderEpoch: i32,
  replicas: i32s,
  isr: i32s,
  elr: i32s,
  lastKnownElr: i32s,
  offline: skipped(i32s),
})
export type ElrPartition = Decoded<typeof ELR_PARTITION>

const ELR_TOPICS = structs({
  error: i16,
  name: str,
  id: skipped(uuid),
  internal: skipped(bool),
  partitions: arrayOf(ELR_PARTITION),
  operations: skipped(i32),
})

/** Kafka's own page limit (max.request.partition.size.limit). */
const MAX_PARTITIONS_PER_PAGE = 2000

/**
 * Describes one page of partitions. The topics may be given in any order; the broker sorts them, and the cursor is a
 * position in that order.
 */
export const DescribeTopicPartitions = defineMessage({
  name: 'DescribeTopicPartitions',
  key: 75,
  version: 0,
  request: struct({
    topics: arrayOf(struct({ name: str }).from((name: string) => ({ name }))),
    limit: fixed(i32, MAX_PARTITIONS_PER_PAGE),
    cursor: CURSOR,
  }),
  response: throttled(untagged({ topics: ELR_TOPICS, next: CURSOR })),
})

export const formatBrokerEndpoint = ({ host, port }: Pick<MetadataBroker, 'host' | 'port'>): string =>
  `${host.includes(':') ? `[${host}]` : host}:${port}`
