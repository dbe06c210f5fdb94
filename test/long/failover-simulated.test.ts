// The rarer ways of the three moves, on a simulated pair: other fences, no replay, a primary that has lost records.
import { expect, it } from 'vitest'
import { failBack, failOver, listLatestPrices, NO_SKIP, openPair, RECOVERED } from '../simulated/failover-setup.ts'
import { appendRecord, isReplayed, REPLAY_FILTER, readLog } from '../simulated/pair-mirror.ts'

it.each([{ kind: 'size' }, { kind: 'stop' }] as const)(
  'does a planned failover and a failback without data loss, blocking writes by the method $kind',
  async (writeBlock) => {
    const exclude = { 'config.properties.exclude': 'max.message.bytes' }
    const pair = await openPair({
      writeBlock,
      mirror: 'connect',
      forward: exclude,
      reverse: { ...exclude, ...REPLAY_FILTER },
    })
    for (const kind of ['failover-planned', 'failback'] as const) expect(await pair.run(kind)).toMatchObject(RECOVERED)
    expect(await pair.audit()).toMatchObject({ lost: [], duplicated: 0, skipped: NO_SKIP })
    for (const cluster of [pair.a, pair.b])
      expect(cluster.topics.get('orders')?.configs.get('max.message.bytes')).toBe('500000')
    expect(await pair.judgeWrites('failback')).toMatchObject({ active: 'east', both: true })
  },
)

it("translates group offsets with MirrorMaker's checkpoints if kdr has saved no group positions of its own, and says so", async () => {
  const { pair, result } = await failOver({ bookmarks: false })
  expect(result.report?.open.join()).toContain('no bookmarks')
  expect(result.report?.groups.map(({ method }) => method)).toEqual(['checkpoint', 'checkpoint'])
  await pair.audit()
  expect(pair.listValues('b', 'orders').filter((value) => !pair.seen.audit.includes(value))).toEqual([])
})

it('a failback archives the records that MirrorMaker had not copied, instead of replaying them, if the operator accepts that', async () => {
  const { pair } = await failOver({ reverse: {} })
  const { report, gates } = await failBack(pair, { replay: false })
  expect(gates.filter(({ effect }) => effect === 'lose-data')).toHaveLength(1)
  expect(report?.stranded).toMatchObject({ replayed: 0, archive: expect.any(String) })
  expect(readLog(pair.b, 'orders').some(isReplayed)).toBe(false)
  expect(await pair.audit()).toMatchObject({ lost: [], duplicated: 0 })
})

it('a failback copies records back from the standby if the old primary has lost them', async () => {
  const pair = await (await openPair()).losePrimary(0)
  await pair.run('failover')
  const { acknowledged } = pair
  acknowledged.orders = acknowledged.orders.filter((value) => pair.listValues('b', 'orders').includes(value))
  ;(readLog(pair.a, 'orders', 0) as unknown[]).splice(-10)
  ;(readLog(pair.a, 'orders', 1) as unknown[]).splice(0)
  const { report } = await failBack(pair)
  expect(report?.open.join()).toContain('had lost records')
  expect(await pair.audit()).toMatchObject({ lost: [], skipped: NO_SKIP })
})

it('a failback keeps the newer value of a key if a client writes it while kdr replays an older value from the old primary', async () => {
  const pair = await (await openPair()).losePrimary()
  pair.isProducing = false
  await pair.run('failover', { onEvent: () => Object.assign(pair, { isProducing: false }) })
  const { restore } = pair.sims.b.write
  const produceRaw = restore.produceRaw
  let isFirst = true
  restore.produceRaw = (rows, signal) => {
    if (rows[0]?.topic === 'prices' && isFirst) appendRecord(pair.b, 'prices', 0, 'article 3', 'newest')
    isFirst &&= rows[0]?.topic !== 'prices'
    return produceRaw(rows, signal)
  }
  await failBack(pair, { onEvent: () => Object.assign(pair, { isProducing: false }) })
  expect(listLatestPrices(pair, 'b').get('article 3')).toBe('newest')
  expect(listLatestPrices(pair, 'b')).toEqual(listLatestPrices(pair, 'a'))
})

it('changes nothing in a dry run of a failover or failback, and shows every approval prompt of the real run', async () => {
  const pair = await (await openPair()).losePrimary()
  for (const kind of ['failover', 'failback'] as const) {
    const effects = pair.a.effects.length + pair.b.effects.length
    const plan = await pair.rehearse(kind)
    expect(plan.exit, plan.why).toBe('ok')
    expect(pair.a.effects.length + pair.b.effects.length).toBe(effects)
    expect((await pair.run(kind)).gates.map(({ effect }) => effect)).toEqual(plan.gates.map(({ effect }) => effect))
    await pair.returnPrimary()
  }
})
