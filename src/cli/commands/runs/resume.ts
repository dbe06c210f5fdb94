// kdr runs resume [run]: continues a run. The live system decides where, not the last line of the journal.
import type { RestoreOptions } from '../../../backup/restore/options.ts'
import { omitUndefined } from '../../../collections.ts'
import { decodeJournalValue } from '../../../engine/journal-values.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { RESTORE_RUNBOOK_ID } from '../../../scenarios/restore-backup.ts'
import { VERIFY_RUNBOOK_ID } from '../../../scenarios/verify/id.ts'
import type { Invocation } from '../../invocation.ts'
import { formatResumeCommand, getFollowJobCommand } from '../../output/run-messages.ts'
import { findLatestResumableRun, readRunSummary, resolveRunId } from '../../run/history.ts'
import { buildResumedOptions, resolveScenario, withScenarioRunbook } from '../../run/scenario.ts'
import { buildRunDeps, openRunSession } from '../../run/session.ts'
import { withClusterOfRun } from '../../wiring/cluster-names.ts'
import { openLocalState, openWorld } from '../../wiring/world.ts'
import { resumeRestore } from '../backup/restore/restore.ts'

export const run = async (invocation: Invocation): Promise<ExitName> => {
  const { store } = await openLocalState(invocation.env)
  const [named] = invocation.args
  const past = named === undefined ? findLatestResumableRun(store) : readRunSummary(store, resolveRunId(store, named))
  if (past.copyOf !== null) throw usageError(`${past.run} is a copy of run ${past.copyOf}`, `kdr runs resume ${shellQuote(past.copyOf)}`, 'not-resumable')
  if (past.started?.platform === 'store') {
    const { started } = past
    const what = getFollowJobCommand(started.options) === null ? `works on the store ${started.cluster}` : `follows a Job beside ${started.cluster}`
    throw usageError(`run ${past.run} ${what}; kdr cannot resume such a run`, formatResumeCommand(started), 'not-resumable')
  }
  if (past.started?.scenario === VERIFY_RUNBOOK_ID)
    throw usageError(`run ${past.run} is a verification; kdr cannot resume it`, 'kdr verify begins a new one', 'not-resumable')
  if (past.started?.platform === 'simulated')
    throw usageError(`run ${past.run} was simulated, and its cluster ended with it`, `${formatResumeCommand(past.started)} begins a new one`, 'not-resumable')
  const { resumeRun, loadRunState } = await import('../../../engine/runner.ts')
  // Throws `journal-corrupt` before kdr connects to a cluster.
  const { cluster, scenario: id, options } = loadRunState(store.find(past.run))
  if (invocation.globals.cluster !== undefined && invocation.globals.cluster !== cluster) {
    throw usageError(
      `run ${past.run} recovers ${cluster}, not ${invocation.globals.cluster}`,
      'remove --cluster: the journal has the name of the cluster',
      'other-cluster',
    )
  }
  // Uses the configuration that the run began with, even if the operator resumes it from another folder.
  const config = invocation.globals.config ?? past.started?.config
  const configured = { ...invocation, globals: { ...invocation.globals, ...omitUndefined({ config }) } }
  const runInvocation = withClusterOfRun(configured, { cluster, words: past.started?.clusterFlags })
  if (id === RESTORE_RUNBOOK_ID) return resumeRestore(runInvocation, decodeJournalValue(options) as RestoreOptions, past)
  const entry = await resolveScenario(id)
  const world = await openWorld(runInvocation, 'write')
  const session = await openRunSession(runInvocation, world, false)
  try {
    if (past.started !== null) session.recall(past.started)
    const given = await buildResumedOptions(options, world.settings, entry)
    const need = entry.need(given)
    return await withScenarioRunbook(runInvocation, world, { entry, options: given }, async (scenario) =>
      session.finish(await resumeRun(await buildRunDeps(runInvocation, world, session, { scenario, options: given, need }), past.run)),
    )
  } finally {
    session.close()
    await world.close()
  }
}
