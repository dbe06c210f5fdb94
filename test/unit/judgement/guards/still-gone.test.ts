import { describe, expect, it } from 'vitest'
import { stillGoneGuard } from '../../../../src/judgement/brokers/gone-brokers.ts'
import { isDataProvenLost } from '../../../../src/judgement/plans/unclean-election.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import {
  asKnown,
  changeNode,
  changeVolume,
  makeHealthySurvey,
  SURVEY_TIME,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const HEALTHY = makeHealthySurvey('kraft')
const DEAD = withDeadBroker(HEALTHY, 3)
const startAs = (uid: string) =>
  changeNode(DEAD, 'kafka3', { state: asKnown('running'), startedAt: asKnown(SURVEY_TIME - 1000), uid: asKnown(uid) })

describe('the guard of a change that relies on --gone', () => {
  const declared = { gone: [3], dead: [{ broker: 3, uid: 'first' }] }
  const check = (now: Survey, absent = [3]) =>
    stillGoneGuard(
      () => declared,
      () => absent,
    ).check(now, null)

  it('passes while the broker is down', () => expect(check(DEAD)).toEqual([]))

  it('refuses a broker that is up, and cannot be forced', () => {
    expect(check(HEALTHY)).toMatchObject([{ because: 'broker 3 is back, and keeps its replicas', force: null }])
  })

  it('passes a change that does not rely on the returned broker', () => expect(check(HEALTHY, [1])).toEqual([]))

  it('waits for a new start, but not for the one that the operator has given up', () => {
    expect(check(startAs('second'))).toMatchObject([{ lacksData: true, force: null }])
    expect(check(startAs('first'))).toEqual([])
  })
})

it('--gone does not prove the loss of an unreadable disk whose broker is up', () => {
  const isLost = (now: Survey) => isDataProvenLost(changeVolume(now, 'kafka3', { state: UNKNOWN_VALUE }), 3, [3])
  expect([isLost(DEAD), isLost(HEALTHY)]).toEqual([true, false])
})
