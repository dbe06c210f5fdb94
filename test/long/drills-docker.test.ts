// The drill of every scenario that repairs a cluster in place, in Docker, on ZooKeeper and KRaft.
import { beforeAll, describe } from 'vitest'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { CONTAINER_SCENARIO_IDS, testDrills } from '../lab/drills.suite.ts'

describe.each(['3.5', '4'] as const)('lab of Kafka %s', (kafka) => {
  const lab = shareDockerLab(kafka, ['schema-registry'], `drills-docker-${kafka}`)
  beforeAll(() => lab.up())
  testDrills(() => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] }), CONTAINER_SCENARIO_IDS)
})
