// A Kafka Streams application and a Kafka Connect worker, both outside kdr's platform. They end with the test.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { onTestFinished } from 'vitest'
import { KAFKA_RELEASES } from '../../../src/lab/versions.ts'
import { installIntoCache } from '../../lab/install.ts'
import { LOGIN_PASSWORD, PLAIN_MODULE } from '../../lab/secured-node.ts'
import { findFreePorts } from '../harness.ts'
import { waitUntil } from '../waiting.ts'
import { keepOutput, type LosableNode } from './losable-node.ts'

const LOGIN = [
  'security.protocol=SASL_PLAINTEXT',
  'sasl.mechanism=PLAIN',
  `sasl.jaas.config=${PLAIN_MODULE} required username="java" password="${LOGIN_PASSWORD}";`,
]

const startJava = ({ java }: LosableNode, name: string, args: readonly string[]) => {
  const child = spawn(java, args)
  const exited = once(child, 'close')
  for (const stream of [child.stdout, child.stderr])
    createInterface(stream).on('line', (line) => keepOutput(`${name}: ${line}`))
  onTestFinished(() => void child.kill('SIGKILL'))
  return {
    hasExited: () => child.exitCode !== null,
    kill: async () => {
      child.kill('SIGKILL')
      await exited
    },
  }
}

const installJar = (artifact: string): string =>
  installIntoCache(`jars/${artifact.replaceAll(':', '-')}`, (folder) => [
    ...['mvn', '-q', '-B', 'dependency:copy'],
    ...[`-Dartifact=${artifact}`, `-DoutputDirectory=${folder}`],
  ])

/** The application `counter` counts the records of `orders` into `totals`, and keeps its state in RocksDB. */
export const prepareStreams = (node: LosableNode) => {
  const jars = [`org.apache.kafka:kafka-streams:${KAFKA_RELEASES['4'].version}`, 'org.rocksdb:rocksdbjni:10.1.3']
  const classPath = [node.jvmOptions.at(-1), ...jars.map((artifact) => join(installJar(artifact), '*'))].join(':')
  const stateDir = join(node.folder, 'streams')
  const args = [
    ...[...node.jvmOptions.slice(0, -1), classPath, `-Djava.io.tmpdir=${node.folder}`],
    join(import.meta.dirname, 'OrderCount.java'),
    ...[`bootstrap.servers=${node.appAddress}`, 'application.id=counter', `state.dir=${stateDir}`, ...LOGIN],
    ...['commit.interval.ms=1000', 'session.timeout.ms=10000'],
  ]
  return { stateDir, start: () => startJava(node, 'streams', args) }
}

/** The source copies the lines of `file` into the topic `lines`. The name of its offsets topic does not give it away. */
export const prepareConnect = async (node: LosableNode) => {
  const [file, properties] = [join(node.folder, 'source.txt'), join(node.folder, 'connect.properties')]
  const url = `http://127.0.0.1:${(await findFreePorts(1))[0]}`
  const settings = [
    ...[
      `bootstrap.servers=${node.appAddress}`,
      'group.id=shipper',
      `listeners=${url}`,
      'plugin.discovery=service_load',
    ],
    ...['key', 'value'].map((part) => `${part}.converter=org.apache.kafka.connect.storage.StringConverter`),
    ...['offset', 'config', 'status'].map((kind) => `${kind}.storage.topic=shipper-${kind}`),
    ...['offset.storage.partitions=1', 'status.storage.partitions=1', 'offset.flush.interval.ms=15000'],
    'scheduled.rebalance.max.delay.ms=0',
    ...['', 'producer.', 'admin.'].flatMap((client) => LOGIN.map((line) => client + line)),
  ]
  writeFileSync(properties, settings.join('\n'))
  const addSource = async () => {
    const body = JSON.stringify({ 'connector.class': 'FileStreamSource', file, topic: 'lines' })
    const request = { method: 'PUT', headers: { 'content-type': 'application/json' }, body }
    await waitUntil(
      'the worker takes the source',
      async () => (await fetch(`${url}/connectors/lines/config`, request)).ok,
      400_000,
    )
  }
  const args = [...node.jvmOptions, 'org.apache.kafka.connect.cli.ConnectDistributed', properties]
  return { file, addSource, start: () => startJava(node, 'connect', args) }
}
