// Prepares the run that gives up another one, whether it is new or resumed: it opens the cluster and the backups of
// that other run, and takes its lock.
import type { RestoreOptions } from '../../backup/restore/options.ts'
import { readRestoreRun } from '../../backup/restore/restore-run.ts'
import { teamLockedError } from '../../backup/runs/sharing.ts'
import { compact } from '../../collections.ts'
import type { AbandonOptions } from '../../engine/abandonment.ts'
import { explainChangedTarget } from '../../engine/changed-target.ts'
import type { RunState } from '../../engine/run-state.ts'
import { loadRunState } from '../../engine/runner.ts'
import { KdrError } from '../../errors.ts'
import { advise, joinAdvice, kdr } from '../../model/advice.ts'
import { listLeftItems } from '../../model/left-changes.ts'
import { isSameCluster, type TargetIdentity } from '../../model/node.ts'
import { isPairRunKind } from '../../model/pair/pair.ts'
import { readRunSummary } from '../../report/history.ts'
import { readAbandonedRun } from '../../scenarios/abandon/read-run.ts'
import { buildAbandonRunbook } from '../../scenarios/abandon/runbook.ts'
import { NO_SCENARIO_SOURCES } from '../../scenarios/shared/scenario.ts'
import { openRestoreSources, releaseLeasesOfEndedRun } from '../backups.ts'
import { openMove } from '../move/prepare.ts'
import type { AbandonPlan, KnownRuns } from '../requests.ts'
import type { PreparedRun, RunScope } from '../run.ts'
import type { World } from '../world.ts'

/**
 * Returns the run whose lock kdr takes without --take-over: the one to give up, or an earlier attempt, if its process is
 * proven to be gone. Throws `locked` if that process may still work.
 */
const findLockToTake = async (
  history: KnownRuns,
  world: World,
  target: TargetIdentity,
  { run, earlierRuns }: AbandonOptions,
): Promise<string | undefined> => {
  const lock = await history.inspectLock(world.lock, target)
  if (lock === null || ![run, ...earlierRuns].includes(lock.holder.run)) return undefined
  const { holder, alive } = lock
  if (alive === false) return holder.run
  const hint =
    alive === true
      ? advise`stop that kdr with Ctrl-C, or ask ${holder.user} to. Then run ${kdr('runs', 'abandon', run)}`
      : advise`make sure that the kdr of ${holder.user} has stopped, then run
          ${kdr('runs', 'abandon', run, '--take-over', holder.run)}`
  const { message } = teamLockedError({ ...lock, name: '', cluster: target.cluster })
  throw new KdrError(message, { code: 'locked', exit: 'locked', hint })
}

/** Opens the cluster or the pair of a run. Throws `target-changed` if another cluster is in its place. */
const openClusterOfRun = async (scope: RunScope, state: RunState) => {
  const { scenario, cluster } = state
  const isRebuild = scenario === 'complete-loss'
  const { world, home } = isPairRunKind(scenario)
    ? await openMove(scope, { move: scenario, pair: cluster })
    : { world: scope.keep(await scope.ports.openWorld(scope.access, isRebuild)), home: undefined }
  if (isRebuild) world.ports.platform.rebuild?.allowLostNamespace?.()

  const target = await world.ports.platform.identity(scope.ports.interrupt.signal)
  if (isSameCluster(target, state.identity)) return { world, home, target }
  throw new KdrError(explainChangedTarget(state, target).why, {
    code: 'target-changed',
    exit: 'refused',
    hint: 'switch back to that cluster, or start it',
  })
}

export const prepareAbandon = async (scope: RunScope, plan: AbandonPlan): Promise<PreparedRun<AbandonOptions>> => {
  const { ports } = scope
  const { options, history } = plan
  const offerToClose = (error: unknown): never => {
    if (!(error instanceof KdrError) || ports.interrupt.signal.aborted) throw error
    const offer = advise`If the cluster is gone for good: ${kdr('runs', 'abandon', options.run, '--close-only')}`
    const hint = joinAdvice(compact([error.hint, offer]), '. ')
    throw new KdrError(error.text, { code: error.code, exit: error.exit, hint, cause: error })
  }
  const state = loadRunState(history.store.find(options.run))
  const { world, home, target } = await openClusterOfRun(scope, state).catch(offerToClose)
  const takeOver = scope.takeOver ?? (await findLockToTake(history, world, target, options))
  const session = await scope.openSession(world, plan)

  const restore = readRestoreRun(readRunSummary(history.store, options.run).lines)?.options
  // This run starts no pods. It needs only their markers, to stop the workers of the restore.
  const openSources = async ({ pods, ...restored }: RestoreOptions) =>
    (await openRestoreSources(scope, { world, session }, restored, { isShared: Boolean(pods || restored.shards) }))
      .sources
  const abandoned = readAbandonedRun(history.store, options.run, world.settings.rebuild?.applications)

  return {
    world,
    home,
    session,
    runbook: buildAbandonRunbook(abandoned, restore ? await openSources(restore) : NO_SCENARIO_SOURCES),
    options,
    // Without the permission to create a StatefulSet, kdr must not begin to recreate one.
    need: listLeftItems(abandoned.changes, 'parallel-sets').length > 0 ? 'recreate' : 'look',
    // A saved survey would show the half-recovered cluster, and `kdr assess` would count a loss against it.
    skipsBaseline: true,
    stores: { where: restore?.store },
    takeOver,
    overrides: { notifier: null },
    amend: (journalled) => ({
      ...journalled,
      producersStopped: journalled.producersStopped || options.producersStopped,
      ...(options.startApplications && { startApplications: true }),
    }),
    conclude: async (result) => (restore ? releaseLeasesOfEndedRun(ports, restore.store, result) : result),
  }
}
