// A KRaft cluster on a platform that reuses IP addresses, as Docker does.
import { getSimNode } from '../../src/adapters/simulated/cluster.ts'
import { killSimNode, startSimNode } from '../../src/adapters/simulated/lifecycle.ts'
import { type Millis, minutes, seconds } from '../../src/units.ts'
import { openSimulation } from './harness.ts'
import type { Simulation } from './simulation.ts'

/** All three controllers have been stopped for `outage`. */
export const openStoppedControllers = async (outage: Millis): Promise<Simulation> => {
  const simulation = openSimulation({ mode: 'kraft' })
  simulation.state.reusesAddresses = true
  for (const node of simulation.state.ensemble.nodes) killSimNode(simulation.state, node)
  await simulation.clock.sleep(outage)
  return simulation
}

/** They were started again at once, `age` ago. The brokers take the follower `wrong` for ctl3, which leads. */
export const openSwappedControllers = async (wrong = 'ctl2', age = minutes(1)): Promise<Simulation> => {
  const simulation = await openStoppedControllers(seconds(2))
  const { state: world, clock } = simulation
  for (const name of [wrong === 'ctl2' ? 'ctl1' : 'ctl2', wrong, 'ctl3']) startSimNode(world, getSimNode(world, name))
  for (const node of world.ensemble.nodes) node.voting = true
  world.ensemble.reconcile()
  await clock.sleep(age)
  return simulation
}
