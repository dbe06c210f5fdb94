// A complete loss in Docker, caused by plain Docker calls: what kdr must not build over, and what it rebuilds from a
// backup.
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { DockerEngine } from '../../src/adapters/docker/engine.ts'
import { formatQuorumCommand } from '../../src/judgement/quorum/identity.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { spellCommands } from '../../src/model/advice.ts'
import { expectExit, flattenOutput, grantRecovery } from '../real/kdr-run.ts'
import { type DockerLabClients, openDockerLabClients, openTestEngine, snapshotProject } from './harness.ts'
import type { SharedDockerLab } from './shared-lab.ts'

const TEST_TIMEOUT_MS = 15 * 60_000

/** Needs a lab with an application, and leaves it healthy. */
export const describeDockerCompleteLoss = (lab: SharedDockerLab) =>
  describe(`the recovery from a complete loss in Docker on Kafka ${lab.kafka}`, { timeout: TEST_TIMEOUT_MS }, () => {
    const { name, sandbox, kafka } = lab
    const quorum = KAFKA_RELEASES[kafka].mode === 'zookeeper' ? 'zookeeper' : 'controller'
    const nodes = [1, 2, 3].flatMap((id) => [`${name}-${quorum}-${id}`, `${name}-kafka-${id}`])
    const store = path.join(sandbox.home, 'lost-backups')
    let engine: DockerEngine
    let clients: DockerLabClients

    beforeAll(async () => {
      await lab.up()
      engine = openTestEngine()
      clients = openDockerLabClients(sandbox, name)
      const saved = await sandbox.kdr(['backup', 'create', '--cluster', name, '--store', store])
      expectExit(saved, 0)
    })
    afterAll(async () => {
      await clients?.close()
      engine?.close()
    })

    const recover = () =>
      sandbox.kdr([
        'recover',
        'complete-loss',
        '--cluster',
        name,
        '--backup',
        `${store}/latest`,
        ...grantRecovery(name, 'lose-data'),
        '--accept-loss',
        'all',
      ])
    const expectRefused = async (...phrases: readonly string[]) => {
      const before = await snapshotProject(engine, clients.project)
      const output = flattenOutput(expectExit(await recover(), 5))
      for (const each of [...phrases, spellCommands(formatQuorumCommand(KAFKA_RELEASES[kafka].mode))])
        expect(output).toContain(each)
      expect(await snapshotProject(engine, clients.project)).toEqual(before)
    }

    it('refuses to rebuild the cluster while stopped containers still have their volumes, and names the recovery that keeps the data', async () => {
      await Promise.all(nodes.map((node) => engine.docker.getContainer(node).kill()))
      await expectRefused('has its data')
    })

    it('refuses to rebuild the cluster while one volume with data is left, even if its container is gone', async () => {
      const kept = `${clients.project}_kafka-2-data`
      await Promise.all(nodes.map((node) => engine.docker.getContainer(node).remove({ force: true })))
      const { Volumes: volumes } = await engine.docker.listVolumes({ filters: { dangling: ['true'] } })
      const lost = volumes
        .map(({ Name }) => Name)
        .filter((each) => each.startsWith(`${clients.project}_`) && each !== kept)
      await Promise.all(lost.map((volume) => engine.docker.getVolume(volume).remove()))
      await expectRefused(kept, 'has its data')
      await engine.docker.getVolume(kept).remove()
    })

    it('rebuilds the cluster and its applications once no volume is left', async () => {
      expectExit(await recover(), 0)
      const nodes = await clients.platform.members(AbortSignal.timeout(60_000))
      expect(nodes.filter(({ state }) => !state.known || state.value !== 'running').map((each) => each.name)).toEqual(
        [],
      )
      expect(
        Object.keys(await snapshotProject(engine, clients.project)).filter((each) => each.includes('_kdr-')),
      ).toEqual([])
    })
  })
