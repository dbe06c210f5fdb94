// The quorum suite in Docker, on ZooKeeper.
import { describe } from 'vitest'
import { describeDockerQuorum } from '../docker/quorum.suite.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'

describe('kdr on a test cluster of Kafka 3.5', () => {
  describeDockerQuorum(shareDockerLab('3.5', [], 'quorum-docker-3.5'))
})
