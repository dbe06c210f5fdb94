// The three moves on a simulated pair: what they promise, and the seven traps of MirrorMaker.
import { describe, expect, it } from 'vitest'
import { scanBackupStore } from '../../../src/backup/read/catalog.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { failBack, failOver, listLatestPrices, NO_SKIP, openPair, RECOVERED } from '../failover-setup.ts'
import { APP_ACL, SimPair } from '../pair.ts'
import { appendRecord, REPLAY_FILTER, readLog } from '../pair-mirror.ts'

// failover-kill.test.ts does the same with a service.
describe.each(['connect', 'manual'] as const)('a failover with the mirror type %s', (mirror) => {
  it('fails over and back, and has every record exactly once', async () => {
    const { pair, result } = await failOver({ mirror })
    expect([...(pair.b.security.acls?.values() ?? [])]).toEqual([APP_ACL])
    expect(pair.b.security.quotas.size).toBe(1)
    expect(pair.b.topics.get('orders')?.configs.get('min.insync.replicas')).toBe('1')
    expect(result.report?.groups.map(({ method }) => method)).toEqual(['bookmark', 'bookmark'])
    const onStandby = new Set(pair.listValues('b', 'orders'))
    const stranded = pair.acknowledged.orders.filter((value) => !onStandby.has(value))
    expect(stranded.length).toBeGreaterThan(10)
    const { report } = await failBack(pair)
    // The same number again of `prices`, whose keys all have newer values.
    expect(report?.stranded).toMatchObject({ records: stranded.length * 1.5, replayed: stranded.length, exact: true })
    expect((await scanBackupStore(pair.strandedStore, NO_ABORT)).backups).toMatchObject([
      { records: stranded.length * 1.5 },
    ])
    await pair.wait(seconds(10))
    const audit = await pair.audit()
    expect(audit).toMatchObject({ lost: [], duplicated: 0, skipped: NO_SKIP, reread: { audit: 0 } })
    const forecast = [result.report, report].map(
      (each) => each?.groups.find(({ name }) => name === 'billing')?.reread ?? 0,
    )
    expect(audit.reread.billing).toBeLessThanOrEqual((forecast[0] ?? 0) + (forecast[1] ?? 0))
    expect(pair.listValues('b', 'orders').toSorted()).toEqual(pair.listValues('a', 'orders').toSorted())
    expect(listLatestPrices(pair, 'b')).toEqual(listLatestPrices(pair, 'a'))
  })

  it('does a planned failover and a failback with no record lost or read twice, and only one writable cluster at a time', async () => {
    const pair = await openPair({ mirror })
    for (const kind of ['failover-planned', 'failback'] as const) {
      const result = await pair.run(kind)
      expect(result, result.why).toMatchObject({ ...RECOVERED, rpoRecords: 0 })
      await pair.wait(seconds(10))
    }
    expect(await pair.audit()).toEqual({
      lost: [],
      duplicated: 0,
      skipped: NO_SKIP,
      reread: { billing: 0, audit: 0 },
    })
    expect(pair.listValues('b', 'orders')).toEqual(pair.listValues('a', 'orders'))
    expect(pair.bothWritable).toEqual([])
  })
})

it("fails over under MirrorMaker's default replication policy, and refuses to fail back", async () => {
  const { pair } = await failOver({ policy: 'default' })
  const copied = pair.listValues('b', 'a.orders')
  expect(pair.listValues('b', 'orders').length).toBeGreaterThan(0)
  await pair.audit()
  expect(copied.filter((value) => !pair.seen.audit.includes(value) || !pair.seen.billing.includes(value))).toEqual([])
  await pair.returnPrimary()
  expect(await pair.run('failback')).toMatchObject({
    exit: 'refused',
    why: expect.stringContaining('only under the identity policy'),
  })
})

it('undoes a planned failover whose mirror cannot catch up', async () => {
  const pair = await openPair()
  const freeze = ({ type, ...event }: { type: string; step?: string }) =>
    Object.assign(pair.forward, {
      isFrozen: pair.forward.isFrozen || (type === 'step.started' && event.step === 'fence-source'),
    })
  pair.hasStaleProducer = true
  const stuck = await pair.run('failover-planned', { onEvent: (event) => freeze(event) && pair.produce('a') })
  expect(stuck.why).toContain('its last record is not on the other cluster')
  expect(await pair.judgeWrites('failover-planned')).toEqual({
    active: 'east',
    clusters: { east: 'fenced', west: 'fenced' },
    both: false,
  })
  pair.forward.isFrozen = false
  expect(await pair.run('failback')).toMatchObject(RECOVERED)
  expect([pair.canWrite('a'), pair.canWrite('b')]).toEqual([true, false])
  expect(await pair.audit()).toMatchObject({ lost: [], duplicated: 0, skipped: NO_SKIP })
})

describe('a failover, given the known pitfalls of MirrorMaker', () => {
  it("measures the loss by mirrored heartbeats, because the mirror's own heartbeats stay fresh when the primary is dead", async () => {
    const pair = await (await openPair({ mirror: 'connect' })).losePrimary(seconds(40))
    expect(pair.b.now - (readLog(pair.b, 'heartbeats').at(-1)?.timestamp ?? 0)).toBeLessThan(1000)
    const { rpoSeconds, gates } = await pair.run('failover')
    expect(rpoSeconds).toBeGreaterThanOrEqual(48)
    expect(gates[0]?.text.join()).toMatch(/the newest mirrored heartbeat is of .*, (4[89]|5\d)[.\d]* s ago/)
  })

  it.each(['service', 'connect'] as const)(
    'keeps a %s mirror from appending old records when the primary returns, even if the mirror is restarted',
    async (mirror) => {
      const { pair } = await failOver({ mirror })
      pair.isProducing = false
      const before = pair.listValues('b', 'prices')
      Object.assign(pair.forward.service ?? {}, { replicas: 1, ready: true })
      await pair.returnPrimary()
      expect(pair.listValues('b', 'prices')).toEqual(before)
    },
  )

  it('keeps a MirrorMaker task that outlives its connector from overwriting the offset of a rewound consumer group', async () => {
    const pair = await openPair({ mirror: 'connect' })
    pair.forward.lingers = seconds(64)
    pair.consume('audit')
    await pair.wait(seconds(6))
    for (const row of pair.a.groups.get('audit')?.offsets.values() ?? []) Object.assign(row, { offset: 5n })
    await pair.wait(seconds(6))
    expect(pair.b.groups.get('audit')?.offsets.get('orders-0')?.offset).toBeGreaterThan(30n)
    await pair.losePrimary()
    expect(await pair.run('failover')).toMatchObject(RECOVERED)
    await pair.wait(seconds(60))
    expect(pair.b.groups.get('audit')?.offsets.get('orders-0')?.offset).toBe(5n)
  })

  it('keeps a dedicated mirror from copying old records although it starts with an outdated configuration that it has stored', async () => {
    const pair = new SimPair({ reverse: { ...REPLAY_FILTER, topics: 'orders|prices' } })
    appendRecord(pair.a, 'retired', 0, 'old', 'old')
    await (await pair.warmUp()).losePrimary()
    await pair.run('failover')
    await pair.returnPrimary()
    // It has stored a configuration with one more topic, and it also starts the stored one of the forward mirror.
    const { config } = pair.reverse
    pair.reverse.config = { ...config, topics: '.*' }
    pair.reverse.storeConfig()
    pair.reverse.config = config
    await failBack(pair)
    expect(readLog(pair.a, 'retired')).toHaveLength(1)
    expect(await pair.audit()).toMatchObject({ lost: [], duplicated: 0 })
    expect(pair.listValues('b', 'orders').toSorted()).toEqual(pair.listValues('a', 'orders').toSorted())
  })

  it('starts no reverse mirror that shares its offset-syncs topic with the forward mirror', async () => {
    const pair = await openPair({ mirror: 'connect', forward: { 'offset-syncs.topic.location': 'target' } })
    expect(await pair.run('failover-planned')).toMatchObject({
      exit: 'refused',
      why: expect.stringContaining('share one topic of offset syncs'),
    })
    pair.reverse.config['offset-syncs.topic.location'] = 'target'
    expect(await pair.run('failover-planned')).toMatchObject(RECOVERED)
  })

  it('never runs both mirror directions together, so that no record loops', async () => {
    const { pair } = await failOver({ mirror: 'connect' })
    await pair.returnPrimary()
    const restartForward = ({ type, ...event }: { type: string; step?: string }) =>
      type === 'step.settled' && event.step === 'seed-mirror' && pair.forward.setState('RUNNING')
    pair.forward.isFrozen = true
    expect(await pair.run('failback', { onEvent: restartForward })).toMatchObject({
      exit: 'stopped',
      why: expect.stringContaining('no-loop refuses'),
    })
    expect(pair.reverse.state).toBe('STOPPED')
    const thaw = ({ type }: { type: string }) =>
      Object.assign(pair.forward, {
        isFrozen: pair.forward.isFrozen && type !== 'run.finished' && pair.forward.state === 'RUNNING',
      })
    expect(await pair.resume('failback', { onEvent: thaw })).toMatchObject(RECOVERED)
    expect(await pair.audit()).toMatchObject({ lost: [], duplicated: 0 })
    const idle = pair.listValues('a', 'orders').length
    await pair.wait(seconds(30))
    expect(pair.listValues('a', 'orders')).toHaveLength(idle)
  })

  it('stops a failback while a consumer group has not read the records replayed from the old primary, and finishes it with --force', async () => {
    const { pair } = await failOver()
    pair.consume('audit')
    await pair.returnPrimary()
    const refused = await pair.run('failback')
    expect(refused).toMatchObject({ exit: 'stopped', why: expect.stringMatching(/replay-read refuses.*\[audit\]/) })
    expect(pair.canWrite('b')).toBe(true)
    expect(readLog(pair.a, 'mm2-offsets.b.internal').map(({ key }) => String(key))).toContain(
      '["MirrorSourceConnector",{"cluster":"b","partition":1,"topic":"orders"}]',
    )
    expect(await pair.resume('failback', { force: ['replay-read'] })).toMatchObject(RECOVERED)
    expect(await pair.audit()).toMatchObject({ lost: [], duplicated: 0, skipped: NO_SKIP })
  })
})

it("neither waits for nor counts the metrics that each cluster's brokers keep writing", async () => {
  const pair = await openPair({ mirror: 'connect' })
  const report = (): void => {
    for (const cluster of [pair.a, pair.b]) appendRecord(cluster, 'strimzi.cruisecontrol.metrics', 0, null, 'load')
    pair.time.after(seconds(1), report)
  }
  report()
  await pair.wait(seconds(10))
  for (const kind of ['failover-planned', 'failback'] as const) {
    const result = await pair.run(kind)
    expect(result, result.why).toMatchObject({ ...RECOVERED, rpoRecords: 0 })
    await pair.wait(seconds(10))
  }
  expect(await pair.audit()).toMatchObject({ lost: [], duplicated: 0, skipped: NO_SKIP })
})
