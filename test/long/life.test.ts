// Random lives on one real broker, restored to random moments: see test/life. kafkajs and kcat read the result.
import { execFile } from 'node:child_process'
import { isDeepStrictEqual, promisify } from 'node:util'
// biome-ignore lint/correctness/noUnresolvedImports: Node gives a CommonJS package a default export, its types do not
import kafkajs from 'kafkajs'
import { expect, it, onTestFinished } from 'vitest'
import type { RestoredTopic } from '../life/ledger.ts'
import { chooseLifeSeeds, LIFE_GROUP, type LifeCluster, playLife } from '../life/life.ts'
import { startLosableNode } from '../real/live-clients/losable-node.ts'
import { waitUntil } from '../real/waiting.ts'

/** Only the life deletes records, so that its ledger knows of every deletion. */
const SETTINGS = [
  'log.initial.task.delay.ms=86400000',
  'log.cleaner.enable=false',
  'auto.create.topics.enable=false',
  'log.index.size.max.bytes=4096',
  'broker.session.timeout.ms=60000',
]

const openCluster = async (): Promise<LifeCluster> => {
  const { ports, write, endpoints } = (await startLosableNode(SETTINGS)).clients
  const admin = new kafkajs.Kafka({
    brokers: [...endpoints],
    connectionTimeout: 30_000,
    logLevel: kafkajs.logLevel.NOTHING,
  }).admin()
  await admin.connect()
  onTestFinished(() => admin.disconnect())
  const kcat = async (...args: readonly string[]) =>
    (await promisify(execFile)('kcat', ['-b', endpoints.join(), '-m', '30', ...args])).stdout
  const countPartitions = async (): Promise<ReadonlyMap<string, number>> => {
    const topics: { topic: string; partitions: unknown[] }[] = JSON.parse(await kcat('-L', '-J')).topics
    return new Map(
      topics.flatMap(({ topic, partitions }) => (topic.startsWith('__') ? [] : [[topic, partitions.length]])),
    )
  }
  const readSettings = async (name: string) => {
    const { resources } = await admin.describeConfigs({
      resources: [{ type: kafkajs.ConfigResourceTypes.TOPIC, name }],
      includeSynonyms: false,
    })
    const own = resources[0]!.configEntries.filter(
      ({ configSource }) => configSource === kafkajs.ConfigSource.TOPIC_CONFIG,
    )
    return Object.fromEntries(own.map(({ configName, configValue }) => [configName, configValue]))
  }
  const readLogs = async (name: string, length: number) => {
    const text = await kcat('-C', '-t', name, '-e', '-q', '-X', 'fetch.wait.max.ms=5', '-f', '%p %o %s\n')
    const rows = text.split('\n').map((line) => line.split(' '))
    return Array.from({ length }, (_, at) =>
      rows.flatMap(([partition, offset, value = '']) =>
        partition === String(at) ? { offset: Number(offset), value } : [],
      ),
    )
  }
  return {
    ports,
    write,
    endpoints,
    addPartitions: async (topic, count) =>
      void (await admin.createPartitions({ topicPartitions: [{ topic, count }], timeout: 60_000 })),
    awaitTopic: (name, topic) =>
      waitUntil(`the broker shows the change of ${name}`, async () => {
        if ((await countPartitions()).get(name) !== topic?.logs.length) return false
        if (topic === undefined) return true
        // A new partition is listed before its leader serves it.
        await kcat('-Q', ...topic.logs.flatMap((_, at) => ['-t', `${name}:${at}:-1`]))
        return isDeepStrictEqual(await readSettings(name), topic.settings)
      }),
    read: async () => {
      const [committed, topics] = [await admin.fetchOffsets({ groupId: LIFE_GROUP }), new Map<string, RestoredTopic>()]
      for (const [name, count] of await countPartitions()) {
        const offset = committed.find(({ topic }) => topic === name)?.partitions[0]?.offset
        topics.set(name, {
          settings: await readSettings(name),
          logs: await readLogs(name, count),
          position: offset === undefined ? null : Number(offset),
        })
      }
      return topics
    },
    deleteAll: async () => {
      await admin.deleteTopics({ topics: [...(await countPartitions()).keys()], timeout: 60_000 })
      await waitUntil(
        'the topics and their offsets are gone',
        async () => (await countPartitions()).size + (await admin.fetchOffsets({ groupId: LIFE_GROUP })).length === 0,
      )
    },
  }
}

it('restores each life as it was at random moments', { timeout: 3_600_000 }, async () => {
  const cluster = await openCluster()
  for (const seed of chooseLifeSeeds(20)) {
    const { problems, diary } = await playLife(cluster, seed)
    process.stderr.write(`life ${seed}: ${problems.join('; ') || 'right'}\n`)
    expect.soft(problems, `seed ${seed}\n${diary}`).toEqual([])
  }
})
