// Executes `kdr runs abandon` as a new run, a dry run or a resume: it opens the cluster and the backups of the run to
// give up, takes that run's lock, and prints the result.

import { readRestoreRun } from '../../backup/restore/restore-run.ts'
import { teamLockedError } from '../../backup/runs/sharing.ts'
import { selectClusterOfRun } from '../../cli/commands/runs/find-run.ts'
import type { ApprovalOptions } from '../../cli/flags.ts'
import type { Invocation } from '../../cli/invocation.ts'
import { createLazyRecoveryStore } from '../../cli/run/data-recovery.ts'
import { openLoadSharing } from '../../cli/run/load-sharing.ts'
import { buildRehearsalDeps, buildRunDeps, openRunSession, type RunSession } from '../../cli/run/session.ts'
import type { RunHistory } from '../../cli/run/team-history.ts'
import { chooseStoreByLocation, createLazyArchiveSource, openBackupStore } from '../../cli/wiring/backup-store.ts'
import { openPair, selectPair } from '../../cli/wiring/pair.ts'
import { withWorld } from '../../cli/wiring/world.ts'
import { compact, omitUndefined } from '../../collections.ts'
import type { AbandonOptions } from '../../engine/abandonment.ts'
import { explainChangedTarget } from '../../engine/changed-target.ts'
import { rehearse } from '../../engine/rehearsal.ts'
import type { RunState } from '../../engine/run-state.ts'
import { executeRun, loadRunState } from '../../engine/runner.ts'
import { type ExitName, KdrError } from '../../errors.ts'
import { advise, joinAdvice, kdr } from '../../model/advice.ts'
import { listLeftItems } from '../../model/left-changes.ts'
import { isSameCluster, type TargetIdentity } from '../../model/node.ts'
import { isPairRunKind } from '../../model/pair/pair.ts'
import { type RunSummary, readRunSummary } from '../../report/history.ts'
import { readAbandonedRun } from '../../scenarios/abandon/read-run.ts'
import { buildAbandonRunbook } from '../../scenarios/abandon/runbook.ts'
import { NO_SCENARIO_SOURCES, type ScenarioSources } from '../../scenarios/scenario.ts'
import { releaseLeasesOfEndedRun } from '../backups.ts'
import { withPairRun } from '../move/prepare.ts'
import type { World } from '../world.ts'

export type AbandonInvocation = Invocation<ApprovalOptions & { readonly dryRun?: boolean }>

/** Opens the cluster or the pair of a run. `storeOf` names the cluster in whose backup store the run is shared. */
const withWorldOfRun = async <T>(
  invocation: AbandonInvocation,
  { scenario, cluster }: RunState,
  use: (world: World, storeOf: string) => Promise<T>,
): Promise<T> => {
  const access = invocation.options.dryRun ? 'read' : 'write'
  if (isPairRunKind(scenario)) {
    const settings = await selectPair(invocation, cluster)
    const pair = await openPair(invocation, settings, access)
    const running = withPairRun(invocation, pair, { kind: scenario }, ({ world }) =>
      use(world, settings.primary.cluster),
    )
    return running.finally(pair.close)
  }
  const isRebuild = scenario === 'complete-loss'
  return withWorld({ ...invocation, usesRebuildLogin: isRebuild }, access, (world) => {
    if (isRebuild) world.ports.platform.rebuild?.allowLostNamespace?.()
    return use(world, world.name)
  })
}

/** Opens the backups that a restore has read, and the markers through which its workers are stopped. */
const withSourcesOfRun = async <T>(
  { invocation, world, session }: { invocation: AbandonInvocation; world: World; session: RunSession },
  past: RunSummary,
  use: (sources: ScenarioSources) => Promise<T>,
): Promise<T> => {
  const restore = readRestoreRun(past.lines)
  if (restore === null) return use(NO_SCENARIO_SOURCES)

  // Without `pods`, because this run starts none.
  const { pods, ...options } = restore.options
  const archives = createLazyArchiveSource(invocation, options.store, session.getRun)
  const { openStore, close } = createLazyRecoveryStore(invocation, options.store, { getOwner: session.getRun })
  const chosen = chooseStoreByLocation(invocation, options.store)
  const store = pods || options.shards ? await openBackupStore(chosen, { create: false }) : null
  try {
    const shared = store && (await openLoadSharing(invocation, world, { session, chosen, store, options }))
    const result = await use({
      ...NO_SCENARIO_SOURCES,
      archives,
      openStore,
      ...(shared && { sharing: shared.sharing }),
    })
    await releaseLeasesOfEndedRun(invocation, options.store, session.getRun() ?? '')
    return result
  } finally {
    await Promise.allSettled([archives.close(), close(), store?.close()])
  }
}

/**
 * Returns the run whose lock kdr takes without --take-over: the one to give up, or an earlier attempt, if its process is
 * proven to be gone. Throws `locked` if that process may still work.
 */
const findLockToTake = async (
  history: RunHistory,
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

/** Gives up the run `options.run`. `attempt` is an unfinished abandoning run to resume. */
export const executeAbandon = (
  given: AbandonInvocation,
  history: RunHistory,
  options: AbandonOptions,
  attempt?: RunSummary,
): Promise<ExitName> => {
  const state = loadRunState(history.store.find(options.run))
  const past = readRunSummary(history.store, options.run)
  const { runInvocation, store } = selectClusterOfRun(given, past)
  const invocation = { ...runInvocation, options: { ...omitUndefined({ store }), ...runInvocation.options } }
  const { dryRun = false } = invocation.options

  let isReached = false
  const offerToClose = (error: unknown): never => {
    if (isReached || !(error instanceof KdrError) || invocation.interruption.signal.aborted) throw error
    const offer = advise`If the cluster is gone for good: ${kdr('runs', 'abandon', past.run, '--close-only')}`
    const hint = joinAdvice(compact([error.hint, offer]), '. ')
    throw new KdrError(error.text, { code: error.code, exit: error.exit, hint, cause: error })
  }

  return withWorldOfRun(invocation, state, async (world, storeOf) => {
    const target = await world.ports.platform.identity(invocation.interruption.signal)
    if (!isSameCluster(target, state.identity))
      throw new KdrError(explainChangedTarget(state, target).why, {
        code: 'target-changed',
        exit: 'refused',
        hint: 'switch back to that cluster, or start it',
      })
    isReached = true
    const takeOver = invocation.options.takeOver ?? (await findLockToTake(history, world, target, options))
    const locking = { ...invocation, options: { ...invocation.options, ...omitUndefined({ takeOver }) } }

    const json = (run: object) => ({ ...run, abandons: past.run })
    const session = await openRunSession(invocation, world, dryRun, { sink: () => {}, lines: () => [], json })
    const execute = async (sources: ScenarioSources) => {
      const abandoned = readAbandonedRun(history.store, past.run, world.settings.rebuild?.applications)
      const scenario = buildAbandonRunbook(abandoned, sources)
      if (dryRun) return rehearse(buildRehearsalDeps(invocation, world, session, scenario, options))

      session.recall(attempt?.lines ?? [])
      // Without the permission to create a StatefulSet, kdr must not begin to recreate one.
      const need = listLeftItems(abandoned.changes, 'parallel-sets').length > 0 ? 'recreate' : 'look'
      const request = { scenario, options, need, resumed: { past: attempt ?? past, history }, storeOf } as const
      // A saved survey would show the half-recovered cluster, and `kdr assess` would count a loss against it.
      const { baseline: _, ...deps } = await buildRunDeps(locking, world, session, request)
      return executeRun({ ...deps, notifier: null }, attempt?.run, (journalled) => ({
        ...journalled,
        producersStopped: journalled.producersStopped || options.producersStopped,
        ...(options.startApplications && { startApplications: true }),
      }))
    }
    try {
      return session.finish(await withSourcesOfRun({ invocation, world, session }, past, execute))
    } finally {
      session.close()
    }
  }).catch(offerToClose)
}
