// A removed partition folder on brokers in containers.

import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import path from 'node:path'
import { pipeline } from 'node:stream'
import { afterAll, beforeAll, describe, expect } from 'vitest'
import type { Engine } from '../../src/adapters/docker/engine.ts'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import type { ReplicaOnDisk } from '../../src/model/replicas.ts'
import { emptiedReplicaOn } from '../lab/emptied-replica.suite.ts'
import type { OneLab } from './one-lab.ts'
import { type DockerTruth, engineHere, truthOf } from './stand.ts'

const soon = () => AbortSignal.timeout(120_000)

/** Without the times, which an archive rounds, and a far engine does not have. */
const comparable = (replicas: readonly ReplicaOnDisk[]) =>
  new Map(replicas.map(({ modifiedAt: _, machineSince: __, writtenAt: ___, ...replica }) => [`${replica.topic}-${replica.partition}`, replica]))

/** Over TCP, kdr takes the engine for one on another machine, and reads its volumes through it. */
const replicasFromAfar = async ({ endpoint }: Engine, project: string, member: string): Promise<readonly ReplicaOnDisk[]> => {
  const server = createServer((client) => {
    const engine = endpoint.socket === null ? connect(endpoint.port ?? 0, endpoint.hostname) : connect(endpoint.socket)
    pipeline(client, engine, client, () => undefined)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const host = `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`
  const platform = openDocker({ cluster: 'far', project, host, context: null, files: [], env: process.env })
  try {
    return await platform.replicas(member, soon())
  } finally {
    await platform.close()
    server.close()
  }
}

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
          const members = await truth.platform.members(soon())
          const member = members.find(({ id, roles }) => roles.includes('broker') && id.known && id.value === 1)?.name ?? ''
          const direct = comparable(await truth.platform.replicas(member, soon()))
          expect(direct.size).toBeGreaterThan(1)
          expect(comparable(await replicasFromAfar(engine, truth.project, member))).toEqual(direct)
        },
      }),
      2,
    )
  })
