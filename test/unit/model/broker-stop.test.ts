// What proves that a lost cluster had stopped, and what does not.
import { expect, it } from 'vitest'
import { type BrokerFinding, findProvenStop, toBrokerFinding } from '../../../src/model/broker-stop.ts'
import { known, unknown } from '../../../src/model/known.ts'
import type { ClusterNode } from '../../../src/model/node.ts'

const HERE = { context: null, engine: 'unix:///docker.sock', project: 'shop' }
const ELSEWHERE = { ...HERE, project: 'staging' }
const lastSeen = { at: 100, location: HERE, addresses: ['a:9092', 'b:9092'] }
const broker = (more: Partial<ClusterNode> = {}) =>
  ({ roles: ['broker'], state: known('stopped', 'test'), addresses: [], ...more }) as ClusterNode
const ended = (...times: readonly number[]) => times.map((stoppedAt) => broker({ stoppedAt }))
const found = (at: number, more: Partial<BrokerFinding> = {}) => ({
  at,
  isStopped: true,
  location: HERE,
  addresses: [],
  ...more,
})

it.each([
  ['the last end that the platform has recorded', [found(300)], ended(110, 120), 120],
  ['the first finding', [found(200), found(300)], [], 200],
  ['a finding on the hosts of the backup', [found(200, { location: null, addresses: lastSeen.addresses })], [], 200],
  ['the finding after a sighting', [found(200), found(250, { isStopped: false }), found(300)], [], 300],
  ['the end of a broker that ran again after a finding', [found(200)], ended(110, 400), 400],
  ['nothing, if a broker has no record', [], [...ended(110), broker()], null],
  ['nothing, if a broker is no longer listed', [], ended(110), null],
  ['nothing from before the last backup', [found(90)], ended(80, 85), null],
  ['nothing from another place', [found(200, { location: ELSEWHERE })], [], null],
  ['nothing from only some hosts', [found(200, { location: null, addresses: ['a:9092'] })], [], null],
  ['nothing while a broker runs', [found(200)], [broker({ state: known('running', 'test') })], null],
])('takes as proof %s', (_, findings, nodes, expected) => {
  expect(findProvenStop({ lastSeen, findings }, nodes, HERE)).toBe(expected)
})

it('ignores the records of the platform in another place', () => {
  expect(findProvenStop({ lastSeen, findings: [] }, ended(110, 120), ELSEWHERE)).toBeNull()
})

it('makes no finding while a broker is unreachable', () => {
  expect(toBrokerFinding([broker(), broker({ state: unknown('no answer', 'test') })], HERE, 200)).toBeNull()
})
