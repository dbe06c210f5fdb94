// The contract of a stalled disk on real brokers. The test freezes only a file system that it has made itself.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, describe, expect } from 'vitest'
import { openProcess } from '../../src/adapters/process/open-process.ts'
import { openLabFaults } from '../../src/lab/faults.ts'
import { findLab } from '../../src/lab/labs.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { describeStalledDiskContract } from '../contract/stalled-disk.contract.ts'
import { readBrokerNode, stopClusterNode, toClusterSubject } from '../contract/subject.ts'
import { startRealLab } from '../lab/real-lab.ts'
import { connectLabClients } from '../real/harness.ts'

/** Moves the folder onto a new file system, whose image is in `home`. */
const moveToOwnDisk = (folder: string, home: string): void => {
  const [image, files] = [join(home, 'disk.img'), join(home, 'files')]
  renameSync(folder, files)
  mkdirSync(folder)
  execFileSync('truncate', ['-s', '2G', image])
  execFileSync('mkfs.ext4', ['-q', image])
  execFileSync('mount', ['-o', 'loop', image, folder])
  execFileSync('rmdir', [join(folder, 'lost+found')])
  execFileSync('cp', ['-a', `${files}/.`, folder])
}

/** Freezes the file system, and returns the function that thaws it. The shell also thaws it if this process dies. */
const freeze = async (folder: string): Promise<() => Promise<unknown>> => {
  const script = 'mountpoint -q "$1" && fsfreeze -f "$1" || exit 1; echo frozen; read -r _; fsfreeze -u "$1"'
  const shell = spawn('sh', ['-c', script, 'sh', folder], { detached: true, stdio: ['pipe', 'pipe', 'inherit'] })
  const ended = once(shell, 'exit')
  await Promise.race([once(shell.stdout, 'data'), ended])
  expect(shell.exitCode, 'fsfreeze has failed').toBeNull()
  return () => {
    shell.stdin.end()
    return ended
  }
}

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
      if (isStalled) thaw = await freeze(volume.path)
      else await thaw?.()
    }
    return { ...subject, stallDisk, openProducer: () => connect().write.probe }
  }

  describeStalledDiskContract(kafka, setUp, async (subject) => {
    expect((await readBrokerNode(subject, 2)).waiting).toMatchObject({ value: { reason: 'DiskStalled' } })
  })
})
