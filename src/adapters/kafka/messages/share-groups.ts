// The messages that read and set the start offsets of share groups (KIP-932), from Kafka 4.1 on. A group has finished
// with every record before its start offset. This file also parses the records of `__share_group_state`.
import type { RecordInput } from '../../../ports/kafka.ts'
import {
  arrayOf,
  fixed,
  i8,
  i16,
  i32,
  i64,
  listRequest,
  partitionRows,
  skipped,
  str,
  struct,
  structs,
  throttled,
  untagged,
  uuid,
} from '../protocol/layout.ts'
import { defineMessage, STATUS_FIELDS } from '../protocol/message.ts'
import { WireReader } from '../protocol/wire.ts'

const TOPIC_FIELDS = { topic: str, id: uuid }

/** Returns the start offsets of all partitions of each group. An offset is -1 if the group has not begun to read. */
export const DescribeShareGroupOffsets = defineMessage({
  name: 'DescribeShareGroupOffsets',
  key: 90,
  version: 0,
  request: listRequest(
    arrayOf(struct({ group: str, topics: fixed(arrayOf(str), null) }).from((group: string) => ({ group }))),
  ),
  response: throttled(
    structs({
      group: str,
      topics: structs({
        ...TOPIC_FIELDS,
        partitions: structs({ partition: i32, offset: i64, leaderEpoch: i32, ...STATUS_FIELDS }),
      }),
      ...STATUS_FIELDS,
    }),
  ),
})

/** Sets start offsets. Kafka accepts this only for a group without members, and creates a group that is missing. */
export const AlterShareGroupOffsets = defineMessage({
  name: 'AlterShareGroupOffsets',
  key: 91,
  version: 0,
  request: struct({ group: str, offsets: partitionRows({ partition: i32, offset: i64 }) }),
  response: throttled(
    untagged({
      ...STATUS_FIELDS,
      topics: structs({ ...TOPIC_FIELDS, partitions: structs({ partition: i32, ...STATUS_FIELDS }) }),
    }),
  ),
})

const SNAPSHOT_RECORD = 0
const UPDATE_RECORD = 1
/**
 * The states of a record that is never delivered again: acknowledged (2), and archived (4), which means rejected or
 * delivered too often.
 */
const DONE_STATES: readonly number[] = [2, 4]

const STATE_BATCHES = structs({ first: i64, last: i64, state: i8, deliveries: skipped(i16) })
const SNAPSHOT_VALUE = untagged({
  snapshotEpoch: i32,
  stateEpoch: i32,
  leaderEpoch: i32,
  startOffset: i64,
  created: i64,
  written: i64,
  batches: STATE_BATCHES,
})
const UPDATE_VALUE = untagged({ snapshotEpoch: i32, leaderEpoch: i32, startOffset: i64, batches: STATE_BATCHES })

/** Builds the same key as Kafka's SharePartitionKey. Its hash chooses the partition of `__share_group_state`. */
export const toSharePartitionKey = (group: string, topicId: string | null, partition: number): string =>
  `${group}:${topicId}:${partition}`

export interface ShareStateRecord {
  readonly key: string
  /** Whether this record replaces all earlier records of its key. */
  readonly isSnapshot: boolean
  /** Offsets that the group never gets again. */
  readonly done: readonly { readonly first: bigint; readonly last: bigint }[]
}

/** Parses a record of `__share_group_state`. Throws for a type or version that kdr does not know. */
export const parseShareStateRecord = (record: RecordInput): ShareStateRecord => {
  const keyReader = new WireReader(record.key ?? Buffer.alloc(0))
  const type = keyReader.i16()
  const key = toSharePartitionKey(keyReader.oldString(), keyReader.uuid(), keyReader.i32())
  // A tombstone deletes the state, which has the same effect as an empty snapshot.
  if (record.value === null) return { key, isSnapshot: true, done: [] }
  const reader = new WireReader(record.value)
  const version = reader.i16()
  if (version !== 0 || (type !== SNAPSHOT_RECORD && type !== UPDATE_RECORD))
    throw new RangeError(`a share state of type ${type}, version ${version}`)
  const { batches } = (type === SNAPSHOT_RECORD ? SNAPSHOT_VALUE : UPDATE_VALUE).read(reader)
  return { key, isSnapshot: type === SNAPSHOT_RECORD, done: batches.filter(({ state }) => DONE_STATES.includes(state)) }
}
