// G1, G2 and G5 by table and by property: missing information never permits anything.
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { formatRefusalHint } from '../../../../src/engine/approval.ts'
import type { Guard, GuardRefusal } from '../../../../src/engine/task.ts'
import { isOutOfService } from '../../../../src/judgement/brokers/status.ts'
import type { BrokerTarget } from '../../../../src/judgement/findings.ts'
import { minIsrGuard, noEmptyDiskLeaderGuard } from '../../../../src/judgement/guards/partitions.ts'
import {
  brokerStartGuards,
  brokerStopGuards,
  deadBrokerStopGuards,
  outageStartGuards,
  voterMajorityGuard,
} from '../../../../src/judgement/guards/start-stop.ts'
import { kdr } from '../../../../src/model/advice.ts'
import type { Known } from '../../../../src/model/known.ts'
import { PartitionTable } from '../../../../src/model/partitions.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeQuorum,
  changeRows,
  changeVolume,
  changeZooKeeper,
  listUnknownVariants,
  makeHealthySurvey,
  makeReassignments,
  makeRow,
  makeTable,
  makeTopic,
  makeVolume,
  UNKNOWN_VALUE,
  withDeadBroker,
  withKilledBroker,
  withPausedBroker,
} from '../../../helpers/survey.ts'

const G1 = minIsrGuard()
const G2 = noEmptyDiskLeaderGuard()
const G5 = voterMajorityGuard()
const withRow = (survey: Survey, minIsr: number, one: ReturnType<typeof makeRow>): Survey => ({
  ...survey,
  partitions: makeTable([makeTopic(one.topic, { minIsr: asKnown(minIsr) })], [one]),
})
const of = (guards: readonly Guard<BrokerTarget>[], name: string): Guard<BrokerTarget> => {
  const found = guards.find((guard) => guard.name === name)
  if (found === undefined) throw new Error(`there is no guard ${name}`)
  return found
}
const refused = ([refusal]: readonly GuardRefusal[]): GuardRefusal => {
  expect(refusal).toBeDefined()
  return refusal as GuardRefusal
}

describe('the advice of the min ISR safety check if a missing replica is on a broker with a full log directory', () => {
  const withFullLogDir = (survey: Survey, id: number): Survey => {
    const { path } = makeVolume(`kafka${id}`)
    const logDirs = asKnown([{ path, error: 'KAFKA_STORAGE_ERROR', usableBytes: null, totalBytes: null }])
    return changeVolume(changeBroker(survey, id, { logDirs }), `kafka${id}`, { usableBytes: asKnown(0) })
  }

  /** Returns the advice for a stop of broker 1. Brokers 1 and 2 have a full log directory, and min ISR is 2. */
  const adviseOnStop = (isrs: Readonly<Record<string, readonly number[]>>, replicas = [1, 2, 3]): string => {
    const partitions = makeTable(
      Object.keys(isrs).map((name) => makeTopic(name, { minIsr: asKnown(2) })),
      Object.entries(isrs).map(([name, isr]) => makeRow(name, 0, replicas, { isr, leader: isr[0] ?? -1 })),
    )
    const survey = [1, 2].reduce(withFullLogDir, { ...makeHealthySurvey(), partitions })
    return String(refused(G1.check(survey, { broker: 1 })).instead)
  }

  it('is to lower min.insync.replicas if two such brokers block each other', () => {
    const advice = adviseOnStop({ a: [2, 3], b: [1, 3] })
    expect(advice).toContain('lower min.insync.replicas of b to 1')
    expect(advice).not.toContain('wait until')
  })

  it('is to recover the broker with the full disk first if that broker can safely be restarted', () => {
    expect(adviseOnStop({ b: [1, 3] })).toContain('kdr recover disk-full --broker 2')
  })

  it('is to add a replica if a lower min.insync.replicas would not help', () => {
    const advice = adviseOnStop({ a: [2], b: [1] }, [1, 2])
    expect(advice).toContain('another replica')
    expect(advice).not.toContain('lower')
  })

  it('is to wait if enough other replicas can catch up', () => {
    expect(adviseOnStop({ b: [1, 3] }, [1, 2, 3, 4])).toContain('wait until their replicas are in sync')
  })
})

describe('the min ISR safety check (G1) before a broker is stopped', () => {
  const passes: readonly (readonly [string, Survey, number])[] = [
    ['a healthy broker of a healthy cluster', makeHealthySurvey(), 1],
    ['a healthy broker under KRaft', makeHealthySurvey('kraft'), 2],
    [
      'a dead broker, though its partitions are below min ISR',
      withRow(withDeadBroker(makeHealthySurvey(), 2), 2, makeRow('pairs', 0, [1, 2], { isr: [1] })),
      2,
    ],
    [
      'a dead broker that is the only replica',
      withRow(withDeadBroker(makeHealthySurvey(), 2), 1, makeRow('single', 0, [2], { leader: -1 })),
      2,
    ],
    [
      'a hung broker that is still in an ISR of exactly min ISR',
      withRow(withPausedBroker(makeHealthySurvey(), 2), 2, makeRow('pairs', 0, [1, 2])),
      2,
    ],
    [
      'a dead broker while another is silent',
      changeBroker(withDeadBroker(makeHealthySurvey(), 2), 1, { reachable: UNKNOWN_VALUE }),
      2,
    ],
    ['a dead broker while another is dead', withDeadBroker(withDeadBroker(makeHealthySurvey(), 2), 3), 2],
    [
      'a dead broker for which a reassignment waits',
      { ...withDeadBroker(makeHealthySurvey(), 2), reassigning: makeReassignments('orders-4') },
      2,
    ],
    [
      'a dead broker whose partitions could not be read',
      { ...withDeadBroker(makeHealthySurvey(), 2), partitions: UNKNOWN_VALUE },
      2,
    ],
    ['a broker without replicas', withRow(makeHealthySurvey(), 2, makeRow('elsewhere', 0, [1, 2])), 3],
    [
      'a broker in an ISR of two with min ISR 1',
      withRow(makeHealthySurvey(), 1, makeRow('orders', 0, [1, 2, 3], { isr: [1, 2] })),
      1,
    ],
    [
      'a broker outside an ISR that meets min ISR without it',
      withRow(makeHealthySurvey(), 2, makeRow('orders', 0, [1, 2, 3], { isr: [1, 2] })),
      3,
    ],
  ]
  it.each(passes)('allows the stop, given %s', (_, survey, broker) => {
    expect(G1.check(survey, { broker })).toEqual([])
  })

  const refusals: readonly (readonly [string, Survey, number, readonly string[] | RegExp])[] = [
    ['unreadable brokers', { ...makeHealthySurvey(), brokers: UNKNOWN_VALUE }, 1, ['broker 1']],
    ['an unreadable platform', { ...makeHealthySurvey(), members: UNKNOWN_VALUE }, 1, ['broker 1']],
    ['unreadable partitions', { ...makeHealthySurvey(), partitions: UNKNOWN_VALUE }, 1, ['broker 1']],
    ['unreadable reassignments', { ...makeHealthySurvey(), reassigning: UNKNOWN_VALUE }, 1, ['broker 1']],
    [
      'a reassignment under way',
      { ...makeHealthySurvey(), reassigning: makeReassignments('orders-4') },
      1,
      ['orders-4'],
    ],
    ['a broker that does not exist', makeHealthySurvey(), 7, ['broker 7']],
    [
      'an unreadable min ISR',
      {
        ...makeHealthySurvey(),
        partitions: makeTable([makeTopic('orders', { minIsr: UNKNOWN_VALUE })], [makeRow('orders', 0, [1, 2, 3])]),
      },
      1,
      ['orders-0'],
    ],
    [
      'an ISR that would fall below min ISR',
      withRow(makeHealthySurvey(), 2, makeRow('orders', 0, [1, 2, 3], { isr: [1, 2] })),
      1,
      ['orders-0'],
    ],
    [
      'an ISR below min ISR with the broker outside it',
      withRow(makeHealthySurvey(), 2, makeRow('orders', 0, [1, 2, 3], { isr: [1] })),
      3,
      ['orders-0'],
    ],
    [
      'a last in-sync replica with min ISR 0',
      withRow(makeHealthySurvey(), 0, makeRow('orders', 0, [1, 2, 3], { isr: [1] })),
      1,
      ['orders-0'],
    ],
    [
      'an empty ISR (4.x)',
      withRow(makeHealthySurvey('kraft'), 1, makeRow('orders', 0, [1, 2, 3], { isr: [], leader: -1, elr: [2] })),
      1,
      ['orders-0'],
    ],
    [
      'another broker that does not answer',
      changeBroker(makeHealthySurvey(), 2, { reachable: UNKNOWN_VALUE }),
      1,
      /orders-/,
    ],
    ['another broker that is dead', withDeadBroker(makeHealthySurvey(), 2), 1, /orders-/],
  ]
  it.each(refusals)('refuses, and --force cannot override it, given %s', (_, survey, broker, protects) => {
    const refusal = refused(G1.check(survey, { broker }))
    expect(refusal.guard).toBe('G1')
    if (protects instanceof RegExp) expect(refusal.protects.join(' ')).toMatch(protects)
    else expect(refusal.protects).toEqual(protects)
    expect(refusal.force).toBeNull()
  })

  it('names the partitions that the broker shares with a broker that is down', () => {
    const rows = [
      makeRow('orders', 0, [1, 3]),
      makeRow('orders', 1, [1, 2]),
      makeRow('orders', 2, [3, 1, 2]),
      makeRow('orders', 3, [2, 3]),
    ]
    const survey = withDeadBroker(
      { ...makeHealthySurvey(), partitions: makeTable([makeTopic('orders', { minIsr: asKnown(1) })], rows) },
      3,
    )
    expect(refused(G1.check(survey, { broker: 1 })).protects).toEqual(['orders-0', 'orders-2'])
  })

  it("names the broker's own partitions as at risk if it shares none with the broker that is down, or that other broker if there are no partitions", () => {
    const survey = withDeadBroker(
      {
        ...makeHealthySurvey(),
        partitions: makeTable([makeTopic('orders', { minIsr: asKnown(1) })], [makeRow('orders', 0, [1, 2])]),
      },
      3,
    )
    expect(refused(G1.check(survey, { broker: 1 })).protects).toEqual(['orders-0'])
    expect(
      refused(G1.check(withDeadBroker({ ...makeHealthySurvey(), partitions: makeTable([], []) }, 3), { broker: 1 }))
        .protects,
    ).toEqual(['broker 3'])
  })

  it('can be overridden with --force only for partitions with a single replica, which it names as a possible loss', () => {
    const single = withRow(makeHealthySurvey(), 1, makeRow('single', 0, [2]))
    expect(refused(G1.check(single, { broker: 2 })).force).toEqual({ as: 'lose-data', partitions: ['single-0'] })
    const both = {
      ...makeHealthySurvey(),
      partitions: makeTable(
        [makeTopic('single', { minIsr: asKnown(1) }), makeTopic('pairs')],
        [makeRow('single', 0, [2]), makeRow('pairs', 0, [1, 2])],
      ),
    }
    expect(refused(G1.check(both, { broker: 2 })).force).toBeNull()
  })

  it('never allows a stop that takes an ISR below min ISR', async () => {
    const subset = fc.subarray([1, 2, 3, 4], { minLength: 1 })
    const arbitrary = fc.record({
      replicas: subset,
      isr: subset,
      minIsr: fc.integer({ min: 0, max: 4 }),
      broker: fc.constantFrom(1, 2, 3, 4),
    })
    await fc.assert(
      fc.property(fc.array(arbitrary, { minLength: 1, maxLength: 4 }), fc.constantFrom(1, 2, 3, 4), (specs, broker) => {
        const topics = specs.map((spec, at) => makeTopic(`t${at}`, { minIsr: asKnown(spec.minIsr) }))
        const rows = specs.map((spec, at) =>
          makeRow(`t${at}`, 0, spec.replicas, { isr: spec.isr.filter((id) => spec.replicas.includes(id)) }),
        )
        const survey: Survey = { ...makeHealthySurvey('zookeeper', 4), partitions: makeTable(topics, rows) }
        if (G1.check(survey, { broker }).length > 0) return
        specs.forEach((spec, at) => {
          if (!spec.replicas.includes(broker)) return
          const left = (rows[at]?.isr ?? []).filter((id) => id !== broker).length
          expect(left).toBeGreaterThanOrEqual(Math.max(spec.minIsr, 1))
        })
      }),
    )
  })
})

describe('the safety checks before a broker starts', () => {
  const refusals = (survey: Survey, broker: number, guards = brokerStartGuards<BrokerTarget>()) =>
    guards.flatMap((guard) => guard.check(survey, { broker }))
  const alone = (kind: 'zookeeper' | 'kraft'): Survey => ({
    ...withKilledBroker(makeHealthySurvey(kind, 1), 1),
    partitions: UNKNOWN_VALUE,
  })
  const combined = (...ids: readonly number[]): Survey => ({
    ...changeQuorum(ids.reduce(withKilledBroker, makeHealthySurvey('combined')), {
      quorum: asKnown(false),
      voters: UNKNOWN_VALUE,
      leaderId: UNKNOWN_VALUE,
    }),
    partitions: UNKNOWN_VALUE,
    reassigning: UNKNOWN_VALUE,
  })
  const intact: readonly (readonly [string, Survey, number])[] = [
    [
      'a reassignment waits for the broker',
      { ...withDeadBroker(makeHealthySurvey(), 2), reassigning: makeReassignments('orders-4') },
      2,
    ],
    [
      'the reassignments could not be read',
      { ...withDeadBroker(makeHealthySurvey(), 2), reassigning: UNKNOWN_VALUE },
      2,
    ],
    ['another broker is down', withDeadBroker(withDeadBroker(makeHealthySurvey(), 2), 3), 2],
    [
      'a decommissioned broker is still named by topics',
      changeBroker(withDeadBroker(withDeadBroker(makeHealthySurvey(), 2), 3), 3, { member: UNKNOWN_VALUE }),
      2,
    ],
    [
      'the state of another broker is unknown',
      changeBroker(withDeadBroker(makeHealthySurvey(), 2), 3, { reachable: UNKNOWN_VALUE }),
      2,
    ],
    ['every broker is down', [1, 2, 3].reduce(withDeadBroker, makeHealthySurvey()), 2],
    ['it is the only broker, under ZooKeeper', alone('zookeeper'), 1],
    ['it is the only broker, under KRaft', alone('kraft'), 1],
    ['it is cut off from its network and still registered', cutOff(makeHealthySurvey(), 2), 2],
    ['it is a combined node, and the quorum is lost with it', combined(2, 3), 2],
    ['it is a combined node, and no voter is left', combined(1, 2, 3), 1],
    [
      'it is a combined node while a voter is silent',
      changeQuorum(withDeadBroker(makeHealthySurvey('combined'), 2), { voters: silentVoters(3) }),
      2,
    ],
  ]
  it.each(intact)('allow a broker with an intact disk to start even if %s', (_, survey, broker) => {
    expect(refusals(survey, broker)).toEqual([])
    expect(refusals(survey, broker, outageStartGuards())).toEqual([])
  })

  const unknown: readonly (readonly [string, Survey, number, string, RegExp])[] = [
    ['the brokers', { ...withDeadBroker(makeHealthySurvey(), 2), brokers: UNKNOWN_VALUE }, 2, 'G1', /kdr doctor/],
    [
      'the nodes of the platform',
      { ...withDeadBroker(makeHealthySurvey(), 2), members: UNKNOWN_VALUE },
      2,
      'G1',
      /kdr doctor/,
    ],
    [
      'whether the broker runs',
      changeNode(withKilledBroker(makeHealthySurvey(), 2), 'kafka2', { state: UNKNOWN_VALUE }),
      2,
      'G1',
      /kdr diagnose/,
    ],
    [
      'the partitions, while other brokers may have more records',
      { ...withDeadBroker(makeHealthySurvey(), 2), partitions: UNKNOWN_VALUE },
      2,
      'UNCLEAN',
      /kdr doctor/,
    ],
    [
      'the disk of the only in-sync replica',
      changeVolume(onlyInSync(2), 'kafka2', { state: UNKNOWN_VALUE }),
      2,
      'G2',
      /attach and mount its disk/,
    ],
    [
      'the disk of a combined node while the quorum is lost',
      changeVolume(combined(2, 3), 'kafka2', { state: UNKNOWN_VALUE }),
      2,
      'G2',
      /attach and mount its disk/,
    ],
    ['the quorum', { ...withDeadBroker(makeHealthySurvey(), 2), coordination: UNKNOWN_VALUE }, 2, 'G5', /kdr doctor/],
    [
      'whether there is a quorum',
      changeZooKeeper(withDeadBroker(makeHealthySurvey(), 2), { quorum: UNKNOWN_VALUE }),
      2,
      'G5',
      /try again.*kdr diagnose/,
    ],
  ]
  it.each(unknown)(
    'refuse, and say how to get the missing data, if kdr cannot read %s',
    (_, survey, broker, guard, instead) => {
      const told = refusals(survey, broker).map((refusal) => ({
        guard: refusal.guard,
        hint: formatRefusalHint(refusal),
      }))
      expect(told).toContainEqual({ guard, hint: expect.stringMatching(instead) })
    },
  )

  it('refuse while the quorum is lost, and name the command that recovers it', () => {
    const lost = changeZooKeeper(withDeadBroker(makeHealthySurvey(), 2), { quorum: asKnown(false) })
    expect(refusals(lost, 2)).toMatchObject([{ guard: 'G5', instead: kdr('recover', 'zookeeper') }])
  })

  it('require a typed confirmation to start a combined node without a quorum if unclean election is configured', () => {
    const survey = changeNode(combined(2, 3), 'kafka1', {
      configured: asKnown({ 'unclean.leader.election.enable': 'true' }),
    })
    expect(refusals(survey, 2)).toMatchObject([
      { guard: 'UNCLEAN', force: { as: 'lose-data' }, because: expect.stringContaining('kafka1') },
    ])
  })

  it('let a voter with an empty disk start only while a majority of voters with the log is running', () => {
    const empty = (survey: Survey) => changeVolume(survey, 'kafka2', { state: asKnown('blank') })
    expect(quorumOnly(refusals(empty(withDeadBroker(makeHealthySurvey('combined'), 2)), 2))).toEqual([])
    expect(quorumOnly(refusals(empty(combined(2, 3)), 2))).toMatchObject([{ guard: 'G5' }])
    expect(
      quorumOnly(refusals(empty(withDeadBroker(withDeadBroker(makeHealthySurvey('combined'), 2), 3)), 2)),
    ).toMatchObject([{ guard: 'G5' }])
  })
})

const quorumOnly = (refusals: readonly GuardRefusal[]): readonly GuardRefusal[] =>
  refusals.filter(({ guard }) => guard === 'G5')
const silentVoters = (silent: number, ids = [1, 2, 3]) =>
  asKnown(ids.map((id) => ({ id, logEndOffset: 1n, lastFetchAgo: id === silent ? null : 1, lastCaughtUpAgo: 1 })))
const cutOff = (survey: Survey, id: number): Survey =>
  changeBroker(
    changeNode(survey, `kafka${id}`, { waiting: asKnown({ reason: 'NoNetwork', message: 'no network' }) }),
    id,
    { reachable: UNKNOWN_VALUE },
  )
const onlyInSync = (id: number): Survey =>
  changeRows(withDeadBroker(makeHealthySurvey(), id), (one) => ({ ...one, leader: -1, isr: [id] }))

describe('the safety check against unclean elections (UNCLEAN)', () => {
  const UNCLEAN = of(outageStartGuards(), 'UNCLEAN')
  /** Nobody lives; two partitions, ISRs apart. */
  const apart = (unclean: Known<boolean>): Survey => {
    const rows = [
      makeRow('orders', 0, [1, 2, 3], { isr: [1], leader: -1 }),
      makeRow('orders', 1, [1, 2, 3], { isr: [2], leader: -1 }),
    ]
    const dead3 = [1, 2, 3].reduce((survey, id) => withKilledBroker(survey, id), makeHealthySurvey())
    return { ...dead3, partitions: makeTable([makeTopic('orders', { uncleanElection: unclean })], rows) }
  }
  it('refuses to start any broker first while the last known ISRs cannot be read', () => {
    const refusal = refused(UNCLEAN.check({ ...apart(asKnown(false)), partitions: UNKNOWN_VALUE }, { broker: 1 }))
    expect(refusal).toMatchObject({ guard: 'UNCLEAN', lacksData: true, force: null, protects: ['broker 1'] })
  })
  it('refuses to start a stale broker while the unclean election setting is unknown, unless forced with an accepted loss', () => {
    const refusal = refused(UNCLEAN.check(apart(UNKNOWN_VALUE), { broker: 1 }))
    expect(refusal).toMatchObject({
      guard: 'UNCLEAN',
      lacksData: true,
      protects: ['orders-1'],
      force: { as: 'lose-data', partitions: ['orders-1'] },
    })
    expect(UNCLEAN.check(apart(asKnown(false)), { broker: 1 })).toEqual([])
  })
  it('allows starting a broker that is in the last known ISR of all its leaderless partitions', () => {
    const both = {
      ...apart(UNKNOWN_VALUE),
      partitions: makeTable(
        [makeTopic('orders', { uncleanElection: UNKNOWN_VALUE })],
        [makeRow('orders', 0, [1, 2, 3], { isr: [1, 2], leader: -1 })],
      ),
    }
    expect([1, 2, 3].map((broker) => UNCLEAN.check(both, { broker })[0]?.guard ?? null)).toEqual([
      null,
      null,
      'UNCLEAN',
    ])
  })
  it('leaves the refusal to a stricter check (G2), which --force cannot override, if unclean election is known to be on', () => {
    expect(UNCLEAN.check(apart(asKnown(true)), { broker: 1 })).toEqual([])
    expect(refused(of(outageStartGuards(), 'G2').check(apart(asKnown(true)), { broker: 1 }))).toMatchObject({
      force: null,
      protects: ['orders-1'],
    })
  })
})

describe('the blank-disk safety check (G2) before a broker starts', () => {
  const blank = (
    survey: Survey,
    id: number,
    state: Parameters<typeof changeVolume>[2]['state'] = asKnown('blank'),
  ): Survey => changeVolume(withKilledBroker(survey, id), `kafka${id}`, { state })
  const only = (survey: Survey, isr: readonly number[]): Survey =>
    withRow(survey, 2, makeRow('orders', 0, [1, 2, 3], { isr, leader: isr[0] === 2 ? -1 : (isr[0] ?? -1) }))
  /** Broker 2 is dead on an intact disk; orders-0 has no leader although broker 3, alone on record, is up. */
  const stale = (unclean: boolean): Survey => {
    const survey = withRow(
      withKilledBroker(makeHealthySurvey(), 2),
      2,
      makeRow('orders', 0, [1, 2, 3], { isr: [3], leader: -1 }),
    )
    if (!survey.partitions.known) throw new Error('the fixture has partitions')
    const { topics } = survey.partitions.value
    const changed = topics.map((topic) =>
      topic.name === 'orders' ? { ...topic, uncleanElection: asKnown(unclean) } : topic,
    )
    return { ...survey, partitions: asKnown(PartitionTable.of(changed, [...survey.partitions.value.rows()])) }
  }
  const passes: readonly (readonly [string, Survey])[] = [
    ['an intact volume of the only in-sync replica', only(withKilledBroker(makeHealthySurvey(), 2), [2])],
    ['a blank volume while another in-sync replica runs', only(blank(makeHealthySurvey(), 2), [1, 2])],
    ['a blank volume of a replica outside the ISR', only(blank(makeHealthySurvey(), 2), [1])],
    [
      'an unreadable volume while another in-sync replica runs',
      only(blank(makeHealthySurvey(), 2, UNKNOWN_VALUE), [3, 2]),
    ],
    ['a stale replica of a leaderless partition if unclean election is off', stale(false)],
  ]
  it.each(passes)('allows the start, given %s', (_, survey) => {
    expect(G2.check(survey, { broker: 2 })).toEqual([])
  })
  const refusals: readonly (readonly [string, Survey])[] = [
    ['a stale replica that would be elected because unclean election is on', stale(true)],
    [
      'a blank volume if the partition has no leader although another in-sync replica seems to run',
      withRow(blank(makeHealthySurvey(), 2), 2, makeRow('orders', 0, [1, 2, 3], { isr: [2, 3], leader: -1 })),
    ],
    ['a blank volume of the only in-sync replica', only(blank(makeHealthySurvey(), 2), [2])],
    ['a missing volume of the only in-sync replica', only(blank(makeHealthySurvey(), 2, asKnown('gone')), [2])],
    ['an unreadable volume of the only in-sync replica', only(blank(makeHealthySurvey(), 2, UNKNOWN_VALUE), [2])],
    [
      'a blank volume while the other in-sync replica is dead',
      only(withDeadBroker(blank(makeHealthySurvey(), 2), 3), [2, 3]),
    ],
    [
      'a blank volume while the other in-sync replica does not answer',
      only(changeBroker(blank(makeHealthySurvey(), 2), 3, { reachable: UNKNOWN_VALUE }), [2, 3]),
    ],
    [
      'a blank volume if the last known ISR cannot be read',
      changeRows(only(blank(makeHealthySurvey('kraft'), 2), [2]), (one) => ({ ...one, isr: [], elr: null })),
    ],
    [
      'a blank volume of the only broker in the last known ELR (4.x)',
      changeRows(only(blank(makeHealthySurvey('kraft'), 2), [2]), (one) => ({
        ...one,
        isr: [],
        elr: [],
        lastKnownElr: [2],
      })),
    ],
    [
      'a broker with one blank volume of two',
      only(changeNode(withKilledBroker(makeHealthySurvey(), 2), 'kafka2', { volumes: twoVolumes() }), [2]),
    ],
    [
      'a broker for which the platform shows no volume',
      only(changeNode(withKilledBroker(makeHealthySurvey(), 2), 'kafka2', { volumes: [] }), [2]),
    ],
    [
      'a broker whose node is unknown',
      only(changeBroker(blank(makeHealthySurvey(), 2), 2, { member: UNKNOWN_VALUE }), [2]),
    ],
  ]
  it.each(refusals)('refuses the start, given %s', (_, survey) => {
    const refusal = refused(G2.check(survey, { broker: 2 }))
    expect(refusal).toMatchObject({ guard: 'G2', protects: ['orders-0'], force: null })
  })
  it('can be overridden with --force only for single-replica partitions whose disk is proven empty, and names them', () => {
    const single = withRow(withKilledBroker(makeHealthySurvey(), 2), 1, makeRow('single', 0, [2], { leader: -1 }))
    expect(refused(G2.check(changeVolume(single, 'kafka2', { state: asKnown('blank') }), { broker: 2 })).force).toEqual(
      {
        as: 'lose-data',
        partitions: ['single-0'],
      },
    )
    expect(refused(G2.check(changeVolume(single, 'kafka2', { state: UNKNOWN_VALUE }), { broker: 2 })).force).toBeNull()
  })
  it('refuses an empty volume if the partitions could not be read', () => {
    expect(
      refused(G2.check({ ...blank(makeHealthySurvey(), 2), partitions: UNKNOWN_VALUE }, { broker: 2 })).protects,
    ).toEqual(['broker 2'])
  })
})

function twoVolumes() {
  const { members } = makeHealthySurvey()
  const [one] = members.known
    ? members.value.filter((member) => member.name === 'kafka2').flatMap((member) => member.volumes)
    : []
  if (one === undefined) throw new Error('no volume')
  return [one, { ...one, name: 'second', state: asKnown('blank' as const) }]
}

describe("the safety check of the quorum's majority (G5) before a broker is stopped", () => {
  const combined = makeHealthySurvey('combined')
  const five = makeHealthySurvey('combined', 5)
  const passes: readonly (readonly [string, Survey, number])[] = [
    ['one of five combined nodes', five, 1],
    [
      'one of five combined nodes if another cannot be seen on the platform, but fetches',
      changeNode(five, 'kafka2', { state: UNKNOWN_VALUE }),
      1,
    ],
    ['a paused combined node of five while another is down', withPausedBroker(withKilledBroker(five, 2), 3), 3],
    ['a broker of a cluster with ZooKeeper', makeHealthySurvey(), 1],
    ['a broker of a cluster with separate controllers', makeHealthySurvey('kraft'), 1],
    ['one of three combined nodes', combined, 1],
    ['a dead combined node while the other two run', withKilledBroker(combined, 2), 2],
  ]
  it.each(passes)('allows stopping %s', (_, survey, broker) => {
    expect(G5.check(survey, { broker })).toEqual([])
  })
  const refusals: readonly (readonly [string, Survey, number])[] = [
    ['if the quorum could not be read', { ...makeHealthySurvey(), coordination: UNKNOWN_VALUE }, 1],
    ['if ZooKeeper has lost its quorum', changeZooKeeper(makeHealthySurvey(), { quorum: asKnown(false) }), 1],
    [
      'if it is unknown whether ZooKeeper has a quorum',
      changeZooKeeper(makeHealthySurvey(), { quorum: UNKNOWN_VALUE }),
      1,
    ],
    [
      'if the controllers have lost their quorum',
      changeQuorum(makeHealthySurvey('kraft'), { quorum: asKnown(false) }),
      1,
    ],
    ['a combined node while another does not run', withKilledBroker(combined, 2), 1],
    ['a second of five combined nodes, although a majority would be left', withKilledBroker(five, 2), 1],
    [
      'one of five combined nodes if it is unknown whether another voter fetches',
      changeQuorum(five, { voters: silentVoters(3, [1, 2, 3, 4, 5]) }),
      1,
    ],
    ['a combined node while another is paused', withPausedBroker(combined, 2), 1],
    [
      'a combined node while a voter has not fetched from this leader',
      changeQuorum(combined, { voters: silentVoters(3) }),
      1,
    ],
    [
      'a combined node while a voter no longer fetches',
      changeQuorum(combined, {
        voters: asKnown(
          [1, 2, 3].map((id) => ({ id, logEndOffset: 1n, lastFetchAgo: id === 3 ? 60_000 : 1, lastCaughtUpAgo: 1 })),
        ),
      }),
      1,
    ],
    ['if the voters could not be read', changeQuorum(combined, { voters: UNKNOWN_VALUE }), 1],
    ['if the node of the broker is unknown', changeBroker(combined, 1, { member: UNKNOWN_VALUE }), 1],
    ['the only combined node', makeHealthySurvey('combined', 1), 1],
    [
      'a broker that is also a ZooKeeper server',
      changeNode(makeHealthySurvey(), 'kafka1', { roles: ['broker', 'zookeeper'] }),
      1,
    ],
  ]
  it.each(refusals)('refuses to stop %s', (_, survey, broker) => {
    expect(refused(G5.check(survey, { broker }))).toMatchObject({ guard: 'G5', force: null })
  })
})

describe('the safety checks for stopping and starting brokers', () => {
  const apply = {
    up: (survey: Survey) => survey,
    killed: withKilledBroker,
    dead: withDeadBroker,
    paused: withPausedBroker,
    silent: (survey: Survey, id: number) => changeBroker(survey, id, { reachable: UNKNOWN_VALUE }),
  }
  const state = fc.constantFrom('up' as const, 'killed' as const, 'dead' as const, 'paused' as const, 'silent' as const)
  const volumes = fc.constantFrom('intact' as const, 'blank' as const, 'gone' as const)
  const isrs = fc.array(fc.subarray([1, 2, 3]), { minLength: 9, maxLength: 9 })
  it('never allow an action that they would otherwise refuse just because a value cannot be read', async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom('zookeeper' as const, 'kraft' as const, 'combined' as const),
        fc.tuple(state, state, state),
        volumes,
        isrs,
        fc.constantFrom(1, 2, 3),
        (kind, states, volume, sets, broker) => {
          let at = 0
          const base = states.reduce((now, word, index) => apply[word](now, index + 1), makeHealthySurvey(kind))
          const survey = changeRows(changeVolume(base, `kafka${broker}`, { state: asKnown(volume) }), (one) => ({
            ...one,
            isr: one.replicas.filter((id) => (sets[at++ % 9] ?? []).includes(id)),
          }))
          for (const guard of [G1, G2, G5]) {
            if (guard.check(survey, { broker }).length === 0) continue
            for (const dim of listUnknownVariants(survey))
              expect(guard.check(dim.survey, { broker }), `${guard.name} without ${dim.path}`).not.toEqual([])
          }
        },
      ),
      { numRuns: 60 },
    )
  }, 60_000)

  it('never count a healthy broker as out of service because a value cannot be read', () => {
    for (const dim of listUnknownVariants(makeHealthySurvey()))
      for (const id of [1, 2, 3]) expect(isOutOfService(dim.survey, id), dim.path).toBe(false)
  })

  it('always say what to do next when they refuse because a value cannot be read', () => {
    const guards = [
      ...brokerStopGuards<BrokerTarget>(),
      ...deadBrokerStopGuards<BrokerTarget>(),
      ...brokerStartGuards<BrokerTarget>(),
      ...outageStartGuards<BrokerTarget>(),
    ]
    const always = (survey: Survey) => changeNode(survey, 'kafka2', { restartPolicy: 'always' })
    for (const base of [
      always(makeHealthySurvey()),
      withDeadBroker(makeHealthySurvey(), 2),
      always(makeHealthySurvey('combined')),
      withKilledBroker(makeHealthySurvey('combined'), 2),
      withDeadBroker(withDeadBroker(makeHealthySurvey(), 1), 2),
    ]) {
      for (const { survey, path } of listUnknownVariants(base)) {
        for (const guard of guards) {
          const refusal = guard.check(survey, { broker: 2 })[0] ?? null
          if (refusal !== null)
            expect(formatRefusalHint(refusal), `${guard.name} without ${path}: ${refusal.because}`).not.toBeNull()
        }
      }
    }
  }, 60_000)

  it('run in a fixed order before a stop and before a start', () => {
    expect(brokerStopGuards().map((guard) => guard.name)).toEqual([
      'OWNER',
      'PDB',
      'RETURN',
      'G1',
      'UNCLEAN',
      'G2',
      'G5',
    ])
    expect(brokerStartGuards().map((guard) => guard.name)).toEqual(['OWNER', 'G1', 'UNCLEAN', 'G2', 'G2', 'G5'])
  })
})
