// Messages about consumer groups: ListGroups v4 and DescribeGroups v5 for the groups of one coordinator,
// FindCoordinator v4, OffsetFetch v8 (several groups at once) and OffsetCommit v8.
import type { GroupDescription } from '../../../model/contents.ts'
import type { GroupInfo } from '../../../model/survey.ts'
import type { GroupOffset } from '../../../ports/kafka-backup.ts'
import { readPartitionRows, readResponseStatus, type WireMessage, writePartitionRows } from '../protocol/message.ts'
import type { WireReader } from '../protocol/wire.ts'

export interface ListedGroup extends GroupInfo {
  /** `consumer` for members with a consumer, empty for groups that only commit offsets, `share` (KIP-932), `sr`, `connect`. */
  readonly protocolType: string
}

export const ListGroups: WireMessage<null, { readonly error: number; readonly groups: readonly ListedGroup[] }> = {
  name: 'ListGroups',
  key: 16,
  version: 4,
  flexible: true,
  encode: (writer) => {
    writer.array([], () => {}).tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    const error = reader.i16()
    const groups = reader.array((each) => {
      const id = each.string()
      const protocolType = each.string()
      const state = each.string()
      each.tags()
      return { id, state, protocolType }
    })
    return { error, groups }
  },
}

interface DescribedGroup extends GroupDescription {
  readonly group: string
  readonly error: number
  readonly operations: number
}

const readDescribedGroup = (reader: WireReader): DescribedGroup => {
  const error = reader.i16()
  const group = reader.string()
  const state = reader.string()
  const protocolType = reader.string()
  reader.string() // protocol
  const members = reader.array((one) => {
    const id = one.string()
    one.nullableString() // group instance id
    one.string() // client id
    one.string() // host
    const member = { id, metadata: one.bytes(), assignment: one.bytes() }
    one.tags()
    return member
  })
  const operations = reader.i32()
  reader.tags()
  return { error, group, state, protocolType, members, operations }
}

/** NOT_COORDINATOR (16) from a broker that does not lead the group's partition. A group without members is Dead or Empty. */
export const DescribeGroups: WireMessage<string, { readonly error: number } & GroupDescription> = {
  name: 'DescribeGroups',
  key: 15,
  version: 5,
  flexible: true,
  encode: (writer, group) => {
    writer
      .array([group], (each, name) => each.string(name))
      .bool(false)
      .tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    const [first] = reader.array(readDescribedGroup)
    if (first === undefined) return { error: -1, state: 'Dead', protocolType: '', members: [] }
    const { error, state, protocolType, members } = first
    return { error, state, protocolType, members }
  },
}

/** The principal's permissions for each group (KIP-430), one bit for each operation. Only the coordinator knows them. */
export const DescribeGroupsWithPermissions: WireMessage<
  readonly string[],
  readonly { readonly name: string; readonly error: number; readonly operations: number }[]
> = {
  name: 'DescribeGroups',
  key: 15,
  version: 5,
  flexible: true,
  encode: (writer, groups) => {
    writer
      .array(groups, (each, name) => each.string(name))
      .bool(true)
      .tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return reader.array(readDescribedGroup).map(({ group, error, operations }) => ({ name: group, error, operations }))
  },
}

interface FindCoordinatorResponse {
  readonly error: number
  readonly message: string | null
  readonly host: string
  readonly port: number
}

const KEY_TYPE_GROUP = 0

/** For 2.8: one key, one answer. */
const FindCoordinatorV3: WireMessage<string, FindCoordinatorResponse> = {
  name: 'FindCoordinator',
  key: 10,
  version: 3,
  flexible: true,
  encode: (writer, group) => {
    writer.string(group).i8(KEY_TYPE_GROUP).tags()
  },
  decode: (reader) => {
    const { error, message } = readResponseStatus(reader)
    reader.i32() // broker id
    return { error, message, host: reader.string(), port: reader.i32() }
  },
}

/** Creates `__consumer_offsets` where it is missing. */
export const FindCoordinator: WireMessage<string, FindCoordinatorResponse> = {
  older: FindCoordinatorV3,
  name: 'FindCoordinator',
  key: 10,
  version: 4,
  flexible: true,
  encode: (writer, group) => {
    writer
      .i8(KEY_TYPE_GROUP)
      .array([group], (each, key) => each.string(key))
      .tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    const found = reader.array((each) => {
      each.string() // key
      each.i32() // broker id
      const coordinator = { host: each.string(), port: each.i32(), error: each.i16(), message: each.nullableString() }
      each.tags()
      return coordinator
    })
    return found[0] ?? { error: -1, message: 'the answer has no coordinator', host: '', port: -1 }
  },
}

export interface OffsetFetchGroup {
  readonly group: string
  /** The group's error, or else the first error of a partition. */
  readonly error: number
  readonly offsets: readonly GroupOffset[]
}

/** `failed`: the first error of a partition. */
const readCommittedOffsets = (reader: WireReader): { readonly offsets: readonly GroupOffset[]; readonly failed: number } => {
  let failed = 0
  const offsets = readPartitionRows(reader, (row, topic) => {
    const at = { topic, partition: row.i32(), offset: row.i64(), leaderEpoch: row.i32(), metadata: row.nullableString() }
    const error = row.i16()
    failed ||= error
    return at
  })
  return { offsets, failed }
}

/** For 2.8: one group at a time, and the answer does not name it. */
const OffsetFetchV7: WireMessage<readonly string[], readonly OffsetFetchGroup[]> = {
  name: 'OffsetFetch',
  key: 9,
  version: 7,
  flexible: true,
  encode: (writer, [group = '']) => {
    writer
      .string(group)
      .array(null, () => {})
      .bool(false)
      .tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    const { offsets, failed } = readCommittedOffsets(reader)
    return [{ group: '', error: reader.i16() || failed, offsets }]
  },
  splitting: {
    split: (groups) => groups.map((group) => [group]),
    join: (groups, answers) => answers.flatMap((answer, at) => answer.map((each) => ({ ...each, group: groups[at] ?? '' }))),
  },
}

/** All committed offsets of each group, without pending transactional commits and without topics hidden from the principal. */
export const OffsetFetch: WireMessage<readonly string[], readonly OffsetFetchGroup[]> = {
  older: OffsetFetchV7,
  name: 'OffsetFetch',
  key: 9,
  version: 8,
  flexible: true,
  encode: (writer, groups) => {
    writer
      .array(groups, (each, group) =>
        each
          .string(group)
          .array(null, () => {})
          .tags(),
      )
      .bool(false)
      .tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return reader.array((each): OffsetFetchGroup => {
      const group = each.string()
      const { offsets, failed } = readCommittedOffsets(each)
      const answer = { group, error: each.i16() || failed, offsets }
      each.tags()
      return answer
    })
  },
}

const NO_GENERATION = -1
/** -1, because an epoch of another cluster's log would mean nothing here. */
const NO_EPOCH = -1

/** Commits without being a member (a simple consumer), which Kafka accepts only for a group without members. */
export const OffsetCommit: WireMessage<
  { readonly group: string; readonly offsets: readonly GroupOffset[] },
  readonly { readonly topic: string; readonly partition: number; readonly error: number }[]
> = {
  name: 'OffsetCommit',
  key: 8,
  version: 8,
  flexible: true,
  encode: (writer, { group, offsets }) => {
    writer.string(group).i32(NO_GENERATION).string('').string(null)
    writePartitionRows(writer, offsets, (list, row) => list.i32(row.partition).i64(row.offset).i32(NO_EPOCH).string(row.metadata).tags())
    writer.tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    return readPartitionRows(reader, (row, topic) => ({ topic, partition: row.i32(), error: row.i16() }))
  },
}
