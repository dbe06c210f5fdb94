// The single-broker suite in Docker, on KRaft.
import { describe } from 'vitest'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { describeDockerSingleBroker } from '../docker/single-broker.suite.ts'

describe('lab of Kafka 4', () => {
  describeDockerSingleBroker(shareDockerLab('4', [], 'single-docker-4'))
})
