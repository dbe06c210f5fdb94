// The impact on clients: each partition counts once, by its worst problem, and is unknown if it could not be read.
import { describe, expect, it } from 'vitest'
import { computeClientImpact } from '../../../../src/judgement/diagnosis/impact.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeRows,
  makeHealthySurvey,
  makeRow,
  makeTable,
  makeTopic,
  UNKNOWN_VALUE,
  withDeadBroker,
  withKilledBroker,
} from '../../../helpers/survey.ts'

const impactOf = (survey: Survey) => computeClientImpact(survey, diagnoseCluster(survey))

const mixed = (survey: Survey): Survey => ({
  ...survey,
  partitions: makeTable(
    [makeTopic('payments'), makeTopic('single', { minIsr: asKnown(1) }), makeTopic('logs', { minIsr: asKnown(1) })],
    [
      makeRow('payments', 0, [1, 2, 3]),
      makeRow('payments', 1, [2, 3, 1]),
      makeRow('single', 0, [3]),
      makeRow('logs', 0, [1, 2]),
    ],
  ),
})

describe('the diagnosed impact on clients', () => {
  it('is none on a healthy cluster', () =>
    expect(impactOf(makeHealthySurvey())).toMatchObject({
      level: 'no impact',
      leaderless: 0,
      refusingWrites: 0,
      underReplicated: 0,
      topics: [],
    }))

  it('counts partitions that refuse writes or have no leader, and names the topics, the worst first', () => {
    const two = withKilledBroker(withKilledBroker(mixed(makeHealthySurvey()), 2), 3)
    expect(impactOf(two)).toEqual({
      level: 'affected',
      text: '2 of 4 partitions have no leader that clients reach, 1 refuses writes with acks=all, 1 is under-replicated; topics: payments, single, logs',
      leaderless: 2,
      refusingWrites: 1,
      underReplicated: 1,
      topics: ['payments', 'single', 'logs'],
    })
  })

  it('counts a partition as leaderless if clients cannot reach the advertised address of its leader', () => {
    expect(impactOf(changeBroker(mixed(makeHealthySurvey()), 3, { advertised: asKnown(false) }))).toMatchObject({
      leaderless: 1,
      topics: ['single'],
    })
  })

  it('says that clients reach no partition if no broker is up', () => {
    expect(impactOf([1, 2, 3].reduce(withDeadBroker, makeHealthySurvey()))).toMatchObject({
      text: 'no broker is up: clients cannot reach any partition',
      leaderless: null,
    })
  })

  it('is none if one controller is down and the quorum remains', () => {
    expect(impactOf(changeNode(makeHealthySurvey('kraft'), 'ctl2', { state: asKnown('stopped') })).text).toBe(
      'all 9 partitions have a leader and every replica',
    )
  })

  it('is "not checked" or unknown, not "no impact", if the cluster shows no partition', () => {
    const empty = { ...makeHealthySurvey(), partitions: makeTable([], []) }
    expect(impactOf(empty)).toMatchObject({ level: 'not checked', text: 'not checked: the cluster has no partitions' })
    const starting = [1, 2, 3].reduce((now, id) => changeBroker(now, id, { reachable: UNKNOWN_VALUE }), empty)
    expect(impactOf(starting)).toMatchObject({ level: 'unknown', text: 'not known: kdr found no partition' })
  })

  it('is unknown for the partitions of a leader that does not answer, although the metadata looks healthy', () => {
    expect(impactOf(changeBroker(makeHealthySurvey(), 3, { reachable: UNKNOWN_VALUE }))).toMatchObject({
      level: 'unknown',
      text: '3 of 9 partitions have an unknown state',
    })
  })

  it('is unknown while a transaction hangs', () => {
    const hanging = {
      ...makeHealthySurvey(),
      transactions: asKnown([{ partition: 'orders-0', producerId: 7n, openSince: 3n, state: null }]),
    }
    expect(impactOf(hanging)).toMatchObject({ level: 'unknown', text: expect.stringMatching(/^not known/) })
  })

  it('is unknown if the partitions or their min ISR could not be read', () => {
    expect(impactOf({ ...makeHealthySurvey(), partitions: UNKNOWN_VALUE })).toMatchObject({
      text: expect.stringContaining('not known'),
      leaderless: null,
      topics: [],
    })
    const short = changeRows(mixed(makeHealthySurvey()), (one) => ({ ...one, isr: one.isr.slice(0, 1) }))
    const unread = {
      ...short,
      partitions: makeTable(
        [makeTopic('payments', { minIsr: UNKNOWN_VALUE })],
        [makeRow('payments', 0, [1, 2, 3], { isr: [1, 2] })],
      ),
    }
    expect(impactOf(unread).text).toMatch(/1 of 1 partition has an unknown state/)
  })
})
