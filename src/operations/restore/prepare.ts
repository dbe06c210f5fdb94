// Prepares the run of a restore, whether it is new or resumed. A restore writes only to Kafka, so it needs only the
// permission to `look` at the platform, such as Kubernetes.
import type { RestoreOptions } from '../../backup/restore/options.ts'
import type { RunResult } from '../../engine/interaction.ts'
import type { RunSummary } from '../../report/history.ts'
import { buildRetentionRunbook } from '../../scenarios/restore/retention.ts'
import { buildRestoreRunbook } from '../../scenarios/restore/runbook.ts'
import { openArchives, openRestoreSources } from '../backups.ts'
import type { RestoreRunPlan } from '../requests.ts'
import { type PreparedRun, type RunScope, recallRun } from '../run.ts'
import { findDetachedRestore, findKilledRestore } from './interrupted.ts'
import { shareRestoreRecord } from './records.ts'

export const prepareRestore = async (scope: RunScope, plan: RestoreRunPlan): Promise<PreparedRun<RestoreOptions>> => {
  const { ports, dryRun, resumed } = scope
  const { options } = plan
  // A missing store or key must fail before kdr reads the cluster.
  const chosen = ports.stores.at(options.store)
  await chosen.use(chosen.loadKeyring)
  const opened = scope.keep(await ports.openWorld(scope.access))
  const session = await scope.openSession(opened, plan)
  const backups = await openRestoreSources(scope, { world: opened, session }, options, { isShared: true })
  const { world, sources, shared } = backups

  const findInterrupted = async () => {
    const [{ localState }, { signal }] = [ports, ports.interrupt]
    const killed = await findKilledRestore(world, localState, options, signal)
    const hasPods = shared?.hasRemainingPods
    if (killed !== null || hasPods === undefined) return killed
    const detached = await findDetachedRestore(world, localState, options, (run) => hasPods(run, signal), signal)
    return detached && { resume: detached }
  }
  const interrupted: { resume?: RunSummary; takeOver?: string } | null =
    dryRun || resumed ? null : await findInterrupted()
  if (interrupted?.resume) {
    ports.note(`Resuming ${interrupted.resume.run}: this restore was stopped before it finished.`, true)
    recallRun(scope, session, interrupted.resume)
  }

  return {
    world,
    session,
    runbook: buildRestoreRunbook(sources.archives, sources.sharing, sources.openStore, (loaded) =>
      ports.noteTopicRestore(world, options.store, loaded),
    ),
    options,
    need: 'look',
    stores: { where: options.store },
    continues: interrupted?.resume?.run,
    takeOver: interrupted?.takeOver,
    // Do not show the times of earlier restores, which had other sizes. kdr shows a forecast instead.
    overrides: { pastRunsSeconds: [] },
    conclude: backups.conclude,
  }
}

/**
 * The recovery from a complete loss turns retention off, so that Kafka does not delete old records as soon as they are
 * restored. This run turns it on again, and loads no records.
 */
export const prepareRetention = async (scope: RunScope, plan: RestoreRunPlan): Promise<PreparedRun<RestoreOptions>> => {
  const { options } = plan
  const world = scope.keep(await scope.ports.openWorld(scope.access))
  const session = await scope.openSession(world, plan)
  const runbook = buildRetentionRunbook(openArchives(scope, scope.ports.stores.at(options.store)))
  const conclude = async (result: RunResult) => {
    await shareRestoreRecord(scope.ports, options.store, result.run)
    return result
  }
  return { world, session, runbook, options, need: 'look', conclude }
}
