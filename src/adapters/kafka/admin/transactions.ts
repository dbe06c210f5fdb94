// Reads the producers of partitions from their leaders, and transactions from their coordinators, and aborts
// transactions. kdr compares the two to find hanging transactions: if a marker was lost, the leader still has the
// transaction open, but its coordinator no longer knows it (kafka-transactions find-hanging, KAFKA-20716).
import { randomBytes } from 'node:crypto'
import { hasCode, KdrError } from '../../../errors.ts'
import { unknown } from '../../../model/known.ts'
import { formatPartition } from '../../../model/partitions.ts'
import type { ProducerState, ProducersResult, TopicPartition, TransactionState } from '../../../ports/kafka.ts'
import type { ClusterClient } from '../connection/cluster.ts'
import { joinErrorMessages, knownUnlessRefused, settleAll } from '../connection/failures.ts'
import { CONTROLLER_TIMEOUT_MS, requestByRoute } from '../connection/routing.ts'
import { findLeaderEndpoint } from '../data/records.ts'
import { DescribeProducers, DescribeTransactions, ListTransactions, WriteTxnMarkers } from '../messages/transactions.ts'
import { getKafkaErrorName, throwOnKafkaError } from '../protocol/error-codes.ts'
import { buildAclSampleNames, hasBuiltInAuthorizer } from './metadata.ts'
import { listAclBindings } from './security.ts'

/** Returns the producers of each partition. They are unknown if its leader does not answer. */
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
    return { topic, partition, producers: knownUnlessRefused(result.answer, result.answer.producers, result.by) }
  })
}

/** States of a transaction without open records (TransactionState). */
const FINISHED_STATES: ReadonlySet<string> = new Set(['Empty', 'Dead', 'CompleteCommit', 'CompleteAbort'])

/** Lists the transactional ids of one coordinator. An open transaction also has its partitions and its timing. */
const listCoordinatorTransactions = async (
  cluster: ClusterClient,
  endpoint: string,
  signal: AbortSignal,
): Promise<readonly TransactionState[]> => {
  const { error, transactions: listed } = await cluster.request(endpoint, 'read', ListTransactions, null, signal)
  throwOnKafkaError(`ListTransactions of ${endpoint}`, error)
  const openIds = listed
    .filter(({ state }) => !FINISHED_STATES.has(state))
    .map(({ transactionalId }) => transactionalId)
  if (openIds.length === 0) return listed

  const rows = await cluster.request(endpoint, 'read', DescribeTransactions, openIds, signal)
  const described = new Map(rows.filter(({ error }) => error === 0).map((row) => [row.transactionalId, row]))
  return listed.map((each) => {
    const row = described.get(each.transactionalId)
    if (row === undefined) return each
    const { partitions, startedAt, timeout } = row
    return {
      ...each,
      partitions: partitions.map(formatPartition),
      ...(startedAt > 0 && { timing: { startedAt, timeout } }),
    }
  })
}

const API_NOT_OFFERED = 'api-not-offered'

/**
 * Lists the transactions of all coordinators. It never returns a partial list, because the open transactions of a
 * missing coordinator would look as if they hung. Throws `transactions-incomplete`, or `api-not-offered` if the only
 * reason is a broker before Kafka 3.0.
 */
export const listAllTransactions = async (
  cluster: ClusterClient,
  signal: AbortSignal,
): Promise<readonly TransactionState[]> => {
  const endpoints = [...(await cluster.brokerEndpoints(signal)).values()]
  const requests = endpoints.map((endpoint) => listCoordinatorTransactions(cluster, endpoint, signal))
  const { values, errors } = await settleAll(requests, signal)
  if (errors.length === 0) return values.flat()
  const code = errors.every((error) => hasCode(error, API_NOT_OFFERED)) ? API_NOT_OFFERED : 'transactions-incomplete'
  throw new KdrError(`not every coordinator listed its transactions: ${joinErrorMessages(errors)}`, { code })
}

/**
 * Aborts a producer's open transaction on one partition. The marker is sent once, with the epochs that the leader has
 * reported. Throws `no-leader`, or Kafka's error.
 */
export const writeAbortMarker = async (
  cluster: ClusterClient,
  topicPartition: TopicPartition,
  { producerId, producerEpoch, coordinatorEpoch = 0 }: ProducerState,
  signal: AbortSignal,
): Promise<void> => {
  const endpoint = await findLeaderEndpoint(cluster, topicPartition, signal)
  // The leader reports the coordinator epoch -1 if the producer has never written a marker. kafka-transactions also
  // sends 0 then.
  const marker = {
    producerId,
    producerEpoch,
    partitions: [topicPartition],
    coordinatorEpoch: Math.max(0, coordinatorEpoch),
  }
  const [answer] = await cluster.request(endpoint, 'write', WriteTxnMarkers, [marker], signal, CONTROLLER_TIMEOUT_MS)
  throwOnKafkaError(
    `the abort of producer ${producerId} on ${formatPartition(topicPartition)}`,
    answer?.rows[0]?.error ?? -1,
  )
}

/**
 * A broker returns these errors only after it has checked the permission, so they show that kdr has it
 * (KafkaApis.handleDescribeTransactions).
 */
const AUTHORIZED_ERRORS = ['NOT_COORDINATOR', 'TRANSACTIONAL_ID_NOT_FOUND']

/**
 * Returns whether kdr's principal may describe every transactional id. Kafka's own authorizers treat all ids alike that
 * match the same ACLs. So it is enough to test one id for each ACL, and one that matches none.
 */
export const mayDescribeAllTransactions = async (cluster: ClusterClient, signal: AbortSignal): Promise<boolean> => {
  const [metadata, acls] = [await cluster.metadata([], signal), await listAclBindings(cluster, signal)]
  if (!acls.known || !(await hasBuiltInAuthorizer(cluster, metadata, signal))) return false

  const patterns = acls.value
    .filter(({ resourceType }) => resourceType === 'TRANSACTIONAL_ID')
    .map(({ resourceName, patternType }) => ({ name: resourceName, prefixed: patternType === 'PREFIXED' }))
  const ids = buildAclSampleNames(patterns, randomBytes(12).toString('hex'))

  // Ask every broker, because each has its own super.users.
  const endpoints = [...(await cluster.brokerEndpoints(signal)).values()]
  const answers = await Promise.all(
    endpoints.map((endpoint) => cluster.request(endpoint, 'read', DescribeTransactions, ids, signal)),
  )
  const rows = answers.flat()
  return (
    rows.length > 0 && rows.every(({ error }) => error === 0 || AUTHORIZED_ERRORS.includes(getKafkaErrorName(error)))
  )
}
