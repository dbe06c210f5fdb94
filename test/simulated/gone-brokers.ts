// Runs of `recover multi-broker --gone` during which a broker returns.

import { createDrillApprover } from '../../src/engine/approval.ts'
import type { Approver } from '../../src/engine/interaction.ts'
import { seconds } from '../../src/units.ts'
import { multiBrokerRunbook } from '../helpers/runbooks.ts'
import { getDisasters } from './disasters.ts'
import { type ComposedRun, composeRun, openSimulation } from './harness.ts'
import type { Simulation, SimulationOptions } from './simulation.ts'

const ORDERS = {
  name: 'orders',
  partitions: 3,
  assignments: [
    [1, 2, 4],
    [2, 3, 5],
    [4, 3, 1],
  ],
  configs: { 'min.insync.replicas': '2' },
}

/** Opens a cluster of five brokers, of which those in `gone` have died. */
export const openWithGoneBrokers = async (mode: SimulationOptions['mode'], gone: readonly number[]) => {
  const simulation = openSimulation({ mode, brokers: 5, topics: [ORDERS] })
  getDisasters(simulation).cutPower(gone.map((id) => `kafka${id}`))
  await simulation.clock.sleep(seconds(30))
  return simulation
}

interface BrokerReturn {
  /** The step during whose question the broker starts. */
  readonly at: string
  readonly returns: number
  /** The time between its start and the operator's yes. */
  readonly after?: number
}

export const composeGoneRun = (
  simulation: Simulation,
  gone: readonly number[],
  { at, returns, after = seconds(30) }: BrokerReturn,
): ComposedRun => {
  const ask: Approver['ask'] = async (...question) => {
    if (run.events.findLast((event) => event.type === 'gate.asked')?.step === at) {
      getDisasters(simulation).revive(`kafka${returns}`)
      await simulation.clock.sleep(after)
    }
    return createDrillApprover(true).ask(...question)
  }
  const run = composeRun(simulation, { scenario: multiBrokerRunbook, gone, approver: { ask } })
  return run
}
