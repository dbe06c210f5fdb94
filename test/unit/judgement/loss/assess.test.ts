// What counts as a loss, and what only looks like one.
import { describe, expect, it } from 'vitest'
import {
  assessLoss,
  listBaselineDoubts,
  mergeAssessments,
  type PastRecovery,
} from '../../../../src/judgement/loss/assess.ts'
import type { AssessBaseline, RestoredPartitionReport } from '../../../../src/judgement/loss/partition.ts'
import { known } from '../../../../src/model/known.ts'
import type { SavedGroup, SavedSurvey } from '../../../../src/model/saved-survey.ts'
import type { KafkaReader } from '../../../../src/ports/kafka.ts'
import { type DivergencePoint, readDivergencePoints } from '../../../../src/survey/saved-survey.ts'
import { NO_ABORT } from '../../../helpers/no-abort.ts'

const THEN = Date.UTC(2026, 10, 23, 3)
const NOW = THEN + 3_600_000

interface Log {
  readonly id?: string | null
  readonly policy?: string
  readonly start?: bigint
  readonly end?: bigint | null
  readonly stable?: bigint
  readonly epoch?: number
  readonly last?: number
}

/** Topics of one partition each. */
const survey = (takenAt: number, logs: Readonly<Record<string, Log>>, more: Partial<SavedSurvey> = {}): SavedSurvey => {
  const rows = Object.entries(logs).map(
    ([
      name,
      {
        id = `${name}-id`,
        policy = 'delete',
        start = 0n,
        end = 100n,
        stable = end ?? 0n,
        epoch = 3,
        last = THEN - 1000,
      },
    ]) => ({
      topic: { name, id, cleanupPolicy: policy, partitions: 1 },
      start: end === null ? null : start,
      end,
      stable: end === null ? null : stable,
      epoch,
      last,
    }),
  )
  return {
    takenAt,
    cluster: 'prod',
    clusterId: 'c1',
    complete: true,
    transactions: false,
    topics: rows.map(({ topic }) => topic),
    columns: {
      logStart: rows.map(({ start }) => start),
      highWatermark: rows.map(({ end }) => end),
      lastStable: rows.map(({ stable }) => stable),
      leaderEpoch: rows.map(({ epoch }) => epoch),
      lastTimestamp: rows.map(({ last }) => last),
    },
    groups: [],
    missing: [],
    ...more,
  }
}

interface Given {
  readonly kind?: AssessBaseline['kind']
  readonly before?: Partial<SavedSurvey>
  readonly after?: Partial<SavedSurvey>
  readonly trace?: Partial<DivergencePoint>
  readonly restored?: Partial<RestoredPartitionReport>
}

const RESTORED: RestoredPartitionReport = {
  topic: 'orders',
  partition: 0,
  topicId: 'new-id',
  sourceTopicId: 'orders-id',
  through: 90n,
  lacking: 0,
  end: 90n,
  until: THEN - 60_000,
  backup: 'full_backup_1',
  backedUpAt: THEN - 50_000,
  restoredAt: THEN + 600_000,
}

const judged = (then: Log, now: Log | null, { kind = 'survey', before, after, trace, restored }: Given = {}) => {
  const { partitions, ...rest } = assessLoss({
    against: { kind, name: 'a', survey: survey(THEN, { orders: then }, before) },
    now: survey(NOW, now === null ? {} : { orders: now }, after),
    traces: new Map(trace === undefined ? [] : [['orders-0', { end: null, until: null, why: null, ...trace }]]),
    restored: restored === undefined ? [] : [{ ...RESTORED, ...restored }],
  })
  return { ...rest, ...partitions[0] }
}

describe('the data loss in a topic that still has the same id', () => {
  it('is none if the log has every earlier offset, however much was written since', () => {
    expect(judged({}, { end: 500n })).toMatchObject({
      state: 'intact',
      lost: 0,
      records: { lost: 0, sure: true },
      window: null,
    })
  })

  it('is a truncation if a later leader lacked records, even if the log has grown past them', () => {
    const found = judged({}, { end: 500n, epoch: 5 }, { trace: { end: 90n, until: THEN - 61_000 } })
    expect(found).toMatchObject({
      state: 'truncated',
      lost: 10,
      records: { lost: 10, sure: true },
      window: { from: THEN - 61_000, to: THEN - 1000 },
    })
  })

  it('does not include records that retention has deleted', () => {
    expect(judged({}, { start: 60n, end: 500n })).toMatchObject({ state: 'expired', lost: 0 })
    expect(judged({}, { start: 200n, end: 500n, epoch: 5 }, { trace: { end: 200n } })).toMatchObject({
      state: 'expired',
      lost: 0,
    })
  })

  it('is none for a partition that was empty', () => {
    expect(judged({ end: 0n }, { end: 5n, epoch: 5 }, { trace: { end: null, why: 'no such epoch' } })).toMatchObject({
      state: 'intact',
      lost: 0,
    })
  })

  it('does not include the records of a transaction that was open', () => {
    expect(judged({ stable: 95n }, { end: 500n, epoch: 5 }, { trace: { end: 95n } })).toMatchObject({
      lost: 0,
      records: { lost: 0 },
    })
    expect(judged({ stable: 95n }, { end: 500n, epoch: 5 }, { trace: { end: 90n } })).toMatchObject({ lost: 5 })
  })

  it('is marked as inexact if compaction or transaction markers may account for offsets', () => {
    expect(judged({ policy: 'compact' }, { end: 500n, policy: 'compact' })).toMatchObject({
      state: 'compacted',
      lost: 0,
    })
    expect(judged({ policy: 'compact' }, { end: 90n, epoch: 5 }, { trace: { end: 90n } })).toMatchObject({
      state: 'truncated',
      lost: 10,
      sure: false,
    })
    expect(judged({}, { end: 90n, epoch: 5 }, { trace: { end: 90n }, before: { transactions: true } })).toMatchObject({
      lost: 10,
      sure: false,
    })
  })
})

describe('an assessment of data loss with values that could not be read', () => {
  it.each([
    ['a partition without a leader', {}, { end: null }, {}, 'offline'],
    ['a partition that had no leader when the earlier state was saved', { end: null }, {}, {}, 'not-comparable'],
    [
      'a log whose truncation point no broker reports',
      {},
      { epoch: 5 },
      { trace: { end: null, why: 'silent' } },
      'not-comparable',
    ],
    ['a topic that may be hidden from kdr', {}, null, { after: { complete: false } }, 'not-comparable'],
  ] as const)('reports an unknown loss for %s', (_, then, now, given, state) => {
    expect(judged(then, now, given)).toMatchObject({ state, lost: null, records: { lost: null, sure: false } })
  })

  it('reports an unknown loss for topics that an incomplete saved state or backup does not cover', () => {
    expect(judged({}, {}, { before: { complete: false } })).toMatchObject({
      state: 'intact',
      lost: 0,
      records: { lost: null, sure: false },
    })
    const { partitions, records } = assessLoss({
      against: { kind: 'backup', name: 'a', survey: survey(THEN, { audit: {} }, { complete: false }) },
      now: survey(NOW, { audit: { end: 90n, epoch: 5 }, orders: {} }),
      traces: new Map([['audit-0', { end: 90n, until: null, why: null }]]),
      restored: [],
    })
    expect(partitions.map(({ topic, state, lost }) => [topic, state, lost])).toEqual([
      ['audit', 'truncated', 10],
      ['orders', 'not-comparable', null],
    ])
    expect(records).toEqual({ lost: 10, sure: false })
  })

  it('reports the records that are known to be lost, as an inexact number, if the loss in another topic is unknown', () => {
    const { records } = assessLoss({
      against: { kind: 'survey', name: 'a', survey: survey(THEN, { orders: {}, people: {} }) },
      now: survey(NOW, { orders: { end: null } }),
      traces: new Map(),
      restored: [],
    })
    expect(records).toEqual({ lost: 100, sure: false })
  })
})

describe('the data loss in a topic that was deleted or recreated', () => {
  it('is every record that had not expired', () => {
    expect(judged({ start: 40n }, null)).toMatchObject({
      state: 'missing',
      lost: 60,
      records: { lost: 60, sure: true },
      window: null,
    })
    expect(judged({ start: 40n }, { id: 'new-id', end: 7n }, { trace: { end: 0n } })).toMatchObject({
      state: 'recreated',
      lost: 60,
      sure: true,
    })
  })

  it("is taken from the report of the topic's restore, not from the difference of offsets", () => {
    const found = judged({ start: 40n }, { id: 'new-id', end: 500n }, { restored: {}, trace: { end: 90n } })
    expect(found).toMatchObject({
      state: 'recreated',
      lost: 10,
      records: { lost: 10, sure: true },
      window: { from: THEN - 50_000, to: THEN - 1000 },
    })
    expect(judged({}, { id: 'new-id' }, { restored: { through: 100n } })).toMatchObject({ lost: 0, window: null })
    expect(judged({}, { id: 'new-id' }, { restored: { through: 100n, lacking: 4 } })).toMatchObject({ lost: 4 })
  })

  it('is estimated from record timestamps if no restore report matches the topic id', () => {
    const given = { restored: { topicId: 'older-id' }, trace: { end: 45n, until: THEN - 61_000 } }
    expect(judged({ start: 40n }, { id: 'new-id', end: 500n }, given)).toMatchObject({
      lost: 15,
      sure: false,
      records: { lost: 15, sure: false },
    })
  })

  it('is a time window without a count if only a backup is available for comparison', () => {
    const found = judged({ end: 90n }, { id: 'new-id', end: 500n }, { kind: 'backup', restored: {} })
    expect(found).toMatchObject({
      lost: null,
      records: { lost: null, sure: false },
      window: { from: THEN - 50_000, to: THEN + 600_000 },
    })
  })
})

it("an assessment against a backup cannot tell whether records written after the backup were lost if the partition's leader has changed since", () => {
  expect(judged({}, { end: 500n }, { kind: 'backup' })).toMatchObject({
    state: 'intact',
    lost: 0,
    records: { lost: 0, sure: true },
  })
  expect(judged({}, { end: 500n, epoch: 5 }, { kind: 'backup', trace: { end: 400n } })).toMatchObject({
    state: 'intact',
    records: { lost: null, sure: false },
    window: { from: THEN, to: NOW },
  })
})

describe('an assessment of data loss against another cluster, which may be a mirror', () => {
  const other = { clusterId: 'c2', cluster: 'standby' }

  it.each([
    ['the same number of offsets', { id: 'x' }],
    ['more offsets', { id: 'x', end: 200n }],
    ['fewer offsets', { id: 'x', end: 93n }],
    ['no topic of that name', null],
  ])('reports an unknown loss if that cluster has %s', (_, now) => {
    for (const kind of ['cluster', 'survey'] as const)
      expect(judged({}, now, { kind, after: other, trace: { end: 100n } })).toMatchObject({
        state: 'not-comparable',
        verdict: 'unknown',
        records: { lost: null },
      })
  })

  it('reports an unknown loss if that cluster has the same name but another cluster id, and has topics of MirrorMaker', () => {
    const now = survey(NOW, { 'a.orders': {}, 'a.checkpoints.internal': {} }, { clusterId: 'c2' })
    const { verdict } = assessLoss({
      against: { kind: 'backup', name: 'a', survey: survey(THEN, { orders: {} }) },
      now,
      traces: new Map(),
      restored: [],
    })
    expect(verdict).toBe('unknown')
  })

  it('counts the loss from the restore report for a topic that kdr has restored there', () => {
    expect(judged({}, { id: 'new-id' }, { kind: 'cluster', after: other, restored: {} })).toMatchObject({
      state: 'recreated',
      lost: 10,
      verdict: 'lost',
    })
  })
})

describe('the verdict "nothing lost"', () => {
  it('states how many partitions with records were examined', () => {
    expect(judged({}, {})).toMatchObject({ verdict: 'nothing lost', examined: { what: 'partition', count: 1 } })
  })

  it.each([
    ['no partition had a record', { end: 0n }, {}, {}],
    ['the topic has no id', { id: null }, {}, {}],
    ['the leader has changed, and the end of the old epoch was not read', {}, { end: 500n, epoch: 5 }, {}],
    [
      'a recreated topic has as many old records, which may be other ones',
      {},
      { id: 'new-id' },
      { trace: { end: 100n, until: THEN - 1000 } },
    ],
    [
      'a recreated compacted topic merely has one recent record',
      { policy: 'compact' },
      { id: 'new-id' },
      { trace: { end: 1n, until: THEN } },
    ],
    [
      'the log is shorter than it was after its restore',
      {},
      { id: 'new-id', end: 40n },
      { restored: { through: 100n, end: 100n } },
    ],
  ] as const)('is not given if %s', (_, then, now, given) => {
    expect(judged(then, now, given)).toMatchObject({ verdict: 'unknown', records: { lost: null, sure: false } })
  })

  it('is not given if the saved state used for comparison has no topics', () => {
    const found = assessLoss({
      against: { kind: 'survey', name: 'a', survey: survey(THEN, {}) },
      now: survey(NOW, { orders: {} }),
      traces: new Map(),
      restored: [],
    })
    expect(found).toMatchObject({ verdict: 'unknown', examined: null, records: { lost: null } })
  })

  it.each(['before', 'after'] as const)(
    'is not given if the consumer groups could not be read %s the incident',
    (when) => {
      expect(judged({}, {}, { [when]: { groups: null } })).toMatchObject({ verdict: 'unknown', records: { lost: 0 } })
    },
  )
})

it.each([
  ['had no records, and the previous epoch ends at the old log end offset', 2, 100n, 100n],
  ['is still in the log', 3, 105n, 105n],
  ['is gone, and a stale replica has more records of the previous epoch', 2, 105n, null],
])(
  'an assessment reports the offset at which a log was truncated only if it is certain, in the case that the old leader epoch %s',
  async (_, epoch, answered, end) => {
    const endOfEpoch: KafkaReader['endOfEpoch'] = async (asked) =>
      asked.map((at) => ({ ...at, epoch, endOffset: known(answered, 'leader') }))
    const now = survey(NOW, { orders: { end: 500n, epoch: 5 } })
    const traces = await readDivergencePoints(
      { endOfEpoch } as KafkaReader,
      survey(THEN, { orders: {} }),
      now,
      NO_ABORT,
    )
    expect(traces.get('orders-0')?.end).toBe(end)
  },
)

describe('an assessment of data loss against several saved cluster states', () => {
  const now = survey(NOW, { orders: { end: 500n, epoch: 9 } })
  const against = (name: string, takenAt: number, end: bigint, kept: bigint) =>
    assessLoss({
      against: { kind: 'survey', name, survey: survey(takenAt, { orders: { end } }) },
      now,
      traces: new Map([['orders-0', { end: kept, until: null, why: null }]]),
      restored: [],
    })
  const old = against('old', THEN, 100n, 100n)

  it('reports a loss that only the newer saved state shows', () => {
    expect(mergeAssessments(old, [against('new', THEN + 60_000, 203n, 200n)], [])).toMatchObject({
      against: { name: 'new' },
      records: { lost: 3, sure: true },
    })
  })

  it('adds up losses at different offsets, and counts an overlapping loss once', () => {
    const first = against('old', THEN, 100n, 90n)
    expect(mergeAssessments(first, [against('new', THEN + 60_000, 203n, 200n)], []).records).toEqual({
      lost: 13,
      sure: false,
    })
    expect(mergeAssessments(first, [against('new', THEN + 60_000, 120n, 90n)], []).records.lost).toBe(30)
  })

  const run = (name: string, minute: number, more: Partial<PastRecovery> = {}): PastRecovery => ({
    ...{ run: name, began: THEN + minute * 60_000, verified: true, lost: 0, mayHaveLost: false, backedUpAt: null },
    ...more,
  })
  const losing = { lost: null, mayHaveLost: true }

  it.each([
    ['the state is recent (trusted)', [run('r', 2, losing)], null],
    [
      'a second run has finished the work of a first one (trusted)',
      [run('q', 2, { verified: false }), run('r', 90, losing)],
      null,
    ],
    ['the state is much older than the recovery run (doubted)', [run('r', 60)], 'is 1 h older than run r'],
    [
      'the cluster has served clients after an earlier recovery (doubted)',
      [run('q', 2), run('r', 5, losing)],
      'from before the earlier run q',
    ],
    [
      'the recovery run has restored a newer backup (doubted)',
      [run('r', 5, { ...losing, backedUpAt: THEN + 1000 })],
      'older than the backup',
    ],
    ['the recovery run has counted a loss (doubted)', [run('r', 1, { lost: 4 })], 'the loss of 4 records'],
  ])('trusts or doubts a saved cluster state that shows no loss if %s', (_, runs, doubt) => {
    const doubts = runs.slice(-1).flatMap((last) => listBaselineDoubts(old, last, runs))
    expect(doubts).toEqual(doubt === null ? [] : [expect.stringContaining(doubt)])
    expect(mergeAssessments(old, [], doubts).verdict).toBe(doubt === null ? 'nothing lost' : 'unknown')
  })
})

it('leaves the internal topics of Kafka and kdr out of an assessment', () => {
  const then = survey(THEN, { __consumer_offsets: {}, __transaction_state: {}, __kdr_canary_1: {}, orders: {} })
  const { partitions } = assessLoss({
    against: { kind: 'survey', name: 'a', survey: then },
    now: survey(NOW, {}),
    traces: new Map(),
    restored: [],
  })
  expect(partitions.map(({ topic }) => topic)).toEqual(['orders'])
})

describe('the consumer groups in an assessment of data loss', () => {
  const committed = (...offsets: bigint[]): readonly SavedGroup[] =>
    offsets.map((offset, at) => ({ group: `g${at}`, offsets: [{ topic: 'orders', partition: 0, offset }] }))

  it('are listed if their offset is beyond the log end, before the log start, or would skip records', () => {
    const cut = { trace: { end: 90n } }
    const { groups } = judged(
      {},
      { start: 20n, end: 99n, epoch: 5 },
      { ...cut, before: { groups: committed(100n, 95n, 80n, 5n) }, after: { groups: committed(100n, 95n, 80n, 5n) } },
    )
    expect(groups?.map(({ group, state, next }) => [group, state, next])).toEqual([
      ['g0', 'beyond-end', 90n],
      ['g1', 'skips', 90n],
      ['g3', 'before-start', 20n],
    ])
  })

  it('are not listed as skipping records if they have committed again since the loss, and are listed as missing if their committed offset is gone', () => {
    const found = judged(
      {},
      { end: 500n, epoch: 5 },
      { trace: { end: 90n }, before: { groups: committed(95n, 50n) }, after: { groups: committed(96n) } },
    )
    expect(found.groups?.map(({ group, state }) => [group, state])).toEqual([['g1', 'missing']])
  })

  it('are unknown, not none, if they could not be read', () => {
    expect(judged({}, {}, { after: { groups: null } }).groups).toBeNull()
  })
})
