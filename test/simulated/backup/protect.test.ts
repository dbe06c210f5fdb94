// The rounds and the upkeep of kdr protect, one after the other on a simulated cluster. The process: test/long.
import { expect, it, vi } from 'vitest'
import { completeProtectSchedule, type ProtectSetup } from '../../../src/backup/protect/status.ts'
import { findBackup, scanBackupStore } from '../../../src/backup/read/catalog.ts'
import { openBackupChain } from '../../../src/backup/read/chain.ts'
import { listStoredPartitions } from '../../../src/backup/read/stored-partitions.ts'
import { listVerifications } from '../../../src/backup/read/verifications.ts'
import { buildLoadModeConfigs } from '../../../src/backup/restore/topic-configs.ts'
import { listThinnedSurveyFiles } from '../../../src/backup/store/saved-surveys.ts'
import { sumBy } from '../../../src/collections.ts'
import { toAclKey } from '../../../src/model/contents.ts'
import { toFenceMarker } from '../../../src/model/fence-acls.ts'
import { unknown } from '../../../src/model/known.ts'
import { hours, minutes, seconds } from '../../../src/units.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { parseAcl } from '../authorizer.ts'
import { recreateTopics, startProtect } from '../protect-setup.ts'
import { backUpSimulation, FIRST_TIMESTAMP, openSourceCluster, produceSampleRecords } from '../restore-setup.ts'

const open = async (more?: Partial<ProtectSetup>) => {
  const [simulation, store] = [await openSourceCluster(), createMemoryStore()]
  const protect = startProtect(simulation, store, more)
  expect(protect.health()).toBe('unhealthy')
  expect(await protect.round()).toBeNull()
  const write = () => produceSampleRecords(simulation, 'orders', 0, 0, 2, 2)
  const types = async () => (await scanBackupStore(store, NO_ABORT)).backups.map(({ type }) => type)
  return { simulation, store, protect, write, types }
}

it('writes no continuous backup for an idle cluster, but one after each new record, group offset or setting', async () => {
  const { simulation, protect, write, types } = await open()
  for (let round = 0; round < 5; round += 1) await protect.round()
  expect([await types(), protect.health()]).toEqual([['full'], 'healthy'])
  const { restore } = simulation.write
  const changes = [
    write,
    () =>
      restore.commitOffsets(
        'billing',
        [{ topic: 'orders', partition: 0, offset: 70n, leaderEpoch: 3, metadata: '' }],
        NO_ABORT,
      ),
    () => restore.alterTopics(new Map([['orders', { 'retention.ms': '999999999999' }]]), NO_ABORT),
    () => simulation.clock.sleep(minutes(10)),
  ]
  for (const [at, change] of changes.entries()) {
    await change()
    expect([await protect.round(), await protect.round()]).toEqual([null, null])
    expect(await types()).toHaveLength(at + 2)
  }
})

it('pauses continuous backups while the cluster is empty or half restored, also after a restart, and continues after the restore', async () => {
  const { simulation, store, protect, types } = await open()
  await recreateTopics(simulation, { orders: 3, people: 1, empty: 2 })
  expect(await protect.round()).toMatch(/^paused.*no topic has kept its old id/)
  for (const partition of [0, 1, 2])
    await produceSampleRecords(simulation, 'orders', partition, 0, 100 + partition * 20, 10)
  const restarted = startProtect(simulation, store)
  expect(await restarted.round(minutes(1))).toMatch(/records are missing in 1 topic, such as people/)
  expect([await types(), restarted.health()]).toEqual([['full'], 'unhealthy'])
  await produceSampleRecords(simulation, 'people', 0, 0, 30, 3)
  await restarted.round()
  expect(await restarted.round(minutes(11))).toBeNull()
  expect(restarted.health()).toBe('healthy')
})

it('kdr protect backs up the already restored topics to a separate folder during a rebuild, and leaves the latest regular backup unchanged', async () => {
  const folder = createMemoryStore()
  const { simulation, protect, write, types } = await open({ withFolder: (_, use) => use(folder) })
  const countStored = async () => {
    await protect.round()
    await protect.backUpOpened()
    if ((await scanBackupStore(folder, NO_ABORT)).backups.length === 0) return null
    const chain = await openBackupChain(folder, (await findBackup(folder, 'latest', NO_ABORT)).name, null, NO_ABORT)
    return ['orders', 'people'].map((topic) => sumBy(listStoredPartitions(chain, [topic]), ({ records }) => records))
  }
  await recreateTopics(simulation, { orders: 3, people: 1, empty: 2 })
  await produceSampleRecords(simulation, 'people', 0, 0, 3, 3)
  expect(await countStored()).toBeNull()

  for (const partition of [0, 1, 2])
    await produceSampleRecords(simulation, 'orders', partition, 0, 100 + partition * 20, 10)
  expect(await countStored()).toEqual([360, 0])
  await write()
  expect(await countStored()).toEqual([362, 0])
  expect([await types(), protect.status.state]).toEqual([['full'], 'paused'])
})

it("kdr protect keeps the separate backup that it made during a rebuild if the cluster is lost again, and names that backup's folder", async () => {
  const folders = new Map<string, MemoryStore>()
  const withFolder: ProtectSetup['withFolder'] = (name, use) => {
    const folder = folders.get(name) ?? Object.assign(createMemoryStore(), { location: `/store/${name}` })
    folders.set(name, folder)
    return use(folder)
  }
  const { simulation, store, protect, write } = await open({ withFolder })
  const rebuild = async () => {
    await recreateTopics(simulation, { orders: 3, people: 1, empty: 2 })
    for (const partition of [0, 1, 2])
      await produceSampleRecords(simulation, 'orders', partition, 0, 100 + partition * 20, 10)
  }
  const countLatest = async (folder: MemoryStore) => {
    const chain = await openBackupChain(folder, (await findBackup(folder, 'latest', NO_ABORT)).name, null, NO_ABORT)
    return sumBy(listStoredPartitions(chain, ['orders']), ({ records }) => records)
  }
  await rebuild()
  await write()
  expect(await protect.round()).toMatch(/^paused/)
  await protect.backUpOpened()
  expect(await Promise.all([...folders.values()].map(countLatest))).toEqual([362])

  await rebuild()
  // No round has seen the second loss yet.
  await protect.backUpOpened()
  const restarted = startProtect(simulation, store, { withFolder })
  const log = vi.spyOn(restarted.status, 'log')
  for (const each of [protect, restarted]) {
    expect(await each.round()).toMatch(/^paused/)
    await each.backUpOpened()
  }

  expect(await Promise.all([...folders.values()].map(countLatest))).toEqual([362, 360])
  const [first] = folders.keys()
  expect(log.mock.calls).toContainEqual([
    'warning',
    expect.stringContaining(`--store /store/${first} --existing recreate`),
  ])
})

it('kdr protect pauses its backups when the topics were recreated empty, and continues once the operator has made a backup by hand', async () => {
  const { simulation, store, protect } = await open()
  await recreateTopics(simulation, { orders: 3, people: 1, empty: 2 })
  expect(await protect.round()).toMatch(/^paused/)
  await backUpSimulation(simulation, store)
  expect(await protect.round()).toBeNull()
})

it('continues its chain of backups after one topic was recreated', async () => {
  const { simulation, protect, types } = await open()
  await recreateTopics(simulation, { people: 1 })
  expect(await protect.round()).toBeNull()
  expect(await types()).toEqual(['full', 'incremental'])
})

it('skips a topic while a restore loads it, backs up the others, and backs up that topic from its start afterwards', async () => {
  const { simulation, store, protect, write } = await open()
  const { restore } = simulation.write
  const configs = buildLoadModeConfigs({}, 0, null)
  await restore.createTopics([{ name: 'loaded', partitions: 1, replicationFactor: 3, configs }], NO_ABORT)
  const countStored = async () => {
    const chain = await openBackupChain(store, (await findBackup(store, 'latest', NO_ABORT)).name, null, NO_ABORT)
    return ['loaded', 'orders'].map((topic) => sumBy(listStoredPartitions(chain, [topic]), ({ records }) => records))
  }
  for (const round of [1, 2]) {
    await produceSampleRecords(simulation, 'loaded', 0, 0, 10, 10)
    await write()
    expect(await protect.round(seconds(20))).toMatch(/no restorable moment for topic loaded/)
    expect(await countStored()).toEqual([0, 320 + 2 * round])
  }
  expect(protect.health()).toBe('unhealthy')
  // The restore is dead, and an application writes.
  await produceSampleRecords(simulation, 'loaded', 0, simulation.clock.now() + 1 - FIRST_TIMESTAMP, 5, 5)
  expect(await protect.round()).toMatch(/no restorable moment for topic loaded/)
  expect(await countStored()).toEqual([25, 324])
  await restore.deleteRecords([{ topic: 'loaded', partition: 0, before: 10n }], NO_ABORT)
  await restore.alterTopics(new Map([['loaded', { 'compression.type': null }]]), NO_ABORT)
  expect([await protect.round(), protect.health(), await countStored()]).toEqual([null, 'healthy', [15, 324]])
})

it.each(['hides', 'shows'])('backs up the other topics at once if a fence denies a topic, and %s it', async (how) => {
  const { simulation, store, write } = await open()
  const { backup, kafka } = simulation.ports
  const fence = parseAcl('DENY User:* ALL TOPIC people')
  const isFenced = () => simulation.state.security.acls?.has(toAclKey(fence)) === true
  const topics: typeof backup.topics = async (names, until) => {
    const all = await backup.topics(names, until)
    const visible = all.topics.filter(({ name }) => name !== 'people')
    return isFenced() && how === 'hides' ? { ...all, topics: visible, complete: unknown('denied', 'Metadata') } : all
  }
  const protect = startProtect(simulation, store, {
    ports: { backup: { ...backup, topics }, kafka, schemas: async () => null, store, clock: simulation.clock },
  })
  const countStored = async (topic: string) => {
    const chain = await openBackupChain(store, (await findBackup(store, 'latest', NO_ABORT)).name, null, NO_ABORT)
    return sumBy(listStoredPartitions(chain, [topic]), ({ records }) => records)
  }
  const people = await countStored('people')
  simulation.state.security.acls = new Map([fence, toFenceMarker(fence)].map((acl) => [toAclKey(acl), acl]))
  simulation.state.security.may = (_, name) => name !== 'people' || !isFenced()
  for (const round of [1, 2]) {
    await write()
    expect(await protect.round()).toMatch(/no restorable moment for topic people/)
    expect(await countStored('orders')).toBe(320 + 2 * round)
  }
  simulation.state.security.acls.clear()
  await write()
  expect([await protect.round(), protect.health(), await countStored('people')]).toEqual([null, 'healthy', people])
})

it('waits a minute before it writes an incomplete backup, and is unhealthy until a backup is complete again', async () => {
  const { simulation, store, types } = await open()
  const { backup, kafka } = simulation.ports
  let denied = true
  const acls: typeof backup.acls = async (until) => (denied ? unknown('denied', 'DescribeAcls') : backup.acls(until))
  const protect = startProtect(simulation, store, {
    ports: { backup: { ...backup, acls }, kafka, schemas: async () => null, store, clock: simulation.clock },
  })
  expect(await protect.round()).toMatch(/would be incomplete/)
  expect(await types()).toEqual(['full'])
  expect(await protect.round(minutes(1))).toMatch(/is incomplete/)
  expect([await types(), protect.health()]).toEqual([['full', 'incremental'], 'unhealthy'])
  denied = false
  expect([await protect.round(), protect.health()]).toEqual([null, 'healthy'])
})

it('verifies each archive only once, also after a restart, and begins a new backup chain after it finds damage', async () => {
  const { simulation, store, protect, write, types } = await open()
  await protect.verify()
  const [full = ''] = [...store.objects.keys()].filter((name) => name.endsWith('.tar.gz'))
  store.objects.get(full)?.fill(0, 3000, 3008)
  await write()
  const restarted = startProtect(simulation, store)
  await restarted.round()
  await restarted.verify()
  // The result is as old as the reading of the full backup.
  expect(simulation.clock.now() - (restarted.status.verifiedAt ?? 0)).toBeGreaterThanOrEqual(seconds(10))
  const weekLater = startProtect(simulation, store, { schedule: completeProtectSchedule({ verify: seconds(1) }) })
  await weekLater.round()
  await expect(weekLater.verify()).rejects.toThrow('is corrupted')
  expect(await weekLater.round()).toBeNull()
  await weekLater.verify()
  expect((await types()).at(-1)).toBe('full')
  expect((await listVerifications(store, NO_ABORT)).toSorted((a, b) => a.at - b.at).at(-1)?.outcome).toBe('intact')
})

it.each([true, false])(
  'merges backups, and journals every object before it deletes it (deletion allowed: %s)',
  async (granted) => {
    const journalled = new Set<string>()
    const journal: NonNullable<ProtectSetup['deletions']>['journal'] = async (_, objects, remove) => {
      for (const object of objects) journalled.add(object)
      await remove()
    }
    const { store, protect, write } = await open({
      deletions: granted ? { policy: { keepFull: 1 }, listInUse: async () => [], journal } : null,
    })
    const seen = new Set<string>()
    const rounds = 36
    for (let round = 1; round <= rounds; round += 1) {
      await write()
      expect(await protect.round()).toBeNull()
      for (const name of store.objects.keys()) seen.add(name)
      if (round % 6 === 0) await protect.tidy()
    }
    expect(protect.status.counts.merges).toBeGreaterThan(1)
    expect([...seen].filter((name) => !store.objects.has(name)).sort()).toEqual([...journalled].sort())
    expect(journalled.size > 0).toBe(granted)
    const chain = await openBackupChain(store, (await findBackup(store, 'latest', NO_ABORT)).name, null, NO_ABORT)
    expect(chain.length).toBeLessThan(rounds)
    expect(sumBy(chain, ({ backupManifest }) => backupManifest.records)).toBe(350 + 2 * rounds)
  },
)

it("kdr protect prunes old snapshots of the cluster's state, but keeps the last one before a period in which it saved none", async () => {
  const store = createMemoryStore()
  const name = (minute: number) => `surveys/survey_20260115_03${String(minute).padStart(2, '0')}00000_prod.json.gz`
  for (const minute of [0, 1, 2, 8, 9, 14, 15]) store.objects.set(name(minute), Buffer.from('x'))
  const thin = (now: number) => listThinnedSurveyFiles(store, { cluster: 'prod', now, every: minutes(1) }, NO_ABORT)
  const start = Date.UTC(2026, 0, 15, 3)
  expect(await thin(start + hours(1))).toEqual([])
  expect(await thin(start + hours(3))).toEqual([0, 1, 8].map(name))
})
