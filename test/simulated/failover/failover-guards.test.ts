// What the guards of a pair refuse, and what they let pass when the operator has said so.
import { expect, it } from 'vitest'
import type { RunEvent } from '../../../src/engine/events.ts'
import type { Guard } from '../../../src/engine/task.ts'
import * as guards from '../../../src/judgement/guards/pair.ts'
import { GUARDS } from '../../../src/model/guards.ts'
import { PAIR_ASPECTS } from '../../../src/steps/pair/context.ts'
import { seconds } from '../../../src/units.ts'
import { NO_ABORT } from '../../helpers/no-abort.ts'
import { makeCheapKeys } from '../../helpers/protect-process.ts'
import { SimPair, type SimPairOptions } from '../pair.ts'
import { appendRecord, REPLAY_FILTER } from '../pair-mirror.ts'
import { backUpSimulation } from '../restore-setup.ts'

const openPair = (options?: SimPairOptions) => new SimPair(options).warmUp()
const refusedBy = (guard: string, exit = 'refused') => ({ exit, why: expect.stringContaining(`${guard} refuses`) })

const after = (step: string, change: () => unknown) => ({
  onEvent: (event: RunEvent) => event.type === 'step.settled' && event.step === step && change(),
})

const failOver = async (options?: SimPairOptions) => {
  const pair = await (await openPair(options)).losePrimary()
  await pair.run('failover')
  await pair.returnPrimary()
  return pair
}

it('makes every safety check of a failover refuse while the standby cannot be read', async () => {
  const pair = new SimPair()
  pair.b.hooks.hangs = (call) => call === 'backup.topics'
  const now = await pair.compose('failover').world.observe(PAIR_ASPECTS, null, NO_ABORT)
  const all: readonly Guard<{ readonly running: readonly string[] }>[] = [
    guards.rightPairGuard,
    guards.oneWriterGuard,
    guards.mirrorStoppedGuard('incoming'),
    guards.drainedGuard(() => []),
    guards.idleGroupGuard,
    guards.noLoopGuard('incoming'),
    guards.strandedSavedGuard(() => ({ records: 0, archive: null })),
    guards.replayReadGuard,
  ]
  const ids = Object.keys(GUARDS)
  expect(all.flatMap(({ check }) => check(now, { running: [] }))).toMatchObject(
    ids.slice(ids.indexOf('right-pair')).map((guard) => ({ guard, lacksData: true, force: null })),
  )
})

it('kdr refuses an unplanned failover while the primary still serves, and never leaves both clusters writable if the failover is forced', async () => {
  const pair = await openPair()
  expect(await pair.run('failover')).toMatchObject({
    ...refusedBy('one-writer'),
    hint: expect.stringContaining('--planned'),
  })
  expect(await pair.run('failover', { force: ['one-writer'] })).toMatchObject({ outcome: 'recovered' })
  await pair.returnPrimary()
  expect(pair.bothWritable).toEqual([])
})

it('fails over from an unreachable primary only with --unfenced, and reports that both clusters may accept writes', async () => {
  const pair = await openPair()
  pair.isCutOff = true
  expect(await pair.run('failover')).toMatchObject({
    exit: 'approvalMissing',
    why: expect.stringContaining('--unfenced east'),
  })
  expect(pair.bothWritable).toEqual([])
  const { outcome, gates, rtoSeconds } = await pair.run('failover', { unfenced: true })
  expect(outcome).toBe('recovered')
  expect(rtoSeconds).toBeLessThan(60)
  expect(gates.map(({ challenge }) => challenge)).toContain('east is unfenced')
  expect(await pair.judgeWrites('failover')).toEqual({
    active: 'west',
    clusters: { east: 'unknown', west: 'open' },
    both: true,
  })
})

it('does not let clients write to the standby if the primary has come back meanwhile', async () => {
  const pair = await (await openPair({ mirror: 'connect' })).losePrimary()
  const refused = await pair.run(
    'failover',
    after('record-cut', () => pair.returnPrimary()),
  )
  expect(refused).toMatchObject(refusedBy('one-writer', 'stopped'))
  expect(pair.clients).toBe('a')
  expect(await pair.resume('failover')).toMatchObject({ outcome: 'recovered' })
  expect(await pair.judgeWrites('failover')).toMatchObject({ both: false })
})

it("does not trust the operator's confirmation that a manually run mirror is stopped while it still copies records", async () => {
  const pair = await (await openPair({ mirror: 'connect' })).losePrimary()
  Object.assign(pair.settings, { forward: { kind: 'manual' } })
  pair.forward.setState = () => {}
  const result = await pair.run('failover', { overrides: { pace: { poll: seconds(30), heartbeat: seconds(30) } } })
  expect(result).toMatchObject({ exit: 'unknown', why: expect.stringContaining('the mirror may still run') })
  expect(pair.canWrite('b')).toBe(false)
})

it('needs --force for a failover if kdr can neither see nor pause the mirror', async () => {
  const pair = await (await openPair({ mirror: 'connect' })).losePrimary()
  Object.assign(pair.settings, { forward: { kind: 'connect', connectors: ['elsewhere'] } })
  pair.forward.setState('STOPPED')
  expect(await pair.run('failover')).toMatchObject(refusedBy('mirror-stopped'))
  expect(await pair.run('failover', { force: ['mirror-stopped'] })).toMatchObject({ outcome: 'recovered' })
})

it('does not set the offsets of a group that has members', async () => {
  const pair = await (await openPair()).losePrimary()
  Object.assign(pair.b.groups.get('audit') ?? {}, { state: 'Stable' })
  expect(await pair.run('failover')).toMatchObject(refusedBy('idle-group'))
  const { report } = await pair.run('failover', { force: ['idle-group'] })
  expect(report?.open.join()).toContain('audit had members')
})

it.each([
  ['waits until the stale group members on a returned primary have expired', true, { exit: 'ok' }],
  ['refuses a failback while a group keeps its members on the primary', false, refusedBy('idle-group')],
])('%s', async (_, doExpire, expected) => {
  const pair = await failOver()
  const group = Object.assign(pair.a.groups.get('audit') ?? {}, { state: 'Stable' })
  const onEvent = (event: RunEvent) => {
    if (doExpire && event.type === 'step.progress' && event.detail.includes('old members')) group.state = 'Empty'
  }
  expect(await pair.run('failback', { onEvent })).toMatchObject(expected)
})

it('a planned failover stops if a record reaches the primary although writes were blocked, and a new run carries that record over', async () => {
  const pair = await openPair()
  const slip = after('record-cut', () => appendRecord(pair.a, 'orders', 0, 'late', 'late'))
  expect(await pair.run('failover-planned', slip)).toMatchObject(refusedBy('drained', 'stopped'))
  expect(await pair.run('failover-planned')).toMatchObject({ outcome: 'recovered' })
  expect(pair.listValues('b', 'orders')).toEqual(expect.arrayContaining(['late']))
})

it('refuses to block writes by a message size limit while the mirror would copy that limit to the standby', async () => {
  const pair = await openPair({ writeBlock: { kind: 'size' } })
  expect(await pair.run('failover-planned')).toMatchObject(refusedBy('drained'))
})

it('refuses a failback that would duplicate, lose or misplace records', async () => {
  const pair = await failOver({ mirror: 'connect', reverse: {} })
  const plan = () => pair.rehearse('failback')
  expect(await plan()).toMatchObject({ ...refusedBy('no-loop'), hint: expect.stringContaining('HasHeaderKey') })
  Object.assign(pair.reverse.config, REPLAY_FILTER, { topics: 'prices' })
  expect(await plan()).toMatchObject(refusedBy('drained'))
  Object.assign(pair.reverse.config, { topics: '.*' })
  expect(await plan()).toMatchObject({ exit: 'ok' })
  pair.a.clusterId = 'another'
  expect(await plan()).toMatchObject(refusedBy('right-pair'))
})

it('stops a failback if the archive of records that the mirror had not copied is damaged or lacks a record', async () => {
  const pair = await failOver()
  const damage = after('save-stranded', () => {
    for (const [name, bytes] of pair.strandedStore.objects) if (name.endsWith('.tar.gz')) bytes.fill(7, 600, 900)
  })
  expect(await pair.run('failback', damage)).toMatchObject({
    exit: 'stopped',
    why: expect.stringContaining('is damaged'),
  })
  const slip = after('verify-stranded', () => appendRecord(pair.a, 'orders', 0, 'late', 'late'))
  expect(await pair.resume('failback', slip)).toMatchObject(refusedBy('stranded-saved', 'stopped'))
  expect(pair.reverse.service?.replicas).toBe(0)
})

it('saves no plain records in a failback if the backups of the primary are encrypted', async () => {
  const pair = await failOver()
  await backUpSimulation(pair.sims.a, pair.backups, 'full', [], makeCheapKeys('key').encryption)
  expect(await pair.run('failback')).toMatchObject({ why: expect.stringContaining('kdr has no key to encrypt') })
  expect([...pair.strandedStore.objects.keys()]).toEqual([])
})

it('locks both the primary and the standby during a failover', async () => {
  const pair = await (await openPair()).losePrimary()
  const { lock, identity } = pair.sims.a.beside()
  await lock.acquire(identity, 'a-recovery', null)
  await expect(pair.run('failover')).rejects.toMatchObject({ code: 'locked' })
  expect(await pair.sims.b.lock.inspect(pair.sims.b.identity)).toBeNull()
})

it.each([
  ['no producer override', undefined, 'refused'],
  ['a producer override that names its source', 'b:9092', 'refused'],
  ['a producer override that names neither cluster', 'proxy:9092', 'refused'],
  ['a producer override that names its target', 'PLAINTEXT://A:9092, a2:9092', 'ok'],
])(
  "a failover starts the reverse MirrorMaker connector on the standby's Connect worker only if that connector would write to the primary: %s",
  async (_, servers, exit) => {
    const reverse = { ...REPLAY_FILTER, ...(servers && { 'producer.override.bootstrap.servers': servers }) }
    const pair = await openPair({ mirror: 'connect', reverse })
    pair.reverse.workerCluster = pair.b
    expect(await pair.run('failover-planned')).toMatchObject({ exit })
    expect(pair.reverse.state).toBe(exit === 'ok' ? 'RUNNING' : 'STOPPED')
    expect(pair.canWrite('a')).toBe(exit === 'refused')
  },
)
