// Real brokers whose logs begin at different offsets. kdr repairs a replica whose oldest segments were removed by hand,
// and leaves the differences of retention, compaction and kafka-delete-records alone.
import { appendFileSync, existsSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { killNodeProcess, startNodeProcess } from '../../src/adapters/process/control.ts'
import { type ProcessNode, readProcessState } from '../../src/adapters/process/state-file.ts'
import { getLabStateFile } from '../../src/lab/labs.ts'
import { KEPT_FILES_DIR } from '../../src/model/damaged-files/formats.ts'
import { MIB, minutes } from '../../src/units.ts'
import { areAllInSync, getSandboxLabs, type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import {
  expectExit,
  expectRecovered,
  flattenOutput,
  grantRecovery,
  listIntentKeys,
  parseEvents,
} from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const TIMEOUT_MS = minutes(4)
/** Kafka 4 allows no smaller segment. */
const SEGMENT = { 'segment.bytes': `${MIB}` }
const ORDINARY_TOPICS = {
  'by-time': { 'segment.ms': '1000', 'retention.ms': '3000' },
  'by-size': { ...SEGMENT, 'retention.bytes': `${MIB}` },
  compacted: { 'segment.ms': '1000', 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0.01' },
  deleted: { 'segment.ms': '1000' },
}
const ORDINARY = Object.keys(ORDINARY_TOPICS)

describe.each(['3.5', '4'])('logs that begin at different offsets, on Kafka %s', (kafka) => {
  const name = `starts${kafka.replace('.', '')}`
  let lab: ProcessLab
  let isWriting = true
  let producer: Promise<void> | undefined

  const findNode = (broker: number) =>
    readProcessState(getLabStateFile(join(getSandboxLabs(lab.sandbox), name))).nodes.find(
      (node) => node.name === `kafka${broker}`,
    ) as ProcessNode
  const locate = (broker: number, folder: string) => join(findNode(broker).dataDirs[0] ?? '', folder)
  const kill = (broker: number) => killNodeProcess(findNode(broker), newDeadline())
  const append = (topic: string, bytes: number) =>
    lab.clients.kafka.append(
      { topic, partition: 0 },
      [{ key: Buffer.from('k'), value: Buffer.alloc(bytes) }],
      newDeadline(),
    )
  const readStart = async (topic: string, broker: number): Promise<number> => {
    const [answer] = await lab.clients.kafka.offsets(
      { kind: 'local-start', broker },
      [{ topic, partition: 0 }],
      newDeadline(),
    )
    return answer?.offset.known ? Number(answer.offset.value) : Number.NaN
  }
  const waitForUnregistered = (broker: number) =>
    waitUntil(
      'its session ends',
      async () => (await lab.clients.kafka.metadata(newDeadline())).brokers.every(({ id }) => id !== broker),
      TIMEOUT_MS,
    )
  const recover = (...words: readonly string[]) =>
    lab.sandbox.kdr(['recover', ...words, '--cluster', name, ...grantRecovery(name), '--output', 'ndjson'])

  /** Creates topics of one partition that broker 1 leads, while broker 2 is the preferred leader. */
  const createTopics = async (all: Readonly<Record<string, Readonly<Record<string, string>>>>) => {
    const { kafka: client, rows } = lab.clients
    const topics = Object.entries(all).map(([topic, configs]) => ({
      name: topic,
      partitions: 1,
      replicationFactor: 3,
      configs,
    }))
    await client.createTopics(topics, newDeadline())
    const partitions = topics.map((topic) => ({ topic: topic.name, partition: 0 }))
    const assign = (replicas: readonly number[]) =>
      client.reassign(
        partitions.map((at) => ({ ...at, replicas })),
        newDeadline(),
      )
    await waitUntil('broker 1 leads', async () => {
      await assign([1, 2, 3])
      await client.electLeaders('preferred', partitions, newDeadline())
      return (await rows()).filter(({ topic, leader }) => topic in all && leader === 1).length === topics.length
    })
    await waitUntil('broker 2 is preferred', async () => (await assign([2, 1, 3])).size === 0)
  }

  /** Creates a topic with four records, each in its own segment. */
  const fillTopic = async (topic: string) => {
    await createTopics({ [topic]: SEGMENT })
    for (let count = 0; count < 4; count += 1)
      await waitUntil('it takes a record', async () => (await append(topic, 600_000)) >= 0n)
  }
  const removeOldSegments = (broker: number, topic: string) => {
    for (const file of readdirSync(locate(broker, `${topic}-0`)))
      if (Number.parseInt(file, 10) < 3) rmSync(locate(broker, `${topic}-0/${file}`))
  }
  const readStarts = (topic: string) => Promise.all([1, 2, 3].map((broker) => readStart(topic, broker)))
  const start = async (broker: number) => {
    await startNodeProcess(findNode(broker), { name: `kafka${broker}`, uid: null }, newDeadline())
    const isBack = async () =>
      (await lab.clients.kafka.metadata(newDeadline())).brokers.length === 3 && areAllInSync(await lab.clients.rows())
    await waitUntil(`broker ${broker} is back`, isBack, TIMEOUT_MS)
  }

  beforeAll(async () => {
    lab = await startProcessLab(name, kafka)
    // Broker 2 deletes and compacts much sooner than the others.
    appendFileSync(findNode(2).file, 'log.retention.check.interval.ms=1000\nlog.cleaner.backoff.ms=500\n')
    await kill(2)
    await waitForUnregistered(2)
    await start(2)
  })
  afterAll(async () => {
    isWriting = false
    await producer
    await stopProcessLab(lab)
  })

  it('restarts a killed broker without a copy or a further question, with retention, compaction and a producer', async () => {
    await createTopics(ORDINARY_TOPICS)
    producer = (async () => {
      while (isWriting) {
        await Promise.allSettled(ORDINARY.map((topic) => append(topic, topic === 'by-size' ? 200_000 : 100)))
        await lab.clients.ports.clock.sleep(300)
      }
    })()
    await waitUntil('there are records to delete', async () => (await append('deleted', 100)) > 10n)
    await lab.clients.kafka.deleteRecords([{ topic: 'deleted', partition: 0, before: 10n }], newDeadline())
    for (const topic of ['by-time', 'by-size'])
      await waitUntil(
        `${topic} begins later on broker 2`,
        async () => (await readStart(topic, 2)) > (await readStart(topic, 1)),
        TIMEOUT_MS,
      )

    await kill(2)
    await waitForUnregistered(2)
    const events = expectRecovered(await recover('single-broker'))
    expect(listIntentKeys(events)).toEqual(['start-broker', 'canary', 'elect-preferred'])
    expect(JSON.stringify(events)).not.toMatch(/lacks the oldest|were removed|not checked: kdr|NOT ELECTED/)
    expect(existsSync(locate(2, KEPT_FILES_DIR))).toBe(false)
    const leaders = (await lab.clients.rows())
      .filter(({ topic }) => ORDINARY.includes(topic))
      .map(({ leader }) => leader)
    expect(leaders).toEqual(ORDINARY.map(() => 2))
  })

  it('repairs a broker that was restarted without its oldest segments, and elects it only afterwards', async () => {
    await fillTopic('restarted')
    await kill(2)
    await waitForUnregistered(2)
    removeOldSegments(2, 'restarted')
    await start(2)

    const diagnosed = await lab.sandbox.kdr(['diagnose', '--check', '--cluster', name])
    expect(diagnosed.code).toBe(1)
    expect(flattenOutput(diagnosed)).toMatch(
      /at-risk.*broker 2 lacks the oldest 3 records of restarted-0.*single-broker --broker 2/,
    )
    const events = parseEvents(expectExit(await recover(), 0))
    expect(events.filter(({ type }) => type === 'run.finished')).toMatchObject([
      { outcome: 'recovered', rpoRecords: 0 },
    ])
    expect(events.at(-1)).toMatchObject({ diagnosis: { verdict: 'healthy' } })
    expect(await readStarts('restarted')).toEqual([0, 0, 0])
  })

  it('keeps every record if the oldest segments were removed from the last leader after all brokers died', async () => {
    await fillTopic('kept')
    await Promise.all([2, 3].map(kill))
    await waitForUnregistered(3)
    await kill(1)
    removeOldSegments(1, 'kept')

    const keys = listIntentKeys(expectRecovered(await recover('multi-broker')))
    expect(keys.filter((key) => /^(move-files-aside|copy-replicas)/.test(key))).toHaveLength(1)
    expect(await readStarts('kept')).toEqual([0, 0, 0])
  })
})
