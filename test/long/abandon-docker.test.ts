// An abandoned rebuild of a Compose project. `billing` has kept its containers, and `shop` has lost its own.
import { afterAll, beforeAll } from 'vitest'
import { makeShellEntrypoint, type ShellProject, startShellProject } from '../docker/shell-project.ts'
import { makeAuthorizingNodeEnv, testAbandonedRebuilds } from '../lab/abandon.suite.ts'
import { openConfiguredCluster } from '../lab/from-nothing.ts'
import { waitUntil } from '../real/waiting.ts'

const PROJECT = 'kdr-abandon'
const BROKER = `${PROJECT}-kafka-1`
const OF_PROJECT = ['--quiet', '--filter', `label=com.docker.compose.project=${PROJECT}`]
const { DOCKER_HOST = '', KDR_DOCKER_COMPOSE = '' } = process.env
const cluster = openConfiguredCluster({ docker: { project: PROJECT } }, { DOCKER_HOST, KDR_DOCKER_COMPOSE })
let shells: ShellProject

const makeServices = (image: string) => {
  const application = {
    image,
    pull_policy: 'never',
    restart: 'unless-stopped',
    environment: { BROKERS: 'kafka:9092' },
    entrypoint: makeShellEntrypoint('true'),
  }
  const environment = makeAuthorizingNodeEnv('kafka')
  return {
    kafka: { image, pull_policy: 'never', environment, volumes: ['data:/var/lib/kafka/data'] },
    billing: { ...application, deploy: { replicas: 2 } },
    shop: application,
  }
}

beforeAll(async () => {
  shells = await startShellProject(PROJECT, makeServices, { volumes: { data: {} } })
  cluster.useDeployment(shells.file)
  const hasStarted = async () => (await shells.docker('logs', BROKER)).includes('Kafka Server started')
  await waitUntil('the broker has started', hasStarted, 300_000)
})
afterAll(async () => {
  await shells?.docker('volume', 'rm', '--force', `${PROJECT}_kdr-held-billing`, `${PROJECT}_kdr-held-shop`)
  await shells?.down()
  await cluster.clear()
})

testAbandonedRebuilds({
  cluster,
  runInBroker: (script) => shells.docker('exec', BROKER, 'bash', '-c', script),
  lose: async () => {
    await shells.docker('rm', '--force', '--volumes', BROKER, `${PROJECT}-shop-1`)
    await shells.docker('volume', 'rm', `${PROJECT}_data`)
  },
  describeApplications: async () => {
    const ids = (await shells.docker('ps', ...OF_PROJECT)).split('\n')
    const lines = await shells.docker('inspect', '--format', '{{.Name}} {{.HostConfig.RestartPolicy.Name}}', ...ids)
    const policies = lines.split('\n').filter((line) => !line.includes(BROKER))
    const volumes = await shells.docker('volume', 'ls', ...OF_PROJECT)
    return { running: policies.length, policies: policies.sort(), volumes }
  },
})
