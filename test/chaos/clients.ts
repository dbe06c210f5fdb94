// The applications of an episode: a producer with acks=all for each partition, and a group that commits offsets. A plan
// may add a transactional producer, and one that deletes keys of a compacted topic.
import { readTopicRecords } from '../../src/drill/ledger.ts'
import { formatPartition, MIN_ISR_KEY } from '../../src/model/partitions.ts'
import type { TopicPartition } from '../../src/ports/kafka.ts'
import { type Instant, seconds } from '../../src/units.ts'
import { type ChaosCluster, type ChaosTopic, type TransactionalProducer, toNodeNumber } from './cluster.ts'
import { type IncidentLedger, toRecordId, toTombstoneId } from './ledger.ts'
import type { PlanStep } from './plan.ts'

/** Every third transaction is aborted. */
const TRANSACTIONS_PER_ABORT = 3
const COMPACTED_CONFIGS = { 'cleanup.policy': 'compact', 'segment.ms': '2000', 'min.cleanable.dirty.ratio': '0.01' }
const THROTTLE_KEY = 'follower.replication.throttled.rate'

const buildTopic = (name: string, partitions: number, replicas: number, configs = {}): ChaosTopic => ({
  name,
  assignments: Array.from({ length: partitions }, (_, first) =>
    Array.from({ length: replicas }, (__, next) => ((first + next) % 3) + 1),
  ),
  configs: { 'min.insync.replicas': String(replicas - 1), ...configs },
})

/** The topic that a `recopy` or a `raise` copies slowly. A raise begins with a single replica. */
const buildSlowTopic = (name: string, { action, args }: PlanStep): ChaosTopic => {
  const replicas = args
    .map(toNodeNumber)
    .toReversed()
    .slice(0, action === 'raise' ? 1 : 2)
  return { name, assignments: [replicas], configs: { [MIN_ISR_KEY]: String(replicas.length) } }
}

const listPartitions = ({ name, assignments }: ChaosTopic): readonly TopicPartition[] =>
  assignments.map((_, partition) => ({ topic: name, partition }))

export type ChaosClients = Awaited<ReturnType<typeof startClients>>

/** `prefix` begins the names of topics and group: a lab serves many episodes. */
export const startClients = async (
  cluster: ChaosCluster,
  ledger: IncidentLedger,
  prefix: string,
  steps: readonly PlanStep[],
) => {
  const { ports, write } = cluster
  const { clock } = ports
  const deadline = () => clock.deadline(seconds(60))
  const actions = steps.map(({ action }) => action)
  const slow = { topic: `${prefix}.slow`, partition: 0 }
  const pairs = buildTopic(`${prefix}.pairs`, 3, 2)
  const plain = [
    buildTopic(`${prefix}.orders`, 3, 3),
    pairs,
    buildTopic(`${prefix}.rolls`, 1, 3, { 'segment.ms': '5000' }),
    ...steps.flatMap((step) => (['recopy', 'raise'].includes(step.action) ? buildSlowTopic(slow.topic, step) : [])),
  ]
  const transactional = actions.includes('transact') ? [buildTopic(`${prefix}.payments`, 2, 3)] : []
  const compacted = actions.includes('compact') ? [buildTopic(`${prefix}.accounts`, 2, 3, COMPACTED_CONFIGS)] : []
  const topics = [...plain, ...transactional, ...compacted]
  await Promise.all(topics.map(cluster.createTopic))
  // A copy from broker 1 then replaces a log that is compacted further.
  if (compacted.length > 0) await cluster.hurryCleaners(['b2', 'b3'])
  const producer = transactional.length > 0 ? cluster.openTransactionalProducer(prefix) : null

  const first = { topic: pairs.name, partition: 0 }
  const lastSuccess = new Map<string, Instant>()
  let [sent, transactions, isStopped] = [0, 0, false]
  const throttled: string[] = []

  // After an error, the record may be stored or not. So the next try has a new id.
  const createId = (at: TopicPartition): string => {
    sent += 1
    return `<${formatPartition(at)} ${sent}>`
  }
  const produce = async (at: TopicPartition, signal: AbortSignal, key: Buffer | null = null): Promise<void> => {
    const id = createId(at)
    await write.kafka.append(at, [{ key, value: Buffer.from(id) }], signal)
    ledger.acknowledged.set(id, formatPartition(at))
  }

  /** Writes a key that stays and one that does not, and deletes the second key of the round before. */
  const createKeyWriter = (at: TopicPartition) => {
    let doomed: readonly string[] = []
    return async (signal: AbortSignal): Promise<void> => {
      const [written, deleted] = [[createId(at), createId(at)], doomed]
      doomed = written.slice(1)
      for (const id of deleted) ledger.acknowledged.delete(id)

      const values = written.map((id) => ({ key: Buffer.from(id), value: Buffer.from(id) }))
      const tombstones = deleted.map((id) => ({ key: Buffer.from(id), value: null }))
      await write.kafka.append(at, [...values, ...tombstones], signal)
      for (const id of [...written, ...deleted.map(toTombstoneId)]) ledger.acknowledged.set(id, formatPartition(at))
    }
  }

  /** Keeps the transaction open for a while, so that a fault often strikes within one. */
  const transact = async ({ begin, end }: TransactionalProducer): Promise<void> => {
    const records = transactional.flatMap(listPartitions).map((at) => ({ at, id: createId(at) }))
    for (const { id } of records) ledger.uncommitted.add(id)
    await begin(records.map(({ at, id }) => ({ ...at, key: null, value: Buffer.from(id) })))
    await clock.sleep(cluster.writeInterval)

    transactions += 1
    if (transactions % TRANSACTIONS_PER_ABORT === 0) return end('abort')
    for (const { id } of records) ledger.uncommitted.delete(id)
    await end('commit')
    for (const { at, id } of records) ledger.acknowledged.set(id, formatPartition(at))
  }

  const setRate = (broker: string, rate: string | null) =>
    write.kafka.alterConfigs({ type: 'broker', name: broker }, { [THROTTLE_KEY]: rate }, deadline())

  /** Writes 6 MB, and lets this broker copy them only at this rate. */
  const throttleCopy = async (at: TopicPartition, broker: number, bytesPerSecond: number): Promise<void> => {
    for (let count = 0; count < 10; count += 1) await produce(at, deadline(), Buffer.alloc(600_000))
    throttled.push(String(broker))
    await setRate(String(broker), String(bytesPerSecond))
    const replicas = { 'follower.replication.throttled.replicas': `${at.partition}:${broker}` }
    await write.kafka.alterConfigs({ type: 'topic', name: at.topic }, replicas, deadline())
  }

  const moveTo = async (at: TopicPartition, replicas: readonly number[]): Promise<void> => {
    ledger.reassigned.add(formatPartition(at))
    const refused = await write.kafka.reassign([{ ...at, replicas }], deadline())
    if (refused.size > 0) throw new Error(`no reassignment: ${[...refused.values()]}`)
  }

  const repeat = async (name: string, request: (signal: AbortSignal) => Promise<void>): Promise<void> => {
    lastSuccess.set(name, 0)
    while (!isStopped) {
      const at = clock.now()
      await request(clock.deadline(seconds(5))).then(
        () => lastSuccess.set(name, at),
        () => clock.sleep(seconds(1)),
      )
      await clock.sleep(cluster.writeInterval)
    }
  }
  const running = [
    ...plain.flatMap(listPartitions).map((at) => repeat(formatPartition(at), (signal) => produce(at, signal))),
    ...compacted.flatMap(listPartitions).map((at) => repeat(formatPartition(at), createKeyWriter(at))),
    producer && repeat('the transactional producer', () => transact(producer)).finally(() => producer.close()),
    repeat('the group', (signal) =>
      write.restore.commitOffsets(prefix, [{ ...first, offset: 0n, leaderEpoch: -1, metadata: null }], signal),
    ),
  ]

  return {
    topics: topics.map(({ name }) => name),
    listSilent: (since: Instant): readonly string[] =>
      [...lastSuccess].flatMap(([name, at]) => (at < since ? name : [])),
    /** Moves a replica from broker 1 to 3, throttled to take about 20 s. */
    reassign: async (): Promise<void> => {
      await throttleCopy(first, 3, 250_000)
      await moveTo(first, [3, 2])
    },
    slowPartition: formatPartition(slow),
    /** A copy of the slow topic to this broker then takes minutes. */
    slowDownCopy: (broker: number) => throttleCopy(slow, broker, 20_000),
    /** Gives the slow topic a second replica, and demands both for a write. */
    raiseReplicas: async (replicas: readonly number[]): Promise<void> => {
      await moveTo(slow, replicas)
      await write.kafka.alterConfigs({ type: 'topic', name: slow.topic }, { [MIN_ISR_KEY]: '2' }, deadline())
    },
    stop: async (): Promise<void> => {
      isStopped = true
      await Promise.all(running)
    },
    readAll: async (): Promise<ReadonlySet<string>> => {
      const ids = new Set<string>()
      // Like a new consumer, begin at the log start.
      const fetch: typeof ports.kafka.fetch = async (at, offset, ...rest) => {
        const [start] = offset > 0n ? [] : await ports.kafka.offsets({ kind: 'log-start' }, [at], deadline())
        return ports.kafka.fetch(at, start?.offset.known ? start.offset.value : offset, ...rest)
      }
      for (const { name, assignments } of topics)
        await readTopicRecords(
          { clock, kafka: { ...ports.kafka, fetch } },
          name,
          assignments.length,
          (record) => ids.add(toRecordId(record) ?? ''),
          deadline(),
        )
      return ids
    },
    remove: async (): Promise<void> => {
      for (const broker of throttled) await setRate(broker, null)
      await write.restore.deleteTopics(
        topics.map(({ name }) => name),
        deadline(),
      )
    },
  }
}
