// The drill of every scenario that repairs a cluster in place, in Docker, on KRaft.
import { beforeAll, describe } from 'vitest'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { CONTAINER_SCENARIO_IDS, testDrills } from '../lab/drills.suite.ts'

describe('lab of Kafka 4', () => {
  const lab = shareDockerLab('4', ['schema-registry'], 'drills-docker-4')
  beforeAll(() => lab.up())
  testDrills(() => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] }), CONTAINER_SCENARIO_IDS)
})
