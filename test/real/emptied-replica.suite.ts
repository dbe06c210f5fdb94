// A removed partition folder on brokers that are processes.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect } from 'vitest'
import type { LabVersion } from '../../src/model/lab.ts'
import { emptiedReplicaOn } from '../lab/emptied-replica.suite.ts'
import { bringUp, type Ready, takeDown } from './harness.ts'

export const emptiedProcessOn = (kafka: LabVersion) =>
  describe(`processes of Kafka ${kafka}`, () => {
    const name = `emptied-${kafka}`
    let lab: Ready
    beforeAll(async () => {
      lab = await bringUp(name, kafka)
    })
    afterAll(() => takeDown(lab))

    const stop = async (fault: string, broker: number): Promise<void> => {
      const ran = await lab.here.kdr(['lab', 'break', fault, '--name', name, '--broker', `${broker}`])
      expect(ran.code, ran.err).toBe(0)
    }
    emptiedReplicaOn(
      () => ({
        here: lab.here,
        name,
        flags: ['--cluster', name],
        kafka: lab.truth.kafka,
        stopBrokers: async () => {
          for (const broker of [3, 2]) await stop('stop-broker', broker)
          await stop('kill-broker', 1)
        },
        removeFolder: async (folder) => rmSync(path.join(lab.here.home, 'kdr', 'labs', name, 'kafka1', 'data', folder), { recursive: true }),
      }),
      2,
    )
  })
