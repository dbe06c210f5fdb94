// Which settings fail a cluster whose brokers are up, and which stay a note because its clients work.
import { expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { appendLog } from '../../../src/adapters/simulated/lifecycle.ts'
import { needsRepair } from '../../../src/judgement/diagnosis/client-findings.ts'
import { judgeLimits } from '../../../src/judgement/diagnosis/tight-limits.ts'
import { UNREAD_LIMITS } from '../../../src/model/client-view.ts'
import { known, unknown } from '../../../src/model/known.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { formatScreen, readDiagnosisView } from '../diagnose-screen.ts'
import { openSimulation } from '../harness.ts'
import type { Simulation } from '../simulation.ts'

const TOPICS = ['orders', '__consumer_offsets', '__transaction_state']

/** Broker 2 leads every partition. */
const openCluster = (topics = TOPICS) =>
  openSimulation({
    mode: 'kraft',
    registries: 0,
    topics: topics.map((name) => ({ name, partitions: 1, assignments: [[2, 1, 3]] })),
  })

const write = (simulation: Simulation, topic: string, bytes = 10) =>
  simulation.write.kafka.append({ topic, partition: 0 }, [{ key: null, value: Buffer.alloc(bytes) }], NO_ABORT)

const setOnTopic = ({ state }: Simulation, topic: string, key: string, value: string) =>
  state.topics.get(topic)?.configs.set(key, value)

const setOnBroker = ({ state }: Simulation, key: string, value: string, broker = '2') =>
  state.getBrokerConfigs(broker)?.set(key, value)

const log = ({ state }: Simulation, ...lines: readonly string[]) =>
  appendLog(state, getSimNode(state, state.broker(2)?.name ?? ''), lines)

/** Returns the verdict with its reason, or the notes of a healthy cluster. */
const judge = async (simulation: Simulation): Promise<string> => {
  const { diagnosis, clients } = await readDiagnosisView(simulation)
  expect(clients.findings.some(needsRepair)).toBe(diagnosis.verdict !== 'healthy')
  const texts = diagnosis.verdict === 'healthy' ? clients.findings.map(({ text }) => text) : [diagnosis.because]
  return [diagnosis.verdict, ...texts].join(': ')
}

it.each([
  ['transaction.max.timeout.ms', '900000', /^healthy$/],
  ['default.replication.factor', '3', /^healthy$/],
  ['connections.max.idle.ms', '-1', /^healthy$/],
  ['socket.request.max.bytes', '500000', /^healthy: socket.request.max.bytes is 500000/],
  ['socket.request.max.bytes', '1000', /^at-risk: socket.request.max.bytes is 1000 on broker 2/],
  ['message.max.bytes', '300', /^at-risk: message.max.bytes is 300 on broker 2/],
  ['default.replication.factor', '4', /^at-risk: .* no topic can be created/],
  ['transaction.max.timeout.ms', '900', /^at-risk: .* cannot begin a transaction/],
  ['group.min.session.timeout.ms', '60000', /^at-risk: .* cannot join a group/],
])('judges %s=%s on a broker of an idle cluster', async (key, value, result) => {
  const simulation = openCluster()
  setOnBroker(simulation, key, value)
  expect(await judge(simulation)).toMatch(result)
})

it('only notes the limits under which groups and transactions work', async () => {
  const simulation = openCluster()
  setOnBroker(simulation, 'transaction.max.timeout.ms', '30000')
  setOnBroker(simulation, 'group.max.session.timeout.ms', '30000')
  await simulation.clock.sleep(minutes(2))
  await write(simulation, '__transaction_state')
  expect(await judge(simulation)).toMatch(/^at-risk: group.max/)
  simulation.state.groups.set('billing', { protocolType: 'consumer', offsets: new Map(), state: 'Stable', topics: [] })
  expect(await judge(simulation)).toMatch(/^healthy: group.max.*: transaction.max/)
  // The clients of broker 2 say nothing about another value on broker 1.
  setOnBroker(simulation, 'transaction.max.timeout.ms', '900', '1')
  expect(await judge(simulation)).toMatch(/^at-risk: transaction.max.timeout.ms is 900 on broker 1/)
})

it('only notes a limit of transactions if no client has ever tried one', async () => {
  const simulation = openCluster(['orders'])
  setOnBroker(simulation, 'transaction.max.timeout.ms', '900')
  expect(await judge(simulation)).toMatch(/^healthy: transaction.max/)
})

it('fails a cluster that cannot create its offsets topic', async () => {
  const simulation = openCluster(['orders'])
  simulation.state.getBrokerConfigs('')?.set('offsets.topic.replication.factor', '5')
  expect(await judge(simulation)).toMatch(/^at-risk: Kafka cannot create __consumer_offsets/)
})

it.each([
  ['orders', 'max.message.bytes', '500', 100, 'healthy'],
  ['orders', 'max.message.bytes', '5000', 6000, 'at-risk'],
  ['orders', 'segment.bytes', '1024', 2000, 'at-risk'],
  ['orders', 'max.message.bytes', '5000', null, 'healthy'],
  ['orders', 'max.message.bytes', '512', null, 'healthy'],
  ['orders', 'max.message.bytes', '100', null, 'at-risk'],
  ['orders', 'max.message.bytes', '0', 100, 'healthy'],
  ['__transaction_state', 'max.message.bytes', '200', 10, 'at-risk'],
])('judges %s with %s=%s and a last record of %s bytes as %s', async (topic, key, value, bytes, verdict) => {
  const simulation = openCluster()
  if (bytes !== null) await write(simulation, topic, bytes)
  setOnTopic(simulation, topic, key, value)
  expect(await judge(simulation)).toContain(`${verdict}: ${key} is ${value} for ${topic}`)
})

it("names the broker's setting that a topic has inherited, and shows a second setting beside the verdict", async () => {
  const simulation = openCluster()
  setOnTopic(simulation, 'orders', 'segment.bytes', '500')
  setOnBroker(simulation, 'log.segment.bytes', '500')
  setOnBroker(simulation, 'default.replication.factor', '4')
  const screen = (await formatScreen(await readDiagnosisView(simulation))).join(' ').replace(/ +/g, ' ')
  expect(screen).toMatch(/at-risk log.segment.bytes is 500 on broker 2.*By hand: .*correct log.segment.bytes/)
  expect(screen).toContain('Clients: default.replication.factor is 4')
})

it.each([
  ['cleanup.policy', 'compact', 'delete', 'InvalidRecordException: Compacted topic cannot accept message without key'],
  ['message.timestamp.before.max.ms', '1000', '9223372036854775807', 'errors.InvalidTimestampException: One or more'],
])('fails %s=%s only while a broker refuses all records', async (key, value, corrected, exception) => {
  const simulation = openCluster()
  setOnTopic(simulation, 'orders', key, value)
  const error = 'ERROR [ReplicaManager broker=2] Error processing append operation on partition xuz9bRWi:orders-0 (x.Y)'
  log(simulation, error, `org.apache.kafka.common.${exception}`)
  expect(await judge(simulation)).toBe('healthy')

  log(simulation, error, `org.apache.kafka.common.${exception}`)
  expect(await judge(simulation)).toMatch(`at-risk: broker 2 keeps refusing records`)
  setOnTopic(simulation, 'orders', key, corrected)
  expect(await judge(simulation)).toBe('healthy')

  setOnTopic(simulation, 'orders', key, value)
  await simulation.clock.sleep(seconds(2))
  await write(simulation, 'orders')
  expect(await judge(simulation)).toMatch(new RegExp(`^healthy: .* ${key} is ${value} for orders. Other records`))
})

const NO_KEY = 'InvalidRecordException: Compacted topic cannot accept message without key'

const logRefusals = (simulation: Simulation, exception: string) => {
  const error = 'ERROR [ReplicaManager broker=2] Error processing append operation on partition orders-0 (x.Y)'
  log(simulation, error, `org.apache.kafka.common.${exception}`, error, `org.apache.kafka.common.${exception}`)
}

const readAdvice = async (simulation: Simulation) => {
  const [finding] = (await readDiagnosisView(simulation)).clients.findings
  return [finding?.advice, finding?.command]
}

it.each([
  ['cleanup.policy', 'log.cleanup.policy', 'compact', NO_KEY, /^The producer is wrong.*Leave the compaction on/],
  [
    'message.timestamp.before.max.ms',
    'log.message.timestamp.before.max.ms',
    '1000',
    'errors.InvalidTimestampException: One or more',
    /^Correct the timestamps of the producer/,
  ],
])(
  'blames the producer for records that %s refuses, and prints no command',
  async (key, ofBroker, value, error, text) => {
    const simulation = openCluster()
    setOnTopic(simulation, 'orders', key, value)
    logRefusals(simulation, error)
    expect(await readAdvice(simulation)).toEqual([expect.stringMatching(text), null])
    setOnBroker(simulation, ofBroker, value, '')
    expect(await readAdvice(simulation)).toEqual([expect.stringMatching(text), null])
  },
)

it.each([
  ['all are larger', { 1: '1048588', 2: '1048588', 3: '20000' }, true],
  ['one is smaller', { 1: '1048588', 2: '1048588', 3: '2000' }, false],
  ['one is unread', { 1: '1048588', 2: '1048588' }, false],
])("removes a topic's limit only for larger ones of its brokers: %s", async (_, defaults, isRemoved) => {
  const simulation = openCluster()
  setOnTopic(simulation, 'orders', 'max.message.bytes', '5000')
  for (const [broker, bytes] of Object.entries(defaults)) setOnBroker(simulation, 'message.max.bytes', bytes, broker)
  expect(await readAdvice(simulation)).toEqual(
    isRemoved
      ? [
          expect.stringContaining('the value of the brokers, 20000:'),
          expect.stringContaining('--entity-name orders --delete-config max.message.bytes'),
        ]
      : ['Unless that is intended, raise max.message.bytes of orders.', null],
  )
})

it('prints no command that would remove the write block of a failover', async () => {
  const simulation = openCluster()
  setOnBroker(simulation, 'message.max.bytes', '1048588', '')
  setOnTopic(simulation, 'orders', 'max.message.bytes', '0')
  expect(await readAdvice(simulation)).toEqual([expect.stringMatching(/^If a failover .* leave the limit/), null])
})

it.each([
  [1_000_000, expect.stringContaining('--entity-type users --entity-default --delete-config consumer_byte_rate')],
  [1, null],
])('removes a tiny default quota only if no lower one would apply: a client has %i', async (rate, command) => {
  const simulation = openCluster()
  const quotas = [
    { entity: [{ type: 'user', name: null }], values: { consumer_byte_rate: 1000 } },
    { entity: [{ type: 'client-id', name: 'shop' }], values: { consumer_byte_rate: rate } },
  ]
  await simulation.write.restore.alterQuotas(quotas, NO_ABORT)
  expect(await readAdvice(simulation)).toEqual([expect.stringContaining('raise the quota'), command])
})

it('names the default of the one broker that refuses records', async () => {
  const simulation = openCluster()
  setOnBroker(simulation, 'log.cleanup.policy', 'delete', '')
  setOnBroker(simulation, 'log.cleanup.policy', 'compact')
  logRefusals(simulation, NO_KEY)
  expect(await judge(simulation)).toMatch(/^at-risk: .* in orders: log.cleanup.policy is compact on broker 2\./)
})

it.each([
  [3, 'at-risk'],
  [1000, 'healthy'],
])('judges refused connections beyond a limit of %i as %s', async (limit, verdict) => {
  const simulation = openCluster()
  const line = `INFO Rejected connection from /10.0.0.7, address already has the configured maximum of ${limit} connections.`
  log(simulation, line, line)
  expect(await judge(simulation)).toBe(
    `${verdict}: broker 2 keeps refusing connections from 10.0.0.7: max.connections.per.ip allows ${limit}`,
  )
})

it.each([
  ['an address outside an allow list', '2', '10.0.0.8:1000', 2, 'healthy'],
  ['a banned address', '1000', '10.0.0.7:0', 0, 'healthy'],
  ['an address with a tiny limit of its own', '1000', '10.0.0.7:2', 2, 'at-risk'],
])('judges refused connections from %s', async (_, others, overrides, limit, verdict) => {
  const simulation = openCluster()
  setOnBroker(simulation, 'max.connections.per.ip', others)
  setOnBroker(simulation, 'max.connections.per.ip.overrides', overrides)
  const line = `INFO Rejected connection from /10.0.0.7, address already has the configured maximum of ${limit} connections.`
  log(simulation, line, line)
  expect(await judge(simulation)).toMatch(`${verdict}: broker 2 keeps refusing connections`)
})

it.each([
  ['group.max.session.timeout.ms', '30000', 'tight-limit'],
  ['max.connections', '2', 'refusing-setting'],
])('judges %s=%s as a %s while the groups are unread', async (key, value, kind) => {
  const { survey } = await readDiagnosisView(openCluster())
  const limits = { ...UNREAD_LIMITS, brokerSettings: [{ broker: 2, key, value }] }
  const groups = unknown<never>('ListGroups has failed', 'test')
  expect(judgeLimits({ survey, limits, groups, commands: { kafka: () => '' } })).toMatchObject([{ kind }])
})

it('only notes a default replication factor beyond the brokers that a managed service shows', async () => {
  const { survey } = await readDiagnosisView(openCluster())
  const limits = { ...UNREAD_LIMITS, brokerSettings: [{ broker: 2, key: 'default.replication.factor', value: '4' }] }
  const managed = { ...survey, capabilities: known({ isService: true, selfRun: false, lacking: {} }, 'test') }
  const groups = unknown<never>('not asked', 'test')
  const findings = judgeLimits({ survey: managed, limits, groups, commands: { kafka: () => '' } })
  expect(findings).toMatchObject([{ kind: 'tight-limit' }])
})

it.each([
  [{ default: 1_000_000, leaky: 1 }, /^healthy$/],
  [{ default: 1, shop: 1_000_000 }, /^healthy: the quota/],
  [{ default: 1 }, /^at-risk: the quota consumer_byte_rate of user <default> is 1,/],
])('judges the quotas %j', async (rates, result) => {
  const simulation = openCluster()
  const quotas = Object.entries(rates).map(([name, rate]) => ({
    entity: [{ type: 'user', name: name === 'default' ? null : name }],
    values: { consumer_byte_rate: rate },
  }))
  await simulation.write.restore.alterQuotas(quotas, NO_ABORT)
  expect(await judge(simulation)).toMatch(result)
})
