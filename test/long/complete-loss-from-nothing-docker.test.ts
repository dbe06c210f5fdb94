// A compose project on an engine that has nothing of it: a built broker, external volumes, and services that need others.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { makeShellEntrypoint, type ShellProject, startShellProject } from '../docker/shell-project.ts'
import {
  LOSS_GRANTS,
  makeSingleNodeEnv,
  openConfiguredCluster,
  READ_RECORD_SCRIPT,
  WRITE_RECORD_SCRIPT,
} from '../lab/from-nothing.ts'
import { waitForValue } from '../real/waiting.ts'

const PROJECT = 'kdr-from-nothing'
const [BROKER, VOLUME, NETWORK, RELAY_IMAGE] = [
  `${PROJECT}-kafka-1`,
  `${PROJECT}-cache`,
  `${PROJECT}-net`,
  `${PROJECT}-relay:1`,
]
const { DOCKER_HOST = '', KDR_DOCKER_COMPOSE = '' } = process.env
const { home, run, useDeployment, clear } = openConfiguredCluster(
  { docker: { project: PROJECT } },
  { DOCKER_HOST, KDR_DOCKER_COMPOSE },
)
const docker = (...args: readonly string[]) => execFileSync('docker', args, { encoding: 'utf8', stdio: 'pipe' }).trim()
const listRunning = () =>
  docker('ps', '--filter', `name=${PROJECT}`, '--format', '{{.Label "com.docker.compose.service"}}').split('\n').sort()
const dockerfile = join(home, 'image', 'Dockerfile')
let shells: ShellProject
let baseImage = ''

const makeServices = (image: string) => {
  baseImage = image
  mkdirSync(join(home, 'image'))
  writeFileSync(dockerfile, `FROM ${image}\n`)
  writeFileSync(join(home, 'proxy.conf'), '')
  docker('tag', image, RELAY_IMAGE)
  const idle = { image, pull_policy: 'never', user: '0', entrypoint: makeShellEntrypoint('true') }
  return {
    setup: { ...idle, entrypoint: ['true'] },
    kafka: {
      build: join(home, 'image'),
      environment: makeSingleNodeEnv('kafka'),
      volumes: ['data:/var/lib/kafka/data'],
      depends_on: { setup: { condition: 'service_completed_successfully' } },
    },
    cache: {
      ...idle,
      volumes: ['cache:/cache'],
      entrypoint: makeShellEntrypoint('sleep 5; echo > /cache/ready'),
      healthcheck: { test: ['CMD', 'bash', '-c', 'test -e /cache/ready'], interval: '3s', start_period: '5m' },
    },
    billing: {
      ...idle,
      volumes: ['cache:/cache'],
      environment: { BROKERS: 'kafka:9092' },
      entrypoint: makeShellEntrypoint('test -e /cache/ready || exit 1'),
      depends_on: { cache: { condition: 'service_healthy' } },
    },
    relay: { ...idle, image: RELAY_IMAGE, depends_on: ['kafka'] },
    proxy: { ...idle, volumes: [`${home}/proxy.conf:/proxy.conf`], depends_on: ['relay'] },
  }
}

const removeExternals = () => {
  docker('volume', 'rm', '--force', VOLUME, `${PROJECT}-data`)
  docker('network', 'rm', NETWORK)
  docker('rmi', '--force', RELAY_IMAGE, `${PROJECT}-kafka`)
}

beforeAll(async () => {
  for (const name of [VOLUME, `${PROJECT}-data`]) docker('volume', 'create', name)
  docker('network', 'create', NETWORK)
  shells = await startShellProject(PROJECT, makeServices, {
    volumes: { data: { name: `${PROJECT}-data`, external: true }, cache: { name: VOLUME, external: true } },
    networks: { default: { name: NETWORK, external: true } },
  })
  await waitForValue('the broker', async () => docker('logs', BROKER).includes('Kafka Server started'), {
    timeout: 300_000,
  })
  await shells.docker('exec', BROKER, 'bash', '-c', WRITE_RECORD_SCRIPT)
  useDeployment(shells.file)
  await run(0, 'backup', 'create')
})
afterAll(async () => {
  await shells?.down()
  removeExternals()
  await clear()
})

it('checks in kdr doctor whether a Compose project could be rebuilt, and names a missing Dockerfile and a missing mounted file', async () => {
  expect(await run(0, 'doctor')).toMatch(/planned the rebuild .* would start 2 applications.*has everything it needs/)
  const copy = join(home, 'copy.json')
  writeFileSync(copy, readFileSync(shells.file, 'utf8').replace('proxy.conf:', 'forgotten.conf:'))
  useDeployment(copy)
  renameSync(dockerfile, `${dockerfile}.away`)
  const output = await run(0, 'doctor').finally(() => renameSync(`${dockerfile}.away`, dockerfile))
  expect(output).toContain(`${dockerfile}, which does not exist`)
  expect(output).toContain(`proxy mounts the file ${home}/forgotten.conf, which does not exist`)
  expect(output).toContain('A complete loss could not be recovered as planned')
})

it('a rebuild of a removed Compose project stops at a service whose image is missing, and starts all services on resume once the image exists', async () => {
  useDeployment(shells.file)
  docker('rm', '--force', ...docker('ps', '--all', '--quiet', '--filter', `name=${PROJECT}`).split('\n'))
  removeExternals()
  const plan = await run(0, 'recover', 'complete-loss', '--dry-run')
  for (const line of [
    `external network ${NETWORK} (default driver), service setup, which starts before the nodes`,
    `first create external volume ${VOLUME}`,
    'first start cache',
    'proxy',
  ])
    expect(plan).toContain(line)
  expect(plan).not.toContain('STILL DOWN')
  expect(await run(6, 'recover', 'complete-loss', ...LOSS_GRANTS)).toMatch(
    /are not back: relay: .*No such image.*STILL DOWN: proxy/i,
  )
  expect(listRunning()).toEqual(['billing', 'cache', 'kafka'])

  docker('tag', baseImage, RELAY_IMAGE)
  expect(await run(0, 'runs', 'resume', ...LOSS_GRANTS)).not.toContain('STILL DOWN')
  expect(listRunning()).toEqual(['billing', 'cache', 'kafka', 'proxy', 'relay'])
  expect(await shells.docker('exec', BROKER, 'bash', '-c', READ_RECORD_SCRIPT)).toContain('kept')
})
