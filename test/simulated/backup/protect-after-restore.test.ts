// How a restore ends the pause of kdr protect, and what a second loss then brings back.

import { expect, it, vi } from 'vitest'
import { chooseRebuildBackup } from '../../../src/backup/choose/rebuild.ts'
import { withRebuildOmissions } from '../../../src/backup/open/omissions.ts'
import { openBackupChain } from '../../../src/backup/read/chain.ts'
import type { RestoreOptions } from '../../../src/backup/restore/options.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { KdrError } from '../../../src/errors.ts'
import { buildRestoreRunbook } from '../../../src/scenarios/restore/runbook.ts'
import { saveCopy } from '../../../src/steps/restore/replace-topic.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { sampleOrAll } from '../../helpers/repetitions.ts'
import { composeRebuild } from '../complete-loss-setup.ts'
import { toStoreSources } from '../data-recovery-setup.ts'
import { getDisasters } from '../disasters.ts'
import { truncate } from '../lost-data-setup.ts'
import { recreateTopics, startProtect } from '../protect-setup.ts'
import {
  backUpSimulation,
  composeRestore,
  DEFAULT_RESTORE_OPTIONS,
  dumpAllPartitions,
  FIRST_TIMESTAMP,
  openSourceCluster,
  produceSampleRecords,
} from '../restore-setup.ts'

type Flags = Partial<RestoreOptions>
const MAPPED: Flags = { offsets: 'mapped' }

/** Stages a protected cluster with two backups. Only the second has the topic `late`. */
const stage = async () => {
  const [simulation, store] = [await openSourceCluster(), createMemoryStore()]
  const { clock, state, write, ports } = simulation
  const folder = createMemoryStore()
  const protect = startProtect(simulation, store, {
    withFolder: async (name, use) => {
      const result = await use(name.includes('rebuild') ? createMemoryStore() : folder)
      if (!name.includes('rebuild'))
        for (const [file, bytes] of folder.objects) store.objects.set(`${name}/${file}`, bytes)
      return result
    },
  })
  const older = await backUpSimulation(simulation, store)
  await write.restore.createTopics([{ name: 'late', partitions: 1, replicationFactor: 3, configs: {} }], NO_ABORT)
  for (const topic of ['orders', 'late']) await produceSampleRecords(simulation, topic, 0, 100, 20, 10)
  await write.restore.deleteRecords([{ topic: 'orders', partition: 2, before: 50n }], NO_ABORT)
  expect(await protect.round()).toBeNull()

  const endpoints = (await ports.kafka.metadata(NO_ABORT)).brokers.map(({ endpoint }) => endpoint)
  const findLatest = async (answering: { id: string; since: number } | null = null) => {
    const criteria = { name: null, toTime: null, endpoints, answering, now: clock.now(), command: String }
    return (await chooseRebuildBackup(store, criteria, null, NO_ABORT)).selected?.name ?? ''
  }
  const lose = async (keepsId = false) => {
    const { clusterId } = state
    getDisasters(simulation).loseEverything()
    if (keepsId) state.clusterId = clusterId
    await clock.sleep(seconds(30))
  }
  const rebuild = async (flags: Flags = {}) => {
    const options = { ...DEFAULT_RESTORE_OPTIONS, name: await findLatest(), ...flags }
    const backup = flags.name ? options : await withRebuildOmissions({ store, keyring: null }, options, NO_ABORT)
    const { deps, events } = composeRebuild({ simulation, store, name: '', before: {} }, { backup, applications: [] })
    const result = await executeRun(deps)
    const backups = events.flatMap((each) =>
      each.type === 'step.settled' && each.step === 'check-backups' ? [each.target] : [],
    )
    return { ...result, events, backups, toDo: JSON.stringify(result.verdict.followUps ?? []) }
  }
  const restore = async (flags: Flags, { openStore } = toStoreSources(store)) => {
    const open = async (name: string) => ({ archives: await openBackupChain(store, name, null, NO_ABORT), lossy: null })
    const { deps } = composeRestore(simulation, store, { name: await findLatest(), ...flags })
    const result = await executeRun({
      ...deps,
      scenario: buildRestoreRunbook({ open }, undefined, openStore),
    })
    expect(result.outcome, result.why).toBe('recovered')
    return JSON.stringify(result.verdict.followUps ?? [])
  }
  return { simulation, store, protect, older, findLatest, lose, rebuild, restore }
}

type Rebuild = [name: string, keepsId: boolean, toFlags: (older: string) => Flags]

// CI plays each kind of rebuild once, and both answers for the cluster id with new offsets and with an earlier state.
it.each<Rebuild>([
  ['new offsets', false, () => MAPPED],
  ['new offsets and --restore-purged', true, () => ({ ...MAPPED, retainedOnly: false })],
  ['--to-time', true, () => ({ toTime: FIRST_TIMESTAMP + 20 })],
  ['an older backup', false, (name) => ({ name })],
  ...sampleOrAll<Rebuild[]>(
    [],
    [
      ['--to-time', false, () => ({ toTime: FIRST_TIMESTAMP + 20 })],
      ['an older backup', true, (name) => ({ name })],
    ],
  ),
])('brings back what was written after a rebuild with %s (same cluster id: %s)', async (_, keepsId, toFlags) => {
  const { simulation, protect, older, findLatest, lose, rebuild } = await stage()
  const formerId = simulation.state.clusterId
  await lose(keepsId)
  expect(await rebuild(toFlags(older))).toMatchObject({ outcome: 'recovered', backups: [{ state: 'allowed' }] })
  expect(simulation.state.clusterId === formerId).toBe(keepsId)

  await produceSampleRecords(simulation, 'orders', 1, 500, 3, 3)
  expect([await protect.round(), protect.health()]).toEqual([null, 'healthy'])
  const written = await dumpAllPartitions(simulation)
  const cameBackEmpty = { id: simulation.state.clusterId, since: simulation.clock.now() + 1 }
  expect(await findLatest(cameBackEmpty)).toBe(await findLatest())
  await lose(keepsId)
  expect(await rebuild()).toMatchObject({ exit: 'ok', verdict: { shortfalls: [] } })
  expect(await dumpAllPartitions(simulation)).toEqual(written)
})

it('stays paused after a trial, a restore of some topics and a saved copy, and continues after a whole restore', async () => {
  const { simulation, store, protect, findLatest, restore } = await stage()
  const latest = await findLatest()
  await simulation.write.restore.deleteTopics(['orders', 'people', 'late', 'empty'], NO_ABORT)
  for (const flags of [{ topicPrefix: 'trial.', groups: false }, { topics: ['orders'] }]) {
    await restore({ ...MAPPED, ...flags })
    expect(await protect.round()).toMatch(/^paused/)
  }

  const saveOptions = async () => ({ encryption: null, kdrVersion: '0', holder: 'test' })
  const world = { ...simulation.ports, reportProgress() {}, interruptSignal: NO_ABORT }
  await saveCopy(world as never, async () => ({ store, keyring: null, saveOptions }), { topics: ['*'] }, NO_ABORT)
  expect([await protect.round(), await findLatest()]).toEqual([expect.stringMatching(/^paused/), latest])

  await restore(MAPPED)
  expect(await protect.round()).toBeNull()
})

it.each([{ hiddenTopics: [] }, { hiddenTopics: ['__consumer_offsets'] }])(
  'stays paused until the topics that --exclude-topic has left for later are restored: %j',
  async (hooks) => {
    const { simulation, protect, lose, rebuild, restore } = await stage()
    await lose()
    const { toDo, backups } = await rebuild({ ...MAPPED, excludeTopics: ['orders'] })
    expect([toDo, backups]).toMatchObject([expect.stringContaining('may stay paused'), [{ state: 'paused' }]])
    expect(await protect.round()).toMatch(/records are missing in 1 topic, such as orders/)
    Object.assign(simulation.state.hooks, hooks)
    await restore({ ...MAPPED, what: 'data', topics: ['orders'] })
    expect(await protect.round()).toBeNull()
  },
)

it('leaves a to-do if it cannot read whether an earlier restore has left these topics for later', async () => {
  const { store, protect, lose, rebuild, restore } = await stage()
  await lose()
  await rebuild({ ...MAPPED, excludeTopics: ['orders'] })
  const down = { ...toStoreSources(store), openStore: () => Promise.reject(new Error('the store is down')) }
  const toDo = await restore({ ...MAPPED, what: 'data', topics: ['orders'] }, down)
  expect(toDo).toMatch(/may stay paused.*the store is down.*kdr backup create/)
  // kdr protect sees by itself that the records are back, although they have new offsets.
  expect(await protect.round()).toBeNull()
})

it('does not let the note of an earlier restore end the pause after another loss', async () => {
  const { simulation, protect, lose, rebuild } = await stage()
  await lose()
  await rebuild(MAPPED)
  await recreateTopics(simulation, { orders: 3, late: 1 })
  await produceSampleRecords(simulation, 'orders', 0, 0, 350, 50)
  expect(await protect.round()).toMatch(/^paused/)
})

it('ends the pause although one of the restored topics has been recreated, which is no reset', async () => {
  const { simulation, protect, lose, rebuild } = await stage()
  await lose()
  await rebuild(MAPPED)
  await recreateTopics(simulation, { late: 1 })
  expect(await protect.round()).toBeNull()
})

it('stays paused after a run that has loaded every record, but has not finished', async () => {
  const { simulation, protect, lose, rebuild } = await stage()
  await lose()
  vi.spyOn(simulation.write.restore, 'alterTopics').mockRejectedValue(new Error('refused'))
  expect((await rebuild()).outcome).not.toBe('recovered')
  await protect.round()
  expect(await protect.round(minutes(11))).toMatch(/the restore of \w+ is not finished/)
})

it('leaves a to-do if the store refuses the note, and names the newer folder at the next loss', async () => {
  const { simulation, store, protect, older, findLatest, lose, rebuild } = await stage()
  const folder = `memory/opened-after-${await findLatest()}`
  await lose()
  const put = vi.spyOn(store, 'put').mockRejectedValue(new KdrError('read-only', { code: 'store-denied' }))
  const first = await rebuild(MAPPED)
  expect(first).toMatchObject({ exit: 'ok', backups: [{ state: 'paused' }] })
  expect(first.toDo).toMatch(/could not record the restore.*read-only.*kdr backup create/)
  put.mockRestore()
  // Without the note, only missing records keep kdr protect paused.
  truncate(simulation, ['late'], 0)
  expect(await protect.round()).toMatch(/If your restore has finished.*run kdr backup create/)
  await protect.backUpOpened()

  await lose()
  const { events, toDo } = await rebuild({ name: older })
  const question = events.find((each) => each.type === 'gate.asked' && each.step === 'accept-loss')
  expect(JSON.stringify(question)).toContain(`${folder} has newer backups`)
  expect(toDo).toContain(`--store ${folder} --existing recreate`)
})

it('continues after a second run, which leaves a topic alone that the first has opened to clients', async () => {
  const { simulation, protect, lose, rebuild } = await stage()
  await lose()
  const { produceRaw } = simulation.write.restore
  const load = vi
    .spyOn(simulation.write.restore, 'produceRaw')
    .mockImplementation((batches, ...rest) =>
      batches.some(({ topic }) => topic === 'people')
        ? Promise.reject(new Error('stopped'))
        : produceRaw(batches, ...rest),
    )
  const flags = { ...MAPPED, first: ['orders'] }
  expect((await rebuild(flags)).outcome).not.toBe('recovered')
  load.mockRestore()
  await produceSampleRecords(simulation, 'orders', 1, 500, 3, 3)

  expect(await rebuild(flags)).toMatchObject({ outcome: 'recovered', backups: [{ state: 'allowed' }] })
  expect(await protect.round()).toBeNull()
})
