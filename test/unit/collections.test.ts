import { expect, it } from 'vitest'
import { compact, groupBy, omitUndefined, pick, sumBy } from '../../src/collections.ts'

it('compact keeps the empty text and 0', () => {
  expect(compact(['', 0, null, undefined, false, 'a'])).toEqual(['', 0, 'a'])
})

it('omitUndefined and pick leave out undefined, and keep null', () => {
  const fields = { a: null, b: undefined, c: 1 }
  expect(omitUndefined(fields)).toStrictEqual({ a: null, c: 1 })
  expect(pick(fields, ['a', 'b'])).toStrictEqual({ a: null })
})

it('groupBy keeps the order of keys and items', () => {
  expect([...groupBy(['bb', 'a', 'aa'], (word) => word.length)]).toEqual([
    [2, ['bb', 'aa']],
    [1, ['a']],
  ])
})

it('sumBy adds one number for each item', () => {
  expect(sumBy(new Set(['bb', 'a']), (word) => word.length)).toBe(3)
})
