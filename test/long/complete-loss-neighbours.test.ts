// A complete loss of a lived-in cluster: a metrics reporter writes inside the brokers, a Schema Registry survives and
// is slow to take writes, and Java and librdkafka clients keep running.
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { createTestFolder } from '../helpers/temp-folder.ts'
import { prepareJava } from '../lab/secured-node.ts'
import { expectExit, flattenOutput } from '../real/kdr-run.ts'
import { AUTHORIZER, type LosableNode, startLosableNode } from '../real/live-clients/losable-node.ts'
import { APPLICATION_ACLS, beginOutage, RECOVER } from '../real/live-clients/outage.ts'
import { callRegistry } from '../real/registry-client.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const execFileAsync = promisify(execFile)

const REPORTER = 'CruiseControlMetricsReporter'
const METRICS_TOPIC = 'strimzi.cruisecontrol.metrics'
const ORDERS = Array.from({ length: 300 }, (_, at) => `order-${1000 + at}`)

const compileReporter = async (): Promise<string> => {
  const [{ options }, classes] = [await prepareJava(), createTestFolder('reporter')]
  const source = join(import.meta.dirname, '..', 'real', 'live-clients', `${REPORTER}.java`)
  await execFileAsync('javac', ['-proc:none', ...options.slice(options.indexOf('-cp')), '-d', classes, source])
  return classes
}

/** Registers an Avro record with one text field as soon as the registry takes writes, and returns its id. */
const register = async ({ registryAddress }: LosableNode, name: string): Promise<number> => {
  const schema = JSON.stringify({ type: 'record', name, fields: [{ name: 'id', type: 'string' }] })
  let id = 0
  await waitUntil(
    `${name} is registered`,
    async () => {
      const { status, body } = await callRegistry(registryAddress, 'POST', `/subjects/${name}-value/versions`, {
        schema,
      })
      id = (body as { id: number }).id
      return status === 200
    },
    300_000,
  )
  return id
}

/** Encodes an order in Confluent's wire format. The id and the length must each fit into one byte. */
const encodeOrder = (order: string, id: number): string =>
  `${String.fromCharCode(0, 0, 0, 0, id, 2 * order.length)}${order}`

/** kcat writes one record from each file. */
const produceOrders = async ({ kafka, address }: LosableNode, id: number): Promise<void> => {
  const topic = { name: 'orders', partitions: 3, replicationFactor: 3, configs: {} }
  expect(await kafka.createTopics([topic], newDeadline())).toEqual(new Map())
  const folder = createTestFolder('orders')
  for (const order of ORDERS) writeFileSync(join(folder, order), encodeOrder(order, id))
  const spread = ['-X', 'sticky.partitioning.linger.ms=0']
  await execFileAsync('kcat', ['-P', '-b', address, '-t', 'orders', ...spread, ...ORDERS], { cwd: folder })
}

/** Makes the rebuild wait until the reporter has written, as it does while it waits for an operator such as Strimzi. */
const waitForReporterBeforeLoad = ({ config, address }: LosableNode): void => {
  const step = {
    title: 'Wait for the reporter',
    scenarios: ['complete-loss'],
    after: 'await-built-brokers',
    effect: 'change',
    command: ['sh', '-c', `until kcat -C -q -e -c 1 -b ${address} -t ${METRICS_TOPIC} | grep -q .; do sleep 1; done`],
  }
  writeFileSync(config, JSON.stringify({ ...JSON.parse(readFileSync(config, 'utf8')), steps: [step] }))
}

it('rebuilds a cluster with a metrics reporter, a slow Schema Registry and running clients in one run', async () => {
  const settings = [
    AUTHORIZER,
    'auto.create.topics.enable=false',
    `metric.reporters=com.linkedin.kafka.cruisecontrol.metricsreporter.${REPORTER}`,
    `cruise.control.metrics.topic=${METRICS_TOPIC}`,
  ]
  // The delay is longer than Karapace's 5 s, so that kdr meets it on a slow machine too.
  const registry = [
    'lab.flavour=karapace',
    'waiting_time_before_acting_as_master_ms=20000',
    'kafkastore.timeout.ms=15000',
  ]
  const node = await startLosableNode(settings, 3, { classes: await compileReporter(), registry })
  const orderId = await register(node, 'orders')
  await produceOrders(node, orderId)
  waitForReporterBeforeLoad(node)
  let refundId = 0
  const lose = async () => {
    refundId = await register(node, 'refunds')
    await node.lose()
  }
  const outage = await beginOutage({ ...node, lose }, APPLICATION_ACLS)

  const output = flattenOutput(expectExit(await node.kdr(RECOVER), 0))
  expect(output).toContain('Wait for the reporter')
  const registryLog = readFileSync(join(node.folder, 'schema-registry1', 'out.log'), 'utf8')
  expect(registryLog, 'kdr has met the delay').toMatch(/PUT \/config\/__kdr_canary_\S+ 500/)

  const { stdout } = await execFileAsync('kcat', ['-C', '-q', '-e', '-b', node.address, '-t', 'orders'])
  expect(stdout.split('\n').slice(0, -1).sort()).toEqual(ORDERS.map((order) => encodeOrder(order, orderId)))
  // The backup has only the first of these schemas.
  for (const [name, id] of Object.entries({ orders: orderId, refunds: refundId }))
    expect(await callRegistry(node.registryAddress, 'GET', `/schemas/ids/${id}`)).toMatchObject({
      body: { schema: expect.stringContaining(name) },
    })
  expect(await register(node, 'returns')).toBeGreaterThan(refundId + 1000)

  await outage.waitForClients()
  await outage.expectRestored()
})
