// Reads the offsets of partitions, such as high watermarks or the log end offset of one replica, and the end offsets of
// leader epochs. Each request goes to the broker that knows the answer.
import { known, unknown, unknownBecause } from '../../../model/known.ts'
import { formatPartition } from '../../../model/partitions.ts'
import type { EpochEndResult, OffsetQuery, OffsetResult, TopicPartition } from '../../../ports/kafka.ts'
import type { Instant, Millis } from '../../../units.ts'
import type { BrokerRoute, ClusterClient } from '../connection/cluster.ts'
import {
  isOfferedOrUnreachable,
  type PartitionResponse,
  requestByRoute,
  requestFromLeaders,
} from '../connection/routing.ts'
import {
  CONSUMER_REPLICA_ID,
  DEBUGGING_REPLICA_ID,
  EARLIEST_TIMESTAMP,
  LATEST_TIMESTAMP,
  ListOffsets,
  type ListOffsetsRow,
  MAX_TIMESTAMP,
  OffsetForLeaderEpoch,
  READ_COMMITTED,
  READ_UNCOMMITTED,
} from '../messages/records.ts'
import { getKafkaErrorName } from '../protocol/error-codes.ts'
import { readCapabilities } from './capabilities.ts'

const FAR_FUTURE_MS = 2n ** 53n
/**
 * The time limit for the binary search below, which sends about 50 requests in a row. A record that is not found by
 * then stays unknown, so that the caller is not delayed.
 */
const OFFSET_SEARCH_TIMEOUT_MS: Millis = 4000

type OffsetLookup = PartitionResponse<ListOffsetsRow>

/** The state of the binary search for one partition's latest record. */
interface TimestampSearch {
  /** The position of the partition in the input. */
  readonly index: number
  readonly at: TopicPartition
  /** The latest record is the one in `found`, or its time is at least `from` and before `to`. */
  readonly from: bigint
  readonly to: bigint
  readonly found: OffsetLookup
}

const computeMidpoint = ({ from, to }: TimestampSearch): bigint => from + (to - from) / 2n

/** Halves the range of a search with the answer for its midpoint. An error ends the search, by emptying its range. */
const narrowSearch = (search: TimestampSearch, lookup: OffsetLookup): TimestampSearch => {
  if ('why' in lookup || lookup.answer.error !== 0) return { ...search, to: search.from, found: lookup }
  if (lookup.answer.offset >= 0n) return { ...search, from: lookup.answer.timestamp + 1n, found: lookup }
  // No record has a timestamp at or after the midpoint. If the search has found no record so far, it keeps this
  // response, which stands for an empty log.
  return { ...search, to: computeMidpoint(search), found: 'why' in search.found ? lookup : search.found }
}

/**
 * Finds each log's record with the latest timestamp, and so its leader epoch, on brokers before Kafka 3.0. These cannot
 * return that record directly (KIP-734), only the first one from a given time on. So this is a binary search for the
 * latest time that still has a record.
 *
 * The results, like the responses of `listOffsets`, are in the order of the input. Offset -1 means an empty log.
 */
const searchLatestRecords = async (
  partitions: readonly TopicPartition[],
  listOffsets: (rows: readonly (TopicPartition & { readonly timestamp: bigint })[]) => Promise<readonly OffsetLookup[]>,
): Promise<readonly OffsetLookup[]> => {
  const timedOut: OffsetLookup = {
    why: `kdr did not find its latest record within ${OFFSET_SEARCH_TIMEOUT_MS / 1000} s`,
    by: 'ListOffsets',
  }
  const results: OffsetLookup[] = partitions.map(() => timedOut)
  const deadline = performance.now() + OFFSET_SEARCH_TIMEOUT_MS
  let searches = partitions.map(
    (at, index): TimestampSearch => ({ index, at, from: 0n, to: FAR_FUTURE_MS, found: timedOut }),
  )
  while (searches.length > 0 && performance.now() < deadline) {
    const answers = await listOffsets(searches.map((search) => ({ ...search.at, timestamp: computeMidpoint(search) })))
    const narrowed = searches.map((search, at) => narrowSearch(search, answers[at] ?? timedOut))
    for (const { index, from, to, found } of narrowed) if (from >= to) results[index] = found
    searches = narrowed.filter(({ from, to }) => from < to)
  }
  return results
}

const TIMESTAMP_BY_QUERY = {
  'high-watermark': LATEST_TIMESTAMP,
  'last-stable': LATEST_TIMESTAMP,
  'log-start': EARLIEST_TIMESTAMP,
  'latest-time': MAX_TIMESTAMP,
  // Each partition has a timestamp of its own, which replaces this one.
  'since-each': FAR_FUTURE_MS,
  'local-end': LATEST_TIMESTAMP,
  'local-start': EARLIEST_TIMESTAMP,
  // With LATEST, a replica would answer with the epoch of its last leader (Partition.fetchOffsetForTimestamp), not with
  // that of its log.
  'local-epoch': MAX_TIMESTAMP,
}

/** Returns the fields of ListOffsets for a query. A follower answers only a request with the debugging replica id. */
const toListOffsetsFields = (query: OffsetQuery) => ({
  replica: query.kind.startsWith('local-') ? DEBUGGING_REPLICA_ID : CONSUMER_REPLICA_ID,
  isolation: query.kind === 'last-stable' ? READ_COMMITTED : READ_UNCOMMITTED,
  timestamp: query.kind === 'since' ? BigInt(query.time) : TIMESTAMP_BY_QUERY[query.kind],
})

const addTimestamps = (partitions: readonly TopicPartition[], times: readonly Instant[]): readonly TopicPartition[] =>
  partitions.map(({ topic, partition }, at) => ({ topic, partition, timestamp: BigInt(times[at] ?? FAR_FUTURE_MS) }))

/**
 * Searches for the latest records on a broker before Kafka 3.0. That takes about 50 requests, so kdr does it only for
 * partitions without a leader.
 */
const searchLeaderlessLatest = async (
  cluster: ClusterClient,
  partitions: readonly TopicPartition[],
  route: BrokerRoute,
  signal: AbortSignal,
) => {
  const leaders = await cluster.leaders(partitions, signal)
  const leaderless = partitions.filter((_, at) => !('endpoint' in (leaders[at] ?? {})))
  const fields = { replica: DEBUGGING_REPLICA_ID, isolation: READ_UNCOMMITTED, timestamp: EARLIEST_TIMESTAMP }
  const latestRecords = await searchLatestRecords(leaderless, (rows) => {
    const routes = rows.map(() => route)
    return requestByRoute(
      cluster,
      rows,
      routes,
      ListOffsets,
      (brokerRows) => ({ ...fields, partitions: brokerRows }),
      signal,
    )
  })
  const byName = new Map(leaderless.map((row, at) => [formatPartition(row), latestRecords[at]]))
  return partitions.map(
    (row) =>
      byName.get(formatPartition(row)) ?? {
        why: 'not read: before Kafka 3.0, kdr asks only for partitions without a leader',
        by: 'Metadata',
        code: 'not-asked',
      },
  )
}

type LocalOffsetQuery = Extract<OffsetQuery, { broker: number }>

/** Asks the broker that the query names about its own replicas, whether or not it leads them. */
const listLocalOffsets = async (
  cluster: ClusterClient,
  query: LocalOffsetQuery,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
) => {
  const endpoint = (await cluster.brokerEndpoints(signal)).get(query.broker)
  const route = endpoint === undefined ? { why: `broker ${query.broker} is not registered` } : { endpoint }
  // Brokers before Kafka 3.0 cannot return the latest record (KIP-734).
  if (
    query.kind === 'local-epoch' &&
    endpoint !== undefined &&
    !(await isOfferedOrUnreachable(cluster, endpoint, 'read', ListOffsets, signal))
  )
    return searchLeaderlessLatest(cluster, partitions, route, signal)

  const routes = partitions.map(() => route)
  return requestByRoute(
    cluster,
    partitions,
    routes,
    ListOffsets,
    (rows) => ({ ...toListOffsetsFields(query), partitions: rows }),
    signal,
  )
}

/**
 * Returns one offset for each partition, from its leader. The queries `local-…` instead ask one broker about its own
 * replica, which also works without a leader.
 */
export const listPartitionOffsets = async (
  cluster: ClusterClient,
  query: OffsetQuery,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<readonly OffsetResult[]> => {
  const results =
    'broker' in query
      ? await listLocalOffsets(cluster, query, partitions, signal)
      : await requestFromLeaders(
          cluster,
          query.kind === 'since-each' ? addTimestamps(partitions, query.times) : partitions,
          ListOffsets,
          (rows) => ({ ...toListOffsetsFields(query), partitions: rows }),
          signal,
        )
  return results.map((result, at) => {
    const { topic, partition } = partitions[at] as TopicPartition
    if ('why' in result) {
      const { why, by, code } = result
      const offset = code === 'not-asked' ? unknownBecause(code, why, by) : unknown(why, by)
      return { topic, partition, offset, leaderEpoch: null }
    }
    const { error, offset, leaderEpoch, timestamp } = result.answer
    if (error !== 0)
      return { topic, partition, offset: unknown(getKafkaErrorName(error), result.by), leaderEpoch: null }
    const answer = {
      topic,
      partition,
      offset: known(offset, result.by),
      leaderEpoch: leaderEpoch < 0 ? null : leaderEpoch,
    }
    return timestamp < 0n ? answer : { ...answer, timestamp: Number(timestamp) }
  })
}

/**
 * Returns the offset at which a leader epoch ends in each partition. The offset is unknown if the leader knows neither
 * this epoch nor a lower one.
 *
 * On a managed service without leader epochs, it returns the high watermark instead. A caller then notices a truncation
 * only until the log has grown back to its old length.
 */
export const readEpochEndOffsets = async (
  cluster: ClusterClient,
  partitions: readonly (TopicPartition & { readonly epoch: number })[],
  signal: AbortSignal,
): Promise<readonly EpochEndResult[]> => {
  const results = await requestFromLeaders(cluster, partitions, OffsetForLeaderEpoch, (rows) => rows, signal)
  const isUnoffered = results.some((result) => 'why' in result && result.code === 'not-offered')
  if (isUnoffered && (await readCapabilities(cluster, signal)).lacking.leaderEpochs !== undefined) {
    const highWatermarks = await listPartitionOffsets(cluster, { kind: 'high-watermark' }, partitions, signal)
    return highWatermarks.map(({ topic, partition, offset }) => ({ topic, partition, endOffset: offset, epoch: null }))
  }
  return results.map((result, at) => {
    const { topic, partition, epoch: requestedEpoch } = partitions[at] as TopicPartition & { epoch: number }
    if ('why' in result) return { topic, partition, endOffset: unknown(result.why, result.by), epoch: null }
    const { error, epoch, endOffset } = result.answer
    if (error !== 0) return { topic, partition, endOffset: unknown(getKafkaErrorName(error), result.by), epoch: null }
    if (endOffset < 0n)
      return {
        topic,
        partition,
        endOffset: unknown(`the leader knows no epoch ${requestedEpoch} or lower`, result.by),
        epoch: null,
      }
    return { topic, partition, endOffset: known(endOffset, result.by), epoch }
  })
}
