// The contract of a stalled disk on real brokers. The test freezes only a file system that it has made itself.
import { execFileSync } from 'node:child_process'
import { afterAll, describe, expect } from 'vitest'
import { openProcess } from '../../src/adapters/process/open-process.ts'
import { openLabFaults } from '../../src/lab/faults.ts'
import { findLab } from '../../src/lab/labs.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { describeStalledDiskContract } from '../contract/stalled-disk.contract.ts'
import { readBrokerNode, stopClusterNode, toClusterSubject } from '../contract/subject.ts'
import { startRealLab } from '../lab/real-lab.ts'
import { connectLabClients } from '../real/harness.ts'
import { freezeDisk, moveToOwnDisk } from '../real/own-disk.ts'

describe.skipIf(process.getuid?.() !== 0).each(['4', '3.5'] as const)('Kafka %s as processes', (kafka) => {
  const cleanUps: (() => unknown)[] = []
  let thaw: (() => Promise<unknown>) | undefined
  afterAll(async () => {
    await thaw?.()
    for (const cleanUp of cleanUps.toReversed()) await cleanUp()
  })

  const setUp = async () => {
    const { name, home, stateFile, down } = await startRealLab(kafka)
    cleanUps.push(down)
    const lab = findLab(name, home)
    if (lab === null) throw new Error(`lab ${name} did not come up`)
    const connect = () => {
      const clients = connectLabClients(openProcess(stateFile), lab)
      cleanUps.push(clients.close)
      return clients
    }
    const subject = toClusterSubject(connect(), KAFKA_RELEASES[kafka].mode, openLabFaults(stateFile))

    const node = await readBrokerNode(subject, 2)
    const [volume] = node.volumes
    if (volume === undefined) throw new Error(`${node.name} has no data directory`)
    await stopClusterNode(subject, node)
    moveToOwnDisk(volume.path, home)
    cleanUps.push(() => execFileSync('umount', ['-l', volume.path]))
    const stallDisk = async (isStalled: boolean) => {
      if (isStalled) thaw = await freezeDisk(volume.path)
      else await thaw?.()
    }
    return { ...subject, stallDisk, openProducer: () => connect().write.probe }
  }

  describeStalledDiskContract(kafka, setUp, async (subject) => {
    expect((await readBrokerNode(subject, 2)).waiting).toMatchObject({ value: { reason: 'DiskStalled' } })
  })
})
