// Finds an interrupted run of the same restore. A killed restore leaves its lock on the cluster. If the operator
// repeats the same command, kdr resumes that restore without needing its id or --take-over. It never takes the lock of
// any other run.
import { isDeepStrictEqual } from 'node:util'
import type { RestoreOptions } from '../../backup/restore/options.ts'
import { decodeJournalValue } from '../../engine/journal-values.ts'
import { onCode } from '../../errors.ts'
import { isRunOfScenario } from '../../model/run-id.ts'
import type { RunStore } from '../../ports/run-store.ts'
import { isResumable, listRunsOf, type RunSummary, readRunSummary } from '../../report/history.ts'
import { RESTORE_RUNBOOK_ID } from '../../scenarios/restore/runbook.ts'
import type { LocalState, World } from '../world.ts'

/**
 * How to deal with an earlier restore that was interrupted. `resume` is a run of the same restore. `takeOver` is a run
 * that left only its lock: it died before it wrote a journal, or after its end but before it released the lock.
 */
type InterruptedRestore = { readonly resume: RunSummary } | { readonly takeOver: string } | null

/**
 * Whether the options in a journal are those of this restore. It ignores the fields that kdr fills in from the backup
 * store, because they change over time.
 */
const isSameRestore = (journalled: unknown, options: RestoreOptions): boolean => {
  const ignoredFields = {
    sources: null,
    earlier: null,
    earlierTopics: null,
    otherBackups: null,
    measuredLoads: null,
    leftRetention: null,
    suspendedRetention: null,
    earlyDeletions: null,
  }
  return isDeepStrictEqual({ ...(journalled as object), ...ignoredFields }, { ...options, ...ignoredFields })
}

const findRunSummary = (store: RunStore, run: string): RunSummary | null => {
  try {
    return readRunSummary(store, run)
  } catch (error) {
    return onCode(null, 'run-not-found')(error)
  }
}

/**
 * Looks for a killed restore that still has the cluster's lock. Returns null unless its process is certainly dead, and
 * it either is the same restore or has left nothing to resume.
 */
export const findKilledRestore = async (
  { lock, ports }: Pick<World, 'lock' | 'ports'>,
  { store, actor }: Pick<LocalState, 'store' | 'actor'>,
  options: RestoreOptions,
  signal: AbortSignal,
): Promise<InterruptedRestore> => {
  const lockState = await lock.inspect(await ports.platform.identity(signal))
  if (lockState === null || lockState.alive !== false) return null

  const { run } = lockState.holder
  const summary = findRunSummary(store, run)
  // A lock without a journal comes from a run that died before its first line, or from another user whose journal is
  // elsewhere. Take it over only if it is this user's restore.
  if (summary === null && (lockState.holder.user !== actor.user || !isRunOfScenario(run, RESTORE_RUNBOOK_ID)))
    return null

  // With no journal, an empty one or a finished one, there is nothing to resume, and only the lock is left.
  if (summary === null || (summary.broken === null && summary.lines.length === 0) || summary.finished !== null)
    return { takeOver: run }

  // `replayed` is the run's state as rebuilt from its journal, or null if the journal is unreadable.
  if (
    summary.replayed === null ||
    summary.replayed.scenario !== RESTORE_RUNBOOK_ID ||
    !isSameRestore(decodeJournalValue(summary.replayed.options), options)
  )
    return null
  return { resume: summary }
}

/**
 * Returns the newest run of the same restore that was stopped while its pods continued. Returns null if there is none,
 * or if its pods are gone. It also returns null if another kdr works on this cluster, because that kdr may be
 * coordinating the same restore.
 */
export const findDetachedRestore = async (
  { lock, ports }: Pick<World, 'lock' | 'ports'>,
  { store }: Pick<LocalState, 'store'>,
  options: RestoreOptions,
  hasPods: (run: string) => Promise<boolean>,
  signal: AbortSignal,
): Promise<RunSummary | null> => {
  const target = await ports.platform.identity(signal)
  if ((await lock.inspect(target))?.alive === true) return null

  const isSame = ({ copyOf, replayed }: RunSummary): boolean =>
    copyOf === null &&
    replayed?.identity === target.identity &&
    isSameRestore(decodeJournalValue(replayed.options), options)
  const earlierRun = listRunsOf(store, RESTORE_RUNBOOK_ID).find(isSame)
  return earlierRun !== undefined && isResumable(earlierRun) && (await hasPods(earlierRun.run)) ? earlierRun : null
}
