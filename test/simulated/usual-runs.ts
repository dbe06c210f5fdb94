// The usual fault of each runbook on a simulated cluster, with the run that recovers from it.

import type { RunDeps } from '../../src/engine/interaction.ts'
import { ALL_SCENARIOS } from '../../src/scenarios/index.ts'
import { type DrilledScenario, loadRunbook } from '../../src/scenarios/shared/scenario.ts'
import { minutes, seconds } from '../../src/units.ts'
import { NO_ABORT } from '../helpers/no-abort.ts'
import { composeRebuild, openBackedUpCluster } from './complete-loss-setup.ts'
import { numbered, Shop } from './data-recovery-setup.ts'
import { getDisasters } from './disasters.ts'
import { composeRun, openSimulation } from './harness.ts'
import { SimPair } from './pair.ts'
import { composeRestore } from './restore-setup.ts'
import type { SimulationOptions } from './simulation.ts'

export const openUsualFault = async (entry: DrilledScenario, lostCluster: Partial<SimulationOptions> = {}) => {
  if (entry.rebuilds === true) {
    const cluster = await openBackedUpCluster({ mode: 'kraft', ...lostCluster })
    await cluster.simulation.clock.sleep(minutes(6))
    getDisasters(cluster.simulation).loseEverything()
    await cluster.simulation.clock.sleep(seconds(30))
    return { simulation: cluster.simulation, deps: composeRebuild(cluster).deps as RunDeps<unknown> }
  }

  if (entry.subject !== undefined) {
    const shop = new Shop()
    await shop.send(numbered('order', 30))
    await shop.consume('billing', 3)
    await shop.backUp()
    await shop.break(entry.subject === 'topic' ? 'delete-topic' : 'reset-offsets')
    return { simulation: shop.simulation, deps: (await shop.compose(entry)).deps as RunDeps<unknown> }
  }

  const simulation = openSimulation({ registries: entry.id === 'schema-registry' ? 2 : 0 })
  await simulation.faults.inject(entry.drill.usual, {}, NO_ABORT)
  await simulation.clock.sleep(seconds(30))
  return { simulation, deps: composeRun(simulation, { scenario: await loadRunbook(entry) }).deps as RunDeps<unknown> }
}

export const composeBackupRestore = async (): Promise<RunDeps<unknown>> => {
  const { store, name, simulation } = await openBackedUpCluster({ mode: 'kraft' })
  const topics = [{ name: '__consumer_offsets', partitions: 1 }]
  const empty = openSimulation({ seed: 2, mode: 'kraft', begins: simulation.clock.now(), topics })
  return composeRestore(empty, store, { name }).deps as RunDeps<unknown>
}

const composeFailover = async (): Promise<RunDeps<unknown>> =>
  (await (await new SimPair().warmUp()).losePrimary()).compose('failover').deps as RunDeps<unknown>

export const USUAL_RUNS = [
  ...ALL_SCENARIOS.map((entry) => ({ id: entry.id, compose: async () => (await openUsualFault(entry)).deps })),
  { id: 'restore', compose: composeBackupRestore },
  { id: 'failover', compose: composeFailover },
]
