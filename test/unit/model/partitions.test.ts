// The columns give back what was put into them, and the ISR on record is what KIP-966 makes of it.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import {
  getLastKnownIsr,
  listElectableReplicas,
  type PartitionRow,
  PartitionTable,
} from '../../../src/model/partitions.ts'
import { makeRow, makeTopic } from '../../helpers/survey.ts'

const ids = fc.uniqueArray(fc.integer({ min: 0, max: 2_147_483_647 }), { maxLength: 6 })
const some = fc.record({
  name: fc.string({ minLength: 1, maxLength: 8 }),
  partition: fc.nat(50_000),
  leader: fc.integer({ min: -1, max: 9 }),
  leaderEpoch: fc.integer({ min: -1 }),
  replicas: ids,
  isr: ids,
  elr: fc.option(ids),
  lastKnownElr: ids,
})
const rowsOf = fc.uniqueArray(some, { maxLength: 40, selector: (one) => `${one.name}\0${one.partition}` }).map((all) =>
  all.map(
    ({ name, elr, lastKnownElr, ...rest }): PartitionRow => ({
      ...rest,
      topic: name,
      elr,
      lastKnownElr: elr === null ? null : lastKnownElr,
    }),
  ),
)
const order = (a: PartitionRow, b: PartitionRow) => {
  if (a.topic === b.topic) return a.partition - b.partition
  return a.topic < b.topic ? -1 : 1
}
const topicsOf = (rows: readonly PartitionRow[]) =>
  [...new Set(rows.map((one) => one.topic))].map((name) => makeTopic(name))

describe('PartitionTable', () => {
  it('returns every row, sorted by topic and partition', async () => {
    await fc.assert(
      fc.property(rowsOf, (rows) => {
        const table = PartitionTable.of(topicsOf(rows), rows)
        expect(table.size).toBe(rows.length)
        expect([...table.rows()]).toEqual([...rows].sort(order))
        expect([...table.map((one) => ({ ...one })).rows()]).toEqual([...table.rows()])
      }),
    )
  })

  it('finds each partition, the rows of each topic, and every broker with a replica', async () => {
    await fc.assert(
      fc.property(rowsOf, (rows) => {
        const table = PartitionTable.of([...topicsOf(rows), makeTopic('a topic without partitions')], rows)
        for (const one of rows) {
          expect(table.find(one)).toEqual(one)
          expect([...table.rowsOf(one.topic)]).toEqual(rows.filter((other) => other.topic === one.topic).sort(order))
        }
        expect(table.find({ topic: 'a topic without partitions', partition: 0 })).toBeUndefined()
        expect(table.find({ topic: 'a missing topic', partition: 0 })).toBeUndefined()
        expect([...table.rowsOf('a missing topic')]).toEqual([])
        expect(table.hosts()).toEqual(new Set(rows.flatMap(({ replicas }) => replicas)))
      }),
    )
  })

  it('stores equal lists of brokers once', () => {
    const table = PartitionTable.of(
      [makeTopic('t')],
      [makeRow('t', 0, [1, 2, 3]), makeRow('t', 1, [1, 2, 3]), makeRow('t', 2, [1, 2])],
    )
    expect(table.row(0).replicas).toBe(table.row(1).isr)
    expect(table.row(2).replicas).toEqual([1, 2])
    expect(table.map((one) => one)).toBe(table)
  })
})

it('no replica is electable if the ELR lists only former replicas', () => {
  const row = makeRow('t', 0, [1, 2], { leader: -1, isr: [], elr: [3], lastKnownElr: [1] })
  expect(listElectableReplicas(row)).toEqual([])
})

describe('getLastKnownIsr', () => {
  const of = (change: Partial<PartitionRow>) => getLastKnownIsr(makeRow('t', 0, [1, 2, 3], change))
  it.each([
    ['returns the ISR', { isr: [1, 2] }, [1, 2]],
    ['returns the union of the ISR and the ELR', { isr: [1], elr: [2] }, [1, 2]],
    ['returns the last in-sync replica that ZooKeeper keeps', { isr: [2], leader: -1 }, [2]],
    ['ignores a former replica in the ELR', { isr: [], leader: -1, elr: [3, 4] }, [3]],
    ['returns the ELR if the ISR is empty', { isr: [], leader: -1, elr: [3] }, [3]],
    [
      'ignores the last known ELR, because electing it would be unclean',
      { isr: [], leader: -1, elr: [], lastKnownElr: [2] },
      null,
    ],
    [
      'returns the only replica of a partition even if its ELR is empty',
      { replicas: [2], isr: [], leader: -1, elr: [], lastKnownElr: [2] },
      [2],
    ],
    ['returns null if ISR and ELR are both empty', { isr: [], leader: -1, elr: [], lastKnownElr: [] }, null],
    ['returns null for a leaderless partition whose ELR could not be read', { isr: [1], leader: -1, elr: null }, null],
    [
      'returns the ISR of a partition with a leader even if the ELR could not be read',
      { isr: [1], leader: 1, elr: null },
      [1],
    ],
  ] as const)('%s', (_, change, record) => {
    expect(of(change)).toEqual(record)
  })
})
