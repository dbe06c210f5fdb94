// A removed partition folder on brokers that are processes.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { testEmptiedReplica } from '../lab/emptied-replica.suite.ts'
import { type ProcessLab, startProcessLab, stopProcessLab } from './harness.ts'
import { expectExit } from './kdr-run.ts'

export const describeProcessEmptiedReplica = (kafka: LabVersion) =>
  describe(`kdr on Kafka ${kafka} as local processes`, () => {
    const name = `emptied-${kafka}`
    let lab: ProcessLab
    beforeAll(async () => {
      lab = await startProcessLab(name, kafka)
    })
    afterAll(() => stopProcessLab(lab))

    const stop = async (fault: string, broker: number): Promise<void> => {
      const result = await lab.sandbox.kdr(['lab', 'break', fault, '--name', name, '--broker', `${broker}`])
      expectExit(result, 0)
    }
    testEmptiedReplica(
      () => ({
        sandbox: lab.sandbox,
        name,
        flags: ['--cluster', name],
        kafka: lab.clients.kafka,
        stopBrokers: async () => {
          for (const broker of [3, 2]) await stop('stop-broker', broker)
          await stop('kill-broker', 1)
        },
        removeFolder: async (folder) =>
          rmSync(path.join(lab.sandbox.home, 'kdr', 'labs', name, 'kafka1', 'data', folder), { recursive: true }),
      }),
      2,
      kafka === '4',
    )
  })
