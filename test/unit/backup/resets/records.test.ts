// Which counts of a recovery cover a noted loss.
import { expect, it } from 'vitest'
import { isLossCounted } from '../../../../src/backup/resets/records.ts'

it.each<[number[], Record<string, number>, boolean]>([
  [[0], { 'orders-0': 9 }, true],
  [[0], { 'orders-2': 100 }, false],
  [[0], { 'orders-0': 1, 'orders-2': 100 }, false],
  [[0, 1, 2], { 'orders-2': 100 }, false],
  [[0, 1, 2], { 'orders-0': 3, 'orders-1': 2, 'orders-2': 2, 'orders-3': 2 }, true],
  [[], { 'orders-2': 9 }, true],
  [[], { 'orders-2-0': 9 }, false],
])('judges whether 9 lost records of the partitions %j are covered by %j', (partitions, counted, expected) => {
  expect(isLossCounted({ name: 'orders', id: 'id', lost: 9, partitions, isEmptied: false }, counted)).toBe(expected)
})

it('lets no count cover a log with other records', () => {
  const loss = { name: 'orders', id: 'id', lost: 1, partitions: [0], isEmptied: false }
  expect(isLossCounted(loss, { 'orders-0': 9 })).toBe(true)
  expect(isLossCounted({ ...loss, differs: true }, { 'orders-0': 9 })).toBe(false)
})
