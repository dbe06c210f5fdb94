// Several kdr back up one cluster, and restore it. One of them is killed half-way, and its shard is read again: nothing
// is lost or doubled.
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type ProcessLab, startCombinedLab, stopProcessLab } from './harness.ts'
import { expectExit, RESTORE_GRANTS } from './kdr-run.ts'
import { openTestProducer } from './test-producer.ts'

const NAME = 'sharded'
const OF = 3
const TOPICS = Array.from({ length: 8 }, (_, at) => `orders-${at}`)
let lab: ProcessLab
let flags: readonly string[]

beforeAll(async () => {
  lab = await startCombinedLab(NAME)
  flags = ['--store', path.join(lab.sandbox.home, 'backups')]
  const made = await openTestProducer(lab.clients.kafka)
  for (const topic of TOPICS) {
    await made.createTopic(topic)
    await made.writeBulk(topic, 8_000_000)
  }
})
afterAll(() => stopProcessLab(lab))

const kdr = (args: readonly string[], options: Parameters<ProcessLab['sandbox']['kdr']>[1] = {}) =>
  lab.sandbox.kdr([...args, ...flags], options)
const shard = (number: number, ...more: readonly string[]) =>
  kdr(['backup', 'create', '--cluster', NAME, '--shard', `${number}/${OF}`, ...more])

it("combines three shards into one backup that has every record once, although one shard's worker is killed and run again", async () => {
  const others = Promise.all([shard(1, '--output', 'json'), shard(3)])
  // As soon as it reads.
  const killed = await kdr(['backup', 'create', '--cluster', NAME, '--shard', `2/${OF}`, '--output', 'ndjson'], {
    started: (child) =>
      child.stdout?.on('data', (text) => String(text).includes('backup.progress') && child.kill('SIGKILL')),
  })
  expectExit(killed, 'SIGKILL')
  const [first, third] = await others
  for (const result of [first, third]) expectExit(result, 0)
  const { name } = JSON.parse(first.out) as { readonly name: string }

  const early = await kdr(['backup', 'seal', name])
  expectExit(early, 5)
  expect(early.err).toContain('shard 2 of 3 is missing')
  const again = await shard(2, '--of', name)
  expectExit(again, 0)

  const sealed = await kdr(['backup', 'seal', name, '--output', 'json'])
  expectExit(sealed, 0)
  expect(JSON.parse(sealed.out)).toMatchObject({ name, status: 'complete', gaps: [] })
  const verified = await kdr(['backup', 'verify', name, '--level', 'record'])
  expectExit(verified, 0)
  const restore = (number: number) =>
    kdr([
      ...[
        'backup',
        'restore',
        name,
        'all',
        '--cluster',
        NAME,
        '--shard',
        `${number}/2`,
        '--topic',
        'orders-*',
        '--topic-prefix',
        'again.',
      ],
      ...RESTORE_GRANTS,
    ])
  for (const result of await Promise.all([restore(1), restore(2)])) expectExit(result, 0)
  const made = await openTestProducer(lab.clients.kafka)
  for (const topic of TOPICS) expect(await made.count(`again.${topic}`)).toBe(await made.count(topic))
})
