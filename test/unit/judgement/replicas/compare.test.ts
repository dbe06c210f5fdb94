// Which broker may start, by the disks of a partition's replicas: what counts as lacking records, the guard, and the start order.
import { describe, expect, it } from 'vitest'
import { foreignFolders, recordsKeptAtStart } from '../../../../src/judgement/guards/replica-guards.ts'
import { startOrder } from '../../../../src/judgement/plans/start-order.ts'
import { compareExposed, type ReplicaFacts, withEpochsOfDisks } from '../../../../src/judgement/replicas/compare.ts'
import type { PartitionRow } from '../../../../src/model/partitions.ts'
import type { ReplicaOnDisk } from '../../../../src/model/replicas.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { hours, minutes, seconds } from '../../../../src/units.ts'
import { factsOf, log, removed } from '../../../helpers/replicas.ts'
import { blind, dead, healthy, type Kind, row, seen, table, topic } from '../../../helpers/survey.ts'

type Disks = readonly (readonly ReplicaOnDisk[] | null)[]

const allDown = (kind: Kind, ...rows: readonly PartitionRow[]): Survey => ({
  ...[1, 2, 3].reduce(dead, healthy(kind)),
  partitions: table([topic('orders')], rows),
})
const waitingFor = (isr: readonly number[], partition = 0, replicas = [1, 2, 3]): PartitionRow => row('orders', partition, replicas, { leader: -1, isr })
const LAST_IN_SYNC = allDown('zookeeper', waitingFor([1]))
const CRASHED_ROW = row('orders', 0, [1, 2, 3], { leader: -1, isr: [], elr: [], lastKnownElr: [3] })
const CRASHED = allDown('kraft', CRASHED_ROW)

const refusalOf = (now: Survey, facts: ReplicaFacts, broker: number) => recordsKeptAtStart(() => facts).check(now, { broker })
const refused = (now: Survey, disks: Disks): readonly number[] => [1, 2, 3].filter((broker) => refusalOf(now, factsOf(disks), broker) !== null)
const planOf = (now: Survey, disks: Disks, blank: 'held' | 'too' = 'held') => startOrder(now, [1, 2, 3], blank, compareExposed(now, factsOf(disks), [1, 2, 3]))
const orderOf = (now: Survey, disks: Disks): readonly number[] => planOf(now, disks).order.map(({ broker }) => broker)

describe('the last broker in sync', () => {
  const whole = log(1000, { highWatermark: 1000 })

  it('starts first and without a question if its disk has every record', () => {
    expect(refused(LAST_IN_SYNC, [whole, log(900), log(0)])).toEqual([])
    expect(orderOf(LAST_IN_SYNC, [whole, log(900), log(0)])[0]).toBe(1)
  })

  it.each<[string, readonly ReplicaOnDisk[], string]>([
    ['its folder was removed', removed(1000), 'has no folder of the partition, and lacks 1000 records of broker 2'],
    ['its folder and its checkpoint were removed', [], 'has no folder of the partition'],
    ['its log was cut', log(400, { highWatermark: 1000 }), 'was cut short, and lacks 600 records'],
    ['its disk is an older copy', log(400, { highWatermark: 400 }), 'is behind, and lacks 600 records'],
    ['its folder is of another topic', log(2000, { topicId: 'other' }), 'has a folder without the id of this topic'],
  ])('starts after a broker that has the records if %s', (_, own, words) => {
    const disks = [own, whole, log(900)]
    expect(refused(LAST_IN_SYNC, disks)).toEqual([1])
    expect(refusalOf(LAST_IN_SYNC, factsOf(disks), 1)).toMatchObject({
      guard: 'UNCLEAN',
      because: expect.stringContaining(words),
      force: { as: 'lose-data', partitions: ['orders-0'] },
    })
    expect(orderOf(LAST_IN_SYNC, disks).slice(0, 2)).toEqual([2, 1])
  })

  it('needs a topic id with KRaft, and none with ZooKeeper', () => {
    const disks = [log(1000, { topicId: null }), whole, whole]
    expect(refused(LAST_IN_SYNC, disks)).toEqual([])
    expect(refused(allDown('kraft', waitingFor([1])), disks)).toEqual([1])
  })

  it('does not start on the folder of another topic with ZooKeeper, where it would never replicate the partition', () => {
    const facts = factsOf([log(5, { topicId: 'other' }), whole, whole])
    expect(foreignFolders(LAST_IN_SYNC, facts, 1)).toMatchObject({ blocked: expect.stringContaining('orders-0') })
    expect(foreignFolders(LAST_IN_SYNC, facts, 2)).toBeNull()
    expect(foreignFolders(allDown('kraft', waitingFor([1])), facts, 1)).toBeNull()
  })

  it('is compared by leader epoch before offset', () => {
    const later = log(95, { written: 6, epoch: 6, epochStart: 90, highWatermark: 95 })
    expect(refused(LAST_IN_SYNC, [later, log(100, { highWatermark: 90 }), log(90)])).toEqual([])
    expect(refused(LAST_IN_SYNC, [log(100, { highWatermark: 90 }), later, log(90)])).toEqual([1])
  })

  it('has no safe start if it has led with an empty log and has new records, unless the topic allowed that', () => {
    const disks = [log(5, { written: 6, epoch: 6, epochStart: 0, highWatermark: 5 }), whole, whole]
    expect(refusalOf(LAST_IN_SYNC, factsOf(disks), 1)?.instead).toContain('no replica has every record')
    expect(refusalOf(LAST_IN_SYNC, factsOf(disks, { uncleanTopics: new Set(['orders']) }), 1)).toBeNull()
  })

  it('does not start on a disk that could not be read, unless it has the only replica', () => {
    expect(refusalOf(LAST_IN_SYNC, factsOf([null, whole, whole]), 1)).toMatchObject({ blind: true, force: { partitions: ['orders-0'] } })
    expect(refused(LAST_IN_SYNC, [whole, null, null])).toEqual([])
    for (const damaged of [log(40, { highWatermark: 100 }), []])
      expect(refusalOf(LAST_IN_SYNC, factsOf([damaged, null, null]), 1)?.because).toContain('the disk of broker 2, 3 may have records that it lacks')
    expect(refused(allDown('zookeeper', waitingFor([1], 0, [1])), [null])).toEqual([])
  })

  it('asks for the loss if the only replica has no folder', () => {
    const alone = allDown('zookeeper', waitingFor([1], 0, [1]))
    expect(refusalOf(alone, factsOf([removed(70)]), 1)?.because).toContain('had 70 records')
    expect(refusalOf(alone, factsOf([removed(0)]), 1)).toBeNull()
  })

  it('needs no listing while another replica in sync runs', () => {
    expect(refusalOf(dead(healthy(), 1), factsOf([]), 1)).toBeNull()
  })
})

describe('several brokers in sync', () => {
  const now = allDown('zookeeper', waitingFor([1, 2, 3]))

  it('start with the one that reaches furthest, and without a question for records that may have been in transit', () => {
    const disks = [log(100, { highWatermark: 90 }), log(100, { highWatermark: 90 }), log(103, { highWatermark: 90 })]
    expect(refused(now, disks)).toEqual([])
    expect(orderOf(now, disks)[0]).toBe(3)
  })

  it.each<[string, Partial<ReplicaOnDisk>]>([
    ['its segment was changed later', { modifiedAt: hours(2) + seconds(3), machineSince: 0 }],
    ['its machine has started again', { machineSince: hours(3) }],
  ])('do not start with a shorter one if %s', (_, sign) => {
    const longer = log(100, { highWatermark: 0, writtenAt: hours(2), modifiedAt: hours(2), machineSince: 0 })
    expect(refused(now, [log(50, { highWatermark: 0, writtenAt: hours(2), ...sign }), longer, longer])).toEqual([1])
  })

  it('hold back two brokers that each lack what only the other has, and name what a forced start loses', () => {
    const crossed = allDown('zookeeper', waitingFor([1], 0, [1, 2]), waitingFor([2], 1, [1, 2]))
    const disks = [[...removed(10), ...log(10, { partition: 1 })], [...log(10), ...removed(10, 1)], []]
    expect(planOf(crossed, disks).held.map(({ broker }) => broker)).toEqual([1, 2])
    expect(planOf(crossed, disks, 'too').atRisk).toEqual(['orders-0'])
  })
})

describe('the last leader of a partition whose replicas all crashed', () => {
  const lacks = (...disks: Disks): boolean => refused(CRASHED, disks).includes(3)

  it('is compared with every other copy', () => {
    expect(lacks(log(9), log(8), log(9))).toBe(false)
    expect(lacks(log(9), log(12), log(10))).toBe(true)
    expect(lacks(log(12, { written: 3 }), log(9), log(9))).toBe(false)
    // Led once more before it died, and nothing was written by then.
    expect(lacks(log(9, { epoch: 5, epochStart: 9 }), log(9), log(9))).toBe(false)
    expect(lacks(log(9, { written: null, epoch: 5, epochStart: 9 }), log(9), log(9))).toBe(false)
    expect(lacks(log(9), [], [])).toBe(true)
  })

  it('lacks nothing if it took over from the leader that wrote the extra records', () => {
    const tookOver = log(9, { epoch: 5, epochStart: 9 })
    expect(lacks(log(12), log(9), tookOver)).toBe(false)
    // It lost some since.
    expect(lacks(log(12), log(9), log(9, { epoch: 5, epochStart: 10 }))).toBe(true)
    // Some of them were committed, or may have been: it was elected without them.
    expect(lacks(log(12, { highWatermark: 11 }), log(9), tookOver)).toBe(true)
    const loose = { ...CRASHED, partitions: table([topic('orders', { uncleanElection: seen(true) })], [CRASHED_ROW]) }
    expect(refused(loose, [log(12), log(9), tookOver])).toEqual([3])
    // Elected again after the partition had no leader, which after a power cut proves nothing.
    expect(lacks(log(12), log(9), log(9, { epoch: 6, epochStart: 9 }))).toBe(true)
  })

  it('has all that was committed where its machine runs on since before the last records: it was killed, not cut off from power', () => {
    const at = Date.parse('2026-12-01T03:00:00Z')
    const of = (change: Partial<ReplicaOnDisk>) => log(9, { highWatermark: 9, writtenAt: at, machineSince: at - hours(1), ...change })
    expect(lacks(of({ end: 12 }), of({}), of({}))).toBe(false)
    // Nothing was written to this one for long; another partition shows that its broker lived.
    expect(lacks(of({ end: 12 }), of({}), [...of({ writtenAt: at - hours(2) }), ...of({ partition: 1 })])).toBe(false)
    const unsure: readonly [string, Partial<ReplicaOnDisk>, Partial<ReplicaOnDisk>?][] = [
      ['its machine was started since', {}, { machineSince: at + 1 }],
      ['right before, by clocks that may differ', {}, { machineSince: at - minutes(1) }],
      ['it is not known when', {}, { machineSince: null }],
      ['its disk is of an earlier day', {}, { writtenAt: at - hours(1) }],
      ['its segment was cut', { modifiedAt: at }, { modifiedAt: at + minutes(5) }],
      ['the records bear no time', { writtenAt: null }],
      ['more of them was committed', { highWatermark: 10 }],
      ['how many were committed is not known', { highWatermark: null }],
    ]
    for (const [why, other, last = {}] of unsure) expect(lacks(of({ end: 12, ...other }), of({}), of(last)), why).toBe(true)
  })

  it('starts after the broker that has more', () => {
    expect(orderOf(CRASHED, [log(9), log(12), log(10)]).slice(0, 2)).toEqual([2, 3])
  })
})

describe('a broker whose partition has a running leader', () => {
  const now = { ...dead(healthy(), 2), partitions: table([topic('orders')], [row('orders', 0, [1, 2], { leader: 1, isr: [1] })]) }
  const withLeaderAt = (end: number, change: Partial<ReplicaFacts> = {}) =>
    refusalOf(now, factsOf([null, log(1003, { highWatermark: 1000 })], { leaderEnds: new Map([[2, new Map([['orders-0', end]])]]), ...change }), 2)

  it('does not start either while a broker that lacks them runs and is about to be elected', () => {
    const electing = { ...now, partitions: table([topic('orders')], [row('orders', 0, [1, 2], { leader: -1, isr: [1] })]) }
    const whole = log(1000, { highWatermark: 1000 })
    expect(refusalOf(electing, factsOf([log(0), whole]), 2)?.instead).toContain('stop broker 1')
    expect(refusalOf(electing, factsOf([whole, whole]), 2)).toBeNull()
  })

  it('does not start if the leader lacks its acknowledged records', () => {
    expect(withLeaderAt(0)?.because).toContain('orders-0: the leader, broker 1, lacks 1000 records')
    expect(withLeaderAt(1000)).toBeNull()
    expect(withLeaderAt(0, { uncleanTopics: new Set(['orders']) })).toBeNull()
  })
})

describe('without a partition table', () => {
  const now = { ...allDown('combined'), partitions: blind }
  const whole = log(1000, { highWatermark: 1000 })

  it('no broker with the records starts while one runs that has lost them', () => {
    const oneRuns = { ...[1, 2].reduce(dead, healthy('combined')), partitions: blind }
    expect(refusalOf(oneRuns, factsOf([whole, whole, removed(1000)]), 1)?.instead).toContain('stop broker 3')
    expect(refusalOf(oneRuns, factsOf([whole, whole, log(10, { highWatermark: 10 })]), 1)).toBeNull()
  })

  it('only a damaged copy keeps its broker from starting: a shorter one may be stale', () => {
    expect(refused(now, [removed(1000), whole, log(10, { highWatermark: 10 })])).toEqual([1])
    expect(refused(now, [whole, log(1000, { topicId: 'other' }), whole])).toEqual([2])
    expect(refused(now, [whole, whole, null])).toEqual([3])
  })
})

it('takes the last epoch of a log from its disk, where a broker knows only that of its latest timestamp', () => {
  const local = [1, 2, 3].map((broker) => ({ broker, end: 9, epoch: 2 }))
  const now = { ...LAST_IN_SYNC, logs: seen(new Map([['orders-0', { highWatermark: null, leaderEpoch: 5, local }]])) }
  const { logs } = withEpochsOfDisks(now, factsOf([log(9), log(7), null]))
  expect(logs.known && logs.value.get('orders-0')?.local.map(({ epoch }) => epoch)).toEqual([4, 2, 2])
})
