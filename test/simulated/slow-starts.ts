// A cluster in three racks whose brokers need minutes to start. The tests of start groups and the benchmark use it.
import { executeRun } from '../../src/engine/runner.ts'
import type { RecoveryOptions } from '../../src/scenarios/shared/scenario.ts'
import { minutes, seconds } from '../../src/units.ts'
import { multiBrokerRunbook } from '../helpers/runbooks.ts'
import { getDisasters } from './disasters.ts'
import { composeRun, listViolations, openSimulation } from './harness.ts'
import type { Simulation, SimulationOptions } from './simulation.ts'

export const openSlowCluster = (options: Partial<SimulationOptions>): Simulation =>
  openSimulation({ racks: ['a', 'b', 'c'], faults: { slowStart: { by: minutes(5), probability: 1 } }, ...options })

/** Kills these brokers, and waits until their sessions have ended. */
export const killBrokers = async (simulation: Simulation, ids: readonly number[]): Promise<void> => {
  getDisasters(simulation).cutPower(
    simulation.state.brokers.flatMap(({ id, name }) => (ids.includes(id) ? [name] : [])),
  )
  await simulation.clock.sleep(seconds(30))
}

export const recoverBrokers = async (
  simulation: Simulation,
  {
    options,
    resume,
    ...given
  }: Omit<NonNullable<Parameters<typeof composeRun>[1]>, 'options'> & {
    readonly options?: Partial<RecoveryOptions>
    readonly resume?: string
  } = {},
) => {
  const pace = { poll: seconds(15), heartbeat: seconds(60) }
  const { deps, events } = composeRun(simulation, { scenario: multiBrokerRunbook, pace, ...given })
  return { result: await executeRun({ ...deps, options: { ...deps.options, ...options } }, resume), events }
}

/** Returns the simulated seconds in which kdr recovers the brokers of these racks. */
export const measureRackRecovery = async (
  mode: SimulationOptions['mode'],
  brokers: number,
  racks: readonly string[],
) => {
  const simulation = openSlowCluster({ mode, brokers, partitions: brokers })
  await killBrokers(
    simulation,
    simulation.state.brokers.flatMap(({ id, rack }) => (racks.includes(rack ?? '') ? [id] : [])),
  )
  const { result } = await recoverBrokers(simulation)
  const problems = result.outcome === 'recovered' ? listViolations(simulation) : [result.why]
  if (problems.length > 0) throw new Error(problems.join('; '))
  return result.rtoSeconds
}
