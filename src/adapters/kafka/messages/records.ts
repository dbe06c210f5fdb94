// Messages about the log of a partition: its offsets and its records.
import { KdrError } from '../../../errors.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import type { AbortedTransaction } from '../../../ports/kafka-backup.ts'
import {
  type Decoded,
  type Encoded,
  fixed,
  groupRowsByTopic,
  i8,
  i16,
  i32,
  i64,
  partitionRows,
  skipped,
  strOrNull,
  struct,
  structs,
  throttled,
  throttleTime,
  untagged,
} from '../protocol/layout.ts'
import { defineMessage, type WireMessage } from '../protocol/message.ts'
import { type WireReader, WireWriter } from '../protocol/wire.ts'

/**
 * The replica ids of a request. Only the leader answers a consumer (-1), but any replica answers a debugging consumer
 * (-2) about its own log.
 */
export const CONSUMER_REPLICA_ID = -1
export const DEBUGGING_REPLICA_ID = -2
export const LATEST_TIMESTAMP = -1n
export const EARLIEST_TIMESTAMP = -2n
/** The record with the latest timestamp (KIP-734). */
export const MAX_TIMESTAMP = -3n
export const READ_UNCOMMITTED = 0
export const READ_COMMITTED = 1

/**
 * The rows of a ListOffsets response. `timestamp` is that of the found record, or -1 if none was requested or found.
 */
const OFFSET_ROWS = partitionRows({ partition: i32, error: i16, timestamp: i64, offset: i64, leaderEpoch: i32 })
export type ListOffsetsRow = Decoded<typeof OFFSET_ROWS>[number]

interface ListOffsetsRequest {
  readonly replica: number
  readonly isolation: number
  readonly timestamp: bigint
  /** The partitions to look up. Each may have its own timestamp in place of the common one. */
  readonly partitions: readonly (TopicPartition & { readonly timestamp?: bigint })[]
}

const ANY_LEADER_EPOCH = fixed(i32, -1)

const listOffsetsRequest = (commonTimestamp: bigint) => {
  const timestamp = i64.from((partitionTimestamp: bigint | undefined) => partitionTimestamp ?? commonTimestamp)
  return struct({
    replica: i32,
    isolation: i8,
    partitions: partitionRows({ partition: i32, currentLeaderEpoch: ANY_LEADER_EPOCH, timestamp }),
  })
}

const ListOffsetsV7 = defineMessage({
  name: 'ListOffsets',
  key: 2,
  version: 7,
  request: {
    write: (writer, request: ListOffsetsRequest) => listOffsetsRequest(request.timestamp).write(writer, request),
  },
  response: throttled(OFFSET_ROWS),
})

export const ListOffsets: typeof ListOffsetsV7 = {
  ...ListOffsetsV7,
  older: {
    ...ListOffsetsV7,
    version: 6,
    splitting: {
      split: (request) => {
        // Kafka 2.8 would take MAX_TIMESTAMP (-3) for a real timestamp, and return the first record.
        if (request.timestamp === MAX_TIMESTAMP)
          throw new KdrError('Kafka before 3.0 does not tell the latest record of a replica', {
            code: 'api-not-offered',
          })
        return [request]
      },
      join: (_, answers) => answers.flat(),
    },
  },
}

const EPOCH_ROWS = partitionRows({ partition: i32, currentLeaderEpoch: ANY_LEADER_EPOCH, epoch: i32 })

/**
 * Asks a leader where an epoch ends. For an unknown epoch, it returns the next lower one and its end, or -1 if there is
 * none.
 */
export const OffsetForLeaderEpoch = defineMessage({
  name: 'OffsetForLeaderEpoch',
  key: 23,
  version: 4,
  request: struct({ replica: fixed(i32, CONSUMER_REPLICA_ID), rows: EPOCH_ROWS }).from(
    (rows: Encoded<typeof EPOCH_ROWS>) => ({ rows }),
  ),
  response: throttled(partitionRows({ error: i16, partition: i32, epoch: i32, endOffset: i64 })),
})

// Fetch v11 and Produce v9. Fetch v11 is the last version with topic names that every supported broker accepts. Produce
// v9 adds a message to its errors. Redpanda offers Produce only up to v7, so kdr has that too.

export interface FetchRow extends TopicPartition {
  readonly offset: bigint
  /**
   * The leader epoch that kdr expects. With it, a broker refuses if it no longer leads, or not yet. Without it, a
   * follower would answer as if it led.
   */
  readonly leaderEpoch?: number
}

export interface FetchRequest extends FetchRow {
  readonly maxBytes: number
  /** In ms: how long the broker may wait for records. */
  readonly maxWait: number
  /** kdr's own rack. The leader may then name a follower in that rack to fetch from. */
  readonly rack?: string | null
  readonly uncommitted?: boolean
}

export interface FetchResponse {
  readonly error: number
  readonly throttle: number
  readonly logStart: bigint
  readonly lastStable: bigint
  readonly highWatermark: bigint
  readonly aborted: readonly AbortedTransaction[]
  /** The broker to ask instead; -1 for none. */
  readonly preferredReplica: number
  /** Record batches as stored; the last one may be incomplete. */
  readonly batches: Buffer
}

const FETCH_V11 = { name: 'Fetch', key: 1, version: 11, flexible: false }

/** A fetch from several partitions. `maxBytes` limits each of them. */
export interface FetchTogetherRequest extends Omit<FetchRequest, keyof FetchRow> {
  readonly rows: readonly FetchRow[]
}

interface FetchTogetherResponse extends Pick<FetchResponse, 'error' | 'throttle'> {
  /** Over a quota, the answer has no rows at all (FetchContext.getThrottledResponse). */
  readonly rows: readonly (TopicPartition & FetchResponse)[]
}

const readFetchPartition = (row: WireReader, topic: string, throttle: number): TopicPartition & FetchResponse => ({
  topic,
  throttle,
  partition: row.i32(),
  error: row.i16(),
  highWatermark: row.i64(),
  lastStable: row.i64(),
  logStart: row.i64(),
  aborted: row.oldArray((one) => ({ producerId: one.i64(), firstOffset: one.i64() })),
  preferredReplica: row.i32(),
  batches: row.raw(Math.max(0, row.i32())),
})

/** Only the first batch of the whole answer is complete even if it is larger than `maxBytes`. */
export const FetchTogether: WireMessage<FetchTogetherRequest, FetchTogetherResponse> = {
  ...FETCH_V11,
  encode: (writer, { rows, maxBytes, maxWait, rack, uncommitted }) => {
    writer.i32(CONSUMER_REPLICA_ID).i32(maxWait).i32(1) // 1 is min_bytes
    writer.i32(maxBytes * rows.length).i8(uncommitted === true ? READ_UNCOMMITTED : READ_COMMITTED)
    writer.i32(0).i32(-1) // no fetch session
    writer.oldArray([...Map.groupBy(rows, ({ topic }) => topic)], (each, [topic, partitions]) =>
      each.oldString(topic).oldArray(partitions, (list, { partition, leaderEpoch, offset }) =>
        list
          .i32(partition)
          .i32(leaderEpoch ?? -1)
          .i64(offset)
          .i64(-1n) // log start offset, which only followers send
          .i32(maxBytes),
      ),
    )
    writer.oldArray([], () => {}).oldString(rack ?? '') // the empty list is that of forgotten topics
  },
  decode: (reader) => {
    const throttle = throttleTime.read(reader)
    const error = reader.i16()
    reader.i32() // session
    const readTopic = (each: WireReader) => {
      const topic = each.oldString()
      return each.oldArray((row) => readFetchPartition(row, topic, throttle))
    }
    return { error, throttle, rows: error === 0 ? reader.oldArray(readTopic).flat() : [] }
  },
}

const NO_FETCHED_ROW = {
  logStart: -1n,
  lastStable: -1n,
  highWatermark: -1n,
  aborted: [],
  preferredReplica: -1,
  batches: Buffer.alloc(0),
}

/** Fetches from one partition. The first batch is complete even if it is larger than `maxBytes`. */
export const Fetch: WireMessage<FetchRequest, FetchResponse> = {
  ...FETCH_V11,
  encode: (writer, request) => FetchTogether.encode(writer, { ...request, rows: [request] }),
  decode: (reader) => {
    const { error, throttle, rows } = FetchTogether.decode(reader)
    // After an answer that a quota has emptied, the caller asks again later.
    return rows[0] ?? { ...NO_FETCHED_ROW, throttle, error: error || (throttle > 0 ? 0 : -1) }
  },
}

interface ProduceRequestRow extends TopicPartition {
  readonly batch: Buffer
}

const ACKS_ALL = -1

const encodeProduceV7Buffers = (rows: readonly ProduceRequestRow[], timeout: number): readonly Buffer[] => {
  const topics = groupRowsByTopic(rows)
  return [
    // The first -1 is the length of a null string: there is no transactional id.
    new WireWriter(16).i16(-1).i16(ACKS_ALL).i32(timeout).i32(topics.length).finish(),
    ...topics.flatMap(([topic, partitions]) => [
      new WireWriter(64).oldString(topic).i32(partitions.length).finish(),
      ...partitions.flatMap(({ partition, batch }) => [
        new WireWriter(8).i32(partition).i32(batch.length).finish(),
        batch,
      ]),
    ]),
  ]
}

/** The body of Produce as a list of buffers. Each batch is a buffer of its own, so that it needs no copy. */
export const encodeProduceBuffers = (
  rows: readonly ProduceRequestRow[],
  timeout: number,
  flexible = true,
): readonly Buffer[] => {
  if (!flexible) return encodeProduceV7Buffers(rows, timeout)
  const buffers: Buffer[] = []
  const topics = groupRowsByTopic(rows)
  let writer = new WireWriter(64)
  writer.string(null).i16(ACKS_ALL).i32(timeout)
  writer.uvarint(topics.length + 1)
  for (const [topic, partitions] of topics) {
    writer.string(topic).uvarint(partitions.length + 1)
    for (const { partition, batch } of partitions) {
      writer.i32(partition).uvarint(batch.length + 1)
      buffers.push(writer.finish(), batch)
      writer = new WireWriter(64).tags()
    }
    writer.tags()
  }
  buffers.push(writer.tags().finish())
  return buffers
}

const PRODUCE_ROWS = partitionRows({
  partition: i32,
  error: i16,
  baseOffset: i64,
  logAppendTime: skipped(i64),
  logStart: skipped(i64),
  // Prefer the error message of a single record, which says more than that of its batch.
  message: untagged({ records: structs({ index: i32, message: strOrNull }), batch: strOrNull }).map(
    ({ records, batch }) => records.find(({ message }) => message !== null)?.message ?? batch,
  ),
})

interface ProduceRequest {
  readonly rows: readonly ProduceRequestRow[]
  readonly timeout: number
}

export interface ProduceResponse {
  readonly rows: Decoded<typeof PRODUCE_ROWS>
  readonly throttle: number
}

const readProduceV7Topic = (reader: WireReader): ProduceResponse['rows'] => {
  const topic = reader.oldString()
  return reader.oldArray(() => {
    const row = { topic, partition: reader.i32(), error: reader.i16(), baseOffset: reader.i64(), message: null }
    reader.skip(16) // log append time, log start offset
    return row
  })
}

const ProduceV7: WireMessage<ProduceRequest, ProduceResponse> = {
  name: 'Produce',
  key: 0,
  version: 7,
  flexible: false,
  encode: (writer, { rows, timeout }) => {
    for (const piece of encodeProduceV7Buffers(rows, timeout)) writer.raw(piece)
  },
  decode: (reader) => ({ rows: reader.oldArray(readProduceV7Topic).flat(), throttle: throttleTime.read(reader) }),
}

/**
 * Writes one batch to each of several partitions, with acks=all. `timeout` is how many ms the leader waits for its
 * followers.
 */
export const Produce = defineMessage<ProduceRequest, ProduceResponse>({
  name: 'Produce',
  key: 0,
  version: 9,
  older: ProduceV7,
  request: {
    write: (writer, { rows, timeout }) => {
      for (const piece of encodeProduceBuffers(rows, timeout)) writer.raw(piece)
    },
  },
  response: untagged({ rows: PRODUCE_ROWS, throttle: throttleTime }),
})
