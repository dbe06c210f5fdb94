// Which settings fail a cluster whose brokers are up, and which are only noticed.
import { expect, it } from 'vitest'
import { getSimNode } from '../../../src/adapters/simulated/cluster.ts'
import { appendLog } from '../../../src/adapters/simulated/lifecycle.ts'
import { needsRepair } from '../../../src/judgement/diagnosis/client-findings.ts'
import { judgeLimits } from '../../../src/judgement/diagnosis/tight-limits.ts'
import { spellCommands } from '../../../src/model/advice.ts'
import { UNREAD_LIMITS } from '../../../src/model/client-view.ts'
import { PAIR_RECORD_TOPIC } from '../../../src/model/pair/pair.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { formatScreen, readDiagnosisView } from '../diagnose-screen.ts'
import { openPair, RECOVERED } from '../failover-setup.ts'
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

/** Returns the verdict with its reason, or the notices of a healthy cluster. */
const judge = async (simulation: Simulation): Promise<string> => {
  const { diagnosis, clients } = await readDiagnosisView(simulation)
  expect(clients.findings.some(needsRepair)).toBe(diagnosis.verdict !== 'healthy')
  const texts = diagnosis.verdict === 'healthy' ? clients.noticed.map(({ text }) => text) : [diagnosis.because]
  return [diagnosis.verdict, ...texts].join(': ')
}

it.each([
  ['transaction.max.timeout.ms', '900000', /^healthy$/],
  ['default.replication.factor', '3', /^healthy$/],
  ['connections.max.idle.ms', '-1', /^healthy$/],
  ['socket.request.max.bytes', '500000', /^healthy: socket.request.max.bytes is 500000/],
  ['socket.request.max.bytes', '1000', /^healthy: socket.request.max.bytes is 1000 on broker 2/],
  ['message.max.bytes', '300', /^healthy: message.max.bytes is 300 on broker 2/],
  ['message.max.bytes', '60', /^at-risk: message.max.bytes is 60 on broker 2/],
  ['offset.metadata.max.bytes', '-1', /^at-risk: .* every commit is refused/],
  ['default.replication.factor', '4', /^healthy: .* no topic can be created/],
  ['transaction.max.timeout.ms', '30000', /^healthy: .* cannot begin a transaction/],
  ['group.min.session.timeout.ms', '60000', /^healthy: .* cannot join a group/],
])('judges %s=%s on a broker of an idle cluster', async (key, value, result) => {
  const simulation = openCluster()
  setOnBroker(simulation, key, value)
  expect(await judge(simulation)).toMatch(result)
})

it.each([
  ['2', /with kafka-configs \(--entity-type brokers --entity-name 2\).* a restart does not help/],
  ['', /with kafka-configs \(--entity-type brokers --entity-default\).* a restart does not help/],
])('advises no restart for a limit that was set at run time for the broker "%s"', async (entity, advice) => {
  const simulation = openCluster()
  setOnBroker(simulation, 'message.max.bytes', '1000', entity)
  expect(await judge(simulation)).toMatch(/^healthy: message.max.bytes is 1000 on .* \(set at run time\)/)
  expect(await readAdvice(simulation)).toEqual([expect.stringMatching(advice), null])
})

it('advises a restart for a limit from the file of a broker', async () => {
  const { survey } = await readDiagnosisView(openCluster())
  const brokerSettings = [{ broker: 2, key: 'message.max.bytes', value: '1000', source: 'file' }] as const
  const [finding] = judgeLimits({ survey, limits: { ...UNREAD_LIMITS, brokerSettings }, commands: { kafka: () => '' } })
  expect(spellCommands(finding?.advice)).toMatch(/in its file, and restart it: kdr recover single-broker --broker 2$/)
})

it('fails a cluster that cannot create its offsets topic', async () => {
  const simulation = openCluster(['orders'])
  simulation.state.getBrokerConfigs('')?.set('offsets.topic.replication.factor', '5')
  expect(await judge(simulation)).toMatch(/^at-risk: Kafka cannot create __consumer_offsets/)
})

it.each([
  ['orders', 'max.message.bytes', '5000', 'healthy'],
  ['orders', 'segment.bytes', '1024', 'healthy'],
  ['orders', 'max.message.bytes', '68', 'healthy'],
  ['orders', 'max.message.bytes', '67', 'at-risk'],
  ['orders', 'max.message.bytes', '0', 'at-risk'],
  ['__transaction_state', 'max.message.bytes', '50', 'at-risk'],
])('judges %s with %s=%s as %s', async (topic, key, value, verdict) => {
  const simulation = openCluster()
  setOnTopic(simulation, topic, key, value)
  expect(await judge(simulation)).toContain(`${verdict}: ${key} is ${value} for ${topic}`)
})

it("names the broker's setting that a topic has inherited, and shows a second setting beside the verdict", async () => {
  const simulation = openCluster()
  setOnTopic(simulation, 'orders', 'segment.bytes', '50')
  setOnBroker(simulation, 'log.segment.bytes', '50')
  setOnBroker(simulation, 'default.replication.factor', '4')
  const screen = (await formatScreen(await readDiagnosisView(simulation))).join(' ').replace(/ +/g, ' ')
  expect(screen).toMatch(/at-risk log.segment.bytes is 50 on broker 2.*By hand: .*raise log.segment.bytes/)
  expect(screen).toContain('Noticed: default.replication.factor is 4')
})

it.each([
  ['cleanup.policy', 'compact', 'delete', 'InvalidRecordException: Compacted topic cannot accept message without key'],
  ['message.timestamp.before.max.ms', '1000', '9223372036854775807', 'errors.InvalidTimestampException: One or more'],
])('notices %s=%s only while a broker refuses records', async (key, value, corrected, exception) => {
  const simulation = openCluster()
  setOnTopic(simulation, 'orders', key, value)
  const error = 'ERROR [ReplicaManager broker=2] Error processing append operation on partition xuz9bRWi:orders-0 (x.Y)'
  log(simulation, error, `org.apache.kafka.common.${exception}`)
  expect(await judge(simulation)).toBe('healthy')

  log(simulation, error, `org.apache.kafka.common.${exception}`)
  expect(await judge(simulation)).toMatch(/^healthy: broker 2 keeps refusing records.* no newer record there$/)
  setOnTopic(simulation, 'orders', key, corrected)
  expect(await judge(simulation)).toBe('healthy')

  setOnTopic(simulation, 'orders', key, value)
  await simulation.clock.sleep(seconds(2))
  await write(simulation, 'orders')
  expect(await judge(simulation)).toMatch(new RegExp(`^healthy: .* ${key} is ${value} for orders$`))
})

const NO_KEY = 'InvalidRecordException: Compacted topic cannot accept message without key'

const logRefusals = (simulation: Simulation, exception: string) => {
  const error = 'ERROR [ReplicaManager broker=2] Error processing append operation on partition orders-0 (x.Y)'
  log(simulation, error, `org.apache.kafka.common.${exception}`, error, `org.apache.kafka.common.${exception}`)
}

it('fails an index without room only while no record gets through', async () => {
  const simulation = openCluster()
  setOnTopic(simulation, 'orders', 'segment.index.bytes', '4')
  logRefusals(simulation, 'IllegalArgumentException: Invalid max index size: 4')
  expect(await judge(simulation)).toMatch(/^at-risk: broker 2 keeps refusing .* segment.index.bytes is 4/)
  await simulation.clock.sleep(seconds(2))
  await write(simulation, 'orders')
  expect(await judge(simulation)).toMatch(/^healthy: broker 2 keeps refusing/)
})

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

it('prints no command for a limit of 0, because a failover may have set it', async () => {
  const simulation = openCluster()
  setOnBroker(simulation, 'message.max.bytes', '1048588', '')
  setOnTopic(simulation, 'orders', 'max.message.bytes', '0')
  expect(await readAdvice(simulation)).toEqual([expect.stringContaining('unless a failover has closed'), null])
})

it.each([
  ['the idle side of a pair', [PAIR_RECORD_TOPIC], false, false, 'tight-limit'],
  ['the active side of a pair', [PAIR_RECORD_TOPIC], true, true, 'refusing-setting'],
  ['a side that has no record of its pair', [], false, true, 'tight-limit'],
  ['a cluster without a pair', [], false, false, 'refusing-setting'],
])('judges a limit of 0 on %s', async (_, topics, isActiveSide, blocksBySize, kind) => {
  const simulation = openCluster([...TOPICS, ...topics])
  setOnTopic(simulation, 'orders', 'max.message.bytes', '0')
  const { survey } = await readDiagnosisView(simulation)
  const facts = { survey, limits: { ...UNREAD_LIMITS, isActiveSide }, blocksBySize, commands: { kafka: () => '' } }
  expect(judgeLimits(facts)).toMatchObject([{ kind, command: null }])
})

it('reads from the record of a pair on which side a limit of 0 can be the write block', async () => {
  const pair = await openPair()
  expect(await pair.run('failover-planned')).toMatchObject(RECOVERED)
  for (const side of Object.values(pair.sims)) setOnTopic(side, 'orders', 'max.message.bytes', '0')
  expect(await judge(pair.sims.a)).toMatch(/^healthy: max.message.bytes is 0 for orders/)
  expect(await judge(pair.sims.b)).toMatch(/^at-risk: max.message.bytes is 0 for orders/)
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
  expect(await judge(simulation)).toMatch(/^healthy: .* in orders: log.cleanup.policy is compact on broker 2 /)
})

it.each([
  ['max.connections.per.ip', '3', /^healthy: .* from 10.0.0.7: max.connections.per.ip allows 3 \(set at run time\)$/],
  ['max.connections.per.ip.overrides', '10.0.0.7:3', /^healthy: .* max.connections.per.ip.overrides allows 3/],
  ['max.connections.per.ip', '1000', /^healthy$/],
])('notices refused connections while %s is %s', async (key, value, result) => {
  const simulation = openCluster()
  setOnBroker(simulation, key, value)
  const line = 'INFO Rejected connection from /10.0.0.7, address already has the configured maximum of 3 connections.'
  log(simulation, line, line)
  expect(await judge(simulation)).toMatch(result)
})

it.each([
  [
    { default: 1_000_000, leaky: 1 },
    /^healthy: quotas: consumer_byte_rate of user leaky is 1, .*<default> is 1000000$/,
  ],
  [{ default: 1, shop: 1_000_000 }, /^healthy: the quota .*: quotas: consumer_byte_rate of user shop is 1000000$/],
  [{ default: 1024 }, /^healthy: the quota consumer_byte_rate of user <default> is 1024,[^:]*$/],
])('notices the quotas %j', async (rates, result) => {
  const simulation = openCluster()
  const quotas = Object.entries(rates).map(([name, rate]) => ({
    entity: [{ type: 'user', name: name === 'default' ? null : name }],
    values: { consumer_byte_rate: rate },
  }))
  await simulation.write.restore.alterQuotas(quotas, NO_ABORT)
  expect(await judge(simulation)).toMatch(result)
})
