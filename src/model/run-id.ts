// The id of a run, such as `20261122-171530-single-broker-3f2a1c`. It sorts by time, and names the run's folder. Every
// release has put the scenario into it, so kdr can select the runs of a scenario without opening their journals.
import { formatInstant, type Instant } from '../units.ts'

/** The scenario of `kdr verify` in journals and run ids. */
export const VERIFY_RUNBOOK_ID = 'verify'

/** The scenario of `kdr runs abandon`. */
export const ABANDON_RUNBOOK_ID = 'abandon'

/** The scenario of the run in which `kdr recover` keeps volumes that are about to be deleted. */
export const KEEP_VOLUMES_RUNBOOK_ID = 'keep-volumes'

/** The scenario of `kdr backup prune`, and of the deletions of `kdr protect`. */
export const PRUNE_RUNBOOK_ID = 'prune-backups'

export const formatRunId = (startedAt: Instant, scenario: string, randomHex: string): string => {
  const stamp = formatInstant(startedAt).slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')
  return `${stamp}-${scenario}-${randomHex}`
}

/** Tells whether a run's id, or the name of a file that contains it, belongs to this scenario. */
export const isRunOfScenario = (run: string, scenario: string): boolean => run.includes(`-${scenario}-`)

/**
 * Tells whether a run is routine. `kdr verify --watch` leaves a journal every minute, and `kdr protect` a large one
 * every day. Neither is part of an incident, so a search through the history does not open them.
 */
export const isRoutineRun = (run: string): boolean =>
  isRunOfScenario(run, VERIFY_RUNBOOK_ID) || isRunOfScenario(run, PRUNE_RUNBOOK_ID)
