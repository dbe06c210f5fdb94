// Messages about producers and transactions. Partition leaders answer DescribeProducers and WriteTxnMarkers.
// Transaction coordinators answer ListTransactions and DescribeTransactions (KIP-664). InitProducerId gets an id for
// kdr's own producer.
import {
  arrayOf,
  bool,
  fixed,
  i16,
  i32,
  i64,
  listRequest,
  partitionIds,
  partitionRows,
  skipped,
  str,
  strOrNull,
  struct,
  structs,
  throttled,
  untagged,
} from '../protocol/layout.ts'
import { defineMessage, STATUS_FIELDS, withOlderVersion } from '../protocol/message.ts'

const PRODUCERS = structs({
  producerId: i64,
  producerEpoch: i32,
  lastSequence: skipped(i32),
  lastTimestamp: i64.map(Number),
  coordinatorEpoch: i32,
  /** The first offset of the producer's open transaction, or null if it has none. */
  openSince: i64.map((offset) => (offset < 0n ? null : offset)),
})

export const DescribeProducers = defineMessage({
  name: 'DescribeProducers',
  key: 61,
  version: 0,
  request: listRequest(partitionIds),
  response: throttled(partitionRows({ partition: i32, ...STATUS_FIELDS, producers: PRODUCERS })),
})

/** All transactional ids of this coordinator, in any state. */
export const ListTransactions = defineMessage({
  name: 'ListTransactions',
  key: 66,
  version: 0,
  request: struct({ states: fixed(arrayOf(str), []), producerIds: fixed(arrayOf(i64), []) }),
  response: throttled(
    untagged({
      error: i16,
      unknownStates: skipped(arrayOf(str)),
      transactions: structs({ transactionalId: str, producerId: i64, state: str }),
    }),
  ),
})

/** The partitions of each of the coordinator's transactions, without topics that this principal may not describe. */
export const DescribeTransactions = defineMessage({
  name: 'DescribeTransactions',
  key: 65,
  version: 0,
  request: listRequest(arrayOf(str)),
  response: throttled(
    structs({
      error: i16,
      transactionalId: str,
      state: skipped(str),
      timeout: i32,
      startedAt: i64.map(Number),
      producerId: skipped(i64),
      producerEpoch: skipped(i16),
      partitions: partitionIds,
    }),
  ),
})

/** Writes transaction markers. kdr only writes aborts, never commits. */
export const WriteTxnMarkers = defineMessage({
  name: 'WriteTxnMarkers',
  key: 27,
  version: 1,
  request: listRequest(
    structs({
      producerId: i64,
      producerEpoch: i16,
      commit: fixed(bool, false),
      partitions: partitionIds,
      coordinatorEpoch: i32,
    }),
  ),
  response: structs({ producerId: skipped(i64), rows: partitionRows({ partition: i32, error: i16 }) }),
})

/** Without a transactional id, there is no timeout. */
const NO_TRANSACTION_TIMEOUT = 0x7fffffff

const InitProducerIdV4 = defineMessage({
  name: 'InitProducerId',
  key: 22,
  version: 4,
  request: struct({
    transactionalId: fixed(strOrNull, null),
    timeout: fixed(i32, NO_TRANSACTION_TIMEOUT),
    id: fixed(i64, -1n),
    epoch: fixed(i16, -1),
  }),
  response: throttled(untagged({ error: i16, id: i64, epoch: i16 })),
})

/**
 * Gets the id and epoch of an idempotent producer, which serve for all partitions. Redpanda offers only up to version
 * 3.
 */
export const InitProducerId = withOlderVersion(InitProducerIdV4, 3)
