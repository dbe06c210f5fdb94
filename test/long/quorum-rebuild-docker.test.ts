// Controllers in Docker lose their disks under load, and kdr rebuilds their quorum.
import { beforeAll, describe } from 'vitest'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { testLostControllerDrills } from '../lab/drills.suite.ts'

describe('Kafka 4 in Docker', () => {
  const lab = shareDockerLab('4', [], 'quorum-rebuild-docker')
  beforeAll(() => lab.up())
  testLostControllerDrills(() => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] }))
})
