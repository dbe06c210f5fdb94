// Labs in Docker come up, go down and fail without leaving anything on the engine.
import { existsSync, mkdtempSync, readFileSync, realpathSync, rmSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { COMPOSE_PROJECT_LABEL } from '../../src/adapters/docker/containers.ts'
import { toLabProjectName } from '../../src/lab/docker/lab-file.ts'
import { listProjectResources } from '../../src/lab/docker/project.ts'
import { findLab } from '../../src/lab/labs.ts'
import { startLab, takeLabDown } from '../../src/lab/lifecycle.ts'
import type { LabUpOptions } from '../../src/lab/setup-claims.ts'
import { expectExit } from '../real/kdr-run.ts'
import { createDockerSandbox, openTestEngine } from './harness.ts'

const engine = openTestEngine()
const home = realpathSync(mkdtempSync(path.join(tmpdir(), 'kdr-docker-lab-')))
const sandbox = createDockerSandbox()
afterAll(async () => {
  engine.close()
  await sandbox.clear()
  rmSync(home, { recursive: true, force: true })
})

const makeLabOptions = (name: string, more: Partial<LabUpOptions> = {}): LabUpOptions => ({
  name,
  platform: 'docker',
  kafka: '4',
  home,
  cache: path.join(process.env['XDG_CACHE_HOME'] ?? path.join(homedir(), '.cache'), 'kdr'),
  kafkaHome: process.env['KAFKA_HOME'] ?? null,
  progress: () => {},
  signal: new AbortController().signal,
  ...more,
})
const listLeftovers = async (name: string) => {
  const { containers, networks, volumes } = await listProjectResources(
    engine,
    toLabProjectName(name),
    AbortSignal.timeout(30_000),
  )
  return { containers: [...containers].sort(), networks: [...networks].sort(), volumes: [...volumes].sort() }
}
const NO_LEFTOVERS = { containers: [], networks: [], volumes: [] }

describe('a Kafka test cluster in Docker (kdr lab)', () => {
  const name = 'kdr-test-lab'

  it('starts once, is reused on a second start, refuses different options, and is removed completely', async () => {
    try {
      const up = await startLab(makeLabOptions(name))
      expect(up).toMatchObject({ schema: 'kdr/lab/1', platform: 'docker', complete: true })
      expect(up.members.map(({ role, id, state }) => `${role} ${id} ${state}`)).toEqual([
        ...[101, 102, 103].map((id) => `controller ${id} running`),
        ...[1, 2, 3].map((id) => `broker ${id} running`),
      ])
      const lab = findLab(name, home)
      // Whoever works with the project by hand needs no variable of kdr's.
      expect(readFileSync(lab?.settings.kind === 'docker' ? (lab.settings.files[0] ?? '') : '', 'utf8')).not.toMatch(
        /\$\{/,
      )
      const found = await listLeftovers(name)
      expect([found.containers.length, found.networks.length, found.volumes.length]).toEqual([6, 1, 6])
      expect(await startLab(makeLabOptions(name))).toEqual(up)
      await expect(startLab(makeLabOptions(name, { kafka: '3.5' }))).rejects.toMatchObject({
        code: 'lab-exists',
        exit: 'usage',
      })
      await expect(startLab(makeLabOptions(name, { platform: 'process' }))).rejects.toMatchObject({
        code: 'lab-exists',
        exit: 'usage',
      })
      await expect(startLab(makeLabOptions(name, { with: ['schema-registry'] }))).rejects.toMatchObject({
        code: 'lab-exists',
        message: expect.stringContaining('without schema-registry'),
      })
      expect(await listLeftovers(name)).toEqual(found)
    } finally {
      await takeLabDown(name, home)
    }
    expect(await listLeftovers(name)).toEqual(NO_LEFTOVERS)
    expect(existsSync(path.join(home, name))).toBe(false)
    await expect(takeLabDown(name, home)).rejects.toMatchObject({ code: 'lab-not-found', exit: 'usage' })
  })

  it('is removed again if its start is interrupted', async () => {
    const abort = new AbortController()
    const progress = (line: string) => {
      if (line.startsWith('starting kafka-1')) setTimeout(() => abort.abort(new Error('Ctrl-C')), 500)
    }
    await expect(startLab(makeLabOptions('kdr-test-cut', { signal: abort.signal, progress }))).rejects.toThrow('Ctrl-C')
    expect(await listLeftovers('kdr-test-cut')).toEqual(NO_LEFTOVERS)
    expect(existsSync(path.join(home, 'kdr-test-cut'))).toBe(false)
  })

  it('does not take over a compose project that it did not create', async () => {
    const volume = 'kdr-test-foreign-data'
    await engine.docker.createVolume({
      Name: volume,
      Labels: { [COMPOSE_PROJECT_LABEL]: toLabProjectName('kdr-test-foreign') },
    })
    try {
      await expect(startLab(makeLabOptions('kdr-test-foreign'))).rejects.toMatchObject({
        code: 'lab-exists',
        exit: 'usage',
      })
      expect((await listLeftovers('kdr-test-foreign')).volumes).toEqual([volume])
    } finally {
      await engine.docker.getVolume(volume).remove()
    }
  })
})

describe('starting a test cluster in Docker without its prerequisites', () => {
  const up = ['lab', 'up', '--platform', 'docker', '--name', 'kdr-test-none']

  it('reports that no Docker engine is reachable, and says what to do', async () => {
    const result = await sandbox.kdr(up, {
      env: { DOCKER_HOST: 'unix:///nonexistent/docker.sock', DOCKER_CONTEXT: '' },
    })
    expectExit(result, 1)
    expect(result.err).toMatch(/needs a Docker engine[\s\S]*DOCKER_HOST/)
  })

  it('reports that Docker Compose is missing, and says what to do', async () => {
    const result = await sandbox.kdr(up, { env: { PATH: '/nonexistent', KDR_DOCKER_COMPOSE: '' } })
    expectExit(result, 1)
    expect(result.err).toMatch(/compose[\s\S]*KDR_DOCKER_COMPOSE/)
  })
})
