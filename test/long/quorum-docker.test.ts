// The quorum suite in Docker, on ZooKeeper and KRaft.
import { describe } from 'vitest'
import { describeDockerQuorum } from '../docker/quorum.suite.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'

describe.each(['3.5', '4'] as const)('lab of Kafka %s', (kafka) => {
  describeDockerQuorum(shareDockerLab(kafka, [], `quorum-docker-${kafka}`))
})
