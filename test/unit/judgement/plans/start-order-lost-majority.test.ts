// Start order, unclean candidates and reassignments: what they promise, by table and by property.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { listHangingTransactions } from '../../../../src/judgement/diagnosis/hanging-transactions.ts'
import type { ElectionEvidence } from '../../../../src/judgement/loss/election-loss.ts'
import { planReassignment } from '../../../../src/judgement/plans/reassignment.ts'
import { planStartOrder } from '../../../../src/judgement/plans/start-order.ts'
import {
  assessLeaderless,
  type LeaderlessVerdict,
  rankCandidates,
} from '../../../../src/judgement/plans/unclean-election.ts'
import type { PartitionRow } from '../../../../src/model/partitions.ts'
import type { LogEndOffsets, Survey } from '../../../../src/model/survey.ts'
import { withFacts } from '../../../helpers/facts.ts'
import {
  asKnown,
  changeBroker,
  changeVolume,
  listUnknownVariants,
  makeHealthySurvey,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const withRows = (survey: Survey, rows: readonly PartitionRow[], minIsr = 2): Survey => ({
  ...survey,
  partitions: makeTable(
    [...new Set(rows.map(({ topic: name }) => name))].map((name) => makeTopic(name, { minIsr: asKnown(minIsr) })),
    rows,
  ),
})
const leaderless = (partition: number, replicas: readonly number[], isr: readonly number[]): PartitionRow =>
  makeRow('orders', partition, replicas, { leader: -1, isr })
const twoDead = (): Survey => withDeadBroker(withDeadBroker(makeHealthySurvey(), 2), 3)

describe('the start order of stopped brokers', () => {
  it('begins with the broker that the most leaderless partitions are waiting for, and names those partitions', () => {
    const survey = withRows(twoDead(), [
      leaderless(0, [3, 1], [3]),
      leaderless(1, [2, 1], [2]),
      leaderless(2, [3, 1], [3]),
    ])
    const { order, held } = planStartOrder(withFacts(survey, 'brokers'), [2, 3], 'postpone')
    expect(order.map(({ broker }) => broker)).toEqual([3, 2])
    expect(order[0]?.because).toContain('it is the only broker in the last known ISR of orders-0, orders-2')
    expect(held).toEqual([])
  })

  it('never begins with an empty disk, and keeps a broker stopped that would be elected without data', () => {
    const survey = changeVolume(
      withRows(twoDead(), [leaderless(0, [3, 1], [3]), leaderless(1, [2, 1], [2])]),
      'kafka3',
      { state: asKnown('blank') },
    )
    expect(planStartOrder(withFacts(survey, 'brokers'), [2, 3], 'postpone').order.map(({ broker }) => broker)).toEqual([
      2,
    ])
    expect(planStartOrder(withFacts(survey, 'brokers'), [2, 3], 'too')).toMatchObject({
      order: [{ broker: 2 }],
      held: [{ broker: 3, because: expect.stringContaining('G2') }],
    })
  })

  const ids = fc.uniqueArray(fc.constantFrom(1, 2, 3), { minLength: 1 })
  it('starts a broker of the last known ISR for every leaderless partition', async () => {
    await fc.assert(
      fc.property(fc.array(ids, { minLength: 1, maxLength: 6 }), (records) => {
        const survey = withRows(
          twoDead(),
          records.map((isr, partition) => leaderless(partition, [1, 2, 3], isr)),
        )
        const { order } = planStartOrder(withFacts(survey, 'brokers'), [2, 3], 'postpone')
        const live = new Set([1, ...order.map(({ broker }) => broker)])
        expect(order.map(({ broker }) => broker).sort()).toEqual([2, 3])
        for (const isr of records) expect(isr.some((id) => live.has(id))).toBe(true)
      }),
    )
  })
})

const ends = (...local: LogEndOffsets['local']): LogEndOffsets => ({ highWatermark: null, leaderEpoch: 0, local })
const lost = (logs: LogEndOffsets, rows = [leaderless(0, [1, 2, 3], [3])], minIsr = 2): Survey => ({
  ...withRows(
    changeVolume(withDeadBroker(makeHealthySurvey(), 3), 'kafka3', { state: asKnown('blank') }),
    rows,
    minIsr,
  ),
  logs: asKnown(new Map([['orders-0', logs]])),
})
/** A saved state shows every replica that has a record in sync, on its present disk. */
const buildProof =
  ({ logs, partitions }: Survey) =>
  (row: PartitionRow): ElectionEvidence => {
    const topicId = partitions.known ? (partitions.value.topic(row.topic)?.id ?? null) : null
    const local = logs.known ? (logs.value.get('orders-0')?.local ?? []) : []
    return {
      saved: [
        { takenAt: 2, nextAt: 3, topicId, logStart: 0, highWatermark: 1, replicas: row.replicas, isr: row.replicas },
      ],
      folders: local.map(({ broker, end }) => ({ broker, end, createdAt: 1, machineSince: null })),
    }
  }
const judged = (survey: Survey, before?: LogEndOffsets): LeaderlessVerdict | undefined =>
  assessLeaderless(survey, () => before, [], undefined, buildProof(survey))[0]
const both = ends({ broker: 1, end: 9, epoch: 4 }, { broker: 2, end: 9, epoch: 4 })

describe('the unclean election for a partition whose last known ISR is lost', () => {
  it('has a known maximum loss only if min ISR guarantees that a surviving replica has every record', () => {
    expect(judged(lost(both))).toMatchObject({
      can: 'unclean',
      election: { candidate: { broker: 1 }, acknowledged: { atLeast: 0, atMost: 0 } },
    })
    expect(judged(lost(both, undefined, 1))).toMatchObject({
      can: 'unclean',
      election: { acknowledged: { atLeast: 0, atMost: null } },
    })
  })

  it('has no known maximum loss if more records were committed than the surviving replicas have', () => {
    expect(judged(lost(both), { highWatermark: 12, leaderEpoch: 0, local: [] })).toMatchObject({
      election: { acknowledged: { atLeast: 3, atMost: null } },
    })
  })

  it('has no known maximum loss if a surviving replica came back on an empty disk', () => {
    const blankSurvivor = ends({ broker: 1, end: 9, epoch: 4 }, { broker: 2, end: 0, epoch: null })
    expect(judged(lost(blankSurvivor))).toMatchObject({
      election: { candidate: { broker: 1 }, acknowledged: { atLeast: 0, atMost: null } },
    })
    const nothing = ends({ broker: 1, end: 0, epoch: null }, { broker: 2, end: 0, epoch: null })
    expect(judged(lost(nothing))).toMatchObject({ election: { acknowledged: { atMost: null } } })
  })

  it('has no known maximum loss without a saved state, or if the new leader lacks its oldest segments', () => {
    const survey = lost(both)
    const unlimited = [{ election: { acknowledged: { atLeast: 0, atMost: null } } }]
    expect(assessLeaderless(survey, () => undefined)).toMatchObject(unlimited)
    expect(
      assessLeaderless(
        survey,
        () => undefined,
        [],
        () => true,
        buildProof(survey),
      ),
    ).toMatchObject(unlimited)
  })

  it('chooses the best replica, and moves it to the front of the assignment if Kafka would elect another', () => {
    const worse = ends({ broker: 1, end: 20, epoch: 3 }, { broker: 2, end: 9, epoch: 4 })
    expect(judged(lost(worse))).toMatchObject({
      can: 'unclean',
      election: { candidate: { broker: 2 }, assigned: [1, 2, 3], reordered: [2, 1, 3] },
    })
    expect(judged(lost(both))).toMatchObject({
      can: 'unclean',
      election: { candidate: { broker: 1 }, reordered: null },
    })
  })

  it('moves the best replica to the front and keeps the same replicas, for any logs and assignment', async () => {
    const copy = fc.record({ end: fc.integer({ min: 1, max: 9 }), epoch: fc.integer({ min: 0, max: 3 }) })
    const order = fc.shuffledSubarray([1, 2, 3], { minLength: 3 })
    await fc.assert(
      fc.property(order, copy, copy, (assigned, one, two) => {
        const found = judged(lost(ends({ broker: 1, ...one }, { broker: 2, ...two }), [leaderless(0, assigned, [3])]))
        if (found?.can !== 'unclean') throw new Error(`not judged: ${JSON.stringify(found)}`)
        const { candidate, others, reordered } = found.election
        const worth = ({ epoch, end }: { readonly epoch: number | null; readonly end: number | null }) =>
          (epoch ?? -1) * 100 + (end ?? -1)
        for (const other of others) expect(worth(other)).toBeLessThanOrEqual(worth(candidate))
        const taken = (reordered ?? assigned).find((id) => id !== 3)
        expect(taken).toBe(candidate.broker)
        expect([...(reordered ?? assigned)].sort()).toEqual([1, 2, 3])
      }),
    )
  })

  it('waits for a stopped replica outside the ISR that may have the most records, unless it is declared gone', () => {
    const absent = withDeadBroker(lost(ends({ broker: 1, end: 9, epoch: 4 })), 2)
    expect(judged(absent)).toMatchObject({ can: 'nobody', because: expect.stringContaining('broker 2') })
    expect(assessLeaderless(absent, () => undefined, [2])[0]).toMatchObject({
      can: 'unclean',
      election: { acknowledged: { atMost: null } },
    })
  })

  it('waits for brokers of the last known ISR whose disks are not proven lost', () => {
    for (const state of [asKnown('intact' as const), UNKNOWN_VALUE])
      expect(judged(changeVolume(lost(both), 'kafka3', { state }))).toMatchObject({
        can: 'wait',
        because: expect.stringContaining('broker 3'),
      })
    const released = { claim: 'data-kafka3', phase: 'Released', volume: 'pv', reclaim: 'Retain', node: null }
    expect(judged(changeVolume(lost(both), 'kafka3', { state: asKnown('gone'), backing: released }))).toMatchObject({
      can: 'wait',
    })
  })

  it('never becomes possible, or chooses another replica, just because a value cannot be read', () => {
    for (const { path, survey } of listUnknownVariants(lost(both))) {
      const found = judged(survey)
      if (found?.can !== 'unclean') continue
      const { record, candidate } = found.election
      expect(record, path).toEqual([3])
      expect(candidate.end, path).toBe(9)
    }
    expect(judged({ ...lost(both), logs: UNKNOWN_VALUE })).toMatchObject({ can: 'nobody' })
    expect(judged(lost(ends({ broker: 1, end: 9, epoch: null }, { broker: 2, end: 9, epoch: 4 })))).toMatchObject({
      can: 'nobody',
    })
    expect(judged(lost(both, [makeRow('orders', 0, [1, 2, 3], { leader: -1, isr: [], elr: null })]))).toMatchObject({
      can: 'nobody',
    })
  })

  it('ranks the candidates by leader epoch, and then by log length', async () => {
    const candidate = fc.record({
      broker: fc.integer({ min: 1, max: 9 }),
      end: fc.integer({ min: 0, max: 99 }),
      epoch: fc.option(fc.integer({ min: 0, max: 9 })),
    })
    await fc.assert(
      fc.property(fc.array(candidate, { minLength: 1 }), (all) => {
        const [best] = rankCandidates(all)
        for (const { epoch, end } of all)
          expect(
            (best?.epoch ?? -1) > (epoch ?? -1) || ((best?.epoch ?? -1) === (epoch ?? -1) && (best?.end ?? -1) >= end),
          ).toBe(true)
      }),
    )
  })
})

describe('the reassignment away from a lost broker', () => {
  const five = (): Survey => withDeadBroker(makeHealthySurvey('zookeeper', 5), 5)

  it('never goes below min ISR, and never assigns a replica to a lost broker or twice to the same broker', async () => {
    const replicas = fc.uniqueArray(fc.constantFrom(1, 2, 3, 4, 5), { minLength: 1, maxLength: 4 })
    await fc.assert(
      fc.property(
        fc.array(replicas, { minLength: 1, maxLength: 8 }),
        fc.integer({ min: 1, max: 3 }),
        (assigned, minIsr) => {
          const rows = assigned.map((each, partition) => {
            const isr = each.filter((id) => id !== 5)
            return makeRow('orders', partition, each, { isr, leader: isr[0] ?? -1 })
          })
          const { moves, stuck, lost } = planReassignment(
            withFacts(withRows(five(), rows, minIsr), 'brokers', 'partitions', 'reassigning'),
            [5],
          )
          for (const { after, before } of moves) {
            expect(after).not.toContain(5)
            expect(new Set(after).size).toBe(after.length)
            expect(after.length).toBeGreaterThanOrEqual(Math.min(minIsr, before.length + 1))
            expect(after.length).toBeLessThanOrEqual(before.length)
            expect(after.length).toBeGreaterThanOrEqual(minIsr)
            for (const id of before) if (id !== 5) expect(after).toContain(id)
          }
          expect(moves.length + stuck.length + lost.length).toBe(assigned.filter((each) => each.includes(5)).length)
        },
      ),
    )
  })

  it.each([
    [[true, true], 4],
    [[true, false], 3],
  ])(
    'avoids a broker only if all its log directories are cordoned (cordons on broker 3: %j; chosen broker: %i)',
    (cordons, taken) => {
      const dirs = cordons.map((isCordoned, at) => ({
        path: `/${at}`,
        error: null,
        usableBytes: 9,
        totalBytes: 9,
        isCordoned,
      }))
      const survey = changeBroker(five(), 3, { logDirs: asKnown(dirs) })
      const { moves } = planReassignment(
        withFacts(
          withRows(survey, [makeRow('orders', 0, [1, 2, 5], { isr: [1, 2] })]),
          'brokers',
          'partitions',
          'reassigning',
        ),
        [5],
      )
      expect(moves).toMatchObject([{ after: [1, 2, taken] }])
    },
  )

  it('prefers a rack that the partition lacks', () => {
    const racked = [1, 2, 3, 4].reduce((survey, id) => changeBroker(survey, id, { rack: id < 4 ? 'a' : 'b' }), five())
    const { moves } = planReassignment(
      withFacts(
        withRows(racked, [makeRow('orders', 0, [1, 2, 5], { isr: [1, 2] })]),
        'brokers',
        'partitions',
        'reassigning',
      ),
      [5],
    )
    expect(moves).toMatchObject([{ after: [1, 2, 4] }])
  })
})

describe('hanging transactions', () => {
  it('are the open transactions that no coordinator lists as ongoing or being aborted', () => {
    const open = (state: string | null) => ({ partition: `orders-${state}`, producerId: 1n, openSince: 0n, state })
    const all = [open(null), open('Ongoing'), open('CompleteCommit'), open('PrepareAbort')]
    expect(listHangingTransactions(all).map(({ partition }) => partition)).toEqual([
      'orders-null',
      'orders-CompleteCommit',
    ])
  })
})

it('an unclean election has no known maximum loss if a replica with a lower leader epoch has a longer log than the chosen one', () => {
  const longer = ends({ broker: 1, end: 20, epoch: 3 }, { broker: 2, end: 9, epoch: 4 })
  expect(judged(lost(longer))).toMatchObject({
    election: { candidate: { broker: 2 }, longer: [1], acknowledged: { atLeast: 0, atMost: null } },
  })
  const shorter = ends({ broker: 1, end: 5, epoch: 3 }, { broker: 2, end: 9, epoch: 4 })
  expect(judged(lost(shorter))).toMatchObject({
    election: { candidate: { broker: 2 }, longer: [], acknowledged: { atLeast: 0, atMost: 0 } },
  })
})
