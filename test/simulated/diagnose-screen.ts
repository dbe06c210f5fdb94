// The screen of `kdr diagnose` for a simulated cluster, composed as the command composes it.

import { formatDiagnosis } from '../../src/cli/commands/diagnose/screen.ts'
import { loadTextStyle } from '../../src/cli/output/text.ts'
import type { CommandSelection } from '../../src/model/kdr-command.ts'
import { DIAGNOSIS_ASPECTS } from '../../src/model/survey.ts'
import { adviseWithRun, findOpenRun } from '../../src/operations/diagnose/open-run.ts'
import { buildDiagnosisView, type DiagnosisView } from '../../src/operations/diagnose/view.ts'
import { diagnoseCluster } from '../../src/scenarios/diagnose.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { composeRun } from './harness.ts'
import type { Simulation } from './simulation.ts'

/** As a process of its own. */
export const readDiagnosisView = async (world: Simulation, selection?: CommandSelection): Promise<DiagnosisView> => {
  const simulation = world.beside()
  const survey = await composeRun(simulation).deps.observe(DIAGNOSIS_ASPECTS, null, NO_ABORT)
  const [diagnosis, now] = [diagnoseCluster(survey), simulation.clock.now()]
  const lock = await simulation.lock.inspect(survey.target)
  const run = findOpenRun(simulation.store, lock, survey, now, diagnosis.unfinishedRestore !== undefined)
  const cluster = { cluster: survey.target.cluster, selection, hasPlatform: true }
  return buildDiagnosisView(cluster, survey, diagnosis, run && adviseWithRun(diagnosis, run, now))
}

export const formatScreen = async (view: DiagnosisView, verbose = false): Promise<readonly string[]> =>
  formatDiagnosis(view, await loadTextStyle({ colour: false, unicode: true }), { columns: 80, verbose })
