// The two-witness rule, state by state.
import { describe, expect, it } from 'vitest'
import {
  BROKER_STARTUP_MS,
  type BrokerState,
  getBrokerStatus,
  isOutOfService,
} from '../../../../src/judgement/brokers/status.ts'
import type { LogSignal } from '../../../../src/model/node.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeZooKeeper,
  makeHealthySurvey,
  makeLogSignals,
  SURVEY_TIME,
  UNKNOWN_VALUE,
  withDeadBroker,
  withExpiredBroker,
  withKilledBroker,
  withPausedBroker,
} from '../../../helpers/survey.ts'

const running = (survey: Survey, age: number, log: readonly LogSignal['kind'][] = []): Survey =>
  changeNode(survey, 'kafka2', {
    state: asKnown('running'),
    startedAt: asKnown(SURVEY_TIME - age),
    signals: makeLogSignals(...log),
  })
const unregistered = (reachable: boolean | null): Survey =>
  changeBroker(withExpiredBroker(makeHealthySurvey(), 2), 2, {
    reachable: reachable === null ? UNKNOWN_VALUE : asKnown(reachable),
  })
const registered = (reachable: boolean | null): Survey =>
  changeBroker(makeHealthySurvey(), 2, { reachable: reachable === null ? UNKNOWN_VALUE : asKnown(reachable) })
const timedOut = (): Survey =>
  changeBroker(makeHealthySurvey(), 2, {
    reachable: { known: false, why: 'no answer in time', by: 'test', code: 'timeout' },
  })
const LONG = BROKER_STARTUP_MS * 10
const uninformed = (): Survey => changeBroker(makeHealthySurvey(), 2, { uninformed: true })
const edited = (survey: Survey): Survey => changeNode(survey, 'kafka2', { changedFile: 'server.properties' })

const CASES: readonly (readonly [string, Survey, BrokerState, boolean])[] = [
  ['runs, is registered and answers', makeHealthySurvey(), 'up', false],
  ['is stopped but still registered', withKilledBroker(makeHealthySurvey(), 2), 'down', true],
  ['is stopped and unregistered', withDeadBroker(makeHealthySurvey(), 2), 'down', true],
  ['is paused but still registered', withPausedBroker(makeHealthySurvey(), 2), 'hung', true],
  [
    'is pending',
    changeNode(withDeadBroker(makeHealthySurvey(), 2), 'kafka2', { state: asKnown('pending') }),
    'down',
    true,
  ],
  ['runs and is registered, but is silent', registered(null), 'unknown', false],
  ['is registered but refuses connections', registered(false), 'unknown', false],
  ['just started, is registered and times out', running(timedOut(), 1000), 'starting', false],
  ['started long ago, is registered and times out', running(timedOut(), LONG), 'unknown', false],
  ['just started and has an old registration', running(registered(false), 1000), 'starting', false],
  ['has long been unregistered and silent', running(unregistered(null), LONG), 'hung', true],
  ['is unregistered and refuses connections', running(unregistered(false), LONG), 'down', true],
  ['answers but is fenced by KRaft', running(unregistered(true), LONG), 'down', true],
  ['just started, is unregistered and silent', running(unregistered(null), 1000), 'starting', true],
  ['is unregistered in a long log recovery', running(unregistered(false), LONG, ['log-recovery']), 'starting', true],
  [
    'is unregistered after its log recovery',
    running(unregistered(false), LONG, ['log-recovery', 'started']),
    'down',
    true,
  ],
  [
    'is unregistered while the quorum is unknown',
    changeZooKeeper(running(unregistered(null), LONG), { quorum: UNKNOWN_VALUE }),
    'unknown',
    false,
  ],
  ['has long had no metadata from a controller', running(uninformed(), LONG), 'hung', false],
  ['serves with a changed file', edited(running(makeHealthySurvey(), LONG)), 'up', false],
  ['has no metadata, and a changed file', edited(running(uninformed(), 30_000)), 'hung', false],
  ['just started, and has a changed file', edited(running(uninformed(), 5000)), 'starting', false],
  ['is not registered, and has a changed file', edited(running(unregistered(false), 30_000)), 'down', true],
  [
    'loads its logs with a changed file',
    edited(running(unregistered(false), 30_000, ['log-recovery'])),
    'starting',
    true,
  ],
  ['just started and has no metadata yet', running(uninformed(), 1000), 'starting', false],
  [
    'has an unknown registration',
    changeBroker(makeHealthySurvey(), 2, { registered: UNKNOWN_VALUE }),
    'unknown',
    false,
  ],
  ['answers but has no known node', changeBroker(makeHealthySurvey(), 2, { member: UNKNOWN_VALUE }), 'unknown', false],
  [
    'is unregistered and has no known node',
    changeBroker(unregistered(null), 2, { member: UNKNOWN_VALUE }),
    'down',
    true,
  ],
  ['is unregistered on an unreadable platform', { ...unregistered(false), members: UNKNOWN_VALUE }, 'down', true],
  ['is silent on an unreadable platform', { ...registered(null), members: UNKNOWN_VALUE }, 'unknown', false],
  [
    'answers while its node state is unknown',
    changeNode(makeHealthySurvey(), 'kafka2', { state: UNKNOWN_VALUE }),
    'up',
    false,
  ],
  [
    'is silent while its node state is unknown',
    changeNode(registered(null), 'kafka2', { state: UNKNOWN_VALUE }),
    'unknown',
    false,
  ],
  [
    'answers while node and quorum are unknown',
    changeZooKeeper(changeNode(makeHealthySurvey(), 'kafka2', { state: UNKNOWN_VALUE }), { quorum: UNKNOWN_VALUE }),
    'unknown',
    false,
  ],
]

describe('getBrokerStatus', () => {
  it.each(CASES.map(([name, survey, status, out]) => ({ name, survey, status, out })))(
    'reports a broker that $name as $status',
    ({ survey, status, out }) => {
      const judged = getBrokerStatus(survey, 2)
      expect(judged.status, judged.because).toBe(status)
      expect(judged.because).not.toBe('')
      expect(judged.evidence).toHaveLength(3)
      expect(isOutOfService(survey, 2)).toBe(out)
    },
  )

  it('still reports the other brokers as up', () => {
    for (const [, survey] of CASES)
      if (survey.members.known) expect(getBrokerStatus(survey, 1).status === 'up' || !survey.members.known).toBe(true)
  })

  it('is unknown for a broker that kdr does not know', () => {
    expect(getBrokerStatus(makeHealthySurvey(), 9).status).toBe('unknown')
    expect(getBrokerStatus({ ...makeHealthySurvey(), brokers: UNKNOWN_VALUE }, 1).status).toBe('unknown')
  })
})

it('advises checking the network if no controller has reached a running broker', () => {
  expect(getBrokerStatus(running(uninformed(), LONG), 2).because).toContain(
    'If that does not help, check the network between the controller and this broker',
  )
})
