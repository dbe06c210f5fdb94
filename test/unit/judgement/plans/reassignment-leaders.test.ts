// Which leaders are not where they are preferred.
import { describe, expect, it } from 'vitest'
import { computeLeaderImbalance, listNonPreferredLeaders } from '../../../../src/judgement/plans/reassignment.ts'
import { withFacts } from '../../../helpers/facts.ts'
import { changeRows, makeHealthySurvey, makeRow, withDeadBroker } from '../../../helpers/survey.ts'

describe('preferred leaders', () => {
  const moved = changeRows(withDeadBroker(makeHealthySurvey(), 2), (one) => ({ ...one, isr: one.replicas }))
  it('lists the partitions whose preferred replica is in the ISR but does not lead', () => {
    expect(listNonPreferredLeaders(withFacts(moved, 'partitions'), 2)).toEqual([
      { topic: '__consumer_offsets', partition: 1 },
      { topic: 'orders', partition: 1 },
      { topic: 'orders', partition: 4 },
    ])
    expect(listNonPreferredLeaders(withFacts(moved, 'partitions'))).toHaveLength(3)
    expect(listNonPreferredLeaders(withFacts(moved, 'partitions'), 1)).toEqual([])
    expect(listNonPreferredLeaders(withFacts(withDeadBroker(makeHealthySurvey(), 2), 'partitions'), 2)).toEqual([])
  })
  it('computes the share of partitions that their preferred replica does not lead', () => {
    expect(
      computeLeaderImbalance([
        makeRow('a', 0, [1, 2]),
        makeRow('a', 1, [1, 2], { leader: 2 }),
        makeRow('a', 2, [1], { leader: -1 }),
      ]),
    ).toBe(0.5)
    expect(computeLeaderImbalance([])).toBe(0)
  })
})
