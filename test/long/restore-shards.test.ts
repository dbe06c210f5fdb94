// Several kdr load one restore into real brokers. One of them is killed half-way and started again: each record is there once, in order.
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type ProcessLab, startProcessLab, stopProcessLab } from '../real/harness.ts'
import { openTestProducer } from '../real/test-producer.ts'

const NAME = 'loaded'
const OF = 3
const TOPICS = Array.from({ length: 9 }, (_, at) => `orders-${at}`)
let lab: ProcessLab
let flags: readonly string[]

beforeAll(async () => {
  lab = await startProcessLab(NAME, '4')
  flags = ['--cluster', NAME, '--store', path.join(lab.sandbox.home, 'backups')]
  const made = await openTestProducer(lab.clients.kafka)
  for (const topic of TOPICS) {
    await made.createTopic(topic)
    await made.writeBulk(topic, 3_000_000)
  }
})
afterAll(() => stopProcessLab(lab))

const kdr = (args: readonly string[], options: Parameters<ProcessLab['sandbox']['kdr']>[1] = {}) => lab.sandbox.kdr([...args, ...flags], options)
const restore = (shard: number, options: Parameters<ProcessLab['sandbox']['kdr']>[1] = {}) =>
  kdr(
    [
      ...['backup', 'restore', 'latest', 'all', '--topic', 'orders-*', '--topic-prefix', 'again.', '--shard', `${shard}/${OF}`],
      ...['--rate', '2MB', '--non-interactive', '--allow', 'change', '--output', 'ndjson'],
    ],
    options,
  )

it('loads every record once, in order', async () => {
  const backup = await kdr(['backup', 'create'])
  expect(backup.code, backup.err).toBe(0)
  const others = Promise.all([restore(1), restore(3)])
  const killed = await restore(2, {
    // With its first records stored, and most of them not.
    started: (child) => child.stdout?.on('data', (text) => /"done":[1-9]/.test(String(text)) && child.kill('SIGKILL')),
  })
  expect(killed.signal, killed.out + killed.err).toBe('SIGKILL')
  const again = await restore(2)
  expect(again.code, again.out + again.err).toBe(0)
  expect(JSON.parse(again.out.trim().split('\n').at(-1) ?? '')).toMatchObject({ schema: 'kdr/restore-shard/1', shard: 2, of: OF, partitions: 3 })
  for (const { code, out, err } of await others) expect(code, out + err).toBe(0)
  const made = await openTestProducer(lab.clients.kafka)
  for (const topic of TOPICS) expect(await made.readValues(`again.${topic}`)).toEqual(await made.readValues(topic))
})
