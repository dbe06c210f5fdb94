// A store with hours of real backups that nothing has merged, in memory. Each reader must find there what a listing of
// every backup shows, at a cost that does not depend on the store's age.
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'
import { beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { openDirectoryStore } from '../../../../src/adapters/directory/open-directory.ts'
import { systemClock } from '../../../../src/adapters/system/clock.ts'
import { chooseLatest } from '../../../../src/backup/choose/latest.ts'
import { extendChainLock } from '../../../../src/backup/create/chain-lock.ts'
import { findDeletedTopics } from '../../../../src/backup/history/deleted-topics.ts'
import { findNotedBackup } from '../../../../src/backup/history/noted-losses.ts'
import { planStorePrune } from '../../../../src/backup/prune/plan-store.ts'
import { listBackupRemovals, removeBackups } from '../../../../src/backup/prune/remove.ts'
import { listReplacedArchives } from '../../../../src/backup/prune/replaced-archives.ts'
import { findBackup, scanBackupStore, scanStoreFor, updateStoreIndex } from '../../../../src/backup/read/catalog.ts'
import {
  createCatalogCache,
  getCatalogCache,
  releaseUnfolded,
  withCatalogCache,
} from '../../../../src/backup/read/catalog-cache.ts'
import { openBackupChain } from '../../../../src/backup/read/chain.ts'
import { findLongChain, listLongChain, openChainSample } from '../../../../src/backup/read/chain-sample.ts'
import { countArchives, linkBackups } from '../../../../src/backup/read/links.ts'
import { withQuickCatalog } from '../../../../src/backup/read/quick-store.ts'
import { toVerificationFileName } from '../../../../src/backup/read/verifications.ts'
import { listBackedUpLogs } from '../../../../src/backup/resets/returned-records.ts'
import { openChainEnd } from '../../../../src/backup/resets/shrunken-logs.ts'
import { measureChainCosts } from '../../../../src/backup/restore/costs.ts'
import { estimateStoredPartitions } from '../../../../src/backup/restore/estimate-partitions.ts'
import { type ResetNote, writeResetNote } from '../../../../src/backup/store/reset-notes.ts'
import { readRestoreFacts } from '../../../../src/cli/commands/readiness/restore-facts.ts'
import { sumBy } from '../../../../src/collections.ts'
import { openRecoveryStore } from '../../../../src/operations/backups.ts'
import type { OperationPorts, StoreAccess } from '../../../../src/operations/ports.ts'
import { withRunScope } from '../../../../src/operations/run.ts'
import type { BackupStore } from '../../../../src/ports/backup-store.ts'
import { days, hours, minutes, parseInstant, seconds } from '../../../../src/units.ts'
import { FakeCluster, makeBatch, makeFakePartition } from '../../../helpers/fake-cluster.ts'
import { createKdrRunner } from '../../../helpers/kdr.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'
import { ProtectProcess } from '../../../helpers/protect-process.ts'
import { appendBatch, NO_JOURNAL } from '../../../helpers/protected-store.ts'

const BACKUPS = 720
/** The topic `short-lived` gets a new id after this backup, in the middle of an hour. */
const RECREATED_AFTER = 150

const writer = new ProtectProcess({})
const names: string[] = []
const getName = (at: number) => names.at(at) as string

beforeAll(async () => {
  const { cluster } = writer
  const [orders] = cluster.topic('orders', makeFakePartition(makeBatch(0, 1))).partitions
  cluster.topic('quiet', makeFakePartition(makeBatch(0, 3)))
  cluster.topic('short-lived', makeFakePartition(makeBatch(0, 2)))
  writer.onBackup = (name) => names.push(name)
  while (names.length < BACKUPS) {
    if (names.length === RECREATED_AFTER + 1) cluster.topic('short-lived', makeFakePartition()).id = 'new id'
    appendBatch(orders!, 1)
    await writer.round(seconds(36))
  }
}, 600_000)

/** Returns a copy of the store and the cluster. `open` gives the store to a new process, and counts its requests. */
const copyStore = (policy = {}) => {
  const kdr = new ProtectProcess(policy)
  kdr.now = writer.now
  for (const [name, content] of writer.store.objects) kdr.store.objects.set(name, content)
  for (const [name, topic] of writer.cluster.topics) {
    const partitions = topic.partitions.map((one) => ({ ...one, batches: [...one.batches] }))
    kdr.cluster.topics.set(name, { ...topic, partitions })
  }
  const used = { reads: 0, listed: 0 }
  const open = (): BackupStore => {
    Object.assign(used, { reads: 0, listed: 0 })
    const counting: BackupStore = {
      ...kdr.store,
      read: (...given) => {
        used.reads += 1
        return kdr.store.read(...given)
      },
      async *list(...given) {
        for await (const object of kdr.store.list(...given)) {
          used.listed += 1
          yield object
        }
      },
    }
    return withCatalogCache(counting, createCatalogCache(kdr.clock))
  }
  const index = async () => {
    const store = open()
    await scanBackupStore(store, NO_ABORT)
    await updateStoreIndex(store, [], NO_ABORT)
  }
  const listIndexes = () => [...kdr.store.objects.keys()].filter((name) => name.startsWith('index/'))
  return { kdr, used, open, index, listIndexes, scan: () => scanBackupStore(open(), NO_ABORT) }
}

describe('the listing', () => {
  it('stands for every backup and record with few entries', async () => {
    const { scan, open } = copyStore()
    const listing = await scan()
    expect(listing.backups.length).toBeLessThan(BACKUPS / 2)
    expect(countArchives(listing.backups)).toBe(BACKUPS)
    expect([...listing.damaged, ...listing.loose, ...linkBackups(listing).broken]).toEqual([])

    const whole = await scanStoreFor(open(), { around: names }, NO_ABORT)
    expect(whole.backups.map(({ name }) => name)).toEqual(names)
    for (const key of ['records', 'bytes'] as const)
      expect(sumBy(listing.backups, (one) => one[key])).toBe(sumBy(whole.backups, (one) => one[key]))
  })

  it.each([false, true])('has the last backup of a recreated topic (by samples: %s)', async (isQuick) => {
    const { kdr, open } = copyStore()
    const store = isQuick ? withQuickCatalog(open(), () => {}) : open()
    const topics = Array.from(kdr.cluster.topics, ([name, { id }]) => ({ name, id }))
    const search = { present: { clusterId: 'cluster-1', topics }, since: 0, now: kdr.now }
    expect(await findDeletedTopics(store, search, NO_ABORT)).toMatchObject([
      { name: 'short-lived', backup: getName(RECREATED_AFTER) },
    ])
  })

  it('has the backups that a later note refers to, by name or by time', async () => {
    const { kdr, index, scan, open } = copyStore()
    await index()
    const { backups } = await scanStoreFor(open(), { around: [getName(350)] }, NO_ABORT)
    const lastSeenAt = parseInstant(backups.find(({ name }) => name === getName(350))?.date ?? '')
    const ids = { clusterId: 'cluster-1', formerClusterId: 'cluster-1', topics: [], by: '', at: kdr.now }
    const notes: ResetNote[] = [
      { ...ids, kind: 'noticed', lastSeenAt },
      { ...ids, kind: 'loaded', lastSeenAt: kdr.now, source: getName(250) },
    ]
    for (const note of notes) await writeResetNote(kdr.store, note, NO_ABORT)
    const listing = await scan()
    expect(notes.map((note) => findNotedBackup(listing.backups, note)?.name)).toEqual([getName(350), getName(250)])
    expect(countArchives(listing.backups)).toBe(BACKUPS)
  })

  it('lets a restore open every archive up to a hidden backup', async () => {
    const { index, open } = copyStore()
    await index()
    const chain = await openBackupChain(open(), getName(333), null, NO_ABORT)
    expect(chain.map(({ manifest }) => manifest.name)).toEqual(names.slice(0, 334))
  })

  it('gives other readers than a diagnosis the newest record of a quiet log', async () => {
    const logs = listBackedUpLogs(await openChainEnd(copyStore().open(), getName(-1), NO_ABORT), ['quiet'])
    expect(logs[0]?.newestAt).toBeGreaterThan(0)
  })

  it('gives a diagnosis every log of a long chain from its last archives', async () => {
    const { open, used } = copyStore()
    const store = withQuickCatalog(open(), () => {})
    await scanBackupStore(store, NO_ABORT)
    used.reads = 0
    const logs = listBackedUpLogs(await openChainEnd(store, getName(-1), NO_ABORT), ['orders', 'quiet'])
    expect(logs).toMatchObject([
      { topic: 'orders', records: BACKUPS + 1 },
      { topic: 'quiet', records: 3 },
    ])
    expect(used.reads).toBeLessThan(20)
  })
})

describe('the index', () => {
  it('saves a new process the old hours and all manifest files', async () => {
    const { index, scan, used } = copyStore()
    const before = await scan()
    await index()
    expect(await scan()).toEqual(before)
    expect(used.reads).toBe(1)
    expect(used.listed).toBeLessThan(BACKUPS)
  })

  it('is ignored and written again if it is damaged', async () => {
    const { kdr, index, scan, listIndexes } = copyStore()
    const before = await scan()
    await index()
    const [file = ''] = listIndexes()
    kdr.store.objects.set(file, Buffer.from(kdr.store.objects.get(file) as Buffer).fill(0, 500, 501))
    expect(await scan()).toEqual(before)
    await index()
    const rebuilt = gunzipSync(kdr.store.objects.get(listIndexes().sort()[0] ?? '') as Buffer)
    expect(JSON.parse(String(rebuilt)).schema).toBe('kdr/store-index/1')
  })

  it('hides a missing archive for two hours at most, and never from the choice of latest', async () => {
    const { kdr, index, scan, open } = copyStore()
    await index()
    kdr.store.objects.delete(`${getName(260)}.tar.gz`)
    const latest = await chooseLatest(open(), { identify: async () => null }, NO_ABORT)
    expect(latest.backup.name).toBe(getName(259))
    kdr.now += hours(2)
    expect((await scan()).damaged).toMatchObject([{ name: getName(260) }])
  })

  it('hides no missing archive from the choice of latest in an hour without a fold', async () => {
    const { kdr, index, open } = copyStore()
    const note = { kind: 'loaded', clusterId: 'other', formerClusterId: 'other', by: '', at: 0, lastSeenAt: 0 } as const
    // Every backup of the third hour is pinned.
    const sources = { source: getName(195), otherSources: names.slice(195, 305) }
    await writeResetNote(kdr.store, { ...note, ...sources, topics: [] }, NO_ABORT)
    await index()
    kdr.store.objects.delete(`${getName(260)}.tar.gz`)
    expect((await chooseLatest(open(), { identify: async () => null }, NO_ABORT)).backup.name).toBe(getName(259))
  })

  it('hides no backup from a recovery, although it comes from a store that lacks the end of the chain', async () => {
    const { kdr, index, open, scan } = copyStore()
    // No later backup points into the first hour, because the next ones are gone from both stores.
    const increments = [...kdr.store.objects].filter(([name]) => getName(80) < name && name < getName(105))
    for (const [name] of increments) kdr.store.objects.delete(name)
    await index()
    for (const [name, content] of increments) if (name < getName(85)) kdr.store.objects.set(name, content)
    expect((await scan()).backups.map(({ name }) => name)).not.toContain(getName(84))

    const access = { open: async () => open(), loadKeyring: async () => null } as StoreAccess
    const ports = { localState: { clock: kdr.clock } } as OperationPorts
    const { backups } = await withRunScope(ports, { dryRun: true }, async (scope) =>
      scanBackupStore((await openRecoveryStore(scope, () => access)()).store, NO_ABORT),
    )
    expect(backups.map(({ name }) => name)).toContain(getName(84))
  })

  it('is ignored altogether once one of its hours has changed', async () => {
    const { kdr, index, open } = copyStore()
    await index()
    for (const at of [160, 360]) kdr.store.objects.delete(`${getName(at)}.tar.gz`)
    const { damaged } = await scanStoreFor(open(), { around: [getName(360)] }, NO_ABORT)
    expect(damaged).toMatchObject([{ name: getName(160) }, { name: getName(360) }])
  })

  it('is renewed by the command that finds it wrong, so that kdr backup list shows the broken chain', async () => {
    const kdr = createKdrRunner()
    onTestFinished(kdr.remove)
    const path = join(kdr.home, 'store')
    for (const [name, content] of writer.store.objects) {
      mkdirSync(dirname(join(path, name)), { recursive: true })
      writeFileSync(join(path, name), content)
    }
    const store = withCatalogCache(openDirectoryStore({ path }), createCatalogCache(systemClock))
    await scanBackupStore(store, NO_ABORT)
    await updateStoreIndex(store, [], NO_ABORT)
    const run = async (...args: string[]) => (await kdr(['backup', ...args, '--store', path])).out
    const countIndexes = () => readdirSync(join(path, 'index')).length

    expect(await run('show', 'latest')).toContain(`about ${BACKUPS + 4} records with its chain`)
    expect(countIndexes()).toBe(1)
    rmSync(join(path, `${getName(260)}.tar.gz`))
    expect(await run('show', 'latest')).toContain(`${getName(259)}: incremental, complete`)
    expect(countIndexes()).toBe(2)
    expect(await run('list', '--last', '1')).toMatch(new RegExp(`${getName(-1)} +INCOMPLETE`))
  }, 120_000)

  it('is not replaced by a process that has not yet seen the missing archive', async () => {
    const { kdr, index, open, scan } = copyStore()
    await index()
    const [unaware, finder] = [open(), open()]
    await scanBackupStore(unaware, NO_ABORT)
    kdr.store.objects.delete(`${getName(260)}.tar.gz`)
    await scanStoreFor(finder, { around: [getName(260)] }, NO_ABORT)
    await updateStoreIndex(finder, [], NO_ABORT)
    for (let round = 0; round < 25; round += 1) {
      await kdr.backUpByHand(Object.assign(new FakeCluster(), { clusterId: 'other' }), 'full')
      kdr.now += seconds(2)
      await updateStoreIndex(unaware, [], NO_ABORT)
    }
    expect((await scan()).damaged).toMatchObject([{ name: getName(260) }])
  })

  it('is ignored if it unpacks to more than 100 times its size', async () => {
    const { kdr, index, open, listIndexes } = copyStore()
    await index()
    const [file = ''] = listIndexes()
    const content = JSON.parse(String(gunzipSync(kdr.store.objects.get(file) as Buffer)))
    kdr.store.objects.set(file, gzipSync(JSON.stringify({ ...content, padding: 'x'.repeat(20_000_000) })))
    const store = open()
    expect(countArchives((await scanBackupStore(store, NO_ABORT)).backups)).toBe(BACKUPS)
    expect(getCatalogCache(store).sealed).toSatisfy(({ indexed, isIndexWrong }) => isIndexWrong && !indexed)
  })

  it('does not keep archives unusable that have been thawed', async () => {
    const { kdr, index, scan } = copyStore()
    for (const name of names.slice(150, 350)) kdr.store.archived.add(`${name}.tar.gz`)
    await index()
    kdr.store.archived.clear()
    expect((await scan()).damaged).toEqual([])
  })

  it('does not hide backups that have been put back', async () => {
    const { kdr, index, scan } = copyStore()
    const files = [...kdr.store.objects].filter(([name]) => getName(250) < name && name < getName(260))
    for (const [name] of files) kdr.store.objects.delete(name)
    await index()
    expect(linkBackups(await scan()).isUsable(getName(-1))).toBe(false)
    for (const [name, content] of files) kdr.store.objects.set(name, content)
    expect(linkBackups(await scan()).isUsable(getName(-1))).toBe(true)
  })

  it('is noticed to be stale when its chain is deleted', async () => {
    const { kdr, index, scan } = copyStore()
    await index()
    for (const name of names.slice(0, -110))
      for (const suffix of ['.tar.gz', '.manifest.json']) kdr.store.objects.delete(`${name}${suffix}`)
    expect((await scan()).backups.map(({ name }) => name)).toEqual(names.slice(-110))
  })
})

describe('a sample of a long chain', () => {
  it('gives readiness the size of the whole chain, with few reads', async () => {
    const { index, open, used } = copyStore()
    await index()
    const archives = await openBackupChain(open(), getName(-1), null, NO_ABORT)
    const { work } = await measureChainCosts({ archives, isSample: false }, NO_ABORT)
    const facts = await readRestoreFacts({ store: open(), keyring: null }, getName(-1), [], NO_ABORT)
    expect(used.reads).toBeLessThan(100)
    expect(facts.work.bytes / work.bytes).toBeCloseTo(1, 1)
    expect(facts.work.filledOffsets).toBe(work.filledOffsets)
  })

  it('counts no record of a topic from before it was recreated', async () => {
    const store = copyStore().open()
    const sample = await openChainSample(store, (await findLongChain(store, getName(-1), NO_ABORT))!, null, NO_ABORT)
    expect(estimateStoredPartitions(sample, ['orders', 'quiet', 'short-lived'])).toMatchObject([
      { topic: 'orders', records: BACKUPS + 1, dense: true },
      { topic: 'quiet', records: 3 },
      { topic: 'short-lived', records: 0 },
    ])
  })

  it('says how many records Kafka had deleted by the end of the chain', async () => {
    const { kdr, open } = copyStore()
    kdr.cluster.getPartition({ topic: 'orders', partition: 0 })!.logStart = 400n
    const { name } = await kdr.backUpByHand()
    const store = open()
    const sample = await openChainSample(store, (await findLongChain(store, name, NO_ABORT))!, null, NO_ABORT)
    expect(estimateStoredPartitions(sample, ['orders'])).toMatchObject([{ deleted: { records: 400 } }])
  })

  it('comes with the name of every archive, and with a missing one that the index hides', async () => {
    const { kdr, index, open } = copyStore()
    await index()
    const whole = { names: names.slice(0, 556), broken: undefined }
    expect(await listLongChain(open(), getName(555), NO_ABORT)).toMatchObject(whole)
    kdr.store.objects.delete(`${getName(260)}.tar.gz`)
    expect((await listLongChain(open(), getName(-1), NO_ABORT))?.broken).toContain(getName(260))
  })
})

describe('Object Lock', () => {
  it('covers the hidden backups, and its hourly check does not read them again', async () => {
    const { kdr, open, used } = copyStore()
    const locked = new Set<string>()
    const extend = async (files: readonly string[]) => {
      for (const file of files) locked.add(file)
    }
    const store = { ...open(), retention: { until: () => 1, extend } }
    const ports = { store, clock: { ...kdr.clock, monotonic: () => kdr.now } }
    const lockChain = async () => {
      const last = await findBackup(store, 'latest', NO_ABORT)
      await extendChainLock({ ports, report: () => {}, signal: NO_ABORT }, last)
    }
    await lockChain()
    expect(locked.size).toBe(2 * BACKUPS)

    kdr.now += hours(1)
    for (const _ of [1, 2]) releaseUnfolded(getCatalogCache(store))
    used.reads = 0
    await lockChain()
    expect(used.reads).toBe(0)
  })
})

describe('a prune', () => {
  const prepare = async () => {
    const copy = copyStore()
    copy.kdr.now += days(3)
    const { name } = await copy.kdr.backUpByHand(copy.kdr.cluster, 'full')
    await copy.index()
    const plan = async () => {
      const store = copy.open()
      const policy = { keepDays: 1, forget: ['short-lived'] }
      return planStorePrune(store, policy, { now: copy.kdr.now, cache: getCatalogCache(store) }, NO_ABORT)
    }
    return { ...copy, name, plan }
  }

  it('deletes every file of an old chain', async () => {
    const { kdr, name, plan, scan } = await prepare()
    const removals = listBackupRemovals(await plan())
    expect(removals.map((one) => one.name)).toEqual(names.toReversed())
    await removeBackups(kdr.store, removals, NO_JOURNAL, NO_ABORT)
    expect(await scan()).toMatchObject({ backups: [{ name }], damaged: [], loose: [] })
  })

  it('does not take the index for proof that a chain is whole', async () => {
    const { kdr, plan } = await prepare()
    kdr.store.objects.delete(`${getName(260)}.manifest.json`)
    expect((await plan()).broken.map(({ name }) => name)).toContain(getName(261))
  })
})

describe('kdr protect', () => {
  it('continues the chain from the index, and leaves it within an hour of a lost archive', async () => {
    const { kdr, index } = copyStore()
    await index()
    kdr.store.objects.delete(`${getName(260)}.tar.gz`)
    const made: string[] = []
    kdr.onBackup = (name) => made.push(name)
    const backUp = async (after: number) => {
      appendBatch(kdr.cluster.getPartition({ topic: 'orders', partition: 0 })!, 1)
      await kdr.round(after)
      await kdr.tasks.upkeep.checkListing(NO_ABORT)
    }
    for (const after of [seconds(10), hours(1), seconds(10)]) await backUp(after)
    expect(made.map((name) => name.split('_')[0])).toEqual(['incremental', 'incremental', 'full'])
  })

  it('verifies the hidden backups too', async () => {
    const { kdr } = copyStore()
    const file = `${getName(260)}.tar.gz`
    kdr.store.objects.set(file, Buffer.from(kdr.store.objects.get(file) as Buffer).fill(0, 100, 140))
    await expect(kdr.tasks.verifier.verify('cluster-1', NO_ABORT)).rejects.toThrow(`${getName(260)} is corrupted`)
    await kdr.observe()
    expect(kdr.tasks.view.links.isUsable(getName(-1))).toBe(false)
  })

  it("does not take the verification of another cluster's backup for one of its hidden backups", async () => {
    const { kdr } = copyStore()
    const other = Object.assign(new FakeCluster(), { clusterId: 'other' })
    other.topic('orders', makeFakePartition(makeBatch(0, 1)))
    kdr.skew = -minutes(100)
    const { name } = await kdr.backUpByHand(other, 'full')
    kdr.skew = 0
    kdr.store.objects.set(toVerificationFileName({ backup: name, at: kdr.now, outcome: 'intact' }), Buffer.from('{}'))
    const file = `${getName(60)}.tar.gz`
    kdr.store.objects.set(file, Buffer.from(kdr.store.objects.get(file) as Buffer).fill(0, 100, 140))
    await expect(kdr.tasks.verifier.verify('cluster-1', NO_ABORT)).rejects.toThrow(`${getName(60)} is corrupted`)
  })

  it('deletes an old chain without listing the store for each of its backups', async () => {
    const { kdr } = copyStore({ keepDays: 1, forget: ['short-lived'] })
    kdr.now += days(3)
    await kdr.backUpByHand(kdr.cluster, 'full')
    await kdr.observe()
    const list = vi.spyOn(kdr.store, 'list')
    await kdr.tasks.upkeep.remove(NO_ABORT)
    expect(kdr.store.objects.has(`${getName(0)}.tar.gz`)).toBe(false)
    expect(list.mock.calls.length).toBeLessThan(BACKUPS / 10)
  })

  it('deletes an old chain with the archives that a merge has only just replaced', async () => {
    const { kdr, scan } = copyStore({ keepDays: 1, forget: ['short-lived'] })
    kdr.now += days(3)
    const { name } = await kdr.backUpByHand(kdr.cluster, 'full')
    await kdr.observe()
    await kdr.tidy()
    expect((await scan()).backups.map((one) => one.name)).toEqual([name])
  }, 300_000)

  it('keeps the members of a merged archive that has vanished from a sealed hour', async () => {
    const { kdr } = copyStore({ keepDays: 30 })
    const { upkeep, view } = kdr.tasks
    kdr.now += minutes(10)
    await kdr.observe()
    await upkeep.merge('cluster-1', NO_ABORT)
    kdr.now += minutes(2)
    // An earlier pass has verified the merged archives, but has not got the lock.
    await listReplacedArchives(view.store, { now: kdr.now, inUse: [], cache: view.cache }, NO_ABORT)
    kdr.now += minutes(2)
    await kdr.observe()
    const merged = view.listing.backups.filter((one) => one.merged !== undefined)
    expect(merged).not.toEqual([])
    for (const { name } of merged) kdr.store.objects.delete(`${name}.tar.gz`)
    await upkeep.remove(NO_ABORT)
    expect(names.filter((name) => !kdr.store.objects.has(`${name}.tar.gz`)).length).toBe(0)
  }, 300_000)

  it('merges folded backups, hides the replaced ones, and deletes them later', async () => {
    const { kdr, scan } = copyStore()
    const { records } = await kdr.restoreLatest()
    kdr.now += minutes(10)
    await kdr.observe()
    for (let pass = 0; pass < 4; pass += 1) await kdr.tasks.upkeep.merge('cluster-1', NO_ABORT)
    const merged = await scan()
    expect(merged.backups.filter(({ folded }) => folded !== undefined)).toEqual([])
    expect(merged.backups.length).toBeLessThan(BACKUPS / 2)
    expect(linkBackups(merged).broken.size).toBe(0)

    kdr.now += minutes(2)
    await kdr.observe()
    await kdr.tasks.upkeep.remove(NO_ABORT)
    expect(kdr.store.objects.size).toBeLessThan(200)
    expect((await kdr.restoreLatest()).records).toEqual(records)
  }, 300_000)
})
