// Drills every scenario in Docker, in the mode of this release.
import { beforeAll, describe } from 'vitest'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { testEveryDrill } from '../lab/drills.suite.ts'
import { RELEASE_KAFKA } from '../lab/release-mode.ts'

describe(`drills on Kafka ${RELEASE_KAFKA.docker} in Docker`, () => {
  const lab = shareDockerLab(RELEASE_KAFKA.docker, ['schema-registry', 'application'], 'every-docker')
  beforeAll(() => lab.up())
  testEveryDrill(() => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] }))
})
