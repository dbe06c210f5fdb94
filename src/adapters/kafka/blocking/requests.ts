// Recognises the reads that can block one of a broker's request handler threads (`num.io.threads`, 8 by default): every
// read that names a partition, or needs ZooKeeper or a disk. A thread waits without limit, and closing the connection
// does not free it. With all of them blocked, the broker serves no client. `gate.ts` decides whether a read may be sent.
//
// | It needs    | Request                      | The thread waits in                                                    |
// | ----------- | ---------------------------- | ---------------------------------------------------------------------- |
// | `zookeeper` | DescribeConfigs of topics    | ConfigHelper.describeConfigs, which reads /config/topics               |
// |             | DescribeClientQuotas         | ZkAdminManager.describeClientQuotas                                    |
// |             | DescribeUserScramCredentials | ZkAdminManager.describeUserScramCredentials                            |
// |             | CreateTopics, validate only  | ZkAdminManager.createTopics, which checks that the topic is new        |
// | `partition` | ListOffsets for start or end | Partition.fetchOffsetForTimestamp: the partition's read lock           |
// |             | OffsetForLeaderEpoch         | Partition.lastOffsetForLeaderEpoch: the same lock                      |
// | `disk`      | ListOffsets by time          | UnifiedLog.fetchOffsetByTimestamp: the log's lock, an index, a segment |
// |             | DescribeProducers            | UnifiedLog.activeProducers: the log's lock, which a hanging write has  |
// |             | Fetch                        | LogSegment.read, if the index or the batch is not in the page cache    |
// |             | DescribeLogDirs              | statfs on a network mount, and for replicas the log's lock in Kafka 4  |
//
// A broker that uses ZooKeeper waits while it has no connection to it (ZooKeeperClient.waitUntilConnected). The lock of
// a partition is lost once a change, such as a new leader, waits behind a hanging write. A fetch from a segment with a
// hanging write does worse: it blocks a network thread, and so all of its connections (FileRecords.writeTo).
//
// Changes can block a thread too, such as AlterConfigs, Produce, or a FindCoordinator that creates its topic. Only the
// steps of a run send them, behind their guards.
import { formatPartition } from '../../../model/partitions.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import type { LateAnswer } from '../connection/timeouts.ts'
import { DescribeConfigs } from '../messages/configs.ts'
import {
  EARLIEST_TIMESTAMP,
  Fetch,
  type FetchRow,
  LATEST_TIMESTAMP,
  ListOffsets,
  OffsetForLeaderEpoch,
} from '../messages/records.ts'
import { DescribeClientQuotas, DescribeUserScramCredentials } from '../messages/security.ts'
import { CreateTopics, DescribeLogDirs } from '../messages/topics.ts'
import { DescribeProducers } from '../messages/transactions.ts'
import type { RequestOf, WireMessage } from '../protocol/message.ts'

export const BLOCKING_KINDS = ['zookeeper', 'partition', 'disk'] as const

/** The subject of a DescribeLogDirs for every replica. */
export const ALL_LOGS = 'all logs'

/** Sends a request past the gate, on a connection of its own. */
export type AskBroker = <Q, A>(
  endpoint: string,
  message: WireMessage<Q, A>,
  request: Q,
  onLate?: (late: LateAnswer) => void,
) => Promise<A>

export interface BlockingRequest {
  /** What the broker needs for its answer. A read that needs the disk also needs the lock of its partition. */
  readonly kind: (typeof BLOCKING_KINDS)[number]
  readonly name: string
  /**
   * Set for a lookup of all partitions at one time. One with a time for each partition checks whether lost records are
   * back. The metrics need that after a loss, or their alarm would never end.
   */
  readonly isRoutineLookup?: boolean
  readonly partitions?: readonly TopicPartition[]
  /** Tells requests of one name apart. Only the answer to the very same request proves that an outage is over. */
  readonly subject?: string
}

export const describeFetch = (rows: readonly FetchRow[]): BlockingRequest => ({
  kind: 'disk',
  name: Fetch.name,
  partitions: rows,
  subject: rows.map((row) => `${formatPartition(row)} ${row.offset}`).join(),
})

/** Returns how a request can block a broker's thread, or null if it cannot. */
export const findBlockingRequest = <Q>(message: WireMessage<Q, unknown>, request: Q): BlockingRequest | null => {
  const [{ key, name }, body] = [message, request as unknown]
  switch (key) {
    case DescribeConfigs.key: {
      const { type, names } = body as RequestOf<typeof DescribeConfigs>
      return type === 'topic' ? { kind: 'zookeeper', name, subject: `settings of ${names[0]}` } : null
    }
    case DescribeClientQuotas.key:
    case DescribeUserScramCredentials.key:
      return { kind: 'zookeeper', name, subject: name }
    case CreateTopics.key:
      return (body as RequestOf<typeof CreateTopics>).validateOnly ? { kind: 'zookeeper', name, subject: name } : null
    case ListOffsets.key: {
      const { timestamp, partitions } = body as RequestOf<typeof ListOffsets>
      const hasOneTime = partitions[0]?.timestamp === undefined
      return hasOneTime && (timestamp === LATEST_TIMESTAMP || timestamp === EARLIEST_TIMESTAMP)
        ? { kind: 'partition', name, partitions }
        : { kind: 'disk', name, partitions, isRoutineLookup: hasOneTime }
    }
    case OffsetForLeaderEpoch.key:
      return { kind: 'partition', name, partitions: body as readonly TopicPartition[] }
    case DescribeProducers.key:
      return { kind: 'disk', name, partitions: body as readonly TopicPartition[] }
    case DescribeLogDirs.key:
      return { kind: 'disk', name, ...(body === 'all' && { subject: ALL_LOGS }) }
    case Fetch.key:
      // The requests for the KRaft log have the same key, but go to a controller.
      return Object.is(message, Fetch) ? describeFetch([body as FetchRow]) : null
    default:
      return null
  }
}
