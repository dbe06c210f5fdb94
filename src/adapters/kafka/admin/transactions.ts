// Producers by the partition leaders, and transactions by their coordinators. A transaction whose marker was lost
// hangs at the leader, while its coordinator no longer knows it (kafka-transactions find-hanging, KAFKA-20716).
import { errorMessage, KdrError } from '../../../errors.ts'
import { known, unknown } from '../../../model/known.ts'
import { formatPartition } from '../../../model/partitions.ts'
import type { ProducersResult, TopicPartition, TransactionState } from '../../../ports/kafka.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { requestByRoute } from '../connection/routing.ts'
import { DescribeProducers, DescribeTransactions, ListTransactions } from '../messages/transactions.ts'
import { formatKafkaError, throwOnKafkaError } from '../protocol/error-codes.ts'

/** Unknown for each partition whose leader does not answer. */
export const describeProducers = async (
  cluster: ClusterClient,
  partitions: readonly TopicPartition[],
  signal: AbortSignal,
): Promise<readonly ProducersResult[]> => {
  if (partitions.length === 0) return []
  const routes = await cluster.leaders(partitions, signal)
  const results = await requestByRoute(cluster, partitions, routes, DescribeProducers, (rows) => rows, signal)
  return results.map((result, at) => {
    const { topic, partition } = partitions[at] as TopicPartition
    if ('why' in result) return { topic, partition, producers: unknown(result.why, result.by) }
    const { error, message, producers } = result.answer
    return { topic, partition, producers: error === 0 ? known(producers, result.by) : unknown(formatKafkaError(error, message), result.by) }
  })
}

/** States of a transaction without open records (TransactionState). */
const FINISHED_STATES: ReadonlySet<string> = new Set(['Empty', 'Dead', 'CompleteCommit', 'CompleteAbort'])

const addOpenPartitions = async (
  cluster: ClusterClient,
  endpoint: string,
  listed: readonly TransactionState[],
  signal: AbortSignal,
): Promise<readonly TransactionState[]> => {
  const open = listed.filter(({ state }) => !FINISHED_STATES.has(state)).map(({ transactionalId }) => transactionalId)
  if (open.length === 0) return listed
  const rows = await cluster.ask(endpoint, 'look', DescribeTransactions, open, signal)
  const partitions = new Map(rows.flatMap((row) => (row.error === 0 ? [[row.transactionalId, row.partitions.map(formatPartition)] as const] : [])))
  return listed.map((each) => {
    const own = partitions.get(each.transactionalId)
    return own === undefined ? each : { ...each, partitions: own }
  })
}

const API_NOT_OFFERED = 'api-not-offered'

/**
 * If one coordinator's list were missing, its open transactions would look hanging. So this throws
 * `transactions-incomplete`, or `api-not-offered` if the only reason is a broker before Kafka 3.0.
 */
export const listAllTransactions = async (cluster: ClusterClient, signal: AbortSignal): Promise<readonly TransactionState[]> => {
  const endpoints = [...(await cluster.registered(signal)).values()]
  const results = await Promise.allSettled(
    endpoints.map(async (endpoint) => {
      const { error, transactions } = await cluster.ask(endpoint, 'look', ListTransactions, null, signal)
      throwOnKafkaError(`ListTransactions of ${endpoint}`, error)
      return addOpenPartitions(cluster, endpoint, transactions, signal)
    }),
  )
  signal.throwIfAborted()
  const failures = results.flatMap((result): readonly unknown[] => (result.status === 'rejected' ? [result.reason] : []))
  if (failures.length > 0) {
    const code = failures.every((error) => error instanceof KdrError && error.code === API_NOT_OFFERED) ? API_NOT_OFFERED : 'transactions-incomplete'
    throw new KdrError(`not every coordinator listed its transactions: ${failures.map(errorMessage).join('; ')}`, { code })
  }
  return results.flatMap((result) => (result.status === 'fulfilled' ? result.value : []))
}
