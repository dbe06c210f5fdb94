// Names the command that continues where a run has ended.
import type { RunStarted } from '../engine/events.ts'
import type { Message } from '../message.ts'
import { advise, kdr, kdrNext } from '../model/advice.ts'
import { VERIFY_RUNBOOK_ID } from '../model/run-id.ts'

/**
 * Returns the advice to run `kdr backup prune` again. A prune cannot be resumed, because kdr must decide what to delete
 * from the files that are there now.
 */
export const formatPruneAgainHint = (store: string): Message =>
  advise`${kdrNext('backup', 'prune', '--store', store)} makes a new plan`

/** Returns the command that follows the Job of a run, from the run's options, or null if it has no Job. */
export const getFollowJobCommand = (options: unknown): string | null =>
  typeof options === 'object' && options !== null && 'follow' in options && typeof options.follow === 'string'
    ? options.follow
    : null

/**
 * Returns the command that continues where a run has ended. Only the recovery of a cluster that still exists can be
 * resumed; any other run is begun again.
 */
export const formatResumeCommand = ({ platform, cluster, scenario, run, options }: RunStarted): Message => {
  // A Job in the cluster and a prune of backups both have the platform `store`. For a prune, `cluster` names the store.
  if (platform === 'store') return getFollowJobCommand(options) ?? formatPruneAgainHint(cluster)
  if (platform === 'simulated') return kdr('drill', scenario, '--simulated')
  return scenario === VERIFY_RUNBOOK_ID ? kdr('verify') : kdr('runs', 'resume', run)
}
