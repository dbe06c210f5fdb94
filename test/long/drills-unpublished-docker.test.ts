// Drills as on Docker Desktop or a remote engine: kdr can neither dial the containers nor enter their volumes, and the
// quorum publishes no port.
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { parse, stringify } from 'yaml'
import { findComposeCommand } from '../../src/adapters/docker/compose.ts'
import { type DockerLabFile, readDockerLab, writeDockerLab } from '../../src/lab/docker/lab-file.ts'
import { getLabStateFile } from '../../src/lab/labs.ts'
import { openTestEngine } from '../docker/harness.ts'
import { blockAddresses, canBlockAddresses, openRemoteEngine } from '../docker/remote-engine.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { testDrills } from '../lab/drills.suite.ts'

const unpublishZooKeeper = async ({ project, files: [file = ''] }: DockerLabFile): Promise<void> => {
  const model = parse(readFileSync(file, 'utf8'))
  const servers = Object.keys(model.services).filter((name) => name.startsWith('zookeeper'))
  for (const name of servers) model.services[name].ports = []
  writeFileSync(file, stringify(model))
  const [program = '', ...args] = (await findComposeCommand(process.env)) ?? []
  // One at a time, so that each keeps its IP address.
  for (const name of servers)
    execFileSync(program, [...args, '-p', project, '-f', file, 'up', '-d', '--no-deps', name], { stdio: 'pipe' })
}

describe.skipIf(!canBlockAddresses).each([
  ['4', 'controller', 9093],
  ['3.5', 'zookeeper', 2181],
] as const)('drills on Kafka %s in Docker, with no route to a %s', (kafka, role, port) => {
  const { name, sandbox, up } = shareDockerLab(kafka, [], `unpublished-${role}`)
  // The engine starts a process for each file that kdr reads, which takes long beside other labs.
  const flags = ['--cluster', name, '--timeout', '30s']
  const undos: (() => void)[] = []
  afterAll(() => {
    for (const undo of undos) undo()
  })

  beforeAll(async () => {
    await up()
    const stateFile = getLabStateFile(join(sandbox.home, 'kdr', 'labs', name))
    const lab = readDockerLab(stateFile)
    await unpublishZooKeeper(lab)
    const [remote, engine] = [await openRemoteEngine(), openTestEngine()]
    undos.push(remote.close, engine.close, () => writeDockerLab(stateFile, lab))
    writeDockerLab(stateFile, {
      ...lab,
      host: remote.host,
      zookeeper: lab.zookeeper.map((_, at) => `zookeeper-${at + 1}:2181`),
    })

    for (const id of [1, 2, 3]) {
      const { Ports, Networks } = (await engine.docker.getContainer(`${name}-${role}-${id}`).inspect()).NetworkSettings
      expect(Object.values(Ports).filter(Boolean)).toEqual([])
      const { IPAddress, IPPrefixLen } = Object.values(Networks)[0]!
      // Port 9092 stays open for Docker's proxy, which publishes the brokers.
      if (id === 1) undos.push(blockAddresses(`${IPAddress}/${IPPrefixLen}`, '1-9091', '9093-32767'))
      await expect(once(connect(port, IPAddress), 'connect')).rejects.toMatchObject({ code: 'ENETUNREACH' })
    }
    const expectHealthy = async () => {
      const diagnosis = await sandbox.json(['diagnose', ...flags])
      expect(diagnosis, JSON.stringify(diagnosis)).toMatchObject({ verdict: 'healthy' })
    }
    await vi.waitFor(expectHealthy, { timeout: 120_000, interval: 3000 })
  })

  it('kdr doctor reaches every voter and reads a disk', async () => {
    const passed = ['outage-voters', 'outage-disk'].map((id) => expect.objectContaining({ id, result: 'PASS' }))
    expect(await sandbox.json(['doctor', ...flags])).toMatchObject({ findings: expect.arrayContaining(passed) })
  })

  testDrills(() => ({ sandbox, flags }), ['single-broker', 'multi-broker', 'zookeeper'])
})
