// The transactional producer of an episode in the simulation, with the work of its coordinator. As in Kafka, a commit is
// acknowledged once the coordinator's log has it, and the markers follow. A fault can come between any two of these writes.
import { createSimTopic } from '../../src/adapters/simulated/controller.ts'
import { produceSimRecords } from '../../src/adapters/simulated/kafka.ts'
import type { SimRecordInput } from '../../src/adapters/simulated/state.ts'
import { listSimTransactions, SIM_COORDINATOR_LOG } from '../../src/adapters/simulated/transactions.ts'
import { formatPartition } from '../../src/model/partitions.ts'
import type { TopicPartition } from '../../src/ports/kafka.ts'
import { seconds } from '../../src/units.ts'
import type { Simulation } from '../simulated/simulation.ts'
import type { TransactionalProducer } from './cluster.ts'

const PRODUCER_ID = 7n

export const openSimulatedTransactions = (
  { state, clock }: Simulation,
  transactionalId: string,
): TransactionalProducer => {
  createSimTopic(state, {
    name: SIM_COORDINATOR_LOG.topic,
    assignments: [[2, 3, 1]],
    configs: { 'min.insync.replicas': '2' },
  })
  let partitions: readonly TopicPartition[] = []

  const append = (at: TopicPartition, record: SimRecordInput) =>
    produceSimRecords(state, at, [record], clock.deadline(seconds(5)))
  const writeState = (name: string) =>
    append(SIM_COORDINATOR_LOG, {
      key: Buffer.from(transactionalId),
      value: Buffer.from(name),
      state: { transactionalId, producerId: PRODUCER_ID, state: name, partitions: partitions.map(formatPartition) },
    })

  /** Ends the transaction that the coordinator's log has, if any. One that is still ongoing is aborted. */
  const complete = async (): Promise<void> => {
    if (!state.isUp(state.partition(SIM_COORDINATOR_LOG.topic, SIM_COORDINATOR_LOG.partition)?.leader ?? -1))
      throw new Error('no coordinator')
    const last = listSimTransactions(state).find((each) => each.transactionalId === transactionalId)?.state
    if (last === undefined || last.startsWith('Complete')) return

    if (last === 'Ongoing') await writeState('PrepareAbort')
    const marker = last === 'PrepareCommit' ? 'commit' : 'abort'
    for (const at of partitions)
      await append(at, { key: null, value: null, transaction: { producerId: PRODUCER_ID, marker } })
    await writeState(marker === 'commit' ? 'CompleteCommit' : 'CompleteAbort')
  }

  return {
    begin: async (records) => {
      await complete()
      partitions = records
      await writeState('Ongoing')
      for (const record of records) await append(record, { ...record, transaction: { producerId: PRODUCER_ID } })
    },
    end: async (outcome) => {
      await writeState(outcome === 'commit' ? 'PrepareCommit' : 'PrepareAbort')
      await complete().catch(() => {})
    },
    close: () => complete().catch(() => {}),
  }
}
