// The single-broker suite in Docker, on KRaft.
import { describe } from 'vitest'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { describeDockerSingleBroker } from '../docker/single-broker.suite.ts'

describe('kdr on a test cluster of Kafka 4', () => {
  describeDockerSingleBroker(shareDockerLab('4', [], 'single-docker-4'))
})
