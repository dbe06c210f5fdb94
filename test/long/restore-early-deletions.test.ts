// A real broker expires, compacts and purges records between backups, and is then lost and rebuilt.
import { expect, it } from 'vitest'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { AUTHORIZER, type LosableNode, startLosableNode } from '../real/live-clients/losable-node.ts'
import { RECOVER } from '../real/live-clients/outage.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import { parseAcl } from '../simulated/authorizer.ts'

const TIMEOUT_MS = 900_000
const QUICK_RETENTION = [
  'log.retention.check.interval.ms=1000',
  'log.initial.task.delay.ms=1000',
  'log.cleaner.backoff.ms=1000',
]
const JOIN_TOPIC = 'shop-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic'
const NUMBERS = Array.from({ length: 101 }, (_, at) => at + 1)

const createTopics = ({ kafka }: LosableNode, topics: Readonly<Record<string, Readonly<Record<string, string>>>>) =>
  kafka.createTopics(
    Object.entries(topics).map(([name, configs]) => ({ name, partitions: 1, replicationFactor: 1, configs })),
    newDeadline(),
  )

const purge = ({ kafka }: LosableNode, topic: string) =>
  kafka.deleteRecords([{ topic, partition: 0, before: 100n }], newDeadline())

const waitForExpiry = ({ kafka }: LosableNode, topic: string) =>
  waitUntil(
    `Kafka has deleted records of ${topic}`,
    async () => {
      const [row] = await kafka.offsets({ kind: 'log-start' }, [{ topic, partition: 0 }], newDeadline())
      return row?.offset.known === true && row.offset.value > 0n
    },
    300_000,
  )

it('exits 0 after expiry by time and by size, compaction, Streams and a new grant', {
  timeout: TIMEOUT_MS,
}, async () => {
  const node = await startLosableNode([AUTHORIZER, ...QUICK_RETENTION])
  await createTopics(node, {
    timed: { 'retention.ms': '90000' },
    sized: { 'retention.bytes': '1500000', 'segment.bytes': '1048576' },
    states: { 'cleanup.policy': 'compact', 'segment.ms': '1000', 'min.cleanable.dirty.ratio': '0.01' },
    [JOIN_TOPIC]: { 'retention.ms': '-1' },
  })
  const fillLarge = () => node.fill('sized', `seq -f '%01000g' 1400`, '-X batch.size=100000')
  const fillStates = () => node.fill('states', `seq 100 | sed 's/^/key:/'`, '-K:')
  await Promise.all([node.fill('timed', 'seq 100'), node.fill(JOIN_TOPIC, 'seq 100'), fillLarge(), fillStates()])
  expectExit(await node.kdr(['backup', 'create']), 0)
  await Promise.all([purge(node, JOIN_TOPIC), fillLarge(), fillStates()])
  await node.kafka.createAcls([parseAcl('ALLOW User:rdkafka READ TOPIC sized')], newDeadline())
  await Promise.all([waitForExpiry(node, 'timed'), waitForExpiry(node, 'sized')])
  expectExit(await node.kdr(['backup', 'create', '--incremental']), 0)

  await node.lose()
  expect(flattenOutput(expectExit(await node.kdr(RECOVER), 0))).toMatch(/already deleted .* of .*sized, timed/)
})

it('exits 20 after a purge and a mistyped retention, and its command brings the records back', {
  timeout: TIMEOUT_MS,
}, async () => {
  const node = await startLosableNode(QUICK_RETENTION)
  await createTopics(node, { orders: {}, audit: {} })
  for (const topic of ['orders', 'audit']) await node.fill(topic, 'seq 100')
  expectExit(await node.kdr(['backup', 'create']), 0)
  await purge(node, 'orders')
  await node.fill('orders', 'echo 101')
  await node.kafka.alterTopics(new Map([['audit', { 'retention.ms': '1000' }]]), newDeadline())
  await waitForExpiry(node, 'audit')
  // Only the older chain has the records.
  expectExit(await node.kdr(['backup', 'create']), 0)

  await node.lose()
  const ending = flattenOutput(expectExit(await node.kdr(RECOVER), 20))
  const [command = ''] = /recover topic audit orders --restore-purged --store \S+/.exec(ending) ?? []
  const grants = RECOVER.slice(2).filter((word) => word !== '--restore-retention')
  const rescue = flattenOutput(expectExit(await node.kdr([...command.split(' '), ...grants, '--restore-retention']), 0))
  expect(rescue).toMatch(/the retention of audit is off.*Next: kdr runs report/)
  expect(await node.readNumbers('orders')).toEqual(NUMBERS)
  expect(await node.readNumbers('audit')).toEqual(NUMBERS.slice(0, 100))
})
