// One combined KRaft node as a company runs it: TLS, client certificates, SCRAM and PLAIN, and an authorizer.
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { generateClusterId } from '../../src/adapters/system/cluster-id.ts'
import { ensureClassArchive, ensureKafkaJars, requireJava } from '../../src/lab/kafka-runtime.ts'
import { getToolClasses, KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { createKeyFiles, type KeyFiles } from '../helpers/key-files.ts'
import { createSandbox, findFreePorts, type KdrSandbox } from '../real/harness.ts'
import { newDeadline, waitForValue } from '../real/waiting.ts'
import { KDR_CACHE_FOLDER } from './real-lab.ts'

/** Of the users `kdr`, who may do everything, and `limited`, who has no ACL. */
export const LOGIN_PASSWORD = 'l0gin-pa55'
export const PLAIN_MODULE = 'org.apache.kafka.common.security.plain.PlainLoginModule'
export const SCRAM_MODULE = 'org.apache.kafka.common.security.scram.ScramLoginModule'

/** Starts what another kind of login needs, such as a KDC, before the node starts. */
export type NodeExtension = (keys: KeyFiles) => Promise<{
  /** The protocol of each listener, by a name in capital letters. */
  readonly listeners: Readonly<Record<string, string>>
  /** More lines of server.properties. */
  readonly properties: readonly string[]
  readonly javaOptions?: readonly string[]
  readonly stop: () => unknown
}>

export interface SecuredNode {
  readonly sandbox: KdrSandbox
  readonly keys: KeyFiles
  /** `localhost:port` of ADMIN (plain), TLS, MTLS, SASLTLS, SASLPLAIN, or a listener of an extension. */
  address(listener: string): string
  protocol(listener: string): string
  /** Runs one of Kafka's tools as its script does, with KAFKA_OPTS of `env`. Returns its output, or throws. */
  tool(name: string, args: readonly string[], env?: Readonly<Record<string, string>>, input?: string): Promise<string>
  stop(): Promise<void>
}

const LISTENERS = { ADMIN: 'PLAINTEXT', TLS: 'SSL', MTLS: 'SSL', SASLTLS: 'SASL_SSL', SASLPLAIN: 'SASL_PLAINTEXT' }

const listSecuritySettings = ({ file, read, write }: KeyFiles): readonly string[] => [
  'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  'super.users=User:ANONYMOUS;User:CN=kdr;User:kdr',
  'ssl.keystore.type=PEM',
  `ssl.keystore.location=${write('broker.both.pem', read('broker.key', 'broker.chain.pem'))}`,
  'ssl.truststore.type=PEM',
  `ssl.truststore.location=${file('root.pem')}`,
  'listener.name.mtls.ssl.client.auth=required',
  ...['sasltls', 'saslplain'].flatMap((listener) => [
    `listener.name.${listener}.sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN`,
    `listener.name.${listener}.scram-sha-512.sasl.jaas.config=${SCRAM_MODULE} required;`,
    `listener.name.${listener}.plain.sasl.jaas.config=${PLAIN_MODULE} required user_kdr="${LOGIN_PASSWORD}";`,
  ]),
]

export const prepareJava = async () => {
  const release = KAFKA_RELEASES['4']
  const task = { progress: () => {}, signal: newDeadline(600_000) }
  const [java, kafkaHome] = [await requireJava(), process.env['KAFKA_HOME'] ?? null]
  const jars = await ensureKafkaJars(release, KDR_CACHE_FOLDER, kafkaHome, task)
  const archive = kafkaHome === null ? await ensureClassArchive({ release, java, jars }, KDR_CACHE_FOLDER, task) : null
  const shared = archive === null ? [] : [`-XX:SharedArchiveFile=${archive}`]
  const options = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx512m', ...shared, '-cp', join(jars, '*')]
  return { java, options, classes: getToolClasses(release) }
}

export const startSecuredNode = async (extensions: readonly NodeExtension[] = []): Promise<SecuredNode> => {
  const { java, options, classes } = await prepareJava()
  const sandbox = createSandbox()
  const folder = join(sandbox.home, 'secured')
  mkdirSync(folder)
  const keys = createKeyFiles(folder)
  const cleanups: (() => unknown)[] = [() => sandbox.clear()]
  const stop = async () => {
    for (const cleanup of cleanups.splice(0)) await cleanup()
  }
  const tool: SecuredNode['tool'] = async (name, args, env = {}, input = '') => {
    const more = env['KAFKA_OPTS']?.split(' ') ?? []
    const running = promisify(execFile)(java, [...options, ...more, classes[name] ?? name, ...args], {
      cwd: folder,
      env: { ...process.env, ...env },
    })
    running.child.stdin?.end(input)
    return (await running).stdout
  }
  try {
    const added = []
    for (const extension of extensions) {
      const started = await extension(keys)
      cleanups.unshift(started.stop)
      added.push(started)
    }
    const protocols: Readonly<Record<string, string>> = Object.assign(
      {},
      LISTENERS,
      ...added.map((each) => each.listeners),
    )
    const names = Object.keys(protocols)
    const [controllerPort, ...ports] = await findFreePorts(names.length + 1)
    const address = (listener: string) => `localhost:${ports[names.indexOf(listener)]}`
    const listeners = names.map((name) => `${name}://${address(name)}`).join()
    const settings = [
      'process.roles=broker,controller',
      'node.id=1',
      `controller.quorum.voters=1@127.0.0.1:${controllerPort}`,
      'controller.listener.names=CONTROLLER',
      'inter.broker.listener.name=ADMIN',
      `listeners=${listeners.replaceAll('localhost', '127.0.0.1')},CONTROLLER://127.0.0.1:${controllerPort}`,
      `advertised.listeners=${listeners}`,
      `listener.security.protocol.map=CONTROLLER:PLAINTEXT,${names.map((name) => `${name}:${protocols[name]}`).join()}`,
      `log.dirs=${keys.file('data')}`,
      'num.network.threads=1',
      'offsets.topic.replication.factor=1',
      'offsets.topic.num.partitions=1',
      'transaction.state.log.replication.factor=1',
      'transaction.state.log.min.isr=1',
      ...listSecuritySettings(keys),
      ...added.flatMap(({ properties }) => properties),
    ]
    const config = keys.write('server.properties', settings.join('\n'))
    const users = ['kdr', 'limited'].map(
      (name) => `--add-scram=SCRAM-SHA-512=[name=${name},password=${LOGIN_PASSWORD}]`,
    )
    await tool('kafka-storage', ['format', '-c', config, `--cluster-id=${generateClusterId()}`, ...users])
    const log = openSync(keys.file('server.log'), 'a')
    const javaOptions = [...added.flatMap((each) => each.javaOptions ?? []), '-Dorg.apache.logging.log4j.level=INFO']
    const server = spawn(java, [...options, ...javaOptions, 'kafka.Kafka', config], { stdio: ['ignore', log, log] })
    const ended = once(server, 'close')
    cleanups.unshift(() => server.kill('SIGKILL') && ended)
    const hasStarted = (): boolean => {
      if (server.exitCode !== null) throw new Error(`the node ended: ${keys.read('server.log').slice(-2000)}`)
      return keys.read('server.log').includes('Kafka Server started')
    }
    await waitForValue('the secured node starts', hasStarted, { timeout: 300_000 })
    return { sandbox, keys, address, protocol: (listener) => protocols[listener] ?? '', tool, stop }
  } catch (error) {
    await stop()
    throw error
  }
}
