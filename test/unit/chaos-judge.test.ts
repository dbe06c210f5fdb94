// The judge of the random faults must be able to fail: each rule, on a small ledger.
import { describe, expect, it } from 'vitest'
import type { RunEvent } from '../../src/engine/events.ts'
import type { Loss } from '../../src/model/loss.ts'
import { judgeIncident, type LedgerBalance } from '../chaos/judge.ts'
import { IncidentLedger } from '../chaos/ledger.ts'

/** Broker 1 had the acknowledged records a, b and c. The faults leave it `left`, and the recovery `kept`. */
const buildBalance = ({ left = 'a', kept = '', highWatermark = 0, hasRebooted = false }): LedgerBalance => {
  let records = [...'abc']
  const ledger = new IncidentLedger(() => [
    { broker: 1, partition: 't-0', records, end: records.length, highWatermark },
  ])
  for (const id of records) ledger.acknowledged.set(id, 't-0')
  ledger.recordDisks()
  if (hasRebooted) ledger.visiblyDamaged.add(1)
  records = [...left]
  ledger.handOver()
  return ledger.balance(new Set(kept || left))
}

const ending = (kind: Loss['kind'], records = 0, more = {}) =>
  ({
    type: 'run.finished',
    outcome: 'recovered',
    exitCode: kind === 'none' ? 0 : 9,
    verdict: { loss: { kind, records, partitions: { 't-0': records } } },
    ...more,
  }) as unknown as RunEvent

const judge = (balance: LedgerBalance, ...events: RunEvent[]) => judgeIncident({ balance, events, broken: [] }).join()

const WHOLE = buildBalance({ left: 'abc' })

describe.each([
  ['a checkpoint', buildBalance({ highWatermark: 2 })],
  ['a reboot', buildBalance({ hasRebooted: true })],
])('a loss of two records that %s shows', (_, balance) => {
  it.each([
    ['exact', 2],
    ['at-least', 1],
    ['unknown', 0],
  ] as const)('may be called %s %i', (kind, records) => {
    expect(judge(balance, ending(kind, records))).toBe('')
  })

  it.each([
    ['none', 0],
    ['exact', 1],
    ['exact', 3],
    ['at-least', 3],
  ] as const)('may not be called %s %i', (kind, records) => {
    expect(judge(balance, ending(kind, records))).toMatch(/^false count/)
  })

  it('stays in later endings, and in the exit code', () => {
    expect(judge(balance, ending('at-least', 1), ending('unknown'))).toMatch(/unknown after at-least 1/)
    expect(judge(balance, ending('exact', 2, { exitCode: 0 }))).toMatch(/exit 0/)
  })
})

it('allows "none" for a loss without any trace, but no count above it', () => {
  expect(judge(buildBalance({}), ending('none'))).toBe('')
  expect(judge(buildBalance({}), ending('at-least', 3))).toMatch(/^false count/)
})

it('calls the loss of a record that a disk had harm, even if kdr counts it', () => {
  expect(judge(buildBalance({ left: 'abc', kept: 'ab' }), ending('exact', 1))).toMatch(/^harm: .* 1 of t-0$/)
})

it('finds a circle, and a cluster that is still broken', () => {
  const refusal = (why: string) => ending('unknown', 0, { outcome: 'refused', why })
  expect(judge(WHOLE, refusal('broker 1 is down for 3 s'), refusal('broker 1 is down for 2 min'))).toMatch(/^circle/)
  expect(judge(WHOLE, refusal('broker 1 is down'), refusal('broker 2 is down'))).toBe('')
  expect(judgeIncident({ balance: WHOLE, events: [], broken: ['b1 is stopped'] })).toEqual([
    'not healthy: b1 is stopped',
  ])
})
