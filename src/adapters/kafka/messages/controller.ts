// Messages for the controller. In KRaft any broker forwards them; in ZooKeeper mode only the controller
// accepts them (others answer NOT_CONTROLLER). DescribeQuorum exists only in KRaft.
import type { Reassigning, TopicPartition } from '../../../ports/kafka.ts'
import { answerHead, type Message, readRows, writeRows } from '../message.ts'
import type { WireReader } from '../wire.ts'

export interface ReplicaState {
  readonly id: number
  readonly logEndOffset: bigint
  /** In ms since 1970 by the leader's clock; -1 where the leader does not know. */
  readonly lastFetch: bigint
  readonly lastCaughtUp: bigint
  /** Directory id of its disk (KIP-853); null where it has none. */
  readonly directoryId?: string | null
}

export interface QuorumAnswer {
  /** Replicas without a vote, such as brokers. */
  readonly observers: readonly ReplicaState[]
  readonly error: number
  readonly leaderId: number
  readonly leaderEpoch: number
  readonly highWatermark: bigint
  readonly voters: readonly ReplicaState[]
}

const readReplica = (reader: WireReader): ReplicaState => {
  const replica = { id: reader.i32(), logEndOffset: reader.i64(), lastFetch: reader.i64(), lastCaughtUp: reader.i64() }
  reader.tags()
  return replica
}

const readQuorum = (reader: WireReader): QuorumAnswer => {
  reader.i32() // partition
  return {
    error: reader.i16(),
    leaderId: reader.i32(),
    leaderEpoch: reader.i32(),
    highWatermark: reader.i64(),
    voters: reader.array(readReplica),
    observers: reader.array(readReplica),
  }
}

export const DescribeQuorum: Message<null, QuorumAnswer> = {
  name: 'DescribeQuorum',
  key: 55,
  version: 1,
  flexible: true,
  encode: (writer) => {
    writer.array(['__cluster_metadata'], (each, name) =>
      each
        .string(name)
        .array([0], (list, partition) => list.i32(partition).tags())
        .tags(),
    )
    writer.tags()
  },
  decode: (reader) => {
    const none = { error: reader.i16(), leaderId: -1, leaderEpoch: -1, highWatermark: -1n, voters: [], observers: [] }
    if (none.error !== 0) return none
    return readRows(reader, readQuorum)[0] ?? { ...none, error: -1 }
  },
}

const FINALIZED_FEATURES_EPOCH = 1

/** ApiVersions, for one field: a KRaft broker gives the offset of its metadata as the epoch of its features (KRaftMetadataCache.features). */
export const MetadataOffset: Message<null, bigint | null> = {
  name: 'ApiVersions',
  key: 18,
  version: 3,
  // The header of this answer never has tagged fields (KIP-511), so this message writes those of the request itself.
  flexible: false,
  encode: (writer) => {
    writer.tags()
    for (const text of ['kdr', '1']) writer.uvarint(text.length + 1).raw(Buffer.from(text))
    writer.tags()
  },
  decode: (reader) => {
    if (reader.i16() !== 0) return null
    for (let left = reader.uvarint() - 1; left > 0; left -= 1) {
      reader.raw(6) // key, oldest and newest version
      reader.tags()
    }
    reader.i32() // throttle time
    let offset = -1n
    reader.tagged((tag, field) => {
      if (tag === FINALIZED_FEATURES_EPOCH) offset = field.i64()
    })
    return offset < 0n ? null : offset
  },
}

/** All partitions with an active reassignment (KIP-455). `timeout` is the broker's, in ms. */
export const ListPartitionReassignments: Message<
  { readonly timeout: number },
  { readonly error: number; readonly message: string | null; readonly partitions: readonly Reassigning[] }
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
    const { error, message } = answerHead(reader)
    const moving = readRows(reader, (row, topic) => ({ topic, partition: row.i32(), replicas: row.i32s(), adding: row.i32s(), removing: row.i32s() }))
    return { error, message, partitions: moving }
  },
}

interface ElectionRow extends TopicPartition {
  readonly error: number
  readonly message: string | null
}

/** The result for one partition; elections and reassignments have the same layout. */
const readElection = (row: WireReader, topic: string): ElectionRow => ({ topic, partition: row.i32(), error: row.i16(), message: row.nullableString() })

/** Replicas for each partition, null to cancel (KIP-455). `timeout` is the broker's, in ms. */
export const AlterPartitionReassignments: Message<
  { readonly moves: readonly (TopicPartition & { readonly replicas: readonly number[] | null })[]; readonly timeout: number },
  { readonly error: number; readonly message: string | null; readonly rows: readonly ElectionRow[] }
> = {
  name: 'AlterPartitionReassignments',
  key: 45,
  version: 0,
  flexible: true,
  encode: (writer, { moves, timeout }) => {
    writer.i32(timeout)
    writeRows(writer, moves, (list, { partition, replicas }) =>
      list
        .i32(partition)
        .array(replicas, (ids, id) => ids.i32(id))
        .tags(),
    )
    writer.tags()
  },
  decode: (reader) => {
    const { error, message } = answerHead(reader)
    return { error, message, rows: readRows(reader, readElection) }
  },
}

/** One election (KIP-460) for the given partitions. `timeout` is the broker's, in ms. */
export const ElectLeaders: Message<
  { readonly kind: 'preferred' | 'unclean'; readonly partitions: readonly TopicPartition[]; readonly timeout: number },
  { readonly error: number; readonly rows: readonly ElectionRow[] }
> = {
  name: 'ElectLeaders',
  key: 43,
  version: 2,
  flexible: true,
  encode: (writer, { kind, partitions, timeout }) => {
    writer.i8(kind === 'preferred' ? 0 : 1)
    writeRows(writer, partitions, (list, row) => list.i32(row.partition))
    writer.i32(timeout).tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    const error = reader.i16()
    return { error, rows: readRows(reader, readElection) }
  },
}
