// The moves of a pair whose life goes on: topics come and go, one side is out of kdr's reach, it fails over again.

import { expect, it } from 'vitest'
import { deleteSimTopic } from '../../../src/adapters/simulated/controller.ts'
import { startSimNode } from '../../../src/adapters/simulated/lifecycle.ts'
import { scanBackupStore } from '../../../src/backup/read/catalog.ts'
import type { RunEvent } from '../../../src/engine/events.ts'
import { toAclKey } from '../../../src/model/contents.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { isSampled } from '../../helpers/repetitions.ts'
import { APP_ACL, SimPair, type SimPairOptions } from '../pair.ts'
import { appendRecord, REPLAY_FILTER, readLog } from '../pair-mirror.ts'

const WHOLE = { lost: [], duplicated: 0, skipped: { billing: [], audit: [] } }
const openPair = (options?: SimPairOptions) => new SimPair({ mirror: 'connect', ...options }).warmUp()

const move = async (pair: SimPair, ...args: Parameters<SimPair['run']>) => {
  const result = await pair.run(...args)
  expect(result, result.why).toMatchObject({ outcome: 'recovered', exit: 'ok' })
  await pair.wait(seconds(6))
  return result
}

const failOverAndReturn = async (pair: SimPair) => {
  await move(await pair.losePrimary(), 'failover')
  await pair.returnPrimary()
  return pair
}

const listValues = (...args: Parameters<typeof readLog>) => readLog(...args).map(({ value }) => String(value))

it('fails back with topics that only one side has', async () => {
  const pair = await openPair()
  appendRecord(pair.a, 'retired', 0, 'key', 'mirrored')
  await pair.wait(seconds(2))
  pair.forward.isFrozen = true
  for (const topic of ['retired', 'just-created']) appendRecord(pair.a, topic, 0, 'key', 'stranded')
  await failOverAndReturn(pair)
  deleteSimTopic(pair.b, 'retired')
  appendRecord(pair.b, 'created-since', 0, 'key', 'new')
  await move(pair, 'failback')
  for (const cluster of [pair.a, pair.b]) {
    expect(listValues(cluster, 'just-created')).toEqual(['stranded'])
    expect(listValues(cluster, 'created-since')).toEqual(['new'])
  }
  expect(await pair.audit()).toMatchObject(WHOLE)
})

// CI plays only the next test, which also fails over a second time.
it.runIf(isSampled(false))('fails over and back twice', async () => {
  const pair = await openPair()
  for (const _ of [1, 2]) await move(await failOverAndReturn(pair), 'failback')
  expect(await pair.audit()).toMatchObject(WHOLE)
})

it.each([true, false])(
  'kdr can fail back and then fail over again if the last record of a log on the primary was never mirrored (replay of that record: %s)',
  async (replay) => {
    const pair = await openPair({ forward: REPLAY_FILTER })
    appendRecord(pair.a, 'quiet', 0, 'key', 'mirrored')
    await pair.wait(seconds(2))
    pair.forward.isFrozen = true
    appendRecord(pair.a, 'quiet', 0, 'key', 'stranded')
    await move(await failOverAndReturn(pair), 'failback', { replay })
    await move(pair, 'failover-planned')
    expect(listValues(pair.b, 'quiet')).toEqual(replay ? ['mirrored', 'stranded'] : ['mirrored'])
  },
)

it('refuses to treat the primary as lost while the mirror still copies from it', async () => {
  const pair = await openPair()
  pair.a.hooks.hangs = () => true
  const refused = await pair.run('failover', { unfenced: true })
  expect(refused).toMatchObject({ exit: 'refused', why: expect.stringMatching(/still copies .*a.heartbeats/) })
  expect(pair.forward.state).toBe('RUNNING')
})

it("a failback refuses to rely on the old primary's outdated record of the failover while the standby does not answer", async () => {
  const pair = await openPair()
  await move(pair, 'failover', {
    force: ['one-writer'],
    unfenced: true,
    // The primary sees the move begin, and misses the switch.
    onEvent: (event) => {
      pair.isCutOff ||= event.type === 'step.started' && event.step === 'fence-source'
    },
  })
  await pair.returnPrimary()
  pair.b.hooks.hangs = () => true
  const effects = pair.a.effects.length
  // Its lock can still be taken, as on any platform that answers.
  const result = await pair.run('failback', { overrides: { lock: pair.sims.a.lock } })
  expect(result).toMatchObject({ exit: 'refused', why: expect.stringContaining('west does not answer: ') })
  expect([pair.clients, pair.a.effects.length]).toEqual(['b', effects])
})

it('lets clients write to the primary again if the standby is lost during a planned failover', async () => {
  const pair = await openPair()
  await pair.run('failover-planned', {
    onEvent: (event) => {
      if (event.type === 'step.started' && event.step === 'wait-for-drain') pair.b.hooks.hangs = () => true
    },
  })
  expect(pair.canWrite('a')).toBe(false)
  const overrides = { lock: pair.sims.a.lock }
  expect((await pair.run('failback', { overrides })).why).toContain('kdr cannot see west')
  const { why, exit, report } = await pair.run('failback', { overrides, force: ['one-writer'] })
  expect([exit, pair.canWrite('a')], why).toEqual(['ok', true])
  expect(report?.open.join()).toContain('west does not answer')
})

it('names the principals that can still write after kdr has blocked writes to the primary', async () => {
  const pair = await openPair()
  const acl = { ...APP_ACL, principal: 'User:batch', resourceName: 'ord', patternType: 'PREFIXED' } as const
  pair.a.security.acls?.set(toAclKey(acl), acl)
  const { report } = await move(pair, 'failover-planned')
  expect(report?.open).toContainEqual(expect.stringMatching(/^User:batch can write to BOTH/))
})

it('a failback stops no application while a consumer group has yet to read the records that were replayed from the old primary', async () => {
  const pair = await failOverAndReturn(await openPair({ applications: ['shop'] }))
  pair.consume('audit')
  expect((await pair.run('failback')).why).toContain('replay-read')
  expect(pair.b.applications).toMatchObject([{ name: 'shop', replicas: 1 }])
})

it('names every application that a failover stops, and does not promise to start them again', async () => {
  const applications = Array.from({ length: 12 }, (_, at) => `app-${at}-of-many`)
  const pair = await openPair({ applications })
  const shown: string[] = []
  const onEvent = (event: RunEvent) => {
    if (event.type === 'step.intent' && event.step === 'hold-applications')
      shown.push(event.preview.sentence, ...event.preview.changes)
  }
  await move(pair, 'failover-planned', { onEvent })
  expect(applications.filter((name) => !shown.join().includes(name))).toEqual([])
  expect(shown.join()).not.toContain('start again')
})

const scaleUpAt = (pair: SimPair, step: string) => (event: RunEvent) => {
  if (event.type === 'step.started' && event.step === step)
    Object.assign(pair.a.applications.find(({ name }) => name === 'shop') ?? {}, { replicas: 1 })
}

it('does not switch clusters while a stopped application runs again, and names an application that starts later', async () => {
  const pair = await openPair({ applications: ['shop'] })
  const { why } = await pair.run('failover-planned', { onEvent: scaleUpAt(pair, 'switch-active') })
  expect(why).toContain('still-stopped refuses: kdr had stopped shop')
  const resumed = await pair.resume('failover-planned', { onEvent: scaleUpAt(pair, 'verify-move') })
  expect(resumed?.report?.open, resumed?.why).toContainEqual(expect.stringContaining('kdr had stopped shop'))
})

it('does not report a failover as verified if the stopped primary starts again and accepts writes', async () => {
  const pair = await (await openPair()).losePrimary()
  const onEvent = (event: RunEvent) => {
    if (event.type === 'step.started' && event.step === 'verify-move')
      for (const node of pair.a.brokers) startSimNode(pair.a, node)
  }
  expect((await pair.run('failover', { onEvent })).why).toContain('is back without a fence')
})

it("a failover under MirrorMaker's default replication policy also gives the consumer groups offsets in the standby's unprefixed topics", async () => {
  const pair = await (await openPair({ policy: 'default' })).losePrimary()
  await move(pair, 'failover')
  expect(pair.b.groups.get('audit')?.offsets.get('orders-1')?.offset).toBe(0n)
})

it('a failover sets offsets on the standby for a consumer group that exists only on the primary, if the primary still answers', async () => {
  const pair = await openPair({ bookmarks: false })
  pair.forward.isFrozen = true
  const offsets = new Map(pair.a.groups.get('audit')?.offsets)
  pair.a.groups.set('new', { state: 'Empty', protocolType: 'consumer', offsets })
  const { report } = await move(pair, 'failover', { force: ['one-writer'] })
  expect(report?.groups).toContainEqual(expect.objectContaining({ name: 'new', method: 'log-start' }))
})

it("the reverse mirror duplicates no record of a partition that had no leader when kdr set the mirror's start offsets", async () => {
  const pair = await openPair()
  const orders = pair.a.partition('orders', 1)
  const { leader } = orders ?? {}
  await move(pair, 'failover-planned', {
    onEvent: (event) => {
      if (event.type === 'step.started' && /^(seed|start)-outgoing-mirror$/.test(event.step))
        Object.assign(orders ?? {}, { leader: event.step.startsWith('seed') ? -1 : leader })
    },
  })
  await pair.audit()
  expect(pair.listValues('a', 'orders')).toEqual(pair.listValues('b', 'orders'))
})

it.each(['failover', 'failover-planned'] as const)(
  'a failback names and archives a record that a client wrote to the old primary while the reverse mirror ran after a %s',
  async (kind) => {
    const pair = await openPair()
    await (kind === 'failover' ? failOverAndReturn(pair) : move(pair, kind))
    let offset = 0
    const onEvent = (event: RunEvent) => {
      if (event.type === 'step.intent' && event.step === 'finish-move') pair.kill()
      if (event.type !== 'step.started' || event.step !== 'wait-for-mirror') return
      offset = readLog(pair.a, 'orders', 1).length
      appendRecord(pair.a, 'orders', 1, 'key', 'of a super user')
      // A second copy is no such record.
      const { key = null, value = null, timestamp } = readLog(pair.a, 'orders', 0).at(-1) ?? {}
      appendRecord(pair.a, 'orders', 0, key, value, timestamp)
    }
    await expect(pair.run('failback', { onEvent })).rejects.toThrow()
    const { outcome, exit, why, report } = (await pair.resume('failback')) ?? {}
    expect([outcome, exit, pair.forward.state], why).toEqual(['unverified', 'breached', 'RUNNING'])
    for (const text of [why, report?.open[0]])
      expect(text).toContain(`mirror: 1 record of orders-1 from offset ${offset} on.`)
    const { backups } = await scanBackupStore(pair.strandedStore, NO_ABORT)
    const saved = backups.find(({ name }) => report?.open[1]?.includes(name))
    expect(saved?.records).toBeGreaterThan(0)
    expect(saved?.records).toBeLessThanOrEqual(readLog(pair.a, 'orders', 1).length - offset)
  },
)

it('a failover without a backup of the ACLs is not complete until an ACL on the standby lets the applications write', async () => {
  const pair = await (await openPair()).losePrimary()
  pair.backups.objects.clear()
  expect(await pair.run('failover')).toMatchObject({
    exit: 'stopped',
    why: expect.stringContaining('lets User:shop write'),
  })
  expect(pair.clients).toBe('b')
  pair.b.security.acls?.set(toAclKey(APP_ACL), APP_ACL)
  expect(await pair.resume('failover')).toMatchObject({ outcome: 'recovered', exit: 'ok' })
})

it('warns of duplicates if the forward mirror has run again after the failover', async () => {
  const pair = await failOverAndReturn(await openPair())
  pair.forward.setState('RUNNING')
  await pair.wait(seconds(2))
  pair.forward.setState('STOPPED')
  const { report } = await move(pair, 'failback')
  expect(report?.open).toContainEqual(expect.stringMatching(/has run again.*orders-0.*DOUBLED/))
})

it('archives schemas that the mirror had not copied, and does not replay them', async () => {
  const pair = await openPair()
  appendRecord(pair.a, '_schemas', 0, 'first', 'mirrored')
  await pair.wait(seconds(2))
  pair.forward.isFrozen = true
  appendRecord(pair.a, '_schemas', 0, 'second', 'stranded')
  const { report } = await move(await failOverAndReturn(pair), 'failback')
  expect(report?.open.join()).toContain(`_schemas are NOT REPLAYED`)
  expect(report?.open.join()).not.toContain('DOUBLED')
  await move(pair, 'failover-planned')
  expect(listValues(pair.b, '_schemas')).toEqual(['mirrored'])
})

it('a failback removes the DENY ACLs that blocked writes, also for a topic that has since been deleted on both clusters', async () => {
  const pair = await openPair()
  appendRecord(pair.a, 'ord', 0, 'key', 'value')
  await pair.wait(seconds(2))
  const own = { ...APP_ACL, resourceName: 'secret-', patternType: 'PREFIXED', permission: 'DENY' } as const
  pair.a.security.acls?.set(toAclKey(own), own)
  await move(pair, 'failover-planned')
  for (const cluster of [pair.a, pair.b]) deleteSimTopic(cluster, 'ord')
  await move(pair, 'failback')
  expect([...(pair.a.security.acls?.values() ?? [])]).toEqual([APP_ACL, own])
})

it('does not report no loss after a failback that has only counted the many copies of a partition', async () => {
  const pair = await failOverAndReturn(await openPair())
  for (let count = 0; count <= 100_000; count += 1) appendRecord(pair.b, 'busy', 0, 'key', `${count}`)
  const { verdict } = await move(pair, 'failback')
  const what = 'the contents of the copies in busy-0, whose number is right'
  expect(verdict.coverage).toContainEqual({ extent: 'nothing', what })
  expect(verdict.loss).toMatchObject({ kind: 'unknown', why: expect.stringContaining(`not checked: ${what}`) })
})

it('a failback counts and replays the writes that the old primary has taken since its return', async () => {
  const pair = await openPair()
  pair.isProducing = false
  await pair.wait(seconds(2))
  await failOverAndReturn(pair)
  const late = ['late 1', 'late 2', 'late 3']
  for (const value of late) appendRecord(pair.a, 'orders', 0, value, value)
  const { report } = await move(pair, 'failback')
  expect(report?.stranded).toMatchObject({ records: 3, exact: true, replayed: 3 })
  expect(await pair.audit()).toMatchObject(WHOLE)
  expect(pair.seen.billing).toEqual(expect.arrayContaining(late))
})

it.each([5, 20])(
  'a failback finds the writes that the old primary has stored in place of %i lost records',
  async (lost) => {
    const pair = await openPair()
    pair.isProducing = false
    await pair.wait(seconds(70))
    await failOverAndReturn(pair)
    const partition = pair.a.partition('orders', 0)
    if (partition !== undefined) pair.a.getLog(1, partition).records.splice(-lost)
    const late = Array.from({ length: lost + 3 }, (_, at) => `late ${at}`)
    for (const value of late) appendRecord(pair.a, 'orders', 0, value, value)
    const { report } = await move(pair, 'failback')
    expect(report?.stranded).toMatchObject({ records: late.length, replayed: late.length })
    expect(await pair.audit()).toMatchObject({ lost: [], skipped: WHOLE.skipped })
    expect(pair.seen.billing).toEqual(expect.arrayContaining(late))
  },
)
