// In which folder a rebuild puts a compose project, and whether the printed command completes the usual one.
import { execFileSync } from 'node:child_process'
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { beforeEach, expect, it } from 'vitest'
import { parseComposeConfig } from '../../../../src/adapters/docker/compose.ts'
import {
  chooseProjectFolder,
  createMountedFolders,
  describeFolder,
  findSurvivingData,
} from '../../../../src/adapters/docker/project-folder.ts'
import { known } from '../../../../src/model/known.ts'
import { createTestFolder } from '../../../helpers/temp-folder.ts'

const MAIN_FILE = `
include: [parts/more.yaml]
services:
  kafka: { env_file: [{ path: kafka.env }], extends: { file: base.yaml, service: base } }
`
const NEEDED = [
  ...['compose.yaml', '.env', 'kafka.env', 'base.yaml', 'parts/more.yaml', 'parts/app.env'],
  ...['certs/ca.crt', 'certs/key.pem', 'server.properties', 'app/Dockerfile', 'app/main.js', '../shared/token'],
]
const CONTENTS: Readonly<Record<string, string>> = {
  'compose.yaml': MAIN_FILE,
  'parts/more.yaml': 'services: { app: { env_file: app.env } }',
}

let [copy, usual] = ['', '']

/** The services as Compose prints them for this folder. */
const listServices = (folder: string) => {
  const bind = (path: string, target: string) => ({ type: 'bind', source: resolve(folder, path), target })
  const kafka = {
    environment: { KAFKA_BROKER_ID: 1, KAFKA_ZOOKEEPER_CONNECT: 'zk:2181', KAFKA_LOG_DIRS: '/data/logs' },
    volumes: [bind('data', '/data'), bind('certs', '/certs'), bind('server.properties', '/server.properties')],
  }
  const app = { build: { context: join(folder, 'app') }, volumes: [bind('state', '/state'), bind('../shared', '/s')] }
  return parseComposeConfig('shop', JSON.stringify({ services: { kafka, app } }))
}
const write = (folder: string, path: string, text = CONTENTS[path] ?? '') => {
  mkdirSync(dirname(join(folder, path)), { recursive: true })
  writeFileSync(join(folder, path), text)
}
const choose = (saved: string | null = usual, labelled: string | null = null) =>
  chooseProjectFolder(
    { files: [join(copy, 'compose.yaml')], readServices: async (folder) => known(listServices(folder), 'test') },
    { saved, labelled },
  )
/** Runs the printed commands until kdr prints none. */
const mend = async () => {
  for (const _ of [1, 2]) execFileSync('sh', ['-c', (await choose()).problem?.command ?? 'true'])
  return choose()
}

beforeEach(() => {
  const home = createTestFolder('project-folder')
  ;[copy, usual] = [join(home, 'ops/deployment'), join(home, "srv/it's $(touch x) kafka")]
  for (const folder of [copy, usual]) for (const path of NEEDED) write(folder, path)
})

it('uses a complete usual folder, even if its data is gone and its main file has changed', async () => {
  for (const path of ['data/logs/meta.properties', 'data/.gitkeep', 'certs/old.log.1']) write(copy, path)
  write(usual, 'compose.yaml', 'services: {}')
  const folder = await choose()
  expect(folder).toEqual({ path: usual, copy, usual })
  expect(describeFolder(folder, listServices(usual), true)).toEqual({ path: usual })
})

it.each(NEEDED)('uses the copy while %s is missing, and prints a command that overwrites nothing', async (path) => {
  write(usual, 'certs/ca.crt', 'renewed')
  rmSync(join(usual, path))
  const folder = await choose()
  expect(folder).toMatchObject({ path: copy, problem: { why: `${usual} lacks ${path}` } })
  expect(describeFolder(folder, listServices(copy), true).moved).toMatch(/now lives in .*without its records/)
  expect((await mend()).path).toBe(usual)
  expect(readFileSync(join(usual, 'certs/ca.crt'), 'utf8')).toBe(path === 'certs/ca.crt' ? '' : 'renewed')
})

it('fills a folder that is gone, without old data and without the other files beside the deployment', async () => {
  for (const path of ['data/logs/meta.properties', 'kdr.key']) write(copy, path)
  rmSync(dirname(usual), { recursive: true })
  expect((await mend()).path).toBe(usual)
  expect(['data/logs/meta.properties', 'kdr.key'].filter((path) => existsSync(join(usual, path)))).toEqual([])
})

it('replaces the empty folder that Docker has made for a missing file', async () => {
  rmSync(join(usual, 'server.properties'))
  mkdirSync(join(usual, 'server.properties'))
  expect((await choose()).path).toBe(copy)
  expect((await mend()).path).toBe(usual)
})

it("adds no old file to an application's own data, and no second main file", async () => {
  write(copy, 'state/wal-1')
  write(usual, 'state/wal-2')
  rmSync(join(usual, 'compose.yaml'))
  write(usual, 'docker-compose.yml')
  expect((await choose()).path).toBe(usual)
})

it.each(['base.yaml', 'parts/more.yaml', 'parts/.env'])(
  'never runs another %s than the deployment has',
  async (path) => {
    write(usual, path, 'other')
    expect(await choose()).toMatchObject({ path: copy, problem: { why: expect.stringContaining(path), command: null } })
  },
)

it.each(['/', 'relative', '/srv/../etc', '/srv/\u001b[2J', '/srv/a\nb', ''])('ignores the folder %j', async (saved) => {
  const folder = await choose(saved)
  expect(folder).toEqual({ path: copy, copy, usual: null })
  expect(describeFolder(folder, listServices(copy), true).moved).toContain('no backup names its usual folder')
})

it('stays where the containers are, and says so if the backup names another folder', async () => {
  expect((await choose('/elsewhere', usual)).path).toBe(usual)
  expect(await choose(usual, copy)).toMatchObject({ path: copy, usual, problem: { command: null } })
  expect(await choose(copy, copy)).toEqual({ path: copy, copy, usual: copy })
})

it('finds surviving data in the usual folder, also while that cannot be used', async () => {
  const findData = async () => {
    const folder = await choose()
    return listServices(folder.path).flatMap((service) => findSurvivingData(service, folder))
  }
  expect(await findData()).toEqual([])
  write(usual, 'data/logs/meta.properties')
  expect(await findData()).toEqual([join(usual, 'data/logs')])
  rmSync(join(usual, '.env'))
  expect(await findData()).toEqual([join(usual, 'data/logs')])
})

it("creates a lost data folder empty, with the mode of the copy's", async () => {
  write(copy, 'data/logs/meta.properties')
  chmodSync(join(copy, 'data'), 0o777)
  createMountedFolders(await choose(), listServices(usual))
  expect([statSync(join(usual, 'data')).mode & 0o777, readdirSync(join(usual, 'data'))]).toEqual([0o777, []])
})

it.runIf(process.getuid?.() === 0)('replaces the empty data folder that Docker has made, and no other', async () => {
  for (const name of ['data', 'state']) {
    for (const folder of [copy, usual]) mkdirSync(join(folder, name))
    chmodSync(join(copy, name), 0o777)
  }
  const readModesAfter = async (mode: number) => {
    for (const name of ['data', 'state']) chmodSync(join(usual, name), mode)
    createMountedFolders(await choose(), listServices(usual))
    return ['data', 'state'].map((name) => statSync(join(usual, name)).mode & 0o777)
  }
  expect(await readModesAfter(0o755)).toEqual([0o777, 0o755])
  expect(await readModesAfter(0o700)).toEqual([0o700, 0o700])
  write(usual, 'data/logs/meta.properties')
  expect(await readModesAfter(0o755)).toEqual([0o755, 0o755])
})
