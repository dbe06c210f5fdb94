// The start offsets of share groups (KIP-932), from Kafka 4.1 on. Every record before a start offset is done.
import {
  arrayOf,
  fixed,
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

const TOPIC_FIELDS = { topic: str, id: skipped(uuid) }

/** All partitions of each group. The offset is -1 where the group has not begun to read. */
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

/** Kafka accepts it only for a group without members, and creates a group that is missing. */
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
