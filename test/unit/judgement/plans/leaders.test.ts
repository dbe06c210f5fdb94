// Which leaders are not where they are preferred.
import { describe, expect, it } from 'vitest'
import { leaderSkew, skewedLeaders } from '../../../../src/judgement/plans/leaders.ts'
import { blind, changeRows, dead, healthy, row } from '../../../helpers/survey.ts'

describe('skewedLeaders', () => {
  const moved = changeRows(dead(healthy(), 2), (one) => ({ ...one, isr: one.replicas }))
  it('lists what prefers a broker that is in the ISR and does not lead it', () => {
    expect(skewedLeaders(moved, 2)).toEqual([
      { topic: '__consumer_offsets', partition: 1 },
      { topic: 'orders', partition: 1 },
      { topic: 'orders', partition: 4 },
    ])
    expect(skewedLeaders(moved)).toHaveLength(3)
    expect(skewedLeaders(moved, 1)).toEqual([])
    expect(skewedLeaders(dead(healthy(), 2), 2)).toEqual([])
    expect(skewedLeaders({ ...moved, partitions: blind })).toEqual([])
  })
  it('counts the share', () => {
    expect(leaderSkew([row('a', 0, [1, 2]), row('a', 1, [1, 2], { leader: 2 }), row('a', 2, [1], { leader: -1 })])).toBe(0.5)
    expect(leaderSkew([])).toBe(0)
  })
})
