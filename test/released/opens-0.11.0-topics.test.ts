// An open run of `kdr recover topic` for three topics from 0.11.0 resumes in this kdr. 0.11.0 recorded the runs on its
// simulated cluster, as the user operator@laptop.
//
// - killed: kdr was killed after it had loaded `audit` and `payments`. The cluster has no authorizer.
// - fenced: ACLs kept the clients out. The run reached its end, so the test cuts it. With KDR_KILLS=all, it does that
//   at every journal line and after every write.
import { join } from 'node:path'
import { afterAll, expect, it } from 'vitest'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { resume } from '../../src/operations/resume.ts'
import { readRunSummary } from '../../src/report/history.ts'
import { DATA_REPORT_TASK_ID } from '../../src/steps/data-context.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { parseAcl } from '../simulated/authorizer.ts'
import type { NotingShop } from '../simulated/noting-shop.ts'
import { composeRestore, dumpPartition } from '../simulated/restore-setup.ts'
import { LOST_TOPICS, openLostTopics } from './cases-0.11.0.ts'
import { readRecordedCuts, readRecordedRun } from './recorded-runs.ts'
import { unpackReleasedSamples } from './release-samples.ts'

const { folder, remove } = unpackReleasedSamples('0.11.0-unfinished')
afterAll(remove)

const APPLICATION_ACL = 'ALLOW User:app ALL TOPIC *'
const CUTS = [
  'step.settled plan-topic',
  'createAcls in fence-clients',
  'deleteTopics in replace-topic',
  'produceRaw in load-data',
  'step.intent commit-groups',
  'step.intent lift-fence',
]

const killed = readRecordedRun(join(folder, 'topics/killed'))
const fenced = readRecordedCuts(join(folder, 'topics/fenced'), CUTS)

const replayUntil = async (
  { replay }: Pick<typeof killed, 'replay'>,
  cut: typeof killed.end,
  acls: readonly string[] | null,
) => {
  const shop = await openLostTopics(acls)
  const { deps } = composeRestore(shop.simulation, shop.store, {})
  const incident = { deps: deps as RunDeps<unknown>, clusters: [shop.simulation.state], backups: shop.store }
  shop.simulation = { ...shop.simulation, store: await replay(incident, cut) }
  return shop
}

/** The offset, key and value of each record of each topic. */
const readRecords = ({ simulation }: NotingShop) =>
  Promise.all(
    LOST_TOPICS.map(async (topic) => {
      const [, ...lines] = await dumpPartition(simulation, topic, 0)
      return lines.map((line) => line.split(' ')).map(([offset, , key, value]) => `${offset} ${key} ${value}`)
    }),
  )

const toRecords = (topic: string, keys: string) => [...keys].map((key, offset) => `${offset} ${key} ${topic}`)
const RECOVERED = [toRecords('audit', 'abcde'), toRecords('orders', 'abcdefg'), toRecords('payments', 'abcdeh')]

const expectRecovery = async (shop: NotingShop, run: string) => {
  const result = await resume({ run }, await shop.connect())

  expect([result.exit, result.run], result.why).toEqual(['ok', run])
  expect(await readRecords(shop)).toEqual(RECOVERED)
  const [billing] = await shop.simulation.ports.backup.groupOffsets(['billing'], NO_ABORT)
  const offsets = Object.fromEntries(billing!.offsets.map(({ topic, offset }) => [topic, offset]))
  expect(offsets).toEqual({ audit: 3n, orders: 3n, payments: 3n })

  const { lines } = readRunSummary(shop.simulation.store, run)
  expect(lines.findLast((line) => line.type === 'step.settled' && line.step === DATA_REPORT_TASK_ID)).toMatchObject({
    target: {
      status: 'complete',
      topics: [
        { topic: 'audit', restored: 5, appended: 0 },
        { topic: 'orders', restored: 5, appended: 2 },
        { topic: 'payments', restored: 5, appended: 1 },
      ],
    },
  })
  expect(lines.filter((line) => line.type === 'note' && line.text.includes('deciding again'))).toEqual([])
}

it('finishes a run that was killed between the loads of two topics', async () => {
  const shop = await replayUntil(killed, killed.end, null)
  expect(readRunSummary(shop.simulation.store, killed.run)).toMatchObject({
    state: 'unfinished',
    broken: null,
    started: { kdrVersion: '0.11.0+source' },
  })
  expect(await readRecords(shop)).toEqual(RECOVERED.with(1, []))

  await expectRecovery(shop, killed.run)
})

it.each(fenced.cuts)('finishes a run, and lifts its fence, after line $lines ($name)', async (cut) => {
  const shop = await replayUntil(fenced, cut, [APPLICATION_ACL])

  await expectRecovery(shop, fenced.run)

  expect([...shop.simulation.state.security.acls!.values()]).toEqual([parseAcl(APPLICATION_ACL)])
})
