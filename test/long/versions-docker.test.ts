// The registry's recovery in Docker, on both kinds of quorum. In CI, one of processes shows it.
import { describe } from 'vitest'
import { describeDockerRegistry } from '../docker/schema-registry.suite.ts'

describe('Docker, Kafka 3.5', () => {
  describeDockerRegistry('3.5', 'zookeeper', 'essentials')
})
describe('Docker, Kafka 4', () => {
  describeDockerRegistry('4', 'controller', 'everything')
})
