// The contracts of the platform, its faults and a rebuild in Docker, on KRaft.
import { describe } from 'vitest'
import { describeDockerContracts } from '../contract/docker.contract.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'

describe('kdr on a test cluster of Kafka 4', () => {
  describeDockerContracts(shareDockerLab('4', ['schema-registry', 'application'], 'contract-docker-4'))
})
