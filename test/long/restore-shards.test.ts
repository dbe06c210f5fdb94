// Several kdr load one restore into real brokers. Each record is there once, in order, also if one of them is killed
// half-way or the chain lacks an archive.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type ProcessLab, startCombinedLab, stopProcessLab } from '../real/harness.ts'
import { expectExit, RESTORE_GRANTS } from '../real/kdr-run.ts'
import { openTestProducer } from '../real/test-producer.ts'

const NAME = 'loaded'
const SHARD_COUNT = 3
const TOPICS = Array.from({ length: 9 }, (_, at) => `orders-${at}`)
let lab: ProcessLab
let flags: readonly string[]

beforeAll(async () => {
  lab = await startCombinedLab(NAME)
  flags = ['--cluster', NAME, '--store', path.join(lab.sandbox.home, 'backups')]
  const made = await openTestProducer(lab.clients.kafka)
  for (const topic of TOPICS) {
    await made.createTopic(topic)
    await made.writeBulk(topic, 3_000_000)
  }
})
afterAll(() => stopProcessLab(lab))

const kdr = (args: readonly string[], options: Parameters<ProcessLab['sandbox']['kdr']>[1] = {}) =>
  lab.sandbox.kdr([...args, ...flags], options)
const restore = (shard: number, options: Parameters<ProcessLab['sandbox']['kdr']>[1] = {}) =>
  kdr(
    [
      ...[
        'backup',
        'restore',
        'latest',
        'all',
        '--topic',
        'orders-*',
        '--topic-prefix',
        'again.',
        '--shard',
        `${shard}/${SHARD_COUNT}`,
      ],
      ...['--rate', '2MB', ...RESTORE_GRANTS, '--output', 'ndjson'],
    ],
    options,
  )

it('restores every record once and in order with three parallel workers, although one worker is killed and run again', async () => {
  const backup = await kdr(['backup', 'create'])
  expectExit(backup, 0)
  const others = Promise.all([restore(1), restore(3)])
  const killed = await restore(2, {
    // With its first records stored, and most of them not.
    started: (child) => child.stdout?.on('data', (text) => /"done":[1-9]/.test(String(text)) && child.kill('SIGKILL')),
  })
  expectExit(killed, 'SIGKILL')
  const again = await restore(2)
  expectExit(again, 0)
  expect(JSON.parse(again.out.trim().split('\n').at(-1) ?? '')).toMatchObject({
    schema: 'kdr/restore-shard/1',
    shard: 2,
    of: SHARD_COUNT,
    partitions: 3,
  })
  for (const result of await others) expectExit(result, 0)
  const made = await openTestProducer(lab.clients.kafka)
  for (const topic of TOPICS) expect(await made.readValues(`again.${topic}`)).toEqual(await made.readValues(topic))
})

it('shares the restore of a chain that lacks an archive', async () => {
  const store = path.join(lab.sandbox.home, 'gapped')
  const run = (...args: readonly string[]) => lab.sandbox.kdr([...args, '--cluster', NAME, '--store', store])
  const topics = Array.from({ length: SHARD_COUNT }, (_, at) => `gapped-${at}`)
  const made = await openTestProducer(lab.clients.kafka)
  for (const topic of topics) await made.createTopic(topic)

  const names: string[] = []
  for (const value of ['before', 'missing', 'after']) {
    for (const topic of topics) await made.writeValues(topic, [value])
    const backup = await run('backup', 'create', '--incremental', '--topic', 'gapped-*', '--output', 'json')
    expectExit(backup, 0)
    names.push(JSON.parse(backup.out).name)
  }
  rmSync(path.join(store, `${names[1]}.tar.gz`))

  const restoreRest = ['backup', 'restore', 'latest', 'all', '--allow-gaps', '--topic-prefix', 'rest.']
  const results = await Promise.all(
    topics.map((_, at) => run(...restoreRest, '--shard', `${at + 1}/${SHARD_COUNT}`, ...RESTORE_GRANTS)),
  )
  // Only the coordinator judges the whole restore.
  for (const [at, result] of results.entries()) expectExit(result, at === 0 ? 20 : 0)
  for (const topic of topics) expect(await made.readValues(`rest.${topic}`)).toEqual(['before', 'after'])
})
