// Backups that keep only the settings of some topics: whole for a restore, but no copy of these topics.
import { describe, expect, it } from 'vitest'
import { chooseRebuildBackup } from '../../../src/backup/choose/rebuild.ts'
import { chooseTopicSources } from '../../../src/backup/recover/topic-sources.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { offsetsScenario } from '../../../src/scenarios/offsets/index.ts'
import { topicScenario } from '../../../src/scenarios/topic/index.ts'
import { days, hours, seconds } from '../../../src/units.ts'
import { makeFakePartition } from '../../helpers/fake-cluster.ts'
import { createMemoryStore, type MemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { ProtectProcess } from '../../helpers/protect-process.ts'
import { appendBatch } from '../../helpers/protected-store.ts'
import { composeRebuild, openBackedUpCluster, openLostCluster } from '../complete-loss-setup.ts'
import { numbered, Shop } from '../data-recovery-setup.ts'
import { getDisasters } from '../disasters.ts'
import { openSimulation } from '../harness.ts'
import {
  backUpSimulation,
  composeRestore,
  DEFAULT_RESTORE_OPTIONS,
  dumpAllPartitions,
  findRestoreReport,
  openSourceCluster,
} from '../restore-setup.ts'
import type { Simulation } from '../simulation.ts'

const backUpWithout = (glob: string, { simulation, store }: { simulation: Simulation; store: MemoryStore }) =>
  backUpSimulation(simulation, store, 'incremental', [], null, null, [glob])

describe('restoring a backup that excludes the records of a topic', () => {
  const openBackup = async () => {
    const [simulation, store] = [await openSourceCluster(), createMemoryStore()]
    return { simulation, store, name: await backUpWithout('ord*', { simulation, store }) }
  }

  it('creates that topic empty with its settings, names it, and counts the restore as complete', async () => {
    const { simulation, store, name } = await openBackup()
    const target = openSimulation({ topics: [] })
    const { deps, events } = composeRestore(target, store, { name })
    expect((await executeRun(deps)).exit).toBe('ok')
    const empty = Object.fromEntries([0, 1, 2].map((partition) => [`orders-${partition}`, ['0 to 0']]))
    expect(await dumpAllPartitions(target)).toEqual({ ...(await dumpAllPartitions(simulation)), ...empty })
    const readSettings = ({ ports }: Simulation) => ports.backup.topicOverrides(['orders'], NO_ABORT)
    expect(await readSettings(target)).toEqual(await readSettings(simulation))
    expect(findRestoreReport(events)).toMatchObject({
      status: 'complete',
      notRestored: [{ what: 'records of orders' }],
    })
  })

  it('never replaces the live topic, and says why it cannot restore its records', async () => {
    const { simulation, store, name } = await openBackup()
    const before = await dumpAllPartitions(simulation)
    const restore = (topics: readonly string[]) =>
      executeRun(composeRestore(simulation, store, { name, topics, existing: 'recreate' }).deps)
    expect((await restore([])).exit).toBe('ok')
    expect(await restore(['orders'])).toMatchObject({ exit: 'refused', why: expect.stringContaining('on purpose') })
    expect(await dumpAllPartitions(simulation)).toEqual(before)
  })

  it('works in a complete-loss recovery, and names the topic whose records are excluded', async () => {
    const setup = await openBackedUpCluster()
    const { simulation, store } = setup
    await simulation.clock.sleep(seconds(5))
    const name = await backUpWithout('people', setup)
    const endpoints = (await simulation.ports.backup.topics([], NO_ABORT)).brokers.map(({ endpoint }) => endpoint)
    getDisasters(simulation).loseEverything()
    await simulation.clock.sleep(seconds(30))
    const criteria = { name: null, toTime: null, endpoints, answering: null, command: String, isOnDocker: false }
    const { selected } = await chooseRebuildBackup(store, { ...criteria, now: simulation.clock.now() }, null, NO_ABORT)
    expect(selected?.name).toBe(name)
    const { deps, events } = composeRebuild({ ...setup, name })
    expect((await executeRun(deps)).exit).toBe('ok')
    expect(JSON.stringify(events)).toContain('because backups exclude their records: people')
    expect(await dumpAllPartitions(simulation)).toMatchObject({ 'people-0': ['0 to 0'] })
  })
})

describe('a restore with --exclude-topic', () => {
  it.each([
    ['klicks', 'the backup has no topic klicks'],
    ['*', 'leaves no topic'],
  ])('refuses the pattern %s', async (glob, why) => {
    const { store, name } = await openBackedUpCluster()
    const { deps } = composeRestore(openSimulation({ topics: [] }), store, { name, excludeTopics: [glob] })
    expect(await executeRun(deps)).toMatchObject({ exit: 'refused', why: expect.stringContaining(why) })
  })

  it('prints the command that restores the excluded records later', async () => {
    const setup = await openLostCluster()
    const { simulation, store, name, before } = setup
    const backup = { ...DEFAULT_RESTORE_OPTIONS, name, excludeTopics: ['people'] }
    const { exit, verdict } = await executeRun(composeRebuild(setup, { backup }).deps)
    expect(exit).toBe('ok')
    expect(verdict.followUps?.map(({ command }) => command)).toContain(
      `kdr backup restore ${name} data --topic people --store memory`,
    )
    expect((await dumpAllPartitions(simulation))['people-0']).toEqual(['0 to 0'])
    const later = composeRestore(simulation, store, { name, what: 'data', topics: ['people'] })
    expect((await executeRun(later.deps)).exit).toBe('ok')
    expect((await dumpAllPartitions(simulation))['people-0']).toEqual(before['people-0'])
  })

  it('prints a kdr recover topic command that keeps the records that clients write meanwhile', async () => {
    const shop = new Shop()
    const [old, written] = [numbered('old', 9), numbered('new', 4)]
    await shop.send(old)
    await shop.consume('billing')
    const name = await shop.backUp()
    shop.simulation = openSimulation({ mode: 'kraft', topics: [] })
    await shop.simulation.clock.sleep(hours(1))
    const { verdict } = await executeRun(
      composeRestore(shop.simulation, shop.store, { name, excludeTopics: ['ord*'] }).deps,
    )
    expect(verdict.followUps?.map(({ command }) => command)).toContain(
      `kdr recover topic orders --backup ${name} --store memory`,
    )
    await shop.send(written)
    const { outcome, why } = await shop.recover(topicScenario, { backup: name })
    expect((await shop.readKeys()).flat().sort(), `${outcome}: ${why}`).toEqual([...written, ...old])
    expect(await shop.listUnread('billing')).toEqual(written)
  })
})

describe('kdr recover with a backup that excludes the records of a topic', () => {
  it('refuses to recover the topic from that backup', async () => {
    const shop = new Shop()
    await shop.send(numbered('old', 5))
    await backUpWithout('orders', shop)
    await shop.break('delete-topic')
    const why = expect.stringContaining('leaves out the records of orders')
    expect(await shop.recover(topicScenario)).toMatchObject({ exit: 'refused', why })
  })

  it("chooses an earlier backup that has the topic's records, and counts the whole time since that backup as lost", async () => {
    const shop = new Shop()
    await shop.send(numbered('old', 5))
    const name = await shop.backUp()
    await backUpWithout('orders', shop)
    const now = shop.simulation.clock.now() + hours(5)
    const { clusterId } = await shop.simulation.ports.backup.topics([], NO_ABORT)
    const search = { topic: 'orders', clusterId, toTime: null, backup: null, live: null, now }
    expect(await chooseTopicSources({ store: shop.store, keyring: null }, search, NO_ABORT)).toMatchObject({
      target: { base: { backup: { name }, deletedBy: now }, damage: [expect.stringContaining('leaves out')] },
    })
  })

  it('recovers the offsets of a consumer group from a saved cluster state instead of the backup', async () => {
    const shop = new Shop()
    await shop.send(numbered('old', 9))
    await shop.consume('billing', 1)
    const unread = await shop.listUnread('billing')
    await shop.saveSurvey()
    await backUpWithout('orders', shop)
    await shop.break('reset-offsets')
    const { exit, why } = await shop.recover(offsetsScenario)
    expect(exit, why).toBe('ok')
    expect(await shop.listUnread('billing')).toEqual(unread)
  })
})

it('kdr protect stays healthy while topics are excluded from backups, and keeps the last backups that have their records', async () => {
  const process = new ProtectProcess({ keepDays: 1 })
  const logs = { orders: makeFakePartition(), clicks: makeFakePartition(), 'clicks-raw': makeFakePartition() }
  for (const [topic, log] of Object.entries(logs)) process.cluster.topic(topic, log)
  const names: string[] = []
  process.onBackup = (name) => names.push(name)
  const runRound = async (after?: number, written = Object.values(logs)) => {
    for (const log of written) appendBatch(log, 2)
    expect(await process.round(after), process.log.join('\n')).toBe(true)
    expect(process.isHealthy).toBe(true)
  }
  await runRound()
  process.excludeTopics = ['clicks*']
  process.restart()
  await runRound()
  await runRound(days(3))
  await runRound(seconds(10), [logs.clicks])
  expect(names.map((name) => name.split('_')[0])).toEqual(['full', 'full', 'incremental'])
  expect(process.log).toContain('backups leave out the records of clicks, clicks-raw')
  expect((await process.prune()).chains[0]).toMatchObject({
    action: 'keep',
    why: 'the last copy of clicks, clicks-raw',
  })
  expect((await process.restoreLatest()).lacks).toEqual([])
  process.excludeTopics = []
  process.restart()
  await runRound()
  expect((await process.restoreLatest()).records['clicks-0']).toHaveLength(10)
})
