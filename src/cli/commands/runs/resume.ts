// kdr runs resume [run]: continues a run. The live system decides where, not the last line of the journal.

import type { RestoreOptions } from '../../../backup/restore/options.ts'
import { decode } from '../../../engine/codec.ts'
import { type Exit, usage } from '../../../errors.ts'
import { shellWord } from '../../../model/shell-word.ts'
import { RESTORE_BACKUP } from '../../../scenarios/restore-backup/runbook.ts'
import { VERIFY } from '../../../scenarios/verify/id.ts'
import type { Invocation } from '../../invocation.ts'
import { followOf, goOnWith } from '../../output/words.ts'
import { latestUnfinished, namedRun, summarise } from '../../run/past-runs.ts'
import { findScenario, resumedOptions } from '../../run/scenario-options.ts'
import { openSession, runDeps } from '../../run/session.ts'
import { withScenario } from '../../run/with-scenario.ts'
import { onClusterOf } from '../../wiring/cluster-flags.ts'
import { openKeeping, openWorld } from '../../wiring/open-world.ts'
import { resumeRestore } from '../backup/restore-run.ts'

export const run = async (invocation: Invocation): Promise<Exit> => {
  const { store } = await openKeeping(invocation.env)
  const [named] = invocation.args
  const past = named === undefined ? latestUnfinished(store) : summarise(store, namedRun(store, named))
  if (past.copyOf !== null) throw usage(`${past.run} is a copy of run ${past.copyOf}`, `kdr runs resume ${shellWord(past.copyOf)}`, 'not-resumable')
  if (past.started?.platform === 'store') {
    const { started } = past
    const what = followOf(started.options) === null ? `works on the store ${started.cluster}` : `follows a Job beside ${started.cluster}`
    throw usage(`run ${past.run} ${what}; kdr cannot resume such a run`, goOnWith(started), 'not-resumable')
  }
  if (past.started?.scenario === VERIFY) throw usage(`run ${past.run} is a verification; kdr cannot resume it`, 'kdr verify begins a new one', 'not-resumable')
  if (past.started?.platform === 'simulated')
    throw usage(`run ${past.run} was simulated, and its cluster ended with it`, `${goOnWith(past.started)} begins a new one`, 'not-resumable')
  const { resumeRun, foldOf } = await import('../../../engine/runner.ts')
  // Throws `journal-corrupt` before kdr connects to a cluster.
  const { cluster, scenario: id, options } = foldOf(store.find(past.run))
  if (invocation.globals.cluster !== undefined && invocation.globals.cluster !== cluster) {
    throw usage(
      `run ${past.run} recovers ${cluster}, not ${invocation.globals.cluster}`,
      'remove --cluster: the journal has the name of the cluster',
      'other-cluster',
    )
  }
  // Uses the configuration that the run began with, even if the operator resumes it from another folder.
  const config = invocation.globals.config ?? past.started?.config
  const configured = { ...invocation, globals: { ...invocation.globals, ...(config === undefined ? {} : { config }) } }
  const about = onClusterOf(configured, { cluster, words: past.started?.clusterFlags })
  if (id === RESTORE_BACKUP) return resumeRestore(about, decode(options) as RestoreOptions, past)
  const entry = await findScenario(id)
  const world = await openWorld(about, 'write')
  const session = await openSession(about, world, false)
  try {
    if (past.started !== null) session.recall(past.started)
    const given = await resumedOptions(options, world.settings, entry)
    const need = entry.need(given)
    return await withScenario(about, world, { entry, options: given }, async (scenario) =>
      session.finish(await resumeRun(await runDeps(about, world, session, { scenario, options: given, need }), past.run)),
    )
  } finally {
    session.close()
    await world.close()
  }
}
