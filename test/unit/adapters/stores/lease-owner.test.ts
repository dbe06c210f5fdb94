// When a lease may be taken over. On real servers, a takeover that comes too early shows only with unlucky timing.
import { expect, it } from 'vitest'
import { createLeaseOwner, isLeaseFree } from '../../../../src/adapters/stores/lease-owner.ts'
import { seconds } from '../../../../src/units.ts'

it('keeps a lease for one more second after it expires, because servers round its time down', () => {
  const owner = createLeaseOwner('kdr protect', seconds(2))
  expect([2001, 3000, 3001].map((age) => isLeaseFree(owner, age))).toEqual([false, false, true])
})
