// The single-broker suite in Docker, on ZooKeeper and KRaft.
import { describe } from 'vitest'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { describeDockerSingleBroker } from '../docker/single-broker.suite.ts'

describe.each(['3.5', '4'] as const)('lab of Kafka %s', (kafka) => {
  describeDockerSingleBroker(shareDockerLab(kafka, [], `single-docker-${kafka}`))
})
