// A removed partition folder on brokers in containers.
import { rmSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect } from 'vitest'
import type { DockerEngine } from '../../src/adapters/docker/engine.ts'
import type { ReplicaOnDisk } from '../../src/model/disks.ts'
import { testEmptiedReplica } from '../lab/emptied-replica.suite.ts'
import { newDeadline } from '../real/waiting.ts'
import { type DockerLabClients, openDockerLabClients, openTestEngine } from './harness.ts'
import { readAsRemote } from './remote-engine.ts'
import type { SharedDockerLab } from './shared-lab.ts'

/** A tar archive rounds the times, and a remote engine does not report them. */
const indexWithoutTimes = (replicas: readonly ReplicaOnDisk[]) =>
  new Map(
    replicas.map(({ modifiedAt: _, machineSince: __, writtenAt: ___, ...replica }) => [
      `${replica.topic}-${replica.partition}`,
      replica,
    ]),
  )

export const describeDockerEmptiedReplica = (lab: SharedDockerLab) =>
  describe(`kdr on Kafka ${lab.kafka} in containers`, () => {
    const { name, sandbox } = lab
    let engine: DockerEngine
    let clients: DockerLabClients
    const getContainer = (broker: number) => engine.docker.getContainer(`${name}-kafka-${broker}`)
    beforeAll(async () => {
      await lab.up()
      engine = openTestEngine()
      clients = openDockerLabClients(sandbox, name)
    })
    afterAll(async () => {
      await clients?.close()
      engine?.close()
    })

    testEmptiedReplica(
      () => ({
        sandbox,
        name,
        flags: ['--cluster', name],
        kafka: clients.kafka,
        stopBrokers: async () => {
          for (const broker of [3, 2]) await getContainer(broker).stop({ t: 120 })
          await getContainer(1).stop({ t: 0 })
        },
        removeFolder: async (folder) => {
          const volume = (await getContainer(1).inspect()).Mounts.find(
            ({ Destination }) => Destination === '/var/lib/kafka/data',
          )
          rmSync(path.join(volume?.Source ?? '/no/volume', folder), { recursive: true })
          const nodes = await clients.platform.members(newDeadline())
          const nodeName =
            nodes.find(({ id, roles }) => roles.includes('broker') && id.known && id.value === 1)?.name ?? ''
          const direct = indexWithoutTimes(await clients.platform.replicas(nodeName, newDeadline()))
          expect(direct.size).toBeGreaterThan(1)
          const remote = await readAsRemote(clients.project, (platform) => platform.replicas(nodeName, newDeadline()))
          expect(indexWithoutTimes(remote.result)).toEqual(direct)
        },
      }),
      2,
      lab.kafka === '4',
    )
  })
