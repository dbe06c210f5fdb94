// Finds the backups that a prune must keep, because an unfinished restore from this machine still needs them. A
// colleague may have resumed and finished that restore on another machine. Only the copy of its journal in the backup
// store shows that, so this file checks that copy too.
import type { BackupInUse } from '../../../../backup/prune/retention-rules.ts'
import type { LocalState } from '../../../../operations/world.ts'
import { isResumable, readRunSummary } from '../../../../report/history.ts'
import type { Instant } from '../../../../units.ts'
import type { Invocation } from '../../../invocation.ts'
import { isContinuedElsewhere, openRunHistory, type RunHistory } from '../../../run/team-history.ts'
import { listBackupsInUse } from './journal.ts'

/** Returns whether another machine has finished this run. Returns false if kdr cannot read the shared journal. */
export const hasEndedElsewhere = (history: RunHistory, run: string): boolean => {
  if (history.encrypted.includes(run) || !isContinuedElsewhere(history, run)) return false

  const summary = readRunSummary(history.store, run)
  if (summary.abandoned?.isFinished) return true
  // A copy has `diverged` if it lacks lines that this machine has written. Its end then proves nothing about this
  // machine's run.
  return summary.finished !== null && summary.shared?.copy?.diverged === false && !isResumable(summary)
}

/**
 * Returns the function that lists the backups in use. It reads the shared runs only if this machine has an open
 * restore.
 */
export const createInUseLister = (
  invocation: Invocation,
  { store }: Pick<LocalState, 'store'>,
  storeLocation: string,
) => {
  const endedElsewhere = new Set<string>()
  const listOpen = (now: Instant) =>
    listBackupsInUse(store, storeLocation, now).filter(({ run }) => !endedElsewhere.has(run))

  return async (now: Instant): Promise<readonly BackupInUse[]> => {
    const open = listOpen(now)
    if (open.length === 0) return open

    const history = await openRunHistory(invocation)
    for (const { run } of open) if (hasEndedElsewhere(history, run)) endedElsewhere.add(run)
    return listOpen(now)
  }
}
