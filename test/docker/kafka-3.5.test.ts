// Everything that CI does to Kafka in containers, on one lab: the platform contract, every scenario's drill, every fault of
// containers, and ZooKeeper lost in every way. On Kafka 4, and the longer ways: npm run test:long.

import { beforeAll, describe } from 'vitest'
import { dockerContract } from '../contract/docker.contract.ts'
import { drillsOn, IN_CONTAINERS } from '../lab/drills.suite.ts'
import { emptiedContainerOn } from './emptied-replica.suite.ts'
import { faultsOn } from './faults.suite.ts'
import { oneLab } from './one-lab.ts'
import { quorumOn } from './quorum.suite.ts'

const lab = oneLab('3.5', ['schema-registry'])

dockerContract(lab, 'platform')
describe('every scenario in Docker', () => {
  beforeAll(() => lab.up())
  drillsOn(() => ({ here: lab.here, flags: ['--cluster', lab.name] }), IN_CONTAINERS)
})
faultsOn(lab)
emptiedContainerOn(lab)
// Last: it ends with a cluster that nothing brings back.
quorumOn(lab, { restores: false })
