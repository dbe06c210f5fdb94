// kdr recover topic and kdr recover offsets with a difficult past: killed runs, slow, partial, damaged and merged
// backups, timestamps out of order, and parts of the cluster that do not answer.
import { describe, expect, it } from 'vitest'
import { withMerger } from '../../../src/backup/merge/merge-archives.ts'
import { scanBackupStore } from '../../../src/backup/read/catalog.ts'
import { createCatalogCache } from '../../../src/backup/read/catalog-cache.ts'
import { openStoredTopic } from '../../../src/backup/read/opened-store.ts'
import { leaseStore, listLeasedArchives } from '../../../src/backup/read/read-leases.ts'
import { hasAnyRecord, readFirstRecords } from '../../../src/backup/recover/compare-records.ts'
import { partitionByMurmur2 } from '../../../src/backup/recover/route-records.ts'
import type { RunDeps } from '../../../src/engine/interaction.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { runningClientsGuard } from '../../../src/judgement/guards/clients.ts'
import { encodeBatches } from '../../../src/model/batches/records.ts'
import { patchForProduce } from '../../../src/model/batches/rewrite.ts'
import { known, unknown } from '../../../src/model/known.ts'
import type { Survey } from '../../../src/model/survey.ts'
import { offsetsScenario } from '../../../src/scenarios/offsets/index.ts'
import { loadRunbook, type RecoveryOptions } from '../../../src/scenarios/shared/scenario.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { describeUnsavedPeriod } from '../../../src/steps/data/report-topics.ts'
import type { TopicReport } from '../../../src/steps/data-context.ts'
import { readRunningClients } from '../../../src/survey/clients.ts'
import { readClusterContents } from '../../../src/survey/contents.ts'
import { days } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { numbered, Shop, toStoreSources } from '../data-recovery-setup.ts'
import { backUpSimulation } from '../restore-setup.ts'

const [OLD, NEW, NEWER] = [numbered('old', 30), numbered('new', 12), numbered('newer', 9)]

const expectKeys = async (shop: Shop, ...keys: (readonly string[])[]) => {
  const partitions = await shop.readKeys()
  expect([partitions.length, partitions.flat().sort()]).toEqual([3, keys.flat().sort()])
}

const openBackedUp = async (): Promise<Shop> => {
  const shop = new Shop()
  await shop.send(OLD)
  await shop.consume('billing', 3)
  await shop.backUp()
  return shop
}

const recreate = async (shop: Shop): Promise<Shop> => {
  await shop.break('recreate-topic')
  await shop.send(NEW)
  return shop
}

const sendAt = async (
  { simulation: { write } }: Shop,
  key: string,
  timestamp: number,
  partition = 0,
): Promise<void> => {
  const record = { offset: 0n, timestamp, key: Buffer.from(key), value: Buffer.from(key), headers: [] }
  const { batch } = encodeBatches([record], { codec: 0, maxBytes: 1000 })[0]!
  patchForProduce(batch, await write.restore.producer(NO_ABORT), 0)
  expect(await write.restore.produceRaw([{ topic: 'orders', partition, batch }], NO_ABORT)).toMatchObject([
    { error: null },
  ])
}

/** Kills a recovery of the topic after the action of this step, and returns its run. */
const killAfter = async (shop: Shop, step: string, given: Partial<RunDeps<RecoveryOptions>> = {}): Promise<string> => {
  const { deps } = await shop.compose(topicScenario, {}, given)
  const events: typeof deps.events = (event) => {
    if (event.type !== 'step.acted' || event.step !== step) return
    const [run = ''] = shop.simulation.store.list()
    shop.simulation.crashAfterLine(shop.simulation.store.find(run).read().lines.length + 1)
  }
  await executeRun({ ...deps, events }).catch(() => {})
  shop.simulation = shop.simulation.reboot()
  await shop.simulation.clock.sleep(1000)
  const [run = ''] = shop.simulation.store.list()
  expect(shop.simulation.store.find(run).read().lines.join()).not.toContain('"run.finished"')
  return run
}

/** A backup that begins before the returned time, and reads the cluster after `meanwhile`. */
const backUpSlowly = async (shop: Shop, meanwhile: () => Promise<void>): Promise<number> => {
  const { simulation } = shop
  const { backup } = simulation.ports
  let time = 0
  const topics: typeof backup.topics = async (...request) => {
    if (time === 0) {
      await simulation.clock.sleep(1000)
      time = simulation.clock.now()
      await simulation.clock.sleep(1000)
      await meanwhile()
    }
    return backup.topics(...request)
  }
  await backUpSimulation(
    { ...simulation, ports: { ...simulation.ports, backup: { ...backup, topics } } },
    shop.store,
    'incremental',
  )
  await simulation.clock.sleep(1000)
  return time
}

describe('the recovery of a topic', () => {
  it('finds the records of a topic that was recreated three days ago, although a killed run has since backed up and deleted the new topic', async () => {
    const shop = await recreate(await openBackedUp())
    await shop.simulation.clock.sleep(days(3))
    const takeOver = await killAfter(shop, 'replace-topic')
    const result = await shop.recover(topicScenario, {}, { takeOver })
    expect(result.report, result.why).toMatchObject({ restored: 30, appended: 12 })
    await expectKeys(shop, OLD, NEW)
  })

  it('restores the topic as it was at a --to-time after an earlier recovery, although no single backup has that state', async () => {
    const shop = await recreate(await openBackedUp())
    await shop.recover(topicScenario)
    const toTime = shop.simulation.clock.now()
    await shop.send(NEWER)
    const result = await shop.recover(topicScenario, { toTime })
    expect(result.report, result.why).toMatchObject({ restored: 42, appended: 0, removed: 9 })
    await expectKeys(shop, OLD, NEW)
  })

  it('keeps the records that a producer wrote during an interrupted restore, whatever their timestamps', async () => {
    const shop = await openBackedUp()
    await sendAt(shop, 'future', shop.simulation.clock.now() + 600_000, partitionByMurmur2(Buffer.from('future'), 3))
    await shop.backUp()
    await recreate(shop)
    const takeOver = await killAfter(shop, 'load-data')
    await shop.send(NEWER)
    await sendAt(shop, 'past', 1000)
    const result = await shop.recover(topicScenario, {}, { takeOver })
    expect(result.report, result.why).toMatchObject({ status: 'complete', appended: 22, removed: 0 })
    await expectKeys(shop, OLD, NEW, NEWER, ['future', 'past'])
  })

  it('protects the backups that it reads with a lease, and resumes from a merged archive that has replaced them', async () => {
    const shop = await openBackedUp()
    await shop.send(NEWER)
    const increments = [await shop.backUp(), await shop.backUp()]
    await recreate(shop)
    const { store } = shop
    store.objects.set('incremental_backup_20260101_000000000.of-protect', Buffer.alloc(0))
    const sources = toStoreSources(store)
    const openStore = async () => ({ ...(await sources.openStore()), ...leaseStore(store, shop.simulation.clock) })
    const scenario = await loadRunbook(topicScenario, { ...sources, openStore })
    const takeOver = await killAfter(shop, 'replace-topic', { scenario })
    const { clock } = shop.simulation
    expect(await listLeasedArchives(store, clock.now(), NO_ABORT)).toEqual(expect.arrayContaining(increments))
    const members = (await scanBackupStore(store, NO_ABORT)).backups.filter(({ name }) => increments.includes(name))
    await withMerger(
      {
        compression: 'none',
        encryption: null,
        keyring: null,
        kdrVersion: '0',
        holder: 'test',
      },
      { store, clock, cache: createCatalogCache(), report: () => {} },
      NO_ABORT,
      (merge) => merge({ members }),
    )
    for (const name of increments) for (const end of ['manifest.json', 'tar.gz']) store.objects.delete(`${name}.${end}`)
    const result = await executeRun((await shop.compose(topicScenario, {}, { takeOver })).deps, takeOver)
    expect(result.outcome, result.why).toBe('recovered')
    await expectKeys(shop, OLD, NEWER, NEW)
  })

  it('removes the records written after --to-time even if they are in a backup that began before that time', async () => {
    const shop = await openBackedUp()
    const toTime = await backUpSlowly(shop, () => shop.send(NEW))
    const result = await shop.recover(topicScenario, { toTime })
    expect(result.report, result.why).toMatchObject({ removed: 12 })
    await expectKeys(shop, OLD)
  })

  it.each(['tar.gz', 'manifest.json'])('is incomplete if the %s of a later backup is damaged', async (file) => {
    const shop = await openBackedUp()
    await shop.send(NEW)
    const damaged = await shop.backUp()
    shop.store.objects.set(`${damaged}.${file}`, Buffer.from('x'))
    await shop.break('delete-topic')
    const report = (await shop.recover(topicScenario)).report as TopicReport
    expect(report).toMatchObject({ status: 'incomplete', restored: 30, warnings: [expect.stringContaining(damaged)] })
    expect(report.unsaved.map(describeUnsavedPeriod).join()).toContain('no backup that kdr can use')
  })

  it('recognises that a record is already in a backup even if an earlier segment of that backup has a later timestamp', async () => {
    const shop = new Shop()
    const now = shop.simulation.clock.now()
    await sendAt(shop, 'future', now + 600_000)
    await shop.backUp()
    await sendAt(shop, 'first', now)
    const open = (name: string) => openStoredTopic({ store: shop.store, keyring: null }, name, 'orders', NO_ABORT)
    const earlier = await open(await shop.backUp())
    for (const key of ['first', 'another']) {
      await shop.break('recreate-topic')
      await sendAt(shop, key, now)
      const firsts = await readFirstRecords(await open(await shop.backUp()), NO_ABORT)
      expect(await hasAnyRecord(earlier, firsts, NO_ABORT)).toBe(key === 'first')
    }
  })

  it.each([
    ['refused', true],
    ['recovered', false],
  ])(
    'ends as %s if the backup that it makes before deleting the topic could not read a consumer group (the group reads the topic: %s)',
    async (outcome, reads) => {
      const shop = await recreate(await openBackedUp())
      if (reads) await shop.consume('billing', 4)
      const groupOffsets = () => Promise.reject(new KdrError('no coordinator', { code: 'no-coordinator' }))
      const result = await shop.recover(
        topicScenario,
        {},
        { ports: { ...shop.simulation.ports, backup: { ...shop.simulation.ports.backup, groupOffsets } } },
      )
      expect(result.outcome, result.why).toBe(outcome)
      if (!reads) return
      expect([result.why, await shop.readKeys()]).toEqual([
        expect.stringContaining('lacks the offsets of billing'),
        [NEW],
      ])
      expect((await shop.recover(topicScenario)).report).toMatchObject({
        status: 'complete',
        groups: [{ repeats: 12 }],
      })
    },
  )
})

it.each([
  { leader: 1, refusal: expect.objectContaining({ lacksData: true }) },
  { leader: -1, refusal: null },
])(
  'assumes that no producer writes to a partition whose offsets it cannot read only if that partition has no leader (leader: $leader)',
  async ({ leader, refusal }) => {
    const { ports } = (await openBackedUp()).simulation
    const contents = await readClusterContents(ports, null, NO_ABORT, () => {})
    const offsets: typeof ports.kafka.offsets = async (_, partitions) =>
      partitions.map((at) => ({ ...at, offset: unknown('no answer', 'ListOffsets'), leaderEpoch: null }))
    const topics: typeof ports.backup.topics = async (...request) => {
      const listing = await ports.backup.topics(...request)
      const led = listing.topics.map((each) => ({
        ...each,
        partitions: each.partitions.map((at) => ({ ...at, leader })),
      }))
      return { ...listing, topics: led }
    }
    const silent = { ...ports, kafka: { ...ports.kafka, offsets }, backup: { ...ports.backup, topics } }
    for (const first of [contents, await readClusterContents(silent, null, NO_ABORT, () => {})]) {
      const clients = known(await readRunningClients(silent, first, 5000, NO_ABORT), 'test')
      const now = { clients, rights: unknown('not read', 'test') } as Survey
      expect(runningClientsGuard(() => ({ topics: ['orders'], groups: [] })).check(now, null)[0] ?? null).toEqual(
        refusal,
      )
    }
  },
)

describe("the recovery of a consumer group's offsets", () => {
  it('skips a backup that began before --to-time but saved the offsets after they were reset', async () => {
    const shop = await openBackedUp()
    const unread = await shop.listUnread('billing')
    const toTime = await backUpSlowly(shop, () => shop.break('reset-offsets'))
    const result = await shop.recover(offsetsScenario, { toTime })
    expect(await shop.listUnread('billing'), result.why).toEqual(unread)
  })

  it('restores a deleted group from a backup of all topics, not from a newer partial one, and is incomplete if --backup names the partial one', async () => {
    const shop = await openBackedUp()
    const { write, state } = shop.simulation
    const other = { topic: 'other', partition: 0, offset: 0n, leaderEpoch: -1, metadata: '' }
    await write.restore.commitOffsets('billing', [other], NO_ABORT)
    const whole = await shop.backUp()
    const backup = await backUpSimulation(shop.simulation, shop.store, 'full', ['orders'])
    state.groups.delete('billing')
    expect((await shop.recover(offsetsScenario)).report).toMatchObject({
      status: 'complete',
      source: { name: whole },
      offsets: { length: 4 },
    })
    state.groups.delete('billing')
    expect((await shop.recover(offsetsScenario, { backup })).report).toMatchObject({
      status: 'incomplete',
      warnings: [expect.stringContaining('leaves out 1 topic')],
    })
  })

  it('lists the candidates and sets no offset if the group has jumped forward more than once', async () => {
    const shop = await openBackedUp()
    const unread = await shop.listUnread('billing')
    await shop.break('reset-offsets')
    const later = await shop.backUp()
    await shop.send(NEW)
    await shop.consume('billing')
    const { outcome, why } = await shop.recover(offsetsScenario)
    expect(outcome).toBe('refused')
    expect(await shop.listUnread('billing')).toEqual([])
    const [newer, backup = null] = why.match(/\w+_backup_\w+/g) ?? []
    expect(newer).toBe(later)
    expect(why).toContain(`${NEW.length} offsets back`)
    await shop.recover(offsetsScenario, { backup })
    expect(await shop.listUnread('billing')).toEqual([...unread, ...NEW].sort())
  })
})
