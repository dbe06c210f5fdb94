// The multi-broker suite in Docker, on the lab of a drill that kills two brokers of three under load.
import { afterAll, describe, expect } from 'vitest'
import { openDockerTestLab } from '../docker/docker-lab.ts'
import { createDockerSandbox } from '../docker/harness.ts'
import { testMultiBrokerRecovery } from '../lab/multi-broker.suite.ts'
import { useLab } from '../lab/test-lab.ts'
import { createOrdersTopic } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'

describe('drills on Kafka 3.5 in Docker', () => {
  const name = 'drill-docker-3.5'
  const sandbox = createDockerSandbox()
  afterAll(() => sandbox.clear())

  const drill = async () => {
    const result = await sandbox.kdr([
      'drill',
      'multi-broker',
      '--platform',
      'docker',
      '--kafka',
      '3.5',
      '--keep',
      '--output',
      'json',
    ])
    expect(JSON.parse(expectExit(result, 0).out)).toMatchObject({
      platform: 'docker',
      fault: 'kill-two',
      broken: [`${name}-kafka-3`, `${name}-kafka-2`],
      diagnosis: { expected: 'multi-broker', got: 'multi-broker' },
      ledger: { lost: 0 },
      outcome: 'recovered',
      problems: [],
    })
  }
  const getLab = useLab(async () => {
    const lab = await openDockerTestLab({ name, kafka: '3.5', sandbox, up: drill })
    await createOrdersTopic(lab.clients)
    return lab
  })
  testMultiBrokerRecovery(getLab)
})
