// The transactional producer of an episode on real brokers. It is that of kafkajs, so it shares no code with kdr.
// biome-ignore lint/correctness/noUnresolvedImports: Node gives a CommonJS package a default export, its types do not
import kafkajs, { type Producer, type Transaction } from 'kafkajs'
import { loadKafkajs } from '../../src/adapters/kafka/connection/kafkajs.ts'
import { seconds } from '../../src/units.ts'
import type { TransactionalProducer } from './cluster.ts'

const TIMEOUT_MS = seconds(10)

export const openRealTransactions = (brokers: readonly string[], transactionalId: string): TransactionalProducer => {
  // Stops the timer that kafkajs keeps busy for every idle connection.
  loadKafkajs()
  const kafka = new kafkajs.Kafka({
    brokers: [...brokers],
    connectionTimeout: seconds(3),
    requestTimeout: TIMEOUT_MS,
    retry: { initialRetryTime: 100, maxRetryTime: seconds(1), retries: 2 },
    logLevel: kafkajs.logLevel.NOTHING,
  })
  let producer: Producer | undefined
  let transaction: Transaction | undefined

  const connect = async (): Promise<Producer> => {
    producer = kafka.producer({
      transactionalId,
      transactionTimeout: TIMEOUT_MS,
      maxInFlightRequests: 1,
      allowAutoTopicCreation: false,
      createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
      retry: { retries: 4 },
    })
    await producer.connect()
    return producer
  }
  const close = async (): Promise<void> => {
    const old = producer
    producer = undefined
    await old?.disconnect().catch(() => {})
  }
  // A new producer with the same id makes the coordinator end the transaction that the old one left.
  const closeOnError = (work: () => Promise<unknown>): Promise<void> =>
    work().then(
      () => {},
      (error) => {
        void close()
        throw error
      },
    )

  return {
    begin: (records) =>
      closeOnError(async () => {
        transaction = await (producer ?? (await connect())).transaction()
        for (const { topic, ...message } of records)
          await transaction.send({ topic, messages: [message], acks: -1, timeout: seconds(5) })
      }),
    end: (outcome) => closeOnError(async () => transaction?.[outcome]()),
    close,
  }
}
