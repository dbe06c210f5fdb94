import { compact } from '../../collections.ts'
import { onCode, usageError } from '../../errors.ts'
import type { RunStore } from '../../ports/run-store.ts'
import {
  acceptsResume,
  findLatestResumableRun,
  isFromColleague,
  type RunSummary,
  readRunSummary,
  resolveRunId,
} from '../../report/history.ts'
import type { Invocation } from '../invocation.ts'
import { printWrapped } from '../output/text.ts'
import { refineSelection } from '../terminal.ts'
import { loadCommandConfig } from '../wiring/cluster-names.ts'
import { openLocalState } from '../wiring/world.ts'
import { findStoreOfRun } from './store-of-run.ts'
import { findTeamOfRun, type ResumedRun } from './team-deps.ts'
import { openRunHistory, withClusterOfSummary } from './team-history.ts'

const chooseRun = (store: RunStore, { globals, options }: Invocation, named: string | undefined): RunSummary =>
  named === undefined
    ? findLatestResumableRun(store, globals.cluster, compact([options.namespace, options.context, options.project]))
    : readRunSummary(store, resolveRunId(store, named))

/**
 * Finds the run, preferring one of this machine. For such a run, kdr waits only briefly for the backup store,
 * in which colleagues share their runs, to see whether one of them has continued it.
 */
export const findUnfinishedRun = async (invocation: Invocation, namedRun: string | undefined): Promise<ResumedRun> => {
  const localRun = await openLocalState(invocation.env)
    .then(({ store }) => chooseRun(store, invocation, namedRun))
    .catch(onCode(null, 'run-not-found', 'no-unfinished-run'))

  // Also read the store in which this run was shared, even if the command line names no store.
  const teamOfRun =
    localRun?.started &&
    findTeamOfRun(
      withClusterOfSummary(invocation, localRun),
      { name: localRun.started.cluster, kind: 'found' },
      localRun,
      () => {},
    )
  const history = await openRunHistory(invocation, { quick: localRun !== null, also: teamOfRun ?? null })

  // Read the run again, now with the lines that a colleague may have added.
  const updatedRun = localRun && readRunSummary(history.store, localRun.run)
  if (updatedRun !== null && (namedRun !== undefined || acceptsResume(updatedRun))) return { past: updatedRun, history }
  if (updatedRun !== null)
    invocation.terminal.err(`note: ${updatedRun.shared?.copy?.by ?? 'a colleague'} has ended run ${updatedRun.run}`)
  return { past: chooseRun(history.store, invocation, namedRun), history }
}

/** Throws if --cluster names another cluster than that of the run. */
export const requireNamedCluster = (invocation: Pick<Invocation, 'globals'>, past: RunSummary): void => {
  const cluster = past.started?.cluster
  const { cluster: requested = cluster } = invocation.globals
  // A colleague's configuration may have another name for the same cluster.
  if (requested !== cluster && !isFromColleague(past))
    throw usageError(
      `run ${past.run} recovers ${cluster}, not ${requested}`,
      'remove --cluster: the journal has the name of the cluster',
      'other-cluster',
    )
}

/** Returns an invocation for the cluster of the run, and the run's backup store if nothing else selects it. */
export const selectClusterOfRun = <Options extends Invocation['options']>(
  invocation: Invocation<Options>,
  past: RunSummary,
) => {
  requireNamedCluster(invocation, past)
  const runInvocation = withClusterOfSummary(invocation, past)
  if (past.started?.config !== undefined && loadCommandConfig(runInvocation).path === null)
    printWrapped(invocation.terminal, `note: the run began with ${past.started.config}; name your own with --config`)

  const store = past.started === null ? undefined : findStoreOfRun(runInvocation, past.started)
  if (store !== undefined) refineSelection(invocation.terminal, { store })
  return { runInvocation, store }
}
