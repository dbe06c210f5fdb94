// Mirrors as other people set them up, and the fences and kinds of mirror that the drills do not have.
import { execFile, execFileSync } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { expect, it, vi } from 'vitest'
import { KAFKA_RELEASES } from '../../src/lab/versions.ts'
import { type Alias, MIRROR_TIMEOUT_MS, type OwnPair, openLedger, openOwnPair } from '../lab/own-pair.ts'
import { expectExit } from '../real/kdr-run.ts'
import { newDeadline } from '../real/waiting.ts'

const DEFAULT_POLICY = 'replication.policy.class=org.apache.kafka.connect.mirror.DefaultReplicationPolicy'
const NO_HEARTBEATS = 'emit.heartbeats.enabled=false'
const toBoth = (...lines: readonly string[]) => ({ both: lines.join('\n'), reverse: '' })
const listValues = (prefix: string, length: number) => Array.from({ length }, (_, at) => `${prefix}${at}`)

const readSetupCheck = async ({ kdr }: OwnPair, cluster: string) => {
  const { checks } = JSON.parse((await kdr('readiness', '--cluster', cluster, '--output', 'json')).out)
  const { result, evidence } = checks.find(({ id }: { id: string }) => id === 'mirror-setup')
  return `${result}: ${evidence}`
}

/** An unplanned failover takes ACLs and topic settings from a backup. */
const backUp = async ({ sandbox }: OwnPair) => {
  const store = path.join(sandbox.home, 'backups')
  expectExit(await sandbox.kdr(['backup', 'create', '--cluster', 'own', '--store', store]), 0)
  return store
}

const commit = ({ sides }: OwnPair, topic: string, offset: bigint) =>
  sides.a.kafka.commitOffsets(
    'billing',
    [{ topic, partition: 0, offset, leaderEpoch: -1, metadata: '' }],
    newDeadline(),
  )

const readOffsets = async ({ sides }: OwnPair, side: Alias) => {
  const [group] = await sides[side].kafka.groupOffsets(['billing'], newDeadline())
  return Object.fromEntries(group?.offsets.map(({ topic, offset }) => [topic, offset]) ?? [])
}

it('kdr fails over with the documented MirrorMaker setup on Connect, but refuses to block writes with a message size limit if that would leave transactions hanging', async () => {
  const pair = await openOwnPair('4', 'connect')
  for (const topic of ['orders', 'payments']) await pair.create('a', topic, 2)
  await pair.startOnConnect('size')
  const ledger = openLedger(pair)
  await ledger.point('a', 'orders', 'billing')
  await pair.waitForRecords('b', 'a.heartbeats', 1)
  await ledger.waitForLoad('a')
  expect(await readSetupCheck(pair, 'east')).toBe('PASS: kdr supports this set-up')
  await pair.move('failover --planned', ledger.follow('b', 'orders'))
  await ledger.waitForLoad('b')
  await pair.move('failback', ledger.follow('a', 'orders'))
  await ledger.point('a', 'payments')
  await pair.waitForRecords('b', 'payments', 1)
  expect(await readSetupCheck(pair, 'east')).toMatch(/^FAIL: .*transactions in payments hanging/)
  expect((await pair.move('failover --planned', {}, 5)).why).toContain('transactions in payments hanging')
  expect(await ledger.expectWhole()).toMatchObject({ reread: 0 })
})

it('kdr fails over and back with an unusual MirrorMaker 3.9 setup: started by hand, without heartbeats, and with its offset syncs on the target cluster', async () => {
  const pair = await openOwnPair('3.9')
  const repeat = (length: number) => Array.from({ length }, (_, at) => `${at % 3}`)
  await pair.create('a', 'stamped', 1, { 'message.timestamp.type': 'LogAppendTime' })
  for (const topic of ['device-heartbeats', 'audit-internal']) await pair.create('a', topic)
  await pair.write('a', 'stamped', repeat(1000))
  await pair.write('a', 'device-heartbeats', ['beat'])
  const producer = ['--bootstrap-server', pair.sides.a.endpoints.join(), '--topic', 'audit-internal']
  execFileSync(pair.tool('a', 'kafka-console-producer'), producer, { input: 'line\n' })
  await pair.startDedicated('manual', 'stop', toBoth(NO_HEARTBEATS, 'offset-syncs.topic.location=target'))
  await pair.waitForRecords('b', 'stamped', 1000)
  const store = await backUp(pair)
  await pair.lab('break', 'kill-mirror')
  await pair.write('a', 'stamped', repeat(100))
  await pair.lab('break', 'kill-primary')
  const over = await pair.move(`failover --store ${store}`)
  expect(over.report?.open).toContain('consumers must read both a.device-heartbeats and device-heartbeats')
  await pair.write('b', 'stamped', listValues('west', 50))
  await pair.lab('break', 'return-primary')
  const back = await pair.move(
    'failback',
    {
      'step.intent start-mirror': () => pair.setMirror('reverse', true),
      'step.intent stop-mirror': () => pair.setMirror('reverse', false),
      'step.intent start-outgoing-mirror': () => pair.setMirror('forward', true),
    },
    9,
  )
  expect(back.why).toContain('equal key and value in stamped')
  expect(back.report?.stranded).toMatchObject({ records: 100, exact: true, replayed: 100 })
  await pair.write('a', 'stamped', listValues('east', 10))
  await commit(pair, 'stamped', 1155n)
  await commit(pair, 'audit-internal', 0n)
  const { verdict } = await pair.move('failover --planned', {}, 9)
  expect(JSON.stringify(verdict?.coverage)).toMatch(/audit-internal, which groups read.*equal key and value in stamped/)
  for (const side of ['a', 'b'] as const) expect(await pair.read(side, 'stamped')).toHaveLength(1160)
  expect(await readOffsets(pair, 'b')).toEqual({ stamped: 1155n })
})

it('kdr does a planned failover, but refuses to fail back, if MirrorMaker has an empty cluster alias and an empty separator', async () => {
  const pair = await openOwnPair('4')
  await pair.create('a', 'orders')
  await pair.write('a', 'orders', listValues('east', 100))
  await commit(pair, 'orders', 40n)
  const empty = ['source.cluster.alias=', 'target.cluster.alias=', 'replication.policy.separator=']
  await pair.startDedicated('manual', 'stop', toBoth(DEFAULT_POLICY, NO_HEARTBEATS, ...empty))
  await pair.waitForRecords('b', 'orders', 100)
  expect(await readSetupCheck(pair, 'own')).toMatch(/^FAIL: .*empty source.cluster.alias/)
  await pair.move('failover --planned')
  expect(await readOffsets(pair, 'b')).toEqual({ orders: 40n })
  expect((await pair.move('failback', {}, 5)).why).toContain('empty source.cluster.alias')
})

it('a failback undoes an interrupted failover, and a later failover stops the reverse MirrorMaker when it copies old records back to the primary', async () => {
  const pair = await openOwnPair('4')
  await pair.create('a', 'orders')
  await pair.write('a', 'orders', listValues('east', 100))
  await pair.startDedicated('service', 'stop', {
    both: NO_HEARTBEATS,
    reverse: 'a.offset.storage.topic=mm2-own.internal',
  })
  await pair.waitForRecords('b', 'orders', 100)
  await pair.move('failover --planned', { 'step.acted stop-mirror': () => pair.write('a', 'orders', ['late']) }, 6)
  const onVerified = vi.fn()
  await pair.move('failback', { 'step.settled verify-stable-offsets': onVerified })
  expect(onVerified).toHaveBeenCalled()
  expect(await pair.read('b', 'orders')).toEqual([...listValues('east', 100), 'late'])
  expect((await pair.move('failover --planned', {}, 1)).why).toMatch(/more records .* in orders-0.*stopped the mirror/)
  expect(await pair.sides.a.uids()).toMatchObject({ 'mirror-back': null })
})

it('a Kafka Streams application keeps exact counts after planned failovers, and after the application reset that kdr advises', async () => {
  const pair = await openOwnPair('4')
  const jars = path.join(pair.sandbox.home, 'jars')
  for (const artifact of [
    `org.apache.kafka:kafka-streams:${KAFKA_RELEASES['4'].version}`,
    'org.rocksdb:rocksdbjni:10.1.3',
  ])
    await promisify(execFile)(
      'mvn',
      ['-q', '-B', 'dependency:copy', `-Dartifact=${artifact}`, `-DoutputDirectory=${jars}`],
      { cwd: pair.sandbox.home },
    )
  for (const topic of ['clicks', 'totals']) await pair.create('a', topic)
  await pair.write('a', 'totals', ['0'])
  const store = await backUp(pair)
  await pair.startDedicated('service', 'stop')
  let clicks = 0
  const click = async (side: Alias) => {
    await pair.write(side, 'clicks', Array(50).fill('click'))
    clicks += 50
  }
  /** The application ends in the middle of its work. */
  const count = async (side: Alias) => {
    const state = path.join(pair.sandbox.home, `state-${clicks}`)
    const application = pair.java('Count.java', [pair.sides[side].endpoints.join(), state], [`${jars}/*`])
    const readTotal = async () => Number((await pair.read(side, 'totals')).at(-1))
    for (let round = 0; round < 5; round += 1) {
      await click(side)
      await expect.poll(readTotal, { timeout: MIRROR_TIMEOUT_MS, interval: 1000 }).toBeGreaterThanOrEqual(clicks)
      expect(await readTotal()).toBe(clicks)
    }
    for (let round = 0; round < 30; round += 1) await click(side)
    application.stdin.end()
    await Promise.all([once(application, 'exit'), click(side)])
  }
  await count('a')
  for (const [command, side] of [
    ['failover --planned', 'b'],
    ['failback', 'a'],
  ] as const) {
    const { report } = await pair.move(command)
    expect(report?.open.filter((line) => line.includes('Streams'))).toEqual([expect.stringContaining('state.dir')])
    await count(side)
  }
  await pair.waitForRecords('b', 'clicks', clicks)
  await pair.lab('break', 'kill-primary')
  const { verdict } = await pair.move(`failover --store ${store}`)
  const [, flags = ''] = /kafka-streams-application-reset (.*BROKERS)/.exec(JSON.stringify(verdict?.coverage)) ?? []
  const args = flags.replace('TOPICS', 'clicks').replace('BROKERS', pair.sides.b.endpoints.join()).split(' ')
  expect((await pair.read('b', 'clicks')).length).toBe(clicks)
  const reset = pair.java('org.apache.kafka.tools.StreamsResetter', args)
  const [output, [code]] = await Promise.all([text(reset.stdout), once(reset, 'exit')])
  expect(code, output).toBe(0)
  expect(output).toContain('count-n-changelog')
  await count('b')
})
