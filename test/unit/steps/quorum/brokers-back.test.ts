// When the waits of a quorum recovery take the KRaft brokers to be back.
import { expect, it } from 'vitest'
import type { Decision, Task } from '../../../../src/engine/task.ts'
import type { Survey } from '../../../../src/model/survey.ts'
import { checkQuorumClusterId, waitForReregistration } from '../../../../src/steps/quorum/brokers.ts'
import type { FailedQuorum } from '../../../../src/steps/quorum/failed-quorum.ts'
import { createReplicaDisks } from '../../../../src/steps/replicas/replica-disks.ts'
import {
  asKnown,
  changeBroker,
  changeNode,
  changeQuorum,
  makeHealthySurvey,
  SURVEY_TIME,
  UNKNOWN_VALUE,
} from '../../../helpers/survey.ts'

const inputs = { failedQuorum: {} as Decision<FailedQuorum>, disks: createReplicaDisks(() => []) }
const HEALTHY = makeHealthySurvey('kraft')
const BROKERS = [1, 2, 3]

const checkAfter = (step: Task, now: Survey, waited: number) =>
  step.done(now, { since: SURVEY_TIME - waited, session: 40_000, brokers: BROKERS, clusterId: null })

it('goes by the registrations only if the login may not read the quorum, and not if the leader is silent', () => {
  const check = (why: typeof UNKNOWN_VALUE) =>
    checkAfter(waitForReregistration(inputs), changeQuorum(HEALTHY, { quorum: why, voters: why, observers: [] }), 0)
  expect(check({ ...UNKNOWN_VALUE, isDenied: true } as typeof UNKNOWN_VALUE).state).toBe('done')
  expect(check(UNKNOWN_VALUE).state).toBe('unknown')
})

it('names the dead address of brokers that follow the leader, but that the controllers have fenced', () => {
  const withVoters = (now: Survey, name: string, host: string) =>
    changeNode(now, name, { configured: asKnown({ 'controller.quorum.voters': `101@${host}:9093` }) })
  const fenced = BROKERS.reduce(
    (now, id) => withVoters(changeBroker(now, id, { registered: asKnown(false) }), `kafka${id}`, 'dead'),
    withVoters({ ...HEALTHY, clusterId: UNKNOWN_VALUE }, 'ctl1', 'ctl1'),
  )
  expect(checkAfter(checkQuorumClusterId(inputs), fenced, 39_000)).not.toHaveProperty('fatalReason')
  expect(checkAfter(checkQuorumClusterId(inputs), fenced, 40_000)).toMatchObject({
    fatalReason: expect.stringMatching(/brokers 1, 2, 3 run, but are not registered.*voters=101@dead:9093/),
  })
})
