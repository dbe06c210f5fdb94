// Which services of a compose project with profiles a rebuild starts, and which it only names. With shells instead of
// servers.
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { afterAll, assert, beforeAll, expect, it, onTestFinished } from 'vitest'
import { findComposeCommand } from '../../src/adapters/docker/compose.ts'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import { newDeadline } from '../real/waiting.ts'
import { makeShellEntrypoint, type ShellProject, startShellProject } from './shell-project.ts'

const PROJECT = 'kdr-profiles-test'
const RUNNING = ['billing', 'database', 'kafka', 'web']

/** Compose rejects these files with all profiles at once: two brokers share a name, and an env_file is missing. */
const makeServices = (image: string) => {
  const idle = { image, entrypoint: makeShellEntrypoint('true') }
  const client = { ...idle, environment: { BROKERS: 'kafka:9092' } }
  const broker = {
    ...idle,
    container_name: `${PROJECT}-broker`,
    environment: { KAFKA_BROKER_ID: 871, KAFKA_ZOOKEEPER_CONNECT: 'zk:2181', KAFKA_LISTENERS: 'PLAINTEXT://:9092' },
  }
  return {
    kafka: { ...broker, profiles: ['current'] },
    'old-kafka': { ...broker, profiles: ['old'] },
    billing: { ...client, profiles: ['shop'], depends_on: ['database'] },
    database: { ...idle, profiles: ['storage'] },
    web: { ...idle, profiles: ['shop'] },
    replay: { ...client, profiles: ['debug'] },
    unreadable: { ...idle, profiles: ['unused'], env_file: 'missing.env' },
    paused: client,
  }
}

let shells: ShellProject
let compose: (...args: readonly string[]) => void

/** `running` is what the newest backup says. */
const open = (running: readonly string[] | null, env = {}) => {
  const backups = { listClusterIds: async () => [], readNewest: async () => ({ running }) }
  const location = { cluster: 'x', project: PROJECT, host: null, context: null, files: [shells.file] }
  const platform = openDocker({ ...location, backups, env: { ...process.env, ...env } })
  onTestFinished(() => platform.close())
  const { rebuild, builder } = platform
  assert(rebuild?.services && builder)
  const listNames = async (...named: readonly string[]) =>
    (await rebuild.applications(named, newDeadline())).map(({ name }) => name)
  return { platform, rebuild, services: rebuild.services, builder, listNames }
}

const removeContainers = async () => {
  const ids = await shells.docker('ps', '--all', '--quiet', '--filter', `label=com.docker.compose.project=${PROJECT}`)
  if (ids !== '') await shells.docker('rm', '--force', '--volumes', ...ids.split('\n'))
}

beforeAll(async () => {
  const [program = '', ...first] = (await findComposeCommand(process.env)) ?? []
  compose = (...args) =>
    void execFileSync(program, [...first, '-p', PROJECT, '-f', shells.file, ...args], { stdio: 'pipe' })
  shells = await startShellProject(PROJECT, makeServices, {})
  compose('--profile', 'current', '--profile', 'shop', '--profile', 'storage', 'up', '-d')
  compose('stop', 'paused')
})
afterAll(async () => {
  await removeContainers()
  // The cleanup enables all profiles.
  writeFileSync(shells.file, JSON.stringify({ services: { any: { image: 'any' } } }))
  await shells.down()
})

it('lists the running services for a backup, and ignores the nodes of unused compose profiles', async () => {
  const { platform, services } = open(null)
  expect(await services.listRunning(newDeadline())).toEqual(RUNNING)
  expect((await platform.members(newDeadline())).map(({ name }) => name).join()).not.toMatch(/replay|old-kafka/)
})

it('uses the compose files and the backup, not the current containers, to predict which services a rebuild would start', async () => {
  const forecast = (running: readonly string[]) =>
    open(running).services.forecast({ applications: [], deployment: [] }, newDeadline())
  expect(await forecast(RUNNING)).toEqual({ names: ['billing'], obstacles: [] })
  expect(await forecast(['kafka'])).toMatchObject({
    names: [],
    obstacles: [{ why: expect.stringContaining('would not start billing') }],
  })
})

it('asks for the compose profile if the compose files define two clusters and the backup does not record which one was running', async () => {
  await removeContainers()
  await expect(open(null).platform.members(newDeadline())).rejects.toMatchObject({
    message: expect.stringContaining('profiles current, old'),
    hint: expect.stringContaining('COMPOSE_PROFILES'),
  })
  expect(await open(RUNNING).platform.members(newDeadline())).toContainEqual(
    expect.objectContaining({ roles: ['broker'] }),
  )
})

it('a rebuild lists the services of compose profiles but does not start them if the backup does not record which ones were running', async () => {
  const { rebuild, services, listNames } = open(null, { COMPOSE_PROFILES: 'current' })
  services.useForRebuild({ running: null, named: [] })
  expect(await listNames()).toEqual(['paused'])
  expect((await rebuild.plan([], newDeadline())).followUps).toMatchObject([
    { text: expect.stringContaining('billing (profile shop)'), command: expect.stringContaining('up -d') },
  ])

  services.useForRebuild({ running: null, named: ['replay'] })
  expect(await listNames('replay')).toEqual(['replay'])
})

it('a rebuild starts the compose services that were running at the time of the backup, and lists the others without starting them', async () => {
  const { rebuild, services, builder, listNames } = open(RUNNING)
  services.useForRebuild({ running: [...RUNNING, 'unreadable'], named: [] })
  expect(await listNames()).toEqual(['billing'])
  const plan = await rebuild.plan([], newDeadline())
  expect(plan.servicesToStart?.toSorted()).toEqual(['billing', 'database', 'web'])
  expect(plan.idleServices?.toSorted()).toEqual(['old-kafka (profile old)', 'paused', 'replay (profile debug)'])
  expect(plan.followUps).toMatchObject([{ text: expect.stringContaining('start unreadable') }])

  await builder.deploy([], plan, newDeadline())
  for (const name of ['billing', 'web']) await builder.startService?.(name, newDeadline())
  expect(await services.listRunning(newDeadline())).toEqual(RUNNING)
})
