// A producer writes between kdr's last comparison and the deletion of a topic, on a real broker. KDR_OTHER_BIN names
// another kdr to try.
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { valueOrSafeChoice } from '../../src/model/known.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { createSandbox, type LabClients, openLabClients, startCustomLab } from '../real/harness.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'

const OWN = { 'max.message.bytes': '5000000' }
const ALL = ['old-1', 'old-2', 'new-1']
const preload = path.join(import.meta.dirname, '..', 'real', 'before-deletion.mjs')

describe.each(['4', '3.5'] as const)('Kafka %s', (version) => {
  const sandbox = createSandbox()
  let clients: LabClients

  const getBroker = () => clients.endpoints[0] ?? ''
  const getGrants = () => ['--non-interactive', '--allow', 'change,delete', '--confirm', getBroker()]
  const kdr: typeof sandbox.kdr = (args, options) =>
    sandbox.kdr(
      [...args, '--bootstrap', getBroker(), '--store', path.join(sandbox.home, 'store'), '--timeout', '60s'],
      {
        ...options,
        bin: process.env['KDR_OTHER_BIN'],
      },
    )
  const recover = (topic: string, env: Readonly<Record<string, string>> = {}) =>
    kdr(['recover', 'topic', topic, '--restore-purged', ...getGrants()], {
      preload,
      env: { KDR_DELETED_TOPIC: topic, KDR_LATE_BROKER: getBroker(), ...env },
    })
  const send = (topic: string, values: readonly string[]) =>
    clients.kafka.append(
      { topic, partition: 0 },
      values.map((value) => ({ key: null, value: Buffer.from(value) })),
      NO_ABORT,
    )
  const readTopic = async (topic: string) => {
    const at = { topic, partition: 0 }
    const [start] = await clients.kafka.offsets({ kind: 'log-start' }, [at], NO_ABORT)
    const from = start?.offset.known ? start.offset.value : 0n
    const { records } = await clients.kafka.fetch(at, from, { maxBytes: 1 << 20, maxWait: 0 }, NO_ABORT)
    const overrides = (await clients.kafka.topicOverrides([topic], NO_ABORT)).get(topic)
    return {
      values: records.map(({ value }) => String(value)),
      configs: Object.fromEntries((overrides && valueOrSafeChoice(overrides, null)) ?? []),
    }
  }
  const purge = async (topic: string) => {
    await clients.kafka.createTopics([{ name: topic, partitions: 1, replicationFactor: 1, configs: OWN }], NO_ABORT)
    await send(topic, ALL.slice(0, 2))
    expectExit(await kdr(['backup', 'create', '--incremental']), 0)
    await clients.kafka.deleteRecords([{ topic, partition: 0, before: 2n }], NO_ABORT)
    await send(topic, ALL.slice(2))
  }
  const killBlocked = async (topic: string) => {
    await purge(topic)
    expectExit(await recover(topic), 'SIGKILL')
    await expect(send(topic, ['refused'])).rejects.toThrow('MESSAGE_TOO_LARGE')
  }

  beforeAll(async () => {
    await startCustomLab(sandbox, 'late', { kafka: version, isSingleBroker: true })
    clients = openLabClients(sandbox, 'late')
  })
  afterAll(async () => {
    await clients?.close()
    await sandbox.clear()
  })

  it('does not acknowledge the late record', async () => {
    await purge('raced')
    const answer = path.join(sandbox.home, 'answer')
    expectExit(await recover('raced', { KDR_LATE_ANSWER: answer }), 0)
    expect({ answer: readFileSync(answer, 'utf8'), ...(await readTopic('raced')) }).toEqual({
      answer: expect.stringContaining('Message size too large'),
      values: ALL,
      configs: OWN,
    })
  })

  it('names the block of a killed kdr, keeps it out of backups, and resumes', async () => {
    await killBlocked('resumed')
    expect(flattenOutput(await kdr(['diagnose']))).toMatch(/Left: resumed is closed.*max.message.bytes=5000000/)
    expectExit(await kdr(['backup', 'create', '--incremental']), 0)
    const copy = [
      'backup',
      'restore',
      'latest',
      'all',
      '--topic',
      'resumed',
      '--topic-prefix',
      'copy-',
      '--retained-only',
    ]
    expectExit(await sandbox.kdr(['runs', 'resume', ...getGrants(), '--timeout', '60s']), 0)
    expect(await readTopic('resumed')).toEqual({ values: ALL, configs: OWN })
    expectExit(await kdr([...copy, ...getGrants()]), 0)
    expect((await readTopic('copy-resumed')).configs).toEqual(OWN)
  })

  it('lifts the block of a killed kdr whose run is abandoned', async () => {
    await killBlocked('kept')
    expectExit(await sandbox.kdr(['runs', 'abandon', '--topics', 'keep', ...getGrants(), '--timeout', '60s']), 0)
    await send('kept', ['later'])
    expect(await readTopic('kept')).toEqual({ values: ['new-1', 'later'], configs: OWN })
  })
})
