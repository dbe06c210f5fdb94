// Which offsets the note of a load calls kept.
import { expect, it } from 'vitest'
import { GAP_REASONS } from '../../../../src/backup/format/stored-reasons.ts'
import { describeFormerTopics } from '../../../../src/backup/resets/loaded-topics.ts'

const expired = (from: number, to: number) => ({ from: `${from}`, to: `${to}`, why: GAP_REASONS.expired })

it.each([
  ['all offsets', 'preserved', 5, 15, 20, [], [[0, 5, 20]]],
  ['no offset if all are new', 'mapped', 0, 15, 20, [], []],
  ['no offset of an appended record', 'preserved', 5, 25, 20, [], [[0, 5, 20]]],
  ['no offset after the last loaded record', 'preserved', 5, 10, 20, [], [[0, 5, 15]]],
  [
    'only the offsets after the last closed gap',
    'preserved',
    7,
    13,
    20,
    [expired(2, 4), expired(10, 15)],
    [[0, 15, 20]],
  ],
  ['only the end if a closed gap reaches it', 'preserved', 10, 10, 20, [expired(10, 20)], [[0, 20, 20]]],
  ['the offsets before a gap that was not loaded', 'preserved', 0, 8, 20, [expired(10, 15)], [[0, 0, 8]]],
  ['only the end of an empty partition', 'preserved', 20, 0, 20, [], [[0, 20, 20]]],
] as const)('keeps %s', (_, how, base, records, end, gaps, kept) => {
  const plans = [{ target: 'orders', partition: 0, how, base: BigInt(base), records }]
  const sources = [{ topic: 'orders', partition: 0, topicId: 'old', end: BigInt(end), gaps }]
  expect([...describeFormerTopics(plans, sources, null)]).toEqual([['orders', { id: 'old', kept }]])
})
