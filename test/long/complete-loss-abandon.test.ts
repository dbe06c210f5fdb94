import { expect, it, onTestFinished } from 'vitest'
import { unique } from '../../src/collections.ts'
import { toAclKey } from '../../src/model/contents.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { valueOr } from '../helpers/facts.ts'
import { expectExit, flattenOutput, grantRecovery, RESTORE_GRANTS } from '../real/kdr-run.ts'
import { createApplications } from '../real/live-clients/applications.ts'
import { AUTHORIZER, type LosableNode, startLosableNode } from '../real/live-clients/losable-node.ts'
import { RECOVER, RESUME } from '../real/live-clients/outage.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'
import { parseAcl } from '../simulated/authorizer.ts'

const TIMEOUT_MS = 900_000
const ABANDON = ['runs', 'abandon', '--topics', 'delete', ...grantRecovery('prod', 'delete')]
const RECOVER_PURGED = [...RECOVER, '--restore-purged']
const RECOVER_RETAINED = [...RECOVER, '--retained-only']
const ACLS = [parseAcl('ALLOW User:rdkafka WRITE TOPIC *')]

/** The records from before the loss. The producer counts from 0, and never gets that far. */
const OLD = Array.from({ length: 1200 }, (_, at) => 1_000_000 + at)
const EXPIRED_COUNT = 1000
/** What each topic has without --restore-purged. */
const CHOSEN = { orders: OLD.slice(EXPIRED_COUNT), payments: OLD }
const BULK_COUNT = 100_000

/** Starts kdr protect. The result waits until a backup has everything that was written so far. */
const startProtect = async ({ kdr }: LosableNode) => {
  const address = await findClosedAddress()
  void kdr(['protect', '--every', '3s', '--listen', address], {
    started: (child) => onTestFinished(() => void child.kill('SIGKILL')),
  })
  return () => {
    const since = Date.now()
    const hasCaughtUp = async () => {
      const health = (await (await fetch(`http://${address}/healthz`)).json()) as Record<string, string>
      return health['status'] === 'healthy' && Date.parse(health['restorableAt'] ?? '') > since
    }
    return waitUntil('kdr protect has made a backup', hasCaughtUp, 120_000)
  }
}

/** Loses the cluster, and stops its rebuild in the load. A producer of `payments` has run since the loss. */
const stopRebuild = async (hasAcls: boolean, flags: readonly string[]) => {
  const node = await startLosableNode(hasAcls ? [AUTHORIZER] : [])
  const topics = ['orders', 'payments', 'bulk'].map((name) => ({
    name,
    partitions: 1,
    replicationFactor: 1,
    configs: {},
  }))
  await node.kafka.createTopics(topics, newDeadline())
  if (hasAcls) await node.kafka.createAcls(ACLS, newDeadline())
  for (const topic of Object.keys(CHOSEN)) await node.fill(topic, `seq ${OLD[0]} ${OLD[EXPIRED_COUNT - 1]}`)
  await node.fill('bulk', `seq ${BULK_COUNT}`, '-X batch.size=20000')
  const waitForBackup = await startProtect(node)
  await waitForBackup()
  await node.kafka.deleteRecords([{ topic: 'orders', partition: 0, before: BigInt(EXPIRED_COUNT) }], newDeadline())
  for (const topic of Object.keys(CHOSEN)) await node.fill(topic, `seq ${OLD[EXPIRED_COUNT]} ${OLD.at(-1)}`)
  await waitForBackup()
  await node.lose()

  const apps = createApplications(node)
  apps.produce('rdkafka', 'payments')
  let kill = () => {}
  const rebuild = node.kdr([...RECOVER_PURGED, ...flags, '--rate', '10KB'], {
    started: (child) => {
      kill = () => void child.kill('SIGTERM')
      onTestFinished(kill)
    },
  })
  const isOrdersLoaded = async () => {
    if ((await node.kafka.topics(['orders'], newDeadline())).topics.length === 0) return false
    return (await node.readNumbers('orders')).length === OLD.length
  }
  await Promise.race([rebuild, waitUntil('orders has its expired records again', isOrdersLoaded, 300_000)])
  kill()
  expectExit(await rebuild, 6)
  expect((await node.readNumbers('bulk')).length).toBeLessThan(BULK_COUNT)

  const waitForRecords = (topic: string) => {
    const { length } = apps.listAcked(topic)
    return apps.waitFor('the producer writes', [topic], () => apps.listAcked(topic).length > length + 2)
  }
  const listTopics = async () =>
    (await node.kafka.topics(null, newDeadline())).topics
      .map(({ name }) => name)
      .filter((name) => !name.startsWith('__'))
  return { node, apps, waitForBackup, waitForRecords, listTopics }
}

type Rebuild = Awaited<ReturnType<typeof stopRebuild>>

const listNamedCopies = (output: string): readonly string[] =>
  unique(Array.from(output.matchAll(/kdr backup restore (\S+) all --topic-prefix/g), ([, name = '']) => name))

/** The topics begin with exactly the chosen records. Every acknowledged one follows them, or is in a named copy. */
const expectChosenRecords = async ({ node, apps, listTopics }: Rebuild, copies: readonly string[]) => {
  for (const [at, copy] of copies.entries())
    expectExit(
      await node.kdr(['backup', 'restore', copy, 'all', '--topic-prefix', `saved${at}-`, ...RESTORE_GRANTS]),
      0,
    )
  for (const [topic, chosen] of Object.entries(CHOSEN)) {
    const stored = await node.readNumbers(topic)
    expect(stored.slice(0, chosen.length), topic).toEqual(chosen)
    expect(
      stored.filter((one) => OLD.includes(one)),
      topic,
    ).toEqual(chosen)
    const restoredCopies = (await listTopics()).filter((name) => name.endsWith(`-${topic}`))
    const found = new Set([...stored, ...(await Promise.all(restoredCopies.map(node.readNumbers))).flat()])
    expect(
      apps.listAcked(topic).filter((one) => !found.has(one)),
      `lost in ${topic}`,
    ).toEqual([])
  }
  expect(await node.readNumbers('bulk')).toHaveLength(BULK_COUNT)
}

const expectSecondLossRecovered = async ({ node, waitForBackup }: Rebuild) => {
  const readAll = () => Promise.all(Object.keys(CHOSEN).map(node.readNumbers))
  const before = await readAll()
  await waitForBackup()
  await node.lose()
  expectExit(await node.kdr(RECOVER), 0)
  expect(await readAll()).toEqual(before)
}

it('starts a rebuild again behind its DENY ACLs, while the producer keeps running', {
  timeout: TIMEOUT_MS,
}, async () => {
  const rebuild = await stopRebuild(true, ['--first', 'payments'])
  const { node, apps, waitForRecords, listTopics } = rebuild
  await waitForRecords('payments')
  apps.produce('rdkafka', 'orders')
  expect(flattenOutput(expectExit(await node.kdr(RECOVER_RETAINED), 5))).toContain('kdr runs abandon')

  const abandoned = flattenOutput(expectExit(await node.kdr(ABANDON), 0))
  expect(abandoned).toMatch(/kdr backup restore \S+ all .*--topic payments/)
  expect([await listTopics(), apps.listAcked('orders'), listNamedCopies(abandoned)]).toEqual([['payments'], [], []])

  expectExit(await node.kdr(RECOVER_RETAINED), 0)
  expect(valueOr(await node.kafka.acls(newDeadline()), []).map(toAclKey)).toEqual(ACLS.map(toAclKey))
  await apps.stop()
  apps.produce('rdkafka', 'orders')
  await waitForRecords('orders')
  await apps.stop()
  await expectChosenRecords(rebuild, [])
  await expectSecondLossRecovered(rebuild)
})

it('starts a rebuild again without an authorizer, and saves what the producer wrote', {
  timeout: TIMEOUT_MS,
}, async () => {
  const rebuild = await stopRebuild(false, [])
  const { node, apps, waitForRecords, listTopics } = rebuild
  apps.produce('rdkafka', 'orders')
  await waitForRecords('orders')
  // Neither a false confirmation nor a silent topic is enough.
  expect(flattenOutput(expectExit(await node.kdr([...ABANDON, '--producers-stopped']), 5))).toContain(
    'running-producers',
  )
  await apps.stop()
  expect(flattenOutput(expectExit(await node.kdr(ABANDON), 5))).toContain('--producers-stopped')
  expect(await listTopics()).toContain('orders')

  const copies = listNamedCopies(flattenOutput(expectExit(await node.kdr([...ABANDON, '--producers-stopped']), 0)))
  expect(copies).toHaveLength(1)
  expect(await listTopics()).not.toContain('orders')

  // The producer comes back too early, and creates its topic again.
  apps.produce('rdkafka', 'orders')
  await waitForRecords('orders')
  expectExit(await node.kdr(RECOVER_RETAINED), 6)
  await apps.stop()
  const named = listNamedCopies(flattenOutput(expectExit(await node.kdr(RESUME), 0)))
  expect(named).toEqual(expect.arrayContaining([...copies]))

  apps.produce('rdkafka', 'orders')
  await waitForRecords('orders')
  await apps.stop()
  await expectChosenRecords(rebuild, named)
  await expectSecondLossRecovered(rebuild)
})
