// What Kafka's own clients get from a restore, on two clusters of one node with Kafka 4: share groups, the settings of
// groups, inherited settings, tiering, and the guard against running clients.
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { openKafka } from '../../src/adapters/kafka/open-kafka.ts'
import { dialLocal } from '../../src/adapters/process/open-process.ts'
import { ensureKafkaJars, requireJava } from '../../src/lab/kafka-runtime.ts'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { encodeBatches } from '../../src/model/batches/records.ts'
import { patchForProduce } from '../../src/model/batches/rewrite.ts'
import type { ClientSettings } from '../../src/ports/kafka-backup.ts'
import { valueOr } from '../helpers/facts.ts'
import { KDR_CACHE_FOLDER } from '../lab/real-lab.ts'
import { createSandbox, findFreePorts } from '../real/harness.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { openTestProducer } from '../real/test-producer.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const execFileAsync = promisify(execFile)
const sandbox = createSandbox()
const store = path.join(sandbox.home, 'store')
const children: ChildProcess[] = []
let java: string
let jvmArgs: readonly string[]

const runJava = async (...args: readonly string[]) => (await execFileAsync(java, [...jvmArgs, ...args])).stdout
const startJava = (output: 'pipe' | 'ignore', ...args: readonly string[]): ChildProcess => {
  const child = spawn(java, [...jvmArgs, ...args], { stdio: ['ignore', output, 'ignore'] })
  children.push(child)
  return child
}

const startNode = async (name: string, settings: readonly string[]) => {
  const [port, controller] = await findFreePorts(2)
  const [address, file] = [`127.0.0.1:${port}`, path.join(sandbox.home, `${name}.properties`)]
  const internal = [
    'offsets.topic',
    'transaction.state.log',
    'share.coordinator.state.topic',
    'rlmm.config.remote.log.metadata.topic',
  ]
  const lines = [
    'node.id=1',
    'process.roles=broker,controller',
    `listeners=PLAINTEXT://${address},CONTROLLER://127.0.0.1:${controller}`,
    'controller.listener.names=CONTROLLER',
    `controller.quorum.voters=1@127.0.0.1:${controller}`,
    `log.dirs=${path.join(sandbox.home, name)}`,
    'auto.create.topics.enable=false',
    'group.initial.rebalance.delay.ms=0',
    'log.cleaner.dedupe.buffer.size=4194304',
    ...internal.flatMap((topic) =>
      ['replication.factor', 'min.isr', 'num.partitions'].map((key) => `${topic}.${key}=1`),
    ),
    'share.coordinator.state.topic.num.partitions=7',
    ...settings,
  ]
  writeFileSync(file, lines.join('\n'))
  await runJava('kafka.tools.StorageTool', 'format', '--cluster-id', name.padEnd(22, 'A'), '--config', file)
  startJava('ignore', 'kafka.Kafka', file)
  const kafka = openKafka({
    bootstrap: [address],
    clientId: 'kdr-test',
    tls: null,
    sasl: null,
    dial: dialLocal,
    requestTimeout: 30_000,
  })
  await waitUntil(`${name} serves`, async () => (await kafka.metadata(newDeadline())).brokers.length > 0, 180_000)
  return { address, kafka }
}

type Node = Awaited<ReturnType<typeof startNode>>
let source: Node
let target: Node

const restore = ({ address }: Node, ...flags: readonly string[]) =>
  sandbox.kdr([
    ...['backup', 'restore', 'latest', 'all', '--bootstrap', address, '--store', store, ...flags],
    ...['--non-interactive', '--allow', 'change,delete', '--confirm', address],
  ])
const work = async ({ address }: Node) =>
  (await runJava('Clients', address, 'work', 'workers', 'jobs')).trim().split('\n')
const readOverrides = async ({ kafka }: Node, topic: string) => {
  const read = (await kafka.topicOverrides([topic], newDeadline())).get(topic)
  return read && Object.fromEntries(valueOr(read, []))
}

const SETTINGS: readonly ClientSettings[] = [
  { type: 'group', name: 'not-started', configs: { 'consumer.session.timeout.ms': '50000' } },
  { type: 'group', name: 'workers', configs: { 'share.auto.offset.reset': 'earliest' } },
  { type: 'client-metrics', name: 'all', configs: { 'interval.ms': '5000' } },
]
const TIERING = { 'remote.storage.enable': 'true', 'local.retention.ms': '60000' }

beforeAll(async () => {
  java = await requireJava()
  const task = { progress: () => {}, signal: newDeadline(600_000) }
  const jars = await ensureKafkaJars(KAFKA_RELEASES['4'], KDR_CACHE_FOLDER, process.env['KAFKA_HOME'] ?? null, task)
  const classPath = `${path.join(jars, '*')}:${sandbox.home}`
  jvmArgs = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx400m', '-cp', classPath]
  const program = path.join(import.meta.dirname, '..', 'real', 'tools', 'Clients.java')
  await execFileAsync(path.join(path.dirname(java), 'javac'), [
    '-proc:none',
    '-cp',
    classPath,
    '-d',
    sandbox.home,
    program,
  ])
  ;[source, target] = await Promise.all([
    startNode('source', [
      'log.cleanup.policy=compact',
      'remote.log.storage.system.enable=true',
      'remote.log.storage.manager.class.name=Clients$NoStorage',
      'remote.log.metadata.manager.listener.name=PLAINTEXT',
    ]),
    startNode('target', []),
  ])
  const producer = await openTestProducer(source.kafka)
  const plain = { 'cleanup.policy': 'delete' }
  const configsByTopic = { accounts: {}, history: { ...plain, ...TIERING }, flags: plain, jobs: plain, orders: plain }
  const topics = Object.entries(configsByTopic).map(([name, configs]) => ({
    name,
    partitions: 1,
    replicationFactor: 1,
    configs,
  }))
  expect(await source.kafka.createTopics(topics, newDeadline())).toEqual(new Map())
  for (const topic of ['flags', 'history', 'orders']) await producer.writeValues(topic, ['old'])
  for (const each of SETTINGS) await source.kafka.alterClientSettings(each, newDeadline())
  await producer.writeValues('jobs', ['done-1', 'done-2'])
  expect(await work(source)).toEqual(['done-1', 'done-2'])
  await producer.writeValues('jobs', ['waiting'])
  expectExit(await sandbox.kdr(['backup', 'create', '--bootstrap', source.address, '--store', store]), 0)
  expectExit(await restore(target), 0)
})

afterAll(async () => {
  for (const node of [source, target]) await node?.kafka.close()
  const running = children.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null)
  await Promise.all(running.map((child) => child.kill('SIGKILL') && once(child, 'exit')))
  await sandbox.clear()
})

it('restores a share group so that it receives only the records that it had not processed before the backup', async () => {
  expect(await work(target)).toEqual(['waiting'])
})

it('restores the settings of groups and client metrics', async () => {
  expect(await target.kafka.clientSettings([], newDeadline())).toMatchObject({ value: SETTINGS })
})

it('restores a topic as compacted if it had inherited that policy from the defaults of the source brokers', async () => {
  expect(await readOverrides(target, 'accounts')).toEqual({ 'cleanup.policy': 'compact' })
})

it('restores the tiered storage settings of a topic only on a cluster with tiered storage', async () => {
  expectExit(await restore(source, '--topic', 'history', '--topic-prefix', 'dr.'), 0)
  expect(await readOverrides(source, 'dr.history')).toMatchObject(TIERING)
  expect(await readOverrides(target, 'history')).not.toHaveProperty(['remote.storage.enable'])
})

it('Kafka does not drop a new record as a duplicate of a restored one, even if its producer has id 0, the first id that a cluster assigns', async () => {
  const record = { offset: 0n, timestamp: Date.now(), key: null, value: Buffer.from('new'), headers: [] }
  for (const { batch } of encodeBatches([record], { codec: 0, maxBytes: 1000 })) {
    patchForProduce(batch, { id: 0n, epoch: 0 }, 0)
    await target.kafka.produceRaw([{ topic: 'flags', partition: 0, batch }], newDeadline())
  }
  expect(await (await openTestProducer(target.kafka)).readValues('flags')).toEqual(['old', 'new'])
})

it('a restore refuses to recreate topics that clients are using, and names the consumer groups and the open transaction that use them', async () => {
  await source.kafka.deleteTopics(['orders'], newDeadline())
  const { stdout } = startJava('pipe', 'Clients', source.address, 'run', 'orders', 'flags')
  if (stdout !== null) await once(stdout, 'data')
  await waitUntil('four groups run', async () => {
    const groups = await source.kafka.runningGroups(newDeadline())
    return groups.filter(({ topics, patterns }) => (topics?.length ?? 0) + patterns.length > 0).length === 4
  })
  const refused = await restore(source, '--topic', 'orders', '--topic', 'flags', '--existing', 'recreate')
  expectExit(refused, 5)
  for (const group of ['classic', 'modern', 'pattern', 'shared'])
    expect(flattenOutput(refused)).toContain(`group ${group} (app on 127.0.0.1) reads orders`)
  expect(flattenOutput(refused)).toContain('the open transaction of teller writes to flags')
  expect((await source.kafka.topics(['orders', 'flags'], newDeadline())).topics).toMatchObject([{ name: 'flags' }])
  expectExit(await restore(source, '--topic', 'orders', '--topic-prefix', 'dr.'), 0)
})

it('a restore prints the command to raise a Kafka feature level that is lower on the target cluster than in the backup', async () => {
  const runFeatures = (...args: readonly string[]) => runJava('org.apache.kafka.tools.FeatureCommand', ...args)
  const waitForLevel = (level: number) =>
    waitUntil(`streams.version is ${level}`, async () => {
      const features = valueOr(await target.kafka.features(newDeadline()), null)
      return features !== null && (features.levels['streams.version'] ?? 0) === level
    })
  expect(await target.kafka.features(newDeadline())).toMatchObject({ value: { newestMetadataVersion: 33 } })
  await runFeatures('--bootstrap-server', target.address, 'disable', '--feature', 'streams.version')
  await waitForLevel(0)

  const output = flattenOutput(await restore(target, '--topic-prefix', 'again.'))
  const args = `--bootstrap-server ${target.address} upgrade --feature streams.version=1`
  expect(output).toContain(`kafka-features.sh ${args}`)
  await runFeatures(...args.split(' '))
  await waitForLevel(1)
})
