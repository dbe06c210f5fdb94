// The contracts of the platform, its faults and a rebuild in Docker, on ZooKeeper and KRaft.
import { describe } from 'vitest'
import { describeDockerContracts } from '../contract/docker.contract.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'

describe.each(['3.5', '4'] as const)('lab of Kafka %s', (kafka) => {
  describeDockerContracts(shareDockerLab(kafka, ['schema-registry', 'application'], `contract-docker-${kafka}`))
})
