// kdr recover topic --restore-purged: the purged records come back once, and the newer ones, the groups and the present
// settings stay.
import { describe, expect, it } from 'vitest'
import { chooseLatest } from '../../../src/backup/choose/latest.ts'
import { findOmittedTopics } from '../../../src/backup/open/omissions.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { rehearse } from '../../../src/engine/rehearsal.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import type { TopicReport } from '../../../src/steps/data-context.ts'
import { hours } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { abandon } from '../abandon-topics-setup.ts'
import { useCommandLine } from '../command-line.ts'
import { numbered, Shop } from '../data-recovery-setup.ts'
import { produce, readValues, stageCluster, truncate } from '../lost-data-setup.ts'
import { backUpSimulation } from '../restore-setup.ts'

const [OLD, NEW, NEWER] = [numbered('old', 30), numbered('new', 12), numbered('newer', 9)]
const PURGED = { restorePurged: true } as const

class PurgedShop extends Shop {
  async configure(configs: Readonly<Record<string, string>>): Promise<void> {
    await this.simulation.write.restore.alterTopics(new Map([['orders', configs]]), NO_ABORT)
  }

  async undoPurge(data: Parameters<Shop['recover']>[1] = {}) {
    const result = await this.recover(topicScenario, { ...PURGED, ...data })
    return { ...result, report: result.report as TopicReport }
  }

  async listKeys(): Promise<readonly string[]> {
    return (await this.readKeys()).flat().sort()
  }

  /** Kills a recovery after the action of this task, and returns its run. */
  async killAfter(step: string): Promise<string> {
    const { deps } = await this.compose(topicScenario, PURGED)
    const events = (event: RunEvent) =>
      void (event.type === 'step.acted' && event.step === step && this.simulation.kill())
    await expect(executeRun({ ...deps, events })).rejects.toThrow('killed')
    this.simulation = this.simulation.reboot()
    await this.simulation.clock.sleep(1000)
    return this.simulation.store.list()[0] ?? ''
  }
}

const sorted = (...keys: (readonly string[])[]) => keys.flat().sort()

const openBackedUp = async () => {
  const shop = new PurgedShop()
  await shop.send(OLD)
  return { shop, backup: await shop.backUp() }
}

/** Each partition has another log start offset. `whole` has all records, as they were before the purge. */
const openPurged = async (later: 'no backup' | 'an increment' | 'a new chain' = 'a new chain') => {
  const { shop, backup } = await openBackedUp()
  await shop.consume('slow', 6)
  const old = await shop.read()
  await shop.purge([0, 3, 99])
  if (later === 'a new chain') await shop.beginChain()
  await shop.send(NEW)
  await shop.consume('billing', 1)
  if (later !== 'no backup') await shop.backUp()
  const whole = (await shop.read()).map((records, at) => [
    ...(old[at] ?? []),
    ...records.filter(({ key }) => NEW.includes(key)),
  ])
  return { shop, backup, whole }
}

describe('--restore-purged', () => {
  it.each(['no backup', 'an increment', 'a new chain'] as const)(
    'keeps all records at their offsets, the groups and the present settings (%s after the purge)',
    async (later) => {
      const { shop, whole } = await openPurged(later)
      await shop.configure({ 'retention.ms': '172800000' })
      const [left, unread] = [(await shop.listKeys()).length, await shop.listUnread('billing')]
      const { exit, why, report } = await shop.undoPurge()
      expect([exit, await shop.read()], why).toEqual(['ok', whole])
      expect(report).toMatchObject({ restored: 42, appended: 0, removed: 0, unsaved: [] })
      expect(report.purged).toEqual({ records: 42 - left, expiring: 0, missing: [] })
      expect(await shop.listUnread('billing')).toEqual(unread)
      const unreadOld = whole.flatMap((records) => records.filter(({ key }) => OLD.includes(key)).slice(-6))
      expect(await shop.listUnread('slow')).toEqual(
        sorted(
          unreadOld.map(({ key }) => key),
          NEW,
        ),
      )
      expect(shop.simulation.state.topics.get('orders')?.configs.get('retention.ms')).toBe('172800000')
    },
  )

  it('restores a topic that has no record left', async () => {
    const { shop } = await openBackedUp()
    const whole = await shop.read()
    await shop.purge()
    const { exit, why } = await shop.undoPurge()
    expect([exit, await shop.read()], why).toEqual(['ok', whole])
  })

  it('takes each offset from the newest chain that has it, or no older chain than --backup names', async () => {
    for (const isNamed of [false, true]) {
      const { shop, backup } = await openBackedUp()
      await shop.purge()
      await shop.send(NEW)
      const second = await shop.beginChain()
      await shop.purge()
      await shop.send(NEWER)
      const { exit, why, report } = await shop.undoPurge({ backup: isNamed ? second : null })
      expect([exit, report.backups, await shop.listKeys()], why).toEqual(
        isNamed ? ['ok', [second], sorted(NEW, NEWER)] : ['ok', [backup, second], sorted(OLD, NEW, NEWER)],
      )
    }
  })

  it('leaves out an older chain whose records had expired as usual', async () => {
    const { shop } = await openBackedUp()
    await shop.simulation.clock.sleep(hours(25))
    await shop.purge()
    await shop.send(NEW)
    await shop.beginChain()
    await shop.purge()
    const { exit, why } = await shop.undoPurge()
    expect([exit, await shop.listKeys()], why).toEqual(['ok', sorted(NEW)])
  })

  it.each(['no backup', 'an increment', 'a new chain'])(
    'names the offsets that were purged before a backup read them, and keeps the newer offsets (%s since)',
    async (later) => {
      const { shop } = await openBackedUp()
      await shop.send(NEW)
      await shop.purge()
      await shop.send(NEWER)
      await shop.consume('billing', 1)
      if (later !== 'no backup') await (later === 'a new chain' ? shop.beginChain() : shop.backUp())
      const [newer, unread] = [await shop.read(), await shop.listUnread('billing')]
      const { exit, report, verdict } = await shop.undoPurge()
      expect([exit, await shop.listKeys()]).toEqual(['backupIncomplete', sorted(OLD, NEWER)])
      expect(verdict.shortfalls).toMatchObject([{ records: 12, what: expect.stringContaining('12 purged offsets') }])
      expect(report.purged?.missing).toHaveLength(3)
      expect((await shop.read()).map((records) => records.filter(({ key }) => NEWER.includes(key)))).toEqual(newer)
      expect(await shop.listUnread('billing')).toEqual(unread)
    },
  )

  it('fills the gap of a chain from another one', async () => {
    const { shop } = await openBackedUp()
    await shop.send(NEW)
    await backUpSimulation(shop.simulation, shop.store, 'full', ['orders'])
    await shop.purge()
    await shop.send(NEWER)
    await shop.backUp()
    const { exit, why } = await shop.undoPurge()
    expect([exit, await shop.listKeys()], why).toEqual(['ok', sorted(OLD, NEW, NEWER)])
  })

  it.each([true, false])('keeps added partitions (in a backup: %s)', async (isBackedUp) => {
    const { shop } = await openBackedUp()
    await shop.simulation.write.restore.createPartitions(new Map([['orders', 4]]), NO_ABORT)
    await shop.send(NEW, () => 3)
    if (isBackedUp) await shop.backUp()
    await shop.purge([0, 0, 0, 5])
    const { report } = await shop.undoPurge()
    expect(report.purged?.missing).toEqual(isBackedUp ? [] : [{ partition: 3, from: '0', to: '7' }])
    expect((await shop.readKeys())[3]).toEqual(isBackedUp ? NEW : NEW.slice(-5))
  })

  it('warns that a deleted key may come back if a compacted topic lacks later offsets', async () => {
    const { shop } = await openBackedUp()
    await shop.send(NEW)
    await shop.purge()
    await shop.configure({ 'cleanup.policy': 'compact' })
    expect((await shop.undoPurge()).report.warnings).toContainEqual(expect.stringContaining('tombstone'))
  })

  it('warns if the log has also lost its end since the backup', async () => {
    const { shop } = await openBackedUp()
    truncate(shop.simulation, ['orders'], 3)
    await shop.purge([1, 1, 1])
    const { exit, report } = await shop.undoPurge()
    expect([exit, report.warnings]).toEqual(['backupIncomplete', [expect.stringContaining('has lost its end')]])
  })

  it('also restores a topic that was deleted after the purge', async () => {
    const { shop, whole } = await openPurged()
    await shop.break('delete-topic')
    const { why } = await shop.undoPurge()
    expect(await shop.read(), why).toEqual(whole)
  })

  it('changes nothing in a dry run, and says what it would load', async () => {
    const { shop } = await openBackedUp()
    await shop.purge()
    await shop.send(NEW)
    const files = [...shop.store.objects.keys()]
    const { exit, why, gates } = await rehearse((await shop.compose(topicScenario, PURGED)).deps)
    expect(exit, why).toBe('ok')
    expect(gates[0]?.text.slice(1)).toEqual([
      'kdr saves its 12 records first',
      'kdr loads 30 purged records, then all the saved ones',
      'you confirm that the producers of orders are stopped: during the deletion, their writes get an error',
    ])
    expect([[...shop.store.objects.keys()], await shop.listKeys()]).toEqual([files, sorted(NEW)])
  })
})

describe('the refusals of --restore-purged', () => {
  const expectRefusal = async (shop: PurgedShop, why: string, data = {}) => {
    const before = await shop.read()
    const result = await shop.undoPurge(data)
    expect([result.exit, result.why, await shop.read()]).toEqual(['refused', expect.stringContaining(why), before])
  }

  it('refuses a topic that has all its records', async () => {
    const { shop } = await openBackedUp()
    await expectRefusal(shop, 'no purged records')
  })

  it('takes no record from a backup of an earlier topic of that name', async () => {
    const { shop, backup } = await openBackedUp()
    await shop.break('recreate-topic')
    await shop.send(NEW)
    await shop.purge([2])
    await expectRefusal(shop, 'no backup of orders has a record below')
    await expectRefusal(shop, 'another id', { backup })
  })

  it.each([{ 'retention.ms': '1000' }, { 'retention.bytes': '10' }])(
    'brings the records back while the topic still has the recent mistake %j, and leaves its retention off',
    async (wrong) => {
      const { shop, whole } = await openPurged()
      await shop.configure(wrong)
      const { exit, why } = await shop.undoPurge({ restoreRetention: true })
      expect([exit, await shop.read()], why).toEqual(['ok', whole])
      const configs = Object.fromEntries(shop.simulation.state.topics.get('orders')?.configs ?? [])
      expect(configs).toMatchObject({ 'retention.ms': '-1', 'retention.bytes': '-1' })
    },
  )

  it.each([{ 'retention.ms': '1000' }, { 'retention.bytes': '10' }])(
    'refuses while the older setting %j would delete the records again, and works once it is corrected',
    async (wrong) => {
      const { shop, whole } = await openPurged()
      await shop.configure(wrong)
      await shop.backUp()
      await shop.simulation.clock.sleep(hours(37))
      await shop.backUp()
      await expectRefusal(shop, 'purged records again')
      await shop.configure({ 'retention.ms': '604800000', 'retention.bytes': '-1' })
      const { exit, why } = await shop.undoPurge()
      expect([exit, await shop.read()], why).toEqual(['ok', whole])
    },
  )

  it('does not delete a topic that has got records during the question, and keeps them in the next run', async () => {
    const { shop } = await openPurged()
    const ask = () => shop.send(NEWER).then(() => ({ approved: true, by: 'drill', answer: 'y' }) as const)
    expect((await shop.recover(topicScenario, PURGED, { approver: { ask } })).exit).toBe('refused')
    await shop.undoPurge()
    expect(await shop.listKeys()).toEqual(sorted(OLD, NEW, NEWER))
  })
})

describe('after --restore-purged', () => {
  it('no command takes the replaced topic for a lost one, and so none doubles its records', async () => {
    const { shop, whole } = await openPurged()
    const { report } = await shop.undoPurge()
    for (const data of [PURGED, {}, { backup: report.saved }])
      expect((await shop.recover(topicScenario, data)).exit, JSON.stringify(data)).toBe('refused')

    await shop.backUp()
    const latest = await chooseLatest(shop.store, { identify: async () => null }, NO_ABORT)
    const omitted = await findOmittedTopics({ store: shop.store, keyring: null }, latest, { topics: [] }, NO_ABORT)
    expect(omitted.lacks).toEqual([])
    await shop.break('delete-topic')
    await shop.recover(topicScenario)
    expect(await shop.read()).toEqual(whole)
  })

  it('a second purge gets the same advice, and is undone too', async () => {
    const { shop } = await openPurged()
    await shop.undoPurge()
    await shop.backUp()
    await shop.purge()
    await shop.send(NEWER)
    expect(await shop.recover(topicScenario)).toMatchObject({ hint: expect.stringContaining('--restore-purged') })
    const { exit, why } = await shop.undoPurge()
    expect([exit, await shop.listKeys()], why).toEqual(['ok', sorted(OLD, NEW, NEWER)])
  })
})

describe('a killed run of --restore-purged', () => {
  const STEPS = ['save-topic', 'replace-topic', 'load-data']

  it.each(STEPS.flatMap((step) => ['resume', 'new run'].map((how) => [step, how])))(
    'ends with all records and offsets after %s and a %s',
    async (step, how) => {
      const { shop, whole } = await openPurged('an increment')
      const unread = await shop.listUnread('billing')
      const takeOver = await shop.killAfter(step)
      await shop.backUp()
      const { deps, events } = await shop.compose(topicScenario, PURGED, { takeOver })
      const { exit, why } = await executeRun(deps, how === 'resume' ? takeOver : undefined)
      expect([exit, await shop.read(), await shop.listUnread('billing')], why).toEqual(['ok', whole, unread])
      const notes = events.flatMap((event) => (event.type === 'note' ? [event.text] : []))
      expect(notes).not.toContainEqual(expect.stringContaining('deciding again'))
    },
  )

  it('is not continued without the flag, and can be abandoned and begun again', async () => {
    const { shop, whole } = await openPurged()
    const takeOver = await shop.killAfter('load-data')
    expect((await shop.recover(topicScenario, {}, { takeOver })).why).toContain('would mix their records')
    await abandon(shop, takeOver, { topics: 'delete', producersStopped: true })
    const { exit, why } = await shop.undoPurge()
    expect([exit, await shop.read()], why).toEqual(['ok', whole])
  })
})

describe('the command line', () => {
  const openCommandLine = useCommandLine()
  const GRANTS = '--allow change,delete --confirm prod'

  it('advises the flag first after a purge, and only then', async () => {
    const { run, cluster, backUp } = await stageCluster(openCommandLine())
    await backUp()
    expect((await run(5, 'recover topic orders')).text).not.toContain('--restore-purged')
    await cluster.write.restore.deleteRecords([{ topic: 'orders', partition: 0, before: 3n }], NO_ABORT)
    await produce(cluster, ['orders'], 'd')
    expect((await run(5, 'recover topic orders --retained-only')).text).toMatch(
      /kdr recover topic orders --restore-purged(?! --retained-only).*removes every record after TIME.*--to-time TIME/,
    )
    const { recovery } = JSON.parse((await run(0, `recover topic orders --restore-purged ${GRANTS} -o json`)).out)
    expect(recovery).toMatchObject({ status: 'complete', restored: 4, purged: { records: 3, missing: [] } })
    expect(readValues(cluster, 'orders')).toEqual([...'abcd'])
  })

  it.each(['--to-time 2026-01-01T00:00:00Z', '--retained-only'])('refuses the flag with %s', async (flag) => {
    const { code, text } = await openCommandLine().kdr(`recover topic orders --restore-purged ${flag}`)
    expect([code, text]).toEqual([2, expect.stringContaining('contradict each other')])
  })
})
