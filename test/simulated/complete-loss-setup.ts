// A simulated cluster with applications and a backup. Everything is lost, and the recovery is composed as src/cli does
// it.
import { openVerifiedChain } from '../../src/backup/read/chain.ts'
import { createDrillApprover } from '../../src/engine/approval.ts'
import { arrangeTasks } from '../../src/engine/outline.ts'
import { DEFAULT_HEALTH_THRESHOLDS } from '../../src/judgement/findings.ts'
import { known, unknown } from '../../src/model/known.ts'
import { completeLossScenario } from '../../src/scenarios/complete-loss/index.ts'
import { COMPLETE_LOSS_STEPS } from '../../src/scenarios/complete-loss/steps.ts'
import { wireCompleteLoss } from '../../src/scenarios/complete-loss/tasks.ts'
import {
  loadRunbook,
  NO_SCENARIO_SOURCES,
  type RebuildOptions,
  type RecoveryOptions,
} from '../../src/scenarios/shared/scenario.ts'
import { seconds } from '../../src/units.ts'
import { createMemoryStore, type MemoryStore } from '../helpers/memory-store.ts'
import { getDisasters } from './disasters.ts'
import { composeRun } from './harness.ts'
import { withSurroundings } from './operations.ts'
import {
  backUpSimulation,
  DEFAULT_RESTORE_OPTIONS,
  dumpAllPartitions,
  openSourceCluster,
  produceSampleRecords,
} from './restore-setup.ts'
import type { Simulation, SimulationOptions } from './simulation.ts'

const completeLossRunbook = await loadRunbook(completeLossScenario)

export const APPLICATIONS = [
  { name: 'billing', topic: 'bills' },
  { name: 'shop', topic: 'orders', replicas: 3 },
]

export interface CompleteLossSetup {
  readonly simulation: Simulation
  readonly store: MemoryStore
  readonly name: string
  /** Every record as it was when the backup was made. */
  readonly before: Awaited<ReturnType<typeof dumpAllPartitions>>
}

/** Records written after the backup are lost with everything else. */
export const openBackedUpCluster = async (options: Partial<SimulationOptions> = {}): Promise<CompleteLossSetup> => {
  const simulation = await openSourceCluster({ applications: APPLICATIONS, ...options })
  const store = createMemoryStore()
  const name = await backUpSimulation(simulation, store)
  const before = await dumpAllPartitions(simulation)
  await produceSampleRecords(simulation, 'orders', 0, 100, 20, 10)
  return { simulation, store, name, before }
}

export const openLostCluster = async (options: Partial<SimulationOptions> = {}): Promise<CompleteLossSetup> => {
  const loss = await openBackedUpCluster(options)
  getDisasters(loss.simulation).loseEverything()
  await loss.simulation.clock.sleep(seconds(30))
  return loss
}

export const composeRebuild = (
  { simulation, store, name }: CompleteLossSetup,
  rebuild: Partial<RebuildOptions> = {},
  given: Partial<RecoveryOptions> & Parameters<typeof composeRun>[1] = {},
) => {
  const { gone = [], ...overrides } = given
  const options: RecoveryOptions = {
    broker: null,
    gone,
    schemas: null,
    snapshot: null,
    thresholds: DEFAULT_HEALTH_THRESHOLDS,
    stability: seconds(5),
    rebuild: {
      backup: { ...DEFAULT_RESTORE_OPTIONS, name },
      deployment: [],
      applications: [
        { name: 'billing', health: ['http://billing/health'] },
        { name: 'shop', health: [] },
      ],
      event: null,
      goneNodes: [],
      ...rebuild,
    },
  }
  const passwordOf = (user: string) =>
    user === 'alice' ? known('s3cret', 'test') : unknown(`no password for ${user}`, 'test')
  const wire = wireCompleteLoss({
    ...NO_SCENARIO_SOURCES,
    archives: {
      open: async (archive, progress, signal) => ({
        archives: await openVerifiedChain(store, archive, null, progress, signal),
        lossy: null,
      }),
    },
    openStore: async () => ({
      store,
      keyring: null,
      saveOptions: async () => ({ encryption: null, kdrVersion: '0', holder: 'test' }),
    }),
    passwordOf,
  })
  const steps = (given: Parameters<typeof wire>[0]) => arrangeTasks(COMPLETE_LOSS_STEPS, wire(given))
  const scenario = withSurroundings({ ...completeLossRunbook, steps }, { backups: store, passwordOf })
  const { deps, events } = composeRun(simulation, { scenario, approver: createDrillApprover(true), ...overrides })
  return { deps: { ...deps, options }, events }
}
