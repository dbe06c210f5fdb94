// Which broker may start, by the disks of a partition's replicas: what counts as lacking records, the guard, and the
// start order.
import { describe, expect, it } from 'vitest'
import { checkForeignFolders, recordLossAtStartGuard } from '../../../../src/judgement/guards/replicas.ts'
import {
  applyDiskEpochs,
  compareOfflinePartitions,
  type ReplicaFacts,
} from '../../../../src/judgement/loss/compare-replicas.ts'
import { planCopiesForOrder } from '../../../../src/judgement/plans/replica-copies.ts'
import { planStartOrder } from '../../../../src/judgement/plans/start-order.ts'
import type { ReplicaOnDisk } from '../../../../src/model/disks.ts'
import type { PartitionRow } from '../../../../src/model/partitions.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { hours, minutes, seconds } from '../../../../src/units.ts'
import { withFacts } from '../../../helpers/facts.ts'
import { makeRemovedReplica, makeReplicaFacts, makeReplicaLog } from '../../../helpers/replicas.ts'
import {
  asKnown,
  type ClusterKind,
  makeHealthySurvey,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

type Disks = readonly (readonly ReplicaOnDisk[] | null)[]

const allDown = (kind: ClusterKind, ...rows: readonly PartitionRow[]): Survey => ({
  ...[1, 2, 3].reduce(withDeadBroker, makeHealthySurvey(kind)),
  partitions: makeTable([makeTopic('orders')], rows),
})
const waitingFor = (isr: readonly number[], partition = 0, replicas = [1, 2, 3]): PartitionRow =>
  makeRow('orders', partition, replicas, { leader: -1, isr })
const LAST_IN_SYNC = allDown('zookeeper', waitingFor([1]))
const CRASHED_ROW = makeRow('orders', 0, [1, 2, 3], { leader: -1, isr: [], elr: [], lastKnownElr: [3] })
const CRASHED = allDown('kraft', CRASHED_ROW)

const refusalOf = (now: Survey, facts: ReplicaFacts, broker: number) =>
  recordLossAtStartGuard(() => facts).check(now, { broker })[0] ?? null
const refused = (now: Survey, disks: Disks): readonly number[] =>
  [1, 2, 3].filter((broker) => refusalOf(now, makeReplicaFacts(disks), broker) !== null)
const planOf = (now: Survey, disks: Disks, blank: 'postpone' | 'too' = 'postpone') =>
  planStartOrder(
    withFacts(now, 'brokers'),
    [1, 2, 3],
    blank,
    compareOfflinePartitions(now, makeReplicaFacts(disks), [1, 2, 3]),
  )
const orderOf = (now: Survey, disks: Disks): readonly number[] => planOf(now, disks).order.map(({ broker }) => broker)

describe('the last in-sync broker of an offline partition', () => {
  const whole = makeReplicaLog(1000, { highWatermark: 1000 })

  it('starts first, and the operator is not asked to accept a loss, if its disk has every record', () => {
    expect(refused(LAST_IN_SYNC, [whole, makeReplicaLog(900), makeReplicaLog(0)])).toEqual([])
    expect(orderOf(LAST_IN_SYNC, [whole, makeReplicaLog(900), makeReplicaLog(0)])[0]).toBe(1)
  })

  it.each<[string, readonly ReplicaOnDisk[], string]>([
    [
      'its partition folder was removed',
      makeRemovedReplica(1000),
      'has no folder of the partition, and lacks 1000 records of broker 2',
    ],
    ['its partition folder and its checkpoint were removed', [], 'has no folder of the partition'],
    ['its log was truncated', makeReplicaLog(400, { highWatermark: 1000 }), 'was cut short, and lacks 600 records'],
    ['its disk is an older copy', makeReplicaLog(400, { highWatermark: 400 }), 'is behind, and lacks 600 records'],
    [
      'its partition folder belongs to another topic id',
      makeReplicaLog(2000, { topicId: 'other' }),
      'has a folder without the id of this topic',
    ],
  ])('starts after a broker that has the records if %s', (_, own, words) => {
    const disks = [own, whole, makeReplicaLog(900)]
    expect(refused(LAST_IN_SYNC, disks)).toEqual([1])
    expect(refusalOf(LAST_IN_SYNC, makeReplicaFacts(disks), 1)).toMatchObject({
      guard: 'UNCLEAN',
      because: expect.stringContaining(words),
      force: { as: 'lose-data', partitions: ['orders-0'] },
    })
    expect(orderOf(LAST_IN_SYNC, disks).slice(0, 2)).toEqual([2, 1])
  })

  it.each([
    [
      'gets a copy of extra records that have outlasted a reboot',
      hours(3),
      [{ from: { broker: 2 }, to: { broker: 1 } }],
    ],
    ['needs no copy of the unacknowledged records of a killed broker', 0, []],
  ])('%s', (_, machineSince, expected) => {
    const log = { highWatermark: 90, writtenAt: hours(2), machineSince: 0 }
    const disks = [makeReplicaLog(90, log), makeReplicaLog(93, { ...log, machineSince }), makeReplicaLog(90, log)]
    const compared = compareOfflinePartitions(LAST_IN_SYNC, makeReplicaFacts(disks), [1, 2, 3])
    expect(planCopiesForOrder(withFacts(LAST_IN_SYNC, 'brokers'), compared, [1, 2, 3])).toMatchObject(expected)
  })

  it('needs a topic id in its partition folder with KRaft, but not with ZooKeeper', () => {
    const disks = [makeReplicaLog(1000, { topicId: null }), whole, whole]
    expect(refused(LAST_IN_SYNC, disks)).toEqual([])
    expect(refused(allDown('kraft', waitingFor([1])), disks)).toEqual([1])
  })

  it('is not started with ZooKeeper if its partition folder has another topic id, as it would never replicate', () => {
    const facts = makeReplicaFacts([makeReplicaLog(5, { topicId: 'other' }), whole, whole])
    expect(checkForeignFolders(LAST_IN_SYNC, facts, 1)).toMatchObject({ blocked: expect.stringContaining('orders-0') })
    expect(checkForeignFolders(LAST_IN_SYNC, facts, 2)).toBeNull()
    expect(checkForeignFolders(allDown('kraft', waitingFor([1])), facts, 1)).toBeNull()
  })

  it('is compared with the other replicas by leader epoch first, and then by offset', () => {
    const later = makeReplicaLog(95, { written: 6, epoch: 6, epochStart: 90, highWatermark: 95 })
    expect(refused(LAST_IN_SYNC, [later, makeReplicaLog(100, { highWatermark: 90 }), makeReplicaLog(90)])).toEqual([])
    expect(refused(LAST_IN_SYNC, [makeReplicaLog(100, { highWatermark: 90 }), later, makeReplicaLog(90)])).toEqual([1])
  })

  it('may not start if it has once led with an empty log and accepted new records, unless the topic allows unclean election', () => {
    const disks = [makeReplicaLog(5, { written: 6, epoch: 6, epochStart: 0, highWatermark: 5 }), whole, whole]
    expect(refusalOf(LAST_IN_SYNC, makeReplicaFacts(disks), 1)?.instead).toContain('no replica has every record')
    expect(refusalOf(LAST_IN_SYNC, makeReplicaFacts(disks, { uncleanTopics: new Set(['orders']) }), 1)).toBeNull()
  })

  it.each([
    ['may not start if it has led with an empty log', '6:0', [1]],
    ['may start if it has continued the log of the others', '0:0,6:1000', []],
  ])('%s, and has begun another epoch since', (_, earlierEpochs, expected) => {
    const later = makeReplicaLog(1020, { written: 8, epoch: 8, epochStart: 1010, earlierEpochs })
    expect(refused(LAST_IN_SYNC, [later, whole, whole])).toEqual(expected)
  })

  it('may not start if its disk is unreadable (unless it is the only replica), or if its log is damaged and the other disks are unreadable', () => {
    expect(refusalOf(LAST_IN_SYNC, makeReplicaFacts([null, whole, whole]), 1)).toMatchObject({
      lacksData: true,
      force: { partitions: ['orders-0'] },
    })
    expect(refused(LAST_IN_SYNC, [whole, null, null])).toEqual([])
    for (const damaged of [makeReplicaLog(40, { highWatermark: 100 }), []])
      expect(refusalOf(LAST_IN_SYNC, makeReplicaFacts([damaged, null, null]), 1)?.because).toContain(
        'the disk of broker 2, 3 may have records that it lacks',
      )
    expect(refused(allDown('zookeeper', waitingFor([1], 0, [1])), [null])).toEqual([])
  })

  it('needs the loss to be accepted if it is the only replica and its partition folder is gone', () => {
    const alone = allDown('zookeeper', waitingFor([1], 0, [1]))
    expect(refusalOf(alone, makeReplicaFacts([makeRemovedReplica(70)]), 1)?.because).toContain('had 70 records')
    expect(refusalOf(alone, makeReplicaFacts([makeRemovedReplica(0)]), 1)).toBeNull()
  })

  it('starts without a check of the disks if another in-sync replica runs', () => {
    expect(refusalOf(withDeadBroker(makeHealthySurvey(), 1), makeReplicaFacts([]), 1)).toBeNull()
  })
})

describe('the start of several stopped in-sync brokers of an offline partition', () => {
  const now = allDown('zookeeper', waitingFor([1, 2, 3]))

  it("begins with the broker that has the longest log, and does not treat the others' shorter logs as a loss", () => {
    const disks = [
      makeReplicaLog(100, { highWatermark: 90 }),
      makeReplicaLog(100, { highWatermark: 90 }),
      makeReplicaLog(103, { highWatermark: 90 }),
    ]
    expect(refused(now, disks)).toEqual([])
    expect(orderOf(now, disks)[0]).toBe(3)
  })

  it.each<[string, Partial<ReplicaOnDisk>]>([
    ['its segment was modified after its last record', { modifiedAt: hours(2) + seconds(3), machineSince: 0 }],
    ['its machine has rebooted', { machineSince: hours(3) }],
  ])('is refused for a broker with a shorter log if %s, because that log may have been truncated', (_, sign) => {
    const longer = makeReplicaLog(100, { highWatermark: 0, writtenAt: hours(2), modifiedAt: hours(2), machineSince: 0 })
    expect(
      refused(now, [makeReplicaLog(50, { highWatermark: 0, writtenAt: hours(2), ...sign }), longer, longer]),
    ).toEqual([1])
  })

  it('needs a replica to be copied first if each broker has lost a partition that the other has, and is refused if the copy fails', () => {
    const crossed = allDown('zookeeper', waitingFor([1], 0, [1, 2]), waitingFor([2], 1, [1, 2]))
    const disks = [
      [...makeRemovedReplica(10), ...makeReplicaLog(10, { partition: 1 })],
      [...makeReplicaLog(10), ...makeRemovedReplica(10, 1)],
      [],
    ]
    const compared = compareOfflinePartitions(crossed, makeReplicaFacts(disks), [])
    expect(planCopiesForOrder(withFacts(crossed, 'brokers'), compared, orderOf(crossed, disks))).toMatchObject([
      { name: 'orders-0', from: { broker: 2 }, to: { broker: 1 } },
    ])
    const failed = compared.map((each) => ({
      ...each,
      copyFailures: [1, 2].map((to) => ({ name: each.name, from: 3 - to, to, why: 'no space', diverged: false })),
    }))
    expect(
      planStartOrder(withFacts(crossed, 'brokers'), [1, 2, 3], 'postpone', failed).held.map(({ broker }) => broker),
    ).toEqual([1, 2])
    expect(planStartOrder(withFacts(crossed, 'brokers'), [1, 2, 3], 'too', failed).atRisk).toEqual(['orders-0'])
  })
})

describe('the last leader of a partition whose replicas all crashed', () => {
  const lacks = (...disks: Disks): boolean => refused(CRASHED, disks).includes(3)

  it('may not start if another replica has more records or a later leader epoch', () => {
    expect(lacks(makeReplicaLog(9), makeReplicaLog(8), makeReplicaLog(9))).toBe(false)
    expect(lacks(makeReplicaLog(9), makeReplicaLog(12), makeReplicaLog(10))).toBe(true)
    expect(lacks(makeReplicaLog(12, { written: 3 }), makeReplicaLog(9), makeReplicaLog(9))).toBe(false)
    // Led once more before it died, and nothing was written by then.
    expect(lacks(makeReplicaLog(9, { epoch: 5, epochStart: 9 }), makeReplicaLog(9), makeReplicaLog(9))).toBe(false)
    expect(
      lacks(makeReplicaLog(9, { written: null, epoch: 5, epochStart: 9 }), makeReplicaLog(9), makeReplicaLog(9)),
    ).toBe(false)
    expect(lacks(makeReplicaLog(9), [], [])).toBe(true)
  })

  it('may start if the extra records of another replica are uncommitted ones from the previous leader', () => {
    const tookOver = makeReplicaLog(9, { epoch: 5, epochStart: 9 })
    expect(lacks(makeReplicaLog(12), makeReplicaLog(9), tookOver)).toBe(false)
    // It lost some since.
    expect(lacks(makeReplicaLog(12), makeReplicaLog(9), makeReplicaLog(9, { epoch: 5, epochStart: 10 }))).toBe(true)
    // Some of them were committed, or may have been: it was elected without them.
    expect(lacks(makeReplicaLog(12, { highWatermark: 11 }), makeReplicaLog(9), tookOver)).toBe(true)
    const loose = {
      ...CRASHED,
      partitions: makeTable([makeTopic('orders', { uncleanElection: asKnown(true) })], [CRASHED_ROW]),
    }
    expect(refused(loose, [makeReplicaLog(12), makeReplicaLog(9), tookOver])).toEqual([3])
    // Elected again after the partition had no leader, which after a power cut proves nothing.
    expect(lacks(makeReplicaLog(12), makeReplicaLog(9), makeReplicaLog(9, { epoch: 6, epochStart: 9 }))).toBe(true)
  })

  it('is trusted to have every committed record only if its machine has not rebooted since the last write', () => {
    const at = Date.parse('2026-12-01T03:00:00Z')
    const of = (change: Partial<ReplicaOnDisk>) =>
      makeReplicaLog(9, { highWatermark: 9, writtenAt: at, machineSince: at - hours(1), ...change })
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
    for (const [why, other, last = {}] of unsure)
      expect(lacks(of({ end: 12, ...other }), of({}), of(last)), why).toBe(true)
  })

  it('is suspected of having lost acknowledged records if another log on its disk ends before its high watermark checkpoint', () => {
    const at = hours(2)
    const of = (change: Partial<ReplicaOnDisk>) =>
      makeReplicaLog(9, { highWatermark: 9, writtenAt: at, modifiedAt: at, machineSince: 0, ...change })
    const lacksBeside = (other: Partial<ReplicaOnDisk>) =>
      lacks(of({ end: 12 }), of({}), [...of({}), ...of({ partition: 1, ...other })])

    expect(lacksBeside({ end: 7 })).toBe(true)
    expect(lacksBeside({ end: 9 })).toBe(false)
    // The checkpoint may still name a partition that was deleted.
    expect(lacksBeside({ end: 0, missing: true })).toBe(false)
  })

  it('starts after the broker that has more records', () => {
    expect(orderOf(CRASHED, [makeReplicaLog(9), makeReplicaLog(12), makeReplicaLog(10)]).slice(0, 2)).toEqual([2, 3])
  })
})

describe('a stopped broker whose partition has a running replica', () => {
  const now = {
    ...withDeadBroker(makeHealthySurvey(), 2),
    partitions: makeTable([makeTopic('orders')], [makeRow('orders', 0, [1, 2], { leader: 1, isr: [1] })]),
  }
  const withLeaderAt = (end: number, change: Partial<ReplicaFacts> = {}) =>
    refusalOf(
      now,
      makeReplicaFacts([null, makeReplicaLog(1003, { highWatermark: 1000 })], {
        leaderEnds: new Map([[2, new Map([['orders-0', end]])]]),
        ...change,
      }),
      2,
    )

  it('is not started while the running broker is about to be elected leader and lacks records that the stopped broker has', () => {
    const electing = {
      ...now,
      partitions: makeTable([makeTopic('orders')], [makeRow('orders', 0, [1, 2], { leader: -1, isr: [1] })]),
    }
    const whole = makeReplicaLog(1000, { highWatermark: 1000 })
    expect(refusalOf(electing, makeReplicaFacts([makeReplicaLog(0), whole]), 2)?.instead).toContain('stop broker 1')
    expect(refusalOf(electing, makeReplicaFacts([whole, whole]), 2)).toBeNull()
  })

  it('is not started if the leader lacks acknowledged records that its disk has', () => {
    expect(withLeaderAt(0)?.because).toContain('orders-0: the leader, broker 1, lacks 1000 records')
    expect(withLeaderAt(1000)).toBeNull()
    expect(withLeaderAt(0, { uncleanTopics: new Set(['orders']) })).toBeNull()
  })
})

describe('the safety check against record loss while the partition metadata is unavailable', () => {
  const now = { ...allDown('combined'), partitions: UNKNOWN_VALUE }
  const whole = makeReplicaLog(1000, { highWatermark: 1000 })

  it('refuses to start a broker that has the records while a broker that has lost them is running', () => {
    const oneRuns = { ...[1, 2].reduce(withDeadBroker, makeHealthySurvey('combined')), partitions: UNKNOWN_VALUE }
    expect(refusalOf(oneRuns, makeReplicaFacts([whole, whole, makeRemovedReplica(1000)]), 1)?.instead).toContain(
      'stop broker 3',
    )
    expect(
      refusalOf(oneRuns, makeReplicaFacts([whole, whole, makeReplicaLog(10, { highWatermark: 10 })]), 1),
    ).toBeNull()
  })

  it('refuses to start a broker with a damaged or unreadable log, but not a broker whose log is only shorter', () => {
    expect(refused(now, [makeRemovedReplica(1000), whole, makeReplicaLog(10, { highWatermark: 10 })])).toEqual([1])
    expect(refused(now, [whole, makeReplicaLog(1000, { topicId: 'other' }), whole])).toEqual([2])
    expect(refused(now, [whole, whole, null])).toEqual([3])
  })
})

it("kdr takes a replica's last leader epoch from its disk, in preference to the epoch that its broker reports", () => {
  const local = [1, 2, 3].map((broker) => ({ broker, end: 9, epoch: 2 }))
  const now = {
    ...LAST_IN_SYNC,
    logs: asKnown(new Map([['orders-0', { highWatermark: null, leaderEpoch: 5, local }]])),
  }
  const { logs } = applyDiskEpochs(now, makeReplicaFacts([makeReplicaLog(9), makeReplicaLog(7), null]))
  expect(logs.known && logs.value.get('orders-0')?.local.map(({ epoch }) => epoch)).toEqual([4, 2, 2])
})

describe('the comparison with something unread', () => {
  const whole = makeReplicaLog(1000, { highWatermark: 1000 })

  it('counts a replica with an unreadable segment as unread, and trusts the rest of its disk', () => {
    const second = makeReplicaLog(50, { partition: 1 })
    const damaged = [...makeReplicaLog(0, { highWatermark: 1000, unread: 'Input/output error' }), ...second]
    const now = allDown('zookeeper', waitingFor([1, 2], 0, [1, 2]), waitingFor([1, 2], 1, [1, 2]))
    expect(compareOfflinePartitions(now, makeReplicaFacts([damaged, [...whole, ...second]]), [])).toMatchObject([
      { unread: [1], copies: [{ broker: 2 }], behind: [] },
      { unread: [], whole: [{ broker: 1, hasLostWrites: false }, { broker: 2 }] },
    ])
  })

  it('counts a disk that was never listed as unread while the partitions are unknown', () => {
    const now = { ...LAST_IN_SYNC, partitions: UNKNOWN_VALUE }
    expect(compareOfflinePartitions(now, makeReplicaFacts([whole]), [])).toMatchObject([{ unread: [2, 3] }])
  })
})
