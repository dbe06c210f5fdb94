// What Compose makes of a deployment that is a copy of the project. With shells instead of servers.
import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, assert, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import { createSuiteFolder } from '../helpers/temp-folder.ts'
import { newDeadline } from '../real/waiting.ts'
import { makeShellEntrypoint, type ShellProject, startShellProject } from './shell-project.ts'

const PROJECT = 'kdr-folder-test'
const BROKER = `${PROJECT}-kafka-1`
const copy = createSuiteFolder('deployment')
let shells: ShellProject

const makeServices = (image: string) => ({
  kafka: {
    image,
    entrypoint: makeShellEntrypoint('true'),
    environment: { KAFKA_BROKER_ID: 872, KAFKA_ZOOKEEPER_CONNECT: 'zk:2181', KAFKA_LOG_DIRS: '/data', FROM: '$FROM' },
    volumes: ['./data:/data', './settings:/settings'],
  },
})

const open = () => {
  const backups = { listClusterIds: async () => [], readNewest: async () => ({ running: null, folder: shells.folder }) }
  const files = [join(copy, 'compose.json')]
  const location = { cluster: 'x', project: PROJECT, host: null, context: null, files: [], deployment: files }
  const platform = openDocker({ ...location, backups, env: process.env })
  onTestFinished(() => platform.close())
  const { rebuild, builder } = platform
  assert(rebuild && builder)
  const plan = () => rebuild.plan(files, newDeadline())
  const deploy = async () => builder.deploy(files, { digest: (await plan()).digest, lost: [BROKER] }, newDeadline())
  return { platform, rebuild, plan, deploy }
}
const readDataMount = () =>
  shells.docker(
    'inspect',
    '--format',
    '{{range .Mounts}}{{if eq .Destination "/data"}}{{.Source}}{{end}}{{end}}',
    BROKER,
  )

beforeAll(async () => {
  shells = await startShellProject(PROJECT, makeServices, {})
  cpSync(shells.folder, copy, { recursive: true })
  for (const folder of [copy, shells.folder]) {
    writeFileSync(join(folder, 'settings', 'server.properties'), '')
    writeFileSync(join(folder, '.env'), `FROM=${folder}`)
  }
})
beforeEach(async () => {
  await shells.docker('rm', '--force', BROKER)
  rmSync(join(shells.folder, 'data'), { recursive: true, force: true })
})
afterAll(() => shells.down())

it("rebuilds in the usual folder, with the deployment's variables", async () => {
  const { rebuild, plan, deploy } = open()
  expect((await plan()).folder).toEqual({ path: shells.folder })
  await deploy()
  expect(await readDataMount()).toBe(join(shells.folder, 'data'))
  expect(await rebuild.services?.readFolder(newDeadline())).toBe(shells.folder)
  expect(await shells.docker('exec', BROKER, 'bash', '-c', 'echo $FROM')).toBe(copy)
})

it('prints a command that creates a removed container in the usual folder, from anywhere', async () => {
  const { platform } = open()
  await platform.members(newDeadline())
  execFileSync('sh', ['-c', platform.commands.start(BROKER)], { cwd: '/', stdio: 'pipe' })
  expect(await readDataMount()).toBe(join(shells.folder, 'data'))
})

it('compares the mounted settings of the usual folder, and names the files of a container that is missing or new', async () => {
  const settings = join(shells.folder, 'settings', 'server.properties')
  writeFileSync(settings, 'log.retention.hours=1')
  onTestFinished(() => writeFileSync(settings, ''))
  const { platform, rebuild } = open()
  const { facts } = rebuild
  assert(facts)
  const files = await facts.listFilesOfMissingNodes(newDeadline())
  expect(files).toEqual([join(copy, 'compose.json')])
  const folder = await facts.findOtherFolder?.(files, newDeadline())
  const read = async (where?: string) => JSON.stringify(await facts.readFiles(files, [], newDeadline(), where))
  expect(await read(folder)).toContain('log.retention.hours')
  expect(await read()).not.toContain('log.retention.hours')

  await platform.members(newDeadline())
  const start = platform.commands.start(BROKER)
  execFileSync('sh', ['-c', start.replace('up -d', 'up --no-start')], { stdio: 'pipe' })
  expect(await facts.listFilesOfMissingNodes(newDeadline())).toEqual([])
  expect(await facts.readUnstarted?.(newDeadline())).toMatchObject([{ name: 'kafka' }])
  await shells.docker('start', BROKER)
  expect(await facts.readUnstarted?.(newDeadline())).toEqual([])
})

it('starts no node on data that has survived there, even if the operator has given it up', async () => {
  mkdirSync(join(shells.folder, 'data', 'orders-0'), { recursive: true })
  writeFileSync(join(shells.folder, 'data', 'meta.properties'), 'version=0\nbroker.id=872\ncluster.id=abc\n')
  const { rebuild, deploy } = open()
  const unused = await rebuild.unusedVolumes(newDeadline())
  expect(unused).toMatchObject([{ name: join(shells.folder, 'data'), state: { value: 'intact' } }])
  expect(unused[0]?.giveBack).toContain(`in ${shells.folder}, `)
  expect(unused[0]?.giveBack).not.toContain(copy)
  await expect(deploy()).rejects.toMatchObject({ code: 'old-data' })
})

it('rebuilds in the copy while a file is missing, and says so', async () => {
  rmSync(join(shells.folder, 'settings', 'server.properties'))
  const { plan, deploy } = open()
  expect((await plan()).folder).toMatchObject({
    path: copy,
    moved: expect.stringContaining(`now lives in ${copy}`),
    advice: { command: expect.stringContaining('settings/server.properties') },
  })
  await deploy()
  expect(await readDataMount()).toBe(join(copy, 'data'))
})
