// A simulated cluster whose coordinators a test can use and damage.
import { createSimTopic } from '../../src/adapters/simulated/controller.ts'
import { computeCoordinatorPartition } from '../../src/model/contents.ts'
import { TOPIC_BY_COORDINATOR } from '../../src/model/coordinators.ts'
import type { CoordinatorSubject } from '../contract/coordinators.contract.ts'
import type { Simulation } from './simulation.ts'

const ASSIGNMENTS = [
  [1, 2, 3],
  [2, 3, 1],
  [3, 1, 2],
]

export const toCoordinatorSubject = (simulation: Simulation, assignments = ASSIGNMENTS): CoordinatorSubject => {
  const { state } = simulation
  return {
    ...simulation,
    mode: state.mode,
    useCoordinator: async (kind) => {
      createSimTopic(state, { name: TOPIC_BY_COORDINATOR[kind], assignments, configs: {} })
      return computeCoordinatorPartition('billing', assignments.length)
    },
    damageCopy: (broker, { topic, partition }) => {
      const found = state.partition(topic, partition)
      if (found === undefined) throw new Error(`the simulation lacks ${topic}-${partition}`)
      state.getLog(broker, found).corruptAt = 0
    },
  }
}
