// A move lifts its own fence of ACLs, and keeps the DENY ACLs of the user that look like a part of it.
import { expect, it } from 'vitest'
import { type AclBinding, toAclKey } from '../../../src/model/contents.ts'
import { PAIR_RECORD_TOPIC } from '../../../src/model/pair/pair.ts'
import { seconds } from '../../../src/units.ts'
import { openPair, RECOVERED } from '../failover-setup.ts'
import { type Alias, APP_ACL, type SimPair } from '../pair.ts'
import { appendRecord, readLog } from '../pair-mirror.ts'

const DENIAL: AclBinding = { ...APP_ACL, resourceName: 'prices', patternType: 'PREFIXED', permission: 'DENY' }

const deny = (pair: SimPair, alias: Alias) => pair[alias].security.acls?.set(toAclKey(DENIAL), DENIAL)
const listDenials = (pair: SimPair, alias: Alias) =>
  [...(pair[alias].security.acls?.values() ?? [])].filter(({ permission }) => permission === 'DENY')

const move = async (pair: SimPair, kind: Parameters<SimPair['run']>[0]) => {
  const result = await pair.run(kind)
  expect(result, result.why).toMatchObject(RECOVERED)
  await pair.wait(seconds(6))
  return result
}

it.each(['failover', 'failover-planned'] as const)("a %s keeps the user's DENY ACL on the standby", async (kind) => {
  const pair = await openPair({ mirror: 'connect' })
  deny(pair, 'b')
  if (kind === 'failover') await pair.losePrimary()
  const { report } = await move(pair, kind)
  expect(listDenials(pair, 'b')).toEqual([DENIAL])
  expect(report?.open).toContainEqual(expect.stringMatching(/^west keeps your DENY ACLs.*User:shop to prices/))
})

it("a failback keeps the user's DENY ACL on the primary, also one that is newer than the first move", async () => {
  const pair = await openPair({ mirror: 'connect' })
  for (const expected of [[], [DENIAL]]) {
    await move(pair, 'failover-planned')
    await move(pair, 'failback')
    expect(listDenials(pair, 'a')).toEqual(expected)
    deny(pair, 'a')
  }
})

it('lifts the fence of an older kdr, which has not noted the ACLs of the user', async () => {
  const pair = await openPair({ mirror: 'connect' })
  await move(pair, 'failover-planned')
  for (const cluster of [pair.a, pair.b]) {
    const { key, value } = readLog(cluster, PAIR_RECORD_TOPIC).at(-1) ?? {}
    const { userDenials: _, ...older } = JSON.parse(String(value))
    appendRecord(cluster, PAIR_RECORD_TOPIC, 0, String(key), JSON.stringify(older))
  }
  // The fence does not cover this new topic.
  appendRecord(pair.b, 'returns', 0, 'key', 'value')
  await move(pair, 'failback')
  expect(listDenials(pair, 'a')).toEqual([])
})
