// Lists the reads that can block one of a broker's request handler threads (`num.io.threads`, 8 by default). A thread
// waits without limit, and closing the connection does not free it. With all of them blocked, the broker serves no
// client. `gate.ts` decides whether such a request may be sent.
//
// | Kind        | Request                      | The thread waits in                                                    |
// | ----------- | ---------------------------- | ---------------------------------------------------------------------- |
// | `zookeeper` | DescribeConfigs of topics    | ConfigHelper.describeConfigs, which reads /config/topics               |
// |             | DescribeClientQuotas         | ZkAdminManager.describeClientQuotas                                    |
// |             | DescribeUserScramCredentials | ZkAdminManager.describeUserScramCredentials                            |
// |             | CreateTopics, validate only  | ZkAdminManager.createTopics, which checks that the topic is new        |
// | `lookup`    | ListOffsets by time          | UnifiedLog.fetchOffsetByTimestamp: the log's lock, an index, a segment |
// |             | DescribeProducers            | UnifiedLog.activeProducers: the log's lock, which a hanging write has  |
// |             | DescribeLogDirs of replicas  | UnifiedLog.size: the log's lock, in Kafka 4                            |
// | `fetch`     | Fetch                        | LogSegment.read, if the index or the batch is not in the page cache    |
// | `log-dirs`  | DescribeLogDirs              | ReplicaManager.describeLogDirs: statfs, which hangs on a network mount |
//
// The requests of the kind `zookeeper` block only on a broker that uses ZooKeeper, while it has no connection to it
// (ZooKeeperClient.waitUntilConnected). The others block while a disk stalls. A fetch from a segment with a hanging
// write does worse: it blocks a network thread, and so all of its connections (FileRecords.writeTo).
//
// kdr's other reads are safe:
// - The broker answers from memory: ApiVersions, Metadata (kdr never lets it create a topic), DescribeConfigs of
//   brokers, DescribeAcls, DescribeDelegationToken, ListOffsets for the start or end of a log, OffsetForLeaderEpoch,
//   and the requests about groups and transactions. OffsetFetch needs ZooKeeper only in version 0.
// - The thread hands the request to the controller, and is free again: ListPartitionReassignments and DescribeQuorum.
//
// Changes can block a thread too, such as AlterConfigs, Produce, or a FindCoordinator that creates its topic. Only the
// steps of a run send them, behind their guards.
import { formatPartition } from '../../../model/partitions.ts'
import type { TopicPartition } from '../../../ports/kafka.ts'
import { DescribeConfigs } from '../messages/configs.ts'
import { EARLIEST_TIMESTAMP, Fetch, type FetchRow, LATEST_TIMESTAMP, ListOffsets } from '../messages/records.ts'
import { DescribeClientQuotas, DescribeUserScramCredentials } from '../messages/security.ts'
import { CreateTopics, DescribeLogDirs } from '../messages/topics.ts'
import { DescribeProducers } from '../messages/transactions.ts'
import type { RequestOf, WireMessage } from '../protocol/message.ts'

export const BLOCKING_KINDS = ['zookeeper', 'lookup', 'fetch', 'log-dirs'] as const
type BlockingKind = (typeof BLOCKING_KINDS)[number]

/** Sends a request past the gate, on a connection of its own. */
export type AskBroker = <Q, A>(endpoint: string, message: WireMessage<Q, A>, request: Q) => Promise<A>

export interface BlockingRequest {
  readonly kind: BlockingKind
  readonly name: string
  /**
   * Set for a lookup of all partitions at one time. One with a time for each partition checks whether lost records are
   * back. The metrics need that after a loss, or their alarm would never end.
   */
  readonly isRoutineLookup?: boolean
  /** The partitions whose logs the request needs. Omitted if it needs all logs, or none. */
  readonly partitions?: readonly TopicPartition[]
  /**
   * An answer to a request with the same subject shows that the outage is over. Other answers do not: the broker needs
   * no ZooKeeper to refuse a request, or to say that a topic does not exist.
   */
  readonly subject?: string
  /** Repeats a lookup for one of its partitions. */
  readonly askOne?: (ask: AskBroker, endpoint: string, partition: TopicPartition) => Promise<unknown>
}

const toFetchSubject = (row: FetchRow): string => `${formatPartition(row)} ${row.offset}`

export const describeFetch = (rows: readonly FetchRow[]): BlockingRequest => ({
  kind: 'fetch',
  name: Fetch.name,
  partitions: rows,
  subject: rows.map(toFetchSubject).join(),
})

/** Returns the partitions that the fetches with these subjects have both read at the same offset. */
export const listRepeatedFetches = (subject = '', otherSubject = ''): readonly string[] => {
  const rows = new Set(subject.split(','))
  return otherSubject.split(',').flatMap((row) => (rows.has(row) ? row.slice(0, row.indexOf(' ')) : []))
}

const describeListOffsets = (request: RequestOf<typeof ListOffsets>): BlockingRequest | null =>
  request.timestamp === LATEST_TIMESTAMP || request.timestamp === EARLIEST_TIMESTAMP
    ? null
    : {
        kind: 'lookup',
        name: ListOffsets.name,
        isRoutineLookup: request.partitions[0]?.timestamp === undefined,
        partitions: request.partitions,
        askOne: (ask, endpoint, row) => ask(endpoint, ListOffsets, { ...request, partitions: [row] }),
      }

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
    case ListOffsets.key:
      return describeListOffsets(body as RequestOf<typeof ListOffsets>)
    case DescribeProducers.key: {
      const partitions = body as readonly TopicPartition[]
      return { kind: 'lookup', name, partitions, askOne: (ask, at, row) => ask(at, DescribeProducers, [row]) }
    }
    case DescribeLogDirs.key:
      return body === 'none'
        ? { kind: 'log-dirs', name }
        : { kind: 'lookup', name, askOne: (ask, at, row) => ask(at, DescribeLogDirs, row) }
    case Fetch.key:
      // The requests for the KRaft log have the same key, but go to a controller.
      return Object.is(message, Fetch) ? describeFetch([body as FetchRow]) : null
    default:
      return null
  }
}
