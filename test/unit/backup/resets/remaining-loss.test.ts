// What is left of a loss: by the answers for its partitions, and by the counts of a recovery.
import { expect, it } from 'vitest'
import {
  isClusterRefilled,
  isLossCounted,
  judgeLostTopic,
  omitReturnedLogs,
  selectLostLogs,
} from '../../../../src/backup/resets/remaining-loss.ts'
import type { BackedUpLog, ReturnState } from '../../../../src/backup/resets/returned-records.ts'
import type { ShrunkenTopic } from '../../../../src/backup/store/reset-notes.ts'

/** Without `lostOffsets`, this is the note of an older release. */
const makeLoss = (partitions: number[], lostOffsets?: number[]): ShrunkenTopic => ({
  ...{ name: 'orders', id: 'id', lost: 9, partitions, isEmptied: true },
  ...(lostOffsets && { lostOffsets }),
})
const LOGS = [0, 1, 2, 3].map(
  (partition): BackedUpLog => ({
    ...{ topic: 'orders', partition, topicId: 'id', logStart: 14, end: 20, leaderEpoch: 0 },
    ...{ records: 6, newestAt: 1, maxTimestamp: 1 },
  }),
)
const toAnswers = (states: string) =>
  states.split(' ').map((state, partition) => ({ topic: 'orders', partition, state: state as ReturnState }))

it('checks the partitions of a note, and all partitions for an older one', () => {
  const select = (loss: ShrunkenTopic) =>
    selectLostLogs(loss, LOGS).map(({ partition, firstLost, differs }) => [partition, firstLost, differs].join())
  expect(select(makeLoss([2, 0], [6, 3]))).toEqual(['0,17,false', '2,14,false'])
  expect(select({ ...makeLoss([2]), differs: true })).toEqual(['0,,', '1,,', '2,11,true', '3,,'])
  expect(select(makeLoss([2, 0], [6]))).toHaveLength(4)
})

it.each<[ShrunkenTopic, string, string]>([
  [makeLoss([0, 1, 2, 3], [3, 2, 2, 2]), 'back back back back', 'back'],
  ...['missing', 'unread', 'expired', 'unclear'].map((state): [ShrunkenTopic, string, string] => [
    makeLoss([0, 1, 2, 3], [3, 2, 2, 2]),
    `back back back ${state}`,
    'lacking',
  ]),
  [makeLoss([0, 1, 2]), 'back back back back', 'back'],
  [makeLoss([0, 1, 2]), 'back back back missing', 'lacking'],
  [makeLoss([0, 1, 2]), 'back back back unread', 'lacking'],
  [makeLoss([0, 1, 2]), 'back back back expired', 'in-doubt'],
  [makeLoss([0, 1, 2]), 'back back expired back', 'lacking'],
  [makeLoss([0, 1]), 'back back expired', 'back'],
  [makeLoss([]), 'back expired', 'lacking'],
  [makeLoss([]), 'back back', 'back'],
  [makeLoss([5]), 'back back', 'lacking'],
])('judges the loss %j by the answers "%s" as %s', (loss, states, expected) => {
  expect(judgeLostTopic(loss, toAnswers(states))).toBe(expected)
})

it('takes the partitions that are back out of the limit and the minimum', () => {
  const counts = { records: { had: 24, gone: 8 }, atLeast: 9 }
  const answers = toAnswers('back back missing back')
  expect(omitReturnedLogs({ ...makeLoss([2, 0], [5, 4]), ...counts }, LOGS, answers)).toEqual({
    ...makeLoss([2], [5]),
    ...{ lost: 5, isEmptied: false, records: { had: 24, gone: 4 }, atLeast: 5 },
  })
  expect(omitReturnedLogs({ ...makeLoss([2, 0]), ...counts }, LOGS, answers)).toEqual({
    ...makeLoss([2, 0]),
    ...{ isEmptied: false, records: { had: 24, gone: 2 }, atLeast: 3 },
  })
  expect(omitReturnedLogs({ ...makeLoss([0, 1, 2]), atLeast: 9 }, LOGS, answers)).toMatchObject({ atLeast: 0 })
  expect(omitReturnedLogs(makeLoss([2], [9]), LOGS, answers)).toEqual(makeLoss([2], [9]))
})

it.each([
  [['back back', 'back'], true],
  [['back expired unclear', 'expired expired'], true],
  [['back back back missing', 'back'], false],
  [['back unread', 'back'], false],
  [['back', 'expired unclear'], false],
  [['expired', 'expired'], false],
  [[], false],
])('judges whether the topics %j end the alarm of a reset', (topics, expected) => {
  expect(isClusterRefilled(topics.map(toAnswers))).toBe(expected)
})

it.each([
  [{ 'orders-0': 5, 'orders-1': 2, 'orders-2': 1, 'orders-3': 1 }, true],
  [{ 'orders-0': 100, 'orders-1': 2, 'orders-2': 1 }, false],
  [{ 'orders-0': 100, 'orders-1': 1, 'orders-2': 1, 'orders-3': 1 }, false],
])('lets no partition of the counts %j stand in for another', (counted, expected) => {
  expect(isLossCounted(makeLoss([0, 1, 2, 3], [5, 2, 1, 1]), counted)).toBe(expected)
})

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
