// A complete loss in Docker: drilled on ZooKeeper and KRaft, and caused by plain Docker calls on KRaft.
import { beforeAll, describe } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { describeDockerCompleteLoss } from '../docker/complete-loss.suite.ts'
import { type SharedDockerLab, shareDockerLab } from '../docker/shared-lab.ts'
import { testRebuildDrills } from '../lab/drills.suite.ts'

const testLossDrill = (kafka: LabVersion): SharedDockerLab => {
  const lab = shareDockerLab(kafka, ['schema-registry', 'application'], `loss-docker-${kafka}`)
  beforeAll(() => lab.up())
  testRebuildDrills(() => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] }))
  return lab
}

describe('lab of Kafka 3.5', () => {
  testLossDrill('3.5')
})
describe('lab of Kafka 4', () => {
  describeDockerCompleteLoss(testLossDrill('4'))
})
