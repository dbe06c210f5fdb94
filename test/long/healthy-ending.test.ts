// What "healthy" rests on, with three real brokers, ZooKeeper and two imitated registries: a write has worked, and the
// servers agree.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { beforeAll, expect, it } from 'vitest'
import { systemClock } from '../../src/adapters/system/clock.ts'
import type { NodeRole } from '../../src/model/node.ts'
import { poll } from '../../src/ports/retry.ts'
import { useLab } from '../lab/test-lab.ts'
import { expectExit, flattenOutput, parseEvents } from '../real/kdr-run.ts'
import { openProcessTestLab } from '../real/process-lab.ts'
import { callRegistry } from '../real/registry-client.ts'
import { newDeadline } from '../real/waiting.ts'

const getLab = useLab(() => openProcessTestLab('ending', '3.5', ['--with', 'schema-registry']))
beforeAll(() => getLab().ledger.stop())

/** The tests share the machine with other labs. */
const listFlags = () => [...getLab().flags, '--timeout', '40s']
const findAddress = async (role: NodeRole) =>
  (await getLab().clients.platform.members(newDeadline())).find(({ roles }) => roles.includes(role))?.addresses[0] ?? ''
const createTopic = (name: string) =>
  getLab().clients.kafka.createTopics([{ name, partitions: 2, replicationFactor: 3, configs: {} }], newDeadline())

it('tests writes within 5 s, and leaves no topic or subject', async () => {
  const { sandbox, clients } = getLab()
  const registry = await findAddress('schema-registry')
  const listNames = async () => [
    (await clients.rows()).map(({ topic }) => topic),
    await callRegistry(registry, 'GET', '/subjects?deleted=true'),
    await callRegistry(registry, 'GET', '/config/__kdr_canary_writes'),
  ]
  const before = await listNames()
  const passed = { result: 'passed' }
  expect(await sandbox.json(['recover', ...listFlags()])).toMatchObject({
    end: 'healthy',
    writeTest: { kafka: passed, registry: passed },
  })
  expect(await listNames()).toEqual(before)

  const events = parseEvents(await sandbox.kdr(['runs', 'show', '--output', 'ndjson']))
  const times = events.map(({ at }) => Date.parse(String(at)))
  expect(events.length).toBeGreaterThan(3)
  expect(Math.max(...times) - Math.min(...times)).toBeLessThan(5000)
})

it('stays healthy 20 times while topics and schemas are created and deleted', async () => {
  const { sandbox, clients } = getLab()
  const registry = await findAddress('schema-registry')
  const churn = async (round: number) => {
    const [topic, subject] = [`passing-${round}`, `/subjects/passing-${round}-value`]
    await createTopic(topic)
    await callRegistry(registry, 'POST', `${subject}/versions`, { schema: '"int"' })
    await clients.kafka.deleteTopics([topic], newDeadline())
    for (const query of ['', '?permanent=true']) await callRegistry(registry, 'DELETE', `${subject}${query}`)
  }
  const alarms: string[] = []
  let isOver = false
  const churning = poll(systemClock, churn, { until: () => isOver, every: 200 })
  for (let round = 0; round < 20; round += 1) {
    const { verdict, because } = JSON.parse((await sandbox.kdr(['diagnose', ...listFlags(), '--output', 'json'])).out)
    if (verdict !== 'healthy') alarms.push(`${verdict}: ${because}`)
  }
  isOver = true
  await churning
  expect(alarms).toEqual([])
})

it('names one topic that the brokers serve and ZooKeeper lacks', async () => {
  const { sandbox, nodePath } = getLab()
  for (const topic of ['kept', 'forgotten']) await createTopic(topic)
  await promisify(execFile)(nodePath('bin', 'zookeeper-shell'), [
    await findAddress('zookeeper'),
    'deleteall',
    '/brokers/topics/forgotten',
  ])
  expect(flattenOutput(expectExit(await sandbox.kdr(['recover', ...listFlags()]), 5))).toMatch(
    /disagree about topic forgotten.*ZooKeeper has nothing/,
  )
})
