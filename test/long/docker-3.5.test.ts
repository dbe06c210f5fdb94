// What CI leaves out on containers of Kafka 3.5: every fault of a lab, the cluster built again, and ZooKeeper restored from a copy.
import { beforeAll, describe } from 'vitest'
import { describeDockerContracts } from '../contract/docker.contract.ts'
import { describeDockerQuorum } from '../docker/quorum.suite.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { testRebuildDrills } from '../lab/drills.suite.ts'

const lab = shareDockerLab('3.5', ['schema-registry', 'application'])

describeDockerContracts(lab, 'everything')
describe('everything lost in Docker', () => {
  beforeAll(() => lab.up())
  testRebuildDrills(() => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] }))
})
describeDockerQuorum(lab, { restores: true })
