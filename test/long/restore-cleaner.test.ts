// A compacted topic comes back with the values that tombstones had erased. Kafka's cleaner must remove them again.
// Once it has, the topic has gaps, and its next recovery gives it new offsets.
import { execFileSync } from 'node:child_process'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, expect, it } from 'vitest'
import type { KafkaRecord } from '../../src/ports/kafka.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { createSandbox, type LabClients, openLabClients, startCustomLab } from '../real/harness.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'

const SEGMENT_MS = 60_000
const COMPACT = { 'cleanup.policy': 'compact', 'segment.ms': String(SEGMENT_MS), 'min.compaction.lag.ms': '2000' }
const TOPICS = {
  plain: COMPACT,
  stamped: { ...COMPACT, 'message.timestamp.type': 'LogAppendTime' },
  // Its first record has the offset 5, so the restore writes filler.
  trimmed: { ...COMPACT, 'cleanup.policy': 'compact,delete' },
  defaults: { 'cleanup.policy': 'compact' },
}
const NAMES = Object.keys(TOPICS)
const WAIT = { timeout: 25_000, interval: 500 }

const sandbox = createSandbox()
let clients: LabClients
let ending = ''

const kdr = (...args: readonly string[]) =>
  sandbox.kdr([
    ...args,
    '--bootstrap',
    clients.endpoints[0] ?? '',
    '--store',
    path.join(sandbox.home, 'store'),
    '--timeout',
    '60s',
  ])
const send = (topic: string, key: string, value: string | null) =>
  clients.kafka.append(
    { topic, partition: 0 },
    [{ key: Buffer.from(key), value: value === null ? null : Buffer.from(value) }],
    NO_ABORT,
  )
const hasSecret = async (topic: string): Promise<boolean> => {
  const [at, limits] = [
    { topic, partition: 0 },
    { maxBytes: 1 << 20, maxWait: 0 },
  ]
  const { records } = await clients.kafka.fetch(at, topic === 'trimmed' ? 5n : 0n, limits, NO_ABORT)
  expect(records.length).toBeGreaterThan(0)
  return records.some(({ value }) => String(value) === 'secret')
}

beforeAll(async () => {
  await startCustomLab(sandbox, 'cleaner', { kafka: '4', isSingleBroker: true })
  clients = openLabClients(sandbox, 'cleaner')
  const { kafka } = clients
  await kafka.alterConfigs({ type: 'broker', name: '' }, { 'log.cleaner.backoff.ms': '500' }, NO_ABORT)
  const topics = Object.entries(TOPICS).map(([name, configs]) => ({
    name,
    partitions: 1,
    replicationFactor: 1,
    configs,
  }))
  await kafka.createTopics(topics, NO_ABORT)
  for (let at = 0; at < 5; at += 1) await send('trimmed', 'early', 'gone')
  await kafka.deleteRecords([{ topic: 'trimmed', partition: 0, before: 5n }], NO_ABORT)
  for (const topic of NAMES) await send(topic, 'alice', 'secret')
  const due = sleep(SEGMENT_MS)
  expectExit(await kdr('backup', 'create'), 0)
  for (const topic of NAMES) await send(topic, 'alice', null)
  expectExit(await kdr('backup', 'create', '--incremental'), 0)
  await kafka.deleteTopics(NAMES, NO_ABORT)
  await due
  ending = flattenOutput(
    expectExit(await kdr('backup', 'restore', 'latest', 'all', '--non-interactive', '--allow', 'change'), 0),
  )
}, 400_000)
afterAll(async () => {
  await clients?.close()
  await sandbox.clear()
})

// The records are older than segment.ms, and the restore is not.
it.each(['trimmed', 'plain', 'stamped'])('removes the value from %s after the next write', async (topic) => {
  expect(await hasSecret(topic)).toBe(true)
  await send(topic, 'bob', 'new')
  await expect.poll(() => hasSecret(topic), WAIT).toBe(false)
})

it("removes it at once with the manual's settings", async () => {
  await send('defaults', 'bob', 'new')
  await sleep(3000)
  expect(await hasSecret('defaults')).toBe(true)
  const settings = { 'max.compaction.lag.ms': '1000', 'min.compaction.lag.ms': '0' }
  await clients.kafka.alterConfigs({ type: 'topic', name: 'defaults' }, settings, NO_ABORT)
  await sleep(1000)
  const tombstone = ['-b', clients.endpoints[0] ?? '', '-P', '-Z', '-K:', '-t', 'defaults', '-p', '0']
  execFileSync('kcat', tombstone, { input: 'unused-key:\n' })
  await expect.poll(() => hasSecret('defaults'), WAIT).toBe(false)
})

it('names the topics in the ending', () => {
  expect(ending).toContain('until Kafka compacts them (topics defaults, plain, stamped, trimmed)')
})

it('translates positions on another machine, after the recovery of a topic with gaps', async () => {
  const topic = 'defaults'
  const read = async (from: bigint): Promise<readonly KafkaRecord[]> => {
    const limits = { maxBytes: 1 << 20, maxWait: 0 }
    const { records, next } = await clients.kafka.fetch({ topic, partition: 0 }, from, limits, NO_ABORT)
    return next === from ? [] : [...records, ...(await read(next))]
  }
  await send(topic, 'bob', 'newer')
  await sleep(1500)
  await send(topic, 'carol', 'last')
  await expect.poll(async () => (await read(0n)).map(({ offset }) => offset), WAIT).toEqual([1n, 3n, 4n, 5n])
  expectExit(await kdr('backup', 'create'), 0)
  await clients.kafka.deleteTopics([topic], NO_ABORT)
  await clients.kafka.createTopics([{ name: topic, partitions: 1, replicationFactor: 1, configs: {} }], NO_ABORT)
  await send(topic, 'appended', 'later')
  const grants = ['--non-interactive', '--allow', 'change,delete', '--confirm', clients.endpoints[0] ?? '']
  const recovered = flattenOutput(expectExit(await kdr('recover', 'topic', topic, ...grants), 0))
  const [printed = ''] = /runs translate \S+ --store \S+/.exec(recovered) ?? []

  const other = createSandbox()
  const args = [...printed.split(' '), '--from-file', '-', '-o', 'csv']
  const input = [0, 2, 3, 5, 6, 9].map((offset) => `${topic},0,${offset}\n`).join('')
  const { out } = expectExit(await other.kdr(args, { input }).finally(other.clear), 0)
  const next = out
    .trimEnd()
    .split('\n')
    .map(async (line) => String((await read(BigInt(line.split(',')[2] ?? '')))[0]?.key))
  expect(await Promise.all(next)).toEqual(['alice', 'unused-key', 'unused-key', 'carol', 'appended', 'appended'])
})
