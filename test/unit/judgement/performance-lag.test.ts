// Consumer lag from several samples: a number of records alone says nothing.
import { describe, expect, it } from 'vitest'
import { checkConsumerLag, computeGroupLags, type LagSample } from '../../../src/judgement/performance.ts'
import type { GroupProgress } from '../../../src/model/contents.ts'

type Point = readonly [committed: number, end: number | null]

/** One group on one partition, sampled every 10 s. */
const sampled = (points: readonly Point[], state = 'Stable'): readonly LagSample[] =>
  points.map(([committed, end], at) => {
    const partitions = [
      { topic: 'orders', partition: 0, committed: BigInt(committed), end: end === null ? null : BigInt(end) },
    ]
    const group: GroupProgress = { group: 'billing', state, partitions }
    return { at: at * 10_000, groups: [group] }
  })

const resultOf = (samples: readonly LagSample[], id: string) =>
  checkConsumerLag(samples).find((check) => check.id === id)

describe('the consumer lag check', () => {
  it.each([
    {
      is: 'a group without lag',
      points: [
        [10, 10],
        [10, 10],
        [10, 10],
      ],
      trend: 'current',
      result: 'PASS',
    },
    // Behind by more each time, but it has read everything that was there at first.
    {
      is: 'a group that keeps up with a busy topic',
      points: [
        [95, 100],
        [190, 200],
        [280, 300],
      ],
      trend: 'current',
      result: 'PASS',
    },
    {
      is: 'a group that catches up',
      points: [
        [0, 1000],
        [100, 1000],
        [200, 1000],
      ],
      trend: 'shrinks',
      result: 'PASS',
    },
    {
      is: 'a group that stands still without new records',
      points: [
        [5, 10],
        [5, 10],
        [5, 10],
      ],
      trend: 'still',
      result: 'INCONCLUSIVE',
    },
    {
      is: 'a group that falls behind',
      points: [
        [0, 100],
        [10, 200],
        [20, 300],
      ],
      trend: 'grows',
      result: 'FAIL',
    },
    {
      is: 'a group that reads nothing while records arrive',
      points: [
        [0, 100],
        [0, 101],
        [0, 102],
      ],
      trend: 'grows',
      result: 'FAIL',
    },
    {
      is: 'a group that is behind for a moment',
      points: [
        [0, 100],
        [60, 120],
        [70, 180],
      ],
      trend: 'still',
      result: 'PASS',
    },
    {
      is: 'a partition whose log end offset is unknown',
      points: [
        [0, 100],
        [0, 100],
        [0, null],
      ],
      trend: 'still',
      result: 'UNKNOWN',
    },
  ] as const)('rates $is with the trend $trend and the result $result', ({ points, trend, result }) => {
    const samples = sampled(points)
    expect(computeGroupLags(samples)[0]?.trend).toBe(trend)
    expect(resultOf(samples, 'lag')?.result).toBe(result)
  })

  it('estimates when a group will have caught up', () => {
    const samples = sampled([
      [0, 1000],
      [100, 1000],
      [200, 1000],
    ])
    expect(computeGroupLags(samples)[0]).toMatchObject({ behind: 800, caughtUpIn: 80_000 })
    expect(resultOf(samples, 'lag')?.detail).toBe('billing is 800 records behind, caught up in about 1 min 20 s')
  })

  it('fails for a committed offset beyond the log end offset, and names it', () => {
    const beyond = resultOf(sampled([[20, 10]]), 'group-offsets')
    expect(beyond).toMatchObject({ result: 'FAIL', detail: 'billing is at 20 of orders-0, which ends at 10' })
  })

  it('fails for a group that is rebalancing in every sample, but not for a group that was stable once', () => {
    const always = sampled(
      [
        [1, 1],
        [1, 1],
        [1, 1],
      ],
      'PreparingRebalance',
    )
    expect(resultOf(always, 'group-state')?.result).toBe('FAIL')
    expect(resultOf([...sampled([[1, 1]]), ...always], 'group-state')?.result).toBe('PASS')
  })

  it('fails for a streams group that stays NotReady, although it has no lag', () => {
    expect(resultOf(sampled([[1, 1]], 'NotReady'), 'group-state')?.result).toBe('FAIL')
  })

  it('is unknown without samples', () => {
    expect(checkConsumerLag({ why: 'no coordinator' }).map(({ result }) => result)).toEqual([
      'UNKNOWN',
      'UNKNOWN',
      'UNKNOWN',
    ])
  })
})

it('skips the lag checks in a cluster without consumer groups', () => {
  expect(checkConsumerLag([{ at: 0, groups: [] }]).map(({ result }) => result)).toEqual([
    'NOT_CHECKED',
    'NOT_CHECKED',
    'NOT_CHECKED',
  ])
})
