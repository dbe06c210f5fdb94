// The runbooks of the scenarios that need no archive.
import { multiBrokerScenario } from '../../src/scenarios/multi-broker/index.ts'
import { schemaRegistryScenario } from '../../src/scenarios/schema-registry/index.ts'
import { loadRunbook } from '../../src/scenarios/shared/scenario.ts'
import { singleBrokerScenario } from '../../src/scenarios/single-broker/index.ts'
import { zookeeperScenario } from '../../src/scenarios/zookeeper/index.ts'

export const singleBrokerRunbook = await loadRunbook(singleBrokerScenario)
export const multiBrokerRunbook = await loadRunbook(multiBrokerScenario)
export const quorumRunbook = await loadRunbook(zookeeperScenario)
export const registryRunbook = await loadRunbook(schemaRegistryScenario)
