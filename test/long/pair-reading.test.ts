// What kdr reads of a real pair: MirrorMaker 2 on Connect fills the standby, kdr protect saves bookmarks, the link
// freezes, and the primary dies.
import type { ChildProcess } from 'node:child_process'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { readMirrorRoute } from '../../src/survey/mirror/mirror-topics.ts'
import { findGroupPositions } from '../../src/survey/mirror/positions.ts'
import { findClosedAddress } from '../helpers/closed-address.ts'
import { createSandbox, type LabClients, openLabClients } from '../real/harness.ts'
import { expectExit } from '../real/kdr-run.ts'
import { newDeadline, waitUntil } from '../real/waiting.ts'

const sandbox = createSandbox()
const [PRIMARY, STANDBY] = ['read', 'read-standby']
const TOPICS = {
  plain: {},
  equal: {},
  compacted: { 'cleanup.policy': 'compact' },
  stamped: { 'message.timestamp.type': 'LogAppendTime' },
}
let a: LabClients
let b: LabClients
let protector: ChildProcess | undefined

const produce = async (topic: string, from: number, count: number): Promise<void> => {
  const records = Array.from({ length: count }, (_, at) => ({
    key: Buffer.from(topic === 'equal' ? 'k' : `${(from + at) % 37}`),
    value: Buffer.from(topic === 'equal' ? 'v' : `${from + at}`),
  }))
  await a.kafka.append({ topic, partition: 0 }, records, newDeadline())
}

const readJson = async <T>(line: string): Promise<T> => (await sandbox.json(line.split(' '))) as T

const readChecks = async () => {
  const { checks } = await readJson<{ checks: { id: string; result: string }[] }>(`readiness --cluster ${PRIMARY}`)
  return Object.fromEntries(checks.map(({ id, result }) => [id, result]))
}

const assess = () =>
  readJson<{ verdict: string; records: object }>(`assess --cluster ${STANDBY} --against cluster:${PRIMARY}`)

beforeAll(async () => {
  const flags = '--with standby --mirror connect --policy identity --brokers 1'.split(' ')
  expectExit(await sandbox.kdr(['lab', 'up', '--name', PRIMARY, ...flags]), 0)
  ;[a, b] = [openLabClients(sandbox, PRIMARY), openLabClients(sandbox, STANDBY)]
  const topics = Object.entries(TOPICS).map(([name, configs]) => ({
    name,
    partitions: 1,
    replicationFactor: 1,
    configs,
  }))
  await a.kafka.createTopics(topics, newDeadline())
  for (const { name } of topics) for (let from = 0; from < 2000; from += 200) await produce(name, from, 200)
  const offsets = topics.map(({ name }) => ({ topic: name, partition: 0, offset: 842n, leaderEpoch: -1, metadata: '' }))
  await a.kafka.commitOffsets('lagging', offsets, newDeadline())
}, 600_000)

afterAll(async () => {
  protector?.kill('SIGKILL')
  await Promise.all([a?.close(), b?.close()])
  await sandbox.clear()
}, 120_000)

it('kdr counts the records that MirrorMaker has not copied to the standby cluster, and translates the offsets of a lagging consumer group', {
  timeout: 900_000,
}, async () => {
  const address = await findClosedAddress()
  const started = (child: ChildProcess) => {
    protector = child
  }
  const ended = sandbox.kdr(['protect', '--cluster', PRIMARY, '--listen', address], { started })
  await waitUntil('fresh bookmarks', async () => (await fetch(`http://${address}/healthz`)).ok)
  await waitUntil('a complete copy', async () => (await assess()).verdict === 'nothing lost', 180_000)
  expect(await readChecks()).toMatchObject({
    'mirror-lag': 'PASS',
    'mirror-topics': 'PASS',
    'mirror-groups': 'PASS',
    'mirror-aborted': 'PASS',
    'mirror-loop': 'PASS',
    'mirror-permissions': 'FAIL',
    bookmarks: 'PASS',
  })

  expectExit(await sandbox.kdr(['lab', 'break', 'freeze-link', '--name', PRIMARY]), 0)
  await produce('plain', 2000, 250)
  await b.kafka.append({ topic: 'plain', partition: 0 }, Array(400).fill({ key: null, value: null }), newDeadline())
  expect(await assess()).toMatchObject({ verdict: 'lost', records: { lost: 250, sure: true } })

  expectExit(await sandbox.kdr(['lab', 'break', 'kill-primary', '--name', PRIMARY]), 0)
  const diagnose = (cluster: string) =>
    readJson<{ mirror: { state: string }; choices: { command: string[] }[] }>(`diagnose --cluster ${cluster}`)
  await waitUntil('old heartbeats', async () => (await diagnose(STANDBY)).mirror.state === 'behind')
  expect((await diagnose(PRIMARY)).choices.slice(-2).map(({ command }) => command.slice(0, 2))).toEqual([
    ['recover', 'complete-loss'],
    ['failover', PRIMARY],
  ])
  protector?.kill('SIGTERM')
  expectExit(await ended, 0)

  const { route, settings } = await readMirrorRoute(b.ports, { source: 'a', target: 'b' }, newDeadline())
  expect(settings).toMatchObject({ value: { policy: 'identity', isOld: false } })
  const link = { target: b.ports, route, settings: settings.known ? settings.value : null, clock: b.ports.clock }
  const { positions } = await findGroupPositions(link, {}, newDeadline())
  expect(positions.filter(({ group }) => group === 'lagging')).toMatchObject(
    Object.keys(TOPICS).map(() => ({ offset: 842n, method: 'bookmark', rereadIfIdle: 0 })),
  )
})
