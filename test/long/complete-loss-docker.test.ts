// A complete loss in Docker: drilled on ZooKeeper, and caused by plain Docker calls on KRaft.
import { beforeAll, describe } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { describeDockerCompleteLoss } from '../docker/complete-loss.suite.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { testRebuildDrills } from '../lab/drills.suite.ts'

const shareLab = (kafka: LabVersion) =>
  shareDockerLab(kafka, ['schema-registry', 'application'], `loss-docker-${kafka}`)

describe('drills on a test cluster of Kafka 3.5', () => {
  const lab = shareLab('3.5')
  beforeAll(() => lab.up())
  testRebuildDrills(() => ({ sandbox: lab.sandbox, flags: ['--cluster', lab.name] }))
})

describe('kdr on a test cluster of Kafka 4', () => {
  describeDockerCompleteLoss(shareLab('4'))
})
