// The size limit that kdr advises for a full disk must make Kafka delete a segment.
import { expect, it } from 'vitest'
import { planSizeLimit } from '../../../src/steps/disks/retention-advice.ts'
import { GIB, MIB } from '../../../src/units.ts'

const NO_LIMIT = -1

it('halves a topic with equal partitions', () => {
  expect(planSizeLimit([8 * GIB, 8 * GIB], GIB, NO_LIMIT)).toEqual({
    needsSegments: false,
    limit: 4 * GIB,
    frees: 8 * GIB,
  })
})

it('takes the space from the large partition of a skewed topic', () => {
  expect(planSizeLimit([GIB, GIB, 18 * GIB], GIB, NO_LIMIT)).toEqual({
    needsSegments: false,
    limit: 8 * GIB,
    frees: 10 * GIB,
  })
})

it('stays a whole segment below the largest partition', () => {
  const plan = planSizeLimit([1500 * MIB], GIB, NO_LIMIT)
  expect(plan?.limit).toBeLessThan(1500 * MIB - GIB)
  expect(plan?.frees).toBe(GIB)
})

it('never raises the limit in force', () => {
  expect(planSizeLimit([20 * GIB], GIB, 4 * GIB)?.limit).toBe(2 * GIB)
})

it('asks for smaller segments if a partition may consist of one', () => {
  expect(planSizeLimit([800 * MIB], GIB, NO_LIMIT)).toEqual({ needsSegments: true, limit: 200 * MIB, frees: 400 * MIB })
})

it('has no limit for tiny partitions', () => {
  expect(planSizeLimit([MIB, MIB], GIB, NO_LIMIT)).toBeNull()
})
