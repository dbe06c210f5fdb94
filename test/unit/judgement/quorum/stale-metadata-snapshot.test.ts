// Whether older metadata may be restored next to the brokers' disks: never if it would elect a replica that lacks
// committed records, in no start order that would do so, and not at all if the disks have changed since.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import {
  parseZooKeeperMetadata,
  planSnapshotRestore,
  type ReplicasByBroker,
  type ZooKeeperMetadata,
} from '../../../../src/judgement/quorum/stale-metadata.ts'
import type { ReplicaOnDisk } from '../../../../src/model/disks.ts'

const replica = (partition: number, change: Partial<ReplicaOnDisk> = {}): ReplicaOnDisk => ({
  topic: 'orders',
  partition,
  topicId: 'id',
  end: 10,
  highWatermark: 10,
  epoch: 3,
  epochStart: 0,
  written: 3,
  writtenAt: null,
  machineSince: null,
  producerId: null,
  ...change,
})
const record = (isrs: readonly (readonly number[])[], change: Partial<ZooKeeperMetadata> = {}): ZooKeeperMetadata => ({
  clusterId: 'c',
  topics: new Map([
    [
      'orders',
      { id: 'id', partitions: new Map(isrs.map((isr, at) => [at, { replicas: [1, 2, 3], isr, leaderEpoch: 3 }])) },
    ],
  ]),
  producerIds: 999n,
  ...change,
})
const disks = (...ends: readonly (readonly number[])[]): ReplicasByBroker => {
  const committed = (ends[0] ?? []).map((_, at) => [...ends.map((of) => of[at] ?? 0)].sort((a, b) => b - a)[0] ?? 0)
  return new Map(
    ends.map((of, at) => [
      at + 1,
      of.map((end, partition) => replica(partition, { end, highWatermark: Math.min(end, committed[partition] ?? 0) })),
    ]),
  )
}

describe('the restore of a ZooKeeper snapshot', () => {
  it('starts the brokers in their normal order if the snapshot is as new as the disks', () => {
    expect(planSnapshotRestore(record([[1, 2, 3]]), disks([10], [10], [10]))).toMatchObject({
      problems: [],
      order: [1, 2, 3],
      late: [],
    })
  })

  it('starts brokers that lack records last', () => {
    expect(planSnapshotRestore(record([[1, 2, 3]]), disks([4], [10], [10]))).toMatchObject({
      problems: [],
      order: [2, 3, 1],
      late: [1],
    })
  })

  it('is refused if no electable replica has every committed record, or if every start order loses some', () => {
    expect(planSnapshotRestore(record([[1]]), disks([4], [10], [10])).problems).toEqual([
      expect.stringContaining('no replica that the snapshot would elect'),
    ])
    expect(
      planSnapshotRestore(
        record([
          [1, 2],
          [1, 2],
        ]),
        disks([4, 9], [10, 3]),
      ).problems,
    ).toEqual([expect.stringContaining('every start order loses some')])
  })

  it('uses a start order that a StatefulSet allows, and is refused if no such order is safe', () => {
    const beside = (started: readonly number[], next: number) =>
      started.length === 0 || started.includes(next - 1) || started.includes(next + 1)
    const missing2 = record([
      [1, 3],
      [1, 3],
    ])
    expect(planSnapshotRestore(missing2, disks([10, 10], [10, 10], [10, 10]))).toMatchObject({ order: [1, 3, 2] })
    expect(planSnapshotRestore(missing2, disks([10, 10], [10, 10], [10, 10]), beside)).toMatchObject({
      problems: [],
      order: [1, 2, 3],
    })
    const last2 = record([
      [1, 2],
      [2, 3],
    ])
    expect(planSnapshotRestore(last2, disks([10, 0], [4, 3], [0, 10]))).toMatchObject({
      problems: [],
      order: [1, 3, 2],
      late: [2],
    })
    expect(planSnapshotRestore(last2, disks([10, 0], [4, 3], [0, 10]), beside).problems).toEqual([
      expect.stringContaining('unbroken range of ordinals'),
    ])
  })

  it.each([
    ['lacks a partition that is on a disk', { topics: new Map() }, {}, 'does not have this partition'],
    ['has another topic id than a disk', {}, { topicId: 'other' }, 'with another id'],
    ['has a lower leader epoch than a disk', {}, { epoch: 4 }, 'leaders were elected after'],
    ['has assigned fewer producer ids than a disk shows', {}, { producerId: 1000n }, 'producer id 1000'],
  ])('is refused if the snapshot %s', (_, change, own, why) => {
    const now = new Map([[1, [replica(0, own)]]])
    expect(planSnapshotRestore(record([[1]], change), now).problems).toEqual([expect.stringContaining(why)])
  })

  it('names the topics that the snapshot brings back although no disk has them', () => {
    expect(planSnapshotRestore(record([[1]]), new Map([[1, []]]))).toMatchObject({ problems: [], revived: ['orders'] })
  })

  it('starts no broker that could be elected without committed records, for any contents of the disks', async () => {
    const ends = fc.array(fc.array(fc.nat(4), { minLength: 3, maxLength: 3 }), { minLength: 3, maxLength: 3 })
    const isrs = fc.array(fc.subarray([1, 2, 3], { minLength: 1 }), { minLength: 3, maxLength: 3 })
    await fc.assert(
      fc.property(ends, isrs, (of, isr) => {
        const { problems, order } = planSnapshotRestore(record(isr), disks(...of))
        if (problems.length > 0) return
        expect([...order].sort()).toEqual([1, 2, 3])
        for (const [partition, own] of isr.entries()) {
          const first = order.find((broker) => own.includes(broker)) ?? 0
          expect(of[first - 1]?.[partition]).toBeGreaterThanOrEqual(Math.max(...of.map((disk) => disk[partition] ?? 0)))
        }
      }),
    )
  })
})

describe('parseZooKeeperMetadata', () => {
  it('reads the cluster id, topics, ISRs and assigned producer ids from the znodes', () => {
    const json = (value: unknown) => Buffer.from(JSON.stringify(value))
    const found = parseZooKeeperMetadata(
      new Map([
        ['/cluster/id', json({ version: '1', id: 'abc' })],
        ['/brokers/topics/orders', json({ partitions: { 0: [1, 2] }, topic_id: 'x', version: 3 })],
        [
          '/brokers/topics/orders/partitions/0/state',
          json({ leader: 1, leader_epoch: 7, isr: [2, 1], controller_epoch: 3, version: 1 }),
        ],
        ['/latest_producer_id_block', json({ version: 1, broker: 1, block_start: '1000', block_end: '1999' })],
      ]),
    )
    expect(found).toEqual({
      clusterId: 'abc',
      topics: new Map([
        ['orders', { id: 'x', partitions: new Map([[0, { replicas: [1, 2], isr: [2, 1], leaderEpoch: 7 }]]) }],
      ]),
      producerIds: 1999n,
    })
  })
})
