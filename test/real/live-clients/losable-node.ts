// A cluster of one or more processes that kdr knows as `prod` and can rebuild. kdr, the test and the broker are super users without
// a login. Each application logs in as its own user.
import { execFile } from 'node:child_process'
import { appendFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { onTestFinished } from 'vitest'
import { openKafka } from '../../../src/adapters/kafka/open-kafka.ts'
import { openProcess } from '../../../src/adapters/process/open-process.ts'
import { generateClusterId } from '../../../src/adapters/system/cluster-id.ts'
import { KAFKA_RELEASES } from '../../../src/lab/versions.ts'
import { LOGIN_PASSWORD, PLAIN_MODULE, prepareJava } from '../../lab/secured-node.ts'
import { connectLabClients, createSandbox, findFreePorts, getSandboxLabs, type KdrSandbox } from '../harness.ts'
import { newDeadline, waitUntil } from '../waiting.ts'

const execFileAsync = promisify(execFile)

export const AUTHORIZER = 'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer'

/** With KDR_CLIENTS_LOG=FILE, the output of kdr and of the applications is kept. */
export const keepOutput = (text: string): void => {
  const file = process.env['KDR_CLIENTS_LOG']
  if (file !== undefined) appendFileSync(file, `${new Date().toISOString()} ${text}\n`)
}

const listProperties = ([admin, apps, controller]: readonly string[], voters: readonly string[]): readonly string[] => [
  'process.roles=broker,controller',
  `listeners=PLAINTEXT://${admin},APPS://${apps},CONTROLLER://${controller}`,
  'listener.security.protocol.map=PLAINTEXT:PLAINTEXT,APPS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT',
  'listener.name.apps.sasl.enabled.mechanisms=PLAIN',
  `listener.name.apps.plain.sasl.jaas.config=${PLAIN_MODULE} required ` +
    `${['java', 'rdkafka'].map((user) => `user_${user}="${LOGIN_PASSWORD}"`).join(' ')};`,
  'super.users=User:ANONYMOUS',
  'controller.listener.names=CONTROLLER',
  `controller.quorum.voters=${voters.join()}`,
  `offsets.topic.replication.factor=${voters.length}`,
  'offsets.topic.num.partitions=1',
  'log.cleaner.dedupe.buffer.size=4194304',
  'group.initial.rebalance.delay.ms=0',
]

export type LosableNode = Awaited<ReturnType<typeof startLosableNode>>

interface Neighbours {
  /** A folder with more classes for the brokers. */
  readonly classes?: string
  /** If set, a Schema Registry runs on the platform, with these further properties. It survives `lose`. */
  readonly registry?: readonly string[]
}

const REGISTRY_PROGRAM = join(import.meta.dirname, '..', '..', '..', 'dist', 'lab', 'registry', 'main.js')

/** `settings`: more lines of server.properties. The nodes end with the test. */
export const startLosableNode = async (
  settings: readonly string[],
  count = 1,
  { classes, registry }: Neighbours = {},
) => {
  const { java, options } = await prepareJava()
  const jvmOptions = ['-Dorg.apache.logging.log4j.level=INFO', ...options]
  const sandbox = createSandbox()
  // Among the labs, so that a stopped test run takes it down.
  const folder = join(getSandboxLabs(sandbox), 'node')
  const write = (file: string, text: string) => {
    writeFileSync(join(folder, file), text)
    return join(folder, file)
  }
  const ports = await findFreePorts(3 * count + 1)
  const listeners = Array.from({ length: count }, (_, at) =>
    ports.slice(3 * at, 3 * at + 3).map((port) => `127.0.0.1:${port}`),
  )
  const voters = listeners.map(([, , controller], at) => `${at + 1}@${controller}`)
  const [address = '', appAddress = ''] = listeners[0] ?? []
  const [id, clusterId] = [`losable-${ports[0]}`, generateClusterId()]
  const jvm = [
    java,
    `-Dkdr.lab=${id}`,
    ...jvmOptions.map((each, at) => (classes && jvmOptions[at - 1] === '-cp' ? `${each}:${classes}` : each)),
  ]
  const nodes = listeners.map((addresses, at) => {
    const name = `kafka${at + 1}`
    const [home, data] = [join(folder, name), join(folder, name, 'data')]
    mkdirSync(data, { recursive: true })
    const properties = [`node.id=${at + 1}`, `log.dirs=${data}`, ...listProperties(addresses, voters), ...settings]
    const file = write(`${name}/node.properties`, properties.join('\n'))
    const format = [...jvm, 'kafka.tools.StorageTool', 'format', '--cluster-id', clusterId, '--config', file]
    const node = {
      name,
      roles: ['broker', 'controller'],
      file,
      home,
      dataDirs: [data],
      listeners: addresses.slice(0, 1),
    }
    return { ...node, argv: [...jvm, 'kafka.Kafka', file], format }
  })
  const registryAddress = `127.0.0.1:${ports.at(-1)}`
  const describeRegistry = (properties: readonly string[]) => {
    const name = 'schema-registry1'
    mkdirSync(join(folder, name))
    const own = [
      `listeners=http://${registryAddress}`,
      'host.name=127.0.0.1',
      `kafkastore.bootstrap.servers=${address}`,
    ]
    const file = write(`${name}/node.properties`, [...own, ...properties].join('\n'))
    const argv = [process.execPath, REGISTRY_PROGRAM, `-Dkdr.lab=${id}`, 'schema-registry', file]
    const [home, roles] = [join(folder, name), ['schema-registry']]
    return { name, roles, file, home, dataDirs: [], listeners: [registryAddress], argv, format: null }
  }
  const services = registry === undefined ? [] : [describeRegistry(registry)]
  const lab = { schema: 'kdr/process/1', cluster: 'prod', id, kafka: KAFKA_RELEASES['4'].version, mode: 'kraft', ports }
  const state = write(
    'lab.json',
    JSON.stringify({
      ...lab,
      tools: nodes[0]?.home,
      settingUp: null,
      disks: 'folders',
      nodes: [...nodes, ...services],
    }),
  )
  const prod = { platform: { process: { state } }, stability: { interval: '1s' }, thresholds: { roundTripP99: '30s' } }
  const config = write('kdr.yaml', JSON.stringify({ clusters: { prod }, backup: { store: join(folder, 'store') } }))
  const clients = connectLabClients(openProcess(state), { bootstrap: [address], zookeeper: [] }, 30_000)
  onTestFinished(() => clients.close().then(sandbox.clear), 120_000)
  for (const { name } of nodes) await clients.platform.start({ name, uid: null }, newDeadline(300_000))
  await waitUntil(
    'the nodes serve',
    async () => (await clients.kafka.metadata(newDeadline())).brokers.length === count,
    600_000,
  )
  for (const { name } of services) await clients.platform.start({ name, uid: null }, newDeadline(300_000))
  const kdr: KdrSandbox['kdr'] = async (args, how) => {
    const result = await sandbox.kdr([...args, '--config', config, '--cluster', 'prod', '--timeout', '60s'], how)
    keepOutput(`kdr ${args.join(' ')}: exit ${result.code}\n${result.err}${result.out}`)
    return result
  }
  return {
    folder,
    java,
    jvmOptions,
    address,
    appAddress,
    registryAddress,
    /** The path of kdr's configuration, which is JSON. */
    config,
    clients,
    kafka: clients.kafka,
    kdr,
    logIn: (username: string) => {
      const sasl = { mechanism: 'plain', username, password: LOGIN_PASSWORD } as const
      const { dial } = clients.platform
      const kafka = openKafka({
        bootstrap: [appAddress],
        clientId: username,
        tls: null,
        sasl,
        dial,
        requestTimeout: 30_000,
      })
      onTestFinished(() => kafka.close())
      return kafka
    },
    /** The values of a topic, in the order of each partition. */
    readNumbers: async (topic: string): Promise<readonly number[]> => {
      const { stdout } = await execFileAsync('kcat', ['-C', '-b', address, '-t', topic, '-e', '-q'])
      return stdout.split('\n').slice(0, -1).map(Number)
    },
    /** Writes each line that a shell command prints as a record. */
    fill: (topic: string, command: string, flags = '') =>
      execFileAsync('sh', ['-c', `${command} | kcat -P -b ${address} -t ${topic} ${flags}`]),
    /** Starts the lost nodes as a cluster with a new id. */
    redeploy: async () => {
      const newId = generateClusterId()
      writeFileSync(state, readFileSync(state, 'utf8').replaceAll(clusterId, newId))
      for (const { name } of nodes) await openProcess(state).start({ name, uid: null }, newDeadline(300_000))
      await waitUntil('the new cluster serves', async () => (await kdr(['assess', '--save'])).code === 0, 600_000)
    },
    lose: async () => {
      const uids = await clients.uids()
      const kill = (name: string) =>
        clients.platform.stop({ name, uid: uids[name] ?? null }, { grace: 0, skipMinGrace: true }, newDeadline())
      await Promise.all(nodes.map(({ name }) => kill(name)))
      await waitUntil('the nodes are gone', async () => {
        const left = await clients.uids()
        return nodes.every(({ name }) => left[name] === null)
      })
      for (const data of nodes.flatMap(({ dataDirs }) => dataDirs))
        for (const entry of readdirSync(data)) rmSync(join(data, entry), { recursive: true })
    },
  }
}
