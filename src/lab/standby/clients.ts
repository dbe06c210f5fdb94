// The applications of a failover drill. They are kafkajs's own producers and consumers, so they share no code with the
// steps that the drill judges.
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
// biome-ignore lint/correctness/noUnresolvedImports: Node gives a CommonJS package a default export, its types do not
import kafkajs, { type Consumer, type Kafka, type Producer, type ProducerBatch } from 'kafkajs'
import { loadKafkajs } from '../../adapters/kafka/connection/kafkajs.ts'
import { createSocketFactory } from '../../adapters/kafka/connection/socket.ts'
import { systemClock } from '../../adapters/system/clock.ts'
import { errorMessage, KdrError } from '../../errors.ts'
import { LAB_LOGIN } from '../../model/lab.ts'
import { formatPartition } from '../../model/partitions.ts'
import type { DrillClients, DrillConsumer, DrillMessage } from '../../ports/drill-clients.ts'
import { KIB, seconds } from '../../units.ts'
import { dialDirectly, type LabKafkaAccess } from '../fault-targets.ts'

const COMMIT_INTERVAL_MS = seconds(1)
const RECONNECT_MS = 500
/** How long a consumer gets to commit and leave its group. */
const STOP_TIMEOUT_MS = seconds(20)
const NO_RETRIES = { retries: 0, restartOnFailure: async () => false }

const toBatch = (messages: readonly DrillMessage[]): ProducerBatch => ({
  acks: -1,
  topicMessages: [...Map.groupBy(messages, ({ topic }) => topic)].map(([topic, ofTopic]) => ({
    topic,
    messages: [...ofTopic],
  })),
})

/**
 * Creates the function that sends messages. After an error it uses a new producer, and a new transactional producer
 * ends the transaction that the old one left open.
 */
const createSender = (kafka: Kafka, transactional: boolean): DrillClients['send'] => {
  let producer: Producer | null = null
  const options = { allowAutoTopicCreation: false, createPartitioner: kafkajs.Partitioners.DefaultPartitioner }
  // An idempotent producer may repeat a request: the broker stores it once.
  const modeOptions = transactional
    ? { transactionalId: 'drill', transactionTimeout: seconds(20), maxInFlightRequests: 1, retry: { retries: 3 } }
    : { retry: NO_RETRIES }

  return async (messages, commitOrAbort) => {
    const isNew = producer === null
    const current = producer ?? kafka.producer({ ...options, ...modeOptions })
    producer = current
    try {
      if (isNew) await current.connect()
      if (commitOrAbort === undefined) return void (await current.sendBatch(toBatch(messages)))

      const transaction = await current.transaction()
      // Send to one partition at a time. Otherwise, if one broker failed, kafkajs would repeat the requests that other
      // brokers have not answered yet, with new sequence numbers, and so write duplicates.
      for (const part of Map.groupBy(messages, formatPartition).values())
        await transaction.sendBatch(toBatch(part)).catch(async (error: unknown) => {
          await transaction.abort().catch(() => {})
          throw error
        })
      await transaction[commitOrAbort]()
    } catch (cause) {
      producer = null
      void current.disconnect().catch(() => {})
      const code = /not authorized/i.test(errorMessage(cause)) ? 'write-denied' : 'write-failed'
      throw new KdrError(errorMessage(cause), { code, cause })
    }
  }
}

/**
 * Consumes and commits as one member of the group. Once `take` returns false for a record, the member stays before that
 * record in its partition. Resolves when the member has failed, or the signal is aborted.
 */
const runGroupMember = async (
  consumer: Consumer,
  topics: readonly string[],
  take: (message: DrillMessage) => boolean,
  signal: AbortSignal,
): Promise<void> => {
  const positions = new Map<string, { topic: string; partition: number; offset: string }>()
  const haltedPartitions = new Set<string>()
  let hasCrashed = false
  consumer.on(consumer.events.CRASH, () => {
    hasCrashed = true
  })

  await consumer.connect()
  await consumer.subscribe({ topics: [...topics], fromBeginning: true })
  await consumer.run({
    autoCommit: false,
    eachBatch: async ({ batch: { topic, partition, messages } }) => {
      const name = formatPartition({ topic, partition })
      for (const { key, value, offset } of messages) {
        if (signal.aborted || haltedPartitions.has(name)) return
        if (take({ topic, partition, key: String(key), value: String(value) }))
          positions.set(name, { topic, partition, offset: String(BigInt(offset) + 1n) })
        else haltedPartitions.add(name)
      }
    },
  })

  // Commit at every interval, and once more after the signal is aborted.
  for (let isLastCommit = false; !isLastCommit && !hasCrashed;) {
    await systemClock.sleep(COMMIT_INTERVAL_MS, signal).catch(() => {})
    isLastCommit = signal.aborted
    if (positions.size > 0) await consumer.commitOffsets([...positions.values()])
  }
}

/** Starts a consumer that runs until it is stopped. After any error, it joins the group again as a new member. */
const startConsumer = (
  kafka: Kafka,
  ...[groupId, topics, take]: Parameters<DrillClients['consume']>
): DrillConsumer => {
  const stopping = new AbortController()
  const { signal } = stopping
  const options = { groupId, allowAutoTopicCreation: false, minBytes: 64 * KIB, maxWaitTimeInMs: 500 }
  const running = (async () => {
    while (!signal.aborted) {
      const consumer = kafka.consumer({ ...options, sessionTimeout: seconds(20), retry: { ...NO_RETRIES, retries: 3 } })
      await runGroupMember(consumer, topics, take, signal).catch(() => {})
      await consumer.disconnect().catch(() => {})
      await systemClock.sleep(RECONNECT_MS, signal).catch(() => {})
    }
  })()
  return {
    stop: async () => {
      stopping.abort()
      const cancelTimeout = new AbortController()
      await Promise.race([running, systemClock.sleep(STOP_TIMEOUT_MS, cancelTimeout.signal)]).finally(() =>
        cancelTimeout.abort(),
      )
    },
  }
}

/** Opens the clients for one cluster. `bootstrap` lists the listeners at which applications log in. */
export const openDrillClients = ({ bootstrap, dial = dialDirectly }: LabKafkaAccess): DrillClients => {
  // Loading kafkajs this way also stops the timer that it otherwise keeps running for every idle connection.
  loadKafkajs()

  const sockets = new Set<Duplex>()
  let isClosed = false
  /**
   * Tracks new sockets, so that `close` can destroy them. One that kafkajs opens after `close` is destroyed at once.
   */
  const trackSockets = (streams: readonly Duplex[]) => {
    for (const stream of streams) {
      sockets.add(stream.once('close', () => sockets.delete(stream)))
      if (isClosed) queueMicrotask(() => stream.destroy(new Error('closed')))
    }
  }

  const connect = createSocketFactory(dial, null, trackSockets)
  const kafka = new kafkajs.Kafka({
    clientId: 'kdr-drill',
    brokers: [...bootstrap],
    sasl: { mechanism: 'plain', ...LAB_LOGIN },
    socketFactory: (options) => connect(options) as Socket,
    connectionTimeout: seconds(10),
    retry: { initialRetryTime: 100, maxRetryTime: seconds(1), retries: 2 },
    logLevel: kafkajs.logLevel.NOTHING,
  })
  const [sendPlain, sendTransaction] = [createSender(kafka, false), createSender(kafka, true)]
  return {
    send: (messages, commitOrAbort) =>
      commitOrAbort === undefined ? sendPlain(messages) : sendTransaction(messages, commitOrAbort),
    consume: (...args) => startConsumer(kafka, ...args),
    close: () => {
      isClosed = true
      for (const socket of sockets) socket.destroy(new Error('closed'))
    },
  }
}
