// A cluster of one process that kdr knows as `prod` and can rebuild. kdr, the test and the broker are super users without
// a login. Each application logs in as its own user.
import { execFile } from 'node:child_process'
import { appendFileSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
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

const listProperties = ([admin, apps, controller]: readonly string[], data: string): readonly string[] => [
  'node.id=1',
  'process.roles=broker,controller',
  `listeners=PLAINTEXT://${admin},APPS://${apps},CONTROLLER://${controller}`,
  'listener.security.protocol.map=PLAINTEXT:PLAINTEXT,APPS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT',
  'listener.name.apps.sasl.enabled.mechanisms=PLAIN',
  `listener.name.apps.plain.sasl.jaas.config=${PLAIN_MODULE} required ` +
    `${['java', 'rdkafka'].map((user) => `user_${user}="${LOGIN_PASSWORD}"`).join(' ')};`,
  'super.users=User:ANONYMOUS',
  'controller.listener.names=CONTROLLER',
  `controller.quorum.voters=1@${controller}`,
  `log.dirs=${data}`,
  'offsets.topic.replication.factor=1',
  'offsets.topic.num.partitions=1',
  'log.cleaner.dedupe.buffer.size=4194304',
  'group.initial.rebalance.delay.ms=0',
]

export type LosableNode = Awaited<ReturnType<typeof startLosableNode>>

/** `settings`: more lines of server.properties. The node ends with the test. */
export const startLosableNode = async (settings: readonly string[]) => {
  const { java, options } = await prepareJava()
  const jvmOptions = ['-Dorg.apache.logging.log4j.level=INFO', ...options]
  const sandbox = createSandbox()
  // Among the labs, so that a stopped test run takes it down.
  const folder = join(getSandboxLabs(sandbox), 'node')
  const [home, data] = [join(folder, 'kafka1'), join(folder, 'kafka1', 'data')]
  mkdirSync(data, { recursive: true })
  const write = (file: string, text: string) => {
    writeFileSync(join(folder, file), text)
    return join(folder, file)
  }
  const ports = await findFreePorts(3)
  const addresses = ports.map((port) => `127.0.0.1:${port}`)
  const [address = '', appAddress = ''] = addresses
  const file = write('kafka1/node.properties', [...listProperties(addresses, data), ...settings].join('\n'))
  const id = `losable-${ports[0]}`
  const jvm = [java, `-Dkdr.lab=${id}`, ...jvmOptions]
  const format = [...jvm, 'kafka.tools.StorageTool', 'format', '--cluster-id', generateClusterId(), '--config', file]
  const node = { name: 'kafka1', roles: ['broker', 'controller'], file, home, dataDirs: [data], listeners: [address] }
  const nodes = [{ ...node, argv: [...jvm, 'kafka.Kafka', file], format }]
  const lab = { schema: 'kdr/process/1', cluster: 'prod', id, kafka: KAFKA_RELEASES['4'].version, mode: 'kraft', ports }
  const state = write('lab.json', JSON.stringify({ ...lab, tools: home, settingUp: null, disks: 'folders', nodes }))
  const prod = { platform: { process: { state } }, stability: { interval: '1s' }, thresholds: { roundTripP99: '30s' } }
  const config = write('kdr.yaml', JSON.stringify({ clusters: { prod }, backup: { store: join(folder, 'store') } }))
  const clients = connectLabClients(openProcess(state), { bootstrap: [address], zookeeper: [] }, 30_000)
  onTestFinished(() => clients.close().then(sandbox.clear), 120_000)
  await clients.platform.start({ name: node.name, uid: null }, newDeadline(300_000))
  await waitUntil('the node serves', () => clients.kafka.topics([], newDeadline()), 300_000)
  const kdr: KdrSandbox['kdr'] = async (args, how) => {
    const result = await sandbox.kdr([...args, '--config', config, '--cluster', 'prod', '--timeout', '60s'], how)
    keepOutput(`kdr ${args.join(' ')}: exit ${result.code}\n${result.err}${result.out}`)
    return result
  }
  return {
    java,
    jvmOptions,
    appAddress,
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
    fill: (topic: string, command: string) =>
      execFileAsync('sh', ['-c', `${command} | kcat -P -b ${address} -t ${topic}`]),
    lose: async () => {
      const uid = (await clients.uids())[node.name] ?? null
      await clients.platform.stop({ name: node.name, uid }, { grace: 0, skipMinGrace: true }, newDeadline())
      await waitUntil('the node is gone', async () => (await clients.uids())[node.name] === null)
      for (const entry of readdirSync(data)) rmSync(join(data, entry), { recursive: true })
    },
  }
}
