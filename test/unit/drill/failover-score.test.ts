// The judgement of a failover drill fails for each thing that the drill must prove.
import { expect, it } from 'vitest'
import { systemClock } from '../../../src/adapters/system/clock.ts'
import {
  findMissingLedgerRecords,
  type LedgerRecord,
  type PairDrillFacts,
  scorePairDrill,
} from '../../../src/drill/failover/score.ts'
import { PairWorkload } from '../../../src/drill/failover/workload.ts'
import type { DrillClients } from '../../../src/ports/drill-clients.ts'

const record = (id: number, more: Partial<LedgerRecord> = {}): LedgerRecord => ({
  id,
  cluster: 'a',
  topic: 'orders',
  compactedKey: null,
  state: 'acknowledged',
  ...more,
})
const LEDGER = [
  record(0),
  record(1),
  record(2, { compactedKey: 'k' }),
  record(3, { state: 'aborted' }),
  record(4, { state: 'unanswered' }),
  record(5, { compactedKey: 'k', cluster: 'b' }),
]
/** Compaction has dropped 2, and 4 was never stored. */
const WHOLE = [0, 1, 5]
const STRANDED = { records: 1, exact: true, replayed: 1, heldBack: 0, readTwice: 0, archive: 'a' }
const CLAIM = { groups: [{ name: 'g', method: 'bookmark' as const, reread: 2, rereadIfIdle: 1 }], stranded: STRANDED }

const score = (facts: Partial<PairDrillFacts>) =>
  scorePairDrill({
    ledger: LEDGER,
    logs: { active: WHOLE, other: WHOLE },
    isBack: true,
    isPlanned: false,
    stranded: 1,
    groups: [{ name: 'g', idle: false, read: [0, 0, 0, 1, 2, 4, 5] }],
    claims: [CLAIM],
    findings: [],
    ...facts,
  })
const reading = (read: readonly number[], idle = false) => ({ groups: [{ name: 'g', idle, read }] })

it('a failover drill passes even if compaction has dropped an old value and a consumer group rereads as many records as kdr had forecast', () => {
  expect(score({})).toEqual({
    ledger: { acknowledged: 4, lost: 0, duplicated: 0 },
    standby: { missing: 0, duplicated: 0 },
    stranded: 1,
    strandedFound: 1,
    groups: [{ name: 'g', idle: false, skipped: 0, reread: 2, forecast: 2 }],
    result: 'PASS',
    problems: [],
  })
})

it.each<[string, Partial<PairDrillFacts>]>([
  ['1 of 4 acknowledged records were lost', { logs: { active: [0, 5], other: WHOLE } }],
  ['1 of 4 acknowledged records were lost', { logs: { active: [0, 1, 5, 2], other: WHOLE } }],
  ['1 of 4 acknowledged records were lost', { logs: { active: [0, 5], other: [0] }, isBack: false }],
  ['1 of 4 acknowledged records were lost', { logs: { active: [0, 5], other: WHOLE }, isBack: false, isPlanned: true }],
  ['1 records of orders are doubled', { logs: { active: [0, 1, 1, 5], other: WHOLE } }],
  ['1 records of orders are doubled on the standby', { logs: { active: WHOLE, other: [0, 1, 1, 5] } }],
  ['the standby lacks 1 records after the failback', { logs: { active: WHOLE, other: [0, 5] } }],
  ['1 records of aborted transactions can be read', { logs: { active: WHOLE, other: [...WHOLE, 3] } }],
  ['2 records were stranded, but kdr found 1', { stranded: 2 }],
  ['group g skipped 1 records', reading([0, 5])],
  ['group g skipped 1 records', reading([0, 1, 2])],
  ['group g read 3 records again, but kdr had forecast at most 2', reading([0, 0, 0, 0, 1, 5])],
  ['group g read 2 records again, but kdr had forecast at most 1', reading([0, 0, 0, 1, 5], true)],
  ['a finding', { findings: ['a finding'] }],
  ['no test record was acknowledged, so the drill proves nothing', { ledger: [] }],
])('fails a failover drill with the problem "%s"', (problem, facts) => {
  expect(score(facts)).toMatchObject({ result: 'FAIL', problems: [problem] })
})

it('a failover drill without a failback does not count a record that was never mirrored as lost or skipped', () => {
  const facts = { logs: { active: [0, 5], other: [0, 1, 2] }, isBack: false, ...reading([0, 5]) }
  expect(score(facts)).toMatchObject({ result: 'PASS', standby: null })
})

it('a failover drill accepts a duplicate on the standby cluster only if kdr had warned that its search for unmirrored records was inexact', () => {
  const claims = [{ ...CLAIM, stranded: { ...STRANDED, exact: false } }]
  expect(score({ claims, logs: { active: WHOLE, other: [0, 1, 1, 5] } }).result).toBe('PASS')
  expect(score({ claims, logs: { active: WHOLE, other: [0, 0, 1, 1, 5] } }).result).toBe('FAIL')
})

it("names the topics for which the drill's producers never got an acknowledgement", async () => {
  const clock = { ...systemClock, sleep: () => new Promise<void>((resolve) => setImmediate(resolve)) }
  const clients: DrillClients = {
    send: async (_, ending) => (ending === undefined ? undefined : Promise.reject(new Error('not authorized'))),
    consume: () => ({ stop: async () => {} }),
    close: () => {},
  }
  const [load, cluster] = [new PairWorkload(clock), { alias: 'b', prefix: '', clients }]
  load.moveTo(cluster)
  for (const _ of [1, 2]) await clock.sleep()
  await load.stopWriting()
  expect(load.listUnwrittenTopics(cluster)).toEqual([expect.stringMatching(/-transactional$/)])
  expect(load.listUnwrittenTopics({ ...cluster, alias: 'a' })).toHaveLength(3)
})

it.each([
  { prefix: 'a.', isMissing: false },
  { prefix: '', isMissing: true },
])(
  "accepts a key's old value after its new one only if the mirror renames topics: %j",
  async ({ prefix, isMissing }) => {
    let now = 0
    const sleep = () => new Promise<void>((resolve) => setImmediate(resolve))
    const load = new PairWorkload({ ...systemClock, sleep, monotonic: () => (now += 1000) })
    const clients: DrillClients = { send: async () => {}, consume: () => ({ stop: async () => {} }), close: () => {} }
    for (const cluster of [
      { alias: 'a', prefix: '', clients },
      { alias: 'b', prefix, clients },
    ]) {
      load.moveTo(cluster)
      for (const _ of [1, 2]) await sleep()
      await load.stopWriting()
    }
    const listIds = (alias: string) => load.ledger.filter(({ cluster }) => cluster === alias).map(({ id }) => id)
    expect(findMissingLedgerRecords(load.ledger, [...listIds('b'), ...listIds('a')]).length > 0).toBe(isMissing)
  },
)
