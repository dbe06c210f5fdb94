// All scenarios, in the order in which the diagnosis tries them. A new scenario needs a folder and a line here.
import { completeLossScenario } from './complete-loss/index.ts'
import { diskFullScenario } from './disk-full/index.ts'
import { multiBrokerScenario } from './multi-broker/index.ts'
import type { Scenario } from './scenario.ts'
import { schemaRegistryScenario } from './schema-registry/index.ts'
import { singleBrokerScenario } from './single-broker/index.ts'
import { zookeeperScenario } from './zookeeper/index.ts'

export const SCENARIOS: readonly Scenario[] = [
  completeLossScenario,
  zookeeperScenario,
  multiBrokerScenario,
  diskFullScenario,
  singleBrokerScenario,
  schemaRegistryScenario,
]

/** The order for help and printed pages: the quickest recovery first. */
export const SCENARIOS_BY_RTO: readonly Scenario[] = [...SCENARIOS].sort(
  (one, other) => one.objectives.rto - other.objectives.rto,
)
