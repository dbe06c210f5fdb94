// The primary has a topic and a partition that the mirror had not found before the disaster.
import { expect, it } from 'vitest'
import { unknown } from '../../../src/model/known.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { failBack, openPair, RECOVERED } from '../failover-setup.ts'
import { APP_ACL, type SimPairOptions } from '../pair.ts'
import { appendRecord } from '../pair-mirror.ts'
import { backUpSimulation } from '../restore-setup.ts'

const loseWithNewTopic = async (options?: SimPairOptions) => {
  const pair = await openPair(options)
  pair.forward.isFrozen = true
  const { restore } = pair.sims.a.write
  await restore.createTopics(
    [{ name: 'refunds', partitions: 2, replicationFactor: 1, configs: { 'retention.ms': '-1' } }],
    NO_ABORT,
  )
  await restore.createPartitions(new Map([['prices', 2]]), NO_ABORT)
  for (const value of ['one', 'two']) appendRecord(pair.a, 'refunds', 0, value, value, pair.a.now - seconds(40))
  appendRecord(pair.a, 'prices', 1, 'new', 'new')
  await backUpSimulation(pair.sims.a, pair.backups, 'incremental')
  await pair.wait(seconds(2))
  await backUpSimulation(pair.sims.a, pair.backups, 'incremental')
  return pair.losePrimary()
}

it('creates them, counts their records as lost, and gets those back in the failback', async () => {
  const pair = await loseWithNewTopic()
  const result = await pair.run('failover')
  expect(result, result.why).toMatchObject({ ...RECOVERED, verdict: { loss: { kind: 'at-least', records: 3 } } })
  expect(result.rpoSeconds).toBeGreaterThan(50)
  expect(result.verdict.followUps).toMatchObject([{ command: expect.stringContaining('--topic refunds') }])
  expect(['refunds', 'prices'].map((topic) => pair.b.topics.get(topic)?.partitions.length)).toEqual([2, 2])
  expect(pair.b.topics.get('refunds')?.configs.get('retention.ms')).toBe('-1')

  appendRecord(pair.b, 'refunds', 0, 'three', 'three')
  await failBack(pair)
  for (const side of ['a', 'b'] as const)
    expect(pair.listValues(side, 'refunds').toSorted()).toEqual(['one', 'three', 'two'])
})

it('creates the copy and the topic for producers if the mirror renames topics', async () => {
  const pair = await loseWithNewTopic({ policy: 'default' })
  expect(await pair.run('failover')).toMatchObject(RECOVERED)
  expect(['a.refunds', 'refunds', 'prices'].map((topic) => pair.b.topics.get(topic)?.partitions.length)).toEqual([
    2, 2, 2,
  ])
})

it('leaves out a topic that the mirror is not meant to copy', async () => {
  const pair = await loseWithNewTopic({ forward: { topics: 'orders' } })
  expect(await pair.run('failover')).toMatchObject({ ...RECOVERED, verdict: { shortfalls: [] } })
  expect(pair.b.topics.has('refunds')).toBe(false)
})

it('moves the clients, and ends as incomplete, if the standby drops the new partition', async () => {
  const pair = await loseWithNewTopic()
  pair.sims.b.write.restore.createPartitions = async () => new Map()
  const { exit, why, verdict } = await pair.run('failover')
  expect([exit, why]).toEqual(['backupIncomplete', 'the restore is incomplete: west lacks 1 partition of prices'])
  expect(verdict.followUps?.at(-1)?.command).toContain('--alter --topic prices --partitions 2')
  expect(pair.canWrite('b')).toBe(true)
})

it('fails over with an unreadable store, and ends with what it could not check or do', async () => {
  const pair = await loseWithNewTopic()
  await pair.sims.b.write.restore.createAcls([APP_ACL], NO_ABORT)
  pair.backups.list = () => {
    throw new Error('the store is down')
  }
  const { exit, verdict } = await pair.run('failover')
  expect(exit).toBe('ok')
  expect(verdict.coverage).toContainEqual({ extent: 'nothing', what: 'whether west lacks topics (the store is down)' })
  expect(verdict.followUps).toMatchObject([
    { text: expect.stringMatching(/^check min.insync.replicas.*store is down/) },
  ])
})

it.each([true, false])(
  'asks for the settings of a young topic, but not of Connect (others change: %s)',
  async (changes) => {
    const pair = await openPair({ forward: { topics: '.*' } })
    const { restore } = pair.sims.b.write
    const shape = { partitions: 1, replicationFactor: 1, configs: { 'cleanup.policy': 'compact' } }
    const names = ['connect-configs', 'connect-offsets', 'connect-status', 'young']
    await restore.createTopics(
      names.map((name) => ({ name, ...shape })),
      NO_ABORT,
    )
    if (!changes)
      for (const [name, { configs }] of pair.a.topics)
        for (const [key, value] of configs) pair.b.topics.get(name)?.configs.set(key, value)
    await pair.losePrimary()
    const { verdict } = await pair.run('failover')
    expect(verdict.followUps).toMatchObject([{ text: expect.stringContaining('know the settings of young)') }])
  },
)

it('finds a topic that only the incomplete last backup of the dying primary has', async () => {
  const pair = await openPair()
  pair.forward.isFrozen = true
  const { write, ports } = pair.sims.a
  await write.restore.createTopics([{ name: 'refunds', partitions: 2, replicationFactor: 1, configs: {} }], NO_ABORT)
  appendRecord(pair.a, 'refunds', 0, 'one', 'one')
  ports.backup.topicOverrides = async (topics) => new Map(topics.map((topic) => [topic, unknown('no answer', 'test')]))
  await backUpSimulation(pair.sims.a, pair.backups, 'incremental')
  await pair.losePrimary()
  expect(await pair.run('failover')).toMatchObject({ ...RECOVERED, verdict: { loss: { records: 1 } } })
  expect(pair.b.topics.get('refunds')?.partitions).toHaveLength(2)
})
