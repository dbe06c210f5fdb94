// Losses on real brokers: counted against a saved survey after a deletion, a restore and an unclean election, and told
// from what only looks like one.
import { mkdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createTestTopics, type KdrResult, type ProcessLab, startProcessLab, stopProcessLab } from './harness.ts'
import { expectExit, RESTORE_GRANTS } from './kdr-run.ts'
import { newDeadline, waitUntil } from './waiting.ts'

interface Assessed {
  readonly against: { readonly kind: string; readonly name: string }
  readonly alsoAgainst: readonly { readonly name: string }[]
  readonly window: { readonly seconds: number } | null
  readonly records: { readonly lost: number | null; readonly sure: boolean }
  readonly partitions: readonly {
    readonly topic: string
    readonly partition: number
    readonly state: string
    readonly lost: number | null
  }[]
  readonly groups: readonly {
    readonly group: string
    readonly partition: number
    readonly offset: string
    readonly state: string
  }[]
}

const ORDERS = 'orders'
let lab: ProcessLab
let store: string
let backup: string
let survey: string

const kdr = (...args: readonly string[]): Promise<KdrResult> =>
  lab.sandbox.kdr([...args, '--cluster', lab.name, '--store', store])
const done = async (...args: readonly string[]): Promise<string> => {
  const result = await kdr(...args)
  expectExit(result, 0, `${args.join(' ')}`)
  return result.out.trim()
}
const assess = async (code: number, ...args: readonly string[]): Promise<Assessed> => {
  const result = await kdr('assess', '--output', 'json', ...args)
  expectExit(result, code)
  return JSON.parse(result.out) as Assessed
}
const write = async (topic: string, partition: number, count: number): Promise<void> => {
  const records = Array.from({ length: count }, (_, at) => ({
    key: Buffer.from(`${at}`),
    value: Buffer.from('x'.repeat(50)),
  }))
  await lab.clients.kafka.append({ topic, partition }, records, newDeadline())
}
const lostIn = ({ partitions }: Assessed) =>
  Object.fromEntries(
    partitions
      .filter(({ lost }) => lost !== 0)
      .map(({ topic, partition, state, lost }) => [`${topic}-${partition}`, `${state} ${lost}`]),
  )

beforeAll(async () => {
  lab = await startProcessLab('assess', '4')
  store = path.join(lab.sandbox.home, 'store')
  mkdirSync(store)
  await lab.clients.kafka.createTopics(
    [{ name: ORDERS, partitions: 3, replicationFactor: 3, configs: {} }],
    newDeadline(),
  )
  for (const partition of [0, 1, 2]) await write(ORDERS, partition, 100)
  await lab.clients.kafka.commitOffsets(
    'billing',
    [{ topic: ORDERS, partition: 0, offset: 120n, leaderEpoch: -1, metadata: null }],
    newDeadline(),
  )
  backup = (JSON.parse(await done('backup', 'create', '--output', 'json')) as { readonly name: string }).name
  await write(ORDERS, 0, 30)
  await write(ORDERS, 2, 7)
  survey = await done('assess', '--save')
}, 400_000)
afterAll(() => stopProcessLab(lab), 120_000)

describe('kdr assess on Kafka 4', { timeout: 400_000 }, () => {
  it('reports no loss on an intact cluster that has received new records since its state was saved', async () => {
    await write(ORDERS, 1, 5)
    const found = await assess(0, '--against', survey)
    // No recovery is known yet: the newest survey may be from after a loss.
    expectExit(await kdr('assess'), 7)
    expect(found).toMatchObject({
      against: { kind: 'survey', name: survey },
      records: { lost: 0, sure: true },
      window: null,
      groups: [],
    })
    expect(await done('backup', 'list')).not.toContain('survey')
    expect((await assess(0, '--against', `cluster:${lab.name}`)).against.kind).toBe('cluster')
    expect((await done('assess', '--output', 'csv', '--against', survey)).split('\n')).toEqual(
      expect.arrayContaining(['topic,partition,state,lost,because', 'orders,0,intact,0,the log has every offset']),
    )
  })

  it("saves the cluster's state to a file for later comparison, and refuses to overwrite that file", async () => {
    const file = path.join(lab.sandbox.home, 'survey.json')
    await done('assess', '--save', file)
    expectExit(await kdr('assess', '--save', file), 2)
    expect(JSON.parse(readFileSync(file, 'utf8'))).toMatchObject({
      schema: 'kdr/survey/1',
      cluster: 'assess',
      complete: true,
      missing: [],
    })
    expect((await assess(0, '--against', file)).against).toEqual(
      expect.objectContaining({ kind: 'survey', name: file }),
    )
  })

  it('counts all records of a deleted topic as lost, but once the topic is restored only those that were written after the backup', async () => {
    await lab.clients.kafka.deleteTopics([ORDERS], newDeadline())
    const gone = await assess(24, '--against', survey)
    expect(lostIn(gone)).toEqual({ 'orders-0': 'missing 130', 'orders-1': 'missing 100', 'orders-2': 'missing 107' })
    // A schedule goes on after the loss.
    await done('assess', '--save')
    const restored = await kdr('backup', 'restore', backup, 'all', ...RESTORE_GRANTS)
    expectExit(restored, [0, 20])
    // Producers are back, and the log has grown past what was lost.
    await write(ORDERS, 0, 60)
    const after = await assess(24)
    expect(after.against.name).toBe(survey)
    expect(lostIn(after)).toEqual({ 'orders-0': 'recreated 30', 'orders-2': 'recreated 7' })
    expect(after.records).toEqual({ lost: 37, sure: true })
    expect(after.window?.seconds).toBeGreaterThan(0)
    const alone = await assess(7, '--against', backup)
    expect(alone).toMatchObject({ against: { kind: 'backup' }, records: { lost: null, sure: false } })
    expect(alone.window?.seconds).toBeGreaterThan(0)
  })

  it('counts the lost records of a topic that is deleted and restored a second time', async () => {
    const second = (JSON.parse(await done('backup', 'create', '--output', 'json')) as { readonly name: string }).name
    await write(ORDERS, 1, 3)
    const latest = await done('assess', '--save')
    await lab.clients.kafka.deleteTopics([ORDERS], newDeadline())
    await waitUntil('the topic is gone', async () => !(await lab.clients.rows()).some(({ topic }) => topic === ORDERS))
    const restored = await kdr('backup', 'restore', second, 'all', ...RESTORE_GRANTS)
    expectExit(restored, [0, 20])
    const found = await assess(24)
    expect([found.against, ...found.alsoAgainst].map(({ name }) => name).sort()).toEqual([survey, latest])
    expect(lostIn(found)['orders-1']).toBe('recreated 3')
  })

  it('counts the records that an unclean election truncated, although the log has grown past them again', async () => {
    const torn = '__kdr_torn'
    await createTestTopics(lab.clients, { [torn]: { assignments: [[1, 2]], minIsr: 1 } })
    const led = (broker: number, isr: number) => async () =>
      (await lab.clients.rows()).some(
        ({ topic, leader, isr: members }) => topic === torn && leader === broker && members.length === isr,
      )
    await write(torn, 0, 50)
    await lab.sandbox.kdr(['lab', 'break', 'kill-broker', '--name', lab.name, '--broker', '2'])
    await waitUntil('broker 1 is alone in sync', led(1, 1))
    await write(torn, 0, 12)
    const before = await kdr('assess', '--save')
    await lab.sandbox.kdr(['lab', 'break', 'kill-broker', '--name', lab.name, '--broker', '1'])
    await lab.clients.platform.start({ name: 'kafka2', uid: null }, newDeadline())
    await waitUntil('broker 2 is elected', async () => {
      await lab.clients.kafka.electLeaders('unclean', [{ topic: torn, partition: 0 }], newDeadline())
      return led(2, 1)()
    })
    await write(torn, 0, 90)
    await lab.clients.platform.start({ name: 'kafka1', uid: null }, newDeadline())
    await waitUntil('broker 1 has followed', led(2, 2))
    const found = await assess(24, '--against', before.out.trim())
    expect(lostIn(found)).toEqual({ '__kdr_torn-0': 'truncated 12' })
    expect(found.records).toEqual({ lost: 12, sure: true })
  })
})
