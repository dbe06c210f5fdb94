// When a lease may be taken over. The contract of buckets shows this on real servers, but only if its timing is unlucky.
import { expect, it } from 'vitest'
import { createLeaseOwner, isLeaseFree } from '../../../../src/adapters/stores/lease-owner.ts'
import { seconds } from '../../../../src/units.ts'

it('frees a lease only one second after its end, because servers round its time down', () => {
  const owner = createLeaseOwner('kdr protect', seconds(2))
  expect([2001, 3000, 3001].map((age) => isLeaseFree(owner, age))).toEqual([false, false, true])
})
