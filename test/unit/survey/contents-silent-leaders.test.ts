// kdr asks for the offsets of a large cluster in parts. A silent broker must not cost its time-out in each part.
import { describe, expect, it } from 'vitest'
import { planPartitionReads } from '../../../src/backup/create/end-offsets.ts'
import { type Known, known, unknown, unknownBecause } from '../../../src/model/known.ts'
import type { KafkaReader, TopicPartition } from '../../../src/ports/kafka.ts'
import type { TopicMetadata } from '../../../src/ports/kafka-backup.ts'
import { readClusterContents } from '../../../src/survey/contents.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { createSimulation } from '../../simulated/simulation.ts'

const SILENT = unknown<bigint>('broker 2 did not answer in time', 'ListOffsets from broker 2')
const leaderOf = (partition: number): number => partition % 4

/** Six parts. Broker 2 leads a quarter of each. */
const TOPICS: readonly TopicMetadata[] = Array.from({ length: 6 }, (_, at) => ({
  name: `topic-${at}`,
  id: null,
  internal: false,
  partitions: Array.from({ length: 5000 }, (__, partition) => ({
    partition,
    replicas: [0],
    leader: leaderOf(partition),
    leaderEpoch: 1,
  })),
}))

/** `trouble`: the answer of broker 2, by how often it was asked this question; null: the offset. */
const stage = (trouble: (at: TopicPartition, times: number) => Known<bigint> | null) => {
  const { ports } = createSimulation({ seed: 1, mode: 'kraft' })
  const asked: Record<string, number> = {}
  const offsets: KafkaReader['offsets'] = async ({ kind }, rows) => {
    if (rows.some(({ partition }) => leaderOf(partition) === 2)) asked[kind] = (asked[kind] ?? 0) + 1
    return rows.map(({ topic, partition }) => {
      const other = leaderOf(partition) === 2 ? trouble({ topic, partition }, asked[kind] ?? 0) : null
      return {
        topic,
        partition,
        leaderEpoch: null,
        offset: other ?? known(kind === 'log-start' ? 1n : BigInt(partition + 1), 'ListOffsets'),
      }
    })
  }
  const topics = async () => ({
    clusterId: null,
    brokers: [],
    topics: TOPICS,
    missing: [],
    complete: known(true as const, 'Metadata'),
  })
  return { asked, ports: { ...ports, kafka: { ...ports.kafka, offsets }, backup: { ...ports.backup, topics } } }
}

describe('reading the offsets of all partitions', () => {
  const extentsOf = async ({ ports }: ReturnType<typeof stage>) =>
    [...(await readClusterContents(ports, null, NO_ABORT, () => {})).topics.values()].flatMap(
      ({ partitions }) => partitions,
    )

  it('asks a broker that does not answer only once, and marks all its partitions as unknown', async () => {
    const staged = stage(() => SILENT)
    const extents = await extentsOf(staged)
    expect(staged.asked).toEqual({ 'log-start': 1, 'high-watermark': 1 })
    expect(extents.filter((extent) => !extent.known)).toHaveLength(7500)
    expect(extents.slice(-3)).toMatchObject([{ value: { end: 4998n } }, SILENT, { value: { end: 5000n } }])
  })

  it.each([
    ['answers with an error', unknown<bigint>('NOT_LEADER_OR_FOLLOWER', 'ListOffsets from broker 2')],
    ['no longer leads some partitions', unknownBecause('not-asked', 'the partition has no leader', 'Metadata')],
  ])('keeps asking a broker that %s', async (_, answer) => {
    const extents = await extentsOf(stage(({ topic }) => (topic === 'topic-0' ? answer : null)))
    expect(extents.filter((extent) => !extent.known)).toHaveLength(1250)
  })
})

describe('planning the partition reads of a backup', () => {
  it('asks an unresponsive broker once, and retries it three times after all other brokers have answered', async () => {
    const { ports, asked } = stage(() => SILENT)
    const plans = await planPartitionReads(ports, TOPICS, NO_ABORT)
    expect(asked).toEqual({ 'last-stable': 4, 'high-watermark': 4 })
    expect(plans.filter(({ problem }) => problem === 'broker 2 did not answer in time')).toHaveLength(7500)
    expect(plans.filter(({ problem }) => problem === null)).toHaveLength(22_500)
  })

  it('covers every partition if a busy broker misses every other request', async () => {
    const plans = await planPartitionReads(
      stage((_, times) => (times % 2 === 1 ? SILENT : null)).ports,
      TOPICS,
      NO_ABORT,
    )
    expect(plans.filter(({ problem }) => problem === null)).toHaveLength(30_000)
  })

  it('covers every partition, in order, if a broker answers only the third request', async () => {
    const plans = await planPartitionReads(stage((_, times) => (times < 3 ? SILENT : null)).ports, TOPICS, NO_ABORT)
    const right = plans.filter(
      ({ topic, partition, start, end }, at) =>
        topic === `topic-${Math.floor(at / 5000)}` &&
        partition === at % 5000 &&
        start === 1n &&
        end === BigInt(partition + 1),
    )
    expect(right).toHaveLength(30_000)
  })
})
