// Transactions in the simulated logs: which records are open or aborted, and what their coordinator knows. Simulated
// raw fetches return no markers or aborted transactions, so these transactions cannot be used to test a backup.
import type { ProducerState, TopicPartition, TransactionState } from '../../ports/kafka.ts'
import type { SimCluster } from './cluster.ts'
import type { SimPartition, SimRecord } from './state.ts'

/** The log of the simulation's only transaction coordinator. */
export const SIM_COORDINATOR_LOG: TopicPartition = { topic: '__transaction_state', partition: 0 }

/**
 * Returns the records of a log that are in open or in aborted transactions. A marker ends all open records of its
 * producer.
 */
export const classifyTransactions = (records: readonly SimRecord[]) => {
  const aborted = new Set<SimRecord>()
  let open: SimRecord[] = []
  for (const record of records) {
    if (record.transaction === undefined) continue
    const { producerId, marker } = record.transaction
    const isOfThisProducer = (each: SimRecord) => each.transaction?.producerId === producerId

    if (marker === 'abort') for (const each of open.filter(isOfThisProducer)) aborted.add(each)
    if (marker === undefined) open.push(record)
    else open = open.filter((each) => !isOfThisProducer(each))
  }
  return { aborted, open }
}

/** The producers that have an open transaction in the leader's log, including a hanging one. */
export const listOpenProducers = (cluster: SimCluster, partition: SimPartition): readonly ProducerState[] => {
  const hanging = cluster.hanging.get(partition)
  const producers = new Map(hanging && [[hanging.producerId, hanging]])
  // Without the coordinator's topic, no producer has begun a transaction, so the log need not be searched.
  if (partition.leader < 0 || !cluster.topics.has(SIM_COORDINATOR_LOG.topic)) return [...producers.values()]

  const { open } = classifyTransactions(cluster.getLog(partition.leader, partition).records)
  for (const { transaction, offset, timestamp } of open) {
    const producerId = transaction?.producerId ?? -1n
    const openSince = producers.get(producerId)?.openSince ?? BigInt(offset)
    producers.set(producerId, { producerId, producerEpoch: 0, lastTimestamp: timestamp, openSince })
  }
  return [...producers.values()]
}

/** The last state of each transactional id in the coordinator's log. Empty while that log has no leader. */
export const listSimTransactions = (cluster: SimCluster): readonly TransactionState[] => {
  const partition = cluster.partition(SIM_COORDINATOR_LOG.topic, SIM_COORDINATOR_LOG.partition)
  if (partition === undefined || partition.leader < 0) return []

  const states = cluster.getLog(partition.leader, partition).records.flatMap(({ state }) => state ?? [])
  return [...new Map(states.map((state) => [state.transactionalId, state])).values()]
}
