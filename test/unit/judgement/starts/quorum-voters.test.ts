// A broker whose voters lack the leader of a static quorum cannot register, however often it is restarted.
import { describe, expect, it } from 'vitest'
import { classifyFailure } from '../../../../src/judgement/brokers/classify-failure.ts'
import { spellCommands } from '../../../../src/model/advice.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { diagnoseCluster } from '../../../../src/scenarios/shared/diagnose.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeQuorum,
  makeHealthySurvey,
  UNKNOWN_VALUE,
  withDeadBroker,
} from '../../../helpers/survey.ts'

const ALL = '101@a:1,102@b:1,103@c:1'

const setVoters = (survey: Survey, voters: string, ...names: readonly string[]): Survey =>
  names.reduce(
    (now, name) => changeNode(now, name, { configured: asKnown({ 'controller.quorum.voters': voters }) }),
    survey,
  )

/** Controller 101 leads. */
const HEALTHY = setVoters(makeHealthySurvey('kraft'), ALL, 'ctl1', 'ctl2', 'ctl3', 'kafka1', 'kafka2', 'kafka3')

const withFencedBroker = (survey: Survey, id: number): Survey =>
  changeNode(changeBroker(survey, id, { registered: asKnown(false) }), `kafka${id}`, { hasLostQuorum: true })

describe.each([
  ['runs', withFencedBroker],
  ['is dead', withDeadBroker],
])('a broker that %s', (_, fail) => {
  const lacking = setVoters(fail(HEALTHY, 2), '102@b:1', 'kafka2')

  it('is not restarted while its voters lack the leader', () => {
    expect(classifyFailure(lacking, 2)).toMatchObject({
      restart: 'no',
      because: 'its setting controller.quorum.voters=102@b:1 lacks controller 101, which leads the quorum',
      instead: `set controller.quorum.voters=${ALL}, as on the leader`,
    })
  })

  it.each([
    [[2, 3], 'on brokers 2', 'multi-broker'],
    [[2], 'on broker 2', 'single-broker'],
  ])('has the correction before the command in the diagnosis of %j', (ids, where, command) => {
    const survey = ids.reduce((now, id) => setVoters(fail(now, id), '102@b:1', `kafka${id}`), HEALTHY)
    const { because, recovery, instead } = spellCommands(diagnoseCluster(survey))
    expect([because, recovery]).toEqual([expect.stringContaining('lacks controller 101'), null])
    expect(instead).toMatch(new RegExp(`^${where}.*voters=${ALL}.*kdr recover ${command}`))
  })

  it('does not keep kdr from recovering another broker', () => {
    const { because, recovery } = spellCommands(diagnoseCluster(withDeadBroker(lacking, 3)))
    expect([because, recovery?.scenario]).toEqual([expect.stringContaining(`voters=${ALL}`), 'multi-broker'])
  })

  const toDynamicVoter = (id: number) => ({
    id,
    logEndOffset: 1n,
    lastFetchAgo: 0,
    lastCaughtUpAgo: 0,
    directoryId: 'x',
  })

  it.each([
    ['its voters have the leader', setVoters(lacking, '101@a:1', 'kafka2')],
    ['its voters are a placeholder', setVoters(lacking, '102@b:1,$(VOTERS)', 'kafka2')],
    ['its settings are unread', changeNode(lacking, 'kafka2', { configured: UNKNOWN_VALUE })],
    ['a broker with the same voters serves', setVoters(lacking, '102@b:1', 'kafka1')],
    ['the quorum is dynamic', changeQuorum(lacking, { voters: asKnown([101, 102, 103].map(toDynamicVoter)) })],
  ])('may be restarted if %s', (_, survey) => {
    expect(classifyFailure(survey, 2).restart).toBe('yes')
  })
})

describe('if no broker serves', () => {
  const failAll = (fail: (survey: Survey, id: number) => Survey): Survey =>
    [1, 2, 3].reduce((now, id) => setVoters(fail(now, id), '102@b:1', `kafka${id}`), HEALTHY)

  it('names the voters of brokers that run, and restarts none', () => {
    const survey = failAll(withFencedBroker)
    const { recovery, instead } = spellCommands(diagnoseCluster(survey))
    expect([classifyFailure(survey, 2).restart, recovery]).toEqual(['no', null])
    expect(instead).toMatch(new RegExp(`^on brokers 1.*voters=${ALL}.*kdr recover multi-broker`))
  })

  it('starts dead brokers, because a start script may replace their voters', () => {
    const survey = failAll(withDeadBroker)
    const { recovery } = diagnoseCluster(survey)
    expect([classifyFailure(survey, 2).restart, recovery?.scenario]).toEqual(['yes', 'multi-broker'])
  })
})

it('shows the setting of a running broker that has another address of the leader, and still advises the restart', () => {
  const survey = setVoters(withFencedBroker(HEALTHY, 2), '101@old:1,102@b:1,103@c:1', 'kafka2')
  const { because, recovery } = spellCommands(diagnoseCluster(survey))
  expect([because, recovery?.scenario]).toEqual([expect.stringContaining('voters=101@old:1'), 'single-broker'])
})
