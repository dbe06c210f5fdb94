// What the leading kdr of a restore says of the others, and when it takes over a shard.
import { expect, it } from 'vitest'
import type { PartitionRestorePlan } from '../../../../../src/backup/restore/plan.ts'
import type { ShardedLoad } from '../../../../../src/backup/restore/shard-markers.ts'
import { spellCommands } from '../../../../../src/model/advice.ts'
import { known, unknown } from '../../../../../src/model/known.ts'
import type { Survey } from '../../../../../src/model/survey.ts'
import { WorkerShardMonitor } from '../../../../../src/steps/restore/shards/monitors.ts'
import { minutes } from '../../../../../src/units.ts'

const plan = (partition: number): PartitionRestorePlan => ({
  topic: 'orders',
  target: 'orders',
  partition,
  how: 'preserved',
  base: 50n,
  records: 100,
  gone: 0,
})

/** The log end offset of each partition; null: not seen. */
const ends = (...offsets: readonly (number | null)[]): Survey => {
  const partitions = offsets.map((end) =>
    end === null ? unknown('no answer', 'test') : known({ start: 50n, end: BigInt(end) }, 'test'),
  )
  return { contents: known({ topics: new Map([['orders', { partitions }]]) }, 'test') } as unknown as Survey
}

const load = (taken: readonly number[]): ShardedLoad => ({
  id: 'restores/c.run-1',
  over: false,
  claims: new Map(taken.map((shard) => [shard, { last: 1, open: [1] }])),
})

const others = (): WorkerShardMonitor => new WorkerShardMonitor([[plan(0)], [plan(1)], [plan(2)]], minutes(10), 0)

it('the coordinator of a parallel restore reports shards that never start or that stall, and takes over the one that has been idle longest', () => {
  const watched = others()
  watched.update(ends(50, 75, 50), load([2]), minutes(2))
  expect(watched.describeProblems(minutes(2))).toBe('shard 3 of 3 has not started, kdr takes it over in 8 min')
  expect(watched.findStalledShard(minutes(9))).toBeNull()
  expect(watched.findStalledShard(minutes(10))).toBe(3)
  expect(watched.describeProblems(minutes(12))).toBe(
    'shard 2 of 3 has loaded nothing for 10 min, kdr takes it over next; shard 3 of 3 has not started, kdr takes it over next',
  )
  expect(watched.findStalledShard(minutes(12))).toBe(3)
})

it('does not take over a shard that was just claimed, or whose offsets cannot be read', () => {
  const watched = others()
  watched.update(ends(50, 75, 50), load([3]), minutes(9))
  expect(watched.findStalledShard(minutes(10))).toBeNull()
  watched.update(ends(50, null, 150), load([3]), minutes(20))
  expect(watched.findStalledShard(minutes(20))).toBeNull()
  expect(watched.allLoaded).toBe(false)
  expect(watched.describeWait(minutes(20))).toBe('waiting for shard 2 (25 %)')
  watched.update(ends(50, null, 150), load([3]), minutes(21))
  expect(spellCommands(watched.describeWait(minutes(21)))).toBe(
    'waiting for shard 2 (25 %): kdr cannot read the offsets of orders-1, which shard 2 of 3 loads: run kdr diagnose',
  )
  watched.update(ends(50, 150, 150), load([3]), minutes(21))
  expect(watched.describeProblems(minutes(21))).toBeNull()
  expect(watched.allLoaded).toBe(true)
})
