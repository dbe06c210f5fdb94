// A rebuild ends with kdr protect seen at work, or with a to-do.
import { expect, it } from 'vitest'
import { readBackupsSince } from '../../../src/backup/protect/after-rebuild.ts'
import { scanBackupStore } from '../../../src/backup/read/catalog.ts'
import { writeSavedSurvey } from '../../../src/backup/store/saved-surveys.ts'
import { PROTECT_LEASE_KEY } from '../../../src/backup/store/store-lock.ts'
import { executeRun } from '../../../src/engine/runner.ts'
import { days, seconds } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { composeRebuild } from '../complete-loss-setup.ts'
import { getDisasters } from '../disasters.ts'
import { startProtect } from '../protect-setup.ts'
import { backUpSimulation, DEFAULT_RESTORE_OPTIONS, openSourceCluster } from '../restore-setup.ts'

const stage = async () => {
  const [simulation, store] = [await openSourceCluster(), createMemoryStore()]
  const protect = startProtect(simulation, store)
  const findNewest = async () => (await scanBackupStore(store, NO_ABORT)).backups.at(-1)?.name ?? ''
  const loseAndRebuild = async () => {
    const [backup, backupOf] = [{ ...DEFAULT_RESTORE_OPTIONS, name: await findNewest() }, simulation.state.clusterId]
    getDisasters(simulation).loseEverything()
    await simulation.clock.sleep(seconds(30))
    const { deps, events } = composeRebuild(
      { simulation, store, name: '', before: {} },
      { backup, backupOf, applications: [] },
    )
    const { exit, why, verdict } = await executeRun(deps)
    expect(exit, why).toBe('ok')
    const [found] = events.flatMap((each) =>
      each.type === 'step.settled' && each.step === 'check-backups' ? each : [],
    )
    return {
      found: found?.target,
      line: found?.detail,
      toDo: (verdict.followUps ?? []).filter(({ text }) => /protect/.test(text)),
    }
  }
  return { simulation, store, protect, findNewest, loseAndRebuild }
}

it('waits for the first backup of a kdr protect that has outlived the cluster', async () => {
  const { store, protect, findNewest, loseAndRebuild } = await stage()
  expect(await protect.round()).toBeNull()
  // Its next round comes only after the rebuild has looked once.
  store.isLeased = async () => (await protect.round()) === null
  const { found, toDo } = await loseAndRebuild()
  expect([found, toDo]).toEqual([{ state: 'running', protect: 'running', backup: await findNewest() }, []])
})

it.each([false, true])(
  'says that kdr protect is gone, and how it comes back (last backup by hand: %s)',
  async (isByHand) => {
    const { simulation, store, protect, loseAndRebuild } = await stage()
    expect(await protect.round()).toBeNull()
    await simulation.clock.sleep(seconds(5))
    if (isByHand) await backUpSimulation(simulation, store)
    expect(await loseAndRebuild()).toMatchObject({
      found: { state: 'allowed', protect: 'gone' },
      line: 'none seen since the recovery, and kdr protect is GONE',
      toDo: [{ text: expect.stringContaining('kdr protect is gone'), command: 'kdr readiness install protect' }],
    })
  },
)

it('does not take a living kdr protect without a backup for protection', async () => {
  const { store, protect, loseAndRebuild } = await stage()
  expect(await protect.round()).toBeNull()
  await store.lease(PROTECT_LEASE_KEY, 'kdr protect', seconds(20), NO_ABORT)
  expect(await loseAndRebuild()).toMatchObject({
    found: { state: 'allowed', protect: 'waiting' },
    toDo: [{ text: expect.stringContaining('check that kdr protect finishes a backup') }],
  })
})

it.each(['never ran', 'has given up'])('raises no alarm for a team that %s kdr protect', async (how) => {
  const { simulation, store, protect, loseAndRebuild } = await stage()
  if (how === 'has given up') {
    expect(await protect.round()).toBeNull()
    await simulation.clock.sleep(days(2))
  }
  await backUpSimulation(simulation, store)
  expect(await loseAndRebuild()).toMatchObject({ found: { protect: 'unused' }, toDo: [] })
})

it('sees kdr protect at work on an idle cluster that is back on its old disks', async () => {
  const { simulation, store, protect, findNewest } = await stage()
  const { clock, state } = simulation
  expect(await protect.round()).toBeNull()
  const before = protect.status.moment ?? undefined
  await clock.sleep(seconds(60))
  const since = clock.now()
  const saveAndRead = async (restorable: typeof before) => {
    await clock.sleep(seconds(1))
    const columns = { logStart: [], highWatermark: [], lastStable: [], leaderEpoch: [], lastTimestamp: [] }
    const facts = { complete: true, transactions: null, topics: [], columns, groups: [], missing: [] }
    const { clusterId } = state
    await writeSavedSurvey(store, { ...facts, cluster: 'prod', clusterId, takenAt: clock.now(), restorable }, NO_ABORT)
    return readBackupsSince(store, { clusterId, formerId: clusterId, since, now: clock.now() }, NO_ABORT)
  }
  expect(await saveAndRead(before)).toEqual({ protect: 'gone', backup: null })
  expect(await protect.round()).toBeNull()
  expect(await findNewest()).toBe(before?.backup)
  expect(await saveAndRead(protect.status.moment ?? undefined)).toEqual({ protect: 'running', backup: before?.backup })
})
