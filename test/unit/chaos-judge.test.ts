// The judge of the random faults must be able to fail: each rule, on a small ledger.
import { describe, expect, it } from 'vitest'
import type { RunEvent } from '../../src/engine/events.ts'
import type { Loss } from '../../src/model/loss.ts'
import { judgeFalseAlarm, judgeHarms, judgeIncident, type LedgerBalance } from '../chaos/judge.ts'
import { IncidentLedger, type StoredReplica } from '../chaos/ledger.ts'

/** Broker 1 had the acknowledged records a, b and c. The faults leave it `left`, and the recovery `kept`. */
const buildBalance = ({ left = 'a', kept = '', highWatermark = 0, hasRebooted = false }): LedgerBalance => {
  let records = [...'abc']
  const ledger = new IncidentLedger(() => [
    { broker: 1, partition: 't-0', records, open: [], cleaned: [], end: records.length, highWatermark },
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
  ['a high watermark checkpoint', buildBalance({ highWatermark: 2 })],
  ['a reboot', buildBalance({ hasRebooted: true })],
])('the checker of the random fault tests, given a loss of two records that %s reveals', (_, balance) => {
  it.each([
    ['exact', 2],
    ['at-least', 1],
    ['unknown', 0],
  ] as const)('accepts a reported loss of kind %s with %i records', (kind, records) => {
    expect(judge(balance, ending(kind, records))).toBe('')
  })

  it.each([
    ['none', 0],
    ['exact', 1],
    ['exact', 3],
    ['at-least', 3],
  ] as const)('rejects a reported loss of kind %s with %i records', (kind, records) => {
    expect(judge(balance, ending(kind, records))).toMatch(/^false count/)
  })

  it('fails a later run that no longer reports the loss, and a run that reports the loss but exits with 0', () => {
    expect(judge(balance, ending('at-least', 1), ending('unknown'))).toMatch(/unknown after at-least 1/)
    expect(judge(balance, ending('exact', 2, { exitCode: 0 }))).toMatch(/exit 0/)
  })
})

it('the checker of the random fault tests accepts "no loss" if the loss left no evidence, but rejects a count above the real loss', () => {
  expect(judge(buildBalance({}), ending('none'))).toBe('')
  expect(judge(buildBalance({}), ending('at-least', 3))).toMatch(/^false count/)
})

it('the checker of the random fault tests reports harm if a recovery loses a record that was still on a disk, even if kdr reports that loss', () => {
  expect(judge(buildBalance({ left: 'abc', kept: 'ab' }), ending('exact', 1))).toMatch(/^harm: .* 1 of t-0$/)
})

it('the checker of the random fault tests reports a failure if kdr keeps refusing for the same reason, or if the cluster is still broken at the end', () => {
  const refusal = (why: string) => ending('unknown', 0, { outcome: 'refused', why })
  expect(judge(WHOLE, refusal('broker 1 is down for 3 s'), refusal('broker 1 is down for 2 min'))).toMatch(/^circle/)
  expect(judge(WHOLE, refusal('broker 1 is down'), refusal('broker 2 is down'))).toBe('')
  expect(judgeIncident({ balance: WHOLE, events: [], broken: ['b1 is stopped'] })).toEqual([
    'not healthy: b1 is stopped',
  ])
})

/** A ledger of the partition t-0 on broker 1. `setLog` changes that disk. */
const openLedger = (first: Partial<StoredReplica>, acknowledged: readonly string[]) => {
  let log = first
  const empty = { broker: 1, partition: 't-0', records: [], open: [], cleaned: [], end: 0, highWatermark: 0 }
  const ledger = new IncidentLedger(() => [{ ...empty, ...log }])
  for (const id of acknowledged) ledger.acknowledged.set(id, 't-0')
  const setLog = (next: Partial<StoredReplica>) => {
    log = next
  }
  return {
    ledger,
    setLog,
    judgeHarm: (...readable: string[]) => judgeHarms(ledger.listHarms(new Set(readable)), []).join(),
  }
}

describe('the checker of the random fault tests, given a replica that kdr deleted and Kafka fetched again', () => {
  const judgeDeletion = (isDamaged: boolean) => {
    const { ledger, setLog, judgeHarm } = openLedger({ records: ['a'] }, ['a'])
    if (isDamaged) ledger.damaged.add(1)
    ledger.handOver()
    setLog({ records: [] })
    ledger.checkReplicas()
    setLog({ records: ['a'] })
    return judgeHarm('a')
  }

  it('reports harm if the disk of the replica was intact', () => {
    expect(judgeDeletion(false)).toBe('harm: kdr deleted intact replicas (1): t-0 on broker 1')
  })

  it('reports no harm if a fault had damaged the disk of the replica', () => {
    expect(judgeDeletion(true)).toBe('')
  })
})

it('the checker of the random fault tests reports harm if kdr stopped a node that had already recovered by itself', () => {
  const none = { deletedReplicas: [], visibleAborted: [], revivedKeys: [] }
  expect(judgeHarms(none, ['b2'])).toEqual(['harm: kdr stopped nodes that had healed (1): b2'])
})

describe.each([
  { disk: 'a damaged disk that has their transaction marker', isDamaged: true, open: [], isHarm: true },
  {
    disk: 'an intact disk without their transaction marker',
    isDamaged: false,
    open: ['kept', 'aborted'],
    isHarm: true,
  },
  {
    disk: 'a damaged disk without their transaction marker',
    isDamaged: true,
    open: ['kept', 'aborted'],
    isHarm: false,
  },
])('the checker of the random fault tests, given transactional records on $disk', ({ isDamaged, open, isHarm }) => {
  const { ledger, judgeHarm } = openLedger({ records: ['kept', 'aborted'], open }, ['kept'])
  ledger.uncommitted.add('aborted')
  if (isDamaged) ledger.damaged.add(1)
  ledger.handOver()

  it(`says that committed records ${isHarm ? 'must stay' : 'may cease to be'} committed`, () => {
    expect(judge(ledger.balance(new Set()), ending('unknown')).startsWith('harm')).toBe(isHarm)
  })

  it(`says that aborted records ${isHarm ? 'must stay' : 'may cease to be'} aborted`, () => {
    expect(judgeHarm('aborted').startsWith('harm: aborted records are visible')).toBe(isHarm)
  })
})

it.each([
  ['still waits for the log cleaner (no harm)', { records: ['k', 'deleted k'] }, false],
  ['was removed by the log cleaner (no harm)', { records: ['deleted k'], cleaned: ['deleted k'] }, false],
  ['has lost its tombstone (harm)', { records: ['k'] }, true],
  ['will outlive its tombstone (harm)', { records: ['k', 'deleted k'], cleaned: ['k', 'deleted k'] }, true],
])('decides whether a deleted key can come back if its old value %s', (_, log, isHarm) => {
  const { ledger, setLog, judgeHarm } = openLedger({ records: ['k', 'deleted k'] }, ['deleted k'])
  ledger.handOver()
  setLog(log)
  expect(judgeHarm()).toBe(isHarm ? 'harm: deleted keys come back (1): k on broker 1' : '')
})

it('the checker of the random fault tests reports a false alarm if kdr ends with an unknown loss or exit 9 although every disk was intact', () => {
  expect(judgeFalseAlarm([ending('unknown'), ending('none')], 0)).toEqual([])
  const [change, failure] = [{ type: 'step.intent' } as RunEvent, ending('unknown', 0, { exitCode: 1 })]
  expect(judgeFalseAlarm([failure], 0)).toEqual([])
  expect(judgeFalseAlarm([change, failure], 0).join()).toMatch(/^false alarm/)
  expect(judgeFalseAlarm([], 0)).toEqual([])
  expect(judgeFalseAlarm([ending('unknown')], 9).join()).toMatch(/^false alarm: .* exit 9, loss unknown$/)
  expect(judgeFalseAlarm([ending('none')], 9).join()).toMatch(/^false alarm/)
})
