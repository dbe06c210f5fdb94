// Releases the read leases of a restore or recovery that has ended. A read lease is a marker in the backup store that
// keeps a backup from being deleted while kdr reads it. Without the release, `kdr backup prune` would keep that backup
// for another day.
import { releaseLeasesOf } from '../backup/read/read-leases.ts'
import type { Invocation } from '../cli/invocation.ts'
import { chooseStoreByLocation, withoutOutageWait, withStore } from '../cli/wiring/backup-store.ts'
import { openLocalState } from '../cli/wiring/world.ts'
import { readAbandonAttempt } from '../engine/abandonment.ts'
import { isResumable, readRunSummary } from '../report/history.ts'
import { seconds } from '../units.ts'

const STORE_TIMEOUT_MS = seconds(15)

/**
 * Releases the leases of `run` in the store `where`, and those of a run that it has abandoned, unless it can be resumed.
 * An error of the store is ignored, because a lease also expires by itself.
 */
export const releaseLeasesOfEndedRun = async (invocation: Invocation, where: string, run: string): Promise<void> => {
  const { store: runs, clock } = await openLocalState(invocation.env)
  const summary = runs.list().includes(run) ? readRunSummary(runs, run) : null
  if (summary === null || isResumable(summary)) return
  const abandoning = readAbandonAttempt(summary.lines)
  const closed = abandoning?.isFinished ? [abandoning.options.run, ...abandoning.options.earlierRuns] : []

  await withStore(withoutOutageWait(chooseStoreByLocation(invocation, where)), (store) =>
    Promise.all(
      [run, ...closed].map((each) => releaseLeasesOf(store, each, clock.now(), clock.deadline(STORE_TIMEOUT_MS))),
    ),
  ).catch(() => {})
}
