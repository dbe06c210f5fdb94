// Messages about topics and their replicas: CreateTopics v5, DeleteTopics v5, DeleteRecords v2, DescribeLogDirs,
// elections and reassignments. In KRaft, any broker forwards a request for the controller; in ZooKeeper mode only the
// controller accepts it (other brokers answer NOT_CONTROLLER).
import { pick } from '../../../collections.ts'
import {
  arrayOf,
  bool,
  fixed,
  i8,
  i16,
  i32,
  i32s,
  i64,
  listRequest,
  partitionIds,
  partitionRows,
  readWith,
  skipped,
  str,
  strOrNull,
  struct,
  structs,
  throttled,
  untagged,
  type WireLayout,
} from '../protocol/layout.ts'
import { defineMessage, type ResponseStatus, STATUS_FIELDS } from '../protocol/message.ts'

export interface TopicChangeResult extends ResponseStatus {
  readonly name: string
}

/** `assignments[i]` has the replicas of partition i, preferred leader first; without it, the controller places them. */
type NewTopicPlacement =
  | { readonly assignments: readonly (readonly number[])[] }
  | { readonly assignments?: never; readonly partitions: number; readonly replicationFactor: number }

export type CreatableTopic = NewTopicPlacement & {
  readonly name: string
  readonly configs: Readonly<Record<string, string>>
}

/** With an assignment, both counts must be -1. */
const COUNTS_WITH_ASSIGNMENT = { partitions: -1, replicationFactor: -1 }

const NEW_TOPIC = struct({
  name: str,
  partitions: i32,
  replicationFactor: i16,
  assignments: structs({ partition: i32, replicas: i32s }),
  configs: structs({ key: str, value: str }),
}).from((topic: CreatableTopic) => ({
  name: topic.name,
  ...pick(topic.assignments === undefined ? topic : COUNTS_WITH_ASSIGNMENT, ['partitions', 'replicationFactor']),
  assignments: (topic.assignments ?? []).map((replicas, partition) => ({ partition, replicas })),
  configs: Object.entries(topic.configs).map(([key, value]) => ({ key, value })),
}))

const CREATED_CONFIGS = structs({ key: str, value: strOrNull, readOnly: bool, source: i8, sensitive: bool })

/**
 * Creates topics. `timeout` is how many ms the broker may take. With `validateOnly`, it only checks whether the topics
 * could be created.
 */
export const CreateTopics = defineMessage({
  name: 'CreateTopics',
  key: 19,
  version: 5,
  request: struct({ topics: arrayOf(NEW_TOPIC), timeout: i32, validateOnly: bool }),
  response: throttled(
    structs({
      name: str,
      ...STATUS_FIELDS,
      partitions: skipped(i32),
      replicationFactor: skipped(i16),
      configs: skipped(CREATED_CONFIGS),
    }),
  ),
})

/** Raises the partition counts of topics. The controller places the replicas: `assignments` is a null array. */
export const CreatePartitions = defineMessage({
  name: 'CreatePartitions',
  key: 37,
  version: 2,
  request: struct({
    topics: structs({ name: str, partitions: i32, assignments: fixed(i8, 0) }),
    timeout: i32,
    validateOnly: fixed(bool, false),
  }),
  response: throttled(structs({ name: str, ...STATUS_FIELDS })),
})

export const DeleteTopics = defineMessage({
  name: 'DeleteTopics',
  key: 20,
  version: 5,
  request: struct({ names: arrayOf(str), timeout: i32 }),
  response: throttled(structs({ name: str, ...STATUS_FIELDS })),
})

/**
 * Deletes the records below an offset; `before` -1 means the high watermark. A leader answers once its followers have
 * deleted them too.
 */
export const DeleteRecords = defineMessage({
  name: 'DeleteRecords',
  key: 21,
  version: 2,
  request: struct({ rows: partitionRows({ partition: i32, before: i64 }), timeout: i32 }),
  response: throttled(partitionRows({ partition: i32, lowWatermark: skipped(i64), error: i16 })),
})

// DescribeLogDirs v4 (KIP-113, KIP-827): a broker's log directories with their state and free space.

/**
 * The sizes of replicas as a flat list: partition, bytes, partition, bytes. That takes far less memory than an object
 * for each replica.
 */
const REPLICA_SIZES = structs({ partition: i32, bytes: i64, lag: skipped(i64), future: skipped(bool) }).map(
  (replicas) => replicas.flatMap(({ partition, bytes }) => [partition, Number(bytes)]),
)

/**
 * The topics of a log directory. Those without partitions are dropped, because Kafka 3.5 lists topics that were not
 * asked for in that way.
 */
const LOG_DIR_TOPICS = structs({ name: str, sizes: REPLICA_SIZES }).map((topics) =>
  topics.filter(({ sizes }) => sizes.length > 0),
)

const CLUSTER_AUTHORIZATION_FAILED = 31

/** Returns the message in one of its versions. For a field that this version lacks, `readWith` supplies a constant. */
const defineDescribeLogDirs = (version: number) => {
  // From 3.3 on, the response has the free space (KIP-827). -1: the broker does not know.
  const space = version >= 4 ? i64 : readWith(() => -1n)
  const isCordoned = version >= 5 ? bool : readWith(() => false)
  const dir = struct({
    error: i16,
    path: str,
    topics: LOG_DIR_TOPICS,
    totalBytes: space,
    usableBytes: space,
    isCordoned,
  }).map(({ topics, ...rest }) => ({
    ...rest,
    topics: topics.map(({ name }) => name),
    sizes: topics.map(({ sizes }) => sizes),
  }))
  // Before 3.2 a broker has no error field here: it refuses by returning no directory.
  const error: WireLayout<never, number | null> = version >= 3 ? i16 : readWith(() => null)
  return defineMessage({
    name: 'DescribeLogDirs',
    key: 35,
    version,
    request: listRequest(structs({ topic: str, partitions: i32s })).from((of: 'all' | 'none') =>
      of === 'all' ? null : [],
    ),
    response: throttled(untagged({ code: error, dirs: arrayOf(dir) })).map(({ code, dirs }) => ({
      error: code ?? (dirs.length === 0 ? CLUSTER_AUTHORIZATION_FAILED : 0),
      dirs,
    })),
  })
}

/**
 * Describes a broker's log directories. The request `all` also lists every topic with a replica there, and `none` lists
 * no topics. The error is 31 without DESCRIBE on the cluster.
 */
export const DescribeLogDirs = {
  ...defineDescribeLogDirs(5),
  older: { ...defineDescribeLogDirs(4), older: { ...defineDescribeLogDirs(3), older: defineDescribeLogDirs(2) } },
}

/** Lists all partitions with an active reassignment (KIP-455). `timeout` is how many ms the broker may take. */
export const ListPartitionReassignments = defineMessage({
  name: 'ListPartitionReassignments',
  key: 46,
  version: 0,
  request: struct({ timeout: i32, topics: fixed(arrayOf(str), null) }),
  response: throttled(
    untagged({
      ...STATUS_FIELDS,
      partitions: partitionRows({ partition: i32, replicas: i32s, adding: i32s, removing: i32s }),
    }),
  ),
})

const PARTITION_RESULTS = partitionRows({ partition: i32, ...STATUS_FIELDS })

/**
 * Sets the replicas of each partition, or cancels its reassignment if they are null (KIP-455). `timeout` is how many ms
 * the broker may take.
 */
export const AlterPartitionReassignments = defineMessage({
  name: 'AlterPartitionReassignments',
  key: 45,
  version: 0,
  request: struct({ timeout: i32, moves: partitionRows({ partition: i32, replicas: i32s }) }),
  response: throttled(untagged({ ...STATUS_FIELDS, rows: PARTITION_RESULTS })),
})

/** Elects leaders for the given partitions (KIP-460). `timeout` is how many ms the broker may take. */
export const ElectLeaders = defineMessage({
  name: 'ElectLeaders',
  key: 43,
  version: 2,
  request: struct({
    kind: i8.from((kind: 'preferred' | 'unclean') => (kind === 'preferred' ? 0 : 1)),
    partitions: partitionIds,
    timeout: i32,
  }),
  response: throttled(untagged({ error: i16, rows: PARTITION_RESULTS })),
})
