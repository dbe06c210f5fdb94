import { expect, it } from 'vitest'
import { compact, compareNames, omitUndefined, pick, sumBy } from '../../src/collections.ts'

it('keeps the empty string and 0 in compact()', () => {
  expect(compact(['', 0, null, undefined, false, 'a'])).toEqual(['', 0, 'a'])
})

it('drops undefined but keeps null in omitUndefined() and pick()', () => {
  const fields = { a: null, b: undefined, c: 1 }
  expect(omitUndefined(fields)).toStrictEqual({ a: null, c: 1 })
  expect(pick(fields, ['a', 'b'])).toStrictEqual({ a: null })
})

it('keeps the order of keys and items in Map.groupBy()', () => {
  expect([...Map.groupBy(['bb', 'a', 'aa'], (word) => word.length)]).toEqual([
    [2, ['bb', 'aa']],
    [1, ['a']],
  ])
})

it('adds up one number for each item in sumBy()', () => {
  expect(sumBy(new Set(['bb', 'a']), (word) => word.length)).toBe(3)
})

it('orders names by their numbers and without regard to case in compareNames()', () => {
  const names = ['0.9', '0.44', '0.44.1', '1.0', 'kafka', 'kafka-2', 'Kafka-3', 'kafka-10', 'kafka-b-1', 'kafka1', 'zk']
  expect(names.toReversed().sort(compareNames)).toEqual(names)
})
