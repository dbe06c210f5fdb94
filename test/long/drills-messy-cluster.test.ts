// The drill of every scenario on a cluster that looks like production after some years. test/real has KRaft.
import { afterAll, beforeAll, describe } from 'vitest'
import { testDrills } from '../lab/drills.suite.ts'
import { createSandbox } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'

describe('drills on an untidy, production-like cluster of Kafka 3.5', () => {
  const sandbox = createSandbox()
  const name = 'messy'
  beforeAll(async () => {
    const result = await sandbox.kdr([
      'lab',
      'up',
      '--profile',
      'messy',
      '--kafka',
      '3.5',
      '--name',
      name,
      '--with',
      'schema-registry',
    ])
    expectExit(result, 0)
  })
  afterAll(() => sandbox.clear())
  testDrills(() => ({ sandbox, flags: ['--cluster', name] }))
})
