// The search for the last state of a cluster before a reset.
import { expect, it } from 'vitest'
import { findStateBeforeReset, type StateFile } from '../../../../src/backup/history/cluster-states.ts'
import { KdrError } from '../../../../src/errors.ts'

/** `a1 b1` are the topics a and b, each with its first id. */
const toIds = (text: string) => ({
  clusterId: 'same',
  topics: (text.match(/\w+/g) ?? []).map((id) => ({ name: id.slice(0, -1), id })),
})

/** A state that ends with `-` has no records, and `!` is a damaged file. Each state's time is its index. */
const search = (states: readonly string[], present: string, confirmedAt = -1) => {
  const files = states.map(
    (text, takenAt): StateFile => ({
      takenAt,
      read: async () => {
        if (text === '!') throw new KdrError('damaged', { code: 'archive-corrupt' })
        return { ...toIds(text), kind: 'backup', name: text, takenAt, hasRecords: !text.endsWith('-'), endpoints: [] }
      },
    }),
  )
  return findStateBeforeReset(files, toIds(present), confirmedAt)
}

it.each([
  ['new ids of all topics', ['a1 b1', 'a1 b1'], 'a2 b2', 1],
  ['later states without topics', ['-', 'a1', 'a1', '-', '-'], '', 2],
  ['a young cluster with many states after its reset', ['-', '-', 'a1', '-', '-', '-', '-', '-', '-'], '', 2],
  ['a damaged file', ['a1', '!', 'a2 -'], 'a2', 0],
  ['one surviving topic', ['a1 b1'], 'a2 b1', undefined],
  ['a surviving internal topic', ['a1 __offsets1'], '__offsets1', undefined],
  ['topics that are replaced one by one', ['a1 b1', 'b1 c1', 'c1 d1'], 'd1 e1', undefined],
  ['a cluster that had only internal topics', ['__offsets1 -'], '__offsets2', undefined],
])('judges %s', async (_, states, present, expected) => {
  expect((await search(states, present)).before?.takenAt).toBe(expected)
})

it('lets only old states with records confirm a reset', async () => {
  expect((await search(['a1', 'a2', 'a2'], 'a2', 1)).before).toBeNull()
  expect((await search(['a1', 'a2 -', 'a2'], 'a2', 1)).before?.takenAt).toBe(0)
})

it('reads one of thousands of states of an intact cluster, and few after a reset', async () => {
  const repeat = (text: string) => Array.from({ length: 3000 }, () => text)
  expect((await search(repeat('a1'), 'a1')).seen).toHaveLength(1)
  const { before, seen } = await search([...repeat('a1'), ...repeat('a2')], 'a2')
  expect(before?.takenAt).toBe(2999)
  expect(seen.length).toBeLessThan(30)
})
