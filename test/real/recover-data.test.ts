// kdr recover topic and kdr recover offsets on real brokers, with only --bootstrap and --store.
import { readFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { partitionByMurmur2 } from '../../src/backup/recover/route-records.ts'
import { type KdrSandbox, type ProcessLab, startProcessLab, stopProcessLab } from './harness.ts'
import { expectExit, flattenOutput } from './kdr-run.ts'

const TOPIC = 'payments'
const signal = new AbortController().signal
let lab: ProcessLab

const numbered = (prefix: string, count: number) => Array.from({ length: count }, (_, at) => `${prefix}${at}`)
const [OLD, NEW, BAD] = [numbered('old', 300), numbered('new', 20), numbered('bad', 7)]
const placeKeys = (keys: readonly string[], partitions = 3) =>
  Array.from({ length: partitions }, (_, at) =>
    keys.filter((key) => partitionByMurmur2(Buffer.from(key), partitions) === at),
  )

const send = async (keys: readonly string[], partitions: number): Promise<void> => {
  for (const [partition, own] of placeKeys(keys, partitions).entries())
    await lab.clients.kafka.append(
      { topic: TOPIC, partition },
      own.map((key) => ({ key: Buffer.from(key), value: Buffer.from(key) })),
      signal,
    )
}
const commit = (offsets: readonly number[]) =>
  lab.clients.kafka.commitOffsets(
    'billing',
    offsets.map((offset, partition) => ({
      topic: TOPIC,
      partition,
      offset: BigInt(offset),
      leaderEpoch: -1,
      metadata: '',
    })),
    signal,
  )
const readFrom = async (partition: number, from: bigint): Promise<readonly string[]> => {
  const { records, next } = await lab.clients.kafka.fetch(
    { topic: TOPIC, partition },
    from,
    { maxBytes: 1 << 20, maxWait: 0 },
    signal,
  )
  return next === from ? [] : [...records.map(({ key }) => String(key)), ...(await readFrom(partition, next))]
}
const readAll = () => Promise.all([0, 1, 2].map((partition) => readFrom(partition, 0n)))
const listUnread = async () => {
  const [{ offsets = [] } = {}] = await lab.clients.kafka.groupOffsets(['billing'], signal)
  expect(offsets).toHaveLength(3)
  return (await Promise.all(offsets.map(({ partition, offset }) => readFrom(partition, offset)))).flat().sort()
}

const getBootstrap = () => lab.clients.endpoints[0] ?? ''
const getStore = () => ['--store', path.join(lab.sandbox.home, 'store')]
const getGrants = () => ['--non-interactive', '--allow', 'change,delete', '--confirm', getBootstrap()]
const kdr = (args: readonly string[], options?: Parameters<KdrSandbox['kdr']>[1]) =>
  lab.sandbox.kdr([...args, '--bootstrap', getBootstrap(), ...getStore()], options)
const backUp = async () => expectExit(await kdr(['backup', 'create', '--incremental']), 0)

beforeAll(async () => {
  lab = await startProcessLab('data', '4')
  await lab.clients.kafka.createTopics([{ name: TOPIC, partitions: 3, replicationFactor: 3, configs: {} }], signal)
  await send(OLD, 3)
  await commit(placeKeys(OLD).map(({ length }) => length))
  await backUp()
})
afterAll(() => stopProcessLab(lab))

it('recovers a recreated topic from its earlier backup, although kdr is killed after it has deleted the topic', async () => {
  expectExit(await lab.sandbox.kdr(['lab', 'break', 'recreate-topic', '--topic', TOPIC, '--name', lab.name]), 0)
  await send(NEW, 1)
  await commit([15])
  await backUp()
  const junit = path.join(lab.sandbox.home, 'restore.xml')
  const plain = await kdr(['backup', 'restore', 'latest', 'all', '--topic', TOPIC, '--junit', junit, ...getGrants()])
  expect(flattenOutput(expectExit(plain, 20))).toContain(`with 300 records; kdr recover topic ${TOPIC}`)
  expect(readFileSync(junit, 'utf8')).toContain('<failure message="RECOVERED, but the restore is INCOMPLETE')
  expect(plain.out).toContain('RECOVERED, but the restore is INCOMPLETE')
  expect((await lab.sandbox.kdr(['runs', 'show'])).out).toContain('RECOVERED, but the restore is INCOMPLETE')
  const env = { KDR_KILL_TYPE: 'step.acted', KDR_KILL_STEP: 'replace-topic' }
  const preload = path.join(import.meta.dirname, 'kill-at.mjs')
  expectExit(await kdr(['recover', 'topic', TOPIC, ...getGrants()], { env, preload }), 'SIGKILL')
  const resumed = expectExit(await lab.sandbox.kdr(['runs', 'resume', ...getGrants(), '--output', 'json']), 0)
  expect(JSON.parse(resumed.out)).toMatchObject({
    recovery: { restored: 300, appended: 20, unsaved: [{ atLeast: null }] },
  })
  expect(await readAll()).toEqual(placeKeys([...OLD, ...NEW]))
  expect(await listUnread()).toEqual(NEW.toSorted())
})

it("restores a group's offsets from before an accidental reset, although the newest backup was made after the reset", async () => {
  await backUp()
  expectExit(await lab.sandbox.kdr(['lab', 'break', 'reset-offsets', '--group', 'billing', '--name', lab.name]), 0)
  await backUp()
  expect(await listUnread()).toEqual([])
  expectExit(await kdr(['recover', 'offsets', '--group', 'billing', ...getGrants()]), 0)
  expect(await listUnread()).toEqual(NEW.toSorted())
})

it('removes the records of a topic that were written after --to-time, and counts them', async () => {
  const time = new Date(Date.now() - 1).toISOString()
  await send(BAD, 3)
  const result = expectExit(await kdr(['recover', 'topic', TOPIC, '--to-time', time, ...getGrants()]), 0)
  expect(flattenOutput(result)).toContain('removed 7 records')
  expect(await readAll()).toEqual(placeKeys([...OLD, ...NEW]))
  expect(await listUnread()).toEqual(NEW.toSorted())
})

it('moves the leaderships off a slow broker, which needs no platform', async () => {
  const listLeaders = async () =>
    [...(await lab.clients.kafka.metadata(signal)).partitions.rows()]
      .filter(({ topic }) => topic === TOPIC)
      .map(({ leader }) => leader)
  const [slow] = await listLeaders()
  expectExit(await kdr(['recover', 'partitions', '--broker', String(slow), ...getGrants()]), 0)
  expect(await listLeaders()).not.toContain(slow)
})
