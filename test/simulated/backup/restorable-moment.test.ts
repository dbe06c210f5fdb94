// The moment that kdr protect saves for an idle cluster.
import { expect, it } from 'vitest'
import { findRestorableMoment } from '../../../src/backup/read/restorable-moment.ts'
import { takeSavedSurvey } from '../../../src/survey/saved-survey.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { createMemoryStore } from '../../helpers/memory-store.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { startProtect } from '../protect-setup.ts'
import { openSourceCluster, produceSampleRecords } from '../restore-setup.ts'

it('follows an idle cluster, and stays before the first record that the backup lacks', async () => {
  const [simulation, store] = [await openSourceCluster(), createMemoryStore()]
  const { clock, ports } = simulation
  const takeSurvey = (signal: AbortSignal) => takeSavedSurvey(ports, { cluster: 'prod', timeout: minutes(1) }, signal)
  const { status, run } = startProtect(simulation, store, { takeSurvey })
  const stop = new AbortController()
  const running = run(stop.signal)
  // Virtual time does not wait for the threads that a backup uses, so it passes in small steps meanwhile.
  const idleAfterNextBackup = async (last?: string) => {
    while (status.moment?.backup === last) {
      expect([...status.problems]).toEqual([])
      await clock.sleep(1)
    }
    await clock.sleep(seconds(150))
    return status.moment!.backup
  }
  const backup = await idleAfterNextBackup()
  const writtenAt = clock.now()
  await produceSampleRecords(simulation, 'orders', 0, 100, 20, 10)
  const next = await idleAfterNextBackup(backup)
  stop.abort()
  await running

  const moment = await findRestorableMoment(store, backup, NO_ABORT)
  expect(moment).toBeGreaterThan(writtenAt - seconds(70))
  expect(moment).toBeLessThanOrEqual(writtenAt)
  expect(await findRestorableMoment(store, next, NO_ABORT)).toBeGreaterThan(writtenAt)
})
