// The old order of the replicas, which the undo of a leader move puts back.
import { expect, it } from 'vitest'
import type { JournalLine } from '../../../src/engine/journal.ts'
import { readTemporaryChanges } from '../../../src/engine/left-changes/journal.ts'

const makeMoveJournal = (replicas: readonly number[], order: readonly number[]) =>
  [
    { type: 'run.started', run: replicas.join('-'), scenario: 'partitions', cluster: 'prod' },
    {
      type: 'step.intent',
      step: 'leave-slow-broker',
      target: { moves: [{ topic: 'orders', partition: 0, replicas, order }] },
    },
  ] as unknown as readonly JournalLine[]

it.each([
  ['the same broker', [3, 1, 2], [2, 3, 1]],
  ['another broker', [1, 2, 3], [3, 1, 2]],
])('keeps the order for the undo if a second run moves the leader off %s', (_, temporary, replicas) => {
  const changes = readTemporaryChanges(makeMoveJournal([2, 3, 1], [3, 1, 2]), makeMoveJournal([3, 1, 2], temporary))
  expect(changes).toMatchObject([{ kind: 'moved-leaders', items: [{ temporary, replicas }] }])
})
