// The drills that no other test runs in Docker: lost controllers, stuck partitions and a full disk.
import { beforeAll, describe } from 'vitest'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { testDrills, testLostControllerDrills } from '../lab/drills.suite.ts'

describe('drills on Kafka 4 in Docker', () => {
  const lab = shareDockerLab('4', [], 'drills-docker')
  beforeAll(() => lab.up())
  const getTarget = () => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] })
  testLostControllerDrills(getTarget, ['lose-controllers'])
  testDrills(getTarget, ['partitions', 'disk-full'])
})
