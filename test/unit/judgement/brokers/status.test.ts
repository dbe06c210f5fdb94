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

const CASES: readonly (readonly [string, Survey, BrokerState, boolean])[] = [
  ['runs, registered, answers', makeHealthySurvey(), 'up', false],
  ['stopped, still registered', withKilledBroker(makeHealthySurvey(), 2), 'down', true],
  ['stopped, unregistered', withDeadBroker(makeHealthySurvey(), 2), 'down', true],
  ['paused, still registered', withPausedBroker(makeHealthySurvey(), 2), 'hung', true],
  [
    'pending',
    changeNode(withDeadBroker(makeHealthySurvey(), 2), 'kafka2', { state: asKnown('pending') }),
    'down',
    true,
  ],
  ['runs, registered, silent', registered(null), 'unknown', false],
  ['runs for long, registered, refuses', registered(false), 'unknown', false],
  ['just started, registered, no answer in time', running(timedOut(), 1000), 'starting', false],
  ['started long ago, registered, no answer in time', running(timedOut(), LONG), 'unknown', false],
  ['just started, registered by its predecessor, refuses', running(registered(false), 1000), 'starting', false],
  ['runs for long, unregistered, silent', running(unregistered(null), LONG), 'hung', true],
  ['runs for long, unregistered, refuses', running(unregistered(false), LONG), 'down', true],
  ['runs for long, unregistered, answers: fenced', running(unregistered(true), LONG), 'down', true],
  ['just started, unregistered, silent', running(unregistered(null), 1000), 'starting', true],
  [
    'runs for long, unregistered, in log recovery',
    running(unregistered(false), LONG, ['log-recovery']),
    'starting',
    true,
  ],
  ['log recovery of before it came up', running(unregistered(false), LONG, ['log-recovery', 'started']), 'down', true],
  [
    'unregistered, but no quorum stands behind that',
    changeZooKeeper(running(unregistered(null), LONG), { quorum: UNKNOWN_VALUE }),
    'unknown',
    false,
  ],
  ['answers, and no controller has told it anything for long', running(uninformed(), LONG), 'hung', false],
  ['answers, and no controller has told it anything yet', running(uninformed(), 1000), 'starting', false],
  ['registration not seen', changeBroker(makeHealthySurvey(), 2, { registered: UNKNOWN_VALUE }), 'unknown', false],
  [
    'member not matched, registered, answers',
    changeBroker(makeHealthySurvey(), 2, { member: UNKNOWN_VALUE }),
    'unknown',
    false,
  ],
  [
    'member not matched, unregistered, silent',
    changeBroker(unregistered(null), 2, { member: UNKNOWN_VALUE }),
    'down',
    true,
  ],
  ['platform not seen, unregistered, refuses', { ...unregistered(false), members: UNKNOWN_VALUE }, 'down', true],
  ['platform not seen, registered, silent', { ...registered(null), members: UNKNOWN_VALUE }, 'unknown', false],
  [
    'state not seen, registered, answers',
    changeNode(makeHealthySurvey(), 'kafka2', { state: UNKNOWN_VALUE }),
    'up',
    false,
  ],
  [
    'state not seen, registered, silent',
    changeNode(registered(null), 'kafka2', { state: UNKNOWN_VALUE }),
    'unknown',
    false,
  ],
  [
    'state not seen, answers, no quorum behind its registration',
    changeZooKeeper(changeNode(makeHealthySurvey(), 'kafka2', { state: UNKNOWN_VALUE }), { quorum: UNKNOWN_VALUE }),
    'unknown',
    false,
  ],
]

describe('brokerStatus', () => {
  it.each(CASES.map(([name, survey, status, out]) => ({ name, survey, status, out })))(
    '$name → $status',
    ({ survey, status, out }) => {
      const judged = getBrokerStatus(survey, 2)
      expect(judged.status, judged.because).toBe(status)
      expect(judged.because).not.toBe('')
      expect(judged.evidence).toHaveLength(3)
      expect(isOutOfService(survey, 2)).toBe(out)
    },
  )

  it('leaves the others alone', () => {
    for (const [, survey] of CASES)
      if (survey.members.known) expect(getBrokerStatus(survey, 1).status === 'up' || !survey.members.known).toBe(true)
  })

  it('is unknown for a broker that kdr does not know', () => {
    expect(getBrokerStatus(makeHealthySurvey(), 9).status).toBe('unknown')
    expect(getBrokerStatus({ ...makeHealthySurvey(), brokers: UNKNOWN_VALUE }, 1).status).toBe('unknown')
  })
})

it('points to the network if no controller reaches a broker', () => {
  expect(getBrokerStatus(running(uninformed(), LONG), 2).because).toContain(
    'If that does not help, check the network between the controller and this broker',
  )
})
