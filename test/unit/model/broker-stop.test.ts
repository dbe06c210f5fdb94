// What proves that a lost cluster had stopped, and what does not.
import { expect, it } from 'vitest'
import { findProvenStop } from '../../../src/model/broker-stop.ts'
import { known, unknown } from '../../../src/model/known.ts'
import type { ClusterNode } from '../../../src/model/node.ts'

const HERE = { context: null, engine: 'unix:///docker.sock', project: 'shop' }
const ELSEWHERE = { ...HERE, project: 'staging' }
const lastSeen = { at: 100, location: HERE, addresses: ['a:9092', 'b:9092'] }
const broker = (more: Partial<ClusterNode> = {}) =>
  ({ roles: ['broker'], state: known('stopped', 'test'), addresses: [], ...more }) as ClusterNode
const ended = (...times: readonly number[]) => times.map((stoppedAt) => broker({ stoppedAt }))

it.each([
  ['the last end that the platform has recorded', ended(110, 120), 120],
  ['nothing, if a broker has no record', [...ended(110), broker()], null],
  ['nothing, if a broker is no longer listed', ended(110), null],
  ['nothing, if no broker is listed', [], null],
  ['nothing from before the last backup', ended(80, 85), null],
  ['nothing while a broker runs', [...ended(110), broker({ stoppedAt: 120, state: known('running', 'test') })], null],
  ['nothing from a stale status', [...ended(110), broker({ stoppedAt: 120, state: unknown('stale', 'test') })], null],
])('takes as proof %s', (_, nodes, expected) => {
  expect(findProvenStop({ lastSeen }, nodes, HERE)).toBe(expected)
})

it('ignores the records of the platform in another place', () => {
  expect(findProvenStop({ lastSeen }, ended(110, 120), ELSEWHERE)).toBeNull()
  expect(findProvenStop({ lastSeen }, ended(110, 120), null)).toBeNull()
})
