// Drills every scenario in Docker, with ZooKeeper.
import { beforeAll, describe } from 'vitest'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { testEveryDrill } from '../lab/drills.suite.ts'

describe('drills on Kafka 3.5 in Docker', () => {
  const lab = shareDockerLab('3.5', ['schema-registry', 'application'], 'every-docker')
  beforeAll(() => lab.up())
  testEveryDrill(() => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] }))
})
