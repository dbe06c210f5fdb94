// A removed partition folder on brokers in containers.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe } from 'vitest'
import type { Engine } from '../../src/adapters/docker/engine.ts'
import { emptiedReplicaOn } from '../lab/emptied-replica.suite.ts'
import type { OneLab } from './one-lab.ts'
import { type DockerTruth, engineHere, truthOf } from './stand.ts'

export const emptiedContainerOn = (lab: OneLab) =>
  describe(`containers of Kafka ${lab.kafka}`, () => {
    const { name, here } = lab
    let engine: Engine
    let truth: DockerTruth
    const containerOf = (broker: number) => engine.docker.getContainer(`${name}-kafka-${broker}`)
    beforeAll(async () => {
      await lab.up()
      engine = engineHere()
      truth = truthOf(here, name)
    })
    afterAll(async () => {
      await truth?.close()
      engine?.close()
    })

    emptiedReplicaOn(
      () => ({
        here,
        name,
        flags: ['--cluster', name],
        kafka: truth.kafka,
        stopBrokers: async () => {
          for (const broker of [3, 2]) await containerOf(broker).stop({ t: 120 })
          await containerOf(1).stop({ t: 0 })
        },
        removeFolder: async (folder) => {
          const volume = (await containerOf(1).inspect()).Mounts.find(({ Destination }) => Destination === '/var/lib/kafka/data')
          rmSync(path.join(volume?.Source ?? '/no/volume', folder), { recursive: true })
        },
      }),
      2,
    )
  })
