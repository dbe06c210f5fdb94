import { expect, it } from 'vitest'
import {
  addLosses,
  buildLossFinding,
  decideLoss,
  formatLostRecords,
  hasUnexpectedDoubt,
  isLossFound,
  type Loss,
  type LossFinding,
} from '../../../src/model/loss.ts'

const COUNTED: Loss = { kind: 'exact', records: 5, why: null, partitions: { 'orders-0': 5 } }

it('the sum of two counted data losses has the lost records of both', () => {
  expect(addLosses(COUNTED, COUNTED)).toEqual({ ...COUNTED, records: 10, partitions: { 'orders-0': 10 } })
})

it('the sum of a counted data loss and an unknown one is "at least" that count', () => {
  const doubted: Loss = { kind: 'unknown', records: null, why: 'a reboot', partitions: {} }
  expect(addLosses(COUNTED, doubted)).toEqual({ ...COUNTED, kind: 'at-least', why: 'a reboot' })
})

const count = (witness: LossFinding['witness'], records: number) =>
  buildLossFinding(witness, 'a test', { partitions: { 'orders-0': records } })
const NOTHING = count('leaders', 0)

it.each<[string, LossFinding[], Partial<Parameters<typeof decideLoss>[0]>, string]>([
  ['the largest count of a partition', [count('leaders', 5), count('mirror', 3)], {}, '5 records'],
  ['the count of the leaders, also before a later one', [count('leaders', 5), NOTHING], {}, '5 records'],
  ['the last count of the disks', [count('disks', 9), count('disks', 5), count('mirror', 0)], {}, '5 records'],
  ['none if the leaders have what the disks lacked', [count('disks', 9), NOTHING], {}, 'none'],
  ['a lower bound while the run goes on', [count('leaders', 5)], { isComplete: false }, 'at least 5 records'],
  ['at least what a restore has left out', [NOTHING], { shortfalls: [{ records: 7 }] }, 'at least 7 records'],
  ['unknown after a shortfall without a count', [NOTHING], { shortfalls: [{ records: null }] }, 'unknown'],
  ['unknown without a measurement', [{ ...NOTHING, onlyAcksAll: true }], {}, 'unknown'],
])('the data loss is %s', (_, findings, more, text) => {
  const loss = decideLoss({ findings, isComplete: true, ...more })
  expect(formatLostRecords(loss) ?? loss.kind).toBe(text)
})

it('a data loss keeps the limit of a finding to acks=all', () => {
  const findings = [NOTHING, { ...NOTHING, onlyAcksAll: true as const }]
  expect(decideLoss({ findings, isComplete: true })).toMatchObject({ kind: 'none', onlyAcksAll: true })
})

it('a count or a doubt is a found data loss, and only the doubt of a backup is expected', () => {
  const doubted = { ...NOTHING, doubts: ['a reboot'] }
  const isFound = (finding: LossFinding) => isLossFound(decideLoss({ findings: [finding], isComplete: true }))
  expect([count('leaders', 5), doubted, NOTHING].map(isFound)).toEqual([true, true, false])
  expect([doubted, { ...doubted, witness: 'backup' as const }, NOTHING].map(hasUnexpectedDoubt)).toEqual([
    true,
    false,
    false,
  ])
})
