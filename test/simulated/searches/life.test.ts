// Random lives of a simulated cluster, restored to random moments: see test/life.

import { expect, it } from 'vitest'
import { reconcileCluster } from '../../../src/adapters/simulated/controller.ts'
import type { SimPartition } from '../../../src/adapters/simulated/state.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { sampleOrAll } from '../../helpers/repetitions.ts'
import { chooseLifeSeeds, LIFE_GROUP, type LifeCluster, playLife } from '../../life/life.ts'
import { openSimulation } from '../harness.ts'

const openCluster = (seed: number): LifeCluster => {
  const topics = [{ name: '__consumer_offsets', partitions: 1, replicationFactor: 1 }]
  const { state, ports, write, endpoints } = openSimulation({ seed, mode: 'kraft', brokers: 1, topics, groups: [] })
  const listTopics = () => [...state.topics.values()].filter(({ internal }) => !internal)
  const readLog = (partition: SimPartition) => {
    const { records, start } = state.getLog(partition.leader, partition)
    return records.slice(start).map(({ offset, value }) => ({ offset, value: String(value) }))
  }
  return {
    ports,
    write,
    endpoints,
    addPartitions: async (name, total) => {
      const { partitions } = state.topics.get(name)!
      while (partitions.length < total) partitions.push({ ...partitions[0]!, index: partitions.length })
      reconcileCluster(state)
    },
    awaitTopic: async () => {},
    read: async () => {
      const [group] = await ports.backup.groupOffsets([LIFE_GROUP], NO_ABORT)
      return new Map(
        listTopics().map(({ name, configs, partitions }) => {
          const committed = group?.offsets.find(({ topic }) => topic === name)
          const position = committed === undefined ? null : Number(committed.offset)
          return [name, { settings: Object.fromEntries(configs), logs: partitions.map(readLog), position }]
        }),
      )
    },
    deleteAll: () =>
      write.restore.deleteTopics(
        listTopics().map(({ name }) => name),
        NO_ABORT,
      ),
  }
}

const SAMPLE = 4
const SEEDS = chooseLifeSeeds(sampleOrAll(SAMPLE, 10))
const reachedKinds = new Set<string>()

it.each(SEEDS)('restores life %i as it was at random moments', async (seed) => {
  const { problems, reached, diary } = await playLife(openCluster(seed), seed)
  for (const [kind, isReached] of Object.entries(reached)) if (isReached) reachedKinds.add(kind)
  expect(problems, diary).toEqual([])
})

it.runIf(process.env['KDR_SEED'] === undefined && SEEDS.length >= SAMPLE)(
  'reaches merges, new chains and prunes',
  () => {
    expect([...reachedKinds].sort()).toEqual(['chain', 'merge', 'prune'])
  },
)
