// Everything that is done to Kafka in containers, on one lab of Kafka 4: every scenario, and every fault there is.
import { beforeAll, describe } from 'vitest'
import { describeDockerContracts } from '../contract/docker.contract.ts'
import { describeDockerCompleteLoss } from '../docker/complete-loss.suite.ts'
import { describeDockerQuorum } from '../docker/quorum.suite.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { describeDockerSingleBroker } from '../docker/single-broker.suite.ts'
import { CONTAINER_SCENARIO_IDS, testDrills, testRebuildDrills } from '../lab/drills.suite.ts'

const lab = shareDockerLab('4', ['schema-registry', 'application'])

describeDockerContracts(lab, 'everything')
describe('every scenario in Docker', () => {
  beforeAll(() => lab.up())
  const ground = () => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] })
  testDrills(ground, CONTAINER_SCENARIO_IDS)
  testRebuildDrills(ground)
})
describeDockerSingleBroker(lab)
describeDockerCompleteLoss(lab)
describeDockerQuorum(lab, { restores: false })
