// Mirrors that are not the lab's, and mirrors that do not do what their settings say.
import { expect, it } from 'vitest'
import { createGrantApprover } from '../../../src/engine/approval.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { known, unknown } from '../../../src/model/known.ts'
import { minutes, seconds } from '../../../src/units.ts'
import { failBack, failOver, openPair, RECOVERED } from '../failover-setup.ts'
import type { SimPair } from '../pair.ts'
import { appendRecord, REPLAY_FILTER, readLog } from '../pair-mirror.ts'

const NO_HEARTBEATS = { 'emit.heartbeats.enabled': 'false' }
const before = (step: string, change: () => unknown) => ({
  onEvent: (event: RunEvent) => event.type === 'step.started' && event.step === step && change(),
})
const commit = ({ a }: SimPair, group: string, topic: string, offset: bigint) => {
  const found = a.groups.get(group) ?? { state: 'Empty', protocolType: 'consumer', offsets: new Map() }
  a.groups.set(group, found)
  found.offsets.set(`${topic}-0`, { topic, partition: 0, offset, leaderEpoch: -1, metadata: '' })
}
const dropRecord = (pair: SimPair) => {
  pair.forward.drops = 'dropped'
  for (const value of ['dropped', 'copied']) appendRecord(pair.a, 'orders', 0, 'key', value)
}

it('refuses a failover, before it blocks writes, if the mirror dropped a record that a consumer group has not read yet', async () => {
  const pair = await openPair()
  dropRecord(pair)
  expect((await pair.run('failover-planned')).why).toMatch(/drained refuses.*orders-0: \d+ records? from offset/)
  expect(pair.canWrite('a')).toBe(true)
  pair.consume('audit')
  expect(await pair.run('failover-planned')).toMatchObject({ ...RECOVERED, rpoRecords: 0 })
})

it('a planned failover stops if the mirror drops a record after kdr first compared the logs, and counts that record as lost if it is forced', async () => {
  const pair = await openPair()
  const { why } = await pair.run(
    'failover-planned',
    before('fence-source', () => dropRecord(pair)),
  )
  expect([why, pair.canWrite('b')]).toEqual([expect.stringContaining('orders-0: 1 record from'), false])
  const approver = createGrantApprover(
    { allow: ['change', 'stop', 'lose-data'], confirm: 'shop', acceptLoss: ['orders-0'] },
    'shop',
  )
  const forced = await pair.resume('failover-planned', { force: ['drained'], overrides: { approver } })
  expect(forced, forced?.why).toMatchObject({ exit: 'breached', rpoRecords: 1 })
})

it.each([
  ['ignores the start offsets that kdr has set', { setOffsets: () => {} }, /east has got more records than west had/],
  ['copies nothing', { isFrozen: true }, /no progress for 4 min: east lacks new records/],
])('stops a reverse mirror that %s', async (_, fault, why) => {
  const pair = await openPair({ mirror: 'connect' })
  Object.assign(pair.reverse, fault)
  const result = await pair.run(
    'failover-planned',
    before('verify-move', () => pair.produce('b')),
  )
  expect([result.why, result.outcome, pair.reverse.state]).toEqual([expect.stringMatching(why), 'failed', 'STOPPED'])
})

it('sets no start offsets for the reverse mirror while the process of the paused forward mirror is still running', async () => {
  const { pair } = await failOver({ mirror: 'manual' })
  Object.assign(pair.forward.service ?? {}, { ready: true, replicas: 1 })
  await pair.returnPrimary()
  expect((await pair.run('failback')).why).toContain('group a-mm2 has members on west')
  expect([pair.canWrite('b'), readLog(pair.a, 'mm2-offsets.b.internal')]).toEqual([true, []])
})

it('refuses to treat the primary as lost while its records still arrive through a mirror without heartbeats', async () => {
  const pair = await openPair({ mirror: 'connect', forward: NO_HEARTBEATS })
  pair.a.hooks.hangs = () => true
  expect((await pair.run('failover', { unfenced: true })).why).toContain('still copies orders, prices from east')
  pair.isCutOff = true
  expect(await pair.run('failover', { unfenced: true })).toMatchObject(RECOVERED)
})

it('kdr fails back without loss or duplicates if the mirror keeps its offset syncs on the target cluster and a message size limit blocks the writes', async () => {
  const forward = {
    ...NO_HEARTBEATS,
    'offset-syncs.topic.location': 'target',
    'config.properties.exclude': 'max.message.bytes',
  }
  const { pair } = await failOver({ writeBlock: { kind: 'size' }, forward, reverse: { ...forward, ...REPLAY_FILTER } })
  await failBack(pair)
  expect(await pair.audit()).toMatchObject({ lost: [], duplicated: 0 })
})

it("translates a group's offset in a mirrored topic back to the original topic if both mirror directions run", async () => {
  const pair = await openPair({ mirror: 'connect', policy: 'default' })
  pair.reverse.setState('RUNNING')
  for (let at = 0; at < 20; at += 1)
    for (const side of [pair.a, pair.b]) appendRecord(side, 'events', 0, 'key', `${at}`)
  await pair.wait(seconds(2))
  commit(pair, 'both', 'events', 20n)
  commit(pair, 'both', 'b.events', 15n)
  commit(pair, 'local', 'events', 20n)
  const { report } = await pair.run('failover-planned')
  expect(pair.b.groups.get('both')?.offsets.get('events-0')?.offset).toBe(15n)
  expect(Object.fromEntries(report?.groups.map(({ name, reread }) => [name, reread]) ?? [])).toMatchObject({
    both: 0,
    local: 20,
  })
})

it.each([
  ['failover', true],
  ['failover-planned', false],
] as const)(
  'the report names the Kafka Streams applications, and the topics that MirrorMaker has renamed, after a %s',
  async (kind, isInexact) => {
    const pair = await openPair()
    for (const topic of ['billing-sums-changelog', 'device-heartbeats']) appendRecord(pair.a, topic, 0, 'key', 'value')
    await pair.wait(seconds(2))
    if (kind === 'failover') await pair.losePrimary()
    const { report, verdict } = await pair.run(kind)
    expect(report?.open.join()).toMatch(/read both a.device-heartbeats and device-heartbeats.*state.dir/)
    expect(JSON.stringify(verdict.coverage).includes('application-reset --application-id billing')).toBe(isInexact)
  },
)

it('prints a reset command with a placeholder for a Kafka Streams application whose group it does not know', async () => {
  const pair = await openPair()
  appendRecord(pair.a, 'unseen-sums-changelog', 0, 'key', 'value')
  await pair.wait(seconds(2))
  await pair.losePrimary()
  const { verdict } = await pair.run('failover')
  expect(JSON.stringify(verdict.coverage)).toMatch(/of unseen-sums-changelog.*-id ID .*with its application.id as ID/)
})

it.each([
  [
    'stays behind the high watermark',
    known(1n, 'ListOffsets'),
    'consumers are stuck: a transaction is open in orders-0',
  ],
  ['cannot be read', unknown<bigint>('denied', 'ListOffsets'), 'kdr cannot read orders-0: denied'],
])(
  'a planned failover is not reported as verified while a last stable offset on the standby %s',
  async (_, offset, text) => {
    const pair = await openPair()
    const { kafka } = pair.sims.b.ports
    const { offsets: read } = kafka
    const offsets: typeof read = async (query, ...rest) =>
      (await read(query, ...rest)).map((row) =>
        query.kind === 'last-stable' && row.topic === 'orders' ? { ...row, offset } : row,
      )
    const hang = () => [Object.assign(kafka, { offsets }), Object.assign(pair, { isProducing: false })]
    const { exit, why } = await pair.run('failover-planned', before('verify-stable-offsets', hang))
    expect([exit === 'ok', why]).toEqual([false, expect.stringContaining(text)])
  },
)

it('advises a diagnosis of the old primary if a transaction there never ends, and resumes the failback afterwards', async () => {
  const pair = await openPair()
  await pair.losePrimary()
  await pair.run('failover')
  await pair.returnPrimary()
  pair.isProducing = false
  const { kafka } = pair.sims.a.ports
  const { offsets: read } = kafka
  const offsets: typeof read = async (query, ...rest) =>
    (await read(query, ...rest)).map((row) =>
      query.kind === 'last-stable' && row.topic === 'orders' ? { ...row, offset: known(1n, 'ListOffsets') } : row,
    )
  const hang = () => Object.assign(kafka, { offsets })

  const stopped = await pair.run('failback', before('find-stranded', hang))
  expect(stopped).toMatchObject({
    exit: 'unknown',
    why: 'a transaction is open in orders-0',
    hint: 'kdr diagnose --cluster east, then kdr failback shop',
  })

  Object.assign(kafka, { offsets: read })
  expect(await pair.resume('failback')).toMatchObject(RECOVERED)
})

it('does not wait in a failback for a transaction that is proven to hang on the old primary', async () => {
  const pair = await openPair()
  await pair.losePrimary()
  await pair.run('failover')
  await pair.returnPrimary()
  pair.isProducing = false
  const { clock, kafka } = pair.sims.a.ports
  // Kafka 4.3 can complete a transaction without writing its markers (KAFKA-20734).
  const completed = { transactionalId: 'pay', producerId: 4711n, state: 'CompleteCommit' }
  Object.assign(kafka, { transactions: async () => [completed] })
  let began = 0
  const hang = () => {
    began = clock.now()
    const producer = { producerId: 4711n, producerEpoch: 0, lastTimestamp: began, openSince: 1n }
    pair.a.hanging.set(pair.a.partition('orders', 0)!, producer)
  }

  expect(await pair.run('failback', before('find-stranded', hang))).toMatchObject({
    exit: 'unknown',
    why: 'a transaction is open in orders-0',
    hint: 'kdr diagnose --cluster east, then kdr failback shop',
  })
  expect(clock.now() - began).toBeLessThan(minutes(2))

  pair.a.hanging.clear()
  expect(await pair.run('failback')).toMatchObject(RECOVERED)
})

it('refuses to block writes by a message size limit if a producer has used transactions', async () => {
  const pair = await openPair({
    writeBlock: { kind: 'size' },
    forward: { 'config.properties.exclude': 'max.message.bytes' },
  })
  appendRecord(pair.a, '__transaction_state', 0, 'shop', 'state')
  const producers = known([{ openSince: null, coordinatorEpoch: 0 }], 'DescribeProducers')
  Object.assign(pair.sims.a.ports.kafka, { producers: async () => [{ topic: 'orders', partition: 0, producers }] })
  const { exit, why } = await pair.run('failover-planned')
  expect([exit, why]).toEqual(['refused', expect.stringContaining('transactions in orders hanging')])
})

it("a planned failover refuses before it blocks writes if the standby lacks a partition's last record, even if every group has read that record", async () => {
  const pair = await openPair()
  pair.isProducing = false
  pair.forward.drops = 'dropped'
  appendRecord(pair.a, 'orders', 0, 'key', 'dropped')
  for (const group of ['billing', 'audit'] as const) pair.consume(group)
  expect((await pair.run('failover-planned')).why).toContain('orders-0: 1 record from')
  expect(pair.canWrite('a')).toBe(true)
})

it('detects records that a mirror has duplicated while kdr was killed', async () => {
  const pair = await openPair({ mirror: 'connect' })
  const { reverse } = pair
  const start = (state: typeof reverse.state) => Object.assign(reverse, { state }).state === 'RUNNING' && pair.kill()
  Object.assign(reverse, { setOffsets: () => {}, setState: start })
  await pair.run('failover-planned').catch(() => {})
  reverse.tick(() => {})
  expect((await pair.resume('failover-planned'))?.why).toContain('east has got more records')
  expect(reverse.state).toBe('STOPPED')
})

it('does not treat identical records with LogAppendTime as proof that the mirror has caught up, and exits 9 because the loss is unknown', async () => {
  const pair = await openPair()
  const write = (count: number) => {
    for (let at = 0; at < count; at += 1) appendRecord(pair.a, 'switches', 0, 'key', `${at % 2}`)
  }
  pair.isProducing = false
  write(100)
  await pair.wait(seconds(21))
  for (const { topics } of [pair.a, pair.b])
    topics.get('switches')?.configs.set('message.timestamp.type', 'LogAppendTime')
  pair.forward.isFrozen = true
  write(20)
  const { why } = await pair.run('failover-planned')
  expect(why).toContain('switches-0: the mirror has confirmed offset 99, but the last record is at 119')
  expect(pair.canWrite('b')).toBe(false)
  pair.forward.isFrozen = false
  const resumed = await pair.resume('failover-planned')
  expect(resumed, resumed?.why).toMatchObject({
    outcome: 'unverified',
    exit: 'breached',
    rpoRecords: null,
    verdict: { loss: { kind: 'unknown', why: expect.stringContaining('not checked: records with equal key') } },
  })
  expect([pair.canWrite('a'), pair.canWrite('b')]).toEqual([false, true])
  expect(readLog(pair.b, 'switches')).toHaveLength(120)
})
