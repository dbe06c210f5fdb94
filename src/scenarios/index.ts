// Lists all scenarios. A new one needs a folder and a line here.
import { completeLossScenario } from './complete-loss/index.ts'
import { diskFullScenario } from './disk-full/index.ts'
import { missingObjectsScenario } from './missing-objects/index.ts'
import { multiBrokerScenario } from './multi-broker/index.ts'
import { offsetsScenario } from './offsets/index.ts'
import { partitionsScenario } from './partitions/index.ts'
import { schemaRegistryScenario } from './schema-registry/index.ts'
import type { DrilledScenario, Scenario } from './shared/scenario.ts'
import { singleBrokerScenario } from './single-broker/index.ts'
import { topicScenario } from './topic/index.ts'
import { zookeeperScenario } from './zookeeper/index.ts'

/** Failures of nodes and services, in the order in which the diagnosis tries them. */
export const SCENARIOS: readonly DrilledScenario[] = [
  completeLossScenario,
  zookeeperScenario,
  multiBrokerScenario,
  diskFullScenario,
  singleBrokerScenario,
  partitionsScenario,
  schemaRegistryScenario,
]

/** The same scenarios, sorted by their recovery time objective, shortest first. */
export const SCENARIOS_BY_RTO: readonly DrilledScenario[] = [...SCENARIOS].sort(
  (one, other) => one.objectives.rto - other.objectives.rto,
)

/** All scenarios with a drill, in the order of the help. No diagnosis finds the last two, because their cluster is healthy. */
export const ALL_SCENARIOS: readonly DrilledScenario[] = [...SCENARIOS_BY_RTO, topicScenario, offsetsScenario]

/** The scenarios that a diagnosis can advise. Only Kubernetes can lack objects, so that recovery has no drill. */
export const DIAGNOSED_SCENARIOS: readonly Scenario[] = [...SCENARIOS, missingObjectsScenario]

/** The scenarios that `kdr recover` and `kdr show` take. */
export const NAMED_SCENARIOS: readonly Scenario[] = [...ALL_SCENARIOS, missingObjectsScenario]
