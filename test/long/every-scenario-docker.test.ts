// Drills every scenario in Docker, with KRaft.
import { beforeAll, describe } from 'vitest'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { testEveryDrill } from '../lab/drills.suite.ts'

describe('drills on Kafka 4 in Docker', () => {
  const lab = shareDockerLab('4', ['schema-registry', 'application'], 'every-docker')
  beforeAll(() => lab.up())
  testEveryDrill(() => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] }))
})
