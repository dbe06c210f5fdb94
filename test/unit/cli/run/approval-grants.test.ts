import { expect, it } from 'vitest'
import { parseAcceptLossFlag } from '../../../../src/cli/run/approval.ts'
import { findNearestWord } from '../../../../src/config/suggest.ts'

it('names every partition of an accepted loss', () => {
  expect(parseAcceptLossFlag('orders:0-2,5')).toEqual(['orders-0', 'orders-1', 'orders-2', 'orders-5'])
  expect(parseAcceptLossFlag('a.b_c-d:7')).toEqual(['a.b_c-d-7'])
})

it.each(['orders', ':1', 'orders:', 'orders:1-', 'orders:*', 'orders:2-1', 'or ders:1', 'orders:1,,2'])(
  'rejects %j as partitions',
  (text) => {
    expect(() => parseAcceptLossFlag(text)).toThrow('does not name partitions')
  },
)

it.each([
  ['bootstrp', 'bootstrap'],
  ['plat', 'platform'],
  ['xyzzy', undefined],
])('suggests for %s: %s', (typed, near) => {
  expect(findNearestWord(typed, ['platform', 'kafka', 'bootstrap', 'tls'])).toBe(near)
})
