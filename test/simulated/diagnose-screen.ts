// The screen of `kdr diagnose` for a simulated cluster.

import { formatDiagnosis } from '../../src/cli/commands/diagnose/screen.ts'
import { loadTextStyle } from '../../src/cli/output/text.ts'
import type { CommandSelection } from '../../src/model/kdr-command.ts'
import type { WriteTest } from '../../src/model/write-test.ts'
import { diagnoseAndAdvise } from '../../src/operations/diagnose/advise.ts'
import type { DiagnosisView } from '../../src/operations/diagnose/view.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { expectPastableCommands } from '../helpers/pasted-commands.ts'
import { composeRun } from './harness.ts'
import { openPorts } from './operations.ts'
import type { Simulation } from './simulation.ts'

/** As a process of its own. */
export const readDiagnosisView = async (
  simulation: Simulation,
  selection?: CommandSelection,
  writeTest?: WriteTest,
) => {
  const ports = openPorts(composeRun(simulation.beside()).deps)
  const world = { ...(await ports.openWorld('read')), name: simulation.state.name }
  return diagnoseAndAdvise({ world, selection, writeTest, signal: NO_ABORT }, ports)
}

export const formatScreen = async (view: DiagnosisView, verbose = false): Promise<readonly string[]> => {
  const lines = formatDiagnosis(view, await loadTextStyle({ colour: false, unicode: true }), { columns: 80, verbose })
  expectPastableCommands(lines)
  return lines
}
