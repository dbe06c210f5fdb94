import { toDiagnosedState } from '../../src/cli/commands/recover/loop.ts'
import { omitUndefined } from '../../src/collections.ts'
import type { RunEvent } from '../../src/engine/events.ts'
import { findIncidentRuns, readLossSoFar } from '../../src/engine/incident.ts'
import type { RunDeps } from '../../src/engine/interaction.ts'
import { isLossFound } from '../../src/model/loss.ts'
import { resolveScenario } from '../../src/operations/recover/options.ts'
import { recover } from '../../src/operations/recover/recover.ts'
import { verifyWrites } from '../../src/operations/verify.ts'
import type { BackupStore } from '../../src/ports/backup-store.ts'
import { recoverUntilHealthy } from '../../src/scenarios/shared/recovery-loop.ts'
import { loadRunbook, type RecoveryOptions } from '../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../src/units.ts'
import { readDiagnosisView } from './diagnose-screen.ts'
import { composeRealRun } from './harness.ts'
import { openPorts, operate, withSurroundings } from './operations.ts'
import type { Simulation } from './simulation.ts'

const AFTER_LOSS = { store: '', name: '', backup: null, toTime: null, afterLoss: { baselines: [] } }

/** `given` applies to every run, and `backups` is their store. `beforeRun` happens between a diagnosis and its run. */
export const recoverAlone = (
  simulation: Simulation,
  { backups, ...given }: Partial<RunDeps<RecoveryOptions>> & { readonly backups?: BackupStore | undefined } = {},
  beforeRun?: () => Promise<void>,
  diagnose = readDiagnosisView,
) =>
  recoverUntilHealthy({
    diagnose: async () => toDiagnosedState(await diagnose(simulation)),
    testWrites: async ({ survey }) => {
      const writeTest = await verifyWrites(survey, openPorts(composeRealRun(simulation.beside())))
      return toDiagnosedState(await diagnose(simulation, undefined, writeTest))
    },
    run: async ({ scenario, broker, resume, isAfterLoss }) => {
      await beforeRun?.()
      const events: RunEvent[] = []
      const deps = composeRealRun(simulation.beside(), {
        scenario: withSurroundings(await loadRunbook(resolveScenario(scenario)), omitUndefined({ backups })),
        pace: { poll: seconds(5), heartbeat: seconds(60) },
        mode: 'scripted',
        ...given,
        ...(broker !== null && { broker }),
        ifNeeded: true,
        events: (event) => {
          events.push(event)
          given.events?.(event)
        },
      })
      const { exit } = await (isAfterLoss
        ? recover({ scenario: resolveScenario(scenario), choices: { data: AFTER_LOSS } }, openPorts(deps))
        : operate(deps, resume ?? undefined, given.scenario && (() => deps.scenario)))
      return { exit, events }
    },
    wait: (duration) => simulation.clock.sleep(duration),
    endIncident: async ({ survey: { target, takenAt } }) => {
      const loss = readLossSoFar(findIncidentRuns({ runs: simulation.store, healthyAt: null }, target, takenAt))
      return isLossFound(loss) ? loss : null
    },
    now: () => simulation.clock.now(),
    takeOver: given.takeOver ?? null,
    isDryRun: false,
  })
