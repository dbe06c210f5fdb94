// What kdr takes containers for while they run, after a kill, and after their removal. With shells instead of servers.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { openDocker } from '../../src/adapters/docker/open-docker.ts'
import { compact } from '../../src/collections.ts'
import type { SavedNode } from '../../src/model/node.ts'
import { minutes } from '../../src/units.ts'
import { valueOr } from '../helpers/facts.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { createDockerSandbox } from './harness.ts'
import { type ShellProject, startShellProject } from './shell-project.ts'

const PROJECT = 'kdr-identity-test'
const SECRET = 'hunter2-of-the-keystore'
const sandbox = createDockerSandbox()
const folder = mkdtempSync(join(tmpdir(), 'kdr-identity-'))
let shells: ShellProject
let saved: readonly SavedNode[] = []

const mountFile = (name: string, text: string): string => {
  writeFileSync(join(folder, name), text, { mode: 0o755 })
  return `${join(folder, name)}:/mnt/${name}:ro`
}

const actAsJava = (args: string): string => `exec -a java bash -c 'echo ready; sleep 3600; exit' ${args}`

/** kdr cannot follow this command, like a program of an image. */
const hideScript = (script: string) => ({
  environment: { CODE: script },
  entrypoint: ['bash', '-c', 'env | sed -n s/^CODE=//p | bash'],
})

const listSettings = (id: number, host: string) => [
  `broker.id=${id}`,
  'zookeeper.connect=keeper:2182',
  `listeners=PLAINTEXT://${host}:9092`,
  'log.dirs=/srv/own/logs',
  `ssl.key.password=${SECRET}`,
]

const startHiddenBroker = (id: number, host: string, before: string) =>
  hideScript(
    `printf '%s\\n' ${listSettings(id, host).join(' ')} > /tmp/real; ln -sf /tmp/real /tmp/p; ${before}; ${actAsJava('kafka.Kafka /tmp/p')}`,
  )

const makeServices = (image: string) => {
  const starter = mountFile('kafka-server-start', `#!/bin/bash\n${actAsJava('kafka.Kafka "$@"')}`)
  const file = mountFile('server.properties', listSettings(1, 'file').join('\n'))
  const overrides = `--override broker.id=$$N --override listeners=PLAINTEXT://override:9092 --override ssl.key.password=${SECRET}`
  const writeDisk = (id: string) => `mkdir -p /srv/own/logs/orders-0; echo ${id} > /srv/own/logs/meta.properties`
  const services = {
    file: { entrypoint: ['/mnt/kafka-server-start', '/mnt/server.properties'], volumes: [starter, file] },
    override: {
      environment: { N: 2 },
      entrypoint: ['bash', '-c', `/mnt/kafka-server-start /mnt/server.properties ${overrides}`],
      volumes: [starter, file],
    },
    logged: startHiddenBroker(
      3,
      'logged',
      "sleep 1; echo KafkaServer KafkaConfig values:; sed 's/=/ = /' /tmp/p | grep -v ssl; echo '(end)'",
    ),
    silent: { ...startHiddenBroker(4, 'silent', writeDisk('broker.id=4')), volumes: ['data:/srv/own'] },
    bound: {
      ...startHiddenBroker(5, 'bound', writeDisk('broker.id=5')),
      expose: [9092],
      volumes: [`${folder}/data:/srv/own`],
    },
    keeper: hideScript(
      `printf 'dataDir=/srv/zk\\nclientPort=2182' > /tmp/p; ${actAsJava('org.QuorumPeerMain /tmp/p')}`,
    ),
    shipper: { entrypoint: ['bash', '-c', 'echo ready; sleep 3600'], volumes: ['data:/srv/own', file] },
    tool: {
      entrypoint: ['bash', '-c', 'echo ready; sleep 3600'],
      environment: { KAFKA_ZOOKEEPER_CONNECT: 'keeper:2182' },
    },
  }
  return Object.fromEntries(
    Object.entries(services).map(([name, own]) => [
      name,
      { image, user: '0', container_name: `${PROJECT}-${name}`, ...own },
    ]),
  )
}

const EXPECTED = {
  file: 'broker 1 file:9092 /srv/own/logs',
  override: 'broker 2 override:9092 /srv/own/logs',
  logged: 'broker 3 logged:9092 /srv/own/logs',
  silent: 'broker 4 silent:9092 /srv/own/logs',
  bound: 'broker 5 bound:9092 /srv/own/logs',
  keeper: 'zookeeper keeper:2182 /srv/zk',
  shipper: 'service',
  tool: 'service',
}
const NAMES = Object.keys(EXPECTED).map((name) => `${PROJECT}-${name}`)

const open = (more: Partial<Parameters<typeof openDocker>[0]> = {}) =>
  openDocker({
    cluster: 'x',
    project: PROJECT,
    host: null,
    context: null,
    files: [shells.file],
    env: process.env,
    requestTimeout: minutes(1),
    ...more,
  })

const describeNodes = async (platform = open()) => {
  const nodes = await platform.members(newDeadline()).finally(platform.close)
  expect(JSON.stringify(nodes)).not.toContain(SECRET)
  return Object.fromEntries(
    nodes.map(({ name, roles, id, addresses, volumes }) =>
      [name, compact([...roles, valueOr(id, null), ...addresses, ...volumes.map(({ path }) => path)]).join(' ')].map(
        (text) => text.replace(`${PROJECT}-`, ''),
      ),
    ),
  )
}

beforeAll(async () => {
  shells = await startShellProject(PROJECT, makeServices)
  for (const name of NAMES)
    await waitForValue(`${name} runs`, async () => (await shells.docker('logs', name)).includes('ready'))
})
afterAll(async () => {
  await shells?.down()
  await sandbox.clear()
  rmSync(folder, { recursive: true, force: true })
})

it('identifies the Kafka and ZooKeeper nodes in running containers by their processes, and saves no secret', async () => {
  const platform = open()
  saved = compact([...((await platform.rebuild?.listNodesToSave?.(newDeadline()))?.values() ?? [])])
  expect(await describeNodes(platform)).toEqual(EXPECTED)
  expect(saved).toHaveLength(6)
  expect(JSON.stringify(saved)).not.toContain(SECRET)
})

it('identifies the Kafka and ZooKeeper nodes in killed containers by their command, log, disk or address', async () => {
  await shells.docker('kill', ...NAMES)
  expect(await describeNodes()).toEqual({ ...EXPECTED, keeper: 'zookeeper keeper:2182' })
  const text = flattenOutput(await sandbox.kdr(['diagnose', '-v', '--project', PROJECT, '--timeout', '1m']))
  for (const source of [
    'its command (/mnt/server.properties, --override)',
    'the log of its start',
    'zookeeper.connect of',
  ])
    expect(text).toContain(`[${source}`)
  expect(text).not.toContain(SECRET)
})

it("asks the user for a container's role if it cannot detect it, and takes the role from the configuration", async () => {
  writeFileSync(join(folder, 'data/logs/meta.properties'), 'node.id=5\n')
  const doctor = expectExit(await sandbox.kdr(['doctor', '--project', PROJECT, '--timeout', '1m']), 1)
  expect(flattenOutput(doctor)).toContain('roles: broker: [bound] controller: [bound]')
  expect(await describeNodes(open({ roles: { broker: ['bound'], service: ['file'] } }))).toMatchObject({
    bound: EXPECTED.bound,
    file: 'service',
  })
})

it('identifies the Kafka and ZooKeeper nodes of removed containers by their files and volumes, or else by the settings that kdr saved earlier', async () => {
  await shells.docker('rm', ...NAMES)
  expect(await describeNodes()).toEqual({
    ...EXPECTED,
    keeper: 'zookeeper keeper:2182',
    logged: 'service',
    bound: 'service',
  })
  expect(await describeNodes(open({ readSavedNodes: async () => saved }))).toEqual(EXPECTED)
})
