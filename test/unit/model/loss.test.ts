import { expect, it } from 'vitest'
import { addLosses, type Loss } from '../../../src/model/loss.ts'

const COUNTED: Loss = { kind: 'exact', records: 5, why: null, partitions: { 'orders-0': 5 } }

it('the sum of two counted data losses has the lost records of both', () => {
  expect(addLosses(COUNTED, COUNTED)).toEqual({ ...COUNTED, records: 10, partitions: { 'orders-0': 10 } })
})

it('the sum of a counted data loss and an unknown one is "at least" that count', () => {
  const doubted: Loss = { kind: 'unknown', records: null, why: 'a reboot', partitions: {} }
  expect(addLosses(COUNTED, doubted)).toEqual({ ...COUNTED, kind: 'at-least', why: 'a reboot' })
})
