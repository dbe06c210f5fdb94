// The applications of an episode: a producer with acks=all for each partition, and a group that commits offsets.
import { readTopicRecords } from '../../src/drill/ledger.ts'
import { formatPartition } from '../../src/model/partitions.ts'
import type { TopicPartition } from '../../src/ports/kafka.ts'
import { type Instant, seconds } from '../../src/units.ts'
import type { ChaosCluster, ChaosTopic } from './cluster.ts'
import type { IncidentLedger } from './ledger.ts'

/** The value of a record, as a segment file has it. */
export const RECORD_ID_PATTERN = /<[\w.]+-\d+ \d+>/g

const THROTTLE = { key: 'follower.replication.throttled.rate', broker: { type: 'broker', name: '3' } } as const

const buildTopic = (name: string, partitions: number, replicas: number, configs = {}): ChaosTopic => ({
  name,
  assignments: Array.from({ length: partitions }, (_, first) =>
    Array.from({ length: replicas }, (__, next) => ((first + next) % 3) + 1),
  ),
  configs: { 'min.insync.replicas': String(replicas - 1), ...configs },
})

export type ChaosClients = Awaited<ReturnType<typeof startClients>>

/** `prefix` begins the names of topics and group: a lab serves many episodes. */
export const startClients = async (cluster: ChaosCluster, ledger: IncidentLedger, prefix: string) => {
  const { ports, write } = cluster
  const { clock } = ports
  const deadline = () => clock.deadline(seconds(60))
  const pairs = buildTopic(`${prefix}.pairs`, 3, 2)
  const topics = [
    buildTopic(`${prefix}.orders`, 3, 3),
    pairs,
    buildTopic(`${prefix}.rolls`, 1, 3, { 'segment.ms': '5000' }),
  ]
  await Promise.all(topics.map(cluster.createTopic))
  const partitions = topics.flatMap(({ name, assignments }) =>
    assignments.map((_, partition) => ({ topic: name, partition })),
  )
  const first = { topic: pairs.name, partition: 0 }
  const lastSuccess = new Map<string, Instant>()
  let [sent, isStopped, isThrottled] = [0, false, false]

  // After an error, the record may be stored or not. So the next try has a new id.
  const produce = async (at: TopicPartition, signal: AbortSignal, key: Buffer | null = null): Promise<void> => {
    sent += 1
    const id = `<${formatPartition(at)} ${sent}>`
    await write.kafka.append(at, [{ key, value: Buffer.from(id) }], signal)
    ledger.acknowledged.set(id, formatPartition(at))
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
    ...partitions.map((at) => repeat(formatPartition(at), (signal) => produce(at, signal))),
    repeat('the group', (signal) =>
      write.restore.commitOffsets(prefix, [{ ...first, offset: 0n, leaderEpoch: -1, metadata: null }], signal),
    ),
  ]

  return {
    listSilent: (since: Instant): readonly string[] =>
      [...lastSuccess].flatMap(([name, at]) => (at < since ? name : [])),
    /** Moves a replica from broker 1 to 3, throttled to take about 20 s. */
    reassign: async (): Promise<void> => {
      for (let count = 0; count < 10; count += 1) await produce(first, deadline(), Buffer.alloc(600_000))
      isThrottled = true
      await write.kafka.alterConfigs(THROTTLE.broker, { [THROTTLE.key]: '250000' }, deadline())
      const throttled = { 'follower.replication.throttled.replicas': '0:3' }
      await write.kafka.alterConfigs({ type: 'topic', name: pairs.name }, throttled, deadline())
      const refused = await write.kafka.reassign([{ ...first, replicas: [3, 2] }], deadline())
      if (refused.size > 0) throw new Error(`no reassignment: ${[...refused.values()]}`)
    },
    stop: async (): Promise<void> => {
      isStopped = true
      await Promise.all(running)
    },
    readAll: async (): Promise<ReadonlySet<string>> => {
      const ids = new Set<string>()
      for (const { name, assignments } of topics)
        await readTopicRecords(ports, name, assignments.length, ({ value }) => ids.add(String(value)), deadline())
      return ids
    },
    remove: async (): Promise<void> => {
      if (isThrottled) await write.kafka.alterConfigs(THROTTLE.broker, { [THROTTLE.key]: null }, deadline())
      await write.restore.deleteTopics(
        topics.map(({ name }) => name),
        deadline(),
      )
    },
  }
}
