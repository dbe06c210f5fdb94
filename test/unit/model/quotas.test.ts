// Which quotas a restore sets only after its load.
import { expect, it } from 'vitest'
import { toQuotaKeys } from '../../../src/model/contents.ts'
import { selectPostponedQuotas } from '../../../src/model/quotas.ts'

const makeQuota = (names: Readonly<Record<string, string | null>>, rate = 100) => ({
  entity: Object.entries(names).map(([type, name]) => ({ type, name })),
  values: { producer_byte_rate: rate },
})

it.each<[Record<string, string | null>, string | null, boolean]>([
  [{ user: null }, 'User:ops', true],
  [{ user: 'ops' }, 'User:ops', true],
  [{ user: 'shop' }, 'User:ops', false],
  [{ user: 'shop' }, null, true],
  [{ 'client-id': null }, 'User:ops', true],
  [{ 'client-id': 'kdr' }, 'User:ops', true],
  [{ 'client-id': 'shop' }, null, false],
  [{ user: 'ops', 'client-id': null }, 'User:ops', true],
  [{ user: 'ops', 'client-id': 'shop' }, 'User:ops', false],
  [{ user: 'shop', 'client-id': 'kdr' }, 'User:ops', false],
  [{ ip: '192.0.2.1' }, 'User:ops', true],
])('the quota of %j is postponed for the principal %s: %s', (names, principal, isPostponed) => {
  expect(selectPostponedQuotas([makeQuota(names)], principal, new Set())).toHaveLength(Number(isPostponed))
})

it("postpones neither a quota that the cluster already has, nor kdr's exemption from it", () => {
  const [existing, exemption] = [makeQuota({ user: null }), makeQuota({ user: 'ops' }, 1e9)]
  expect(selectPostponedQuotas([existing, exemption], 'User:ops', new Set(toQuotaKeys(existing)))).toEqual([])
})

it.each([
  [500, true],
  [2e9, false],
])("a quota of %i that replaces kdr's own of 1e9, beside a default of 100, is postponed: %s", (rate, isPostponed) => {
  const existing = new Set([makeQuota({ user: null }), makeQuota({ user: 'ops' }, 1e9)].flatMap(toQuotaKeys))
  const quota = makeQuota({ user: 'ops', 'client-id': 'kdr' }, rate)
  expect(selectPostponedQuotas([quota], 'User:ops', existing)).toHaveLength(Number(isPostponed))
})
