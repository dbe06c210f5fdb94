// Damaged files in Docker: on named volumes, in a crash loop, and on a bind mount that only a container reaches.
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { inspectContainer } from '../../src/adapters/docker/containers.ts'
import { withContainerShell } from '../../src/adapters/docker/data-dirs.ts'
import { moveAsideByShell, readDataFilesByShell } from '../../src/adapters/log-dir/data-files.ts'
import { KEPT_FILES_DIR } from '../../src/model/damaged-files/formats.ts'
import { type DockerTestLab, openDockerTestLab } from '../docker/docker-lab.ts'
import { shareDockerLab } from '../docker/shared-lab.ts'
import { DAMAGE_TIMEOUT_MS, listMovedFiles, testDamagedFiles, waitForVerdict } from '../lab/damaged-files.suite.ts'
import { expectRecovery, useLab, waitForHealthyLab } from '../lab/test-lab.ts'
import { newDeadline } from '../real/waiting.ts'

const testContainers = (getLab: () => DockerTestLab): void => {
  it(
    "stops and repairs a broker with damaged files that Docker's restart policy keeps restarting",
    async () => {
      const lab = getLab()
      await lab.container('kafka-2').update({ RestartPolicy: { Name: 'always' } })
      await lab.injectFault('damage-broker-files', 2)
      await waitForVerdict(lab, 'single-broker')
      expect(listMovedFiles(await expectRecovery(lab, 'single-broker', '--broker', '2'))).toHaveLength(1)
      await waitForHealthyLab(lab)
    },
    DAMAGE_TIMEOUT_MS,
  )

  it('reads and moves files in a bind mount through a temporary container, and removes that container', async () => {
    const { engine, sandbox, container } = getLab()
    const folder = path.join(sandbox.home, 'bound')
    mkdirSync(path.join(folder, 'lost+found'), { recursive: true })
    writeFileSync(path.join(folder, 'replication-offset-checkpoint'), Buffer.from([0xff, 0]))
    const { Image, Config } = await container('kafka-1').inspect()
    const Env = [...Config.Env.filter((each) => !each.startsWith('KAFKA_LOG_DIRS=')), 'KAFKA_LOG_DIRS=/bound']
    const created = await engine.docker.createContainer({
      Image,
      Env,
      User: '0',
      HostConfig: { Binds: [`${folder}:/bound`] },
    })
    try {
      const signal = newDeadline()
      const stopped = await inspectContainer(engine, created.id, signal)
      if (stopped === null) throw new Error('the container is gone')
      const read = (mode: 'ro' | null) =>
        withContainerShell(engine, stopped, mode, (run) => readDataFilesByShell(run, ['/bound']), signal)
      await expect(read(null)).rejects.toMatchObject({ code: 'data-unreachable' })
      expect(await read('ro')).toMatchObject([{ path: '/bound', files: [{ content: Buffer.from([0xff, 0]) }] }])
      const entries = [{ dir: '/bound', names: ['lost+found'] }]
      await withContainerShell(engine, stopped, 'rw', (run) => moveAsideByShell(run, entries), signal)
      expect(existsSync(path.join(folder, KEPT_FILES_DIR, 'kept-1', 'lost+found'))).toBe(true)
      expect(await engine.docker.listContainers({ filters: { label: ['kdr.dev/purpose=disks'] } })).toEqual([])
    } finally {
      await created.remove({ force: true, v: true })
    }
  })
}

describe('kdr on a test cluster of Kafka 4', () => {
  const shared = shareDockerLab('4', [], 'damaged-docker')
  const getLab = useLab(() => openDockerTestLab(shared))
  testDamagedFiles(getLab, () => testContainers(getLab))
})
