// The drill of every scenario on clusters that look like production after some years, on ZooKeeper and KRaft.
import { afterAll, beforeAll, describe } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { testDrills } from '../lab/drills.suite.ts'
import { createSandbox } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'

const VERSIONS: readonly LabVersion[] = ['3.5', '3.9', '4']

describe.each(VERSIONS)('a messy cluster of Kafka %s', (kafka) => {
  const sandbox = createSandbox()
  const name = `messy-${kafka}`
  beforeAll(async () => {
    const result = await sandbox.kdr([
      'lab',
      'up',
      '--profile',
      'messy',
      '--kafka',
      kafka,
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
