// Messages that exist only in KRaft: the state of the controller quorum, its voters, and its metadata log.
// Any broker forwards DescribeQuorum and the voter changes to the leader of the quorum.
import type { QuorumVoter } from '../../../model/quorum.ts'
import { readPartitionRows, readResponseStatus, type WireMessage } from '../protocol/message.ts'
import type { WireReader } from '../protocol/wire.ts'
import { CONSUMER_REPLICA_ID } from './records.ts'

export interface QuorumReplica {
  readonly id: number
  readonly logEndOffset: bigint
  /** In ms since 1970 by the leader's clock; -1 where the leader does not know. */
  readonly lastFetch: bigint
  readonly lastCaughtUp: bigint
  /** Directory id of its disk (KIP-853); null where it has none. */
  readonly directoryId?: string | null
}

export interface QuorumResponse {
  /** Replicas without a vote, such as brokers. */
  readonly observers: readonly QuorumReplica[]
  readonly error: number
  readonly leaderId: number
  readonly leaderEpoch: number
  readonly highWatermark: bigint
  readonly voters: readonly QuorumReplica[]
}

const readQuorumReplica = (reader: WireReader): QuorumReplica => {
  const replica = { id: reader.i32(), logEndOffset: reader.i64(), lastFetch: reader.i64(), lastCaughtUp: reader.i64() }
  reader.tags()
  return replica
}

const readQuorumPartition = (reader: WireReader): QuorumResponse => {
  reader.i32() // partition
  return {
    error: reader.i16(),
    leaderId: reader.i32(),
    leaderEpoch: reader.i32(),
    highWatermark: reader.i64(),
    voters: reader.array(readQuorumReplica),
    observers: reader.array(readQuorumReplica),
  }
}

export const DescribeQuorum: WireMessage<null, QuorumResponse> = {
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
    return readPartitionRows(reader, readQuorumPartition)[0] ?? { ...none, error: -1 }
  },
}

const FEATURES_EPOCH_TAG = 1

/** ApiVersions, for one field: a KRaft broker gives the offset of its metadata as the epoch of its features (KRaftMetadataCache.features). */
export const ApiVersionsMetadataOffset: WireMessage<null, bigint | null> = {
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
      if (tag === FEATURES_EPOCH_TAG) offset = field.i64()
    })
    return offset < 0n ? null : offset
  },
}

// Dynamic controller quorums (KIP-853, Kafka 3.9 and later): a vote belongs to a controller's disk, by its directory id.

type RaftVoterListener = NonNullable<QuorumVoter['listeners']>[number]

export interface QuorumResponseV2 extends QuorumResponse {
  readonly listeners: ReadonlyMap<number, readonly RaftVoterListener[]>
}

const readQuorumReplicaV2 = (reader: WireReader): QuorumReplica => {
  const id = reader.i32()
  const directoryId = reader.uuid()
  const replica = { id, directoryId, logEndOffset: reader.i64(), lastFetch: reader.i64(), lastCaughtUp: reader.i64() }
  reader.tags()
  return replica
}

const readQuorumPartitionV2 = (reader: WireReader) => {
  reader.i32() // partition
  const error = reader.i16()
  reader.nullableString()
  const quorum = { error, leaderId: reader.i32(), leaderEpoch: reader.i32(), highWatermark: reader.i64() }
  const replicas = { voters: reader.array(readQuorumReplicaV2), observers: reader.array(readQuorumReplicaV2) }
  return { ...quorum, ...replicas }
}

const readVoterListeners = (reader: WireReader): readonly [number, readonly RaftVoterListener[]] => {
  const id = reader.i32()
  const listeners = reader.array((each) => {
    const listener = { name: each.string(), host: each.string(), port: each.i16() & 0xffff }
    each.tags()
    return listener
  })
  reader.tags()
  return [id, listeners]
}

export const DescribeQuorumV2: WireMessage<null, QuorumResponseV2> = {
  name: DescribeQuorum.name,
  key: DescribeQuorum.key,
  version: 2,
  flexible: true,
  encode: DescribeQuorum.encode,
  decode: (reader) => {
    const error = reader.i16()
    reader.nullableString()
    const [quorum] = readPartitionRows(reader, readQuorumPartitionV2)
    const listeners = new Map(reader.array(readVoterListeners))
    const none = { error: error === 0 ? -1 : error, leaderId: -1, leaderEpoch: -1, highWatermark: -1n, voters: [], observers: [] }
    return { ...((error === 0 ? quorum : undefined) ?? none), listeners }
  },
}

interface VoterKey {
  readonly id: number
  readonly directoryId: string
}

type VoterChangeResponse = ReturnType<typeof readResponseStatus>

export const RemoveRaftVoter: WireMessage<VoterKey, VoterChangeResponse> = {
  name: 'RemoveRaftVoter',
  key: 81,
  version: 0,
  flexible: true,
  encode: (writer, { id, directoryId }) => writer.string(null).i32(id).uuid(directoryId).tags(),
  decode: readResponseStatus,
}

/** `timeout`, in ms: how long the leader may wait until the new voter has caught up. */
export const AddRaftVoter: WireMessage<VoterKey & { readonly timeout: number; readonly listeners: readonly RaftVoterListener[] }, VoterChangeResponse> = {
  name: 'AddRaftVoter',
  key: 80,
  version: 0,
  flexible: true,
  encode: (writer, { id, directoryId, timeout, listeners }) =>
    writer
      .string(null)
      .i32(timeout)
      .i32(id)
      .uuid(directoryId)
      .array(listeners, (each, { name, host, port }) =>
        each
          .string(name)
          .string(host)
          .i16(port > 0x7fff ? port - 0x10000 : port)
          .tags(),
      )
      .tags(),
  decode: readResponseStatus,
}

// The log of the KRaft controllers, read from the controllers themselves (KIP-595 Fetch v13, KIP-630
// FetchSnapshot v0). It contains the cluster's last known state, even while no broker runs.

const METADATA_TOPIC = '__cluster_metadata'
/** Uuid.METADATA_TOPIC_ID: controllers need this id and refuse the name (KafkaRaftClient.hasValidTopicPartition). */
const METADATA_TOPIC_ID = 'AAAAAAAAAAAAAAAAAAAAAQ'
const METADATA_PARTITION = 0

/** The end of a snapshot, which is also its name. */
export interface RaftSnapshotId {
  readonly endOffset: bigint
  readonly epoch: number
}

interface FetchMetadataLogResponse {
  readonly error: number
  /** All records before this offset are committed; -1 while a new leader does not know it yet. */
  readonly highWatermark: bigint
  /** The requested position is not in this leader's log. */
  readonly diverged: boolean
  /** Set when the log begins after this snapshot: read it first. */
  readonly snapshot: RaftSnapshotId | null
  readonly batches: Buffer
}

const EMPTY_LOG_RESPONSE: FetchMetadataLogResponse = { error: 0, highWatermark: -1n, diverged: false, snapshot: null, batches: Buffer.alloc(0) }

const readSnapshotId = (reader: WireReader): RaftSnapshotId => {
  const id = { endOffset: reader.i64(), epoch: reader.i32() }
  reader.tags()
  return id
}

const readMetadataLogPartition = (row: WireReader): FetchMetadataLogResponse => {
  row.i32() // partition
  const error = row.i16()
  const highWatermark = row.i64()
  row.i64() // last stable
  row.i64() // log start
  row.array((one) => {
    one.i64()
    one.i64()
    one.tags()
  })
  row.i32() // preferred read replica
  const batches = row.bytes()
  let diverged = false
  let snapshot: RaftSnapshotId | null = null
  row.tagged((tag, field) => {
    if (tag === 0) diverged = true
    if (tag === 2) snapshot = readSnapshotId(field)
  })
  return { error, highWatermark, diverged, snapshot, batches }
}

/** Fetches as an observer. `leaderEpoch` is the quorum's, `getLastRecordEpoch` that of the batch before `offset` (0 at the beginning). */
export const FetchMetadataLog: WireMessage<
  { readonly leaderEpoch: number; readonly offset: bigint; readonly lastEpoch: number; readonly maxBytes: number },
  FetchMetadataLogResponse
> = {
  name: 'Fetch',
  key: 1,
  version: 13,
  flexible: true,
  encode: (writer, { leaderEpoch, offset, lastEpoch, maxBytes }) => {
    writer.i32(CONSUMER_REPLICA_ID).i32(0).i32(0).i32(maxBytes).i8(0)
    writer.i32(0).i32(-1) // no fetch session
    writer.array([METADATA_TOPIC_ID], (each, id) =>
      each
        .uuid(id)
        .array([METADATA_PARTITION], (list, index) => list.i32(index).i32(leaderEpoch).i64(offset).i32(lastEpoch).i64(-1n).i32(maxBytes).tags())
        .tags(),
    )
    writer
      .array([], () => {})
      .string('')
      .tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    const error = reader.i16()
    reader.i32() // session
    if (error !== 0) return { ...EMPTY_LOG_RESPONSE, error }
    const topics = reader.array((each) => {
      each.uuid()
      const rows = each.array(readMetadataLogPartition)
      each.tags()
      return rows
    })
    return topics.flat()[0] ?? { ...EMPTY_LOG_RESPONSE, error: -1 }
  },
}

interface FetchSnapshotResponse {
  readonly error: number
  readonly size: bigint
  /** From the requested position on; may end in the middle of a batch. */
  readonly bytes: Buffer
}

export const FetchSnapshot: WireMessage<
  { readonly leaderEpoch: number; readonly id: RaftSnapshotId; readonly position: bigint; readonly maxBytes: number },
  FetchSnapshotResponse
> = {
  name: 'FetchSnapshot',
  key: 59,
  version: 0,
  flexible: true,
  encode: (writer, { leaderEpoch, id, position, maxBytes }) => {
    writer.i32(CONSUMER_REPLICA_ID).i32(maxBytes)
    writer.array([METADATA_TOPIC], (each, name) =>
      each
        .string(name)
        .array([METADATA_PARTITION], (list, index) => {
          list.i32(index).i32(leaderEpoch)
          list.i64(id.endOffset).i32(id.epoch).tags()
          list.i64(position).tags()
        })
        .tags(),
    )
    writer.tags()
  },
  decode: (reader) => {
    reader.i32() // throttle time
    const error = reader.i16()
    const none: FetchSnapshotResponse = { error, size: 0n, bytes: Buffer.alloc(0) }
    if (error !== 0) return none
    const [answer] = readPartitionRows(reader, (row): FetchSnapshotResponse => {
      row.i32() // partition
      const code = row.i16()
      readSnapshotId(row)
      const size = row.i64()
      row.i64() // position
      return { error: code, size, bytes: row.bytes() }
    })
    return answer ?? { ...none, error: -1 }
  },
}
