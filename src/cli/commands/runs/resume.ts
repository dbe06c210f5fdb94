// kdr runs resume [run]: continues a run. The live system decides where, not the last line of the journal.
import type { RestoreOptions } from '../../../backup/restore/options.ts'
import { decodeJournalValue } from '../../../engine/journal-values.ts'
import { type ExitName, usageError } from '../../../errors.ts'
import { shellQuote } from '../../../model/escaping.ts'
import { isPairRunKind } from '../../../model/pair/pair.ts'
import type { PairRunOptions } from '../../../scenarios/failover.ts'
import { RESTORE_RUNBOOK_ID } from '../../../scenarios/restore-backup.ts'
import { VERIFY_RUNBOOK_ID } from '../../../scenarios/verify/id.ts'
import { APPROVAL_FLAGS, CLUSTER_FLAGS, STORE_FLAG, STREAMING_FORMATS, UNFENCED_FLAG } from '../../flags.ts'
import { defineCommand, type InvocationOf } from '../../invocation.ts'
import { formatResumeCommand, getFollowJobCommand } from '../../output/run-messages.ts'
import { findLatestResumableRun, readRunSummary, resolveRunId } from '../../run/history.ts'
import { runPairMove } from '../../run/pair.ts'
import { buildResumedOptions, openScenarioReport, resolveScenario, withScenarioRunbook } from '../../run/scenario.ts'
import { buildRunDeps, openRunSession } from '../../run/session.ts'
import { withClusterOfRun } from '../../wiring/cluster-names.ts'
import { selectPair } from '../../wiring/pair.ts'
import { openLocalState, openWorld } from '../../wiring/world.ts'
import { resumeRestore } from '../backup/restore/restore.ts'

export const spec = defineCommand({
  flags: { ...APPROVAL_FLAGS, ...UNFENCED_FLAG, ...STORE_FLAG, ...CLUSTER_FLAGS },
  examples: ['kdr runs resume', 'kdr runs resume <run> --non-interactive --allow restart'],
  formats: STREAMING_FORMATS,
})

export const run = async (invocation: InvocationOf<typeof spec>): Promise<ExitName> => {
  const { store } = await openLocalState(invocation.env)
  const [named] = invocation.args
  const past = named === undefined ? findLatestResumableRun(store) : readRunSummary(store, resolveRunId(store, named))
  if (past.copyOf !== null)
    throw usageError(
      `${past.run} is a copy of run ${past.copyOf}`,
      `kdr runs resume ${shellQuote(past.copyOf)}`,
      'not-resumable',
    )
  if (past.started?.platform === 'store') {
    const { started } = past
    const what =
      getFollowJobCommand(started.options) === null
        ? `works on the store ${started.cluster}`
        : `follows a Job beside ${started.cluster}`
    throw usageError(
      `run ${past.run} ${what}; kdr cannot resume such a run`,
      formatResumeCommand(started),
      'not-resumable',
    )
  }
  if (past.started?.scenario === VERIFY_RUNBOOK_ID)
    throw usageError(
      `run ${past.run} is a verification; kdr cannot resume it`,
      'kdr verify begins a new one',
      'not-resumable',
    )
  if (past.started?.platform === 'simulated')
    throw usageError(
      `run ${past.run} was simulated, and its cluster ended with it`,
      `${formatResumeCommand(past.started)} begins a new one`,
      'not-resumable',
    )
  const { resumeRun, loadRunState } = await import('../../../engine/runner.ts')
  // Throws `journal-corrupt` before kdr connects to a cluster.
  const { cluster, scenario: id, options } = loadRunState(store.find(past.run))
  const { cluster: requested = cluster } = invocation.globals
  if (requested !== cluster)
    throw usageError(
      `run ${past.run} recovers ${cluster}, not ${requested}`,
      'remove --cluster: the journal has the name of the cluster',
      'other-cluster',
    )
  const runInvocation = withClusterOfRun(invocation, {
    cluster,
    clusterFlags: past.started?.clusterFlags,
    config: past.started?.config,
  })
  if (id === RESTORE_RUNBOOK_ID)
    return resumeRestore(runInvocation, decodeJournalValue(options) as RestoreOptions, past)
  if (isPairRunKind(id)) {
    const request = { ...(decodeJournalValue(options) as PairRunOptions), kind: id }
    return runPairMove(runInvocation, await selectPair(runInvocation, cluster), request, { past })
  }
  const entry = resolveScenario(id)
  const world = await openWorld(runInvocation, 'write')
  const report = await openScenarioReport(runInvocation, entry)
  for (const line of past.lines) report?.sink(line)
  const session = await openRunSession(runInvocation, world, false, report)
  try {
    if (past.started !== null) session.recall(past.started)
    const given = await buildResumedOptions(options, world.settings, entry)
    const need = entry.need(given)
    return await withScenarioRunbook(runInvocation, world, { entry, options: given }, async (scenario) => {
      const result = await resumeRun(
        await buildRunDeps(runInvocation, world, session, { scenario, options: given, need }),
        past.run,
      )
      return session.finish(report?.applyStatus(result) ?? result)
    })
  } finally {
    session.close()
    await world.close()
  }
}
