// Everything that CI does to Kafka in containers, on one lab: the platform contract, every scenario's drill, every fault of
// containers, and ZooKeeper lost in every way. On Kafka 4, and the longer ways: npm run test:long.
import { beforeAll, describe } from 'vitest'
import { describeDockerContracts } from '../contract/docker.contract.ts'
import { CONTAINER_SCENARIO_IDS, testDrills } from '../lab/drills.suite.ts'
import { describeDockerEmptiedReplica } from './emptied-replica.suite.ts'
import { describeDockerQuorum } from './quorum.suite.ts'
import { shareDockerLab } from './shared-lab.ts'
import { describeDockerSingleBroker } from './single-broker.suite.ts'

const lab = shareDockerLab('3.5', ['schema-registry'])

describeDockerContracts(lab, 'platform')
describe('every scenario in Docker', () => {
  beforeAll(() => lab.up())
  testDrills(() => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] }), CONTAINER_SCENARIO_IDS)
})
describeDockerSingleBroker(lab)
describeDockerEmptiedReplica(lab)
// Last: it ends with a cluster that nothing brings back.
describeDockerQuorum(lab, { restores: false })
