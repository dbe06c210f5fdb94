// Producers by the partition leaders, and transactions by their coordinators (KIP-664):
// DescribeProducers, ListTransactions and DescribeTransactions, each v0. And InitProducerId v4, for a producer of kdr's own.
import type { ProducerState, TopicPartition, TransactionState } from '../../../ports/kafka.ts'
import { readPartitionRows, type WireMessage, writePartitionRows } from '../protocol/message.ts'
import type { WireReader } from '../protocol/wire.ts'

export interface DescribeProducersRow extends TopicPartition {
  readonly error: number
  readonly message: string | null
  readonly producers: readonly ProducerState[]
}

const readProducer = (reader: WireReader): ProducerState => {
  const producerId = reader.i64()
  const producerEpoch = reader.i32()
  reader.i32() // last sequence
  const lastTimestamp = Number(reader.i64())
  reader.i32() // coordinator epoch
  const start = reader.i64()
  reader.tags()
  return { producerId, producerEpoch, lastTimestamp, openSince: start < 0n ? null : start }
}

export const DescribeProducers: WireMessage<readonly TopicPartition[], readonly DescribeProducersRow[]> = {
  name: 'DescribeProducers',
  key: 61,
  version: 0,
  flexible: true,
  encode: (writer, partitions) => {
    writePartitionRows(writer, partitions, (list, row) => list.i32(row.partition))
    writer.tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return readPartitionRows(
      reader,
      (row, topic): DescribeProducersRow => ({
        topic,
        partition: row.i32(),
        error: row.i16(),
        message: row.nullableString(),
        producers: row.array(readProducer),
      }),
    )
  },
}

/** All transactional ids of this coordinator, in any state. */
export const ListTransactions: WireMessage<null, { readonly error: number; readonly transactions: readonly TransactionState[] }> = {
  name: 'ListTransactions',
  key: 66,
  version: 0,
  flexible: true,
  encode: (writer) => {
    writer
      .array([], () => {})
      .array([], () => {})
      .tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    const error = reader.i16()
    reader.array((state) => state.string()) // filters it does not know
    const transactions = reader.array((each): TransactionState => {
      const row = { transactionalId: each.string(), producerId: each.i64(), state: each.string() }
      each.tags()
      return row
    })
    return { error, transactions }
  },
}

export interface DescribeTransactionsRow {
  readonly error: number
  readonly transactionalId: string
  readonly partitions: readonly TopicPartition[]
}

/** The partitions of each of the coordinator's transactions, without topics that this principal may not describe. */
export const DescribeTransactions: WireMessage<readonly string[], readonly DescribeTransactionsRow[]> = {
  name: 'DescribeTransactions',
  key: 65,
  version: 0,
  flexible: true,
  encode: (writer, ids) => {
    writer.array(ids, (each, id) => each.string(id)).tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return reader.array((each): DescribeTransactionsRow => {
      const error = each.i16()
      const transactionalId = each.string()
      each.string() // state
      each.i32() // its time-out
      each.i64() // when it began
      each.i64() // producer id
      each.i16() // producer epoch
      const topics = each.array((one) => {
        const topic = one.string()
        const partitions = one.array((row) => row.i32()).map((partition) => ({ topic, partition }))
        one.tags()
        return partitions
      })
      each.tags()
      return { error, transactionalId, partitions: topics.flat() }
    })
  },
}

interface InitProducerIdResponse {
  readonly error: number
  readonly id: bigint
  readonly epoch: number
}

/** Without a transactional id, there is no timeout. */
const NO_TRANSACTION_TIMEOUT = 0x7fffffff

/** The identity of an idempotent producer. One is enough for all partitions. */
export const InitProducerId: WireMessage<null, InitProducerIdResponse> = {
  name: 'InitProducerId',
  key: 22,
  version: 4,
  flexible: true,
  encode: (writer) => writer.string(null).i32(NO_TRANSACTION_TIMEOUT).i64(-1n).i16(-1).tags(),
  decode: (reader) => {
    reader.i32() // throttle time
    return { error: reader.i16(), id: reader.i64(), epoch: reader.i16() }
  },
}
