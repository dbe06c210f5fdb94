// The loss figure of a recovery: a number only with a replica that served throughout, or with log ends from before and
// after.
import { describe, expect, it } from 'vitest'
import {
  buildIsrBaseline,
  buildPartitionBaseline,
  migrateBaseline,
  type PartitionBaseline,
  type RecordLossBaseline,
} from '../../../../src/judgement/loss/baseline.ts'
import { buildRunningIsrLookup, compareOfflinePartitions } from '../../../../src/judgement/loss/compare-replicas.ts'
import {
  type LeaderEpochEnd,
  type LossFacts,
  listInterruptedLogs,
  measureRecordLoss,
  toEpochKey,
} from '../../../../src/judgement/loss/measure.ts'
import type { ReplicaOnDisk } from '../../../../src/model/disks.ts'
import { decideLoss } from '../../../../src/model/loss.ts'
import type { PartitionRow, TopicInfo } from '../../../../src/model/partitions.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { valueOr } from '../../../helpers/facts.ts'
import { makeRemovedReplica, makeReplicaFacts, makeReplicaLog } from '../../../helpers/replicas.ts'
import {
  asKnown,
  changeNode,
  changeVolume,
  listUnknownVariants,
  makeHealthySurvey,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const withOrders = (now: Survey, change: Partial<PartitionRow> = {}, info: Partial<TopicInfo> = {}): Survey => ({
  ...now,
  partitions: makeTable([makeTopic('orders', info)], [makeRow('orders', 0, [1, 2, 3], change)]),
})

const baselineOf = (before: Survey, disks: readonly (readonly ReplicaOnDisk[] | null)[] = []): RecordLossBaseline => ({
  takenAt: before.takenAt,
  processes: valueOr(before.members, []).flatMap(({ name, uid }) =>
    uid.known && uid.value !== null ? [{ member: name, uid: uid.value }] : [],
  ),
  inSync: before.partitions.known ? buildIsrBaseline(before.partitions.value, buildRunningIsrLookup(before, [])) : null,
  ends: Object.fromEntries(
    compareOfflinePartitions(before, makeReplicaFacts(disks), []).map((compared) => [
      compared.name,
      buildPartitionBaseline(compared),
    ]),
  ),
})

/** `answer`: where the leader says that epoch 4 ends. */
const lossOf = (baseline: RecordLossBaseline, now: Survey, answer?: LeaderEpochEnd) => {
  const found = measureRecordLoss(now, {
    earlier: [],
    baselines: [baseline],
    after: new Map(answer === undefined ? [] : [[toEpochKey('orders-0', 4), answer]]),
    uncleanSeen: [],
    isOwnTopic: (name) => name === 'canary',
  })
  return { ...decideLoss({ findings: [found], isComplete: true }), by: found.by }
}

const AFTER = withOrders(makeHealthySurvey())
const unknownFor = (words: string) => ({ kind: 'unknown', why: expect.stringContaining(words) })

describe('the data loss of a partition that had a running in-sync replica before the recovery', () => {
  const before = baselineOf(withOrders(withDeadBroker(makeHealthySurvey(), 2), { isr: [1] }))

  it('is none if that replica served throughout, and the result names this evidence', () => {
    expect(lossOf(before, AFTER)).toMatchObject({
      kind: 'none',
      by: '1 partition: 1 served throughout, 0 compared with the disks',
    })
    expect(lossOf(before, withOrders(makeHealthySurvey(), {}, { uncleanElection: asKnown(true) }))).toMatchObject({
      kind: 'none',
    })
    expect(lossOf(before, withOrders(makeHealthySurvey(), { replicas: [2, 3], isr: [2, 3], leader: 2 }))).toMatchObject(
      { kind: 'none' },
    )
  })

  const doubtful: readonly (readonly [string, RecordLossBaseline, Survey, string])[] = [
    [
      'the partitions could not be read before',
      baselineOf({ ...makeHealthySurvey(), partitions: UNKNOWN_VALUE }),
      AFTER,
      'before',
    ],
    ['the partitions cannot be read now', before, { ...AFTER, partitions: UNKNOWN_VALUE }, 'could not be read'],
    ['its broker has restarted', before, changeNode(AFTER, 'kafka1', { uid: asKnown('another') }), 'served throughout'],
    [
      'its broker has left the ISR',
      before,
      withOrders(makeHealthySurvey(), { isr: [2, 3], leader: 2 }),
      'served throughout',
    ],
    ['it has lost its leader', before, withOrders(makeHealthySurvey(), { isr: [1], leader: -1 }), 'served throughout'],
    ['its topic is gone', before, { ...AFTER, partitions: makeTable([], []) }, 'no longer exists'],
    ['its topic was recreated', before, withOrders(makeHealthySurvey(), {}, { id: 'new' }), 'recreated'],
    [
      'unclean election was on, and another broker leads',
      baselineOf(withOrders(withDeadBroker(makeHealthySurvey(), 2), { isr: [1] }, { uncleanElection: asKnown(true) })),
      withOrders(makeHealthySurvey(), { leader: 2 }),
      'unclean',
    ],
    [
      'unclean election is on, and another broker leads',
      before,
      withOrders(makeHealthySurvey(), { leader: 2 }, { uncleanElection: asKnown(true) }),
      'unclean',
    ],
    [
      'unclean election cannot be read, and another broker leads',
      before,
      withOrders(makeHealthySurvey(), { leader: 2 }, { uncleanElection: UNKNOWN_VALUE }),
      'unclean',
    ],
  ]
  it.each(doubtful)('is unknown if %s, and stays unknown if further values cannot be read', (_, then, now, words) => {
    expect(lossOf(then, now)).toMatchObject(unknownFor(words))
    for (const dim of listUnknownVariants(now)) expect(lossOf(then, dim.survey).kind, dim.path).toBe('unknown')
  })

  it("is not measured for kdr's own topics", () => {
    const withCanary = {
      ...AFTER,
      partitions: makeTable(
        [makeTopic('canary'), makeTopic('orders')],
        [makeRow('canary', 0, [1]), makeRow('orders', 0, [1, 2, 3])],
      ),
    }
    expect(lossOf(baselineOf(withCanary), AFTER)).toMatchObject({ kind: 'none' })
  })
})

describe('the data loss of a partition that had no running in-sync replica', () => {
  const down = (isr: readonly number[]) =>
    withOrders([1, 2, 3].reduce(withDeadBroker, makeHealthySurvey()), { leader: -1, isr })
  const whole = makeReplicaLog(1000, { highWatermark: 1000 })
  const before = baselineOf(down([1]), [whole, whole, makeReplicaLog(900)])

  it('is the number of offsets by which its last leader epoch now ends earlier than before, however far the log has grown since', () => {
    expect(lossOf(before, AFTER, { epoch: 4, end: 1000 })).toMatchObject({
      kind: 'none',
      by: '1 partition: 0 served throughout, 1 compared with the disks',
    })
    expect(lossOf(before, AFTER, { epoch: 4, end: 900 })).toMatchObject({ kind: 'exact', records: 100 })
    expect(lossOf(before, AFTER, { epoch: 4, end: 0 })).toMatchObject({ kind: 'exact', records: 1000 })
  })

  it('is every record of its last leader epoch if the new leader has records of an earlier epoch at those offsets', () => {
    const late = makeReplicaLog(1000, { highWatermark: 1000, epochStart: 990 })
    expect(lossOf(baselineOf(down([1]), [late, late, late]), AFTER, { epoch: 3, end: 1200 })).toMatchObject({
      kind: 'exact',
      records: 10,
    })
  })

  it('is none if its last leader epoch had no records, although the new leader no longer knows that epoch', () => {
    const idle = makeReplicaLog(100, { highWatermark: 100, written: null, epoch: 4, epochStart: 100 })
    expect(lossOf(baselineOf(down([1]), [idle, idle, idle]), AFTER, { epoch: 3, end: 100 })).toMatchObject({
      kind: 'none',
    })
  })

  it('is unknown unless both the old and the new end of the epoch are known', () => {
    expect(lossOf(before, AFTER)).toMatchObject(unknownFor('did not say where leader epoch 4 ends'))
    expect(lossOf(baselineOf(down([1])), AFTER, { epoch: 4, end: 1000 })).toMatchObject(
      unknownFor('could not read all its disks'),
    )
    expect(lossOf(baselineOf(down([1]), [whole, null, whole]), AFTER, { epoch: 4, end: 1000 })).toMatchObject(
      unknownFor('could not read all its disks'),
    )
  })

  it('is unknown if truncated records may have been acknowledged', () => {
    const uneven = baselineOf(down([1, 2, 3]), [makeReplicaLog(1003, { highWatermark: 1000 }), whole, whole])
    expect(lossOf(uneven, AFTER, { epoch: 4, end: 1003 })).toMatchObject({ kind: 'none' })
    expect(lossOf(uneven, AFTER, { epoch: 4, end: 1000 })).toMatchObject(unknownFor('its last 3 records'))
  })

  it('includes the records of a removed partition folder that only the high watermark checkpoint still shows', () => {
    expect(
      lossOf(baselineOf(down([1]), [makeRemovedReplica(1200), whole, whole]), AFTER, { epoch: 4, end: 1000 }),
    ).toMatchObject({ kind: 'at-least', records: 200 })
  })

  it("is unknown if a replica's folder was removed and min.insync.replicas is 1, because only that replica may have had some records", () => {
    const emptied = baselineOf(down([1]), [makeRemovedReplica(1000), whole, whole])
    expect(lossOf(emptied, AFTER, { epoch: 4, end: 1000 })).toMatchObject({ kind: 'none' })
    expect(
      lossOf(emptied, withOrders(makeHealthySurvey(), {}, { minIsr: asKnown(1) }), { epoch: 4, end: 1000 }),
    ).toMatchObject(unknownFor('only on a replica that lost them'))
  })

  it('is unknown if the machines of all in-sync replicas have rebooted, and none otherwise', () => {
    const bootedAt = (machineSince: number) =>
      makeReplicaLog(1000, { highWatermark: 1000, modifiedAt: 5000, machineSince })
    const lossWith = (isr: readonly number[]) =>
      lossOf(baselineOf(down(isr), [bootedAt(6000), bootedAt(6000), bootedAt(4000)]), AFTER, { epoch: 4, end: 1000 })
    for (const isr of [[1], [1, 2]]) expect(lossWith(isr)).toMatchObject(unknownFor('rebooted'))
    for (const isr of [[3], [1, 2, 3]]) expect(lossWith(isr).kind).toBe('none')
  })

  it('is unknown if a disk that could not be read may have the missing records', () => {
    const unread = baselineOf(down([1, 2]), [makeRemovedReplica(1200), null, whole])
    expect(lossOf(unread, AFTER, { epoch: 4, end: 1200 }).kind).toBe('unknown')
  })

  it('is left out of the total while the partition still has no leader', () => {
    const rows = [makeRow('orders', 0, [1, 2, 3], { leader: -1 }), makeRow('orders', 1, [1, 2, 3])]
    const now = { ...makeHealthySurvey(), partitions: makeTable([makeTopic('orders')], rows) }
    expect(lossOf(baselineOf(now), now)).toMatchObject({ kind: 'none', by: expect.stringMatching(/^1 partition:/) })
  })
})

describe('the data loss of a recovery that examined no partition', () => {
  const empty: Survey = { ...makeHealthySurvey(), partitions: makeTable([], []) }

  it('is none if the cluster had no topic, and its disks show none', () => {
    expect(lossOf(baselineOf(empty), empty)).toMatchObject({ kind: 'none', by: expect.stringContaining('3 disks') })
    const created = changeVolume(AFTER, 'kafka1', { partitionFolders: ['orders-0'] })
    expect(lossOf(baselineOf(empty), created)).toMatchObject({ kind: 'none' })
  })

  it('is unknown if a disk has other partitions, or cannot be read', () => {
    const lossWith = (change: Parameters<typeof changeVolume>[2]) =>
      lossOf(baselineOf(empty), changeVolume(empty, 'kafka1', change))
    expect(lossWith({ partitionFolders: ['hidden-0'] })).toMatchObject(unknownFor('a disk has hidden-0'))
    expect(lossWith({ state: UNKNOWN_VALUE })).toMatchObject(unknownFor('could not read every disk'))
  })

  it('is unknown if no partition has had a leader', () => {
    const offline = withOrders(makeHealthySurvey(), { leader: -1 })
    expect(lossOf(baselineOf(offline), offline)).toMatchObject(unknownFor('none has had a leader'))
  })
})

describe('the data loss by several baselines, elections and tiers', () => {
  const MARK = { epoch: 4, start: 900, committed: 1000, end: 1000 }
  const ON_DISKS: PartitionBaseline = {
    ...{ topicId: 'id-of-orders', leaderEpoch: 4, diskEpoch: 4, marks: [MARK], logStart: 10, oldestOffset: null },
    ...{ longestEnd: 1000, missing: 0, damaged: 0, machinesFailed: false, lostIsr: [] },
  }
  const KRAFT = withOrders(makeHealthySurvey('kraft'))
  const ZOOKEEPER = withOrders(makeHealthySurvey('zookeeper'))
  const SERVED = baselineOf(KRAFT)
  const withEnds = (baseline: RecordLossBaseline, change: Partial<PartitionBaseline> = {}) => ({
    ...baseline,
    ends: { 'orders-0': { ...ON_DISKS, ...change } },
  })
  const offline = (change: Partial<PartitionBaseline> = {}) => withEnds({ ...SERVED, processes: [] }, change)
  const endAt = (end: number, epoch = 4) => ({ after: new Map([[toEpochKey('orders-0', 4), { epoch, end }]]) })
  const toFacts = (baselines: RecordLossBaseline[], more: Partial<LossFacts> = {}): LossFacts => ({
    ...{ earlier: [], baselines, uncleanSeen: [], isOwnTopic: () => false },
    ...endAt(1000),
    ...more,
  })
  const measure = (baselines: RecordLossBaseline[], more: Partial<LossFacts> = {}, now = KRAFT) => {
    const findings = [measureRecordLoss(now, toFacts(baselines, more))]
    const { kind, records } = decideLoss({ findings, isComplete: true })
    return records ? `${kind} ${records}` : kind
  }
  const committed = (end: number) => ({ marks: [{ ...MARK, committed: end, end }] })

  it('derives the longest log of a baseline of kdr 0.2.0 from its marks, and gives it no time', () => {
    const marks = [{ ...MARK, end: 1100 }, MARK]
    const partition = { topicId: 'id-of-orders', leaderEpoch: 4, diskEpoch: 4, marks, missing: 200, damaged: 0 }
    const old = { processes: [], inSync: SERVED.inSync, ends: { 'orders-0': partition } }
    const added = { logStart: null, longestEnd: 1100, machinesFailed: false, lostIsr: [] }

    const baseline = migrateBaseline(old)

    expect(baseline).toStrictEqual({ ...old, ends: { 'orders-0': { ...partition, ...added } } })
    expect([1299, 1300].map((end) => measure([baseline], endAt(end)))).toEqual(['at-least 200', 'unknown'])
  })

  it('changes no field that a journalled baseline has', () => {
    const baseline = offline({ longestEnd: 1200, machinesFailed: true, lostIsr: [1] })
    expect(migrateBaseline(baseline)).toStrictEqual(baseline)
  })

  it('needs the start of an epoch that the leader lacks, unless its log ends before the acknowledged records', () => {
    const baselines = [offline({ marks: [{ ...MARK, start: null }] })]
    expect([950, 1000].map((end) => measure(baselines, endAt(end, 3)))).toEqual(['exact 50', 'unknown'])
  })

  it('counts records that no disk had, until a leader with KRaft has all of them again', () => {
    const baselines = [offline({ missing: 200 })]
    expect([1199, 1200].map((end) => measure(baselines, endAt(end)))).toEqual(['at-least 200', 'unknown'])
    expect(measure(baselines, endAt(1200), ZOOKEEPER)).toBe('at-least 200')
  })

  it('is a lower bound if the partition was served, or if two baselines give different counts', () => {
    expect(measure([withEnds(SERVED)], endAt(900))).toBe('at-least 100')
    const withSecond = (end: number) => measure([offline(), offline(committed(end))], endAt(900))
    expect([950, 1000, 900].map(withSecond)).toEqual(['at-least 100', 'exact 100', 'exact 100'])
  })

  it('leaves out only the baselines of a former topic of that name', () => {
    const withId = (topicId: string | null) => measure([offline({ topicId }), offline(committed(900))], endAt(900))
    expect(['former', null].map(withId)).toEqual(['none', 'exact 100'])
    expect(measure([offline()], endAt(900), withOrders(KRAFT, {}, { id: null }))).toBe('at-least 100')
  })

  it.each<[string, RecordLossBaseline, boolean, string]>([
    ['saw it offline', withEnds(SERVED, { damaged: 2 }), false, 'unknown'],
    ['saw none of its brokers run', offline({ damaged: 2, leaderEpoch: null }), false, 'unknown'],
    [
      'saw only other nodes run',
      { ...offline({ damaged: 2, leaderEpoch: null }), processes: [{ member: 'zk1', uid: 'a' }] },
      false,
      'unknown',
    ],
    ['read no disk, and changed the cluster', offline({ damaged: null }), true, 'unknown'],
    ['read no disk, and changed nothing', offline({ damaged: null }), false, 'none'],
    ['saw its brokers run', withEnds(SERVED, { damaged: 2, leaderEpoch: null }), true, 'none'],
  ])('trusts a replica that has served, or not, if an earlier run %s', (_, baseline, hasChanged, loss) => {
    const earlier = [SERVED, baseline].map((one) => ({ baseline: one, hasChanged }))
    expect(measure([SERVED], { earlier })).toBe(loss)
  })

  it("is unknown after the loss of the whole ISR, unless kdr's own election or an old disk has ended it", () => {
    const baselines = [offline({ lostIsr: [1] })]
    const afterElection = (leaderEpoch: number) =>
      measure(baselines, { elections: [{ name: 'orders-0', leaderEpoch }] })
    expect([measure(baselines), afterElection(3), afterElection(4)]).toEqual(['unknown', 'unknown', 'none'])
    expect(measure(baselines, {}, withOrders(KRAFT, { leader: 0 }))).toBe('unknown')
    expect(measure(baselines, { returned: ['orders-0'] })).toBe('none')
  })

  it('measures a partition that broker 0 leads', () => {
    const baseline = { ...offline(), inSync: baselineOf(withOrders(KRAFT, { leader: -1, isr: [] })).inSync }
    const finding = measureRecordLoss(withOrders(KRAFT, { leader: 0 }), toFacts([baseline], endAt(900)))
    expect(finding.partitions).toEqual({ 'orders-0': 100 })
  })

  it('includes the start of a tiered log that keeps its records forever, and is unknown without the tiers', () => {
    const withTier = (keepsForever: boolean): Survey => {
      const log = { topic: 'orders', partition: 0, start: 40, keepsForever, isEmpty: false, withoutEpochs: [] }
      return { ...KRAFT, tiered: asKnown([log]) }
    }
    expect([true, false].map((forever) => measure([offline()], {}, withTier(forever)))).toEqual(['exact 30', 'none'])
    expect(measure([offline({ logStart: null })], {}, withTier(true))).toBe('none')
    expect(measure([offline()], {}, { ...KRAFT, tiered: UNKNOWN_VALUE })).toBe('unknown')
  })

  it('is unknown without a partition if the nodes cannot be listed, or have no disks', () => {
    const empty: Survey = { ...KRAFT, partitions: makeTable([], []) }
    for (const members of [UNKNOWN_VALUE, asKnown([])])
      expect(measure([baselineOf(empty)], {}, { ...empty, members })).toBe('unknown')
  })

  it.each<[string, RecordLossBaseline[], number, [number | null, boolean] | null]>([
    ['served throughout', [SERVED], 1000, null],
    ['was offline, and is whole', [offline()], 1000, [1000, false]],
    ['has grown in its old epoch', [offline()], 1100, [1000, false]],
    ['was cut', [offline()], 900, [900, true]],
    [
      'was cut, if only the second baseline has the ISRs',
      [{ ...offline(), inSync: null }, offline()],
      900,
      [900, true],
    ],
    ['has no baseline of its ISR', [{ ...offline(), inSync: null }], 900, null],
    ['was cut, although it was served', [withEnds(SERVED)], 900, [900, true]],
    ['was on machines that have failed', [offline({ machinesFailed: true })], 1000, [1000, true]],
    ['had unread disks', [offline({ damaged: null, longestEnd: 0 })], 1000, [1000, true]],
    ['has no baseline of its disks', [{ ...SERVED, processes: [] }], 1000, [null, true]],
    ['has a later leader epoch, whose end is unread', [offline({ leaderEpoch: 5, damaged: null })], 1000, [null, true]],
    [
      'was damaged after a harmless outage',
      [offline({ longestEnd: 500 }), offline({ damaged: 1 })],
      1000,
      [1000, false],
    ],
    [
      'lacked records after a harmless outage',
      [offline({ longestEnd: 500 }), offline({ missing: 1 })],
      1000,
      [1000, true],
    ],
  ])('tells the consumers where a log ends that %s', (_, baselines, end, expected) => {
    const logs = listInterruptedLogs(KRAFT, toFacts(baselines, endAt(end)))
    expect(logs.map((log) => [log.end, log.mayHaveLost])).toEqual(expected === null ? [] : [expected])
  })
})
