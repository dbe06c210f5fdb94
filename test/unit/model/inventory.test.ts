// The comparison of two inventories.
import { expect, test } from 'vitest'
import { toBrokerSettingKey } from '../../../src/model/contents.ts'
import { compareInventories, type InventoryGap } from '../../../src/model/inventory/compare.ts'
import { describeMissing, describeUncompared } from '../../../src/model/inventory/describe.ts'
import {
  type Inventory,
  type InventoryPartition,
  toAccessInventory,
  toUnknownInventory,
} from '../../../src/model/inventory/inventory.ts'
import { known, unknown } from '../../../src/model/known.ts'

const read = <T>(value: T) => known(value, 'test')
const UNREAD = unknown('no answer', 'test')
const EMPTY: Inventory = {
  ...toAccessInventory({}, 'test'),
  topics: new Map(),
  complete: read(true),
  settings: read(new Set()),
  schemas: read({ versions: [], removed: [] }),
  groups: read(new Map()),
}
const withLogs = (id: string, ...logs: InventoryPartition[]): Inventory => ({
  ...EMPTY,
  topics: new Map([['orders', { id, partitions: logs.map(read), overrides: read(new Map()) }]]),
})
const withUser = (mechanism: string, iterations: number): Inventory => ({
  ...EMPTY,
  ...toAccessInventory({ scramUsers: [{ user: 'alice', mechanisms: [{ mechanism, iterations }] }] }, 'test'),
})
const listMissing = (earlier: Inventory, later: Inventory, gap: InventoryGap = 'time') =>
  describeMissing(compareInventories(earlier, later, gap).missing)

test.each<[string, InventoryGap, Inventory, string[]]>([
  ['expired records', 'time', withLogs('a', { start: 100n, end: 100n }), []],
  ['a shorter log', 'time', withLogs('a', { start: 40n, end: 90n }), ['10 records of orders-0']],
  ['an emptied log', 'time', withLogs('a', { start: 0n, end: 0n }), ['60 records of orders-0']],
  ['another id', 'time', withLogs('b', { start: 0n, end: 500n }), ['former topic orders']],
  ['new offsets', 'restore', withLogs('b', { start: 0n, end: 50n }), []],
  ['too few records', 'restore', withLogs('b', { start: 60n, end: 100n }), ['10 records of orders-0']],
  ['an empty copy', 'mirror', withLogs('b', { start: 0n, end: 0n }), []],
  ['too few partitions', 'mirror', withLogs('b'), ['1 partition of orders']],
  ['no topic', 'mirror', EMPTY, ['topic orders']],
])('judges %s across a gap of the kind %s', (_, gap, later, missing) => {
  expect(listMissing(withLogs('a', { start: 40n, end: 100n, records: 50 }), later, gap)).toEqual(missing)
})

test('misses a user only if its mechanism is gone', () => {
  const earlier = withUser('SCRAM-SHA-256', 4096)
  expect(listMissing(earlier, withUser('SCRAM-SHA-256', 8192))).toEqual([])
  expect(listMissing(earlier, withUser('SCRAM-SHA-512', 4096))).toEqual(['SCRAM user alice'])
})

test('gives the value that a setting has instead', () => {
  const withValue = (value: string) => ({ ...EMPTY, settings: read(new Set([toBrokerSettingKey(1, 'key', value)])) })
  expect(compareInventories(withValue('1'), withValue('2'), 'time').missing).toEqual([
    { kind: 'broker-setting', broker: 1, key: 'key', value: '1', found: '2' },
  ])
})

test('misses no schema whose deletion is recorded', () => {
  const versions = [{ subject: 'orders-value', version: 1, id: 7, deleted: false }]
  const earlier = { ...EMPTY, schemas: read({ versions, removed: [] }) }
  expect(listMissing(earlier, EMPTY)).toEqual(['schema orders-value 1 (id 7)'])
  expect(listMissing(earlier, { ...EMPTY, schemas: read({ versions: [], removed: ['orders-value 1'] }) })).toEqual([])
})

test('reports an unread part as not compared, if it had something to lose', () => {
  const earlier = { ...withUser('SCRAM-SHA-256', 4096), topics: withLogs('a').topics }
  const { missing, uncompared } = compareInventories(earlier, toUnknownInventory(UNREAD), 'time')
  expect(missing).toEqual([])
  expect(describeUncompared(uncompared)).toEqual(['topics, SCRAM users (no answer)'])
  expect(compareInventories({ ...EMPTY, acls: UNREAD }, EMPTY, 'time').uncompared).toEqual([
    { kind: 'acl', side: 'earlier', why: 'no answer' },
  ])
})
