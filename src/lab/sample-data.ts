// Writes sample data to a new lab, so that a drill has something to lose. Every lab gets records. One with a standby or
// with the `messy` profile, which imitates an old production cluster, also gets a consumer group.
import { KdrError } from '../errors.ts'
import { LAB_SAMPLE_TOPIC, type LabProfile } from '../model/lab.ts'
import { withLabKafka } from './fault-targets.ts'
import type { LabTask } from './kafka-runtime.ts'
import { capsMinIsrAtReplicas, type KafkaRelease } from './versions.ts'

interface SampleTopic {
  readonly name: string
  readonly partitions: number
  readonly replicas: number
}

const ORDERS_TOPIC: SampleTopic = { name: LAB_SAMPLE_TOPIC, partitions: 3, replicas: 3 }
/** A topic with one replica but min ISR 2, as old topics in production often have. */
const CLICKS_TOPIC: SampleTopic = { name: 'sample-clicks', partitions: 5, replicas: 1 }
const TOPICS_BY_PROFILE: Readonly<Record<LabProfile, readonly SampleTopic[]>> = {
  tidy: [ORDERS_TOPIC],
  messy: [{ ...ORDERS_TOPIC, partitions: 10 }, CLICKS_TOPIC],
}
const SAMPLE_GROUP = 'sample-billing'
const SAMPLE_RECORDS_PER_PARTITION = 100
const MIN_ISR = 2

const buildRecords = (topic: string, partition: number) =>
  Array.from({ length: SAMPLE_RECORDS_PER_PARTITION }, (_, at) => ({
    key: Buffer.from(`${partition}-${at}`),
    value: Buffer.from(JSON.stringify({ topic, partition, number: at })),
  }))

/** Creates the sample topics, and writes their records and offsets. Throws Kafka's own errors by name. */
export const writeLabSampleData = async (
  bootstrap: readonly string[],
  { profile, release }: { readonly profile: LabProfile; readonly release: KafkaRelease },
  { progress, signal, standby }: LabTask & { readonly standby?: unknown },
): Promise<void> => {
  const topics = TOPICS_BY_PROFILE[profile]
  const partitions = topics.flatMap(({ name, partitions: count }) =>
    Array.from({ length: count }, (_, partition) => ({ topic: name, partition })),
  )
  await withLabKafka({ bootstrap }, async (kafka) => {
    const newTopics = topics.map(({ name, partitions: count, replicas }) => ({
      name,
      partitions: count,
      replicationFactor: Math.min(replicas, bootstrap.length),
      configs: {},
    }))
    const [refused] = await kafka.createTopics(newTopics, signal)
    if (refused !== undefined)
      throw new KdrError(`topic ${refused[0]} was not created: ${refused[1]}`, { code: 'lab-not-filled' })

    for (const at of partitions) await kafka.append(at, buildRecords(at.topic, at.partition), signal)

    // The group has read half of each partition.
    const offsets = partitions.map((at) => ({
      ...at,
      offset: BigInt(SAMPLE_RECORDS_PER_PARTITION / 2),
      leaderEpoch: -1,
      metadata: '',
    }))
    if (profile === 'messy' || standby !== undefined) await kafka.commitOffsets(SAMPLE_GROUP, offsets, signal)

    for (const { name, replicas } of topics) {
      // Min ISR may exceed the number of replicas only if this Kafka caps it. Otherwise no producer could write.
      if (bootstrap.length < MIN_ISR || (replicas < MIN_ISR && !capsMinIsrAtReplicas(release))) continue
      await kafka.alterConfigs({ type: 'topic', name }, { 'min.insync.replicas': String(MIN_ISR) }, signal)
    }
    progress(
      `${partitions.length * SAMPLE_RECORDS_PER_PARTITION} records in ${topics.map(({ name }) => name).join(', ')}`,
    )
  })
}
